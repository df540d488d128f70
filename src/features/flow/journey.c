/* SPDX-License-Identifier: Apache-2.0 */
/* Where the flows send a message, for its journey (docs/internals/lineage.md). */
#include "flow_internal.h"

struct target_walk {
	const struct stations *stations;
	const struct station *source;
	void (*each)(void *arg, const struct station *target);
	void *arg;
	struct buf seen; /* the groups of the streams so far */
};

static void walk_visit(struct target_walk *w, struct slice name, struct flow_layout layout, unsigned index)
{
	struct buf stream = { 0 };
	flow_stream_print(&stream, name, layout, index);
	const struct station *s = stations_find(w->stations, station_account(w->source)->name, buf_slice(&stream));
	buf_deinit(&stream);
	for (size_t at = 0; s && at < w->seen.n; at += sizeof(uint64_t))
		if (le64_get(w->seen.p + at) == station_group(s)) return;
	if (!s) return;
	buf_append_le64(&w->seen, station_group(s));
	w->each(w->arg, s);
}

static void walk_place(struct target_walk *w, const struct flow_place *p)
{
	if (!p->text.n || p->connector.n || p->name.value_count) return;
	const struct flow_layout layout = flow_layout_of(w->stations, station_account(w->source)->name, p->text);
	for (unsigned i = 0; i < layout.partitions; i++) walk_visit(w, p->text, layout, i);
}

static void walk_message(struct target_walk *w, const struct flow_definition *d, const struct stream_msg *m)
{
	struct flow_batch b = { .context = { .stations = w->stations, .account = station_account(w->source)->name } };
	struct buf external = { 0 };
	unsigned number;
	flow_batch_reset(&b);
	struct flow_item *item = flow_batch_add(
		&b, m->seq, (struct flow_msg) { .subject = m->subject, .header = m->header, .payload = m->payload });
	flow_item_note_source(item, w->source);
	item->stream = station_stream_name(w->source);
	item->time_ns = m->time_ns;
	while (!flow_batch_route(&b, d) && !b.context.problem.n) continue;
	station_name_external(&external, station_stream_name(w->source), &number);
	const struct flow_layout layout = flow_layout_of(w->stations, station_account(w->source)->name, item->target);
	if (item->way != WAY_NONE && item->target.n && layout.partitions)
		walk_visit(w, item->target, layout, flow_item_partition(item, layout, number - (number > 0)));
	buf_deinit(&external);
	flow_batch_deinit(&b);
}

void flows_each_target(struct flows *flows, const struct station *source, const struct stream_msg *m,
	void (*each)(void *arg, const struct station *target), void *arg)
{
	struct target_walk w = { flows->stations, source, each, arg, { 0 } };
	struct slice account = station_account(source)->name;
	size_t count;
	const struct object **objects = objects_list(flows->catalogue, SLICE(FLOW_KIND), account, &count);
	for (size_t i = 0; i < count; i++) {
		struct flow_definition d;
		struct js_error e;
		if (!tasks_find(flows->tasks, FLOW_KIND, account, objects[i]->name, station_stream_name(source)))
			continue;
		json_t *fields = flow_object_fields(objects[i]);
		bool is_valid =
			flow_definition_init(&d, fields, &e) && !d.aggregation.aggregate; /* no result has one input */
		/* A bucket may have changed since. */
		const bool is_routed =
			is_valid && m && !(flow_expressions_needs(&d, EXPRESSIONS_ROUTE) & EXPR_NEEDS_LOOKUPS);
		if (is_routed) walk_message(&w, &d, m);
		if (is_valid && !is_routed) walk_place(&w, &d.to);
		if (is_valid && !is_routed) walk_place(&w, &d.otherwise);
		flow_definition_deinit(&d);
		json_decref(fields);
	}
	mem_free(objects);
	buf_deinit(&w.seen);
}

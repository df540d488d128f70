/* SPDX-License-Identifier: Apache-2.0 */
/* A copy must follow its node with little traffic. A node sends only the samples and events after the reader's position.
 * A position is valid for one run of that node's process; after a restart the copy begins again. */
#include "history_copies.h"

#include "report.h"
#include "thebes/history_sampler.h"
#include "thebes/report_gather.h"

struct history_copy {
	struct list link;
	char *node;                /* owned, like the next two */
	struct recording *metrics; /* NULL: none yet */
	struct timeline *events;
	uint64_t run, tick, serial; /* the position */
	int64_t copied_ns;          /* by that node's clock; 0: the events are incomplete */
};

struct history_copies {
	struct monitor *monitor;    /* owns this */
	struct api *api;            /* borrowed */
	const struct timeline *own; /* borrowed */
	uint64_t run;               /* random, and not 0 */
	struct list all;            /* of history_copy.link; owned */
	struct io_timer timer;
	struct report_gathering gathering;
};

static uint64_t history_interval_ns(const struct monitor *m)
{
	return m->conf->history.interval_ns / MILLIS(1) * MILLIS(1);
}

/* ---- the node that is copied ---- */

json_t *report_history_copy(const struct monitor *m, const json_t *params, struct report *out)
{
	const struct history_copies *c = m->history_copies;
	(void)out;
	if (!c || json_field_is(params, "reader", m->server_name)) return json_object();

	const json_t *position = json_object_get(json_object_get(params, "positions"), m->server_name);
	const bool continues = json_get_count(position, "run") == c->run;
	uint64_t tick = continues ? json_get_count(position, "tick") : 0;
	uint64_t serial = continues ? json_get_count(position, "serial") : 0;

	const struct history *history = history_sampler_history(m, json_get_count(params, "interval_ns"));
	json_t *events = json_array(), *report = json_pack("{s:o}", "events", events);
	struct buf metrics = { 0 }, text = { 0 };
	if (history) history_node_encode(history, &tick, &metrics);
	base64_encode(&text, buf_slice(&metrics));
	put_text_if_any(report, "figures", buf_slice(&text));
	put_true(report, "has_more", timeline_read_after(c->own, &serial, events));

	put_u64(report, "run", c->run);
	put_u64(report, "tick", tick);
	put_u64(report, "serial", serial);
	put_i64(report, "ns", io_wall_ns(m->io));
	buf_deinit(&metrics);
	buf_deinit(&text);
	return report;
}

/* ---- the node that keeps the copies ---- */

static struct history_copy *history_copy_get(struct history_copies *c, const char *node)
{
	LIST_EACH (at, &c->all) {
		struct history_copy *copy = CONTAINER_OF(at, struct history_copy, link);
		if (strcmp(copy->node, node) == 0) return copy;
	}
	struct history_copy *copy = NEW(struct history_copy);
	copy->node = mem_strdup(node);
	list_push_back(&c->all, &copy->link);
	return copy;
}

static void history_copy_free(struct history_copy *copy)
{
	list_remove(&copy->link);
	timeline_free(copy->events);
	recording_free(copy->metrics);
	mem_free(copy->node);
	mem_free(copy);
}

static void history_copy_update(struct history_copy *copy, struct io *io, const json_t *report)
{
	if (copy->run != json_get_count(report, "run")) {
		if (copy->events) timeline_free(copy->events);
		copy->events = timeline_new(io_random_u64(io));
		copy->run = json_get_count(report, "run");
		copy->copied_ns = 0;
	}
	ASSERT(copy->events);

	const json_t *events = json_object_get(report, "events");
	for (size_t i = 0; i < json_array_size(events); i++)
		(void)timeline_add(copy->events, json_array_get(events, i), NULL);
	copy->serial = json_get_count(report, "serial");
	if (!json_get_flag(report, "has_more")) copy->copied_ns = json_get_number(report, "ns");

	struct buf metrics = { 0 };
	const bool is_valid = base64_decode(&metrics, json_get_slice(report, "figures")) &&
			      recording_decode(&copy->metrics, buf_slice(&metrics));
	copy->tick = is_valid ? json_get_count(report, "tick") : 0;
	buf_deinit(&metrics);
}

static void history_copies_on_reports(struct report_gathering *g, json_t *nodes, json_t *missing)
{
	struct history_copies *c = CONTAINER_OF(g, struct history_copies, gathering);
	struct io *io = c->monitor->io;
	json_t *members = json_object();
	bool has_more = false;
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		const char *node = json_get_text(json_array_get(nodes, i), "node");
		const json_t *report = json_get_field(json_array_get(nodes, i), "data");
		if (json_get_count(report, "run") == 0) continue;
		history_copy_update(history_copy_get(c, node), io, report);
		has_more |= json_get_flag(report, "has_more");
		json_field_set(members, node, json_true());
	}

	/* A copy ends when its node is removed, or answers without a history. */
	for (size_t i = 0; i < json_array_size(missing); i++)
		json_field_set(members, json_string_value(json_array_get(missing, i)), json_true());
	LIST_EACH_SAFE (at, &c->all) {
		struct history_copy *copy = CONTAINER_OF(at, struct history_copy, link);
		if (json_object_get(members, copy->node))
			timeline_expire(copy->events, io_wall_ns(io));
		else
			history_copy_free(copy);
	}
	json_decref(members);

	io_timer_start(io, &c->timer, has_more ? MILLIS(10) : history_interval_ns(c->monitor));
}

static void history_copies_on_timer(struct io_timer *t)
{
	struct history_copies *c = CONTAINER_OF(t, struct history_copies, timer);
	const struct monitor *m = c->monitor;
	if (!m->is_accepting_clients) {
		io_timer_start(m->io, t, history_interval_ns(m));
		return;
	}

	json_t *positions = json_object();
	LIST_EACH (at, &c->all) {
		const struct history_copy *copy = CONTAINER_OF(at, struct history_copy, link);
		json_field_set(positions, copy->node,
			json_pack("{s:I,s:I,s:I}", "run", (json_int_t)copy->run, "tick", (json_int_t)copy->tick,
				"serial", (json_int_t)copy->serial));
	}
	report_gather(c->api, &c->gathering, "history_copy",
		json_pack("{s:s,s:I,s:o}", "reader", m->server_name, "interval_ns", (json_int_t)history_interval_ns(m),
			"positions", positions));
}

void history_copies_open(struct monitor *m, struct api *api, const struct timeline *own)
{
	if (!api->membership) return;
	struct history_copies *c = m->history_copies = NEW(struct history_copies);
	*c = (struct history_copies) { .monitor = m,
		.api = api,
		.own = own,
		.run = io_random_u64(m->io) / 4 + 1, /* JSON has 63 bits */
		.timer.fire = history_copies_on_timer,
		.gathering.done = history_copies_on_reports };
	list_init(&c->all);
	io_timer_start(m->io, &c->timer, history_interval_ns(m) / 2);
}

void history_copies_free(struct monitor *m)
{
	struct history_copies *c = m->history_copies;
	if (!c) return;
	io_timer_stop(m->io, &c->timer);
	report_gather_cancel(&c->gathering);
	LIST_EACH_SAFE (at, &c->all) history_copy_free(CONTAINER_OF(at, struct history_copy, link));
	mem_free(c);
	m->history_copies = NULL;
}

void history_copies_forget_account(struct monitor *m, struct slice account, int64_t until_ns)
{
	if (!m->history_copies) return;
	LIST_EACH (at, &m->history_copies->all)
		(void)timeline_forget_account(CONTAINER_OF(at, struct history_copy, link)->events, account, until_ns);
}

/* ---- reading ---- */

static bool history_copy_is_needed(const struct history_copies *c, const struct history_copy *copy)
{
	LIST_EACH (at, &c->api->stations->relay->peers->nodes) {
		const struct peer_node *p = CONTAINER_OF(at, struct peer_node, link);
		if (p->is_up && strcmp(p->name, copy->node) == 0) return false;
	}
	return copy->copied_ns > 0;
}

json_t *history_copies_metrics(const struct monitor *m, const char *node)
{
	json_t *copies = json_object();
	if (!m->history_copies) return copies;
	LIST_EACH (at, &m->history_copies->all) {
		const struct history_copy *copy = CONTAINER_OF(at, struct history_copy, link);
		const bool is_named = strcmp(node, "*") == 0 || strcmp(node, copy->node) == 0;
		if (!is_named || !copy->metrics || !history_copy_is_needed(m->history_copies, copy)) continue;

		struct buf metrics = { 0 }, text = { 0 };
		recording_encode(copy->metrics, &metrics);
		base64_encode(&text, buf_slice(&metrics));
		json_field_set(copies, copy->node,
			json_pack("{s:I,s:s}", "ns", (json_int_t)copy->copied_ns, "figures", buf_str(&text)));
		buf_deinit(&metrics);
		buf_deinit(&text);
	}
	return copies;
}

json_t *history_copies_events(const struct monitor *m, const json_t *query)
{
	json_t *copies = json_object();
	if (!m->history_copies) return copies;
	LIST_EACH (at, &m->history_copies->all) {
		const struct history_copy *copy = CONTAINER_OF(at, struct history_copy, link);
		if (!history_copy_is_needed(m->history_copies, copy)) continue;
		json_t *page = timeline_page(copy->events, query);
		put_i64(page, "ns", copy->copied_ns);
		json_field_set(copies, copy->node, page);
	}
	return copies;
}

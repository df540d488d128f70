/* SPDX-License-Identifier: Apache-2.0 */
/* `flow recopy` has to reach both ends of a flow, and to outlive any failure: the source copies the table, and a sink that
 * waits at one of its changes skips them. So the request is stored in the flow, in the field that only the server sets:
 *
 *   "naming": {"recopies": {"public.orders": TIME}, "recopy_source": "db:shop", "recopy_from": "changes"}
 *
 * `recopy_from` is the flow's own source, which may be a station. No copy replaces the changes that come from another one.
 *
 * The time is from the clock of the origin, in microseconds, and rises with each request. Before that, the source looks for
 * the table, and the truncates of all its tables pass the flow's condition and edits: only that of the table may reach its
 * copy. */
#include "flow_internal.h"

#include "thebes/js_json.h"
#include "thebes/js_reply.h"
#include "thebes/wire.h"

#define RECOPY_SOURCE_KEY "recopy_source"
#define RECOPY_FROM_KEY "recopy_from"
enum { RECOPIES_MAX = 200, RECOPY_FLOWS_MAX = 2 };

struct flow_recopy {
	const struct flows *flows; /* borrowed, like the next */
	struct io_timer *done;
	struct buf account, reader, table;
	struct flow_definition definitions[RECOPY_FLOWS_MAX]; /* the reader's, and that of a flow behind it */
	struct flow_batch batches[RECOPY_FLOWS_MAX];          /* an item's `seq` is the index of its table */
	size_t flow_count, routed_count;
	struct flow_port_owner connector;
	struct flow_port_inspection call;
	json_t *tables;      /* owned: the samples, parsed */
	const json_t *named; /* borrowed from them; NULL: there is a refusal */
	struct js_error refusal;
	struct io_timer step;
};

static struct flow_place fields_only_source(const json_t *fields)
{
	const json_t *from = json_object_get(fields, "from");
	return flow_place_of(json_array_size(from) == 1 ? json_slice(json_array_get(from, 0)) : SLICE_NULL);
}

void flow_recopies_print(struct buf *to, const struct object *o, struct slice connector, struct slice resource)
{
	json_t *fields = flow_object_fields(o), *naming = json_object_get(fields, FLOW_NAMING_KEY);
	const struct flow_place source = flow_place_of(json_get_slice(naming, RECOPY_SOURCE_KEY));
	const json_t *recopies = json_object_get(naming, RECOPIES_KEY);
	const struct flow_place own = fields_only_source(fields);
	const bool applies = connector.n ? slice_eq(source.connector, connector) && slice_eq(source.resource, resource)
					 : slice_eq(flow_place_identity(&own), json_get_slice(naming, RECOPY_FROM_KEY));
	if (json_object_size(recopies) && applies) (void)json_dump_append(to, recopies, JSON_COMPACT);
	json_decref(fields);
}

/* ---- the flows ---- */

/* Returns NULL unless exactly one flow writes to the station. */
static const struct object *station_find_writer(const struct flows *flows, struct slice account, struct slice station)
{
	size_t count, writer_count = 0;
	const struct object **all = objects_list(flows->catalogue, SLICE(FLOW_KIND), account, &count), *writer = NULL;
	for (size_t i = 0; i < count; i++) {
		json_t *fields = flow_object_fields(all[i]);
		if (slice_eq(json_get_slice(fields, "to"), station)) writer = all[i], writer_count++;
		json_decref(fields);
	}
	mem_free(all);
	return writer_count == 1 ? writer : NULL;
}

const struct object *flow_recopy_reader(const struct flows *flows, const struct object *o, struct js_error *e)
{
	json_t *fields = flow_object_fields(o);
	const struct flow_place source = fields_only_source(fields);
	const struct object *reader =
		source.text.n && !source.connector.n ? station_find_writer(flows, o->account, source.text) : o;
	json_t *reader_fields = reader ? flow_object_fields(reader) : NULL;
	if (!fields_only_source(reader_fields).connector.n || flow_aggregates(fields) ||
		flow_aggregates(reader_fields)) {
		(void)js_error_set(e, JS_FLOW_UNAVAILABLE,
			"a table can be copied afresh by a flow that does not aggregate, and whose only source is "
			"PostgreSQL, or a station that only such a flow fills");
		reader = NULL;
	}
	json_decref(fields);
	json_decref(reader_fields);
	return reader;
}

/* ---- the truncates ---- */

static void recopy_add_truncate(struct flow_recopy *r, size_t index)
{
	json_t *table = json_array_get(r->tables, index), *value;
	struct buf header = { 0 };
	const char *name;
	json_object_foreach(json_object_get(table, "headers"), name, value)(void)
		header_append(&header, slice_of_str(name), json_slice(value));
	(void)flow_batch_add(r->batches, index,
		(struct flow_msg) { .header = flow_batch_copy(r->batches, buf_slice(&header)),
			.payload = json_get_slice(table, "payload") });
	buf_deinit(&header);
}

static bool item_arrives(const struct flow_item *item) { return item->way == WAY_TO && !item->failure.n; }

/* Appends the table that a sink takes an edited truncate to be of. */
static void item_print_origin(struct buf *to, const struct flow_item *item)
{
	json_t *change = js_json_load_reply(item->edited.payload);
	if (*json_get_text(change, "partition_of"))
		buf_append_str(to, json_get_text(change, "partition_of"));
	else
		buf_printf(to, "%s.%s", json_get_text(change, "schema"), json_get_text(change, "table"));
	json_decref(change);
}

/* Returns false with r->refusal set if the truncate is left out, or if edits put another table's rows into the same copy. */
static bool recopy_check_truncates(struct flow_recopy *r, const struct flow_batch *b)
{
	struct buf own = { 0 }, other = { 0 };
	for (const struct flow_item *item = b->items; item < b->items + b->count && !own.n; item++)
		if (item_arrives(item) && json_get_flag(json_array_get(r->tables, item->seq), "is_named"))
			item_print_origin(&own, item);
	if (!own.n)
		(void)js_error_set(&r->refusal, JS_FLOW_UNAVAILABLE,
			"the flow leaves out the truncate of table %s, so its old rows would stay", buf_str(&r->table));

	for (const struct flow_item *item = b->items; item < b->items + b->count && r->refusal.id == JS_OK; item++) {
		json_t *table = json_array_get(r->tables, item->seq);
		if (!item_arrives(item) || json_get_flag(table, "is_named")) continue;
		buf_clear(&other);
		item_print_origin(&other, item);
		if (slice_eq(buf_slice(&own), buf_slice(&other)))
			(void)js_error_set(&r->refusal, JS_FLOW_UNAVAILABLE,
				"the copy of table %s also has the rows of %s: copy all tables with a new "
				"snapshot_label",
				buf_str(&r->table), json_get_text(table, "name"));
	}
	buf_deinit(&own);
	buf_deinit(&other);
	return r->refusal.id == JS_OK;
}

/* Passes the truncates through one flow, or a part of them. */
static void recopy_step(struct io_timer *timer)
{
	struct flow_recopy *r = CONTAINER_OF(timer, struct flow_recopy, step);
	struct io *io = r->flows->stations->io;
	if (r->routed_count == r->flow_count || !flow_passes_samples(&r->definitions[r->routed_count])) {
		io_timer_start(io, r->done, 0);
		return;
	}

	struct flow_batch *b = &r->batches[r->routed_count];
	if (flow_batch_route(b, &r->definitions[r->routed_count])) {
		r->routed_count = recopy_check_truncates(r, b) ? r->routed_count + 1 : r->flow_count;
		for (size_t i = 0; r->routed_count < r->flow_count && i < b->count; i++)
			if (item_arrives(&b->items[i]))
				(void)flow_batch_add(b + 1, b->items[i].seq, b->items[i].edited);
	}
	io_timer_start(io, &r->step, 0);
}

static void recopy_on_inspected(struct flow_port_inspection *call)
{
	struct flow_recopy *r = CONTAINER_OF(call, struct flow_recopy, call);
	for (size_t i = 0; i < json_array_size(call->samples); i++) {
		json_t *table = js_json_load_reply(json_slice(json_array_get(call->samples, i)));
		if (json_array_append_new(r->tables, table) != 0) continue;
		if (json_get_flag(table, "is_named")) r->named = table;
		recopy_add_truncate(r, json_array_size(r->tables) - 1);
	}

	const char *finding = json_string_value(json_array_get(call->warnings, 0));
	if (finding || !r->named)
		(void)js_error_set(&r->refusal, JS_FLOW_UNAVAILABLE, "%.*s: %s", SLICE_FMT(r->connector.port.name),
			finding ? finding : "only a PostgreSQL source can copy a table afresh");
	io_timer_start(r->flows->stations->io, r->refusal.id == JS_OK ? &r->step : r->done, 0);
}

/* ---- life ---- */

struct flow_recopy *flow_recopy_new(const struct flows *flows, const struct object *reader, const struct object *o,
	struct slice table, struct io_timer *done)
{
	const struct object *const objects[RECOPY_FLOWS_MAX] = { reader, o };
	struct flow_recopy *r = NEW(struct flow_recopy);
	*r = (struct flow_recopy) { .flows = flows,
		.done = done,
		.flow_count = reader == o ? 1 : RECOPY_FLOWS_MAX,
		.call = { .done = recopy_on_inspected,
			.is_source = true,
			.warnings = json_array(),
			.samples = json_array() },
		.tables = json_array(),
		.step.fire = recopy_step };
	buf_append_slice(&r->account, reader->account);
	buf_append_slice(&r->reader, reader->name);
	buf_append_slice(&r->table, table);
	(void)buf_str(&r->table);
	r->call.table = buf_slice(&r->table);
	bool is_valid = true;
	for (size_t i = 0; i < r->flow_count; i++) {
		json_t *fields = flow_object_fields(objects[i]);
		is_valid &= flow_definition_init(&r->definitions[i], fields, &r->refusal);
		flow_batch_reset(&r->batches[i]);
		json_decref(fields);
	}

	port_init_connector(&r->connector, flows, r->definitions[0].from, true);
	r->connector.port.account = buf_slice(&r->account);
	r->connector.port.flow = buf_slice(&r->reader);
	if (is_valid && flows->inspector && flows->inspector->can_inspect(&r->connector.port))
		flows->inspector->start(&r->connector.port, &r->call);
	else
		recopy_on_inspected(&r->call);
	return r;
}

/* The oldest request loses its name, but not its time: a source that has not yet seen it reports a gap. */
static void recopies_add(json_t *recopies, const char *table, long long time_us)
{
	const char *name, *oldest = NULL;
	long long oldest_us = 0;
	json_t *value;
	json_object_foreach(recopies, name, value)
	{
		if (json_integer_value(value) >= time_us) time_us = json_integer_value(value) + 1;
		if (*name && (!oldest || json_integer_value(value) < oldest_us))
			oldest = name, oldest_us = json_integer_value(value);
	}
	if (oldest && json_object_size(recopies) >= RECOPIES_MAX && !json_object_get(recopies, table)) {
		(void)json_object_del(recopies, oldest);
		(void)json_object_set_new(recopies, "", json_integer(oldest_us));
	}
	(void)json_object_set_new(recopies, table, json_integer(time_us));
}

json_t *flow_recopy_fields(const struct flow_recopy *r, const struct object *o, struct js_error *e)
{
	const struct flow_definition *checked = &r->definitions[slice_eq(o->name, buf_slice(&r->reader)) ? 0 : 1];
	json_t *fields = flow_object_fields(o);
	*e = r->refusal;
	if (e->id == JS_OK && !json_equal(json_object_get(fields, "from"), json_object_get(checked->fields, "from")))
		(void)js_error_set(e, JS_FLOW_UNAVAILABLE, "the flow was changed meanwhile: try again");
	if (e->id != JS_OK) {
		json_decref(fields);
		return NULL;
	}

	/* The names in other systems stay those of a flow without the field. */
	if (!json_object_get(fields, FLOW_NAMING_KEY))
		json_field_set(fields, FLOW_NAMING_KEY, json_pack("{s:I}", "seed", (json_int_t)o->first_revision));
	json_t *naming = json_object_get(fields, FLOW_NAMING_KEY);
	const struct slice source = flow_place_identity(r->definitions[0].from),
			   own = flow_place_identity(checked->from);
	if (!slice_eq(json_get_slice(naming, RECOPY_SOURCE_KEY), source) ||
		!slice_eq(json_get_slice(naming, RECOPY_FROM_KEY), own)) {
		json_field_set(naming, RECOPY_FROM_KEY, json_stringn((const char *)own.p, own.n));
		json_field_set(naming, RECOPY_SOURCE_KEY, json_stringn((const char *)source.p, source.n));
		json_field_set(naming, RECOPIES_KEY, json_object());
	}
	recopies_add(json_object_get(naming, RECOPIES_KEY), json_get_text(r->named, "name"),
		json_get_number(r->named, "time"));
	return fields;
}

void flow_recopy_free(struct flow_recopy *r)
{
	if (!r) return;
	if (r->flows->inspector) r->flows->inspector->cancel(&r->call);
	io_timer_stop(r->flows->stations->io, &r->step);
	for (size_t i = 0; i < r->flow_count; i++) {
		flow_batch_deinit(&r->batches[i]);
		flow_definition_deinit(&r->definitions[i]);
	}
	json_decref(r->call.warnings);
	json_decref(r->call.samples);
	json_decref(r->tables);
	buf_deinit(&r->account);
	buf_deinit(&r->reader);
	buf_deinit(&r->table);
	mem_free(r);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes flow test`: gets stored messages with the rights of the user, and shows what a flow would do with them. It writes
 * nothing, and calls no sink.
 *
 *   for each partition: STREAM.INFO ─> STREAM.MSG.GET … ─> aggregate ─> route ─> step ─> schemas ─> the answer */
#include "flow_internal.h"

#include "thebes/base/text.h"
#include "thebes/js_json.h"
#include "thebes/js_reply.h"
#include "thebes/json_writer.h"
#include "thebes/station_messages.h"
#include "thebes/wire.h"
#include "trial_fold.h"
#include "trial_schemas.h"

#define TRIAL_CALL_NS SECONDS(2)
#define TRIAL_NS SECONDS(20)
enum { COUNT_DEFAULT = 10, TRIAL_BYTES_MAX = 4 * 1024 * 1024, SHOWN_BYTES_MAX = 2048, ANSWER_BYTES_MAX = 512 * 1024 };

struct flow_trial {
	struct flow_query *query; /* borrowed, like the next */
	struct flows *flows;
	struct io *io;
	struct buf name;
	struct flow_definition definition;
	struct buf sources;
	struct slice rest, stream; /* of `sources`: those still to read, and the current one */
	size_t source_count;
	uint64_t count_max, from_seq;
	uint64_t next_seq, left; /* in the current stream; next_seq 0: its state is not known yet */
	struct trial_fold fold;
	struct flow_batch batch;   /* the messages, or the results of `fold` */
	struct flow_batch *inputs; /* borrowed: `batch`, or that of `fold` */
	struct flow_port_owner step;
	struct flow_port_owner sink;   /* is never opened: it has the rules for computed resources */
	json_t *log;                   /* owned */
	struct trial_schemas *schemas; /* owned; NULL: no output has a schema to match */
	json_t *answer;                /* owned, until the query takes it */
	struct local_call call;
	struct io_timer timer, deadline;
};

static void trial_fail(struct flow_trial *t, enum js_error_id id, const char *text)
{
	(void)js_error_set(&t->query->error, id, "%s", text);
	t->query->done(t->query);
}

/* ---- the answer ---- */

static void content_print(struct buf *b, const struct flow_msg *m)
{
	struct slice name, value, shown = slice_first(m->payload, b->n < ANSWER_BYTES_MAX ? SHOWN_BYTES_MAX : 0);
	while (shown.n && shown.n < m->payload.n && (m->payload.p[shown.n] & 0xc0) == 0x80) shown.n--;
	if (m->is_tombstone) json_put_bool(b, "tombstone", true);
	json_begin_array(b, "headers");
	for (size_t at = 0;
		header_next(m->header, &at, &name, &value) && at < SHOWN_BYTES_MAX && b->n < ANSWER_BYTES_MAX;) {
		json_begin_array(b, NULL);
		json_put_text(b, NULL, name);
		json_put_text(b, NULL, value);
		json_end_array(b);
	}
	json_end_array(b);
	json_put_u64(b, "size", m->payload.n);
	if (utf8_is_valid(shown) && slice_find(shown, 0) < 0)
		json_put_text(b, "text", shown);
	else
		json_put_base64(b, "data", shown);
}

static void item_check_keys(struct flow_trial *t, struct flow_item *item, const struct station *target)
{
	const struct stream_config *c = station_listed_config(target);
	struct js_error e;
	for (uint32_t k = 0; c->stages.keys.is_on && k < item->output_count; k++)
		if (!keys_check_header(c, t->batch.outputs.items[item->first_output + k].header, &e))
			flow_item_fail(&t->batch, item, "%s would refuse it: %s", c->name, e.text);
}

static void item_note_schema(struct flow_trial *t, const struct flow_item *item, const struct station *target)
{
	const size_t row = (size_t)(item - t->batch.items);
	for (uint32_t k = 0; !item->failure.n && k < item->output_count; k++)
		trial_schemas_add(&t->schemas, target, row, t->batch.outputs.items[item->first_output + k].payload);
}

/* Shows the computed parts, without the other options. */
static void item_print_resource(struct buf *b, const struct flow_place *to, const struct flow_item *item)
{
	struct buf text = { 0 };
	const ptrdiff_t options = slice_find(to->resource, '?');
	const struct slice fixed = options < 0 ? to->resource : slice_first(to->resource, (size_t)options);
	const struct slice resource = item->resource.n ? item->resource : fixed;
	buf_printf(&text, "%.*s:%.*s", SLICE_FMT(to->connector), SLICE_FMT(resource));
	if (item->option.n) buf_printf(&text, "?%.*s=%.*s", SLICE_FMT(to->option_name), SLICE_FMT(item->option));
	json_put_text(b, "target", item->resource.n || item->option.n ? buf_slice(&text) : to->text);
	buf_deinit(&text);
}

static void item_print_target(struct buf *b, struct flow_trial *t, struct flow_item *item, struct slice source)
{
	const struct flow_layout layout =
		flow_layout_of(t->flows->stations, t->query->client.account->name, item->target);
	struct buf text = { 0 }, subject = { 0 };
	unsigned number, index = 0;
	if (!item->target.n) {
		item_print_resource(b, &t->definition.to, item);
		return;
	}
	json_put_text(b, "target", item->target);
	station_name_external(&text, source, &number);
	if (layout.partitions) index = flow_item_partition(item, layout, number - (number > 0));
	buf_clear(&text);
	flow_stream_print(&text, item->target, layout, index);
	const struct station *s = stations_find(t->flows->stations, t->query->client.account->name, buf_slice(&text));
	if (item->subject.n)
		buf_append_slice(&subject, item->subject);
	else if (!s || !flow_subject_print(&subject, s))
		buf_printf(&subject, "%s.final", buf_str(&text));
	buf_clear(&text);
	const bool is_denied = subject_is_valid(buf_slice(&subject)) &&
			       !flow_may_publish(&t->query->client, buf_slice(&subject), &text);
	if (is_denied)
		json_put_text(b, "waits", buf_slice(&text));
	else if (!s && layout.partitions)
		json_put_format(b, "waits", "partition %u of %.*s is missing", index + 1, SLICE_FMT(item->target));
	else if (!s && (item->way == WAY_TO ? &t->definition.to : &t->definition.otherwise)->name.value_count == 0)
		json_put_format(b, "waits", "there is no station or stream %.*s", SLICE_FMT(item->target));
	else if (!s)
		flow_item_fail(&t->batch, item, "there is no station or stream %.*s", SLICE_FMT(item->target));
	else if (!layout.is_plain)
		json_put_u64(b, "partition", index + 1);
	if (s) item_check_keys(t, item, s);
	if (s && !is_denied) item_note_schema(t, item, s);
	buf_deinit(&text);
	buf_deinit(&subject);
}

static void item_begin_print(struct buf *b, const struct flow_item *item)
{
	json_begin_object(b, NULL);
	json_put_text(b, "stream", item->stream);
	json_put_u64(b, "seq", item->seq);
	json_begin_object(b, "input");
	json_put_text(b, "subject", item->in.subject);
	content_print(b, &item->in);
	json_end_object(b);
}

static void item_print_folded(struct buf *b, const struct flow_item *item)
{
	item_begin_print(b, item);
	json_put_str(b, "outcome", item->failure.n ? "failed" : item->row.n ? "aggregated" : "unmatched");
	if (item->failure.n) json_put_text(b, "reason", item->failure);
	if (item->is_unreadable) json_put_bool(b, "unreadable", true);
	json_begin_array(b, "outputs");
	json_end_array(b);
	json_end_object(b);
}

static const char *item_outcome(const struct flow_item *item)
{
	if (item->failure.n) return "failed";
	if (item->way == WAY_NONE || item->way == WAY_DELETE) return "unmatched";
	if (item->way == WAY_ELSE) return "else";
	return item->output_count && !item->deletes_key ? "written" : "dropped";
}

static void item_print(struct buf *b, struct flow_trial *t, size_t index)
{
	struct flow_item *item = &t->batch.items[index];
	if (flow_item_is_open(item)) flow_item_complete(&t->batch, item, &t->definition);
	item_begin_print(b, item);
	if (flow_item_is_open(item) && item->output_count && (item->way == WAY_ELSE || t->definition.to.text.n))
		item_print_target(b, t, item, item->stream);
	json_put_str(b, "outcome", item_outcome(item));
	if (item->failure.n) json_put_text(b, "reason", item->failure);
	if (item->is_dropped) json_put_bool(b, "empty_answer", true);
	if (item->is_unreadable) json_put_bool(b, "unreadable", true);
	json_begin_array(b, "outputs");
	for (uint32_t k = 0; !item->failure.n && k < item->output_count; k++) {
		json_begin_object(b, NULL);
		content_print(b, &t->batch.outputs.items[item->first_output + k]);
		json_end_object(b);
	}
	json_end_array(b);
	json_end_object(b);
}

static void trial_on_validated(void *arg, bool is_complete)
{
	struct flow_trial *t = arg;
	if (!is_complete) {
		trial_fail(
			t, JS_FLOW_UNAVAILABLE, "the schema of a target cannot check all outputs: test fewer messages");
		return;
	}
	t->query->result = t->answer;
	t->answer = NULL;
	t->query->done(t->query);
}

static void trial_answer(struct flow_trial *t)
{
	const char *rows = t->fold.table ? "results" : "messages";
	struct buf b = { 0 };
	json_begin(&b);
	json_begin_array(&b, rows);
	for (size_t i = 0; i < t->batch.count; i++) item_print(&b, t, i);
	json_end_array(&b);
	if (t->fold.table) {
		json_begin_array(&b, "messages");
		for (size_t i = 0; i < t->inputs->count; i++) item_print_folded(&b, &t->inputs->items[i]);
		json_end_array(&b);
	}
	json_end_object(&b);
	t->answer = js_json_load_reply(buf_slice(&b));
	ASSERT(t->answer);
	json_field_set(t->answer, "log", json_incref(t->log));
	buf_deinit(&b);

	if (t->schemas)
		trial_schemas_run(
			t->schemas, t->flows->stations, json_object_get(t->answer, rows), trial_on_validated, t);
	else
		trial_on_validated(t, true);
}

/* ---- the step ---- */

static void trial_on_step_end(struct flow_port_owner *o)
{
	struct flow_trial *t = CONTAINER_OF(o, struct flow_trial, step);
	if (o->outcome == PORT_WAITS)
		trial_fail(t, JS_FLOW_UNAVAILABLE, buf_str(&o->reason));
	else
		trial_answer(t);
}

static void trial_on_step_log(struct flow_port_owner *o, struct slice line)
{
	struct flow_trial *t = CONTAINER_OF(o, struct flow_trial, step);
	struct buf quoted = { 0 };
	if (json_array_size(t->log) == FLOW_LOG_LINES_MAX) return;
	json_string_print(&quoted, slice_first(line, SHOWN_BYTES_MAX / 2));
	(void)json_array_append_new(
		t->log, json_loadb((const char *)quoted.p, quoted.n, JSON_DECODE_ANY | JSON_ALLOW_NUL, NULL));
	buf_deinit(&quoted);
}

/* ---- reading ---- */

static struct slice trial_decode(struct flow_trial *t, const json_t *base64)
{
	struct buf bytes = { 0 };
	struct slice copy =
		base64_decode(&bytes, json_slice(base64)) ? flow_batch_copy(t->inputs, buf_slice(&bytes)) : SLICE_NULL;
	buf_deinit(&bytes);
	return copy;
}

static void trial_add(struct flow_trial *t, json_t *message)
{
	const struct flow_msg m = { .subject = flow_batch_copy(t->inputs, json_get_slice(message, "subject")),
		.header = trial_decode(t, json_object_get(message, "hdrs")),
		.payload = trial_decode(t, json_object_get(message, "data")) };
	uint64_t seq = (uint64_t)json_get_number(message, "seq");
	const struct station *source = stations_find(t->flows->stations, t->query->client.account->name, t->stream);
	struct flow_item *item = flow_batch_add(t->inputs, seq, m);
	if (source) flow_item_note_source(item, source);
	item->stream = t->stream;
	if (!js_json_time(json_object_get(message, "time"), &item->time_ns)) item->time_ns = 0;
	t->next_seq = seq + 1;
	t->left--;
}

static void trial_on_answer(struct local_call *call, enum err result, const struct local_msg *answer)
{
	struct flow_trial *t = CONTAINER_OF(call, struct flow_trial, call);
	json_t *root = result == OK ? js_json_load_reply(answer->payload) : NULL;
	uint64_t last = (uint64_t)json_get_number(root, "state.last_seq");
	if (json_get_field(root, "message")) {
		trial_add(t, json_get_field(root, "message"));
	} else if (json_get_field(root, "state")) {
		t->next_seq = last - u64_min(last, t->left) + 1;
	} else if (reply_is_error(root, JS_NO_MESSAGE)) {
		t->left = 0;
	} else {
		(void)js_error_set(&t->query->error, JS_FLOW_UNAVAILABLE, "%.*s cannot be read: %s",
			SLICE_FMT(t->stream), root ? json_get_text(root, "error.description") : "no leader answers");
	}
	json_decref(root);
	io_timer_start(t->io, &t->timer, 0);
}

/* Returns false if there is nothing more to read. The sources share the number of messages. */
static bool trial_read(struct flow_trial *t)
{
	struct buf subject = { 0 }, body = { 0 };
	if (t->inputs->count == t->count_max || t->inputs->texts.used_bytes > TRIAL_BYTES_MAX) return false;
	if (t->left == 0) {
		if (!flow_names_next(&t->rest, &t->stream)) return false;
		t->left = (t->count_max - t->inputs->count + t->source_count - 1) / t->source_count;
		t->source_count--;
		t->next_seq = t->from_seq;
	}
	buf_printf(&subject, "$JS.API.STREAM.%s.%.*s", t->next_seq ? "MSG.GET" : "INFO", SLICE_FMT(t->stream));
	if (t->next_seq)
		buf_printf(&body, "{\"seq\":%llu,\"next_by_subj\":\"%s\"}", (unsigned long long)t->next_seq,
			slice_has_prefix(t->stream, SLICE(FLOW_PREFIX)) ? "*.in" : ">");
	t->call = (struct local_call) { .done = trial_on_answer, .timeout_ns = TRIAL_CALL_NS };
	const struct local_msg m = { .subject = buf_slice(&subject), .payload = buf_slice(&body) };
	if (local_request(&t->query->client, &t->call, &m) != OK) {
		(void)js_error_set(
			&t->query->error, JS_STATION_DENIED, "the user may not publish to %s", buf_str(&subject));
		io_timer_start(t->io, &t->timer, 0);
	}
	buf_deinit(&subject);
	buf_deinit(&body);
	return true;
}

static void trial_route_later(struct flow_trial *t, struct flow_batch *b)
{
	if (b->context.problem.n)
		trial_fail(t, JS_FLOW_UNAVAILABLE, buf_str(&b->context.problem));
	else if (!b->context.is_waiting)
		io_timer_start(t->io, &t->timer, 0);
}

/* Returns true when the batch has the results. Otherwise the trial has ended, or is continued later. */
static bool trial_aggregate(struct flow_trial *t)
{
	if (!flow_batch_route(t->inputs, &t->fold.definition)) {
		trial_route_later(t, t->inputs);
		return false;
	}
	const enum err e = trial_fold_run(&t->fold, &t->batch, io_wall_ns(t->io));
	if (e == ERR_AGAIN)
		io_timer_start(t->io, &t->timer, 0);
	else if (e != OK)
		trial_fail(t, JS_FLOW_UNAVAILABLE, "the results are too large for a test: test fewer messages");
	return e == OK;
}

static void trial_continue(struct io_timer *timer)
{
	struct flow_trial *t = CONTAINER_OF(timer, struct flow_trial, timer);
	if (t->query->error.id != JS_OK) {
		t->query->done(t->query);
		return;
	}
	if (t->answer || trial_read(t)) return; /* a late lookup must not run the step again */
	t->count_max = t->inputs->count;        /* edits add to the memory, and must not start another read */
	if (t->fold.table && !trial_aggregate(t)) return;
	if (!flow_batch_route(&t->batch, &t->definition))
		trial_route_later(t, &t->batch);
	else if (!port_run_step(&t->step, &t->batch))
		trial_answer(t);
}

static void trial_on_deadline(struct io_timer *timer)
{
	trial_fail(CONTAINER_OF(timer, struct flow_trial, deadline), JS_FLOW_UNAVAILABLE, "the test takes too long");
}

/* ---- life ---- */

/* Without a name, the flow that is tested may be the one that writes to the target already. So only `flow add` looks for
 * other flows there. */
static bool trial_apply_tables(struct flow_trial *t, const struct object *o, const json_t *change, json_t *fields)
{
	const struct slice account = t->query->client.account->name, name = o ? o->name : SLICE_NULL;
	flow_table_mode_settle(t->flows, account, name, o, change, fields);
	const struct flow_tables tables =
		flow_tables_judge(t->flows, account, name, fields, flow_table_mode_of(fields));
	flow_batch_set_tables(&t->batch, &tables);
	return !tables.is_enforced || !tables.refusal ||
	       js_error_set(&t->query->error, JS_FLOW_INVALID, "%s" TABLE_AS_LOG_ADVICE, tables.refusal);
}

/* The stored flow, if there is one, with the fields of the request. */
static bool trial_define(struct flow_trial *t, const json_t *change)
{
	struct flow_query *q = t->query;
	struct slice account = q->client.account->name, name = buf_slice(&t->name);
	const struct object *o = name.n ? object_find(t->flows->catalogue, SLICE(FLOW_KIND), account, name) : NULL;
	if (name.n && !o) return js_error_set(&q->error, JS_FLOW_NOT_FOUND, "%.*s", SLICE_FMT(slice_first(name, 128)));
	if (o && !flow_object_allows(t->flows, &q->client, o, FLOW_RUN, &q->error)) return false;
	if (change && !json_is_object(change))
		return js_error_set(&q->error, JS_FLOW_INVALID, "flow must be an object");
	if (!o) buf_append_str(&t->name, "test");
	json_t *fields = flow_fields_merge(o, change, io_wall_ns(t->io));
	flow_dialect_choose(fields, o, t->flows->stations->groups->log);
	if (!o) flow_naming_mark_new(fields);
	bool is_allowed = flow_allows(t->flows, &q->client, buf_slice(&t->name), fields, FLOW_TEST, &q->error) &&
			  flow_definition_init(&t->definition, fields, &q->error) &&
			  (t->definition.from_count || js_error_set(&q->error, JS_FLOW_INVALID, "it needs from")) &&
			  trial_apply_tables(t, o, change, fields);
	if (is_allowed)
		flow_sources_print(
			&t->sources, t->flows->stations, account, fields, flow_aggregates(fields) ? NULL : o);
	json_decref(fields);
	return is_allowed;
}

bool flow_trial_start(struct flow_query *q, struct flows *flows, struct slice name, const json_t *body)
{
	struct flow_trial *t = q->trial = NEW(struct flow_trial);
	struct slice stream;
	*t = (struct flow_trial) { .query = q,
		.flows = flows,
		.io = flows->stations->io,
		.count_max = COUNT_DEFAULT,
		.inputs = &t->batch,
		.step = { .io = flows->stations->io, .ended = trial_on_step_end, .log = trial_on_step_log },
		.log = json_array(),
		.timer.fire = trial_continue,
		.deadline.fire = trial_on_deadline };
	const struct js_param params[] = { { "name", JS_TEXT, &name }, { "count", JS_U64, &t->count_max },
		{ "seq", JS_U64, &t->from_seq } };
	flow_batch_reset(&t->batch);
	if (!js_json_params(body, params, COUNT_OF(params), &q->error)) return false;
	if (t->count_max == 0 || t->count_max > FLOW_TEST_MSGS_MAX)
		return js_error_set(&q->error, JS_FLOW_INVALID, "a test has 1 to %d messages", FLOW_TEST_MSGS_MAX);
	buf_append_slice(&t->name, name);
	if (!trial_define(t, json_object_get(body, "flow"))) return false;
	if (t->definition.aggregation.aggregate) {
		trial_fold_init(&t->fold, &t->definition, buf_slice(&t->name), flows->stations->auth->seed);
		t->inputs = &t->fold.inputs;
		flow_context_bind(&t->inputs->context, flows->stations, &q->client, &t->timer);
	}
	flow_context_bind(&t->batch.context, flows->stations, &q->client, &t->timer);
	port_init_step(&t->step, flows, &t->definition);
	port_bind(&t->step, &q->client, buf_slice(&t->name));
	port_init_connector(&t->sink, flows, &t->definition.to, false);
	port_bind(&t->sink, &q->client, buf_slice(&t->name));
	port_find_rules(&t->sink, &t->batch);
	for (struct slice rest = t->rest = buf_slice(&t->sources); flow_names_next(&rest, &stream);) t->source_count++;
	io_timer_start(t->io, &t->timer, 0);
	io_timer_start(t->io, &t->deadline, TRIAL_NS);
	return true;
}

void flow_trial_free(struct flow_trial *t)
{
	io_timer_stop(t->io, &t->timer);
	io_timer_stop(t->io, &t->deadline);
	port_close(&t->step);
	flow_batch_deinit(&t->batch);
	trial_fold_deinit(&t->fold);
	flow_definition_deinit(&t->definition);
	buf_deinit(&t->name);
	buf_deinit(&t->sources);
	trial_schemas_free(t->schemas);
	json_decref(t->answer);
	json_decref(t->log);
	mem_free(t);
}

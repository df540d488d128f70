/* SPDX-License-Identifier: Apache-2.0 */
/* Asks the leaders of a flow's partitions for its status, and adds the answers up. */
#include "flow_internal.h"

#include <stdlib.h>

#include "restored_streams.h"
#include "thebes/api_run_as.h"
#include "thebes/auth_principal.h"
#include "thebes/flow_restore.h"
#include "thebes/js_json.h"
#include "thebes/js_reply.h"
#include "thebes/stored_user.h"

#define STATUS_POLL_CALL_NS MILLIS(1500)
#define STATUS_POLL_NS SECONDS(3)
#define STATUS_POLL_INTERVAL_NS MILLIS(10)
enum { CALLS_MAX = 32, LOG_LINES_MAX = 500 };

struct status_poll_call {
	struct local_call call;
	struct flow_status_poll *status_poll; /* borrowed */
	json_t *partition;                    /* borrowed from `flows` */
};

struct flow_status_poll {
	struct flow_query *query; /* borrowed, like the next */
	struct io *io;
	struct flows *all;
	enum flow_query_kind kind;
	struct buf name;
	json_t *flows;                    /* owned: an array with the answer for each */
	size_t next_flow, next_partition; /* to ask about */
	unsigned in_flight;
	uint64_t deadline_ns;
	struct status_poll_call calls[CALLS_MAX];
	struct io_timer timer;
};

static json_t *text_new(struct slice text) { return json_stringn_nocheck(text.n ? (const char *)text.p : "", text.n); }

/* ---- before the calls ---- */

/* Only a user who controls the flow learns which right is missing, because that may name its target. */
static void flow_outline_check_owner(
	json_t *flow, struct flows *all, struct local_client *viewer, const struct object *o)
{
	struct js_error denial = { 0 }, ignored;
	struct buf text = { 0 };
	const enum owner_state state = flow_owner_state(all, o, &denial);
	if (state == OWNER_HAS_RIGHTS) return;
	if (state == OWNER_DENIED && flow_object_allows(all, viewer, o, FLOW_RUN, &ignored))
		buf_append_str(&text, denial.text);
	else
		owner_problem_print(&text, o->changed_by, state);
	json_field_set(flow, OWNER_PROBLEM_KEY, text_new(buf_slice(&text)));
	buf_deinit(&text);
}

static void flow_set_trouble(json_t *flow, const char *kind, json_t *text /* taken */)
{
	json_field_set(flow, "trouble", text);
	json_field_set(flow, "trouble_kind", json_string(kind));
}

/* A flow that a restore has brought back from an earlier release behaves as one with as_log. */
static void flow_outline_add_tables(json_t *flow, const struct flows *all, const struct object *o)
{
	const struct flow_tables t = flow_tables_of(all, o);
	const enum flow_key_problem problem = flow_key_problem_of(&t);
	if (t.mode == TABLE_MODE_LOG || (problem == KEY_PROBLEM_UNDECIDED && flows_have_table_rule(all)))
		json_field_set(json_object_get(flow, "definition"), FLOW_AS_LOG_KEY, json_true());
	if (problem == KEY_PROBLEM_REFUSED && !t.is_refused_per_message)
		flow_set_trouble(flow, "mishandles_keys", json_sprintf("%s" TABLE_AS_LOG_ADVICE, t.refusal));
}

/* The reason may name a target. A source or an inbox is missing while it is being restored. */
static void flow_outline_check_restores(
	json_t *flow, struct flows *all, struct local_client *viewer, const struct object *o)
{
	struct buf why = {};
	const char *kind = flow_restore_trouble(all, o, flow_restores_accepted(all, o), &why);
	if (kind && (!json_get_field(flow, "trouble") || strcmp(kind, FLOW_KIND_RESTORING) == 0))
		flow_set_trouble(flow, kind,
			flow_object_allows(all, viewer, o, FLOW_RUN, &(struct js_error) {})
				? text_new(buf_slice(&why))
				: json_string("one of its streams was restored from a backup"));
	buf_deinit(&why);
}

static json_t *flow_outline_new(struct flows *all, struct local_client *viewer, const struct object *o)
{
	json_t *fields = flow_object_fields(o), *partitions = json_array();
	struct buf names = { 0 }, inbox = { 0 };
	struct slice stream;
	struct js_error ignored;
	if (json_object_get(fields, "inputs") && !flow_object_allows(all, viewer, o, FLOW_RUN, &ignored))
		(void)json_object_del(fields, "inputs");
	(void)json_object_del(fields, FLOW_NAMING_KEY);
	const bool is_checked = json_object_del(fields, FLOW_CHECKED_KEY) == 0;
	flow_sources_print(&names, all->stations, o->account, fields, o);
	for (struct slice rest = buf_slice(&names); flow_names_next(&rest, &stream);)
		(void)json_array_append_new(
			partitions, json_pack("{s:o,s:s}", "stream", text_new(stream), "state", "unknown"));
	json_t *flow = json_pack("{s:o,s:I,s:o,s:o,s:o,s:o}", "name", text_new(o->name), "revision",
		(json_int_t)o->revision, "changed", json_time_new(o->changed_ns), "changed_by",
		text_new(principal_name(o->changed_by)), "definition", fields, "partitions", partitions);
	if (!is_checked) json_field_set(flow, "legacy_dialect", json_true());
	const json_t *from = json_object_get(fields, "from");
	json_t *claims = flow_claims_new(all, o, NULL);
	if (claims) json_field_set(flow, "claims", claims);
	api_owner_expiry_set(flow, all->stations->auth, o);
	flow_outline_add_tables(flow, all, o);
	buf_printf(&inbox, FLOW_PREFIX "%.*s", SLICE_FMT(o->name));
	for (size_t i = 0; i < json_array_size(from); i++) {
		const struct flow_place p = flow_place_of(json_slice(json_array_get(from, i)));
		const struct station *s = stations_find(all->stations, o->account, buf_slice(&inbox));
		if ((p.connector.n || (i == 0 && flow_aggregates(fields))) && !(s && flow_inbox_is_of(s, o)))
			flow_set_trouble(
				flow, "no_inbox", json_sprintf("its inbox %s does not exist yet", buf_str(&inbox)));
		if (!p.connector.n && !flow_layout_of(all->stations, o->account, p.text).partitions)
			flow_set_trouble(flow, "no_source",
				json_sprintf("there is no station or stream %.*s", SLICE_FMT(p.text)));
	}
	flow_outline_check_restores(flow, all, viewer, o);
	if (object_is_on_standby(all->tasks, o)) {
		json_field_set(flow, "standby", json_true());
		flow_set_trouble(flow, "standby", json_string(STANDBY_TEXT));
	} else if (!json_get_flag(fields, "paused")) {
		flow_outline_check_owner(flow, all, viewer, o);
	}
	buf_deinit(&names);
	buf_deinit(&inbox);
	return flow;
}

static bool status_poll_outline(struct flow_status_poll *v)
{
	struct flow_query *q = v->query;
	struct slice account = q->client.account->name;
	json_decref(v->flows);
	v->flows = json_array();
	v->next_flow = v->next_partition = 0;
	if (v->kind != FLOW_QUERY_LIST) {
		const struct object *o = object_find(v->all->catalogue, SLICE(FLOW_KIND), account, buf_slice(&v->name));
		if (!o) return js_error_set(&q->error, JS_FLOW_NOT_FOUND, "%s", buf_str(&v->name));
		if (!flow_object_allows(
			    v->all, &q->client, o, v->kind == FLOW_QUERY_LOGS ? FLOW_RUN : FLOW_SEE, &q->error))
			return false;
		(void)json_array_append_new(v->flows, flow_outline_new(v->all, &q->client, o));
		return true;
	}
	size_t count;
	struct js_error ignored;
	const struct object **objects = objects_list(v->all->catalogue, SLICE(FLOW_KIND), account, &count);
	for (size_t i = 0; i < count; i++)
		if (auth_session_is_management(&q->client.session) ||
			flow_object_allows(v->all, &q->client, objects[i], FLOW_SEE, &ignored))
			(void)json_array_append_new(v->flows, flow_outline_new(v->all, &q->client, objects[i]));
	mem_free(objects);
	return true;
}

/* ---- after them ---- */

static unsigned state_rank(const char *state)
{
	static const char *const states[] = { "running", "paused", "starting", "unknown", "waiting" };
	unsigned rank = 0;
	while (rank + 1 < COUNT_OF(states) && strcmp(states[rank], state) != 0) rank++;
	return rank;
}

static void flow_add_count(json_t *flow, const char *key)
{
	json_t *partitions = json_object_get(flow, "partitions");
	json_int_t sum = 0;
	for (size_t i = 0; i < json_array_size(partitions); i++)
		sum += json_get_number(json_array_get(partitions, i), key);
	json_field_set(flow, key, json_integer(sum));
}

static void flow_add_rate(json_t *flow, const char *key)
{
	json_t *partitions = json_object_get(flow, "partitions");
	double sum = 0;
	for (size_t i = 0; i < json_array_size(partitions); i++)
		sum += json_number_value(json_object_get(json_array_get(partitions, i), key));
	json_field_set(flow, key, json_real(sum));
}

/* Moves the sources outside from the inbox to the flow, which gets the sum of each statistic that any of them has. */
static void flow_take_sources(json_t *flow, json_t *partition)
{
	static const char *const stats[] = { "source_lag", "source_lag_bytes", "held_bytes" };
	json_t *sources = json_object_get(partition, "sources");
	for (size_t i = 0; i < json_array_size(sources); i++) {
		json_t *source = json_array_get(sources, i);
		for (size_t k = 0; k < COUNT_OF(stats); k++)
			if (json_get_field(source, stats[k]))
				json_field_set(flow, stats[k],
					json_integer(
						json_get_number(flow, stats[k]) + json_get_number(source, stats[k])));
	}
	if (json_array_size(sources)) json_field_set(flow, "sources", json_incref(sources));
	(void)json_object_del(partition, "sources");
}

/* The flow has the worst state of its partitions, and the latest of their errors. */
static void flow_add_up(json_t *flow)
{
	static const char *const counts[] = { "lag", "dead_letters", "missed" };
	json_t *partitions = json_object_get(flow, "partitions");
	const char *state = json_get_field(flow, "trouble") ? "waiting" : "running";
	for (size_t i = 0; i < json_array_size(partitions); i++) {
		json_t *p = json_array_get(partitions, i);
		if (state_rank(json_get_text(p, "state")) > state_rank(state)) state = json_get_text(p, "state");
		if (json_get_field(p, "aggregate"))
			json_field_set(flow, "aggregate", json_incref(json_get_field(p, "aggregate")));
		if (json_get_field(p, "trouble") && !json_get_field(flow, "trouble"))
			json_field_set(flow, "trouble", json_incref(json_get_field(p, "trouble")));
		if (json_get_time_ns(p, "last_missed") > json_get_time_ns(flow, "last_missed"))
			json_field_set(flow, "last_missed", json_incref(json_get_field(p, "last_missed")));
		if (json_get_time_ns(p, "last_error.time") > json_get_time_ns(flow, "last_error.time"))
			json_field_set(flow, "last_error", json_incref(json_get_field(p, "last_error")));
	}
	if (json_get_field(flow, OWNER_PROBLEM_KEY)) state = "waiting";
	if (!json_get_field(flow, "trouble"))
		(void)json_object_set(flow, "trouble", json_get_field(flow, OWNER_PROBLEM_KEY));
	if (json_get_flag(flow, "definition.paused") || json_get_flag(flow, "standby")) state = "paused";
	json_field_set(flow, "state", json_string(state));
	for (size_t i = 0; i < COUNT_OF(counts); i++) flow_add_count(flow, counts[i]);
	for (enum flow_count c = 0; c < FLOW_COUNT_KINDS; c++) flow_add_count(flow, flow_count_name(c));
	flow_add_rate(flow, "read_rate");
	flow_add_rate(flow, "write_rate");
	for (size_t i = 0; i < json_array_size(partitions); i++) flow_take_sources(flow, json_array_get(partitions, i));
}

static bool flow_has_started(json_t *flow)
{
	json_t *partitions = json_object_get(flow, "partitions");
	for (size_t i = 0; i < json_array_size(partitions); i++) {
		json_t *p = json_array_get(partitions, i);
		if (json_field_is(p, "state", "starting") ||
			json_get_number(p, "revision") < json_get_number(flow, "revision"))
			return false;
	}
	return !json_field_is(flow, "trouble_kind", "no_inbox");
}

struct dated_line {
	int64_t time_ns;
	size_t order;
	json_t *line;
};

static int dated_line_compare(const void *a, const void *b)
{
	const struct dated_line *x = a, *y = b;
	if (x->time_ns != y->time_ns) return x->time_ns < y->time_ns ? -1 : 1;
	return x->order < y->order ? -1 : x->order > y->order;
}

static json_t *flow_log_new(json_t *flow)
{
	json_t *partitions = json_object_get(flow, "partitions"), *lines = json_array(), *silent = json_array();
	ARRAY(struct dated_line) entries = {};
	for (size_t i = 0; i < json_array_size(partitions); i++) {
		json_t *p = json_array_get(partitions, i), *log = json_object_get(p, "log");
		if (!log) (void)json_array_append(silent, json_object_get(p, "stream"));
		for (size_t k = 0; k < json_array_size(log); k++) {
			json_t *line = json_array_get(log, k);
			(void)json_object_set(line, "stream", json_object_get(p, "stream"));
			array_push(
				&entries, (struct dated_line) { json_get_time_ns(line, "time"), entries.count, line });
		}
	}
	if (entries.count) qsort(entries.items, entries.count, sizeof *entries.items, dated_line_compare);
	for (size_t i = entries.count - u64_min(entries.count, LOG_LINES_MAX); i < entries.count; i++)
		(void)json_array_append(lines, entries.items[i].line);
	array_deinit(&entries);
	return json_pack("{s:O,s:o,s:o}", "name", json_object_get(flow, "name"), "lines", lines, "unanswered", silent);
}

static void status_poll_finish(struct flow_status_poll *v)
{
	struct flow_query *q = v->query;
	json_t *first = json_array_get(v->flows, 0);
	if (v->kind == FLOW_QUERY_STARTED && !flow_has_started(first) &&
		io_now_ns(v->io) + STATUS_POLL_INTERVAL_NS < v->deadline_ns) {
		if (status_poll_outline(v))
			io_timer_start(v->io, &v->timer, STATUS_POLL_INTERVAL_NS);
		else
			q->done(q);
		return;
	}
	for (size_t i = 0; i < json_array_size(v->flows); i++) {
		flow_add_up(json_array_get(v->flows, i));
		if (v->kind == FLOW_QUERY_LIST) (void)json_object_del(json_array_get(v->flows, i), "partitions");
	}
	if (v->kind == FLOW_QUERY_LIST)
		q->result = json_pack("{s:O}", "flows", v->flows);
	else
		q->result = v->kind == FLOW_QUERY_LOGS ? flow_log_new(first) : json_incref(first);
	q->done(q);
}

/* ---- the calls ---- */

static void status_poll_on_answer(struct local_call *call, enum err result, const struct local_msg *answer)
{
	struct status_poll_call *c = CONTAINER_OF(call, struct status_poll_call, call);
	json_t *status = result == OK ? js_json_load_reply(answer->payload) : NULL;
	(void)json_object_del(status, "type");
	if (json_get_field(status, "state"))
		(void)json_object_update(c->partition, status);
	else if (reply_is_error(status, JS_FLOW_NOT_FOUND)) /* that node has not applied the catalogue yet */
		json_field_set(c->partition, "state", json_string("starting"));
	else
		json_field_set(c->partition, "trouble",
			json_sprintf("%s: %s", json_get_text(c->partition, "stream"),
				json_get_field(status, "error") ? json_get_text(status, "error.description")
								: "no leader answers"));
	json_decref(status);
	c->status_poll->in_flight--;
	io_timer_start(c->status_poll->io, &c->status_poll->timer, 0);
}

static void status_poll_ask(struct flow_status_poll *v, json_t *flow, json_t *partition)
{
	struct status_poll_call *c = v->calls;
	struct buf subject = { 0 };
	while (local_call_is_pending(&c->call)) c++;
	*c = (struct status_poll_call) { { .done = status_poll_on_answer, .timeout_ns = STATUS_POLL_CALL_NS }, v,
		partition };
	buf_printf(&subject, "$JS.API.THEBES.FLOW.STATUS.%s.%s", json_get_text(partition, "stream"),
		json_get_text(flow, "name"));
	const struct local_msg m = { .subject = buf_slice(&subject),
		.payload = v->kind == FLOW_QUERY_LOGS      ? SLICE("{\"log\":true}")
			   : v->kind == FLOW_QUERY_STARTED ? SLICE("{\"begin\":true}")
							   : SLICE_NULL };
	if (local_request(&v->query->client, &c->call, &m) == OK)
		v->in_flight++;
	else
		json_field_set(partition, "trouble", json_sprintf("the user may not publish to %s", buf_str(&subject)));
	buf_deinit(&subject);
}

static void status_poll_continue(struct io_timer *timer)
{
	struct flow_status_poll *v = CONTAINER_OF(timer, struct flow_status_poll, timer);
	bool is_late = io_now_ns(v->io) >= v->deadline_ns + STATUS_POLL_INTERVAL_NS;
	while (!is_late && v->in_flight < CALLS_MAX && v->next_flow < json_array_size(v->flows)) {
		json_t *flow = json_array_get(v->flows, v->next_flow);
		json_t *partition = json_array_get(json_object_get(flow, "partitions"), v->next_partition++);
		if (partition) {
			status_poll_ask(v, flow, partition);
		} else {
			v->next_flow++;
			v->next_partition = 0;
		}
	}
	if (v->in_flight == 0) status_poll_finish(v);
}

bool flow_status_poll_start(struct flow_query *q, struct flows *flows, enum flow_query_kind kind, struct slice name)
{
	struct flow_status_poll *v = q->status_poll = NEW(struct flow_status_poll);
	v->query = q;
	v->all = flows;
	v->io = flows->stations->io;
	v->kind = kind;
	v->deadline_ns = io_now_ns(v->io) + STATUS_POLL_NS;
	v->timer.fire = status_poll_continue;
	buf_append_slice(&v->name, name);
	if (!status_poll_outline(v)) return false;
	io_timer_start(v->io, &v->timer, 0);
	return true;
}

void flow_status_poll_free(struct flow_status_poll *v)
{
	io_timer_stop(v->io, &v->timer);
	buf_deinit(&v->name);
	json_decref(v->flows);
	mem_free(v);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* No node has all metrics of an object, so THEBES.HISTORY.SERIES chooses the steps, gets the report "history" from all
 * nodes, and adds their sums. Each node checks the rights of the user, and repeats the question in its report. */
#include "series.h"
#include "thebes/api_handlers.h"
#include "thebes/api_reports.h"
#include "thebes/auth_principal.h"
#include "thebes/base/values.h"
#include "thebes/conf.h"
#include "thebes/json.h"
#include "thebes/json_writer.h"

enum { BODY_BYTES_MAX = 8192, SLACK_TICKS = 6 /* a client computes "an hour ago" a little earlier */ };

/* ---- the answer ---- */

static const char *series_subject_kind(const json_t *question)
{
	static const char *const kinds[] = { "node", "flow", "group", "station", "stream" };
	for (size_t i = 0; i < COUNT_OF(kinds); i++)
		if (json_object_get(question, kinds[i])) return kinds[i];
	return "account";
}

static void series_put_sum(struct buf *to, const json_t *question, const char *name, const struct history_sum *sum)
{
	json_begin_object(to, NULL);
	json_put_str(to, "kind", series_subject_kind(question));
	json_put_str(to, "name", name);
	history_sum_put_metrics(to, sum, (enum history_kind)(json_get_count(question, "kind") % HISTORY_KINDS));
	json_end_object(to);
}

/* Appends the sum of the reports from `first` to before `end`. */
static void series_put(struct buf *to, const json_t *question, const json_t *nodes, size_t first, size_t end)
{
	const json_t *named = json_object_get(question, "node") ? json_array_get(nodes, first) : question;
	struct history_sum sum;
	if (!history_sum_init(&sum, question)) return;
	for (size_t i = first; i < end; i++) history_sum_merge(&sum, json_get_field(json_array_get(nodes, i), "data"));
	series_put_sum(to, question, json_get_text(named, series_subject_kind(question)), &sum);
	history_sum_deinit(&sum);
}

const json_t *history_copy_choose(const json_t *reports, const char *node, json_t *copied)
{
	const json_t *newest = NULL;
	for (size_t i = 0; i < json_array_size(reports); i++) {
		const json_t *copy = json_object_get(json_get_field(json_array_get(reports, i), "data.copies"), node);
		if (json_get_number(copy, "ns") > json_get_number(newest, "ns")) newest = copy;
	}
	if (newest)
		(void)json_array_append_new(copied,
			json_pack("{s:s,s:o}", "node", node, "until", json_time_new(json_get_number(newest, "ns"))));
	return newest;
}

/* Appends the series of a node that is down, if another node has a copy. */
static void series_put_copy(
	struct buf *to, const json_t *question, const json_t *nodes, const char *node, json_t *copied)
{
	const json_t *copy = history_copy_choose(nodes, node, copied);
	struct recording *recording = NULL;
	struct buf bytes = { 0 };
	struct history_sum sum;
	if (!copy || !history_sum_init(&sum, question)) return;

	const bool is_valid = base64_decode(&bytes, json_get_slice(copy, "figures")) &&
			      recording_decode(&recording, buf_slice(&bytes));
	if (is_valid) history_sum_add_recording(&sum, recording, (1U << HISTORY_METRICS) - 1);
	series_put_sum(to, question, node, &sum);

	history_sum_deinit(&sum);
	recording_free(recording);
	buf_deinit(&bytes);
}

static bool series_concerns_node(const json_t *question, const char *node)
{
	return !json_object_get(question, "node") || json_field_is(question, "node", "*") ||
	       json_field_is(question, "node", node);
}

/* Returns their number. */
static size_t series_put_missing(struct buf *to, const json_t *question, const json_t *nodes, const json_t *silent)
{
	size_t count = 0, answer_count = json_array_size(nodes);
	json_begin_array(to, "missing");
	for (size_t i = 0; i < answer_count + json_array_size(silent); i++) {
		const json_t *node = json_array_get(nodes, i);
		const char *name = node ? json_get_text(node, "node")
					: json_string_value(json_array_get(silent, i - answer_count));
		if (json_get_field(node, "data") || !series_concerns_node(question, name)) continue;
		json_put_str(to, NULL, name);
		count++;
	}
	json_end_array(to);
	return count;
}

static void series_answer(struct api_request *r, const json_t *question, const json_t *nodes, const json_t *silent)
{
	struct buf fields = { 0 };
	uint64_t step_ns = json_get_count(question, "step_ns"), omitted = 0;
	bool is_of_nodes = json_object_get(question, "node") != NULL;
	json_put_bool(&fields, "enabled", nodes != NULL);
	json_put_u64(&fields, "start_ms", json_get_count(question, "first_step") * step_ns / MILLIS(1));
	json_put_u64(&fields, "step_ms", step_ns / MILLIS(1));
	json_put_u64(&fields, "count", json_get_count(question, "count"));
	size_t node_count = series_put_missing(&fields, question, nodes, silent);
	json_begin_array(&fields, "series");
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		const json_t *node = json_array_get(nodes, i);
		if (!json_get_field(node, "data") || !series_concerns_node(question, json_get_text(node, "node")))
			continue;
		node_count++;
		omitted += json_get_count(node, "data.omitted");
		if (is_of_nodes) series_put(&fields, question, nodes, i, i + 1);
	}
	if (nodes && !is_of_nodes) series_put(&fields, question, nodes, 0, json_array_size(nodes));
	json_t *copied = json_array();
	for (size_t i = 0; is_of_nodes && i < json_array_size(silent); i++)
		series_put_copy(&fields, question, nodes, json_string_value(json_array_get(silent, i)), copied);
	json_end_array(&fields);
	json_put_u64(&fields, "omitted", omitted);
	if (json_array_size(copied)) {
		json_key(&fields, "copied");
		(void)json_dump_append(&fields, copied, JSON_COMPACT);
	}
	json_decref(copied);
	if (nodes && node_count == 0) {
		buf_deinit(&fields);
		api_refuse(r, JS_BAD_REQUEST, "there is no such node");
	} else {
		api_answer_message(r, &fields);
	}
}

static void series_refuse_unknown(struct api_request *r, const char *name)
{
	json_t *body = json_loadb((const char *)r->body.p, r->body.n, 0, NULL);
	api_refuse(r, json_get_slice(body, "flow").n ? JS_FLOW_NOT_FOUND : JS_STATION_NOT_FOUND, name);
	json_decref(body);
}

static void series_gathered(struct api_request *r, json_t *nodes, json_t *missing)
{
	const json_t *own = NULL, *question = NULL;
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		const json_t *node = json_array_get(nodes, i);
		if (json_field_is(node, "node", r->api->server_name)) own = node;
		if (!question) question = json_get_field(node, "data.question");
	}
	const char *why = own ? json_get_text(own, "error.description") : "the history is being loaded";
	if (json_get_number(own, "error.code") == 403)
		api_refuse(r, JS_STATION_DENIED, why);
	else if (json_get_number(own, "error.code") == 404)
		series_refuse_unknown(r, why);
	else if (question)
		series_answer(r, question, nodes, missing);
	else
		api_refuse(r, JS_UNAVAILABLE, why);
}

/* ---- the question ---- */

/* Leaves *ns as it is for an empty text. */
static bool series_parse_time(struct slice text, uint64_t now_ns, uint64_t *ns)
{
	uint64_t ago_ns;
	int64_t time_ns;
	if (text.n == 0) return true;
	if (value_parse_duration(text, &ago_ns))
		*ns = now_ns - u64_min(now_ns, ago_ns);
	else if (time_parse(text, &time_ns) == OK)
		*ns = time_ns > 0 ? (uint64_t)time_ns : 0;
	else
		return false;
	return true;
}

/* Returns what is wrong, or NULL. */
static const char *series_choose_steps(json_t *question, const struct api *a, struct slice since, struct slice until)
{
	const uint64_t interval_ns = a->conf->history.interval_ns / MILLIS(1) * MILLIS(1);
	const int64_t wall_ns = io_wall_ns(a->io);
	uint64_t now_ns = u64_max(wall_ns > 0 ? (uint64_t)wall_ns : 0, SECONDS(3600)), until_ns = now_ns;
	bool is_valid = series_parse_time(until, now_ns, &until_ns);
	uint64_t since_ns = until_ns - u64_min(until_ns, SECONDS(3600));
	if (!is_valid || !series_parse_time(since, now_ns, &since_ns))
		return "since and until are durations such as 24h, or times in RFC 3339";
	if (since_ns >= until_ns) return "since must be before until";
	const struct history_level *level = history_levels;
	uint64_t age_ticks = (now_ns - u64_min(now_ns, since_ns)) / interval_ns;
	while (level + 1 < history_levels + HISTORY_LEVELS &&
		age_ticks > (uint64_t)level->step_ticks * level->step_count + SLACK_TICKS)
		level++;
	/* A tick is sampled when it ends, and all nodes get a quarter of the next one for that. */
	uint64_t last_tick = u64_min((until_ns - 1) / interval_ns, (now_ns - interval_ns / 4) / interval_ns - 1);
	uint64_t step_ns = interval_ns * level->step_ticks, end = last_tick / level->step_ticks + 1;
	uint64_t count = u64_min(end - u64_min(end, since_ns / step_ns), level->step_count);
	json_field_set(question, "level", json_integer(level - history_levels));
	json_field_set(question, "step_ns", json_integer((json_int_t)step_ns));
	json_field_set(question, "first_step", json_integer((json_int_t)(end - count)));
	json_field_set(question, "last_tick", json_integer((json_int_t)last_tick));
	json_field_set(question, "count", json_integer((json_int_t)count));
	return NULL;
}

/* Returns false if the request is answered. */
static bool series_parse(struct api_request *r, json_t *question)
{
	enum { STATION, STREAM, GROUP, FLOW, NODE, SINCE, UNTIL, TEXTS };
	static const char *const names[TEXTS] = { "station", "stream", "group", "flow", "node", "since", "until" };
	struct slice texts[TEXTS] = { 0 };
	struct js_param params[TEXTS];
	json_t *body = NULL;
	unsigned subject_count = 0;
	for (size_t i = 0; i < TEXTS; i++) params[i] = (struct js_param) { names[i], JS_TEXT, &texts[i] };
	if (!api_body(r, params, TEXTS, &body)) return false;
	for (size_t i = 0; i < SINCE; i++) {
		if (texts[i].n) json_field_set(question, names[i], json_text_new(texts[i]));
		subject_count += texts[i].n && i != GROUP;
	}
	json_field_set(question, "kind",
		json_integer(texts[NODE].n    ? HISTORY_NODE
			     : texts[FLOW].n  ? HISTORY_FLOW
			     : texts[GROUP].n ? HISTORY_GROUP
					      : HISTORY_STREAM));
	json_field_set(question, "account", json_text_new(r->account->name));
	if (auth_session_name(r->session).n)
		json_field_set(question, "user", json_text_new(auth_session_principal(r->session)));
	report_question_set_remote(question, r->session);
	const char *problem = series_choose_steps(question, r->api, texts[SINCE], texts[UNTIL]);
	if (subject_count > 1) problem = "give only one of station, stream, flow and node";
	if (texts[GROUP].n && !texts[STATION].n && !texts[STREAM].n) problem = "a group needs its station or stream";
	json_decref(body);
	if (problem) api_refuse(r, JS_BAD_REQUEST, problem);
	return !problem;
}

void api_history_series(struct api_request *r)
{
	json_t *question = json_object();
	if (!r->session) {
		api_refuse(r, JS_STATION_DENIED, "this request needs the session of a user");
	} else if (r->body.n > BODY_BYTES_MAX) {
		api_refuse(r, JS_BAD_REQUEST, "the request is larger than 8 KiB");
	} else if (!r->api->conf) {
		api_refuse(r, JS_UNAVAILABLE, "this node has no history");
	} else if (series_parse(r, question)) {
		if (r->api->conf->history.enabled)
			api_gather_report(r, "history", json_incref(question), series_gathered);
		else
			series_answer(r, question, NULL, NULL);
	}
	json_decref(question);
}

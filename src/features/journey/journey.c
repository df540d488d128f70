/* SPDX-License-Identifier: Apache-2.0 */
/* THEBES.TRACE.JOURNEY follows a message backwards and forwards, one call at a time, with the session of its sender.
 * Its answer lists the messages, the requested one first. A step is a JSON object: the `verb`, `stream` and `body` of a
 * call, and the `message` of the answer to which the result belongs. */
#include "journey.h"

#include <stdlib.h>

#include "thebes/api_rights.h"
#include "thebes/flow.h"
#include "thebes/js_reply.h"
#include "thebes/local.h"
#include "thebes/api_handlers.h"
#include "thebes/station_requests.h"

#define CALL_NS SECONDS(5)
enum { ANSWER_BYTES_MAX = 512 * 1024 };

static void journey_free(struct api_extension *x)
{
	struct journey *j = CONTAINER_OF(x, struct journey, extension);
	local_close(&j->client);
	json_decref(j->messages);
	json_decref(j->steps);
	json_decref(j->scans.queue);
	json_decref(j->scans.streams);
	mem_free(j);
}

/* ---- streams and messages ---- */

static const struct station *journey_stream(const struct journey *j, json_t *link)
{
	const struct station *s =
		stations_find_group(j->request->api->stations, (uint64_t)json_get_number(link, "stream_id"));
	return s && station_account(s) == j->request->account ? s : NULL;
}

bool journey_may_read(struct journey *j, const struct station *s)
{
	struct buf subject = { 0 };
	buf_printf(&subject, "$JS.API.THEBES.TRACE.MESSAGE.%.*s", SLICE_FMT(station_stream_name(s)));
	bool may = local_may_publish(&j->client, buf_slice(&subject)) &&
		   api_may_read(&j->client.sink, SLICE("$JS.API."), station_stream_name(s));
	buf_deinit(&subject);
	return may;
}

static json_t *text_new(struct slice text) { return json_stringn_nocheck((const char *)text.p, text.n); }

/* Names a stream as users know it. */
static void place_set(json_t *place, struct slice stream)
{
	struct buf name = { 0 };
	unsigned partition;
	station_name_external(&name, stream, &partition);
	json_field_set(place, "station", text_new(partition ? buf_slice(&name) : stream));
	json_field_set(place, "partition", json_integer(partition));
	json_field_set(place, "stream", text_new(stream));
	buf_deinit(&name);
}

void journey_append(json_t *message, const char *key, json_t *item)
{
	if (!json_object_get(message, key)) json_field_set(message, key, json_array());
	(void)json_array_append_new(json_object_get(message, key), item);
}

bool journey_visit(struct journey *j, json_t *link, bool goes_back, bool goes_forward)
{
	for (size_t i = 0; i < json_array_size(j->messages); i++) {
		json_t *known = json_array_get(j->messages, i);
		if (json_field_is(known, "stream", json_get_text(link, "stream")) &&
			json_get_number(known, "seq") == json_get_number(link, "seq"))
			return true;
	}
	if (json_array_size(j->messages) == TRACE_MESSAGES_MAX || j->bytes > ANSWER_BYTES_MAX) return false;
	json_t *message = json_object();
	place_set(message, slice_of_str(json_get_text(link, "stream")));
	json_field_set(message, "seq", json_integer(json_get_number(link, "seq")));
	(void)json_array_append_new(j->messages, message);
	(void)json_array_append_new(
		j->steps, json_pack("{s:s,s:O,s:{s:O},s:O,s:b,s:b}", "verb", "MESSAGE", "stream",
				  json_object_get(message, "stream"), "body", "seq", json_object_get(message, "seq"),
				  "message", message, "goes_back", goes_back, "goes_forward", goes_forward));
	return true;
}

/* ---- links ---- */

static void journey_follow_source(struct journey *j, json_t *link, bool goes_back)
{
	const struct station *s = journey_stream(j, link);
	(void)json_object_del(link, "stream_id");
	if (s && journey_may_read(j, s)) {
		place_set(link, station_stream_name(s));
		if (goes_back) (void)journey_visit(j, link, true, false);
	} else {
		(void)json_object_del(link, "seq");
		json_field_set(link, s ? "hidden" : "removed", json_true());
	}
}

json_t *journey_link_new(struct slice stream, const char *via)
{
	json_t *link = json_pack("{s:s}", "via", via);
	place_set(link, stream);
	return link;
}

void journey_add_result(struct journey *j, json_t *message, struct slice stream, const char *via, json_int_t seq)
{
	json_t *link = journey_link_new(stream, via);
	json_field_set(link, "seq", json_integer(seq));
	journey_append(message, "led_to", link);
	(void)journey_visit(j, link, false, true);
}

static void journey_add_search(struct journey *j, json_t *message, struct slice stream, json_t *body /* taken */)
{
	json_field_set(body, "limit", json_integer((json_int_t)j->search_limit));
	(void)json_array_append_new(j->steps, json_pack("{s:s,s:o,s:o,s:O}", "verb", "SEARCH", "stream",
						      text_new(stream), "body", body, "message", message));
}

/* A stream that the sender may not read is left out without a remark. */
static void journey_follow_target(struct journey *j, json_t *message, json_t *target)
{
	const struct station *s = journey_stream(j, target);
	if (!s || !journey_may_read(j, s)) return;
	if (json_get_number(target, "seq"))
		journey_add_result(j, message, station_stream_name(s), json_get_text(target, "via"),
			json_get_number(target, "seq"));
	else
		journey_add_search(j, message, station_stream_name(s), json_incref(target));
}

/* ---- flows ---- */

/* Returns the definition of the flow that has this group or inbox; NULL if there is none that the sender may see. */
static json_t *journey_flow_new(struct journey *j, const char *group)
{
	const struct api *a = j->request->api;
	struct js_error ignored;
	if (!flows_of_api(a) || !slice_has_prefix(slice_of_str(group), SLICE(FLOW_PREFIX))) return NULL;
	const struct object *o = object_find(
		a->catalogue, SLICE(FLOW_KIND), j->request->account->name, slice_of_str(group + strlen(FLOW_PREFIX)));
	return o && flow_object_allows(flows_of_api(a), &j->client, o, FLOW_SEE, &ignored) ? js_json_load_reply(o->json)
											   : NULL;
}

/* Names the targets of the flows that read the message, and the connectors that fill an inbox. */
static void journey_describe_flows(struct journey *j, json_t *message)
{
	json_t *groups = json_object_get(message, "groups"),
	       *flow = journey_flow_new(j, json_get_text(message, "stream"));
	json_t *from = json_object_get(flow, "from");
	for (size_t i = 0; i < json_array_size(from); i++)
		if (strchr(json_string_value(json_array_get(from, i)), ':'))
			journey_append(message, "from_connectors", json_incref(json_array_get(from, i)));
	json_decref(flow);
	for (size_t i = 0; i < json_array_size(groups); i++) {
		json_t *group = json_array_get(groups, i);
		const char *name = json_get_text(group, "group");
		flow = journey_flow_new(j, name);
		if (flow)
			json_field_set(group, "flow",
				json_pack("{s:s,s:O*,s:O*}", "name", name + strlen(FLOW_PREFIX), "to",
					json_object_get(flow, "to"), "else", json_object_get(flow, "else")));
		json_decref(flow);
	}
}

/* ---- answers to steps ---- */

static void journey_take_message(struct journey *j, json_t *step, json_t *answer)
{
	json_t *message = json_object_get(step, "message"), *targets = json_object_get(answer, "targets");
	if (!applications_confirm_cause(j, step, answer)) return;
	(void)json_object_update_missing(message, answer);
	(void)json_object_del(message, "type");
	(void)json_object_del(message, "targets");
	journey_describe_flows(j, message);
	if (json_is_object(json_object_get(message, "came_from")))
		journey_follow_source(j, json_object_get(message, "came_from"), json_get_flag(step, "goes_back"));
	for (size_t i = 0; json_get_flag(step, "goes_forward") && i < json_array_size(targets); i++)
		journey_follow_target(j, message, json_array_get(targets, i));
	applications_follow(j, step);
}

/* The clock of the target's leader may be behind, so that the copy seems older than its source. */
static void journey_search_earlier(struct journey *j, json_t *step)
{
	json_t *body = json_deep_copy(json_object_get(step, "body"));
	struct buf since = { 0 };
	time_print(&since, json_get_time_ns(body, "since") - (int64_t)CLOCKS_DIFFER_NS);
	json_field_set(body, "until", json_incref(json_object_get(body, "since")));
	json_field_set(body, "since", text_new(buf_slice(&since)));
	json_field_set(body, "is_last", json_true());
	(void)json_object_del(body, "from");
	journey_add_search(j, json_object_get(step, "message"), slice_of_str(json_get_text(step, "stream")), body);
	buf_deinit(&since);
}

static void journey_take_search(struct journey *j, json_t *step, json_t *answer)
{
	json_t *message = json_object_get(step, "message"), *body = json_object_get(step, "body");
	json_t *found = json_object_get(answer, "found");
	struct slice stream = slice_of_str(json_get_text(step, "stream"));
	json_int_t left = json_get_number(body, "limit") - json_get_number(answer, "cost"),
		   next = json_get_number(answer, "next");
	for (size_t i = 0; i < json_array_size(found); i++)
		journey_add_result(
			j, message, stream, json_get_text(body, "via"), json_integer_value(json_array_get(found, i)));
	if (json_array_size(found)) json_field_set(body, "is_last", json_true());
	if (next && left > 0 && json_array_size(json_object_get(message, "led_to")) < TRACE_MESSAGES_MAX) {
		json_field_set(body, "from", json_integer(next));
		json_field_set(body, "limit", json_integer(left));
		(void)json_array_append(j->steps, step);
	} else if (next || json_get_field(answer, "error")) {
		json_t *rest = journey_link_new(stream, json_get_text(body, "via"));
		json_field_set(
			rest, next ? "from" : "error", json_incref(json_object_get(answer, next ? "next" : "error")));
		journey_append(message, "not_searched", rest);
	} else if (j->request->api->membership && json_get_field(body, "since") && !json_get_flag(body, "is_last")) {
		journey_search_earlier(j, step);
	}
}

/* ---- calls ---- */

/* Ends the first step. Takes over `answer`; NULL: there is none. */
static void journey_take(struct journey *j, enum err result, json_t *answer)
{
	json_t *step = json_incref(json_array_get(j->steps, 0));
	(void)json_array_remove(j->steps, 0);
	if (!json_is_object(answer)) {
		json_decref(answer);
		answer = station_error_new(result == ERR_DENIED ? JS_TRACE_DENIED : JS_UNAVAILABLE, NULL);
	}
	if (json_field_is(step, "verb", "MESSAGE"))
		journey_take_message(j, step, answer);
	else if (json_get_flag(step, "is_sweep"))
		applications_take_search(j, step, answer);
	else
		journey_take_search(j, step, answer);
	json_decref(answer);
	json_decref(step);
}

static void journey_answer(struct journey *j)
{
	json_t *error = json_object_get(json_array_get(j->messages, 0), "error");
	char *text = json_dumps(error ? error : j->messages, JSON_COMPACT);
	struct buf b = { 0 };
	json_put_raw(&b, error ? "error" : "messages", text ? slice_of_str(text) : SLICE("null"));
	free(text);
	api_answer_message(j->request, &b);
}

static void journey_continue(struct journey *j)
{
	while (json_array_size(j->steps) || applications_add_step(j)) {
		json_t *step = json_array_get(j->steps, 0);
		struct buf subject = { 0 };
		char *body = json_dumps(json_object_get(step, "body"), JSON_COMPACT);
		buf_printf(&subject, "$JS.API.THEBES.TRACE.%s.%s", json_get_text(step, "verb"),
			json_get_text(step, "stream"));
		enum err e = local_request(&j->client, &j->call,
			&(struct local_msg) { .subject = buf_slice(&subject), .payload = slice_of_str(body) });
		free(body);
		buf_deinit(&subject);
		if (e == OK) return;
		journey_take(j, e, NULL);
	}
	applications_link_traces(j);
	journey_answer(j);
}

static void journey_call_done(struct local_call *q, enum err result, const struct local_msg *m)
{
	struct journey *j = CONTAINER_OF(q, struct journey, call);
	if (j->request->api->closing) {
		api_drop(j->request);
		return;
	}
	if (m && json_field_is(json_array_get(j->steps, 0), "verb", "MESSAGE")) j->bytes += m->payload.n;
	journey_take(j, result, m ? js_json_load_reply(m->payload) : NULL);
	journey_continue(j);
}

static bool account_has_room_for_journey(const struct api_request *r)
{
	unsigned count = 0;
	LIST_EACH (node, &r->api->requests) {
		const struct api_request *other = CONTAINER_OF(node, struct api_request, link);
		count += other->row == r->row && other->account == r->account;
	}
	return count <= TRACE_JOURNEYS_MAX;
}

static bool journey_check(struct api_request *r)
{
	if (!r->session) return js_error_set(&r->error, JS_TRACE_DENIED, NULL);
	if (!stations_find(r->api->stations, r->account->name, slice_of_str(r->stream)))
		return js_error_set(&r->error, JS_STREAM_NOT_FOUND, NULL);
	return account_has_room_for_journey(r) || js_error_set(&r->error, JS_INSUFFICIENT_RESOURCES, NULL);
}

void api_trace_journey(struct api_request *r)
{
	uint64_t search_limit = 0;
	const struct js_param params[] = { { "seq", JS_U64, &r->seq }, { "search", JS_U64, &search_limit } };
	json_t *root;
	if (!api_body(r, params, COUNT_OF(params), &root)) return;
	json_decref(root);
	if (!journey_check(r)) {
		api_fail(r);
		return;
	}
	struct journey *j = NEW(struct journey);
	*j = (struct journey) { .extension.free = journey_free,
		.request = r,
		.call = { .done = journey_call_done, .timeout_ns = CALL_NS },
		.messages = json_array(),
		.steps = json_array(),
		.scans.queue = json_array(),
		.search_limit = search_limit ? u64_min(search_limit, INT64_MAX) : TRACE_SEARCH_DEFAULT };
	r->extension = &j->extension;
	local_open(&j->client, r->api->stations->locals, r->session);
	json_t *first = json_pack("{s:o,s:I}", "stream", text_new(slice_of_str(r->stream)), "seq",
		(json_int_t)u64_min(r->seq, INT64_MAX));
	(void)journey_visit(j, first, true, true);
	json_decref(first);
	journey_continue(j);
}

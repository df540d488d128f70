/* SPDX-License-Identifier: Apache-2.0 */
/* Events are spread over the nodes and the audit log. THEBES.HISTORY.EVENTS (docs/operate/history.md) merges them, and leaves
 * out those that the user may not see.
 * Each source returns a bounded page, so the answer ends at the latest time at which one of them was cut.
 *
 *   cursor = NANOSECONDS-AUDIT_ID: the next page has what lies before both */
#include "event_changes.h"
#include "finding_rights.h"

#include "thebes/api_handlers.h"
#include "thebes/api_reports.h"
#include "thebes/audit.h"
#include "thebes/auth_requests.h"
#include "thebes/history.h"
#include "thebes/json_writer.h"
#include "thebes/report_gather.h"
#include "thebes/stored_user.h"
#include "thebes/timeline.h"

enum { EVENTS_DEFAULT = 100, EVENTS_MAX = 1000, CHANGES_MAX = 500, FILTER_BYTES_MAX = 256 };
enum { EVENT_SEARCHES_MAX = 16 }; /* of one account on one node */

struct event_search {
	struct api_extension extension; /* of the request, which owns it */
	struct requester requester;
	struct report_gathering gathering;
	json_t *query, *kinds; /* owned; kinds: their names as keys, none for all */
	uint64_t limit, audit_before;
	int64_t horizon_ns; /* earlier events belong to later pages */
	bool joins_partitions;
};

/* ---- the audit log ---- */

/* Returns the page of the audit log from which it has appended events, or NULL. */
static json_t *search_add_changes(struct event_search *s, json_t *events)
{
	const struct api_request *r = s->requester.request;
	struct audit_query q = {
		.account = json_get_slice(s->query, "account"), .before = s->audit_before, .limit = CHANGES_MAX
	};
	struct buf text = { 0 };
	if (!(json_get_count(s->query, "topics") >> TOPIC_CHANGES & 1) ||
		!auth_session_is_management(&s->requester.client.session) ||
		!requester_may_request(&s->requester, "THEBES.AUDIT", "LIST", NULL))
		return NULL;
	if (!q.account.n) q.account = r->account->name;
	json_begin(&text);
	audit_print(&text, r->api->catalogue, &q);
	json_end_object(&text);
	json_t *page = json_loadb((const char *)text.p, text.n, 0, NULL), *entries = json_object_get(page, "entries");
	int64_t time_ns = 0;
	for (size_t i = 0; i < json_array_size(entries); i++) {
		json_t *entry = json_array_get(entries, i);
		time_ns = json_get_time_ns(entry, "time");
		if (!json_field_is(entry, "kind", "login"))
			(void)json_array_append_new(events, event_of_change(entry, q.account));
	}
	if (json_get_field(page, "next") && time_ns > s->horizon_ns) s->horizon_ns = time_ns;
	buf_deinit(&text);
	return page;
}

static json_t *search_cursor_new(const struct event_search *s, const json_t *audit_page)
{
	const json_t *entries = json_object_get(audit_page, "entries");
	const long long until_ns = (long long)u64_min((uint64_t)s->horizon_ns, json_get_count(s->query, "until"));
	unsigned long long before = s->audit_before;
	for (size_t i = 0;
		i < json_array_size(entries) && json_get_time_ns(json_array_get(entries, i), "time") >= until_ns; i++)
		before = json_get_count(json_array_get(entries, i), "id");
	return json_sprintf("%lld-%llu", until_ns, before);
}

/* ---- the answer ---- */

static const char *event_name(const json_t *event, const char *key)
{
	return json_string_value(json_object_get(event, key));
}

/* The nodes have left out other accounts. */
static bool requester_may_see_event(struct requester *requester, const json_t *event)
{
	const struct timeline_kind *kind = timeline_kind_find(json_get_slice(event, "kind"));
	const char *stream = event_name(event, "stream");
	if (!kind) return requester_is_operator(requester) && !auth_has_station_rights(&requester->client.session);
	if (kind->topic == TOPIC_CHANGES) return true; /* search_add_changes has checked */
	if (json_field_is(event, "check", "timeline_full") ||
		(!stream && slice_has_prefix(json_get_slice(event, "check"), SLICE("region_"))))
		return true; /* it names no object */
	if (kind->topic == TOPIC_ALERTS)
		return auth_session_is_management(&requester->client.session) &&
		       requester_may_request(requester, "THEBES.OBJECT.STATUS", "alert", NULL);
	if (kind->topic == TOPIC_RUNS || kind->topic == TOPIC_NODES || (kind->topic == TOPIC_LEADERS && !stream))
		return true; /* the doctor shows every user which nodes are up */
	return requester_may_see(requester, event_name(event, "account"), stream, event_name(event, "consumer"),
		event_name(event, "flow"));
}

static bool search_matches(struct event_search *s, const json_t *event)
{
	const int64_t time_ns = json_get_number(event, "ns");
	return time_ns >= s->horizon_ns && time_ns < json_get_number(s->query, "until") &&
	       (!json_object_size(s->kinds) || json_object_get(s->kinds, json_get_text(event, "kind"))) &&
	       timeline_query_has_names_of(s->query, event) && requester_may_see_event(&s->requester, event);
}

static json_t *search_show_event(struct event_search *s, json_t *event)
{
	static const char *const members[] = { "kind", "severity", "text", "reason", "since", "check", "node",
		"account", "station", "stream", "partition", "partitions", "group", "flow", "alert", "user", "count" };
	event_describe(event);

	const json_int_t time_ns = json_get_number(event, "ns");
	json_t *shown =
		json_pack("{s:o,s:I}", "time", json_time_new(time_ns), "time_ms", time_ns / (json_int_t)NS_PER_MS);
	json_t *anonymous = json_get_field(event, "reason_without_member");
	for (size_t i = 0; i < COUNT_OF(members); i++)
		(void)json_object_set(shown, members[i], json_get_field(event, members[i]));
	if (anonymous && !requester_may_see_members(&s->requester, json_get_text(event, "stream")))
		json_field_set(shown, "reason", json_incref(anonymous));
	return shown;
}

/* Returns the events that the user has asked for and may see. */
static json_t *search_select(struct event_search *s, const json_t *merged)
{
	json_t *matching = json_array();
	for (size_t i = 0; i < json_array_size(merged); i++)
		if (search_matches(s, json_array_get(merged, i)))
			(void)json_array_append(matching, json_array_get(merged, i));
	if (!s->joins_partitions) return matching;

	json_t *selected = events_join_partitions(matching);
	json_decref(matching);
	return selected;
}

/* Returns the number of events on the page, and moves the horizon to its end. A page ends neither within a nanosecond nor
 * between the partitions of a change. If a source was cut, its last change may lack partitions, and waits for the next page. */
static size_t search_end_page(struct event_search *s, const json_t *events, bool is_source_cut)
{
	const size_t total = json_array_size(events);
	int64_t oldest_ns = INT64_MAX, end_ns = 0;
	size_t end = 0;
	for (size_t i = 0; i < total && end < s->limit; i++) {
		const json_t *event = json_array_get(events, i);
		const int64_t first_ns = json_get_number(event, json_get_field(event, "first_ns") ? "first_ns" : "ns");
		if (json_get_number(event, "ns") < oldest_ns) {
			end = i;
			end_ns = oldest_ns;
		}
		if (first_ns < oldest_ns) oldest_ns = first_ns;
	}

	const bool is_last_partial =
		s->joins_partitions && is_source_cut && json_get_field(json_array_get(events, total - 1), "partition");
	if (end == 0 || (end < s->limit && !is_last_partial)) return total;
	s->horizon_ns = end_ns;
	return end;
}

static json_t *search_fill_page(struct event_search *s, const json_t *merged, bool is_source_cut)
{
	json_t *page = json_array(), *selected = search_select(s, merged);
	const size_t count = search_end_page(s, selected, is_source_cut);
	for (size_t i = 0; i < count; i++)
		(void)json_array_append_new(page, search_show_event(s, json_array_get(selected, i)));
	json_decref(selected);
	return page;
}

/* Returns false if a node has sent no page. */
static bool search_add_page(struct event_search *s, json_t *events, const json_t *page)
{
	if (json_get_number(page, "horizon") > s->horizon_ns) s->horizon_ns = json_get_number(page, "horizon");
	return json_array_extend(events, json_get_field(page, "events")) == 0;
}

static void search_gathered(struct report_gathering *g, json_t *nodes, json_t *missing)
{
	struct event_search *s = CONTAINER_OF(g, struct event_search, gathering);
	if (requester_is_gone(&s->requester)) {
		api_drop(s->requester.request);
		return;
	}
	const int64_t since_ns = s->horizon_ns;
	json_t *events = json_array(), *silent = json_copy(missing), *copied = json_array();
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		const json_t *node = json_array_get(nodes, i);
		const bool has_page = search_add_page(s, events, json_get_field(node, "data"));
		if (!has_page) (void)json_array_append(silent, json_get_field(node, "node"));
	}
	for (size_t i = 0; i < json_array_size(missing); i++)
		(void)search_add_page(
			s, events, history_copy_choose(nodes, json_string_value(json_array_get(missing, i)), copied));

	json_t *audit_page = search_add_changes(s, events), *merged = timeline_merge(events);
	json_t *answer = json_pack("{s:b,s:o,s:o}", "enabled", s->requester.request->api->conf->history.enabled,
		"events", search_fill_page(s, merged, s->horizon_ns > since_ns), "missing", silent);
	if (json_array_size(copied)) (void)json_object_set(answer, "copied", copied);
	if (s->horizon_ns > since_ns) json_field_set(answer, "next", search_cursor_new(s, audit_page));

	json_decref(copied);
	json_decref(audit_page);
	json_decref(merged);
	json_decref(events);
	api_answer_report(s->requester.request, answer);
}

/* ---- the request ---- */

static bool search_parse_kinds(struct event_search *s, struct slice list)
{
	unsigned topics = list.n ? 0 : (1U << TOPIC_COUNT) - 1;
	while (list.n) {
		const ptrdiff_t comma = slice_find(list, ',');
		const struct slice name = comma < 0 ? list : slice_first(list, (size_t)comma);
		const struct timeline_kind *kind = timeline_kind_find(name);
		if (!kind) return false;
		topics |= 1U << kind->topic;
		json_field_set(s->kinds, kind->name, json_true());
		list = slice_from(list, name.n + 1);
	}
	json_field_set(s->query, "topics", json_integer(topics));
	return true;
}

static bool search_parse_range(struct event_search *s, int64_t since_ns, int64_t until_ns, struct slice cursor)
{
	const ptrdiff_t dash = slice_find(cursor, '-');
	int64_t before_ns = INT64_MAX;
	if (cursor.n && (dash <= 0 || slice_to_i64(slice_first(cursor, (size_t)dash), &before_ns) != OK ||
				slice_to_u64(slice_from(cursor, (size_t)dash + 1), &s->audit_before) != OK))
		return false;
	s->horizon_ns = since_ns > 0 ? since_ns : 0;
	json_field_set(s->query, "since", json_integer(s->horizon_ns));
	json_field_set(s->query, "until", json_integer(until_ns < before_ns ? until_ns : before_ns));
	return true;
}

static void event_search_free(struct api_extension *x)
{
	struct event_search *s = CONTAINER_OF(x, struct event_search, extension);
	report_gather_cancel(&s->gathering);
	local_close(&s->requester.client);
	json_decref(s->query);
	json_decref(s->kinds);
	mem_free(s);
}

static bool account_has_room_for_search(const struct api_request *r)
{
	unsigned count = 0;
	LIST_EACH (at, &r->api->requests) {
		const struct api_request *other = CONTAINER_OF(at, struct api_request, link);
		count +=
			other->account == r->account && other->extension && other->extension->free == event_search_free;
	}
	return count < EVENT_SEARCHES_MAX;
}

/* Returns false after it has ended the request. */
static bool search_parse(struct event_search *s, struct api_request *r)
{
	static const char *const keys[] = { "account", "station", "group", "flow", "node" };
	struct slice names[COUNT_OF(keys)] = { 0 }, kinds = SLICE_NULL, cursor = SLICE_NULL;
	int64_t since_ns = 0, until_ns = INT64_MAX;
	const struct js_param params[] = { { keys[0], JS_TEXT, &names[0] }, { keys[1], JS_TEXT, &names[1] },
		{ keys[2], JS_TEXT, &names[2] }, { keys[3], JS_TEXT, &names[3] }, { keys[4], JS_TEXT, &names[4] },
		{ "kind", JS_TEXT, &kinds }, { "before", JS_TEXT, &cursor }, { "since", JS_TIME, &since_ns },
		{ "until", JS_TIME, &until_ns }, { "limit", JS_U64, &s->limit },
		{ "join_partitions", JS_BOOL, &s->joins_partitions } };
	const char *refusal = NULL;
	json_t *body;
	if (!api_body(r, params, COUNT_OF(params), &body)) return false;
	s->limit = s->limit ? u64_min(s->limit, EVENTS_MAX) : EVENTS_DEFAULT;
	if (!r->account->is_system) {
		if (names[0].n && !slice_eq(names[0], r->account->name))
			refusal = "only the system account may name another account";
		names[0] = r->account->name;
	}
	for (size_t i = 0; i < COUNT_OF(keys); i++)
		if (names[i].n && (names[i].n > FILTER_BYTES_MAX || slice_find(names[i], 0) >= 0 ||
					  json_object_set_new(s->query, keys[i], json_text_new(names[i])) != 0))
			refusal = "a name is too long, or is not text";
	if (!search_parse_kinds(s, kinds))
		refusal = "unknown kind of event; examples are node_down, group_stalled and change";
	if (!search_parse_range(s, since_ns, until_ns, cursor))
		refusal = "before must be the member next of an earlier answer";
	json_decref(body);
	if (refusal) api_refuse(r, JS_BAD_REQUEST, refusal);
	return !refusal;
}

void api_history_events(struct api_request *r)
{
	if (!r->session) {
		api_refuse(r, JS_BAD_REQUEST, "only clients of this node can send it");
		return;
	}
	if (!account_has_room_for_search(r)) {
		api_refuse(r, JS_INSUFFICIENT_RESOURCES, NULL);
		return;
	}
	struct event_search *s = NEW(struct event_search);
	*s = (struct event_search) { .extension.free = event_search_free,
		.requester.request = r,
		.gathering.done = search_gathered,
		.query = json_object(),
		.kinds = json_object() };
	r->extension = &s->extension;
	local_open(&s->requester.client, r->api->stations->locals, r->session);
	if (search_parse(s, r)) report_gather(r->api, &s->gathering, "timeline", json_incref(s->query));
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Continues a journey through applications: by the header that names a cause, and by the trace id. No configuration shows
 * where an application writes, so a scan searches each stream around the time of the message. */
#include "journey.h"

#include "thebes/flow.h"
#include "thebes/js_reply.h"
#include "thebes/station_requests.h"

/* These bounds, and the reaches, grow with a search limit above the default. */
#define SCANS_NS SECONDS(5)
enum { SCALE_MAX = 1000, TIME_SCALE_MAX = 10 };
enum { REQUEST_COST = 50 };

static struct stations *journey_stations(const struct journey *j) { return j->request->api->stations; }
static int64_t journey_skew_ns(const struct journey *j)
{
	return j->request->api->membership ? (int64_t)CLOCKS_DIFFER_NS : 0;
}

static uint64_t journey_scale(const struct journey *j)
{
	return u64_min((j->search_limit + TRACE_SEARCH_DEFAULT - 1) / TRACE_SEARCH_DEFAULT, SCALE_MAX);
}

const struct station *trace_cause_stream(const struct api_request *r, struct slice name)
{
	const struct station *s = stations_find(r->api->stations, r->account->name, name);
	struct buf partition = { 0 };
	if (s) return s;
	station_name_internal(&partition, name, 1);
	s = stations_find(r->api->stations, r->account->name, buf_slice(&partition));
	buf_deinit(&partition);
	return s;
}

/* ---- backwards ---- */

/* Anybody can write a name into the header, so a restricted user does not learn whether it exists. */
static void cause_follow(struct journey *j, json_t *message, bool goes_back)
{
	const struct station *s = trace_cause_stream(j->request, slice_of_str(json_get_text(message, "cause.name")));
	const size_t step_count = json_array_size(j->steps);
	if (!s || !journey_may_read(j, s)) {
		const char *why = s || j->client.session.permissions ? "hidden" : "removed";
		json_field_set(message, "came_from", json_pack("{s:s,s:b}", "via", TRACE_VIA_CAUSE, why, true));
		return;
	}
	json_t *link = journey_link_new(station_stream_name(s), TRACE_VIA_CAUSE);
	json_field_set(link, "seq", json_integer(json_get_number(message, "cause.seq")));
	json_field_set(message, "came_from", link);
	if (goes_back) (void)journey_visit(j, link, true, false);
	if (json_array_size(j->steps) > step_count)
		json_field_set(json_array_get(j->steps, step_count), "effect", json_incref(message));
}

/* A message that is newer than its effect belongs to a later station with the same name. */
bool applications_confirm_cause(struct journey *j, json_t *step, json_t *answer)
{
	json_t *effect = json_object_get(step, "effect");
	size_t index = 0;
	if (!effect || !json_get_field(answer, "time") ||
		json_get_time_ns(answer, "time") <= json_get_time_ns(effect, "time") + journey_skew_ns(j))
		return true;
	json_field_set(effect, "came_from", json_pack("{s:s,s:b}", "via", TRACE_VIA_CAUSE, "removed", true));
	while (json_array_get(j->messages, index) != json_object_get(step, "message")) index++;
	(void)json_array_remove(j->messages, index);
	return false;
}

/* ---- planning scans ---- */

static void scan_add(struct journey *j, json_t *message, json_t *body /* taken */, int before, int reach)
{
	if (json_get_field(message, "time"))
		json_field_set(body, "since", json_incref(json_get_field(message, "time")));
	json_field_set(body, "before", json_integer(before * (json_int_t)journey_scale(j)));
	json_field_set(body, "reach", json_integer(reach * (json_int_t)journey_scale(j)));
	(void)json_array_append_new(j->scans.queue,
		json_pack("{s:s,s:b,s:o,s:O}", "verb", "SEARCH", "is_sweep", true, "body", body, "message", message));
}

/* Without the time of the message, the newest messages are searched. */
static void scan_add_effects(struct journey *j, json_t *message)
{
	const struct station *s = stations_find(
		journey_stations(j), j->request->account->name, slice_of_str(json_get_text(message, "stream")));
	if (!s) return;
	json_t *body = json_pack("{s:s,s:I,s:I}", "via", TRACE_VIA_CAUSE, "source_id", (json_int_t)station_group(s),
		"source_seq", json_get_number(message, "seq"));
	if (!json_get_field(message, "time")) {
		scan_add(j, message, body, TRACE_CONTEXT_REACH, TRACE_CAUSE_REACH);
		return;
	}
	json_field_set(body, "earliest", json_time_new(json_get_time_ns(message, "time") - journey_skew_ns(j)));
	scan_add(j, message, body, journey_skew_ns(j) ? TRACE_CAUSE_REACH : 0, TRACE_CAUSE_REACH);
}

static bool messages_share_trace(json_t *a, json_t *b)
{
	return json_get_field(a, "trace_id") &&
	       json_equal(json_get_field(a, "trace_id"), json_get_field(b, "trace_id"));
}

static bool message_begins_trace(const struct journey *j, json_t *message)
{
	for (size_t i = 0; i < json_array_size(j->messages); i++)
		if (messages_share_trace(json_array_get(j->messages, i), message))
			return json_array_get(j->messages, i) == message;
	return false;
}

void applications_follow(struct journey *j, json_t *step)
{
	json_t *message = json_object_get(step, "message");
	if (json_get_field(message, "cause")) cause_follow(j, message, json_get_flag(step, "goes_back"));
	(void)json_object_del(message, "cause");
	if (json_get_field(message, "error")) return;
	if (json_get_flag(step, "goes_forward")) scan_add_effects(j, message);
	if (message_begins_trace(j, message))
		scan_add(j, message,
			json_pack(
				"{s:s,s:O}", "via", TRACE_VIA_CONTEXT, "trace_id", json_get_field(message, "trace_id")),
			TRACE_CONTEXT_REACH, TRACE_CONTEXT_REACH);
}

/* ---- running scans ---- */

/* Applications do not publish to a mirror, or to a stream of a flow. Streams with --lineage come first. */
static void scans_begin(struct journey *j)
{
	json_t *others = json_array();
	const struct station *s;
	j->scans.streams = json_array();
	j->scans.began_ns = io_now_ns(journey_stations(j)->io);
	for (size_t at = 0; (s = map_next(&journey_stations(j)->by_name, &at)) != NULL;) {
		const struct stream_config *c = station_listed_config(s);
		if (station_account(s) != j->request->account || c->subject_count == 0 ||
			slice_has_prefix(station_stream_name(s), SLICE(FLOW_PREFIX)) ||
			slice_has_prefix(station_stream_name(s), SLICE("OBJ_")))
			continue;
		(void)json_array_append_new(
			c->stages.has_lineage ? j->scans.streams : others, json_integer((json_int_t)station_group(s)));
	}
	(void)json_array_extend(j->scans.streams, others);
	json_decref(others);
}

static bool scans_are_spent(const struct journey *j)
{
	return j->scans.cost >= TRACE_SCANS_COST_MAX * journey_scale(j) ||
	       io_now_ns(journey_stations(j)->io) - j->scans.began_ns >=
		       SCANS_NS * u64_min(journey_scale(j), TIME_SCALE_MAX);
}

/* Returns false if the message has no room for more gaps. */
static bool scan_note_gap(json_t *step, const char *key, json_t *value /* taken */)
{
	json_t *message = json_object_get(step, "message");
	const bool has_room = json_array_size(json_object_get(message, "not_searched")) < TRACE_TARGETS_MAX;
	json_t *gap = journey_link_new(slice_of_str(json_get_text(step, "stream")), json_get_text(step, "body.via"));
	json_field_set(gap, key, value);
	if (has_room) journey_append(message, "not_searched", json_incref(gap));
	json_decref(gap);
	return has_room;
}

/* Returns true if the journey has a message of this trace and station. Others there are its siblings, such as a batch. */
static bool scan_has_station(const struct journey *j, json_t *scan, json_t *place)
{
	for (size_t i = 0; i < (size_t)json_get_number(scan, "known_count"); i++) {
		json_t *known = json_array_get(j->messages, i);
		if (messages_share_trace(json_object_get(scan, "body"), known) &&
			json_field_is(known, "station", json_get_text(place, "station")))
			return true;
	}
	return false;
}

/* Returns the step for the next stream; NULL if that one is not searched. */
static json_t *scan_step_new(struct journey *j, json_t *scan)
{
	const json_t *id = json_array_get(j->scans.streams, j->scans.next);
	const struct station *s = stations_find_group(journey_stations(j), (uint64_t)json_integer_value(id));
	if (j->scans.next == 0)
		json_field_set(scan, "known_count", json_integer((json_int_t)json_array_size(j->messages)));
	if (!s || !journey_may_read(j, s)) {
		/* Later scans do not check it again. */
		(void)json_array_set_new(j->scans.streams, j->scans.next, json_integer(0));
		return NULL;
	}
	json_t *step = journey_link_new(station_stream_name(s), "");
	(void)json_object_update(step, scan);
	json_field_set(step, "body", json_copy(json_object_get(scan, "body")));
	if (!scan_has_station(j, scan, step)) return step;
	json_decref(step);
	return NULL;
}

bool applications_add_step(struct journey *j)
{
	struct journey_scans *all = &j->scans;
	for (json_t *scan; (scan = json_array_get(all->queue, 0)) != NULL; all->next = 0) {
		if (!all->streams) scans_begin(j);
		for (bool goes_on = true; goes_on && all->next < json_array_size(all->streams);) {
			json_t *step = scan_step_new(j, scan);
			all->next++;
			if (step && !scans_are_spent(j)) {
				(void)json_array_append_new(j->steps, step);
				return true;
			}
			goes_on = !step || scan_note_gap(step, "from", json_integer(1));
			json_decref(step);
		}
		(void)json_array_remove(all->queue, 0);
	}
	return false;
}

/* Returns false if there is no room for the message. */
static bool scan_take_found(struct journey *j, json_t *step, json_t *seq)
{
	json_t *message = json_object_get(step, "message");
	if (json_field_is(step, "body.via", TRACE_VIA_CONTEXT)) {
		json_field_set(step, "seq", json_incref(seq));
		return journey_visit(j, step, true, true);
	}
	if (json_array_size(json_object_get(message, "led_to")) >= TRACE_MESSAGES_MAX) return false;
	journey_add_result(
		j, message, slice_of_str(json_get_text(step, "stream")), TRACE_VIA_CAUSE, json_integer_value(seq));
	return true;
}

void applications_take_search(struct journey *j, json_t *step, json_t *answer)
{
	json_t *body = json_object_get(step, "body"), *found = json_object_get(answer, "found");
	json_t *next = json_object_get(answer, "next"), *error = json_object_get(answer, "error");
	const json_int_t cost = json_get_number(step, "cost") + json_get_number(answer, "cost");
	j->scans.cost += REQUEST_COST + (uint64_t)json_get_number(answer, "cost");
	if (json_get_flag(answer, "is_partial"))
		json_field_set(json_object_get(step, "message"), "partial_search", json_true());
	for (size_t i = 0; i < json_array_size(found); i++) {
		if (scan_take_found(j, step, json_array_get(found, i))) continue;
		(void)scan_note_gap(step, "error",
			json_pack(
				"{s:i,s:s}", "code", 400, "description", "the journey has no room for more messages"));
		return;
	}
	if (next && !scans_are_spent(j) && (uint64_t)cost < TRACE_SEARCH_DEFAULT * journey_scale(j)) {
		json_field_set(step, "cost", json_integer(cost));
		json_field_set(body, "from", json_incref(next));
		json_field_set(body, "end", json_integer(json_get_number(answer, "end")));
		(void)json_array_append(j->steps, step);
	} else if (next || error) {
		(void)scan_note_gap(step, next ? "from" : "error", json_incref(next ? next : error));
	}
}

/* ---- the order inside a trace ---- */

/* Only the collector has the spans of applications, so the last earlier message of another station counts as the cause. */
static json_t *trace_find_predecessor(const struct journey *j, json_t *message)
{
	json_t *last = NULL;
	for (size_t i = 0; i < json_array_size(j->messages); i++) {
		json_t *other = json_array_get(j->messages, i);
		if (!messages_share_trace(message, other) ||
			json_field_is(other, "station", json_get_text(message, "station")))
			continue;
		const int64_t time_ns = json_get_time_ns(other, "time");
		if (time_ns < json_get_time_ns(message, "time") && (!last || time_ns > json_get_time_ns(last, "time")))
			last = other;
	}
	return last;
}

static json_t *trace_link_new(json_t *message)
{
	json_t *link = journey_link_new(slice_of_str(json_get_text(message, "stream")), TRACE_VIA_CONTEXT);
	json_field_set(link, "seq", json_integer(json_get_number(message, "seq")));
	return link;
}

void applications_link_traces(struct journey *j)
{
	for (size_t i = 0; i < json_array_size(j->messages); i++) {
		json_t *message = json_array_get(j->messages, i);
		json_t *before = json_get_field(message, "came_from") ? NULL : trace_find_predecessor(j, message);
		if (!before) continue;
		json_field_set(message, "came_from", trace_link_new(before));
		journey_append(before, "led_to", trace_link_new(message));
	}
}

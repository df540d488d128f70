/* SPDX-License-Identifier: Apache-2.0 */
/* What a round looks at: the doctor's findings, the terms of raft groups, the states of alerts, and counters of repairs. */
#include "recorder.h"

#include "thebes/alert.h"
#include "thebes/log_scrub.h"

static void recorder_add_now(struct recorder *r, json_t *event /* taken */)
{
	put_i64(event, "ns", recorder_stamp(r));
	put_str(event, "node", r->monitor->server_name);
	recorder_add(r, event);
	json_decref(event);
}

/* ---- leaders ---- */

/* Notes the term in which this node leads, or 0. Returns true if it has been elected since the previous round. */
static bool recorder_note_term(struct recorder *r, const json_t *key, uint64_t term)
{
	const json_t *earlier = json_object_get(r->earlier_terms, json_string_value(key));
	put_u64(r->terms, json_string_value(key), term);
	return term && earlier && (uint64_t)json_integer_value(earlier) != term;
}

static void recorder_add_leader(struct recorder *r, const struct station *s, json_t *key)
{
	json_t *event = event_of_kind("leader_changed", "info", json_incref(key));
	struct buf station = { 0 }, suffix = { 0 };
	unsigned partition;
	station_name_external(&station, station_stream_name(s), &partition);
	put_text(event, "account", station_account(s)->name);
	put_text(event, "stream", station_stream_name(s));
	put_text(event, "station", partition ? buf_slice(&station) : station_stream_name(s));
	if (partition) put_u64(event, "partition", partition);
	if (partition > 1) buf_printf(&suffix, " (partition %u)", partition);
	event_set_line(event, "text", "node %s now leads %s %s%s", r->monitor->server_name,
		partition ? "station" : "stream", json_get_text(event, "station"), buf_str(&suffix));
	recorder_add_now(r, event);
	buf_deinit(&station);
	buf_deinit(&suffix);
}

static void recorder_on_station(void *arg, const struct walk_item *item)
{
	const struct station *s = item->station;
	struct group_status status = { 0 };
	if (item->stream->config->num_replicas < 2) return;
	const struct group *g = item->stream->is_leader ? stream_group(station_stream(item->station)) : NULL;
	if (g) group_status(g, &status);
	json_t *key = event_key_new("leader", station_account(s)->name, station_stream_name(s), SLICE_NULL);
	if (recorder_note_term(arg, key, status.term)) recorder_add_leader(arg, s, key);
	json_decref(key);
}

static void recorder_observe_catalogue(struct recorder *r)
{
	const struct stations *stations = r->api->stations;
	json_t *key = json_string("leader");
	if (recorder_note_term(r, key, relay_leader(stations->relay, CATALOGUE_GROUP) == stations->self)) {
		json_t *event = event_of_kind("leader_changed", "info", json_incref(key));
		event_set_line(event, "text", "node %s now leads the catalogue", r->monitor->server_name);
		recorder_add_now(r, event);
	}
	json_decref(key);
}

/* ---- findings ---- */

/* Advice about settings is no event. A known condition of a stream needs no text, so a round costs little however many go on. */
static bool recorder_takes_finding(void *arg, const char *check, const struct walk_item *item)
{
	if (strcmp(check, "single_replica") == 0 || strcmp(check, "no_password") == 0 ||
		strcmp(check, "tier_objects_kept") == 0)
		return false;
	if (strcmp(check, "replica_down") == 0) return false; /* node_down is the one event for all its streams */
	if (!item || strcmp(check, "stream_went_back") == 0) return true; /* a stream may have several of these */
	const struct slice account = station_account(item->station)->name;
	json_t *key = event_key_new(check, account, station_stream_name(item->station),
		item->consumer ? consumer_name(item->consumer) : SLICE_NULL);
	const bool is_known = conditions_touch(arg, json_slice(key));
	json_decref(key);
	return !is_known && conditions_admit(arg, account, check);
}

const struct checkup_observer recorder_observer = { recorder_on_station, recorder_takes_finding };

/* ---- alerts ---- */

static json_t *event_of_alert(const struct object *state, const json_t *condition, json_t *key)
{
	static const char *const names[] = { "station", "group", "node", "since" };
	json_t *event = event_of_kind("alert_fired",
		json_field_is(condition, "severity", "critical") ? "critical" : "warning", json_incref(key));
	put_text(event, "account", state->account);
	put_text(event, "alert", state->name);
	for (size_t i = 0; i < COUNT_OF(names); i++)
		put_text_if_any(event, names[i], json_get_slice(condition, names[i]));
	event_set_line(event, "text", "alert %.*s has fired", SLICE_FMT(state->name));
	event_set_line(event, "reason", "%s", json_get_text(condition, "text"));
	return event;
}

static void recorder_observe_alert(struct recorder *r, const struct object *state)
{
	json_t *root = json_loadb((const char *)state->json.p, state->json.n, 0, NULL), *condition;
	json_t *conditions = json_object_get(root, "conditions");
	const char *id;
	json_object_foreach(conditions, id, condition)
	{
		json_t *key = event_key_new("alert", state->account, state->name, slice_of_str(id));
		if (conditions_touch(r, json_slice(key)) || conditions_admit(r, state->account, ""))
			conditions_observe(r, event_of_alert(state, condition, key));
		else
			r->alerts_digest = 0; /* the next round tries again */
		json_decref(key);
	}
	json_decref(root);
}

/* Parses the states only after one has changed. */
static void recorder_observe_alerts(struct recorder *r)
{
	size_t count;
	const struct object **states = objects_list(r->api->catalogue, SLICE(ALERT_STATE_KIND), SLICE_NULL, &count);
	uint64_t digest = 1;
	for (size_t i = 0; i < count; i++)
		digest = hash_bytes(&states[i]->revision, sizeof states[i]->revision, digest);
	const bool is_unchanged = digest == r->alerts_digest;
	r->alerts_digest = digest;
	if (is_unchanged)
		conditions_touch_alerts(r);
	else
		for (size_t i = 0; i < count; i++) recorder_observe_alert(r, states[i]);
	mem_free(states);
}

/* ---- repairs ---- */

static void recorder_observe_counter(
	struct recorder *r, uint64_t *seen, uint64_t count, const char *what, const char *reason)
{
	if (count == *seen) return;
	json_t *event = event_of_kind("repair", "warning", json_string(what));
	event_set_line(event, "text", "node %s has %s", r->monitor->server_name, what);
	if (*reason) event_set_line(event, "reason", "%s", reason);
	put_u64(event, "count", count - *seen);
	*seen = count;
	recorder_add_now(r, event);
}

void recorder_observe_node(struct recorder *r)
{
	const uint64_t *counters = r->diag->counter;
	recorder_observe_counter(r, &r->scrub_findings, counters[COUNTER_scrub_findings], "found damage in its store",
		log_scrub_status(r->monitor->store.log).finding);
	recorder_observe_counter(r, &r->repairs, counters[COUNTER_raft_repairs], "repaired a damaged replica", "");
	recorder_observe_alerts(r);
	if (r->api->membership) recorder_observe_catalogue(r);
	json_decref(r->earlier_terms);
	r->earlier_terms = r->terms;
	r->terms = json_object();
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The conditions that go on, and the events for their beginnings and ends.
 *
 *   found ──found again──> recorded ──absent for some rounds──> ended
 *     └─absent─> forgotten     └──the stream's new leader has recorded it──> handed over */
#include "recorder.h"

#include "thebes/alert.h"

enum {
	END_ROUNDS = 2,
	END_ROUNDS_UNSURE = 9,          /* after a start or an election, checks take a minute to find a stall again */
	TIMELINE_SHARE_MAX = 200,       /* conditions of one account and check */
	TIMELINE_SHARE_CROWDED_MAX = 5, /* when half of TIMELINE_CONDITIONS_MAX is in use */
	TIMELINE_CONDITIONS_MAX = 1500,
	OVERFLOWS_MAX = 100, /* beyond that limit; further accounts share one, which has no account */
};

struct open_condition {
	struct list link;
	json_t *beginning; /* owned */
	uint64_t seen_round;
	unsigned absent_rounds;
	int64_t absent_since_ns;
	bool is_recorded, is_unsure;
};

static struct slice condition_key(const void *item)
{
	return json_get_slice(((const struct open_condition *)item)->beginning, "key");
}

static struct open_condition *condition_open(struct recorder *r, json_t *beginning)
{
	struct open_condition *c = NEW(struct open_condition);
	c->beginning = json_incref(beginning);
	c->seen_round = r->round;
	list_push_back(&r->conditions, &c->link);
	const void *replaced = map_put(&r->conditions_by_key, c);
	ASSERT(!replaced);
	return c;
}

static void condition_close(struct recorder *r, struct open_condition *c)
{
	(void)map_del(&r->conditions_by_key, condition_key(c));
	list_remove(&c->link);
	json_decref(c->beginning);
	mem_free(c);
}

void conditions_init(struct recorder *r)
{
	map_init(&r->conditions_by_key, io_random_u64(r->monitor->io), condition_key);
	list_init(&r->conditions);
	r->counts = json_object();
}

void conditions_deinit(struct recorder *r)
{
	LIST_EACH_SAFE (at, &r->conditions) condition_close(r, CONTAINER_OF(at, struct open_condition, link));
	map_deinit(&r->conditions_by_key);
	json_decref(r->counts);
}

void conditions_restore(struct recorder *r, json_t *last_event)
{
	if (timeline_kind_find(json_get_slice(last_event, "kind"))->phase != EVENT_BEGINS) return;
	struct open_condition *c = condition_open(r, last_event);
	c->is_recorded = true;
	c->is_unsure = json_get_field(last_event, "stream") != NULL;
}

void conditions_forget_account(struct recorder *r, struct slice account, int64_t until_ns)
{
	LIST_EACH_SAFE (at, &r->conditions) {
		struct open_condition *c = CONTAINER_OF(at, struct open_condition, link);
		const bool is_earlier = json_get_number(c->beginning, "ns") <= until_ns;
		if (is_earlier && slice_eq(json_get_slice(c->beginning, "account"), account)) condition_close(r, c);
	}
}

/* ---- beginnings ---- */

static json_int_t conditions_count_one(struct recorder *r, struct slice account, const char *check)
{
	json_t *key = event_key_new(check, account, SLICE_NULL, SLICE_NULL);
	const json_int_t count = json_integer_value(json_object_get(r->counts, json_string_value(key))) + 1;
	json_field_set(r->counts, json_string_value(key), json_integer(count));
	json_decref(key);
	return count;
}

void conditions_begin_round(struct recorder *r)
{
	r->round++;
	r->admitted_count = r->conditions_by_key.count;
	(void)json_object_clear(r->counts);
	LIST_EACH (at, &r->conditions) {
		const json_t *event = CONTAINER_OF(at, struct open_condition, link)->beginning;
		(void)conditions_count_one(r, json_get_slice(event, "account"), json_get_text(event, "check"));
	}
}

/* That conditions are left out is a condition itself. */
static void conditions_observe_overflow(struct recorder *r, struct slice account)
{
	const char *node = r->monitor->server_name;
	json_t *key = event_key_new("timeline_full", account, slice_of_str(node), SLICE_NULL);
	if (conditions_touch(r, json_slice(key))) {
		json_decref(key);
		return;
	}
	if (r->conditions_by_key.count >= TIMELINE_CONDITIONS_MAX + OVERFLOWS_MAX) {
		json_decref(key);
		account = SLICE_NULL;
		key = event_key_new("timeline_full", account, slice_of_str(node), SLICE_NULL);
	}
	json_t *event = event_of_kind("problem", "warning", key);
	put_str(event, "check", "timeline_full");
	put_str(event, "node", node);
	put_text_if_any(event, "account", account);
	event_set_line(
		event, "text", "node %s finds more problems than the timeline follows, and leaves some out", node);
	conditions_observe(r, event);
}

bool conditions_admit(struct recorder *r, struct slice account, const char *check)
{
	const json_int_t share =
		r->admitted_count < TIMELINE_CONDITIONS_MAX / 2 ? TIMELINE_SHARE_MAX : TIMELINE_SHARE_CROWDED_MAX;
	const bool has_room =
		r->admitted_count < TIMELINE_CONDITIONS_MAX && conditions_count_one(r, account, check) <= share;
	r->admitted_count += has_room;
	if (!has_room) diag_count(r->diag, COUNTER_timeline_events_dropped);
	if (!has_room) conditions_observe_overflow(r, account);
	return has_room;
}

static void condition_record(struct recorder *r, struct open_condition *c)
{
	if (!c->is_recorded) recorder_add(r, c->beginning);
	c->is_recorded = true;
}

bool conditions_touch(struct recorder *r, struct slice key)
{
	struct open_condition *c = map_get(&r->conditions_by_key, key);
	if (!c) return false;
	if (c->seen_round != r->round) condition_record(r, c);
	c->seen_round = r->round;
	c->absent_rounds = 0;
	c->is_unsure = false;
	return true;
}

void conditions_touch_alerts(struct recorder *r)
{
	LIST_EACH (at, &r->conditions) {
		struct open_condition *c = CONTAINER_OF(at, struct open_condition, link);
		if (c->absent_rounds == 0 && json_get_field(c->beginning, "alert")) c->seen_round = r->round;
	}
}

void conditions_observe(struct recorder *r, json_t *beginning)
{
	const struct slice key = json_get_slice(beginning, "key");
	struct open_condition *c = conditions_touch(r, key) ? map_get(&r->conditions_by_key, key) : NULL;
	const bool is_worse = c && json_field_is(beginning, "severity", "critical") &&
			      !json_field_is(c->beginning, "severity", "critical");
	if (is_worse) condition_close(r, c);
	if (is_worse || !c) {
		put_i64(beginning, "ns", recorder_stamp(r));
		c = condition_open(r, beginning);
		/* An alert has waited for its own delay, and a rejected reload does not pass by itself. */
		if (is_worse || json_get_field(beginning, "alert") ||
			json_field_is(beginning, "check", "reload_rejected"))
			condition_record(r, c);
	}
	json_decref(beginning);
}

/* ---- ends ---- */

static struct station *condition_station(const struct recorder *r, const struct open_condition *c)
{
	const struct slice stream = json_get_slice(c->beginning, "stream");
	return stream.n ? stations_find(r->api->stations, json_get_slice(c->beginning, "account"), stream) : NULL;
}

static struct consumer *condition_consumer(const struct recorder *r, const struct open_condition *c)
{
	struct station *s = json_get_field(c->beginning, "consumer") ? condition_station(r, c) : NULL;
	return s ? consumers_find(station_consumers(s), json_get_slice(c->beginning, "consumer")) : NULL;
}

/* Returns NULL if this node can check the condition, else the name of the leader, which is "" if there is none. */
static const char *condition_other_checker(const struct recorder *r, const struct open_condition *c)
{
	const struct station *s = condition_station(r, c);
	struct station_status status;
	if (!s || json_field_is(c->beginning, "check", "stream_unavailable") ||
		json_field_is(c->beginning, "check", "stream_damaged"))
		return NULL;
	station_status(s, &status);
	return status.is_leader ? NULL : status.leader;
}

json_t *conditions_led_elsewhere(const struct recorder *r)
{
	json_t *keys = json_array();
	size_t bytes = 0;
	LIST_EACH (at, &r->conditions) {
		const struct open_condition *c = CONTAINER_OF(at, struct open_condition, link);
		const char *leader = c->seen_round == r->round ? NULL : condition_other_checker(r, c);
		if (!leader || !*leader || bytes >= TIMELINE_PAGE_BYTES / 4) continue;
		(void)json_array_append(keys, json_get_field(c->beginning, "key"));
		bytes += condition_key(c).n;
	}
	return keys;
}

json_t *conditions_state_of(const struct recorder *r, const json_t *keys)
{
	json_t *states = json_object();
	for (size_t i = 0; i < json_array_size(keys); i++) {
		const char *key = json_string_value(json_array_get(keys, i));
		const struct open_condition *c = map_get(&r->conditions_by_key, slice_of_str(key));
		if (key && (!c || c->is_recorded)) json_field_set(states, key, json_boolean(c));
	}
	return states;
}

/* Returns NULL if the leader has not answered. */
static const json_t *condition_state_at(const struct open_condition *c, const json_t *nodes, const char *leader)
{
	for (size_t i = 0; i < json_array_size(nodes); i++)
		if (json_field_is(json_array_get(nodes, i), "node", leader))
			return json_object_get(
				json_get_field(json_array_get(nodes, i), "data"), json_get_text(c->beginning, "key"));
	return NULL;
}

static bool recorder_has_member(const struct recorder *r, const char *name)
{
	const struct catalogue_members *members = catalogue_members(r->api->catalogue);
	for (unsigned i = 0; i < members->count; i++)
		if (!members->at[i].is_removed && strcmp(members->at[i].name, name) == 0) return true;
	return false;
}

/* Returns true if the group of the condition is stalled for the other reason now. */
static bool condition_has_successor(const struct recorder *r, const json_t *event)
{
	if (!json_field_is(event, "kind", "group_stalled")) return false;
	json_t *key = event_key_new(json_field_is(event, "check", "group_stuck") ? "group_unread" : "group_stuck",
		json_get_slice(event, "account"), json_get_slice(event, "stream"), json_get_slice(event, "consumer"));
	const struct open_condition *other = map_get(&r->conditions_by_key, json_slice(key));
	json_decref(key);
	return other && other->is_recorded;
}

/* Returns how the condition has ended, or NULL for a recovery. */
static const char *condition_outcome(const struct recorder *r, const struct open_condition *c)
{
	static const char removed[] = "was removed";
	const json_t *event = c->beginning;
	const struct slice alert = json_get_slice(event, "alert"), name = json_get_slice(event, "consumer");
	if (json_field_is(event, "kind", "node_down"))
		return recorder_has_member(r, json_get_text(event, "node")) ? NULL : removed;
	if (alert.n)
		return object_find(r->api->catalogue, SLICE(ALERT_KIND), json_get_slice(event, "account"), alert)
			       ? NULL
			       : removed;
	if (!name.n || condition_other_checker(r, c)) return NULL;
	struct consumer *consumer = condition_consumer(r, c);
	struct consumer_status status;
	if (!consumer) return removed;
	(void)consumer_status(consumer, false, &status);
	return status.is_paused ? "was paused" : NULL;
}

/* A hand-over is stored, so that a restart does not open the condition again, but is never shown. */
static void condition_end(struct recorder *r, struct open_condition *c, bool is_handed_over)
{
	json_t *event = event_of_end(c->beginning, condition_outcome(r, c));
	put_i64(event, "ns", c->absent_since_ns);
	put_true(event, "handed_over", is_handed_over || condition_has_successor(r, c->beginning));
	recorder_add(r, event);
	json_decref(event);
	condition_close(r, c);
}

static void condition_on_absent(struct recorder *r, struct open_condition *c, const json_t *nodes)
{
	const char *leader = condition_other_checker(r, c);
	const json_t *state = leader ? condition_state_at(c, nodes, leader) : json_false();
	struct consumer *consumer = leader ? NULL : condition_consumer(r, c);
	struct consumer_status status;
	/* The checkup may have given up waiting for the disk. */
	c->is_unsure |= leader || (consumer && !consumer_status(consumer, true, &status));
	if (!state) {
		c->absent_rounds = 0;
		return;
	}
	if (c->absent_rounds++ == 0) c->absent_since_ns = recorder_stamp(r);
	if (json_is_true(state) || c->absent_rounds >= (c->is_unsure ? END_ROUNDS_UNSURE : END_ROUNDS))
		condition_end(r, c, json_is_true(state));
}

void conditions_end_round(struct recorder *r, const json_t *nodes)
{
	LIST_EACH_SAFE (at, &r->conditions) {
		struct open_condition *c = CONTAINER_OF(at, struct open_condition, link);
		if (c->seen_round == r->round) continue;
		if (c->is_recorded)
			condition_on_absent(r, c, nodes);
		else
			condition_close(r, c);
	}
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The state fits one object with any names of stations and clients: texts are cut, and the conditions, the changes
 * and the message each have a budget of bytes. */
#include "alert_state.h"

#include <openssl/sha.h>
#include <stdio.h>

#include "thebes/base/utf8.h"

enum { NAME_BYTES = 128, TEXT_BYTES = 400, CONDITIONS_BYTES_MAX = 28 * 1024, CHANGES_BYTES_MAX = 12 * 1024 };
enum { ID_BYTES = 17, CHANGE_BYTES_MAX = 4 * 1024, GROWTH_BYTES_MAX = 1024 /* of all texts, beyond their budget */ };
enum { REMEDY_BYTES_MAX = 900 }; /* fits into a change even if JSON escapes every byte of all texts */
enum { REFUSED_BYTES_MAX = CHANGES_BYTES_MAX - CHANGE_BYTES_MAX }; /* the room that a summary would take */
/* A stream whose leader changes during a check is reported by no node. So a condition ends only if it is missing twice. */
#define ABSENT_NS_MIN MILLIS(1)

json_t *alert_time_new(int64_t wall_ns)
{
	struct buf b = { 0 };
	time_print(&b, wall_ns - wall_ns % (int64_t)NS_PER_S);
	json_t *time = json_string(buf_str(&b));
	buf_deinit(&b);
	return time;
}

/* These break a line, or reorder the text after them. */
static bool rune_is_control(uint32_t r)
{
	return r < ' ' || (r >= 0x7f && r < 0xa0) || (r >= 0x2028 && r <= 0x202e) || (r >= 0x2066 && r <= 0x2069);
}

json_t *alert_text_new(const char *text, size_t bytes_max)
{
	struct buf b = { 0 };
	struct slice rest = slice_of_str(text);
	while (rest.n && b.n < bytes_max) {
		uint32_t rune;
		size_t n = utf8_next(rest, &rune);
		buf_append_slice(&b, n == 0 ? SLICE("?") : rune_is_control(rune) ? SLICE(" ") : slice_first(rest, n));
		rest = slice_from(rest, n ? n : 1);
	}
	if (rest.n) buf_append_str(&b, "...");
	json_t *clean = json_string(buf_str(&b));
	buf_deinit(&b);
	return clean;
}

static size_t json_bytes(const json_t *value) { return json_dumpb(value, NULL, 0, JSON_COMPACT); }

static void json_add(json_t *object, const char *key, json_int_t n)
{
	json_field_set(object, key, json_integer(json_get_number(object, key) + n));
}

/* ---- observations ---- */

void observation_init(struct observation *o)
{
	*o = (struct observation) { .found = json_object(), .ends = json_object(), .hidden = json_object() };
}

void observation_deinit(struct observation *o)
{
	json_decref(o->found);
	json_decref(o->ends);
	json_decref(o->hidden);
}

/* Stored states have these ids, so they must not depend on the node or the version. */
static void condition_id(const struct condition *c, char id[ID_BYTES])
{
	const char *parts[] = { trigger_rows[c->trigger].word, c->identity, c->check, c->account, c->station, c->group,
		c->node };
	uint64_t hash = 0;
	for (size_t i = 0; i < COUNT_OF(parts); i++) {
		const char *part = parts[i] ? parts[i] : "";
		hash = hash_bytes(part, strlen(part), hash);
	}
	(void)snprintf(id, ID_BYTES, "%016llx", (unsigned long long)hash);
}

/* A part of a command could name another object, so a remedy is cut only outside backquotes. */
static size_t remedy_bytes_kept(const char *remedy)
{
	const struct slice text = slice_of_str(remedy);
	size_t kept = 0;
	bool is_in_command = false;
	if (text.n <= REMEDY_BYTES_MAX) return text.n;
	for (size_t i = 0; i < REMEDY_BYTES_MAX; i++) {
		is_in_command ^= text.p[i] == '`';
		if (!is_in_command) kept = i + 1;
	}
	return kept;
}

static json_t *condition_new(const struct condition *c)
{
	const struct {
		const char *key, *text;
		size_t bytes_max;
	} members[] = { { "account", c->account, NAME_BYTES }, { "station", c->station, NAME_BYTES },
		{ "group", c->group, NAME_BYTES }, { "node", c->node, NAME_BYTES }, { "check", c->check, NAME_BYTES },
		{ "severity", c->severity, NAME_BYTES }, { "text", c->text, TEXT_BYTES },
		{ "remedy", c->remedy, remedy_bytes_kept(c->remedy) } };
	char id[ID_BYTES];
	condition_id(c, id);
	json_t *condition = json_pack("{s:s,s:s}", "id", id, "trigger", trigger_rows[c->trigger].word);
	for (size_t i = 0; i < COUNT_OF(members); i++)
		if (members[i].text && *members[i].text)
			json_field_set(
				condition, members[i].key, alert_text_new(members[i].text, members[i].bytes_max));
	if (c->metric) json_field_set(condition, "figure", json_integer(c->metric));
	return condition;
}

json_t *alert_state_condition_copy(json_t *condition)
{
	json_t *copy = json_copy(condition);
	(void)json_object_del(copy, "figure");
	(void)json_object_del(copy, "reported");
	return copy;
}

static enum trigger condition_trigger(json_t *condition)
{
	return trigger_of_word(json_get_text(condition, "trigger"));
}

void observation_add(struct observation *o, const struct condition *c)
{
	json_t *condition = condition_new(c);
	json_field_set(o->found, json_get_text(condition, "id"), condition);
}

void observation_add_event(struct observation *o, const struct condition *c, uint64_t remaining_ns)
{
	char id[ID_BYTES];
	condition_id(c, id);
	if (json_object_get(o->ends, id) && (uint64_t)json_get_number(o->ends, id) >= remaining_ns) return;
	json_field_set(o->ends, id, json_integer((json_int_t)remaining_ns));
	if (remaining_ns) observation_add(o, c);
}

/* Names are cut as in a condition, so that both give the same key. */
static json_t *hidden_key_new(const char *account, const char *name)
{
	json_t *first = alert_text_new(account, NAME_BYTES), *second = alert_text_new(name, NAME_BYTES);
	json_t *key = json_sprintf("%s\n%s", json_string_value(first), json_string_value(second));
	json_decref(first);
	json_decref(second);
	return key;
}

void observation_hide_station(struct observation *o, const char *account, const char *station)
{
	json_t *key = hidden_key_new(account, station);
	json_field_set(o->hidden, json_string_value(key), json_true());
	json_decref(key);
}

void observation_hide_node(struct observation *o, const char *node) { observation_hide_station(o, "", node); }

void observation_hide_check(struct observation *o, const char *check) { json_field_set(o->hidden, check, json_true()); }

static bool observation_covers(const struct observation *o, json_t *condition)
{
	bool has_station = json_object_get(condition, "station") != NULL;
	json_t *key = has_station
			      ? hidden_key_new(json_get_text(condition, "account"), json_get_text(condition, "station"))
			      : hidden_key_new("", json_get_text(condition, "node"));
	enum trigger t = condition_trigger(condition);
	bool is_hidden = (t != TRIGGER_node_down && json_object_get(o->hidden, json_string_value(key))) ||
			 json_object_get(o->hidden, json_get_text(condition, "check"));
	json_decref(key);
	return !is_hidden && o->covered >> t & 1;
}

/* ---- loading ---- */

static void state_forget_failure(json_t *state)
{
	(void)json_object_del(state, "failure");
	(void)json_object_del(state, "is_failure_final");
}

/* Covers the fields that name the receiver of a message. Some are secrets, so the hash is one-way. */
static json_t *receiver_digest_new(const struct object *alert)
{
	static const char *const keys[] = { "target", "url", "routing_key", "events_url", "smtp" };
	json_t *fields = alert_fields_load(alert), *to = json_object_get(fields, "to");
	struct buf text = { 0 };
	uint8_t digest[SHA256_DIGEST_LENGTH] = { 0 };
	for (size_t i = 0; i < COUNT_OF(keys); i++) buf_printf(&text, "%s\n", json_get_text(fields, keys[i]));
	for (size_t i = 0; i < json_array_size(to); i++)
		buf_printf(&text, "%s\n", json_string_value(json_array_get(to, i)));
	(void)SHA256(text.p, text.n, digest);
	buf_clear(&text);
	for (size_t i = 0; i < sizeof digest / 2; i++) buf_printf(&text, "%02x", digest[i]);
	json_t *result = json_string(buf_str(&text));
	buf_deinit(&text);
	json_decref(fields);
	return result;
}

static bool changes_have_condition(json_t *changes, const char *id)
{
	for (size_t i = 0; i < json_array_size(changes); i++)
		if (json_field_is(json_array_get(changes, i), "id", id)) return true;
	return false;
}

/* Returns true if the beginning of a current condition still waits to be sent, outside a summary. */
static bool alert_state_is_queued(const struct alert_state *state, const char *id)
{
	json_t *changes = json_object_get(state->fields, "changes"), *message = alert_state_message(state);
	if (alert_state_change_count(state) > json_array_size(changes)) return false;
	return changes_have_condition(changes, id) ||
	       (json_field_is(message, "type", "alert.firing") &&
		       changes_have_condition(json_get_field(message, "data.changes"), id));
}

/* Lists the conditions to queue again. They keep their "since", which is part of the key of an incident. */
static void alert_state_plan_repeats(struct alert_state *state)
{
	json_t *ids = json_array(), *condition;
	const char *id;
	json_object_foreach(alert_state_conditions(state), id, condition)
	{
		if (!alert_state_is_queued(state, id)) (void)json_array_append_new(ids, json_string(id));
	}
	json_field_set(state->fields, "repeats", ids);
	json_field_set(state->fields, "refused_due",
		json_integer((json_int_t)json_array_size(json_object_get(state->fields, "refused"))));
	(void)json_object_del(state->fields, "has_gap");
	state->is_dirty = true;
}

void alert_state_init(struct alert_state *state, const struct object *alert, struct slice stored)
{
	json_t *fields = stored.n ? json_loadb((const char *)stored.p, stored.n, 0, NULL) : NULL;
	bool is_usable = (uint64_t)json_get_number(fields, "alert") == alert->first_revision &&
			 json_is_object(json_object_get(fields, "conditions")) &&
			 json_is_array(json_object_get(fields, "changes"));
	if (!is_usable) {
		json_decref(fields);
		fields = json_pack(
			"{s:I,s:{},s:[]}", "alert", (json_int_t)alert->first_revision, "conditions", "changes");
	}
	json_t *receiver = receiver_digest_new(alert);
	bool is_new_receiver = !json_equal(receiver, json_object_get(fields, "receiver"));
	*state = (struct alert_state) { .fields = fields,
		.is_dirty = is_usable && is_new_receiver,
		.first_found = json_object(),
		.ends_at = json_object() };
	if (is_usable && (uint64_t)json_get_number(fields, "revision") != alert->revision) {
		state_forget_failure(fields);
		if (is_new_receiver || json_get_flag(fields, "has_gap")) alert_state_plan_repeats(state);
	}
	json_field_set(fields, "receiver", receiver);
	json_field_set(fields, "revision", json_integer((json_int_t)alert->revision));
}

void alert_state_set_epoch(struct alert_state *state, uint64_t epoch, bool is_shared)
{
	const uint64_t stored = u64_max(json_get_count(state->fields, "epoch"), 1);
	const char *id;
	json_t *condition;
	if (epoch == stored) return;
	json_field_set(state->fields, "epoch", json_integer((json_int_t)epoch));
	state->is_dirty = true;
	if (!is_shared) return;
	alert_state_plan_repeats(state);
	json_object_foreach(alert_state_conditions(state), id, condition)
	{
		/* An old event ends with the first check, unless it has happened again. */
		if (trigger_rows[condition_trigger(condition)].is_event)
			json_field_set(state->ends_at, id, json_integer(0));
	}
}

void alert_state_deinit(struct alert_state *state)
{
	json_decref(state->fields);
	json_decref(state->first_found);
	json_decref(state->ends_at);
	*state = (struct alert_state) { 0 };
}

/* ---- conditions begin and end ---- */

struct alert_state_pass {
	struct alert_state *state;
	const struct alert_definition *definition;
	const struct observation *observation;
	struct alert_state_clock clock;
	struct alert_state_moves moves;
	size_t bytes;                                        /* of the conditions */
	size_t counts[TRIGGER_COUNT], excess[TRIGGER_COUNT]; /* of those with a place, and without */
};

static bool alert_state_has_room_for_change(const struct alert_state *state)
{
	json_t *changes = json_object_get(state->fields, "changes");
	return json_array_size(changes) == alert_state_change_count(state) &&
	       json_array_size(changes) < ALERT_STATE_CHANGES_MAX &&
	       json_bytes(changes) + CHANGE_BYTES_MAX <= CHANGES_BYTES_MAX;
}

/* A change that is only counted would leave an incident open, or open none. So such a target's conditions wait for room. */
static bool alert_state_can_change(const struct alert_state_pass *p)
{
	return !alert_tracks_incidents(p->definition) || alert_state_has_room_for_change(p->state);
}

static void alert_state_note_change(struct alert_state_pass *p, json_t *condition, bool is_firing)
{
	json_t *state = p->state->fields, *changes = json_object_get(state, "changes"),
	       *change = alert_state_condition_copy(condition);
	(void)json_object_del(change, "checked");
	json_field_set(change, "state", json_string(is_firing ? "firing" : "resolved"));
	if (!is_firing) json_field_set(change, "until", alert_time_new(p->clock.wall_ns));
	bool has_room = json_array_size(changes) == alert_state_change_count(p->state) &&
			json_array_size(changes) < ALERT_STATE_CHANGES_MAX &&
			json_bytes(changes) + json_bytes(change) <= CHANGES_BYTES_MAX;
	if (has_room)
		(void)json_array_append(changes, change);
	else
		json_add(state, is_firing ? "more_firing" : "more_resolved", 1);
	json_decref(change);
	p->state->is_dirty = true;
}

/* Records the reported metrics, and their time. */
static void condition_set_reported(json_t *condition, json_t *found, int64_t wall_ns)
{
	json_field_set(condition, "reported",
		json_pack("{s:I,s:O*,s:O*}", "at", (json_int_t)wall_ns, "figure", json_object_get(found, "figure"),
			"severity", json_object_get(found, "severity")));
}

static void alert_state_begin(struct alert_state_pass *p, json_t *found)
{
	json_t *condition = json_copy(found);
	json_field_set(condition, "since", alert_time_new(p->clock.wall_ns));
	json_field_set(condition, "checked", alert_time_new(p->clock.wall_ns));
	condition_set_reported(condition, found, p->clock.wall_ns);
	json_field_set(alert_state_conditions(p->state), json_get_text(found, "id"), condition);
	p->bytes += json_bytes(condition) + ID_BYTES + 3;
	alert_state_note_change(p, condition, true);
	p->moves.begun++;
}

static void alert_state_end(struct alert_state_pass *p, const char *id)
{
	alert_state_note_change(p, json_object_get(alert_state_conditions(p->state), id), false);
	p->moves.ended++;
	(void)json_object_del(p->state->ends_at, id);
	(void)json_object_del(alert_state_conditions(p->state), id); /* frees the id */
}

static void alert_state_set_end(struct alert_state_pass *p, const char *id, uint64_t after_ns)
{
	uint64_t at_ns = p->clock.now_ns + after_ns;
	json_field_set(p->state->ends_at, id, json_integer((json_int_t)at_ns));
}

static bool alert_state_condition_is_over(struct alert_state_pass *p, const char *id, json_t *condition)
{
	const struct observation *o = p->observation;
	json_t *ends_at = p->state->ends_at;
	enum trigger t = condition_trigger(condition);
	if (!(p->definition->triggers >> t & 1)) return true;
	if (trigger_rows[t].is_event) {
		if (json_object_get(o->ends, id))
			alert_state_set_end(p, id, (uint64_t)json_get_number(o->ends, id));
		else if (!json_object_get(ends_at, id))
			alert_state_set_end(p, id, p->definition->quiet_ns);
	} else if (json_object_get(o->found, id) || !observation_covers(o, condition)) {
		(void)json_object_del(ends_at, id);
		return false;
	} else if (!json_object_get(ends_at, id)) {
		alert_state_set_end(p, id, ABSENT_NS_MIN);
	}
	return p->clock.now_ns >= (uint64_t)json_get_number(ends_at, id);
}

static void alert_state_end_conditions(struct alert_state_pass *p)
{
	const char *id;
	json_t *condition;
	void *next;
	json_object_foreach_safe(alert_state_conditions(p->state), next, id, condition)
	{
		bool is_excess = json_get_flag(condition, "stands_for_more");
		if (is_excess && p->definition->triggers >> condition_trigger(condition) & 1) continue;
		if (alert_state_condition_is_over(p, id, condition) && alert_state_can_change(p))
			alert_state_end(p, id);
		else
			p->counts[condition_trigger(condition)]++;
	}
}

/* Returns how the condition has worsened since its last report; NULL if it has not, or if the report must wait. */
static const char *condition_worsening(json_t *condition, json_t *found, bool is_due)
{
	const json_int_t metric = json_get_number(found, "figure"),
			 reported = json_get_number(condition, "reported.figure");
	if (json_field_is(found, "severity", "critical") && !json_field_is(condition, "reported.severity", "critical"))
		return "critical";
	if (!is_due || metric <= reported) return NULL;
	return condition_trigger(found) == TRIGGER_dead_letters || metric / 2 >= reported ? "grown" : NULL;
}

/* An improvement is not reported, but the next worsening counts from it. A metric must be lower twice, as for ABSENT_NS_MIN. */
static void condition_note_improvement(json_t *condition, json_t *found, bool is_due)
{
	json_t *reported = json_object_get(condition, "reported");
	const json_int_t now = json_get_number(found, "figure"), before = json_get_number(condition, "figure");
	const json_int_t metric = now > before ? now : before;
	if (condition_trigger(found) == TRIGGER_dead_letters && metric < json_get_number(reported, "figure"))
		json_field_set(reported, "figure", json_integer(metric));
	if (is_due && json_field_is(found, "severity", "warning"))
		json_field_set(reported, "severity", json_string("warning"));
}

/* New metrics alone are not stored: a new leader has them after its first check. A text without room keeps its "checked". */
static void alert_state_refresh(struct alert_state_pass *p, json_t *condition, json_t *found)
{
	if (json_get_number(found, "figure") < json_get_number(condition, "figure") &&
		!observation_covers(p->observation, found))
		return; /* a partition may be missing from the sum */
	const size_t other_bytes = p->bytes - json_bytes(condition);
	if (!json_is_object(json_object_get(condition, "reported"))) condition_set_reported(condition, found, 0);
	/* A report that is ahead of the clock delays nothing. */
	const bool is_due = (uint64_t)p->clock.wall_ns - (uint64_t)json_get_number(condition, "reported.at") >=
			    p->definition->quiet_ns;
	const char *worsening =
		alert_state_has_room_for_change(p->state) ? condition_worsening(condition, found, is_due) : NULL;
	if (worsening) condition_set_reported(condition, found, p->clock.wall_ns);
	condition_note_improvement(condition, found, is_due && !worsening);
	json_t *fresh = json_copy(condition);
	(void)json_object_update(fresh, found);
	json_field_set(fresh, "checked", alert_time_new(p->clock.wall_ns));
	if (other_bytes + json_bytes(fresh) <= u64_max(p->bytes, CONDITIONS_BYTES_MAX + GROWTH_BYTES_MAX))
		(void)json_object_update(condition, fresh);
	p->bytes = other_bytes + json_bytes(condition);
	if (worsening) {
		json_field_set(fresh, "update", json_string(worsening));
		alert_state_note_change(p, fresh, true);
	}
	json_decref(fresh);
}

static void alert_state_refresh_conditions(struct alert_state_pass *p)
{
	const char *id;
	json_t *condition;
	p->bytes = json_bytes(alert_state_conditions(p->state));
	json_object_foreach(alert_state_conditions(p->state), id, condition)
	{
		json_t *found = json_object_get(p->observation->found, id);
		if (found) alert_state_refresh(p, condition, found);
	}
}

static void alert_state_begin_conditions(struct alert_state_pass *p)
{
	json_t *first_found = json_object(), *found;
	const char *id;
	json_object_foreach(p->observation->found, id, found)
	{
		enum trigger t = condition_trigger(found);
		const struct trigger_row *row = &trigger_rows[t];
		json_t *known = json_object_get(p->state->first_found, id);
		uint64_t first_ns = known ? (uint64_t)json_integer_value(known) : p->clock.now_ns;
		if (json_object_get(alert_state_conditions(p->state), id)) continue;
		json_field_set(first_found, id, json_integer((json_int_t)first_ns));
		if (!row->is_event && p->clock.now_ns - first_ns < u64_max(p->definition->for_ns, row->lasts_ns_min))
			continue;
		if (p->counts[t] >= ALERT_STATE_CONDITIONS_MAX || p->bytes >= CONDITIONS_BYTES_MAX) {
			p->excess[t]++;
			continue;
		}
		p->counts[t]++;
		if (!alert_state_can_change(p)) continue;
		alert_state_begin(p, found);
		if (row->is_event) alert_state_set_end(p, id, (uint64_t)json_get_number(p->observation->ends, id));
	}
	json_decref(p->state->first_found);
	p->state->first_found = first_found;
}

/* One condition stands for all those of a trigger that have no place. It ends when a place is free. */
static void alert_state_follow_excess(struct alert_state_pass *p, enum trigger t)
{
	char text[100];
	(void)snprintf(text, sizeof text, "%zu more conditions of the trigger %s are not reported one by one",
		p->excess[t], trigger_rows[t].word);
	json_t *excess = condition_new(&(struct condition) { .trigger = t, .identity = "excess", .text = text });
	const char *id = json_get_text(excess, "id");
	bool is_firing = json_object_get(alert_state_conditions(p->state), id) != NULL;
	bool has_place = p->counts[t] < ALERT_STATE_CONDITIONS_MAX && p->bytes < CONDITIONS_BYTES_MAX;
	json_field_set(excess, "stands_for_more", json_true());
	if (p->excess[t] && !is_firing) alert_state_begin(p, excess);
	if (p->excess[t] && is_firing)
		alert_state_refresh(p, json_object_get(alert_state_conditions(p->state), id), excess);
	if (!p->excess[t] && is_firing && has_place && p->observation->covered >> t & 1) alert_state_end(p, id);
	json_decref(excess);
}

static void alert_state_repeat_resolves(struct alert_state_pass *p)
{
	json_t *state = p->state->fields;
	if (!alert_tracks_incidents(p->definition)) (void)json_object_del(state, "refused");
	json_t *refused = json_object_get(state, "refused");
	while (json_array_size(refused) && json_get_number(state, "refused_due") > 0 && alert_state_can_change(p)) {
		(void)json_array_append(json_object_get(state, "changes"), json_array_get(refused, 0));
		(void)json_array_remove(refused, 0);
		json_add(state, "refused_due", -1);
		p->state->is_dirty = true;
	}
}

/* A condition that the last check did not find is about to end, and pages nobody unless it is found again. */
static void alert_state_repeat_conditions(struct alert_state_pass *p)
{
	json_t *ids = json_object_get(p->state->fields, "repeats");
	for (size_t i = 0; i < json_array_size(ids) && alert_state_can_change(p);) {
		const char *id = json_string_value(json_array_get(ids, i));
		json_t *condition = json_object_get(alert_state_conditions(p->state), id);
		if (condition && json_object_get(p->state->ends_at, id) &&
			!trigger_rows[condition_trigger(condition)].is_event) {
			i++;
			continue;
		}
		if (condition) alert_state_note_change(p, condition, true);
		(void)json_array_remove(ids, i);
	}
}

struct alert_state_moves alert_state_observe(struct alert_state *state, const struct alert_definition *d,
	const struct observation *o, struct alert_state_clock clock)
{
	struct alert_state_pass p = { .state = state, .definition = d, .observation = o, .clock = clock };
	alert_state_repeat_resolves(&p);
	alert_state_end_conditions(&p);
	alert_state_refresh_conditions(&p);
	alert_state_repeat_conditions(&p);
	alert_state_begin_conditions(&p);
	for (enum trigger t = 0; t < TRIGGER_COUNT; t++)
		if (d->triggers >> t & 1 && alert_state_can_change(&p)) alert_state_follow_excess(&p, t);
	return p.moves;
}

/* ---- messages ---- */

size_t alert_state_change_count(const struct alert_state *state)
{
	return json_array_size(json_object_get(state->fields, "changes")) +
	       (size_t)json_get_number(state->fields, "more_firing") +
	       (size_t)json_get_number(state->fields, "more_resolved");
}

void alert_state_compose(struct alert_state *state, json_t *message, size_t allowed_count)
{
	static const char *const counts[] = { "more_firing", "more_resolved" };
	json_t *changes = json_object_get(state->fields, "changes"), *data = json_object_get(message, "data");
	size_t count = alert_state_change_count(state);
	ASSERT(count > 0 && allowed_count > 0 && !alert_state_message(state));
	if (count > json_array_size(changes) ||
		(allowed_count != ALERT_STATE_NO_SUMMARY && count > size_min(allowed_count, ALERT_STATE_SINGLES_MAX))) {
		json_field_set(message, "type", json_string("alert.summary"));
		json_field_set(data, "changes", json_copy(changes));
		(void)json_array_clear(changes);
		for (size_t i = 0; i < COUNT_OF(counts); i++) {
			json_field_set(data, counts[i], json_integer(json_get_number(state->fields, counts[i])));
			(void)json_object_del(state->fields, counts[i]);
		}
		json_field_set(
			data, "firing", json_integer((json_int_t)json_object_size(alert_state_conditions(state))));
	} else {
		json_t *change = json_array_get(changes, 0);
		json_field_set(message, "type", json_sprintf("alert.%s", json_get_text(change, "state")));
		json_field_set(data, "changes", json_pack("[O]", change));
		(void)json_array_remove(changes, 0);
	}
	json_field_set(state->fields, "message", message);
	state->is_dirty = true;
}

void alert_state_note_failure(struct alert_state *state, const char *failure, bool is_final)
{
	if (!is_final && json_object_get(state->fields, "failure")) return;
	json_field_set(state->fields, "failure", alert_text_new(failure, TEXT_BYTES));
	json_field_set(state->fields, "is_failure_final", json_boolean(is_final));
	state->is_dirty = true;
}

bool alert_state_clear_failure(struct alert_state *state)
{
	if (!json_object_get(state->fields, "failure") || json_get_flag(state->fields, "is_failure_final"))
		return false;
	state_forget_failure(state->fields);
	state->is_dirty = true;
	return true;
}

void alert_state_keep_refused(struct alert_state *state)
{
	if (!json_field_is(alert_state_message(state), "type", "alert.resolved")) return;
	if (!json_object_get(state->fields, "refused")) json_field_set(state->fields, "refused", json_array());
	json_t *refused = json_object_get(state->fields, "refused"),
	       *changes = json_get_field(alert_state_message(state), "data.changes");
	if (json_bytes(refused) + json_bytes(changes) <= REFUSED_BYTES_MAX) (void)json_array_extend(refused, changes);
}

void alert_state_finish(struct alert_state *state, bool is_accepted, const char *failure, int64_t wall_ns)
{
	ASSERT(alert_state_message(state));
	(void)json_object_del(state->fields, "message");
	state_forget_failure(state->fields);
	if (*failure) json_field_set(state->fields, "failure", alert_text_new(failure, TEXT_BYTES));
	if (is_accepted) {
		json_add(state->fields, "sent", 1);
		json_field_set(state->fields, "last_sent", alert_time_new(wall_ns));
	} else {
		json_field_set(state->fields, "has_gap", json_true());
	}
	state->is_dirty = true;
}

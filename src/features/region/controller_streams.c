/* SPDX-License-Identifier: Apache-2.0 */
/* Freezes, thaws, creates and removes the streams of an account. A stream that cannot continue as a copy is removed, and
 * created again by a later pass. Its messages that the origin lacks are first copied into a stream of their own. */
#include "controller.h"

#include "thebes/membership.h"
#include "thebes/mqtt_store_name.h"
#include "thebes/setbacks.h"

enum { SAVED_STEM_BYTES_MAX = 100 };

/* `c` is taken. */
static void keeper_update_stream(struct keeper *k, struct stream_config *c, const char *event)
{
	const struct catalogue_stream *row =
		catalogue_find(k->regions->catalogue, k->task->account, slice_of_str(c->name));
	struct catalogue_req *req = keeper_change(k, "stream %s %s", c->name, event);
	req->members = row && k->regions->membership ? catalogue_placed_on(&row->placement) : 0;
	catalogue_stream_update(k->regions->catalogue, k->task->account, c, req);
	stream_config_deinit(c);
}

static bool keeper_make_config(struct keeper *k, struct stream_config *out, const char *name, struct slice settings,
	const struct stream_config *local, bool is_frozen)
{
	struct js_error e;
	if (!keeper_may_change(k)) return false;
	if (!settings_to_config(out, settings, local, is_frozen, &e)) {
		keeper_note_trouble(k, "stream %.200s: %s", name, e.text);
		return false;
	}
	if (strcmp(out->name, name) == 0) return true;
	keeper_note_trouble(k, "stream %.200s has the settings of another one", name);
	stream_config_deinit(out);
	return false;
}

static void keeper_set_frozen(struct keeper *k, const struct station *s, bool is_frozen)
{
	const struct stream_config *now = station_settings_now(s);
	struct stream_config next;
	struct buf settings = { 0 };
	ASSERT(is_frozen != station_is_frozen(s));
	ASSERT(is_frozen == region_role_is_frozen(k->state.role) || now->frozen_saves);
	station_settings_print(&settings, s);
	if (keeper_make_config(k, &next, now->name, buf_slice(&settings), now, is_frozen))
		keeper_update_stream(k, &next, is_frozen ? "is read-only" : "is writable");
	buf_deinit(&settings);
}

/* A copy must not take the subjects of a station that only this region has. Copies may overlap while they follow a change. */
static bool keeper_subjects_are_free(struct keeper *k, const struct stream_config *c)
{
	struct stations *t = k->task->stations;
	if (!stream_name_claims_subjects(slice_of_str(c->name))) return true;
	for (size_t i = 0; i < c->subject_count; i++) {
		const char *other =
			stations_overlap(t, k->task->account, slice_of_str(c->subjects[i]), slice_of_str(c->name));
		const struct station *s = other ? stations_find(t, k->task->account, slice_of_str(other)) : NULL;
		if (!other || (s && station_is_frozen(s))) continue;
		keeper_note_trouble(
			k, "stream %s is not copied, because stream %s has its subjects here", c->name, other);
		return false;
	}
	return true;
}

/* `c` is taken. */
static void keeper_create_stream(struct keeper *k, struct stream_config *c, const char *event)
{
	struct membership *membership = k->regions->membership;
	const struct place_request place = { .account = k->task->account, .config = c };
	struct js_error e;
	uint16_t members = membership ? membership_place(membership, &place, &e) : 0;
	if (membership && !members) {
		keeper_note_trouble(k, "stream %s cannot be placed: %s", c->name, e.text);
	} else if (!stations_may_have(k->task->stations, k->task->client.account, c, true, k->change_count, 0, &e)) {
		if (k->change_count == 0) keeper_note_trouble(k, "stream %s cannot be created: %s", c->name, e.text);
	} else if (keeper_subjects_are_free(k, c)) {
		struct catalogue_req *req = keeper_change(k, "stream %s %s", c->name, event);
		req->members = members;
		catalogue_stream_create(k->regions->catalogue, k->task->account, c, req);
	}
	stream_config_deinit(c);
}

/* ---- messages that only this region has ---- */

/* A promotion may have thawed an earlier one before it was complete, so the name depends on the epoch. */
static void saved_name_print(struct buf *b, const struct keeper *k, const struct station *s, uint64_t common)
{
	const uint64_t identity[] = { (uint64_t)stream_created_ns(station_stream(s)), common, k->state.epoch };
	struct slice stem = slice_first(station_stream_name(s), SAVED_STEM_BYTES_MAX);
	for (size_t i = 0; i < stem.n; i++) {
		uint8_t c = stem.p[i] >= 'A' && stem.p[i] <= 'Z' ? (uint8_t)(stem.p[i] + 32) : stem.p[i];
		buf_append_byte(b, (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') ? c : '-');
	}
	buf_printf(b, "-unmerged-%08x", (unsigned)hash_bytes(identity, sizeof identity, 0));
}

static void keeper_create_saved(struct keeper *k, const struct station *s, const char *name, uint64_t common)
{
	const struct stream_config *from = station_settings_now(s);
	struct stream_config c;
	struct buf settings = { 0 };
	json_begin(&settings);
	json_put_str(&settings, "name", name);
	json_put_format(&settings, "description", SAVED_DESCRIPTION "%s", from->name);
	json_begin_object(&settings, "metadata");
	json_put_str(&settings, "thebes.dead_letters", "on");
	buf_append_str(&settings, "}}");
	const struct stream_config local = { .num_replicas = from->num_replicas };
	if (keeper_make_config(k, &c, name, buf_slice(&settings), &local, true)) {
		c.frozen_saves = mem_strdup(from->name);
		c.frozen_from = common + 1;
		keeper_create_stream(k, &c, "gets the messages that the other region lacks");
	}
	buf_deinit(&settings);
}

/* The report is that of a frozen stream with nothing in flight. is_lost: the origin has none of its messages. */
static void keeper_remove_stream(
	struct keeper *k, const struct station *s, json_t *report, bool is_lost, const char *why)
{
	const uint64_t common = is_lost ? 0 : reply_count(report, "common");
	struct buf name = { 0 };
	ASSERT(k->origin && region_role_is_frozen(k->state.role));
	ASSERT(station_is_frozen(s) && !station_settings_now(s)->frozen_saves);
	if (!keeper_may_change(k) || !reply_flag(report, "frozen")) return;
	saved_name_print(&name, k, s, common);
	const struct station *saved = stations_find(k->task->stations, k->task->account, buf_slice(&name));
	if (saved && is_lost && reply_count(report, "copied"))
		setback_report(saved,
			(struct setback) { .reader = SETBACK_REGION, .last_seq = reply_count(report, "copied") });
	if (!reply_flag(report, is_lost ? "has_messages" : "has_unmerged") ||
		(saved && station_is_saved(saved) && !station_is_frozen(saved)))
		catalogue_stream_delete(k->regions->catalogue, k->task->account, station_stream_name(s),
			keeper_change(k, "stream %s is removed: %s", station_settings_now(s)->name, why));
	else if (!saved)
		keeper_create_saved(k, s, buf_str(&name), common);
	buf_deinit(&name);
}

/* ---- copies ---- */

static void keeper_replace_stream(struct keeper *k, const struct station *s, json_t *report, const char *why)
{
	const uint64_t common = reply_flag(report, "diverged") ? reply_count(report, "common") : 0;
	k->is_equal = false;
	if (keeper_has_kept_groups(k, s, report, common)) keeper_remove_stream(k, s, report, false, why);
}

/* Asks the origin whether it has deleted the stream, or was put back to a time before it. Version 0.3 cannot tell. */
static void keeper_follow_missing_stream(struct keeper *k, const struct station *s, json_t *report)
{
	const uint64_t id = reply_count(report, "origin_group");
	const json_t *verdicts = json_object_get(k->origin, "missing");
	char key[U64_TEXT_MAX];
	const json_t *is_lost = json_object_getn(verdicts, key, u64_text(key, id));
	k->is_equal = false;
	if (id && json_array_size(k->missing) < CHANGES_MAX)
		(void)json_array_append_new(k->missing, json_integer((json_int_t)id));
	if (is_lost || !id || !verdicts)
		keeper_remove_stream(k, s, report, json_is_true(is_lost), "the other region does not have it");
}

static void keeper_follow_stream(struct keeper *k, const struct station *s)
{
	const struct stream_config *now = station_settings_now(s);
	struct slice settings = json_slice(json_object_get(json_object_get(k->origin, "streams"), now->name));
	json_t *report = keeper_report(k, s);
	struct stream_config next;
	if (settings.n == 0) {
		keeper_follow_missing_stream(k, s, report);
	} else if (reply_flag(report, "diverged")) {
		keeper_replace_stream(k, s, report, "the other region has other messages, and it is copied again");
	} else if (slice_eq_str(settings, now->frozen_settings) ||
		   !keeper_make_config(k, &next, now->name, settings, now, true)) {
		return;
	} else if (next.storage != now->storage) {
		stream_config_deinit(&next);
		keeper_replace_stream(k, s, report, "the other region has created it again");
	} else if (keeper_subjects_are_free(k, &next)) {
		keeper_update_stream(k, &next, "has the settings of its origin");
	} else {
		stream_config_deinit(&next);
	}
}

static int keeper_choose_replicas(const struct keeper *k, struct slice settings)
{
	const struct catalogue_members *members = catalogue_members(k->regions->catalogue);
	json_t *config = region_json_load(settings);
	uint64_t nodes = 0, wanted = reply_count(config, "num_replicas");
	for (unsigned i = 0; k->regions->membership && i < members->count; i++) nodes += !members->at[i].is_removed;
	json_decref(config);
	return (int)u64_max(1, k->state.replicas ? k->state.replicas : u64_min(wanted, nodes));
}

static void keeper_create_copies(struct keeper *k)
{
	const char *name;
	json_t *value;
	json_object_foreach(json_object_get(k->origin, "streams"), name, value)
	{
		const struct station *s = stations_find_any(k->task->stations, k->task->account, slice_of_str(name));
		struct slice settings = json_slice(value);
		struct stream_config c;
		if (s && station_is_frozen(s)) continue;
		const bool is_inbox = settings_are_of_plain_inbox(slice_of_str(name), settings);
		if (is_inbox && !inbox_is_shared(k->regions, k->task->account, slice_of_str(name), &k->state)) continue;
		if (!keeper_may_change(k)) return;
		if (s || (!is_inbox &&
				 !settings_are_in_region(slice_of_str(name), settings, buf_slice(&k->state.stations))))
			continue;
		if (!keeper_has_groups_for_partition(k, name)) continue;
		const struct stream_config local = { .num_replicas = keeper_choose_replicas(k, settings) };
		const size_t earlier_count = k->change_count;
		if (keeper_make_config(k, &c, name, settings, &local, true)) keeper_create_stream(k, &c, "is copied");
		if (k->change_count > earlier_count) keeper_remind_of_partition(k, name);
	}
}

static void keeper_adjust_stream(struct keeper *k, const struct station *s)
{
	const char *saves = station_settings_now(s)->frozen_saves;
	if (!station_is_frozen(s)) {
		if (region_role_is_frozen(k->state.role) && station_is_in_region(k->regions, s, &k->state))
			keeper_set_frozen(k, s, true);
	} else if (!region_role_is_frozen(k->state.role)) {
		k->is_equal = false;
		if (!keeper_awaits_copier(k, s)) keeper_set_frozen(k, s, false);
	} else if (saves) {
		k->is_equal = false;
		if (reply_flag(keeper_report(k, s), "drained") ||
			!stations_find(k->task->stations, k->task->account, slice_of_str(saves)))
			keeper_set_frozen(k, s, false);
	} else if (k->origin) {
		keeper_follow_stream(k, s);
	}
}

void keeper_adjust_streams(struct keeper *k)
{
	size_t count;
	struct station **all = region_stations(k->task->stations, k->task->account, &count);
	for (size_t i = 0; i < count; i++) keeper_adjust_stream(k, all[i]);
	mem_free(all);
	if (k->origin) keeper_create_copies(k);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Freezes, thaws, creates and removes the streams of an account. A stream that cannot continue as a copy is removed, and
 * created again by a later pass. Its messages that the origin lacks are first copied into a stream of their own. */
#include "controller.h"

#include "thebes/membership.h"
#include "thebes/mqtt_store_name.h"
#include "thebes/setbacks.h"
#include "thebes/stream/replicas.h"

enum { SAVED_PREFIX_BYTES_MAX = 100 };

/* `c` is taken. */
static void controller_update_stream(struct controller *ctl, struct stream_config *c, const char *event)
{
	const struct catalogue_stream *row =
		catalogue_find(ctl->regions->catalogue, ctl->task->account, slice_of_str(c->name));
	struct catalogue_req *req = controller_change(ctl, "stream %s %s", c->name, event);
	req->members = row && ctl->regions->membership ? catalogue_placed_on(&row->placement) : 0;
	catalogue_stream_update(ctl->regions->catalogue, ctl->task->account, c, req);
	stream_config_deinit(c);
}

static bool controller_make_config(struct controller *ctl, struct stream_config *out, const char *name,
	struct slice settings, const struct stream_config *local, bool is_frozen)
{
	struct js_error e;
	if (!controller_request_change(ctl)) return false;
	if (!settings_to_config(out, settings, local, is_frozen, &e)) {
		controller_note_problem(ctl, "stream %.200s: %s", name, e.text);
		return false;
	}
	if (strcmp(out->name, name) == 0) return true;
	controller_note_problem(ctl, "stream %.200s has the settings of another one", name);
	stream_config_deinit(out);
	return false;
}

/* Returns the local settings of a new stream. The caller frees the metadata. */
static struct stream_config config_of_replicas(int count, bool is_auto)
{
	struct stream_config local = { .num_replicas = count };
	if (is_auto) stream_config_set_auto_replicas(&local, count);
	return local;
}

static void controller_set_frozen(struct controller *ctl, const struct station *s, bool is_frozen)
{
	const struct stream_config *now = station_settings_now(s);
	struct stream_config next;
	struct buf settings = { 0 };
	ASSERT(is_frozen != station_is_frozen(s));
	ASSERT(is_frozen == region_role_is_frozen(ctl->state.role) || now->frozen_saves);
	station_settings_print(&settings, s);
	if (controller_make_config(ctl, &next, now->name, buf_slice(&settings), now, is_frozen))
		controller_update_stream(ctl, &next, is_frozen ? "is read-only" : "is writable");
	buf_deinit(&settings);
}

/* A copy must not take the subjects of a station that only this region has. Copies may overlap while they follow a change. */
static bool controller_subjects_are_free(struct controller *ctl, const struct stream_config *c)
{
	struct stations *t = ctl->task->stations;
	if (!stream_name_claims_subjects(slice_of_str(c->name))) return true;
	for (size_t i = 0; i < c->subject_count; i++) {
		const char *other =
			stations_overlap(t, ctl->task->account, slice_of_str(c->subjects[i]), slice_of_str(c->name));
		const struct station *s = other ? stations_find(t, ctl->task->account, slice_of_str(other)) : NULL;
		if (!other || (s && station_is_frozen(s))) continue;
		controller_note_problem(
			ctl, "stream %s is not copied, because stream %s has its subjects here", c->name, other);
		return false;
	}
	return true;
}

/* `c` is taken. */
static void controller_create_stream(struct controller *ctl, struct stream_config *c, const char *event)
{
	struct membership *membership = ctl->regions->membership;
	const struct place_request place = { .account = ctl->task->account, .config = c };
	struct js_error e;
	uint16_t members = membership ? membership_place(membership, &place, &e) : 0;
	if (membership && !members) {
		controller_note_problem(ctl, "stream %s cannot be placed: %s", c->name, e.text);
	} else if (!stations_may_have(
			   ctl->task->stations, ctl->task->client.account, c, true, ctl->change_count, 0, &e)) {
		if (ctl->change_count == 0)
			controller_note_problem(ctl, "stream %s cannot be created: %s", c->name, e.text);
	} else if (controller_subjects_are_free(ctl, c)) {
		struct catalogue_req *req = controller_change(ctl, "stream %s %s", c->name, event);
		req->members = members;
		catalogue_stream_create(ctl->regions->catalogue, ctl->task->account, c, req);
	}
	stream_config_deinit(c);
}

/* ---- messages that only this region has ---- */

/* A promotion may have thawed an earlier one before it was complete, so the name depends on the epoch. */
static void saved_name_print(struct buf *b, const struct controller *ctl, const struct station *s, uint64_t common)
{
	const uint64_t identity[] = { (uint64_t)stream_created_ns(station_stream(s)), common, ctl->state.epoch };
	struct slice prefix = slice_first(station_stream_name(s), SAVED_PREFIX_BYTES_MAX);
	for (size_t i = 0; i < prefix.n; i++) {
		uint8_t c = prefix.p[i] >= 'A' && prefix.p[i] <= 'Z' ? (uint8_t)(prefix.p[i] + 32) : prefix.p[i];
		buf_append_byte(b, (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') ? c : '-');
	}
	buf_printf(b, "-unmerged-%08x", (unsigned)hash_bytes(identity, sizeof identity, 0));
}

static void controller_create_saved(struct controller *ctl, const struct station *s, const char *name, uint64_t common)
{
	const struct stream_config *from = station_settings_now(s);
	struct stream_config c;
	struct buf settings = { 0 };
	json_begin(&settings);
	json_put_str(&settings, "name", name);
	json_put_format(&settings, "description", SAVED_DESCRIPTION "%s", from->name);
	json_begin_object(&settings, "metadata");
	json_put_str(&settings, "thebes.dead_letters", "on");
	if (*from->stages.schema.name) json_put_str(&settings, SAVED_SCHEMA_KEY, from->stages.schema.name);
	buf_append_str(&settings, "}}");
	const struct stream_config local =
		config_of_replicas(from->num_replicas, stream_config_has_auto_replicas(from));
	if (controller_make_config(ctl, &c, name, buf_slice(&settings), &local, true)) {
		c.frozen_saves = mem_strdup(from->name);
		c.frozen_from = common + 1;
		controller_create_stream(ctl, &c, "gets the messages that the other region lacks");
	}
	mem_free(local.metadata);
	buf_deinit(&settings);
}

/* The report is that of a frozen stream with nothing in flight. is_lost: the origin has none of its messages. */
static void controller_remove_stream(
	struct controller *ctl, const struct station *s, json_t *report, bool is_lost, const char *why)
{
	const uint64_t common = is_lost ? 0 : json_get_count(report, "common");
	struct buf name = { 0 };
	ASSERT(ctl->origin && region_role_is_frozen(ctl->state.role));
	ASSERT(station_is_frozen(s) && !station_settings_now(s)->frozen_saves);
	if (!controller_request_change(ctl) || !json_get_flag(report, "frozen")) return;
	saved_name_print(&name, ctl, s, common);
	const struct station *saved = stations_find(ctl->task->stations, ctl->task->account, buf_slice(&name));
	const bool is_listed = json_object_get(json_object_get(ctl->origin, "streams"), station_settings_now(s)->name);
	if (saved && is_lost && !is_listed && json_get_count(report, "copied"))
		setback_report(saved,
			(struct setback) { .reader = SETBACK_REGION, .last_seq = json_get_count(report, "copied") });
	if (!json_get_flag(report, is_lost ? "has_messages" : "has_unmerged") ||
		(saved && station_is_saved(saved) && !station_is_frozen(saved)))
		catalogue_stream_delete(ctl->regions->catalogue, ctl->task->account, station_stream_name(s),
			controller_change(ctl, "stream %s is removed: %s", station_settings_now(s)->name, why));
	else if (!saved)
		controller_create_saved(ctl, s, buf_str(&name), common);
	buf_deinit(&name);
}

/* ---- copies ---- */

static void controller_replace_stream(struct controller *ctl, const struct station *s, json_t *report, const char *why)
{
	const bool has_diverged = json_get_flag(report, "diverged");
	const uint64_t common = has_diverged ? json_get_count(report, "common") : 0;
	ctl->is_equal = false;
	if (controller_has_kept_groups(ctl, s, report, common))
		controller_remove_stream(ctl, s, report, !has_diverged, why);
}

/* Asks the origin whether it has deleted the stream, or may have lost it. A stream without an id is saved. */
static void controller_follow_missing_stream(struct controller *ctl, const struct station *s, json_t *report)
{
	const uint64_t id = json_get_count(report, "origin_group");
	char key[U64_TEXT_MAX];
	const json_t *is_lost = json_object_getn(json_object_get(ctl->origin, "missing"), key, u64_text(key, id));
	ASSERT(ctl->origin && station_is_frozen(s));
	ctl->is_equal = false;
	if (id && json_array_size(ctl->missing) < CHANGES_MAX)
		(void)json_array_append_new(ctl->missing, json_integer((json_int_t)id));
	if (id && !is_lost) return;
	controller_remove_stream(ctl, s, report, !json_is_false(is_lost), "the other region does not have it");
}

static void controller_follow_stream(struct controller *ctl, const struct station *s)
{
	const struct stream_config *now = station_settings_now(s);
	struct slice settings = json_slice(json_object_get(json_object_get(ctl->origin, "streams"), now->name));
	json_t *report = controller_report(ctl, s);
	struct stream_config next;
	if (settings.n == 0) {
		controller_follow_missing_stream(ctl, s, report);
	} else if (json_get_flag(report, "diverged")) {
		controller_replace_stream(
			ctl, s, report, "the other region has other messages, and it is copied again");
	} else if (slice_eq_str(settings, now->frozen_settings) ||
		   !controller_make_config(ctl, &next, now->name, settings, now, true)) {
		return;
	} else if (next.storage != now->storage) {
		stream_config_deinit(&next);
		controller_replace_stream(ctl, s, report, "the other region has created it again");
	} else if (controller_subjects_are_free(ctl, &next)) {
		controller_update_stream(ctl, &next, "has the settings of its origin");
	} else {
		stream_config_deinit(&next);
	}
}

static struct stream_config controller_choose_replicas(const struct controller *ctl, struct slice settings)
{
	const struct catalogue_members *members = catalogue_members(ctl->regions->catalogue);
	json_t *config = region_json_load(settings);
	uint64_t nodes = 0, wanted = json_get_count(config, "num_replicas");
	for (unsigned i = 0; ctl->regions->membership && i < members->count; i++) nodes += !members->at[i].is_removed;
	const bool is_auto = !ctl->state.replicas && config_has_auto_replicas(config);
	json_decref(config);
	return config_of_replicas(
		(int)u64_max(1, ctl->state.replicas ? ctl->state.replicas : u64_min(wanted, nodes)), is_auto);
}

static void controller_create_copies(struct controller *ctl)
{
	const char *name;
	json_t *value;
	json_object_foreach(json_object_get(ctl->origin, "streams"), name, value)
	{
		const struct station *s =
			stations_find_any(ctl->task->stations, ctl->task->account, slice_of_str(name));
		struct slice settings = json_slice(value);
		struct stream_config c;
		if (s && station_is_frozen(s)) continue;
		const bool is_inbox = settings_are_of_plain_inbox(slice_of_str(name), settings);
		if (is_inbox && !inbox_is_shared(ctl->regions, ctl->task->account, slice_of_str(name), &ctl->state))
			continue;
		if (!controller_request_change(ctl)) return;
		if (s || (!is_inbox && !settings_are_in_region(
					       slice_of_str(name), settings, buf_slice(&ctl->state.stations))))
			continue;
		if (!controller_has_groups_for_partition(ctl, name)) continue;
		const struct stream_config local = controller_choose_replicas(ctl, settings);
		const size_t earlier_count = ctl->change_count;
		if (controller_make_config(ctl, &c, name, settings, &local, true))
			controller_create_stream(ctl, &c, "is copied");
		mem_free(local.metadata);
		if (ctl->change_count > earlier_count) controller_remind_of_partition(ctl, name);
	}
}

static void controller_adjust_stream(struct controller *ctl, const struct station *s)
{
	const char *saves = station_settings_now(s)->frozen_saves;
	if (!station_is_frozen(s)) {
		if (region_role_is_frozen(ctl->state.role) && station_is_in_region(ctl->regions, s, &ctl->state))
			controller_set_frozen(ctl, s, true);
	} else if (!region_role_is_frozen(ctl->state.role)) {
		ctl->is_equal = false;
		if (!controller_awaits_copier(ctl, s)) controller_set_frozen(ctl, s, false);
	} else if (saves) {
		ctl->is_equal = false;
		if (json_get_flag(controller_report(ctl, s), "drained") ||
			!stations_find(ctl->task->stations, ctl->task->account, slice_of_str(saves)))
			controller_set_frozen(ctl, s, false);
	} else if (ctl->origin) {
		controller_follow_stream(ctl, s);
	}
}

void controller_adjust_streams(struct controller *ctl)
{
	size_t count;
	struct station **all = region_stations(ctl->task->stations, ctl->task->account, &count);
	for (size_t i = 0; i < count; i++) controller_adjust_stream(ctl, all[i]);
	mem_free(all);
	if (ctl->origin) controller_create_copies(ctl);
}

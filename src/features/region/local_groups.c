/* SPDX-License-Identifier: Apache-2.0 */
/* Carries local groups over the replacement of their stream, and to new partitions. Each waits in an object of the catalogue meanwhile.
 *
 *   the old stream's leader reports them ─> the controller stores them ─> removes and creates the stream ─> its leader proposes
 *   them, before it copies a message ─> the controller removes the objects
 *
 * A group may be added to the first partition while another one is created. So an object without a group's name, the
 * *reminder*, follows the new partition, and stays until the first one has listed its groups once more. */
#include "controller.h"

#include "thebes/consumer_local.h"

#define KEPT_KIND "region_group"
#define ASK_TO_LIST "list"
#define ASK_TO_CLOSE "close" /* and to list */
#define ASK_TO_RESTORE "restore"

static bool kept_is_reminder(json_t *kept) { return json_get_slice(kept, "name").n == 0; }

/* ---- on the stream's leader ---- */

static bool station_will_be_queue(const struct station *s)
{
	struct stream_config c;
	if (!settings_parse_frozen(&c, station_stream(s)))
		return stream_config(station_stream(s))->retention == STREAM_WORKQUEUE;
	const bool is_queue = c.retention == STREAM_WORKQUEUE;
	stream_config_deinit(&c);
	return is_queue;
}

bool local_groups_restore(const struct regions *all, struct station *s)
{
	struct region_state state;
	size_t count;
	bool has_all = true;
	const struct object **kept = objects_list(all->catalogue, SLICE(KEPT_KIND), station_account(s)->name, &count);
	if (count && station_will_be_queue(s)) count = 0;
	region_state_load(&state, all->catalogue, count ? station_account(s)->name : SLICE_NULL);
	for (size_t i = 0; i < count; i++) {
		json_t *group = region_json_load(kept[i]->json);
		if (!kept_is_reminder(group) && slice_eq(json_get_slice(group, "stream"), station_stream_name(s)) &&
			json_get_count(group, "side") == state.side &&
			json_get_count(group, "stream_id") != station_group(s) &&
			!consumers_find(station_consumers(s), json_get_slice(group, "name"))) {
			has_all = false;
			(void)consumers_restore_local(station_consumers(s), group); /* the controller asks again */
			station_mark_dirty(s);
		}
		json_decref(group);
	}
	region_state_deinit(&state);
	mem_free(kept);
	return has_all;
}

struct local_listing {
	struct buf *out;
	uint64_t common;
};

static bool local_listing_add(void *arg, struct consumer *c)
{
	const struct local_listing *listing = arg;
	if (!consumer_is_local(c)) return true;
	json_begin_object(listing->out, NULL);
	consumer_local_print(listing->out, c, listing->common);
	json_end_object(listing->out);
	return true;
}

void local_groups_report(
	struct buf *b, const struct regions *all, struct station *s, struct slice request, uint64_t common)
{
	const struct local_totals totals = consumers_local_totals(station_consumers(s));
	json_put_u64(b, "local_groups", totals.count);
	json_put_u64(b, "missed", totals.missed);
	json_put_u64(b, "catalogue_index", catalogue_index(all->catalogue));
	if (slice_eq(request, SLICE(ASK_TO_RESTORE))) json_put_bool(b, "has_kept_groups", local_groups_restore(all, s));
	if (slice_eq(request, SLICE(ASK_TO_CLOSE))) {
		consumers_close_to_local(station_consumers(s));
		json_put_bool(b, "closed", true);
	} else if (!slice_eq(request, SLICE(ASK_TO_LIST))) {
		return;
	}
	json_begin_array(b, "groups");
	consumers_each(station_consumers(s), local_listing_add, &(struct local_listing) { b, common });
	json_end_array(b);
}

/* ---- the controller ---- */

/* Returns the fields of the object for a group of this stream, or NULL. Without `group` it is the reminder. */
static json_t *controller_kept_new(const struct controller *ctl, const char *stream, json_t *group)
{
	struct buf name = { 0 };
	region_record_name_print(&name, slice_of_str(stream), slice_of_str(json_get_text(group, "name")));
	const struct object *o =
		object_find(ctl->regions->catalogue, SLICE(KEPT_KIND), ctl->task->account, buf_slice(&name));
	buf_deinit(&name);
	return o ? region_json_load(o->json) : NULL;
}

static void controller_put_kept(
	struct controller *ctl, const char *stream, json_t *fields /* taken */, struct catalogue_req *req)
{
	struct buf name = { 0 }, text = { 0 };
	json_field_set(fields, "side", json_integer((json_int_t)ctl->state.side));
	json_field_set(fields, "stream", json_string(stream));
	(void)json_dump_append(&text, fields, JSON_COMPACT);
	region_record_name_print(&name, slice_of_str(stream), slice_of_str(json_get_text(fields, "name")));
	const struct object_change change = { .kind = SLICE(KEPT_KIND),
		.account = ctl->task->account,
		.name = buf_slice(&name),
		.json = buf_slice(&text),
		.expected_revision = OBJECT_ANY_REVISION };
	object_put(ctl->regions->catalogue, &change, controller_object_change(req));
	json_decref(fields);
	buf_deinit(&name);
	buf_deinit(&text);
}

/* Stores a group that `from` has listed, for the next stream with the name `stream`. */
static void controller_keep_group(
	struct controller *ctl, const struct station *from, const char *stream, json_t *group, uint64_t common)
{
	const uint64_t position = u64_min(json_get_count(group, "position"), common);
	if (!controller_request_change(ctl)) return;
	json_t *fields = json_copy(group);
	json_field_set(fields, "position", json_integer((json_int_t)position));
	json_field_set(fields, "stream_id", json_integer((json_int_t)station_group(from)));
	controller_put_kept(ctl, stream, fields,
		controller_change(ctl, "local group %s of stream %s is set to sequence %llu%s",
			json_get_text(group, "name"), stream, (unsigned long long)position + 1,
			json_get_count(group, "dead_letters") ? ". Its dead letters are removed, and count as missed"
							      : ""));
}

/* Asks also if the last report has no local group, because the request closes the stream to new ones. */
bool controller_has_kept_groups(struct controller *ctl, const struct station *s, json_t *report, uint64_t common)
{
	const char *stream = station_settings_now(s)->name;
	json_t *groups = json_object_get(report, "groups");
	bool has_all = groups != NULL;
	if (diag_fault(ctl->task->stations->diag, FAULT_bug_region_local_group_dropped)) return true;
	controller_set_request(ctl, s, ASK_TO_CLOSE);
	if (!json_get_flag(report, "closed")) return false;
	for (size_t i = 0; i < json_array_size(groups); i++) {
		json_t *group = json_array_get(groups, i), *kept = controller_kept_new(ctl, stream, group);
		const bool is_kept = json_get_count(kept, "stream_id") == station_group(s) &&
				     json_get_count(kept, "side") == ctl->state.side &&
				     json_get_count(kept, "position") <= common;
		if (!is_kept) controller_keep_group(ctl, s, stream, group, common);
		has_all &= is_kept;
		json_decref(kept);
	}
	return has_all;
}

/* A consumer with a filter or a deliver subject is about its own stream. */
static bool group_spans_station(json_t *group)
{
	json_t *config = region_json_load(json_get_slice(group, "config"));
	const bool spans = json_get_field(config, "durable_name") && !json_get_field(config, "deliver_subject") &&
			   !json_get_field(config, "filter_subject") && !json_get_field(config, "filter_subjects");
	json_decref(config);
	return spans;
}

static const struct station *controller_first_partition(const struct controller *ctl, const char *stream)
{
	struct buf station = { 0 }, name = { 0 };
	unsigned partition;
	station_name_external(&station, slice_of_str(stream), &partition);
	station_name_internal(&name, buf_slice(&station), 1);
	const struct station *first =
		partition > 1 ? stations_find(ctl->task->stations, ctl->task->account, buf_slice(&name)) : NULL;
	buf_deinit(&station);
	buf_deinit(&name);
	return first;
}

bool controller_has_groups_for_partition(struct controller *ctl, const char *stream)
{
	static const char *const progress[] = { "deliveries", "missed", "dead_letters" };
	const struct station *first = controller_first_partition(ctl, stream);
	json_t *report = first ? controller_report(ctl, first) : NULL, *groups = json_object_get(report, "groups");
	bool has_all = groups != NULL;
	if (first && !report) return false; /* its leader has not answered yet, and it may have local groups */
	if (json_get_count(report, "local_groups") == 0) return true;
	controller_set_request(ctl, first, ASK_TO_LIST);
	for (size_t i = 0; i < json_array_size(groups); i++) {
		json_t *group = json_copy(json_array_get(groups, i)), *kept = controller_kept_new(ctl, stream, group);
		const bool is_due = !kept && group_spans_station(group);
		for (size_t n = 0; n < COUNT_OF(progress); n++) (void)json_object_del(group, progress[n]);
		if (is_due) controller_keep_group(ctl, first, stream, group, 0);
		has_all &= !is_due;
		json_decref(group);
		json_decref(kept);
	}
	return has_all;
}

void controller_remind_of_partition(struct controller *ctl, const char *stream)
{
	if (controller_first_partition(ctl, stream))
		controller_put_kept(ctl, stream, json_object(), controller_change(ctl, "%s", ""));
}

/* Returns true if the stream's leader had the object in its catalogue when it made the report. After a recovery
 * of the catalogue, a revision may be above its index. */
static bool report_follows(const struct controller *ctl, json_t *report, const struct object *o)
{
	return json_get_count(report, "catalogue_index") >=
	       u64_min(o->revision, catalogue_index(ctl->regions->catalogue));
}

/* Returns true once the catalogue has each group that the first partition had when the new one was created. A later
 * group finds the partition by itself (src/features/stations/groups.c). */
static bool controller_review_reminder(struct controller *ctl, const struct object *o, json_t *reminder)
{
	const char *stream = json_get_text(reminder, "stream");
	const struct station *first = controller_first_partition(ctl, stream);
	if (!first || json_get_count(reminder, "side") != ctl->state.side ||
		!stations_find_any(ctl->task->stations, ctl->task->account, slice_of_str(stream)))
		return true;
	ctl->is_equal = false;
	controller_set_request(ctl, first, ASK_TO_LIST);
	return report_follows(ctl, controller_report(ctl, first), o) &&
	       controller_has_groups_for_partition(ctl, stream);
}

static bool controller_has_reminder(const struct controller *ctl, const char *stream)
{
	json_t *reminder = controller_kept_new(ctl, stream, NULL);
	const bool has = reminder != NULL;
	json_decref(reminder);
	return has;
}

/* Returns why the object is not needed any more; NULL while it is. */
static const char *controller_review_kept(struct controller *ctl, const struct object *o, json_t *group)
{
	const char *stream = json_get_text(group, "stream");
	const struct station *s = stations_find(ctl->task->stations, ctl->task->account, slice_of_str(stream));
	const bool is_writable = !region_role_is_frozen(ctl->state.role);
	if (json_get_count(group, "side") != ctl->state.side) return "is dropped, because its region was forgotten";
	if (!s && (is_writable || (ctl->origin && !json_object_get(json_object_get(ctl->origin, "streams"), stream))))
		return "is dropped, because the stream is gone";
	if (!s) return NULL;
	if (station_group(s) == json_get_count(group, "stream_id")) return is_writable ? "stays as it was" : NULL;
	if (station_will_be_queue(s)) return "is dropped, because the stream has work-queue retention now";
	ctl->is_equal = false;
	json_t *report = controller_report(ctl, s);
	if (json_get_flag(report, "has_kept_groups") && report_follows(ctl, report, o) &&
		!controller_has_reminder(ctl, stream))
		return "continues in the new copy";
	controller_set_request(ctl, s, ASK_TO_RESTORE);
	return NULL;
}

void controller_adjust_kept_groups(struct controller *ctl)
{
	size_t count;
	const struct object **kept =
		objects_list(ctl->regions->catalogue, SLICE(KEPT_KIND), ctl->task->account, &count);
	for (size_t i = 0; i < count; i++) {
		json_t *group = region_json_load(kept[i]->json);
		const char *outcome = kept_is_reminder(group) ? NULL : controller_review_kept(ctl, kept[i], group);
		if (kept_is_reminder(group) && controller_review_reminder(ctl, kept[i], group) &&
			controller_request_change(ctl))
			controller_delete_object(ctl, kept[i], controller_change(ctl, "%s", ""));
		if (outcome && controller_request_change(ctl))
			controller_delete_object(ctl, kept[i],
				controller_change(ctl, "local group %s of stream %s %s", json_get_text(group, "name"),
					json_get_text(group, "stream"), outcome));
		json_decref(group);
	}
	mem_free(kept);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* A catalogue that was put back or recovered lacks streams that nobody has deleted, and may give their ids to others. So
 * the absence of a stream proves nothing. The origin records each deletion in the entry that makes it, and keeps the
 * record until all its copies have confirmed it.
 *
 *   region_deletion   named by the id of the stream
 *   region_copy       named by the side of a region that has followed this one */
#include "controller.h"

#include <stdlib.h>

#include "thebes/api.h"
#include "thebes/catalogue_notes.h"
#include "thebes/region_deletions.h"
#include "thebes/relay.h"

#define DELETION_KIND "region_deletion"
#define COPY_KIND "region_copy"

uint64_t region_stream_id(const struct catalogue_stream *row)
{
	uint8_t identity[16];
	le64_put(identity, row->group);
	le64_put(identity + 8, (uint64_t)row->created_ns);
	return region_json_digest(hash_bytes(identity, sizeof identity, 0)) | STREAM_ID_BIT;
}

static const struct object *record_find(
	const struct catalogue *catalogue, struct slice kind, struct slice account, uint64_t number)
{
	char name[U64_TEXT_MAX];
	return object_find(catalogue, kind, account, slice_of(name, u64_text(name, number)));
}

static void record_print(struct buf *b, uint64_t side)
{
	json_begin(b);
	json_put_u64(b, "side", side);
	json_end_object(b);
}

/* A user removes a lost or damaged stream in order to restore it. A copy may have more than the backup. */
static bool stream_may_be_lost(const struct stations *stations, uint64_t group)
{
	if (stations->relay) return relay_leader(stations->relay, group) == 0;
	const struct station *s = stations_find_group(stations, group);
	return !s || stream_doubt(station_stream(s));
}

void region_delete_stream(const struct api *api, struct slice account, struct slice name, struct catalogue_req *r)
{
	const struct catalogue_stream *row = catalogue_find(api->catalogue, account, name);
	struct region_state s;
	region_state_load(&s, api->catalogue, account);
	if (row && s.role == REGION_PRIMARY && !stream_may_be_lost(api->stations, row->group)) {
		char id[U64_TEXT_MAX];
		struct buf json = { 0 };
		record_print(&json, s.side);
		const struct object_change note = { .kind = SLICE(DELETION_KIND),
			.account = account,
			.name = slice_of(id, u64_text(id, region_stream_id(row))),
			.json = buf_slice(&json) };
		catalogue_stream_delete_noted(api->catalogue, row, &note, r);
		buf_deinit(&json);
	} else {
		catalogue_stream_delete(api->catalogue, account, name, r);
	}
	region_state_deinit(&s);
}

/* ---- the origin's answer ---- */

static bool stream_is_known_deleted(const struct region_request *q, uint64_t id)
{
	return record_find(q->regions->catalogue, SLICE(DELETION_KIND), q->account, id) ||
	       diag_fault(q->regions->stations->diag, FAULT_bug_region_deletes_on_absence);
}

/* `missing` is true for each stream that may be lost. */
void deletions_describe(struct buf *b, const struct region_request *q)
{
	const struct controller *ctl = region_task_state(q->regions->stations, q->account, SLICE_NULL);
	const json_t *ids = json_object_get(q->body, "missing");
	char key[U64_TEXT_MAX + 1];
	/* Until level 11: a copy of 0.7.0 takes a description without last_deleted for an outdated one. */
	json_put_u64(b, "last_deleted", ctl ? ctl->deletions.last_id : 0);
	json_begin_object(b, "missing");
	for (size_t i = 0; i < size_min(json_array_size(ids), CHANGES_MAX); i++) {
		const uint64_t id = (uint64_t)json_integer_value(json_array_get(ids, i));
		key[u64_text(key, id)] = '\0';
		json_put_bool(b, key, !stream_is_known_deleted(q, id));
	}
	json_end_object(b);
}

/* ---- removing the records ---- */

/* A new leader must know of the copies that do not call. */
static void controller_list_copies(struct controller *ctl, size_t listed_count)
{
	const char *side;
	json_t *peer;
	struct buf json = { 0 };
	record_print(&json, ctl->state.side);
	json_object_foreach(peers_of(ctl->regions, ctl->task->account), side, peer)
	{
		const struct object_change change = { .kind = SLICE(COPY_KIND),
			.account = ctl->task->account,
			.name = slice_of_str(side),
			.json = buf_slice(&json) };
		if (peer_is_copy(peer, &ctl->state) &&
			!object_find(ctl->regions->catalogue, change.kind, change.account, change.name) &&
			listed_count++ < REGION_PEERS_MAX && controller_request_change(ctl))
			object_put(ctl->regions->catalogue, &change,
				controller_object_change(controller_change(ctl, "%s", "")));
	}
	buf_deinit(&json);
}

/* Returns the revision of the last deletion that all copies have confirmed. A copy names it by its stream, because a
 * catalogue that was put back uses revisions again. */
static uint64_t controller_confirmed_revision(struct controller *ctl)
{
	const struct catalogue *catalogue = ctl->regions->catalogue;
	const json_t *peers = peers_of(ctl->regions, ctl->task->account);
	size_t count;
	const struct object **copies = objects_list(catalogue, SLICE(COPY_KIND), ctl->task->account, &count);
	uint64_t revision = count ? UINT64_MAX : 0;
	ASSERT(ctl->state.role == REGION_PRIMARY);
	for (size_t i = 0; i < count; i++) {
		const json_t *peer = json_object_getn(peers, (const char *)copies[i]->name.p, copies[i]->name.n);
		const struct object *last = record_find(
			catalogue, SLICE(DELETION_KIND), ctl->task->account, json_get_count(peer, "confirmed"));
		revision = u64_min(revision, last ? last->revision : 0);
	}
	mem_free(copies);
	const size_t change_count = ctl->change_count;
	controller_list_copies(ctl, count);
	return ctl->change_count == change_count ? revision : 0;
}

static int objects_by_revision(const void *a, const void *b)
{
	const struct object *x = *(const struct object *const *)a, *y = *(const struct object *const *)b;
	return (x->revision > y->revision) - (x->revision < y->revision);
}

void controller_remove_records(struct controller *ctl, const char *kind, uint64_t revision_max, size_t kept_max)
{
	size_t count;
	const struct object **all =
		objects_list(ctl->regions->catalogue, slice_of_str(kind), ctl->task->account, &count);
	qsort(all, count, sizeof(struct object *), objects_by_revision);
	for (size_t i = 0; i < count && (all[i]->revision <= revision_max || count - i > kept_max); i++) {
		if (!controller_request_change(ctl)) break;
		controller_delete_object(ctl, all[i], controller_change(ctl, "%s", ""));
	}
	mem_free(all);
}

static uint64_t controller_last_deleted(const struct controller *ctl)
{
	size_t count;
	const struct object **all =
		objects_list(ctl->regions->catalogue, SLICE(DELETION_KIND), ctl->task->account, &count);
	const struct object *last = NULL;
	uint64_t id;
	for (size_t i = 0; i < count; i++)
		if (!last || all[i]->revision > last->revision) last = all[i];
	mem_free(all);
	return last && slice_to_u64(last->name, &id) == OK ? id : 0;
}

/* A fenced region still answers the copy that takes over. */
void controller_adjust_deletions(struct controller *ctl)
{
	if (ctl->state.role == REGION_FENCED) return;
	const bool is_origin = ctl->state.role == REGION_PRIMARY, was_equal = ctl->is_equal;
	const uint64_t index = catalogue_index(ctl->regions->catalogue);
	const uint64_t confirmed = is_origin ? controller_confirmed_revision(ctl) : UINT64_MAX;
	ASSERT(is_origin == (confirmed != UINT64_MAX)); /* an origin keeps each record that a copy may need */
	if (ctl->deletions.seen_index != index || ctl->deletions.confirmed_revision != confirmed) {
		ctl->deletions.last_id = controller_last_deleted(ctl);
		controller_remove_records(ctl, DELETION_KIND, confirmed, REGION_DELETIONS_MAX);
		if (!is_origin) controller_remove_records(ctl, COPY_KIND, UINT64_MAX, 0);
		ctl->deletions.seen_index = ctl->change_count ? 0 : index;
		ctl->deletions.confirmed_revision = confirmed;
	}
	if (is_origin) ctl->is_equal = was_equal; /* its stations act as the role demands all the same */
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Stores the parts of a large group in place, after the messages and dead letters of their chunk. The copy may be promoted
 * after any entry, so each record leaves a group that skips no unfinished job:
 *
 *   [new settings, or a new group before its first unfinished job] ──> changed parts ──> scanned parts ──> [head]
 *
 * The position follows the scanned parts. The head sets it to the origin's, once nothing else is missing. */
#include "update.h"

#include "thebes/flow.h"
#include "thebes/stream/memory.h"

enum { GROUP_RECORD_BYTES = 256 };

/* Replaces the group by one without messages. */
static bool group_begin(
	struct update *u, struct station *station, const struct item *item, struct consumer_backup *head)
{
	struct consumer_backup rewound = *head;
	size_t count;
	uint64_t bytes;
	ASSERT(!u->storing.group.id && head->msg_count == 0);
	rewound.ahead = NULL;
	consumer_copy_limit(&rewound, item->delta.finished_seq);
	(void)consumer_copy_fit(&rewound, station_stream(station), &count, &bytes);
	if (!update_reserve(u, station_stream(station), count, bytes)) return false;

	update_replace_consumer(u, station, item->name, &rewound);
	u->storing.group.id = rewound.id;
	return u->error == OK;
}

static bool group_store_head(
	struct update *u, struct station *s, const struct consumer_backup *head, bool has_positions)
{
	return update_reserve(u, station_stream(s), 1, GROUP_RECORD_BYTES + strlen(head->config)) &&
	       update_note(u, consumers_replace_head(station_consumers(s), head, has_positions));
}

static bool group_store_record(struct update *u, struct station *station, const struct consumer_parts_record *record)
{
	return update_reserve(u, station_stream(station), 1, GROUP_RECORD_BYTES + record->parts.n) &&
	       update_note(u, consumers_propose_parts(station_consumers(station), record, NULL));
}

/* Proposes the parts from *at on. The scanned ones are exact up to their end, because all changes precede them. */
static bool group_store_parts(
	struct update *u, struct station *s, struct consumer_parts_record record, struct slice parts, size_t *at)
{
	const uint64_t frontier = record.reached;
	ASSERT(record.id && *at <= parts.n);
	for (struct slice rest = slice_from(parts, *at); rest.n; *at = parts.n - rest.n) {
		record.parts = consumer_parts_cut(&rest, &record.reached);
		record.reached = u64_min(record.reached, frontier);
		if (!group_store_record(u, s, &record)) return false;
	}
	return true;
}

static bool group_store_delta(
	struct update *u, struct station *s, const struct consumer_delta *d, struct consumer_backup *head)
{
	struct update_storing *w = &u->storing;
	struct consumer_parts_record record = { .id = w->group.id, .position = head->delivered_sseq };
	if (!group_store_parts(u, s, record, d->changed, &w->group.changed_at)) return false;

	record.reached = d->flags & DELTA_HAS_ALL_CHANGES ? d->cursor.frontier : 0;
	if (!group_store_parts(u, s, record, d->scanned, &w->group.scanned_at)) return false;

	ASSERT(w->group.changed_at == d->changed.n && w->group.scanned_at == d->scanned.n);
	if (!(d->flags & DELTA_IS_COMPLETE) && !diag_fault(u->regions->stations->diag, FAULT_bug_region_head_first))
		return record.reached == 0 || group_store_record(u, s, &record);
	head->id = w->group.id;
	return group_store_head(u, s, head, true);
}

static void update_keep_cursor(struct update *u, const struct item *item)
{
	if (!(item->delta.flags & DELTA_IS_COMPLETE)) u->is_partial = u->is_rewound = true;
	if (!item->delta.cursor.log_id) return;
	item_append(&u->group_cursors, &(struct item) { .kind = ITEM_GROUP_CURSOR,
					       .name = item->name,
					       .digest = item->digest,
					       .delta.cursor = item->delta.cursor });
}

static enum err group_check(struct station *station, const struct item *item, struct consumer_backup *head)
{
	const struct stream *s = station_stream(station);
	const struct consumer *own = consumers_find(station_consumers(station), item->name);
	const struct consumer_delta *d = &item->delta;
	if (!consumer_copy_decode(head, item->name, item->bytes, stream_config(s), flow_annotation_print_missed))
		return ERR_INVALID;
	if (head->is_owned || head->msg_count) return ERR_INVALID;
	if (!consumer_parts_are_valid(d->changed) || !consumer_parts_are_valid(d->scanned)) return ERR_INVALID;

	const bool grows =
		d->scanned.n > CONSUMER_PART_BYTES_MAX && (!own || d->cursor.frontier > consumer_top_seq(own));
	return !grows || stream_may_grow(s, NULL) ? OK : ERR_NO_MEMORY;
}

static bool group_store(struct update *u, struct station *s, const struct item *item, struct consumer_backup *head)
{
	struct update_storing *w = &u->storing;
	const struct consumer *own = consumers_find(station_consumers(s), item->name);
	if (!w->group.id && (head->id = consumer_id_for_parts(own, head)) != 0) {
		/* A queue deletes the passed jobs that match the filter, so that must not lag behind the position. */
		if (!consumer_has_config_text(own, slice_of_str(head->config)) && !group_store_head(u, s, head, false))
			return false;
		w->group.id = head->id;
	}
	if (!w->group.id) {
		if (!group_begin(u, s, item, head)) return false;
		if (!(item->delta.flags & DELTA_IS_FROM_START)) { /* its parts are for the group that was replaced */
			u->is_partial = u->is_rewound = true;
			return true;
		}
	}

	if (!group_store_delta(u, s, &item->delta, head)) return false;
	update_keep_cursor(u, item);
	return true;
}

bool update_store_group(struct update *u, struct station *s, const struct item *item)
{
	struct consumer_backup head = { 0 };
	ASSERT(item->kind == ITEM_GROUP_PARTS && u->storing.step == STEP_STATE);
	ASSERT(spool_is_empty(u->spool)); /* the messages of its parts are stored */
	if (item->bytes.n == 0) {
		update_keep_cursor(u, item);
		return true;
	}

	const enum err e = group_check(s, item, &head);
	const bool is_stored = update_note(u, e) && e == OK && group_store(u, s, item, &head);
	if (is_stored) memset(&u->storing.group, 0, sizeof u->storing.group);
	consumer_backup_deinit(&head);
	return is_stored;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Makes the items about large groups: the origin's parts, and the copy's cursors. update_groups.c stores the parts. */
#include "group_parts.h"

#include "thebes/api.h"
#include "thebes/conf.h"
#include "thebes/consumer_owned.h"

enum { WHOLE_BYTES_MAX = 8 * 1024 }; /* a smaller group is sent whole after each change */
enum { GROUP_BYTES_MIN = 256 * 1024, CHUNK_PARTS_BYTES_MAX = 8 * 1024 * 1024 };
enum { REQUEST_DIGESTS = 512, GROUP_DIGESTS_MIN = 4 }; /* each for up to 64 pending messages */

/* ---- the origin ---- */

/* Returns a zeroed item if the request has none for the group. */
static struct item parts_answer_take_cursor(struct parts_answer *a, struct slice name)
{
	struct item item;
	for (struct slice next = a->cursors; item_next(&next, &item); a->cursors = next) {
		const int order = item.kind == ITEM_GROUP_CURSOR ? slice_cmp(item.name, name) : -1;
		if (order == 0) return item;
		if (order > 0) break;
	}
	return (struct item) { 0 };
}

/* Returns the size of the next group's parts; 0: the chunk has no room for them. */
static size_t parts_answer_room(const struct parts_answer *a)
{
	const struct conf *conf = a->regions->api->conf;
	const uint64_t all = u64_min(CHUNK_PARTS_BYTES_MAX, conf ? conf->max_pending_bytes / 4 : UINT64_MAX);
	if (diag_fault(a->regions->stations->diag, FAULT_small_groups_in_parts)) return 256;
	return (size_t)u64_min(u64_max(a->asked->bytes_max, GROUP_BYTES_MIN), all - u64_min(all, a->bytes));
}

bool parts_answer_append(struct parts_answer *a, struct buf *items, struct consumer *c)
{
	/* The group of a flow has only its batch in progress, and its position must agree with its plan. */
	if (consumer_annotation(c).n) return false;
	const struct item known = parts_answer_take_cursor(a, consumer_name(c));
	const uint64_t whole_max =
		diag_fault(a->regions->stations->diag, FAULT_small_groups_in_parts) ? 0 : WHOLE_BYTES_MAX;
	if (consumer_parts_bytes(c) <= whole_max && !consumer_cursor_is_valid(c, known.delta.cursor)) return false;

	/* Without a head the item repeats the copy's cursor: the group is unchanged, or has to wait for the next chunk. */
	struct item item = {
		.kind = ITEM_GROUP_PARTS, .name = consumer_name(c), .digest = known.digest, .delta = known.delta
	};
	struct buf parts = { 0 }, head = { 0 };
	const size_t room = parts_answer_room(a);
	const bool may_be_missing = !consumer_cursor_is_valid(c, known.delta.cursor); /* the head alone creates it */
	if (room || (may_be_missing && a->bytes < (size_t)2 * CHUNK_PARTS_BYTES_MAX)) {
		item.delta = consumer_delta_make(c, known.delta.cursor, known.bytes, room, &parts);
		consumer_copy_encode_head(&head, c);
		item.digest = item.delta.flags & DELTA_IS_COMPLETE ? hash_bytes(head.p, head.n, 0) | 1 : 0;
		if (parts.n || !item.digest || item.digest != known.digest) item.bytes = buf_slice(&head);
	}

	ASSERT(parts.n == 0 || item.bytes.n > 0); /* the copy ignores an item without a head */
	a->bytes += parts.n + item.bytes.n;
	item_append(items, &item);
	buf_deinit(&parts);
	buf_deinit(&head);
	return true;
}

/* ---- the copy ---- */

void group_cursors_append(struct buf *request, const struct station *s, struct slice cursors)
{
	struct buf digests = { 0 };
	size_t left = REQUEST_DIGESTS;
	for (struct item item; item_next(&cursors, &item); buf_clear(&digests)) {
		struct consumer *c = consumers_find(station_consumers(s), item.name);
		if (!c) continue;

		consumer_digests_append(&digests, c, item.delta.cursor.frontier, size_max(left, GROUP_DIGESTS_MIN));
		left -= size_min(left, digests.n / ITEM_PAIR_BYTES);
		item.bytes = buf_slice(&digests);
		item_append(request, &item);
	}
	buf_deinit(&digests);
}

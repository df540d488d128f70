/* SPDX-License-Identifier: Apache-2.0 */
/* The texts of the entries about dead letters in an archive (snapshot_archive.c). All numbers have variable lengths.
 *
 *   counters     last id | discarded | last copied id
 *   dead letter  the numbers of enum dead_field | group | reason */
#include "thebes/archive.h"

enum dead_field {
	FIELD_ID,
	FIELD_SEQ,
	FIELD_ORDER,
	FIELD_CAUSE,
	FIELD_TIME,
	FIELD_RESENT_TIME,
	FIELD_DELIVERIES,
	FIELD_RESENDS,
	FIELD_FLAGS,
	FIELD_GROUP_BYTES,
	FIELD_REASON_BYTES,
	FIELD_COUNT
};
enum { DEAD_FLAG_MESSAGE_LIVE = 1, DEAD_FLAG_ID_REUSED = 2 };

void archive_dead_counters_encode(struct buf *b, const struct dead_letters_state *state)
{
	uvarint_append(b, state->last_id);
	uvarint_append(b, state->discarded);
	uvarint_append(b, state->copied_id);
}

bool archive_dead_counters_decode(struct slice text, struct dead_letters_state *out)
{
	*out = (struct dead_letters_state) { 0 };
	return uvarint_take(&text, &out->last_id) == OK && uvarint_take(&text, &out->discarded) == OK &&
	       uvarint_take(&text, &out->copied_id) == OK && text.n == 0;
}

void archive_dead_letter_encode(struct buf *b, const struct archive_dead_letter *a)
{
	const struct dead_letter *l = &a->letter;
	const uint64_t flags =
		(a->is_message_live ? DEAD_FLAG_MESSAGE_LIVE : 0u) | (l->is_id_reused ? DEAD_FLAG_ID_REUSED : 0u);
	const uint64_t fields[FIELD_COUNT] = { l->id, l->seq, a->order, l->cause, (uint64_t)l->time_ns,
		(uint64_t)l->resent_ns, l->deliveries, l->resends, flags, l->group.n, l->reason.n };
	for (size_t i = 0; i < FIELD_COUNT; i++) uvarint_append(b, fields[i]);
	buf_append_slice(b, l->group);
	buf_append_slice(b, l->reason);
}

bool archive_dead_letter_take(struct slice *in, struct archive_dead_letter *out)
{
	static const struct {
		uint64_t min, max;
	} bounds[FIELD_COUNT] = {
		[FIELD_ID] = { 1, INT64_MAX },
		[FIELD_SEQ] = { 1, UINT64_MAX },
		[FIELD_ORDER] = { 1, INT64_MAX },
		[FIELD_CAUSE] = { DEAD_NONE + 1, DEAD_CAUSE_COUNT - 1 },
		[FIELD_TIME] = { 0, INT64_MAX },
		[FIELD_RESENT_TIME] = { 0, INT64_MAX },
		[FIELD_DELIVERIES] = { 0, UINT32_MAX },
		[FIELD_RESENDS] = { 0, UINT32_MAX },
		[FIELD_FLAGS] = { 0, DEAD_FLAG_MESSAGE_LIVE | DEAD_FLAG_ID_REUSED },
		[FIELD_GROUP_BYTES] = { 0, UINT8_MAX },
		[FIELD_REASON_BYTES] = { 0, DEAD_REASON_BYTES_MAX },
	};
	uint64_t f[FIELD_COUNT];
	for (size_t i = 0; i < FIELD_COUNT; i++)
		if (uvarint_take(in, &f[i]) != OK || f[i] < bounds[i].min || f[i] > bounds[i].max) return false;
	size_t group_n = f[FIELD_GROUP_BYTES], reason_n = f[FIELD_REASON_BYTES];
	if (in->n < group_n + reason_n) return false;
	*out = (struct archive_dead_letter) { .order = f[FIELD_ORDER],
		.is_message_live = (f[FIELD_FLAGS] & DEAD_FLAG_MESSAGE_LIVE) != 0 };
	out->letter = (struct dead_letter) { .id = f[FIELD_ID],
		.seq = f[FIELD_SEQ],
		.cause = (enum dead_cause)f[FIELD_CAUSE],
		.time_ns = (int64_t)f[FIELD_TIME],
		.resent_ns = (int64_t)f[FIELD_RESENT_TIME],
		.deliveries = (uint32_t)f[FIELD_DELIVERIES],
		.resends = (uint32_t)f[FIELD_RESENDS],
		.group = slice_first(*in, group_n),
		.reason = slice_of(in->p + group_n, reason_n),
		.is_id_reused = (f[FIELD_FLAGS] & DEAD_FLAG_ID_REUSED) != 0 };
	*in = slice_from(*in, group_n + reason_n);
	if (out->letter.cause == DEAD_SCHEMA) return group_n == 0 && !out->letter.resent_ns && !out->is_message_live;
	return group_n > 0 && slice_find(out->letter.group, '\0') < 0;
}

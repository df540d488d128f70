/* SPDX-License-Identifier: Apache-2.0 */
/* The position of a copy, and the shared messages of two streams without a common epoch. A writer is a stream from the end of its last copying on. A copy stores the writer of
 * its origin with its position, as an origin position, and keeps both after a promotion. */
#include "region_internal.h"

enum position_word { WORD_WRITER, WORD_ORDER, WORD_ORIGIN_LAST, WORD_CURRENT, WORD_WHOLE, WORD_GROUP };

struct copy_position copy_position_get(const struct stream *s)
{
	const struct origin_note note = stream_origin_note(s, REGION_ORIGIN);
	return (struct copy_position) { .through = stream_origin(s, REGION_ORIGIN).position,
		.writer = note.words[WORD_WRITER],
		.order = note.words[WORD_ORDER],
		.origin_last = note.words[WORD_ORIGIN_LAST],
		.origin_group = note.words[WORD_GROUP],
		.current_ns = (int64_t)note.words[WORD_CURRENT],
		.is_whole = note.words[WORD_WHOLE] != 0,
		.epochs = note.epochs };
}

void copy_position_propose(struct stream *s, const struct copy_position *p, struct stream_req *r)
{
	const struct origin_request request = { .op = ORIGIN_WRITE,
		.origin = REGION_ORIGIN,
		.to = { 1, p->through },
		.mode = p->through >= stream_inflight_last_seq(s) ? ORIGIN_MIRRORS : ORIGIN_COPIES,
		.note = { { [WORD_WRITER] = p->writer,
				  [WORD_ORDER] = p->order,
				  [WORD_ORIGIN_LAST] = p->origin_last,
				  [WORD_CURRENT] = (uint64_t)p->current_ns,
				  [WORD_WHOLE] = p->is_whole,
				  [WORD_GROUP] = p->origin_group },
			p->epochs } };
	stream_origin_end(s, &request, r);
}

struct history history_get(const struct stream *s)
{
	const struct copy_position p = copy_position_get(s);
	struct stream_state state;
	uint8_t identity[24];
	stream_state(s, &state);
	le64_put(identity, (uint64_t)stream_created_ns(s));
	le64_put(identity + 8, p.writer);
	le64_put(identity + 16, p.through);
	return (struct history) { hash_bytes(identity, sizeof identity, 0) | 1, state.last_seq, p.writer, p.through };
}

uint64_t history_common(const struct history *a, const struct history *b)
{
	const uint64_t of_a[][2] = { { a->own, a->last }, { a->copied, a->copied_through } };
	const uint64_t of_b[][2] = { { b->own, b->last }, { b->copied, b->copied_through } };
	uint64_t common = 0;
	for (size_t i = 0; i < COUNT_OF(of_a); i++)
		for (size_t k = 0; k < COUNT_OF(of_b); k++)
			if (of_a[i][0] == of_b[k][0]) common = u64_max(common, u64_min(of_a[i][1], of_b[k][1]));
	return u64_min(common, u64_min(a->last, b->last));
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "state/ahead.h"

void ahead_deinit(struct ahead *a)
{
	seq_set_deinit(&a->taken);
	*a = (struct ahead) { 0 };
}

void ahead_advance(struct ahead *a, uint64_t position)
{
	if (a->highest_sseq == 0) return;
	seq_set_remove_through(&a->taken, position);
	if (a->highest_sseq > position) return;
	ASSERT(a->taken.count == 0);
	a->highest_sseq = 0;
}

static uint64_t mask_through(const void *last, uint64_t first)
{
	const uint64_t seq = *(const uint64_t *)last;
	return seq < first ? 0 : UINT64_MAX >> (63 - u64_min(seq - first, 63));
}

void ahead_limit(struct ahead *a, uint64_t seq)
{
	if (a->highest_sseq > seq) seq_set_keep(&a->taken, mask_through, &seq);
	a->highest_sseq = u64_min(a->highest_sseq, seq);
	for (size_t i = 0; i < LANE_LAST; i++) a->lane_sseq[i] = u64_min(a->lane_sseq[i], seq);
}

void ahead_encode_head(const struct ahead *a, struct buf *b)
{
	buf_append_le64(b, a->highest_sseq);
	buf_append_le64(b, a->unmatched_sseq);
	for (size_t i = 0; i < LANE_LAST; i++) buf_append_le64(b, a->lane_sseq[i]);
}

bool ahead_encode(const struct ahead *a, struct buf *b, uint64_t *at, size_t bytes_max)
{
	const size_t before = b->n;
	const bool is_first = *at == 0;
	if (a->highest_sseq == 0) return false;
	ahead_encode_head(a, b);
	if (seq_set_encode(&a->taken, b, at, bytes_max)) return true;
	*at = UINT64_MAX;
	if (!is_first) b->n = before;
	return is_first;
}

enum err ahead_decode(struct ahead *a, struct slice part)
{
	if (part.n < AHEAD_HEAD_BYTES || le64_get(part.p) == UINT64_MAX) return ERR_CORRUPT;
	a->highest_sseq = u64_max(a->highest_sseq, le64_get(part.p));
	a->unmatched_sseq = u64_max(a->unmatched_sseq, le64_get(part.p + 8));
	for (size_t i = 0; i < LANE_LAST; i++)
		a->lane_sseq[i] = u64_max(a->lane_sseq[i], u64_min(le64_get(part.p + 16 + 8 * i), a->highest_sseq));
	if (part.n == AHEAD_HEAD_BYTES) return OK;

	const enum err e = seq_set_decode(&a->taken, slice_from(part, AHEAD_HEAD_BYTES));
	if (e == OK && !seq_set_has(&a->taken, 0) && !seq_set_next(&a->taken, a->highest_sseq + 1)) return OK;
	ahead_deinit(a);
	return ERR_CORRUPT;
}

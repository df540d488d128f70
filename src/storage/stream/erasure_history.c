/* SPDX-License-Identifier: Apache-2.0 */
/* The value `eh` of the state store is `u64 after_index`, then the rows. */
#include "machine.h"

enum { HISTORY_ROW_BYTES = 16, HISTORY_ROWS_DROPPED = 1024 };

void erasure_history_deinit(struct erasure_history *h) { buf_deinit(&h->rows); }

void erasure_history_add(struct erasure_history *h, uint64_t index, uint64_t seq)
{
	if (h->rows.n / HISTORY_ROW_BYTES >= ERASURE_HISTORY_MIN + HISTORY_ROWS_DROPPED) {
		const size_t dropped_bytes = (size_t)HISTORY_ROWS_DROPPED * HISTORY_ROW_BYTES;
		h->after_index = u64_max(h->after_index, le64_get(h->rows.p + dropped_bytes - HISTORY_ROW_BYTES));
		buf_consume(&h->rows, dropped_bytes);
	}
	buf_append_le64(&h->rows, index);
	buf_append_le64(&h->rows, seq);
	h->is_captured = h->is_stored = false;
}

void erasure_history_begin_after(struct erasure_history *h, uint64_t index)
{
	erasure_history_deinit(h);
	*h = (struct erasure_history) { .after_index = index };
}

bool erasure_history_since(const struct erasure_history *h, uint64_t index, struct erasures *out)
{
	for (size_t at = 0; at < h->rows.n; at += HISTORY_ROW_BYTES) {
		const uint64_t seq = le64_get(h->rows.p + at + 8);
		if (le64_get(h->rows.p + at) > index) erasures_add(out, seq, seq);
	}
	return index >= h->after_index;
}

void erasure_history_capture(struct erasure_history *h, struct state_batch *batch)
{
	struct buf value = { 0 };
	if (h->is_stored) return;
	buf_append_le64(&value, h->after_index);
	buf_append_slice(&value, buf_slice(&h->rows));
	state_batch_put(batch, SLICE(ERASURE_HISTORY_KEY), buf_slice(&value));
	h->is_captured = true;
	buf_deinit(&value);
}

void erasure_history_checkpointed(struct erasure_history *h) { h->is_stored |= h->is_captured; }

enum err erasure_history_restore(struct erasure_history *h, struct slice value)
{
	if (value.n % HISTORY_ROW_BYTES != 8) return ERR_CORRUPT;
	for (size_t at = 8; at < value.n; at += HISTORY_ROW_BYTES)
		if (le64_get(value.p + at + 8) == 0) return ERR_CORRUPT;
	erasure_history_begin_after(h, le64_get(value.p));
	buf_append_slice(&h->rows, slice_from(value, 8));
	h->is_stored = true;
	return OK;
}

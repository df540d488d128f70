/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes and checks the requests of sources. The log of the state has their inputs in the same form. */
#include "state.h"

bool window_words_take(struct slice *bytes, uint64_t *words, size_t count)
{
	if (bytes->n < count * sizeof *words) return false;
	for (size_t i = 0; i < count; i++) words[i] = le64_get(bytes->p + i * sizeof *words);
	*bytes = slice_from(*bytes, count * sizeof *words);
	return true;
}

void window_input_encode(struct buf *to, const struct window_input *in)
{
	buf_append_le64(to, in->position);
	buf_append_le64(to, in->stored_ns > 0 ? (uint64_t)in->stored_ns : 0);
	buf_append_byte(to, (uint8_t)in->verdict);
	if (in->verdict == VERDICT_FOLDED) buf_append_slice(to, in->encoded);
}

bool window_input_take(struct aggregate *a, struct slice *bytes, struct window_input *out)
{
	uint64_t words[2];
	if (!window_words_take(bytes, words, COUNT_OF(words)) || words[1] > INT64_MAX || bytes->n == 0 ||
		bytes->p[0] >= VERDICT_KINDS)
		return false;
	*out = (struct window_input) {
		.position = words[0], .stored_ns = (int64_t)words[1], .verdict = (enum window_verdict)bytes->p[0]
	};
	const struct slice rest = *bytes = slice_from(*bytes, 1);
	if (out->verdict == VERDICT_FOLDED && !aggregate_row_take(a, bytes, &out->row)) return false;
	out->encoded = slice_first(rest, rest.n - bytes->n);
	return true;
}

void window_batch_encode(struct buf *to, const struct window_batch *b)
{
	buf_append_le64(to, b->generation);
	buf_append_le64(to, b->floor);
	buf_append_le64(to, b->ended_seq);
	buf_append_le64(to, b->is_resent);
}

bool window_batch_take(struct slice *bytes, struct window_batch *out)
{
	uint64_t words[4];
	if (!window_words_take(bytes, words, COUNT_OF(words)) || words[3] > 1) return false;
	*out = (struct window_batch) { words[0], words[1], words[2], words[3] == 1 };
	return true;
}

#define HOPS_HAS_EPOCHS ((uint64_t)1 << 63) /* they follow the batch */

void window_request_encode(struct buf *to, const struct window_request *q)
{
	buf_append_le64(to, q->group);
	buf_append_le64(to, q->partition_count);
	buf_append_le64(to, (uint64_t)q->clock_ns);
	buf_append_le64(to, (uint64_t)q->progress_ns);
	buf_append_le64(to, q->hops | (q->epochs.count ? HOPS_HAS_EPOCHS : 0));
	window_batch_encode(to, &q->batch);
	if (q->epochs.count) epochs_encode(to, &q->epochs);
}

bool window_request_take(struct slice *bytes, struct window_request *out)
{
	uint64_t words[5];
	if (!window_words_take(bytes, words, COUNT_OF(words)) || words[2] > INT64_MAX || words[3] > INT64_MAX)
		return false;
	*out = (struct window_request) { .group = words[0],
		.partition_count = words[1],
		.clock_ns = (int64_t)words[2],
		.progress_ns = (int64_t)words[3],
		.hops = words[4] & ~HOPS_HAS_EPOCHS };
	return window_batch_take(bytes, &out->batch) &&
	       (!(words[4] & HOPS_HAS_EPOCHS) || (epochs_take(bytes, &out->epochs) && out->epochs.count));
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Lists of epochs as plain data: their comparison and their format. */
#include "thebes/stream/epochs.h"

#include <jansson.h>

#include "thebes/base/text.h"
#include "thebes/json_writer.h"

/* ---- comparing ---- */

static uint64_t epochs_count_begun(const struct epochs *e)
{
	uint64_t count = e->count;
	while (count && e->at[count - 1].first_seq > e->last_seq) count--;
	return count;
}

static uint64_t epochs_end_of(const struct epochs *e, uint64_t index)
{
	return index + 1 < e->count ? u64_min(e->at[index + 1].first_seq - 1, e->last_seq) : e->last_seq;
}

/* The lists have no epoch in common. So `other` lacks each epoch of `e` that began after its own oldest one, or after its
 * last message if it has none. Returns the sequence before the first such epoch. */
static uint64_t epochs_bound_by_time(const struct epochs *e, const struct epochs *other)
{
	const int64_t known_ns = epochs_count_begun(other) ? other->at[0].began_ns : other->last_ns;
	for (uint64_t i = 0; known_ns && i < e->count; i++)
		if (e->at[i].began_ns > known_ns) return e->at[i].first_seq - 1;
	return UINT64_MAX;
}

struct epochs_match epochs_compare(const struct epochs *a, const struct epochs *b)
{
	const uint64_t shorter_seq = u64_min(a->last_seq, b->last_seq), b_count = epochs_count_begun(b);
	struct epochs_match match = { 0 };
	for (uint64_t i = epochs_count_begun(a); i-- > 0 && !match.is_proven;)
		for (uint64_t k = 0; k < b_count && !match.is_proven; k++) {
			match.is_proven = a->at[i].id == b->at[k].id;
			match.shared_seq = u64_min(epochs_end_of(a, i), epochs_end_of(b, k));
		}
	if (!match.is_proven)
		match.shared_seq =
			u64_min(shorter_seq, u64_min(epochs_bound_by_time(a, b), epochs_bound_by_time(b, a)));
	match.has_diverged = match.shared_seq < shorter_seq;
	return match;
}

uint64_t epochs_count_skipped(const struct epochs *e, uint64_t first, uint64_t last)
{
	uint64_t count = 0;
	for (uint64_t i = 0; i < e->count; i++) {
		const uint64_t from = u64_max(first, e->at[i].first_seq), to = u64_min(last, epochs_end_of(e, i));
		if (epoch_is_skip(&e->at[i]) && from <= to) count += to - from + 1;
	}
	return count;
}

bool epochs_have_same_list(const struct epochs *a, const struct epochs *b)
{
	return a->count == b->count && memcmp(a->at, b->at, a->count * sizeof *a->at) == 0;
}

/* ---- positions without a list ---- */

const struct epoch *epochs_find(const struct epochs *e, uint64_t seq)
{
	uint64_t count = seq <= e->last_seq ? e->count : 0;
	while (count && e->at[count - 1].first_seq > seq) count--;
	return count ? &e->at[count - 1] : NULL;
}

uint64_t epochs_first_seq_after(const struct epochs *e, int64_t time_ns)
{
	for (const struct epoch *at = e->at; at < e->at + e->count; at++)
		if (at->began_ns > time_ns) return at->first_seq;
	return e->last_seq + 1;
}

static uint64_t epoch_stamp(const struct epoch *e) { return e->began_ns > 0 ? (uint64_t)e->began_ns / MILLIS(1) : 0; }

uint64_t epochs_stamp_of(const struct epochs *e, uint64_t position)
{
	const struct epoch *before = position ? epochs_find(e, position - 1) : NULL;
	return before ? epoch_stamp(before) : 0;
}

/* An epoch that the list lacks is either older than the list, or lost. In both cases the reader has none that began later. */
uint64_t epochs_check_position(const struct epochs *e, uint64_t position, uint64_t stamp)
{
	if (stamp == 0 || stamp > INT64_MAX / MILLIS(1) || e->count == 0) return position;
	for (uint64_t i = e->count; i-- > 0;)
		if (epoch_stamp(&e->at[i]) == stamp) return u64_min(position, epochs_end_of(e, i) + 1);
	return u64_min(position, epochs_first_seq_after(e, (int64_t)(stamp * MILLIS(1))));
}

/* ---- changing ---- */

static void epochs_drop_from(struct epochs *e, uint64_t seq)
{
	while (e->count && e->at[e->count - 1].first_seq >= seq) e->at[--e->count] = (struct epoch) { 0 };
}

void epochs_add(struct epochs *e, struct epoch next)
{
	if (next.id == epochs_newest_id(e)) return;
	epochs_drop_from(e, next.first_seq);
	if (e->count == EPOCHS_MAX) memmove(e->at, e->at + 1, --e->count * sizeof *e->at);
	e->at[e->count++] = next;
}

void epochs_cut(struct epochs *e, uint64_t last_seq)
{
	e->last_seq = last_seq;
	if (last_seq < UINT64_MAX) epochs_drop_from(e, last_seq + 1);
}

/* ---- the format ---- */

void epochs_encode(struct buf *b, const struct epochs *e)
{
	buf_append_byte(b, (uint8_t)e->count);
	buf_append_le64(b, e->last_seq);
	buf_append_le64(b, (uint64_t)e->last_ns);
	for (const struct epoch *at = e->at; at < e->at + e->count; at++) {
		buf_append_le64(b, at->id);
		buf_append_le64(b, at->first_seq);
		buf_append_le64(b, (uint64_t)at->began_ns);
	}
}

bool epochs_take(struct slice *in, struct epochs *out)
{
	*out = (struct epochs) { 0 };
	if (in->n < EPOCHS_HEAD_BYTES || in->p[0] > EPOCHS_MAX) return false;
	const size_t bytes = EPOCHS_HEAD_BYTES + (size_t)in->p[0] * EPOCH_BYTES;
	if (in->n < bytes) return false;
	struct epochs e = { .last_seq = le64_get(in->p + 1), .last_ns = (int64_t)le64_get(in->p + 9) };
	for (const uint8_t *p = in->p + EPOCHS_HEAD_BYTES; p < in->p + bytes; p += EPOCH_BYTES) {
		const struct epoch next = { le64_get(p), le64_get(p + 8), (int64_t)le64_get(p + 16) };
		if (next.id == 0 || next.first_seq <= (e.count ? e.at[e.count - 1].first_seq : 0)) return false;
		e.at[e.count++] = next;
	}
	*out = e;
	*in = slice_from(*in, bytes);
	return true;
}

void epochs_print(struct buf *b, const struct epochs *e)
{
	struct buf bytes = { 0 };
	epochs_encode(&bytes, e);
	base64_encode(b, buf_slice(&bytes));
	buf_deinit(&bytes);
}

bool epochs_parse(struct slice text, struct epochs *out)
{
	struct buf bytes = { 0 };
	const bool is_decoded = text.n <= 2 * (size_t)EPOCHS_BYTES_MAX && base64_decode(&bytes, text);
	struct slice in = buf_slice(&bytes);
	const bool is_valid = is_decoded && epochs_take(&in, out) && in.n == 0;
	if (!is_valid) *out = (struct epochs) { 0 };
	buf_deinit(&bytes);
	return is_valid;
}

void epochs_put(struct buf *b, const char *key, const struct epochs *e)
{
	struct buf bytes = { 0 };
	epochs_encode(&bytes, e);
	json_put_base64(b, key, buf_slice(&bytes));
	buf_deinit(&bytes);
}

bool epochs_get(const json_t *object, const char *key, struct epochs *out)
{
	const json_t *member = json_object_get(object, key);
	return epochs_parse(slice_of_str(json_string_value(member)), out) || !member;
}

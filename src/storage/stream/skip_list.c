/* SPDX-License-Identifier: Apache-2.0 */
/* The list of skipped sequences and of labels, and its format. */
#include "skip_list.h"

void skip_list_deinit(struct skip_list *l)
{
	mem_free(l->labels);
	mem_free(l->ranges);
	*l = (struct skip_list) { 0 };
}

bool skip_list_has_label(const struct skip_list *l, uint64_t label)
{
	for (uint32_t i = 0; i < l->label_count; i++)
		if (l->labels[i] == label) return true;
	return false;
}

static void skip_list_add_label(struct skip_list *l, uint64_t label)
{
	if (skip_list_has_label(l, label)) return;
	l->labels = mem_realloc(l->labels, ((size_t)l->label_count + 1) * sizeof *l->labels);
	l->labels[l->label_count++] = label;
	if (l->label_count > SKIP_LIST_MAX) memmove(l->labels, l->labels + 1, --l->label_count * sizeof *l->labels);
}

void skip_list_add_range(struct skip_list *l, struct stream_range range)
{
	ASSERT(range.first > 0 && range.first <= range.last && range.last < UINT64_MAX);
	l->ranges = mem_realloc(l->ranges, ((size_t)l->range_count + 1) * sizeof *l->ranges);
	uint32_t from = 0;
	while (from < l->range_count && l->ranges[from].last + 1 < range.first) from++;
	uint32_t to = from;
	for (; to < l->range_count && l->ranges[to].first <= range.last + 1; to++) {
		range.first = u64_min(range.first, l->ranges[to].first);
		range.last = u64_max(range.last, l->ranges[to].last);
	}
	memmove(l->ranges + from + 1, l->ranges + to, (l->range_count - to) * sizeof *l->ranges);
	l->ranges[from] = range;
	l->range_count = l->range_count - (to - from) + 1;
	if (l->range_count > SKIP_LIST_MAX) memmove(l->ranges, l->ranges + 1, --l->range_count * sizeof *l->ranges);
}

void skip_list_cut(struct skip_list *l, uint64_t last_seq)
{
	while (l->range_count && l->ranges[l->range_count - 1].first > last_seq) l->range_count--;
	if (l->range_count) l->ranges[l->range_count - 1].last = u64_min(l->ranges[l->range_count - 1].last, last_seq);
}

uint64_t skip_list_count(const struct skip_list *l, uint64_t first, uint64_t last)
{
	uint64_t count = 0;
	for (uint32_t i = 0; i < l->range_count; i++) {
		const uint64_t from = u64_max(first, l->ranges[i].first), to = u64_min(last, l->ranges[i].last);
		if (from <= to) count += to - from + 1;
	}
	return count;
}

/* ---- the format ---- */

void skip_list_encode(struct buf *b, const struct skip_list *l)
{
	buf_append_le64(b, (uint64_t)l->skipped_ns);
	buf_append_le32(b, l->label_count);
	buf_append_le32(b, l->range_count);
	for (uint32_t i = 0; i < l->label_count; i++) buf_append_le64(b, l->labels[i]);
	for (uint32_t i = 0; i < l->range_count; i++) {
		buf_append_le64(b, l->ranges[i].first);
		buf_append_le64(b, l->ranges[i].last);
	}
}

static size_t skip_list_ranges_at(struct slice bytes)
{
	return SKIP_LIST_HEAD_BYTES + le32_get(bytes.p + 8) * sizeof(uint64_t);
}

bool skip_list_is_whole(struct slice bytes)
{
	if (bytes.n < SKIP_LIST_HEAD_BYTES) return false;
	const size_t label_count = le32_get(bytes.p + 8), range_count = le32_get(bytes.p + 12);
	if (label_count > SKIP_LIST_MAX || range_count > SKIP_LIST_MAX ||
		bytes.n != skip_list_ranges_at(bytes) + range_count * SKIP_RANGE_BYTES)
		return false;
	for (size_t at = skip_list_ranges_at(bytes); at < bytes.n; at += SKIP_RANGE_BYTES) {
		const uint64_t first = le64_get(bytes.p + at), last = le64_get(bytes.p + at + 8);
		if (first == 0 || first > last || last == UINT64_MAX) return false;
	}
	return true;
}

bool skip_list_add_encoded(struct skip_list *l, struct slice bytes)
{
	if (!skip_list_is_whole(bytes)) return false;
	if (le64_get(bytes.p)) l->skipped_ns = (int64_t)le64_get(bytes.p);
	size_t at = SKIP_LIST_HEAD_BYTES;
	for (; at < skip_list_ranges_at(bytes); at += sizeof(uint64_t)) skip_list_add_label(l, le64_get(bytes.p + at));
	for (; at < bytes.n; at += SKIP_RANGE_BYTES)
		skip_list_add_range(l, (struct stream_range) { le64_get(bytes.p + at), le64_get(bytes.p + at + 8) });
	return true;
}

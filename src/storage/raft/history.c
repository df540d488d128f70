/* SPDX-License-Identifier: Apache-2.0 */
#include "history.h"

struct history_mark history_mark_at(struct slice marks, size_t position)
{
	ASSERT(position < history_mark_count(marks));
	const uint8_t *p = marks.p + position * HISTORY_MARK_BYTES;
	return (struct history_mark) { le64_get(p), le64_get(p + 8), le64_get(p + 16) };
}

struct history_mark history_last_mark(struct slice marks)
{
	return marks.n ? history_mark_at(marks, history_mark_count(marks) - 1) : (struct history_mark) { 0 };
}

void history_mark_add(struct buf *marks, struct history_mark mark)
{
	buf_append_le64(marks, mark.index);
	buf_append_le64(marks, mark.term);
	buf_append_le64(marks, mark.id);
}

bool history_is_valid(const struct history *h)
{
	struct history_mark before = { 0 };
	if (h->marks.n % HISTORY_MARK_BYTES) return false;
	for (size_t i = 0; i < history_mark_count(h->marks); i++) {
		const struct history_mark mark = history_mark_at(h->marks, i);
		if (mark.index <= before.index || mark.term <= before.term) return false;
		before = mark;
	}
	return before.index <= h->last;
}

struct history_mark history_find(const struct history *h, uint64_t index)
{
	for (size_t i = index <= h->last ? history_mark_count(h->marks) : 0; i > 0; i--) {
		const struct history_mark mark = history_mark_at(h->marks, i - 1);
		if (mark.index <= index) return mark;
	}
	return (struct history_mark) { 0 };
}

/* Returns true if no entry before the first mark of `h` can have this term. */
static bool history_begins_before(const struct history *h, uint64_t term)
{
	if (h->marks.n == 0) return false;
	const struct history_mark first = history_mark_at(h->marks, 0);
	return term > first.term || (term == first.term && first.id);
}

bool histories_differ(const struct history *a, const struct history *b, uint64_t index)
{
	index = u64_min(index, u64_min(a->last, b->last));
	const struct history_mark in_a = history_find(a, index), in_b = history_find(b, index);
	if (!in_a.term) return history_begins_before(a, in_b.term);
	if (!in_b.term) return history_begins_before(b, in_a.term);
	return in_a.term != in_b.term || (in_a.id && in_b.id && in_a.id != in_b.id);
}

static uint64_t history_term_end(const struct history *h, size_t position)
{
	return position + 1 < history_mark_count(h->marks) ? history_mark_at(h->marks, position + 1).index - 1
							   : h->last;
}

/* Returns the position of the term's mark, or the number of marks. */
static size_t history_term_position(const struct history *h, uint64_t term)
{
	size_t i = 0;
	while (i < history_mark_count(h->marks) && history_mark_at(h->marks, i).term != term) i++;
	return i;
}

uint64_t histories_shared_index(const struct history *a, const struct history *b)
{
	for (size_t i = history_mark_count(a->marks); i > 0; i--) {
		const struct history_mark mark = history_mark_at(a->marks, i - 1);
		const size_t k = history_term_position(b, mark.term);
		if (mark.id && k < history_mark_count(b->marks) && history_mark_at(b->marks, k).id == mark.id)
			return u64_min(history_term_end(a, i - 1), history_term_end(b, k));
	}
	return 0;
}

uint64_t histories_repeated_term(const struct history *a, const struct history *b)
{
	for (size_t i = 0; i < history_mark_count(a->marks); i++) {
		const struct history_mark mark = history_mark_at(a->marks, i);
		const size_t k = history_term_position(b, mark.term);
		const uint64_t other = k < history_mark_count(b->marks) ? history_mark_at(b->marks, k).id : 0;
		if (mark.id && other && mark.id != other) return mark.index;
	}
	return 0;
}

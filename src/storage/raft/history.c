/* SPDX-License-Identifier: Apache-2.0 */
#include "history.h"

struct term_start term_start_at(struct slice term_starts, size_t position)
{
	ASSERT(position < term_start_count(term_starts));
	const uint8_t *p = term_starts.p + position * HISTORY_TERM_START_BYTES;
	return (struct term_start) { le64_get(p), le64_get(p + 8), le64_get(p + 16) };
}

struct term_start history_last_term_start(struct slice term_starts)
{
	return term_starts.n ? term_start_at(term_starts, term_start_count(term_starts) - 1)
			     : (struct term_start) { 0 };
}

void term_start_add(struct buf *term_starts, struct term_start term_start)
{
	buf_append_le64(term_starts, term_start.index);
	buf_append_le64(term_starts, term_start.term);
	buf_append_le64(term_starts, term_start.id);
}

bool history_is_valid(const struct history *h)
{
	struct term_start before = { 0 };
	if (h->term_starts.n % HISTORY_TERM_START_BYTES) return false;
	for (size_t i = 0; i < term_start_count(h->term_starts); i++) {
		const struct term_start term_start = term_start_at(h->term_starts, i);
		if (term_start.index <= before.index || term_start.term <= before.term) return false;
		before = term_start;
	}
	return before.index <= h->last;
}

struct term_start history_find(const struct history *h, uint64_t index)
{
	for (size_t i = index <= h->last ? term_start_count(h->term_starts) : 0; i > 0; i--) {
		const struct term_start term_start = term_start_at(h->term_starts, i - 1);
		if (term_start.index <= index) return term_start;
	}
	return (struct term_start) { 0 };
}

/* Returns true if no entry before the first term start of `h` can have this term. */
static bool history_begins_before(const struct history *h, uint64_t term)
{
	if (h->term_starts.n == 0) return false;
	const struct term_start first = term_start_at(h->term_starts, 0);
	return term > first.term || (term == first.term && first.id);
}

bool histories_differ(const struct history *a, const struct history *b, uint64_t index)
{
	index = u64_min(index, u64_min(a->last, b->last));
	const struct term_start in_a = history_find(a, index), in_b = history_find(b, index);
	if (!in_a.term) return history_begins_before(a, in_b.term);
	if (!in_b.term) return history_begins_before(b, in_a.term);
	return in_a.term != in_b.term || (in_a.id && in_b.id && in_a.id != in_b.id);
}

static uint64_t history_term_end(const struct history *h, size_t position)
{
	return position + 1 < term_start_count(h->term_starts) ? term_start_at(h->term_starts, position + 1).index - 1
							       : h->last;
}

/* Returns the position of the term in the list, or the length of the list. */
static size_t history_term_position(const struct history *h, uint64_t term)
{
	size_t i = 0;
	while (i < term_start_count(h->term_starts) && term_start_at(h->term_starts, i).term != term) i++;
	return i;
}

uint64_t histories_shared_index(const struct history *a, const struct history *b)
{
	for (size_t i = term_start_count(a->term_starts); i > 0; i--) {
		const struct term_start term_start = term_start_at(a->term_starts, i - 1);
		const size_t k = history_term_position(b, term_start.term);
		if (term_start.id && k < term_start_count(b->term_starts) &&
			term_start_at(b->term_starts, k).id == term_start.id)
			return u64_min(history_term_end(a, i - 1), history_term_end(b, k));
	}
	return 0;
}

uint64_t histories_repeated_term(const struct history *a, const struct history *b)
{
	for (size_t i = 0; i < term_start_count(a->term_starts); i++) {
		const struct term_start term_start = term_start_at(a->term_starts, i);
		const size_t k = history_term_position(b, term_start.term);
		const uint64_t other = k < term_start_count(b->term_starts) ? term_start_at(b->term_starts, k).id : 0;
		if (term_start.id && other && term_start.id != other) return term_start.index;
	}
	return 0;
}

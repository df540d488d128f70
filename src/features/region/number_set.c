/* SPDX-License-Identifier: Apache-2.0 */
#include "number_set.h"

#include <stdlib.h>

enum { PAIR_BYTES = 16 };

void number_set_deinit(struct number_set *m)
{
	buf_deinit(&m->pairs);
	m->count = 0;
}

static int by_number(const void *a, const void *b)
{
	uint64_t x = le64_get(a), y = le64_get(b);
	return x < y ? -1 : x > y;
}

void numbers_sort(struct buf *numbers)
{
	if (numbers->n) qsort(numbers->p, numbers->n / 8, 8, by_number);
}

/* Returns the offset of the first pair whose index is not below `word`. */
static size_t number_set_search(const struct number_set *m, uint64_t word)
{
	size_t low = 0, high = m->pairs.n / PAIR_BYTES;
	while (low < high) {
		size_t middle = low + (high - low) / 2;
		if (le64_get(m->pairs.p + middle * PAIR_BYTES) < word)
			low = middle + 1;
		else
			high = middle;
	}
	return low * PAIR_BYTES;
}

/* No word of the set is above that of the number. */
static void number_set_append(struct number_set *m, uint64_t number)
{
	uint64_t bit = (uint64_t)1 << number % 64;
	if (m->pairs.n == 0 || le64_get(m->pairs.p + m->pairs.n - PAIR_BYTES) != number / 64) {
		ASSERT(m->pairs.n == 0 || le64_get(m->pairs.p + m->pairs.n - PAIR_BYTES) < number / 64);
		buf_append_le64(&m->pairs, number / 64);
		buf_append_le64(&m->pairs, 0);
	}
	uint8_t *mask = m->pairs.p + m->pairs.n - 8;
	m->count += !(le64_get(mask) & bit);
	le64_put(mask, le64_get(mask) | bit);
}

void number_set_add(struct number_set *m, struct buf *numbers)
{
	struct buf behind = { 0 };
	if (numbers->n == 0) return;
	numbers_sort(numbers);
	ASSERT(le64_get(numbers->p) > 0);
	size_t kept = number_set_search(m, le64_get(numbers->p) / 64);
	if (kept < m->pairs.n) buf_append(&behind, m->pairs.p + kept, m->pairs.n - kept);
	m->pairs.n = kept;
	struct slice rest = buf_slice(&behind);
	for (size_t at = 0; at < numbers->n; at += 8) {
		uint64_t number = le64_get(numbers->p + at);
		for (; rest.n && le64_get(rest.p) <= number / 64; rest = slice_from(rest, PAIR_BYTES))
			buf_append(&m->pairs, rest.p, PAIR_BYTES);
		number_set_append(m, number);
	}
	buf_append_slice(&m->pairs, rest);
	buf_deinit(&behind);
	buf_clear(numbers);
}

uint64_t number_set_next_word(const struct number_set *m, uint64_t *word)
{
	size_t at = number_set_search(m, *word);
	if (at == m->pairs.n) return 0;
	*word = le64_get(m->pairs.p + at);
	return le64_get(m->pairs.p + at + 8);
}

/* Returns the members of the pair at this offset that are not below `from`. */
static uint64_t number_set_mask_from(const struct number_set *m, size_t at, uint64_t from)
{
	uint64_t mask = le64_get(m->pairs.p + at + 8);
	return le64_get(m->pairs.p + at) == from / 64 ? mask & UINT64_MAX << from % 64 : mask;
}

uint64_t number_set_next(const struct number_set *m, uint64_t from)
{
	for (size_t at = number_set_search(m, from / 64); at < m->pairs.n; at += PAIR_BYTES) {
		uint64_t mask = number_set_mask_from(m, at, from);
		if (mask) return le64_get(m->pairs.p + at) * 64 + (uint64_t)__builtin_ctzll(mask);
	}
	return 0;
}

uint64_t number_set_count_from(const struct number_set *m, uint64_t from)
{
	uint64_t count = 0;
	for (size_t at = number_set_search(m, from / 64); at < m->pairs.n; at += PAIR_BYTES)
		count += (uint64_t)__builtin_popcountll(number_set_mask_from(m, at, from));
	return count;
}

size_t number_set_copy(const struct number_set *m, uint64_t from, uint64_t *out, size_t max)
{
	size_t count = 0;
	while (count < max && (out[count] = number_set_next(m, from)) != 0) from = out[count++] + 1;
	return count;
}

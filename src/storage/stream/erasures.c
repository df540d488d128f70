/* SPDX-License-Identifier: Apache-2.0 */
/* erasures — the sequences whose bytes have to leave the disk of this replica (S15). They are few as a rule, so this
 * is an array of ranges. A delete adds them, and the log removes them after it has erased them. */
#include "machine.h"

void erasures_deinit(struct erasures *e)
{
	array_deinit(e);
	*e = (struct erasures) { 0 };
}

/* Returns the position of the first range that ends at seq or behind it. */
static size_t position(const struct erasures *e, uint64_t seq)
{
	size_t low = 0, high = e->count;
	while (low < high) {
		size_t mid = low + (high - low) / 2;
		if (e->items[mid].last < seq)
			low = mid + 1;
		else
			high = mid;
	}
	return low;
}

/* Joins the two neighbouring ranges with the smallest distance. */
static void join_closest(struct erasures *e)
{
	size_t best = 0;
	for (size_t i = 1; i + 1 < e->count; i++)
		if (e->items[i + 1].first - e->items[i].last < e->items[best + 1].first - e->items[best].last) best = i;
	e->items[best].last = e->items[best + 1].last;
	array_remove(e, best + 1, 1);
}

void erasures_add(struct erasures *e, uint64_t first, uint64_t last)
{
	ASSERT(first > 0 && first <= last);
	size_t at = position(e, first > 1 ? first - 1 : first), n = 0;
	struct erasure r = { first, last };
	while (at + n < e->count && (last == UINT64_MAX || e->items[at + n].first <= last + 1)) {
		r.first = u64_min(r.first, e->items[at + n].first);
		r.last = u64_max(r.last, e->items[at + n].last);
		n++;
	}
	array_remove(e, at, n);
	array_insert(e, at, r);
	if (e->count > (e->max ? e->max : ERASURES_MAX)) join_closest(e);
}

void erasures_subtract(struct erasures *e, const struct erasures *removed)
{
	for (size_t i = 0; i < removed->count; i++) {
		const struct erasure *g = &removed->items[i];
		for (size_t at; (at = position(e, g->first)) < e->count && e->items[at].first <= g->last;) {
			struct erasure r = e->items[at];
			array_remove(e, at, 1);
			if (r.last > g->last) array_insert(e, at, (struct erasure) { g->last + 1, r.last });
			if (r.first < g->first) array_insert(e, at, (struct erasure) { r.first, g->first - 1 });
		}
	}
}

void erasures_copy(struct erasures *to, const struct erasures *from)
{
	array_deinit(to);
	*to = (struct erasures) { .count = from->count, .capacity = from->count, .max = from->max };
	if (from->count) to->items = mem_dup(from->items, from->count * sizeof *from->items);
}

uint64_t erasures_total(const struct erasures *e)
{
	uint64_t n = 0;
	for (size_t i = 0; i < e->count; i++) n += e->items[i].last - e->items[i].first + 1;
	return n;
}

uint64_t erasures_next(const struct erasures *e, uint64_t seq)
{
	size_t at = position(e, seq);
	return at < e->count ? u64_max(seq, e->items[at].first) : 0;
}

/* {first u64, last u64}… */
void erasures_capture(const struct erasures *e, struct state_batch *batch)
{
	struct buf value = { 0 };
	for (size_t i = 0; i < e->count; i++) {
		buf_append_le64(&value, e->items[i].first);
		buf_append_le64(&value, e->items[i].last);
	}
	if (value.n)
		state_batch_put(batch, SLICE("e"), buf_slice(&value));
	else
		state_batch_del(batch, SLICE("e"));
	buf_deinit(&value);
}

enum err erasures_restore(struct erasures *e, struct slice value)
{
	if (value.n == 0 || value.n % 16 || e->count) return ERR_CORRUPT;
	for (uint64_t before = 0; value.n; value = slice_from(value, 16)) {
		uint64_t first = le64_get(value.p), last = le64_get(value.p + 8);
		if (first <= before || first > last) return ERR_CORRUPT;
		erasures_add(e, first, last);
		before = last;
	}
	return OK;
}

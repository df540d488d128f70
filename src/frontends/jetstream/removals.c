/* SPDX-License-Identifier: Apache-2.0 */
/* Collects the removed messages of an archive as ranges of sequences. They arrive mostly in order. */
#include "backup/restore.h"

#include <stdlib.h>

enum { RANGES_MAX = 4 * 1024 * 1024 };

void removals_deinit(struct removals *r) { array_deinit(&r->ranges); }

enum err removals_add(struct removals *r, uint64_t first, uint64_t last)
{
	struct stream_removed *back = r->ranges.count ? &r->ranges.items[r->ranges.count - 1] : NULL;
	if (last < first) return OK;
	if (back && first >= back->first && first <= back->last + 1) {
		back->last = u64_max(back->last, last);
		return OK;
	}
	if (r->ranges.count == RANGES_MAX) return ERR_TOO_LARGE;
	array_push(&r->ranges, (struct stream_removed) { first, last });
	return OK;
}

enum err removals_add_bits(struct removals *r, uint64_t first, struct slice bits, uint64_t last)
{
	enum err e = OK;
	for (size_t i = 0; e == OK && i < 8 * bits.n && first + i <= last; i++)
		if (bits.p[i / 8] >> (i % 8) & 1) e = removals_add(r, first + i, first + i);
	return e;
}

static int by_first(const void *a, const void *b)
{
	uint64_t x = ((const struct stream_removed *)a)->first, y = ((const struct stream_removed *)b)->first;
	return x < y ? -1 : x > y;
}

const struct stream_removed *removals_finish(struct removals *r, size_t *count)
{
	size_t n = 0;
	if (r->ranges.count) qsort(r->ranges.items, r->ranges.count, sizeof *r->ranges.items, by_first);
	for (size_t i = 0; i < r->ranges.count; i++) {
		struct stream_removed *last = n ? &r->ranges.items[n - 1] : NULL, next = r->ranges.items[i];
		if (last && next.first <= last->last + 1)
			last->last = u64_max(last->last, next.last);
		else
			r->ranges.items[n++] = next;
	}
	*count = r->ranges.count = n;
	return r->ranges.items;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* sorted_map — items that the caller owns, in the order of their 64-bit keys: an array of sorted pages. A change moves
 * at most one page and the array of pages. Zeroed, it is empty; it may be moved by assignment. */
#ifndef THEBES_BASE_SORTED_MAP_H
#define THEBES_BASE_SORTED_MAP_H

#include "thebes/base.h"

struct sorted_map {
	struct sorted_page **pages; /* owned; none is empty */
	size_t page_count, page_cap;
	uint64_t count;
};

void sorted_map_deinit(struct sorted_map *m);                         /* does not free the items */
void sorted_map_put(struct sorted_map *m, uint64_t key, void *item);  /* inserts or replaces; item is not NULL */
void sorted_map_del(struct sorted_map *m, uint64_t key);              /* no effect if it is absent */
void *sorted_map_get(const struct sorted_map *m, uint64_t key);       /* NULL */
void *sorted_map_next(const struct sorted_map *m, uint64_t from);     /* with the lowest key >= from; NULL */
void *sorted_map_previous(const struct sorted_map *m, uint64_t upto); /* with the highest key <= upto; NULL */
uint64_t sorted_map_count_in(const struct sorted_map *m, uint64_t first, uint64_t last);
/* Returns the total size of the items with keys in that range. The pages cache their sums, so a map must always get the
 * same function, and the size of an item may change only with sorted_map_put. */
uint64_t sorted_map_sum_in(
	const struct sorted_map *m, uint64_t first, uint64_t last, uint64_t (*size_of)(const void *item));

#endif

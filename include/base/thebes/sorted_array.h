/* SPDX-License-Identifier: Apache-2.0 */
/* sorted_array — items that the caller owns, in the order of their byte strings, so that a page of a list is found by its
 * offset. A change moves the pointers behind it. As in a map, the key is part of the item. Zeroed, it is empty; it may be
 * moved by assignment. */
#ifndef THEBES_BASE_SORTED_ARRAY_H
#define THEBES_BASE_SORTED_ARRAY_H

#include "thebes/base.h"

struct sorted_array {
	void **items; /* owned array of borrowed items */
	size_t count, cap;
};

void sorted_array_deinit(struct sorted_array *a); /* does not free the items */
/* Inserts the item, or replaces the one with its key. */
void sorted_array_put(struct sorted_array *a, map_key_fn *key_of, void *item);
/* Has no effect if the item is absent, also if another one has its key. */
void sorted_array_del(struct sorted_array *a, map_key_fn *key_of, const void *item);
/* Replaces the content with the items of the map. */
void sorted_array_fill(struct sorted_array *a, const struct map *from);
/* Returns the number of items whose keys are below `key`. */
size_t sorted_array_position(const struct sorted_array *a, map_key_fn *key_of, struct slice key);
/* Returns the part whose keys begin with the prefix. It is borrowed until `a` changes, and must not be changed. */
struct sorted_array sorted_array_with_prefix(const struct sorted_array *a, map_key_fn *key_of, struct slice prefix);

#endif

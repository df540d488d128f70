/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/sorted_array.h"

#include <stdlib.h>

void sorted_array_deinit(struct sorted_array *a)
{
	mem_free(a->items);
	*a = (struct sorted_array) { 0 };
}

/* Returns the number of items below `key`; with `passes_prefixed`, plus those that begin with it. */
static size_t sorted_array_search(
	const struct sorted_array *a, map_key_fn *key_of, struct slice key, bool passes_prefixed)
{
	size_t low = 0, high = a->count;
	while (low < high) {
		const size_t middle = low + (high - low) / 2;
		const struct slice there = key_of(a->items[middle]);
		if (slice_cmp(there, key) < 0 || (passes_prefixed && slice_has_prefix(there, key)))
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

size_t sorted_array_position(const struct sorted_array *a, map_key_fn *key_of, struct slice key)
{
	return sorted_array_search(a, key_of, key, false);
}

struct sorted_array sorted_array_with_prefix(const struct sorted_array *a, map_key_fn *key_of, struct slice prefix)
{
	const size_t first = sorted_array_search(a, key_of, prefix, false);
	const size_t end = sorted_array_search(a, key_of, prefix, true);
	return (struct sorted_array) { .items = first < end ? a->items + first : NULL, .count = end - first };
}

void sorted_array_put(struct sorted_array *a, map_key_fn *key_of, void *item)
{
	ASSERT(a->count <= a->cap); /* it is no borrowed part */
	const size_t at = sorted_array_position(a, key_of, key_of(item));
	if (at < a->count && slice_eq(key_of(a->items[at]), key_of(item))) {
		a->items[at] = item;
		return;
	}

	if (a->count == a->cap) {
		a->cap = a->cap * 2 + 2;
		a->items = mem_realloc(a->items, a->cap * sizeof *a->items);
	}
	memmove(a->items + at + 1, a->items + at, (a->count++ - at) * sizeof *a->items);
	a->items[at] = item;
}

void sorted_array_del(struct sorted_array *a, map_key_fn *key_of, const void *item)
{
	ASSERT(a->count <= a->cap);
	const size_t at = sorted_array_position(a, key_of, key_of(item));
	if (at < a->count && a->items[at] == item)
		memmove(a->items + at, a->items + at + 1, (--a->count - at) * sizeof *a->items);
}

struct keyed_item {
	struct slice key;
	void *item;
};

static int keyed_item_compare(const void *a, const void *b)
{
	return slice_cmp(((const struct keyed_item *)a)->key, ((const struct keyed_item *)b)->key);
}

void sorted_array_fill(struct sorted_array *a, const struct map *from)
{
	sorted_array_deinit(a);
	if (from->count == 0) return;

	struct keyed_item *keyed = mem_alloc(from->count * sizeof *keyed);
	for (size_t i = 0, at = 0; i < from->count; i++) {
		void *item = map_next(from, &at);
		keyed[i] = (struct keyed_item) { from->key_of(item), item };
	}
	qsort(keyed, from->count, sizeof *keyed, keyed_item_compare);

	a->items = mem_alloc(from->count * sizeof *a->items);
	a->count = a->cap = from->count;
	for (size_t i = 0; i < a->count; i++) a->items[i] = keyed[i].item;
	mem_free(keyed);
}

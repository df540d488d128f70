/* SPDX-License-Identifier: Apache-2.0 */
/* The untyped part of thebes/base/array.h. The capacity at least doubles, so adding takes constant time on average. */
#include <stdckdint.h>

#include "thebes/base.h"

void array_bytes_reserve(struct array *array, size_t item_bytes, size_t count)
{
	if (count <= array->capacity - array->count) return;

	size_t capacity, bytes;
	if (ckd_add(&capacity, array->count, count)) mem_abort(SIZE_MAX);
	capacity = size_max(capacity, 2 * array->capacity);
	if (ckd_mul(&bytes, capacity, item_bytes)) mem_abort(SIZE_MAX);

	array->items = mem_realloc(array->items, bytes);
	array->capacity = capacity;
}

void *array_bytes_insert(struct array *array, size_t item_bytes, size_t index, const void *value)
{
	ASSERT(index <= array->count);
	array_bytes_reserve(array, item_bytes, 1);

	char *item = array->items + index * item_bytes;
	memmove(item + item_bytes, item, (array->count++ - index) * item_bytes);
	return memcpy(item, value, item_bytes);
}

void array_bytes_remove(struct array *array, size_t item_bytes, size_t index, size_t count)
{
	ASSERT(index <= array->count && count <= array->count - index);
	if (!count) return;

	char *item = array->items + index * item_bytes;
	array->count -= count;
	memmove(item, item + count * item_bytes, (array->count - index) * item_bytes);
}

void array_bytes_deinit(struct array *array)
{
	mem_free(array->items);
	*array = (struct array) {};
}

/* SPDX-License-Identifier: Apache-2.0 */
/* array — a typed array that grows. A zeroed one is empty and ready for use:
 *
 *   ARRAY(struct key) keys = {};          as a variable or a field
 *   struct keys { ARRAY(struct key); };   as a type that functions can take
 *
 * Read `items[i]` and `count` directly, and lower `count` to drop the last items. Adding may move the items, which
 * invalidates pointers to them. The array does not free what its items own, and its user bounds the count. */
#ifndef THEBES_BASE_ARRAY_H
#define THEBES_BASE_ARRAY_H

#include <stddef.h>
#include <string.h>

#define ARRAY(type)                                                                                                    \
	struct {                                                                                                       \
		typeof(type) *items; /* owned */                                                                       \
		size_t count, capacity;                                                                                \
	}

/* Appends a copy of the value, which may be one of the items. Returns the new item. */
#define array_push(a, ...) ((typeof((a)->items))array_bytes_push(ARRAY_UNTYPED(a), ARRAY_VALUE(a, __VA_ARGS__)))
/* Appends a zeroed item, and returns it. */
#define array_add(a) ((typeof((a)->items))array_bytes_add(ARRAY_UNTYPED(a)))
/* Puts a copy of the value before the item at `index`, which may equal the count. Returns the new item. */
#define array_insert(a, index, ...)                                                                                    \
	((typeof((a)->items))array_bytes_insert(ARRAY_UNTYPED(a), index, ARRAY_VALUE(a, __VA_ARGS__)))
/* Removes `count` items from `index` on. The others keep their order. */
#define array_remove(a, index, count) array_bytes_remove(ARRAY_UNTYPED(a), index, count)
/* Makes room for `count` further items, so that adding them moves nothing. */
#define array_reserve(a, count) array_bytes_reserve(ARRAY_UNTYPED(a), count)
/* Frees the memory, and leaves an empty array. */
#define array_deinit(a) array_bytes_deinit((struct array *)&(a)->items)

/* `item` points to each item in turn. The body must not add or remove any. */
#define ARRAY_EACH(item, a) for (typeof(*(a)->items) *item = (a)->items; item && item < (a)->items + (a)->count; item++)

/* ---- only for the macros above ---- */

struct array {
	ARRAY(char);
};
#define ARRAY_UNTYPED(a) (struct array *)&(a)->items, sizeof(*(a)->items)
#define ARRAY_VALUE(a, ...) ((typeof(*(a)->items)[1]) { __VA_ARGS__ })

void array_bytes_reserve(struct array *array, size_t item_bytes, size_t count);
void *array_bytes_insert(struct array *array, size_t item_bytes, size_t index, const void *value);
void array_bytes_remove(struct array *array, size_t item_bytes, size_t index, size_t count);
void array_bytes_deinit(struct array *array);

static inline void *array_bytes_next(struct array *array, size_t item_bytes)
{
	if (array->count == array->capacity) array_bytes_reserve(array, item_bytes, 1);
	return array->items + array->count++ * item_bytes;
}

static inline void *array_bytes_push(struct array *array, size_t item_bytes, const void *value)
{
	return memcpy(array_bytes_next(array, item_bytes), value, item_bytes);
}

static inline void *array_bytes_add(struct array *array, size_t item_bytes)
{
	return memset(array_bytes_next(array, item_bytes), 0, item_bytes);
}

#endif

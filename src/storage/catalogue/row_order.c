/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps the rows in order of account and name. A cluster goes through them after every change. */
#include "catalogue_internal.h"

#include "thebes/catalogue_search.h"

#include <stdlib.h>

static int rows_by_key(const void *a, const void *b)
{
	return slice_cmp(buf_slice(&(*(struct row *const *)a)->key), buf_slice(&(*(struct row *const *)b)->key));
}

/* Returns the number of rows before this one. */
static size_t row_order_position(const struct row_order *order, struct row *r)
{
	size_t low = 0, high = order->count;
	while (low < high) {
		size_t mid = low + (high - low) / 2;
		if (rows_by_key(&order->rows[mid], &r) < 0)
			low = mid + 1;
		else
			high = mid;
	}
	return low;
}

void row_order_add(struct row_order *order, struct row *r)
{
	if (order->count == order->cap) {
		order->cap = order->cap * 2 + 8;
		order->rows = mem_realloc(order->rows, order->cap * sizeof(struct row *));
	}
	size_t at = row_order_position(order, r);
	memmove(order->rows + at + 1, order->rows + at, (order->count++ - at) * sizeof(struct row *));
	order->rows[at] = r;
}

void row_order_remove(struct row_order *order, struct row *r)
{
	size_t at = row_order_position(order, r);
	ASSERT(at < order->count && order->rows[at] == r);
	memmove(order->rows + at, order->rows + at + 1, (--order->count - at) * sizeof(struct row *));
}

void row_order_replace(struct row_order *order, const struct map *rows)
{
	order->rows = mem_realloc(order->rows, rows->count * sizeof(struct row *));
	order->count = order->cap = rows->count;
	for (size_t i = 0, at = 0; i < order->count; i++) order->rows[i] = map_next(rows, &at);
	qsort(order->rows, order->count, sizeof(struct row *), rows_by_key);
}

void catalogue_search(const struct catalogue *catalogue, catalogue_each_fn *selects, catalogue_each_fn *each, void *arg)
{
	const struct row_order *order = &catalogue->order;
	const size_t count = order->count;
	ASSERT(count == catalogue->rows.count);
	for (size_t i = 0; i < count; i++) {
		const struct catalogue_stream *row = &order->rows[i]->pub;
		bool goes_on = (selects && !selects(arg, row)) || each(arg, row);
		ASSERT(order->count == count); /* `each` must not change the catalogue */
		if (!goes_on) return;
	}
}

void catalogue_each(const struct catalogue *catalogue, catalogue_each_fn *each, void *arg)
{
	catalogue_search(catalogue, NULL, each, arg);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Lists are ordered by name, but the leader keeps no such order, and sorting 100,000 sessions for each page would hold up its
 * clients. So a page is selected in linear time (quickselect), and only its own rows are sorted. */
#include "admin.h"

#include <stdlib.h>

enum { DEFAULT_PAGE_ROWS = 100 };

struct mqtt_row {
	struct slice key; /* into mqtt_rows.keys; only its length is set until the sort */
	void *item;
};

void mqtt_rows_add(struct mqtt_rows *r, struct slice key, void *item)
{
	buf_append_slice(&r->keys, key);
	buf_append(&r->rows, &(struct mqtt_row) { .key.n = key.n, .item = item }, sizeof(struct mqtt_row));
}

void mqtt_rows_deinit(struct mqtt_rows *r)
{
	buf_deinit(&r->keys);
	buf_deinit(&r->rows);
}

static int row_compare(const void *a, const void *b)
{
	return slice_cmp(((const struct mqtt_row *)a)->key, ((const struct mqtt_row *)b)->key);
}

static void rows_swap(struct mqtt_row *a, struct mqtt_row *b)
{
	const struct mqtt_row kept = *a;
	*a = *b;
	*b = kept;
}

/* Moves the `wanted` smallest rows to the front. Clients choose the keys, so the pivots depend on a seed. */
static void rows_select(struct mqtt_row *rows, size_t count, size_t wanted, uint64_t seed)
{
	while (wanted > 0 && wanted < count) {
		ASSERT(count > 1);
		struct mqtt_row *pivot = &rows[count - 1];
		size_t smaller_count = 0;
		rows_swap(&rows[hash_bytes(&count, sizeof count, seed) % count], pivot);
		for (size_t i = 0; i + 1 < count; i++)
			if (row_compare(&rows[i], pivot) < 0) rows_swap(&rows[i], &rows[smaller_count++]);
		rows_swap(&rows[smaller_count], pivot);

		if (wanted <= smaller_count) {
			count = smaller_count;
		} else {
			rows += smaller_count + 1;
			count -= smaller_count + 1;
			wanted -= smaller_count + 1;
		}
	}
}

size_t mqtt_page_fit(struct mqtt_page *p, size_t total)
{
	p->total = total;
	p->offset = u64_min(p->offset, total);
	p->limit = p->limit ? u64_min(p->limit, MQTT_PAGE_ROWS_MAX) : DEFAULT_PAGE_ROWS;
	return (size_t)u64_min(p->limit, total - p->offset);
}

size_t mqtt_page_sort(struct mqtt_page *p, struct mqtt_rows *r, uint64_t seed)
{
	struct mqtt_row *rows = (struct mqtt_row *)(void *)r->rows.p;
	const size_t total = r->rows.n / sizeof *rows, count = mqtt_page_fit(p, total);
	if (count == 0) return 0;

	for (size_t i = 0, start = 0; i < total; start += rows[i++].key.n) rows[i].key.p = r->keys.p + start;
	rows_select(rows, total, p->offset, seed);
	rows_select(rows + p->offset, total - p->offset, count, seed);
	qsort(rows + p->offset, count, sizeof *rows, row_compare);
	return count;
}

void *mqtt_page_item(const struct mqtt_page *p, const struct mqtt_rows *r, size_t index)
{
	ASSERT(index < p->limit && p->offset + index < p->total);
	return ((const struct mqtt_row *)(const void *)r->rows.p)[p->offset + index].item;
}

void mqtt_page_print(struct buf *to, const struct mqtt_page *p)
{
	json_put_u64(to, "total", p->total);
	json_put_u64(to, "offset", p->offset);
	json_put_u64(to, "limit", p->limit);
}

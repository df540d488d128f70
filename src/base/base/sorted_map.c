/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/base/sorted_map.h"

enum { PAGE_ITEMS = 128 };

struct sorted_item {
	uint64_t key;
	void *item;
};
struct sorted_page {
	size_t count;
	uint64_t sum; /* of the sizes of all items; 0: not computed since the last change */
	struct sorted_item items[PAGE_ITEMS];
};
struct sorted_position {
	size_t page, at; /* page == page_count: behind the last item */
};

void sorted_map_deinit(struct sorted_map *m)
{
	for (size_t i = 0; i < m->page_count; i++) mem_free(m->pages[i]);
	mem_free(m->pages);
	*m = (struct sorted_map) { 0 };
}

/* Returns the position of the lowest key >= `key`. */
static struct sorted_position sorted_map_seek(const struct sorted_map *m, uint64_t key)
{
	struct sorted_position p = { 0 };
	if (m->page_count == 0 || key <= m->pages[0]->items[0].key) return p; /* many maps are used as queues */
	const struct sorted_page *last = m->pages[m->page_count - 1];
	if (key > last->items[last->count - 1].key) return (struct sorted_position) { m->page_count, 0 };

	for (size_t high = m->page_count; p.page < high;) {
		size_t mid = p.page + (high - p.page) / 2;
		if (m->pages[mid]->items[m->pages[mid]->count - 1].key < key)
			p.page = mid + 1;
		else
			high = mid;
	}
	for (size_t high = p.page < m->page_count ? m->pages[p.page]->count : 0; p.at < high;) {
		size_t mid = p.at + (high - p.at) / 2;
		if (m->pages[p.page]->items[mid].key < key)
			p.at = mid + 1;
		else
			high = mid;
	}
	return p;
}

static struct sorted_item *sorted_map_at(const struct sorted_map *m, struct sorted_position p)
{
	return p.page < m->page_count ? &m->pages[p.page]->items[p.at] : NULL;
}

static struct sorted_page *sorted_page_insert(struct sorted_map *m, size_t at)
{
	if (m->page_count == m->page_cap) {
		m->page_cap = size_max(4, m->page_cap * 2);
		m->pages = mem_realloc(m->pages, m->page_cap * sizeof(struct sorted_page *));
	}
	memmove(m->pages + at + 1, m->pages + at, (m->page_count++ - at) * sizeof(struct sorted_page *));
	m->pages[at] = mem_alloc(sizeof(struct sorted_page));
	m->pages[at]->count = 0;
	m->pages[at]->sum = 0;
	return m->pages[at];
}

static void sorted_page_remove(struct sorted_map *m, size_t at)
{
	mem_free(m->pages[at]);
	memmove(m->pages + at, m->pages + at + 1, (--m->page_count - at) * sizeof(struct sorted_page *));
}

/* Returns the position at which an item for position p has space. Rising keys fill their pages. */
static struct sorted_position sorted_map_make_space(struct sorted_map *m, struct sorted_position p)
{
	if (p.page == m->page_count) {
		if (p.page == 0 || m->pages[p.page - 1]->count == PAGE_ITEMS) (void)sorted_page_insert(m, p.page);
		return (struct sorted_position) { m->page_count - 1, m->pages[m->page_count - 1]->count };
	}
	struct sorted_page *low = m->pages[p.page];
	if (low->count < PAGE_ITEMS) return p;
	struct sorted_page *high = sorted_page_insert(m, p.page + 1);
	low->count = high->count = PAGE_ITEMS / 2;
	low->sum = 0;
	memcpy(high->items, low->items + low->count, high->count * sizeof *high->items);
	return p.at <= low->count ? p : (struct sorted_position) { p.page + 1, p.at - low->count };
}

void sorted_map_put(struct sorted_map *m, uint64_t key, void *item)
{
	struct sorted_position p = sorted_map_seek(m, key);
	struct sorted_item *old = sorted_map_at(m, p);
	if (old && old->key == key) {
		old->item = item;
		m->pages[p.page]->sum = 0;
		return;
	}
	p = sorted_map_make_space(m, p);
	struct sorted_page *page = m->pages[p.page];
	memmove(page->items + p.at + 1, page->items + p.at, (page->count++ - p.at) * sizeof *page->items);
	page->items[p.at] = (struct sorted_item) { key, item };
	page->sum = 0;
	m->count++;
}

/* Joins a page with the next one if both together are half full at most, which bounds the memory for each item. */
static void sorted_page_join(struct sorted_map *m, size_t at)
{
	if (at + 1 >= m->page_count) return;
	struct sorted_page *low = m->pages[at];
	const struct sorted_page *high = m->pages[at + 1];
	if (low->count + high->count > PAGE_ITEMS / 2) return;
	memcpy(low->items + low->count, high->items, high->count * sizeof *high->items);
	low->count += high->count;
	low->sum = 0;
	sorted_page_remove(m, at + 1);
}

void sorted_map_del(struct sorted_map *m, uint64_t key)
{
	struct sorted_position p = sorted_map_seek(m, key);
	struct sorted_item *old = sorted_map_at(m, p);
	if (!old || old->key != key) return;
	struct sorted_page *page = m->pages[p.page];
	memmove(old, old + 1, (--page->count - p.at) * sizeof *old);
	page->sum = 0;
	m->count--;
	if (page->count == 0)
		sorted_page_remove(m, p.page);
	else
		sorted_page_join(m, p.page);
	if (p.page) sorted_page_join(m, p.page - 1);
}

void *sorted_map_get(const struct sorted_map *m, uint64_t key)
{
	const struct sorted_item *found = sorted_map_at(m, sorted_map_seek(m, key));
	return found && found->key == key ? found->item : NULL;
}

void *sorted_map_next(const struct sorted_map *m, uint64_t from)
{
	const struct sorted_item *found = sorted_map_at(m, sorted_map_seek(m, from));
	return found ? found->item : NULL;
}

void *sorted_map_previous(const struct sorted_map *m, uint64_t upto)
{
	const struct sorted_position p = sorted_map_seek(m, upto);
	const struct sorted_item *found = sorted_map_at(m, p);
	if (found && found->key == upto) return found->item;
	if (p.at) return m->pages[p.page]->items[p.at - 1].item;
	return p.page ? m->pages[p.page - 1]->items[m->pages[p.page - 1]->count - 1].item : NULL;
}

uint64_t sorted_map_count_in(const struct sorted_map *m, uint64_t first, uint64_t last)
{
	if (first > last) return 0;
	struct sorted_position from = sorted_map_seek(m, first), to = { m->page_count, 0 };
	if (last < UINT64_MAX) to = sorted_map_seek(m, last + 1);
	uint64_t count = to.at;
	for (size_t i = from.page; i < to.page; i++) count += m->pages[i]->count;
	return count - from.at;
}

uint64_t sorted_map_sum_in(
	const struct sorted_map *m, uint64_t first, uint64_t last, uint64_t (*size_of)(const void *item))
{
	uint64_t total = 0;
	for (struct sorted_position p = sorted_map_seek(m, first); p.page < m->page_count; p.page++, p.at = 0) {
		struct sorted_page *page = m->pages[p.page];
		const bool is_whole = p.at == 0 && page->items[page->count - 1].key <= last;
		uint64_t sum = is_whole ? page->sum : 0;
		if (sum == 0)
			for (; p.at < page->count && page->items[p.at].key <= last; p.at++)
				sum += size_of(page->items[p.at].item);
		if (is_whole) page->sum = sum;
		total += sum;
		if (page->items[page->count - 1].key >= last) break;
	}
	return total;
}

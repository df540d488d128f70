/* SPDX-License-Identifier: Apache-2.0 */
#include "dirty_set.h"

enum { WORD_BITS = 64, PAGE_WORDS = 256 };

void dirty_set_deinit(struct dirty_set *c)
{
	state_batch_deinit(&c->early);
	for (size_t i = 0; i < c->page_count; i++) mem_free(c->pages[i].words);
	mem_free(c->pages);
	*c = (struct dirty_set) { 0 };
}

void state_change_write(struct state_batch *batch, uint8_t kind, uint64_t n, struct slice value)
{
	uint8_t key[9] = { kind };
	for (int i = 0; i < 8; i++) key[1 + i] = (uint8_t)(n >> (56 - 8 * i));
	if (value.p)
		state_batch_put(batch, slice_of(key, sizeof key), value);
	else
		state_batch_del(batch, slice_of(key, sizeof key));
}

/* Returns the index of the last page that begins at or below the word, or 0. */
static size_t dirty_page_find(const struct dirty_set *c, uint64_t number)
{
	size_t low = 0, high = c->page_count;
	while (low + 1 < high) {
		size_t mid = low + (high - low) / 2;
		if (c->pages[mid].words[0].number <= number)
			low = mid;
		else
			high = mid;
	}
	return low;
}

static struct dirty_page *dirty_page_insert(struct dirty_set *c, size_t at, size_t cap)
{
	if (c->page_count == c->page_cap) {
		c->page_cap = size_max(1, c->page_cap * 2);
		c->pages = mem_realloc(c->pages, c->page_cap * sizeof *c->pages);
	}
	memmove(c->pages + at + 1, c->pages + at, (c->page_count++ - at) * sizeof *c->pages);
	c->pages[at] = (struct dirty_page) { .words = mem_alloc(cap * sizeof(struct dirty_word)), .cap = cap };
	return &c->pages[at];
}

static void dirty_page_split(struct dirty_set *c, size_t at)
{
	struct dirty_page *high = dirty_page_insert(c, at + 1, PAGE_WORDS / 2), *low = high - 1;
	low->count = high->count = PAGE_WORDS / 2;
	memcpy(high->words, low->words + low->count, high->count * sizeof *high->words);
}

/* Returns the index of the word, or the index at which to insert it. */
static size_t word_find(const struct dirty_page *page, uint64_t number)
{
	size_t low = 0, high = page->count;
	if (high && number >= page->words[0].number) { /* without gaps the index follows from the number */
		uint64_t guess = number - page->words[0].number;
		if (guess < high && page->words[guess].number == number) return (size_t)guess;
	}
	while (low < high) {
		size_t mid = low + (high - low) / 2;
		if (page->words[mid].number < number)
			low = mid + 1;
		else
			high = mid;
	}
	return low;
}

static struct dirty_word *word_insert(struct dirty_page *page, size_t at, uint64_t number)
{
	if (page->count == page->cap) {
		page->cap *= 2;
		page->words = mem_realloc(page->words, page->cap * sizeof *page->words);
	}
	memmove(page->words + at + 1, page->words + at, (page->count++ - at) * sizeof *page->words);
	page->words[at] = (struct dirty_word) { .number = number };
	return &page->words[at];
}

static struct dirty_word *word_of(struct dirty_set *c, uint64_t number)
{
	if (c->page_count == 0) return word_insert(dirty_page_insert(c, 0, 8), 0, number);
	size_t index = dirty_page_find(c, number);
	struct dirty_page *page = &c->pages[index];
	size_t at = word_find(page, number);
	if (at < page->count && page->words[at].number == number) return &page->words[at];
	if (page->count < PAGE_WORDS) return word_insert(page, at, number);
	dirty_page_split(c, index);
	bool is_high = at > PAGE_WORDS / 2;
	return word_insert(&c->pages[index + is_high], is_high ? at - PAGE_WORDS / 2 : at, number);
}

bool dirty_set_mark(struct dirty_set *c, uint64_t n)
{
	if (c->has_last_marked && c->last_marked == n) return false;
	c->last_marked = n;
	c->has_last_marked = true;
	uint64_t bit = (uint64_t)1 << n % WORD_BITS;
	struct dirty_word *w = word_of(c, n / WORD_BITS);
	bool is_left = (w->left & bit) != 0;
	w->left &= ~bit;
	w->changed |= bit;
	return is_left;
}

bool dirty_set_mark_keeping(struct dirty_set *c, uint64_t n)
{
	const uint64_t bit = (uint64_t)1 << n % WORD_BITS;
	struct dirty_word *w = word_of(c, n / WORD_BITS);
	w->changed |= bit;
	return (w->left & bit) != 0;
}

size_t dirty_set_begin_capture(struct dirty_set *c)
{
	size_t n = 0;
	buf_clear(&c->early.ops); /* of an aborted capture */
	c->early.count = 0;
	c->has_last_marked = false;
	c->page_at = c->word_at = 0;
	for (size_t i = 0; i < c->page_count; i++) {
		for (size_t k = 0; k < c->pages[i].count; k++) {
			struct dirty_word *w = &c->pages[i].words[k];
			w->left = w->taken |= w->changed;
			w->changed = 0;
			n += (size_t)__builtin_popcountll(w->left);
		}
	}
	return n;
}

bool dirty_set_next(struct dirty_set *c, uint64_t *n)
{
	for (; c->page_at < c->page_count; c->page_at++, c->word_at = 0) {
		for (struct dirty_page *page = &c->pages[c->page_at]; c->word_at < page->count; c->word_at++) {
			struct dirty_word *w = &page->words[c->word_at];
			if (!w->left) continue;
			*n = w->number * WORD_BITS + (uint64_t)__builtin_ctzll(w->left);
			w->left &= w->left - 1;
			return true;
		}
	}
	return false;
}

static void dirty_page_keep_changed(struct dirty_page *page)
{
	size_t kept = 0;
	for (size_t i = 0; i < page->count; i++) {
		page->words[i].taken = 0;
		if (page->words[i].changed) page->words[kept++] = page->words[i];
	}
	page->count = kept;
}

void dirty_set_captured(struct dirty_set *c)
{
	size_t kept = 0;
	for (size_t i = 0; i < c->page_count; i++) {
		dirty_page_keep_changed(&c->pages[i]);
		if (c->pages[i].count)
			c->pages[kept++] = c->pages[i];
		else
			mem_free(c->pages[i].words);
	}
	c->page_count = kept;
	c->page_at = c->word_at = 0;
}

void state_changes_join(struct state_batch *batch, struct state_batch *early)
{
	if (early->count == 0) return;
	buf_append_slice(&batch->ops, buf_slice(&early->ops));
	batch->count += early->count;
	state_batch_deinit(early);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "state/seq_set.h"

enum { SHIFT = 16, SPAN = 1 << SHIFT, WORDS = SPAN / 64, LIST_MAX = 4095, HEAD_BYTES = 16, CHUNK_HEAD_BYTES = 16 };

static uint32_t offset_of(uint64_t seq) { return (uint32_t)(seq & (SPAN - 1)); }

struct seq_set_chunk {
	uint64_t number; /* sequence >> SHIFT */
	uint32_t count, cap;
	uint16_t *list; /* owned, ascending; or NULL */
	uint64_t *bits; /* owned, or NULL */
};

static struct seq_set_chunk *chunk_new(struct seq_set *s, uint64_t number)
{
	struct seq_set_chunk *c = NEW(struct seq_set_chunk);
	c->number = number;
	s->last_number = s->chunks.count ? u64_max(s->last_number, number) : number;
	sorted_map_put(&s->chunks, number, c);
	return c;
}

static void chunk_free(struct seq_set *s, struct seq_set_chunk *c)
{
	s->count -= c->count;
	sorted_map_del(&s->chunks, c->number);
	mem_free(c->list);
	mem_free(c->bits);
	mem_free(c);
}

static struct seq_set_chunk *chunk_of(const struct seq_set *s, uint64_t seq)
{
	return s->chunks.count ? sorted_map_get(&s->chunks, seq >> SHIFT) : NULL;
}

/* Returns the first chunk with at least this number, or NULL. */
static struct seq_set_chunk *chunk_from(const struct seq_set *s, uint64_t number)
{
	return s->chunks.count ? sorted_map_next(&s->chunks, number) : NULL;
}

void seq_set_deinit(struct seq_set *s)
{
	for (struct seq_set_chunk *c; (c = chunk_from(s, 0)) != NULL;) chunk_free(s, c);
	sorted_map_deinit(&s->chunks);
	*s = (struct seq_set) { 0 };
}

/* Returns the position of the offset in the list, or the position to insert it. */
static uint32_t list_find(const struct seq_set_chunk *c, uint32_t offset)
{
	uint32_t low = 0, high = c->count;
	if (high && c->list[high - 1] < offset) return high; /* most are added in order */
	while (low < high) {
		uint32_t mid = (low + high) / 2;
		if (c->list[mid] < offset)
			low = mid + 1;
		else
			high = mid;
	}
	return low;
}

static bool chunk_has(const struct seq_set_chunk *c, uint32_t offset)
{
	if (c->bits) return c->bits[offset / 64] >> offset % 64 & 1;
	if (!c->list) return false;
	uint32_t at = list_find(c, offset);
	return at < c->count && c->list[at] == offset;
}

static void to_bits(struct seq_set_chunk *c)
{
	c->bits = mem_zalloc(WORDS * sizeof *c->bits);
	for (uint32_t i = 0; i < c->count; i++) c->bits[c->list[i] / 64] |= (uint64_t)1 << c->list[i] % 64;
	mem_free(c->list);
	c->list = NULL;
}

static void chunk_add(struct seq_set_chunk *c, uint32_t offset)
{
	if (!c->bits && c->count == LIST_MAX) to_bits(c);
	if (c->bits) {
		c->bits[offset / 64] |= (uint64_t)1 << offset % 64;
	} else {
		if (c->count == c->cap) {
			c->cap = c->cap ? c->cap * 2 : 8;
			c->list = mem_realloc(c->list, c->cap * sizeof *c->list);
		}
		ASSERT(c->list != NULL);
		uint32_t at = list_find(c, offset);
		memmove(c->list + at + 1, c->list + at, (c->count - at) * sizeof *c->list);
		c->list[at] = (uint16_t)offset;
	}
	c->count++;
}

void seq_set_add(struct seq_set *s, uint64_t seq)
{
	struct seq_set_chunk *c = chunk_of(s, seq);
	if (!c) c = chunk_new(s, seq >> SHIFT);
	if (chunk_has(c, offset_of(seq))) return;
	chunk_add(c, offset_of(seq));
	s->count++;
}

bool seq_set_has(const struct seq_set *s, uint64_t seq)
{
	const struct seq_set_chunk *c = chunk_of(s, seq);
	return c && chunk_has(c, offset_of(seq));
}

void seq_set_remove(struct seq_set *s, uint64_t seq)
{
	if (!seq_set_has(s, seq)) return;
	struct seq_set_chunk *c = chunk_of(s, seq);
	uint32_t offset = offset_of(seq);
	if (c->bits) {
		c->bits[offset / 64] &= ~((uint64_t)1 << offset % 64);
	} else {
		uint32_t at = list_find(c, offset);
		memmove(c->list + at, c->list + at + 1, (c->count - at - 1) * sizeof *c->list);
	}
	c->count--;
	s->count--;
	if (c->count == 0) chunk_free(s, c);
}

static uint32_t keep_in_list(struct seq_set_chunk *c, uint64_t first, seq_set_mask_fn *mask, const void *arg)
{
	uint32_t kept = 0;
	uint64_t word = 0;
	for (uint32_t i = 0, at = UINT32_MAX; i < c->count; i++) {
		if (c->list[i] / 64u != at) {
			at = c->list[i] / 64u;
			word = mask(arg, first + (uint64_t)at * 64);
		}
		if (word >> c->list[i] % 64 & 1) c->list[kept++] = c->list[i];
	}
	return kept;
}

static uint32_t keep_in_bits(struct seq_set_chunk *c, uint64_t first, seq_set_mask_fn *mask, const void *arg)
{
	uint32_t kept = 0;
	for (uint32_t i = 0; i < WORDS; i++) {
		if (c->bits[i]) c->bits[i] &= mask(arg, first + (uint64_t)i * 64);
		kept += (uint32_t)__builtin_popcountll(c->bits[i]);
	}
	return kept;
}

void seq_set_keep(struct seq_set *s, seq_set_mask_fn *mask, const void *arg)
{
	struct seq_set_chunk *c;
	for (uint64_t number = 0; (c = chunk_from(s, number)) != NULL;) {
		const uint64_t first = c->number << SHIFT;
		number = c->number + 1;
		uint32_t kept = c->bits ? keep_in_bits(c, first, mask, arg) : keep_in_list(c, first, mask, arg);
		s->count -= c->count - kept;
		c->count = kept;
		if (kept == 0) chunk_free(s, c);
	}
}

/* Returns the lowest offset >= from, or SPAN. */
static uint32_t chunk_next(const struct seq_set_chunk *c, uint32_t from)
{
	if (!c->bits) {
		uint32_t at = c->count ? list_find(c, from) : 0;
		return at < c->count ? c->list[at] : SPAN;
	}
	uint64_t word = c->bits[from / 64] & UINT64_MAX << from % 64;
	for (uint32_t i = from / 64;;) {
		if (word) return i * 64 + (uint32_t)__builtin_ctzll(word);
		if (++i == WORDS) return SPAN;
		word = c->bits[i];
	}
}

/* Returns the lowest offset in the chunk whose sequence is at least `from`. The chunk does not end before that. */
static uint32_t chunk_offset_from(const struct seq_set_chunk *c, uint64_t from)
{
	return c->number == from >> SHIFT ? offset_of(from) : 0;
}

uint64_t seq_set_next(const struct seq_set *s, uint64_t from)
{
	for (const struct seq_set_chunk *c = chunk_from(s, from >> SHIFT); c; c = chunk_from(s, c->number + 1)) {
		uint32_t offset = chunk_next(c, chunk_offset_from(c, from));
		if (offset < SPAN) return (c->number << SHIFT) + offset;
	}
	return 0;
}

static uint32_t chunk_count(const struct seq_set_chunk *c, uint32_t from)
{
	if (from == 0 || c->count == 0) return c->count;
	if (!c->bits) return c->count - list_find(c, from);
	uint32_t n = (uint32_t)__builtin_popcountll(c->bits[from / 64] & UINT64_MAX << from % 64);
	for (uint32_t i = from / 64 + 1; i < WORDS; i++) n += (uint32_t)__builtin_popcountll(c->bits[i]);
	return n;
}

uint64_t seq_set_count(const struct seq_set *s, uint64_t from)
{
	uint64_t n = 0;
	for (const struct seq_set_chunk *c = chunk_from(s, from >> SHIFT); c; c = chunk_from(s, c->number + 1))
		n += chunk_count(c, chunk_offset_from(c, from));
	return n;
}

void seq_set_trim(struct seq_set *s, uint64_t below)
{
	for (struct seq_set_chunk *c; (c = chunk_from(s, 0)) != NULL && c->number < below >> SHIFT;) chunk_free(s, c);
}

void seq_set_remove_through(struct seq_set *s, uint64_t last)
{
	seq_set_trim(s, last);
	struct seq_set_chunk *c = chunk_of(s, last);
	const uint32_t offset = offset_of(last);
	uint32_t removed = 0;
	if (!c) return;
	for (uint32_t i = 0; c->bits && i <= offset / 64; i++) {
		const uint64_t gone = c->bits[i] & (i < offset / 64 ? UINT64_MAX : UINT64_MAX >> (63 - offset % 64));
		removed += (uint32_t)__builtin_popcountll(gone);
		c->bits[i] ^= gone;
	}
	if (!c->bits) {
		removed = list_find(c, offset + 1);
		memmove(c->list, c->list + removed, (c->count - removed) * sizeof *c->list);
	}
	c->count -= removed;
	s->count -= removed;
	if (c->count == 0) chunk_free(s, c);
}

uint64_t seq_set_mask(const struct seq_set *s, uint64_t first)
{
	const struct seq_set_chunk *c = chunk_of(s, first);
	const uint32_t offset = offset_of(first);
	uint64_t mask = 0;
	ASSERT(first % 64 == 0);
	if (!c) return 0;
	if (c->bits) return c->bits[offset / 64];
	for (uint32_t at = list_find(c, offset); at < c->count && c->list[at] < offset + 64; at++)
		mask |= (uint64_t)1 << c->list[at] % 64;
	return mask;
}

/* ---- encoding ---- */

static void chunk_encode(const struct seq_set_chunk *c, struct buf *b)
{
	buf_append_le64(b, c->number);
	buf_append_le32(b, c->count);
	buf_append_le32(b, 0);
	if (c->count > LIST_MAX) {
		uint8_t *p = buf_reserve(b, SPAN / 8);
		for (size_t i = 0; i < WORDS; i++) le64_put(p + i * 8, c->bits[i]);
		b->n += SPAN / 8;
		return;
	}
	size_t bytes = ((size_t)c->count * 2 + 7) / 8 * 8;
	uint8_t *p = buf_reserve(b, bytes);
	memset(p, 0, bytes);
	for (uint32_t offset = 0; (offset = chunk_next(c, offset)) < SPAN; p += 2) {
		le16_put(p, (uint16_t)offset);
		if (++offset == SPAN) break;
	}
	b->n += bytes;
}

bool seq_set_encode(const struct seq_set *s, struct buf *b, uint64_t *at, size_t bytes_max)
{
	const size_t before = b->n;
	const struct seq_set_chunk *c = chunk_from(s, *at);
	if (!c) return false;
	buf_append_le64(b, c->number);
	buf_append_le64(b, s->last_number - c->number + 1);
	do {
		chunk_encode(c, b);
		*at = c->number + 1;
	} while (b->n - before < bytes_max && (c = chunk_from(s, *at)) != NULL);
	return true;
}

static enum err chunk_decode(struct seq_set_chunk *c, uint32_t count, struct slice in)
{
	if (count > LIST_MAX) {
		uint32_t n = 0;
		c->bits = mem_alloc(WORDS * sizeof *c->bits);
		for (size_t i = 0; i < WORDS; i++) {
			c->bits[i] = le64_get(in.p + i * 8);
			n += (uint32_t)__builtin_popcountll(c->bits[i]);
		}
		c->count = n;
		return n == count ? OK : ERR_CORRUPT;
	}
	c->list = mem_alloc(count * sizeof *c->list);
	c->cap = count;
	for (; c->count < count; c->count++) {
		c->list[c->count] = le16_get(in.p + (size_t)c->count * 2);
		if (c->count && c->list[c->count] <= c->list[c->count - 1]) return ERR_CORRUPT;
	}
	return OK;
}

enum err seq_set_decode(struct seq_set *s, struct slice in)
{
	if (in.n < HEAD_BYTES) return ERR_CORRUPT;
	uint64_t base = le64_get(in.p), n = le64_get(in.p + 8);
	for (in = slice_from(in, HEAD_BYTES); in.n;) {
		if (in.n < CHUNK_HEAD_BYTES) return ERR_CORRUPT;
		uint64_t number = le64_get(in.p);
		uint32_t count = le32_get(in.p + 8);
		size_t bytes = count > LIST_MAX ? SPAN / 8 : ((size_t)count * 2 + 7) / 8 * 8;
		in = slice_from(in, CHUNK_HEAD_BYTES);
		if (number - base >= n || number > UINT64_MAX >> SHIFT || count == 0 || in.n < bytes)
			return ERR_CORRUPT;
		if (chunk_of(s, number << SHIFT)) return ERR_CORRUPT;
		struct seq_set_chunk *c = chunk_new(s, number);
		const enum err e = chunk_decode(c, count, in);
		s->count += c->count;
		if (e != OK) {
			chunk_free(s, c);
			return e;
		}
		in = slice_from(in, bytes);
	}
	return OK;
}

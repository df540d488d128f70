/* SPDX-License-Identifier: Apache-2.0 */
/* Finds a fingerprint among the entries of a duplicate window. For a new fingerprint, a generation's bloom filter
 * answers with one word of memory; it is wrong for one in 200 when the generation is full. Behind it, a hash table with
 * linear probing leads to the entries, whose 128 bits decide. */
#include "dedup.h"

enum {
	OFFSET_BITS = 24,
	CAPACITY_MIN = 64,
	CAPACITY_MAX = 1 << OFFSET_BITS,
	ENTRIES_PER_WORD = 4,
	SMALL_WINDOW = 1 << 20, /* entries */
	PREFETCH_AHEAD = 16,
};

/* The places of a fingerprint in any generation. */
struct probe {
	uint64_t bloom_bits;
	uint32_t place; /* a fraction of 2^32, for word and slot */
	uint32_t tag;   /* the upper bits of its slot */
};

static struct probe probe_of(const struct dedup *d, struct fingerprint f)
{
	uint64_t h = fingerprint_hash(f, d->seed), bits = 0;
	for (unsigned i = 0; i < 5; i++) bits |= (uint64_t)1 << (h >> 6 * i & 63);
	uint32_t tag = (uint32_t)(f.high >> 56);
	return (struct probe) { bits, (uint32_t)(h >> 32), (tag ? tag : 1) << OFFSET_BITS };
}

static size_t probe_scale(const struct probe *p, uint32_t count) { return (size_t)((uint64_t)p->place * count >> 32); }

static uint64_t *generation_word(const struct dedup_generation *g, const struct probe *p)
{
	return &g->bloom[probe_scale(p, g->word_count)];
}

/* Returns the slot of the fingerprint, or the free one that it would get. */
static uint32_t *generation_slot(
	const struct dedup *d, const struct dedup_generation *g, const struct probe *p, struct fingerprint f)
{
	for (size_t i = probe_scale(p, g->slot_count);; i = i + 1 < g->slot_count ? i + 1 : 0) {
		if (g->slots[i] == 0) return &g->slots[i];
		uint32_t offset = g->slots[i] ^ p->tag;
		const uint8_t *entry = offset < CAPACITY_MAX ? dedup_entry_at(d, g->first + offset) : NULL;
		if (entry && fingerprint_eq(fingerprint_get(entry), f)) return &g->slots[i];
	}
}

bool dedup_index_find(const struct dedup *d, struct fingerprint f, uint64_t *position)
{
	struct probe p = probe_of(d, f);
	for (size_t i = d->generation_count; i-- > 0;) {
		const struct dedup_generation *g = &d->generations[i];
		if ((*generation_word(g, &p) & p.bloom_bits) != p.bloom_bits) continue;
		uint32_t slot = *generation_slot(d, g, &p, f);
		if (slot == 0) continue;
		*position = g->first + (slot ^ p.tag);
		return true;
	}
	return false;
}

static struct dedup_generation *generation_newest(const struct dedup *d)
{
	return d->generation_count ? &d->generations[d->generation_count - 1] : NULL;
}

static struct dedup_generation *generation_begin(struct dedup *d, uint64_t first, uint64_t entries)
{
	uint32_t capacity = (uint32_t)u64_min(u64_max(entries, CAPACITY_MIN), CAPACITY_MAX);
	struct dedup_generation g = { .first = first,
		.capacity = capacity,
		.word_count = capacity / ENTRIES_PER_WORD,
		.slot_count = capacity + capacity / 2 };
	g.bloom = mem_zalloc(g.word_count * sizeof *g.bloom);
	g.slots = mem_zalloc(g.slot_count * sizeof *g.slots);
	d->generations = mem_realloc(d->generations, (d->generation_count + 1) * sizeof g);
	d->generations[d->generation_count] = g;
	return &d->generations[d->generation_count++];
}

/* A generation also ends when the window has become much smaller than it, so that its memory is freed soon. */
static bool generation_can_take(const struct dedup *d, const struct dedup_generation *g, uint64_t position)
{
	return g->count < g->capacity && position - g->first < CAPACITY_MAX &&
	       g->capacity <= 16 * (d->count + DEDUP_BLOCK_ENTRIES);
}

void dedup_index_add(struct dedup *d, struct fingerprint f, uint64_t position)
{
	struct probe p = probe_of(d, f);
	struct dedup_generation *g = generation_newest(d);
	/* A lookup visits every generation, so a small window grows in large steps. A window of steady size has two. */
	if (!g || !generation_can_take(d, g, position))
		g = generation_begin(d, position, d->count < SMALL_WINDOW ? 4 * d->count : d->count);
	*generation_word(g, &p) |= p.bloom_bits;
	*generation_slot(d, g, &p, f) = p.tag | (uint32_t)(position - g->first);
	g->last = position;
	g->count++;
}

void dedup_index_prefetch(const struct dedup *d, struct fingerprint f)
{
	const struct dedup_generation *g = generation_newest(d);
	if (!g) return;
	struct probe p = probe_of(d, f);
	__builtin_prefetch(generation_word(g, &p), 1);
	__builtin_prefetch(&g->slots[probe_scale(&p, g->slot_count)], 1);
	__asm__ volatile(""); /* else GCC takes the function for one without effect, and removes its calls */
}

void dedup_index_trim(struct dedup *d)
{
	while (d->generation_count && !dedup_block_at(d, d->generations[0].last >> DEDUP_BLOCK_SHIFT)) {
		mem_free(d->generations[0].bloom);
		mem_free(d->generations[0].slots);
		memmove(d->generations, d->generations + 1, --d->generation_count * sizeof *d->generations);
	}
	if (d->generation_count) return;
	mem_free(d->generations);
	d->generations = NULL;
}

void dedup_index_build(struct dedup *d)
{
	if (d->generation_count) return;
	for (size_t i = 0; i < d->block_count; i++) {
		const struct dedup_block *b = &d->blocks[d->at + i];
		uint64_t first = (d->base + i) << DEDUP_BLOCK_SHIFT;
		if (i == 0) (void)generation_begin(d, first, d->count);
		for (size_t k = 0; k < b->count; k++) {
			const uint8_t *entry = b->entries + k * DEDUP_ENTRY_BYTES;
			if (k + PREFETCH_AHEAD < b->count)
				dedup_index_prefetch(
					d, fingerprint_get(entry + (size_t)PREFETCH_AHEAD * DEDUP_ENTRY_BYTES));
			dedup_index_add(d, fingerprint_get(entry), first + k);
		}
	}
}

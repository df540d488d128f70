/* SPDX-License-Identifier: Apache-2.0 */
/* Finds a fingerprint among the entries of a duplicate window. A generation is a hash table whose buckets fill one cache
 * line each, because a read from main memory costs more than all the rest. A bucket begins with a bloom filter, which
 * recognises 95 % of new fingerprints when the generation is full. The tags in its slots leave 1 in 500. For these, the
 * 128 bits of the entry decide. A full bucket overflows into the next one. */
#include "dedup.h"

#include <assert.h>

enum {
	OFFSET_BITS = 24,
	CAPACITY_MIN = 64,
	CAPACITY_MAX = 1 << OFFSET_BITS,
	BUCKET_BYTES = 64,
	BUCKET_SLOTS = 13,
	BUCKET_ENTRIES_MEAN = 9,
	BLOOM_BITS_SET = 4,
	MERGED_WINDOW = 100 * 1000, /* entries that are indexed again within 2 ms */
	SMALL_WINDOW = 1 << 20,     /* entries */
	PREFETCH_AHEAD = 16,
};

struct dedup_bucket {
	uint64_t bloom; /* of the fingerprints that belong here, also of those that overflowed */
	uint32_t count;
	uint32_t slots[BUCKET_SLOTS]; /* a tag of 8 bits, above the position - the generation's first */
};
static_assert(sizeof(struct dedup_bucket) == BUCKET_BYTES, "a bucket is one cache line");

/* The places of a fingerprint in any generation. */
struct probe {
	struct fingerprint fingerprint;
	uint64_t hash, bloom_bits;
	uint32_t tag; /* the upper bits of its slot */
};

static inline struct probe probe_of(const struct dedup *d, struct fingerprint f)
{
	uint64_t hash = fingerprint_hash(f, d->seed), bits = 0;
	for (unsigned i = 0; i < BLOOM_BITS_SET; i++) bits |= (uint64_t)1 << (hash >> 6 * i & 63);
	return (struct probe) { f, hash, bits, (uint32_t)hash >> OFFSET_BITS << OFFSET_BITS };
}

static struct dedup_bucket *generation_bucket(const struct dedup_generation *g, uint64_t hash)
{
	return &g->buckets[(hash >> 32) * g->bucket_count >> 32];
}

static struct dedup_bucket *bucket_next(const struct dedup_generation *g, struct dedup_bucket *b)
{
	return b + 1 < g->buckets + g->bucket_count ? b + 1 : g->buckets;
}

/* Returns the slot of the fingerprint, or NULL. */
static inline uint32_t *generation_find(const struct dedup *d, const struct dedup_generation *g, const struct probe *p)
{
	struct dedup_bucket *b = generation_bucket(g, p->hash);
	if ((b->bloom & p->bloom_bits) != p->bloom_bits) return NULL;
	for (;; b = bucket_next(g, b)) {
		for (uint32_t i = 0; i < b->count; i++) {
			uint32_t offset = b->slots[i] ^ p->tag;
			const uint8_t *entry = offset < CAPACITY_MAX ? dedup_entry_at(d, g->first + offset) : NULL;
			if (entry && fingerprint_eq(fingerprint_get(entry), p->fingerprint)) return &b->slots[i];
		}
		if (b->count < BUCKET_SLOTS) return NULL;
	}
}

bool dedup_index_find(const struct dedup *d, struct fingerprint f, uint64_t *position)
{
	struct probe p = probe_of(d, f);
	for (size_t i = d->generation_count; i-- > 0;) {
		const uint32_t *slot = generation_find(d, &d->generations[i], &p);
		if (!slot) continue;
		*position = d->generations[i].first + (*slot ^ p.tag);
		return true;
	}
	return false;
}

static void generation_prefetch_entries(const struct dedup *d, const struct dedup_generation *g, const struct probe *p)
{
	const struct dedup_bucket *b = generation_bucket(g, p->hash);
	if ((b->bloom & p->bloom_bits) != p->bloom_bits) return;
	for (uint32_t i = 0; i < b->count; i++) {
		uint32_t offset = b->slots[i] ^ p->tag;
		if (offset < CAPACITY_MAX) dedup_prefetch(dedup_entry_at(d, g->first + offset));
	}
}

/* The first loop does little else, so that the processor has many of its loads in flight. */
void dedup_index_prefetch_find(const struct dedup *d, const struct fingerprint *f, size_t count)
{
	struct probe probes[STREAM_PREVIEWS_MAX];
	ASSERT(count <= STREAM_PREVIEWS_MAX);
	for (size_t k = 0; k < count; k++) probes[k] = probe_of(d, f[k]);
	for (size_t i = 0; i < d->generation_count; i++)
		for (size_t k = 0; k < count; k++)
			dedup_prefetch(generation_bucket(&d->generations[i], probes[k].hash));
	for (size_t i = 0; i < d->generation_count; i++)
		for (size_t k = 0; k < count; k++) generation_prefetch_entries(d, &d->generations[i], &probes[k]);
}

/* ---- adding ---- */

static struct dedup_generation *generation_newest(const struct dedup *d)
{
	return d->generation_count ? &d->generations[d->generation_count - 1] : NULL;
}

void dedup_index_prefetch_add(const struct dedup *d, struct fingerprint f)
{
	const struct dedup_generation *g = generation_newest(d);
	if (g) dedup_prefetch(generation_bucket(g, fingerprint_hash(f, d->seed)));
}

/* Large allocations are zeroed by the kernel, page by page at their first use. */
static struct dedup_generation *generation_begin(struct dedup *d, uint64_t first, uint64_t entries)
{
	uint32_t capacity = (uint32_t)u64_min(u64_max(entries, CAPACITY_MIN), CAPACITY_MAX);
	struct dedup_generation g = {
		.first = first, .capacity = capacity, .bucket_count = capacity / BUCKET_ENTRIES_MEAN
	};
	g.memory = mem_zalloc(((size_t)g.bucket_count + 1) * BUCKET_BYTES);
	g.buckets = (void *)(g.memory + (BUCKET_BYTES - (uintptr_t)g.memory % BUCKET_BYTES));
	d->generations = mem_realloc(d->generations, (d->generation_count + 1) * sizeof g);
	d->generations[d->generation_count] = g;
	return &d->generations[d->generation_count++];
}

/* A generation also ends when the window has become much smaller than it, so that its memory is freed soon. */
static bool generation_can_take(const struct dedup *d, const struct dedup_generation *g, uint64_t position)
{
	return g && g->count < g->capacity && position - g->first < CAPACITY_MAX &&
	       g->capacity <= 16 * (d->count + DEDUP_BLOCK_ENTRIES);
}

/* Replaces an older entry with the same fingerprint. */
static void generation_add(const struct dedup *d, struct dedup_generation *g, struct fingerprint f, uint64_t position)
{
	struct probe p = probe_of(d, f);
	uint32_t *slot = generation_find(d, g, &p);
	if (!slot) {
		struct dedup_bucket *b = generation_bucket(g, p.hash);
		b->bloom |= p.bloom_bits;
		while (b->count == BUCKET_SLOTS) b = bucket_next(g, b);
		slot = &b->slots[b->count++];
	}
	*slot = p.tag | (uint32_t)(position - g->first);
	g->last = position;
	g->count++;
}

/* A lookup visits every generation, so a small window grows in large steps. A large one of steady size has two. */
static struct dedup_generation *generation_for(struct dedup *d, uint64_t position)
{
	struct dedup_generation *g = generation_newest(d);
	if (generation_can_take(d, g, position)) return g;
	return generation_begin(d, position, d->count < SMALL_WINDOW ? 4 * d->count : d->count);
}

static void generations_free_oldest(struct dedup *d)
{
	mem_free(d->generations[0].memory);
	memmove(d->generations, d->generations + 1, --d->generation_count * sizeof *d->generations);
}

void dedup_index_add(struct dedup *d, struct fingerprint f, uint64_t position)
{
	if (d->count > MERGED_WINDOW || generation_can_take(d, generation_newest(d), position)) {
		generation_add(d, generation_for(d, position), f, position);
		return;
	}
	while (d->generation_count) generations_free_oldest(d);
	dedup_index_build(d);
}

void dedup_index_trim(struct dedup *d)
{
	while (d->generation_count && !dedup_block_at(d, d->generations[0].last >> DEDUP_BLOCK_SHIFT))
		generations_free_oldest(d);
	if (d->generation_count) return;
	mem_free(d->generations);
	d->generations = NULL;
}

void dedup_index_build(struct dedup *d)
{
	if (d->generation_count || d->count == 0) return;
	(void)generation_begin(d, d->base << DEDUP_BLOCK_SHIFT, d->count <= MERGED_WINDOW ? 4 * d->count : d->count);
	for (size_t i = 0; i < d->block_count; i++) {
		const struct dedup_block *b = &d->blocks[d->at + i];
		uint64_t first = (d->base + i) << DEDUP_BLOCK_SHIFT;
		for (size_t k = 0; k < b->count; k++) {
			const uint8_t *entry = b->entries + k * DEDUP_ENTRY_BYTES;
			if (k + PREFETCH_AHEAD < b->count)
				dedup_index_prefetch_add(
					d, fingerprint_get(entry + (size_t)PREFETCH_AHEAD * DEDUP_ENTRY_BYTES));
			generation_add(d, generation_for(d, first + k), fingerprint_get(entry), first + k);
		}
	}
}

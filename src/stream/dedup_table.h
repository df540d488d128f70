/* SPDX-License-Identifier: Apache-2.0 */
/* dedup_table — a hash table from 32 bits of a fingerprint's hash to the number of its entry. A read from main memory
 * costs more than all the rest of a search, so a search reads one cache line: a bucket with a bloom filter and its slots.
 *
 * Nothing is deleted. A slot is stale when its number is outside the live range. When the table is full or much too
 * large, its live slots move to a new one, one chunk at a time and in the order of their hashes:
 *
 *   old       [ freed ][ freed ][ chunk ][ chunk ]         `moved` chunks are gone, so each hash is in one of the two
 *   current   [ chunk ][ chunk ][ chunk ][ chunk ][ - ][ - ][ - ][ - ] */
#ifndef THEBES_STREAM_DEDUP_TABLE_H
#define THEBES_STREAM_DEDUP_TABLE_H

#include "thebes/base.h"

enum { DEDUP_BUCKET_BYTES = 64, DEDUP_BUCKET_SLOTS = 7, DEDUP_COUNT_MASK = 7, DEDUP_PREFETCH_MAX = 64 };

struct dedup_bucket {
	/* The low bits count the used slots. The others are a bloom filter of the hashes that belong here, also of those
	 * that overflowed into the following buckets. */
	uint64_t head;
	uint32_t hashes[DEDUP_BUCKET_SLOTS];
	uint32_t numbers[DEDUP_BUCKET_SLOTS];
};

struct dedup_chunks {
	uint8_t **memory; /* owned, and each of them; NULL: not allocated yet, or freed */
	uint32_t count;
	uint32_t bucket_count; /* of each */
};

struct dedup_table { /* zeroed when empty */
	struct dedup_chunks current, old;
	uint32_t moved;          /* chunks of `old` */
	uint32_t adds_left;      /* until the next chunk is moved */
	uint64_t used, used_max; /* slots of `current`, also stale ones */
};

/* The live numbers are first .. first + count - 1, modulo 2^32. */
struct dedup_range {
	uint32_t first, count;
};

/* A search for the slots of one hash; valid until the table changes. */
struct dedup_probe {
	struct dedup_bucket *home; /* where the hash belongs */
	struct dedup_bucket *chunk, *chunk_end;
	struct dedup_bucket *bucket; /* with `slot`: the next one to visit */
	uint64_t bloom_bits;
	uint32_t hash, slot;
	bool is_in_old;
};

/* Makes an empty table large enough for so many slots. */
void dedup_table_reserve(struct dedup_table *t, uint64_t count);
void dedup_table_clear(struct dedup_table *t); /* also frees it */
/* Adds a slot for the hash of the probe. `live` includes its number. */
void dedup_table_add(struct dedup_table *t, const struct dedup_probe *p, uint32_t number, struct dedup_range live);
/* Takes a step towards a smaller table if few slots are live. Call it for each expired block of entries. */
void dedup_table_shrink(struct dedup_table *t, struct dedup_range live);
/* Returns the number in the next slot with the hash, which the caller may change; NULL: there is none. */
uint32_t *dedup_probe_next(struct dedup_probe *p);

static inline bool dedup_table_is_empty(const struct dedup_table *t) { return t->current.count == 0; }
static inline uint32_t dedup_bucket_used(const struct dedup_bucket *b) { return b->head & DEDUP_COUNT_MASK; }

static inline uint32_t dedup_chunks_index(const struct dedup_chunks *c, uint32_t hash)
{
	return (uint32_t)((uint64_t)hash * c->count >> 32);
}

static inline struct dedup_bucket *dedup_chunks_at(const struct dedup_chunks *c, uint32_t index)
{
	uint8_t *memory = c->memory[index];
	return (void *)(memory + -(uintptr_t)memory % DEDUP_BUCKET_BYTES);
}

static inline struct dedup_probe dedup_chunks_probe(const struct dedup_chunks *c, uint32_t hash)
{
	struct dedup_probe p = { .chunk = dedup_chunks_at(c, dedup_chunks_index(c, hash)), .hash = hash };
	uint32_t within = hash * c->count;
	uint64_t mixed = hash * 0x9e3779b97f4a7c15u; /* the hashes of a bucket differ only in their low bits */
	uint64_t bits =
		(uint64_t)1 << (mixed >> 58) | (uint64_t)1 << (mixed >> 52 & 63) | (uint64_t)1 << (mixed >> 46 & 63);
	p.bloom_bits = bits & ~(uint64_t)DEDUP_COUNT_MASK;
	p.chunk_end = p.chunk + c->bucket_count;
	p.home = p.bucket = p.chunk + ((uint64_t)within * c->bucket_count >> 32);
	return p;
}

/* Begins a search, without reading its bucket. The table must not be empty. */
static inline struct dedup_probe dedup_table_probe(const struct dedup_table *t, uint32_t hash)
{
	bool is_in_old = t->old.count && dedup_chunks_index(&t->old, hash) >= t->moved;
	struct dedup_probe p = dedup_chunks_probe(is_in_old ? &t->old : &t->current, hash);
	p.is_in_old = is_in_old;
	return p;
}

/* Returns false if the bloom filter shows that the hash has no slot. */
static inline bool dedup_probe_can_match(const struct dedup_probe *p)
{
	return (p->home->head & p->bloom_bits) == p->bloom_bits;
}

#endif

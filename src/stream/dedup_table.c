/* SPDX-License-Identifier: Apache-2.0 */
#include "dedup_table.h"

#include <assert.h>

enum {
	CHUNK_BUCKETS_MIN = 4,
	CHUNK_BUCKETS = 2048, /* moving them takes 0.1 ms */
	ADDS_PER_MOVE = 512,
	/* Shares of the used slots. No chunk gets full: the hash has a secret seed, and a fingerprint has one slot. */
	LOAD_NEW_PERCENT = 40,
	LOAD_RESERVED_PERCENT = 60,
	LOAD_MAX_PERCENT = 80,
	SHRINK_FACTOR = 8,
};
static_assert(sizeof(struct dedup_bucket) == DEDUP_BUCKET_BYTES, "a bucket is one cache line");
static_assert(DEDUP_BUCKET_SLOTS <= DEDUP_COUNT_MASK, "the head of a bucket counts its slots");

static inline struct dedup_bucket *probe_bucket_after(const struct dedup_probe *p, struct dedup_bucket *b)
{
	return b + 1 < p->chunk_end ? b + 1 : p->chunk;
}

uint32_t *dedup_probe_next(struct dedup_probe *p)
{
	for (;;) {
		uint32_t used = dedup_bucket_used(p->bucket);
		while (p->slot < used)
			if (p->bucket->hashes[p->slot++] == p->hash) return &p->bucket->numbers[p->slot - 1];
		if (used < DEDUP_BUCKET_SLOTS) return NULL;
		p->bucket = probe_bucket_after(p, p->bucket);
		p->slot = 0;
		ASSERT(p->bucket != p->home);
	}
}

static inline void probe_put(const struct dedup_probe *p, uint32_t number)
{
	struct dedup_bucket *b = p->home;
	b->head |= p->bloom_bits;
	while (dedup_bucket_used(b) == DEDUP_BUCKET_SLOTS) {
		b = probe_bucket_after(p, b);
		ASSERT(b != p->home);
	}
	b->hashes[dedup_bucket_used(b)] = p->hash;
	b->numbers[dedup_bucket_used(b)] = number;
	b->head++;
}

/* Allocates the chunks up to this index. They are allocated in rising order. */
static void chunks_allocate(const struct dedup_chunks *c, uint32_t last)
{
	for (uint32_t i = last + 1; i-- > 0 && !c->memory[i];)
		c->memory[i] = mem_zalloc(((size_t)c->bucket_count + 1) * DEDUP_BUCKET_BYTES);
}

static void chunks_deinit(struct dedup_chunks *c)
{
	for (uint32_t i = 0; i < c->count; i++) mem_free(c->memory[i]);
	mem_free(c->memory);
	*c = (struct dedup_chunks) { 0 };
}

static void table_begin_new(struct dedup_table *t, uint64_t count, unsigned load_percent)
{
	uint64_t buckets = u64_max(CHUNK_BUCKETS_MIN, count * 100 / load_percent / DEDUP_BUCKET_SLOTS);
	t->current.count = (uint32_t)((buckets + CHUNK_BUCKETS - 1) / CHUNK_BUCKETS);
	t->current.bucket_count = (uint32_t)u64_min(buckets, CHUNK_BUCKETS);
	t->current.memory = mem_zalloc(t->current.count * sizeof *t->current.memory);
	t->used = 0;
	t->used_max =
		(uint64_t)t->current.count * t->current.bucket_count * DEDUP_BUCKET_SLOTS * LOAD_MAX_PERCENT / 100;
}

static void table_move_chunk(struct dedup_table *t, struct dedup_range live)
{
	const struct dedup_chunks current = t->current;
	const struct dedup_bucket *b = dedup_chunks_at(&t->old, t->moved), *end = b + t->old.bucket_count;
	uint64_t last_hash = ((((uint64_t)t->moved + 1) << 32) - 1) / t->old.count, used = t->used;
	chunks_allocate(&current, dedup_chunks_index(&current, (uint32_t)last_hash));
	for (; b < end; b++) {
		for (uint32_t i = 0, count = dedup_bucket_used(b); i < count; i++) {
			if (b->numbers[i] - live.first >= live.count) continue;
			struct dedup_probe p = dedup_chunks_probe(&current, b->hashes[i]);
			probe_put(&p, b->numbers[i]);
			used++;
		}
	}
	t->used = used;
	t->adds_left = ADDS_PER_MOVE;
	mem_free(t->old.memory[t->moved]);
	t->old.memory[t->moved++] = NULL;
	if (t->moved == t->old.count) chunks_deinit(&t->old);
}

/* The new table also takes the slots that are added until the last chunk is moved. */
static void table_begin_move(struct dedup_table *t, struct dedup_range live)
{
	t->old = t->current;
	t->moved = 0;
	table_begin_new(t, u64_max(live.count, (uint64_t)2 * (t->old.count - 1) * ADDS_PER_MOVE), LOAD_NEW_PERCENT);
	table_move_chunk(t, live);
}

void dedup_table_reserve(struct dedup_table *t, uint64_t count)
{
	ASSERT(dedup_table_is_empty(t));
	table_begin_new(t, count, LOAD_RESERVED_PERCENT);
	chunks_allocate(&t->current, t->current.count - 1);
}

void dedup_table_clear(struct dedup_table *t)
{
	chunks_deinit(&t->current);
	chunks_deinit(&t->old);
	*t = (struct dedup_table) { 0 };
}

void dedup_table_add(struct dedup_table *t, const struct dedup_probe *p, uint32_t number, struct dedup_range live)
{
	probe_put(p, number);
	t->used += !p->is_in_old;
	if (t->old.count && --t->adds_left == 0) table_move_chunk(t, live);
	if (!t->old.count && t->used >= t->used_max) table_begin_move(t, live);
}

void dedup_table_shrink(struct dedup_table *t, struct dedup_range live)
{
	if (live.count == 0)
		dedup_table_clear(t);
	else if (t->old.count)
		table_move_chunk(t, live);
	else if (live.count < t->used_max / SHRINK_FACTOR)
		table_begin_move(t, live);
}

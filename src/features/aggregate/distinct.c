/* SPDX-License-Identifier: Apache-2.0 */
/* An exact count of distinct values has to keep each of them. In the accumulators of an entry they would be copied at
 * every fold, and would not fit a row. So each entry has a hash set beside it, with a fingerprint of 128 bits for each
 * value. A large set is split into shards that grow one by one, so that no call rehashes millions of values. */
#include "aggregate_internal.h"

enum { SLOTS_MIN = 4, SHARD_BITS = 8, SPLIT_AT = 4096, ROW_VALUES_MAX = 256, MALLOC_BYTES = 16 };

struct fingerprint {
	uint64_t low, high; /* low is odd; 0: the slot is free */
};

struct distinct_shard {
	struct fingerprint *slots; /* owned; linear probing */
	size_t count, capacity;    /* capacity: 0 or a power of two */
};

struct distinct_set {
	struct distinct_shard *shards; /* &only, or an owned array */
	size_t shard_count;
	struct distinct_shard only;
	size_t id_bytes;
	uint8_t id[];
};

/* The seeds are part of the stored format. */
void fingerprint_make(size_t call, enum expr_kind kind, struct slice text, uint8_t out[FINGERPRINT_BYTES])
{
	for (uint8_t half = 0; half < 2; half++) {
		const uint8_t purpose[] = { (uint8_t)call, (uint8_t)kind, half };
		le64_put(out + half * sizeof(uint64_t),
			hash_bytes(text.p, text.n, hash_bytes(purpose, sizeof purpose, 0)));
	}
}

static struct fingerprint fingerprint_read(const uint8_t *p)
{
	return (struct fingerprint) { le64_get(p) | 1, le64_get(p + sizeof(uint64_t)) };
}

/* ---- one set ---- */

/* Producers choose the values, so their places depend on the secret seed. */
static uint64_t fingerprint_hash(const struct distinct_sets *d, struct fingerprint f)
{
	return map_hash(&d->by_id, slice_of(&f, sizeof f));
}

static struct distinct_shard *set_shard(const struct distinct_set *s, uint64_t hash)
{
	return &s->shards[s->shard_count > 1 ? hash >> (64 - SHARD_BITS) : 0];
}

/* Returns the slot that has the value, or the free one for it. */
static struct fingerprint *shard_probe(const struct distinct_shard *shard, struct fingerprint f, uint64_t hash)
{
	ASSERT(shard->count < shard->capacity);
	for (;; hash++) {
		struct fingerprint *slot = &shard->slots[hash & (shard->capacity - 1)];
		if (slot->low == 0 || (slot->low == f.low && slot->high == f.high)) return slot;
	}
}

static void shard_deinit(struct distinct_sets *d, struct distinct_shard *shard)
{
	if (shard->capacity) d->memory_bytes -= shard->capacity * sizeof *shard->slots + MALLOC_BYTES;
	d->value_count -= shard->count;
	mem_free(shard->slots);
	*shard = (struct distinct_shard) { 0 };
}

static void shard_grow(struct distinct_sets *d, struct distinct_shard *shard)
{
	struct distinct_shard larger = { .capacity = size_max(SLOTS_MIN, 2 * shard->capacity) };
	larger.slots = mem_zalloc(larger.capacity * sizeof *larger.slots);
	for (size_t i = 0; i < shard->capacity; i++) {
		const struct fingerprint f = shard->slots[i];
		if (f.low) *shard_probe(&larger, f, fingerprint_hash(d, f)) = f;
	}
	larger.count = shard->count;

	shard_deinit(d, shard);
	*shard = larger;
	d->memory_bytes += larger.capacity * sizeof *larger.slots + MALLOC_BYTES;
	d->value_count += larger.count;
}

static bool set_has(const struct distinct_sets *d, const struct distinct_set *s, struct fingerprint f)
{
	const uint64_t hash = fingerprint_hash(d, f);
	const struct distinct_shard *shard = set_shard(s, hash);
	return shard->count > 0 && shard_probe(shard, f, hash)->low != 0;
}

/* The set lacks the value. */
static void set_insert(struct distinct_sets *d, struct distinct_set *s, struct fingerprint f)
{
	const uint64_t hash = fingerprint_hash(d, f);
	struct distinct_shard *shard = set_shard(s, hash);
	if (4 * (shard->count + 1) > 3 * shard->capacity) shard_grow(d, shard);
	*shard_probe(shard, f, hash) = f;
	shard->count++;
	d->value_count++;
}

static void set_split(struct distinct_sets *d, struct distinct_set *s)
{
	ASSERT(s->shard_count == 1);
	s->shard_count = 1 << SHARD_BITS;
	s->shards = mem_zalloc(s->shard_count * sizeof *s->shards);
	d->memory_bytes += s->shard_count * sizeof *s->shards;

	for (size_t i = 0; i < s->only.capacity; i++)
		if (s->only.slots[i].low) set_insert(d, s, s->only.slots[i]);
	shard_deinit(d, &s->only);
}

static struct slice distinct_set_id(const void *item)
{
	const struct distinct_set *s = item;
	return slice_of(s->id, s->id_bytes);
}

/* The map has up to four slots for it. */
static uint64_t set_own_bytes(const struct distinct_set *s)
{
	return sizeof *s + s->id_bytes + MALLOC_BYTES + 4 * sizeof(struct map_slot);
}

static struct distinct_set *set_new(struct distinct_sets *d, struct slice id)
{
	struct distinct_set *s = mem_alloc(sizeof *s + id.n);
	*s = (struct distinct_set) { .shards = &s->only, .shard_count = 1, .id_bytes = id.n };
	memcpy(s->id, id.p, id.n);
	(void)map_put(&d->by_id, s);
	d->memory_bytes += set_own_bytes(s);
	return s;
}

static void set_free(struct distinct_sets *d, struct distinct_set *s)
{
	for (size_t i = 0; i < s->shard_count; i++) shard_deinit(d, &s->shards[i]);
	if (s->shard_count > 1) {
		d->memory_bytes -= s->shard_count * sizeof *s->shards;
		mem_free(s->shards);
	}
	if (d->walk.set == s) d->walk.set = NULL;
	d->memory_bytes -= set_own_bytes(s);
	mem_free(s);
}

/* ---- the sets of a table ---- */

void distinct_sets_init(struct distinct_sets *d, const struct aggregate *a, uint64_t seed)
{
	*d = (struct distinct_sets) { .aggregate = a };
	map_init(&d->by_id, seed, distinct_set_id);
}

void distinct_sets_deinit(struct distinct_sets *d)
{
	struct distinct_set *s;
	for (size_t i = 0; (s = map_next(&d->by_id, &i)) != NULL;) set_free(d, s);
	map_deinit(&d->by_id);
	ASSERT(d->memory_bytes == 0 && d->value_count == 0);
}

/* Returns how many of the fingerprints are new. */
static uint64_t distinct_sets_add_values(struct distinct_sets *d, struct slice id, struct slice fingerprints)
{
	struct distinct_set *s = map_get(&d->by_id, id);
	const uint64_t count_before = d->value_count;
	if (!s) s = set_new(d, id);

	for (size_t at = 0; at < fingerprints.n; at += FINGERPRINT_BYTES) {
		const struct fingerprint f = fingerprint_read(fingerprints.p + at);
		if (!set_has(d, s, f)) set_insert(d, s, f);
		if (s->only.count == SPLIT_AT) set_split(d, s);
	}
	return d->value_count - count_before;
}

bool distinct_sets_add(struct distinct_sets *d, struct slice id, struct slice accumulators, struct buf *to)
{
	struct row_reader r = { .rest = accumulators };
	bool has_values = false;
	for (size_t i = 0; i < d->aggregate->call_count; i++) {
		const enum fold_function function = d->aggregate->calls[i].function;
		struct accumulator c;
		accumulator_read(function, &r, &c);
		if (function == FOLD_DISTINCT) {
			has_values |= c.text.n > 0;
			c = (struct accumulator) { .count = c.text.n ? distinct_sets_add_values(d, id, c.text) : 0 };
		}
		accumulator_write(function, &c, to);
	}
	return has_values;
}

bool distinct_sets_have(const struct distinct_sets *d, struct slice id, struct slice accumulators)
{
	const struct distinct_set *s = map_get(&d->by_id, id);
	struct row_reader r = { .rest = accumulators };
	for (size_t i = 0; i < d->aggregate->call_count; i++) {
		const enum fold_function function = d->aggregate->calls[i].function;
		struct accumulator c;
		accumulator_read(function, &r, &c);
		for (size_t at = 0; function == FOLD_DISTINCT && at < c.text.n; at += FINGERPRINT_BYTES)
			if (!s || !set_has(d, s, fingerprint_read(c.text.p + at))) return false;
	}
	return true;
}

void distinct_sets_remove(struct distinct_sets *d, struct slice id)
{
	struct distinct_set *s = map_del(&d->by_id, id);
	if (s) set_free(d, s);
}

/* ---- walks ---- */

void distinct_walk_start(struct distinct_sets *d, struct slice id)
{
	d->walk.set = map_get(&d->by_id, id);
	d->walk.shard = d->walk.slot = 0;
}

/* Returns NULL after the last value. */
static const struct fingerprint *distinct_walk_step(struct distinct_sets *d)
{
	for (const struct distinct_set *s = d->walk.set; s && d->walk.shard < s->shard_count; d->walk.shard++) {
		const struct distinct_shard *shard = &s->shards[d->walk.shard];
		while (d->walk.slot < shard->capacity) {
			const struct fingerprint *f = &shard->slots[d->walk.slot++];
			if (f->low) return f;
		}
		d->walk.slot = 0;
	}
	return NULL;
}

/* The entry has the counts, so the first call carries the values of all. */
struct slice distinct_walk_next(struct distinct_sets *d, struct buf *to)
{
	uint8_t values[ROW_VALUES_MAX * FINGERPRINT_BYTES];
	size_t n = 0;
	for (; n < sizeof values; n += FINGERPRINT_BYTES) {
		const struct fingerprint *f = distinct_walk_step(d);
		if (!f) break;
		le64_put(values + n, f->low);
		le64_put(values + n + sizeof(uint64_t), f->high);
	}
	if (n == 0) return SLICE_NULL;

	for (size_t i = 0; i < d->aggregate->call_count; i++) {
		const enum fold_function function = d->aggregate->calls[i].function;
		const size_t carried = function == FOLD_DISTINCT ? n : 0;
		accumulator_write(function, &(struct accumulator) { .text = slice_of(values, carried) }, to);
		n -= carried;
	}
	return distinct_set_id(d->walk.set);
}

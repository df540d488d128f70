/* SPDX-License-Identifier: Apache-2.0 */
#include "dedup/dedup_block.h"

#include <assert.h>

/* ---- memory ---- */

enum { SLAB_BLOCKS = 128, SLAB_BLOCK_BYTES = DEDUP_BLOCK_ENTRIES_MAX * FINGERPRINT_BYTES };
struct slab {
	uint8_t blocks[SLAB_BLOCKS][SLAB_BLOCK_BYTES];
	uint32_t refs;
};

void dedup_block_use_slab(struct dedup_block *b, const struct dedup_block *before)
{
	if (before->slab && before->fingerprints != before->slab->blocks[SLAB_BLOCKS - 1]) {
		b->slab = before->slab;
		b->fingerprints = before->fingerprints + SLAB_BLOCK_BYTES;
	} else {
		b->slab = mem_alloc(sizeof *b->slab);
		b->slab->refs = 0;
		b->fingerprints = b->slab->blocks[0];
	}
	b->cap = DEDUP_BLOCK_ENTRIES_MAX;
	b->slab->refs++;
}

void dedup_block_deinit(const struct dedup_block *b)
{
	mem_free(b->runs);
	if (!b->slab)
		mem_free(b->fingerprints);
	else if (--b->slab->refs == 0)
		mem_free(b->slab);
}

static void block_reserve(struct dedup_block *b, size_t count)
{
	if (count <= b->cap) return;
	b->cap = (uint16_t)count;
	b->fingerprints = mem_realloc(b->fingerprints, count * FINGERPRINT_BYTES);
}

static void block_reserve_runs(struct dedup_block *b, size_t count)
{
	b->run_cap = (uint16_t)count;
	b->runs = mem_realloc(b->runs, count * sizeof *b->runs);
}

/* ---- runs ----
 * From the low bits: the index of its first entry, the distance of that from first_seq, ticks since first_time_ns. */

enum { SEQ_BITS = 24, TICKS_SHIFT = DEDUP_INDEX_BITS + SEQ_BITS };
#define SEQ_DISTANCE_MAX (((uint64_t)1 << SEQ_BITS) - 1)
#define TICKS_MAX (UINT64_MAX >> TICKS_SHIFT) /* 12 days */

static uint32_t run_index(uint64_t run) { return run & ((1u << DEDUP_INDEX_BITS) - 1); }
static uint64_t run_ticks(uint64_t run) { return run >> TICKS_SHIFT; }
/* Returns the number of sequences since first_seq that have no entry. */
static uint64_t run_skipped(uint64_t run) { return (run >> DEDUP_INDEX_BITS & SEQ_DISTANCE_MAX) - run_index(run); }

static uint32_t block_find_run(const struct dedup_block *b, uint32_t index)
{
	uint32_t low = 0, high = b->run_count;
	while (low + 1 < high) {
		uint32_t mid = low + (high - low) / 2;
		if (run_index(b->runs[mid]) <= index)
			low = mid;
		else
			high = mid;
	}
	return low;
}

static void block_add_run(struct dedup_block *b, uint64_t run)
{
	if (b->run_count == b->run_cap)
		block_reserve_runs(b, size_min(DEDUP_BLOCK_ENTRIES_MAX, 5 + 2 * (size_t)b->run_cap));
	b->runs[b->run_count++] = run;
	b->ticks_max = (uint32_t)u64_max(b->ticks_max, run_ticks(run));
	b->has_gaps |= run_skipped(run) != 0;
}

/* ---- entries ---- */

bool dedup_block_can_take(const struct dedup_block *b, uint64_t seq, int64_t time_ns)
{
	return b->count < DEDUP_BLOCK_ENTRIES && seq - b->first_seq <= SEQ_DISTANCE_MAX &&
	       dedup_block_ns_until(b, time_ns) <= TICKS_MAX * DEDUP_TICK_NS && !dedup_block_is_ahead(b, time_ns);
}

static inline void block_append(struct dedup_block *b, struct fingerprint f, uint64_t seq_distance, uint64_t ns)
{
	uint64_t last = b->count ? b->runs[b->run_count - 1] : 0;
	bool has_same_tick = run_ticks(last) * DEDUP_TICK_NS - ns < DEDUP_TICK_NS;
	if (b->count == 0 || seq_distance - b->count != run_skipped(last) || !has_same_tick) {
		uint64_t ticks = u64_min((ns + DEDUP_TICK_NS - 1) / DEDUP_TICK_NS, TICKS_MAX);
		block_add_run(b, ticks << TICKS_SHIFT | seq_distance << DEDUP_INDEX_BITS | b->count);
	}
	fingerprint_put(dedup_block_fingerprint(b, b->count++), f);
}

/* A block begins small, because most streams have few entries. */
void dedup_block_append(struct dedup_block *b, struct fingerprint f, uint64_t seq, int64_t time_ns)
{
	if (b->count == b->cap) block_reserve(b, size_min(DEDUP_BLOCK_ENTRIES, 4 + 3 * (size_t)b->cap));
	block_append(b, f, seq - b->first_seq, dedup_block_ns_until(b, time_ns));
}

void dedup_block_remove_last(struct dedup_block *b)
{
	ASSERT(b->count > b->applied);
	b->count--;
	if (run_index(b->runs[b->run_count - 1]) == b->count) b->run_count--;
}

uint64_t dedup_block_skipped(const struct dedup_block *b, uint32_t index)
{
	return run_skipped(b->runs[block_find_run(b, index)]);
}

uint64_t dedup_block_ticks(const struct dedup_block *b, uint32_t index)
{
	return run_ticks(b->runs[block_find_run(b, index)]);
}

/* ---- the state store (docs/reference/formats.md#duplicate-windows) ---- */

/* zero u64 | first sequence u64 | first time i64 | entries u64 | fingerprints | runs
 * The zero tells it from the older format: no message has sequence 0. */
enum { HEAD_BYTES = 32, RUN_BYTES = 8 };

struct slice dedup_block_encode(const struct dedup_block *b, uint8_t out[DEDUP_VALUE_BYTES_MAX])
{
	ASSERT(b->applied > 0);
	size_t n = HEAD_BYTES + (size_t)b->applied * FINGERPRINT_BYTES;
	le64_put(out, 0);
	le64_put(out + 8, b->first_seq);
	le64_put(out + 16, (uint64_t)b->first_time_ns);
	le64_put(out + 24, b->applied);
	memcpy(out + HEAD_BYTES, b->fingerprints, n - HEAD_BYTES);
	for (uint32_t i = 0; i < b->run_count && run_index(b->runs[i]) < b->applied; i++, n += RUN_BYTES)
		le64_put(out + n, b->runs[i]);
	return slice_of(out, n);
}

static bool block_can_restore_run(const struct dedup_block *b, uint64_t run)
{
	if (b->run_count == 0) return run_index(run) == 0;
	uint64_t last = b->runs[b->run_count - 1];
	return run_index(run) > run_index(last) && run_index(run) - 1 + run_skipped(last) <= SEQ_DISTANCE_MAX;
}

static enum err block_decode_runs(struct dedup_block *b, struct slice value)
{
	uint64_t count = le64_get(value.p + 24);
	if (le64_get(value.p + 8) == 0 || count == 0 || count > DEDUP_BLOCK_ENTRIES_MAX) return ERR_CORRUPT;
	struct slice runs = slice_from(value, HEAD_BYTES + count * FINGERPRINT_BYTES);
	if (runs.n == 0 || runs.n % RUN_BYTES || runs.n > count * RUN_BYTES) return ERR_CORRUPT;
	block_reserve_runs(b, runs.n / RUN_BYTES);
	for (; runs.n; runs = slice_from(runs, RUN_BYTES)) {
		uint64_t run = le64_get(runs.p);
		if (!block_can_restore_run(b, run) || run_index(run) >= count) return ERR_CORRUPT;
		block_add_run(b, run);
	}
	if (count - 1 + run_skipped(b->runs[b->run_count - 1]) > SEQ_DISTANCE_MAX) return ERR_CORRUPT;
	block_reserve(b, count);
	memcpy(b->fingerprints, value.p + HEAD_BYTES, count * FINGERPRINT_BYTES);
	b->first_seq = le64_get(value.p + 8);
	b->first_time_ns = (int64_t)le64_get(value.p + 16);
	b->count = b->applied = (uint16_t)count;
	return OK;
}

/* Only read; format levels 2 and 3 stored it:
 * first sequence u64 | first time i64 | last time i64 | { fingerprint | u64: microseconds << 24 | sequence distance }… */
enum { LEVEL2_HEAD_BYTES = 24, LEVEL2_ENTRY_BYTES = FINGERPRINT_BYTES + 8 };

static enum err block_decode_level2(struct dedup_block *b, struct slice value)
{
	struct slice entries = slice_from(value, LEVEL2_HEAD_BYTES);
	if (entries.n % LEVEL2_ENTRY_BYTES || entries.n / LEVEL2_ENTRY_BYTES > DEDUP_BLOCK_ENTRIES_MAX)
		return ERR_CORRUPT;
	b->first_seq = le64_get(value.p);
	b->first_time_ns = (int64_t)le64_get(value.p + 8);
	block_reserve(b, entries.n / LEVEL2_ENTRY_BYTES);
	for (; entries.n; entries = slice_from(entries, LEVEL2_ENTRY_BYTES)) {
		uint64_t word = le64_get(entries.p + FINGERPRINT_BYTES);
		block_append(b, fingerprint_get(entries.p), word & SEQ_DISTANCE_MAX, (word >> SEQ_BITS) * NS_PER_US);
	}
	b->applied = b->count;
	return OK;
}

enum err dedup_block_decode(struct dedup_block *b, struct slice value)
{
	if (value.n < HEAD_BYTES) return ERR_CORRUPT;
	return le64_get(value.p) == 0 ? block_decode_runs(b, value) : block_decode_level2(b, value);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The blocks of a duplicate window: appends entries, expires blocks, writes and restores them. */
#include "dedup.h"

enum { BLOCK_HEAD_BYTES = 24 };
#define BLOCK_NUMBER_MAX (UINT64_MAX >> 11)
#define SEQ_DISTANCE_MAX (((uint64_t)1 << DEDUP_SEQ_BITS) - 1)
#define TIME_DISTANCE_US_MAX (UINT64_MAX >> DEDUP_SEQ_BITS) /* 12 days */

/* The blocks of a large window are allocated together. One by one, they would lie between short-lived buffers and
 * fragment the heap, which makes every allocation slow. */
enum { SLAB_BLOCKS = 85, SLAB_WINDOW_MIN = 2 * SLAB_BLOCKS * DEDUP_BLOCK_ENTRIES };
struct dedup_slab {
	uint32_t used, refs;
	uint8_t blocks[SLAB_BLOCKS][DEDUP_BLOCK_ENTRIES * DEDUP_ENTRY_BYTES];
};

/* Makes space for another entry in the newest block. It begins small, because most streams have few entries. */
static void dedup_block_grow(const struct dedup *d, struct dedup_block *b)
{
	if (b->count || d->count < SLAB_WINDOW_MIN) {
		b->cap = (uint16_t)u64_min(DEDUP_BLOCK_ENTRIES, 4 + 2 * d->count);
		b->entries = mem_realloc(b->entries, (size_t)b->cap * DEDUP_ENTRY_BYTES);
		return;
	}
	b->slab = b[-1].slab;
	if (!b->slab || b->slab->used == SLAB_BLOCKS) { b->slab = extent_alloc(); }
	b->slab->refs++;
	b->cap = DEDUP_BLOCK_ENTRIES;
	b->entries = b->slab->blocks[b->slab->used++];
}

static void dedup_block_deinit(const struct dedup_block *b)
{
	if (!b->slab)
		mem_free(b->entries);
	else if (--b->slab->refs == 0)
		extent_free(b->slab);
}

void dedup_init(struct dedup *d, uint8_t key_kind, uint64_t seed)
{
	*d = (struct dedup) { .key_kind = key_kind, .seed = seed };
}

void dedup_deinit(struct dedup *d)
{
	for (size_t i = 0; i < d->block_count; i++) dedup_block_deinit(&d->blocks[d->at + i]);
	mem_free(d->blocks);
	mem_free(d->inflight.ring);
	dedup_table_clear(&d->table);
	dirty_set_deinit(&d->dirty);
	*d = (struct dedup) { 0 };
}

/* Call it before the block changes. */
static void dedup_mark(struct dedup *d, uint64_t number)
{
	if (dirty_set_mark(&d->dirty, number)) dedup_write(d, number, &d->dirty.early);
}

static struct dedup_block *dedup_block_append(struct dedup *d, struct dedup_block block)
{
	if (d->at + d->block_count == d->block_cap) {
		if (d->at > d->block_count) {
			memmove(d->blocks, d->blocks + d->at, d->block_count * sizeof *d->blocks);
			d->at = 0;
		} else {
			d->block_cap = d->block_cap ? d->block_cap * 2 : 2;
			d->blocks = mem_realloc(d->blocks, d->block_cap * sizeof *d->blocks);
		}
	}
	struct dedup_block *b = &d->blocks[d->at + d->block_count++];
	*b = block;
	b->first_number = d->first_number + (uint32_t)d->count;
	return b;
}

/* Times may fall in a restored backup; such an entry gets the first time of its block. */
static uint64_t dedup_time_distance_us(const struct dedup_block *b, int64_t time_ns)
{
	return time_ns > b->first_time_ns ? ((uint64_t)time_ns - (uint64_t)b->first_time_ns) / NS_PER_US : 0;
}

static bool dedup_block_can_take(const struct dedup_block *b, uint64_t seq, int64_t time_ns)
{
	return b->count < DEDUP_BLOCK_ENTRIES && seq - b->first_seq <= SEQ_DISTANCE_MAX &&
	       dedup_time_distance_us(b, time_ns) <= TIME_DISTANCE_US_MAX;
}

void dedup_add(struct dedup *d, struct fingerprint f, uint64_t seq, int64_t time_ns)
{
	bool is_indexed = dedup_inflight_apply(d, f, seq);
	uint64_t number = d->base + d->block_count - 1;
	struct dedup_block *b = dedup_block_at(d, number);
	bool is_new = !b || !dedup_block_can_take(b, seq, time_ns);
	number += is_new;
	dedup_mark(d, number);
	if (is_new) b = dedup_block_append(d, (struct dedup_block) { seq, time_ns, time_ns, 0, 0, 0, NULL, NULL });
	if (b->count == b->cap) dedup_block_grow(d, b);
	uint8_t *entry = b->entries + (size_t)b->count * DEDUP_ENTRY_BYTES;
	fingerprint_put(entry, f);
	le64_put(
		entry + FINGERPRINT_BYTES, dedup_time_distance_us(b, time_ns) << DEDUP_SEQ_BITS | (seq - b->first_seq));
	if (time_ns > b->last_time_ns) b->last_time_ns = time_ns;
	d->count++;
	b->count++;
	if (!is_indexed) (void)dedup_index_put(d, f, b->first_number + b->count - 1);
}

static uint64_t dedup_entry_seq(const struct dedup_block *b, const uint8_t *entry)
{
	return b->first_seq + (le64_get(entry + FINGERPRINT_BYTES) & SEQ_DISTANCE_MAX);
}

/* Nearly all blocks are full, so the first guess is usually right. */
const uint8_t *dedup_entry_by_number(const struct dedup *d, uint32_t number, const struct dedup_block **block)
{
	const struct dedup_block *blocks = d->blocks + d->at;
	uint32_t age = number - d->first_number;
	size_t low = (size_t)(dedup_block_guess(d, number) - blocks), high = d->block_count;
	ASSERT(age < d->count);
	while (number - blocks[low].first_number >= blocks[low].count) {
		size_t mid = low + (high - low) / 2;
		if (blocks[mid].first_number - d->first_number <= age)
			low = mid;
		else
			high = mid;
	}
	*block = &blocks[low];
	return blocks[low].entries + (size_t)(number - blocks[low].first_number) * DEDUP_ENTRY_BYTES;
}

uint64_t dedup_find(const struct dedup *d, struct fingerprint f, int64_t since_ns)
{
	uint32_t number;
	return dedup_index_find(d, f, &number) ? dedup_seq_by_number(d, number, since_ns) : 0;
}

uint64_t dedup_seq_by_number(const struct dedup *d, uint32_t number, int64_t since_ns)
{
	if (number - d->first_number >= d->count) return dedup_inflight_at(d, number)->seq;
	const struct dedup_block *b;
	const uint8_t *entry = dedup_entry_by_number(d, number, &b);
	bool is_recent = le64_get(entry + FINGERPRINT_BYTES) >> DEDUP_SEQ_BITS >= dedup_time_distance_us(b, since_ns);
	return is_recent ? dedup_entry_seq(b, entry) : 0;
}

void dedup_expire(struct dedup *d, int64_t before_ns, size_t blocks_max)
{
	for (; blocks_max && d->block_count; blocks_max--) {
		if (d->blocks[d->at].last_time_ns >= before_ns && d->count <= DEDUP_ENTRIES_MAX) break;
		dedup_mark(d, d->base);
		d->count -= d->blocks[d->at].count;
		d->first_number += d->blocks[d->at].count;
		dedup_block_deinit(&d->blocks[d->at]);
		d->at++;
		d->base++;
		d->block_count--;
		dedup_index_trim(d);
	}
}

void dedup_forget(struct dedup *d, bool (*is_lost)(const void *arg, uint64_t seq), const void *arg)
{
	for (size_t i = 0; i < d->block_count; i++) {
		const struct dedup_block *b = &d->blocks[d->at + i];
		for (size_t k = 0; k < b->count; k++) {
			uint8_t *entry = b->entries + k * DEDUP_ENTRY_BYTES;
			if (!is_lost(arg, dedup_entry_seq(b, entry))) continue;
			dedup_mark(d, d->base + i);
			memset(entry, 0, FINGERPRINT_BYTES);
		}
	}
}

/* ---- the state store ---- */

void dedup_mark_all(struct dedup *d)
{
	for (size_t i = 0; i < d->block_count; i++) (void)dirty_set_mark(&d->dirty, d->base + i);
}

/* first sequence u64 | first time i64 | last time i64 | entries */
void dedup_write(const struct dedup *d, uint64_t number, struct state_batch *batch)
{
	const struct dedup_block *b = dedup_block_at(d, number);
	uint8_t value[BLOCK_HEAD_BYTES + DEDUP_BLOCK_ENTRIES * DEDUP_ENTRY_BYTES];
	if (!b) {
		state_change_write(batch, d->key_kind, number, SLICE_NULL);
		return;
	}
	size_t entry_bytes = (size_t)b->count * DEDUP_ENTRY_BYTES;
	le64_put(value, b->first_seq);
	le64_put(value + 8, (uint64_t)b->first_time_ns);
	le64_put(value + 16, (uint64_t)b->last_time_ns);
	memcpy(value + BLOCK_HEAD_BYTES, b->entries, entry_bytes);
	state_change_write(batch, d->key_kind, number, slice_of(value, BLOCK_HEAD_BYTES + entry_bytes));
}

enum err dedup_restore(struct dedup *d, uint64_t number, struct slice value)
{
	struct slice entries = slice_from(value, BLOCK_HEAD_BYTES);
	size_t count = entries.n / DEDUP_ENTRY_BYTES;
	if (count == 0 || count > DEDUP_BLOCK_ENTRIES || entries.n % DEDUP_ENTRY_BYTES) return ERR_CORRUPT;
	if (d->block_count == 0) d->base = number;
	if (number != d->base + d->block_count || number > BLOCK_NUMBER_MAX) return ERR_CORRUPT;
	(void)dedup_block_append(d, (struct dedup_block) { .first_seq = le64_get(value.p),
					    .first_time_ns = (int64_t)le64_get(value.p + 8),
					    .last_time_ns = (int64_t)le64_get(value.p + 16),
					    .count = (uint16_t)count,
					    .cap = (uint16_t)count,
					    .entries = mem_dup(entries.p, entries.n) });
	d->count += count;
	return OK;
}

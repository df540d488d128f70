/* SPDX-License-Identifier: Apache-2.0 */
/* The blocks of a duplicate window: appends entries, expires blocks, writes and restores them. */
#include "dedup/dedup.h"

#define BLOCK_NUMBER_MAX (UINT64_MAX >> 11)
enum { SLAB_WINDOW_MIN = 256 * 1000 }; /* entries; they would fill two slabs */

void dedup_init(struct dedup *d, uint8_t key_kind, uint64_t seed)
{
	*d = (struct dedup) { .key_kind = key_kind, .seed = seed };
}

void dedup_deinit(struct dedup *d)
{
	for (size_t i = 0; i < d->block_count; i++) dedup_block_deinit(&d->blocks[d->at + i]);
	mem_free(d->blocks);
	mem_free(d->inflight.older);
	dedup_table_clear(&d->table);
	dirty_set_deinit(&d->dirty);
	*d = (struct dedup) { 0 };
}

/* Call it before the applied entries of the block change. */
static void dedup_mark(struct dedup *d, uint64_t number)
{
	if (dirty_set_mark(&d->dirty, number)) dedup_write(d, number, &d->dirty.early);
}

static struct dedup_block *dedup_begin_block(struct dedup *d, uint64_t first_seq, int64_t first_time_ns)
{
	if (!d->blocks || d->at + d->block_count == d->block_cap) {
		if (d->blocks && d->at > d->block_count) {
			memmove(d->blocks, d->blocks + d->at, d->block_count * sizeof *d->blocks);
			d->at = 0;
		} else {
			d->block_cap = d->block_cap ? d->block_cap * 2 : 2;
			d->blocks = mem_realloc(d->blocks, d->block_cap * sizeof *d->blocks);
		}
	}
	struct dedup_block *b = &d->blocks[d->at + d->block_count++];
	*b = (struct dedup_block) { .first_seq = first_seq, .first_time_ns = first_time_ns };
	if (d->count >= SLAB_WINDOW_MIN) dedup_block_use_slab(b, b - 1);
	return b;
}

static void dedup_remove_newest_block(struct dedup *d) { dedup_block_deinit(&d->blocks[d->at + --d->block_count]); }

uint32_t dedup_append(struct dedup *d, struct fingerprint f, uint64_t seq, int64_t time_ns)
{
	struct dedup_block *b = dedup_block_at(d, dedup_newest_block(d));
	if (!b || !dedup_block_can_take(b, seq, time_ns)) b = dedup_begin_block(d, seq, time_ns);
	dedup_block_append(b, f, seq, time_ns);
	d->count++;
	return dedup_index_put(d, f, dedup_entry_number(dedup_newest_block(d), b->count - 1u));
}

void dedup_remove_last(struct dedup *d, uint32_t older)
{
	struct dedup_block *b = dedup_block_at(d, dedup_newest_block(d));
	dedup_index_take_back(d, fingerprint_get(dedup_block_fingerprint(b, b->count - 1u)), older);
	dedup_block_remove_last(b);
	d->count--;
	if (b->count == 0) dedup_remove_newest_block(d);
}

void dedup_add(struct dedup *d, struct fingerprint f, uint64_t seq, int64_t time_ns)
{
	uint64_t number;
	if (!dedup_inflight_apply(d, f, seq, &number)) {
		(void)dedup_append(d, f, seq, time_ns);
		number = dedup_newest_block(d);
	}
	dedup_mark(d, number);
	d->blocks[d->at + (number - d->base)].applied++;
}

uint64_t dedup_find(const struct dedup *d, struct fingerprint f, int64_t since_ns)
{
	uint32_t number;
	return dedup_index_find(d, f, &number) ? dedup_seq_by_number(d, number, since_ns) : 0;
}

uint64_t dedup_seq_by_number(const struct dedup *d, uint32_t number, int64_t since_ns)
{
	const struct dedup_block *b = dedup_entry_block(d, number);
	uint32_t index = dedup_entry_index(number);
	ASSERT(b && index < b->count);
	return index < b->applied && dedup_block_is_older(b, index, since_ns) ? 0 : dedup_block_seq(b, index);
}

void dedup_remove_oldest_block(struct dedup *d)
{
	dedup_mark(d, d->base);
	d->count -= d->blocks[d->at].count;
	dedup_block_deinit(&d->blocks[d->at]);
	d->at++;
	d->base++;
	d->block_count--;
	dedup_index_trim(d);
}

void dedup_expire_ahead(struct dedup *d, int64_t now_ns, int64_t before_ns)
{
	const struct dedup_block *oldest = &d->blocks[d->at], *later;
	d->ahead_end = u64_max(d->ahead_end, d->base + 1);
	while ((later = dedup_block_at(d, d->ahead_end)) != NULL && time_is_ahead(later->first_time_ns, now_ns))
		d->ahead_end++;
	if (later && later->first_time_ns < before_ns && oldest->applied == oldest->count) dedup_remove_oldest_block(d);
}

void dedup_forget(struct dedup *d, bool (*is_lost)(const void *arg, uint64_t seq), const void *arg)
{
	for (size_t i = 0; i < d->block_count; i++) {
		const struct dedup_block *b = &d->blocks[d->at + i];
		for (uint32_t k = 0; k < b->applied; k++) {
			if (!is_lost(arg, dedup_block_seq(b, k))) continue;
			dedup_mark(d, d->base + i);
			memset(dedup_block_fingerprint(b, k), 0, FINGERPRINT_BYTES);
		}
	}
}

/* ---- the state store ---- */

void dedup_mark_all(struct dedup *d)
{
	for (size_t i = 0; i < d->block_count && d->blocks[d->at + i].applied; i++)
		(void)dirty_set_mark(&d->dirty, d->base + i);
}

void dedup_write(const struct dedup *d, uint64_t number, struct state_batch *batch)
{
	const struct dedup_block *b = dedup_block_at(d, number);
	uint8_t value[DEDUP_VALUE_BYTES_MAX];
	state_change_write(batch, d->key_kind, number, b ? dedup_block_encode(b, value) : SLICE_NULL);
}

enum err dedup_restore(struct dedup *d, uint64_t number, struct slice value)
{
	if (d->block_count == 0) d->base = number;
	if (number != d->base + d->block_count || number > BLOCK_NUMBER_MAX) return ERR_CORRUPT;
	if (d->block_count == (size_t)2 * DEDUP_BLOCKS_MAX) return ERR_CORRUPT; /* numbers of entries would repeat */
	struct dedup_block *b = dedup_begin_block(d, 0, 0);
	enum err e = dedup_block_decode(b, value);
	if (e == OK)
		d->count += b->count;
	else
		dedup_remove_newest_block(d);
	return e;
}

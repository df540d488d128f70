/* SPDX-License-Identifier: Apache-2.0 */
/* dedup — the fingerprints of a duplicate window, each with the sequence and time of its message. A stream has one
 * window for message ids and one for payloads.
 *
 *   blocks   [ 7 ][ 8 ][ 9 ][ 10 ][ 11  :    ][ 12 ]      in order of sequence; the state store has one value for each
 *                               applied : in flight       a leader appends an entry when it proposes the message
 *   table    finds an entry by its fingerprint            in memory only
 *
 * Applied entries expire with their whole block. The number of an entry is that of its block, followed by
 * DEDUP_INDEX_BITS for its index, modulo 2^32. Replicas may divide the same messages into different blocks. */
#ifndef THEBES_STREAM_DEDUP_H
#define THEBES_STREAM_DEDUP_H

#include "dedup/dedup_block.h"
#include "dedup/dedup_table.h"
#include "dirty_set.h"

/* A window with more blocks loses its oldest ones early. Their 2 billion entries need 60 GB. */
enum { DEDUP_BLOCKS_MAX = 2 * 1000 * 1000 };

struct dedup_inflight {
	uint32_t *older;            /* owned; a ring with what dedup_index_put returned for each entry */
	uint32_t first, count, cap; /* cap is a power of two */
	uint64_t block;             /* the number of the block with the oldest entry */
};

struct dedup {
	struct dedup_block *blocks; /* owned: blocks[at .. at + block_count) have the numbers from `base` on */
	size_t at, block_count, block_cap;
	uint64_t base;
	uint64_t ahead_end; /* while the oldest block is ahead of the clock: a later block that is not */
	uint64_t count;     /* of entries, also those in flight, and expired ones in the oldest block */
	struct dedup_inflight inflight;
	struct dedup_table table;
	uint64_t seed;
	struct dirty_set dirty; /* by block number */
	uint8_t key_kind;       /* first byte of its keys in the state store */
};

/* ---- dedup.c ---- */

void dedup_init(struct dedup *d, uint8_t key_kind, uint64_t seed);
void dedup_deinit(struct dedup *d);
/* Applies a message. Sequences must rise. */
void dedup_add(struct dedup *d, struct fingerprint f, uint64_t seq, int64_t time_ns);
/* Appends an entry that is not applied yet. Returns what dedup_index_put returned for it. */
uint32_t dedup_append(struct dedup *d, struct fingerprint f, uint64_t seq, int64_t time_ns);
/* Undoes the last dedup_append, which returned `older`. */
void dedup_remove_last(struct dedup *d, uint32_t older);
/* Returns the sequence of the newest message with the fingerprint; 0: there is none, or it is older than since_ns. A
 * message in flight is never too old. */
uint64_t dedup_find(const struct dedup *d, struct fingerprint f, int64_t since_ns);
/* Returns that sequence for a number from dedup_index_find. */
uint64_t dedup_seq_by_number(const struct dedup *d, uint32_t number, int64_t since_ns);
void dedup_remove_oldest_block(struct dedup *d); /* it must have no entry in flight */
/* Forgets the fingerprints of the applied messages for which `is_lost` returns true. Visits every entry. */
void dedup_forget(struct dedup *d, bool (*is_lost)(const void *arg, uint64_t seq), const void *arg);
void dedup_mark_all(struct dedup *d); /* for a capture of everything */
/* Appends the block as a change of the state store; also if it was removed. */
void dedup_write(const struct dedup *d, uint64_t number, struct state_batch *batch);
/* Adds a block from the state store, in order of number; call dedup_index_build at the end. ERR_CORRUPT. */
must_check enum err dedup_restore(struct dedup *d, uint64_t number, struct slice value);

static inline struct dedup_block *dedup_block_at(const struct dedup *d, uint64_t number)
{
	return number - d->base < d->block_count ? &d->blocks[d->at + (number - d->base)] : NULL;
}
static inline uint64_t dedup_newest_block(const struct dedup *d) { return d->base + d->block_count - 1; }

static inline uint32_t dedup_entry_number(uint64_t block, uint32_t index)
{
	return (uint32_t)(block << DEDUP_INDEX_BITS) | index;
}
static inline uint32_t dedup_entry_index(uint32_t number) { return number & ((1u << DEDUP_INDEX_BITS) - 1); }
/* NULL: the number is stale. */
static inline struct dedup_block *dedup_entry_block(const struct dedup *d, uint32_t number)
{
	return dedup_block_at(d, d->base + ((number - dedup_entry_number(d->base, 0)) >> DEDUP_INDEX_BITS));
}

/* Removes blocks whose entries are all applied and older than before_ns, the oldest first, at most so many. Inline,
 * because it is called for each record and rarely finds one. */
static inline void dedup_expire(struct dedup *d, int64_t before_ns, size_t blocks_max)
{
	for (; blocks_max && d->block_count; blocks_max--) {
		const struct dedup_block *b = &d->blocks[d->at];
		bool has_ended = d->block_count > DEDUP_BLOCKS_MAX || dedup_block_has_ended(b, before_ns);
		if (!has_ended || b->applied < b->count) break;
		dedup_remove_oldest_block(d);
	}
}

/* Removes the oldest block, which is ahead of now_ns, if a later block began before before_ns. */
void dedup_expire_ahead(struct dedup *d, int64_t now_ns, int64_t before_ns);

/* Expires blocks for a record with this time. */
static inline void dedup_advance(struct dedup *d, int64_t time_ns, int64_t window_ns, size_t blocks_max)
{
	if (d->block_count > 1 && dedup_block_is_ahead(&d->blocks[d->at], time_ns))
		dedup_expire_ahead(d, time_ns, time_ns - window_ns);
	dedup_expire(d, time_ns - window_ns, blocks_max);
}

/* ---- dedup_index.c ---- */

/* Makes the entry with this number the newest with its fingerprint. Returns the number that its slot had, which may be stale. */
uint32_t dedup_index_put(struct dedup *d, struct fingerprint f, uint32_t number);
/* Undoes the last dedup_index_put of the fingerprint, which returned `older`. */
void dedup_index_take_back(struct dedup *d, struct fingerprint f, uint32_t older);
/* Finds the newest entry with the fingerprint. */
must_check bool dedup_index_find(const struct dedup *d, struct fingerprint f, uint32_t *number);
/* Loads the memory that a search or dedup_add will read for up to DEDUP_PREFETCH_MAX fingerprints, all at the same time. */
void dedup_index_prefetch(const struct dedup *d, const struct fingerprint *f, size_t count);
/* Frees memory; call it for each block that is removed. */
void dedup_index_trim(struct dedup *d);
/* Indexes all entries, after a restore. */
void dedup_index_build(struct dedup *d);

/* ---- dedup_inflight.c ---- */

/* Appends the entry of a proposed message. Call it for every later dedup_add, in the same order. */
void dedup_inflight_add(struct dedup *d, struct fingerprint f, uint64_t seq, int64_t time_ns);
/* Removes the sequences above last_seq. */
void dedup_inflight_take_back(struct dedup *d, uint64_t last_seq);
/* Returns true and the number of its block if the message is the oldest in flight; dedup_add then applies its entry. Else
 * takes back all entries in flight. */
must_check bool dedup_inflight_apply(struct dedup *d, struct fingerprint f, uint64_t seq, uint64_t *block);
/* Frees a large ring if it is empty. */
void dedup_inflight_release(struct dedup *d);

#endif

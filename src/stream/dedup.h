/* SPDX-License-Identifier: Apache-2.0 */
/* dedup — the fingerprints of a duplicate window, each with the sequence and time of its message. A stream has one
 * window for message ids and one for payloads.
 *
 *   blocks        [ 7 ][ 8 ][ 9 ][ 10 ][ 11 ][ 12   ]     in order of sequence; the state store has one value for each
 *   generations   [ buckets      ][ buckets           ]   in memory only; each finds the entries of a run of blocks
 *
 * Entries are only appended, and expire with their whole block. A generation has a fixed size and is freed with its
 * last block, so no large table is ever rehashed and no bloom filter has to forget. */
#ifndef THEBES_STREAM_DEDUP_H
#define THEBES_STREAM_DEDUP_H

#include "dirty_set.h"
#include "fingerprint.h"

/* entry: fingerprint | u64: sequence - first_seq in the low 24 bits, microseconds since first_time_ns above them
 * The position of an entry is its block's number << DEDUP_BLOCK_SHIFT, plus its index. A full block fills six pages of
 * the state store. */
enum { DEDUP_ENTRY_BYTES = 24, DEDUP_BLOCK_ENTRIES = 1020, DEDUP_BLOCK_SHIFT = 10, DEDUP_SEQ_BITS = 24 };

struct dedup_block {
	uint64_t first_seq;
	int64_t first_time_ns, last_time_ns;
	uint32_t count, cap;
	uint8_t *entries;        /* in the slab; owned if there is none */
	struct dedup_slab *slab; /* shared (ref) */
};

struct dedup_generation {
	uint64_t first, last; /* positions */
	uint32_t count, capacity;
	uint32_t bucket_count;
	struct dedup_bucket *buckets; /* in `memory`, aligned */
	uint8_t *memory;              /* owned */
};

struct dedup {
	struct dedup_block *blocks; /* owned: blocks[at .. at + block_count) have the numbers from `base` on */
	size_t at, block_count, block_cap;
	uint64_t base;
	uint64_t count;                       /* of entries, also expired ones in the oldest block */
	struct dedup_generation *generations; /* owned, oldest first */
	size_t generation_count;
	uint64_t seed;
	struct dirty_set dirty; /* by block number */
	uint8_t key_kind;       /* first byte of its keys in the state store */
};

/* ---- dedup.c ---- */

void dedup_init(struct dedup *d, uint8_t key_kind, uint64_t seed);
void dedup_deinit(struct dedup *d);
/* Sequences must rise. */
void dedup_add(struct dedup *d, struct fingerprint f, uint64_t seq, int64_t time_ns);
/* Returns the sequence of the newest message with the fingerprint; 0: there is none, or it is older than since_ns. */
uint64_t dedup_find(const struct dedup *d, struct fingerprint f, int64_t since_ns);
/* Removes blocks whose entries are all older than before_ns, the oldest first, at most so many. */
void dedup_expire(struct dedup *d, int64_t before_ns, size_t blocks_max);
/* Forgets the fingerprints of the messages for which `is_lost` returns true. Visits every entry. */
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
/* Returns NULL if the entry's block was removed. */
static inline const uint8_t *dedup_entry_at(const struct dedup *d, uint64_t position)
{
	const struct dedup_block *b = dedup_block_at(d, position >> DEDUP_BLOCK_SHIFT);
	return b ? b->entries + position % (1u << DEDUP_BLOCK_SHIFT) * DEDUP_ENTRY_BYTES : NULL;
}
static inline void dedup_prefetch(const void *p)
{
	__builtin_prefetch(p);
	__asm__ volatile(""); /* else GCC takes the caller for a function without effect, and removes its calls */
}

/* ---- dedup_index.c ---- */

/* Indexes the entry that was appended last. */
void dedup_index_add(struct dedup *d, struct fingerprint f, uint64_t position);
/* Finds the newest entry with the fingerprint. */
must_check bool dedup_index_find(const struct dedup *d, struct fingerprint f, uint64_t *position);
/* Loads the memory that dedup_find will read for these fingerprints, all at the same time. */
void dedup_index_prefetch_find(const struct dedup *d, const struct fingerprint *f, size_t count);
/* Starts to load the memory that dedup_add will need for the fingerprint. */
void dedup_index_prefetch_add(const struct dedup *d, struct fingerprint f);
/* Frees the generations whose blocks are all removed. */
void dedup_index_trim(struct dedup *d);
/* Indexes all entries, after a restore. */
void dedup_index_build(struct dedup *d);

/* ---- dedup_inflight.c: the fingerprints of messages that are proposed and not applied ---- */

struct dedup_inflight_entry {
	struct fingerprint fingerprint;
	uint64_t seq;
	uint64_t older; /* the number of the next entry in its chain */
};
/* Entries are numbered from 1. The ring has those above `removed`, up to `last`. */
struct dedup_inflight {
	struct dedup_inflight_entry *ring; /* owned */
	uint64_t *heads;                   /* owned; by hash: the number of the newest entry */
	size_t cap;                        /* of the ring; a power of two */
	uint64_t removed, last;
	uint64_t seed;
};
void dedup_inflight_clear(struct dedup_inflight *t); /* also frees it */
/* Sequences must rise. Removes those up to applied_seq. */
void dedup_inflight_add(struct dedup_inflight *t, struct fingerprint f, uint64_t seq, uint64_t applied_seq);
uint64_t dedup_inflight_find(const struct dedup_inflight *t, struct fingerprint f, uint64_t applied_seq); /* 0: none */
void dedup_inflight_prefetch(const struct dedup_inflight *t, struct fingerprint f);
/* Removes the sequences above last_seq. */
void dedup_inflight_take_back(struct dedup_inflight *t, uint64_t last_seq);

#endif

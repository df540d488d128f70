/* SPDX-License-Identifier: Apache-2.0 */
/* dedup — the fingerprints of a duplicate window, each with the sequence and time of its message. A stream has one
 * window for message ids and one for payloads.
 *
 *   blocks     [ 7 ][ 8 ][ 9 ][ 10 ][ 11 ][ 12   ]           in order of sequence; the state store has one value for each
 *   in flight                                     [ ring ]   on the leader: the entries that will be appended next
 *   table      finds the entries of both, by their number    in memory only
 *
 * Entries are only appended, and expire with their whole block. They are numbered in order, modulo 2^32. The numbers
 * exist only in memory, and differ between replicas. */
#ifndef THEBES_STREAM_DEDUP_H
#define THEBES_STREAM_DEDUP_H

#include "dedup_table.h"
#include "dirty_set.h"
#include "fingerprint.h"

/* entry: fingerprint | u64: sequence - first_seq in the low 24 bits, microseconds since first_time_ns above them
 * A full block fills six pages of the state store. */
enum { DEDUP_ENTRY_BYTES = 24, DEDUP_BLOCK_ENTRIES = 1020, DEDUP_SEQ_BITS = 24 };
/* A window with more entries loses its oldest ones early. So many entries need 80 GB. */
enum { DEDUP_ENTRIES_MAX = 2000 * 1000 * 1000 };

struct dedup_block {
	uint64_t first_seq;
	int64_t first_time_ns, last_time_ns;
	uint32_t first_number;
	uint16_t count, cap;
	uint8_t *entries;        /* in the slab; owned if there is none */
	struct dedup_slab *slab; /* shared (ref) */
};

struct dedup_inflight_entry {
	uint8_t fingerprint[FINGERPRINT_BYTES];
	uint64_t seq;
	uint32_t older; /* the number that its slot had before; a stale one if there was no slot */
};
struct dedup_inflight {
	struct dedup_inflight_entry *ring; /* owned; by number */
	uint32_t count, cap;               /* cap is a power of two */
};

struct dedup {
	struct dedup_block *blocks; /* owned: blocks[at .. at + block_count) have the numbers from `base` on */
	size_t at, block_count, block_cap;
	uint64_t base;
	uint64_t count; /* of entries, also expired ones in the oldest block */
	uint32_t first_number;
	struct dedup_inflight inflight;
	struct dedup_table table;
	uint64_t seed;
	struct dirty_set dirty; /* by block number */
	uint8_t key_kind;       /* first byte of its keys in the state store */
};

/* ---- dedup.c ---- */

void dedup_init(struct dedup *d, uint8_t key_kind, uint64_t seed);
void dedup_deinit(struct dedup *d);
/* Sequences must rise. */
void dedup_add(struct dedup *d, struct fingerprint f, uint64_t seq, int64_t time_ns);
/* Returns the sequence of the newest message with the fingerprint; 0: there is none, or it is older than since_ns. A
 * message in flight is never too old. */
uint64_t dedup_find(const struct dedup *d, struct fingerprint f, int64_t since_ns);
/* Returns that sequence for a number from dedup_index_find. */
uint64_t dedup_seq_by_number(const struct dedup *d, uint32_t number, int64_t since_ns);
/* Returns the applied entry with this number, and its block. */
const uint8_t *dedup_entry_by_number(const struct dedup *d, uint32_t number, const struct dedup_block **block);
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
/* Returns the block of the applied entry with this number, or an earlier one if not all blocks before it are full. */
static inline const struct dedup_block *dedup_block_guess(const struct dedup *d, uint32_t number)
{
	return &d->blocks[d->at + (number - d->first_number) / DEDUP_BLOCK_ENTRIES];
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

/* Announces a dedup_add. Announce every one, in their order. */
void dedup_inflight_add(struct dedup *d, struct fingerprint f, uint64_t seq);
/* Removes the sequences above last_seq. */
void dedup_inflight_take_back(struct dedup *d, uint64_t last_seq);
/* Returns true and removes the message if it is the oldest in flight: dedup_add need not index it. Else removes all. */
must_check bool dedup_inflight_apply(struct dedup *d, struct fingerprint f, uint64_t seq);
/* Frees a large ring if it is empty. */
void dedup_inflight_release(struct dedup *d);

static inline struct dedup_inflight_entry *dedup_inflight_at(const struct dedup *d, uint32_t number)
{
	return &d->inflight.ring[number & (d->inflight.cap - 1)];
}

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* dedup_block — consecutive entries of a duplicate window, which are one value of the state store. An entry is the
 * fingerprint, sequence and time of a message. Times are rounded up to a tick of 1.024 ms. Entries with consecutive
 * sequences and one time are a run, and share 8 bytes for both, so in a busy stream an entry takes little more than its
 * fingerprint.
 *
 *   fingerprints   [ a ][ b ][ c ][ d ][ e ][ f ]
 *   runs           [ 10, t       ][ 13, t+1][ 20, t+1 ]          first sequence, time */
#ifndef THEBES_STREAM_DEDUP_BLOCK_H
#define THEBES_STREAM_DEDUP_BLOCK_H

#include "dedup/fingerprint.h"
#include "thebes/stream/clock.h"

enum {
	DEDUP_BLOCK_ENTRIES = 1000,     /* with up to 41 runs, a block fits into four pages of the state store */
	DEDUP_BLOCK_ENTRIES_MAX = 1020, /* in blocks that older versions wrote */
	DEDUP_INDEX_BITS = 10,
	DEDUP_TICK_NS = 1024 * 1000,
	DEDUP_VALUE_BYTES_MAX = 32 + DEDUP_BLOCK_ENTRIES_MAX * (FINGERPRINT_BYTES + 8),
};

struct dedup_block {
	uint64_t first_seq;
	int64_t first_time_ns;
	uint8_t *fingerprints; /* owned, or a part of a slab */
	struct slab *slab;     /* shared with the blocks beside it; or NULL */
	uint64_t *runs;        /* owned */
	uint32_t ticks_max;    /* of all entries that it has or had */
	uint16_t count, cap;
	uint16_t applied; /* the other entries are in flight */
	uint16_t run_count, run_cap;
	bool has_gaps; /* false: the sequences are consecutive */
};

/* Gives a block without entries its memory in a slab: after that of the block before it, if there is space. The blocks
 * of a large window are allocated so. One by one, they would fragment the heap, which makes every allocation slow. */
void dedup_block_use_slab(struct dedup_block *b, const struct dedup_block *before);
void dedup_block_deinit(const struct dedup_block *b);

/* Returns false if the block is full, is ahead of the message, or the message is too far from its first one. */
bool dedup_block_can_take(const struct dedup_block *b, uint64_t seq, int64_t time_ns);
/* Times may fall a little; a time before first_time_ns counts as first_time_ns. */
void dedup_block_append(struct dedup_block *b, struct fingerprint f, uint64_t seq, int64_t time_ns);
void dedup_block_remove_last(struct dedup_block *b);

static inline uint8_t *dedup_block_fingerprint(const struct dedup_block *b, uint32_t index)
{
	return b->fingerprints + (size_t)index * FINGERPRINT_BYTES;
}
/* Returns how many sequences between the first entry and this one have no entry. */
uint64_t dedup_block_skipped(const struct dedup_block *b, uint32_t index);
/* Returns the time from the first entry to this one. */
uint64_t dedup_block_ticks(const struct dedup_block *b, uint32_t index);

/* Returns the time from the first entry to time_ns; 0: that is not later. */
static inline uint64_t dedup_block_ns_until(const struct dedup_block *b, int64_t time_ns)
{
	return time_ns > b->first_time_ns ? (uint64_t)time_ns - (uint64_t)b->first_time_ns : 0;
}

/* These two read the runs only if they must: those of an old block are not in the processor's cache. */
static inline uint64_t dedup_block_seq(const struct dedup_block *b, uint32_t index)
{
	return b->first_seq + index + (b->has_gaps ? dedup_block_skipped(b, index) : 0);
}
static inline bool dedup_block_is_older(const struct dedup_block *b, uint32_t index, int64_t time_ns)
{
	uint64_t ns = dedup_block_ns_until(b, time_ns);
	return ns && dedup_block_ticks(b, index) * DEDUP_TICK_NS < ns;
}

/* Returns true if the newest entry is ahead of this time. */
static inline bool dedup_block_is_ahead(const struct dedup_block *b, int64_t time_ns)
{
	return time_is_ahead((int64_t)((uint64_t)b->first_time_ns + (uint64_t)b->ticks_max * DEDUP_TICK_NS), time_ns);
}

/* Returns true if all entries are older. */
static inline bool dedup_block_has_ended(const struct dedup_block *b, int64_t time_ns)
{
	return (uint64_t)b->ticks_max * DEDUP_TICK_NS < dedup_block_ns_until(b, time_ns);
}

/* Writes the applied entries as a value of the state store, and returns it. At least one must be applied. */
struct slice dedup_block_encode(const struct dedup_block *b, uint8_t out[DEDUP_VALUE_BYTES_MAX]);
/* Fills a block without entries from a value of either format. ERR_CORRUPT; call dedup_block_deinit then, too. */
must_check enum err dedup_block_decode(struct dedup_block *b, struct slice value);

#endif

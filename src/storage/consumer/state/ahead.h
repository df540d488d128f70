/* SPDX-License-Identifier: Apache-2.0 */
/* ahead — a consumer's position is the sequence up to which it has taken every message: each is pending or finished. With
 * priorities or keys it also takes messages ahead of that position, and this replicated state names them:
 *
 *   sequence   7  8  9  10 11 12 13
 *   taken      x  x  .  .  x  .  x        position 8, taken { 11, 13 }, highest 13
 *
 * A message leaves the set when it leaves the stream, or when the position passes it. Waiting messages cost nothing, and
 * code that ignores the set can repeat a message but never skip one.
 *
 * Encoded: u64 highest | u64 unmatched | u64 for each of four lanes | a part of the set (seq_set.h), or nothing */
#ifndef THEBES_CONSUMER_AHEAD_H
#define THEBES_CONSUMER_AHEAD_H

#include "state/seq_set.h"
#include "thebes/priorities.h"

enum { LANE_COUNT = PRIORITY_LAST, LANE_LAST = LANE_COUNT - 1 }; /* a lane is its priority - 1 */
enum { AHEAD_HEAD_BYTES = 8 * (2 + LANE_LAST) };

/* Zeroed, it is empty. */
struct ahead {
	struct seq_set taken;
	uint64_t highest_sseq;   /* that was taken, even if it has left the stream; 0: none is ahead */
	uint64_t unmatched_sseq; /* the taken ones up to here may not match the current filters */
	/* A new leader searches each lane from here on. Its last lane finds any message that these would hide. */
	uint64_t lane_sseq[LANE_LAST];
};

static inline bool ahead_has(const struct ahead *a, uint64_t seq)
{
	return seq <= a->highest_sseq && seq_set_has(&a->taken, seq);
}

/* Returns it without its set. */
static inline struct ahead ahead_head_of(const struct ahead *a)
{
	struct ahead head = *a;
	head.taken = (struct seq_set) { 0 };
	return head;
}

void ahead_deinit(struct ahead *a);                     /* leaves it empty */
void ahead_advance(struct ahead *a, uint64_t position); /* forgets the sequences up to it */
void ahead_limit(struct ahead *a, uint64_t seq);        /* forgets those above it */

void ahead_encode_head(const struct ahead *a, struct buf *b);
/* Appends the next part from *at on (at first 0), of about bytes_max. Returns false if none is left. */
must_check bool ahead_encode(const struct ahead *a, struct buf *b, uint64_t *at, size_t bytes_max);
must_check enum err ahead_decode(struct ahead *a, struct slice part); /* adds it; ERR_CORRUPT */

#endif

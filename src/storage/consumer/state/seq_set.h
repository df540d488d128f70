/* SPDX-License-Identifier: Apache-2.0 */
/* seq_set — a set of stream sequences (a compressed bitmap). It holds the last messages of a million subjects, which
 * a consumer delivers before new ones.
 *
 *   chunks of 65,536 sequences: a sorted list of offsets, or a bitmap if there are more than 4,095
 *
 * Only chunks with a sequence exist, so memory and time do not depend on the distance between the sequences.
 *
 * Encoded: u64 number of the first chunk | u64 chunks from that to the last one |
 *          {u64 number, u32 count, u32 0, offsets or bitmap}…
 * Offsets are u16 each, padded with zeroes to a multiple of 8 bytes. */
#ifndef THEBES_CONSUMER_SEQ_SET_H
#define THEBES_CONSUMER_SEQ_SET_H

#include "thebes/base/sorted_map.h"

/* Zeroed, it is empty. */
struct seq_set {
	struct sorted_map chunks; /* by sequence >> 16: of struct seq_set_chunk (owned) */
	uint64_t count;
	uint64_t last_number; /* no chunk has a higher one */
};

void seq_set_deinit(struct seq_set *s);
void seq_set_add(struct seq_set *s, uint64_t seq); /* no effect if it is present */
bool seq_set_has(const struct seq_set *s, uint64_t seq);
void seq_set_remove(struct seq_set *s, uint64_t seq); /* no effect if it is absent */
/* Removes the sequences whose bit is not set in the mask. `mask` returns 64 bits for the sequences from `first`, a
 * multiple of 64. */
typedef uint64_t seq_set_mask_fn(const void *arg, uint64_t first);
void seq_set_keep(struct seq_set *s, seq_set_mask_fn *mask, const void *arg);
uint64_t seq_set_next(const struct seq_set *s, uint64_t from);  /* the lowest >= from; 0: none */
uint64_t seq_set_count(const struct seq_set *s, uint64_t from); /* the number of sequences >= from */
/* Frees whole chunks below the sequence. Lower sequences must not be used any more. */
void seq_set_trim(struct seq_set *s, uint64_t below);
void seq_set_remove_through(struct seq_set *s, uint64_t last);  /* exactly the sequences up to this one */
uint64_t seq_set_mask(const struct seq_set *s, uint64_t first); /* a seq_set_mask_fn of its members */

/* Appends at least one chunk from *at on (at first 0), up to about bytes_max. Returns false if none is left. */
must_check bool seq_set_encode(const struct seq_set *s, struct buf *b, uint64_t *at, size_t bytes_max);
/* Adds encoded chunks to an empty set, or to one with the chunks before them. Returns ERR_CORRUPT if they are
 * invalid. */
must_check enum err seq_set_decode(struct seq_set *s, struct slice in);

#endif

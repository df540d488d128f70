/* SPDX-License-Identifier: Apache-2.0 */
/* seq_index — the live sequences of a stream, in blocks of 1,024: per block the bytes and the counts per subject, a
 * bitmap once a message of it was removed, nothing per message. A block with one subject and no bitmap takes 40 bytes,
 * which is what a tier costs for 1,024 messages. The place of a sequence in its block is its slot.
 *
 *   first_seq ....[block][block][block].... last_seq
 *                  └ live, bytes, subjects {id, count, first and last slot}, deleted bitmap or NULL */
#ifndef THEBES_STREAM_SEQ_INDEX_H
#define THEBES_STREAM_SEQ_INDEX_H

#include "dirty_set.h"

enum { SEQ_BLOCK_SHIFT = 10, SEQ_BLOCK_SEQS = 1 << SEQ_BLOCK_SHIFT, SEQ_BLOCK_WORDS = SEQ_BLOCK_SEQS / 64 };

struct seq_block_subject {
	uint32_t id;
	uint32_t count : 11;
	/* No message of the subject is outside these slots. Those of a block that was stored without them span the block. */
	uint32_t first : 10, last : 10;
	uint32_t is_exact : 1; /* both slots have a message of the subject */
};
/* Returns the lowest slot >= `slot` that may have a message of the subject; SEQ_BLOCK_SEQS: none. */
static inline uint32_t seq_block_subject_next(struct seq_block_subject subject, uint32_t slot)
{
	if (slot > subject.last) return SEQ_BLOCK_SEQS;
	if (slot <= subject.first) return subject.first;
	return subject.is_exact && subject.count == 2 ? subject.last : slot;
}
static inline uint32_t seq_block_slot(uint64_t seq) { return (uint32_t)(seq & (SEQ_BLOCK_SEQS - 1)); }

struct seq_block {
	uint64_t number; /* seq >> SEQ_BLOCK_SHIFT */
	uint64_t bytes;  /* of the live messages */
	uint16_t live;
	uint16_t assigned;                   /* sequences of the block that are in use so far; 0: it has become empty */
	uint16_t subject_count, subject_cap; /* the latter is 0 while `one` is used */
	union {
		struct seq_block_subject one;
		struct seq_block_subject *many; /* owned; a Bloom filter of the ids follows a long array */
	} subjects;
	uint64_t *deleted; /* owned: bitmap of sequences that are not live, or NULL */
};
static inline const struct seq_block_subject *seq_block_subjects(const struct seq_block *k)
{
	return k->subject_cap ? k->subjects.many : &k->subjects.one;
}
/* Pointers to blocks are borrowed until the next sequence is stored or skipped. */
struct seq_index {
	struct seq_block *rows;       /* owned, in rising order; an empty block may have none */
	size_t count, cap, head;      /* rows[head .. head + count) */
	uint64_t base;                /* no block has a lower number */
	uint64_t first_seq, last_seq; /* first == last + 1 if nothing is live; both 0 if nothing was ever stored */
	uint64_t live, bytes;
	struct dirty_set dirty; /* by block number */
};

void seq_index_init(struct seq_index *ix);
void seq_index_deinit(struct seq_index *ix);
/* The next sequence (last_seq + 1; on an empty index any higher one) holds a message. */
void seq_index_store(struct seq_index *ix, uint64_t seq, uint32_t subject, uint64_t bytes);
/* The same, if no live message of the subject is above `previous_seq`. If that is in an earlier block, the subjects of
 * this one are not searched: in a bucket they are hundreds. */
void seq_index_store_after(struct seq_index *ix, uint64_t seq, uint32_t subject, uint64_t bytes, uint64_t previous_seq);
/* The next sequence holds no message. */
void seq_index_skip(struct seq_index *ix, uint64_t seq);
/* All sequences up to this one hold no message. */
void seq_index_skip_to(struct seq_index *ix, uint64_t seq);
bool seq_index_is_live(const struct seq_index *ix, uint64_t seq);
/* Returns the same for 64 sequences, one bit each; `first` is a multiple of 64. */
uint64_t seq_index_mask(const struct seq_index *ix, uint64_t first);
/* seq must be live; bytes is the stored size. */
void seq_index_remove(struct seq_index *ix, uint64_t seq, uint32_t subject, uint64_t bytes);
/* Removes all blocks below `number`; calls `each` with the messages that they still had. */
typedef void seq_block_each_fn(void *arg, uint32_t subject, uint32_t count);
void seq_index_drop_blocks(struct seq_index *ix, uint64_t number, seq_block_each_fn *each, void *arg);
/* Removes everything up to last_seq; first_seq becomes last_seq + 1. */
void seq_index_clear(struct seq_index *ix);
/* Returns the lowest live sequence >= seq; 0: none. With `matches`, which gets subject ids, it skips the sequences that
 * cannot have a matching subject. */
typedef bool seq_match_fn(void *arg, uint32_t subject);
uint64_t seq_index_next(const struct seq_index *ix, uint64_t seq, seq_match_fn *matches, void *arg);
/* The same within a block, from a slot on. */
uint64_t seq_block_next(const struct seq_block *k, uint32_t slot, seq_match_fn *matches, void *arg);
/* Returns NULL if the block has no message of the subject. Adds the number of compared ids to *compared_count. */
const struct seq_block_subject *seq_block_find(const struct seq_block *k, uint32_t subject, uint64_t *compared_count);
/* For a block whose subjects were not stored at their real sequences. */
void seq_index_forget_slots(struct seq_index *ix, uint64_t number);
struct seq_block *seq_index_block(const struct seq_index *ix, uint64_t number); /* NULL: the block is empty */
/* Return the nearest block whose number is at least, or at most, `number`; NULL: none. */
struct seq_block *seq_index_block_from(const struct seq_index *ix, uint64_t number);
struct seq_block *seq_index_block_until(const struct seq_index *ix, uint64_t number);
/* Returns the number of live messages with a matching subject in blocks >= number. */
uint64_t seq_index_count(const struct seq_index *ix, uint64_t number, seq_match_fn *matches, void *arg);
/* Returns the exact number of live sequences in (before, last]; *bytes is about the size of their messages. */
uint64_t seq_index_live_in(const struct seq_index *ix, uint64_t before, uint64_t last, uint64_t *bytes);
/* sequences without a message between first_seq and last_seq */
uint64_t seq_index_deleted_count(const struct seq_index *ix);

/* Encode and decode a block for a capture. */
void seq_block_encode(struct buf *b, const struct seq_block *k);
/* Appends the block as a change of the state store; also if the block is empty. */
void seq_index_write(const struct seq_index *ix, uint64_t number, struct state_batch *batch);
must_check enum err seq_index_decode_block(struct seq_index *ix, uint64_t number, struct slice bytes);
/* Sets the bounds; call it after all blocks are restored. */
void seq_index_restore(struct seq_index *ix, uint64_t first_seq, uint64_t last_seq);

#endif

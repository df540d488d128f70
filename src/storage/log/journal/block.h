/* SPDX-License-Identifier: Apache-2.0 */
/* block — the format of the blocks and frames of the journal (docs/reference/formats.md#block). All functions are
 * pure. */
#ifndef THEBES_LOG_BLOCK_H
#define THEBES_LOG_BLOCK_H

#include "thebes/log.h"

enum { BLOCK_HEAD_BYTES = 64, BLOCK_ALIGN = 4096, FRAME_HEAD_BYTES = 8 };
enum { BLOCK_TABLE = 1, BLOCK_CLOSING = 2, BLOCK_CHECKPOINT = 4 };
#define BLOCK_GROUPS_ALL UINT32_MAX

/* The seed of the crcs in one use of a slot (S3). */
struct block_key {
	uint8_t secret[16];
	uint64_t use;
	bool is_unseeded; /* planted bug S3 */
};
struct block_head {
	uint16_t level, flags;
	uint64_t use, number, offset;
	uint64_t chain; /* block_chain of the block before */
	uint32_t groups_count, previous_count, body_bytes;
	uint32_t crc_body, crc_lists, crc_head;
};
uint32_t block_seed(const struct block_key *k, uint64_t offset);
void block_head_encode(
	const struct block_key *k, struct block_head *h /* crc_head is filled in */, uint8_t out[BLOCK_HEAD_BYTES]);
/* Checks magic, crc, use and offset. ERR_CORRUPT: there is no head of this use; ERR_FORMAT: the head has a higher
 * version. */
must_check enum err block_head_decode(
	const struct block_key *k, uint64_t offset, const uint8_t in[BLOCK_HEAD_BYTES], struct block_head *out);
/* Returns the use number in the head without checking the head; 0 if there is no magic. */
uint64_t block_head_use(const uint8_t in[BLOCK_HEAD_BYTES]);
/* Returns true if these bytes were the head of that block, although a part of them may be damaged. */
bool block_head_resembles(const uint8_t in[BLOCK_HEAD_BYTES], uint64_t use, uint64_t number, uint64_t offset);
static inline uint64_t block_chain(const struct block_head *h) { return (uint64_t)h->crc_body << 32 | h->crc_head; }
static inline uint32_t block_list_bytes(uint32_t count) { return count == BLOCK_GROUPS_ALL ? 0 : count * 8; }
/* Returns the size on disk, in whole sectors (S2). */
uint64_t block_bytes(const struct block_head *h);

/* Encodes a frame's head to `out`, for the entry that follows it. `offset` is the offset of the frame in the slot. */
void frame_encode(const struct block_key *k, uint64_t offset, const uint8_t *entry, uint32_t entry_bytes, bool is_moved,
	uint8_t *out);
struct frame {
	struct slice entry; /* borrowed; only its two crc words are verified yet */
	uint64_t offset;    /* of the frame in the slot */
	bool is_moved;      /* S12: the entry was copied from an older slot */
};
/* Reads the frame at the start of *in, whose offset in the slot is *offset. Advances both. ERR_EOF, ERR_CORRUPT
 * (bad seal or length). */
must_check enum err frame_next(const struct block_key *k, struct slice *in, uint64_t *offset, struct frame *out);

#endif

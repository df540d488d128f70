/* SPDX-License-Identifier: Apache-2.0 */
/* status — the heartbeat between two nodes as bytes. Pure functions; little-endian.
 *
 *    0 u8 PEER_STATUS, u8 flags, u8 format level of the store, u8 of the binary, u8 purpose, u24 label
 *    8 u64 raft id     16 u64 run                24 u64 block    32 cluster (16)
 *   48 u64 founders    56 u64 catalogue index    64 u64 id, 72 u64 run, 80 u64 block of the receiver
 *   88 u8 memory pressure, 89 u8 the receiver lags, 90 u64 original block, 98 u64 that of the receiver,
 *  106 u8 the share of job ids, 107 u64 the largest queue, 115 u64 the bytes of its account
 *
 * A later version may append fields. */
#ifndef THEBES_PEER_STATUS_H
#define THEBES_PEER_STATUS_H

#include "thebes/peer.h"

enum { STATUS_BYTES_MIN = 107 /* without the largest queue */, STATUS_BYTES = 123, STATUS_LABEL_MASK = 0xffffff };

/* How far the journal of a store was durable, and in which of its processes. */
struct durable_position {
	uint64_t id, run;
	uint64_t block; /* 0: unknown */
	/* Not 0: the store is an older copy of one that had reached this block, and its sole voters have been read-only
	 * ever since. So the original still has all that they have acknowledged. */
	uint64_t original_block;
};

struct peer_status {
	struct durable_position own;
	uint8_t cluster[16];
	struct peer_claims claims;
	struct peer_levels levels;
	uint32_t label_digest;              /* the low bits of the label of its put-back; 0: none */
	bool receiver_lags;                 /* in a group that the sender leads */
	struct durable_position remembered; /* of the receiver; id 0: the sender does not know the receiver's id yet */
};

void peer_status_encode(uint8_t out[STATUS_BYTES], const struct peer_status *s);
must_check bool peer_status_decode(struct slice in, struct peer_status *out);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* envelope — the frames of the relay as bytes. Pure functions; little-endian.
 *
 *   LEADER    0 u8 PEER_LEADER, 7 × zero    8 u64 group    16 u64 term (0: the sender leads no longer)
 *   MESSAGE   0 u8 PEER_MESSAGE, kind, what, flags, hops, audience, permitted, lineage bytes    8 u64 group    16 u64 term
 *            24 u64 number    32 6 × u32 bytes of account, stream, subject, reply, header, payload    56 these six, lineage
 *            The rest of a frame of RELAY_API describes the client.
 *
 * A client's message to the API has its rights as `flags`, and the name and version of its sender as `stream` and
 * `header`. The byte "permitted" is 1 if it has RELAY_MAY_PUBLISH or RELAY_MAY_MANAGE_USERS. */
#ifndef THEBES_RELAY_ENVELOPE_H
#define THEBES_RELAY_ENVELOPE_H

#include "thebes/relay.h"

enum { LEADER_FRAME_BYTES = 24, ENVELOPE_HEAD_BYTES = 56, ENVELOPE_PARTS = 9 };

void leader_frame_encode(uint8_t out[LEADER_FRAME_BYTES], uint64_t group, uint64_t term);
must_check bool leader_frame_decode(struct slice in, uint64_t *group, uint64_t *term);

/* A frame is the concatenation of `parts`, which are borrowed from `head` and from the message. */
struct envelope {
	uint8_t head[ENVELOPE_HEAD_BYTES];
	struct slice parts[ENVELOPE_PARTS];
};
void envelope_encode(struct envelope *out, const struct relay_msg *m);
must_check bool envelope_decode(struct slice in, struct relay_msg *out); /* slices are borrowed from `in` */

#endif

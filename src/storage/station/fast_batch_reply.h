/* SPDX-License-Identifier: Apache-2.0 */
/* fast_batch_reply — the reply subject of a message in a fast batch. Pure functions.
 *
 *   <inbox>.<id>.<flow>.<ok|fail>.<sequence>.<operation>.$FI */
#ifndef THEBES_STATION_FAST_BATCH_REPLY_H
#define THEBES_STATION_FAST_BATCH_REPLY_H

#include "thebes/base.h"

enum fast_op { FAST_START, FAST_APPEND, FAST_COMMIT, FAST_COMMIT_EMPTY, FAST_PING };
struct fast_reply {
	struct slice id; /* borrowed */
	uint64_t seq;
	uint16_t flow; /* the publisher wants an ack at least after so many messages */
	bool allows_gaps;
	enum fast_op op;
};
static inline bool fast_reply_is_marked(struct slice reply)
{
	return reply.n > 4 && slice_eq(slice_from(reply, reply.n - 4), SLICE(".$FI"));
}
must_check bool fast_reply_parse(struct slice reply, struct fast_reply *out);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* consume — takes messages for a group from the partitions of a station, and waits for the first one. */
#ifndef THEBES_WEB_CONSUME_H
#define THEBES_WEB_CONSUME_H

#include "messages/acks.h"
#include "messages/decode.h"

#define CONSUME_WAIT_NS_MAX SECONDS(300)

struct consume {
	struct acks acks; /* the reply subject of each message */
	/* Set before consume_start. */
	struct buf group;
	json_t *creation; /* owned: further members of GROUP.CREATE; may be NULL */
	uint64_t partition, wait_ns;
	uint64_t msgs_max; /* 0: the default for the station */
	bool acks_at_once, decodes;
	bool needs_ack_right; /* a user who may not acknowledge is refused before a message is taken */

	struct web_messages messages; /* the `place` of a message is its handle */
	struct web_decoder decoder;
	json_t *lack; /* owned: marked with the partitions that were left out (partial_mark) */
	/* private */
	struct web_call *call; /* borrowed; it owns this */
	web_handler_fn *then;
	struct partitions station;
	struct buf consumer;
	struct consume_part *parts; /* owned */
	struct local_sub sub;
	struct {
		uint64_t msgs, bytes, wait_ns;
	} allowed; /* to one pull, by the group; 0: any */
	/* What asking the partitions has found since the last pull failed. */
	enum { INSPECTION_NOTHING, INSPECTION_OUTAGE, INSPECTION_CREATED } inspection;
	unsigned part_count, at, refusal_count; /* at: the partition that is asked */
	uint64_t started_ns, until_ns;
	bool is_pull_waiting, has_created;
};
struct consume *consume_new(struct web_call *c); /* makes the state of the call */
/* Calls `then`, which answers, with the messages; none if the time is over. Otherwise it ends the call. */
void consume_start(struct consume *k, web_handler_fn *then);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* consumer_message — what a consumer has done with one message, derived from its position, its pending messages and
 * the dead letters. Part of the consumer module. Leader only. */
#ifndef THEBES_CONSUMER_MESSAGE_H
#define THEBES_CONSUMER_MESSAGE_H

#include "thebes/consumer.h"

enum message_state {
	MESSAGE_FILTERED,     /* its subject does not match */
	MESSAGE_SKIPPED,      /* the consumer starts behind it, or it left the stream before its turn */
	MESSAGE_WAITING,      /* for its first delivery */
	MESSAGE_PENDING,      /* delivered, and not acknowledged */
	MESSAGE_DELIVERED,    /* to a consumer without acks */
	MESSAGE_ACKNOWLEDGED, /* or terminated, in a stream without dead letters */
	MESSAGE_GIVEN_UP,     /* after max_deliver, in a stream without dead letters */
	MESSAGE_DEAD_LETTER,
	MESSAGE_RESENT,   /* its dead letter waits for a delivery or an ack */
	MESSAGE_FINISHED, /* the consumer is past it; what is kept does not show whether it was acknowledged */
	MESSAGE_DELAYED,
	MESSAGE_MISSED,          /* retention has removed it before its ack */
	MESSAGE_POSSIBLY_MISSED, /* it is in a range of sequences of which some were missed */
	MESSAGE_STATE_COUNT
};
const char *message_state_name(enum message_state state);

struct message_progress {
	enum message_state state;
	uint64_t deliveries;  /* 0: none, or the number is no longer kept */
	int64_t delivered_ns; /* of the last delivery of a pending message */
	struct slice member;  /* who pulled that one (thebes/lineage.h), borrowed for the turn; empty: not known */
};
/* `m` is NULL if the message with that sequence is no longer stored. */
struct message_progress consumer_message_progress(const struct consumer *c, uint64_t seq, const struct stream_msg *m);

/* Completes r like a double ack: when the consumer's last change of the message is applied, or has been refused. */
void consumer_sync_message(struct consumer *c, uint64_t seq, struct stream_req *r);

/* Ends one pending message as +TERM does, but no earlier one with the ack policy `all`. Returns NULL, or why it cannot. */
const char *consumer_give_up_message(struct consumer *c, uint64_t seq, struct slice reason, bool accepts_loss);

bool consumer_is_durable(const struct consumer *c);
void consumer_settings_print(struct buf *b, const struct consumer *c); /* appends a JSON object */

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* outbox — deliveries that wait for their record before they are sent. c->outbox is NULL while none waits. */
#ifndef THEBES_CONSUMER_OUTBOX_H
#define THEBES_CONSUMER_OUTBOX_H

#include "consumer_state.h"

/* Returns true if a crash would break a limit of the consumer, unless this delivery is stored before it is sent. */
static inline bool consumer_stores_before_sending(const struct consumer *c, uint64_t attempt)
{
	const struct consumer_config *config = &c->config;
	const bool is_last = config->max_deliver > 0 && attempt >= (uint64_t)config->max_deliver;
	if (!is_last && config->max_ack_pending != 1) return false;
	return (config->ack_policy == ACK_EXPLICIT || config->ack_policy == ACK_ALL) && !config->annotation;
}

/* These copy the message and return true if it has to wait; else the caller publishes it. The delivery is the latest. */
must_check bool outbox_add_delivery(struct consumer *c, const struct msg *m, uint64_t sseq, bool needs_record);
must_check bool outbox_add_status(struct consumer *c, const struct msg *m);

bool outbox_has_reached_limit(const struct outbox *o);
static inline bool outbox_is_full(const struct consumer *c) { return c->outbox && outbox_has_reached_limit(c->outbox); }

void outbox_on_stored(struct consumer *c, uint64_t cseq); /* a record with all deliveries up to this one is applied */
void outbox_send(struct consumer *c);                     /* the messages that need not wait any longer */
/* For a leader that is about to leave: releases the unsent deliveries, so that they do not count, and ends the pulls. */
void outbox_take_back(struct consumer *c);
/* Empties the outbox. The client of an unsent delivery gets a waiting request again, which the caller has to end. */
void outbox_discard(struct consumer *c);

#endif

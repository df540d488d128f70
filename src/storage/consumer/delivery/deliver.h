/* SPDX-License-Identifier: Apache-2.0 */
/* deliver — shared by the files that deliver messages on the leader:
 *
 *   deliver.c     decides which message is next, or why there is none
 *   redelivery.c  has the times at which pending messages fail or are due
 *   reader.c      finds and reads the message
 *   send.c        gives it to a request */
#ifndef THEBES_CONSUMER_DELIVER_H
#define THEBES_CONSUMER_DELIVER_H

#include "delivery/delivery.h"
#include "retention/retention.h"
#include "scheduling/scheduling.h"
#include "state/state.h"

enum { RETRY_S = 5 }; /* consumer_retry_later */
/* The work that a consumer may do in one turn, and its costs, in about nanoseconds: a read, a message, eight bytes
 * of it, and the end of a message that reached max_deliver. */
enum { CONSUMER_WORK = 2 * 1000 * 1000, READ_WORK = 1000, MSG_WORK = 250, EIGHT_BYTES_WORK = 1, END_WORK = 2000 };

static inline void consumer_spend(struct consumer *c, uint64_t work)
{
	c->leader.work -= u64_min(c->leader.work, work);
}

static inline bool consumer_can_deliver(const struct consumer *c)
{
	return c->set->leading && !c->leader.deleting && !c->reader.is_reading && c->leader.waiting_count > 0 &&
	       !consumer_is_paused(c) && !c->set->is_yielding;
}

static inline uint64_t heap_first_due(const struct heap *h)
{
	const struct heap_node *first = heap_min(h);
	return first ? first->key : UINT64_MAX;
}

/* With retry delays only running messages count towards max_ack_pending, so a retry needs a place too. */
static inline bool consumer_has_place(const struct consumer *c)
{
	return c->config.ack_policy == ACK_NONE || c->config.max_ack_pending < 0 ||
	       diag_fault(c->set->diag, FAULT_bug_max_ack_pending_ignored) ||
	       consumer_occupied_count(c) < (uint64_t)c->config.max_ack_pending;
}

static inline bool consumer_has_place_for_retry(const struct consumer *c)
{
	return !c->retry_delays || consumer_has_place(c);
}

static inline bool consumer_has_pending_capacity(const struct consumer *c)
{
	return c->order ? order_has_capacity(c) : consumer_has_place(c);
}

/* Resent dead letters pass a consumer that is stopped, because their acks make room. */
static inline bool consumer_has_ack_capacity(const struct consumer *c)
{
	if (consumer_lacks_memory(c) || consumer_lacks_space(c) || consumer_has_ack_backlog(c)) return false;
	return consumer_has_pending_capacity(c) && !consumer_is_stopped_by_failures(c);
}

/* redelivery.c */
void consumer_arm_due(struct consumer *c);
bool pending_set_due(struct pending *p, uint64_t delay_ns, bool is_ack_wait);
void consumer_end_ack_waits(struct consumer *c);
struct pending *consumer_next_due(struct consumer *c);
/* reader.c: each returns true if more may follow at once. */
bool consumer_deliver_new(struct consumer *c);
bool consumer_deliver_pending(struct pending *p); /* only reads one whose key or priority is not known */
/* send.c */
enum sent { SENT, NOBODY };
enum sent consumer_send(struct consumer *c, const struct stream_msg *m, struct pending *p);

#endif

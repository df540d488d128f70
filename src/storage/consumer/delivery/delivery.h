/* SPDX-License-Identifier: Apache-2.0 */
/* delivery — the exchange with clients on the leader: pull requests, push, reads, deliveries and acks.
 *
 * This header and where.h are the interface for the other folders. The module's root also uses lifecycle.h. The headers
 * acks.h, deliver.h and requests.h are private to this folder. */
#ifndef THEBES_CONSUMER_DELIVERY_H
#define THEBES_CONSUMER_DELIVERY_H

#include "consumer_internal.h"

/* ---- the turn ---- */

bool consumer_is_paused(const struct consumer *c);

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

/* ---- new messages ---- */

/* Moves past a new message, which is sent, held or skipped. */
static inline void consumer_take(struct consumer *c, uint64_t seq, uint64_t num_pending)
{
	c->count.num_pending = num_pending - u64_min(num_pending, 1);
	c->count.delivered++;
	if (c->lanes)
		lanes_take(c, seq);
	else
		c->leader.sent_sseq = seq;
}

uint64_t consumer_num_pending(struct consumer *c); /* an upper bound while counting */
/* Visits the consumer for each matching message that is stored or removed, as long as it needs that. Call it when a
 * request, a pending message or a count begins. */
void consumer_watch(struct consumer *c);
void consumer_pending_changed(struct consumer *c); /* the next use counts again */
void consumer_stop_reading(struct consumer *c);    /* the read borrows the filters */
void new_msgs_forget(struct consumer *c);          /* the next delivery searches the stream from sent_sseq on */

/* ---- pending messages ---- */

/* Ends the delivery as failed, and schedules the next one after delay_ns, which may be 0. */
void pending_retry_after(struct pending *p, uint64_t delay_ns);
bool pending_ignores_nak_delay(const struct pending *p);
/* Ends a pending message, unless it is ending. It is freed when its record is applied. */
void pending_end(struct pending *p, enum pending_ending ending);
void pending_end_as_dead(struct pending *p, enum dead_cause cause); /* for pending_fail */
void pending_release(struct pending *p, uint64_t delay_ns); /* takes its delivery back, which is then no attempt */
bool pending_is_abandoned(const struct pending *p);         /* it is released at the end of its ack wait */
uint64_t pending_granted_lease_ns(const struct pending *p); /* the remaining time of a new leader's lease */
/* Both need p->trace, and do nothing if its span has ended. */
void pending_end_span(struct pending *p, const char *outcome, const char *error /* NULL: none */);
void pending_end_span_late(struct pending *p);

/* ---- records ---- */

void pending_log_change(struct pending *p);                 /* puts its state into a record soon */
void pending_log_due(struct pending *p, uint64_t delay_ns); /* the same, with the end of its ack wait or retry delay */
/* Proposes the content of `unlogged` if it is due, and the log takes records. */
void consumer_log(struct consumer *c);
void consumer_log_soon(struct consumer *c); /* starts log.timer */
/* Returns true if so many acks are not stored that new messages have to wait. A restart would repeat all of them. */
bool consumer_has_ack_backlog(const struct consumer *c);

/* ---- requests ---- */

static inline bool is_confirming(const struct confirmation *c) { return group_confirmation_is_waiting(&c->group); }
/* Returns true unless all waiting requests have their turn later. */
bool consumer_has_turn(const struct consumer *c);
/* Ends the request with a status. with_pending: it contains the number of messages and bytes that are left. */
void request_end(struct request *q, const char *status, bool with_pending);
void consumer_end_partly_filled_requests(struct consumer *c);
void consumer_drop_dead_requests(struct consumer *c);  /* requests whose reply subject has no subscriber */
bool consumer_push_is_bound(const struct consumer *c); /* the deliver subject has a subscriber */

#endif

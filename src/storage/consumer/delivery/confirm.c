/* SPDX-License-Identifier: Apache-2.0 */
/* A leader that was paused or cut off may have been replaced, and its successor may have got the acks of its messages. So
 * a delivery waits until a majority has confirmed the leader's term, in a round that began after the delivery's cause:
 *
 *   a pull request arrives                                    it gets no message and no "404 No Messages" before
 *   a message becomes due again                               by its ack wait, or a nak
 *   the consumer could not deliver, and now it can            a subscriber, an ack, flow control, the end of a pause
 *   a message is stored                                       no wait: its commit is such a round
 *
 * A request with no_wait must not miss a message that was acknowledged early. So it gets the available messages, and
 * waits for that one before it ends, also on a single node. */
#include "delivery/delivery.h"
#include "delivery/requests.h"
#include "scheduling/scheduling.h"

bool consumer_needs_confirmation(const struct consumer *c)
{
	return group_needs_confirmation(stream_group(c->set->stream));
}

static void confirmation_begin(
	struct consumer *c, struct confirmation *what, void (*done)(struct group_confirmation *g))
{
	ASSERT(!is_confirming(what));
	what->group.done = done;
	what->asked_ns = io_now_ns(c->set->io) + 1; /* a nak of this turn is due then */
	group_confirm(stream_group(c->set->stream), &what->group);
}

static void consumer_note_confirmed(struct consumer *c, const struct confirmation *what)
{
	c->leader.confirmed_ns = u64_max(c->leader.confirmed_ns, what->asked_ns);
	c->leader.was_blocked = false;
	consumer_mark_dirty(c);
	consumer_wake(c);
}

static void request_confirmed(struct group_confirmation *g)
{
	struct request *q = CONTAINER_OF(g, struct request, confirmation.group);
	if (g->result == OK)
		consumer_note_confirmed(q->consumer, &q->confirmation);
	else if (g->result == ERR_FULL)
		request_end(q, "409 Leadership Change", true);
	else
		consumer_end_requests_for_successor(q->consumer);
}

void request_confirm(struct request *q)
{
	if (consumer_needs_confirmation(q->consumer))
		confirmation_begin(q->consumer, &q->confirmation, request_confirmed);
}

bool request_await_early_acks(struct request *q)
{
	struct stream *stream = q->consumer->set->stream;
	if (q->confirmation.group.includes_early_acks || !stream_has_early_acks(stream, UINT64_MAX)) return false;

	q->confirmation.group.includes_early_acks = true;
	confirmation_begin(q->consumer, &q->confirmation, request_confirmed);
	stream_hurry_early_acks(stream);
	return true;
}

/* Leadership is lost, or the disk is full and a barrier cannot replace the round. */
static void consumer_confirmed(struct group_confirmation *g)
{
	struct consumer *c = CONTAINER_OF(g, struct consumer, leader.confirmation.group);
	if (g->result == OK)
		consumer_note_confirmed(c, &c->leader.confirmation);
	else
		consumer_retry_later(c);
}

static bool consumer_confirm(struct consumer *c)
{
	if (!consumer_needs_confirmation(c)) return true;
	if (!is_confirming(&c->leader.confirmation)) confirmation_begin(c, &c->leader.confirmation, consumer_confirmed);
	return false;
}

bool consumer_may_redeliver(struct consumer *c, uint64_t due_ns)
{
	return due_ns <= c->leader.confirmed_ns || consumer_confirm(c);
}

bool consumer_may_deliver_new(struct consumer *c) { return !c->leader.was_blocked || consumer_confirm(c); }

/* SPDX-License-Identifier: Apache-2.0 */
/* The decision to deliver. Pull requests wait in a queue and get one message each in turn: first messages that are due for
 * redelivery, then resent dead letters, then new messages. With priorities, that order holds within a level, and
 * retry_turns.c limits the share of redeliveries. When no message can be sent, the reason decides which
 * requests end. */
#include "delivery/deliver.h"
#include "delivery/delivery.h"
#include "delivery/lifecycle.h"
#include "delivery/outbox.h"
#include "delivery/requests.h"
#include "retention/retention.h"
#include "scheduling/keys.h"
#include "scheduling/scheduling.h"

enum delivery_stop {
	STOP_OUT_OF_WORK, /* it continues in the next turn */
	STOP_WAITING,     /* for the disk, a confirmation of the leader, a cancellation, or a full outbox */
	STOP_UNREADY,     /* it lacks its first count, or the schema of its filter */
	STOP_WITHHELD,    /* there are messages, but a limit does not allow them yet */
	STOP_RATE,        /* the same, and the limit is the rate */
	STOP_KEYS_BUSY,   /* a held message may become due without any action of a client */
	STOP_EMPTY,
};

uint64_t consumer_available_count(struct consumer *c)
{
	const uint64_t count = consumer_num_pending(c);
	for (unsigned lane = 0; c->order && lane < LANE_COUNT; lane++)
		if (keys_are_ready(c, lane)) return count;
	return count - u64_min(count, consumer_deferred_count(c));
}

uint64_t consumer_ready_count(struct consumer *c)
{
	const uint64_t count = consumer_available_count(c) + consumer_resent_waiting(c);
	if (c->config.ack_policy == ACK_NONE || c->config.max_ack_pending < 0) return count;
	const uint64_t most = (uint64_t)c->config.max_ack_pending;
	const uint64_t occupied = consumer_occupied_count(c), held = u64_min(occupied, order_held_count(c));
	return u64_min(count, most - u64_min(most, occupied - held));
}

/* ---- the next message ---- */

/* Returns true if the next new message has waited for its replay time. */
static bool has_waited_for_replay(struct consumer *c)
{
	if (c->replay.due_ns > io_now_ns(c->set->io)) return false;
	c->replay.due_ns = 0;
	return true;
}

/* Reads the keys of pending messages. Returns true if all are known. */
static bool read_keys(struct consumer *c)
{
	struct pending *p;
	while ((p = order_first_unread(c)) != NULL && !pending_is_ending(p) && c->leader.work &&
		consumer_can_deliver(c))
		(void)consumer_deliver_pending(p);
	return p == NULL;
}

static bool consumer_may_read_new(struct consumer *c)
{
	return consumer_has_ack_capacity(c) && !where_awaits_acks(c) && has_waited_for_replay(c) &&
	       consumer_may_deliver_new(c);
}

/* Returns the most urgent lane that may deliver a new message now; LANE_COUNT: none. */
static unsigned consumer_urgent_lane(struct consumer *c)
{
	if (!consumer_has_ack_capacity(c) || where_awaits_acks(c)) return LANE_COUNT;
	return c->lanes ? lanes_first_busy(c) : consumer_num_pending(c) ? LANE_LAST : LANE_COUNT;
}

static bool retry_yields(struct consumer *c, const struct pending *p)
{
	if (c->leader.new_is_stuck || (!consumer_has_priorities(c) && !retries_take_turns(c))) return false;
	const unsigned lane = consumer_urgent_lane(c);
	return lane < LANE_COUNT && !retry_has_turn(p, lane);
}

static bool consumer_may_retry(struct consumer *c, const struct pending *p)
{
	/* A resent dead letter whose key was just read needs no confirmation of its own: new messages would overtake it. */
	if (p->is_resent && p->count == 0 && p->due_ns == 0) return consumer_may_deliver_new(c);
	return consumer_may_redeliver(c, p->link_by_due.key) &&
	       (p->status != PENDING_KEY_BLOCKED || consumer_may_deliver_new(c));
}

static struct pending *consumer_choose_resent(struct consumer *c)
{
	if (consumer_lacks_memory_for_resent(c) || !consumer_has_pending_capacity(c) || !order_can_hold(c)) return NULL;
	const struct dead_letter *l =
		consumer_has_priorities(c) ? lanes_next_resent(c, consumer_urgent_lane(c)) : consumer_next_resent(c);
	return l && !consumer_will_reach(c, l) ? consumer_take_resent(c, l) : NULL;
}

/* Delivers a retry that has left its turn to new messages, of which none could be sent. */
static bool consumer_deliver_yielded(struct consumer *c)
{
	if (!consumer_can_deliver(c) || is_confirming(&c->leader.confirmation)) return false;
	if (c->leader.awaits_cancel || consumer_awaits_rate(c)) return false;
	struct pending *p = consumer_next_due(c);
	return p ? consumer_may_retry(c, p) && consumer_deliver_pending(p) : c->leader.work == 0;
}

/* Delivers the messages of one read. Returns true if more may follow. */
static bool consumer_deliver_next(struct consumer *c)
{
	if (c->order && !read_keys(c)) return c->leader.work == 0;
	if (!consumer_has_turn(c) || c->leader.awaits_cancel || consumer_awaits_rate(c)) return false;

	struct pending *due = consumer_next_due(c);
	const bool yields = due && retry_yields(c, due);
	if (due && !yields && consumer_may_retry(c, due)) return consumer_deliver_pending(due);

	struct pending *resent = c->leader.work ? consumer_choose_resent(c) : NULL;
	if (resent) return consumer_deliver_pending(resent);
	if (c->leader.work == 0 || (consumer_may_read_new(c) && consumer_deliver_new(c))) return true;
	return yields && consumer_deliver_yielded(c);
}

/* ---- the reason to stop ---- */

/* Requests wait for such messages, but not for the retry of a held key. */
static bool consumer_withholds(struct consumer *c)
{
	if (c->replay.due_ns) return true;
	const bool is_blocked =
		c->leader.is_congested || where_awaits_acks(c) || (!consumer_has_ack_capacity(c) && !order_is_full(c));
	if (is_blocked && consumer_available_count(c) > 0) return true;
	return !consumer_has_place_for_retry(c) && consumer_has_ready_retry(c);
}

static bool consumer_has_messages(struct consumer *c)
{
	return consumer_available_count(c) || consumer_resent_waiting(c) || consumer_has_ready_retry(c);
}

/* Delivers as much as it can, and returns the reason why it sends no more. */
static enum delivery_stop consumer_deliver_until_stop(struct consumer *c)
{
	const bool is_ready = !consumer_can_deliver(c) || (!consumer_awaits_count(c) && where_is_ready(c));
	consumer_end_ack_waits(c);
	while (is_ready && consumer_can_deliver(c) && !outbox_is_full(c)) {
		if (c->leader.work == 0) return STOP_OUT_OF_WORK;
		if (!consumer_deliver_next(c)) break;
	}
	if (c->reader.is_reading || is_confirming(&c->leader.confirmation) || c->leader.awaits_cancel)
		return STOP_WAITING;
	if (outbox_is_full(c)) return STOP_WAITING;
	if (!is_ready) return STOP_UNREADY;
	if (consumer_withholds(c)) return STOP_WITHHELD;
	if (consumer_awaits_rate(c) && consumer_has_messages(c)) return STOP_RATE;
	return order_may_deliver_soon(c) ? STOP_KEYS_BUSY : STOP_EMPTY;
}

/* A partly filled request ends with 404, as in nats-server from 2.11.11 on. It has the headers about the pending
 * messages, like a 408. */
static void end_no_wait_requests(struct consumer *c)
{
	LIST_EACH_SAFE (node, &c->leader.hasty) {
		struct request *q = CONTAINER_OF(node, struct request, link_by_haste);
		if (is_confirming(&q->confirmation)) continue;
		const bool waits = request_await_early_acks(q);
		if (!waits) request_end(q, "404 No Messages", q->delivered_any);
	}
}

/* A reader of several partitions must not wait for this one while the others have messages. */
static void end_requests_of_withholding_consumer(struct consumer *c)
{
	const bool is_full = !consumer_has_ack_capacity(c) || where_awaits_acks(c);
	LIST_EACH_SAFE (node, &c->leader.hasty) {
		struct request *q = CONTAINER_OF(node, struct request, link_by_haste);
		if (!q->ends_if_full || is_confirming(&q->confirmation)) continue;
		if (is_full || q->is_now) request_end(q, is_full ? PULL_STATUS_FULL : PULL_STATUS_WITHHELD, true);
	}
}

static void consumer_on_stop(struct consumer *c, enum delivery_stop stop)
{
	c->leader.awaits_memory = consumer_awaits_memory(c);
	c->leader.awaits_space = consumer_awaits_space(c);
	c->set->awaits_room |= c->leader.parked.count || consumer_is_stopped_by_failures(c);
	if (stop == STOP_OUT_OF_WORK || stop == STOP_WAITING) return;

	c->leader.was_blocked = !consumer_can_deliver(c) || !consumer_has_ack_capacity(c) || c->replay.due_ns ||
				!consumer_has_turn(c) || stop == STOP_RATE;
	if (stop != STOP_RATE) order_end_blocked_requests(c);
	if (stop == STOP_EMPTY) end_no_wait_requests(c);
	if (stop == STOP_RATE) rate_end_requests(c);
	/* A pump acknowledges nothing before its request ends, so at max_ack_pending it would wait for itself. */
	if (stop == STOP_WITHHELD && c->config.annotation && (!consumer_has_place(c) || consumer_lacks_space(c)))
		consumer_end_partly_filled_requests(c);
	if (stop == STOP_WITHHELD || stop == STOP_RATE) end_requests_of_withholding_consumer(c);
}

bool consumer_deliver(struct consumer *c, uint64_t *work)
{
	if (c->outbox) outbox_send(c);
	if (c->outbox && consumer_is_frozen(c)) { /* the origin of the copy decides what has been delivered */
		outbox_discard(c);
		consumer_end_requests(c, CONSUMER_FROZEN_STATUS);
	}
	if (!consumer_is_serving(c) || c->set->is_yielding) return false;
	consumer_push_update(c);
	lanes_configure(c);
	full_disk_update(c);
	if (c->order) keys_drop_caches_under_pressure(c);
	if (c->rate.interval_ns) rate_count_partitions(c->set);
	const uint64_t given = u64_min(*work, CONSUMER_WORK);
	c->leader.work = given;
	c->leader.is_congested = false;

	const enum delivery_stop stop = consumer_deliver_until_stop(c);
	const bool has_position = !c->lanes || lanes_advance_position(c);
	consumer_on_stop(c, stop);
	consumer_arm_due(c);
	*work -= given - c->leader.work;
	return stop == STOP_OUT_OF_WORK || !has_position;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The times of pending messages on the leader. A running message waits in the heap `deadlines` for the end of its ack wait,
 * and a failed one in `due` for its next delivery. One timer wakes the consumer for both. */
#include "delivery/delivery.h"
#include "delivery/outbox.h"
#include "retention/retention.h"
#include "scheduling/keys.h"
#include "scheduling/scheduling.h"

#include "thebes/advisory.h"
#include "thebes/stream/clock.h"

#define CONGESTED_NS MILLIS(10)       /* until a full link is checked again */
#define SHORTAGE_CHECK_NS MILLIS(250) /* until memory or disk space that others have freed is noticed */

static uint64_t heap_first_due(const struct heap *h)
{
	const struct heap_node *first = heap_min(h);
	return first ? first->key : UINT64_MAX;
}

static void due_fire(struct io_timer *t)
{
	consumer_mark_dirty(CONTAINER_OF(t, struct consumer, leader.due_timer));
	consumer_wake(CONTAINER_OF(t, struct consumer, leader.due_timer));
}

void consumer_retry_later(struct consumer *c)
{
	c->leader.due_timer.fire = due_fire;
	io_timer_start(c->set->io, &c->leader.due_timer, SECONDS(RETRY_S));
}

static bool can_give_up(const struct consumer *c) { return c->set->leading && !c->leader.deleting; }

/* Ack waits end without a request. Everything else needs a waiting request: the next pull,
 * or the end of a read, sets the timer again. */
void consumer_arm_due(struct consumer *c)
{
	uint64_t now = io_now_ns(c->set->io), at = can_give_up(c) ? heap_first_due(&c->leader.deadlines) : UINT64_MAX;
	if (can_give_up(c) && consumer_next_parked(c)) at = now;
	bool may_deliver = consumer_can_deliver(c) && consumer_has_turn(c) && !order_first_unread(c);
	may_deliver &= !is_confirming(&c->leader.confirmation); /* its end wakes the consumer */
	may_deliver &= !c->where.awaits_schema && !c->leader.awaits_cancel && !outbox_is_full(c);
	if (may_deliver && consumer_awaits_rate(c)) {
		at = u64_min(at, now + rate_wait_ns(c));
		may_deliver = false;
	}
	const struct pending *retry = may_deliver ? consumer_first_retry(c) : NULL;
	if (retry && consumer_has_place_for_retry(c)) at = u64_min(at, retry->link_by_due.key);
	if (may_deliver && c->replay.due_ns) at = u64_min(at, c->replay.due_ns);
	if ((c->leader.is_congested || c->where.awaits_schema) && consumer_can_deliver(c))
		at = u64_min(at, now + CONGESTED_NS);
	if ((c->leader.awaits_memory || c->leader.awaits_space) && consumer_can_deliver(c))
		at = u64_min(at, now + SHORTAGE_CHECK_NS);
	if (at == UINT64_MAX) {
		io_timer_stop(c->set->io, &c->leader.due_timer);
		return;
	}
	c->leader.due_timer.fire = due_fire;
	io_timer_start(c->set->io, &c->leader.due_timer, at > now ? at - now : 0);
}

uint64_t consumer_ack_wait_ns(const struct consumer *c, uint32_t count)
{
	if (diag_fault(c->set->diag, FAULT_bug_redelivered_early)) return (uint64_t)c->config.ack_wait_ns / 2;
	if (c->config.ack_policy == ACK_FLOW_CONTROL) return SECONDS(INT32_MAX); /* the receiver asks for a repeat */
	if (c->config.backoff_count == 0) return (uint64_t)c->config.ack_wait_ns;
	size_t i = count ? count - 1 : 0;
	return (uint64_t)c->config.backoff_ns[i < c->config.backoff_count ? i : c->config.backoff_count - 1];
}

bool pending_is_on_last_delivery(const struct pending *p)
{
	const struct consumer *c = p->consumer;
	if (diag_fault(c->set->diag, FAULT_bug_max_deliver_ignored)) return false;
	return c->config.max_deliver >= 0 && p->count >= (uint64_t)c->config.max_deliver;
}

static enum pending_status pending_due_status(const struct pending *p)
{
	return p->phase == DELIVERY_FAILED ? PENDING_BACKING_OFF : PENDING_DUE;
}

/* No redelivery follows the last attempt, so its time is a deadline. */
static enum pending_status pending_timed_status(const struct pending *p, bool is_ack_wait)
{
	if (is_ack_wait) return PENDING_RUNNING;
	if (!pending_is_on_last_delivery(p)) return pending_due_status(p);
	return p->phase == DELIVERY_FAILED ? PENDING_EXHAUSTED : PENDING_RUNNING;
}

void pending_make_due(struct pending *p, uint64_t due_ns) { pending_move(p, pending_due_status(p), due_ns); }

/* Sets the time of the redelivery, or of the end of the ack wait, but not the timer. Returns false if there is none. */
bool pending_set_due(struct pending *p, uint64_t delay_ns, bool is_ack_wait)
{
	struct consumer *c = p->consumer;
	if (pending_is_ending(p) || order_is_held(p) || pending_is_parked(p)) return false;
	if (delay_ns == 0 && diag_fault(c->set->diag, FAULT_bug_ack_wait_ignored)) {
		pending_unschedule(p);
		return false;
	}

	const uint64_t wait_ns = delay_ns ? delay_ns : consumer_ack_wait_ns(c, p->count);
	pending_move(p, pending_timed_status(p, is_ack_wait), io_now_ns(c->set->io) + wait_ns);
	return true;
}

void consumer_schedule(struct pending *p, uint64_t delay_ns)
{
	const bool is_due = pending_set_due(p, delay_ns, delay_ns == 0);
	if (is_due) consumer_arm_due(p->consumer);
}

static void advise_max_deliveries(struct consumer *c, const struct pending *p)
{
	struct advisory a;
	const char *stream = stream_config(c->set->stream)->name;
	if (!advisory_begin(&a, c->set->io, c->set->account, "advisory.v1.max_deliver",
		    "ADVISORY.CONSUMER.MAX_DELIVERIES.%s.%s", stream, c->config.name))
		return;
	advisory_text(&a, "stream", slice_of_str(stream));
	advisory_text(&a, "consumer", c->name);
	advisory_number(&a, "stream_seq", p->sseq);
	advisory_number(&a, "deliveries", p->count);
	advisory_send(&a);
}

static void pending_give_up(struct pending *p)
{
	const bool is_refused = p->phase == DELIVERY_REFUSED;
	if (!pending_fail(p, is_refused ? DEAD_REFUSED : DEAD_MAX_DELIVER, SLICE_NULL))
		pending_end(p, is_refused ? ENDING_ACKED : ENDING_GIVEN_UP);
	if (!is_refused) advise_max_deliveries(p->consumer, p);
}

/* Handles the end of an ack wait, or of the delay after the last attempt. Returns its cost. */
static uint64_t pending_on_deadline(struct pending *p)
{
	ASSERT(pending_has_deadline(p));
	if (pending_is_abandoned(p)) {
		pending_release(p, 0);
		return END_WORK;
	}
	if (!p->consumer->retry_delays && !pending_is_on_last_delivery(p)) {
		pending_make_due(p, p->link_by_due.key); /* no record has to repeat that time */
		return MSG_WORK;
	}

	if (p->trace) pending_end_span_late(p);
	if (!pending_is_on_last_delivery(p))
		pending_retry_after(p, pending_retry_delay_ns(p));
	else if (pending_lacks_room(p))
		pending_park_exhausted(p);
	else
		pending_give_up(p);
	return END_WORK;
}

/* Ends deliveries that were not acknowledged in time, and publishes an advisory for each last one. This does not
 * depend on pull requests, because dead-letter handlers wait for the advisories. */
void consumer_end_ack_waits(struct consumer *c)
{
	uint64_t now = io_now_ns(c->set->io);
	for (struct pending *p; can_give_up(c) && c->leader.work && (p = consumer_next_parked(c)) != NULL;) {
		pending_give_up(p);
		consumer_spend(c, END_WORK);
	}
	while (can_give_up(c) && c->leader.work && heap_first_due(&c->leader.deadlines) <= now) {
		struct pending *p = CONTAINER_OF(heap_min(&c->leader.deadlines), struct pending, link_by_due);
		consumer_spend(c, pending_on_deadline(p));
	}
}

void pending_set_priority(struct pending *p, struct slice subject)
{
	struct consumer *c = p->consumer;
	ASSERT(pending_lacks_priority(p));
	pending_move_to_priority(p, (uint8_t)priority_of_subject(stream_config(c->set->stream)->name, subject));
	c->leader.priority_max = PRIORITY_LAST;
	if (p->key) per_key_on_priority(p);
}

/* Needs a due message. One without a priority is first, because it has to be read. */
static struct pending *consumer_most_urgent_due(const struct consumer *c)
{
	unsigned priority = 0;
	while (priority < PRIORITY_LAST && heap_first_due(&c->leader.due[priority]) > io_now_ns(c->set->io)) priority++;
	ASSERT(c->leader.due[priority].count > 0);
	return CONTAINER_OF(heap_min(&c->leader.due[priority]), struct pending, link_by_due);
}

struct pending *consumer_peek_due(const struct consumer *c)
{
	struct pending *keyed = per_key_next_unblocked(c);
	struct pending *due = consumer_has_due_retry(c) ? consumer_most_urgent_due(c) : NULL;
	if (!keyed || !due) return keyed ? keyed : due;
	if (keyed->priority != due->priority) return keyed->priority < due->priority ? keyed : due;
	return keyed->link_by_due.key <= due->link_by_due.key ? keyed : due;
}

/* Returns the next message that is due, or NULL. NULL too if no work is left in this turn. */
struct pending *consumer_next_due(struct consumer *c)
{
	consumer_end_ack_waits(c);
	while (c->leader.work && consumer_has_due_retry(c) && per_key_enqueue(consumer_most_urgent_due(c)))
		consumer_spend(c, MSG_WORK);
	return c->leader.work && consumer_has_place_for_retry(c) ? consumer_peek_due(c) : NULL;
}

bool consumer_has_due(struct consumer *c)
{
	c->leader.work = CONSUMER_WORK;
	return consumer_next_due(c) != NULL || consumer_next_resent(c) != NULL || order_may_deliver_soon(c);
}

/* Returns the rest of its ack wait or retry delay, by the stored times. */
static uint64_t pending_time_left_ns(const struct pending *p)
{
	const int64_t now_ns = io_wall_ns(p->consumer->set->io);
	if (p->phase == DELIVERY_FAILED && pending_ignores_nak_delay(p)) return 0; /* max_deliver was lowered */
	if (p->due_ns) {
		/* After the clock was set back, the delay begins again. */
		const int64_t from_ns = time_is_ahead(p->time_ns, now_ns) ? p->time_ns : now_ns;
		return p->due_ns > from_ns ? (uint64_t)(p->due_ns - from_ns) : 0;
	}

	const uint64_t wait_ns = consumer_ack_wait_ns(p->consumer, p->count);
	const uint64_t passed_ns = now_ns > p->time_ns ? (uint64_t)(now_ns - p->time_ns) : 0;
	return wait_ns - u64_min(wait_ns, passed_ns);
}

void pending_reschedule(struct pending *p)
{
	struct consumer *c = p->consumer;
	if (pending_is_ending(p) || order_is_held(p)) return;
	if (p->phase == DELIVERY_REFUSED) {
		pending_park(p);
		return;
	}
	if (pending_is_parked(p) && pending_is_on_last_delivery(p)) return;
	if (pending_is_parked(p)) pending_unschedule(p); /* max_deliver was raised */

	const bool is_snoozed =
		p->phase == DELIVERY_FAILED && p->due_ns && !diag_fault(c->set->diag, FAULT_bug_snooze_forgotten);
	if (p->count == 0 && !is_snoozed) {
		pending_make_due(p, io_now_ns(c->set->io));
		return;
	}

	const bool is_running = p->phase == DELIVERY_RUNNING;
	if (p->due_ns && p->status == pending_timed_status(p, is_running)) return; /* no setting changes that time */
	const uint64_t left_ns = u64_max(pending_time_left_ns(p), pending_granted_lease_ns(p));
	const bool is_dead = !is_running && left_ns == 0 && pending_is_on_last_delivery(p);
	if (is_dead && pending_lacks_room(p))
		pending_park(p);
	else if (pending_set_due(p, u64_max(left_ns, 1), is_running))
		consumer_arm_due(c);
}

void consumer_reschedule(struct consumer *c)
{
	LIST_EACH (node, &c->pending.by_seq) pending_reschedule(CONTAINER_OF(node, struct pending, link_by_seq));
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The changes of a pending message that must survive a restart: its end, a failure, and a new time. They take effect at
 * once, and put the message into `unlogged`, from which state_log.c makes the next record. */
#include "delivery/acks.h"
#include "delivery/delivery.h"
#include "delivery/lifecycle.h"
#include "retention/retention.h"
#include "scheduling/scheduling.h"

#include "thebes/stream/clock.h"

/* ---- the end ---- */

static void pending_log_end(struct pending *p)
{
	struct consumer *c = p->consumer;
	if (p->trace) pending_end_span(p, "ack", NULL);
	pending_meta_from_dead_letter(p);
	if (pending_lacks_msg_meta(p)) {
		list_remove_if_linked(&p->link_by_log); /* it was in the list because of a delayed redelivery */
		list_push_back(&c->log.awaiting_meta, &p->link_by_log);
	} else {
		if (!list_is_linked(&p->link_by_log)) list_push_back(&c->log.unlogged, &p->link_by_log);
		c->log.is_due = true;
	}
	consumer_mark_dirty(c);
}

void pending_end(struct pending *p, enum pending_ending ending)
{
	if (pending_is_ending(p)) return;
	pending_set_end(p, ending, DEAD_NONE);
	pending_log_end(p);
}

void pending_end_as_dead(struct pending *p, enum dead_cause cause)
{
	pending_set_end(p, ENDING_ACKED, cause);
	pending_log_end(p);
}

/* ---- failures and times ---- */

void pending_log_change(struct pending *p)
{
	p->changed = true;
	if (!list_is_linked(&p->link_by_log)) list_push_back(&p->consumer->log.unlogged, &p->link_by_log);
	consumer_log_soon(p->consumer);
}

/* A capture stores the delay from the time of the delivery on, so both must be from the same clock. */
void pending_check_clock(struct pending *p, int64_t now_ns)
{
	int64_t last_ns = p->due_ns ? p->due_ns : p->time_ns;
	bool is_long_overdue = time_is_ahead(now_ns, last_ns) && (uint64_t)(now_ns - last_ns - CLOCK_SLACK_NS) >
									 consumer_ack_wait_ns(p->consumer, p->count);
	if (is_long_overdue || time_is_ahead(p->time_ns, now_ns)) p->time_ns = now_ns;
}

void pending_log_due(struct pending *p, uint64_t delay_ns)
{
	const int64_t now_ns = io_wall_ns(p->consumer->set->io);
	pending_check_clock(p, now_ns);
	p->due_ns = now_ns + (int64_t)u64_min(delay_ns, (uint64_t)(INT64_MAX - now_ns));
	pending_log_change(p);
}

void pending_retry_after(struct pending *p, uint64_t delay_ns)
{
	pending_set_phase(p, DELIVERY_FAILED);
	if (delay_ns) list_remove_if_linked(&p->link_by_silence);
	consumer_schedule(p, delay_ns ? delay_ns : 1);
	pending_log_due(p, delay_ns);
}

/* No attempt follows the last one, so a job need not wait for it. Plain consumers do wait, as in nats-server. */
bool pending_ignores_nak_delay(const struct pending *p)
{
	return (p->consumer->retry_delays || p->consumer->lease_header.n) && pending_is_on_last_delivery(p);
}

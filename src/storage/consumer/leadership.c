/* SPDX-License-Identifier: Apache-2.0 */
/* Begins and ends the leadership of a consumer. */
#include "delivery/delivery.h"
#include "delivery/lifecycle.h"
#include "delivery/outbox.h"
#include "retention/retention.h"
#include "scheduling/scheduling.h"
#include "state/parts.h"
#include "status/status.h"

/* Discards what no applied record contains. */
static void pendings_step_down(struct consumer *c)
{
	memset(c->leader.due, 0, sizeof c->leader.due);
	c->leader.deadlines = c->leader.parked = (struct heap) { 0 };
	LIST_EACH_SAFE (node, &c->pending.by_seq) {
		struct pending *p = CONTAINER_OF(node, struct pending, link_by_seq);
		p->link_by_due = (struct heap_node) { 0 };
		if (pending_is_ending(p))
			pending_reopen(p);
		else
			pending_move(p, PENDING_UNSCHEDULED, 0);

		list_remove_if_linked(&p->link_by_log);
		list_remove_if_linked(&p->link_by_silence);
		p->lease_cseq = 0;
		p->changed = p->has_nak = p->is_released = false;
		pending_release_room(p);
		pending_forget_completion(p);
		pending_forget_progress(p); /* without lease_cseq it could pass for that of a later delivery */
		if (!p->logged) pending_free(p);
	}
	ASSERT(c->pending.ending_count == 0 && list_is_empty(&c->log.unlogged) && list_is_empty(&c->log.awaiting_meta));
}

/* A checkpoint restores the pending messages before the dead letters, so they are not yet marked as resent. */
static void pendings_mark_resent(struct consumer *c)
{
	if (consumer_resent_waiting(c) == 0) return;
	LIST_EACH (node, &c->pending.by_seq) {
		struct pending *p = CONTAINER_OF(node, struct pending, link_by_seq);
		if (p->is_resent || !consumer_is_resent(c, p->sseq)) continue;
		p->is_resent = true;
		c->pending.resent_count++;
	}
}

static void consumer_begin_serving(struct consumer *c)
{
	c->leader.was_frozen = consumer_is_frozen(c);
	if (!c->leader.was_frozen) coverage_lead(c);
	consumer_grant_leases(c);
}

/* Call it before deliveries resume. */
static void consumer_settle_parts(struct consumer *c)
{
	ASSERT(c->set->leading && c->leader.has_taken_parts);
	c->leader.has_taken_parts = false;
	consumer_fit_ahead(c);
	order_lead(c, true); /* a key's queue is in the order of the sequences, and parts come in any order */
	consumer_reschedule(c);
	consumer_await_answers(c);
}

bool consumer_is_serving(struct consumer *c)
{
	if (consumer_is_frozen(c))
		c->leader.was_frozen = true;
	else if (c->leader.was_frozen)
		consumer_begin_serving(c);
	else if (!c->coverage)
		coverage_lead(c); /* the station may have become a queue */
	if (c->leader.has_taken_parts && !c->leader.was_frozen) consumer_settle_parts(c);
	return !c->leader.was_frozen;
}

void consumer_lead(struct consumer *c, bool leading)
{
	struct io *io = c->set->io;
	if (!leading) outbox_discard(c);
	lanes_free(c);
	c->reader.is_deferred = false;
	if (!c->set->is_deleted) order_lead(c, leading);
	c->leader.deleting = c->leader.is_rewinding = c->replay.has_caught_up = false;
	c->leader.resent_from = 0;
	c->leader.has_taken_parts = false;
	change_log_free(c);
	buf_clear(&c->log.late_acks);
	c->replay.sent_ns = 0;
	c->replay.due_ns = 0;
	if (!leading) {
		group_confirmation_cancel(&c->leader.confirmation.group);
		consumer_push_end(c);
		consumer_end_requests_without_leader(c);
		io_timer_stop(io, &c->leader.due_timer);
		io_timer_stop(io, &c->leader.idle_timer);
		io_timer_stop(io, &c->log.timer);
		io_timer_stop(io, &c->leader.pause_timer);
		pin_end(c, NULL);
		c->log.is_due = c->log.has_unlogged_skips = c->log.has_unlogged_coverage = false;
		c->log.phase = LOG_OPEN;
		c->leader.was_frozen = false;
		c->where.unevaluated_count = c->where.logged_unevaluated_count;
		if (!c->set->is_deleted) pendings_step_down(c);
		c->leader.sent_cseq = c->applied.delivered_cseq;
		c->leader.sent_sseq = c->applied.delivered_sseq;
		c->log.proposed_cseq = c->leader.sent_cseq;
		new_msgs_forget(c);
		consumer_count_end(c, false);
		consumer_stop_lookup(c);
		held_acks_drop(c);
		double_acks_refuse(c);
		return;
	}
	c->log.proposed_cseq = c->leader.sent_cseq;
	consumer_pending_changed(c);
	c->count.is_first = c->count.is_unannounced = true;
	consumer_fit_ahead(c);
	pendings_mark_resent(c);
	rate_lead(c);
	/* Its position may advance, and it needs its lanes to note keys. */
	if (c->applied.ahead.highest_sseq || c->order) consumer_mark_dirty(c);
	consumer_begin_serving(c);
	consumer_await_answers(c);
	c->leader.failures_in_a_row = c->leader.failure_debt = 0;
	consumer_push_begin(c);
	consumer_resume_later(c);
	consumer_restart_idle_timer(c);
}

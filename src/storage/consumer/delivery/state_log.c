/* SPDX-License-Identifier: Apache-2.0 */
/* Proposes the leader's deliveries, delays and acks as records. Acks are proposed in their turn, and the rest goes with
 * them. Without an ack it is proposed after LOG_AFTER_MS, or when UNLOGGED_MAX deliveries are not logged, because a crash
 * would repeat them. Only the deliveries of outbox.c wait for their record, which is then proposed in their turn.
 *
 * The log may refuse a record, even while the next one is being proposed. Each record moves the position past the
 * messages of those before it, so none may follow a refused one. The next attempt begins with all that is not applied:
 *
 *   LOG_OPEN ──a record is refused──> LOG_BACKING_OFF ──timer──> LOG_RETRY_DUE ──requeue──> LOG_OPEN */
#include "delivery/acks.h"
#include "delivery/delivery.h"
#include "delivery/lifecycle.h"
#include "delivery/outbox.h"
#include "retention/retention.h"

#include "thebes/backoff.h"
#include "thebes/stream/dependent.h"

enum { UNLOGGED_MAX = 4096, LOG_AFTER_MS = 100 };
enum { RETRY_MS_MIN = 20, RETRY_MS_MAX = 500 }; /* a double ack waits for the next attempt */
enum { RETRY_PENDINGS_PER_MS = 1000 }; /* a large group waits longer, because each attempt visits all its messages */

struct state_log {
	struct stream_req req;
	struct consumers *set;
	uint32_t id;
	uint64_t cseq; /* with this record, all deliveries up to this one are stored; 0: a further record follows */
};

/* Returns true if a delivery, delay or ack is in no record. */
static bool consumer_is_behind(const struct consumer *c)
{
	return !list_is_empty(&c->log.unlogged) || c->leader.sent_cseq != c->log.proposed_cseq ||
	       c->log.has_unlogged_skips;
}

/* If only the followers are full, the log refuses no record, but none is committed either. */
bool consumer_has_ack_backlog(const struct consumer *c)
{
	if (c->pending.ending_count < UNLOGGED_MAX) return false;
	return c->log.phase != LOG_OPEN || c->leader.disk_admits == LOG_ADMIT_FREES;
}

/* ---- the timer ---- */

static void log_fire(struct io_timer *t)
{
	struct consumer *c = CONTAINER_OF(t, struct consumer, log.timer);
	if (c->log.phase == LOG_BACKING_OFF) c->log.phase = LOG_RETRY_DUE;
	c->log.is_due = true;
	consumer_mark_dirty(c);
	consumer_wake(c);
}

static void log_fire_after(struct consumer *c, uint64_t delay_ms)
{
	c->log.timer.fire = log_fire;
	io_timer_start(c->set->io, &c->log.timer, MILLIS(delay_ms));
}

void consumer_log_soon(struct consumer *c)
{
	if (io_timer_is_armed(&c->log.timer) || diag_fault(c->set->diag, FAULT_bug_deliveries_not_logged)) return;
	log_fire_after(c, LOG_AFTER_MS);
}

/* ---- refusals ---- */

static void log_back_off(struct consumer *c, enum err refusal)
{
	if (!c->set->leading || diag_fault(c->set->diag, FAULT_bug_refused_ack_lost)) return;
	ASSERT(refusal != OK);
	if (c->log.phase == LOG_OPEN) c->log.retry_ms = backoff_next(c->log.retry_ms, RETRY_MS_MIN, RETRY_MS_MAX);
	c->log.phase = LOG_BACKING_OFF;
	c->log.is_congested = refusal == ERR_FULL;
	c->log.refusal_count++;
	log_fire_after(c, c->log.retry_ms + c->pending.map.count / RETRY_PENDINGS_PER_MS);
}

/* A congested log first has to store the records in flight, or the next attempt would fill it with copies of them. */
bool consumer_log_is_waiting(const struct consumer *c)
{
	if (c->log.is_proposing || c->log.phase == LOG_BACKING_OFF) return true;
	return c->log.phase == LOG_RETRY_DUE && c->log.is_congested && c->log.inflight_count > 0;
}

/* Fills `unlogged` with every change that is not applied, in ascending order. Otherwise an ack would be lost, and its
 * message never be delivered again. Content that is also in a record in flight is logged twice. */
static void log_requeue(struct consumer *c)
{
	ASSERT(c->log.phase != LOG_OPEN && !c->log.is_proposing);
	while (list_pop_front(&c->log.unlogged)) continue;
	LIST_EACH (node, &c->pending.by_seq) {
		struct pending *p = CONTAINER_OF(node, struct pending, link_by_seq);
		const bool is_applied = p->logged && !pending_is_ending(p) && !p->changed;
		if (!is_applied && !list_is_linked(&p->link_by_log)) list_push_back(&c->log.unlogged, &p->link_by_log);
	}

	c->log.proposed_cseq = c->applied.delivered_cseq;
	c->log.has_unlogged_skips = c->where.condition != NULL || c->leader.sent_sseq > c->applied.delivered_sseq;
	c->log.is_due = true;
	c->log.phase = LOG_OPEN;
}

/* ---- proposing ---- */

static void log_done(struct stream_req *r)
{
	struct state_log *q = CONTAINER_OF(r, struct state_log, req);
	struct consumer *c = consumer_by_id(q->set, q->id);
	const enum err result = r->result;
	const uint64_t cseq = q->cseq;
	mem_free(q);
	if (!c) return;

	c->log.inflight_count -= c->log.inflight_count > 0; /* a snapshot may have replaced the consumer */
	if (result != OK) {
		log_back_off(c, result);
		return;
	}

	c->log.retry_ms = 0;
	if (c->outbox) outbox_on_stored(c, cseq);
	if (c->log.phase == LOG_RETRY_DUE) {
		consumer_mark_dirty(c);
		consumer_wake(c);
	}
}

static void log_propose(struct consumer *c, struct slice record, struct slice outcomes)
{
	struct stream *s = c->set->stream;
	if (c->log.inflight_count) (void)stream_reserve_for_dependent(s, outcomes, record.n);
	if (c->log.phase != LOG_OPEN) return; /* that has made the log refuse an earlier record */

	struct state_log *q = NEW(struct state_log);
	*q = (struct state_log) { .req = { .done = log_done }, .set = c->set, .id = c->id };
	if (list_is_empty(&c->log.unlogged)) q->cseq = c->log.proposed_cseq;
	const enum err e = outcomes.n ? stream_propose_completions(s, outcomes, record, &q->req)
				      : stream_propose_consumer(s, record, &q->req);
	if (e == OK) {
		ASSERT(c->log.phase == LOG_OPEN); /* no record follows a refused one */
		c->log.inflight_count++;
		return;
	}
	mem_free(q);
	log_back_off(c, e);
}

/* Each record takes at least one message from `unlogged`, and only log_requeue puts any back. */
static void log_propose_all(struct consumer *c)
{
	ASSERT(c->log.phase == LOG_OPEN && !c->log.is_proposing);
	c->log.is_due = false;
	c->log.is_proposing = true;
	do {
		struct buf record = { 0 }, outcomes = { 0 };
		record_state(&record, &outcomes, c);
		log_propose(c, buf_slice(&record), buf_slice(&outcomes));
		if (outcomes.p) buf_deinit(&outcomes);
		buf_deinit(&record);
	} while (c->log.phase == LOG_OPEN && !list_is_empty(&c->log.unlogged));
	c->log.is_proposing = false;
}

static bool must_log(struct consumer *c)
{
	if (!consumer_is_behind(c)) c->log.is_due = false;
	return c->log.is_due || c->leader.sent_cseq - c->log.proposed_cseq >= UNLOGGED_MAX;
}

void consumer_log(struct consumer *c)
{
	if (c->log.has_unlogged_coverage) coverage_log(c); /* first, so that followers get the bounds of the leader */
	if (!consumer_log_is_waiting(c) && !c->leader.deleting) {
		if (c->log.phase == LOG_RETRY_DUE) log_requeue(c);
		if (must_log(c)) log_propose_all(c);
	}
	if (c->log.late_acks.n) consumer_log_late_acks(c);
}

void consumer_log_at_once(struct consumer *c)
{
	if (c->log.phase != LOG_OPEN && !c->log.is_proposing) log_requeue(c);
	c->log.is_due = true;
	consumer_log(c);
}

void consumer_log_acks(struct consumer *c)
{
	if (c->set->leading && c->pending.ending_count) consumer_log(c);
}

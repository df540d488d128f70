/* SPDX-License-Identifier: Apache-2.0 */
/* Acks: the answers of clients to deliveries. ack_parse.c reads one, and each kind has a handler here. A handler changes
 * the pending message at once, replies, and sends its advisory last, because a receiver may call this module again.
 * state_log.c stores the changes, and double_ack.c holds the reply until then. */
#include "delivery/acks.h"
#include "delivery/delivery.h"
#include "delivery/lifecycle.h"
#include "delivery/requests.h"
#include "retention/retention.h"
#include "scheduling/scheduling.h"
#include "status/status.h"
#include "thebes/advisory.h"
#include "thebes/lease_header.h"

/* Confirms a double ack when the changes of this message are applied. */
static void ack_reply_when_stored(struct consumer *c, const struct ack *ack, uint64_t sseq, enum answered what)
{
	if (ack->reply.n) double_ack_answer(c, sseq, what, ack->reply, sink_audience(ack->from, ack->reply));
}

/* ---- advisories ---- */

static bool advise(
	struct advisory *a, struct consumer *c, const struct delivery *d, const char *type, const char *subject)
{
	const char *stream = stream_config(c->set->stream)->name;
	if (!advisory_begin(a, c->set->io, c->set->account, type, "%s.%s.%s", subject, stream, c->config.name))
		return false;
	advisory_text(a, "stream", slice_of_str(stream));
	advisory_text(a, "consumer", c->name);
	advisory_number(a, "consumer_seq", d->cseq);
	advisory_number(a, "stream_seq", d->sseq);
	advisory_number(a, "deliveries", d->count);
	return true;
}

static void advise_nak(struct consumer *c, const struct delivery *d)
{
	struct advisory a;
	if (advise(&a, c, d, "advisory.v1.nak", "ADVISORY.CONSUMER.MSG_NAKED")) advisory_send(&a);
}

static void advise_term(struct consumer *c, const struct delivery *d, struct slice reason)
{
	struct advisory a;
	if (!advise(&a, c, d, "advisory.v1.terminated", "ADVISORY.CONSUMER.MSG_TERMINATED")) return;
	if (reason.n) advisory_text(&a, "reason", reason);
	advisory_send(&a);
}

/* sample_freq: publishes the ack time of this percentage of acks. */
static void sample_ack(struct consumer *c, const struct delivery *d, int64_t delivered_ns)
{
	struct advisory a;
	unsigned percent = consumer_config_sampled(&c->config);
	if (percent == 0 || (percent < 100 && io_random_u64(c->set->io) % 100 >= percent)) return;
	if (!advise(&a, c, d, "metric.v1.consumer_ack", "METRIC.CONSUMER.ACK")) return;
	int64_t took = io_wall_ns(c->set->io) - delivered_ns;
	advisory_number(&a, "ack_time", took > 0 ? (uint64_t)took : 0);
	advisory_send(&a);
}

/* ---- ack policy `all` ---- */

/* Returns the first pending message that an ack with policy `all` ends. Messages before it are ended by an earlier
 * ack; there may be many whose record is in flight. */
static struct list *first_to_end(const struct consumer *c, struct pending *p)
{
	struct list *first = &p->link_by_seq;
	for (; first->prev != &c->pending.by_seq; first = first->prev) {
		const struct pending *before = CONTAINER_OF(first->prev, struct pending, link_by_seq);
		if (pending_is_ending(before) && before->ending == ENDING_ACKED && !consumer_is_resent(c, before->sseq))
			break;
	}
	return first;
}

static bool acks_are_cumulative(const struct consumer *c)
{
	return c->config.ack_policy == ACK_ALL || c->config.ack_policy == ACK_FLOW_CONTROL;
}

/* Returns the pending message that an ack or a term ends. With ack policy `all` that is the last one before sseq if
 * the message itself has left the stream. */
static struct pending *find_ended(const struct consumer *c, uint64_t sseq)
{
	struct pending *p = pending_find(c, sseq);
	if (p || !acks_are_cumulative(c) || sseq > c->leader.sent_sseq) return p;
	LIST_EACH (node, &c->pending.by_seq) {
		struct pending *at = CONTAINER_OF(node, struct pending, link_by_seq);
		if (at->sseq > sseq) break;
		if (!consumer_is_resent(c, at->sseq)) p = at;
	}
	return p;
}

struct pending *consumer_find_acked(const struct consumer *c, const struct ack *ack)
{
	const bool ends = ack->kind == ACK_KIND_ACK || ack->kind == ACK_KIND_NEXT || ack->kind == ACK_KIND_TERM;
	return ends ? find_ended(c, ack->delivery.sseq) : pending_find(c, ack->delivery.sseq);
}

/* Notes the ack or term of p, and with policy `all` ends the messages before it. Resent dead letters are delivered out of
 * sequence, so the ack of another message does not end one, and the ack of one ends no other message. */
static void pending_ack_earlier(struct pending *p)
{
	struct consumer *c = p->consumer;
	ASSERT(p && !pending_is_ending(p));
	c->leader.acked_ns = io_wall_ns(c->set->io);
	if (!acks_are_cumulative(c) || consumer_is_resent(c, p->sseq)) return;

	for (struct list *node = first_to_end(c, p); node != &p->link_by_seq; node = node->next) {
		struct pending *at = CONTAINER_OF(node, struct pending, link_by_seq);
		if (pending_is_ending(at) || pending_awaits_room(at) || consumer_is_resent(c, at->sseq)) continue;
		if (consumer_completes_jobs(c)) pending_complete(at, SLICE_NULL);
		pending_end(at, ENDING_ACKED);
	}
}

static void pending_ack(struct pending *p)
{
	pending_ack_earlier(p);
	pending_end(p, ENDING_ACKED);
}

void consumer_ack_through(struct consumer *c, uint64_t sseq)
{
	struct pending *p = c->set->leading && !c->leader.deleting ? find_ended(c, sseq) : NULL;
	if (p && !pending_is_ending(p)) pending_ack(p);
}

/* ---- ack and term ---- */

/* Handles an ack after the last delivery (max_deliver), while the stream still has the message: it counts like an
 * ack in time. Subject and size are read again, which also shows whether the message belongs to this consumer
 * (ack_lookup.c). Returns false if the ack is not of this kind. */
static bool ack_after_max_deliver(struct consumer *c, const struct ack *ack)
{
	const struct delivery *d = &ack->delivery;
	const bool was_delivered = consumer_has_taken(c, d->sseq) && d->cseq > 0 && d->cseq <= c->leader.sent_cseq;
	const bool may_matter = consumers_need_msg_meta(c->set) || seq_set_has(&c->applied.given_up, d->sseq);
	if (c->config.ack_policy == ACK_NONE || !may_matter || !was_delivered) return false;
	if (!stream_is_live(c->set->stream, d->sseq)) return false;

	struct pending *p = pending_find(c, d->sseq);
	if (p && (!pending_is_ending(p) || p->ending == ENDING_ACKED)) return false;
	if (p) /* the record with ENDING_GIVEN_UP may be in flight: consumer_apply_end leaves this ack for the next */
		pending_reopen(p);
	else
		p = pending_add(c, d->sseq, d->cseq, 1, 0);
	if (ack->kind != ACK_KIND_TERM && consumer_completes_jobs(c)) pending_complete(p, ack->header);
	pending_ack(p);
	return true;
}

/* Handles an ack that finds its message ended, perhaps as failed: the work is done after all. `earlier` is the open
 * message before it that policy `all` ends, or nullptr. Returns true if the ack has changed the end of its own. */
static bool ack_late(struct consumer *c, struct pending *earlier, const struct ack *ack)
{
	const bool has_failed = consumer_has_failed(c, ack->delivery.sseq);
	if (has_failed) consumer_ack_failed(c, ack->delivery.sseq);
	if (earlier && consumer_completes_jobs(c)) pending_complete(earlier, SLICE_NULL);
	if (earlier) pending_ack(earlier);
	return has_failed || ack_after_max_deliver(c, ack);
}

/* The job is done. With +NXT, the next message is the reply. */
static void on_ack(struct consumer *c, struct pending *p, const struct ack *ack)
{
	const struct delivery *d = &ack->delivery;
	const bool completes = consumer_completes_jobs(c);
	bool is_in_time = p && !pending_is_ending(p) && p->sseq == d->sseq;
	if (completes && !is_in_time && consumer_has_failed(c, d->sseq)) { /* the job still gets its result */
		struct pending *reopened = consumer_reopen_failed(c, d->sseq, d->cseq);
		is_in_time = reopened != nullptr;
		if (reopened) p = reopened;
	}

	const bool is_open = p && !pending_is_ending(p);
	const int64_t delivered_ns = is_open ? p->time_ns : 0;
	uint64_t ended_sseq = p ? p->sseq : d->sseq;
	if (is_in_time) {
		if (completes) pending_complete(p, ack->header);
		pending_ack(p);
	} else if (ack_late(c, is_open ? p : nullptr, ack)) {
		ended_sseq = d->sseq;
	}

	if (ack->kind == ACK_KIND_NEXT)
		consumer_pull(c, ack->rest, ack->reply, ack->from);
	else
		ack_reply_when_stored(c, ack, ended_sseq, ANSWERED_ACK);
	if (is_open) sample_ack(c, d, delivered_ns);
}

static void pending_term(struct pending *p, struct slice reason)
{
	if (pending_park_refused(p, reason)) return;
	pending_ack_earlier(p);
	if (!pending_fail(p, DEAD_REFUSED, reason)) pending_end(p, ENDING_ACKED);
}

/* The job has failed for good. */
static void on_term(struct consumer *c, struct pending *p, const struct ack *ack)
{
	const struct delivery *d = &ack->delivery;
	const bool is_open = p && !pending_is_ending(p), has_failed = consumer_has_failed(c, d->sseq);
	uint64_t ended_sseq = p ? p->sseq : d->sseq;
	if (is_open && p->trace) pending_end_span(p, "term", "the client has refused it");
	if (is_open && p->sseq == d->sseq)
		pending_term(p, ack->reason);
	else if (is_open)
		pending_ack(p); /* an earlier message, with policy `all` */
	if (has_failed || ack_after_max_deliver(c, ack)) ended_sseq = d->sseq;

	ack_reply_when_stored(c, ack, ended_sseq, ANSWERED_REPORT);
	if (is_open) advise_term(c, d, ack->rest);
}

/* ---- nak and release ---- */

static void pending_nak(struct pending *p, const struct ack *ack)
{
	struct consumer *c = p->consumer;
	uint64_t delay_ns = ack->has_delay ? ack->delay_ns : pending_retry_delay_ns(p);
	if (pending_ignores_nak_delay(p)) delay_ns = 0;
	if (p->trace) pending_end_span(p, "nak", "the client has refused it");
	if (diag_fault(c->set->diag, FAULT_bug_nak_drops)) {
		pending_unschedule(p);
		return;
	}

	p->has_nak = true;
	pending_on_nak(p, delay_ns > 0);
	if (ack->reason.n) pending_fit_reason(p, ack->reason);
	if (pending_awaits_room(p))
		pending_log_change(p);
	else
		pending_retry_after(p, delay_ns);

	if (ack->reason.n || c->retry_delays) c->log.is_due = true; /* a double ack then confirms both */
	consumer_mark_dirty(c);
	if (!delay_ns) consumer_wake(c);
}

/* The attempt has failed. A later attempt that runs keeps the slot of its key. */
static void on_nak(struct consumer *c, struct pending *p, const struct ack *ack)
{
	const bool counts = p && !pending_is_ending(p) && !(p->has_slot && ack->delivery.count < p->count);
	if (counts) pending_nak(p, ack);
	ack_reply_when_stored(c, ack, ack->delivery.sseq, ANSWERED_REPORT);
	if (counts) advise_nak(c, &ack->delivery);
}

/* The worker gives the job back, and the delivery is no attempt. */
static void on_return(struct consumer *c, struct pending *p, const struct ack *ack)
{
	if (p && pending_is_held_by(p, &ack->delivery)) pending_release(p, ack->delay_ns);
	ack_reply_when_stored(c, ack, ack->delivery.sseq, ANSWERED_REPORT);
}

/* The worker has stopped in good order. It may still be at the job, so the lease runs out first. */
static void on_abandon(struct consumer *c, struct pending *p, const struct ack *ack)
{
	if (p && pending_is_held_by(p, &ack->delivery)) pending_abandon(p);
	ack_reply_when_stored(c, ack, ack->delivery.sseq, ANSWERED_REPORT);
}

/* ---- heartbeats ---- */

/* A report after the end of the ack wait revives the delivery. One after a nak is only a late heartbeat. */
static bool pending_takes_progress(const struct pending *p)
{
	if (!p || pending_is_ending(p) || pending_awaits_room(p)) return false;
	if (p->count == 0 && p->has_nak) return false; /* it was released */
	const bool has_nak = p->has_nak || p->excused_count == p->count;
	return p->phase != DELIVERY_FAILED || !has_nak;
}

/* Starts the ack wait again. Workers are not replicated, so a new leader learns of one by its report. */
static void pending_extend_lease(struct pending *p, uint64_t least_ns, struct sink *from)
{
	if (p->phase == DELIVERY_RUNNING) least_ns = u64_max(least_ns, pending_renewed_lease_ns(p));
	const uint64_t wait_ns = u64_max(consumer_ack_wait_ns(p->consumer, p->count), least_ns);
	const struct slice actor = p->receiver ? SLICE_NULL : sink_origin(from).actor;
	if (actor.n) p->receiver = receiver_new(actor);

	pending_reclaim(p);
	pending_set_phase(p, DELIVERY_RUNNING);
	if (pending_set_due(p, least_ns ? wait_ns : 0, true)) consumer_arm_due(p->consumer);
	pending_log_due(p, wait_ns);
	if (p->state == JOB_RUNNING) pending_on_progress(p);
}

/* The worker is still at the job. */
static void on_progress(struct consumer *c, struct pending *p, const struct ack *ack)
{
	if (pending_takes_progress(p)) {
		pending_extend_lease(p, 0, ack->from);
		if (ack->header.n) pending_set_progress(p, ack->header);
	}
	ack_reply_when_stored(c, ack, ack->delivery.sseq, ANSWERED_REPORT);
}

/* The worker is still connected. It may have failed the job through another connection, so this revives less. */
static void on_renew(struct consumer *c, struct pending *p, const struct ack *ack)
{
	if (diag_fault(c->set->diag, FAULT_bug_renewal_revives)) {
		on_progress(c, p, ack);
		return;
	}
	if (p && pending_is_held_by(p, &ack->delivery) && !pending_is_parked(p))
		pending_extend_lease(p, ack->delay_ns, ack->from);
	ack_reply_when_stored(c, ack, ack->delivery.sseq, ANSWERED_REPORT);
}

/* ---- fencing ---- */

static bool delivery_is_superseded(const struct delivery *d, const struct pending *p)
{
	if (!p || p->sseq != d->sseq || pending_ack_is_made_up(p, d->stored_ns)) return false;
	return pending_is_leased_to_other(p, d);
}

/* A nak or term that finds no pending message may be the repetition of one that has ended it. */
static bool lease_is_lost(const struct consumer *c, const struct pending *p, const struct ack *ack)
{
	return ack_is_heartbeat(ack) ? !pending_takes_progress(p) : consumer_has_forgotten(c, ack->delivery.sseq);
}

/* Returns true, after replying, if the sender no longer has the lease. An ack counts anyway, because the work is done. */
static bool ack_fence(struct consumer *c, const struct pending *p, const struct ack *ack)
{
	if (ack->kind == ACK_KIND_ACK || ack->kind == ACK_KIND_NEXT) return false;
	const bool is_superseded = delivery_is_superseded(&ack->delivery, p);
	const bool asks = ack->reply.n && header_asks_for_lease_check(ack->header);
	if (!is_superseded && !(asks && lease_is_lost(c, p, ack))) return false;

	ack_reply_when_stored(c, ack, ack->delivery.sseq, asks ? ANSWERED_LOST_LEASE : ANSWERED_REPORT);
	return true;
}

/* ---- receiving ---- */

static void ack_dispatch(struct consumer *c, struct pending *p, const struct ack *ack)
{
	switch (ack->kind) {
	case ACK_KIND_ACK:
	case ACK_KIND_NEXT: on_ack(c, p, ack); break;
	case ACK_KIND_TERM: on_term(c, p, ack); break;
	case ACK_KIND_NAK: on_nak(c, p, ack); break;
	case ACK_KIND_RETURN: on_return(c, p, ack); break;
	case ACK_KIND_ABANDON: on_abandon(c, p, ack); break;
	case ACK_KIND_PROGRESS: on_progress(c, p, ack); break;
	case ACK_KIND_RENEW: on_renew(c, p, ack); break;
	case ACK_KIND_UNKNOWN: ack_reply_when_stored(c, ack, ack->delivery.sseq, ANSWERED_REPORT); break;
	}
}

void consumer_handle_ack(struct consumer *c, struct pending *p, const struct ack *ack)
{
	if (!ack_fence(c, p, ack)) ack_dispatch(c, p, ack);
	consumer_restart_idle_timer(c);
	consumer_wake(c);
}

/* The worker is still there, and may ask for its next message. */
static void ack_ignore_stale(struct consumer *c, const struct ack *ack)
{
	diag_count(c->set->diag, COUNTER_acks_stale);
	if (ack->kind == ACK_KIND_NEXT)
		consumer_pull(c, ack->rest, ack->reply, ack->from);
	else
		consumer_refuse_stale_ack(c, ack->reply, sink_audience(ack->from, ack->reply));
	consumer_restart_idle_timer(c);
	consumer_wake(c);
}

/* Handles the ack unless it is for a namesake of the consumer, or for an earlier message with the same sequence. */
static void consumer_check_ack(struct consumer *c, const struct ack *ack)
{
	const struct delivery *d = &ack->delivery;
	struct pending *p = consumer_find_acked(c, ack);
	const bool is_proven = p && p->sseq == d->sseq && p->stored_ns == d->stored_ns;
	if (!is_proven && d->stored_ns >= STORED_TIME_MIN_NS && consumer_shares_ack_subject(c, ack))
		consumer_check_ack_owner(c, ack);
	else if (!is_proven && consumer_ack_is_stale(c, p, d->sseq, d->stored_ns))
		ack_ignore_stale(c, ack);
	else
		consumer_handle_ack(c, p, ack);
}

/* Returns true if `tokens` are those of a delivery: count, stream and consumer sequence, time, pending. */
static bool is_ack_tail(struct slice tokens) { return tokens.n && subject_token_count(tokens) == 5; }

bool consumers_receive_ack(struct consumers *consumers, struct slice consumer, const struct consumer_ack *sent)
{
	struct consumer *c = consumers_find(consumers, consumer);
	struct delivery d;
	if (!c || c->config.ack_policy == ACK_NONE || c->config.annotation || consumer_is_frozen(c)) return false;
	if (!ack_subject_parse(&d, sent->tokens)) return is_ack_tail(sent->tokens);
	if (!consumers->leading || c->leader.deleting) return true;

	struct ack ack;
	ack_parse(&ack, sent, &d);
	consumer_check_ack(c, &ack);
	ack_deinit(&ack);
	return true;
}

bool consumers_ack(struct consumers *consumers, struct slice consumer, struct slice tokens, struct slice payload,
	struct slice reply, struct sink *from)
{
	return consumers_receive_ack(consumers, consumer,
		&(struct consumer_ack) { .tokens = tokens, .payload = payload, .reply = reply, .from = from });
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Acks: the answers of clients to deliveries. They change pending messages at once. state_log.c stores these changes,
 * and double_ack.c confirms them. */
#include "delivery/acks.h"
#include "delivery/delivery.h"
#include "delivery/lifecycle.h"
#include "delivery/requests.h"
#include "retention/retention.h"
#include "scheduling/scheduling.h"
#include "status/status.h"
#include "thebes/advisory.h"
#include "thebes/lease_header.h"
#include "thebes/nak_reason.h"
#include "thebes/stream/clock.h"

/* Puts the end of a pending message into the next record. */
void consumer_end_pending(struct pending *p)
{
	struct consumer *c = p->consumer;
	if (p->acking) return;
	ASSERT(c->pending.acking_count < c->pending.map.count);
	p->acking = true;
	if (p->trace) pending_end_span(p, "ack", NULL);
	c->pending.acking_count++;
	consumer_unschedule(p);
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

/* ---- kinds of acks ---- */

/* Returns the first pending message that an ack with policy `all` ends. Messages before it are ended by an earlier
 * ack; there may be many whose record is in flight. */
static struct list *first_to_end(const struct consumer *c, struct pending *p)
{
	struct list *first = &p->link_by_seq;
	for (; first->prev != &c->pending.by_seq; first = first->prev) {
		const struct pending *before = CONTAINER_OF(first->prev, struct pending, link_by_seq);
		if (before->acking && before->ending == ENDING_ACKED && !consumer_is_resent(c, before->sseq)) break;
	}
	return first;
}

static bool acks_are_cumulative(const struct consumer *c)
{
	return c->config.ack_policy == ACK_ALL || c->config.ack_policy == ACK_FLOW_CONTROL;
}

/* Resent dead letters are delivered out of sequence. So policy `all` does not apply to them: the ack of another message
 * does not end one, and the ack of one ends no other message. */
static void ack_one(struct consumer *c, struct pending *p)
{
	ASSERT(p->consumer == c && !p->acking);
	c->leader.acked_ns = io_wall_ns(c->set->io);
	if (!acks_are_cumulative(c) || consumer_is_resent(c, p->sseq)) {
		consumer_end_pending(p);
		return;
	}
	for (struct list *node = first_to_end(c, p), *end = p->link_by_seq.next; node != end; node = node->next) {
		struct pending *at = CONTAINER_OF(node, struct pending, link_by_seq);
		const bool has_failed = at != p && (pending_is_parked(at) || at->phase == PENDING_REFUSED);
		if (consumer_is_resent(c, at->sseq) || has_failed) continue;
		if (at != p && !at->acking && consumer_completes_jobs(c)) pending_complete(at, SLICE_NULL);
		consumer_end_pending(at);
	}
}

static struct slice slice_trimmed(struct slice s)
{
	while (s.n && (s.p[0] == ' ' || s.p[0] == '\t')) s = slice_from(s, 1);
	while (s.n && (s.p[s.n - 1] == ' ' || s.p[s.n - 1] == '\t')) s.n--;
	return s;
}

static bool nak_parse_duration(struct slice text, uint64_t *delay_ns)
{
	int64_t ns = 0;
	if (duration_parse(text, &ns) != OK || ns < 0) return false;
	*delay_ns = (uint64_t)ns;
	return true;
}

/* Parses ` {"delay":ns}`, ` {"delay":"5s"}` or ` 5s`. Returns false if the delay is missing or invalid. */
static bool nak_parse_delay(struct slice rest, uint64_t *delay_ns)
{
	rest = slice_trimmed(rest);
	if (rest.n == 0) return false;
	if (rest.p[0] != '{') return nak_parse_duration(rest, delay_ns);
	const uint8_t *at = memmem(rest.p, rest.n, "\"delay\"", 7);
	if (!at) return false;
	struct slice v = slice_trimmed(slice_from(rest, (size_t)(at - rest.p) + 7));
	if (v.n == 0 || v.p[0] != ':') return false;
	v = slice_trimmed(slice_from(v, 1));
	if (slice_has_prefix(v, SLICE("\""))) {
		const ptrdiff_t end = slice_find(slice_from(v, 1), '"');
		return end > 0 && nak_parse_duration(slice_of(v.p + 1, (size_t)end), delay_ns);
	}
	size_t n = 0;
	while (n < v.n && v.p[n] >= '0' && v.p[n] <= '9') n++;
	if (slice_to_u64(slice_first(v, n), delay_ns) != OK) return false;
	*delay_ns = u64_min(*delay_ns, INT64_MAX);
	return true;
}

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

/* Delays the redelivery. A record preserves the delay over a restart. */
static void delay_redelivery(struct consumer *c, struct pending *p, uint64_t delay_ns)
{
	int64_t now = io_wall_ns(c->set->io);
	pending_check_clock(p, now);
	p->due_ns = now + (int64_t)u64_min(delay_ns, (uint64_t)(INT64_MAX - now));
	pending_log_change(p);
}

void pending_retry_after(struct pending *p, uint64_t delay_ns)
{
	p->phase = PENDING_FAILED;
	pending_recount(p);
	if (delay_ns) list_remove_if_linked(&p->link_by_silence);
	consumer_schedule(p, delay_ns ? delay_ns : 1);
	delay_redelivery(p->consumer, p, delay_ns);
}

/* No attempt follows the last one, so a job need not wait for it. Plain consumers do wait, as in nats-server. */
bool pending_ignores_nak_delay(const struct pending *p)
{
	return (p->consumer->retry_delays || p->consumer->lease_header.n) && pending_is_on_last_delivery(p);
}

static void nak(struct consumer *c, struct pending *p, struct slice rest, struct slice reason)
{
	uint64_t delay_ns;
	if (!nak_parse_delay(rest, &delay_ns)) delay_ns = pending_retry_delay_ns(p);
	if (pending_ignores_nak_delay(p)) delay_ns = 0;
	if (diag_fault(c->set->diag, FAULT_bug_nak_drops)) {
		consumer_unschedule(p);
		return;
	}
	p->has_nak = true;
	pending_on_nak(p, delay_ns > 0);
	if (reason.n) pending_fit_reason(p, reason);
	if (pending_is_parked(p) || p->phase == PENDING_REFUSED)
		pending_log_change(p);
	else
		pending_retry_after(p, delay_ns);
	if (reason.n || c->retry_delays) c->log.is_due = true; /* a double ack then confirms both */
	consumer_mark_dirty(c);
	if (!delay_ns) consumer_wake(c);
}

/* A report after the end of the ack wait revives the delivery. One after a nak is only a late heartbeat. */
static bool pending_takes_progress(const struct pending *p)
{
	const bool has_nak = p->has_nak || p->excused_count == p->count;
	if (p->count == 0 && p->has_nak) return false; /* it was released */
	return !pending_is_parked(p) && p->phase != PENDING_REFUSED && !(p->phase == PENDING_FAILED && has_nak);
}

/* Workers are not replicated, so a new leader learns of one by its report. */
static void report_progress(struct consumer *c, struct pending *p, uint64_t least_ns, struct sink *from)
{
	if (p->phase == PENDING_RUNNING) least_ns = u64_max(least_ns, pending_renewed_lease_ns(p));
	const uint64_t wait_ns = u64_max(consumer_ack_wait_ns(c, p->count), least_ns);
	const struct slice actor = p->receiver ? SLICE_NULL : sink_origin(from).actor;
	if (actor.n) p->receiver = receiver_new(actor);
	p->phase = PENDING_RUNNING;
	pending_recount(p);
	if (pending_set_due(p, least_ns ? wait_ns : 0, true)) consumer_arm_due(c);
	delay_redelivery(c, p, wait_ns);
	if (p->state == JOB_RUNNING) pending_on_progress(p);
}

static inline bool has_word(struct slice payload, const char *word, struct slice *rest)
{
	struct slice w = slice_of_str(word);
	if (!slice_has_prefix(payload, w)) return false;
	*rest = slice_from(payload, w.n);
	return true;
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

void consumer_ack_through(struct consumer *c, uint64_t sseq)
{
	struct pending *p = c->set->leading && !c->leader.deleting ? find_ended(c, sseq) : NULL;
	if (p && !p->acking) ack_one(c, p);
}

/* Handles an ack after the last delivery (max_deliver), while the stream still has the message: it counts like an
 * ack in time. Subject and size are read again, which also shows whether the message belongs to this consumer
 * (ack_lookup.c). Returns false if the ack is not of this kind. */
static bool ack_after_max_deliver(struct consumer *c, const struct delivery *d, bool completes, struct slice header)
{
	bool was_delivered = consumer_has_taken(c, d->sseq) && d->cseq > 0 && d->cseq <= c->leader.sent_cseq;
	bool may_matter = consumers_need_msg_meta(c->set) || seq_set_has(&c->applied.given_up, d->sseq);
	if (c->config.ack_policy == ACK_NONE || !may_matter || !was_delivered) return false;
	if (!stream_is_live(c->set->stream, d->sseq)) return false;
	struct pending *p = pending_find(c, d->sseq);
	if (p && !(p->acking && p->ending != ENDING_ACKED)) return false;
	if (p) {
		/* the record with ENDING_GIVEN_UP may be in flight: consumer_apply_end leaves this ack for the next */
		ASSERT(c->pending.acking_count > 0);
		p->ending = ENDING_ACKED;
		p->acking = false;
		c->pending.acking_count--;
	}
	if (!p) p = pending_add(c, d->sseq, d->cseq, 1, 0);
	if (completes) pending_complete(p, header);
	ack_one(c, p);
	return true;
}

static bool delivery_is_superseded(const struct delivery *d, const struct pending *p)
{
	if (!p || p->sseq != d->sseq || pending_ack_is_made_up(p, d->stored_ns)) return false;
	return pending_is_leased_to_other(p, d->count, d->cseq);
}

/* A nak or term that finds no pending message may be the repetition of one that has ended it. */
static bool lease_is_lost(const struct consumer *c, const struct pending *p, const struct delivery *d, bool is_progress)
{
	if (is_progress) return !p || p->acking || !pending_takes_progress(p);
	return consumer_has_forgotten(c, d->sseq);
}

/* Handles the reports that concern only the lease, and those whose lease is lost. Returns false for all others. */
static bool apply_lease_report(struct consumer *c, struct pending *p, const struct delivery *d, struct slice payload,
	struct slice header, struct slice reply, struct sink *from)
{
	const bool is_superseded = delivery_is_superseded(d, p);
	const bool is_held = p && !is_superseded && pending_is_held_by(p, d->count, d->cseq);
	const bool is_lost = reply.n && header_asks_for_lease_check(header) &&
			     (is_superseded || lease_is_lost(c, p, d, slice_has_prefix(payload, SLICE("+WPI"))));
	struct slice rest;
	uint64_t delay_ns = 0;

	if (has_word(payload, ACK_RENEW, &rest) && nak_parse_delay(rest, &delay_ns) &&
		!diag_fault(c->set->diag, FAULT_bug_renewal_revives)) {
		if (is_held && !pending_is_parked(p)) report_progress(c, p, delay_ns, from);
	} else if (has_word(payload, ACK_RETURN, &rest) && (rest.n == 0 || nak_parse_delay(rest, &delay_ns))) {
		if (is_held) pending_release(p, delay_ns);
	} else if (!is_superseded && !is_lost) {
		return false;
	}

	double_ack_answer(
		c, d->sseq, is_lost ? ANSWERED_LOST_LEASE : ANSWERED_REPORT, reply, sink_audience(from, reply));
	return true;
}

static bool payload_is_ack(struct slice payload)
{
	return payload.n == 0 || slice_eq(payload, SLICE("+ACK")) || slice_eq(payload, SLICE("+OK")) ||
	       slice_has_prefix(payload, SLICE("+NXT"));
}

struct pending *consumer_find_acked(const struct consumer *c, uint64_t sseq, struct slice payload)
{
	const bool ends = payload_is_ack(payload) || slice_has_prefix(payload, SLICE("+TERM"));
	return ends ? find_ended(c, sseq) : pending_find(c, sseq);
}

/* Handles an ack by its payload. Advisories are sent last, because their receivers may call this module again. */
static void apply_kind(struct consumer *c, struct pending *p, const struct delivery *d, const struct consumer_ack *ack)
{
	const struct slice payload = ack->payload, header = ack->header, reply = ack->reply;
	struct sink *from = ack->from;
	struct slice rest = SLICE_NULL;
	bool next = has_word(payload, "+NXT", &rest), is_term = has_word(payload, "+TERM", &rest);
	bool is_ack = payload_is_ack(payload);
	if (!is_ack && apply_lease_report(c, p, d, payload, header, reply, from)) return;

	const bool completes = is_ack && consumer_completes_jobs(c);
	const bool is_unanswered = p && p->sseq == d->sseq && !p->acking;
	if (completes && !is_unanswered && consumer_has_failed(c, d->sseq)) {
		struct pending *reopened = consumer_reopen_failed(c, d->sseq, d->cseq);
		if (reopened) p = reopened;
	}
	if (completes && p && !p->acking) pending_complete(p, p->sseq == d->sseq ? header : SLICE_NULL);

	struct slice reason = is_ack ? SLICE_NULL : nak_reason_of(header);
	uint64_t sseq = p ? p->sseq : d->sseq;
	bool open = p && !p->acking;
	const bool is_ack_in_time = is_ack && open && p->sseq == d->sseq && p->ending == ENDING_ACKED;
	const bool may_be_late = (is_ack || is_term) && !is_ack_in_time; /* the message may have ended as failed */
	int64_t delivered_ns = p ? p->time_ns : 0;
	bool is_nak = has_word(payload, "-NAK", &rest) && open;
	if (is_nak && p->has_slot && d->count < p->count) is_nak = false; /* a later attempt runs, and keeps its slot */
	bool is_positive = is_ack, has_failed = may_be_late && consumer_has_failed(c, d->sseq);
	if (has_failed && is_ack) consumer_ack_failed(c, d->sseq);
	is_ack &= open;
	is_term &= open;
	if ((is_term || is_nak) && p->trace) pending_end_span(p, is_nak ? "nak" : "term", "the client has refused it");
	if (is_term && slice_trimmed(rest).n) reason = slice_trimmed(rest);
	const bool is_parked = is_term && p->sseq == d->sseq && pending_park_refused(p, reason);
	if (is_term && p->sseq == d->sseq && !is_parked) (void)pending_fail(p, DEAD_REFUSED, reason);
	if (is_ack || (is_term && !is_parked)) ack_one(c, p); /* with ack policy `all` also the messages before it */
	if (has_failed || (may_be_late && ack_after_max_deliver(c, d, completes, header)))
		sseq = d->sseq; /* p may be an earlier one */
	if (is_nak) {
		struct buf text = { 0 };
		nak(c, p, rest, nak_reason_of_body(&text, rest, reason));
		buf_deinit(&text);
	}
	if (open && slice_has_prefix(payload, SLICE("+WPI")) && pending_takes_progress(p)) {
		report_progress(c, p, 0, from);
		if (header.n) pending_set_progress(p, header);
	}
	/* other payloads have no effect; a double ack of them is answered */
	if (next) {
		consumer_pull(c, slice_trimmed(rest), reply, from); /* the next message is the answer */
	} else {
		double_ack_answer(
			c, sseq, is_positive ? ANSWERED_ACK : ANSWERED_REPORT, reply, sink_audience(from, reply));
	}
	if (is_ack) sample_ack(c, d, delivered_ns);
	if (is_nak) advise_nak(c, d);
	if (is_term) advise_term(c, d, slice_trimmed(rest));
}

/* Returns true if `tokens` are those of a delivery: count, stream and consumer sequence, time, pending. */
static bool is_ack_tail(struct slice tokens) { return tokens.n && subject_token_count(tokens) == 5; }

static bool next_number(struct slice *tokens, uint64_t *out)
{
	ptrdiff_t dot = slice_find(*tokens, '.');
	struct slice token = dot < 0 ? *tokens : slice_first(*tokens, (size_t)dot);
	*tokens = dot < 0 ? SLICE_NULL : slice_from(*tokens, (size_t)dot + 1);
	return slice_to_u64(token, out) == OK;
}

/* Like next_number, and faster for a few digits. */
static inline bool next_counter(struct slice *tokens, uint64_t *out)
{
	enum { DIGITS_MAX = 19 }; /* cannot overflow */
	const size_t end = size_min(tokens->n, DIGITS_MAX);
	uint64_t number = 0;
	size_t n = 0;
	for (unsigned digit; n < end && (digit = tokens->p[n] - (unsigned)'0') <= 9; n++) number = number * 10 + digit;
	if (n == 0 || n == tokens->n || tokens->p[n] != '.') return next_number(tokens, out);

	*tokens = slice_from(*tokens, n + 1);
	*out = number;
	return true;
}

/* Returns false unless there are five tokens, of which the first three are numbers. */
static bool delivery_parse_tail(struct delivery *d, struct slice tokens)
{
	uint64_t stored_ns;
	if (!next_counter(&tokens, &d->count) || !next_counter(&tokens, &d->sseq) || !next_counter(&tokens, &d->cseq))
		return false;
	d->stored_ns = next_number(&tokens, &stored_ns) && stored_ns <= INT64_MAX ? (int64_t)stored_ns : 0;
	return tokens.p && slice_find(tokens, '.') < 0;
}

void consumer_handle_ack(
	struct consumer *c, struct pending *p, const struct delivery *d, const struct consumer_ack *ack)
{
	apply_kind(c, p, d, ack);
	consumer_restart_idle_timer(c);
	consumer_wake(c);
}

/* The worker is still there, and may ask for its next message. */
static void ack_ignore_stale(struct consumer *c, const struct consumer_ack *ack)
{
	struct slice rest;
	diag_count(c->set->diag, COUNTER_acks_stale);
	if (has_word(ack->payload, "+NXT", &rest))
		consumer_pull(c, slice_trimmed(rest), ack->reply, ack->from);
	else
		consumer_refuse_stale_ack(c, ack->reply, sink_audience(ack->from, ack->reply));
	consumer_restart_idle_timer(c);
	consumer_wake(c);
}

bool consumers_receive_ack(struct consumers *consumers, struct slice consumer, const struct consumer_ack *ack)
{
	struct consumer *c = consumers_find(consumers, consumer);
	struct delivery d;
	if (!c || c->config.ack_policy == ACK_NONE || c->config.annotation || consumer_is_frozen(c)) return false;
	if (!delivery_parse_tail(&d, ack->tokens)) return is_ack_tail(ack->tokens);
	if (!consumers->leading || c->leader.deleting) return true;

	struct pending *p = consumer_find_acked(c, d.sseq, ack->payload);
	const bool is_proven = p && p->sseq == d.sseq && p->stored_ns == d.stored_ns;
	if (!is_proven && d.stored_ns >= STORED_TIME_MIN_NS && consumer_shares_ack_subject(c, ack))
		consumer_check_ack_owner(c, ack, &d);
	else if (!is_proven && consumer_ack_is_stale(c, p, d.sseq, d.stored_ns))
		ack_ignore_stale(c, ack);
	else
		consumer_handle_ack(c, p, &d, ack);
	return true;
}

bool consumers_ack(struct consumers *consumers, struct slice consumer, struct slice tokens, struct slice payload,
	struct slice reply, struct sink *from)
{
	return consumers_receive_ack(consumers, consumer,
		&(struct consumer_ack) { .tokens = tokens, .payload = payload, .reply = reply, .from = from });
}

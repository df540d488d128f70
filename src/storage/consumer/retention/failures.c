/* SPDX-License-Identifier: Apache-2.0 */
/* The consumers' part of dead letters (thebes/dead_letters.h): failed deliveries, expired messages, and resends.
 *
 * A failure is an ack whose record also has cause and reason, so one record ends the delivery and adds the dead letter.
 * For the stream's retention the consumer has finished the message then, except after max_deliver on an interest
 * stream. An ordinary ack removes the dead letter.
 *
 * A resent dead letter becomes a pending message when a request has space for it. Its sequence may be anywhere, and its
 * message need not be in the stream any more. */
#include "delivery/acks.h"
#include "delivery/delivery.h"
#include "retention/retention.h"
#include "scheduling/scheduling.h"
#include "state/records.h"
#include "thebes/consumer_message.h"
#include "thebes/consumer_resends.h"
#include "thebes/stream/finished.h"

#include <stdlib.h>

/* ---- failures ---- */

static bool pending_gets_dead_letter(const struct pending *p)
{
	const struct consumer *c = p->consumer;
	const bool is_on = stream_config(c->set->stream)->stages.dead_letters.is_on || c->config.annotation;
	return is_on || consumer_dead_letter(c, p->sseq);
}

bool pending_fail(struct pending *p, enum dead_cause cause, struct slice reason)
{
	ASSERT(cause != DEAD_NONE && !pending_is_ending(p));
	if (!pending_gets_dead_letter(p)) return false;
	pending_take_room(p);
	if (reason.n) pending_set_reason(p, reason, pending_reason_bytes_max(p));
	pending_end_as_dead(p, cause);
	return true;
}

void pending_meta_from_dead_letter(struct pending *p)
{
	const struct dead_letter *l = p->subject ? NULL : consumer_dead_letter(p->consumer, p->sseq);
	if (!l) return;
	p->bytes = l->bytes;
	pending_set_subject(p, l->subject);
}

bool consumer_has_failed(const struct consumer *c, uint64_t sseq)
{
	const struct pending *p = pending_find(c, sseq);
	return p ? pending_is_ending(p) && p->failure : consumer_dead_letter(c, sseq) != NULL;
}

void consumer_ack_failed(struct consumer *c, uint64_t sseq)
{
	struct pending *p = pending_find(c, sseq);
	if (p) pending_set_end(p, p->ending, DEAD_NONE); /* its record may be in flight, or be built later */
	if (diag_fault(c->set->diag, FAULT_bug_dead_letter_outlives_ack)) return;
	buf_append_le64(&c->log.late_acks, sseq);
	consumer_mark_dirty(c);
}

enum { LATE_ACKS_BYTES_MAX = 8 * DEAD_LETTER_IDS_MAX }; /* in one record */

void consumer_log_late_acks(struct consumer *c)
{
	struct buf acks = c->log.late_acks, record = { 0 };
	c->log.late_acks = (struct buf) { 0 };
	for (size_t at = 0; at < acks.n; at += LATE_ACKS_BYTES_MAX, buf_clear(&record)) {
		record_late_acks(&record, c->id, slice_first(slice_from(buf_slice(&acks), at), LATE_ACKS_BYTES_MAX));
		/* if the record is refused, the dead letters stay, and double acks of them are refused */
		(void)stream_propose_consumer(c->set->stream, buf_slice(&record), NULL);
	}
	buf_deinit(&record);
	buf_deinit(&acks);
}

/* A resent message may have become pending while its ack was committed. It then needs an ordinary ack as well. */
void consumer_apply_late_acks(struct consumer *c, struct slice acks)
{
	for (; c->set->dead_letters && acks.n >= 8; acks = slice_from(acks, 8)) {
		dead_letters_apply_ack(c->set->dead_letters, c->name, le64_get(acks.p));
		struct pending *p = c->set->leading ? pending_find(c, le64_get(acks.p)) : NULL;
		if (!p || !p->is_resent) continue;
		pending_end(p, ENDING_ACKED);
		consumer_wake(c);
	}
}

void consumer_apply_outcome(struct consumer *c, const struct dead_letter *outcome)
{
	struct dead_letters *d = c->set->dead_letters;
	if (!d) return;
	if (outcome->cause == DEAD_NONE) {
		if (!diag_fault(c->set->diag, FAULT_bug_dead_letter_outlives_ack))
			dead_letters_apply_ack(d, c->name, outcome->seq);
		return;
	}
	stream_wake_job(c->set->stream, outcome->seq);
	bool is_kept = stream_is_live(c->set->stream, outcome->seq) || dead_letters_hold(d, outcome->seq);
	if (!c->set->leading && diag_fault(c->set->diag, FAULT_bug_dead_letter_not_replayed)) return;
	if (is_kept && outcome->subject.n)
		(c->config.is_local ? dead_letters_apply_local_failure : dead_letters_apply_failure)(d, outcome);
}

bool consumer_refuse_message(struct consumer *c, uint64_t sseq, struct slice reason)
{
	struct pending *p = pending_find(c, sseq);
	if (!c->set->leading || c->leader.deleting || c->config.annotation) return false;
	if (p && !pending_is_ending(p)) {
		if (pending_park_refused(p, reason)) return true;
		if (!pending_fail(p, DEAD_REFUSED, reason)) return false;
	} else if (consumer_has_failed(c, sseq)) {
		if (p)
			pending_set_reason(
				p, reason, pending_reason_bytes_max(p)); /* for a record that is built later */
		if (dead_letters_propose_reason(c->set->stream, c->name, sseq, reason) != OK) return false;
	} else {
		return false;
	}
	consumer_wake(c);
	return true;
}

const char *consumer_give_up_message(struct consumer *c, uint64_t seq, struct slice reason, bool accepts_loss)
{
	struct pending *p = pending_find(c, seq);
	if (c->config.annotation)
		return "the server reads this group itself, as for a flow: use `thebes group give-up`";
	if (!c->set->leading || c->leader.deleting || !p || pending_is_ending(p))
		return "the group does not hold this message";
	if (!pending_gets_dead_letter(p) && !accepts_loss) return "dead letters are off";

	struct buf both = { 0 };
	buf_append_slice(&both, reason);
	if (p->reason_n) buf_printf(&both, "; last error: %.*s", SLICE_FMT(pending_last_error(p)));
	if (p->trace) pending_end_span(p, "term", "a user has given it up");
	if (!pending_fail(p, DEAD_REFUSED, reason.n ? buf_slice(&both) : SLICE_NULL)) pending_end(p, ENDING_ACKED);
	buf_deinit(&both);
	consumer_wake(c);
	return NULL;
}

/* ---- expiry ---- */

/* Returns true if the message becomes a dead letter of the consumer when it expires. */
static bool consumer_misses(const struct consumer *c, uint64_t seq)
{
	return c->config.durable && c->config.ack_policy != ACK_NONE && consumer_needs(c, seq) &&
	       !consumer_dead_letter(c, seq);
}

struct miss_count {
	uint64_t seq, count;
};

static bool consumer_count_miss(struct consumer *c, void *arg)
{
	struct miss_count *misses = arg;
	misses->count += consumer_misses(c, misses->seq);
	return true;
}

uint64_t consumers_expiring_count(void *arg, uint64_t seq, struct slice subject)
{
	struct miss_count misses = { .seq = seq };
	(void)interest_each(arg, subject, consumer_count_miss, &misses);
	return misses.count;
}

static void consumer_on_expiring(struct consumer *c, struct dead_letter l)
{
	if (!consumer_misses(c, l.seq)) return;
	const struct pending *p = pending_find(c, l.seq);
	l.group = c->name;
	dead_letters_apply_failure(c->set->dead_letters, &l);
	/* The removal frees the pending message, and with it an ack that is in no record yet. */
	if (p && pending_is_ending(p) && p->ending == ENDING_ACKED && !p->failure) consumer_ack_failed(c, l.seq);
}

static bool consumer_collect_id(struct consumer *c, void *ids)
{
	buf_append_le32(ids, c->id);
	return true;
}

static int consumer_id_compare(const void *a, const void *b)
{
	return le32_get(a) < le32_get(b) ? -1 : le32_get(a) > le32_get(b);
}

/* Dead letters get their ids in the order of the consumers' ids, which is the same on all replicas. */
void consumers_on_expiring(void *arg, const struct dead_letter *l)
{
	struct buf ids = { 0 };
	(void)interest_each(arg, l->subject, consumer_collect_id, &ids);
	if (ids.n) qsort(ids.p, ids.n / sizeof(uint32_t), sizeof(uint32_t), consumer_id_compare);
	for (size_t at = 0; at < ids.n; at += sizeof(uint32_t))
		consumer_on_expiring(consumer_by_id(arg, le32_get(ids.p + at)), *l);
	buf_deinit(&ids);
}

/* ---- resends ---- */

bool consumer_takes_resends(const struct consumer *c) { return c->config.ack_policy != ACK_NONE; }

bool consumers_on_resend(void *arg, const struct dead_letter *l)
{
	struct consumer *c = consumers_find(arg, l->group);
	if (!c || !consumer_takes_resends(c)) return false;
	c->leader.resent_from = u64_min(c->leader.resent_from, l->seq);
	for (unsigned i = 0; c->lanes && i < LANE_COUNT; i++)
		c->lanes->at[i].resent_from = u64_min(c->lanes->at[i].resent_from, l->seq);
	consumer_mark_if_waiting(c);
	return true;
}

/* While the stream has the message, a delivery that has begun continues as an ordinary one. */
void consumers_on_resend_ended(void *arg, const struct dead_letter *l)
{
	struct consumer *c = consumers_find(arg, l->group);
	struct pending *p = c ? pending_find(c, l->seq) : NULL;
	if (!p) return;
	const bool has_begun =
		p->count > 0 || p->logged || list_is_linked(&p->link_by_log) || pending_is_ending(p) || !p->is_resent;
	if (has_begun && stream_is_live(c->set->stream, l->seq)) return;

	bool was_logged = p->logged;
	pending_free(p);
	if (was_logged) consumer_update_floor(c);
	consumer_mark_changed(c);
	consumer_mark_if_waiting(c);
}

const struct dead_letter *consumer_next_resent(struct consumer *c)
{
	const struct dead_letter *l;
	if (!c->set->dead_letters || !consumer_takes_resends(c)) return NULL;
	while ((l = dead_letters_next_resent(c->set->dead_letters, c->name, c->leader.resent_from)) &&
		pending_find(c, l->seq))
		c->leader.resent_from = l->seq + 1;
	return l;
}

bool consumer_will_reach(const struct consumer *c, const struct dead_letter *l)
{
	return !consumer_has_taken(c, l->seq) && stream_is_live(c->set->stream, l->seq) &&
	       consumer_will_deliver(c, l->seq, l->subject);
}

struct pending *consumer_take_resent(struct consumer *c, const struct dead_letter *l)
{
	/* This consumer sequence leaves the floor where it is. */
	struct pending *p = pending_add(c, l->seq, c->applied.floor_cseq + 1, 0, 0);
	if (pending_lacks_priority(p)) pending_set_priority(p, l->subject);
	pending_mark_off_filter(c, p->sseq);
	pending_reschedule(p); /* due in this turn: an ordered group first reads only its key */
	return p;
}

void consumers_set_resend_refusal(struct consumers *consumers, resend_refusal_fn *refusal)
{
	consumers->resend_refusal = refusal;
}

bool pending_fail_refused_resend(struct pending *p, const struct stream_msg *m)
{
	struct consumer *c = p->consumer;
	const bool is_checked = c->set->resend_refusal && !c->config.annotation;
	const struct dead_letter *l = is_checked ? consumer_dead_letter(c, p->sseq) : NULL;
	const char *reason = l ? c->set->resend_refusal(c->set->wake_arg, l) : NULL;
	if (!reason) return false;
	pending_set_msg_meta(p, m);
	return pending_fail(p, DEAD_REFUSED, slice_of_str(reason));
}

void consumer_fit_resent(struct consumer *c)
{
	LIST_EACH_SAFE (node, &c->pending.by_seq) {
		struct pending *p = CONTAINER_OF(node, struct pending, link_by_seq);
		if (!stream_is_live(c->set->stream, p->sseq) && !consumer_is_resent(c, p->sseq)) pending_free(p);
	}
}

uint64_t consumer_resent_waiting(const struct consumer *c)
{
	uint64_t count = c->set->dead_letters ? dead_letters_resent_count(c->set->dead_letters, c->name) : 0;
	return consumer_takes_resends(c) ? count - u64_min(count, c->pending.resent_count) : 0;
}

void consumer_dead_letters_print(struct buf *b, const struct consumer *c)
{
	const struct dead_letters *d = c->set->dead_letters;
	uint64_t count = d ? dead_letters_count(d, &(struct dead_letter_filter) { .group = c->name }) : 0;
	if (count == 0) return;
	json_put_u64(b, "num_dead_letters", count);
	json_put_u64(b, "num_resent", dead_letters_resent_count(d, c->name));
}

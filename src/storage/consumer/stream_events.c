/* SPDX-License-Identifier: Apache-2.0 */
/* Implements struct stream_consumer_ops. The stream reports messages that it stored or removed, and changes of its
 * leader. Its questions about messages go to retention/needs.c. */
#include "claims.h"
#include "delivery/delivery.h"
#include "delivery/lifecycle.h"
#include "retention/retention.h"
#include "scheduling/keys.h"
#include "state/capture.h"

enum { PURGE_STEP_PENDINGS = 4096 }; /* that one record of a purge may end one by one */

static void consumers_on_reset(void *arg)
{
	struct consumers *consumers = arg;
	while (!list_is_empty(&consumers->by_id))
		consumer_free(CONTAINER_OF(consumers->by_id.next, struct consumer, link_by_id));
	consumers->deleted.count = consumers->deleted_captured = 0;
	state_batch_deinit(&consumers->early_capture);
	consumers->interest_version = consumers->interest_swept = 0;
	consumers->only_finished = consumers->interest_dirty = consumers->interest_captured = false;
}

static void consumer_on_stored(struct consumer *c, const struct stream_msg *m)
{
	consumer_count_stored(c, m->seq, m->subject);
	new_msgs_stored(c, m->seq);
	if (c->lanes) lanes_on_stored(c, m);
	consumer_mark_if_waiting(c);
	if (!c->leader.waiting_count && !c->count.is_walking && !c->reader.new_msgs.is_complete && !c->lanes)
		list_remove(&c->link_by_event[EVENT_STORED]); /* until consumer_watch */
}

static bool filter_set_on_stored(struct filter_set *f, void *arg)
{
	f->stored++;
	LIST_EACH_SAFE (node, &f->watching[EVENT_STORED])
		consumer_on_stored(CONTAINER_OF(node, struct consumer, link_by_event[EVENT_STORED]), arg);
	return true;
}

static void consumers_on_stored(void *arg, uint64_t seq, struct slice subject, struct slice header)
{
	const struct consumers *consumers = arg;
	if (!consumers->leading) return;
	struct stream_msg m = { .seq = seq, .subject = subject, .header = header };
	(void)interest_each_set(consumers, subject, filter_set_on_stored, &m);
}

/* Frees the pending message, even if its ack is in flight: every replica does the same. */
static void end_removed(struct consumer *c, uint64_t seq)
{
	if (list_is_empty(&c->pending.by_seq)) return;
	const struct pending *first = CONTAINER_OF(c->pending.by_seq.next, struct pending, link_by_seq);
	/* avoids nearly all searches: removed messages are older than all pending ones */
	struct pending *p = first->sseq <= seq ? pending_find(c, seq) : NULL;
	if (!p || consumer_is_resent(c, seq)) return;
	pending_free(p);
	consumer_update_floor(c);
	consumer_mark_changed(c);
	consumer_mark_if_waiting(c);
}

struct removed_msg {
	uint64_t seq;
	struct slice subject;
};

static void consumer_on_removed(struct consumer *c, const struct removed_msg *m)
{
	consumer_count_catch_up(c);
	consumer_count_removed(c, m->seq, m->subject);
	if (m->seq > c->leader.sent_sseq && c->count.is_reading) {
		consumer_pending_changed(c);
	} else if (!consumer_has_taken(c, m->seq) && !c->count.is_walking && c->count.is_known &&
		   consumer_will_deliver(c, m->seq, m->subject)) {
		c->count.num_pending -= u64_min(1, c->count.num_pending);
	}
	if (c->replay.due_ns &&
		m->seq > c->leader.sent_sseq) { /* it may be the message that waited for its replay time */
		c->replay.due_ns = 0;
		consumer_mark_if_waiting(c);
	}
	if (seq_set_has(&c->applied.last_per_subject, m->seq)) {
		seq_set_remove(&c->applied.last_per_subject, m->seq);
		consumer_mark_changed(c);
	}
	if (seq_set_has(&c->applied.given_up, m->seq)) {
		seq_set_remove(&c->applied.given_up, m->seq);
		consumer_mark_changed(c);
	}
	if (ahead_has(&c->applied.ahead, m->seq)) {
		seq_set_remove(&c->applied.ahead.taken, m->seq);
		consumer_mark_changed(c);
	}
	if (c->lanes) lanes_on_removed(c, m->seq);
	end_removed(c, m->seq);
}

/* Returns true if a removed message may concern the consumer, except for its num_pending. */
static bool needs_removed(const struct consumer *c)
{
	return c->leader.waiting_count || c->count.is_reading || c->count.is_walking ||
	       c->reader.new_msgs.is_complete || c->pending.map.count || c->applied.last_per_subject.count ||
	       c->applied.given_up.count || c->applied.ahead.taken.count || c->lanes;
}

static bool filter_set_on_removed(struct filter_set *f, void *arg)
{
	const struct removed_msg *m = arg;
	f->removed++;
	f->removed_max_seq = u64_max(f->removed_max_seq, m->seq);
	LIST_EACH_SAFE (node, &f->watching[EVENT_REMOVED]) {
		struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_event[EVENT_REMOVED]);
		consumer_on_removed(c, m);
		if (!needs_removed(c)) list_remove(node); /* until consumer_watch */
	}
	return true;
}

static void consumers_on_removed(void *arg, uint64_t seq, struct slice subject)
{
	struct consumers *consumers = arg;
	struct removed_msg m = { seq, subject };
	locals_on_removed(consumers, seq, subject);
	if (subject.n) {
		(void)interest_each_set(consumers, subject, filter_set_on_removed, &m);
	} else { /* the subject is lost because of damage */
		LIST_EACH (node, &consumers->by_id)
			consumer_on_removed(CONTAINER_OF(node, struct consumer, link_by_id), &m);
	}
	LIST_EACH_SAFE (node, &consumers->off_filter) { /* whether or not their filters match */
		struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_off_filter);
		if (seq <= c->pending.off_filter_max_seq) end_removed(c, seq);
	}
}

/* Returns true if a purge below the sequence ends all pending messages. A resent dead letter outlives its message. */
static bool purge_ends_all(const struct consumer *c, uint64_t first_seq)
{
	const struct dead_letters *letters = c->set->dead_letters;
	if (list_is_empty(&c->pending.by_seq)) return true;
	if (c->order && !list_is_empty(&c->order->backlogs)) return false; /* their keys must stay */
	return CONTAINER_OF(c->pending.by_seq.prev, struct pending, link_by_seq)->sseq < first_seq &&
	       !(letters && dead_letters_resent_count(letters, c->name));
}

static void consumer_end_purged(struct consumer *c, uint64_t first_seq)
{
	if (purge_ends_all(c, first_seq)) consumer_discard_pending(c);
	LIST_EACH_SAFE (node, &c->pending.by_seq) {
		struct pending *p = CONTAINER_OF(node, struct pending, link_by_seq);
		if (p->sseq >= first_seq) break;
		if (!consumer_is_resent(c, p->sseq)) pending_free(p);
	}
}

static bool purge_visits_pending(const struct consumer *c, uint64_t first_seq)
{
	return c->pending.map.count && (c->config.is_local || !purge_ends_all(c, first_seq));
}

static uint64_t consumers_on_purge_bound(void *arg, uint64_t first_seq)
{
	const struct consumers *consumers = arg;
	uint64_t visited_count = 0, pending_count = 0, bound = first_seq;
	LIST_EACH (node, &consumers->by_id) {
		const struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		pending_count += purge_visits_pending(c, first_seq) ? c->pending.map.count : 0;
		visited_count += c->pending.map.count > 0;
	}
	if (pending_count <= PURGE_STEP_PENDINGS) return first_seq;
	LIST_EACH (node, &consumers->by_id) { /* a lower bound ends only a part of each consumer's messages */
		const struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		uint64_t share = PURGE_STEP_PENDINGS / u64_max(visited_count, 1) + 1;
		LIST_EACH (at, &c->pending.by_seq) {
			const struct pending *p = CONTAINER_OF(at, struct pending, link_by_seq);
			if (p->sseq >= bound) break;
			if (!p->is_resent && share-- == 0) bound = p->sseq;
		}
	}
	return bound;
}

static void consumers_on_purged(void *arg, uint64_t first_seq)
{
	struct consumers *consumers = arg;
	LIST_EACH (node, &consumers->by_id) {
		struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		if (c->config.is_local) local_on_purged(c, first_seq);
		consumer_pending_changed(c);
		if (c->lanes) lanes_on_purged(c, first_seq);
		consumer_end_purged(c, first_seq);
		if (c->applied.delivered_sseq + 1 < first_seq) c->applied.delivered_sseq = first_seq - 1;
		if (c->leader.sent_sseq + 1 < first_seq) c->leader.sent_sseq = first_seq - 1;
		seq_set_trim(&c->applied.last_per_subject, first_seq);
		seq_set_trim(&c->applied.given_up, first_seq);
		ahead_advance(&c->applied.ahead, c->applied.delivered_sseq);
		consumer_update_floor(c);
		consumer_mark_changed(c);
		consumer_mark_if_waiting(c);
	}
}

static void consumers_on_interest(void *arg) { consumers_sweep_finished(arg); }

static void consumers_on_capture(void *arg, struct state_batch *batch, bool all) { consumers_capture(arg, batch, all); }
static void consumers_on_checkpointed(void *arg) { consumers_checkpointed(arg); }
static void consumers_on_restored(void *arg, struct slice key, struct slice v) { consumers_restore(arg, key, v); }

static void consumers_on_lead(void *arg, bool leading)
{
	struct consumers *consumers = arg;
	consumers->leading = leading && !consumers->stopped;
	consumers->lead++;
	LIST_EACH (node, &consumers->by_id)
		consumer_lead(CONTAINER_OF(node, struct consumer, link_by_id), consumers->leading);
	work_queue_lead(consumers);
	if (consumers->leading) {
		consumers_sweep(consumers);
	} else {
		consumers_stop_sweep(consumers);
	}
}

/* Hashes the content of a capture, so that a restored replica and one that applied all records have the same result. */
static uint64_t consumers_on_hash(void *arg)
{
	const struct consumers *consumers = arg;
	uint64_t sum = consumers->interest_version * 31 + consumers->interest_swept;
	LIST_EACH (node, &consumers->by_id) {
		const struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		uint64_t words[6] = { c->id, c->applied.delivered_cseq, c->applied.delivered_sseq,
			c->applied.floor_cseq, c->applied.floor_sseq, c->applied.missed.count };
		words[5] += c->applied.missed.acknowledged_count * 41 + c->applied.missed.is_upper_bound;
		for (uint32_t i = 0; i < c->applied.missed.range_count; i++)
			words[5] += c->applied.missed.ranges[i].first * 43 + c->applied.missed.ranges[i].last * 47;
		LIST_EACH (at, &c->pending.by_seq) {
			const struct pending *p = CONTAINER_OF(at, struct pending, link_by_seq);
			if (p->logged) words[5] += p->sseq * 31 + p->cseq;
		}
		for (uint64_t seq = 0; (seq = seq_set_next(&c->applied.ahead.taken, seq + 1)) != 0;)
			if (stream_is_live(consumers->stream, seq)) words[5] += seq * 37;
		sum += hash_bytes(words, sizeof words, 0);
	}
	return sum;
}

static uint64_t consumers_on_memory_bytes(void *arg) { return ((const struct consumers *)arg)->memory_bytes; }
static uint64_t consumers_on_row_bytes(void *arg) { return ((const struct consumers *)arg)->row_bytes; }

static uint64_t consumers_on_count(void *arg)
{
	const struct consumers *consumers = arg;
	return consumers->by_name.count - consumers->direct_count;
}

const struct stream_consumer_ops consumer_stream_ops = {
	.reset = consumers_on_reset,
	.apply = consumers_apply,
	.stored = consumers_on_stored,
	.removed = consumers_on_removed,
	.purged = consumers_on_purged,
	.purge_bound = consumers_on_purge_bound,
	.has_interest = consumers_on_has_interest,
	.will_have_interest = claims_have_interest,
	.may_remove = consumers_on_may_remove,
	.interest = consumers_on_interest,
	.capture = consumers_on_capture,
	.capture_more = consumers_capture_more,
	.checkpointed = consumers_on_checkpointed,
	.restored = consumers_on_restored,
	.lead = consumers_on_lead,
	.hash = consumers_on_hash,
	.count = consumers_on_count,
	.memory_bytes = consumers_on_memory_bytes,
	.row_bytes = consumers_on_row_bytes,
	.expiring = consumers_on_expiring,
	.expiring_count = consumers_expiring_count,
	.missing = consumers_on_missing,
	.is_given_up = consumers_on_is_given_up,
	.resend = consumers_on_resend,
	.resend_ended = consumers_on_resend_ended,
	.skipped = locals_on_skipped,
	.vacate = locals_vacate,
	.gap = consumers_gap,
	.gap_inspect = consumers_gap_inspect,
	.gap_range = consumers_gap_range,
	.gap_end = consumers_gap_end,
};

/* SPDX-License-Identifier: Apache-2.0 */
/* gap — recovers consumers after an operator accepted the loss of damaged records. Lost records may contain
 * deliveries and acks.
 *
 * A delivery must not be skipped because its record is lost: its message would never be acknowledged, and a work
 * queue would keep it for ever. The first record after the gap shows whether that is possible. It names each message
 * that was delivered since the record before it, and it counts deliveries. If it counts more than it names, lost
 * records contain the others, and the consumer returns to its position before the gap. Messages that were
 * acknowledged in a lost record are delivered again, but none is skipped. With interest retention, these messages
 * must remain in the stream until then, even if the other consumers have finished them.
 *
 * When the operator only asks what would be lost, the same result is computed from the records without applying
 * them. */
#include "delivery/delivery.h"
#include "retention/retention.h"
#include "state/parts.h"
#include "state/records.h"

struct gap { /* of one consumer, as of its last record that is readable */
	uint32_t id;
	bool is_unlogged;      /* records do not name its messages */
	bool is_open;          /* records after the last one are missing */
	bool rewinds;          /* lost records may contain deliveries above rewind_to */
	uint64_t cseq, sseq;   /* highest delivered sequences */
	uint64_t highest_sseq; /* that it has taken ahead of sseq */
	uint64_t rewind_to;
	uint64_t pending_from; /* lowest message that is not acknowledged; 0: none */
	uint64_t again_from;   /* pending_from at the first missing record */
	/* Interest retention: messages in the records after the gap. */
	struct seq_set acked, open; /* open: delivered or given up */
};

static void gap_free(struct gap *gap)
{
	if (!gap) return;
	seq_set_deinit(&gap->acked);
	seq_set_deinit(&gap->open);
	mem_free(gap);
}

static struct slice gap_key(const void *item)
{
	const struct gap *gap = item;
	return slice_of(&gap->id, sizeof gap->id);
}

void gaps_init(struct consumers *consumers) { map_init(&consumers->gaps, 0, gap_key); }

void gaps_deinit(struct consumers *consumers)
{
	struct gap *gap;
	for (size_t i = 0; (gap = map_next(&consumers->gaps, &i)) != NULL;) gap_free(gap);
	map_deinit(&consumers->gaps);
}

static void gaps_clear(struct consumers *consumers)
{
	gaps_deinit(consumers);
	gaps_init(consumers);
}

static struct gap *gap_find(const struct consumers *consumers, uint32_t id)
{
	return map_get(&consumers->gaps, slice_of(&id, sizeof id));
}

static struct gap *gap_add(struct consumers *consumers, uint32_t id)
{
	struct gap *gap = gap_find(consumers, id);
	if (gap) return gap;
	gap = NEW(struct gap);
	gap->id = id;
	(void)map_put(&consumers->gaps, gap);
	return gap;
}

void consumers_gap(void *arg, bool is_first)
{
	struct consumers *consumers = arg;
	struct gap *gap;
	if (is_first) gaps_clear(consumers);
	LIST_EACH (node, &consumers->by_id) {
		const struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		if (gap_find(consumers, c->id)) continue;
		gap = gap_add(consumers, c->id);
		gap->is_unlogged = c->config.ack_policy == ACK_NONE;
		gap->cseq = c->applied.delivered_cseq;
		gap->sseq = c->applied.delivered_sseq;
		gap->highest_sseq = c->applied.ahead.highest_sseq;
		if (!list_is_empty(&c->pending.by_seq))
			gap->pending_from = CONTAINER_OF(c->pending.by_seq.next, struct pending, link_by_seq)->sseq;
	}
	for (size_t i = 0; (gap = map_next(&consumers->gaps, &i)) != NULL;) {
		gap->is_open = true;
		if (!gap->again_from) gap->again_from = gap->pending_from;
	}
}

static void gap_apply_state(struct gap *gap, const struct record_summary *l, uint64_t named, bool passes_msgs)
{
	bool is_missing = !gap->is_unlogged && l->state.cseq > gap->cseq && l->state.cseq - gap->cseq != named;
	/* No record counts the messages that are held (order.c) or skipped (where.c). */
	is_missing = is_missing || (passes_msgs && l->state.sseq > gap->sseq);
	/* A later record may move the position over messages that lost records have taken ahead of it. */
	gap->highest_sseq = u64_max(gap->highest_sseq, l->highest_sseq);
	is_missing = is_missing || gap->highest_sseq > gap->sseq;
	if (gap->is_open && is_missing && !gap->rewinds) {
		gap->rewinds = true;
		gap->rewind_to = gap->sseq;
	}
	gap->is_open = false;
	gap->cseq = u64_max(gap->cseq, l->state.cseq);
	gap->sseq = u64_max(gap->sseq, l->state.sseq);
}

/* ---- interest retention ---- */

bool gap_keeps(const struct consumer *c, uint64_t seq)
{
	const struct gap *gap = gap_find(c->set, c->id);
	return gap && gap->rewinds && seq > gap->rewind_to && !seq_set_has(&gap->acked, seq);
}

/* Returns true if the consumer no longer needs the message once everything up to this record is applied. */
static bool has_finished(struct consumer *c, void *arg)
{
	uint64_t seq = *(const uint64_t *)arg;
	const struct gap *gap = gap_find(c->set, c->id);
	if (!gap || c->config.is_local || seq_set_has(&gap->acked, seq)) return true;
	if (gap_keeps(c, seq) || seq_set_has(&gap->open, seq) || seq_set_has(&c->applied.given_up, seq)) return false;
	if (seq > gap->sseq && !ahead_has(&c->applied.ahead, seq))
		return seq < consumer_first_new_seq(c) && !seq_set_has(&c->applied.last_per_subject, seq);
	return !pending_find(c, seq);
}

static bool is_removed(const struct consumers *consumers, const struct record_message *m)
{
	uint64_t seq = m->sseq;
	if (!m->is_acked || m->subject.n == 0) return false;
	switch (stream_config(consumers->stream)->retention) {
	case STREAM_WORKQUEUE: return true;
	case STREAM_INTEREST: return interest_each(consumers, m->subject, has_finished, &seq);
	case STREAM_LIMITS: break;
	}
	return false;
}

/* ---- records after a gap ---- */

static void note_message(const struct consumers *consumers, struct gap *gap, const struct record_message *m)
{
	if (!m->is_acked && (!gap->pending_from || m->sseq < gap->pending_from)) gap->pending_from = m->sseq;
	if (stream_config(consumers->stream)->retention != STREAM_INTEREST) return;
	seq_set_add(m->is_acked ? &gap->acked : &gap->open, m->sseq);
	if (m->is_acked) seq_set_remove(&gap->open, m->sseq);
}

void consumers_gap_inspect(
	void *arg, struct slice body, void (*removed)(void *removed_arg, uint64_t seq), void *removed_arg)
{
	struct consumers *consumers = arg;
	struct record_summary l;
	struct record_message m;
	record_summary(&l, body);
	struct gap *gap = gap_find(consumers, l.id);
	if (l.kind == SUMMARY_DELETED && gap) gap_free(map_del(&consumers->gaps, gap_key(gap)));
	if (l.kind == SUMMARY_CREATED && !gap) {
		gap = gap_add(consumers, l.id);
		gap->sseq = l.state.sseq;
		gap->is_unlogged = l.is_unlogged;
	}
	if (l.kind == SUMMARY_COPIED && gap && gap->is_open && !gap->rewinds) { /* it may pass lost parts */
		gap->rewinds = true;
		gap->rewind_to = gap->sseq;
	}
	if (l.kind != SUMMARY_STATE) return;
	uint64_t named = 0;
	struct record_summary again = l;
	while (gap && record_summary_next(&l, &m)) {
		named += m.sseq > gap->sseq;
		note_message(consumers, gap, &m);
	}
	const struct consumer *c = consumer_by_id(consumers, l.id);
	if (gap)
		gap_apply_state(gap, &l, named,
			c && (c->order || c->where.condition ||
				     stream_config(consumers->stream)->stages.has_priorities));
	while (removed && record_summary_next(&again, &m))
		if (is_removed(consumers, &m)) removed(removed_arg, m.sseq);
}

void consumers_gap_record(struct consumers *consumers, struct slice body)
{
	struct record_summary l;
	record_summary(&l, body);
	consumers_gap_inspect(consumers, body, NULL, NULL);
	const struct gap *gap = gap_find(consumers, l.id);
	struct consumer *c = gap ? consumer_by_id(consumers, l.id) : NULL;
	if (c) c->applied.rewinds_after_gap = gap->rewinds;
}

void consumers_gap_range(void *arg, uint64_t *first, uint64_t *last)
{
	struct consumers *consumers = arg;
	const struct gap *gap;
	*first = *last = 0;
	for (size_t i = 0; (gap = map_next(&consumers->gaps, &i)) != NULL;) {
		uint64_t from = gap->again_from;
		if (gap->rewinds && (!from || from > gap->rewind_to)) from = gap->rewind_to + 1;
		if (!from && gap->is_open) from = gap->sseq + 1; /* the last deliveries may be in the gap */
		if (!from || gap->is_unlogged) continue;
		*first = *first ? u64_min(*first, from) : from;
		*last = gap->is_open ? UINT64_MAX : u64_max(*last, u64_max(gap->sseq, gap->highest_sseq));
	}
	gaps_clear(consumers);
}

static void consumer_rewind(struct consumer *c, uint64_t sseq)
{
	consumer_note_all_changed(c);
	LIST_EACH_SAFE (node, &c->pending.by_seq) {
		struct pending *p = CONTAINER_OF(node, struct pending, link_by_seq);
		if (p->sseq > sseq) pending_free(p);
	}
	lanes_free(c);
	ahead_deinit(&c->applied.ahead);
	c->applied.delivered_sseq = c->leader.sent_sseq = sseq;
	c->applied.floor_sseq = u64_min(c->applied.floor_sseq, sseq);
	consumer_update_floor(c);
	consumer_pending_changed(c);
	new_msgs_forget(c);
	c->capture.dirty = true;
	c->capture.captured = c->applied.rewinds_after_gap = false;
}

void consumers_gap_end(void *arg)
{
	struct consumers *consumers = arg;
	const struct gap *gap;
	for (size_t i = 0; (gap = map_next(&consumers->gaps, &i)) != NULL;) {
		struct consumer *c = gap->rewinds ? consumer_by_id(consumers, gap->id) : NULL;
		if (c) consumer_rewind(c, gap->rewind_to);
	}
	gaps_clear(consumers);
}

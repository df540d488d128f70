/* SPDX-License-Identifier: Apache-2.0 */
/* A message that is removed before a group's ack leaves no mark in the group's position, so the group would look up
 * to date. Every replica counts such messages while it applies the removal. Only applied deliveries and acks count,
 * so that all agree.
 *
 * A group counts what retention removes. A local group counts every removal, because its origin does not tell the
 * cause. */
#include "consumer_internal.h"
#include "delivery/lifecycle.h"
#include "retention/retention.h"
#include "state/missed.h"
#include "state/records.h"

#include "thebes/stream/frozen.h"
#include "thebes/stream/schedules.h"

struct removed_msgs {
	uint64_t first, last;
	struct slice subject; /* as in stream_consumer_ops.missing */
};

/* Flows, mirrors and sources count on their own, and a region's copy has the count of its origin. */
static bool consumer_counts_retention(const struct consumer *c)
{
	const struct consumer_config *config = &c->config;
	return config->durable && !config->is_local && !config->annotation && !consumer_serves_source(config);
}

static void misses_add(struct consumer *c, uint64_t count)
{
	c->applied.missed.count += count;
	if (count) consumer_mark_changed(c);
}

/* Adds `count` of the sequences from `first` to `last`. Applying reads no message, so it cannot evaluate a
 * condition. Without acks, a delivery may be in no record yet. */
static void misses_add_range(struct consumer *c, uint64_t first, uint64_t last, uint64_t count, bool is_filter_applied)
{
	const bool is_exact = is_filter_applied && !c->where.condition && c->config.ack_policy != ACK_NONE;
	misses_add(c, count);
	if (count == 0 || c->config.is_local) return;

	c->applied.missed.is_upper_bound |= !is_exact;
	missed_add_range(
		&c->applied.missed, (struct missed_range) { first, last, is_exact && count == last - first + 1 });
}

static bool pending_is_missed(const struct pending *p)
{
	return p && p->logged && !consumer_dead_letter(p->consumer, p->sseq);
}

static void misses_add_one(struct consumer *c, uint64_t seq, struct slice subject)
{
	const bool is_missed = consumer_has_applied(c, seq) ? pending_is_missed(pending_find(c, seq))
							    : consumer_will_deliver(c, seq, subject);
	misses_add_range(c, seq, seq, is_missed, true);
}

/* Counts the messages from the stream's first one up to `last`. Their subjects are not known. */
static void misses_add_oldest(struct consumer *c, uint64_t first, uint64_t last)
{
	const struct stream *s = c->set->stream;
	LIST_EACH (node, &c->pending.by_seq) {
		const struct pending *p = CONTAINER_OF(node, struct pending, link_by_seq);
		if (p->sseq > last) break;
		misses_add_range(c, p->sseq, p->sseq, pending_is_missed(p), true);
	}
	if (c->applied.delivered_sseq >= last) return;

	const struct seq_set *taken = &c->applied.ahead.taken;
	const uint64_t count = stream_live_count_after(s, c->applied.delivered_sseq) - stream_live_count_after(s, last);
	misses_add_range(c, u64_max(first, c->applied.delivered_sseq + 1), last,
		count - u64_min(count, taken->count - seq_set_count(taken, last + 1)),
		c->config.filter_count == 0 && consumer_first_new_seq(c) == 0);
}

/* ---- retention ---- */

static bool consumer_on_missing(struct consumer *c, void *arg)
{
	const struct removed_msgs *m = arg;
	if (!consumer_counts_retention(c) || (m->last <= c->applied.floor_sseq && c->pending.map.count == 0))
		return true;

	/* The consumer needs every message beyond this one. */
	const uint64_t passed =
		u64_max(u64_max(c->applied.delivered_sseq, c->applied.ahead.highest_sseq), consumer_first_new_seq(c));
	uint64_t seq = m->first;
	for (; seq <= u64_min(m->last, passed); seq++) misses_add_one(c, seq, m->subject);
	if (seq <= m->last) misses_add_range(c, seq, m->last, m->last - seq + 1, true);
	return true;
}

void consumers_on_missing(void *arg, uint64_t first, uint64_t last, struct slice subject)
{
	struct consumers *consumers = arg;
	if (stream_config(consumers->stream)->frozen_settings) return;
	if (subject.n) {
		if (!stream_is_station_schedule(consumers->stream, first))
			(void)interest_each(consumers, subject, consumer_on_missing,
				&(struct removed_msgs) { first, last, subject });
		return;
	}

	LIST_EACH (node, &consumers->by_id) {
		struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		if (consumer_counts_retention(c)) misses_add_oldest(c, first, last);
	}
}

/* ---- local groups ---- */

static bool local_on_removed(struct consumer *c, void *arg)
{
	const struct removed_msgs *m = arg;
	if (c->config.is_local) misses_add_one(c, m->first, m->subject);
	return true;
}

void locals_on_removed(struct consumers *consumers, uint64_t seq, struct slice subject)
{
	if (consumers->local_count && subject.n)
		(void)interest_each(consumers, subject, local_on_removed, &(struct removed_msgs) { seq, seq, subject });
}

void local_on_purged(struct consumer *c, uint64_t first_seq)
{
	ASSERT(c->config.is_local && first_seq > 0);
	misses_add_oldest(c, 1, first_seq - 1);
}

void locals_on_skipped(void *arg, uint64_t first_seq, uint64_t last_seq)
{
	struct consumers *consumers = arg;
	if (consumers->local_count == 0 || diag_fault(consumers->diag, FAULT_bug_region_local_misses_uncounted)) return;
	LIST_EACH (node, &consumers->by_id) {
		struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		const uint64_t passed = u64_max(c->applied.delivered_sseq, first_seq - 1);
		if (c->config.is_local && passed < last_seq) misses_add(c, last_seq - passed);
	}
}

/* ---- resets ---- */

void misses_on_deleted(const struct consumer *c, uint64_t index)
{
	if (c->applied.missed.count == 0) return;
	c->set->last_deleted.index = index;
	c->set->last_deleted.name_hash = hash_bytes(c->name.p, c->name.n, 0);
	c->set->last_deleted.missed = c->applied.missed;
}

void misses_on_created(struct consumer *c, uint64_t index)
{
	if (!c || c->set->last_deleted.index != index) return;
	const struct consumer_missed *missed = &c->set->last_deleted.missed;
	if (c->set->last_deleted.name_hash == hash_bytes(c->name.p, c->name.n, 0) &&
		(c->config.is_local || missed_has_details(missed)))
		c->applied.missed = *missed;
}

/* ---- acknowledgements ---- */

void misses_apply_acknowledged(struct consumer *c, uint64_t count)
{
	struct consumer_missed *m = &c->applied.missed;
	m->acknowledged_count = u64_max(m->acknowledged_count, u64_min(count, m->count));
	consumer_mark_changed(c);
}

void consumers_acknowledge_missed(struct consumers *consumers, struct slice name, struct consumer_req *r)
{
	struct consumer *c = consumers_find(consumers, name);
	struct buf record = { 0 };
	r->error = (struct js_error) { 0 };
	if (c) record_missed_acknowledged(&record, c->id, c->applied.missed.count);
	consumers_propose_change(consumers, c, buf_slice(&record), r);
	buf_deinit(&record);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* A sweep has to read a message before it removes it, but most of a backlog stays, because other consumers need it. The
 * index and the state of these consumers prove that without a read, block by block:
 *
 *   - A consumer needs all matching messages behind its position. A subject of the block is `open` if no such position is
 *     before the block's first message.
 *   - A consumer needs the matching messages that it has received or overtaken, and not finished.
 *   - A queue keeps the jobs that no group has reached.
 *
 * This only spares reads. Whether a message is removed is decided when it has been read (consumers_on_may_remove). */
#include "retention/queue_groups.h"
#include "retention/retention.h"

#include "thebes/stream/sweeps.h"

/* In about nanoseconds: finding the consumers of a subject; examining a consumer or a message. A block that would take
 * longer than RANGE_WORK_MAX is read. */
enum { RANGE_SUBJECT_WORK = 200, RANGE_ITEM_WORK = 30, RANGE_WORK_MAX = 1000 * 1000 };
enum { OPEN_SUBJECTS_MAX = 16, RANGE_WORDS = STREAM_BLOCK_SEQS / 64 };

struct sweep_range {
	const struct consumers *consumers;
	bool is_work_queue;
	uint64_t first, end, work;
	uint64_t needed_from;                 /* of the subject that is being examined */
	struct slice open[OPEN_SUBJECTS_MAX]; /* the first open subjects */
	size_t open_count;
	uint64_t open_msgs;           /* messages of open subjects that are not known to be needed */
	uint64_t open_end;            /* from here on, the messages of open subjects are needed, too */
	uint64_t needed[RANGE_WORDS]; /* a bit for each unfinished message */
};

/* ---- messages behind a position ---- */

static bool range_note_position(struct consumer *c, void *arg)
{
	struct sweep_range *r = arg;
	r->work += RANGE_ITEM_WORK;
	if (c->config.is_local || c->leader.deleting) return true;
	const uint64_t position = r->is_work_queue ? consumer_highest_taken(c)
						   : u64_max(c->applied.delivered_sseq, c->applied.ahead.highest_sseq);
	r->needed_from = u64_min(r->needed_from, u64_max(position + 1, consumer_first_new_seq(c)));
	return r->needed_from > r->first;
}

/* Returns the sequence from which on all messages of the subject are needed. An empty subject stands for all. */
static uint64_t range_needed_from(struct sweep_range *r, struct slice subject)
{
	r->needed_from = r->end;
	r->work += RANGE_SUBJECT_WORK;
	(void)interest_each(r->consumers, subject, range_note_position, r);
	return r->needed_from;
}

static bool range_add_subject(void *arg, struct slice subject, uint32_t count)
{
	struct sweep_range *r = arg;
	const uint64_t needed_from = range_needed_from(r, subject);
	if (needed_from > r->first) {
		if (r->open_count < OPEN_SUBJECTS_MAX) r->open[r->open_count] = subject;
		r->open_count++;
		r->open_msgs += count;
		r->open_end = u64_max(r->open_end, needed_from);
	}
	return r->work < RANGE_WORK_MAX;
}

/* ---- unfinished messages ---- */

static bool range_has_needed(const struct sweep_range *r, uint64_t seq)
{
	return r->needed[seq % STREAM_BLOCK_SEQS / 64] >> seq % 64 & 1;
}

static bool range_is_open(const struct sweep_range *r, struct slice subject)
{
	for (size_t i = 0; i < size_min(r->open_count, OPEN_SUBJECTS_MAX); i++)
		if (slice_eq(r->open[i], subject)) return true;
	return false;
}

/* A message of another subject is needed anyway, so the subject of this consumer's messages does not matter then. */
static bool range_is_covered_by(struct sweep_range *r, const struct consumer *c)
{
	if (c->config.filter_count == 0) return true;
	if (r->open_count > OPEN_SUBJECTS_MAX) return false;
	r->work += r->open_count * c->config.filter_count * RANGE_ITEM_WORK;
	for (size_t i = 0; i < r->open_count; i++)
		if (!consumer_matches(c, r->open[i])) return false;
	return true;
}

static void range_add_msg(struct sweep_range *r, const struct consumer *c, uint64_t seq, bool is_covered)
{
	r->work += RANGE_ITEM_WORK;
	if (seq < r->first || seq >= r->open_end || range_has_needed(r, seq)) return;
	if (!stream_is_live(c->set->stream, seq)) return;
	if (r->is_work_queue ? !consumer_awaits_job(c, seq) : !consumer_needs(c, seq)) return;
	const struct pending *p = pending_find(c, seq);
	const struct slice subject = p ? slice_of(p->subject, p->subject_n) : SLICE_NULL;
	r->work += (c->config.filter_count + 2) * RANGE_ITEM_WORK;
	if (!is_covered && (subject.n == 0 || !consumer_matches(c, subject))) return;
	r->needed[seq % STREAM_BLOCK_SEQS / 64] |= 1ULL << seq % 64;
	if (subject.n && range_is_open(r, subject)) r->open_msgs--;
}

static void range_add_consumer(struct sweep_range *r, const struct consumer *c)
{
	r->work += RANGE_ITEM_WORK;
	const bool has_overtaken = c->applied.ahead.highest_sseq != 0;
	if (c->config.is_local || (!has_overtaken && c->pending.map.count == 0 && c->applied.given_up.count == 0))
		return;
	const bool is_covered = range_is_covered_by(r, c);
	for (uint64_t seq = r->first; (seq = seq_set_next(&c->applied.given_up, seq)) != 0 && seq < r->open_end; seq++)
		range_add_msg(r, c, seq, is_covered);
	if (!has_overtaken && c->pending.map.count <= STREAM_BLOCK_SEQS) {
		LIST_EACH (node, &c->pending.by_seq) {
			const uint64_t seq = CONTAINER_OF(node, struct pending, link_by_seq)->sseq;
			if (seq >= r->open_end) break;
			range_add_msg(r, c, seq, is_covered);
		}
	} else {
		for (uint64_t seq = r->first; seq < r->open_end; seq++) range_add_msg(r, c, seq, is_covered);
	}
}

/* Narrows the range to the live messages below open_end that are not known to be needed. */
static void range_narrow(const struct sweep_range *r, uint64_t *first, uint64_t *end)
{
	const uint64_t block_seq = r->first - r->first % STREAM_BLOCK_SEQS;
	*first = *end = r->first;
	for (uint64_t at = block_seq; r->open_msgs && at < r->open_end; at += 64) {
		uint64_t left = stream_live_mask(r->consumers->stream, at) & ~r->needed[(at - block_seq) / 64];
		if (r->open_end - at < 64) left &= (1ULL << (r->open_end - at)) - 1;
		if (left == 0) continue;
		if (*first == *end) *first = at + (uint64_t)__builtin_ctzll(left);
		*end = at + 64 - (uint64_t)__builtin_clzll(left);
	}
}

static uint64_t sweep_narrow_by_needs(const struct consumers *consumers, uint64_t *first, uint64_t *end)
{
	struct sweep_range r = { .consumers = consumers,
		.is_work_queue = stream_config(consumers->stream)->retention == STREAM_WORKQUEUE,
		.first = *first,
		.end = *end };
	const bool is_all_needed = range_needed_from(&r, SLICE_NULL) <= r.first;
	if (!is_all_needed && !stream_block_subjects(consumers->stream, r.first, range_add_subject, &r)) return r.work;
	LIST_EACH (node, &consumers->by_id) {
		if (r.open_msgs == 0 || r.work >= RANGE_WORK_MAX) break;
		range_add_consumer(&r, CONTAINER_OF(node, struct consumer, link_by_id));
	}
	range_narrow(&r, first, end);
	return r.work;
}

uint64_t consumers_narrow_sweep(void *arg, uint64_t *first, uint64_t *end)
{
	const struct consumers *consumers = arg;
	if (!consumers_need_group(consumers) || diag_fault(consumers->diag, FAULT_bug_queue_drops_without_group))
		return sweep_narrow_by_needs(consumers, first, end);

	const struct job_range finished = consumers_finished_range(consumers);
	uint64_t work = consumers->by_name.count * RANGE_ITEM_WORK;
	if (finished.first < *end && finished.end > *first) work += sweep_narrow_by_needs(consumers, first, end);
	*end = u64_max(*first, u64_min(*end, finished.end));
	*first = u64_min(*end, u64_max(*first, finished.first));
	return work;
}

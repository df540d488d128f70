/* SPDX-License-Identifier: Apache-2.0 */
/* Decides how much a read takes from the disk for a message that is not in memory. Each read has a fixed cost, about that
 * of copying and verifying NEAR_BYTES. So the wanted messages that are nearer to each other are read together, and
 * nothing else is.
 *
 *   a scan    its run of wanted messages: a part of an entry, or entries behind the previous chunk. After a short run,
 *             the next runs too, each with a read of its own
 *   a get     a page around its message; whole entries if their other messages will be wanted too
 *   a retry   only its own messages
 *
 * Sizes are estimates from the index. A read that is too short costs another one, and no message. */
#include "stream_internal.h"

enum { NEAR_BYTES = 16 * 1024, PAGE_BYTES = 4096 };
enum { COLD_BYTES = 256 * 1024 };   /* of one read for gets of neighbours */
enum { SMALL_REST_BYTES = 4096 };   /* an entry with no more beside the wanted record is read whole */
enum { RECORD_EXTRA_BYTES = 32 };   /* that a record has beyond the counted size of its message */
enum { RUN_WORK_MAX = 200 * 1000 }; /* as LOOK_WORK */

/* Returns the mean size of the records near a sequence. */
static uint64_t record_bytes_near(const struct stream *s, uint64_t seq)
{
	const struct seq_block *k = seq_index_block(&s->machine.seqs, seq >> SEQ_BLOCK_SHIFT);
	return k && k->live ? k->bytes / k->live + RECORD_EXTRA_BYTES : PAGE_BYTES;
}

/* Returns the largest difference between the sequences of two messages that are near to each other. */
static uint64_t near_distance(const struct stream *s, uint64_t seq)
{
	return NEAR_BYTES / record_bytes_near(s, seq) + 1;
}

/* A run counts as long when *work is used up. */
static struct read_run run_find(const struct stream *s, const struct read_wants *wants, uint64_t from, uint64_t *work)
{
	const uint64_t record_bytes = record_bytes_near(s, from), distance = near_distance(s, from);
	const uint64_t end = wants->end ? wants->end : UINT64_MAX;
	struct read_run run = { .last = from - 1, .bytes = wants->is_blind ? SCAN_BYTES : 0 };
	while (run.bytes < SCAN_BYTES) {
		const uint64_t seq = stream_next_candidate(s, wants->filters, wants->filter_count, run.last + 1, work);
		if (seq == 0 || seq >= end || seq - run.last > distance) break;
		/* Behind the first message it advances in strides, so that many small messages need few searches. */
		run.last = run.bytes ? seq + u64_min(distance, end - seq) - 1 : seq;
		run.bytes = *work ? u64_min((run.last + 1 - from) * record_bytes, SCAN_BYTES) : SCAN_BYTES;
	}
	return run;
}

struct read_run read_run_from(struct stream *s, const struct read_wants *wants, uint64_t from)
{
	uint64_t work = RUN_WORK_MAX;
	const struct read_run run = run_find(s, wants, from, &work);
	step_share_spend(s->options.share, RUN_WORK_MAX - work);
	return run;
}

static void plan_run(struct read_run run, uint64_t seq, struct log_read_req *q)
{
	q->part = (struct group_seqs) { seq, run.last };
	q->unpacks = run.bytes <= PACK_FRAME_BYTES ? LOG_UNPACKS_FRAME : LOG_UNPACKS_ALL;
}

/* Starts reads like `q` for at most `count` short runs from `from` on. They precede the scan's own read, so they have
 * usually ended when that ends. One scan of a stream does so at a time, and none while the cache is short. */
static void plan_scatter(
	struct stream *s, const struct read_wants *wants, uint64_t from, uint64_t count, struct log_read_req q)
{
	if (!list_is_empty(&s->chunks.scattered) || s->closing || chunks_read_bytes(s, SCAN_BYTES) < SCAN_BYTES) return;
	uint64_t work = RUN_WORK_MAX;
	for (uint64_t bytes = 0; count && bytes < SCAN_BYTES; count--) {
		const uint64_t seq = stream_next_candidate(s, wants->filters, wants->filter_count, from, &work);
		if (seq == 0 || work == 0 || manifest_has_released(&s->machine.manifest, seq)) break;
		const struct read_run run = run_find(s, wants, seq, &work);
		if (run.bytes == 0 || run.bytes == SCAN_BYTES) break;

		from = run.last + 1;
		bytes += u64_max(run.bytes, PACK_FRAME_BYTES);
		plan_run(run, seq, &q);
		if (!reads_have_in_memory(s, seq)) read_ahead_part(s, seq, &q);
	}
	step_share_spend(s->options.share, RUN_WORK_MAX - work);
}

static void plan_scan(
	struct stream *s, const struct stream_read *r, const struct read_wants *wants, struct log_read_req *q)
{
	const struct read_run run = read_run_from(s, wants, r->next);
	const bool is_long = run.bytes == SCAN_BYTES;
	if (run.bytes && !is_long) plan_scatter(s, wants, run.last + 1, r->max_msgs - 1, *q);

	/* Without a filter, a gap has removed messages, which may have left the disk. */
	const uint64_t distance = is_long && wants->filter_count == 0 ? SEQ_BLOCK_SEQS : near_distance(s, r->next);
	q->from = chunks_continue(s, r->next, distance, true);
	q->bytes_max = chunks_read_bytes(s, u64_min(run.bytes + NEAR_BYTES, SCAN_BYTES));
	if (q->from == 0 && !is_long) plan_run(run, r->next, q);
}

static void plan_get(struct stream *s, uint64_t seq, struct log_read_req *q)
{
	if (chunks_expect_neighbours(s, seq, near_distance(s, seq))) {
		q->from = chunks_continue(s, seq, BATCH_RECORDS_MAX, false);
	} else { /* pages begin at fixed sequences, because chunks that overlap would displace each other */
		const uint64_t count = 1ULL << (63 - __builtin_clzll(PAGE_BYTES / record_bytes_near(s, seq) | 1));
		q->part = (struct group_seqs) { seq & ~(count - 1), seq | (count - 1) };
	}
	if (q->from == 0) q->unpacks = LOG_UNPACKS_FRAME;
}

static void plan_lone(const struct stream *s, const struct stream_read *r, struct log_read_req *q)
{
	const uint64_t fitting = r->max_bytes ? r->max_bytes / record_bytes_near(s, r->next) + 1 : r->max_msgs;
	if (r->place.body_bytes - r->place.bytes > SMALL_REST_BYTES) q->place = r->place;
	q->part = (struct group_seqs) { r->next, r->next + u64_min(r->max_msgs, fitting) - 1 };
	q->unpacks = LOG_UNPACKS_FRAME;
}

void read_plan_make(struct stream *s, const struct stream_read *r, const struct read_wants *wants, bool is_retry,
	struct log_read_req *q)
{
	*q = (struct log_read_req) { .to = s->machine.index,
		.bytes_max = chunks_read_bytes(s, COLD_BYTES),
		.holes = true,
		.allows_partial = true,
		.unpacks = LOG_UNPACKS_ALL };
	if (is_retry) return;

	if (r->is_lone)
		plan_lone(s, r, q);
	else if (r->max_msgs > 1)
		plan_scan(s, r, wants, q);
	else
		plan_get(s, r->next, q);
	if (q->from > q->to) q->from = 0;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Finds and reads the messages to deliver. Those in memory are sent at once. A read from the disk ends in a later turn, and
 * the consumer delivers nothing else meanwhile. */
#include "delivery/deliver.h"
#include "delivery/delivery.h"
#include "retention/retention.h"
#include "scheduling/keys.h"
#include "scheduling/scheduling.h"

enum { READ_MSGS = 256, READ_MSGS_SHORT_OF_MEMORY = 16, READ_BYTES = 256 * 1024 };
enum { NEAR_BYTES = 8 * 1024, NEAR_RETRIES_MIN = 4 };

/* ---- replay at the original interval ---- */

static bool is_replaying(const struct consumer *c) { return c->config.replay_policy && !c->replay.has_caught_up; }

/* Returns true if the message must wait: it follows the previous one at the interval at which both were published.
 * Messages that were published after the last delivery are not replayed. */
static bool must_wait_for_replay(struct consumer *c, const struct stream_msg *m)
{
	if (!is_replaying(c) || c->replay.sent_ns == 0) return false;
	int64_t now = io_wall_ns(c->set->io);
	if (c->replay.sent_ns > now) c->replay.sent_ns = now; /* the clock was set back */
	if (m->time_ns >= c->replay.sent_ns) {
		c->replay.has_caught_up = true;
		return false;
	}
	int64_t left = c->replay.sent_ns + (m->time_ns - c->replay.time_ns) - now;
	if (left < (int64_t)NS_PER_MS) return false;
	c->replay.due_ns = io_now_ns(c->set->io) + (uint64_t)left;
	return true;
}

/* ---- reading and delivering ---- */

static uint64_t wanted_msgs(const struct consumer *c)
{
	uint64_t want = 0;
	const uint64_t most =
		u64_min(c->leader.awaits_memory ? READ_MSGS_SHORT_OF_MEMORY : READ_MSGS, retry_turns_read_limit(c));
	LIST_EACH (node, &c->leader.waiting) { /* a batch may be any number */
		want += u64_min((uint64_t)CONTAINER_OF(node, struct request, link_by_turn)->left, READ_MSGS);
		if (want >= READ_MSGS) break;
	}
	if (c->order)
		return order_held_count(c) && !c->order->slots ? most
							       : u64_min(want, most); /* held ones take no request */
	if (c->config.ack_policy != ACK_NONE && c->config.max_ack_pending >= 0 &&
		!diag_fault(c->set->diag, FAULT_bug_max_ack_pending_ignored))
		want = u64_min(want, (uint64_t)c->config.max_ack_pending -
					     u64_min((uint64_t)c->config.max_ack_pending, consumer_occupied_count(c)));
	return u64_min(want, most);
}

/* Returns true if the filter has finished the message. `again` is NULL for a new one. */
static bool is_skipped(struct consumer *c, const struct stream_msg *m, struct pending *again)
{
	uint64_t work = 0;
	bool skips = again ? where_skips_resent(again, m, &work) : where_skips_new(c, m, &work);
	consumer_spend(c, work);
	return skips;
}

/* Scattered retries read only their own message from the disk. When a worker has died, the retries are neighbours, and are
 * read in chunks like new messages. */
static bool retry_is_near(const struct consumer *c, uint64_t seq)
{
	return seq - c->reader.retries.seq - 1 < c->reader.retries.near_seqs;
}

static bool retry_is_lone(const struct consumer *c, uint64_t seq)
{
	return c->reader.retries.near_count < NEAR_RETRIES_MIN || !retry_is_near(c, seq);
}

static void retry_note(struct consumer *c, const struct stream_msg *m)
{
	const uint64_t bytes = RECORD_HEAD_BYTES + m->subject.n + m->header.n + m->payload.n;
	c->reader.retries.near_count =
		retry_is_near(c, m->seq) ? (uint32_t)u64_min(c->reader.retries.near_count + 1, NEAR_RETRIES_MIN) : 0;
	c->reader.retries.near_seqs = NEAR_BYTES / bytes + 1;
	c->reader.retries.seq = m->seq;
}

/* Notes that the read has left no message below `next`. */
static void reader_pass_to(struct consumer *c, uint64_t next)
{
	if (!c->lanes) {
		c->reader.scanned_to = u64_max(c->reader.scanned_to, next);
	} else if (!c->reader.is_deferred && next) {
		struct lane *lane = &c->lanes->at[c->reader.lane];
		lane->passed_sseq = u64_max(lane->passed_sseq, next - 1);
	}
}

static void reader_on_missing(struct consumer *c, const struct stream_read *r)
{
	if (c->reader.is_deferred)
		lanes_on_removed(c, r->from);
	else
		reader_pass_to(c, r->next);
}

/* During a read from the disk, a late term, nak or heartbeat may have changed the status or the time. */
static bool retry_is_still_due(const struct pending *again)
{
	const struct consumer_reader *reader = &again->consumer->reader;
	return again->status == reader->again_status && again->link_by_due.key == reader->again_due_ns;
}

static void redeliver_read(struct consumer *c, const struct stream_read *r, struct pending *again)
{
	if (r->count) retry_note(c, &r->msgs[0]);
	if (r->count == 0 || r->msgs[0].seq != again->sseq) {
		pending_free(again); /* it left the stream */
	} else if (order_is_unread(again) || pending_lacks_priority(again)) {
		if (pending_lacks_priority(again)) pending_set_priority(again, r->msgs[0].subject);
		if (order_is_unread(again)) order_place(again, &r->msgs[0]);
	} else if (retry_is_still_due(again) && !per_key_block(again)) {
		if (pending_fail_refused_resend(again, &r->msgs[0])) return;
		if (!c->where.condition || !is_skipped(c, &r->msgs[0], again))
			(void)consumer_send(c, &r->msgs[0], again);
	}
}

/* Moves the lane up to the message. Returns true if the consumer has already taken or deferred it. */
static bool lane_skips(struct consumer *c, uint64_t seq)
{
	reader_pass_to(c, seq);
	return consumer_has_taken(c, seq) || (!c->reader.is_deferred && seq_set_has(&c->lanes->deferred, seq));
}

/* Returns true if it has passed all of them. */
static bool deliver_msgs(struct consumer *c, const struct stream_msg *msgs, uint32_t count)
{
	const uint64_t first_new = consumer_first_new_seq(c);
	bool has_begun = false;
	for (const struct stream_msg *m = msgs; m < msgs + count; m++) {
		if (m->seq <= c->leader.sent_sseq || !stream_is_live(c->set->stream, m->seq)) continue;
		if (c->lanes && lane_skips(c, m->seq)) continue;
		/* The read of a last message returns the next one if that was removed meanwhile. */
		if (m->seq < first_new && !seq_set_has(&c->applied.last_per_subject, m->seq)) continue;
		if (c->where.condition && c->leader.work == 0 && has_begun) return false;
		has_begun = true;
		if (m->header.n && consumer_skips_schedule(c, m->seq)) continue;
		if (c->where.condition && is_skipped(c, m, NULL)) continue;
		if (!consumer_has_ack_capacity(c) || must_wait_for_replay(c, m)) return false;
		if (c->order && order_hold_new(c, m))
			consumer_spend(c, MSG_WORK);
		else if (consumer_send(c, m, NULL) == NOBODY)
			return false;
	}
	return true;
}

static void deliver_deferred(struct consumer *c, const struct stream_msg *m)
{
	if (stream_is_live(c->set->stream, m->seq))
		(void)deliver_msgs(c, m, 1);
	else
		lanes_on_removed(c, m->seq);
}

static void deliver_read(struct consumer *c, struct stream_read *r, struct pending *again)
{
	if (again) {
		redeliver_read(c, r, again);
	} else if (c->reader.is_deferred) {
		retry_note(c, &r->msgs[0]);
		keys_keep_read(c, c->reader.lane, r);
		deliver_deferred(c, &r->msgs[0]);
	} else if (deliver_msgs(c, r->msgs, r->count)) {
		reader_pass_to(c, r->next);
	}
}

/* During a read from the disk, a more urgent message may have been stored, or the key have become busy. */
static bool reader_still_has_turn(struct consumer *c)
{
	if (!c->lanes) return true;
	if (c->reader.is_deferred && keys_next_deferred(c, c->reader.lane) != c->reader.read.from) return false;
	return lanes_first_busy(c) >= c->reader.lane;
}

static void delivery_read_done(struct stream_read *r)
{
	struct consumer *c = CONTAINER_OF(r, struct consumer, reader.read);
	uint64_t again_seq = r->is_exact && !c->reader.is_deferred ? r->from : 0;
	ASSERT(c->reader.is_reading);
	c->reader.is_reading = false;
	if (r->result == ERR_CLOSED) return;
	struct pending *again = again_seq ? pending_find(c, again_seq) : NULL;
	const bool may_send = c->set->leading && !c->set->is_yielding;
	if (may_send && (again_seq ? again && !pending_is_ending(again) : reader_still_has_turn(c)) &&
		where_is_ready(c)) {
		if (r->result == OK || (again && r->result == ERR_NOT_FOUND)) deliver_read(c, r, again);
		consumer_arm_due(c);
	}
	if (r->result == ERR_NOT_FOUND && !again_seq) reader_on_missing(c, r);
	enum err e = r->result;
	uint64_t next = r->next;
	stream_read_release(r);
	if (e == OK || e == ERR_NOT_FOUND) {
		c->reader.unreadable_seq = 0;
		consumer_mark_dirty(c);
		consumer_wake(c);
		return;
	}
	c->leader.new_is_stuck |= again_seq == 0;
	if (!c->reader.unreadable_seq) c->reader.unreadable_since_ns = io_wall_ns(c->set->io);
	c->reader.unreadable_seq = u64_max(r->from, next);
	diag_line(c->set->diag, DIAG_ERROR,
		"consumer %s of stream %s: messages from sequence %llu on cannot be read (%s), next attempt in %d s",
		c->config.name, stream_config(c->set->stream)->name, (unsigned long long)r->from, err_text(e), RETRY_S);
	consumer_retry_later(c);
}

void consumer_stop_reading(struct consumer *c)
{
	if (!c->reader.is_reading) return;
	c->reader.is_reading = false;
	stream_read_cancel(&c->reader.read);
	if (c->set->leading) consumer_mark_dirty(c);
}

/* Reads messages as `wanted` describes; an exact one is deferred. Returns true if they were in memory and are delivered. */
static bool deliver_from(struct consumer *c, struct pending *again, struct stream_read wanted)
{
	struct stream_read *r = &c->reader.read;
	ASSERT(!c->reader.is_reading);
	ASSERT(!again || (!pending_is_ending(again) && wanted.from == again->sseq));
	consumer_spend(c, READ_WORK);
	*r = wanted;
	c->reader.is_deferred = wanted.is_exact;
	r->is_exact |= again != NULL;
	r->is_lone = r->is_exact && retry_is_lone(c, r->from);
	if (again && r->is_lone) r->place = again->place;
	r->done = delivery_read_done;
	if (!r->max_bytes) r->max_bytes = READ_BYTES;
	if (!r->is_exact && !r->filters && !diag_fault(c->set->diag, FAULT_bug_filter_ignored)) {
		r->filters = c->filters;
		r->filter_count = c->config.filter_count;
	}
	enum err e = stream_read_now(c->set->stream, r);
	if (e == OK) {
		c->reader.unreadable_seq = 0;
		deliver_read(c, r, again);
		stream_read_release(r);
		return true;
	}
	if (e == ERR_NOT_FOUND && again) {
		pending_free(again);
		return true;
	}
	if (e == ERR_NOT_FOUND) reader_on_missing(c, r);
	if (!r->is_exact) {
		r->from = r->next;
		reader_pass_to(c, r->next);
	}
	if (e != ERR_NOT_FOUND) { /* from disk: a damaged message is detected and logged there, and read again later */
		c->reader.is_reading = true;
		r->has_from = false; /* it may be removed before it is read */
		stream_read_start(c->set->stream, r);
	}
	return false;
}

/* Reads and delivers new messages. Returns true if that was progress: more may follow at once. */
static bool deliver_new_from(struct consumer *c, struct stream_read wanted)
{
	uint64_t sent = c->leader.sent_sseq, scanned_to = c->reader.scanned_to;
	uint64_t count = (is_replaying(c) ? 1 : wanted_msgs(c)) + c->where.skipped_in_a_row;
	wanted.max_msgs = (uint32_t)u64_min(wanted.max_msgs, count);
	(void)deliver_from(c, NULL, wanted);
	return !c->reader.is_reading && (c->leader.sent_sseq != sent || c->reader.scanned_to != scanned_to);
}

/* Searches the stream for messages that the interest index did not name. */
static bool search_new(struct consumer *c)
{
	uint64_t from = u64_max(u64_max(c->leader.sent_sseq + 1, c->reader.scanned_to), consumer_first_new_seq(c));
	uint64_t candidate =
		stream_next_candidate(c->set->stream, c->filters, c->config.filter_count, from, &c->leader.work);
	if (candidate == 0) {
		c->replay.has_caught_up = true;
		new_msgs_reached_end(c);
		return false;
	}
	if (c->leader.work == 0 && candidate > from) { /* nothing found yet within the work of this turn */
		c->reader.scanned_to = candidate;
		return true;
	}
	return deliver_new_from(c, (struct stream_read) { .from = from, .max_msgs = READ_MSGS });
}

/* Delivers the next message of the first ready key. Returns true if that was progress. */
static bool lanes_deliver_deferred(struct consumer *c, struct stream_read wanted)
{
	struct prefetched *ref;
	const struct stream_msg *copy = keys_find_prefetched(c, c->reader.lane, &ref);
	if (copy) {
		c->reader.is_deferred = true;
		deliver_deferred(c, copy);
		prefetched_unref(ref);
	} else {
		keys_aim_read(c, c->reader.lane, &wanted);
		(void)deliver_from(c, NULL, wanted);
	}
	return !c->reader.is_reading && !seq_set_has(&c->lanes->deferred, wanted.from);
}

/* Defers messages from `seq` on without reading them. Returns true if the lane has moved. */
static bool lane_defer_noted(struct consumer *c, uint64_t seq)
{
	const uint64_t first = seq;
	uint64_t hash;
	c->reader.is_deferred = false;
	for (; seq - first < READ_MSGS && key_runs_find(c, c->reader.lane, seq, &hash); seq++) {
		const bool is_unread = !lane_skips(c, seq) && stream_is_live(c->set->stream, seq);
		if (is_unread && !order_defer_unread(c, seq, hash)) break;
		consumer_spend(c, MSG_WORK);
	}
	reader_pass_to(c, seq);
	return seq > first;
}

/* Returns the number of messages for the next read of the search. It grows while they are passed, unless their keys
 * are known. */
static uint32_t lane_read_count(struct consumer *c, uint64_t seq)
{
	const struct lane *lane = &c->lanes->at[c->reader.lane];
	uint64_t hash;
	if (lane->passed_count && c->order && key_runs_find(c, c->reader.lane, seq, &hash)) return 1;

	const bool takes_turns = keys_are_ready(c, c->reader.lane) || consumer_has_ready_retry(c);
	const uint64_t count = (takes_turns ? 1 : wanted_msgs(c)) + lane->passed_count + c->where.skipped_in_a_row;
	return (uint32_t)u64_min(count, READ_MSGS);
}

/* Reads from the most urgent lane. Returns true if that was progress. */
static bool lanes_deliver_new(struct consumer *c)
{
	const unsigned number = lanes_first_busy(c);
	if (number == LANE_COUNT) return false;
	struct lane *lane = &c->lanes->at[number];
	struct stream_read wanted = { .is_exact = lane_prefers_deferred(c, number), .max_msgs = 1 };
	wanted.from = wanted.is_exact ? keys_next_deferred(c, number) : lane_seek(c, number);
	if (wanted.from == 0) return true;
	c->reader.lane = number;
	if (wanted.is_exact) return lanes_deliver_deferred(c, wanted);

	lane->deferred_have_turn = false; /* the search keeps its turn until it takes a message */
	if (c->order && lane_defer_noted(c, wanted.from)) return true;
	wanted.max_msgs = lane_read_count(c, wanted.from);
	wanted.filters = number < LANE_LAST ? &lane->filter : NULL;
	wanted.filter_count = number < LANE_LAST ? 1 : 0;
	(void)deliver_from(c, NULL, wanted);
	return !c->reader.is_reading && lane->passed_sseq >= wanted.from;
}

/* Delivers the new messages of one read. Returns false if there are none, or if they are read from disk. */
bool consumer_deliver_new(struct consumer *c)
{
	if (c->lanes) return lanes_deliver_new(c);
	uint64_t last = seq_set_next(&c->applied.last_per_subject, c->leader.sent_sseq + 1);
	struct stream_read known = { .has_from = true };
	if (last)
		return deliver_new_from(
			c, (struct stream_read) {
				   .from = last, .has_from = stream_is_live(c->set->stream, last), .max_msgs = 1 });
	if (new_msgs_first(c, &known.from, &known.max_msgs)) return deliver_new_from(c, known);
	if (!c->reader.new_msgs.is_complete) return search_new(c);
	c->replay.has_caught_up = true;
	return false;
}

bool consumer_deliver_pending(struct pending *p)
{
	p->consumer->reader.again_status = p->status;
	p->consumer->reader.again_due_ns = p->link_by_due.key;
	return deliver_from(p->consumer, p, (struct stream_read) { .from = p->sseq, .max_msgs = 1 });
}

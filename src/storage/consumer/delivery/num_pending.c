/* SPDX-License-Identifier: Apache-2.0 */
/* Counts the messages that a consumer still has to deliver (num_pending). The index counts whole blocks, in as many
 * steps as that takes. In the block of the consumer's position, messages must be read if subjects share the block:
 * from memory, or from disk. Requests for the number wait until it is complete.
 *
 *   total = last_per_subject (besides) + read in the first block (found) + by the index (counter.n)
 *   num_pending = total - messages that were taken ahead of the position, or taken or removed since the count began */
#include "delivery/deliver.h"
#include "delivery/delivery.h"
#include "delivery/lifecycle.h"
#include "retention/retention.h"

enum { COUNT_MSGS = 256, COUNT_BYTES = 256 * 1024 };

/* ---- changes since the count ---- */

/* A consumer that does not watch the stream learns of new messages from its filter set. If messages above its position
 * were removed meanwhile, or it starts at a sequence that the stream has only reached since, it counts again. */
void consumer_count_catch_up(struct consumer *c)
{
	const struct filter_set *f = c->filter_set;
	if (!c->count.is_known) return;
	ASSERT(c->count.stored_seen <= f->stored && c->count.removed_seen <= f->removed);
	bool is_watching = list_is_linked(&c->link_by_event[EVENT_REMOVED]);
	bool missed_any =
		!is_watching && f->removed != c->count.removed_seen && f->removed_max_seq > c->leader.sent_sseq;
	if (missed_any || (c->count.is_ahead && f->stored != c->count.stored_seen)) c->count.is_known = false;
	c->count.num_pending += f->stored - c->count.stored_seen;
	c->count.stored_seen = f->stored;
	c->count.removed_seen = f->removed;
}

void consumer_watch(struct consumer *c)
{
	consumer_count_catch_up(c); /* before it watches again */
	interest_watch(c, EVENT_STORED);
	interest_watch(c, EVENT_REMOVED);
}

/* Sets the exact number as of now. */
static void count_set(struct consumer *c, uint64_t n)
{
	ASSERT(!c->count.is_reading && !c->count.is_walking);
	c->count.num_pending = n;
	c->count.is_known = true;
	c->count.stored_seen = c->filter_set->stored;
	c->count.removed_seen = c->filter_set->removed;
}

/* ---- counting ---- */

/* Resumes deliveries that waited for the first count, whatever its result. */
static void first_count_done(struct consumer *c)
{
	if (!c->count.is_first) return;
	c->count.is_first = false;
	if (c->leader.waiting_count == 0) return;
	consumer_mark_dirty(c);
	consumer_wake(c);
}

static void count_finish(struct consumer *c, bool known, uint64_t n)
{
	c->count.is_reading = false;
	first_count_done(c);
	if (c->count.is_unannounced) consumer_renew(c);
	c->count.is_unannounced = c->count.is_known = false;
	c->count.num_pending = n;
	if (known) count_set(c, n);
	struct list now;
	list_init(&now);
	list_splice_back(&now, &c->count.waiters);
	for (struct list *node; (node = list_pop_front(&now)) != NULL;) {
		struct num_pending_waiter *w = CONTAINER_OF(node, struct num_pending_waiter, link);
		w->done(w, c);
	}
}

static uint64_t block_end(uint64_t seq) { return seq | (STREAM_BLOCK_SEQS - 1); }

static void count_add_read(struct consumer *c, const struct stream_read *r)
{
	uint64_t end = block_end(c->count.from);
	for (uint32_t i = 0; i < r->count && r->msgs[i].seq <= end; i++) c->count.found++;
	c->count.next = r->next;
}

static void count_read_done(struct stream_read *r);
static void count_step(struct fair_step *step);

/* Continues to count in the index. Returns true with the number in *n when it is complete. A follower has no turns
 * for this, so it counts in one step. */
static bool count_index(struct consumer *c, uint64_t *n)
{
	ASSERT(!c->count.is_reading && !c->count.is_known);
	struct step_share *share = stream_step_share(c->set->stream);
	const uint64_t allowed = c->set->leading ? step_share_allowance(share) : UINT64_MAX;
	uint64_t work = allowed;
	c->count.is_walking = !stream_count_more(c->set->stream, &c->count.counter, &work);
	step_share_spend(share, allowed - work);
	if (c->count.is_walking) {
		consumer_watch(c);
		c->count.step.run = count_step;
		fair_step_queue(share, &c->count.step);
		return false;
	}
	uint64_t all = c->count.besides + c->count.found + c->count.counter.n,
		 less = c->count.delivered + c->count.removed;
	stream_count_end(&c->count.counter);
	*n = all - u64_min(all, less);
	return true;
}

static void count_step(struct fair_step *step)
{
	struct consumer *c = CONTAINER_OF(step, struct consumer, count.step);
	uint64_t n = 0;
	ASSERT(c->count.is_walking);
	if (!count_index(c, &n)) return;
	consumer_mark_dirty(c);
	consumer_wake(c);
	count_finish(c, true, n);
}

/* Continues from count.next. Returns true with the number in *n when it is complete. */
static bool count_first_block(struct consumer *c, uint64_t *n)
{
	struct stream *s = c->set->stream;
	uint64_t end = block_end(c->count.from);
	enum err e = OK;
	ASSERT(!c->count.is_reading && !c->count.is_walking);
	while (e == OK && c->count.next <= end) {
		c->count.read = (struct stream_read) { .done = count_read_done,
			.from = c->count.next,
			.filters = c->filters,
			.filter_count = c->config.filter_count,
			.max_msgs = COUNT_MSGS,
			.max_bytes = COUNT_BYTES };
		e = stream_read_now(s, &c->count.read);
		if (e != OK) break;
		count_add_read(c, &c->count.read);
		stream_read_release(&c->count.read);
	}
	if (e == ERR_AGAIN) {
		c->count.next = u64_max(c->count.next, c->count.read.next);
		if (c->count.next <= end) {
			c->count.read.from = c->count.next;
			c->count.is_reading = true;
			consumer_watch(c);
			stream_read_start(s, &c->count.read);
			return false;
		}
	}
	return count_index(c, n);
}

static void count_read_done(struct stream_read *r)
{
	struct consumer *c = CONTAINER_OF(r, struct consumer, count.read);
	uint64_t n = 0;
	enum err e = r->result;
	ASSERT(c->count.is_reading && !c->count.is_walking && !c->count.is_known);
	c->count.is_reading = false;
	if (e == OK) {
		count_add_read(c, r);
	} else if (e == ERR_NOT_FOUND) {
		c->count.next = block_end(c->count.from) + 1;
	}
	stream_read_release(r);
	if (e != OK && e != ERR_NOT_FOUND) {
		stream_count_end(&c->count.counter);
		count_finish(c, false, c->count.num_pending);
	} else if (count_first_block(c, &n)) {
		count_finish(c, true, n);
	}
}

static void count_stop(struct consumer *c)
{
	if (c->count.is_reading) stream_read_cancel(&c->count.read);
	if (c->count.is_reading || c->count.is_walking) {
		stream_count_end(&c->count.counter);
		first_count_done(c);
	}
	fair_step_cancel(&c->count.step);
	c->count.is_reading = c->count.is_walking = false;
}

static void count_start(struct consumer *c)
{
	uint64_t from = u64_max(c->leader.sent_sseq + 1, consumer_first_new_seq(c)), n = 0;
	uint64_t last = seq_set_count(&c->applied.last_per_subject, c->leader.sent_sseq + 1);
	struct stream_state state;
	c->count.from = c->count.next = from;
	c->count.sent_sseq = c->leader.sent_sseq;
	c->count.found = c->count.removed = 0;
	const uint64_t unmatched =
		u64_max(c->leader.sent_sseq, u64_min(c->applied.ahead.unmatched_sseq, consumer_highest_taken(c)));
	c->count.delivered = consumer_taken_count_after(c, unmatched);
	c->count.has_taken = unmatched > c->leader.sent_sseq;
	c->count.besides = last;
	stream_state(c->set->stream, &state);
	c->count.is_ahead = c->leader.sent_sseq > state.last_seq;
	enum err e = stream_count_begin(c->set->stream, &c->count.counter, c->filters, c->config.filter_count, from);
	c->count.num_pending = c->count.counter.bound + last; /* an upper bound until the count is complete */
	if (e == OK ? count_index(c, &n) : count_first_block(c, &n)) {
		count_set(c, n);
		c->count.is_first = false;
		if (list_is_empty(&c->count.waiters)) c->count.is_unannounced = false; /* else count_finish follows */
	}
}

uint64_t consumer_num_pending(struct consumer *c)
{
	consumer_count_catch_up(c);
	if (!c->count.is_known && !c->count.is_reading && !c->count.is_walking) count_start(c);
	return c->count.num_pending;
}

bool consumer_is_counted(struct consumer *c)
{
	(void)consumer_num_pending(c);
	return c->count.is_known;
}

bool consumer_awaits_count(struct consumer *c)
{
	return c->count.is_first && !consumer_is_counted(c) && (c->count.is_reading || c->count.is_walking);
}

void consumer_when_counted(struct consumer *c, struct num_pending_waiter *w)
{
	list_push_back(&c->count.waiters, &w->link);
}

/* Runs while a record is applied, so it does not count: the end of the turn does, if a request waits. */
void consumer_pending_changed(struct consumer *c)
{
	count_stop(c);
	c->count.is_known = c->count.has_taken = false;
	c->replay.due_ns = 0; /* the message may have been removed */
	if (list_is_empty(&c->count.waiters)) return;
	consumer_mark_dirty(c);
	consumer_wake(c);
}

void consumer_count_turn(struct consumer *c)
{
	if (!list_is_empty(&c->count.waiters) && !c->count.is_reading && !c->count.is_walking && consumer_is_counted(c))
		count_finish(c, true, c->count.num_pending);
}

/* ---- changes during a count ---- */

void consumer_count_stored(struct consumer *c, uint64_t seq, struct slice subject)
{
	if (!c->count.is_walking) return;
	c->count.num_pending++; /* the upper bound */
	c->count.found += stream_count_is_past(c->set->stream, &c->count.counter, seq, subject);
}

void consumer_count_removed(struct consumer *c, uint64_t seq, struct slice subject)
{
	if (!c->count.is_walking || seq <= c->count.sent_sseq || !consumer_will_deliver(c, seq, subject)) return;
	bool is_counted = seq < consumer_first_new_seq(c) ||
			  stream_count_is_past(c->set->stream, &c->count.counter, seq, subject);
	if (!consumer_has_taken(c, seq)) {
		c->count.removed += is_counted;
	} else if (!is_counted) {
		c->count.delivered--; /* compensates: its delivery was subtracted, but it was never counted */
	}
}

void consumer_count_end(struct consumer *c, bool is_deleted)
{
	count_stop(c);
	c->count.is_known = false;
	for (struct list *node; (node = list_pop_front(&c->count.waiters)) != NULL;) {
		struct num_pending_waiter *w = CONTAINER_OF(node, struct num_pending_waiter, link);
		w->done(w, is_deleted ? NULL : c);
	}
}

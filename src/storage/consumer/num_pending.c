/* SPDX-License-Identifier: Apache-2.0 */
/* Counts the messages that a consumer still has to deliver (num_pending). The index counts whole blocks, in as many
 * steps as that takes. In the block of the consumer's position, messages must be read if subjects share the block:
 * from memory, or from disk. Requests for the number wait until it is complete.
 *
 *   total = last_per_subject (count_besides) + read in the first block (count_found) + by the index (counter.n)
 *   num_pending = total - messages that were delivered or removed since the count began */
#include "consumer_internal.h"

enum { COUNT_MSGS = 256, COUNT_BYTES = 256 * 1024 };

/* ---- changes since the count ---- */

/* A consumer that does not watch the stream learns of new messages from its filter set. If messages above its position
 * were removed meanwhile, or it starts at a sequence that the stream has only reached since, it counts again. */
void consumer_count_catch_up(struct consumer *c)
{
	const struct filter_set *f = c->filter_set;
	if (!c->num_pending_known) return;
	ASSERT(c->stored_seen <= f->stored && c->removed_seen <= f->removed);
	bool is_watching = list_is_linked(&c->link_by_event[EVENT_REMOVED]);
	bool missed_any = !is_watching && f->removed != c->removed_seen && f->removed_max_seq > c->sent_sseq;
	if (missed_any || (c->is_ahead && f->stored != c->stored_seen)) c->num_pending_known = false;
	c->num_pending += f->stored - c->stored_seen;
	c->stored_seen = f->stored;
	c->removed_seen = f->removed;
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
	ASSERT(!c->counting && !c->walking);
	c->num_pending = n;
	c->num_pending_known = true;
	c->stored_seen = c->filter_set->stored;
	c->removed_seen = c->filter_set->removed;
}

/* ---- counting ---- */

/* Resumes deliveries that waited for the first count, whatever its result. */
static void first_count_done(struct consumer *c)
{
	if (!c->is_first_count) return;
	c->is_first_count = false;
	if (c->waiting_count == 0) return;
	consumer_mark_dirty(c);
	consumer_wake(c);
}

static void count_finish(struct consumer *c, bool known, uint64_t n)
{
	c->counting = false;
	first_count_done(c);
	if (c->is_unannounced) consumer_renew(c);
	c->is_unannounced = c->num_pending_known = false;
	c->num_pending = n;
	if (known) count_set(c, n);
	struct list now;
	list_init(&now);
	list_splice_back(&now, &c->num_pending_waiters);
	for (struct list *node; (node = list_pop_front(&now)) != NULL;) {
		struct num_pending_waiter *w = CONTAINER_OF(node, struct num_pending_waiter, link);
		w->done(w, c);
	}
}

static uint64_t block_end(uint64_t seq) { return seq | (STREAM_BLOCK_SEQS - 1); }

static void count_add_read(struct consumer *c, const struct stream_read *r)
{
	uint64_t end = block_end(c->count_from);
	for (uint32_t i = 0; i < r->count && r->msgs[i].seq <= end; i++) c->count_found++;
	c->count_next = r->next;
}

static void count_read_done(struct stream_read *r);
static void count_step(struct fair_step *step);

/* Continues to count in the index. Returns true with the number in *n when it is complete. A follower has no turns
 * for this, so it counts in one step. */
static bool count_index(struct consumer *c, uint64_t *n)
{
	ASSERT(!c->counting && !c->num_pending_known);
	struct step_share *share = stream_step_share(c->set->stream);
	const uint64_t allowed = c->set->leading ? step_share_allowance(share) : UINT64_MAX;
	uint64_t work = allowed;
	c->walking = !stream_count_more(c->set->stream, &c->counter, &work);
	step_share_spend(share, allowed - work);
	if (c->walking) {
		consumer_watch(c);
		c->count_step.run = count_step;
		fair_step_queue(share, &c->count_step);
		return false;
	}
	uint64_t all = c->count_besides + c->count_found + c->counter.n, less = c->count_delivered + c->count_removed;
	stream_count_end(&c->counter);
	*n = all - u64_min(all, less);
	return true;
}

static void count_step(struct fair_step *step)
{
	struct consumer *c = CONTAINER_OF(step, struct consumer, count_step);
	uint64_t n = 0;
	ASSERT(c->walking);
	if (!count_index(c, &n)) return;
	consumer_mark_dirty(c);
	consumer_wake(c);
	count_finish(c, true, n);
}

/* Continues from count_next. Returns true with the number in *n when it is complete. */
static bool count_first_block(struct consumer *c, uint64_t *n)
{
	struct stream *s = c->set->stream;
	uint64_t end = block_end(c->count_from);
	enum err e = OK;
	ASSERT(!c->counting && !c->walking);
	while (e == OK && c->count_next <= end) {
		c->count_read = (struct stream_read) { .done = count_read_done,
			.from = c->count_next,
			.filters = c->filters,
			.filter_count = c->config.filter_count,
			.max_msgs = COUNT_MSGS,
			.max_bytes = COUNT_BYTES };
		e = stream_read_now(s, &c->count_read);
		if (e != OK) break;
		count_add_read(c, &c->count_read);
		stream_read_release(&c->count_read);
	}
	if (e == ERR_AGAIN) {
		c->count_next = u64_max(c->count_next, c->count_read.next);
		if (c->count_next <= end) {
			c->count_read.from = c->count_next;
			c->counting = true;
			consumer_watch(c);
			stream_read_start(s, &c->count_read);
			return false;
		}
	}
	return count_index(c, n);
}

static void count_read_done(struct stream_read *r)
{
	struct consumer *c = CONTAINER_OF(r, struct consumer, count_read);
	uint64_t n = 0;
	enum err e = r->result;
	ASSERT(c->counting && !c->walking && !c->num_pending_known);
	c->counting = false;
	if (e == OK) {
		count_add_read(c, r);
	} else if (e == ERR_NOT_FOUND) {
		c->count_next = block_end(c->count_from) + 1;
	}
	stream_read_release(r);
	if (e != OK && e != ERR_NOT_FOUND) {
		stream_count_end(&c->counter);
		count_finish(c, false, c->num_pending);
	} else if (count_first_block(c, &n)) {
		count_finish(c, true, n);
	}
}

static void count_stop(struct consumer *c)
{
	if (c->counting) stream_read_cancel(&c->count_read);
	if (c->counting || c->walking) {
		stream_count_end(&c->counter);
		first_count_done(c);
	}
	fair_step_cancel(&c->count_step);
	c->counting = c->walking = false;
}

static void count_start(struct consumer *c)
{
	uint64_t from = u64_max(c->sent_sseq + 1, consumer_first_new_seq(c)), n = 0;
	uint64_t last = seq_set_count(&c->last_per_subject, c->sent_sseq + 1);
	struct stream_state state;
	c->count_from = c->count_next = from;
	c->count_sent_sseq = c->sent_sseq;
	c->count_found = c->count_delivered = c->count_removed = 0;
	c->count_besides = last;
	stream_state(c->set->stream, &state);
	c->is_ahead = c->sent_sseq > state.last_seq;
	enum err e = stream_count_begin(c->set->stream, &c->counter, c->filters, c->config.filter_count, from);
	c->num_pending = c->counter.bound + last; /* an upper bound until the count is complete */
	if (e == OK ? count_index(c, &n) : count_first_block(c, &n)) {
		count_set(c, n);
		c->is_first_count = false;
		if (list_is_empty(&c->num_pending_waiters)) c->is_unannounced = false; /* else count_finish follows */
	}
}

uint64_t consumer_num_pending(struct consumer *c)
{
	consumer_count_catch_up(c);
	if (!c->num_pending_known && !c->counting && !c->walking) count_start(c);
	return c->num_pending;
}

bool consumer_is_counted(struct consumer *c)
{
	(void)consumer_num_pending(c);
	return c->num_pending_known;
}

bool consumer_awaits_count(struct consumer *c)
{
	return c->is_first_count && !consumer_is_counted(c) && (c->counting || c->walking);
}

void consumer_when_counted(struct consumer *c, struct num_pending_waiter *w)
{
	list_push_back(&c->num_pending_waiters, &w->link);
}

/* Runs while a record is applied, so it does not count: the end of the turn does, if a request waits. */
void consumer_pending_changed(struct consumer *c)
{
	count_stop(c);
	c->num_pending_known = false;
	c->replay_due_ns = 0; /* the message may have been removed */
	if (list_is_empty(&c->num_pending_waiters)) return;
	consumer_mark_dirty(c);
	consumer_wake(c);
}

void consumer_count_turn(struct consumer *c)
{
	if (!list_is_empty(&c->num_pending_waiters) && !c->counting && !c->walking && consumer_is_counted(c))
		count_finish(c, true, c->num_pending);
}

/* ---- changes during a count ---- */

void consumer_count_stored(struct consumer *c, uint64_t seq, struct slice subject)
{
	if (!c->walking) return;
	c->num_pending++; /* the upper bound */
	c->count_found += stream_count_is_past(c->set->stream, &c->counter, seq, subject);
}

void consumer_count_removed(struct consumer *c, uint64_t seq, struct slice subject)
{
	if (!c->walking || seq <= c->count_sent_sseq || !consumer_will_deliver(c, seq, subject)) return;
	bool is_counted =
		seq < consumer_first_new_seq(c) || stream_count_is_past(c->set->stream, &c->counter, seq, subject);
	if (seq > c->sent_sseq) {
		c->count_removed += is_counted;
	} else if (!is_counted) {
		c->count_delivered--; /* compensates: its delivery was subtracted, but it was never counted */
	}
}

void consumer_count_end(struct consumer *c, bool is_deleted)
{
	count_stop(c);
	c->num_pending_known = false;
	for (struct list *node; (node = list_pop_front(&c->num_pending_waiters)) != NULL;) {
		struct num_pending_waiter *w = CONTAINER_OF(node, struct num_pending_waiter, link);
		w->done(w, is_deleted ? NULL : c);
	}
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Removes messages whose time to live (Nats-TTL) is over, and stores delete markers (subject_delete_marker_ttl).
 *
 *   timer or end of a turn ─> expiries_due ─┐
 *   limits.c: max_age, with markers ────────┴─> expired[] ─by subject─> DROP, or a marker that replaces the subject's rest
 *
 * The leader decides and proposes records; no replica acts on its own clock. One run is in flight at a time, so the
 * number of messages of a subject, on which a marker depends, includes the effect of the run before. */
#include "stream_internal.h"

#include <stdlib.h>

#include "thebes/stream/memory.h"
#include "thebes/wire.h"

enum { RUN_MAX = 1024, PAUSE_MS = 100 }; /* between two runs: messages that expire one by one share a disk write */
enum { TIMER_MAX_S = 600 };              /* the wall clock may be set while the timer runs */

static void expire_fire(struct io_timer *t)
{
	struct stream *s = CONTAINER_OF(t, struct stream, expire.timer);
	if (s->applied) s->applied(s->applied_arg); /* the end of the turn calls expire_run */
}

static void expire_done(struct stream_req *r)
{
	struct stream *s = CONTAINER_OF(r, struct stream, expire.req);
	s->expire.is_running = false;
	if (r->result != OK && s->leading) {
		s->expire.not_before_ns = io_now_ns(s->options.io) + MILLIS(PAUSE_MS);
		io_timer_start(s->options.io, &s->expire.timer, MILLIS(PAUSE_MS));
	}
	if (s->applied && s->leading) s->applied(s->applied_arg);
}

void expire_init(struct stream *s) { s->expire.timer.fire = expire_fire; }

void expire_deinit(struct stream *s)
{
	io_timer_stop(s->options.io, &s->expire.timer);
	mem_free(s->expire.msgs);
	s->expire.msgs = NULL;
}

bool expire_add(struct stream *s, const struct expiry *e)
{
	if (s->expire.is_running || s->expire.count == RUN_MAX) return false;
	if (!s->expire.msgs) s->expire.msgs = mem_alloc(RUN_MAX * sizeof *s->expire.msgs);
	s->expire.msgs[s->expire.count++] = *e;
	return true;
}

static int by_subject_and_seq(const void *a, const void *b)
{
	const struct expiry *x = a, *y = b;
	if (x->subject != y->subject) return x->subject < y->subject ? -1 : 1;
	return x->seq < y->seq ? -1 : x->seq > y->seq;
}

/* Returns true if the messages are all that the subject has, and the newest one is no marker itself. A marker removes
 * every earlier message of its subject, so an equal count is not enough: a new value may have evicted an expired one,
 * or do so when it is applied. Without disk space there are no markers, because messages must expire to make some. */
static bool needs_marker(const struct stream *s, struct slice subject, const struct expiry *msgs, size_t n)
{
	const struct seq_index *ix = &s->machine.seqs;
	uint64_t count;
	if (s->machine.config.subject_delete_marker_ttl_ns == 0 || s->is_out_of_space) return false;
	if (stream_inflight_subject(s, subject, &count) > ix->last_seq) return false;
	for (size_t i = 0; i < n; i++)
		if (!seq_index_is_live(ix, msgs[i].seq)) return false;
	return count == n && !msgs[n - 1].is_marker;
}

/* Stores a marker. When it is applied, it removes all older messages of its subject. */
static enum err marker_store(struct stream *s, struct slice subject)
{
	struct buf header = { 0 }, ttl = { 0 };
	duration_print(&ttl, s->machine.config.subject_delete_marker_ttl_ns / (int64_t)NS_PER_S * (int64_t)NS_PER_S);
	(void)header_append(&header, SLICE("Nats-Marker-Reason"), SLICE("MaxAge"));
	(void)header_append(&header, SLICE("Nats-TTL"), buf_slice(&ttl));
	(void)header_append(&header, SLICE("Nats-Rollup"), SLICE("sub"));
	struct stream_publish m = { .subject = subject, .header = buf_slice(&header), .rollup = STREAM_ROLLUP_SUBJECT };
	uint64_t seq;
	enum err e = s->store_marker ? s->store_marker(s->store_marker_arg, &m) : stream_propose_msg(s, &m, NULL, &seq);
	buf_deinit(&header);
	buf_deinit(&ttl);
	return e;
}

struct expire_drop {
	struct buf payload;
	uint64_t msgs, bytes;
	uint64_t dead_letters; /* that the whole run adds */
};

static enum err expire_propose_drop(struct stream *s, struct expire_drop *d)
{
	enum err e = ERR_FULL;
	if (d->msgs == 0) return OK;
	if (stream_reserve_for_drop(s, d->payload.n))
		e = stream_propose_drop(s, buf_slice(&d->payload), limits_drop_flags(s), d->msgs, d->bytes, NULL);
	buf_clear(&d->payload);
	drop_begin(&d->payload, 0);
	d->msgs = d->bytes = 0;
	return e;
}

enum { EXPIRY_DROP_BYTES_MAX = 48 * 1024 };

static enum err expire_subject(struct stream *s, const struct expiry *msgs, size_t n, struct expire_drop *d)
{
	const struct subject_entry *e = subjects_by_id(&s->machine.subjects, msgs[0].subject);
	if (!e) return OK;
	struct buf subject = { 0 }; /* a proposal may apply records that free the entry */
	enum err result = OK;
	buf_append_slice(&subject, subjects_name(&s->machine.subjects, e));
	bool has_marker = needs_marker(s, buf_slice(&subject), msgs, n);
	if (!has_marker ||
		dead_letters_expiry_flag(s)) { /* a marker removes the messages, but leaves no dead letters */
		for (size_t i = 0; result == OK && i < n; i++) {
			drop_add(&d->payload, msgs[i].seq, msgs[i].bytes, buf_slice(&subject));
			d->msgs++;
			d->bytes += msgs[i].bytes;
			if (d->payload.n > EXPIRY_DROP_BYTES_MAX) result = expire_propose_drop(s, d);
			d->dead_letters += dead_letters_expiring_count(s, msgs[i].seq, buf_slice(&subject));
			if (d->dead_letters < DEAD_EXPIRING_MAX || i + 1 == n) continue;
			(void)expire_propose_drop(s, d);
			result = ERR_FULL; /* a later run removes the rest */
		}
	}
	if (has_marker && result == OK && dead_letters_expiry_flag(s)) result = expire_propose_drop(s, d);
	if (has_marker && result == OK) result = marker_store(s, buf_slice(&subject));
	buf_deinit(&subject);
	return result;
}

void expire_propose(struct stream *s)
{
	size_t count = s->expire.count;
	struct expiry *msgs = s->expire.msgs;
	struct expire_drop d = { 0 };
	enum err e = OK;
	if (count == 0) return;
	s->expire.count = 0;
	s->expire.is_running = true;
	/* after a full run more messages are due: no pause, or they would expire more slowly than they can arrive */
	s->expire.not_before_ns = io_now_ns(s->options.io) + (count < RUN_MAX ? MILLIS(PAUSE_MS) : 0);
	drop_begin(&d.payload, 0);
	qsort(msgs, count, sizeof *msgs, by_subject_and_seq);
	size_t from = 0;
	for (size_t to; e == OK && from < count && d.dead_letters < DEAD_EXPIRING_MAX; from = to) {
		for (to = from + 1; to < count && msgs[to].subject == msgs[from].subject;) to++;
		e = expire_subject(s, msgs + from, to - from, &d);
	}
	if (e == OK) e = expire_propose_drop(s, &d);
	if (e == OK && from < count) e = ERR_FULL;
	buf_deinit(&d.payload);
	if (e != OK) { /* what was not proposed is still due */
		s->expire.not_before_ns += SECONDS(1);
		limits_reset(s);
	}
	s->expire.req = (struct stream_req) { .done = expire_done };
	stream_sync_inflight(s, &s->expire.req);
}

static int64_t expire_next_ns(const struct stream *s, int64_t now)
{
	return clock_review_next_ns(s, &s->machine.expiries, &s->clock.review.expiries, now);
}

/* Arms the timer, unless it is armed for the same expiry. */
static void expire_sleep(struct stream *s, int64_t at_ns, uint64_t ns)
{
	if (io_timer_is_armed(&s->expire.timer) && s->expire.timer_at_ns == at_ns) return;
	s->expire.timer_at_ns = at_ns;
	io_timer_start(s->options.io, &s->expire.timer, u64_min(u64_max(ns, NS_PER_MS), SECONDS(TIMER_MAX_S)));
}

/* Returns false if all due messages wait for the memory of their dead letters. */
static bool expire_omit_postponed(struct stream *s)
{
	const size_t due_count = s->expire.count;
	if (due_count == 0 || !stream_lacks_dead_letter_memory(s)) return true;

	s->expire.count = 0;
	for (size_t i = 0; i < due_count; i++) {
		const struct expiry x = s->expire.msgs[i];
		const struct subject_entry *e = subjects_by_id(&s->machine.subjects, x.subject);
		if (!e || !dead_letters_postpone_expiry(s, x.seq, subjects_name(&s->machine.subjects, e)))
			s->expire.msgs[s->expire.count++] = x;
	}
	return s->expire.count > 0;
}

void expire_run(struct stream *s)
{
	struct expiries *x = &s->machine.expiries;
	if (!s->leading || s->expire.is_running || x->count == 0 || s->machine.config.is_restoring) return;
	if (s->machine.config.frozen_settings) return;
	if (diag_fault(s->options.diag, FAULT_bug_ttl_ignored)) return;
	int64_t now = io_wall_ns(s->options.io), next_ns = expire_next_ns(s, now);
	uint64_t turn = io_now_ns(s->options.io);
	if (next_ns <= now && turn < s->expire.not_before_ns) {
		expire_sleep(s, next_ns, s->expire.not_before_ns - turn);
		return;
	}
	if (next_ns <= now) {
		if (!s->expire.msgs) s->expire.msgs = mem_alloc(RUN_MAX * sizeof *s->expire.msgs);
		s->expire.count = clock_review_due(s, x, &s->clock.review.expiries, now, s->expire.msgs, RUN_MAX);
		if (!expire_omit_postponed(s)) return;
		expire_propose(s);
		if (s->expire.is_running) return; /* expire_done continues */
		next_ns = expire_next_ns(s, now);
	}
	if (next_ns != EXPIRY_NEVER) expire_sleep(s, next_ns, next_ns > now ? (uint64_t)(next_ns - now) : 0);
}

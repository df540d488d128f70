/* SPDX-License-Identifier: Apache-2.0 */
/* announce — the interest of this side. Each connection follows the table of its account, and sends a line when the count
 * of a queue changes, when a subject gains its first or loses its last sub, or when the guards change. A thousand
 * connections may each lack the whole table, so they write in steps, and only as fast as the other side reads.
 *
 *   IDLE ──a change──> a step is queued ──window full──> waits for on_drain, or for the flush of this turn
 *    ^                   │         ^                        │
 *    └──end of the log───┘         └────────────────────────┘ */
#include "leaf_internal.h"

#define FLUSH_WAIT_NS MILLIS(1)
#define DRAIN_WAIT_NS MILLIS(250) /* a busy connection may make progress without on_drain */
/* The connections of an account share a window for unwritten announcements. */
enum { WINDOW_ACCOUNT_BYTES = 16 * 1024 * 1024, WINDOW_BYTES_MIN = 16 * 1024, WINDOW_BYTES_MAX = 1024 * 1024 };
/* In units of net.work. */
enum { ENTRY_WORK = 2, WRITE_WORK = 100, STEP_WORK_MAX = 2048, CATCH_UP_WORK_MIN = 32, WORK_UNIT_NS = 100 };

/* ---- lines ---- */

bool leaf_can_announce(const struct leaf *l, struct slice subject, struct slice queue)
{
	enum { VERB_AND_COUNT_BYTES = 32 };
	if (slice_has_prefix(subject, SLICE(LOOP_PREFIX))) return subject.n <= LEAF_NAME_BYTES_MAX && queue.n == 0;
	if (!l->other.is_thebes && slice_eq(queue, JOB_SITES_QUEUE)) return false;
	if (subject.n + queue.n > LEAF_LINE_BYTES_MAX - VERB_AND_COUNT_BYTES) {
		diag_warn_seldom(l->leafs->diag,
			"The subscription to \"%.*s\" gets no messages over the leaf connection to %.*s: its subject "
			"and queue are too long",
			SLICE_FMT(slice_first(subject, LOGGED_SUBJECT_BYTES_MAX)),
			SLICE_FMT(buf_slice(&l->other.name)));
		return false;
	}
	return !leaf_keeps_both_ways(l, subject) && leaf_rules_allow_some(&l->receives, subject);
}

static void announce_write(struct leaf *l, const struct leaf_entry *e, uint64_t members, struct slice guards)
{
	enum { MEMBERS_MAX = 999999999, VERB_AND_END_BYTES = 6 };
	uint8_t count[U64_TEXT_MAX + 1] = " ";
	const bool has_count = members && leaf_entry_queue(e).n;
	const size_t count_bytes = has_count ? 1 + wire_u64_print(count + 1, u64_min(members, MEMBERS_MAX)) : 0;

	if (guards.n) leaf_guards_send(l, guards);
	conn_write(&l->conn, members ? SLICE("LS+ ") : SLICE("LS- "));
	conn_write(&l->conn, leaf_entry_key(e));
	if (has_count) conn_write(&l->conn, slice_of(count, count_bytes));
	conn_write(&l->conn, WIRE_CRLF);
	l->announced.unwritten_bytes += 2 * guards.n + VERB_AND_END_BYTES + e->key_bytes + count_bytes;
}

void announce_entry(struct leaf *l, struct leaf_entry *e, bool is_news)
{
	struct leaf_announced *all = &l->announced;
	const struct slice subject = leaf_entry_subject(e), queue = leaf_entry_queue(e);
	const enum leaf_mark before = leaf_cursor_mark(&all->cursor, e);
	uint64_t subs = leaf_table_members(&l->home->table, e, all->view);
	if (subs && !leaf_can_announce(l, subject, queue)) subs = 0;
	const uint64_t members = subs + ack_interests_have(&all->acks, e);
	if (members ? before != LEAF_MARK_NONE && !is_news : before == LEAF_MARK_NONE) return;

	struct buf guards = { 0 };
	if (subs) leaf_guards_print(l, subject, queue, leaf_announces_sub, &guards);
	const enum leaf_mark mark = members == 0 ? LEAF_MARK_NONE : guards.n ? LEAF_MARK_GUARDED : LEAF_MARK_SENT;
	if (mark != before || queue.n || guards.n) announce_write(l, e, members, buf_slice(&guards));
	buf_deinit(&guards);
	leaf_cursor_set_mark(&all->cursor, &l->home->table, e, mark);
}

/* ---- following the table ---- */

/* Returns the limit for announced.unwritten_bytes. Every written byte counts as an announcement, so that a connection
 * whose messages never drain still announces as fast as it writes. */
static size_t announce_window(struct leaf *l)
{
	struct leaf_announced *all = &l->announced;
	all->unwritten_bytes -= u64_min(all->unwritten_bytes, l->conn.written_bytes - all->written_bytes);
	all->unwritten_bytes = size_min(all->unwritten_bytes, conn_pending_bytes_max(&l->conn));
	all->written_bytes = l->conn.written_bytes;

	const size_t share = size_max(WINDOW_ACCOUNT_BYTES / l->home->open_count, WINDOW_BYTES_MIN);
	return u64_min(size_min(share, WINDOW_BYTES_MAX), l->leafs->host.conf->max_pending_bytes / 4 + 1);
}

/* Advances the cursor as far as the window and the work allow, and returns the work done. */
static uint64_t announce_advance(struct leaf *l, size_t window_bytes, uint64_t work_max)
{
	struct leaf_announced *all = &l->announced;
	const uint64_t entry_work = ENTRY_WORK + (l->receives.allow.n + l->receives.deny.n) / RULE_BYTES_EACH_WORK;
	uint64_t work = 0;
	while (announce_is_behind(l) && all->unwritten_bytes < window_bytes && work < work_max) {
		bool is_news;
		struct leaf_entry *e = leaf_cursor_next(&all->cursor, &l->home->table, all->view, &is_news);
		if (e) announce_entry(l, e, is_news);
		work += entry_work;
	}
	return work;
}

static void announce_on_flush_timer(struct io_timer *t)
{
	struct leaf *l = CONTAINER_OF(t, struct leaf, announced.flush_timer);
	fair_step_queue(&l->home->share, &l->announced.step);
}

static void announce_step(struct fair_step *step)
{
	struct leaf *l = CONTAINER_OF(step, struct leaf, announced.step);
	struct leaf_announced *all = &l->announced;
	const size_t window_bytes = announce_window(l), before_bytes = all->unwritten_bytes;
	const uint64_t work = announce_advance(l, window_bytes, STEP_WORK_MAX);
	step_share_spend(
		&l->home->share, (work + (all->unwritten_bytes > before_bytes ? WRITE_WORK : 0)) * WORK_UNIT_NS);

	if (!announce_is_behind(l))
		list_push_back(&l->home->idle, &all->link_by_idle);
	else if (all->unwritten_bytes < window_bytes)
		fair_step_queue(&l->home->share, step);
	else
		io_timer_start(
			l->leafs->io, &all->flush_timer, conn_is_backed_up(&l->conn) ? DRAIN_WAIT_NS : FLUSH_WAIT_NS);
}

void announce_changes(struct leaf_account *a)
{
	for (struct list *first; (first = list_pop_front(&a->idle)) != NULL;)
		fair_step_queue(&a->share, &CONTAINER_OF(first, struct leaf, announced.link_by_idle)->announced.step);
}

void announce_on_drain(struct leaf *l)
{
	if (!io_timer_is_armed(&l->announced.flush_timer)) return;
	io_timer_stop(l->leafs->io, &l->announced.flush_timer);
	fair_step_queue(&l->home->share, &l->announced.step);
}

/* ---- ahead of the steps ---- */

static void announce_if_unsent(void *leaf, struct slice subject, struct slice queue)
{
	struct leaf *l = leaf;
	struct leaf_entry *e = leaf_table_find(&l->home->table, subject, queue);
	if (e) announce_entry(l, e, false);
}

void announce_catch_up(struct leaf *l, struct slice reply)
{
	struct net *net = l->conn.net;
	const uint64_t turn_max = 2 * (uint64_t)NET_TURN_WORK_MAX, left = turn_max - u64_min(net->work, turn_max);
	net->work += announce_advance(l, announce_window(l), u64_max(left, CATCH_UP_WORK_MIN));
	if (reply.n && announce_is_behind(l))
		router_interest_each(&l->home->account->router, reply, announce_if_unsent, l);
}

/* ---- lifecycle ---- */

void announce_again(struct leaf *l)
{
	if (l->is_private) return;
	leaf_cursor_rewind(&l->announced.cursor);
	if (!list_is_linked(&l->announced.link_by_idle)) return; /* its next step is due already */
	list_remove(&l->announced.link_by_idle);
	fair_step_queue(&l->home->share, &l->announced.step);
}

void announce_begin(struct leaf *l)
{
	struct leaf_announced *all = &l->announced;
	all->step.run = announce_step;
	all->flush_timer.fire = announce_on_flush_timer;
	ack_interests_init(&all->acks, io_random_u64(l->leafs->io));
	ack_routes_resume(l); /* first: a worker may send its ack as soon as anything else works again */
	announce_if_unsent(l, l->home->loop_sub.subject, SLICE_NULL);
	fair_step_queue(&l->home->share, &all->step);
}

void announce_end(struct leaf *l)
{
	struct leaf_announced *all = &l->announced;
	fair_step_cancel(&all->step);
	io_timer_stop(l->leafs->io, &all->flush_timer);
	list_remove_if_linked(&all->link_by_idle);
	ack_interests_deinit(&all->acks, &l->home->table);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Connections that wait for a congested queue. If all of them resumed at once, each would add a message, and together
 * they could overflow the queue. So one turn resumes only as many as the room allows.
 *
 *   net.congestions ─> queue ─> accounts, in turn ─> waiting conns, oldest first */
#include "thebes/congestion.h"

#include "conn.h"

#define CONGESTION_CHECK_NS MILLIS(100) /* a queue can stall without any event */
#define PACE_NS_MIN MILLIS(2)
#define PACE_NS_MAX MILLIS(250)
enum { PACE_NS_EACH_BYTE = 125 }; /* 8 MB/s */
#define LINK_WAIT_NS_MAX SECONDS(5)
enum { LINK_WAIT_NS_EACH_BYTE = 10000 }; /* 100 KB/s, which empties the saved input within the usual write deadline */

/* Exists while conns of the account wait for the queue. */
struct waiting_account {
	struct list link;               /* in congestion.accounts */
	struct congestion *queue;       /* borrowed */
	const struct mem_quota *memory; /* only compared: identifies the account */
	struct list waits;              /* of struct conn_wait */
};

struct conn_wait {
	struct list link;                /* in account->waits */
	struct waiting_account *account; /* borrowed */
	struct conn *conn;               /* borrowed: the owner of this struct */
	struct io_timer limit;           /* conn_wait_as_link */
};

static bool congestion_is_stalled(const struct congestion *q) { return q->ops->idle_ns(q) >= CONGESTION_STALL_NS; }

bool congestion_needs_wait(const struct congestion *q)
{
	return q->ops->room_bytes(q) <= 0 && !congestion_is_stalled(q);
}

/* ---- waiting ---- */

static struct waiting_account *waiting_account_get(struct congestion *q, const struct conn *c)
{
	if (!list_is_linked(&q->link_by_net)) {
		list_init(&q->accounts);
		q->granted_bytes = q->ops->drained_bytes(q);
		list_push_back(&c->net->congestions, &q->link_by_net);
	}
	LIST_EACH (at, &q->accounts) {
		struct waiting_account *account = CONTAINER_OF(at, struct waiting_account, link);
		if (account->memory == c->mem_quota.parent) return account;
	}

	struct waiting_account *account = NEW(struct waiting_account);
	account->queue = q;
	account->memory = c->mem_quota.parent;
	list_init(&account->waits);
	list_push_back(&q->accounts, &account->link);
	return account;
}

void conn_cancel_wait(struct conn *c)
{
	if (!c->wait) return;
	struct waiting_account *account = c->wait->account;
	list_remove(&c->wait->link);
	io_timer_stop(c->net->io, &c->wait->limit);
	mem_free(c->wait);
	c->wait = NULL;
	c->net->waiting_count--;
	if (!list_is_empty(&account->waits)) return;

	struct congestion *q = account->queue;
	list_remove(&account->link);
	mem_free(account);
	if (list_is_empty(&q->accounts)) list_remove(&q->link_by_net);
}

bool conn_wait(struct conn *c, struct congestion *q, size_t bytes)
{
	if (c->state != CONN_OPEN || !congestion_needs_wait(q)) return false;
	c->congested_bytes += bytes;
	if (c->congested_bytes < CONGESTION_QUANTUM_BYTES) return true;

	if (c->wait) {
		const struct congestion *current = c->wait->account->queue;
		if (current->ops->room_bytes(current) <= q->ops->room_bytes(q)) return true;
		conn_cancel_wait(c);
	}

	c->wait = NEW(struct conn_wait);
	*c->wait = (struct conn_wait) { .account = waiting_account_get(q, c), .conn = c };
	c->net->waiting_count++;
	list_push_back(&c->wait->account->waits, &c->wait->link);
	conn_pause(c, CONN_PAUSE_CONGESTION);
	return true;
}

static void conn_end_wait(struct conn *c)
{
	c->congested_bytes = 0;
	conn_cancel_wait(c);
	conn_unpause(c, CONN_PAUSE_CONGESTION);
}

static void conn_wait_expired(struct io_timer *t) { conn_end_wait(CONTAINER_OF(t, struct conn_wait, limit)->conn); }

bool conn_wait_as_link(struct conn *c, struct congestion *q, size_t bytes)
{
	if (!conn_wait(c, q, bytes)) return false;
	if (!c->wait || io_timer_is_armed(&c->wait->limit)) return true;

	c->wait->limit.fire = conn_wait_expired;
	io_timer_start(c->net->io, &c->wait->limit,
		u64_min((uint64_t)c->congested_bytes * LINK_WAIT_NS_EACH_BYTE, LINK_WAIT_NS_MAX));
	return true;
}

bool conn_pace(struct conn *c, struct congestion *q, size_t bytes)
{
	if (q->kind == CONGESTION_OF_STREAM || congestion_has_room(q) || !congestion_is_stalled(q)) return false;

	const uint64_t now = io_now_ns(c->net->io);
	const uint64_t owed_ns = u64_max(q->paced_until_ns, now) - now + (uint64_t)bytes * PACE_NS_EACH_BYTE;
	const uint64_t pause_ns = u64_min(owed_ns, PACE_NS_MAX);
	q->paced_until_ns = now + pause_ns;
	if (pause_ns >= PACE_NS_MIN) conn_stall(c, pause_ns);
	return true;
}

/* ---- resuming ---- */

static struct conn *congestion_next_conn(const struct congestion *q)
{
	const struct waiting_account *account = CONTAINER_OF(q->accounts.next, struct waiting_account, link);
	return CONTAINER_OF(account->waits.next, struct conn_wait, link)->conn;
}

static void congestion_resume_next(struct congestion *q)
{
	struct conn *c = congestion_next_conn(q);
	ASSERT(c->wait && c->wait->account->queue == q && c->state == CONN_OPEN);
	list_push_back(&q->accounts, list_pop_front(&q->accounts));
	conn_end_wait(c);
}

/* A conn will probably add its saved input, or as much as before its wait. */
static void congestion_fill_room(struct congestion *q, int64_t room_bytes)
{
	q->granted_bytes = q->ops->drained_bytes(q);
	while (room_bytes > 0 && list_is_linked(&q->link_by_net)) {
		const struct conn *c = congestion_next_conn(q);
		room_bytes -= (int64_t)size_max(c->congested_bytes, c->in_count);
		congestion_resume_next(q);
	}
}

/* A conn resumes without room when the queue has drained twice the bytes for which it waits. */
static void congestion_share_throughput(struct congestion *q)
{
	const int64_t drained_bytes = q->ops->drained_bytes(q);
	while (list_is_linked(&q->link_by_net)) {
		const int64_t price_bytes = 2 * (int64_t)congestion_next_conn(q)->congested_bytes;
		if (drained_bytes - q->granted_bytes < price_bytes) return;
		q->granted_bytes += price_bytes;
		congestion_resume_next(q);
	}
}

void congestion_deinit(struct congestion *q)
{
	while (list_is_linked(&q->link_by_net)) congestion_resume_next(q);
	while (q->watches.next && !list_is_empty(&q->watches))
		congestion_watch_set(CONTAINER_OF(q->watches.next, struct congestion_watch, link), NULL);
}

void net_congestion_timer_fired(struct io_timer *t)
{
	struct net *n = CONTAINER_OF(t, struct net, congestion_timer);
	LIST_EACH_SAFE (at, &n->congestions) {
		struct congestion *q = CONTAINER_OF(at, struct congestion, link_by_net);
		const int64_t room_bytes = q->ops->room_bytes(q);
		if (room_bytes > 0)
			congestion_fill_room(q, room_bytes);
		else if (congestion_is_stalled(q))
			congestion_deinit(q);
		else
			congestion_share_throughput(q);
	}
}

void net_watch_congestions(struct net *n)
{
	bool has_room = false;
	LIST_EACH (at, &n->congestions) {
		const struct congestion *q = CONTAINER_OF(at, struct congestion, link_by_net);
		has_room = has_room || q->ops->room_bytes(q) > 0;
	}
	if (has_room || !io_timer_is_armed(&n->congestion_timer))
		io_timer_start(n->io, &n->congestion_timer, has_room ? 0 : CONGESTION_CHECK_NS);
}

/* ---- senders on other nodes ---- */

void congestion_watch_set(struct congestion_watch *w, struct congestion *q)
{
	if (w->queue == q) return;
	list_remove_if_linked(&w->link);
	w->queue = q;
	if (!q) return;

	if (!q->watches.next) list_init(&q->watches);
	if (list_is_empty(&q->watches)) q->watch_granted_bytes = q->ops->drained_bytes(q);
	list_push_back(&q->watches, &w->link);
}

bool congestion_watch_admit(struct congestion_watch *w, uint64_t bytes)
{
	struct congestion *q = w->queue;
	if (!q) return true;
	const int64_t drained_bytes = q->ops->drained_bytes(q);
	const bool has_share =
		q->watches.next == &w->link && (drained_bytes - q->watch_granted_bytes) / 4 >= (int64_t)bytes;
	if (!has_share && congestion_needs_wait(q)) return false;
	q->watch_granted_bytes = drained_bytes;
	return true;
}

/* ---- the output of a conn as a queue ---- */

struct conn_output_queue {
	struct congestion congestion;
	const struct conn *conn; /* borrowed: the owner of this struct */
	size_t mark_bytes;
};

static const struct conn_output_queue *output_queue_of(const struct congestion *q)
{
	return CONTAINER_OF((uintptr_t)q, struct conn_output_queue, congestion);
}

static int64_t output_queue_room_bytes(const struct congestion *q)
{
	const struct conn_output_queue *output = output_queue_of(q);
	return (int64_t)output->mark_bytes - (int64_t)conn_pending_bytes(output->conn);
}

static uint64_t output_queue_idle_ns(const struct congestion *q) { return conn_idle_ns(output_queue_of(q)->conn); }

static int64_t output_queue_drained_bytes(const struct congestion *q)
{
	const struct conn *c = output_queue_of(q)->conn;
	return (int64_t)(c->written_bytes + conn_pending_bytes_max(c)) - (int64_t)conn_pending_bytes(c);
}

struct congestion *conn_congestion(struct conn *c, size_t mark_bytes)
{
	static const struct congestion_ops ops = { output_queue_room_bytes, output_queue_idle_ns,
		output_queue_drained_bytes };
	ASSERT(c->state == CONN_OPEN);
	if (!c->output_queue) {
		c->output_queue = NEW(struct conn_output_queue);
		*c->output_queue =
			(struct conn_output_queue) { .congestion = { .ops = &ops, .kind = CONGESTION_OF_SITE },
				.conn = c };
	}
	c->output_queue->mark_bytes = mark_bytes;
	return &c->output_queue->congestion;
}

void conn_free_output_queue(struct conn *c)
{
	if (!c->output_queue) return;
	congestion_deinit(&c->output_queue->congestion);
	mem_free(c->output_queue);
	c->output_queue = NULL;
}

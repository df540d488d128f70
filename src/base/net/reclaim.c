/* SPDX-License-Identifier: Apache-2.0 */
/* Pausing input frees no memory while peers do not read, or do not finish their messages. So conns are closed: at once
 * in a flood, else when others have waited for a moment. The account that holds the most gives way, and loses its
 * largest conn. Conns without an account count as one more account. An account within its share loses none. */
#include "conn.h"

struct victim {
	struct conn *conn; /* NULL: there is none */
	size_t account_bytes, bytes;
	enum conn_end why;
};

static void victim_consider(struct victim *v, struct conn *c, size_t bytes, enum conn_end why)
{
	const struct mem_quota *account = c->mem_quota.parent;
	if (bytes == 0 || !account || !mem_quota_is_full(account)) return;
	const size_t account_bytes = account->used_bytes - account->shared_bytes;
	if (account_bytes > v->account_bytes || (account_bytes == v->account_bytes && bytes > v->bytes))
		*v = (struct victim) { .conn = c, .account_bytes = account_bytes, .bytes = bytes, .why = why };
}

static bool conn_has_account(const struct conn *c) { return c->mem_quota.parent && c->mem_quota.parent->is_share; }

/* Many conns with little output each can fill the memory too. They are closed only for the sake of other accounts. */
static bool net_serves_several_accounts(const struct net *n)
{
	const struct mem_quota *first = NULL;
	LIST_EACH (at, &n->conns) {
		const struct conn *c = CONTAINER_OF(at, struct conn, link_by_net);
		if (!conn_has_account(c)) continue;
		if (first && first != c->mem_quota.parent) return true;
		first = c->mem_quota.parent;
	}
	return false;
}

void net_end_slowest(struct net *n, const struct mem_quota *memory)
{
	enum { SEARCH_AGAIN_PARTS = 64 }; /* of the limit; a search for each copy of a message would stop the loop */
	if (memory->used_bytes < n->flood_search_bytes) return;
	const bool is_shared = net_serves_several_accounts(n);
	struct victim v = { 0 };
	LIST_EACH (at, &n->conns) {
		struct conn *c = CONTAINER_OF(at, struct conn, link_by_net);
		const size_t bytes = conn_pending_bytes_max(c);
		const bool is_enough = bytes > CONN_FLUSH_BYTES || (is_shared && conn_has_account(c) && c->out_bytes);
		if (is_enough && !c->delivering_input && conn_is_backed_up(c))
			victim_consider(&v, c, bytes, CONN_END_SLOW);
	}
	if (v.conn)
		conn_end(v.conn, v.why);
	else
		n->flood_search_bytes = memory->used_bytes + memory->limit_bytes / SEARCH_AGAIN_PARTS;
}

static bool conn_is_stuck(const struct conn *c)
{
	return conn_is_backed_up(c) && conn_blocked_ns(c) >= NET_MEMORY_CHECK_NS;
}

static size_t conn_unread_output_bytes(const struct conn *c, bool is_shared)
{
	const size_t bytes = conn_is_backed_up(c) ? conn_pending_bytes_max(c) : 0;
	if (bytes >= NET_RECLAIM_OUTPUT_BYTES_MIN) return bytes;
	return is_shared && conn_has_account(c) && conn_is_stuck(c) ? bytes : 0;
}

/* Looks for output that a peer does not read, and for input that it does not finish although the conn is reading. */
static struct victim net_find_idle_memory(const struct net *n)
{
	const bool is_shared = net_serves_several_accounts(n);
	struct victim v = { 0 };
	LIST_EACH (at, &n->conns) {
		struct conn *c = CONTAINER_OF(at, struct conn, link_by_net);
		victim_consider(&v, c, conn_unread_output_bytes(c, is_shared), CONN_END_SLOW);
		if (c->state == CONN_OPEN && c->paused == 0 && c->in_count >= NET_RECLAIM_INPUT_BYTES_MIN)
			victim_consider(&v, c, c->in_count, CONN_END_MEMORY);
	}
	return v;
}

/* Finds a paused conn only if unfinished messages use most of the memory, because then waiting does not help. */
static struct victim net_find_unfinished_input(const struct net *n, const struct mem_quota *memory)
{
	struct victim v = { 0 };
	size_t all = 0;
	while (memory->parent) memory = memory->parent;
	LIST_EACH (at, &n->memory_blocked) {
		struct conn *c = CONTAINER_OF(at, struct conn, link_by_memory_blocked);
		all += c->in_count;
		victim_consider(&v, c, c->in_count, CONN_END_MEMORY);
	}
	return all >= memory->used_bytes / 2 ? v : (struct victim) { 0 };
}

/* Nobody is paused, so a healthy client may have much output. Streams of the account still refuse messages from routes. */
static void net_end_stuck(struct net *n)
{
	const bool is_shared = net_serves_several_accounts(n);
	struct victim v = { 0 };
	LIST_EACH (at, &n->conns) {
		struct conn *c = CONTAINER_OF(at, struct conn, link_by_net);
		if (conn_has_account(c) && conn_is_stuck(c))
			victim_consider(&v, c, conn_unread_output_bytes(c, is_shared), CONN_END_SLOW);
	}
	if (!v.conn) return;
	conn_end(v.conn, v.why);
	io_timer_start(n->io, &n->memory_timer, NET_MEMORY_CHECK_NS / 10);
}

/* Publishers were not read for a while, so healthy clients have read their output by now. Closes one conn each time,
 * until there is memory again. */
void net_memory_timer_fired(struct io_timer *t)
{
	struct net *n = CONTAINER_OF(t, struct net, memory_timer);
	struct list *first = list_first(&n->memory_blocked);
	if (!first) {
		net_end_stuck(n);
		return;
	}
	const struct conn *oldest = CONTAINER_OF(first, struct conn, link_by_memory_blocked);
	uint64_t due = oldest->memory_deadline_ns - CONN_MEMORY_WAIT_NS_MAX + NET_MEMORY_CHECK_NS,
		 now = io_now_ns(n->io);
	if (due > now) {
		io_timer_start(n->io, t, due - now);
		return;
	}
	struct victim v = net_find_idle_memory(n);
	if (!v.conn) v = net_find_unfinished_input(n, &oldest->mem_quota);
	if (v.conn) conn_end(v.conn, v.why);
	io_timer_start(n->io, t, v.conn ? NET_MEMORY_CHECK_NS / 10 : NET_MEMORY_CHECK_NS);
}

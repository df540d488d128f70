/* SPDX-License-Identifier: Apache-2.0 */
/* State shared by the conns of one loop: the dirty list, which turns many messages into one write a turn; the queue
 * of conns that wait for memory, oldest first; and the scratch buffer for reads. */
#include "chunk.h"
#include "conn.h"
#include "tls.h"
#include "websocket.h"

static void net_timer_fired(struct io_timer *t);

void net_init(struct net *n, struct io *io, struct diag *diag, uint64_t write_deadline_ns)
{
	*n = (struct net) {
		.io = io, .diag = diag, .write_deadline_ns = write_deadline_ns, .flush_bytes_max = CONN_FLUSH_BYTES
	};
	list_init(&n->conns);
	list_init(&n->dirty);
	list_init(&n->blocked);
	list_init(&n->memory_blocked);
	list_init(&n->congestions);
	list_init(&n->input.accounts);
	n->input.timer.fire = admission_timer_fired;
	n->timer.fire = net_timer_fired;
	n->blocked_timer.fire = net_blocked_timer_fired;
	n->congestion_timer.fire = net_congestion_timer_fired;
	n->memory_timer.fire = net_memory_timer_fired;
	n->trim.fire = chunk_trim;
	list_init(&n->lingering);
	list_init(&n->idle_channels);
	list_init(&n->staples);
	n->linger_timer.fire = net_linger_timer_fired;
	lifo_init(&n->handshakes.waiting);
	n->handshakes.timer.fire = tls_queue_timer_fired;
	n->recheck.timer.fire = tls_recheck_timer_fired;
	n->refusals.timer.fire = tls_refusals_timer_fired;
	n->scratch = mem_alloc(NET_SCRATCH_HEAD + NET_SCRATCH_BYTES);
}

void net_deinit(struct net *n)
{
	if (!n->io) return;
	ASSERT(n->conn_count == 0 && n->lingering_count == 0 && n->dial_count == 0);
	ASSERT(list_is_empty(&n->congestions) && list_is_empty(&n->input.accounts));
	ASSERT(n->input.saved_bytes == 0 && n->input.reserved_bytes == 0);
	io_timer_stop(n->io, &n->input.timer);
	io_timer_stop(n->io, &n->timer);
	io_timer_stop(n->io, &n->blocked_timer);
	io_timer_stop(n->io, &n->congestion_timer);
	io_timer_stop(n->io, &n->memory_timer);
	io_timer_stop(n->io, &n->trim);
	io_timer_stop(n->io, &n->linger_timer);
	io_timer_stop(n->io, &n->handshakes.timer);
	io_timer_stop(n->io, &n->recheck.timer);
	io_timer_stop(n->io, &n->refusals.timer);
	auto_threads_free(n->auto_threads);
	chunk_drop_spares(n);
	mem_free(n->scratch);
	mem_free(n->scratch_tls);
	websocket_deflater_free(n->deflater);
	*n = (struct net) { 0 };
}

/* Returns true if all output has to be written in this turn. */
static bool net_flushes_all(struct net *n)
{
	enum { BUSY_TURNS_EACH = 3 };
	n->busy_turns = n->yielding_count ? n->busy_turns + 1 : 0;
	return n->busy_turns == 0 || n->busy_turns % BUSY_TURNS_EACH == 1;
}

void net_turn_end(struct net *n)
{
	struct list *link;
	bool flushes_all = net_flushes_all(n);
	n->work = n->input_ns = 0;
	n->handshakes.spent_ns = 0;
	n->flood_search_bytes = 0;
	while (flushes_all && (link = list_pop_front(&n->dirty)) != NULL) {
		struct conn *c = CONTAINER_OF(link, struct conn, link_by_dirty);
		if (c->is_due_to_move) auto_threads_move(c);
		conn_flush(c);
	}
	LIST_EACH_SAFE (at, &n->memory_blocked) {
		struct conn *c = CONTAINER_OF(at, struct conn, link_by_memory_blocked);
		if (!mem_quota_is_full(&c->mem_quota)) conn_unblock(c);
	}
	if (n->input.waiting_count) admission_grant_waiting(n);
	if (!list_is_empty(&n->congestions)) net_watch_congestions(n);
}

void net_abort_flushing(struct net *n)
{
	LIST_EACH (at, &n->conns) {
		struct conn *c = CONTAINER_OF(at, struct conn, link_by_net);
		if (c->state == CONN_FLUSHING) conn_close(c);
	}
}

void net_watch(struct net *n, uint64_t deadline_ns)
{
	if (io_timer_is_armed(&n->timer)) return;
	uint64_t now = io_now_ns(n->io);
	io_timer_start(n->io, &n->timer, deadline_ns > now ? deadline_ns - now : 0);
}

/* Closes waiting conns with a large unfinished operation: other conns need that memory to make progress. */
static void net_end_memory_blocked(struct net *n, uint64_t now)
{
	struct list *link;
	while ((link = list_first(&n->memory_blocked)) != NULL) {
		struct conn *c = CONTAINER_OF(link, struct conn, link_by_memory_blocked);
		if (c->memory_deadline_ns > now) break;
		if (c->in_count > NET_SCRATCH_HEAD) {
			conn_end(c, CONN_END_MEMORY);
			continue;
		}
		c->memory_deadline_ns = now + CONN_MEMORY_WAIT_NS_MAX;
		list_remove(link);
		list_push_back(&n->memory_blocked, link);
	}
}

void net_limit_writes(struct net *n, uint64_t pending_bytes_max, const struct mem_quota *memory)
{
	n->memory = memory;

	/* A write that is in flight keeps its memory even when its conn is closed. */
	size_t by_memory = memory->limit_bytes ? size_max(memory->limit_bytes / 256, CONN_FLUSH_BYTES) : SIZE_MAX;
	n->flush_bytes_max = size_min(size_max(pending_bytes_max / 4, 1), by_memory);
}

static void net_timer_fired(struct io_timer *t)
{
	struct net *n = CONTAINER_OF(t, struct net, timer);
	net_end_memory_blocked(n, io_now_ns(n->io));
	struct list *link = list_first(&n->memory_blocked);
	if (link) net_watch(n, CONTAINER_OF(link, struct conn, link_by_memory_blocked)->memory_deadline_ns);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* `io_threads: auto`. An I/O thread takes work off a saturated loop, but adds two wake-ups to each request and each
 * reply. So conns open on the loop, and the load of each window decides about the next one (decision 9):
 *
 *   loop saturated, a core idle, threads not full   conns move when their cost reaches a threshold
 *   loop and threads together mostly idle           all conns return
 *   otherwise                                       only idle conns return
 *
 * The busiest conns reach the threshold first, so none are sorted or even visited. It starts high, with one move for
 * each thread, and falls in every window in which too few conns reach it. The moves stop once the loop has time. */
#include "auto_threads.h"

#include "conn.h"
#include "tls.h"

#define ALMOST_A_CORE 0.75
#define CALM_CORES 0.5 /* far below saturation, so that the load that returns does not move out again */

enum {
	CORES_KEPT = 2,       /* for the loop, and for the threads of the store */
	BUDGET_SHARE = 8,     /* of the memory budget: for the threads, and again for their conns */
	COST_STEP = 8,        /* by which the threshold falls */
	RECALLS_MAX = 1024,   /* in a window */
	RANDOM_THREADS = 2,   /* with the failpoint, */
	RANDOM_TRANSFERS = 4, /* which moves a conn after about so many transfers */
};

/* ---- limits ---- */

static double cores_allowed(const struct io_load *load, double cores_max)
{
	return cores_max > 0 && cores_max < load->allowed_cores ? cores_max : load->allowed_cores;
}

static unsigned threads_allowed(const struct io_load *load, double cores_max)
{
	const unsigned cores = (unsigned)cores_allowed(load, cores_max);
	return cores > CORES_KEPT ? (unsigned)size_min(cores - CORES_KEPT, AUTO_THREADS_MAX) : 0;
}

unsigned net_threads_wanted(const struct io_load *load, double cores_max)
{
	const double unused_cores = cores_allowed(load, cores_max) - load->process_cores;
	const double idle_cores = unused_cores < load->idle_cores ? unused_cores : load->idle_cores;
	if (load->loop_cores < IO_LOAD_SATURATED_CORES || idle_cores < 1 - ALMOST_A_CORE) return 0;

	const unsigned cores = (unsigned)(load->thread_cores + idle_cores + 1 - ALMOST_A_CORE);
	return (unsigned)size_min(cores, threads_allowed(load, cores_max));
}

/* Returns how many things of this size fit into one share of the budget. */
static size_t auto_threads_afford(const struct auto_threads *a, size_t bytes)
{
	const size_t limit_bytes = a->memory.parent->limit_bytes;
	return limit_bytes ? limit_bytes / BUDGET_SHARE / bytes : SIZE_MAX;
}

/* Charges the upper bound, not the bytes that were read ahead. Those belong to paused conns, so a budget that they had
 * filled would never resume them. */
static void auto_threads_charge(struct auto_threads *a)
{
	const size_t conn_count = a->conn_count + a->moves_left;
	mem_quota_release(&a->memory, a->memory.used_bytes);
	mem_quota_charge_unchecked(
		&a->memory, (size_t)a->thread_count * IO_THREAD_BYTES_MAX + conn_count * IO_THREAD_STREAM_BYTES);
}

/* ---- moves ---- */

static bool auto_threads_are_random(const struct net *n)
{
	return diag_fault(n->diag, FAULT_connections_move_at_random);
}

static void auto_threads_offload(struct auto_threads *a, struct conn *c)
{
	c->is_offloaded = c->tls ? tls_offload(c) : io_stream_offload(c->stream, NULL, NULL);
	if (!c->is_offloaded) return;

	list_push_back(&a->conns, &c->link_by_auto_threads);
	a->conn_count++;
	diag_count(a->net->diag, COUNTER_conns_moved_to_threads);
}

static void auto_threads_recall(struct conn *c)
{
	if (c->state == CONN_OPEN && (!c->tls || conn_is_secure(c))) io_stream_recall(c->stream);
}

void auto_threads_on_transfer(struct conn *c, size_t bytes)
{
	struct auto_threads *a = c->net->auto_threads;
	bool is_due = false;
	if (auto_threads_are_random(a->net)) {
		is_due = io_random_u64(a->net->io) % RANDOM_TRANSFERS == 0;
	} else if (!io_timer_is_armed(&a->timer)) {
		io_timer_start(a->net->io, &a->timer, AUTO_THREADS_WINDOW_NS);
	} else if (a->cost_min || c->is_offloaded) {
		c->io_cost = (uint32_t)size_min(c->io_cost + bytes + AUTO_THREADS_CALL_COST, AUTO_THREADS_COST_HIGH);
		is_due = !c->is_offloaded && a->moves_left && c->io_cost >= a->cost_min;
	}
	if (!is_due || c->is_due_to_move || c->state != CONN_OPEN) return;

	c->is_due_to_move = true;
	conn_mark_dirty(c);
}

void auto_threads_move(struct conn *c)
{
	struct auto_threads *a = c->net->auto_threads;
	if (c->writing) return; /* it stays due until on_drain */
	c->is_due_to_move = false;
	if (c->state != CONN_OPEN || c->broken) return;

	if (c->is_offloaded) {
		auto_threads_recall(c);
	} else if (auto_threads_are_random(a->net)) {
		auto_threads_offload(a, c);
	} else if (a->moves_left) {
		auto_threads_offload(a, c);
		a->moves_left -= c->is_offloaded;
	}
}

void auto_threads_leave(struct conn *c)
{
	if (!list_is_linked(&c->link_by_auto_threads)) return;
	list_remove(&c->link_by_auto_threads);
	c->net->auto_threads->conn_count--;
}

void auto_threads_on_return(void *conn)
{
	struct conn *c = conn;
	ASSERT(c->is_offloaded && !c->writing);
	auto_threads_leave(c);
	c->is_offloaded = c->is_due_to_move = false;
	c->io_cost = 0;
	diag_count(c->net->diag, COUNTER_conns_moved_to_loop);
	if (c->tls && tls_is_lent(c->tls)) tls_on_return(c);
}

/* ---- the end of a window ---- */

/* Returns true if there are threads with time for further conns. */
static bool auto_threads_provide(struct auto_threads *a, const struct io_load *load)
{
	const unsigned wanted =
		(unsigned)size_min(net_threads_wanted(load, a->cores_max), auto_threads_afford(a, IO_THREAD_BYTES_MAX));
	if (wanted > a->thread_count) {
		const enum err e = io_threads_use(a->net->io, wanted);
		a->thread_count = e == OK ? wanted : (unsigned)size_min(io_load(a->net->io).thread_count, wanted);
		if (e != OK)
			diag_warn_seldom(a->net->diag,
				"the event loop is saturated, but only %u of %u I/O threads could be started: %s; "
				"raise "
				"the limits of the process",
				a->thread_count, wanted, e == ERR_BUSY ? "too many threads" : err_text(e));
	}
	return wanted > 0 && load->thread_cores < ALMOST_A_CORE * a->thread_count;
}

/* Sets the threshold and the number of moves for the next window. Together they move about the same work each time. */
static void auto_threads_plan_moves(struct auto_threads *a)
{
	if (a->cost_min == 0)
		a->cost_min = AUTO_THREADS_COST_HIGH;
	else if (a->moves_left)
		a->cost_min = (uint32_t)size_max(a->cost_min / COST_STEP, AUTO_THREADS_COST_LOW);

	const size_t conn_count_max = auto_threads_afford(a, IO_THREAD_STREAM_BYTES);
	a->moves_left = size_min((size_t)a->thread_count * (AUTO_THREADS_COST_HIGH / a->cost_min),
		conn_count_max - size_min(a->conn_count, conn_count_max));
}

/* Visits the conns in turns. A recall that fails is repeated at the next visit. */
static void auto_threads_recall_some(struct auto_threads *a, bool recalls_busy)
{
	for (size_t left = size_min(a->conn_count, RECALLS_MAX); left > 0; left--) {
		struct conn *c = CONTAINER_OF(list_pop_front(&a->conns), struct conn, link_by_auto_threads);
		list_push_back(&a->conns, &c->link_by_auto_threads);
		if (recalls_busy || c->io_cost == 0) auto_threads_recall(c);
		c->io_cost = 0;
	}
}

static void auto_threads_window_over(struct io_timer *timer)
{
	struct auto_threads *a = CONTAINER_OF(timer, struct auto_threads, timer);
	const struct io_load load = io_load_since_last(a->net->io);
	if (auto_threads_provide(a, &load)) {
		auto_threads_plan_moves(a);
	} else {
		a->cost_min = 0;
		a->moves_left = 0;
		if (a->conn_count == 0) a->thread_count = 0;
	}

	a->calm_windows = load.loop_cores + load.thread_cores < CALM_CORES ? a->calm_windows + 1 : 0;
	const bool is_calm = a->calm_windows >= AUTO_THREADS_CALM_WINDOWS;
	if (is_calm || ++a->window_count % AUTO_THREADS_IDLE_WINDOWS == 0) auto_threads_recall_some(a, is_calm);

	auto_threads_charge(a);
	if (a->thread_count) io_timer_start(a->net->io, timer, AUTO_THREADS_WINDOW_NS);
}

/* ---- lifecycle ---- */

void net_use_threads_on_demand(struct net *n, double cores_max, struct mem_quota *budget)
{
	ASSERT(!n->auto_threads && n->conn_count == 0);
	const struct io_load load = io_load_since_last(n->io);
	const bool has_threads = auto_threads_are_random(n) ? io_threads_use(n->io, RANDOM_THREADS) == OK
							    : threads_allowed(&load, cores_max) > 0;
	if (!has_threads) return;

	struct auto_threads *a = n->auto_threads = NEW(struct auto_threads);
	*a = (struct auto_threads) { .net = n, .cores_max = cores_max, .timer.fire = auto_threads_window_over };
	mem_quota_init(&a->memory, budget, 0);
	list_init(&a->conns);
}

void auto_threads_free(struct auto_threads *a)
{
	if (!a) return;
	ASSERT(a->conn_count == 0);
	io_timer_stop(a->net->io, &a->timer);
	mem_quota_release(&a->memory, a->memory.used_bytes);
	mem_quota_deinit(&a->memory);
	mem_free(a);
}

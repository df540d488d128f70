/* SPDX-License-Identifier: Apache-2.0 */
/* Returns freed memory to the kernel when the server is idle. The allocator keeps freed memory between blocks that are
 * still in use, so a server would stay large after one burst. During work nothing is returned, because it would be
 * needed again at once.
 *
 *   much work since the last time ──> a timer every second ──little work in it──> host->malloc_trim
 *
 * That takes tens of milliseconds for some hundred MiB, so a worker calls it. The loop then waits at most for the part
 * that concerns its own arena.
 *
 * A snapshot frees a stream's state in the loop's arena, and a worker loads the new one into another arena. So memory is
 * also returned as soon as much state has been replaced.
 *
 * During a burst, the holes between large buffers can make the heap much larger than its contents. So while messages take
 * much of the budget, large buffers get mappings of their own. Doing that always would double the page faults. */
#include "node_internal.h"

enum { WORK_MUCH = 1000, WORK_LITTLE = 100 };
#define INSTALLED_BYTES_MUCH (16 * MIB)
#define CHECK_INTERVAL_NS SECONDS(1)

/* Counts in turns. Stored bytes count too, because a busy machine serves a burst in few long turns. */
static uint64_t malloc_trim_work(const struct node *n)
{
	return n->diag.counter[COUNTER_turns] + n->diag.counter[COUNTER_log_block_bytes] / (16 * KIB);
}

static void malloc_trim_check_later(struct node *n)
{
	struct node_malloc_trim *g = &n->malloc_trim;
	g->work_seen = malloc_trim_work(n);
	io_timer_start(n->io, &g->timer, CHECK_INTERVAL_NS);
}

static void malloc_trim_run(struct io_job *job)
{
	const struct node_host *host = CONTAINER_OF(job, struct node, malloc_trim.job)->host;
	host->malloc_trim(host->arg);
}

static void malloc_trim_done(struct io_job *job)
{
	CONTAINER_OF(job, struct node_malloc_trim, job)->is_running = false;
}

bool malloc_trim_start(struct node *n)
{
	if (n->malloc_trim.is_running || !n->host->malloc_trim) return false;
	n->malloc_trim.is_running = true;
	n->malloc_trim.job = (struct io_job) { .run = malloc_trim_run, .done = malloc_trim_done };
	io_job_submit(n->io, IO_POOL_CPU, &n->malloc_trim.job);
	return true;
}

static void malloc_trim_after_installs(struct node *n)
{
	struct node_malloc_trim *g = &n->malloc_trim;
	const uint64_t bytes = n->diag.counter[COUNTER_raft_install_state_bytes];
	if (bytes - g->installed_bytes < INSTALLED_BYTES_MUCH || n->state >= NODE_STOPPING) return;
	if (malloc_trim_start(n)) g->installed_bytes = bytes;
}

static void malloc_trim_fired(struct io_timer *t)
{
	struct node *n = CONTAINER_OF(t, struct node, malloc_trim.timer);
	uint64_t work = malloc_trim_work(n);
	if (n->state >= NODE_STOPPING) return;
	if (work - n->malloc_trim.work_seen > WORK_LITTLE || n->malloc_trim.is_running) {
		malloc_trim_check_later(n);
		return;
	}
	if (malloc_trim_start(n)) n->malloc_trim.work_trimmed = work;
}

void malloc_trim_begin(struct node *n)
{
	n->malloc_trim.timer.fire = malloc_trim_fired;
	if (n->host->malloc_trim) malloc_trim_check_later(n); /* the start also frees memory */
}

static void malloc_follow_pressure(struct node *n)
{
	enum { BEGIN_PARTS = 4, END_PARTS = 16 }; /* of the budget */
	struct node_malloc_trim *g = &n->malloc_trim;
	const size_t mark_bytes = n->memory.limit_bytes / (g->maps_large ? END_PARTS : BEGIN_PARTS);
	const bool is_pressed = n->memory.limit_bytes && n->memory.used_bytes > mark_bytes;
	if (is_pressed == g->maps_large || !n->host->malloc_map_large) return;

	g->maps_large = is_pressed;
	n->host->malloc_map_large(n->host->arg, is_pressed);
}

void malloc_trim_turn_end(struct node *n)
{
	struct node_malloc_trim *g = &n->malloc_trim;
	malloc_follow_pressure(n);
	if (!g->timer.fire || !n->host->malloc_trim) return;
	malloc_trim_after_installs(n);
	if (malloc_trim_work(n) - g->work_trimmed < WORK_MUCH || io_timer_is_armed(&g->timer)) return;
	malloc_trim_check_later(n);
}

void malloc_trim_end(struct node *n) { io_timer_stop(n->io, &n->malloc_trim.timer); }

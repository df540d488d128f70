/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps the memory of all workers within what the node's limit leaves. The kernel must not be the one to act: with
 * version 2 of control groups, Kubernetes has it kill all processes of a container together.
 *
 * Most workers use a small part of their own limit, so reserving the limits would leave room for very few. Their
 * memory is measured instead, so often that they cannot reach the node's limit between two measurements. If
 * the loop is late for one, `io` suspends them at that limit. */
#include "process.h"

#define UNMEASURED_BYTES (32 * MIB) /* for page tables, sockets and the code of programs */

static struct worker *worker_at(struct list *link) { return CONTAINER_OF(link, struct worker_process, link)->worker; }

/* `account` NULL means all. */
static uint64_t account_resident_bytes(const struct workers *all, const struct slice *account)
{
	uint64_t bytes = 0;
	LIST_EACH (at, &all->processes) {
		const struct worker *w = worker_at(at);
		if (w && (!account || slice_eq(w->account, *account))) bytes += w->resident_bytes;
	}
	return bytes;
}

uint64_t workers_resident_bytes(const struct workers *all) { return account_resident_bytes(all, NULL); }

bool workers_have_room(const struct workers *all, uint64_t bytes)
{
	uint64_t used = workers_resident_bytes(all);
	return used == 0 || used + bytes <= all->memory.room_bytes;
}

/* ---- the choice of a victim ---- */

static struct worker *workers_largest_idle(const struct workers *all)
{
	struct worker *largest = NULL;
	LIST_EACH (at, &all->processes) {
		struct worker *w = worker_at(at);
		if (w && w->is_idle && (!largest || w->resident_bytes > largest->resident_bytes)) largest = w;
	}
	return largest;
}

/* Returns the largest worker of the account that uses most. */
static struct worker *workers_largest(const struct workers *all)
{
	struct worker *largest = NULL;
	uint64_t most = 0;
	LIST_EACH (at, &all->processes) {
		struct worker *w = worker_at(at);
		uint64_t bytes = w ? account_resident_bytes(all, &w->account) : 0;
		if (bytes > most || (w && largest && bytes == most && w->resident_bytes > largest->resident_bytes)) {
			largest = w;
			most = bytes;
		}
	}
	return largest;
}

/* Returns the newest of the account's workers that have at least half the size of `largest`. The oldest one thus
 * finishes its work; workers that displace each other by size alone never would. */
static struct worker *worker_newest_peer(struct worker *largest, bool *has_peers)
{
	struct worker *newest = largest;
	*has_peers = false;
	LIST_EACH (at, &largest->all->processes) {
		struct worker *w = worker_at(at);
		if (!w || w == largest || !slice_eq(w->account, largest->account) ||
			w->resident_bytes < largest->resident_bytes / 2)
			continue;
		*has_peers = true;
		if (w->number > newest->number) newest = w;
	}
	return newest;
}

/* The workers of the same account that may yield to one worker. Other accounts keep theirs, or one message could stop
 * everybody's flows. */
struct worker_neighbours {
	struct worker *largest;
	uint64_t bytes;
	bool has_precedence; /* one of them runs alone too, and is older */
};

static struct worker_neighbours worker_find_neighbours(const struct worker *of)
{
	struct worker_neighbours found = {};
	LIST_EACH (at, &of->all->processes) {
		struct worker *w = worker_at(at);
		if (!w || w == of || !of->may_yield || !w->may_yield || !slice_eq(w->account, of->account)) continue;
		found.bytes += w->resident_bytes;
		found.has_precedence |= w->runs_alone && w->number < of->number;
		if (!found.largest || w->resident_bytes > found.largest->resident_bytes) found.largest = w;
	}
	return found;
}

/* Sets *how to the end that the returned worker gets. */
static struct worker *workers_choose_busy(const struct workers *all, enum worker_end *how)
{
	bool has_peers;
	struct worker *w = worker_newest_peer(workers_largest(all), &has_peers);
	const struct worker_neighbours neighbours = worker_find_neighbours(w);
	*how = WORKER_DISPLACED;
	if (w->runs_alone && neighbours.largest) return neighbours.has_precedence ? w : neighbours.largest;

	const uint64_t staying_bytes = workers_resident_bytes(all) - w->resident_bytes - neighbours.bytes;
	if (!has_peers && staying_bytes < all->memory.room_bytes / 2) *how = WORKER_TOO_LARGE;
	return w;
}

static void workers_end_one(struct workers *all)
{
	const uint64_t room = all->memory.room_bytes;
	struct worker *idle = workers_largest_idle(all);
	struct buf why = { 0 };
	enum worker_end how = WORKER_DISPLACED;
	struct worker *w = idle ? idle : workers_choose_busy(all, &how);
	uint64_t others = workers_resident_bytes(all) - w->resident_bytes;
	buf_printf(&why,
		"memory is short: the process had %llu MiB and other workers %llu MiB, and the node's limit leaves "
		"them "
		"%llu MiB; raise the limit, or lower memory_budget",
		(unsigned long long)(w->resident_bytes / MIB), (unsigned long long)(others / MIB),
		(unsigned long long)(room / MIB));
	if (!idle) diag_line(all->diag, DIAG_WARN, "Worker %d is ended because %s", w->pid, buf_str(&why));
	worker_fail(w, how, "%s", buf_str(&why));
	buf_deinit(&why);
}

/* ---- measuring ---- */

static uint64_t bytes_left(uint64_t all, uint64_t taken) { return all - u64_min(all, taken); }

static void memory_check_fire(struct io_timer *t)
{
	struct workers *all = CONTAINER_OF(t, struct workers, memory.timer);
	struct workers_memory *m = &all->memory;
	const struct io_memory_limit limit = { bytes_left(m->node_bytes, UNMEASURED_BYTES), m->measure,
		m->measure_arg };
	const uint64_t left = bytes_left(limit.bytes, m->measure(m->measure_arg, 0));
	io_children_limit(all->io, &limit);
	m->room_bytes = u64_min(m->allowed_bytes, left);
	LIST_EACH (at, &all->processes) {
		struct worker *w = worker_at(at);
		if (w) w->resident_bytes = m->measure(m->measure_arg, w->pid);
	}
	while (!workers_have_room(all, 0)) workers_end_one(all);
	if (all->count == 0) return;
	io_timer_start(all->io, t, io_memory_check_ns(bytes_left(left, workers_resident_bytes(all)), all->count));
}

void workers_watch_memory(struct workers *all)
{
	if (!all->memory.measure || all->memory.node_bytes == 0) return;
	all->memory.timer.fire = memory_check_fire;
	io_timer_start(all->io, &all->memory.timer, 0);
}

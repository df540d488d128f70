/* SPDX-License-Identifier: Apache-2.0 */
/* Measures the memory of the process, and derives the node's pressure and its message budget (docs/internals/memory.md).
 *
 * The resident size is cheap to read, but includes freed memory. The allocator knows the live heap, but has to walk all
 * free blocks for it, and includes reserved pages that were never touched. Both are upper bounds, so the lower one counts,
 * and the allocator is asked only near the threshold. */
#include "node_internal.h"
#include "thebes/io_sockets.h"
#include "thebes/raft_memory.h"

/* Of the limit. The last three rise with a memory_full_percent above EXHAUSTED_PERCENT. */
enum { HYSTERESIS_PERCENT = 2, EXHAUSTED_PERCENT = 80, CEILING_MORE_PERCENT = 5, FRAGMENTED_MORE_PERCENT = 10 };
enum { HEAP_FROM_PERCENT = 80 }; /* of full_bytes: below it the resident size is exact enough */
enum { HEAP_PAUSE_FACTOR = 64, HEAP_URGENT_PAUSE_FACTOR = 4 }; /* times the duration of the last walk */
enum { TRIM_LIMIT_PARTS = 128 };                               /* so much must have been freed */
enum { BUDGET_MIN_LIMIT_PARTS = 32 };
enum { SOCKETS_SOFT_LIMIT_PARTS = 16, SOCKETS_MORE_PERCENT = 5 }; /* the second is above the ceiling */
#define BUDGET_MIN_BYTES (8 * MIB)
#define GROWTH_BYTES_PER_MS MIB /* more than applying achieves */
#define SAMPLE_MIN_NS MILLIS(10)
#define SAMPLE_MAX_NS SECONDS(1)
#define IDLE_SAMPLE_NS MILLIS(250)
#define RELIEF_NS SECONDS(1) /* a pressure lasts at least so long, and trims are as far apart */

static uint64_t bytes_minus(uint64_t bytes, uint64_t less) { return bytes - u64_min(bytes, less); }

static uint64_t memory_percent_bytes(const struct memory_use *use, uint64_t percent)
{
	return use->limit_bytes / 100 * percent;
}

static uint64_t node_transient_bytes(const struct node *n) { return n->memory.used_bytes + n->memory.cached_bytes; }

/* Returns the copies of messages on their way to the disk, which are outside the budget and have limits of their own. */
static uint64_t node_write_path_bytes(const struct node *n)
{
	const struct jetstream *js = &n->jetstream;
	if (!js->log) return 0;
	return log_write_buffer_bytes(js->log) + js->groups.received_bytes + js->groups.recent.bytes;
}

/* ---- data ---- */

/* Freed pages stay resident until they are trimmed, and would hide a purge from the lower of the two bounds. */
static void memory_trim_if_freed(struct node *n, uint64_t heap_bytes)
{
	struct node_memory_watch *w = &n->memory_watch;
	const uint64_t now_ns = io_now_ns(n->io);
	w->heap_peak_bytes = u64_max(w->heap_peak_bytes, heap_bytes);
	if (w->heap_peak_bytes - heap_bytes < w->use.limit_bytes / TRIM_LIMIT_PARTS || now_ns < w->next_trim_ns) return;
	if (!malloc_trim_start(n)) return;

	w->heap_peak_bytes = heap_bytes;
	w->next_trim_ns = now_ns + RELIEF_NS;
}

static void memory_walk_heap(struct node *n, uint64_t resident_bytes)
{
	struct node_memory_watch *w = &n->memory_watch;
	const uint64_t begin_ns = io_now_precise_ns(n->io);
	const uint64_t heap_bytes = n->host->heap_bytes(n->host->arg);
	const uint64_t walk_ns = io_now_precise_ns(n->io) - begin_ns;
	w->next_walk_ns = begin_ns + walk_ns * HEAP_PAUSE_FACTOR;
	w->next_urgent_walk_ns = begin_ns + walk_ns * HEAP_URGENT_PAUSE_FACTOR;

	/* With another allocator preloaded, that of the C library knows nothing. */
	const uint64_t passing_bytes = node_transient_bytes(n) + node_write_path_bytes(n);
	w->walked_data_bytes = heap_bytes < MIB ? resident_bytes : bytes_minus(heap_bytes, passing_bytes);
	w->walked_resident_bytes = resident_bytes;
	memory_trim_if_freed(n, heap_bytes);
}

/* Between two walks, the growth of the resident size counts as data. */
static uint64_t memory_estimate_data(const struct node_memory_watch *w, uint64_t resident_bytes)
{
	return u64_min(resident_bytes, w->walked_data_bytes + bytes_minus(resident_bytes, w->walked_resident_bytes));
}

/* `resident_bytes` is without passing messages. Their freed blocks stay in it, so a walk confirms a rise of the pressure. */
static uint64_t memory_measure_data(struct node *n, uint64_t resident_bytes)
{
	struct node_memory_watch *w = &n->memory_watch;
	if (resident_bytes < w->use.full_bytes / 100 * HEAP_FROM_PERCENT || !n->host->heap_bytes) {
		w->heap_peak_bytes = UINT64_MAX;
		return resident_bytes;
	}

	const uint64_t next_bytes = w->use.pressure == MEMORY_NORMAL ? w->use.full_bytes : w->use.exhausted_bytes;
	const bool is_rising =
		w->use.pressure != MEMORY_EXHAUSTED && memory_estimate_data(w, resident_bytes) >= next_bytes;
	if (io_now_ns(n->io) >= (is_rising ? w->next_urgent_walk_ns : w->next_walk_ns))
		memory_walk_heap(n, resident_bytes);
	return memory_estimate_data(w, resident_bytes);
}

/* ---- pressure ---- */

/* The kernel also counts the holes of a fragmented heap, which new data may not fit into. */
static enum memory_pressure memory_pressure_of(
	const struct memory_use *use, uint64_t resident_bytes, uint64_t more_bytes)
{
	const uint64_t fragmented_bytes = use->exhausted_bytes + memory_percent_bytes(use, FRAGMENTED_MORE_PERCENT);
	if (use->data_bytes + more_bytes >= use->exhausted_bytes || resident_bytes + more_bytes >= fragmented_bytes)
		return MEMORY_EXHAUSTED;
	return use->data_bytes + more_bytes >= use->full_bytes ? MEMORY_FULL : MEMORY_NORMAL;
}

static void memory_log_pressure(struct node *n)
{
	const struct memory_use *use = &n->memory_watch.use;
	const unsigned long long data_mib = use->data_bytes / MIB, limit_mib = use->limit_bytes / MIB;
	if (!n->jetstream.log) return;
	if (use->pressure == MEMORY_NORMAL) {
		diag_line(&n->diag, DIAG_INFO, "Memory is no longer full: data takes %llu of %llu MiB", data_mib,
			limit_mib);
		return;
	}

	const char *effect = "streams with large indexes refuse messages, and no stream is created";
	if (use->pressure == MEMORY_EXHAUSTED) effect = "all streams with a replica on this node refuse messages";
	diag_line(&n->diag, DIAG_WARN,
		"Memory is full: data takes %llu of %llu MiB, so %s. Purge or delete streams (`thebes doctor` lists "
		"the "
		"largest), or raise the memory limit",
		data_mib, limit_mib, effect);
}

static void memory_update_pressure(struct node *n, uint64_t resident_bytes)
{
	struct node_memory_watch *w = &n->memory_watch;
	enum memory_pressure pressure = memory_pressure_of(&w->use, resident_bytes, 0);
	if (pressure < w->use.pressure) {
		if (io_now_ns(n->io) < w->pressure_until_ns) return;
		const uint64_t hysteresis_bytes =
			u64_min(memory_percent_bytes(&w->use, HYSTERESIS_PERCENT), w->use.full_bytes / 8);
		pressure = memory_pressure_of(&w->use, resident_bytes, hysteresis_bytes);
		if (pressure > w->use.pressure) return;
	}
	if (pressure == w->use.pressure) return;

	w->use.pressure = pressure;
	w->pressure_until_ns = io_now_ns(n->io) + RELIEF_NS;
	memory_log_pressure(n);
}

/* ---- the budget ---- */

/* The message budget makes way for the sockets, so connections are reset only if the kernel's part keeps growing. */
static void memory_update_sockets(struct node *n)
{
	struct memory_use *use = &n->memory_watch.use;
	const uint64_t soft_bytes = use->limit_bytes / SOCKETS_SOFT_LIMIT_PARTS;
	const uint64_t all_bytes = use->ceiling_bytes + memory_percent_bytes(use, SOCKETS_MORE_PERCENT);
	const uint64_t hard_bytes = u64_max(bytes_minus(all_bytes, use->anonymous_bytes), soft_bytes);
	use->socket_bytes = io_sockets_limit(n->io, (struct io_socket_limits) { soft_bytes, hard_bytes });
}

/* A minimum remains, because acks and the requests of operators are messages too. */
static void memory_update_budget(struct node *n)
{
	const struct memory_use *use = &n->memory_watch.use;
	const uint64_t others_bytes = bytes_minus(use->anonymous_bytes, node_transient_bytes(n)) + use->socket_bytes;
	const uint64_t least_bytes = u64_max(BUDGET_MIN_BYTES, use->limit_bytes / BUDGET_MIN_LIMIT_PARTS);
	const uint64_t transient_bytes_max = u64_max(least_bytes, bytes_minus(use->ceiling_bytes, others_bytes));
	n->memory.limit_bytes = u64_min(use->budget_bytes_max, n->memory.lasting_bytes + transient_bytes_max);
}

/* ---- sampling ---- */

static void memory_sample(struct node *n)
{
	struct node_memory_watch *w = &n->memory_watch;
	const uint64_t own_bytes = n->host->private_bytes(n->host->arg, 0);
	const uint64_t resident_bytes = bytes_minus(own_bytes, node_transient_bytes(n));
	w->use.anonymous_bytes = own_bytes + workers_resident_bytes(&n->workers);
	w->use.data_bytes = memory_measure_data(n, bytes_minus(resident_bytes, node_write_path_bytes(n)));
	memory_update_pressure(n, resident_bytes);
	memory_update_sockets(n);
	memory_update_budget(n);
	memory_limit_subscriptions(n);

	/* So often that the threshold cannot be passed by much between two samples. */
	const uint64_t taken_bytes = w->use.anonymous_bytes + w->use.socket_bytes;
	const uint64_t wait_ns = MILLIS(bytes_minus(w->use.full_bytes, taken_bytes) / GROWTH_BYTES_PER_MS);
	w->next_sample_ns = io_now_ns(n->io) + u64_max(SAMPLE_MIN_NS, u64_min(wait_ns, SAMPLE_MAX_NS));
}

/* The end of the turn takes the sample. */
static void memory_watch_fire(struct io_timer *t) { (void)t; }

void memory_watch_configure(struct node *n, uint64_t limit_bytes)
{
	struct node_memory_watch *w = &n->memory_watch;
	struct memory_use *use = &w->use;
	const uint64_t full_percent = (uint64_t)n->conf.memory_full_percent;
	const uint64_t exhausted_percent = u64_max(full_percent, EXHAUSTED_PERCENT);
	use->node_name = n->server_name;
	use->limit_bytes = n->host->private_bytes ? limit_bytes : 0;
	use->full_bytes = memory_percent_bytes(use, full_percent);
	use->exhausted_bytes = memory_percent_bytes(use, exhausted_percent);
	use->ceiling_bytes = memory_percent_bytes(use, exhausted_percent + CEILING_MORE_PERCENT);
	use->budget_bytes_max = n->memory.limit_bytes = settings_memory_budget(&n->conf, limit_bytes);

	w->timer.fire = memory_watch_fire;
	w->next_sample_ns = 0;
}

void memory_watch_turn_end(struct node *n)
{
	struct node_memory_watch *w = &n->memory_watch;
	if (w->use.limit_bytes == 0 || n->state >= NODE_STOPPING) return;
	if (io_now_ns(n->io) >= w->next_sample_ns) memory_sample(n);

	/* An idle node has to notice that memory was freed. */
	if (w->use.pressure != MEMORY_NORMAL && !io_timer_is_armed(&w->timer))
		io_timer_start(n->io, &w->timer, IDLE_SAMPLE_NS);
}

void memory_watch_end(struct node *n) { io_timer_stop(n->io, &n->memory_watch.timer); }

/* SPDX-License-Identifier: Apache-2.0 */
/* The limit of a container can change while the server runs, and the kernel sends no notification. So a worker reads it
 * about once a second, and all budgets that derive from it are set again when it or the configuration changes. An idle
 * node reads nothing until its next turn. */
#include "node_internal.h"
#include "thebes/raft_memory.h"

#define LIMIT_READ_NS SECONDS(1)

/* The setting can only lower the limit. */
static uint64_t budgets_limit_bytes(const struct node *n)
{
	const uint64_t set_bytes = n->conf.memory_limit_bytes, read_bytes = n->memory_limit.bytes;
	return set_bytes && read_bytes ? u64_min(set_bytes, read_bytes) : u64_max(set_bytes, read_bytes);
}

void memory_budgets_configure(struct node *n)
{
	struct node_memory_limit *l = &n->memory_limit;
	const uint64_t bytes = budgets_limit_bytes(n), before_bytes = l->applied_bytes;
	l->applied_bytes = bytes;
	memory_watch_configure(n, bytes);
	n->workers.memory.node_bytes = bytes;
	n->workers.memory.allowed_bytes = settings_workers_memory(&n->conf, bytes);
	net_limit_writes(&n->net, n->conf.max_pending_bytes, &n->memory);
	if (n->jetstream.log) raft_follow_budget(&n->jetstream.groups);

	const bool is_news = before_bytes ? bytes != before_bytes : bytes < n->host->memory_bytes;
	if (!is_news || bytes == 0) return;
	diag_line(&n->diag, DIAG_INFO,
		"Memory is limited to %llu MiB, of which up to %llu MiB hold messages, and %llu MiB are for workers",
		(unsigned long long)(bytes / MIB), (unsigned long long)(n->memory.limit_bytes / MIB),
		(unsigned long long)(n->workers.memory.allowed_bytes / MIB));
}

static void budgets_read_limit(struct io_job *job)
{
	struct node *n = CONTAINER_OF(job, struct node, memory_limit.job);
	n->memory_limit.job_bytes = memory_limit_read(n->io, n->host->system_root, n->host->memory_bytes);
}

static void budgets_read_limit_done(struct io_job *job)
{
	struct node *n = CONTAINER_OF(job, struct node, memory_limit.job);
	struct node_memory_limit *l = &n->memory_limit;
	l->is_reading = false;
	l->next_read_ns = io_now_ns(n->io) + LIMIT_READ_NS;
	if (l->job_bytes == 0 || l->job_bytes == l->bytes || n->state >= NODE_STOPPING) return;

	l->bytes = l->job_bytes;
	memory_budgets_configure(n);
}

void memory_budgets_open(struct node *n)
{
	n->memory_limit.bytes = memory_limit_read(n->io, n->host->system_root, n->host->memory_bytes);
	n->memory_limit.next_read_ns = io_now_ns(n->io) + LIMIT_READ_NS;
	memory_budgets_configure(n);
}

void memory_budgets_turn_end(struct node *n)
{
	struct node_memory_limit *l = &n->memory_limit;
	if (io_now_ns(n->io) < l->next_read_ns || l->is_reading) return;
	if (!n->host->system_root || n->state >= NODE_STOPPING) return;

	l->is_reading = true;
	l->job = (struct io_job) { .run = budgets_read_limit, .done = budgets_read_limit_done };
	io_job_submit(n->io, IO_POOL_CPU, &l->job);
}

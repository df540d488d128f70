/* SPDX-License-Identifier: Apache-2.0 */
/* All accounts share the memory for job ids and finished jobs, and a busy one must not cost a quiet one its results.
 * So a node that is short of it ranks its accounts, and the queues of each, and only the largest ones evict. Their
 * leaders may be on nodes with other replicas, so the node announces its largest queue.
 *
 * The disk has a ranking of its own, by the bytes of the records. It has only the groups that lack space, and is not
 * announced. */
#include "group.h"

#include <stdlib.h>

#include "thebes/raft_memory.h"

enum { RANKING_VALID_MS = 100 };
/* Holders within this part of the largest one evict too, or many equal ones would take turns too slowly. */
enum { RANKING_TIE_PARTS = 8 };
/* If finished jobs take less than this part of the memory, the ids of unfinished ones cause the shortage. */
enum { FEW_FINISHED_PARTS = 8 };
/* A disk stays full if other data fills it. A queue with less than this would lose its results in vain. */
enum { DISK_WEIGHT_MIN = 1024 * 1024 };

struct ranked_group {
	struct group *group;
	struct group_job_rank *rank; /* of the group */
	struct job_holding holding;
	uint64_t weight, queue_weight;
};

static bool weight_ties_with(uint64_t weight, uint64_t largest)
{
	return weight && weight >= largest - largest / RANKING_TIE_PARTS;
}

static int ranked_group_compare(const void *a, const void *b)
{
	const struct job_holding *x = &((const struct ranked_group *)a)->holding;
	const struct job_holding *y = &((const struct ranked_group *)b)->holding;
	if (x->account != y->account) return x->account < y->account ? -1 : 1;
	return x->queue < y->queue ? -1 : x->queue > y->queue;
}

/* Appends a struct ranked_group for each group that holds anything, sorted by account and queue. Returns their
 * number. */
static size_t ranking_collect(struct raft_groups *r, struct buf *list)
{
	uint64_t evictable_bytes = 0;
	LIST_EACH (at, &r->all) {
		struct ranked_group row = { .group = CONTAINER_OF(at, struct group, link_all) };
		const struct group_ops *ops = row.group->ops;
		row.group->job_rank = row.group->disk_rank = (struct group_job_rank) { 0 };
		row.rank = &row.group->job_rank;
		if (ops && ops->job_holding && row.group->log) row.holding = ops->job_holding(row.group->owner);
		if (row.holding.bytes) buf_append(list, &row, sizeof row);
		evictable_bytes += row.holding.evictable_bytes;
	}

	struct ranked_group *rows = (struct ranked_group *)(void *)list->p;
	const size_t count = list->n / sizeof *rows;
	const bool counts_ids = evictable_bytes < r->job_bytes / FEW_FINISHED_PARTS;
	for (size_t i = 0; i < count; i++)
		rows[i].weight = counts_ids ? rows[i].holding.bytes : rows[i].holding.evictable_bytes;
	if (count) qsort(rows, count, sizeof *rows, ranked_group_compare);
	return count;
}

/* Ranks the groups of one account. Returns its largest queue. */
static struct largest_queue ranking_of_account(struct ranked_group *rows, size_t count, uint64_t weight_min)
{
	struct largest_queue largest = { 0 };
	uint64_t largest_weight = 0;
	for (size_t from = 0, to = 0; from < count; from = to) {
		uint64_t weight = 0;
		for (; to < count && rows[to].holding.queue == rows[from].holding.queue; to++)
			weight += rows[to].weight;
		if (weight < weight_min) weight = 0;
		for (size_t i = from; i < to; i++) rows[i].queue_weight = weight;
		if (weight > largest_weight) largest.id = rows[from].holding.queue;
		largest_weight = u64_max(largest_weight, weight);
		largest.account_bytes += weight;
	}

	for (size_t i = 0; i < count; i++)
		*rows[i].rank = (struct group_job_rank) { rows[i].holding.queue, largest.account_bytes,
			weight_ties_with(rows[i].queue_weight, largest_weight) };
	return largest;
}

/* Returns the largest queue of the largest account. */
static struct largest_queue ranking_of_node(struct ranked_group *rows, size_t count, uint64_t weight_min)
{
	struct largest_queue largest = { 0 };
	for (size_t from = 0, to = 0; from < count; from = to) {
		while (to < count && rows[to].holding.account == rows[from].holding.account) to++;
		const struct largest_queue own = ranking_of_account(rows + from, to - from, weight_min);
		if (own.account_bytes > largest.account_bytes) largest = own;
	}
	return largest;
}

static void ranking_refresh(struct raft_groups *r)
{
	struct buf list = { 0 };
	if (io_now_ns(r->io) < r->ranking_expires_ns) return;
	r->ranking_expires_ns = io_now_ns(r->io) + MILLIS(RANKING_VALID_MS);

	const size_t count = ranking_collect(r, &list);
	struct ranked_group *rows = (struct ranked_group *)(void *)list.p;
	r->largest_queue = ranking_of_node(rows, count, 0);

	for (size_t i = 0; i < count; i++) {
		struct ranked_group *row = &rows[i];
		row->rank = &row->group->disk_rank;
		row->weight = row->holding.disk_bytes && room_is_full(row->group) ? row->holding.disk_bytes : 0;
	}
	r->largest_on_disk = ranking_of_node(rows, count, DISK_WEIGHT_MIN);
	buf_deinit(&list);
}

struct largest_queue raft_largest_queue(struct raft_groups *r)
{
	if (raft_own_job_share(r, 0) == JOB_SHARE_FREE) return (struct largest_queue) { 0 };
	ranking_refresh(r);
	return r->largest_queue;
}

/* If the node that is short has not named a queue, this node's ranking decides. */
static bool group_ranks_with(const struct group *g, struct largest_queue largest)
{
	const struct group_job_rank *rank = &g->job_rank;
	ranking_refresh(g->set);
	if (largest.account_bytes == 0) largest = g->set->largest_queue;
	return rank->queue == largest.id ||
	       (rank->is_large_in_account && weight_ties_with(rank->account_bytes, largest.account_bytes));
}

bool group_must_evict_jobs(const struct group *g)
{
	struct raft_groups *r = g->set;
	const struct raft_configuration *c = &g->raft.configuration;
	if (raft_own_job_share(r, 0) >= JOB_SHARE_TIGHT && group_ranks_with(g, raft_largest_queue(r))) return true;

	for (unsigned i = 0; r->links.room && lib_is_running(g) && i < c->n; i++) {
		if (c->servers[i].role != RAFT_VOTER || c->servers[i].id == r->options.self) continue;
		const struct raft_room room = r->links.room(r->links.arg, c->servers[i].id);
		if (room.job_share >= JOB_SHARE_TIGHT && group_ranks_with(g, room.largest_queue)) return true;
	}
	return false;
}

bool group_must_evict_jobs_from_disk(const struct group *g)
{
	const struct group_job_rank *rank = &g->disk_rank;
	if (!group_lacks_space(g)) return false;
	ranking_refresh(g->set);
	return rank->is_large_in_account &&
	       weight_ties_with(rank->account_bytes, g->set->largest_on_disk.account_bytes);
}

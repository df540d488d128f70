/* SPDX-License-Identifier: Apache-2.0 */
/* libraft keeps applied entries in memory until it takes a snapshot, and takes one only when it applies an entry. So
 * every idle group would keep its last entries forever. They only spare a lagging follower a read from the log
 * (backfill.c), so they are a cache, with a limit for each group and one for the node.
 *
 * Above the node's limit, the group that has held entries longest loses all of them. It then joins the back of the
 * queue, so a busy group keeps its next entries long enough for a follower to get from a backfill back to libraft. */
#include "group.h"

enum { ENTRIES_TRAILING_MAX = 256, LARGE_ENTRIES_TRAILING_MAX = 4 };

void recent_forget(struct group *g)
{
	ASSERT(g->set->recent.bytes >= g->lib.recent_bytes);
	g->set->recent.bytes -= g->lib.recent_bytes;
	g->lib.recent_bytes = 0;
	list_remove_if_linked(&g->lib.link_by_recent);
}

void recent_add(struct group *g, size_t bytes)
{
	g->lib.recent_bytes += bytes;
	g->set->recent.bytes += bytes;
	if (!list_is_linked(&g->lib.link_by_recent)) list_push_back(&g->set->recent.groups, &g->lib.link_by_recent);
}

/* Returns how many entries up to the snapshot stay in memory: half of the group's limit, or a few large ones. The
 * entries that follow a backfill stay as long as the node's limit allows. */
static unsigned recent_trailing_count(const struct group *g, uint64_t index)
{
	const struct raft_options *o = &g->set->options;
	size_t bytes = 0;
	unsigned n = 0;
	const struct raft_entry *e;
	const uint64_t handover_index = backfill_handover_index(g);
	while (index > n && (e = libraft_io_entry(g, index - n)) != NULL) {
		bytes += libraft_entry_bytes(e);
		if (bytes > o->node_recent_bytes_max / 2) break;
		const unsigned count_max =
			bytes > o->recent_bytes_max / 2 ? LARGE_ENTRIES_TRAILING_MAX : ENTRIES_TRAILING_MAX;
		if (n >= count_max && index - n < handover_index) break;
		n++;
	}
	return n;
}

/* Completes libraft's pending snapshot, which frees the entries before the trailing ones. */
static void recent_trim(struct group *g, struct raft_io_snapshot_put *put, unsigned trailing_count)
{
	raft_set_snapshot_trailing(&g->raft, trailing_count);
	put->cb(put, 0);

	size_t bytes = 0, applied_bytes = 0;
	const struct raft_entry *e;
	for (uint64_t i = g->raft.log.offset + 1; (e = libraft_io_entry(g, i)) != NULL; i++) {
		bytes += libraft_entry_bytes(e);
		if (i <= g->applied) applied_bytes = bytes;
	}
	g->set->recent.bytes -= g->lib.recent_bytes;
	g->lib.recent_bytes = 0;
	if (applied_bytes)
		recent_add(g, applied_bytes);
	else
		recent_forget(g);
	libraft_io_set_bytes(g, bytes);
}

/* libraft has no call that takes a snapshot. So this prepares an empty one as libraft would, and runs the completion
 * that libraft has passed for an earlier snapshot of any group. */
static void recent_evict(struct group *g)
{
	struct raft *raft = &g->raft;
	ASSERT(raft->snapshot.pending.term == 0 && g->applied >= raft->log.snapshot.last_index);
	g->lib.is_evicted = false;
	if (!libraft_io_entry(g, g->applied)) return;

	raft->snapshot.pending = (struct raft_snapshot) { .index = g->applied, .term = g->applied_term };
	raft_configuration_init(&raft->snapshot.pending.configuration);
	raft->snapshot.put.data = raft;
	raft->snapshot.put.cb = g->set->recent.snapshot_done;
	recent_trim(g, &raft->snapshot.put, 0);
}

/* A group frees its entries in its own group_process, where none of them is being applied or sent. */
static void recent_choose_victims(struct raft_groups *r)
{
	while (r->recent.bytes > r->options.node_recent_bytes_max && r->recent.snapshot_done) {
		struct group *g = CONTAINER_OF(r->recent.groups.next, struct group, lib.link_by_recent);
		recent_forget(g);
		g->lib.is_evicted = true;
		group_dirty(g);
	}
}

void recent_step(struct group *g)
{
	struct raft_io_snapshot_put *put = g->lib.put;
	if (put) {
		g->lib.put = NULL;
		g->set->recent.snapshot_done = put->cb;
		recent_trim(g, put, recent_trailing_count(g, g->raft.snapshot.pending.index));
	}
	if (g->lib.is_evicted && list_is_empty(&g->changes)) recent_evict(g); /* G7 */
	recent_choose_victims(g->set);
}

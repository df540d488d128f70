/* SPDX-License-Identifier: Apache-2.0 */
/* raft_memory — whether the voters of a group have memory for more state. Only the owner of a group knows which commands
 * enlarge its state, so group_propose refuses nothing for memory, and the owner asks before it proposes. */
#ifndef THEBES_RAFT_MEMORY_H
#define THEBES_RAFT_MEMORY_H

#include "thebes/raft.h"

struct memory_shortage {
	enum memory_pressure pressure;
	const char *node_name; /* borrowed until the turn ends; NULL with MEMORY_NORMAL */
};

/* Returns the pressure of this node, as measured. */
static inline enum memory_pressure raft_own_memory_pressure(const struct raft_groups *r)
{
	return r->options.memory ? r->options.memory->pressure : MEMORY_NORMAL;
}
/* Returns false if no node of the cluster has measured pressure. Cheap enough for each message. */
static inline bool raft_is_memory_short(const struct raft_groups *r)
{
	return r->is_peer_memory_short || raft_own_memory_pressure(r) != MEMORY_NORMAL;
}
static inline void raft_set_peer_memory_short(struct raft_groups *r, bool is_short)
{
	r->is_peer_memory_short = is_short;
}

/* Derives the limits of received and recent entries from the message budget of options.memory, which must be set. */
void raft_follow_budget(struct raft_groups *r);

/* Returns the shortage of a node by raft id. A node that is down has none. */
struct memory_shortage raft_memory_shortage(const struct raft_groups *r, uint64_t node);
/* Returns the worst one among the voters. */
struct memory_shortage group_memory_shortage(const struct group *g);

/* ---- the share for job ids and finished jobs (docs/internals/job-ids.md) ---- */

struct job_shortage {
	enum job_share share;
	const char *node_name; /* borrowed until the turn ends; may be NULL with JOB_SHARE_FREE */
};
uint64_t raft_job_bytes_max(const struct raft_groups *r); /* of this node; 0: it has no limit */
/* Returns the state of this node's share, if it had `added_bytes` more. */
enum job_share raft_own_job_share(const struct raft_groups *r, uint64_t added_bytes);
/* Returns the worst one among the voters. `added_bytes` counts only for this node. */
struct job_shortage group_job_shortage(const struct group *g, uint64_t added_bytes);
/* Returns the largest queue of the account that holds the most on this node; zeroes while the share is free. */
struct largest_queue raft_largest_queue(struct raft_groups *r);
/* Returns true if the share of a voter is tight, and the group is among those that have to evict finished jobs for
 * it. */
bool group_must_evict_jobs(const struct group *g);
bool group_must_evict_jobs_from_disk(const struct group *g); /* the same if it lacks disk space */

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* restored — a store that is an older copy of itself has forgotten votes and acknowledgements in all groups (S22). A
 * leader brings a replica up to date. A sole voter has no leader, and is read-only until the loss is accepted. */
#include "group.h"

static bool replica_is_sole_voter(const struct raft_groups *r, const struct log_group *lg)
{
	const struct group *g = raft_group_find(r, log_group_id(lg));
	struct log_group_info info;
	log_group_info(lg, &info);
	return g ? group_is_sole_voter(g) : conf_has_sole_voter(info.conf, r->options.self);
}

void raft_doubt_replicated(struct raft_groups *r, const char *why)
{
	for (struct log_group *lg = log_group_after(r->log, 0); lg; lg = log_group_after(r->log, log_group_id(lg))) {
		struct group *g = raft_group_find(r, log_group_id(lg));
		if (g && group_is_sole_voter(g)) continue;
		log_doubt_begin(lg, why);
		if (!g) continue;
		g->progress = (struct group_progress) { 0 };
		g->doubt.leader_commit = 0;
		doubt_open(g);
		group_wake(g);
		/* libraft starts again as a follower. */
		if (lib_is_running(g) && raft_state(&g->raft) != RAFT_FOLLOWER) instance_reopen(g);
	}
}

/* The catalogue is left out: a cluster has given it other voters before it took a request. */
void raft_doubt_sole_voters(struct raft_groups *r)
{
	if (diag_fault(r->diag, FAULT_bug_s22_served_shortened) || diag_fault(r->diag, FAULT_bug_s22_copy_forgotten))
		return;
	r->older_copy.lacks_messages = true;
	r->older_copy.has_accepted_loss = false;
	for (struct log_group *lg = log_group_after(r->log, 0); lg; lg = log_group_after(r->log, log_group_id(lg))) {
		struct group *g = raft_group_find(r, log_group_id(lg));
		if (!replica_is_sole_voter(r, lg) || (g && !g->ops->joins_by_snapshot)) continue;
		log_doubt_lost_end(lg);
		if (!g) continue;
		doubt_open(g);
		/* A late open and a recovery look at the doubt when they end. */
		const bool is_busy = g->state == GROUP_OPENING && !list_is_empty(&g->ops_in_progress);
		if (g->state == GROUP_RUNNING || (g->state == GROUP_OPENING && !is_busy)) group_set_read_only(g);
	}
}

bool raft_has_older_sole_voter(const struct raft_groups *r)
{
	for (struct log_group *lg = log_group_after(r->log, 0); lg; lg = log_group_after(r->log, log_group_id(lg)))
		if (log_group_is_older_copy(lg) && replica_is_sole_voter(r, lg)) return true;
	return false;
}

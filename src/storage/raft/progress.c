/* SPDX-License-Identifier: Apache-2.0 */
/* progress — how far the log is committed: a leader announces it to its followers, and a replica finds out when it has
 * caught up after it was opened. */
#include "group.h"

enum { ROUNDS_MS_MAX = 60 * 1000 }; /* after the first; a link that is slower than the load never gets a short one */

void progress_on_append(struct group *g, const struct frame_append *a)
{
	g->progress.latest_commit = u64_max(a->commit, a->term == g->progress.term ? g->progress.latest_commit : 0);
	if (a->term <= g->progress.term) return;
	g->progress.round = (struct progress_round) { .since_ms = set_now_ms(g->set) };
	g->progress.term = a->term;
	g->progress.commit = a->commit;
}

void progress_on_snapshot(struct group *g, uint64_t index)
{
	g->progress.commit = u64_max(g->progress.commit, index);
	g->progress.has_caught_up = false;
}

void progress_set_lacks_space(struct group *g, bool lacks_space)
{
	if (lacks_space && !g->progress.lacks_space)
		diag_line(g->set->diag, DIAG_WARN,
			"raft %s: cannot catch up, the disk has no space for what it has missed",
			log_group_label(g->log));
	g->set->lacking_space_count -= g->progress.lacks_space;
	g->set->lacking_space_count += lacks_space;
	g->progress.lacks_space = lacks_space;
}

/* An entry of the current term follows everything that earlier leaders committed. */
bool progress_is_complete(const struct group *g)
{
	if (g->role.leader_announced) return true;
	return g->progress.term == g->term && g->applied_term == g->term && g->term && g->applied >= g->progress.commit;
}

/* libraft sends its commit index with the next entries or heartbeat. This is a heartbeat that follows on an entry which
 * the follower has acknowledged, so it is not rejected. */
static void progress_announce(struct group *g, struct follower *f)
{
	uint64_t commit = u64_min(g->raft.commit_index, f->match), term = group_term_at(g, f->match);
	if (!f->acked || commit <= f->commit_sent || term == 0 || f->backfill || f->snapshot_send) return;
	struct frame_out *o = group_frame(g, FRAME_APPEND, f->id);
	frame_append_begin(o, g->raft.current_term, f->match, term, g->raft.commit_index);
	frame_end(o);
	if (group_send(g, f->id, RAFT_TRAFFIC_FRAMES)) f->commit_sent = commit;
}

/* The leader commits more while a replica catches up, and stopping another node would pause the group until the replica
 * has that too. So it continues in rounds until one is short (raft 4.2.1). */
static bool progress_end_round(struct group *g)
{
	struct progress_round *round = &g->progress.round;
	if (g->role.leader_announced || g->applied >= g->progress.latest_commit) return true;
	const uint64_t now = set_now_ms(g->set), until_ms = round->until_ms ? round->until_ms : now + ROUNDS_MS_MAX;
	if (now >= until_ms) return true;
	if (g->applied < round->commit) return false;

	if (now - round->since_ms <= CURRENT_LAG_MS_MAX) return true;
	*round = (struct progress_round) { g->progress.latest_commit, now, until_ms };
	return false;
}

bool raft_may_await_lag(const struct raft_groups *r) { return set_now_ms(r) - r->caught_up_ms < ROUNDS_MS_MAX; }

void progress_step(struct group *g)
{
	if (!g->progress.has_caught_up && progress_is_complete(g) && progress_end_round(g)) {
		g->progress.has_caught_up = true;
		g->set->caught_up_ms = set_now_ms(g->set);
	}
	if (g->progress.has_caught_up) progress_set_lacks_space(g, false);
	if (!g->ops->announces_commits || !g->role.leader_announced || !g->role.lib_is_leader) return;
	LIST_EACH (l, &g->role.followers) progress_announce(g, CONTAINER_OF(l, struct follower, link));
}

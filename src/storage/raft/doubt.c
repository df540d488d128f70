/* SPDX-License-Identifier: Apache-2.0 */
/* doubt — a replica in doubt may have forgotten a promise (S7): damage on its disk affects a vote, an entry or its
 * state.
 *
 * It presents its log up to the first gap, accepts and acknowledges entries, and does not vote, campaign or serve.
 * It leaves this state when a leader has brought it up to a commit index of the leader's own term, because a leader's
 * commit index is only reliable then. The log then records that term and leader as this replica's vote. */
#include <stdio.h>

#include "group.h"

/* Damaged entries that were applied come back with a repair, or else with a snapshot from the leader. Missing messages
 * (S29) wait for the repair: the leader may not have noticed yet that it lacks them too, and its snapshot may lack
 * more. */
void doubt_refresh(struct group *g)
{
	struct log_group_info info;
	log_group_info(g->log, &info);
	g->in_doubt = info.in_doubt;
	bool is_repairing = repair_is_possible(g, &info) &&
			    (!g->repair.has_failed || (info.has_missing && info.is_only_applied_damaged));
	g->doubt.is_damaged = repair_is_needed(g, &info);
	g->doubt.awaits_snapshot = g->doubt.has_gap || (g->doubt.is_damaged && !is_repairing) || group_is_diverged(g);
	if (!g->doubt.is_damaged) g->repair.has_failed = false;
}

void doubt_open(struct group *g)
{
	g->doubt.has_promises = false;
	doubt_refresh(g);
	if (!g->in_doubt) return;
	/* This replica may have helped to depose a leader in a term that it forgot, and that leader may not know
	 * yet. It must not get acknowledgements that commit another leader's entries. After twice the election
	 * timeout such a leader has noticed. */
	g->doubt.quiet_until_ms =
		set_now_ms(g->set) + 2 * (uint64_t)g->set->options.election_ms + 4 * (uint64_t)g->set->options.tick_ms;
	if (!group_is_sole_voter(g)) /* else group_set_read_only follows */
		diag_line(g->set->diag, DIAG_WARN, "raft %s: damaged, needs the lost data from the other replicas: %s",
			log_group_label(g->log), log_group_doubt(g->log));
}

void group_end_own_doubt(struct group *g)
{
	struct log_write *w = log_write_new(g, WRITE_DOUBT_END);
	w->seq = g->term;
	w->last = g->set->options.self;
	log_doubt_end(g->log, g->term, g->set->options.self, &w->req);
}

void group_set_read_only(struct group *g)
{
	struct log_group_info info;
	struct buf remedy = { 0 };
	log_group_info(g->log, &info);
	/* The owner starts empty; its state must not replace the remains of the stored one. */
	if (info.state_lost) log_group_detach(g->log);
	if (g->ops->remedy) {
		buf_append_str(&remedy, ". To see the loss, run: ");
		g->ops->remedy(g->owner, &remedy);
	}
	group_stop(g, GROUP_READ_ONLY, "%s is damaged and can only be read: %s%s", log_group_label(g->log),
		log_group_doubt(g->log), buf_str(&remedy));
	buf_deinit(&remedy);
}

bool group_may_vote(const struct group *g)
{
	if (g->set->muted) return false;
	return !g->in_doubt || group_has_bug(g, FAULT_bug_s7_doubtful_vote);
}

/* Damage to checkpointed entries may go unnoticed until they are read, often to refill another replica. The replica has
 * forgotten no vote and no acknowledgement then, so it can elect one that is intact. */
bool group_may_grant_vote(const struct group *g)
{
	if (group_may_vote(g)) return true;
	struct log_group_info info;
	log_group_info(g->log, &info);
	if (g->set->muted || g->doubt.has_gap || info.state_lost) return false;
	return info.is_only_applied_damaged ||
	       (g->doubt.has_promises && info.lost_to != 0 && info.lost_to <= info.state_index);
}

/* A quiesced leader sends nothing, and a replica in doubt may not campaign to wake it. It sends a refused pre-vote
 * instead, as if it had been asked in the first term; that has no other effect. */
void doubt_tick(struct group *g)
{
	uint64_t now = set_now_ms(g->set);
	if (!g->in_doubt || g->term == 0 || now < u64_max(g->doubt.ask_at_ms, g->doubt.quiet_until_ms)) return;
	g->doubt.ask_at_ms = now + g->set->options.election_ms;
	for (unsigned i = 0; i < g->raft.configuration.n; i++) {
		uint64_t id = g->raft.configuration.servers[i].id;
		const struct raft_request_vote_result refusal = { .term = 1, .pre_vote = raft_tribool_true };
		if (id != g->set->options.self) (void)libraft_io_vote_result_send(g, id, &refusal);
	}
}

/* S22: the log that refills a replica may have a time in which this replica was the only voter. With that configuration it
 * would elect itself, and after a restart serve without the later entries. */
bool doubt_skips_conf(struct group *g, struct slice conf, uint64_t index)
{
	if (!g->in_doubt || !group_is_sole_voter_in(g, conf) || group_has_bug(g, FAULT_bug_s22_sole_voter_again))
		return false;
	g->doubt.snapshot_index_min = u64_max(g->doubt.snapshot_index_min, index + 1);
	g->doubt.has_gap = true;
	doubt_refresh(g);
	return true;
}

/* The configuration of an earlier term is outdated, because the leader is a voter in its own. */
static void doubt_check_confs(struct group *g, const struct frame_append *a)
{
	struct frame_entry_at at = { 0 };
	struct frame_entry e;
	for (uint64_t index = a->prev_index + 1; frame_entry_next(a, &at, &e); index++) {
		const bool is_new = index > g->applied && group_term_at(g, index) != e.term;
		if (e.kind == ENTRY_CHANGE && e.term < a->term && is_new) (void)doubt_skips_conf(g, e.body, index);
	}
}

bool doubt_refuses_append(struct group *g, const struct frame_append *a)
{
	if (!g->in_doubt) return false;
	g->doubt.ask_at_ms = set_now_ms(g->set) + g->set->options.election_ms;
	if (set_now_ms(g->set) < g->doubt.quiet_until_ms && !group_has_bug(g, FAULT_bug_s7_doubtful_vote)) return true;
	if (a->term >= g->raft.current_term) doubt_check_confs(g, a);
	if (a->term > g->doubt.leader_commit_term) g->doubt.leader_commit = 0;
	g->doubt.leader_commit_term = u64_max(g->doubt.leader_commit_term, a->term);
	if (a->term == g->doubt.leader_commit_term) g->doubt.leader_commit = u64_max(g->doubt.leader_commit, a->commit);
	return false;
}

void doubt_ended(struct group *g, uint64_t term, uint64_t leader)
{
	g->doubt.is_ending = false;
	doubt_refresh(g);
	if (g->in_doubt) { /* new damage was found meanwhile */
		if (g->accept) accept_loss_ended(g);
		return;
	}
	if (g->term == term) g->vote = leader;
	diag_count(g->set->diag, COUNTER_raft_doubts_ended);
	if (g->accept) {
		accept_loss_ended(g);
		return;
	}
	diag_line(g->set->diag, DIAG_INFO, "raft %s: has caught up with leader %llx in term %llu",
		log_group_label(g->log), (unsigned long long)leader, (unsigned long long)term);
}

void doubt_step(struct group *g)
{
	if (!g->in_doubt || g->doubt.is_ending || raft_state(&g->raft) != RAFT_FOLLOWER) return;
	if (g->doubt.awaits_snapshot || g->doubt.is_damaged) return;
	uint64_t leader = group_leader(g);
	if (!leader || g->doubt.leader_commit_term != g->raft.current_term || g->doubt.leader_commit == 0) return;
	if (g->raft.commit_index < g->doubt.leader_commit || g->applied < g->doubt.leader_commit) return;
	if (group_term_at(g, g->doubt.leader_commit) != g->doubt.leader_commit_term) return;
	struct log_write *w = log_write_new(g, WRITE_DOUBT_END);
	w->seq = g->doubt.leader_commit_term;
	w->last = leader;
	g->doubt.is_ending = true;
	log_doubt_end(g->log, g->doubt.leader_commit_term, leader, &w->req);
}

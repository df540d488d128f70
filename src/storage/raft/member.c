/* SPDX-License-Identifier: Apache-2.0 */
/* member — changes of members and leadership, one at a time. libraft does each of them in one call, and goes wrong
 * if the follower is far behind. So this file works in steps, and waits for the follower first.
 *
 *   add       raft_add (spare) ─committed─> raft_assign (stand-by) ─committed─> done
 *   promote   wait until it is close behind ─> raft_assign (voter) ─committed─> done
 *   transfer  refuse proposals, wait until it has everything ─> raft_transfer ─new leader─> done */

#include "group.h"

enum { CLOSE_BEHIND = 64 }; /* entries that a learner may lack when it is promoted; libraft waits for those */

static void change_end(struct group *g, enum err result)
{
	struct group_change *c = g->change.current;
	g->change.current = NULL;
	c->result = result;
	list_push_back(&g->change.finished, &c->link);
	group_dirty(g);
}

/* ---- callbacks of libraft ---- */

static void on_change(struct raft_change *req, int status)
{
	struct group *g = req->data;
	g->change.is_in_libraft = false;
	g->change.has_ended = true;
	g->change.status = status;
	group_dirty(g);
}

static void on_transfer(struct raft_transfer *req)
{
	struct group *g = req->data;
	/* It may be called long after leadership, and with it the change, was lost. */
	if (!g->change.current || g->change.current->kind != GROUP_TRANSFER || g->change.current->step != 1) return;
	g->change.is_in_libraft = false;
	g->change.has_ended = true;
	g->change.status = 0;
	group_dirty(g);
}

static enum err libraft_error(int rv)
{
	switch (rv) {
	case 0: return OK;
	case RAFT_NOTLEADER: return ERR_NOT_LEADER;
	case RAFT_CANTCHANGE: return ERR_BUSY;
	case RAFT_NOCONNECTION: return ERR_TIMEOUT;
	case RAFT_LEADERSHIPLOST: return ERR_UNKNOWN_OUTCOME;
	default: return ERR_INVALID;
	}
}

/* ---- calls of libraft ---- */

static void libraft_change_call(struct group *g, int rv)
{
	if (rv == 0) {
		group_poll_raft(g);
		return;
	}
	g->change.is_in_libraft = false;
	change_end(g, libraft_error(rv));
}

static void libraft_change_begin(struct group *g)
{
	g->change.is_in_libraft = true;
	g->change.has_ended = false;
	g->change.request = (struct raft_change) { .data = g };
}

static void assign(struct group *g, uint64_t id, int role)
{
	libraft_change_begin(g);
	libraft_change_call(g, raft_assign(&g->raft, &g->change.request, id, role, on_change));
}

/* ---- kinds of change: how each begins, and its next step after libraft has completed one ---- */

static uint64_t match_of(const struct group *g, uint64_t id)
{
	const struct follower *f = follower_find(g, id);
	return f ? f->match : 0;
}

/* Returns true if the follower is within `distance` of the end of the log. Ends the change if it makes no progress. */
static bool is_close(struct group *g, struct group_change *c, uint64_t distance)
{
	uint64_t match = match_of(g, c->member), now = set_now_ms(g->set);
	const struct follower *f = follower_find(g, c->member);
	if (f && f->acked && match + distance >= g->last) return true;
	if (match > c->seen || c->until_ms == 0) {
		c->seen = match;
		c->until_ms = now + 4 * (uint64_t)g->set->options.election_ms;
	}
	if (now >= c->until_ms) change_end(g, ERR_TIMEOUT);
	return false;
}

static enum err add_check(const struct group *g, const struct raft_server *s, struct group_change *c)
{
	(void)c;
	if (s && s->role != RAFT_SPARE) return ERR_EXISTS;
	return g->raft.configuration.n < GROUP_MEMBERS_MAX ? OK : ERR_LIMIT;
}

static void add_step(struct group *g, struct group_change *c)
{
	char address[MEMBER_ADDRESS_BYTES];
	const struct raft_server *s = group_server(g, c->member);
	member_address(c->member, address);
	if (c->step == 0 && !s) {
		c->step = 1;
		libraft_change_begin(g);
		libraft_change_call(g, raft_add(&g->raft, &g->change.request, c->member, address, on_change));
	} else if (s && s->role == RAFT_SPARE) {
		c->step = 2;
		assign(g, c->member, RAFT_STANDBY);
	} else {
		change_end(g, OK);
	}
}

static enum err promote_check(const struct group *g, const struct raft_server *s, struct group_change *c)
{
	(void)g;
	(void)c;
	if (!s) return ERR_NOT_FOUND;
	return s->role == RAFT_VOTER ? ERR_EXISTS : OK;
}

/* An entry must fit into the journal slots of every voter: smaller slots would limit the proposals of clients. */
static bool is_too_small(struct group *g, uint64_t id)
{
	uint64_t takes = budget_capacity(g->set, id), most = g->set->options.entry_bytes_max;
	if (takes == 0 || takes >= most || group_has_bug(g, FAULT_bug_peer_journals_ignored)) return false;
	diag_line(g->set->diag, DIAG_ERROR,
		"raft %s: member=%llx does not become a voter: an entry may have %llu bytes here, its journal "
		"takes %llu; "
		"it needs a new store with slots (journal.slot_size) of %llu bytes or more",
		log_group_label(g->log), (unsigned long long)id, (unsigned long long)most, (unsigned long long)takes,
		4 * (unsigned long long)most);
	return true;
}

static void promote_step(struct group *g, struct group_change *c)
{
	if (c->step == 1) {
		change_end(g, OK);
	} else if (is_too_small(g, c->member)) {
		change_end(g, ERR_TOO_LARGE);
	} else if (is_close(g, c, CLOSE_BEHIND)) {
		c->step = 1;
		assign(g, c->member, RAFT_VOTER);
	}
}

static enum err voter_check(const struct group *g, const struct raft_server *s)
{
	if (!s) return ERR_NOT_FOUND;
	return s->role == RAFT_VOTER && group_voters(g) == 1 ? ERR_INVALID : OK; /* the last voter */
}

static enum err demote_check(const struct group *g, const struct raft_server *s, struct group_change *c)
{
	(void)c;
	enum err e = voter_check(g, s);
	return e == OK && s->role != RAFT_VOTER ? ERR_INVALID : e;
}

static void demote_step(struct group *g, struct group_change *c)
{
	if (c->step++ == 0)
		assign(g, c->member, RAFT_STANDBY);
	else
		change_end(g, OK);
}

static enum err remove_check(const struct group *g, const struct raft_server *s, struct group_change *c)
{
	(void)c;
	return voter_check(g, s);
}

static void remove_step(struct group *g, struct group_change *c)
{
	if (c->step++ > 0) {
		followers_prune(g);
		change_end(g, OK);
		return;
	}
	libraft_change_begin(g);
	libraft_change_call(g, raft_remove(&g->raft, &g->change.request, c->member, on_change));
}

static enum err transfer_check(const struct group *g, const struct raft_server *s, struct group_change *c)
{
	if (c->member == 0) {
		for (unsigned i = 0; i < g->raft.configuration.n; i++) {
			const struct raft_server *o = &g->raft.configuration.servers[i];
			bool better = !s || match_of(g, o->id) > match_of(g, s->id);
			if (o->role == RAFT_VOTER && o->id != g->set->options.self && better) s = o;
		}
		if (s) c->member = s->id;
	}
	if (!s) return ERR_NOT_FOUND;
	return s->role == RAFT_VOTER && s->id != g->set->options.self ? OK : ERR_INVALID;
}

/* Once a majority has all entries, the group stands still only for the sake of the successor. */
static bool transfer_is_overdue(const struct group *g, struct group_change *c)
{
	const uint64_t now = set_now_ms(g->set);
	if (group_quorum_index(g) < g->last || match_of(g, c->member) >= g->last) return false;
	if (!c->overdue_ms) c->overdue_ms = now + 2 * (uint64_t)g->set->options.heartbeat_ms;
	return now >= c->overdue_ms;
}

static void transfer_step(struct group *g, struct group_change *c)
{
	if (c->step == 1) {
		change_end(g, g->role.lib_is_leader ? ERR_TIMEOUT : OK);
		return;
	}
	if (transfer_is_overdue(g, c)) {
		change_end(g, ERR_TIMEOUT);
		return;
	}
	/* A follower that lacks entries ignores libraft's message, and libraft does not repeat it. */
	if (!is_close(g, c, 0) || g->raft.transfer) return;
	c->step = 1;
	libraft_change_begin(g);
	g->change.transfer = (struct raft_transfer) { .data = g };
	libraft_change_call(g, raft_transfer(&g->raft, &g->change.transfer, c->member, on_transfer));
}

static const struct {
	enum err (*check)(const struct group *g, const struct raft_server *s, struct group_change *c);
	void (*step)(struct group *g, struct group_change *c);
} kinds[] = {
	[GROUP_ADD] = { add_check, add_step },
	[GROUP_PROMOTE] = { promote_check, promote_step },
	[GROUP_DEMOTE] = { demote_check, demote_step },
	[GROUP_REMOVE] = { remove_check, remove_step },
	[GROUP_TRANSFER] = { transfer_check, transfer_step },
};

/* ---- running ---- */

/* A leader may be lost between the two steps of an addition: its successor does the second one. */
static void spare_step(struct group *g)
{
	if (g->change.is_in_libraft || !g->role.leader_announced || g->raft.transfer || !list_is_empty(&g->changes))
		return;
	if (log_admit(g->set->log, LOG_ADMIT_RESERVED, 4 * KIB) != OK) return;
	for (unsigned i = 0; i < g->raft.configuration.n; i++) {
		const struct raft_server *s = &g->raft.configuration.servers[i];
		if (s->role != RAFT_SPARE) continue;
		libraft_change_begin(g);
		if (raft_assign(&g->raft, &g->change.request, s->id, RAFT_STANDBY, on_change) != 0)
			g->change.is_in_libraft = false;
		group_poll_raft(g);
		return;
	}
}

void member_step(struct group *g)
{
	struct group_change *c = g->change.current;
	if (!c) {
		g->change.has_ended = false;
		spare_step(g);
		return;
	}
	if (g->change.is_in_libraft || !g->role.leader_announced) return;
	if (g->change.has_ended) {
		g->change.has_ended = false;
		if (g->change.status != 0) {
			change_end(g, libraft_error(g->change.status));
			return;
		}
	}
	if (log_admit(g->set->log, LOG_ADMIT_RESERVED, 4 * KIB) != OK) return; /* the next tick tries again */
	kinds[c->kind].step(g, c);
}

void member_lost(struct group *g)
{
	struct group_change *c = g->change.current;
	g->change.is_in_libraft = false;
	if (!c) return;
	enum err e = c->step == 0 ? ERR_NOT_LEADER : ERR_UNKNOWN_OUTCOME;
	/* A leader that removed itself leads until that is committed. A leader that transferred leadership has done
	 * its work. */
	if (g->change.has_ended && g->change.status == 0 && c->step > 0 && c->kind != GROUP_ADD) e = OK;
	if (c->kind == GROUP_TRANSFER && c->step > 0) e = OK;
	g->change.has_ended = false;
	change_end(g, e);
}

void member_finish(struct group *g)
{
	struct list done, *l;
	list_init(&done);
	list_splice_back(&done, &g->change.finished);
	while ((l = list_pop_front(&done))) {
		struct group_change *c = CONTAINER_OF(l, struct group_change, link);
		c->done(c);
	}
}

void group_change(struct group *g, struct group_change *c)
{
	c->link = (struct list) { 0 };
	c->step = 0;
	c->seen = c->until_ms = c->overdue_ms = 0;
	enum err e = OK;
	if (!lib_is_running(g) || !g->role.leader_announced || !g->role.lib_is_leader) e = ERR_NOT_LEADER;
	if (e == OK && (g->change.current || g->change.is_in_libraft || !list_is_empty(&g->changes))) e = ERR_BUSY;
	if (e == OK && c->member == 0 && c->kind != GROUP_TRANSFER) e = ERR_INVALID;
	if (e == OK) e = kinds[c->kind].check(g, group_server(g, c->member), c);
	if (e == OK) {
		g->change.current = c;
		g->change.has_ended = false;
		group_wake(g);
	} else {
		c->result = e;
		list_push_back(&g->change.finished, &c->link);
	}
	group_dirty(g);
}

/* ---- status ---- */

static void member_status(const struct group *g, const struct raft_server *s, struct group_member_status *out)
{
	*out = (struct group_member_status) { .id = s->id,
		.role = s->role == RAFT_VOTER ? GROUP_VOTER : GROUP_LEARNER };
	const struct follower *f = g->role.lib_is_leader ? follower_find(g, s->id) : NULL;
	out->is_catching_up = g->role.lib_is_leader && s->id != g->set->options.self && follower_is_catching_up(g, f);
	if (f) {
		out->match = f->match;
		out->backfilled = f->backfill != NULL;
		out->installed = f->snapshot_send != NULL;
		out->is_sound = f->acked && !f->is_unheard && !f->needs_snapshot && !f->is_in_doubt;
	}
	if (g->role.lib_is_leader && s->id == g->set->options.self) {
		out->match = g->raft.last_stored;
		out->is_sound = true;
	}
}

void group_status(const struct group *g, struct group_status *out)
{
	*out = (struct group_status) {
		.state = g->state == GROUP_RUNNING && !lib_is_running(g) ? GROUP_OPENING : g->state,
		.leading = g->role.leader_announced,
		.is_quiesced = g->clock.is_quiesced,
		.in_doubt = g->in_doubt,
		.installing = g->snapshot_receive != NULL,
		.has_caught_up = g->progress.has_caught_up,
		.lacks_space = g->progress.lacks_space,
		.is_vacant = g->is_conf_vacant,
		.is_diverged = group_is_diverged(g),
		.is_sole_voter = group_is_sole_voter(g),
		.is_recovering = g->accept && g->state == GROUP_OPENING,
		.is_recovered = g->is_recovered,
		.term = g->term,
		.commit = g->committed,
		.applied = g->applied,
		.last = g->last,
		.stuck_at = g->stuck_at,
	};
	if (g->state != GROUP_CLOSING) {
		struct log_group_info info;
		log_group_info(g->log, &info);
		out->durable = info.durable_index;
		out->last_term = info.last_term;
		out->lost_from = info.lost_from;
		out->lost_to = info.lost_to;
		out->is_damaged = repair_is_needed(g, &info);
		out->is_repairing = out->is_damaged && repair_is_possible(g, &info) && !g->repair.has_failed;
		out->is_incomplete = out->is_damaged && g->repair.has_failed && !g->doubt.awaits_snapshot;
		out->can_inspect = inspection_is_possible(g);
		out->loss = inspection_result(g);
	}
	if (!lib_is_running(g)) return;
	out->leader = group_leader(g);
	out->can_grant_votes = group_may_grant_vote(g);
	out->can_campaign = group_may_vote(g);
	const struct raft_server *self = group_server(g, g->set->options.self);
	out->is_sole_voter |= self && self->role == RAFT_VOTER && group_voters(g) == 1;
	out->member_count = out->is_vacant ? 0 : g->raft.configuration.n;
	for (unsigned i = 0; i < out->member_count; i++)
		member_status(g, &g->raft.configuration.servers[i], &out->member[i]);
}

bool group_is_read_only(const struct group *g)
{
	return g->state == GROUP_READ_ONLY || (g->state == GROUP_QUARANTINED && group_is_sole_voter(g));
}

const char *group_problem(const struct group *g)
{
	if (g->state == GROUP_QUARANTINED || g->state == GROUP_BROKEN || g->state == GROUP_READ_ONLY) return g->problem;
	return g->in_doubt ? log_group_doubt(g->log) : "";
}

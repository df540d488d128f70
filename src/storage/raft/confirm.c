/* SPDX-License-Identifier: Apache-2.0 */
/* confirm — lets a leader find out that it still leads, before it answers a read. It may have been replaced while it was
 * paused or cut off. No clock can rule that out, because a closed link starts an election at once.
 *
 *   group_confirm, in any groups ─> one CONFIRM to each peer ─> CONFIRM_RESULT: the terms of its replicas
 *        ─> a majority of the voters has no higher term ─> done(OK)
 *
 * A later leader needs a majority with a higher term, so none had been elected when the round began. A round writes
 * nothing and wakes no group, and the next one does not wait for it. The commit of an entry that was appended after the
 * request proves the same. So a barrier replaces a round that cannot get a majority. */
#include "group.h"

enum { PEERS_MAX = 4 * GROUP_MEMBERS_MAX }; /* in one round; further ones count as out of reach */

static bool group_leads(const struct group *g)
{
	return lib_is_running(g) && g->role.leader_announced && g->role.lib_is_leader;
}

static bool is_other_voter(const struct group *g, const struct raft_server *s)
{
	return s && s->role == RAFT_VOTER && s->id != g->set->options.self;
}

bool group_needs_confirmation(const struct group *g)
{
	if (!group_leads(g)) return true;
	for (unsigned i = 0; i < g->raft.configuration.n; i++)
		if (is_other_voter(g, &g->raft.configuration.servers[i]))
			return !group_has_bug(g, FAULT_bug_reads_unconfirmed);
	return false;
}

void group_confirm(struct group *g, struct group_confirmation *c)
{
	struct raft_groups *r = g->set;
	ASSERT(!group_confirmation_is_waiting(c));
	c->round = r->confirm_round;
	c->index = g->last + 1;
	c->early_index = c->includes_early_acks ? group_early_ack_index(g) : 0;
	c->term = group_leads(g) ? g->role.term : 0;
	c->since_ms = set_now_ms(r);
	list_push_back(&g->confirmations.waiting, &c->link);
	if (c->term && !list_is_linked(&g->confirmations.link_unconfirmed))
		list_push_back(&r->unconfirmed, &g->confirmations.link_unconfirmed);
	group_dirty(g);
}

void confirm_release(struct group *g)
{
	list_remove_if_linked(&g->confirmations.link_unconfirmed);
	while (list_pop_front(&g->confirmations.waiting)) continue;
}

/* ---- counting ---- */

/* Returns true if a majority of the voters has confirmed `round`; for round 0, if a majority may still confirm. */
static bool has_majority(const struct group *g, uint64_t round)
{
	unsigned count = 0;
	for (unsigned i = 0; i < g->raft.configuration.n; i++) {
		const struct raft_server *s = &g->raft.configuration.servers[i];
		const struct follower *f = follower_find(g, s->id);
		if (!is_other_voter(g, s))
			count += s->role == RAFT_VOTER;
		else if (round)
			count += f && f->confirmed_round >= round;
		else
			count += !f || !(f->is_unasked || f->has_declined);
	}
	return count > group_voters(g) / 2;
}

static void confirm_barrier_done(struct group_barrier *b)
{
	struct group_confirmations *all = CONTAINER_OF(b, struct group_confirmations, barrier);
	all->has_barrier = false;
	all->barrier_result = b->result;
}

/* ERR_AGAIN: it waits. */
static enum err confirmation_result(const struct group *g, const struct group_confirmation *c)
{
	if (!group_leads(g) || c->term != g->role.term) return ERR_NOT_LEADER;
	if (g->applied >= c->index || has_majority(g, c->round)) return g->applied >= c->early_index ? OK : ERR_AGAIN;
	return g->confirmations.barrier_result == ERR_FULL && !has_majority(g, 0) ? ERR_FULL : ERR_AGAIN;
}

void confirm_step(struct group *g)
{
	struct group_confirmations *all = &g->confirmations;
	struct group_confirmation *c = NULL;
	for (struct list *l; (l = list_first(&all->waiting)) != NULL; c = NULL) {
		c = CONTAINER_OF(l, struct group_confirmation, link);
		enum err e = confirmation_result(g, c);
		if (e == ERR_AGAIN) break;
		list_remove(l);
		c->result = e;
		c->done(c);
	}
	bool was_refused = all->barrier_result != OK; /* the next tick tries again */
	all->barrier_result = OK;
	if (!c || all->has_barrier || was_refused) return;
	if (has_majority(g, c->round)) return; /* it waits only for entries that are in flight */
	/* A frame is lost only with its link, and that wakes the group: so it gets ticks when a round is overdue. */
	if (has_majority(g, 0) && set_now_ms(g->set) - c->since_ms < g->set->options.heartbeat_ms) return;
	all->has_barrier = true;
	all->barrier.done = confirm_barrier_done;
	group_barrier(g, &all->barrier);
}

/* ---- the leader's round ---- */

static struct group *unconfirmed_group(struct list *l)
{
	return CONTAINER_OF(l, struct group, confirmations.link_unconfirmed);
}

static void round_encode(struct raft_groups *r, uint64_t peer)
{
	frame_begin(r->out, FRAME_CONFIRM, 0, r->options.self, peer);
	frame_u64(r->out, r->confirm_round);
	LIST_EACH (l, &r->unconfirmed) {
		const struct group *g = unconfirmed_group(l);
		if (!group_leads(g) || !is_other_voter(g, group_server(g, peer))) continue;
		frame_u64(r->out, g->id);
		frame_u64(r->out, g->role.term);
	}
	frame_end(r->out);
}

struct round_peers {
	uint64_t id[PEERS_MAX];
	bool is_asked[PEERS_MAX];
	unsigned count;
};

/* Sends the round to the peer, unless that is done. Returns false if the peer is out of reach. */
static bool round_ask(struct raft_groups *r, struct round_peers *peers, uint64_t peer)
{
	for (unsigned i = 0; i < peers->count; i++)
		if (peers->id[i] == peer) return peers->is_asked[i];
	if (peers->count == PEERS_MAX) return false;
	bool is_asked = set_peer_is_in_reach(r, peer);
	if (is_asked) {
		round_encode(r, peer);
		is_asked = r->links.send(r->links.arg, peer, r->out->parts, r->out->count, RAFT_TRAFFIC_FRAMES);
	}
	peers->id[peers->count] = peer;
	peers->is_asked[peers->count++] = is_asked;
	return is_asked;
}

void confirm_round_begin(struct raft_groups *r)
{
	struct round_peers peers;
	if (list_is_empty(&r->unconfirmed)) return;
	peers.count = 0;
	LIST_EACH (l, &r->unconfirmed) {
		struct group *g = unconfirmed_group(l);
		for (unsigned i = 0; group_leads(g) && i < g->raft.configuration.n; i++) {
			const struct raft_server *s = &g->raft.configuration.servers[i];
			if (is_other_voter(g, s)) follower_get(g, s->id)->is_unasked = !round_ask(r, &peers, s->id);
		}
		if (group_leads(g) && !has_majority(g, 0)) group_dirty(g);
	}
	while (list_pop_front(&r->unconfirmed)) continue;
	r->confirm_round++;
	diag_count(r->diag, COUNTER_raft_confirm_rounds);
}

static void round_on_row(struct group *g, const struct frame *f, uint64_t term)
{
	struct follower *p = g && group_leads(g) ? follower_find(g, f->from) : NULL;
	if (!p) return;
	p->has_declined = term == 0;
	if (term > g->role.term) {
		group_wake(g);
		group_step_down(g);
	} else if (term) {
		p->confirmed_round = u64_max(p->confirmed_round, f->confirm.round);
	}
	group_dirty(g);
}

/* ---- the other replicas ---- */

/* A replica that may have forgotten a vote cannot tell its term. */
static void round_answer(struct raft_groups *r, const struct frame *f)
{
	frame_begin(r->out, FRAME_CONFIRM_RESULT, 0, r->options.self, f->from);
	frame_u64(r->out, f->confirm.round);
	for (size_t at = 0; at < f->confirm.rows.n; at += FRAME_CONFIRM_ROW_BYTES) {
		uint64_t id = le64_get(f->confirm.rows.p + at);
		const struct group *g = raft_group_find(r, id);
		frame_u64(r->out, id);
		frame_u64(r->out, g && lib_is_running(g) && group_may_grant_vote(g) ? g->term : 0);
	}
	frame_end(r->out);
	(void)r->links.send(r->links.arg, f->from, r->out->parts, r->out->count, RAFT_TRAFFIC_FRAMES);
}

void confirm_on_frame(struct raft_groups *r, const struct frame *f)
{
	const struct slice rows = f->confirm.rows;
	if (f->kind == FRAME_CONFIRM) {
		round_answer(r, f);
		return;
	}
	for (size_t at = 0; f->confirm.round < r->confirm_round && at < rows.n; at += FRAME_CONFIRM_ROW_BYTES)
		round_on_row(raft_group_find(r, le64_get(rows.p + at)), f, le64_get(rows.p + at + 8));
}

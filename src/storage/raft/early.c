/* SPDX-License-Identifier: Apache-2.0 */
/* A publisher that waits for each reply is limited by the latency of a sync. Some accept that a crash loses their last
 * messages, and want the reply earlier. So a proposal may ask to be notified when a majority has *received* it:
 *
 *   group_propose ─> APPEND, marked ─> the follower's log accepts it ─> RECEIVED ─> a majority ─> proposal.received
 *
 * Nothing else changes: the entry is committed and applied once it is durable. Without a crash no received entry is lost.
 * A replica compares all entries of its log when it votes, durable or not, and completes its writes before it stops. So
 * raft's argument for the entries of a leader's own term holds (docs/internals/raft.md#early-acknowledgements).
 *
 * A crash can lose the entries that were acknowledged early and are not committed. Their bytes and age are limited: beyond
 * the limits a proposal is notified only when earlier ones are applied, or never. */
#include "group.h"

static struct proposal *early_first(const struct list *list)
{
	return list_is_empty(list) ? NULL : CONTAINER_OF(list->next, struct proposal, link_by_early);
}

/* ---- the leader ---- */

void early_init(struct group *g)
{
	list_init(&g->early.waiting);
	list_init(&g->early.acked);
}

void early_add(struct group *g, struct proposal *p)
{
	ASSERT(p->received || !p->is_patient);
	p->link_by_early = (struct list) { 0 };
	p->is_acked_early = false;
	if (p->received) list_push_back(&g->early.waiting, &p->link_by_early);
}

void early_remove(struct group *g, struct proposal *p)
{
	list_remove_if_linked(&p->link_by_early);
	if (!p->is_acked_early) return;

	ASSERT(g->early.acked_bytes >= p->bytes);
	g->early.acked_bytes -= p->bytes;
	if (!list_is_empty(&g->early.acked)) return;
	ASSERT(g->early.acked_bytes == 0);
	list_remove(&g->early.link_by_set);
}

bool early_awaits(const struct group *g, uint64_t peer)
{
	const struct raft_links *links = &g->set->links;
	if (list_is_empty(&g->early.waiting)) return false;
	const struct raft_server *server = group_server(g, peer);
	return server && server->role == RAFT_VOTER && (!links->is_connected || links->is_connected(links->arg, peer));
}

/* During a change of members it is not known which configuration the next leader needs a majority of (G16). */
static bool early_is_possible(const struct group *g)
{
	bool is_changing = g->change.current || g->change.is_in_libraft || !list_is_empty(&g->changes);
	return lib_is_running(g) && g->role.leader_announced && g->role.lib_is_leader && !g->in_doubt && !is_changing;
}

static bool early_is_within_limits(const struct group *g, const struct proposal *p, uint64_t now_ns)
{
	const struct raft_options *o = &g->set->options;
	const struct proposal *oldest = early_first(&g->early.acked);
	if (group_has_bug(g, FAULT_bug_early_acks_unbounded)) return true;
	return g->early.acked_bytes + p->bytes <= o->early_bytes_max &&
	       (!oldest || now_ns - oldest->proposed_ns <= MILLIS(o->early_age_ms_max));
}

static bool early_has_majority(const struct group *g, const struct proposal *p)
{
	return p->term == g->role.term &&
	       (p->index <= group_received_index(g) || group_has_bug(g, FAULT_bug_early_ack_without_majority));
}

static void early_acknowledge(struct group *g, struct proposal *p)
{
	ASSERT(p->index > g->role.noop_index && p->index > g->applied);
	if (list_is_empty(&g->early.acked)) list_push_back(&g->set->acked_early, &g->early.link_by_set);
	list_remove(&p->link_by_early);
	list_push_back(&g->early.acked, &p->link_by_early);
	g->early.acked_bytes += p->bytes;
	p->is_acked_early = true;
	p->received(p);
}

void early_step(struct group *g)
{
	if (list_is_empty(&g->early.waiting)) return;
	const uint64_t now_ns = io_now_precise_ns(g->set->io);
	const uint64_t last = g->last; /* a callback may propose; the next step handles that */

	for (;;) {
		struct proposal *p = early_first(&g->early.waiting);
		if (!p || p->index > last || !early_is_possible(g) || !early_has_majority(g, p)) return;
		if (!early_is_within_limits(g, p, now_ns)) break;
		g->early.is_at_limit = false;
		early_acknowledge(g, p);
	}

	if (!g->early.is_at_limit) diag_count(g->set->diag, COUNTER_early_acks_paused);
	g->early.is_at_limit = true;
}

uint64_t group_early_ack_index(const struct group *g)
{
	if (list_is_empty(&g->early.acked)) return 0;
	const struct proposal *last = CONTAINER_OF(g->early.acked.prev, struct proposal, link_by_early);
	return last->index > g->applied ? last->index : 0;
}

bool group_has_early_acks(const struct group *g, uint64_t up_to_ns)
{
	return group_early_ack_index(g) && early_first(&g->early.acked)->proposed_ns <= up_to_ns;
}

bool raft_has_early_acks(const struct raft_groups *r, uint64_t up_to_ns)
{
	LIST_EACH (l, &r->acked_early)
		if (group_has_early_acks(CONTAINER_OF(l, struct group, early.link_by_set), up_to_ns)) return true;
	return false;
}

/* ---- the follower ---- */

/* Reports only entries that were compared with the leader's in this term (G3), and that the log has admitted. */
void early_report(struct group *g, uint64_t leader, const struct frame_append *a)
{
	if (!lib_is_running(g) || g->in_doubt || raft_state(&g->raft) != RAFT_FOLLOWER) return;
	if (a->term != g->raft.current_term || a->term != g->role.verified_term) return;
	const uint64_t index = u64_min(g->role.verified, g->last);
	if (index <= a->prev_index) return;

	struct frame_out *f = group_frame(g, FRAME_RECEIVED, leader);
	frame_u64(f, a->term);
	frame_u64(f, index);
	frame_end(f);
	(void)group_send(g, leader, RAFT_TRAFFIC_FRAMES); /* else the leader waits for the commit */
}

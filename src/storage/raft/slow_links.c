/* SPDX-License-Identifier: Apache-2.0 */
/* slow_links — heartbeats and their answers share a link with entries. On a saturated link they are late, and libraft
 * would depose a healthy leader. So its election timer stands still while a backlog explains the silence. That only
 * delays elections and step-downs, on which safety never depends. A peer that sends nothing at all is still reported
 * as down in the usual time. */
#include "group.h"

enum {
	EXTENSION_ELECTIONS_MAX = 12, /* for one silence, in election timeouts */
	LINK_BYTES_PER_MS_MIN = 16,   /* the slowest link for which a leader waits */
};

static bool peer_is_saturating(const struct raft_groups *r, uint64_t peer)
{
	return !set_peer_is_down(r, peer) && r->links.is_saturated(r->links.arg, peer);
}

static bool leader_has_heard_majority(const struct group *g)
{
	unsigned heard_count = 0;
	for (unsigned i = 0; i < g->raft.configuration.n; i++) {
		const struct raft_server *s = &g->raft.configuration.servers[i];
		const bool is_heard = s->id == g->set->options.self || g->raft.leader_state.progress[i].recent_recv;
		heard_count += s->role == RAFT_VOTER && is_heard;
	}
	return heard_count > group_voters(g) / 2;
}

/* Buffers on the way hide this node's own backlog, so it is estimated from the entries in flight of all groups. */
static bool leader_awaits_slow_links(const struct group *g)
{
	const struct raft_groups *r = g->set;
	bool is_explained = r->in_flight_bytes / LINK_BYTES_PER_MS_MIN > g->clock.extended_ms + r->options.tick_ms;
	unsigned up_count = 0;
	for (unsigned i = 0; i < g->raft.configuration.n; i++) {
		const struct raft_server *s = &g->raft.configuration.servers[i];
		if (s->role != RAFT_VOTER || set_peer_is_down(r, s->id)) continue;
		up_count++;
		is_explained = is_explained || (s->id != r->options.self && peer_is_saturating(r, s->id));
	}
	return is_explained && up_count > group_voters(g) / 2;
}

static bool group_awaits_slow_links(const struct group *g)
{
	if (g->raft.state == RAFT_LEADER) return leader_awaits_slow_links(g);
	const uint64_t leader = group_leader(g);
	return g->raft.state == RAFT_FOLLOWER && leader && peer_is_saturating(g->set, leader);
}

void slow_links_tick(struct group *g)
{
	const struct raft_options *o = &g->set->options;
	struct group_clock *clock = &g->clock;
	if (!g->set->links.is_saturated) return;

	const uint64_t now = g->io.time(&g->io);
	if (g->raft.election_timer_start != clock->extended_start_ms) clock->extended_ms = 0; /* libraft restarted it */
	if (now - g->raft.election_timer_start < o->election_ms / 2) return;
	if (clock->extended_ms >= (uint64_t)EXTENSION_ELECTIONS_MAX * o->election_ms) return;
	if (g->raft.state == RAFT_LEADER && leader_has_heard_majority(g)) return;
	if (!group_awaits_slow_links(g)) return;

	g->raft.election_timer_start += o->tick_ms;
	clock->extended_start_ms = g->raft.election_timer_start;
	clock->extended_ms += o->tick_ms;
}

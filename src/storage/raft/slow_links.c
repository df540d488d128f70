/* SPDX-License-Identifier: Apache-2.0 */
/* slow_links — the entries, heartbeats and answers of all groups share one link. On a saturated link they are late, so
 * libraft would depose a healthy leader, and one busy group would delay all others by its whole backlog.
 *
 * The election timer therefore stands still while a backlog explains the silence. That only delays elections and
 * step-downs, on which safety never depends. A peer that sends nothing at all is still reported as down in the usual
 * time. And a group whose commits are slow keeps only as much in flight as it commits in COMMIT_TARGET_NS. */
#include "group.h"

#define COMMIT_TARGET_NS SECONDS(1)
#define BACKLOG_NS_MIN MILLIS(20) /* a commit that is faster has not waited for a link */
enum {
	WINDOW_BYTES_MIN = 256 * 1024,
	LINK_SLOW_NS_PER_BYTE = 12,   /* two followers behind 1 Gbit/s take 16 */
	EXTENSION_ELECTIONS_MAX = 12, /* for one silence, in election timeouts */
	LINK_BYTES_PER_MS_MIN = 16,   /* the slowest link for which a leader waits */
};

static bool peer_is_saturating(const struct raft_groups *r, uint64_t peer)
{
	return set_link_is_saturated(r, peer, RAFT_TRAFFIC_FRAMES);
}

static bool group_has_saturated_voter(const struct group *g)
{
	for (unsigned i = 0; lib_is_running(g) && i < g->raft.configuration.n; i++) {
		const struct raft_server *s = &g->raft.configuration.servers[i];
		if (s->role == RAFT_VOTER && s->id != g->set->options.self && peer_is_saturating(g->set, s->id))
			return true;
	}
	return false;
}

/* ---- whether packing pays ---- */

static void links_measure(struct group *g, const struct proposal *p, uint64_t latency_ns)
{
	const uint64_t now_ns = io_now_ns(g->set->io);
	struct bottleneck_sample sample = { .plain_bytes = p->bytes };
	const bool has_queued = latency_ns >= BACKLOG_NS_MIN && p->queued_bytes >= BOTTLENECK_TRANSFER_BYTES_MIN;
	if (has_queued && group_has_saturated_voter(g)) {
		sample.busy_ns = u64_min(latency_ns, now_ns - g->proposals.committed_ns);
		sample.busy_bytes = p->stored_bytes;
	}
	bottleneck_add(&g->proposals.links, sample, LINK_SLOW_NS_PER_BYTE, now_ns);
	g->proposals.committed_ns = now_ns;
}

bool group_is_link_limited(const struct group *g)
{
	return bottleneck_is_limit(&g->proposals.links, io_now_ns(g->set->io));
}

/* ---- the window of a group ---- */

void slow_links_on_commit(struct group *g, const struct proposal *p, uint64_t latency_ns)
{
	const bool is_late = latency_ns > COMMIT_TARGET_NS;
	links_measure(g, p, latency_ns);
	if (!is_late && !g->proposals.window_bytes) return;

	const uint64_t fitting_bytes = p->queued_bytes * COMMIT_TARGET_NS / u64_max(latency_ns, 1);
	uint64_t bytes = g->proposals.window_bytes;
	if (!is_late)
		bytes = u64_max(fitting_bytes, bytes); /* a short queue says nothing about the bandwidth */
	else if (group_has_saturated_voter(g))
		bytes = u64_max(fitting_bytes, WINDOW_BYTES_MIN);
	else if (bytes)
		bytes += p->bytes; /* a slow disk is no faster with less in flight */
	g->proposals.window_bytes = bytes < g->set->options.group_bytes_max ? bytes : 0;
}

/* ---- the election timer ---- */

void raft_leader_resigned(struct raft_groups *r, uint64_t group, uint64_t peer)
{
	struct group *g = raft_group_find(r, group);
	if (!g) return;
	if (group_leader(g) == peer) g->clock.resigned_term = g->term;
	group_wake(g);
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
	unsigned up_count = 0;
	for (unsigned i = 0; i < g->raft.configuration.n; i++) {
		const struct raft_server *s = &g->raft.configuration.servers[i];
		up_count += s->role == RAFT_VOTER && !set_peer_is_down(r, s->id);
	}
	if (up_count <= group_voters(g) / 2) return false;

	const uint64_t sending_ms = r->in_flight_bytes / LINK_BYTES_PER_MS_MIN;
	return sending_ms > g->clock.extended_ms + r->options.tick_ms || group_has_saturated_voter(g);
}

static bool group_awaits_slow_links(const struct group *g)
{
	if (g->raft.state == RAFT_LEADER) return leader_awaits_slow_links(g);
	const uint64_t leader = group_leader(g);
	const bool has_leader = g->raft.state == RAFT_FOLLOWER && leader && g->clock.resigned_term != g->term;
	return has_leader && peer_is_saturating(g->set, leader);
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

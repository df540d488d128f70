/* SPDX-License-Identifier: Apache-2.0 */
/* place — chooses the members for the replicas of a stream: those that are ready first, and among them those with the
 * fewest replicas. Removed members get none, and one whose disk hangs counts as down. */
#include "membership_internal.h"

static bool place_count_row(void *arg, const struct catalogue_stream *row)
{
	uint64_t *replicas = arg;
	for (unsigned i = 0; i < CATALOGUE_MEMBERS_MAX; i++)
		replicas[i] += catalogue_placed_on(&row->placement) >> i & 1;
	return true;
}

bool member_disk_hangs(const struct membership *m, uint64_t id)
{
	const struct peer_node *p = peers_find(m->peers, id);
	return id == m->self ? m->is_hanging : p && p->is_up && p->claims.is_hanging;
}

/* A node that is not ready would make its replica late, or in doubt. */
static bool member_is_ready(const struct membership *m, uint64_t id)
{
	if (member_disk_hangs(m, id)) return false;
	if (id == m->self) return membership_is_ready(m) && !membership_is_leaving(m);
	const struct peer_node *p = peers_find(m->peers, id);
	return p && p->is_up && p->claims.is_ready && !p->claims.is_leaving;
}

uint16_t place_without(struct membership *m, uint16_t placed, unsigned replicas, uint16_t excluded)
{
	const struct catalogue_members *members = catalogue_members(m->catalogue);
	const uint64_t penalty = UINT32_MAX;
	uint64_t cost[CATALOGUE_MEMBERS_MAX] = { 0 };
	uint16_t chosen = placed;
	unsigned up_count = 0;
	if ((unsigned)__builtin_popcount(placed) >= replicas) return placed;
	excluded |= members_removed(m);
	catalogue_each(m->catalogue, place_count_row, cost);
	for (unsigned i = 0; i < members->count; i++) {
		uint64_t id = members->at[i].id;
		cost[i] += m->promised[i] + (member_is_ready(m, id) ? 0 : penalty);
		if (!member_is_up(m, id) || member_disk_hangs(m, id)) cost[i] += penalty;
	}
	while ((unsigned)__builtin_popcount(chosen) < replicas) {
		unsigned best = members->count;
		for (unsigned i = 0; i < members->count; i++)
			if (!((chosen | excluded) >> i & 1) && (best == members->count || cost[i] < cost[best]))
				best = i;
		if (best == members->count) return 0;
		chosen |= (uint16_t)(1u << best);
	}
	ASSERT((unsigned)__builtin_popcount(chosen) == replicas && (chosen & placed) == placed);
	ASSERT((chosen & ~placed & excluded) == 0);
	for (unsigned i = 0; i < members->count; i++) up_count += chosen >> i & 1 && cost[i] < 2 * penalty;
	if (up_count <= replicas / 2) return 0;
	for (unsigned i = 0; i < members->count; i++) m->promised[i] += chosen >> i & 1;
	return chosen;
}

uint16_t membership_place(struct membership *m, uint16_t placed, unsigned replicas)
{
	return place_without(m, placed, replicas, 0);
}

uint16_t membership_keep(const struct membership *m, const struct catalogue_stream *row, unsigned replicas)
{
	enum { LEADS, IS_READY, IS_UP, IS_DOWN, RANKS };
	const struct catalogue_members *members = catalogue_members(m->catalogue);
	uint64_t leader = relay_leader(m->relay, row->group);
	uint16_t kept = 0;
	for (unsigned rank = 0; leader && rank < RANKS; rank++) {
		for (unsigned i = 0; i < members->count && (unsigned)__builtin_popcount(kept) < replicas; i++) {
			uint64_t id = members->at[i].id;
			const bool has_rank[RANKS] = { id == leader, member_is_ready(m, id), member_is_up(m, id),
				true };
			if (has_rank[rank]) kept |= (uint16_t)(catalogue_placed_on(&row->placement) & 1u << i);
		}
	}
	ASSERT((unsigned)__builtin_popcount(kept) <= replicas && (kept & ~catalogue_placed_on(&row->placement)) == 0);
	return kept;
}

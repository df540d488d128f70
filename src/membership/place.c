/* SPDX-License-Identifier: Apache-2.0 */
/* place — chooses the members for the replicas of a stream: those that are ready first, and among them those with the
 * fewest replicas. */
#include "membership_internal.h"

static bool place_count_row(void *arg, const struct catalogue_stream *row)
{
	uint64_t *replicas = arg;
	for (unsigned i = 0; i < CATALOGUE_MEMBERS_MAX; i++)
		replicas[i] += catalogue_placed_on(&row->placement) >> i & 1;
	return true;
}

/* A node that is not ready would make its replica late, or in doubt. */
static bool member_is_ready(const struct membership *m, uint64_t id)
{
	if (id == m->self) return membership_is_ready(m) && !m->is_leaving;
	const struct peer_node *p = peers_find(m->peers, id);
	return p && p->is_up && p->claims.is_ready && !p->claims.is_leaving;
}

uint16_t membership_place(struct membership *m, uint16_t placed, unsigned replicas)
{
	const struct catalogue_members *members = catalogue_members(m->catalogue);
	const uint64_t penalty = UINT32_MAX;
	uint64_t cost[CATALOGUE_MEMBERS_MAX] = { 0 };
	uint16_t chosen = placed;
	unsigned up_count = 0;
	if ((unsigned)__builtin_popcount(placed) >= replicas) return placed;
	if (replicas > members->count) return 0;
	catalogue_each(m->catalogue, place_count_row, cost);
	for (unsigned i = 0; i < members->count; i++) {
		uint64_t id = members->at[i].id;
		cost[i] += m->promised[i] + (member_is_ready(m, id) ? 0 : penalty);
		if (id != m->self && !peers_is_up(m->peers, id)) cost[i] += penalty;
	}
	while ((unsigned)__builtin_popcount(chosen) < replicas) {
		unsigned best = members->count;
		for (unsigned i = 0; i < members->count; i++)
			if (!(chosen >> i & 1) && (best == members->count || cost[i] < cost[best])) best = i;
		chosen |= (uint16_t)(1u << best);
	}
	for (unsigned i = 0; i < members->count; i++) up_count += chosen >> i & 1 && cost[i] < 2 * penalty;
	if (up_count <= replicas / 2) return 0;
	for (unsigned i = 0; i < members->count; i++) m->promised[i] += chosen >> i & 1;
	return chosen;
}

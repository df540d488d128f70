/* SPDX-License-Identifier: Apache-2.0 */
/* voters — the nodes that vote in the catalogue: three, or five in a cluster of five or more, spread evenly over the
 * zones. The choice has no history, so all nodes compute the same one, and it changes only when the members, their tags,
 * drains or absences do. Without zones it is the first members. */
#include "plan.h"

enum { VOTERS_MIN = 3, VOTERS_MAX = 5 };

static uint16_t zone_nodes(const struct plan_cluster *c, int number)
{
	return c->nodes[number].zone | node_bit(number);
}

/* Lower is better. A node without a zone may be in any, so it goes only before a vote that gives a zone the majority. */
static unsigned voter_rank(const struct plan_cluster *c, int number, uint16_t voters, unsigned count)
{
	const struct plan_node *n = &c->nodes[number];
	const bool is_unwanted = n->is_drained || n->state == PLAN_ABSENT;
	const unsigned crowding = nodes_have(c->zoneless, number) ? count - 2 : 2 * nodes_count(n->zone & voters);
	return (is_unwanted ? 2 * VOTERS_MAX : 0) + crowding;
}

static uint16_t voters_choose(const struct plan_cluster *c, uint16_t members, unsigned count)
{
	uint16_t voters = 0;
	while (nodes_count(voters) < count && voters != members) {
		unsigned best_rank = UINT32_MAX;
		int best = 0;
		for (int i = 0; members >> i; i++) {
			const unsigned rank = voter_rank(c, i, voters, count);
			if (!nodes_have(members, i) || nodes_have(voters, i) || rank >= best_rank) continue;
			best = i;
			best_rank = rank;
		}
		voters |= node_bit(best);
	}
	return voters;
}

static uint16_t cluster_members(const struct plan_cluster *c)
{
	uint16_t members = 0;
	for (int i = 0; i < (int)c->node_count; i++)
		if (!c->nodes[i].is_removed) members |= node_bit(i);
	return members;
}

uint16_t plan_critical_zone(const struct plan_cluster *c, uint16_t voters)
{
	uint16_t present = voters, worst = 0;
	for (int i = 0; i < (int)c->node_count; i++)
		if (c->nodes[i].state == PLAN_ABSENT) present &= (uint16_t)~node_bit(i);

	for (int i = 0; i < (int)c->node_count; i++) {
		const uint16_t lost = nodes_have(c->zoneless, i) ? 0 : zone_nodes(c, i) & present;
		if (nodes_count(lost) > nodes_count(worst)) worst = lost;
	}
	return 2 * nodes_count(present & ~worst) <= nodes_count(voters) ? worst : 0;
}

unsigned plan_zone_count(const struct plan_cluster *c)
{
	unsigned count = 0, rest = cluster_members(c) & ~c->zoneless;
	for (int i = 0; rest >> i; i++) {
		if (!nodes_have(rest, i)) continue;
		rest &= ~(unsigned)zone_nodes(c, i);
		count++;
	}
	return count;
}

/* With zones of 3, 1 and 1 nodes, five voters depend on the large zone, and three do not. */
uint16_t plan_voters(const struct plan_cluster *c)
{
	const uint16_t members = cluster_members(c), few = voters_choose(c, members, VOTERS_MIN);
	if (nodes_count(members) < VOTERS_MAX) return few;

	const uint16_t many = voters_choose(c, members, VOTERS_MAX);
	const bool are_few_safe = !(few & c->zoneless) && !plan_critical_zone(c, few);
	return plan_critical_zone(c, many) && are_few_safe ? few : many;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* choose — the nodes for further replicas of a stream. Tags, zones, limits and drains exclude a node. Of the others, one
 * that is ready goes first, then one whose zone is known, then one that is not short of space, then the one with the
 * fewest replicas. */
#include "plan.h"

/* Thousandths. A node is short of space if it is so full, and another candidate is so much emptier. */
enum { SHORT_FILL = 700, SHORT_LEAD = 100 };

const char *plan_obstacle_text(enum plan_obstacle obstacle)
{
	static const char *const texts[] = {
		[OBSTACLE_NONE] = "",
		[OBSTACLE_NODES] = "the cluster has no further node",
		[OBSTACLE_DRAINED] = "the other nodes are drained",
		[OBSTACLE_TAGS] = "tags not matched by enough nodes",
		[OBSTACLE_ZONES] = "server tag not unique: no further zone has a suitable node",
		[OBSTACLE_SPACE] = "insufficient storage on the suitable nodes",
		[OBSTACLE_MEMORY_REFUSED] = "the suitable nodes refuse new memory streams",
		[OBSTACLE_OFFLINE] = "the suitable nodes are down or not ready",
		[OBSTACLE_NO_LEADER] = "the stream has no leader with a majority to copy from",
		[OBSTACLE_DAMAGED] = "its only replica is damaged: see `thebes station recover`",
	};
	return texts[obstacle];
}

unsigned plan_fill(const struct plan_node *n, int64_t more_bytes)
{
	if (n->capacity_bytes == 0) return 0;
	double used = (double)n->capacity_bytes - (double)n->free_bytes[STREAM_FILE] + (double)more_bytes;
	double fill = 1000 * used / (double)n->capacity_bytes;
	return fill <= 0 ? 0 : fill >= 1000 ? 1000 : (unsigned)fill;
}

/* A stream in memory is in the log too, but does not count against max_file_store. */
bool plan_has_space(const struct plan_node *n, const struct plan_need *need)
{
	uint64_t limit = n->limit_bytes[need->storage], reserved = n->reserved_bytes[need->storage];
	uint64_t free = n->free_bytes[need->storage];
	if (need->storage == STREAM_MEMORY) free = u64_min(free, n->disk_free_bytes);
	if (limit == 0 || need->stored_bytes > free - free / 8) return false;
	return limit == UINT64_MAX || need->reserved_bytes <= limit - u64_min(limit, reserved);
}

uint16_t plan_strays(const struct plan_cluster *c, const struct plan_need *need)
{
	uint16_t unlisted = 0, usable = 0;
	for (int i = 0; i < (int)c->node_count; i++) {
		if (c->nodes[i].is_unlisted) unlisted |= node_bit(i);
		if (!c->nodes[i].is_removed && !c->nodes[i].is_drained) usable |= node_bit(i);
	}
	return usable & need->allowed & ~unlisted ? unlisted : 0;
}

static bool node_refuses_storage(const struct plan_node *n, const struct plan_need *need)
{
	return need->storage == STREAM_MEMORY && n->refuses_memory_streams;
}

enum plan_obstacle plan_node_obstacle(
	const struct plan_cluster *c, int number, const struct plan_need *need, struct plan_choice choice)
{
	const struct plan_node *n = &c->nodes[number];
	if (n->is_removed || nodes_have(choice.kept | choice.excluded, number)) return OBSTACLE_NODES;
	if (n->is_drained) return OBSTACLE_DRAINED;
	if (!nodes_have(need->allowed, number)) return OBSTACLE_TAGS;
	if (need->spreads && n->zone & choice.kept) return OBSTACLE_ZONES;
	if (!plan_has_space(n, need) || (choice.needs_ready && n->is_full)) return OBSTACLE_SPACE;
	if (choice.is_optional && node_refuses_storage(n, need)) return OBSTACLE_MEMORY_REFUSED;
	return choice.needs_ready && n->state != PLAN_READY ? OBSTACLE_OFFLINE : OBSTACLE_NONE;
}

uint16_t plan_candidates(
	const struct plan_cluster *c, const struct plan_need *need, struct plan_choice choice, enum plan_obstacle *why)
{
	enum plan_obstacle last = OBSTACLE_NODES;
	uint16_t candidates = 0;
	for (int i = 0; i < (int)c->node_count; i++) {
		enum plan_obstacle obstacle = plan_node_obstacle(c, i, need, choice);
		if (obstacle == OBSTACLE_NONE) candidates |= node_bit(i);
		if (obstacle > last) last = obstacle;
	}
	*why = candidates ? OBSTACLE_NONE : last;
	return candidates;
}

static int candidates_best(
	const struct plan_cluster *c, const struct plan_need *need, uint16_t candidates, uint16_t preferred)
{
	unsigned least_fill = 1000;
	uint64_t best_cost = UINT64_MAX;
	int best = PLAN_NO_NODE;
	for (int i = 0; candidates >> i; i++)
		if (nodes_have(candidates, i) && c->nodes[i].capacity_bytes && plan_fill(&c->nodes[i], 0) < least_fill)
			least_fill = plan_fill(&c->nodes[i], 0);
	for (int i = 0; candidates >> i; i++) {
		const struct plan_node *n = &c->nodes[i];
		unsigned fill = plan_fill(n, 0);
		bool is_short = n->is_full || (fill >= SHORT_FILL && fill >= least_fill + SHORT_LEAD);
		bool is_avoided = is_short || node_refuses_storage(n, need);
		bool may_share_zone = need->spreads && !n->has_known_tags;
		uint64_t rank = 8 * (uint64_t)n->state + (may_share_zone ? 4 : 0) + (nodes_have(preferred, i) ? 0 : 2) +
				is_avoided;
		uint64_t cost = rank << 32 | n->replica_count;
		if (!nodes_have(candidates, i) || cost >= best_cost) continue;
		best = i;
		best_cost = cost;
	}
	return best;
}

/* Each node is in one zone, so an early choice never prevents a later one that another order would allow. */
uint16_t plan_choose(const struct plan_cluster *c, const struct plan_need *need, struct plan_choice choice,
	unsigned count, enum plan_obstacle *why)
{
	*why = OBSTACLE_NONE;
	while (nodes_count(choice.kept) < count) {
		int best = candidates_best(c, need, plan_candidates(c, need, choice, why), choice.preferred);
		if (best == PLAN_NO_NODE) return 0;
		choice.kept |= node_bit(best);
	}
	return choice.kept;
}

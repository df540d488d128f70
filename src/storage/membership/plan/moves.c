/* SPDX-License-Identifier: Apache-2.0 */
/* moves — the next moves of replicas and leaders, in the order of their urgency.
 *
 *   replicas   of absent nodes ─> of drained nodes ─> stalled moves ─> against tags or zones ─> for space ─> for even counts
 *   leaders    of drained nodes ─> for even counts
 *
 * A replica moves only while its stream has a leader with a sound majority, because the new one is a copy of the leader's.
 * A stream has one move at a time. No rule undoes the move of another, so a cluster comes to rest. */
#include "plan.h"

/* The differences between two nodes that are left alone, unless a tenth of the larger count is more. */
enum { REPLICAS_TOLERATED = 2, LEADERS_TOLERATED = 3 };
/* Thousandths of a node's space. */
enum {
	CROWDED_FILL = 700, /* from here on replicas leave the node */
	CROWDED_LEAD = 100, /* for one that stays so much emptier */
	ROOMY_FILL = 650,   /* up to here a node gets replicas for the sake of even counts */
	SAME_FILL = 20,     /* and beyond it, if it gets no fuller than the source, give or take this */
};

struct planning {
	struct plan_cluster *cluster;
	struct plan_stream *streams;
	size_t stream_count;
	const struct plan_options *options;
	struct plan *plan;
	uint16_t ready, down, absent, drained, full; /* down: with the absent ones */
	unsigned leader_move_count;
};

static int nodes_first(unsigned nodes) { return __builtin_ffs((int)nodes) - 1; }
static uint64_t bytes_add(uint64_t a, uint64_t b) { return a + u64_min(b, UINT64_MAX - a); }
static int64_t stream_size(const struct plan_stream *s) { return (int64_t)u64_min(s->need.stored_bytes, INT64_MAX); }

/* The nodes whose replica is being filled, and those that the group still has against its row. */
static uint16_t stream_incoming(const struct plan_stream *s) { return s->placed & (uint16_t)~s->voters; }
static uint16_t stream_outgoing(const struct plan_stream *s) { return s->members & (uint16_t)~s->placed; }

static bool stream_is_settled(const struct plan_stream *s)
{
	return s->leader != PLAN_NO_NODE && !s->has_action && s->members == s->placed && s->voters == s->placed;
}

static bool stream_is_whole(const struct planning *p, const struct plan_stream *s)
{
	return stream_is_settled(s) && s->sound == s->placed && (s->placed & ~p->ready) == 0;
}

static bool stream_has_majority(const struct planning *p, const struct plan_stream *s)
{
	return s->leader != PLAN_NO_NODE && 2 * nodes_count(s->voters & s->sound & ~p->down) > nodes_count(s->voters);
}

static unsigned tolerance(unsigned count, unsigned least, bool is_evening)
{
	return is_evening ? 1 : count / 10 > least ? count / 10 : least;
}

/* ---- actions ---- */

static void space_shift(struct plan_cluster *c, const struct plan_stream *s, uint16_t from, uint16_t to)
{
	for (int i = 0; (from | to) >> i; i++) {
		struct plan_node *n = &c->nodes[i];
		uint64_t *const spaces[] = { &n->disk_free_bytes, &n->free_bytes[STREAM_FILE],
			s->need.storage == STREAM_MEMORY ? &n->free_bytes[STREAM_MEMORY] : nullptr };
		for (size_t k = 0; k < COUNT_OF(spaces) && spaces[k]; k++) {
			uint64_t *free = spaces[k];
			if (nodes_have(from, i)) *free = bytes_add(*free, s->need.stored_bytes);
			if (nodes_have(to, i)) *free -= u64_min(*free, s->need.stored_bytes);
		}
	}
}

unsigned plan_move_parts(const struct plan_options *o, const struct plan_stream *s)
{
	if (s->copied_bytes >= o->small_bytes) return MOVE_PARTS;
	return 1 + (unsigned)(s->copied_bytes * MOVE_PARTS / o->small_bytes);
}

/* A large replica needs only one free part, or a series of small ones could keep it waiting. */
bool plan_can_copy(const struct plan *plan, const struct plan_options *o)
{
	return plan->copying_parts < o->replica_moves_max * MOVE_PARTS &&
	       plan->copying_count < PLAN_REPLICA_ACTIONS_MAX;
}

static void plan_count_copies(struct plan *plan, const struct plan_options *o, const struct plan_stream *s, uint16_t to)
{
	plan->copying_count += nodes_count(to);
	plan->copying_parts += nodes_count(to) * plan_move_parts(o, s);
}

void plan_add_replicas(struct plan_cluster *c, const struct plan_stream *s, uint16_t added,
	const struct plan_options *o, struct plan *plan)
{
	for (int i = 0; added >> i; i++) {
		uint64_t *reserved = &c->nodes[i].reserved_bytes[s->need.storage];
		if (!nodes_have(added, i)) continue;
		c->nodes[i].replica_count++;
		*reserved = bytes_add(*reserved, s->need.reserved_bytes);
	}
	space_shift(c, s, 0, added);
	plan_count_copies(plan, o, s, added);
}

static bool can_move_replica(const struct planning *p) { return plan_can_copy(p->plan, p->options); }

static bool can_move_leader(const struct planning *p)
{
	return p->leader_move_count < u64_min(p->options->leader_moves_max, PLAN_LEADER_ACTIONS_MAX);
}

static void replica_move(struct planning *p, struct plan_stream *s, enum plan_reason reason, int from, int to)
{
	struct plan_node *source = &p->cluster->nodes[from], *target = &p->cluster->nodes[to];
	uint64_t *reserved = &source->reserved_bytes[s->need.storage];
	ASSERT(!s->has_action && nodes_have(s->placed, from) && to >= 0 && !nodes_have(s->placed, to));
	p->plan->actions[p->plan->action_count++] = (struct plan_action) { .stream = (size_t)(s - p->streams),
		.reason = reason,
		.from = from,
		.to = to,
		.from_load = reason == REASON_SPACE ? plan_fill(source, 0) : source->replica_count,
		.to_load = reason == REASON_SPACE ? plan_fill(target, 0) : target->replica_count };
	s->has_action = true;
	source->replica_count--;
	*reserved -= u64_min(*reserved, s->need.reserved_bytes);
	space_shift(p->cluster, s, node_bit(from), 0);
	plan_add_replicas(p->cluster, s, node_bit(to), p->options, p->plan);
}

static void leader_move(struct planning *p, struct plan_stream *s, enum plan_reason reason, int to)
{
	ASSERT(!s->has_action && nodes_have(s->voters, to) && to != s->leader);
	p->plan->actions[p->plan->action_count++] = (struct plan_action) { .stream = (size_t)(s - p->streams),
		.is_leader = true,
		.reason = reason,
		.from = s->leader,
		.to = to,
		.from_load = p->cluster->nodes[s->leader].leader_count--,
		.to_load = p->cluster->nodes[to].leader_count++ };
	p->leader_move_count++;
	s->has_action = true;
}

/* ---- replicas that have to leave ---- */

static struct plan_choice choice_without(const struct planning *p, const struct plan_stream *s, int from)
{
	struct plan_choice choice = {
		.kept = s->placed & (uint16_t)~node_bit(from), .excluded = s->placed, .needs_ready = true
	};
	/* A stalled move may return to the node that still has the replica. */
	if (!choice.kept) choice.excluded |= plan_strays(p->cluster, &s->need) & (uint16_t)~s->voters;
	if (p->options->has_bug_zones) choice.kept = 0;
	return choice;
}

/* Returns the nodes of the stream that the reason applies to. */
static uint16_t stream_leavers(const struct planning *p, const struct plan_stream *s, enum plan_reason reason)
{
	const struct plan_options *o = p->options;
	uint16_t leavers = 0;
	if (reason == REASON_ABSENT) return s->placed & p->absent;
	if (reason == REASON_DRAINED) return s->placed & p->drained;
	if (reason == REASON_STALLED)
		return o->balances_replicas && stream_outgoing(s) ? stream_incoming(s) & (p->down | p->full) : 0;
	for (int i = 0; o->follows_tags && s->placed >> i; i++) {
		const struct plan_node *n = &p->cluster->nodes[i];
		bool is_against = reason == REASON_TAGS ? n->has_known_tags && !nodes_have(s->need.allowed, i)
							: s->need.spreads && n->zone & s->placed;
		if (is_against) leavers |= s->placed & node_bit(i);
	}
	return leavers;
}

/* A replica that is still being filled, or is down, can be given up at any time. Another one serves until its successor has
 * caught up, which needs all others. */
static bool replica_can_leave(const struct planning *p, const struct plan_stream *s, int from)
{
	if (s->has_action) return false;
	if (s->leader == PLAN_NO_NODE) return p->options->has_bug_no_leader;
	if (!stream_has_majority(p, s)) return false;
	if (nodes_have(stream_incoming(s), from)) return true;
	if (nodes_have(p->down, from)) return (stream_incoming(s) & ~p->down) == 0;
	return stream_is_whole(p, s);
}

static void stream_evict(struct planning *p, struct plan_stream *s, enum plan_reason reason, uint16_t leavers)
{
	struct plan_problem problem = { .reason = reason, .node = nodes_first(leavers) };
	bool may_start = p->options->is_calm || reason == REASON_ABSENT || reason == REASON_DRAINED;
	/* The leader's replica goes last, which saves a hand-over if only one of two has to go. */
	for (uint16_t rest = leavers; rest;) {
		uint16_t followers = s->leader == PLAN_NO_NODE ? rest : rest & (uint16_t)~node_bit(s->leader);
		int from = nodes_first(followers ? followers : rest);
		struct plan_choice choice = choice_without(p, s, from);
		choice.preferred = stream_outgoing(s);
		uint16_t chosen =
			plan_choose(p->cluster, &s->need, choice, nodes_count(choice.kept) + 1, &problem.obstacle);
		rest &= (uint16_t)~node_bit(from);
		problem.node = from;
		if (!chosen) continue;
		if (may_start && can_move_replica(p) && replica_can_leave(p, s, from))
			replica_move(p, s, reason, from, nodes_first(chosen & ~choice.kept));
		break;
	}
	if (2 * nodes_count(s->placed & ~p->down) <= nodes_count(s->placed) && !stream_has_majority(p, s))
		problem.obstacle = OBSTACLE_NO_LEADER;
	if (s->leader != PLAN_NO_NODE && s->placed == node_bit(s->leader) && s->voters == s->placed && !s->sound)
		problem.obstacle = OBSTACLE_DAMAGED;
	if (problem.obstacle != OBSTACLE_NONE && s->problem.reason == REASON_NONE) s->problem = problem;
}

static void replicas_evict(struct planning *p)
{
	for (enum plan_reason reason = REASON_ABSENT; reason <= REASON_ZONE; reason++) {
		for (struct plan_stream *s = p->streams; s < p->streams + p->stream_count; s++) {
			uint16_t leavers = s->has_action ? 0 : stream_leavers(p, s, reason);
			if (leavers) stream_evict(p, s, reason, leavers);
		}
	}
}

/* ---- balancing ---- */

/* The best move found so far; a higher score is better. */
struct offer {
	struct plan_stream *stream;
	int from, to;
	double score;
};

static bool stream_may_be_balanced(const struct planning *p, const struct plan_stream *s)
{
	return !s->is_held && stream_is_whole(p, s);
}

static struct plan_choice choice_for_balance(const struct planning *p, const struct plan_stream *s, int from)
{
	struct plan_choice choice = choice_without(p, s, from);
	choice.is_optional = true;
	return choice;
}

static uint16_t replica_targets(const struct planning *p, const struct plan_stream *s, int from)
{
	enum plan_obstacle why;
	return plan_candidates(p->cluster, &s->need, choice_for_balance(p, s, from), &why);
}

/* The fullest node gives its largest replica that does not merely swap the roles of the two. Returns 0 if the move is not
 * worth making. */
static double space_score(const struct planning *p, const struct plan_stream *s, int from, int to)
{
	const struct plan_node *source = &p->cluster->nodes[from], *target = &p->cluster->nodes[to];
	unsigned fill = plan_fill(source, 0), left = plan_fill(source, -stream_size(s));
	unsigned reached = plan_fill(target, stream_size(s));
	if (!target->capacity_bytes || reached + CROWDED_LEAD > fill || reached > left + SAME_FILL) return 0;
	return 1e8 * fill + 1e4 * (fill - left) + (1000 - reached);
}

static struct offer space_best_offer(const struct planning *p)
{
	const struct plan_node *nodes = p->cluster->nodes;
	struct offer best = { 0 };
	uint16_t crowded = 0;
	for (int i = 0; i < (int)p->cluster->node_count; i++)
		if (plan_fill(&nodes[i], 0) >= CROWDED_FILL) crowded |= node_bit(i);

	for (struct plan_stream *s = p->streams; crowded && s < p->streams + p->stream_count; s++) {
		const uint16_t sources = stream_may_be_balanced(p, s) ? s->placed & crowded : 0;
		for (int from = 0; sources >> from; from++) {
			if (!nodes_have(sources, from) || s->need.stored_bytes < nodes[from].capacity_bytes / 1000)
				continue;
			const uint16_t targets = replica_targets(p, s, from);
			for (int to = 0; targets >> to; to++) {
				double score = nodes_have(targets, to) ? space_score(p, s, from, to) : 0;
				if (score > best.score) best = (struct offer) { s, from, to, score };
			}
		}
	}
	return best;
}

/* A search for moves between two nodes. It keeps its place in the streams for each pair, so that the many moves of a plan
 * do not go through all streams again. */
struct pair_search {
	bool (*suits)(const struct planning *p, const struct plan_stream *s, int from, int to);
	size_t next[PLAN_NODES_MAX][PLAN_NODES_MAX];
};

/* Replaces *best if a stream suits the move, and the move has a higher score, or the same score and an earlier stream. */
static void pair_offer(const struct planning *p, struct pair_search *search, struct offer move, struct offer *best)
{
	size_t *next = &search->next[move.from][move.to];
	if (move.score < best->score) return;
	while (*next < p->stream_count && !search->suits(p, &p->streams[*next], move.from, move.to)) ++*next;
	if (*next == p->stream_count) return;

	move.stream = &p->streams[*next];
	if (move.score > best->score || move.stream < best->stream) *best = move;
}

static bool replica_suits(const struct planning *p, const struct plan_stream *s, int from, int to)
{
	if (!nodes_have(s->placed, from) || !stream_may_be_balanced(p, s)) return false;
	if (plan_node_obstacle(p->cluster, to, &s->need, choice_for_balance(p, s, from)) != OBSTACLE_NONE) return false;
	const unsigned reached = plan_fill(&p->cluster->nodes[to], stream_size(s));
	return reached <= ROOMY_FILL || reached <= plan_fill(&p->cluster->nodes[from], 0) + SAME_FILL;
}

static bool following_replica_suits(const struct planning *p, const struct plan_stream *s, int from, int to)
{
	return from != s->leader && replica_suits(p, s, from, to);
}

static bool leading_replica_suits(const struct planning *p, const struct plan_stream *s, int from, int to)
{
	return from == s->leader && replica_suits(p, s, from, to);
}

/* The largest difference goes first. Then a follower, which needs no hand-over. */
static struct offer count_best_offer(
	const struct planning *p, struct pair_search *followers, struct pair_search *leaders)
{
	const struct plan_node *nodes = p->cluster->nodes;
	const uint16_t targets = p->ready & (uint16_t) ~(p->drained | p->full);
	struct offer best = { 0 };
	for (int from = 0; from < (int)p->cluster->node_count; from++) {
		const unsigned count = nodes[from].replica_count;
		const unsigned tolerated = tolerance(count, REPLICAS_TOLERATED, p->plan->is_evening_replicas);
		for (int to = 0; targets >> to; to++) {
			if (!nodes_have(targets, to) || count <= nodes[to].replica_count + tolerated) continue;
			const double score = 2.0 * (count - nodes[to].replica_count);
			pair_offer(p, followers, (struct offer) { NULL, from, to, score + 1 }, &best);
			pair_offer(p, leaders, (struct offer) { NULL, from, to, score }, &best);
		}
	}
	return best;
}

static void replicas_balance(struct planning *p)
{
	struct pair_search followers = { .suits = following_replica_suits },
			   leaders = { .suits = leading_replica_suits };
	struct offer offer;
	while (can_move_replica(p) && (offer = space_best_offer(p)).stream)
		replica_move(p, offer.stream, REASON_SPACE, offer.from, offer.to);

	while (can_move_replica(p) && (offer = count_best_offer(p, &followers, &leaders)).stream) {
		replica_move(p, offer.stream, REASON_COUNT, offer.from, offer.to);
		p->plan->is_evening_replicas = true;
	}
}

/* Returns the voters that can take over. */
static uint16_t stream_successors(const struct planning *p, const struct plan_stream *s)
{
	if (!stream_is_settled(s) || !stream_has_majority(p, s)) return 0;
	return s->sound & p->ready & (uint16_t) ~(p->drained | p->full | node_bit(s->leader));
}

/* Returns the one with the fewest leaderships. */
static int stream_successor(const struct planning *p, const struct plan_stream *s)
{
	const struct plan_node *nodes = p->cluster->nodes;
	int best = PLAN_NO_NODE;
	const unsigned able = stream_successors(p, s);
	for (int i = 0; able >> i; i++)
		if (nodes_have(able, i) && (best == PLAN_NO_NODE || nodes[i].leader_count < nodes[best].leader_count))
			best = i;
	return best;
}

static void leaders_evict(struct planning *p)
{
	for (struct plan_stream *s = p->streams; s < p->streams + p->stream_count && can_move_leader(p); s++) {
		int to = nodes_have(p->drained, s->leader) ? stream_successor(p, s) : PLAN_NO_NODE;
		if (to != PLAN_NO_NODE) leader_move(p, s, REASON_DRAINED, to);
	}
}

static bool leadership_suits(const struct planning *p, const struct plan_stream *s, int from, int to)
{
	return s->leader == from && !s->is_held && nodes_have(stream_successors(p, s), to);
}

static struct offer leaders_best_offer(const struct planning *p, struct pair_search *search)
{
	const struct plan_node *nodes = p->cluster->nodes;
	struct offer best = { 0 };
	for (int from = 0; from < (int)p->cluster->node_count; from++) {
		const unsigned count = nodes[from].leader_count;
		const unsigned tolerated = tolerance(count, LEADERS_TOLERATED, p->plan->is_evening_leaders);
		for (int to = 0; to < (int)p->cluster->node_count; to++)
			if (count > nodes[to].leader_count + tolerated)
				pair_offer(p, search, (struct offer) { NULL, from, to, count - nodes[to].leader_count },
					&best);
	}
	return best;
}

static void leaders_balance(struct planning *p)
{
	struct pair_search search = { .suits = leadership_suits };
	while (can_move_leader(p)) {
		const struct offer best = leaders_best_offer(p, &search);
		p->plan->is_evening_leaders = best.stream != NULL;
		if (!best.stream) break;
		leader_move(p, best.stream, REASON_COUNT, best.to);
	}
}

/* ---- the plan ---- */

static void planning_read_nodes(struct planning *p)
{
	for (int i = 0; i < (int)p->cluster->node_count; i++) {
		const struct plan_node *n = &p->cluster->nodes[i];
		if (n->is_removed) continue;
		if (n->state == PLAN_READY) p->ready |= node_bit(i);
		if (n->state >= PLAN_DOWN) p->down |= node_bit(i);
		if (n->state == PLAN_ABSENT) p->absent |= node_bit(i);
		if (n->is_drained) p->drained |= node_bit(i);
		if (n->is_full) p->full |= node_bit(i);
	}
}

/* Counts the moves in progress as complete. Returns true if there is any. */
static bool planning_read_streams(struct planning *p)
{
	bool has_moves = false;
	for (struct plan_stream *s = p->streams; s < p->streams + p->stream_count; s++) {
		s->has_action = false;
		s->problem = (struct plan_problem) { .node = PLAN_NO_NODE };
		if (s->leader == PLAN_NO_NODE) continue;
		uint16_t filling = stream_incoming(s) & (uint16_t) ~(p->down | p->full);
		plan_count_copies(p->plan, p->options, s, filling);
		has_moves |= filling || stream_outgoing(s);
		space_shift(p->cluster, s, stream_outgoing(s), filling);
	}
	return has_moves;
}

void plan_moves(struct plan_cluster *c, struct plan_stream *streams, size_t stream_count, const struct plan_options *o,
	struct plan *out)
{
	struct planning p = {
		.cluster = c, .streams = streams, .stream_count = stream_count, .options = o, .plan = out
	};
	*out = (struct plan) { .is_evening_leaders = o->is_evening_leaders && o->is_calm && o->balances_leaders,
		.is_evening_replicas = o->is_evening_replicas };
	planning_read_nodes(&p);
	bool has_moves = planning_read_streams(&p);
	replicas_evict(&p);
	/* A node that is down for a short time returns with its replicas, so the counts of the others mean nothing. */
	bool balances = o->is_calm && o->balances_replicas && p.down == p.absent;
	if (balances) replicas_balance(&p);
	out->is_evening_replicas &= balances && (has_moves || out->action_count > 0);
	leaders_evict(&p);
	if (o->is_calm && o->balances_leaders) leaders_balance(&p);
}

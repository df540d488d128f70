/* SPDX-License-Identifier: Apache-2.0 */
/* steer — the leader of a group changes its members until they are those of the catalogue, one step at a time, and
 * hands its leadership over when that is requested.
 *
 *   a new member        add as learner ─> it catches up ─> promote
 *   a replaced disk     add as learner ─> it catches up ─> remove the old member ─> promote
 *   leadership          all nodes hold messages back ─> those in flight arrive ─> transfer
 *
 * The old member goes before the promotion, because with four voters of which one is lost, a second loss would leave
 * no majority for ever. A member that is connected is never removed: the catalogue of this node may be behind. */
#include "membership_internal.h"

#define YIELD_NS MILLIS(15)
enum { CLOSE_BEHIND = 64 }; /* entries that a learner may lack when it counts as caught up */

/* A change of one group. */
struct move {
	struct membership *membership;
	uint64_t group;
	struct group_change change;
	uint64_t transfer_at_ns; /* 0: the change has started */
};

/* Who should be in a group, as bits of members. */
struct target {
	uint16_t members, voters;
};

static struct slice move_key(const void *item) { return map_key_u64(&((const struct move *)item)->group); }

void steer_init(struct membership *m) { map_init(&m->moves, io_random_u64(m->io), move_key); }

void steer_deinit(struct membership *m)
{
	struct move *move;
	for (size_t at = 0; (move = map_next(&m->moves, &at)) != NULL;) mem_free(move);
	map_deinit(&m->moves);
}

/* ---- moves ---- */

static void steer_yield(struct membership *m, uint64_t group, bool on)
{
	struct station *s = stations_find_group(m->stations, group);
	if (s) station_yield(s, on);
	if (group == CATALOGUE_GROUP) m->is_catalogue_yielding = on;
}

static void move_end(struct move *move)
{
	struct membership *m = move->membership;
	if (move->change.kind == GROUP_TRANSFER) steer_yield(m, move->group, false);
	(void)map_del(&m->moves, move_key(move));
	mem_free(move);
}

static void move_done(struct group_change *c)
{
	struct move *move = CONTAINER_OF(c, struct move, change);
	move->membership->needs_steering = true;
	if (c->result == OK) membership_step_soon(move->membership);
	move_end(move);
}

static struct move *move_new(struct membership *m, uint64_t group, enum group_change_kind kind, uint64_t member)
{
	struct move *move = NEW(struct move);
	*move = (struct move) { m, group, { .kind = kind, .member = member, .done = move_done }, 0 };
	map_put(&m->moves, move);
	return move;
}

/* ---- leadership ---- */

/* Returns a voter that is up and stays, 0 if there is none. Among those that have everything, the choice differs from
 * group to group. */
static uint64_t steer_successor(
	const struct membership *m, uint64_t group, const struct group_status *s, struct slice preferred)
{
	uint64_t best = 0, best_match = 0;
	for (unsigned i = 0; i < s->member_count; i++) {
		const struct group_member_status *other = &s->member[(i + group / s->member_count) % s->member_count];
		const struct peer_node *p = peers_find(m->peers, other->id);
		if (other->role != GROUP_VOTER || !p || !p->is_up || !p->claims.is_ready || p->claims.is_leaving)
			continue;
		if (slice_eq_str(preferred, p->name)) return other->id;
		if (other->match <= best_match) continue;
		best = other->id;
		best_match = other->match;
	}
	return best;
}

enum err membership_step_down(struct membership *m, uint64_t group, struct slice preferred)
{
	const struct group *g = raft_group_find(m->groups, group);
	struct group_status s = { 0 };
	if (g) group_status(g, &s);
	if (!s.leading) return ERR_NOT_LEADER;
	if (map_get(&m->moves, map_key_u64(&group))) return ERR_BUSY;
	uint64_t successor = steer_successor(m, group, &s, preferred);
	if (!successor) return ERR_NOT_FOUND;
	move_new(m, group, GROUP_TRANSFER, successor)->transfer_at_ns = io_now_ns(m->io) + YIELD_NS;
	steer_yield(m, group, true);
	membership_step_soon(m);
	return OK;
}

static void steer_start_transfers(struct membership *m)
{
	struct buf due = { 0 };
	struct move *move;
	for (size_t at = 0; (move = map_next(&m->moves, &at)) != NULL;)
		if (move->transfer_at_ns && move->transfer_at_ns <= io_now_ns(m->io))
			buf_append_le64(&due, move->group);
	for (size_t at = 0; at < due.n; at += 8) {
		uint64_t id = le64_get(due.p + at);
		struct group *g = raft_group_find(m->groups, id);
		move = map_get(&m->moves, map_key_u64(&id));
		move->transfer_at_ns = 0;
		if (g)
			group_change(g, &move->change);
		else
			move_end(move);
	}
	buf_deinit(&due);
}

/* ---- members ---- */

/* The differences between a group and its target. Each field is a raft id; 0: none. */
struct differences {
	uint64_t to_add, to_promote, old_learner, old_voter;
	bool is_incomplete; /* a voter of the target does not vote yet */
};

static struct differences steer_compare(const struct membership *m, const struct group_status *s, struct target target)
{
	const struct catalogue_members *members = catalogue_members(m->catalogue);
	struct differences d = { 0 };
	unsigned missing = target.members;
	for (unsigned i = 0; i < s->member_count; i++) {
		const struct group_member_status *is = &s->member[i];
		int number = member_by_id(m, is->id);
		bool is_voter = is->role == GROUP_VOTER;
		if (number < 0 && is->id != m->self && !peers_find(m->peers, is->id))
			*(is_voter ? &d.old_voter : &d.old_learner) = is->id;
		if (number < 0) continue;
		missing &= ~(1u << number);
		if (is_voter || !(target.voters >> number & 1)) continue;
		d.is_incomplete = true;
		if (is->match && is->match + CLOSE_BEHIND >= s->commit && peers_is_up(m->peers, is->id))
			d.to_promote = is->id;
	}
	for (unsigned i = 0; i < members->count; i++) {
		if (!(missing >> i & 1)) continue;
		d.is_incomplete |= target.voters >> i & 1;
		if (peers_is_up(m->peers, members->at[i].id)) d.to_add = members->at[i].id;
	}
	return d;
}

/* Returns true if the group needs another step later. A member that is down causes one when it comes back. */
static bool steer_group(struct membership *m, uint64_t id, struct target target)
{
	struct group *g = raft_group_find(m->groups, id);
	struct group_status s = { 0 };
	if (g) group_status(g, &s);
	if (!s.leading) return false;
	if (map_get(&m->moves, map_key_u64(&id))) return true;
	if (m->is_leaving) return membership_step_down(m, id, SLICE_NULL) == OK;
	if (!m->is_current) return false;
	struct differences d = steer_compare(m, &s, target);
	struct move *move = NULL;
	if (d.old_learner)
		move = move_new(m, id, GROUP_REMOVE, d.old_learner);
	else if (d.to_add)
		move = move_new(m, id, GROUP_ADD, d.to_add);
	else if (d.old_voter && (d.to_promote || !d.is_incomplete))
		move = move_new(m, id, GROUP_REMOVE, d.old_voter);
	else if (d.to_promote)
		move = move_new(m, id, GROUP_PROMOTE, d.to_promote);
	if (move) group_change(g, &move->change);
	return move || d.is_incomplete;
}

/* Every member has a replica of the catalogue. The first three or five vote. */
static struct target catalogue_target(const struct membership *m)
{
	unsigned count = catalogue_members(m->catalogue)->count;
	unsigned voters = count >= CATALOGUE_REPLICAS_MAX ? CATALOGUE_REPLICAS_MAX : CLUSTER_NODES_MIN;
	uint16_t all = (uint16_t)((1u << count) - 1);
	return (struct target) { all, (uint16_t)(all & ((1u << voters) - 1)) };
}

struct steering {
	struct membership *membership;
	bool is_unfinished;
};

static bool steer_row(void *arg, const struct catalogue_stream *row)
{
	struct steering *all = arg;
	uint16_t placed = catalogue_placed_on(&row->placement);
	all->is_unfinished |= steer_group(all->membership, row->group, (struct target) { placed, placed });
	return true;
}

bool steer_step(struct membership *m)
{
	struct steering all = { .membership = m };
	steer_start_transfers(m);
	all.is_unfinished = steer_group(m, CATALOGUE_GROUP, catalogue_target(m));
	catalogue_each(m->catalogue, steer_row, &all);
	if (m->is_leaving && !all.is_unfinished) m->has_left = true;
	return all.is_unfinished || m->moves.count;
}

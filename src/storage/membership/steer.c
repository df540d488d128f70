/* SPDX-License-Identifier: Apache-2.0 */
/* steer — the leader of a group changes its members until they are those of the catalogue, one step at a time, and
 * hands its leadership over when that is requested.
 *
 *   a new member        add as learner ─> it catches up ─> promote
 *   a replaced disk     add as learner ─> it catches up ─> remove the old member ─> promote
 *   one too many        all that stay vote and are sound ─> remove it; a leader hands over first
 *   leadership          the successor catches up ─> all nodes hold messages back ─> those in flight arrive ─> transfer
 *
 * The old member goes before the promotion, because with four voters of which one is lost, a second loss would leave
 * no majority for ever. The catalogue of this node may be behind. So a node that it does not list is never removed
 * while it is connected, and a listed one only by the row whose configuration the group has applied. */
#include "membership_internal.h"

#include "thebes/raft_pace.h"
#include "thebes/station_transfer.h"

#define YIELD_NS MILLIS(15) /* besides a round trip */
#define YIELD_RTT_MAX_NS MILLIS(200)
#define SUCCESSOR_WAIT_NS SECONDS(60)
enum { CLOSE_BEHIND = 64 }; /* entries that a learner may lack when it counts as caught up */

/* A change of one group. */
struct move {
	struct membership *membership;
	uint64_t group;
	struct group_change change;
	uint64_t transfer_at_ns;   /* 0: the change has started, or awaits the successor */
	uint64_t awaited_until_ns; /* not 0: the successor is catching up. Any other move replaces this one */
	bool awaits_link;          /* also while the successor lags in other groups */
};

/* Who should be in a group, as bits of members. */
struct target {
	uint16_t members, voters;
	bool is_newest; /* no leader of the group has followed a later one */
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
	const struct move *removed = map_del(&m->moves, move_key(move));
	ASSERT(removed == move);
	mem_free(move);
}

static void move_done(struct group_change *c)
{
	struct move *move = CONTAINER_OF(c, struct move, change);
	ASSERT(move->transfer_at_ns == 0);
	move->membership->needs_steering = true;
	if (c->result == OK) membership_step_soon(move->membership);
	move_end(move);
}

static struct move *move_new(struct membership *m, uint64_t group, enum group_change_kind kind, uint64_t member)
{
	ASSERT(member != m->self || kind == GROUP_PROMOTE); /* a leader hands over before it is removed */
	struct move *move = map_get(&m->moves, map_key_u64(&group));
	if (move && move->awaited_until_ns) move_end(move);

	move = NEW(struct move);
	*move = (struct move) {
		.membership = m, .group = group, .change = { .kind = kind, .member = member, .done = move_done }
	};
	const struct move *running = map_put(&m->moves, move);
	ASSERT(!running); /* one change of a group at a time */
	return move;
}

static bool group_is_moving(const struct membership *m, uint64_t group)
{
	const struct move *move = map_get(&m->moves, map_key_u64(&group));
	return move && !move->awaited_until_ns;
}

/* ---- leadership ---- */

/* Returns the member's node if it is a voter that is up and stays; else NULL. */
static const struct peer_node *steer_candidate(const struct membership *m, const struct group_member_status *is)
{
	const struct peer_node *p = peers_find(m->peers, is->id);
	if (is->role != GROUP_VOTER || !p || !p->is_up) return NULL;
	return p->claims.is_ready && !p->claims.is_leaving && !p->claims.is_hanging ? p : NULL;
}

/* Returns a candidate, 0 if there is none. Only the preferred one may be catching up. Among those that have everything,
 * the choice differs from group to group. */
static uint64_t steer_successor(
	const struct membership *m, uint64_t group, const struct group_status *s, struct slice preferred)
{
	uint64_t best = 0, best_match = 0;
	for (unsigned i = 0; i < s->member_count; i++) {
		const struct group_member_status *other = &s->member[(i + group / s->member_count) % s->member_count];
		const struct peer_node *p = steer_candidate(m, other);
		if (!p) continue;
		if (slice_eq_str(preferred, p->name)) return other->id;
		if (other->is_catching_up || other->match <= best_match) continue;
		best = other->id;
		best_match = other->match;
	}
	return best;
}

static bool transfer_is_deferred(const struct move *move)
{
	const struct station *s = stations_find_group(move->membership->stations, move->group);
	return s && station_defers_transfer(s);
}

/* The leader serves as usual until its successor is current. The transfer would also wait behind the backlog of another
 * group, and be abandoned, so a move that is not urgent waits for that too. */
static void transfer_await_successor(struct move *move, const struct group_status *s)
{
	struct membership *m = move->membership;
	const uint64_t now = io_now_ns(m->io);
	const struct group_member_status *successor = NULL;
	for (const struct group_member_status *is = s->member; is < s->member + s->member_count; is++)
		if (is->id == move->change.member && steer_candidate(m, is)) successor = is;

	const bool is_late = now >= move->awaited_until_ns;
	const bool awaits_link = move->awaits_link && !is_late && raft_peer_lags(m->groups, move->change.member);
	if (!s->leading || !successor || (is_late && successor->is_catching_up)) {
		move_end(move);
	} else if (!successor->is_catching_up && !awaits_link && (is_late || !transfer_is_deferred(move))) {
		move->awaited_until_ns = 0;
		move->transfer_at_ns = now + YIELD_NS + u64_min(peers_longest_rtt_ns(m->peers), YIELD_RTT_MAX_NS);
		steer_yield(m, move->group, true);
	}
}

enum err steer_step_down(struct membership *m, uint64_t group, struct slice preferred, bool is_urgent)
{
	const struct group *g = raft_group_find(m->groups, group);
	struct group_status s = { 0 };
	if (g) group_status(g, &s);
	if (!s.leading) return ERR_NOT_LEADER;
	if (group_is_moving(m, group)) return ERR_BUSY;
	uint64_t successor = steer_successor(m, group, &s, preferred);
	if (!successor) return ERR_NOT_FOUND;

	struct move *move = move_new(m, group, GROUP_TRANSFER, successor);
	move->awaits_link = !is_urgent;
	move->awaited_until_ns = io_now_ns(m->io) + SUCCESSOR_WAIT_NS;
	transfer_await_successor(move, &s);
	membership_step_soon(m);
	return OK;
}

enum err membership_step_down(struct membership *m, uint64_t group, struct slice preferred)
{
	return steer_step_down(m, group, preferred, preferred.n == 0);
}

void steer_start_transfers(struct membership *m)
{
	struct buf due = { 0 };
	struct move *move;
	for (size_t at = 0; (move = map_next(&m->moves, &at)) != NULL;)
		if (move->awaited_until_ns || (move->transfer_at_ns && move->transfer_at_ns <= io_now_ns(m->io)))
			buf_append_le64(&due, move->group);
	for (size_t at = 0; at < due.n; at += 8) {
		uint64_t id = le64_get(due.p + at);
		struct group *g = raft_group_find(m->groups, id);
		move = map_get(&m->moves, map_key_u64(&id));
		ASSERT(move && move->change.kind == GROUP_TRANSFER);
		move->transfer_at_ns = 0;
		if (!g) {
			move_end(move);
		} else if (move->awaited_until_ns) {
			struct group_status s;
			group_status(g, &s);
			transfer_await_successor(move, &s);
		} else {
			group_change(g, &move->change);
		}
	}
	buf_deinit(&due);
}

/* ---- members ---- */

/* The differences between a group and its target. Each uint64_t is a raft id; 0: none. */
struct differences {
	uint64_t to_add, to_promote;
	uint64_t old_learner, old_voter;     /* replaced stores */
	uint64_t extra_learner, extra_voter; /* other members; of the voters the one that is furthest behind */
	uint64_t extra_voter_rank;
	bool is_self_extra;
	bool is_incomplete; /* a voter of the target does not vote yet */
	bool is_unsound;    /* a voter of the target is down, behind or damaged */
};

bool member_is_sound(const struct membership *m, const struct group_status *s, const struct group_member_status *is)
{
	return is->is_sound && is->match && is->match + CLOSE_BEHIND >= s->commit && member_is_up(m, is->id);
}

static void steer_compare_member(const struct membership *m, const struct group_status *s,
	const struct group_member_status *is, struct target target, struct differences *d)
{
	int number = member_by_id(m, is->id);
	bool is_voter = is->role == GROUP_VOTER, is_sound = member_is_sound(m, s, is);
	if (number < 0) {
		if (is->id != m->self && !peers_find(m->peers, is->id))
			*(is_voter ? &d->old_voter : &d->old_learner) = is->id;
	} else if (target.voters >> number & 1) {
		d->is_incomplete |= !is_voter;
		d->is_unsound |= !is_sound;
		if (!is_voter && is_sound) d->to_promote = is->id;
	} else if (is->id == m->self) {
		d->is_self_extra = true;
	} else if (is_voter) {
		uint64_t rank = is_sound ? is->match : 0;
		if (d->extra_voter && rank >= d->extra_voter_rank) return;
		d->extra_voter = is->id;
		d->extra_voter_rank = rank;
	} else if (!(target.members >> number & 1)) {
		d->extra_learner = is->id;
	}
}

static struct differences steer_compare(const struct membership *m, const struct group_status *s, struct target target)
{
	ASSERT((target.voters & ~target.members) == 0);
	const struct catalogue_members *members = catalogue_members(m->catalogue);
	struct differences d = { 0 };
	unsigned missing = target.members;
	for (unsigned i = 0; i < s->member_count; i++) {
		int number = member_by_id(m, s->member[i].id);
		if (number >= 0) missing &= ~(1u << number);
		steer_compare_member(m, s, &s->member[i], target, &d);
	}
	for (unsigned i = 0; i < members->count; i++) {
		if (!(missing >> i & 1)) continue;
		d.is_incomplete |= target.voters >> i & 1;
		if (peers_is_up(m->peers, members->at[i].id)) d.to_add = members->at[i].id;
	}
	return d;
}

/* A voter that is up goes only when the target is complete; one that is down goes like a replaced store. The others must
 * be able to commit that. A node that has just fallen silent still counts as up, but lacks the newest entry. */
static bool steer_can_drop_voter(const struct membership *m, const struct group_status *s, const struct differences *d)
{
	unsigned others = 0, current = 0;
	for (const struct group_member_status *is = s->member; is < s->member + s->member_count; is++) {
		if (is->role != GROUP_VOTER || is->id == d->extra_voter) continue;
		others++;
		current += is->id == m->self || (member_is_sound(m, s, is) && is->match >= s->commit);
	}
	if (current <= others / 2) return false;
	return member_is_up(m, d->extra_voter) ? !d->is_incomplete && !d->is_unsound
					       : d->to_promote || !d->is_incomplete;
}

/* Returns the next change, NULL if none is possible now. */
static struct move *steer_choose(struct membership *m, uint64_t id, const struct group_status *s,
	const struct differences *d, struct target target)
{
	ASSERT(s->leading && m->is_current);
	if (d->old_learner) return move_new(m, id, GROUP_REMOVE, d->old_learner);
	if (d->extra_learner && target.is_newest) return move_new(m, id, GROUP_REMOVE, d->extra_learner);
	const bool is_full = s->member_count == GROUP_MEMBERS_MAX; /* a replaced store then has to go first */
	if (d->to_add && !is_full) return move_new(m, id, GROUP_ADD, d->to_add);
	if (d->old_voter && (d->to_promote || !d->is_incomplete || is_full))
		return move_new(m, id, GROUP_REMOVE, d->old_voter);
	if (d->extra_voter && target.is_newest && steer_can_drop_voter(m, s, d)) {
		int number = member_by_id(m, d->extra_voter);
		ASSERT(number >= 0 && !(target.voters >> number & 1));
		bool stays = target.members >> number & 1;
		return move_new(m, id, stays ? GROUP_DEMOTE : GROUP_REMOVE, d->extra_voter);
	}
	return d->to_promote ? move_new(m, id, GROUP_PROMOTE, d->to_promote) : NULL;
}

/* Returns true if the group needs another step later. A member that is down causes one when it comes back. */
static bool steer_group(struct membership *m, uint64_t id, struct target target)
{
	struct group *g = raft_group_find(m->groups, id);
	struct group_status s = { 0 };
	if (g) group_status(g, &s);
	if (!s.leading) return false;
	if (group_is_moving(m, id)) return true;
	if (membership_is_leaving(m)) return membership_step_down(m, id, SLICE_NULL) == OK;
	if (space_hands_over(m, id, &s)) return true;
	if (!m->is_current) return false;
	struct differences d = steer_compare(m, &s, target);
	/* A removed node keeps its vote until a third one has joined: see catalogue_serving_term. */
	d.is_incomplete |= id == CATALOGUE_GROUP && __builtin_popcount(target.voters) < CLUSTER_NODES_MIN;
	/* A move of a vote begins only if it can end, because a surplus voter may give its zone half of the votes. */
	if (id == CATALOGUE_GROUP && d.is_unsound && catalogue_votes_only_move(m)) d.to_promote = 0;
	bool is_moving = id != CATALOGUE_GROUP && (d.extra_voter || d.is_self_extra);
	group_pace(g, is_moving ? m->conf->healing.move_bytes_per_s : 0);
	struct move *move = steer_choose(m, id, &s, &d, target);
	if (move)
		group_change(g, &move->change);
	else if (d.is_self_extra && target.is_newest && !d.extra_voter && !d.is_incomplete && !d.is_unsound)
		return membership_step_down(m, id, SLICE_NULL) != ERR_NOT_LEADER;
	return move || d.is_incomplete || d.extra_learner || d.extra_voter || d.is_self_extra;
}

/* Every member has a replica of the catalogue. So has a removed one while it is up: it learns from it where its clients'
 * streams are, and which replicas to give up. */
static struct target catalogue_target(const struct membership *m)
{
	const struct catalogue_members *members = catalogue_members(m->catalogue);
	struct target target = { .voters = members_voting(m), .is_newest = members_voting_is_final(m) };
	for (unsigned i = 0; i < members->count; i++)
		if (!members->at[i].is_removed || member_is_up(m, members->at[i].id))
			target.members |= (uint16_t)(1u << i);
	return target;
}

/* Each change of a row raises the revision of its configuration. A stream may have applied a revision that the catalogue
 * has lost; the catalogue's index has jumped far beyond it then (group_recover_alone). */
static bool row_is_newest(const struct membership *m, const struct station *s)
{
	uint64_t applied = stream_config(station_stream(s))->revision, listed = station_listed_config(s)->revision;
	bool is_lost = applied > listed && applied + INT32_MAX < catalogue_index(m->catalogue);
	return !m->needs_resync && (applied == listed || is_lost);
}

struct steering {
	struct membership *membership;
	bool is_unfinished;
};

static bool steer_row(void *arg, const struct catalogue_stream *row)
{
	struct steering *all = arg;
	uint16_t placed = catalogue_placed_on(&row->placement);
	struct membership *m = all->membership;
	const struct station *s = stations_find_any(m->stations, row->account, row->name);
	if (!s || station_group(s) != row->group || !stream_is_leader(station_stream(s))) return true;
	if (!station_is_trusted(s)) return true;
	all->is_unfinished |= steer_group(m, row->group, (struct target) { placed, placed, row_is_newest(m, s) });
	return true;
}

bool steer_step(struct membership *m)
{
	struct steering all = { .membership = m };
	all.is_unfinished = steer_group(m, CATALOGUE_GROUP, catalogue_target(m));
	catalogue_each(m->catalogue, steer_row, &all);
	if (m->departure == DEPARTURE_LEAVING && !all.is_unfinished) departure_enter(m, DEPARTURE_LEFT);
	return all.is_unfinished || m->moves.count;
}

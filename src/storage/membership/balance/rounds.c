/* SPDX-License-Identifier: Apache-2.0 */
/* rounds — the leader of the catalogue asks all nodes about the groups that they lead, plans, and acts.
 *
 *   LOAD_QUESTION to all ─> LOAD_ANSWER of all, or a time-out ─> plan_moves ─┬─> a row with another member
 *                                                                            └─> HAND_OVER to the stream's leader
 *
 * A round keeps nothing that the next one depends on: moves in progress are found in the answers, so a new leader of the
 * catalogue continues where the last one stopped. */
#include "balance_internal.h"

#include <stdlib.h>

#include "thebes/stream/memory.h"
#include "thebes/stream/tier.h"

#define ANSWER_WAIT_NS SECONDS(2)
#define BUSY_INTERVAL_NS MILLIS(200)
#define IDLE_INTERVAL_NS SECONDS(3)
/* A round takes time for each stream, so the pause after it grows with them; less so if it has begun to copy replicas. */
#define INTERVAL_OF_A_STREAM_NS (200 * NS_PER_US)
#define COPYING_INTERVAL_OF_A_STREAM_NS (50 * NS_PER_US)
#define SMALL_BYTES_MAX (4 * MIB)
#define LEADER_INTERVAL_NS SECONDS(1)
/* Leaders that move in one interval: so many that all could move in a minute, within these bounds. */
enum { LEADER_MOVES_MIN = 5, LEADER_MOVES_MAX = PLAN_LEADER_ACTIONS_MAX, LEADER_INTERVALS_FOR_ALL = 60 };

/* ---- on the leaders of streams ---- */

struct load_answer {
	const struct membership *membership;
	struct buf bytes;
};

/* Returns group_load_report.copied_kib. */
static uint16_t stream_copied_kib(const struct stream *s, const struct group *g, uint64_t stored_bytes)
{
	struct log_group_info log;
	log_group_info(group_log(g), &log);
	const uint64_t kib = 1 + (u64_max(stored_bytes, log.stored_bytes) + stream_state_bytes(s)) / KIB;
	return kib <= UINT16_MAX ? (uint16_t)kib : 0;
}

static bool load_add_row(void *arg, const struct catalogue_stream *row)
{
	struct load_answer *answer = arg;
	const struct membership *m = answer->membership;
	if (relay_leader(m->relay, row->group) != m->self) return true;
	const struct station *station = stations_find_any(m->stations, row->account, row->name);
	const struct group *g = raft_group_find(m->groups, row->group);
	struct group_status s = { 0 };
	struct stream_state state;
	if (g) group_status(g, &s);
	/* A damaged only replica is reported without a sound member, so that the plan can name the obstacle. */
	uint16_t placed = catalogue_placed_on(&row->placement);
	int self = member_by_id(m, m->self);
	bool is_read_only = g && s.state == GROUP_READ_ONLY && self >= 0 && placed == node_bit(self);
	if ((!s.leading && !is_read_only) || !station || station_group(station) != row->group) return true;
	stream_state(station_stream(station), &state);
	struct group_load_report report = { .group = row->group,
		.stored_bytes = state.bytes - u64_min(state.bytes, stream_released_bytes(station_stream(station))) };
	report.copied_kib = stream_copied_kib(station_stream(station), g, report.stored_bytes);
	for (const struct group_member_status *is = s.member; is < s.member + s.member_count; is++) {
		int number = member_by_id(m, is->id);
		if (number < 0) continue;
		report.members |= node_bit(number);
		if (is->role == GROUP_VOTER) report.voters |= node_bit(number);
		const bool is_current = member_is_sound(m, &s, is) && !is->is_catching_up;
		if (is->id == m->self ? !s.is_damaged : is_current) report.sound |= node_bit(number);
	}
	if (is_read_only) {
		report.members = report.voters = placed;
		report.sound = 0;
	}
	load_report_encode(&answer->bytes, &report);
	return true;
}

/* The caller frees the result. */
static struct buf load_answer_make(const struct membership *m)
{
	struct load_answer answer = { .membership = m };
	if (m->is_current) catalogue_each(m->catalogue, load_add_row, &answer);
	return answer.bytes;
}

void balance_on_load_question(struct membership *m, const struct relay_msg *in)
{
	int number = member_by_id(m, in->from);
	if (number < 0) return;
	struct buf answer = load_answer_make(m);
	(void)balance_send(m, (unsigned)number,
		(struct relay_msg) {
			.what = MESSAGE_LOAD_ANSWER, .number = in->number, .payload = buf_slice(&answer) });
	buf_deinit(&answer);
}

/* A user's step-down may have crossed the order. On a saturated link, each step of a transfer would wait for the
 * backlog. */
void balance_on_hand_over(struct membership *m, const struct relay_msg *in)
{
	int successor = member_by_id(m, in->number);
	if (successor < 0 || in->group == CATALOGUE_GROUP || m->is_closing) return;
	if (in->flags == REASON_COUNT && (holds_have(m, in->group) || peers_are_draining(m->peers))) return;
	(void)membership_step_down(m, in->group, slice_of_str(catalogue_members(m->catalogue)->at[successor].name));
}

/* ---- acting ---- */

struct planned_move {
	struct member_op op;
	struct catalogue_req req;
	struct plan_action action;
	size_t account_n, name_n;
	char names[]; /* account and stream */
};

static void planned_move_done(struct catalogue_req *r)
{
	struct planned_move *move = CONTAINER_OF(r, struct planned_move, req);
	struct membership *m = move->op.membership;
	const struct catalogue_stream row = { .account = slice_of(move->names, move->account_n),
		.name = slice_of(move->names + move->account_n, move->name_n) };
	ASSERT(m->moving_row_count > 0);
	m->moving_row_count--;
	if (r->result == OK) status_add_action(m, balance_note_of(m, &row, move->action));
	member_op_free(&move->op);
}

static void round_move_replica(struct membership *m, const struct plan_stream *s, const struct plan_action *a)
{
	const struct catalogue_stream *row = s->row;
	struct planned_move *move = member_op_new(m, sizeof *move + row->account.n + row->name.n);
	move->req = (struct catalogue_req) { .done = planned_move_done,
		.members = (s->placed & (uint16_t)~node_bit(a->from)) | node_bit(a->to) };
	move->action = *a;
	move->account_n = row->account.n;
	move->name_n = row->name.n;
	memcpy(move->names, row->account.p, row->account.n);
	memcpy(move->names + row->account.n, row->name.p, row->name.n);
	ASSERT(nodes_count(move->req.members) == nodes_count(s->placed));
	if (row_propose_members(m, row, &move->req) == OK)
		m->moving_row_count++;
	else
		member_op_free(&move->op);
}

static void round_move_leader(struct membership *m, const struct plan_stream *s, const struct plan_action *a)
{
	const struct catalogue_member *members = catalogue_members(m->catalogue)->at;
	const struct relay_msg order = { .what = MESSAGE_HAND_OVER,
		.flags = (uint8_t)a->reason,
		.group = s->row->group,
		.number = members[a->to].id };
	if (members[a->from].id == m->self)
		balance_on_hand_over(m, &order);
	else if (!balance_send(m, (unsigned)a->from, order))
		return;
	m->balance->round.leaders_at_ns = io_now_ns(m->io) + LEADER_INTERVAL_NS;
	status_add_action(m, balance_note_of(m, s->row, *a));
}

/* ---- planning ---- */

struct round_model {
	const struct membership *membership;
	struct plan_cluster cluster;
	ARRAY(struct plan_stream) streams;
};

static int load_compare(const void *a, const void *b)
{
	const struct group_load_report *x = a, *y = b;
	return x->group != y->group ? (x->group < y->group ? -1 : 1) : x->leader - y->leader;
}

/* Only the report of the node that still leads counts. A stream that is being restored is filled on one node. */
static bool model_add_row(void *arg, const struct catalogue_stream *row)
{
	struct round_model *model = arg;
	const struct membership *m = model->membership;
	const struct balance_round *round = &m->balance->round;
	const struct stream_config *config = row_config(m, row);
	if (!config || config->is_restoring) return true;
	const struct group_load_report key = { .group = row->group,
		.leader = member_by_id(m, relay_leader(m->relay, row->group)) };
	const struct group_load_report *load =
		round->loads.count ? bsearch(&key, round->loads.items, round->loads.count, sizeof key, load_compare)
				   : NULL;
	struct plan_stream s = { .row = row,
		.need = place_need(&model->cluster, row->account, config),
		.placed = catalogue_placed_on(&row->placement),
		.is_held = holds_have(m, row->group),
		.leader = PLAN_NO_NODE };
	if (load && load->members >> model->cluster.node_count == 0) {
		s.leader = load->leader;
		s.members = load->members;
		s.voters = load->voters;
		s.sound = load->sound;
		s.need.stored_bytes = load->stored_bytes;
		s.copied_bytes = load->copied_kib ? load->copied_kib * (uint64_t)KIB : UINT64_MAX;
	}
	array_push(&model->streams, s);
	return true;
}

/* Returns true if a member is up whose version announces nothing. Its leaders are neither seen nor moved. */
static bool cluster_is_mixed(const struct membership *m)
{
	const struct catalogue_members *members = catalogue_members(m->catalogue);
	struct node_profile profile;
	for (unsigned i = 0; i < members->count; i++)
		if (!members->at[i].is_removed && member_is_up(m, members->at[i].id) && !member_profile(m, i, &profile))
			return true;
	return false;
}

/* Without all answers the moves in progress cannot be counted, so no replica moves. */
static struct plan_options round_options(const struct membership *m, size_t stream_count)
{
	const struct balance *b = m->balance;
	uint64_t now = io_now_ns(m->io);
	/* The small replicas of one move have no more bytes than a large one would copy until the next round. */
	const uint64_t rate = m->conf->healing.move_bytes_per_s;
	const uint64_t paced_bytes = rate ? rate / (SECONDS(1) / BUSY_INTERVAL_NS) : UINT64_MAX;
	uint64_t leader_moves =
		u64_min(u64_max(stream_count / LEADER_INTERVALS_FOR_ALL, LEADER_MOVES_MIN), LEADER_MOVES_MAX);
	unsigned replica_moves = diag_fault(m->diag, FAULT_bug_moves_unbounded) ? PLAN_ACTIONS_MAX
										: (unsigned)m->conf->healing.moves_max;
	return (struct plan_options) { .replica_moves_max = b->round.awaited || m->moving_row_count ? 0 : replica_moves,
		.small_bytes = u64_min(paced_bytes, SMALL_BYTES_MAX),
		.leader_moves_max = now >= b->round.leaders_at_ns ? (unsigned)leader_moves : 0,
		.is_calm = now - b->calm_since_ns >= m->conf->healing.delay_ns && !cluster_is_mixed(m),
		.balances_leaders = m->conf->healing.balance_leaders,
		.balances_replicas = m->conf->healing.balance_replicas,
		.follows_tags = m->conf->healing.follow_tags,
		.is_evening_leaders = b->round.is_evening_leaders,
		.is_evening_replicas = b->round.is_evening_replicas,
		.has_bug_no_leader = diag_fault(m->diag, FAULT_bug_rebuild_without_leader),
		.has_bug_zones = diag_fault(m->diag, FAULT_bug_zones_ignored) };
}

static void round_end(struct membership *m)
{
	struct balance_round *round = &m->balance->round;
	struct round_model model = { .membership = m };
	struct plan plan;
	if (round->loads.count) qsort(round->loads.items, round->loads.count, sizeof *round->loads.items, load_compare);
	place_model(m, &model.cluster);
	place_count_leaders(m, &model.cluster);
	catalogue_each(m->catalogue, model_add_row, &model);
	struct plan_stream *streams = model.streams.items, none = { 0 };
	size_t count = model.streams.count;
	const struct plan_options options = round_options(m, count);
	if (!streams) streams = &none;
	plan_moves(&model.cluster, streams, count, &options, &plan);
	status_set_round(m, streams, count);
	for (const struct plan_action *a = plan.actions; a < plan.actions + plan.action_count; a++)
		(a->is_leader ? round_move_leader : round_move_replica)(m, &streams[a->stream], a);
	const unsigned raised_count = auto_replicas_raise(m, &model.cluster, streams, count, &options, &plan);

	const uint64_t now = io_now_ns(m->io);
	const bool begins_copies = raised_count || m->moving_row_count;
	const bool is_busy = plan.action_count || plan.copying_count || plan.is_evening_replicas || round->is_wanted ||
			     now < round->leaders_at_ns;
	const uint64_t pause_ns = count * (begins_copies ? COPYING_INTERVAL_OF_A_STREAM_NS : INTERVAL_OF_A_STREAM_NS);
	array_deinit(&round->loads);
	*round = (struct balance_round) { .at_ns = now +
						   u64_max(is_busy ? BUSY_INTERVAL_NS : IDLE_INTERVAL_NS, pause_ns),
		.leaders_at_ns = round->leaders_at_ns,
		.has_planned = true,
		.is_evening_leaders = plan.is_evening_leaders,
		.is_evening_replicas = plan.is_evening_replicas };
	array_deinit(&model.streams);
}

/* ---- collecting ---- */

static bool node_balances(const struct membership *m)
{
	return catalogue_is_leader(m->catalogue) && membership_is_ready(m) && !membership_is_leaving(m) &&
	       !m->is_closing;
}

static void round_add_loads(struct balance_round *round, int number, struct slice answer)
{
	for (struct group_load_report report; load_report_decode(&answer, &report);) {
		report.leader = number;
		array_push(&round->loads, report);
	}
}

static void round_begin(struct membership *m)
{
	struct balance_round *round = &m->balance->round;
	struct node_profile profile;
	round->number = m->balance->run + io_now_ns(m->io) / 2 * 2; /* the run is odd, so this is not 0 */
	round->at_ns = io_now_ns(m->io) + ANSWER_WAIT_NS;
	round->is_wanted = false;
	for (unsigned i = 0; i < catalogue_members(m->catalogue)->count; i++) {
		if (!peers_is_up(m->peers, catalogue_members(m->catalogue)->at[i].id) ||
			!member_profile(m, i, &profile))
			continue;
		(void)balance_send(m, i, (struct relay_msg) { .what = MESSAGE_LOAD_QUESTION, .number = round->number });
		round->awaited |= node_bit((int)i);
	}
	struct buf own = load_answer_make(m);
	round_add_loads(round, member_by_id(m, m->self), buf_slice(&own));
	buf_deinit(&own);
}

void balance_on_load_answer(struct membership *m, const struct relay_msg *in)
{
	struct balance_round *round = &m->balance->round;
	int number = member_by_id(m, in->from);
	if (in->number != round->number || !nodes_have(round->awaited, number)) return;
	round->awaited &= (uint16_t)~node_bit(number);
	round_add_loads(round, number, in->payload);
	records_read(m);
	if (!round->awaited && node_balances(m)) round_end(m);
}

void round_soon(struct membership *m)
{
	struct balance_round *round = &m->balance->round;
	round->is_wanted = true;
	if (!round->number) round->at_ns = u64_min(round->at_ns, io_now_ns(m->io) + BUSY_INTERVAL_NS);
}

/* ---- life ---- */

void balance_step(struct membership *m)
{
	struct balance_round *round = &m->balance->round;
	records_read(m);
	profiles_step(m);
	if (!node_balances(m)) {
		array_deinit(&round->loads);
		*round = (struct balance_round) { 0 };
		status_set_round(m, NULL, 0);
		return;
	}
	records_step(m);
	if (io_now_ns(m->io) < round->at_ns) return;
	if (round->number)
		round_end(m);
	else if (!m->moving_row_count)
		round_begin(m);
}

void balance_on_members(struct membership *m) { m->balance->are_records_stale = true; }

void balance_open(struct membership *m)
{
	m->balance = NEW(struct balance);
	*m->balance = (struct balance) { .run = io_random_u64(m->io) | 1, .stepped_ns = io_now_ns(m->io) };
	holds_init(m);
	records_open(m);
}

void balance_close(struct membership *m) { object_unwatch(&m->balance->watch); }

void balance_free(struct membership *m)
{
	struct balance *b = m->balance;
	for (unsigned i = 0; i < PLAN_NODES_MAX; i++) {
		buf_deinit(&b->members[i].profile);
		buf_deinit(&b->members[i].stored_tags);
	}
	buf_deinit(&b->profile);
	buf_deinit(&b->stored_unique_tag);
	array_deinit(&b->round.loads);
	holds_deinit(m);
	status_deinit(m);
	mem_free(b);
}

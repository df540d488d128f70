/* SPDX-License-Identifier: Apache-2.0 */
/* release — a node deletes the data of a replica only when the leader of its group has confirmed that the group does not
 * need it (S21a). The catalogue alone is not enough: it names where the replicas should be, and the new ones may still be
 * empty.
 *
 *   the row does not name this node ──QUESTION──> leader: not a member ─> barrier ─> still none ──RELEASE──> group_vacate
 *
 * A sole voter in an older copy of a store asks in the same way (S22). If another node leads its group, its data is
 * superseded, and it is refilled like any vacant replica. The barrier proves that the leader is not a deposed one. */
#include "membership_internal.h"

#define ASK_INTERVAL_NS MILLIS(200)

bool replica_may_be_superseded(
	const struct membership *m, const struct catalogue_stream *row, const struct group_status *s)
{
	if (!s->is_sole_voter || s->is_recovered || !log_may_miss_groups(m->log)) return false;
	const struct station *station = row ? stations_find_any(m->stations, row->account, row->name) : NULL;
	return !station || !station_is_only_here(station);
}

/* ---- asking ---- */

struct release_round {
	struct membership *membership;
	bool may_ask, is_unfinished;
};

static bool release_row(void *arg, const struct catalogue_stream *row)
{
	struct release_round *round = arg;
	struct membership *m = round->membership;
	ASSERT(m->is_current);
	struct group *g = raft_group_find(m->groups, row->group);
	bool is_placed = membership_is_placed_here(m, row);
	struct group_status s;
	if (!g || (is_placed && !log_may_miss_groups(m->log))) return true;
	group_status(g, &s);
	bool is_superseded = replica_may_be_superseded(m, row, &s);
	uint64_t leader = relay_leader(m->relay, row->group);
	if (is_placed && !is_superseded && s.state != GROUP_OPENING) return true;
	round->is_unfinished = true;
	if (s.installing) return true;
	if (s.is_vacant && !is_placed) {
		row_sync(m, row);
	} else if (!is_placed && diag_fault(m->diag, FAULT_bug_s21a_unconfirmed)) {
		(void)group_vacate(g, &(struct group_release) { s.last_term, s.last, false, leader });
	} else if (round->may_ask && leader && leader != m->self && (is_superseded || !is_placed)) {
		const struct relay_msg question = { .kind = RELAY_MEMBERSHIP,
			.what = MESSAGE_RELEASE_QUESTION,
			.flags = is_superseded,
			.group = row->group,
			.account = row->account,
			.stream = row->name };
		(void)relay_send_to(m->relay, leader, &question);
	}
	return true;
}

bool release_step(struct membership *m)
{
	uint64_t now = io_now_ns(m->io);
	struct release_round round = { .membership = m, .may_ask = now >= m->release_at_ns };
	if (!m->is_current || member_by_id(m, m->self) < 0) return false;
	catalogue_each(m->catalogue, release_row, &round);
	if (round.may_ask && round.is_unfinished) m->release_at_ns = now + ASK_INTERVAL_NS;
	return round.is_unfinished;
}

void release_on_answer(struct membership *m, const struct relay_msg *in)
{
	const struct catalogue_stream *row = catalogue_find(m->catalogue, in->account, in->stream);
	struct group *g = raft_group_find(m->groups, in->group);
	struct group_status s;
	if (!g || !row || row->group != in->group || in->payload.n != 8 || !m->is_current) return;
	const struct group_release release = { le64_get(in->payload.p), in->number, in->flags != 0, in->from };
	group_status(g, &s);
	if (release.is_superseded ? !replica_may_be_superseded(m, row, &s) : membership_is_placed_here(m, row)) return;
	if (release.is_superseded && other_history_takes_superseded(m, row)) return;
	if (s.is_vacant || group_vacate(g, &release) != OK) return; /* the next step asks again */
	diag_line(m->diag, DIAG_INFO, "JetStream: the replica of %s on this node is deleted: %s",
		log_group_label(group_log(g)),
		release.is_superseded ? "it is an older copy, and another node leads the stream"
				      : "the stream has removed it");
	membership_step_soon(m);
}

/* ---- answering ---- */

struct confirmation {
	struct member_op op;
	struct group_barrier barrier;
	struct relay_msg answer; /* account and stream are in `text`; from: the node that asked */
	uint64_t term;
	uint8_t text[];
};

/* Returns true if this node serves the group, and the node that asked can be released. */
static bool release_is_due(const struct membership *m, const struct relay_msg *question, struct group_status *s)
{
	const struct group *g = raft_group_find(m->groups, question->group);
	if (!g || m->is_closing || relay_leader(m->relay, question->group) != m->self) return false;
	group_status(g, s);
	for (unsigned i = 0; i < s->member_count; i++)
		if (s->member[i].id == question->from && !question->flags) return false;
	return s->leading;
}

static void confirmation_done(struct group_barrier *b)
{
	struct confirmation *c = CONTAINER_OF(b, struct confirmation, barrier);
	struct membership *m = c->op.membership;
	struct group_status s;
	uint8_t term[8];
	if (b->result == OK && release_is_due(m, &c->answer, &s) && s.term == c->term) {
		le64_put(term, s.term);
		c->answer.number = s.commit;
		c->answer.payload = slice_of(term, sizeof term);
		(void)relay_send_to(m->relay, c->answer.from, &c->answer);
	}
	member_op_free(&c->op);
}

void release_on_question(struct membership *m, const struct relay_msg *in)
{
	struct group_status s;
	if (!in->account.n || !in->stream.n || !release_is_due(m, in, &s)) return;
	struct confirmation *c = member_op_new(m, sizeof *c + in->account.n + in->stream.n);
	memcpy(c->text, in->account.p, in->account.n);
	memcpy(c->text + in->account.n, in->stream.p, in->stream.n);
	c->answer = (struct relay_msg) { .kind = RELAY_MEMBERSHIP,
		.what = MESSAGE_RELEASE,
		.flags = in->flags,
		.group = in->group,
		.from = in->from,
		.account = slice_of(c->text, in->account.n),
		.stream = slice_of(c->text + in->account.n, in->stream.n) };
	c->term = s.term;
	c->barrier.done = confirmation_done;
	group_barrier(raft_group_find(m->groups, in->group), &c->barrier);
}

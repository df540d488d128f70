/* SPDX-License-Identifier: Apache-2.0 */
/* recover — continues groups whose majority is lost or in doubt, when an operator accepts the loss (S24).
 *
 *   survey of all nodes ─> a group that can elect nobody ─> its best replica finds out which messages no replica has
 *                       ─> it becomes the only member, with the messages of all replicas
 *                       ─> its leader adds the others again (steer.c), and each gets a snapshot
 *
 * Every member must answer, with its own store or an empty one. A member that is only cut off could otherwise be part of
 * a majority that goes on, and the group would have two leaders. A removed member need not answer, because it may be dead.
 * Its removal may be unfinished, so the report names it, and the operator must make sure that it is stopped.
 *
 * The account of a stream may continue that stream too, if it loses only messages that are damaged on every replica. */
#include "survey.h"

#include "thebes/js_json.h"
#include "thebes/loss_json.h"

enum { RECOVERIES_MAX = 32 }; /* that one request starts */

static const char *const verdict_names[] = {
	[GROUP_LACKS_MAJORITY] = "no_majority",
	[GROUP_IS_RECOVERING] = "recovering",
	[GROUP_IS_REPAIRING] = "recovering",
	[GROUP_IS_BUSY] = "starting",
	[GROUP_IS_STOPPED] = "stopped",
	[GROUP_IS_LOST] = "lost",
};

/* ---- judging a group ---- */

static bool log_is_ahead(const struct replica_report *a, const struct replica_report *b)
{
	return a->last_term != b->last_term ? a->last_term > b->last_term : a->last_index > b->last_index;
}

/* An earlier recovery has made the index of one of them jump. */
static bool logs_are_a_recovery_apart(const struct replica_report *a, const struct replica_report *b)
{
	return u64_max(a->last_index, b->last_index) - u64_min(a->last_index, b->last_index) > INT32_MAX;
}

/* A sole voter of an older copy raises its term with each start, so the end of its log proves nothing. Among the others,
 * the log that would win an election has all committed entries that any of them has. */
static bool replica_is_better(const struct replica_report *a, const struct replica_report *b)
{
	if (logs_are_a_recovery_apart(a, b)) return a->last_index > b->last_index;
	if ((a->flags ^ b->flags) & REPLICA_OLDER_COPY) return b->flags & REPLICA_OLDER_COPY;
	if (a->last_seq != b->last_seq && (a->flags | b->flags) & REPLICA_DAMAGED) return a->last_seq > b->last_seq;
	if ((a->flags ^ b->flags) & REPLICA_DAMAGED && a->group != CATALOGUE_GROUP) return b->flags & REPLICA_DAMAGED;
	return log_is_ahead(a, b);
}

/* Returns NULL if no replica has data. */
static const struct replica_report *group_best_replica(const struct membership *m, struct surveyed_group group)
{
	const struct replica_report *best = NULL;
	bool is_reversed = diag_fault(m->diag, FAULT_bug_s24_any_survivor);
	for (const struct replica_report *r = group.at; r < group.at + group.count; r++)
		if (r->flags & REPLICA_HAS_DATA && (!best || replica_is_better(r, best) != is_reversed)) best = r;
	return best;
}

/* Returns true if the node is a voter in the latest configuration of the replica. */
static bool replica_has_voter(const struct replica_report *r, uint64_t node)
{
	for (unsigned i = 0; i < r->member_count; i++)
		if (r->members[i] == node) return r->voters >> i & 1;
	return false;
}

static bool replica_is_voter(const struct replica_report *r) { return replica_has_voter(r, r->node); }

static bool replica_would_vote_for(const struct replica_report *r, const struct replica_report *candidate)
{
	return r->flags & REPLICA_VOTES && replica_has_voter(candidate, r->node) && !log_is_ahead(r, candidate);
}

static bool replica_has_majority(struct surveyed_group group, const struct replica_report *candidate)
{
	int votes = 0;
	for (const struct replica_report *r = group.at; r < group.at + group.count; r++)
		votes += replica_would_vote_for(r, candidate);
	return votes > __builtin_popcountll(candidate->voters) / 2;
}

/* G16: a replica reverts its uncommitted demotion. Then it is one more voter, and gets the votes of the replicas that
 * never had the demotion. These are no majority if the demotion is committed. */
static bool demoted_replica_has_majority(struct surveyed_group group, const struct replica_report *candidate)
{
	int votes = 1;
	for (const struct replica_report *r = group.at; r < group.at + group.count; r++)
		votes += replica_would_vote_for(r, candidate) && replica_has_voter(r, candidate->node);
	return votes > (__builtin_popcountll(candidate->voters) + 1) / 2;
}

/* Each candidate counts votes by its own configuration. A damaged replica may grant votes, but it does not campaign. */
static bool group_can_elect(struct surveyed_group group)
{
	const uint64_t unfit = REPLICA_DAMAGED | REPLICA_NO_CANDIDATE;
	for (const struct replica_report *r = group.at; r < group.at + group.count; r++) {
		if (!(r->flags & REPLICA_VOTES) || r->flags & unfit || !r->voters) continue;
		if (replica_is_voter(r) ? replica_has_majority(group, r) : demoted_replica_has_majority(group, r))
			return true;
	}
	return false;
}

/* A leader goes on for some seconds after its majority was lost or fell into doubt. A replica in doubt ignores it until
 * it has stepped down (S7), so only those count that could elect it again. Their logs still grow, and are not
 * compared. */
static bool leader_has_majority(struct surveyed_group group, const struct replica_report *leader)
{
	int votes = 0;
	for (const struct replica_report *r = group.at; r < group.at + group.count; r++)
		votes += (r == leader || r->flags & REPLICA_VOTES) && replica_has_voter(leader, r->node);
	return votes > __builtin_popcountll(leader->voters) / 2;
}

static bool group_has_lasting_leader(struct surveyed_group group)
{
	for (const struct replica_report *r = group.at; r < group.at + group.count; r++)
		if (r->flags & REPLICA_LEADS && leader_has_majority(group, r)) return true;
	return false;
}

static enum verdict group_judge(struct surveyed_group group, const struct replica_report *best)
{
	uint64_t flags = 0;
	for (size_t i = 0; i < group.count; i++) flags |= group.at[i].flags;
	if (flags & REPLICA_RECOVERING) return GROUP_IS_RECOVERING;
	if (flags & REPLICA_READ_ONLY) return GROUP_CAN_ELECT; /* `thebes station recover` applies */
	if (flags & REPLICA_LEADS) return group_has_lasting_leader(group) ? GROUP_CAN_ELECT : GROUP_IS_BUSY;
	if (best && group_can_elect(group)) return GROUP_CAN_ELECT;
	if (flags & REPLICA_BUSY) return GROUP_IS_BUSY;
	if (flags & REPLICA_STOPPED) return GROUP_IS_STOPPED;
	if (flags & REPLICA_REPAIRING) return GROUP_IS_REPAIRING;
	return best ? GROUP_LACKS_MAJORITY : GROUP_IS_LOST;
}

enum verdict group_verdict(const struct membership *m, struct surveyed_group group)
{
	return group_judge(group, group_best_replica(m, group));
}

enum outage group_outage(const struct membership *m, struct surveyed_group group)
{
	for (const struct replica_report *r = group.at; r < group.at + group.count; r++)
		if (r->flags & REPLICA_READ_ONLY && !(r->flags & REPLICA_RECOVERING)) return OUTAGE_DAMAGED;
	switch (group_verdict(m, group)) {
	case GROUP_IS_STOPPED: return OUTAGE_STOPPED;
	case GROUP_LACKS_MAJORITY: return OUTAGE_NO_MAJORITY;
	case GROUP_IS_LOST: return OUTAGE_NO_DATA;
	default: return OUTAGE_NONE;
	}
}

/* ---- the survivor ---- */

struct recovery {
	struct member_op op;
	struct group_accept_loss accept;
	uint64_t group;
	struct stream_recovery *requester; /* borrowed; NULL after an order */
};

static void recovery_done(struct group_accept_loss *a)
{
	struct recovery *r = CONTAINER_OF(a, struct recovery, accept);
	struct membership *m = r->op.membership;
	const struct log_group *lg = log_group_find(m->log, r->group);
	if (a->result == OK && lg)
		diag_line(m->diag, DIAG_WARN,
			"JetStream: %s continues from its replica on this node; the others are refilled",
			log_group_label(lg));
	if (a->result == OK && lg && a->loss.count) {
		struct buf seqs = { 0 };
		group_loss_print(&seqs, &a->loss);
		diag_line(m->diag, DIAG_WARN, "JetStream: %s has lost the messages with the sequences %s",
			log_group_label(lg), buf_str(&seqs));
		buf_deinit(&seqs);
	}
	membership_on_catalogue(m);
	if (r->requester) {
		r->requester->loss = a->loss;
		operator_answer(&r->requester->req, a->result, &(struct buf) { 0 });
	}
	member_op_free(&r->op);
}

static enum err recovery_start(
	struct membership *m, struct group *g, uint64_t term, int64_t skip_count, struct stream_recovery *requester)
{
	struct recovery *r = member_op_new(m, sizeof *r);
	r->accept.done = recovery_done;
	r->group = group_id(g);
	r->requester = requester;
	const struct station *s = stations_find_group(m->stations, r->group);
	if (s) stream_skip_in_recovery(station_stream(s), skip_count);
	enum err e = group_recover_alone(g, term, &r->accept);
	if (e != OK && s) stream_skip_in_recovery(station_stream(s), 0);
	if (e != OK) member_op_free(&r->op);
	return e;
}

void recover_on_inspect(struct membership *m, const struct relay_msg *in)
{
	struct group *g = raft_group_find(m->groups, in->group);
	if (g) group_inspect(g);
}

void recover_on_order(struct membership *m, const struct relay_msg *in)
{
	struct group *g = raft_group_find(m->groups, in->group);
	if (!g || in->number > INT64_MAX || relay_leader(m->relay, in->group)) return;
	struct group_status s;
	group_status(g, &s);
	if (s.is_recovering || (s.is_recovered && s.term > in->number && s.is_sole_voter))
		return; /* a repeated order */
	const int64_t skip_count = in->payload.n == sizeof skip_count ? (int64_t)le64_get(in->payload.p) : 0;
	if (!skip_count_is_valid(skip_count)) return;
	enum err e = recovery_start(m, g, in->number, skip_count, NULL);
	if (e == OK) return;
	diag_line(m->diag, e == ERR_BUSY ? DIAG_DEBUG : DIAG_ERROR, "JetStream: %s cannot be recovered: %s",
		log_group_label(group_log(g)),
		e == ERR_NO_SPACE ? "the disk has no space for a copy of it" : err_text(e));
}

/* ---- the request ---- */

static const char *replica_node_name(const struct membership *m, const struct replica_report *r)
{
	const struct peer_node *p = peers_find(m->peers, r->node);
	return r->node == m->self ? m->conf->server_name : p ? p->name : "";
}

static uint64_t group_highest_term(struct surveyed_group group)
{
	uint64_t term = 0;
	for (size_t i = 0; i < group.count; i++) term = u64_max(term, group.at[i].term);
	return term;
}

static void recover_order(
	struct membership *m, struct surveyed_group group, const struct replica_report *best, int64_t skip_count)
{
	uint8_t payload[sizeof skip_count];
	le64_put(payload, (uint64_t)skip_count);
	ASSERT(best >= group.at && best < group.at + group.count); /* S24: the survivor is a replica of this group */
	const struct relay_msg order = { .kind = RELAY_MEMBERSHIP,
		.what = MESSAGE_RECOVER,
		.group = best->group,
		.number = group_highest_term(group),
		.payload = slice_of(payload, skip_count ? sizeof payload : 0) };
	if (best->node == m->self)
		recover_on_order(m, &order);
	else
		(void)relay_send_to(m->relay, best->node, &order);
}

static void inspect_order(struct membership *m, const struct replica_report *best)
{
	const struct relay_msg order = { .kind = RELAY_MEMBERSHIP, .what = MESSAGE_INSPECT, .group = best->group };
	if (best->node == m->self)
		recover_on_inspect(m, &order);
	else
		(void)relay_send_to(m->relay, best->node, &order);
}

static void loss_print(struct buf *b, const struct replica_report *best)
{
	struct group_loss loss = { 0 };
	bool is_known = best->flags & REPLICA_INSPECTED && survey_loss_decode(best->loss, &loss);
	json_put_u64(b, "last_seq", u64_max(best->last_seq, loss.last_seq));
	if (best->flags & REPLICA_UNINSPECTED) json_put_bool(b, "checking", true);
	if (!is_known || !(loss.count || best->flags & REPLICA_DAMAGED)) return;
	group_loss_json_print(b, &loss);
}

static void removed_names_print(struct buf *b, struct slice names)
{
	if (names.n == 0) return;
	json_begin_array(b, "unreachable_removed");
	for (struct slice name; survey_text_decode(&names, &name);) {
		json_string_print(b, name);
		if (names.n) buf_append_byte(b, ',');
	}
	json_end_array(b);
}

static void verdict_print(struct buf *b, const struct survey *s, const struct replica_report *any,
	const struct replica_report *best, enum verdict verdict)
{
	ASSERT(verdict != GROUP_CAN_ELECT && (best || verdict != GROUP_LACKS_MAJORITY));
	const struct membership *m = s->membership;
	json_begin(b);
	json_put_str(b, "state", verdict_names[verdict]);
	if (any->group == CATALOGUE_GROUP) {
		json_put_bool(b, "catalogue", true);
	} else {
		json_put_text(b, "account", any->account);
		json_put_text(b, "stream", any->stream);
	}
	if (verdict == GROUP_IS_REPAIRING) json_put_bool(b, "checking", true);
	if (verdict == GROUP_LACKS_MAJORITY) {
		json_put_str(b, "node", replica_node_name(m, best));
		if (any->group != CATALOGUE_GROUP) loss_print(b, best);
		if (best->flags & REPLICA_DAMAGED) json_put_bool(b, "damaged", true);
		removed_names_print(b, buf_slice(&s->removed));
	}
	json_end_object(b);
}

static enum err recover_conclude(const struct survey *s, struct buf *text)
{
	struct membership *m = s->membership;
	struct surveyed_group group = { 0 };
	unsigned listed = 0, started = 0;
	if (s->offline.n) {
		buf_printf(text,
			"node %.*s does not answer, and may have later messages. Start it, or a node with its name and "
			"an empty store",
			SLICE_FMT(s->offline));
		return ERR_INVALID;
	}
	if (s->req->skip_count) json_put_bool(text, "skips", true);
	json_begin_array(text, "groups");
	while (survey_next(s, &group)) {
		const struct replica_report *best = group_best_replica(m, group);
		enum verdict verdict = group_judge(group, best);
		if (verdict == GROUP_CAN_ELECT) continue;
		if (listed++) buf_append_byte(text, ',');
		verdict_print(text, s, group.at, best, verdict);
		started += verdict == GROUP_IS_RECOVERING;
		if (verdict != GROUP_LACKS_MAJORITY) continue;
		if (best->flags & REPLICA_UNINSPECTED)
			inspect_order(m, best);
		else if (s->argument && started++ < RECOVERIES_MAX)
			recover_order(m, group, best, s->req->skip_count);
	}
	json_end_array(text);
	return OK;
}

void operator_recover(struct membership *m, bool accepts_loss, int64_t skip_count, struct operator_req *r)
{
	struct buf why = { 0 };
	r->skip_count = skip_count;
	if (birth_is_over(m)) {
		survey_start(m, recover_conclude, accepts_loss, r);
		return;
	}
	buf_append_str(&why, "this node belongs to no cluster yet");
	operator_answer(r, ERR_INVALID, &why);
}

/* ---- one stream, for its account ---- */

#define ASK_OPERATOR "A user of the system account can run `thebes cluster recover`"

static const struct replica_report *group_replica_with(struct surveyed_group group, enum replica_flag flag)
{
	for (const struct replica_report *r = group.at; r < group.at + group.count; r++)
		if (r->flags & flag) return r;
	return NULL;
}

/* Returns the best replica that would win an election if it were intact, so that its log has every committed entry
 * (raft §5.4.1); NULL: none. The votes of the replicas that an earlier recovery has left behind prove nothing. */
static const struct replica_report *group_electable_replica(
	struct surveyed_group group, const struct replica_report *best)
{
	const struct replica_report *chosen = NULL;
	for (const struct replica_report *r = group.at; best && r < group.at + group.count; r++) {
		if (!(r->flags & REPLICA_VOTES) || !(r->flags & REPLICA_HAS_DATA) || !replica_is_voter(r)) continue;
		if (logs_are_a_recovery_apart(r, best) || !replica_has_majority(group, r)) continue;
		if (!chosen || replica_is_better(r, chosen)) chosen = r;
	}
	return chosen;
}

/* Until level 11: the command of 0.7.0 searches the first four words. */
static void service_describe(
	const struct membership *m, struct surveyed_group group, const struct replica_report *leader, struct buf *text)
{
	const struct replica_report *damaged = group_replica_with(group, REPLICA_DAMAGED);
	if (!damaged) return;
	buf_printf(text, "it is in service, and its replica on node %s is damaged and ", replica_node_name(m, damaged));
	if (damaged->flags & REPLICA_REPAIRING)
		buf_append_str(text, "is being repaired from the others");
	else
		buf_printf(text, "waits for the others. If that lasts, its leader %s may lack the messages too",
			replica_node_name(m, leader));
}

/* Returns false, with the reason, if a node that has not answered may have a replica. */
static bool survey_has_all_nodes(const struct survey *s, struct buf *text)
{
	struct slice removed = buf_slice(&s->removed), name;
	if (s->offline.n)
		buf_printf(text, "node %.*s does not answer, and may have the messages. Start it, and try again",
			SLICE_FMT(s->offline));
	else if (survey_text_decode(&removed, &name))
		buf_printf(text, "the removed node %.*s does not answer, and may still lead the stream. " ASK_OPERATOR,
			SLICE_FMT(name));
	return text->n == 0;
}

/* For a stream that can elect no leader. Returns false, with the reason, if a recovery might lose more than it names. */
static bool stream_survivor_choose(const struct survey *s, struct surveyed_group group,
	const struct replica_report *best, struct stream_recovery *r, struct buf *text)
{
	struct membership *m = s->membership;
	const struct replica_report *chosen = group_electable_replica(group, best);
	if (!chosen) {
		buf_append_str(text,
			"a majority of its replicas has lost more than stored messages, so the extent of the "
			"loss is unknown. " ASK_OPERATOR);
		return false;
	}
	r->node = chosen->node;
	r->term = group_highest_term(group);
	if (chosen->node != m->self) {
		r->verdict = STREAM_VERDICT_ELSEWHERE;
	} else if (chosen->flags & REPLICA_UNINSPECTED) {
		inspect_order(m, chosen);
		r->verdict = STREAM_VERDICT_WORKING;
	} else if (chosen->flags & REPLICA_INSPECTED && survey_loss_decode(chosen->loss, &r->loss) && r->loss.count) {
		r->verdict = STREAM_VERDICT_RECOVERABLE;
	} else { /* the next repair may succeed, and its replica could be elected during a recovery */
		buf_append_str(text,
			"no message is known to be lost, but no replica gets repaired: see the logs of the "
			"nodes. " ASK_OPERATOR);
	}
	return true;
}

/* Returns false, with the reason, if the stream cannot be recovered. */
static bool stream_judge_leaderless(const struct survey *s, struct surveyed_group group,
	const struct replica_report *best, struct stream_recovery *r, struct buf *text)
{
	const enum verdict verdict = group_judge(group, best);
	if (verdict != GROUP_CAN_ELECT && !survey_has_all_nodes(s, text)) return false;
	if (verdict == GROUP_CAN_ELECT || verdict == GROUP_IS_BUSY) {
		buf_append_str(text, "its replicas are still starting, or electing a leader: try again");
		return true;
	}
	if (verdict == GROUP_IS_REPAIRING) {
		r->verdict = STREAM_VERDICT_WORKING;
		return true;
	}
	if (verdict != GROUP_IS_STOPPED) return stream_survivor_choose(s, group, best, r, text);
	buf_printf(text, "its replica on node %s is stopped: see the log of that node",
		replica_node_name(s->membership, group_replica_with(group, REPLICA_STOPPED)));
	return false;
}

static enum err stream_survey_conclude(const struct survey *s, struct buf *text)
{
	const struct membership *m = s->membership;
	struct stream_recovery *r = CONTAINER_OF(s->req, struct stream_recovery, req);
	const struct surveyed_group group = survey_find_group(s, r->group);
	const struct replica_report *best = group_best_replica(m, group),
				    *leader = group_replica_with(group, REPLICA_LEADS),
				    *read_only = group_replica_with(group, REPLICA_READ_ONLY);
	const enum verdict verdict = group_judge(group, best);
	r->verdict = STREAM_VERDICT_PENDING;
	if (verdict == GROUP_IS_RECOVERING) {
		r->verdict = STREAM_VERDICT_WORKING;
	} else if (read_only) {
		r->verdict = STREAM_VERDICT_ELSEWHERE;
		r->node = read_only->node;
	} else if (verdict == GROUP_CAN_ELECT && leader && !(leader->flags & REPLICA_DAMAGED)) {
		r->verdict = STREAM_VERDICT_IN_SERVICE;
		service_describe(m, group, leader, text);
	} else if (!stream_judge_leaderless(s, group, best, r, text)) {
		return ERR_INVALID;
	}
	return OK;
}

void operator_survey_stream(struct membership *m, struct stream_recovery *r)
{
	survey_start_for_group(m, stream_survey_conclude, r->group, &r->req);
}

enum err operator_recover_stream(struct membership *m, struct stream_recovery *r)
{
	struct group *g = raft_group_find(m->groups, r->group);
	ASSERT(r->verdict == STREAM_VERDICT_RECOVERABLE);
	return g && !relay_leader(m->relay, r->group) ? recovery_start(m, g, r->term, 0, r) : ERR_NOT_LEADER;
}

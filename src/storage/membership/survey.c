/* SPDX-License-Identifier: Apache-2.0 */
#include "survey.h"

#include <stdlib.h>

#define SURVEY_WAIT_NS SECONDS(3)
enum { FULL_SURVEYS_MAX = 2 };

/* ---- the answer of this node ---- */

static uint64_t replica_flags(const struct membership *m, const struct catalogue_stream *row, const struct group *g,
	const struct group_status *s)
{
	struct log_group_info info;
	log_group_info(group_log(g), &info);
	bool has_data = !s->is_vacant && !info.state_lost && (s->member_count || s->is_sole_voter);
	bool is_older_copy = replica_may_be_superseded(m, row, s);
	const struct {
		enum replica_flag flag;
		bool is_set;
	} facts[] = {
		{ REPLICA_LEADS, s->leading && !is_older_copy },
		{ REPLICA_VOTES, s->can_grant_votes && !is_older_copy },
		{ REPLICA_HAS_DATA, has_data },
		{ REPLICA_DAMAGED, s->is_damaged || info.last_readable_index > info.last_index },
		{ REPLICA_OLDER_COPY, is_older_copy },
		{ REPLICA_READ_ONLY, s->state == GROUP_READ_ONLY && !is_older_copy },
		{ REPLICA_BUSY, s->state == GROUP_OPENING || (has_data && !m->may_vote) },
		{ REPLICA_STOPPED, s->state == GROUP_BROKEN || s->state == GROUP_QUARANTINED },
		{ REPLICA_RECOVERING, s->is_recovering },
		{ REPLICA_NO_CANDIDATE, !s->can_campaign },
		{ REPLICA_REPAIRING, s->is_repairing },
		{ REPLICA_UNINSPECTED, s->can_inspect && !s->loss },
	};
	uint64_t flags = 0;
	for (size_t i = 0; i < COUNT_OF(facts); i++) flags |= facts[i].is_set ? (uint64_t)facts[i].flag : 0;
	return flags;
}

struct reporting {
	const struct membership *membership;
	struct buf *answer;
	uint64_t group; /* 0: all */
};

/* `row` is NULL for the catalogue. */
static bool replica_report_add(void *arg, const struct catalogue_stream *row)
{
	const struct reporting *to = arg;
	const struct membership *m = to->membership;
	if (to->group && (!row || row->group != to->group)) return true;
	const struct group *g = raft_group_find(m->groups, row ? row->group : CATALOGUE_GROUP);
	const struct station *station = row ? stations_find_any(m->stations, row->account, row->name) : NULL;
	struct stream_state state = { 0 };
	struct group_status s;
	if (!g) return true;
	group_status(g, &s);
	if (station) stream_state(station_stream(station), &state);
	struct replica_report r = { .group = group_id(g),
		.flags = replica_flags(m, row, g, &s),
		.term = s.term,
		.last_term = s.last_term,
		.last_index = s.last,
		.last_seq = state.last_seq,
		.member_count = s.member_count,
		.account = row ? row->account : SLICE_NULL,
		.stream = row ? row->name : SLICE_NULL };
	for (unsigned i = 0; i < s.member_count; i++) {
		r.members[i] = s.member[i].id;
		r.voters |= (uint64_t)(s.member[i].role == GROUP_VOTER) << i;
	}
	struct buf loss = { 0 };
	if (s.loss) {
		survey_loss_encode(&loss, s.loss);
		r.flags |= REPLICA_INSPECTED;
		r.loss = buf_slice(&loss);
	}
	replica_report_encode(to->answer, &r);
	buf_deinit(&loss);
	return true;
}

/* A group that the catalogue of this node does not list yet may be the best replica. */
static void unopened_report_add(const struct membership *m, struct log_group *lg, struct buf *answer)
{
	if (!lg || raft_group_find(m->groups, log_group_id(lg)) || raft_is_vacant(lg)) return;
	replica_report_encode(answer,
		&(struct replica_report) { .group = log_group_id(lg), .flags = REPLICA_BUSY | REPLICA_UNOPENED });
}

static void all_reports_add(struct reporting *to)
{
	const struct membership *m = to->membership;
	(void)replica_report_add(to, NULL);
	catalogue_each(m->catalogue, replica_report_add, to);
	for (struct log_group *lg = log_group_after(m->log, 0); lg; lg = log_group_after(m->log, log_group_id(lg)))
		unopened_report_add(m, lg, to->answer);
}

/* The catalogue has no index by group, so it is searched only if no station leads to the row. */
static void group_report_append(struct reporting *to)
{
	const struct membership *m = to->membership;
	const struct station *s = stations_find_group(m->stations, to->group);
	const struct catalogue_stream *row =
		s ? catalogue_find(m->catalogue, station_account(s)->name, station_stream_name(s)) : NULL;
	if (row && row->group == to->group)
		(void)replica_report_add(to, row);
	else if (raft_group_find(m->groups, to->group))
		catalogue_each(m->catalogue, replica_report_add, to);
	unopened_report_add(m, log_group_find(m->log, to->group), to->answer);
}

static bool names_contain(struct slice names, struct slice name)
{
	for (struct slice one; survey_text_decode(&names, &one);)
		if (slice_eq(one, name)) return true;
	return false;
}

/* The question has the names of the nodes in the survey. The node that asks may know no members, and this one may still count
 * a node as up that has just failed: so a member is missing unless it is among them. */
static void survey_answer_make(const struct membership *m, const struct relay_msg *question, struct buf *answer)
{
	const struct catalogue_members *members = catalogue_members(m->catalogue);
	struct reporting to = { m, answer, question->group };
	struct slice offline = SLICE_NULL;
	struct buf removed = { 0 };
	for (unsigned i = 0; i < members->count; i++) {
		struct slice name = slice_of_str(members->at[i].name);
		if (names_contain(question->payload, name)) continue;
		if (members->at[i].is_removed)
			survey_text_encode(&removed, name);
		else
			offline = name;
	}
	survey_text_encode(answer, offline);
	survey_text_encode(answer, buf_slice(&removed));
	buf_deinit(&removed);
	(to.group ? group_report_append : all_reports_add)(&to);
}

void survey_on_question(struct membership *m, const struct relay_msg *in)
{
	struct buf answer = { 0 };
	survey_answer_make(m, in, &answer);
	(void)relay_send_to(m->relay, in->from,
		&(struct relay_msg) { .kind = RELAY_MEMBERSHIP,
			.what = MESSAGE_SURVEY_ANSWER,
			.number = in->number,
			.payload = buf_slice(&answer) });
	buf_deinit(&answer);
}

/* ---- collecting ---- */

void operator_answer(struct operator_req *req, enum err e, struct buf *text)
{
	req->done(req, e, text);
	buf_deinit(text);
}

static void survey_free(struct survey *s)
{
	inquiry_close(&s->inquiry);
	for (unsigned i = 0; i < s->node_count; i++) buf_deinit(&s->nodes[i].answer);
	buf_deinit(&s->removed);
	array_deinit(&s->reports);
	mem_free(s);
}

/* Returns the oldest survey that waits, if there is room for it. */
static struct survey *surveys_find_next(const struct membership *m)
{
	unsigned running_count = 0;
	LIST_EACH (at, &m->surveys) {
		struct survey *s = CONTAINER_OF(at, struct survey, inquiry.link);
		if (s->group) continue;
		if (s->state == SURVEY_WAITING) return s; /* they start in their order */
		if (++running_count == FULL_SURVEYS_MAX) break;
	}
	return NULL;
}

static void survey_end(struct survey *s, enum err e)
{
	struct membership *m = s->membership;
	struct operator_req *req = s->req;
	struct buf text = { 0 };
	if (e == OK) e = s->conclude(s, &text);
	survey_free(s);

	struct survey *next = surveys_find_next(m);
	if (next) {
		next->state = SURVEY_NEXT;
		inquiry_expect(&next->inquiry, 0, 0);
	}
	operator_answer(req, e, &text);
}

static int replica_report_compare(const void *a, const void *b)
{
	const struct replica_report *x = a, *y = b;
	if (x->group != y->group) return x->group < y->group ? -1 : 1;
	if ((x->flags ^ y->flags) & REPLICA_UNOPENED) return x->flags & REPLICA_UNOPENED ? 1 : -1;
	return x->node < y->node ? -1 : x->node > y->node;
}

static enum err survey_decode(struct survey *s)
{
	ASSERT(s->reports.count == 0); /* a survey ends with its last answer */
	struct replica_report r;
	for (unsigned i = 0; i < s->node_count; i++) {
		struct slice in = buf_slice(&s->nodes[i].answer), offline, removed;
		if (!survey_text_decode(&in, &offline) || !survey_text_decode(&in, &removed)) return ERR_CORRUPT;
		if (offline.n) s->offline = offline;
		for (struct slice name; survey_text_decode(&removed, &name);)
			if (!names_contain(buf_slice(&s->removed), name)) survey_text_encode(&s->removed, name);
		while (in.n) {
			if (!replica_report_decode(&in, &r)) return ERR_CORRUPT;
			r.node = s->nodes[i].id;
			array_push(&s->reports, r);
		}
	}
	if (s->reports.count) qsort(s->reports.items, s->reports.count, sizeof r, replica_report_compare);
	return OK;
}

static void survey_send(struct survey *s);

static void survey_inquiry_done(struct inquiry *q)
{
	struct survey *s = CONTAINER_OF(q, struct survey, inquiry);
	if (s->state == SURVEY_NEXT)
		survey_send(s);
	else
		survey_end(s, q->missing_count ? ERR_TIMEOUT : survey_decode(s));
}

void survey_on_answer(struct membership *m, const struct relay_msg *in)
{
	struct inquiry *q = inquiry_find(&m->surveys, in->number);
	if (!q || in->payload.n == 0) return;
	struct survey *s = CONTAINER_OF(q, struct survey, inquiry);
	for (unsigned i = 0; i < s->node_count; i++) {
		if (s->nodes[i].id != in->from || s->nodes[i].answer.n) continue;
		buf_append_slice(&s->nodes[i].answer, in->payload);
		inquiry_count_answer(q);
		return;
	}
}

static void survey_send(struct survey *s)
{
	struct membership *m = s->membership;
	s->state = SURVEY_SENT;
	struct buf names = { 0 };
	survey_text_encode(&names, slice_of_str(m->conf->server_name));
	LIST_EACH (at, &m->peers->nodes) {
		const struct peer_node *p = CONTAINER_OF(at, struct peer_node, link);
		if (!p->is_up || s->node_count == COUNT_OF(s->nodes)) continue;
		s->nodes[s->node_count++].id = p->id;
		survey_text_encode(&names, slice_of_str(p->name));
	}
	const struct relay_msg question = { .kind = RELAY_MEMBERSHIP,
		.what = MESSAGE_SURVEY_QUESTION,
		.group = s->group,
		.number = s->inquiry.number,
		.payload = buf_slice(&names) };
	for (unsigned i = 1; i < s->node_count; i++) (void)relay_send_to(m->relay, s->nodes[i].id, &question);
	survey_answer_make(m, &question, &s->nodes[0].answer);
	buf_deinit(&names);
	inquiry_expect(&s->inquiry, s->node_count, SURVEY_WAIT_NS);
	inquiry_count_answer(&s->inquiry); /* of this node */
}

static void survey_ask(
	struct membership *m, survey_fn *conclude, uint64_t argument, uint64_t group, struct operator_req *req)
{
	struct survey *s = NEW(struct survey);
	*s = (struct survey) { .membership = m,
		.req = req,
		.conclude = conclude,
		.argument = argument,
		.group = group,
		.node_count = 1,
		.nodes[0].id = m->self };
	inquiry_open(&s->inquiry, m->io, &m->surveys, io_random_u64(m->io), survey_inquiry_done);
	if (group || surveys_find_next(m) == s) survey_send(s);
}

void survey_start(struct membership *m, survey_fn *conclude, uint64_t argument, struct operator_req *req)
{
	survey_ask(m, conclude, argument, 0, req);
}

void survey_start_for_group(struct membership *m, survey_fn *conclude, uint64_t group, struct operator_req *req)
{
	survey_ask(m, conclude, group, group, req);
}

bool survey_next(const struct survey *s, struct surveyed_group *group)
{
	const struct replica_report *all = s->reports.items;
	size_t count = s->reports.count, from = group->at ? (size_t)(group->at - all) + group->count : 0;
	ASSERT(from <= count);
	while (from < count && all[from].flags & REPLICA_UNOPENED) from++; /* no node lists the group */
	if (from == count) return false;
	*group = (struct surveyed_group) { all + from, 1 };
	while (from + group->count < count && group->at[group->count].group == group->at->group) group->count++;
	return true;
}

struct surveyed_group survey_find_group(const struct survey *s, uint64_t id)
{
	static const struct replica_report none;
	const struct replica_report *all = s->reports.items;
	const size_t count = s->reports.count;
	size_t from = 0, end = count;
	while (from < end) {
		const size_t middle = from + (end - from) / 2;
		if (all[middle].group < id)
			from = middle + 1;
		else
			end = middle;
	}
	while (end < count && all[end].group == id) end++;
	return (struct surveyed_group) { end > from ? all + from : &none, end - from };
}

void surveys_end(struct membership *m)
{
	LIST_EACH_SAFE (at, &m->surveys) survey_end(CONTAINER_OF(at, struct survey, inquiry.link), ERR_CLOSED);
}

void surveys_free(struct membership *m)
{
	LIST_EACH_SAFE (at, &m->surveys) survey_free(CONTAINER_OF(at, struct survey, inquiry.link));
}

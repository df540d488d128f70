/* SPDX-License-Identifier: Apache-2.0 */
/* drain — an operator's request to empty a node. It marks the member's record; the rounds move the leaders and replicas.
 * The answer has the progress, from a survey. */
#include "../survey.h"
#include "balance_internal.h"

#include "thebes/js_json.h"

struct drain_count {
	const struct membership *membership;
	struct plan_cluster cluster;
	int number;
	struct remaining remaining;
};

/* The last round knows the size of the stream, which may be the obstacle. */
static enum plan_obstacle row_obstacle(const struct drain_count *d, const struct catalogue_stream *row)
{
	const struct membership *m = d->membership;
	const struct stream_config *config = row_config(m, row);
	uint16_t placed = catalogue_placed_on(&row->placement);
	enum plan_obstacle why = OBSTACLE_NONE;
	if (!config) return why;
	const struct plan_need need = place_need(&d->cluster, row->account, config);
	const struct plan_choice choice = { .kept = placed & (uint16_t)~node_bit(d->number), .excluded = placed };
	if (!plan_candidates(&d->cluster, &need, choice, &why)) return why;
	ARRAY_EACH (note, &m->balance->unplaced)
		if (note->action.from == d->number && slice_eq_str(row->name, note->stream) &&
			slice_eq_str(row->account, note->account) && note->obstacle != OBSTACLE_OFFLINE)
			return note->obstacle;
	return why;
}

static bool drain_count_row(void *arg, const struct catalogue_stream *row)
{
	struct drain_count *d = arg;
	const bool is_placed = nodes_have(catalogue_placed_on(&row->placement), d->number);
	if (!is_placed && diag_fault(d->membership->diag, FAULT_bug_drain_ends_early)) return true;
	remaining_count_row(
		&d->remaining, row, is_placed, plan_obstacle_text(is_placed ? row_obstacle(d, row) : OBSTACLE_NONE));
	return true;
}

/* Leaderships count only where another voter could take them. */
static enum err drain_conclude(const struct survey *s, struct buf *text)
{
	struct membership *m = s->membership;
	struct drain_count d = {
		.membership = m, .number = member_by_id(m, s->argument), .remaining = { .survey = s, .text = text }
	};
	unsigned leader_count = 0;
	if (d.number < 0) return ERR_NOT_FOUND;
	for (struct surveyed_group group = { 0 }; survey_next(s, &group);) {
		if (group.at->group == CATALOGUE_GROUP) continue;
		for (const struct replica_report *r = group.at; r < group.at + group.count; r++)
			leader_count +=
				r->node == s->argument && r->flags & REPLICA_LEADS && r->voters & (r->voters - 1);
	}
	records_read(m);
	place_model(m, &d.cluster);
	json_put_bool(text, "success", true);
	json_put_bool(text, "drained", nodes_have(m->balance->drained, d.number));
	catalogue_each(m->catalogue, drain_count_row, &d);
	remaining_print(&d.remaining);
	json_put_u64(text, "leaders", leader_count);
	return OK;
}

struct drain_change {
	struct member_op op;
	struct object_req object_req;
	struct operator_req *req;
	struct catalogue_member member;
	bool undoes;
};

static void drain_recorded(struct object_req *r)
{
	struct drain_change *change = CONTAINER_OF(r, struct drain_change, object_req);
	struct membership *m = change->op.membership;
	struct buf why = { 0 };
	m->balance->is_writing_record = false;
	if (r->result == OK)
		diag_line(m->diag, DIAG_INFO, "JetStream: an operator %s node %s",
			change->undoes ? "ends the drain of" : "drains", change->member.name);
	if (r->result == ERR_INVALID) buf_append_str(&why, "the node's server_tags are too long for the catalogue");
	if (r->result == OK && !m->is_closing)
		survey_start(m, drain_conclude, change->member.id, change->req);
	else
		operator_answer(change->req, m->is_closing ? ERR_CLOSED : r->result, &why);
	member_op_free(&change->op);
}

static void drain_record(struct membership *m, unsigned number, bool undoes, struct operator_req *r)
{
	struct drain_change *change = member_op_new(m, sizeof *change);
	change->object_req.done = drain_recorded;
	change->req = r;
	change->member = catalogue_members(m->catalogue)->at[number];
	change->undoes = undoes;
	bool is_written = record_write(m, number, !undoes, &change->object_req);
	ASSERT(is_written); /* the drain differs from the record's */
}

void balance_drain(struct membership *m, const char *name, enum drain_request request, struct operator_req *r)
{
	bool undoes = request == DRAIN_UNDO;
	int number = member_by_name(m, name);
	struct buf why = { 0 };
	records_read(m);
	if (!catalogue_is_leader(m->catalogue) || m->balance->is_writing_record) {
		operator_answer(r, ERR_BUSY, &why);
	} else if (number < 0 || nodes_have(members_removed(m), number)) {
		operator_answer(r, ERR_NOT_FOUND, &why);
	} else if (request != DRAIN_POLL && nodes_have(m->balance->drained, number) == undoes) {
		drain_record(m, (unsigned)number, undoes, r);
	} else {
		survey_start(m, drain_conclude, catalogue_members(m->catalogue)->at[number].id, r);
	}
}

/* SPDX-License-Identifier: Apache-2.0 */
/* remove — takes a member out of the cluster, or out of one stream. Only the catalogue is changed here; the leaders of the
 * groups follow it (steer.c), so nothing is lost whenever a node fails.
 *
 *   the member is marked as removed ─> each row that names it gets another member ─> no group lists it any more */
#include "survey.h"

#include "thebes/balance.h"
#include "thebes/js_json.h"

enum { MOVING_ROWS_MAX = 16 };

/* ---- rows ---- */

enum err row_propose_members(struct membership *m, const struct catalogue_stream *row, struct catalogue_req *r)
{
	struct stream_config config;
	struct js_error why;
	/* The update has the whole configuration, and would undo an attachment of a schema that is in flight. */
	if (catalogue_row_is_changing(m->catalogue, 0)) return ERR_BUSY;
	if (!stream_config_parse(&config, row->config, &why)) return ERR_CORRUPT;
	catalogue_stream_update(m->catalogue, row->account, &config, r);
	stream_config_deinit(&config);
	return OK;
}

/* Proposes the row without the `leaving` members, and with as many others. */
static enum err row_move(
	struct membership *m, const struct catalogue_stream *row, uint16_t leaving, struct catalogue_req *r)
{
	if (catalogue_row_is_changing(m->catalogue, 0)) return ERR_BUSY;
	r->members = place_without(m, row, leaving);
	ASSERT((r->members & leaving) == 0);
	return r->members ? row_propose_members(m, row, r) : ERR_LIMIT;
}

enum err membership_move_replica(
	struct membership *m, const struct catalogue_stream *row, const char *name, struct catalogue_req *r)
{
	int number = member_by_name(m, name);
	if (number < 0 || !(catalogue_placed_on(&row->placement) >> number & 1)) return ERR_NOT_FOUND;
	if (!relay_leader(m->relay, row->group)) return ERR_NOT_LEADER;
	enum err e = row_move(m, row, (uint16_t)(1u << number), r);
	if (e == OK) balance_hold(m, row->group);
	return e;
}

struct moving_row {
	struct member_op op;
	struct catalogue_req req;
};

static void moving_row_done(struct catalogue_req *r)
{
	struct moving_row *moving = CONTAINER_OF(r, struct moving_row, req);
	ASSERT(moving->op.membership->moving_row_count > 0);
	moving->op.membership->moving_row_count--;
	member_op_free(&moving->op);
}

struct draining {
	struct membership *membership;
	unsigned row_count;
};

static bool remove_row(void *arg, const struct catalogue_stream *row)
{
	struct draining *d = arg;
	struct membership *m = d->membership;
	ASSERT(m->moving_row_count < MOVING_ROWS_MAX);
	if (!(catalogue_placed_on(&row->placement) & members_removed(m))) return true;
	struct moving_row *moving = member_op_new(m, sizeof *moving);
	moving->req.done = moving_row_done;
	if (row_move(m, row, members_removed(m), &moving->req) == OK)
		m->moving_row_count++;
	else
		member_op_free(&moving->op);
	d->row_count++;
	return m->moving_row_count < MOVING_ROWS_MAX;
}

bool remove_step(struct membership *m)
{
	struct draining d = { .membership = m };
	if (!members_removed(m) || !catalogue_is_leader(m->catalogue) || membership_is_leaving(m)) return false;
	if (m->moving_row_count) return true;
	catalogue_each(m->catalogue, remove_row, &d);
	return d.row_count > 0;
}

/* ---- progress ---- */

static bool removal_count_row(void *arg, const struct catalogue_stream *row)
{
	struct remaining *r = arg;
	remaining_count_row(r, row, catalogue_placed_on(&row->placement) & members_removed(r->survey->membership), "");
	return true;
}

static enum err remove_conclude(const struct survey *s, struct buf *text)
{
	struct remaining r = { .survey = s, .text = text };
	json_put_bool(text, "success", true);
	catalogue_each(s->membership->catalogue, removal_count_row, &r);
	r.count += group_needs_member(s, survey_find_group(s, CATALOGUE_GROUP), s->argument);
	if (r.count) json_put_text(text, "waits_for", r.first);
	remaining_print(&r);
	return OK;
}

/* ---- the request ---- */

struct removal {
	struct member_op op;
	struct catalogue_req catalogue_req;
	struct operator_req *req;
	uint64_t id;
};

struct removal_check {
	const struct membership *membership;
	const struct catalogue_member *member;
	unsigned number, others;
	bool may_leave_vacancy;
	struct buf *why;
};

static bool row_allows_removal(void *arg, const struct catalogue_stream *row)
{
	const struct removal_check *c = arg;
	uint16_t placed = catalogue_placed_on(&row->placement);
	if (!(placed >> c->number & 1)) return true;
	if (c->may_leave_vacancy && __builtin_popcount(placed) > 2) return true;
	const char *obstacle = place_obstacle(c->membership, row, (uint16_t)(1u << c->number));
	if ((unsigned)__builtin_popcount(placed) > c->others)
		buf_printf(c->why,
			"stream %.*s of account %.*s has %d replicas, and %u nodes would be left: add a node, or lower "
			"its replicas",
			SLICE_FMT(row->name), SLICE_FMT(row->account), __builtin_popcount(placed), c->others);
	else if (placed == 1u << c->number && !member_is_up(c->membership, c->member->id))
		buf_printf(c->why,
			"the node is down, and has the only replica of stream %.*s of account %.*s: start it, or "
			"delete the stream with `thebes station rm`",
			SLICE_FMT(row->name), SLICE_FMT(row->account));
	else if (obstacle)
		buf_printf(c->why, "no other node can take the replica of stream %.*s of account %.*s: %s",
			SLICE_FMT(row->name), SLICE_FMT(row->account), obstacle);
	return c->why->n == 0;
}

static bool member_can_be_removed(const struct membership *m, unsigned number, enum removal_kind kind, struct buf *why)
{
	const struct catalogue_members *members = catalogue_members(m->catalogue);
	ASSERT(number < members->count && !members->at[number].is_removed);
	unsigned others = members->count - (unsigned)__builtin_popcount(members_removed(m)) - 1;
	const bool may_leave_vacancy = kind == REMOVE_LOST && !member_is_up(m, members->at[number].id);
	struct removal_check check = { m, &members->at[number], number, others, may_leave_vacancy, why };
	if (others + may_leave_vacancy < CLUSTER_NODES_MIN)
		buf_printf(why, "a cluster needs %d nodes: start a new node first", CLUSTER_NODES_MIN);
	else
		catalogue_each(m->catalogue, row_allows_removal, &check);
	return why->n == 0;
}

static void removal_recorded(struct catalogue_req *r)
{
	struct removal *removal = CONTAINER_OF(r, struct removal, catalogue_req);
	struct membership *m = removal->op.membership;
	ASSERT(m->is_setting_member);
	m->is_setting_member = false;
	if (r->result == OK && !m->is_closing)
		survey_start(m, remove_conclude, removal->id, removal->req);
	else
		operator_answer(removal->req, m->is_closing ? ERR_CLOSED : r->result, &(struct buf) { 0 });
	member_op_free(&removal->op);
}

static void removal_record(struct membership *m, unsigned number, struct operator_req *r)
{
	ASSERT(catalogue_is_leader(m->catalogue) && !m->is_setting_member);
	struct catalogue_member member = catalogue_members(m->catalogue)->at[number];
	struct removal *removal = member_op_new(m, sizeof *removal);
	removal->catalogue_req.done = removal_recorded;
	removal->req = r;
	removal->id = member.id;
	member.is_removed = m->is_setting_member = true;
	diag_line(m->diag, DIAG_WARN, "JetStream: an operator removes node %s from the cluster", member.name);
	catalogue_member_set(m->catalogue, number, &member, &removal->catalogue_req);
}

void operator_remove(struct membership *m, const char *name, enum removal_kind kind, struct operator_req *r)
{
	int number = member_by_name(m, name);
	struct buf why = { 0 };
	if (!catalogue_is_leader(m->catalogue) || m->is_setting_member)
		operator_answer(r, ERR_BUSY, &why);
	else if (number < 0)
		operator_answer(r, ERR_NOT_FOUND, &why);
	else if (members_removed(m) >> number & 1)
		survey_start(m, remove_conclude, catalogue_members(m->catalogue)->at[number].id, r);
	else if (!member_can_be_removed(m, (unsigned)number, kind, &why))
		operator_answer(r, ERR_INVALID, &why);
	else
		removal_record(m, (unsigned)number, r);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* joining — the leader of the catalogue gives each connected store a number among the members. Rows name their replicas by
 * these numbers, so a node that took a number in use would inherit replicas that it does not have.
 *
 *   the name of a member ─> its number: a replaced disk (S21)
 *   else an unused number. The last one lets a full cluster add a node before it removes the old one
 *   else that of a removed member, once it is stopped, no row names it, and a survey finds no group that needs it */
#include <stdio.h>

#include "survey.h"

#define ASK_AGAIN_NS SECONDS(5)

static bool joining_is_possible(const struct membership *m)
{
	return catalogue_is_leader(m->catalogue) && !m->is_setting_member && !membership_is_leaving(m);
}

static void member_set_done(struct catalogue_req *r)
{
	struct membership *m = CONTAINER_OF(r, struct membership, joining.member_req);
	ASSERT(m->is_setting_member);
	m->is_setting_member = false;
	if (r->result == OK) membership_step_soon(m);
}

static void member_set(struct membership *m, unsigned number, uint64_t id, const char *name)
{
	ASSERT(joining_is_possible(m)); /* numbers are assigned one at a time */
	struct catalogue_member member = { .id = id };
	(void)snprintf(member.name, sizeof member.name, "%s", name);
	m->is_setting_member = true;
	m->joining.member_req = (struct catalogue_req) { .done = member_set_done };
	buf_clear(&m->joining.logged);
	catalogue_member_set(m->catalogue, number, &member, &m->joining.member_req);
}

/* Returns true if the store has got its member's number or an unused one. The routes admit only one node of a name at a
 * time, so the member's old store is not connected. */
static bool member_record(struct membership *m, uint64_t id, const char *name)
{
	const unsigned count = catalogue_members(m->catalogue)->count;
	const int number = member_by_name(m, name);
	if (member_by_id(m, id) >= 0 || (number < 0 && count >= CATALOGUE_MEMBERS_MAX)) return false;

	if (number >= 0 && !(members_removed(m) >> number & 1))
		diag_line(m->diag, DIAG_WARN,
			"JetStream: node %s has another store than before: its replicas are refilled", name);
	member_set(m, number < 0 ? count : (unsigned)number, id, name);
	return true;
}

/* ---- the numbers of removed members ---- */

/* Returns a connected node whose name and store are both unknown, or NULL. */
static const struct peer_node *joining_find_waiting(const struct membership *m)
{
	LIST_EACH (at, &m->peers->nodes) {
		const struct peer_node *p = CONTAINER_OF(at, struct peer_node, link);
		if (p->is_up && member_by_id(m, p->id) < 0 && member_by_name(m, p->name) < 0) return p;
	}
	return NULL;
}

struct number_check {
	const struct survey *survey;
	const struct catalogue_member *member;
	unsigned number;
	struct buf *why;
};

/* A group of which no node has reported may have any members. */
static bool row_frees_number(void *arg, const struct catalogue_stream *row)
{
	const struct number_check *c = arg;
	const struct surveyed_group group = survey_find_group(c->survey, row->group);
	const bool is_placed = catalogue_placed_on(&row->placement) >> c->number & 1;
	if (!is_placed && group.count && !group_needs_member(c->survey, group, c->member->id)) return true;

	buf_printf(c->why,
		"stream %.*s of account %.*s may still need the removed node %s: see `thebes cluster remove %s`",
		SLICE_FMT(row->name), SLICE_FMT(row->account), c->member->name, c->member->name);
	return false;
}

/* Replaces `why` with the obstacle, if any. A store that runs without a number would join again. */
static bool number_is_free(const struct survey *s, unsigned number, struct buf *why)
{
	const struct membership *m = s->membership;
	const struct catalogue_member *member = &catalogue_members(m->catalogue)->at[number];
	buf_clear(why);
	catalogue_each(m->catalogue, row_frees_number, &(struct number_check) { s, member, number, why });
	if (why->n == 0 && member_is_up(m, member->id))
		buf_printf(why, "the removed node %s still runs: stop it", member->name);
	return why->n == 0;
}

static void joining_log(struct membership *m, const char *name, const char *why)
{
	struct buf line = { 0 };
	buf_printf(&line, "JetStream: node %s cannot join yet: all %u places for members are taken, and %s", name,
		CATALOGUE_MEMBERS_MAX, why);
	if (!slice_eq(buf_slice(&line), buf_slice(&m->joining.logged)))
		diag_line(m->diag, DIAG_WARN, "%s", buf_str(&line));
	buf_deinit(&m->joining.logged);
	m->joining.logged = line;
}

static enum err joining_conclude(const struct survey *s, struct buf *why)
{
	struct membership *m = s->membership;
	const struct peer_node *p = joining_find_waiting(m);
	if (!p || !joining_is_possible(m)) return ERR_BUSY;

	for (unsigned number = 0; members_removed(m) >> number; number++) {
		if (!(members_removed(m) >> number & 1) || !number_is_free(s, number, why)) continue;
		member_set(m, number, p->id, p->name);
		return OK;
	}
	if (why->n) joining_log(m, p->name, buf_str(why));
	return ERR_LIMIT;
}

static void joining_survey_done(struct operator_req *r, enum err e, struct buf *text)
{
	struct membership *m = CONTAINER_OF(r, struct membership, joining.survey_req);
	(void)text;
	m->joining.survey_at_ns = e == OK ? 0 : io_now_ns(m->io) + ASK_AGAIN_NS;
}

/* ---- steps ---- */

void joining_step(struct membership *m)
{
	if (!joining_is_possible(m)) return;
	if (member_by_name(m, m->conf->server_name) < 0 && member_record(m, m->self, m->conf->server_name)) return;
	LIST_EACH (at, &m->peers->nodes) {
		const struct peer_node *p = CONTAINER_OF(at, struct peer_node, link);
		if (p->is_up && member_record(m, p->id, p->name)) return;
	}

	const struct peer_node *waiting = joining_find_waiting(m);
	if (waiting && !members_removed(m)) {
		joining_log(m, waiting->name, "none is removed: run `thebes cluster remove NODE`");
	} else if (waiting && io_now_ns(m->io) >= m->joining.survey_at_ns) {
		m->joining.survey_at_ns = UINT64_MAX;
		m->joining.survey_req = (struct operator_req) { .done = joining_survey_done };
		survey_start(m, joining_conclude, 0, &m->joining.survey_req);
	}
}

/* SPDX-License-Identifier: Apache-2.0 */
/* remaining — the streams that a drain or a removal still waits for. A replica remains until its group has removed it,
 * whatever the row says. A stream that can elect no leader never does that, so it counts as blocked. */
#include "plan/plan.h"
#include "survey.h"

#include "thebes/base/command_words.h"
#include "thebes/js_json.h"

static bool survey_has_node(const struct survey *s, uint64_t id)
{
	for (unsigned i = 0; i < s->node_count; i++)
		if (s->nodes[i].id == id) return true;
	return false;
}

/* Without a leader, an empty replica may be waiting for the member's data, unless the member has reported its own. */
bool group_needs_member(const struct survey *s, struct surveyed_group group, uint64_t id)
{
	const struct replica_report *leader = NULL;
	for (const struct replica_report *r = group.at; r < group.at + group.count; r++)
		if (r->flags & REPLICA_LEADS && (!leader || r->term > leader->term)) leader = r;
	for (const struct replica_report *r = group.at; r < group.at + group.count; r++) {
		if (leader && r != leader) continue;
		if (r->member_count == 0 && (r->node == id || !survey_has_node(s, id))) return true;
		for (unsigned i = 0; i < r->member_count; i++)
			if (r->members[i] == id && (r->group != CATALOGUE_GROUP || r->voters >> i & 1)) return true;
	}
	return false;
}

/* Appends the reason and the remedy if the stream needs an operator. */
static void group_print_blockage(struct buf *why, enum outage outage, const struct catalogue_stream *row)
{
	struct buf name = { 0 };
	switch (outage) {
	case OUTAGE_NONE: break;
	case OUTAGE_DAMAGED: buf_append_str(why, plan_obstacle_text(OBSTACLE_DAMAGED)); break;
	case OUTAGE_STOPPED: buf_append_str(why, "a replica is stopped: see the logs of the nodes"); break;
	case OUTAGE_NO_MAJORITY:
		buf_append_str(
			why, "it has no majority: start the nodes that are down, or run `thebes cluster recover`");
		break;
	case OUTAGE_NO_DATA:
		buf_append_slice(&name, row->name);
		buf_append_str(why, "no running node has its messages: bring their node or disk back, or give them up, "
				    "as a user of that account, with `thebes station rm --exact");
		words_append_name(why, buf_str(&name));
		buf_append_byte(why, '`');
		break;
	}
	buf_deinit(&name);
}

void remaining_count_row(struct remaining *r, const struct catalogue_stream *row, bool is_placed, const char *obstacle)
{
	const struct surveyed_group group = survey_find_group(r->survey, row->group);
	struct buf why = { 0 };
	if (!is_placed && !group_needs_member(r->survey, group, r->survey->argument)) return;
	if (r->count++ == 0) r->first = row->name;

	group_print_blockage(&why, group_outage(r->survey->membership, group), row);
	if (why.n == 0) buf_append_str(&why, obstacle);
	if (why.n && r->blocked_count++ == 0)
		json_put_format(r->text, "blocked_because", "stream %.*s of account %.*s: %s", SLICE_FMT(row->name),
			SLICE_FMT(row->account), buf_str(&why));
	buf_deinit(&why);
}

void remaining_print(const struct remaining *r)
{
	json_put_u64(r->text, "remaining", r->count);
	json_put_u64(r->text, "blocked", r->blocked_count);
}

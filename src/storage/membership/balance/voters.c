/* SPDX-License-Identifier: Apache-2.0 */
/* voters — the members that should vote in the catalogue. Its leader steers towards them, and each node checks its own
 * vote against them before it reports ready. So both must agree, and the model has only what the catalogue records:
 * not this node's configuration, nor which nodes it reaches. */
#include "balance_internal.h"

static void voters_model(const struct membership *m, struct slice unique_tag, struct plan_cluster *out)
{
	const struct catalogue_members *members = catalogue_members(m->catalogue);
	const struct balance *b = m->balance;
	*out = (struct plan_cluster) { .node_count = members->count, .unique_tag = unique_tag };
	for (int i = 0; i < (int)members->count; i++)
		out->nodes[i] = (struct plan_node) { .state = nodes_have(b->absent, i) ? PLAN_ABSENT : PLAN_READY,
			.is_removed = members->at[i].is_removed,
			.is_drained = nodes_have(b->drained, i),
			.has_known_tags = true,
			.tags = buf_slice(&b->members[i].stored_tags) };
	plan_read_tags(out);
}

uint16_t members_voting(const struct membership *m)
{
	struct plan_cluster c;
	voters_model(m, buf_slice(&m->balance->stored_unique_tag), &c);
	return plan_voters(&c);
}

bool catalogue_votes_only_move(const struct membership *m)
{
	if (m->balance->stored_unique_tag.n == 0) return false;

	const uint16_t wanted = members_voting(m);
	unsigned count = 0;
	struct group_status s;
	(void)membership_catalogue_status(m, &s);
	for (const struct group_member_status *is = s.member; is < s.member + s.member_count; is++) {
		const int number = member_by_id(m, is->id);
		if (number >= 0 && is->role == GROUP_VOTER)
			count += nodes_have(wanted, number) || member_is_up(m, is->id);
	}
	return count >= nodes_count(wanted);
}

bool members_voting_is_final(const struct membership *m) { return !m->balance->is_writing_record; }

bool balance_find_critical_zone(const struct membership *m, struct critical_zone *out)
{
	struct group_status s;
	if (!membership_catalogue_status(m, &s) || !s.leading) return false;

	uint16_t voters = 0;
	for (const struct group_member_status *is = s.member; is < s.member + s.member_count; is++) {
		const int number = member_by_id(m, is->id);
		if (number >= 0 && is->role == GROUP_VOTER) voters |= node_bit(number);
	}

	struct plan_cluster c;
	voters_model(m, slice_of_str(m->conf->jetstream.unique_tag), &c);
	const uint16_t in_zone = plan_critical_zone(&c, voters);
	if (!in_zone || plan_zone_count(&c) < CLUSTER_NODES_MIN) return false;

	*out = (struct critical_zone) { .tag = plan_zone_tag(&c, __builtin_ctz(in_zone)),
		.zone_voter_count = nodes_count(in_zone),
		.voter_count = nodes_count(voters) };
	return true;
}

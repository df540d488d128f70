/* SPDX-License-Identifier: Apache-2.0 */
/* space — a leader whose disk is full or hangs stores no message, so it hands over if a majority of the voters can.
 * Otherwise it stays: it can still serve reads, and on a full disk purges. */
#include "membership_internal.h"

void space_turn_end(struct membership *m)
{
	/* With a margin, because a message is rejected before the space is used up. */
	bool is_full = log_admit(m->log, LOG_ADMIT_GROWS, (uint64_t)m->conf->max_payload_bytes + MIB) == ERR_NO_SPACE;
	bool is_hanging = log_disk_hang(m->log) != NULL;
	if ((is_full && !m->is_full) || (is_hanging && !m->is_hanging)) membership_step_soon(m);
	m->is_full = is_full;
	m->is_hanging = is_hanging;
}

bool space_hands_over(struct membership *m, uint64_t group, const struct group_status *s)
{
	const struct peer_node *successor = NULL;
	unsigned voters = 0, with_space = 0;
	uint64_t best_match = 0;
	for (unsigned i = 0; (m->is_full || m->is_hanging) && i < s->member_count; i++) {
		const struct peer_node *p = peers_find(m->peers, s->member[i].id);
		if (s->member[i].role != GROUP_VOTER) continue;
		voters++;
		if (!p || !p->is_up || !p->claims.is_ready || p->claims.is_leaving || p->claims.is_hanging) continue;
		if (p->claims.is_full && !m->is_hanging) continue;
		with_space++;
		if (s->member[i].match < best_match) continue;
		best_match = s->member[i].match;
		successor = p;
	}
	return successor && with_space > voters / 2 &&
	       steer_step_down(m, group, slice_of_str(successor->name), true) == OK;
}

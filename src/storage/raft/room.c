/* SPDX-License-Identifier: Apache-2.0 */
/* room — decides whether the other voters have room for a proposal. A follower cannot refuse an entry: the acks and
 * purges that would free its disk follow in the same log. So the leader refuses growth for them, by what their nodes
 * announce. */
#include "group.h"

struct room_tally {
	unsigned voters;
	unsigned with_space, without_space; /* of those that are available */
};

/* The leader counts as having space, because its own log is asked separately. */
static struct room_tally room_count(const struct group *g, enum log_admission what)
{
	const struct raft_links *links = &g->set->links;
	const struct raft_configuration *c = &g->raft.configuration;
	struct room_tally tally = { 0 };

	for (unsigned i = 0; i < c->n; i++) {
		if (c->servers[i].role != RAFT_VOTER) continue;
		struct raft_room room = { .is_available = true, .disk_admits = LOG_ADMIT_GROWS };
		if (c->servers[i].id != g->set->options.self) room = links->room(links->arg, c->servers[i].id);

		tally.voters++;
		if (!room.is_available) continue;
		if (what >= room.disk_admits)
			tally.with_space++;
		else
			tally.without_space++;
	}
	return tally;
}

enum err room_admit(const struct group *g, enum log_admission what)
{
	if (what == LOG_ADMIT_FREES || !g->set->links.room) return OK;
	const struct room_tally tally = room_count(g, what);

	/* Without a full disk among them, too few voters are a lost quorum, which has other errors. */
	if (tally.without_space && tally.with_space <= tally.voters / 2) return ERR_NO_SPACE;
	return OK;
}

bool group_lacks_space(const struct group *g)
{
	if (!g->role.leader_announced || !g->role.lib_is_leader) return false;
	const uint64_t bytes = entry_bytes(g->set->options.entry_bytes_max);
	return room_admit(g, LOG_ADMIT_GROWS) == ERR_NO_SPACE ||
	       log_admit(g->set->log, LOG_ADMIT_GROWS, bytes) == ERR_NO_SPACE;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* vacate — a replica that its group has removed gives up its data, and keeps its promises (S21a).
 *
 * A replica that was deleted and made anew would have forgotten its term, its vote and its acknowledgements. So the
 * group stays in the log, and gets a snapshot without content at an entry that the leader has committed.
 * For raft this is an ordinary snapshot: the replica refuses older leaders, and
 * candidates that lack the entry. The configuration of the snapshot has one member that does not exist. */
#include "group.h"
#include "thebes/raft_fork.h"

static const uint64_t NOBODY = UINT64_MAX;

static void conf_of_one(uint64_t id, struct buf *out)
{
	members_encode(&(struct members) { .count = 1, .at = { { id, RAFT_VOTER } } }, out);
}

bool conf_is_vacant(struct slice conf)
{
	struct members m;
	return members_decode(conf, &m) == OK && m.count == 1 && m.at[0].id == NOBODY;
}

bool raft_is_vacant(const struct log_group *lg)
{
	struct log_group_info info;
	log_group_info(lg, &info);
	return conf_is_vacant(info.conf);
}

struct group_load group_load_of(const struct raft_groups *r, const struct log_group *lg)
{
	struct log_group_info info;
	log_group_info(lg, &info);
	return (struct group_load) { .state = log_state(r->log),
		.group = log_group_id(lg),
		.index = conf_is_vacant(info.conf) ? 0 : info.state_index,
		.seed = io_random_u64(r->io),
		.is_partial = info.state_lost };
}

/* A leader that adds the replica again does so behind the release, and promotes it only when it has that entry. */
static bool release_is_outdated(const struct group *g, const struct group_release *release)
{
	struct log_group_info info;
	log_group_info(g->log, &info);
	if (release->index == 0 || release->term == 0 || u64_max(info.commit_index, g->applied) > release->index)
		return true;
	if (release->is_superseded) return false;
	return info.last_term > release->term || (info.last_term == release->term && info.last_index > release->index);
}

enum err group_vacate(struct group *g, const struct group_release *release)
{
	struct log_install *install;
	struct buf conf = { 0 };
	ASSERT(g->ops->joins_by_snapshot);
	if (g->state == GROUP_OPENING || g->state == GROUP_CLOSING || lib_is_restarting(g) || g->snapshot_receive ||
		g->accept || !list_is_empty(&g->writes) || g->history.divergence == DIVERGENCE_FOUND)
		return ERR_BUSY;
	if (release_is_outdated(g, release)) return ERR_INVALID;
	enum err e = log_admit(g->set->log, LOG_ADMIT_RESERVED, 4 * KIB);
	if (e == OK) e = log_install_begin(g->log, &install);
	if (e != OK) return e;
	instance_stop(g);
	if (release->term > g->term) {
		g->term = release->term;
		g->vote = 0;
		log_vote(g->log, g->term, g->vote, NULL);
	}
	/* It may be a voter, and has forgotten its votes. It need not be silent as in doubt_open: it has the term of a
	 * leader that was confirmed after this process began. */
	if (release->is_superseded) {
		log_doubt_begin(g->log, "the store is an older copy");
		g->doubt.has_promises = false;
		doubt_refresh(g);
	}
	/* The release may have overtaken an earlier history of that leader, which would seem to lack this position. */
	g->history.compared_term = release->term;
	g->history.compared_leader = release->leader;
	conf_of_one(NOBODY, &conf);
	snapshot_receive_empty(g, install, release->index, release->term, buf_slice(&conf));
	buf_deinit(&conf);
	return OK;
}

/* The barrier stores the commit index, so that the next start applies everything before it. */
enum err raft_keep_alone(struct log *log, struct log_group *lg, struct log_req *req)
{
	static const uint8_t barrier[8];
	struct log_group_info info;
	struct buf conf = { 0 };
	enum err e = log_group_admit(lg, LOG_ADMIT_RESERVED, 4 * KIB);
	if (e != OK) return e;
	log_group_info(lg, &info);
	uint64_t self = log_identity(log)->raft_id, term = raft_fork_first_term(info.term);
	conf_of_one(self, &conf);
	log_vote(lg, term, self, NULL);
	log_append(lg, NULL, &(struct log_entry) { ENTRY_CHANGE, term, buf_slice(&conf) }, 1);
	log_commit(lg, info.last_index + 1);
	log_append(lg, req, &(struct log_entry) { ENTRY_BARRIER, term, slice_of(barrier, sizeof barrier) }, 1);
	buf_deinit(&conf);
	return OK;
}

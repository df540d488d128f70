/* SPDX-License-Identifier: Apache-2.0 */
/* report — readiness for /healthz, and the members for `thebes cluster status`. A node is ready when another one may be
 * stopped: each of its replicas that can catch up has done so, and votes. */
#include "membership_internal.h"

#include "thebes/js_json.h"

/* Long enough for a few elections. A stream that has no leader by then has lost the data of a majority. */
#define ELECTION_WAIT_NS SECONDS(10)

static bool status_has_voter(const struct group_status *s, uint64_t id)
{
	for (unsigned i = 0; i < s->member_count; i++)
		if (s->member[i].id == id) return s->member[i].role == GROUP_VOTER;
	return false;
}

/* Returns the end of a sentence about a replica of this node, NULL if it is ready. `row` is NULL for the
 * catalogue. */
static const char *replica_problem(const struct membership *m, const struct catalogue_stream *row, bool should_vote)
{
	const uint64_t group = row ? row->group : CATALOGUE_GROUP;
	const struct group *g = raft_group_find(m->groups, group);
	struct group_status s;
	if (!g) return "has no replica on this node yet";
	group_status(g, &s);
	if (s.state == GROUP_QUARANTINED || s.state == GROUP_BROKEN)
		return "is stopped on this node, see the server's log";
	if (s.is_diverged) return "is of another history on this node, and is being set aside and refilled";
	if (s.is_repairing) return "is damaged on this node, and is being repaired";
	if (s.is_incomplete)
		return "lacks messages that no other replica has; to see the loss, run: thebes station recover";
	if (s.state == GROUP_READ_ONLY && log_group_is_older_copy(group_log(g)))
		return "may lack messages, because the store of this node is an older copy; run: thebes doctor";
	if (s.state == GROUP_READ_ONLY && !replica_may_be_superseded(m, row, &s))
		return row ? "is damaged and can only be read; to see the loss, run: thebes station recover"
			   : "is damaged and can only be read; to see the loss, run: thebes catalogue recover";
	if (s.in_doubt)
		return "is damaged on this node, and waits for the data of the other replicas; if that lasts, run: "
		       "thebes cluster recover";
	if (!relay_leader(m->relay, group)) return "has no leader in reach";
	if (s.lacks_space)
		return "cannot catch up on this node, whose disk has no space for what it has missed: make space, or "
		       "enlarge "
		       "the disk";
	if (!s.has_caught_up || s.installing || s.is_vacant) return "is catching up on this node";
	return should_vote && !status_has_voter(&s, m->self) ? "is being refilled on this node" : NULL;
}

const char *membership_problem(struct membership *m)
{
	int number = member_by_id(m, m->self);
	bool should_vote = number < 0 || (members_voting(m) >> number & 1 && !catalogue_votes_only_move(m));
	const char *problem = replica_problem(m, NULL, should_vote);
	buf_clear(&m->problem);
	if (!birth_is_over(m))
		buf_printf(&m->problem, "this node belongs to no cluster yet%s%s", m->birth.waits.n ? ": " : "",
			buf_str(&m->birth.waits));
	else if (membership_is_removed(m))
		buf_append_str(&m->problem, "this node was removed from the cluster");
	else if (problem)
		buf_printf(&m->problem, "the catalogue of streams %s", problem);
	else if (m->may_vote && log_may_miss_groups(m->log))
		buf_append_str(&m->problem,
			"the store of this node is an older copy or damaged, and waits for the leaders of its streams");
	else if (!membership_is_ready(m))
		buf_append_str(&m->problem, "this node does not vote yet: it waits for all members to answer");
	return m->problem.n ? buf_str(&m->problem) : NULL;
}

bool membership_still_lags(const struct membership *m)
{
	return peers_see_us_catch_up(m->peers) && raft_may_await_lag(m->groups);
}

const char *membership_stream_problem(struct membership *m, const struct catalogue_stream *row)
{
	const char *problem = membership_is_placed_here(m, row) ? replica_problem(m, row, true) : NULL;
	const struct group *g = raft_group_find(m->groups, row->group);
	struct group_status s = { 0 };
	if (!problem) return NULL;
	if (g) group_status(g, &s);
	bool is_only_replica = __builtin_popcount(catalogue_placed_on(&row->placement)) == 1;
	if (is_only_replica && s.state == GROUP_RUNNING && s.member_count == 0 && !relay_leader(m->relay, row->group))
		problem = "had its only replica on an earlier store of this node: bring that store back, or delete the "
			  "stream";
	buf_clear(&m->problem);
	buf_printf(&m->problem, "stream %.*s %s", SLICE_FMT(row->name), problem);
	return buf_str(&m->problem);
}

/* Returns true while a stream without a leader may be about to elect one, after this node has started. */
static bool stream_awaits_election(const struct membership *m, const struct catalogue_stream *row)
{
	const struct catalogue_members *members = catalogue_members(m->catalogue);
	unsigned placed = catalogue_placed_on(&row->placement), up = 0;
	if (m->ready_ns && io_now_ns(m->io) - m->ready_ns > ELECTION_WAIT_NS) return false;
	for (unsigned i = 0; i < members->count; i++) up += (placed >> i & 1) && member_is_up(m, members->at[i].id);
	return 2 * up > (unsigned)__builtin_popcount(placed);
}

bool membership_stream_is_catching_up(const struct membership *m, const struct catalogue_stream *row)
{
	if (!membership_is_placed_here(m, row) || !replica_problem(m, row, true)) return false;
	const struct group *g = raft_group_find(m->groups, row->group);
	struct group_status s = { 0 };
	if (g) group_status(g, &s);
	if (g && (s.state == GROUP_QUARANTINED || s.state == GROUP_BROKEN)) return false;
	uint64_t leader = relay_leader(m->relay, row->group);
	/* Missing messages (S29) may never come back, if the leader lacks them too. */
	if (leader) return leader != m->self && !(s.is_incomplete && s.has_caught_up);
	bool is_behind = !s.has_caught_up || s.in_doubt || s.installing || !status_has_voter(&s, m->self);
	bool is_only_replica = __builtin_popcount(catalogue_placed_on(&row->placement)) == 1;
	if (is_only_replica && g && (s.in_doubt || (s.state == GROUP_RUNNING && s.member_count == 0))) return false;
	return is_behind && stream_awaits_election(m, row);
}

static void member_print(
	struct buf *b, const struct membership *m, const struct catalogue_member *member, const struct group_status *s)
{
	const struct peer_node *p = peers_find(m->peers, member->id);
	bool is_self = member->id == m->self, is_up = is_self || (p && p->is_up);
	bool hangs = member_disk_hangs(m, member->id);
	bool is_stuck = is_self ? m->groups->lacking_space_count > 0 : is_up && p->claims.is_stuck;
	bool is_ready = !hangs && !is_stuck && (is_self ? membership_is_ready(m) : is_up && p->claims.is_ready);
	json_begin(b);
	json_put_str(b, "name", member->name);
	json_put_bool(b, "online", is_up);
	json_put_bool(b, "ready", is_ready);
	if (hangs) json_put_bool(b, "disk_hangs", true);
	json_put_bool(b, "voter", status_has_voter(s, member->id));
	json_end_object(b);
}

/* Returns the id of a member's running process; empty if it is offline. */
static struct slice member_node_id(const struct membership *m, const struct catalogue_member *member)
{
	const struct peer_node *p = peers_find(m->peers, member->id);
	if (member->id == m->self) return m->peers->cluster->host.info.server_id;
	return p && p->is_up ? slice_of_str(p->node_id) : SLICE_NULL;
}

/* Prints the pairs of online members that do not reach each other directly. */
static void broken_links_print(struct buf *b, const struct membership *m)
{
	const struct catalogue_members *members = catalogue_members(m->catalogue);
	unsigned count = 0;
	json_begin_array(b, "broken_links");
	for (unsigned i = 0; i < members->count; i++) {
		for (unsigned k = i + 1; k < members->count; k++) {
			struct slice one = member_node_id(m, &members->at[i]),
				     other = member_node_id(m, &members->at[k]);
			if (!one.n || !other.n || !cluster_link_is_broken(m->peers->cluster, one, other)) continue;
			buf_append_str(b, count++ ? ",[" : "[");
			json_string_print(b, slice_of_str(members->at[i].name));
			buf_append_byte(b, ',');
			json_string_print(b, slice_of_str(members->at[k].name));
			json_end_array(b);
		}
	}
	json_end_array(b);
}

void membership_print(struct buf *b, struct membership *m)
{
	const struct catalogue_members *members = catalogue_members(m->catalogue);
	const char *problem = membership_problem(m);
	int leader = member_by_id(m, relay_leader(m->relay, CATALOGUE_GROUP));
	struct group_status s;
	(void)membership_catalogue_status(m, &s);
	json_begin_object(b, "cluster");
	json_put_str(b, "name", m->conf->cluster.name);
	json_put_str(b, "node", m->conf->server_name);
	if (leader >= 0) json_put_str(b, "leader", members->at[leader].name);
	if (problem) json_put_str(b, "trouble", problem);
	broken_links_print(b, m);
	json_begin_array(b, "members");
	for (unsigned i = 0, shown = 0; i < members->count; i++) {
		if (members->at[i].is_removed) continue;
		if (shown++) buf_append_byte(b, ',');
		member_print(b, m, &members->at[i], &s);
	}
	buf_append_str(b, "]}");
}

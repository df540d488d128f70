/* SPDX-License-Identifier: Apache-2.0 */
/* room — decides whether the other voters have room for a proposal. A follower cannot refuse an entry: the acks and
 * purges that would free its disk follow in the same log. So the leader refuses growth for them, by what their nodes
 * announce. For disk space a majority suffices. For memory it does not, because a follower that applies too much is
 * killed. */
#include "group.h"

#include "thebes/raft_memory.h"

#define SMALL_STATE_BYTES (4 * MIB)
enum { STATE_RETRY_MS = 60 * 1000 }; /* the leader's state may have shrunk */
enum { SHORT_LAG_ENTRIES = 8 };
enum { JOB_SHARE_BUDGET_PARTS = 4, JOB_SHARE_TIGHT_PARTS = 8 };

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
	ASSERT(what < LOG_ADMIT_FREES); /* what frees space is never refused for a follower */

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
	ASSERT(tally.with_space + tally.without_space <= tally.voters);
	return tally;
}

enum err room_admit(const struct group *g, enum log_admission what)
{
	if (what >= LOG_ADMIT_FREES || !g->set->links.room) return OK;
	const struct room_tally tally = room_count(g, what);

	/* Without a full disk among them, too few voters are a lost quorum, which has other errors. */
	if (tally.without_space && tally.with_space <= tally.voters / 2) return ERR_NO_SPACE;
	return OK;
}

static bool room_lacks_space(const struct group *g, enum log_admission what, uint64_t bytes)
{
	if (!g->role.leader_announced || !g->role.lib_is_leader) return false;
	return room_admit(g, what) == ERR_NO_SPACE || log_admit(g->set->log, what, bytes) == ERR_NO_SPACE;
}

bool group_lacks_space(const struct group *g)
{
	return room_lacks_space(g, LOG_ADMIT_GROWS, entry_bytes(g->set->options.entry_bytes_max));
}

bool room_is_full(const struct group *g)
{
	if (g->role.lib_is_leader) return group_lacks_space(g);
	if (!g->set->links.room || !lib_is_running(g)) return false;

	const struct room_tally tally = room_count(g, LOG_ADMIT_GROWS);
	const unsigned own = log_admit(g->set->log, LOG_ADMIT_GROWS, 0) == ERR_NO_SPACE;
	return tally.without_space + own > 0 && tally.with_space <= tally.voters / 2 + own;
}

enum log_admission group_disk_admits(const struct group *g)
{
	if (!room_lacks_space(g, LOG_ADMIT_GROWS, 0)) return LOG_ADMIT_GROWS;
	return room_lacks_space(g, LOG_ADMIT_FIRES, 0) ? LOG_ADMIT_FREES : LOG_ADMIT_FIRES;
}

/* ---- memory ---- */

struct memory_shortage raft_memory_shortage(const struct raft_groups *r, uint64_t node)
{
	struct memory_shortage shortage = { MEMORY_NORMAL, NULL };
	if (node == r->options.self && r->options.memory) {
		shortage = (struct memory_shortage) { r->options.memory->pressure, r->options.memory->node_name };
	} else if (node != r->options.self && r->links.room) {
		const struct raft_room room = r->links.room(r->links.arg, node);
		shortage = (struct memory_shortage) { room.memory, room.name };
	}

	return shortage.pressure >= MEMORY_FULL ? shortage : (struct memory_shortage) { MEMORY_NORMAL, NULL };
}

struct memory_shortage group_memory_shortage(const struct group *g)
{
	const struct raft_configuration *c = &g->raft.configuration;
	struct memory_shortage worst = raft_memory_shortage(g->set, g->set->options.self);
	for (unsigned i = 0; lib_is_running(g) && i < c->n; i++) {
		if (c->servers[i].role != RAFT_VOTER) continue;
		const struct memory_shortage shortage = raft_memory_shortage(g->set, c->servers[i].id);
		if (shortage.pressure > worst.pressure) worst = shortage;
	}
	return worst;
}

uint64_t raft_job_bytes_max(const struct raft_groups *r)
{
	return r->options.memory ? r->options.memory->budget_bytes_max / JOB_SHARE_BUDGET_PARTS : 0;
}

enum job_share raft_own_job_share(const struct raft_groups *r, uint64_t added_bytes)
{
	ASSERT(r->job_bytes <= INT64_MAX); /* no stream has subtracted more than it had added */
	const uint64_t bytes = r->job_bytes + added_bytes, bytes_max = raft_job_bytes_max(r);
	if (bytes_max == 0 || bytes < bytes_max - bytes_max / JOB_SHARE_TIGHT_PARTS) return JOB_SHARE_FREE;
	return bytes < bytes_max ? JOB_SHARE_TIGHT : JOB_SHARE_FULL;
}

struct job_shortage group_job_shortage(const struct group *g, uint64_t added_bytes)
{
	const struct raft_groups *r = g->set;
	const struct raft_configuration *c = &g->raft.configuration;
	struct job_shortage worst = { raft_own_job_share(r, added_bytes),
		r->options.memory ? r->options.memory->node_name : NULL };

	for (unsigned i = 0; r->links.room && lib_is_running(g) && i < c->n; i++) {
		if (c->servers[i].role != RAFT_VOTER || c->servers[i].id == r->options.self) continue;
		const struct raft_room room = r->links.room(r->links.arg, c->servers[i].id);
		if (room.job_share > worst.share) worst = (struct job_shortage) { room.job_share, room.name };
	}
	return worst;
}

/* A small state is always taken: its snapshot may be what frees the memory. */
static bool room_fits_state(const struct group *g, uint64_t state_bytes)
{
	const struct memory_use *use = g->set->options.memory;
	if (!use || use->limit_bytes == 0 || state_bytes <= SMALL_STATE_BYTES) return true;
	const uint64_t replaced_bytes = g->ops->memory_bytes ? g->ops->memory_bytes(g->owner) : 0;
	return use->data_bytes + state_bytes <= use->ceiling_bytes + replaced_bytes;
}

bool room_admit_state(struct group *g, uint64_t state_bytes)
{
	if (room_fits_state(g, state_bytes)) return true;
	g->progress.refused_state_bytes = state_bytes;
	g->progress.refused_state_ms = set_now_ms(g->set);
	diag_line(g->set->diag, DIAG_WARN,
		"raft %s: cannot catch up, its state of at least %llu MiB does not fit into the memory of this node. "
		"Raise the memory limit, or purge or delete streams",
		log_group_label(g->log), (unsigned long long)(state_bytes / MIB));
	return false;
}

bool room_postpones_snapshot(const struct group *g)
{
	const struct group_progress *p = &g->progress;
	if (p->refused_state_bytes == 0 || set_now_ms(g->set) >= p->refused_state_ms + STATE_RETRY_MS) return false;
	return !room_fits_state(g, 2 * p->refused_state_bytes); /* the refused part was only its beginning */
}

/* The leader has admitted the entries while this follower was away, so they may not fit beside its other streams. A purge
 * does not end the doubt, because the entries before it would still be applied. */
bool room_admit_backfill(struct group *g, struct follower *p)
{
	ASSERT(p->id != g->set->options.self);
	if (p->fit == FIT_PROVEN || g->reported <= u64_max(p->match, p->hint) + SHORT_LAG_ENTRIES) return true;

	if (raft_memory_shortage(g->set, p->id).pressure != MEMORY_EXHAUSTED)
		p->fit = FIT_ASSUMED;
	else if (g->ops->memory_bytes && g->ops->memory_bytes(g->owner) > SMALL_STATE_BYTES)
		p->fit = FIT_DOUBTFUL;
	return p->fit == FIT_ASSUMED;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Commands into the log, and barriers for linearizable reads.
 *
 * Normal operation: group_propose asks the budgets and the log → raft_apply takes the body, stores and sends it → a
 * majority has it on disk → call_done puts the proposal on `finished` → group_process applies it to the owner and
 * then completes it. */
#include "group.h"

#include "thebes/pack.h"
#include "thebes/raft_fork.h"

/* ---- proposals ---- */

static void call_done(struct raft_apply *apply, int status, void *result)
{
	(void)result;
	struct raft_call *c = CONTAINER_OF(apply, struct raft_call, apply);
	struct group *g = c->g;
	c->p->result = status == 0 ? OK : ERR_UNKNOWN_OUTCOME;
	list_push_back(&g->proposals.finished, &c->p->link);
	mem_free(c);
	group_dirty(g);
}

static enum err propose_admit(struct group *g, const struct proposal *p, size_t bytes, enum log_admission what)
{
	const struct raft_groups *r = g->set;
	ASSERT(what != LOG_ADMIT_RESERVED);
	if (g->in_doubt) return ERR_DOUBT;
	if (!g->role.leader_announced || !g->role.lib_is_leader || g->raft.transfer) return ERR_NOT_LEADER;
	if (g->change.current && g->change.current->kind == GROUP_TRANSFER) return ERR_NOT_LEADER;
	if (bytes == 0 || bytes > r->options.entry_bytes_max) return ERR_TOO_LARGE;

	if (diag_fault(r->diag, FAULT_proposals_deferred)) return ERR_FULL;
	if (diag_fault(r->diag, FAULT_proposals_refused)) return ERR_NO_SPACE;

	/* Before the budgets: proposals in flight may never complete while the voters are full. */
	enum err e = room_admit(g, what);
	if (e != OK) return e;

	/* One proposal is always admitted: the budget limits the bytes in flight, not the size of a proposal. */
	const bool has_window = p->can_be_deferred && g->proposals.window_bytes;
	const size_t window_bytes = has_window ? g->proposals.window_bytes : r->options.group_bytes_max;
	if (g->proposals.bytes_in_flight && g->proposals.bytes_in_flight + bytes > window_bytes) return ERR_FULL;
	if (r->in_flight_bytes && r->in_flight_bytes + bytes > r->options.node_bytes_max) return ERR_FULL;
	e = budget_admits(g, bytes);
	return e == OK ? log_admit(r->log, g->proposals.uses_reserve ? LOG_ADMIT_RESERVED : what, entry_bytes(bytes))
		       : e;
}

void group_use_reserve(struct group *g) { g->proposals.uses_reserve = true; }

enum err group_propose(struct group *g, struct proposal *p, struct buf *body, enum log_admission what)
{
	/* Limits count the plain size, which the leader keeps in memory, and each replica unpacks. */
	const size_t bytes = batch_plain_bytes(buf_slice(body));
	enum err e = propose_admit(g, p, bytes, what);
	if (e != OK) return e;
	group_wake(g);
	/* libraft keeps the buffer for a while: trim it. */
	if (body->cap > body->n + body->n / 4 + 64) body->p = mem_realloc(body->p, body->n);
	struct raft_buffer buffer = { body->p, body->n };
	struct raft_call *c = NEW(struct raft_call);
	c->g = g;
	c->p = p;
	p->bytes = bytes;
	p->stored_bytes = body->n;
	p->proposed_ns = io_now_precise_ns(g->set->io);
	p->term = g->raft.current_term;
	p->link = (struct list) { 0 };
	early_add(g, p);
	g->early.is_appending_patient = p->is_patient;
	const int status = raft_apply(&g->raft, &c->apply, &buffer, 1, call_done);
	g->early.is_appending_patient = false;
	if (status != 0) {
		early_remove(g, p);
		mem_free(c);
		return ERR_NOT_LEADER;
	}
	p->index = c->apply.index;
	*body = (struct buf) { 0 };
	budget_add(g, p->bytes);
	p->queued_bytes = g->proposals.bytes_in_flight;
	diag_count(g->set->diag, COUNTER_raft_proposals);
	group_poll_raft(g);
	return OK;
}

/* ---- barriers ---- */

static void barriers_end(struct list *from, struct group *g, enum err result)
{
	LIST_EACH (l, from) CONTAINER_OF(l, struct group_barrier, link)->result = result;
	list_splice_back(&g->barriers.finished, from);
}

static void barrier_done(struct raft_barrier *barrier, int status)
{
	struct raft_call *c = CONTAINER_OF(barrier, struct raft_call, barrier);
	struct group *g = c->g;
	mem_free(c);
	g->barriers.is_reading = false;
	barriers_end(&g->barriers.reading, g, status == 0 ? OK : ERR_UNKNOWN_OUTCOME);
	group_dirty(g);
}

void barriers_start(struct group *g)
{
	if (g->barriers.is_reading || list_is_empty(&g->barriers.waiting)) return;
	/* A sole voter applies every entry when it is committed, so its state is the latest. */
	if (g->role.leader_announced && g->role.lib_is_leader && group_voters(g) == 1) {
		barriers_end(&g->barriers.waiting, g, OK);
		return;
	}
	if (log_admit(g->set->log, LOG_ADMIT_FREES, entry_bytes(64)) != OK) {
		barriers_end(&g->barriers.waiting, g, ERR_FULL);
		return;
	}
	struct raft_call *c = NEW(struct raft_call);
	c->g = g;
	group_wake(g);
	if (!g->role.leader_announced || !g->role.lib_is_leader ||
		raft_barrier(&g->raft, &c->barrier, barrier_done) != 0) {
		mem_free(c);
		barriers_end(&g->barriers.waiting, g, ERR_NOT_LEADER);
		return;
	}
	g->barriers.is_reading = true;
	list_splice_back(&g->barriers.reading, &g->barriers.waiting);
	group_poll_raft(g);
}

void group_barrier(struct group *g, struct group_barrier *b)
{
	b->link = (struct list) { 0 };
	if (g->role.leader_announced && g->role.lib_is_leader) {
		list_push_back(&g->barriers.waiting, &b->link);
	} else {
		b->result = ERR_NOT_LEADER;
		list_push_back(&g->barriers.finished, &b->link);
	}
	group_dirty(g);
}

void propose_lost(struct group *g)
{
	barriers_end(&g->barriers.waiting, g, ERR_NOT_LEADER);
	group_dirty(g);
}

/* ---- completing ---- */

/* libraft completes a proposal when it is committed; here it completes when the owner has applied it. The entry that
 * quarantined the group, and later ones, are not applied; a later version may do so. */
static void complete_applied(struct group *g, struct list *done)
{
	while (!list_is_empty(&g->proposals.finished)) {
		struct proposal *p = CONTAINER_OF(g->proposals.finished.next, struct proposal, link);
		if (p->result == OK && p->index > g->applied) {
			if (lib_is_running(g)) return;
			p->result = ERR_UNKNOWN_OUTCOME;
		}
		if (p->result == OK) {
			const uint64_t latency_ns = io_now_precise_ns(g->set->io) - p->proposed_ns;
			diag_measure(g->set->diag, HISTOGRAM_raft_commit, latency_ns);
			slow_links_on_commit(g, p, latency_ns);
		}
		early_remove(g, p);
		list_push_back(done, list_pop_front(&g->proposals.finished));
	}
}

void propose_finish(struct group *g)
{
	struct list done, barriers, *l;
	/* Only the current ones: completions may propose. */
	list_init(&done);
	list_init(&barriers);
	complete_applied(g, &done);
	list_splice_back(&barriers, &g->barriers.finished);
	LIST_EACH (node, &done) budget_sub(g, CONTAINER_OF(node, struct proposal, link)->bytes);
	while ((l = list_pop_front(&done))) {
		struct proposal *p = CONTAINER_OF(l, struct proposal, link);
		p->done(p);
	}
	while ((l = list_pop_front(&barriers))) {
		struct group_barrier *b = CONTAINER_OF(l, struct group_barrier, link);
		b->done(b);
	}
}

/* SPDX-License-Identifier: Apache-2.0 */
/* divergence — keeps the replicas of two histories apart (S31).
 *
 * A candidate sends its history with the request for a vote, and a leader before its first entries. A replica supports
 * neither if that history lacks an entry which it knows to be committed. Without a put-back that never changes an outcome:
 * raft elects no such candidate.
 *
 *   NONE ──a majority follows such a leader──> FOUND ──group_on_set_aside──> SET_ASIDE ──a snapshot is installed──> NONE
 *
 * Only the doubt is durable. After a restart the next comparison finds the same again. */
#include "group.h"
#include "thebes/raft_history.h"

static const uint8_t history_key_bytes[] = { 0, 'h' };
static const struct slice history_key = { history_key_bytes, sizeof history_key_bytes };

static bool group_compares_histories(const struct group *g)
{
	return g->set->options.compares_histories && !group_has_bug(g, FAULT_bug_s31_terms_trusted);
}

/* ---- this replica's history ---- */

uint64_t history_term_id(const struct group *g, uint64_t term)
{
	const uint64_t names[] = { g->id, term };
	return g->set->options.compares_histories ? hash_bytes(names, sizeof names, g->set->history_seed) | 1 : 0;
}

static struct term_start entry_term_start(uint64_t index, uint64_t term, enum entry_kind kind, struct slice body)
{
	return (struct term_start) { index, term, kind == ENTRY_BARRIER && body.n >= 8 ? le64_get(body.p) : 0 };
}

/* Begins the list of terms again at the applied entry, unless they reach it. A state may come without them: from an earlier format
 * level, a single node, an accepted loss, or a vacant replica. */
static void history_reach_applied(struct group *g)
{
	struct buf *term_starts = &g->history.term_starts;
	if (history_last_term_start(buf_slice(term_starts)).term == g->applied_term) return;
	buf_clear(term_starts);
	if (g->applied && g->applied_term)
		term_start_add(term_starts, (struct term_start) { g->applied, g->applied_term, 0 });
}

void history_on_apply(struct group *g, uint64_t index, uint64_t term, enum entry_kind kind, struct slice body)
{
	struct buf *term_starts = &g->history.term_starts;
	if (g->accept) buf_clear(term_starts); /* entries may be missing */
	if (term <= g->applied_term || g->accept || !g->set->options.compares_histories) return;
	history_reach_applied(g);
	if (term_start_count(buf_slice(term_starts)) >= HISTORY_TERM_STARTS_MAX) {
		term_starts->n -= HISTORY_TERM_START_BYTES;
		memmove(term_starts->p, term_starts->p + HISTORY_TERM_START_BYTES, term_starts->n);
	}
	term_start_add(term_starts, entry_term_start(index, term, kind, body));
}

void history_capture(struct group *g, struct state_batch *batch)
{
	if (!group_compares_histories(g)) return;
	history_reach_applied(g);
	if (g->history.term_starts.n) state_batch_put(batch, history_key, buf_slice(&g->history.term_starts));
}

void history_load(const struct group_load *l, struct buf *term_starts)
{
	if (l->index == 0 || state_get(l->state, l->group, history_key, term_starts) != OK ||
		!history_is_valid(&(struct history) { buf_slice(term_starts), l->index }))
		buf_clear(term_starts);
}

void history_replace(struct group *g, struct buf *term_starts)
{
	buf_deinit(&g->history.term_starts);
	g->history.term_starts = *term_starts;
	*term_starts = (struct buf) { 0 };
	divergence_set(g, DIVERGENCE_NONE);
}

/* The whole log of a running replica, with the entries that are not applied. */
struct own_history {
	struct buf term_starts; /* owned */
	struct history log;
	uint64_t committed;
};

/* A leader proposes commands only when the first entry of its term is committed (G1). So a replica that has helped to
 * acknowledge a message knows of that commit, even if it has crashed before any commit index reached its disk. */
static void own_history_init(struct own_history *h, struct group *g)
{
	history_reach_applied(g);
	*h = (struct own_history) { .log.last = g->applied, .committed = u64_max(g->applied, g->committed) };
	buf_append_slice(&h->term_starts, buf_slice(&g->history.term_starts));
	struct term_start term_start = history_last_term_start(buf_slice(&h->term_starts));
	for (const struct raft_entry *e; h->log.last < g->last && (e = libraft_io_entry(g, h->log.last + 1)) != NULL;) {
		h->log.last++;
		if (e->term > term_start.term) {
			term_start = entry_term_start(
				h->log.last, e->term, (enum entry_kind)e->type, slice_of(e->buf.base, e->buf.len));
			term_start_add(&h->term_starts, term_start);
		} else if (e->type == RAFT_COMMAND) {
			h->committed = u64_max(h->committed, term_start.index);
		}
	}
	h->log.term_starts = buf_slice(&h->term_starts);
}

/* ---- elections ---- */

void history_put_in_vote(struct group *g, struct frame_out *f, uint64_t last_index, uint64_t flags)
{
	struct own_history own = { 0 };
	if (group_compares_histories(g)) own_history_init(&own, g);
	const bool has_history = own.term_starts.n && own.log.last == last_index;
	frame_u64(f, flags | (has_history ? FRAME_VOTE_HAS_HISTORY : 0));
	if (has_history) buf_append_slice(&f->head, own.log.term_starts);
	buf_deinit(&own.term_starts);
}

bool history_refuses_vote(struct group *g, const struct frame_vote *v)
{
	struct own_history own;
	if (v->term_starts.n == 0 || !group_compares_histories(g) ||
		group_has_bug(g, FAULT_bug_s31_any_history_elected))
		return false;
	own_history_init(&own, g);
	const bool differs =
		histories_differ(&own.log, &(struct history) { v->term_starts, v->last_index }, own.committed);
	buf_deinit(&own.term_starts);
	return differs;
}

/* ---- the leader ---- */

/* A replica in doubt may lack committed entries. Without its history no follower takes its entries, or is set aside for it. */
static void history_send(struct group *g, uint64_t to)
{
	struct own_history own;
	if (g->in_doubt) return;
	own_history_init(&own, g);
	struct frame_out *f = group_frame(g, FRAME_HISTORY, to);
	frame_u64(f, g->raft.current_term);
	frame_u64(f, u64_min(g->raft.commit_index, own.log.last));
	frame_u64(f, own.log.last);
	buf_append_slice(&f->head, own.log.term_starts);
	frame_end(f);
	(void)group_send(g, to, RAFT_TRAFFIC_FRAMES);
	buf_deinit(&own.term_starts);
}

void history_precede_append(struct group *g, uint64_t to)
{
	if (!group_compares_histories(g) || set_peer_is_down(g->set, to)) return;
	const struct follower *f = follower_find(g, to);
	if (!f || !f->acked || f->is_unheard) history_send(g, to);
}

void history_on_question(struct group *g, struct frame *f)
{
	if (g->role.lib_is_leader && f->term == g->raft.current_term) history_send(g, f->from);
}

/* ---- a follower ---- */

void divergence_set(struct group *g, enum divergence next)
{
	ASSERT(next == DIVERGENCE_NONE || next == g->history.divergence + 1);
	g->set->unsaved_count -= g->history.divergence == DIVERGENCE_FOUND;
	g->set->unsaved_count += next == DIVERGENCE_FOUND;
	g->history.divergence = next;
}

static void divergence_begin(struct group *g, uint64_t leader, uint64_t shared_index)
{
	diag_count(g->set->diag, COUNTER_raft_divergences);
	diag_line(g->set->diag, DIAG_WARN,
		"raft %s: the replica is of another history than leader %llx, because disks were put back. It is set "
		"aside and refilled",
		log_group_label(g->log), (unsigned long long)leader);
	divergence_set(g, DIVERGENCE_FOUND);
	g->history.shared_index = shared_index;
	g->progress.has_caught_up = false;
	snapshot_receive_stop(g);
	repair_stop(g);
	log_doubt_begin(g->log, "the replica is of another history");
	g->doubt.has_promises = false;
	doubt_refresh(g);
	if (raft_state(&g->raft) != RAFT_FOLLOWER) instance_reopen(g);
}

/* Returns true if appends of the leader's term may pass from now on. */
static bool history_compare(struct group *g, const struct frame *f, const struct own_history *own)
{
	const struct history *leader = &f->history.log;
	if (own->committed > leader->last || histories_differ(&own->log, leader, own->committed)) {
		/* Only a commit in its own term proves that the group continues with this leader. */
		if (history_find(leader, f->history.commit).term != f->term) return false;
		if (!group_is_diverged(g)) divergence_begin(g, f->from, histories_shared_index(&own->log, leader));
		return true;
	}
	/* An uncommitted end of the log is replaced as usual, but libraft would not notice that it differs. */
	const uint64_t repeated = group_is_diverged(g) ? 0 : histories_repeated_term(&own->log, leader);
	if (repeated <= own->committed) return true;
	if (!g->appending) group_cut_and_reload(g, repeated);
	return false;
}

void history_on_frame(struct group *g, struct frame *f)
{
	struct own_history own;
	if (f->term < g->raft.current_term || history_is_compared(g, f) || !group_compares_histories(g)) return;
	own_history_init(&own, g);
	if (history_compare(g, f, &own)) {
		g->history.compared_term = f->term;
		g->history.compared_leader = f->from;
	}
	buf_deinit(&own.term_starts);
}

bool history_admits_append(struct group *g, const struct frame *f)
{
	if (f->term < g->raft.current_term || !group_compares_histories(g)) return true;
	if (history_is_compared(g, f)) return g->history.divergence != DIVERGENCE_FOUND;
	struct frame_out *question = group_frame(g, FRAME_HISTORY_QUESTION, f->from);
	frame_u64(question, f->term);
	frame_end(question);
	(void)group_send(g, f->from, RAFT_TRAFFIC_FRAMES);
	return false;
}

bool group_awaits_set_aside(const struct group *g, uint64_t *shared_index)
{
	*shared_index = g->history.shared_index;
	return g->history.divergence == DIVERGENCE_FOUND;
}

void group_on_set_aside(struct group *g)
{
	if (g->history.divergence == DIVERGENCE_FOUND) divergence_set(g, DIVERGENCE_SET_ASIDE);
}

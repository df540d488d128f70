/* SPDX-License-Identifier: Apache-2.0 */
/* secure_erase — secure deletes (S15). One pass over everything that may contain the records removes them from the
 * disk.
 *
 *   log_erase ──(a second)──> ENTRIES   free slots are zeroed; a checkpoint copies the other slots' entries, erased
 *                        ──> SEGMENTS  a checkpoint rewrites each segment with records to erase (rewrite.c)
 *                        ──> RING      checkpoints run until the old segments are unlinked and each slot was zeroed
 *                                      while it was free (zero.c)
 *                        ──> ABANDONED data of checkpoints that never took effect is removed (abandoned_data.c)
 *                        ──> owner.erased
 *
 * The pass itself is not recorded: the owner's list is part of its state, and after a crash the pass begins again.
 * The place of an entry in the journal is unknown once the entry is checkpointed, so all slots are zeroed, as far as
 * they were ever written. A pass costs checkpoints and slots, so the next one waits a multiple of the time that the
 * last one took. */
#include "checkpoint/checkpoint.h"

enum { BEGIN_MS = 1000, REST_FACTOR = 4, REST_MAX_S = 30, ERASE_RETRY_MS = 200, FAILED_S = 30, CHECKPOINTS_IN_ROW = 4 };

static struct erase *erase_of(struct log *l) { return &l->erase; }

/* ---- sets of sequences ---- */

void seq_set_add_erasable(struct seq_set *set, const struct log_group *g, uint64_t before, uint64_t last)
{
	if (!g->erase_requested && !g->is_erasing) return;
	if (!g->ops || !g->ops->erase_next || log_has_bug(g->log, FAULT_bug_s15_copied_whole)) return;
	/* The range of an entry includes those of damaged entries before it, which the set may have already. */
	if (set->count) before = u64_max(before, set->items[set->count - 1]);
	for (uint64_t seq = before; seq < last;) {
		seq = g->ops->erase_next(g->owner, seq + 1, last);
		if (seq == 0) return;
		ASSERT(seq > before && seq <= last && (set->count == 0 || set->items[set->count - 1] < seq));
		array_push(set, seq);
	}
}

/* ---- when ---- */

static uint64_t rest_ns(struct log *l)
{
	const struct erase *e = erase_of(l);
	uint64_t rest = u64_min(e->lasted_ns * REST_FACTOR, SECONDS(REST_MAX_S)), now = io_now_ns(l->io);
	uint64_t until = e->ended_ns + rest;
	return u64_max(MILLIS(BEGIN_MS), e->ended_ns && until > now ? until - now : 0);
}

void log_erase(struct log_group *g)
{
	struct log *l = g->log;
	struct erase *e = erase_of(l);
	if (g->erase_requested || l->is_closing || l->is_dead) return;
	g->erase_requested = true;
	if (e->phase == ERASE_IDLE && !io_timer_is_armed(&e->begin)) io_timer_start(l->io, &e->begin, rest_ns(l));
}

void erase_forget_owner(struct log_group *g)
{
	g->erase_pending |= g->erase_requested || g->is_erasing;
	g->erase_requested = g->is_erasing = g->erase_failed = false;
}

void erase_sweep(struct log *l)
{
	struct erase *e = erase_of(l);
	if (l->is_closing || l->is_dead) return;
	e->sweeps = true;
	if (e->phase == ERASE_IDLE && !io_timer_is_armed(&e->begin)) io_timer_start(l->io, &e->begin, rest_ns(l));
}

static void erase_begin(struct io_timer *timer)
{
	struct erase *e = CONTAINER_OF(timer, struct erase, begin);
	struct log *l = CONTAINER_OF(e, struct log, erase);
	ASSERT(e->phase == ERASE_IDLE);
	bool any = e->sweeps;
	e->sweeps = false;
	for (uint32_t i = 0; i < l->groups_count; i++) {
		struct log_group *g = l->groups[i];
		if (!g->erase_requested || !g->ops || !g->ops->erasing) continue;
		g->erase_requested = g->erase_failed = false;
		g->is_erasing = any = true;
		g->ops->erasing(g->owner);
	}
	if (!any || l->is_closing || l->is_dead) return;
	e->phase = ERASE_ENTRIES;
	e->last_use = journal_last_use(l);
	e->begun_ns = io_now_ns(l->io);
	e->group = e->seq = e->seq_next = 0;
	e->checkpoints_requested = 0;
	e->slots_zeroed = e->segments_written = 0;
	journal_mark_for_zeroing(l);
	diag_count(l->diag, COUNTER_log_erasing_begun);
	diag_trace(l->diag, "log erasing", e->last_use, l->checkpoints.checkpointed_use, l->journal.oldest_use);
	checkpoints_step(l);
}

static void erase_retry(struct io_timer *timer)
{
	struct erase *e = CONTAINER_OF(timer, struct erase, retry);
	checkpoints_step(CONTAINER_OF(e, struct log, erase));
}

static void erase_pause(struct log *l)
{
	struct erase *e = erase_of(l);
	if (!io_timer_is_armed(&e->retry)) io_timer_start(l->io, &e->retry, MILLIS(ERASE_RETRY_MS));
}

static bool is_idle(const struct log *l)
{
	return l->checkpoints.phase == CHECKPOINT_IDLE && !l->checkpoints.is_requested;
}

/* Requests a checkpoint. Pauses after CHECKPOINTS_IN_ROW checkpoints that freed no slot. */
static void erase_request_checkpoint(struct log *l)
{
	struct erase *e = erase_of(l);
	if (!is_idle(l) || io_timer_is_armed(&e->retry)) return;
	if (e->oldest_use != l->journal.oldest_use) e->checkpoints_requested = 0;
	e->oldest_use = l->journal.oldest_use;
	if (e->checkpoints_requested++ >= CHECKPOINTS_IN_ROW) {
		e->checkpoints_requested = 0;
		erase_pause(l);
		return;
	}
	l->checkpoints.is_requested = true;
	if (!io_timer_is_armed(&l->checkpoints.step)) io_timer_start(l->io, &l->checkpoints.step, 0);
}

/* Returns true while free slots have to be zeroed (zero.c). This may have to wait for disk space. */
static bool waits_for_zeroes(struct log *l)
{
	if (!journal_can_zero(l)) return false;
	if (!l->journal.zero.is_running) erase_pause(l);
	return true;
}

/* ---- entries that are not checkpointed ---- */

static void step_entries(struct log *l)
{
	struct erase *e = erase_of(l);
	const struct checkpoints *t = &l->checkpoints;
	/* Free slots are zeroed before the journal continues in them, if it can wait for that. */
	if (waits_for_zeroes(l)) return;
	if (t->phase == CHECKPOINT_IDLE && t->checkpointed_use >= e->last_use &&
		(t->is_recorded_durable || !t->recorded.checkpoint)) {
		e->phase = ERASE_SEGMENTS;
		return;
	}
	erase_request_checkpoint(l);
}

/* ---- segments ---- */

/* Returns the group to continue with: the current one, or the next one if that is finished. */
static struct log_group *next_group(struct log *l)
{
	const struct erase *e = erase_of(l);
	struct log_group *g = e->group && e->seq < UINT64_MAX ? log_group_find(l, e->group) : NULL;
	if (!g) g = log_group_after(l, e->group);
	while (g && !g->is_erasing) g = log_group_after(l, g->id);
	return g;
}

/* Processes the result for the segment that was examined last. Returns false if the segment has to be examined again
 * after a pause. */
static bool segment_outcome(struct log *l)
{
	struct erase *e = erase_of(l);
	struct log_group *g = log_group_find(l, e->group);
	uint64_t next = e->seq_next;
	e->seq_next = 0;
	if (next == 0) return true;
	if (!e->is_passed && !e->is_failed) {
		erase_pause(l);
		return false;
	}
	e->seq = next;
	if (g && e->is_failed) g->erase_failed = true;
	return true;
}

static void erase_pass_group(struct log *l, const struct log_group *g)
{
	struct erase *e = erase_of(l);
	e->group = g->id;
	e->seq = UINT64_MAX;
}

static void step_segments(struct log *l)
{
	struct erase *e = erase_of(l);
	if (l->checkpoints.rewrite || !is_idle(l) || io_timer_is_armed(&e->retry) || !segment_outcome(l)) return;
	for (struct log_group *g; (g = next_group(l)) != NULL;) {
		if (g->id != e->group) e->seq = 1;
		e->group = g->id;
		uint64_t seq = g->ops->erase_next(g->owner, e->seq, UINT64_MAX);
		uint32_t at = seq ? segment_list_find_seq(&g->segments, seq) : 0;
		if (seq && g->doubt) g->erase_failed = true;
		if (!seq || g->doubt || at == g->segments.count) {
			erase_pass_group(l, g);
			continue;
		}
		e->is_passed = e->is_failed = false;
		e->seq_next = g->segments.rows[at].seq_last + 1;
		if (!rewrite_erase(l, g, at)) e->seq_next = 0;
		return;
	}
	e->phase = ERASE_RING;
}

/* ---- slots and old segments ---- */

/* Returns true if segments of the group, or of any group (NULL), wait to be unlinked. */
static bool has_segment_unlinks(const struct log *l, const struct log_group *g)
{
	LIST_EACH (node, &l->checkpoints.pending_unlinks) {
		const struct pending_unlink *v = CONTAINER_OF(node, struct pending_unlink, link);
		if (v->kind == UNLINK_SEGMENT && (!g || v->group == g->id)) return true;
	}
	return false;
}

static void erase_end(struct log *l)
{
	struct erase *e = erase_of(l);
	uint64_t now = io_now_ns(l->io), rest;
	bool is_requested = e->sweeps, has_failed = false;
	e->phase = ERASE_IDLE;
	e->ended_ns = now;
	e->lasted_ns = now - e->begun_ns;
	l->journal.forget_use = e->last_use;
	diag_line(l->diag, DIAG_DEBUG, "log erased deleted messages: %u slots zeroed, %u segments rewritten, %llu ms",
		e->slots_zeroed, e->segments_written, (unsigned long long)(e->lasted_ns / MILLIS(1)));
	uint64_t id = 0;
	/* A callback may delete a group, so each group is looked up again. */
	for (struct log_group *g; (g = log_group_after(l, id)) != NULL;) {
		id = g->id;
		bool was_erasing = g->is_erasing;
		g->is_erasing = false;
		if (was_erasing && g->erase_failed) {
			has_failed = g->erase_requested = true;
			diag_line(l->diag, DIAG_WARN,
				"log %s: a deleted message cannot be overwritten, its segment is damaged; tried again",
				g->label);
		}
		is_requested |= g->erase_requested;
		if (was_erasing && !g->erase_failed) g->ops->erased(g->owner);
	}
	rest = has_failed ? SECONDS(FAILED_S) : rest_ns(l);
	if (is_requested && !io_timer_is_armed(&e->begin)) io_timer_start(l->io, &e->begin, rest);
}

static void step_ring(struct log *l)
{
	struct erase *e = erase_of(l);
	if (waits_for_zeroes(l)) return;
	if (journal_needs_zeroing(l) || has_segment_unlinks(l, NULL)) {
		erase_request_checkpoint(l);
		return;
	}
	e->phase = ERASE_ABANDONED;
	e->group = 0;
}

/* ---- data of checkpoints that never took effect ---- */

static void step_abandoned(struct log *l)
{
	struct erase *e = erase_of(l);
	if (e->abandoned_job || !is_idle(l) || l->checkpoints.unlink_job) return;
	for (struct log_group *g; (g = next_group(l)) != NULL;) {
		/* S13: a start may fall back to a state that refers to the segments dropped since. */
		if (has_segment_unlinks(l, g)) {
			erase_request_checkpoint(l);
			return;
		}
		erase_pass_group(l, g);
		if (g->doubt || g->install || g->is_installed) continue; /* the files may still be needed */
		abandoned_data_begin(l, g);
		return;
	}
	erase_end(l);
}

/* ---- life cycle ---- */

void erase_step(struct log *l)
{
	struct erase *e = erase_of(l);
	if (e->phase == ERASE_IDLE || l->is_dead || l->is_closing) return;
	if (e->phase == ERASE_ENTRIES) step_entries(l);
	if (e->phase == ERASE_SEGMENTS) step_segments(l);
	if (e->phase == ERASE_RING) step_ring(l);
	if (e->phase == ERASE_ABANDONED) step_abandoned(l);
}

void erase_init(struct log *l)
{
	struct erase *e = erase_of(l);
	e->begin.fire = erase_begin;
	e->retry.fire = erase_retry;
}

void erase_deinit(struct log *l)
{
	struct erase *e = erase_of(l);
	io_timer_stop(l->io, &e->begin);
	io_timer_stop(l->io, &e->retry);
}

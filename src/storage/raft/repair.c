/* SPDX-License-Identifier: Apache-2.0 */
/* repair — mends damaged segments of a replica in doubt with the messages of any replica (S26). It needs no leader, and
 * never accepts a loss: a segment is replaced only if all its live messages were found.
 *
 *   each span of the damaged range ─> salvage ─> log_repair_begin ─> a checkpoint stores it
 *        ─> all are whole ─┬─ nothing else was in doubt ─> the replica votes and serves again
 *                          └─ else a leader ends the doubt (doubt.c)
 *
 * After a pass that fails the replica also accepts a snapshot, and tries again with growing delays. A donor may lack a
 * message only because it has already applied its deletion. */
#include "salvage.h"
#include "thebes/backoff.h"
#include "thebes/log_access.h"
#include "thebes/raft_repair.h"

enum { RETRY_MS_MIN = 500, RETRY_MS_MAX = 60 * 1000, WRITES_MAX = 8, HANDOVER_PAUSE_MS = 60 * 1000 };

enum repair_phase {
	REPAIR_AWAITS_CHECKPOINT, /* the damage is still in the journal */
	REPAIR_COLLECTS,
	REPAIR_AWAITS_LOG, /* another segment is being rewritten */
	REPAIR_WRITES,
};

struct repair {
	struct group_op op;
	enum repair_phase phase;
	struct salvage *salvage; /* owned */
	uint64_t from, to;       /* the entries that this pass covers */
	uint64_t until_ms;       /* for REPAIR_AWAITS_CHECKPOINT */
	struct log_span span;
	uint64_t lost_before; /* the span */
	unsigned writes;      /* of the span */
	struct buf entries;   /* owned: of the span */
};

/* ---- what is damaged ---- */

/* The log records where a doubt begins, and not where damage ends. A replica that cannot be repaired gets a snapshot. */
void repair_open(struct group *g)
{
	struct log_group_info info;
	log_group_info(g->log, &info);
	if (!info.in_doubt || !info.lost_from || info.lost_from > info.checkpointed_index) return;
	if (group_has_bug(g, FAULT_bug_s7_doubt_forgotten)) return;
	g->repair.unchecked_from = info.lost_from;
	g->repair.unchecked_to = info.checkpointed_index;
}

bool repair_is_needed(const struct group *g, const struct log_group_info *info)
{
	return info->in_doubt && (info->damaged_from || g->repair.unchecked_from);
}

bool repair_is_possible(const struct group *g, const struct log_group_info *info)
{
	return g->ops->live_next && !info->state_lost && !g->doubt.has_gap && !group_is_sole_voter(g);
}

static struct log_span damaged_range(const struct group *g, const struct log_group_info *info)
{
	const struct group_repair *r = &g->repair;
	if (!r->unchecked_from) return (struct log_span) { .first = info->damaged_from, .last = info->damaged_to };
	return (struct log_span) { .first = u64_min(
					   r->unchecked_from, info->damaged_from ? info->damaged_from : UINT64_MAX),
		.last = u64_max(r->unchecked_to, info->damaged_to) };
}

/* ---- the end of a pass ---- */

static void repair_destroy(struct group_op *op)
{
	struct repair *p = CONTAINER_OF(op, struct repair, op);
	buf_deinit(&p->entries);
	mem_free(p);
}

static void repair_free(struct group *g)
{
	struct repair *p = g->repair.pass;
	if (!p) return;
	g->repair.pass = NULL;
	salvage_stop(p->salvage);
	group_op_remove(&p->op);
	repair_destroy(&p->op);
}

void repair_stop(struct group *g)
{
	repair_free(g);
	inspection_stop(g);
}

static void repair_fail(struct repair *p, const char *why)
{
	struct group *g = p->op.g;
	struct group_repair *r = &g->repair;
	if (!r->has_failed) {
		diag_line(g->set->diag, DIAG_WARN, "raft %s: cannot be repaired now: %s", log_group_label(g->log), why);
		r->retry_step_ms = 0;
	}
	r->has_failed = true;
	buf_clear(&r->failure);
	buf_append(&r->failure, why, strlen(why) + 1);
	r->retry_step_ms = backoff_next(r->retry_step_ms, RETRY_MS_MIN, RETRY_MS_MAX);
	r->retry_at_ms = set_now_ms(g->set) + r->retry_step_ms;
	repair_free(g);
	doubt_refresh(g);
}

static void repair_fail_for_loss(struct repair *p)
{
	const struct group *g = p->op.g;
	struct buf why = { 0 };
	buf_append_str(&why, "no replica in reach has the messages with the sequences ");
	group_loss_print(&why, salvage_loss(p->salvage));
	if (g->ops->remedy) {
		buf_append_str(&why, ". If it has no leader while all nodes are up, run: ");
		g->ops->remedy(g->owner, &why);
	}
	repair_fail(p, buf_str(&why));
	buf_deinit(&why);
}

static void repair_end(struct repair *p)
{
	struct group *g = p->op.g;
	struct log_group_info info;
	log_group_info(g->log, &info);
	if (salvage_loss(p->salvage)->count) {
		repair_fail_for_loss(p);
		return;
	}
	struct log_span damaged = damaged_range(g, &info);
	bool is_whole = damaged.first >= p->from && damaged.last <= p->to; /* else more was found meanwhile */
	repair_free(g);
	if (!is_whole) return;
	log_repaired(g->log);
	diag_count(g->set->diag, COUNTER_raft_repairs);
	buf_deinit(&g->repair.failure);
	g->repair.unchecked_from = 0;
	g->doubt.frozen_until_ms = 0;
	doubt_refresh(g);
	diag_line(g->set->diag, DIAG_INFO, "raft %s: is repaired, no message is lost", log_group_label(g->log));
}

/* ---- spans ---- */

static void span_begin(struct repair *p, uint64_t index)
{
	p->span = log_repair_span(p->op.g->log, index);
	p->from = u64_min(p->from, p->span.first);
	p->phase = REPAIR_COLLECTS;
	p->lost_before = salvage_loss(p->salvage)->count;
	buf_clear(&p->entries);
	salvage_select(p->salvage, &p->span);
	salvage_next(p->salvage);
}

static void span_end(struct repair *p)
{
	p->writes = 0;
	if (p->span.last < p->to) {
		span_begin(p, p->span.last + 1);
		return;
	}
	p->to = p->span.last;
	repair_end(p);
}

static bool span_has(const struct log_span *span, uint64_t index)
{
	return index >= span->first && index <= span->last;
}

/* Damage to dead entries may have gone unnoticed, because only live messages are read. */
static bool span_is_damaged(const struct repair *p)
{
	const struct group *g = p->op.g;
	struct log_group_info info;
	log_group_info(g->log, &info);
	return salvage_met_damage(p->salvage) || span_has(&p->span, info.damaged_from) ||
	       span_has(&p->span, info.damaged_to) ||
	       (!g->repair.has_failed && span_has(&p->span, g->repair.unchecked_from));
}

/* A message may have been erased since it was read (S15). */
static void span_write(struct repair *p)
{
	struct group *g = p->op.g;
	struct buf live = { 0 };
	p->phase = REPAIR_AWAITS_LOG;
	if (!log_repair_can_begin(g->log)) return;
	salvage_drop_dead(g, buf_slice(&p->entries), &live);
	buf_deinit(&p->entries);
	log_repair_begin(g->log, &p->span, &live);
	p->phase = REPAIR_WRITES;
}

/* Ends the span behind the collected entries if they fill a segment: a hole may take many segments (S29), and these are
 * in memory. Returns true if it did. */
static bool span_shorten(struct repair *p, struct slice newest)
{
	struct entry_head h = { 0 };
	while (entry_head_decode(newest, &h) == OK) newest = slice_from(newest, entry_bytes(h.body_bytes));
	if (h.index >= p->span.last || !log_repair_can_end_at(p->op.g->log, h.index, p->entries.n)) return false;
	p->to = u64_max(p->to, p->span.last);
	p->span.last = h.index;
	return true;
}

static void span_found(void *arg, const struct salvaged *found)
{
	struct repair *p = arg;
	bool is_complete = salvage_loss(p->salvage)->count == p->lost_before;
	if (found->entries.n) {
		if (is_complete) buf_append_slice(&p->entries, found->entries);
		if (is_complete && span_shorten(p, found->entries))
			span_write(p);
		else
			salvage_next(p->salvage);
	} else if (is_complete && span_is_damaged(p)) {
		span_write(p);
	} else {
		span_end(p);
	}
}

static void span_await_write(struct repair *p)
{
	struct group *g = p->op.g;
	enum err e = log_repair_result(g->log);
	if (e == OK) {
		diag_count(g->set->diag, COUNTER_raft_segments_repaired);
		span_end(p);
	} else if (e == ERR_AGAIN && ++p->writes < WRITES_MAX) {
		span_begin(p, p->span.first);
	} else if (e == ERR_AGAIN) {
		repair_fail(p, "the new segment cannot be stored");
	}
}

/* ---- passes ---- */

static void repair_await_checkpoint(struct repair *p, const struct log_group_info *info)
{
	if (p->to <= info->checkpointed_index)
		span_begin(p, p->from);
	else if (set_now_ms(p->op.g->set) >= p->until_ms)
		repair_fail(p, "the damage is at the end of its log");
}

static void repair_begin(struct group *g, const struct log_group_info *info)
{
	struct repair *p = g->repair.pass = NEW(struct repair);
	struct log_span damaged = damaged_range(g, info);
	*p = (struct repair) { .from = damaged.first, .to = damaged.last, .until_ms = set_now_ms(g->set) };
	group_op_add(g, &p->op, repair_destroy);
	p->salvage = salvage_new(g, span_found, p);
	if (p->to > info->checkpointed_index && p->to <= g->applied) {
		p->until_ms += g->set->options.election_ms;
		log_checkpoint_now(g->set->log, NULL);
	}
	repair_await_checkpoint(p, info);
}

/* The record keeps the replica's own term and vote. Everything that it promises later follows it in the journal. */
static void repair_end_doubt(struct group *g)
{
	if (g->doubt.is_ending || log_admit(g->set->log, LOG_ADMIT_RESERVED, 4 * KIB) != OK) return;
	log_doubt_end(g->log, g->term, g->vote, NULL);
	doubt_refresh(g);
	diag_count(g->set->diag, COUNTER_raft_doubts_ended);
	if (!group_leader(g)) schedule_early_election(g, 0);
}

void repair_alone(struct group *g)
{
	if (g->doubt.has_gap || g->applied != g->last || !g->ops->live_next) return;
	if (log_admit(g->set->log, LOG_ADMIT_RESERVED, 4 * KIB) != OK || !log_doubt_is_disproved(g->log)) return;

	g->repair.unchecked_from = 0;
	log_doubt_end(g->log, g->term, g->vote, NULL);
	doubt_refresh(g);
	diag_count(g->set->diag, COUNTER_raft_doubts_ended);
	diag_line(g->set->diag, DIAG_INFO, "%s is in service again: its files verify, and no message is lost",
		log_group_label(g->log));
}

void repair_tick(struct group *g)
{
	struct repair *p = g->repair.pass;
	struct log_group_info info;
	if (!g->in_doubt || g->snapshot_receive) return;
	doubt_refresh(g); /* the log reports only the first damage */
	log_group_info(g->log, &info);
	if (!repair_is_possible(g, &info) || (!g->doubt.is_damaged && !info.is_only_applied_damaged))
		repair_free(g);
	else if (!g->doubt.is_damaged)
		repair_end_doubt(g);
	else if (!p && set_now_ms(g->set) >= g->repair.retry_at_ms && g->set->salvage_count < SALVAGES_MAX)
		repair_begin(g, &info);
	else if (p && p->phase == REPAIR_AWAITS_CHECKPOINT)
		repair_await_checkpoint(p, &info);
	else if (p && p->phase == REPAIR_AWAITS_LOG)
		span_write(p);
	else if (p && p->phase == REPAIR_WRITES)
		span_await_write(p);
}

const char *group_repair_failure(const struct group *g)
{
	bool has_failed = g->doubt.is_damaged && g->repair.has_failed && g->repair.failure.n && !g->snapshot_receive;
	return has_failed ? (const char *)g->repair.failure.p : NULL;
}

struct raft_damage raft_groups_damage(const struct raft_groups *r)
{
	struct raft_damage damage = { 0 };
	LIST_EACH (node, &r->all) {
		const struct group *g = CONTAINER_OF(node, struct group, link_all);
		if (!g->in_doubt) continue;
		bool is_stuck = g->state == GROUP_READ_ONLY || group_repair_failure(g);
		damage.unrepairable += is_stuck;
		damage.repairing += !is_stuck;
	}
	return damage;
}

static void repair_handover_done(struct group_change *c)
{
	struct group *g = CONTAINER_OF(c, struct group, repair.handover);
	g->repair.handover_at_ms = set_now_ms(g->set) + (c->result == OK ? HANDOVER_PAUSE_MS : RETRY_MS_MIN);
}

void group_on_access_refused(struct group *g)
{
	struct group_repair *r = &g->repair;
	if (!g->role.leader_announced || group_voters(g) < 2 || set_now_ms(g->set) < r->handover_at_ms) return;

	r->handover_at_ms = UINT64_MAX;
	r->handover = (struct group_change) { .kind = GROUP_TRANSFER, .done = repair_handover_done };
	group_change(g, &r->handover);
}

/* The peer may have what was missing. */
void repair_peer_up(struct group *g)
{
	inspection_stop(g);
	if (!g->in_doubt || g->snapshot_receive) return;
	if (g->repair.pass && salvage_loss(g->repair.pass->salvage)->count) repair_free(g);
	g->repair.has_failed = false;
	g->repair.retry_at_ms = 0;
	doubt_refresh(g);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* repair — replaces a damaged segment by the live messages that the owner has collected (S26). It is a rewrite whose
 * content is given: the next checkpoint writes the new segment and refers to it, and a crash before leaves the old one. */
#include "checkpoint/checkpoint.h"

struct log_span log_repair_span(const struct log_group *g, uint64_t index)
{
	const struct segment_list *l = &g->segments;
	struct log_span span = { .first = 1, .last = g->checkpointed_index, .seq_last = g->checkpointed_seq };
	ASSERT(index > 0 && index <= g->checkpointed_index);
	/* An install knows only the sequences of the entries that it has received. */
	for (size_t i = 0; i < g->missing.gaps.count; i++)
		span.seq_last = u64_max(span.seq_last, g->missing.gaps.items[i].last);
	if (l->count == 0) return span;
	uint32_t at = segment_list_find(l, index);
	if (at == l->count && !(l->rows[at - 1].flags & SEGMENT_SEALED)) at--; /* only the last segment may grow */
	if (at > 0) {
		span.first = l->rows[at - 1].last_index + 1;
		span.seq_before = l->rows[at - 1].seq_last;
	}
	if (at + 1 < l->count) span.last = l->rows[at].last_index;
	span.seq_last =
		at + 1 < l->count ? l->rows[at].seq_last : u64_max(span.seq_last, l->rows[l->count - 1].seq_last);
	return span;
}

bool log_repair_can_end_at(const struct log_group *g, uint64_t index, uint64_t bytes)
{
	const uint32_t at = segment_list_find(&g->segments, index + 1);
	return bytes >= g->log->options.segment_bytes_max &&
	       (at == g->segments.count || g->segments.rows[at].first_index > index);
}

bool log_repair_can_begin(const struct log_group *g)
{
	const struct log *l = g->log;
	return !l->checkpoints.rewrite && !l->is_closing && !l->is_dead && !unlink_has_orphans(l) &&
	       log_repair_result(g) != ERR_BUSY;
}

void log_repair_begin(struct log_group *g, const struct log_span *span, struct buf *entries)
{
	struct log *l = g->log;
	ASSERT(span->first <= span->last && span->last <= g->checkpointed_index && log_repair_can_begin(g));
	struct rewrite_plan *p = l->checkpoints.rewrite = rewrite_plan_new(l, g, 0, 0);
	p->repairs = p->is_ready = true;
	p->span = *span;
	p->repaired = *entries;
	*entries = (struct buf) { 0 };
	g->is_repair_stored = false;
	if (!io_timer_is_armed(&l->checkpoints.step)) io_timer_start(l->io, &l->checkpoints.step, 0);
}

bool repair_find_segments(struct rewrite_plan *p, const struct segment_list *list)
{
	for (uint32_t i = segment_list_find(list, p->span.first); i < list->count; i++) {
		const struct segment_info *s = &list->rows[i];
		if (s->first_index > p->span.last) break;
		if (s->first_index < p->span.first || s->last_index > p->span.last) return false;
		segment_list_push(&p->from, s);
	}
	return true;
}

static bool plan_repairs(const struct rewrite_plan *p, const struct log_group *g)
{
	return p && p->repairs && p->g == g;
}

enum err log_repair_result(const struct log_group *g)
{
	const struct checkpoints *t = &g->log->checkpoints;
	if (plan_repairs(t->rewrite, g)) return ERR_BUSY;
	for (uint32_t i = 0; t->checkpoint && i < t->checkpoint->groups.count; i++)
		if (t->checkpoint->groups.items[i]->g == g && plan_repairs(t->checkpoint->groups.items[i]->rewrite, g))
			return ERR_BUSY;
	return g->is_repair_stored ? OK : ERR_AGAIN;
}

void log_repaired(struct log_group *g)
{
	ASSERT(g->damaged.to <= g->checkpointed_index);
	g->damaged = (struct segment_range) { 0 };
	missing_forget(g);
}

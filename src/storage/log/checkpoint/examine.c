/* SPDX-License-Identifier: Apache-2.0 */
/* examine — the first part of a checkpoint, on the loop: selects the entries that the checkpoint copies, leaves out dead
 * ones, drops segments without live messages, and captures the state of each owner. It works in slices over several
 * turns. */
#include "checkpoint/checkpoint.h"

#define EXAMINE_SLICE_NS MILLIS(4) /* the budget counts entries, but the time of a capture depends on its owner */

static uint64_t log_group_state_index(const struct log_group *g) { return g->ops ? g->applied_index : g->state_index; }

static struct checkpoint_group *checkpoint_add(struct checkpoint *r, struct log_group *g)
{
	struct checkpoint_group *rg = NEW(struct checkpoint_group);
	rg->g = g;
	rg->id = g->id;
	rg->is_notified = true;
	log_group_place(g, &rg->place);
	array_push(&r->groups, rg);
	return rg;
}

/* Returns the last index that the checkpoint copies. All entries up to it are copied, whatever slot they are in. */
static uint64_t checkpoint_last_index(const struct checkpoint *r, const struct log_group *g)
{
	uint64_t most = u64_min(log_group_state_index(g), g->last_index), to = g->checkpointed_index;
	if (log_has_bug(g->log, FAULT_bug_s12_uncommitted)) most = g->last_index;
	for (uint64_t i = most; i > g->checkpointed_index; i--) {
		const struct entry_location *location = locations_at(&g->locations, i);
		if (location->use && location->use <= r->use) {
			to = i;
			break;
		}
	}
	return to;
}

static bool locations_are_in(const struct entry_locations *locations, uint64_t from, uint64_t use)
{
	for (uint64_t i = u64_max(from, locations->first); i - locations->first < locations->count; i++) {
		const struct entry_location *location = locations_at(locations, i);
		if (location->use && location->use <= use) return true;
	}
	return false;
}

static bool log_group_has_trim(const struct log_group *g)
{
	return g->segments.count && g->segments.rows[0].last_index < g->trim_index;
}

static bool checkpoint_needs_group(const struct checkpoint *r, const struct log_group *g, uint64_t copy_to)
{
	if (!g->is_stored || g->is_installed || log_group_has_trim(g) || g->has_marks || g->needs_seal ||
		copy_to > g->checkpointed_index)
		return true;
	if (rewrite_is_ready(r->log, g)) return true;
	return locations_are_in(&g->locations, g->checkpointed_index + 1, r->use) ||
	       locations_are_in(&g->after_gap, 0, r->use);
}

static void checkpoint_add_unapplied(
	const struct checkpoint *r, struct checkpoint_group *rg, const struct entry_locations *locations, uint64_t from)
{
	for (uint64_t i = u64_max(from, locations->first); i - locations->first < locations->count; i++) {
		const struct entry_location *location = locations_at(locations, i);
		if (location->use && location->use <= r->use) fetch_items_push(&rg->unapplied, i, location);
	}
}

void checkpoints_meta(const struct log_group *g, struct group_meta *out)
{
	*out = (struct group_meta) {
		.generation = g->generation,
		.state_index = g->state_index,
		.state_term = g->state_term,
		.conf_index = g->conf_index,
		.contiguous_from = g->contiguous_from,
		.checkpointed_index = g->checkpointed_index,
		.checkpointed_seq = g->checkpointed_seq,
	};
	buf_append_slice(&out->conf, buf_slice(&g->conf));
	term_ranges_copy(&out->terms, &g->terms);
	term_ranges_truncate(&out->terms, g->checkpointed_index + 1);
	segment_list_copy(&out->segments, &g->segments);
}

static bool segment_is_kept(const struct log_group *g, uint32_t at)
{
	const uint64_t seq_before = at ? g->segments.rows[at - 1].seq_last : 0,
		       seq_last = g->segments.rows[at].seq_last;
	return g->ops && g->ops->keeps && seq_before < seq_last && g->ops->keeps(g->owner, seq_before + 1, seq_last);
}

/* Drops segments that are wholly below the owner's trim_index, and segments without live messages. Of the latter,
 * only the first segments of the group and those marked by a compaction pass are examined. */
static void checkpoint_group_trim(struct checkpoint_group *rg, const struct log_group *g)
{
	struct segment_list *all = &rg->meta.segments, kept = { 0 };
	for (uint32_t i = 0; i < all->count; i++) {
		const struct segment_info *s = &all->rows[i];
		bool is_asked = kept.count == 0 || s->live_bytes == 0;
		bool is_dropped = s->last_index < g->trim_index || (is_asked && compact_is_dead(g, i));
		ASSERT(!is_dropped || !segment_is_kept(g, i) || log_has_bug(g->log, FAULT_bug_s29_estimate_drops));
		segment_list_push(is_dropped ? &rg->dropped : &kept, s);
		if (is_dropped) rg->meta.contiguous_from = u64_max(rg->meta.contiguous_from, s->last_index + 1);
		rg->seals_tail = !is_dropped && i + 1 == all->count && compact_seals_tail(g, i, rg->copies.count > 0);
	}
	segment_list_deinit(all);
	*all = kept;
}

/* Copies the group's metadata and begins to capture the owner's state. All entries of the group have been examined.
 * From here on the checkpoint uses its copies. */
static void checkpoint_group_capture(struct checkpoint *r, struct checkpoint_group *rg, uint64_t copy_to)
{
	struct log_group *g = rg->g;
	checkpoints_meta(g, &rg->meta);
	rg->is_in_doubt = log_group_is_in_doubt(g);
	rg->seals_copies = g->needs_seal;
	if (copy_to > g->checkpointed_index) {
		rg->meta.checkpointed_seq = locations_at(&g->locations, copy_to)->seq_last;
		term_ranges_deinit(&rg->meta.terms);
		term_ranges_copy(&rg->meta.terms, &g->terms);
		term_ranges_truncate(&rg->meta.terms, copy_to + 1);
		rg->meta.checkpointed_index = copy_to;
	}
	rg->meta.contiguous_from = u64_max(rg->meta.contiguous_from, rg->hole_to);
	checkpoint_group_trim(rg, g);
	rg->rewrite = rewrite_take(r->log, g, &rg->meta.segments);
	/* Entries that the rewrite leaves out are holes too. */
	if (rg->rewrite) rg->meta.contiguous_from = u64_max(rg->meta.contiguous_from, rewrite_hole_to(rg->rewrite));
	uint64_t first = copy_to + 1;
	if (rg->meta.segments.count)
		first = rg->meta.segments.rows[0].first_index;
	else if (rg->copies.count)
		first = rg->copies.items[0].index; /* this checkpoint creates the first segment */
	term_ranges_trim(&rg->meta.terms, first ? first - 1 : 0);
	rg->needs_dir = rg->meta.segments.count == 0;
	if (g->is_installed) {
		rg->is_installed = true;
		rg->state_bytes = g->installed_state_bytes;
		rg->state_crc = g->installed_state_crc;
		return;
	}
	checkpoint_add_unapplied(r, rg, &g->locations, copy_to + 1);
	checkpoint_add_unapplied(r, rg, &g->after_gap, 0);
	if (!g->ops) return;
	if (g->ops->capture) g->ops->capture(g->owner, &rg->batch);
	rg->meta.state_index = g->applied_index;
	rg->meta.state_term = g->applied_term;
	if (g->applied_conf.n) {
		buf_clear(&rg->meta.conf);
		buf_append_slice(&rg->meta.conf, buf_slice(&g->applied_conf));
		rg->meta.conf_index = g->applied_conf_index;
	}
}

static bool entry_is_dead(const struct log_group *g, uint64_t index)
{
	const struct entry_location *location = locations_at(&g->locations, index);
	if (location->kind != ENTRY_COMMAND || !g->ops || !g->ops->entry_is_dead || index > g->applied_index)
		return false;
	struct entry_head h = {
		.kind = location->kind,
		.group = g->id,
		.index = index,
		.term = log_term_at(g, index),
		.seq_last = location->seq_last,
		.record_count = location->records,
		.body_bytes = location->body_bytes,
	};
	return g->ops->entry_is_dead(g->owner, &h, log_group_seq_at(g, index - 1));
}

/* A start has found this entry damaged. The worker copies its intact records (S26), unless the doubt has ended. */
static void checkpoint_add_partial(struct checkpoint_group *rg, uint64_t index)
{
	struct log_group *g = rg->g;
	const struct partial_entry *p = log_group_is_in_doubt(g) ? partial_find_committed(g, index) : NULL;
	if (!p) return;
	array_push(&rg->copies, p->at);
	seq_set_add_erasable(&rg->erase, g, log_group_seq_at(g, index - 1), p->seq_last);
}

/* Examines the group's entries, then captures its state. Returns true if the group is finished, false if it
 * continues in the next turn. */
static bool checkpoint_group_examine(
	struct checkpoint *r, struct checkpoint_group *rg, uint64_t copy_to, uint64_t *budget)
{
	struct log_group *g = rg->g;
	for (; r->cursor_index <= copy_to; r->cursor_index++) {
		if (*budget == 0) return false;
		(*budget)--;
		const struct entry_location *location = locations_at(&g->locations, r->cursor_index);
		if (location->use && !entry_is_dead(g, r->cursor_index)) {
			fetch_items_push(&rg->copies, r->cursor_index, location);
			size_t before = rg->erase.count;
			seq_set_add_erasable(
				&rg->erase, g, log_group_seq_at(g, r->cursor_index - 1), location->seq_last);
			/* S15: an erased entry cannot be sent to a replica that has yet to apply it, so it counts as
			 * a hole. */
			if (rg->erase.count > before) rg->hole_to = r->cursor_index + 1;
			continue;
		}
		if (location->use)
			r->dead_count++;
		else
			checkpoint_add_partial(rg, r->cursor_index);
		if (!log_has_bug(g->log, FAULT_bug_s14_holes_forgotten)) rg->hole_to = r->cursor_index + 1;
	}
	if (!rg->is_captured) checkpoint_group_capture(r, rg, copy_to);
	rg->is_captured = true;
	return rg->is_installed || !g->ops || !g->ops->capture_more || g->ops->capture_more(g->owner, &rg->batch);
}

bool checkpoint_examine(struct checkpoint *r)
{
	uint64_t budget = r->log->options.ask_max;
	const uint64_t end_ns = io_now_precise_ns(r->log->io) + EXAMINE_SLICE_NS;
	for (;;) {
		if (capture_spool_is_due(r)) return false;
		if (!r->examining) {
			struct log_group *g = log_group_after(r->log, r->cursor_id);
			if (!g) return true;
			if (budget == 0) return false;
			budget--;
			uint64_t to = g->is_installed ? g->checkpointed_index : checkpoint_last_index(r, g);
			if (!checkpoint_needs_group(r, g, to)) {
				r->cursor_id = g->id;
				continue;
			}
			r->examining = checkpoint_add(r, g);
			r->examining_to = to;
			r->cursor_index = g->checkpointed_index + 1;
		}
		uint64_t id = r->examining->id;
		if (!checkpoint_group_examine(r, r->examining, r->examining_to, &budget)) return false;
		r->spooling.held_bytes += r->examining->batch.ops.n;
		r->examining = NULL;
		r->cursor_id = id;
		if (io_now_precise_ns(r->log->io) >= end_ns) budget = 0;
	}
}

void checkpoint_drop_unfinished(struct checkpoint *r, const struct log_group *g)
{
	if (!r->examining || r->examining->g != g) return;
	r->examining->g = NULL; /* it is freed later, because a job may be spooling its capture */
	r->examining = NULL;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* missing — a segment that was dropped with live messages leaves no trace in the log, because entries without live
 * messages are left out in the same way (S14). Only the owner's index shows the difference (S29).
 *
 *   a read by sequence, a snapshot, the scrub, log_check ─> gaps between the sequences of records
 *        ─> the index has a message in one ─> the gap is recorded, and the group is in doubt */
#include "log_internal.h"

void log_missing_watch(struct log_group *g) { g->missing.is_watched = g->ops && g->ops->indexed_run; }

/* Damage in the journal makes gaps of its own, which the doubt about it already covers. */
bool missing_can_judge(const struct log_group *g)
{
	if (!g->missing.is_watched || g->is_committing || g->checkpointed_index == 0) return false;
	if (!log_group_is_in_doubt(g)) return true;
	return g->is_only_applied_damaged && !(g->doubt & DOUBT_STATE) && g->damaged.to <= g->checkpointed_index &&
	       g->doubt_from <= g->checkpointed_index;
}

/* ---- the recorded gaps ---- */

/* Adds the messages that the index has in `gap` to `loss`. Returns the last of them; 0: none. */
static uint64_t missing_list(const struct log_group *g, struct group_seqs gap, struct group_loss *loss)
{
	struct group_seqs run = { 0 };
	while (gap.first <= gap.last && g->ops->indexed_run(g->owner, gap.first, gap.last, &run)) {
		group_loss_add(loss, run.first, run.last);
		gap.first = run.last + 1;
	}
	return run.last;
}

static void missing_insert(struct missing *m, struct group_seqs gap)
{
	size_t from = m->gaps.count, to = m->gaps.count;
	while (to > 0 && m->gaps.items[to - 1].first > gap.last + 1) from = --to;
	while (from > 0 && m->gaps.items[from - 1].last + 1 >= gap.first) from--;
	if (from < to) {
		gap.first = u64_min(gap.first, m->gaps.items[from].first);
		gap.last = u64_max(gap.last, m->gaps.items[to - 1].last);
	}
	array_remove(&m->gaps, from, to - from);
	array_insert(&m->gaps, from, gap);
}

bool missing_note(struct log_group *g, struct group_seqs gap, struct group_loss *loss)
{
	struct group_seqs run;
	if (gap.first > gap.last || !g->ops->indexed_run(g->owner, gap.first, gap.last, &run)) return false;
	/* A gap behind the last entry has no end, and must not cover later messages. */
	if (loss || gap.last == UINT64_MAX) {
		const uint64_t last = missing_list(g, gap, loss ? loss : &(struct group_loss) { 0 });
		if (gap.last == UINT64_MAX) gap.last = last;
	}
	missing_insert(&g->missing, gap);
	return true;
}

struct group_loss log_missing_loss(const struct log_group *g)
{
	struct group_loss loss = { 0 };
	for (size_t i = 0; g->ops && i < g->missing.gaps.count; i++)
		(void)missing_list(g, g->missing.gaps.items[i], &loss);
	return loss;
}

void missing_forget(struct log_group *g) { array_deinit(&g->missing.gaps); }

/* ---- the doubt ---- */

void missing_print(struct buf *b, const struct group_loss *loss)
{
	group_loss_print_short(b, loss);
	buf_append_str(
		b, loss->count == 1 ? " is in the index, but in no segment" : " are in the index, but in no segment");
}

/* A range of damage only grows, so the first finding names the reason. */
void missing_doubt(struct log_group *g, uint64_t index)
{
	struct buf why = { 0 };
	index = u64_min(index, g->checkpointed_index);
	if (g->damaged.from && index >= g->damaged.from && index <= g->damaged.to) return;
	if (!log_group_is_in_doubt(g)) {
		const struct group_loss loss = log_missing_loss(g);
		buf_append_str(&why, "at least ");
		missing_print(&why, &loss);
	}
	log_group_lacks(g, (struct segment_range) { index, index }, buf_str(&why));
	buf_deinit(&why);
}

/* ---- comparing ---- */

struct entries_comparison {
	struct log_group *g;
	bool has_missing;
};

static void missing_on_gap(void *arg, const struct entry_gap *gap)
{
	struct entries_comparison *c = arg;
	if (!missing_note(c->g, gap->seqs, NULL)) return;
	c->has_missing = true;
	missing_doubt(c->g, gap->index);
}

bool log_missing_compare(struct log_group *g, uint64_t *seq, struct slice entries)
{
	struct entries_comparison c = { .g = g };
	struct entry_head h;
	while (entry_head_decode(entries, &h) == OK) {
		if (missing_can_judge(g))
			entry_each_gap(&h, entries, seq, missing_on_gap, &c);
		else
			*seq = u64_max(*seq, h.seq_last);
		entries = slice_from(entries, entry_bytes(h.body_bytes));
	}
	return c.has_missing;
}

/* Only a hole in the indexes can be the place of a segment. */
uint64_t log_missing_next_probe(const struct log_group *g, uint64_t *from)
{
	const struct segment_list *l = &g->segments;
	struct group_seqs run;
	while (missing_can_judge(g) && *from < UINT64_MAX && g->ops->indexed_run(g->owner, *from, UINT64_MAX, &run)) {
		const uint32_t at = segment_list_find_seq(l, run.first);
		const uint64_t index_before = at ? l->rows[at - 1].last_index : 0;
		const uint64_t index = at < l->count ? l->rows[at].first_index : g->checkpointed_index + 1;
		*from = at < l->count ? l->rows[at].seq_last + 1 : UINT64_MAX;
		if (index > index_before + 1) return run.first;
	}
	return 0;
}

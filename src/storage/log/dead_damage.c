/* SPDX-License-Identifier: Apache-2.0 */
/* dead_damage — a deleted message stays in its file until a rewrite, so any reader may find it damaged: a read, a
 * checkpoint that seals the segment, the rebuild of an .idx, a rewrite, the scrub. All of them get the same verdict
 * from here (S27).
 *
 *   a worker finds damage ─> it surveys the segment (segment_survey.c), or copies the intact records of a journal entry
 *        ─> the owner keeps a message among the lost sequences ─> the reader puts the group in doubt
 *        ─> it keeps none ─> the reader goes on, and the segment is rewritten without the damage
 *
 * The lost sequences are those between the intact neighbours of the damage, less those of the intact records. Only
 * the owner's exact answer counts (S29). Records that are no messages are in its state, because the entries are
 * applied. */
#include "log_internal.h"

struct damage_verdict {
	const struct log_group *g;
	bool is_dead;
};

static void damage_on_gap(void *arg, const struct entry_gap *gap)
{
	struct damage_verdict *v = arg;
	if (v->is_dead && gap->seqs.first <= gap->seqs.last)
		v->is_dead = !v->g->ops->keeps(v->g->owner, gap->seqs.first, gap->seqs.last);
}

/* Returns true if the group has an owner whose state describes its files, up to this entry. */
static bool damage_can_be_judged(const struct log_group *g, uint64_t index)
{
	if (!g->ops || !g->ops->keeps || log_group_is_in_doubt(g)) return false;
	return !g->is_committing && !g->is_installed && index <= g->applied_index;
}

/* Judges the lost entries up to `index`, with sequences in (seq, seq_last]. A replica that is catching up may still
 * need them. It gets a snapshot instead, as after any other hole (S14). */
static bool entries_are_dead(
	const struct log_group *g, uint64_t index, uint64_t seq, uint64_t seq_last, struct slice intact)
{
	struct damage_verdict v = { .g = g, .is_dead = true };
	struct entry_head h;
	if (log_has_bug(g->log, FAULT_bug_s27_live_dropped)) return true;
	if (log_has_bug(g->log, FAULT_bug_s27_dead_doubted) || !damage_can_be_judged(g, index)) return false;
	if (g->ops->keeps_entries && g->ops->keeps_entries(g->owner)) {
		h = (struct entry_head) { .kind = ENTRY_COMMAND, .group = g->id, .index = index, .seq_last = seq_last };
		return g->ops->entry_is_dead(g->owner, &h, seq);
	}

	intact = segment_entry_among(intact, index);
	if (entry_head_decode(intact, &h) == OK) entry_each_gap(&h, intact, &seq, damage_on_gap, &v);
	damage_on_gap(&v, &(struct entry_gap) { index, { seq + 1, seq_last } });
	return v.is_dead;
}

bool damage_is_dead(const struct log_group *g, uint32_t at, const struct segment_damage *d, struct slice intact)
{
	const uint64_t seq_before = u64_max(d->seq_before, at ? g->segments.rows[at - 1].seq_last : 0);
	return d->range.from <= d->range.to && entries_are_dead(g, d->range.to, seq_before, d->seq_last, intact);
}

bool damage_in_journal_is_dead(const struct log_group *g, uint64_t index, struct slice intact)
{
	if (index <= g->checkpointed_index || index > g->last_index) return false;
	const struct entry_location *location = locations_at(&g->locations, index);
	return location->kind == ENTRY_COMMAND &&
	       entries_are_dead(g, index, log_group_seq_at(g, index - 1), location->seq_last, intact);
}

static bool survey_find_segment(const struct log_group *g, const struct segment_survey *s, uint32_t *at)
{
	*at = segment_list_find(&g->segments, s->info.first_index);
	const struct segment_info *now = *at < g->segments.count ? &g->segments.rows[*at] : NULL;
	return now && now->first_index == s->info.first_index && now->rewrite == s->info.rewrite;
}

bool damage_survey_is_dead(const struct log_group *g, const struct segment_survey *s, uint32_t *at)
{
	bool has_damage = false;
	if (!survey_find_segment(g, s, at) || !damage_can_be_judged(g, s->info.last_index)) return false;
	for (uint32_t i = 0; i < s->count; i++) {
		const struct segment_damage *d = &s->items[i];
		if (d->range.from && !damage_is_dead(g, *at, d, buf_slice(&s->intact))) return false;
		has_damage |= d->file == SEGMENT_FILE_SEG;
	}
	return has_damage;
}

static bool survey_excuse(struct log_group *g, const struct segment_survey *s, bool may_rewrite)
{
	struct log *l = g->log;
	uint32_t at;
	if (s->count == 0) return false;
	if (!survey_find_segment(g, s, &at)) return true;
	if (!damage_survey_is_dead(g, s, &at)) return false;

	diag_count(l->diag, COUNTER_log_reads_damaged);
	g->contiguous_from = u64_max(g->contiguous_from, segment_survey_hole_to(s));
	if (!may_rewrite || !l->is_started || !log_repair_can_begin(g)) return true;
	diag_line(l->diag, DIAG_WARN,
		"log %s: the segment of entries %llu..%llu is damaged outside of the messages that are stored. It is "
		"written again, nothing is lost",
		g->label, (unsigned long long)s->info.first_index, (unsigned long long)s->info.last_index);
	rewrite_without_damage(g, at, s);
	return true;
}

/* On a full disk, each read of the damage would make a checkpoint fail. */
bool damage_excuse(struct log_group *g, const struct segment_survey *s)
{
	return survey_excuse(g, s, !space_is_low(g->log));
}

bool damage_excuse_rewrite(struct log_group *g, const struct segment_survey *s) { return survey_excuse(g, s, true); }

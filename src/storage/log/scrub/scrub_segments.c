/* SPDX-License-Identifier: Apache-2.0 */
/* scrub_segments — verifies the segments of all groups, a slice in each job.
 *
 *   damage to a live message            the group is in doubt, and its owner repairs it (S26)
 *   a live message without a record     the same (S29)
 *   damage to dead records, or a head   the segment is rewritten without it, and the group stays in service
 *   damage to the index file            it is built again
 *
 * The first pass of a process begins at a random segment and wraps around, so that a node that restarts more often than a pass
 * takes still gets to all of them. */
#include "scrub/scrub.h"

/* ---- the job ---- */

static void gap_collect(void *arg, const struct entry_gap *gap)
{
	struct scrub_segments *w = CONTAINER_OF(arg, struct scrub_segments, survey);
	array_push(&w->gaps, *gap);
}

/* The cache is dropped before, so that the device is read, and afterwards, so that a pass displaces nothing else. */
static void segment_verify_run(struct io_job *job)
{
	struct scrub *s = CONTAINER_OF(job, struct scrub, job);
	struct scrub_segments *w = &s->segments;
	uint64_t before = w->verification.at;
	s->job_result = segment_survey_part(job->io, &w->place, &w->survey, &w->verification, s->slice_bytes, true);
	s->job_bytes = saturating_sub(w->verification.at, before);
}

/* ---- its findings ---- */

struct finding_place scrub_segment_place(const struct scrub *s)
{
	const struct scrub_segments *w = &s->segments;
	return (struct finding_place) { PART_SEGMENT, w->survey.info.rewrite, w->place.group, w->place.generation,
		w->survey.info.first_index };
}

/* Returns the group, and the position of the current segment in its list. Returns NULL if the segment was dropped or
 * rewritten: its file may be gone then, which is no damage. */
static struct log_group *segment_current(const struct scrub *s, uint32_t *at)
{
	const struct finding_place place = scrub_segment_place(s);
	struct log_group *g = finding_segment(s->log, &place, at);
	return g && scrub_can_judge(g) ? g : NULL;
}

static void entries_damaged(
	struct scrub *s, struct log_group *g, uint32_t at, const struct segment_damage *d, const char *file)
{
	struct scrub_segments *w = &s->segments;
	struct segment_range range = d->range;
	if (range.from > range.to)
		range = (struct segment_range) { w->survey.info.first_index, w->survey.info.last_index };
	if (!damage_is_dead(g, at, d, buf_slice(&w->survey.intact))) {
		scrub_doubt(s, g, range, file);
	} else if (scrub_report(s, "The segment is written again, nothing is lost",
			   "%s: entries %llu..%llu are damaged in %s, outside of the messages that are stored",
			   g->label, (unsigned long long)range.from, (unsigned long long)range.to, file)) {
		w->needs_rewrite = true;
	}
}

static void damage_take(struct scrub *s, struct log_group *g, uint32_t at, const struct segment_damage *d)
{
	struct scrub_segments *w = &s->segments;
	struct buf path = { 0 };
	const char *file = segment_path(&w->place, &w->survey.info, d->file, &path) + strlen(w->place.dir) + 1;
	if (d->range.from) {
		entries_damaged(s, g, at, d, file);
	} else if (d->file == SEGMENT_FILE_SEG) {
		w->needs_rewrite |= scrub_report(
			s, "The segment is written again, nothing is lost", "%s: %s, in %s", g->label, d->what, file);
	} else if (w->survey.info.flags & SEGMENT_SEALED && !w->needs_index) { /* else its rows were never synced */
		w->needs_index = scrub_report(
			s, "The file is built again, nothing is lost", "%s: %s, in %s", g->label, d->what, file);
	}
	buf_deinit(&path);
}

static void gap_take(struct scrub_segments *w, struct log_group *g, struct entry_gap gap, uint64_t seq_before)
{
	gap.seqs.first = u64_max(gap.seqs.first, seq_before + 1);
	if (!missing_can_judge(g) || !missing_note(g, gap.seqs, &w->missing)) return;
	w->lacking = (struct segment_range) { w->lacking.from ? w->lacking.from : gap.index, gap.index };
}

static void gaps_report(struct scrub *s, struct log_group *g)
{
	struct scrub_segments *w = &s->segments;
	struct buf text = { 0 };
	if (w->missing.count == 0 || !missing_can_judge(g)) return;
	missing_print(&text, &w->missing);
	if (scrub_report(s, SCRUB_REMEDY_REPLICAS, "%s: %s", g->label, buf_str(&text))) {
		missing_doubt(g, w->lacking.from);
		missing_doubt(g, w->lacking.to);
	}
	buf_deinit(&text);
}

static void gaps_take(struct scrub *s)
{
	struct scrub_segments *w = &s->segments;
	uint32_t at;
	struct log_group *g = segment_current(s, &at);
	for (size_t i = 0; g && i < w->gaps.count; i++)
		gap_take(w, g, w->gaps.items[i], at ? g->segments.rows[at - 1].seq_last : 0);
	w->gaps.count = 0;
	if (g && w->verification.is_done) gaps_report(s, g);
}

static void segment_verify_take(struct scrub *s)
{
	struct scrub_segments *w = &s->segments;
	struct log_group *g;
	uint32_t at;
	while (w->judged_count < w->survey.count && (g = segment_current(s, &at)) != NULL)
		damage_take(s, g, at, &w->survey.items[w->judged_count++]);
	gaps_take(s);
}

/* Begins the repairs that need no other replica. Returns false if the log is busy with another one. A group in doubt is
 * left to its owner, whose repair replaces the segment. */
static bool segment_repair_begin(struct scrub *s, struct log_group *g, uint32_t at)
{
	struct scrub_segments *w = &s->segments;
	if (log_group_is_in_doubt(g)) return true;
	if (!w->needs_rewrite) return !w->needs_index || read_rebuild_index(s->log, g, &g->segments.rows[at]);
	if (!log_repair_can_begin(g)) return false;
	/* While scrub.repair was off, damage to a live message was only reported. */
	if (damage_survey_is_dead(g, &w->survey, &at)) rewrite_without_damage(g, at, &w->survey);
	return true;
}

/* ---- the walk ---- */

static void walk_begin_anywhere(struct scrub *s)
{
	const struct log *l = s->log;
	struct scrub_segments *w = &s->segments;
	uint64_t count = 0;
	for (uint32_t i = 0; i < l->groups_count; i++) count += l->groups[i]->segments.count;
	uint64_t chosen = count ? io_random_u64(l->io) % count : 0;
	for (uint32_t i = 0; count && i < l->groups_count; i++) {
		const struct segment_list *list = &l->groups[i]->segments;
		if (chosen < list->count) {
			w->group = w->start_group = l->groups[i]->id;
			w->index = w->start_index = list->rows[chosen].first_index - 1;
			return;
		}
		chosen -= list->count;
	}
}

static void walk_select(struct scrub_segments *w, const struct log_group *g, const struct segment_info *info)
{
	log_group_place(g, &w->place);
	segment_survey_deinit(&w->survey);
	w->survey.info = *info;
	w->judged_count = 0;
	w->index = w->survey.info.last_index;
	w->verification = (struct segment_verification) { .each_gap = gap_collect };
	w->missing = (struct group_loss) { 0 };
	w->lacking = (struct segment_range) { 0 };
	w->needs_rewrite = w->needs_index = false;
}

/* Segments that were begun after the group's turn came are left to the next pass: the group may grow faster than it is read. */
static bool walk_group(struct scrub_segments *w, const struct log_group *g)
{
	if (!w->group_last)
		w->group_last = w->has_wrapped && g->id == w->start_group ? w->start_index : g->checkpointed_index;
	uint32_t at = segment_list_find(&g->segments, w->index + 1);
	if (at == g->segments.count || g->segments.rows[at].first_index > w->group_last) return false;
	walk_select(w, g, &g->segments.rows[at]);
	return true;
}

/* Compares the checkpointed sequences behind the group's last segment with its index. */
static void walk_group_end(struct scrub *s, struct log_group *g)
{
	struct scrub_segments *w = &s->segments;
	const struct segment_list *l = &g->segments;
	if (w->has_wrapped && g->id == w->start_group) return; /* the pass has begun with its end */
	walk_select(w, g, &(struct segment_info) { .first_index = g->checkpointed_index });
	gap_take(w, g, (struct entry_gap) { g->checkpointed_index, { 1, g->checkpointed_seq } },
		l->count ? l->rows[l->count - 1].seq_last : 0);
	gaps_report(s, g);
}

/* Selects the next segment with a finding. Returns false at the end of the recheck. */
static bool walk_next_finding(struct scrub *s)
{
	for (size_t i = 0; i < s->findings.count; i++) {
		struct scrub_finding *f = &s->findings.items[i];
		uint32_t at;
		if (f->place.part != PART_SEGMENT || f->rechecked_in == s->pass_number) continue;
		f->rechecked_in = s->pass_number;
		const struct log_group *g = finding_segment(s->log, &f->place, &at);
		if (!g || !scrub_can_judge(g)) continue;
		walk_select(&s->segments, g, &g->segments.rows[at]);
		return true;
	}
	return false;
}

/* Selects the next segment. Returns false at the end of the pass. */
static bool walk_next(struct scrub *s)
{
	struct scrub_segments *w = &s->segments;
	for (;;) {
		struct log_group *g = log_group_after(s->log, saturating_sub(w->group, 1));
		if (w->has_wrapped && (!g || g->id > w->start_group)) return false;
		if (g && g->id != w->group) w->index = w->group_last = 0;
		if (g) w->group = g->id;
		if (g && scrub_can_judge(g) && walk_group(w, g)) return true;
		if (g && scrub_can_judge(g)) walk_group_end(s, g);
		w->has_wrapped |= !g;
		w->group = g ? g->id + 1 : 0;
		w->index = w->group_last = 0;
	}
}

enum scrub_step scrub_segments_step(struct scrub *s)
{
	struct scrub_segments *w = &s->segments;
	uint32_t at = 0;
	if (!w->has_begun && !s->last.begun_wall_ns) walk_begin_anywhere(s);
	struct log_group *g = w->has_begun ? segment_current(s, &at) : NULL;
	w->has_begun = true;
	if (g && w->verification.is_done) {
		if (!segment_repair_begin(s, g, at)) return SCRUB_WAITS;
		const struct finding_place place = scrub_segment_place(s);
		scrub_findings_verified(s, &place);
		w->index = u64_max(w->index, g->segments.rows[at].last_index);
	}
	if ((!g || w->verification.is_done) && !(s->is_recheck ? walk_next_finding(s) : walk_next(s)))
		return SCRUB_PHASE_ENDS;
	return scrub_submit(s, segment_verify_run, segment_verify_take);
}

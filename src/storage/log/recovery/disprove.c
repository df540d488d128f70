/* SPDX-License-Identifier: Apache-2.0 */
/* disprove — a doubt is recorded, so it outlasts its cause: a file may have been restored, and versions up to 0.5.0
 * took a file without permissions for a lost one. A sole voter has no replica that could end the doubt. So a start
 * applies the test of a repair (S26): only applied entries were in doubt, and every kept message has an intact
 * record. Damage to the others does not count (S27). */
#include "recovery/check_index.h"
#include "recovery/recover.h"
#include "segments/segment_file.h"

/* ---- directories that were set aside ---- */

enum { ASIDE_NUMBER_MAX = 4, ASIDE_LEVELS = 3 }; /* the levels: groups, the group, the generation */

/* Writes the path that the file has if the directory so many levels above it was renamed to NAME.damaged-NUMBER. */
static const char *aside_path(const char *path, unsigned level, unsigned number, struct buf *out)
{
	size_t n = strlen(path);
	for (unsigned i = 0; i < level; i++)
		while (path[--n] != '/') continue;

	buf_clear(out);
	buf_printf(out, "%.*s" SEGMENT_ASIDE_FORMAT "%s", (int)n, path, number, path + n);
	return buf_str(out);
}

static enum err aside_probe(struct io *io, const char *path)
{
	struct io_file *f = NULL;
	const enum err e = io_file_open(io, path, IO_OPEN_READ, &f);
	io_file_close(f);
	return e;
}

/* Never replaces a file. */
static enum err aside_restore_file(struct io *io, const struct segment_place *place, const char *path)
{
	struct buf aside = { 0 };
	enum err e = aside_probe(io, path);
	for (unsigned i = 0; e == ERR_NOT_FOUND && i < ASIDE_NUMBER_MAX * ASIDE_LEVELS; i++)
		e = aside_probe(io, aside_path(path, i % ASIDE_LEVELS + 1, i / ASIDE_LEVELS + 1, &aside));

	if (e == OK && aside.n) {
		e = segment_dir_make(io, place);
		if (e == OK) e = io_path_rename(io, buf_str(&aside), path);
		if (e == OK) e = io_dir_sync(io, segment_dir_path(place, &aside));
	}
	buf_deinit(&aside);
	return e == ERR_NOT_FOUND || e == ERR_INVALID || e == ERR_IO || e == ERR_NO_SPACE ? OK : e;
}

enum err recover_segments_set_aside(struct recovery *s, const struct log_group *g)
{
	struct segment_place place;
	enum err e = OK;
	log_group_place(g, &place);
	for (uint32_t i = 0; e == OK && i < g->segments.count; i++) {
		const struct segment_info *info = &g->segments.rows[i];
		const struct segment_place own = segment_place_of(&place, info);
		e = aside_restore_file(s->io, &own, segment_path(&place, info, SEGMENT_FILE_IDX, &s->path));
		if (e == OK)
			e = aside_restore_file(s->io, &own, segment_path(&place, info, SEGMENT_FILE_SEG, &s->path));
	}
	return e;
}

/* ---- the proof ---- */

/* Below format level 5 only the DOUBT record shows that the entries in doubt were checkpointed, and so applied. */
bool recover_doubt_is_refutable(const struct log_group *g)
{
	const bool has_present_cause =
		g->replay.has_unrecorded_cause || g->damaged.to > g->checkpointed_index || g->after_gap.count;
	if (!(g->doubt & DOUBT_ENTRIES) || g->doubt & DOUBT_STATE || has_present_cause) return false;

	const bool was_checkpointed = g->recorded_doubt_to && !g->is_end_lost && !(g->doubt & DOUBT_VOTE);
	return g->is_only_applied_damaged || was_checkpointed;
}

struct disproof {
	const struct log_group *g;
	uint64_t seq; /* the last sequence before the segment or entry that is being read */
	bool has_failed;
	struct segment_survey survey; /* of that segment */
};

static void disproof_on_gap(void *arg, const struct entry_gap *gap)
{
	struct disproof *d = arg;
	const uint64_t first = u64_max(gap->seqs.first, d->seq + 1);
	d->has_failed |= first <= gap->seqs.last && d->g->ops->keeps(d->g->owner, first, gap->seqs.last);
}

static void disproof_on_survey_gap(void *arg, const struct entry_gap *gap)
{
	disproof_on_gap(CONTAINER_OF(arg, struct disproof, survey), gap);
}

static bool disproof_on_entry(void *arg, const struct entry_head *h, struct slice entry)
{
	struct disproof *d = arg;
	entry_each_gap(h, entry, &d->seq, disproof_on_gap, d);
	return !d->has_failed;
}

/* Damaged records make gaps like missing ones. If the owner keeps nothing in them, the scrub or the next reader removes them. */
static void disproof_read_segment(struct disproof *d, const struct segment_info *info)
{
	struct io *io = d->g->log->io;
	struct segment_survey *survey = &d->survey;
	struct segment_verification verification = { .each_gap = disproof_on_survey_gap };
	struct segment_place place;
	log_group_place(d->g, &place);

	survey->info = *info;
	enum err e = segment_survey_part(io, &place, survey, &verification, UINT64_MAX, true);
	if (e == OK && !d->has_failed && segment_survey_hole_to(survey)) {
		struct segment_reader r;
		e = segment_open(&r, io, &place, info);
		if (e == OK) e = segment_each_around(&r, survey, disproof_on_entry, d);
		if (!r.seg && (e == ERR_NOT_FOUND || e == ERR_CORRUPT)) e = OK; /* all of it is one gap */
		segment_close(&r);
		disproof_on_gap(d, &(struct entry_gap) { info->last_index, { 1, info->seq_last } });
	}
	segment_survey_deinit(survey);

	d->has_failed |= e != OK;
	d->seq = u64_max(d->seq, info->seq_last);
}

bool log_doubt_is_disproved(struct log_group *g)
{
	const struct segment_list *list = &g->segments;
	ASSERT(g->ops && g->ops->keeps);
	if (!recover_doubt_is_refutable(g)) return false;

	uint32_t at =
		segment_list_find(list, g->damaged.from ? u64_min(g->damaged.from, g->doubt_from) : g->doubt_from);
	struct disproof d = { .g = g, .seq = at ? list->rows[at - 1].seq_last : 0 };
	diag_line(g->log->diag, DIAG_INFO, "%s was marked as damaged: verifying its files", g->label);
	for (; !d.has_failed && at < list->count; at++) disproof_read_segment(&d, &list->rows[at]);
	if (d.has_failed || !check_each_entry(g, g->checkpointed_index + 1, g->last_index, disproof_on_entry, &d))
		return false;

	disproof_on_gap(&d, &(struct entry_gap) { g->last_index, { 1, UINT64_MAX - 1 } });
	if (d.has_failed || !recover_doubt_is_refutable(g)) return false;
	if (g->damaged.from) log_repaired(g);
	return true;
}

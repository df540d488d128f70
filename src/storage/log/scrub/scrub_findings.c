/* SPDX-License-Identifier: Apache-2.0 */
/* scrub_findings — keeps each finding until its place is verified again without damage, or does not exist any more. The
 * findings are also in a file, which exists only while there are any (S26). */
#include <stdio.h>

#include "scrub/scrub.h"
#include "thebes/store_file.h"

#define FILE_NAME "findings"

struct log_group *finding_segment(struct log *l, const struct finding_place *p, uint32_t *at)
{
	struct log_group *g = log_group_find(l, p->group);
	if (!g || g->generation != p->generation) return NULL;
	*at = segment_list_find(&g->segments, p->first_index);
	if (*at == g->segments.count) return NULL;
	const struct segment_info *now = &g->segments.rows[*at];
	return now->first_index == p->first_index && now->rewrite == p->rewrite ? g : NULL;
}

/* A repair, a compaction, an install and an accepted loss all replace the segment. */
static bool finding_is_gone(const struct scrub *s, const struct scrub_finding *f)
{
	uint32_t at;
	return f->place.part == PART_SEGMENT && !finding_segment(s->log, &f->place, &at);
}

/* ---- the file ---- */

static void findings_write_run(struct io_job *job)
{
	struct scrub *s = CONTAINER_OF(job, struct scrub, file.job);
	struct findings_file *f = &s->file;
	const char *dir = s->log->options.dir;
	f->result = f->bytes.n ? store_file_write(job->io, dir, FILE_NAME, buf_slice(&f->bytes))
			       : store_file_remove(job->io, dir, FILE_NAME);
}

static void findings_write_done(struct io_job *job)
{
	struct scrub *s = CONTAINER_OF(job, struct scrub, file.job);
	struct findings_file *f = &s->file;
	f->is_writing = false;
	if (f->result != OK && !f->has_failed)
		diag_line(s->log->diag, DIAG_WARN,
			"scrub: %s/" FILE_NAME
			" cannot be written (%s): a restart may hide the damage until the next pass",
			s->log->options.dir, err_text(f->result));
	f->has_failed = f->result != OK;
	if (f->is_stale) scrub_findings_save(s);
	log_job_done(s->log);
}

void scrub_findings_save(struct scrub *s)
{
	struct findings_file *f = &s->file;
	struct log *l = s->log;
	if (!(f->is_stale || f->has_failed) || f->is_writing || l->is_dead) return;
	f->is_stale = false;
	f->is_writing = true;
	buf_clear(&f->bytes);
	findings_encode(&s->findings, &f->bytes);
	f->job = (struct io_job) { .run = findings_write_run, .done = findings_write_done };
	log_job(l, IO_POOL_DISK, &f->job);
}

void scrub_findings_load(struct scrub *s)
{
	struct log *l = s->log;
	struct buf bytes = { 0 };
	enum err e = log_has_bug(l, FAULT_bug_s27_finding_forgotten)
			     ? ERR_NOT_FOUND
			     : store_file_read(l->io, l->options.dir, FILE_NAME, &bytes);
	if (e != ERR_NOT_FOUND && (e != OK || !findings_decode(&s->findings, buf_slice(&bytes)))) {
		struct scrub_finding *f = findings_get(&s->findings, &(struct finding_place) { .part = PART_ANY });
		if (!io_is_obstacle(e)) { /* else there may be no record, and only the whole pass is needed */
			f->unrepaired = 1;
			f->wall_ns = io_wall_ns(l->io);
			(void)snprintf(f->text, sizeof f->text,
				"damage was found before the start, and its record is unreadable");
		}
	}
	buf_deinit(&bytes);
	for (size_t i = 0; i < s->findings.count; i++) {
		const struct scrub_finding *f = &s->findings.items[i];
		if (finding_is_gone(s, f)) continue;
		if (f->unrepaired) diag_line(l->diag, DIAG_WARN, "scrub: not repaired before the start: %s", f->text);
		if (f->wall_ns < s->finding_wall_ns) continue;
		s->finding_wall_ns = f->wall_ns;
		buf_clear(&s->finding);
		buf_append_str(&s->finding, f->text);
	}
}

/* ---- changes ---- */

void scrub_findings_add(struct scrub *s, const struct finding_place *place, bool is_repaired)
{
	struct scrub_finding *f = findings_get(&s->findings, place);
	if (f->found_in != s->pass_number) f->unrepaired = 0;
	f->found_in = s->pass_number;
	if (!is_repaired || f->unrepaired == 0) (void)snprintf(f->text, sizeof f->text, "%s", buf_str(&s->finding));
	f->unrepaired += !is_repaired;
	f->wall_ns = s->finding_wall_ns;
	s->file.is_stale = true;
	scrub_findings_save(s);
}

void scrub_findings_verified(struct scrub *s, const struct finding_place *place)
{
	struct scrub_finding *f = findings_find(&s->findings, place);
	if (!f || f->found_in == s->pass_number) return;
	findings_remove(&s->findings, f);
	s->file.is_stale = true;
	scrub_findings_save(s);
}

void scrub_findings_trim(struct scrub *s)
{
	for (size_t i = s->findings.count; i-- > 0;) {
		if (!finding_is_gone(s, &s->findings.items[i])) continue;
		findings_remove(&s->findings, &s->findings.items[i]);
		s->file.is_stale = true;
	}
	scrub_findings_save(s);
}

void scrub_findings_status(const struct scrub *s, struct log_scrub_status *status)
{
	for (size_t i = 0; i < s->findings.count; i++) {
		const struct scrub_finding *f = &s->findings.items[i];
		if (f->unrepaired == 0 || finding_is_gone(s, f)) continue;
		status->unrepaired += f->unrepaired;
		status->unrepaired_finding = f->text;
	}
}

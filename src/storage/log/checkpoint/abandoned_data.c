/* SPDX-License-Identifier: Apache-2.0 */
/* abandoned_data — removes data of checkpoints that never took effect, because they were abandoned for lack of space or
 * interrupted by a crash. The next checkpoint of the group may begin elsewhere and not overwrite this data: files
 * that no list refers to, and bytes after the end of a segment. The data uses space until the next start, and may
 * contain a message that was deleted since. So a pass of secure deletes ends with removing it (S15), group by group,
 * on the checkpoint pool. */
#include "log_internal.h"
#include "segments/segment.h"

struct abandoned_data_job {
	struct io_job job;
	struct log *log;
	char *dir; /* owned */
	struct segment_place place;
	struct segment_list list; /* the group's list; no checkpoint is running */
	enum err result;
};

static enum err cut_behind(struct io *io, const struct segment_place *place, const struct segment_info *s)
{
	struct buf path = { 0 };
	struct io_file *f = NULL;
	uint64_t size = 0, end = round_up(s->bytes, SEGMENT_ALIGN);
	enum err e = io_file_open(io, segment_path(place, s, SEGMENT_FILE_SEG, &path), IO_OPEN_WRITE, &f);
	if (e == OK) e = io_file_size(f, &size);
	if (e == OK && size > end) e = io_file_truncate(f, end);
	if (e == OK && size > end) e = io_file_sync(f);
	io_file_close(f);
	buf_deinit(&path);
	return e == ERR_NOT_FOUND ? OK : e; /* a missing segment is damage, which the next read reports */
}

static void abandoned_data_run(struct io_job *job)
{
	struct abandoned_data_job *w = CONTAINER_OF(job, struct abandoned_data_job, job);
	const struct segment_list *lists[] = { &w->list };
	struct buf path = { 0 };
	w->result = segment_dir_clean(job->io, &w->place, lists, 1);
	for (uint32_t i = 0; w->result == OK && i < w->list.count; i++)
		w->result = cut_behind(job->io, &w->place, &w->list.rows[i]);
	if (w->result == OK) w->result = io_dir_sync(job->io, segment_dir_path(&w->place, &path));
	if (w->result == ERR_NOT_FOUND) w->result = OK; /* no entry of the group has been checkpointed */
	buf_deinit(&path);
}

static void abandoned_data_free(struct abandoned_data_job *w)
{
	if (!w) return;
	segment_list_deinit(&w->list);
	mem_free(w->dir);
	mem_free(w);
}

static void abandoned_data_done(struct io_job *job)
{
	struct abandoned_data_job *w = CONTAINER_OF(job, struct abandoned_data_job, job);
	struct log *l = w->log;
	struct log_group *g = log_group_find(l, w->place.group);
	l->erase.abandoned_job = NULL;
	if (w->result != OK && g && !l->is_dead) {
		diag_line(l->diag, DIAG_WARN, "log %s: files of an interrupted rewrite cannot be removed: %s", g->label,
			err_text(w->result));
		g->erase_failed = true;
	}
	abandoned_data_free(w);
	if (!l->is_closing && !l->is_dead) checkpoints_step(l);
	log_job_done(l);
}

void abandoned_data_begin(struct log *l, struct log_group *g)
{
	ASSERT(!l->erase.abandoned_job && l->checkpoints.phase == CHECKPOINT_IDLE && !l->checkpoints.unlink_job);
	struct abandoned_data_job *w = NEW(struct abandoned_data_job);
	w->job = (struct io_job) { .run = abandoned_data_run, .done = abandoned_data_done };
	w->log = l;
	log_group_place(g, &w->place);
	w->dir = mem_strdup(w->place.dir);
	w->place.dir = w->dir;
	segment_list_copy(&w->list, &g->segments);
	l->erase.abandoned_job = w;
	log_job(l, IO_POOL_CHECKPOINT, &w->job);
}

void abandoned_data_deinit(struct log *l)
{
	abandoned_data_free(l->erase.abandoned_job);
	l->erase.abandoned_job = NULL;
}

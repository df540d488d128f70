/* SPDX-License-Identifier: Apache-2.0 */
/* unlink_queue — removes files and states that are no longer needed:
 * - of deleted groups, when the GONE record is durable (S18);
 * - of generations that an install replaced, except the segments that it keeps (S30);
 * - of segments that were dropped or rewritten, when the state store cannot fall back to a list that refers to
 *   them (S13).
 *
 * Unlinking is a job of the checkpoint pool, so no checkpoint or install writes into a directory while it is
 * removed. Files that remain after a crash are found by the next start. */
#include "log_internal.h"

enum { UNLINKS_PER_JOB = 64, CLOSING_MS_MAX = 2000 };

struct unlink_job {
	struct io_job job;
	struct pace pace;
	struct log *log;
	char *dir; /* owned */
	uint64_t store;
	struct pending_unlink
		/* borrowed from the list; the loop does not change them during the job */
		*pending_unlinks[UNLINKS_PER_JOB];
	unsigned count;
	bool syncs; /* syncs directories, so that unlinked names cannot return after the job */
	enum err result;
};

static struct pending_unlink *unlink_new(struct log *l, uint64_t group, uint64_t generation)
{
	struct pending_unlink *v = NEW(struct pending_unlink);
	v->group = group;
	v->generation = generation;
	v->needs_unlink = true;
	list_push_back(&l->checkpoints.pending_unlinks, &v->link);
	l->checkpoints.unlinks_await_block = 0;
	return v;
}

static struct pending_unlink *unlink_new_files(struct log *l, uint64_t id, uint64_t generation, uint64_t after_block)
{
	struct pending_unlink *v = unlink_new(l, id, generation);
	v->needs_drop = generation == 0;
	v->after_block = log_has_bug(l, FAULT_bug_s18_unlink_early) ? 0 : after_block;
	return v;
}

void checkpoints_unlink_later(struct log *l, uint64_t id, uint64_t generation, uint64_t after_block)
{
	(void)unlink_new_files(l, id, generation, after_block);
}

static void unlink_later_except(
	const struct log_group *g, uint64_t generation, const struct segment_list *kept, uint64_t after_block)
{
	segment_list_select(&unlink_new_files(g->log, g->id, generation, after_block)->kept, kept, generation);
}

void checkpoints_unlink_later_replaced(const struct log_group *g, const struct segment_list *next, uint64_t after_block)
{
	uint64_t previous = 0;
	unlink_later_except(g, g->generation, next, after_block);
	for (uint32_t i = 0; i < g->segments.count; i++) {
		const struct segment_info *s = &g->segments.rows[i];
		const uint32_t at = segment_list_find(next, s->first_index);
		const bool is_kept = at < next->count && next->rows[at].first_index == s->first_index &&
				     next->rows[at].rewrite == s->rewrite && next->rows[at].generation == s->generation;
		if (s->generation == 0 || s->generation == previous || is_kept) continue;
		previous = s->generation;
		unlink_later_except(g, s->generation, next, after_block);
	}
}

void checkpoints_unlink_later_earlier(const struct log_group *g, uint64_t generation, uint64_t checkpoint)
{
	ASSERT(generation > 0 && generation < g->generation);
	struct pending_unlink *v = unlink_new(g->log, g->id, generation);
	v->kind = UNLINK_EARLIER_FILES;
	v->after_checkpoint = checkpoint;
	segment_list_select(&v->kept, &g->segments, generation);
}

void checkpoints_unlink_later_segment(
	struct log *l, const struct log_group *g, const struct segment_info *s, uint64_t checkpoint)
{
	struct pending_unlink *v = unlink_new(l, g->id, segment_generation(g->generation, s));
	v->kind = UNLINK_SEGMENT;
	v->segment = *s;
	v->after_checkpoint = checkpoint;
	diag_count(l->diag, COUNTER_log_segments_dropped);
}

void checkpoints_unlink_later_state(struct log *l, const struct log_group *g, uint64_t checkpoint)
{
	struct pending_unlink *v = unlink_new(l, g->id, g->generation);
	v->kind = UNLINK_STATE;
	v->after_checkpoint = checkpoint;
}

static void unlink_free(struct pending_unlink *v)
{
	list_remove(&v->link);
	segment_list_deinit(&v->kept);
	mem_free(v);
}

void checkpoints_forget_unlinks(struct log *l)
{
	LIST_EACH_SAFE (node, &l->checkpoints.pending_unlinks)
		unlink_free(CONTAINER_OF(node, struct pending_unlink, link));
}

static enum err unlink_unlink(struct io *io, const struct pending_unlink *v, const struct segment_place *place)
{
	if (v->kind == UNLINK_SEGMENT) return segment_unlink(io, place, &v->segment);
	if (v->kept.count) return segment_dir_clean(io, place, (const struct segment_list *[]) { &v->kept }, 1);
	if (v->kind != UNLINK_STATE) return segment_dir_remove(io, place);
	struct buf path = { 0 };
	enum err e = io_path_unlink(io, install_state_path(place, &path));
	buf_deinit(&path);
	return e == ERR_NOT_FOUND ? OK : e;
}

/* Returns true if the next file is in the same directory. The directory is then synced after that file. */
static bool goes_on(const struct unlink_job *w, unsigned i)
{
	const struct pending_unlink *v = w->pending_unlinks[i],
				    *next = i + 1 < w->count ? w->pending_unlinks[i + 1] : NULL;
	return next && next->kind == UNLINK_SEGMENT && next->group == v->group && next->generation == v->generation;
}

static enum err unlink_sync(struct io *io, const struct segment_place *place)
{
	struct buf path = { 0 };
	enum err e = io_dir_sync(io, segment_dir_path(place, &path));
	buf_deinit(&path);
	return e == ERR_NOT_FOUND ? OK : e;
}

/* Removes the directory of an earlier generation, unless it still has files. */
static void unlink_empty_dir(struct io *io, const struct segment_place *place)
{
	struct buf path = { 0 };
	(void)io_dir_remove(io, segment_dir_path(place, &path));
	buf_deinit(&path);
}

static void unlink_run(struct io_job *job)
{
	struct unlink_job *w = CONTAINER_OF(job, struct unlink_job, job);
	pace_work(&w->pace, LOG_WORK_UNLINKING);
	for (unsigned i = 0; w->result == OK && i < w->count; i++) {
		const struct pending_unlink *v = w->pending_unlinks[i];
		struct segment_place place = { .dir = w->dir,
			.group = v->group,
			.generation = v->generation,
			.store = w->store,
			.pace = &w->pace };
		w->result = unlink_unlink(job->io, v, &place);
		if (w->result == OK && w->syncs && v->kind == UNLINK_SEGMENT && !goes_on(w, i))
			w->result = unlink_sync(job->io, &place);
		if (w->result == OK && v->segment.generation && !goes_on(w, i)) unlink_empty_dir(job->io, &place);
	}
}

static void unlink_done(struct io_job *job)
{
	struct unlink_job *w = CONTAINER_OF(job, struct unlink_job, job);
	struct log *l = w->log;
	pace_end(&w->pace);
	l->checkpoints.unlink_job = NULL;
	/* Files that could not be unlinked only use space. The next start tries again. */
	if (w->result != OK && !l->is_dead)
		diag_line(l->diag, DIAG_WARN, "log files that are not needed could not be unlinked: %s",
			err_text(w->result));
	for (unsigned i = 0; i < w->count; i++) {
		w->pending_unlinks[i]->is_busy = false;
		w->pending_unlinks[i]->needs_unlink = false;
		if (!w->pending_unlinks[i]->needs_drop) unlink_free(w->pending_unlinks[i]);
	}
	mem_free(w->dir);
	mem_free(w);
	log_job_done(l);
}

bool unlink_has_orphans(const struct log *l)
{
	if (l->checkpoints.has_orphans || l->checkpoints.unlink_job) return true;
	LIST_EACH (node, &l->checkpoints.pending_unlinks) {
		const struct pending_unlink *v = CONTAINER_OF(node, struct pending_unlink, link);
		if (v->kind == UNLINK_SEGMENT && v->after_checkpoint < l->checkpoints.recorded.checkpoint) return true;
	}
	return false;
}

static bool has_durable_checkpoint_after(const struct log *l, uint64_t checkpoint)
{
	return l->checkpoints.recorded.checkpoint > checkpoint && l->checkpoints.is_recorded_durable;
}

static bool unlink_is_ripe(const struct log *l, const struct pending_unlink *v)
{
	if (!v->needs_unlink || v->is_busy) return false;
	if (v->kind != UNLINK_FILES) return has_durable_checkpoint_after(l, v->after_checkpoint);
	return l->journal.durable_number >= v->after_block;
}

/* Records when the first unlink becomes ripe. Thousands may wait, too many to look at in every turn. */
static void unlinks_note_awaited(struct checkpoints *t)
{
	t->unlinks_await_block = t->unlinks_await_checkpoint = UINT64_MAX;
	LIST_EACH (node, &t->pending_unlinks) {
		const struct pending_unlink *v = CONTAINER_OF(node, struct pending_unlink, link);
		if (!v->needs_unlink) continue;
		if (v->kind == UNLINK_FILES)
			t->unlinks_await_block = u64_min(t->unlinks_await_block, v->after_block);
		else
			t->unlinks_await_checkpoint = u64_min(t->unlinks_await_checkpoint, v->after_checkpoint);
	}
}

void unlink_step(struct log *l)
{
	struct checkpoints *t = &l->checkpoints;
	if (t->unlink_job || l->is_dead) return;
	/* Unlinking must not delay a shutdown for minutes. The next start finds the remaining files. */
	if (l->is_closing && io_now_ns(l->io) - l->closing_ns > MILLIS(CLOSING_MS_MAX)) return;
	if (l->journal.durable_number < t->unlinks_await_block &&
		!has_durable_checkpoint_after(l, t->unlinks_await_checkpoint))
		return;
	struct unlink_job *w = NULL;
	LIST_EACH (node, &t->pending_unlinks) {
		struct pending_unlink *v = CONTAINER_OF(node, struct pending_unlink, link);
		if (!unlink_is_ripe(l, v)) continue;
		if (!w) w = NEW(struct unlink_job);
		v->is_busy = true;
		w->pending_unlinks[w->count++] = v;
		if (w->count == UNLINKS_PER_JOB) break;
	}
	if (!w) {
		unlinks_note_awaited(t);
		return;
	}
	w->job = (struct io_job) { .run = unlink_run, .done = unlink_done };
	w->log = l;
	w->dir = mem_strdup(l->options.dir);
	w->store = identity_store_low(&l->identity);
	/* S15: if a power failure restored an unlinked name, the erased data would return with it. */
	w->syncs = l->erase.phase != ERASE_IDLE || io_timer_is_armed(&l->erase.begin);
	t->unlink_job = w;
	pace_init(&w->pace, l);
	log_job(l, IO_POOL_CHECKPOINT, &w->job);
}

void unlink_deinit(struct log *l)
{
	struct unlink_job *w = l->checkpoints.unlink_job;
	if (w) mem_free(w->dir);
	mem_free(w);
	checkpoints_forget_unlinks(l);
}

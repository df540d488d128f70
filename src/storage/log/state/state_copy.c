/* SPDX-License-Identifier: Apache-2.0 */
#include "state/state_copy.h"

#include "log_internal.h"

enum { RETRY_S = 30 };

const char *const state_file_names[STATE_FILES] = { "state.lmdb", "state-copy.lmdb" };

static void copy_drop(struct state_copy *c)
{
	if (c->store) c->store->ops->close(c->store);
	c->store = NULL;
}

void state_copy_deinit(struct state_copy *c)
{
	copy_drop(c);
	mem_free(c->path);
	mem_free(c->path_used);
	*c = (struct state_copy) { 0 };
}

/* Exchanges the roles of the files, and closes the one that was in use. */
static void state_copy_promote(struct state_copy *c, struct state *used)
{
	char *path = c->path;
	used->ops->exchange(used, c->store);
	copy_drop(c);
	c->path = c->path_used;
	c->path_used = path;
	c->used = !c->used;
}

/* Returns true if the error means that the file is damaged or missing. */
static bool is_file_lost(enum err e) { return e == ERR_CORRUPT || e == ERR_NOT_FOUND; }

static bool heads_are_equal(const struct state_head *a, const struct state_head *b)
{
	return a->checkpoint == b->checkpoint && a->sum == b->sum;
}

/* Reads the file from the device (S10). Returns ERR_CORRUPT for damage, and other errors if its condition is
 * unknown. Adds its size to *bytes. */
static enum err state_file_verify(
	struct state *used, struct io *io, const char *path, struct state_head *head, uint64_t *bytes)
{
	struct io_file *f = NULL;
	uint64_t size = 0;
	if (io_file_open(io, path, IO_OPEN_READ, &f) == OK && io_file_drop_cache(f) == OK &&
		io_file_size(f, &size) == OK)
		*bytes += size;
	io_file_close(f);
	enum err e = used->ops->inspect(io, path, head);
	return is_file_lost(e) ? ERR_CORRUPT : e;
}

/* ---- the jobs ---- */

/* Returns OK if a start could continue with this file alone. */
static enum err state_file_suffices(struct state *used, struct io *io, const char *path)
{
	struct state_head head, there;
	uint64_t bytes = 0;
	enum err e = state_file_verify(used, io, path, &there, &bytes);
	if (e == OK) e = used->ops->head(used, &head);
	return e == OK && !heads_are_equal(&head, &there) ? ERR_CORRUPT : e;
}

static enum err state_copy_remove(struct state_copy *c, struct io *io, struct state *used)
{
	copy_drop(c);
	enum err e = used->ops->remove(io, c->path);
	c->result.has_removed |= e == OK;
	return e;
}

/* The old file is removed first, so that this works on a full disk. */
static enum err state_copy_rewrite(struct state_copy *c, struct io *io, struct state *used)
{
	enum err e = state_copy_remove(c, io, used);
	if (e == OK) e = used->ops->open(io, c->path, &c->store);
	if (e == OK) e = state_fill(used, c->store, &c->pace);
	if (e != OK) copy_drop(c);
	if (e == ERR_NO_SPACE) (void)state_copy_remove(c, io, used);
	return e;
}

static enum err state_copy_attach(struct state_copy *c, struct io *io, struct state *used)
{
	const struct state_ops *ops = used->ops;
	struct state_head head, there;
	enum err e = ops->head(used, &head);
	if (e != OK) return e;
	e = ops->inspect(io, c->path, &there);
	if (e == OK && heads_are_equal(&head, &there)) return ops->open(io, c->path, &c->store);
	if (e != OK && !is_file_lost(e)) return e;
	/* Beside a damaged file, the other one is left as it is: the next start may repair it, or use its checkpoint. */
	const bool has_value = e == ERR_CORRUPT || (e == OK && there.checkpoint);
	if (has_value && ops->inspect(io, c->path_used, &there) == ERR_CORRUPT) return ERR_CORRUPT;
	return state_copy_rewrite(c, io, used);
}

/* Gives up one file after verifying the other. If that one is damaged, it is given up instead. */
static enum err state_copy_shrink(struct state_copy *c, struct io *io, struct state *used)
{
	bool keeps_copy = c->kind == STATE_JOB_SHRINK_USED;
	enum err e = state_file_suffices(used, io, keeps_copy ? c->path : c->path_used);
	c->result.was_damaged = e == ERR_CORRUPT;
	if (c->result.was_damaged) {
		keeps_copy = !keeps_copy;
		e = state_file_suffices(used, io, keeps_copy ? c->path : c->path_used);
	}
	if (e != OK) return e;
	if (keeps_copy) state_copy_promote(c, used);
	return c->kind == STATE_JOB_GIVE_UP_COPY ? state_copy_remove(c, io, used) : state_copy_rewrite(c, io, used);
}

static void state_job_run(struct io_job *job)
{
	struct state_copy *c = CONTAINER_OF(job, struct state_copy, job);
	struct state *used = c->log->state;
	pace_work(&c->pace, LOG_WORK_STATE);
	if (c->kind == STATE_JOB_ATTACH) copy_drop(c);
	c->result.error =
		c->kind == STATE_JOB_ATTACH ? state_copy_attach(c, job->io, used) : state_copy_shrink(c, job->io, used);
	c->result.copy = !c->used;
	c->result.has_copy = c->store != NULL;
}

/* Logs once that no file of the state store is undamaged. */
static void state_copy_report_loss(struct log *l)
{
	struct state_copy *c = &l->state_copy;
	if (!c->is_lost && !l->is_dead)
		diag_line(l->diag, DIAG_ERROR,
			"log %s: %s and %s are both damaged. Streams are served until the journal is full. Back "
			"them up before you restart the server: a restart may make them read-only",
			l->options.dir, state_file_names[0], state_file_names[1]);
	c->is_lost = true;
}

static void state_copy_report_damage(struct log *l, unsigned which)
{
	diag_line(l->diag, DIAG_WARN,
		"log %s/%s is damaged: %s is used in its place, nothing is lost. The damaged file is written "
		"again; check the disk if it happens again",
		l->options.dir, state_file_names[which], state_file_names[!which]);
}

static void state_job_failed(struct log *l)
{
	struct state_copy *c = &l->state_copy;
	const struct state_job_result *r = &c->result;
	c->retry_ns = io_now_ns(l->io) + SECONDS(RETRY_S);
	obstacle_note(l, r->error);
	if (c->was_reported || l->is_dead) return;
	c->was_reported = true;
	if (r->has_copy)
		diag_line(l->diag, DIAG_WARN,
			"log %s: the state store cannot be made smaller, because neither file can be verified: %s",
			l->options.dir, err_text(r->error));
	else
		diag_line(l->diag, DIAG_WARN,
			"log %s/%s cannot be written (%s): until it can, damage to %s would cost the state of "
			"streams and consumers",
			l->options.dir, state_file_names[r->copy], err_text(r->error), state_file_names[!r->copy]);
}

static void state_job_succeeded(struct log *l)
{
	struct state_copy *c = &l->state_copy;
	const unsigned copy = c->result.copy;
	c->was_reported = false;
	if (c->kind == STATE_JOB_GIVE_UP_COPY) {
		diag_line(l->diag, DIAG_WARN,
			"log %s/%s was removed, because the disk has no room for a checkpoint. It is written again "
			"when there is room; until then, damage to %s would cost the state of streams and consumers",
			l->options.dir, state_file_names[copy], state_file_names[!copy]);
		return;
	}
	if (c->result.has_removed) l->state_space.fresh_files |= 1U << copy;
	if (c->kind == STATE_JOB_ATTACH) return;
	l->state_space.lacks_room = false; /* not known any more */
	diag_count(l->diag, COUNTER_log_state_shrinks);
}

static void state_job_done(struct io_job *job)
{
	struct state_copy *c = CONTAINER_OF(job, struct state_copy, job);
	const struct state_job_result *r = &c->result;
	struct log *l = c->log;
	pace_end(&c->pace);
	c->is_busy = false;
	c->is_there = r->has_copy;
	l->state_space.lacks_copy = !r->has_copy && (r->has_removed || l->state_space.lacks_copy);
	if (r->was_damaged && r->has_removed) state_copy_report_damage(l, r->copy);
	if (r->error == OK)
		state_job_succeeded(l);
	else if (r->error == ERR_CRASHED)
		log_fail_stop(l, "the copy of the state store cannot be written: %s", err_text(r->error));
	else if (r->error == ERR_CORRUPT && !r->has_copy)
		state_copy_report_loss(l);
	else
		state_job_failed(l);
	log_job_done(l);
}

static char *state_file_path(const struct log *l, unsigned which)
{
	struct buf path = { 0 };
	buf_printf(&path, "%s/%s", l->options.dir, state_file_names[which]);
	char *copy = mem_strdup(buf_str(&path));
	buf_deinit(&path);
	return copy;
}

void state_copy_step(struct log *l)
{
	struct state_copy *c = &l->state_copy;
	/* While a checkpoint or a job runs, the worker owns the files. */
	if (c->is_busy || l->is_closing || l->is_dead || l->checkpoints.phase == CHECKPOINT_WORK) return;
	c->kind = c->is_copy_deleted ? STATE_JOB_ATTACH : state_space_next_job(l);
	if (c->kind == STATE_JOB_NONE || c->is_lost || c->retry_ns > io_now_ns(l->io)) return;
	if (!c->path) {
		c->path = state_file_path(l, !c->used);
		c->path_used = state_file_path(l, c->used);
	}
	c->log = l;
	c->is_busy = true;
	c->is_copy_deleted = false;
	c->result = (struct state_job_result) { 0 };
	c->job = (struct io_job) { .run = state_job_run, .done = state_job_done };
	pace_init(&c->pace, l);
	log_job(l, IO_POOL_CHECKPOINT, &c->job);
}

void state_copy_replace(struct log *l)
{
	l->state_copy.is_copy_deleted = true;
	l->state_copy.retry_ns = 0;
}

/* ---- checkpoints ---- */

enum err state_copy_commit(struct state_copy *c, struct io *io, struct state *used, struct state_commit *x)
{
	const struct state_ops *ops = used->ops;
	struct state_head copied = { .checkpoint = x->head.checkpoint }, there;
	pace_work(x->pace, LOG_WORK_STATE);
	enum err e = ops->commit(used, x->changes, x->count, &x->head);
	bool is_lost = is_file_lost(e);
	if (is_lost) e = ERR_CORRUPT;
	if ((e != OK && !is_lost) || !c->store) return e;
	pace_spend_piece(x->pace);
	enum err copy_e = c->store->ops->commit(c->store, x->changes, x->count, &copied);
	if (copy_e == ERR_CRASHED) return copy_e;
	if (!is_lost && copy_e == OK && copied.sum == x->head.sum) return OK;
	/* Without the other file, the copy must not be given up for lack of space. */
	if (is_lost && copy_e != OK && !is_file_lost(copy_e)) return copy_e;
	bool is_copy_whole = copy_e == OK && !is_file_lost(ops->inspect(io, c->path, &there));
	if (!is_lost) is_lost = is_copy_whole && ops->inspect(io, c->path_used, &there) == ERR_CORRUPT;
	if (!is_lost || !is_copy_whole) {
		copy_drop(c);
		return e;
	}
	state_copy_promote(c, used);
	c->has_replaced = true;
	x->head = copied;
	return OK;
}

void state_copy_committed(struct log *l, bool is_lost)
{
	struct state_copy *c = &l->state_copy;
	if (c->has_replaced) state_copy_report_damage(l, !c->used);
	c->has_replaced = false;
	c->is_there = c->store != NULL;
	if (is_lost) state_copy_report_loss(l);
}

/* ---- verifying ---- */

static void verification_run(struct io_job *job)
{
	struct state_copy *c = CONTAINER_OF(job, struct state_copy, job);
	struct state_verification *v = &c->verification;
	struct state *used = c->log->state;
	struct state_head head;
	pace_work(&c->pace, LOG_WORK_SCRUB);
	enum err used_e = state_file_verify(used, job->io, c->path_used, &head, &v->bytes);
	enum err copy_e = c->store ? state_file_verify(used, job->io, c->path, &head, &v->bytes) : ERR_NOT_FOUND;
	v->is_damaged[c->used] = used_e == ERR_CORRUPT;
	v->is_damaged[!c->used] = copy_e == ERR_CORRUPT;
	v->can_repair = used_e == OK || copy_e == OK;
	if (v->repairs && used_e == OK && copy_e == ERR_CORRUPT) copy_drop(c);
	if (v->repairs && used_e == ERR_CORRUPT && copy_e == OK) state_copy_promote(c, used);
	v->has_copy = c->store != NULL;
}

static void verification_done(struct io_job *job)
{
	struct state_copy *c = CONTAINER_OF(job, struct state_copy, job);
	pace_end(&c->pace);
	c->is_busy = false;
	c->is_there = c->verification.has_copy;
	c->verification.done(c->log);
	log_job_done(c->log);
}

bool state_copy_can_verify(const struct log *l)
{
	const struct state_copy *c = &l->state_copy;
	return !c->is_busy && l->checkpoints.phase != CHECKPOINT_WORK && c->path;
}

void state_copy_verify(struct log *l, bool repairs, void (*done)(struct log *l))
{
	struct state_copy *c = &l->state_copy;
	ASSERT(state_copy_can_verify(l));
	c->is_busy = true;
	c->verification = (struct state_verification) { .repairs = repairs, .done = done };
	c->job = (struct io_job) { .run = verification_run, .done = verification_done };
	pace_init(&c->pace, l);
	log_job(l, IO_POOL_CHECKPOINT, &c->job);
}

unsigned log_state_files(const struct log *l)
{
	const struct state_copy *c = &l->state_copy;
	return c->is_lost ? 0 : c->is_there ? 2 : 1;
}

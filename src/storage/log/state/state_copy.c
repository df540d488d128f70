/* SPDX-License-Identifier: Apache-2.0 */
#include "state/state_copy.h"

#include "log_internal.h"

enum { FILL_BYTES = 8 << 20, RETRY_S = 30 };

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

/* ---- rewriting the copy ---- */

struct fill {
	struct state *to;
	uint64_t group;
	struct state_batch batch; /* owned */
	enum err result;
};

/* Commits the collected changes of the group. All commits but the last have checkpoint 0, so that a start does not
 * use an incomplete file. */
static enum err fill_commit(struct fill *f, struct slice meta, uint64_t checkpoint, struct state_head *head)
{
	struct state_change change = { .group = f->group, .meta = meta, .batch = buf_slice(&f->batch.ops) };
	*head = (struct state_head) { .checkpoint = checkpoint };
	enum err e = f->to->ops->commit(f->to, &change, f->group ? 1 : 0, head);
	buf_clear(&f->batch.ops);
	f->batch.count = 0;
	return e;
}

static bool fill_value(void *arg, struct slice key, struct slice value)
{
	struct fill *f = arg;
	struct state_head head;
	state_batch_put_stored(&f->batch, key, value);
	if (f->batch.ops.n >= FILL_BYTES) f->result = fill_commit(f, SLICE_NULL, 0, &head);
	return f->result == OK;
}

struct metas {
	struct buf bytes; /* owned: u64 group | u32 bytes | meta … */
};

static bool note_meta(void *arg, uint64_t group, struct slice meta)
{
	struct metas *m = arg;
	buf_append_le64(&m->bytes, group);
	buf_append_le32(&m->bytes, (uint32_t)meta.n);
	buf_append_slice(&m->bytes, meta);
	return true;
}

/* Copies all values of `from` to `to`, with the same checkpoint number. ERR_CORRUPT: a value of `from` is damaged. */
static enum err state_copy_fill(struct state *from, const struct state_head *head, struct state *to)
{
	struct metas metas = { 0 };
	struct fill f = { .to = to };
	struct state_head now;
	enum err e = from->ops->groups(from, note_meta, &metas);
	for (struct slice in = buf_slice(&metas.bytes); e == OK && in.n;) {
		uint32_t bytes = le32_get(in.p + 8);
		f.group = le64_get(in.p);
		e = from->ops->each(from, f.group, SLICE_NULL, SLICE_NULL, fill_value, &f);
		if (e == OK) e = f.result;
		if (e == OK) e = fill_commit(&f, bytes ? slice_first(slice_from(in, 12), bytes) : SLICE_NULL, 0, &now);
		in = slice_from(in, 12 + (size_t)bytes);
	}
	f.group = 0;
	if (e == OK) e = fill_commit(&f, SLICE_NULL, head->checkpoint, &now);
	if (e == OK && now.sum != head->sum) e = ERR_CORRUPT;
	state_batch_deinit(&f.batch);
	buf_deinit(&metas.bytes);
	return e;
}

/* ---- the job ---- */

static bool heads_are_equal(const struct state_head *a, const struct state_head *b)
{
	return a->checkpoint == b->checkpoint && a->sum == b->sum;
}

static enum err state_copy_attach(struct state_copy *c, struct io *io, struct state *used)
{
	const struct state_ops *ops = used->ops;
	struct state_head head, there;
	enum err e = ops->head(used, &head);
	if (e != OK) return e;
	e = ops->inspect(io, c->path, &there);
	if (e == OK && heads_are_equal(&head, &there)) return ops->open(io, c->path, &c->store);
	if (e != OK && e != ERR_CORRUPT && e != ERR_NOT_FOUND) return e;
	/* Two damaged files are left as they are: the next start may repair one of them. */
	if (e == ERR_CORRUPT && ops->inspect(io, c->path_used, &there) == ERR_CORRUPT) return ERR_CORRUPT;
	e = ops->remove(io, c->path);
	if (e == OK) e = ops->open(io, c->path, &c->store);
	if (e == OK) e = state_copy_fill(used, &head, c->store);
	if (e != OK) copy_drop(c);
	return e;
}

static void attach_run(struct io_job *job)
{
	struct state_copy *c = CONTAINER_OF(job, struct state_copy, job);
	pace_work(&c->pace, LOG_WORK_STATE);
	c->result = state_copy_attach(c, job->io, c->log->state);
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

static void attach_done(struct io_job *job)
{
	struct state_copy *c = CONTAINER_OF(job, struct state_copy, job);
	struct log *l = c->log;
	pace_end(&c->pace);
	c->is_busy = false;
	if (c->result == OK) {
		c->was_reported = false;
		c->is_there = true;
	} else if (c->result == ERR_CRASHED) {
		log_fail_stop(l, "the copy of the state store cannot be written: %s", err_text(c->result));
	} else if (c->result == ERR_CORRUPT) {
		state_copy_report_loss(l);
	} else {
		c->retry_ns = io_now_ns(l->io) + SECONDS(RETRY_S);
		if (!c->was_reported && !l->is_dead)
			diag_line(l->diag, DIAG_WARN,
				"log %s/%s cannot be written (%s): until it can, damage to %s would cost the state of "
				"streams and consumers",
				l->options.dir, state_file_names[!c->used], err_text(c->result),
				state_file_names[c->used]);
		c->was_reported = true;
	}
	log_job_done(l);
}

void state_copy_step(struct log *l)
{
	struct state_copy *c = &l->state_copy;
	/* While a checkpoint or a job runs, the worker owns `store`. */
	if (c->is_busy || l->is_closing || l->is_dead || l->checkpoints.phase == CHECKPOINT_WORK || c->store) return;
	if (c->is_lost || c->retry_ns > io_now_ns(l->io)) return;
	if (!c->path) {
		struct buf path = { 0 };
		buf_printf(&path, "%s/%s", l->options.dir, state_file_names[!c->used]);
		c->path = mem_strdup(buf_str(&path));
		buf_clear(&path);
		buf_printf(&path, "%s/%s", l->options.dir, state_file_names[c->used]);
		c->path_used = mem_strdup(buf_str(&path));
		buf_deinit(&path);
	}
	c->log = l;
	c->is_busy = true;
	c->job = (struct io_job) { .run = attach_run, .done = attach_done };
	pace_init(&c->pace, l);
	log_job(l, IO_LANE_CHECKPOINT, &c->job);
}

/* ---- checkpoints ---- */

/* Returns true if the error means that the file is damaged or missing. */
static bool is_file_lost(enum err e) { return e == ERR_CORRUPT || e == ERR_NOT_FOUND; }

/* Puts the copy in the place of the damaged file, which a later step writes again. */
static void state_copy_replace(struct state_copy *c, struct state *used)
{
	char *path = c->path;
	used->ops->exchange(used, c->store);
	copy_drop(c);
	c->path = c->path_used;
	c->path_used = path;
	c->used = !c->used;
	c->has_replaced = true;
}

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
	state_copy_replace(c, used);
	x->head = copied;
	return OK;
}

void state_copy_committed(struct log *l, bool is_lost)
{
	struct state_copy *c = &l->state_copy;
	if (c->has_replaced)
		diag_line(l->diag, DIAG_WARN,
			"log %s/%s is damaged: %s is used in its place, nothing is lost. The damaged file is written "
			"again; check the disk if it happens again",
			l->options.dir, state_file_names[!c->used], state_file_names[c->used]);
	c->has_replaced = false;
	c->is_there = c->store != NULL;
	if (is_lost) state_copy_report_loss(l);
}

/* ---- verifying ---- */

/* Returns ERR_CORRUPT for damage, and other errors if the condition of the file is unknown. */
static enum err state_file_verify(const struct state_ops *ops, struct io *io, const char *path, uint64_t *bytes)
{
	struct io_file *f = NULL;
	struct state_head head;
	uint64_t size = 0;
	if (io_file_open(io, path, IO_OPEN_READ, &f) == OK && io_file_drop_cache(f) == OK &&
		io_file_size(f, &size) == OK)
		*bytes += size;
	io_file_close(f);
	enum err e = ops->inspect(io, path, &head);
	return is_file_lost(e) ? ERR_CORRUPT : e;
}

static void verification_run(struct io_job *job)
{
	struct state_copy *c = CONTAINER_OF(job, struct state_copy, job);
	struct state_verification *v = &c->verification;
	struct state *used = c->log->state;
	pace_work(&c->pace, LOG_WORK_SCRUB);
	enum err used_e = state_file_verify(used->ops, job->io, c->path_used, &v->bytes);
	enum err copy_e = c->store ? state_file_verify(used->ops, job->io, c->path, &v->bytes) : ERR_NOT_FOUND;
	v->is_damaged[c->used] = used_e == ERR_CORRUPT;
	v->is_damaged[!c->used] = copy_e == ERR_CORRUPT;
	v->can_repair = used_e == OK || copy_e == OK;
	if (v->repairs && used_e == OK && copy_e == ERR_CORRUPT) copy_drop(c);
	if (v->repairs && used_e == ERR_CORRUPT && copy_e == OK) state_copy_replace(c, used);
	c->has_replaced = false;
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
	log_job(l, IO_LANE_CHECKPOINT, &c->job);
}

unsigned log_state_files(const struct log *l)
{
	const struct state_copy *c = &l->state_copy;
	return c->is_lost ? 0 : c->is_there ? 2 : 1;
}

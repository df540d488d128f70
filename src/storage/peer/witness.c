/* SPDX-License-Identifier: Apache-2.0 */
#include "witness.h"

#include "thebes/io_access.h"

#define WRITE_INTERVAL_NS SECONDS(1)
enum { TABLE_HEAD_BYTES = 16, POSITION_BYTES = 24, COPIES = 2, AT_ORIGINALS = 2048, AT_LABEL = WITNESS_COPY_BYTES - 8 };

struct witness {
	struct io *io;     /* borrowed */
	struct diag *diag; /* borrowed */
	char *dir, *path;  /* owned */
	struct witness_table table;
	bool has_changed, is_writing, has_failed;
	struct io_timer timer;
	void (*closed)(void *arg); /* set while it closes */
	void *closed_arg;
	/* for the job alone */
	struct io_job job;
	uint8_t bytes[WITNESS_COPY_BYTES];
	uint64_t offset;
	bool is_name_durable;
	enum err result;
};

/* ---- a copy as bytes ---- */

void witness_table_encode(uint8_t out[WITNESS_COPY_BYTES], const struct witness_table *t)
{
	ASSERT(t->count <= WITNESS_POSITIONS_MAX);
	memset(out, 0, WITNESS_COPY_BYTES);
	le32_put(out + 4, t->count);
	le64_put(out + 8, t->number);
	le64_put(out + AT_LABEL, t->label);
	for (size_t i = 0; i < t->count; i++) {
		uint8_t *to = out + TABLE_HEAD_BYTES + i * POSITION_BYTES;
		le64_put(to, t->positions[i].id);
		le64_put(to + 8, t->positions[i].run);
		le64_put(to + 16, t->positions[i].block);
		le64_put(out + AT_ORIGINALS + i * 8, t->positions[i].original_block);
	}
	le32_put(out, crc32c(0, out + 4, WITNESS_COPY_BYTES - 4));
}

bool witness_table_decode(struct slice in, struct witness_table *out)
{
	if (in.n != WITNESS_COPY_BYTES || le32_get(in.p) != crc32c(0, in.p + 4, in.n - 4)) return false;
	if (le32_get(in.p + 4) > WITNESS_POSITIONS_MAX) return false;
	*out = (struct witness_table) { .count = le32_get(in.p + 4), .number = le64_get(in.p + 8) };
	out->label = le64_get(in.p + AT_LABEL);
	for (size_t i = 0; i < out->count; i++) {
		const uint8_t *from = in.p + TABLE_HEAD_BYTES + i * POSITION_BYTES;
		out->positions[i] = (struct durable_position) { le64_get(from), le64_get(from + 8), le64_get(from + 16),
			le64_get(in.p + AT_ORIGINALS + i * 8) };
	}
	return true;
}

/* ---- the file ---- */

static void witness_read(struct witness *w)
{
	struct io_file *f = NULL;
	const enum err e = io_file_open(w->io, w->path, IO_OPEN_READ, &f);
	if (io_is_obstacle(e))
		diag_line(w->diag, DIAG_WARN,
			"JetStream: %s cannot be read (%s): this node may not notice that another one was restored "
			"from "
			"an older copy",
			w->path, err_text(e));
	if (e != OK) return;
	for (uint64_t copy = 0; copy < COPIES; copy++) {
		struct witness_table t;
		size_t got = 0;
		if (io_file_read(f, copy * WITNESS_COPY_BYTES, w->bytes, sizeof w->bytes, &got) != OK) continue;
		if (witness_table_decode(slice_of(w->bytes, got), &t) && t.number > w->table.number) w->table = t;
	}
	io_file_close(f);
}

static void witness_write_run(struct io_job *job)
{
	struct witness *w = CONTAINER_OF(job, struct witness, job);
	struct slice bytes = slice_of(w->bytes, sizeof w->bytes);
	struct io_file *f = NULL;
	enum err e = io_file_open(job->io, w->path, IO_OPEN_WRITE | IO_OPEN_CREATE, &f);
	if (e == OK) e = io_file_write(f, w->offset, &bytes, 1);
	if (e == OK) e = io_file_sync(f);
	io_file_close(f);
	if (e == OK && !w->is_name_durable) e = io_dir_sync(job->io, w->dir);
	w->is_name_durable = e == OK;
	w->result = e;
}

static void witness_write_done(struct io_job *job)
{
	struct witness *w = CONTAINER_OF(job, struct witness, job);
	ASSERT(w->is_writing);
	w->is_writing = false;
	if (w->result != OK && !w->has_failed)
		diag_line(w->diag, DIAG_WARN,
			"JetStream: %s cannot be written (%s): after a restart, this node may not notice that another "
			"one was restored from an older copy",
			w->path, err_text(w->result));
	w->has_failed = w->result != OK;
	if (w->has_changed || w->closed) io_timer_start(w->io, &w->timer, w->closed ? 0 : WRITE_INTERVAL_NS);
}

static void witness_timer_fired(struct io_timer *t)
{
	struct witness *w = CONTAINER_OF(t, struct witness, timer);
	ASSERT(!w->is_writing); /* the job owns `bytes`, and the other copy must stay whole */
	ASSERT(w->has_changed || w->closed);
	if (!w->has_changed) {
		w->closed(w->closed_arg);
		return;
	}
	w->has_changed = false;
	w->is_writing = true;
	w->offset = ++w->table.number % COPIES * WITNESS_COPY_BYTES;
	witness_table_encode(w->bytes, &w->table);
	w->job = (struct io_job) { .run = witness_write_run, .done = witness_write_done };
	io_job_submit(w->io, IO_POOL_DISK, &w->job);
}

struct witness *witness_open(struct io *io, struct diag *diag, const char *dir, uint64_t label)
{
	struct witness *w = NEW(struct witness);
	struct buf path = { 0 };
	buf_printf(&path, "%s/peers", dir);
	w->io = io;
	w->diag = diag;
	w->dir = mem_strdup(dir);
	w->path = mem_strdup(buf_str(&path));
	w->timer.fire = witness_timer_fired;
	buf_deinit(&path);
	witness_read(w);
	if (label && label != w->table.label)
		w->table = (struct witness_table) { .number = w->table.number, .label = label };
	return w;
}

void witness_close(struct witness *w, void (*closed)(void *arg), void *arg)
{
	ASSERT(closed && !w->closed);
	w->closed = closed;
	w->closed_arg = arg;
	if (!w->is_writing) io_timer_start(w->io, &w->timer, 0);
}

void witness_free(struct witness *w)
{
	if (!w) return;
	io_timer_stop(w->io, &w->timer);
	mem_free(w->dir);
	mem_free(w->path);
	mem_free(w);
}

/* ---- positions ---- */

static unsigned witness_find(const struct witness_table *t, uint64_t id)
{
	unsigned at = 0;
	while (at < t->count && t->positions[at].id != id) at++;
	return at;
}

struct durable_position witness_recall(const struct witness *w, uint64_t id)
{
	unsigned at = witness_find(&w->table, id);
	return at < w->table.count ? w->table.positions[at] : (struct durable_position) { .id = id };
}

void witness_note(struct witness *w, const struct durable_position *position)
{
	struct witness_table *t = &w->table;
	unsigned at = witness_find(t, position->id);
	const struct durable_position *known = at < t->count ? &t->positions[at] : NULL;
	const bool is_same_run = known && known->run == position->run;
	if (is_same_run && known->block >= position->block && known->original_block == position->original_block) return;
	if (at == WITNESS_POSITIONS_MAX) at = 0; /* the table is full: forgets the peer that was met longest ago */
	if (at < t->count) memmove(&t->positions[at], &t->positions[at + 1], (--t->count - at) * sizeof *t->positions);
	ASSERT(t->count < WITNESS_POSITIONS_MAX);
	t->positions[t->count++] = *position;
	w->has_changed = true;
	if (!w->is_writing && !io_timer_is_armed(&w->timer)) io_timer_start(w->io, &w->timer, WRITE_INTERVAL_NS);
}

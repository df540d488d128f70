/* SPDX-License-Identifier: Apache-2.0 */
/* The series must survive a restart without slowing messages, so workers write their file.
 * A save appends the new samples; a file that has grown, or whose end is not known, is
 * written anew and renamed. One job runs at a time, with one piece of the file. */
#include "series.h"
#include "thebes/history_file.h"
#include "thebes/io_access.h"

#define SERIES_MAGIC "thebes series 1"
enum {
	PIECE_BYTES = 256 * 1024, /* more than the largest record */
	PIECE_SERIES = 128,       /* encoded in one turn */
};

struct history {
	struct io *io;              /* borrowed */
	struct diag *diag;          /* borrowed */
	struct history_table table; /* belongs to the job until is_loaded */
	uint64_t disk_bytes_max, room_bytes;
	uint64_t file_bytes;
	char *path, *new_path; /* owned */
	struct buf head;       /* the first block of the file */
	bool is_loaded, is_busy, is_unsaved, has_news, saves_again, needs_rewrite;
	bool is_unread;             /* the file could not be opened, so it must not be replaced */
	struct io_timer load_timer; /* a start that fails before the loop runs must leave no job behind */
				    /* The job's own: */
	struct io_job job;
	struct buf piece;
	uint64_t at;
	bool is_rewrite, is_last;
	enum err result;
};

/* ---- loading ---- */

/* Advances h->at over the records of a piece. ERR_CORRUPT. */
static enum err history_load_piece(struct history *h)
{
	struct slice rest = buf_slice(&h->piece), body;
	if (h->at == 0 && !slice_has_prefix(rest, buf_slice(&h->head))) return ERR_CORRUPT;
	if (h->at == 0) rest = slice_from(rest, h->head.n);
	while (history_block_next(&rest, &body))
		if (!series_record_load(&h->table, body)) return ERR_CORRUPT;
	h->at += h->piece.n - rest.n;
	return rest.n < h->piece.n ? OK : ERR_CORRUPT;
}

static void history_load_run(struct io_job *job)
{
	struct history *h = CONTAINER_OF(job, struct history, job);
	buf_clear(&h->piece);
	h->result = history_file_read(job->io, h->path, h->at, PIECE_BYTES, &h->piece);
	if (h->result == OK && h->piece.n) h->result = history_load_piece(h);
}

static void history_load_done(struct io_job *job)
{
	struct history *h = CONTAINER_OF(job, struct history, job);
	if (h->result == OK && h->piece.n) {
		io_job_submit(h->io, IO_POOL_DISK, job);
		return;
	}
	buf_deinit(&h->piece);
	h->is_loaded = true;
	h->is_busy = false;
	h->file_bytes = h->at;
	h->needs_rewrite = h->result != OK || h->at == 0;
	h->is_unread = h->is_unsaved = io_is_obstacle(h->result);
	if (h->is_unread)
		diag_line(h->diag, DIAG_WARN,
			"The history stays in memory until a restart, because %s cannot be read: %s. Messages are not "
			"affected",
			h->path, err_text(h->result));
	else if (h->result != OK && h->result != ERR_NOT_FOUND)
		diag_line(h->diag, DIAG_INFO,
			"The history has a gap, because %s cannot be read from byte %llu on: %s. Messages are not "
			"affected",
			h->path, (unsigned long long)h->at,
			h->result == ERR_CORRUPT ? "it is incomplete, or has another interval" : err_text(h->result));
}

static void history_on_load_timer(struct io_timer *t)
{
	struct history *h = CONTAINER_OF(t, struct history, load_timer);
	io_job_submit(h->io, IO_POOL_DISK, &h->job);
}

struct history *history_open(struct io *io, struct diag *diag, const struct history_options *options)
{
	struct history *h = NEW(struct history);
	struct buf head = { 0 };
	*h = (struct history) { .io = io,
		.diag = diag,
		.disk_bytes_max = options->disk_bytes_max,
		.path = history_file_path(options->store_dir, "series"),
		.new_path = history_file_path(options->store_dir, "series.new"),
		.is_busy = true,
		.job = { .run = history_load_run, .done = history_load_done } };
	/* The file grows to half of its limit. The last save and the next file take at most a quarter each. */
	history_table_init(
		&h->table, io_random_u64(io), u64_min(options->memory_bytes_max, options->disk_bytes_max / 4));
	buf_append_str(&head, SERIES_MAGIC);
	buf_append_le64(&head, options->interval_ns);
	history_block_append(&h->head, buf_slice(&head));
	buf_deinit(&head);
	h->load_timer.fire = history_on_load_timer;
	io_timer_start(io, &h->load_timer, 0);
	return h;
}

void history_free(struct history *h)
{
	io_timer_stop(h->io, &h->load_timer);
	history_table_deinit(&h->table);
	buf_deinit(&h->head);
	buf_deinit(&h->piece);
	mem_free(h->path);
	mem_free(h->new_path);
	mem_free(h);
}

/* ---- saving ---- */

static void history_save_run(struct io_job *job)
{
	struct history *h = CONTAINER_OF(job, struct history, job);
	h->result = history_file_write(job->io, h->is_rewrite ? h->new_path : h->path, h->at, buf_slice(&h->piece));
	if (h->is_rewrite && h->result == OK && h->is_last) h->result = io_path_rename(job->io, h->new_path, h->path);
	if (h->is_rewrite && h->result != OK) (void)io_path_unlink(job->io, h->new_path);
}

static void history_save_piece(struct history *h)
{
	struct history_table *t = &h->table;
	buf_clear(&h->piece);
	if (h->at == 0) buf_append_slice(&h->piece, buf_slice(&h->head));
	for (unsigned i = 0; i < PIECE_SERIES && h->piece.n < PIECE_BYTES && t->cursor != &t->all; i++) {
		series_record_append(&h->piece, CONTAINER_OF(t->cursor, struct history_series, link), h->is_rewrite);
		t->cursor = t->cursor->next;
	}
	h->is_last = t->cursor == &t->all;
	io_job_submit(h->io, IO_POOL_DISK, &h->job);
}

static void history_save_end(struct history *h, enum err result)
{
	if (result != OK && !h->is_unsaved)
		diag_line(h->diag, DIAG_INFO,
			"The history stays in memory until %s can be written: %s. Messages are not affected", h->path,
			result == ERR_INVALID ? "another program has changed it" : err_text(result));
	h->needs_rewrite = h->is_unsaved = result != OK;
	h->has_news |= result != OK;
}

static void history_save_done(struct io_job *job)
{
	struct history *h = CONTAINER_OF(job, struct history, job);
	h->at += h->piece.n;
	if (h->result == OK && !h->is_last) {
		history_save_piece(h);
		return;
	}
	if (h->result == OK) h->file_bytes = h->at;
	buf_deinit(&h->piece);
	h->is_busy = false;
	history_save_end(h, h->result);
	if (h->saves_again || (h->result != OK && !h->is_rewrite)) history_save(h, h->room_bytes);
}

void history_save(struct history *h, uint64_t room_bytes)
{
	h->room_bytes = room_bytes;
	h->saves_again = h->is_busy;
	if (h->is_busy || h->is_unread || !h->has_news) return;
	uint64_t bytes = history_table_bytes(&h->table);
	if (room_bytes < bytes) {
		history_save_end(h, ERR_NO_SPACE);
		return;
	}
	h->is_rewrite = h->needs_rewrite || h->file_bytes > u64_min(h->disk_bytes_max / 2, 2 * bytes + PIECE_BYTES);
	h->at = h->is_rewrite ? 0 : h->file_bytes;
	h->table.cursor = h->table.all.next;
	h->has_news = false;
	h->is_busy = true;
	h->job = (struct io_job) { .run = history_save_run, .done = history_save_done };
	history_save_piece(h);
}

/* ---- the table ---- */

struct history_status history_status(const struct history *h)
{
	if (!h->is_loaded) return (struct history_status) { .is_busy = true };
	return (struct history_status) { .is_loaded = true,
		.is_busy = h->is_busy,
		.is_unsaved = h->is_unsaved,
		.memory_bytes = history_table_bytes(&h->table),
		.disk_bytes = h->file_bytes,
		.omitted_count = h->table.omitted_count };
}

void history_record(struct history *h, struct slice key, const struct history_sample *sample)
{
	ASSERT(h->is_loaded);
	history_table_record(&h->table, key, sample);
	h->has_news |= h->table.pass > 1;
}

void history_end_pass(struct history *h, uint64_t tick, history_key_fn *is_gone, const void *arg)
{
	ASSERT(h->is_loaded);
	history_table_end_pass(&h->table, tick, is_gone, arg);
}

void history_select(const struct history *h, history_key_fn *matches, const void *arg, struct buf *keys)
{
	ASSERT(h->is_loaded);
	LIST_EACH (at, &h->table.all) {
		const struct history_series *s = CONTAINER_OF(at, struct history_series, link);
		if (series_key_is(s, matches, arg)) buf_append(keys, s->key, s->key_bytes);
	}
}

bool history_sum_add(struct history_sum *sum, const struct history *h, struct slice key, unsigned metrics)
{
	const struct history_series *s = map_get(&h->table.by_key, key);
	if (s && s->recording) history_sum_add_recording(sum, s->recording, metrics);
	return !s || s->recording;
}

void history_node_encode(const struct history *h, uint64_t *tick, struct buf *to)
{
	const uint8_t key = HISTORY_NODE;
	const struct history_series *s = h->is_loaded ? map_get(&h->table.by_key, slice_of(&key, 1)) : NULL;
	if (!s || !s->recording || s->recording->tracks[0].count == 0) return;
	recording_encode_after(s->recording, *tick, to);
	*tick = s->recording->tracks[0].last.step;
}

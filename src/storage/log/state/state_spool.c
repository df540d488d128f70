/* SPDX-License-Identifier: Apache-2.0 */
/* state_spool — see state_spool.h. One pool creates all spools, so they can share the name that each has for a moment.
 * The name lies in the store, which makes the file encrypted like the others. */
#include "thebes/state_spool.h"

/* Many small batches share one measurement of the free space. */
enum { ADMITTED_BYTES_MAX = 1 << 20 };

/* ---- pieces ---- */

static void state_pieces_push(struct state_pieces *pieces, uint64_t at, struct slice changes)
{
	ASSERT(changes.n > 0 && changes.n <= UINT32_MAX);
	array_push(pieces, (struct state_piece) { at, (uint32_t)changes.n, crc32c(0, changes.p, changes.n) });
}

size_t state_pieces_add(struct state_pieces *pieces, uint64_t at, struct slice changes, size_t piece_bytes)
{
	size_t done = 0, bytes;
	while ((bytes = state_tally_add(&pieces->tally, slice_from(changes, done), piece_bytes)) > 0) {
		state_pieces_push(pieces, at + done, slice_of(changes.p + done, bytes));
		done += bytes;
	}
	return done;
}

void state_pieces_deinit(struct state_pieces *pieces)
{
	array_deinit(pieces);
	*pieces = (struct state_pieces) { 0 };
}

enum err state_piece_read(struct io_file *file, const struct state_piece *piece, struct buf *out)
{
	size_t got = 0;
	buf_clear(out);
	const enum err e = io_file_read(file, piece->at, buf_reserve(out, piece->bytes), piece->bytes, &got);
	if (e != OK) return e;
	if (got != piece->bytes || crc32c(0, out->p, got) != piece->crc) return ERR_CORRUPT;

	out->n = got;
	return OK;
}

/* ---- the file ---- */

static const char *state_spool_path(const char *dir, struct buf *path)
{
	buf_printf(path, "%s/spool", dir);
	return buf_str(path);
}

enum err state_spool_remove(struct io *io, const char *dir)
{
	struct buf path = { 0 };
	const enum err e = io_path_unlink(io, state_spool_path(dir, &path));
	buf_deinit(&path);
	return e == ERR_NOT_FOUND ? OK : e;
}

static enum err state_spool_create(struct state_spool *s, struct io *io)
{
	const unsigned flags = IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_CREATE | IO_OPEN_TRUNCATE;
	struct buf path = { 0 };
	const enum err e = io_file_open(io, state_spool_path(s->dir, &path), flags, &s->file);
	buf_deinit(&path);
	return e == OK ? state_spool_remove(io, s->dir) : e;
}

static enum err state_spool_admit(struct state_spool *s, struct io *io, uint64_t bytes)
{
	uint64_t free_bytes, total_bytes;
	if (s->bytes + bytes <= s->admitted_bytes) return OK;

	const enum err e = io_space(io, s->dir, &free_bytes, &total_bytes);
	if (e != OK) return e;
	if (free_bytes < s->free_bytes_min + bytes) return ERR_NO_SPACE;

	s->admitted_bytes = s->bytes + u64_min(free_bytes - s->free_bytes_min, ADMITTED_BYTES_MAX);
	return OK;
}

enum err state_spool_write(struct state_spool *s, struct io *io, struct state_batch *batch, size_t piece_bytes,
	struct state_pieces *pieces)
{
	const struct slice changes = buf_slice(&batch->ops);
	if (changes.n == 0) return OK;

	enum err e = state_spool_admit(s, io, changes.n);
	if (e == OK && !s->file) e = state_spool_create(s, io);
	if (e == OK) e = io_file_write(s->file, s->bytes, &changes, 1);
	if (e != OK) return e;

	const size_t added = state_pieces_add(pieces, s->bytes, changes, piece_bytes);
	ASSERT(added == changes.n);
	s->bytes += changes.n;
	state_batch_deinit(batch);
	return OK;
}

void state_spool_close(struct state_spool *s)
{
	io_file_close(s->file);
	s->file = NULL;
	s->bytes = s->admitted_bytes = 0;
}

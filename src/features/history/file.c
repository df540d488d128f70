/* SPDX-License-Identifier: Apache-2.0 */
/* Checksummed blocks, and the blocking calls on the files of the history. */
#include "thebes/history_file.h"

static uint32_t history_block_checksum(const uint8_t *head, struct slice body)
{
	return crc32c(crc32c(0, head, 4), body.p, body.n);
}

void history_block_append(struct buf *to, struct slice body)
{
	uint8_t head[HISTORY_BLOCK_HEAD_BYTES];
	ASSERT(body.n <= UINT32_MAX);
	le32_put(head, (uint32_t)body.n);
	le32_put(head + 4, history_block_checksum(head, body));
	buf_append(to, head, sizeof head);
	buf_append_slice(to, body);
}

bool history_block_next(struct slice *rest, struct slice *body)
{
	if (rest->n < HISTORY_BLOCK_HEAD_BYTES || le32_get(rest->p) > rest->n - HISTORY_BLOCK_HEAD_BYTES) return false;
	*body = slice_of(rest->p + HISTORY_BLOCK_HEAD_BYTES, le32_get(rest->p));
	if (le32_get(rest->p + 4) != history_block_checksum(rest->p, *body)) return false;
	*rest = slice_from(*rest, HISTORY_BLOCK_HEAD_BYTES + body->n);
	return true;
}

char *history_file_path(const char *store_dir, const char *name)
{
	struct buf path = { 0 };
	buf_printf(&path, "%s/history/%s", store_dir, name);
	char *copy = mem_strdup(buf_str(&path));
	buf_deinit(&path);
	return copy;
}

enum err history_file_read(struct io *io, const char *path, uint64_t at, size_t bytes_max, struct buf *out)
{
	struct io_file *file = NULL;
	uint64_t size = 0;
	size_t got = 0;
	enum err e = io_file_open(io, path, IO_OPEN_READ, &file);
	if (e != OK) return e;
	e = io_file_size(file, &size);
	size_t wanted = size > at ? (size_t)u64_min(size - at, bytes_max) : 0;
	if (e == OK && wanted) e = io_file_read(file, at, buf_reserve(out, wanted), wanted, &got);
	if (e == OK) out->n += got;
	io_file_close(file);
	return e;
}

static enum err history_file_create(struct io *io, const char *path, struct io_file **out)
{
	char *folder = mem_strdup(path), *slash = strrchr(folder, '/');
	ASSERT(slash);
	*slash = '\0';
	enum err e = io_dir_make(io, folder);
	mem_free(folder);
	if (e != OK && e != ERR_EXISTS) return e;
	return io_file_open(io, path, IO_OPEN_WRITE | IO_OPEN_CREATE | IO_OPEN_TRUNCATE, out);
}

enum err history_file_write(struct io *io, const char *path, uint64_t at, struct slice bytes)
{
	struct io_file *file = NULL;
	uint64_t size = 0;
	enum err e = at ? io_file_open(io, path, IO_OPEN_WRITE, &file) : history_file_create(io, path, &file);
	if (e != OK) return e;
	e = io_file_size(file, &size);
	if (e == OK && size != at) e = ERR_INVALID;
	if (e == OK && bytes.n) e = io_file_write(file, at, &bytes, 1);
	io_file_close(file);
	return e;
}

enum err history_file_replace(struct io *io, const char *path, struct slice bytes)
{
	struct buf temporary = { 0 };
	buf_printf(&temporary, "%s.new", path);
	enum err e = history_file_write(io, buf_str(&temporary), 0, bytes);
	if (e == OK) e = io_path_rename(io, buf_str(&temporary), path);
	if (e != OK) (void)io_path_unlink(io, buf_str(&temporary));
	buf_deinit(&temporary);
	return e;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* store_file — the bytes are `crc u32 of the content | content`. They are written to NAME.new, which is then renamed. A
 * complete NAME.new counts, so a process that is killed during the sync loses nothing. */
#include "thebes/store_file.h"

#include "log_internal.h"

enum { CRC_BYTES = 4, FILE_BYTES_MAX = 1024 * 1024 * 1024 };

const char *log_dir(const struct log *l) { return l->options.dir; }

struct store_paths {
	struct buf final, written;
};

static struct store_paths store_paths_of(const char *dir, const char *name)
{
	struct store_paths p = { 0 };
	buf_printf(&p.final, "%s/%s", dir, name);
	buf_printf(&p.written, "%s/%s" STORE_FILE_NEW_SUFFIX, dir, name);
	return p;
}

static void store_paths_deinit(struct store_paths *p)
{
	buf_deinit(&p->final);
	buf_deinit(&p->written);
}

enum err store_file_write(struct io *io, const char *dir, const char *name, struct slice content)
{
	struct store_paths p = store_paths_of(dir, name);
	struct io_file *f = NULL;
	uint8_t crc[CRC_BYTES];
	le32_put(crc, crc32c(0, content.p, content.n));
	const struct slice parts[] = { slice_of(crc, sizeof crc), content };
	ASSERT(content.n > 0);
	enum err e = io_file_open(io, buf_str(&p.written), IO_OPEN_WRITE | IO_OPEN_CREATE | IO_OPEN_TRUNCATE, &f);
	if (e == OK) e = io_file_write(f, 0, parts, COUNT_OF(parts));
	if (e == OK) e = io_file_sync(f);
	io_file_close(f);
	if (e == OK) e = io_path_rename(io, buf_str(&p.written), buf_str(&p.final));
	if (e == OK) e = io_dir_sync(io, dir);
	store_paths_deinit(&p);
	return e;
}

static enum err store_path_read(struct io *io, const char *path, struct buf *to)
{
	struct io_file *f = NULL;
	uint8_t crc[CRC_BYTES] = { 0 };
	uint64_t bytes = 0;
	size_t got;
	buf_clear(to);
	enum err e = io_file_open(io, path, IO_OPEN_READ, &f);
	if (e == OK) e = io_file_size(f, &bytes);
	if (e == OK && (bytes <= CRC_BYTES || bytes > FILE_BYTES_MAX)) e = ERR_CORRUPT;
	if (e == OK) e = io_file_read(f, 0, crc, sizeof crc, &got);
	if (e == OK) e = io_file_read(f, CRC_BYTES, buf_reserve(to, bytes - CRC_BYTES), bytes - CRC_BYTES, &to->n);
	io_file_close(f);
	return e == OK && crc32c(0, to->p, to->n) != le32_get(crc) ? ERR_CORRUPT : e;
}

enum err store_file_read(struct io *io, const char *dir, const char *name, struct buf *to)
{
	struct store_paths p = store_paths_of(dir, name);
	enum err e = store_path_read(io, buf_str(&p.written), to);
	if (e != OK && !io_is_obstacle(e)) {
		enum err final = store_path_read(io, buf_str(&p.final), to);
		if (final != ERR_NOT_FOUND) e = final;
	}
	store_paths_deinit(&p);
	return e;
}

enum err store_file_remove(struct io *io, const char *dir, const char *name)
{
	struct store_paths p = store_paths_of(dir, name);
	enum err e = io_path_unlink(io, buf_str(&p.final));
	if (e == OK || e == ERR_NOT_FOUND) e = io_path_unlink(io, buf_str(&p.written));
	if (e == OK || e == ERR_NOT_FOUND) e = io_dir_sync(io, dir);
	store_paths_deinit(&p);
	return e;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* history_file — the files of the history, as sequences of checksummed blocks. They are never synced, and the store does not
 * depend on them: after any failure a reader gets the blocks before the first damaged one.
 *
 *   block = length of the body (u32) | CRC-32C of length and body (u32) | body */
#ifndef THEBES_HISTORY_FILE_H
#define THEBES_HISTORY_FILE_H

#include "thebes/io.h"

enum { HISTORY_BLOCK_HEAD_BYTES = 8 };
void history_block_append(struct buf *to, struct slice body);
/* Takes the first block from *rest. Returns false at the end, or at a damaged block, which stays in *rest. */
bool history_block_next(struct slice *rest, struct slice *body);

/* Returns "STORE_DIR/history/NAME", which the caller frees with mem_free. */
char *history_file_path(const char *store_dir, const char *name);

/* ---- blocking: for a job of IO_POOL_DISK ---- */

/* Appends up to bytes_max bytes from offset `at`. ERR_NOT_FOUND, ERR_IO. */
must_check enum err history_file_read(struct io *io, const char *path, uint64_t at, size_t bytes_max, struct buf *out);
/* Writes at the end of a file of `at` bytes; ERR_INVALID if it has another size. At 0 it creates or empties the file. */
must_check enum err history_file_write(struct io *io, const char *path, uint64_t at, struct slice bytes);
/* Writes PATH.new and renames it. After a failure the earlier file remains. */
must_check enum err history_file_replace(struct io *io, const char *path, struct slice bytes);

#endif

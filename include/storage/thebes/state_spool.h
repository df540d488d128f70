/* SPDX-License-Identifier: Apache-2.0 */
/* state_spool — keeps large batches of state changes in a file instead of memory (docs/internals/storage.md#spools).
 * The file has no name, so it ends with the process. It is never synced, and never mapped: a full disk is an error of a
 * write.
 *
 *   batch ──state_spool_write──> [ piece | piece | … ] ──state_piece_read──> whole changes, verified
 *
 * Part of the log module. Functions with a file block, and run in a job. */
#ifndef THEBES_STATE_SPOOL_H
#define THEBES_STATE_SPOOL_H

#include "thebes/state.h"

struct log;

/* Whole changes at an offset. */
struct state_piece {
	uint64_t at;
	uint32_t bytes, crc;
};
/* The pieces of one batch, in order. */
struct state_pieces {
	ARRAY(struct state_piece);
	struct state_tally tally;
};
/* Adds the whole changes at the beginning of `changes`, which lie at offset `at`, and returns their length. A piece
 * ends with the change that reaches `piece_bytes`. */
size_t state_pieces_add(struct state_pieces *pieces, uint64_t at, struct slice changes, size_t piece_bytes);
void state_pieces_deinit(struct state_pieces *pieces);
/* Replaces the content of `out`. ERR_CORRUPT: the file no longer has the piece's bytes. */
must_check enum err state_piece_read(struct io_file *file, const struct state_piece *piece, struct buf *out);

struct state_spool {
	const char *dir;         /* borrowed from the log */
	uint64_t after_bytes;    /* the spool's owner keeps this much in memory */
	uint64_t free_bytes_min; /* the spool leaves this much of the disk */
	struct io_file *file;    /* owned; NULL before the first write */
	uint64_t bytes;
	uint64_t admitted_bytes; /* it may grow to this size before the free space is measured again */
};
/* Returns an empty spool in the store's directory. On the loop. */
struct state_spool log_spool(const struct log *l);
/* Moves the batch to the spool, and adds it to `pieces`. On IO_POOL_CHECKPOINT only. After an error both are unchanged,
 * and the spool can still be read, but not written. */
must_check enum err state_spool_write(struct state_spool *s, struct io *io, struct state_batch *batch,
	size_t piece_bytes, struct state_pieces *pieces);
/* Frees the disk space, which may take long. The spool is empty afterwards. */
void state_spool_close(struct state_spool *s);
/* Removes the file that a crash left while it still had a name. */
must_check enum err state_spool_remove(struct io *io, const char *dir);

#endif

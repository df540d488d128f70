/* SPDX-License-Identifier: Apache-2.0 */
/* batch_file — a group's changes in a file, which a commit reads piece by piece: a part of a checkpoint's spool, or the
 * file `state` of an install. In an encrypted store each piece is sealed when it is read. Blocking. */
#ifndef THEBES_LOG_BATCH_FILE_H
#define THEBES_LOG_BATCH_FILE_H

#include "encryption/encryption.h"
#include "thebes/state_spool.h"

enum { BATCH_FILE_PIECE_BYTES = 256 * 1024 };

struct batch_file {
	struct state_pieces pieces;
	struct io_file *spool; /* borrowed; NULL: `path` is opened for each reading */
	char *path;            /* owned */
	enum err error;        /* of the last reading that failed */
	/* set by batch_file_source */
	struct state_source source;
	struct io *io;
	const struct encryption *encryption; /* borrowed; may be NULL */
	uint64_t group;
	uint8_t nonce[CIPHER_NONCE_BYTES]; /* the one before its own */
};

/* Verifies the first `bytes` of a file, and finds their pieces. After an error `b` has none. ERR_CORRUPT: length or crc
 * differ, or the changes are malformed. */
must_check enum err batch_file_scan(
	struct batch_file *b, struct io *io, const char *path, uint64_t bytes, uint32_t crc);
/* Returns the changes for one commit to both files of the state store; NULL if there are none. `c` may be NULL. */
struct state_source *batch_file_source(struct batch_file *b, struct io *io, struct encryption *c, uint64_t group);
void batch_file_deinit(struct batch_file *b);

#endif

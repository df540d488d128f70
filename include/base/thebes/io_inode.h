/* SPDX-License-Identifier: Apache-2.0 */
/* io_inode — which file a path or an open file refers to. An open file can still be written and synced after it was
 * unlinked or hidden, so no other call shows that. Both calls block, and open nothing. */
#ifndef THEBES_IO_INODE_H
#define THEBES_IO_INODE_H

#include "thebes/io.h"

struct io_inode {
	uint64_t device, number; /* unique while the file is open */
	bool is_unlinked;        /* it has no name anywhere */
};
/* Follows symbolic links. ERR_NOT_FOUND; ERR_INVALID: a part of the path is no directory. */
must_check enum err io_path_inode(struct io *io, const char *path, struct io_inode *out);
must_check enum err io_file_inode(struct io_file *f, struct io_inode *out);

#endif

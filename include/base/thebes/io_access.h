/* SPDX-License-Identifier: Apache-2.0 */
/* io_access — whether this process may open a file, and whose file it is. All calls block. */
#ifndef THEBES_IO_ACCESS_H
#define THEBES_IO_ACCESS_H

#include "thebes/io.h"

/* Returns true if a file call failed for lack of permission, descriptors or memory. Such an error is no evidence about
 * the file: it must never count as absence or damage. */
static inline bool io_is_obstacle(enum err e)
{
	return e == ERR_ACCESS || e == ERR_FILES || e == ERR_NO_MEMORY || e == ERR_BUSY;
}

/* Returns false if files have no owners, as in the simulator. The other functions must not be called then. */
bool io_has_owners(const struct io *io);

enum io_access_need {
	IO_ACCESS_READ,
	IO_ACCESS_READ_WRITE,
	IO_ACCESS_LIST,       /* a directory: list it, and open its files */
	IO_ACCESS_LIST_WRITE, /* also create and unlink files in it */
};
/* Returns the error that such a use of the path would get. Changes nothing. */
must_check enum err io_access_check(struct io *io, const char *path, enum io_access_need need);

struct io_user {
	uint32_t id;
	char name[33]; /* empty if the system has none */
};
struct io_ownership {
	struct io_user owner, self; /* of the file, and of this process */
	uint32_t self_group;
	unsigned mode; /* the permission bits */
	bool is_mounted_read_only;
};
/* ERR_ACCESS: a directory above the path cannot be entered. ERR_NOT_FOUND. */
must_check enum err io_ownership(struct io *io, const char *path, struct io_ownership *out);

#endif

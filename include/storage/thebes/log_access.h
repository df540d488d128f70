/* SPDX-License-Identifier: Apache-2.0 */
/* log_access — files of the store that cannot be opened, for lack of permission, descriptors or memory. They are not
 * damaged (S7): a start stops, and a running server tries again. Part of the module log. */
#ifndef THEBES_LOG_ACCESS_H
#define THEBES_LOG_ACCESS_H

#include "thebes/log.h"

struct log_obstacle {
	struct buf cause;  /* owned: names the file and its owner */
	struct buf remedy; /* owned: ends with the command, if there is one */
};
/* Returns the obstacle that a read, a checkpoint or the scrub has met, while it lasts; else NULL. Borrowed for the
 * turn. */
const struct log_obstacle *log_obstacle(const struct log *l);

/* Returns an error, with its cause and remedy in `why`, if a file of the store is there and cannot be opened. log_open
 * begins with this. Blocking. */
must_check enum err log_access_check(struct io *io, const struct log_options *options, char *why, size_t why_bytes);

/* Returns true if the group is in doubt only because of applied entries, and its log has an intact record of every
 * message that the owner keeps. The damaged range is then forgotten. The owner must have applied all entries. Reads the
 * segments in doubt: blocking, before the loop runs. */
bool log_doubt_is_disproved(struct log_group *g);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* permits — a report that runs in steps holds its memory between them, so two hundred at once would hold two hundred times
 * as much. Such work takes one of a few permits first. The others wait, and their owners take turns. Part of the module api. */
#ifndef THEBES_PERMITS_H
#define THEBES_PERMITS_H

#include "thebes/io.h"

enum { PERMITS_MAX = 4, PERMITS_OF_OWNER_MAX = 2 };

/* Zeroed before first use. All private. */
struct permit_pool {
	struct list held, waiting; /* of permit.link */
};

/* The caller's memory, zeroed except for the first field. It can be used again. */
struct permit {
	void (*granted)(struct permit *p); /* ends a wait, in a later turn */
	/* private */
	enum { PERMIT_FREE, PERMIT_WAITING, PERMIT_HELD } state;
	struct list link;
	struct permit_pool *pool; /* borrowed */
	struct io *io;            /* borrowed */
	uint64_t owner;
	struct io_timer timer;
};

/* Returns true if the permit is held, also from an earlier call. Otherwise `granted` follows. `owner` is any number that
 * identifies the account. */
must_check bool permit_take(struct permit *p, struct permit_pool *pool, struct io *io, uint64_t owner);
void permit_release(struct permit *p); /* also cancels a wait; does nothing if the permit is free */

#endif

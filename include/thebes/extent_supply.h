/* SPDX-License-Identifier: Apache-2.0 */
/* extent_supply — extents that a worker has prepared, so that the loop does not wait while the kernel finds and clears
 * them. It is empty until the first one is taken, and again when it was not used for a while. */
#ifndef THEBES_EXTENT_SUPPLY_H
#define THEBES_EXTENT_SUPPLY_H

#include "thebes/io.h"

enum { EXTENT_SUPPLY_MAX = 4, EXTENT_SUPPLY_IDLE_S = 10 };

struct extent_supply {
	struct io *io;                       /* borrowed */
	void *ready[EXTENT_SUPPLY_MAX];      /* owned */
	void *ordered[EXTENT_SUPPLY_MAX];    /* owned; the job clears them, or allocates those that are NULL */
	unsigned ready_count, ordered_count; /* ordered_count 0: no job runs */
	void *returned[EXTENT_SUPPLY_MAX];   /* owned; the next job clears them instead of allocating others */
	unsigned returned_count;
	struct io_job job;
	struct io_timer idle_timer;
};

void extent_supply_init(struct extent_supply *s, struct io *io);
/* Call it only when the supply is idle, except after a simulated crash. */
void extent_supply_deinit(struct extent_supply *s);
static inline bool extent_supply_is_idle(const struct extent_supply *s) { return s->ordered_count == 0; }
/* Returns a zeroed extent. s NULL: the caller is not the loop, and can wait. */
void *extent_supply_take(struct extent_supply *s) __attribute__((returns_nonnull));
/* Takes any extent back, or NULL. s NULL: frees it. */
void extent_supply_return(struct extent_supply *s, void *extent);

#endif

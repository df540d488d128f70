/* SPDX-License-Identifier: Apache-2.0 */
/* extent_pool — extents that a worker has prepared, so that the loop does not wait while the kernel finds and clears
 * them. It is empty until the first one is taken, and again when it was not used for a while. */
#ifndef THEBES_EXTENT_POOL_H
#define THEBES_EXTENT_POOL_H

#include "thebes/io.h"

enum { EXTENT_POOL_MAX = 4, EXTENT_POOL_IDLE_S = 10 };

struct extent_pool {
	struct io *io;                       /* borrowed */
	void *ready[EXTENT_POOL_MAX];        /* owned */
	void *ordered[EXTENT_POOL_MAX];      /* owned; the job clears them, or allocates those that are NULL */
	unsigned ready_count, ordered_count; /* ordered_count 0: no job runs */
	void *returned[EXTENT_POOL_MAX];     /* owned; the next job clears them instead of allocating others */
	unsigned returned_count;
	struct io_job job;
	struct io_timer idle_timer;
};

void extent_pool_init(struct extent_pool *p, struct io *io);
/* Call it only when the pool is idle, except after a simulated crash. */
void extent_pool_deinit(struct extent_pool *p);
static inline bool extent_pool_is_idle(const struct extent_pool *p) { return p->ordered_count == 0; }
/* Returns a zeroed extent. p NULL: the caller is not the loop, and can wait. */
void *extent_pool_get(struct extent_pool *p) __attribute__((returns_nonnull));
/* Takes any extent back, or NULL. p NULL: frees it. */
void extent_pool_put(struct extent_pool *p, void *extent);

#endif

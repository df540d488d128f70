/* SPDX-License-Identifier: Apache-2.0 */
/* child — the state of a worker that runs a driver.
 *
 *   the socket ─> reader thread ─┬─> `calls` ─> first thread ─> the driver's operations
 *                                └─> `addresses` ─> the thread in driver_resolve */
#ifndef THEBES_CONNECTOR_CHILD_H
#define THEBES_CONNECTOR_CHILD_H

#include "driver.h"
#include "frames.h"
#include "thebes/worker_child.h"

struct driver_child {
	struct driver driver;
	struct worker_child *worker; /* borrowed */
	struct connector_definition definition;
	int calls_fd;                  /* an eventfd: readable while there are calls */
	pthread_mutex_t resolve_mutex; /* one lookup at a time */
	pthread_mutex_t mutex;         /* for the next five */
	pthread_cond_t answered;
	struct list calls; /* of struct child_call */
	struct buf addresses;
	bool has_addresses;
	struct buf failure;
	enum flow_trouble trouble; /* the kind of that failure; FLOW_TROUBLE_STEP: none was noted */
	/* of the first thread */
	struct source_batch batch;
	struct buf position;
	struct buf stall; /* the reason of driver_stall in this operation */
	bool is_reading, has_moved, has_oversize, has_begun;
	struct buf unsynced; /* the positions of batches, as texts */
};

static inline struct driver_child *driver_child_of(struct driver *d)
{
	return CONTAINER_OF(d, struct driver_child, driver);
}
static inline void child_lock(pthread_mutex_t *mutex) { ASSERT(pthread_mutex_lock(mutex) == 0); }
static inline void child_unlock(pthread_mutex_t *mutex) { ASSERT(pthread_mutex_unlock(mutex) == 0); }

#endif

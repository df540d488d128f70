/* SPDX-License-Identifier: Apache-2.0 */
/* obstacle — a file that cannot be opened is not damaged, but the error of a job does not show which file it was, nor
 * what to do. So the store is searched for the first file that this process cannot use: before a start changes
 * anything, and on a worker after such an error, until the file can be opened again. */
#ifndef THEBES_LOG_OBSTACLE_H
#define THEBES_LOG_OBSTACLE_H

#include "thebes/io_access.h"
#include "thebes/log_access.h"

struct obstacle_watch {
	struct log_obstacle known; /* without a cause: none */
	bool is_suspected, is_searching;
	uint64_t search_at_ns;
	struct io_job job;
	struct log_obstacle found; /* the job's own */
};

/* Returns an error, with its cause and remedy in `why`, if a file cannot be opened. Else `why` is unchanged.
 * Blocking. */
must_check enum err obstacle_check(const struct log *l, bool only_reads, char *why, size_t why_bytes);
/* Completes the reason `why` of a start or check that has failed with `e`, if that is an obstacle. Blocking. */
void obstacle_explain(const struct log *l, bool only_reads, enum err e, char *why, size_t why_bytes);

/* Takes the result of a job, whatever it is. */
void obstacle_note(struct log *l, enum err e);
void obstacle_step(struct log *l);
void obstacle_watch_deinit(struct obstacle_watch *w);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* state_space — keeps the state store from filling the disk. LMDB never returns a page, and a commit needs new pages even
 * to delete values. This file decides, on the loop; the jobs of state_copy.c do the work.
 *
 *   most of a file is free        ──> it is written again from the other file
 *   a commit lacks room           ──> the copy is given up until a commit has succeeded
 *   the disk fills                ──> admission keeps the room for one commit
 *   the owners' state grows       ──> admission keeps the room that it will take in the files
 *   deletions wait in the journal ──> a checkpoint is requested, because nothing else may start one
 *
 * None of this applies to files, or to growth, below log_options.state_large_bytes. */
#ifndef THEBES_LOG_STATE_SPACE_H
#define THEBES_LOG_STATE_SPACE_H

#include "state/state_copy.h"

struct state_space {
	struct state_size used, copy; /* as last seen by the loop; zeroes without a copy */
	unsigned fresh_files;         /* bits by index: written since the last commit, so they cannot get smaller */
	bool lacks_room;              /* the last commit failed for lack of space */
	bool lacks_copy;              /* the file of the copy was removed, and others must not take its space */
	uint64_t look_ns;             /* of the next search for deletions */
	uint64_t new_bytes;           /* growth of the owners' state since the last checkpoint began */
	uint64_t captured_bytes;      /* the growth before that, until it is committed */
};

/* Returns the job that the files need now. No worker may be using them. */
enum state_job state_space_next_job(struct log *l);
void state_space_checkpoint_begins(struct log *l);
/* Notes the result of a checkpoint's commit. */
void state_space_committed(struct log *l, enum err e);
/* Returns the free space that the state store needs for its next commit, for a spool, and for a missing copy. */
uint64_t state_space_kept_bytes(const struct log *l);
/* Returns the space that the files will take for the growth that is not committed yet. */
uint64_t state_space_growth_bytes(const struct log *l);
/* Returns true if the copy was given up for a commit that has not succeeded yet. */
bool state_space_awaits_commit(const struct log *l);
/* Requests a checkpoint, every few seconds at most, if it may make the state smaller. Called while none is due. */
void state_space_request_checkpoint(struct log *l);

#endif

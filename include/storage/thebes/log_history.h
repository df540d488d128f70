/* SPDX-License-Identifier: Apache-2.0 */
/* log_history — what the log does for a store that may be of another history than its cluster (S31). Part of the log
 * module. */
#ifndef THEBES_LOG_HISTORY_H
#define THEBES_LOG_HISTORY_H

#include "thebes/log.h"

#define LOG_SET_ASIDE_FOLDER "set-aside" /* in the store's directory */
#define LOG_SET_ASIDE_SUFFIX ".jsonl"    /* of a complete file */

/* Adds the group's commit index to the journal, so that it is durable no later than the records behind it. The group must not
 * be in doubt. Errors of log_admit. */
must_check enum err log_record_commit(struct log_group *g);
/* Returns true if a group with this id can be created. After a deletion a start must first be unable to find any record or
 * file of the old group; the call requests the checkpoints for that. */
bool log_prepare_group_id(struct log *l, uint64_t id);

/* Runs a job on files in the store's directory. The log does not close before the job's `done` has called
 * log_file_job_done. */
void log_file_job(struct log *l, struct io_job *job);
void log_file_job_done(struct log *l);

/* Returns the number of files that are set aside. Blocks. */
unsigned log_set_aside_count(struct io *io, const char *dir);
/* Passes the content of these files to `each`, in pieces. A server may use the store. `key` may be NULL. Blocks. ERR_DENIED:
 * the store is encrypted, and this is not its key. */
must_check enum err log_set_aside_read(
	struct io *io, const char *dir, const char *key, void (*each)(void *arg, struct slice bytes), void *arg);

#endif

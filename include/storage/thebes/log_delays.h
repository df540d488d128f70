/* SPDX-License-Identifier: Apache-2.0 */
/* log_delays — the slow blocks of the journal, and the background work that ran meanwhile. Part of the log module. Loop
 * thread only. */
#ifndef THEBES_LOG_DELAYS_H
#define THEBES_LOG_DELAYS_H

#include "thebes/base.h"

struct log;

/* X(name, name in JSON, text for operators) */
#define LOG_WORK_KINDS(X)                                                                                              \
	X(NONE, "none", "no background job")                                                                           \
	X(CHECKPOINT, "checkpoint", "a checkpoint")                                                                    \
	X(TREE_SYNC, "file_system_sync", "a sync of the whole file system")                                            \
	X(STATE, "state_commit", "a commit of the state store")                                                        \
	X(COMPACTION, "compaction", "a compaction")                                                                    \
	X(INSTALL, "replica_copy", "the copying of a replica")                                                         \
	X(ZEROING, "zeroing", "the zeroing of a journal file")                                                         \
	X(UNLINKING, "deletion", "the deletion of files")                                                              \
	X(SCRUB, "scrub", "the scrub")

enum log_work {
#define LOG_WORK_NAME(name, json, text) LOG_WORK_##name,
	LOG_WORK_KINDS(LOG_WORK_NAME)
#undef LOG_WORK_NAME
		LOG_WORK_END
};
const char *log_work_name(enum log_work work);
const char *log_work_text(enum log_work work);

enum { LOG_DELAY_MINUTES = 10 };
/* The slow blocks of the last LOG_DELAY_MINUTES. */
struct log_delays {
	uint64_t count, longest_ns;
	uint64_t work_ns[LOG_WORK_END]; /* their durations, by the work that ran during most of each */
	enum log_work main_work;        /* the one with the highest sum */
	unsigned slow_minutes;          /* minutes of which slow blocks took at least a hundredth */
};
struct log_delays log_delays(const struct log *l);

#endif

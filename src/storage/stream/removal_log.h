/* SPDX-License-Identifier: Apache-2.0 */
/* removal_log — what a stream has removed lately, for the copies in other regions. It is neither stored nor replicated, and
 * is kept only while a copy reads it. Removals are numbered; a reader that has missed some compares whole sets instead. */
#ifndef THEBES_STREAM_REMOVAL_LOG_H
#define THEBES_STREAM_REMOVAL_LOG_H

#include "thebes/stream/frozen.h"

/* Zeroed: nothing is recorded. */
struct removal_log {
	struct buf older, newer; /* u8 set | u64 member, for each */
	uint64_t next;           /* the number of the next removal */
	uint64_t newer_since_ns;
	int64_t read_wall_ns;
	bool is_recording, is_read; /* is_read: since `newer` began */
};
void removal_log_deinit(struct removal_log *r);
/* `time_ns` is that of the stream's state. */
void removal_log_record(struct removal_log *r, enum copy_set set, uint64_t member, int64_t time_ns);
static inline void removal_log_note(struct removal_log *r, enum copy_set set, uint64_t member, int64_t time_ns)
{
	if (r->is_recording) removal_log_record(r, set, member, time_ns);
}
void removal_log_note_freed(struct removal_log *r, uint64_t seq, int64_t time_ns); /* thebes/stream/cancel.h */

#endif

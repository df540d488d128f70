/* SPDX-License-Identifier: Apache-2.0 */
/* The memory of a stream's state, and whether it may grow (docs/internals/memory.md). */
#ifndef THEBES_STREAM_MEMORY_H
#define THEBES_STREAM_MEMORY_H

#include "thebes/js_error.h"
#include "thebes/raft_memory.h"
#include "thebes/stream.h"

/* Estimates for the replica on this node, in bytes. Each replica needs as much. */
struct stream_memory {
	uint64_t subjects; /* with the index of sequences */
	uint64_t duplicates;
	uint64_t dead_letters;
	uint64_t consumers; /* without their pending messages, which the memory budget limits */
	uint64_t timers;    /* delayed messages, schedules and times to live */
	uint64_t jobs;      /* ids and finished jobs */
};
struct stream_memory stream_memory(const struct stream *s);
uint64_t stream_memory_bytes(const struct stream *s); /* their sum */
/* Estimates the stream's content of the state store. It includes pending messages, whose memory their account has. */
uint64_t stream_state_bytes(const struct stream *s);
/* Returns true while the replica has freed its state for that of a snapshot. It then looks empty. */
bool stream_is_unloaded(const struct stream *s);

/* Returns true if the voters have memory for enlarging an index that takes `index_bytes`; pass 0 for a write that enlarges
 * none. Otherwise sets *e, unless it is NULL. */
bool stream_index_may_grow(const struct stream *s, uint64_t index_bytes, struct js_error *e);
/* The same for the stream's own state. */
bool stream_may_grow(const struct stream *s, struct js_error *e);
/* The same for another consumer, or a larger one. It checks the disk space too. */
must_check bool stream_consumers_may_grow(const struct stream *s, struct js_error *e);
/* Returns true if further dead letters have to wait for memory. */
bool stream_lacks_dead_letter_memory(const struct stream *s);
/* Sets the error for a refusal, and returns false. */
bool memory_shortage_refuse(struct memory_shortage shortage, struct js_error *e);

/* Makes all replicas free a part of the message ids and payload fingerprints that have left their windows. Otherwise only
 * later writes do. */
void stream_expire_duplicates(struct stream *s);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* stream/sweeps — lets the consumer module exclude messages from a sweep before they are read. */
#ifndef THEBES_STREAM_SWEEPS_H
#define THEBES_STREAM_SWEEPS_H

#include "thebes/stream/read.h"

/* [*first, *end) begins at the first live message of a block, and ends with the block or the stream. Narrows it, so that
 * `may_remove` (stream/consumers.h) is false for all live messages outside. Returns its work in about nanoseconds. */
typedef uint64_t stream_narrow_fn(void *arg, uint64_t *first, uint64_t *end);
/* The function gets the `arg` of stream_consumers_set. Without one, a sweep reads every message. */
void stream_narrow_set(struct stream *s, stream_narrow_fn *narrow);

/* Calls `each` for the subjects in the block of a live sequence, with their numbers of live messages there, until it
 * returns false. Returns false then. */
typedef bool stream_block_subject_fn(void *arg, struct slice subject, uint32_t count);
bool stream_block_subjects(const struct stream *s, uint64_t seq, stream_block_subject_fn *each, void *arg);

#endif

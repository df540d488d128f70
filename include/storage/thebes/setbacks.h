/* SPDX-License-Identifier: Apache-2.0 */
/* setbacks — a stream cannot see that it was put back to an earlier state; only a reader that had more of it can. Readers
 * report it here, for the log, the doctor and the timeline. The list is in the memory of the reader's node. Part of the
 * station module. */
#ifndef THEBES_SETBACKS_H
#define THEBES_SETBACKS_H

#include "thebes/station.h"

enum { SETBACKS_MAX = 1024 };

enum setback_reader {
	SETBACK_FLOW,   /* the station has gone back; `other` is the flow */
	SETBACK_SOURCE, /* the station has a mirror or source; `other` is its origin */
	SETBACK_REGION, /* the station is a copy */
};

struct setback {
	enum setback_reader reader;
	struct slice other;            /* copied by setback_report */
	uint64_t shared_seq, last_seq; /* the reader had the sequences above the first, up to the second */
	uint64_t skipped_count;        /* of these: the lost history had skipped them */
	bool is_estimate;              /* the two share no epoch */
	int64_t found_ns;              /* set by setback_report */
};
static inline uint64_t setback_lost_count(const struct setback *found)
{
	return found->last_seq - found->shared_seq - found->skipped_count;
}
/* Replaces the earlier report of this reader, unless that has the same setback. Of too many, the oldest is dropped. */
void setback_report(const struct station *s, struct setback found);
/* Returns the station's next setback, borrowed until the next report; NULL at the end. Begin with *cursor 0. */
const struct setback *setback_next(const struct station *s, size_t *cursor);
/* Appends a sentence without its subject, which is the station. */
void setback_print(struct buf *b, const struct setback *found);

#endif

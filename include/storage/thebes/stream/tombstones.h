/* SPDX-License-Identifier: Apache-2.0 */
/* stream/tombstones — removes the tombstones of a stream with retention by key, when they are old and every reader has
 * passed them (docs/internals/tombstones.md). */
#ifndef THEBES_STREAM_TOMBSTONES_H
#define THEBES_STREAM_TOMBSTONES_H

#include "thebes/base.h"

struct stream;

/* Returns true if the stream has retention by key, and its tombstones get no time to live. */
bool stream_keeps_tombstones_for_readers(const struct stream *s);

struct tombstone_reader {
	uint64_t passed_seq; /* it needs no message up to this one; UINT64_MAX: there is no reader */
	uint32_t consumer_id;
	bool is_region; /* and no consumer */
};
typedef struct tombstone_reader slowest_reader_fn(void *arg);

/* Call it at the end of each turn, before stream_turn_end. `slowest` is called only within the call. */
void stream_remove_tombstones(struct stream *s, slowest_reader_fn *slowest, void *arg);
/* On any replica: returns true, and sets *out, if an old tombstone waits for a reader. */
must_check bool stream_tombstone_holder(const struct stream *s, struct tombstone_reader *out);
int64_t stream_removed_tombstone_ns(const struct stream *s); /* the time of the newest one; 0: none is known */

/* ---- regions. `tenure` identifies the account's time as a primary; positions of another one do not count ---- */

/* On the leader: stores how far the region with this id has read, at most once a second while that rises. */
void stream_note_region_reader(struct stream *s, uint64_t side, uint64_t tenure, uint64_t passed_seq);
struct tombstone_reader stream_slowest_region(const struct stream *s, uint64_t tenure);

#endif

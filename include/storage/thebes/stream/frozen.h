/* SPDX-License-Identifier: Apache-2.0 */
/* stream/frozen — a stream that a region has made read-only (docs/internals/regions.md). It has no limits, takes no
 * publishes, and fires no schedules. These functions read and write the state that stream/restore.h does not cover. */
#ifndef THEBES_STREAM_FROZEN_H
#define THEBES_STREAM_FROZEN_H

#include "thebes/dead_letters.h"
#include "thebes/origins.h"

/* Sets of numbers from which a stream only removes: sequences, and ids of dead letters. */
enum copy_set { SET_LIVE, SET_DELAYED, SET_LETTERS, SET_COUNT };

/* Lets the stream record its removals for a while, and returns the number of the next one. */
uint64_t stream_removals_watch(struct stream *s);
/* Appends, as u64, the recorded members of the set that were removed from this number on. The first message of the stream,
 * and messages that a purge removes in whole blocks, are not recorded. */
void stream_removals_append(struct buf *members, const struct stream *s, enum copy_set set, uint64_t from);

/* An entry of the duplicate window. */
struct remembered_id {
	uint64_t seq;
	int64_t time_ns;
	struct fingerprint fingerprint;
};
/* Finds the applied entry with the lowest sequence from `from` on. */
must_check bool stream_next_remembered_id(const struct stream *s, uint64_t from, struct remembered_id *out);
/* Does stream_restore_msg for a message of which only the id is left. Call it inside stream_entry_begin. */
must_check enum err stream_restore_id(struct stream *s, uint64_t *last_seq, const struct remembered_id *id);

/* Appends a message to a list for stream_restore_drop. */
void stream_drop_add(struct buf *list, const struct stream *s, const struct stream_msg *m);
struct slice stream_drop_cut(
	struct slice *list, size_t bytes); /* takes whole messages of about this size from its front */
/* Removes the listed messages, and the whole blocks below the sequence `end`, which is at most the last one. */
must_check enum err stream_restore_drop(struct stream *s, uint64_t end, struct slice list);
/* Sets the position of an origin, whatever it was. Generation 0 removes it. */
must_check enum err stream_restore_origin(
	struct stream *s, struct origin origin, struct origin_position at, const struct origin_note *note);

/* Returns `u64 first, u64 last` for ranges of sequences that were given up as lost. Borrowed until the stream changes. */
struct slice stream_lost_ranges(const struct stream *s);

uint64_t stream_live_count_after(const struct stream *s, uint64_t seq);
/* These return the lowest sequence or id from `from` on; 0: none. */
uint64_t stream_next_live(const struct stream *s, uint64_t from);
uint64_t stream_next_delayed(const struct stream *s, uint64_t from);
uint64_t dead_letters_next_id(const struct dead_letters *d, uint64_t from); /* of those that are not local */

/* Returns the dead letter with the lowest order above *order, which it advances; NULL if there is none. Each failure and
 * each resend gives a dead letter the next order. */
const struct dead_letter *dead_letters_next_changed(const struct dead_letters *d, uint64_t *order);
bool dead_letters_have(const struct dead_letters *d, const struct dead_letter *l, uint64_t order); /* an equal one */
/* Adds the dead letter, and removes those with its id, its order, or its group and message. */
must_check enum err dead_letters_replace(struct stream *s, const struct dead_letter *l, uint64_t order);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* stream/epochs — a stream that is put back to an earlier state gives its old sequences to new messages, so a sequence alone
 * does not name a message. An epoch is a range of sequences that one leader has assigned. Two lists that have the same
 * epoch at a sequence have the same messages up to it (docs/internals/epochs.md). */
#ifndef THEBES_STREAM_EPOCHS_H
#define THEBES_STREAM_EPOCHS_H

#include "thebes/base.h"

enum { EPOCHS_MAX = 16 };

struct epoch {
	uint64_t id; /* random, and never 0. It is odd, except for skipped sequences (thebes/stream/skips.h) */
	uint64_t first_seq;
	int64_t began_ns;
};

/* The history of a stream, or the part of it that a reader has. It has no padding, and unused entries are zero. */
struct epochs {
	uint64_t last_seq;
	int64_t last_ns; /* the stored time of the last message; 0: not known */
	uint64_t count;
	struct epoch at[EPOCHS_MAX]; /* the newest ones, by rising sequence */
};

/* ---- pure functions ---- */

static inline uint64_t epoch_id_of_skip(uint64_t random) { return (random & ~(uint64_t)1) | 4; }
static inline bool epoch_is_skip(const struct epoch *e) { return e->id % 2 == 0; }
uint64_t epochs_count_skipped(const struct epochs *e, uint64_t first, uint64_t last); /* of these sequences */

struct epochs_match {
	/* The last sequence that both histories share. Without a proof it is an upper bound, from the times. */
	uint64_t shared_seq;
	bool is_proven;    /* they have an epoch in common */
	bool has_diverged; /* both go on behind shared_seq. Otherwise one is at most shorter than the other */
};
struct epochs_match epochs_compare(const struct epochs *a, const struct epochs *b);
const struct epoch *epochs_find(const struct epochs *e, uint64_t seq); /* NULL: the list does not cover the sequence */
/* Returns the first sequence of the first epoch that began after the time; without one, the sequence after the last. */
uint64_t epochs_first_seq_after(const struct epochs *e, int64_t time_ns);

/* A cursor has no room for a list. So it has a stamp beside each position: the millisecond in which the epoch of the
 * preceding sequence began, or 0. A position is the place before the message with that sequence. */
uint64_t epochs_stamp_of(const struct epochs *e, uint64_t position);
/* Returns the position, or an earlier one from which on the reader has had the messages of another history. */
uint64_t epochs_check_position(const struct epochs *e, uint64_t position, uint64_t stamp);

/* Appends the epoch, unless it is the newest one. Drops those that it leaves no sequence, and the oldest of too many. */
void epochs_add(struct epochs *e, struct epoch next);
void epochs_cut(struct epochs *e, uint64_t last_seq); /* sets the end, and drops the epochs that begin later */
static inline uint64_t epochs_newest_id(const struct epochs *e) { return e->count ? e->at[e->count - 1].id : 0; }
bool epochs_have_same_list(const struct epochs *a, const struct epochs *b); /* whatever their ends are */

/* u8 count | u64 last sequence | i64 last time | for each epoch: u64 id | u64 first sequence | i64 time */
enum { EPOCH_BYTES = 24, EPOCHS_HEAD_BYTES = 17, EPOCHS_BYTES_MAX = EPOCHS_HEAD_BYTES + EPOCHS_MAX * EPOCH_BYTES };
void epochs_encode(struct buf *b, const struct epochs *e);
/* Takes a list from the front of untrusted bytes. Leaves *out zeroed if it is invalid. */
must_check bool epochs_take(struct slice *in, struct epochs *out);
/* The same bytes in base64, for headers and JSON. */
void epochs_print(struct buf *b, const struct epochs *e);
must_check bool epochs_parse(struct slice text, struct epochs *out);
struct json_t;
void epochs_put(struct buf *b, const char *key, const struct epochs *e); /* as a member */
must_check bool epochs_get(
	const struct json_t *object, const char *key, struct epochs *out); /* a missing one is empty */

/* ---- of a stream ---- */

struct stream;
void stream_epochs(const struct stream *s, struct epochs *out); /* as applied */
uint64_t stream_epoch_id(const struct stream *s);               /* the newest applied one; 0: none */
/* For a stream that copies the sequences of another: records in the entry of stream_entry_begin that those which it adds,
 * up to `last_seq`, belong to these epochs. */
void stream_copy_epochs(struct stream *s, const struct epochs *of_origin, uint64_t last_seq);
#define EPOCHS_STATE_KEY "thebes_epochs" /* in the state of a backup */
/* Proposes the epochs of a backup that ends at `last_seq`, after its messages. Errors as of stream_entry_begin. */
must_check enum err stream_restore_epochs(struct stream *s, const struct epochs *saved, uint64_t last_seq);

#endif

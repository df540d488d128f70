/* SPDX-License-Identifier: Apache-2.0 */
/* stream/skips — a stream that was put back would give the sequences of its lost messages to new ones, and a client that
 * knows only a sequence would wait for them to pass. So on the operator's word the stream skips sequences. They have an
 * epoch of their own, and never count as messages that were removed (docs/internals/epochs.md). */
#ifndef THEBES_STREAM_SKIPS_H
#define THEBES_STREAM_SKIPS_H

#include "thebes/stream/epochs.h"
#include "thebes/stream/propose.h"
#include "thebes/stream/state.h"

/* A count of sequences to skip is 0 to SKIP_COUNT_MAX, or SKIP_BY_AGE. */
#define SKIP_COUNT_MAX 1000000000000000
enum { SKIP_BY_AGE = -1 };
static inline bool skip_count_is_valid(int64_t count) { return count >= SKIP_BY_AGE && count <= SKIP_COUNT_MAX; }

/* ---- the label of a put-back ---- */

/* The leader of each stream with a lower group skips sequences once for the label, and serves only after that. */
struct put_back {
	uint64_t label; /* a hash of the operator's text; 0: none */
	int64_t skip_count;
	uint64_t next_group;
};
void stream_on_put_back(struct stream *s); /* stream_options.put_back has changed */
/* Returns the last label that the stream has recorded; 0: none. */
uint64_t stream_put_back_label(const struct stream *s);

/* ---- skips without a label ---- */

/* Returns false for a stream that has the sequences of another one, or takes no messages. */
bool stream_config_can_skip(const struct stream_config *c);
/* For a stream that is being restored, and whose saved state is from `saved_ns`. ERR_NOT_LEADER. */
must_check enum err stream_restore_skip_ahead(struct stream *s, int64_t count, int64_t saved_ns, struct stream_req *r);
/* The next recovery of this replica (group_recover_alone) skips sequences, in the state that it installs. */
void stream_skip_in_recovery(struct stream *s, int64_t count);

/* ---- skipped sequences, as applied ---- */

uint64_t stream_skipped_in(const struct stream *s, uint64_t first, uint64_t last);
/* Returns the first skipped range that ends at `seq` or later; zeroes: none. */
struct stream_range stream_next_skip(const struct stream *s, uint64_t seq);
/* Returns the highest sequence up to `seq` that was not skipped. */
uint64_t stream_last_unskipped(const struct stream *s, uint64_t seq);

#define SKIPS_STATE_KEY "skipped" /* in the state of STREAM.INFO and of a backup: pairs of first and last sequence */
void stream_put_skips(struct buf *b, const struct stream *s); /* as that member, if there are any */
/* For readers of such a state: the number of all skipped sequences, and the sequence that is `count` before the last one if
 * those are left out (0: none). */
uint64_t state_json_skipped_count(const struct json_t *state);
uint64_t state_json_seq_before_last(const struct json_t *state, uint64_t count);
/* Proposes those of a backup's state. ERR_CORRUPT, and the errors of stream_entry_begin. */
must_check enum err stream_restore_skips(struct stream *s, const struct json_t *state);
/* For a copy: records in the entry of stream_entry_begin which sequences up to `last_seq` its origin has skipped. */
void stream_copy_skips(struct stream *s, const struct epochs *of_origin, uint64_t last_seq);

#endif

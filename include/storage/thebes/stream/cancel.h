/* SPDX-License-Identifier: Apache-2.0 */
/* stream/cancel — removes a job, and lets its id be used again (docs/internals/schedules.md#cancelling). A sequence is
 * *freed* if its entries in the duplicate windows no longer make a message a duplicate. */
#ifndef THEBES_STREAM_CANCEL_H
#define THEBES_STREAM_CANCEL_H

#include "thebes/stream/read.h"

/* ---- the leader; errors and r as with stream_propose_msg ---- */

/* Returns the sequence of the job with this id that was stored or became due last, within the duplicate window; 0: none. */
uint64_t stream_find_job(const struct stream *s, struct slice id);
/* Removes the message, its delay and its resent dead letters. With `frees`, also removes its other dead letters, and
 * frees its sequence. */
must_check enum err stream_cancel_job(struct stream *s, const struct stream_msg *m, bool frees, struct stream_req *r);
/* Removes a delayed message, or the schedule with this subject, and frees its sequence. */
must_check enum err stream_cancel_schedule(struct stream *s, uint64_t seq, struct slice subject, struct stream_req *r);
/* Begins the entry of a job and of the removal of the job that it replaces, until stream_entry_end. ERR_TOO_LARGE, ERR_FULL,
 * ERR_NO_SPACE, ERR_NOT_LEADER. */
must_check enum err stream_replacement_begin(struct stream *s, const struct stream_publish *m, size_t old_subject_n);
/* Adds that removal, which frees nothing. The old job may be in flight. `subject` is empty if it is delayed. */
void stream_remove_replaced(struct stream *s, uint64_t seq, uint64_t bytes, struct slice subject, struct stream_req *r);
/* Returns true if a record in flight stores, fires or cancels the message. */
bool stream_job_is_changing(const struct stream *s, uint64_t seq);
/* Returns true if an earlier leader, or the origin of a backup or copy, has stored the message. It may then have had a
 * delivery of which no record exists. */
bool stream_job_is_inherited(const struct stream *s, uint64_t seq);

/* ---- regions ---- */

/* Appends the freed sequences from `first` to `last`, as u64. */
void stream_freed_append(struct buf *seqs, const struct stream *s, uint64_t first, uint64_t last);
/* Appends those that were freed from this number of stream_removals_watch on. Returns false, and appends nothing, if the
 * stream has not recorded all of them. */
must_check bool stream_freed_append_recent(struct buf *seqs, const struct stream *s, uint64_t number);
/* Returns true if the sequence is not freed, and a duplicate window reaches back to it. */
bool stream_can_free(const struct stream *s, uint64_t seq);
enum { STREAM_FREED_SEQ_BYTES = 16 }; /* of each sequence in a record, at most */
must_check enum err stream_restore_freed(struct stream *s, const uint64_t *seqs, size_t count);

#endif

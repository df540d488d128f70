/* SPDX-License-Identifier: Apache-2.0 */
/* stream/restore — restores a backup into an empty stream, before clients see it. */
#ifndef THEBES_STREAM_RESTORE_H
#define THEBES_STREAM_RESTORE_H

#include "thebes/stream/propose.h"

/* Stores a message with the sequence and time that it had. Skips the sequences between the last one and its own.
 * *last_seq is the stream's last sequence as the caller knows it; the call updates it. r (may be NULL) completes as with stream_propose_msg. ERR_INVALID: the
 * sequence does not follow. ERR_NO_SPACE and ERR_CLOSED: the log refused an earlier message, so the restore has failed.
 * ERR_FULL: try again when earlier messages are applied. */
struct stream_msg;
must_check enum err stream_restore_msg(
	struct stream *s, uint64_t *last_seq, const struct stream_msg *m, struct stream_req *r);
bool stream_time_is_restorable(int64_t ns);
/* Skips the sequences up to `to`. Errors as above. */
must_check enum err stream_restore_skip(struct stream *s, uint64_t *last_seq, uint64_t to, struct stream_req *r);
struct stream_removed {
	uint64_t first, last; /* sequences */
};
/* Removes the messages in these ranges, which rise, do not overlap, and are borrowed until r is done. */
void stream_restore_remove(struct stream *s, const struct stream_removed *ranges, size_t count, struct stream_req *r);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* stream/outdated_letters — with retention by key and in a bucket, a dead letter is outdated once its message has left
 * the stream. Its key may have changed since, so a group must not get it behind that change. dead_letters_resend and
 * the job skip such dead letters. */
#ifndef THEBES_STREAM_OUTDATED_LETTERS_H
#define THEBES_STREAM_OUTDATED_LETTERS_H

#include "thebes/dead_letters.h"

#define OUTDATED_LETTER_TEXT                                                                                           \
	"it is no longer the current value of its key; to deliver it anyway, resend it by its id with --overwrite"

bool dead_letter_is_outdated(const struct stream *s, uint64_t seq);
/* Like dead_letters_resend, also if the dead letter is outdated. */
must_check enum err dead_letter_resend_outdated(struct stream *s, uint64_t id, struct stream_req *r);

#endif

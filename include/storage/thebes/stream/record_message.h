/* SPDX-License-Identifier: Apache-2.0 */
/* record_message — the message in a record of a stream's log, for a reader without the stream's state. Part of the stream
 * module. */
#ifndef THEBES_STREAM_RECORD_MESSAGE_H
#define THEBES_STREAM_RECORD_MESSAGE_H

#include "thebes/record.h"

/* Appends the original payload. Returns false if the record has no message, or an erased or damaged one. */
must_check bool record_message_payload(const struct record *r, struct buf *out);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* stale_acks — the answer to a double ack of a message that the stream has lost (docs/internals/epochs.md). Clients take any
 * status but 503 for a confirmation, so only the text tells it from an ack that could not be stored. */
#ifndef THEBES_STALE_ACKS_H
#define THEBES_STALE_ACKS_H

#include "thebes/wire.h"

#define STALE_ACK_TEXT "Message Of A Lost History"

static inline bool answer_is_of_stale_ack(struct slice header)
{
	struct slice text = SLICE_NULL;
	return header.n && header_status(header, &text) == 503 && slice_eq(text, SLICE(STALE_ACK_TEXT));
}

#endif

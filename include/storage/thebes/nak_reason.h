/* SPDX-License-Identifier: Apache-2.0 */
/* nak_reason — how a nak or a term reports its error: in a header, or for several lines in the JSON body of a nak. Part
 * of the consumer module. */
#ifndef THEBES_NAK_REASON_H
#define THEBES_NAK_REASON_H

#include "thebes/base.h"

#define NAK_REASON_HEADER "Thebes-Reason"
/* Borrows from the header; empty: none. It keeps the line feeds that some clients write into a value. */
struct slice nak_reason_of(struct slice header);
/* Writes a header with as much of the reason as is kept, as one line, into the empty `to`; nothing without a reason. */
void nak_reason_print(struct buf *to, struct slice reason);
/* The same with its line feeds, for the stream's leader only: any other reader would take the lines for headers. */
void nak_reason_print_relayed(struct buf *to, struct slice reason);

/* Writes the line that names the exception as a field of a JSON object, unless it is the whole reason. */
void nak_reason_put_line(struct buf *object, const char *key, struct slice reason);

#define NAK_NO_DELAY UINT64_MAX /* the retry delay of the group applies */
/* Writes a nak into two empty buffers. */
void nak_print(struct buf *header, struct buf *payload, uint64_t delay_ns, struct slice reason);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* nak_reason — the header with which a nak or a term reports its error. Part of the consumer module. */
#ifndef THEBES_NAK_REASON_H
#define THEBES_NAK_REASON_H

#include "thebes/base.h"

#define NAK_REASON_HEADER "Thebes-Reason"
struct slice nak_reason_of(struct slice header); /* borrows from it; empty: none */
/* Writes a header with as much of the reason as is kept, as one line, into the empty `to`; nothing without a reason. */
void nak_reason_print(struct buf *to, struct slice reason);

#endif

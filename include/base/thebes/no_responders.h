/* SPDX-License-Identifier: Apache-2.0 */
/* no_responders — the status that answers a request without a receiver. Part of the module wire. */
#ifndef THEBES_NO_RESPONDERS_H
#define THEBES_NO_RESPONDERS_H

#include "thebes/wire.h"

/* Fills the empty `header`, and returns it. The status names the request's subject, unless that is empty or the request
 * came through an import, whose requester must not learn the subject in the exporter's account. */
static inline struct slice no_responders_print(struct buf *header, struct slice subject, struct slice reply)
{
	header_start(header, 503, nullptr);
	if (subject.n && !slice_has_prefix(reply, SLICE("_R_.")))
		(void)header_append(header, SLICE("Nats-Subject"), subject);
	return buf_slice(header);
}

#endif

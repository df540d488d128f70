/* SPDX-License-Identifier: Apache-2.0 */
/* ack_path — an ack names only a stream and a consumer, so it also reaches their namesakes in other domains and
 * accounts. Its path shows a consumer whether it has to prove that the ack is its own (docs/internals/acks.md). */
#ifndef THEBES_ACK_PATH_H
#define THEBES_ACK_PATH_H

#include "thebes/consumer.h"

/* The relay sends these values. Until level 11, a node of 0.7.0 may send 0. */
enum ack_path : uint8_t {
	ACK_PATH_LOCAL,
	ACK_PATH_BESIDE_LINKS, /* local, but its sender may have got the delivery over a link that is closed now */
	ACK_PATH_CROSSED,      /* over a leaf connection or an import, whose other side may have sent more copies */
};

/* Everything is borrowed for the call. */
struct consumer_ack {
	struct slice tokens, payload, reply; /* as for consumers_ack */
	/* May have a reason (thebes/nak_reason.h), or ask for a check of the lease (thebes/lease_header.h). */
	struct slice header;
	struct sink *from;
	enum ack_path path;
};

/* As consumers_ack. */
bool consumers_receive_ack(struct consumers *consumers, struct slice consumer, const struct consumer_ack *sent);

#endif

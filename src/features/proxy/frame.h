/* SPDX-License-Identifier: Apache-2.0 */
/* frame — the data between a node without JetStream and one with it, as bytes. Pure functions; little-endian.
 *
 *   0 u8 PEER_PROXY   1 u8 op   2 u8 flags   3 u8 code   4 u64 number   12 u32 for the size of each text   then the texts,
 *   and the payload */
#ifndef THEBES_PROXY_FRAME_H
#define THEBES_PROXY_FRAME_H

#include "thebes/base.h"

enum proxy_op {
	PROXY_PING = 1, /* the sender has no JetStream; `number` rises */
	PROXY_PONG,     /* `number`: of the PING; `code`: enum proxy_readiness */
	PROXY_OFFER,    /* a stream or the API of `account` has subscribed to `pattern` */
	PROXY_WITHDRAW, /* the last of them has unsubscribed */
	PROXY_MESSAGE, /* `code`: enum msg_audience of the reply; `number`: auth_session_digest, with PROXY_NAMES_USER */
};

enum proxy_flag {
	PROXY_HAS_SENDER = 1,           /* msg.from is set */
	PROXY_HAS_SESSION = 2,          /* the sender has a session, and so limited rights */
	PROXY_NAMES_USER = 4,           /* `user` is its name, which may be empty */
	PROXY_NAMES_GRANT = 8,          /* with PROXY_NAMES_USER: `user` is its grant instead */
	PROXY_MANAGES_USERS = 16,       /* sink_ops.manages_users */
	PROXY_HAS_OTHER_RECEIVERS = 32, /* so it must not get "no responders" */
	PROXY_FROM_LEAF = 64,
	PROXY_BY_SERVICE = 128,
};

struct proxy_frame {
	enum proxy_op op;
	uint8_t flags, code;
	uint64_t number;
	struct slice account;
	struct slice pattern; /* of a message: the offer that it has matched; empty for a private request */
	struct slice subject, reply, user, actor, header, payload;
};

/* Appends everything but the payload, which must follow it. */
void proxy_frame_append(struct buf *to, const struct proxy_frame *f);
/* The slices of *f are borrowed from `in`. */
must_check bool proxy_frame_decode(struct slice in, struct proxy_frame *f);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* protocol — the messages between two nodes as bytes. Pure functions.
 *
 *   acceptor ──"INFO {…}\r\n"──> dialer      the greeting of every NATS port, so that a client that connects by mistake
 *                                            goes on and can be told so
 *   acceptor <──preamble, HELLO── dialer     TLS, if configured, starts before the preamble
 *   acceptor ──HELLO or REFUSE──> dialer     then frames in both directions
 *
 *   frame:   0 u32 crc over 4..   4 u32 bytes of the body   8 u8 kind   9 u8 version   10 u16 zero   12 body
 *
 * Little-endian. A text in a body is a u16 with its length and the bytes. The preamble begins with a zero byte, which
 * no operation of a client and no TLS record does. Decoding checks everything that depends on the bytes alone. */
#ifndef THEBES_CLUSTER_PROTOCOL_H
#define THEBES_CLUSTER_PROTOCOL_H

#include "thebes/base.h"
#include "thebes/cluster_affiliation.h"
#include "thebes/cluster_contact.h"
#include "thebes/router.h"

enum {
	PROTOCOL_VERSION = CLUSTER_PROTOCOL_VERSION,
	FRAME_HEADER_BYTES = 12,
	FRAME_BODY_BYTES_MAX = INT32_MAX,
	HELLO_BODY_BYTES_MAX = 16 * 1024, /* for frames before the route is open */
	PREAMBLE_BYTES = 4,
	NODE_ID_BYTES_MAX = 64,
	LINKS_MAX = 64,         /* nodes in a ROUTE_LINKS */
	LOGGED_BYTES_MAX = 256, /* of a subject */
};
#define PROTOCOL_PREAMBLE ((struct slice) { (const uint8_t *)"\0TRT", PREAMBLE_BYTES })

enum route_frame_kind {
	ROUTE_HELLO = 1,
	ROUTE_REFUSE, /* the sender closes the connection */
	ROUTE_PING,   /* its body is a byte of enum route_feature; the first one follows HELLO */
	ROUTE_PONG,
	ROUTE_NODE,      /* the address of another node */
	ROUTE_LAME_DUCK, /* the sender will shut down: clients should not connect to it */
	ROUTE_INTEREST,
	ROUTE_MESSAGE,
	ROUTE_DATA,        /* of the owner, see cluster_send */
	ROUTE_LINKS,       /* the nodes that the sender reaches directly */
	ROUTE_BRIDGE,      /* part of a route between two nodes that a third one carries */
	ROUTE_WEBSOCKET,   /* a route_node: the sender's address for WebSocket clients; its host may be a wildcard */
	ROUTE_OCSP,        /* before HELLO, only with stapling: an OCSP response about a certificate of the sender */
	ROUTE_AFFILIATION, /* before HELLO, and when it changes: the cluster to which the sender belongs */
	ROUTE_USED,        /* a route_credit: how much data of a window the sender has sent so far */
	ROUTE_CREDIT,      /* a route_credit: how much data of a window the receiver may send in all */
	ROUTE_FRAME_KIND_END,
};

/* What the sender of a PING understands. Until level 11, a node of 0.7.0 may send an empty body: no feature. */
enum route_feature : uint8_t {
	ROUTE_TAKES_REDIRECTS = 1, /* route_message.redirect_count */
};

/* ---- frames ---- */

struct route_frame {
	enum route_frame_kind kind;
	struct slice body; /* borrowed from the input */
	size_t bytes;      /* of the whole frame; also set for FRAME_INCOMPLETE if the header is there, else 0 */
};
enum frame_result { FRAME_COMPLETE, FRAME_INCOMPLETE, FRAME_DAMAGED, FRAME_TOO_LARGE, FRAME_UNKNOWN };
enum frame_result route_frame_parse(struct slice in, size_t body_bytes_max, struct route_frame *out);
static inline enum route_frame_kind route_frame_kind_of(struct slice frame)
{
	return (enum route_frame_kind)frame.p[8];
}
/* Writes the header of a frame whose body is the concatenation of `parts`. */
void route_frame_header(
	uint8_t to[FRAME_HEADER_BYTES], enum route_frame_kind kind, const struct slice *parts, unsigned count);

/* ---- bodies: each _append adds a body to `to`, each _decode returns false for a malformed one ---- */

enum { ROUTE_WINDOW_COUNT = 64 };                     /* streams share windows beyond that */
enum { ROUTE_HOLD_COUNT = 256 - ROUTE_WINDOW_COUNT }; /* the further windows of a CREDIT, see holds.c */
#define ROUTE_CREDIT_BYTES_MAX ((uint64_t)1 << 62)
struct route_credit {
	uint8_t window;
	uint64_t bytes; /* since the route opened */
};
void route_credit_append(struct buf *to, const struct route_credit *c);
must_check bool route_credit_decode(struct slice body, struct route_credit *c);

/* The first message of each side. */
struct route_hello {
	uint16_t version, version_oldest; /* set by route_hello_append */
	uint16_t channel;
	struct slice cluster, node_id, node_name;
	struct slice user, password; /* empty: none */
	/* Where other nodes and clients can connect; an empty host means the address of this connection. */
	struct slice host, client_host;
	uint16_t port;
	uint16_t client_port; /* 0: clients are not told */
};
void route_hello_append(struct buf *to, const struct route_hello *h);
/* Decodes only the versions if the sender speaks only later ones: then *is_compatible is false. */
must_check bool route_hello_decode(struct slice body, struct route_hello *h, bool *is_compatible);

enum refusal {
	REFUSED_OTHER = 1,
	REFUSED_DUPLICATE, /* the nodes are connected already */
	REFUSED_FOREIGN,   /* they belong to different clusters */
};
struct route_refuse {
	enum refusal why;
	struct slice text;
};
void route_refuse_append(struct buf *to, const struct route_refuse *r);
must_check bool route_refuse_decode(struct slice body, struct route_refuse *r);

/*   0 u8 kind   1 id */
enum { AFFILIATION_BYTES = 1 + CLUSTER_ID_BYTES };
struct slice route_affiliation_encode(uint8_t to[AFFILIATION_BYTES], const struct affiliation *a);
must_check bool route_affiliation_decode(struct slice body, struct affiliation *a);

struct route_node {
	struct slice node_id, host;
	uint16_t port;
};
void route_node_append(struct buf *to, const struct route_node *n);
must_check bool route_node_decode(struct slice body, struct route_node *n);

/* A change of the sender's local subscriptions, see struct interest_watch. */
struct route_interest {
	uint32_t count;                       /* 0: no interest any more */
	struct slice account, subject, queue; /* queue empty: plain subscriptions */
	enum sub_leaf leaf;                   /* as the receiver sees it: SUB_NO_LEAF, SUB_PEER_SPOKE or SUB_PEER_HUB */
	struct sink_leaf source;              /* unless SUB_NO_LEAF */
	struct slice guards;                  /* see router_guards_print; may be empty */
	struct slice key; /* set by route_interest_decode: identifies all but `count` and `guards` */
};
void route_interest_append(struct buf *to, const struct route_interest *i);
must_check bool route_interest_decode(struct slice body, struct route_interest *i);

struct route_message {
	struct slice account, subject, to, reply, header, payload; /* see struct msg */
	const struct slice *queues;
	size_t queue_count;
	enum msg_audience audience;
	uint8_t redirect_count;
	struct slice leaf_cluster;  /* it came over a leaf connection from this cluster; empty: not known */
	bool is_for_hub;            /* MSG_TO_HUB */
	struct slice trace_account; /* gets the report of the message's trace; empty: it is not traced */
};
/* Appends the body without header and payload, which must follow it. */
void route_message_append(struct buf *to, const struct route_message *m);
/* `queues` gets the array for m->queues. */
must_check bool route_message_decode(struct slice body, struct route_message *m, struct buf *queues);

/* The body of ROUTE_LINKS is a sequence of node ids. */
void route_link_append(struct buf *to, struct slice node_id);
must_check bool route_links_decode(struct slice body, struct slice node_ids[LINKS_MAX], size_t *count);

/*   0 u8 op   1 u8 is_forwarded   2 u8 kind   3 u64 session   11 u64 offset   19 text node id, then the inner body */
enum bridge_op {
	BRIDGE_FRAME = 1, /* `offset` counts the bytes of the session's earlier frames in this direction */
	BRIDGE_RECEIVED,  /* the sender has received everything before `offset` */
	BRIDGE_CLOSE,
	BRIDGE_OPEN, /* the first BRIDGE_FRAME of the side that chose the session */
};
enum { BRIDGE_HEAD_BYTES_MAX = 21 + NODE_ID_BYTES_MAX };
struct route_bridge {
	enum bridge_op op;
	bool is_forwarded;    /* false: on the way to the carrier; true: from the carrier */
	struct slice node_id; /* the receiver on the way to the carrier, then the sender */
	uint64_t session, offset;
	enum route_frame_kind kind; /* with `body`, for a frame, else 0; never ROUTE_BRIDGE */
	struct slice body;
};
/* Writes everything but b->body, which must follow it. Returns the written bytes. */
struct slice route_bridge_encode(uint8_t to[BRIDGE_HEAD_BYTES_MAX], const struct route_bridge *b);
must_check bool route_bridge_decode(struct slice body, struct route_bridge *b);

#endif

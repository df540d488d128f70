/* SPDX-License-Identifier: Apache-2.0 */
/* msg_trace — reports the path of a message that has the header Nats-Trace-Dest (ADR-41). Each server that the message
 * passes publishes one report to that subject. With Nats-Trace-Only, no subscriber or stream gets the message.
 *
 *   connection ──msg_trace_begin──> router ──sink_ops.trace──> msg_trace_egress, _hop, _stream ──> msg_trace_end
 *
 * A trace lives on the stack of the function that publishes the message. */
#ifndef THEBES_MSG_TRACE_H
#define THEBES_MSG_TRACE_H

#include "thebes/auth.h"

enum { MSG_TRACE_REPORT_BYTES_MAX = 512 * 1024 }; /* of the events in one report; later ones are left out */

/* The numbers are those of the report. */
enum msg_trace_kind { MSG_TRACE_CLIENT = 0, MSG_TRACE_ROUTE = 1, MSG_TRACE_GATEWAY = 2, MSG_TRACE_LEAF = 4 };

/* The other end of a connection. Borrowed for the call. */
struct msg_trace_peer {
	enum msg_trace_kind kind;
	uint64_t id;
	struct slice name;
};

struct msg_trace {
	struct account *home;    /* borrowed: the account that gets the report */
	struct account *entered; /* borrowed: the account in which the message reached this server */
	struct slice destination;
	/* private */
	struct slice hop;
	unsigned hop_count;
	struct buf request, events, header;
};

enum msg_trace_verdict {
	MSG_TRACE_PASS,   /* publish the message; m->trace is set if it is traced */
	MSG_TRACE_DROP,   /* it is only for a trace, and there can be none */
	MSG_TRACE_DENIED, /* the session may not publish to `destination`; drop the message */
};

/* Returns false for most messages that need no msg_trace_begin. */
bool msg_trace_is_possible(const struct account *account, struct slice header);
/* Starts the trace of a message from a client or a leaf node. May replace m->header. msg_trace_end must follow. */
enum msg_trace_verdict msg_trace_begin(
	struct msg_trace *t, struct msg *m, struct msg_trace_peer from, struct auth_session *session);
/* Continues a trace that another node of the cluster has begun in `home`. msg_trace_end must follow. */
enum msg_trace_verdict msg_trace_continue(
	struct msg_trace *t, struct msg *m, struct msg_trace_peer from, struct account *home);
/* Adds to the trace why the message was refused on arrival. Precedes all other events. */
void msg_trace_refused(const struct msg *m, struct slice error);
/* Publishes the report if the message was traced, and frees the trace. */
void msg_trace_end(struct msg_trace *t);

/* ---- events; m->trace must be set ---- */

/* `s` is NULL unless the receiver is a client. `error` may be NULL. */
void msg_trace_egress(const struct msg *m, struct msg_trace_peer to, const struct sub *s, const char *error);
/* Returns false, after an event, if the message must not go to a server that cannot continue the trace. */
bool msg_trace_may_hop(const struct msg *m, struct msg_trace_peer to, bool can_continue);
/* Adds the event for a message to another server, and returns its header, which is built in `to_header`. */
struct slice msg_trace_hop(const struct msg *m, struct msg_trace_peer to, bool can_continue, struct buf *to_header);
void msg_trace_stream(
	const struct msg *m, struct slice stream, struct slice subject, bool has_interest, const char *error);
void msg_trace_mapping(const struct msg *m, struct slice to);
void msg_trace_stream_export(const struct msg *m, const struct account *importer, struct slice to);
void msg_trace_service_import(const struct msg *m, const struct account *exporter, struct slice to);

/* Returns a copy of a traced message that no server will trace any further. Its header is built in `header`. */
struct msg msg_without_trace(const struct msg *m, struct buf *header);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* flow_call — the port through which a flow asks a service: `--call` (docs/internals/flows.md#calls). The flow decides how
 * many requests are in flight, and orders the answers. The rules of thebes/flow_ports.h apply. */
#ifndef THEBES_FLOW_CALL_H
#define THEBES_FLOW_CALL_H

#include "thebes/flow_ports.h"

#define FLOW_CALL_NATS "nats" /* in the place of a connector's name */

enum { FLOW_CALL_PARALLEL_DEFAULT = 16, FLOW_CALL_PARALLEL_MAX = 256 };

struct conf;
struct flow_request;
struct stations;

struct flow_call_ops {
	struct flow_port_ops port;
	/* Sends the requests of flow_request_next, and looks for more whenever one has ended. When none is in flight, it ends
	 * with flow_port_done, or with flow_port_wait if one was postponed. A wait keeps the answers so far, and may also
	 * come earlier: the requests in flight are then invalid. */
	void (*ask)(struct flow_port *port);
};

/* Returns NULL if no request may begin now. *m has a subject and a key, and is borrowed until the next call. */
struct flow_request *flow_request_next(struct flow_port *port, struct flow_msg *m);
/* One of these three ends a request. An empty payload drops the message; `content_type` may be empty. */
void flow_request_answer(struct flow_request *q, struct slice content_type, struct slice payload);
void flow_request_refuse(struct flow_request *q, const char *format, ...) printf_like(2, 3); /* makes a dead letter */
void flow_request_postpone(struct flow_request *q); /* it is sent again later */

/* Returns true if a status of HTTP is about the message, and not about the service. `may_be_unknown`: so is "not found". */
bool flow_status_refuses_message(unsigned status, bool may_be_unknown);

/* The operations get the context of the connectors. `conf` is borrowed, for max_payload. */
void flows_set_caller(struct flows *flows, const struct flow_call_ops *ops, const struct conf *conf);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* websocket_port — the port for NATS over WebSocket. It makes the handshake, and passes the conn on: from then
 * on frames are a filter inside the conn, and the session is like any other. Loop thread only.
 *
 *   http ──origin, extensions, cookies──> 101 ──> clients_accept_websocket, or on_leaf for a path that ends in /leafnode */
#ifndef THEBES_WEBSOCKET_PORT_H
#define THEBES_WEBSOCKET_PORT_H

#include "thebes/client.h"
#include "thebes/conf.h"
#include "thebes/http.h"

/* Zeroed until websocket_port_init. */
struct websocket_port {
	struct http http;        /* the owner opens and closes it */
	struct clients *clients; /* borrowed */
	const struct conf *conf; /* borrowed */
	/* Takes the held conn with conn_move, and resumes it. NULL: such a request is refused. Set by the owner. */
	void (*on_leaf)(struct websocket_port *p, struct conn *conn, const struct io_addr *peer);
	/* The same for a path that ends in /mqtt. */
	void (*on_mqtt)(struct websocket_port *p, struct conn *conn, const struct io_addr *peer,
		const struct client_cookies *cookies);
};
void websocket_port_init(struct websocket_port *p, struct clients *clients, const struct conf *conf);
/* Applies the configuration, once the port is open and after each reload. Takes a reference of `tls`, which may be NULL. */
void websocket_port_configure(struct websocket_port *p, struct tls_context *tls);

#endif

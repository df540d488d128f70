/* SPDX-License-Identifier: Apache-2.0 */
/* server — the state that the connections of all accounts share: the port, and the stores behind their edges. */
#ifndef THEBES_MQTT_SERVER_H
#define THEBES_MQTT_SERVER_H

#include "packet.h"
#include "thebes/mqtt.h"
#include "thebes/mqtt_store.h"

struct mqtt_server {
	const struct conf *conf;   /* borrowed */
	struct clients *clients;   /* borrowed */
	struct stations *stations; /* borrowed */
	struct io *io;             /* borrowed */
	struct diag *diag;         /* borrowed */
	struct mqtt_stores stores;
	struct listener listener;
	struct tls_context *tls; /* shared (ref); NULL: none */
	struct list connections; /* of mqtt_connection.link: those with an open socket */
	uint64_t connection_count, last_connection;
	uint64_t uncounted_count; /* in connection_count, but not against max_connections (auth_session_uncount) */
	struct buf subject, properties, packet, frame; /* scratch of the edges */
	uint64_t drain_until_ns;                       /* 0: the node does not stop */
};

/* ---- edge.c, connection.c ---- */

void mqtt_edge_on_chunk(struct mqtt_edge *e, const struct mqtt_chunk *chunk);
void mqtt_edge_tick(struct mqtt_edge *e);
bool mqtt_edge_is_idle(const struct mqtt_edge *e); /* it has no connection, and awaits no answer */
void mqtt_edge_free(struct mqtt_edge *e);          /* closes its sockets */
void mqtt_connection_accept(struct mqtt_server *m, struct io_stream *stream);
/* Ends all connections. A socket closes when the leader has answered, so that a will precedes the client's next CONNECT. */
void mqtt_connections_end(struct mqtt_server *m);

#endif

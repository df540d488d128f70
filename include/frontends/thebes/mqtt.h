/* SPDX-License-Identifier: Apache-2.0 */
/* mqtt — serves the clients of MQTT 3.1, 3.1.1 and 5 (docs/internals/mqtt.md). The node of a connection parses packets, and checks
 * logins and permissions. The leader of one stream of the account has all sessions, queues and retained messages
 * (thebes/mqtt_store.h).
 *
 *   client ──> its node ──link──> leader ──> station ──> store, synced ──link──> nodes ──> PUBACK, deliveries
 *                                    └──<──> router: NATS clients
 *
 * Loop thread only. Functions that take a `struct mqtt_server` accept NULL, unless they open something. */
#ifndef THEBES_MQTT_H
#define THEBES_MQTT_H

#include "thebes/client.h"
#include "thebes/conf.h"
#include "thebes/station.h"

struct api;
struct mqtt_server;

/* All borrowed until mqtt_free. */
struct mqtt_parts {
	const struct conf *conf; /* read again after a reload */
	struct clients *clients; /* for the network, and the limits that all connections share */
	struct stations *stations;
	const struct catalogue *catalogue;
};
struct mqtt_server *mqtt_new(const struct mqtt_parts *parts);
/* For metrics and the handlers of requests (api_attach). The second returns NULL while nothing is attached. */
void mqtt_attach(struct mqtt_server *m, struct api *api);
struct mqtt_server *mqtt_of_api(const struct api *api);
/* Begins a planned stop: ends all connections, so that their wills are published now. */
void mqtt_drain(struct mqtt_server *m);
/* Returns true when the stores have committed these ends and wills, or the time for that is over. */
bool mqtt_is_drained(const struct mqtt_server *m);
/* Closes the port and all connections, and stops to lead. Sessions stay stored. Call it before the stations close. */
void mqtt_close(struct mqtt_server *m);
void mqtt_free(struct mqtt_server *m); /* after its connections have closed */

must_check enum err mqtt_listen(struct mqtt_server *m, const char *host, uint16_t port); /* errors of listener_open */
void mqtt_stop_listening(struct mqtt_server *m);
bool mqtt_address(const struct mqtt_server *m, struct io_addr *out); /* false: the port is not open */
/* Takes over a held conn after its handshake (see conn_move). The cookies are copied. */
void mqtt_accept_websocket(
	struct mqtt_server *m, struct conn *conn, const struct io_addr *peer, const struct client_cookies *cookies);

/* Takes a reference of `tls` for new connections (NULL: none), and calls mqtt_check_users. */
void mqtt_reload(struct mqtt_server *m, struct tls_context *tls);
/* Gives each connection the current rights of its user, or closes it. */
void mqtt_check_users(struct mqtt_server *m);

struct mqtt_counts {
	uint64_t connections;
	uint64_t sessions, queued, retained, memory_bytes; /* of the stores that this node leads */
};
struct mqtt_counts mqtt_count(const struct mqtt_server *m);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* mqtt — the driver for MQTT 5 and 3.1.1, with QoS 1. mqtt.c has the connection, mqtt_source.c reads, mqtt_sink.c writes.
 * docs/internals/connectors.md says why it uses no library. */
#ifndef THEBES_CONNECTOR_MQTT_H
#define THEBES_CONNECTOR_MQTT_H

#include "mqtt_packet.h"
#include "publisher.h"
#include "peer_socket.h"

/* A source without a position begins at SUBSCRIBED, and one with a marked position at ACCEPTED.
 *
 *   DIALED ─> MARKING ─synced─> MARKED ─CONNECT─> ACCEPTED ─synced─> SUBSCRIBED
 *                                          └────> REFUSED */
enum mqtt_phase { PHASE_DIALED, PHASE_MARKING, PHASE_MARKED, PHASE_REFUSED, PHASE_ACCEPTED, PHASE_SUBSCRIBED };

/* The removal of filters that a named session has from earlier sources. */
struct mqtt_cleanup {
	uint64_t unanswered_count; /* of UNSUBSCRIBE packets */
	uint16_t last_id;
	uint64_t topic_hashes[64]; /* of the last topics whose other filters were removed */
	size_t topic_count;
	bool has_logged;
};

struct mqtt_source {
	enum mqtt_phase phase;
	struct buf refusal;
	uint64_t retry_ms; /* after the refusal */
	uint64_t reported; /* the position of the last batch */
	/* The position counts messages, logins and subscriptions, so that each gap has one of its own. */
	uint64_t position, synced;
	struct buf acks; /* MQTT_ACK_BYTES for each step between the two; zeroes if the step needs none */
	struct mqtt_cleanup cleanup;
};

struct mqtt_sink {
	struct publisher publisher;
	uint16_t last_id;
	size_t last_bytes, taken_bytes_max; /* of packets: the last one, and the largest that was confirmed */
	size_t window_bytes_max;            /* of the largest packet that may still be confirmed */
	unsigned closing_count;             /* of connections that ended while the same message was alone */
};

struct mqtt {
	struct peer_socket socket;
	bool is_v5;
	struct mqtt_terms terms;
	struct buf in, out;
	size_t taken_bytes;        /* of `in` */
	uint64_t sent_ms, ping_ms; /* ping_ms: when the first ping without an answer was sent; 0: there is none */
	struct mqtt_source source;
	struct mqtt_sink sink;
};

/* Functions that return false have called driver_fail. */
must_check bool mqtt_connect(struct driver *d); /* the socket is not open */
/* Sends CONNECT on the open socket. A broker that refuses it or closes the connection is no failure: `refusal` gets the
 * reason. */
must_check bool mqtt_log_in(struct driver *d, struct buf *refusal);
void mqtt_ping(struct mqtt *m);
/* Sends what the socket takes of `out`, and a ping when one is due. */
void mqtt_flush(struct mqtt *m);
/* Flushes, and receives up to a few MiB ahead; waits up to `wait_ms` if nothing has arrived. It moves `in`. The end of the
 * connection is no failure here: see socket.end. */
must_check bool mqtt_exchange(struct driver *d, int wait_ms);
/* Finds the next packet, which stays in `in` until its bytes are added to `taken_bytes`. Its type is 0 if there is none. */
must_check bool mqtt_peek(struct driver *d, struct mqtt_packet *out);
/* Waits for a packet, as mqtt_peek finds it. Its type is 0 if the connection ends. */
must_check bool mqtt_await(struct driver *d, bool is_first, struct mqtt_packet *out);
bool mqtt_refuse_packet(struct driver *d);
bool mqtt_fail_with_reason(struct driver *d, const char *what, uint8_t reason);
/* Appends why the connection has ended. Returns the broker's reason code, or 0. */
uint8_t mqtt_end_print(struct buf *to, const struct mqtt *m);
bool mqtt_fail_at_end(struct driver *d);

/* ---- mqtt_filters.c ---- */

/* Appends the source's SUBSCRIBE to `out`. For a new source in an old session, wider filters are removed behind it. */
void mqtt_filters_subscribe(struct driver *d, bool is_new_source);
/* Returns false if the message has come for an earlier filter, and the source's own does not match it. */
bool mqtt_filters_admit(struct driver *d, const struct mqtt_delivery *delivery);

/* ---- mqtt_source.c, mqtt_sink.c ---- */

bool mqtt_seek(struct driver *d, struct slice position);
bool mqtt_read(struct driver *d);
bool mqtt_synced(struct driver *d, struct slice position);
bool mqtt_source_idle(struct driver *d);

bool mqtt_sink_open(struct driver *d);
bool mqtt_write(struct driver *d, const struct flow_msg *msgs, size_t count);
bool mqtt_sink_receive(struct driver *d, int wait_ms);

#endif

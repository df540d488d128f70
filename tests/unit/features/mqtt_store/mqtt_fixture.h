/* SPDX-License-Identifier: Apache-2.0 */
/* mqtt_fixture — one or three whole nodes in the simulator, with scripted MQTT and NATS clients. Time is virtual, so a test
 * can wait for any time-out. A client collects what it receives as text, which a test compares as a whole. */
#ifndef THEBES_TESTS_MQTT_FIXTURE_H
#define THEBES_TESTS_MQTT_FIXTURE_H

#include "check.h"
#include "sim/sim.h"
#include "thebes/mqtt.h"
#include "thebes/mqtt_wire.h"
#include "thebes/node.h"

enum { SITE_NODES_MAX = 3, SITE_MQTT_PORT = 1883 };

struct site_node {
	struct site *site; /* borrowed */
	struct sim_node *machine;
	struct node_host host;
	struct conf_report report;
	struct io_timer nudge;
	struct node node;
};

struct site {
	struct sim *sim;
	unsigned node_count;
	const char *mqtt_settings, *settings; /* borrowed: inside the map mqtt and outside, for the next start */
	struct site_node nodes[SITE_NODES_MAX];
	struct list devices; /* owned */
	struct buf log, answer;
};

/* ---- mqtt_fixture.c ---- */

struct site *site_new(unsigned node_count, const char *mqtt_settings, const char *settings); /* serves MQTT */
void site_free(struct site *s);
void site_run(struct site *s, uint64_t ns); /* the devices read and answer meanwhile */
void site_begin_stop(struct site *s, unsigned node);
void site_stop(struct site *s);  /* all nodes, as with SIGTERM */
void site_start(struct site *s); /* and waits until they serve MQTT */
unsigned site_leader(struct site *s, const char *stream);
uint64_t site_counter(const struct site *s, enum counter counter); /* the sum of the nodes */

/* These return text that is borrowed until the next of them. */
/* Returns the reply to a NATS request with its headers, or an empty text after a time-out. */
const char *site_request(struct site *s, unsigned node, const char *subject, const char *body);
const char *site_stored(struct site *s);                            /* the payloads in the stream S */
const char *site_retained(struct site *s, const char *filter);      /* those that a new subscription gets */
const char *site_received(struct site *s, struct sim_client *nats); /* those of a subscriber */

void site_add_stream(struct site *s, const char *more); /* S on `s.>`, with further `,"key":…` */
struct sim_client *site_subscribe(struct site *s, unsigned node, const char *subject); /* a NATS client */

/* ---- mqtt_device.c ---- */

struct message {
	const char *topic, *payload;
	uint8_t qos;
	bool is_retained;
	uint16_t id; /* 0: the next one */
	uint32_t expiry_s;
	size_t padding_bytes; /* blanks after the payload */
};

struct login {
	const char *name, *user; /* a user's password is its name */
	unsigned node;
	bool is_old, is_kept; /* version 3.1.1; a session that never expires */
	uint16_t window, keepalive_s;
	struct message will;
};

struct device {
	struct list link;
	struct site *site;         /* borrowed */
	struct sim_client *client; /* owned; NULL: the connection has ended */
	bool is_old;
	uint16_t last_id;
	bool holds[UINT16_MAX + 1]; /* the ids of deliveries that await their PUBREL */

	/* Its habits, which a test may change. */
	bool withholds_acks, withholds_pubrels;
	bool rejects_stray_pubrels;           /* it disconnects at a PUBREL for an unknown id */
	const char *response;                 /* published to each response topic */
	uint64_t read_pause_ns, next_read_ns; /* after each message */

	bool is_open, is_present, is_subscribed;
	uint8_t close_reason;
	unsigned message_count, stray_pubrel_count;
	struct buf payloads; /* each with a blank after it; an empty one is `-` */
	struct buf reasons;  /* of PUBACKs and PUBRECs, in hex, each with a blank after it */
};

struct device *device_dial(struct site *s, struct login login);           /* sends CONNECT; freed with the site */
struct device *device_join(struct site *s, struct login login);           /* and waits for CONNACK */
void device_subscribe(struct device *d, const char *filter, uint8_t qos); /* waits for SUBACK */
void device_publish(struct device *d, struct message m);
void device_disconnect(struct device *d);
void device_drop(struct device *d); /* without DISCONNECT */
void device_poll(struct device *d);
void device_free(struct device *d);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* packet — checks the packets of clients, and translates topics and properties for NATS. Pure functions. Sections and
 * statements are those of MQTT 5. */
#ifndef THEBES_MQTT_PACKET_H
#define THEBES_MQTT_PACKET_H

#include "thebes/mqtt_wire.h"
#include "thebes/wire.h"

enum {
	MQTT_SUBJECT_BYTES_MAX = 2048, /* a protocol line of NATS must hold it */
	MQTT_LEVELS_MAX = 128,
	MQTT_CLIENT_ID_BYTES_MAX = 1024,
};

/* ---- packet.c ---- */

struct mqtt_properties {
	struct slice all;
	uint64_t present; /* a bit for each enum mqtt_property_id */
	uint32_t numbers[MQTT_PROPERTY_END];
};
static inline bool mqtt_has_property(const struct mqtt_properties *p, enum mqtt_property_id id)
{
	return p->present >> id & 1;
}

/* A packet of a client. Slices borrow the input. */
struct mqtt_input {
	uint16_t id;
	uint8_t reason;
	struct mqtt_properties properties;
	struct mqtt_delivery message; /* of PUBLISH, and the will of CONNECT */
	struct slice filters;         /* of SUBSCRIBE and UNSUBSCRIBE, for mqtt_take_filter */
};
struct mqtt_hello {
	bool is_mqtt, is_v5; /* also set for an invalid packet, as far as it could be read */
	bool is_v31;         /* version 3.1; without either, 3.1.1 */
	bool is_bridge;      /* another broker, which has set the highest bit of the protocol level */
	bool is_clean, has_will;
	uint16_t keepalive_s;
	struct slice client_id, user, password;
	struct mqtt_properties will_properties;
	struct mqtt_input input;
};
/* These return MQTT_SUCCESS, or the reason for closing the connection. */
must_check enum mqtt_reason mqtt_hello_parse(const struct mqtt_packet *p, struct mqtt_hello *out);
must_check enum mqtt_reason mqtt_input_parse(const struct mqtt_packet *p, bool is_v5, struct mqtt_input *out);
/* Returns a packet of version 3.1 with the flags that 3.1.1 demands. */
struct mqtt_packet mqtt_packet_of_v31(const struct mqtt_packet *p);

/* Section 3.8.3.1. */
enum {
	MQTT_OPTION_QOS = 0x03,
	MQTT_OPTION_NO_LOCAL = 0x04,
	MQTT_OPTION_KEEP_RETAIN = 0x08,
	MQTT_OPTION_RETAINED_IF_NEW = 0x10,
	MQTT_OPTION_NO_RETAINED = 0x20,
};
/* Returns false at the end. `options` is NULL for UNSUBSCRIBE. */
bool mqtt_take_filter(struct mqtt_reader *r, struct slice *filter, uint8_t *options);

/* Appends the properties that subscribers receive unchanged, in their order. */
void mqtt_properties_forward(struct buf *to, struct slice checked);
bool mqtt_text_is_valid(struct slice text);

/* ---- topic.c ---- */

bool mqtt_topic_is_valid(struct slice topic);
/* Appends the subject of a valid topic or filter. Returns false if it exceeds a limit. */
must_check bool mqtt_subject_print(struct buf *to, struct slice topic);
/* The inverse, for any literal subject. The result is a valid topic, but may be too long. */
void mqtt_topic_print(struct buf *to, struct slice subject);

struct mqtt_pattern {
	struct slice share;   /* the name of a shared subscription; else empty */
	struct slice subject; /* with the wildcards of NATS */
	struct slice parent;  /* `a` for `a/#`, which matches that level too; else empty */
};
/* Returns false if the filter is invalid or too long. *out borrows from `filter` and from `room`, which is cleared. */
must_check bool mqtt_pattern_parse(struct slice filter, struct buf *room, struct mqtt_pattern *out);
static inline bool mqtt_filter_is_shared(struct slice filter) { return slice_has_prefix(filter, SLICE("$share/")); }

/* ---- headers.c ---- */

#define MQTT_QOS_HEADER SLICE("Nmqtt-Pub")

/* Writes the header block for NATS into the empty `to`; nothing if there are no headers. expiry_s: -1 for none. */
void mqtt_header_print(struct buf *to, struct slice forwarded, unsigned qos, int64_t expiry_s);
/* Appends the properties for a message of a NATS client. Returns its expiry in seconds, or -1. */
int64_t mqtt_properties_of_header(struct buf *to, struct slice header, struct slice reply);

#endif

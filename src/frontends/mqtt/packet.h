/* SPDX-License-Identifier: Apache-2.0 */
/* packet — parses and checks the packets of clients. Pure functions. Sections and statements are those of MQTT 5. */
#ifndef THEBES_MQTT_PACKET_H
#define THEBES_MQTT_PACKET_H

#include "thebes/mqtt_topic.h"

enum { MQTT_CLIENT_ID_BYTES_MAX = 1024 };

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

/* Returns false at the end. `options` is NULL for UNSUBSCRIBE. */
bool mqtt_take_filter(struct mqtt_reader *r, struct slice *filter, uint8_t *options);

/* Appends the properties that subscribers receive unchanged, in their order. */
void mqtt_properties_forward(struct buf *to, struct slice checked);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* mqtt_packet — the packets of MQTT 5 and 3.1.1 that a client with QoS 1 sends and receives. No I/O. Sections are those of
 * MQTT 5. The parsers accept any bytes in a text, because brokers differ in what they pass on. Slices borrow the input. */
#ifndef THEBES_CONNECTOR_MQTT_PACKET_H
#define THEBES_CONNECTOR_MQTT_PACKET_H

#include "kind.h"
#include "thebes/mqtt_wire.h"

/* ---- receiving ---- */

/* What a broker grants. The caller sets the defaults. */
struct mqtt_terms {
	bool has_session;
	uint8_t reason;
	uint32_t session_s, keepalive_s, window_max, packet_bytes_max, qos_max, can_retain, has_subscription_ids;
};
struct mqtt_answer {
	uint16_t id;
	uint8_t reason;
};
/* These return false if the packet is malformed. */
must_check bool mqtt_connack_parse(const struct mqtt_packet *p, struct mqtt_terms *terms);
must_check bool mqtt_answer_parse(const struct mqtt_packet *p, bool is_v5, struct mqtt_answer *out); /* also SUBACK */
/* Adds the headers for the topic and the properties. */
void mqtt_delivery_describe(struct buf *block, const struct mqtt_delivery *delivery);

/* Returns false only if no broker delivers the topic for this filter. */
bool mqtt_filter_may_match(struct slice filter, struct slice topic);

/* ---- sending; no text is longer than MQTT_TEXT_BYTES_MAX ---- */

struct mqtt_login {
	const char *client_id; /* "": a clean session, whose id the broker chooses */
	const char *user, *password;
	uint32_t session_s;
	uint16_t keepalive_s, window_max;
};
void mqtt_connect_put(struct buf *to, bool is_v5, const struct mqtt_login *login);
enum { MQTT_SUBSCRIBE_PACKET_ID = 1 };
void mqtt_subscribe_put(struct buf *to, bool is_v5, struct slice filter, uint32_t subscription_id /* 0: none */);
void mqtt_unsubscribe_put(struct buf *to, bool is_v5, uint16_t id, struct slice filters /* of mqtt_put_text */);
/* Appends the properties for a sink's message. Returns false if a header cannot be one. */
must_check bool mqtt_properties_put(struct buf *to, const struct flow_msg *msg);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* mqtt_wire — the fields of MQTT 5 and 3.1.1, and the packets that the server and the connector both use. Part of the wire
 * module. Sections are those of MQTT 5. The parsers accept any bytes in a text. Slices borrow the input. */
#ifndef THEBES_MQTT_WIRE_H
#define THEBES_MQTT_WIRE_H

#include "thebes/base.h"

enum { MQTT_TEXT_BYTES_MAX = UINT16_MAX, MQTT_BODY_BYTES_MAX = 0x0fffffff, MQTT_ACK_BYTES = 4 };

enum mqtt_type {
	MQTT_CONNECT = 1,
	MQTT_CONNACK,
	MQTT_PUBLISH,
	MQTT_PUBACK,
	MQTT_PUBREC,
	MQTT_PUBREL,
	MQTT_PUBCOMP,
	MQTT_SUBSCRIBE,
	MQTT_SUBACK,
	MQTT_UNSUBSCRIBE,
	MQTT_UNSUBACK,
	MQTT_PINGREQ,
	MQTT_PINGRESP,
	MQTT_DISCONNECT,
};
/* Section 2.4. Codes from MQTT_FAILED on are failures. */
enum mqtt_reason {
	MQTT_SUCCESS = 0,
	MQTT_NO_SUBSCRIBERS = 0x10,
	MQTT_NO_SUBSCRIPTION = 0x11,
	MQTT_FAILED = 0x80,
	MQTT_MALFORMED = 0x81,
	MQTT_PROTOCOL_ERROR = 0x82,
	MQTT_IMPLEMENTATION_ERROR = 0x83,
	MQTT_VERSION_UNSUPPORTED = 0x84,
	MQTT_CLIENT_ID_INVALID = 0x85,
	MQTT_NOT_AUTHORIZED = 0x87,
	MQTT_UNAVAILABLE = 0x88,
	MQTT_BUSY = 0x89,
	MQTT_SHUTTING_DOWN = 0x8b,
	MQTT_METHOD_UNSUPPORTED = 0x8c,
	MQTT_KEEPALIVE_OVER = 0x8d,
	MQTT_TAKEN_OVER = 0x8e,
	MQTT_FILTER_INVALID = 0x8f,
	MQTT_TOPIC_INVALID = 0x90,
	MQTT_ID_NOT_FOUND = 0x92,
	MQTT_RECEIVE_MAXIMUM_EXCEEDED = 0x93,
	MQTT_ALIAS_INVALID = 0x94,
	MQTT_TOO_LARGE = 0x95,
	MQTT_QUOTA_EXCEEDED = 0x97,
	MQTT_BY_ADMINISTRATOR = 0x98,
	MQTT_PAYLOAD_INVALID = 0x99,
	MQTT_QOS_UNSUPPORTED = 0x9b,
};
/* Section 2.2.2.2. */
enum mqtt_property_id {
	MQTT_PROPERTY_PAYLOAD_FORMAT = 0x01,
	MQTT_PROPERTY_MESSAGE_EXPIRY = 0x02,
	MQTT_PROPERTY_CONTENT_TYPE = 0x03,
	MQTT_PROPERTY_RESPONSE_TOPIC = 0x08,
	MQTT_PROPERTY_CORRELATION_DATA = 0x09,
	MQTT_PROPERTY_SUBSCRIPTION_ID = 0x0b,
	MQTT_PROPERTY_SESSION_EXPIRY = 0x11,
	MQTT_PROPERTY_ASSIGNED_ID = 0x12,
	MQTT_PROPERTY_SERVER_KEEPALIVE = 0x13,
	MQTT_PROPERTY_AUTH_METHOD = 0x15,
	MQTT_PROPERTY_AUTH_DATA = 0x16,
	MQTT_PROPERTY_REQUEST_PROBLEMS = 0x17,
	MQTT_PROPERTY_WILL_DELAY = 0x18,
	MQTT_PROPERTY_REQUEST_RESPONSE = 0x19,
	MQTT_PROPERTY_SERVER_REFERENCE = 0x1c,
	MQTT_PROPERTY_REASON_TEXT = 0x1f,
	MQTT_PROPERTY_RECEIVE_MAXIMUM = 0x21,
	MQTT_PROPERTY_ALIAS_MAXIMUM = 0x22,
	MQTT_PROPERTY_ALIAS = 0x23,
	MQTT_PROPERTY_MAXIMUM_QOS = 0x24,
	MQTT_PROPERTY_RETAIN_AVAILABLE = 0x25,
	MQTT_PROPERTY_USER = 0x26,
	MQTT_PROPERTY_MAXIMUM_PACKET_SIZE = 0x27,
	MQTT_PROPERTY_IDS_AVAILABLE = 0x29,
	MQTT_PROPERTY_END = 0x2b,
};
/* Appends the meaning of a failure, or of a refusal in a CONNACK of version 3.1.1. */
void mqtt_reason_print(struct buf *to, uint8_t reason);
/* Returns true if every peer accepts the text: section 1.5.4 lets it disconnect at a control character. */
bool mqtt_text_is_printable(struct slice text);

/* ---- reading ---- */

/* After the first field that is missing, all are empty. */
struct mqtt_reader {
	struct slice left;
	bool has_failed;
	bool is_padded; /* a variable number had more bytes than it needs */
};
struct slice mqtt_take_bytes(struct mqtt_reader *r, size_t bytes);
uint32_t mqtt_take_number(struct mqtt_reader *r, size_t bytes);
uint32_t mqtt_take_varint(struct mqtt_reader *r);
struct slice mqtt_take_text(struct mqtt_reader *r);
struct slice mqtt_take_properties(struct mqtt_reader *r);

struct mqtt_property {
	uint32_t id, number;
	struct slice name, value;
};
/* Returns false at the end, and at a property that is malformed or unknown. */
bool mqtt_take_property(struct mqtt_reader *r, struct mqtt_property *out);

struct mqtt_packet {
	uint8_t type, flags;
	bool is_padded; /* its length */
	struct slice body;
	size_t bytes; /* in all */
};
/* Removes a packet from *left. ERR_PARSE. ERR_AGAIN: it is incomplete, and *left is unchanged; `bytes` is 0 if unknown. */
must_check enum err mqtt_packet_take(struct slice *left, struct mqtt_packet *out);

struct mqtt_delivery {
	struct slice topic, properties, payload;
	uint16_t id; /* 0 with QoS 0 */
	uint8_t qos;
	bool is_retained, is_duplicate;
};
/* Returns false if the packet is malformed. */
must_check bool mqtt_publish_parse(const struct mqtt_packet *p, bool is_v5, struct mqtt_delivery *out);

/* ---- writing; no text is longer than MQTT_TEXT_BYTES_MAX ---- */

void mqtt_put_number(struct buf *to, uint32_t number, unsigned bytes);
void mqtt_put_varint(struct buf *to, size_t number);
size_t mqtt_varint_bytes(size_t number);
void mqtt_put_text(struct buf *to, struct slice text);
void mqtt_put_head(struct buf *to, enum mqtt_type type, unsigned flags, size_t body_bytes);
void mqtt_put_packet(struct buf *to, enum mqtt_type type, unsigned flags, struct buf *body /* taken */);
void mqtt_ack_put(struct buf *to, enum mqtt_type type, uint16_t id); /* MQTT_ACK_BYTES */
/* Returns false, and appends nothing, if the packet would have more than `bytes_max`. */
must_check bool mqtt_publish_put(struct buf *to, bool is_v5, const struct mqtt_delivery *delivery, size_t bytes_max);

/* ---- the standard properties of a message as headers ---- */

#define MQTT_EXPIRY_HEADER SLICE("Mqtt-Expiry") /* in seconds */
#define MQTT_FORMAT_HEADER SLICE("Mqtt-Payload-Format")
#define MQTT_CONTENT_TYPE_HEADER SLICE("Content-Type")
#define MQTT_RESPONSE_HEADER SLICE("Mqtt-Response-Topic")
#define MQTT_CORRELATION_HEADER SLICE("Mqtt-Correlation-Data") /* in base64 */

/* Returns the name of the property's header, and appends its value; empty if the property has none. */
struct slice mqtt_property_print(struct buf *value, const struct mqtt_property *p);
/* Appends the property of a printable header, and sets its bit in *present. Returns false if the header stands for no
 * property, has an invalid value, or is a repeat. */
bool mqtt_property_put(struct buf *to, uint64_t *present, struct slice name, struct slice value);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* Properties as the headers of NATS, and back. Between MQTT clients, properties travel as they are. */
#include "packet.h"

#define EXPIRY_HEADER SLICE("Mqtt-Expiry")
#define FORMAT_HEADER SLICE("Mqtt-Payload-Format")
#define CONTENT_TYPE_HEADER SLICE("Content-Type")
#define RESPONSE_HEADER SLICE("Mqtt-Response-Topic")
#define CORRELATION_HEADER SLICE("Mqtt-Correlation-Data")

/* Other headers of the server need checks of their sender, such as those of schedules and traces. */
static bool header_is_for_devices(struct slice name)
{
	if (slice_eq(name, SLICE("Nats-Msg-Id")) || slice_eq(name, SLICE("Nats-TTL"))) return true;
	return !slice_eq_nocase(slice_first(name, strlen("Nats-")), SLICE("Nats-")) &&
	       !slice_eq_nocase(name, MQTT_QOS_HEADER);
}

static void header_add_number(struct buf *to, struct slice name, uint64_t number)
{
	char digits[U64_TEXT_MAX];
	(void)header_append(to, name, slice_of(digits, u64_text(digits, number)));
}

void mqtt_header_print(struct buf *to, struct slice forwarded, unsigned qos, int64_t expiry_s)
{
	struct buf encoded = { 0 };
	struct mqtt_property p;
	if (forwarded.n == 0 && qos == 0 && expiry_s < 0) return;
	header_start(to, 0, NULL);
	if (qos) header_add_number(to, MQTT_QOS_HEADER, qos);
	if (expiry_s >= 0) header_add_number(to, EXPIRY_HEADER, (uint64_t)expiry_s);
	for (struct mqtt_reader r = { .left = forwarded }; mqtt_take_property(&r, &p);) {
		if (p.id == MQTT_PROPERTY_PAYLOAD_FORMAT) header_add_number(to, FORMAT_HEADER, p.number);
		if (p.id == MQTT_PROPERTY_CONTENT_TYPE) (void)header_append(to, CONTENT_TYPE_HEADER, p.value);
		if (p.id == MQTT_PROPERTY_RESPONSE_TOPIC) (void)header_append(to, RESPONSE_HEADER, p.value);
		if (p.id == MQTT_PROPERTY_USER && header_is_for_devices(p.name))
			(void)header_append(to, p.name, p.value);
		if (p.id != MQTT_PROPERTY_CORRELATION_DATA) continue;
		base64_encode(&encoded, p.value);
		(void)header_append(to, CORRELATION_HEADER, buf_slice(&encoded));
	}
	buf_deinit(&encoded);
}

/* Returns false if the property is there already, or the value does not fit. */
static bool property_add_once(struct buf *to, uint64_t *present, enum mqtt_property_id id, struct slice value)
{
	if (*present >> id & 1 || value.n > MQTT_TEXT_BYTES_MAX) return false;
	*present |= (uint64_t)1 << id;
	buf_append_byte(to, (uint8_t)id);
	if (id == MQTT_PROPERTY_PAYLOAD_FORMAT)
		buf_append_byte(to, value.p[0] == '1');
	else
		mqtt_put_text(to, value);
	return true;
}

/* Returns false if the header is no standard property. */
static bool property_add_standard(struct buf *to, uint64_t *present, struct slice name, struct slice value)
{
	if (slice_eq(name, CONTENT_TYPE_HEADER))
		return property_add_once(to, present, MQTT_PROPERTY_CONTENT_TYPE, value);
	if (slice_eq(name, FORMAT_HEADER) && (slice_eq(value, SLICE("0")) || slice_eq(value, SLICE("1"))))
		return property_add_once(to, present, MQTT_PROPERTY_PAYLOAD_FORMAT, value);
	if (slice_eq(name, RESPONSE_HEADER) && mqtt_topic_is_valid(value))
		return property_add_once(to, present, MQTT_PROPERTY_RESPONSE_TOPIC, value);
	struct buf data = { 0 };
	const bool is_added = slice_eq(name, CORRELATION_HEADER) && base64_decode(&data, value) &&
			      property_add_once(to, present, MQTT_PROPERTY_CORRELATION_DATA, buf_slice(&data));
	buf_deinit(&data);
	return is_added;
}

int64_t mqtt_properties_of_header(struct buf *to, struct slice header, struct slice reply)
{
	struct slice name, value;
	struct buf topic = { 0 };
	uint64_t present = 0, number;
	int64_t expiry_s = -1;
	for (size_t at = 0; header.n && header_next(header, &at, &name, &value);) {
		if (slice_eq(name, MQTT_QOS_HEADER) || !mqtt_text_is_printable(name) || !mqtt_text_is_printable(value))
			continue;
		if (slice_eq(name, EXPIRY_HEADER) && slice_to_u64(value, &number) == OK && number <= UINT32_MAX) {
			expiry_s = (int64_t)number;
		} else if (!property_add_standard(to, &present, name, value)) {
			buf_append_byte(to, MQTT_PROPERTY_USER);
			mqtt_put_text(to, name);
			mqtt_put_text(to, value);
		}
	}
	if (subject_is_literal(reply)) mqtt_topic_print(&topic, reply);
	if (topic.n) (void)property_add_once(to, &present, MQTT_PROPERTY_RESPONSE_TOPIC, buf_slice(&topic));
	buf_deinit(&topic);
	return expiry_s;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* A message can go from MQTT to a station and back, through the server's own port or through a connector. So both have
 * one translation between the standard properties and headers. */
#include "thebes/mqtt_wire.h"

#include "thebes/base/text.h"

struct slice mqtt_property_print(struct buf *value, const struct mqtt_property *p)
{
	switch (p->id) {
	case MQTT_PROPERTY_MESSAGE_EXPIRY: buf_append_u64(value, p->number); return MQTT_EXPIRY_HEADER;
	case MQTT_PROPERTY_PAYLOAD_FORMAT: buf_append_u64(value, p->number); return MQTT_FORMAT_HEADER;
	case MQTT_PROPERTY_CONTENT_TYPE: buf_append_slice(value, p->value); return MQTT_CONTENT_TYPE_HEADER;
	case MQTT_PROPERTY_RESPONSE_TOPIC: buf_append_slice(value, p->value); return MQTT_RESPONSE_HEADER;
	case MQTT_PROPERTY_CORRELATION_DATA: base64_encode(value, p->value); return MQTT_CORRELATION_HEADER;
	default: return SLICE_NULL;
	}
}

/* Appends the identifier. Returns false if the property is there already. */
static bool property_begin(struct buf *to, uint64_t *present, enum mqtt_property_id id)
{
	if (*present >> id & 1) return false;
	*present |= (uint64_t)1 << id;
	buf_append_byte(to, (uint8_t)id);
	return true;
}

static bool property_put_bytes(struct buf *to, uint64_t *present, enum mqtt_property_id id, struct slice value)
{
	if (value.n > MQTT_TEXT_BYTES_MAX || !property_begin(to, present, id)) return false;
	mqtt_put_text(to, value);
	return true;
}

static bool property_put_number(struct buf *to, uint64_t *present, enum mqtt_property_id id, struct slice digits)
{
	const bool is_flag = id == MQTT_PROPERTY_PAYLOAD_FORMAT;
	uint64_t number;
	if (slice_to_u64(digits, &number) != OK || number > (is_flag ? 1 : UINT32_MAX)) return false;
	if (!property_begin(to, present, id)) return false;
	mqtt_put_number(to, (uint32_t)number, is_flag ? 1 : 4);
	return true;
}

bool mqtt_property_put(struct buf *to, uint64_t *present, struct slice name, struct slice value)
{
	const bool is_topic = value.n && slice_find(value, '+') < 0 && slice_find(value, '#') < 0;
	if (slice_eq(name, MQTT_EXPIRY_HEADER))
		return property_put_number(to, present, MQTT_PROPERTY_MESSAGE_EXPIRY, value);
	if (slice_eq(name, MQTT_FORMAT_HEADER))
		return property_put_number(to, present, MQTT_PROPERTY_PAYLOAD_FORMAT, value);
	if (slice_eq(name, MQTT_CONTENT_TYPE_HEADER))
		return property_put_bytes(to, present, MQTT_PROPERTY_CONTENT_TYPE, value);
	if (slice_eq(name, MQTT_RESPONSE_HEADER))
		return is_topic && property_put_bytes(to, present, MQTT_PROPERTY_RESPONSE_TOPIC, value);
	if (!slice_eq(name, MQTT_CORRELATION_HEADER)) return false;

	struct buf data = { 0 };
	const bool is_added = base64_decode(&data, value) &&
			      property_put_bytes(to, present, MQTT_PROPERTY_CORRELATION_DATA, buf_slice(&data));
	buf_deinit(&data);
	return is_added;
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "mqtt_packet.h"

#define TOPIC_HEADER "Mqtt-Topic"
#define ID_PROPERTY "Thebes-Id"
enum { FILTER_PACKET_FLAGS = 2 };

/* ---- receiving ---- */

/* A broker of version 3.1.1 refuses version 5 without properties. */
bool mqtt_connack_parse(const struct mqtt_packet *p, struct mqtt_terms *terms)
{
	struct mqtt_reader r = { .left = p->body };
	terms->has_session = mqtt_take_number(&r, 1) & 1;
	terms->reason = (uint8_t)mqtt_take_number(&r, 1);
	struct mqtt_reader properties = { .left = r.left.n ? mqtt_take_properties(&r) : SLICE("") };
	for (struct mqtt_property property; mqtt_take_property(&properties, &property);) {
		if (property.id == MQTT_PROPERTY_SESSION_EXPIRY) terms->session_s = property.number;
		if (property.id == MQTT_PROPERTY_SERVER_KEEPALIVE && property.number)
			terms->keepalive_s = property.number;
		if (property.id == MQTT_PROPERTY_RECEIVE_MAXIMUM && property.number)
			terms->window_max = property.number;
		if (property.id == MQTT_PROPERTY_MAXIMUM_PACKET_SIZE) terms->packet_bytes_max = property.number;
		if (property.id == MQTT_PROPERTY_MAXIMUM_QOS) terms->qos_max = property.number;
		if (property.id == MQTT_PROPERTY_RETAIN_AVAILABLE) terms->can_retain = property.number;
		if (property.id == MQTT_PROPERTY_IDS_AVAILABLE) terms->has_subscription_ids = property.number;
	}
	return !r.has_failed;
}

bool mqtt_answer_parse(const struct mqtt_packet *p, bool is_v5, struct mqtt_answer *out)
{
	struct mqtt_reader r = { .left = p->body };
	*out = (struct mqtt_answer) { .id = (uint16_t)mqtt_take_number(&r, 2) };
	if (p->type == MQTT_SUBACK && is_v5) (void)mqtt_take_properties(&r);
	if (p->type == MQTT_SUBACK || r.left.n) out->reason = (uint8_t)mqtt_take_number(&r, 1);
	return !r.has_failed;
}

/* The standard properties come first, so a user property with the name of their header cannot take their place. */
void mqtt_delivery_describe(struct buf *block, const struct mqtt_delivery *delivery)
{
	struct mqtt_property property;
	struct buf value = { 0 };
	struct slice content_type = SLICE_NULL;
	connector_header_add(block, SLICE(TOPIC_HEADER), delivery->topic);
	if (delivery->is_retained) connector_header_add(block, SLICE("Mqtt-Retained"), SLICE("true"));

	for (struct mqtt_reader r = { .left = delivery->properties }; mqtt_take_property(&r, &property);) {
		buf_clear(&value);
		const struct slice name = mqtt_property_print(&value, &property);
		if (name.n) connector_header_add(block, name, buf_slice(&value));
		if (property.id == MQTT_PROPERTY_CONTENT_TYPE) content_type = property.value;
	}
	buf_deinit(&value);

	for (struct mqtt_reader r = { .left = delivery->properties }; mqtt_take_property(&r, &property);) {
		const bool is_copy = content_type.n && slice_eq(property.name, MQTT_CONTENT_TYPE_HEADER) &&
				     slice_eq(property.value, content_type);
		if (property.id == MQTT_PROPERTY_USER && !is_copy &&
			!slice_eq_nocase(property.name, SLICE(TOPIC_HEADER)))
			connector_header_add(block, property.name, property.value);
	}
}

/* ---- sending ---- */

/* It sets no maximum packet size, because a broker drops a larger message in silence. */
void mqtt_connect_put(struct buf *to, bool is_v5, const struct mqtt_login *login)
{
	enum { CLEAN_FLAG = 0x02, PASSWORD_FLAG = 0x40, USER_FLAG = 0x80, PROPERTIES_BYTES = 8 };
	const bool has_user = login->user[0], has_password = has_user && login->password[0];
	struct buf body = { 0 };
	mqtt_put_text(&body, SLICE("MQTT"));
	buf_append_byte(&body, is_v5 ? 5 : 4);
	buf_append_byte(&body, (uint8_t)((has_user ? USER_FLAG : 0) | (has_password ? PASSWORD_FLAG : 0) |
					 (login->client_id[0] ? 0 : CLEAN_FLAG)));
	mqtt_put_number(&body, login->keepalive_s, 2);
	if (is_v5) {
		mqtt_put_varint(&body, PROPERTIES_BYTES);
		buf_append_byte(&body, MQTT_PROPERTY_SESSION_EXPIRY);
		mqtt_put_number(&body, login->session_s, 4);
		buf_append_byte(&body, MQTT_PROPERTY_RECEIVE_MAXIMUM);
		mqtt_put_number(&body, login->window_max, 2);
	}
	mqtt_put_text(&body, slice_of_str(login->client_id));
	if (has_user) mqtt_put_text(&body, slice_of_str(login->user));
	if (has_password) mqtt_put_text(&body, slice_of_str(login->password));
	mqtt_put_packet(to, MQTT_CONNECT, 0, &body);
}

void mqtt_subscribe_put(struct buf *to, bool is_v5, struct slice filter, uint32_t subscription_id)
{
	enum { QOS = 1, RETAINED_IF_NEW = 0x10 };
	struct buf body = { 0 };
	ASSERT(is_v5 || subscription_id == 0);
	mqtt_put_number(&body, MQTT_SUBSCRIBE_PACKET_ID, 2);
	if (is_v5) mqtt_put_varint(&body, subscription_id ? 1 + mqtt_varint_bytes(subscription_id) : 0);
	if (subscription_id) {
		buf_append_byte(&body, MQTT_PROPERTY_SUBSCRIPTION_ID);
		mqtt_put_varint(&body, subscription_id);
	}
	mqtt_put_text(&body, filter);
	buf_append_byte(&body, is_v5 ? QOS | RETAINED_IF_NEW : QOS);
	mqtt_put_packet(to, MQTT_SUBSCRIBE, FILTER_PACKET_FLAGS, &body);
}

void mqtt_unsubscribe_put(struct buf *to, bool is_v5, uint16_t id, struct slice filters)
{
	struct buf body = { 0 };
	ASSERT(id && filters.n);
	mqtt_put_number(&body, id, 2);
	if (is_v5) mqtt_put_varint(&body, 0);
	buf_append_slice(&body, filters);
	mqtt_put_packet(to, MQTT_UNSUBSCRIBE, FILTER_PACKET_FLAGS, &body);
}

/* Bytes that were encoded for a header stay encoded if MQTT cannot carry them either. */
static struct slice header_text_decode(struct slice text, struct buf *scratch)
{
	const struct slice decoded = flow_bytes_decode(text, scratch);
	return mqtt_text_is_printable(decoded) ? decoded : text;
}

static void user_property_put(struct buf *to, struct slice name, struct slice value)
{
	buf_append_byte(to, MQTT_PROPERTY_USER);
	mqtt_put_text(to, name);
	mqtt_put_text(to, value);
}

/* A step of the flow may have replaced the payload, and a broker may refuse one that is wrongly marked as text. The
 * content type is a user property too, because subscribers may rely on finding it there. */
static void header_put_as_property(
	struct buf *to, uint64_t *present, struct slice name, struct slice value, struct slice payload)
{
	if (slice_eq(name, MQTT_FORMAT_HEADER) && !utf8_is_valid(payload)) return;
	const bool is_standard = mqtt_property_put(to, present, name, value);
	if (!is_standard || slice_eq(name, MQTT_CONTENT_TYPE_HEADER)) user_property_put(to, name, value);
}

bool mqtt_properties_put(struct buf *to, const struct flow_msg *msg)
{
	struct buf scratch[2] = { 0 };
	struct slice name, value;
	uint64_t present = 0;
	bool is_fine = true;
	user_property_put(to, SLICE(ID_PROPERTY), msg->key);
	for (struct slice left = msg->header; is_fine && connector_header_next(&left, &name, &value);) {
		if (slice_eq_nocase(name, SLICE(ID_PROPERTY))) continue;
		name = header_text_decode(name, &scratch[0]);
		value = header_text_decode(value, &scratch[1]);
		is_fine = mqtt_text_is_printable(name) && mqtt_text_is_printable(value);
		if (is_fine) header_put_as_property(to, &present, name, value, msg->payload);
	}
	for (size_t i = 0; i < COUNT_OF(scratch); i++) buf_deinit(&scratch[i]);
	return is_fine;
}

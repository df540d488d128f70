/* SPDX-License-Identifier: Apache-2.0 */
/* Properties as the headers of NATS, and back. Between MQTT clients, properties travel as they are. */
#include "thebes/mqtt_topic.h"
#include "thebes/own_headers.h"

/* Other headers of the server need checks of their sender, such as those of schedules, traces and replacements. */
static bool header_is_for_devices(struct slice name)
{
	if (slice_eq(name, SLICE("Nats-Msg-Id")) || slice_eq(name, SLICE("Nats-TTL"))) return true;
	return !slice_eq_nocase(slice_first(name, strlen("Nats-")), SLICE("Nats-")) &&
	       !slice_eq_nocase(name, MQTT_QOS_HEADER) && !slice_eq_nocase(name, SLICE(IF_EXISTS_HEADER));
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
	if (expiry_s >= 0) header_add_number(to, MQTT_EXPIRY_HEADER, (uint64_t)expiry_s);
	for (struct mqtt_reader r = { .left = forwarded }; mqtt_take_property(&r, &p);) {
		buf_clear(&encoded);
		const struct slice name = mqtt_property_print(&encoded, &p);
		if (name.n) (void)header_append(to, name, buf_slice(&encoded));
		if (p.id == MQTT_PROPERTY_USER && header_is_for_devices(p.name) &&
			!slice_eq_nocase(p.name, SLICE(DELAYED_HEADER)))
			(void)header_append(to, p.name, p.value);
	}
	buf_deinit(&encoded);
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
		if (slice_eq(name, MQTT_EXPIRY_HEADER) && slice_to_u64(value, &number) == OK && number <= UINT32_MAX) {
			expiry_s = (int64_t)number;
		} else if (!mqtt_property_put(to, &present, name, value)) {
			buf_append_byte(to, MQTT_PROPERTY_USER);
			mqtt_put_text(to, name);
			mqtt_put_text(to, value);
		}
	}
	if (subject_is_literal(reply)) mqtt_topic_print(&topic, reply);
	if (topic.n) (void)mqtt_property_put(to, &present, MQTT_RESPONSE_HEADER, buf_slice(&topic));
	buf_deinit(&topic);
	return expiry_s;
}

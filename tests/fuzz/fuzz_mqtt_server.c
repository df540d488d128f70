/* SPDX-License-Identifier: Apache-2.0 */
/* The packets of an MQTT client in each version, topics, headers, and the records and frames of the server. What is
 * translated must come back as it was, and what reaches NATS or a subscriber must be valid there. */
#include "packet.h"
#include "thebes/mqtt_item.h"

static void topic_check(struct slice text)
{
	struct buf subject = { 0 }, topic = { 0 };
	struct mqtt_pattern pattern;
	if (mqtt_text_is_valid(text) && mqtt_topic_is_valid(text) && mqtt_subject_print(&subject, text)) {
		mqtt_topic_print(&topic, buf_slice(&subject));
		ASSERT(subject_is_literal(buf_slice(&subject)) && slice_eq(buf_slice(&topic), text));
	}
	if (mqtt_text_is_valid(text) && mqtt_pattern_parse(text, &subject, &pattern))
		ASSERT(subject_is_valid(pattern.subject) &&
			(pattern.parent.n == 0 || subject_is_valid(pattern.parent)));
	buf_clear(&topic);
	if (subject_is_literal(text)) {
		mqtt_topic_print(&topic, text);
		ASSERT(mqtt_text_is_valid(buf_slice(&topic)) && mqtt_topic_is_valid(buf_slice(&topic)));
	}
	buf_deinit(&subject);
	buf_deinit(&topic);
}

static void header_check(struct slice header, struct slice reply)
{
	struct buf properties = { 0 }, bytes = { 0 };
	struct mqtt_packet packet;
	struct mqtt_input input;
	(void)mqtt_properties_of_header(&properties, header, reply);
	bool is_valid = mqtt_publish_put(&bytes, true,
		&(struct mqtt_delivery) { .topic = SLICE("t"), .properties = buf_slice(&properties) }, SIZE_MAX);
	struct slice left = buf_slice(&bytes);
	is_valid = is_valid && mqtt_packet_take(&left, &packet) == OK && !mqtt_input_parse(&packet, true, &input);
	ASSERT(is_valid);
	buf_deinit(&properties);
	buf_deinit(&bytes);
}

static void message_check(struct slice topic, const struct mqtt_properties *properties)
{
	struct buf forwarded = { 0 }, header = { 0 };
	topic_check(topic);
	mqtt_properties_forward(&forwarded, properties->all);
	mqtt_header_print(&header, buf_slice(&forwarded), 1, 5);
	ASSERT(header_is_valid(buf_slice(&header)));
	header_check(buf_slice(&header), topic);
	buf_deinit(&forwarded);
	buf_deinit(&header);
}

static void packet_check(const struct mqtt_packet *packet)
{
	struct mqtt_hello hello;
	struct mqtt_input input;
	struct slice filter;
	uint8_t options;
	if (!mqtt_hello_parse(packet, &hello)) message_check(hello.input.message.topic, &hello.will_properties);
	const struct mqtt_packet of_v31 = mqtt_packet_of_v31(packet);
	for (int level = 3; level <= 5; level++) {
		if (mqtt_input_parse(level == 3 ? &of_v31 : packet, level == 5, &input)) continue;
		struct mqtt_reader r = { .left = input.filters };
		message_check(input.message.topic, &input.properties);
		while (mqtt_take_filter(&r, &filter, packet->type == MQTT_SUBSCRIBE ? &options : NULL))
			topic_check(filter);
		ASSERT(!r.has_failed);
	}
}

static void item_check(const struct mqtt_item *first)
{
	struct buf once = { 0 }, twice = { 0 };
	struct mqtt_item second;
	mqtt_item_put(&once, first);
	struct slice left = buf_slice(&once);
	const bool is_valid = mqtt_item_take(&left, &second);
	ASSERT(is_valid && left.n == 0 && second.message == first->message && slice_eq(second.ids, first->ids));
	mqtt_item_put(&twice, &second);
	ASSERT(slice_eq(buf_slice(&once), buf_slice(&twice)));
	buf_deinit(&once);
	buf_deinit(&twice);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const struct slice all = slice_of(data, size);
	struct mqtt_packet packet;
	struct mqtt_item item;
	for (struct slice left = all; mqtt_packet_take(&left, &packet) == OK;) packet_check(&packet);
	for (struct slice left = all; mqtt_item_take(&left, &item);) item_check(&item);
	topic_check(all);
	header_check(all, SLICE_NULL);
	return 0;
}

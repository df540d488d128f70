/* SPDX-License-Identifier: Apache-2.0 */
/* The packets of an MQTT broker, in both versions. A message that was read is written and read again. */
#include "drivers/mqtt_packet.h"

static void delivery_check(const struct mqtt_delivery *first, bool is_v5)
{
	struct buf block = { 0 }, written = { 0 };
	struct mqtt_packet packet;
	struct mqtt_delivery second;
	(void)mqtt_filter_may_match(first->payload, first->topic);
	mqtt_delivery_describe(&block, first);
	(void)mqtt_properties_put(&written, &(struct flow_msg) { .header = buf_slice(&block), .key = SLICE("k") });
	buf_clear(&written);
	bool is_valid = mqtt_publish_put(&written, is_v5, first, SIZE_MAX);
	struct slice left = buf_slice(&written);
	is_valid = is_valid && mqtt_packet_take(&left, &packet) == OK && mqtt_publish_parse(&packet, is_v5, &second);
	ASSERT(is_valid && left.n == 0 && second.id == first->id && slice_eq(second.topic, first->topic));
	ASSERT(slice_eq(second.properties, first->properties) && slice_eq(second.payload, first->payload));
	buf_deinit(&block);
	buf_deinit(&written);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct mqtt_packet packet, part;
	for (struct slice left = slice_of(data, size), before = left; mqtt_packet_take(&left, &packet) == OK;
		before = left) {
		struct slice cut = slice_first(before, packet.bytes - 1);
		struct mqtt_terms terms = { 0 };
		struct mqtt_delivery delivery;
		struct mqtt_answer answer;
		ASSERT(packet.bytes == before.n - left.n && mqtt_packet_take(&cut, &part) == ERR_AGAIN);
		(void)mqtt_connack_parse(&packet, &terms);
		for (int is_v5 = 0; is_v5 <= 1; is_v5++) {
			(void)mqtt_answer_parse(&packet, is_v5, &answer);
			if (mqtt_publish_parse(&packet, is_v5, &delivery)) delivery_check(&delivery, is_v5);
		}
	}
	return 0;
}

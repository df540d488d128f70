/* SPDX-License-Identifier: Apache-2.0 */
/* The parts of MQTT, Kafka and Redis that need no server: packets, computed names, marks, the pace, and gaps. */
#include "check.h"
#include "drivers/kafka.h"
#include "drivers/mqtt_packet.h"
#include "redis/redis_position.h"

static void a_value_is_never_syntax_in_a_computed_name(void **state)
{
	static const struct {
		const struct connector_kind *kind;
		const char *before, *value;
		bool is_valid;
	} cases[] = { { &mqtt_kind, "dev/", "a b.$", true }, { &mqtt_kind, "dev/", "a/b", false },
		{ &mqtt_kind, "dev/", "+", false }, { &mqtt_kind, "dev/", "#", false },
		{ &mqtt_kind, "dev/", "\xc2\x85", false }, { &mqtt_kind, "dev/", "\xef\xbf\xbf", false },
		{ &mqtt_kind, "", "$SYS", false }, { &mqtt_kind, "$aws/", "$x", true },
		{ &kafka_kind, "orders.", "eu-1", true }, { &kafka_kind, "orders.", "e u", false },
		{ &kafka_kind, "", "__consumer_offsets", false }, { &kafka_kind, "_", "_transaction_state", false },
		{ &redis_kind, "s:", "a b*{c}", true } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		const struct slice literals[] = { slice_of_str(cases[i].before), SLICE("") };
		const struct slice value = slice_of_str(cases[i].value);
		struct buf name = { 0 }, why = { 0 };
		assert_int_equal(cases[i].kind->compute(&(struct flow_parts) { literals, &value, 1 }, &name, &why),
			cases[i].is_valid);
		assert_int_equal(why.n == 0, cases[i].is_valid);
		if (cases[i].is_valid) assert_string_equal(buf_str(&name) + literals[0].n, cases[i].value);
		buf_deinit(&name);
		buf_deinit(&why);
	}
}

static void an_mqtt_packet_is_taken_only_when_it_is_whole(void **state)
{
	const struct {
		struct slice text;
		enum err result;
		size_t bytes;
	} cases[] = { { SLICE("\xd0\0"), OK, 2 }, { SLICE(""), ERR_AGAIN, 0 },
		{ SLICE("\x30\x80\x80\x80"), ERR_AGAIN, 0 }, { SLICE("\x30\x80\1"), ERR_AGAIN, 131 },
		{ SLICE("\x30\x80\x80\x80\x80"), ERR_PARSE, 0 } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct slice left = cases[i].text;
		struct mqtt_packet packet;
		assert_int_equal(mqtt_packet_take(&left, &packet), cases[i].result);
		assert_int_equal(packet.bytes, cases[i].bytes);
		assert_int_equal(left.n, cases[i].result == OK ? 0 : cases[i].text.n);
	}
}

static void an_mqtt_source_keeps_each_topic_that_its_filter_may_match(void **state)
{
	static const struct {
		const char *filter, *topic;
		bool may_match;
	} cases[] = { { "a/b", "a/b", true }, { "a/b", "a/c", false }, { "a/b", "a", false }, { "a/b", "a/b/", false },
		{ "a/+", "a/", true }, { "a/+", "a", false }, { "a/+", "a/b/c", false }, { "a/#", "a", true },
		{ "a/#", "a/b/c", true }, { "a/#", "ab", false }, { "+/+", "/", true }, { "a/+", "a/v1.2", true },
		{ "$share/g/a/+", "a/b", true }, { "$share/g/a/+", "b/b", false }, { "$queue/a", "a", true },
		{ "a/v1.2", "a/v1/2", true }, { "a/b", "a.b", false } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++)
		if (mqtt_filter_may_match(slice_of_str(cases[i].filter), slice_of_str(cases[i].topic)) !=
			cases[i].may_match)
			fail_msg("%s and %s", cases[i].filter, cases[i].topic);
}

static void control_characters_of_mqtt_keep_their_bytes_in_headers(void **state)
{
	const struct mqtt_packet packet = {
		.type = MQTT_PUBLISH, .flags = 2, .body = SLICE("\0\3x\ty\0\7\x0e\2\0\0\0\1\x26\0\1n\0\3x\0yz")
	};
	struct mqtt_delivery delivery;
	struct buf block = { 0 }, scratch = { 0 };
	(void)state;
	assert_true(mqtt_publish_parse(&packet, true, &delivery));
	assert_true(delivery.id == 7 && slice_eq(delivery.payload, SLICE("z")));
	mqtt_delivery_describe(&block, &delivery);
	const struct slice topic = connector_header_find(buf_slice(&block), "Mqtt-Topic");
	assert_true(slice_eq(flow_bytes_decode(topic, &scratch), SLICE("x\ty")));
	assert_true(
		slice_eq(flow_bytes_decode(connector_header_find(buf_slice(&block), "n"), &scratch), SLICE("x\0y")));
	buf_deinit(&block);
	buf_deinit(&scratch);
}

static void a_kafka_position_keeps_as_many_marks_as_fit(void **state)
{
	struct kafka_position position = { .count = 2, .offsets = { 9, 3 }, .fingerprints = { { 7, 42 } } };
	struct kafka_position read = { 0 };
	struct buf stored = { 0 };
	(void)state;
	for (size_t count = 2; count <= KAFKA_PARTITIONS_MAX; count += KAFKA_PARTITIONS_MAX - 2) {
		position.count = count;
		buf_clear(&stored);
		kafka_position_encode(&stored, &position);
		assert_true(stored.n <= FLOW_POSITION_BYTES_MAX && kafka_position_decode(&read, buf_slice(&stored)));
		assert_true(read.count == count && read.offsets[0] == 9 && read.offsets[1] == 3);
		assert_true(read.fingerprints[0].end == 7 && read.fingerprints[0].digest == 42 &&
			    read.fingerprints[1].end == 0);
	}
	buf_deinit(&stored);
}

static void a_kafka_position_without_marks_is_read(void **state)
{
	struct kafka_position read = { 0 };
	(void)state;
	assert_true(kafka_position_decode(&read, SLICE("\1\5\0\0\0\7\0\0\0\0\0\0\0\3\0\0\0\0\0\0\0")));
	assert_true(read.cluster == 5 && read.count == 2 && read.offsets[0] == 7 && read.offsets[1] == 3);
	assert_true(read.fingerprints[0].end == 0 && read.fingerprints[1].end == 0);
}

static void a_kafka_source_reads_further_ahead_only_while_that_takes_little_memory(void **state)
{
	const struct kafka_load starved = { 1000, 100000, 100000, 80, true, 1000000 };
	const struct kafka_load inflated = { 100, 100 * MIB, 10000, 300, true, 1000000 };
	struct kafka_pace pace = kafka_first_pace;
	(void)state;
	assert_false(kafka_pace_adjust(&pace, &(struct kafka_load) { .has_starved = true, .behind_count = 1000000 }));
	assert_true(kafka_pace_adjust(&pace, &starved) && pace.fetch_bytes > kafka_first_pace.fetch_bytes);
	assert_true(kafka_pace_adjust(&pace, &inflated) && pace.fetch_bytes == kafka_first_pace.fetch_bytes);
	assert_false(kafka_pace_adjust(&pace, &inflated));
}

static void entries_that_redis_deletes_ahead_of_a_busy_source_are_counted(void **state)
{
	const struct redis_stream_info info = { true, true, 7, 9, { 1, 0 }, { 9, 0 }, { 9, 0 } };
	struct redis_position p = { .id = { 5, 0 }, .count = 5, .has_count = true };
	struct redis_gap gap = { 0 };
	(void)state;
	redis_position_check(&p, &info, &gap);
	for (uint64_t ms = 8; ms <= 10; ms++) {
		assert_int_equal(gap.text.n, 0);
		redis_position_advance(&p, (struct redis_id) { ms, 0 }, 0, &gap);
	}
	assert_true(gap.count == 2 && p.count == 10);
	buf_deinit(&gap.text);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_value_is_never_syntax_in_a_computed_name),
		cmocka_unit_test(an_mqtt_packet_is_taken_only_when_it_is_whole),
		cmocka_unit_test(an_mqtt_source_keeps_each_topic_that_its_filter_may_match),
		cmocka_unit_test(control_characters_of_mqtt_keep_their_bytes_in_headers),
		cmocka_unit_test(a_kafka_position_keeps_as_many_marks_as_fit),
		cmocka_unit_test(a_kafka_position_without_marks_is_read),
		cmocka_unit_test(a_kafka_source_reads_further_ahead_only_while_that_takes_little_memory),
		cmocka_unit_test(entries_that_redis_deletes_ahead_of_a_busy_source_are_counted),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}

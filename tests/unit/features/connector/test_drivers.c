/* SPDX-License-Identifier: Apache-2.0 */
/* The parts of the drivers that need no other server: Kafka's keys and positions, the checks of
 * resources, and a missing library. */
#include "check.h"
#include "child.h"
#include "drivers/kafka.h"

static void any_kafka_key_survives_its_header(void **state)
{
	const struct slice keys[] = { SLICE("order 7"), SLICE("\xc3\xa4"), SLICE("\0\1\2"), SLICE("a\r\nb"),
		SLICE(" a"), SLICE("\xff"), SLICE("") };
	struct buf block = { 0 }, scratch = { 0 };
	(void)state;
	assert_null(kafka_key_of_header(SLICE_NULL, &scratch).p);
	for (size_t i = 0; i < COUNT_OF(keys); i++) {
		buf_clear(&block);
		kafka_key_to_header(&block, keys[i]);
		struct slice key = kafka_key_of_header(buf_slice(&block), &scratch);
		assert_true(key.p && slice_eq(key, keys[i]));
		assert_int_equal(connector_header_find(buf_slice(&block), "Kafka-Key-Base64").p != NULL, i >= 2);
	}
	buf_deinit(&block);
	buf_deinit(&scratch);
}

static void a_kafka_position_has_an_offset_for_each_partition(void **state)
{
	struct kafka_position position = { .cluster = 0x01020304, .count = 2, .offsets = { 5, INT64_MAX } }, read;
	struct buf stored = { 0 };
	(void)state;
	/* The first version of the format, which is only read. */
	buf_append_slice(&stored, SLICE("\1\4\3\2\1\5\0\0\0\0\0\0\0\xff\xff\xff\xff\xff\xff\xff\x7f"));
	assert_true(kafka_position_decode(&read, buf_slice(&stored)));
	assert_true(read.cluster == position.cluster && read.count == 2 && read.offsets[0] == 5 &&
		    read.offsets[1] == INT64_MAX);
	assert_false(kafka_position_decode(&read, slice_of(stored.p, stored.n - 1)));
	assert_false(kafka_position_decode(&read, SLICE("\2\0\0\0\0")));
	assert_false(kafka_position_decode(&read, SLICE("\1\0\0\0\0\0\0\0\0\0\0\0\x80")));
	buf_clear(&stored);
	position.count = KAFKA_PARTITIONS_MAX;
	kafka_position_encode(&stored, &position);
	assert_true(kafka_position_decode(&read, buf_slice(&stored)));
	buf_append_le64(&stored, 0);
	assert_false(kafka_position_decode(&read, buf_slice(&stored)));
	buf_deinit(&stored);
}

static void resources_are_checked(void **state)
{
	static const struct {
		const struct connector_kind *kind;
		enum connector_role role;
		const char *resource;
		bool is_valid;
	} cases[] = {
		{ &kafka_kind, CONNECTOR_SOURCE, "Orders.v1_a-b", true },
		{ &kafka_kind, CONNECTOR_SOURCE, "^orders.*", false },
		{ &postgres_kind, CONNECTOR_SOURCE, "All_tables-1", true },
		{ &postgres_kind, CONNECTOR_SOURCE, "a'b", false },
		{ &postgres_kind, CONNECTOR_SOURCE, "a\"b", false },
		{ &postgres_kind, CONNECTOR_SINK, "a\"b", true },
		{ &mqtt_kind, CONNECTOR_SOURCE, "+/a/+/#", true },
		{ &mqtt_kind, CONNECTOR_SOURCE, "#", true },
		{ &mqtt_kind, CONNECTOR_SOURCE, "a/#/b", false },
		{ &mqtt_kind, CONNECTOR_SOURCE, "a+", false },
		{ &mqtt_kind, CONNECTOR_SOURCE, "+a", false },
		{ &mqtt_kind, CONNECTOR_SINK, "a/+", false },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		const struct connector_definition d = { .kind = cases[i].kind,
			.user = "shop",
			.path = cases[i].kind == &postgres_kind ? "shop" : "",
			.role = cases[i].role,
			.resource = cases[i].resource };
		struct buf why = { 0 };
		assert_int_equal(d.kind->check(&d, &why), cases[i].is_valid);
		assert_int_equal(why.n == 0, cases[i].is_valid);
		buf_deinit(&why);
	}
}

static void a_missing_library_is_named_with_its_package(void **state)
{
	struct driver_child child = { .mutex = PTHREAD_MUTEX_INITIALIZER };
	const struct driver_library library = { "libthebes-missing.so.1", "libthebes-missing1", NULL, 0 };
	(void)state;
	assert_false(driver_load(&child.driver, &library, NULL));
	assert_non_null(
		strstr(buf_str(&child.failure), "libthebes-missing.so.1: install the package libthebes-missing1"));
	buf_deinit(&child.failure);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(any_kafka_key_survives_its_header),
		cmocka_unit_test(a_kafka_position_has_an_offset_for_each_partition),
		cmocka_unit_test(resources_are_checked),
		cmocka_unit_test(a_missing_library_is_named_with_its_package),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}

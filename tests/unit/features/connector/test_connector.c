/* SPDX-License-Identifier: Apache-2.0 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "definition.h"
#include "redis/redis_position.h"
#include "redis/resp.h"

#define URL(text) "{\"url\":\"" text "\"}"
#define HOOK "{\"url\":\"https://h/in\",\"secret\":\"hunter2-hunter2-hunter2\"}"

static void definitions_are_refused_without_repeating_a_password(void **state)
{
	static const struct {
		const char *fields, *resource, *reason; /* "": valid */
	} cases[] = { { URL("redis://u@[::1]:7/3?maxlen=9"), "s?field=a%26b", "" }, { HOOK, "a/b", "" },
		{ URL("redis://u:hunter2@h"), "s", "give it as the secret" },
		{ URL("redis://u:hunter2/x@h"), "s", "HOST:PORT" },
		{ URL("redis://h?password=hunter2"), "s", "has no option" },
		{ URL("redis://h,i"), "s", "at most 1 host" }, { URL("redis://h:65536"), "s", "HOST:PORT" },
		{ URL("redis://h"), "", "name of a stream" }, { URL("redis://h"), "s?maxlen=0", "a number from 1" },
		{ URL("file:///etc"), "", "must begin with" },
		{ "{\"url\":\"rediss://h\",\"tls_ca\":\"/etc/ca.pem\"}", "s", "not the name of a file" },
		{ "{\"url\":\"redis://h\",\"password\":\"hunter2\"}", "s", "the fields are" },
		{ URL("https://h"), "", "signing key" }, { HOOK, "../admin", "no segment" },
		{ HOOK, "%2e%2e", "no segment" }, { URL("s3://k@h"), "", "needs a bucket" },
		{ URL("s3://k@h/b/own"), "../other", "no segment" },
		{ URL("s3://k@h/b"), "p?style=host", "only the connector" } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct connector_definition d;
		struct buf why = { 0 };
		json_t *fields = json_loads(cases[i].fields, 0, NULL);
		assert_int_equal(definition_parse(&d, fields, CONNECTOR_SINK, slice_of_str(cases[i].resource), &why),
			!*cases[i].reason);
		assert_non_null(strstr(buf_str(&why), cases[i].reason));
		assert_null(strstr(buf_str(&why), "hunter2"));
		definition_deinit(&d);
		buf_deinit(&why);
		json_decref(fields);
	}
}

static void secrets_are_hidden_in_texts_of_other_systems(void **state)
{
	struct buf text = { 0 };
	(void)state;
	definition_print_safely(
		&text, &(struct connector_definition) { .secret = "hunter2", .token = "" }, SLICE("bad\nhunter2!\n"));
	assert_string_equal(buf_str(&text), "bad ***!");
	buf_deinit(&text);
}

static void headers_of_other_systems_cannot_steer_a_station(void **state)
{
	struct buf block = { 0 };
	(void)state;
	connector_header_add(&block, SLICE("nats-Rollup"), SLICE("all"));
	connector_header_add(&block, SLICE("a: b"), SLICE("c\r\nNats-Rollup: all"));
	assert_string_equal(buf_str(&block), "NATS/1.0\r\nOrigin-nats-Rollup: all\r\n=?binary?B?YTogYg==?=: "
					     "=?binary?B?Yw0KTmF0cy1Sb2xsdXA6IGFsbA==?=\r\n\r\n");
	buf_deinit(&block);
}

#define NOW 1800000000000
#define STREAM(length, added, first, last)                                                                             \
	{                                                                                                              \
		true, true, length, added, { first, 0 }, { last, 0 }, { last, 0 }                                      \
	}

static void position_in_redis_follows_a_trimmed_or_replaced_stream(void **state)
{
	static const struct {
		const char *before;
		struct redis_stream_info info;
		const char *after, *finding;
	} cases[] = { { "", STREAM(2, 9, 8, 9), "0-0 7", "" }, { "5-0 5", STREAM(9, 9, 1, 9), "5-0 5", "" },
		{ "5-0 5", STREAM(4, 9, 6, 9), "5-0 5", "" }, { "5-0 5", STREAM(0, 5, 0, 5), "5-0 5", "" },
		{ "5-0 5", STREAM(2, 9, 8, 9), "5-0 7", "2 of its" },
		{ "9-0 8", STREAM(8, 9, 1, 9), "9-0 9", "1 of its" },
		{ "5-0 5", STREAM(1, 1, 1, 1), "0-0 0", "its beginning" },
		{ "5-0 5", STREAM(2, 2, 1, 7), "0-0 0", "its beginning" }, { "5-0 5", { 0 }, "0-0 0", "its beginning" },
		{ "1800000000005-0 5", { 0 }, "1800000000005-0 5", "" },
		{ "1800000000005-0 5", STREAM(3, 3, NOW + 1, NOW + 3), "1800000000003-0 3", "continues after" },
		{ "1800000000005-0 5", STREAM(1, 1, NOW + 9, NOW + 9), "1800000000005-0 0", "continues after" } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct redis_position p;
		struct redis_gap gap = { 0 };
		struct buf text = { 0 };
		assert_true(redis_position_parse(slice_of_str(cases[i].before), &p));
		redis_position_check(&p, &cases[i].info, &gap);
		redis_position_print(&text, &p);
		assert_string_equal(buf_str(&text), cases[i].after);
		assert_true(*cases[i].finding ? strstr(buf_str(&gap.text), cases[i].finding) != NULL : gap.text.n == 0);
		buf_deinit(&gap.text);
		buf_deinit(&text);
	}
}

static void replies_of_redis_are_parsed_one_value_at_a_time(void **state)
{
	static const struct {
		const char *text;
		enum err result;
	} cases[] = { { "+OK\r\n", OK }, { ":-1\r\n", OK }, { "$2\r\n\r\n\r\n", OK }, { "*-1\r\n", OK },
		{ "$2\r\nab\r", ERR_AGAIN }, { "*1", ERR_AGAIN }, { "$1\r\nab\r\n", ERR_PARSE },
		{ "$536870913\r\n", ERR_PARSE }, { "*-2\r\n", ERR_PARSE }, { "+OK\n", ERR_PARSE },
		{ "HTTP/1.1 400\r\n", ERR_PARSE } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct slice left = slice_of_str(cases[i].text);
		struct resp_value value;
		assert_int_equal(resp_take(&left, &value), cases[i].result);
		assert_int_equal(left.n, cases[i].result == OK ? 0 : strlen(cases[i].text));
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(definitions_are_refused_without_repeating_a_password),
		cmocka_unit_test(secrets_are_hidden_in_texts_of_other_systems),
		cmocka_unit_test(headers_of_other_systems_cannot_steer_a_station),
		cmocka_unit_test(position_in_redis_follows_a_trimmed_or_replaced_stream),
		cmocka_unit_test(replies_of_redis_are_parsed_one_value_at_a_time) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}

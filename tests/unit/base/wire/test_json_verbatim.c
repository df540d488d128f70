/* SPDX-License-Identifier: Apache-2.0 */
#include "check.h"

#include "thebes/json_verbatim.h"

static const char *const names[] = { "a", "bc", nullptr };

static void members_are_quoted_and_restored(void **)
{
	static const struct {
		const char *json, *quoted;
	} cases[] = {
		{ "{\"a\":19.90,\"b\":1.0}", "{\"a\":\"19.90\",\"b\":1.0}" },
		{ "[{ \"bc\" : [1, {\"a\":2}] }]", "[{ \"bc\" : \"[1, {\\\"a\\\":2}]\" }]" },
		{ "{\"a\":\"},\\\\\",\"bc\":null}", "{\"a\":\"\\\"},\\\\\\\\\\\"\",\"bc\":\"null\"}" },
		{ "{\"\\u0061\":1}", "{\"\\u0061\":\"1\"}" },
		{ "{\"x\":\"a\",\"y\":\"\\\"a\\\":1\"}", "{\"x\":\"a\",\"y\":\"\\\"a\\\":1\"}" },
		{ "{\"a\":}", "{\"a\":}" },
		{ "{\"a\":[1", "{\"a\":\"[1\"" },
		{ "{\"a\":", "{\"a\":" },
		{ "{\"\\", "{\"\\" },
		{ "", "" },
	};
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct buf quoted = {}, restored = {};
		json_quote_members(&quoted, slice_of_str(cases[i].json), names);
		assert_string_equal(buf_str(&quoted), cases[i].quoted);
		json_unquote_members(&restored, buf_slice(&quoted), names);
		assert_string_equal(buf_str(&restored), cases[i].json);
		buf_deinit(&quoted);
		buf_deinit(&restored);
	}
}

static void minifying_keeps_numbers_and_keys(void **)
{
	struct buf text = {};
	json_minify(&text, SLICE(" {\n\t\"z\": 19.90,\r\n \"z\": [1E2, \"a \\u00e9\\n\"] } "));
	assert_string_equal(buf_str(&text), "{\"z\":19.90,\"z\":[1E2,\"a \xc3\xa9\\n\"]}");
	buf_deinit(&text);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(members_are_quoted_and_restored),
		cmocka_unit_test(minifying_keeps_numbers_and_keys),
	};
	return cmocka_run_group_tests(tests, nullptr, nullptr);
}

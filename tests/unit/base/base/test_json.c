/* SPDX-License-Identifier: Apache-2.0 */
#include <stdlib.h>

#include "check.h"
#include "thebes/json.h"

static void fields_are_found_by_their_path(void **state)
{
	(void)state;
	json_t *o = json_pack("{s:{s:i,s:i,s:b,s:s,s:o}}", "a", "up", 7, "down", -7, "flag", 1, "text", "x", "time",
		json_time_new(1500));
	assert_int_equal(json_get_count(o, "a.up"), 7);
	assert_int_equal(json_get_count(o, "a.down"), 0);
	assert_int_equal(json_get_number(o, "a.down"), -7);
	assert_true(json_get_flag(o, "a.flag"));
	assert_true(json_field_is(o, "a.text", "x"));
	assert_int_equal(json_get_time_ns(o, "a.time"), 1500);
	json_decref(o);
}

static void missing_fields_and_other_types_are_empty(void **state)
{
	(void)state;
	static const char *const paths[] = { "missing", "null", "real", "TEXT", "text.below", "with.dot", "" };
	json_t *o = json_pack("{s:n,s:f,s:s,s:i}", "null", "real", 1.5, "text", "x", "with.dot", 1);
	for (size_t i = 0; i < COUNT_OF(paths); i++) {
		assert_int_equal(json_get_number(o, paths[i]), 0);
		assert_string_equal(json_get_text(o, paths[i]), "");
		assert_null(json_get_slice(o, paths[i]).p);
		assert_false(json_get_flag(o, paths[i]));
		assert_null(json_get_field(NULL, paths[i]));
	}
	assert_true(json_is_null(json_get_field(o, "null")));
	json_decref(o);
}

static void a_slice_includes_nul_and_a_text_ends_there(void **state)
{
	(void)state;
	json_t *o = json_object();
	json_field_set(o, "text", json_text_new(SLICE("a\0b")));
	assert_true(slice_eq(json_get_slice(o, "text"), slice_of("a\0b", 3)));
	assert_string_equal(json_get_text(o, "text"), "a");
	json_decref(o);
}

static void a_new_text_may_be_empty_and_must_be_utf8(void **state)
{
	(void)state;
	json_t *empty = json_text_new(SLICE_NULL);
	assert_string_equal(json_string_value(empty), "");
	assert_null(json_text_new(SLICE("\xff")));
	json_decref(empty);
}

static void dumps_are_appended(void **state)
{
	(void)state;
	struct buf b = { 0 };
	json_t *o = json_pack("{s:i}", "a", 1);
	assert_true(json_dump_append(&b, o, JSON_COMPACT));
	assert_false(json_dump_append(&b, NULL, JSON_ENCODE_ANY));
	assert_false(json_dump_append(&b, json_true(), 0));
	assert_true(json_dump_append(&b, json_true(), JSON_ENCODE_ANY));
	CHECK_BUF(&b, "{\"a\":1}true");
	buf_deinit(&b);
	json_decref(o);
}

static void compact_dumps_equal_those_of_jansson(void **state)
{
	static const size_t variants[] = { 0, JSON_EMBED, JSON_REAL_PRECISION(6), JSON_SORT_KEYS };
	(void)state;
	json_t *o = json_loads("{\"z\":[0,-1,9223372036854775807,0.1,true,null,{},[],\"\"],"
			       "\"k\\\"\\u00e9\":{\"\":\"a/~\\n\\\\\\u0000\\u007f\\u20ac\"}}",
		JSON_ALLOW_NUL, NULL);
	assert_non_null(o);
	for (unsigned depth = 0; depth < 40; depth++, o = json_pack("[o,i]", o, 1)) {
		for (size_t i = 0; i < COUNT_OF(variants); i++) {
			struct buf b = { 0 };
			char *expected = json_dumps(o, JSON_COMPACT | variants[i]);
			assert_true(json_dump_append(&b, o, JSON_COMPACT | variants[i]));
			assert_string_equal(buf_str(&b), expected);
			free(expected);
			buf_deinit(&b);
		}
	}

	struct buf b = { 0 };
	(void)json_array_append_new(o, json_string_nocheck("\xff"));
	assert_false(json_dump_append(&b, o, JSON_COMPACT));
	buf_deinit(&b);
	json_decref(o);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(fields_are_found_by_their_path),
		cmocka_unit_test(missing_fields_and_other_types_are_empty),
		cmocka_unit_test(a_slice_includes_nul_and_a_text_ends_there),
		cmocka_unit_test(a_new_text_may_be_empty_and_must_be_utf8),
		cmocka_unit_test(dumps_are_appended),
		cmocka_unit_test(compact_dumps_equal_those_of_jansson),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}

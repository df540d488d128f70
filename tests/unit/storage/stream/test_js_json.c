/* SPDX-License-Identifier: Apache-2.0 */
/* JSON requests are read as nats-server does: keys in any case, the last one counts, null means absent, types are
 * checked. */
#include "check.h"

#include <jansson.h>

#include "thebes/js_json.h"

struct parsed {
	uint64_t number;
	bool flag;
	struct slice text;
	uint8_t kept[64]; /* the text, which the object refers to */
};

static bool json_parse(const char *json, struct parsed *t, struct js_error *e)
{
	const struct js_param wants[] = { { "seq", JS_U64, &t->number }, { "no_erase", JS_BOOL, &t->flag },
		{ "filter", JS_TEXT, &t->text } };
	*t = (struct parsed) { .number = 77, .text = SLICE("before") };
	*e = (struct js_error) { 0 };
	json_t *root = js_json_load(slice_of_str(json), e);
	if (!root) return false;
	bool good = js_json_params(root, wants, COUNT_OF(wants), e);
	if (good) t->text = slice_of(memcpy(t->kept, t->text.p, t->text.n), t->text.n);
	json_decref(root);
	return good;
}

static void what_is_taken(void **state)
{
	static const struct {
		const char *json;
		uint64_t number;
		bool flag;
		const char *text;
	} cases[] = {
		{ "{}", 77, false, "before" },
		{ "null", 77, false, "before" },
		{ "{\"seq\":5,\"no_erase\":true,\"filter\":\"a.b\"}", 5, true, "a.b" },
		{ "{\"SEQ\":5,\"No_Erase\":true,\"FilTer\":\"a.b\"}", 5, true, "a.b" },
		{ "{\"seq\":5,\"Seq\":6,\"SEQ\":7}", 7, false, "before" },
		{ "{\"seq\":null,\"no_erase\":null,\"filter\":null}", 77, false, "before" },
		{ "{\"other\":\"x\",\"seqs\":1}", 77, false, "before" },
		{ "{\"seq\":9223372036854775807}", INT64_MAX, false, "before" },
		{ "{\"seq\":9223372036854775808}", (uint64_t)INT64_MAX + 1, false, "before" },
		{ "{\"a\\\"9223372036854775808\":\"18446744073709551615\",\"seq\" : 18446744073709551615 "
		  ",\"no_erase\":true}",
			UINT64_MAX, true, "before" },
		/* invalid UTF-8 and lone surrogates, as Go's decoder reads them */
		{ "{\"filter\":\"\xff.\xc3(\"}", 77, false, "\xef\xbf\xbd.\xef\xbf\xbd(" },
		{ "{\"filter\":\"\\ud83d\\ude00\\ud83d.\\\\ud83d\\uDE00\"}", 77, false,
			"\xf0\x9f\x98\x80\xef\xbf\xbd.\\ud83d\xef\xbf\xbd" },
	};
	struct parsed t;
	struct js_error e;
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		if (!json_parse(cases[i].json, &t, &e)) fail_msg("%s: %s", cases[i].json, e.text);
		assert_int_equal(t.number, cases[i].number);
		assert_int_equal(t.flag, cases[i].flag);
		assert_true(slice_eq_str(t.text, cases[i].text));
	}
}

static void what_is_refused(void **state)
{
	static const char *const cases[] = { "", "{", "[]", "5", "null x", "{\"seq\":-1}", "{\"seq\":\"1\"}",
		"{\"seq\":1.0}", "{\"SEQ\":true}", "{\"no_erase\":1}", "{\"filter\":5}", "{\"filter\":[\"a\"]}",
		"{\"seq\":1} x", "{\"filter\":\"\\u0000\"}", "{\"seq\":99999999999999999999}" };
	struct parsed t;
	struct js_error e;
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		if (json_parse(cases[i], &t, &e)) fail_msg("accepted: %s", cases[i]);
		assert_int_equal(js_error_code(e.id), 10025);
		assert_true(strlen(e.text) > strlen("invalid JSON: "));
	}
	assert_null(js_json_get(NULL, "seq"));
}

/* Pads the JSON beyond the size up to which jansson parses it. */
static json_t *load_padded(const char *json, struct js_error *e)
{
	struct buf text = { 0 };
	buf_printf(&text, "%*s%s", JS_JSON_SMALL_BYTES, " ", json);
	json_t *root = js_json_load_with_text(buf_slice(&text), e);
	buf_deinit(&text);
	return root;
}

static void large_requests_are_read_like_small_ones(void **state)
{
	static const char *const cases[] = { "{}", " { \"a\" : [ 1 , -2, 0.5e3, true, null, {}, [] ] }\r\n",
		"{\"a\":{\"b\":\"c\",\"\":\"\"},\"a\":18446744073709551615}",
		"{\"\\u00e9\":\"plain text\\\"\\\\\\/\\b\\f\\n\\r\\t\\u0001\\u20ac\\ud83d\\ude00é\"}",
		"{\"a\":\"\xff.\xc3(\\ud83d\\ud83d.\\uDE00\"}", "", "[]", "{", "{\"a\"}", "{\"a\":}", "{\"a\":1,}",
		"{\"a\":[1,]}", "{\"a\":01}", "{\"a\":tru}", "{\"a\":1e999}", "{\"a\":\"\\x\"}", "{\"a\":\"\\u12\"}",
		"{\"a\":\"\n\"}", "{\"a\":\"\\u0000\"}", "{\"a\":\"b", "{\"a\":\"b\\", "{} x" };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct js_error e;
		json_t *small = js_json_load(slice_of_str(cases[i]), &e), *large = load_padded(cases[i], &e);
		if (small ? !json_equal(small, large) : large != NULL) fail_msg("differs: %s", cases[i]);
		assert_true((small != NULL) == (i < 5));
		if (!large) assert_int_equal(js_error_code(e.id), 10025);
		json_decref(small);
		json_decref(large);
	}
}

static void large_requests_have_few_values_and_levels(void **state)
{
	static const struct {
		const char *part, *problem;
	} cases[] = { { "0,", "too many values" }, { "[", "nested too deeply" } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct buf text = { 0 };
		struct js_error e;
		buf_append_str(&text, "{\"content\":[");
		for (int n = 0; n < 5000; n++) buf_append_str(&text, cases[i].part);
		assert_null(load_padded(buf_str(&text), &e));
		assert_non_null(strstr(e.text, cases[i].problem));
		buf_deinit(&text);
	}
}

static void an_object_without_members_is_an_empty_request(void **state)
{
	(void)state;
	static const struct slice empty[] = { SLICE(""), SLICE("{}"), SLICE("{ }"), SLICE(" \t{\r\n}\n") };
	static const struct slice others[] = { SLICE(" "), SLICE("null"), SLICE("[]"), SLICE("{"), SLICE("}"),
		SLICE("}{"), SLICE("{}{}"), SLICE("{}x"), SLICE("{}\0"), SLICE("{\f}"), SLICE("\"\""),
		SLICE("{\"a\":null}") };
	for (size_t i = 0; i < COUNT_OF(empty); i++) assert_true(js_json_is_empty_request(empty[i]));
	for (size_t i = 0; i < COUNT_OF(others); i++) assert_false(js_json_is_empty_request(others[i]));
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(what_is_taken), cmocka_unit_test(what_is_refused),
		cmocka_unit_test(large_requests_are_read_like_small_ones),
		cmocka_unit_test(large_requests_have_few_values_and_levels),
		cmocka_unit_test(an_object_without_members_is_an_empty_request) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}

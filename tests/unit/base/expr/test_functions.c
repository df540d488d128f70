/* SPDX-License-Identifier: Apache-2.0 */
/* Times, regular expressions, hashes, lookups and binary payloads. */
#include "check.h"
#include "thebes/expr.h"
#include "thebes/schema.h"

#define PAYLOAD SLICE("{\"id\":7,\"list\":[1,2]}")

static enum expr_key_state look_up(void *arg, struct slice bucket, struct slice key, struct slice *value)
{
	(void)arg;
	assert_true(slice_eq(bucket, SLICE("b")));
	if (slice_eq(key, SLICE("7")))
		*value = SLICE("{\"tags\":[\"x\"], \"address\":{\"city\": \"Rome\"},\"next\":\"text\"}");
	if (slice_eq(key, SLICE("text"))) *value = SLICE("plain text");
	return value->p ? EXPR_KEY_FOUND : slice_eq(key, SLICE("unread")) ? EXPR_KEY_UNREAD : EXPR_KEY_ABSENT;
}

static struct expr_input *input_of(const struct schema *schema, struct slice payload)
{
	struct expr_input *in = expr_input_new();
	expr_input_set_source(
		in, &(struct expr_source) { .name = SLICE("orders"), .schema = schema, .has_tombstones = true });
	expr_input_set_lookup(in, look_up, NULL);
	expr_input_set(in, SLICE("s"), SLICE_NULL, payload);
	expr_input_set_time(in, 1709210096500000000);
	return in;
}

static void assert_value(const struct schema *schema, struct slice payload, const char *text, const char *wanted)
{
	struct expr_input *in = input_of(schema, payload);
	struct expr_edits *edits = expr_edits_new();
	struct expr_error error;
	struct expr_edited out;
	struct buf edit = { 0 };
	buf_printf(&edit, "payload = %s", text);
	if (!expr_edits_add(edits, EXPR_SET, buf_slice(&edit), &error)) fail_msg("%s: %s", text, error.reason);
	const struct slice got = expr_edits_apply(edits, in, &out) ? out.payload : SLICE("NULL");
	if (!slice_eq_str(got, wanted)) fail_msg("%s is %.*s, not %s", text, SLICE_FMT(got), wanted);
	buf_deinit(&edit);
	expr_edits_free(edits);
	expr_input_free(in);
}

static void functions_are_as_documented(void **state)
{
	static const char *const cases[][2] = {
		{ "source || ' ' || stored_time", "orders 1709210096.5" },
		{ "format_time(stored_time)", "2024-02-29T12:34:56.5Z" },
		{ "format_time(stored_time, '%a %A %u %b %B %H %f %z %%', '-03:30')",
			"Thu Thursday 4 Feb February 09 500000 -0330 %" },
		{ "format_time(stored_time, '%H') BETWEEN 9 AND 17", "true" },
		{ "parse_time('2024-02-29 13:34:56.5+01') = stored_time", "true" },
		{ "parse_time(1709210096500)", "1709210096.5" },
		{ "parse_time('1709210096500000001')", "1709210096.500000001" },
		{ "parse_time('29/feb/2024', '%d/%b/%Y', '+01:00')", "1709161200" },
		{ "parse_time(20240229, '%Y%m%d')", "1709164800" },
		{ "parse_time('2023-02-29')", "NULL" },
		{ "parse_time('2024-02-29x')", "NULL" },
		{ "parse_time('2024-13-01')", "NULL" },
		{ "parse_time('1969-12-31T23:59:59.75Z')", "-0.25" },
		{ "format_time(-0.25)", "1969-12-31T23:59:59.75Z" },
		{ "format_time('0001-01-01')", "0001-01-01T00:00:00Z" },
		{ "format_time(parse_time('9999-12-31'))", "9999-12-31T00:00:00Z" },
		{ "format_time(1709210096500)", "NULL" },
		{ "format_time(1e9999)", "NULL" },
		{ "format_time(0, '%' || 'q')", "NULL" },
		{ "truncate_time(-1, 'day')", "-86400" },
		{ "format_time(truncate_time(stored_time, '15m'))", "2024-02-29T12:30:00Z" },
		{ "format_time(truncate_time(stored_time, 'week'))", "2024-02-26T00:00:00Z" },
		{ "format_time(truncate_time(stored_time, 'quarter'))", "2024-01-01T00:00:00Z" },
		{ "format_time(truncate_time(stored_time, 'day', '+01:00'))", "2024-02-28T23:00:00Z" },
		{ "format_time(truncate_time(stored_time, 'month', '+12:00'))", "2024-02-29T12:00:00Z" },
		{ "regexp_like('Zoë', '(?i)^z..$')", "true" },
		{ "regexp_like('', 'a')", "false" },
		{ "regexp_like(payload.id, '7')", "NULL" },
		{ "regexp_extract('no 42.', ' (\\d+)', 1) + 1", "43" },
		{ "regexp_extract('b', '(a)|b', 1)", "NULL" },
		{ "regexp_replace('a=1,b=2', '(\\w)=(\\d)', '\\2\\\\\\1')", "1\\a,2\\b" },
		{ "regexp_replace('éxb', 'x*', '-')", "-é--b-" },
		{ "regexp_like('aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa!', '^(a+)+$') IS NOT TRUE", "NULL" },
		{ "md5(payload.id)", "8f14e45fceea167a5a36dedd4bea2543" },
		{ "sha1(payload.id)", "902ba3cda1883801594b6e1b452790cc53948fda" },
		{ "sha256(payload.id)", "7902699be42c8a8e46fbbb4501726517e86b22c56a189f7625a6da49081b2451" },
		{ "hmac_sha256('a', 'k')", "78da91511e675587f5b9df78bedebaf5560da2abb88162ee875dcdf744951d9e" },
		{ "hmac_sha256('a', '')", "9615a95d4a336118c435b9cd54c5e8644ab956b573aa2926274a1280b6674713" },
		{ "hash('')", "3244421341483603138" },
		{ "lookup('b', payload.id).address.city", "Rome" },
		{ "lookup('b', lookup('b', 7).next)", "plain text" },
		{ "lookup('b', 'text').a", "NULL" },
		{ "'x' = ANY(lookup('b', 7).tags)", "true" },
		{ "exists(lookup('b', 'text')) AND NOT exists(lookup('b', 8))", "true" },
		{ "lookup('b', payload.other) IS NULL", "true" },
		{ "coalesce(lookup('b', 'unread'), 1)", "NULL" },
		{ "ANY(source IN payload.list WHERE source = 2)", "true" },
		{ "lookup('b', 7).address", "{\"city\": \"Rome\"}" },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) assert_value(NULL, PAYLOAD, cases[i][0], cases[i][1]);
	assert_value(NULL, SLICE("a\xff"), "regexp_like(payload, 'a')", "NULL");
}

static void constant_arguments_are_checked(void **state)
{
	static const char *const cases[][2] = {
		{ "lookup('b', 1)", "only on the messages of a flow" },
		{ "regexp_like(subject, subject)", "in single quotes" },
		{ "regexp_like(subject, '(')", "invalid regular expression" },
		{ "regexp_like(subject, '(?i)[a-é]')", "too large" },
		{ "format_time(0, '%q')", "expected a format" },
		{ "format_time(0, '%H', 'Europe/Atlantis')", "expected a time zone such as" },
		{ "truncate_time(0, 'day', '../UTC')", "expected a time zone such as" },
		{ "CAST(1 AS BLOB)", "expected a type" },
		{ "CAST(1 AS DECIMAL(2, 3))", "from 0 to 2" },
		{ "CAST(1, TEXT)", "expected AS" },
		{ "greatest(1, 'a')", "expected a number, found text" },
		{ "nullif(1)", "another argument" },
		{ "truncate_time(0, '0s')", "or a duration" },
		{ "stored_time > 'yesterday'", "expected a number" },
		{ "payload.event-source", "a hyphen subtracts" },
	};
	struct expr_error error;
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		assert_null(expr_compile(slice_of_str(cases[i][0]), EXPR_VALUE, &error));
		if (!strstr(error.reason, cases[i][1])) fail_msg("%s: %s", cases[i][0], error.reason);
	}
}

static void lookups_of_a_message_are_limited(void **state)
{
	const char *all_absent = "ALL(i IN payload WHERE lookup('b', i) IS NULL)";
	struct buf list = { 0 };
	(void)state;
	buf_append_str(&list, "[1001]");
	for (int i = 1; i <= EXPR_LOOKUPS_MAX + 1; i++) {
		list.n--;
		buf_printf(&list, ",%d]", 1000 + i);
		assert_value(NULL, buf_slice(&list), all_absent, i <= EXPR_LOOKUPS_MAX ? "true" : "NULL");
	}
	buf_deinit(&list);
}

static void protobuf_has_defaults_and_json_stays_json(void **state)
{
	struct schema_error error;
	struct schema *s = schema_compile(SCHEMA_PROTOBUF,
		SLICE("syntax='proto3'; message M { oneof o { int32 a=5; int32 b=1; } int64 id=2; bool paid=3;"
		      "optional int32 n=4; repeated M items=6; }"),
		SLICE_NULL, &error);
	struct buf large = { 0 };
	(void)state;
	assert_value(s, SLICE("\x08\x01\x10\x07"), "json(payload)", "{\"id\":7,\"b\":1,\"paid\":false,\"items\":[]}");
	assert_value(s, SLICE(" 1"), "payload.n", "49"); /* it is also a number of JSON */
	assert_value(s, PAYLOAD, "payload.list[1]", "2");
	assert_value(s, SLICE("\x10"), "payload.id", "NULL");
	assert_value(s, SLICE_NULL, "payload.id", "NULL");
	for (int i = 0; i < 30000; i++) buf_append(&large, "\x32\x00", 2);
	assert_value(s, buf_slice(&large), "coalesce(payload.id, 1)", "NULL");
	buf_deinit(&large);
	schema_free(s);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(functions_are_as_documented),
		cmocka_unit_test(constant_arguments_are_checked), cmocka_unit_test(lookups_of_a_message_are_limited),
		cmocka_unit_test(protobuf_has_defaults_and_json_stays_json) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}

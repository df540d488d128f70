/* SPDX-License-Identifier: Apache-2.0 */
/* Times with their units, intervals, operands of the wrong type, and the forms of PostgreSQL and DuckDB. */
#include "check.h"
#include "thebes/expr_value.h"

/* All times are 2026-03-01T12:00:00Z, except for `later`, which is half a second after it. */
static const struct {
	const char *name, *json;
	enum json_hint mark;
} fields[] = {
	{ "day", "20513", HINT_TIME_DAYS },
	{ "ms", "1772366400000", HINT_TIME_MS },
	{ "us", "1772366400000000", HINT_TIME_US },
	{ "early_ms", "86400000", HINT_TIME_MS },
	{ "at", "\"2026-03-01T12:00:00Z\"", HINT_TIME_TEXT },
	{ "later", "\"2026-03-01T12:00:00.5Z\"", HINT_TIME_TEXT },
	{ "state", "7", HINT_UNNAMED },
	{ "placed", "\"2026-03-01T12:00:00Z\"", HINT_NONE },
	{ "price", "\"19.90\"", HINT_NONE },
	{ "n", "3", HINT_NONE },
	{ "nothing", "null", HINT_NONE },
	{ "list", "[1, \"a\"]", HINT_NONE },
};

struct message {
	struct buf payload, marks;
	struct expr_input *in;
};

static void message_init(struct message *m, enum expr_dialect dialect)
{
	*m = (struct message) { .in = expr_input_new() };
	for (size_t i = 0; i < COUNT_OF(fields); i++) {
		buf_printf(&m->payload, "%c\"%s\":", i ? ',' : '{', fields[i].name);
		json_hints_add(&m->marks, m->payload.n, fields[i].mark);
		buf_append_str(&m->payload, fields[i].json);
	}
	buf_append_byte(&m->payload, '}');
	expr_input_set_dialect(m->in, dialect);
	expr_input_set(m->in, SLICE("s"), SLICE_NULL, buf_slice(&m->payload));
	expr_input_set_hints(m->in, buf_slice(&m->marks));
	expr_input_set_time(m->in, (int64_t)SECONDS(1772366400));
}

static void message_deinit(struct message *m)
{
	expr_input_free(m->in);
	buf_deinit(&m->payload);
	buf_deinit(&m->marks);
}

/* The outcome is the value or NULL, with a ! after a warning; or FAILS, or REFUSED. */
static void assert_outcomes(enum expr_dialect dialect, const char *const (*cases)[2], size_t count)
{
	for (size_t i = 0; i < count; i++) {
		struct message m;
		struct buf got = { 0 };
		struct expr_typing typing;
		message_init(&m, dialect);
		struct expr *x = expr_compile(slice_of_str(cases[i][0]), EXPR_VALUE, &(struct expr_error) { 0 });
		if (!x || expr_value_append(x, m.in, false, &got, &typing))
			buf_append_str(&got, x ? "FAILS" : "REFUSED");
		else if (typing.kind == EXPR_KIND_NULL)
			buf_append_str(&got, "NULL");
		if (expr_input_warning(m.in)) buf_append_byte(&got, '!');
		if (strcmp(buf_str(&got), cases[i][1]) != 0)
			fail_msg("%s is %s, not %s", cases[i][0], buf_str(&got), cases[i][1]);

		expr_free(x);
		buf_deinit(&got);
		message_deinit(&m);
	}
}

static void no_unit_is_guessed_twice(void **state)
{
	static const char *const cases[][2] = {
		{ "CAST(truncate_time('9999-12-31', 'month') AS DATE)", "9999-12-01" },
		{ "CAST(CAST('1972-02-03' AS TIMESTAMP) AS DATE)", "1972-02-03" },
		{ "parse_time(parse_time('9999-12-31'))", "253402214400" },
		{ "CAST(coalesce(payload.absent, floor(parse_time('1971-06-17') + 0.5)) AS DATE)", "1971-06-17" },
		{ "payload.day::date || payload.early_ms::date", "2026-03-011970-01-02" },
		{ "format_time(payload.us)", "2026-03-01T12:00:00Z" },
		{ "truncate_time(payload.ms, 'day') = payload.day", "true" },
		{ "payload.ms", "1772366400000" },
		{ "payload.ms = 1772366400000 AND payload.day * 86400 = 1772323200", "true" },
		{ "payload.ms = stored_time AND payload.us = payload.at AND payload.later > payload.at", "true" },
		{ "payload.ms > '2026-03-01' AND '2026-03-02' > stored_time AND stored_time::date = payload.day",
			"true" },
		{ "greatest(payload.later, payload.ms, stored_time)", "1772366400.5" },
	};
	(void)state;
	assert_outcomes(EXPR_DIALECT_TYPED, cases, COUNT_OF(cases));
}

static void the_dialect_without_hints_keeps_its_results(void **state)
{
	static const char *const cases[][2] = {
		{ "CAST(truncate_time('9999-12-31', 'month') AS DATE)", "1978-01-11" },
		{ "format_time(payload.ms)", "NULL" },
		{ "payload.ms = stored_time", "false" },
		{ "payload.state <> 'PAID'", "NULL!" },
	};
	(void)state;
	assert_outcomes(EXPR_DIALECT_DOUBLES, cases, COUNT_OF(cases));
}

static void intervals_move_times(void **state)
{
	static const char *const cases[][2] = {
		{ "INTERVAL '1 day 2 hours -30 min'", "91800" },
		{ "INTERVAL '1h30m' = INTERVAL '01:30:00' AND INTERVAL '90' MINUTE = INTERVAL 1.5 HOURS", "true" },
		{ "INTERVAL (payload.n) DAY = payload.n * '1 day'::interval", "true" },
		{ "format_time(TIMESTAMP '2024-01-31 08:00' + INTERVAL '1 month')", "2024-02-29T08:00:00Z" },
		{ "(DATE '2024-02-29' - INTERVAL '1 year')::date", "2023-02-28" },
		{ "(-INTERVAL 1 MONTH * 2 + payload.placed)::date", "2026-01-01" },
		{ "payload.ms + INTERVAL '1 second'", "1772366401000" },
		{ "DATE '9999-12-31' + INTERVAL '1 day'", "NULL" },
		{ "DATE '0001-01-31' - INTERVAL '1 month'", "NULL" },
		{ "DATE '2026-03-01' - 1", "2026-02-28" },
		{ "DATE '2026-03-01' - DATE '2025-03-01'", "365" },
		{ "payload.later - payload.ms", "0.5" },
		{ "payload.ms - payload.early_ms", "1772280000000" },
		{ "payload.ms - payload.early_ms < INTERVAL '60 years'", "true" },
		{ "(stored_time - payload.day) / INTERVAL '1 hour'", "12" },
		{ "EXTRACT(EPOCH FROM payload.ms - payload.early_ms)", "1772280000" },
		{ "epoch(INTERVAL '1 year')", "31557600" },
		{ "date_diff('month', '2025-12-31', payload.ms) || date_diff('hours', stored_time, payload.day)",
			"3-12" },
		{ "INTERVAL '1 fortnight'", "REFUSED" },
		{ "INTERVAL '99999 years'", "REFUSED" },
		{ "INTERVAL 1e30 YEAR", "FAILS" },
		{ "payload.placed::interval", "FAILS" },
		{ "DATE 'soon'", "REFUSED" },
		{ "ANY(date IN payload.list WHERE date = 1)", "true" },
	};
	(void)state;
	assert_outcomes(EXPR_DIALECT_TYPED, cases, COUNT_OF(cases));
}

static void a_wrong_type_is_null_and_reported(void **state)
{
	static const char *const cases[][2] = {
		{ "payload.price > 10", "NULL!" },
		{ "payload.placed < stored_time", "NULL!" },
		{ "payload.n IN ('3', '4')", "NULL!" },
		{ "payload.n LIKE '3%'", "NULL!" },
		{ "payload.list = payload.list", "NULL!" },
		{ "payload.price * 2", "NULL!" },
		{ "upper(payload.n)", "NULL!" },
		{ "NOT payload.n", "NULL!" },
		{ "3 = ANY(payload.n)", "NULL!" },
		{ "payload.n IN ('3', 3)", "true" },
		{ "payload.price > 10 OR payload.n = 3", "true" },
		{ "payload.absent > 10 OR payload.nothing > 10 OR number(payload.placed) > 10", "NULL" },
		{ "payload.state <> 'PAID' AND payload.state NOT IN ('A', 'B') AND payload.state NOT LIKE 'P%'",
			"true" },
		{ "payload.state = 'PAID' OR payload.state <> 7", "false" },
	};
	(void)state;
	assert_outcomes(EXPR_DIALECT_TYPED, cases, COUNT_OF(cases));
}

static void a_wrong_type_fails_unless_the_condition_is_decided(void **state)
{
	static const char *const cases[][2] = {
		{ "payload.price > 10", "FAILS!" },
		{ "(payload.price > 10) IS NOT TRUE OR FALSE", "FAILS!" },
		{ "coalesce(payload.price * 2, 5) IN (5, 6)", "FAILS!" },
		{ "TRY_CAST(payload.price * 2 AS INT)", "FAILS!" },
		{ "CASE payload.price WHEN 19.9 THEN 1 ELSE 2 END", "FAILS!" },
		{ "CASE 1 WHEN payload.price * 2 THEN 1 WHEN 1 THEN 2 END", "FAILS!" },
		{ "payload.price > 10 AND payload.n = 3", "FAILS!" },
		{ "2 = ANY(payload.list)", "FAILS!" },
		{ "payload.list || 'a'", "FAILS!" },
		{ "length(payload.n)", "FAILS!" },
		{ "md5(payload.list)", "FAILS!" },
		{ "greatest(payload.list, payload.absent)", "FAILS!" },
		{ "payload.price > 10 OR payload.n = 3", "true" },
		{ "payload.price > 10 AND payload.n = 4", "false" },
		{ "payload.n BETWEEN payload.price AND 2", "false" },
		{ "payload.n IN ('3', 3) AND 'a' = ANY(payload.list)", "true" },
		{ "CASE payload.n WHEN payload.price THEN 1 WHEN 3 THEN 2 END", "2" },
		{ "payload.n IS DISTINCT FROM '3' AND nullif(payload.n, '') = 3", "true" },
		{ "TRY_CAST(payload.price AS NUMERIC) > 10", "true" },
		{ "payload.absent > 10 OR payload.nothing > 10 OR payload.n.deeper > 10", "NULL" },
	};
	(void)state;
	assert_outcomes(EXPR_DIALECT_STRICT, cases, COUNT_OF(cases));
}

static void an_unreadable_payload_fails_unless_the_condition_is_decided(void **state)
{
	static const char *const cases[][3] = {
		{ "{\"n\": 1", "payload.n > 0", "FAILS" },
		{ "{\"n\": 1", "payload.n IS NULL OR subject = 't'", "FAILS" },
		{ "{\"n\": 1", "exists(payload.n)", "FAILS" },
		{ "{\"n\": 1", "json(payload) IS NULL AND payload.n > 0", "FAILS" },
		{ "{\"n\": 1", "payload.n > 0 OR subject = 's'", "true" },
		{ "{\"n\": 1", "json(payload) IS NOT NULL AND payload.n > 0", "false" },
		{ "{\"n\": 1}", "json(payload) IS NOT NULL AND payload.n > 0", "true" },
		{ "{\"n\": \"yes\"}", "payload.n", "FAILS" },
		{ "", "payload.n > 0 OR payload > 0 OR payload + 1 > 0 OR payload", "NULL" },
	};
	static const char *const truths[] = { [EXPR_FALSE] = "false", [EXPR_TRUE] = "true", [EXPR_UNKNOWN] = "NULL" };
	struct expr_input *in = expr_input_new();
	(void)state;
	expr_input_set_dialect(in, EXPR_DIALECT_STRICT);
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		enum expr_truth truth;
		struct expr *x = expr_compile(slice_of_str(cases[i][1]), EXPR_CONDITION, &(struct expr_error) { 0 });
		assert_non_null(x);
		expr_input_set(in, SLICE("s"), SLICE_NULL, slice_of_str(cases[i][0]));
		const char *got = expr_test(x, in, &truth) ? "FAILS" : truths[truth];
		if (strcmp(got, cases[i][2]) != 0) fail_msg("%s is %s, not %s", cases[i][1], got, cases[i][2]);
		expr_free(x);
	}
	expr_input_free(in);
}

static void ilike_folds_unicode_except_in_old_dialects(void **state)
{
	static const char *const cases[][2] = {
		{ "'KÖLN' ILIKE 'k_ln' AND 'KÖLN' ILIKE '%öl%' AND 'köln' ILIKE 'KÖLN'", "true" },
		{ "'МОСКВА' ILIKE 'москва' AND 'ΟΔΟΣ' ILIKE 'οδος' AND 'οδοσ' ILIKE 'οδος' AND 'Μ' ILIKE 'μ'", "true" },
		{ "'Ⱥ東𐐀' ILIKE 'ⱥ_𐐨' AND 'Ö%' ILIKE 'öX%' ESCAPE 'X'", "true" },
		{ "'KÖLN' LIKE 'KöLN' OR 'köln' ILIKE 'kôln' OR 'ÄSS' ILIKE 'äß' OR '' ILIKE 'ä'", "false" },
	};
	static const char *const old_cases[][2] = { { "'KÖLN' ILIKE 'köln'", "false" } };
	(void)state;
	assert_outcomes(EXPR_DIALECT_LENIENT, cases, COUNT_OF(cases));
	assert_outcomes(EXPR_DIALECT_STRICT, cases, COUNT_OF(cases));
	assert_outcomes(EXPR_DIALECT_TYPED, old_cases, COUNT_OF(old_cases));
}

static void forms_are_those_of_postgresql_and_duckdb(void **state)
{
	static const char *const cases[][2] = {
		{ "CASE payload.n WHEN 1 THEN 'one' WHEN 3 THEN 'three' ELSE 'many' END", "three" },
		{ "CASE payload.nothing WHEN NULL THEN 1 END", "NULL" },
		{ "CASE payload.price WHEN 19.9 THEN 1 ELSE 2 END", "2!" },
		{ "CASE subject WHEN 1 THEN 1 END", "REFUSED" },
		{ "-payload.price::numeric(4, 1)::float8 * 2", "-39.8" },
		{ "payload.placed::timestamp with time zone = stored_time", "true" },
		{ "payload.absent IS NOT DISTINCT FROM NULL AND payload.n IS DISTINCT FROM payload.nothing", "true" },
		{ "payload.n IS DISTINCT FROM 3.0 OR payload.list IS DISTINCT FROM [1, 'a']", "false" },
		{ "payload.n IS DISTINCT FROM '3'", "true!" },
		{ "split_part('a--b--', '--', 2) || split_part('a,b,c', ',', -1) || split_part('a', '', 1)", "bca" },
		{ "split_part('a,b', ',', 3) || split_part('a,b', ',', -3) || split_part('a,b', ',', 0)", "" },
		{ "json_build_object('a', payload.n, 'b', ARRAY[payload.nothing, payload.list, TRUE])",
			"{\"a\":3,\"b\":[null,[1,\"a\"],true]}" },
		{ "{'a': [], b: json_object(), \"c\": json_array('\"')}", "{\"a\":[],\"b\":{},\"c\":[\"\\\"\"]}" },
		{ "payload.n = ANY(ARRAY[1, 3]) AND stored_time = ALL([payload.ms, payload.at])", "true" },
		{ "length(json_object('all' VALUE payload))", "1" },
		{ "json_object('a', 1, 'a', 2)", "FAILS" },
		{ "json_object(payload.absent, 1)", "FAILS" },
		{ "json_object('a')", "REFUSED" },
	};
	(void)state;
	assert_outcomes(EXPR_DIALECT_TYPED, cases, COUNT_OF(cases));
}

static enum json_hint mark_after(const struct expr_edited *edited, const char *text)
{
	const uint8_t *found = memmem(edited->payload.p, edited->payload.n, text, strlen(text));
	assert_non_null(found);
	return json_hints_find(edited->hints, (size_t)(found - edited->payload.p) + strlen(text));
}

static void edits_keep_the_marks_at_their_values(void **state)
{
	struct expr_edits *edits = expr_edits_new();
	struct expr_error error;
	struct expr_edited edited;
	struct message m;
	(void)state;
	message_init(&m, EXPR_DIALECT_TYPED);
	assert_true(expr_edits_add(edits, EXPR_REMOVE, SLICE("payload.day"), &error));
	assert_true(expr_edits_add(edits, EXPR_SET, SLICE("payload.ms = 5"), &error));
	assert_true(expr_edits_add(edits, EXPR_SET, SLICE("payload.new.built = {'d': [payload.day]}"), &error));
	assert_true(expr_edits_add(edits, EXPR_SET, SLICE("payload.n = stored_time"), &error));
	assert_true(expr_edits_apply(edits, m.in, &edited));

	assert_int_equal(mark_after(&edited, "\"ms\":"), HINT_NONE);
	assert_int_equal(mark_after(&edited, "\"us\":"), HINT_TIME_US);
	assert_int_equal(mark_after(&edited, "\"n\":"), HINT_TIME_S);
	assert_int_equal(mark_after(&edited, "\"d\":["), HINT_TIME_DAYS);
	expr_edits_free(edits);
	message_deinit(&m);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(no_unit_is_guessed_twice),
		cmocka_unit_test(the_dialect_without_hints_keeps_its_results), cmocka_unit_test(intervals_move_times),
		cmocka_unit_test(a_wrong_type_is_null_and_reported),
		cmocka_unit_test(a_wrong_type_fails_unless_the_condition_is_decided),
		cmocka_unit_test(an_unreadable_payload_fails_unless_the_condition_is_decided),
		cmocka_unit_test(ilike_folds_unicode_except_in_old_dialects),
		cmocka_unit_test(forms_are_those_of_postgresql_and_duckdb),
		cmocka_unit_test(edits_keep_the_marks_at_their_values) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}

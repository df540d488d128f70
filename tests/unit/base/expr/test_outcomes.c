/* SPDX-License-Identifier: Apache-2.0 */
/* Doubles, casts and time zones, each with its three outcomes. tests/e2e/expressions/test_against_duckdb.py compares the
 * usual cases with DuckDB. */
#include "check.h"
#include "thebes/expr.h"

#define HEADER "NATS/1.0\r\nNine: 9\r\nTen: 010\r\n\r\n"
#define PAYLOAD "{\"wind\":10.357019999999999,\"zone\":\"asia/kathmandu\",\"word\":\"x\",\"list\":[1, \"a\"]}"
#define CUBE "payload.wind * payload.wind * payload.wind"

/* The outcome is the text of the value, NULL, or FAILS and a part of the reason. */
static void assert_outcome(enum expr_dialect dialect, const char *text, const char *wanted)
{
	struct expr_error error;
	struct expr *x = expr_compile(slice_of_str(text), EXPR_VALUE, &error);
	if (!x) fail_msg("%s: %s", text, error.reason);
	struct expr_input *in = expr_input_new();
	expr_input_set_dialect(in, dialect);
	expr_input_set(in, SLICE("s"), SLICE(HEADER), SLICE(PAYLOAD));

	struct buf value = { 0 };
	bool has_text;
	const char *failure = expr_text(x, in, &value, &has_text);
	const char *got = failure ? failure : has_text ? buf_str(&value) : "NULL";
	const bool wants_failure = strncmp(wanted, "FAILS ", 6) == 0;
	if (wants_failure ? !failure || !strstr(failure, wanted + 6) : strcmp(got, wanted) != 0)
		fail_msg("%s is %s, not %s", text, got, wanted);
	assert_false(failure && has_text);

	buf_deinit(&value);
	expr_input_free(in);
	expr_free(x);
}

static void assert_outcomes(const char *const (*cases)[2], size_t count)
{
	for (size_t i = 0; i < count; i++) assert_outcome(EXPR_DIALECT_DOUBLES, cases[i][0], cases[i][1]);
}

static void arithmetic_continues_in_doubles(void **state)
{
	static const char *const cases[][2] = {
		{ "payload.wind * payload.wind", "107.267863280399979285960000000001" },
		{ CUBE, "1110.975405352368" },
		{ CUBE " > 1000", "true" },
		{ "1e40 - 1e-40", "1e40" },
		{ "1e40 % 7", "FAILS no correct digit" },
		{ "sqrt(2) * abs(- sqrt(2))", "2.0000000000000004" },
		{ "CAST(0.1 AS DOUBLE) + 0.2", "0.30000000000000004" },
		{ "round(sqrt(0.01), 5) + 0.2 || ' ' || CAST(sqrt(0.01) AS DECIMAL) + 0.2", "0.3 0.3" },
		{ "sqrt(50) % 2 || ' ' || coalesce(sqrt(4) / 0, 0)", "1.0710678118654755 0" },
		{ "1234567890123456789012345678901234567 / 0", "NULL" },
		{ "1234567890123456789012345678901234567 / 1e36", "1.2345678901234567" },
		{ "round(0.1234567890123456789012345678901234567, 2)", "0.12" },
		{ "1e-9000 * 1e-9000", "0" },
		{ "1e400 * 2", "2e400" },
		{ "1e400 + 1", "FAILS range of doubles" },
		{ "round(1, -10000)", "FAILS places" },
		{ "sqrt(2)", "1.4142135623730951" },
		{ "sqrt(0) + sqrt(header.Nine)", "3" },
		{ "sqrt(payload.word)", "NULL" },
		{ "sqrt(-1e-400)", "FAILS not negative" },
		{ "power(2, 10) + power(-2, 3) + power(0, 0)", "1017" },
		{ "power(-8, 0.5)", "FAILS whole exponent" },
		{ "power(0, -1)", "FAILS not negative" },
		{ "power(10, 309)", "FAILS range of doubles" },
		{ "round(ln(exp(2)), 12)", "2" },
		{ "ln(0)", "FAILS above 0" },
		{ "exp(-1000)", "0" },
		{ "exp(1000)", "FAILS range of doubles" },
	};
	(void)state;
	assert_outcomes(cases, COUNT_OF(cases));
}

static void no_operator_hides_a_failure(void **state)
{
	static const char *const cases[][2] = {
		{ "coalesce(ln(0), 1)", "FAILS above 0" },
		{ "ln(0) IS NULL", "FAILS above 0" },
		{ "(ln(0) > 1) IS NOT TRUE", "FAILS above 0" },
		{ "ln(0) > 1 OR TRUE", "FAILS above 0" },
		{ "greatest(ln(0), 1)", "FAILS above 0" },
		{ "TRY_CAST(ln(0) AS INT)", "FAILS above 0" },
		{ "CASE WHEN ln(0) > 1 THEN 1 ELSE 2 END", "FAILS above 0" },
		{ "FALSE AND ln(0) > 1", "false" },
		{ "CASE WHEN FALSE THEN ln(0) ELSE 2 END", "2" },
		{ "format_time(0, '%' || 'q') IS NULL", "FAILS format" },
		{ "format_time(0, 'YYYY-MM-DD')", "FAILS format" },
		{ "parse_time('2026-01-01', payload.word) IS NULL", "FAILS nor a time zone" },
		{ "truncate_time(0, payload.word) IS NULL", "FAILS unit" },
		{ "truncate_time(0, 'day', payload.word) IS NULL", "FAILS zone is unknown" },
	};
	(void)state;
	assert_outcomes(cases, COUNT_OF(cases));
}

static void the_exact_dialect_has_neither_doubles_nor_named_zones(void **state)
{
	const char *in_zone = "coalesce(format_time(0, '%H', payload.zone), 'none')";
	(void)state;
	assert_outcome(EXPR_DIALECT_EXACT, "coalesce(" CUBE ", 7)", "7");
	assert_outcome(EXPR_DIALECT_EXACT, in_zone, "none");
	assert_outcome(EXPR_DIALECT_EXACT, "coalesce(sqrt(-1), 7)", "7");
	assert_outcome(EXPR_DIALECT_EXACT, "format_time(0, '%H', '+' || '02') || 0.1 * 3", "020.3");
}

static void casts_round_and_check(void **state)
{
	static const char *const cases[][2] = {
		{ "CAST(2.5 AS INT) || CAST(-2.5 AS INTEGER)", "3-3" },
		{ "CAST(' +012 ' AS SMALLINT) + CAST(TRUE AS INT)", "13" },
		{ "CAST('.5' AS DOUBLE) + CAST('-.25' AS FLOAT) + CAST('1.' AS REAL) + CAST('1.e1' AS NUMERIC)",
			"11.25" },
		{ "CAST('.' AS DOUBLE)", "FAILS cast to DOUBLE" },
		{ "CAST('' AS INT)", "FAILS cast to INT" },
		{ "CAST(32768 AS SMALLINT)", "FAILS cast to SMALLINT" },
		{ "CAST(-9223372036854775808 AS BIGINT)", "-9223372036854775808" },
		{ "CAST(9223372036854775807.5 AS BIGINT)", "FAILS cast to BIGINT" },
		{ "CAST(9007199254740993 AS DOUBLE PRECISION)", "9007199254740992" },
		{ "CAST(99.994 AS DECIMAL(4, 2))", "99.99" },
		{ "CAST(99.995 AS DECIMAL(4, 2))", "FAILS cast to DECIMAL" },
		{ "CAST(0.004 AS DECIMAL(2, 2)) || CAST(1.5 AS DECIMAL(3))", "02" },
		{ "CAST(payload.list AS TEXT) || CAST('Zoë!' AS VARCHAR(3))", "[1,\"a\"]Zoë" },
		{ "CAST(payload.list AS INT)", "FAILS cast to INT" },
		{ "CAST('Y' AS BOOL) AND CAST(0.1 AS BOOLEAN) AND NOT CAST('f' AS BOOLEAN)", "true" },
		{ "CAST('maybe' AS BOOLEAN)", "FAILS cast to BOOLEAN" },
		{ "CAST('1970-01-02 01:00:00.5+01' AS TIMESTAMPTZ)", "86400.5" },
		{ "CAST('2026-03-01 23:30:00-05' AS DATE)", "2026-03-02" },
		{ "CAST('20260301' AS DATE) || CAST(20260302 AS DATE)", "2026-03-012026-03-02" },
		{ "CAST('19700102' AS TIMESTAMP)", "86400" },
		{ "CAST('20261301' AS DATE)", "FAILS cast to DATE" },
		{ "CAST('infinity' AS TIMESTAMP)", "FAILS cast to TIMESTAMP" },
		{ "CAST(payload.absent AS INT)", "NULL" },
		{ "TRY_CAST(payload.word AS INT)", "NULL" },
		{ "TRY_CAST(1e400 AS DOUBLE)", "NULL" },
	};
	(void)state;
	assert_outcomes(cases, COUNT_OF(cases));
}

static void choices_skip_null_and_keep_types(void **state)
{
	static const char *const cases[][2] = {
		{ "greatest(1, payload.absent, 2.5) || least(NULL, 'b', 'a')", "2.5a" },
		{ "greatest(payload.absent, NULL)", "NULL" },
		{ "greatest(header.Nine, header.Ten)", "9" },
		{ "greatest(header.Nine, header.Ten, 0)", "10" },
		{ "least(payload.wind, payload.word)", "NULL" },
		{ "least(payload.list)", "NULL" },
		{ "nullif(1.0, 1)", "NULL" },
		{ "nullif(1, payload.absent) || nullif(payload.word, 'y')", "1x" },
	};
	(void)state;
	assert_outcomes(cases, COUNT_OF(cases));
}

static void zones_follow_their_changes(void **state)
{
	static const char *const cases[][2] = {
		{ "format_time('2026-03-29T00:59:59Z', 'Europe/Berlin')", "2026-03-29T01:59:59+01:00" },
		{ "format_time('2026-03-29T01:00:00Z', '%H %z', 'Europe/Berlin')", "03 +0200" },
		{ "format_time('2100-07-01', 'US/Eastern')", "2100-06-30T20:00:00-04:00" },
		{ "format_time('1950-07-01', 'America/New_York')", "1950-06-30T20:00:00-04:00" },
		{ "format_time('1800-01-01', 'Europe/Berlin')", "1800-01-01T00:00:00Z" },
		{ "format_time('2026-01-01', '%H:%M', payload.zone)", "05:45" },
		{ "format_time('2026-01-01', payload.zone)", "2026-01-01T05:45:00+05:45" },
		{ "format_time(parse_time('2026-01-01 05:45', payload.zone), 'UTC')", "2026-01-01T00:00:00Z" },
		{ "format_time(parse_time('2026-07-01 12:00', 'CET'), '-01:00')", "2026-07-01T09:00:00-01:00" },
		{ "format_time(parse_time('2026-03-29 02:30', 'Europe/Berlin'))", "2026-03-29T01:30:00Z" },
		{ "format_time(parse_time('2026-10-25 02:30', 'Europe/Berlin'))", "2026-10-25T01:30:00Z" },
		{ "format_time(parse_time('2026-10-25 02:30+02', 'Europe/Berlin'))", "2026-10-25T00:30:00Z" },
		{ "format_time(parse_time('1.7.2026', '%d.%m.%Y', 'Europe/Berlin'))", "2026-06-30T22:00:00Z" },
		{ "format_time(truncate_time('2026-03-29T12:00Z', 'day', 'Europe/Berlin'))", "2026-03-28T23:00:00Z" },
		{ "format_time(truncate_time('2026-03-29T03:00Z', '6h', 'Europe/Berlin'))", "2026-03-28T23:00:00Z" },
		{ "format_time(truncate_time('2026-10-25T00:30Z', 'hour', 'Europe/Berlin'))", "2026-10-25T00:00:00Z" },
		{ "format_time(truncate_time('2026-10-25T01:30Z', 'hour', 'Europe/Berlin'))", "2026-10-25T01:00:00Z" },
		{ "format_time(truncate_time('2026-10-31', 'month', 'Europe/Berlin'))", "2026-09-30T22:00:00Z" },
		/* Midnight was skipped in São Paulo, and repeated in Havana. */
		{ "format_time(truncate_time('2017-10-15T12:00Z', 'day', 'America/Sao_Paulo'))",
			"2017-10-15T03:00:00Z" },
		{ "format_time(truncate_time('2017-11-05T12:00Z', 'day', 'America/Havana'))", "2017-11-05T04:00:00Z" },
	};
	(void)state;
	assert_outcomes(cases, COUNT_OF(cases));
}

static void needs_name_the_platform(void **state)
{
	static const struct {
		const char *text;
		bool needs_platform;
	} cases[] = { { "abs(1) * 2", false }, { "truncate_time(0, 'day', '+01:00')", false },
		{ "truncate_time(0, 'day', subject)", true }, { "truncate_time(0, 'day', 'CET')", true },
		{ "parse_time(0, 'Europe/Rome')", true }, { "parse_time(0, 'CET')", true },
		{ "parse_time(0, subject)", true }, { "parse_time(0, subject, 'UTC')", false }, { "sqrt(1)", false },
		{ "ln(1)", true }, { "exp(1)", true }, { "power(1, 1)", true } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct expr *x = expr_compile(slice_of_str(cases[i].text), EXPR_VALUE, &(struct expr_error) { 0 });
		assert_non_null(x);
		assert_int_equal((expr_needs(x) & EXPR_NEEDS_PLATFORM) != 0, cases[i].needs_platform);
		expr_free(x);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(arithmetic_continues_in_doubles),
		cmocka_unit_test(no_operator_hides_a_failure),
		cmocka_unit_test(the_exact_dialect_has_neither_doubles_nor_named_zones),
		cmocka_unit_test(casts_round_and_check), cmocka_unit_test(choices_skip_null_and_keep_types),
		cmocka_unit_test(zones_follow_their_changes), cmocka_unit_test(needs_name_the_platform) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}

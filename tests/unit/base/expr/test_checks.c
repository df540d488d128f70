/* SPDX-License-Identifier: Apache-2.0 */
/* Invalid arguments and the cases of letters, in the dialects with checks and in the one before them. */
#include "check.h"
#include "thebes/base/utf8.h"
#include "thebes/case_fold.h"
#include "thebes/expr.h"

#include <locale.h>
#include <wctype.h>

#define HEADER "NATS/1.0\r\nNine: 9\r\nTen: 10\r\nOne: 1\r\nWord: a\r\nBinary: \xff\r\n\r\n"
#define PAYLOAD "{\"sent\":\"Tue, 03 Mar 2026\",\"ms\":1772366400000,\"zero\":0,\"half\":1.5,\"list\":[1]}"

/* The outcome is the text of the value or NULL, with a ! after a warning; or FAILS and a part of the reason. */
static void assert_outcome(enum expr_dialect dialect, const char *text, const char *wanted)
{
	struct expr_error error;
	struct expr *x = expr_compile(slice_of_str(text), EXPR_VALUE, &error);
	if (!x) fail_msg("%s: %s", text, error.reason);
	struct expr_input *in = expr_input_new();
	expr_input_set_dialect(in, dialect);
	expr_input_set(in, SLICE("a.b"), SLICE(HEADER), SLICE(PAYLOAD));

	struct buf got = {};
	bool has_text;
	const char *failure = expr_text(x, in, &got, &has_text);
	if (!has_text) buf_append_str(&got, failure ? failure : "NULL");
	if (!failure && expr_input_warning(in)) buf_append_byte(&got, '!');
	const bool wants_failure = strncmp(wanted, "FAILS ", 6) == 0;
	if (wants_failure ? !failure || !strstr(failure, wanted + 6) : strcmp(buf_str(&got), wanted) != 0)
		fail_msg("%s is %s in dialect %d, not %s", text, buf_str(&got), dialect, wanted);

	buf_deinit(&got);
	expr_input_free(in);
	expr_free(x);
}

static const struct {
	const char *text, *reason, *before;
} invalid[] = {
	{ "parse_time(payload.sent)", "not a time", "NULL" },
	{ "parse_time('')", "not a time", "NULL" },
	{ "parse_time('2026-02-30')", "not a time", "NULL" },
	{ "parse_time(TRUE)", "not a time", "NULL" },
	{ "parse_time(1e30)", "not a time", "NULL" },
	{ "parse_time(20261301)", "not a time", "20261301" },
	{ "parse_time(payload.sent, '%Y/%m')", "in the format", "NULL" },
	{ "format_time(payload.ms)", "milliseconds", "NULL" },
	{ "format_time(payload.sent)", "not a time", "NULL" },
	{ "format_time(payload.list)", "not a time", "NULL" },
	{ "truncate_time(payload.ms, 'day')", "milliseconds", "NULL" },
	{ "truncate_time('0001-01-01', 'day', '-01:00')", "outside the years", "NULL" },
	{ "epoch(payload.sent)", "not a time", "NULL" },
	{ "date_diff('day', 0, payload.sent)", "not a time", "NULL" },
	{ "substr('abc', payload.half)", "whole numbers", "NULL" },
	{ "substr('abc', 1, 1e10)", "whole numbers", "NULL" },
	{ "substr('abc', 1, -1)", "not negative", "NULL" },
	{ "split_part('a-b', '-', payload.half)", "number of a part", "NULL" },
	{ "split_part('a-b', '-', 0)", "number of a part", "" },
	{ "token(subject, payload.half)", "number of a token", "NULL" },
	{ "token(subject, 0)", "number of a token", "NULL" },
	{ "round(1, payload.half)", "whole number", "NULL" },
	{ "matches(subject, 'a..b')", "valid pattern", "NULL" },
	{ "regexp_extract('a', 'a', 10)", "group", "NULL" },
	{ "regexp_extract(header.Binary, 'a')", "UTF-8", "NULL" },
	{ "regexp_like(header.Binary, 'a')", "UTF-8", "NULL" },
	{ "regexp_replace(header.Binary, 'a', 'b')", "UTF-8", "NULL" },
	/* operators */
	{ "1 / payload.zero", "division by zero", "NULL" },
	{ "1 % payload.zero", "division by zero", "NULL" },
	{ "sqrt(2) / 0", "division by zero", "NULL" },
	{ "INTERVAL '1 month' / 0", "division by zero", "NULL" },
	{ "DATE '9999-12-31' + INTERVAL 1 DAY", "outside the years", "NULL" },
	{ "DATE '9999-12-31' + INTERVAL 1 MONTH", "outside the years", "NULL" },
	{ "DATE '2026-03-01' - (TIMESTAMP '2026-03-01' + 1e30)", "outside the years", "NULL" },
	{ "'a' LIKE 'a!' ESCAPE '!'", "escape character", "false" },
	{ "header.Nine > header.Ten", "another order", "true" },
	{ "header.Ten BETWEEN header.One AND header.Nine", "another order", "true" },
	{ "greatest(header.Nine, header.Ten)", "another order", "9" },
};

static void an_invalid_argument_fails_and_is_counted_by_a_search(void **)
{
	struct buf failure = {};
	for (size_t i = 0; i < COUNT_OF(invalid); i++) {
		buf_clear(&failure);
		buf_printf(&failure, "FAILS %s", invalid[i].reason);
		assert_outcome(EXPR_DIALECT_CHECKED, invalid[i].text, buf_str(&failure));
		assert_outcome(EXPR_DIALECT_SEARCH, invalid[i].text, "NULL!");
	}
	buf_deinit(&failure);
}

static void earlier_dialects_keep_their_values(void **)
{
	for (size_t i = 0; i < COUNT_OF(invalid); i++) {
		assert_outcome(EXPR_DIALECT_STRICT, invalid[i].text, invalid[i].before);
		assert_outcome(EXPR_DIALECT_LENIENT, invalid[i].text, invalid[i].before);
	}
	assert_outcome(EXPR_DIALECT_STRICT, "upper('köln') || lower('KÖLN')", "KöLNkÖln");
	assert_outcome(EXPR_DIALECT_LENIENT, "upper('köln')", "KöLN");
}

static void each_function_has_a_form_that_gives_null(void **)
{
	struct buf text = {};
	for (size_t i = 0; strcmp(invalid[i].reason, "division by zero") != 0; i++) {
		buf_clear(&text);
		buf_printf(&text, "try_%s", invalid[i].text);
		assert_outcome(EXPR_DIALECT_CHECKED, buf_str(&text), "NULL");
		assert_outcome(EXPR_DIALECT_SEARCH, buf_str(&text), "NULL");
	}
	buf_deinit(&text);
}

static void valid_and_absent_values_do_not_fail(void **)
{
	static const char *const cases[][2] = {
		{ "parse_time(payload.absent)", "NULL" },
		{ "payload.absent / 0", "NULL" },
		{ "token(subject, 3)", "NULL" },
		{ "regexp_extract('a', 'b')", "NULL" },
		{ "number('a')", "NULL" },
		{ "1 / nullif(payload.zero, 0)", "NULL" },
		{ "payload.zero <> 0 AND 1 / payload.zero > 1", "false" },
		{ "coalesce(1 / payload.zero, 0)", "FAILS division by zero" },
		{ "format_time(parse_time(payload.ms))", "2026-03-01T12:00:00Z" },
		{ "format_time(parse_time(20260301))", "2026-03-01T00:00:00Z" },
		{ "format_time(parse_time('20260301', '+01:00'))", "2026-02-28T23:00:00Z" },
		{ "'a!' LIKE 'a!!' ESCAPE '!'", "true" },
		{ "header.One < header.Ten AND header.Ten < header.Word AND header.Nine <> header.Ten", "true" },
		{ "header.Nine::int < header.Ten AND header.Nine::text > header.Ten", "true" },
		{ "TRY_DIVIDE(7, 2) || coalesce(try_divide(1, payload.zero), '-')", "3.5-" },
		{ "try_parse_time('2026-03-01') = '2026-03-01'", "true" },
		{ "coalesce(try_sqrt(-1), try_sqrt(payload.sent), try_divide(payload.sent, 1), 7)", "7" },
		{ "try_sqrt(1 / 0)", "FAILS division by zero" },
		{ "try_divide(1, payload.sent + 1)", "FAILS used as a number" },
		{ "1 / 0 || try_sqrt(-1)", "FAILS division by zero" },
		{ "upper('köln') || lower(' KÖLN') || lower(' İZMİR') || upper(' straße ὀδυσσεύς')",
			"KÖLN köln izmir STRAßE ὈΔΥΣΣΕΎΣ" },
		{ "upper('ä' || header.Binary || 'a')", "Ä\xff"
							"A" },
	};
	for (size_t i = 0; i < COUNT_OF(cases); i++) assert_outcome(EXPR_DIALECT_CHECKED, cases[i][0], cases[i][1]);
}

/* The C library has tables of its own. These ranges have not changed for many versions of Unicode. */
static void letters_have_the_cases_of_the_c_library(void **)
{
	static const uint32_t ranges[][2] = { { 1, 0x19a }, { 0x1c4, 0x250 }, { 0x370, 0x590 }, { 0x1c80, 0x1c89 },
		{ 0x1e00, 0x2000 }, { 0x2126, 0x212c }, { 0xa640, 0xa66e }, { 0xff21, 0xff5b }, { 0x10400, 0x10450 } };
	const locale_t unicode = newlocale(LC_CTYPE_MASK, "C.UTF-8", nullptr);
	assert_non_null(unicode);
	struct case_folder *folder = nullptr;
	struct buf got = {};
	for (size_t i = 0; i < COUNT_OF(ranges); i++) {
		for (uint32_t rune = ranges[i][0]; rune < ranges[i][1]; rune++) {
			uint8_t text[UTF8_BYTES_MAX], wanted[2 * UTF8_BYTES_MAX];
			const struct slice letter = slice_of(text, utf8_encode(text, rune));
			size_t n = utf8_encode(wanted, towlower_l(rune, unicode));
			n += utf8_encode(wanted + n, towupper_l(rune, unicode));
			buf_clear(&got);
			case_append_lower(&folder, &got, letter);
			case_append_upper(&folder, &got, letter);
			if (!slice_eq(buf_slice(&got), slice_of(wanted, n)))
				fail_msg("U+%04X gives %s", rune, buf_str(&got));
		}
	}
	buf_deinit(&got);
	case_folder_free(folder);
	freelocale(unicode);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(an_invalid_argument_fails_and_is_counted_by_a_search),
		cmocka_unit_test(earlier_dialects_keep_their_values),
		cmocka_unit_test(each_function_has_a_form_that_gives_null),
		cmocka_unit_test(valid_and_absent_values_do_not_fail),
		cmocka_unit_test(letters_have_the_cases_of_the_c_library),
	};
	return cmocka_run_group_tests(tests, nullptr, nullptr);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "check.h"
#include "thebes/base/error_text.h"
#include "thebes/base/utf8.h"

/* Each trace is: start, the frame 100 times, end. */
static const struct {
	const char *start, *frame, *end, *headline;
} traces[] = {
	{ "Traceback (most recent call last):\n", "  File \"é.py\", line 3, in f\n    raise ValueError\n",
		"smtplib.SMTPServerDisconnected: gone\n", "smtplib.SMTPServerDisconnected: gone" },
	{ "Traceback:\n  File \"a.py\", line 1\nKeyError: 1\n\nDuring handling:\n\n", "  File \"b.py\", line 2\n",
		"db.Failure: locked\nOtherError: quoted\n", "db.Failure: locked" },
	{ "Traceback:\n  File \"a.py\", line 1\nsql.IntegrityError: twice\n", "[SQL: INSERT €]\n", "(see the manual)",
		"sql.IntegrityError: twice" },
	{ "TypeError: x is null\n", "    at f (a.js:1:2)\n", "", "TypeError: x is null" },
	{ "starting\n/a.js:1\n  throw e\n  ^\n\nError [ERR_X]: no\nsecond line\n", "    at f (a.js:1:2)\n",
		"\nNode.js v20\n", "Error [ERR_X]: no" },
	{ "java.io.IOException: disk\n", "\tat a.B.c(B.java:1)\n", "Caused by: a.BException: x\n\t... 3 more",
		"java.io.IOException: disk" },
	{ "panic: nil map\n\n", "main.f()\n\t/a.go:1\n", "exit status 2", "panic: nil map" },
	{ "", "step 😀 done\n", "the disk is full\n\n", "the disk is full" },
};

static void expect_headline(struct slice text, const char *expected)
{
	struct buf line = { 0 };
	buf_append_slice(&line, error_text_headline(text));
	assert_string_equal(buf_str(&line), expected);
	buf_deinit(&line);
}

static void a_cut_trace_keeps_its_exception(void **state)
{
	(void)state;
	for (size_t i = 0; i < COUNT_OF(traces); i++) {
		struct buf text = { 0 }, cut = { 0 };
		buf_append_str(&text, traces[i].start);
		for (unsigned n = 0; n < 100; n++) buf_append_str(&text, traces[i].frame);
		buf_append_str(&text, traces[i].end);
		expect_headline(buf_slice(&text), traces[i].headline);

		for (size_t bytes_max = ERROR_FIT_BYTES_MIN; bytes_max <= 512; bytes_max++, buf_clear(&cut)) {
			error_text_fit(&cut, buf_slice(&text), bytes_max);
			assert_true(cut.n <= bytes_max && utf8_is_valid(buf_slice(&cut)));
			assert_non_null(strstr(buf_str(&cut), ERROR_CUT_MARK));
			if (bytes_max >= 48) assert_non_null(strstr(buf_str(&cut), traces[i].headline));
			if (bytes_max >= 400) expect_headline(buf_slice(&cut), traces[i].headline);
		}
		buf_deinit(&text);
		buf_deinit(&cut);
	}
}

static void one_line_keeps_both_ends_and_a_short_text_is_unchanged(void **state)
{
	(void)state;
	struct buf cut = { 0 };
	error_text_fit(&cut, SLICE("abcdefghijklmnopqrstuvwxyz"), 24);
	assert_string_equal(buf_str(&cut), "abcdefgh…opqrstuvwxyz");
	buf_clear(&cut);
	error_text_fit(&cut, SLICE(" a\nb\n"), 24);
	assert_string_equal(buf_str(&cut), " a\nb\n");
	assert_int_equal(error_text_headline(SLICE_NULL).n, 0);
	buf_deinit(&cut);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_cut_trace_keeps_its_exception),
		cmocka_unit_test(one_line_keeps_both_ends_and_a_short_text_is_unchanged),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}

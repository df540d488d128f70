/* SPDX-License-Identifier: Apache-2.0 */
/* Lines are the same, however the input is divided into reads. */
#include "check.h"

#include "messages/input.h"

#define MARK "\xef\xbb\xbf"

/* Appends each line and "|". Returns what ended the lines. */
static enum line_next split_lines(struct buf *to, struct slice input, size_t read_bytes)
{
	struct lines s = { .end = '\n', .bytes_max = 4, .cleans = true };
	struct slice line;
	enum line_next r;
	while ((r = lines_next(&s, &line)) == LINE_IS || r == LINE_LATER) {
		if (r == LINE_IS) {
			buf_printf(to, "%.*s|", SLICE_FMT(line));
			continue;
		}
		s.is_over = input.n == 0;
		buf_append_slice(&s.in, slice_first(input, read_bytes));
		input = slice_from(input, read_bytes);
	}
	buf_deinit(&s.in);
	return r;
}

static void line_ends_and_marks_are_removed(void **state)
{
	static const struct {
		const char *input, *lines;
		enum line_next end;
	} cases[] = { { "", "", LINE_OVER }, { "x\n\ny", "x||y|", LINE_OVER }, { "x\r\ny\n\r\n", "x|y||", LINE_OVER },
		{ "x\r\ny\r", "x|y|", LINE_OVER }, { "x\ry\r\r\n", "x\ry\r|", LINE_OVER }, { MARK, "", LINE_OVER },
		{ MARK "x\n" MARK "y\n", "x|y|", LINE_OVER }, { MARK "wxyz\r\n", "wxyz|", LINE_OVER },
		{ "x\nvwxyz\r\n", "x|", LINE_TOO_LONG }, { "\xff\xfex\n", "", LINE_NOT_UTF8 },
		{ "x\n\xff\xfe\n", "x|\xff\xfe|", LINE_OVER } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		for (size_t read_bytes = 1; read_bytes <= 16; read_bytes++) {
			struct buf lines = { 0 };
			assert_int_equal(split_lines(&lines, slice_of_str(cases[i].input), read_bytes), cases[i].end);
			assert_string_equal(buf_str(&lines), cases[i].lines);
			buf_deinit(&lines);
		}
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(line_ends_and_marks_are_removed) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The layout of tables in a pipe and on terminals of several widths, and short values. */
#include "check.h"

#include <stdlib.h>

#include "output.h"

static const struct column columns[] = { { "NAME", -8, 0 }, { "SEQ", 5, COLUMN_OPTIONAL }, { "BYTES", 7, 0 },
	{ "ERROR", 0, COLUMN_PROSE | COLUMN_SPACED } };

struct printed {
	struct table table;
	char *text;
	size_t bytes;
};

static void printed_begin(struct printed *p, size_t screen_width)
{
	table_init(&p->table, columns, COUNT_OF(columns));
	p->table.screen_width = screen_width;
	p->table.to = open_memstream(&p->text, &p->bytes);
}

static void printed_add(struct printed *p, const char *name, long long bytes, const char *error)
{
	table_add_text(&p->table, name);
	table_add_number(&p->table, 7);
	table_add_size(&p->table, bytes);
	if (error) table_add_text(&p->table, error);
	table_end_row(&p->table, "");
}

static void printed_end(struct printed *p)
{
	FILE *to = p->table.to;
	table_finish(&p->table);
	assert_int_equal(fclose(to), 0);
}

static void printed_expect(struct printed *p, const char *expected)
{
	printed_end(p);
	assert_string_equal(p->text, expected);
	free(p->text);
}

static void a_pipe_has_fixed_widths_and_never_joins_columns(void **state)
{
	struct printed p;
	(void)state;
	printed_begin(&p, 0);
	printed_add(&p, "a", 2048, "no\tdisk");
	printed_add(&p, "longer-than-eight", 123456789, NULL);
	printed_expect(&p, "NAME       SEQ   BYTES  ERROR\n"
			   "a            7    2048  no\\x09disk\n"
			   "longer-than-eight     7 123456789\n");
}

static void a_terminal_counts_wide_and_escaped_characters(void **state)
{
	struct printed p;
	(void)state;
	if (!setlocale(LC_CTYPE, "C.UTF-8")) skip();
	printed_begin(&p, 80);
	printed_add(&p, "注文", 2048, "a");
	printed_add(&p, "e\xcc\x81", 0, "b");
	printed_add(&p, "\033\xff", 1536, "c");
	printed_expect(&p, "NAME      SEQ   BYTES  ERROR\n"
			   "注文        7    2KiB  a\n"
			   "e\xcc\x81           7      0B  b\n"
			   "\\x1b\\xff    7  1.5KiB  c\n");
}

static void prose_wraps_in_its_column_but_not_within_a_command(void **state)
{
	struct printed p;
	(void)state;
	printed_begin(&p, 44);
	printed_add(&p, "a", 1, "the disk is full: run `thebes doctor -j` and read it");
	printed_expect(&p, "NAME  SEQ  BYTES  ERROR\n"
			   "a       7     1B  the disk is full: run\n"
			   "                  `thebes doctor -j` and\n"
			   "                  read it\n");
}

static void a_word_that_fits_no_line_is_continued_in_its_column(void **state)
{
	struct printed p;
	(void)state;
	printed_begin(&p, 44);
	printed_add(&p, "a", 1, "bad 0123456789012345678901234567890123456789012345678é9 end");
	printed_expect(&p, "NAME  SEQ  BYTES  ERROR\n"
			   "a       7     1B  bad 0123456789012345678901\n"
			   "                  23456789012345678901234567\n"
			   "                  8é9 end\n");
}

static void a_heading_has_one_line(void **state)
{
	struct printed p;
	(void)state;
	printed_begin(&p, 20);
	printed_add(&p, "a", 1, NULL);
	printed_expect(&p, "NAME  SEQ  BYTES\n"
			   "a       7     1B\n");
}

static void a_narrow_terminal_loses_only_optional_columns(void **state)
{
	struct printed p;
	(void)state;
	printed_begin(&p, 40);
	printed_add(&p, "a", 1, "the disk is full, and stays full");
	printed_add(&p, "a-name-that-takes-most-of-the-line-up", 1, NULL);
	printed_expect(&p, "NAME  BYTES  ERROR\n"
			   "a        1B  the disk is full, and stays\n"
			   "             full\n"
			   "a-name-that-takes-most-of-the-line-up\n"
			   "         1B\n"
			   "(a wider terminal also shows SEQ)\n");
}

static void a_long_list_is_printed_in_pages(void **state)
{
	struct printed p;
	size_t heading_count = 0, line_count = 0;
	(void)state;
	printed_begin(&p, 80);
	for (unsigned i = 0; i < 2500; i++) printed_add(&p, "a", 1, NULL);
	assert_true(json_array_size(p.table.lines) <= 1000);
	printed_end(&p);

	for (const char *line = p.text; *line; line = strchr(line, '\n') + 1, line_count++)
		heading_count += *line == 'N';
	assert_int_equal(heading_count, 3);
	assert_int_equal(line_count, 2503);
	free(p.text);
}

static void values_are_short(void **state)
{
	static const struct {
		uint64_t bytes;
		const char *exact, *rounded;
	} sizes[] = { { 0, "0B", "0B" }, { 1023, "1023B", "1023B" }, { 10000000000, "10GB", "9.3GiB" },
		{ GIB, "1GiB", "1GiB" }, { 1048575, "1MiB", "1MiB" }, { 1500000000, "1500MB", "1.4GiB" },
		{ UINT64_MAX, "16EiB", "16EiB" } };
	static const struct {
		int64_t seconds;
		const char *text;
	} ages[] = { { -5, "0s" }, { 59, "59s" }, { 3599, "59m59s" }, { 3661, "1h1m" }, { 35660268, "412d17h" } };
	(void)state;

	for (size_t i = 0; i < COUNT_OF(sizes); i++) {
		assert_string_equal(size_exact(sizes[i].bytes).text, sizes[i].exact);
		assert_string_equal(size_rounded(sizes[i].bytes).text, sizes[i].rounded);
	}
	for (size_t i = 0; i < COUNT_OF(ages); i++)
		assert_string_equal(age_rounded(ages[i].seconds * (int64_t)NS_PER_S).text, ages[i].text);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_pipe_has_fixed_widths_and_never_joins_columns),
		cmocka_unit_test(a_terminal_counts_wide_and_escaped_characters),
		cmocka_unit_test(prose_wraps_in_its_column_but_not_within_a_command),
		cmocka_unit_test(a_word_that_fits_no_line_is_continued_in_its_column),
		cmocka_unit_test(a_heading_has_one_line),
		cmocka_unit_test(a_narrow_terminal_loses_only_optional_columns),
		cmocka_unit_test(a_long_list_is_printed_in_pages),
		cmocka_unit_test(values_are_short),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}

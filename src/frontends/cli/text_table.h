/* SPDX-License-Identifier: Apache-2.0 */
/* text_table — the printer of every list.
 *
 *   static const struct column columns[] = { { "QUEUE", -24, 0 }, { "WAITING", 10, 0 } };
 *   struct table table;
 *   table_init(&table, columns, COUNT_OF(columns));
 *   for (…) {
 *           table_add_text(&table, name);
 *           table_add_number(&table, waiting);
 *           table_end_row(&table, is_paused ? "paused" : "");
 *   }
 *   table_finish(&table);
 *
 * A pipe gets each row at once, as one line with the declared widths, because scripts parse it. On a terminal, each
 * column is as wide as its content. A table that is too wide wraps its prose, then leaves out its optional columns, and
 * then continues a row on the next line after a long name. No name or number is ever cut. */
#ifndef THEBES_CLI_TEXT_TABLE_H
#define THEBES_CLI_TEXT_TABLE_H

#include <jansson.h>
#include <stdio.h>

#include "thebes/base.h"

enum {
	COLUMN_PROSE = 1,    /* only the last column: its text may be wrapped at blanks */
	COLUMN_OPTIONAL = 2, /* a narrow terminal leaves it out, from right to left */
	COLUMN_SPACED = 4,   /* a pipe has two blanks before it, instead of one */
};

struct column {
	const char *title; /* a table whose titles are all empty has no heading */
	int width;         /* in a pipe, as in printf. A positive one aligns right, also on a terminal */
	unsigned flags;
};

struct table {
	/* table_init sets these, and the caller may change them before the first row. */
	FILE *to;
	size_t screen_width;    /* as terminal_width returns it */
	size_t name_width_max;  /* on a terminal, a row goes on in the next line after a wider name */
	int indent;             /* blanks before each row */
	bool has_empty_heading; /* prints the heading also without rows */

	ARRAY(struct column) columns;
	json_t *titles;   /* owned: the texts to which the columns point */
	json_t *cells;    /* owned: the texts of the unfinished row */
	json_t *lines;    /* owned: the rows and notes that wait for their layout */
	size_t row_count; /* all that were ended */
};

void table_init(struct table *t, const struct column *columns, size_t count);
void table_add_columns(struct table *t, const struct column *columns, size_t count); /* before the first row */
/* Prints the rows that wait, and frees the table. A table without rows prints nothing. */
void table_finish(struct table *t);

/* Each adds the next cell of the row. Control characters are escaped. */
void table_add_text(struct table *t, const char *text);
void table_add_optional(struct table *t, const char *text); /* "-" for an empty text */
void table_add_format(struct table *t, const char *fmt, ...) printf_like(2, 3);
void table_add_buf(struct table *t, struct buf *text); /* also frees the text, which leaves it empty */
void table_add_number(struct table *t, long long number);
void table_add_size(struct table *t, long long bytes); /* "1.4MiB" on a terminal, else the number */

/* Ends the row, which may lack its last cells. The remark, without its leading blanks, follows them as prose. */
void table_end_row(struct table *t, const char *remark);
/* Adds a line below the last row, outside the columns. */
void table_add_note(struct table *t, const char *fmt, ...) printf_like(2, 3);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* terminal — shows control characters as text, and measures text. */
#ifndef THEBES_CLI_TERMINAL_H
#define THEBES_CLI_TERMINAL_H

#include <locale.h>
#include <stdio.h>

#include "thebes/base.h"

/* Replaces stdout or stderr by a stream that escapes control characters, if it is a terminal. */
struct terminal {
	FILE **stream, *original; /* borrowed; NULL: it is no terminal */
	int fd;
	bool is_json;
	locale_t locale; /* owned: UTF-8, for the widths of characters; may be 0 */
	struct buf held; /* the start of a character whose other bytes follow */
};
void terminal_open(struct terminal *t, FILE **stream, bool is_json);
void terminal_close(struct terminal *t);
/* Appends the text with \xNN, in JSON \u00NN, for invalid UTF-8 and for control characters other than tabs and line
 * ends. Returns the number of bytes taken: with `has_more`, an incomplete character at the end is left. */
size_t terminal_escape(struct buf *to, struct slice text, bool is_json, bool has_more);
/* Clears the current line of standard error, which is a terminal, and writes the text there. */
void terminal_replace_line(struct slice text);
/* Returns the columns of standard output: 0 if it is no terminal, and a large number if its size is unknown. */
size_t terminal_width(void);
/* Appends the text as a terminal shows it within one line: all control characters and invalid bytes are escaped. */
void terminal_append_inert(struct buf *to, struct slice text);
size_t terminal_text_width(struct slice inert); /* in columns: a wide character has two, a combining one has none */
/* Appends inert text to a line that has `indent` columns, and wraps it with that indent. A word or a command stays
 * on one line, so that it can be copied. */
void terminal_wrap(struct buf *line, struct slice inert, size_t indent, size_t width);

#endif

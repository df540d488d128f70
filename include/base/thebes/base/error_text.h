/* SPDX-License-Identifier: Apache-2.0 */
/* error_text — shortens the error of a job, which is often a stack trace. Python names the exception at its end,
 * JavaScript and Java at the beginning. */
#ifndef THEBES_BASE_ERROR_TEXT_H
#define THEBES_BASE_ERROR_TEXT_H

#include "thebes/base/slice.h"

#define ERROR_CUT_MARK "…"
enum { ERROR_FIT_BYTES_MIN = 24, ERROR_LINE_BYTES = 160 };

/* Returns the line that names the exception, or else the last line that is not blank. It borrows from `text`. */
struct slice error_text_headline(struct slice text);
/* Appends at most `bytes_max` bytes, which is at least ERROR_FIT_BYTES_MIN. A longer text keeps its end, and its
 * beginning or that of its headline. Each cut lies between two characters of UTF-8, and has ERROR_CUT_MARK. */
void error_text_fit(struct buf *to, struct slice text, size_t bytes_max);
/* Appends the headline for a list, within ERROR_LINE_BYTES. */
void error_text_print_line(struct buf *to, struct slice text);

#endif

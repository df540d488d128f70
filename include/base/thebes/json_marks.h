/* SPDX-License-Identifier: Apache-2.0 */
/* json_marks — JSON has no type for times, and a number does not show its unit. So a JSON text may have marks beside it,
 * which say what some of its numbers and strings stand for. Part of the module schema.
 *
 * A list of marks is a slice of bytes, by rising offset. The offset of a string is that of the byte after its quote. A
 * list may come from a stored message, so any bytes are accepted. */
#ifndef THEBES_JSON_MARKS_H
#define THEBES_JSON_MARKS_H

#include "thebes/base.h"

/* Stored in the rows and the results of aggregates. */
enum json_mark {
	MARK_NONE,
	MARK_TIME_DAYS, /* numbers since 1970 */
	MARK_TIME_S,
	MARK_TIME_MS,
	MARK_TIME_US,
	MARK_TIME_NS,
	MARK_TIME_TEXT, /* RFC 3339 in UTC */
	MARK_DATE_TEXT,
	MARK_SPAN_DAYS, /* numbers: differences of times, and times of day */
	MARK_SPAN_S,
	MARK_SPAN_MS,
	MARK_SPAN_US,
	MARK_SPAN_NS,
	MARK_INTERVAL, /* seconds; unlike a span, it keeps its mark in a product */
	MARK_UNNAMED,  /* the number of an enum's value that the schema lacks */
	MARK_COUNT,
};
static inline bool mark_is_time(enum json_mark mark) { return mark >= MARK_TIME_DAYS && mark <= MARK_DATE_TEXT; }
static inline bool mark_is_span(enum json_mark mark) { return mark >= MARK_SPAN_DAYS && mark <= MARK_INTERVAL; }
static inline bool mark_is_of_text(enum json_mark mark) { return mark == MARK_TIME_TEXT || mark == MARK_DATE_TEXT; }

/* `start` is the offset of the value, with its quote. Ignores MARK_NONE. */
void json_marks_add(struct buf *marks, size_t start, enum json_mark mark);
enum json_mark json_marks_find(struct slice marks, size_t offset);
/* Appends the marks of the bytes [from, end), for a copy of these that begins at `start`. */
void json_marks_copy(struct buf *to, struct slice marks, size_t from, size_t end, size_t start);

/* Converts a number in the unit of the mark, and cuts what is below a nanosecond. Returns false if the mark has no unit,
 * and for a number that is far beyond all times. */
must_check bool mark_number_to_ns(enum json_mark mark, struct slice number, __int128 *ns);
/* Appends the number in the unit of the mark; days are cut to whole ones. */
void mark_number_print(struct buf *to, enum json_mark mark, __int128 ns);

#endif

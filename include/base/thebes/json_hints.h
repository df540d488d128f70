/* SPDX-License-Identifier: Apache-2.0 */
/* json_hints — JSON has no type for times, and a number does not show its unit. So a JSON text may have type hints beside it,
 * which say what some of its numbers and strings stand for. Part of the module schema.
 *
 * A list of hints is a slice of bytes, by rising offset. The offset of a string is that of the byte after its quote. A
 * list may come from a stored message, so any bytes are accepted. */
#ifndef THEBES_JSON_HINTS_H
#define THEBES_JSON_HINTS_H

#include "thebes/base.h"

/* Stored in the rows and the results of aggregates. */
enum json_hint {
	HINT_NONE,
	HINT_TIME_DAYS, /* numbers since 1970 */
	HINT_TIME_S,
	HINT_TIME_MS,
	HINT_TIME_US,
	HINT_TIME_NS,
	HINT_TIME_TEXT, /* RFC 3339 in UTC */
	HINT_DATE_TEXT,
	HINT_SPAN_DAYS, /* numbers: differences of times, and times of day */
	HINT_SPAN_S,
	HINT_SPAN_MS,
	HINT_SPAN_US,
	HINT_SPAN_NS,
	HINT_INTERVAL, /* seconds; unlike a span, it keeps its hint in a product */
	HINT_UNNAMED,  /* the number of an enum's value that the schema lacks */
	HINT_COUNT,
};
static inline bool hint_is_time(enum json_hint hint) { return hint >= HINT_TIME_DAYS && hint <= HINT_DATE_TEXT; }
static inline bool hint_is_span(enum json_hint hint) { return hint >= HINT_SPAN_DAYS && hint <= HINT_INTERVAL; }
static inline bool hint_is_of_text(enum json_hint hint) { return hint == HINT_TIME_TEXT || hint == HINT_DATE_TEXT; }

/* `start` is the offset of the value, with its quote. Ignores HINT_NONE. */
void json_hints_add(struct buf *hints, size_t start, enum json_hint hint);
enum json_hint json_hints_find(struct slice hints, size_t offset);
/* Appends the hints of the bytes [from, end), for a copy of these that begins at `start`. */
void json_hints_copy(struct buf *to, struct slice hints, size_t from, size_t end, size_t start);

/* Converts a number in the unit of the hint, and cuts what is below a nanosecond. Returns false if the hint has no unit,
 * and for a number that is far beyond all times. */
must_check bool hint_number_to_ns(enum json_hint hint, struct slice number, __int128 *ns);
/* Appends the number in the unit of the hint; days are cut to whole ones. */
void hint_number_print(struct buf *to, enum json_hint hint, __int128 ns);

#endif

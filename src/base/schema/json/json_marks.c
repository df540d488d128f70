/* SPDX-License-Identifier: Apache-2.0 */
/* An entry of a list is the offset, in four bytes, and the mark, in one. */
#include "thebes/json_marks.h"

#include "thebes/base/time_zone.h"
#include "thebes/json_tape.h"

enum { MARK_ENTRY_BYTES = 5, MARK_DIGITS_MAX = 28 };

static size_t marks_offset_at(struct slice marks, size_t index) { return le32_get(marks.p + index * MARK_ENTRY_BYTES); }

static enum json_mark marks_mark_at(struct slice marks, size_t index)
{
	const uint8_t mark = marks.p[index * MARK_ENTRY_BYTES + sizeof(uint32_t)];
	return mark < MARK_COUNT ? (enum json_mark)mark : MARK_NONE;
}

static void marks_append(struct buf *marks, size_t offset, enum json_mark mark)
{
	buf_append_le32(marks, (uint32_t)offset);
	buf_append_byte(marks, (uint8_t)mark);
}

/* Returns the index of the first entry at or after the offset. */
static size_t marks_search(struct slice marks, size_t offset)
{
	size_t low = 0, high = marks.n / MARK_ENTRY_BYTES;
	while (low < high) {
		const size_t middle = low + (high - low) / 2;
		if (marks_offset_at(marks, middle) < offset)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

void json_marks_add(struct buf *marks, size_t start, enum json_mark mark)
{
	if (mark != MARK_NONE) marks_append(marks, start + mark_is_of_text(mark), mark);
}

enum json_mark json_marks_find(struct slice marks, size_t offset)
{
	const size_t i = marks_search(marks, offset);
	return i < marks.n / MARK_ENTRY_BYTES && marks_offset_at(marks, i) == offset ? marks_mark_at(marks, i)
										     : MARK_NONE;
}

void json_marks_copy(struct buf *to, struct slice marks, size_t from, size_t end, size_t start)
{
	for (size_t i = marks_search(marks, from); i < marks.n / MARK_ENTRY_BYTES && marks_offset_at(marks, i) < end;
		i++)
		marks_append(to, marks_offset_at(marks, i) - from + start, marks_mark_at(marks, i));
}

/* ---- units ---- */

static bool mark_counts_days(enum json_mark mark) { return mark == MARK_TIME_DAYS || mark == MARK_SPAN_DAYS; }

/* Returns the decimal places down to a nanosecond, or -1 without a unit. Days are converted like seconds. */
static int mark_places(enum json_mark mark)
{
	if (mark == MARK_TIME_MS || mark == MARK_SPAN_MS) return 6;
	if (mark == MARK_TIME_US || mark == MARK_SPAN_US) return 3;
	if (mark == MARK_TIME_NS || mark == MARK_SPAN_NS) return 0;
	return mark_is_span(mark) || (mark_is_time(mark) && !mark_is_of_text(mark)) ? 9 : -1;
}

bool mark_number_to_ns(enum json_mark mark, struct slice number, __int128 *ns)
{
	const struct json_decimal d = json_decimal_of(number);
	int digits = (d.sign ? d.exponent : 0) + mark_places(mark);
	if (mark_places(mark) < 0 || digits > MARK_DIGITS_MAX) return false;

	*ns = 0;
	for (size_t at = 0; at < number.n && (number.p[at] | 0x20) != 'e' && digits > 0; at++) {
		if (number.p[at] < '0' || (number.p[at] == '0' && *ns == 0))
			continue; /* the sign, the point, leading zeros */
		*ns = *ns * 10 + number.p[at] - '0';
		digits--;
	}
	for (; digits > 0; digits--) *ns *= 10;
	*ns *= mark_counts_days(mark) ? d.sign * DAY_S : d.sign;
	return true;
}

void mark_number_print(struct buf *to, enum json_mark mark, __int128 ns)
{
	uint8_t text[48];
	size_t at = sizeof text;
	int places = mark_places(mark);
	ASSERT(places >= 0);
	if (mark_counts_days(mark)) {
		ns /= (__int128)SECONDS(DAY_S);
		places = 0;
	}

	unsigned __int128 digits = (unsigned __int128)(ns < 0 ? -ns : ns);
	for (; places > 0 && digits % 10 == 0; places--) digits /= 10;
	for (int i = 0; i <= places || digits; i++, digits /= 10) {
		if (i && i == places) text[--at] = '.';
		text[--at] = (uint8_t)('0' + digits % 10);
	}
	if (ns < 0) text[--at] = '-';
	buf_append(to, text + at, sizeof text - at);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* An entry of a list is the offset, in four bytes, and the hint, in one. */
#include "thebes/json_hints.h"

#include "thebes/base/time_zone.h"
#include "thebes/json_tape.h"

enum { HINT_ENTRY_BYTES = 5, HINT_DIGITS_MAX = 28 };

static size_t hints_offset_at(struct slice hints, size_t index) { return le32_get(hints.p + index * HINT_ENTRY_BYTES); }

static enum json_hint hints_hint_at(struct slice hints, size_t index)
{
	const uint8_t hint = hints.p[index * HINT_ENTRY_BYTES + sizeof(uint32_t)];
	return hint < HINT_COUNT ? (enum json_hint)hint : HINT_NONE;
}

static void hints_append(struct buf *hints, size_t offset, enum json_hint hint)
{
	buf_append_le32(hints, (uint32_t)offset);
	buf_append_byte(hints, (uint8_t)hint);
}

/* Returns the index of the first entry at or after the offset. */
static size_t hints_search(struct slice hints, size_t offset)
{
	size_t low = 0, high = hints.n / HINT_ENTRY_BYTES;
	while (low < high) {
		const size_t middle = low + (high - low) / 2;
		if (hints_offset_at(hints, middle) < offset)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

void json_hints_add(struct buf *hints, size_t start, enum json_hint hint)
{
	if (hint != HINT_NONE) hints_append(hints, start + hint_is_of_text(hint), hint);
}

enum json_hint json_hints_find(struct slice hints, size_t offset)
{
	const size_t i = hints_search(hints, offset);
	return i < hints.n / HINT_ENTRY_BYTES && hints_offset_at(hints, i) == offset ? hints_hint_at(hints, i)
										     : HINT_NONE;
}

void json_hints_copy(struct buf *to, struct slice hints, size_t from, size_t end, size_t start)
{
	for (size_t i = hints_search(hints, from); i < hints.n / HINT_ENTRY_BYTES && hints_offset_at(hints, i) < end;
		i++)
		hints_append(to, hints_offset_at(hints, i) - from + start, hints_hint_at(hints, i));
}

/* ---- units ---- */

static bool hint_counts_days(enum json_hint hint) { return hint == HINT_TIME_DAYS || hint == HINT_SPAN_DAYS; }

/* Returns the decimal places down to a nanosecond, or -1 without a unit. Days are converted like seconds. */
static int hint_places(enum json_hint hint)
{
	if (hint == HINT_TIME_MS || hint == HINT_SPAN_MS) return 6;
	if (hint == HINT_TIME_US || hint == HINT_SPAN_US) return 3;
	if (hint == HINT_TIME_NS || hint == HINT_SPAN_NS) return 0;
	return hint_is_span(hint) || (hint_is_time(hint) && !hint_is_of_text(hint)) ? 9 : -1;
}

bool hint_number_to_ns(enum json_hint hint, struct slice number, __int128 *ns)
{
	const struct json_decimal d = json_decimal_of(number);
	int digits = (d.sign ? d.exponent : 0) + hint_places(hint);
	if (hint_places(hint) < 0 || digits > HINT_DIGITS_MAX) return false;

	*ns = 0;
	for (size_t at = 0; at < number.n && (number.p[at] | 0x20) != 'e' && digits > 0; at++) {
		if (number.p[at] < '0' || (number.p[at] == '0' && *ns == 0))
			continue; /* the sign, the point, leading zeros */
		*ns = *ns * 10 + number.p[at] - '0';
		digits--;
	}
	for (; digits > 0; digits--) *ns *= 10;
	*ns *= hint_counts_days(hint) ? d.sign * DAY_S : d.sign;
	return true;
}

void hint_number_print(struct buf *to, enum json_hint hint, __int128 ns)
{
	uint8_t text[48];
	size_t at = sizeof text;
	int places = hint_places(hint);
	ASSERT(places >= 0);
	if (hint_counts_days(hint)) {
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

/* SPDX-License-Identifier: Apache-2.0 */
/* PostgreSQL refuses most values that a type cannot hold, but it rounds fractions and floats, drops the time of a date, and
 * cuts blanks off a text. A copy whose type is narrower than its origin's is right as long as no such value comes. */
#include <stdio.h>
#include <stdlib.h>

#include "postgres_definition.h"

enum { FLOAT_TEXT_BYTES_MAX = 400, DOUBLE_DIGITS_MAX = 17 };

bool rounding_parse(struct slice text, struct rounding *rounding)
{
	static const char *const names[] = { [ROUNDING_FRACTION] = "fraction",
		[ROUNDING_LENGTH] = "length",
		[ROUNDING_REAL] = "real",
		[ROUNDING_DOUBLE] = "double",
		[ROUNDING_DATE] = "date" };
	const ptrdiff_t blank = slice_find(text, ' ');
	for (unsigned kind = 0; blank >= 0 && kind < COUNT_OF(names); kind++) {
		if (!slice_eq_str(slice_first(text, (size_t)blank), names[kind])) continue;
		rounding->kind = kind;
		return slice_to_u64(slice_from(text, (size_t)blank + 1), &rounding->limit) == OK;
	}
	return false;
}

/* A number without its sign. Its value is the significant digits, times ten to the power of `exponent`. */
struct decimal {
	struct slice text;
	size_t digit_count; /* from the first to the last that is not 0 */
	uint64_t digits;    /* wraps around if there are too many */
	int64_t exponent;
};

static bool text_has_digit(struct slice text, size_t at)
{
	return at < text.n && text.p[at] >= '0' && text.p[at] <= '9';
}

/* Reads the exponent at *at, if there is one. */
static int64_t decimal_take_exponent(struct slice text, size_t *at)
{
	if (*at + 1 >= text.n || (text.p[*at] | 0x20) != 'e') return 0;
	const bool is_negative = text.p[*at + 1] == '-';
	size_t next = *at + 1 + (is_negative || text.p[*at + 1] == '+');
	int64_t exponent = 0;
	for (; text_has_digit(text, next); *at = ++next)
		if (exponent < INT32_MAX) exponent = exponent * 10 + (text.p[next] - '0');
	return is_negative ? -exponent : exponent;
}

/* Removes the text up to the end of its next number from *rest. Returns false if there is none. */
static bool decimal_take(struct slice *rest, struct decimal *d)
{
	while (rest->n && !text_has_digit(*rest, 0)) *rest = slice_from(*rest, 1);
	size_t at = 0, zeroes = 0;
	*d = (struct decimal) { 0 };
	for (bool is_fraction = false;
		text_has_digit(*rest, at) || (!is_fraction && at < rest->n && rest->p[at] == '.'); at++) {
		const uint8_t c = rest->p[at];
		d->exponent -= is_fraction;
		is_fraction |= c == '.';
		zeroes += c == '0' && d->digit_count > 0;
		if (c == '.' || c == '0') continue;
		d->digit_count += zeroes + 1;
		for (; zeroes > 0; zeroes--) d->digits *= 10;
		d->digits = d->digits * 10 + (uint64_t)(c - '0');
	}
	d->exponent += (int64_t)zeroes + decimal_take_exponent(*rest, &at);
	d->text = slice_first(*rest, at);
	*rest = slice_from(*rest, at);
	return at > 0;
}

/* Returns true if the nearest float has the same digits. */
static bool decimal_is_float(const struct decimal *d, bool is_real)
{
	char text[FLOAT_TEXT_BYTES_MAX];
	struct decimal nearest;
	if (d->digit_count > DOUBLE_DIGITS_MAX || d->text.n >= sizeof text) return false;
	(void)snprintf(text, sizeof text, "%.*s", SLICE_FMT(d->text));
	const double value = is_real ? (double)strtof(text, NULL) : strtod(text, NULL);
	(void)snprintf(text, sizeof text, "%.*e", (int)d->digit_count - 1, value);
	struct slice printed = slice_of_str(text);
	return decimal_take(&printed, &nearest) && nearest.digits == d->digits && nearest.exponent == d->exponent;
}

static bool text_is_longer(struct slice text, uint64_t limit)
{
	uint64_t count = 0;
	for (size_t i = 0; i < text.n; i++) count += (text.p[i] & 0xc0) != 0x80;
	return count > limit;
}

/* The time follows a blank or a T, and ends at its offset, or with the element of an array. */
static bool text_has_time(struct slice text)
{
	bool is_time = false;
	for (size_t i = 0; i < text.n; i++) {
		const uint8_t c = text.p[i];
		if (is_time && c >= '1' && c <= '9') return true;
		is_time = c == ' ' || c == 'T' || (is_time && c != ',' && c != '+' && c != '-');
	}
	return false;
}

bool rounding_changes(struct rounding rounding, struct slice text)
{
	if (rounding.kind == ROUNDING_LENGTH) return text_is_longer(text, rounding.limit);
	if (rounding.kind == ROUNDING_DATE) return text_has_time(text);
	for (struct decimal d; decimal_take(&text, &d);) {
		if (d.digit_count == 0) continue;
		if (rounding.kind == ROUNDING_FRACTION ? d.exponent < 0 && (uint64_t)-d.exponent > rounding.limit
						       : !decimal_is_float(&d, rounding.kind == ROUNDING_REAL))
			return true;
	}
	return false;
}

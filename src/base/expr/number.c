/* SPDX-License-Identifier: Apache-2.0 */
/* Decimal arithmetic: 0.1 + 0.2 is 0.3, and ids of 64 bits keep every digit. Only a quotient that does not end is
 * rounded. Any other calculation that needs more than NUMBER_DIGITS_MAX digits continues in doubles. */
#include "expr_internal.h"

#include <stdckdint.h>
#include <stdio.h>

enum { QUOTIENT_DIGITS = 18, PLAIN_ZEROS_MAX = 20, EXPONENT_MAX = 9999, CALCULATION_WORK = 600, QUOTIENT_WORK = 2000 };

/* 10^NUMBER_DIGITS_MAX. A hundred times as much still fits into 128 bits. */
#define DIGITS_LIMIT ((unsigned __int128)1000000000000000000 * 1000000000000000000)

struct decimal { /* digits × 10^exponent */
	unsigned __int128 digits;
	int32_t exponent;
	bool is_negative;
};

static size_t skip_digits(struct slice text, size_t at)
{
	while (at < text.n && text.p[at] >= '0' && text.p[at] <= '9') at++;
	return at;
}

size_t number_scan(struct slice text)
{
	size_t start = text.n > 0 && text.p[0] == '-', at = skip_digits(text, start);
	if (at == start || (text.p[start] == '0' && at > start + 1)) return 0;
	if (at < text.n && text.p[at] == '.') {
		start = at + 1;
		at = skip_digits(text, start);
		if (at == start) return 0;
	}
	if (at < text.n && (text.p[at] | 0x20) == 'e') {
		start = at + 1 + (at + 1 < text.n && (text.p[at + 1] == '-' || text.p[at + 1] == '+'));
		at = skip_digits(text, start);
		if (at == start || at - start > JSON_EXPONENT_DIGITS_MAX) return 0;
	}
	return at <= JSON_NUMBER_BYTES_MAX ? at : 0;
}

struct expr_value number_from_text(struct slice text, struct expr_input *in)
{
	if (text.n == 0 || text.n > JSON_NUMBER_BYTES_MAX || !input_spend(in, 2 * (uint64_t)text.n)) return VALUE_NULL;
	if (number_scan(text) == text.n) return value_of_text(TYPE_NUMBER, text);
	bool is_negative = text.p[0] == '-';
	struct slice rest = slice_from(text, is_negative || text.p[0] == '+');
	size_t digits = skip_digits(rest, 0), zeros = 0;
	while (zeros + 1 < digits && rest.p[zeros] == '0') zeros++;
	rest = slice_from(rest, zeros);
	if (digits == 0 || number_scan(rest) != rest.n) return VALUE_NULL;
	if (!is_negative) return value_of_text(TYPE_NUMBER, rest);
	uint8_t copy[JSON_NUMBER_BYTES_MAX] = { '-' };
	memcpy(copy + 1, rest.p, rest.n);
	return input_copy(in, TYPE_NUMBER, slice_of(copy, rest.n + 1));
}

struct expr_value number_from_integer(uint64_t n, struct expr_input *in)
{
	char text[U64_TEXT_MAX];
	return input_copy(in, TYPE_NUMBER, slice_of(text, u64_text(text, n)));
}

/* The digits of the result do not end with 0. */
static bool decimal_parse(struct slice text, struct decimal *out)
{
	struct json_decimal parsed = json_decimal_of(text);
	*out = (struct decimal) { .exponent = parsed.exponent - parsed.digit_count, .is_negative = parsed.sign < 0 };
	if (parsed.digit_count > NUMBER_DIGITS_MAX || parsed.exponent > EXPONENT_MAX || parsed.exponent < -EXPONENT_MAX)
		return false;
	for (int32_t taken = 0; taken < parsed.digit_count; text.p++) {
		if (*text.p < '0' || (*text.p == '0' && taken == 0)) continue; /* the sign, the point, leading zeros */
		out->digits = out->digits * 10 + (unsigned)(*text.p - '0');
		taken++;
	}
	return true;
}

bool number_to_i32(struct slice number, int32_t *out)
{
	struct decimal d;
	if (!decimal_parse(number, &d) || d.exponent < 0) return false;
	for (; d.exponent > 0 && d.digits <= INT32_MAX; d.exponent--) d.digits *= 10;
	if (d.digits > INT32_MAX) return false;
	*out = d.is_negative ? -(int32_t)d.digits : (int32_t)d.digits;
	return true;
}

static bool decimal_fits(struct decimal d)
{
	enum { DIGITS_OF_128_BITS = 39 };
	if (d.digits == 0) return true;
	if (d.digits < DIGITS_LIMIT && d.exponent >= -EXPONENT_MAX && d.exponent <= EXPONENT_MAX - DIGITS_OF_128_BITS)
		return true;

	int32_t count = 0;
	for (; d.digits % 10 == 0; d.digits /= 10) d.exponent++;
	for (; d.digits; d.digits /= 10) count++;
	return count <= NUMBER_DIGITS_MAX && count + d.exponent <= EXPONENT_MAX && count + d.exponent >= -EXPONENT_MAX;
}

/* Prints the shortest form, with an exponent only in the place of many zeros. */
static struct expr_value decimal_print(struct decimal d, struct expr_input *in)
{
	char reversed[40], text[80];
	int count = 0, n = 0;
	if (d.digits == 0) return value_of_text(TYPE_NUMBER, SLICE("0"));
	for (; d.digits > UINT64_MAX; d.digits /= 10) reversed[count++] = (char)('0' + d.digits % 10);
	for (uint64_t rest = (uint64_t)d.digits; rest; rest /= 10) reversed[count++] = (char)('0' + rest % 10);
	int last = 0, point = count + d.exponent; /* point: the digits before it */
	while (last < count && reversed[last] == '0') last++;
	d.exponent += last;
	ASSERT(count - last <= NUMBER_DIGITS_MAX);
	bool is_plain = d.exponent <= PLAIN_ZEROS_MAX && point >= -PLAIN_ZEROS_MAX;
	if (d.is_negative) text[n++] = '-';
	if (is_plain && point <= 0) {
		text[n++] = '0';
		text[n++] = '.';
		for (int i = point; i < 0; i++) text[n++] = '0';
	}
	for (int i = count - 1; i >= last; i--) {
		if (is_plain && point > 0 && count - 1 - i == point) text[n++] = '.';
		text[n++] = reversed[i];
	}
	for (int i = 0; is_plain && i < d.exponent; i++) text[n++] = '0';
	if (!is_plain) n += snprintf(text + n, sizeof text - (size_t)n, "e%d", d.exponent);
	ASSERT(n < (int)sizeof text);
	return input_copy(in, TYPE_NUMBER, slice_of(text, (size_t)n));
}

/* Gives both the lower exponent. */
static bool decimals_align(struct decimal *a, struct decimal *b)
{
	if (a->digits == 0) a->exponent = b->exponent;
	if (b->digits == 0) b->exponent = a->exponent;
	struct decimal *high = a->exponent > b->exponent ? a : b;
	for (; a->exponent != b->exponent; high->exponent--) {
		if (high->digits > DIGITS_LIMIT) return false;
		high->digits *= 10;
	}
	return true;
}

static bool decimal_add(struct decimal *a, struct decimal b)
{
	if (!decimals_align(a, &b)) return false;
	if (a->is_negative == b.is_negative) {
		a->digits += b.digits;
	} else if (a->digits >= b.digits) {
		a->digits -= b.digits;
	} else {
		a->digits = b.digits - a->digits;
		a->is_negative = b.is_negative;
	}
	return true;
}

/* Drops the last `count` digits. ROUND_NEAREST rounds a half away from zero. */
static void decimal_shorten(struct decimal *d, int64_t count, enum number_rounding how)
{
	bool is_inexact = false;
	unsigned highest = 0; /* of the dropped digits */
	for (int64_t i = 0; i < count && (d->digits || highest); i++) {
		highest = (unsigned)(d->digits % 10);
		is_inexact |= highest != 0;
		d->digits /= 10;
	}
	d->exponent = (int32_t)(d->exponent + count);
	d->digits += how == ROUND_NEAREST ? highest >= 5 : is_inexact && d->is_negative == (how == ROUND_FLOOR);
}

static void decimal_divide(struct decimal *a, struct decimal b)
{
	unsigned __int128 remainder = a->digits % b.digits;
	a->digits /= b.digits;
	a->exponent -= b.exponent;
	a->is_negative ^= b.is_negative;
	for (; remainder && a->digits < DIGITS_LIMIT / 10; a->exponent--) {
		a->digits = a->digits * 10 + remainder * 10 / b.digits;
		remainder = remainder * 10 % b.digits;
	}
	if (!remainder) return;
	int64_t excess = NUMBER_DIGITS_MAX - QUOTIENT_DIGITS;
	if (a->exponent < 0 && -a->exponent < excess) excess = -a->exponent; /* the integer part stays whole */
	decimal_shorten(a, excess, ROUND_NEAREST);
}

struct expr_value number_calculate(struct slice a, uint8_t symbol, struct slice b, struct expr_input *in)
{
	struct decimal x, y;
	if (!input_spend(in, (symbol == '/' ? QUOTIENT_WORK : CALCULATION_WORK) + 4 * (uint64_t)(a.n + b.n)))
		return VALUE_NULL;
	if (!decimal_parse(a, &x) || !decimal_parse(b, &y)) return doubles_calculate(a, symbol, b, in);
	if ((symbol == '/' || symbol == '%') && y.digits == 0) return number_divide_by_zero(in);
	bool fits = true;
	if (symbol == '*') {
		fits = !ckd_mul(&x.digits, x.digits, y.digits);
		x.exponent += y.exponent;
		x.is_negative ^= y.is_negative;
	} else if (symbol == '/') {
		decimal_divide(&x, y);
	} else if (symbol == '%') {
		fits = decimals_align(&x, &y);
		x.digits %= y.digits;
	} else {
		y.is_negative ^= symbol == '-';
		fits = decimal_add(&x, y);
	}
	return fits && decimal_fits(x) ? decimal_print(x, in) : doubles_calculate(a, symbol, b, in);
}

struct expr_value number_round(struct slice number, int32_t places, enum number_rounding how, struct expr_input *in)
{
	struct decimal d;
	if (!input_spend(in, CALCULATION_WORK)) return VALUE_NULL;
	if (places < -EXPONENT_MAX) return input_fail(in, "round() has too many places before the point");

	if (!decimal_parse(number, &d)) {
		const struct expr_value nearest = number_to_double(number, in);
		if (nearest.type == TYPE_NULL) return nearest;
		const bool is_short = decimal_parse(nearest.text, &d);
		ASSERT(is_short);
	}

	int64_t excess = -(int64_t)places - d.exponent;
	if (excess > 0) decimal_shorten(&d, excess, how);
	return decimal_fits(d) ? decimal_print(d, in) : input_fail(in, "a number is too large to be rounded");
}

struct expr_value number_normalize(struct slice number, struct expr_input *in)
{
	struct decimal d;
	const bool is_short = decimal_parse(number, &d);
	ASSERT(is_short);
	return decimal_print(d, in);
}

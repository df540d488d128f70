/* SPDX-License-Identifier: Apache-2.0 */
/* Sums have a fixed point, so that no partial sum is rounded or overflows, and the order of the terms does not matter. */
#include "aggregate_internal.h"

enum { LIMB_DIGITS = 18, SUM_PLACES = 2 * LIMB_DIGITS, SUM_DIGITS = SUM_LIMBS * LIMB_DIGITS };
/* As in the arithmetic of expressions. */
enum { EXACT_DIGITS = 36, ROUNDED_DIGITS = 18, PLAIN_ZEROS_MAX = 20 };

void digits_of_number(struct slice number, const struct json_decimal *d, char *out)
{
	for (int32_t taken = 0; taken < d->digit_count; number.p++)
		if (*number.p > '0' || (*number.p == '0' && taken > 0)) out[taken++] = (char)*number.p;
}

/* Prints 0.DIGITS × 10^point. */
static void digits_print(bool is_negative, const char *digits, int count, int point, struct buf *to)
{
	for (; count > 0 && digits[0] == '0'; count--, point--) digits++;
	while (count > 0 && digits[count - 1] == '0') count--;
	if (is_negative && count > 0) buf_append_byte(to, '-');
	if (count == 0) {
		buf_append_byte(to, '0');
	} else if (point - count > PLAIN_ZEROS_MAX || point < -PLAIN_ZEROS_MAX) {
		buf_printf(to, "%.*se%d", count, digits, point - count);
	} else {
		for (int i = point > 0 ? 0 : point - 1; i < count || i < point; i++) {
			if (i == point) buf_append_byte(to, '.');
			buf_append_byte(to, i >= 0 && i < count ? (uint8_t)digits[i] : '0');
		}
	}
}

void number_print_canonical(struct slice number, struct buf *to)
{
	char digits[JSON_NUMBER_BYTES_MAX];
	struct json_decimal d = json_decimal_of(number);
	size_t start = to->n;
	ASSERT(d.digit_count <= JSON_NUMBER_BYTES_MAX);
	digits_of_number(number, &d, digits);
	digits_print(d.sign < 0, digits, d.digit_count, d.exponent, to);
	if (expr_is_number(slice_from(buf_slice(to), start))) return;
	to->n = start; /* that form is beyond the limits of the parser */
	buf_append_slice(to, number);
}

/* The last carry is dropped: it needs more than 10^17 terms. */
void sum_add(struct sum *to, const struct sum *other)
{
	int64_t carry = 0;
	for (size_t i = 0; i < SUM_LIMBS; i++) {
		int64_t limb = to->limbs[i] + other->limbs[i] + carry;
		carry = (limb >= SUM_BASE / 2) - (limb < -SUM_BASE / 2);
		to->limbs[i] = limb - carry * SUM_BASE;
	}
}

bool sum_parse(struct slice number, struct sum *out)
{
	char digits[JSON_NUMBER_BYTES_MAX];
	struct json_decimal d = json_decimal_of(number);
	struct sum term = { 0 };
	*out = term;
	if (d.sign == 0) return true;
	if (d.exponent > EXACT_DIGITS || d.digit_count - d.exponent > SUM_PLACES) return false;
	ASSERT(d.digit_count <= JSON_NUMBER_BYTES_MAX);
	digits_of_number(number, &d, digits);
	for (int i = 0, left = d.exponent + SUM_PLACES; left > 0 && (i < d.digit_count || left % LIMB_DIGITS);
		i++, left--) {
		int64_t *limb = &term.limbs[(left - 1) / LIMB_DIGITS];
		*limb = *limb * 10 + (i < d.digit_count ? d.sign * (digits[i] - '0') : 0);
	}
	sum_add(out, &term);
	return true;
}

/* Writes the digits of the magnitude over SUM_DIGITS zeros. Returns true if the sum is negative. */
static bool sum_to_digits(const struct sum *s, char *out)
{
	bool is_negative = false, borrows = false;
	for (size_t i = 0; i < SUM_LIMBS; i++)
		if (s->limbs[i]) is_negative = s->limbs[i] < 0;
	for (size_t i = 0; i < SUM_LIMBS; i++) {
		int64_t limb = (is_negative ? -s->limbs[i] : s->limbs[i]) - borrows;
		borrows = limb < 0;
		if (borrows) limb += SUM_BASE;
		for (size_t at = SUM_DIGITS - i * LIMB_DIGITS; limb; limb /= 10) out[--at] = (char)('0' + limb % 10);
	}
	return is_negative;
}

/* Rounds in place to the first `kept` digits, of which the first is at most 5. Returns how many are left. */
static int digits_round(char *digits, int kept)
{
	if (digits[kept] < '5') return kept;
	while (digits[kept - 1] == '9') kept--;
	digits[kept - 1]++;
	return kept;
}

/* Divides in place, and returns how many digits the quotient has. One that does not end is rounded. */
static int digits_divide(char *digits, int count, int point, uint64_t divisor)
{
	unsigned __int128 remainder = 0;
	int first = count, at = 0;
	for (; at < count && (at < SUM_DIGITS || (remainder && at < first + EXACT_DIGITS)); at++) {
		remainder = remainder * 10 + (unsigned)(digits[at] - '0');
		unsigned digit = remainder < divisor ? 0 : (unsigned)(remainder / divisor);
		remainder -= (unsigned __int128)digit * divisor;
		digits[at] = (char)('0' + digit);
		if (digit && first == count) first = at;
	}
	if (!remainder) return at;
	int kept = first + ROUNDED_DIGITS > point ? first + ROUNDED_DIGITS : point;
	ASSERT(kept < at);
	return digits_round(digits, kept);
}

void sum_print_quotient(const struct sum *s, uint64_t divisor, struct buf *to)
{
	char digits[SUM_DIGITS + U64_TEXT_MAX + EXACT_DIGITS];
	const int point = SUM_DIGITS - SUM_PLACES;
	ASSERT(divisor > 0);
	memset(digits, '0', sizeof digits);
	bool is_negative = sum_to_digits(s, digits);
	int count = divisor == 1 ? SUM_DIGITS : digits_divide(digits, (int)sizeof digits, point, divisor);
	digits_print(is_negative, digits, count, point, to);
}

void digits_print_quotient(bool is_negative, const char *leading, int point, uint64_t divisor, struct buf *to)
{
	char digits[SUM_DIGITS + U64_TEXT_MAX + EXACT_DIGITS];
	ASSERT(divisor > 0);
	memset(digits, '0', sizeof digits);
	memcpy(digits + 1, leading, SUM_LEADING_DIGITS); /* the first digit takes a carry */

	int count = divisor == 1 ? SUM_DIGITS : digits_divide(digits, (int)sizeof digits, 0, divisor), first = 0;
	while (first < count && digits[first] == '0') first++;
	if (count > first + EXACT_DIGITS) count = digits_round(digits, first + EXACT_DIGITS);
	digits_print(is_negative, digits, count, point + 1, to);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* A sum in doubles depends on the order of its terms, so a replay would differ, and a variance from such sums loses its
 * digits when the mean is large. A wide sum is exact instead: a decimal with as many limbs as its terms span. Only the
 * printed result is rounded.
 *
 * An encoded one is the position of its lowest limb (i8), and the limbs (i32). */
#include "aggregate_internal.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

enum { WIDE_DIGITS = 9, WIDE_BASE = 1000 * 1000 * 1000, WIDE_LIMBS_MAX = 2 * WIDE_SQUARES_REACH + 8 };
enum { WIDE_WHOLE_DIGITS_MAX = 309, STDDEV_DIGITS = 15 };

/* The sum of limbs[i] × WIDE_BASE^(first + i). Each limb is in [-WIDE_BASE / 2, WIDE_BASE / 2), and after wide_finish
 * neither end is 0, so a value has one form. */
struct wide {
	int first, count;
	__int128 carry; /* while it is built */
	int32_t limbs[WIDE_LIMBS_MAX];
};

/* ---- building, from the lowest limb to the highest ---- */

static void wide_start(struct wide *w, int first)
{
	w->first = first;
	w->count = 0;
	w->carry = 0;
}

static void wide_push(struct wide *w, __int128 value)
{
	value += w->carry;
	w->carry = value / WIDE_BASE;
	const int64_t rest = (int64_t)(value - w->carry * WIDE_BASE);
	const int excess = (rest >= WIDE_BASE / 2) - (rest < -WIDE_BASE / 2);
	w->carry += excess;

	const int32_t limb = (int32_t)(rest - (int64_t)excess * WIDE_BASE);
	ASSERT(w->count < WIDE_LIMBS_MAX);
	if (limb == 0 && w->count == 0)
		w->first++;
	else
		w->limbs[w->count++] = limb;
}

static void wide_finish(struct wide *w)
{
	while (w->carry) wide_push(w, 0);
	while (w->count && w->limbs[w->count - 1] == 0) w->count--;
	if (w->count == 0) w->first = 0;
}

/* ---- arithmetic ---- */

static int wide_end(const struct wide *w) { return w->first + w->count; }

static int64_t wide_limb(const struct wide *w, int position)
{
	return position >= w->first && position < wide_end(w) ? w->limbs[position - w->first] : 0;
}

/* Computes a + sign × b. */
static void wide_add(const struct wide *a, int sign, const struct wide *b, struct wide *out)
{
	const int first = a->first < b->first ? a->first : b->first;
	const int end = wide_end(a) > wide_end(b) ? wide_end(a) : wide_end(b);
	wide_start(out, first);
	for (int at = first; at < end; at++) wide_push(out, wide_limb(a, at) + sign * wide_limb(b, at));
	wide_finish(out);
}

static void wide_multiply(const struct wide *a, const struct wide *b, struct wide *out)
{
	wide_start(out, a->first + b->first);
	for (int column = 0; column < a->count + b->count - 1; column++) {
		__int128 sum = 0;
		for (int i = column < b->count ? 0 : column - b->count + 1; i < a->count && i <= column; i++)
			sum += (__int128)wide_limb(a, a->first + i) * wide_limb(b, b->first + column - i);
		wide_push(out, sum);
	}
	wide_finish(out);
}

/* ---- encoding ---- */

static struct slice wide_encode(const struct wide *w, struct wide_space *space)
{
	const size_t bytes = 1 + sizeof(int32_t) * (size_t)w->count;
	if (w->count == 0) return SLICE_NULL;
	ASSERT(w->first >= -WIDE_SQUARES_REACH && wide_end(w) <= WIDE_SQUARES_REACH);
	space->bytes[0] = (uint8_t)w->first;
	for (int i = 0; i < w->count; i++) le32_put(space->bytes + 1 + sizeof(int32_t) * i, (uint32_t)w->limbs[i]);
	return slice_of(space->bytes, bytes);
}

static void wide_decode(struct slice encoded, struct wide *out)
{
	ASSERT(encoded.n <= sizeof(struct wide_space));
	wide_start(out, encoded.n ? (encoded.p[0] ^ 0x80) - 0x80 : 0);
	for (size_t at = 1; at + sizeof(int32_t) <= encoded.n; at += sizeof(int32_t))
		out->limbs[out->count++] = (int32_t)le32_get(encoded.p + at);
}

bool wide_is_valid(struct slice encoded, int reach)
{
	struct wide w;
	if (encoded.n == 0) return true;
	if (encoded.n % sizeof(int32_t) != 1 || encoded.n > sizeof(struct wide_space)) return false;

	wide_decode(encoded, &w);
	for (int i = 0; i < w.count; i++)
		if (w.limbs[i] < -WIDE_BASE / 2 || w.limbs[i] >= WIDE_BASE / 2) return false;
	return w.count > 0 && w.limbs[0] && w.limbs[w.count - 1] && w.first >= -reach && wide_end(&w) <= reach;
}

bool wide_encode_number(struct slice number, struct wide_space spaces[2], struct slice *value, struct slice *square)
{
	char digits[JSON_NUMBER_BYTES_MAX];
	const struct json_decimal d = json_decimal_of(number);
	struct wide w, squared;
	if (d.sign && d.exponent > WIDE_WHOLE_DIGITS_MAX) return false;
	ASSERT(d.digit_count <= JSON_NUMBER_BYTES_MAX);
	digits_of_number(number, &d, digits);

	/* digits[i] stands for 10^(d.exponent - 1 - i). */
	const int lowest = d.sign ? d.exponent - d.digit_count + WIDE_SUM_REACH * WIDE_DIGITS : 0;
	const int first = (lowest > 0 ? lowest / WIDE_DIGITS : 0) - WIDE_SUM_REACH;
	wide_start(&w, first);
	for (int end = d.sign ? d.exponent - first * WIDE_DIGITS : 0; end > 0; end -= WIDE_DIGITS) {
		int64_t limb = 0;
		for (int i = end - WIDE_DIGITS; i < end; i++)
			limb = limb * 10 + (i >= 0 && i < d.digit_count ? digits[i] - '0' : 0);
		wide_push(&w, (__int128)d.sign * limb);
	}
	wide_finish(&w);

	*value = wide_encode(&w, &spaces[0]);
	if (!square) return true;
	wide_multiply(&w, &w, &squared);
	*square = wide_encode(&squared, &spaces[1]);
	return true;
}

/* A carry beyond the reach is dropped: it needs more terms than a count can have. */
struct slice wide_merge(struct slice a, struct slice b, int reach, struct wide_space *space)
{
	struct wide x, y, sum;
	if (a.n == 0 || b.n == 0) return a.n ? a : b;
	wide_decode(a, &x);
	wide_decode(b, &y);
	wide_add(&x, 1, &y, &sum);

	if (wide_end(&sum) > reach) sum.count--;
	wide_finish(&sum);
	return wide_encode(&sum, space);
}

/* ---- printing ---- */

/* Writes the first SUM_LEADING_DIGITS digits of the magnitude, which is 0.DIGITS × 10^*point. Returns the sign. */
static int wide_leading_digits(const struct wide *w, char *out, int *point)
{
	char all[WIDE_LIMBS_MAX * WIDE_DIGITS];
	const int count = w->count * WIDE_DIGITS;
	memset(out, '0', SUM_LEADING_DIGITS);
	*point = 0;
	if (w->count == 0) return 0;

	const int sign = w->limbs[w->count - 1] < 0 ? -1 : 1;
	bool borrows = false;
	memset(all, '0', sizeof all);
	for (int i = 0; i < w->count; i++) {
		int32_t limb = sign * w->limbs[i] - borrows;
		borrows = limb < 0;
		if (borrows) limb += WIDE_BASE;
		for (int at = count - i * WIDE_DIGITS; limb; limb /= 10) all[--at] = (char)('0' + limb % 10);
	}

	int zeros = 0;
	while (zeros < count && all[zeros] == '0') zeros++;
	memcpy(out, all + zeros, size_min((size_t)(count - zeros), SUM_LEADING_DIGITS));
	*point = wide_end(w) * WIDE_DIGITS - zeros;
	return sign;
}

void wide_print_quotient(struct slice encoded, const struct sum *more, uint64_t divisor, struct buf *to)
{
	struct wide large, fixed, total;
	wide_decode(encoded, &large);
	wide_start(&fixed, -4); /* a limb of struct sum is two of these, and it has two behind the point */
	for (size_t i = 0; i < SUM_LIMBS; i++) {
		wide_push(&fixed, more->limbs[i]);
		wide_push(&fixed, 0);
	}
	wide_finish(&fixed);
	wide_add(&large, 1, &fixed, &total);

	char digits[SUM_LEADING_DIGITS];
	int point;
	const int sign = wide_leading_digits(&total, digits, &point);
	digits_print_quotient(sign < 0, digits, point, divisor, to);
}

/* The variance is (n Σx² - (Σx)²) / (n (n - 1)). The difference is exact, and IEEE 754 defines each later step. */
void wide_print_stddev(struct slice sum, struct slice squares, uint64_t count, struct buf *to)
{
	struct wide n, x, xx, n_xx, x_x, spread;
	ASSERT(count >= 2);
	wide_start(&n, 0);
	wide_push(&n, count);
	wide_finish(&n);
	wide_decode(sum, &x);
	wide_decode(squares, &xx);
	wide_multiply(&n, &xx, &n_xx);
	wide_multiply(&x, &x, &x_x);
	wide_add(&n_xx, -1, &x_x, &spread);

	char digits[SUM_LEADING_DIGITS + 1] = { 0 }, text[40];
	int point;
	if (wide_leading_digits(&spread, digits, &point) <= 0) { /* negative only in a forged row */
		buf_append_byte(to, '0');
		return;
	}

	/* The power of ten stays outside the double, whose range a square may exceed. It has to be even. */
	const int scale = point - SUM_LEADING_DIGITS;
	if (scale % 2) digits[SUM_LEADING_DIGITS - 1] = 0;
	const double root = sqrt(strtod(digits, NULL) / (double)count / (double)(count - 1));
	(void)snprintf(text, sizeof text, "%.*e", STDDEV_DIGITS - 1, root);
	char *exponent = strchr(text, 'e') + 1;
	const long power = strtol(exponent, NULL, 10) + (scale + (scale % 2 != 0)) / 2;
	(void)snprintf(exponent, sizeof text - (size_t)(exponent - text), "%ld", power);
	number_print_canonical(slice_of_str(text), to);
}

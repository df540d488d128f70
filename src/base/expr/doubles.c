/* SPDX-License-Identifier: Apache-2.0 */
/* Some results have no exact decimal of bounded length: long products, roots, logarithms. They are computed in doubles,
 * and become the shortest decimal that reads as the same double. So they compare and print like any other number. */
#include "expr_internal.h"

#include <float.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

enum { READ_WORK = 200, READ_BYTE_WORK = 10, PRINT_DOUBLE_WORK = 2000 };

/* Returns an infinity beyond the range. */
static double double_of_number(struct slice number, struct expr_input *in)
{
	char text[JSON_NUMBER_BYTES_MAX + 2] = { 0 }; /* a literal may have a sign too */
	ASSERT(number.n < sizeof text);
	if (!input_spend(in, READ_WORK + READ_BYTE_WORK * (uint64_t)number.n)) return 0;
	memcpy(text, number.p, number.n);
	return strtod(text, NULL);
}

static struct expr_value number_of_double(double value, struct expr_input *in)
{
	char text[32];
	if (!isfinite(value)) return input_fail(in, "a number is too large: it is beyond the range of doubles");
	if (!input_spend(in, PRINT_DOUBLE_WORK)) return VALUE_NULL;

	for (int digits = DBL_DIG; digits <= DBL_DECIMAL_DIG; digits++) {
		(void)snprintf(text, sizeof text, "%.*g", digits, value);
		if (strtod(text, NULL) == value) break;
	}
	struct expr_value number = number_normalize(slice_of_str(text), in);
	number.is_double = true;
	return number;
}

struct expr_value number_to_double(struct slice number, struct expr_input *in)
{
	return expr_dialect_has_doubles(in->dialect) ? number_of_double(double_of_number(number, in), in) : VALUE_NULL;
}

struct expr_value doubles_calculate(struct slice a, uint8_t symbol, struct slice b, struct expr_input *in)
{
	if (!expr_dialect_has_doubles(in->dialect)) return VALUE_NULL;
	if ((symbol == '/' || symbol == '%') && json_decimal_of(b).sign == 0) return number_divide_by_zero(in);

	const double x = double_of_number(a, in), y = double_of_number(b, in);
	if (!isfinite(x) || !isfinite(y)) return number_of_double(INFINITY, in);
	if (symbol == '%' && !(fabs(x / y) < 2 / DBL_EPSILON))
		return input_fail(in, "a remainder would have no correct digit: the dividend is too large for doubles");

	switch (symbol) {
	case '+': return number_of_double(x + y, in);
	case '-': return number_of_double(x - y, in);
	case '*': return number_of_double(x * y, in);
	case '/': return number_of_double(x / y, in);
	case '%': return number_of_double(fmod(x, y), in);
	default: UNREACHABLE();
	}
}

/* ---- functions ---- */

static struct expr_value call_sqrt(const struct expr_value *a, struct expr_input *in)
{
	if (json_decimal_of(a[0].text).sign < 0) return input_fail(in, "sqrt() needs a number that is not negative");
	return number_of_double(sqrt(double_of_number(a[0].text, in)), in);
}

static struct expr_value call_ln(const struct expr_value *a, struct expr_input *in)
{
	if (json_decimal_of(a[0].text).sign <= 0) return input_fail(in, "ln() needs a number above 0");
	return number_of_double(log(double_of_number(a[0].text, in)), in);
}

static struct expr_value call_exp(const struct expr_value *a, struct expr_input *in)
{
	return number_of_double(exp(double_of_number(a[0].text, in)), in);
}

static struct expr_value call_power(const struct expr_value *a, struct expr_input *in)
{
	const double base = double_of_number(a[0].text, in), exponent = double_of_number(a[1].text, in);
	if (!isfinite(base) || !isfinite(exponent)) return number_of_double(INFINITY, in);
	if (base == 0 && exponent < 0) return input_fail(in, "power() of 0 needs an exponent that is not negative");

	const double result = pow(base, exponent);
	if (isnan(result)) return input_fail(in, "power() of a negative number needs a whole exponent");
	return number_of_double(result, in);
}

/* IEEE 754 defines the result of sqrt, but not those of the others. */
const struct expr_function expr_double_functions[] = {
	{ "exp", "n", TYPES_NUMBER, call_exp, EXPR_NEEDS_PLATFORM },
	{ "ln", "n", TYPES_NUMBER, call_ln, EXPR_NEEDS_PLATFORM },
	{ "power", "nn", TYPES_NUMBER, call_power, EXPR_NEEDS_PLATFORM },
	{ "sqrt", "n", TYPES_NUMBER, call_sqrt, 0 },
	{ 0 },
};

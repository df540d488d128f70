/* SPDX-License-Identifier: Apache-2.0 */
/* Times come in several units, and a month has no fixed length. This file reads intervals, and calculates with the values
 * that have the hint of a time or a span. Two values of one unit are calculated as the numbers that they are, so
 * a difference of milliseconds is in milliseconds. */
#include "expr_internal.h"

enum { INTERVAL_WORK = 400, MONTH_DAYS = 30, MONTHS_MAX = 12 * 10000, INTERVAL_BYTES_MAX = 200 };
#define SECOND_NS ((__int128)1000000000)
#define MONTH_NS ((__int128)MONTH_DAYS * DAY_NS)

/* ---- reading ---- */

static const struct {
	const char *names; /* each between spaces; an s may follow */
	struct interval length;
} interval_units[] = {
	{ " microsecond usec us ", { 1000, 0 } },
	{ " millisecond msec ms ", { 1000000, 0 } },
	{ " second sec s ", { SECOND_NS, 0 } },
	{ " minute min m ", { 60 * SECOND_NS, 0 } },
	{ " hour hr h ", { 3600 * SECOND_NS, 0 } },
	{ " day d ", { DAY_NS, 0 } },
	{ " week w ", { 7 * (__int128)DAY_NS, 0 } },
	{ " month mon ", { MONTH_NS, 1 } },
	{ " quarter ", { 3 * MONTH_NS, 3 } },
	{ " year yr y ", { 12 * MONTH_NS, 12 } },
};

static const struct interval *interval_unit_named(struct slice word)
{
	for (size_t i = 0; i < COUNT_OF(interval_units); i++)
		for (const char *name = interval_units[i].names + 1; *name; name = strchr(name, ' ') + 1)
			if (slice_eq_nocase(word, slice_of(name, strcspn(name, " ")))) return &interval_units[i].length;
	return NULL;
}

const struct interval *interval_unit_find(struct slice word)
{
	const struct interval *unit = interval_unit_named(word);
	const bool is_plural = word.n > 2 && (word.p[word.n - 1] | 0x20) == 's';
	return unit || !is_plural ? unit : interval_unit_named(slice_first(word, word.n - 1));
}

static bool interval_take_byte(struct slice *text, uint8_t c)
{
	if (text->n == 0 || text->p[0] != c) return false;
	*text = slice_from(*text, 1);
	return true;
}

/* Takes digits with an optional fraction, and returns them in billionths. */
static bool interval_take_amount(struct slice *text, __int128 *billionths)
{
	enum { WHOLE_DIGITS_MAX = 13 };
	size_t n = 0;
	while (n < text->n && ((text->p[n] >= '0' && text->p[n] <= '9') || text->p[n] == '.')) n++;
	struct slice number = slice_first(*text, n);
	*text = slice_from(*text, n);
	while (number.n > 1 && number.p[0] == '0' && number.p[1] != '.') number = slice_from(number, 1);
	return n > 0 && number_scan(number) == number.n && json_decimal_of(number).exponent <= WHOLE_DIGITS_MAX &&
	       hint_number_to_ns(HINT_SPAN_S, number, billionths);
}

/* Takes `2 days`, `1.5h` or `01:30:00`. A number alone is seconds. */
static bool interval_take_part(struct slice *text, __int128 *ns, __int128 *months)
{
	__int128 amount, minutes, seconds = 0;
	*months = 0;
	if (!interval_take_amount(text, &amount)) return false;
	if (interval_take_byte(text, ':')) {
		if (!interval_take_amount(text, &minutes)) return false;
		if (interval_take_byte(text, ':') && !interval_take_amount(text, &seconds)) return false;
		*ns = amount * 3600 + minutes * 60 + seconds;
		return minutes < 60 * SECOND_NS && seconds < 60 * SECOND_NS;
	}

	size_t n = 0;
	while (interval_take_byte(text, ' ')) continue;
	while (n < text->n && (text->p[n] | 0x20) >= 'a' && (text->p[n] | 0x20) <= 'z') n++;
	const struct interval *unit = interval_unit_find(text->n ? slice_first(*text, n) : SLICE("s"));
	if (!unit) return false;
	*text = slice_from(*text, n);
	*ns = amount * (unit->ns / 1000) / 1000000;
	*months = amount * unit->months / SECOND_NS;
	return true;
}

bool interval_parse(struct slice text, struct interval *out)
{
	size_t part_count = 0;
	*out = (struct interval) { 0 };
	if (text.n > INTERVAL_BYTES_MAX) return false;
	for (;; part_count++) {
		__int128 ns, months;
		while (interval_take_byte(&text, ' ')) continue;
		if (text.n == 0) return part_count > 0;

		const bool is_negative = interval_take_byte(&text, '-');
		if (!is_negative) (void)interval_take_byte(&text, '+');
		if (!interval_take_part(&text, &ns, &months) || ns > MONTHS_MAX * (__int128)31 * DAY_NS) return false;
		out->ns += is_negative ? -ns : ns;
		out->months += (int32_t)(is_negative ? -months : months);
	}
}

/* ---- conversions ---- */

struct expr_value value_of_ns(__int128 ns, enum json_hint hint, struct expr_input *in)
{
	struct buf text = { 0 };
	hint_number_print(&text, hint, ns);
	const struct expr_value v = input_copy(in, TYPE_NUMBER, buf_slice(&text));
	buf_deinit(&text);
	return value_marked(v, hint, in);
}

bool value_to_ns(struct expr_value v, struct expr_input *in, __int128 *ns)
{
	if (!input_spend(in, INTERVAL_WORK)) return false;
	if (v.type == TYPE_NUMBER) return hint_number_to_ns(v.hint, v.text, ns);
	return value_is_text(v) && expr_time_parse(v.text, &(struct time_zone) { 0 }, ns);
}

struct expr_value value_to_interval(struct expr_value v, struct expr_input *in)
{
	struct interval length = { .months = v.months };
	if (v.type == TYPE_NUMBER && v.hint == HINT_NONE) v.hint = HINT_SPAN_S;
	if (hint_is_span(v.hint) ? !value_to_ns(v, in, &length.ns)
				 : !value_is_text(v) || !input_spend(in, INTERVAL_WORK + 100 * (uint64_t)v.text.n) ||
					   !interval_parse(v.text, &length))
		return VALUE_NULL;
	v = value_of_ns(length.ns, HINT_INTERVAL, in);
	v.months = length.months;
	return v;
}

/* ---- arithmetic ---- */

static bool value_is_date(struct expr_value v) { return v.hint == HINT_TIME_DAYS || v.hint == HINT_DATE_TEXT; }

static struct expr_value numbers_calculate_marked(
	struct expr_value a, uint8_t symbol, struct expr_value b, enum json_hint hint, struct expr_input *in)
{
	return value_marked(numbers_calculate(a, symbol, b, in), hint, in);
}

static enum json_hint span_hint_of(enum json_hint time)
{
	ASSERT(time >= HINT_TIME_DAYS && time <= HINT_TIME_NS);
	return (enum json_hint)(time - HINT_TIME_DAYS + HINT_SPAN_DAYS);
}

static struct expr_value times_subtract(struct expr_value a, struct expr_value b, struct expr_input *in)
{
	__int128 x, y;
	if (a.hint == b.hint && a.type == TYPE_NUMBER)
		return numbers_calculate_marked(a, '-', b, span_hint_of(a.hint), in);
	if (!value_to_ns(a, in, &x) || !value_to_ns(b, in, &y)) return time_reject_range(in);
	return value_of_ns(x - y, value_is_date(a) && value_is_date(b) ? HINT_SPAN_DAYS : HINT_SPAN_S, in);
}

/* A date stays one if it moves by a number of days. A unit below a second is kept. */
static struct expr_value time_shift(
	struct expr_value time, uint8_t symbol, struct expr_value span, struct expr_input *in)
{
	const int sign = symbol == '-' ? -1 : 1;
	__int128 ns, length;
	if (time.type == TYPE_NUMBER && span.hint == span_hint_of(time.hint))
		return numbers_calculate_marked(time, symbol, span, time.hint, in);
	if (!value_to_ns(time, in, &ns) || !time_is_in_range(ns) || !value_to_ns(span, in, &length))
		return time_reject_range(in);
	if (span.months && !time_add_months(&ns, sign * span.months)) return time_reject_range(in);

	ns += sign * (length - span.months * MONTH_NS);
	if (!time_is_in_range(ns)) return time_reject_range(in);
	if (time.hint == HINT_DATE_TEXT && span.hint == HINT_SPAN_DAYS) return value_of_date(ns, in);
	return value_of_ns(ns, time.hint >= HINT_TIME_MS && time.hint <= HINT_TIME_NS ? time.hint : HINT_TIME_S, in);
}

static struct expr_value interval_of_sum(struct expr_value sum, int64_t months, struct expr_input *in)
{
	if (months < -MONTHS_MAX || months > MONTHS_MAX) return input_fail(in, "an interval has more than 10000 years");
	sum.months = (int32_t)months;
	return value_marked(sum, HINT_INTERVAL, in);
}

static struct expr_value spans_calculate_in_seconds(
	struct expr_value a, uint8_t symbol, struct expr_value b, struct expr_input *in)
{
	a = value_to_interval(a, in);
	b = value_to_interval(b, in);
	if (a.type == TYPE_NULL || b.type == TYPE_NULL) return input_reject(in, "an interval is too long");
	return numbers_calculate(a, symbol, b, in);
}

static struct expr_value spans_add(struct expr_value a, uint8_t symbol, struct expr_value b, struct expr_input *in)
{
	if (a.hint == b.hint && a.hint != HINT_INTERVAL) return numbers_calculate_marked(a, symbol, b, a.hint, in);
	const bool is_interval = a.hint == HINT_INTERVAL || b.hint == HINT_INTERVAL;
	const struct expr_value sum = spans_calculate_in_seconds(a, symbol, b, in);
	if (!is_interval) return value_marked(sum, HINT_SPAN_S, in);
	return interval_of_sum(sum, (int64_t)a.months + (symbol == '-' ? -b.months : b.months), in);
}

/* A fraction of a month remains in the seconds, as days. */
static struct expr_value interval_scale(
	struct expr_value interval, uint8_t symbol, struct expr_value factor, struct expr_input *in)
{
	const struct expr_value product = numbers_calculate(interval, symbol, factor, in);
	__int128 billionths = 0;
	if (product.type == TYPE_NULL) return product;
	if (interval.months) {
		const struct expr_value months = numbers_calculate(
			value_of_ns((__int128)interval.months * SECOND_NS, HINT_SPAN_S, in), symbol, factor, in);
		if (months.type == TYPE_NULL || !hint_number_to_ns(HINT_SPAN_S, months.text, &billionths) ||
			billionths / SECOND_NS != (int32_t)(billionths / SECOND_NS))
			return interval_of_sum(product, INT32_MAX, in);
	}
	return interval_of_sum(product, (int32_t)(billionths / SECOND_NS), in);
}

static struct expr_value marked_multiply(
	struct expr_value a, uint8_t symbol, struct expr_value b, struct expr_input *in)
{
	if (symbol != '*' && hint_is_span(a.hint) && hint_is_span(b.hint) && a.hint != b.hint)
		return spans_calculate_in_seconds(a, symbol, b, in);
	if (symbol == '*' && b.hint == HINT_INTERVAL) return interval_scale(b, symbol, a, in);
	if (symbol != '%' && a.hint == HINT_INTERVAL && b.hint != HINT_INTERVAL)
		return interval_scale(a, symbol, b, in);
	return numbers_calculate(a, symbol, b, in);
}

/* A number without a hint has the unit of the other operand. Beside an interval it is a time, as for parse_time. */
static struct expr_value marked_add(struct expr_value a, uint8_t symbol, struct expr_value b, struct expr_input *in)
{
	if (a.hint == HINT_NONE && b.hint == HINT_INTERVAL) {
		a = value_read_time(a, in);
		if (a.type == TYPE_NULL) return input_mismatch(in, "an interval is added to a value that is no time");
	}
	if (a.hint == HINT_DATE_TEXT && b.hint == HINT_NONE)
		b = value_marked(operand_to_number(b, in), HINT_SPAN_DAYS, in);

	if (hint_is_time(a.hint) && hint_is_span(b.hint)) return time_shift(a, symbol, b, in);
	if (hint_is_time(a.hint) && hint_is_time(b.hint) && symbol == '-') return times_subtract(a, b, in);
	if (hint_is_span(a.hint) && hint_is_span(b.hint)) return spans_add(a, symbol, b, in);
	if (b.type == TYPE_NULL) return b;

	a = operand_to_number(a, in);
	return numbers_calculate_marked(a, symbol, b, b.hint == HINT_NONE ? a.hint : HINT_NONE, in);
}

/* The operand that decides the result of a sum has the higher rank. */
static int value_rank(struct expr_value v)
{
	return hint_is_time(v.hint) ? 3 : v.hint == HINT_INTERVAL ? 0 : hint_is_span(v.hint) ? 2 : 1;
}

struct expr_value marked_calculate(struct expr_value a, uint8_t symbol, struct expr_value b, struct expr_input *in)
{
	ASSERT(a.type != TYPE_NULL && b.type != TYPE_NULL);
	if (a.hint == HINT_UNNAMED) a.hint = HINT_NONE;
	if (b.hint == HINT_UNNAMED) b.hint = HINT_NONE;
	if (symbol != '+' && symbol != '-') return marked_multiply(a, symbol, b, in);
	return symbol == '+' && value_rank(b) > value_rank(a) ? marked_add(b, symbol, a, in)
							      : marked_add(a, symbol, b, in);
}

struct expr_value span_negate(struct expr_value span, struct expr_input *in)
{
	struct expr_value negated =
		numbers_calculate_marked(value_of_text(TYPE_NUMBER, SLICE("0")), '-', span, span.hint, in);
	negated.months = -span.months;
	return negated;
}

/* ---- functions ---- */

/* As in PostgreSQL, a year of an interval has 365.25 days here. */
static struct expr_value call_epoch(const struct expr_value *a, struct expr_input *in)
{
	const struct expr_value v = hint_is_span(a[0].hint) ? a[0] : value_read_time(a[0], in);
	__int128 ns;
	if (v.type == TYPE_NULL || !value_to_ns(v, in, &ns)) return time_reject(in);
	ns += (__int128)(v.months / 12) * 21 * DAY_NS / 4;
	return value_of_ns(ns, hint_is_span(v.hint) ? HINT_SPAN_S : HINT_TIME_S, in);
}

/* As in DuckDB, it counts the beginnings of the unit in UTC, but whole weeks. */
static struct expr_value call_date_diff(const struct expr_value *a, struct expr_input *in)
{
	const struct interval *unit = interval_unit_find(a[0].text);
	__int128 counts[2];
	if (!unit) return input_fail(in, "a unit of time is unknown");
	const int64_t step_ns = unit->ns < DAY_NS ? (int64_t)unit->ns : DAY_NS;
	for (size_t i = 0; i < 2; i++) {
		__int128 ns;
		if (!value_to_ns(value_read_time(a[1 + i], in), in, &ns)) return time_reject(in);
		counts[i] = unit->months ? time_month_number(ns) / unit->months : time_floor(ns, step_ns) / step_ns;
	}
	const __int128 count = (counts[1] - counts[0]) / (unit->months ? 1 : unit->ns / step_ns);
	return value_marked(value_of_ns(count, HINT_SPAN_NS, in), HINT_NONE, in);
}

const struct expr_function expr_interval_functions[] = {
	{ "date_diff", "dvv", TYPES_NUMBER, call_date_diff, 0 },
	{ "datediff", "dvv", TYPES_NUMBER, call_date_diff, 0 },
	{ "epoch", "v", TYPES_NUMBER, call_epoch, 0 },
	{ 0 },
};

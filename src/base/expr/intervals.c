/* SPDX-License-Identifier: Apache-2.0 */
/* Times come in several units, and a month has no fixed length. This file reads intervals, and calculates with the values
 * that have the mark of a time or a span. Two values of one unit are calculated as the numbers that they are, so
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
	       mark_number_to_ns(MARK_SPAN_S, number, billionths);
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

struct expr_value value_of_ns(__int128 ns, enum json_mark mark, struct expr_input *in)
{
	struct buf text = { 0 };
	mark_number_print(&text, mark, ns);
	const struct expr_value v = input_copy(in, TYPE_NUMBER, buf_slice(&text));
	buf_deinit(&text);
	return value_marked(v, mark, in);
}

bool value_to_ns(struct expr_value v, struct expr_input *in, __int128 *ns)
{
	if (!input_spend(in, INTERVAL_WORK)) return false;
	if (v.type == TYPE_NUMBER) return mark_number_to_ns(v.mark, v.text, ns);
	return value_is_text(v) && expr_time_parse(v.text, &(struct time_zone) { 0 }, ns);
}

struct expr_value value_to_interval(struct expr_value v, struct expr_input *in)
{
	struct interval length = { .months = v.months };
	if (v.type == TYPE_NUMBER && v.mark == MARK_NONE) v.mark = MARK_SPAN_S;
	if (mark_is_span(v.mark) ? !value_to_ns(v, in, &length.ns)
				 : !value_is_text(v) || !input_spend(in, INTERVAL_WORK + 100 * (uint64_t)v.text.n) ||
					   !interval_parse(v.text, &length))
		return VALUE_NULL;
	v = value_of_ns(length.ns, MARK_INTERVAL, in);
	v.months = length.months;
	return v;
}

/* ---- arithmetic ---- */

static bool value_is_date(struct expr_value v) { return v.mark == MARK_TIME_DAYS || v.mark == MARK_DATE_TEXT; }

static struct expr_value numbers_calculate_marked(
	struct expr_value a, uint8_t symbol, struct expr_value b, enum json_mark mark, struct expr_input *in)
{
	return value_marked(numbers_calculate(a, symbol, b, in), mark, in);
}

static enum json_mark span_mark_of(enum json_mark time)
{
	ASSERT(time >= MARK_TIME_DAYS && time <= MARK_TIME_NS);
	return (enum json_mark)(time - MARK_TIME_DAYS + MARK_SPAN_DAYS);
}

static struct expr_value times_subtract(struct expr_value a, struct expr_value b, struct expr_input *in)
{
	__int128 x, y;
	if (a.mark == b.mark && a.type == TYPE_NUMBER)
		return numbers_calculate_marked(a, '-', b, span_mark_of(a.mark), in);
	if (!value_to_ns(a, in, &x) || !value_to_ns(b, in, &y)) return VALUE_NULL;
	return value_of_ns(x - y, value_is_date(a) && value_is_date(b) ? MARK_SPAN_DAYS : MARK_SPAN_S, in);
}

/* A date stays one if it moves by a number of days. A unit below a second is kept. */
static struct expr_value time_shift(
	struct expr_value time, uint8_t symbol, struct expr_value span, struct expr_input *in)
{
	const int sign = symbol == '-' ? -1 : 1;
	__int128 ns, length;
	if (time.type == TYPE_NUMBER && span.mark == span_mark_of(time.mark))
		return numbers_calculate_marked(time, symbol, span, time.mark, in);
	if (!value_to_ns(time, in, &ns) || !time_is_in_range(ns) || !value_to_ns(span, in, &length)) return VALUE_NULL;
	if (span.months && !time_add_months(&ns, sign * span.months)) return VALUE_NULL;

	ns += sign * (length - span.months * MONTH_NS);
	if (!time_is_in_range(ns)) return VALUE_NULL;
	if (time.mark == MARK_DATE_TEXT && span.mark == MARK_SPAN_DAYS) return value_of_date(ns, in);
	return value_of_ns(ns, time.mark >= MARK_TIME_MS && time.mark <= MARK_TIME_NS ? time.mark : MARK_TIME_S, in);
}

static struct expr_value interval_of_sum(struct expr_value sum, int64_t months, struct expr_input *in)
{
	if (months < -MONTHS_MAX || months > MONTHS_MAX) return input_fail(in, "an interval has more than 10000 years");
	sum.months = (int32_t)months;
	return value_marked(sum, MARK_INTERVAL, in);
}

static struct expr_value spans_add(struct expr_value a, uint8_t symbol, struct expr_value b, struct expr_input *in)
{
	if (a.mark == b.mark && a.mark != MARK_INTERVAL) return numbers_calculate_marked(a, symbol, b, a.mark, in);
	const bool is_interval = a.mark == MARK_INTERVAL || b.mark == MARK_INTERVAL;
	const struct expr_value sum = numbers_calculate(value_to_interval(a, in), symbol, value_to_interval(b, in), in);
	if (!is_interval) return value_marked(sum, MARK_SPAN_S, in);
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
			value_of_ns((__int128)interval.months * SECOND_NS, MARK_SPAN_S, in), symbol, factor, in);
		if (months.type == TYPE_NULL || !mark_number_to_ns(MARK_SPAN_S, months.text, &billionths) ||
			billionths / SECOND_NS != (int32_t)(billionths / SECOND_NS))
			return interval_of_sum(product, INT32_MAX, in);
	}
	return interval_of_sum(product, (int32_t)(billionths / SECOND_NS), in);
}

static struct expr_value marked_multiply(
	struct expr_value a, uint8_t symbol, struct expr_value b, struct expr_input *in)
{
	if (symbol != '*' && mark_is_span(a.mark) && mark_is_span(b.mark) && a.mark != b.mark)
		return numbers_calculate(value_to_interval(a, in), symbol, value_to_interval(b, in), in);
	if (symbol == '*' && b.mark == MARK_INTERVAL) return interval_scale(b, symbol, a, in);
	if (symbol != '%' && a.mark == MARK_INTERVAL && b.mark != MARK_INTERVAL)
		return interval_scale(a, symbol, b, in);
	return numbers_calculate(a, symbol, b, in);
}

/* A number without a mark has the unit of the other operand. Beside an interval it is a time, as for parse_time. */
static struct expr_value marked_add(struct expr_value a, uint8_t symbol, struct expr_value b, struct expr_input *in)
{
	if (a.mark == MARK_NONE && b.mark == MARK_INTERVAL) {
		a = value_read_time(a, in);
		if (a.type == TYPE_NULL) return input_mismatch(in, "an interval is added to a value that is no time");
	}
	if (a.mark == MARK_DATE_TEXT && b.mark == MARK_NONE)
		b = value_marked(operand_to_number(b, in), MARK_SPAN_DAYS, in);

	if (mark_is_time(a.mark) && mark_is_span(b.mark)) return time_shift(a, symbol, b, in);
	if (mark_is_time(a.mark) && mark_is_time(b.mark) && symbol == '-') return times_subtract(a, b, in);
	if (mark_is_span(a.mark) && mark_is_span(b.mark)) return spans_add(a, symbol, b, in);
	if (b.type == TYPE_NULL) return b;

	a = operand_to_number(a, in);
	return numbers_calculate_marked(a, symbol, b, b.mark == MARK_NONE ? a.mark : MARK_NONE, in);
}

/* The operand that decides the result of a sum has the higher rank. */
static int value_rank(struct expr_value v)
{
	return mark_is_time(v.mark) ? 3 : v.mark == MARK_INTERVAL ? 0 : mark_is_span(v.mark) ? 2 : 1;
}

struct expr_value marked_calculate(struct expr_value a, uint8_t symbol, struct expr_value b, struct expr_input *in)
{
	ASSERT(a.type != TYPE_NULL && b.type != TYPE_NULL);
	if (a.mark == MARK_UNNAMED) a.mark = MARK_NONE;
	if (b.mark == MARK_UNNAMED) b.mark = MARK_NONE;
	if (symbol != '+' && symbol != '-') return marked_multiply(a, symbol, b, in);
	return symbol == '+' && value_rank(b) > value_rank(a) ? marked_add(b, symbol, a, in)
							      : marked_add(a, symbol, b, in);
}

struct expr_value span_negate(struct expr_value span, struct expr_input *in)
{
	struct expr_value negated =
		numbers_calculate_marked(value_of_text(TYPE_NUMBER, SLICE("0")), '-', span, span.mark, in);
	negated.months = -span.months;
	return negated;
}

/* ---- functions ---- */

/* As in PostgreSQL, a year of an interval has 365.25 days here. */
static struct expr_value call_epoch(const struct expr_value *a, struct expr_input *in)
{
	const struct expr_value v = mark_is_span(a[0].mark) ? a[0] : value_read_time(a[0], in);
	__int128 ns;
	if (v.type == TYPE_NULL || !value_to_ns(v, in, &ns)) return VALUE_NULL;
	ns += (__int128)(v.months / 12) * 21 * DAY_NS / 4;
	return value_of_ns(ns, mark_is_span(v.mark) ? MARK_SPAN_S : MARK_TIME_S, in);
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
		if (!value_to_ns(value_read_time(a[1 + i], in), in, &ns)) return VALUE_NULL;
		counts[i] = unit->months ? time_month_number(ns) / unit->months : time_floor(ns, step_ns) / step_ns;
	}
	const __int128 count = (counts[1] - counts[0]) / (unit->months ? 1 : unit->ns / step_ns);
	return value_marked(value_of_ns(count, MARK_SPAN_NS, in), MARK_NONE, in);
}

const struct expr_function expr_interval_functions[] = {
	{ "date_diff", "dvv", TYPES_NUMBER, call_date_diff, EXPR_NEEDS_LEVEL_8 },
	{ "datediff", "dvv", TYPES_NUMBER, call_date_diff, EXPR_NEEDS_LEVEL_8 },
	{ "epoch", "v", TYPES_NUMBER, call_epoch, EXPR_NEEDS_LEVEL_8 },
	{ 0 },
};

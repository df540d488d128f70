/* SPDX-License-Identifier: Apache-2.0 */
/* The functions for times. They return a number of seconds since 1970 with up to nine decimal places, in the years 1 to
 * 9999, and with a hint, so that its unit is never guessed again. Nothing depends on the node's clock, locale or files. */
#include "expr_internal.h"

enum { TIME_WORK = 400, FORMAT_BYTE_WORK = 100, BILLION = 1000 * 1000 * 1000, DAYS_IN_2000_YEARS = 5 * 146097 };
#define FIRST_S (-62135596800LL)
#define END_S 253402300800LL

/* ---- the calendar ---- */

enum time_part { PART_YEAR, PART_MONTH, PART_DAY, PART_HOUR, PART_MINUTE, PART_SECOND, PART_WEEKDAY, PART_COUNT };
struct local_time {
	int parts[PART_COUNT]; /* the weekday is 1 for Monday */
	int ns, offset_s;
	bool has_offset; /* in a text that is read */
};

static const struct time_zone utc_zone = { 0 };

__int128 time_floor(__int128 ns, int64_t step) { return ns - (ns % step + step) % step; }

bool time_is_in_range(__int128 ns) { return ns >= (__int128)FIRST_S * BILLION && ns < (__int128)END_S * BILLION; }

/* Dates and weekdays repeat after 400 years. */
static struct local_time local_time_of(__int128 ns, int offset_s)
{
	ns += (__int128)offset_s * BILLION + (__int128)DAYS_IN_2000_YEARS * DAY_NS;
	const struct civil_date date = civil_of_day((int64_t)(ns / DAY_NS));
	const int s = (int)(ns % DAY_NS / BILLION);
	return (struct local_time) { { date.year - 2000, date.month, date.day, s / 3600, s / 60 % 60, s % 60,
					     date.weekday ? date.weekday : 7 },
		(int)(ns % BILLION), offset_s, true };
}

static int month_days(int year, int month)
{
	static const uint8_t days[] = { 31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31 };
	ASSERT(month >= 1 && month <= 12);
	return days[month - 1] + (month == 2 && year % 4 == 0 && (year % 100 != 0 || year % 400 == 0));
}

static __int128 local_time_ns(const struct local_time *t)
{
	const int64_t years = t->parts[PART_YEAR] - 1;
	int64_t days = years * 365 + years / 4 - years / 100 + years / 400 + t->parts[PART_DAY] - 1;
	for (int month = 1; month < t->parts[PART_MONTH]; month++) days += month_days(t->parts[PART_YEAR], month);
	const int s = t->parts[PART_HOUR] * 3600 + t->parts[PART_MINUTE] * 60 + t->parts[PART_SECOND] - t->offset_s;
	return (__int128)(FIRST_S + days * DAY_S + s) * BILLION + t->ns;
}

int time_month_number(__int128 ns)
{
	const struct local_time t = local_time_of(ns, 0);
	return t.parts[PART_YEAR] * 12 + t.parts[PART_MONTH] - 1;
}

bool time_add_months(__int128 *ns, int32_t months)
{
	struct local_time t = local_time_of(*ns, 0);
	const int64_t number = (int64_t)time_month_number(*ns) + months;
	if (number < 12 || number / 12 > 9999) return false;

	t.parts[PART_YEAR] = (int)(number / 12);
	t.parts[PART_MONTH] = (int)(number % 12) + 1;
	const int last_day = month_days(t.parts[PART_YEAR], t.parts[PART_MONTH]);
	if (t.parts[PART_DAY] > last_day) t.parts[PART_DAY] = last_day;
	*ns = local_time_ns(&t);
	return true;
}

static int64_t time_seconds(__int128 ns) { return (int64_t)(time_floor(ns, BILLION) / BILLION); }

static int time_offset_in(const struct time_zone *z, __int128 ns)
{
	int64_t until;
	return time_zone_offset(z, time_seconds(ns), &until);
}

/* `find` is time_zone_resolve or time_zone_first_reaches. */
static __int128 time_of_local(
	const struct time_zone *z, __int128 local_ns, int64_t (*find)(const struct time_zone *, int64_t))
{
	const int64_t local_s = time_seconds(local_ns);
	return local_ns + (__int128)(find(z, local_s) - local_s) * BILLION;
}

/* ---- formats ---- */

static const char *const month_names[] = { "January", "February", "March", "April", "May", "June", "July", "August",
	"September", "October", "November", "December" };
static const char *const weekday_names[] = { "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday",
	"Sunday" };

static const struct time_directive {
	uint8_t letter;
	enum time_part part;
	int width, least, most; /* width: the digits, or the most letters of a name */
	const char *const *names;
} directives[] = {
	{ 'Y', PART_YEAR, 4, 1, 9999, NULL },
	{ 'm', PART_MONTH, 2, 1, 12, NULL },
	{ 'b', PART_MONTH, 3, 1, 12, month_names },
	{ 'B', PART_MONTH, 9, 1, 12, month_names },
	{ 'd', PART_DAY, 2, 1, 31, NULL },
	{ 'H', PART_HOUR, 2, 0, 23, NULL },
	{ 'M', PART_MINUTE, 2, 0, 59, NULL },
	{ 'S', PART_SECOND, 2, 0, 60, NULL },
	{ 'u', PART_WEEKDAY, 1, 1, 7, NULL },
	{ 'a', PART_WEEKDAY, 3, 1, 7, weekday_names },
	{ 'A', PART_WEEKDAY, 9, 1, 7, weekday_names },
};

static const struct time_directive *directive_find(uint8_t letter)
{
	for (size_t i = 0; i < COUNT_OF(directives); i++)
		if (directives[i].letter == letter) return &directives[i];
	return NULL;
}

static struct slice directive_name(const struct time_directive *d, int value)
{
	return slice_first(slice_of_str(d->names[value - 1]), (size_t)d->width);
}

static bool time_format_is_valid(struct slice format)
{
	for (size_t at = 0; at < format.n; at++) {
		if (format.p[at] != '%') continue;
		if (++at == format.n) return false;
		if (!directive_find(format.p[at]) && slice_find(SLICE("fz%"), format.p[at]) < 0) return false;
	}
	return true;
}

/* ---- reading: each function takes its part off the text ---- */

static bool time_take_byte(struct slice *text, uint8_t c)
{
	if (text->n == 0 || text->p[0] != c) return false;
	*text = slice_from(*text, 1);
	return true;
}

/* Returns the number of digits. */
static int time_take_digits(struct slice *text, int count_max, int *value)
{
	int count = 0;
	for (*value = 0; count < count_max && text->n && text->p[0] >= '0' && text->p[0] <= '9'; count++) {
		*value = *value * 10 + text->p[0] - '0';
		*text = slice_from(*text, 1);
	}
	return count;
}

static bool time_take_fraction(struct slice *text, int *ns)
{
	int ignored;
	const int count = time_take_digits(text, 9, ns);
	for (int i = count; i < 9; i++) *ns *= 10;
	while (time_take_digits(text, 9, &ignored)) continue;
	return count > 0;
}

bool time_take_offset(struct slice *text, int *offset_s)
{
	int hours, minutes;
	*offset_s = 0;
	if (time_take_byte(text, 'Z') || time_take_byte(text, 'z')) return true;
	const bool is_west = time_take_byte(text, '-');
	if ((!is_west && !time_take_byte(text, '+')) || time_take_digits(text, 2, &hours) != 2) return false;
	const bool has_colon = time_take_byte(text, ':');
	const int count = time_take_digits(text, 2, &minutes);
	*offset_s = (hours * 60 + minutes) * (is_west ? -60 : 60);
	return hours < 24 && minutes < 60 && (count == 2 || (count == 0 && !has_colon));
}

static bool time_take_part(struct slice *text, uint8_t letter, struct local_time *t)
{
	if (letter == 'f') return time_take_fraction(text, &t->ns);
	t->has_offset |= letter == 'z';
	if (letter == 'z') return time_take_offset(text, &t->offset_s);
	const struct time_directive *d = directive_find(letter);
	if (!d) return time_take_byte(text, letter);
	int *value = &t->parts[d->part];
	if (!d->names)
		return time_take_digits(text, d->width, value) >= (d->part == PART_YEAR ? 4 : 1) &&
		       *value >= d->least && *value <= d->most;
	for (*value = d->least; *value <= d->most; ++*value) {
		const struct slice name = directive_name(d, *value);
		if (!slice_eq_nocase(slice_first(*text, name.n), name)) continue;
		*text = slice_from(*text, name.n);
		return true;
	}
	return false;
}

static bool time_take_format(struct slice *text, struct slice format, struct local_time *t)
{
	for (size_t at = 0; at < format.n; at++) {
		const bool is_part = format.p[at] == '%';
		at += is_part;
		if (!(is_part ? time_take_part(text, format.p[at], t) : time_take_byte(text, format.p[at])))
			return false;
	}
	return true;
}

/* RFC 3339, also with a space for the T, and without the offset, the seconds or the time of day. */
static bool time_take_standard(struct slice *text, struct local_time *t)
{
	if (!time_take_format(text, SLICE("%Y-%m-%d"), t)) return false;
	if (!time_take_byte(text, 'T') && !time_take_byte(text, 't') && !time_take_byte(text, ' ')) return true;
	if (!time_take_format(text, SLICE("%H:%M"), t)) return false;
	if (time_take_byte(text, ':') &&
		(!time_take_part(text, 'S', t) || (time_take_byte(text, '.') && !time_take_fraction(text, &t->ns))))
		return false;
	return text->n == 0 || time_take_part(text, 'z', t);
}

/* `format` is valid, or NULL. */
static bool time_from_text(struct slice text, const struct slice *format, const struct time_zone *z, __int128 *ns)
{
	struct local_time t = { .parts = { 1970, 1, 1 } };
	if (!(format ? time_take_format(&text, *format, &t) : time_take_standard(&text, &t)) || text.n) return false;
	*ns = t.has_offset ? local_time_ns(&t) : time_of_local(z, local_time_ns(&t), time_zone_resolve);
	return t.parts[PART_DAY] <= month_days(t.parts[PART_YEAR], t.parts[PART_MONTH]) && time_is_in_range(*ns);
}

bool expr_time_parse(struct slice text, const struct time_zone *z, __int128 *ns)
{
	return time_from_text(text, NULL, z, ns);
}

bool expr_time_is_basic_date(struct slice text)
{
	int ignored;
	return text.n == 8 && time_take_digits(&text, 8, &ignored) == 8;
}

bool expr_time_parse_basic_date(struct slice text, const struct time_zone *z, __int128 *ns)
{
	const struct slice format = SLICE("%Y%m%d");
	return time_from_text(text, &format, z, ns);
}

/* Up to 11 digits are seconds, 12 to 14 milliseconds, 15 to 17 microseconds, and more are nanoseconds. */
bool expr_time_of_number(struct slice number, enum json_hint hint, __int128 *ns)
{
	if (!hint_is_time(hint)) {
		const struct json_decimal d = json_decimal_of(number);
		const int digits = d.sign ? d.exponent : 0;
		hint = digits <= 11   ? HINT_TIME_S
		       : digits <= 14 ? HINT_TIME_MS
		       : digits <= 17 ? HINT_TIME_US
				      : HINT_TIME_NS;
	}
	return hint_number_to_ns(hint, number, ns) && time_is_in_range(*ns);
}

static bool time_from_value(
	struct expr_value v, bool guesses_unit, const struct time_zone *z, struct expr_input *in, __int128 *ns)
{
	const struct expr_value number = value_to_number(v, in);
	if (!input_spend(in, TIME_WORK)) return false;
	if (number.type == TYPE_NUMBER)
		return expr_time_of_number(
			number.text, guesses_unit || hint_is_time(number.hint) ? number.hint : HINT_TIME_S, ns);
	return value_is_text(v) && time_from_text(v.text, NULL, z, ns);
}

/* ---- printing ---- */

static void time_print_fraction(struct buf *to, int ns)
{
	int digits = 9;
	if (ns == 0) return;
	for (; ns % 10 == 0; ns /= 10) digits--;
	buf_printf(to, ".%0*d", digits, ns);
}

static void time_print_offset(struct buf *to, int offset_s, const char *separator)
{
	const int minutes = (offset_s < 0 ? -offset_s : offset_s) / 60;
	buf_printf(to, "%c%02d%s%02d", offset_s < 0 ? '-' : '+', minutes / 60, separator, minutes % 60);
}

static void time_print_format(struct buf *to, struct slice format, const struct local_time *t)
{
	for (size_t at = 0; at < format.n; at++) {
		const uint8_t letter = format.p[at] == '%' ? format.p[++at] : 0;
		const struct time_directive *d = directive_find(letter);
		if (d && d->names)
			buf_append_slice(to, directive_name(d, t->parts[d->part]));
		else if (d)
			buf_printf(to, "%0*d", d->width, t->parts[d->part]);
		else if (letter == 'f')
			buf_printf(to, "%06d", t->ns / 1000);
		else if (letter == 'z')
			time_print_offset(to, t->offset_s, "");
		else
			buf_append_byte(to, format.p[at]);
	}
}

/* RFC 3339 has no offset with seconds, which most zones had before 1900. */
void expr_time_print(struct buf *to, __int128 ns, const struct time_zone *z)
{
	const int offset_s = time_offset_in(z, ns);
	const struct local_time t = local_time_of(ns, offset_s % 60 ? 0 : offset_s);
	time_print_format(to, SLICE("%Y-%m-%dT%H:%M:%S"), &t);
	time_print_fraction(to, t.ns);
	if (t.offset_s)
		time_print_offset(to, t.offset_s, ":");
	else
		buf_append_byte(to, 'Z');
}

struct expr_value value_of_time(__int128 ns, struct expr_input *in)
{
	return input_spend(in, TIME_WORK) && time_is_in_range(ns) ? value_of_ns(ns, HINT_TIME_S, in) : VALUE_NULL;
}

/* ---- the functions ---- */

struct expr_value time_reject(struct expr_input *in)
{
	return input_reject(in, "a value is not a time such as 2026-03-01T14:30:00Z: give parse_time() its format");
}

struct expr_value time_reject_range(struct expr_input *in)
{
	return input_reject(in, "a time is outside the years 1 to 9999");
}

/* For the functions that read a plain number as seconds. */
static struct expr_value time_reject_argument(struct expr_value v, struct expr_input *in)
{
	if (!input_has_checks(in) || value_to_number(v, in).type == TYPE_NULL) return time_reject(in);
	return input_reject(
		in, "a number of seconds is outside the years 1 to 9999: pass milliseconds through parse_time()");
}

struct time_unit {
	const char *name;
	int64_t ns, origin_ns;
	int months;
};

static bool time_unit_parse(struct slice text, struct time_unit *out)
{
	static const struct time_unit units[] = { { "second", SECONDS(1), 0, 0 }, { "minute", SECONDS(60), 0, 0 },
		{ "hour", SECONDS(3600), 0, 0 }, { "day", DAY_NS, 0, 0 },
		{ "week", 7 * DAY_NS, 4 * DAY_NS /* a Monday */, 0 }, { "month", 0, 0, 1 }, { "quarter", 0, 0, 3 },
		{ "year", 0, 0, 12 } };
	for (size_t i = 0; i < COUNT_OF(units); i++) {
		*out = units[i];
		if (slice_eq_nocase(text, slice_of_str(out->name))) return true;
	}
	*out = (struct time_unit) { 0 };
	return text.n <= 64 && duration_parse(text, &out->ns) == OK && out->ns > 0;
}

const char *time_argument_problem(char kind, struct slice text)
{
	struct time_unit unit;
	if (kind == 'f' && !time_format_is_valid(text))
		return "a format with %Y %m %b %B %d %H %M %S %f %z %u %a %A or %%";
	if (kind == 'u' && !time_unit_parse(text, &unit))
		return "second, minute, hour, day, week, month, quarter, year, or a duration such as '15m'";
	if (kind == 'd' && !interval_unit_find(text))
		return "microsecond, millisecond, second, minute, hour, day, week, month, quarter or year";
	return kind == 'z' && zone_kind_of(text) == ZONE_UNKNOWN ? expr_zone_expected : NULL;
}

static bool time_format_accept(struct slice format, struct expr_input *in)
{
	if (!input_spend(in, FORMAT_BYTE_WORK * (uint64_t)format.n)) return false;
	const bool has_directive = slice_find(format, '%') >= 0;
	if (has_directive && time_format_is_valid(format)) return true;
	(void)input_fail(in, has_directive ? "a format of times has an unknown %"
					   : "a format of times is neither like '%Y-%m-%d' nor a time zone");
	return false;
}

struct time_notation {
	const struct slice *format;   /* borrowed from the arguments; NULL for RFC 3339 */
	const struct time_zone *zone; /* as from input_zone: NULL after a failure */
};

/* Reads the second and third argument. A zone may take the place of the format, because no zone has a %. */
static struct time_notation time_notation_of(const struct expr_value *a, struct expr_input *in)
{
	if (a[1].type == TYPE_NULL) return (struct time_notation) { NULL, &utc_zone };
	const bool is_zone =
		a[2].type == TYPE_NULL && slice_find(a[1].text, '%') < 0 && zone_kind_of(a[1].text) != ZONE_UNKNOWN;
	return (struct time_notation) { is_zone ? NULL : &a[1].text, input_zone(in, a[is_zone ? 1 : 2]) };
}

/* `format` is NULL for RFC 3339. */
static struct expr_value time_format(
	__int128 ns, const struct slice *format, const struct time_zone *z, struct expr_input *in)
{
	struct buf text = { 0 };
	if (!time_format_accept(format ? *format : SLICE("%Y-%m-%dT%H:%M:%S"), in)) return VALUE_NULL;
	if (format) {
		const struct local_time t = local_time_of(ns, time_offset_in(z, ns));
		time_print_format(&text, *format, &t);
	} else {
		expr_time_print(&text, ns, z);
	}

	const struct expr_value v = input_copy(in, TYPE_UNTYPED, buf_slice(&text));
	buf_deinit(&text);
	return v;
}

static bool value_is_basic_date(struct expr_value v)
{
	return (v.type == TYPE_NUMBER || value_is_text(v)) && !hint_is_time(v.hint) && expr_time_is_basic_date(v.text);
}

/* A text of digits is a number here. */
static bool time_from_scalar(struct expr_value v, const struct time_zone *z, struct expr_input *in, __int128 *ns)
{
	if (hint_is_time(v.hint)) return time_from_value(v, true, z, in, ns);
	if (input_has_checks(in) && value_is_basic_date(v)) return expr_time_parse_basic_date(v.text, z, ns);
	v = value_to_string(v);
	return v.type != TYPE_NULL && time_from_value(value_of_text(TYPE_UNTYPED, v.text), true, z, in, ns);
}

static bool time_from_cast(struct expr_value v, struct expr_input *in, __int128 *ns)
{
	return value_is_basic_date(v) ? expr_time_parse_basic_date(v.text, &utc_zone, ns)
				      : time_from_scalar(v, &utc_zone, in, ns);
}

struct expr_value value_read_time(struct expr_value v, struct expr_input *in)
{
	__int128 ns;
	return time_from_scalar(v, &utc_zone, in, &ns) ? value_of_time(ns, in) : VALUE_NULL;
}

struct expr_value value_to_time(struct expr_value v, struct expr_input *in)
{
	__int128 ns;
	return time_from_cast(v, in, &ns) ? value_of_time(ns, in) : VALUE_NULL;
}

struct expr_value value_of_date(__int128 ns, struct expr_input *in)
{
	const struct slice format = SLICE("%Y-%m-%d");
	return value_marked(value_to_string(time_format(ns, &format, &utc_zone, in)), HINT_DATE_TEXT, in);
}

struct expr_value value_to_date(struct expr_value v, struct expr_input *in)
{
	__int128 ns;
	return time_from_cast(v, in, &ns) ? value_of_date(ns, in) : VALUE_NULL;
}

static struct expr_value call_parse_time(const struct expr_value *a, struct expr_input *in)
{
	__int128 ns;
	const struct time_notation n = time_notation_of(a, in);
	if (!n.zone || (n.format && !time_format_accept(*n.format, in))) return VALUE_NULL;
	const bool is_time =
		n.format ? time_from_text(a[0].text, n.format, n.zone, &ns) : time_from_scalar(a[0], n.zone, in, &ns);
	if (is_time) return value_of_time(ns, in);
	return n.format ? input_reject(in, "a value is not a time in the format of parse_time()") : time_reject(in);
}

static struct expr_value call_format_time(const struct expr_value *a, struct expr_input *in)
{
	__int128 ns;
	if (!time_from_value(a[0], false, &utc_zone, in, &ns)) return time_reject_argument(a[0], in);
	const struct time_notation n = time_notation_of(a, in);
	return n.zone ? time_format(ns, n.format, n.zone, in) : VALUE_NULL;
}

static __int128 time_truncate(__int128 ns, struct time_unit unit, const struct time_zone *z)
{
	const int offset_s = time_offset_in(z, ns);
	const __int128 offset_ns = (__int128)offset_s * BILLION;
	if (unit.months) {
		const struct local_time t = local_time_of(ns, offset_s);
		const int month = t.parts[PART_MONTH] - (t.parts[PART_MONTH] - 1) % unit.months;
		const struct local_time first = { .parts = { t.parts[PART_YEAR], month, 1 } };
		return time_of_local(z, local_time_ns(&first), time_zone_first_reaches);
	}

	/* An hour that the clocks repeat is two hours, but a day whose midnight they repeat is one day. */
	const __int128 local_ns = time_floor(ns + offset_ns - unit.origin_ns, unit.ns) + unit.origin_ns;
	if (unit.ns % DAY_NS != 0 && time_offset_in(z, local_ns - offset_ns) == offset_s) return local_ns - offset_ns;
	return time_of_local(z, local_ns, time_zone_first_reaches);
}

static struct expr_value call_truncate_time(const struct expr_value *a, struct expr_input *in)
{
	struct time_unit unit;
	__int128 ns;
	if (!time_from_value(a[0], false, &utc_zone, in, &ns)) return time_reject_argument(a[0], in);
	if (!time_unit_parse(a[1].text, &unit)) return input_fail(in, "a unit of time is unknown");
	const struct time_zone *z = input_zone(in, a[2]);
	if (!z) return VALUE_NULL;
	const struct expr_value start = value_of_time(time_truncate(ns, unit, z), in);
	return start.type == TYPE_NULL ? time_reject_range(in) : start;
}

const struct expr_function expr_time_functions[] = {
	{ "format_time", "vFZ", TYPES_SCALAR, call_format_time, 0 },
	{ "parse_time", "sFZ", TYPES_NUMBER, call_parse_time, 0 },
	{ "truncate_time", "vuZ", TYPES_NUMBER, call_truncate_time, 0 },
	{ 0 },
};

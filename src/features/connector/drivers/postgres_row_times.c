/* SPDX-License-Identifier: Apache-2.0 */
/* A time is a number in JSON, and PostgreSQL reads the digits 1772330101 as a day of the year 177233. So a number for a
 * column of times is written as a text, by the hint that the flow has given it. */
#include "postgres_row.h"

#include "thebes/expr_time.h"
#include "thebes/json_writer.h"
#include "thebes/wire.h"

enum postgres_time_type postgres_time_type_of(const char *type, const char *output)
{
	const struct slice name = slice_of_str(strcmp(output, "array_out") == 0 ? type : output);
	static const struct {
		const char *prefix;
		enum postgres_time_type type;
	} rows[] = { { "timestamp_out", TIME_TYPE_POINT }, { "timestamptz_out", TIME_TYPE_POINT },
		{ "timestamp ", TIME_TYPE_POINT }, { "timestamp(", TIME_TYPE_POINT }, { "date_out", TIME_TYPE_POINT },
		{ "date[", TIME_TYPE_POINT }, { "time_out", TIME_TYPE_SPAN }, { "timetz_out", TIME_TYPE_SPAN },
		{ "time ", TIME_TYPE_SPAN }, { "time(", TIME_TYPE_SPAN }, { "interval_out", TIME_TYPE_SPAN },
		{ "interval[", TIME_TYPE_SPAN } };
	for (size_t i = 0; i < COUNT_OF(rows); i++)
		if (slice_has_prefix(name, slice_of_str(rows[i].prefix))) return rows[i].type;
	return TIME_TYPE_NONE;
}

/* A number that has passed a station or a function has no hint, so its digits decide, as in parse_time(). Two kinds are left
 * to PostgreSQL: it reads a short one as a date such as 20260301, and refuses one that may be seconds or milliseconds. */
static bool number_shows_unit(struct slice number)
{
	enum { DATE_DIGITS_MAX = 8, AMBIGUOUS_DIGITS = 12 };
	const struct json_decimal d = json_decimal_of(number);
	__int128 ns;
	if (d.sign == 0 || d.exponent <= DATE_DIGITS_MAX) return false;
	return d.exponent != AMBIGUOUS_DIGITS || !expr_time_of_number(number, HINT_TIME_S, &ns);
}

/* PostgreSQL has microseconds, and would round the last moment of a day into the next one. */
static void point_print(struct buf *to, __int128 ns)
{
	buf_append_byte(to, '"');
	expr_time_print(to, ns - (ns % 1000 + 1000) % 1000, &(struct time_zone) { 0 });
	buf_append_byte(to, '"');
}

static bool span_print(struct buf *to, __int128 ns)
{
	const __int128 magnitude = (ns < 0 ? -ns : ns) / 1000;
	if (magnitude > INT64_MAX) return false;
	const long long us = (long long)magnitude, s = us / 1000000;
	buf_printf(to, "\"%s%02lld:%02lld:%02lld.%06lld\"", ns < 0 ? "-" : "", s / 3600, s / 60 % 60, s % 60,
		us % 1000000);
	return true;
}

static void time_number_print(struct buf *to, enum postgres_time_type type, struct slice number, enum json_hint hint)
{
	__int128 ns;
	const bool is_point = hint_is_time(hint) || number_shows_unit(number);
	if (type == TIME_TYPE_POINT && is_point && expr_time_of_number(number, hint, &ns))
		point_print(to, ns);
	else if (type != TIME_TYPE_SPAN || !hint_is_span(hint) || !hint_number_to_ns(hint, number, &ns) ||
		 !span_print(to, ns))
		buf_append_slice(to, number);
}

/* NOLINTNEXTLINE(misc-no-recursion): JSON_DEPTH_MAX bounds the depth */
void postgres_times_print(
	struct buf *to, enum postgres_time_type type, const struct json_value *value, const struct flow_msg *msg)
{
	if (json_value_is(value, KINDS_NUMBER)) {
		time_number_print(to, type, json_value_text(value),
			json_hints_find(msg->hints, (uintptr_t)value->text - (uintptr_t)msg->payload.p));
	} else if (value->kind == KIND_ARRAY) {
		buf_append_byte(to, '[');
		JSON_EACH_ITEM (item, value) {
			json_key(to, NULL);
			postgres_times_print(to, type, item, msg);
		}
		buf_append_byte(to, ']');
	} else if (value->kind == KIND_STRING) {
		json_string_print(to, json_value_text(value));
	} else { /* PostgreSQL refuses all but null */
		buf_append_str(to, value->kind == KIND_NULL ? "null" : value->kind == KIND_OBJECT ? "{}" : "false");
	}
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Parses `@at`, `@every` and cron patterns, and finds their next firing (crontab(5)). */
#include "schedules/calendar.h"

enum { SEARCH_YEARS = 5 };
#define SECOND_NS ((int64_t)NS_PER_S)
#define LAST_SECOND (INT64_MAX / SECOND_NS - 1)

/* ---- parsing ---- */

static const struct cron_bounds {
	uint64_t min, max;
	const char *names; /* three letters for each value */
} cron_bounds[CRON_FIELD_COUNT] = { { 0, 59, "" }, { 0, 59, "" }, { 0, 23, "" }, { 1, 31, "" },
	{ 1, 12, "janfebmaraprmayjunjulaugsepoctnovdec" }, { 0, 6, "sunmontuewedthufrisat" } };

/* Splits *text at the first separator. Returns false, and leaves *text as it is, if there is none. */
static bool cron_split(struct slice *text, char separator, struct slice *rest)
{
	ptrdiff_t at = slice_find(*text, (uint8_t)separator);
	*rest = at < 0 ? SLICE_NULL : slice_from(*text, (size_t)at + 1);
	if (at >= 0) text->n = (size_t)at;
	return at >= 0;
}

static bool cron_parse_value(struct slice text, const struct cron_bounds *b, uint64_t *out)
{
	*out = b->min;
	for (const char *name = b->names; *name; name += 3, ++*out)
		if (slice_eq_nocase(text, slice_of(name, 3))) return true;
	return slice_to_u64(text, out) == OK && *out >= b->min && *out <= b->max;
}

/* Adds `*`, `?`, `a` or `a-b`, each maybe with `/step`. Sets *is_any for a star without a step. */
static bool cron_parse_range(struct slice text, const struct cron_bounds *b, uint64_t *bits, bool *is_any)
{
	struct slice step_text, last_text;
	uint64_t first = b->min, last = b->max, step = 1;
	bool has_step = cron_split(&text, '/', &step_text), has_last = cron_split(&text, '-', &last_text);
	if (has_step && (slice_to_u64(step_text, &step) != OK || step == 0)) return false;
	if (slice_eq(text, SLICE("*")) || slice_eq(text, SLICE("?"))) {
		*is_any |= step == 1;
	} else {
		if (!cron_parse_value(text, b, &first) || (has_last && !cron_parse_value(last_text, b, &last)))
			return false;
		if (!has_last && !has_step) last = first;
	}
	for (uint64_t value = first; value <= last; value += u64_min(step, 64)) *bits |= (uint64_t)1 << value;
	return first <= last;
}

static struct slice cron_take_field(struct slice *in)
{
	size_t n = 0;
	while (in->n && (in->p[0] == ' ' || in->p[0] == '\t')) *in = slice_from(*in, 1);
	while (n < in->n && in->p[n] != ' ' && in->p[n] != '\t') n++;
	struct slice field = slice_first(*in, n);
	*in = slice_from(*in, n);
	return field;
}

static bool cron_parse(struct schedule_pattern *p, struct slice text)
{
	for (size_t i = 0; i < CRON_FIELD_COUNT; i++) {
		bool is_any = false;
		for (struct slice list = cron_take_field(&text), rest; list.n; list = rest) {
			(void)cron_split(&list, ',', &rest);
			if (list.n && !cron_parse_range(list, &cron_bounds[i], &p->bits[i], &is_any)) return false;
		}
		if (p->bits[i] == 0) return false;
		if (i == CRON_DAY || i == CRON_WEEKDAY) p->needs_both_days |= is_any;
	}
	return cron_take_field(&text).n == 0;
}

bool schedule_pattern_parse(struct schedule_pattern *p, struct slice text)
{
	static const struct {
		const char *name, *cron;
	} named[] = { { "@yearly", "0 0 0 1 1 *" }, { "@annually", "0 0 0 1 1 *" }, { "@monthly", "0 0 0 1 * *" },
		{ "@weekly", "0 0 0 * * 0" }, { "@daily", "0 0 0 * * *" }, { "@midnight", "0 0 0 * * *" },
		{ "@hourly", "0 0 * * * *" } };
	*p = (struct schedule_pattern) { .kind = PATTERN_CRON };
	if (text.n > PATTERN_BYTES_MAX) return false;
	if (slice_has_prefix(text, SLICE("@at "))) {
		p->kind = PATTERN_AT;
		return time_parse(slice_from(text, strlen("@at ")), &p->ns) == OK;
	}
	if (slice_has_prefix(text, SLICE("@every "))) {
		p->kind = PATTERN_EVERY;
		return duration_parse(slice_from(text, strlen("@every ")), &p->ns) == OK && p->ns >= SECOND_NS;
	}
	for (size_t i = 0; i < COUNT_OF(named); i++)
		if (slice_eq_str(text, named[i].name)) text = slice_of_str(named[i].cron);
	return cron_parse(p, text);
}

/* ---- crontab ---- */

/* Unlike NATS, it refuses empty items, and steps such as 90 minutes, which would not mean what they seem to. */
static bool crontab_parse_item(struct slice text, enum cron_field field, uint64_t *bits)
{
	static const struct cron_bounds weekdays = { 0, 7, "sunmontuewedthufrisat" };
	const struct cron_bounds *b = field == CRON_WEEKDAY ? &weekdays : &cron_bounds[field];
	struct slice step_text, last_text;
	uint64_t first = b->min, last = cron_bounds[field].max, step = 1;
	const bool has_step = cron_split(&text, '/', &step_text), has_last = cron_split(&text, '-', &last_text);
	if (has_step && (slice_to_u64(step_text, &step) != OK || step == 0 || step > last - first + 1)) return false;
	if (slice_eq(text, SLICE("*"))) {
		if (has_last) return false;
	} else {
		if (!cron_parse_value(text, b, &first) || (has_last && !cron_parse_value(last_text, b, &last)))
			return false;
		if (!has_last) last = has_step ? b->max : first;
		if (field == CRON_WEEKDAY && first > 0 && last == 0) last = 7; /* fri-sun */
	}
	for (uint64_t value = first; value <= last; value += step)
		*bits |= (uint64_t)1 << (field == CRON_WEEKDAY ? value % 7 : value);
	return first <= last;
}

const char *crontab_parse(struct schedule_pattern *p, struct slice text)
{
	static const char *const problems[CRON_FIELD_COUNT] = { "",
		"has an invalid minute: it takes 0-59, in lists, rising ranges and steps up to 60",
		"has an invalid hour: it takes 0-23, in lists, rising ranges and steps up to 24",
		"has an invalid day of the month: it takes 1-31, in lists, rising ranges and steps up to 31",
		"has an invalid month: it takes 1-12 or jan-dec, in lists, rising ranges and steps up to 12",
		"has an invalid day of the week: it takes 0-7 or sun-sat, in lists, rising ranges and steps up to 7" };
	struct slice fields[CRON_FIELD_COUNT] = { 0 }, rest = text;
	const struct slice word = cron_take_field(&rest);
	if (slice_has_prefix(word, SLICE("@"))) {
		if (slice_eq(word, SLICE("@at")) || !schedule_pattern_parse(p, text))
			return "takes @hourly, @daily, @weekly, @monthly, @yearly, or @every with a duration of at "
			       "least 1s";
		p->is_fixed_time = p->kind == PATTERN_CRON && !slice_eq(word, SLICE("@hourly"));
		return NULL;
	}

	*p = (struct schedule_pattern) { .kind = PATTERN_CRON, .bits[CRON_SECOND] = 1 };
	rest = text;
	for (size_t i = CRON_MINUTE; i < CRON_FIELD_COUNT; i++) fields[i] = cron_take_field(&rest);
	if (text.n > PATTERN_BYTES_MAX || fields[CRON_WEEKDAY].n == 0 || cron_take_field(&rest).n)
		return "needs five fields: minute, hour, day of the month, month, day of the week";
	bool has_star[CRON_FIELD_COUNT] = { 0 };
	for (enum cron_field i = CRON_MINUTE; i < CRON_FIELD_COUNT; i++) {
		has_star[i] = slice_has_prefix(fields[i], SLICE("*"));
		for (bool has_more = true; has_more; fields[i] = rest) {
			has_more = cron_split(&fields[i], ',', &rest);
			if (!crontab_parse_item(fields[i], i, &p->bits[i])) return problems[i];
		}
	}
	p->needs_both_days = has_star[CRON_DAY] || has_star[CRON_WEEKDAY];
	p->is_fixed_time = !has_star[CRON_MINUTE] && !has_star[CRON_HOUR];
	return NULL;
}

/* ---- the next firing ---- */

static bool cron_has(const struct schedule_pattern *p, enum cron_field field, int64_t value)
{
	return p->bits[field] >> value & 1;
}

static bool cron_has_day(const struct schedule_pattern *p, int64_t day)
{
	struct civil_date d = civil_of_day(day);
	bool has_day = cron_has(p, CRON_DAY, d.day), has_weekday = cron_has(p, CRON_WEEKDAY, d.weekday);
	return cron_has(p, CRON_MONTH, d.month) &&
	       (p->needs_both_days ? has_day && has_weekday : has_day || has_weekday);
}

/* Returns the first matching local time from `at` on, or a time from `end` on. */
static int64_t cron_next_local(const struct schedule_pattern *p, int64_t at, int64_t end)
{
	while (at < end) {
		int64_t unit = !cron_has_day(p, at / DAY_S)                 ? DAY_S
			       : !cron_has(p, CRON_HOUR, at % DAY_S / 3600) ? 3600
			       : !cron_has(p, CRON_MINUTE, at % 3600 / 60)  ? 60
			       : !cron_has(p, CRON_SECOND, at % 60)         ? 1
									    : 0;
		if (unit == 0) break;
		at += unit - at % unit;
	}
	return at;
}

/* Searches each period in which the zone has one offset. */
static int64_t cron_next(const struct schedule_pattern *p, const struct time_zone *z, int64_t after)
{
	int64_t at = after + 1, end = at + (int64_t)(SEARCH_YEARS + 1) * 365 * DAY_S, until;
	if (end > LAST_SECOND) end = LAST_SECOND;
	for (at = at < 2 * (int64_t)DAY_S ? 2 * (int64_t)DAY_S : at; at < end;
		at = until) { /* no local time before 1970 */
		int offset = time_zone_offset(z, at, &until);
		if (until > end) until = end;
		int64_t found = cron_next_local(p, at + offset, until + offset) - offset;
		if (found < until) return found;
	}
	return 0;
}

/* Each matching local time fires when the clocks first reach it. */
static int64_t cron_next_fixed(const struct schedule_pattern *p, const struct time_zone *z, int64_t after)
{
	int64_t until, from = after < 2 * (int64_t)DAY_S ? 2 * (int64_t)DAY_S : after;
	int64_t local = from + time_zone_offset(z, from, &until) + 1;
	int64_t end = local + (int64_t)(SEARCH_YEARS + 1) * 365 * DAY_S;
	if (end > LAST_SECOND - 2 * (int64_t)DAY_S) end = LAST_SECOND - 2 * (int64_t)DAY_S;
	for (; (local = cron_next_local(p, local, end)) < end; local++) {
		const int64_t at = time_zone_first_reaches(z, local);
		if (at > after) return at;
	}
	return 0;
}

int64_t schedule_pattern_next(const struct schedule_pattern *p, const struct time_zone *z, int64_t after_ns)
{
	ASSERT(p->kind != PATTERN_AT && after_ns >= 0);
	if (after_ns / SECOND_NS >= LAST_SECOND) return 0;
	if (p->is_fixed_time) return cron_next_fixed(p, z, after_ns / SECOND_NS) * SECOND_NS;
	if (p->kind == PATTERN_CRON) return cron_next(p, z, after_ns / SECOND_NS) * SECOND_NS;
	int64_t rounded = (after_ns + SECOND_NS / 2) / SECOND_NS * SECOND_NS;
	return p->ns < INT64_MAX - rounded ? rounded + p->ns : 0;
}

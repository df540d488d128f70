/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the files of the time zone database. A file lists the changes of the past, and ends with a rule for later ones in
 * the syntax of POSIX, such as `CET-1CEST,M3.5.0,M10.5.0/3`. */
#include "thebes/base/time_zone.h"

enum { HOUR_S = 3600, OFFSET_MAX_S = 26 * HOUR_S, HEAD_BYTES = 44, TYPE_BYTES = 6 };

/* ---- dates ---- */

static bool year_is_leap(int year) { return year % 4 == 0 && (year % 100 != 0 || year % 400 == 0); }

static int month_days(int year, int month)
{
	static const int days[] = { 31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31 };
	return days[month - 1] + (month == 2 && year_is_leap(year));
}

static int64_t year_first_day(int year)
{
	int64_t before = year - 1;
	return before * 365 + before / 4 - before / 100 + before / 400 - 719162; /* days from year 1 to 1970 */
}

static int weekday_of(int64_t day) { return (int)((day % 7 + 11) % 7); /* 1970 began on a Thursday */ }

struct civil_date civil_of_day(int64_t day)
{
	ASSERT(day >= 0);
	struct civil_date d = { .year = 1970 + (int)(day / 366), .month = 1, .weekday = weekday_of(day) };
	while (year_first_day(d.year + 1) <= day) d.year++;
	d.day = (int)(day - year_first_day(d.year)) + 1;
	for (; d.day > month_days(d.year, d.month); d.month++) d.day -= month_days(d.year, d.month);
	return d;
}

/* ---- the rule at the end ---- */

static bool rule_skip(struct slice *in, char c)
{
	if (in->n == 0 || in->p[0] != (uint8_t)c) return false;
	*in = slice_from(*in, 1);
	return true;
}

static bool rule_take_number(struct slice *in, int min, int max, int *out)
{
	size_t n = 0;
	for (*out = 0; n < in->n && n < 3 && in->p[n] >= '0' && in->p[n] <= '9'; n++) *out = *out * 10 + in->p[n] - '0';
	*in = slice_from(*in, n);
	return n > 0 && *out >= min && *out <= max;
}

static bool is_letter(uint8_t c) { return (c | 0x20) >= 'a' && (c | 0x20) <= 'z'; }

/* `CET` or `<+03>` */
static bool rule_skip_name(struct slice *in)
{
	size_t n = 0;
	if (in->n && in->p[0] == '<')
		n = (size_t)(slice_find(*in, '>') + 1);
	else
		while (n < in->n && is_letter(in->p[n])) n++;
	*in = slice_from(*in, n);
	return n >= 3;
}

/* [+-]h[:m[:s]] */
static bool rule_take_time(struct slice *in, int hours_max, int *out)
{
	int hours, minutes = 0, seconds = 0, sign = rule_skip(in, '-') ? -1 : 1;
	(void)rule_skip(in, '+');
	if (!rule_take_number(in, 0, hours_max, &hours)) return false;
	if (rule_skip(in, ':') && !rule_take_number(in, 0, 59, &minutes)) return false;
	if (rule_skip(in, ':') && !rule_take_number(in, 0, 59, &seconds)) return false;
	*out = sign * (hours * HOUR_S + minutes * 60 + seconds);
	return true;
}

static bool rule_take(struct slice *in, struct zone_rule *r)
{
	bool good = rule_skip(in, ',');
	*r = (struct zone_rule) { .kind = RULE_DAY, .time_s = 2 * HOUR_S };
	if (rule_skip(in, 'M')) {
		r->kind = RULE_WEEKDAY;
		good = good && rule_take_number(in, 1, 12, &r->month) && rule_skip(in, '.') &&
		       rule_take_number(in, 1, 5, &r->week) && rule_skip(in, '.') &&
		       rule_take_number(in, 0, 6, &r->day);
	} else {
		if (rule_skip(in, 'J')) r->kind = RULE_DAY_NO_LEAP;
		good = good && rule_take_number(in, r->kind == RULE_DAY_NO_LEAP, 365, &r->day);
	}
	return good && (!rule_skip(in, '/') || rule_take_time(in, 167, &r->time_s));
}

/* POSIX counts offsets to the west. */
static bool zone_parse_footer(struct time_zone *z, struct slice in)
{
	int west_s;
	if (!rule_skip(&in, '\n')) return false;
	if (rule_skip(&in, '\n')) return true;
	if (!rule_skip_name(&in) || !rule_take_time(&in, 24, &west_s)) return false;
	if (rule_skip(&in, '\n')) return true; /* the offset of the last change */
	z->has_summer = true;
	z->standard_s = -west_s;
	west_s -= HOUR_S;
	if (!rule_skip_name(&in) || (in.n && in.p[0] != ',' && !rule_take_time(&in, 24, &west_s))) return false;
	z->summer_s = -west_s;
	return rule_take(&in, &z->begin) && rule_take(&in, &z->end) && rule_skip(&in, '\n');
}

/* Returns the local time of the change in a year. */
static int64_t rule_local_time(const struct zone_rule *r, int year)
{
	int64_t day = year_first_day(year);
	if (r->kind == RULE_WEEKDAY) {
		for (int month = 1; month < r->month; month++) day += month_days(year, month);
		int in_month = (r->day - weekday_of(day) + 7) % 7 + (r->week - 1) * 7;
		day += in_month < month_days(year, r->month) ? in_month : in_month - 7; /* week 5 is the last one */
	} else {
		day += r->kind == RULE_DAY ? r->day : r->day - 1 + (r->day >= 60 && year_is_leap(year));
	}
	return day * DAY_S + r->time_s;
}

static int zone_offset_by_rules(const struct time_zone *z, int64_t at, int64_t *until)
{
	struct zone_change last = { INT64_MIN, z->standard_s };
	int year = civil_of_day(at > 0 ? at / DAY_S : 0).year;
	for (int y = year - 1; y <= year + 2; y++) {
		const struct zone_change changes[] = { { rule_local_time(&z->end, y) - z->summer_s, z->standard_s },
			{ rule_local_time(&z->begin, y) - z->standard_s, z->summer_s } };
		for (const struct zone_change *c = changes; c < changes + COUNT_OF(changes); c++) {
			if (c->at <= at && c->at >= last.at) last = *c;
			if (c->at > at && c->at < *until) *until = c->at;
		}
	}
	return last.offset_s;
}

/* ---- files ---- */

static int64_t signed_be_get(const uint8_t *p, size_t n)
{
	uint64_t v = p[0] & 0x80 ? UINT64_MAX : 0;
	for (size_t i = 0; i < n; i++) v = v << 8 | p[i];
	return (int64_t)v;
}

struct zone_block {
	const uint8_t *times, *indexes, *types;
	size_t change_count, type_count, time_bytes;
};

static bool zone_take_block(struct slice *in, size_t time_bytes, struct zone_block *b)
{
	enum { UT, STANDARD, LEAPS, CHANGES, TYPES, CHARS, COUNTS };
	uint64_t n[COUNTS];
	if (in->n < HEAD_BYTES || !slice_has_prefix(*in, SLICE("TZif"))) return false;
	for (size_t i = 0; i < COUNTS; i++) n[i] = (uint32_t)signed_be_get(in->p + 20 + 4 * i, 4);
	uint64_t bytes = HEAD_BYTES + n[CHANGES] * (time_bytes + 1) + n[TYPES] * TYPE_BYTES + n[CHARS] +
			 n[LEAPS] * (time_bytes + 4) + n[STANDARD] + n[UT];
	if (in->n < bytes || n[TYPES] == 0) return false;
	*b = (struct zone_block) { .times = in->p + HEAD_BYTES,
		.change_count = n[CHANGES],
		.type_count = n[TYPES],
		.time_bytes = time_bytes };
	b->indexes = b->times + n[CHANGES] * time_bytes;
	b->types = b->indexes + n[CHANGES];
	*in = slice_from(*in, bytes);
	return true;
}

static bool zone_type_offset(const struct zone_block *b, size_t type, int *out)
{
	if (type >= b->type_count) return false;
	*out = (int)signed_be_get(b->types + type * TYPE_BYTES, 4);
	return *out >= -OFFSET_MAX_S && *out <= OFFSET_MAX_S;
}

static bool zone_read_changes(struct time_zone *z, const struct zone_block *b)
{
	z->changes = mem_zalloc((b->change_count + 1) * sizeof *z->changes);
	z->change_count = b->change_count;
	for (size_t i = 0; i < b->change_count; i++) {
		z->changes[i].at = signed_be_get(b->times + i * b->time_bytes, b->time_bytes);
		if (i > 0 && z->changes[i].at <= z->changes[i - 1].at) return false;
		if (!zone_type_offset(b, b->indexes[i], &z->changes[i].offset_s)) return false;
	}
	return zone_type_offset(b, 0, &z->first_offset_s);
}

/* From version 2 on, a second block repeats the first one with times of 64 bits. */
bool time_zone_parse(struct time_zone *z, struct slice file)
{
	struct zone_block block;
	struct slice in = file;
	*z = (struct time_zone) { 0 };
	if (file.n > ZONE_BYTES_MAX || !zone_take_block(&in, 4, &block)) return false;
	bool good = file.p[4] == 0 || (zone_take_block(&in, 8, &block) && zone_parse_footer(z, in));
	good = good && zone_read_changes(z, &block);
	if (!good) time_zone_deinit(z);
	return good;
}

void time_zone_deinit(struct time_zone *z)
{
	mem_free(z->changes);
	*z = (struct time_zone) { 0 };
}

bool time_zone_name_is_valid(struct slice name)
{
	for (size_t i = 0; i < name.n; i++) {
		uint8_t c = name.p[i];
		bool is_separator = c == '/' && i > 0 && name.p[i - 1] != '/';
		if (!is_separator && !is_letter(c) && (c < '0' || c > '9') && c != '_' && c != '-' && c != '+')
			return false;
	}
	return name.n > 0 && name.n <= ZONE_NAME_MAX;
}

int time_zone_offset(const struct time_zone *z, int64_t at, int64_t *until)
{
	size_t low = 0, high = z->change_count; /* the first change after `at` */
	while (low < high) {
		size_t mid = low + (high - low) / 2;
		if (z->changes[mid].at <= at)
			low = mid + 1;
		else
			high = mid;
	}
	*until = low < z->change_count ? z->changes[low].at : INT64_MAX;
	if (low == z->change_count && z->has_summer) return zone_offset_by_rules(z, at, until);
	return low ? z->changes[low - 1].offset_s : z->first_offset_s;
}

int64_t time_zone_first_reaches(const struct time_zone *z, int64_t local)
{
	for (int64_t at = local - OFFSET_MAX_S, until;; at = until) {
		const int64_t reached = local - time_zone_offset(z, at, &until);
		if (reached < until) return reached > at ? reached : at;
	}
}

int64_t time_zone_resolve(const struct time_zone *z, int64_t local)
{
	int64_t resolved = local;
	for (int64_t at = local - OFFSET_MAX_S, until; at <= local + OFFSET_MAX_S; at = until) {
		const int64_t candidate = local - time_zone_offset(z, at, &until);
		if (candidate >= at) resolved = candidate;
	}
	return resolved;
}

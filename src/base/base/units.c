/* SPDX-License-Identifier: Apache-2.0 */
/* units — durations and times in the syntax that NATS clients and configuration files use (Go's), and the seeded
 * generator. */
#include <stdckdint.h>

#include "thebes/base/units.h"

enum { DAYS_PER_400_YEARS = 146097, SECONDS_PER_DAY = 86400 };

/* ---- durations ---- */

static const struct duration_unit {
	const char *name;
	uint64_t ns;
} duration_units[] = {
	{ "ns", 1 },
	{ "us", NS_PER_US },
	{ "\xc2\xb5s", NS_PER_US }, /* U+00B5 micro sign */
	{ "\xce\xbcs", NS_PER_US }, /* U+03BC Greek mu */
	{ "ms", NS_PER_MS },
	{ "s", NS_PER_S },
	{ "m", 60 * NS_PER_S },
	{ "h", 3600 * NS_PER_S },
	{ "d", SECONDS(SECONDS_PER_DAY) },
	{ "w", 7 * SECONDS(SECONDS_PER_DAY) },
};

static bool is_digit(uint8_t c) { return c >= '0' && c <= '9'; }

/* Parses the digits at the front of *s. Returns false above INT64_MAX + 1. */
static bool duration_parse_whole(struct slice *s, uint64_t *whole)
{
	const uint64_t max = (uint64_t)INT64_MAX + 1;
	*whole = 0;
	for (; s->n && is_digit(s->p[0]); *s = slice_from(*s, 1)) {
		uint64_t digit = (uint64_t)(s->p[0] - '0');
		if (*whole > max / 10) return false;
		*whole = *whole * 10 + digit;
		if (*whole > max) return false;
	}
	return true;
}

/* Parses the digits after the point. Digits beyond the precision are skipped. */
static void duration_parse_fraction(struct slice *s, uint64_t *fraction, double *scale)
{
	*fraction = 0;
	*scale = 1;
	for (; s->n && is_digit(s->p[0]); *s = slice_from(*s, 1)) {
		if (*fraction > (INT64_MAX - 9) / 10) continue;
		*fraction = *fraction * 10 + (uint64_t)(s->p[0] - '0');
		*scale *= 10;
	}
}

static const struct duration_unit *duration_parse_unit(struct slice *s)
{
	size_t n = 0;
	while (n < s->n && s->p[n] != '.' && !is_digit(s->p[n])) n++;
	struct slice name = slice_first(*s, n);
	*s = slice_from(*s, n);
	for (size_t i = 0; i < COUNT_OF(duration_units); i++)
		if (slice_eq_str(name, duration_units[i].name)) return &duration_units[i];
	return NULL;
}

/* Parses one term such as "12.5s" at the front of *s and adds it to *total. */
static enum err duration_parse_term(struct slice *s, uint64_t *total)
{
	const uint64_t max = (uint64_t)INT64_MAX + 1;
	uint64_t whole, fraction = 0;
	double scale = 1;
	size_t before = s->n;
	if (!duration_parse_whole(s, &whole)) return ERR_TOO_LARGE;
	bool has_digits = s->n != before;
	if (s->n && s->p[0] == '.') {
		*s = slice_from(*s, 1);
		before = s->n;
		duration_parse_fraction(s, &fraction, &scale);
		has_digits |= s->n != before;
	}
	if (!has_digits) return ERR_PARSE;
	const struct duration_unit *unit = duration_parse_unit(s);
	if (!unit) return ERR_PARSE;
	if (whole > max / unit->ns) return ERR_TOO_LARGE;
	uint64_t ns = whole * unit->ns;
	ns += (uint64_t)((double)fraction * ((double)unit->ns / scale));
	if (ns > max || *total > max - ns) return ERR_TOO_LARGE;
	*total += ns;
	return OK;
}

enum err duration_parse(struct slice text, int64_t *ns)
{
	bool is_negative = text.n && text.p[0] == '-';
	if (text.n && (text.p[0] == '-' || text.p[0] == '+')) text = slice_from(text, 1);
	if (slice_eq(text, SLICE("0"))) {
		*ns = 0;
		return OK;
	}
	if (text.n == 0) return ERR_PARSE;
	uint64_t total = 0;
	while (text.n) {
		enum err e = duration_parse_term(&text, &total);
		if (e != OK) return e;
	}
	if (!is_negative && total > INT64_MAX) return ERR_TOO_LARGE;
	*ns = is_negative ? (int64_t)(0 - total) : (int64_t)total;
	return OK;
}

bool duration_has_days(struct slice text) { return slice_find(text, 'd') >= 0 || slice_find(text, 'w') >= 0; }

/* Prints v units of 10^digits as "whole.fraction" without trailing zeros. */
static void duration_print_decimal(struct buf *b, uint64_t v, unsigned digits)
{
	uint64_t unit = 1;
	for (unsigned i = 0; i < digits; i++) unit *= 10;
	buf_append_u64(b, v / unit);
	uint64_t fraction = v % unit;
	if (fraction == 0) return;
	for (; fraction % 10 == 0; fraction /= 10) digits--;
	buf_printf(b, ".%0*llu", (int)digits, (unsigned long long)fraction);
}

void duration_print(struct buf *b, int64_t ns)
{
	uint64_t v = ns < 0 ? 0 - (uint64_t)ns : (uint64_t)ns;
	if (ns < 0) buf_append_byte(b, '-');
	if (v == 0) {
		buf_append_str(b, "0s");
	} else if (v < NS_PER_US) {
		buf_append_u64(b, v);
		buf_append_str(b, "ns");
	} else if (v < NS_PER_MS) {
		duration_print_decimal(b, v, 3);
		buf_append_str(b, "\xc2\xb5s");
	} else if (v < NS_PER_S) {
		duration_print_decimal(b, v, 6);
		buf_append_str(b, "ms");
	} else {
		uint64_t minutes = v / (60 * NS_PER_S);
		if (minutes >= 60) buf_printf(b, "%lluh", (unsigned long long)(minutes / 60));
		if (minutes) buf_printf(b, "%llum", (unsigned long long)(minutes % 60));
		duration_print_decimal(b, v % (60 * NS_PER_S), 9);
		buf_append_byte(b, 's');
	}
}

/* ---- time ---- */

struct civil {
	int64_t year;
	unsigned month, day; /* from 1 */
};

/* Years start in March here, so that the leap day is the last of a year and the days before each month have a
 * formula. */
static struct civil civil_of_days(int64_t days)
{
	days += 719468; /* from 0000-03-01 to 1970-01-01 */
	int64_t era = (days >= 0 ? days : days - (DAYS_PER_400_YEARS - 1)) / DAYS_PER_400_YEARS;
	int64_t day = days - era * DAYS_PER_400_YEARS;
	int64_t year = (day - day / 1460 + day / 36524 - day / 146096) / 365;
	int64_t day_of_year = day - (365 * year + year / 4 - year / 100);
	int64_t month = (5 * day_of_year + 2) / 153;
	return (struct civil) {
		.year = year + era * 400 + (month >= 10),
		.month = (unsigned)(month < 10 ? month + 3 : month - 9),
		.day = (unsigned)(day_of_year - (153 * month + 2) / 5 + 1),
	};
}

static int64_t days_of_civil(struct civil c)
{
	int64_t year = c.month <= 2 ? c.year - 1 : c.year;
	int64_t era = (year >= 0 ? year : year - 399) / 400;
	int64_t of_era = year - era * 400;
	int64_t month = c.month > 2 ? (int64_t)c.month - 3 : (int64_t)c.month + 9;
	int64_t day_of_year = (153 * month + 2) / 5 + (int64_t)c.day - 1;
	return era * DAYS_PER_400_YEARS + of_era * 365 + of_era / 4 - of_era / 100 + day_of_year - 719468;
}

static unsigned days_of_month(int64_t year, unsigned month)
{
	static const uint8_t days[] = { 31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31 };
	bool is_leap = (year % 4 == 0 && year % 100 != 0) || year % 400 == 0;
	return days[month - 1] + (month == 2 && is_leap ? 1U : 0U);
}

/* Writes the last `count` digits of the number, and a separator. */
static uint8_t *time_put(uint8_t *to, uint32_t number, unsigned count, char separator)
{
	for (unsigned i = count; i-- > 0; number /= 10) to[i] = (uint8_t)('0' + number % 10);
	to[count] = (uint8_t)separator;
	return to + count + 1;
}

/* Without printf, which took a seventh of the time of a get. */
void time_print(struct buf *b, int64_t unix_ns)
{
	int64_t seconds = unix_ns / (int64_t)NS_PER_S, ns = unix_ns % (int64_t)NS_PER_S;
	if (ns < 0) {
		ns += (int64_t)NS_PER_S;
		seconds--;
	}
	int64_t days = seconds / SECONDS_PER_DAY, of_day = seconds % SECONDS_PER_DAY;
	if (of_day < 0) {
		of_day += SECONDS_PER_DAY;
		days--;
	}
	struct civil c = civil_of_days(days);
	uint8_t *begin = buf_reserve(b, sizeof "2026-01-01T00:00:00.123456789Z"), *to = begin;
	to = time_put(to, (uint32_t)c.year, 4, '-');
	to = time_put(to, c.month, 2, '-');
	to = time_put(to, c.day, 2, 'T');
	to = time_put(to, (uint32_t)(of_day / 3600), 2, ':');
	to = time_put(to, (uint32_t)(of_day / 60 % 60), 2, ':');
	to = time_put(to, (uint32_t)(of_day % 60), 2, ns ? '.' : 'Z');
	if (ns) {
		unsigned digits = 9;
		for (; ns % 10 == 0; ns /= 10) digits--;
		to = time_put(to, (uint32_t)ns, digits, 'Z');
	}
	b->n += (size_t)(to - begin);
}

/* Parses exactly `digits` digits at the front of *s, at most max. */
static bool time_parse_number(struct slice *s, size_t digits, unsigned max, unsigned *out)
{
	if (s->n < digits) return false;
	*out = 0;
	for (size_t i = 0; i < digits; i++) {
		if (!is_digit(s->p[i])) return false;
		*out = *out * 10 + (unsigned)(s->p[i] - '0');
	}
	*s = slice_from(*s, digits);
	return *out <= max;
}

static bool time_parse_byte(struct slice *s, uint8_t byte)
{
	if (s->n == 0 || s->p[0] != byte) return false;
	*s = slice_from(*s, 1);
	return true;
}

/* Parses ".123456789": a point needs at least one digit; digits after the ninth are ignored. */
static bool time_parse_fraction(struct slice *s, unsigned *ns)
{
	*ns = 0;
	if (!time_parse_byte(s, '.')) return true;
	unsigned unit = NS_PER_S / 10;
	size_t before = s->n;
	for (; s->n && is_digit(s->p[0]); *s = slice_from(*s, 1), unit /= 10) *ns += unit * (unsigned)(s->p[0] - '0');
	return s->n != before;
}

/* Parses "Z", "+01:00" or "-08:30", which must end the text. */
static bool time_parse_zone(struct slice *s, int64_t *offset_seconds)
{
	*offset_seconds = 0;
	if (time_parse_byte(s, 'Z')) return s->n == 0;
	bool is_west = s->n && s->p[0] == '-';
	unsigned hours, minutes;
	if (!time_parse_byte(s, is_west ? '-' : '+')) return false;
	if (!time_parse_number(s, 2, 23, &hours) || !time_parse_byte(s, ':') || !time_parse_number(s, 2, 59, &minutes))
		return false;
	*offset_seconds = ((int64_t)hours * 60 + minutes) * (is_west ? -60 : 60);
	return s->n == 0;
}

enum err time_parse(struct slice text, int64_t *unix_ns)
{
	struct slice s = text;
	unsigned year, month, day, hour, minute, second, ns;
	int64_t offset;
	if (!time_parse_number(&s, 4, 9999, &year) || !time_parse_byte(&s, '-') ||
		!time_parse_number(&s, 2, 12, &month) || !time_parse_byte(&s, '-') ||
		!time_parse_number(&s, 2, 31, &day) || !time_parse_byte(&s, 'T') ||
		!time_parse_number(&s, 2, 23, &hour) || !time_parse_byte(&s, ':') ||
		!time_parse_number(&s, 2, 59, &minute) || !time_parse_byte(&s, ':') ||
		!time_parse_number(&s, 2, 59, &second) || !time_parse_fraction(&s, &ns) ||
		!time_parse_zone(&s, &offset))
		return ERR_PARSE;
	if (month == 0 || day == 0 || day > days_of_month(year, month)) return ERR_PARSE;
	int64_t days = days_of_civil((struct civil) { year, month, day });
	int64_t seconds = days * SECONDS_PER_DAY + (int64_t)hour * 3600 + (int64_t)minute * 60 + second - offset;
	/* The last valid second begins less than a second below the limit, so multiplication and addition are
	 * checked. */
	int64_t whole;
	if (ckd_mul(&whole, seconds < 0 && ns ? seconds + 1 : seconds, (int64_t)NS_PER_S)) return ERR_TOO_LARGE;
	int64_t rest = seconds < 0 && ns ? (int64_t)ns - (int64_t)NS_PER_S : (int64_t)ns;
	if (ckd_add(unix_ns, whole, rest)) return ERR_TOO_LARGE;
	return OK;
}

/* ---- prng: xoshiro256** (Blackman, Vigna), its state filled by splitmix64 ---- */

static uint64_t splitmix64(uint64_t *state)
{
	uint64_t z = *state += 0x9e3779b97f4a7c15;
	z = (z ^ z >> 30) * 0xbf58476d1ce4e5b9;
	z = (z ^ z >> 27) * 0x94d049bb133111eb;
	return z ^ z >> 31;
}

static uint64_t rotate_left(uint64_t v, unsigned by) { return v << by | v >> (64 - by); }

void prng_init(struct prng *r, uint64_t seed)
{
	for (size_t i = 0; i < COUNT_OF(r->s); i++) r->s[i] = splitmix64(&seed);
}

uint64_t prng_next(struct prng *r)
{
	uint64_t *s = r->s, result = rotate_left(s[1] * 5, 7) * 9, shifted = s[1] << 17;
	s[2] ^= s[0];
	s[3] ^= s[1];
	s[1] ^= s[2];
	s[0] ^= s[3];
	s[2] ^= shifted;
	s[3] = rotate_left(s[3], 45);
	return result;
}

uint64_t prng_below(struct prng *r, uint64_t bound)
{
	ASSERT(bound > 0);
	/* Multiplies and returns the high half. Draws again for the few low halves that would make some results more
	 * likely. */
	unsigned __int128 product = (unsigned __int128)prng_next(r) * bound;
	uint64_t unfair = (0 - bound) % bound;
	while ((uint64_t)product < unfair) product = (unsigned __int128)prng_next(r) * bound;
	return (uint64_t)(product >> 64);
}

bool prng_chance(struct prng *r, uint64_t num, uint64_t den)
{
	ASSERT(den > 0);
	return prng_below(r, den) < num;
}

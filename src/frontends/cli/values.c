/* SPDX-License-Identifier: Apache-2.0 */
/* Points in time, sizes and durations, as users type and read them. */
#include "command.h"

#include <time.h>

#include "thebes/base/error_text.h"
#include "thebes/stream/skips.h"

enum { SIZE_COUNT_MAX = 9999 /* of an exact size */ };

/* ---- points in time ---- */

/* Parses "2026-03-01", "2026-03-01 14:30" or "2026-03-01 14:30:15" in the local time zone. */
static bool value_parse_local_time(const char *text, int64_t *unix_ns)
{
	static const char *const formats[] = { "%Y-%m-%d", "%Y-%m-%d %H:%M", "%Y-%m-%d %H:%M:%S", "%Y-%m-%dT%H:%M",
		"%Y-%m-%dT%H:%M:%S" };
	for (size_t i = 0; i < COUNT_OF(formats); i++) {
		struct tm civil = { .tm_isdst = -1 };
		const char *end = strptime(text, formats[i], &civil);
		if (!end || *end) continue;
		int day = civil.tm_mday;
		int64_t seconds = mktime(&civil), seconds_max = INT64_MAX / (int64_t)NS_PER_S;
		/* mktime turns February 30 into a day of March */
		if (civil.tm_mday != day || seconds > seconds_max || seconds < -seconds_max) return false;
		*unix_ns = seconds * (int64_t)NS_PER_S;
		return true;
	}
	return false;
}

bool value_parse_time(const char *text, int64_t now_ns, int64_t *unix_ns)
{
	uint64_t ago_ns;
	if (value_parse_duration(slice_of_str(text), &ago_ns)) {
		*unix_ns = now_ns - (int64_t)ago_ns;
		return true;
	}
	return time_parse(slice_of_str(text), unix_ns) == OK || value_parse_local_time(text, unix_ns);
}

bool option_skip_count(const struct options *o, int64_t *count)
{
	const struct slice text = slice_of_str(option_text(o, "skip-sequences"));
	*count = slice_eq_str(text, "auto") ? SKIP_BY_AGE : 0;
	if (*count) return true;
	if (slice_to_i64(text, count) == OK && *count >= 0 && skip_count_is_valid(*count)) return true;
	(void)cli_usage_error(o, "--skip-sequences must be auto, or a number up to %lld", (long long)SKIP_COUNT_MAX);
	return false;
}

/* ---- values in the output ---- */

static struct value_text value_text_take(struct buf *text)
{
	struct value_text value;
	(void)snprintf(value.text, sizeof value.text, "%s", buf_str(text));
	buf_deinit(text);
	return value;
}

struct value_text size_rounded(uint64_t bytes)
{
	static const char *const units[] = { "B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB" };
	struct buf text = { 0 };
	double count = (double)bytes;
	size_t unit = 0;
	for (; count >= 1023.5; unit++) count /= 1024;

	buf_printf(&text, "%.*f", count < 100, count);
	if (count < 100 && text.p[text.n - 1] == '0') text.n -= strlen(".0");
	buf_append_str(&text, units[unit]);
	return value_text_take(&text);
}

struct value_text size_exact(uint64_t bytes)
{
	static const struct {
		uint64_t bytes;
		const char *name;
	} units[] = { { 1ULL << 40, "TiB" }, { 1000000000000, "TB" }, { 1ULL << 30, "GiB" }, { 1000000000, "GB" },
		{ 1ULL << 20, "MiB" }, { 1000000, "MB" }, { 1024, "KiB" }, { 1000, "KB" }, { 1, "B" } };
	struct buf text = { 0 };
	for (size_t i = 0; bytes && i < COUNT_OF(units); i++) {
		if (bytes % units[i].bytes || bytes / units[i].bytes > SIZE_COUNT_MAX) continue;
		buf_printf(&text, "%llu%s", (unsigned long long)(bytes / units[i].bytes), units[i].name);
		return value_text_take(&text);
	}
	return size_rounded(bytes);
}

/* Rounds down to a multiple of the unit. */
static struct value_text age_in_units(int64_t ns, uint64_t unit_ns)
{
	struct buf text = { 0 };
	value_print_duration(&text, ns > 0 ? (uint64_t)ns / unit_ns * unit_ns : 0);
	return value_text_take(&text);
}

struct value_text age_rounded(int64_t ns)
{
	const int64_t seconds = ns / (int64_t)NS_PER_S;
	return age_in_units(ns, seconds >= 86400 ? SECONDS(3600) : seconds >= 3600 ? SECONDS(60) : SECONDS(1));
}

static struct value_text size_in_bytes(long long bytes)
{
	struct buf text = { 0 };
	buf_printf(&text, "%lld bytes", bytes);
	return value_text_take(&text);
}

struct value_text size_shown(long long bytes)
{
	return terminal_width() && bytes >= 0 ? size_rounded((uint64_t)bytes) : size_in_bytes(bytes);
}

struct value_text limit_shown(long long bytes)
{
	return terminal_width() && bytes >= 0 ? size_exact((uint64_t)bytes) : size_in_bytes(bytes);
}

struct value_text duration_shown(int64_t ns)
{
	struct buf text = { 0 };
	if (terminal_width() && ns >= 0)
		value_print_duration(&text, (uint64_t)ns);
	else
		duration_print(&text, ns);
	return value_text_take(&text);
}

struct value_text age_shown(int64_t ns) { return terminal_width() ? age_rounded(ns) : age_in_units(ns, SECONDS(1)); }

void error_print_shown(struct buf *to, const char *error)
{
	if (terminal_width())
		error_text_fit(to, error_text_headline(slice_of_str(error)), ERROR_LINE_BYTES);
	else
		buf_append_slice(to, error_text_headline(slice_of_str(error)));
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Points in time and lists, as users type them. */
#include "cli_internal.h"

#include <time.h>

#include "thebes/stream/skips.h"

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
	const struct slice text = slice_of_str(o->skip_sequences);
	*count = slice_eq_str(text, "auto") ? SKIP_BY_AGE : 0;
	if (*count || !option_is_given(o, OPTION_skip_sequences)) return true;
	if (slice_to_i64(text, count) == OK && *count >= 0 && skip_count_is_valid(*count)) return true;
	(void)cli_usage_error(o, "--skip-sequences must be auto, or a number up to %lld", (long long)SKIP_COUNT_MAX);
	return false;
}

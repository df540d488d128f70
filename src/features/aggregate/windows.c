/* SPDX-License-Identifier: Apache-2.0 */
/* A day in a time zone may have 23 or 25 hours, but windows are simple only if they have one length. So a time is
 * converted to a row time, in which every day has 24 hours. Only that conversion depends on the zone. */
#include "aggregate_internal.h"

#define SECOND_NS ((int64_t)NS_PER_S)
#define LOCAL_DAY_NS (DAY_S * SECOND_NS)

static int64_t floor_divide(int64_t value, int64_t divisor) { return value / divisor - (value % divisor < 0); }

static int64_t day_start_ns(const struct aggregate *a, int64_t day)
{
	return time_zone_first_reaches(&a->zone, day * DAY_S) * SECOND_NS;
}

int64_t aggregate_row_time(const struct aggregate *a, int64_t time_ns)
{
	if (!a->has_zone || time_ns < -AGGREGATE_TIME_NS_MAX || time_ns > AGGREGATE_TIME_NS_MAX) return time_ns;
	const int64_t time_s = floor_divide(time_ns, SECOND_NS);
	int64_t until_s;
	int64_t day = floor_divide(time_s + time_zone_offset(&a->zone, time_s, &until_s), DAY_S);
	day += time_ns >= day_start_ns(a, day + 1); /* the clocks were put back across midnight */

	const int64_t elapsed_ns = time_ns - day_start_ns(a, day);
	ASSERT(elapsed_ns >= 0);
	return day * LOCAL_DAY_NS + (elapsed_ns < LOCAL_DAY_NS ? elapsed_ns : LOCAL_DAY_NS - 1);
}

int64_t aggregate_real_time(const struct aggregate *a, int64_t row_time_ns)
{
	if (!a->has_zone) return row_time_ns;
	const int64_t day = floor_divide(row_time_ns, LOCAL_DAY_NS);
	return day_start_ns(a, day) + (row_time_ns - day * LOCAL_DAY_NS);
}

struct aggregate_windows aggregate_windows_of(const struct aggregate *a, int64_t time_ns)
{
	if (a->window_ns == 0) return (struct aggregate_windows) { .count = 1 };
	int64_t into_last = time_ns % a->every_ns;
	if (into_last < 0) into_last += a->every_ns;
	int64_t earlier = (a->window_ns - 1 - into_last) / a->every_ns;
	return (struct aggregate_windows) { time_ns - into_last - earlier * a->every_ns, a->every_ns,
		(uint32_t)earlier + 1 };
}

int64_t aggregate_window_end(const struct aggregate *a, int64_t start_ns)
{
	return a->window_ns ? aggregate_real_time(a, start_ns + a->window_ns) : INT64_MAX;
}

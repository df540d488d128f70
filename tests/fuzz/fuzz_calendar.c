/* SPDX-License-Identifier: Apache-2.0 */
/* Patterns of schedules and of recurring jobs, and files of time zones. Input: a pattern, a line feed, a time (8 bytes), and a file. */
#include "schedules/calendar.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct slice in = slice_of(data, size);
	struct schedule_pattern p;
	struct time_zone z;
	ptrdiff_t line = slice_find(in, '\n');
	if (line < 0 || size < (size_t)line + 9) return 0;
	int64_t after_ns = (int64_t)(le64_get(data + line + 1) >> 1), after = after_ns / (int64_t)NS_PER_S, until;
	if (!time_zone_parse(&z, slice_from(in, (size_t)line + 9))) ASSERT(z.changes == NULL);
	(void)time_zone_offset(&z, after, &until);
	ASSERT(until > after);
	if (schedule_pattern_parse(&p, slice_first(in, (size_t)line)) && p.kind != PATTERN_AT) {
		int64_t next_ns = schedule_pattern_next(&p, &z, after_ns);
		ASSERT(next_ns == 0 || next_ns > after_ns);
	}
	if (!crontab_parse(&p, slice_first(in, (size_t)line))) {
		int64_t next_ns = schedule_pattern_next(&p, &z, after_ns);
		ASSERT(next_ns == 0 || next_ns > after_ns);
	}
	time_zone_deinit(&z);
	return 0;
}

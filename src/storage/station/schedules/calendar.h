/* SPDX-License-Identifier: Apache-2.0 */
/* calendar — the patterns of the header Nats-Schedule, and those of recurring jobs. Pure functions. */
#ifndef THEBES_STATION_CALENDAR_H
#define THEBES_STATION_CALENDAR_H

#include "thebes/base.h"
#include "thebes/base/time_zone.h"

enum cron_field { CRON_SECOND, CRON_MINUTE, CRON_HOUR, CRON_DAY, CRON_MONTH, CRON_WEEKDAY, CRON_FIELD_COUNT };
struct schedule_pattern {
	enum { PATTERN_AT, PATTERN_EVERY, PATTERN_CRON } kind;
	int64_t ns;                      /* the time, or the interval */
	uint64_t bits[CRON_FIELD_COUNT]; /* one for each value */
	bool needs_both_days;            /* else the day of the month or the weekday is enough */
	bool is_fixed_time;              /* of a crontab: neither the minute nor the hour begins with a star */
};
enum { PATTERN_BYTES_MAX = 1024 };
must_check bool schedule_pattern_parse(struct schedule_pattern *p, struct slice text);
/* Parses the five fields of a crontab, its names with `@`, or `@every`. Returns NULL, or the problem as the rest of a
 * sentence that begins with "cron". */
must_check const char *crontab_parse(struct schedule_pattern *p, struct slice text);
/* Returns the first firing of a repeating pattern after a time, in ns; 0: there is none (for cron, within five years). A
 * local time that a change of the clock skips does not fire, and one that it repeats fires twice. With is_fixed_time
 * the first fires at the change, and the second once. */
int64_t schedule_pattern_next(const struct schedule_pattern *p, const struct time_zone *z, int64_t after_ns);

#endif

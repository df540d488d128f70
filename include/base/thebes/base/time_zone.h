/* SPDX-License-Identifier: Apache-2.0 */
/* time_zone — dates and time zones. The C library knows only one zone in a process. Times are seconds since 1970. */
#ifndef THEBES_BASE_TIME_ZONE_H
#define THEBES_BASE_TIME_ZONE_H

#include "thebes/base.h"

enum { DAY_S = 86400 };

struct civil_date {
	int year, month, day, weekday; /* month and day from 1; weekday 0 is Sunday */
};
struct civil_date civil_of_day(int64_t day); /* days since 1970, not negative */

/* The day and local time at which summer time begins or ends. */
struct zone_rule {
	enum { RULE_WEEKDAY, RULE_DAY_NO_LEAP, RULE_DAY } kind; /* Mm.w.d, Jn and n of POSIX */
	int month, week, day, time_s;
};
struct zone_change {
	int64_t at;
	int offset_s; /* local time minus UTC, from `at` on */
};
/* Zeroed, it is UTC. */
struct time_zone {
	struct zone_change *changes; /* owned, rising */
	size_t change_count;
	int first_offset_s;
	bool has_summer; /* after the last change, the rules apply */
	int standard_s, summer_s;
	struct zone_rule begin, end;
};
enum { ZONE_BYTES_MAX = 64 * 1024, ZONE_NAME_MAX = 64 };
/* Returns true for a name that can only mean a file below the directory of zones. */
bool time_zone_name_is_valid(struct slice name);
/* Parses a TZif file (RFC 8536). Returns false, and leaves *z empty, if it is invalid. */
must_check bool time_zone_parse(struct time_zone *z, struct slice file);
void time_zone_deinit(struct time_zone *z);
/* Returns the offset at a time. It stays the same at least until *until, which is later. */
int time_zone_offset(const struct time_zone *z, int64_t at, int64_t *until);
/* Returns the first time at which the clocks of the zone show `local`, or a later time because they skip it. */
int64_t time_zone_first_reaches(const struct time_zone *z, int64_t local);
/* Returns the time that `local` means. As in PostgreSQL, one that is repeated has the offset after the change, and one
 * that is skipped the offset before it. */
int64_t time_zone_resolve(const struct time_zone *z, int64_t local);

#endif

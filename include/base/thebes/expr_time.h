/* SPDX-License-Identifier: Apache-2.0 */
/* expr_time — times and time zones as expressions read them, for the windows of aggregates. Pure functions.
 *
 * A *local time* is what the clocks of a zone show, counted like a time in UTC. */
#ifndef THEBES_EXPR_TIME_H
#define THEBES_EXPR_TIME_H

#include "thebes/base/time_zone.h"
#include "thebes/json_hints.h"

/* Accepts UTC, an offset such as +01:00, and a name of the program's own database, such as Europe/Berlin, in any case.
 * Returns false, and leaves *z empty, for any other text. */
must_check bool expr_zone_init(struct time_zone *z, struct slice text);
extern const char expr_zone_expected[]; /* for errors, after "expected " */
const char *expr_zone_release(void);    /* of that database, such as 2025b */

/* Parses RFC 3339, also with a space for the T, a short offset, and without the offset, the seconds or the time of day.
 * Without an offset it is a local time of the zone. Returns false unless it is a valid time in the years 1 to 9999. */
must_check bool expr_time_parse(struct slice text, const struct time_zone *z, __int128 *ns);
/* Returns true for eight digits, which are a date such as 20260301. As seconds they would lie between 1970 and 1973. */
bool expr_time_is_basic_date(struct slice text);
must_check bool expr_time_parse_basic_date(struct slice text, const struct time_zone *z, __int128 *ns);
/* Reads a number with the hint of a time. Without a hint, its digits decide the unit, as in parse_time(). */
must_check bool expr_time_of_number(struct slice number, enum json_hint hint, __int128 *ns);
/* Appends RFC 3339 with the offset of the zone. */
void expr_time_print(struct buf *to, __int128 ns, const struct time_zone *z);

#endif

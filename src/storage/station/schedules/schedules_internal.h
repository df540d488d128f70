/* SPDX-License-Identifier: Apache-2.0 */
/* schedules_internal — a station's part of schedules and delayed messages (docs/internals/SCHEDULES.md). */
#ifndef THEBES_STATION_SCHEDULES_INTERNAL_H
#define THEBES_STATION_SCHEDULES_INTERNAL_H

#include "schedules/calendar.h"
#include "schema_internal.h"
#include "thebes/stream/schedules.h"

/* zone_cache.c */
/* Sets *out, which is borrowed until the end of the turn. ERR_AGAIN: its file is being read. ERR_NOT_FOUND with *e set. */
must_check enum err time_zone_find(
	struct stations *t, struct slice name, const struct time_zone **out, struct js_error *e);

/* checks.c */
struct schedule_timing {
	struct schedule_pattern pattern;
	const struct time_zone *zone; /* borrowed until the end of the turn */
};
/* Reads the pattern and the zone of a schedule. Errors as of time_zone_find; ERR_INVALID with *e set. */
must_check enum err schedule_timing_read(
	struct stations *t, struct slice header, struct schedule_timing *out, struct js_error *e);

/* firing.c */

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* schedules_internal — a station's part of schedules and delayed messages (docs/internals/schedules.md). */
#ifndef THEBES_STATION_SCHEDULES_INTERNAL_H
#define THEBES_STATION_SCHEDULES_INTERNAL_H

#include "schedules/calendar.h"
#include "schema_internal.h"
#include "thebes/stream/schedules.h"

struct schedule_timing {
	struct schedule_pattern pattern;
	struct time_zone zone; /* owned */
};

/* checks.c */
/* Reads the pattern and the zone of a schedule. Returns false with *e set. The caller frees out->zone in both cases. */
must_check bool schedule_timing_read(struct slice header, struct schedule_timing *out, struct js_error *e);

#endif

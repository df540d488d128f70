/* SPDX-License-Identifier: Apache-2.0 */
/* station_firing — fires delayed messages before their time. Part of the station module. Leader only. */
#ifndef THEBES_STATION_FIRING_H
#define THEBES_STATION_FIRING_H

#include "thebes/station.h"

/* The caller's memory, borrowed until `done`. */
struct early_firing {
	uint64_t from, last; /* sequences; `from` advances past those that were examined */
	void (*done)(struct early_firing *q);
	/* results */
	uint64_t fired_count;   /* their records are applied */
	uint64_t refused_count; /* they were discarded or became dead letters, as they would have at their time */
	char problem[200];      /* not empty: why the other messages stay delayed */
	struct list link;       /* private */
};

/* Fires a limited number of the delayed messages in the range, by rising sequence, and never a schedule or a
 * recurring job. Returns false if the results are there at once; `done` is not called then. */
must_check bool station_fire_early(struct station *s, struct early_firing *q);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* subject_search — finds the subjects that match filters. Every request with a filter gets its subjects from here.
 * The tokens that are no wildcards select candidates in the prefix index, and only these are compared. */
#ifndef THEBES_STREAM_SUBJECT_SEARCH_H
#define THEBES_STREAM_SUBJECT_SEARCH_H

#include "subject_table.h"

/* Cost of looking at a subject that is not in the CPU cache, and of matching its name with a pattern, in about
 * nanoseconds. A scan subtracts it from its budget `work`, and pauses for other work when the budget is used up. */
enum { LOOK_WORK = 60, PATTERN_WORK = 60 };
enum { ID_WORK = 2 }; /* of comparing two ids */
static inline void spend(uint64_t *work, uint64_t cost) { *work -= u64_min(*work, cost); }

struct subject_search {
	const struct slice *filters; /* borrowed: patterns, count 0 = all */
	size_t filter_count;
	/* Called for each matching subject, by rising id. Returns false to end the search. It must not change the table. */
	bool (*each)(void *arg, const struct subject_entry *e);
	void *arg;
	uint32_t next; /* the lowest id that was not examined */
};

/* Continues at q->next. Returns true if the search has ended, and false if *work is used up first. The table may
 * change between two calls: a subject keeps its id, so one that stays is found exactly once. */
must_check bool subject_search_continue(const struct subject_table *t, struct subject_search *q, uint64_t *work);

#endif

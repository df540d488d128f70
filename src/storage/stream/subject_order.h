/* SPDX-License-Identifier: Apache-2.0 */
/* subject_order — the subjects of a table in the order of their names, for pages of keys. A tree would cost every
 * stream memory and time, though few are ever listed. So each range of ids gets a sorted *run* when a listing first
 * visits it, at 2 bytes for each id. A page then takes one binary search in each run.
 *
 * A run follows the changes of its range, and is dropped once they cost more than sorting it again. It is not stored. */
#ifndef THEBES_STREAM_SUBJECT_ORDER_H
#define THEBES_STREAM_SUBJECT_ORDER_H

#include "subject_table.h"
#include "thebes/stream/read.h"

enum { SUBJECT_RUN_IDS = 4096 };

struct subject_walk {
	enum subject_collation collation;
	struct slice filter; /* a pattern */
	struct slice after;  /* only later names are visited; may be empty */
	/* Gets the matching subjects of a run in rising order. Returns false to skip the rest of that run. */
	bool (*each)(void *arg, const struct subject_entry *e);
	void *arg;
	uint32_t run_count; /* subject_order_run_count at the start */
	uint32_t next;      /* 0 at the start */
};
uint32_t subject_order_run_count(const struct subject_table *t);
/* Visits runs until *work is used up, and at least one. Returns true when it has visited all. */
bool subject_walk_continue(struct subject_table *t, struct subject_walk *w, uint64_t *work);

/* For subject_table.c. The table has the name of the id during both calls. */
void subject_order_on_added(struct subject_table *t, uint32_t id);
void subject_order_on_removing(struct subject_table *t, uint32_t id);
void subject_order_deinit(struct subject_table *t);

#endif

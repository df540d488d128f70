/* SPDX-License-Identifier: Apache-2.0 */
/* trial_fold — aggregates the messages of `thebes flow test` in a table of its own, and closes all their windows. */
#ifndef THEBES_FLOW_TRIAL_FOLD_H
#define THEBES_FLOW_TRIAL_FOLD_H

#include "batch.h"

/* The caller's memory, zeroed. */
struct trial_fold {
	struct flow_definition definition; /* for the messages of the sources */
	struct flow_batch inputs;
	struct aggregate_order order;
	struct aggregate_table *table; /* owned; NULL: the flow does not aggregate */
	size_t folded_count;
	struct buf inbox, subject; /* of the results */
};
/* Leaves in `d` only the fields for the results. */
void trial_fold_init(struct trial_fold *f, struct flow_definition *d, struct slice flow, uint64_t seed);
void trial_fold_deinit(struct trial_fold *f);
/* Does a turn's work on the routed inputs, and adds up to FLOW_TEST_MSGS_MAX results. ERR_AGAIN, ERR_TOO_LARGE. */
must_check enum err trial_fold_run(struct trial_fold *f, struct flow_batch *results, int64_t now_ns);

#endif

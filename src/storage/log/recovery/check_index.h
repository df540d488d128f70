/* SPDX-License-Identifier: Apache-2.0 */
/* check_index — the part of log_check that compares a group's entries with its owner's index (S29). The reader stands in
 * for the owner, so the comparison is that of a running server. */
#ifndef THEBES_LOG_CHECK_INDEX_H
#define THEBES_LOG_CHECK_INDEX_H

#include "log_internal.h"

struct index_check {
	struct log_group *g;                   /* borrowed; NULL: nothing is compared */
	const struct log_index_reader *reader; /* borrowed */
	struct log_group_ops ops;
	uint64_t seq; /* the last sequence of the segments so far */
};

/* Loads the stored index from the log's state store, which must be open. Returns false if it cannot be loaded. */
must_check bool index_check_begin(struct index_check *c, struct log_group *g, const struct log_index_reader *reader);
/* Takes a gap of a segment. Call it in order, and index_check_segment_end after each segment. */
void index_check_gap(struct index_check *c, const struct entry_gap *gap);
void index_check_segment_end(struct index_check *c, const struct segment_info *s);
/* Returns the messages that are missing, and that no entry of the journal removes. */
struct group_loss index_check_end(struct index_check *c);

/* Calls `each` for the group's entries in [from, to], until it returns false. Returns false if one cannot be read. */
typedef bool check_entry_fn(void *arg, const struct entry_head *h, struct slice entry);
bool check_each_entry(struct log_group *g, uint64_t from, uint64_t to, check_entry_fn *each, void *arg);

#endif

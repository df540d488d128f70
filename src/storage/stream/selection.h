/* SPDX-License-Identifier: Apache-2.0 */
/* selection — where the messages of a narrow filter are. A reader goes by sequence, and would compare its filter with
 * the subjects of every block: with each key of a bucket. A selection is made from the matching subjects instead.
 *
 *   subject_search ─> the sequences of each subject, or their bounds ─> spans in rising order, and a bit for each id
 *
 * It covers the sequences that existed when it was begun. Messages only leave these, so it needs no updates, and never
 * misses one. A stream keeps its most recently used selections, in memory only. */
#ifndef THEBES_STREAM_SELECTION_H
#define THEBES_STREAM_SELECTION_H

#include "machine.h"

/* Returns the selection of the filters if it is complete and covers `from`. Otherwise begins or continues it with at most
 * `budget` and half of *work, and returns NULL unless that completes it. NULL also if there are no filters, the stream has
 * few subjects, or the filters match a large part of them. Borrowed until the next call for this machine. */
const struct selection *selection_get(const struct machine *m, const struct slice *filters, size_t filter_count,
	uint64_t from, uint64_t budget, uint64_t *work);
uint64_t selection_last_seq(const struct selection *x); /* the last one that it covers */
/* Returns the lowest sequence >= from that may match. Those behind selection_last_seq all may. */
uint64_t selection_next(const struct selection *x, uint64_t from);
/* Calls `each` for the subjects of a block that may match, until it returns false; then it returns false too. `x` may be
 * NULL. */
typedef bool selection_subject_fn(void *arg, struct seq_block_subject subject);
bool selection_visit_block(
	const struct selection *x, const struct seq_block *k, selection_subject_fn *each, void *arg, uint64_t *work);
void selections_free(struct selection *first);

#endif

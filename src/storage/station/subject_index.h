/* SPDX-License-Identifier: Apache-2.0 */
/* subject_index — patterns and their owners in a tree of tokens, to find one that overlaps another pattern. A search
 * visits only the branches that the wildcards of the two sides leave open. Zeroed when new. */
#ifndef THEBES_STATION_SUBJECT_INDEX_H
#define THEBES_STATION_SUBJECT_INDEX_H

#include "thebes/base.h"

struct indexed_subject;

struct subject_index {
	struct subject_node *root; /* owned; NULL while the index is empty */
	uint64_t seed;             /* of its maps; set it before the first pattern is added */
};

/* Adds a copy of the pattern, and prepends it to *owned, the list of its owner (NULL when empty). */
void subject_index_add(struct subject_index *index, struct slice pattern, void *owner, struct indexed_subject **owned);
/* Removes all patterns of the list. */
void subject_index_remove(struct subject_index *index, struct indexed_subject **owned);
/* Returns an owner other than `except` with a pattern that overlaps this one, or NULL. */
void *subject_index_overlap(const struct subject_index *index, struct slice pattern, const void *except);

#endif

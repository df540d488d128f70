/* SPDX-License-Identifier: Apache-2.0 */
/* subject_index — patterns and their owners in a tree of tokens, to find those that overlap another pattern. A search
 * visits only the branches that the wildcards of the two sides leave open. Zeroed when new. Part of the module wire. */
#ifndef THEBES_SUBJECT_INDEX_H
#define THEBES_SUBJECT_INDEX_H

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

struct overlap_search {
	struct slice pattern;
	bool (*each)(void *arg, void *owner); /* for each pattern that overlaps; false stops the search */
	void *arg;
	uint64_t visits_max;  /* 0: no limit */
	uint64_t visit_count; /* of nodes and patterns, each about SUBJECT_VISIT_NS; the search adds to it */
};
enum { SUBJECT_VISIT_NS = 100 };
/* Returns false if `each` or visits_max has stopped the search. */
bool subject_index_search(const struct subject_index *index, struct overlap_search *q);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* group_parts — a large group travels as its head and the parts that have changed (docs/internals/group-state.md). The
 * items of a request and of a chunk are in the order of the groups' names. */
#ifndef THEBES_REGION_GROUP_PARTS_H
#define THEBES_REGION_GROUP_PARTS_H

#include "region_internal.h"

/* ---- on the origin ---- */

struct parts_answer {
	const struct regions *regions; /* borrowed */
	const struct read_head *asked; /* borrowed */
	struct slice cursors;          /* the items of the request that follow the last group */
	size_t bytes;                  /* of the parts and heads so far */
};
/* Appends an ITEM_GROUP_PARTS. Returns false instead if the group is sent whole. */
must_check bool parts_answer_append(struct parts_answer *a, struct buf *items, struct consumer *c);

/* ---- on the copy ---- */

/* Appends the stored items of the kind ITEM_GROUP_CURSOR to a request, with the digests of what lies beyond them. */
void group_cursors_append(struct buf *request, const struct station *s, struct slice cursors);

#endif

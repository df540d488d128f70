/* SPDX-License-Identifier: Apache-2.0 */
/* record_mark — a reader that begins in the middle of a batch has to find the next record, and a payload may look like one.
 * So the heads of all records of a batch have the same *mark*: 56 bits that no client can predict or read. Part of the
 * module log. */
#ifndef THEBES_RECORD_MARK_H
#define THEBES_RECORD_MARK_H

#include "thebes/record.h"

/* Like batch_begin; batch_add then marks each record with the low 56 bits of `mark`. 0: the records have none. */
void batch_begin_marked(struct buf *b, uint64_t mark);
/* `head` has RECORD_HEAD_BYTES. */
uint64_t record_mark(const uint8_t *head);

/* What the head of a record claims. No checksum has confirmed it. */
struct record_sighting {
	uint64_t seq;
	uint64_t offset, end; /* in the part; the end may lie behind it */
};
/* Finds the first head with this mark from `offset` on. The part begins at a multiple of 8 in its batch. */
bool record_find_marked(struct slice part, uint64_t offset, uint64_t mark, struct record_sighting *out);

#endif

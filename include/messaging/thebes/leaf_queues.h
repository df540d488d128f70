/* SPDX-License-Identifier: Apache-2.0 */
/* leaf_queues — messages with more queue groups than one line of a leaf connection or a gateway holds. Between two
 * Thebes servers, empty messages to LEAF_QUEUES_SUBJECT precede such a message, and name its further groups. A
 * list has a space after each name. Pure functions; part of the module leaf. */
#ifndef THEBES_LEAF_QUEUES_H
#define THEBES_LEAF_QUEUES_H

#include "thebes/leaf_protocol.h"

#define LEAF_QUEUES_SUBJECT SLICE("_GR_.queues")
enum {
	LEAF_QUEUES_LINE_BYTES_MAX = LEAF_LINE_BYTES_MAX / 2 - 64, /* beside the subjects */
	LEAF_QUEUES_FURTHER_MAX = 16 * 1024,
	LEAF_QUEUES_FURTHER_BYTES_MAX = 4 * 1024 * 1024 /* in the lines before it */
};

/* The groups of one message that is sent. Borrowed from its list. */
struct leaf_queues_split {
	struct slice own, further; /* for its own line, and for those before it */
	size_t lost_count;         /* beyond the limits */
};
struct leaf_queues_split leaf_queues_split(struct slice list, bool has_further_lines);
/* Removes the names for one line from the further ones, and returns them. */
struct slice leaf_queues_next_line(struct slice *further);

/* The further groups of the next message that is received. Zeroed: none. */
struct leaf_queues {
	struct buf names;
	size_t count;
};
enum leaf_queues_verdict { LEAF_QUEUES_MESSAGE, LEAF_QUEUES_KEPT, LEAF_QUEUES_EXCESS };
/* Keeps the names of a line to LEAF_QUEUES_SUBJECT, or adds the kept ones to op->queues, valid until the next call. */
enum leaf_queues_verdict leaf_queues_receive(struct leaf_queues *q, struct leaf_op *op);
static inline bool leaf_queues_concern(const struct leaf_queues *q, const struct leaf_op *op)
{
	return q->names.p || slice_eq(op->subject, LEAF_QUEUES_SUBJECT);
}

#endif

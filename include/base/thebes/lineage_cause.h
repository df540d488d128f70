/* SPDX-License-Identifier: Apache-2.0 */
/* lineage_cause — the header in which an application names the message that has caused its own: `NAME:SEQUENCE`. Unlike
 * thebes/lineage.h, it is a claim of the producer. Part of the module wire; pure functions. */
#ifndef THEBES_LINEAGE_CAUSE_H
#define THEBES_LINEAGE_CAUSE_H

#include "thebes/base.h"
#include "thebes/own_headers.h"

#define CAUSE_VARIABLE "THEBES_CAUSE" /* its value, in the environment of `thebes consume --exec` */

struct cause {
	struct slice name; /* borrowed: a stream, or a station for its first partition */
	uint64_t seq;
};
void cause_print(struct buf *to, struct slice stream, uint64_t seq);
/* Reads the first such header of a block, in any case. Returns false if it is missing or invalid. */
must_check bool cause_parse(struct slice header, struct cause *out);

#endif

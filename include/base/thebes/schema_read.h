/* SPDX-License-Identifier: Apache-2.0 */
/* schema_read — a binary document as a program sees it. Part of the module schema. */
#ifndef THEBES_SCHEMA_READ_H
#define THEBES_SCHEMA_READ_H

#include "thebes/schema.h"

/* Like schema_decode, which shows what was written, with these differences. Only the budget limits the output.
 *   protobuf  integers of 64 bits are numbers; fields without presence have their defaults; a Timestamp is RFC 3339 text,
 *             a wrapper is its value, and a key of a map has only its last entry
 *   Avro      a datum of an earlier version has the field names and the defaults of this one */
must_check enum schema_result schema_read(const struct schema *schema, struct schema_scratch *scratch,
	struct slice document, uint64_t budget, struct buf *out, struct schema_error *error);

#endif

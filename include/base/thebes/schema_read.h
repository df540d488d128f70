/* SPDX-License-Identifier: Apache-2.0 */
/* schema_read — a stored binary document as a program sees it. Its bytes do not name the version that they were checked
 * against, and another version may read other values from them. So a schema can have periods: the times from which on
 * other versions were in force. Part of the module schema. */
#ifndef THEBES_SCHEMA_READ_H
#define THEBES_SCHEMA_READ_H

#include "thebes/schema.h"

/* These add a period that lasts until the next one, by rising time and before the schema is shared. Call them on a worker.
 * `version` is taken, and of a type that decodes; NULL stands for the schema itself. */
void schema_add_period(struct schema *schema, int64_t since_ns, struct schema *version);
void schema_add_lost_period(struct schema *schema, int64_t since_ns); /* its version is not known */

/* Like schema_decode, with the version of the period of `stored_ns` (0: the schema itself). */
must_check enum schema_result schema_decode_stored(const struct schema *schema, struct schema_scratch *scratch,
	struct slice document, int64_t stored_ns, uint64_t budget, size_t bytes_max, struct buf *out,
	struct schema_error *error);

/* Like schema_decode_stored, which shows what was written, with these differences. Only the budget limits the output.
 *   protobuf  integers of 64 bits are numbers; fields without presence have their defaults; a Timestamp is RFC 3339 text,
 *             a wrapper is its value, and a key of a map has only its last entry
 *   Avro      a datum of another version has the field names and the defaults of this one; a datum in JSON is printed
 *             like a binary one
 * `hints` is empty or NULL. It gets those of times and of unnamed values of enums (thebes/json_hints.h). */
must_check enum schema_result schema_read(const struct schema *schema, struct schema_scratch *scratch,
	struct slice document, int64_t stored_ns, uint64_t budget, struct buf *out, struct buf *hints,
	struct schema_error *error);

/* Returns true if `newer` may accept a binary document of `older`, and read other values from it. Only for Avro, whose
 * producers may go on with an earlier version. Call it on a worker. */
bool schema_may_misread(const struct schema *older, const struct schema *newer);
/* With the number of the older version, twice. */
#define SCHEMA_MISREAD_FORMAT                                                                                          \
	"new binary messages of version %u may be read as this version, with other values: stop the producers of "     \
	"version %u before this one is active"

#endif

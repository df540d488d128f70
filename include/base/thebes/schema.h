/* SPDX-License-Identifier: Apache-2.0 */
/* schema — compiles schemas and validates documents against them (docs/reference/schema-types.md). A pure library: it has no
 * clock, no files and no network, so every function may run on any thread. Schemas and documents are untrusted.
 *
 * A work budget bounds each validation. One unit is about one nanosecond of an optimised build on a current core, and
 * covers parsing, rules and regular expressions. The result depends only on schema, document and budget. The caller
 * validates on the loop with SCHEMA_BUDGET_LOOP, and repeats on a worker with SCHEMA_BUDGET_WORKER if the result is
 * SCHEMA_OUT_OF_BUDGET. */
#ifndef THEBES_SCHEMA_H
#define THEBES_SCHEMA_H

#include "thebes/base.h"

/* The catalogue stores these numbers. */
enum schema_type { SCHEMA_JSON = 0, SCHEMA_AVRO = 1, SCHEMA_PROTOBUF = 2, SCHEMA_GRAPHQL = 3, SCHEMA_TYPE_COUNT };

enum schema_result {
	SCHEMA_VALID,
	SCHEMA_INVALID,       /* the document breaks a rule, is malformed, or exceeds a fixed limit */
	SCHEMA_OUT_OF_BUDGET, /* undecided: a larger budget may give either result */
};

enum {
	SCHEMA_TEXT_BYTES_MAX = 512 * 1024,
	SCHEMA_BUDGET_LOOP = 1000 * 1000,         /* about 1 ms */
	SCHEMA_BUDGET_WORKER = 500 * 1000 * 1000, /* about 0.5 s */
};

/* Both texts are NUL-terminated, valid UTF-8 without control characters, and cut to fit. They may be put into a JSON
 * string, a header or a log line. */
struct schema_error {
	char path[256];   /* the place in the document or in the schema, such as "/items/3/price"; may be empty */
	char reason[256]; /* the broken rule, such as "minimum: -1 is less than 0" */
	/* Two broken rules of JSON Schema, for callers that have their own words for them. */
	struct slice pattern; /* as JSON; borrowed from the schema. Empty unless a string does not match it */
	bool is_unknown_property;
};

struct schema;         /* immutable: any number of threads may use it at once */
struct schema_scratch; /* working memory of schema_validate for all types; one thread at a time */

/* Returns "json", "avro", "protobuf" or "graphql"; static memory. */
const char *schema_type_name(enum schema_type type);
/* Returns false if `name` is not the name of a type. */
must_check bool schema_type_parse(struct slice name, enum schema_type *type);

/* Returns an owned schema, or NULL and sets `error`: the text is invalid, exceeds a limit, or the type is not
 * supported. Keeps no pointer to its arguments. `message_name` selects the message of a protobuf file (empty: the
 * first one); other types ignore it. Takes up to some hundred milliseconds: call it on a worker. */
must_check struct schema *schema_compile(
	enum schema_type type, struct slice text, struct slice message_name, struct schema_error *error);
/* Accepts NULL. No other thread may still use the schema. */
void schema_free(struct schema *schema);
enum schema_type schema_type_of(const struct schema *schema);

/* An Avro message does not name the version that wrote it, and that version alone can decode it. So such a schema also
 * accepts the messages of earlier versions that it can read, within these limits. */
enum { SCHEMA_EARLIER_MAX = 64, SCHEMA_EARLIER_BYTES_MAX = 2 * 1024 * 1024 };
bool schema_type_accepts_earlier(enum schema_type type);
/* Offers the text of an earlier version: the latest first, and before the schema is shared. Keeps no pointer to it.
 * Returns false if no further one is needed. Call it on a worker. */
bool schema_accept_earlier(struct schema *schema, struct slice text);

enum schema_usefulness {
	SCHEMA_CHECKS,
	SCHEMA_CHECKS_NOTHING, /* beyond the encoding; that may be intended */
	SCHEMA_MISTAKEN,       /* the same, and the text is evidently something else than a schema */
};
/* Sets the reason of `error` unless the result is SCHEMA_CHECKS. */
enum schema_usefulness schema_usefulness(const struct schema *schema, struct schema_error *error);

struct schema_scratch *schema_scratch_new(void) __attribute__((returns_nonnull));
void schema_scratch_free(struct schema_scratch *scratch); /* accepts NULL */

/* Validates one document with at most `budget` units of work. Sets `error` unless the result is SCHEMA_VALID. */
must_check enum schema_result schema_validate(const struct schema *schema, struct schema_scratch *scratch,
	struct slice document, uint64_t budget, struct schema_error *error);
/* Returns the units that the last validation or decoding with this scratch used, for a limit on the work of a whole turn. */
uint64_t schema_work_used(const struct schema_scratch *scratch);

/* Returns true for protobuf and Avro, whose documents are binary. */
bool schema_type_decodes(enum schema_type type);
/* Validates a document of such a type, and appends it as JSON if it is valid. It stops early when it has appended more
 * than `bytes_max` bytes; only so many of them are right then. */
must_check enum schema_result schema_decode(const struct schema *schema, struct schema_scratch *scratch,
	struct slice document, uint64_t budget, size_t bytes_max, struct buf *out, struct schema_error *error);

/* Returns true if documents that are valid under `older` stay valid under `newer` (backward compatibility).
 * Otherwise sets `error`; also if the types differ, or if the type's rules cannot prove it. Call it on a worker. */
must_check bool schema_is_compatible(
	const struct schema *older, const struct schema *newer, struct schema_error *error);

/* Appends the serialized FileDescriptorSet of a protobuf schema, whose only file is named `file_name`. Returns false
 * and appends nothing for other types. */
bool schema_descriptor(const struct schema *schema, struct slice file_name, struct buf *out);

/* Appends "PATH: REASON", or only the reason if the path is empty. */
void schema_error_print(const struct schema_error *error, struct buf *out);

#endif

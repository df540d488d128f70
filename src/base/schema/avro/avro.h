/* SPDX-License-Identifier: Apache-2.0 */
/* The compiled form of an Avro schema: a graph of types. A document is one datum, in the binary encoding or as JSON
 * text, which is what the Memphis SDKs send. */
#ifndef THEBES_SCHEMA_AVRO_H
#define THEBES_SCHEMA_AVRO_H

#include "schema_impl.h"
#include "thebes/json_hints.h"

enum avro_kind {
	AVRO_NULL,
	AVRO_BOOLEAN,
	AVRO_INT,
	AVRO_LONG,
	AVRO_FLOAT,
	AVRO_DOUBLE,
	AVRO_BYTES,
	AVRO_STRING,
	AVRO_ARRAY,
	AVRO_MAP,
	AVRO_RECORD, /* this and the next two have names */
	AVRO_ENUM,
	AVRO_FIXED,
	AVRO_UNION,
};

/* The logical types that change what is accepted or compatible. */
enum avro_logical { AVRO_PLAIN, AVRO_DECIMAL, AVRO_INSTANT /* dates and timestamps */, AVRO_TIME_OF_DAY };

/* All pointers in a program are borrowed from its arena or its tape. */
struct avro_field {
	const struct json_value *name;
	const struct json_value *aliases, *default_value; /* or NULL */
	const struct avro_type *type;
	bool is_optional; /* JSON text may omit it: it has a default or may be null */
};

struct avro_type {
	enum avro_kind kind;
	enum avro_logical logical;
	enum json_hint hint; /* the unit of a date or a time */
	struct slice name;   /* the full name; for types without one, the name of the kind */
	const struct json_value *source;
	const struct json_value *aliases;  /* or NULL */
	uint32_t count;                    /* fields, symbols, branches, or the bytes of a fixed */
	uint32_t required_count;           /* fields that are not optional */
	struct json_set names;             /* of the fields or symbols, in their order */
	struct avro_field *fields;         /* records */
	const struct json_value *symbols;  /* enums */
	const struct avro_type **branches; /* unions */
	const struct avro_type *element;   /* arrays and maps */
	bool has_default_symbol;
	int64_t precision, scale; /* decimals */
};

struct avro_schema {
	const struct avro_type *root;
	struct arena arena;
	struct json_tape tape;
	/* The earlier versions whose messages are valid too. */
	struct avro_schema *earlier[SCHEMA_EARLIER_MAX]; /* owned; the latest first */
	size_t earlier_count, offered_count, offered_bytes;
	struct schema_budget earlier_budget; /* for comparing them */
	struct json_set names;               /* of all fields and types; only with earlier versions */
};

static inline bool avro_type_is_named(const struct avro_type *type)
{
	return type->kind >= AVRO_RECORD && type->kind <= AVRO_FIXED;
}
/* A number has the unit that it was written with, or else the one that a later version has added. */
static inline enum json_hint avro_hint_of(const struct avro_type *type, const struct avro_type *wanted /* or NULL */)
{
	return type->hint == HINT_NONE && wanted ? wanted->hint : type->hint;
}
/* For "%.*s". */
#define AVRO_NAME_FMT(type) SLICE_FMT(slice_first((type)->name, 80))
/* Returns the part after the last dot. */
struct slice avro_short_name(struct slice full_name);

void *avro_compile(struct slice text, struct slice message_name, struct schema_error *error);
void avro_free(void *program);
bool avro_is_compatible(const void *older, const void *newer, struct schema_error *error);
/* The same within a budget, and without an error. */
bool avro_can_read(const struct avro_schema *reader, const struct avro_schema *writer, struct schema_budget *budget);
bool avro_may_misread(const void *older, const void *newer);
/* Return the type or branch of `reader` that takes a value of `writer`, which is no union; and the field of the record
 * `writer` that a reader's field takes. NULL: there is none, or a number is promoted. */
const struct avro_type *avro_reading_type(
	const struct avro_type *writer, const struct avro_type *reader, struct schema_budget *budget);
const struct avro_field *avro_written_field(
	const struct avro_type *writer, const struct avro_field *field, struct schema_budget *budget);

bool avro_check_binary(
	const struct avro_type *type, struct slice document, struct schema_budget *budget, struct schema_error *error);
/* Prints a datum that avro_check_binary has accepted, with the field names and defaults of `wanted`, which may be NULL. */
bool avro_print_binary(const struct avro_type *type, const struct avro_type *wanted, struct slice document,
	struct json_printer *printer);
/* Print bytes, a fixed or a string, and a symbol, as `wanted` reads them. It may be NULL. */
bool avro_print_bytes(
	struct json_printer *p, const struct avro_type *type, const struct avro_type *wanted, struct slice bytes);
bool avro_print_symbol(struct json_printer *p, const struct avro_type *wanted, const struct json_value *symbol);
/* Does avro_print_binary for a value that avro_check_json has accepted. */
bool avro_print_json(const struct avro_type *type, const struct avro_type *wanted, const struct json_value *value,
	struct json_printer *p);
bool avro_json_fits(const struct avro_type *type, const struct json_value *value, struct schema_budget *budget);
/* Returns the branch of a union that takes *value, and unwraps that; NULL if there is none. */
const struct avro_type *avro_json_branch(
	const struct avro_type *type, const struct json_value **value, struct schema_budget *budget);
/* The path of the error is relative to `value`. */
bool avro_check_json(const struct avro_type *type, const struct json_value *value, struct schema_budget *budget,
	struct schema_error *error);
/* Checks the value against an earlier version of `program`. A member that the earlier version ignores must be unknown to
 * `program` too: otherwise no field that was added would ever be checked. */
bool avro_check_json_as_earlier(const struct avro_schema *program, const struct avro_schema *earlier,
	const struct json_value *value, struct schema_budget *budget);

#endif

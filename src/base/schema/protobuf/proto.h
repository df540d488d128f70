/* SPDX-License-Identifier: Apache-2.0 */
/* The compiled form of a .proto file: a tree of declarations.
 *
 *   text ──proto_parse──> tree ──proto_link──> names resolved ──proto_check──> program
 *
 * The descriptor, the validator and the compatibility check only read the program. */
#ifndef THEBES_SCHEMA_PROTO_H
#define THEBES_SCHEMA_PROTO_H

#include "schema_impl.h"

#include "thebes/base/varint.h"

enum {
	PROTO_NESTING_MAX = 31, /* of message declarations, as in protoc */
	PROTO_DECLS_MAX = 32768,
	PROTO_NAME_BYTES_MAX = 512, /* of a full name */
	PROTO_DEPTH_MAX = 100,      /* of messages below the top of a document, as in the C++ and Python libraries */
	PROTO_DESCRIPTOR_BYTES_MAX = 1024 * 1024,
	PROTO_NUMBER_MAX = (1 << 29) - 1,
};

/* Directly before a field of proto2, it requires its strings to be UTF-8. Bundles of mixed syntax have it. */
#define PROTO_UTF8_COMMENT "/* thebes: UTF-8 */ "
#define PROTO_WELL_KNOWN_HEAD "syntax = 'proto3'; package google.protobuf;"

enum proto_wire {
	PROTO_WIRE_VARINT,
	PROTO_WIRE_FIXED64,
	PROTO_WIRE_LENGTH,
	PROTO_WIRE_GROUP,
	PROTO_WIRE_GROUP_END,
	PROTO_WIRE_FIXED32,
};

/* Types and labels have the numbers that a descriptor gives them. */
enum proto_type {
	PROTO_TYPE_UNRESOLVED,
	PROTO_TYPE_DOUBLE,
	PROTO_TYPE_FLOAT,
	PROTO_TYPE_INT64,
	PROTO_TYPE_UINT64,
	PROTO_TYPE_INT32,
	PROTO_TYPE_FIXED64,
	PROTO_TYPE_FIXED32,
	PROTO_TYPE_BOOL,
	PROTO_TYPE_STRING,
	PROTO_TYPE_GROUP,
	PROTO_TYPE_MESSAGE,
	PROTO_TYPE_BYTES,
	PROTO_TYPE_UINT32,
	PROTO_TYPE_ENUM,
	PROTO_TYPE_SFIXED32,
	PROTO_TYPE_SFIXED64,
	PROTO_TYPE_SINT32,
	PROTO_TYPE_SINT64,
	PROTO_TYPE_COUNT,
};
enum proto_label { PROTO_OPTIONAL = 1, PROTO_REQUIRED, PROTO_REPEATED };

struct proto_type_info {
	const char *name;
	enum proto_wire wire;
	enum proto_type family; /* types of one family read each other's values */
	uint8_t integer_bits;   /* 0: not an integer */
	bool is_signed;
};
extern const struct proto_type_info proto_types[PROTO_TYPE_COUNT];

static inline bool proto_type_is_packable(enum proto_type type)
{
	return proto_types[type].wire != PROTO_WIRE_LENGTH && proto_types[type].wire != PROTO_WIRE_GROUP;
}

enum proto_kind {
	PROTO_FILE,
	PROTO_PACKAGE, /* only in the table of symbols */
	PROTO_IMPORT,
	PROTO_MESSAGE, /* from here to PROTO_METHOD: the kinds that define a symbol */
	PROTO_FIELD,
	PROTO_EXTENSION,
	PROTO_ONEOF,
	PROTO_ENUM,
	PROTO_ENUM_VALUE,
	PROTO_SERVICE,
	PROTO_METHOD,
	PROTO_RESERVED_RANGE,
	PROTO_RESERVED_NAME,
	PROTO_EXTENSION_RANGE,
	PROTO_OPTION,
	PROTO_IGNORED, /* the definition of a custom option */
};

struct proto_position {
	uint32_t line, column; /* from 1 */
};

struct proto_decl;
struct proto_decls {
	struct proto_decl **items;
	size_t count;
};

struct proto_field {
	enum proto_type type;
	enum proto_label label;
	struct slice type_name, extendee_name; /* as written */
	struct proto_decl *target;             /* the message or enum that the type names, or NULL */
	struct proto_decl *extendee, *oneof;   /* or NULL */
	struct slice json_name, default_text;
	bool has_json_name, has_default, is_proto3_optional, is_map;
};

struct proto_method {
	struct slice names[2]; /* request, response */
	struct proto_decl *types[2];
	bool is_streaming[2], has_body;
};

/* Of messages and enums; sorted by number. */
struct proto_index {
	struct proto_decls members; /* fields and extensions, or enum values */
	struct proto_decls ranges;  /* reserved ranges and extension ranges */
	size_t required_count;
	bool is_map_entry;
};

/* All memory belongs to the arena of the program. */
struct proto_decl {
	enum proto_kind kind;
	bool is_proto3, is_imported;
	bool is_used, contains_used; /* in a bundle */
	struct proto_position position;
	struct slice name, full_name; /* the full name of a file is its package */
	int64_t number;               /* of a field, enum value or option; the start of a range; the index of a oneof */
	struct proto_decl *parent, *first_child, *last_child, *next;
	union {
		struct proto_field field;
		struct proto_method method;
		struct proto_index index;
		int64_t range_last;
		int64_t oneof_number; /* of the first field of the oneof */
		struct {
			bool is_text;
			uint64_t value;
			struct slice text;
		} option;
	};
};

struct proto_program {
	struct arena arena;
	struct proto_decl *file;
	struct proto_decl *imported; /* one file with all imported well-known types, or NULL */
	struct proto_decl *root;     /* the message of the documents */
	struct map symbols;          /* declarations by full name */
	size_t decl_count;
	bool has_required, has_custom_options, can_define_options;
	struct proto_position custom_option_position;
};

struct proto_program *proto_program_new(struct slice text); /* empty; the text only seeds its table */
void proto_program_free(void *compiled);
void *proto_alloc(struct proto_program *program, size_t bytes); /* zeroed */
struct slice proto_copy(struct proto_program *program, struct slice text);
/* Appends a declaration to `parent`, which may be NULL. */
struct proto_decl *proto_decl_add(
	struct proto_program *program, struct proto_decl *parent, enum proto_kind kind, struct proto_position position);
/* Returns the declaration after `decl` in a walk of its file that visits parents first, or NULL. */
struct proto_decl *proto_decl_next(const struct proto_decl *decl);
/* Returns the field or extension of a linked message, or the value of an enum; or NULL. */
const struct proto_decl *proto_field_find(const struct proto_decl *message, int64_t number);
/* Returns the reserved range or extension range that contains the number, or NULL. */
const struct proto_decl *proto_range_find(const struct proto_decl *owner, int64_t number);
/* Sets the error and returns false. */
bool proto_fail(struct schema_error *error, struct proto_position position, const char *format, ...) printf_like(3, 4);

/* Returns the standard option with this name, or NULL if `owner` does not set it. */
const struct proto_decl *proto_option_find(const struct proto_decl *owner, const char *name);

/* Returns the file, or NULL after an error. `text` must belong to the program. */
struct proto_decl *proto_parse(
	struct proto_program *program, struct slice text, bool is_imported, struct schema_error *error);
/* Parses the well-known types that the program's file imports. */
must_check bool proto_imports_load(struct proto_program *program, struct schema_error *error);
/* Returns true for the name of a well-known file, and sets *text to its definitions; NULL: it only allows options. */
bool proto_import_is_well_known(struct slice name, const char **text);
/* Parts of proto_link. */
must_check bool proto_file_define(struct proto_program *program, struct proto_decl *file, struct schema_error *error);
must_check bool proto_field_resolve(struct proto_program *program, struct proto_decl *decl, struct schema_error *error);
struct proto_decl *proto_lookup(
	const struct proto_program *program, struct slice scope, struct slice name, bool is_type_only);
must_check bool proto_link(struct proto_program *program, struct schema_error *error);
must_check bool proto_check(struct proto_program *program, struct schema_error *error);
/* Returns the name without underscores and with a capital letter after each: the default JSON name. */
struct slice proto_camel_case(struct proto_program *program, struct slice name, bool is_first_capital);
/* Appends the bytes as the content of a string literal. */
void proto_bytes_escape(struct slice bytes, struct buf *out);
/* Returns the symbol `scope`.`name`, or NULL. */
struct proto_decl *proto_symbol_find(const struct proto_program *program, struct slice scope, struct slice name);

/* Consumes a field of a valid document. `content` is its value, without tags and length. Returns false if the budget is
 * used up. */
bool proto_take_field(struct slice *rest, struct schema_budget *budget, uint32_t *number, struct slice *content);

/* The functions of struct schema_ops. */
bool proto_keeps_meaning(const void *older, const void *newer);
bool proto_decode(const void *compiled, void *scratch, struct slice document, struct json_printer *printer,
	struct schema_error *error);
void proto_descriptor(const void *compiled, struct slice file_name, struct buf *out);
bool proto_validate(const void *compiled, void *scratch, struct slice document, struct schema_budget *budget,
	struct schema_error *error);
bool proto_is_compatible(const void *older, const void *newer, struct schema_error *error);
enum schema_bundle_result proto_bundle(const struct schema_file *root, struct schema_files *files, struct buf *out);

#endif

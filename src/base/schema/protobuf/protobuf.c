/* SPDX-License-Identifier: Apache-2.0 */
/* The schema type protobuf: the steps of a compilation, and the tree that they share. */
#include <stdio.h>

#include "proto.h"

const struct proto_type_info proto_types[PROTO_TYPE_COUNT] = {
	[PROTO_TYPE_UNRESOLVED] = { "", PROTO_WIRE_LENGTH, PROTO_TYPE_UNRESOLVED, 0, false },
	[PROTO_TYPE_DOUBLE] = { "double", PROTO_WIRE_FIXED64, PROTO_TYPE_DOUBLE, 0, true },
	[PROTO_TYPE_FLOAT] = { "float", PROTO_WIRE_FIXED32, PROTO_TYPE_FLOAT, 0, true },
	[PROTO_TYPE_INT64] = { "int64", PROTO_WIRE_VARINT, PROTO_TYPE_INT64, 64, true },
	[PROTO_TYPE_UINT64] = { "uint64", PROTO_WIRE_VARINT, PROTO_TYPE_INT64, 64, false },
	[PROTO_TYPE_INT32] = { "int32", PROTO_WIRE_VARINT, PROTO_TYPE_INT64, 32, true },
	[PROTO_TYPE_FIXED64] = { "fixed64", PROTO_WIRE_FIXED64, PROTO_TYPE_FIXED64, 64, false },
	[PROTO_TYPE_FIXED32] = { "fixed32", PROTO_WIRE_FIXED32, PROTO_TYPE_FIXED32, 32, false },
	[PROTO_TYPE_BOOL] = { "bool", PROTO_WIRE_VARINT, PROTO_TYPE_INT64, 0, false },
	[PROTO_TYPE_STRING] = { "string", PROTO_WIRE_LENGTH, PROTO_TYPE_STRING, 0, false },
	[PROTO_TYPE_GROUP] = { "group", PROTO_WIRE_GROUP, PROTO_TYPE_GROUP, 0, false },
	[PROTO_TYPE_MESSAGE] = { "message", PROTO_WIRE_LENGTH, PROTO_TYPE_MESSAGE, 0, false },
	[PROTO_TYPE_BYTES] = { "bytes", PROTO_WIRE_LENGTH, PROTO_TYPE_BYTES, 0, false },
	[PROTO_TYPE_UINT32] = { "uint32", PROTO_WIRE_VARINT, PROTO_TYPE_INT64, 32, false },
	[PROTO_TYPE_ENUM] = { "enum", PROTO_WIRE_VARINT, PROTO_TYPE_INT64, 0, true },
	[PROTO_TYPE_SFIXED32] = { "sfixed32", PROTO_WIRE_FIXED32, PROTO_TYPE_FIXED32, 32, true },
	[PROTO_TYPE_SFIXED64] = { "sfixed64", PROTO_WIRE_FIXED64, PROTO_TYPE_FIXED64, 64, true },
	[PROTO_TYPE_SINT32] = { "sint32", PROTO_WIRE_VARINT, PROTO_TYPE_SINT64, 32, true },
	[PROTO_TYPE_SINT64] = { "sint64", PROTO_WIRE_VARINT, PROTO_TYPE_SINT64, 64, true },
};

/* ---- the tree ---- */

void *proto_alloc(struct proto_program *program, size_t bytes)
{
	void *memory = arena_alloc(&program->arena, bytes);
	ASSERT(memory); /* the limits on the text, the declarations and the names bound the arena */
	return memset(memory, 0, bytes);
}

struct slice proto_copy(struct proto_program *program, struct slice text)
{
	uint8_t *copy = proto_alloc(program, text.n + 1);
	if (text.n) memcpy(copy, text.p, text.n);
	return slice_of(copy, text.n);
}

struct proto_decl *proto_decl_add(
	struct proto_program *program, struct proto_decl *parent, enum proto_kind kind, struct proto_position position)
{
	struct proto_decl *decl = proto_alloc(program, sizeof *decl);
	program->decl_count++;
	decl->kind = kind;
	decl->position = position;
	decl->parent = parent;
	if (!parent) return decl;
	decl->is_proto3 = parent->is_proto3;
	decl->is_imported = parent->is_imported;
	*(parent->last_child ? &parent->last_child->next : &parent->first_child) = decl;
	parent->last_child = decl;
	return decl;
}

struct proto_decl *proto_decl_next(const struct proto_decl *decl)
{
	if (decl->first_child) return decl->first_child;
	while (decl && !decl->next) decl = decl->parent;
	return decl ? decl->next : NULL;
}

/* Returns the last declaration whose number is at most `number`, or NULL. */
static const struct proto_decl *proto_decls_floor(const struct proto_decls *sorted, int64_t number)
{
	size_t low = 0, high = sorted->count;
	while (low < high) {
		size_t middle = (low + high) / 2;
		if (sorted->items[middle]->number <= number)
			low = middle + 1;
		else
			high = middle;
	}
	return low ? sorted->items[low - 1] : NULL;
}

const struct proto_decl *proto_field_find(const struct proto_decl *message, int64_t number)
{
	const struct proto_decls *fields = &message->index.members;
	size_t usual = (size_t)number - 1; /* most messages number their fields 1, 2, 3 */
	if (usual < fields->count && fields->items[usual]->number == number) return fields->items[usual];
	const struct proto_decl *field = proto_decls_floor(fields, number);
	return field && field->number == number ? field : NULL;
}

const struct proto_decl *proto_range_find(const struct proto_decl *owner, int64_t number)
{
	const struct proto_decl *range = proto_decls_floor(&owner->index.ranges, number);
	return range && number <= range->range_last ? range : NULL;
}

struct slice proto_camel_case(struct proto_program *program, struct slice name, bool is_first_capital)
{
	uint8_t *text = proto_alloc(program, name.n + 1);
	size_t n = 0;
	bool is_capital = is_first_capital;
	for (size_t i = 0; i < name.n; i++) {
		uint8_t c = name.p[i];
		if (c != '_') text[n++] = is_capital && c >= 'a' && c <= 'z' ? (uint8_t)(c - 'a' + 'A') : c;
		is_capital = c == '_';
	}
	return slice_of(text, n);
}

bool proto_fail(struct schema_error *error, struct proto_position position, const char *format, ...)
{
	(void)snprintf(error->path, sizeof error->path, "line %u, column %u", position.line, position.column);
	va_list arguments;
	va_start(arguments, format);
	schema_error_vset(error, format, arguments);
	va_end(arguments);
	return false;
}

/* ---- the type ---- */

/* Only top-level messages can be selected, because the Memphis SDKs find no others. */
static bool proto_root_select(struct proto_program *program, struct slice name, struct schema_error *error)
{
	for (struct proto_decl *decl = program->file->first_child; decl; decl = decl->next) {
		if (decl->kind != PROTO_MESSAGE) continue;
		if (name.n > 0 && !slice_eq(name, decl->name) && !slice_eq(name, decl->full_name)) continue;
		program->root = decl;
		return true;
	}
	if (name.n == 0) return schema_error_set(error, "the file defines no message");
	return schema_error_set(error, "the file defines no top-level message \"%.*s\"", SLICE_FMT(name));
}

/* A descriptor repeats full names, so it can be many times larger than the text. It is sent to each SDK client. */
static bool proto_descriptor_check(const struct proto_program *program, struct schema_error *error)
{
	struct buf descriptor = { 0 };
	proto_descriptor(program, SLICE_NULL, &descriptor);
	size_t bytes = descriptor.n;
	buf_deinit(&descriptor);
	return bytes <= PROTO_DESCRIPTOR_BYTES_MAX ||
	       schema_error_set(
		       error, "the descriptor has %zu bytes; the limit is %d", bytes, PROTO_DESCRIPTOR_BYTES_MAX);
}

static struct slice proto_symbol_key(const void *item) { return ((const struct proto_decl *)item)->full_name; }

void proto_program_free(void *compiled)
{
	struct proto_program *program = compiled;
	map_deinit(&program->symbols);
	arena_deinit(&program->arena);
	mem_free(program);
}

struct proto_program *proto_program_new(struct slice text)
{
	struct proto_program *program = NEW(struct proto_program);
	arena_init(&program->arena, 0);
	/* The seed changes with every name in the text, so an author cannot choose names that collide. */
	map_init(&program->symbols, hash_bytes(text.p, text.n, 0), proto_symbol_key);
	return program;
}

static void *proto_compile(struct slice text, struct slice message_name, struct schema_error *error)
{
	struct proto_program *program = proto_program_new(text);
	program->file = proto_parse(program, proto_copy(program, text), false, error);
	if (program->file && proto_imports_load(program, error) && proto_link(program, error) &&
		proto_check(program, error) && proto_root_select(program, message_name, error) &&
		proto_descriptor_check(program, error))
		return program;
	proto_program_free(program);
	return NULL;
}

static enum schema_usefulness proto_usefulness(const void *compiled, struct schema_error *error)
{
	const struct proto_decl *root = ((const struct proto_program *)compiled)->root;
	if (root->index.members.count > 0) return SCHEMA_CHECKS;
	schema_error_set(error, "the message %.*s has no fields, so it accepts any protobuf message",
		SLICE_FMT(slice_first(root->name, 100)));
	return SCHEMA_CHECKS_NOTHING;
}

static void *proto_scratch_new(void) { return NEW(struct buf); }

static void proto_scratch_free(void *scratch)
{
	buf_deinit(scratch);
	mem_free(scratch);
}

const struct schema_ops schema_protobuf_ops = {
	.compile = proto_compile,
	.free = proto_program_free,
	.scratch_new = proto_scratch_new,
	.scratch_free = proto_scratch_free,
	.validate = proto_validate,
	.decode = proto_decode,
	.keeps_meaning = proto_keeps_meaning,
	.is_compatible = proto_is_compatible,
	.descriptor = proto_descriptor,
	.usefulness = proto_usefulness,
	.bundle = proto_bundle,
};

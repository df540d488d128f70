/* SPDX-License-Identifier: Apache-2.0 */
/* Writes a FileDescriptorSet. For a file without imports it has the same bytes as that of protoc.
 *
 * The Memphis SDKs cannot load a file that depends on another one. So the imported well-known types become part of the
 * file, inside a last message `google` with a nested message `protobuf`. This does not change the wire format.
 *
 * The literal numbers are the field numbers of google/protobuf/descriptor.proto, in ascending order. */
#include "proto.h"

struct proto_writer {
	struct buf *out;      /* borrowed */
	struct slice package; /* of the file */
};

typedef void proto_write_fn(struct proto_writer *writer, const struct proto_decl *decl);

/* ---- the wire format ---- */

static void proto_put_varint(struct proto_writer *writer, uint64_t value) { uvarint_append(writer->out, value); }

static void proto_put_number(struct proto_writer *writer, int64_t number, int64_t value)
{
	proto_put_varint(writer, (uint64_t)number << 3 | PROTO_WIRE_VARINT);
	proto_put_varint(writer, (uint64_t)value);
}

/* Begins a length-delimited field and returns the offset of its content, for proto_put_end. */
static size_t proto_put_begin(struct proto_writer *writer, int64_t number)
{
	proto_put_varint(writer, (uint64_t)number << 3 | PROTO_WIRE_LENGTH);
	return writer->out->n;
}

/* Inserts the length in front of the content. */
static void proto_put_end(struct proto_writer *writer, size_t start)
{
	struct buf *out = writer->out;
	uint8_t prefix[10];
	size_t length = out->n - start, prefix_length = uvarint_put(prefix, length);
	buf_append(out, prefix, prefix_length);
	memmove(out->p + start + prefix_length, out->p + start, length);
	memcpy(out->p + start, prefix, prefix_length);
}

static void proto_put_text(struct proto_writer *writer, int64_t number, struct slice text)
{
	proto_put_begin(writer, number);
	proto_put_varint(writer, text.n);
	buf_append_slice(writer->out, text);
}

/* ---- parts of declarations ---- */

static void proto_put_reference(struct proto_writer *writer, int number, const struct proto_decl *type)
{
	size_t start = proto_put_begin(writer, number);
	if (type->is_imported && writer->package.n) buf_printf(writer->out, ".%.*s", SLICE_FMT(writer->package));
	buf_printf(writer->out, ".%.*s", SLICE_FMT(type->full_name));
	proto_put_end(writer, start);
}

static void proto_put_children(struct proto_writer *writer, int number, const struct proto_decl *parent,
	enum proto_kind kind, proto_write_fn *write_child)
{
	for (const struct proto_decl *child = parent->first_child; child; child = child->next) {
		if (child->kind != kind) continue;
		size_t start = proto_put_begin(writer, number);
		write_child(writer, child);
		proto_put_end(writer, start);
	}
}

/* Returns the option with the lowest number above `number`, or NULL. */
static const struct proto_decl *proto_option_after(const struct proto_decl *owner, int64_t number)
{
	const struct proto_decl *next = NULL;
	for (const struct proto_decl *child = owner->first_child; child; child = child->next)
		if (child->kind == PROTO_OPTION && child->number > number && (!next || child->number < next->number))
			next = child;
	return next;
}

static void proto_put_options(struct proto_writer *writer, int number, const struct proto_decl *owner)
{
	const struct proto_decl *option = proto_option_after(owner, 0);
	bool is_map_entry = owner->kind == PROTO_MESSAGE && owner->index.is_map_entry;
	bool has_body = owner->kind == PROTO_METHOD && owner->method.has_body;
	if (!option && !is_map_entry && !has_body) return;
	size_t start = proto_put_begin(writer, number);
	for (; option; option = proto_option_after(owner, option->number)) {
		if (option->option.is_text)
			proto_put_text(writer, option->number, option->option.text);
		else
			proto_put_number(writer, option->number, (int64_t)option->option.value);
	}
	if (is_map_entry) proto_put_number(writer, 7, true);
	proto_put_end(writer, start);
}

/* ---- declarations ---- */

static void proto_write_field(struct proto_writer *writer, const struct proto_decl *decl)
{
	const struct proto_field *field = &decl->field;
	proto_put_text(writer, 1, decl->name);
	if (field->extendee) proto_put_reference(writer, 2, field->extendee);
	proto_put_number(writer, 3, decl->number);
	proto_put_number(writer, 4, field->label);
	proto_put_number(writer, 5, field->type);
	if (field->target) proto_put_reference(writer, 6, field->target);
	if (field->has_default) proto_put_text(writer, 7, field->default_text);
	proto_put_options(writer, 8, decl);
	if (field->oneof) proto_put_number(writer, 9, field->oneof->number);
	proto_put_text(writer, 10, field->json_name);
	if (field->is_proto3_optional) proto_put_number(writer, 17, true);
}

/* The end is exclusive in messages and inclusive in enums. */
static void proto_write_range(struct proto_writer *writer, const struct proto_decl *range)
{
	proto_put_number(writer, 1, range->number);
	proto_put_number(writer, 2, range->range_last + (range->parent->kind == PROTO_MESSAGE));
}

static void proto_write_reserved_name(struct proto_writer *writer, const struct proto_decl *reserved)
{
	buf_append_slice(writer->out, reserved->name);
}

static void proto_write_oneof(struct proto_writer *writer, const struct proto_decl *oneof)
{
	proto_put_text(writer, 1, oneof->name);
}

static void proto_write_enum_value(struct proto_writer *writer, const struct proto_decl *value)
{
	proto_put_text(writer, 1, value->name);
	proto_put_number(writer, 2, value->number);
	proto_put_options(writer, 3, value);
}

static void proto_write_enum(struct proto_writer *writer, const struct proto_decl *decl)
{
	proto_put_text(writer, 1, decl->name);
	proto_put_children(writer, 2, decl, PROTO_ENUM_VALUE, proto_write_enum_value);
	proto_put_options(writer, 3, decl);
	proto_put_children(writer, 4, decl, PROTO_RESERVED_RANGE, proto_write_range);
	proto_put_children(writer, 5, decl, PROTO_RESERVED_NAME, proto_write_reserved_name);
}

static void proto_write_message(struct proto_writer *writer, const struct proto_decl *message)
{
	proto_put_text(writer, 1, message->name);
	proto_put_children(writer, 2, message, PROTO_FIELD, proto_write_field);
	proto_put_children(writer, 3, message, PROTO_MESSAGE, proto_write_message);
	proto_put_children(writer, 4, message, PROTO_ENUM, proto_write_enum);
	proto_put_children(writer, 5, message, PROTO_EXTENSION_RANGE, proto_write_range);
	proto_put_children(writer, 6, message, PROTO_EXTENSION, proto_write_field);
	proto_put_options(writer, 7, message);
	proto_put_children(writer, 8, message, PROTO_ONEOF, proto_write_oneof);
	proto_put_children(writer, 9, message, PROTO_RESERVED_RANGE, proto_write_range);
	proto_put_children(writer, 10, message, PROTO_RESERVED_NAME, proto_write_reserved_name);
}

static void proto_write_method(struct proto_writer *writer, const struct proto_decl *decl)
{
	proto_put_text(writer, 1, decl->name);
	proto_put_reference(writer, 2, decl->method.types[0]);
	proto_put_reference(writer, 3, decl->method.types[1]);
	proto_put_options(writer, 4, decl);
	if (decl->method.is_streaming[0]) proto_put_number(writer, 5, true);
	if (decl->method.is_streaming[1]) proto_put_number(writer, 6, true);
}

static void proto_write_service(struct proto_writer *writer, const struct proto_decl *service)
{
	proto_put_text(writer, 1, service->name);
	proto_put_children(writer, 2, service, PROTO_METHOD, proto_write_method);
	proto_put_options(writer, 3, service);
}

static void proto_put_imported(struct proto_writer *writer, int number, const struct proto_decl *imported)
{
	size_t outer = proto_put_begin(writer, number);
	proto_put_text(writer, 1, SLICE("google"));
	size_t inner = proto_put_begin(writer, 3);
	proto_put_text(writer, 1, SLICE("protobuf"));
	proto_put_children(writer, 3, imported, PROTO_MESSAGE, proto_write_message);
	proto_put_children(writer, 4, imported, PROTO_ENUM, proto_write_enum);
	proto_put_end(writer, inner);
	proto_put_end(writer, outer);
}

void proto_descriptor(const void *compiled, struct slice file_name, struct buf *out)
{
	const struct proto_program *program = compiled;
	const struct proto_decl *file = program->file;
	struct proto_writer writer = { .out = out, .package = file->full_name };
	size_t start = proto_put_begin(&writer, 1);
	proto_put_text(&writer, 1, file_name);
	if (file->full_name.n) proto_put_text(&writer, 2, file->full_name);
	proto_put_children(&writer, 4, file, PROTO_MESSAGE, proto_write_message);
	if (program->imported) proto_put_imported(&writer, 4, program->imported);
	proto_put_children(&writer, 5, file, PROTO_ENUM, proto_write_enum);
	proto_put_children(&writer, 6, file, PROTO_SERVICE, proto_write_service);
	proto_put_children(&writer, 7, file, PROTO_EXTENSION, proto_write_field);
	proto_put_options(&writer, 8, file);
	if (file->is_proto3) proto_put_text(&writer, 12, SLICE("proto3"));
	proto_put_end(&writer, start);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Prints the used declarations of several files as one file with the same wire format.
 *
 * A file has one package. Other packages become nested messages, as in proto_descriptor.c: in package `shop`,
 * google.type.Money becomes shop.google.type.Money. A file also has one syntax, which is proto2 if any declaration has
 * it. Then the fields of proto3 state what was their default: packed numbers, and strings in UTF-8. */
#include "proto_bundle.h"

struct proto_printer {
	const struct proto_bundle *bundle; /* borrowed */
	struct slice package;              /* of the root */
	struct buf *out;                   /* borrowed */
	int depth;
};

static void print_members(struct proto_printer *p, const struct proto_decl *scope);

static bool proto_printer_is_full(const struct proto_printer *p) { return p->out->n > SCHEMA_TEXT_BYTES_MAX; }

static void print_indent(struct proto_printer *p) { buf_printf(p->out, "%*s", 2 * p->depth, ""); }

static void print_block_begin(struct proto_printer *p, const char *keyword, struct slice name)
{
	print_indent(p);
	buf_printf(p->out, "%s %.*s {\n", keyword, SLICE_FMT(name));
	p->depth++;
}

static void print_block_end(struct proto_printer *p)
{
	p->depth--;
	print_indent(p);
	buf_append_str(p->out, "}\n");
}

static void print_string(struct buf *out, struct slice text)
{
	buf_append_byte(out, '"');
	proto_bytes_escape(text, out);
	buf_append_byte(out, '"');
}

/* ---- names ---- */

static struct slice first_word(struct slice name)
{
	ptrdiff_t dot = slice_find(name, '.');
	return dot < 0 ? name : slice_first(name, (size_t)dot);
}

/* Appends the name of the top-level message that holds another package: its first word, unless that name is taken. */
static void holder_name(const struct proto_printer *p, struct slice package, struct buf *out)
{
	size_t start = out->n;
	buf_append_slice(out, package.n ? first_word(package) : SLICE("no_package_"));
	for (;; buf_append_byte(out, '_')) {
		const struct proto_decl *taken =
			proto_symbol_find(p->bundle->program, p->package, slice_from(buf_slice(out), start));
		if (!taken || taken->kind == PROTO_PACKAGE) return;
	}
}

static void print_reference(struct proto_printer *p, const struct proto_decl *type)
{
	const struct proto_decl *file = type;
	struct slice name = type->full_name;
	while (file->parent) file = file->parent;
	buf_append_byte(p->out, '.');
	if (!slice_eq(file->full_name, p->package)) {
		if (p->package.n) buf_printf(p->out, "%.*s.", SLICE_FMT(p->package));
		holder_name(p, file->full_name, p->out);
		if (file->full_name.n)
			name = slice_from(name, first_word(name).n);
		else
			buf_append_byte(p->out, '.');
	}
	buf_append_slice(p->out, name);
}

/* ---- fields ---- */

static void print_type(struct proto_printer *p, const struct proto_field *field)
{
	if (field->target)
		print_reference(p, field->target);
	else
		buf_append_str(p->out, proto_types[field->type].name);
}

static void print_field_options(struct proto_printer *p, const struct proto_decl *decl)
{
	const struct proto_field *field = &decl->field;
	const struct proto_decl *packed = proto_option_find(decl, "packed");
	struct buf list = { 0 };
	if (packed)
		buf_printf(&list, ", packed = %s", packed->option.value ? "true" : "false");
	else if (decl->is_proto3 && !p->bundle->is_proto3 && field->label == PROTO_REPEATED &&
		 proto_type_is_packable(field->type))
		buf_append_str(&list, ", packed = true");
	if (field->has_default) {
		const char *quote = field->type == PROTO_TYPE_BYTES ? "\"" : "";
		buf_append_str(&list, ", default = ");
		if (field->type == PROTO_TYPE_STRING)
			print_string(&list, field->default_text);
		else
			buf_printf(&list, "%s%.*s%s", quote, SLICE_FMT(field->default_text), quote);
	}
	if (field->has_json_name) {
		buf_append_str(&list, ", json_name = ");
		print_string(&list, field->json_name);
	}
	if (list.n) buf_printf(p->out, " [%.*s]", SLICE_FMT(slice_from(buf_slice(&list), 2)));
	buf_deinit(&list);
}

static const struct proto_decl *field_declared_oneof(const struct proto_decl *decl)
{
	return decl->kind == PROTO_FIELD && !decl->field.is_proto3_optional ? decl->field.oneof : NULL;
}

static const char *field_label(const struct proto_printer *p, const struct proto_decl *decl)
{
	const struct proto_field *field = &decl->field;
	if (field->is_map || field_declared_oneof(decl)) return "";
	if (field->label != PROTO_OPTIONAL) return field->label == PROTO_REQUIRED ? "required " : "repeated ";
	return field->is_proto3_optional || !p->bundle->is_proto3 ? "optional " : "";
}

static void print_field(struct proto_printer *p, const struct proto_decl *decl)
{
	const struct proto_field *field = &decl->field;
	bool is_group = field->type == PROTO_TYPE_GROUP;
	print_indent(p);
	if (decl->is_proto3 && !p->bundle->is_proto3 && (field->type == PROTO_TYPE_STRING || field->is_map))
		buf_append_str(p->out, PROTO_UTF8_COMMENT);
	buf_append_str(p->out, field_label(p, decl));
	if (field->is_map) {
		buf_append_str(p->out, "map<");
		print_type(p, &field->target->first_child->field);
		buf_append_str(p->out, ", ");
		print_type(p, &field->target->first_child->next->field);
		buf_append_byte(p->out, '>');
	} else if (is_group) {
		buf_append_str(p->out, "group");
	} else {
		print_type(p, field);
	}
	buf_printf(p->out, " %.*s = %lld", SLICE_FMT(is_group ? field->target->name : decl->name),
		(long long)decl->number);
	print_field_options(p, decl);
	buf_append_str(p->out, is_group ? " {\n" : ";\n");
	if (!is_group) return;
	p->depth++;
	print_members(p, field->target);
	print_block_end(p);
}

/* ---- declarations ---- */

static void print_member(struct proto_printer *p, const struct proto_decl *decl)
{
	switch (decl->kind) {
	case PROTO_MESSAGE:
	case PROTO_ENUM:
		if ((!decl->is_used && !decl->contains_used) || decl->index.is_map_entry) return;
		print_block_begin(p, decl->kind == PROTO_ENUM ? "enum" : "message", decl->name);
		print_members(p, decl);
		print_block_end(p);
		return;
	case PROTO_EXTENSION:
		if (!decl->is_used) return;
		print_indent(p);
		buf_append_str(p->out, "extend ");
		print_reference(p, decl->field.extendee);
		buf_append_str(p->out, " {\n");
		p->depth++;
		print_field(p, decl);
		print_block_end(p);
		return;
	default: break;
	}
	if (!decl->parent->is_used || decl->kind == PROTO_ONEOF) return;
	if (decl->kind == PROTO_FIELD) {
		print_field(p, decl);
		return;
	}
	if (decl->kind == PROTO_OPTION && !(slice_eq(decl->name, SLICE("allow_alias")) && decl->option.value)) return;
	print_indent(p);
	if (decl->kind == PROTO_OPTION) {
		buf_append_str(p->out, "option allow_alias = true");
	} else if (decl->kind == PROTO_ENUM_VALUE) {
		buf_printf(p->out, "%.*s = %lld", SLICE_FMT(decl->name), (long long)decl->number);
	} else if (decl->kind == PROTO_RESERVED_NAME) {
		buf_append_str(p->out, "reserved ");
		print_string(p->out, decl->name);
	} else {
		buf_printf(p->out, "%s %lld", decl->kind == PROTO_RESERVED_RANGE ? "reserved" : "extensions",
			(long long)decl->number);
		if (decl->range_last != decl->number) buf_printf(p->out, " to %lld", (long long)decl->range_last);
	}
	buf_append_str(p->out, ";\n");
}

/* The fields of a oneof are adjacent, and the message of a group follows its field. */
static void print_members(struct proto_printer *p, const struct proto_decl *scope)
{
	const struct proto_decl *open_oneof = NULL;
	for (const struct proto_decl *decl = scope->first_child; decl && !proto_printer_is_full(p); decl = decl->next) {
		const struct proto_decl *oneof = decl->is_used ? field_declared_oneof(decl) : NULL;
		if (open_oneof && oneof != open_oneof) print_block_end(p);
		if (oneof && oneof != open_oneof) print_block_begin(p, "oneof", oneof->name);
		open_oneof = oneof;
		print_member(p, decl);
		bool is_field = decl->kind == PROTO_FIELD || decl->kind == PROTO_EXTENSION;
		if (is_field && decl->is_used && decl->field.type == PROTO_TYPE_GROUP) decl = decl->field.target;
	}
	if (open_oneof) print_block_end(p);
}

/* ---- packages ---- */

static void print_files(struct proto_printer *p, struct slice package)
{
	for (size_t i = 0; i < p->bundle->source_count; i++)
		if (slice_eq(p->bundle->sources[i].tree->full_name, package))
			print_members(p, p->bundle->sources[i].tree);
}

/* Returns the package directly inside `outer` that leads to this file; NULL if there is none, or nothing to print. */
static struct slice inner_package(const struct proto_printer *p, size_t source, struct slice outer)
{
	const struct proto_decl *file = p->bundle->sources[source].tree;
	struct slice package = file->full_name;
	if (!file->contains_used || slice_eq(package, p->package) || package.n <= outer.n) return SLICE_NULL;
	if (outer.n == 0) return first_word(package);
	if (!slice_has_prefix(package, outer) || package.p[outer.n] != '.') return SLICE_NULL;
	return slice_first(package, outer.n + 1 + first_word(slice_from(package, outer.n + 1)).n);
}

/* The length of a full name bounds the recursion. */
static void print_packages(struct proto_printer *p, struct slice outer)
{
	struct buf name = { 0 };
	for (size_t i = 0; i < p->bundle->source_count && !proto_printer_is_full(p); i++) {
		struct slice package = inner_package(p, i, outer);
		size_t first = 0;
		while (package.n && !slice_eq(inner_package(p, first, outer), package)) first++;
		if (package.n == 0 || first < i) continue;
		buf_clear(&name);
		if (outer.n)
			buf_append_slice(&name, slice_from(package, outer.n + 1));
		else
			holder_name(p, package, &name);
		print_block_begin(p, "message", buf_slice(&name));
		if (!slice_eq(package, p->package)) print_files(p, package);
		print_packages(p, package);
		print_block_end(p);
	}
	buf_deinit(&name);
}

static void print_files_without_package(struct proto_printer *p)
{
	struct buf name = { 0 };
	bool is_needed = false;
	for (size_t i = 0; i < p->bundle->source_count; i++)
		is_needed |= p->bundle->sources[i].tree->contains_used && p->bundle->sources[i].tree->full_name.n == 0;
	if (!is_needed || p->package.n == 0) return;
	holder_name(p, SLICE_NULL, &name);
	print_block_begin(p, "message", buf_slice(&name));
	print_files(p, SLICE_NULL);
	print_block_end(p);
	buf_deinit(&name);
}

void proto_bundle_print(const struct proto_bundle *bundle, struct buf *out)
{
	struct proto_printer p = { .bundle = bundle, .package = bundle->sources[0].tree->full_name, .out = out };
	for (size_t i = 1; i < bundle->source_count; i++) {
		if (!bundle->sources[i].tree->contains_used) continue;
		buf_append_str(out, "// with types of ");
		print_string(out, bundle->sources[i].import_name);
		buf_append_byte(out, '\n');
	}
	buf_printf(out, "syntax = \"%s\";\n", bundle->is_proto3 ? "proto3" : "proto2");
	if (p.package.n) buf_printf(out, "package %.*s;\n", SLICE_FMT(p.package));
	print_files(&p, p.package);
	print_packages(&p, SLICE_NULL);
	print_files_without_package(&p);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Loads the files that a .proto file imports, and marks the declarations that its messages use. Only these are resolved
 * and checked: most imports define options or services, which do not change what a valid message is. */
#include "proto_bundle.h"

#include <stdlib.h>

struct proto_bundler {
	struct proto_bundle bundle;
	struct schema_files *files;         /* borrowed */
	struct buf *message;                /* borrowed */
	ARRAY(struct proto_decl *) pending; /* used messages whose fields are not resolved yet */
	struct schema_error error;
	bool is_missing;
};

static struct slice source_path(const struct proto_source *source)
{
	return source->file ? source->file->path : source->import_name;
}

/* Reports bundler->error as one of the file that contains the declaration. Returns false. */
static bool bundler_fail_in(struct proto_bundler *bundler, const struct proto_decl *decl)
{
	while (decl->parent) decl = decl->parent;
	buf_printf(bundler->message, "%.*s: ", SLICE_FMT(source_path(&bundler->bundle.sources[decl->number])));
	schema_error_print(&bundler->error, bundler->message);
	return false;
}

/* ---- files ---- */

static bool bundler_add(struct proto_bundler *bundler, struct proto_source source, struct slice text)
{
	struct proto_bundle *bundle = &bundler->bundle;
	bundle->bytes += text.n;
	if (bundle->source_count == SCHEMA_BUNDLE_FILES_MAX || bundle->bytes > SCHEMA_BUNDLE_BYTES_MAX)
		return schema_bundle_fail_size(bundler->message);
	bundle->program->decl_count = 0; /* the limit is that of one file */
	source.tree = proto_parse(
		bundle->program, proto_copy(bundle->program, text), bundle->source_count > 0, &bundler->error);
	if (!source.tree) {
		buf_printf(bundler->message, "%.*s: ", SLICE_FMT(source_path(&source)));
		schema_error_print(&bundler->error, bundler->message);
		return false;
	}
	source.tree->number = (int64_t)bundle->source_count;
	bundle->sources[bundle->source_count++] = source;
	return true;
}

/* A copy of a file, as in a folder of third-party files, counts as the same file. */
static bool bundler_has(const struct proto_bundle *bundle, const struct schema_file *file, struct slice import_name)
{
	for (const struct proto_source *s = bundle->sources; s < bundle->sources + bundle->source_count; s++)
		if (file ? s->file && (s->file == file || slice_eq(s->file->text, file->text))
			 : !s->file && slice_eq(s->import_name, import_name))
			return true;
	return false;
}

/* The types of descriptor.proto are not built in, so that file is read if it is there. */
static bool bundler_import(
	struct proto_bundler *bundler, const struct proto_source *from, const struct proto_decl *import)
{
	const char *built_in = NULL;
	bool is_well_known = proto_import_is_well_known(import->name, &built_in);
	const struct schema_file *file =
		built_in || !from->file ? NULL : bundler->files->open(bundler->files, from->file, import->name);
	if (!file && !is_well_known) {
		bundler->is_missing = true;
		(void)proto_fail(&bundler->error, import->position, "the imported file \"%.*s\" is not found",
			SLICE_FMT(slice_first(import->name, 200)));
		return bundler_fail_in(bundler, import);
	}
	if ((!file && !built_in) || bundler_has(&bundler->bundle, file, import->name)) return true;
	struct buf text = { 0 };
	if (!file) buf_printf(&text, PROTO_WELL_KNOWN_HEAD "%s", built_in);
	bool is_added = bundler_add(bundler, (struct proto_source) { .file = file, .import_name = import->name },
		file ? file->text : buf_slice(&text));
	buf_deinit(&text);
	return is_added;
}

static bool bundler_load_imports(struct proto_bundler *bundler)
{
	const struct proto_bundle *bundle = &bundler->bundle;
	for (size_t i = 0; i < bundle->source_count; i++)
		for (const struct proto_decl *decl = bundle->sources[i].tree->first_child; decl; decl = decl->next)
			if (decl->kind == PROTO_IMPORT && !bundler_import(bundler, &bundle->sources[i], decl))
				return false;
	return true;
}

/* ---- used declarations ---- */

static void bundler_use(struct proto_bundler *bundler, struct proto_decl *decl)
{
	if (decl->is_used) return;
	decl->is_used = true;
	if (!decl->is_proto3) bundler->bundle.is_proto3 = false;
	if (decl->kind == PROTO_MESSAGE) array_push(&bundler->pending, decl);
	for (struct proto_decl *outer = decl->parent; outer; outer = outer->parent) outer->contains_used = true;
}

static bool bundler_use_field(struct proto_bundler *bundler, struct proto_decl *field)
{
	if (!proto_field_resolve(bundler->bundle.program, field, &bundler->error))
		return bundler_fail_in(bundler, field);
	bundler_use(bundler, field);
	if (field->field.target) bundler_use(bundler, field->field.target);
	return true;
}

static bool bundler_use_pending(struct proto_bundler *bundler)
{
	while (bundler->pending.count) {
		struct proto_decl *message = bundler->pending.items[--bundler->pending.count];
		for (struct proto_decl *child = message->first_child; child; child = child->next)
			if (child->kind == PROTO_FIELD && !bundler_use_field(bundler, child)) return false;
	}
	return true;
}

/* The extensions of a used message are used, in whatever file they are. Their types may have extensions in turn. */
static bool bundler_use_extensions(struct proto_bundler *bundler)
{
	enum { ROUNDS_MAX = 100 };
	const struct proto_bundle *bundle = &bundler->bundle;
	for (int round = 0; bundler->pending.count; round++) {
		if (round == ROUNDS_MAX) {
			buf_printf(bundler->message, "extensions are nested more than %d deep", ROUNDS_MAX);
			return false;
		}
		if (!bundler_use_pending(bundler)) return false;
		for (size_t i = 0; i < bundle->source_count; i++)
			for (struct proto_decl *decl = bundle->sources[i].tree; decl; decl = proto_decl_next(decl)) {
				if (decl->kind != PROTO_EXTENSION || decl->is_used) continue;
				const struct proto_decl *extendee = proto_lookup(
					bundle->program, decl->parent->full_name, decl->field.extendee_name, false);
				if (extendee && extendee->is_used && !bundler_use_field(bundler, decl)) return false;
			}
	}
	return true;
}

static bool bundler_link(struct proto_bundler *bundler)
{
	struct proto_bundle *bundle = &bundler->bundle;
	bool has_message = false;
	for (size_t i = bundle->source_count; i-- > 0;)
		if (!proto_file_define(bundle->program, bundle->sources[i].tree, &bundler->error))
			return bundler_fail_in(bundler, bundle->sources[i].tree);
	bundle->is_proto3 = true;
	for (struct proto_decl *decl = bundle->sources[0].tree; decl; decl = proto_decl_next(decl)) {
		if (decl->kind == PROTO_MESSAGE || decl->kind == PROTO_ENUM) bundler_use(bundler, decl);
		has_message = has_message || decl->kind == PROTO_MESSAGE;
	}
	if (has_message) return bundler_use_extensions(bundler);
	schema_error_set(&bundler->error, "the file defines no message");
	return bundler_fail_in(bundler, bundle->sources[0].tree);
}

/* ---- the result ---- */

/* The user has never seen the printed text, so an error quotes the line instead of naming its number. */
static bool bundler_check(struct proto_bundler *bundler, struct slice text)
{
	struct schema *schema = schema_compile(SCHEMA_PROTOBUF, text, SLICE_NULL, &bundler->error);
	bool is_valid = schema != NULL;
	schema_free(schema);
	if (is_valid) return true;
	buf_append_str(bundler->message, "the schema is invalid with its imports: ");
	if (slice_has_prefix(slice_of_str(bundler->error.path), SLICE("line "))) {
		for (size_t line = strtoul(bundler->error.path + strlen("line "), NULL, 10); line > 1; line--)
			text = slice_from(text, (size_t)(slice_find(text, '\n') + 1));
		while (text.n && text.p[0] == ' ') text = slice_from(text, 1);
		buf_printf(bundler->message, "`%.*s`: ", SLICE_FMT(slice_first(text, (size_t)slice_find(text, '\n'))));
	}
	buf_append_str(bundler->message, bundler->error.reason);
	return false;
}

static bool bundle_has_other_file(const struct proto_bundle *bundle)
{
	for (size_t i = 1; i < bundle->source_count; i++)
		if (bundle->sources[i].file) return true;
	return false;
}

static enum schema_bundle_result bundler_run(struct proto_bundler *bundler, const struct schema_file *root)
{
	struct buf text = { 0 };
	if (!bundler_add(bundler, (struct proto_source) { .file = root }, root->text)) return SCHEMA_BUNDLE_SINGLE;
	if (!bundler_load_imports(bundler)) return bundler->is_missing ? SCHEMA_BUNDLE_MISSING : SCHEMA_BUNDLE_INVALID;
	if (!bundle_has_other_file(&bundler->bundle)) return SCHEMA_BUNDLE_SINGLE;
	if (!bundler_link(bundler)) return SCHEMA_BUNDLE_INVALID;
	proto_bundle_print(&bundler->bundle, &text);
	bool is_done = text.n > SCHEMA_TEXT_BYTES_MAX ? schema_bundle_fail_result_size(bundler->message)
						      : bundler_check(bundler, buf_slice(&text));
	if (is_done) buf_append_slice(bundler->message, buf_slice(&text));
	buf_deinit(&text);
	return is_done ? SCHEMA_BUNDLE_DONE : SCHEMA_BUNDLE_INVALID;
}

enum schema_bundle_result proto_bundle(const struct schema_file *root, struct schema_files *files, struct buf *out)
{
	struct proto_bundler bundler = { .files = files, .message = out };
	bundler.bundle.program = proto_program_new(root->text);
	bundler.bundle.sources = mem_zalloc(SCHEMA_BUNDLE_FILES_MAX * sizeof *bundler.bundle.sources);
	enum schema_bundle_result result = bundler_run(&bundler, root);
	array_deinit(&bundler.pending);
	mem_free(bundler.bundle.sources);
	proto_program_free(bundler.bundle.program);
	return result;
}

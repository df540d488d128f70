/* SPDX-License-Identifier: Apache-2.0 */
/* Resolves the references of a JSON Schema across files. The definitions of another file are followed only as far as
 * they are used. A URI is looked up in this order:
 *
 *   an $id inside the same file ─> a relative reference: the file at that path ─> an $id in a file that is loaded
 *   ─> an $id at the root of a listed file ─> the file at the path that leads from the file's own $id to the URI */
#include "jsonschema/bundle.h"

#include "jsonschema/uri.h"

#define NO_BASE "schema:/" /* as in compile.c */

enum { BUNDLE_URI_BYTES_MAX = 2048, URIS_BYTES_MAX = 64 * 1024 * 1024 };

struct bundle_name {
	struct slice uri;
	struct bundle_node *node;
	const struct schema_file *file; /* in `listed` */
	bool is_dynamic;
	unsigned count;    /* in `dynamic_anchors`: resources that have it */
	bool is_unsettled; /* there: a reference leads to it, and the root does not have it */
};

struct bundler {
	struct bundle bundle;
	struct schema_files *files; /* borrowed */
	struct buf *message;        /* borrowed */
	struct bundle_document *last_document;
	struct bundle_node *last_target;
	struct map listed;          /* the $id of each listed file */
	struct map dynamic_anchors; /* by name */
	size_t document_count, bytes, uri_bytes;
	bool is_listed, is_missing;
	struct schema_budget budget;
};

static struct slice bundle_name_key(const void *item) { return ((const struct bundle_name *)item)->uri; }

static struct slice bundler_keep(struct bundler *b, struct slice text)
{
	b->uri_bytes += text.n;
	return slice_of(arena_strndup(&b->bundle.arena, text.n ? (const char *)text.p : "", text.n), text.n);
}

static bool bundler_has_failed(struct bundler *b)
{
	if (b->message->n == 0 && (schema_budget_is_spent(&b->budget) || b->uri_bytes > URIS_BYTES_MAX))
		buf_append_str(b->message, "the files need more work to resolve than the limit allows");
	return b->message->n > 0;
}

/* The first node keeps a name that occurs twice. */
static struct bundle_name *name_add(struct bundler *b, struct map *names, struct slice uri, struct bundle_node *node)
{
	struct bundle_name *name = map_get(names, uri);
	if (name) return name;
	name = arena_alloc(&b->bundle.arena, sizeof *name);
	*name = (struct bundle_name) { .uri = bundler_keep(b, uri), .node = node };
	map_put(names, name);
	return name;
}

/* ---- subschemas and their names ---- */

static const struct json_value *node_keyword(struct bundler *b, const struct bundle_node *node, enum keyword_id id)
{
	const struct keyword *keyword = &jsonschema_keywords[id];
	if (node->value->kind != KIND_OBJECT || !(keyword->drafts & node->draft)) return NULL;
	const struct json_value *value = json_value_member(node->value, slice_of_str(keyword->name), &b->budget);
	return value && !keyword_check(keyword, value, node->draft) ? value : NULL;
}

static struct bundle_name *anchor_find(const struct bundle_node *resource, struct slice anchor)
{
	struct buf uri = { 0 };
	buf_printf(&uri, "%.*s#%.*s", SLICE_FMT(resource->uri), SLICE_FMT(anchor));
	struct bundle_name *name = map_get(&resource->document->names, buf_slice(&uri));
	buf_deinit(&uri);
	return name;
}

static void anchor_add(struct bundler *b, struct bundle_node *node, struct slice anchor, bool is_dynamic)
{
	struct buf uri = { 0 };
	buf_printf(&uri, "%.*s#%.*s", SLICE_FMT(node->resource->uri), SLICE_FMT(anchor));
	name_add(b, &node->document->names, buf_slice(&uri), node)->is_dynamic |= is_dynamic;
	if (is_dynamic) name_add(b, &b->dynamic_anchors, anchor, NULL)->count++;
	buf_deinit(&uri);
}

/* Up to draft-07 an $id beside a $ref is ignored. At the root of a file it is still the name of that file. */
static void node_add_names(struct bundler *b, struct bundle_node *node)
{
	const struct json_value *id = node_keyword(b, node, node->draft == DRAFT_4 ? KEYWORD_ID_4 : KEYWORD_ID);
	if (node->draft & DRAFTS_OLD && node->resource != node && node_keyword(b, node, KEYWORD_REF)) return;
	if (id && id->size <= BUNDLE_URI_BYTES_MAX) {
		struct buf uri = { 0 }, anchor = { 0 };
		struct slice reference = json_value_text(id);
		uri_decode(uri_take_fragment(&reference), &anchor);
		uri_resolve(node->resource->uri, reference, &uri);
		if (!slice_eq(buf_slice(&uri), node->resource->uri)) {
			node->uri = name_add(b, &node->document->names, buf_slice(&uri), node)->uri;
			node->resource = node;
		}
		if (anchor.n) anchor_add(b, node, buf_slice(&anchor), false);
		buf_deinit(&uri);
		buf_deinit(&anchor);
	}
	const struct json_value *plain = node_keyword(b, node, KEYWORD_ANCHOR),
				*dynamic = node_keyword(b, node, KEYWORD_DYNAMIC_ANCHOR),
				*recursive = node_keyword(b, node, KEYWORD_RECURSIVE_ANCHOR);
	if (plain) anchor_add(b, node, json_value_text(plain), false);
	if (dynamic) anchor_add(b, node, json_value_text(dynamic), true);
	if (recursive && recursive->size && node->resource == node) anchor_add(b, node, SLICE(""), true);
}

/* Returns the keyword of a member if its value has the right form. The compiler reports any other. */
static const struct keyword *member_keyword(
	struct bundler *b, const struct bundle_node *node, const struct json_value *key)
{
	const struct keyword *keyword = keyword_find(key, node->draft);
	(void)schema_budget_spend(&b->budget, KEYWORD_FIND_COST);
	return keyword && !keyword_check(keyword, key + 1, node->draft) ? keyword : NULL;
}

/* Adds the subschema at `value` and all within it. A file without $schema has the draft of the first one. */
static struct bundle_node *node_scan(struct bundler *b, struct bundle_document *document,
	const struct json_value *value, const struct bundle_node *parent)
{
	struct bundle_node **slot = &document->nodes[value - document->tape.values];
	if (*slot) return *slot;
	const struct bundle_node *first = b->bundle.first_target;
	struct bundle_node *node = *slot = arena_alloc(&b->bundle.arena, sizeof *node);
	*node = (struct bundle_node) { .document = document,
		.value = value,
		.resource = parent ? parent->resource : node,
		.uri = SLICE(NO_BASE),
		.draft = parent  ? parent->draft
			 : first ? first->draft
				 : DRAFT_UNNAMED };
	if (value->kind != KIND_OBJECT || bundler_has_failed(b)) return node;
	const struct json_value *metaschema = node_keyword(b, node, KEYWORD_SCHEMA);
	if (metaschema && draft_of_uri(json_value_text(metaschema)))
		node->draft = draft_of_uri(json_value_text(metaschema));
	node_add_names(b, node);
	JSON_EACH_KEY (key, value) {
		const struct keyword *keyword = member_keyword(b, node, key);
		for (const struct json_value *child = NULL;
			keyword && (child = keyword_next_schema(keyword, key + 1, child));)
			(void)node_scan(b, document, child, node);
	}
	return node;
}

/* ---- files ---- */

/* Returns the root of a file; NULL after an error. */
static struct bundle_node *document_load(struct bundler *b, const struct schema_file *file)
{
	for (struct bundle_document *d = b->bundle.root; d; d = d->next)
		if (d->file == file) return d->nodes ? d->nodes[0] : NULL;
	b->bytes += file->text.n;
	if (++b->document_count > SCHEMA_BUNDLE_FILES_MAX || b->bytes > SCHEMA_BUNDLE_BYTES_MAX) {
		(void)schema_bundle_fail_size(b->message);
		return NULL;
	}
	struct bundle_document *document = NEW(struct bundle_document);
	struct schema_error error = { 0 };
	document->file = file;
	map_init(&document->names, hash_bytes(file->text.p, file->text.n, 0), bundle_name_key);
	*(b->last_document ? &b->last_document->next : &b->bundle.root) = document;
	b->last_document = document;
	if (!json_tape_parse(&document->tape, file->text, &(struct schema_budget) { SCHEMA_BUDGET_WORKER }, &error)) {
		buf_printf(b->message, "%.*s: ", SLICE_FMT(file->path));
		schema_error_print(&error, b->message);
		return NULL;
	}
	document->nodes = mem_zalloc(document->tape.count * sizeof(struct bundle_node *));
	return node_scan(b, document, document->tape.values, NULL);
}

/* Files that are no JSON objects are not meant. */
static void files_list_ids(struct bundler *b)
{
	struct json_tape tape = { 0 };
	struct buf uri = { 0 };
	const struct schema_file *file;
	b->is_listed = true;
	for (size_t i = 0; (file = b->files->list(b->files, i)) != NULL; i++) {
		struct schema_budget budget = { SCHEMA_BUDGET_WORKER };
		if (!json_tape_parse(&tape, file->text, &budget, &(struct schema_error) { 0 }) ||
			tape.values->kind != KIND_OBJECT)
			continue;
		const struct json_value *id = json_value_member(tape.values, SLICE("$id"), &budget);
		if (!id) id = json_value_member(tape.values, SLICE("id"), &budget);
		if (!json_value_is(id, KINDS_STRING) || id->size > BUNDLE_URI_BYTES_MAX) continue;
		struct slice reference = json_value_text(id);
		(void)uri_take_fragment(&reference);
		uri_resolve(SLICE(NO_BASE), reference, &uri);
		struct bundle_name *name = name_add(b, &b->listed, buf_slice(&uri), NULL);
		if (!name->file) name->file = file;
	}
	json_tape_deinit(&tape);
	buf_deinit(&uri);
}

static const struct schema_file *file_open(
	struct bundler *b, const struct bundle_document *from, struct slice reference)
{
	struct buf path = { 0 };
	uri_decode(reference, &path);
	const struct schema_file *file = path.n ? b->files->open(b->files, from->file, buf_slice(&path)) : NULL;
	buf_deinit(&path);
	return file;
}

/* Returns the resource that `reference`, resolved to `uri`, names. NULL: there is none, or after an error. */
static struct bundle_node *resource_find(
	struct bundler *b, const struct bundle_node *from, struct slice reference, struct slice uri)
{
	const struct bundle_node *own_root = from->document->nodes[0];
	const struct bundle_name *name = map_get(&from->document->names, uri);
	if (name && name->node != own_root) return name->node; /* a copied file may have the $id of its neighbour */
	bool is_path = uri_is_relative(reference) && from->resource == own_root;
	const struct schema_file *file =
		is_path && reference.p[0] != '/' ? file_open(b, from->document, reference) : NULL;
	if (name && !file) return name->node;
	for (const struct bundle_document *d = b->bundle.root; d && !file; d = d->next)
		if ((name = map_get(&d->names, uri)) != NULL) return name->node;
	if (!file && !b->is_listed) files_list_ids(b);
	if (!file && (name = map_get(&b->listed, uri)) != NULL) file = name->file;
	struct buf path = { 0 };
	if (!file && uri_make_relative(own_root->uri, uri, &path))
		file = file_open(b, from->document, buf_slice(&path));
	if (!file && is_path) file = file_open(b, from->document, reference);
	buf_deinit(&path);
	return file ? document_load(b, file) : NULL;
}

/* ---- references ---- */

static struct bundle_node *pointer_follow(struct bundler *b, const struct bundle_node *resource, struct slice pointer)
{
	const struct bundle_node *parent = resource;
	const struct json_value *value = resource->value;
	struct buf step = { 0 };
	while (value && pointer.n > 0) {
		value = json_value_step(value, json_pointer_take(&pointer, &step), &b->budget);
		if (value && bundle_node_at(resource->document, value))
			parent = bundle_node_at(resource->document, value);
	}
	buf_deinit(&step);
	return value ? node_scan(b, resource->document, value, parent) : NULL;
}

/* The root is the outermost resource of every dynamic scope. Without it, the target is known if only one resource has the
 * anchor, which dynamic_anchors_check decides when all files are loaded. */
static struct bundle_node *dynamic_target(struct bundler *b, struct slice anchor, struct bundle_node *initial)
{
	const struct bundle_name *outermost = anchor_find(b->bundle.first_target, anchor);
	if (outermost && outermost->is_dynamic) return outermost->node;
	name_add(b, &b->dynamic_anchors, anchor, NULL)->is_unsettled = true;
	return initial;
}

static void dynamic_anchors_check(struct bundler *b)
{
	const struct bundle_name *name;
	for (size_t at = 0; !bundler_has_failed(b) && (name = map_next(&b->dynamic_anchors, &at)) != NULL;)
		if (name->is_unsettled && name->count > 1)
			buf_printf(b->message,
				"several schemas have the dynamic anchor \"%.*s\", and %.*s does not: copy them into "
				"its $defs, each with its $id",
				SLICE_FMT(name->uri), SLICE_FMT(b->bundle.root->file->path));
}

static struct bundle_node *fragment_follow(
	struct bundler *b, const struct bundle_node *resource, struct slice fragment, bool is_dynamic)
{
	const struct bundle_name *anchor = anchor_find(resource, fragment);
	if (is_dynamic && anchor && anchor->is_dynamic) return dynamic_target(b, fragment, anchor->node);
	if (fragment.n == 0 || fragment.p[0] == '/') return pointer_follow(b, resource, fragment);
	return anchor ? anchor->node : NULL;
}

/* Returns NULL for a metaschema, and after an error. */
static struct bundle_node *reference_resolve(
	struct bundler *b, const struct bundle_node *from, const struct json_value *value, bool is_dynamic)
{
	struct buf uri = { 0 }, fragment = { 0 };
	struct slice reference = json_value_text(value);
	uri_decode(uri_take_fragment(&reference), &fragment);
	uri_resolve(from->resource->uri, reference, &uri);
	(void)schema_budget_spend(&b->budget, 30 * uri.n + 10 * b->document_count);
	bool is_built_in = reference.n && fragment.n == 0 && draft_of_uri(buf_slice(&uri));
	const struct bundle_node *resource = is_built_in   ? NULL
					     : reference.n ? resource_find(b, from, reference, buf_slice(&uri))
							   : from->resource;
	struct bundle_node *target = resource ? fragment_follow(b, resource, buf_slice(&fragment), is_dynamic) : NULL;
	if (!target && !is_built_in && !bundler_has_failed(b)) {
		b->is_missing = !resource;
		buf_printf(b->message, "%.*s refers to \"%.*s\", which ", SLICE_FMT(from->document->file->path),
			SLICE_FMT(slice_first(json_value_text(value), 300)));
		if (resource)
			buf_printf(b->message, "does not exist in %.*s", SLICE_FMT(resource->document->file->path));
		else
			buf_append_str(b->message, uri_is_relative(reference)
							   ? "is not found"
							   : "is the $id of no file, and is never fetched");
	}
	buf_deinit(&uri);
	buf_deinit(&fragment);
	return target;
}

static void target_queue(struct bundler *b, struct bundle_node *node)
{
	if (!node || node->next_target || node == b->last_target) return;
	*(b->last_target ? &b->last_target->next_target : &b->bundle.first_target) = node;
	b->last_target = node;
}

/* The depth of the JSON text bounds the recursion. */
static void node_follow(struct bundler *b, struct bundle_node *node)
{
	if (!node || node->is_followed || node->value->kind != KIND_OBJECT) return;
	node->is_followed = true;
	JSON_EACH_KEY (key, node->value) {
		const struct keyword *keyword = member_keyword(b, node, key);
		if (bundler_has_failed(b)) return;
		if (!keyword || (keyword_holds_definitions(keyword) && node->document != b->bundle.root)) continue;
		bool is_dynamic = keyword->op == RULE_DYNAMIC_REF;
		if (is_dynamic || keyword == &jsonschema_keywords[KEYWORD_REF]) {
			node->targets[is_dynamic] = reference_resolve(b, node, key + 1, is_dynamic);
			target_queue(b, node->targets[is_dynamic]);
		}
		for (const struct json_value *child = NULL; (child = keyword_next_schema(keyword, key + 1, child));)
			node_follow(b, bundle_node_at(node->document, child));
	}
}

static enum schema_bundle_result bundler_resolve(struct bundler *b, const struct schema_file *root)
{
	target_queue(b, document_load(b, root));
	for (struct bundle_node *node = b->bundle.first_target; node; node = node->next_target) node_follow(b, node);
	if (b->is_missing) return SCHEMA_BUNDLE_MISSING;
	if (b->document_count == 1) return SCHEMA_BUNDLE_SINGLE;
	dynamic_anchors_check(b);
	if (bundler_has_failed(b)) return SCHEMA_BUNDLE_INVALID;
	bundle_print(&b->bundle, b->message);
	if (b->message->n <= SCHEMA_TEXT_BYTES_MAX) return SCHEMA_BUNDLE_DONE;
	buf_clear(b->message);
	(void)schema_bundle_fail_result_size(b->message);
	return SCHEMA_BUNDLE_INVALID;
}

enum schema_bundle_result jsonschema_bundle(const struct schema_file *root, struct schema_files *files, struct buf *out)
{
	struct bundler b = { .files = files, .message = out, .budget = { 4 * (int64_t)SCHEMA_BUDGET_WORKER } };
	uint64_t seed = hash_bytes(root->text.p, root->text.n, 0);
	arena_init(&b.bundle.arena, 0);
	map_init(&b.listed, seed, bundle_name_key);
	map_init(&b.dynamic_anchors, seed, bundle_name_key);
	enum schema_bundle_result result = bundler_resolve(&b, root);
	for (struct bundle_document *d = b.bundle.root, *next; d; d = next) {
		next = d->next;
		json_tape_deinit(&d->tape);
		map_deinit(&d->names);
		mem_free(d->nodes);
		mem_free(d);
	}
	map_deinit(&b.listed);
	map_deinit(&b.dynamic_anchors);
	arena_deinit(&b.bundle.arena);
	return result;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the subschemas of a schema and their names, resolves references, and runs the other passes. */
#include "jsonschema/compiler.h"
#include "jsonschema/uri.h"

enum { URI_BYTES_MAX = 2048, COST_COMPILED_SUBSCHEMA = 600, COST_URI_BYTE = 30 };

const struct subschema subschema_any = { .kinds = KINDS_ALL, .possible_kinds = KINDS_ALL };

struct subschema_name {
	struct slice uri;
	const struct subschema *target;
	bool is_dynamic;
};

static struct slice subschema_name_key(const void *item) { return ((const struct subschema_name *)item)->uri; }

bool jsonschema_compiler_fail(
	struct jsonschema_compiler *compiler, const struct json_value *place, const char *format, ...)
{
	va_list arguments;
	va_start(arguments, format);
	schema_error_vset(compiler->error, format, arguments);
	va_end(arguments);
	compiler->failed = place;
	return false;
}

void *jsonschema_compiler_alloc(struct jsonschema_compiler *compiler, size_t bytes)
{
	return memset(arena_alloc(&compiler->program->arena, bytes), 0, bytes);
}

struct subschema *subschema_add(struct jsonschema_compiler *compiler, const struct json_value *source,
	const struct subschema *parent, const char *keyword)
{
	struct subschema *schema = jsonschema_compiler_alloc(compiler, sizeof *schema);
	*schema = (struct subschema) { .kinds = KINDS_ALL,
		.draft = parent->draft,
		.index = compiler->subschema_count,
		.resource = parent->resource,
		.source = source,
		.keyword = keyword };
	ASSERT(compiler->subschema_count < compiler->program->tape.count);
	compiler->subschemas[compiler->subschema_count++] = schema;
	return schema;
}

void subschema_read_keywords(const struct subschema *schema, struct keyword_values *values)
{
	*values = (struct keyword_values) { 0 };
	JSON_EACH_KEY (key, schema->source) {
		const struct keyword *keyword = keyword_find(key, schema->draft);
		if (keyword) values->of[keyword - jsonschema_keywords] = key + 1;
	}
	/* Up to draft-07, $ref replaces the keywords beside it. */
	const struct json_value *reference = values->of[KEYWORD_REF];
	if (reference && schema->draft & DRAFTS_OLD) *values = (struct keyword_values) { .of[KEYWORD_REF] = reference };
}

/* ---- names ---- */

static struct slice compiler_keep(struct jsonschema_compiler *compiler, struct slice text)
{
	return slice_of(arena_strndup(&compiler->program->arena, text.p, text.n), text.n);
}

/* Sets compiler->uri and compiler->fragment to the two parts of a resolved reference. */
static bool compiler_resolve_uri(
	struct jsonschema_compiler *compiler, struct slice base, const struct json_value *value)
{
	struct slice reference = json_value_text(value), fragment = uri_take_fragment(&reference);
	if (!schema_budget_spend(&compiler->budget, COST_URI_BYTE * (base.n + value->size))) return false;
	uri_resolve(base, reference, &compiler->uri);
	buf_clear(&compiler->fragment);
	uri_decode(fragment, &compiler->fragment);
	if (compiler->uri.n <= URI_BYTES_MAX) return true;
	return jsonschema_compiler_fail(compiler, value, "the URI is longer than %d bytes", URI_BYTES_MAX);
}

/* Returns the key of an anchor in compiler->names; valid until compiler->uri changes. */
static struct slice compiler_anchor_uri(
	struct jsonschema_compiler *compiler, const struct resource *resource, struct slice anchor)
{
	buf_clear(&compiler->uri);
	buf_append_slice(&compiler->uri, resource->uri);
	buf_append_byte(&compiler->uri, '#');
	buf_append_slice(&compiler->uri, anchor);
	return buf_slice(&compiler->uri);
}

/* The first subschema keeps a name that occurs twice: generated schemas often repeat an $id, and never refer to it. */
static struct subschema_name *compiler_add_name(
	struct jsonschema_compiler *compiler, struct slice uri, const struct subschema *target)
{
	struct subschema_name *name = map_get(&compiler->names, uri);
	if (name) return name;
	name = arena_alloc(&compiler->name_memory, sizeof *name);
	*name = (struct subschema_name) { slice_of(arena_strndup(&compiler->name_memory, uri.p, uri.n), uri.n), target,
		false };
	map_put(&compiler->names, name);
	return name;
}

static bool subschema_add_anchor(
	struct jsonschema_compiler *compiler, struct subschema *schema, struct slice anchor, bool is_dynamic)
{
	if (!schema_budget_spend(&compiler->budget, COST_URI_BYTE * (schema->resource->uri.n + anchor.n))) return false;
	struct subschema_name *name =
		compiler_add_name(compiler, compiler_anchor_uri(compiler, schema->resource, anchor), schema);
	if (!is_dynamic || name->target != schema) return true;
	name->is_dynamic = true;
	struct dynamic_anchor *entry = jsonschema_compiler_alloc(compiler, sizeof *entry);
	*entry = (struct dynamic_anchor) { anchor, schema, schema->resource->dynamic_anchors };
	schema->resource->dynamic_anchors = entry;
	return true;
}

static void subschema_add_resource(struct jsonschema_compiler *compiler, struct subschema *schema, struct slice uri)
{
	schema->resource = jsonschema_compiler_alloc(compiler, sizeof *schema->resource);
	schema->resource->uri = compiler_keep(compiler, uri);
	schema->resource->root = schema;
	compiler_add_name(compiler, uri, schema);
}

static bool subschema_add_names(struct jsonschema_compiler *compiler, struct subschema *schema)
{
	struct keyword_values values;
	subschema_read_keywords(schema, &values);
	const struct json_value *id = values.of[schema->draft == DRAFT_4 ? KEYWORD_ID_4 : KEYWORD_ID];
	if (id) {
		if (!compiler_resolve_uri(compiler, schema->resource->uri, id)) return false;
		if (!slice_eq(buf_slice(&compiler->uri), schema->resource->uri))
			subschema_add_resource(compiler, schema, buf_slice(&compiler->uri));
		/* Up to draft-07, an anchor is the fragment of an $id. */
		if (compiler->fragment.n > 0 &&
			!subschema_add_anchor(compiler, schema, buf_slice(&compiler->fragment), false))
			return false;
	}
	const struct json_value *plain = values.of[KEYWORD_ANCHOR], *dynamic = values.of[KEYWORD_DYNAMIC_ANCHOR],
				*recursive = values.of[KEYWORD_RECURSIVE_ANCHOR];
	if (plain && !subschema_add_anchor(compiler, schema, json_value_text(plain), false)) return false;
	if (dynamic && !subschema_add_anchor(compiler, schema, json_value_text(dynamic), true)) return false;
	if (!recursive || !recursive->size || schema->resource->root != schema) return true;
	return subschema_add_anchor(compiler, schema, SLICE(""), true);
}

/* ---- finding subschemas ---- */

static bool subschema_check_keywords(struct jsonschema_compiler *compiler, struct subschema *schema)
{
	const struct json_value *uri = json_value_member(schema->source, SLICE("$schema"), &compiler->budget);
	if (json_value_is(uri, KINDS_STRING)) {
		schema->draft = (uint8_t)draft_of_uri(json_value_text(uri));
		if (!schema->draft)
			return jsonschema_compiler_fail(compiler, uri,
				"unknown $schema \"%.*s\"; supported are draft-04, draft-06, draft-07, 2019-09 and "
				"2020-12",
				JSON_FMT(uri));
	}
	JSON_EACH_KEY (key, schema->source) {
		if (!schema_budget_spend(&compiler->budget, 4 * (uint64_t)KEYWORD_FIND_COST)) return false;
		const struct keyword *keyword = keyword_find(key, schema->draft);
		const char *form = keyword ? keyword_check(keyword, key + 1, schema->draft) : NULL;
		if (form) return jsonschema_compiler_fail(compiler, key + 1, "%s must be %s", keyword->name, form);
	}
	return true;
}

/* Adds the subschema at `source` and all within it. The depth of the JSON text bounds the recursion. */
static struct subschema *subschema_scan(struct jsonschema_compiler *compiler, const struct json_value *source,
	const struct subschema *parent, const char *keyword_name)
{
	struct subschema **slot = subschema_slot(compiler, source);
	if (*slot) return *slot;
	if (!schema_budget_spend(&compiler->budget, COST_COMPILED_SUBSCHEMA)) return NULL;
	if (source->kind != KIND_OBJECT && source->kind != KIND_BOOLEAN) {
		jsonschema_compiler_fail(compiler, source, "a schema must be an object, true or false");
		return NULL;
	}
	struct subschema *schema = *slot = subschema_add(compiler, source, parent, keyword_name);
	if (!schema->resource) subschema_add_resource(compiler, schema, SLICE("schema:/"));
	if (source->kind == KIND_BOOLEAN) return schema;
	if (!subschema_check_keywords(compiler, schema) || !subschema_add_names(compiler, schema)) return NULL;
	JSON_EACH_KEY (key, source) {
		const struct keyword *keyword = keyword_find(key, schema->draft);
		if (!keyword) continue;
		for (const struct json_value *child = NULL; (child = keyword_next_schema(keyword, key + 1, child));)
			if (!subschema_scan(compiler, child, schema, keyword->name)) return NULL;
	}
	return schema;
}

/* ---- references ---- */

/* Returns the subschema at the JSON pointer in compiler->fragment. It may be inside an unknown keyword. */
static const struct subschema *compiler_follow_pointer(
	struct jsonschema_compiler *compiler, const struct subschema *parent)
{
	const struct json_value *value = parent->source;
	for (struct slice pointer = buf_slice(&compiler->fragment); pointer.n > 0;) {
		value = json_value_step(value, json_pointer_take(&pointer, &compiler->uri), &compiler->budget);
		if (!value) return NULL;
		if (*subschema_slot(compiler, value)) parent = *subschema_slot(compiler, value);
	}
	return subschema_scan(compiler, value, parent, "$ref");
}

static bool rule_resolve_outside(struct jsonschema_compiler *compiler, struct rule *rule)
{
	rule->op = RULE_METASCHEMA;
	rule->min = draft_of_uri(buf_slice(&compiler->uri));
	if (rule->min && compiler->fragment.n == 0) return true;
	return jsonschema_compiler_fail(compiler, rule->source,
		"\"%.*s\" is not part of this schema, and other documents are never fetched; copy it into $defs, or "
		"add the schema with thebes schema add",
		JSON_FMT(rule->source));
}

bool rule_resolve(struct jsonschema_compiler *compiler, const struct subschema *schema, struct rule *rule)
{
	if (!compiler_resolve_uri(compiler, schema->resource->uri, rule->source)) return false;
	const struct subschema *root = schema->resource->root;
	if (!slice_eq(buf_slice(&compiler->uri), schema->resource->uri)) {
		const struct subschema_name *document = map_get(&compiler->names, buf_slice(&compiler->uri));
		if (!document) return rule_resolve_outside(compiler, rule);
		root = document->target;
	}
	struct slice fragment = buf_slice(&compiler->fragment);
	const struct subschema_name *anchor =
		map_get(&compiler->names, compiler_anchor_uri(compiler, root->resource, fragment));
	if (rule->op == RULE_DYNAMIC_REF && anchor && anchor->is_dynamic) {
		rule->anchor = compiler_keep(compiler, fragment);
		compiler->program->has_dynamic_ref = true;
	} else {
		rule->op = RULE_ALL_OF;
	}

	const struct subschema *target = anchor ? anchor->target : NULL;
	if (fragment.n == 0 || fragment.p[0] == '/') target = compiler_follow_pointer(compiler, root);
	if (!target && compiler->failed) return false;
	if (!target)
		return jsonschema_compiler_fail(
			compiler, rule->source, "\"%.*s\" does not exist in this schema", JSON_FMT(rule->source));
	rule->children = jsonschema_compiler_alloc(compiler, sizeof *rule->children);
	rule->children[rule->child_count++] = target;
	return true;
}

/* ---- the passes ---- */

static bool compiler_run_passes(struct jsonschema_compiler *compiler, struct slice text)
{
	struct jsonschema *program = compiler->program;
	if (!json_tape_parse(&program->tape, compiler_keep(compiler, text), &compiler->budget, compiler->error))
		return false;
	compiler->by_place = mem_zalloc(program->tape.count * sizeof *compiler->by_place);
	compiler->subschemas = mem_zalloc(program->tape.count * sizeof *compiler->subschemas);
	program->root = subschema_scan(
		compiler, program->tape.values, &(struct subschema) { .draft = DRAFT_UNNAMED }, "the schema is false");
	if (!program->root) return false;
	for (uint32_t i = 0; i < compiler->subschema_count; i++)
		if (!subschema_build(compiler, compiler->subschemas[i])) return false;
	return !schema_budget_is_spent(&compiler->budget) && jsonschema_check_graph(compiler);
}

void *jsonschema_compile(struct slice text, struct slice message_name, struct schema_error *error)
{
	(void)message_name;
	struct jsonschema *program = NEW(struct jsonschema);
	arena_init(&program->arena, 0);
	struct jsonschema_compiler compiler = {
		.program = program, .budget = { SCHEMA_BUDGET_WORKER }, .error = error
	};
	/* The seed depends on the names, so that nobody can choose names that collide. */
	map_init(&compiler.names, hash_bytes(text.p, text.n, 0), subschema_name_key);
	arena_init(&compiler.name_memory, 0);

	bool is_compiled = compiler_run_passes(&compiler, text);
	if (schema_budget_is_spent(&compiler.budget))
		schema_error_set(error, "the schema needs more work to compile than the limit allows");
	else if (compiler.failed)
		json_value_locate(program->tape.values, compiler.failed, error);

	mem_free(compiler.by_place);
	mem_free(compiler.subschemas);
	map_deinit(&compiler.names);
	arena_deinit(&compiler.name_memory);
	buf_deinit(&compiler.uri);
	buf_deinit(&compiler.fragment);
	if (is_compiled) return program;
	jsonschema_free(program);
	return NULL;
}

void jsonschema_free(void *compiled)
{
	struct jsonschema *program = compiled;
	ARRAY_EACH (regex, &program->regexes) regex_free(*regex);
	array_deinit(&program->regexes);
	json_tape_deinit(&program->tape);
	arena_deinit(&program->arena);
	mem_free(program);
}

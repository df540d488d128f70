/* SPDX-License-Identifier: Apache-2.0 */
/* Prints the first file of a bundle, with a copy of each subschema of another file among its definitions. Numbers keep
 * their text. The result does not depend on where the files are, so every checkout gives the same version. */
#include <ctype.h>

#include "jsonschema/bundle.h"

enum { COPY_NAME_BYTES_MAX = 200 };

struct bundle_printer {
	const struct bundle *bundle; /* borrowed */
	struct slice definitions;    /* the member of the root that gets the copies */
	struct buf *out;             /* borrowed */
	int depth;
	bool is_compact, is_first; /* is_first: nothing is in the current object or array yet */
};

static void print_value(
	struct bundle_printer *p, const struct bundle_document *document, const struct json_value *value);

/* ---- JSON ---- */

static void print_quoted(struct buf *out, struct slice text)
{
	buf_append_byte(out, '"');
	for (size_t i = 0; i < text.n; i++) {
		uint8_t c = text.p[i];
		if (c == '"' || c == '\\' || c == '\n')
			buf_printf(out, "\\%c", c == '\n' ? 'n' : c);
		else if (c < 0x20)
			buf_printf(out, "\\u%04x", c);
		else
			buf_append_byte(out, c);
	}
	buf_append_byte(out, '"');
}

static void print_line_break(struct bundle_printer *p)
{
	if (!p->is_compact) buf_printf(p->out, "\n%*s", 2 * p->depth, "");
}

static void print_open(struct bundle_printer *p, uint8_t bracket)
{
	buf_append_byte(p->out, bracket);
	p->depth++;
	p->is_first = true;
}

static void print_close(struct bundle_printer *p, uint8_t bracket)
{
	p->depth--;
	if (!p->is_first) print_line_break(p);
	buf_append_byte(p->out, bracket);
	p->is_first = false;
}

static void print_separator(struct bundle_printer *p)
{
	if (!p->is_first) buf_append_byte(p->out, ',');
	p->is_first = false;
	print_line_break(p);
}

static void print_key(struct bundle_printer *p, struct slice key)
{
	print_separator(p);
	print_quoted(p->out, key);
	buf_append_str(p->out, p->is_compact ? ":" : ": ");
}

/* ---- pointers and names ---- */

/* Returns the item or member of `container` that is or contains `target`, and appends its index or key. */
static const struct json_value *step_towards(
	const struct json_value *container, const struct json_value *target, struct buf *step)
{
	bool is_object = container->kind == KIND_OBJECT;
	const struct json_value *child = container + 1 + is_object;
	uint64_t index = 0;
	for (; json_value_end(child) <= target; index++) child = json_value_end(child) + is_object;
	if (is_object)
		buf_append_slice(step, json_value_text(child - 1));
	else
		buf_append_u64(step, index);
	return child;
}

static void pointer_append(struct buf *pointer, const struct bundle_node *node)
{
	struct buf step = { 0 };
	for (const struct json_value *at = node->document->tape.values; at != node->value; buf_clear(&step)) {
		at = step_towards(at, node->value, &step);
		buf_append_byte(pointer, '/');
		for (size_t i = 0; i < step.n; i++) {
			uint8_t c = step.p[i];
			if (c == '~' || c == '/')
				buf_append_str(pointer, c == '~' ? "~0" : "~1");
			else if (c < 0x80 && (isalnum(c) || slice_find(SLICE("$-_.:@"), c) >= 0))
				buf_append_byte(pointer, c);
			else
				buf_printf(pointer, "%%%02X", c);
		}
	}
	buf_deinit(&step);
}

static struct slice copy_name_key(const void *item) { return ((const struct bundle_node *)item)->copy_name; }

/* Names a copy after its file and its place: "common.json-definitions-id". */
static void copy_name_set(
	struct bundle *bundle, struct bundle_node *node, struct map *taken, const struct json_value *own)
{
	struct buf name = { 0 };
	struct slice path = node->document->file->path;
	for (ptrdiff_t slash; (slash = slice_find(path, '/')) >= 0;) path = slice_from(path, (size_t)slash + 1);
	buf_append_slice(&name, path.n ? path : SLICE("file"));
	pointer_append(&name, node);
	size_t n = 0;
	for (size_t i = 0; i < name.n && n < COPY_NAME_BYTES_MAX; i++) {
		uint8_t c = name.p[i];
		if (c != '$') name.p[n++] = c < 0x80 && (isalnum(c) || c == '.' || c == '_') ? c : '-';
	}
	struct schema_budget unlimited = { INT64_MAX };
	name.n = n;
	for (size_t number = taken->count + 1; name.n == 0 || map_get(taken, buf_slice(&name)) ||
					       (own && json_value_member(own, buf_slice(&name), &unlimited));
		number++) {
		name.n = n;
		buf_printf(&name, "-%zu", number);
	}
	node->copy_name = slice_of(arena_strndup(&bundle->arena, name.p, name.n), name.n);
	map_put(taken, node);
	buf_deinit(&name);
}

/* ---- subschemas ---- */

static void bundle_print_reference(struct bundle_printer *p, struct slice key, const struct bundle_node *target)
{
	struct buf pointer = { 0 };
	buf_append_byte(&pointer, '#');
	if (target->copy_name.n)
		buf_printf(&pointer, "/%.*s/%.*s", SLICE_FMT(p->definitions), SLICE_FMT(target->copy_name));
	else
		pointer_append(&pointer, target);
	print_key(p, key);
	print_quoted(p->out, buf_slice(&pointer));
	buf_deinit(&pointer);
}

/* Returns true for the members that name a subschema, and for those that a copy does not need. */
static bool member_is_left_out(
	const struct bundle_printer *p, const struct bundle_node *node, const struct json_value *key)
{
	const struct keyword *keyword = keyword_find(key, node->draft);
	bool is_copy = node->document != p->bundle->root;
	if (node == p->bundle->first_target) return false;
	if (slice_eq(json_value_text(key), SLICE("$id"))) return true;
	switch (keyword ? keyword - jsonschema_keywords : KEYWORD_COUNT) {
	case KEYWORD_ID_4:
	case KEYWORD_ANCHOR:
	case KEYWORD_DYNAMIC_ANCHOR:
	case KEYWORD_RECURSIVE_ANCHOR: return true;
	case KEYWORD_DEFS:
	case KEYWORD_DEFINITIONS: return is_copy;
	case KEYWORD_SCHEMA: return false;
	default: return is_copy && key[1].kind == KIND_STRING && slice_eq(json_value_text(key), SLICE("id"));
	}
}

static void print_node(struct bundle_printer *p, const struct bundle_node *node, bool is_top_of_copy);

static void print_copies(struct bundle_printer *p, const struct json_value *own /* definitions, or NULL */)
{
	print_key(p, p->definitions);
	print_open(p, '{');
	if (own)
		JSON_EACH_KEY (key, own) {
			print_key(p, json_value_text(key));
			print_value(p, p->bundle->root, key + 1);
		}
	for (const struct bundle_node *node = p->bundle->first_target; node; node = node->next_target) {
		if (node->copy_name.n == 0 || p->out->n > SCHEMA_TEXT_BYTES_MAX) continue;
		print_key(p, node->copy_name);
		if (node->value->kind == KIND_OBJECT)
			print_node(p, node, true);
		else
			print_value(p, node->document, node->value);
	}
	print_close(p, '}');
}

static const struct json_value *own_definitions(const struct bundle_printer *p)
{
	const struct json_value *own = json_value_member(
		p->bundle->first_target->value, p->definitions, &(struct schema_budget) { INT64_MAX });
	return json_value_is(own, KINDS_OBJECT) ? own : NULL;
}

static void print_node(struct bundle_printer *p, const struct bundle_node *node, bool is_top_of_copy)
{
	const struct bundle_node *root = p->bundle->first_target;
	const struct json_value *own = node == root ? own_definitions(p) : NULL;
	print_open(p, '{');
	if (is_top_of_copy && node->draft != root->draft) {
		print_key(p, SLICE("$schema"));
		print_quoted(p->out, slice_of_str(draft_uri(node->draft)));
	}
	JSON_EACH_KEY (key, node->value) {
		struct slice name = json_value_text(key);
		const struct keyword *keyword = keyword_find(key, node->draft);
		if (key + 1 == own || member_is_left_out(p, node, key) ||
			(is_top_of_copy && slice_eq(name, SLICE("$schema"))))
			continue;
		if (node->targets[0] && keyword == &jsonschema_keywords[KEYWORD_REF]) {
			bundle_print_reference(p, name, node->targets[0]);
		} else if (node->targets[1] && keyword && keyword->op == RULE_DYNAMIC_REF) {
			bool has_ref =
				json_value_member(node->value, SLICE("$ref"), &(struct schema_budget) { INT64_MAX });
			bundle_print_reference(p, has_ref ? name : SLICE("$ref"), node->targets[1]);
		} else {
			print_key(p, name);
			print_value(p, node->document, key + 1);
		}
	}
	if (node == root) print_copies(p, own);
	print_close(p, '}');
}

static void print_value(
	struct bundle_printer *p, const struct bundle_document *document, const struct json_value *value)
{
	const struct bundle_node *node = bundle_node_at(document, value);
	if (p->out->n > SCHEMA_TEXT_BYTES_MAX) return;
	if (value->kind == KIND_OBJECT && node && node->is_followed) {
		print_node(p, node, false);
	} else if (value->kind == KIND_OBJECT) {
		print_open(p, '{');
		JSON_EACH_KEY (key, value) {
			print_key(p, json_value_text(key));
			print_value(p, document, key + 1);
		}
		print_close(p, '}');
	} else if (value->kind == KIND_ARRAY) {
		print_open(p, '[');
		JSON_EACH_ITEM (item, value) {
			print_separator(p);
			print_value(p, document, item);
		}
		print_close(p, ']');
	} else if (value->kind == KIND_STRING) {
		print_quoted(p->out, json_value_text(value));
	} else if (json_value_is(value, KINDS_NUMBER)) {
		buf_append_slice(p->out, json_value_text(value));
	} else {
		buf_append_str(p->out, value->kind == KIND_NULL ? "null" : value->size ? "true" : "false");
	}
}

void bundle_print(struct bundle *bundle, struct buf *out)
{
	const struct bundle_node *root = bundle->first_target;
	struct bundle_printer p = { .bundle = bundle,
		.definitions = root->draft & DRAFTS_OLD ? SLICE("definitions") : SLICE("$defs"),
		.out = out };
	const struct json_value *own = own_definitions(&p);
	struct map taken;
	size_t names_bytes = 0; /* beyond the limit the result is refused anyway */
	map_init(&taken, 0, copy_name_key);
	for (struct bundle_node *node = bundle->first_target; node && names_bytes <= SCHEMA_TEXT_BYTES_MAX;
		node = node->next_target) {
		if (node->document != bundle->root) copy_name_set(bundle, node, &taken, own);
		names_bytes += node->copy_name.n;
	}
	map_deinit(&taken);
	print_node(&p, root, false);
	buf_append_byte(out, '\n');
	if (out->n <= SCHEMA_TEXT_BYTES_MAX) return;
	buf_clear(out);
	p.is_compact = true;
	print_node(&p, root, false);
}

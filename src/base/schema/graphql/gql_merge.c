/* SPDX-License-Identifier: Apache-2.0 */
/* The rules on collected fields: fields with one response name can be merged (§5.3.2), and a subscription has one root
 * field (§5.2.3.1).
 *
 * The specification compares all pairs of fields. Equality is transitive, so this file compares each field of a group
 * with the first one, and then checks the united selections of the group. Each distinct group is checked once. */
#include <stdlib.h>

#include "gql.h"

enum {
	GQL_COLLECTED_MAX = 4 * GQL_NODES_MAX,
	GQL_COST_GROUP = 1000, /* also bounds the memory of the checked groups */
};

struct gql_merger {
	struct gql_context *context;           /* borrowed */
	ARRAY(const struct gql_node *) fields; /* a stack */
	struct map checked;                    /* of struct gql_group_key */
};

/* A range of the stack. */
struct gql_group {
	size_t first, end;
};

struct gql_group_key {
	size_t count;
	uint32_t words[]; /* whether only shapes were compared, then the offsets of the fields */
};

static const struct gql_node *gql_stack_at(const struct gql_merger *merger, size_t index)
{
	return merger->fields.items[index];
}

static void gql_stack_cut(struct gql_merger *merger, size_t size) { merger->fields.count = size; }

static bool gql_stack_push(struct gql_merger *merger, const struct gql_node *field)
{
	if (merger->fields.count == GQL_COLLECTED_MAX)
		return gql_fail(merger->context, field, "fragments expand to more than %d fields", GQL_COLLECTED_MAX);
	array_push(&merger->fields, field);
	return true;
}

/* ---- collecting ---- */

static bool gql_has_condition(const struct gql_node *selection, struct slice directive_name, const char *value)
{
	const struct gql_node *directive = gql_list_find(&selection->directives, directive_name);
	const struct gql_node *condition = directive ? gql_list_find(&directive->arguments, SLICE("if")) : NULL;
	return condition && condition->value->kind == GQL_VALUE_BOOLEAN && slice_eq_str(condition->value->name, value);
}

/* Pushes the fields that `node` selects, also through fragments that this traversal has not visited. With `object`,
 * leaves out what certainly is not executed for an object of that type. */
static bool gql_collect(struct gql_merger *merger, const struct gql_node *node, const struct gql_node *object)
{
	struct gql_context *context = merger->context;
	if (!gql_spend(context, GQL_COST_STEP * node->children.count)) return false;
	for (struct gql_node *selection = node->children.first; selection; selection = selection->next) {
		if (object && (gql_has_condition(selection, SLICE("skip"), "true") ||
				      gql_has_condition(selection, SLICE("include"), "false")))
			continue;
		if (selection->kind == GQL_FIELD) {
			if (!gql_stack_push(merger, selection)) return false;
			continue;
		}
		struct gql_node *fragment = selection->kind == GQL_SPREAD ? selection->definition : selection;
		if (fragment->visit == context->visit) continue;
		fragment->visit = context->visit;
		if (object && fragment->type && !gql_type_belongs_to(object, fragment->type->definition)) continue;
		if (!gql_collect(merger, fragment, object)) return false;
	}
	return true;
}

static int gql_field_compare(const void *left, const void *right)
{
	const struct gql_node *a = *(struct gql_node *const *)left, *b = *(struct gql_node *const *)right;
	int order = slice_cmp(a->alias, b->alias);
	return order ? order : (a->offset > b->offset) - (a->offset < b->offset);
}

/* ---- comparing two fields ---- */

static bool gql_arguments_equal(struct gql_context *context, const struct gql_list *a, const struct gql_list *b);

/* Returns the value of a string, which is decoded once and kept in `alias`. Block strings are compared as written. */
static struct slice gql_string_value(struct gql_context *context, struct gql_node *string)
{
	if (slice_has_prefix(string->name, SLICE("\"\"\""))) return string->name;
	if (!string->alias.p) string->alias = gql_string_decode(context, string->name);
	return string->alias;
}

static bool gql_values_equal(struct gql_context *context, struct gql_node *a, struct gql_node *b)
{
	if (a->kind != b->kind || a->children.count != b->children.count) return false;
	if (!gql_spend(context, GQL_COST_STEP + a->name.n + b->name.n)) return false;
	if (a->kind == GQL_VALUE_STRING) return slice_eq(gql_string_value(context, a), gql_string_value(context, b));
	for (struct gql_node *x = a->children.first, *y = b->children.first; x; x = x->next, y = y->next)
		if (!gql_values_equal(context, x, y)) return false;
	return slice_eq(a->name, b->name) && gql_arguments_equal(context, &a->arguments, &b->arguments);
}

static bool gql_arguments_equal(struct gql_context *context, const struct gql_list *a, const struct gql_list *b)
{
	if (a->count != b->count) return false;
	for (size_t i = 0; i < a->count; i++)
		if (!slice_eq(a->sorted[i]->name, b->sorted[i]->name) ||
			!gql_values_equal(context, a->sorted[i]->value, b->sorted[i]->value))
			return false;
	return true;
}

static bool gql_shapes_equal(struct gql_context *context, const struct gql_node *a, const struct gql_node *b)
{
	for (; a->kind == b->kind && gql_spend(context, GQL_COST_STEP); a = a->type, b = b->type)
		if (a->kind == GQL_NAMED_TYPE)
			return a->definition == b->definition ||
			       (gql_is_composite(a->definition) && gql_is_composite(b->definition));
	return false;
}

static bool gql_conflict(struct gql_merger *merger, const struct gql_node *field, const char *reason)
{
	return gql_fail(merger->context, field, "the fields named \"%.*s\" in the response %s; use different aliases",
		SLICE_FMT(field->alias), reason);
}

/* ---- groups ---- */

static bool gql_check_united(struct gql_merger *merger, struct gql_group group, bool is_shape_only);

static struct slice gql_group_key_of(const void *item)
{
	const struct gql_group_key *key = item;
	return slice_of(key->words, key->count * sizeof key->words[0]);
}

/* Returns true if the group is new. */
static bool gql_group_remember(struct gql_merger *merger, struct gql_group group, bool is_shape_only)
{
	size_t count = 1 + group.end - group.first;
	struct gql_group_key *key = mem_alloc(sizeof *key + count * sizeof key->words[0]);
	key->count = count;
	key->words[0] = is_shape_only;
	for (size_t i = 1; i < count; i++) key->words[i] = gql_stack_at(merger, group.first + i - 1)->offset;
	struct gql_group_key *known = map_put(&merger->checked, key);
	bool is_new = known == NULL;
	mem_free(known);
	return is_new;
}

/* As in graphql-js, the fields of introspection have no shape to compare. */
static bool gql_check_shapes(struct gql_merger *merger, struct gql_group group)
{
	const struct gql_node *first = NULL;
	for (size_t i = group.first; i < group.end; i++) {
		const struct gql_node *field = gql_stack_at(merger, i);
		if (slice_has_prefix(field->name, SLICE("__"))) continue;
		if (!first) first = field;
		if (!gql_shapes_equal(merger->context, first->type, field->type))
			return gql_conflict(merger, field, "have different types");
	}
	return true;
}

/* Checks the fields of the group that can apply to one `object`: they must be the same call. */
static bool gql_check_calls(struct gql_merger *merger, struct gql_group group, const struct gql_node *object)
{
	struct gql_group same = { .first = merger->fields.count };
	if (!gql_spend(merger->context, GQL_COST_STEP * (group.end - group.first))) return false;
	for (size_t i = group.first; i < group.end; i++) {
		const struct gql_node *field = gql_stack_at(merger, i);
		if (field->parent_type->kind == GQL_OBJECT && field->parent_type != object) continue;
		if (!gql_stack_push(merger, field)) return false;
		const struct gql_node *first = gql_stack_at(merger, same.first);
		if (first == field) continue;
		if (!slice_eq(first->name, field->name)) return gql_conflict(merger, field, "are different fields");
		if (!gql_arguments_equal(merger->context, &first->arguments, &field->arguments))
			return gql_conflict(merger, field, "have different arguments");
	}
	same.end = merger->fields.count;
	bool is_valid = gql_check_united(merger, same, false);
	gql_stack_cut(merger, same.first);
	return is_valid;
}

/* Returns the object type after `previous`, by name, that is the parent of a field of the group; or NULL. */
static const struct gql_node *gql_group_next_object(
	const struct gql_merger *merger, struct gql_group group, const struct gql_node *previous)
{
	const struct gql_node *next = NULL;
	for (size_t i = group.first; i < group.end; i++) {
		const struct gql_node *type = gql_stack_at(merger, i)->parent_type;
		if (type->kind != GQL_OBJECT || (previous && slice_cmp(type->name, previous->name) <= 0)) continue;
		if (!next || slice_cmp(type->name, next->name) < 0) next = type;
	}
	return next;
}

/* Checks fields with one response name. `is_shape_only`: their ancestors never apply to the same object. */
static bool gql_check_group(struct gql_merger *merger, struct gql_group group, bool is_shape_only)
{
	if (group.end - group.first == 1 && gql_stack_at(merger, group.first)->children.count == 0) return true;
	if (!gql_spend(merger->context, GQL_COST_GROUP)) return false;
	if (!gql_group_remember(merger, group, is_shape_only)) return true;
	if (!gql_check_shapes(merger, group)) return false;
	if (is_shape_only) return gql_check_united(merger, group, true);

	const struct gql_node *object = gql_group_next_object(merger, group, NULL);
	if (object && gql_group_next_object(merger, group, object) && !gql_check_united(merger, group, true))
		return false;
	do {
		if (!gql_check_calls(merger, group, object)) return false;
		object = gql_group_next_object(merger, group, object);
	} while (object);
	return true;
}

/* Checks the united selections of the nodes of a group. */
static bool gql_check_united(struct gql_merger *merger, struct gql_group group, bool is_shape_only)
{
	size_t base = merger->fields.count;
	merger->context->visit++;
	for (size_t i = group.first; i < group.end; i++)
		if (!gql_collect(merger, gql_stack_at(merger, i), NULL)) return false;
	size_t top = merger->fields.count;
	if (!gql_spend_on_sort(merger->context, top - base)) return false;
	qsort(merger->fields.items + base, top - base, sizeof(struct gql_node *), gql_field_compare);
	for (struct gql_group inner = { base, base }; inner.first < top; inner.first = inner.end) {
		struct slice alias = gql_stack_at(merger, inner.first)->alias;
		while (inner.end < top && slice_eq(gql_stack_at(merger, inner.end)->alias, alias)) inner.end++;
		if (!gql_check_group(merger, inner, is_shape_only)) return false;
	}
	gql_stack_cut(merger, base);
	return true;
}

/* ---- operations ---- */

static bool gql_check_subscription(struct gql_merger *merger, const struct gql_node *operation)
{
	struct gql_context *context = merger->context;
	gql_stack_cut(merger, 0);
	context->visit++;
	if (!gql_collect(merger, operation, context->schema->roots[GQL_SUBSCRIPTION])) return false;
	for (size_t i = 0; i < merger->fields.count; i++) {
		const struct gql_node *field = gql_stack_at(merger, i);
		if (!slice_eq(field->alias, gql_stack_at(merger, 0)->alias) ||
			slice_has_prefix(field->name, SLICE("__")))
			return gql_fail(
				context, field, "a subscription selects one root field, and none of introspection");
	}
	return true;
}

bool gql_check_merging(struct gql_context *context, const struct gql_list *operations)
{
	struct gql_merger merger = { .context = context };
	map_init(&merger.checked, hash_bytes(context->text.p, context->text.n, 0), gql_group_key_of);
	const struct gql_node *operation = operations->first;
	for (; operation; operation = operation->next) {
		gql_stack_cut(&merger, 0);
		if (!gql_stack_push(&merger, operation) ||
			!gql_check_united(&merger, (struct gql_group) { 0, 1 }, false))
			break;
		if (operation->kind == GQL_SUBSCRIPTION && !gql_check_subscription(&merger, operation)) break;
	}
	void *key;
	for (size_t at = 0; (key = map_next(&merger.checked, &at)) != NULL;) mem_free(key);
	map_deinit(&merger.checked);
	array_deinit(&merger.fields);
	return operation == NULL;
}

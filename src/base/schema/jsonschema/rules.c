/* SPDX-License-Identifier: Apache-2.0 */
/* Turns the keywords of one subschema into rules. The forms of their values have been checked. */
#include "jsonschema/compiler.h"

struct rule_builder {
	struct jsonschema_compiler *compiler;
	struct subschema *schema;
	struct keyword_values values;
};

/* Returns a count; one that no document can reach becomes UINT64_MAX. */
static uint64_t rule_count_of(const struct json_value *value, uint64_t if_absent)
{
	int64_t count;
	if (!value) return if_absent;
	return json_value_to_i64(value, &count) ? (uint64_t)count : UINT64_MAX;
}

static void rule_reserve_children(struct rule_builder *builder, struct rule *rule, size_t count)
{
	rule->children = jsonschema_compiler_alloc(builder->compiler, count * sizeof *rule->children);
}

static void rule_add_child(struct rule_builder *builder, struct rule *rule, const struct json_value *source)
{
	rule->children[rule->child_count++] = source ? *subschema_slot(builder->compiler, source) : &subschema_any;
}

static void rule_add_children(struct rule_builder *builder, struct rule *rule, const struct keyword *keyword)
{
	size_t count = 0;
	const struct json_value *child = NULL;
	while ((child = keyword_next_schema(keyword, rule->source, child))) count++;
	rule_reserve_children(builder, rule, count);
	while ((child = keyword_next_schema(keyword, rule->source, child))) rule_add_child(builder, rule, child);
}

/* Fills the set with the items of an array or the keys of an object. */
static void rule_fill_set(struct jsonschema_compiler *compiler, struct rule *rule)
{
	const struct json_value *source = rule->source;
	json_set_init(&rule->set, jsonschema_compiler_alloc(compiler, json_set_bytes(source->size)), source->size);
	if (source->kind == KIND_ARRAY) {
		JSON_EACH_ITEM (item, source) json_set_add(&rule->set, item, &compiler->budget);
	} else {
		JSON_EACH_KEY (key, source) json_set_add(&rule->set, key, &compiler->budget);
	}
}

static bool pattern_compile(
	struct jsonschema_compiler *compiler, struct pattern *pattern, const struct json_value *text)
{
	pattern->source = text;
	pattern->regex = regex_new(json_value_text(text), &compiler->budget, compiler->error);
	if (!pattern->regex) {
		compiler->failed = text;
		return false;
	}
	array_push(&compiler->program->regexes, pattern->regex);
	return true;
}

static bool rule_build_patterns(struct jsonschema_compiler *compiler, struct rule *rule)
{
	rule->pattern_count = rule->op == RULE_PATTERN ? 1 : rule->source->size;
	struct pattern *pattern = jsonschema_compiler_alloc(compiler, rule->pattern_count * sizeof *pattern);
	rule->patterns = pattern;
	if (rule->op == RULE_PATTERN) return pattern_compile(compiler, pattern, rule->source);
	JSON_EACH_KEY (key, rule->source)
		if (!pattern_compile(compiler, pattern++, key)) return false;
	return true;
}

static bool rule_build_number(struct rule_builder *builder, struct rule *rule, enum keyword_id id)
{
	if (rule->source->kind == KIND_BOOLEAN) {
		rule->op = RULE_NONE; /* draft-04: it modifies minimum or maximum */
		return true;
	}
	struct json_decimal *number = jsonschema_compiler_alloc(builder->compiler, sizeof *number);
	*number = json_decimal_of(json_value_text(rule->source));
	rule->number = number;
	if (rule->op == RULE_MULTIPLE_OF)
		return number->digit_count <= JSON_HEAD_DIGITS ||
		       jsonschema_compiler_fail(builder->compiler, rule->source,
			       "multipleOf has more than %d significant digits", JSON_HEAD_DIGITS);
	enum keyword_id exclusive = rule->op == RULE_MINIMUM ? KEYWORD_EXCLUSIVE_MINIMUM : KEYWORD_EXCLUSIVE_MAXIMUM;
	const struct json_value *flag = builder->values.of[exclusive];
	rule->is_exclusive = id == exclusive || (flag && flag->kind == KIND_BOOLEAN && flag->size);
	return true;
}

/* Builds items and additionalItems, in the terms of 2020-12. */
static bool rule_build_items(struct rule_builder *builder, struct rule *rule, enum keyword_id id)
{
	const struct rule *prefix = subschema_rule(builder->schema, RULE_PREFIX_ITEMS);
	if (rule->source->kind == KIND_ARRAY) {
		rule->op = RULE_PREFIX_ITEMS;
		return !prefix || jsonschema_compiler_fail(
					  builder->compiler, rule->source, "items must be a schema beside prefixItems");
	}
	if (id == KEYWORD_ADDITIONAL_ITEMS && !json_value_is(builder->values.of[KEYWORD_ITEMS], KINDS_ARRAY))
		rule->op = RULE_NONE;
	rule->min = prefix ? prefix->child_count : 0;
	return true;
}

static void rule_build_other_properties(const struct subschema *schema, struct rule *rule)
{
	const struct rule *named = subschema_rule(schema, RULE_PROPERTIES);
	const struct rule *matched = subschema_rule(schema, RULE_PATTERN_PROPERTIES);
	if (named) rule->set = named->set;
	if (!matched) return;
	rule->patterns = matched->patterns;
	rule->pattern_count = matched->pattern_count;
}

/* A list of names becomes a subschema that requires them. */
static void rule_build_dependencies(struct rule_builder *builder, struct rule *rule)
{
	struct jsonschema_compiler *compiler = builder->compiler;
	rule_fill_set(compiler, rule);
	rule_reserve_children(builder, rule, rule->source->size);
	JSON_EACH_KEY (key, rule->source) {
		if (key[1].kind != KIND_ARRAY) {
			rule_add_child(builder, rule, key + 1);
			continue;
		}
		struct subschema *child = subschema_add(compiler, key + 1, builder->schema, rule->keyword);
		child->rules = jsonschema_compiler_alloc(compiler, sizeof *child->rules);
		child->rules[child->rule_count++] = (struct rule) {
			.op = RULE_REQUIRED, .kinds = KINDS_OBJECT, .keyword = rule->keyword, .source = key + 1
		};
		rule_fill_set(compiler, child->rules);
		rule->children[rule->child_count++] = child;
	}
}

/* Without rules that apply other subschemas to the object, unevaluatedProperties means additionalProperties. That is
 * faster, and compatible.c can reason about it. */
static void rule_build_unevaluated(struct subschema *schema, struct rule *rule)
{
	bool is_simple = rule->kinds == KINDS_OBJECT;
	for (uint32_t i = 0; i < schema->rule_count; i++)
		if (schema->rules[i].op >= RULE_METASCHEMA || schema->rules[i].op == RULE_OTHER_PROPERTIES)
			is_simple = false;
	if (is_simple) {
		rule->op = RULE_OTHER_PROPERTIES;
		rule_build_other_properties(schema, rule);
	} else {
		schema->has_unevaluated = true;
	}
}

/* Completes a rule that has the defaults of its keyword. Sets RULE_NONE if the keyword has no effect. */
static bool rule_build(struct rule_builder *builder, struct rule *rule, enum keyword_id id)
{
	const struct keyword *keyword = &jsonschema_keywords[id];
	const struct json_value *const *values = builder->values.of;
	if (rule->op != RULE_DEPENDENCIES && rule->op != RULE_IF) rule_add_children(builder, rule, keyword);
	switch (rule->op) {
	case RULE_ENUM:
	case RULE_REQUIRED:
	case RULE_PROPERTIES: rule_fill_set(builder->compiler, rule); break;
	case RULE_MINIMUM:
	case RULE_MAXIMUM:
	case RULE_MULTIPLE_OF: return rule_build_number(builder, rule, id);
	case RULE_SIZE_MIN:
	case RULE_SIZE_MAX: rule->min = rule->max = rule_count_of(rule->source, 0); break;
	case RULE_PATTERN:
	case RULE_PATTERN_PROPERTIES: return rule_build_patterns(builder->compiler, rule);
	case RULE_UNIQUE_ITEMS: rule->op = rule->source->size ? RULE_UNIQUE_ITEMS : RULE_NONE; break;
	case RULE_ITEMS: return rule_build_items(builder, rule, id);
	case RULE_CONTAINS:
		rule->min = rule_count_of(values[KEYWORD_MIN_CONTAINS], 1);
		rule->max = rule_count_of(values[KEYWORD_MAX_CONTAINS], UINT64_MAX);
		break;
	case RULE_OTHER_PROPERTIES: rule_build_other_properties(builder->schema, rule); break;
	case RULE_DEPENDENCIES: rule_build_dependencies(builder, rule); break;
	case RULE_ALL_OF:
	case RULE_DYNAMIC_REF: return id == KEYWORD_ALL_OF || rule_resolve(builder->compiler, builder->schema, rule);
	case RULE_IF:
		rule_reserve_children(builder, rule, 3);
		rule_add_child(builder, rule, rule->source);
		rule_add_child(builder, rule, values[KEYWORD_THEN]);
		rule_add_child(builder, rule, values[KEYWORD_ELSE]);
		break;
	case RULE_UNEVALUATED: rule_build_unevaluated(builder->schema, rule); break;
	default: break;
	}
	return true;
}

bool subschema_build(struct jsonschema_compiler *compiler, struct subschema *schema)
{
	if (schema->source->kind == KIND_BOOLEAN && !schema->source->size) schema->kinds = 0;
	if (schema->source->kind != KIND_OBJECT) return true;
	struct rule_builder builder = { .compiler = compiler, .schema = schema };
	subschema_read_keywords(schema, &builder.values);
	const struct json_value *const *values = builder.values.of;
	if (values[KEYWORD_TYPE]) schema->kinds = (uint8_t)keyword_type_kinds(values[KEYWORD_TYPE]);

	size_t count = 0;
	for (enum keyword_id id = 0; id < KEYWORD_COUNT; id++) count += values[id] && jsonschema_keywords[id].op;
	schema->rules = jsonschema_compiler_alloc(compiler, count * sizeof *schema->rules);
	for (enum keyword_id id = 0; id < KEYWORD_COUNT; id++) {
		const struct keyword *keyword = &jsonschema_keywords[id];
		if (!values[id] || keyword->op == RULE_NONE) continue;
		struct rule rule = {
			.op = keyword->op, .kinds = keyword->kinds, .keyword = keyword->name, .source = values[id]
		};
		if (!rule_build(&builder, &rule, id)) return false;
		if (rule.op != RULE_NONE) schema->rules[schema->rule_count++] = rule;
	}
	return !schema_budget_is_spent(&compiler->budget);
}

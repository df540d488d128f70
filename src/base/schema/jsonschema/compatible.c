/* SPDX-License-Identifier: Apache-2.0 */
/* Proves that every value that an old subschema accepts is accepted by a new one: each rule of the new subschema must
 * follow from the old subschema. The proof is sound and incomplete (docs/internals/schemas.md has its rules). Each step
 * considers only values of the given `kinds`. */
#include "jsonschema/program.h"
#include "pair_set.h"

enum { COMPARISON_DEPTH_MAX = 200, COST_COMPARISON_STEP = 60, TAG_UNCHANGED = KINDS_ALL + 1 };

struct comparison {
	struct pair_set pairs;
	struct schema_budget budget;
	struct jsonschema_scratch scratch;
	unsigned depth;
	/* The first obstacle that no other way of proof has overcome. */
	struct obstacle {
		const struct json_value *place; /* in either schema, or NULL */
		const char *keyword, *problem;
	} obstacle;
};

static bool subschema_is_included(
	struct comparison *check, const struct subschema *older, const struct subschema *newer, unsigned kinds);

static bool comparison_fail(
	struct comparison *check, const struct json_value *place, const char *keyword, const char *problem)
{
	if (!check->obstacle.problem) check->obstacle = (struct obstacle) { place, keyword, problem };
	return false;
}

/* Charges a step of the recursion. The caller decrements the depth if this succeeds. */
static bool comparison_enter(struct comparison *check, uint64_t cost)
{
	if (check->depth == COMPARISON_DEPTH_MAX) check->budget.left = -1;
	if (!schema_budget_spend(&check->budget, cost)) return false;
	check->depth++;
	return true;
}

static bool comparison_includes(struct comparison *check, const struct subschema *older, const struct subschema *newer)
{
	return subschema_is_included(check, older, newer, KINDS_ALL);
}

static bool comparison_is_equivalent(struct comparison *check, const struct subschema *a, const struct subschema *b)
{
	struct obstacle before = check->obstacle;
	bool is_equivalent = comparison_includes(check, a, b) && comparison_includes(check, b, a);
	check->obstacle = before;
	return is_equivalent;
}

static const struct subschema *subschema_child(const struct subschema *schema, enum rule_op op)
{
	const struct rule *rule = subschema_rule(schema, op);
	return rule ? rule->children[0] : &subschema_any;
}

/* Skips subschemas that consist of a $ref; `possible_kinds` of the caller has their `type`. */
static const struct subschema *subschema_target(const struct subschema *schema)
{
	for (int i = 0; i < 8; i++) {
		if (schema->rule_count != 1 || schema->rules->op != RULE_ALL_OF || schema->rules->child_count != 1)
			break;
		schema = schema->rules->children[0];
	}
	return schema;
}

/* ---- subschemas with a list of values ---- */

static const struct rule *subschema_values(const struct subschema *schema)
{
	const struct rule *rule = subschema_rule(schema, RULE_CONST);
	return rule ? rule : subschema_rule(schema, RULE_ENUM);
}

/* Returns true if `other` gives the result `expected` for each value that `listing` accepts. */
static bool comparison_values_give(struct comparison *check, const struct subschema *listing,
	const struct subschema *other, unsigned kinds, bool expected)
{
	const struct rule *rule = subschema_values(listing);
	const struct json_value *value = rule->source + (rule->op == RULE_ENUM);
	for (; value != json_value_end(rule->source); value = json_value_end(value)) {
		if (!schema_budget_spend(&check->budget, COST_COMPARISON_STEP)) return false;
		if (json_value_is(value, kinds) && subschema_accepts(listing, value, &check->scratch, &check->budget) &&
			subschema_accepts(other, value, &check->scratch, &check->budget) != expected)
			return false;
	}
	return true;
}

/* Returns true if `a` requires a property with a list of values, none of which `b` accepts there. */
static bool comparison_has_discriminator(struct comparison *check, const struct subschema *a, const struct subschema *b)
{
	const struct rule *required = subschema_rule(a, RULE_REQUIRED), *ours = subschema_rule(a, RULE_PROPERTIES),
			  *theirs = subschema_rule(b, RULE_PROPERTIES);
	if (!required || !ours || !theirs) return false;
	JSON_EACH_ITEM (name, required->source) {
		if (!schema_budget_spend(&check->budget, COST_COMPARISON_STEP)) return false;
		const struct json_set_slot *our = json_set_find(&ours->set, name, &check->budget);
		const struct json_set_slot *their = json_set_find(&theirs->set, name, &check->budget);
		if (!our || !their) continue;
		const struct subschema *tag = subschema_target(ours->children[our->position]);
		if (subschema_values(tag) &&
			comparison_values_give(check, tag, theirs->children[their->position], KINDS_ALL, false))
			return true;
	}
	return false;
}

static bool comparison_is_disjoint(
	struct comparison *check, const struct subschema *a, const struct subschema *b, unsigned kinds)
{
	if (!schema_budget_spend(&check->budget, COST_COMPARISON_STEP)) return false;
	kinds &= a->possible_kinds & b->possible_kinds;
	if (!kinds) return true;
	a = subschema_target(a);
	if (subschema_values(a)) return comparison_values_give(check, a, b, kinds, false);
	return kinds == KINDS_OBJECT && comparison_has_discriminator(check, a, subschema_target(b));
}

/* ---- one new rule against the old subschema's own rules ---- */

struct implication {
	struct comparison *check;
	const struct subschema *older;
	const struct subschema *newer; /* has the rule */
	const struct rule *rule;
	unsigned kinds;
};

/* Returns true if one old rule with the same operation is at least as strict. */
static bool rule_is_as_strict(struct comparison *check, const struct rule *old, const struct rule *rule, unsigned kinds)
{
	int order;
	switch (rule->op) {
	case RULE_MINIMUM:
	case RULE_MAXIMUM:
		order = json_decimal_compare(old->number, rule->number);
		return order == 0 ? old->is_exclusive || !rule->is_exclusive
				  : (order > 0) == (rule->op == RULE_MINIMUM);
	case RULE_MULTIPLE_OF: return json_decimal_is_multiple(old->number, rule->number);
	case RULE_SIZE_MIN: return old->min >= rule->min;
	case RULE_SIZE_MAX: return old->max <= rule->max;
	case RULE_PATTERN: return json_value_equals(old->source, rule->source, &check->budget);
	case RULE_UNIQUE_ITEMS: return true;
	case RULE_METASCHEMA: return old->min == rule->min;
	case RULE_CONTAINS:
		return old->min >= rule->min && old->max <= rule->max &&
		       comparison_includes(check, old->children[0], rule->children[0]) &&
		       (rule->max == UINT64_MAX ||
			       comparison_is_equivalent(check, old->children[0], rule->children[0]));
	case RULE_NOT: return subschema_is_included(check, rule->children[0], old->children[0], kinds);
	case RULE_IF:
		return comparison_is_equivalent(check, old->children[0], rule->children[0]) &&
		       subschema_is_included(check, old->children[1], rule->children[1], kinds) &&
		       subschema_is_included(check, old->children[2], rule->children[2], kinds);
	case RULE_ONE_OF:
		if (old->child_count != rule->child_count) return false;
		for (uint32_t i = 0; i < rule->child_count; i++)
			if (!comparison_is_equivalent(check, old->children[i], rule->children[i])) return false;
		return true;
	default: return false;
	}
}

static bool implied_by_same_rule(const struct implication *step)
{
	for (uint32_t i = 0; i < step->older->rule_count; i++) {
		const struct rule *old = &step->older->rules[i];
		if (old->op == step->rule->op && old->kinds == step->rule->kinds &&
			schema_budget_spend(&step->check->budget, json_decimal_cost(old->source)) &&
			rule_is_as_strict(step->check, old, step->rule, step->kinds))
			return true;
	}
	return false;
}

static bool implied_required(const struct implication *step)
{
	const struct rule *old = subschema_rule(step->older, RULE_REQUIRED);
	JSON_EACH_ITEM (name, step->rule->source)
		if (!old || !json_set_find(&old->set, name, &step->check->budget))
			return comparison_fail(step->check, name, step->rule->keyword, "the property was optional");
	return true;
}

static bool implied_items(const struct implication *step)
{
	const struct rule *rule = step->rule, *prefix = subschema_rule(step->older, RULE_PREFIX_ITEMS);
	const struct subschema *rest = subschema_child(step->older, RULE_ITEMS);
	uint32_t prefix_count = prefix ? prefix->child_count : 0;
	if (rule->op == RULE_PREFIX_ITEMS) {
		for (uint32_t i = 0; i < rule->child_count; i++)
			if (!comparison_includes(
				    step->check, i < prefix_count ? prefix->children[i] : rest, rule->children[i]))
				return false;
		return true;
	}
	for (uint64_t i = rule->min; i < prefix_count; i++)
		if (!comparison_includes(step->check, prefix->children[i], rule->children[0])) return false;
	return comparison_includes(step->check, rest, rule->children[0]);
}

/* Returns the index of the first of the rule's patterns that matches the name, or -1. */
static int64_t comparison_match(struct comparison *check, const struct rule *rule, const struct json_value *name)
{
	for (uint32_t i = 0; rule && i < rule->pattern_count; i++) {
		enum regex_result result = regex_search(rule->patterns[i].regex, &check->scratch.matcher,
			json_value_text(name), name->is_ascii, &check->budget);
		if (result == REGEX_MATCH) return i;
		if (result == REGEX_UNDECIDED) {
			check->budget.left = -1;
			break;
		}
	}
	return -1;
}

/* Returns the index of the rule's pattern with the same text, or -1. */
static int64_t comparison_find_pattern(struct comparison *check, const struct rule *rule, const struct pattern *pattern)
{
	for (uint32_t i = 0; rule && i < rule->pattern_count; i++)
		if (json_value_equals(rule->patterns[i].source, pattern->source, &check->budget)) return i;
	return -1;
}

/* Returns a subschema that applies to the property with this name. */
static const struct subschema *comparison_property(
	struct comparison *check, const struct subschema *schema, const struct json_value *name)
{
	const struct rule *named = subschema_rule(schema, RULE_PROPERTIES);
	const struct rule *matched = subschema_rule(schema, RULE_PATTERN_PROPERTIES);
	const struct json_set_slot *slot = named ? json_set_find(&named->set, name, &check->budget) : NULL;
	if (slot) return named->children[slot->position];
	int64_t index = comparison_match(check, matched, name);
	return index >= 0 ? matched->children[index] : subschema_child(schema, RULE_OTHER_PROPERTIES);
}

static bool implied_properties(const struct implication *step)
{
	struct comparison *check = step->check;
	const struct subschema *const *child = step->rule->children;
	JSON_EACH_KEY (name, step->rule->source) {
		const struct subschema *old = comparison_property(check, step->older, name);
		struct obstacle before = check->obstacle;
		if (comparison_includes(check, old, *child++)) continue;
		if (old != &subschema_any) return false;
		check->obstacle = before;
		return comparison_fail(check, name, "properties",
			"the old version allows any value here, because it lacks \"additionalProperties\": false");
	}
	return true;
}

/* Returns true if `newer` includes the old subschemas of all properties, except for those that the new rule `except`
 * names or matches. */
static bool implied_for_properties(
	const struct implication *step, const struct subschema *newer, const struct rule *except)
{
	struct comparison *check = step->check;
	const struct rule *named = subschema_rule(step->older, RULE_PROPERTIES);
	const struct rule *matched = subschema_rule(step->older, RULE_PATTERN_PROPERTIES);
	if (named) {
		const struct subschema *const *child = named->children;
		JSON_EACH_KEY (name, named->source) {
			const struct subschema *old = *child++;
			if (except && (json_set_find(&except->set, name, &check->budget) ||
					      comparison_match(check, except, name) >= 0))
				continue;
			if (!comparison_includes(check, old, newer)) return false;
		}
	}
	for (uint32_t i = 0; matched && i < matched->pattern_count; i++)
		if (comparison_find_pattern(check, except, &matched->patterns[i]) < 0 &&
			!comparison_includes(check, matched->children[i], newer))
			return false;
	return comparison_includes(check, subschema_child(step->older, RULE_OTHER_PROPERTIES), newer);
}

static bool implied_pattern_properties(const struct implication *step)
{
	const struct rule *rule = step->rule, *old = subschema_rule(step->older, RULE_PATTERN_PROPERTIES);
	for (uint32_t i = 0; i < rule->pattern_count; i++) {
		int64_t same = comparison_find_pattern(step->check, old, &rule->patterns[i]);
		if (same >= 0 ? !comparison_includes(step->check, old->children[same], rule->children[i])
			      : !implied_for_properties(step, rule->children[i], NULL))
			return false;
	}
	return true;
}

static bool implied_dependency(
	const struct implication *step, const struct json_value *name, const struct subschema *newer)
{
	for (uint32_t i = 0; i < step->older->rule_count; i++) {
		const struct rule *old = &step->older->rules[i];
		if (old->op != RULE_DEPENDENCIES) continue;
		const struct json_set_slot *slot = json_set_find(&old->set, name, &step->check->budget);
		if (slot && subschema_is_included(step->check, old->children[slot->position], newer, KINDS_OBJECT))
			return true;
	}
	return comparison_property(step->check, step->older, name)->possible_kinds == 0 ||
	       subschema_is_included(step->check, step->older, newer, KINDS_OBJECT);
}

static bool implied_dependencies(const struct implication *step)
{
	const struct subschema *const *child = step->rule->children;
	JSON_EACH_KEY (name, step->rule->source)
		if (!schema_budget_spend(&step->check->budget, COST_COMPARISON_STEP) ||
			!implied_dependency(step, name, *child++))
			return false;
	return true;
}

/* Returns true if one alternative accepts all old values of one kind; for oneOf, the others must accept none. */
static bool implied_alternative(const struct implication *step, unsigned kind)
{
	const struct rule *rule = step->rule;
	for (uint32_t i = 0; i < rule->child_count && schema_budget_spend(&step->check->budget, COST_COMPARISON_STEP);
		i++) {
		if (!(rule->children[i]->possible_kinds & kind) ||
			!subschema_is_included(step->check, step->older, rule->children[i], kind))
			continue;
		for (uint32_t other = 0; rule->op == RULE_ONE_OF && other < rule->child_count; other++)
			if (other != i &&
				!comparison_is_disjoint(step->check, step->older, rule->children[other], kind))
				return false;
		return true;
	}
	return false;
}

static bool implied_alternatives(const struct implication *step)
{
	for (unsigned kind = 1; kind < KINDS_ALL; kind *= 2)
		if (step->kinds & kind && !implied_alternative(step, kind)) return false;
	return true;
}

/* Returns true if both subschemas, and all that they refer to, have the same text. */
static bool subschema_is_unchanged(struct comparison *check, const struct subschema *a, const struct subschema *b)
{
	if (!a->source || !b->source) return a == b;
	size_t pair_count = check->pairs.count;
	if (!comparison_enter(check, PAIR_SET_COST)) return false;
	bool is_same = true;
	if (pair_set_add(&check->pairs, a, b, TAG_UNCHANGED)) {
		is_same = a->draft == b->draft && a->rule_count == b->rule_count &&
			  json_value_equals(a->source, b->source, &check->budget);
		for (uint32_t i = 0; is_same && i < a->rule_count; i++) {
			const struct rule *ours = &a->rules[i], *theirs = &b->rules[i];
			is_same = ours->op == theirs->op && ours->child_count == theirs->child_count;
			for (uint32_t k = 0; is_same && k < ours->child_count; k++)
				is_same = subschema_is_unchanged(check, ours->children[k], theirs->children[k]);
		}
	}
	if (!is_same) pair_set_withdraw(&check->pairs, pair_count);
	check->depth--;
	return is_same;
}

static bool implied_by_own_rules(const struct implication *step)
{
	struct comparison *check = step->check;
	const struct subschema *older = step->older;
	const struct rule *rule = step->rule;
	switch (rule->op) {
	case RULE_SIZE_MIN: return rule->min == 0 || implied_by_same_rule(step);
	case RULE_REQUIRED: return implied_required(step);
	case RULE_PREFIX_ITEMS:
	case RULE_ITEMS: return implied_items(step);
	case RULE_PROPERTIES: return implied_properties(step);
	case RULE_PATTERN_PROPERTIES: return implied_pattern_properties(step);
	case RULE_OTHER_PROPERTIES: return implied_for_properties(step, rule->children[0], rule);
	case RULE_PROPERTY_NAMES:
		return subschema_is_included(check, subschema_child(older, rule->op), rule->children[0], KINDS_STRING);
	case RULE_DEPENDENCIES: return implied_dependencies(step);
	case RULE_ANY_OF: return implied_alternatives(step);
	case RULE_ONE_OF: return implied_by_same_rule(step) || implied_alternatives(step);
	case RULE_NOT:
		return comparison_is_disjoint(check, older, rule->children[0], step->kinds) ||
		       implied_by_same_rule(step);
	case RULE_IF:
		return implied_by_same_rule(step) ||
		       (subschema_is_included(check, older, rule->children[1], step->kinds) &&
			       subschema_is_included(check, older, rule->children[2], step->kinds));
	case RULE_UNEVALUATED:
		return subschema_is_unchanged(check, older, step->newer) ||
		       comparison_includes(check, &subschema_any, rule->children[0]);
	default: return implied_by_same_rule(step);
	}
}

/* ---- subschemas ---- */

static bool rule_is_implied(struct implication step);

/* Returns true if the rule follows from one part of an old allOf or $ref, or from each old alternative. */
static bool implied_by_children(const struct implication *step)
{
	for (uint32_t i = 0; i < step->older->rule_count; i++) {
		const struct rule *old = &step->older->rules[i];
		if (old->op != RULE_ALL_OF && old->op != RULE_ANY_OF && old->op != RULE_ONE_OF) continue;
		bool needs_each = old->op != RULE_ALL_OF, holds = needs_each;
		struct implication part = *step;
		for (uint32_t k = 0; k < old->child_count && holds == needs_each; k++) {
			part.older = old->children[k];
			holds = rule_is_implied(part);
		}
		if (holds) return true;
	}
	return false;
}

/* Validates the old subschema's values against the rule alone; other old subschemas may imply the rules beside it. */
static bool implied_by_values(const struct implication *step)
{
	struct subschema newer = *step->newer;
	if (step->rule->op != RULE_UNEVALUATED) {
		newer.rules += step->rule - newer.rules;
		newer.rule_count = 1;
	}
	return comparison_values_give(step->check, step->older, &newer, step->kinds, true);
}

static bool rule_is_implied(struct implication step)
{
	struct comparison *check = step.check;
	step.kinds &= step.older->possible_kinds;
	if (!comparison_enter(check, COST_COMPARISON_STEP)) return false;
	struct obstacle before = check->obstacle;
	bool holds = step.kinds == 0;
	if (!holds && subschema_values(step.older))
		holds = implied_by_values(&step);
	else if (!holds)
		holds = implied_by_children(&step) || implied_by_own_rules(&step);
	if (holds) check->obstacle = before;
	check->depth--;
	return holds;
}

static bool subschema_rules_follow(
	struct comparison *check, const struct subschema *older, const struct subschema *newer, unsigned kinds)
{
	if (subschema_values(older))
		return comparison_values_give(check, older, newer, kinds, true) ||
		       comparison_fail(check, newer->source, subschema_values(older)->keyword,
			       "a value of the old version is no longer allowed");
	if (newer->kinds == 0)
		return comparison_fail(check, newer->source, newer->keyword, "the old version allows values here");
	if (kinds & ~newer->kinds)
		return comparison_fail(check, newer->source, "type", "the old version allows more types");
	for (uint32_t i = 0; i < newer->rule_count; i++) {
		const struct rule *rule = &newer->rules[i];
		if (rule->op == RULE_ALL_OF) {
			for (uint32_t k = 0; k < rule->child_count; k++)
				if (!subschema_is_included(check, older, rule->children[k], kinds)) return false;
		} else if (!rule_is_implied((struct implication) { check, older, newer, rule, kinds & rule->kinds })) {
			return comparison_fail(
				check, rule->source, rule->keyword, "the rule is new, stricter or changed");
		}
	}
	return true;
}

static bool subschema_is_included(
	struct comparison *check, const struct subschema *older, const struct subschema *newer, unsigned kinds)
{
	kinds &= older->possible_kinds;
	older = subschema_target(older);
	size_t pair_count = check->pairs.count;
	if (!comparison_enter(check, PAIR_SET_COST)) return false;
	bool holds = kinds == 0 || !pair_set_add(&check->pairs, older, newer, kinds) ||
		     subschema_rules_follow(check, older, newer, kinds);
	if (!holds) pair_set_withdraw(&check->pairs, pair_count);
	check->depth--;
	return holds;
}

static bool comparison_report(
	const struct comparison *check, const struct jsonschema *newer, struct schema_error *error)
{
	const struct obstacle *obstacle = &check->obstacle;
	if (schema_budget_is_spent(&check->budget) || !obstacle->problem)
		return schema_error_set(error, "the versions need more work to compare than the limit allows");
	uintptr_t offset = (uintptr_t)obstacle->place - (uintptr_t)newer->tape.values;
	if (offset < newer->tape.count * sizeof *obstacle->place)
		json_value_locate(newer->tape.values, obstacle->place, error);
	return schema_error_set(error, "%s: %s", obstacle->keyword, obstacle->problem);
}

bool jsonschema_is_compatible(const void *older_program, const void *newer_program, struct schema_error *error)
{
	const struct jsonschema *older = older_program, *newer = newer_program;
	struct comparison check = { .budget = { SCHEMA_BUDGET_WORKER } };
	if (json_value_equals(older->tape.values, newer->tape.values, &check.budget)) return true;
	if (older->has_dynamic_ref || newer->has_dynamic_ref)
		return schema_error_set(error, "versions with $dynamicRef or $recursiveRef cannot be compared");
	pair_set_init(&check.pairs);
	bool holds = comparison_includes(&check, older->root, newer->root) && !schema_budget_is_spent(&check.budget);
	pair_set_deinit(&check.pairs);
	jsonschema_scratch_deinit(&check.scratch);
	return holds || comparison_report(&check, newer, error);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The rules for the items of arrays and the members of objects. */
#include <inttypes.h>

#include "jsonschema/evaluation.h"

enum { COST_STEP = 4, COST_UNIQUE_SLOT = 30 };

/* Charges one pass over the items or members. */
static bool evaluation_spend_pass(const struct evaluation_frame *frame)
{
	return evaluation_spend(frame, COST_STEP * (uint64_t)frame->value->size);
}

static bool evaluation_apply_at(const struct evaluation_frame *frame, const struct subschema *schema,
	const struct json_value *value, uint32_t index)
{
	evaluation_mark(frame, index);
	return evaluation_apply(frame, schema, value);
}

/* ---- arrays ---- */

bool rule_check_unique_items(const struct evaluation_frame *frame, const struct rule *rule)
{
	(void)rule;
	const struct json_value *array = frame->value;
	if (!evaluation_spend(frame, COST_UNIQUE_SLOT * (uint64_t)array->size)) return false;
	struct json_set set;
	json_set_init(
		&set, buf_reserve(&frame->run->scratch->tape.set_memory, json_set_bytes(array->size)), array->size);
	JSON_EACH_ITEM (item, array) {
		const struct json_set_slot *equal = json_set_add(&set, item, frame->run->budget);
		if (equal)
			return evaluation_fail(frame, "uniqueItems: items %" PRIu32 " and %" PRIu32 " are equal",
				equal->position, set.count);
		if (schema_budget_is_spent(frame->run->budget)) return false;
	}
	return true;
}

bool rule_check_prefix_items(const struct evaluation_frame *frame, const struct rule *rule)
{
	uint32_t index = 0;
	JSON_EACH_ITEM (item, frame->value) {
		if (index == rule->child_count) break;
		if (!evaluation_apply_at(frame, rule->children[index], item, index)) return false;
		index++;
	}
	return true;
}

bool rule_check_items(const struct evaluation_frame *frame, const struct rule *rule)
{
	uint32_t index = 0;
	JSON_EACH_ITEM (item, frame->value) {
		if (index >= rule->min && !evaluation_apply_at(frame, rule->children[0], item, index)) return false;
		index++;
	}
	return true;
}

bool rule_check_contains(const struct evaluation_frame *frame, const struct rule *rule)
{
	bool is_marking = frame->has_marks && frame->schema->draft != DRAFT_2019;
	uint64_t count = 0;
	uint32_t index = 0;
	JSON_EACH_ITEM (item, frame->value) {
		if (count >= rule->min && rule->max == UINT64_MAX && !is_marking) return true;
		if (evaluation_try(frame, rule->children[0], item)) {
			count++;
			if (is_marking) evaluation_mark(frame, index);
		}
		if (schema_budget_is_spent(frame->run->budget)) return false;
		index++;
	}
	if (count > rule->max)
		return evaluation_fail(
			frame, "maxContains: %" PRIu64 " items match, more than %" PRIu64, count, rule->max);
	return count >= rule->min ||
	       evaluation_fail(frame, "contains: %" PRIu64 " items match, fewer than %" PRIu64, count, rule->min);
}

/* ---- objects ---- */

bool rule_check_required(const struct evaluation_frame *frame, const struct rule *rule)
{
	struct schema_budget *budget = frame->run->budget;
	if (!evaluation_spend_pass(frame)) return false;
	/* Keys are unique, so counting is enough. */
	uint32_t missing = rule->set.count;
	JSON_EACH_KEY (key, frame->value) {
		if (missing == 0) break;
		if (json_set_find(&rule->set, key, budget)) missing--;
	}
	if (missing == 0 || frame->run->quiet_depth > 0) return missing == 0;
	JSON_EACH_ITEM (name, rule->source)
		if (!json_value_member(frame->value, json_value_text(name), budget))
			return evaluation_fail(
				frame, "%s: the property \"%.*s\" is missing", rule->keyword, JSON_FMT(name));
	return false;
}

bool rule_check_properties(const struct evaluation_frame *frame, const struct rule *rule)
{
	if (!evaluation_spend_pass(frame)) return false;
	uint32_t index = 0;
	JSON_EACH_KEY (key, frame->value) {
		const struct json_set_slot *slot = json_set_find(&rule->set, key, frame->run->budget);
		if (slot && !evaluation_apply_at(frame, rule->children[slot->position], key + 1, index)) return false;
		index++;
	}
	return true;
}

bool rule_check_pattern_properties(const struct evaluation_frame *frame, const struct rule *rule)
{
	if (!evaluation_spend_pass(frame)) return false;
	uint32_t index = 0;
	JSON_EACH_KEY (key, frame->value) {
		for (uint32_t i = 0; i < rule->pattern_count; i++) {
			if (evaluation_search(frame, &rule->patterns[i], key) &&
				!evaluation_apply_at(frame, rule->children[i], key + 1, index))
				return false;
			if (schema_budget_is_spent(frame->run->budget)) return false;
		}
		index++;
	}
	return true;
}

bool rule_check_other_properties(const struct evaluation_frame *frame, const struct rule *rule)
{
	if (!evaluation_spend_pass(frame)) return false;
	uint32_t index = 0;
	JSON_EACH_KEY (key, frame->value) {
		bool is_known = json_set_find(&rule->set, key, frame->run->budget);
		for (uint32_t i = 0; !is_known && i < rule->pattern_count; i++)
			is_known = evaluation_search(frame, &rule->patterns[i], key);
		if (!is_known && !evaluation_apply_at(frame, rule->children[0], key + 1, index)) return false;
		index++;
	}
	return true;
}

bool rule_check_property_names(const struct evaluation_frame *frame, const struct rule *rule)
{
	JSON_EACH_KEY (key, frame->value)
		if (!evaluation_try(frame, rule->children[0], key))
			return evaluation_fail(frame, "propertyNames: the name \"%.*s\" is not allowed", JSON_FMT(key));
	return true;
}

bool rule_check_dependencies(const struct evaluation_frame *frame, const struct rule *rule)
{
	if (!evaluation_spend_pass(frame)) return false;
	JSON_EACH_KEY (key, frame->value) {
		const struct json_set_slot *slot = json_set_find(&rule->set, key, frame->run->budget);
		if (slot && !evaluation_apply(frame, rule->children[slot->position], frame->value)) return false;
	}
	return true;
}

/* ---- both ---- */

bool rule_check_unevaluated(const struct evaluation_frame *frame, const struct rule *rule)
{
	if (!evaluation_spend_pass(frame)) return false;
	const struct json_value *next = frame->value + 1;
	for (uint32_t index = 0; index < frame->value->size; index++, next = json_value_end(next)) {
		if (frame->value->kind == KIND_OBJECT) next++;
		if (!evaluation_is_marked(frame, index) && !evaluation_apply_at(frame, rule->children[0], next, index))
			return false;
	}
	return true;
}

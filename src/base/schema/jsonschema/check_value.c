/* SPDX-License-Identifier: Apache-2.0 */
/* The rules that check a value without applying a subschema. Messages quote numbers and keys of the document, but no
 * other strings: those may be long or confidential. */
#include <inttypes.h>

#include "jsonschema/evaluation.h"
#include "jsonschema/keyword.h"

enum { COST_DIVISION = 12 };

bool rule_check_const(const struct evaluation_frame *frame, const struct rule *rule)
{
	if (json_value_equals(frame->value, rule->source, frame->run->budget)) return true;
	if (json_value_is(rule->source, KINDS_STRING | KINDS_NUMBER))
		return evaluation_fail(frame, "const: the value is not %.*s", JSON_FMT(rule->source));
	return evaluation_fail(frame, "const: the value differs from the constant");
}

bool rule_check_enum(const struct evaluation_frame *frame, const struct rule *rule)
{
	return json_set_find(&rule->set, frame->value, frame->run->budget) ||
	       evaluation_fail(frame, "enum: the value is none of the %" PRIu32 " allowed values", rule->set.count);
}

bool rule_check_bound(const struct evaluation_frame *frame, const struct rule *rule)
{
	static const char *const relations[2][2] = { { "greater than", "not less than" },
		{ "less than", "not greater than" } };
	if (!evaluation_spend(frame, json_decimal_cost(frame->value))) return false;
	struct json_decimal number = json_decimal_of(json_value_text(frame->value));
	bool is_minimum = rule->op == RULE_MINIMUM;
	int order = json_decimal_compare(&number, rule->number);
	if (order == 0 ? !rule->is_exclusive : (order > 0) == is_minimum) return true;
	return evaluation_fail(frame, "%s: %.*s is %s %.*s", rule->keyword, JSON_FMT(frame->value),
		relations[is_minimum][rule->is_exclusive], JSON_FMT(rule->source));
}

bool rule_check_multiple(const struct evaluation_frame *frame, const struct rule *rule)
{
	struct json_decimal number = json_decimal_of(json_value_text(frame->value));
	int64_t zeros = (int64_t)number.exponent - rule->number->exponent;
	uint64_t divisions = frame->value->size + (zeros > 0 ? u64_min((uint64_t)zeros, 64) : 0);
	if (!evaluation_spend(frame, json_decimal_cost(frame->value) + COST_DIVISION * divisions)) return false;
	return json_decimal_is_multiple(&number, rule->number) ||
	       evaluation_fail(frame, "multipleOf: %.*s is not a multiple of %.*s", JSON_FMT(frame->value),
		       JSON_FMT(rule->source));
}

bool rule_check_size(const struct evaluation_frame *frame, const struct rule *rule)
{
	const struct json_value *value = frame->value;
	uint64_t size = value->size;
	if (value->kind == KIND_STRING && !value->is_ascii) {
		if (!evaluation_spend(frame, value->size)) return false;
		for (uint32_t i = 0; i < value->size; i++) size -= (value->text[i] & 0xc0) == 0x80;
	}
	bool is_minimum = rule->op == RULE_SIZE_MIN;
	if (is_minimum ? size >= rule->min : size <= rule->max) return true;
	const char *unit = value->kind == KIND_STRING  ? "characters"
			   : value->kind == KIND_ARRAY ? "items"
						       : "properties";
	return evaluation_fail(frame, "%s: the number of %s is %" PRIu64 ", %s than %.*s", rule->keyword, unit, size,
		is_minimum ? "less" : "more", JSON_FMT(rule->source));
}

bool rule_check_pattern(const struct evaluation_frame *frame, const struct rule *rule)
{
	if (evaluation_search(frame, rule->patterns, frame->value)) return true;
	(void)evaluation_fail(frame, "pattern: the string does not match %.*s", JSON_FMT(rule->source));
	if (evaluation_reports(frame->run)) frame->run->error->pattern = json_value_text(rule->source);
	return false;
}

/* Checks a value that should be a schema, with the table that the compiler uses. The depth of the document bounds the
 * recursion. */
static bool metaschema_check(const struct evaluation_frame *frame, const struct json_value *value, enum draft draft)
{
	struct evaluation_frame place = { .run = frame->run, .value = value };
	if (!evaluation_spend(frame, KEYWORD_FIND_COST)) return false;
	if (value->kind == KIND_BOOLEAN) return true;
	if (value->kind != KIND_OBJECT)
		return evaluation_fail(&place, "$ref: a schema must be an object, true or false");
	uint32_t index = 0;
	JSON_EACH_KEY (key, value) {
		const struct json_value *member = place.value = key + 1;
		uint64_t length = json_value_is(member, KINDS_NUMBER) ? member->size
								      : (uint64_t)(json_value_end(member) - member);
		if (!evaluation_spend(frame, KEYWORD_FIND_COST + 20 * length)) return false;
		const struct keyword *keyword = keyword_find(key, draft);
		index++;
		if (!keyword) continue;
		if (value == frame->value) evaluation_mark(frame, index - 1);
		const char *form = keyword_check(keyword, member, draft);
		if (form) return evaluation_fail(&place, "$ref: %s must be %s", keyword->name, form);
		for (const struct json_value *child = NULL; (child = keyword_next_schema(keyword, member, child));)
			if (!metaschema_check(frame, child, draft)) return false;
	}
	return true;
}

bool rule_check_metaschema(const struct evaluation_frame *frame, const struct rule *rule)
{
	return metaschema_check(frame, frame->value, (enum draft)rule->min);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Applies subschemas to values, combines their results, and holds JSON Schema's row of the table of types. */
#include <inttypes.h>
#include <stdio.h>

#include "jsonschema/evaluation.h"

enum { COST_SUBSCHEMA = 12, COST_RULE = 6, COST_SCOPE_STEP = 4, MARKS_KEEP_BYTES = 64 * 1024 };

bool evaluation_reports(const struct evaluation *run)
{
	return run->quiet_depth == 0 && !schema_budget_is_spent(run->budget);
}

bool evaluation_fail(const struct evaluation_frame *frame, const char *format, ...)
{
	struct evaluation *run = frame->run;
	if (!evaluation_reports(run)) return false;
	va_list arguments;
	va_start(arguments, format);
	schema_error_vset(run->error, format, arguments);
	va_end(arguments);
	run->failed = frame->value;
	return false;
}

/* Ends the validation at a fixed limit, by withholding the budget. No enclosing `not` can make the document valid. */
static bool evaluation_stop(struct evaluation *run, const struct json_value *place)
{
	run->failed = place;
	run->has_reached_limit = true;
	run->budget_at_limit = run->budget->left;
	run->budget->left = -1;
	return false;
}

bool evaluation_search(
	const struct evaluation_frame *frame, const struct pattern *pattern, const struct json_value *string)
{
	struct evaluation *run = frame->run;
	enum regex_result result = regex_search(
		pattern->regex, &run->scratch->matcher, json_value_text(string), string->is_ascii, run->budget);
	if (result != REGEX_UNDECIDED || schema_budget_is_spent(run->budget)) return result == REGEX_MATCH;
	schema_error_set(run->error, "pattern: matching %.*s needs more than %d MiB", JSON_FMT(pattern->source),
		REGEX_MATCH_MEMORY_KIB_MAX / 1024);
	return evaluation_stop(run, string);
}

bool evaluation_try(
	const struct evaluation_frame *parent, const struct subschema *schema, const struct json_value *value)
{
	parent->run->quiet_depth++;
	bool is_valid = evaluation_apply(parent, schema, value);
	parent->run->quiet_depth--;
	return is_valid;
}

/* ---- rules that apply subschemas to the same value ---- */

static bool rule_check_all_of(const struct evaluation_frame *frame, const struct rule *rule)
{
	for (uint32_t i = 0; i < rule->child_count; i++)
		if (!evaluation_apply(frame, rule->children[i], frame->value)) return false;
	return true;
}

/* Checks anyOf and oneOf. */
static bool rule_check_alternatives(const struct evaluation_frame *frame, const struct rule *rule)
{
	if (!evaluation_spend(frame, 3 * (uint64_t)rule->child_count)) return false;
	uint32_t candidate_count = 0, last = 0;
	for (uint32_t i = 0; i < rule->child_count; i++) {
		if (!json_value_is(frame->value, rule->children[i]->possible_kinds)) continue;
		candidate_count++;
		last = i;
	}
	/* If the kind of the value selects one alternative, its error is more useful than "none matches". */
	if (candidate_count == 1) return evaluation_apply(frame, rule->children[last], frame->value);

	bool has_match = false;
	for (uint32_t i = 0; i < rule->child_count; i++) {
		if (!evaluation_try(frame, rule->children[i], frame->value)) continue;
		if (rule->op == RULE_ANY_OF && !frame->has_marks) return true;
		if (rule->op == RULE_ONE_OF && has_match)
			return evaluation_fail(
				frame, "oneOf: the value matches both alternative %" PRIu32 " and %" PRIu32, last, i);
		has_match = true;
		last = i;
	}
	return has_match || evaluation_fail(frame, "%s: the value matches none of the %" PRIu32 " alternatives",
				    rule->keyword, rule->child_count);
}

static bool rule_check_not(const struct evaluation_frame *frame, const struct rule *rule)
{
	return !evaluation_try(frame, rule->children[0], frame->value) ||
	       evaluation_fail(frame, "not: the value matches the forbidden schema");
}

static bool rule_check_if(const struct evaluation_frame *frame, const struct rule *rule)
{
	bool holds = evaluation_try(frame, rule->children[0], frame->value);
	return evaluation_apply(frame, rule->children[holds ? 1 : 2], frame->value);
}

/* The outermost resource in the dynamic scope that has the anchor is the target. */
static bool rule_check_dynamic_ref(const struct evaluation_frame *frame, const struct rule *rule)
{
	const struct subschema *target = rule->children[0];
	const struct resource *searched = NULL;
	if (!evaluation_spend(frame, COST_SCOPE_STEP * (uint64_t)frame->run->depth)) return false;
	for (const struct evaluation_frame *scope = frame; scope->schema; scope = scope->parent) {
		if (scope->schema->resource == searched) continue;
		searched = scope->schema->resource;
		for (const struct dynamic_anchor *anchor = searched->dynamic_anchors; anchor; anchor = anchor->next) {
			if (!evaluation_spend(frame, 2 * (uint64_t)COST_SCOPE_STEP + rule->anchor.n / 8)) return false;
			if (slice_eq(anchor->name, rule->anchor)) target = anchor->target;
		}
	}
	return evaluation_apply(frame, target, frame->value);
}

static rule_check_fn *const rule_checks[RULE_OP_COUNT] = {
	[RULE_CONST] = rule_check_const,
	[RULE_ENUM] = rule_check_enum,
	[RULE_MINIMUM] = rule_check_bound,
	[RULE_MAXIMUM] = rule_check_bound,
	[RULE_MULTIPLE_OF] = rule_check_multiple,
	[RULE_SIZE_MIN] = rule_check_size,
	[RULE_SIZE_MAX] = rule_check_size,
	[RULE_PATTERN] = rule_check_pattern,
	[RULE_UNIQUE_ITEMS] = rule_check_unique_items,
	[RULE_PREFIX_ITEMS] = rule_check_prefix_items,
	[RULE_ITEMS] = rule_check_items,
	[RULE_CONTAINS] = rule_check_contains,
	[RULE_REQUIRED] = rule_check_required,
	[RULE_PROPERTIES] = rule_check_properties,
	[RULE_PATTERN_PROPERTIES] = rule_check_pattern_properties,
	[RULE_OTHER_PROPERTIES] = rule_check_other_properties,
	[RULE_PROPERTY_NAMES] = rule_check_property_names,
	[RULE_METASCHEMA] = rule_check_metaschema,
	[RULE_DYNAMIC_REF] = rule_check_dynamic_ref,
	[RULE_DEPENDENCIES] = rule_check_dependencies,
	[RULE_ALL_OF] = rule_check_all_of,
	[RULE_ANY_OF] = rule_check_alternatives,
	[RULE_ONE_OF] = rule_check_alternatives,
	[RULE_NOT] = rule_check_not,
	[RULE_IF] = rule_check_if,
	[RULE_UNEVALUATED] = rule_check_unevaluated,
};

/* ---- one subschema ---- */

/* Not inlined, to keep its buffer out of the recursion's frames. */
static __attribute__((noinline)) bool evaluation_fail_type(const struct evaluation_frame *frame)
{
	unsigned kinds = frame->schema->kinds;
	if (frame->run->quiet_depth > 0) return false;
	if (kinds == 0) {
		(void)evaluation_fail(frame, "%s: no value is allowed here", frame->schema->keyword);
		if (evaluation_reports(frame->run))
			frame->run->error->is_unknown_property =
				strcmp(frame->schema->keyword, "additionalProperties") == 0;
		return false;
	}
	if (kinds & 1u << KIND_FRACTION) kinds &= ~(unsigned)KINDS_INTEGER;
	char names[80] = "";
	for (enum json_kind kind = KIND_NULL; kind <= KIND_OBJECT; kind++) {
		size_t n = strlen(names);
		if (kinds & 1u << kind)
			(void)snprintf(names + n, sizeof names - n, "%s%s", n ? " or " : "", json_kind_name(kind));
	}
	return evaluation_fail(frame, "type: expected %s, found %s", names, json_kind_name(frame->value->kind));
}

static size_t evaluation_marks_bytes(const struct evaluation_frame *frame) { return frame->value->size / 8 + 1; }

static bool evaluation_push_marks(struct evaluation_frame *frame)
{
	struct buf *marks = &frame->run->scratch->marks;
	size_t bytes = evaluation_marks_bytes(frame);
	if (!evaluation_spend(frame, COST_SUBSCHEMA + 8 * (uint64_t)bytes)) return false;
	memset(buf_reserve(marks, bytes), 0, bytes);
	frame->has_marks = true;
	frame->marks_at = marks->n;
	marks->n += bytes;
	return true;
}

static void evaluation_pop_marks(const struct evaluation_frame *frame, bool is_passed_on)
{
	struct buf *marks = &frame->run->scratch->marks;
	for (size_t i = 0; is_passed_on && i < evaluation_marks_bytes(frame); i++)
		marks->p[frame->parent->marks_at + i] |= marks->p[frame->marks_at + i];
	marks->n = frame->marks_at;
}

bool evaluation_apply(
	const struct evaluation_frame *parent, const struct subschema *schema, const struct json_value *value)
{
	struct evaluation *run = parent->run;
	struct evaluation_frame frame = { .run = run, .parent = parent, .schema = schema, .value = value };
	unsigned kind = json_value_kinds(value);
	if (!schema_budget_spend(run->budget, COST_SUBSCHEMA + COST_RULE * (uint64_t)schema->rule_count)) return false;
	if (!(schema->kinds & kind)) return evaluation_fail_type(&frame);
	if (schema->rule_count == 0) return true;
	if (run->depth == JSONSCHEMA_NESTING_MAX) {
		schema_error_set(run->error, "more than %d subschemas apply within each other", JSONSCHEMA_NESTING_MAX);
		return evaluation_stop(run, value);
	}
	bool parent_needs_marks = parent->has_marks && parent->value == value;
	if ((parent_needs_marks || (schema->has_unevaluated && value->kind >= KIND_ARRAY)) &&
		!evaluation_push_marks(&frame))
		return false;

	bool is_valid = true;
	run->depth++;
	for (const struct rule *rule = schema->rules; is_valid && rule < schema->rules + schema->rule_count; rule++)
		if (rule->kinds & kind)
			is_valid = rule_checks[rule->op](&frame, rule) && !schema_budget_is_spent(run->budget);
	run->depth--;
	if (frame.has_marks) evaluation_pop_marks(&frame, is_valid && parent_needs_marks);
	return is_valid;
}

bool subschema_accepts(const struct subschema *schema, const struct json_value *value,
	struct jsonschema_scratch *scratch, struct schema_budget *budget)
{
	struct schema_error unused;
	struct evaluation run = { .scratch = scratch, .budget = budget, .error = &unused };
	return evaluation_try(&(struct evaluation_frame) { .run = &run }, schema, value);
}

/* ---- the row ---- */

static bool jsonschema_validate(const void *compiled, void *memory, struct slice document, struct schema_budget *budget,
	struct schema_error *error)
{
	const struct jsonschema *program = compiled;
	struct jsonschema_scratch *scratch = memory;
	struct evaluation run = { .scratch = scratch, .budget = budget, .error = error };
	bool is_valid =
		json_tape_parse(&scratch->tape, document, budget, error) &&
		evaluation_apply(&(struct evaluation_frame) { .run = &run }, program->root, scratch->tape.values);
	if (run.has_reached_limit) budget->left = run.budget_at_limit;
	if (!is_valid && run.failed) json_value_locate(scratch->tape.values, run.failed, error);
	json_tape_trim(&scratch->tape);
	if (scratch->marks.cap > MARKS_KEEP_BYTES) buf_deinit(&scratch->marks);
	return is_valid;
}

static void *jsonschema_scratch_new(void) { return NEW(struct jsonschema_scratch); }

void jsonschema_scratch_deinit(struct jsonschema_scratch *scratch)
{
	json_tape_deinit(&scratch->tape);
	regex_matcher_free(scratch->matcher);
	buf_deinit(&scratch->marks);
}

static void jsonschema_scratch_free(void *scratch)
{
	jsonschema_scratch_deinit(scratch);
	mem_free(scratch);
}

const struct schema_ops schema_json_ops = {
	.compile = jsonschema_compile,
	.free = jsonschema_free,
	.scratch_new = jsonschema_scratch_new,
	.scratch_free = jsonschema_scratch_free,
	.validate = jsonschema_validate,
	.is_compatible = jsonschema_is_compatible,
	.usefulness = jsonschema_usefulness,
	.bundle = jsonschema_bundle,
};

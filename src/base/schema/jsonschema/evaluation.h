/* SPDX-License-Identifier: Apache-2.0 */
/* The state of one validation, shared by validate.c and the files with the rules.
 *
 * When the budget is used up or a limit is reached, every evaluation fails at once. `not` and `if` may turn such a
 * failure into a success, so the result counts only if the budget is not used up at the end. */
#ifndef THEBES_SCHEMA_JSONSCHEMA_EVALUATION_H
#define THEBES_SCHEMA_JSONSCHEMA_EVALUATION_H

#include "jsonschema/program.h"

struct evaluation {
	struct jsonschema_scratch *scratch;
	struct schema_budget *budget;
	struct schema_error *error;
	const struct json_value *failed; /* the place of the error */
	unsigned quiet_depth;            /* above 0, a failure is no error, as in an alternative of anyOf */
	unsigned depth;
	bool has_reached_limit;
	int64_t budget_at_limit;
};

/* One subschema applied to one value. The chain of frames is the dynamic scope. */
struct evaluation_frame {
	struct evaluation *run;
	const struct evaluation_frame *parent;
	const struct subschema *schema;
	const struct json_value *value;
	bool has_marks;
	size_t marks_at; /* the offset of a bitmap in scratch->marks, with a bit for each item or member */
};

/* Returns true if the value passes the rule. The value has one of the rule's kinds. */
typedef bool rule_check_fn(const struct evaluation_frame *frame, const struct rule *rule);
rule_check_fn rule_check_const, rule_check_enum, rule_check_bound, rule_check_multiple, rule_check_size,
	rule_check_pattern, rule_check_metaschema;
rule_check_fn rule_check_unique_items, rule_check_prefix_items, rule_check_items, rule_check_contains,
	rule_check_required, rule_check_properties, rule_check_pattern_properties, rule_check_other_properties,
	rule_check_property_names, rule_check_dependencies, rule_check_unevaluated;

/* Applies a subschema to the frame's value, or to a value inside it. The first kind of application passes its marks
 * on to the frame if it succeeds. */
bool evaluation_apply(
	const struct evaluation_frame *parent, const struct subschema *schema, const struct json_value *value);
/* The same, but a failure is no error. */
bool evaluation_try(
	const struct evaluation_frame *parent, const struct subschema *schema, const struct json_value *value);
/* Records an error at the frame's value, unless failures are quiet. Returns false. */
bool evaluation_fail(const struct evaluation_frame *frame, const char *format, ...) printf_like(2, 3);
bool evaluation_reports(const struct evaluation *run); /* evaluation_fail writes the error */
/* Returns true if the string matches. */
bool evaluation_search(
	const struct evaluation_frame *frame, const struct pattern *pattern, const struct json_value *string);

static inline bool evaluation_spend(const struct evaluation_frame *frame, uint64_t units)
{
	return schema_budget_spend(frame->run->budget, units);
}

/* Records that an item or member was evaluated. */
static inline void evaluation_mark(const struct evaluation_frame *frame, uint32_t index)
{
	if (frame->has_marks) frame->run->scratch->marks.p[frame->marks_at + index / 8] |= (uint8_t)(1 << index % 8);
}

static inline bool evaluation_is_marked(const struct evaluation_frame *frame, uint32_t index)
{
	return frame->run->scratch->marks.p[frame->marks_at + index / 8] >> index % 8 & 1;
}

#endif

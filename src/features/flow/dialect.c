/* SPDX-License-Identifier: Apache-2.0 */
/* New rules for expressions would change the outputs of a running flow, and split the keys of its totals. So a flow keeps
 * its dialect until a user changes an expression, and an aggregate until a new start discards its state. */
#include "thebes/flow_dialect.h"

#include "context.h"
#include "thebes/stream/dialect.h"

static bool field_differs(const json_t *before, const json_t *after, const char *key)
{
	const json_t *a = json_object_get(before, key), *b = json_object_get(after, key);
	return a != b && !json_equal(a, b);
}

static bool flow_changes_expression(const json_t *before, const json_t *after)
{
	static const char *const steps[] = { "where", "key", "set", "call" };
	static const char *const templates[] = { "to", "else", "subject" };
	for (size_t i = 0; i < COUNT_OF(steps); i++)
		if (field_differs(before, after, steps[i])) return true;
	for (size_t i = 0; i < COUNT_OF(templates); i++)
		if (field_differs(before, after, templates[i]) && strchr(json_get_text(after, templates[i]), '{'))
			return true;
	return false;
}

void flow_dialect_choose(json_t *fields, const struct object *old, const struct log *log)
{
	if (log_expr_checks_refusal(log)) return;
	json_auto_t *before = old ? flow_object_fields(old) : nullptr;
	const bool starts = !old || field_differs(before, fields, "since");
	if (starts || (!flow_aggregates(fields) && flow_changes_expression(before, fields)))
		json_field_set(fields, FLOW_CHECKED_KEY, json_true());
}

bool flow_dialect_is_allowed(const json_t *fields, const struct log *log, struct js_error *e)
{
	const char *refusal = log_expr_checks_refusal(log);
	if (!refusal) return true;
	if (json_object_get(fields, FLOW_CHECKED_KEY))
		return js_error_set(e, JS_FLOW_INVALID, "it has the newest rules for expressions: %s", refusal);

	struct flow_definition d;
	unsigned needs = 0;
	if (flow_definition_init(&d, fields, &(struct js_error) {})) {
		needs = flow_expressions_needs(&d, EXPRESSIONS_ALL);
		if (d.aggregation.aggregate) needs |= aggregate_needs(d.aggregation.aggregate);
	}
	flow_definition_deinit(&d);
	return !(needs & EXPR_NEEDS_ATTEMPTS) ||
	       js_error_set(e, JS_FLOW_INVALID, "it has a try_ function: %s", refusal);
}

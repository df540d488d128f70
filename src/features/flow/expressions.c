/* SPDX-License-Identifier: Apache-2.0 */
/* Walks the expressions of a flow, and checks what they need. */
#include "context.h"

#include "thebes/bucket_lookup.h"

static bool template_each(const struct flow_template *t, flow_expression_fn *each, void *arg)
{
	for (size_t i = 0; i < t->value_count; i++)
		if (!each(arg, t->values[i])) return false;
	return true;
}

bool flow_expressions_each(const struct flow_definition *d, unsigned which, flow_expression_fn *each, void *arg)
{
	const struct expr *x;
	if (which & EXPRESSIONS_WHERE && d->where && !each(arg, d->where)) return false;
	if (which & EXPRESSIONS_ELSE && !template_each(&d->otherwise.name, each, arg)) return false;
	if (which & EXPRESSIONS_TARGET &&
		(!template_each(&d->to.name, each, arg) || !template_each(&d->to.option, each, arg) ||
			(d->key && !each(arg, d->key))))
		return false;
	if (which & EXPRESSIONS_EDITS && !template_each(&d->subject, each, arg)) return false;
	for (size_t i = 0; which & EXPRESSIONS_EDITS && (x = expr_edits_at(d->edits, i)) != NULL; i++)
		if (!each(arg, x)) return false;
	if (which & EXPRESSIONS_EDITS && d->call.into && !each(arg, d->call.into)) return false;
	if (which & EXPRESSIONS_HAVING && d->aggregation.having && !each(arg, d->aggregation.having)) return false;
	const struct aggregate *aggregate = which & EXPRESSIONS_ROWS ? d->aggregation.aggregate : NULL;
	for (size_t i = 0; aggregate && (x = aggregate_expression(aggregate, i)) != NULL; i++)
		if (!each(arg, x)) return false;
	return true;
}

static bool expression_add_needs(void *needs, const struct expr *x)
{
	*(unsigned *)needs |= expr_needs(x);
	return true;
}

unsigned flow_expressions_needs(const struct flow_definition *d, unsigned which)
{
	unsigned needs = 0;
	(void)flow_expressions_each(d, which, expression_add_needs, &needs);
	return needs;
}

struct buckets_check {
	struct local_client *client;
	struct js_error *error;
};

static bool expression_check_buckets(void *arg, const struct expr *x)
{
	const struct buckets_check *check = arg;
	struct slice bucket;
	for (size_t i = 0; (bucket = expr_bucket(x, i)).n > 0; i++)
		if (!bucket_check(check->client, bucket, JS_FLOW_INVALID, check->error)) return false;
	return true;
}

bool flow_buckets_check(const struct flow_definition *d, struct local_client *client, struct js_error *e)
{
	return flow_expressions_each(
		d, EXPRESSIONS_ALL, expression_check_buckets, &(struct buckets_check) { client, e });
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Texts with expressions in braces, and the sources and targets that have them. */
#include <stdio.h>

#include "definition.h"

bool flow_expression_refuse(struct js_error *e, const char *key, const struct expr_error *error)
{
	struct buf text = { 0 };
	expr_error_print(&text, error);
	(void)js_error_set(e, JS_FLOW_INVALID, "%s, %s", key, buf_str(&text));
	buf_deinit(&text);
	return false;
}

/* Returns the index of the brace that ends an expression, or -1. */
static ptrdiff_t template_value_end(struct slice text)
{
	uint8_t quote = 0;
	for (size_t i = 0; i < text.n; i++) {
		if (!quote && text.p[i] == '}') return (ptrdiff_t)i;
		if (text.p[i] == quote)
			quote = 0;
		else if (!quote && (text.p[i] == '\'' || text.p[i] == '"'))
			quote = text.p[i];
	}
	return -1;
}

/* Compiles the expression behind the brace at the start of *rest, and removes it. `text` is the whole field. */
static bool template_take_value(
	struct flow_template *t, const char *key, struct slice text, struct slice *rest, struct js_error *e)
{
	struct expr_error error;
	if (t->value_count == FLOW_VALUES_MAX)
		return js_error_set(e, JS_FLOW_INVALID, "%s has more than %d expressions", key, FLOW_VALUES_MAX);
	*rest = slice_from(*rest, 1);
	ptrdiff_t end = template_value_end(*rest);
	if (end < 0) return js_error_set(e, JS_FLOW_INVALID, "%s has a { without its }", key);
	t->values[t->value_count] =
		expr_compile(slice_first(*rest, (size_t)end), EXPR_VALUE | EXPR_WITH_LOOKUPS, &error);
	if (!t->values[t->value_count]) {
		error.column += (uint32_t)(text.n - rest->n);
		return flow_expression_refuse(e, key, &error);
	}
	t->value_count++;
	*rest = slice_from(*rest, (size_t)end + 1);
	return true;
}

bool flow_template_compile(struct flow_template *t, const char *key, struct slice text, struct js_error *e)
{
	struct slice rest = text;
	for (ptrdiff_t open; (open = slice_find(rest, '{')) >= 0;) {
		t->literals[t->value_count] = slice_first(rest, (size_t)open);
		rest = slice_from(rest, (size_t)open);
		if (!template_take_value(t, key, text, &rest, e)) return false;
	}
	t->literals[t->value_count] = rest;
	return true;
}

void flow_template_deinit(struct flow_template *t)
{
	for (size_t i = 0; i < t->value_count; i++) expr_free(t->values[i]);
}

const char *flow_template_print(const struct flow_template *t, struct expr_input *in, struct buf *to, bool *is_whole)
{
	*is_whole = true;
	for (size_t i = 0; i < t->value_count; i++) {
		buf_append_slice(to, t->literals[i]);
		const char *failure = expr_text(t->values[i], in, to, is_whole);
		if (!*is_whole) return failure;
	}
	buf_append_slice(to, t->literals[t->value_count]);
	return NULL;
}

struct flow_place flow_place_of(struct slice text)
{
	ptrdiff_t colon = slice_find(text, ':'), brace = slice_find(text, '{');
	if (colon <= 0 || (brace >= 0 && brace < colon)) return (struct flow_place) { .text = text };
	return (struct flow_place) { .text = text,
		.connector = slice_first(text, (size_t)colon),
		.resource = slice_from(text, (size_t)colon + 1) };
}

struct slice flow_place_identity(const struct flow_place *p)
{
	const ptrdiff_t options = p->connector.n ? slice_find(p->text, '?') : -1; /* `resource` may be a sample */
	return options < 0 ? p->text : slice_first(p->text, (size_t)options);
}

/* ---- the resource of a connector ---- */

/* Ends the literal that has reached the end of the sample. */
static void template_end_literal(struct flow_template *t, const struct buf *sample, size_t start)
{
	if (t) t->literals[t->value_count] = slice_from(buf_slice(sample), start);
}

/* Returns false. The brace may be meant for the other system, as in a hash tag of Redis. */
static bool resource_advise(struct js_error *e)
{
	const size_t bytes = strlen(e->text);
	(void)snprintf(e->text + bytes, sizeof e->text - bytes, "; write {{ and }} for braces in the name");
	return false;
}

/* Compiles up to the first `end` outside braces, and appends that part to the sample. */
static bool part_compile(struct flow_place *p, struct flow_template *t, const char *key, struct slice *rest,
	uint8_t end, struct js_error *e)
{
	size_t start = p->sample.n;
	while (rest->n && rest->p[0] != end) {
		const uint8_t c = rest->p[0];
		const bool is_doubled = (c == '{' || c == '}') && rest->n > 1 && rest->p[1] == c;
		if (c != '{' || is_doubled) {
			buf_append_byte(&p->sample, c);
			*rest = slice_from(*rest, 1 + (size_t)is_doubled);
			continue;
		}
		if (!t)
			return js_error_set(
				e, JS_FLOW_INVALID, "%s can have expressions in the value of one option", key);
		template_end_literal(t, &p->sample, start);
		if (!template_take_value(t, key, p->text, rest, e)) return resource_advise(e);
		buf_append_byte(&p->sample, 'x');
		start = p->sample.n;
	}
	template_end_literal(t, &p->sample, start);
	return true;
}

static void part_take_separator(struct flow_place *p, struct slice *rest)
{
	buf_append_slice(&p->sample, slice_first(*rest, 1));
	*rest = slice_from(*rest, 1);
}

bool flow_resource_compile(struct flow_place *p, const char *key, struct js_error *e)
{
	struct slice rest = p->resource;
	(void)buf_reserve(&p->sample, rest.n + 1); /* the literals point into it, and it is no longer than the text */
	if (!part_compile(p, &p->name, key, &rest, '?', e)) return false;
	while (rest.n) {
		struct flow_template *t = p->option.value_count ? NULL : &p->option;
		part_take_separator(p, &rest);
		const size_t start = p->sample.n;
		if (!part_compile(p, NULL, key, &rest, '=', e)) return false;
		const struct slice name = slice_from(buf_slice(&p->sample), start);
		part_take_separator(p, &rest);
		if (!part_compile(p, t, key, &rest, '&', e)) return false;
		if (t && t->value_count) p->option_name = name;
	}
	p->resource = buf_slice(&p->sample);
	return true;
}

void flow_place_deinit(struct flow_place *p)
{
	flow_template_deinit(&p->name);
	flow_template_deinit(&p->option);
	buf_deinit(&p->sample);
}

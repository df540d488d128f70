/* SPDX-License-Identifier: Apache-2.0 */
/* Values that leave an expression with their type. */
#include "expr_internal.h"

#include "thebes/expr_value.h"
#include "thebes/wire.h"

enum { PRINT_WORK = 2 }; /* for a byte */

/* NOLINTNEXTLINE(misc-no-recursion): JSON_DEPTH_MAX bounds the depth */
static void export_print(const struct json_value *v, struct buf *to)
{
	if (v->kind == KIND_STRING) {
		json_string_print(to, json_value_text(v));
	} else if (json_value_is(v, KINDS_NUMBER)) {
		buf_append_slice(to, json_value_text(v));
	} else if (v->kind < KIND_ARRAY) {
		buf_append_str(to, v->kind == KIND_NULL ? "null" : v->size ? "true" : "false");
	} else {
		size_t position = 0; /* keys count as items */
		buf_append_byte(to, v->kind == KIND_ARRAY ? '[' : '{');
		JSON_EACH_ITEM (item, v) {
			if (position) buf_append_byte(to, v->kind == KIND_OBJECT && position % 2 ? ':' : ',');
			export_print(item, to);
			position++;
		}
		buf_append_byte(to, v->kind == KIND_ARRAY ? ']' : '}');
	}
}

/* A payload that is not JSON is text here, which is no problem. */
static struct expr_value export_payload(const struct expr_node *payload, struct expr_input *in)
{
	const char *problem = in->problem;
	if (input_root(in)) return node_eval(&(struct expr_node) { .op = OP_FIELD }, in);
	if (in->problem != problem) in->payload_state = PAYLOAD_UNREAD; /* a field reports it again */
	in->problem = problem;
	return node_eval(payload, in);
}

enum expr_kind expr_value_append(const struct expr *x, struct expr_input *in, bool wants_number, struct buf *to)
{
	size_t start = to->n;
	struct expr_value v = x->root->op == OP_PAYLOAD ? export_payload(x->root, in) : node_eval(x->root, in);
	if (wants_number) v = value_to_number(v, in);
	if (v.type == TYPE_NUMBER && !expr_is_number(v.text)) { /* the longest literal, with a sign */
		in->failure = "a number is too long";
		return EXPR_KIND_NULL;
	}
	if (v.type == TYPE_NULL) return EXPR_KIND_NULL;
	if (v.type == TYPE_CONTAINER)
		export_print(v.json, to);
	else
		buf_append_slice(to, value_to_string(v).text);
	if (!input_spend(in, PRINT_WORK * (uint64_t)(to->n - start))) {
		to->n = start;
		return EXPR_KIND_NULL;
	}
	if (value_is_text(v)) return EXPR_KIND_TEXT;
	return v.type == TYPE_NUMBER    ? EXPR_KIND_NUMBER
	       : v.type == TYPE_BOOLEAN ? EXPR_KIND_BOOLEAN
					: EXPR_KIND_CONTAINER;
}

bool expr_is_number(struct slice text) { return text.n > 0 && number_scan(text) == text.n; }

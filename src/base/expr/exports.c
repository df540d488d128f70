/* SPDX-License-Identifier: Apache-2.0 */
/* Values that leave an expression with their type. */
#include "expr_internal.h"

#include "thebes/expr_value.h"
#include "thebes/wire.h"

enum { PRINT_WORK = 2 }; /* for a byte */

/* NOLINTNEXTLINE(misc-no-recursion): JSON_DEPTH_MAX bounds the depth */
static void export_print_of(
	const struct expr_document *d, const struct json_value *v, struct buf *to, struct buf *hints)
{
	if (d->hints.n) json_hints_add(hints, to->n, document_hint_of(d, v));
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
			export_print_of(d, item, to, hints);
			position++;
		}
		buf_append_byte(to, v->kind == KIND_ARRAY ? ']' : '}');
	}
}

void export_print(const struct json_value *v, struct buf *to)
{
	export_print_of(&(struct expr_document) { 0 }, v, to, NULL);
}

void export_print_marked(struct expr_input *in, const struct json_value *v, struct buf *to, struct buf *hints)
{
	const struct expr_document d = input_document_of(in, v);
	export_print_of(&d, v, to, hints);
}

/* A payload that is not JSON is text here, which is no problem. */
const struct expr_node *export_payload_node(const struct expr_node *bytes, struct expr_input *in)
{
	static const struct expr_node document = { .op = OP_FIELD };
	const char *problem = in->problem;
	if (input_root(in)) return &document;
	if (in->problem != problem) in->payload_state = PAYLOAD_UNREAD; /* a field reports it again */
	in->problem = problem;
	return bytes;
}

const char *expr_value_append(
	const struct expr *x, struct expr_input *in, bool wants_number, struct buf *to, struct expr_typing *typing)
{
	static const enum expr_kind kinds[] = { [TYPE_BOOLEAN] = EXPR_KIND_BOOLEAN,
		[TYPE_NUMBER] = EXPR_KIND_NUMBER,
		[TYPE_STRING] = EXPR_KIND_TEXT,
		[TYPE_UNTYPED] = EXPR_KIND_TEXT,
		[TYPE_CONTAINER] = EXPR_KIND_CONTAINER };
	const size_t start = to->n;
	struct expr_value v;
	*typing = (struct expr_typing) { 0 };
	const char *failure =
		expr_evaluate(x->root->op == OP_PAYLOAD ? export_payload_node(x->root, in) : x->root, in, &v);
	if (failure) return failure;

	if (wants_number) v = operand_to_number(v, in);
	if (v.type == TYPE_NUMBER && !expr_is_number(v.text)) /* the longest literal, with a sign */
		v = input_fail(in, "a number is too long");
	if (v.type == TYPE_CONTAINER)
		export_print(v.json, to);
	else if (v.type != TYPE_NULL)
		buf_append_slice(to, value_to_string(v).text);

	if (input_spend(in, PRINT_WORK * (uint64_t)(to->n - start)))
		*typing = (struct expr_typing) { kinds[v.type], v.hint };
	else
		to->n = start;
	return input_failure(in);
}

const char *expr_value_refuse(struct expr_input *in, const char *reason)
{
	(void)input_mismatch(in, reason);
	return input_failure(in);
}

enum json_hint expr_hint(const struct expr *x) { return x->root->hint; }

bool expr_may_be_untyped(const struct expr *x) { return x->root->is_untyped; }

bool expr_has_one_type(const struct expr *x) { return (x->root->types & (x->root->types - 1)) == 0; }

bool expr_has_type_of_field(const struct expr *x) { return x->root->types == TYPES_ALL; }

bool expr_is_number(struct slice text) { return text.n > 0 && number_scan(text) == text.n; }

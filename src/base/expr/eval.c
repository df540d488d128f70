/* SPDX-License-Identifier: Apache-2.0 */
/* Evaluates the tree with SQL's three-valued logic. An operand of the wrong type counts as NULL. A node that fails
 * is NULL too, as is every node once the budget is used up; expr_evaluate then discards the result. */
#include "expr_internal.h"

#include "thebes/wire.h"

enum { NODE_WORK = 15, MEMBER_WORK = 4 };

static struct expr_value node_eval(const struct expr_node *n, struct expr_input *in);

/* NOLINTBEGIN(misc-no-recursion): the parser bounds the depth of the tree */

/* ---- conversions ---- */

static struct expr_value value_of_json(const struct json_value *json)
{
	if (!json || json->kind == KIND_NULL) return VALUE_NULL;
	if (json->kind == KIND_BOOLEAN) return value_of_bool(json->size);
	if (json->kind >= KIND_ARRAY) return (struct expr_value) { .type = TYPE_CONTAINER, .json = json };
	return value_of_text(json->kind == KIND_STRING ? TYPE_STRING : TYPE_NUMBER, json_value_text(json));
}

static struct expr_value value_of_truth(enum expr_truth truth)
{
	return truth == EXPR_UNKNOWN ? VALUE_NULL : value_of_bool(truth == EXPR_TRUE);
}

static enum expr_truth truth_of_bool(bool is_true) { return is_true ? EXPR_TRUE : EXPR_FALSE; }

static enum expr_truth value_to_truth(struct expr_value v)
{
	if (v.type == TYPE_BOOLEAN) return truth_of_bool(v.is_true);
	if (v.type != TYPE_UNTYPED) return EXPR_UNKNOWN;
	if (slice_eq_nocase(v.text, SLICE("true"))) return EXPR_TRUE;
	return slice_eq_nocase(v.text, SLICE("false")) ? EXPR_FALSE : EXPR_UNKNOWN;
}

struct expr_value value_to_number(struct expr_value v, struct expr_input *in)
{
	if (v.type == TYPE_UNTYPED) return number_from_text(v.text, in);
	return v.type == TYPE_NUMBER ? v : VALUE_NULL;
}

struct expr_value value_to_string(struct expr_value v)
{
	if (v.type == TYPE_NULL || v.type == TYPE_CONTAINER) return VALUE_NULL;
	if (v.type == TYPE_BOOLEAN) return value_of_text(TYPE_STRING, v.is_true ? SLICE("true") : SLICE("false"));
	return value_of_text(TYPE_STRING, v.text);
}

/* ---- fields ---- */

static const struct json_value *step_to_member(
	const struct expr_step *step, const struct json_value *object, struct expr_input *in)
{
	if (object->kind != KIND_OBJECT || !input_spend(in, MEMBER_WORK * (uint64_t)object->size + step->name.n))
		return NULL;
	JSON_EACH_KEY (key, object)
		if (key->hash == step->hash && input_spend(in, step->name.n / 8) &&
			slice_eq(json_value_text(key), step->name))
			return key + 1;
	return NULL;
}

static const struct json_value *step_to_item(
	const struct expr_step *step, const struct json_value *array, struct expr_input *in)
{
	int64_t index = step->index < 0 ? (int64_t)array->size + step->index : step->index;
	if (array->kind != KIND_ARRAY || index < 0 || index >= array->size) return NULL;
	if (!input_spend(in, MEMBER_WORK * (uint64_t)index)) return NULL;
	const struct json_value *item = array + 1;
	while (index-- > 0) item = json_value_end(item);
	return item;
}

static const struct expr_found *lookup_find(const struct expr_node *lookup, struct expr_input *in)
{
	const struct expr_value key = value_to_string(node_eval(lookup->first, in));
	return key.type == TYPE_NULL ? NULL : input_look_up(in, lookup->value.text, key.text);
}

static const struct json_value *field_root(const struct expr_node *field, struct expr_input *in)
{
	if (field->op == OP_FIELD) return field->item ? in->items[field->item] : input_root(in);
	ASSERT(field->op == OP_LOOKUP);
	const struct expr_found *found = lookup_find(field, in);
	return found && found->is_json ? found->tape.values : NULL;
}

static const struct json_value *field_find(const struct expr_node *field, struct expr_input *in)
{
	const struct json_value *json = field_root(field, in);
	for (const struct expr_step *step = field->steps; step && json; step = step->next)
		json = step->name.p ? step_to_member(step, json, in) : step_to_item(step, json, in);
	return json;
}

static struct expr_value eval_lookup(const struct expr_node *n, struct expr_input *in)
{
	if (n->steps) return value_of_json(field_find(n, in));
	const struct expr_found *found = lookup_find(n, in);
	if (!found) return VALUE_NULL;
	return found->is_json ? value_of_json(found->tape.values) : value_of_text(TYPE_UNTYPED, found->value);
}

static struct expr_value eval_header(const struct expr_node *n, struct expr_input *in)
{
	if (in->header.n == 0 || !input_spend(in, 2 * (uint64_t)in->header.n)) return VALUE_NULL;
	struct slice value = header_get(in->header, n->value.text);
	return value.p ? value_of_text(TYPE_UNTYPED, value) : VALUE_NULL;
}

/* ---- conditions ---- */

static enum expr_truth node_test(const struct expr_node *n, struct expr_input *in)
{
	return value_to_truth(node_eval(n, in));
}

/* Adds an operand to an OR (decisive: EXPR_TRUE) or an AND (EXPR_FALSE). Returns true once the result is final. */
static bool truth_combine(enum expr_truth *result, enum expr_truth operand, enum expr_truth decisive)
{
	if (operand == decisive || operand == EXPR_UNKNOWN) *result = operand;
	return operand == decisive;
}

/* Returns ORDER_LESS, ORDER_EQUAL or ORDER_GREATER; 0 if they cannot be compared. `b` is the value of `right`. */
static unsigned values_order(
	struct expr_value a, struct expr_value b, const struct expr_node *right, struct expr_input *in)
{
	int order;
	if (value_is_text(a) && value_is_text(b)) {
		if (!input_spend(in, size_min(a.text.n, b.text.n) / 8)) return 0;
		order = slice_cmp(a.text, b.text);
	} else if (a.type == TYPE_NUMBER || b.type == TYPE_NUMBER) {
		a = value_to_number(a, in);
		b = value_to_number(b, in);
		if (a.type == TYPE_NULL || b.type == TYPE_NULL) return 0;
		if (!input_spend(in, NODE_WORK + 3 * (uint64_t)(a.text.n + b.text.n))) return 0;
		struct json_decimal x = json_decimal_of(a.text);
		struct json_decimal y = right->op == OP_LITERAL ? right->decimal : json_decimal_of(b.text);
		order = json_decimal_compare(&x, &y);
	} else {
		enum expr_truth x = value_to_truth(a), y = value_to_truth(b);
		if (x == EXPR_UNKNOWN || y == EXPR_UNKNOWN) return 0;
		order = (x == EXPR_TRUE) - (y == EXPR_TRUE);
	}
	return order < 0 ? ORDER_LESS : order > 0 ? ORDER_GREATER : ORDER_EQUAL;
}

/* Compares `a` with the value of `right`. */
static enum expr_truth compare(
	struct expr_value a, unsigned orders, const struct expr_node *right, struct expr_input *in)
{
	const unsigned order = values_order(a, node_eval(right, in), right, in);
	return order ? truth_of_bool(orders & order) : EXPR_UNKNOWN;
}

static enum expr_truth test_chain(const struct expr_node *n, struct expr_input *in)
{
	enum expr_truth decisive = truth_of_bool(n->op == OP_OR), result = truth_of_bool(n->op != OP_OR);
	for (const struct expr_node *operand = n->first; operand; operand = operand->next)
		if (truth_combine(&result, node_test(operand, in), decisive)) break;
	return result;
}

static enum expr_truth test_in(const struct expr_node *n, struct expr_input *in)
{
	struct expr_value left = node_eval(n->first, in);
	enum expr_truth result = EXPR_FALSE;
	for (const struct expr_node *choice = n->first->next; choice; choice = choice->next)
		if (truth_combine(&result, compare(left, ORDER_EQUAL, choice, in), EXPR_TRUE)) break;
	return result;
}

static enum expr_truth test_between(const struct expr_node *n, struct expr_input *in)
{
	struct expr_value left = node_eval(n->first, in);
	const struct expr_node *low = n->first->next, *high = low->next;
	enum expr_truth result = compare(left, ORDER_GREATER | ORDER_EQUAL, low, in);
	if (result != EXPR_FALSE)
		(void)truth_combine(&result, compare(left, ORDER_LESS | ORDER_EQUAL, high, in), EXPR_FALSE);
	return result;
}

static enum expr_truth test_like(const struct expr_node *n, struct expr_input *in)
{
	struct expr_value text = node_eval(n->first, in), pattern = node_eval(n->first->next, in);
	if (!value_is_text(text) || !value_is_text(pattern)) return EXPR_UNKNOWN;
	return truth_of_bool(like_matches(n, text.text, pattern.text, in));
}

static enum expr_truth test_items(const struct expr_node *n, struct expr_input *in)
{
	const struct json_value *array = field_find(n->first, in);
	if (!json_value_is(array, in->takes_texts_as_arrays ? KINDS_ARRAY | KINDS_STRING : KINDS_ARRAY))
		return EXPR_UNKNOWN;
	ASSERT(n->item > 0 && n->item < COUNT_OF(in->items));
	/* In `(a = ANY(x)) = ANY(y)` both have the same number, and the inner one runs inside the outer one. */
	const struct json_value *outer = in->items[n->item];
	if (json_value_is(array, KINDS_STRING)) {
		in->items[n->item] = array;
		const enum expr_truth of_text = node_test(n->first->next, in);
		in->items[n->item] = outer;
		return of_text;
	}
	enum expr_truth decisive = truth_of_bool(n->op == OP_ANY), result = truth_of_bool(n->op != OP_ANY);
	JSON_EACH_ITEM (item, array) {
		in->items[n->item] = item;
		if (truth_combine(&result, node_test(n->first->next, in), decisive)) break;
		if (schema_budget_is_spent(&in->budget)) break;
	}
	in->items[n->item] = outer;
	return result;
}

/* ---- values ---- */

static struct expr_value eval_not(const struct expr_node *n, struct expr_input *in)
{
	enum expr_truth truth = node_test(n->first, in);
	return truth == EXPR_UNKNOWN ? VALUE_NULL : value_of_bool(truth == EXPR_FALSE);
}

static struct expr_value eval_case(const struct expr_node *n, struct expr_input *in)
{
	const struct expr_node *branch = n->first;
	while (branch->next && node_test(branch, in) != EXPR_TRUE) branch = branch->next->next;
	return node_eval(branch->next ? branch->next : branch, in);
}

static struct expr_value eval_coalesce(const struct expr_node *n, struct expr_input *in)
{
	struct expr_value v = VALUE_NULL;
	for (const struct expr_node *choice = n->first; choice && v.type == TYPE_NULL; choice = choice->next)
		v = node_eval(choice, in);
	return v;
}

static struct expr_value eval_nullif(const struct expr_node *n, struct expr_input *in)
{
	const struct expr_value v = node_eval(n->first, in);
	return compare(v, ORDER_EQUAL, n->first->next, in) == EXPR_TRUE ? VALUE_NULL : v;
}

/* Skips NULL, as in PostgreSQL. Once text without a type has met a number, it is one. */
static struct expr_value eval_extreme(const struct expr_node *n, struct expr_input *in)
{
	struct expr_value best = VALUE_NULL;
	for (const struct expr_node *operand = n->first; operand; operand = operand->next) {
		struct expr_value v = node_eval(operand, in);
		if (v.type == TYPE_NULL) continue;
		if (n->types == TYPES_NUMBER) v = value_to_number(v, in);
		const unsigned order = best.type == TYPE_NULL ? n->orders : values_order(best, v, operand, in);
		if (order == 0 || v.type == TYPE_NULL || v.type == TYPE_CONTAINER) return VALUE_NULL;

		const bool has_number = best.type == TYPE_NUMBER || v.type == TYPE_NUMBER;
		if (best.type == TYPE_NULL || order != n->orders) best = v;
		if (has_number) best = value_to_number(best, in);
	}
	return best;
}

static struct expr_value eval_exists(const struct expr_node *field, struct expr_input *in)
{
	if (field->op == OP_HEADER) return value_of_bool(eval_header(field, in).type != TYPE_NULL);
	if (field->op == OP_LOOKUP && !field->steps) return value_of_bool(lookup_find(field, in) != NULL);
	return value_of_bool(field_find(field, in) != NULL);
}

static struct expr_value eval_arithmetic(const struct expr_node *n, struct expr_input *in)
{
	struct expr_value a = value_to_number(node_eval(n->first, in), in);
	struct expr_value b = value_to_number(node_eval(n->first->next, in), in);
	if (a.type == TYPE_NULL || b.type == TYPE_NULL) return VALUE_NULL;
	return (a.is_double || b.is_double ? doubles_calculate : number_calculate)(a.text, n->symbol, b.text, in);
}

static struct expr_value eval_concat(const struct expr_node *n, struct expr_input *in)
{
	struct expr_value a = value_to_string(node_eval(n->first, in));
	struct expr_value b = value_to_string(node_eval(n->first->next, in));
	if (a.type == TYPE_NULL || b.type == TYPE_NULL) return VALUE_NULL;
	uint8_t *joined = input_alloc(in, a.text.n + b.text.n);
	if (!joined) return VALUE_NULL;
	if (a.text.n) memcpy(joined, a.text.p, a.text.n);
	if (b.text.n) memcpy(joined + a.text.n, b.text.p, b.text.n);
	return value_of_text(TYPE_STRING, slice_of(joined, a.text.n + b.text.n));
}

static struct expr_value eval_call(const struct expr_node *n, struct expr_input *in)
{
	struct expr_value arguments[FUNCTION_ARGUMENTS_MAX] = { 0 };
	size_t i = 0;
	for (const struct expr_node *argument = n->first; argument; argument = argument->next, i++) {
		ASSERT(i < FUNCTION_ARGUMENTS_MAX);
		const int kind = n->function->parameters[i] | 0x20;
		struct expr_value v = node_eval(argument, in);
		if (kind == 'n') v = value_to_number(v, in);
		if (kind == 's') v = value_to_string(v);
		if (v.type == TYPE_NULL || (kind != 'n' && kind != 'v' && !value_is_text(v))) return VALUE_NULL;
		/* This pays for one pass over each argument. */
		if (v.type >= TYPE_NUMBER && v.type <= TYPE_UNTYPED && !input_spend(in, 2 * (uint64_t)v.text.n))
			return VALUE_NULL;
		if (kind == 'p') v.regex = argument->regex;
		arguments[i] = v;
	}
	return n->function->call(arguments, in);
}

static struct expr_value node_eval(const struct expr_node *n, struct expr_input *in)
{
	if (!input_spend(in, NODE_WORK)) return VALUE_NULL;
	switch (n->op) {
	case OP_LITERAL: return n->value;
	case OP_SUBJECT: return value_of_text(TYPE_STRING, in->subject);
	case OP_SOURCE: return in->source.name.n ? value_of_text(TYPE_STRING, in->source.name) : VALUE_NULL;
	case OP_STORED_TIME: return in->stored_ns ? value_of_time(in->stored_ns, in) : VALUE_NULL;
	case OP_LOOKUP: return eval_lookup(n, in);
	case OP_PAYLOAD: return value_of_text(TYPE_UNTYPED, in->payload);
	case OP_HEADER: return eval_header(n, in);
	case OP_FIELD: return value_of_json(field_find(n, in));
	case OP_AND:
	case OP_OR: return value_of_truth(test_chain(n, in));
	case OP_NOT: return eval_not(n, in);
	case OP_IS_NULL: return value_of_bool(node_eval(n->first, in).type == TYPE_NULL);
	case OP_COMPARE: return value_of_truth(compare(node_eval(n->first, in), n->orders, n->first->next, in));
	case OP_IN: return value_of_truth(test_in(n, in));
	case OP_BETWEEN: return value_of_truth(test_between(n, in));
	case OP_LIKE: return value_of_truth(test_like(n, in));
	case OP_ANY:
	case OP_ALL: return value_of_truth(test_items(n, in));
	case OP_CASE: return eval_case(n, in);
	case OP_ARITHMETIC: return eval_arithmetic(n, in);
	case OP_CONCAT: return eval_concat(n, in);
	case OP_COALESCE: return eval_coalesce(n, in);
	case OP_NULLIF: return eval_nullif(n, in);
	case OP_EXTREME: return eval_extreme(n, in);
	case OP_CAST: return cast_apply(&n->cast, node_eval(n->first, in), in);
	case OP_EXISTS: return eval_exists(n->first, in);
	case OP_CALL: return eval_call(n, in);
	}
	UNREACHABLE();
}

/* NOLINTEND(misc-no-recursion) */

const char *expr_evaluate(const struct expr_node *root, struct expr_input *in, struct expr_value *out)
{
	*out = node_eval(root, in);
	const char *failure = input_failure(in);
	if (failure) *out = VALUE_NULL;
	return failure;
}

const char *expr_test(const struct expr *x, struct expr_input *in, enum expr_truth *truth)
{
	struct expr_value v;
	const char *failure = expr_evaluate(x->root, in, &v);
	*truth = value_to_truth(v);
	return failure;
}

/* The evaluation that follows a dry run meets its failure again. */
bool expr_dry_run(const struct expr *x, struct expr_input *in, enum expr_truth *truth)
{
	struct expr_value v;
	in->lookups.left_at_unread = -1;
	const char *failure = expr_evaluate(x->root->next ? x->root->next : x->root, in, &v);
	*truth = value_to_truth(v);
	if (in->lookups.left_at_unread < 0) return true;

	ASSERT(failure);
	in->budget.left = in->lookups.left_at_unread;
	return false;
}

const char *expr_text(const struct expr *x, struct expr_input *in, struct buf *to, bool *has_text)
{
	struct expr_value v;
	const char *failure = expr_evaluate(x->root, in, &v);
	v = value_to_string(v);
	*has_text = v.type != TYPE_NULL;
	if (*has_text) buf_append_slice(to, v.text);
	return failure;
}

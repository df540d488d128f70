/* SPDX-License-Identifier: Apache-2.0 */
/* Evaluates the tree with SQL's three-valued logic. An operand of the wrong type counts as NULL, and is recorded as a
 * mismatch. A node that fails is NULL too, as is every node once the budget is used up; expr_evaluate then discards the
 * result. In the strict dialect, a mismatch that is still recorded at the end is a failure. */
#include "expr_internal.h"

#include "thebes/own_headers.h"
#include "thebes/wire.h"

enum { NODE_WORK = 15, MEMBER_WORK = 4 };

static struct expr_value node_eval(const struct expr_node *n, struct expr_input *in);

/* NOLINTBEGIN(misc-no-recursion): the parser bounds the depth of the tree */

/* ---- conversions ---- */

static struct expr_value value_of_json(const struct json_value *json, struct expr_input *in)
{
	if (!json || json->kind == KIND_NULL) return VALUE_NULL;
	if (json->kind == KIND_BOOLEAN) return value_of_bool(json->size);
	if (json->kind >= KIND_ARRAY) return (struct expr_value) { .type = TYPE_CONTAINER, .json = json };

	const struct expr_value v =
		value_of_text(json->kind == KIND_STRING ? TYPE_STRING : TYPE_NUMBER, json_value_text(json));
	if (in->hints.n == 0 && !in->built) return v;
	const struct expr_document d = input_document_of(in, json);
	return value_marked(v, document_hint_of(&d, json), in);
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
	__int128 ns;
	if (v.hint == HINT_TIME_TEXT) return value_to_ns(v, in, &ns) ? value_of_time(ns, in) : VALUE_NULL;
	return v.type == TYPE_NUMBER ? v : VALUE_NULL;
}

/* Empty text without a type, such as the payload of a tombstone, has no value that could be of the wrong type. */
static bool value_is_absent(struct expr_value v)
{
	return v.type == TYPE_NULL || (v.type == TYPE_UNTYPED && !v.text.n);
}

struct expr_value operand_to_number(struct expr_value v, struct expr_input *in)
{
	if (v.type == TYPE_NUMBER) return v;
	if (value_is_absent(v)) return VALUE_NULL;
	v = value_to_number(v, in);
	return v.type != TYPE_NULL
		       ? v
		       : input_mismatch(in, "a value of another type is used as a number: convert it with CAST");
}

/* A number that its enum lacks has its digits in place of a name. */
static struct expr_value operand_to_text(struct expr_value v, struct expr_input *in)
{
	if (value_is_text(v) || v.type == TYPE_NULL) return v;
	if (v.hint == HINT_UNNAMED) return value_to_string(v);
	return input_mismatch(in, "a value of another type is used as a text: convert it with CAST");
}

static enum expr_truth operand_to_truth(struct expr_value v, struct expr_input *in)
{
	const enum expr_truth truth = value_to_truth(v);
	if (truth == EXPR_UNKNOWN && !value_is_absent(v))
		(void)input_mismatch(in, "a value of another type is used as a condition: convert it with CAST");
	return truth;
}

struct expr_value value_to_string(struct expr_value v)
{
	if (v.type == TYPE_NULL || v.type == TYPE_CONTAINER) return VALUE_NULL;
	if (v.type == TYPE_BOOLEAN) return value_of_text(TYPE_STRING, v.is_true ? SLICE("true") : SLICE("false"));
	return value_of_text(TYPE_STRING, v.text);
}

struct expr_value operand_to_string(struct expr_value v, struct expr_input *in)
{
	if (v.type != TYPE_CONTAINER) return value_to_string(v);
	return input_mismatch(in, "an array or an object is used as a text: convert it with CAST");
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
	const struct expr_value key = operand_to_string(node_eval(lookup->first, in), in);
	return key.type == TYPE_NULL ? NULL : input_look_up(in, lookup->value.text, key.text);
}

static const struct json_value *node_build(const struct expr_node *n, struct expr_input *in)
{
	struct expr_builder b = { .is_object = n->symbol == '{' };
	bool is_whole = true;
	for (const struct expr_node *part = n->first; part && is_whole; part = part->next)
		is_whole = builder_add(
			&b, node_eval(part->op == OP_PAYLOAD ? export_payload_node(part, in) : part, in), in);
	return builder_finish(&b, is_whole, in);
}

static const struct json_value *field_root(const struct expr_node *field, struct expr_input *in)
{
	if (field->op == OP_BUILD) return node_build(field, in);
	if (field->op == OP_FIELD) return field->item ? in->items[field->item] : input_fields(in);
	ASSERT(field->op == OP_LOOKUP);
	const struct expr_found *found = lookup_find(field, in);
	if (found && !found->is_json && found->value.n) (void)input_mismatch(in, "the value of a lookup is not JSON");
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
	if (n->steps) return value_of_json(field_find(n, in), in);
	const struct expr_found *found = lookup_find(n, in);
	if (!found) return VALUE_NULL;
	return found->is_json ? value_of_json(found->tape.values, in) : value_of_text(TYPE_UNTYPED, found->value);
}

static struct expr_value eval_header(const struct expr_node *n, struct expr_input *in)
{
	if (in->header.n == 0 || !input_spend(in, 2 * (uint64_t)in->header.n)) return VALUE_NULL;
	struct slice value = header_get(in->header, n->value.text);
	if (!value.p && own_header_find(n->value.text)) {
		value = header_get_stored(in->header, n->value.text);
		in->has_read_alias |= value.p != NULL;
	}
	return value.p ? value_of_text(TYPE_UNTYPED, value) : VALUE_NULL;
}

/* ---- conditions ---- */

static enum expr_truth node_test(const struct expr_node *n, struct expr_input *in)
{
	return operand_to_truth(node_eval(n, in), in);
}

/* Adds an operand to an OR (decisive: EXPR_TRUE) or an AND (EXPR_FALSE). Returns true once the result is final. */
static bool truth_combine(enum expr_truth *result, enum expr_truth operand, enum expr_truth decisive)
{
	if (operand == decisive || operand == EXPR_UNKNOWN) *result = operand;
	return operand == decisive;
}

static bool value_has_unit(struct expr_value v) { return hint_is_time(v.hint) || hint_is_span(v.hint); }

/* Returns true if they stand for times or spans, and their numbers or bytes would give another order. */
static bool values_need_unit(struct expr_value a, struct expr_value b)
{
	if (value_has_unit(a) && value_has_unit(b)) return a.hint != b.hint || a.hint == HINT_TIME_TEXT;
	return (hint_is_time(a.hint) && b.is_constant_time) || (hint_is_time(b.hint) && a.is_constant_time);
}

static unsigned values_mismatch(struct expr_value a, struct expr_value b, struct expr_input *in)
{
	const char *reason = "a text is compared with a number: convert one with CAST";
	if (value_is_absent(a) || value_is_absent(b)) return 0;
	if (a.type == TYPE_CONTAINER || b.type == TYPE_CONTAINER)
		reason = "an array or an object cannot be compared";
	else if (a.type == TYPE_BOOLEAN || b.type == TYPE_BOOLEAN)
		reason = "a boolean is compared with a value of another type: convert one with CAST";
	else if (hint_is_time(a.hint) || hint_is_time(b.hint))
		reason = "a time is compared with a value of another type: convert it with CAST or parse_time()";
	(void)input_mismatch(in, reason);
	return 0;
}

/* Returns ORDER_LESS, ORDER_EQUAL or ORDER_GREATER; 0 if they cannot be compared. `b` is the value of `right`. */
static unsigned values_order(
	struct expr_value a, struct expr_value b, const struct expr_node *right, struct expr_input *in)
{
	__int128 a_ns, b_ns;
	int order;
	if ((a.hint || b.hint) && values_need_unit(a, b) && value_to_ns(a, in, &a_ns) && value_to_ns(b, in, &b_ns)) {
		order = (a_ns > b_ns) - (a_ns < b_ns);
	} else if (value_is_text(a) && value_is_text(b)) {
		if (!input_spend(in, size_min(a.text.n, b.text.n) / 8)) return 0;
		order = slice_cmp(a.text, b.text);
	} else if (a.type == TYPE_NUMBER || b.type == TYPE_NUMBER) {
		const struct expr_value m = value_to_number(a, in), n = value_to_number(b, in);
		if (m.type == TYPE_NULL || n.type == TYPE_NULL) {
			const bool has_name = value_is_text(a) || value_is_text(b);
			if (has_name && a.hint == HINT_UNNAMED) return ORDER_LESS;
			return has_name && b.hint == HINT_UNNAMED ? ORDER_GREATER : values_mismatch(a, b, in);
		}
		if (!input_spend(in, NODE_WORK + 3 * (uint64_t)(m.text.n + n.text.n))) return 0;
		struct json_decimal x = json_decimal_of(m.text);
		struct json_decimal y = right->op == OP_LITERAL ? right->decimal : json_decimal_of(n.text);
		order = json_decimal_compare(&x, &y);
	} else {
		enum expr_truth x = value_to_truth(a), y = value_to_truth(b);
		if (x == EXPR_UNKNOWN || y == EXPR_UNKNOWN) return values_mismatch(a, b, in);
		order = (x == EXPR_TRUE) - (y == EXPR_TRUE);
	}
	return order < 0 ? ORDER_LESS : order > 0 ? ORDER_GREATER : ORDER_EQUAL;
}

/* The same where the order matters. Two headers are texts, but their order is ambiguous if it differs as numbers. */
static unsigned values_sort(
	struct expr_value a, struct expr_value b, const struct expr_node *right, struct expr_input *in)
{
	const unsigned order = values_order(a, b, right, in);
	if (a.type != TYPE_UNTYPED || b.type != TYPE_UNTYPED || !input_has_checks(in)) return order;

	a = value_to_number(a, in);
	b = value_to_number(b, in);
	if (a.type == TYPE_NULL || b.type == TYPE_NULL || values_order(a, b, right, in) == order) return order;
	(void)input_mismatch(in, "two values without a type have another order as numbers: convert them with CAST");
	return 0;
}

/* Compares `a` with the value of `right`. */
static enum expr_truth compare(
	struct expr_value a, unsigned orders, const struct expr_node *right, struct expr_input *in)
{
	const bool is_equality = orders == ORDER_EQUAL || orders == (ORDER_LESS | ORDER_GREATER);
	const struct expr_value b = node_eval(right, in);
	const unsigned order = is_equality ? values_order(a, b, right, in) : values_sort(a, b, right, in);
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
	const struct expr_value text = operand_to_text(node_eval(n->first, in), in);
	const struct expr_value pattern = operand_to_text(node_eval(n->first->next, in), in);
	if (!value_is_text(text) || !value_is_text(pattern)) return EXPR_UNKNOWN;
	if (input_has_checks(in) && like_has_dangling_escape(n, pattern.text))
		return value_to_truth(input_reject(in, "a pattern of LIKE ends with its escape character"));
	return truth_of_bool(like_matches(n, text.text, pattern.text, in));
}

static enum expr_truth test_items(const struct expr_node *n, struct expr_input *in)
{
	const struct json_value *array = field_find(n->first, in);
	if (!json_value_is(array, in->takes_texts_as_arrays ? KINDS_ARRAY | KINDS_STRING : KINDS_ARRAY)) {
		if (array && array->kind != KIND_NULL)
			(void)input_mismatch(in, "ANY or ALL has a value that is no array");
		return EXPR_UNKNOWN;
	}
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

/* An operand of the wrong type is not reported if another one has decided, as in `a IN (36, '36')`. */
static struct expr_value eval_alternatives(const struct expr_node *n,
	enum expr_truth (*test)(const struct expr_node *, struct expr_input *), enum expr_truth decisive,
	struct expr_input *in)
{
	const struct expr_mismatches earlier = in->mismatches;
	const enum expr_truth truth = test(n, in);
	if (truth == decisive) in->mismatches = earlier;
	return value_of_truth(truth);
}

/* Values of different types are unequal. `b` is the value of `right`. */
static bool values_are_equal(
	struct expr_value a, struct expr_value b, const struct expr_node *right, struct expr_input *in)
{
	const struct expr_mismatches earlier = in->mismatches;
	const unsigned order = values_order(a, b, right, in);
	if (input_is_strict(in)) in->mismatches = earlier;
	return order == ORDER_EQUAL;
}

/* `json(payload) IS NULL` is the test for an unreadable payload, so it does not fail for one. */
static struct expr_value eval_is_null(const struct expr_node *operand, struct expr_input *in)
{
	const bool is_document = operand->op == OP_FIELD && !operand->item && !operand->steps;
	if (is_document && input_is_strict(in) && !input_root(in)) return value_of_bool(true);
	return value_of_bool(node_eval(operand, in).type == TYPE_NULL);
}

static struct expr_value eval_distinct(const struct expr_node *n, struct expr_input *in)
{
	const struct expr_value a = node_eval(n->first, in), b = node_eval(n->first->next, in);
	if (a.type == TYPE_NULL || b.type == TYPE_NULL) return value_of_bool(a.type != b.type);
	if (a.type == TYPE_CONTAINER && b.type == TYPE_CONTAINER)
		return value_of_bool(!json_value_equals(a.json, b.json, &in->budget));
	return value_of_bool(!values_are_equal(a, b, n->first->next, in));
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

static struct expr_value eval_case_of(const struct expr_node *n, struct expr_input *in)
{
	const struct expr_value v = node_eval(n->first, in);
	const struct expr_node *branch = n->first->next;
	const struct expr_mismatches earlier = in->mismatches;
	bool are_choices_known = true;
	for (; branch->next; branch = branch->next->next) {
		const unsigned mismatch_count = in->mismatches.count;
		const struct expr_value choice = node_eval(branch, in);
		are_choices_known &= in->mismatches.count == mismatch_count;
		if (values_order(v, choice, branch, in) == ORDER_EQUAL) break;
	}
	if (branch->next && are_choices_known) in->mismatches = earlier;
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
	return values_are_equal(v, node_eval(n->first->next, in), n->first->next, in) ? VALUE_NULL : v;
}

/* Skips NULL, as in PostgreSQL. Once text without a type has met a number, it is one. */
static struct expr_value eval_extreme(const struct expr_node *n, struct expr_input *in)
{
	struct expr_value best = VALUE_NULL;
	for (const struct expr_node *operand = n->first; operand; operand = operand->next) {
		struct expr_value v = node_eval(operand, in);
		if (v.type == TYPE_NULL) continue;
		if (n->types == TYPES_NUMBER && !hint_is_time(v.hint)) v = operand_to_number(v, in);
		const unsigned order = best.type == TYPE_NULL ? n->orders : values_sort(best, v, operand, in);
		if (order == 0 || v.type == TYPE_NULL) return VALUE_NULL;
		if (v.type == TYPE_CONTAINER) return input_mismatch(in, "an array or an object cannot be compared");

		const bool has_number = best.type == TYPE_NUMBER || v.type == TYPE_NUMBER;
		if (best.type == TYPE_NULL || order != n->orders) best = v;
		if (has_number)
			best = value_is_text(best) && (best.hint || best.is_constant_time) ? value_read_time(best, in)
											   : value_to_number(best, in);
	}
	return best;
}

static struct expr_value eval_exists(const struct expr_node *field, struct expr_input *in)
{
	if (field->op == OP_HEADER) return value_of_bool(eval_header(field, in).type != TYPE_NULL);
	if (field->op == OP_LOOKUP && !field->steps) return value_of_bool(lookup_find(field, in) != NULL);
	return value_of_bool(field_find(field, in) != NULL);
}

struct expr_value numbers_calculate(struct expr_value a, uint8_t symbol, struct expr_value b, struct expr_input *in)
{
	a = operand_to_number(a, in);
	b = operand_to_number(b, in);
	if (a.type == TYPE_NULL || b.type == TYPE_NULL) return VALUE_NULL;
	return (a.is_double || b.is_double ? doubles_calculate : number_calculate)(a.text, symbol, b.text, in);
}

/* A try_ function takes back what has failed since its last operand was evaluated, so an operand's own failure stays. */
struct expr_attempt {
	const char *failure;
	struct expr_mismatches mismatches;
};

static struct expr_attempt attempt_begin(const struct expr_input *in)
{
	return (struct expr_attempt) { in->failure, in->mismatches };
}

static struct expr_value attempt_end(
	const struct expr_node *n, const struct expr_attempt *attempt, struct expr_value v, struct expr_input *in)
{
	if (!n->is_attempt) return v;
	in->failure = attempt->failure;
	in->mismatches = attempt->mismatches;
	return v;
}

static struct expr_value values_calculate(
	const struct expr_node *n, struct expr_value a, struct expr_value b, struct expr_input *in)
{
	if (a.hint == HINT_NONE && b.hint == HINT_NONE) return numbers_calculate(a, n->symbol, b, in);
	if (a.type == TYPE_NULL || b.type == TYPE_NULL) return VALUE_NULL;
	return n->is_negation && hint_is_span(b.hint) ? span_negate(b, in) : marked_calculate(a, n->symbol, b, in);
}

static struct expr_value eval_arithmetic(const struct expr_node *n, struct expr_input *in)
{
	const struct expr_value a = node_eval(n->first, in), b = node_eval(n->first->next, in);
	const struct expr_attempt attempt = attempt_begin(in);
	return attempt_end(n, &attempt, values_calculate(n, a, b, in), in);
}

static struct expr_value eval_concat(const struct expr_node *n, struct expr_input *in)
{
	struct expr_value a = operand_to_string(node_eval(n->first, in), in);
	struct expr_value b = operand_to_string(node_eval(n->first->next, in), in);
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
	struct expr_attempt attempt = attempt_begin(in);
	size_t i = 0;
	for (const struct expr_node *argument = n->first; argument; argument = argument->next, i++) {
		ASSERT(i < FUNCTION_ARGUMENTS_MAX);
		const int kind = n->function->parameters[i] | 0x20;
		struct expr_value v = node_eval(argument, in);
		attempt = attempt_begin(in);
		if (kind == 'n')
			v = operand_to_number(v, in);
		else if (kind == 's' && !hint_is_time(v.hint)) /* a time has its text, and keeps its hint */
			v = operand_to_string(v, in);
		else if (kind != 's' && kind != 'v')
			v = operand_to_text(v, in);
		if (v.type == TYPE_NULL) return attempt_end(n, &attempt, VALUE_NULL, in);
		/* This pays for one pass over each argument. */
		if (v.type >= TYPE_NUMBER && v.type <= TYPE_UNTYPED && !input_spend(in, 2 * (uint64_t)v.text.n))
			return VALUE_NULL;
		if (kind == 'p') v.regex = argument->regex;
		arguments[i] = v;
	}
	return attempt_end(n, &attempt, n->function->call(arguments, in), in);
}

static struct expr_value node_compute(const struct expr_node *n, struct expr_input *in)
{
	switch (n->op) {
	case OP_LITERAL: return n->value;
	case OP_SUBJECT: return value_of_text(TYPE_STRING, in->subject);
	case OP_SOURCE: return in->source.name.n ? value_of_text(TYPE_STRING, in->source.name) : VALUE_NULL;
	case OP_STORED_TIME: return in->stored_ns ? value_of_time(in->stored_ns, in) : VALUE_NULL;
	case OP_LOOKUP: return eval_lookup(n, in);
	case OP_PAYLOAD: return value_of_text(TYPE_UNTYPED, in->payload);
	case OP_HEADER: return eval_header(n, in);
	case OP_BUILD:
	case OP_FIELD: return value_of_json(field_find(n, in), in);
	case OP_AND:
	case OP_OR: return eval_alternatives(n, test_chain, truth_of_bool(n->op == OP_OR), in);
	case OP_NOT: return eval_not(n, in);
	case OP_IS_NULL: return eval_is_null(n->first, in);
	case OP_COMPARE: return value_of_truth(compare(node_eval(n->first, in), n->orders, n->first->next, in));
	case OP_IN: return eval_alternatives(n, test_in, EXPR_TRUE, in);
	case OP_BETWEEN: return eval_alternatives(n, test_between, EXPR_FALSE, in);
	case OP_LIKE: return value_of_truth(test_like(n, in));
	case OP_ANY:
	case OP_ALL: return eval_alternatives(n, test_items, truth_of_bool(n->op == OP_ANY), in);
	case OP_CASE: return eval_case(n, in);
	case OP_CASE_OF: return eval_case_of(n, in);
	case OP_DISTINCT: return eval_distinct(n, in);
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

/* In the strict dialect a value that depends on a mismatch is NULL, so that it cannot decide a condition. */
static struct expr_value node_eval(const struct expr_node *n, struct expr_input *in)
{
	if (!input_spend(in, NODE_WORK)) return VALUE_NULL;
	const unsigned mismatch_count = in->mismatches.count;
	struct expr_value v = node_compute(n, in);
	if (in->mismatches.count != mismatch_count && input_is_strict(in)) v = VALUE_NULL;
	return v;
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
	*truth = operand_to_truth(v, in);
	return failure ? failure : input_failure(in);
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
	v = operand_to_string(v, in);
	*has_text = v.type != TYPE_NULL;
	if (*has_text) buf_append_slice(to, v.text);
	return failure ? failure : input_failure(in);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The parser: recursive descent, with one function for each level of precedence. It also refuses operands whose type
 * can never fit. After an error it still returns nodes, which are thrown away. */
#include "expr_internal.h"

#include "thebes/expr_value.h"

enum { HEIGHT_MAX = 200 };                    /* bounds the recursion of node_eval */
enum { PATTERNS_WORK_MAX = 2 * 1000 * 1000 }; /* for compiling those of one expression */

struct expr_parser {
	struct expr_lexer lexer;
	unsigned depth;
	bool allows_lookups;
	uint64_t patterns_work;
	uint8_t item_count;
	struct slice item_names[EXPR_DEPTH_MAX + 2]; /* from 1 */
};

static struct expr_node *parse_or(struct expr_parser *p);
static struct expr_node *node_make_arithmetic(
	struct expr_parser *p, struct expr_node *left, uint8_t symbol, struct expr_node *right);

/* NOLINTBEGIN(misc-no-recursion): the parser bounds the depth of the tree */

static void *parser_alloc(struct expr_parser *p, size_t n) { return memset(arena_alloc(&p->lexer.x->arena, n), 0, n); }

static struct expr_node *node_make(struct expr_parser *p, enum expr_op op, unsigned types, uint32_t offset)
{
	struct expr_node *n = parser_alloc(p, sizeof *n);
	*n = (struct expr_node) { .op = op, .types = types, .offset = offset };
	return n;
}

static const char *types_name(unsigned types)
{
	if (types == TYPES_BOOLEAN) return "a condition";
	if (types == TYPES_NUMBER) return "a number";
	return types == TYPES_STRING ? "text" : "a value";
}

static void node_require(struct expr_parser *p, const struct expr_node *n, unsigned types)
{
	if (!n->types || !types || (n->types & types)) return;
	const bool is_time = types == TYPES_NUMBER && n->value.is_constant_time;
	lexer_fail(&p->lexer, n->offset, "expected %s, found %s%s", types_name(types), types_name(n->types),
		is_time ? "; for a time, put it into parse_time()" : "");
}

/* Appends an operand that must be able to have one of these types. Returns the parent. */
static struct expr_node *node_add(
	struct expr_parser *p, struct expr_node *parent, struct expr_node *operand, unsigned types)
{
	struct expr_node **link = &parent->first;
	while (*link) link = &(*link)->next;
	*link = operand;
	node_require(p, operand, types);
	if (operand->height >= parent->height) parent->height = operand->height + 1;
	if (parent->height > HEIGHT_MAX)
		lexer_fail(&p->lexer, operand->offset, "more than %d operators depend on each other", HEIGHT_MAX);
	return parent;
}

/* Appends an operand that is compared with `left`. Times can be compared as numbers and as texts. */
static struct expr_node *node_add_compared(
	struct expr_parser *p, struct expr_node *parent, const struct expr_node *left, struct expr_node *operand)
{
	const bool are_times = (left->is_time && (operand->is_time || operand->value.is_constant_time)) ||
			       (operand->is_time && left->value.is_constant_time);
	return node_add(p, parent, operand, are_times && !(left->types & operand->types) ? TYPES_ALL : left->types);
}

/* Appends one of the values that the parent chooses from, before the parent's types include it. */
static struct expr_node *node_add_choice(
	struct expr_parser *p, struct expr_node *parent, struct expr_node *value, unsigned types, bool *has_choice)
{
	if (value->types) {
		parent->hint = !*has_choice || parent->hint == value->hint ? value->hint : HINT_NONE;
		parent->is_time = value->is_time && (!*has_choice || parent->is_time);
		*has_choice = true;
	}
	parent->is_untyped |= value->is_untyped;
	return node_add(p, parent, value, types);
}

/* Makes a node that begins with its first operand. */
static struct expr_node *node_wrap(
	struct expr_parser *p, enum expr_op op, unsigned types, struct expr_node *operand, unsigned operand_types)
{
	return node_add(p, node_make(p, op, types, operand->offset), operand, operand_types);
}

static struct expr_node *node_negate_if(struct expr_parser *p, bool is_negated, struct expr_node *n)
{
	return is_negated ? node_wrap(p, OP_NOT, TYPES_BOOLEAN, n, TYPES_BOOLEAN) : n;
}

static struct expr_node *node_make_literal(struct expr_parser *p, struct expr_value v, uint32_t offset)
{
	struct expr_node *n = node_make(p, OP_LITERAL, v.type == TYPE_NULL ? 0 : 1u << v.type, offset);
	__int128 ns;
	v.is_constant_time = v.type == TYPE_STRING && expr_time_parse(v.text, &(struct time_zone) { 0 }, &ns);
	n->value = v;
	n->hint = v.hint;
	if (v.type == TYPE_NUMBER) n->decimal = json_decimal_of(v.text);
	return n;
}

static struct expr_node *parse_nested(struct expr_parser *p, struct expr_node *(*parse)(struct expr_parser *))
{
	if (p->depth == EXPR_DEPTH_MAX) {
		lexer_fail(&p->lexer, p->lexer.start, "nested more than %d levels deep", EXPR_DEPTH_MAX);
		return node_make_literal(p, VALUE_NULL, p->lexer.start);
	}
	p->depth++;
	struct expr_node *n = parse(p);
	p->depth--;
	return n;
}

/* ---- fields and headers ---- */

static struct expr_step *parse_step(struct expr_parser *p)
{
	struct expr_lexer *l = &p->lexer;
	bool is_bracket = lexer_take(l, "[");
	if (!is_bracket && !lexer_take(l, ".")) return NULL;
	struct expr_step *step = parser_alloc(p, sizeof *step);
	if (l->kind == TOKEN_NAME || l->kind == (is_bracket ? TOKEN_STRING : TOKEN_WORD)) {
		step->name = l->text;
		step->hash = json_text_hash(l->text) & 0xfffffff;
	} else if (is_bracket) {
		bool is_from_end = lexer_take(l, "-");
		if (l->kind != TOKEN_NUMBER || !number_to_i32(l->text, &step->index))
			lexer_fail_expected(l, "an index, or a name in quotes");
		if (is_from_end) step->index = -step->index;
	} else {
		lexer_fail_expected(l, "the name of a field");
	}
	lexer_next(l);
	if (is_bracket) lexer_expect(l, "]");
	return step;
}

static struct expr_node *parse_field(struct expr_parser *p, uint8_t item, uint32_t offset)
{
	struct expr_node *n = node_make(p, OP_FIELD, TYPES_ALL, offset);
	n->item = item;
	for (struct expr_step **link = &n->steps; (*link = parse_step(p)) != NULL;) link = &(*link)->next;
	if (item == 0 && !n->steps) n->op = OP_PAYLOAD;
	if (item == 0 && n->steps) p->lexer.x->needs |= EXPR_NEEDS_FIELDS;
	return n;
}

static struct expr_node *parse_header(struct expr_parser *p, uint32_t offset)
{
	struct expr_node *n = node_make(p, OP_HEADER, TYPES_SCALAR, offset);
	uint32_t start = p->lexer.start;
	n->is_untyped = true;
	const struct expr_step *step = parse_step(p);
	bool is_valid = step && step->name.n > 0;
	for (size_t i = 0; is_valid && i < step->name.n; i++)
		is_valid = step->name.p[i] > ' ' && step->name.p[i] != ':' && step->name.p[i] != 0x7f;
	if (is_valid)
		n->value.text = step->name;
	else
		lexer_fail(&p->lexer, start, "expected the name of a header, as in header['Type']");
	return n;
}

/* Parses the array of ANY or ALL. Here `payload` stands for the parsed document. */
static struct expr_node *parse_array(struct expr_parser *p)
{
	struct expr_node *n = parse_nested(p, parse_or);
	if (n->op == OP_PAYLOAD) n->op = OP_FIELD;
	if (n->op == OP_FIELD) p->lexer.x->needs |= EXPR_NEEDS_FIELDS;
	if (n->op != OP_FIELD && n->op != OP_LOOKUP && (n->op != OP_BUILD || n->symbol != '['))
		lexer_fail(&p->lexer, n->offset, "expected a field with an array, such as payload.tags");
	return n;
}

/* ---- calls and other forms that begin with a word ---- */

/* ANY(item IN array WHERE condition) */
static struct expr_node *parse_quantifier(struct expr_parser *p, enum expr_op op, uint32_t offset)
{
	struct expr_lexer *l = &p->lexer;
	struct expr_node *n = node_make(p, op, TYPES_BOOLEAN, offset);
	struct slice name = l->text;
	bool is_named = l->kind == TOKEN_WORD && !lexer_is(l, "payload");
	lexer_next(l);
	if (!is_named || !lexer_take(l, "IN"))
		lexer_fail(
			l, offset, "write it like 'a' = ANY(payload.tags), or ANY(i IN payload.items WHERE i.n > 1)");
	node_add(p, n, parse_array(p), TYPES_ALL);
	lexer_expect(l, "WHERE");
	n->item = ++p->item_count;
	ASSERT(n->item < COUNT_OF(p->item_names));
	p->item_names[n->item] = name;
	node_add(p, n, parse_nested(p, parse_or), TYPES_BOOLEAN);
	p->item_count--;
	return n;
}

static struct expr_node *parse_case(struct expr_parser *p, uint32_t offset)
{
	struct expr_lexer *l = &p->lexer;
	struct expr_node *n = node_make(p, lexer_is(l, "WHEN") ? OP_CASE : OP_CASE_OF, 0, offset), *value;
	bool has_choice = false;
	if (n->op == OP_CASE_OF) node_add(p, n, parse_nested(p, parse_or), TYPES_ALL);
	lexer_expect(l, "WHEN");
	do {
		if (n->op == OP_CASE)
			node_add(p, n, parse_nested(p, parse_or), TYPES_BOOLEAN);
		else
			node_add_compared(p, n, n->first, parse_nested(p, parse_or));
		lexer_expect(l, "THEN");
		value = parse_nested(p, parse_or);
		node_add_choice(p, n, value, TYPES_ALL, &has_choice)->types |= value->types;
	} while (lexer_take(l, "WHEN"));
	value = lexer_take(l, "ELSE") ? parse_nested(p, parse_or) : node_make_literal(p, VALUE_NULL, offset);
	node_add_choice(p, n, value, TYPES_ALL, &has_choice)->types |= value->types;
	lexer_expect(l, "END");
	return n;
}

static struct expr_node *parse_coalesce(struct expr_parser *p, uint32_t offset)
{
	struct expr_node *n = node_make(p, OP_COALESCE, 0, offset);
	bool has_choice = false;
	do {
		struct expr_node *value = parse_nested(p, parse_or);
		node_add_choice(p, n, value, TYPES_ALL, &has_choice)->types |= value->types;
	} while (lexer_take(&p->lexer, ","));
	return n;
}

static struct expr_node *parse_nullif(struct expr_parser *p, uint32_t offset)
{
	struct expr_node *value = parse_nested(p, parse_or);
	struct expr_node *n = node_add(p, node_make(p, OP_NULLIF, value->types, offset), value, TYPES_ALL);
	if (!lexer_take(&p->lexer, ",")) lexer_fail_expected(&p->lexer, "a comma and another argument");
	n->hint = value->hint;
	n->is_time = value->is_time;
	n->is_untyped = value->is_untyped;
	return node_add_compared(p, n, value, parse_nested(p, parse_or));
}

/* greatest(a, b, …) and least(a, b, …). The result has a type that all operands may have. */
static struct expr_node *parse_extreme(struct expr_parser *p, uint8_t order, uint32_t offset)
{
	struct expr_node *n = node_make(p, OP_EXTREME, TYPES_SCALAR, offset);
	bool has_choice = false;
	n->orders = order;
	do {
		struct expr_node *value = parse_nested(p, parse_or);
		node_add_choice(p, n, value, n->types, &has_choice);
		if (value->types) n->types &= value->types;
	} while (lexer_take(&p->lexer, ","));
	n->is_untyped &= n->types == TYPES_SCALAR;
	return n;
}

/* CAST(value AS type) */
static struct expr_node *parse_cast(struct expr_parser *p, bool is_attempt, uint32_t offset)
{
	struct expr_node *n = node_add(p, node_make(p, OP_CAST, 0, offset), parse_nested(p, parse_or), TYPES_ALL);
	lexer_expect(&p->lexer, "AS");
	n->cast.is_attempt = is_attempt;
	cast_parse_type(&p->lexer, n);
	return n;
}

/* EXTRACT(EPOCH FROM value) */
static struct expr_node *parse_extract(struct expr_parser *p, uint32_t offset)
{
	struct expr_node *n = node_make(p, OP_CALL, TYPES_NUMBER, offset);
	n->function = expr_function_find(SLICE("epoch"));
	if (!lexer_take(&p->lexer, "EPOCH"))
		lexer_fail(&p->lexer, offset, "only EPOCH can be extracted; write format_time(time, '%%H')");
	lexer_expect(&p->lexer, "FROM");
	return node_add(p, n, parse_nested(p, parse_or), TYPES_NUMBER | TYPES_STRING);
}

/* Parses the items of an array ('['), or the keys and values of an object ('{'), up to `end`, which it does not take. */
static struct expr_node *parse_built(struct expr_parser *p, uint8_t symbol, const char *end, uint32_t offset)
{
	struct expr_lexer *l = &p->lexer;
	struct expr_node *n = node_make(p, OP_BUILD, 1 << TYPE_CONTAINER, offset);
	n->symbol = symbol;
	if (lexer_is(l, end)) return n;
	do {
		if (symbol == '{' && *end == '}' && (l->kind == TOKEN_WORD || l->kind == TOKEN_NAME))
			l->kind = TOKEN_STRING; /* between braces, a key needs no quotes */
		if (symbol == '{') {
			node_add(p, n, parse_nested(p, parse_or), TYPES_STRING | TYPES_NUMBER);
			if (!lexer_take(l, ":") && (*end == '}' || (!lexer_take(l, ",") && !lexer_take(l, "VALUE"))))
				lexer_fail_expected(
					l, *end == '}' ? "a colon and a value" : "a comma and the key's value");
		}
		struct expr_node *value = parse_nested(p, parse_or);
		if (value->op == OP_PAYLOAD) l->x->needs |= EXPR_NEEDS_FIELDS;
		node_add(p, n, value, TYPES_ALL);
	} while (lexer_take(l, ","));
	return n;
}

/* Returns the symbol of what a function of PostgreSQL or DuckDB builds, or 0. */
static uint8_t builder_symbol(struct slice name)
{
	static const char *const names[] = { "json_object", "json_array", "json_build_object", "json_build_array",
		"jsonb_build_object", "jsonb_build_array" };
	for (size_t i = 0; i < COUNT_OF(names); i++)
		if (slice_eq_nocase(name, slice_of_str(names[i]))) return i % 2 ? '[' : '{';
	return 0;
}

static struct expr_node *parse_exists(struct expr_parser *p, uint32_t offset)
{
	struct expr_node *field = parse_nested(p, parse_or);
	if (field->op != OP_FIELD && field->op != OP_HEADER && field->op != OP_LOOKUP)
		lexer_fail(&p->lexer, field->offset, "expected a field or a header");
	return node_add(p, node_make(p, OP_EXISTS, TYPES_BOOLEAN, offset), field, TYPES_ALL);
}

/* json(payload) */
static struct expr_node *parse_document(struct expr_parser *p, uint32_t offset)
{
	lexer_expect(&p->lexer, "payload");
	p->lexer.x->needs |= EXPR_NEEDS_FIELDS;
	return node_make(p, OP_FIELD, TYPES_ALL, offset);
}

/* lookup('bucket', key).field. The bucket is a constant, so that the right to read it can be checked beforehand. */
static struct expr_node *parse_lookup(struct expr_parser *p, uint32_t offset)
{
	struct expr_lexer *l = &p->lexer;
	struct expr_node *n = node_make(p, OP_LOOKUP, TYPES_ALL, offset);
	if (!p->allows_lookups) lexer_fail(l, offset, "lookup() works only on the messages of a flow");
	if (l->kind != TOKEN_STRING || l->text.n == 0) lexer_fail_expected(l, "the name of a bucket in single quotes");
	n->value.text = l->text;
	n->next_listed = l->x->lookups;
	l->x->lookups = n;
	l->x->needs |= EXPR_NEEDS_LOOKUPS;
	lexer_next(l);
	if (!lexer_take(l, ",")) lexer_fail_expected(l, "a comma and the key");
	node_add(p, n, parse_nested(p, parse_or), TYPES_STRING | TYPES_NUMBER);
	lexer_expect(l, ")");
	for (struct expr_step **link = &n->steps; (*link = parse_step(p)) != NULL;) link = &(*link)->next;
	return n;
}

static void node_compile_pattern(struct expr_parser *p, struct expr_node *n)
{
	struct schema_budget budget = { PATTERNS_WORK_MAX - (int64_t)p->patterns_work };
	struct schema_error error = { .reason = "the regular expressions are too large" };
	n->regex = regex_new_capturing(n->value.text, &budget, &error);
	if (!n->regex) {
		for (char *c = error.reason; *c; c++) /* it may quote a part of a character */
			if ((uint8_t)*c >= 0x80) *c = '?';
		lexer_fail(&p->lexer, n->offset, "%s", error.reason);
		return;
	}
	p->patterns_work = (uint64_t)(PATTERNS_WORK_MAX - budget.left);
	n->next_listed = p->lexer.x->patterns;
	p->lexer.x->patterns = n;
}

/* `kind` is the letter of its parameter, in lower case. */
static void parse_argument(struct expr_parser *p, struct expr_node *call, char kind)
{
	struct expr_node *n = parse_nested(p, parse_or);
	const bool is_constant = n->op == OP_LITERAL && n->value.type == TYPE_STRING;
	node_add(p, call, n, kind == 'v' || kind == 's' ? TYPES_ALL : kind == 'n' ? TYPES_NUMBER : TYPES_STRING);
	if (kind == 'p' && !is_constant)
		lexer_fail(&p->lexer, n->offset, "expected a regular expression in single quotes");
	const bool may_be_zone = kind == 'z' || (kind == 'f' && !lexer_is(&p->lexer, ","));
	if (may_be_zone && !is_constant) p->lexer.x->needs |= EXPR_NEEDS_PLATFORM;
	if (!is_constant || p->lexer.has_failed) return;
	if (may_be_zone && zone_kind_of(n->value.text) == ZONE_NAMED) p->lexer.x->needs |= EXPR_NEEDS_PLATFORM;
	if (kind == 'p') node_compile_pattern(p, n);
	const char *expected = time_argument_problem(kind, n->value.text);
	if (expected) lexer_fail(&p->lexer, n->offset, "expected %s", expected);
}

/* Returns what other dialects of SQL mean by a function that does not exist here, or NULL. */
static const char *function_replacement(struct slice name)
{
	static const char *const replacements[][2] = { { "age", "a - b" }, { "concat", "a || b" },
		{ "date_part", "format_time(time, '%H')" }, { "date_trunc", "truncate_time(time, 'day')" },
		{ "ifnull", "coalesce(a, b)" }, { "log", "ln(n) / ln(10)" }, { "log10", "ln(n) / ln(10)" },
		{ "mod", "a % b" }, { "now", "stored_time" }, { "pow", "power(n, exponent)" },
		{ "stddev_samp", "stddev(a)" }, { "strftime", "format_time(time, '%Y-%m-%d')" },
		{ "substring", "substr(text, start, length)" }, { "to_char", "format_time(time, '%Y-%m-%d')" },
		{ "to_timestamp", "parse_time(a)" } };
	for (size_t i = 0; i < COUNT_OF(replacements); i++)
		if (slice_eq_nocase(name, slice_of_str(replacements[i][0]))) return replacements[i][1];
	return NULL;
}

static struct expr_node *parse_function(struct expr_parser *p, struct slice name, uint32_t offset)
{
	struct expr_lexer *l = &p->lexer;
	const struct expr_function *f = expr_function_find(name);
	struct expr_node *n = node_make(p, OP_CALL, f ? f->types : 0, offset);
	if (!f) {
		const char *replacement = function_replacement(name);
		lexer_fail(l, offset, "unknown function%s%s", replacement ? "; write " : "",
			replacement ? replacement : "");
		return n;
	}
	n->function = f;
	l->x->needs |= f->needs;
	n->is_time = strcmp(f->name, "parse_time") == 0 || strcmp(f->name, "truncate_time") == 0;
	if (n->is_time) n->hint = HINT_TIME_S;
	n->is_untyped = f->types == TYPES_SCALAR && strcmp(f->name, "format_time") != 0; /* its digits are padded */
	for (const char *kind = f->parameters; *kind; kind++) {
		if (*kind < 'a' && !lexer_is(l, ",")) break;
		if (kind > f->parameters && !lexer_take(l, ",")) lexer_fail_expected(l, "a comma and another argument");
		parse_argument(p, n, (char)(*kind | 0x20));
	}
	return n;
}

/* try_divide(a, b), or try_ before a function. `name` follows that prefix. */
static struct expr_node *parse_attempt(struct expr_parser *p, struct slice name, uint32_t offset)
{
	struct expr_node *n;
	if (slice_eq_nocase(name, SLICE("divide"))) {
		struct expr_node *dividend = parse_nested(p, parse_or);
		if (!lexer_take(&p->lexer, ",")) lexer_fail_expected(&p->lexer, "a comma and another argument");
		n = node_make_arithmetic(p, dividend, '/', parse_nested(p, parse_or));
	} else {
		n = parse_function(p, name, offset);
	}
	n->is_attempt = true;
	p->lexer.x->needs |= EXPR_NEEDS_ATTEMPTS;
	return n;
}

/* The opening parenthesis is read. */
static struct expr_node *parse_call(struct expr_parser *p, struct slice name, uint32_t offset)
{
	struct expr_node *n;
	if (slice_eq_nocase(name, SLICE("lookup"))) return parse_lookup(p, offset);
	if (slice_eq_nocase(name, SLICE("ANY")))
		n = parse_quantifier(p, OP_ANY, offset);
	else if (slice_eq_nocase(name, SLICE("ALL")))
		n = parse_quantifier(p, OP_ALL, offset);
	else if (slice_eq_nocase(name, SLICE("coalesce")))
		n = parse_coalesce(p, offset);
	else if (slice_eq_nocase(name, SLICE("nullif")))
		n = parse_nullif(p, offset);
	else if (slice_eq_nocase(name, SLICE("greatest")))
		n = parse_extreme(p, ORDER_GREATER, offset);
	else if (slice_eq_nocase(name, SLICE("least")))
		n = parse_extreme(p, ORDER_LESS, offset);
	else if (slice_eq_nocase(name, SLICE("CAST")))
		n = parse_cast(p, false, offset);
	else if (slice_eq_nocase(name, SLICE("TRY_CAST")))
		n = parse_cast(p, true, offset);
	else if (slice_eq_nocase(slice_first(name, strlen("try_")), SLICE("try_")))
		n = parse_attempt(p, slice_from(name, strlen("try_")), offset);
	else if (slice_eq_nocase(name, SLICE("EXTRACT")))
		n = parse_extract(p, offset);
	else if (builder_symbol(name))
		n = parse_built(p, builder_symbol(name), ")", offset);
	else if (slice_eq_nocase(name, SLICE("exists")))
		n = parse_exists(p, offset);
	else if (slice_eq_nocase(name, SLICE("json")))
		n = parse_document(p, offset);
	else
		n = parse_function(p, name, offset);
	lexer_expect(&p->lexer, ")");
	return n;
}

static bool is_at_keyword(const struct expr_lexer *l)
{
	static const char *const keywords[] = { "AND", "OR", "NOT", "IS", "IN", "BETWEEN", "LIKE", "ILIKE", "ESCAPE",
		"WHEN", "THEN", "ELSE", "END", "WHERE" };
	for (size_t i = 0; i < COUNT_OF(keywords); i++)
		if (lexer_is(l, keywords[i])) return true;
	return false;
}

static bool is_name_byte(uint8_t c)
{
	return ((c | 0x20) >= 'a' && (c | 0x20) <= 'z') || (c >= '0' && c <= '9') || c == '_';
}

/* Returns the name with hyphens, such as that of `payload.order-id`, of which the word at `offset` is a later part; empty
 * if it is none. */
static struct slice hyphenated_name(struct slice source, uint32_t offset)
{
	size_t first = offset, end = offset;
	if (offset < 2 || source.p[offset - 1] != '-' || !is_name_byte(source.p[offset - 2])) return SLICE_NULL;
	while (first > 0 && (is_name_byte(source.p[first - 1]) || source.p[first - 1] == '-')) first--;
	while (end < source.n && (is_name_byte(source.p[end]) || source.p[end] == '-')) end++;
	bool is_step = first > 0 && source.p[first - 1] == '.' && end - first <= 60;
	return is_step ? slice_of(source.p + first, end - first) : SLICE_NULL;
}

static struct expr_node *parse_sign(struct expr_parser *p);
static struct expr_node *parse_primary(struct expr_parser *p);

static struct expr_node *node_make_interval(struct expr_parser *p, struct interval length, uint32_t offset)
{
	struct buf text = { 0 };
	hint_number_print(&text, HINT_INTERVAL, length.ns);
	struct expr_value v =
		value_of_text(TYPE_NUMBER, slice_of(arena_strndup(&p->lexer.x->arena, text.p, text.n), text.n));
	buf_deinit(&text);
	v.hint = HINT_INTERVAL;
	v.months = length.months;
	return node_make_literal(p, v, offset);
}

/* After the word: INTERVAL '1 day 2 hours', INTERVAL '90' MINUTE, INTERVAL 3 DAY or INTERVAL (payload.n) DAY. */
static struct expr_node *parse_interval(struct expr_parser *p, uint32_t offset)
{
	struct expr_lexer *l = &p->lexer;
	struct expr_node *amount = parse_nested(p, parse_sign);
	const bool is_text = amount->op == OP_LITERAL && amount->value.type == TYPE_STRING;
	const struct interval *unit = l->kind == TOKEN_WORD ? interval_unit_find(l->text) : NULL;
	struct interval length;
	if (!unit && is_text && interval_parse(amount->value.text, &length))
		return node_make_interval(p, length, offset);
	if (!unit || (is_text && !expr_is_number(amount->value.text))) {
		lexer_fail(l, amount->offset, "write an interval like INTERVAL '1 day 2 hours' or INTERVAL 90 MINUTE");
		return amount;
	}

	lexer_next(l);
	if (is_text) amount = node_make_literal(p, value_of_text(TYPE_NUMBER, amount->value.text), amount->offset);
	return node_make_arithmetic(p, node_make_interval(p, *unit, offset), '*', amount);
}

/* DATE '2026-03-01' and TIMESTAMP '2026-03-01 14:30' are casts. The lexer is at the type. */
static struct expr_node *parse_typed_time(struct expr_parser *p, uint32_t offset)
{
	struct expr_lexer *l = &p->lexer;
	struct expr_node *n = node_make(p, OP_CAST, 0, offset);
	cast_parse_type(l, n);
	struct expr_node *text = parse_nested(p, parse_primary);
	if (!text->value.is_constant_time) lexer_fail(l, text->offset, "expected a time such as '2026-03-01 14:30'");
	return node_add(p, n, text, TYPES_ALL);
}

static struct expr_node *parse_enclosed(struct expr_parser *p, uint8_t symbol, uint32_t offset)
{
	const char *end = symbol == '[' ? "]" : "}";
	struct expr_node *n = parse_built(p, symbol, end, offset);
	lexer_expect(&p->lexer, end);
	return n;
}

/* Parses what begins with INTERVAL, DATE, TIMESTAMP or ARRAY; else returns NULL. An item or a field may have such a name. */
static struct expr_node *parse_typed(struct expr_parser *p)
{
	struct expr_lexer *l = &p->lexer;
	const uint32_t offset = l->start;
	for (uint8_t item = p->item_count; item > 0; item--)
		if (slice_eq_nocase(l->text, p->item_names[item])) return NULL;

	const bool is_interval = lexer_is(l, "INTERVAL"), is_array = lexer_is(l, "ARRAY");
	const bool is_time = lexer_is(l, "DATE") || lexer_is(l, "TIMESTAMP") || lexer_is(l, "TIMESTAMPTZ");
	if (!is_interval && !is_array && !is_time) return NULL;

	struct expr_lexer ahead = *l;
	lexer_next(&ahead);
	if (is_time && (ahead.kind == TOKEN_STRING || lexer_is(&ahead, "WITH") || lexer_is(&ahead, "WITHOUT")))
		return parse_typed_time(p, offset);
	if (is_array && lexer_is(&ahead, "[")) {
		*l = ahead;
		lexer_next(l);
		return parse_enclosed(p, '[', offset);
	}
	const bool has_amount = ahead.kind == TOKEN_STRING || ahead.kind == TOKEN_NUMBER || lexer_is(&ahead, "(") ||
				lexer_is(&ahead, "-");
	if (!is_interval || !has_amount) return NULL;
	*l = ahead;
	return parse_interval(p, offset);
}

static struct expr_node *parse_word(struct expr_parser *p)
{
	struct expr_lexer *l = &p->lexer;
	struct slice word = l->text;
	uint32_t offset = l->start;
	struct expr_node *typed = parse_typed(p);
	if (typed) return typed;
	if (lexer_take(l, "NULL")) return node_make_literal(p, VALUE_NULL, offset);
	if (lexer_take(l, "TRUE")) return node_make_literal(p, value_of_bool(true), offset);
	if (lexer_take(l, "FALSE")) return node_make_literal(p, value_of_bool(false), offset);
	if (lexer_take(l, "CASE")) return parse_case(p, offset);
	if (lexer_take(l, "payload")) return parse_field(p, 0, offset);
	if (lexer_take(l, "header")) return parse_header(p, offset);
	if (lexer_take(l, "subject")) return node_make(p, OP_SUBJECT, TYPES_STRING, offset);
	lexer_next(l);
	if (lexer_take(l, "(")) return parse_call(p, word, offset);
	for (uint8_t item = p->item_count; item > 0; item--)
		if (slice_eq_nocase(word, p->item_names[item])) return parse_field(p, item, offset);
	struct slice whole = hyphenated_name(l->x->source, offset);
	const bool is_source = slice_eq_nocase(word, SLICE("source"));
	if (!whole.n && (is_source || slice_eq_nocase(word, SLICE("stored_time")))) { /* an item may have these names */
		if (is_source) return node_make(p, OP_SOURCE, TYPES_STRING, offset);
		struct expr_node *n = node_make(p, OP_STORED_TIME, TYPES_NUMBER, offset);
		n->hint = HINT_TIME_S;
		n->is_time = true;
		return n;
	}
	if (whole.n)
		lexer_fail(l, offset, "a hyphen subtracts; write ['%.*s'] in place of the dot and that name",
			SLICE_FMT(whole));
	if (word.n > 30) word = SLICE("name");
	lexer_fail(l, offset, "unknown name; write payload.%.*s for a field, or '%.*s' for text", SLICE_FMT(word),
		SLICE_FMT(word));
	return node_make_literal(p, VALUE_NULL, offset);
}

/* ---- operators, from the highest precedence to the lowest ---- */

static struct expr_node *parse_primary(struct expr_parser *p)
{
	struct expr_lexer *l = &p->lexer;
	if (l->kind == TOKEN_WORD && !is_at_keyword(l)) return parse_word(p);
	if (lexer_take(l, "(")) {
		struct expr_node *inner = parse_nested(p, parse_or);
		lexer_expect(l, ")");
		return inner;
	}
	const uint32_t offset = l->start;
	if (lexer_take(l, "[")) return parse_enclosed(p, '[', offset);
	if (lexer_take(l, "{")) return parse_enclosed(p, '{', offset);
	struct expr_value v = VALUE_NULL;
	if (l->kind == TOKEN_NUMBER || l->kind == TOKEN_STRING)
		v = value_of_text(l->kind == TOKEN_NUMBER ? TYPE_NUMBER : TYPE_STRING, l->text);
	else
		lexer_fail_expected(l, l->kind == TOKEN_NAME ? "text in single quotes" : "a value");
	struct expr_node *n = node_make_literal(p, v, l->start);
	lexer_next(l);
	return n;
}

static struct expr_node *parse_postfix(struct expr_parser *p)
{
	struct expr_node *n = parse_primary(p);
	while (lexer_take(&p->lexer, "::")) {
		n = node_wrap(p, OP_CAST, 0, n, TYPES_ALL);
		cast_parse_type(&p->lexer, n);
	}
	return n;
}

/* Sets what is known of a sum or difference with a time (intervals.c). A date that moves by days stays a text. */
static void node_infer_sum(struct expr_node *n, const struct expr_node *left, const struct expr_node *right)
{
	const bool is_swapped = n->symbol == '+' && (right->is_time || left->hint == HINT_INTERVAL);
	const struct expr_node *time = is_swapped ? right : left, *step = is_swapped ? left : right;
	if (step->hint == HINT_INTERVAL) {
		n->is_time = time->hint != HINT_INTERVAL && (time->is_time || time->op != OP_ARITHMETIC);
		n->hint = time->hint == HINT_DATE_TEXT ? HINT_TIME_S : time->hint;
	} else if (time->is_time && !step->is_time) {
		n->is_time = true;
		if (step->op == OP_LITERAL) n->hint = time->hint;
		if (time->types & TYPES_STRING)
			n->types = n->hint == HINT_DATE_TEXT ? TYPES_STRING : TYPES_STRING | TYPES_NUMBER;
	}
}

/* Returns the types that an operand must be able to have. */
static unsigned node_operand_types(const struct expr_node *operand, bool is_sum)
{
	return !is_sum || !operand->is_time || operand->types & TYPES_NUMBER ? TYPES_NUMBER : TYPES_STRING;
}

static struct expr_node *node_make_arithmetic(
	struct expr_parser *p, struct expr_node *left, uint8_t symbol, struct expr_node *right)
{
	const bool is_sum = symbol == '+' || symbol == '-';
	struct expr_node *n = node_wrap(p, OP_ARITHMETIC, TYPES_NUMBER, left, node_operand_types(left, is_sum));
	n->symbol = symbol;
	if (is_sum)
		node_infer_sum(n, left, right);
	else if (symbol == '*' && (left->hint == HINT_INTERVAL || right->hint == HINT_INTERVAL))
		n->hint = HINT_INTERVAL;
	return node_add(p, n, right, node_operand_types(right, is_sum));
}

static struct expr_node *parse_sign(struct expr_parser *p)
{
	struct expr_lexer *l = &p->lexer;
	uint32_t offset = l->start;
	if (!lexer_take(l, "-")) return parse_postfix(p);
	if (l->kind == TOKEN_NUMBER && l->start == offset + 1) { /* a literal, which may have any number of digits */
		l->text = slice_of(l->text.p - 1, l->text.n + 1);
		l->start = offset;
		return parse_postfix(p);
	}
	struct expr_node *zero = node_make_literal(p, value_of_text(TYPE_NUMBER, SLICE("0")), offset);
	struct expr_node *operand = parse_nested(p, parse_sign), *n = node_make_arithmetic(p, zero, '-', operand);
	n->is_negation = true;
	n->is_time = false;
	n->hint = operand->hint == HINT_INTERVAL ? HINT_INTERVAL : HINT_NONE;
	return n;
}

/* Takes one of these operators and returns it, or returns 0. */
static uint8_t parse_symbol(struct expr_lexer *l, const char *symbols)
{
	if (l->kind != TOKEN_SYMBOL || !strchr(symbols, l->text.p[0])) return 0;
	uint8_t symbol = l->text.p[0];
	lexer_next(l);
	return symbol;
}

static struct expr_node *parse_product(struct expr_parser *p)
{
	struct expr_node *n = parse_sign(p);
	for (uint8_t symbol; (symbol = parse_symbol(&p->lexer, "*/%")) != 0;)
		n = node_make_arithmetic(p, n, symbol, parse_sign(p));
	return n;
}

static struct expr_node *parse_sum(struct expr_parser *p)
{
	struct expr_node *n = parse_product(p);
	for (uint8_t symbol; (symbol = parse_symbol(&p->lexer, "+-")) != 0;)
		n = node_make_arithmetic(p, n, symbol, parse_product(p));
	return n;
}

static struct expr_node *parse_concat(struct expr_parser *p)
{
	struct expr_node *n = parse_sum(p);
	while (lexer_take(&p->lexer, "||")) {
		n = node_wrap(p, OP_CONCAT, TYPES_STRING, n, TYPES_STRING | TYPES_NUMBER);
		node_add(p, n, parse_sum(p), TYPES_STRING | TYPES_NUMBER);
	}
	return n;
}

/* Takes an operator of comparison and returns its orders, or returns 0. */
static uint8_t parse_orders(struct expr_lexer *l)
{
	static const struct {
		const char *symbol;
		uint8_t orders;
	} rows[] = { { "=", ORDER_EQUAL }, { "==", ORDER_EQUAL }, { "<>", ORDER_LESS | ORDER_GREATER },
		{ "!=", ORDER_LESS | ORDER_GREATER }, { "<", ORDER_LESS }, { "<=", ORDER_LESS | ORDER_EQUAL },
		{ ">", ORDER_GREATER }, { ">=", ORDER_GREATER | ORDER_EQUAL } };
	for (size_t i = 0; i < COUNT_OF(rows); i++)
		if (lexer_take(l, rows[i].symbol)) return rows[i].orders;
	return 0;
}

/* `a = ANY(array)` becomes ANY(item IN array WHERE a = item). */
static struct expr_node *parse_comparison(struct expr_parser *p, struct expr_node *left, uint8_t orders)
{
	struct expr_lexer *l = &p->lexer;
	struct expr_node *n = node_wrap(p, OP_COMPARE, TYPES_BOOLEAN, left, TYPES_ALL);
	n->orders = orders;
	if (lexer_is(l, "NULL")) lexer_fail(l, l->start, "a comparison with NULL is never true; write IS NULL");
	bool is_any = lexer_take(l, "ANY");
	if (!is_any && !lexer_take(l, "ALL")) return node_add_compared(p, n, left, parse_concat(p));
	struct expr_node *each = node_make(p, is_any ? OP_ANY : OP_ALL, TYPES_BOOLEAN, left->offset);
	struct expr_node *item = node_make(p, OP_FIELD, TYPES_ALL, left->offset);
	each->item = item->item = (uint8_t)(p->item_count + 1);
	lexer_expect(l, "(");
	node_add(p, each, parse_array(p), TYPES_ALL);
	lexer_expect(l, ")");
	return node_add(p, each, node_add(p, n, item, TYPES_ALL), TYPES_ALL);
}

static struct expr_node *parse_in(struct expr_parser *p, struct expr_node *left)
{
	struct expr_node *n = node_wrap(p, OP_IN, TYPES_BOOLEAN, left, TYPES_ALL);
	lexer_expect(&p->lexer, "(");
	do node_add_compared(p, n, left, parse_nested(p, parse_or));
	while (lexer_take(&p->lexer, ","));
	lexer_expect(&p->lexer, ")");
	return n;
}

static struct expr_node *parse_between(struct expr_parser *p, struct expr_node *left)
{
	struct expr_node *n = node_wrap(p, OP_BETWEEN, TYPES_BOOLEAN, left, TYPES_ALL);
	node_add_compared(p, n, left, parse_concat(p));
	lexer_expect(&p->lexer, "AND");
	return node_add_compared(p, n, left, parse_concat(p));
}

static struct expr_node *parse_like(struct expr_parser *p, struct expr_node *left, bool ignores_case)
{
	struct expr_lexer *l = &p->lexer;
	struct expr_node *n = node_wrap(p, OP_LIKE, TYPES_BOOLEAN, left, TYPES_STRING);
	n->ignores_case = ignores_case;
	struct expr_node *pattern = parse_concat(p);
	node_add(p, n, pattern, TYPES_STRING);
	const bool is_ascii = pattern->op == OP_LITERAL && !case_fold_is_needed(value_to_string(pattern->value).text);
	if (ignores_case && !is_ascii) l->x->needs |= EXPR_NEEDS_PLATFORM | EXPR_NEEDS_CASES;
	if (!lexer_take(l, "ESCAPE")) return n;
	if (l->kind == TOKEN_STRING && l->text.n == 1)
		n->symbol = l->text.p[0];
	else
		lexer_fail_expected(l, "one ASCII character in single quotes");
	lexer_next(l);
	return n;
}

/* IS NULL, IS DISTINCT FROM, IS TRUE, IS FALSE, each also with NOT. */
static struct expr_node *parse_is(struct expr_parser *p, struct expr_node *left)
{
	struct expr_lexer *l = &p->lexer;
	bool is_negated = lexer_take(l, "NOT");
	if (lexer_take(l, "NULL"))
		return node_negate_if(p, is_negated, node_wrap(p, OP_IS_NULL, TYPES_BOOLEAN, left, TYPES_ALL));
	if (lexer_take(l, "DISTINCT")) {
		lexer_expect(l, "FROM");
		struct expr_node *distinct = node_wrap(p, OP_DISTINCT, TYPES_BOOLEAN, left, TYPES_ALL);
		return node_negate_if(p, is_negated, node_add_compared(p, distinct, left, parse_concat(p)));
	}
	bool is_false = lexer_take(l, "FALSE");
	if (!is_false && !lexer_take(l, "TRUE")) lexer_fail_expected(l, "NULL, TRUE, FALSE or DISTINCT FROM");
	struct expr_node *n = node_wrap(p, OP_CASE, TYPES_BOOLEAN, node_negate_if(p, is_false, left), TYPES_BOOLEAN);
	node_add(p, n, node_make_literal(p, value_of_bool(!is_negated), left->offset), TYPES_ALL);
	return node_add(p, n, node_make_literal(p, value_of_bool(is_negated), left->offset), TYPES_ALL);
}

static struct expr_node *parse_predicate(struct expr_parser *p)
{
	struct expr_lexer *l = &p->lexer;
	struct expr_node *left = parse_concat(p);
	uint8_t orders = parse_orders(l);
	if (orders) return parse_comparison(p, left, orders);
	if (lexer_take(l, "IS")) return parse_is(p, left);
	bool is_negated = lexer_take(l, "NOT");
	if (lexer_take(l, "IN")) return node_negate_if(p, is_negated, parse_in(p, left));
	if (lexer_take(l, "BETWEEN")) return node_negate_if(p, is_negated, parse_between(p, left));
	if (lexer_take(l, "LIKE")) return node_negate_if(p, is_negated, parse_like(p, left, false));
	if (lexer_take(l, "ILIKE")) return node_negate_if(p, is_negated, parse_like(p, left, true));
	if (is_negated) lexer_fail_expected(l, "IN, BETWEEN or LIKE");
	return left;
}

static struct expr_node *parse_not(struct expr_parser *p)
{
	uint32_t offset = p->lexer.start;
	if (!lexer_take(&p->lexer, "NOT")) return parse_predicate(p);
	return node_add(p, node_make(p, OP_NOT, TYPES_BOOLEAN, offset), parse_nested(p, parse_not), TYPES_BOOLEAN);
}

static struct expr_node *parse_chain(
	struct expr_parser *p, const char *word, enum expr_op op, struct expr_node *(*parse)(struct expr_parser *))
{
	struct expr_node *n = parse(p);
	if (!lexer_is(&p->lexer, word)) return n;
	n = node_wrap(p, op, TYPES_BOOLEAN, n, TYPES_BOOLEAN);
	while (lexer_take(&p->lexer, word)) node_add(p, n, parse(p), TYPES_BOOLEAN);
	return n;
}

static struct expr_node *parse_and(struct expr_parser *p) { return parse_chain(p, "AND", OP_AND, parse_not); }
static struct expr_node *parse_or(struct expr_parser *p) { return parse_chain(p, "OR", OP_OR, parse_and); }

/* NOLINTEND(misc-no-recursion) */

/* ---- whole texts ---- */

static struct expr *parser_finish(struct expr_parser *p, struct expr_node *root)
{
	ASSERT(p->depth == 0 && p->item_count == 0);
	p->lexer.x->root = root;
	if (!p->lexer.has_failed) return p->lexer.x;
	expr_free(p->lexer.x);
	return NULL;
}

static struct expr_node *parse_to_end(struct expr_parser *p)
{
	struct expr_node *n = parse_or(p);
	if (p->lexer.kind != TOKEN_END) lexer_fail_expected(&p->lexer, "an operator or the end");
	return n;
}

struct expr *expr_compile(struct slice text, enum expr_use use, struct expr_error *error)
{
	struct expr_parser p = { .allows_lookups = (use & EXPR_WITH_LOOKUPS) != 0 };
	lexer_start(&p.lexer, text, error);
	struct expr_node *root = parse_to_end(&p);
	if (!(use & EXPR_VALUE)) node_require(&p, root, TYPES_BOOLEAN);
	return parser_finish(&p, root);
}

struct expr *expr_compile_edit(struct slice text, enum expr_edit_kind kind, struct expr_error *error)
{
	struct expr_parser p = { .allows_lookups = true };
	struct expr_lexer *l = &p.lexer;
	lexer_start(l, text, error);
	if (!lexer_is(l, "payload") && !lexer_is(l, "header")) lexer_fail_expected(l, "payload.NAME or header['NAME']");
	struct expr_node *target = parse_primary(&p);
	if (kind == EXPR_SET) {
		lexer_expect(l, "=");
		target->next = parse_to_end(&p);
	} else if (l->kind != TOKEN_END) {
		lexer_fail_expected(l, "the end");
	}
	return parser_finish(&p, target);
}

unsigned expr_needs(const struct expr *x) { return x ? x->needs : 0; }

void expr_free(struct expr *x)
{
	if (!x) return;
	for (struct expr_node *n = x->patterns; n; n = n->next_listed) regex_free(n->regex);
	arena_deinit(&x->arena);
	mem_free(x);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* SQL has many types, and expressions have three. So CAST gives a number, a text or a boolean, which is rounded and
 * checked as the named type demands. A value that does not fit is a failure, or NULL for TRY_CAST. */
#include "expr_internal.h"

/* Each conversion gets a value that is not NULL, and returns NULL if it does not fit. */
struct cast_type {
	const char *name, *more; /* more: a word that may follow the name */
	unsigned types;
	struct expr_value (*convert)(const struct expr_cast *c, struct expr_value v, struct expr_input *in);
	const char *failure;
	unsigned parameter_count; /* at most, in parentheses */
	const char *least, *most; /* of an integer */
	enum json_hint hint;      /* of its values */
};

static struct slice cast_trim(struct slice text)
{
	while (text.n && text.p[text.n - 1] <= ' ') text.n--;
	while (text.n && text.p[0] <= ' ') text = slice_from(text, 1);
	return text;
}

static bool cast_has_digit_at(struct slice text, size_t at)
{
	return at < text.n && text.p[at] >= '0' && text.p[at] <= '9';
}

/* Unlike JSON, SQL allows blanks around a number, and a point without digits on one side. */
static struct expr_value cast_read_number(struct expr_value v, struct expr_input *in)
{
	if (v.type == TYPE_BOOLEAN) return value_of_text(TYPE_NUMBER, v.is_true ? SLICE("1") : SLICE("0"));
	if (!value_is_text(v)) return value_to_number(v, in);

	const struct slice text = cast_trim(v.text);
	const ptrdiff_t point = text.n ? slice_find(text, '.') : -1;
	const bool has_whole = point > 0 && cast_has_digit_at(text, (size_t)point - 1);
	if (point < 0 || has_whole == cast_has_digit_at(text, (size_t)point + 1)) return number_from_text(text, in);

	const size_t zero = (size_t)point + has_whole;
	uint8_t *padded = input_alloc(in, text.n + 1);
	if (!padded) return VALUE_NULL;
	memcpy(padded, text.p, zero);
	padded[zero] = '0';
	memcpy(padded + zero + 1, text.p + zero, text.n - zero);
	return number_from_text(slice_of(padded, text.n + 1), in);
}

static bool cast_is_at_most(struct slice a, struct slice b)
{
	const struct json_decimal x = json_decimal_of(a), y = json_decimal_of(b);
	return json_decimal_compare(&x, &y) <= 0;
}

static struct expr_value cast_to_integer(const struct expr_cast *c, struct expr_value v, struct expr_input *in)
{
	v = cast_read_number(v, in);
	if (v.type != TYPE_NULL) v = number_round(v.text, 0, ROUND_NEAREST, in);
	const bool fits = v.type != TYPE_NULL && cast_is_at_most(slice_of_str(c->type->least), v.text) &&
			  cast_is_at_most(v.text, slice_of_str(c->type->most));
	return fits ? v : VALUE_NULL;
}

static struct expr_value cast_to_decimal(const struct expr_cast *c, struct expr_value v, struct expr_input *in)
{
	v = cast_read_number(v, in);
	v.is_double = false;
	if (v.type == TYPE_NULL || c->length == 0) return v;

	v = number_round(v.text, c->scale, ROUND_NEAREST, in);
	if (v.type == TYPE_NULL) return v;
	const struct json_decimal d = json_decimal_of(v.text);
	return d.sign == 0 || d.exponent <= c->length - c->scale ? v : VALUE_NULL;
}

static struct expr_value cast_to_double(const struct expr_cast *c, struct expr_value v, struct expr_input *in)
{
	(void)c;
	v = cast_read_number(v, in);
	return v.type == TYPE_NULL ? v : number_to_double(v.text, in);
}

static struct expr_value cast_to_text(const struct expr_cast *c, struct expr_value v, struct expr_input *in)
{
	if (v.type == TYPE_CONTAINER) {
		struct buf json = { 0 };
		export_print(v.json, &json);
		v = input_copy(in, TYPE_STRING, buf_slice(&json));
		buf_deinit(&json);
	}
	v = value_to_string(v);
	if (v.type != TYPE_NULL && c->length) v.text.n -= text_skip(v.text, c->length).n;
	return v;
}

static struct expr_value cast_to_boolean(const struct expr_cast *c, struct expr_value v, struct expr_input *in)
{
	static const char *const words[] = { "false", "true", "f", "t", "no", "yes", "n", "y", "0", "1" };
	(void)c;
	(void)in;
	if (v.type == TYPE_BOOLEAN) return v;
	if (v.type == TYPE_NUMBER) return value_of_bool(json_decimal_of(v.text).sign != 0);
	if (!value_is_text(v)) return VALUE_NULL;

	const struct slice text = cast_trim(v.text);
	for (size_t i = 0; i < COUNT_OF(words); i++)
		if (slice_eq_nocase(text, slice_of_str(words[i]))) return value_of_bool(i % 2);
	return VALUE_NULL;
}

static struct expr_value cast_to_time(const struct expr_cast *c, struct expr_value v, struct expr_input *in)
{
	(void)c;
	return value_to_time(v, in);
}

static struct expr_value cast_to_date(const struct expr_cast *c, struct expr_value v, struct expr_input *in)
{
	(void)c;
	return value_to_date(v, in);
}

static struct expr_value cast_to_interval(const struct expr_cast *c, struct expr_value v, struct expr_input *in)
{
	(void)c;
	return value_to_interval(v, in);
}

#define CAST_TYPE(name, more, types, convert, ...)                                                                     \
	{                                                                                                              \
		name, more, types, convert, "a value cannot be cast to " name, __VA_ARGS__                             \
	}
static const struct cast_type cast_types[] = {
	CAST_TYPE("SMALLINT", "", TYPES_NUMBER, cast_to_integer, 0, "-32768", "32767", HINT_NONE),
	CAST_TYPE("INT", "", TYPES_NUMBER, cast_to_integer, 0, "-2147483648", "2147483647", HINT_NONE),
	CAST_TYPE("INTEGER", "", TYPES_NUMBER, cast_to_integer, 0, "-2147483648", "2147483647", HINT_NONE),
	CAST_TYPE("BIGINT", "", TYPES_NUMBER, cast_to_integer, 0, "-9223372036854775808", "9223372036854775807",
		HINT_NONE),
	CAST_TYPE("DECIMAL", "", TYPES_NUMBER, cast_to_decimal, 2, NULL, NULL, HINT_NONE),
	CAST_TYPE("NUMERIC", "", TYPES_NUMBER, cast_to_decimal, 2, NULL, NULL, HINT_NONE),
	CAST_TYPE("DOUBLE", "PRECISION", TYPES_NUMBER, cast_to_double, 0, NULL, NULL, HINT_NONE),
	CAST_TYPE("FLOAT", "", TYPES_NUMBER, cast_to_double, 0, NULL, NULL, HINT_NONE),
	CAST_TYPE("REAL", "", TYPES_NUMBER, cast_to_double, 0, NULL, NULL, HINT_NONE),
	CAST_TYPE("TEXT", "", TYPES_STRING, cast_to_text, 0, NULL, NULL, HINT_NONE),
	CAST_TYPE("VARCHAR", "", TYPES_STRING, cast_to_text, 1, NULL, NULL, HINT_NONE),
	CAST_TYPE("BOOLEAN", "", TYPES_BOOLEAN, cast_to_boolean, 0, NULL, NULL, HINT_NONE),
	CAST_TYPE("BOOL", "", TYPES_BOOLEAN, cast_to_boolean, 0, NULL, NULL, HINT_NONE),
	CAST_TYPE("TIMESTAMP", "", TYPES_NUMBER, cast_to_time, 0, NULL, NULL, HINT_TIME_S),
	CAST_TYPE("TIMESTAMPTZ", "", TYPES_NUMBER, cast_to_time, 0, NULL, NULL, HINT_TIME_S),
	CAST_TYPE("DATE", "", TYPES_STRING, cast_to_date, 0, NULL, NULL, HINT_DATE_TEXT),
	CAST_TYPE("INTERVAL", "", TYPES_NUMBER, cast_to_interval, 0, NULL, NULL, HINT_INTERVAL),
};

static int32_t cast_parse_parameter(struct expr_lexer *l, int32_t least, int32_t most)
{
	int32_t value = least;
	if (l->kind != TOKEN_NUMBER || !number_to_i32(l->text, &value) || value < least || value > most)
		lexer_fail(l, l->start, "expected a whole number from %d to %d", least, most);
	lexer_next(l);
	return value;
}

/* Takes the name of a type, or PostgreSQL's short name for it. */
static const struct cast_type *cast_take_type(struct expr_lexer *l)
{
	static const char *const aliases[][2] = { { "INT2", "SMALLINT" }, { "INT4", "INTEGER" }, { "INT8", "BIGINT" },
		{ "FLOAT4", "REAL" }, { "FLOAT8", "DOUBLE" } };
	struct slice name = l->kind == TOKEN_WORD ? l->text : SLICE_NULL;
	for (size_t i = 0; i < COUNT_OF(aliases); i++)
		if (lexer_is(l, aliases[i][0])) name = slice_of_str(aliases[i][1]);
	for (size_t i = 0; i < COUNT_OF(cast_types); i++) {
		if (!slice_eq_nocase(name, slice_of_str(cast_types[i].name))) continue;
		lexer_next(l);
		return &cast_types[i];
	}
	return NULL;
}

void cast_parse_type(struct expr_lexer *l, struct expr_node *n)
{
	enum { LENGTH_MAX = 1000 * 1000 };
	struct expr_cast *out = &n->cast;
	out->type = cast_take_type(l);
	if (!out->type) {
		lexer_fail_expected(
			l, "a type: INTEGER, BIGINT, DECIMAL, DOUBLE, TEXT, BOOLEAN, TIMESTAMP, DATE or INTERVAL");
		return;
	}
	n->types = out->type->types;
	n->hint = out->type->hint;
	n->is_time = hint_is_time(n->hint);

	if (n->hint == HINT_TIME_S && (lexer_take(l, "WITH") || lexer_take(l, "WITHOUT"))) {
		lexer_expect(l, "TIME");
		lexer_expect(l, "ZONE");
	}
	(void)lexer_take(l, out->type->more);
	if (out->type->parameter_count > 0 && lexer_take(l, "(")) {
		out->length = cast_parse_parameter(l, 1, LENGTH_MAX);
		if (out->type->parameter_count > 1 && lexer_take(l, ","))
			out->scale = cast_parse_parameter(l, 0, out->length);
		lexer_expect(l, ")");
	}
}

struct expr_value cast_apply(const struct expr_cast *c, struct expr_value v, struct expr_input *in)
{
	const bool has_text = v.type == TYPE_NUMBER || value_is_text(v);
	if (v.type == TYPE_NULL || (has_text && !input_spend(in, 4 * (uint64_t)v.text.n))) return VALUE_NULL;

	const char *earlier_failure = in->failure;
	v = c->type->convert(c, v, in);
	if (v.type != TYPE_NULL) return value_marked(v, c->type->hint, in);
	in->failure = earlier_failure; /* a number beyond the range of doubles does not fit either */
	return c->is_attempt ? VALUE_NULL : input_fail(in, c->type->failure);
}

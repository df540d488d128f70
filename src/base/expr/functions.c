/* SPDX-License-Identifier: Apache-2.0 */
/* The functions of the language. Positions and lengths count characters, from 1. The caller has charged one pass over
 * each argument. */
#include "expr_internal.h"

#include "thebes/wire.h"

enum { MATCH_WORK = 40 };

static bool starts_character(uint8_t c) { return (c & 0xc0) != 0x80; }

static int64_t text_length(struct slice text)
{
	int64_t count = 0;
	for (size_t i = 0; i < text.n; i++) count += starts_character(text.p[i]);
	return count;
}

struct slice text_skip(struct slice text, int64_t count)
{
	size_t at = 0;
	for (; at < text.n && count > 0; count--)
		for (at++; at < text.n && !starts_character(text.p[at]);) at++;
	return slice_from(text, at);
}

/* Returns the offset of the part, or -1. */
static ptrdiff_t text_find(struct slice text, struct slice part)
{
	if (part.n == 0) return 0;
	const uint8_t *found = text.n >= part.n ? memmem(text.p, text.n, part.p, part.n) : NULL;
	return found ? found - text.p : -1;
}

static struct expr_value text_change_unicode_case(struct slice text, bool is_lower, struct expr_input *in)
{
	struct buf changed = {};
	if (!input_spend(in, CASE_FOLD_BYTE_WORK * (uint64_t)text.n)) return VALUE_NULL;
	(is_lower ? case_append_lower : case_append_upper)(&in->folder, &changed, text);
	const struct expr_value v = input_copy(in, TYPE_STRING, buf_slice(&changed));
	buf_deinit(&changed);
	return v;
}

static struct expr_value text_change_case(struct slice text, uint8_t first_letter, struct expr_input *in)
{
	if (input_has_checks(in) && case_fold_is_needed(text))
		return text_change_unicode_case(text, first_letter == 'A', in);
	uint8_t *changed = input_alloc(in, text.n);
	if (!changed) return VALUE_NULL;
	for (size_t i = 0; i < text.n; i++)
		changed[i] = text.p[i] >= first_letter && text.p[i] < first_letter + 26 ? text.p[i] ^ 0x20 : text.p[i];
	return value_of_text(TYPE_STRING, slice_of(changed, text.n));
}

static struct expr_value call_lower(const struct expr_value *a, struct expr_input *in)
{
	return text_change_case(a[0].text, 'A', in);
}

static struct expr_value call_upper(const struct expr_value *a, struct expr_input *in)
{
	return text_change_case(a[0].text, 'a', in);
}

static struct expr_value call_length(const struct expr_value *a, struct expr_input *in)
{
	if (a[0].type == TYPE_CONTAINER) return number_from_integer(a[0].json->size, in);
	if (value_is_text(a[0])) return number_from_integer((uint64_t)text_length(a[0].text), in);
	return input_mismatch(in, "length() needs a text, an array or an object");
}

static struct expr_value call_octet_length(const struct expr_value *a, struct expr_input *in)
{
	return number_from_integer(a[0].text.n, in);
}

static struct expr_value call_trim(const struct expr_value *a, struct expr_input *in)
{
	(void)in;
	struct slice text = a[0].text;
	while (text.n && text.p[text.n - 1] == ' ') text.n--;
	while (text.n && text.p[0] == ' ') text = slice_from(text, 1);
	return value_of_text(TYPE_STRING, text);
}

static struct expr_value call_substr(const struct expr_value *a, struct expr_input *in)
{
	int32_t start, length = INT32_MAX;
	if (!number_to_i32(a[1].text, &start) || (a[2].type != TYPE_NULL && !number_to_i32(a[2].text, &length)))
		return input_reject(in, "substr() needs whole numbers of up to 32 bits");
	if (length < 0) return input_reject(in, "substr() needs a length that is not negative");
	if (!input_spend(in, 2 * (uint64_t)a[0].text.n)) return VALUE_NULL;
	int64_t from = start < 0 ? text_length(a[0].text) + start : start - 1;
	struct slice rest = text_skip(a[0].text, from);
	rest.n -= text_skip(rest, from < 0 ? length + from : length).n;
	return value_of_text(TYPE_STRING, rest);
}

static struct expr_value call_instr(const struct expr_value *a, struct expr_input *in)
{
	ptrdiff_t at = text_find(a[0].text, a[1].text);
	return number_from_integer(at < 0 ? 0 : (uint64_t)text_length(slice_first(a[0].text, (size_t)at)) + 1, in);
}

static struct expr_value call_replace(const struct expr_value *a, struct expr_input *in)
{
	struct slice rest = a[0].text, part = a[1].text, replacement = a[2].text;
	struct buf replaced = { 0 };
	for (ptrdiff_t at;
		part.n && (at = text_find(rest, part)) >= 0 && input_spend(in, MATCH_WORK + replacement.n);) {
		buf_append(&replaced, rest.p, (size_t)at);
		buf_append_slice(&replaced, replacement);
		rest = slice_from(rest, (size_t)at + part.n);
	}
	buf_append_slice(&replaced, rest);
	struct expr_value v = input_copy(in, TYPE_STRING, buf_slice(&replaced));
	buf_deinit(&replaced);
	return v;
}

/* As in PostgreSQL, a part that does not exist is empty, and an empty separator does not split. */
static struct expr_value call_split_part(const struct expr_value *a, struct expr_input *in)
{
	const struct slice separator = a[1].text;
	struct slice rest = a[0].text;
	ptrdiff_t at;
	int32_t wanted;
	if (!number_to_i32(a[2].text, &wanted) || (wanted == 0 && input_has_checks(in)))
		return input_reject(in, "split_part() needs the number of a part, from 1 or -1");
	int64_t left = wanted;
	if (wanted < 0) {
		for (left += 2; separator.n && (at = text_find(rest, separator)) >= 0 && input_spend(in, MATCH_WORK);
			left++)
			rest = slice_from(rest, (size_t)at + separator.n);
		rest = a[0].text;
	}

	for (; left > 0 && input_spend(in, MATCH_WORK); left--) {
		at = separator.n ? text_find(rest, separator) : -1;
		if (left == 1) return value_of_text(TYPE_UNTYPED, at < 0 ? rest : slice_first(rest, (size_t)at));
		if (at < 0) break;
		rest = slice_from(rest, (size_t)at + separator.n);
	}
	return value_of_text(TYPE_UNTYPED, SLICE(""));
}

static struct expr_value call_token(const struct expr_value *a, struct expr_input *in)
{
	int32_t wanted;
	if (!number_to_i32(a[1].text, &wanted) || (wanted == 0 && input_has_checks(in)))
		return input_reject(in, "token() needs the number of a token, from 1 or -1");
	if (!input_spend(in, 16 * (uint64_t)a[0].text.n)) return VALUE_NULL;
	int64_t left = wanted < 0 ? (int64_t)subject_token_count(a[0].text) + wanted + 1 : wanted;
	struct slice token;
	for (size_t at = 0; left > 0 && subject_next(a[0].text, &at, &token);)
		if (--left == 0) return value_of_text(TYPE_UNTYPED, token);
	return VALUE_NULL;
}

static struct expr_value call_matches(const struct expr_value *a, struct expr_input *in)
{
	if (!input_spend(in, 8 * (uint64_t)(a[0].text.n + a[1].text.n))) return VALUE_NULL;
	if (!subject_is_valid(a[1].text))
		return input_reject(in, "matches() needs a valid pattern, such as 'orders.*'");
	return value_of_bool(subject_match(a[1].text, a[0].text));
}

static struct expr_value call_abs(const struct expr_value *a, struct expr_input *in)
{
	struct expr_value magnitude = a[0];
	if (magnitude.hint == HINT_INTERVAL && magnitude.text.p[0] == '-') return span_negate(magnitude, in);
	magnitude.text = slice_from(magnitude.text, magnitude.text.p[0] == '-');
	return magnitude;
}

/* A time keeps its unit. */
static struct expr_value value_round(
	struct expr_value v, int32_t places, enum number_rounding how, struct expr_input *in)
{
	return value_marked(number_round(v.text, places, how, in), v.hint, in);
}

static struct expr_value call_round(const struct expr_value *a, struct expr_input *in)
{
	int32_t places = 0;
	if (a[1].type != TYPE_NULL && !number_to_i32(a[1].text, &places))
		return input_reject(in, "round() needs a whole number of places");
	return value_round(a[0], places, ROUND_NEAREST, in);
}

static struct expr_value call_floor(const struct expr_value *a, struct expr_input *in)
{
	return value_round(a[0], 0, ROUND_FLOOR, in);
}

static struct expr_value call_ceil(const struct expr_value *a, struct expr_input *in)
{
	return value_round(a[0], 0, ROUND_CEILING, in);
}

static struct expr_value call_number(const struct expr_value *a, struct expr_input *in)
{
	return value_is_text(a[0]) ? number_from_text(a[0].text, in)
				   : value_marked(value_to_number(a[0], in), HINT_NONE, in);
}

static struct expr_value call_text(const struct expr_value *a, struct expr_input *in)
{
	(void)in;
	return value_to_string(a[0]);
}

static const struct expr_function functions[] = {
	{ "abs", "n", TYPES_NUMBER, call_abs, 0 },
	{ "ceil", "n", TYPES_NUMBER, call_ceil, 0 },
	{ "floor", "n", TYPES_NUMBER, call_floor, 0 },
	{ "instr", "tt", TYPES_NUMBER, call_instr, 0 },
	{ "length", "v", TYPES_NUMBER, call_length, 0 },
	{ "lower", "t", TYPES_STRING, call_lower, EXPR_NEEDS_PLATFORM },
	{ "matches", "tt", TYPES_BOOLEAN, call_matches, 0 },
	{ "number", "v", TYPES_NUMBER, call_number, 0 },
	{ "octet_length", "t", TYPES_NUMBER, call_octet_length, 0 },
	{ "replace", "ttt", TYPES_STRING, call_replace, 0 },
	{ "round", "nN", TYPES_NUMBER, call_round, 0 },
	{ "split_part", "ttn", TYPES_SCALAR, call_split_part, 0 },
	{ "substr", "tnN", TYPES_STRING, call_substr, 0 },
	{ "text", "v", TYPES_STRING, call_text, 0 },
	{ "token", "tn", TYPES_SCALAR, call_token, 0 },
	{ "trim", "t", TYPES_STRING, call_trim, 0 },
	{ "upper", "t", TYPES_STRING, call_upper, EXPR_NEEDS_PLATFORM },
};

const struct expr_function *expr_function_find(struct slice name)
{
	for (size_t i = 0; i < COUNT_OF(functions); i++)
		if (slice_eq_nocase(name, slice_of_str(functions[i].name))) return &functions[i];
	const struct expr_function *const tables[] = { expr_time_functions, expr_pattern_functions, expr_hash_functions,
		expr_double_functions, expr_interval_functions };
	for (size_t i = 0; i < COUNT_OF(tables); i++)
		for (const struct expr_function *f = tables[i]; f->name; f++)
			if (slice_eq_nocase(name, slice_of_str(f->name))) return f;
	return NULL;
}

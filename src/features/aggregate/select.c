/* SPDX-License-Identifier: Apache-2.0 */
/* Splits a select into its name, its calls of aggregates and the expression around them. `expr` compiles the parts:
 *
 *   mean = round(avg(payload.n) FILTER (WHERE payload.ok), 2)      payload.n    payload.ok    round(payload[1], 2) */
#include "aggregate_internal.h"

static const char *const fold_names[] = { [FOLD_COUNT] = "count",
	[FOLD_DISTINCT] = "count",
	[FOLD_SUM] = "sum",
	[FOLD_AVG] = "avg",
	[FOLD_STDDEV] = "stddev",
	[FOLD_MIN] = "min",
	[FOLD_MAX] = "max",
	[FOLD_FIRST] = "first",
	[FOLD_LAST] = "last" };

/* A word or number, a quoted text, or one other character. At the end of the source it is empty. */
struct word {
	struct slice source;
	size_t start, end;
	bool is_step; /* it follows a dot */
};

static bool byte_starts_name(uint8_t c) { return (uint8_t)((c | 0x20) - 'a') < 26 || c == '_' || c >= 0x80; }
static bool byte_is_in_word(uint8_t c) { return byte_starts_name(c) || (uint8_t)(c - '0') < 10; }
static struct slice word_text(struct word w) { return slice_from(slice_first(w.source, w.end), w.start); }
static bool word_is(struct word w, const char *text) { return slice_eq_nocase(word_text(w), slice_of_str(text)); }
static bool word_is_end(struct word w) { return w.start == w.end; }
static bool word_is_name(struct word w) { return !word_is_end(w) && byte_starts_name(w.source.p[w.start]); }

static struct word word_after(struct word w)
{
	const uint8_t *p = w.source.p;
	size_t at = w.end, n = w.source.n;
	w.is_step = word_is(w, ".");
	while (at < n && p[at] && strchr(" \t\r\n", p[at])) at++;
	w.start = w.end = at;
	if (at == n) return w;
	uint8_t first = p[at++];
	while (at < n && byte_is_in_word(first) && byte_is_in_word(p[at])) at++;
	if (first == '\'' || first == '"') {
		while (at < n && (p[at] != first || (at + 1 < n && p[at + 1] == first))) at += p[at] == first ? 2 : 1;
		at += at < n;
	}
	w.end = at;
	return w;
}

static struct word word_first(struct slice source) { return word_after((struct word) { .source = source }); }

/* Returns the function whose call begins with this word, or -1. */
static int word_function(struct word w)
{
	for (size_t i = 0; i < COUNT_OF(fold_names); i++)
		if (!w.is_step && word_is(w, fold_names[i]) && word_is(word_after(w), "(")) return (int)i;
	return -1;
}

/* Returns true for `payload`, `subject`, a function without arguments and the like; but not for the key of an object. */
static bool word_reads_message(struct word w)
{
	static const char *const values[] = { "payload", "header", "subject", "source", "stored_time", "lookup" };
	for (size_t i = 0; i < COUNT_OF(values); i++)
		if (!w.is_step && word_is(w, values[i]))
			return !word_is(word_after(w), ":") || word_is(word_after(word_after(w)), ":");
	return word_is_name(w) && word_is(word_after(w), "(") && word_is(word_after(word_after(w)), ")");
}

static bool words_equal(struct word a, struct word b)
{
	for (; slice_eq(word_text(a), word_text(b)); a = word_after(a), b = word_after(b))
		if (word_is_end(a)) return true;
	return false;
}

size_t select_item_bytes(struct slice list)
{
	struct word w = word_first(list);
	for (int depth = 0; !word_is_end(w) && (depth > 0 || !word_is(w, ",")); w = word_after(w))
		depth += word_is(w, "(") + word_is(w, "[") + word_is(w, "{") - word_is(w, ")") - word_is(w, "]") -
			 word_is(w, "}");
	return w.start;
}

bool select_has_aggregate(struct slice text)
{
	for (struct word w = word_first(text); !word_is_end(w); w = word_after(w))
		if (word_function(w) >= 0) return true;
	return false;
}

/* ---- calls ---- */

/* Compiles what stands between the word and the closing parenthesis, to which the word moves. */
static struct expr *select_compile_enclosed(struct word *w, enum expr_use use, struct aggregate_error *error)
{
	size_t start = w->end;
	for (int depth = 1; depth > 0 && !word_is_end(*w); depth += word_is(*w, "(") - word_is(*w, ")")) {
		*w = word_after(*w);
		if (word_function(*w) < 0) continue;
		(void)aggregate_fail(error, w->start, "an aggregate cannot be inside another");
		return NULL;
	}
	struct expr *x = aggregate_compile_part(error, start, w->start, use);
	if (!x || !word_is_end(*w)) return x;
	expr_free(x);
	(void)aggregate_fail(error, w->start, "expected ), found the end");
	return NULL;
}

/* `offset` is that of the argument of a min or max. */
static bool select_check_order(struct aggregate *a, const struct expr *x, size_t offset, struct aggregate_error *error)
{
	a->may_mix_types |= !expr_has_one_type(x);
	return a->dialect != EXPR_DIALECT_CHECKED || !expr_may_be_untyped(x) ||
	       aggregate_fail(error, offset,
		       "this value has no type, and as text 9 is above 10: cast it, as in header['N']::numeric or "
		       "header['N']::text");
}

/* Moves the word from the name of the function to the last parenthesis of the call. */
static bool select_add_call(struct aggregate *a, struct word *w, struct aggregate_error *error)
{
	if (a->call_count == AGGREGATE_CALLS_MAX)
		return aggregate_fail(error, w->start, "at most %d aggregates are allowed", AGGREGATE_CALLS_MAX);
	struct aggregate_call *call = &a->calls[a->call_count++];
	call->function = (enum fold_function)word_function(*w);
	*w = word_after(*w);
	struct word inner = word_after(*w);
	if (word_is(inner, "DISTINCT")) {
		if (call->function != FOLD_COUNT)
			return aggregate_fail(error, inner.start, "only count takes DISTINCT");
		call->function = FOLD_DISTINCT;
		a->has_distinct = true;
		*w = inner;
		inner = word_after(inner);
	}
	if (word_is(inner, ")"))
		return aggregate_fail(error, inner.start, "expected a value, as in count(*) or sum(payload.total)");
	if (call->function == FOLD_COUNT && word_is(inner, "*")) {
		*w = word_after(inner);
		if (!word_is(*w, ")")) return aggregate_fail(error, w->start, "expected )");
	} else {
		call->argument = select_compile_enclosed(w, a->value_use, error);
		if (!call->argument) return false;
		if (fold_compares(call->function) && !select_check_order(a, call->argument, inner.start, error))
			return false;
	}
	if (!word_is(word_after(*w), "FILTER")) return true;
	struct word open = word_after(word_after(*w));
	*w = word_after(open);
	if (!word_is(open, "(") || !word_is(*w, "WHERE"))
		return aggregate_fail(error, open.start, "write it like FILTER (WHERE payload.total > 100)");
	call->filter = select_compile_enclosed(w, a->filter_use, error);
	return call->filter != NULL;
}

/* ---- the expression around the calls ---- */

/* The places of errors come from `masked`, in which each call is a (NULL) of its length. A bare one
 * could not be compared with. */
static bool select_compile_outer(struct aggregate_select *s, struct slice masked, struct slice outer, size_t start,
	struct aggregate_error *error)
{
	struct expr_error inner;
	struct expr *x = expr_compile(slice_from(masked, start), EXPR_VALUE, &inner);
	if (!x) return aggregate_fail(error, start + inner.offset, "%s", inner.reason);
	expr_free(x);
	for (struct word w = word_after((struct word) { masked, start, start, false }); !word_is_end(w);
		w = word_after(w))
		if (word_reads_message(w))
			return aggregate_fail(error, w.start,
				"a result has many messages; group by this value, or put it into an aggregate such as "
				"last()");
	s->value = expr_compile(outer, EXPR_VALUE, &inner);
	return s->value || aggregate_fail(error, start, "%s", inner.reason);
}

static bool select_compile_calls(
	struct aggregate *a, struct aggregate_select *s, struct word first, struct aggregate_error *error)
{
	struct buf *masked = &a->text, *outer = &a->values;
	size_t copied = first.start;
	int depth = 0; /* AS inside parentheses belongs to a CAST */
	buf_clear(outer);
	buf_clear(masked);
	buf_append_slice(masked, first.source);
	s->call = a->call_count;
	for (struct word w = first; !word_is_end(w); w = word_after(w)) {
		size_t start = w.start;
		depth += word_is(w, "(") - word_is(w, ")");
		if (word_is(w, "AS") && !w.is_step && depth == 0)
			return aggregate_fail(error, start, "the name comes first, as in n = count(*)");
		if (word_is(w, "*") && start > 0 && w.source.p[start - 1] == '(')
			return aggregate_fail(error, first.start, "unknown function; only count takes *");
		if (word_function(w) < 0) continue;
		if (!select_add_call(a, &w, error)) return false;
		if (start == first.start && word_is_end(word_after(w))) return true;
		memset(masked->p + start, ' ', w.end - start);
		memcpy(masked->p + start, SLICE("(NULL)").p, SLICE("(NULL)").n);
		buf_append(outer, w.source.p + copied, start - copied);
		buf_printf(outer, "payload[%zu]", a->call_count);
		copied = w.end;
	}
	buf_append_slice(outer, slice_from(first.source, copied));
	return select_compile_outer(s, buf_slice(masked), buf_slice(outer), first.start, error);
}

static void select_read_key(struct aggregate *a, struct aggregate_select *s, size_t part)
{
	struct expr_error error;
	buf_clear(&a->text);
	buf_append_str(&a->text, "payload[0]");
	if (a->key_part_count > 1) buf_printf(&a->text, "[%zu]", part);
	s->value = expr_compile(buf_slice(&a->text), EXPR_VALUE, &error);
	ASSERT(s->value);
}

/* ---- names ---- */

static bool result_has_field(const struct aggregate *a, struct slice name)
{
	for (size_t i = 0; i < a->select_count; i++)
		if (slice_eq_str(name, a->selects[i].name)) return true;
	return (a->key_part_count && slice_eq_str(name, "key")) ||
	       (a->window_ns && (slice_eq_str(name, "window_start") || slice_eq_str(name, "window_end")));
}

/* Moves the word behind `name =`. A select without that is named by its text. */
static void select_take_name(struct word *w, struct buf *name)
{
	struct word sign = word_after(*w), value = word_after(sign);
	struct slice text = word_text(*w);
	bool is_quoted = text.n > 2 && text.p[0] == '"';
	if ((!is_quoted && !word_is_name(*w)) || !word_is(sign, "=") || word_is(value, "=")) {
		buf_append_slice(name, slice_from(w->source, w->start));
		return;
	}
	for (size_t i = is_quoted; i < text.n - is_quoted; i += text.p[i] == '"' ? 2 : 1)
		buf_append_byte(name, text.p[i]);
	*w = value;
}

bool select_add(struct aggregate *a, struct aggregate_error *error)
{
	struct slice text = error->text;
	if (text.n > EXPR_TEXT_BYTES_MAX)
		return aggregate_fail(error, EXPR_TEXT_BYTES_MAX, "a select has at most %d bytes", EXPR_TEXT_BYTES_MAX);
	if (!utf8_is_valid(text) || slice_find(text, 0) >= 0)
		return aggregate_fail(error, 0, "it is not text in UTF-8");
	struct word w = word_first(text);
	buf_clear(&a->text);
	select_take_name(&w, &a->text);
	if (result_has_field(a, buf_slice(&a->text)))
		return aggregate_fail(error, 0, "the result has a field with this name already");
	struct aggregate_select *s = &a->selects[a->select_count++];
	s->name = mem_strdup(buf_str(&a->text));
	if (a->is_plain) {
		s->value = aggregate_compile_part(error, w.start, text.n, a->value_use);
		return s->value != NULL;
	}
	for (size_t i = 0; i < a->key_part_count && !s->value; i++)
		if (words_equal(w, word_first(a->key_texts[i]))) select_read_key(a, s, i);
	return s->value || select_compile_calls(a, s, w, error);
}

bool having_check(const struct aggregate *a, struct aggregate_error *error)
{
	for (struct word w = word_first(error->text); !word_is_end(w); w = word_after(w)) {
		if (!word_reads_message(w) || word_is(w, "lookup")) continue;
		if (!word_is(w, "payload"))
			return aggregate_fail(
				error, w.start, "only the fields of the result can be read, as in payload.n");
		struct word field = word_after(word_after(w));
		if (field.is_step && word_is_name(field) && !result_has_field(a, word_text(field)))
			return aggregate_fail(
				error, field.start, "no select has this name; the payload is the result here");
	}
	return true;
}

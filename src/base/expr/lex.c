/* SPDX-License-Identifier: Apache-2.0 */
/* The tokens of an expression, and errors with their place. */
#include "expr_internal.h"

#include <stdio.h>

enum { SHOWN_TOKEN_BYTES = 40, SHOWN_BYTES_AROUND = 50 };

static bool is_continuation(uint8_t c) { return (c & 0xc0) == 0x80; }

static uint32_t count_characters(struct slice text)
{
	uint32_t count = 0;
	for (size_t i = 0; i < text.n; i++) count += !is_continuation(text.p[i]);
	return count;
}

/* Returns the start of the character that contains this byte. */
static size_t character_start(struct slice text, size_t at)
{
	at = size_min(at, text.n);
	while (at > 0 && at < text.n && is_continuation(text.p[at])) at--;
	return at;
}

void lexer_fail(struct expr_lexer *l, uint32_t offset, const char *format, ...)
{
	l->kind = TOKEN_END;
	if (l->has_failed) return;
	l->has_failed = true;
	l->error->offset = offset;
	l->error->column = count_characters(slice_first(l->x->source, offset)) + 1;
	va_list arguments;
	va_start(arguments, format);
	(void)vsnprintf(l->error->reason, sizeof l->error->reason, format, arguments);
	va_end(arguments);
	for (char *c = l->error->reason; *c; c++)
		if ((uint8_t)*c < ' ' || *c == 0x7f) *c = ' ';
}

void lexer_fail_expected(struct expr_lexer *l, const char *expected)
{
	struct slice found = slice_from(slice_first(l->x->source, l->end), l->start);
	found = l->kind == TOKEN_END ? SLICE("the end") : slice_first(found, character_start(found, SHOWN_TOKEN_BYTES));
	lexer_fail(l, l->start, "expected %s, found %.*s", expected, SLICE_FMT(found));
}

void expr_error_print(struct buf *to, const struct expr_error *error)
{
	buf_printf(to, "column %u: %s", error->column, error->reason);
}

void expr_error_print_place(struct buf *to, struct slice text, const struct expr_error *error)
{
	size_t at = size_min(error->offset, text.n);
	size_t from = character_start(text, at - size_min(at, SHOWN_BYTES_AROUND));
	size_t end = character_start(text, at + SHOWN_BYTES_AROUND);
	const char *lead = from ? "  ..." : "  ";
	buf_append_str(to, lead);
	for (size_t i = from; i < end; i++) buf_append_byte(to, text.p[i] < ' ' || text.p[i] == 0x7f ? ' ' : text.p[i]);
	int indent = (int)(strlen(lead) + count_characters(slice_from(slice_first(text, at), from)));
	buf_printf(to, "%s\n%*s^\n", end < text.n ? "..." : "", indent, "");
}

static bool is_digit(uint8_t c) { return c >= '0' && c <= '9'; }
static bool is_word_byte(uint8_t c)
{
	return ((c | 0x20) >= 'a' && (c | 0x20) <= 'z') || c == '_' || c >= 0x80 || is_digit(c);
}

/* A quote inside the text is written twice. Returns the length of the token. */
static size_t lexer_read_quoted(struct expr_lexer *l, struct slice rest)
{
	uint8_t quote = rest.p[0];
	size_t end = 1, n = 0;
	while (end < rest.n && (rest.p[end] != quote || (end + 1 < rest.n && rest.p[end + 1] == quote)))
		end += rest.p[end] == quote ? 2 : 1;
	if (end == rest.n) {
		lexer_fail(l, l->start, "the quote is not closed");
		return end;
	}
	uint8_t *text = arena_alloc(&l->x->arena, end);
	for (size_t i = 1; i < end; i += rest.p[i] == quote ? 2 : 1) text[n++] = rest.p[i];
	l->kind = quote == '\'' ? TOKEN_STRING : TOKEN_NAME;
	l->text = slice_of(text, n);
	return end + 1;
}

static size_t symbol_length(struct slice rest)
{
	static const char *const pairs[] = { "<=", ">=", "<>", "!=", "==", "||", "::" };
	for (size_t i = 0; i < COUNT_OF(pairs); i++)
		if (slice_has_prefix(rest, slice_of_str(pairs[i]))) return 2;
	return 1;
}

void lexer_next(struct expr_lexer *l)
{
	struct slice source = l->x->source;
	l->kind = TOKEN_END;
	if (l->has_failed) return;
	while (l->end < source.n && source.p[l->end] && strchr(" \t\r\n", source.p[l->end])) l->end++;
	l->start = l->end;
	struct slice rest = slice_from(source, l->start);
	if (rest.n == 0) return;
	size_t n = 0;
	if (rest.p[0] == '\'' || rest.p[0] == '"') {
		l->end += (uint32_t)lexer_read_quoted(l, rest);
		return;
	}
	if (is_digit(rest.p[0])) {
		l->kind = TOKEN_NUMBER;
		n = number_scan(rest);
		if (n == 0 || (n < rest.n && is_word_byte(rest.p[n])))
			lexer_fail(l, l->start, "invalid number; write it like 12, 0.5 or 1e6");
	} else if (is_word_byte(rest.p[0])) {
		l->kind = TOKEN_WORD;
		while (n < rest.n && is_word_byte(rest.p[n])) n++;
	} else {
		l->kind = TOKEN_SYMBOL;
		n = symbol_length(rest);
		if (slice_has_prefix(rest, SLICE("--"))) lexer_fail(l, l->start, "comments are not supported");
	}
	l->text = slice_first(rest, n);
	l->end += (uint32_t)n;
}

void lexer_start(struct expr_lexer *l, struct slice text, struct expr_error *error)
{
	struct expr *x = NEW(struct expr);
	size_t n = size_min(text.n, EXPR_TEXT_BYTES_MAX);
	arena_init(&x->arena, 0);
	x->source = slice_of(arena_strndup(&x->arena, n ? (const char *)text.p : "", n), n);
	*l = (struct expr_lexer) { .x = x, .error = error };
	if (text.n > n) lexer_fail(l, (uint32_t)n, "an expression has at most %d bytes", EXPR_TEXT_BYTES_MAX);
	for (size_t at = 0, step; at < n && !l->has_failed; at += step) {
		step = utf8_sequence_bytes(text.p + at, n - at);
		if (step == 0 || text.p[at] == 0) lexer_fail(l, (uint32_t)at, "a byte that is not text in UTF-8");
	}
	lexer_next(l);
}

bool lexer_is(const struct expr_lexer *l, const char *token)
{
	return (l->kind == TOKEN_WORD || l->kind == TOKEN_SYMBOL) && slice_eq_nocase(l->text, slice_of_str(token));
}

bool lexer_take(struct expr_lexer *l, const char *token)
{
	if (!lexer_is(l, token)) return false;
	lexer_next(l);
	return true;
}

void lexer_expect(struct expr_lexer *l, const char *token)
{
	if (!lexer_take(l, token)) lexer_fail_expected(l, token);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* slice — compares and parses borrowed bytes, and grows owned ones. */
#include <stdio.h>

#include "thebes/base/mem.h"
#include "thebes/base/slice.h"

/* ---- slice ---- */

static uint8_t ascii_lower(uint8_t c) { return c >= 'A' && c <= 'Z' ? (uint8_t)(c | 0x20) : c; }

bool slice_eq_nocase(struct slice a, struct slice b)
{
	if (a.n != b.n) return false;
	for (size_t i = 0; i < a.n; i++)
		if (ascii_lower(a.p[i]) != ascii_lower(b.p[i])) return false;
	return true;
}

int slice_cmp(struct slice a, struct slice b)
{
	size_t n = a.n < b.n ? a.n : b.n;
	int order = n ? memcmp(a.p, b.p, n) : 0;
	if (order) return order;
	return (a.n > b.n) - (a.n < b.n);
}

ptrdiff_t slice_find(struct slice s, uint8_t byte)
{
	const uint8_t *at = s.n ? memchr(s.p, byte, s.n) : NULL;
	return at ? at - s.p : -1;
}

/* Appends the eight digits at `p` to `*number`. Returns false if one of the bytes is no digit. */
static inline bool number_append_eight(uint64_t *number, const uint8_t *p)
{
	uint64_t v = le64_get(p) ^ 0x3030303030303030;
	if ((v | (v + 0x0606060606060606)) & 0xf0f0f0f0f0f0f0f0) return false;
	v = (v * 10 + (v >> 8)) & 0x00ff00ff00ff00ff;   /* four numbers of two digits */
	v = (v * 100 + (v >> 16)) & 0x0000ffff0000ffff; /* two of four */
	*number = *number * 100000000 + (uint32_t)(v * 10000 + (v >> 32));
	return true;
}

enum err slice_to_u64(struct slice s, uint64_t *out)
{
	uint64_t v = 0;
	size_t i = 0;
	bool is_large = false;
	if (s.n == 0) return ERR_PARSE;
	for (; i + 8 <= s.n && i < 16; i += 8) /* each ack has a time of 19 digits */
		if (!number_append_eight(&v, s.p + i)) return ERR_PARSE;
	for (; i < s.n; i++) {
		uint8_t digit = (uint8_t)(s.p[i] - '0');
		if (digit > 9) return ERR_PARSE;
		if (i >= 19 && (v > UINT64_MAX / 10 || v * 10 > UINT64_MAX - digit))
			is_large = true; /* 19 digits fit */
		v = v * 10 + digit;
	}
	if (is_large) return ERR_TOO_LARGE;
	*out = v;
	return OK;
}

enum err slice_to_i64(struct slice s, int64_t *out)
{
	bool is_negative = s.n > 0 && s.p[0] == '-';
	uint64_t v;
	enum err e = slice_to_u64(is_negative ? slice_from(s, 1) : s, &v);
	if (e != OK) return e;
	uint64_t limit = is_negative ? (uint64_t)INT64_MAX + 1 : INT64_MAX;
	if (v > limit) return ERR_TOO_LARGE;
	*out = is_negative ? (int64_t)(0 - v) : (int64_t)v;
	return OK;
}

/* ---- buf ---- */

enum { BUF_CAP_MIN = 64 };

void buf_deinit(struct buf *b)
{
	mem_free(b->p);
	*b = (struct buf) { 0 };
}

/* Not inline, so that buf_reserve saves no registers when the bytes fit. */
static __attribute__((noinline)) uint8_t *buf_grow(struct buf *b, size_t n)
{
	ASSERT(n <= SIZE_MAX / 2 - b->n);
	size_t cap = b->cap * 2 < BUF_CAP_MIN ? BUF_CAP_MIN : b->cap * 2;
	b->cap = cap < b->n + n ? b->n + n : cap;
	b->p = mem_realloc(b->p, b->cap);
	return b->p + b->n;
}

uint8_t *buf_reserve(struct buf *b, size_t n)
{
	ASSERT(b->n <= b->cap);
	return b->p && b->cap - b->n >= n ? b->p + b->n : buf_grow(b, n);
}

void buf_append(struct buf *b, const void *p, size_t n)
{
	if (n == 0) return;
	memcpy(buf_reserve(b, n), p, n);
	b->n += n;
}

void buf_append_str(struct buf *b, const char *s) { buf_append(b, s, strlen(s)); }

void buf_append_u64(struct buf *b, uint64_t v)
{
	char *to = (char *)buf_reserve(b, U64_TEXT_MAX);
	b->n += u64_text(to, v);
}

static size_t u64_digit_count(uint64_t v)
{
	static const uint64_t powers[U64_TEXT_MAX] = { 0, 10, 100, 1000, 10000, 100000, 1000000, 10000000, 100000000,
		1000000000, 10000000000, 100000000000, 1000000000000, 10000000000000, 100000000000000, 1000000000000000,
		10000000000000000, 100000000000000000, 1000000000000000000, 10000000000000000000U };
	const size_t at_least = (size_t)(64 - __builtin_clzll(v | 1)) * 1233 / 4096; /* about log10(2) */
	return at_least + (v >= powers[at_least]);
}

size_t u64_text(char *to, uint64_t v)
{
	static const char pairs[] = "00010203040506070809101112131415161718192021222324252627282930313233343536373839"
				    "40414243444546474849505152535455565758596061626364656667686970717273747576777879"
				    "8081828384858687888990919293949596979899";
	const size_t n = u64_digit_count(v);
	char *at = to + n;
	for (; v >= 100; v /= 100) {
		at -= 2;
		memcpy(at, pairs + v % 100 * 2, 2);
	}
	if (v >= 10)
		memcpy(to, pairs + v * 2, 2);
	else
		*to = (char)('0' + v);
	return n;
}

void buf_printf(struct buf *b, const char *fmt, ...)
{
	va_list ap;
	va_start(ap, fmt);
	buf_vprintf(b, fmt, ap);
	va_end(ap);
}

void buf_vprintf(struct buf *b, const char *fmt, va_list ap)
{
	va_list again;
	va_copy(again, ap);
	char *to = (char *)buf_reserve(b, BUF_CAP_MIN);
	size_t capacity = b->cap - b->n;
	int n = vsnprintf(to, capacity, fmt, ap);
	ASSERT(n >= 0);
	if ((size_t)n >= capacity) {
		to = (char *)buf_reserve(b, (size_t)n + 1);
		int m = vsnprintf(to, (size_t)n + 1, fmt, again);
		ASSERT(m == n);
	}
	va_end(again);
	b->n += (size_t)n;
}

/* Returns true if the text begins with a control character, which a terminal might execute. */
static bool is_control(struct slice s)
{
	if (s.p[0] < 0x20 || s.p[0] == 0x7f) return true;
	return s.p[0] == 0xc2 && s.n > 1 && s.p[1] >= 0x80 && s.p[1] < 0xa0;
}

/* Returns true if it begins with one of U+2028 to U+202E or U+2066 to U+2069, which break or reorder the line. */
static bool is_reordering(struct slice s)
{
	if (s.n < 3 || s.p[0] != 0xe2) return false;
	return (s.p[1] == 0x80 && s.p[2] >= 0xa8 && s.p[2] <= 0xae) ||
	       (s.p[1] == 0x81 && s.p[2] >= 0xa6 && s.p[2] <= 0xa9);
}

void buf_append_clean(struct buf *b, struct slice text)
{
	for (size_t n; text.n; text = slice_from(text, n)) {
		n = is_reordering(text) ? 3 : is_control(text) && text.p[0] == 0xc2 ? 2 : 1;
		if (n == 1 && !is_control(text))
			buf_append_byte(b, text.p[0]);
		else
			for (size_t i = 0; i < n; i++) buf_printf(b, "\\x%02x", text.p[i]);
	}
}

/* Backquotes enclose the commands in a sentence, and the other characters are not shown as they are. */
static bool shell_word_needs_escapes(struct slice word)
{
	for (; word.n; word = slice_from(word, 1))
		if (word.p[0] == '`' || is_control(word) || is_reordering(word)) return true;
	return false;
}

/* Appends $'…' (POSIX.1-2024). An escape has three octal digits, so no digit after it joins it. */
static void buf_append_escaped_word(struct buf *b, struct slice word)
{
	buf_append_str(b, "$'");
	for (size_t i = 0; i < word.n; i++) {
		if (word.p[i] < 0x20 || word.p[i] >= 0x7f || strchr("`'\\", word.p[i]))
			buf_printf(b, "\\%03o", word.p[i]);
		else
			buf_append_byte(b, word.p[i]);
	}
	buf_append_byte(b, '\'');
}

void buf_append_shell_word(struct buf *b, const char *word)
{
	if (shell_word_needs_escapes(slice_of_str(word))) {
		buf_append_escaped_word(b, slice_of_str(word));
		return;
	}
	if (*word && !strpbrk(word, " \t\n$&;|<>()[]{}*?`\"'\\#~!=^%")) {
		buf_append_str(b, word);
		return;
	}
	buf_append_byte(b, '\'');
	for (; *word; word++) {
		if (*word == '\'')
			buf_append_str(b, "'\\''");
		else
			buf_append_byte(b, (uint8_t)*word);
	}
	buf_append_byte(b, '\'');
}

void buf_consume(struct buf *b, size_t n)
{
	ASSERT(n <= b->n);
	if (n == 0) return;
	b->n -= n;
	memmove(b->p, b->p + n, b->n);
}

const char *buf_str(struct buf *b)
{
	*buf_reserve(b, 1) = '\0';
	return (const char *)b->p;
}

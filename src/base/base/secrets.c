/* SPDX-License-Identifier: Apache-2.0 */
/* A secret has several forms: plain, base64 and hex. A text has several views: as it is, and with its escapes decoded
 * once and twice. What a view has in common with a form is marked in the text, and the marked bytes become stars. */
#include "thebes/base/secrets.h"

#include <ctype.h>
#include <stdlib.h>

#include "thebes/base.h"
#include "thebes/base/text.h"
#include "thebes/base/utf8.h"

enum { DECODINGS_MAX = 2, WORD_BYTES_MAX = 15, ENTITY_BYTES_MAX = 10 };
static_assert(SECRET_PART_BYTES_MIN == sizeof(uint64_t), "a window is compared as one number");

/* ---- lists of texts, each behind its length ---- */

static void texts_add(struct buf *list, struct slice text)
{
	if (text.n < SECRET_BYTES_MIN) return;
	buf_append_le32(list, (uint32_t)text.n);
	buf_append_slice(list, text);
}

static bool texts_next(struct slice *list, struct slice *text)
{
	if (list->n == 0) return false;
	*text = slice_of(list->p + sizeof(uint32_t), le32_get(list->p));
	*list = slice_from(*list, sizeof(uint32_t) + text->n);
	return true;
}

static void buf_wipe(struct buf *b)
{
	if (b->p) explicit_bzero(b->p, b->cap);
	buf_deinit(b);
}

/* The secret "wrong-password" must not hide the word "password" in every reason. */
static bool text_is_plain_word(struct slice text)
{
	for (size_t i = 0; i < text.n; i++)
		if (!islower(text.p[i])) return false;
	return text.n <= WORD_BYTES_MAX;
}

/* ---- escapes. Each function appends the value of the escape at the start, and returns its length; 0: none ---- */

static bool digits_parse(struct slice text, size_t count, int base, uint32_t *value)
{
	*value = 0;
	if (count == 0 || text.n < count) return false;
	for (size_t i = 0; i < count; i++) {
		int digit = hex_digit_value(text.p[i]);
		if (digit < 0 || digit >= base) return false;
		*value = *value * (uint32_t)base + (uint32_t)digit;
	}
	return true;
}

static void rune_append(struct buf *to, uint32_t rune)
{
	uint8_t bytes[UTF8_BYTES_MAX];
	buf_append(to, bytes, utf8_encode(bytes, rune));
}

static size_t percent_decode(struct buf *to, struct slice text)
{
	uint32_t byte;
	if (!digits_parse(slice_from(text, 1), 2, 16, &byte)) return 0;
	buf_append_byte(to, (uint8_t)byte);
	return 3;
}

static size_t backslash_decode(struct buf *to, struct slice text)
{
	static const char letters[] = "\"'\\/nrt", values[] = "\"'\\/\n\r\t";
	uint32_t rune, low;
	if (text.n < 2) return 0;
	if (text.p[1] == 'x') return percent_decode(to, slice_from(text, 1)) ? 4 : 0;
	if (text.p[1] == 'u' && digits_parse(slice_from(text, 2), 4, 16, &rune)) {
		bool is_pair = (rune & 0xfc00) == 0xd800 && slice_has_prefix(slice_from(text, 6), SLICE("\\u")) &&
			       digits_parse(slice_from(text, 8), 4, 16, &low);
		rune_append(to, is_pair ? 0x10000 + ((rune & 0x3ff) << 10 | (low & 0x3ff)) : rune);
		return is_pair ? 12 : 6;
	}
	const char *letter = memchr(letters, text.p[1], sizeof letters - 1);
	if (letter) buf_append_byte(to, (uint8_t)values[letter - letters]);
	return letter ? 2 : 0;
}

static size_t entity_decode(struct buf *to, struct slice text)
{
	static const char *const names[] = { "&amp", "&lt", "&gt", "&quot", "&apos" };
	static const char values[] = "&<>\"'";
	ptrdiff_t end = slice_find(slice_first(text, ENTITY_BYTES_MAX), ';');
	if (end < 0) return 0;
	struct slice name = slice_first(text, (size_t)end);
	bool is_hex = slice_has_prefix(name, SLICE("&#x"));
	struct slice digits = slice_from(name, is_hex ? 3 : 2);
	uint32_t rune = 0;
	if (slice_has_prefix(name, SLICE("&#")) && !digits_parse(digits, digits.n, is_hex ? 16 : 10, &rune)) return 0;
	for (size_t i = 0; i < COUNT_OF(names); i++)
		if (slice_eq_str(name, names[i])) rune = (uint8_t)values[i];
	if (rune == 0 || rune > 0x10ffff) return 0;
	rune_append(to, rune);
	return name.n + 1;
}

/* Copies a byte that begins no escape. */
static size_t escape_decode(struct buf *to, struct slice text)
{
	size_t used = text.p[0] == '%'    ? percent_decode(to, text)
		      : text.p[0] == '\\' ? backslash_decode(to, text)
		      : text.p[0] == '&'  ? entity_decode(to, text)
					  : 0;
	if (used == 0) buf_append_byte(to, text.p[0]);
	return size_max(used, 1);
}

/* ---- the secrets and their forms ---- */

void secrets_add(struct secrets *s, struct slice secret)
{
	struct buf decoded = { 0 };
	ptrdiff_t blank = slice_find(secret, ' ');
	struct slice credentials = slice_from(secret, (size_t)(blank + 1));
	texts_add(&s->list, secret);
	if (blank >= 0) texts_add(&s->list, credentials);
	if (base64_decode(&decoded, credentials)) {
		ptrdiff_t colon = slice_find(buf_slice(&decoded), ':');
		texts_add(&s->list, buf_slice(&decoded));
		if (colon >= 0) texts_add(&s->list, slice_from(buf_slice(&decoded), (size_t)colon + 1));
	}
	buf_wipe(&decoded);
}

void secrets_add_url(struct secrets *s, struct slice url)
{
	unsigned slashes = 0;
	bool is_query = false;
	for (size_t start = 0, end = 0; end <= url.n; end++) {
		uint8_t c = end < url.n ? url.p[end] : '&';
		if (c != '&' && c != (is_query ? '=' : '/') && c != '?') continue;
		struct slice part = slice_first(slice_from(url, start), end - start);
		bool is_value = is_query ? start > 0 && url.p[start - 1] == '=' : slashes > 2;
		if (is_value && part.n >= SECRET_PART_BYTES_MIN && !text_is_plain_word(part)) texts_add(&s->list, part);
		slashes += c == '/';
		is_query = is_query || c == '?';
		start = end + 1;
	}
}

void secrets_deinit(struct secrets *s) { buf_wipe(&s->list); }

/* Inside a longer text, such as `user:password`, a secret begins at any of the three bytes of a group. The digits that
 * also depend on its neighbours are left out. */
static void forms_add_base64(struct buf *forms, struct slice secret, struct buf *text)
{
	for (size_t skipped = 0; skipped < 3; skipped++) {
		struct slice bytes = slice_from(secret, skipped);
		buf_clear(text);
		base64_encode(text, bytes);
		if (skipped == 0) texts_add(forms, buf_slice(text));
		texts_add(forms, slice_first(buf_slice(text), bytes.n * 4 / 3));
		buf_clear(text);
		base64url_encode(text, bytes);
		texts_add(forms, slice_first(buf_slice(text), bytes.n * 4 / 3));
	}
}

static void forms_add(struct buf *forms, struct slice secret)
{
	struct buf text = { 0 };
	texts_add(forms, secret);
	for (struct slice left = secret; left.n;) left = slice_from(left, escape_decode(&text, left));
	if (text.n != secret.n) texts_add(forms, buf_slice(&text));
	buf_clear(&text);
	for (size_t i = 0; i < secret.n; i++) buf_append_byte(&text, secret.p[i] == ' ' ? '+' : secret.p[i]);
	if (slice_find(secret, ' ') >= 0) texts_add(forms, buf_slice(&text)); /* as in a query */
	buf_clear(&text);
	hex_encode(&text, secret);
	texts_add(forms, buf_slice(&text));
	for (size_t i = 0; i < text.n; i++) text.p[i] = (uint8_t)toupper(text.p[i]);
	texts_add(forms, buf_slice(&text));
	forms_add_base64(forms, secret, &text);
	buf_wipe(&text);
}

/* ---- views ---- */

struct view {
	struct buf bytes;
	uint32_t *origins; /* owned: the offset in the text of each byte, and of the end */
	bool *marks;       /* borrowed: one for each byte of the text */
};

static void view_mark(const struct view *v, size_t at, size_t count)
{
	for (size_t i = v->origins[at]; i < v->origins[at + count]; i++) v->marks[i] = true;
}

/* Returns false if the view has no escapes. No escape is shorter than its value, so the origins move in place. */
static bool view_decode(struct view *v)
{
	struct buf encoded = v->bytes;
	v->bytes = (struct buf) { 0 };
	for (size_t at = 0; at < encoded.n;) {
		size_t first = v->bytes.n;
		uint32_t origin = v->origins[at];
		at += escape_decode(&v->bytes, slice_from(buf_slice(&encoded), at));
		ASSERT(v->bytes.n <= at);
		while (first < v->bytes.n) v->origins[first++] = origin;
	}
	v->origins[v->bytes.n] = v->origins[encoded.n];
	bool has_changed = v->bytes.n < encoded.n;
	buf_wipe(&encoded);
	return has_changed;
}

/* Longer forms are found by their parts. */
static void view_mark_whole(const struct view *v, struct slice form)
{
	if (form.n > WORD_BYTES_MAX) return;
	for (size_t at = 0; at + form.n <= v->bytes.n; at++) {
		const uint8_t *found = memmem(v->bytes.p + at, v->bytes.n - at, form.p, form.n);
		if (!found) return;
		at = (size_t)(found - v->bytes.p);
		view_mark(v, at, form.n);
	}
}

/* Marks the short beginning of a form before `end`, where the text was cut. */
static void view_mark_cut(const struct view *v, size_t end, struct slice forms)
{
	for (struct slice form; texts_next(&forms, &form);)
		for (size_t n = size_min(size_min(form.n, end), WORD_BYTES_MAX); n >= SECRET_BYTES_MIN; n--)
			if (memcmp(v->bytes.p + end - n, form.p, n) == 0) view_mark(v, end - n, n);
}

static int window_compare(const void *left, const void *right)
{
	uint64_t a = *(const uint64_t *)left, b = *(const uint64_t *)right;
	return (a > b) - (a < b);
}

/* Sets a flag for each byte in a window of SECRET_PART_BYTES_MIN bytes that a form has too. The windows are sorted, so
 * that the time does not grow with the product of both lengths. */
static void windows_find_common(struct slice text, struct slice forms, bool *is_common)
{
	size_t count = text.n - SECRET_PART_BYTES_MIN + 1;
	uint64_t *windows = mem_alloc(count * sizeof *windows);
	bool *is_found = mem_zalloc(count * sizeof *is_found);
	for (size_t at = 0; at < count; at++) windows[at] = le64_get(text.p + at);
	qsort(windows, count, sizeof *windows, window_compare);
	for (struct slice form; texts_next(&forms, &form);) {
		for (size_t at = 0; at + SECRET_PART_BYTES_MIN <= form.n; at++) {
			uint64_t wanted = le64_get(form.p + at);
			const uint64_t *found = bsearch(&wanted, windows, count, sizeof *windows, window_compare);
			if (found) is_found[found - windows] = true;
		}
	}
	for (size_t at = 0; at < count; at++) {
		uint64_t wanted = le64_get(text.p + at);
		const uint64_t *found = bsearch(&wanted, windows, count, sizeof *windows, window_compare);
		if (found && is_found[found - windows]) memset(is_common + at, true, SECRET_PART_BYTES_MIN);
	}
	mem_free(windows);
	mem_free(is_found);
}

static void view_mark_parts(const struct view *v, struct slice forms)
{
	if (v->bytes.n < SECRET_PART_BYTES_MIN) return;
	bool *is_common = mem_zalloc(v->bytes.n * sizeof *is_common);
	windows_find_common(buf_slice(&v->bytes), forms, is_common);
	for (size_t start = 0, end = 0; end <= v->bytes.n; end++) {
		if (end < v->bytes.n && is_common[end]) continue;
		while (start < end && v->bytes.p[start] == ' ') start++;
		if (!text_is_plain_word(slice_of(v->bytes.p + start, end - start))) view_mark(v, start, end - start);
		start = end + 1;
	}
	mem_free(is_common);
}

static void view_mark_forms(const struct view *v, struct slice forms)
{
	struct slice text = buf_slice(&v->bytes), form;
	view_mark_parts(v, forms);
	for (struct slice left = forms; texts_next(&left, &form);) view_mark_whole(v, form);
	view_mark_cut(v, text.n, forms);
	for (size_t at = 1; at < text.n; at++) {
		struct slice rest = slice_from(text, at);
		bool is_ellipsis =
			slice_has_prefix(rest, SLICE("...")) || slice_has_prefix(rest, SLICE("\xe2\x80\xa6"));
		if (is_ellipsis && text.p[at - 1] != '.') view_mark_cut(v, at, forms);
	}
}

/* ---- hiding ---- */

void secrets_hide(struct buf *to, const struct secrets *s, struct slice text)
{
	struct buf forms = { 0 };
	text = slice_first(text, SECRET_TEXT_BYTES_MAX);
	if (text.n == 0) return;
	for (struct slice left = buf_slice(&s->list), secret; texts_next(&left, &secret);) forms_add(&forms, secret);
	struct view v = { .origins = mem_alloc((text.n + 1) * sizeof *v.origins),
		.marks = mem_zalloc(text.n * sizeof *v.marks) };
	buf_append_slice(&v.bytes, text);
	for (size_t i = 0; i <= text.n; i++) v.origins[i] = (uint32_t)i;
	view_mark_forms(&v, buf_slice(&forms));
	for (unsigned i = 0; i < DECODINGS_MAX && view_decode(&v); i++) view_mark_forms(&v, buf_slice(&forms));
	for (size_t i = 1; i < text.n; i++) /* a character is hidden as a whole, so that UTF-8 stays valid */
		if ((text.p[i] & 0xc0) == 0x80 && v.marks[i - 1]) v.marks[i] = true;
	for (size_t i = text.n - 1; i > 0; i--)
		if ((text.p[i] & 0xc0) == 0x80 && v.marks[i]) v.marks[i - 1] = true;
	for (size_t i = 0; i < text.n; i++) {
		if (!v.marks[i]) buf_append_byte(to, text.p[i]);
		if (v.marks[i] && (i == 0 || !v.marks[i - 1])) buf_append_str(to, "***");
	}
	mem_free(v.origins);
	mem_free(v.marks);
	buf_wipe(&v.bytes);
	buf_wipe(&forms);
}

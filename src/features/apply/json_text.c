/* SPDX-License-Identifier: Apache-2.0 */
/* JSON is read as YAML, but some of its strings are refused or changed there: JSON escapes a character above U+FFFF as
 * a pair of surrogates, and may have characters that YAML forbids, or takes as the end of a line. */
#include "apply_internal.h"

#include "thebes/base/text.h"
#include "thebes/base/utf8.h"

enum { ESCAPE_BYTES = 6, PAIR_BYTES = 2 * ESCAPE_BYTES };

/* Returns the value of a \uXXXX at the start; 0 if there is none. */
static uint32_t escape_value(struct slice text)
{
	struct buf bytes = { 0 };
	bool is_escape = text.n >= ESCAPE_BYTES && slice_has_prefix(text, SLICE("\\u")) &&
			 hex_decode(&bytes, slice_of(text.p + 2, 4));
	uint32_t value = is_escape ? (uint32_t)bytes.p[0] << 8 | bytes.p[1] : 0;
	buf_deinit(&bytes);
	return value;
}

static bool rune_needs_escape(uint32_t rune)
{
	return (rune >= 0x7f && rune <= 0x9f) || rune == 0x2028 || rune == 0x2029 || rune == 0xfeff || rune == 0xfffe ||
	       rune == 0xffff;
}

/* Returns the bytes of the first character or escape. *rune is its value if it must be written anew, else 0. */
static size_t character_next(struct slice text, uint32_t *rune)
{
	if (text.p[0] != '\\') {
		size_t n = utf8_next(text, rune);
		if (n == 0 || !rune_needs_escape(*rune)) *rune = 0;
		return size_max(n, 1);
	}
	uint32_t high = escape_value(text), low = high ? escape_value(slice_from(text, ESCAPE_BYTES)) : 0;
	bool is_pair = high >> 10 == 0xd800 >> 10 && low >> 10 == 0xdc00 >> 10;
	*rune = is_pair ? 0x10000 + ((high & 0x3ff) << 10 | (low & 0x3ff)) : 0;
	return is_pair ? PAIR_BYTES : size_min(2, text.n);
}

bool apply_json_to_yaml(struct buf *to, struct slice text)
{
	size_t copied = 0;
	for (size_t at = 0, n; at < text.n; at += n) {
		uint32_t rune;
		n = character_next(slice_from(text, at), &rune);
		if (!rune) continue;
		if (copied == 0) { /* in JSON, these occur only within strings */
			json_t *root = json_loadb((const char *)text.p, text.n, JSON_DECODE_INT_AS_REAL, NULL);
			json_decref(root);
			if (!root) return false;
		}
		buf_append(to, text.p + copied, at - copied);
		buf_printf(to, "\\U%08X", (unsigned)rune);
		copied = at + n;
	}
	if (copied) buf_append_slice(to, slice_from(text, copied));
	return copied > 0;
}

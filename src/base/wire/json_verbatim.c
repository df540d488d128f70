/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/json_verbatim.h"

#include "thebes/json.h"
#include "thebes/wire.h"

static bool verbatim_is_space(uint8_t c) { return c == ' ' || c == '\t' || c == '\r' || c == '\n'; }

static size_t verbatim_skip_space(struct slice json, size_t at)
{
	while (at < json.n && verbatim_is_space(json.p[at])) at++;
	return at;
}

/* Returns the position behind the string that begins at `at`, or else behind that byte. */
static size_t verbatim_token_end(struct slice json, size_t at)
{
	if (json.p[at++] != '"') return at;
	while (at < json.n && json.p[at] != '"') at += json.p[at] == '\\' ? 2 : 1;
	return size_min(at + 1, json.n);
}

/* Returns the position behind the value that begins at `at`. */
static size_t verbatim_value_end(struct slice json, size_t at)
{
	size_t end = at;
	for (size_t depth = 0; at < json.n; at = verbatim_skip_space(json, end)) {
		const uint8_t c = json.p[at];
		const bool closes = c == '}' || c == ']';
		if (depth == 0 && (closes || c == ',')) break;
		if (closes) depth--;
		if (c == '{' || c == '[') depth++;
		end = verbatim_token_end(json, at);
	}
	return end;
}

static bool verbatim_key_is_listed(struct slice key, const char *const names[], struct buf *scratch)
{
	buf_clear(scratch);
	if (!json_string_parse(&key, scratch)) return false;
	while (*names && !slice_eq_str(buf_slice(scratch), *names)) names++;
	return *names != nullptr;
}

static void verbatim_replace(struct buf *to, struct slice json, const char *const names[],
	void (*replace)(struct buf *to, struct slice value))
{
	struct buf scratch = {};
	size_t copied = 0;
	for (size_t at = 0; at < json.n;) {
		const size_t start = at;
		at = verbatim_token_end(json, start);
		if (json.p[start] != '"') continue;
		const size_t colon = verbatim_skip_space(json, at);
		const bool is_key = colon < json.n && json.p[colon] == ':';
		if (!is_key || !verbatim_key_is_listed(slice_of(json.p + start, at - start), names, &scratch)) continue;

		const size_t value = verbatim_skip_space(json, colon + 1);
		at = verbatim_value_end(json, value);
		buf_append(to, json.p + copied, value - copied);
		if (at > value) replace(to, slice_of(json.p + value, at - value));
		copied = at;
	}
	if (copied < json.n) buf_append_slice(to, slice_from(json, copied));
	buf_deinit(&scratch);
}

void json_quote_members(struct buf *to, struct slice json, const char *const names[])
{
	verbatim_replace(to, json, names, json_string_print);
}

static void verbatim_unquote(struct buf *to, struct slice value)
{
	if (value.p[0] != '"' || !json_string_parse(&value, to)) buf_append_slice(to, value);
}

void json_unquote_members(struct buf *to, struct slice json, const char *const names[])
{
	verbatim_replace(to, json, names, verbatim_unquote);
}

void json_minify(struct buf *to, struct slice json)
{
	for (size_t at = verbatim_skip_space(json, 0); at < json.n;) {
		const struct slice token = slice_of(json.p + at, verbatim_token_end(json, at) - at);
		json_t *text =
			token.n > 1 && slice_find(token, '\\') >= 0
				? json_loadb((const char *)token.p, token.n, JSON_DECODE_ANY | JSON_ALLOW_NUL, nullptr)
				: nullptr;
		if (!text || !json_dump_append(to, text, JSON_ENCODE_ANY)) buf_append_slice(to, token);
		json_decref(text);
		at = verbatim_skip_space(json, at + token.n);
	}
}

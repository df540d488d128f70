/* SPDX-License-Identifier: Apache-2.0 */
/* Reads JSON requests as Go's decoder does: existing clients rely on its leniency about case. */
#include "thebes/js_json.h"

#include <stdlib.h>

#include "config/js_json_large.h"
#include "thebes/json.h"
#include "thebes/wire.h"

/* ---- integers from 2^63 on: jansson has none, so they are a pair of halves here; nothing else is a pair where a
 * number is expected ---- */

static size_t string_bytes(struct slice text)
{
	size_t n = 1;
	while (n < text.n && text.p[n] != '"') n += text.p[n] == '\\' ? 2 : 1;
	return size_min(n + 1, text.n);
}

static size_t number_bytes(struct slice text)
{
	size_t n = 0;
	while (n < text.n && text.p[n] && strchr("0123456789+-.eE", text.p[n])) n++;
	return n;
}

static void append_number(struct buf *b, struct slice number)
{
	uint64_t n;
	if (slice_to_u64(number, &n) == OK && n > INT64_MAX && number.p[0] != '0')
		buf_printf(b, "[%u,%u]", (unsigned)(n >> 32), (unsigned)n);
	else
		buf_append_slice(b, number);
}

static json_t *load_large(struct slice text, json_error_t *where)
{
	struct buf b = { 0 };
	while (text.n) {
		size_t number = number_bytes(text), n = number ? number : text.p[0] == '"' ? string_bytes(text) : 1;
		if (number)
			append_number(&b, slice_first(text, n));
		else
			buf_append_slice(&b, slice_first(text, n));
		text = slice_from(text, n);
	}
	json_t *root = json_loadb((const char *)b.p, b.n, 0, where);
	buf_deinit(&b);
	return root;
}

bool js_json_u64(const json_t *v, uint64_t *out)
{
	const json_t *high = json_array_get(v, 0), *low = json_array_get(v, 1);
	if (json_is_integer(high) && json_is_integer(low) && json_array_size(v) == 2) {
		*out = (uint64_t)json_integer_value(high) << 32 | (uint32_t)json_integer_value(low);
		return true;
	}
	if (!json_is_integer(v) || json_integer_value(v) < 0) return false;
	*out = (uint64_t)json_integer_value(v);
	return true;
}

bool js_json_time(const json_t *v, int64_t *ns)
{
	if (!json_is_string(v)) return false;
	struct slice text = slice_of_str(json_string_value(v));
	enum err err = time_parse(text, ns);
	if (err == ERR_TOO_LARGE) *ns = text.p[0] == '0' || text.p[0] == '1' ? INT64_MIN : INT64_MAX;
	return err == OK || err == ERR_TOO_LARGE;
}

void js_json_time_print(struct buf *b, int64_t ns)
{
	buf_append_byte(b, '"');
	if (ns == INT64_MIN)
		buf_append_str(b, "0001-01-01T00:00:00Z");
	else if (ns == INT64_MAX)
		buf_append_str(b, "9999-12-31T23:59:59.999999999Z");
	else
		time_print(b, ns);
	buf_append_byte(b, '"');
}

static json_t *load_repaired(struct slice text, json_error_t *where)
{
	struct buf b = { 0 };
	json_repair(&b, text);
	json_t *root = json_loadb((const char *)b.p, b.n, 0, where);
	buf_deinit(&b);
	return root;
}

/* ---- requests ---- */

enum { VALUES_WITH_TEXT_MAX = 4096 };

json_t *js_json_load_with_text(struct slice text, struct js_error *e)
{
	if (text.n <= JS_JSON_SMALL_BYTES) return js_json_load(text, e);
	json_t *root = js_json_parse_large(text, (struct js_json_rules) { .values_max = VALUES_WITH_TEXT_MAX }, e);
	if (!root || json_is_object(root)) return root;
	json_decref(root);
	(void)js_error_set(e, JS_INVALID_JSON, "an object is expected");
	return NULL;
}

json_t *js_json_load_reply(struct slice text)
{
	struct js_error ignored;
	return js_json_parse_large(
		text, (struct js_json_rules) { .values_max = SIZE_MAX, .allows_nul = true }, &ignored);
}

bool js_json_is_empty_request(struct slice text)
{
	struct slice expected = SLICE("{}");
	for (size_t i = 0; i < text.n; i++) {
		const uint8_t c = text.p[i];
		if (c == ' ' || c == '\t' || c == '\n' || c == '\r') continue;
		if (expected.n == 0 || c != expected.p[0]) return false;
		expected = slice_from(expected, 1);
	}
	return text.n == 0 || expected.n == 0;
}

json_t *js_json_load(struct slice text, struct js_error *e)
{
	json_error_t where = { .text = "an object is expected" };
	json_t *root = json_loadb(text.n ? (const char *)text.p : "", text.n, JSON_DECODE_ANY, &where);
	if (json_is_null(root)) return json_object(); /* Go's decoder leaves the struct unchanged */
	if (!root && json_error_code(&where) == json_error_numeric_overflow) root = load_large(text, &where);
	if (!root && text.n) root = load_repaired(text, &where);
	if (json_is_object(root)) return root;
	json_decref(root);
	(void)js_error_set(e, JS_INVALID_JSON, "%s", where.text[0] ? where.text : "an object is expected");
	return NULL;
}

json_t *js_json_get(const json_t *object, const char *key) { return json_member_nocase(object, key); }

static const char *json_convert(const struct js_param *w, json_t *v)
{
	switch (w->kind) {
	case JS_U64: return js_json_u64(v, w->out) ? NULL : "a number that is not negative";
	case JS_OFFSET:
		if (js_json_u64(v, w->out)) return NULL;
		*(uint64_t *)w->out = 0;
		return json_is_integer(v) ? NULL : "a number";
	case JS_BOOL:
		if (!json_is_boolean(v)) return "true or false";
		*(bool *)w->out = json_is_true(v);
		return NULL;
	case JS_TEXT:
		if (!json_is_string(v)) return "a string";
		*(struct slice *)w->out = json_slice(v);
		return NULL;
	case JS_TIME:
		if (!js_json_time(v, w->out)) return "an RFC 3339 time";
		if (*(int64_t *)w->out == INT64_MIN) *(int64_t *)w->out = 0;
		return NULL;
	}
	UNREACHABLE();
}

bool js_json_params(const json_t *object, const struct js_param *params, size_t count, struct js_error *e)
{
	for (size_t i = 0; i < count; i++) {
		json_t *v = js_json_get(object, params[i].key);
		const char *problem = v ? json_convert(&params[i], v) : NULL;
		if (problem) return js_error_set(e, JS_INVALID_JSON, "%s must be %s", params[i].key, problem);
	}
	return true;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Checks the parameters and the body of a call against its row. */
#include "web_internal.h"

#include <math.h>

#include "thebes/base/values.h"
#include "thebes/json_verbatim.h"

enum { NAME_SHOWN_BYTES = 64, TEXTS_MAX = 100 };

/* ---- parameters ---- */

static struct call_value *value_find(const struct call *k, struct slice name)
{
	for (size_t i = 0; i < k->value_count; i++)
		if (slice_eq(k->values[i].name, name)) return &k->values[i];
	return NULL;
}

static bool text_is_plain(struct slice text)
{
	for (size_t i = 0; i < text.n; i++)
		if (text.p[i] < ' ' || text.p[i] == 0x7f) return false;
	return text.n <= WEB_TEXT_BYTES_MAX && utf8_is_valid(text);
}

static bool choices_have(struct slice choices, struct slice text)
{
	while (choices.n)
		if (slice_eq(http_split(&choices, '|'), text)) return true;
	return false;
}

static bool time_read(struct slice text, uint64_t *out)
{
	int64_t ns;
	if (time_parse(text, &ns) != OK) return false;
	*out = (uint64_t)ns;
	return true;
}

static bool value_parse(struct call_value *v, struct slice text)
{
	const struct web_param *p = v->param;
	if (!text_is_plain(text)) return false;
	switch (p ? p->type : WEB_TEXT) {
	case WEB_TEXT:
	case WEB_TEXTS:
	case WEB_HEADER: return text.n > 0 || !v->is_in_path;
	case WEB_TOKEN:
		for (size_t i = 0; i < text.n; i++)
			if (strchr(" .*>", text.p[i])) return false;
		return text.n > 0;
	case WEB_NUMBER: return slice_to_u64(text, &v->number) == OK && v->number >= p->min && v->number <= p->max;
	case WEB_FLAG:
		v->number = choices_have(SLICE("true||1"), text);
		return v->number || choices_have(SLICE("false|0"), text);
	case WEB_CHOICE: return choices_have(slice_of_str(p->choices), text);
	case WEB_DURATION: return value_parse_duration(text, &v->number) && v->number <= p->max;
	case WEB_TIME: return time_read(text, &v->number);
	}
	UNREACHABLE();
}

static void value_print_expected(struct buf *b, const struct web_param *p)
{
	switch (p ? p->type : WEB_TEXT) {
	case WEB_TEXT:
	case WEB_TEXTS:
	case WEB_HEADER:
		buf_printf(b, "UTF-8 without control characters, of at most %d bytes", WEB_TEXT_BYTES_MAX);
		return;
	case WEB_TOKEN: buf_append_str(b, "a name without spaces, dots and wildcards"); return;
	case WEB_NUMBER:
		buf_printf(
			b, "a whole number from %llu to %llu", (unsigned long long)p->min, (unsigned long long)p->max);
		return;
	case WEB_FLAG: buf_append_str(b, "true or false"); return;
	case WEB_CHOICE: buf_printf(b, "one of %s", p->choices); return;
	case WEB_DURATION:
		buf_append_str(b, "a duration such as 500ms or 5s, of at most ");
		duration_print(b, (int64_t)u64_min(p->max, INT64_MAX));
		return;
	case WEB_TIME:
		buf_append_str(b, "a time such as 2026-03-01T14:30:00Z, between the years 1678 and 2261");
		return;
	}
}

static void value_append(struct call_value *v, struct slice text)
{
	v->text = mem_realloc(v->text, v->text_bytes + text.n + 1);
	if (text.n) memcpy(v->text + v->text_bytes, text.p, text.n);
	v->text_bytes += text.n + 1;
	v->text[v->text_bytes - 1] = '\0';
}

static bool value_set(struct call *k, struct call_value *v, struct slice text)
{
	size_t count_max = v->param && v->param->type == WEB_TEXTS ? TEXTS_MAX : 1;
	if (v->count++ >= count_max) {
		web_fail(&k->public, 400, "the parameter %.*s is given too often", SLICE_FMT(v->name));
		return false;
	}
	if (value_parse(v, text)) {
		value_append(v, text);
		return true;
	}
	struct buf expected = { 0 };
	value_print_expected(&expected, v->param);
	web_fail(&k->public, 400, "invalid parameter %.*s: expected %s", SLICE_FMT(v->name), buf_str(&expected));
	buf_deinit(&expected);
	return false;
}

static void values_declare(struct call *k)
{
	const struct web_route *route = k->public.route;
	size_t count = 0;
	for (const struct web_param *p = route->params; p && p->name; p++) count++;
	for (const char *at = route->pattern; *at; at++) count += *at == '{';
	if (count) k->values = mem_zalloc(count * sizeof *k->values);
	for (const struct web_param *p = route->params; p && p->name; p++)
		if (p->type != WEB_HEADER)
			k->values[k->value_count++] = (struct call_value) {
				.param = p, .name = slice_of_str(p->name), .number = p->fallback
			};
}

static bool path_read(struct call *k, struct buf *name, struct buf *text)
{
	for (const char *at = k->public.route->pattern; (at = strchr(at, '{')) != NULL; at++) {
		struct slice in_pattern = slice_of(at + 1, strcspn(at + 1, ".}"));
		struct call_value *v = value_find(k, in_pattern);
		if (!v) v = &k->values[k->value_count++];
		v->name = in_pattern;
		v->is_in_path = true;
		buf_clear(name);
		buf_append_slice(name, in_pattern);
		http_param(k->public.exchange, buf_str(name), text);
		if (!value_set(k, v, buf_slice(text))) return false;
	}
	return true;
}

static bool query_read(struct call *k, struct buf *name, struct buf *text)
{
	for (struct slice query = k->public.exchange->query; query.n;) {
		struct slice pair = http_split(&query, '&');
		if (pair.n == 0) continue;
		bool is_valid = http_query_next(&pair, name, text);
		struct call_value *v = is_valid ? value_find(k, buf_slice(name)) : NULL;
		if (v && !v->is_in_path) {
			if (!value_set(k, v, buf_slice(text))) return false;
		} else if (!k->public.route->is_gateway) {
			if (is_valid)
				web_fail(&k->public, 400, "unknown parameter \"%.*s\"",
					SLICE_FMT(slice_first(buf_slice(name), NAME_SHOWN_BYTES)));
			else
				web_fail(&k->public, 400, "the query has a %% or ; that is not percent-encoded");
			return false;
		}
	}
	return true;
}

bool call_read_params(struct call *k)
{
	struct buf name = { 0 }, text = { 0 };
	values_declare(k);
	bool is_valid = path_read(k, &name, &text) && query_read(k, &name, &text);
	buf_deinit(&name);
	buf_deinit(&text);
	for (struct call_value *v = k->values; is_valid && v && v < k->values + k->value_count; v++) {
		if (v->count || !v->param) continue;
		struct slice choices = slice_of_str(v->param->choices);
		if (choices.n) value_append(v, http_split(&choices, '|'));
		is_valid = !v->param->is_required;
		if (!is_valid) web_fail(&k->public, 400, "the parameter %s is missing", v->param->name);
	}
	return is_valid;
}

void call_values_free(struct call *k)
{
	for (size_t i = 0; i < k->value_count; i++) mem_free(k->values[i].text);
	mem_free(k->values);
}

static const struct call_value *value_of_call(const struct web_call *c, const char *name)
{
	const struct call_value *v = value_find(const_call_of(c), slice_of_str(name));
	ASSERT(v);
	return v;
}

bool web_has(const struct web_call *c, const char *name) { return value_of_call(c, name)->count > 0; }
uint64_t web_number(const struct web_call *c, const char *name) { return value_of_call(c, name)->number; }
bool web_flag(const struct web_call *c, const char *name) { return web_number(c, name) != 0; }
int64_t web_time_ns(const struct web_call *c, const char *name) { return (int64_t)web_number(c, name); }

const char *web_text(const struct web_call *c, const char *name)
{
	const char *text = value_of_call(c, name)->text;
	return text ? text : "";
}

const char *web_text_at(const struct web_call *c, const char *name, size_t index)
{
	const struct call_value *v = value_of_call(c, name);
	const char *text = v->text;
	if (index >= v->count) return NULL;
	while (index--) text += strlen(text) + 1;
	return text;
}

/* ---- headers and the body ---- */

struct slice web_header(const struct web_call *c, const char *name)
{
	return c->exchange ? http_header(c->exchange, name) : SLICE_NULL;
}

bool web_body_is(const struct web_call *c, const char *media_type)
{
	struct slice type = web_header(c, "Content-Type");
	return slice_eq_nocase(text_without_blanks(http_split(&type, ';')), slice_of_str(media_type));
}

/* JSON Schema takes 1.0 for an integer. Returns the integer for such a number, else NULL. */
static json_t *integer_of_real(const json_t *v)
{
	double d = json_real_value(v);
	return json_is_real(v) && fabs(d) < 0x1p63 && d == (double)(json_int_t)d ? json_integer((json_int_t)d) : NULL;
}

/* Returns false if the value is nested too deeply. */
static bool body_normalize(json_t *v, unsigned depth_left) /* NOLINT(misc-no-recursion): at most WEB_JSON_DEPTH_MAX */
{
	if (!json_is_object(v) && !json_is_array(v)) return true;
	if (depth_left == 0) return false;
	for (size_t i = 0; i < json_array_size(v); i++) {
		json_t *whole = integer_of_real(json_array_get(v, i));
		if (whole) (void)json_array_set_new(v, i, whole);
		if (!body_normalize(json_array_get(v, i), depth_left - 1)) return false;
	}
	for (void *at = json_object_iter(v); at; at = json_object_iter_next(v, at)) {
		json_t *whole = integer_of_real(json_object_iter_value(at));
		if (whole) (void)json_object_iter_set_new(v, at, whole);
		if (!body_normalize(json_object_iter_value(at), depth_left - 1)) return false;
	}
	return true;
}

/* The reasons of jansson quote the input, which may be a password, so only the place is reported. */
static json_t *body_parse(struct web_call *c, struct slice text)
{
	struct js_error e;
	json_error_t where;
	bool is_small = text.n <= JS_JSON_SMALL_BYTES;
	json_t *root =
		is_small ? json_loadb((const char *)text.p, text.n, JSON_REJECT_DUPLICATES | JSON_DECODE_ANY, &where)
			 : js_json_load_with_text(text, &e);
	if (root) return root;
	enum json_error_code code = is_small ? json_error_code(&where) : json_error_unknown;
	if (is_small)
		web_fail(c, 400, "the body is invalid JSON at line %d, column %d%s", where.line, where.column,
			code == json_error_duplicate_key      ? ": a member is repeated"
			: code == json_error_numeric_overflow ? ": a number is too large"
			: code == json_error_null_character   ? ": a string contains U+0000"
							      : "");
	else
		web_fail_js(c, &e);
	return NULL;
}

static bool body_load(struct call *k, struct slice text)
{
	struct web_call *c = &k->public;
	struct buf why = { 0 };
	char field[WEB_FIELD_BYTES];
	c->json = body_parse(c, text);
	if (!c->json) return false;
	if (!json_is_object(c->json))
		web_fail(c, 400, "the body must be a JSON object");
	else if (!body_normalize(c->json, WEB_JSON_DEPTH_MAX))
		web_fail(c, 400, "the body is nested more than %d levels deep", WEB_JSON_DEPTH_MAX);
	else if (!schemas_check_body(k->web, c->route, text, &why, field))
		web_fail_field(c, *field ? field : nullptr, buf_slice(&why));
	else
		schemas_warn_of_body(k->web, c->route, c->json, &k->warning);
	buf_deinit(&why);
	return !web_has_ended(c);
}

bool call_read_body(struct call *k)
{
	struct web_call *c = &k->public;
	if (c->route->body != WEB_BODY_JSON) return true;
	if (c->body.n && !c->route->is_gateway && !web_body_is(c, HTTP_TYPE_JSON)) {
		web_fail(c, 415, "the body needs the header Content-Type: " HTTP_TYPE_JSON);
		return false;
	}
	const struct slice text = c->body.n ? c->body : SLICE("{}");
	if (!c->route->verbatim_member) return body_load(k, text);
	if (!utf8_is_valid(text)) { /* quoting would repair it */
		web_fail(c, 400, "the body is invalid JSON: it is not UTF-8");
		return false;
	}

	struct buf quoted = {};
	json_quote_members(&quoted, text, (const char *const[]) { c->route->verbatim_member, nullptr });
	const bool is_valid = body_load(k, buf_slice(&quoted));
	buf_deinit(&quoted);
	return is_valid;
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/js_fields.h"

#include <jansson.h>
#include <stdlib.h>

#include "thebes/js_json.h"
#include "thebes/wire.h"

static void *js_field_at(const void *object, const struct js_field *f) { return (char *)(uintptr_t)object + f->offset; }

/* ---- parsing ---- */

bool js_fields_bad_type(struct js_error *e, const struct js_fields *t, const char *key, const char *expected)
{
	return js_error_set(e, JS_INVALID_JSON, "json: field %s.%s must be %s", t->name, key, expected);
}

/* Returns the expected type if the value has another one, else NULL. */
static const char *js_field_parse_number(void *at, const struct js_field *f, const json_t *v)
{
	json_int_t n = json_integer_value(v);
	if (f->type == JS_FIELD_U64) return js_json_u64(v, at) ? NULL : "an integer that is not negative";
	if (!json_is_integer(v)) return "an integer";
	if (f->type == JS_FIELD_I32 && (n < INT32_MIN || n > INT32_MAX)) return "an integer of 32 bits";
	if (f->type == JS_FIELD_COUNT)
		*(int *)at = n > JS_COUNT_MAX ? JS_COUNT_MAX : n < 0 ? -1 : (int)n;
	else
		*(int64_t *)at = n;
	return NULL;
}

char *js_metadata_text(const json_t *metadata)
{
	static const char *const of_nats_server[] = { "_nats.ver", "_nats.level", "_nats.req.level" };
	json_t *own = json_deep_copy(metadata);
	ASSERT(own != NULL);
	for (size_t i = 0; i < COUNT_OF(of_nats_server); i++) (void)json_object_del(own, of_nats_server[i]);
	for (void *at = json_object_iter(own); at; at = json_object_iter_next(own, at))
		if (json_is_null(json_object_iter_value(at))) (void)json_object_iter_set_new(own, at, json_string(""));
	char *text = json_dumps(own, JSON_COMPACT | JSON_SORT_KEYS);
	ASSERT(text != NULL);
	char *copy = json_object_size(own) ? mem_strdup(text) : NULL;
	free(text);
	json_decref(own);
	return copy;
}

static const char *js_field_parse_text(char **at, const struct js_field *f, const json_t *v)
{
	if (f->type == JS_FIELD_TEXT && !json_is_string(v)) return "a string";
	if (f->type == JS_FIELD_OBJECT && !json_is_object(v)) return "an object of strings";
	mem_free(*at);
	*at = NULL;
	if (json_string_length(v)) *at = mem_strdup(json_string_value(v));
	if (json_is_object(v)) *at = js_metadata_text(v);
	return NULL;
}

static bool js_field_parse_enum(void *at, const struct js_field *f, const json_t *v, struct js_error *e)
{
	const char *s = json_string_value(v);
	for (int i = 0; s && f->names[i]; i++) {
		if (strcmp(s, f->names[i]) != 0) continue;
		memcpy(at, &i, sizeof i);
		return true;
	}
	return js_error_set(e, JS_INVALID_JSON, "can not unmarshal \"%s\" as %s", s ? s : "?", f->key);
}

static bool js_field_parse(
	const struct js_fields *t, const struct js_field *f, void *object, json_t *v, struct js_error *e)
{
	void *at = js_field_at(object, f);
	const char *expected = NULL;
	switch (f->type) {
	case JS_FIELD_OTHER: return f->ops->parse(object, v, e);
	case JS_FIELD_ENUM: return js_field_parse_enum(at, f, v, e);
	case JS_FIELD_TEXT:
	case JS_FIELD_OBJECT: expected = js_field_parse_text(at, f, v); break;
	case JS_FIELD_I64:
	case JS_FIELD_I32:
	case JS_FIELD_U64:
	case JS_FIELD_COUNT: expected = js_field_parse_number(at, f, v); break;
	case JS_FIELD_BOOL:
		if (json_is_boolean(v))
			*(bool *)at = json_is_true(v);
		else
			expected = "a boolean";
		break;
	}
	return !expected || js_fields_bad_type(e, t, f->key, expected);
}

bool js_fields_parse(const struct js_fields *t, void *object, const json_t *json, struct js_error *e)
{
	for (size_t i = 0; i < t->count; i++) {
		json_t *v = js_json_get(json, t->rows[i].key);
		if (v && !js_field_parse(t, &t->rows[i], object, v, e)) return false;
	}
	return true;
}

/* ---- printing ---- */

static bool js_field_is_set(const struct js_field *f, const void *object)
{
	const void *at = js_field_at(object, f);
	switch (f->type) {
	case JS_FIELD_TEXT:
	case JS_FIELD_OBJECT: return *(char *const *)at != NULL;
	case JS_FIELD_I64:
	case JS_FIELD_I32: return *(const int64_t *)at != 0;
	case JS_FIELD_U64: return *(const uint64_t *)at != 0;
	case JS_FIELD_COUNT: return *(const int *)at != 0;
	case JS_FIELD_BOOL: return *(const bool *)at;
	case JS_FIELD_ENUM: return *(const int *)at != 0;
	case JS_FIELD_OTHER: return f->ops->is_set(object);
	}
	UNREACHABLE();
}

static void js_field_print(struct buf *b, const struct js_field *f, const void *object)
{
	const void *at = js_field_at(object, f);
	int i;
	switch (f->type) {
	case JS_FIELD_TEXT: json_string_print(b, slice_of_str(*(char *const *)at)); return;
	case JS_FIELD_OBJECT: buf_append_str(b, *(char *const *)at); return;
	case JS_FIELD_I64:
	case JS_FIELD_I32: buf_printf(b, "%lld", (long long)*(const int64_t *)at); return;
	case JS_FIELD_U64: buf_append_u64(b, *(const uint64_t *)at); return;
	case JS_FIELD_COUNT: buf_printf(b, "%d", *(const int *)at); return;
	case JS_FIELD_BOOL: buf_append_str(b, *(const bool *)at ? "true" : "false"); return;
	case JS_FIELD_ENUM:
		memcpy(&i, at, sizeof i);
		buf_printf(b, "\"%s\"", f->names[i]);
		return;
	case JS_FIELD_OTHER: f->ops->print(b, object); return;
	}
	UNREACHABLE();
}

void js_fields_print(struct buf *b, const struct js_fields *t, const void *object)
{
	uint8_t separator = '{';
	for (size_t i = 0; i < t->count; i++) {
		if (!t->rows[i].always && !js_field_is_set(&t->rows[i], object)) continue;
		buf_append_byte(b, separator);
		json_key(b, t->rows[i].key);
		js_field_print(b, &t->rows[i], object);
		separator = ',';
	}
}

bool js_fields_equal(const struct js_fields *t, const void *a, const void *b)
{
	struct buf x = { 0 }, y = { 0 };
	js_fields_print(&x, t, a);
	js_fields_print(&y, t, b);
	bool is_equal = slice_eq(buf_slice(&x), buf_slice(&y));
	buf_deinit(&x);
	buf_deinit(&y);
	return is_equal;
}

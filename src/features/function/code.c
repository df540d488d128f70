/* SPDX-License-Identifier: Apache-2.0 */
/* The objects of a function. A source is stored before the function lists it, and removed after that, so a listed
 * version has its source. */
#include "function_internal.h"
#include "thebes/js_json.h"
#include "thebes/json.h"

object_check_fn function_check, function_source_check;

static uint64_t member_number(const json_t *object, const char *key)
{
	uint64_t number = json_get_count(object, key);
	return number <= UINT32_MAX ? number : 0;
}

static bool language_parse(struct slice name, enum function_language *out, struct js_error *e)
{
	for (*out = 0; *out < FUNCTION_LANGUAGE_COUNT; (*out)++)
		if (slice_eq_str(name, function_language_name(*out))) return true;
	return js_error_set(e, JS_FUNCTION_INVALID, "the language must be python or javascript");
}

static bool function_name_check(struct slice name, struct js_error *e)
{
	bool is_valid = name.n > 0 && name.n <= FUNCTION_NAME_BYTES_MAX;
	for (size_t i = 0; is_valid && i < name.n; i++) {
		uint8_t c = name.p[i], lower = c | 0x20;
		is_valid = (lower >= 'a' && lower <= 'z') || (c >= '0' && c <= '9') || c == '_' || c == '-';
	}
	return is_valid || js_error_set(e, JS_FUNCTION_INVALID, "a name has 1 to %d letters, digits, '_' and '-'",
				   FUNCTION_NAME_BYTES_MAX);
}

static bool source_size_check(struct slice source, struct js_error *e)
{
	return (source.n > 0 && source.n <= FUNCTION_SOURCE_BYTES_MAX) ||
	       js_error_set(e, JS_FUNCTION_INVALID, "the source must have 1 to %d bytes", FUNCTION_SOURCE_BYTES_MAX);
}

ptrdiff_t function_version_index(const json_t *fields, uint64_t version)
{
	const json_t *versions = json_object_get(fields, "versions");
	for (size_t i = 0; version && i < json_array_size(versions); i++)
		if (member_number(json_array_get(versions, i), "version") == version) return (ptrdiff_t)i;
	return -1;
}

bool function_check(struct slice name, const json_t *fields, struct js_error *e)
{
	const json_t *versions = json_object_get(fields, "versions");
	enum function_language language;
	uint64_t previous = 0;
	if (!function_name_check(name, e)) return false;
	if (json_array_size(versions) > FUNCTION_VERSIONS_MAX)
		return js_error_set(
			e, JS_FUNCTION_INVALID, "it has %d versions already: remove one", FUNCTION_VERSIONS_MAX);
	for (size_t i = 0; i < json_array_size(versions); i++) {
		const json_t *version = json_array_get(versions, i);
		if (!language_parse(json_get_slice(version, "language"), &language, e)) return false;
		if (member_number(version, "version") <= previous)
			return js_error_set(e, JS_FUNCTION_INVALID, "the numbers of the versions must rise");
		previous = member_number(version, "version");
	}
	bool is_whole = function_version_index(fields, member_number(fields, "active")) >= 0 &&
			member_number(fields, "last") >= previous;
	return is_whole || js_error_set(e, JS_FUNCTION_INVALID, "active and last must fit the versions");
}

bool function_source_check(struct slice name, const json_t *fields, struct js_error *e)
{
	enum function_language language;
	(void)name;
	return language_parse(json_get_slice(fields, "language"), &language, e) &&
	       source_size_check(json_get_slice(fields, "source"), e);
}

void function_source_name_print(struct buf *to, struct slice name, uint64_t version)
{
	buf_printf(to, "%.*s-%llu", SLICE_FMT(name), (unsigned long long)version);
}

json_t *function_fields_load(
	const struct catalogue *catalogue, struct slice account, struct slice name, struct js_error *e)
{
	if (!function_name_check(name, e)) return NULL;
	const struct object *object = object_find(catalogue, SLICE(FUNCTION_KIND), account, name);
	json_t *fields = object ? js_json_load_reply(object->json) : NULL;
	if (!fields) (void)js_error_set(e, JS_FUNCTION_NOT_FOUND, "function %.*s", SLICE_FMT(name));
	return fields;
}

struct function_code *function_code_new(
	struct slice account, struct slice name, struct slice language, struct slice source, struct js_error *e)
{
	enum function_language parsed;
	if (!function_name_check(name, e) || !language_parse(language, &parsed, e) || !source_size_check(source, e))
		return NULL;
	struct function_code *code = NEW(struct function_code);
	*code = (struct function_code) { .refs = 1, .language = parsed };
	buf_append_slice(&code->account, account);
	buf_append_slice(&code->name, name);
	buf_append_slice(&code->source, source);
	return code;
}

struct function_code *function_code_load(const struct catalogue *catalogue, struct slice account, struct slice name,
	uint64_t version, struct js_error *e)
{
	struct buf source_name = { 0 };
	json_t *fields = function_fields_load(catalogue, account, name, e);
	if (!fields) return NULL;
	if (version == 0) version = member_number(fields, "active");
	bool is_listed = function_version_index(fields, version) >= 0;
	json_decref(fields);
	function_source_name_print(&source_name, name, version);
	const struct object *object =
		object_find(catalogue, SLICE(FUNCTION_SOURCE_KIND), account, buf_slice(&source_name));
	buf_deinit(&source_name);
	if (!is_listed || !object) {
		(void)js_error_set(e, JS_FUNCTION_NOT_FOUND, "version %llu of function %.*s",
			(unsigned long long)version, SLICE_FMT(name));
		return NULL;
	}
	fields = js_json_load_reply(object->json);
	struct function_code *code = function_code_new(
		account, name, json_get_slice(fields, "language"), json_get_slice(fields, "source"), e);
	json_decref(fields);
	if (!code) return NULL;
	code->version = version;
	code->revision = object->revision;
	return code;
}

void function_code_unref(struct function_code *code)
{
	if (!code) return;
	ASSERT(code->refs > 0);
	if (--code->refs > 0) return;
	buf_deinit(&code->account);
	buf_deinit(&code->name);
	buf_deinit(&code->source);
	mem_free(code);
}

bool function_reference_parse(struct slice reference, struct slice *name, uint64_t *version)
{
	ptrdiff_t at = slice_find(reference, '@');
	*name = at < 0 ? reference : slice_first(reference, (size_t)at);
	*version = 0;
	return at < 0 || (slice_to_u64(slice_from(reference, (size_t)at + 1), version) == OK && *version > 0);
}

json_t *function_flows(const struct catalogue *catalogue, struct slice account, struct slice name)
{
	size_t count;
	const struct object **flows = objects_list(catalogue, SLICE("flow"), account, &count);
	json_t *users = json_array();
	for (size_t i = 0; i < count; i++) {
		struct slice used;
		uint64_t version;
		if (!memmem(flows[i]->json.p, flows[i]->json.n, name.p, name.n)) continue; /* saves parsing most */
		json_t *fields = js_json_load_reply(flows[i]->json);
		if (function_reference_parse(json_get_slice(fields, "function"), &used, &version) &&
			slice_eq(used, name))
			(void)json_array_append_new(
				users, json_pack("{s:s%,s:I}", "flow", (const char *)flows[i]->name.p, flows[i]->name.n,
					       "version", (json_int_t)version));
		json_decref(fields);
	}
	mem_free(flows);
	return users;
}

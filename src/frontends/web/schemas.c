/* SPDX-License-Identifier: Apache-2.0 */
/* The JSON Schemas of src/frontends/web/schemas: they describe bodies in the OpenAPI document, and check those of requests. */
#include "web_internal.h"

#include <stdlib.h>

#include "setting_schemas.h"
#include "thebes/schema.h"

#define REFERENCE_PREFIX "#/components/schemas/"
enum { BODY_BUDGET = 20 * SCHEMA_BUDGET_LOOP };

/* ---- durations ---- */

static bool property_is_duration(json_t *property) { return json_field_is(property, "format", "nanoseconds"); }

static json_t *schemas_properties(json_t *all, const char *name)
{
	return name ? json_object_get(json_object_get(all, name), "properties") : NULL;
}

/* Adds the member `warning` to the answers of the routes that take a duration. */
static void schemas_add_warnings(json_t *all)
{
	for (const struct web_route *route = web_routes; route < web_routes + web_route_count; route++) {
		json_t *answer = schemas_properties(all, route->answer_schema), *property;
		const char *key;
		json_object_foreach(schemas_properties(all, route->body_schema), key, property)
		{
			if (!answer || !property_is_duration(property) || json_object_get(answer, "warning")) continue;
			(void)json_object_set_new(answer, "warning",
				json_pack("{s:s,s:s}", "type", "string", "description",
					"a number of the request was taken for less than a millisecond"));
		}
	}
}

void schemas_warn_of_body(struct web *w, const struct web_route *route, json_t *body, struct buf *warning)
{
	json_t *properties = schemas_properties(schemas_of(w), route->body_schema), *value;
	const char *key;
	json_object_foreach(body, key, value)
	{
		const long long ns = json_integer_value(value);
		if (ns <= 0 || ns >= (long long)NS_PER_MS || !property_is_duration(json_object_get(properties, key)))
			continue;
		buf_printf(warning, "%s%s is %lld nanoseconds, which is less than a millisecond",
			warning->n ? "; " : "", key, ns);
		if (json_is_array(json_object_get(json_object_get(properties, key), "type")))
			buf_printf(warning, ": for seconds, write \"%llds\"", ns);
	}
}

/* ---- all schemas ---- */

json_t *schemas_of(struct web *w)
{
	if (w->schemas) return w->schemas;
	w->schemas = json_object();
	for (const struct http_file *f = web_schema_files; f->name; f++) {
		json_t *topic = json_loadb((const char *)f->content.p, f->content.n, JSON_REJECT_DUPLICATES, NULL);
		ASSERT(json_is_object(topic));
		(void)json_object_update(w->schemas, topic);
		json_decref(topic);
	}
	schemas_add_settings(w->schemas);
	schemas_add_warnings(w->schemas);
	return w->schemas;
}

/* Adds the schemas that a value refers to, so that no others are compiled. */
static void schemas_collect(json_t *all, json_t *value, json_t *found) /* NOLINT(misc-no-recursion): our own files */
{
	const char *reference = json_string_value(json_object_get(value, "$ref"));
	if (reference && slice_has_prefix(slice_of_str(reference), SLICE(REFERENCE_PREFIX))) {
		const char *name = reference + strlen(REFERENCE_PREFIX);
		if (!json_object_get(found, name) && json_object_set(found, name, json_object_get(all, name)) == 0)
			schemas_collect(all, json_object_get(all, name), found);
	}
	for (size_t i = 0; i < json_array_size(value); i++) schemas_collect(all, json_array_get(value, i), found);
	for (void *at = json_object_iter(value); at; at = json_object_iter_next(value, at))
		schemas_collect(all, json_object_iter_value(at), found);
}

static struct schema *schemas_compile(struct web *w, const char *name)
{
	json_t *found = json_object();
	json_t *root = json_pack("{s:s,s:s+}", "$schema", "https://json-schema.org/draft/2020-12/schema", "$ref",
		REFERENCE_PREFIX, name);
	schemas_collect(schemas_of(w), root, found);
	(void)json_object_set_new(root, "components", json_pack("{s:o}", "schemas", found));
	struct buf text = { 0 };
	struct schema_error error;
	web_json_append(&text, root);
	struct schema *schema = schema_compile(SCHEMA_JSON, buf_slice(&text), SLICE_NULL, &error);
	if (!schema)
		diag_line(
			w->parts.diag, DIAG_FATAL, "Schema %s of the REST API: %s: %s", name, error.path, error.reason);
	ASSERT(schema);
	buf_deinit(&text);
	return schema;
}

static bool pattern_has(struct slice pattern, struct slice part)
{
	return memmem(pattern.p, pattern.n, part.p, part.n);
}

/* Returns the sentence for a pattern of names that a string does not match; NULL for other reasons. */
static const char *schemas_name_rule(struct slice pattern)
{
	if (pattern.n == 0) return nullptr;
	if (pattern_has(pattern, SLICE("[A-Za-z0-9_.-]*")))
		return "a name has only letters, digits, '_', '-' and '.', and begins and ends with a letter or a "
		       "digit";
	return pattern_has(pattern, SLICE("[A-Za-z0-9_-]+"))
		       ? "a name has only letters, digits, '_' and '-', and is not empty"
		       : NULL;
}

bool schemas_check_body(struct web *w, const struct web_route *route, struct slice body, struct buf *why,
	char field[static WEB_FIELD_BYTES])
{
	if (!w->scratch) {
		w->scratch = schema_scratch_new();
		w->body_schemas = mem_zalloc(web_route_count * sizeof(struct schema *));
	}
	struct schema **schema = &w->body_schemas[route - web_routes];
	struct schema_error error = {};
	if (!*schema) *schema = schemas_compile(w, route->body_schema);
	if (schema_validate(*schema, w->scratch, body, BODY_BUDGET, &error) == SCHEMA_VALID) return true;

	const char *member = error.path + (*error.path == '/');
	(void)snprintf(field, WEB_FIELD_BYTES, "%.*s", (int)strcspn(member, "/"), member);
	buf_append_str(why, "invalid body: ");
	const char *rule = schemas_name_rule(error.pattern);
	if (rule)
		buf_printf(why, "%s: %s", error.path, rule);
	else if (error.is_unknown_property)
		buf_printf(why, "unknown member %s", error.path);
	else
		schema_error_print(&error, why);
	return false;
}

void schemas_deinit(struct web *w)
{
	for (size_t i = 0; w->body_schemas && i < web_route_count; i++) schema_free(w->body_schemas[i]);
	mem_free(w->body_schemas);
	schema_scratch_free(w->scratch);
	json_decref(w->schemas);
}

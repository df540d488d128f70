/* SPDX-License-Identifier: Apache-2.0 */
/* Makes a property of JSON Schema from each row of thebes/setting_table.h. */
#include "setting_schemas.h"

#include "thebes/js_reply.h"
#include "thebes/setting_table.h"
#include "thebes/stream/replicas.h"

enum body_kind { BODY_OF_CREATION, BODY_OF_CHANGE, BODY_OF_ANSWER };
enum { QUANTITY_BYTES_MAX = 64 };

static json_t *setting_words_schema(const struct setting *row)
{
	json_t *all = json_array();
	for (struct slice words = slice_of_str(row->value), word; setting_next_word(&words, &word);)
		(void)json_array_append_new(all, json_stringn((const char *)word.p, word.n));
	return json_pack("{s:s,s:o}", "type", "string", "enum", all);
}

/* Returns the schema of the value, or of an item of a list. The bounds of durations and sizes are checked after parsing. */
static json_t *setting_scalar_schema(const struct setting *row, enum body_kind kind)
{
	bool is_text = row->type == SETTING_TEXT || row->type == SETTING_TEXTS;
	json_int_t max = setting_max(row);
	if (row->type == SETTING_FLAG) return json_pack("{s:s}", "type", "boolean");
	if (row->type == SETTING_WORD) return setting_words_schema(row);
	if (kind == BODY_OF_ANSWER) return json_pack("{s:s}", "type", is_text ? "string" : "integer");
	if (is_text) return json_pack("{s:s,s:I}", "type", "string", "maxLength", max);
	if (strcmp(row->fallback, AUTO_REPLICAS_WORD) == 0)
		return json_pack("{s:[s,s],s:I,s:I}", "type", "integer", "string", "minimum", (json_int_t)row->min,
			"maximum", max);
	if (row->type == SETTING_NUMBER)
		return json_pack("{s:s,s:I,s:I}", "type", "integer", "minimum",
			(json_int_t)(setting_default(row) ? row->min : 0), "maximum", max);
	return json_pack("{s:[s,s],s:i,s:I,s:i}", "type", "integer", "string", "minimum", 0, "maximum",
		(json_int_t)INT64_MAX, "maxLength", QUANTITY_BYTES_MAX);
}

/* The default is no keyword of the schema: generated clients would send it, also where the setting does not apply. */
static json_t *setting_description(const struct setting *row, enum body_kind kind)
{
	const char *commas = strstr(row->help, ", separated by commas"); /* only on the command line */
	struct buf text = { 0 };
	buf_append(&text, row->help, commas ? (size_t)(commas - row->help) : strlen(row->help));
	if (kind == BODY_OF_CREATION && *row->fallback && *row->fallback != '0')
		buf_printf(&text, "; %s by default", row->fallback);
	if (row->type == SETTING_DURATION || row->type == SETTING_DURATIONS)
		buf_printf(&text, "; nanoseconds%s", kind == BODY_OF_ANSWER ? "" : ", or a text such as 30s or 7d");
	if (row->type == SETTING_SIZE)
		buf_printf(&text, "; bytes%s", kind == BODY_OF_ANSWER ? "" : ", or a text such as 1GiB");
	json_t *description = json_string(buf_str(&text));
	buf_deinit(&text);
	return description;
}

static void schema_add_table(json_t *schemas, const char *name, const struct setting *table, enum body_kind kind)
{
	json_t *properties = json_object_get(json_object_get(schemas, name), "properties");
	ASSERT(properties);
	for (const struct setting *row = table; row->key; row++) {
		bool is_origin = row->change == SETTING_FIXED && !row->member && !row->metadata;
		if (kind == BODY_OF_ANSWER && is_origin) continue;
		if (kind == BODY_OF_CHANGE && !SETTING_IS_CHANGEABLE(row->change)) continue;
		json_t *property = setting_scalar_schema(row, kind);
		if (row->type == SETTING_TEXTS || row->type == SETTING_DURATIONS)
			property = json_pack("{s:s,s:o}", "type", "array", "items", property);
		if (row->items_max && kind != BODY_OF_ANSWER)
			json_field_set(property, "maxItems", json_integer(row->items_max));
		if (row->type == SETTING_DURATION || row->type == SETTING_DURATIONS)
			json_field_set(property, "format", json_string("nanoseconds"));
		json_field_set(property, "description", setting_description(row, kind));
		json_field_set(properties, row->key, property);
	}
}

/* A queue has other defaults than the rows, and the description of its schema names them. */
static void schema_add_queue(json_t *schemas, const char *name, enum body_kind kind)
{
	json_t *properties = json_object_get(json_object_get(schemas, name), "properties");
	const struct setting *const tables[] = { station_settings, group_settings };
	for (size_t i = 0; i < COUNT_OF(tables); i++) {
		schema_add_table(schemas, name, tables[i], kind);
		for (const struct setting *row = tables[i]; row->key; row++) {
			json_t *property = json_object_get(properties, row->key);
			if (!setting_is_for_queues(row))
				(void)json_object_del(properties, row->key);
			else if (kind == BODY_OF_CREATION)
				json_field_set(property, "description", setting_description(row, BODY_OF_CHANGE));
		}
	}
}

void schemas_add_settings(json_t *schemas)
{
	schema_add_table(schemas, "NewStation", station_settings, BODY_OF_CREATION);
	schema_add_table(schemas, "StationChange", station_settings, BODY_OF_CHANGE);
	schema_add_table(schemas, "StationSettings", station_settings, BODY_OF_ANSWER);
	schema_add_table(schemas, "NewGroup", group_settings, BODY_OF_CREATION);
	schema_add_table(schemas, "GroupChange", group_settings, BODY_OF_CHANGE);
	schema_add_table(schemas, "Group", group_settings, BODY_OF_ANSWER);
	schema_add_queue(schemas, "NewQueue", BODY_OF_CREATION);
	schema_add_queue(schemas, "QueueSettings", BODY_OF_ANSWER);

	/* Requests take it too, so that the settings of an answer can be sent back. */
	static const char *const others[] = { "QueueSettings", "NewQueue", "NewStation", "StationChange" };
	for (size_t i = 0; i < COUNT_OF(others); i++)
		(void)json_object_set(json_get_field(json_object_get(schemas, others[i]), "properties"),
			"auto_replicas", json_get_field(schemas, "StationSettings.properties.auto_replicas"));
}

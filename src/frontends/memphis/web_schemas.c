/* SPDX-License-Identifier: Apache-2.0 */
/* The HTTP calls about schemas. */
#include "memphis_internal.h"

static json_t *schema_stations(const json_t *info)
{
	const json_t *streams = json_object_get(info, "streams");
	json_t *names = json_array();
	for (size_t i = 0; i < json_array_size(streams); i++) {
		struct buf name = { 0 };
		unsigned partition;
		const char *stream = json_string_value(json_object_get(json_array_get(streams, i), "name"));
		station_name_external(&name, slice_of_str(stream), &partition);
		if (partition <= 1) (void)json_array_append_new(names, sdk_json_text(buf_slice(&name)));
		buf_deinit(&name);
	}
	return names;
}

/* Only the active version has its content: all versions together may have many megabytes. */
static void schema_described(struct sdk_request *r, unsigned item, json_t *info)
{
	sdk_schema_answered(r, item, info);
	if (sdk_has_failed(r)) return;
	const json_t *all = json_object_get(info, "versions");
	json_t *versions = json_array();
	for (size_t i = 0; i < json_array_size(all); i++) {
		json_t *number = json_object_get(json_array_get(all, i), "version");
		bool is_active = json_equal(number, json_object_get(info, "active_version"));
		(void)json_array_append_new(
			versions, json_pack("{s:O?,s:b,s:O*,s:O*,s:O*}", "version_number", number, "active", is_active,
					  "created_at", json_object_get(json_array_get(all, i), "created"),
					  "schema_content", is_active ? json_object_get(info, "content") : NULL,
					  "message_struct_name", is_active ? json_object_get(info, "message") : NULL));
	}
	sdk_json_append(&r->answer, json_pack("{s:O?,s:O?,s:o,s:o}", "schema_name", json_object_get(info, "name"),
					    "type", json_object_get(info, "schema_type"), "versions", versions,
					    "used_stations", schema_stations(info)));
}

void web_schema_details(struct sdk_request *r)
{
	if (sdk_schema_name(r, "schema_name"))
		sdk_call(r, 0, NULL, schema_described, "SCHEMA.INFO.%s", sdk_text(r, r->notes, "schema_token"));
}

void web_schema_activate(struct sdk_request *r)
{
	json_int_t version = sdk_number(r, r->body, "version_number", 0);
	if (version < 1) sdk_fail(r, "version_number must be a positive number");
	if (!sdk_schema_name(r, "schema_name")) return;
	sdk_call(r, 0, json_pack("{s:I}", "version", version), sdk_schema_answered, "SCHEMA.ACTIVATE.%s",
		sdk_text(r, r->notes, "schema_token"));
	r->next = web_schema_details;
}

/* One station after the other, because an error names r->station. */
static void schema_attach_next(struct sdk_request *r)
{
	json_t *names = js_json_get(r->body, "station_names");
	if (json_array_size(names) == 0) return;
	json_field_set(r->body, "station_name", json_incref(json_array_get(names, 0)));
	(void)json_array_remove(names, 0);
	if (sdk_station_name(r, "station_name")) sdk_schema_attach_to_station(r);
	r->next = schema_attach_next;
}

void web_schema_attach(struct sdk_request *r)
{
	if (json_array_size(js_json_get(r->body, "station_names")) == 0)
		sdk_fail(r, "station_names must be a list of names");
	if (sdk_schema_name(r, "schema_name")) r->next = schema_attach_next;
}

void web_schema_detach(struct sdk_request *r) { sdk_schema_detach(r); }

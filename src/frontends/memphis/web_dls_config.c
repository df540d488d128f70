/* SPDX-License-Identifier: Apache-2.0 */
/* The HTTP call that switches the dead letters of a station on and off. */
#include "memphis_internal.h"

/* A switch that the request lacks stays as it is. */
static void dls_config_change(struct sdk_request *r)
{
	const json_t *poison = js_json_get(r->body, "poison"), *violations = js_json_get(r->body, "schemaverse");
	json_t *changes = json_object(), *body = json_pack("{s:o}", "changes", changes);
	if (poison) config_set_metadata(changes, "thebes.dead_letters", json_is_true(poison) ? "on" : "off");
	if (violations) {
		config_set_metadata(changes, SDK_VIOLATIONS_KEY, json_is_true(violations) ? "on" : "off");
		json_field_set(body, "schema_mode", json_string(sdk_schema_mode(json_is_true(violations))));
	}
	sdk_operation(r, REQUEST_STATION_UPDATE, body, NULL);
}

static void dls_config_answer(struct sdk_request *r)
{
	sdk_json_append(&r->answer, json_pack("{s:O*,s:O*}", "poison", js_json_get(r->body, "poison"), "schemaverse",
					    js_json_get(r->body, "schemaverse")));
}

void web_dead_letters_configure(struct sdk_request *r)
{
	(void)sdk_flag(r, r->body, "poison", false);
	(void)sdk_flag(r, r->body, "schemaverse", false);
	if (!web_station_open(r, "STREAM.UPDATE")) return;
	dls_config_change(r);
	r->next = dls_config_answer;
}

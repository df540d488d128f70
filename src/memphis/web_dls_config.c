/* SPDX-License-Identifier: Apache-2.0 */
/* The HTTP call that switches the dead letters of a station on and off (spec memphis §7.2). */
#include "memphis_internal.h"

#include <stdio.h>

enum { CONFLICTS_MAX = 10 }; /* for each partition */

static sdk_item_step dls_config_read;

/* Begins again if another request has changed the partition since it was read. */
static void dls_config_written(struct sdk_request *r, unsigned partition, json_t *answer)
{
	char key[32];
	(void)snprintf(key, sizeof key, "conflicts.%u", partition);
	json_int_t conflicts = json_integer_value(json_object_get(r->notes, key)) + 1;
	if (!sdk_answer_is(answer, JS_CONFIG_CHANGED) || conflicts == CONFLICTS_MAX) {
		(void)sdk_answer_check(r, answer);
		return;
	}
	sdk_json_set(r->notes, key, json_integer(conflicts));
	dls_config_read(r, partition);
}

/* A switch that the request lacks stays as it is, and so does the mode `observe` of a schema. */
static void dls_config_write(struct sdk_request *r, unsigned partition, json_t *answer)
{
	if (!sdk_answer_check(r, answer)) return;
	json_t *config = json_object_get(answer, "config");
	sdk_json_set(config, JS_EXPECTED_CONFIG, json_deep_copy(config));
	if (!json_object_get(config, "metadata")) sdk_json_set(config, "metadata", json_object());
	json_t *metadata = json_object_get(config, "metadata");
	const json_t *poison = js_json_get(r->body, "poison"), *violations = js_json_get(r->body, "schemaverse");
	const char *mode = sdk_text(r, metadata, "thebes.schema_mode");
	bool is_checking = json_object_get(metadata, "thebes.schema") && strcmp(mode, "observe") != 0;
	if (poison) sdk_json_set(metadata, "thebes.dead_letters", json_string(json_is_true(poison) ? "on" : "off"));
	if (violations)
		sdk_json_set(metadata, SDK_VIOLATIONS_KEY, json_string(json_is_true(violations) ? "on" : "off"));
	if (violations && is_checking)
		sdk_json_set(metadata, "thebes.schema_mode", json_string(sdk_schema_mode(json_is_true(violations))));
	sdk_call(r, partition, json_incref(config), dls_config_written, "STREAM.UPDATE.%s$%u", buf_str(&r->station),
		partition);
}

static void dls_config_read(struct sdk_request *r, unsigned partition)
{
	sdk_call(r, partition, NULL, dls_config_write, "STREAM.INFO.%s$%u", buf_str(&r->station), partition);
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
	sdk_each(r, 1, r->partitions, dls_config_read);
	r->next = dls_config_answer;
}

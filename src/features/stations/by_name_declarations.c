/* SPDX-License-Identifier: Apache-2.0 */
/* Applications declare their stream and their consumer at each start, and know nothing of an operator's settings. So a
 * declaration never changes a station, and changes only those settings of a group that the program has named.
 *
 * An edit is different: its configuration was made from a reply, and is complete. */
#include "by_name.h"

#include <strings.h>

#include "thebes/consumer_pull.h"
#include "thebes/js_settings.h"
#include "thebes/station_by_name.h"

/* Clients send such values for the members that their program has not set. */
static bool value_is_empty(json_t *value)
{
	if (json_is_number(value)) return json_number_value(value) == 0;
	return !json_is_true(value) &&
	       json_string_length(value) + json_array_size(value) + json_object_size(value) == 0;
}

/* ---- the stream ---- */

static bool station_stores(const struct station_operation *op, struct slice subject)
{
	if (subject_is_station_name(subject, json_get_slice(op->request, "station"))) return true;
	for (unsigned part = 0; part < op->part_count && subject_is_valid(subject); part++) {
		json_t *subjects = json_get_field(op->parts[part].info, "config.subjects");
		for (size_t i = 0; i < json_array_size(subjects); i++)
			if (subject_is_subset(subject, json_slice(json_array_get(subjects, i)))) return true;
	}
	return false;
}

/* Returns the first member to which an edit gives another value, or NULL. */
static const char *stream_edit_find_change(json_t *body, json_t *config)
{
	const char *key;
	json_t *value;
	if (!json_object_get(js_json_get(body, "metadata"), BY_NAME_KEY)) return NULL;
	json_object_foreach(body, key, value)
	{
		json_t *present = js_json_get(config, key);
		if (json_is_object(value) || (value_is_empty(value) && value_is_empty(present))) continue;
		const bool is_off =
			slice_eq_str(json_slice(value), "none") || slice_eq_str(json_slice(value), "default");
		if (present ? !json_equal(value, present) : !is_off) return key;
	}
	return NULL;
}

static void stream_subjects_check(struct station_operation *op, json_t *subjects)
{
	const struct slice station = json_get_slice(op->request, "station");
	struct buf name = { 0 };
	station_name_external(&name, station, NULL);
	for (size_t i = 0; i < json_array_size(subjects); i++) {
		const struct slice subject = json_slice(json_array_get(subjects, i));
		if (station_stores(op, subject)) continue;
		const struct slice shown = subject.n <= 40 ? subject : SLICE("of the request");
		operation_fail(op, JS_BY_NAME,
			"%.60s is a station, and does not store the subject %.*s: declare the stream %.60s with "
			"only the subject %.60s",
			buf_str(&name), SLICE_FMT(shown), json_get_text(op->request, "station"), buf_str(&name));
	}
	buf_deinit(&name);
}

void by_name_stream_declaration_check(struct station_operation *op)
{
	json_t *body = json_object_get(op->request, "body"), *config = json_get_field(op->result, "answer.config");
	json_t *name = js_json_get(body, "name");
	const char *station = json_get_text(op->request, "station"), *changed = stream_edit_find_change(body, config);
	const bool adds_origin = (js_json_get(body, "mirror") && !json_get_field(config, "mirror")) ||
				 (json_array_size(js_json_get(body, "sources")) && !json_get_field(config, "sources"));
	if (!json_is_object(body))
		operation_fail(op, JS_INVALID_JSON, "%s", "the request has no configuration");
	else if (!value_is_empty(name) && !slice_eq_str(json_slice(name), station))
		operation_fail(op, JS_STREAM_NAME_MISMATCH, "%s", "");
	else if (changed || adds_origin)
		operation_fail(op, JS_BY_NAME,
			"%.80s is a station: change its %.40s with `thebes station set`, or for one partition use the "
			"stream %.80s",
			station, changed ? changed : "origins", op->parts[0].stream);
	else
		stream_subjects_check(op, js_json_get(body, "subjects"));
}

/* ---- a group ---- */

/* Some clients fill in the defaults of nats-server. A request that may only update has them on purpose. */
static bool member_is_named(const char *key, json_t *value, bool is_update)
{
	static const struct {
		const char *key;
		json_int_t value;
	} defaults[] = { { "ack_wait", (json_int_t)SECONDS(30) }, { "max_ack_pending", 1000 },
		{ "max_waiting", PULL_WAITING_DEFAULT } };
	const struct slice word = json_slice(value);
	if (value_is_empty(value) || strcasecmp(key, "mem_storage") == 0) return false;
	if (strcasecmp(key, "deliver_policy") == 0)
		return !slice_eq_str(word, "all") && !slice_eq_str(word, "undefined");
	if (strcasecmp(key, "replay_policy") == 0) return !slice_eq_str(word, "instant");
	if (strcasecmp(key, "priority_policy") == 0) return !slice_eq_str(word, "none");
	if (json_integer_value(value) < 0) return strcasecmp(key, "max_ack_pending") == 0;
	for (size_t i = 0; i < COUNT_OF(defaults) && !is_update; i++)
		if (strcasecmp(key, defaults[i].key) == 0) return json_integer_value(value) != defaults[i].value;
	return true;
}

/* `nats consumer edit` removes the reply's marker. Its library always sends pause_until, and fills in no limit. */
static bool config_is_edited_by_tool(json_t *config, json_t *present)
{
	return js_json_get(config, "pause_until") && js_json_get(config, "ack_wait") &&
	       json_equal(js_json_get(config, "max_waiting"), json_object_get(present, "max_waiting"));
}

static bool group_request_is_edit(json_t *body, json_t *present)
{
	json_t *config = js_json_get(body, "config"), *metadata = js_json_get(config, "metadata");
	const bool is_marked =
		json_object_get(metadata, JS_SETTINGS_MARKER) || json_object_get(metadata, "_nats.level");
	return is_marked || js_json_get(body, JS_EXPECTED_CONFIG) || config_is_edited_by_tool(config, present);
}

static bool config_names(json_t *declared, const char *key, bool is_update)
{
	json_t *value = js_json_get(declared, key);
	return value && member_is_named(key, value, is_update);
}

/* A kept setting must not override or contradict a named one. */
static void config_resolve_conflicts(json_t *config, json_t *declared, bool is_update)
{
	if (config_names(declared, "ack_wait", is_update) && !config_names(declared, "backoff", is_update))
		member_remove(config, "backoff");

	json_t *backoff = js_json_get(config, "backoff");
	const json_int_t deliveries = json_integer_value(js_json_get(config, "max_deliver"));
	if (deliveries <= 0 || config_names(declared, "max_deliver", is_update)) return;
	while (json_array_size(backoff) > (size_t)deliveries)
		(void)json_array_remove(backoff, json_array_size(backoff) - 1);
}

json_t *by_name_group_declaration_new(json_t *body, json_t *present)
{
	if (group_request_is_edit(body, present)) return json_incref(body);
	const bool is_update = slice_eq_str(json_slice(js_json_get(body, "action")), "update");
	json_t *request = json_copy(body), *config = json_deep_copy(present), *value;
	const char *key;
	member_remove(config, "inactive_threshold"); /* it would delete the group long after its program has changed */

	json_object_foreach(js_json_get(body, "config"), key, value)
	{
		if (!member_is_named(key, value, is_update)) continue;
		if (strcasecmp(key, "metadata") == 0 && json_object_update(js_json_get(config, key), value) == 0)
			continue;
		member_remove(config, key);
		json_field_set(config, key, json_deep_copy(value));
	}
	config_resolve_conflicts(config, js_json_get(body, "config"), is_update);

	member_remove(request, "config");
	json_field_set(request, "config", config);
	json_field_set(request, JS_EXPECTED_CONFIG, json_incref(present));
	return request;
}

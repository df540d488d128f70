/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps the settings in the metadata that a request does not mention. The marker is a list of keys, separated by spaces. */
#include "thebes/js_settings.h"

#include <stdlib.h>

#include "config/config_internal.h"
#include "thebes/js_json.h"
#include "thebes/json.h"
#include "thebes/nats_version.h"

static bool is_setting(const char *key)
{
	return slice_has_prefix(slice_of_str(key), SLICE("thebes.")) || strcmp(key, "memphis.partitions") == 0 ||
	       strcmp(key, "memphis.schemaverse_to_dls") == 0;
}

static json_t *metadata_load(const char *text)
{
	json_t *metadata = text ? json_loads(text, 0, NULL) : NULL;
	return metadata ? metadata : json_object();
}

char *js_settings_mark(const char *metadata, unsigned required_level)
{
	json_t *all = metadata_load(metadata), *value;
	struct buf keys = { 0 };
	const char *key;
	json_object_foreach(all, key, value) if (is_setting(key)) buf_printf(&keys, "%s%s", keys.n ? " " : "", key);
	(void)json_object_set_new(all, JS_SETTINGS_MARKER, json_string(keys.n ? buf_str(&keys) : NATS_VERSION));
	(void)json_object_set_new(all, "_nats.level", json_sprintf("%d", JS_API_LEVEL));
	(void)json_object_set_new(all, "_nats.req.level", json_sprintf("%u", required_level));
	char *text = json_dumps(all, JSON_COMPACT | JSON_SORT_KEYS);
	ASSERT(text != NULL);
	char *marked = mem_strdup(text);
	free(text);
	buf_deinit(&keys);
	json_decref(all);
	return marked;
}

static bool marker_lists(const json_t *marker, const char *key)
{
	struct slice rest = json_slice(marker);
	while (rest.n) {
		ptrdiff_t space = slice_find(rest, ' ');
		struct slice listed = space < 0 ? rest : slice_first(rest, (size_t)space);
		if (slice_eq_str(listed, key)) return true;
		rest = slice_from(rest, listed.n + 1);
	}
	return false;
}

/* The mode and the version belong to one schema: they are not passed on to another. */
static bool is_of_replaced_schema(const char *key, const json_t *requested, const json_t *current)
{
	const json_t *name = json_object_get(requested, "thebes.schema");
	return slice_has_prefix(slice_of_str(key), SLICE("thebes.schema_")) && name &&
	       !json_equal(name, json_object_get(current, "thebes.schema"));
}

void js_settings_keep(char **metadata, const char *current, struct slice request, const char *member)
{
	if (!*metadata && !current) return;
	json_t *root = js_json_load(request, &(struct js_error) { 0 });
	const json_t *config = member ? js_json_get(root, member) : root;
	const json_t *sent = js_json_get(config, "metadata"), *marker = json_object_get(sent, JS_SETTINGS_MARKER);
	bool is_complete = js_json_get(root, JS_EXPECTED_CONFIG) ||
			   (member && json_is_object(sent) && json_object_size(sent) == 0);
	json_t *before = metadata_load(is_complete ? NULL : current);
	json_t *requested = metadata_load(*metadata), *after = json_object(), *value;
	const char *key;
	json_object_foreach(requested, key, value)
	{
		bool is_removed = is_setting(key) && json_is_string(value) && json_string_length(value) == 0;
		if (!is_removed) (void)json_object_set(after, key, value);
	}
	json_object_foreach(before, key, value)
	{
		if (is_setting(key) && !json_object_get(requested, key) && !marker_lists(marker, key) &&
			!is_of_replaced_schema(key, requested, before))
			(void)json_object_set(after, key, value);
	}
	mem_free(*metadata);
	*metadata = js_metadata_text(after);
	json_t *used[] = { root, before, requested, after };
	for (size_t i = 0; i < COUNT_OF(used); i++) json_decref(used[i]);
}

bool js_settings_are_named(struct slice request, const char *key)
{
	json_t *root = js_json_load(request, &(struct js_error) { 0 });
	const json_t *sent = js_json_get(js_json_get(root, "config"), "metadata");
	const bool is_named = js_json_get(root, JS_EXPECTED_CONFIG) || json_object_get(sent, "_nats.level") ||
			      json_object_get(sent, key) ||
			      marker_lists(json_object_get(sent, JS_SETTINGS_MARKER), key);
	json_decref(root);
	return is_named;
}

void js_settings_changes_print(struct buf *b, const char *before, const char *after)
{
	json_t *old_values = metadata_load(before), *new_values = metadata_load(after), *value;
	struct buf text = { 0 };
	const char *key;
	json_object_foreach(old_values, key, value)
	{
		const json_t *next = json_object_get(new_values, key);
		if (!is_setting(key) || !json_is_string(value) || json_equal(value, next)) continue;
		buf_printf(&text, "%s%s was %.200s and is %.200s", text.n ? "; " : "", key, json_string_value(value),
			json_is_string(next) ? json_string_value(next) : "removed");
	}
	buf_append_clean(b, buf_slice(&text));
	buf_deinit(&text);
	json_decref(old_values);
	json_decref(new_values);
}

/* ---- streams ---- */

bool stream_config_keep_settings(
	struct stream_config *c, const struct stream_config *current, struct slice request, struct js_error *e)
{
	bool names_schema = c->stages.schema.name[0];
	js_settings_keep(&c->metadata, current ? current->metadata : NULL, request, NULL);
	/* The request's own keys are checked. A stored one may be older than its meaning, and then has no effect. */
	(void)config_stages_parse(c, &(struct js_error) { 0 });
	if (!names_schema && current && !current->stages.schema.name[0])
		c->stages.schema = (struct stream_schema) { 0 };
	return !c->metadata || strlen(c->metadata) <= METADATA_MAX_BYTES ||
	       js_error_set(e, JS_STREAM_CONFIG, "stream metadata exceeds maximum size of 128 KiB");
}

void stream_config_print_marked(struct buf *b, const struct stream_config *c)
{
	struct stream_config thawed = { 0 };
	c = stream_config_shown(c, &thawed);
	struct stream_config borrowed = *c;
	borrowed.metadata = js_settings_mark(c->metadata, stream_config_api_level(c));
	stream_config_print(b, &borrowed);
	mem_free(borrowed.metadata);
	stream_config_deinit(&thawed);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The settings of a consumer that only Thebes has. They are keys `thebes.*` of its metadata, with rows in
 * group_settings.def. */
#include "scheduling/scheduling.h"

#include "thebes/json.h"
#include "thebes/setting_table.h"

json_t *consumer_setting_new(const struct consumer_config *c, const char *key)
{
	const char *member = c->metadata ? setting_find(key)->metadata : NULL;
	if (!member || !strstr(c->metadata, member)) return NULL;
	json_t *metadata = json_loads(c->metadata, 0, NULL), *value = json_incref(json_object_get(metadata, member));
	json_decref(metadata);
	return value;
}

bool consumer_setting_is_set(const struct consumer_config *c, const char *key)
{
	json_t *value = consumer_setting_new(c, key);
	const bool is_set = json_string_length(value) > 0;
	json_decref(value);
	return is_set;
}

static bool is_key_of_setting(const char *key)
{
	for (const struct setting *row = group_settings; row->key; row++)
		if (row->metadata && strcmp(row->metadata, key) == 0) return true;
	return false;
}

bool consumer_settings_check_keys(const struct consumer_config *c, struct js_error *e)
{
	json_t *metadata = c->metadata ? json_loads(c->metadata, 0, NULL) : NULL, *value;
	const char *key;
	bool is_valid = true;
	json_object_foreach(metadata, key, value)
	{
		if (slice_has_prefix(slice_of_str(key), SLICE("thebes.")) && !is_key_of_setting(key))
			is_valid = js_error_set(e, JS_CONSUMER_CREATE,
				"metadata %.100s is not a setting of this server; keys that begin with thebes. are "
				"reserved",
				key);
	}
	json_decref(metadata);
	return is_valid;
}

bool consumer_settings_check_stream(const struct consumer_config *c, const struct stream *s, struct js_error *e)
{
	return !(stream_config(s)->stages.has_priorities || stream_catalogue_config(s)->stages.has_priorities) ||
	       consumer_config_allows_priorities(c, stream_config(s)->name, JS_CONSUMER_CREATE, e);
}

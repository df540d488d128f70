/* SPDX-License-Identifier: Apache-2.0 */
/* Errors of replies, and changes of configurations. */
#include "thebes/js_reply.h"

bool reply_is_error(json_t *reply, enum js_error_id id)
{
	return json_get_number(reply, "error.err_code") == js_error_code(id);
}

const char *config_metadata(json_t *config, const char *key)
{
	return json_string_value(json_object_get(json_object_get(config, "metadata"), key));
}

void config_set_metadata(json_t *config, const char *key, const char *value)
{
	if (value && !json_is_object(json_object_get(config, "metadata")))
		json_field_set(config, "metadata", json_object());
	if (value)
		json_field_set(json_object_get(config, "metadata"), key, json_string(value));
	else
		(void)json_object_del(json_object_get(config, "metadata"), key);
}

/* Its depth is bounded by that of the parser. */
void config_patch(json_t *config, json_t *patch) /* NOLINT(misc-no-recursion) */
{
	const char *key;
	json_t *value;
	json_object_foreach(patch, key, value)
	{
		if (json_is_null(value)) {
			(void)json_object_del(config, key);
		} else if (!json_is_object(value)) {
			json_field_set(config, key, json_deep_copy(value));
		} else {
			bool is_new = !json_is_object(json_object_get(config, key));
			if (is_new) json_field_set(config, key, json_object());
			config_patch(json_object_get(config, key), value);
			if (is_new && json_object_size(json_object_get(config, key)) == 0)
				(void)json_object_del(config, key);
		}
	}
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Applies a partial change to the fields of an alert, for `thebes alert set` and its route. A put keeps the secrets that it
 * leaves out, and removes those that are null. */
#include "definition.h"

#include "thebes/alert.h"
#include "thebes/object_secrets.h"

static bool status_has_secret(json_t *status, const char *key)
{
	json_auto_t *secrets = json_array();
	(void)json_array_extend(secrets, json_object_get(status, "secrets"));
	(void)json_array_extend(secrets, json_object_get(status, MISSING_SECRETS_KEY));
	for (size_t i = 0; i < json_array_size(secrets); i++)
		if (slice_eq_str(slice_of_str(json_string_value(json_array_get(secrets, i))), key)) return true;
	return false;
}

static void fields_remove(json_t *fields, json_t *status, const char *key)
{
	if (status_has_secret(status, key))
		json_field_set(fields, key, json_null());
	else
		(void)json_object_del(fields, key);
}

static void fields_remove_target(json_t *fields, json_t *status)
{
	json_t *secrets = json_object_get(status, "secrets"), *value;
	const char *key;
	json_object_foreach(json_object_get(status, "fields"), key, value)
	{
		if (alert_field_is_of_target(key)) fields_remove(fields, status, key);
	}
	for (size_t i = 0; i < json_array_size(secrets); i++)
		if ((key = json_string_value(json_array_get(secrets, i))) != NULL)
			json_field_set(fields, key, json_null());
}

json_t *alert_fields_patch(json_t *status, json_t *changes)
{
	json_t *fields = json_object(), *value;
	const char *key;
	(void)json_object_update(fields, json_object_get(status, "fields"));
	if (json_object_get(changes, "target") && !json_field_is(changes, "target", json_get_text(fields, "target")))
		fields_remove_target(fields, status);
	json_object_foreach(changes, key, value)
	{
		if (json_is_null(value) || (json_is_string(value) && json_string_length(value) == 0))
			fields_remove(fields, status, key);
		else
			json_field_set(fields, key, json_incref(value));
	}
	if (!json_object_get(changes, "password") &&
		(json_get_field(fields, "token_url") || !json_get_field(fields, "login")))
		fields_remove(fields, status, "password");
	return fields;
}

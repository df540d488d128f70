/* SPDX-License-Identifier: Apache-2.0 */
/* Creates the schemas, users and objects of a backup with the ordinary requests. Nothing that exists is changed. */
#include "backup.h"

#include "thebes/connector.h"
#include "thebes/flow.h"
#include "thebes/flow_dialect.h"
#include "thebes/object_secrets.h"
#include "thebes/station_inbox.h"

static enum outcome outcome_differs(struct transfer *t)
{
	(void)transfer_fail(t, "the server has another one of this name, which stays as it is");
	return OUTCOME_FAILED;
}

/* ---- schemas ---- */

static bool schema_change(struct transfer *t, const char *verb, const char *token, json_t *body)
{
	json_t *answer = transfer_request(t, body, "SCHEMA.%s.%s", verb, token);
	bool is_done = answer != NULL;
	json_decref(answer);
	return is_done;
}

/* Compares the first `count` versions. */
static enum outcome schema_compare(struct transfer *t, const char *token, json_t *versions, size_t count)
{
	for (size_t i = 0; i < count; i++) {
		json_t *info =
			transfer_request(t, json_pack("{s:I}", "version", (json_int_t)i + 1), "SCHEMA.INFO.%s", token);
		if (!info) return OUTCOME_FAILED;
		bool is_equal = json_field_is(info, "content", json_get_text(json_array_get(versions, i), "content"));
		json_decref(info);
		if (!is_equal) return outcome_differs(t);
	}
	return OUTCOME_PRESENT;
}

/* A schema that stations use, or that lacked no version, keeps its active one. */
static enum outcome schema_complete(struct transfer *t, const char *token, json_t *schema, json_t *present)
{
	json_t *versions = json_object_get(schema, "versions");
	size_t count = json_array_size(versions),
	       had = size_min((size_t)json_get_number(present, "latest_version"), count);
	long long active = json_get_number(schema, "active_version");
	enum outcome outcome = schema_compare(t, token, versions, had);
	for (size_t i = had; outcome != OUTCOME_FAILED && i < count; i++) {
		json_t *version = json_array_get(versions, i);
		json_t *body = json_pack("{s:s,s:s,s:s,s:b}", "schema_type", json_get_text(schema, "schema_type"),
			"content", json_get_text(version, "content"), "message", json_get_text(version, "message"),
			"skip_compatibility", true);
		outcome = schema_change(t, "ADD", token, body) ? OUTCOME_RESTORED : OUTCOME_FAILED;
	}
	long long active_now = present ? json_get_number(present, "active_version") : 1;
	if (outcome == OUTCOME_FAILED || active == active_now) return outcome;
	if (outcome == OUTCOME_PRESENT || json_get_number(present, "stream_count") > 0 || active_now > 1) {
		const char *name = json_get_text(schema, "name");
		cli_warn(t->options,
			"schema %s keeps its active version %lld; `thebes schema activate %s %lld` activates the saved "
			"one",
			name, active_now, name, active);
		return outcome;
	}
	return schema_change(t, "ACTIVATE", token, json_pack("{s:I}", "version", active)) ? OUTCOME_RESTORED
											  : OUTCOME_FAILED;
}

enum outcome schema_restore(struct transfer *t, json_t *schema)
{
	struct buf token = { 0 };
	station_name_internal(&token, slice_of_str(json_get_text(schema, "name")), 0);
	json_t *present = transfer_request(t, NULL, "SCHEMA.INFO.%s", buf_str(&token));
	enum outcome outcome = present || transfer_has_failed_with(t, JS_SCHEMA_NOT_FOUND)
				       ? schema_complete(t, buf_str(&token), schema, present)
				       : OUTCOME_FAILED;
	json_decref(present);
	buf_deinit(&token);
	return outcome;
}

/* ---- users ---- */

/* The list comes first: a server without stored users would publish the hash as an ordinary message. */
enum outcome user_restore(struct transfer *t, json_t *user)
{
	static const char *const keys[] = { "name", "id", "account", "user_type", "password_hash", "read_stations",
		"write_stations", "manage_stations", "deny_read_stations", "deny_write_stations", "view_stations",
		"view_payloads", "subscribe" };
	json_t *list = transfer_request(t,
		json_pack("{s:i,s:O*}", "offset", INT32_MAX, "account", json_object_get(user, "account")), "USER.LIST");
	if (!list) return OUTCOME_FAILED;
	json_decref(list);
	json_t *body = json_object();
	for (size_t i = 0; i < COUNT_OF(keys); i++)
		if (json_object_get(user, keys[i]))
			(void)json_object_set(body, keys[i], json_object_get(user, keys[i]));
	json_t *answer = transfer_request(t, body, "USER.ADD");
	if (!answer && transfer_has_failed_with(t, JS_USER_REMOVED)) return OUTCOME_SKIPPED;
	if (!answer) return transfer_has_failed_with(t, JS_USER_EXISTS) ? OUTCOME_PRESENT : OUTCOME_FAILED;
	json_decref(answer);
	return OUTCOME_RESTORED;
}

/* ---- objects ---- */

static bool object_create(struct transfer *t, json_t *object, json_t *fields, json_t *sealed_secrets)
{
	const char *owner = json_get_text(object, *json_get_text(object, "principal") ? "principal" : "changed_by");
	json_t *body = json_pack("{s:O,s:i,s:O*,s:s*}", "fields", fields, "expected_revision", 0, "sealed_secrets",
		sealed_secrets, "restored_owner", *owner ? owner : NULL);
	const char *kind = json_get_text(object, "kind"), *name = json_get_text(object, "name");
	json_t *answer = transfer_request(t, json_incref(body), "THEBES.OBJECT.PUT.%s.%s", kind, name);
	const bool closes_global = !answer && transfer_has_failed_with(t, JS_STATION_LOSS);
	if (closes_global && option_is_given(t->options, "yes")) {
		json_field_set(body, "accept_loss", json_true());
		answer = transfer_request(t, json_incref(body), "THEBES.OBJECT.PUT.%s.%s", kind, name);
	} else if (closes_global) {
		(void)transfer_fail(t, "it would lock clients without credentials out of the account $G: set "
				       "`no_auth_user`, or give -y");
	}
	json_decref(body);
	bool is_created = answer != NULL;
	json_decref(answer);
	return is_created;
}

/* Returns the fields with a mark for each secret that the saved object had, or was waiting for. */
static json_t *saved_fields_marked_new(json_t *object)
{
	static const char *const lists[] = { "secrets", MISSING_SECRETS_KEY };
	json_t *fields = json_copy(json_object_get(object, "fields"));
	for (size_t k = 0; k < COUNT_OF(lists); k++) {
		const json_t *names = json_object_get(object, lists[k]);
		for (size_t i = 0; i < json_array_size(names); i++)
			(void)json_object_set_new(
				fields, json_string_value(json_array_get(names, i)), missing_secret_new());
	}
	return fields;
}

static bool put_was_invalid(const struct transfer *t)
{
	return transfer_has_failed_with(t, JS_OBJECT_INVALID) || transfer_has_failed_with(t, JS_CONNECTOR_INVALID);
}

static enum outcome object_add(struct transfer *t, json_t *object, json_t *fields, bool *lacks_secrets)
{
	json_t *sealed = json_object_get(object, "sealed_secrets");
	if (sealed && object_create(t, object, fields, sealed)) return OUTCOME_RESTORED;
	if (sealed && !transfer_has_failed_with(t, JS_OBJECT_SEALED)) return OUTCOME_FAILED;

	json_auto_t *marked = saved_fields_marked_new(object);
	if (object_create(t, object, marked, NULL)) return OUTCOME_RESTORED;
	if (json_equal(marked, fields) || !(put_was_invalid(t) || transfer_has_failed_with(t, JS_FORMAT_LEVEL)))
		return OUTCOME_FAILED;

	/* Until level 11, a server stores no marks. */
	*lacks_secrets = true;
	if (object_create(t, object, fields, NULL)) return OUTCOME_RESTORED;
	return put_was_invalid(t) ? OUTCOME_NEEDS_SECRETS : OUTCOME_FAILED;
}

/* Gives the saved secrets to an object that an earlier run has restored without them, if the server has their key now.
 * Only an object with the saved fields, and without any secret, is changed. */
static bool object_complete(struct transfer *t, json_t *object, json_t *present)
{
	json_t *sealed = json_object_get(object, "sealed_secrets");
	if (!sealed || !json_object_get(present, MISSING_SECRETS_KEY)) return false;
	if (json_array_size(json_object_get(present, "secrets"))) return false;

	json_auto_t *saved = json_copy(json_object_get(object, "fields"));
	(void)json_object_del(saved, "key_rounds"); /* a tier has that only with its key */
	if (json_field_is(object, "kind", CONNECTOR_KIND)) connector_fields_redact(saved);
	if (!json_equal(saved, json_object_get(present, "fields"))) return false;

	json_auto_t *answer = transfer_request(t,
		json_pack("{s:O,s:I,s:O}", "fields", json_object_get(object, "fields"), "expected_revision",
			json_get_number(present, "revision"), "sealed_secrets", sealed),
		"THEBES.OBJECT.PUT.%s.%s", json_get_text(object, "kind"), json_get_text(object, "name"));
	return answer != nullptr;
}

/* Returns the first revision that the flow had, as its inbox records it; 0 if it has no inbox. */
static uint64_t flow_first_revision(json_t *flow, json_t *streams)
{
	for (size_t i = 0; i < json_array_size(streams); i++) {
		json_t *stream = json_array_get(streams, i);
		const struct slice name = slice_of_str(json_get_text(stream, "name"));
		const struct slice description = slice_of_str(json_get_text(stream, "config.description"));
		uint64_t revision;
		if (stream_name_is_of_inbox(name) &&
			slice_eq_str(slice_from(name, strlen(INBOX_NAME_PREFIX)), json_get_text(flow, "name")) &&
			slice_has_prefix(description, SLICE(INBOX_DESCRIPTION)) &&
			slice_to_u64(slice_from(description, strlen(INBOX_DESCRIPTION)), &revision) == OK)
			return revision;
	}
	return 0;
}

/* A flow from before format level 6 has named its slots after its first revision, which a restore changes. */
static bool flow_create_with_old_names(struct transfer *t, json_t *flow, json_t *fields, uint64_t first_revision)
{
	json_field_set(fields, FLOW_NAMING_KEY, json_pack("{s:I}", "old_seed", (json_int_t)first_revision));
	bool is_created = object_create(t, flow, fields, NULL);
	(void)json_object_del(fields, FLOW_NAMING_KEY);
	return is_created;
}

/* A flow comes back paused, because a trial restore must not write to the systems of production. */
enum outcome object_restore(struct transfer *t, json_t *object, json_t *streams, bool *lacks_secrets)
{
	json_t *present = transfer_request(
		t, NULL, "THEBES.OBJECT.GET.%s.%s", json_get_text(object, "kind"), json_get_text(object, "name"));
	json_t *fields = json_object_get(object, "fields"), *present_fields = json_object_get(present, "fields");
	const bool is_flow = json_field_is(object, "kind", FLOW_KIND);
	if (is_flow) {
		json_field_set(fields, "paused", json_true());
		if (present_fields) json_field_set(present_fields, "paused", json_true());
	}
	if (!present && !transfer_has_failed_with(t, JS_OBJECT_NOT_FOUND)) return OUTCOME_FAILED;
	if (!present) {
		const bool lacks_naming = is_flow && !json_object_get(fields, FLOW_NAMING_KEY);
		const uint64_t revision = lacks_naming ? flow_first_revision(object, streams) : 0;
		if (!revision) return object_add(t, object, fields, lacks_secrets);
		return flow_create_with_old_names(t, object, fields, revision) ? OUTCOME_RESTORED : OUTCOME_FAILED;
	}
	if (object_complete(t, object, present)) {
		json_decref(present);
		return OUTCOME_RESTORED;
	}
	if (json_field_is(object, "kind", "tier")) { /* the server sets it with the key */
		(void)json_object_del(fields, "key_rounds");
		(void)json_object_del(present_fields, "key_rounds");
	}
	if (is_flow) { /* the server has added it, or has chosen another */
		(void)json_object_del(fields, FLOW_NAMING_KEY);
		(void)json_object_del(present_fields, FLOW_NAMING_KEY);
		(void)json_object_del(fields, FLOW_CHECKED_KEY);
		(void)json_object_del(present_fields, FLOW_CHECKED_KEY);
	}
	if (json_field_is(object, "kind", CONNECTOR_KIND)) { /* either side may have the whole URL */
		connector_fields_redact(fields);
		connector_fields_redact(present_fields);
	}
	bool is_equal = json_equal(fields, present_fields);
	json_decref(present);
	if (is_equal) return OUTCOME_PRESENT;
	if (!json_field_is(object, "kind", "tier")) return outcome_differs(t);
	/* That is how a restore is given another bucket. */
	cli_warn(t->options, "tier %s differs from the saved one and stays as it is: the restored stations use it",
		json_get_text(object, "name"));
	return OUTCOME_PRESENT;
}

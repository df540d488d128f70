/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes alert add`, `set`, `ls`, `test` and `rm`. The server checks the settings. */
#include "forward.h"
#include "owners.h"

#include <openssl/rand.h>

#include "thebes/alert.h"
#include "thebes/base/command_words.h"
#include "thebes/json.h"
#include "thebes/webhook.h"

enum { OBJECT_ERROR_FIRST = 15400, OBJECT_ERROR_LAST = 15406 };

const struct noun alert_noun = {
	.words = "an alert",
	.refusals = { { JS_OBJECT_NOT_FOUND, "there is no alert {name}: `thebes alert ls` lists them" } },
};

/* ---- the fields ---- */

json_t *signing_key_new(void)
{
	uint8_t random[WEBHOOK_KEY_BYTES];
	struct buf text = { 0 };
	bool is_random = RAND_bytes(random, sizeof random) == 1;
	ASSERT(is_random);
	webhook_key_encode(&text, random);
	json_t *key = json_string(buf_str(&text));
	buf_deinit(&text);
	return key;
}

/* Returns the name of the last target that is given, or NULL. */
static const char *alert_target(const struct options *o, const char **value, int *count)
{
	static const char *const targets[] = { "slack", "webhook", "email", "teams", "pagerduty" };
	const char *name = NULL;
	for (size_t i = 0; i < COUNT_OF(targets); i++) {
		if (!*option_text(o, targets[i])) continue;
		name = targets[i];
		*value = option_text(o, name);
		++*count;
	}
	return name;
}

static int alert_target_count(const struct options *o)
{
	const char *value;
	int count = 0;
	(void)alert_target(o, &value, &count);
	return count;
}

/* Sets the target, if one is given, and its secret. `kept` has the fields that stay, or is NULL. Returns the exit code. */
static int fields_set_target(json_t *fields, const struct options *o, json_t *kept)
{
	const char *value = "", *key = *option_text(o, "pagerduty") ? "routing_key" : "url";
	const char *target = alert_target(o, &value, &(int) { 0 });
	if (target) json_field_set(fields, "target", json_string(target));
	if (target && !*option_text(o, "email")) {
		if (*value == '@' && field_read_file(o, fields, key, value + 1, true) != EXIT_DONE) return EXIT_FAILED;
		if (*value != '@' && json_object_set_new(fields, key, json_string(value)) != 0)
			return cli_usage_error(o, "--%s is not UTF-8", target);
	}

	const bool is_email = json_field_is(target ? fields : kept, "target", "email");
	const bool has_oauth = *json_get_text(option_is_given(o, "token-url") ? fields : kept, "token_url");
	const char *secret = !is_email ? "signing_key" : has_oauth ? "client_secret" : "password";
	if (*option_text(o, "secret-file"))
		return field_read_file(o, fields, secret, option_text(o, "secret-file"), true);
	if (*option_text(o, "webhook")) json_field_set(fields, "signing_key", signing_key_new());
	return EXIT_DONE;
}

/* A new target keeps no secret of the former one. */
static void fields_drop_secrets(json_t *fields, json_t *names)
{
	for (size_t i = 0; i < json_array_size(names); i++)
		if (json_is_string(json_array_get(names, i)))
			json_field_set(fields, json_string_value(json_array_get(names, i)), json_null());
}

/* An empty --station or --group stays, so that the server refuses it. */
static void fields_drop_empty(json_t *fields)
{
	static const char *const keys[] = { "run_as", "smtp", "from", "login", "token_url", "client_id", "scope",
		"events_url" };
	for (size_t i = 0; i < COUNT_OF(keys); i++)
		if (!*json_get_text(fields, keys[i])) (void)json_object_del(fields, keys[i]);
}

/* The server keeps the secrets while these fields stay the same. */
static void fields_keep_target(json_t *fields, json_t *old)
{
	static const char *const keys[] = { "target", "smtp", "from", "to", "login", "token_url", "client_id", "scope",
		"events_url" };
	for (size_t i = 0; i < COUNT_OF(keys); i++)
		if (json_object_get(old, keys[i]))
			json_field_set(fields, keys[i], json_incref(json_object_get(old, keys[i])));
}

/* Returns NULL if the options fit together. */
static const char *alert_options_problem(const struct options *o)
{
	const bool has_email = *option_text(o, "email"), has_smtp = *option_text(o, "smtp");
	const bool has_from = *option_text(o, "from"), has_login = *option_text(o, "login");
	const bool has_token_url = *option_text(o, "token-url"), has_client_id = *option_text(o, "client-id");
	const bool has_secret = *option_text(o, "secret-file");
	const bool has_refresh_token = *option_text(o, "refresh-token-file");
	const int target_count = alert_target_count(o);

	if (!*option_text(o, "on"))
		return "give --on with the triggers, such as --on lag,dead-letters: see `thebes help alert add`";
	if (target_count > 1 || (target_count == 0 && !option_flag(o, "replace")))
		return "give one of --slack, --webhook and --email, or --teams or --pagerduty";
	if (has_email && (!has_smtp || !has_from)) return "--email needs --smtp and --from";
	if (!has_email && (has_smtp || has_from || has_login)) return "--smtp, --from and --login belong to --email";
	if (*option_text(o, "events-url") && !*option_text(o, "pagerduty"))
		return "--events-url belongs to --pagerduty";
	if (!has_token_url && (has_client_id || *option_text(o, "scope") || has_refresh_token))
		return "--client-id, --scope and --refresh-token-file belong to --token-url";
	if (has_token_url && (!has_login || !has_client_id || !(has_secret || has_refresh_token)))
		return "--token-url needs --login, --client-id, and --secret-file or --refresh-token-file";
	if (has_login && !has_secret && !has_token_url) return "--login needs --secret-file with the password";
	if (has_secret && !*option_text(o, "webhook") && !has_login)
		return "--secret-file belongs to --webhook or --login";
	return NULL;
}

/* ---- add and set ---- */

/* Returns a page of alerts, or NULL after an error message. */
json_t *alerts_request(struct nats_conn *conn, const struct options *o, const char *subject, json_t *body)
{
	struct api_failure f;
	json_t *reply = api_try(conn, o, body, &f, "%s", subject);
	if (json_is_array(json_object_get(reply, "objects"))) return reply;
	json_decref(reply);
	if (f.code == API_DENIED || f.code == API_UNAVAILABLE || f.code == API_NO_REPLY ||
		(f.code >= OBJECT_ERROR_FIRST && f.code <= OBJECT_ERROR_LAST))
		(void)cli_fail(o, "%s", f.text);
	else
		(void)cli_fail(o, "this server has no alerts: %s", f.code ? f.text : "invalid reply");
	return NULL;
}

/* Returns the status of the alert, JSON's null if there is none, or NULL after an error message. A server without alerts
 * would pass a request with secrets to its subscribers and streams, so this goes first. */
static json_t *alert_find(struct nats_conn *conn, const struct options *o)
{
	json_t *reply = alerts_request(conn, o, "THEBES.OBJECT.STATUS.alert", json_pack("{s:s}", "name", o->args[0]));
	json_t *status = json_incref(json_array_get(json_object_get(reply, "objects"), 0));
	if (reply && !status) status = json_null();
	json_decref(reply);
	return status;
}

static int alert_show_added(struct nats_conn *conn, const struct options *o, json_t *fields, bool is_new)
{
	const char *name = o->args[0],
		   *key = *option_text(o, "secret-file") ? "" : json_get_text(fields, "signing_key");
	if (o->json) {
		json_t *result =
			json_pack("{s:s,s:b,s:s*}", "name", name, "created", is_new, "signing_key", *key ? key : NULL);
		(void)output_json(result);
		json_decref(result);
	} else {
		output_line("%s alert %s; try it with: thebes alert test %s%s",
			is_new                          ? "added"
			: option_is_given(o, "replace") ? "replaced"
							: "changed",
			name, options_end_str(name), name);
		if (*key) output_line("its requests are signed with this key, which is not shown again: %s", key);
	}
	json_t *reply = api_try(
		conn, o, json_pack("{s:s}", "name", name), &(struct api_failure) { 0 }, "THEBES.OBJECT.STATUS.alert");
	const char *problem = json_get_text(json_array_get(json_object_get(reply, "objects"), 0), "trouble");
	if (*problem) cli_warn(o, "%s", problem);
	owner_warn_of_expiry(o, "alert", json_array_get(json_object_get(reply, "objects"), 0));
	json_decref(reply);
	return EXIT_DONE;
}

static int alert_send(struct nats_conn *conn, const struct options *o, json_t *fields, json_t *old)
{
	struct api_failure f;
	json_t *body = json_pack("{s:O,s:I}", "fields", fields, "expected_revision", json_get_number(old, "revision"));
	json_t *reply = api_try(conn, o, body, &f, "THEBES.OBJECT.PUT.alert.%s", o->args[0]);
	int code = reply ? alert_show_added(conn, o, fields, json_is_null(old))
			 : noun_fail(&alert_noun, o, o->args[0], &f);
	json_decref(reply);
	return code;
}

static int alert_put(struct nats_conn *conn, const struct options *o, json_t *old)
{
	json_auto_t *fields = json_object();
	const bool has_target = alert_target_count(o) > 0;
	json_t *events_url = json_get_field(old, "fields.events_url"); /* a new key stays in its region */
	if (has_target) fields_drop_secrets(fields, json_object_get(old, "secrets"));
	(void)json_object_set(fields, "run_as", json_get_field(old, "fields.run_as"));
	int code = options_fill_body(o, fields);
	if (code != EXIT_DONE) return code;

	fields_drop_empty(fields);
	if (*option_text(o, "pagerduty") && !*option_text(o, "events-url"))
		(void)json_object_set(fields, "events_url", events_url);
	if (has_target)
		code = fields_set_target(fields, o, NULL);
	else
		fields_keep_target(fields, json_object_get(old, "fields"));
	return code == EXIT_DONE ? alert_send(conn, o, fields, old) : code;
}

int cli_alert_add(struct nats_conn *conn, const struct options *o)
{
	const char *problem = alert_options_problem(o);
	if (problem) return cli_usage_error(o, "%s", problem);
	if (!noun_check_name(&alert_noun, o, o->args[0])) return EXIT_USAGE;
	json_t *old = alert_find(conn, o);
	int code = EXIT_FAILED;
	if (json_is_object(old) && !option_flag(o, "replace"))
		(void)cli_fail(o, "alert %s exists: --replace changes it", o->args[0]);
	else if (json_is_null(old) && alert_target_count(o) == 0)
		(void)cli_fail(o, "there is no alert %s whose target could be kept", o->args[0]);
	else if (old)
		code = alert_put(conn, o, old);
	json_decref(old);
	return code;
}

static int alert_change(struct nats_conn *conn, const struct options *o, json_t *old)
{
	json_auto_t *changes = json_object();
	int code = options_fill_body(o, changes);
	if (code == EXIT_DONE) code = fields_set_target(changes, o, json_object_get(old, "fields"));
	if (code != EXIT_DONE) return code;
	if (json_object_size(changes) == 0) return cli_usage_error(o, "give a setting to change, such as --lag 5000");

	json_auto_t *fields = alert_fields_patch(old, changes);
	return alert_send(conn, o, fields, old);
}

int cli_alert_set(struct nats_conn *conn, const struct options *o)
{
	if (alert_target_count(o) > 1) return cli_usage_error(o, "an alert has only one target");
	if (!noun_check_name(&alert_noun, o, o->args[0])) return EXIT_USAGE;
	json_t *old = alert_find(conn, o);
	if (json_is_null(old)) return cli_fail(o, "there is no alert %s: `thebes alert ls` lists them", o->args[0]);
	int code = old ? alert_change(conn, o, old) : EXIT_FAILED;
	json_decref(old);
	return code;
}

/* ---- ls ---- */

static void condition_add_note(struct table *table, json_t *condition)
{
	table_add_note(table, "  since %s: %s (as of %s)", json_get_text(condition, "since"),
		json_get_text(condition, "text"),
		json_get_text(condition, json_get_field(condition, "checked") ? "checked" : "since"));
}

void alert_add_row(struct table *table, const struct options *o, json_t *status)
{
	static const struct column columns[] = { { "ALERT", -20, 0 }, { "STATE", -7, 0 }, { "SENT", 6, 0 },
		{ "TARGET", -32, COLUMN_SPACED }, { "TRIGGERS", 0, COLUMN_PROSE } };
	if (!status) {
		table_add_columns(table, columns, COUNT_OF(columns));
		return;
	}

	json_t *triggers = json_get_field(status, "fields.triggers"),
	       *conditions = json_object_get(status, "conditions");
	const char *station = json_get_text(status, "fields.station"), *group = json_get_text(status, "fields.group");
	struct buf target = { 0 }, watched = { 0 };
	buf_append_str(&target, json_get_text(status, "fields.target"));
	if (json_get_field(status, "host"))
		buf_printf(&target, " %s:%lld", json_get_text(status, "host"), json_get_number(status, "port"));
	for (size_t i = 0; i < json_array_size(triggers); i++)
		buf_printf(&watched, "%s%.*s", i ? "," : "",
			SLICE_FMT(slice_of_str(json_string_value(json_array_get(triggers, i)))));
	if (*group) buf_printf(&watched, " of group %s", group);
	if (*station) buf_printf(&watched, " of %s", station);

	table_add_text(table, json_get_text(status, "name"));
	table_add_text(table, json_get_text(status, "state"));
	table_add_number(table, json_get_number(status, "sent"));
	table_add_buf(table, &target);
	table_add_buf(table, &watched);
	table_end_row(table, "");

	for (size_t i = 0; i < json_array_size(conditions); i++)
		condition_add_note(table, json_array_get(conditions, i));
	if (json_get_field(status, "fields.run_as"))
		table_add_note(table, "  runs as %s", json_get_text(status, "fields.run_as"));
	owner_warn_of_expiry(o, "alert", status);
	if (json_get_field(status, "trouble")) table_add_note(table, "  trouble: %s", json_get_text(status, "trouble"));
	if (json_get_field(status, "trouble") && json_get_number(status, "waiting"))
		table_add_note(table, "  changes that wait to be sent: %lld", json_get_number(status, "waiting"));
}

/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes connector add`, `set`, `ls`, `info`, `test` and `rm`. Files are read here; the server gets their text, and checks it. */
#include "forward.h"

#include "thebes/base/command_words.h"
#include "thebes/connector.h"
#include "thebes/json.h"

#define TEST_WAIT_NS SECONDS(30) /* of the server for the other system */

const struct noun connector_noun = {
	.words = "a connector",
	.refusals = { { JS_OBJECT_NOT_FOUND, "there is no connector {name}" },
		{ JS_OBJECT_REVISION,
			"connector {name} exists, or was just changed: `thebes connector set` changes it" } },
};

/* The server refuses false, which stands for a text that is not UTF-8. */
static json_t *connector_text_new(struct slice text)
{
	json_t *value = json_text_new(text);
	return value ? value : json_false();
}

/* ---- the fields ---- */

/* Moves a password from the URL to the secret. */
static void fields_set_url(json_t *fields, const struct options *o, const char *url)
{
	struct buf rest = { 0 }, password = { 0 };
	bool has_password = connector_url_split(&rest, &password, url);
	json_field_set(fields, "url", connector_text_new(has_password ? buf_slice(&rest) : slice_of_str(url)));
	if (has_password) {
		json_field_set(fields, "secret", connector_text_new(buf_slice(&password)));
		cli_warn(o, "the password is moved from the URL to the secret; --secret-file also hides it from other "
			    "users of this machine");
	}
	buf_deinit(&rest);
	buf_deinit(&password);
}

static bool fields_set_options(json_t *fields, const struct options *o)
{
	const struct texts *given = option_list(o, "option");
	if (given->count && !json_object_get(fields, "options")) json_field_set(fields, "options", json_object());
	json_t *options = json_object_get(fields, "options");
	for (unsigned i = 0; i < given->count; i++) {
		const char *text = given->at[i], *equals = strchr(text, '=');
		if (equals && !equals[1])
			(void)json_object_deln(options, text, (size_t)(equals - text));
		else if (!equals ||
			 json_object_setn_new(options, text, (size_t)(equals - text), json_string(equals + 1)) != 0)
			return false;
	}
	return true;
}

/* A name replaces the same one in another case. */
static bool fields_set_headers(json_t *fields, const struct options *o)
{
	const struct texts *given = option_list(o, "header");
	if (!json_object_get(fields, "headers")) json_field_set(fields, "headers", json_object());
	json_t *headers = json_object_get(fields, "headers"), *old;
	for (unsigned i = 0; i < given->count; i++) {
		const char *text = given->at[i], *colon = strchr(text, ':'), *key;
		void *next;
		if (!colon) return false;
		const struct slice name = slice_of(text, (size_t)(colon - text));
		const char *value = colon + 1 + strspn(colon + 1, " ");
		json_object_foreach_safe(headers, next, key, old) if (slice_eq_nocase(slice_of_str(key), name))(void)
			json_object_del(headers, key);
		if (*value && json_object_setn_new(headers, text, name.n, json_string(value)) != 0) return false;
	}
	if (json_object_size(headers) == 0) (void)json_object_del(fields, "headers");
	return true;
}

/* Returns the exit code. */
static int fields_take_options(json_t *fields, const struct options *o)
{
	if (!fields_set_options(fields, o)) return cli_usage_error(o, "--option must be NAME=VALUE");
	if (!fields_set_headers(fields, o)) return cli_usage_error(o, "--header must be NAME:VALUE");
	if (o->arg_count > 1) fields_set_url(fields, o, o->args[1]);
	return options_fill_body(o, fields);
}

/* Gives a webhook with a new URL and without a secret a signing key. Returns it, or NULL. */
static const char *fields_make_signing_key(json_t *fields, json_t *old)
{
	const char *url = json_get_text(fields, "url");
	if (!connector_url_is_secret(url) || json_is_string(json_object_get(fields, "secret")) ||
		connector_urls_are_equal(json_get_text(old, "fields.url"), url))
		return NULL;
	json_field_set(fields, "secret", signing_key_new());
	return json_get_text(fields, "secret");
}

/* ---- add and set ---- */

static void warn_of_cleared_secrets(const struct options *o, json_t *fields, json_t *old)
{
	json_t *secrets = json_object_get(old, "secrets");
	if (connector_urls_are_equal(json_get_text(old, "fields.url"), json_get_text(fields, "url"))) return;
	for (size_t i = 0; i < json_array_size(secrets); i++) {
		const char *key = json_string_value(json_array_get(secrets, i));
		if (!json_object_get(fields, key))
			cli_warn(o, "the new URL has cleared the %s: give it again with --%s-file", key,
				strcmp(key, "tls_key") == 0          ? "tls-key"
				: strcmp(key, "secret_headers") == 0 ? "secret-headers"
								     : key);
	}
}

/* `old` is NULL for a new connector. */
static int connector_put(struct nats_conn *conn, const struct options *o, json_t *old)
{
	const char *name = o->args[0];
	json_t *fields = old ? json_deep_copy(json_object_get(old, "fields")) : json_object(), *reply = NULL;
	int code = fields_take_options(fields, o);
	const char *key = fields_make_signing_key(fields, old);
	if (code == EXIT_DONE)
		reply = noun_request(&connector_noun, conn, o, "THEBES.OBJECT.PUT.connector", name,
			json_pack(
				"{s:O,s:I}", "fields", fields, "expected_revision", json_get_number(old, "revision")));
	if (reply) warn_of_cleared_secrets(o, fields, old);
	if (reply && o->json) {
		json_t *result = json_pack("{s:s,s:b,s:I,s:s*}", "name", name, "created", !old, "revision",
			json_get_number(reply, "revision"), "signing_key", key);
		(void)output_json(result);
		json_decref(result);
	} else if (reply) {
		output_line("%s connector %s; try it with: thebes connector test %s%s", old ? "changed" : "added", name,
			options_end_str(name), name);
		if (key) output_line("its requests are signed with this key, which is not shown again: %s", key);
	} else if (code == EXIT_DONE) {
		code = EXIT_FAILED;
	}
	json_decref(reply);
	json_decref(fields);
	return code;
}

int cli_connector_add(struct nats_conn *conn, const struct options *o)
{
	if (!noun_check_name(&connector_noun, o, o->args[0])) return EXIT_USAGE;
	/* A server without connectors would pass a request with secrets to its subscribers and streams, so this goes first. */
	json_t *list = noun_request(
		&connector_noun, conn, o, "THEBES.CONNECTOR.LIST", NULL, json_pack("{s:i}", "offset", INT32_MAX));
	bool has_connectors = json_is_array(json_object_get(list, "kinds"));
	if (list && !has_connectors) (void)cli_fail(o, "this server has no connectors");
	json_decref(list);
	return has_connectors ? connector_put(conn, o, NULL) : EXIT_FAILED;
}

int cli_connector_set(struct nats_conn *conn, const struct options *o)
{
	if (!noun_check_name(&connector_noun, o, o->args[0])) return EXIT_USAGE;
	json_t *old = noun_request(&connector_noun, conn, o, "THEBES.CONNECTOR.INFO", o->args[0], NULL);
	int code = old ? connector_put(conn, o, old) : EXIT_FAILED;
	json_decref(old);
	return code;
}

/* ---- info ---- */

static void connector_show_names(const char *label, json_t *names, const char *first, const char *none)
{
	struct buf text = { 0 };
	buf_append_str(&text, first);
	for (size_t i = 0; i < json_array_size(names); i++)
		buf_printf(&text, "%s%s", text.n ? ", " : "", json_string_value(json_array_get(names, i)));
	output_field(12, label, "%s", text.n ? buf_str(&text) : none);
	buf_deinit(&text);
}

void connector_show(const struct options *o, json_t *info)
{
	(void)o;
	const char *name = json_get_text(info, "name"), *by = json_get_text(info, "changed_by");
	json_t *options = json_object_get(info, "kind_options");
	output_line("connector %s", name);
	output_field(12, "kind", "%s", json_get_text(info, "kind"));
	output_field(12, "url", "%s", json_get_text(info, "fields.url"));
	connector_show_names("secrets", json_object_get(info, "secrets"), "", "none");
	if (json_get_field(info, "trouble")) output_field(12, "trouble", "%s", json_get_text(info, "trouble"));
	const char *header;
	json_t *text;
	json_object_foreach(json_get_field(info, "fields.headers"), header, text)
		output_field(12, "header", "%s: %s", header, json_string_value(text));
	if (json_get_field(info, "fields.tls_ca")) output_field(12, "authorities", "its own");
	if (json_get_field(info, "fields.tls_cert")) output_field(12, "certificate", "its own");
	connector_show_names("may use it", json_get_field(info, "fields.users"), "management users", "");
	connector_show_names("flows", json_object_get(info, "flows"), "", "none");
	if (json_get_field(info, "source"))
		output_field(12, "as a source", "--from %s:<%s>", name, json_get_text(info, "source"));
	if (json_get_field(info, "sink"))
		output_field(12, "as a target", "--to %s:<%s>", name, json_get_text(info, "sink"));
	output_field(12, "changed", "%.19sZ%s%s", json_get_text(info, "changed"), *by ? " by " : "", by);

	static const struct column columns[] = { { "", -18, 0 }, { "", 0, 0 },
		{ "", 0, COLUMN_SPACED | COLUMN_PROSE } };
	struct table table;
	table_init(&table, columns, COUNT_OF(columns));
	table.indent = 2;
	for (size_t i = 0; i < json_array_size(options); i++) {
		json_t *option = json_array_get(options, i);
		const char *key = json_get_text(option, "name");
		const char *value = json_string_value(json_object_get(json_get_field(info, "fields.options"), key));
		const char *fallback = json_get_text(option, "default");
		if (i == 0) output_line("options, with the defaults in brackets");
		table_add_text(&table, key);
		table_add_format(&table, value ? "%s" : "[%s]", value ? value : fallback);
		table_add_text(&table, json_get_text(option, "help"));
		table_end_row(&table, "");
	}
	table_finish(&table);
}

/* ---- test ---- */

static int connector_show_test(const struct options *o, json_t *reply)
{
	json_t *log = json_object_get(reply, "log"), *warnings = json_object_get(reply, "warnings");
	bool has_passed = json_get_flag(reply, "success");
	if (o->json) {
		(void)output_json(reply);
		return has_passed ? EXIT_DONE : EXIT_FAILED;
	}
	for (size_t i = 0; i < json_array_size(log); i++) output_line("%s", json_string_value(json_array_get(log, i)));
	for (size_t i = 0; i < json_array_size(warnings); i++)
		cli_warn(o, "%s", json_string_value(json_array_get(warnings, i)));
	if (!has_passed)
		return cli_fail(o, "connector %s: %s", json_get_text(reply, "name"), json_get_text(reply, "failure"));
	output_line("connector %s works", json_get_text(reply, "name"));
	return EXIT_DONE;
}

int cli_connector_test(struct nats_conn *conn, const struct options *o)
{
	char *name = mem_strdup(o->args[0]), *resource = strchr(name, ':');
	struct options patient = *o;
	json_t *reply = NULL;
	if (resource) *resource++ = '\0';
	patient.timeout_ns += TEST_WAIT_NS;
	int code = noun_check_name(&connector_noun, o, name) ? EXIT_FAILED : EXIT_USAGE;
	if (code != EXIT_USAGE)
		reply = noun_request(&connector_noun, conn, &patient, "THEBES.CONNECTOR.TEST", name,
			json_pack("{s:o}", "resource", connector_text_new(slice_of_str(resource))));
	if (reply) code = connector_show_test(o, reply);
	json_decref(reply);
	mem_free(name);
	return code;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes schema add`, `ls`, `info`, `activate`, `attach`, `detach` and `rm`. */
#include "schemas/schemas.h"
#include "messages/input.h"

#include <stdlib.h>

#include "thebes/base/command_words.h"
#include "thebes/schema_read.h"
#include "thebes/station.h"

/* The server answers a change when the leaders of all streams have confirmed it, which may include an election. */
#define CHANGE_TIMEOUT_NS SECONDS(15)

/* ---- requests ---- */

/* Appends the name as a token of a subject. Like station names, schema names ignore case here. */
static bool schema_token(const struct options *o, const char *name, struct buf *token)
{
	if (!station_name_problem(slice_of_str(name))) {
		station_name_internal(token, slice_of_str(name), 0);
		return true;
	}
	(void)cli_fail(o,
		"\"%s\" is not a schema name: use 1 to 128 letters, digits, '_', '-' and '.', with a letter or a digit "
		"at "
		"both ends",
		name);
	return false;
}

static json_t *schema_try(struct nats_conn *conn, const struct options *o, const char *verb, const char *token,
	json_t *body /* taken */, struct api_failure *failure)
{
	struct options patient = *o;
	if (strcmp(verb, "INFO") != 0 && !o->given[OPTION_timeout_ns])
		patient.timeout_ns = u64_max(o->timeout_ns, CHANGE_TIMEOUT_NS);
	json_t *reply = api_try(conn, &patient, body, failure, "SCHEMA.%s.%s", verb, token);
	(void)json_object_del(reply, "type");
	return reply;
}

/* Returns the reply, or NULL after an error message. */
static json_t *schema_request(
	struct nats_conn *conn, const struct options *o, const char *verb, const char *name, json_t *body /* taken */)
{
	struct api_failure failure;
	struct buf token = { 0 };
	if (!schema_token(o, name, &token)) {
		json_decref(body);
		return NULL;
	}
	json_t *reply = schema_try(conn, o, verb, buf_str(&token), body, &failure);
	if (!reply) (void)cli_fail(o, "%s", failure.text);
	buf_deinit(&token);
	return reply;
}

json_t *schema_fetch(struct nats_conn *conn, const struct options *o, const char *name, uint64_t version)
{
	json_int_t number = (json_int_t)u64_min(version, INT64_MAX);
	return schema_request(conn, o, "INFO", name, json_pack("{s:I}", "version", number));
}

/* Prints the reply with --json, else calls `show`. Takes the reply, which is NULL after an error. */
static int schema_finish(const struct options *o, json_t *reply, void (*show)(json_t *reply))
{
	if (!reply) return EXIT_FAILED;
	if (o->json)
		(void)output_json(reply);
	else
		show(reply);
	json_decref(reply);
	return EXIT_DONE;
}

/* Accepts "3" and "v3". Returns false after an error message. */
static bool version_parse(const struct options *o, const char *text, uint64_t *version)
{
	if (slice_to_u64(slice_of_str(text + (*text == 'v')), version) == OK && *version > 0 && *version <= UINT32_MAX)
		return true;
	(void)cli_usage_error(o, "\"%s\" is not a version: versions are numbers from 1", text);
	return false;
}

/* ---- add ---- */

static void show_added(json_t *reply)
{
	const char *name = json_get_text(reply, "name");
	long long version = json_get_number(reply, "version"), active = json_get_number(reply, "active_version");
	bool is_new = json_is_true(json_object_get(reply, "did_create"));
	if (is_new && json_object_get(reply, "dry_run")) {
		output_line("would add schema %s version %lld (%s); nothing was changed", name, version,
			json_get_text(reply, "schema_type"));
		return;
	}
	if (is_new)
		(void)printf("added schema %s version %lld (%s)", name, version, json_get_text(reply, "schema_type"));
	else
		(void)printf("schema %s has this content already, as version %lld", name, version);
	if (version == active)
		output_line("; it is active");
	else
		output_line("; version %lld stays active until: thebes schema activate %s%s %lld", active,
			options_end_str(name), name, version);
}

/* Returns NULL if the server must take the type of the existing schema. */
static const char *addition_type(const struct options *o)
{
	return option_is_given(o, "type") ? option_text(o, "type") : schema_file_type(o->args[1]);
}

/* Without a type the first character decides. A text of any other type stays as it is. */
static bool addition_bundle(const struct options *o, struct buf *text)
{
	const char *name = addition_type(o);
	enum schema_type type;
	if (!name || !schema_type_parse(slice_of_str(name), &type))
		type = buf_str(text)[strspn(buf_str(text), " \t\n")] == '{' ? SCHEMA_JSON : SCHEMA_PROTOBUF;
	return schema_text_bundle(o, type, o->args[1], text);
}

static json_t *addition_body(const struct options *o, struct slice text)
{
	const char *type = addition_type(o);
	return json_pack("{s:s*,s:s%,s:s,s:b,s:b,s:b}", "schema_type", type, "content", (const char *)text.p, text.n,
		"message", option_text(o, "message"), "activate", option_flag(o, "activate"), "skip_compatibility",
		option_flag(o, "skip-compatibility"), "dry_run", option_flag(o, "dry-run"));
}

/* Returns the line at which a refused schema in JSON has a syntax error, or 0. */
static size_t failure_line(const struct api_failure *failure, const char *content)
{
	const char first = content[strspn(content, " \t\r\n")];
	if (failure->code != js_error_code(JS_SCHEMA_INVALID) || *failure->field || (first != '{' && first != '['))
		return 0;

	json_error_t error;
	json_t *parsed = json_loads(content, JSON_DECODE_INT_AS_REAL | JSON_ALLOW_NUL, &error);
	const size_t line = parsed || error.line < 1 ? 0 : (size_t)error.line;
	json_decref(parsed);
	return line;
}

static int addition_fail(const struct options *o, const struct api_failure *failure, const char *content)
{
	size_t line = failure_line(failure, content);
	if (line) return cli_fail(o, "%s: see line %zu of the schema", failure->text, line);
	if (strcmp(failure->field, "schema_type") == 0)
		return cli_usage_error(o,
			"the name %s does not tell the type: give --type json, protobuf, avro or graphql", o->args[1]);
	return cli_fail(o, "%s", failure->text);
}

static int addition_send(struct nats_conn *conn, const struct options *o, const char *token, json_t *body)
{
	struct api_failure failure;
	if (!input_fits(conn, o, "the schema, as a JSON request,", json_dumpb(body, NULL, 0, JSON_COMPACT)))
		return EXIT_FAILED;
	json_t *reply = schema_try(conn, o, "ADD", token, json_incref(body), &failure);
	/* Avro schemas are often saved with the ending .json. */
	if (failure.code == js_error_code(JS_SCHEMA_TYPE_DIFFERS) && !option_is_given(o, "type") &&
		json_field_is(body, "schema_type", "json")) {
		json_field_set(body, "schema_type", json_string("avro"));
		struct api_failure second;
		reply = schema_try(conn, o, "ADD", token, json_incref(body), &second);
		if (second.code != failure.code) failure = second;
	}
	if (json_object_get(reply, "warning")) cli_warn(o, "%s", json_get_text(reply, "warning"));
	return reply ? schema_finish(o, reply, show_added) : addition_fail(o, &failure, json_get_text(body, "content"));
}

int cli_schema_add(struct nats_conn *conn, const struct options *o)
{
	struct buf text = { 0 }, token = { 0 };
	int code = EXIT_FAILED;
	if (schema_token(o, o->args[0], &token) && schema_file_read(o, o->args[1], &text) &&
		addition_bundle(o, &text)) {
		json_t *body = addition_body(o, buf_slice(&text));
		code = body ? addition_send(conn, o, buf_str(&token), body)
			    : cli_usage_error(o, "--message is not UTF-8");
		json_decref(body);
	}
	buf_deinit(&text);
	buf_deinit(&token);
	return code;
}

/* ---- info ---- */

static void show_versions(json_t *reply)
{
	json_t *versions = json_object_get(reply, "versions");
	for (size_t i = 0; i < json_array_size(versions); i++) {
		json_t *v = json_array_get(versions, i);
		char label[32];
		(void)snprintf(label, sizeof label, "version %lld", json_get_number(v, "version"));
		output_field(12, label, "%.19sZ, %s%s", json_get_text(v, "created"),
			size_shown(json_get_number(v, "bytes")).text,
			json_get_number(v, "version") == json_get_number(reply, "active_version") ? ", active" : "");
	}
}

static void show_streams(json_t *reply)
{
	json_t *streams = json_object_get(reply, "streams");
	long long hidden = json_get_number(reply, "stream_count") - (long long)json_array_size(streams);
	if (json_array_size(streams) == 0) output_field(12, "attached to", "no station");
	for (size_t i = 0; i < json_array_size(streams); i++) {
		json_t *stream = json_array_get(streams, i);
		struct buf text = { 0 };
		unsigned partition;
		station_name_external(&text, slice_of_str(json_get_text(stream, "name")), &partition);
		if (partition) buf_printf(&text, ", partition %u", partition);
		buf_printf(&text, " (%s)", json_get_text(stream, "mode"));
		if (json_get_number(stream, "version") != json_get_number(reply, "active_version"))
			buf_printf(&text, ", still at version %lld: repeat thebes schema activate",
				json_get_number(stream, "version"));
		output_field(12, i ? "" : "attached to", "%s", buf_str(&text));
		buf_deinit(&text);
	}
	if (hidden > 0) output_field(12, "", "and %lld more", hidden);
}

/* Line by line, because other control characters than tabs are escaped. */
static void show_content(struct slice text)
{
	struct buf clean = { 0 };
	for (size_t from = 0, i = 0; i <= text.n; i++) {
		if (i < text.n && text.p[i] != '\n' && text.p[i] != '\t' && text.p[i] != '\r') continue;
		buf_append_clean(&clean, slice_of(text.p + from, i - from));
		if (i < text.n && text.p[i] != '\r') buf_append_byte(&clean, text.p[i]);
		from = i + 1;
	}
	(void)printf("%s%s", buf_str(&clean), clean.n && clean.p[clean.n - 1] == '\n' ? "" : "\n");
	buf_deinit(&clean);
}

static void show_schema(json_t *reply)
{
	output_line("schema %s", json_get_text(reply, "name"));
	output_field(12, "type", "%s", json_get_text(reply, "schema_type"));
	show_versions(reply);
	show_streams(reply);
	(void)putchar('\n');
	if (*json_get_text(reply, "message"))
		output_line("version %lld, message %s:", json_get_number(reply, "version"),
			json_get_text(reply, "message"));
	else
		output_line("version %lld:", json_get_number(reply, "version"));
	show_content(slice_of_str(json_get_text(reply, "content")));
}

static void show_raw(json_t *reply) { (void)fputs(json_get_text(reply, "content"), stdout); }

int cli_schema_info(struct nats_conn *conn, const struct options *o)
{
	uint64_t version = 0;
	if (o->arg_count > 1 && !version_parse(o, o->args[1], &version)) return EXIT_USAGE;
	return schema_finish(
		o, schema_fetch(conn, o, o->args[0], version), option_flag(o, "raw") ? show_raw : show_schema);
}

void schema_show_attachment(json_t *info)
{
	json_t *schema = json_object_get(info, "attached_schema");
	if (!schema) return;
	output_field(12, "schema", "%s version %lld (%s), mode %s", json_get_text(schema, "name"),
		json_get_number(schema, "version"),
		json_object_get(schema, "type") ? json_get_text(schema, "type") : "missing",
		json_get_text(schema, "mode"));
	output_line("    checked: %lld valid, %lld invalid", json_get_number(schema, "valid"),
		json_get_number(schema, "invalid"));
	if (*json_get_text(schema, "last_violation"))
		output_line("    last: %s", json_get_text(schema, "last_violation"));
}

/* ---- activate and rm ---- */

static void show_activated(json_t *reply)
{
	long long streams = json_get_number(reply, "stream_count");
	output_line("schema %s version %lld is active, in %lld stream%s", json_get_text(reply, "name"),
		json_get_number(reply, "version"), streams, streams == 1 ? "" : "s");
}

/* Returns NULL unless the reply is a version of a schema whose producers may go on with an earlier one. */
static struct schema *version_compile(json_t *info)
{
	enum schema_type type;
	if (!schema_type_parse(json_get_slice(info, "schema_type"), &type) || !schema_type_accepts_earlier(type))
		return NULL;
	return schema_compile(type, json_get_slice(info, "content"), SLICE_NULL, &(struct schema_error) { 0 });
}

/* Prints no error, because the request to activate reports the same. */
static json_t *version_try_fetch(struct nats_conn *conn, const struct options *o, const char *token, uint64_t version)
{
	struct api_failure ignored;
	return schema_try(conn, o, "INFO", token, json_pack("{s:I}", "version", (json_int_t)version), &ignored);
}

static void activation_warn(struct nats_conn *conn, const struct options *o, const char *token, uint64_t version)
{
	json_t *active = version_try_fetch(conn, o, token, 0);
	struct schema *older = version_compile(active);
	json_t *wanted = older ? version_try_fetch(conn, o, token, version) : NULL;
	struct schema *newer = version_compile(wanted);

	const unsigned number = (unsigned)json_get_count(active, "version");
	if (newer && json_get_count(active, "stream_count") && schema_may_misread(older, newer))
		cli_warn(o, SCHEMA_MISREAD_FORMAT, number, number);

	schema_free(older);
	schema_free(newer);
	json_decref(active);
	json_decref(wanted);
}

int cli_schema_activate(struct nats_conn *conn, const struct options *o)
{
	uint64_t version;
	struct buf token = { 0 };
	if (!version_parse(o, o->args[1], &version)) return EXIT_USAGE;
	if (!schema_token(o, o->args[0], &token)) return schema_finish(o, NULL, show_activated);
	activation_warn(conn, o, buf_str(&token), version);
	buf_deinit(&token);

	json_t *body = json_pack("{s:I}", "version", (json_int_t)version);
	return schema_finish(o, schema_request(conn, o, "ACTIVATE", o->args[0], body), show_activated);
}

static void show_deleted(json_t *reply) { output_line("removed schema %s", json_get_text(reply, "name")); }

int cli_schema_rm(struct nats_conn *conn, const struct options *o)
{
	if (!cli_can_confirm(o))
		return cli_usage_error(
			o, "to remove schema %s for good, give -y: standard input is not a terminal", o->args[0]);
	if (!cli_confirm(o, "remove schema %s with all its versions for good?", o->args[0])) return EXIT_FAILED;
	json_t *reply = schema_request(conn, o, "DELETE", o->args[0], NULL);
	if (reply) json_field_set(reply, "name", json_string(o->args[0]));
	return schema_finish(o, reply, show_deleted);
}

/* ---- attach and detach ---- */

/* One request changes all partitions. Returns the reply, or NULL after an error message. */
static json_t *attachment_request(struct nats_conn *conn, const struct options *o, const struct station_found *f,
	const char *verb, json_t *body /* taken */)
{
	struct api_failure failure;
	struct buf token = { 0 };
	if (f->is_station)
		station_name_internal(&token, slice_of_str(f->name), 0);
	else
		buf_append_str(&token, f->name);
	json_t *reply = schema_try(conn, o, verb, buf_str(&token), body, &failure);
	if (reply)
		json_field_set(reply, f->is_station ? "station" : "stream", json_string(f->name));
	else
		(void)cli_fail(o, "%s", failure.text);
	buf_deinit(&token);
	return reply;
}

static const char *attachment_noun(json_t *reply) { return json_object_get(reply, "station") ? "station" : "stream"; }

static void show_attached(json_t *reply)
{
	static const char *const effects[] = { [STREAM_SCHEMA_ENFORCE] = "rejected",
		[STREAM_SCHEMA_DEAD_LETTER] = "rejected and kept as dead letters",
		[STREAM_SCHEMA_OBSERVE] = "stored and counted" };
	enum stream_schema_mode mode;
	if (!stream_schema_mode_parse(slice_of_str(json_get_text(reply, "mode")), &mode)) mode = STREAM_SCHEMA_ENFORCE;
	output_line("attached schema %s version %lld to %s %s: messages that do not match are %s",
		json_get_text(reply, "name"), json_get_number(reply, "version"), attachment_noun(reply),
		json_get_text(reply, attachment_noun(reply)), effects[mode]);
}

int cli_schema_attach(struct nats_conn *conn, const struct options *o)
{
	struct options for_station = *o;
	struct station_found f;
	struct buf token = { 0 }, name = { 0 };
	json_t *reply = NULL;
	if (!schema_token(o, o->args[0], &token)) return EXIT_FAILED;
	station_name_external(&name, buf_slice(&token), NULL);
	for_station.args[0] = o->args[1];
	if (station_find(&f, conn, &for_station, STATION_FIND_TO_CHANGE_AS_WRITER))
		reply = attachment_request(conn, o, &f, "ATTACH",
			json_pack("{s:s,s:s}", "schema", buf_str(&name), "mode", option_text(o, "mode")));
	station_found_deinit(&f);
	buf_deinit(&token);
	buf_deinit(&name);
	return schema_finish(o, reply, show_attached);
}

static void show_detached(json_t *reply)
{
	const char *noun = attachment_noun(reply);
	if (*json_get_text(reply, "name"))
		output_line("detached schema %s from %s %s", json_get_text(reply, "name"), noun,
			json_get_text(reply, noun));
	else
		output_line("%s %s has no schema", noun, json_get_text(reply, noun));
}

int cli_schema_detach(struct nats_conn *conn, const struct options *o)
{
	struct station_found f;
	json_t *reply = NULL;
	if (station_find(&f, conn, o, STATION_FIND_TO_CHANGE_AS_WRITER))
		reply = attachment_request(conn, o, &f, "DETACH", NULL);
	for (unsigned i = 0; reply && i < f.count; i++) {
		json_t *name = json_get_field(json_array_get(f.infos, i), "attached_schema.name");
		if (name) json_field_set(reply, "name", json_incref(name));
	}
	station_found_deinit(&f);
	return schema_finish(o, reply, show_detached);
}

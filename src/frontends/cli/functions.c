/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes function add`, `ls`, `info`, `test`, `activate`, `logs` and `rm`. The server checks and runs the source. */
#include "forward.h"
#include "messages/input.h"

#include "file_read.h"
#include "thebes/base/command_words.h"
#include "thebes/json.h"

enum { SOURCE_READ_BYTES_MAX = 128 * 1024 }; /* more than the server accepts */

const struct noun function_noun = {
	.words = "a function",
	.hides_success = true,
};

/* Returns a body with the version, which may be NULL; NULL after an error message. */
static json_t *version_body(const struct options *o, const char *name, const char *version)
{
	uint64_t number;
	if (!noun_check_name(&function_noun, o, name)) return NULL;
	if (!version) return json_object();
	if (slice_to_u64(slice_of_str(version), &number) == OK && number > 0 && number <= INT32_MAX)
		return json_pack("{s:I}", "version", (json_int_t)number);
	(void)cli_usage_error(o, "a version is a number from 1 on, not \"%s\"", version);
	return NULL;
}

void function_warn_of_nodes(const struct options *o, json_t *reply)
{
	json_t *missing = json_object_get(reply, "missing");
	for (size_t i = 0; i < json_array_size(missing); i++)
		cli_warn(o, "node %s has not answered", json_string_value(json_array_get(missing, i)));
}

/* ---- add ---- */

static const char *source_language(const struct options *o, const char *path)
{
	const char *ending = strrchr(path, '.');
	if (option_is_given(o, "language")) return option_text(o, "language");
	if (ending && strcmp(ending, ".py") == 0) return "python";
	return ending && (strcmp(ending, ".js") == 0 || strcmp(ending, ".cjs") == 0 || strcmp(ending, ".mjs") == 0)
		       ? "javascript"
		       : NULL;
}

/* Sets "source" and "language". Returns the exit code. */
static int body_read_source(json_t *body, const struct options *o, const char *path)
{
	const char *language = source_language(o, path);
	if (!language)
		return cli_usage_error(
			o, "%s ends with neither .py nor .js: give --language python or javascript", path);
	struct buf text = { 0 };
	const int error = cli_file_read(path, SOURCE_READ_BYTES_MAX, false, &text);
	int code = EXIT_DONE;
	if (error)
		code = cli_fail(o, "%s cannot be read: %s", path, strerror(error));
	else if (text.n == SOURCE_READ_BYTES_MAX)
		code = cli_fail(o, "%s is too large for a function", path);
	else if (!utf8_is_valid(buf_slice(&text)) || slice_find(buf_slice(&text), 0) >= 0)
		code = cli_fail(o, "%s is not text in UTF-8", path);
	if (code == EXIT_DONE) {
		json_field_set(body, "source", json_string(buf_str(&text)));
		json_field_set(body, "language", json_string(language));
	}
	buf_deinit(&text);
	return code;
}

void function_show_added(const struct options *o, json_t *reply)
{
	(void)o;
	const char *name = json_get_text(reply, "name");
	long long version = json_get_number(reply, "version"), active = json_get_number(reply, "active");
	if (json_get_flag(reply, "created"))
		output_line("added version %lld of function %s%s", version, name,
			version == active ? ", which is active" : "");
	else
		output_line("version %lld of function %s has this source already%s", version, name,
			version == active ? ", and is active" : "");
	if (version != active)
		output_line("version %lld stays active until: thebes function activate %s%s %lld", active,
			options_end_str(name), name, version);
}

int function_prepare_add(const struct options *o, json_t *body) { return body_read_source(body, o, o->args[1]); }

void function_warn_of_source(const struct options *o, json_t *answer)
{
	json_t *warnings = json_object_get(answer, "warnings");
	for (size_t i = 0; i < json_array_size(warnings); i++)
		cli_warn(o, "%s", json_string_value(json_array_get(warnings, i)));
}

/* ---- ls and info ---- */

void function_warn_of_problem(const struct options *o, json_t *answer)
{
	if (json_get_field(answer, "problem")) cli_warn(o, "%s", json_get_text(answer, "problem"));
}

void function_add_row(struct table *table, const struct options *o, json_t *f)
{
	(void)o;
	static const struct column columns[] = { { "FUNCTION", -24, 0 }, { "LANGUAGE", -10, 0 }, { "ACTIVE", 6, 0 },
		{ "VERSIONS", 8, 0 }, { "CHANGED", 0, COLUMN_SPACED } };
	if (!f) {
		table_add_columns(table, columns, COUNT_OF(columns));
		return;
	}

	table_add_text(table, json_get_text(f, "name"));
	table_add_text(table, json_get_text(f, "language"));
	table_add_number(table, json_get_number(f, "active"));
	table_add_number(table, json_get_number(f, "version_count"));
	table_add_format(table, "%.19sZ", json_get_text(f, "changed"));
	table_end_row(table, "");
}

static void show_source(json_t *info)
{
	struct slice source = json_get_slice(info, "source");
	(void)fwrite(source.p, 1, source.n, stdout);
}

void function_show(const struct options *o, json_t *info)
{
	if (option_flag(o, "raw")) {
		show_source(info);
		return;
	}
	json_t *versions = json_object_get(info, "versions"), *flows = json_object_get(info, "flows");
	json_t *nodes = json_object_get(info, "nodes"), *counts = json_object_get(info, "counts");
	output_line("function %s", json_get_text(info, "name"));
	for (size_t i = 0; i < json_array_size(versions); i++) {
		json_t *v = json_array_get(versions, i);
		char label[32];
		(void)snprintf(label, sizeof label, "version %lld", json_get_number(v, "version"));
		output_field(12, label, "%s, %s, added %.19sZ%s%s%s", json_get_text(v, "language"),
			size_shown(json_get_number(v, "bytes")).text, json_get_text(v, "added"),
			json_get_field(v, "added_by") ? " by " : "", json_get_text(v, "added_by"),
			json_get_number(v, "version") == json_get_number(info, "active") ? " (active)" : "");
	}
	for (size_t i = 0; i < json_array_size(flows); i++) {
		json_t *flow = json_array_get(flows, i);
		if (json_get_number(flow, "version"))
			output_field(12, "flow", "%s, with version %lld", json_get_text(flow, "flow"),
				json_get_number(flow, "version"));
		else
			output_field(12, "flow", "%s", json_get_text(flow, "flow"));
	}
	output_field(12, "messages", "%lld since the nodes started: %lld outputs, %lld dropped, %lld failed",
		json_get_number(counts, "messages"), json_get_number(counts, "outputs"),
		json_get_number(counts, "dropped"), json_get_number(counts, "failed"));
	output_field(12, "workers", "%lld running, %lld crashes and timeouts", json_get_number(counts, "processes"),
		json_get_number(counts, "crashes"));
	for (size_t i = 0; i < json_array_size(nodes); i++)
		if (json_get_field(json_array_get(nodes, i), "problem"))
			output_field(12, "trouble", "on node %s, %s", json_get_text(json_array_get(nodes, i), "node"),
				json_get_text(json_array_get(nodes, i), "problem"));
	(void)printf("\nsource of version %lld:\n", json_get_number(info, "version"));
	show_source(info);
	struct slice source = json_get_slice(info, "source");
	if (source.n && source.p[source.n - 1] != '\n') (void)putchar('\n');
}

int function_prepare_version(const struct options *o, json_t *body)
{
	json_t *version = version_body(o, o->args[0], o->arg_count > 1 ? o->args[1] : NULL);
	if (!version) return EXIT_USAGE;
	(void)json_object_update_new(body, version);
	return EXIT_DONE;
}

/* ---- test ---- */

static void headers_add(json_t *headers, struct slice key, struct slice value)
{
	json_t *values = json_object_getn(headers, (const char *)key.p, key.n);
	if (!values) (void)json_object_setn_new(headers, (const char *)key.p, key.n, values = json_array());
	(void)json_array_append_new(values, json_text_new(value));
}

/* Sets "headers", and the fields of the options. Returns the exit code. */
static int body_take_options(json_t *body, const struct options *o)
{
	json_t *headers = json_object();
	struct buf block = { 0 };
	struct slice key, value;
	bool is_valid = input_header(o, &block, 0);
	json_field_set(body, "headers", headers);
	for (size_t at = 0; is_valid && header_next(buf_slice(&block), &at, &key, &value);)
		headers_add(headers, key, value);
	buf_deinit(&block);
	return is_valid ? options_fill_body(o, body) : EXIT_USAGE;
}

static int body_read_payload(json_t *body, const struct nats_conn *conn, const struct options *o)
{
	struct buf payload = { 0 }, encoded = { 0 };
	int code = input_whole(conn, o, true, &payload);
	base64_encode(&encoded, buf_slice(&payload));
	json_field_set(body, "payload_base64", json_string(buf_str(&encoded)));
	buf_deinit(&payload);
	buf_deinit(&encoded);
	return code;
}

static void show_output(json_t *output, bool is_raw)
{
	struct buf payload = { 0 };
	const char *key;
	json_t *values;
	json_object_foreach(is_raw ? NULL : json_object_get(output, "headers"), key, values)
	{
		if (json_is_string(values)) output_line("%s: %s", key, json_string_value(values));
		for (size_t i = 0; i < json_array_size(values); i++)
			output_line("%s: %s", key, json_string_value(json_array_get(values, i)));
	}
	buf_append_slice(&payload, json_get_slice(output, "payload"));
	(void)base64_decode(&payload, json_get_slice(output, "payload_base64"));
	if (!is_raw) buf_append_byte(&payload, '\n');
	if (payload.n) (void)fwrite(payload.p, 1, payload.n, stdout);
	buf_deinit(&payload);
}

/* Only the outputs go to standard output. */
static int trial_show(const struct options *o, json_t *reply)
{
	json_t *outputs = json_object_get(reply, "outputs"), *log = json_object_get(reply, "log");
	const char *failure = json_string_value(json_object_get(reply, "failure"));
	if (o->json) {
		(void)output_json(reply);
		return failure ? EXIT_FAILED : EXIT_DONE;
	}
	for (size_t i = 0; i < json_array_size(log); i++) {
		const char *line = json_string_value(json_array_get(log, i));
		if (!failure || strcmp(line, failure) != 0) (void)fprintf(stderr, "log: %s\n", line);
	}
	for (size_t i = 0; i < json_array_size(outputs); i++)
		show_output(json_array_get(outputs, i), option_flag(o, "raw"));
	if (failure) return cli_fail(o, "the message would become a dead letter: %s", failure);
	if (json_array_size(outputs) == 0) (void)fputs("the function drops the message\n", stderr);
	return EXIT_DONE;
}

int cli_function_test(struct nats_conn *conn, const struct options *o)
{
	char *name = mem_strdup(o->args[0]), *version = strchr(name, '@');
	if (version) *version++ = '\0';
	json_t *body = version_body(o, name, version), *reply = NULL;
	int code = body ? body_take_options(body, o) : EXIT_USAGE;
	if (code == EXIT_DONE && *option_text(o, "draft")) code = body_read_source(body, o, option_text(o, "draft"));
	if (code == EXIT_DONE) code = body_read_payload(body, conn, o);
	if (code == EXIT_DONE) {
		struct options patient = *o;
		patient.timeout_ns += FUNCTION_WAIT_NS;
		reply = noun_request(&function_noun, conn, &patient, "THEBES.FUNCTION.TEST", name, json_incref(body));
		code = reply ? trial_show(o, reply) : EXIT_FAILED;
	}
	json_decref(reply);
	json_decref(body);
	mem_free(name);
	return code;
}

/* ---- logs ---- */

int cli_function_logs(struct nats_conn *conn, const struct options *o)
{
	return logs_print(&function_noun, conn, o, "THEBES.FUNCTION.LOGS", "node", function_warn_of_nodes);
}

/* ---- rm ---- */

static void function_show_removed(const struct options *o, json_t *reply)
{
	(void)o;
	if (json_get_field(reply, "version"))
		output_line("removed version %lld of function %s", json_get_number(reply, "version"),
			json_get_text(reply, "name"));
	else
		output_line("removed function %s", json_get_text(reply, "name"));
}

int cli_function_rm(struct nats_conn *conn, const struct options *o)
{
	const char *version = o->arg_count > 1 ? o->args[1] : NULL, *part = version ? "that version" : "all versions";
	if (!cli_can_confirm(o))
		return cli_usage_error(o,
			"to remove %s of function %s for good, give -y: standard input is not a terminal", part,
			o->args[0]);
	json_t *body = version_body(o, o->args[0], version);
	if (!body) return EXIT_USAGE;
	if (cli_confirm(o, "remove %s of function %s for good?", part, o->args[0]))
		return answer_print(o,
			noun_request(&function_noun, conn, o, "THEBES.FUNCTION.DELETE", o->args[0], body),
			function_show_removed);
	json_decref(body);
	return EXIT_FAILED;
}

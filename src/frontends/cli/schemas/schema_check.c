/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes schema check`: fetches a version and validates messages in this process, with the server's code and limits.
 * It reads its input as `thebes produce` does, and stores nothing. */
#include "schemas/schemas.h"
#include "messages/input.h"

#include <errno.h>
#include <unistd.h>

#include "thebes/schema.h"

struct checker {
	const struct options *o; /* borrowed */
	json_t *info;            /* owned: of the version */
	struct schema *schema;   /* owned */
	struct schema_scratch *scratch;
	bool reads_lines;
	uint64_t count, invalid_count;
};

static void checker_report(const struct checker *c, const struct schema_error *error /* NULL: valid */)
{
	struct buf text = { 0 };
	if (c->o->json) {
		json_t *result = json_pack("{s:I,s:b,s:s*,s:s*}", "line", (json_int_t)c->count, "valid", !error, "path",
			error ? error->path : NULL, "reason", error ? error->reason : NULL);
		if (!c->reads_lines) (void)json_object_del(result, "line");
		(void)output_json(result);
		json_decref(result);
	} else if (error) {
		if (c->reads_lines) buf_printf(&text, "line %llu: ", (unsigned long long)c->count);
		schema_error_print(error, &text);
		output_line("%s", buf_str(&text));
	}
	buf_deinit(&text);
}

static void checker_check(struct checker *c, struct slice message)
{
	struct schema_error error;
	enum schema_result result = schema_validate(c->schema, c->scratch, message, SCHEMA_BUDGET_WORKER, &error);
	c->count++;
	c->invalid_count += result != SCHEMA_VALID;
	checker_report(c, result == SCHEMA_VALID ? NULL : &error);
}

static int checker_read_lines(struct checker *c, const struct nats_conn *conn)
{
	const struct options *o = c->o;
	struct lines lines = { .fd = STDIN_FILENO,
		.end = option_flag(o, "null") ? '\0' : '\n',
		.cleans = !option_flag(o, "null") && !option_flag(o, "verbatim"),
		.bytes_max = conn->info.max_payload > 0 ? (size_t)conn->info.max_payload : SIZE_MAX };
	struct slice line;
	enum line_next r;
	if (isatty(STDIN_FILENO)) (void)fputs("one message per line; end with Ctrl-D\n", stderr);
	do {
		r = lines_next(&lines, &line);
		if (r == LINE_IS) checker_check(c, line);
		if (r == LINE_LATER) r = lines_fill(&lines);
	} while (r == LINE_IS || r == LINE_LATER);
	int code = EXIT_DONE;
	if (r == LINE_FAILED) code = cli_fail(o, "can not read standard input (%s)", strerror(errno));
	if (r == LINE_TOO_LONG)
		code = cli_fail(o, "line %llu is larger than the server's limit of %zu bytes (max_payload)",
			(unsigned long long)c->count + 1, lines.bytes_max);
	if (r == LINE_NOT_UTF8)
		code = cli_fail(o,
			"standard input begins with the byte order mark of UTF-16 or UTF-32: convert it, for "
			"instance with `iconv -f UTF-16 -t UTF-8`");
	buf_deinit(&lines.in);
	return code;
}

static int checker_read_whole(struct checker *c, const struct nats_conn *conn)
{
	struct buf message = { 0 };
	int code = input_whole(conn, c->o, option_flag(c->o, "raw"), &message);
	if (code == EXIT_DONE) checker_check(c, buf_slice(&message));
	buf_deinit(&message);
	return code;
}

static int checker_finish(const struct checker *c)
{
	const char *name = json_get_text(c->info, "name");
	long long version = json_get_number(c->info, "version");
	if (c->invalid_count && c->o->arg_count > 1 && access(c->o->args[1], F_OK) == 0)
		return cli_fail(c->o,
			"the text \"%s\" does not match schema %s version %lld: --file checks the file of that name",
			c->o->args[1], name, version);
	if (c->invalid_count && !c->reads_lines)
		return cli_fail(c->o, "the message does not match schema %s version %lld", name, version);
	if (c->invalid_count)
		return cli_fail(c->o, "%llu of %llu lines %s not match schema %s version %lld",
			(unsigned long long)c->invalid_count, (unsigned long long)c->count,
			c->invalid_count == 1 ? "does" : "do", name, version);
	if (!c->o->json)
		output_line("%llu valid for schema %s version %lld", (unsigned long long)c->count, name, version);
	return EXIT_DONE;
}

/* Returns false after an error message. */
static bool checker_compile(struct checker *c)
{
	struct schema_error error = { .reason = "its type is unknown" };
	enum schema_type type;
	if (schema_type_parse(slice_of_str(json_get_text(c->info, "schema_type")), &type))
		c->schema = schema_compile(type, slice_of_str(json_get_text(c->info, "content")),
			slice_of_str(json_get_text(c->info, "message")), &error);
	if (!c->schema)
		(void)cli_fail(
			c->o, "this version of thebes cannot compile the schema (%s): use the server's", error.reason);
	return c->schema != NULL;
}

/* Returns false after an error message. */
static bool checker_fetch_earlier(struct checker *c, struct nats_conn *conn)
{
	bool needs_more = schema_type_accepts_earlier(schema_type_of(c->schema));
	for (long long version = json_get_number(c->info, "version") - 1; needs_more && version > 0; version--) {
		json_t *info = schema_fetch(conn, c->o, c->o->args[0], (uint64_t)version);
		if (!info) return false;
		needs_more = schema_accept_earlier(c->schema, slice_of_str(json_get_text(info, "content")));
		json_decref(info);
	}
	return true;
}

int cli_schema_check(struct nats_conn *conn, const struct options *o)
{
	const bool has_file = *option_text(o, "file");
	const bool is_raw = option_flag(o, "raw");
	const bool is_null = option_flag(o, "null");
	struct checker c = { .o = o, .reads_lines = o->arg_count == 1 && !has_file && !is_raw };
	int code = EXIT_FAILED;
	if ((is_raw || is_null) && (has_file || o->arg_count > 1 || is_raw == is_null))
		return cli_usage_error(o, "give the messages in one way: as TEXT, with --file, --raw or --null");
	c.info = schema_fetch(conn, o, o->args[0], option_number(o, "schema-version"));
	c.scratch = schema_scratch_new();
	if (c.info && checker_compile(&c) && checker_fetch_earlier(&c, conn))
		code = c.reads_lines ? checker_read_lines(&c, conn) : checker_read_whole(&c, conn);
	if (code == EXIT_DONE) code = checker_finish(&c);
	schema_scratch_free(c.scratch);
	schema_free(c.schema);
	json_decref(c.info);
	return code;
}

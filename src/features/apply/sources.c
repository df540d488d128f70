/* SPDX-License-Identifier: Apache-2.0 */
/* Schemas and functions. A file has the text of the active version: another text is added, or found among the earlier
 * versions, and activated. */
#include "apply_internal.h"

#include "thebes/station.h"

#define SCHEMA_WAIT_NS SECONDS(10) /* the leaders of all its streams confirm a version */

static void source_take(struct apply_operation *op, enum apply_kind_id kind, json_t *item)
{
	apply_entry_found(apply_entry_of(op, kind, NULL, json_get_text(item, "name")), json_object(), item);
}

/* ---- schemas ---- */

static const struct apply_field schema_fields[] = {
	{ .key = "type", .type = APPLY_WORD, .words = "json|protobuf|avro|graphql", .is_fixed = true },
	{ .key = "message", .is_kept = true },
	{ .key = "skip_compatibility", .type = APPLY_FLAG, .fallback = "false", .is_uncompared = true },
	{ .key = "content", .type = APPLY_CONTENT },
	{ 0 },
};

static void schema_send(
	struct apply_operation *op, struct apply_entry *e, const char *verb, json_t *body, apply_answer_fn *done)
{
	struct buf token = { 0 };
	station_name_internal(&token, slice_of_str(e->name), 0);
	apply_send(op, e, body, done, "SCHEMA.%s.%s", verb, buf_str(&token))->wait_ns = SCHEMA_WAIT_NS;
	buf_deinit(&token);
}

static void schema_take(struct apply_operation *op, json_t *item) { source_take(op, APPLY_SCHEMA, item); }

static void schema_found(struct apply_operation *op, struct apply_entry *e, json_t *answer)
{
	if (!e->current && reply_is_error(answer, JS_SCHEMA_NOT_FOUND)) return;
	if (!apply_check_read(op, APPLY_SCHEMA, e, answer)) return;
	apply_entry_found(e,
		json_pack("{s:s,s:s,s:s}", "type", json_get_text(answer, "schema_type"), "message",
			json_get_text(answer, "message"), "content", json_get_text(answer, "content")),
		NULL);
}

static void schema_read(struct apply_operation *op, struct apply_entry *e)
{
	if (e->current || op->sections[APPLY_SCHEMA].is_unknown) schema_send(op, e, "INFO", NULL, schema_found);
}

/* The server ignores the white space at the end of a version. */
static struct slice content_trimmed(json_t *fields)
{
	struct slice text = slice_of_str(json_get_text(fields, "content"));
	while (text.n && slice_find(SLICE(" \t\r\n"), text.p[text.n - 1]) >= 0) text.n--;
	return text;
}

static void schema_settle(struct apply_operation *op, struct apply_entry *e)
{
	if (content_trimmed(e->wanted).n == 0)
		(void)apply_refuse(op, e, "content", "it needs its content, as a text or as {file: PATH}");
	else if (slice_eq(content_trimmed(e->wanted), content_trimmed(e->current)))
		(void)json_object_set(e->wanted, "content", json_get_field(e->current, "content"));
}

static json_t *schema_addition(const struct apply_entry *e, bool is_dry_run)
{
	json_t *message = json_get_field(e->wanted, "message");
	return json_pack("{s:s,s:s,s:O*,s:b,s:b,s:b}", "schema_type", json_get_text(e->wanted, "type"), "content",
		json_get_text(e->wanted, "content"), "message",
		message ? message : json_get_field(e->current, "message"), "skip_compatibility",
		json_get_flag(e->wanted, "skip_compatibility"), "activate", true, "dry_run", is_dry_run);
}

static void schema_tried(struct apply_operation *op, struct apply_entry *e, json_t *answer)
{
	const char *reason = json_get_text(answer, "error.description");
	if (reply_is_error(answer, JS_SCHEMA_INCOMPATIBLE))
		(void)apply_refuse(op, e, "content", "%s; `skip_compatibility: true` adds it all the same", reason);
	else if (reply_is_error(answer, JS_SCHEMA_INVALID))
		(void)apply_refuse(op, e, "content", "%s", reason);
	else if (apply_check(op, e, answer) && e->current)
		apply_note(e, "activates %s %lld", json_get_flag(answer, "did_create") ? "the new version" : "version",
			json_get_number(answer, "version"));
	if (json_get_field(answer, "warning")) apply_warn(op, e, "%s", json_get_text(answer, "warning"));
}

static void schema_verify(struct apply_operation *op, struct apply_entry *e)
{
	if (e->action == APPLY_REMOVE)
		apply_note(e, "with all its versions");
	else
		schema_send(op, e, "ADD", schema_addition(e, true), schema_tried);
}

static void schema_write(struct apply_operation *op, struct apply_entry *e)
{
	schema_send(op, e, "ADD", schema_addition(e, false), NULL);
}

static void schema_remove(struct apply_operation *op, struct apply_entry *e)
{
	schema_send(op, e, "DELETE", NULL, NULL);
}

const struct apply_kind apply_schemas = { .word = "schema",
	.section = "schemas",
	.fields = schema_fields,
	.ignores_case = true,
	.name_problem = apply_station_name_problem,
	.list_subject = "SCHEMA.LIST",
	.list_key = "schemas",
	.take = schema_take,
	.read = schema_read,
	.settle = schema_settle,
	.verify = schema_verify,
	.write = schema_write,
	.remove = schema_remove };

/* ---- functions ---- */

static const struct apply_field function_fields[] = {
	{ .key = "language", .type = APPLY_WORD, .words = "python|javascript" },
	{ .key = "source", .type = APPLY_CONTENT },
	{ .key = "versions", .type = APPLY_MAP, .has_lines = true },
	{ 0 },
};

static void function_take(struct apply_operation *op, json_t *item) { source_take(op, APPLY_FUNCTION, item); }

static void function_found(struct apply_operation *op, struct apply_entry *e, json_t *answer)
{
	if (!apply_check_read(op, APPLY_FUNCTION, e, answer)) return;
	apply_entry_found(e,
		json_pack("{s:s,s:s}", "language", json_get_text(e->server, "language"), "source",
			json_get_text(answer, "source")),
		e->server);
	apply_versions_read(op, e, answer);
}

static void function_read(struct apply_operation *op, struct apply_entry *e)
{
	if (e->current && !op->sections[APPLY_FUNCTION].is_unknown)
		apply_send(op, e, NULL, function_found, "THEBES.FUNCTION.INFO.%s", e->name)->wait_ns = SCHEMA_WAIT_NS;
}

static void function_settle(struct apply_operation *op, struct apply_entry *e)
{
	if (!*json_get_text(e->wanted, "source"))
		(void)apply_refuse(op, e, "source", "it needs its source, as a text or as {file: PATH}");
	else if (!json_get_field(e->wanted, "language"))
		(void)apply_refuse(op, e, NULL, "it needs its language: python or javascript");
	apply_versions_settle(op, e);
}

static json_t *function_body(const struct apply_entry *e)
{
	return json_pack("{s:O,s:O}", "language", json_get_field(e->wanted, "language"), "source",
		json_get_field(e->wanted, "source"));
}

static void function_tried(struct apply_operation *op, struct apply_entry *e, json_t *answer)
{
	if (reply_is_error(answer, JS_FUNCTION_INVALID))
		(void)apply_refuse(op, e, "source", "%s", json_get_text(answer, "error.description"));
	else
		(void)apply_check(op, e, answer);
}

static void version_tried(struct apply_operation *op, struct apply_entry *e, json_t *answer)
{
	if (reply_is_error(answer, JS_FUNCTION_INVALID))
		(void)apply_refuse(op, e, "versions", "versions: %s", json_get_text(answer, "error.description"));
	else
		(void)apply_check(op, e, answer);
}

static void function_verify(struct apply_operation *op, struct apply_entry *e)
{
	if (e->action == APPLY_REMOVE) {
		apply_note(e, "with all its versions");
		return;
	}
	apply_versions_send(op, e, "TEST", version_tried);
	json_t *body = function_body(e);
	json_field_set(body, "load_only", json_true());
	apply_send(op, e, body, function_tried, "THEBES.FUNCTION.TEST.%s", e->name)->wait_ns = APPLY_FUNCTION_WAIT_NS;
}

static void function_added(struct apply_operation *op, struct apply_entry *e, json_t *answer)
{
	json_t *warnings = json_object_get(answer, "warnings");
	(void)apply_check(op, e, answer);
	for (size_t i = 0; i < json_array_size(warnings); i++)
		apply_warn(op, e, "%s", json_string_value(json_array_get(warnings, i)));
}

static void function_write(struct apply_operation *op, struct apply_entry *e)
{
	apply_versions_send(op, e, "ADD", apply_version_added);
	apply_send(op, e, function_body(e), function_added, "THEBES.FUNCTION.ADD.%s", e->name)->wait_ns =
		APPLY_FUNCTION_WAIT_NS;
}

static void function_remove(struct apply_operation *op, struct apply_entry *e)
{
	apply_send(op, e, json_object(), NULL, "THEBES.FUNCTION.DELETE.%s", e->name);
}

const struct apply_kind apply_functions = { .word = "function",
	.section = "functions",
	.fields = function_fields,
	.name_problem = apply_token_problem,
	.list_subject = "THEBES.FUNCTION.LIST",
	.list_key = "functions",
	.take = function_take,
	.read = function_read,
	.settle = function_settle,
	.verify = function_verify,
	.write = function_write,
	.remove = function_remove };

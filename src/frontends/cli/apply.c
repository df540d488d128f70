/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes apply` and `thebes export`. The operation of thebes/apply.h runs here, where the files and the environment are. */
#include "schemas/schemas.h"
#include "stations/loss.h"

#include <stdlib.h>

#include "thebes/apply.h"

enum { EXIT_DIFFERS = 3, CONTEXT_LINES = 2 };

/* ---- references ---- */

/* A path is relative to the folder of the file. */
static bool reference_read_file(
	const struct options *o, const struct apply_reference *r, struct buf *text, struct buf *problem)
{
	const char *applied = option_text(o, "file");
	const char *slash = strrchr(applied, '/');
	struct buf path = { 0 };
	enum schema_type type;
	if (*r->name != '/' && slash) buf_append(&path, applied, (size_t)(slash + 1 - applied));
	if (strcmp(r->name, "-") == 0 && !slash) buf_append_str(&path, "./");
	buf_append_str(&path, r->name);
	bool is_read = schema_file_load(buf_str(&path), text, problem);
	if (is_read && r->schema_type && schema_type_parse(slice_of_str(r->schema_type), &type)) {
		is_read = schema_text_bundle(o, type, buf_str(&path), text);
		if (!is_read) buf_printf(problem, "the files that %s refers to cannot be added", buf_str(&path));
	}
	buf_deinit(&path);
	return is_read;
}

static bool reference_read(void *owner, const struct apply_reference *r, struct buf *text, struct buf *problem)
{
	if (r->is_file) return reference_read_file(owner, r, text, problem);
	const char *value = getenv(r->name);
	if (value)
		buf_append_str(text, value);
	else
		buf_printf(problem, "the environment variable %.100s is not set", r->name);
	return value != NULL;
}

static json_t *apply_run(struct nats_conn *conn, const struct options *o, struct operation *op)
{
	json_t *result = operation_run(conn, o, op, NULL, NULL);
	(void)json_object_del(result, "cause");
	return result;
}

/* ---- the plan as text ---- */

static struct slice text_next_line(struct slice *text)
{
	ptrdiff_t end = slice_find(*text, '\n');
	struct slice line = end < 0 ? *text : slice_first(*text, (size_t)end);
	*text = slice_from(*text, line.n + 1);
	return line;
}

static void lines_show(char sign, struct slice text, size_t count_max)
{
	for (size_t i = 0; text.n && i < count_max; i++) {
		struct slice line = text_next_line(&text);
		(void)printf("      %c %.*s\n", sign, SLICE_FMT(line));
	}
}

static bool text_begins_line_at(struct slice text, size_t at) { return at == 0 || text.p[at - 1] == '\n'; }

/* Shows the lines between the common beginning and the common end. */
static void texts_show_difference(struct slice before, struct slice after)
{
	size_t shorter = size_min(before.n, after.n), head = 0, tail = 0;
	while (head < shorter && before.p[head] == after.p[head]) head++;
	while (!text_begins_line_at(before, head)) head--;
	while (head + tail < shorter && before.p[before.n - 1 - tail] == after.p[after.n - 1 - tail]) tail++;
	while (tail && !(text_begins_line_at(before, before.n - tail) && text_begins_line_at(after, after.n - tail)))
		tail--;
	size_t context = head;
	for (unsigned i = 0; i < CONTEXT_LINES && context; i++)
		for (context--; !text_begins_line_at(before, context);) context--;
	lines_show(' ', slice_from(slice_first(before, head), context), SIZE_MAX);
	lines_show('-', slice_from(slice_first(before, before.n - tail), head), SIZE_MAX);
	lines_show('+', slice_from(slice_first(after, after.n - tail), head), SIZE_MAX);
	lines_show(' ', slice_from(before, before.n - tail), CONTEXT_LINES);
}

static void field_show(json_t *row, bool is_new)
{
	const char *key = json_get_text(row, "field"), *before = json_get_text(row, "before"),
		   *after = json_get_text(row, "after");
	if (strchr(before, '\n') || strchr(after, '\n')) {
		output_line("    %s:", key);
		texts_show_difference(slice_of_str(before), slice_of_str(after));
	} else if (is_new) {
		output_line("    %s: %s", key, after);
	} else if (json_get_flag(row, "is_secret") && *before && *after) {
		output_line("    %s: (secret, sent again)", key);
	} else {
		output_line("    %s: %s -> %s", key, *before ? before : "(none)", *after ? after : "(none)");
	}
}

static const struct action_words {
	const char *action, *done;
	char sign;
} action_words[] = { { "create", "created", '+' }, { "update", "changed", '~' }, { "remove", "removed", '-' } };

static void change_show(json_t *change, bool has_fields)
{
	json_t *fields = json_object_get(change, "fields");
	const struct action_words *w = action_words;
	while (!json_field_is(change, "action", w->action)) w++;
	output_line("%c %s %s%s%s", w->sign, json_get_text(change, "kind"), json_get_text(change, "name"),
		json_get_field(change, "note") ? ": " : "", json_get_text(change, "note"));
	for (size_t i = 0; has_fields && i < json_array_size(fields); i++)
		field_show(json_array_get(fields, i), w == action_words);
	if (json_get_field(change, "loss"))
		output_line("    ! %s%s", json_get_flag(change, "loss.is_protected") ? "protected: " : "",
			json_get_text(change, "loss.text"));
}

static size_t changes_count(json_t *result, const char *action, const char *state)
{
	json_t *changes = json_object_get(result, "changes");
	size_t count = 0;
	for (size_t i = 0; i < json_array_size(changes); i++) {
		json_t *change = json_array_get(changes, i);
		count += (!action || json_field_is(change, "action", action)) && json_field_is(change, "state", state);
	}
	return count;
}

/* Of a new object, only a dry run shows the fields. */
static void changes_show(const struct options *o, json_t *result, const char *state)
{
	json_t *changes = json_object_get(result, "changes");
	for (size_t i = 0; i < json_array_size(changes); i++) {
		json_t *change = json_array_get(changes, i);
		if (json_field_is(change, "state", state))
			change_show(change, option_flag(o, "dry-run") || !json_field_is(change, "action", "create"));
	}
}

static void summary_show(const struct options *o, json_t *result)
{
	const bool is_dry_run = option_flag(o, "dry-run");
	const char *state = is_dry_run ? "planned" : "done";
	struct buf text = { 0 };
	for (size_t i = 0; i < COUNT_OF(action_words); i++) {
		size_t count = changes_count(result, action_words[i].action, state);
		if (count) buf_printf(&text, "%zu %s%s, ", count, is_dry_run ? "to be " : "", action_words[i].done);
	}
	output_line("%s%lld unchanged%s",
		text.n ? buf_str(&text) : "the server matches the file: ", json_get_number(result, "unchanged"),
		is_dry_run && text.n ? "; nothing was changed" : "");
	buf_deinit(&text);
}

/* Returns true if there is a problem. */
static bool findings_show(const struct options *o, json_t *result)
{
	json_t *warnings = json_object_get(result, "warnings"), *problems = json_object_get(result, "problems");
	const char *path = option_given_text(o, "file"), *file = strcmp(path, "-") == 0 ? "standard input" : path;
	for (size_t i = 0; i < json_array_size(warnings); i++)
		cli_warn(o, "%s", json_string_value(json_array_get(warnings, i)));
	for (size_t i = 0; i < json_array_size(problems); i++) {
		json_t *p = json_array_get(problems, i);
		if (json_get_field(p, "line"))
			(void)cli_fail(o, "%s:%lld: %s", file, json_get_number(p, "line"), json_get_text(p, "message"));
		else
			(void)cli_fail(o, "%s", json_get_text(p, "message"));
	}
	return json_array_size(problems) > 0;
}

/* ---- the commands ---- */

static int losses_confirm(const struct options *o, json_t *plan)
{
	json_t *change = apply_plan_find_loss(plan);
	const bool may_ask = cli_may_ask(o) && strcmp(option_text(o, "file"), "-") != 0;
	if (option_flag(o, "yes") || !change) return EXIT_DONE;
	changes_show(o, o->json ? NULL : plan, "planned");
	if (may_ask)
		return cli_confirm(o, "make these changes, with the losses that are marked with '!'?") ? EXIT_DONE
												       : EXIT_FAILED;
	return cli_usage_error(o, "%s %s%s the file %s. To confirm it, give -y; nothing was changed",
		json_get_text(change, "kind"), json_get_text(change, "name"),
		json_get_flag(change, "loss.is_protected") ? " is protected, and" : ":",
		json_get_text(change, "loss.text"));
}

/* Returns EXIT_DONE if the plan may be carried out. */
static int removals_confirm(const struct options *o, json_t *plan)
{
	size_t count = changes_count(plan, "remove", "planned");
	const char *plural = count == 1 ? "" : "s";
	if (count == 0 || option_flag(o, "yes")) return losses_confirm(o, plan);
	changes_show(o, o->json ? NULL : plan, "planned");
	if (!cli_can_confirm(o) || strcmp(option_text(o, "file"), "-") == 0 || o->json)
		return cli_usage_error(o, "to remove %zu object%s for good, give -y: %s; nothing was changed", count,
			plural, o->json ? "--json asks no question" : "standard input is not a terminal");
	return cli_confirm(o, "remove %zu object%s for good, and make the other changes?", count, plural) ? EXIT_DONE
													  : EXIT_FAILED;
}

static int outcome_show(const struct options *o, json_t *result)
{
	size_t done = changes_count(result, NULL, "done"), all = json_array_size(json_get_field(result, "changes"));
	if (o->json)
		(void)output_json(result);
	else
		changes_show(o, result, option_flag(o, "dry-run") ? "planned" : "done");
	if (findings_show(o, result))
		return all ? cli_fail(o, "%zu of %zu changes were made: apply the file again to make the others", done,
				     all)
			   : cli_fail(o, "nothing was changed");
	if (!o->json) summary_show(o, result);
	return option_flag(o, "exit-code") && all ? EXIT_DIFFERS : EXIT_DONE;
}

/* The name in the URL of the server counts too. */
static struct slice caller_name(const struct options *o)
{
	const char *scheme_end = strstr(o->server, "://"), *login = scheme_end ? scheme_end + 3 : o->server;
	if (*o->user || login[strcspn(login, "@,")] != '@') return slice_of_str(o->user);
	return slice_of(login, strcspn(login, ":@"));
}

static bool plan_is_valid(json_t *plan) { return json_array_size(json_get_field(plan, "problems")) == 0; }

/* An answer takes time. So this replaces *op and its *plan after a question, and asks again if the new plan differs. */
static int plan_confirm(struct nats_conn *conn, const struct options *o, struct slice text,
	const struct apply_options *options, struct operation **op, json_t **plan)
{
	for (;;) {
		const bool may_ask = changes_count(*plan, "remove", "planned") || apply_plan_find_loss(*plan);
		const int code = removals_confirm(o, *plan);
		if (code != EXIT_DONE || !may_ask || option_flag(o, "yes")) return code;

		json_auto_t *confirmed = apply_plan_revision_new(*plan);
		operation_free(*op);
		*op = apply_operation_new(text, options);
		*plan = apply_run(conn, o, *op);
		json_auto_t *current = apply_plan_revision_new(*plan);
		if (!plan_is_valid(*plan) || json_equal(confirmed, current)) return EXIT_DONE;
		cli_warn(o, "the server has changed since the question, so nothing was applied: this is the new plan");
	}
}

int cli_apply(struct nats_conn *conn, const struct options *given)
{
	struct options settled = *given, *o = &settled;
	const struct apply_options options = { .prunes = option_flag(o, "prune"),
		.updates_secrets = option_flag(o, "update-secrets"),
		.caller = caller_name(o),
		.read = reference_read,
		.owner = o };
	struct buf text = { 0 }, problem = { 0 };
	if (!*option_text(o, "file"))
		return cli_usage_error(o, "name the file with -f FILE, or standard input with -f -");
	if (option_flag(o, "exit-code") && !option_flag(o, "dry-run"))
		return cli_usage_error(o, "--exit-code goes with --dry-run");
	int code = schema_file_load(option_text(o, "file"), &text, &problem) ? EXIT_DONE
									     : cli_fail(o, "%s", buf_str(&problem));
	struct operation *op = code == EXIT_DONE ? apply_operation_new(buf_slice(&text), &options) : NULL;
	json_t *result = op ? apply_run(conn, o, op) : NULL;
	if (op && !option_flag(o, "dry-run") && plan_is_valid(result)) {
		code = plan_confirm(conn, o, buf_slice(&text), &options, &op, &result);
		if (code == EXIT_DONE && plan_is_valid(result)) apply_proceed(op);
		result = apply_run(conn, o, op);
	}
	if (code == EXIT_DONE) code = outcome_show(o, result);
	operation_free(op);
	buf_deinit(&text);
	buf_deinit(&problem);
	return code;
}

int cli_export(struct nats_conn *conn, const struct options *o)
{
	struct operation *op = apply_operation_new_export(&(struct apply_options) { .caller = caller_name(o) });
	json_t *result = apply_run(conn, o, op);
	int code = findings_show(o, result) ? EXIT_FAILED : EXIT_DONE;
	(void)json_object_del(result, "problems");
	if (code == EXIT_DONE && o->json)
		(void)output_json(result);
	else if (code == EXIT_DONE)
		(void)fputs(json_get_text(result, "text"), stdout);
	operation_free(op);
	return code;
}

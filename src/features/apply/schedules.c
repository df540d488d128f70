/* SPDX-License-Identifier: Apache-2.0 */
/* The recurring jobs of a station. Its first partition has them. */
#include "apply_internal.h"

#include "thebes/recurring.h"
#include "thebes/station.h"
#include "thebes/station_loss.h"

static const struct apply_field schedule_fields[] = {
	{ .key = "cron" },
	{ .key = "time_zone", .fallback = "UTC" },
	{ .key = "payload", .may_be_reference = true, .has_lines = true },
	{ .key = "encoding", .type = APPLY_WORD, .fallback = "utf8", .words = "utf8|base64" },
	{ .key = "headers", .type = APPLY_MAP },
	{ .key = "key" },
	{ .key = "overlap", .type = APPLY_WORD, .fallback = "allow", .words = "allow|skip" },
	{ 0 },
};

static void schedule_send(struct apply_operation *op, struct apply_entry *e, json_t *body /* taken */,
	apply_answer_fn *done, const char *request)
{
	struct buf stream = { 0 };
	station_name_internal(&stream, slice_of_str(e->station ? e->station->name : e->name), 1);
	apply_send(op, e, body, done, "THEBES.SCHEDULE.%s.%s", request, buf_str(&stream));
	buf_deinit(&stream);
}

/* A file has one text for each header, so the values of a repeated one are lines of it. */
static void schedule_headers_join(json_t *headers)
{
	const char *name;
	json_t *values;
	json_object_foreach(headers, name, values)
	{
		struct buf text = { 0 };
		for (size_t i = 0; i < json_array_size(values); i++)
			buf_printf(&text, "%s%.*s", i ? "\n" : "", SLICE_FMT(json_slice(json_array_get(values, i))));
		if (json_is_array(values)) json_field_set(headers, name, json_string(buf_str(&text)));
		buf_deinit(&text);
	}
}

static void schedule_headers_split(json_t *headers)
{
	const char *name;
	json_t *value;
	json_object_foreach(headers, name, value)
	{
		struct slice rest = json_slice(value);
		if (slice_find(rest, '\n') < 0) continue;
		json_t *values = json_array();
		for (ptrdiff_t end; (end = slice_find(rest, '\n')) >= 0; rest = slice_from(rest, (size_t)end + 1))
			(void)json_array_append_new(values, json_text_new(slice_first(rest, (size_t)end)));
		(void)json_array_append_new(values, json_text_new(rest));
		json_field_set(headers, name, values);
	}
}

static void schedules_listed(struct apply_operation *op, struct apply_entry *station, json_t *answer)
{
	json_t *entries = json_object_get(answer, "schedules");
	if (!apply_check_read(op, APPLY_SCHEDULE, station, answer)) return;
	for (size_t i = 0; i < json_array_size(entries); i++) {
		json_t *definition = json_object_get(json_array_get(entries, i), "definition");
		if (recurring_name_problem(json_get_text(definition, "name"))) continue;
		schedule_headers_join(json_object_get(definition, "headers"));
		struct apply_entry *e = apply_entry_of(op, APPLY_SCHEDULE, station, json_get_text(definition, "name"));
		apply_entry_found(e, json_incref(definition), NULL);
		apply_entry_set_owner_problem(e, json_get_slice(json_array_get(entries, i), "owner"),
			json_get_text(json_array_get(entries, i), OWNER_PROBLEM_KEY));
		station->has_schedules = true;
	}
	if (json_get_number(answer, "next"))
		schedule_send(op, station, json_pack("{s:I}", "from", json_get_number(answer, "next")),
			schedules_listed, "DEFINITIONS");
}

void apply_schedules_read(struct apply_operation *op, struct apply_entry *station)
{
	schedule_send(op, station, json_object(), schedules_listed, "DEFINITIONS");
}

static json_t *schedule_body_new(const struct apply_entry *e)
{
	json_t *body = json_deep_copy(e->wanted);
	json_field_set(body, "name", json_string(e->name));
	schedule_headers_split(json_object_get(body, "headers"));
	return body;
}

static void schedule_settle(struct apply_operation *op, struct apply_entry *e)
{
	struct js_error error;
	json_t *given = schedule_body_new(e), *definition = recurring_definition_new(given, &error);
	json_decref(given);
	if (!definition) {
		(void)apply_refuse_error(op, e, &error);
		return;
	}
	(void)json_object_del(definition, "name");
	schedule_headers_join(json_object_get(definition, "headers"));
	json_decref(e->wanted);
	e->wanted = definition;
}

static void schedule_verify(struct apply_operation *op, struct apply_entry *e)
{
	(void)op;
	if (e->action == APPLY_REMOVE) apply_loss_note(e, json_pack("{s:i}", "recurring_jobs", 1));
}

static void schedule_write(struct apply_operation *op, struct apply_entry *e)
{
	schedule_send(op, e, schedule_body_new(e), NULL, "SET");
}

static void schedule_remove(struct apply_operation *op, struct apply_entry *e)
{
	/* The loss of schedule_verify has been confirmed. */
	schedule_send(op, e, json_pack("{s:s,s:b}", "name", e->name, JS_ACCEPT_LOSS, true), NULL, "CANCEL");
}

const struct apply_kind apply_schedules = { .word = "schedule",
	.section = "schedules",
	.fields = schedule_fields,
	.name_problem = recurring_name_problem,
	.settle = schedule_settle,
	.verify = schedule_verify,
	.write = schedule_write,
	.remove = schedule_remove };

/* SPDX-License-Identifier: Apache-2.0 */
/* A terminal has no charts, so `thebes history` prints the recorded metrics of an object as a table, the oldest step first. */
#include <ctype.h>

#include "backup/backup.h"
#include "reports.h"

enum { HISTORY_COLUMN_WIDTH_MIN = 10 };

/* Returns NULL if the arguments name no object. */
static json_t *history_body_new(const struct options *o)
{
	static const char *const kinds[] = { "station", "stream", "flow", "node" };
	if (o->arg_count == 0) return json_object();
	if (!*o->args[o->arg_count - 1]) return NULL;
	if (o->arg_count == 1 && strcmp(o->args[0], "node") == 0) return json_pack("{s:s}", "node", "*");
	if (o->arg_count == 3 && strcmp(o->args[0], "group") == 0)
		return json_pack("{s:s,s:s}", "station", o->args[1], "group", o->args[2]);
	for (size_t i = 0; o->arg_count == 2 && i < COUNT_OF(kinds); i++)
		if (strcmp(o->args[0], kinds[i]) == 0) return json_pack("{s:s}", kinds[i], o->args[1]);
	return NULL;
}

static bool history_step_has_value(json_t *metrics, size_t step)
{
	for (void *at = json_object_iter(metrics); at; at = json_object_iter_next(metrics, at))
		if (json_is_number(json_array_get(json_object_iter_value(at), step))) return true;
	return false;
}

static void history_add_value(struct table *table, const char *name, const json_t *value)
{
	const double number = json_number_value(value);
	if (!json_is_number(value))
		table_add_text(table, "-");
	else if (!strstr(name, "bytes") || !json_is_integer(value))
		table_add_format(table, number < 100 ? "%.3g" : "%.0f", number);
	else
		table_add_text(table, size_text_of((uint64_t)json_integer_value(value)).text);
}

/* Returns the number of steps. */
static size_t history_add_columns(struct table *table, json_t *metrics)
{
	struct buf title = { 0 };
	size_t step_count = 0;
	for (void *at = json_object_iter(metrics); at; at = json_object_iter_next(metrics, at)) {
		buf_clear(&title);
		for (const char *c = json_object_iter_key(at); *c; c++)
			buf_append_byte(&title, (uint8_t)toupper((uint8_t)*c));
		const int width = (int)size_max(title.n, HISTORY_COLUMN_WIDTH_MIN);
		table_add_columns(
			table, &(struct column) { buf_str(&title), width, COLUMN_SPACED | COLUMN_OPTIONAL }, 1);
		step_count = size_max(step_count, json_array_size(json_object_iter_value(at)));
	}
	buf_deinit(&title);
	return step_count;
}

/* Prints one line for a run of gaps. */
static void history_print_series(const json_t *answer, const json_t *series)
{
	json_t *metrics = json_object_get(series, "figures");
	const uint64_t step_ns = MILLIS(json_get_count(answer, "step_ms"));
	struct buf step = { 0 };
	value_print_duration(&step, step_ns);
	output_line(
		"%s %s, in steps of %s", json_get_text(series, "kind"), json_get_text(series, "name"), buf_str(&step));
	buf_deinit(&step);

	struct table table;
	table_init(&table, &(struct column) { "TIME", -20, 0 }, 1);
	table.has_empty_heading = true;
	const size_t count = history_add_columns(&table, metrics);
	for (size_t i = 0; i < count; i++) {
		const bool is_gap = !history_step_has_value(metrics, i);
		if (is_gap && i > 0 && !history_step_has_value(metrics, i - 1)) continue;

		json_t *time = json_time_new((int64_t)(MILLIS(json_get_count(answer, "start_ms")) + i * step_ns));
		table_add_format(&table, "%.19sZ", json_string_value(time));
		for (void *at = json_object_iter(metrics); at && !is_gap; at = json_object_iter_next(metrics, at))
			history_add_value(
				&table, json_object_iter_key(at), json_array_get(json_object_iter_value(at), i));
		table_end_row(&table, is_gap ? "no figures" : "");
		json_decref(time);
	}
	table_finish(&table);
}

static int history_print_answer(const struct options *o, const json_t *answer)
{
	const json_t *series = json_object_get(answer, "series"), *missing = json_object_get(answer, "missing");
	struct api_failure f;
	if (!json_field_is(answer, "type", "io.nats.jetstream.api.v1.history_series_response"))
		return cli_fail(o, "this server has no history: only Thebes has one");
	api_failure_of(&f, json_object_get(answer, "error"));
	if (f.code) return cli_fail(o, "%s", f.text);
	if (!json_get_flag(answer, "enabled"))
		return cli_fail(o, "this server records no history: set history.enabled");
	if (o->json) return output_json(answer);
	for (size_t i = 0; i < json_array_size(series); i++) {
		if (i) output_line("%s", "");
		history_print_series(answer, json_array_get(series, i));
	}
	for (size_t i = 0; i < json_array_size(missing); i++) {
		const char *node = json_string_value(json_array_get(missing, i));
		const char *until = node ? history_copied_until(answer, node) : NULL;
		if (until)
			output_line("incomplete: node %s is down; another node has copied its figures until %.19sZ",
				node, until);
		else if (node)
			output_line("incomplete: node %s is down, or has no history", node);
	}
	if (json_get_number(answer, "omitted"))
		output_line("incomplete: history.max_memory leaves out %lld of the partitions",
			json_get_number(answer, "omitted"));
	return EXIT_DONE;
}

static bool history_has_metrics(const json_t *answer)
{
	json_t *metrics = json_object_get(json_array_get(json_object_get(answer, "series"), 0), "figures"), *values;
	const char *name;
	json_object_foreach(metrics, name, values)
	{
		for (size_t i = 0; i < json_array_size(values); i++)
			if (json_is_number(json_array_get(values, i))) return true;
	}
	return false;
}

/* The server answers for any name, because a removed group keeps its history. */
static void history_warn_of_missing_group(struct nats_conn *conn, const struct options *o)
{
	struct api_failure f;
	json_t *info = api_try(
		conn, o, json_pack("{s:s,s:s}", "station", o->args[1], "group", o->args[2]), &f, "THEBES.GROUP.INFO");
	if (!info && f.code == js_error_code(JS_GROUP_NOT_FOUND))
		cli_warn(o, "station %s has no group %s: `thebes group ls` lists them", o->args[1], o->args[2]);
	json_decref(info);
}

int cli_history_series(struct nats_conn *conn, const struct options *o)
{
	struct api_failure f;
	json_t *body = history_body_new(o);
	if (!body)
		return cli_usage_error(o, "usage: thebes history [station NAME | stream NAME | group STATION NAME | "
					  "flow NAME | node [NAME] | events]");
	if (options_fill_body(o, body) != EXIT_DONE) {
		json_decref(body);
		return EXIT_USAGE;
	}
	json_t *answer = api_exchange(conn, o, body, &f, "THEBES.HISTORY.SERIES");
	int code = answer ? history_print_answer(o, answer) : cli_fail(o, "%s", f.text);
	if (code == EXIT_DONE && o->arg_count == 3 && !history_has_metrics(answer))
		history_warn_of_missing_group(conn, o);
	json_decref(answer);
	return code;
}

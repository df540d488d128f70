/* SPDX-License-Identifier: Apache-2.0 */
/* A terminal has no charts, so `thebes history` prints the recorded metrics of an object as a table, the oldest step first. */
#include <ctype.h>

#include "backup/backup.h"
#include "cli_internal.h"

enum { HISTORY_COLUMN_WIDTH_MIN = 10 };

static bool history_body_set_time(json_t *body, const struct options *o, unsigned option, const char *text)
{
	const char *name = cli_options[option].name;
	uint64_t ago_ns;
	int64_t ns;
	if (!option_is_given(o, option)) return true;
	if (value_parse_duration(slice_of_str(text), &ago_ns))
		json_field_set(body, name, json_string(text)); /* by the clock of the server */
	else if (value_parse_time(text, 0, &ns))
		json_field_set(body, name, json_time_new(ns));
	else
		(void)cli_usage_error(
			o, "--%s: \"%s\" is not a time such as 24h, 7d or '2026-03-01 14:30'", name, text);
	return json_object_get(body, name) != NULL;
}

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

static int history_column_width(const char *name) { return (int)size_max(strlen(name), HISTORY_COLUMN_WIDTH_MIN); }

/* Appends the columns of a step. Returns false if it is a gap. */
static bool history_print_step(struct buf *line, json_t *metrics, size_t step)
{
	struct buf text = { 0 };
	const char *name;
	json_t *values;
	bool has_value = false;
	json_object_foreach(metrics, name, values)
	{
		const json_t *value = json_array_get(values, step);
		double number = json_number_value(value);
		buf_clear(&text);
		if (!json_is_number(value))
			buf_append_byte(&text, '-');
		else if (strstr(name, "bytes") && json_is_integer(value))
			buf_append_str(&text, size_text_of((uint64_t)json_integer_value(value)).text);
		else
			buf_printf(&text, number < 100 ? "%.3g" : "%.0f", number);
		buf_printf(line, "  %*s", history_column_width(name), buf_str(&text));
		has_value |= json_is_number(value);
	}
	buf_deinit(&text);
	return has_value;
}

/* Prints one line for a run of gaps. */
static void history_print_series(const json_t *answer, const json_t *series)
{
	json_t *metrics = json_object_get(series, "figures"), *values;
	uint64_t step_ns = MILLIS(json_get_count(answer, "step_ms"));
	struct buf line = { 0 };
	const char *name;
	size_t count = 0;
	bool is_in_gap = false;
	value_print_duration(&line, step_ns);
	output_line(
		"%s %s, in steps of %s", json_get_text(series, "kind"), json_get_text(series, "name"), buf_str(&line));
	buf_clear(&line);
	json_object_foreach(metrics, name, values)
	{
		buf_printf(&line, "  %*s", history_column_width(name), name);
		count = size_max(count, json_array_size(values));
	}
	for (size_t i = 0; i < line.n; i++) line.p[i] = (uint8_t)toupper(line.p[i]);
	output_line("%-20s%s", "TIME", buf_str(&line));
	for (size_t i = 0; i < count; i++) {
		json_t *time = json_time_new((int64_t)(MILLIS(json_get_count(answer, "start_ms")) + i * step_ns));
		buf_clear(&line);
		bool is_gap = !history_print_step(&line, metrics, i);
		if (!is_gap || !is_in_gap)
			output_line("%.19sZ%s", json_string_value(time), is_gap ? "  no figures" : buf_str(&line));
		is_in_gap = is_gap;
		json_decref(time);
	}
	buf_deinit(&line);
}

static int history_print_answer(const struct options *o, const json_t *answer)
{
	const json_t *series = json_object_get(answer, "series"), *missing = json_object_get(answer, "missing");
	struct api_failure f;
	if (!json_field_is(answer, "type", "io.nats.jetstream.api.v1.history_series_response"))
		return cli_fail(o, "this server has no history: it needs a later version of Thebes");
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
	if (!history_body_set_time(body, o, OPTION_since, o->since) ||
		!history_body_set_time(body, o, OPTION_until, o->until)) {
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

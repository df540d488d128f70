/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes queue ls` and `info`. The text is printed from the report that --json prints. */
#include "queues/queues.h"
#include "command_table.h"
#include "stations/stations.h"

#include "thebes/job_report.h"
#include "thebes/station_queue.h"

enum { LABEL_WIDTH = 14 };

json_t *queue_read(struct nats_conn *conn, const struct options *o, bool is_for_display)
{
	struct api_failure f;
	json_t *body = station_body(o);
	json_field_set(body, "partial", json_boolean(is_for_display));
	json_field_set(body, "clients", json_boolean(is_for_display));
	json_t *result = station_request(conn, o, REQUEST_QUEUE_INFO, body, &f);
	json_t *report = f.code ? NULL : json_incref(json_object_get(result, "queue"));
	if (!report) station_find_fail(o, result, &f);
	json_decref(result);
	return report;
}

static void state_append(struct buf *to, bool applies, const char *state)
{
	if (applies) buf_printf(to, "%s%s", to->n ? ", " : "", state);
}

static void queue_print_state(struct buf *to, json_t *report)
{
	const bool is_known = json_object_get(report, "group") != NULL;
	state_append(to, json_get_flag(report, "paused"), "paused");
	state_append(to, json_get_flag(report, "partial"), "no leader");
	state_append(to, json_get_flag(report, "damaged"), "damaged");
	state_append(to, json_object_get(report, "filter_subjects") != NULL, "subject filter");
	state_append(to, json_is_null(json_object_get(report, "group")), "no group");
	if (!to->n) buf_append_str(to, is_known ? "active" : "?");
}

/* ---- ls ---- */

static const enum job_state shown_states[] = { JOB_WAITING, JOB_RUNNING, JOB_RETRYING, JOB_DELAYED, JOB_DEAD };

static void queue_add_row(struct table *table, json_t *report)
{
	struct buf state = { 0 };
	table_add_text(table, json_get_text(report, "queue"));
	for (size_t i = 0; i < COUNT_OF(shown_states); i++) {
		json_t *count = json_object_get(json_object_get(report, "jobs"), job_state_name(shown_states[i]));
		if (count)
			table_add_number(table, json_integer_value(count));
		else
			table_add_text(table, "?");
	}
	queue_print_state(&state, report);
	table_add_buf(table, &state);
	table_end_row(table, "");
}

struct queue_listing {
	const struct options *o;
	struct table table;
	size_t count;
};

static void queue_list_print(void *arg, json_t *report)
{
	struct queue_listing *l = arg;
	l->count++;
	if (l->o->json)
		(void)output_json(report);
	else
		queue_add_row(&l->table, report);
}

int cli_queue_ls(struct nats_conn *conn, const struct options *o)
{
	static const struct column columns[] = { { "QUEUE", -24, 0 }, { "WAITING", 9, 0 }, { "RUNNING", 8, 0 },
		{ "RETRYING", 8, 0 }, { "DELAYED", 8, 0 }, { "DEAD", 8, 0 },
		{ "STATE", 0, COLUMN_SPACED | COLUMN_PROSE } };
	struct api_failure f;
	struct queue_listing l = { .o = o };
	table_init(&l.table, columns, COUNT_OF(columns));
	json_t *result = station_request_pages(
		conn, o, REQUEST_QUEUE_LIST, json_pack("{s:b}", "partial", true), queue_list_print, &l, &f);
	table_finish(&l.table);

	station_warn_of_hidden(o, result);
	int code = f.code ? cli_fail(o, "%s", f.text) : cli_warn_partial(o, result);
	if (!f.code && json_object_get(result, "doubt"))
		code = cli_fail(o, "queues may be missing here: %s", json_get_text(result, "doubt.reason"));
	if (code == EXIT_DONE && l.count == 0 && !o->json)
		output_line("%s", json_get_flag(result, "restricted") ? "no queues that this user may use"
								      : "no queues yet: thebes queue add NAME");
	json_decref(result);
	return code;
}

/* ---- info ---- */

static void setting_print_scalar(struct buf *to, const struct setting *row, json_t *value)
{
	if (json_is_string(value))
		buf_append_str(to, json_string_value(value));
	else if (row->type == SETTING_DURATION || row->type == SETTING_DURATIONS)
		value_print_duration(to, (uint64_t)json_integer_value(value));
	else if (row->type == SETTING_SIZE)
		buf_append_str(to, size_exact((uint64_t)json_integer_value(value)).text);
	else
		buf_append_u64(to, (uint64_t)json_integer_value(value));
}

static void setting_print(struct buf *to, const struct setting *row, json_t *value)
{
	if (!json_is_array(value)) setting_print_scalar(to, row, value);
	for (size_t i = 0; i < json_array_size(value); i++) {
		if (i) buf_append_byte(to, ',');
		setting_print_scalar(to, row, json_array_get(value, i));
	}
}

static bool setting_is_usual(const struct setting *row, json_t *value)
{
	if (json_is_integer(value)) return (uint64_t)json_integer_value(value) == setting_default(row);
	if (json_is_string(value)) return strcmp(json_string_value(value), row->fallback) == 0;
	return !json_is_true(value) && json_array_size(value) == 0;
}

/* Appends the settings that have no line of their own, as options, unless they have their default. */
static void settings_print_others(struct buf *to, const struct setting *table, json_t *settings)
{
	static const char shown[] =
		"partitions|replicas|protect|ack_wait|auto_renew|max_deliveries|retry_delay|rate|dls_max_age|dls_full|"
		"keep_finished";
	for (const struct setting *row = table; row->key; row++) {
		json_t *value = json_object_get(settings, row->key);
		if (cli_word_is_listed(shown, slice_of_str(row->key)) || setting_is_usual(row, value)) continue;
		buf_printf(to, "%s%s%s", to->n ? " " : "", row->option, json_is_true(value) ? "" : " ");
		if (!json_is_true(value)) setting_print(to, row, value);
	}
}

/* `none` stands for 0 and for an empty value. `after` follows any other. */
static void queue_show_setting(
	json_t *settings, const char *label, const char *key, const char *after, const char *none)
{
	json_t *value = json_object_get(settings, key);
	struct buf text = { 0 };
	if (json_integer_value(value) || json_string_length(value) || json_array_size(value))
		setting_print(&text, setting_find(key), value);
	output_field(LABEL_WIDTH, label, "%s%s", text.n ? buf_str(&text) : none, text.n ? after : "");
	buf_deinit(&text);
}

static void queue_show_settings(json_t *report)
{
	json_t *settings = json_object_get(report, "settings");
	struct buf others = { 0 };
	if (json_get_field(settings, "ack_wait")) {
		queue_show_setting(settings, "ack wait", "ack_wait", "", "none");
		queue_show_setting(
			settings, "job timeout", "auto_renew", " (--auto-renew)", "the ack wait (--auto-renew is off)");
		queue_show_setting(settings, "max deliveries", "max_deliveries", "", "no limit");
		queue_show_setting(settings, "retry delay", "retry_delay", "", "none");
		queue_show_setting(settings, "rate", "rate", "", "no limit");
	}
	if (!json_field_is(settings, "dead_letters", "off"))
		queue_show_setting(settings, "dead letters", "dls_max_age", " until they expire", "kept until removed");
	queue_show_setting(settings, "keep finished", "keep_finished", "", "off");
	output_field(LABEL_WIDTH, "protected", "%s", json_get_flag(settings, "protect") ? "yes" : "no");

	const long long partitions = json_get_number(report, "partitions");
	output_field(LABEL_WIDTH, "replicas", "%lld%s", json_get_number(report, "replicas"),
		json_get_flag(settings, "auto_replicas") ? " (auto)" : "");
	if (partitions > 1) output_field(LABEL_WIDTH, "partitions", "%lld", partitions);
	settings_print_others(&others, group_settings, settings);
	settings_print_others(&others, station_settings, settings);
	if (others.n) output_field(LABEL_WIDTH, "other settings", "%s", buf_str(&others));
	buf_deinit(&others);
}

static void queue_show_jobs(json_t *report)
{
	const char *name = json_get_text(report, "queue");
	struct buf text = { 0 };
	for (size_t i = 0; i < COUNT_OF(shown_states); i++) {
		const char *state = job_state_name(shown_states[i]);
		json_t *count = json_object_get(json_object_get(report, "jobs"), state);
		if (count) buf_printf(&text, "%s%lld %s", text.n ? ", " : "", json_integer_value(count), state);
	}
	output_field(LABEL_WIDTH, "jobs", "%s%s", buf_str(&text),
		json_object_get(report, "group") ? "" : "; the other counts need the permission to read the queue");
	buf_deinit(&text);

	if (json_get_field(report, "jobs.completed"))
		output_field(LABEL_WIDTH, "finished jobs", "%lld completed, %lld cancelled",
			json_get_number(report, "jobs.completed"), json_get_number(report, "jobs.cancelled"));
	if (json_get_number(report, "evicted_early"))
		output_field(LABEL_WIDTH, "evicted early", "%lld finished jobs, before --keep-finished was over",
			json_get_number(report, "evicted_early"));
	if (json_get_field(report, "oldest_age"))
		output_field(LABEL_WIDTH, "oldest job", "added %s ago",
			age_shown(json_get_number(report, "oldest_age")).text);
	if (json_get_field(report, "filter_subjects"))
		output_field(LABEL_WIDTH, "subject filter",
			"the counts omit the jobs that it excludes: `thebes group info %s %s`", name,
			json_get_text(report, "group"));
	const bool lacks_letters =
		json_field_is(report, "settings.dead_letters", "off") && json_get_field(report, "group");
	if (json_get_number(report, "jobs.dead") && lacks_letters)
		output_field(LABEL_WIDTH, "dead jobs",
			"dead letters are off, so they stay in the queue. Fix the cause, and run all stored jobs "
			"again: "
			"`thebes group reset %s %s --from first -y`",
			name, json_get_text(report, "group"));
	else if (json_get_number(report, "jobs.dead"))
		output_field(LABEL_WIDTH, "dead jobs", "`thebes dlq ls %s` shows their errors", name);
	if (json_get_number(report, "recurring"))
		output_field(LABEL_WIDTH, "recurring jobs", "%lld: `thebes schedule ls %s`",
			json_get_number(report, "recurring"), name);
	if (json_get_field(report, "workers"))
		output_field(LABEL_WIDTH, "workers", "%lld connected", json_get_number(report, "workers"));
}

static void queue_show_groups(json_t *report)
{
	const char *name = json_get_text(report, "queue"), *group = json_get_text(report, "group");
	const size_t count = json_array_size(json_object_get(report, "other_groups"));
	if (json_is_null(json_object_get(report, "group")))
		output_field(LABEL_WIDTH, "group", "none, so new jobs are refused: `thebes queue add %s`", name);
	else if (count)
		output_field(LABEL_WIDTH, "groups", "%s is shown; %zu more run%s every job too: `thebes group ls %s`",
			group, count, count == 1 ? "s" : "", name);
	else if (*group && strcmp(group, QUEUE_GROUP) != 0)
		output_field(LABEL_WIDTH, "group", "%s", group);
}

static void queue_show(json_t *report)
{
	const char *until = json_get_text(report, "paused_until");
	struct buf state = { 0 };
	queue_print_state(&state, report);
	if (*until) buf_printf(&state, " (resumes at %.19sZ)", until);
	output_line("queue %s", json_get_text(report, "queue"));
	if (strcmp(buf_str(&state), "?") != 0) output_field(LABEL_WIDTH, "state", "%s", buf_str(&state));
	buf_deinit(&state);

	queue_show_jobs(report);
	queue_show_groups(report);
	output_field(LABEL_WIDTH, "size", "%s", size_shown(json_get_number(report, "bytes")).text);
	queue_show_settings(report);
}

int cli_queue_info(struct nats_conn *conn, const struct options *o)
{
	json_t *report = queue_read(conn, o, true);
	if (!report) return EXIT_FAILED;
	if (o->json)
		(void)output_json(report);
	else
		queue_show(report);
	const int code = cli_warn_partial(o, report);
	json_decref(report);
	return code;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes group ls` and `info`. A report is the JSON object that --json prints: the state of a group, added up over its
 * partitions. The text is printed from the same object. */
#include "groups/consumer_group.h"
#include "groups/jobs.h"
#include "reports.h"

#include "thebes/base/command_words.h"
#include "thebes/station.h"

/* ---- reports ---- */

/* Appends "orders billing". */
static void report_print_words(struct buf *to, json_t *report)
{
	words_append_name(to, json_get_text(report, "station"));
	words_append_name(to, json_get_text(report, "group"));
}

/* Replaces the position of a reset with guards by a remark. Returns the report. */
static json_t *report_explain_reset(json_t *report)
{
	struct buf words = { 0 }, text = { 0 };
	if (!json_object_get(report, "reset")) return report;
	bool is_running = json_get_flag(report, "reset.running");
	report_print_words(&words, report);
	consumer_group_print_reset(&text, buf_str(&words), is_running, json_get_text(report, "reset.position"));
	json_field_set(report, "reset", json_pack("{s:b,s:s}", "running", is_running, "remark", buf_str(&text)));
	buf_deinit(&words);
	buf_deinit(&text);
	return report;
}

json_t *consumer_group_report(json_t *result) { return report_explain_reset(json_object_get(result, "group")); }

/* ---- text ---- */

/* Appends the age; "-" without a message, "?" if its time is unknown. */
static void report_print_age(struct buf *to, json_t *oldest)
{
	if (json_object_get(oldest, "age"))
		buf_append_str(to, age_shown(json_get_number(oldest, "age")).text);
	else
		buf_append_str(to, json_is_null(oldest) ? "-" : "?");
}

/* Appends a remark if the group needs the user's attention. */
static void report_print_remark(struct buf *to, json_t *report)
{
	if (json_object_get(report, "reset")) {
		buf_append_str(to, json_get_text(report, "reset.remark"));
	} else if (json_get_flag(report, "partial")) {
		buf_append_str(to, "partial: ");
		partial_print(to, report);
	} else if (json_object_get(report, "suspended")) {
		buf_append_str(to, "suspended: its owner has lost permission to use it");
	} else if (json_object_get(report, "temporary")) {
		buf_append_str(to, "temporary");
	} else if (json_get_number(report, "missing_partitions") > 0) {
		buf_printf(to, "missing on %lld of the partitions: thebes group add ",
			json_get_number(report, "missing_partitions"));
		report_print_words(to, report);
	} else if (json_object_get(report, "paused")) {
		buf_append_str(to, "paused");
	}
}

static const char *row_state(json_t *row)
{
	return json_get_field(row, "state") ? json_get_text(row, "state") : "unknown";
}

static const struct column report_columns[] = { { "LAG", 10, 0 }, { "UNACKED", 9, 0 },
	{ "DELIVERIES", 11, COLUMN_OPTIONAL }, { "REDELIVERED", 11, COLUMN_OPTIONAL }, { "MEMBERS", 8, 0 },
	{ "OLDEST SEQ", 11, COLUMN_OPTIONAL }, { "AGE", 10, 0 }, { "STATE", 0, COLUMN_SPACED } };

/* Adds the cells of a report or of one of its partitions. */
static void report_add_cells(struct table *table, json_t *row)
{
	json_t *oldest = json_object_get(row, "oldest_unacknowledged");
	struct buf age = { 0 };
	char seq[24] = "-";
	if (!json_is_null(oldest)) (void)snprintf(seq, sizeof seq, "%lld", json_get_number(oldest, "seq"));
	report_print_age(&age, oldest);

	table_add_number(table, json_get_number(row, "lag"));
	table_add_number(table, json_get_number(row, "unacknowledged"));
	table_add_number(table, json_get_number(row, "deliveries"));
	table_add_number(table, json_get_number(row, "redelivered"));
	table_add_number(table, json_get_number(row, "members"));
	table_add_text(table, seq);
	table_add_buf(table, &age);
	table_add_text(table, row_state(row));
}

static void report_print_partitions(json_t *rows)
{
	struct table table;
	table_init(&table, &(struct column) { "PARTITION", 9, 0 }, 1);
	table_add_columns(&table, report_columns, COUNT_OF(report_columns));
	table.indent = 2;

	for (size_t i = 0; i < json_array_size(rows); i++) {
		json_t *row = json_array_get(rows, i);
		table_add_number(&table, json_get_number(row, "partition"));
		if (!json_get_flag(row, "no_leader")) report_add_cells(&table, row);
		table_end_row(&table, json_get_flag(row, "no_leader") ? "no leader" : "");
	}
	table_finish(&table);
}

static void report_print_oldest(json_t *report)
{
	json_t *oldest = json_object_get(report, "oldest_unacknowledged");
	struct buf text = { 0 };
	if (json_is_null(oldest)) return;
	buf_printf(&text, "sequence %lld", json_get_number(oldest, "seq"));
	if (json_array_size(json_object_get(report, "partitions")) > 1)
		buf_printf(&text, " of partition %lld", json_get_number(oldest, "partition"));
	if (json_object_get(oldest, "age")) {
		buf_append_str(&text, ", stored ");
		report_print_age(&text, oldest);
		buf_append_str(&text, " ago");
	}
	bool is_delivered = json_is_true(json_object_get(oldest, "delivered"));
	output_field(22, "oldest unacknowledged", "%s, %s", buf_str(&text),
		is_delivered ? "delivered" : "not delivered yet");
	buf_deinit(&text);
}

static void report_print_settings(json_t *report)
{
	json_t *backoff = json_object_get(report, "backoff");
	struct buf waits = { 0 };
	if (!backoff) return; /* no partition has the group */
	for (size_t i = 0; i < json_array_size(backoff); i++) {
		if (i) buf_append_byte(&waits, ',');
		value_print_duration(&waits, (uint64_t)json_integer_value(json_array_get(backoff, i)));
	}
	if (waits.n == 0) value_print_duration(&waits, (uint64_t)json_get_number(report, "ack_wait"));
	output_field(22, json_array_size(backoff) ? "backoff" : "ack wait", "%s", buf_str(&waits));
	if (json_get_number(report, "max_deliveries"))
		output_field(22, "max deliveries", "%lld", json_get_number(report, "max_deliveries"));
	else
		output_field(22, "max deliveries", "no limit");
	json_t *delays = json_object_get(report, "retry_delay");
	buf_clear(&waits);
	for (size_t i = 0; i < json_array_size(delays); i++) {
		if (i) buf_append_byte(&waits, ',');
		value_print_duration(&waits, (uint64_t)json_integer_value(json_array_get(delays, i)));
	}
	if (waits.n) output_field(22, "retry delay", "%s", buf_str(&waits));
	buf_clear(&waits);
	value_print_duration(&waits, json_get_count(report, "auto_renew"));
	if (json_get_count(report, "auto_renew")) output_field(22, "job timeout", "%s", buf_str(&waits));
	if (json_get_field(report, "ordered_by"))
		output_field(22, "ordered by", "%s", json_get_text(report, "ordered_by"));
	if (json_get_number(report, "per_key"))
		output_field(22, "per key", "%lld at once", json_get_number(report, "per_key"));
	if (json_get_number(report, "waiting_for_key"))
		output_field(22, "waiting for their key", "%lld", json_get_number(report, "waiting_for_key"));
	if (json_get_field(report, "rate")) output_field(22, "rate", "%s", json_get_text(report, "rate"));
	json_t *filters = json_object_get(report, "filter_subjects");
	for (size_t i = 0; i < json_array_size(filters); i++)
		output_field(22, i ? "" : "subject filter", "%s", json_string_value(json_array_get(filters, i)));
	if (json_get_field(report, "where")) output_field(22, "where", "%s", json_get_text(report, "where"));
	if (json_get_number(report, "unevaluated"))
		output_field(22, "not evaluated", "%lld, skipped: not JSON, of a wrong type, or beyond a limit",
			json_get_number(report, "unevaluated"));
	buf_deinit(&waits);
}

static const char *report_missed_prefix(json_t *report)
{
	return json_get_flag(report, "missed_upper_bound") ? "at most " : "";
}

static void report_print(const struct consumer_group *g, json_t *report)
{
	json_t *rows = json_object_get(report, "partitions");
	struct buf text = { 0 };
	output_field(22, "state", "%s", row_state(report));
	if (json_get_field(report, "creator")) output_field(22, "creator", "%s", json_get_text(report, "creator"));
	if (json_get_flag(report, "local"))
		output_field(22, "local", "only this region has it, and retention does not wait for it");
	if (json_get_field(report, "missed"))
		output_field(22, "missed", "%s%lld, removed before their ack", report_missed_prefix(report),
			json_get_number(report, "missed"));
	if (json_get_number(report, "missed_unacknowledged"))
		output_field(22, "  to do", "recover them from their source, then run `thebes group ack-missed %s`",
			g->words);
	output_field(22, "lag", "%lld", json_get_number(report, "lag"));
	output_field(22, "unacknowledged", "%lld, %lld of them redelivered", json_get_number(report, "unacknowledged"),
		json_get_number(report, "redelivered"));
	output_field(22, "backlog", "%lld", json_get_number(report, "lag") + json_get_number(report, "unacknowledged"));
	jobs_show_counts(json_object_get(report, "jobs"), 22);
	jobs_show_active(g->conn, g->o, json_get_text(report, "group"), json_object_get(report, "jobs"), 22,
		json_array_size(rows) > 1);
	report_print_oldest(report);
	output_field(22, "deliveries", "%lld", json_get_number(report, "deliveries"));
	output_field(22, "dead letters", "%lld", json_get_number(report, "dead_letters"));
	output_field(22, "members", "%lld waiting for messages", json_get_number(report, "members"));
	report_print_settings(report);
	report_print_remark(&text, report);
	if (text.n) output_field(22, "remark", "%s", buf_str(&text));
	if (json_array_size(rows) > 1) report_print_partitions(rows);
	buf_deinit(&text);
}

/* ---- info ---- */

static void findings_print(json_t *findings)
{
	for (size_t i = 0; i < json_array_size(findings); i++) {
		output_field(22, "stuck", "%s", json_get_text(json_array_get(findings, i), "summary"));
		output_field(22, "  to do", "%s", json_get_text(json_array_get(findings, i), "remedy"));
	}
}

void consumer_group_show(const struct consumer_group *g, json_t *result)
{
	json_t *report = consumer_group_report(result);
	json_t *clients = json_object_get(result, "clients"), *findings = json_object_get(result, "findings");
	if (clients) json_field_set(report, "connections", json_incref(clients));
	if (findings) json_field_set(report, "findings", json_incref(findings));
	if (g->o->json) {
		(void)output_json(report);
	} else {
		output_line("%s", g->label);
		report_print(g, report);
		clients_show(g->conn, 22, "connections", clients);
		findings_print(findings);
	}
}

int cli_group_info(struct nats_conn *conn, const struct options *o)
{
	struct consumer_group g;
	struct api_failure f;
	int code = EXIT_FAILED;
	if (consumer_group_init(&g, conn, o, STATION_FIND_TO_READ_PART)) {
		json_t *body = consumer_group_body(&g, o->args[1], NULL);
		json_field_set(body, "clients", json_true());
		json_field_set(body, "partial", json_true());
		json_t *result = consumer_group_request(&g, REQUEST_GROUP_INFO, body, &f);
		code = f.code ? consumer_group_fail(&g, NULL, result, &f) : EXIT_DONE;
		if (code == EXIT_DONE) {
			consumer_group_show(&g, result);
			code = cli_warn_partial(o, result);
		}
		json_decref(result);
	}
	consumer_group_deinit(&g);
	return code;
}

/* ---- ls ---- */

static void report_add_row(struct table *table, json_t *report)
{
	struct buf text = { 0 }, remark = { 0 };
	table_add_text(table, json_get_text(report, "station"));
	table_add_text(table, json_get_text(report, "group"));
	report_add_cells(table, report);

	report_print_remark(&remark, report);
	if (slice_eq_str(buf_slice(&remark), row_state(report))) buf_clear(&remark);
	if (json_get_flag(report, "local"))
		buf_printf(&text, "  local, %lld missed", json_get_number(report, "missed"));
	else if (json_get_number(report, "missed_unacknowledged"))
		buf_printf(&text, "  %s%lld missed", report_missed_prefix(report),
			json_get_number(report, "missed_unacknowledged"));
	jobs_print_remark(&text, json_object_get(report, "jobs"));
	if (remark.n) buf_printf(&text, "  %s", buf_str(&remark));
	table_end_row(table, buf_str(&text));
	buf_deinit(&text);
	buf_deinit(&remark);
}

static int group_list_fail(const struct options *o, json_t *result, const struct api_failure *f)
{
	struct buf station = { 0 };
	if (!json_field_is(result, "failed_step", "groups")) return cli_fail(o, "%s", f->text);
	station_name_external(&station, slice_of_str(json_get_text(result, "stream")), NULL);
	int code = cli_fail(o, "the groups of %s cannot be listed: %s", buf_str(&station), f->text);
	buf_deinit(&station);
	return code;
}

struct group_listing {
	const struct options *o;
	struct table table;
	size_t count;
};

static void group_list_print(void *arg, json_t *report)
{
	struct group_listing *l = arg;
	l->count++;
	if (l->o->json)
		(void)output_json(report_explain_reset(report));
	else
		report_add_row(&l->table, report_explain_reset(report));
}

/* `station` is NULL for the groups of all stations. */
static int group_list(struct nats_conn *conn, const struct options *o, const struct station_found *station)
{
	struct api_failure f;
	json_t *body = station ? station_body(o) : json_object();
	json_field_set(body, "partial", json_true());

	static const struct column columns[] = { { "STATION", -20, 0 }, { "GROUP", -20, 0 } };
	struct group_listing l = { .o = o };
	table_init(&l.table, columns, COUNT_OF(columns));
	table_add_columns(&l.table, report_columns, COUNT_OF(report_columns));
	json_t *result = station_request_pages(conn, o, REQUEST_GROUP_LIST, body, group_list_print, &l, &f);
	table_finish(&l.table);

	int code = f.code ? group_list_fail(o, result, &f) : EXIT_DONE;
	if (!station) station_warn_unavailable(o, result);
	if (code == EXIT_DONE && json_object_get(result, "doubt"))
		code = cli_fail(o, "stations may be missing here: %s", json_get_text(result, "doubt.reason"));
	if (code == EXIT_DONE && json_get_flag(result, "partial"))
		code = station ? cli_warn_partial(o, result) : EXIT_PARTIAL;
	bool has_none = code == EXIT_DONE && l.count == 0 && !o->json && !json_get_field(result, "unavailable");
	if (has_none && station)
		output_line("%s has no groups yet: thebes group add %s NAME", station->label, station->word);
	else if (has_none && json_get_flag(result, "restricted"))
		output_line("no groups in the stations that this user may read");
	else if (has_none)
		output_line("no groups yet: thebes group add STATION NAME");
	json_decref(result);
	return code;
}

int cli_group_ls(struct nats_conn *conn, const struct options *o)
{
	struct station_found f;
	if (o->arg_count == 0) return group_list(conn, o, NULL);
	int code = station_find(&f, conn, o, STATION_FIND_TO_READ_PART) ? group_list(conn, o, &f) : EXIT_FAILED;
	station_found_deinit(&f);
	return code;
}

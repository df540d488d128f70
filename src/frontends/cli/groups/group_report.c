/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes group ls` and `info`. A report is the JSON object that --json prints: the state of a group, added up over its
 * partitions. The text is printed from the same object. */
#include "groups/consumer_group.h"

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

/* Appends the age in whole seconds; "-" without a message, "?" if its time is unknown. */
static void report_print_age(struct buf *to, json_t *oldest)
{
	if (json_object_get(oldest, "age"))
		value_print_duration(to, (uint64_t)json_get_number(oldest, "age") / NS_PER_S * NS_PER_S);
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
		buf_append_str(to, "suspended: its owner has lost the right to it");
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

static void report_print_heading(const char *first)
{
	output_line("%s %10s %9s %11s %11s %8s %11s %10s  %s", first, "LAG", "UNACKED", "DELIVERIES", "REDELIVERED",
		"MEMBERS", "OLDEST SEQ", "AGE", "STATE");
}

/* Appends the columns of a report or of one of its partitions. */
static void report_print_columns(struct buf *to, json_t *row)
{
	json_t *oldest = json_object_get(row, "oldest_unacknowledged");
	struct buf age = { 0 };
	char seq[24] = "-";
	if (!json_is_null(oldest)) (void)snprintf(seq, sizeof seq, "%lld", json_get_number(oldest, "seq"));
	report_print_age(&age, oldest);
	buf_printf(to, " %10lld %9lld %11lld %11lld %8lld %11s %10s  %s", json_get_number(row, "lag"),
		json_get_number(row, "unacknowledged"), json_get_number(row, "deliveries"),
		json_get_number(row, "redelivered"), json_get_number(row, "members"), seq, buf_str(&age),
		row_state(row));
	buf_deinit(&age);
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
	output_line(
		"  oldest unacknowledged  %s, %s", buf_str(&text), is_delivered ? "delivered" : "not delivered yet");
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
	output_line("  %-22s %s", json_array_size(backoff) ? "backoff" : "ack wait", buf_str(&waits));
	if (json_get_number(report, "max_deliveries"))
		output_line("  max deliveries         %lld", json_get_number(report, "max_deliveries"));
	else
		output_line("  max deliveries         no limit");
	json_t *delays = json_object_get(report, "retry_delay");
	buf_clear(&waits);
	for (size_t i = 0; i < json_array_size(delays); i++) {
		if (i) buf_append_byte(&waits, ',');
		value_print_duration(&waits, (uint64_t)json_integer_value(json_array_get(delays, i)));
	}
	if (waits.n) output_line("  retry delay            %s", buf_str(&waits));
	buf_clear(&waits);
	value_print_duration(&waits, json_get_count(report, "auto_renew"));
	if (json_get_count(report, "auto_renew")) output_line("  job timeout            %s", buf_str(&waits));
	if (json_get_field(report, "ordered_by"))
		output_line("  ordered by             %s", json_get_text(report, "ordered_by"));
	if (json_get_number(report, "per_key"))
		output_line("  per key                %lld at once", json_get_number(report, "per_key"));
	if (json_get_number(report, "waiting_for_key"))
		output_line("  waiting for their key  %lld", json_get_number(report, "waiting_for_key"));
	if (json_get_field(report, "rate")) output_line("  rate                   %s", json_get_text(report, "rate"));
	if (json_get_field(report, "where")) output_line("  where                  %s", json_get_text(report, "where"));
	if (json_get_number(report, "unevaluated"))
		output_line("  not evaluated          %lld, skipped: not JSON, of a wrong type, or beyond a limit",
			json_get_number(report, "unevaluated"));
	buf_deinit(&waits);
}

static void report_print(const struct consumer_group *g, json_t *report)
{
	json_t *rows = json_object_get(report, "partitions");
	struct buf text = { 0 };
	output_line("  state                  %s", row_state(report));
	if (json_get_flag(report, "local")) {
		output_line("  local                  only this region has it, and retention does not wait for it");
		output_line(
			"  missed                 %lld, removed before their ack", json_get_number(report, "missed"));
	}
	output_line("  lag                    %lld", json_get_number(report, "lag"));
	output_line("  unacknowledged         %lld, %lld of them redelivered",
		json_get_number(report, "unacknowledged"), json_get_number(report, "redelivered"));
	output_line("  backlog                %lld",
		json_get_number(report, "lag") + json_get_number(report, "unacknowledged"));
	jobs_show_counts(json_object_get(report, "jobs"), 22);
	jobs_show_active(g->conn, g->o, json_get_text(report, "group"), json_object_get(report, "jobs"), 22,
		json_array_size(rows) > 1);
	report_print_oldest(report);
	output_line("  deliveries             %lld", json_get_number(report, "deliveries"));
	output_line("  dead letters           %lld", json_get_number(report, "dead_letters"));
	output_line("  members                %lld waiting for messages", json_get_number(report, "members"));
	report_print_settings(report);
	report_print_remark(&text, report);
	if (text.n) output_line("  remark                 %s", buf_str(&text));
	if (json_array_size(rows) > 1) report_print_heading("  PARTITION");
	for (size_t i = 0; json_array_size(rows) > 1 && i < json_array_size(rows); i++) {
		buf_clear(&text);
		if (json_get_flag(json_array_get(rows, i), "no_leader"))
			buf_append_str(&text, "  no leader");
		else
			report_print_columns(&text, json_array_get(rows, i));
		output_line("  %9lld%s", json_get_number(json_array_get(rows, i), "partition"), buf_str(&text));
	}
	buf_deinit(&text);
}

/* ---- info ---- */

static void findings_print(json_t *findings)
{
	for (size_t i = 0; i < json_array_size(findings); i++) {
		output_line("  stuck                  %s", json_get_text(json_array_get(findings, i), "summary"));
		output_line("    to do                %s", json_get_text(json_array_get(findings, i), "remedy"));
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
		clients_show(g->conn, "  connections            ", clients);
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

static void report_print_row(json_t *report, bool is_first)
{
	struct buf text = { 0 }, remark = { 0 };
	buf_printf(&text, "%-20s %-20s", "STATION", "GROUP");
	if (is_first) report_print_heading(buf_str(&text));
	buf_clear(&text);
	buf_printf(&text, "%-20s %-20s", json_get_text(report, "station"), json_get_text(report, "group"));
	report_print_columns(&text, report);
	report_print_remark(&remark, report);
	if (slice_eq_str(buf_slice(&remark), row_state(report))) buf_clear(&remark);
	if (json_get_flag(report, "local"))
		buf_printf(&text, "  local, %lld missed", json_get_number(report, "missed"));
	jobs_print_remark(&text, json_object_get(report, "jobs"));
	output_line("%s%s%s", buf_str(&text), remark.n ? "  " : "", buf_str(&remark));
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

/* `station` is NULL for the groups of all stations. */
static int group_list(struct nats_conn *conn, const struct options *o, const struct station_found *station)
{
	struct api_failure f;
	json_t *body = station ? station_body(o) : json_object();
	json_field_set(body, "partial", json_true());
	json_t *result = station_request(conn, o, REQUEST_GROUP_LIST, body, &f);
	json_t *reports = json_object_get(result, "groups");
	int code = f.code ? group_list_fail(o, result, &f) : EXIT_DONE;
	for (size_t i = 0; i < json_array_size(reports); i++) {
		json_t *report = report_explain_reset(json_array_get(reports, i));
		if (o->json)
			(void)output_json(report);
		else
			report_print_row(report, i == 0);
	}
	if (!station) station_warn_unavailable(o, result);
	if (code == EXIT_DONE && json_object_get(result, "doubt"))
		code = cli_fail(o, "stations may be missing here: %s", json_get_text(result, "doubt.reason"));
	if (code == EXIT_DONE && json_get_flag(result, "partial"))
		code = station ? cli_warn_partial(o, result) : EXIT_PARTIAL;
	bool has_none = code == EXIT_DONE && json_array_size(reports) == 0 && !o->json &&
			!json_get_field(result, "unavailable");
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

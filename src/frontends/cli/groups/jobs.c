/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes job ls`, and the jobs in the output of `station info` and `group info`. */
#include "dead_letters/dead_letters.h"
#include "groups/jobs.h"
#include "messages/input.h"

#include <stdio.h>

#include "thebes/job_reply.h"
#include "thebes/job_report.h"
#include "thebes/message_json.h"

enum { JOBS_PAGE_ENTRIES = 250, JOBS_SHOWN = 5 /* of each state, in a report */, VALUE_SHOWN_BYTES = 60 };

/* ---- one job ---- */

void job_print_time(struct buf *to, json_t *job)
{
	const int64_t now_ns = reply_now_ns(job), due_ns = json_get_time_ns(job, "due");
	if (json_get_field(job, "finished")) {
		buf_printf(to, "at %.19sZ (%s ago)", json_get_text(job, "finished"),
			age_shown(now_ns - json_get_time_ns(job, "finished")).text);
	} else if (json_field_is(job, "state", job_state_name(JOB_RUNNING))) {
		buf_printf(to, "since %.19sZ (%s)", json_get_text(job, "last_delivery"),
			age_shown(now_ns - json_get_time_ns(job, "last_delivery")).text);
	} else if (due_ns > now_ns) {
		buf_printf(to, "due %.19sZ (in %s)", json_get_text(job, "due"), age_shown(due_ns - now_ns).text);
	} else if (due_ns) {
		buf_printf(to, "due %.19sZ (%s ago)", json_get_text(job, "due"), age_shown(now_ns - due_ns).text);
	} else if (json_get_field(job, "dead_letter")) {
		buf_printf(to, "since %.19sZ", json_get_text(job, "dead_letter.time"));
	} else if (json_get_field(job, "stored")) {
		buf_printf(to, "since %.19sZ", json_get_text(job, "stored"));
		if (json_get_field(job, "priority"))
			buf_printf(to, ", priority %lld", json_get_number(job, "priority"));
	}
}

/* The short form of job_print_time, for a table on a terminal. */
static void job_print_age(struct buf *to, json_t *job)
{
	const bool is_running = json_field_is(job, "state", job_state_name(JOB_RUNNING));
	const char *key = json_get_field(job, "finished")      ? "finished"
			  : is_running                         ? "last_delivery"
			  : json_get_time_ns(job, "due")       ? "due"
			  : json_get_field(job, "dead_letter") ? "dead_letter.time"
							       : "stored";
	if (!json_get_field(job, key)) return;

	const int64_t age_ns = reply_now_ns(job) - json_get_time_ns(job, key);
	const bool is_due = strcmp(key, "due") == 0;
	if (is_due && age_ns < 0)
		buf_printf(to, "in %s", age_rounded(-age_ns).text);
	else
		buf_printf(to, "%s%s ago", is_due ? "due " : "", age_rounded(age_ns).text);
	if (strcmp(key, "stored") == 0 && json_get_field(job, "priority"))
		buf_printf(to, ", priority %lld", json_get_number(job, "priority"));
}

void job_print_dead_letter(struct buf *to, json_t *job, bool has_partitions)
{
	if (terminal_width()) buf_append_str(to, DLS_ID_PREFIX);
	if (terminal_width() && has_partitions) buf_printf(to, "%lld:", json_get_number(job, "partition"));
	buf_printf(to, "%lld (%s)", json_get_number(job, "dead_letter.id"), json_get_text(job, "dead_letter.cause"));
}

void job_print_worker(struct buf *to, json_t *job)
{
	const char *client = json_get_text(job, "member.client"), *user = json_get_text(job, "member.user");
	if (!json_get_field(job, "member")) return;
	buf_append_str(to, *client ? client : "a client");
	if (*user) buf_printf(to, " of user %s", user);
	if (*json_get_text(job, "member.address")) buf_printf(to, " at %s", json_get_text(job, "member.address"));
}

bool job_print_result(struct buf *to, json_t *job)
{
	const struct slice text = json_get_slice(job, json_get_field(job, "result") ? "result" : "result_text");
	if (text.n) buf_append_slice(to, text);
	return text.n > 0;
}

/* A string is shown without its quotes. */
bool job_print_progress(struct buf *to, json_t *job)
{
	struct slice text = json_get_slice(job, "progress");
	if (text.n == 0) return false;
	if (text.p[0] != '"' || !json_string_parse(&text, to)) buf_append_slice(to, text);
	return true;
}

void jobs_output_json(json_t *jobs)
{
	struct buf text = {};
	if (job_reply_append(&text, jobs, JSON_COMPACT)) (void)puts(buf_str(&text));
	buf_deinit(&text);
}

static void job_print_value(struct buf *to, const char *label, struct slice text)
{
	const struct slice shown = utf8_cut(text, VALUE_SHOWN_BYTES);
	buf_printf(to, "%s%s %.*s%s", to->n ? "; " : "", label, SLICE_FMT(shown), shown.n < text.n ? "..." : "");
}

/* Appends the beginning of the payload or of the result. */
static void job_print_content(struct buf *to, json_t *job)
{
	struct buf result = { 0 };
	if (json_field_is(job, "encoding", "base64"))
		job_print_value(to, "binary payload of", slice_of_str(size_shown(json_get_number(job, "size")).text));
	else if (json_get_number(job, "size"))
		job_print_value(to, "payload:", json_get_slice(job, "payload"));
	else if (job_print_result(&result, job))
		job_print_value(to, "result:", buf_slice(&result));
	else if (json_get_field(job, "result_size"))
		job_print_value(to, "result of", slice_of_str(size_shown(json_get_number(job, "result_size")).text));
	else if (json_get_flag(job, "result_dropped"))
		job_print_value(to, "result", SLICE("dropped"));
	buf_deinit(&result);
}

/* Appends the worker of a running job, and the error of any. */
static void job_print_details(struct buf *to, json_t *job, enum job_state state, bool has_partitions)
{
	const size_t start = to->n;
	if (state == JOB_RUNNING) job_print_worker(to, job);
	if (state == JOB_WAITING && json_get_field(job, "id") && !json_get_field(job, "job_id"))
		buf_printf(to, "id %s", json_get_text(job, "id"));
	if (state == JOB_WAITING && json_get_field(job, "key"))
		buf_printf(to, "%skey %s", to->n > start ? ", " : "", json_get_text(job, "key"));
	if (json_get_field(job, "dead_letter")) {
		buf_append_str(to, "dead letter ");
		job_print_dead_letter(to, job, has_partitions);
	}
	if (!json_get_field(job, "last_error")) return;
	buf_printf(to, "%slast error: ", to->n > start ? "; " : "");
	error_print_shown(to, json_get_text(job, "last_error"));
}

static void job_add_row(struct table *table, json_t *job, bool has_partitions)
{
	const enum job_state state = job_state_of_name(json_get_slice(job, "state"));
	struct buf id = { 0 }, when = { 0 }, details = { 0 }, progress = { 0 }, more = { 0 };
	job_print_name(&id, job, has_partitions);
	if (table->screen_width)
		job_print_age(&when, job);
	else
		job_print_time(&when, job);
	if (when.n == 0) buf_append_byte(&when, '-');
	if (json_get_field(job, "job_name")) job_print_value(&details, "name:", json_get_slice(job, "job_name"));
	if (job_print_progress(&progress, job)) job_print_value(&details, "progress:", buf_slice(&progress));
	job_print_details(&more, job, state, has_partitions);
	if (more.n) buf_printf(&details, "%s%s", details.n ? "; " : "", buf_str(&more));
	job_print_content(&details, job);

	table_add_buf(table, &id);
	table_add_text(table, json_get_text(job, "state"));
	table_add_optional(table, json_get_text(job, "group"));
	table_add_number(table, json_get_number(job, "deliveries"));
	table_add_buf(table, &when);
	if (details.n) table_add_buf(table, &details);
	table_end_row(table, "");
	buf_deinit(&progress);
	buf_deinit(&more);
	buf_deinit(&details);
}

static json_t *jobs_body(const struct options *o, const char *state, const char *group, uint64_t limit)
{
	json_t *body = station_body(o);
	if (state) json_field_set(body, "state", json_string(state));
	if (group) json_field_set(body, "group", json_string_nocheck(group));
	json_field_set(body, "limit", json_integer((json_int_t)limit));
	json_field_set(body, "partial", json_true());
	return body;
}

/* ---- in reports ---- */

/* A state is indented below the field "jobs". */
static struct value_text job_state_label(enum job_state state)
{
	struct value_text label;
	(void)snprintf(label.text, sizeof label.text, "  %s", job_state_name(state));
	return label;
}

static void job_show_line(json_t *job, enum job_state state, int width, bool has_partitions, bool has_group)
{
	struct buf text = { 0 }, details = { 0 };
	buf_append_byte(&text, '@');
	job_print_sequence(&text, job, has_partitions);
	if (has_group) buf_printf(&text, " in group %s", json_get_text(job, "group"));
	const long long attempt = json_get_number(job, "deliveries");
	if (attempt == 0)
		buf_append_str(&text, ", snoozed, ");
	else
		buf_printf(&text, ", attempt %lld%s, ", attempt, state == JOB_RUNNING ? "" : " failed");
	job_print_time(&text, job);
	job_print_details(&details, job, state, has_partitions);
	output_field(
		width, job_state_label(state).text, "%s%s%s", buf_str(&text), details.n ? ": " : "", buf_str(&details));
	buf_deinit(&text);
	buf_deinit(&details);
}

void jobs_print_remark(struct buf *row, json_t *counts)
{
	bool has_others = false;
	for (enum job_state state = 0; state < JOB_GONE; state++)
		has_others |= state != JOB_WAITING && json_get_number(counts, job_state_name(state)) > 0;
	if (!has_others) return;
	buf_append_str(row, "  ");
	job_counts_print(row, counts);
}

void jobs_show_counts(json_t *counts, int width)
{
	struct buf text = { 0 };
	job_counts_print(&text, counts);
	bool is_whole = true;
	for (enum job_state state = 0; state < JOB_GONE; state++)
		is_whole &= json_get_field(counts, job_state_name(state)) != NULL;
	if (text.n || is_whole)
		output_field(width, "jobs", "%s%s", text.n ? buf_str(&text) : "none",
			is_whole ? "" : "; other states are not known");
	buf_deinit(&text);
}

/* The report is complete without the list, which needs the right to read messages. So an error is ignored. */
void jobs_show_active(struct nats_conn *conn, const struct options *o, const char *group, json_t *counts, int width,
	bool has_partitions)
{
	for (enum job_state state = JOB_RUNNING; state <= JOB_RETRYING; state++) {
		struct api_failure f;
		if (json_get_number(counts, job_state_name(state)) == 0) continue;
		json_t *body = jobs_body(o, job_state_name(state), group, JOBS_SHOWN);
		json_t *page = station_request(conn, o, REQUEST_STATION_JOBS, body, &f);
		json_t *jobs = json_object_get(page, "jobs");
		const long long more = json_get_number(page, "total") - (long long)json_array_size(jobs);
		for (size_t i = 0; i < json_array_size(jobs); i++)
			job_show_line(json_array_get(jobs, i), state, width, has_partitions, !group);
		if (!f.code && more > 0)
			output_field(width, job_state_label(state).text, "%lld more: `thebes job ls` lists all", more);
		json_decref(page);
	}
}

/* ---- ls ---- */

static int jobs_list(struct nats_conn *conn, const struct options *o, const struct station_found *station)
{
	const char *state = option_is_given(o, "state") ? option_text(o, "state") : NULL;
	const char *group = option_is_given(o, "group") ? option_text(o, "group") : NULL;
	const char *name = option_given_text(o, "name");
	const uint64_t most = option_count_limit(o, UINT64_MAX);
	json_t *page = NULL, *lack = json_object();
	struct api_failure f;
	uint64_t count = 0;

	static const struct column columns[] = { { "ID", -10, 0 }, { "STATE", -9, 0 }, { "GROUP", -20, 0 },
		{ "ATTEMPTS", 8, 0 }, { "TIME", -40, COLUMN_SPACED }, { "DETAILS", 0, COLUMN_PROSE | COLUMN_SPACED } };
	struct table table;
	table_init(&table, columns, COUNT_OF(columns));
	do {
		json_t *body = jobs_body(
			o, state, group, *name ? JOBS_PAGE_ENTRIES : u64_min(most - count, JOBS_PAGE_ENTRIES));
		if (*name) json_field_set(body, "job_name", json_string(name));
		if (page) (void)json_object_set(body, "cursor", json_object_get(page, "next"));
		json_decref(page);
		page = station_request(conn, o, REQUEST_STATION_JOBS, body, &f);
		partial_copy(lack, page);
		json_t *jobs = json_object_get(page, "jobs");
		for (size_t i = 0; i < json_array_size(jobs) && count < most; i++, count++) {
			json_t *job = json_array_get(jobs, i);
			json_field_set(job, "station", json_string(station->name));
			if (o->json)
				jobs_output_json(job);
			else
				job_add_row(&table, job, station->count > 1);
		}
	} while (!f.code && count < most && *json_get_text(page, "next"));
	table_finish(&table);

	const int code = f.code ? cli_fail(o, "%s", f.text) : cli_warn_partial(o, lack);
	if (code == EXIT_DONE && count == 0 && !o->json)
		output_line("%s has no %s%sjobs%s%s%s%s", station->label, state ? state : "", state ? " " : "",
			*name ? " with the name " : "", name, group ? " in group " : "", group ? group : "");
	json_decref(page);
	json_decref(lack);
	return code;
}

int cli_job_ls(struct nats_conn *conn, const struct options *o)
{
	struct station_found f;
	if (!job_name_option_check(o, "name")) return EXIT_USAGE;
	if (!conn->info.thebes.n) return cli_fail(o, "this server has no states of jobs: it is not Thebes");
	int code = station_find(&f, conn, o, STATION_FIND_TO_READ_PART) ? jobs_list(conn, o, &f) : EXIT_FAILED;
	station_found_deinit(&f);
	return code;
}

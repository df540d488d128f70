/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes job get` and `job rm`, and the wait of `job add`. A wait repeats its request, also through outages, and names
 * the sequence of its job, so that it never reports the end of a later job with the same id. */
#include "dead_letters/dead_letters.h"
#include "groups/jobs.h"

#include <poll.h>

#include "thebes/job_report.h"
#include "thebes/station_queue.h"

enum { JOB_LABEL_WIDTH = 12, OUTAGE_PAUSE_MS = 250 };

/* ---- output ---- */

static void job_show_lines(const char *label, struct slice text)
{
	do {
		const ptrdiff_t end = slice_find(text, '\n');
		const struct slice line = slice_first(text, end < 0 ? text.n : (size_t)end);
		output_field(JOB_LABEL_WIDTH, label, "%.*s", SLICE_FMT(line));
		text = slice_from(text, line.n + 1);
		label = "";
	} while (text.n);
}

static void job_show_payload(json_t *job)
{
	const struct value_text size = size_shown(json_get_number(job, "size"));
	if (json_field_is(job, "encoding", "base64")) {
		output_field(JOB_LABEL_WIDTH, "payload", "binary, %s: --json has it in base64", size.text);
	} else if (json_get_field(job, "payload")) {
		job_show_lines("payload", json_get_slice(job, "payload"));
		if (json_get_flag(job, "truncated"))
			output_field(JOB_LABEL_WIDTH, "", "(the beginning of %s)", size.text);
	}
}

static void job_show(json_t *job, json_t *result)
{
	struct buf name = { 0 }, time = { 0 }, worker = { 0 }, letter = { 0 }, value = { 0 }, progress = { 0 };
	job_print_name(&name, job, true);
	job_print_time(&time, job);
	job_print_worker(&worker, job);
	output_line("job %s of queue %s", buf_str(&name), json_get_text(result, "station"));
	output_field(
		JOB_LABEL_WIDTH, "state", "%s%s%s", json_get_text(job, "state"), time.n ? ", " : "", buf_str(&time));
	if (json_get_field(job, "group") && !json_field_is(job, "group", QUEUE_GROUP))
		output_field(JOB_LABEL_WIDTH, "group", "%s", json_get_text(job, "group"));
	if (json_get_field(job, "job_name"))
		output_field(JOB_LABEL_WIDTH, "name", "%s", json_get_text(job, "job_name"));
	if (job_print_progress(&progress, job)) output_field(JOB_LABEL_WIDTH, "progress", "%s", buf_str(&progress));
	output_field(JOB_LABEL_WIDTH, "attempts", "%lld", json_get_number(job, "deliveries"));
	output_field(JOB_LABEL_WIDTH, "sequence", "@%s", json_get_text(job, "ref"));
	if (json_get_field(job, "stored"))
		output_field(JOB_LABEL_WIDTH, "added", "%.19sZ", json_get_text(job, "stored"));
	if (json_get_field(job, "key")) output_field(JOB_LABEL_WIDTH, "key", "%s", json_get_text(job, "key"));
	if (worker.n) output_field(JOB_LABEL_WIDTH, "worker", "%s", buf_str(&worker));
	if (json_get_field(job, "dead_letter")) job_print_dead_letter(&letter, job, true);
	if (letter.n) output_field(JOB_LABEL_WIDTH, "dead letter", "%s", buf_str(&letter));
	if (json_get_field(job, "last_error")) job_show_lines("last error", json_get_slice(job, "last_error"));
	job_show_payload(job);
	if (job_print_result(&value, job))
		output_field(JOB_LABEL_WIDTH, "result", "%s", buf_str(&value));
	else if (json_get_flag(job, "result_dropped"))
		output_field(JOB_LABEL_WIDTH, "result",
			"dropped: it was above 32 KiB or no JSON, or there was no room for it");
	buf_deinit(&name);
	buf_deinit(&time);
	buf_deinit(&worker);
	buf_deinit(&letter);
	buf_deinit(&value);
	buf_deinit(&progress);
}

static void lookup_print(const struct options *o, const char *word, json_t *result, bool was_found)
{
	json_t *jobs = json_object_get(result, "jobs");
	const char *outcome = json_get_text(result, "outcome"), *queue = o->args[0];
	for (size_t i = 0; i < json_array_size(jobs); i++) job_show(json_array_get(jobs, i), result);
	if (strcmp(outcome, "replaced") == 0)
		output_line("replaced: job %s of queue %s has ended or was replaced, and a later job has its id", word,
			queue);
	else if (strcmp(outcome, "unavailable") == 0)
		output_line("unavailable: the state of job %s is not known, because a partition of queue %s cannot "
			    "answer: try again",
			word, queue);
	else if (strcmp(outcome, "unknown") == 0)
		output_line("unknown: %s %s%s. `thebes queue set %s --keep-finished TIME` sets how long finished jobs "
			    "are kept",
			was_found ? "the outcome of job" : "there is no job", word,
			was_found ? " was not kept" : " in this queue", queue);
}

/* ---- get ---- */

static int lookup_exit_code(const struct options *o, json_t *result)
{
	json_t *job = json_array_get(json_object_get(result, "jobs"), 0);
	if (json_field_is(result, "outcome", "unavailable")) return EXIT_PARTIAL;
	if (!job) return EXIT_FAILED;
	if (!option_is_given(o, "wait") || json_field_is(job, "state", "completed")) return EXIT_DONE;
	return job_row_has_ended(job) ? EXIT_JOB_FAILED : EXIT_JOB_UNFINISHED;
}

/* Returns the body of the requests that wait for this job. */
static json_t *wait_body_new(const struct options *o, const char *job_id, const char *ref)
{
	json_t *body = station_body(o);
	if (*job_id) json_field_set(body, "job_id", json_string(job_id));
	json_field_set(body, *job_id ? "seq" : "job", json_string(ref));
	return body;
}

/* `wait_body` is taken; NULL: the job has yet to be found. */
static int lookup_run(struct nats_conn *conn, const struct options *o, const char *word, json_t *wait_body)
{
	const uint64_t began_ns = clock_ns(), wait_ns = option_is_given(o, "wait") ? option_number(o, "wait") : 0;
	const bool is_get = wait_body == NULL;
	struct api_failure f;
	json_t *result = NULL;
	int code;
	do {
		const uint64_t left_ns = wait_ns - u64_min(wait_ns, clock_ns() - began_ns);
		json_decref(result);
		if (wait_body)
			json_field_set(wait_body, "wait", json_integer((json_int_t)u64_min(left_ns, JOB_WAIT_NS_MAX)));
		result = wait_body ? station_request(conn, o, REQUEST_STATION_JOB_GET, json_copy(wait_body), &f)
				   : job_request(conn, o, REQUEST_STATION_JOB_GET, word, station_body(o), &f);
		json_t *job = json_array_get(json_object_get(result, "jobs"), 0);
		if (job && !wait_body)
			wait_body = wait_body_new(o, json_get_text(job, "job_id"), json_get_text(job, "ref"));
		code = f.code ? EXIT_FAILED : lookup_exit_code(o, result);
		if (code == EXIT_PARTIAL && left_ns) (void)poll(NULL, 0, OUTAGE_PAUSE_MS);
	} while ((code == EXIT_PARTIAL || code == EXIT_JOB_UNFINISHED) && clock_ns() - began_ns < wait_ns);

	/* The code of "unknown" needs certainty that there is no such job. */
	if (f.code && is_get && !reply_is_error(result, JS_STATION_NOT_FOUND)) code = EXIT_PARTIAL;
	(void)json_object_del(result, "type");
	if (f.code)
		station_find_fail(o, result, &f);
	else if (o->json)
		jobs_output_json(result);
	else
		lookup_print(o, word, result, wait_body != NULL);
	json_decref(result);
	json_decref(wait_body);
	return code;
}

int job_await_added(struct nats_conn *conn, const struct options *o, json_t *ack)
{
	const char *id = option_text(o, "id");
	struct buf ref = { 0 };
	buf_printf(&ref, "%u:%lld", stream_partition_number(json_get_text(ack, "stream")), json_get_number(ack, "seq"));
	const int code = lookup_run(conn, o, id, wait_body_new(o, id, buf_str(&ref)));
	if (code == EXIT_FAILED) cli_warn(o, "the job was added with the id %s, so do not add it again", id);
	buf_deinit(&ref);
	return code;
}

/* Returns EXIT_DONE, or the code of the reported error. */
static int job_check_argument(const struct nats_conn *conn, const struct options *o)
{
	if (!*o->args[1] || !utf8_is_valid(slice_of_str(o->args[1])))
		return cli_usage_error(o, "JOB must be an id in UTF-8, or @ and a sequence");
	return conn->info.thebes.n ? EXIT_DONE : cli_fail(o, "this server has no states of jobs: it is not Thebes");
}

int cli_job_get(struct nats_conn *conn, const struct options *o)
{
	const int code = job_check_argument(conn, o);
	return code == EXIT_DONE ? lookup_run(conn, o, o->args[1], NULL) : code;
}

/* ---- rm ---- */

static void removal_print(const struct station_found *station, const char *word, json_t *result)
{
	if (json_field_is(result, "outcome", "removed"))
		output_line("removed: job %s of %s is gone, with its result", word, station->label);
	else if (json_field_is(result, "outcome", "unknown"))
		job_print_unknown(station, word);
	else
		output_line("unfinished: job %s of %s is not completed or cancelled. Use `thebes job cancel`, or "
			    "`thebes dlq rm` for a dead job",
			word, station->label);
}

static int removal_run(struct nats_conn *conn, const struct options *o, const struct station_found *station)
{
	struct api_failure f;
	json_t *result = job_request(conn, o, REQUEST_STATION_JOB_REMOVE, o->args[1], station_body(o), &f);
	int code = json_field_is(result, "outcome", "removed") ? EXIT_DONE : EXIT_FAILED;
	(void)json_object_del(result, "type");
	if (f.code)
		code = cli_fail(o, "%s", f.text);
	else if (o->json)
		(void)output_json(result);
	else
		removal_print(station, o->args[1], result);
	json_decref(result);
	return code;
}

int cli_job_rm(struct nats_conn *conn, const struct options *o)
{
	struct station_found f;
	int code = job_check_argument(conn, o);
	if (code != EXIT_DONE) return code;
	code = station_find(&f, conn, o, STATION_FIND_TO_MANAGE) ? removal_run(conn, o, &f) : EXIT_FAILED;
	station_found_deinit(&f);
	return code;
}

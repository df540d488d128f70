/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes dlq resend`, `copy`, `rm` and `cancel`. With --all, resend and rm start a job on each partition, which the
 * server completes whether or not the command waits for it. With --where, --since or --until they go page by page. */
#include "dead_letters/dead_letters.h"

#include <poll.h>
#include <unistd.h>

#include "flow_warnings.h"
#include "stations/loss.h"

#include "thebes/station_loss.h"

enum { DLS_POLL_MS = 50, DLS_OUTAGE_S = 30 };

/* ---- selecting ---- */

/* The ids begin with argument `first`. Returns false after cli_usage_error. */
static bool dls_selection_check(const struct nats_conn *conn, const struct options *o, unsigned first)
{
	bool has_ids = o->arg_count > first;
	if (has_ids == option_flag(o, "all"))
		return cli_usage_error(o, "give either ids, as `thebes dlq ls` shows them, or --all") == EXIT_DONE;
	if (has_ids && (option_is_given(o, "group") || option_is_given(o, "cause")))
		return cli_usage_error(o, "--group and --cause go with --all") == EXIT_DONE;
	if (dls_has_search(o) && (has_ids || option_is_given(o, "no-wait")))
		return cli_usage_error(o, "--where, --since and --until go with --all, and not with --no-wait") ==
		       EXIT_DONE;
	return dls_search_check(conn, o);
}

/* Returns a body with --all or the ids from argument `first` on; NULL after cli_usage_error. */
static json_t *dls_selection_body(const struct dls_run *t, unsigned first)
{
	const struct options *o = t->o;
	for (unsigned i = first; i < o->arg_count; i++)
		if (!dls_id_check(t, o->args[i])) return NULL;
	json_t *body = dls_body(t);
	json_field_set(body, option_flag(o, "all") ? "all" : "ids", option_flag(o, "all") ? json_true() : json_array());
	for (unsigned i = first; i < o->arg_count; i++)
		(void)json_array_append_new(json_object_get(body, "ids"), json_string(dls_id_bare(o->args[i])));
	if (option_is_given(o, "to-station")) json_field_set(body, "to", json_string("station"));
	if (option_is_given(o, "overwrite")) json_field_set(body, "overwrite", json_true());
	if (option_is_given(o, "erase")) json_field_set(body, "erase", json_true());
	return body;
}

static void dls_print_failed_change(const struct dls_run *t, json_t *change)
{
	struct buf reason = { 0 };
	denial_print_for_user(&reason, json_get_slice(change, "error.description"));
	output_line("dead letter %s: %s", dls_id_of(t, change).text, buf_str(&reason));
	buf_deinit(&reason);
}

static void dls_print_change(struct dls_run *t, json_t *change)
{
	const char *outcome = json_get_flag(change, "duplicate") ? "was copied before" : t->outcome;
	t->duplicate_count += json_get_flag(change, "duplicate");
	t->printed_count++;
	t->failed_count += json_get_field(change, "error") != NULL;
	if (t->o->json)
		dls_print_json(t, change, change);
	else if (json_get_field(change, "error"))
		dls_print_failed_change(t, change);
	else if (json_get_number(change, "seq"))
		output_line("dead letter %s %s as sequence %lld", dls_id_of(t, change).text, outcome,
			json_get_number(change, "seq"));
	else
		output_line("dead letter %s %s", dls_id_of(t, change).text, outcome);
}

/* ---- jobs ---- */

static void dls_job_report(struct dls_run *t, json_t *partition)
{
	struct buf text = { 0 };
	station_found_print(&text, &t->station, json_get_text(partition, "stream"));
	buf_append_str(&text, ": ");
	dls_job_print(&text, json_get_field(partition, "job"));
	if (t->o->json)
		dls_print_json(t, partition, json_get_field(partition, "job"));
	else
		output_line("%s", buf_str(&text));
	t->printed_count++;
	buf_deinit(&text);
}

static void dls_job_show_progress(const struct options *o, json_t *job /* NULL clears the line */)
{
	struct buf text = { 0 };
	if (o->json || !isatty(STDERR_FILENO)) return;
	if (job) dls_job_print(&text, job);
	terminal_replace_line(buf_slice(&text));
	buf_deinit(&text);
}

/* Updates `job` until it ends. Outlasts a change of leader. Returns false after an error message. */
static bool dls_job_wait(const struct dls_run *t, const char *stream, json_t *job)
{
	uint64_t until_ns = clock_ns() + SECONDS(DLS_OUTAGE_S);
	struct api_failure f = { 0 };
	while (json_field_is(job, "state", "running")) {
		dls_job_show_progress(t->o, job);
		(void)poll(NULL, 0, DLS_POLL_MS);
		json_t *info = api_try(t->conn, t->o, NULL, &f, "DLS.INFO.%s", stream);
		bool may_return = (f.code == API_UNAVAILABLE || f.code == API_NO_REPLY) && !t->conn->is_broken;
		if (!info && may_return && clock_ns() < until_ns) continue;
		if (!info) break;
		until_ns = clock_ns() + SECONDS(DLS_OUTAGE_S);
		if (json_get_number(info, "job.number") == json_get_number(job, "number"))
			(void)json_object_update(job, json_object_get(info, "job"));
		else
			json_field_set(job, "state", json_string("ended; another job has begun"));
		json_decref(info);
	}
	dls_job_show_progress(t->o, NULL);
	if (!f.code) return true;
	(void)cli_fail(t->o, "%s; the operation continues: `thebes dlq info %s` shows it", f.text, t->station.word);
	return false;
}

static int dls_jobs_run(struct dls_run *t, enum station_request request, json_t *body /* taken */)
{
	json_t *result = dls_request(t, request, body), *partitions = json_get_field(result, "partitions");
	long long skipped = 0;
	int code = dls_exit_code(t);
	for (size_t i = 0; i < json_array_size(partitions); i++) {
		json_t *partition = json_array_get(partitions, i), *job = json_get_field(partition, "job");
		if (code == EXIT_DONE && !option_flag(t->o, "no-wait") &&
			!dls_job_wait(t, json_get_text(partition, "stream"), job))
			code = EXIT_FAILED;
		dls_job_report(t, partition);
		skipped += json_get_number(job, "skipped");
	}
	json_decref(result);
	if (code != EXIT_DONE || skipped == 0) return code;
	return cli_fail(t->o, "%lld dead letters were skipped and stay: `thebes dlq resend %s%s ID` shows the reason",
		skipped, option_is_given(t->o, "to-station") ? "--to-station " : "", t->station.word);
}

/* The text leaves out a job that had ended before. */
static void dls_print_cancelled(struct dls_run *t, json_t *partition)
{
	if (json_get_field(partition, "job") && (t->o->json || !json_field_is(partition, "job.state", "done")))
		dls_job_report(t, partition);
}

int cli_dls_cancel(struct nats_conn *conn, const struct options *o)
{
	struct dls_run t;
	int code = dls_open(&t, conn, o, STATION_FIND_TO_CHANGE) ? EXIT_DONE : EXIT_FAILED;
	if (code == EXIT_DONE &&
		!dls_print_all(&t, REQUEST_DLS_CANCEL, dls_body(&t), "partitions", dls_print_cancelled))
		code = dls_exit_code(&t);
	if (code == EXIT_DONE && t.printed_count == 0 && !o->json)
		output_line("%s has no bulk operation to cancel", t.station.label);
	station_found_deinit(&t.station);
	return code;
}

/* ---- resend, copy and rm ---- */

static int dls_change(
	struct dls_run *t, enum station_request request, const char *outcome, json_t *preview /* may be NULL */)
{
	json_t *body = dls_selection_body(t, 1);
	if (!body) return EXIT_USAGE;
	if (request == REQUEST_DLS_DROP && station_found_is_protected(&t->station)) /* dls_remove has asked */
		json_field_set(body, "accept_loss", json_true());
	body_expect_plan(body, preview);
	if (preview) (void)json_object_del(body, "known_partitions"); /* the plan is checked against their settings */
	if (option_flag(t->o, "all") && !dls_has_search(t->o)) return dls_jobs_run(t, request, body);
	if (option_flag(t->o, "all")) json_field_set(body, "keep_going", json_true());
	t->outcome = outcome;
	if (!dls_print_all(t, request, body, "results", dls_print_change)) return dls_exit_code(t);
	if (t->printed_count == 0 && !t->o->json) output_line("%s has no such dead letters", t->station.label);
	if (t->failed_count == 0) return EXIT_DONE;
	return cli_fail(t->o, "the command failed for %llu of %llu dead letters", (unsigned long long)t->failed_count,
		(unsigned long long)t->printed_count);
}

int cli_dls_resend(struct nats_conn *conn, const struct options *o)
{
	struct dls_run t;
	int code = EXIT_FAILED;
	if (!dls_selection_check(conn, o, 1)) return EXIT_USAGE;
	if (dls_open(&t, conn, o, STATION_FIND_TO_CHANGE)) {
		flows_warn_of_resend(conn, o, &t.station);
		code = dls_change(&t, REQUEST_DLS_RESEND,
			option_flag(o, "to-station") ? "is stored in the station" : "is resent to its group", NULL);
	}
	station_found_deinit(&t.station);
	return code;
}

static int dls_copy(struct dls_run *t, const struct station_found *target)
{
	json_t *body = dls_selection_body(t, 2);
	if (!body) return EXIT_USAGE;
	(void)json_object_update_new(body, json_pack("{s:s,s:b,s:b}", "target", t->o->args[1], "target_exact",
						   option_flag(t->o, "exact"), "again", option_flag(t->o, "again")));
	t->outcome = "is copied";
	(void)dls_print_all(t, REQUEST_DLS_COPY, body, "results", dls_print_change);
	if (option_flag(t->o, "again") && t->duplicate_count)
		cli_warn(t->o,
			"%llu of the dead letters were not copied again, because %s takes them for duplicates: repeat "
			"the command after its duplicate window, which `thebes station info %s` shows",
			(unsigned long long)t->duplicate_count, target->label, target->word);
	if (t->failure.code != js_error_code(JS_STATION_NO_GROUP)) return dls_exit_code(t);
	return cli_fail(t->o, "%s has no group, so it would keep no copy: run `thebes group add %s NAME` first",
		target->label, target->word);
}

int cli_dls_copy(struct nats_conn *conn, const struct options *o)
{
	struct dls_run t;
	struct station_found target = { 0 };
	struct options of_target = *o;
	int code = EXIT_FAILED;
	if (!dls_selection_check(conn, o, 2)) return EXIT_USAGE;
	of_target.args[0] = o->args[1];
	if (dls_open(&t, conn, o, STATION_FIND_TO_READ) &&
		station_find(&target, conn, &of_target, STATION_FIND_TO_CHANGE_AS_WRITER))
		code = dls_copy(&t, &target);
	station_found_deinit(&target);
	station_found_deinit(&t.station);
	return code;
}

/* Sets *preview unless -y is given. The caller releases it. */
static bool dls_confirm_all(struct dls_run *t, json_t **preview)
{
	struct buf line = { 0 };
	if (option_flag(t->o, "yes")) return true;
	json_t *body = dls_selection_body(t, 1);
	(void)json_object_del(body, "known_partitions"); /* the lookup shows whether they are protected */
	json_field_set(body, "dry_run", json_true());
	*preview = dls_request(t, REQUEST_DLS_DROP, body);
	if (t->failure.code) return dls_exit_code(t) == EXIT_DONE;
	loss_print_line(&line, &t->station, json_object_get(*preview, "loss"));
	const bool is_confirmed = cli_confirm(t->o, "%sremove all %sdead letters of %s for good?", buf_str(&line),
		dls_has_filter(t->o) ? "such " : "", t->station.label);
	buf_deinit(&line);
	return is_confirmed;
}

static int dls_remove(struct dls_run *t)
{
	const struct options *o = t->o;
	const bool erases = option_flag(o, "erase");
	const char *protection = station_found_is_protected(&t->station) ? ", which is protected," : "";
	if (erases && !cli_can_confirm(o))
		return cli_usage_error(o,
			"to erase messages of %s%s for good, give -y: standard input is not a terminal",
			t->station.label, protection);
	if (erases && !cli_confirm(o, "erase these messages of %s%s for good?", t->station.label, protection))
		return EXIT_FAILED;
	json_auto_t *preview = NULL;
	if (option_flag(o, "all") && !dls_confirm_all(t, &preview)) return EXIT_FAILED;
	return dls_change(t, REQUEST_DLS_DROP,
		option_flag(o, "erase") ? "is removed, and its message is being erased" : "is removed", preview);
}

int cli_dls_rm(struct nats_conn *conn, const struct options *o)
{
	struct dls_run t;
	if (!dls_selection_check(conn, o, 1)) return EXIT_USAGE;
	if (option_flag(o, "all") && option_flag(o, "erase"))
		return cli_usage_error(o, "--erase goes with ids, and not with --all");
	if (option_flag(o, "all") && !cli_can_confirm(o))
		return cli_usage_error(
			o, "to remove all dead letters for good, give -y: standard input is not a terminal");
	int code = dls_open(&t, conn, o, STATION_FIND_TO_MANAGE) ? dls_remove(&t) : EXIT_FAILED;
	station_found_deinit(&t.station);
	return code;
}

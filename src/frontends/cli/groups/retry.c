/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes job retry`. */
#include "groups/jobs.h"

#define SKIP_REASONS                                                                                                   \
	"held by a full DLQ, no attempt left, no dead letter, no group, its id taken, or refused by the station"

static const char *retry_explanation(json_t *job)
{
	if (json_field_is(job, "outcome", "retried")) return "is due now";
	if (json_field_is(job, "outcome", "running")) return "is running already";
	if (json_field_is(job, "outcome", "waiting")) return "is waiting for a worker already";
	if (json_get_flag(job, "id_taken")) return "cannot be retried while another unfinished job has its id";
	if (json_field_is(job, "outcome", "skipped")) return "cannot be retried (" SKIP_REASONS ")";
	return "is not retrying, delayed or dead: it is waiting, has finished, or got a new sequence when its delay "
	       "ended";
}

static void retry_print_named(const struct station_found *station, const char *word, json_t *result)
{
	json_t *jobs = json_object_get(result, "jobs");
	for (size_t i = 0; i < json_array_size(jobs); i++) {
		json_t *job = json_array_get(jobs, i);
		output_line("%s: job %s of %s %s", json_get_text(job, "outcome"), word, station->name,
			retry_explanation(job));
	}
	if (json_array_size(jobs) == 0 && !json_get_field(result, "error")) job_print_unknown(station, word);
}

static void retry_print_counts(const struct options *o, const struct station_found *station, json_t *result)
{
	const long long count = json_get_number(result, "retried"), skipped = json_get_number(result, "skipped");
	if (option_is_given(o, "state"))
		output_line("retried %lld %s job%s of %s", count, option_text(o, "state"), count == 1 ? "" : "s",
			station->name);
	else
		output_line("retried %lld job%s of %s: %lld retrying, %lld dead (delayed jobs need --state delayed)",
			count, count == 1 ? "" : "s", station->name, json_get_number(result, "retrying"),
			json_get_number(result, "dead"));
	if (skipped) output_line("skipped %lld (" SKIP_REASONS ")", skipped);
}

static json_t *retry_body(const struct options *o)
{
	json_t *body = station_body(o);
	if (*option_text(o, "id")) json_field_set(body, "id", json_string(option_text(o, "id")));
	if (option_is_given(o, "group")) json_field_set(body, "group", json_string(option_text(o, "group")));
	if (option_is_given(o, "state")) json_field_set(body, "state", json_string(option_text(o, "state")));
	if (option_flag(o, "all")) json_field_set(body, "all", json_true());
	return body;
}

static bool retry_has_succeeded(const struct options *o, json_t *result)
{
	json_t *jobs = json_object_get(result, "jobs");
	for (size_t i = 0; i < json_array_size(jobs); i++)
		if (!json_field_is(json_array_get(jobs, i), "outcome", "retried")) return false;
	return option_flag(o, "all") || json_array_size(jobs) > 0;
}

/* Returns the sum of two results, and takes both. `sum` may be NULL. */
static json_t *retry_results_add(json_t *sum, json_t *result)
{
	const char *key;
	json_t *value;
	if (!sum) return result;
	json_object_foreach(result, key, value)
	{
		if (json_is_integer(value))
			json_field_set(sum, key, json_integer(json_get_number(sum, key) + json_integer_value(value)));
		else if (json_array_extend(json_object_get(sum, key), value) != 0)
			(void)json_object_set(sum, key, value);
	}
	json_decref(result);
	return sum;
}

static bool argument_is_repeated(const struct options *o, unsigned at)
{
	for (unsigned i = 1; i < at; i++)
		if (strcmp(o->args[i], o->args[at]) == 0) return true;
	return false;
}

/* Sends one request for each named job, or a single one for --id and --all. */
static int retry_run(struct nats_conn *conn, const struct options *o, const struct station_found *station)
{
	struct api_failure f = { 0 };
	json_t *sum = NULL;
	bool has_succeeded = true;
	for (unsigned i = o->arg_count > 1; i < o->arg_count && !f.code; i++) {
		if (argument_is_repeated(o, i)) continue;
		json_t *result = i ? job_request(conn, o, REQUEST_STATION_JOB_RETRY, o->args[i], retry_body(o), &f)
				   : station_request(conn, o, REQUEST_STATION_JOB_RETRY, retry_body(o), &f);
		if (!o->json && !option_flag(o, "all") && !f.code)
			retry_print_named(station, i ? o->args[i] : option_text(o, "id"), result);
		has_succeeded &= retry_has_succeeded(o, result);
		sum = retry_results_add(sum, result);
	}

	const bool has_news = !f.code || json_get_number(sum, "retried") || json_get_number(sum, "skipped");
	(void)json_object_del(sum, "type");
	if (has_news && o->json)
		(void)output_json(sum);
	else if (has_news && option_flag(o, "all"))
		retry_print_counts(o, station, sum);
	json_decref(sum);
	return f.code ? cli_fail(o, "%s", f.text) : has_succeeded ? EXIT_DONE : EXIT_FAILED;
}

static bool retry_words_are_utf8(const struct options *o)
{
	for (unsigned i = 1; i < o->arg_count; i++)
		if (!utf8_is_valid(slice_of_str(o->args[i]))) return false;
	return utf8_is_valid(slice_of_str(option_text(o, "id"))) &&
	       utf8_is_valid(slice_of_str(option_text(o, "group")));
}

static const char *retry_options_problem(const struct options *o)
{
	if ((o->arg_count > 1) + (*option_text(o, "id") != 0) + option_flag(o, "all") != 1)
		return "give either jobs, --id or --all";
	if (!retry_words_are_utf8(o)) return "the jobs, --id and --group must be UTF-8";
	if (!option_is_given(o, "state")) return NULL;
	if (!option_flag(o, "all")) return "--state selects the jobs of --all";
	const bool is_delayed = strcmp(option_text(o, "state"), "delayed") == 0;
	return is_delayed && option_is_given(o, "group") ? "a delayed job belongs to all groups, so omit --group"
							 : NULL;
}

int cli_job_retry(struct nats_conn *conn, const struct options *o)
{
	struct station_found f;
	const char *problem = retry_options_problem(o);
	if (problem) return cli_usage_error(o, "%s", problem);
	if (!conn->info.thebes.n) return cli_fail(o, "this server cannot retry jobs: it is not Thebes");
	const int code = station_find(&f, conn, o, STATION_FIND_TO_CHANGE) ? retry_run(conn, o, &f) : EXIT_FAILED;
	station_found_deinit(&f);
	return code;
}

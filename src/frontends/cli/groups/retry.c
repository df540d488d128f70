/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes job retry`. */
#include "cli_internal.h"

#define SKIP_REASONS "no attempt left, no dead letter, no group, or refused by the station"

static const char *retry_explanation(json_t *job)
{
	if (json_field_is(job, "outcome", "retried")) return "is due now";
	if (json_field_is(job, "outcome", "running")) return "is running already";
	if (json_field_is(job, "outcome", "waiting")) return "is waiting for a worker already";
	if (json_field_is(job, "outcome", "skipped")) return "cannot be retried (" SKIP_REASONS ")";
	return "is not retrying, delayed or dead: it is waiting, has finished, or got a new sequence when its delay "
	       "ended";
}

static void retry_print_named(const struct options *o, const struct station_found *station, json_t *result)
{
	json_t *jobs = json_object_get(result, "jobs");
	for (size_t i = 0; i < json_array_size(jobs); i++) {
		json_t *job = json_array_get(jobs, i);
		struct buf ref = { 0 };
		if (station->count > 1) buf_printf(&ref, "%lld:", json_get_number(job, "partition"));
		buf_printf(&ref, "%lld", json_get_number(job, "seq"));
		output_line("%s: job %s of %s %s", json_get_text(job, "outcome"), buf_str(&ref), station->name,
			retry_explanation(job));
		buf_deinit(&ref);
	}
	if (*o->id && json_array_size(jobs) == 0 && !json_get_field(result, "error"))
		output_line("unknown: %s does not remember the id %s. Ids work only within --dedup; `thebes job ls %s` "
			    "shows the sequences",
			station->name, o->id, station->word);
}

static void retry_print_counts(const struct options *o, const struct station_found *station, json_t *result)
{
	const long long count = json_get_number(result, "retried"), skipped = json_get_number(result, "skipped");
	if (option_is_given(o, OPTION_job_state))
		output_line("retried %lld %s job%s of %s", count, o->job_state, count == 1 ? "" : "s", station->name);
	else
		output_line("retried %lld job%s of %s: %lld retrying, %lld dead (delayed jobs need --state delayed)",
			count, count == 1 ? "" : "s", station->name, json_get_number(result, "retrying"),
			json_get_number(result, "dead"));
	if (skipped) output_line("skipped %lld (" SKIP_REASONS ")", skipped);
}

/* Returns NULL if an argument is not UTF-8. */
static json_t *retry_body(const struct options *o)
{
	json_t *body = station_body(o), *names = json_array();
	bool is_valid = true;
	for (unsigned i = 1; i < o->arg_count; i++)
		is_valid &= json_array_append_new(names, json_string(o->args[i])) == 0;
	if (o->arg_count > 1) (void)json_object_set(body, "jobs", names);
	if (*o->id) is_valid &= json_object_set_new(body, "id", json_string(o->id)) == 0;
	if (option_is_given(o, OPTION_group))
		is_valid &= json_object_set_new(body, "group", json_string(o->group)) == 0;
	if (option_is_given(o, OPTION_job_state)) json_field_set(body, "state", json_string(o->job_state));
	if (o->all) json_field_set(body, "all", json_true());
	json_decref(names);

	if (is_valid) return body;
	json_decref(body);
	return NULL;
}

static bool retry_has_succeeded(const struct options *o, json_t *result)
{
	json_t *jobs = json_object_get(result, "jobs");
	for (size_t i = 0; i < json_array_size(jobs); i++)
		if (!json_field_is(json_array_get(jobs, i), "outcome", "retried")) return false;
	return o->all || json_array_size(jobs) > 0;
}

static int retry_run(struct nats_conn *conn, const struct options *o, const struct station_found *station)
{
	struct api_failure f;
	json_t *body = retry_body(o);
	if (!body) return cli_usage_error(o, "the jobs, --id and --group must be UTF-8");
	json_t *result = station_request(conn, o, REQUEST_STATION_JOB_RETRY, body, &f);
	(void)json_object_del(result, "type");

	const bool has_news = !f.code || json_get_number(result, "retried") || json_get_number(result, "skipped");
	if (has_news && o->json)
		(void)output_json(result);
	else if (has_news)
		(o->all ? retry_print_counts : retry_print_named)(o, station, result);
	const int code = f.code ? cli_fail(o, "%s", f.text) : retry_has_succeeded(o, result) ? EXIT_DONE : EXIT_FAILED;
	json_decref(result);
	return code;
}

static const char *retry_options_problem(const struct options *o)
{
	if ((o->arg_count > 1) + (*o->id != 0) + o->all != 1) return "give either jobs, --id or --all";
	if (!option_is_given(o, OPTION_job_state)) return NULL;
	if (!o->all) return "--state selects the jobs of --all";
	if (!cli_word_is_listed("retrying|delayed|dead", slice_of_str(o->job_state)))
		return "--state must be retrying, delayed or dead";
	const bool is_delayed = strcmp(o->job_state, "delayed") == 0;
	return is_delayed && option_is_given(o, OPTION_group) ? "a delayed job belongs to all groups, so omit --group"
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

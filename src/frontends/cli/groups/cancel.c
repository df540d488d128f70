/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes cancel` and `thebes job cancel`. */
#include "groups/jobs.h"

static const char *cancel_explanation(json_t *job)
{
	if (json_field_is(job, "state", "cancelled")) return "was cancelled before";
	if (json_get_flag(job, "earlier_leader"))
		return "will not be delivered. A delivery just before a crash or a change of leader would not be known";
	if (json_field_is(job, "outcome", "cancelled")) return "was not delivered, and will not be";
	if (json_field_is(job, "outcome", "unknown"))
		return "is not waiting or running: it has finished, was removed, or got a new sequence when its delay "
		       "ended";
	if (json_get_flag(job, "kept_in_log"))
		return "was not cancelled: a group has processed it, so it stays in the log, and the other groups "
		       "still "
		       "get it";
	return json_get_flag(job, "removed")
		       ? "was removed and will not be delivered again, but a worker that has it goes on"
		       : "has finished or is dead, so nothing was changed";
}

static void cancel_print(const struct options *o, const struct station_found *station, json_t *result)
{
	json_t *jobs = json_object_get(result, "jobs");
	const char *word = *option_text(o, "id") ? option_text(o, "id") : o->args[1];
	for (size_t i = 0; i < json_array_size(jobs); i++) {
		json_t *job = json_array_get(jobs, i);
		struct buf ref = { 0 };
		if (o->family == FAMILY_JOB)
			buf_append_str(&ref, word);
		else
			job_print_sequence(&ref, job, station->count > 1);
		output_line("%s: job %s of %s %s", json_get_text(job, "outcome"), buf_str(&ref), station->label,
			cancel_explanation(job));
		buf_deinit(&ref);
	}
	if (json_array_size(jobs) == 0 && json_field_is(result, "outcome", "unknown")) job_print_unknown(station, word);
}

static int cancel_run(struct nats_conn *conn, const struct options *o, const struct station_found *station)
{
	const char *id = option_text(o, "id");
	struct api_failure f;
	const char *word = *id ? id : o->args[1];
	if (!utf8_is_valid(slice_of_str(word))) return cli_usage_error(o, "the job and --id must be UTF-8");
	const bool is_job_name = o->family == FAMILY_JOB && !*id;
	json_t *body = station_body(o);
	if (!is_job_name) json_field_set(body, *id ? "id" : "job", json_string(word));
	json_t *result = is_job_name ? job_request(conn, o, REQUEST_STATION_CANCEL, word, body, &f)
				     : station_request(conn, o, REQUEST_STATION_CANCEL, body, &f);
	(void)json_object_del(result, "type");
	if (!o->json)
		cancel_print(o, station, result); /* also those before an error */
	else if (!f.code || json_get_number(result, "changed_partitions"))
		(void)output_json(result);
	const int code = f.code                                          ? cli_fail(o, "%s", f.text)
			 : json_field_is(result, "outcome", "cancelled") ? EXIT_DONE
									 : EXIT_FAILED;
	json_decref(result);
	return code;
}

int cli_cancel(struct nats_conn *conn, const struct options *o)
{
	struct station_found f;
	if ((*option_text(o, "id") != 0) == (o->arg_count > 1))
		return cli_usage_error(o, "give either %s or --id", o->family == FAMILY_JOB ? "a job" : "a sequence");
	if (!conn->info.thebes.n) return cli_fail(o, "this server cannot cancel jobs: it is not Thebes");
	const int code =
		station_find(&f, conn, o, STATION_FIND_TO_CHANGE_AS_WRITER) ? cancel_run(conn, o, &f) : EXIT_FAILED;
	station_found_deinit(&f);
	return code;
}

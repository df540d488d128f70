/* SPDX-License-Identifier: Apache-2.0 */
/* STATION.JOB_RETRY: runs jobs of a station now: the named ones, or all in a state. Without a state, `all` means the
 * jobs that have failed. Delayed jobs have not, and may be planned for months ahead. */
#include "job.h"

#include "thebes/job_state.h"

enum { NAMED_JOBS_MAX = 1024 };

static const char *const count_names[] = { "retried", "retrying", "delayed", "dead", "skipped" };

static void retry_check_request(struct station_job *job)
{
	json_t *names = json_get_field(job->request, "jobs");
	const bool is_all = json_get_flag(job->request, "all");
	const bool has_state = json_get_field(job->request, "state") != NULL;
	const enum job_state state = job_state_of_name(json_get_slice(job->request, "state"));
	const int id_count = (*json_get_text(job->request, "id") != 0) + (*json_get_text(job->request, "job_id") != 0);
	if ((json_array_size(names) > 0) + id_count + is_all != 1)
		job_fail(job, JS_STATION_REQUEST, "give either jobs, job_id, id or all");
	else if (json_array_size(names) > NAMED_JOBS_MAX)
		job_fail(job, JS_STATION_REQUEST, "it names more than %d jobs", NAMED_JOBS_MAX);
	else if (has_state && (!is_all || (state != JOB_RETRYING && state != JOB_DELAYED && state != JOB_DEAD)))
		job_fail(job, JS_STATION_REQUEST, "state needs all, and must be retrying, delayed or dead");
	else if (state == JOB_DELAYED && json_get_field(job->request, "group"))
		job_fail(job, JS_STATION_REQUEST, "a delayed job belongs to all groups, so omit the group");
}

static void retry_find_group(struct station_job *job)
{
	if (json_get_field(job->request, "group")) group_find_name(job);
}

static void retry_load_group(struct station_job *job)
{
	if (json_get_field(job->request, "group")) group_load(job);
}

static void retry_demand_group(struct station_job *job)
{
	if (json_get_field(job->request, "group")) group_demand(job);
}

/* Sets job->items to the partition and sequence of each named job, once. A wrong name fails before any job runs. */
static void retry_resolve_names(struct station_job *job)
{
	json_t *names = json_get_field(job->request, "jobs"), *seen = json_object();
	json_decref(job->items);
	job->items = json_array();
	for (size_t i = 0; i < json_array_size(names); i++) {
		const char *name = json_string_value(json_array_get(names, i));
		struct station_ref ref;
		char key[48];
		if (!job_name_parse(job, name ? name : "", &ref)) break;
		(void)snprintf(key, sizeof key, "%u:%llu", ref.part, (unsigned long long)ref.id);
		if (json_object_get(seen, key)) continue;
		json_field_set(seen, key, json_true());
		(void)json_array_append_new(
			job->items, json_pack("{s:I,s:I}", "part", (json_int_t)ref.part, "seq", (json_int_t)ref.id));
	}
	json_decref(seen);
}

/* Takes over `body`. */
static void retry_call(struct station_job *job, unsigned part, json_t *body, job_answer_fn *done)
{
	if (job->consumer.n) json_field_set(body, "group", json_string(buf_str(&job->consumer)));
	job_call(job, part, body, done, "THEBES.JOB.RETRY.%s", job->parts[part].stream);
}

/* Returns false if the job has failed. */
static bool retry_add_counts(struct station_job *job, json_t *answer)
{
	if (!job_check(job, answer, "write")) return false;
	for (size_t i = 0; i < COUNT_OF(count_names); i++) {
		const long long sum =
			json_get_number(job->result, count_names[i]) + json_get_number(answer, count_names[i]);
		json_field_set(job->result, count_names[i], json_integer(sum));
	}
	if (!json_get_field(answer, "problem")) return true;
	job_fail(job, JS_STORE_FAILED, "%s", json_get_text(answer, "problem"));
	return false;
}

/* ---- named jobs ---- */

static const char *named_outcome(json_t *answer)
{
	if (json_get_number(answer, "retried")) return "retried";
	if (json_get_number(answer, "skipped")) return "skipped";
	return json_get_field(answer, "other_state") ? json_get_text(answer, "other_state") : "unchanged";
}

static void named_answered(struct station_job *job, unsigned part, json_t *answer)
{
	if (!retry_add_counts(job, answer) || !json_get_field(answer, "seq")) return;
	json_t *row =
		json_pack("{s:I,s:I,s:s}", "partition", (json_int_t)stream_partition_number(job->parts[part].stream),
			"seq", json_get_number(answer, "seq"), "outcome", named_outcome(answer));
	if (json_get_flag(answer, "id_taken")) json_field_set(row, "id_taken", json_true());
	(void)json_array_append_new(json_get_field(job->result, "jobs"), row);
}

static void named_retry(struct station_job *job, unsigned item)
{
	json_t *ref = json_array_get(job->items, item), *body = job_name_body_new(job);
	json_field_set(body, "seq", json_integer(json_get_number(ref, "seq")));
	retry_call(job, (unsigned)json_get_number(ref, "part"), body, named_answered);
}

static void named_retry_id(struct station_job *job, unsigned part)
{
	retry_call(job, part, job_name_body_new(job), named_answered);
}

static void retry_named(struct station_job *job)
{
	for (size_t i = 0; i < COUNT_OF(count_names); i++) json_field_set(job->result, count_names[i], json_integer(0));
	if (json_get_flag(job->request, "all")) return;
	json_field_set(job->result, "jobs", json_array());
	if (json_array_size(job->items))
		job_each(job, 0, json_array_size(job->items), named_retry);
	else
		job_each(job, 0, job->part_count, named_retry_id);
}

/* ---- all jobs: job->model has the state whose turn it is ---- */

/* A retried job may fail again during the request, and must not be retried twice. So dead jobs come first, and the
 * walk of the retrying ones leaves out what was resent. job->items has the time of the first resend of each stream. */
static json_t *walk_body_new(const struct station_job *job, unsigned part)
{
	json_t *body = json_copy(job->model);
	(void)json_object_set(body, "resent_ns", json_object_get(job->items, job->parts[part].stream));
	return body;
}

static void walk_answered(struct station_job *job, unsigned part, json_t *answer)
{
	const char *stream = job->parts[part].stream;
	if (!json_object_get(job->items, stream))
		(void)json_object_set(job->items, stream, json_object_get(answer, "resent_ns"));
	if (!retry_add_counts(job, answer) || !json_get_field(answer, "next")) return;

	json_t *body = walk_body_new(job, part);
	(void)json_object_update(body, json_get_field(answer, "next"));
	retry_call(job, part, body, walk_answered);
}

static void walk_begin(struct station_job *job, unsigned part)
{
	retry_call(job, part, walk_body_new(job, part), walk_answered);
}

static void retry_all_in_state(struct station_job *job, enum job_state state)
{
	const bool is_selected = json_get_field(job->request, "state")
					 ? json_field_is(job->request, "state", job_state_name(state))
					 : state != JOB_DELAYED;
	if (!json_get_flag(job->request, "all") || !is_selected) return;
	json_decref(job->model);
	job->model = json_pack("{s:s}", "state", job_state_name(state));
	job_each(job, 0, job->part_count, walk_begin);
}

static void retry_all_dead(struct station_job *job)
{
	json_decref(job->items);
	job->items = json_object();
	retry_all_in_state(job, JOB_DEAD);
}

static void retry_all_retrying(struct station_job *job) { retry_all_in_state(job, JOB_RETRYING); }
static void retry_all_delayed(struct station_job *job) { retry_all_in_state(job, JOB_DELAYED); }

job_step *const station_retry_steps[] = { retry_check_request, STATION_FIND_STEPS(to_change), retry_find_group,
	retry_load_group, retry_demand_group, retry_resolve_names, retry_named, retry_all_dead, retry_all_retrying,
	retry_all_delayed, NULL };

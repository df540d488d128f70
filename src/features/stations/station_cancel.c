/* SPDX-License-Identifier: Apache-2.0 */
/* STATION.CANCEL: cancels a job of a station. A key, a client or a growth may have put an id into any partition, and into
 * several, so all of them are asked. */
#include "job.h"

#include "thebes/station_dead_letters.h"

static void cancel_check_request(struct station_job *job)
{
	if (!*json_get_text(job->request, "id") == !*json_get_text(job->request, "job"))
		job_fail(job, JS_STATION_REQUEST, "give either job or id");
}

static void cancel_answered(struct station_job *job, unsigned part, json_t *answer)
{
	if (!job_check(job, answer, "write") || !json_get_field(answer, "seq")) return;
	json_t *jobs = json_get_field(job->result, "jobs"), *entry = json_copy(answer);
	const json_int_t partition = stream_partition_number(job->parts[part].stream);
	size_t at = json_array_size(jobs);
	while (at > 0 && json_get_number(json_array_get(jobs, at - 1), "partition") > partition) at--;
	(void)json_object_del(entry, "type");
	json_field_set(entry, "partition", json_integer(partition));
	(void)json_array_insert_new(jobs, at, entry);
	if (json_get_flag(answer, "removed")) job_count_change(job);
}

static void cancel_call(struct station_job *job, unsigned part, json_t *body)
{
	job_call(job, part, body, cancel_answered, "THEBES.JOB.CANCEL.%s", job->parts[part].stream);
}

static void cancel_by_id(struct station_job *job, unsigned part)
{
	cancel_call(job, part, json_pack("{s:O}", "id", json_get_field(job->request, "id")));
}

static void cancel_begin(struct station_job *job)
{
	const char *name = json_get_text(job->request, "job");
	json_t *infos = job_part_names_new(job);
	struct station_ref ref;
	json_field_set(job->result, "jobs", json_array());
	if (!*name)
		job_each(job, 0, job->part_count, cancel_by_id);
	else if (station_ref_parse(infos, name, &ref))
		cancel_call(job, ref.part, json_pack("{s:I}", "seq", (json_int_t)ref.id));
	else
		job_fail(job, JS_STATION_REQUEST,
			"\"%.100s\" is not one of its sequences; with several partitions give PARTITION:SEQUENCE",
			name);
	json_decref(infos);
}

/* "cancelled" promises that the id is free, so it must hold for each partition that knows the id. */
static void cancel_set_outcome(struct station_job *job)
{
	json_t *jobs = json_get_field(job->result, "jobs");
	bool is_delivered = false, is_cancelled = json_array_size(jobs) > 0;
	for (size_t i = 0; i < json_array_size(jobs); i++) {
		is_delivered |= json_field_is(json_array_get(jobs, i), "outcome", "already_delivered");
		is_cancelled &= json_field_is(json_array_get(jobs, i), "outcome", "cancelled");
	}
	json_field_set(job->result, "outcome",
		json_string(is_delivered   ? "already_delivered"
			    : is_cancelled ? "cancelled"
					   : "unknown"));
}

job_step *const station_cancel_steps[] = { cancel_check_request, STATION_FIND_STEPS(to_change), cancel_begin,
	cancel_set_outcome, NULL };

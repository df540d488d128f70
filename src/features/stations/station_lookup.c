/* SPDX-License-Identifier: Apache-2.0 */
/* STATION.JOB_GET: the state of a job, at once or when it has ended (docs/internals/job-lookup.md).
 *
 *   find the partitions ─> ask each that may have the job ─> wait at the first unfinished one ─> the outcome
 *
 * job->model is the body of the calls. */
#include "job.h"

#include "thebes/job_report.h"
#include "thebes/station_partitions.h"

/* A crashed leader never answers. So a long wait consists of several calls, each with its own timeout. */
#define WAIT_SLICE_NS SECONDS(5)

static json_t *lookup_jobs(const struct station_job *job) { return json_object_get(job->result, "jobs"); }

static bool lookup_has_failed_for_outage(const struct station_job *job)
{
	return answer_is_outage(job->result) || reply_is_error(job->result, JS_STREAM_NO_LEADER);
}

/* Only exact knowledge gives "unknown". */
static void lookup_set_outcome(struct station_job *job)
{
	const bool is_outage = lookup_has_failed_for_outage(job);
	if (is_outage) {
		(void)json_object_del(job->result, "error");
		(void)json_object_del(job->result, "failed_step");
		(void)json_array_clear(lookup_jobs(job));
	}
	if (json_get_field(job->result, "error"))
		(void)json_object_del(job->result, "jobs");
	else
		json_field_set(job->result, "outcome",
			json_string(json_array_size(lookup_jobs(job))        ? "found"
				    : job->lookup.is_replaced                ? "replaced"
				    : is_outage || job->lookup.is_incomplete ? "unavailable"
									     : "unknown"));
}

static void lookup_check_request(struct station_job *job)
{
	const bool has_id = *json_get_text(job->request, "job_id") != 0;
	if (has_id == (*json_get_text(job->request, "job") != 0))
		job_fail(job, JS_STATION_REQUEST, "give either job_id or job");
	else if (!has_id && json_get_field(job->request, "seq"))
		job_fail(job, JS_STATION_REQUEST, "seq needs job_id");

	job->last_step = lookup_set_outcome;
	job->lookup.wait_ns = json_get_count(job->request, "wait");
	job->model = job_name_body_new(job);
	json_field_set(job->request, "partial", json_true());
	json_field_set(job->result, "jobs", json_array());
}

/* ---- one partition ---- */

static int64_t row_end_ns(json_t *row)
{
	if (!job_row_has_ended(row)) return INT64_MAX;
	return json_get_time_ns(row, json_get_field(row, "finished") ? "finished" : "dead_letter.time");
}

/* Keys may have put an id into several partitions. Unfinished jobs come first, then those that ended last. */
static void lookup_add_row(struct station_job *job, unsigned part, json_t *found)
{
	const char *stream = job->parts[part].stream;
	const json_int_t partition = stream_partition_number(stream);
	json_t *row = json_pack("{s:o,s:I,s:s}", "ref",
		json_sprintf("%lld:%lld", (long long)partition, json_get_number(found, "seq")), "partition", partition,
		"stream", stream);
	(void)json_object_update_missing(row, found);

	size_t at = json_array_size(lookup_jobs(job));
	while (at > 0 && row_end_ns(json_array_get(lookup_jobs(job), at - 1)) < row_end_ns(row)) at--;
	(void)json_array_insert_new(lookup_jobs(job), at, row);
}

static void lookup_call(struct station_job *job, unsigned part, job_answer_fn *done)
{
	job_call(job, part, json_copy(job->model), done, "THEBES.JOB.%s.%s",
		job->lookup.is_by_writer ? "STATUS" : "GET", job->parts[part].stream);
}

static void lookup_take(struct station_job *job, unsigned part, json_t *answer)
{
	if (job_tolerate_outage(job, part, answer)) {
		job->lookup.is_incomplete = true;
	} else if (job_check(job, answer, "get")) {
		job->lookup.is_replaced |= json_field_is(answer, "outcome", "replaced");
		if (json_get_field(answer, "job")) lookup_add_row(job, part, json_get_field(answer, "job"));
	}
}

static void lookup_answered(struct station_job *job, unsigned part, json_t *answer)
{
	if (reply_is_error(answer, JS_STATION_DENIED) && !job->lookup.is_by_writer) {
		job->lookup.is_by_writer = true;
		lookup_call(job, part, lookup_answered);
	} else {
		lookup_take(job, part, answer);
	}
}

static void lookup_ask(struct station_job *job, unsigned part)
{
	if (job->parts[part].is_unavailable)
		job->lookup.is_incomplete = true;
	else
		lookup_call(job, part, lookup_answered);
}

static void lookup_begin(struct station_job *job)
{
	const char *name = json_get_text(job->request, json_get_field(job->request, "seq") ? "seq" : "job");
	struct station_ref ref;
	for (struct job_part *p = job->parts; p < job->parts + job->part_count; p++) {
		json_decref(p->info); /* thousands of requests may be waiting */
		p->info = NULL;
	}

	if (!*name) {
		job_each(job, 0, job->part_count, lookup_ask);
	} else if (job_name_parse(job, name, &ref)) {
		json_field_set(job->model, "seq", json_integer((json_int_t)ref.id));
		lookup_ask(job, ref.part);
	}
}

/* A growth leaves finished jobs in their partitions. So a partition that has not answered may have a later job with the
 * id, unless the ended job is in the partition that the id chooses now. */
static void lookup_drop_doubtful(struct station_job *job)
{
	json_t *row = json_array_get(lookup_jobs(job), 0);
	if (!job->lookup.is_incomplete || !row || !job_row_has_ended(row)) return;

	const struct partition_choice choice = { .partition_count = job->part_count };
	const struct partition_msg m = { .job_id = json_get_slice(job->request, "job_id") };
	if (json_get_number(row, "partition") != partition_choose(choice, m, 0) + 1)
		(void)json_array_clear(lookup_jobs(job));
}

/* ---- waiting ---- */

static job_step lookup_wait;

static void lookup_waited(struct station_job *job, unsigned part, json_t *answer)
{
	(void)json_array_remove(lookup_jobs(job), 0);
	if (!json_get_field(answer, "job")) (void)json_array_clear(lookup_jobs(job)); /* none is the awaited one */
	lookup_take(job, part, answer);
	if (json_get_field(answer, "job") && !job_row_has_ended(json_get_field(answer, "job"))) lookup_wait(job);
}

static void lookup_wait(struct station_job *job)
{
	json_t *row = json_array_get(lookup_jobs(job), 0);
	const uint64_t slice_ns = u64_min(job->lookup.wait_ns, WAIT_SLICE_NS);
	if (!row || job_row_has_ended(row) || slice_ns == 0) return;

	unsigned part = 0;
	while (!json_field_is(row, "stream", job->parts[part].stream)) part++;
	job->lookup.wait_ns -= slice_ns;
	json_field_set(job->model, "seq", json_integer(json_get_number(row, "seq")));
	json_field_set(job->model, "wait", json_integer((json_int_t)slice_ns));
	lookup_call(job, part, lookup_waited);
	job_prolong_last_call(job, slice_ns);
}

job_step *const station_lookup_steps[] = { lookup_check_request, STATION_FIND_STEPS(to_read), lookup_begin,
	lookup_drop_doubtful, lookup_wait, NULL };

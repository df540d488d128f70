/* SPDX-License-Identifier: Apache-2.0 */
/* STATION.JOB_GET: the state of a job, at once or when it has ended (docs/internals/job-lookup.md).
 *
 *   find the partitions ─> ask each that may have the job ─> wait at the first unfinished one ─> the outcome
 *
 * op->model is the body of the calls. */
#include "station_operation.h"

#include "thebes/job_report.h"
#include "thebes/station_partitions.h"

/* A crashed leader never answers. So a long wait consists of several calls, each with its own timeout. */
#define WAIT_SLICE_NS SECONDS(5)

static json_t *lookup_jobs(const struct station_operation *op) { return json_object_get(op->result, "jobs"); }

static bool lookup_has_failed_for_outage(const struct station_operation *op)
{
	return answer_is_outage(op->result) || reply_is_error(op->result, JS_STREAM_NO_LEADER);
}

/* Only exact knowledge gives "unknown". */
static void lookup_set_outcome(struct station_operation *op)
{
	const bool is_outage = lookup_has_failed_for_outage(op);
	if (is_outage) {
		(void)json_object_del(op->result, "error");
		(void)json_object_del(op->result, "failed_step");
		(void)json_array_clear(lookup_jobs(op));
	}
	if (json_get_field(op->result, "error"))
		(void)json_object_del(op->result, "jobs");
	else
		json_field_set(op->result, "outcome",
			json_string(json_array_size(lookup_jobs(op))        ? "found"
				    : op->lookup.is_replaced                ? "replaced"
				    : is_outage || op->lookup.is_incomplete ? "unavailable"
									    : "unknown"));
}

static void lookup_check_request(struct station_operation *op)
{
	const bool has_id = *json_get_text(op->request, "job_id") != 0;
	if (has_id == (*json_get_text(op->request, "job") != 0))
		operation_fail(op, JS_STATION_REQUEST, "give either job_id or job");
	else if (!has_id && json_get_field(op->request, "seq"))
		operation_fail(op, JS_STATION_REQUEST, "seq needs job_id");

	op->last_step = lookup_set_outcome;
	op->lookup.wait_ns = json_get_count(op->request, "wait");
	op->model = job_name_body_new(op);
	json_field_set(op->request, "partial", json_true());
	json_field_set(op->result, "jobs", json_array());
}

/* ---- one partition ---- */

static int64_t row_end_ns(json_t *row)
{
	if (!job_row_has_ended(row)) return INT64_MAX;
	return json_get_time_ns(row, json_get_field(row, "finished") ? "finished" : "dead_letter.time");
}

/* Keys may have put an id into several partitions. Unfinished jobs come first, then those that ended last. */
static void lookup_add_row(struct station_operation *op, unsigned part, json_t *found)
{
	const char *stream = op->parts[part].stream;
	const json_int_t partition = stream_partition_number(stream);
	json_t *row = json_pack("{s:o,s:I,s:s}", "ref",
		json_sprintf("%lld:%lld", (long long)partition, json_get_number(found, "seq")), "partition", partition,
		"stream", stream);
	(void)json_object_update_missing(row, found);

	size_t at = json_array_size(lookup_jobs(op));
	while (at > 0 && row_end_ns(json_array_get(lookup_jobs(op), at - 1)) < row_end_ns(row)) at--;
	(void)json_array_insert_new(lookup_jobs(op), at, row);
}

static void lookup_call(struct station_operation *op, unsigned part, operation_answer_fn *done)
{
	operation_call(op, part, json_copy(op->model), done, "THEBES.JOB.%s.%s",
		op->lookup.is_by_writer ? "STATUS" : "GET", op->parts[part].stream);
}

static void lookup_take(struct station_operation *op, unsigned part, json_t *answer)
{
	if (operation_tolerate_outage(op, part, answer)) {
		op->lookup.is_incomplete = true;
	} else if (operation_check(op, answer, "get")) {
		op->lookup.is_replaced |= json_field_is(answer, "outcome", "replaced");
		if (json_get_field(answer, "job")) lookup_add_row(op, part, json_get_field(answer, "job"));
	}
}

static void lookup_answered(struct station_operation *op, unsigned part, json_t *answer)
{
	if (reply_is_error(answer, JS_STATION_DENIED) && !op->lookup.is_by_writer) {
		op->lookup.is_by_writer = true;
		lookup_call(op, part, lookup_answered);
	} else {
		lookup_take(op, part, answer);
	}
}

static void lookup_ask(struct station_operation *op, unsigned part)
{
	if (op->parts[part].is_unavailable)
		op->lookup.is_incomplete = true;
	else
		lookup_call(op, part, lookup_answered);
}

static void lookup_begin(struct station_operation *op)
{
	const char *name = json_get_text(op->request, json_get_field(op->request, "seq") ? "seq" : "job");
	struct station_ref ref;
	for (struct operation_part *p = op->parts; p < op->parts + op->part_count; p++) {
		json_decref(p->info); /* thousands of requests may be waiting */
		p->info = NULL;
	}

	if (!*name) {
		operation_each(op, 0, op->part_count, lookup_ask);
	} else if (job_name_parse(op, name, &ref)) {
		json_field_set(op->model, "seq", json_integer((json_int_t)ref.id));
		lookup_ask(op, ref.part);
	}
}

/* A growth leaves finished jobs in their partitions. So a partition that has not answered may have a later job with the
 * id, unless the ended job is in the partition that the id chooses now. */
static void lookup_drop_doubtful(struct station_operation *op)
{
	json_t *row = json_array_get(lookup_jobs(op), 0);
	if (!op->lookup.is_incomplete || !row || !job_row_has_ended(row)) return;

	const struct partition_choice choice = { .partition_count = op->part_count };
	const struct partition_msg m = { .job_id = json_get_slice(op->request, "job_id") };
	if (json_get_number(row, "partition") != partition_choose(choice, m, 0) + 1)
		(void)json_array_clear(lookup_jobs(op));
}

/* ---- waiting ---- */

static operation_step lookup_wait;

static void lookup_waited(struct station_operation *op, unsigned part, json_t *answer)
{
	(void)json_array_remove(lookup_jobs(op), 0);
	if (!json_get_field(answer, "job")) (void)json_array_clear(lookup_jobs(op)); /* none is the awaited one */
	lookup_take(op, part, answer);
	if (json_get_field(answer, "job") && !job_row_has_ended(json_get_field(answer, "job"))) lookup_wait(op);
}

static void lookup_wait(struct station_operation *op)
{
	json_t *row = json_array_get(lookup_jobs(op), 0);
	const uint64_t slice_ns = u64_min(op->lookup.wait_ns, WAIT_SLICE_NS);
	if (!row || job_row_has_ended(row) || slice_ns == 0) return;

	unsigned part = 0;
	while (!json_field_is(row, "stream", op->parts[part].stream)) part++;
	op->lookup.wait_ns -= slice_ns;
	json_field_set(op->model, "seq", json_integer(json_get_number(row, "seq")));
	json_field_set(op->model, "wait", json_integer((json_int_t)slice_ns));
	lookup_call(op, part, lookup_waited);
	operation_prolong_last_call(op, slice_ns);
}

operation_step *const station_lookup_steps[] = { lookup_check_request, STATION_FIND_STEPS(to_read), lookup_begin,
	lookup_drop_doubtful, lookup_wait, NULL };

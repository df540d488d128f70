/* SPDX-License-Identifier: Apache-2.0 */
/* STATION.CANCEL and STATION.JOB_REMOVE: remove an unfinished or a finished job of a station. A key, a client or a growth
 * may have put an id into any partition, and into several, so all of them are asked. */
#include "station_operation.h"

/* ---- the name of a job ---- */

json_t *job_name_body_new(const struct station_operation *op)
{
	json_t *body = json_object();
	members_copy(body, op->request, (const char *const[]) { "id", "job_id", "without_id", NULL });
	return body;
}

bool job_name_parse(struct station_operation *op, const char *text, struct station_ref *ref)
{
	json_t *infos = operation_part_names_new(op);
	const bool is_valid = station_ref_parse(infos, text + (*text == '@'), ref);
	json_decref(infos);
	if (!is_valid)
		operation_fail(op, JS_STATION_REQUEST,
			"\"%.100s\" is not one of its sequences; with several partitions give PARTITION:SEQUENCE",
			text);
	return is_valid;
}

/* ---- both requests ---- */

static bool request_is_cancel(const struct station_operation *op) { return op->kind == REQUEST_STATION_CANCEL; }

static void removal_check_request(struct station_operation *op)
{
	const int name_count = (*json_get_text(op->request, "job_id") != 0) + (*json_get_text(op->request, "id") != 0) +
			       (*json_get_text(op->request, "job") != 0);
	if (name_count != 1)
		operation_fail(op, JS_STATION_REQUEST, "give either %s",
			request_is_cancel(op) ? "job or id, or job_id" : "job_id or job");
}

static void removal_answered(struct station_operation *op, unsigned part, json_t *answer)
{
	if (!operation_check(op, answer, "write") || !json_get_field(answer, "seq")) return;
	json_t *jobs = json_get_field(op->result, "jobs"), *entry = json_copy(answer);
	const json_int_t partition = stream_partition_number(op->parts[part].stream);
	size_t at = json_array_size(jobs);
	while (at > 0 && json_get_number(json_array_get(jobs, at - 1), "partition") > partition) at--;
	(void)json_object_del(entry, "type");
	json_field_set(entry, "partition", json_integer(partition));
	(void)json_array_insert_new(jobs, at, entry);
	if (json_get_flag(answer, "removed")) operation_count_change(op);
}

static void removal_call(struct station_operation *op, unsigned part)
{
	operation_call(op, part, json_copy(op->model), removal_answered, "THEBES.JOB.%s.%s",
		request_is_cancel(op) ? "CANCEL" : "REMOVE", op->parts[part].stream);
}

static void removal_begin(struct station_operation *op)
{
	const char *name = json_get_text(op->request, "job");
	struct station_ref ref;
	op->model = job_name_body_new(op);
	json_field_set(op->result, "jobs", json_array());
	if (!*name) {
		operation_each(op, 0, op->part_count, removal_call);
	} else if (job_name_parse(op, name, &ref)) {
		json_field_set(op->model, "seq", json_integer((json_int_t)ref.id));
		removal_call(op, ref.part);
	}
}

static size_t removal_count(const struct station_operation *op, const char *key, const char *value)
{
	json_t *jobs = json_get_field(op->result, "jobs");
	size_t count = 0;
	for (size_t i = 0; i < json_array_size(jobs); i++) count += json_field_is(json_array_get(jobs, i), key, value);
	return count;
}

/* ---- outcomes ---- */

/* "cancelled" promises that the id is free, so it must hold for each partition that knows the id. A finished job has
 * freed it already. */
static void cancel_set_outcome(struct station_operation *op)
{
	const size_t completed_count = removal_count(op, "state", "completed");
	const size_t open_count = json_array_size(json_get_field(op->result, "jobs")) - completed_count -
				  removal_count(op, "state", "cancelled");
	const bool is_cancelled = open_count > 0 && removal_count(op, "outcome", "cancelled") == open_count;
	json_field_set(op->result, "outcome",
		json_string(is_cancelled                                        ? "cancelled"
			    : removal_count(op, "outcome", "already_delivered") ? "already_delivered"
										: "unknown"));
}

static void remove_set_outcome(struct station_operation *op)
{
	json_field_set(op->result, "outcome",
		json_string(removal_count(op, "outcome", "removed")      ? "removed"
			    : removal_count(op, "outcome", "unfinished") ? "unfinished"
									 : "unknown"));
}

operation_step *const station_cancel_steps[] = { removal_check_request, STATION_FIND_STEPS(to_change), removal_begin,
	cancel_set_outcome, NULL };
operation_step *const station_remove_steps[] = { removal_check_request, STATION_FIND_STEPS(to_change), removal_begin,
	remove_set_outcome, NULL };

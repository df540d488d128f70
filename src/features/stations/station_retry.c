/* SPDX-License-Identifier: Apache-2.0 */
/* STATION.JOB_RETRY: runs jobs of a station now: the named ones, or all in a state. Without a state, `all` means the
 * jobs that have failed. Delayed jobs have not, and may be planned for months ahead. */
#include "station_operation.h"

#include "thebes/job_state.h"

enum { NAMED_JOBS_MAX = 1024 };

static const char *const count_names[] = { "retried", "retrying", "delayed", "dead", "skipped" };

static void retry_check_request(struct station_operation *op)
{
	json_t *names = json_get_field(op->request, "jobs");
	const bool is_all = json_get_flag(op->request, "all");
	const bool has_state = json_get_field(op->request, "state") != NULL;
	const enum job_state state = job_state_of_name(json_get_slice(op->request, "state"));
	const int id_count = (*json_get_text(op->request, "id") != 0) + (*json_get_text(op->request, "job_id") != 0);
	if ((json_array_size(names) > 0) + id_count + is_all != 1)
		operation_fail(op, JS_STATION_REQUEST, "give either jobs, job_id, id or all");
	else if (json_array_size(names) > NAMED_JOBS_MAX)
		operation_fail(op, JS_STATION_REQUEST, "it names more than %d jobs", NAMED_JOBS_MAX);
	else if (has_state && (!is_all || (state != JOB_RETRYING && state != JOB_DELAYED && state != JOB_DEAD)))
		operation_fail(op, JS_STATION_REQUEST, "state needs all, and must be retrying, delayed or dead");
	else if (state == JOB_DELAYED && json_get_field(op->request, "group"))
		operation_fail(op, JS_STATION_REQUEST, "a delayed job belongs to all groups, so omit the group");
}

static void retry_find_group(struct station_operation *op)
{
	if (json_get_field(op->request, "group")) group_find_name(op);
}

static void retry_load_group(struct station_operation *op)
{
	if (json_get_field(op->request, "group")) group_load(op);
}

static void retry_demand_group(struct station_operation *op)
{
	if (json_get_field(op->request, "group")) group_demand(op);
}

/* Sets op->items to the partition and sequence of each named job, once. A wrong name fails before any job runs. */
static void retry_resolve_names(struct station_operation *op)
{
	json_t *names = json_get_field(op->request, "jobs"), *seen = json_object();
	json_decref(op->items);
	op->items = json_array();
	for (size_t i = 0; i < json_array_size(names); i++) {
		const char *name = json_string_value(json_array_get(names, i));
		struct station_ref ref;
		char key[48];
		if (!job_name_parse(op, name ? name : "", &ref)) break;
		(void)snprintf(key, sizeof key, "%u:%llu", ref.part, (unsigned long long)ref.id);
		if (json_object_get(seen, key)) continue;
		json_field_set(seen, key, json_true());
		(void)json_array_append_new(
			op->items, json_pack("{s:I,s:I}", "part", (json_int_t)ref.part, "seq", (json_int_t)ref.id));
	}
	json_decref(seen);
}

/* Takes over `body`. */
static void retry_call(struct station_operation *op, unsigned part, json_t *body, operation_answer_fn *done)
{
	if (op->consumer.n) json_field_set(body, "group", json_string(buf_str(&op->consumer)));
	operation_call(op, part, body, done, "THEBES.JOB.RETRY.%s", op->parts[part].stream);
}

/* Returns false if the operation has failed. */
static bool retry_add_counts(struct station_operation *op, json_t *answer)
{
	if (!operation_check(op, answer, "write")) return false;
	for (size_t i = 0; i < COUNT_OF(count_names); i++) {
		const long long sum =
			json_get_number(op->result, count_names[i]) + json_get_number(answer, count_names[i]);
		json_field_set(op->result, count_names[i], json_integer(sum));
	}
	if (!json_get_field(answer, "problem")) return true;
	operation_fail(op, JS_STORE_FAILED, "%s", json_get_text(answer, "problem"));
	return false;
}

/* ---- named jobs ---- */

static const char *named_outcome(json_t *answer)
{
	if (json_get_number(answer, "retried")) return "retried";
	if (json_get_number(answer, "skipped")) return "skipped";
	return json_get_field(answer, "other_state") ? json_get_text(answer, "other_state") : "unchanged";
}

static void named_answered(struct station_operation *op, unsigned part, json_t *answer)
{
	if (!retry_add_counts(op, answer) || !json_get_field(answer, "seq")) return;
	json_t *row =
		json_pack("{s:I,s:I,s:s}", "partition", (json_int_t)stream_partition_number(op->parts[part].stream),
			"seq", json_get_number(answer, "seq"), "outcome", named_outcome(answer));
	if (json_get_flag(answer, "id_taken")) json_field_set(row, "id_taken", json_true());
	(void)json_array_append_new(json_get_field(op->result, "jobs"), row);
}

static void named_retry(struct station_operation *op, unsigned item)
{
	json_t *ref = json_array_get(op->items, item), *body = job_name_body_new(op);
	json_field_set(body, "seq", json_integer(json_get_number(ref, "seq")));
	retry_call(op, (unsigned)json_get_number(ref, "part"), body, named_answered);
}

static void named_retry_id(struct station_operation *op, unsigned part)
{
	retry_call(op, part, job_name_body_new(op), named_answered);
}

static void retry_named(struct station_operation *op)
{
	for (size_t i = 0; i < COUNT_OF(count_names); i++) json_field_set(op->result, count_names[i], json_integer(0));
	if (json_get_flag(op->request, "all")) return;
	json_field_set(op->result, "jobs", json_array());
	if (json_array_size(op->items))
		operation_each(op, 0, json_array_size(op->items), named_retry);
	else
		operation_each(op, 0, op->part_count, named_retry_id);
}

/* ---- all jobs: op->model has the state whose turn it is ---- */

/* A retried job may fail again during the request, and must not be retried twice. So dead jobs come first, and the
 * walk of the retrying ones skips the resent jobs. op->items has the time of the first resend of each stream. */
static json_t *walk_body_new(const struct station_operation *op, unsigned part)
{
	json_t *body = json_copy(op->model);
	(void)json_object_set(body, "resent_ns", json_object_get(op->items, op->parts[part].stream));
	return body;
}

static void walk_answered(struct station_operation *op, unsigned part, json_t *answer)
{
	const char *stream = op->parts[part].stream;
	if (!json_object_get(op->items, stream))
		(void)json_object_set(op->items, stream, json_object_get(answer, "resent_ns"));
	if (!retry_add_counts(op, answer) || !json_get_field(answer, "next")) return;

	json_t *body = walk_body_new(op, part);
	(void)json_object_update(body, json_get_field(answer, "next"));
	retry_call(op, part, body, walk_answered);
}

static void walk_begin(struct station_operation *op, unsigned part)
{
	retry_call(op, part, walk_body_new(op, part), walk_answered);
}

static void retry_all_in_state(struct station_operation *op, enum job_state state)
{
	const bool is_selected = json_get_field(op->request, "state")
					 ? json_field_is(op->request, "state", job_state_name(state))
					 : state != JOB_DELAYED;
	if (!json_get_flag(op->request, "all") || !is_selected) return;
	json_decref(op->model);
	op->model = json_pack("{s:s}", "state", job_state_name(state));
	operation_each(op, 0, op->part_count, walk_begin);
}

static void retry_all_dead(struct station_operation *op)
{
	json_decref(op->items);
	op->items = json_object();
	retry_all_in_state(op, JOB_DEAD);
}

static void retry_all_retrying(struct station_operation *op) { retry_all_in_state(op, JOB_RETRYING); }
static void retry_all_delayed(struct station_operation *op) { retry_all_in_state(op, JOB_DELAYED); }

operation_step *const station_retry_steps[] = { retry_check_request, STATION_FIND_STEPS(to_change), retry_find_group,
	retry_load_group, retry_demand_group, retry_resolve_names, retry_named, retry_all_dead, retry_all_retrying,
	retry_all_delayed, NULL };

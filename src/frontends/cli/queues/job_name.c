/* SPDX-License-Identifier: Apache-2.0 */
/* How the commands name a job. An id such as 42 may have ended long ago, and `job cancel QUEUE 42` must not then cancel
 * another job. So a sequence without `@` names only a job that has no id. */
#include "groups/jobs.h"

static bool word_is_like_sequence(const char *word)
{
	const struct slice text = slice_of_str(word);
	const ptrdiff_t colon = slice_find(text, ':');
	uint64_t number;
	if (colon >= 0 && slice_to_u64(slice_first(text, (size_t)colon), &number) != OK) return false;
	return slice_to_u64(slice_from(text, (size_t)(colon + 1)), &number) == OK;
}

static json_t *job_request_by_sequence(struct nats_conn *conn, const struct options *o, enum station_request request,
	const char *word, json_t *body, struct api_failure *failure)
{
	json_t *name = json_string(word + (*word == '@'));
	if (request == REQUEST_STATION_JOB_RETRY)
		json_field_set(body, "jobs", json_pack("[o]", name));
	else
		json_field_set(body, "job", name);
	return station_request(conn, o, request, body, failure);
}

json_t *job_request(struct nats_conn *conn, const struct options *o, enum station_request request, const char *word,
	json_t *body, struct api_failure *failure)
{
	ASSERT(utf8_is_valid(slice_of_str(word)));
	if (*word == '@') return job_request_by_sequence(conn, o, request, word, body, failure);

	json_t *by_id = json_copy(body);
	json_field_set(by_id, "job_id", json_string(word));
	json_t *result = station_request(conn, o, request, by_id, failure);
	const bool is_unknown = !failure->code && json_array_size(json_object_get(result, "jobs")) == 0 &&
				!json_get_flag(result, "partial") && !json_field_is(result, "outcome", "unavailable");
	if (!is_unknown || !word_is_like_sequence(word)) {
		json_decref(body);
		return result;
	}

	struct api_failure second;
	json_field_set(body, "without_id", json_true());
	json_t *by_sequence = job_request_by_sequence(conn, o, request, word, body, &second);
	const bool is_no_sequence = reply_is_error(by_sequence, JS_STATION_REQUEST); /* it lacks its partition */
	if (!is_no_sequence) *failure = second;
	json_decref(is_no_sequence ? by_sequence : result);
	return is_no_sequence ? result : by_sequence;
}

void job_print_sequence(struct buf *to, json_t *job, bool has_partitions)
{
	if (has_partitions) buf_printf(to, "%lld:", json_get_number(job, "partition"));
	buf_printf(to, "%lld", json_get_number(job, "seq"));
}

void job_print_name(struct buf *to, json_t *job, bool has_partitions)
{
	buf_append_str(to, json_get_field(job, "job_id") ? json_get_text(job, "job_id") : "@");
	if (!json_get_field(job, "job_id")) job_print_sequence(to, job, has_partitions);
}

void job_print_unknown(const struct station_found *station, const char *word)
{
	output_line(
		"unknown: %s has no job %s. It may have finished or been removed; `thebes job ls %s` lists the jobs",
		station->label, word, station->word);
	if (word_is_like_sequence(word))
		output_line("If %s is the sequence of a job with an id, write @%s", word, word);
}

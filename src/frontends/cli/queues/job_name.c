/* SPDX-License-Identifier: Apache-2.0 */
/* How the commands name a job. If no job has the id 42, `job cancel QUEUE 42` must not cancel another job. So a
 * sequence always begins with `@`, which no id does. */
#include "groups/jobs.h"

static bool word_is_like_sequence(const char *word)
{
	const struct slice text = slice_of_str(word);
	const ptrdiff_t colon = slice_find(text, ':');
	uint64_t number;
	if (colon >= 0 && slice_to_u64(slice_first(text, (size_t)colon), &number) != OK) return false;
	return slice_to_u64(slice_from(text, (size_t)(colon + 1)), &number) == OK;
}

json_t *job_request(struct nats_conn *conn, const struct options *o, enum station_request request, const char *word,
	json_t *body, struct api_failure *failure)
{
	ASSERT(utf8_is_valid(slice_of_str(word)));
	if (*word != '@')
		json_field_set(body, "job_id", json_string(word));
	else if (request == REQUEST_STATION_JOB_RETRY)
		json_field_set(body, "jobs", json_pack("[s]", word + 1));
	else
		json_field_set(body, "job", json_string(word + 1));
	return station_request(conn, o, request, body, failure);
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
	if (word_is_like_sequence(word)) output_line("If %s is a sequence, write @%s", word, word);
}

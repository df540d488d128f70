/* SPDX-License-Identifier: Apache-2.0 */
/* A file for `thebes apply`, against an empty server. What it creates must be exported as a file that parses. */
#include "job.h"

static bool reference_read(void *owner, const struct apply_reference *r, struct buf *text, struct buf *problem)
{
	(void)owner;
	buf_append_str(r->is_file ? problem : text, r->name);
	return !r->is_file;
}

static struct apply_job *job_new(struct slice text, const struct apply_options *options)
{
	return CONTAINER_OF(apply_operation_new(text, options), struct apply_job, operation);
}

static bool job_succeeds(struct apply_job *job, json_t *answer)
{
	while (!operation_result(&job->operation)) {
		struct operation_call *call = operation_next(&job->operation);
		if (call) operation_answer(&job->operation, call, json_incref(answer), 0);
	}
	return !apply_has_problems(job);
}

static void export_check(struct apply_job *job)
{
	struct buf text = { 0 };
	for (size_t i = 0; i < job->entry_count; i++) {
		struct apply_entry *e = job->entries[i];
		apply_entry_found(e, json_incref(e->wanted), NULL);
	}
	apply_export(job, &text);
	struct apply_job *again = job_new(buf_slice(&text), &job->options);
	ASSERT(!apply_has_problems(again) && again->entry_count == job->entry_count);
	for (size_t i = 0; i < job->entry_count; i++)
		ASSERT(json_equal(job->entries[i]->wanted, again->entries[i]->wanted));
	operation_free(&again->operation);
	buf_deinit(&text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	json_t *nothing = json_object();
	for (size_t i = 0; i < APPLY_KIND_COUNT; i++)
		if (apply_kinds[i]->list_key) json_field_set(nothing, apply_kinds[i]->list_key, json_array());
	struct apply_job *job = job_new(slice_of(data, size), &(struct apply_options) { .read = reference_read });
	if (job_succeeds(job, nothing)) {
		apply_proceed(&job->operation);
		bool is_applied = job_succeeds(job, nothing);
		ASSERT(is_applied);
		export_check(job);
	}
	operation_free(&job->operation);
	json_decref(nothing);
	return 0;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Validates the outputs of a flow's test against the schemas of their targets. */
#include "trial_schemas.h"

#include "thebes/js_json.h"
#include "thebes/json.h"
#include "thebes/schema.h"
#include "thebes/station_schema.h"

struct output_check {
	size_t row;
	struct schema_versions *versions; /* owned */
	struct buf payload;
	struct buf reason; /* of a refusal; the worker appends the violation */
	enum { OUTPUT_UNCHECKED, OUTPUT_VALID, OUTPUT_REFUSED } verdict;
};

struct trial_schemas {
	struct schema_job job;
	ARRAY(struct output_check) checks;
	uint64_t work_left;
	bool is_complete;
	json_t *rows;           /* borrowed while `done` is set */
	trial_schemas_fn *done; /* NULL: the trial has ended */
	void *arg;
	unsigned refs; /* the trial and the job */
};

static void trial_schemas_unref(struct trial_schemas *s)
{
	if (--s->refs > 0) return;
	for (size_t i = 0; i < s->checks.count; i++) {
		schema_versions_free(s->checks.items[i].versions);
		buf_deinit(&s->checks.items[i].payload);
		buf_deinit(&s->checks.items[i].reason);
	}
	array_deinit(&s->checks);
	mem_free(s);
}

void trial_schemas_free(struct trial_schemas *s)
{
	if (!s) return;
	s->done = NULL;
	trial_schemas_unref(s);
}

void trial_schemas_add(struct trial_schemas **s, const struct station *target, size_t row, struct slice payload)
{
	const struct stream_config *config = station_listed_config(target);
	const bool is_tombstone = payload.n == 0 && config->stages.keys.is_on;
	struct station_schema attached;
	if (is_tombstone || config->allow_msg_counter) return;
	if (!station_schema(target, &attached) || attached.mode == STREAM_SCHEMA_OBSERVE) return;

	if (!*s) {
		*s = NEW(struct trial_schemas);
		**s = (struct trial_schemas) { .work_left = SCHEMA_BUDGET_WORKER, .refs = 1 };
	}
	struct trial_schemas *all = *s;
	struct output_check *check = array_add(&all->checks);
	*check = (struct output_check) { .row = row,
		.versions = schema_versions_new(attached.schema, attached.version) };
	buf_append_slice(&check->payload, payload);
	buf_printf(&check->reason, "%s would refuse it: it does not match the schema %s: ", config->name,
		config->stages.schema.name);
}

/* ---- on the worker. A function returns false if it leaves an output unchecked ---- */

static bool output_validate(struct trial_schemas *s, struct output_check *check, const struct schema *schema,
	struct schema_scratch *scratch)
{
	struct schema_error error;
	const enum schema_result result =
		schema_validate(schema, scratch, buf_slice(&check->payload), s->work_left, &error);
	s->work_left -= u64_min(s->work_left, schema_work_used(scratch));
	if (result == SCHEMA_OUT_OF_BUDGET) return false;

	check->verdict = result == SCHEMA_VALID ? OUTPUT_VALID : OUTPUT_REFUSED;
	if (result == SCHEMA_INVALID) schema_error_print(&error, &check->reason);
	return true;
}

/* Compiles the schema of the output `first` once for all outputs that have it. */
static bool outputs_validate_like(struct trial_schemas *s, size_t first, struct schema_scratch *scratch)
{
	const uint64_t id = schema_versions_id(s->checks.items[first].versions);
	struct schema_error error;
	struct schema *schema = schema_versions_compile(s->checks.items[first].versions, &error);
	bool is_good = schema != NULL;
	for (size_t i = first; is_good && i < s->checks.count; i++)
		if (schema_versions_id(s->checks.items[i].versions) == id)
			is_good = output_validate(s, &s->checks.items[i], schema, scratch);
	schema_free(schema);
	return is_good;
}

static void trial_schemas_job_run(struct schema_job *job)
{
	struct trial_schemas *s = CONTAINER_OF(job, struct trial_schemas, job);
	struct schema_scratch *scratch = schema_scratch_new();
	s->is_complete = true;
	for (size_t i = 0; s->is_complete && i < s->checks.count; i++)
		if (s->checks.items[i].verdict == OUTPUT_UNCHECKED)
			s->is_complete = outputs_validate_like(s, i, scratch);
	schema_scratch_free(scratch);
}

/* ---- on the loop ---- */

static void trial_schemas_job_done(struct schema_job *job)
{
	struct trial_schemas *s = CONTAINER_OF(job, struct trial_schemas, job);
	if (!s->done) return;
	for (size_t i = 0; i < s->checks.count; i++) {
		json_t *row = json_array_get(s->rows, s->checks.items[i].row);
		if (s->checks.items[i].verdict != OUTPUT_REFUSED || json_field_is(row, "outcome", "failed")) continue;
		json_field_set(row, "outcome", json_string("failed"));
		json_field_set(row, "reason", json_text_new(buf_slice(&s->checks.items[i].reason)));
		json_field_set(row, "outputs", json_array());
	}
	s->done(s->arg, s->is_complete);
}

static void trial_schemas_job_free(struct schema_job *job)
{
	trial_schemas_unref(CONTAINER_OF(job, struct trial_schemas, job));
}

void trial_schemas_run(
	struct trial_schemas *s, struct stations *stations, json_t *rows, trial_schemas_fn *done, void *arg)
{
	s->rows = rows;
	s->done = done;
	s->arg = arg;
	s->refs++;
	s->job = (struct schema_job) {
		.run = trial_schemas_job_run, .done = trial_schemas_job_done, .free = trial_schemas_job_free
	};
	schema_job_submit(stations, &s->job);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Jobs and their numbers as JSON, and the sums of these numbers over groups and partitions. */
#include "thebes/job_report.h"
#include "thebes/nak_reason.h"

#include "station_operation.h"
#include "thebes/json_writer.h"
#include "thebes/lineage.h"

const char *job_outcome_name(enum job_outcome outcome)
{
	ASSERT(outcome < OUTCOME_COUNT);
	return outcome == OUTCOME_COMPLETED ? "completed" : "cancelled";
}

enum job_outcome job_outcome_of_name(struct slice name)
{
	enum job_outcome outcome = 0;
	while (outcome < OUTCOME_COUNT && !slice_eq_str(name, job_outcome_name(outcome))) outcome++;
	return outcome;
}

/* ---- numbers ---- */

void job_counts_put(struct buf *b, const char *key, const uint64_t counts[JOB_GONE])
{
	json_begin_object(b, key);
	for (enum job_state state = 0; state < JOB_GONE; state++) json_put_u64(b, job_state_name(state), counts[state]);
	json_end_object(b);
}

void job_counts_put_finished(struct buf *b, const struct stream *s)
{
	const struct finished_totals totals = stream_finished_totals(s);
	if (stream_config(s)->stages.keep_finished_ns == 0 && totals.bytes == 0) return;
	json_begin_object(b, "finished_jobs");
	for (enum job_outcome outcome = 0; outcome < OUTCOME_COUNT; outcome++)
		json_put_u64(b, job_outcome_name(outcome), totals.counts[outcome]);
	if (stream_early_evictions(s).count) json_put_u64(b, "evicted_early", stream_early_evictions(s).count);
	json_end_object(b);
}

static void counts_set(json_t *counts, enum job_state state, long long count)
{
	json_field_set(counts, job_state_name(state), json_integer(count > 0 ? count : 0));
}

json_t *job_counts_of_consumer(json_t *info)
{
	if (json_is_object(json_object_get(info, JOB_COUNTS_KEY)))
		return json_copy(json_object_get(info, JOB_COUNTS_KEY));
	json_t *counts = json_object();
	counts_set(counts, JOB_WAITING, json_get_number(info, "num_pending"));
	if (json_get_number(info, "num_ack_pending") == 0) {
		counts_set(counts, JOB_RUNNING, 0);
		counts_set(counts, JOB_RETRYING, 0);
	}
	counts_set(counts, JOB_DEAD, json_get_number(info, "num_dead_letters") - json_get_number(info, "num_resent"));
	return counts;
}

/* A sum is known only if all of its terms are. */
static void counts_add(json_t *sum, json_t *counts, enum job_state first)
{
	for (enum job_state state = first; state < JOB_GONE; state++) {
		const char *key = job_state_name(state);
		if (json_object_get(sum, key) && json_object_get(counts, key))
			counts_set(sum, state, json_get_number(sum, key) + json_get_number(counts, key));
		else
			(void)json_object_del(sum, key);
	}
	for (enum job_outcome outcome = 0; outcome < OUTCOME_COUNT; outcome++) {
		const char *key = job_outcome_name(outcome);
		if (json_object_get(counts, key))
			json_field_set(
				sum, key, json_integer(json_get_number(sum, key) + json_get_number(counts, key)));
	}
}

void job_counts_set_finished(json_t *counts, json_t *stream_info)
{
	json_t *finished = json_get_field(stream_info, "state.finished_jobs");
	for (enum job_outcome outcome = 0; finished && outcome < OUTCOME_COUNT; outcome++)
		json_field_set(counts, job_outcome_name(outcome),
			json_integer(json_get_number(finished, job_outcome_name(outcome))));
}

void job_counts_add(json_t *object, const char *key, json_t *counts)
{
	if (json_object_get(object, key))
		counts_add(json_object_get(object, key), counts, JOB_DELAYED);
	else
		json_field_set(object, key, counts ? json_copy(counts) : json_object());
}

bool consumer_has_jobs_of_station(json_t *info)
{
	return !consumer_is_guard(info) &&
	       (json_get_field(info, "config.durable_name") || json_get_number(info, "config.inactive_threshold") == 0);
}

static json_t *zero_counts_new(void)
{
	json_t *counts = json_object();
	for (enum job_state state = 0; state < JOB_GONE; state++) counts_set(counts, state, 0);
	return counts;
}

void part_count_jobs(struct operation_part *p, json_t *consumer)
{
	if (!consumer_has_jobs_of_station(consumer)) return;
	json_t *own = job_counts_of_consumer(consumer);
	if (!p->groups.jobs) p->groups.jobs = zero_counts_new();
	counts_add(p->groups.jobs, own, JOB_WAITING);
	json_decref(own);
	p->groups.dead_letter_count += json_get_number(consumer, "num_dead_letters");
}

json_t *part_job_counts_new(const struct operation_part *p)
{
	json_t *info = p->info;
	const bool has_group = p->groups.are_listed && p->groups.jobs;
	json_t *counts = has_group ? json_copy(p->groups.jobs) : zero_counts_new();
	const long long other_letters =
		json_get_number(info, "state.num_dead_letters") - (has_group ? p->groups.dead_letter_count : 0);
	counts_set(counts, JOB_DELAYED, json_get_number(info, "state.delayed"));
	if (json_get_field(info, "state.scheduled") && !json_get_field(info, "state.delayed"))
		(void)json_object_del(counts, job_state_name(JOB_DELAYED));

	if (!p->groups.are_listed && json_get_number(info, "state.consumer_count") > 0) {
		for (enum job_state state = JOB_WAITING; state < JOB_DEAD; state++)
			(void)json_object_del(counts, job_state_name(state));
	} else if (!has_group) {
		const long long schedules =
			json_get_number(info, "state.scheduled") - json_get_number(info, "state.delayed");
		counts_set(counts, JOB_WAITING,
			json_get_number(info, "state.messages") -
				(json_get_field(info, "state.delayed") ? schedules : 0));
	}
	counts_set(counts, JOB_DEAD, json_get_number(counts, job_state_name(JOB_DEAD)) + other_letters);
	return counts;
}

void job_counts_print(struct buf *to, json_t *counts)
{
	const size_t start = to->n;
	for (enum job_state state = 0; state < JOB_GONE; state++) {
		const long long count = json_get_number(counts, job_state_name(state));
		if (count) buf_printf(to, "%s%lld %s", to->n > start ? ", " : "", count, job_state_name(state));
	}
}

/* ---- one job ---- */

void job_status_put(struct buf *b, const struct job_status *job)
{
	const struct lineage member = lineage_decode(job->member);
	if (job->deliveries) json_put_u64(b, "deliveries", job->deliveries);
	if (job->first_delivery_ns) json_put_time(b, "first_delivery", job->first_delivery_ns);
	if (job->last_delivery_ns) json_put_time(b, "last_delivery", job->last_delivery_ns);
	if (job->progress_ns) json_put_time(b, "last_progress", job->progress_ns);
	if (job->due_ns) json_put_time(b, "due", job->due_ns);
	if (job->held_count) json_put_u64(b, "blocks", job->held_count);
	if (member.kind != LINEAGE_CLIENT) return;
	json_begin_object(b, "member");
	if (member.user.n) json_put_text(b, "user", member.user);
	json_put_text(b, "client", member.client);
	json_put_text(b, "address", member.address);
	json_end_object(b);
}

void job_status_put_error(struct buf *b, const struct job_status *job)
{
	if (job->last_error.n) json_put_text(b, "last_error", job->last_error);
	nak_reason_put_line(b, "last_error_line", job->last_error);
}

bool job_row_has_ended(json_t *row)
{
	return json_get_field(row, "finished") || json_field_is(row, "state", job_state_name(JOB_DEAD));
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Compares the queue of queue_sim with its model: each delivery when it arrives, and `job get` and the counts after each
 * operation. */
#include "sim/queue/queue_world.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

constexpr int64_t STEP_MS = 50;
constexpr int64_t OPERATION_MS = 700; /* a comparison and the next operation take less */

/* ---- deliveries ---- */

static int receipt_compare(const void *a, const void *b)
{
	const struct receipt *x = a, *y = b;
	return (x->order > y->order) - (x->order < y->order);
}

static void check_arrivals(struct world *w)
{
	struct model *m = &w->model;
	if (w->arrival_count) world_run(w, 10); /* an earlier delivery may be on its way to another worker */
	qsort(w->arrivals, w->arrival_count, sizeof *w->arrivals, receipt_compare);

	for (const struct receipt *r = w->arrivals; r < w->arrivals + w->arrival_count; r++) {
		world_note(w, "  delivery %u: job %u, attempt %u, to worker %td", m->lease_count, r->job, r->attempt,
			r->worker - w->workers);
		if (r->job >= m->job_count) world_fail(w, "job %u was never added", r->job);
		w->seqs[r->job] = r->seq;
		w->receipts[m->lease_count] = *r;
		const char *refusal = model_deliver(m, &m->jobs[r->job], r->attempt, r->worker->connection);
		const struct model_job *overtaken = refusal ? model_owed_job(m, &m->jobs[r->job]) : nullptr;
		if (overtaken) world_note(w, "  job %td should come first", overtaken - m->jobs);
		if (refusal) world_fail(w, "job %u is delivered, but %s", r->job, refusal);
		sim_count(w->bed.sim, r->attempt > 1 ? "delivery: retry" : "delivery: first attempt");
		w->owed_since_ms = 0;
	}
	w->arrival_count = 0;
}

static void check_owed(struct world *w)
{
	const struct model_job *owed = world_has_pull(w) ? model_owed_job(&w->model, nullptr) : nullptr;
	if (!owed)
		w->owed_since_ms = 0;
	else if (!w->owed_since_ms)
		w->owed_since_ms = world_now_ms(w);
	else if (world_now_ms(w) > w->owed_since_ms + MODEL_SLACK_MS)
		world_fail(w, "job %td is not delivered, although a worker waits", owed - w->model.jobs);
}

void checks_run(struct world *w, int64_t ms)
{
	const int64_t until_ms = world_now_ms(w) + ms;
	int64_t step_ms = 10;
	do {
		world_run(w, step_ms);
		model_advance(&w->model, world_now_ms(w));
		check_arrivals(w);
		check_owed(w);
		step_ms = STEP_MS;
	} while (world_now_ms(w) < until_ms || w->owed_since_ms ||
		 !model_is_settled(&w->model, OPERATION_MS, world_has_pull(w)));
}

/* ---- jobs and counts ---- */

/* Returns the job's entry in the answer, or nullptr if it is unknown. */
static const json_t *job_get(struct world *w, const struct model_job *job, enum model_state *state)
{
	char address[64];
	if (!world_ask(w, STATION_API "JOB_GET", "{\"station\":\"q\",%s}", world_job_address(w, job, &address)))
		world_fail(w, "`job get` fails for %s", address);

	const json_t *entry = json_array_get(json_get_field(w->json, "jobs"), 0);
	const char *name = entry ? json_get_text(entry, "state") : json_get_text(w->json, "outcome");
	for (*state = 0; *state < MODEL_STATE_COUNT; ++*state)
		if (strcmp(name, model_state_name(*state)) == 0) return entry;
	world_fail(w, "`job get` answers \"%s\" for %s", name, address);
}

static void expect_field(struct world *w, const struct model_job *job, const char *field, uint64_t is, unsigned wanted)
{
	if (is != wanted)
		world_fail(w, "job %td has %s %llu, and in the model %u", job - w->model.jobs, field,
			(unsigned long long)is, wanted);
}

static void check_job(struct world *w, struct model_job *job)
{
	struct model_status *s = &job->status;
	enum model_state state;
	const json_t *entry = job_get(w, job, &state);
	if (state != s->state)
		world_fail(w, "job %td is %s, and in the model %s", job - w->model.jobs, model_state_name(state),
			model_state_name(s->state));
	w->checked[job - w->model.jobs] = *s;
	if (!entry) return;

	w->seqs[job - w->model.jobs] = json_get_count(entry, "seq"); /* a delayed job gets another */
	/* The manual does not say which count a job keeps that ends after a redrive, before its next delivery. */
	if (!(s->is_redriven && s->attempts == 0 && state > MODEL_DEAD))
		expect_field(w, job, "deliveries", json_get_count(entry, "deliveries"), s->attempts);
	expect_field(w, job, "progress", json_get_count(entry, "progress"), state == MODEL_RUNNING ? s->progress : 0);
	char result[32];
	(void)snprintf(result, sizeof result, "\"result\":" RESULT_FORMAT, s->result);
	const bool has_result = s->result ? !!strstr(buf_str(&w->answer), result) : !!json_get_field(entry, "result");
	expect_field(w, job, "its result", has_result, s->result != 0);
	if (state != MODEL_DEAD) return;

	const bool has_dead_letter = json_get_field(entry, "dead_letter");
	if (has_dead_letter && model_has_dlq_room(&w->model)) s->has_dead_letter = true;
	expect_field(w, job, "a dead letter", has_dead_letter, s->has_dead_letter);
	expect_field(w, job, "the cause refused", json_field_is(entry, "dead_letter.cause", "refused"),
		has_dead_letter && s->is_refused);
	sim_count(w->bed.sim, has_dead_letter ? "seen: dead letter" : "seen: held job");
}

static void check_counts(struct world *w)
{
	if (!world_ask(w, STATION_API "QUEUE_INFO", "{\"station\":\"q\"}")) world_fail(w, "`queue info` fails");
	const json_t *counts = json_get_field(w->json, "queue.jobs");
	for (enum model_state state = MODEL_DELAYED; state < MODEL_STATE_COUNT; state++) {
		const unsigned count = (unsigned)json_get_count(counts, model_state_name(state));
		if (count == model_count(&w->model, state)) continue;

		for (unsigned i = 0; i < w->model.job_count; i++) check_job(w, &w->model.jobs[i]); /* to name the job */
		world_fail(w, "%u jobs are %s, and in the model %u", count, model_state_name(state),
			model_count(&w->model, state));
	}
}

/* A job that should not have changed is looked up only now and then, to save time. The counts still cover it. */
void checks_compare(struct world *w)
{
	struct model *m = &w->model;
	check_counts(w);
	for (struct model_job *job = m->jobs; job < m->jobs + m->job_count; job++) {
		const struct model_status *s = &job->status, *old = &w->checked[job - m->jobs];
		const bool has_changed =
			s->state != old->state || s->attempts != old->attempts || s->progress != old->progress;
		if (has_changed || model_is_held(job) || world_draw(w, m->job_count) == 0) check_job(w, job);
	}

	for (const struct model_job *job = m->jobs; job < m->jobs + m->job_count; job++)
		if (model_is_held(job) && model_has_dlq_room(m))
			world_fail(w, "job %td is held, although the DLQ has room", job - m->jobs);
}

void checks_recover(struct world *w, int64_t crash_ms)
{
	struct model *m = &w->model;
	for (struct model_job *job = m->jobs; job < m->jobs + m->job_count; job++) {
		if (job->unstored_until_ms < crash_ms) continue;
		const struct model_status before = job->status;
		enum model_state state;
		const json_t *entry = job_get(w, job, &state);
		model_recover(job, crash_ms, state, (unsigned)json_get_count(entry, "deliveries"));

		const bool is_lost = job->status.state != before.state;
		sim_count(w->bed.sim, is_lost ? "crash: change lost" : "crash: change kept");
		if (is_lost) world_note(w, "  job %td is %s again", job - m->jobs, model_state_name(state));
		/* The manual does not say what a reply to a lost delivery does. */
		if (is_lost && before.lease) w->receipts[before.lease - m->leases].worker = nullptr;
	}
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Fires delayed messages before their time. A request has a run of its own, so its messages pass the same stages and
 * limits as those that are due, and cannot fire twice. The two kinds of runs take turns. */
#include "schedules/firing.h"

#include <stdio.h>

/* Copies the request's next delayed messages to `due`. Returns their number. */
static size_t early_take(struct station_scheduler *k, struct early_firing *q)
{
	const struct stream *s = k->station->stream;
	size_t count = 0;
	for (unsigned i = 0; i < RUN_EXAMINED_MAX && count < RUN_MAX && q->from <= q->last; i++) {
		struct stream_schedule *next = &k->due[count];
		const bool is_found = stream_schedule_next(s, q->from, next) && next->seq <= q->last;
		q->from = (is_found ? next->seq : q->last) + 1;
		/* the time as it is stored, with which the firing compares it */
		if (is_found && stream_schedule_find(s, next->seq, next))
			count += next->is_delayed && next->at_ns != RECURRING_AT_NS;
	}
	return count;
}

/* Returns false if the request has ended without a run. */
static bool early_run_start(struct station_scheduler *k, struct early_firing *q)
{
	struct station *s = k->station;
	const char *problem = NULL;
	ASSERT(!k->due && q->last < UINT64_MAX);
	k->due = mem_alloc(RUN_MAX * sizeof *k->due);
	k->count = s->is_closing ? 0 : early_take(k, q);
	if (s->is_closing || (k->count && (!station_may_fire(s) || s->store_account->is_disabled)))
		problem = "the partition takes no new jobs at the moment";
	else if (k->count && station_awaits_worker(s))
		problem = "the disk or the memory is almost full, so delayed jobs run only while a worker is idle";
	if (problem) (void)snprintf(q->problem, sizeof q->problem, "%s", problem);
	if (problem || k->count == 0) {
		scheduler_run_free(k);
		return false;
	}

	k->early.current = q;
	k->review.has_turn = false;
	scheduler_run_begin(k);
	return true;
}

bool station_fire_early(struct station *s, struct early_firing *q)
{
	struct station_scheduler *k = station_scheduler(s);
	if (!k->due) return early_run_start(k, q);
	list_push_back(&k->early.waiting, &q->link);
	return true;
}

/* Returns how many of these delayed messages have left the applied state. */
static uint64_t early_count_applied(const struct station_scheduler *k, struct slice seqs)
{
	struct early_firing *q = k->early.current;
	uint64_t count = 0;
	for (size_t at = 0; at < seqs.n; at += sizeof(uint64_t))
		count += !stream_schedule_find(k->station->stream, le64_get(seqs.p + at), NULL);
	if (count * sizeof(uint64_t) < seqs.n)
		(void)snprintf(q->problem, sizeof q->problem, "the log has not taken the firing of a delayed job");
	return count;
}

void early_run_end(struct station_scheduler *k)
{
	struct early_firing *q = k->early.current;
	q->fired_count = early_count_applied(k, buf_slice(&k->early.stored));
	q->refused_count = early_count_applied(k, buf_slice(&k->early.refused));
	if (k->at < k->count) q->from = k->due[k->at].seq;
	k->early.current = NULL;
	scheduler_run_free(k);
	if (!k->station->is_closing) station_mark_dirty(k->station);
	q->done(q);
}

void early_runs_continue(struct station_scheduler *k, bool was_early)
{
	if (was_early && !k->due && !list_is_empty(&k->early.waiting) && scheduler_run_start_if_due(k)) return;

	for (struct list *node; !k->due && (node = list_pop_front(&k->early.waiting)) != NULL;) {
		struct early_firing *q = CONTAINER_OF(node, struct early_firing, link);
		if (!early_run_start(k, q)) q->done(q);
	}
}

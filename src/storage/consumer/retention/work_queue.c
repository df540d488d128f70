/* SPDX-License-Identifier: Apache-2.0 */
/* Work queues that a mirror or source copies: a job stays until its worker and all copies have it.
 *
 * The leader decides this when it builds the record of an ack, so the last ack removes the job, and applying is the same
 * in every version. When the consumer of a copy is deleted, no ack follows for the jobs that waited only for it. Every
 * replica then notes their sequences in memory, and the leader sweeps them:
 *
 *   DELETE ─> release.deleted ─not replaced in the same entry─> release.due ─leader─> sweep ─failed─> release.due */
#include "retention/retention.h"

#include "thebes/stream/sources.h"

enum { AGAIN_MS = 1000 };

static bool consumers_are_of_queue(const struct consumers *consumers)
{
	return stream_config(consumers->stream)->retention == STREAM_WORKQUEUE;
}

/* ---- acks ---- */

/* An ack counts once it is in a record, which precedes the one that removes the job. */
bool consumer_awaits_job(const struct consumer *c, uint64_t seq)
{
	if (c->leader.deleting && consumer_serves_source(&c->config) && !consumers_are_resetting(c->set, c))
		return false;
	const struct pending *p = pending_find(c, seq);
	if (p) return !pending_is_ending(p) || p->ending != ENDING_ACKED || list_is_linked(&p->link_by_log);
	return !consumer_has_taken(c, seq) || seq_set_has(&c->applied.given_up, seq);
}

struct job_search {
	uint64_t seq;
	const struct consumer *acking; /* NULL in a sweep */
	bool is_taken;                 /* a consumer has finished the job */
};

/* A copy that starts later has passed the job without taking it. */
static bool consumer_has_passed_job(struct consumer *c, void *arg)
{
	struct job_search *q = arg;
	if (c == q->acking || c->config.is_local) return true;
	q->is_taken |= !c->leader.deleting && q->seq >= c->config.opt_start_seq && !c->config.opt_start_time_ns;
	return !consumer_awaits_job(c, q->seq);
}

static bool job_is_awaited(const struct consumers *consumers, struct job_search *q, struct slice subject)
{
	LIST_EACH (node, &consumers->off_filter) {
		const struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_off_filter);
		if (pending_find(c, q->seq) && consumer_awaits_job(c, q->seq)) return true;
	}
	return !interest_each(consumers, subject, consumer_has_passed_job, q);
}

bool work_queue_keeps(const struct pending *p)
{
	const struct consumers *consumers = p->consumer->set;
	if (consumers->source_count == 0 || p->ending != ENDING_ACKED || !p->subject_n ||
		!consumers_are_of_queue(consumers) || !stream_is_live(consumers->stream, p->sseq) ||
		diag_fault(consumers->diag, FAULT_bug_copy_takes_job))
		return false;
	struct job_search q = { .seq = p->sseq, .acking = p->consumer };
	return job_is_awaited(consumers, &q, slice_of(p->subject, p->subject_n));
}

/* ---- after the consumer of a copy is deleted ---- */

bool work_queue_may_release(const struct consumers *consumers, uint64_t seq, struct slice subject)
{
	struct job_search q = { .seq = seq };
	ASSERT(consumers_are_of_queue(consumers));
	return !job_is_awaited(consumers, &q, subject) && q.is_taken;
}

/* Moves the sequences of `from` into `to`. */
static void job_range_merge(struct job_range *to, struct job_range *from)
{
	if (from->first < from->end)
		*to = to->first < to->end
			      ? (struct job_range) { u64_min(to->first, from->first), u64_max(to->end, from->end) }
			      : *from;
	*from = (struct job_range) { 0 };
}

static void release_on_timer(struct io_timer *t);

static void release_start_after(struct consumers *consumers, uint64_t delay_ns)
{
	consumers->release.timer.fire = release_on_timer;
	if (consumers->leading) io_timer_start(consumers->io, &consumers->release.timer, delay_ns);
}

static void release_done(struct stream_req *r)
{
	struct consumers *consumers = CONTAINER_OF(r, struct consumers, release.req);
	struct job_release *release = &consumers->release;
	ASSERT(release->running.first < release->running.end);
	if (r->result != OK) job_range_merge(&release->due, &release->running);
	release->running = (struct job_range) { 0 };
	release_start_after(consumers, r->result == OK ? 0 : MILLIS(AGAIN_MS));
}

static void release_on_timer(struct io_timer *t)
{
	struct consumers *consumers = CONTAINER_OF(t, struct consumers, release.timer);
	struct job_release *release = &consumers->release;
	if (release->running.end) return;
	job_range_merge(&release->due, &release->deleted);
	job_range_merge(&release->running, &release->due);
	if (release->running.end == 0) return;
	release->req = (struct stream_req) { .done = release_done };
	stream_sweep_jobs(consumers->stream, release->running.first, release->running.end, &release->req);
}

void work_queue_on_deleted(const struct consumer *c)
{
	struct consumers *consumers = c->set;
	struct job_release *release = &consumers->release;
	if (!consumer_serves_source(&c->config) || !consumers_are_of_queue(consumers)) return;
	job_range_merge(&release->due, &release->deleted);
	release->deleted.first = c->applied.floor_sseq + 1;
	release->deleted_name_hash = hash_bytes(c->name.p, c->name.n, 0);
	LIST_EACH (node, &consumers->by_id) {
		const struct consumer *other = CONTAINER_OF(node, struct consumer, link_by_id);
		if (other != c)
			release->deleted.end = u64_max(release->deleted.end,
				u64_max(other->applied.delivered_sseq, other->applied.ahead.highest_sseq) + 1);
	}
	release_start_after(consumers, 0);
}

/* A copy that connects again replaces its consumer, and the new one awaits the jobs from its start on. */
void work_queue_on_created(const struct consumer *c)
{
	struct job_release *release = &c->set->release;
	if (release->deleted.end && release->deleted_name_hash == hash_bytes(c->name.p, c->name.n, 0))
		release->deleted.end = u64_min(release->deleted.end, c->applied.delivered_sseq + 1);
}

void work_queue_lead(struct consumers *consumers)
{
	io_timer_stop(consumers->io, &consumers->release.timer);
	if (consumers->release.due.end || consumers->release.deleted.end) release_start_after(consumers, 0);
}

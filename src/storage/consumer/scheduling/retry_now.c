/* SPDX-License-Identifier: Apache-2.0 */
/* Ends retry delays early. A job gets the time that a nak without a delay would give it, so it is replicated in the
 * same record, and still waits for the pause, the rate and its key. */
#include "thebes/consumer_retry.h"

#include "delivery/delivery.h"
#include "scheduling/scheduling.h"

enum { BATCH_JOBS_MAX = 2048 };

struct retry_mark {
	uint64_t seq;
	int64_t due_ns;
	uint32_t consumer_id;
};

/* A temporary consumer only reads, and a flow has its own times. */
static bool consumer_is_selected(const struct consumer *c, struct slice group)
{
	const bool has_jobs = c->config.durable || c->config.inactive_threshold_ns == 0;
	if (c->leader.deleting || c->config.annotation) return false;
	return group.n ? slice_eq(c->name, group) : has_jobs;
}

static void consumer_log_retries(struct consumer *c)
{
	c->log.is_due = true;
	consumer_log(c);
	consumer_mark_dirty(c);
	consumer_wake(c);
}

/* A job that is due already keeps its place. */
static void pending_retry_now(struct pending *p, struct retry_batch *b)
{
	struct consumer *c = p->consumer;
	ASSERT(p->state == JOB_RETRYING);
	if (pending_is_on_last_delivery(p)) {
		b->skipped_count++;
		return;
	}

	const bool is_due = heap_is_linked(&p->link_by_due) ? p->link_by_due.key <= io_now_ns(c->set->io)
							    : p->due_ns <= io_wall_ns(c->set->io);
	if (!is_due) pending_retry_after(p, 0);
	const struct retry_mark mark = { .seq = p->sseq, .due_ns = p->due_ns, .consumer_id = c->id };
	buf_append(&b->marks, &mark, sizeof mark);
	b->count++;
}

struct retry_visit {
	struct consumer *consumer;
	struct retry_batch *batch;
	const struct retry_walk *walk;
};

static bool retry_visit_job(void *arg, const struct job_status *job)
{
	const struct retry_visit *v = arg;
	if (job->seq > v->walk->last) return false;

	const struct dead_letter *l = v->walk->resent_ns ? consumer_dead_letter(v->consumer, job->seq) : NULL;
	const bool was_retried = l && (uint64_t)l->resent_ns >= v->walk->resent_ns;
	if (!was_retried) pending_retry_now(pending_find(v->consumer, job->seq), v->batch);
	return true;
}

/* Returns the selected consumer with retrying jobs that has the lowest id from `id` on, or NULL. */
static struct consumer *consumers_next_retrying(const struct consumers *consumers, struct slice group, uint64_t id)
{
	struct consumer *next = NULL;
	LIST_EACH (node, &consumers->by_id) {
		struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		if (c->id < id || (next && next->id < c->id)) continue;
		if (c->pending.by_state[JOB_RETRYING] && consumer_is_selected(c, group)) next = c;
	}
	return next;
}

bool consumers_retry_next(
	struct consumers *consumers, struct slice group, struct retry_walk *walk, struct retry_batch *b)
{
	struct consumer *c = consumers_next_retrying(consumers, group, walk->consumer_id);
	if (!c) return false;

	struct retry_visit visit = { .consumer = c, .batch = b, .walk = walk };
	const uint64_t from = c->id == walk->consumer_id ? walk->from : 0;
	const uint64_t next = consumer_each_job(c, JOB_RETRYING, from, BATCH_JOBS_MAX, retry_visit_job, &visit);
	const bool has_more = next && next <= walk->last;
	walk->consumer_id = (uint64_t)c->id + !has_more;
	walk->from = has_more ? next : 0;
	consumer_log_retries(c);
	return true;
}

enum job_state consumers_retry_job(struct consumers *consumers, struct slice group, uint64_t seq, struct retry_batch *b)
{
	enum job_state other = JOB_GONE;
	LIST_EACH (node, &consumers->by_id) {
		struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		if (!consumer_is_selected(c, group)) continue;
		struct pending *p = pending_find(c, seq);
		if (p && p->state == JOB_RETRYING) {
			pending_retry_now(p, b);
			consumer_log_retries(c);
		} else if (p && p->state != JOB_GONE) {
			other = p->state;
		} else if (seq_set_has(&c->applied.given_up, seq)) {
			other = JOB_DEAD;
		}
	}
	return other;
}

/* A job whose time or state has changed again was delivered meanwhile. */
uint64_t consumers_confirm_retries(struct consumers *consumers, struct retry_batch *b)
{
	const uint64_t before = b->count;
	struct consumer *c = NULL, *logged = NULL;
	b->count = 0;
	for (size_t at = 0; at < b->marks.n; at += sizeof(struct retry_mark)) {
		struct retry_mark mark;
		memcpy(&mark, b->marks.p + at, sizeof mark);
		if (!c || c->id != mark.consumer_id) c = consumer_by_id(consumers, mark.consumer_id);
		const struct pending *p = c ? pending_find(c, mark.seq) : NULL;
		if (!p || !p->changed || p->state != JOB_RETRYING || p->due_ns != mark.due_ns) continue;

		memcpy(b->marks.p + b->count++ * sizeof mark, &mark, sizeof mark);
		if (c != logged) consumer_log_retries(c);
		logged = c;
	}
	b->marks.n = b->count * sizeof(struct retry_mark);
	return before - b->count;
}

uint64_t consumers_dead_without_letter_count(const struct consumers *consumers, struct slice group)
{
	uint64_t count = 0;
	LIST_EACH (node, &consumers->by_id) {
		const struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		if (consumer_is_selected(c, group)) count += c->pending.by_state[JOB_DEAD] + c->applied.given_up.count;
	}
	return count;
}

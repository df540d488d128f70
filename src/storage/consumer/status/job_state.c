/* SPDX-License-Identifier: Apache-2.0 */
/* The states of jobs: of one job, their numbers, and lists. */
#include "retention/retention.h"
#include "scheduling/scheduling.h"
#include "status/status.h"

#include "thebes/consumer_message.h"
#include "thebes/consumer_pending.h"
#include "thebes/consumer_queue.h"
#include "thebes/stream/schedules.h"

enum { LIST_EXAMINED_MAX = 20000, NEIGHBOURS_TRIED = 64 };

const char *job_state_name(enum job_state state)
{
	static const char *const names[] = { "delayed", "waiting", "running", "retrying", "dead", "gone" };
	ASSERT(state <= JOB_GONE);
	return names[state];
}

enum job_state job_state_of_name(struct slice name)
{
	enum job_state state = 0;
	while (state < JOB_GONE && !slice_eq_str(name, job_state_name(state))) state++;
	return state;
}

/* ---- one job ---- */

/* A report of progress has moved the end of the ack wait, which is replicated. */
int64_t pending_progress_ns(const struct pending *p)
{
	if (p->state != JOB_RUNNING || !p->due_ns) return 0;
	const int64_t reported_ns = p->due_ns - (int64_t)consumer_ack_wait_ns(p->consumer, p->count);
	const int64_t now_ns = io_wall_ns(p->consumer->set->io);
	return reported_ns > now_ns ? now_ns : reported_ns > p->time_ns ? reported_ns : p->time_ns;
}

/* Without retry delays, the end of an ack wait leaves no time of the wall clock. */
static int64_t pending_due_ns(const struct pending *p)
{
	struct io *io = p->consumer->set->io;
	if (p->state != JOB_RETRYING) return 0;
	if (p->phase == DELIVERY_FAILED) return pending_retry_ns(p);
	return io_wall_ns(io) + (int64_t)(p->link_by_due.key - io_now_ns(io));
}

struct job_status pending_job(const struct pending *p)
{
	struct job_status job = { .state = p->state,
		.seq = p->sseq,
		.deliveries = p->count,
		.progress_ns = pending_progress_ns(p),
		.progress = pending_progress(p),
		.due_ns = pending_due_ns(p),
		.last_error = pending_last_error(p),
		.held_count = order_count_behind(p) };
	if (p->count == 0) return job;
	job.first_delivery_ns = p->first_time_ns ? p->first_time_ns : p->time_ns;
	job.last_delivery_ns = p->time_ns;
	if (p->receiver) job.member = slice_of(p->receiver->actor, p->receiver->actor_n);
	return job;
}

struct job_status consumer_job(const struct consumer *c, uint64_t seq, const struct stream_msg *m)
{
	const struct pending *p = pending_find(c, seq);
	if (p) return pending_job(p);
	const struct message_progress progress = consumer_message_progress(c, seq, m);
	const struct dead_letter *letter = consumer_dead_letter(c, seq);
	struct job_status job = { .state = JOB_GONE, .seq = seq };
	struct stream_schedule schedule;
	if (progress.state == MESSAGE_DEAD_LETTER || progress.state == MESSAGE_GIVEN_UP) {
		job.state = JOB_DEAD;
		job.deliveries = (uint32_t)progress.deliveries;
	} else if (progress.state == MESSAGE_DELAYED && stream_schedule_next(c->set->stream, seq, &schedule)) {
		job.state = JOB_DELAYED;
		job.due_ns = schedule.at_ns;
	} else if (progress.state == MESSAGE_WAITING || progress.state == MESSAGE_RESENT) {
		job.state = JOB_WAITING;
	}
	if (letter) job.last_error = letter->reason;
	return job;
}

struct job_status consumers_job(
	const struct consumers *consumers, struct slice preferred, const struct stream_msg *m, struct slice *group)
{
	struct job_status found = { .state = JOB_GONE, .seq = m->seq };
	bool is_ended = !stream_is_live(consumers->stream, m->seq);
	LIST_EACH (node, &consumers->by_id) {
		const struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		if (!consumer_is_group(c) || (found.state != JOB_GONE && !slice_eq(c->name, preferred))) continue;
		const struct pending *p = pending_find(c, m->seq);
		const enum message_state at = consumer_message_progress(c, m->seq, m).state;
		struct job_status job = consumer_job(c, m->seq, m);
		if (p && pending_is_ending(p)) job.state = JOB_RUNNING;
		is_ended |= at == MESSAGE_ACKNOWLEDGED || at == MESSAGE_FINISHED || at == MESSAGE_DELIVERED;
		if (job.state == JOB_GONE) continue;
		found = job;
		*group = c->name;
	}
	if (found.state == JOB_GONE && !is_ended) found.state = JOB_WAITING;
	return found;
}

enum job_state consumers_unfinished_state(struct consumers *consumers, uint64_t seq)
{
	enum job_state state = JOB_WAITING;
	bool is_held = false, is_awaited = false;
	LIST_EACH (node, &consumers->by_id) {
		const struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		const enum job_state of_group =
			consumer_is_pending(c, seq) ? consumer_job(c, seq, NULL).state : JOB_GONE;
		if (of_group == JOB_RUNNING) return of_group;
		if (of_group == JOB_RETRYING) state = of_group;
		is_held |= of_group == JOB_DEAD;
		is_awaited |= of_group != JOB_DEAD && consumer_needs(c, seq);
	}
	return state == JOB_WAITING && is_held && !is_awaited ? JOB_DEAD : state;
}

/* ---- numbers ---- */

void consumer_count_jobs(const struct consumer *c, struct consumer_status *s)
{
	const uint64_t resent = c->set->dead_letters ? dead_letters_resent_count(c->set->dead_letters, c->name) : 0;
	/* The consumer skips a schedule only when it reaches it. Whether one passes a filter is not known. */
	const uint64_t schedules =
		c->config.filter_count ? 0 : stream_station_schedules_after(c->set->stream, c->leader.sent_sseq);
	struct stream_state stream;
	stream_state(c->set->stream, &stream);
	s->jobs[JOB_DELAYED] = stream.delayed_count;
	s->jobs[JOB_WAITING] = s->unread - u64_min(s->unread, schedules);
	s->jobs[JOB_RUNNING] = c->pending.by_state[JOB_RUNNING];
	s->jobs[JOB_RETRYING] = c->pending.by_state[JOB_RETRYING];
	s->jobs[JOB_DEAD] = c->pending.by_state[JOB_DEAD] + c->applied.given_up.count + s->dead_letters - resent;
	s->has_due_retry = consumer_peek_due(c) != NULL;
	s->refused_ns = c->leader.refused_ns;
}

/* Due retries are counted among the oldest pending messages only, because there may be millions. */
uint64_t consumer_runnable_count(const struct consumer *c, const struct consumer_status *s)
{
	enum { EXAMINED_MAX = 4096 };
	const uint64_t now_ns = io_now_ns(c->set->io);
	uint64_t due_count = 0, examined = 0;
	if (s->is_paused) return s->jobs[JOB_RUNNING];

	LIST_EACH (node, &c->pending.by_seq) {
		const struct pending *p = CONTAINER_OF(node, struct pending, link_by_seq);
		if (!s->has_due_retry || examined++ == EXAMINED_MAX) break;
		due_count += p->state == JOB_RETRYING && p->link_by_due.key <= now_ns;
	}
	return s->jobs[JOB_WAITING] + s->jobs[JOB_RUNNING] + u64_max(due_count, s->has_due_retry);
}

/* ---- lists ---- */

/* Returns the node of the first pending message from this sequence on, or the head of the list. A cursor names a pending
 * message, and if that has ended since, one of its neighbours mostly has not. */
static struct list *pending_seek(const struct consumer *c, uint64_t from)
{
	const struct list *head = &c->pending.by_seq;
	struct list *at = head->next;
	if (at == head || CONTAINER_OF(head->prev, struct pending, link_by_seq)->sseq < from) return head->prev->next;
	for (uint64_t seq = from; seq < from + NEIGHBOURS_TRIED; seq++) {
		struct pending *p = pending_find(c, seq);
		if (p) return &p->link_by_seq;
	}
	while (CONTAINER_OF(at, struct pending, link_by_seq)->sseq < from) at = at->next;
	return at;
}

void consumer_each_unacknowledged(const struct consumer *c, uint64_t from, job_status_fn *each, void *arg)
{
	for (struct list *at = pending_seek(c, from); at != &c->pending.by_seq; at = at->next) {
		const struct pending *p = CONTAINER_OF(at, struct pending, link_by_seq);
		if (pending_is_ending(p) || p->state == JOB_WAITING) continue;
		const struct job_status job = pending_job(p);
		if (!each(arg, &job)) return;
	}
}

/* Returns the lowest sequence from `from` on of a job that has this state without being pending; UINT64_MAX: none. */
static uint64_t consumer_next_unpending(const struct consumer *c, enum job_state state, uint64_t from)
{
	uint64_t seq = state == JOB_DEAD ? seq_set_next(&c->applied.given_up, from) : 0;
	if (state == JOB_WAITING && c->set->dead_letters) {
		const struct dead_letter *l = dead_letters_next_resent(c->set->dead_letters, c->name, from);
		if (l && l->seq <= c->leader.sent_sseq) seq = l->seq;
	}
	return seq ? seq : UINT64_MAX;
}

uint64_t consumer_each_job(
	struct consumer *c, enum job_state state, uint64_t from, uint64_t max, job_status_fn *each, void *arg)
{
	struct list *head = &c->pending.by_seq, *at = c->pending.by_state[state] ? pending_seek(c, from) : head;
	uint64_t other_seq = consumer_next_unpending(c, state, from);
	for (size_t examined = 0; at != head || other_seq != UINT64_MAX; examined++) {
		const struct pending *p = at != head ? CONTAINER_OF(at, struct pending, link_by_seq) : NULL;
		const uint64_t seq = p ? u64_min(p->sseq, other_seq) : other_seq;
		const bool is_pending = p && p->sseq == seq;
		if (c->lanes && state == JOB_WAITING && seq > c->leader.sent_sseq)
			break; /* listed with the unread ones */
		if (is_pending) at = at->next;
		if (seq == other_seq) other_seq = consumer_next_unpending(c, state, seq + 1);
		if (examined == LIST_EXAMINED_MAX) return seq;
		if (is_pending && p->state != state) continue;
		const struct job_status job = consumer_job(c, seq, NULL);
		if (job.state != state) continue;
		if (max-- == 0 || !each(arg, &job)) return seq;
	}
	return 0;
}

void consumer_aim_at_unread(const struct consumer *c, struct stream_read *r)
{
	r->from = u64_max(r->from, c->leader.sent_sseq + 1);
	r->filters = c->filters;
	r->filter_count = c->config.filter_count;
	r->with_dead = c->lanes && r->filter_count == 0; /* a resent one may be ahead of the position */
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the jobs that keep failing or hang, among any number of healthy ones. The leader keeps the list `silent`: jobs for
 * which it awaits an answer, the longest wait first. A report of progress moves a job to the back, and a job that waits for
 * a delayed retry is not in the list. So a few at the front show whether any job has a problem. */
#include "scheduling/scheduling.h"
#include "status/status.h"

enum { SILENT_EXAMINED_MAX = 100, LONG_EXAMINED_MAX = 1000 };
enum { ENDLESS_DELIVERIES = 10 }; /* after which a group with the default limit gives up */

/* ---- events ---- */

static uint32_t pending_unexcused_count(const struct pending *p)
{
	return p->count > p->excused_count ? p->count - p->excused_count : 0;
}

static bool pending_keeps_failing(const struct pending *p)
{
	return pending_unexcused_count(p) >= JOB_FAILING_DELIVERIES;
}

/* The end of an ack wait is no answer, so the silence goes on with the next delivery. */
void pending_await_answer(struct pending *p, int64_t since_ns)
{
	if (!list_is_linked(&p->link_by_silence)) {
		p->silent_since_ns = since_ns;
		list_push_back(&p->consumer->leader.silent, &p->link_by_silence);
	}
	if (!pending_keeps_failing(p)) return;
	list_remove(&p->link_by_silence);
	list_push_front(&p->consumer->leader.silent, &p->link_by_silence);
}

void pending_on_progress(struct pending *p)
{
	list_remove_if_linked(&p->link_by_silence);
	p->silent_since_ns = io_wall_ns(p->consumer->set->io);
	list_push_back(&p->consumer->leader.silent, &p->link_by_silence);
}

void pending_on_nak(struct pending *p, bool has_delay)
{
	p->consumer->leader.refused_ns = io_wall_ns(p->consumer->set->io);
	if (has_delay) p->excused_count = p->count;
	if (!pending_keeps_failing(p)) list_remove_if_linked(&p->link_by_silence);
}

void consumer_await_answers(struct consumer *c)
{
	LIST_EACH (node, &c->pending.by_seq) {
		struct pending *p = CONTAINER_OF(node, struct pending, link_by_seq);
		const int64_t progress_ns = pending_progress_ns(p);
		if (p->state == JOB_RUNNING ||
			(p->state == JOB_RETRYING && !c->retry_delays && pending_keeps_failing(p)))
			pending_await_answer(p, progress_ns ? progress_ns : p->time_ns);
	}
}

/* ---- the search ---- */

static void problem_set(struct job_status *problem, const struct pending *p, int64_t since_ns)
{
	if (problem->seq) return;
	*problem = pending_job(p);
	problem->problem_since_ns = since_ns;
}

static bool is_silent_for(const struct consumer *c, int64_t since_ns, uint64_t span_ns)
{
	const int64_t now_ns = io_wall_ns(c->set->io);
	return now_ns > since_ns && (uint64_t)(now_ns - since_ns) >= span_ns;
}

/* A pump has no ack wait that a user has chosen. */
static uint64_t pending_stall_timeout_ns(const struct pending *p)
{
	const struct consumer *c = p->consumer;
	return c->config.annotation ? JOB_STALL_TIMEOUT_NS
				    : u64_max(JOB_STALL_TIMEOUT_NS, consumer_ack_wait_ns(c, p->count));
}

static void problems_examine(struct job_problems *t, const struct pending *p, uint64_t stall_timeout_ns)
{
	const struct consumer *c = p->consumer;
	const int64_t since_ns = p->silent_since_ns;
	if (p->phase != DELIVERY_FAILED &&
		is_silent_for(c, since_ns, stall_timeout_ns ? stall_timeout_ns : pending_stall_timeout_ns(p)))
		problem_set(&t->hanging, p, since_ns);
	if (pending_progress_ns(p)) return;
	if (pending_keeps_failing(p))
		problem_set(&t->failing, p, p->excused_count || !p->first_time_ns ? since_ns : p->first_time_ns);
	const bool is_late = pending_unexcused_count(p) > 1 || is_silent_for(c, since_ns, JOB_BLOCKING_NS);
	if (is_late && !t->blocking.seq && order_count_behind(p)) problem_set(&t->blocking, p, since_ns);
}

/* A worker that hangs has let the ack wait end. If it was the only one, nobody takes the retry after its delay. */
static void problems_examine_first_retry(struct job_problems *t, const struct consumer *c, uint64_t stall_timeout_ns)
{
	const struct pending *p = consumer_first_retry(c);
	if (!c->retry_delays || !p || c->pending.by_state[JOB_RUNNING]) return;
	const int64_t since_ns =
		p->due_ns > c->leader.active_ns ? p->due_ns : c->leader.active_ns; /* retries take turns */
	if (p->phase == DELIVERY_FAILED && pending_unexcused_count(p) &&
		is_silent_for(c, since_ns, stall_timeout_ns ? stall_timeout_ns : JOB_STALL_TIMEOUT_NS))
		problem_set(&t->hanging, p, p->time_ns);
}

/* Without a limit of deliveries, a poison message never becomes a dead letter, so nothing else would report it. */
static void problems_examine_endless_retry(struct job_problems *t, const struct consumer *c)
{
	const struct pending *p = c->retry_delays && c->config.max_deliver <= 0 ? consumer_first_retry(c) : NULL;
	if (!p || p->count < ENDLESS_DELIVERIES) return;
	const int64_t since_ns = p->first_time_ns ? p->first_time_ns : p->time_ns;
	problem_set(&t->failing, p, since_ns);
	if (order_count_behind(p)) problem_set(&t->blocking, p, since_ns);
}

void consumer_find_problems(struct consumer *c, uint64_t stall_timeout_ns, struct job_problems *out)
{
	size_t examined = 0;
	*out = (struct job_problems) { 0 };
	LIST_EACH (node, &c->leader.silent) {
		if (examined++ == SILENT_EXAMINED_MAX) break;
		problems_examine(out, CONTAINER_OF(node, struct pending, link_by_silence), stall_timeout_ns);
	}
	problems_examine_first_retry(out, c, stall_timeout_ns);
	problems_examine_endless_retry(out, c);
}

/* ---- long jobs ---- */

/* A follower has no deadlines, so this uses the replicated times. */
bool consumer_has_long_job(const struct consumer *c, uint64_t span_ns)
{
	const struct list *head = &c->pending.by_seq;
	size_t left = c->pending.by_state[JOB_RUNNING] ? LONG_EXAMINED_MAX : 0;
	for (struct list *at = head->prev; at != head && left; at = at->prev, left--) {
		const struct pending *p = CONTAINER_OF(at, struct pending, link_by_seq);
		const int64_t progress_ns = pending_progress_ns(p);
		if (p->state == JOB_RUNNING && (progress_ns || is_silent_for(c, p->time_ns, span_ns)) &&
			!is_silent_for(c, progress_ns ? progress_ns : p->time_ns, consumer_ack_wait_ns(c, p->count)))
			return true;
	}
	return false;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Gives each job a process. The partitions of a flow share a few; when the node has no room for another, the one that
 * has been idle longest makes way, unless its account has no more workers than the job's. */
#include "function_internal.h"

static struct function_process *process_at(struct list *link)
{
	return CONTAINER_OF(link, struct function_process, link);
}

/* Returns true if the process counts against the same FUNCTION_PROCESSES_MAX as the job. */
static bool process_is_sibling(const struct function_process *p, const struct function_job *job)
{
	return slice_eq(buf_slice(&p->flow), job->flow) &&
	       slice_eq(buf_slice(&p->code->account), buf_slice(&job->code->account));
}

static bool process_fits(const struct function_process *p, const struct function_job *job)
{
	return !p->is_outdated && process_is_sibling(p, job) && p->flow_revision == job->flow_revision &&
	       slice_eq(buf_slice(&p->bucket), job->bucket) &&
	       slice_eq(buf_slice(&p->code->name), buf_slice(&job->code->name)) &&
	       p->code->revision == job->code->revision;
}

struct pool_usage {
	struct function_process *fitting, *idle, *idle_sibling; /* all idle; NULL: none */
	size_t sibling_count;
	uint64_t sibling_bytes; /* of the largest */
	bool is_full;           /* and no other account has to give a worker up */
	bool can_get_room;      /* a process exists that the job may replace when it is idle */
};

static struct pool_usage pool_usage(const struct functions *all, const struct function_job *job)
{
	struct pool_usage s = { 0 };
	const struct workers *workers = all->parts.workers;
	struct slice account = buf_slice(&job->code->account);
	uint64_t waiting = 0, own_waiting = 0;
	LIST_EACH (at, &all->processes) {
		struct function_process *p = process_at(at);
		bool is_sibling = process_is_sibling(p, job);
		bool is_waiting = p->worker.phase == WORKER_WAITING;
		waiting += is_waiting;
		own_waiting += is_waiting && slice_eq(p->worker.account, account);
		s.sibling_count += is_sibling;
		if (is_sibling) s.sibling_bytes = u64_max(s.sibling_bytes, p->worker.resident_bytes);
		if (!workers_may_replace_idle(workers, p->worker.account, account)) continue;
		s.can_get_room = true;
		if (p->job) continue;
		if (!s.idle) s.idle = p;
		if (is_sibling && !s.idle_sibling) s.idle_sibling = p;
		if (process_fits(p, job)) s.fitting = p;
	}
	s.is_full = workers->count + waiting >= (uint64_t)*workers->count_max &&
		    !fair_surplus(&workers->shares, account, own_waiting + 1);
	return s;
}

static void job_dispatch(struct functions *all, struct function_job *job)
{
	const struct pool_usage s = pool_usage(all, job);
	if (s.fitting) {
		list_remove(&job->link);
		function_process_run(s.fitting, job);
		return;
	}
	/* If others have all workers, no end of a job will make room: the attempt fails, and reports the limit. */
	bool has_own_limit = s.sibling_count >= FUNCTION_PROCESSES_MAX ||
			     (s.sibling_count && !workers_have_room(all->parts.workers, s.sibling_bytes));
	if (has_own_limit || (s.is_full && s.can_get_room)) {
		struct function_process *victim = has_own_limit ? s.idle_sibling : s.idle;
		if (!victim) return;
		function_process_free(victim);
	}
	list_remove(&job->link);
	function_process_new(all, job);
}

void functions_dispatch(struct io_task *t)
{
	struct functions *all = CONTAINER_OF(t, struct functions, dispatch);
	LIST_EACH_SAFE (at, &all->processes) {
		if (process_at(at)->is_outdated && !process_at(at)->job) function_process_free(process_at(at));
	}
	LIST_EACH_SAFE (at, &all->jobs) { job_dispatch(all, CONTAINER_OF(at, struct function_job, link)); }
}

void functions_retire(struct functions *all, struct slice account, struct slice name)
{
	LIST_EACH (at, &all->processes) {
		struct function_process *p = process_at(at);
		if (name.n && (!slice_eq(buf_slice(&p->code->name), name) ||
				      !slice_eq(buf_slice(&p->code->account), account)))
			continue;
		p->is_outdated = true;
		io_defer(all->io, &all->dispatch);
	}
}

static size_t trials_count(const struct functions *all, const struct function_job *trial)
{
	size_t count = pool_usage(all, trial).sibling_count;
	LIST_EACH (at, &all->jobs) {
		const struct function_job *job = CONTAINER_OF(at, struct function_job, link);
		count += job->flow.n == 0 && slice_eq(buf_slice(&job->code->account), buf_slice(&trial->code->account));
	}
	return count;
}

bool function_job_start(struct functions *all, struct function_job *job, struct js_error *e)
{
	ASSERT(!job->all && job->code && (job->client || job->bucket.n == 0));
	if (!functions_are_usable(all, e)) return false;
	if (job->flow.n == 0 && trials_count(all, job) >= FUNCTION_TRIALS_MAX)
		return js_error_set(e, JS_FUNCTION_UNAVAILABLE,
			"%d tests of functions are in progress: try again later", FUNCTION_TRIALS_MAX);
	LIST_EACH (at, &all->processes) {
		struct function_process *p = process_at(at);
		if (p->flow_revision < job->flow_revision && process_is_sibling(p, job)) p->is_outdated = true;
	}
	job->all = all;
	job->done_count = 0;
	job->busy_ns = 0;
	job->crashes = 0;
	job->is_careful = job->flow.n == 0;
	list_push_back(&all->jobs, &job->link);
	io_defer(all->io, &all->dispatch);
	return true;
}

void function_job_cancel(struct function_job *job)
{
	if (job->process) function_process_free(job->process);
	list_remove_if_linked(&job->link);
	job->all = NULL;
}

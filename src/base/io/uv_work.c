/* SPDX-License-Identifier: Apache-2.0 */
/* Workers: lanes with their own threads beside libuv's pool, so that a cold read never waits for bcrypt, and a journal
 * sync waits for neither.
 *
 *   loop: io_job_submit ─> lane.queue ─> thread: job.run ─> u.done + async ─> loop: job.done
 *
 * A thread starts when a job finds no idle one. Locks: lane.mutex guards a lane's queue, done_mutex the finished
 * jobs; never both at once. Only these two mutexes synchronise the memory of a job. */
#include <errno.h>
#include <limits.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>

#include "uv_io.h"

enum { WORKER_STACK_BYTES = 256 * 1024 };

/* ---- polling around the journal's jobs ---- */

static void journal_poll_submitted(struct uv_journal_poll *p, const struct io_job *j)
{
	if (!p->spin.window_ns) return;
	p->job = j;
	p->submitted_ns = uv_hrtime();
	p->idle_ns = p->submitted_ns - p->done_ns;
}

static void journal_poll_done(struct uv_journal_poll *p)
{
	const uint64_t window = p->spin.window_ns;
	p->job = NULL;
	p->done_ns = uv_hrtime();
	/* Without polling, the pause between two jobs includes the time to wake the loop and the publisher. */
	const bool pays = p->idle_ns < window * UV_IO_WORKER_WINDOWS * (p->spin.is_on ? 1 : 2) &&
			  p->done_ns - p->submitted_ns < window * UV_IO_SYNC_WINDOWS;
	if (!p->spin.is_on)
		uv_spin_slept(&p->spin, pays ? 0 : window);
	else if (pays)
		uv_spin_hit(&p->spin);
	else
		uv_spin_miss(&p->spin);
	p->worker_ns = p->spin.is_on ? window * UV_IO_WORKER_WINDOWS : 0;
}

uint64_t uv_work_poll_deadline(const struct uv_io *u)
{
	const struct uv_journal_poll *p = &u->journal_poll;
	return p->job && p->spin.is_on ? p->submitted_ns + p->spin.window_ns * UV_IO_SYNC_WINDOWS : 0;
}

static void lane_poll(const struct uv_lane *lane, uint64_t ns)
{
	for (const uint64_t end = ns ? uv_hrtime() + ns : 0; end && lane->queue_count == 0 && uv_hrtime() < end;)
		(void)sched_yield();
}

/* ---- threads ---- */

static struct io_job *lane_next_job(struct uv_lane *lane)
{
	struct list *node = NULL;
	pthread_mutex_lock(&lane->mutex);
	lane->idle_count++;
	while (list_is_empty(&lane->queue) && !lane->is_stopping) pthread_cond_wait(&lane->has_work, &lane->mutex);
	lane->idle_count--;
	node = list_pop_front(&lane->queue);
	if (node) lane->queue_count--;
	pthread_mutex_unlock(&lane->mutex);
	return node ? CONTAINER_OF(node, struct io_job, link) : NULL;
}

static void *lane_run(void *arg)
{
	struct uv_lane *lane = arg;
	struct uv_io *u = lane->u;
	struct io_job *j;
	while ((j = lane_next_job(lane)) != NULL) {
		j->run(j);
		pthread_mutex_lock(&u->done_mutex);
		list_push_back(&u->done, &j->link);
		pthread_mutex_unlock(&u->done_mutex);
		ASSERT(uv_async_send(&u->async) == 0);
		if (lane == &u->lanes[IO_LANE_JOURNAL]) lane_poll(lane, u->journal_poll.worker_ns);
	}
	return NULL;
}

int uv_work_start_thread(pthread_t *id, void *(*run)(void *arg), void *arg)
{
	pthread_attr_t attr;
	sigset_t all, old;
	ASSERT(pthread_attr_init(&attr) == 0);
	ASSERT(pthread_attr_setstacksize(&attr, WORKER_STACK_BYTES) == 0);
	/* Only the loop thread handles signals, so that they do not interrupt a worker's system calls. Exception:
	 * signals that the worker itself causes. */
	sigfillset(&all);
	static const int own[] = { SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGABRT, SIGTRAP, SIGSYS, SIGXFSZ, SIGPROF };
	for (size_t i = 0; i < COUNT_OF(own); i++) sigdelset(&all, own[i]);
	ASSERT(pthread_sigmask(SIG_SETMASK, &all, &old) == 0);
	int r = pthread_create(id, &attr, run, arg);
	ASSERT(pthread_sigmask(SIG_SETMASK, &old, NULL) == 0);
	ASSERT(pthread_attr_destroy(&attr) == 0);
	return r;
}

/* Starts one more thread of the lane. Returns false if the system refuses. */
static bool lane_grow(struct uv_lane *lane)
{
	int r = uv_work_start_thread(&lane->threads[lane->thread_count], lane_run, lane);
	if (r == 0) lane->thread_count++;
	return r == 0;
}

/* Retries for a lane with jobs but no thread, after the system ran out of threads or memory. */
static void thread_retry_fired(struct io_timer *t)
{
	struct uv_io *u = CONTAINER_OF(t, struct uv_io, thread_retry);
	for (unsigned i = 0; i < IO_LANE_COUNT; i++) {
		struct uv_lane *lane = &u->lanes[i];
		pthread_mutex_lock(&lane->mutex);
		const bool has_work = !list_is_empty(&lane->queue);
		pthread_mutex_unlock(&lane->mutex);
		if (has_work && lane->thread_count == 0 && !lane_grow(lane)) io_timer_start(&u->io, t, MILLIS(100));
	}
}

void uv_work_submit(struct io *io, enum io_lane lane_id, struct io_job *j)
{
	struct uv_io *u = uv_io_of(io);
	struct uv_lane *lane = &u->lanes[lane_id];
	if (u->job_count++ == 0) uv_ref((uv_handle_t *)&u->async);
	if (lane_id == IO_LANE_JOURNAL) journal_poll_submitted(&u->journal_poll, j);
	pthread_mutex_lock(&lane->mutex);
	list_push_back(&lane->queue, &j->link);
	/* A thread that was signalled for an earlier job counts as idle until it has taken that job. */
	const bool needs_thread = ++lane->queue_count > lane->idle_count;
	pthread_mutex_unlock(&lane->mutex);
	pthread_cond_signal(
		&lane->has_work); /* after the unlock, or the thread would wake only to wait for the mutex */
	if (!needs_thread || lane->thread_count == lane->thread_max) return;
	if (!lane_grow(lane) && lane->thread_count == 0) io_timer_start(io, &u->thread_retry, MILLIS(100));
}

void uv_work_pause(struct io *io, struct io_pause *p)
{
	struct uv_io *u = uv_io_of(io);
	pthread_mutex_lock(&u->done_mutex);
	ASSERT(!p->waiter);
	p->waiter = u;
	list_push_back(&u->done, &p->notice.link);
	pthread_mutex_unlock(&u->done_mutex);
	ASSERT(uv_async_send(&u->async) == 0);
	pthread_mutex_lock(&u->done_mutex);
	while (p->waiter) pthread_cond_wait(&u->resumed, &u->done_mutex);
	pthread_mutex_unlock(&u->done_mutex);
}

void uv_work_resume(struct io *io, struct io_pause *p)
{
	struct uv_io *u = uv_io_of(io);
	pthread_mutex_lock(&u->done_mutex);
	ASSERT(p->waiter);
	p->waiter = NULL;
	pthread_mutex_unlock(&u->done_mutex);
	pthread_cond_broadcast(&u->resumed);
}

/* Runs on the loop; one wake-up may stand for many jobs. */
void uv_work_done(uv_async_t *async)
{
	struct uv_io *u = async->data;
	struct list done;
	list_init(&done);
	uv_io_enter(u);
	pthread_mutex_lock(&u->done_mutex);
	list_splice_back(&done, &u->done);
	pthread_mutex_unlock(&u->done_mutex);
	struct list *node;
	while ((node = list_pop_front(&done)) != NULL) {
		struct io_job *j = CONTAINER_OF(node, struct io_job, link);
		ASSERT(u->job_count > 0);
		/* The notice of a pause has no `run`, and its job continues. */
		if (j->run && --u->job_count == 0) uv_unref((uv_handle_t *)&u->async);
		if (j == u->journal_poll.job) journal_poll_done(&u->journal_poll);
		j->done(j);
	}
}

void uv_work_init(struct uv_io *u)
{
	static const unsigned thread_max[IO_LANE_COUNT] = {
		[IO_LANE_JOURNAL] = 1,
		[IO_LANE_CHECKPOINT] = 1,
		[IO_LANE_DISK] = 2,
		[IO_LANE_CPU] = 2,
		/* One for each channel to each node, so that a name without an answer delays no other name. */
		[IO_LANE_NAMES] = 32,
	};
	for (unsigned i = 0; i < IO_LANE_COUNT; i++) {
		struct uv_lane *lane = &u->lanes[i];
		ASSERT(thread_max[i] <= UV_IO_LANE_THREADS_MAX);
		*lane = (struct uv_lane) { .u = u, .thread_max = thread_max[i] };
		list_init(&lane->queue);
		ASSERT(pthread_mutex_init(&lane->mutex, NULL) == 0);
		ASSERT(pthread_cond_init(&lane->has_work, NULL) == 0);
	}
	u->thread_retry.fire = thread_retry_fired;
	list_init(&u->done);
	ASSERT(pthread_mutex_init(&u->done_mutex, NULL) == 0);
	ASSERT(pthread_cond_init(&u->resumed, NULL) == 0);
}

void uv_work_deinit(struct uv_io *u)
{
	ASSERT(u->job_count == 0);
	for (unsigned i = 0; i < IO_LANE_COUNT; i++) {
		struct uv_lane *lane = &u->lanes[i];
		pthread_mutex_lock(&lane->mutex);
		lane->is_stopping = true;
		pthread_cond_broadcast(&lane->has_work);
		pthread_mutex_unlock(&lane->mutex);
		for (unsigned k = 0; k < lane->thread_count; k++) ASSERT(pthread_join(lane->threads[k], NULL) == 0);
		ASSERT(list_is_empty(&lane->queue));
		pthread_cond_destroy(&lane->has_work);
		pthread_mutex_destroy(&lane->mutex);
	}
	pthread_cond_destroy(&u->resumed);
	pthread_mutex_destroy(&u->done_mutex);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Workers: pools with their own threads beside libuv's pool, so that a cold read never waits for bcrypt, and a journal
 * sync waits for neither.
 *
 *   loop: io_job_submit ─> lane.queue ─> thread: job.run ─> u.done + async ─> loop: job.done
 *
 * A thread starts when a job finds no idle one. Locks: lane.mutex guards a pool's queue, done_mutex the finished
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

static void pool_poll(const struct uv_pool *pool, uint64_t ns)
{
	for (const uint64_t end = ns ? uv_hrtime() + ns : 0; end && pool->queue_count == 0 && uv_hrtime() < end;)
		(void)sched_yield();
}

/* ---- threads ---- */

static struct io_job *pool_next_job(struct uv_pool *pool)
{
	struct list *node = NULL;
	pthread_mutex_lock(&pool->mutex);
	pool->idle_count++;
	while (list_is_empty(&pool->queue) && !pool->is_stopping) pthread_cond_wait(&pool->has_work, &pool->mutex);
	pool->idle_count--;
	node = list_pop_front(&pool->queue);
	if (node) pool->queue_count--;
	pthread_mutex_unlock(&pool->mutex);
	return node ? CONTAINER_OF(node, struct io_job, link) : NULL;
}

static void *pool_run(void *arg)
{
	/* For top -H and /proc/PID/task: at most 15 bytes. */
	static const char *const names[IO_POOL_COUNT] = {
		[IO_POOL_JOURNAL] = "thebes-journal",
		[IO_POOL_CHECKPOINT] = "thebes-checkpt",
		[IO_POOL_DISK] = "thebes-disk",
		[IO_POOL_CPU] = "thebes-cpu",
		[IO_POOL_NAMES] = "thebes-dns",
		[IO_POOL_PACK] = "thebes-pack",
	};
	struct uv_pool *pool = arg;
	struct uv_io *u = pool->u;
	struct io_job *j;
	(void)pthread_setname_np(pthread_self(), names[pool - u->pools]);

	while ((j = pool_next_job(pool)) != NULL) {
		j->run(j);
		pthread_mutex_lock(&u->done_mutex);
		list_push_back(&u->done, &j->link);
		pthread_mutex_unlock(&u->done_mutex);
		ASSERT(uv_async_send(&u->async) == 0);
		if (pool == &u->pools[IO_POOL_JOURNAL]) pool_poll(pool, u->journal_poll.worker_ns);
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

/* Starts one more thread of the pool. Returns false if the system refuses. */
static bool pool_grow(struct uv_pool *pool)
{
	int r = uv_work_start_thread(&pool->threads[pool->thread_count], pool_run, pool);
	if (r == 0) pool->thread_count++;
	return r == 0;
}

/* Retries for a pool with jobs but no thread, after the system ran out of threads or memory. */
static void thread_retry_fired(struct io_timer *t)
{
	struct uv_io *u = CONTAINER_OF(t, struct uv_io, thread_retry);
	for (unsigned i = 0; i < IO_POOL_COUNT; i++) {
		struct uv_pool *pool = &u->pools[i];
		pthread_mutex_lock(&pool->mutex);
		const bool has_work = !list_is_empty(&pool->queue);
		pthread_mutex_unlock(&pool->mutex);
		if (has_work && pool->thread_count == 0 && !pool_grow(pool)) io_timer_start(&u->io, t, MILLIS(100));
	}
}

void uv_work_submit(struct io *io, enum io_pool pool_id, struct io_job *j)
{
	struct uv_io *u = uv_io_of(io);
	struct uv_pool *pool = &u->pools[pool_id];
	if (u->job_count++ == 0) uv_ref((uv_handle_t *)&u->async);
	if (pool_id == IO_POOL_JOURNAL) journal_poll_submitted(&u->journal_poll, j);
	pthread_mutex_lock(&pool->mutex);
	list_push_back(&pool->queue, &j->link);
	/* A thread that was signalled for an earlier job counts as idle until it has taken that job. */
	const bool needs_thread = ++pool->queue_count > pool->idle_count;
	pthread_mutex_unlock(&pool->mutex);
	pthread_cond_signal(
		&pool->has_work); /* after the unlock, or the thread would wake only to wait for the mutex */
	if (!needs_thread || pool->thread_count == pool->thread_max) return;
	if (!pool_grow(pool) && pool->thread_count == 0) io_timer_start(io, &u->thread_retry, MILLIS(100));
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
	static const unsigned thread_max[IO_POOL_COUNT] = {
		[IO_POOL_JOURNAL] = 1,
		[IO_POOL_CHECKPOINT] = 1,
		[IO_POOL_DISK] = 2,
		[IO_POOL_CPU] = 2,
		/* One for each channel to each node, so that a name without an answer delays no other name. */
		[IO_POOL_NAMES] = 32,
		[IO_POOL_PACK] = 2,
	};
	for (unsigned i = 0; i < IO_POOL_COUNT; i++) {
		struct uv_pool *pool = &u->pools[i];
		ASSERT(thread_max[i] <= UV_IO_POOL_THREADS_MAX);
		*pool = (struct uv_pool) { .u = u, .thread_max = thread_max[i] };
		list_init(&pool->queue);
		ASSERT(pthread_mutex_init(&pool->mutex, NULL) == 0);
		ASSERT(pthread_cond_init(&pool->has_work, NULL) == 0);
	}
	u->thread_retry.fire = thread_retry_fired;
	list_init(&u->done);
	ASSERT(pthread_mutex_init(&u->done_mutex, NULL) == 0);
	ASSERT(pthread_cond_init(&u->resumed, NULL) == 0);
}

void uv_work_deinit(struct uv_io *u)
{
	ASSERT(u->job_count == 0);
	for (unsigned i = 0; i < IO_POOL_COUNT; i++) {
		struct uv_pool *pool = &u->pools[i];
		pthread_mutex_lock(&pool->mutex);
		pool->is_stopping = true;
		pthread_cond_broadcast(&pool->has_work);
		pthread_mutex_unlock(&pool->mutex);
		for (unsigned k = 0; k < pool->thread_count; k++) ASSERT(pthread_join(pool->threads[k], NULL) == 0);
		ASSERT(list_is_empty(&pool->queue));
		pthread_cond_destroy(&pool->has_work);
		pthread_mutex_destroy(&pool->mutex);
	}
	pthread_cond_destroy(&u->resumed);
	pthread_mutex_destroy(&u->done_mutex);
}

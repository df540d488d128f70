/* SPDX-License-Identifier: Apache-2.0 */
/* Suspends the children while they and the server exceed a memory limit. A thread does this, because a child can take
 * 100 MiB during one long turn of the loop. It kills none: the owner of the children decides that, on the loop. */
#include <signal.h>
#include <time.h>

#include "uv_io.h"

/* Returns the time until the next check, or 0 if there is no child. */
static uint64_t children_check(struct uv_children *all)
{
	const struct io_memory_limit *limit = &all->limit;
	uint64_t bytes = limit->measure(limit->arg, 0), count = 0;
	LIST_EACH (at, &all->list) {
		const struct uv_child *c = CONTAINER_OF(at, struct uv_child, link);
		if (c->pid == 0) continue;
		bytes += limit->measure(limit->arg, c->pid);
		count++;
	}

	const bool is_exceeded = bytes > limit->bytes;
	LIST_EACH (at, &all->list) {
		struct uv_child *c = CONTAINER_OF(at, struct uv_child, link);
		if (c->pid == 0 || c->is_suspended == is_exceeded) continue;
		(void)kill(c->pid, is_exceeded ? SIGSTOP : SIGCONT);
		c->is_suspended = is_exceeded;
	}
	return count ? io_memory_check_ns(is_exceeded ? 0 : limit->bytes - bytes, count) : 0;
}

static void children_wait(struct uv_children *all, uint64_t ns)
{
	struct timespec now;
	ASSERT(clock_gettime(CLOCK_MONOTONIC, &now) == 0);
	ns += (uint64_t)now.tv_nsec;

	const struct timespec end = { .tv_sec = now.tv_sec + (time_t)(ns / NS_PER_S),
		.tv_nsec = (long)(ns % NS_PER_S) };
	(void)pthread_cond_timedwait(&all->changed, &all->mutex, &end);
}

static void *children_watch(void *arg)
{
	struct uv_children *all = arg;
	ASSERT(pthread_mutex_lock(&all->mutex) == 0);
	while (!all->is_stopping) {
		const uint64_t ns = children_check(all);
		if (ns)
			children_wait(all, ns);
		else
			ASSERT(pthread_cond_wait(&all->changed, &all->mutex) == 0);
	}
	ASSERT(pthread_mutex_unlock(&all->mutex) == 0);
	return NULL;
}

void uv_children_limit(struct io *io, const struct io_memory_limit *limit)
{
	struct uv_children *all = &uv_io_of(io)->children;
	if (all->has_thread && all->limit.bytes == limit->bytes) return;

	uv_children_lock(all);
	all->limit = *limit;
	uv_children_unlock(all);

	/* If the system refuses a thread, the next call tries again. */
	if (!all->has_thread) all->has_thread = uv_work_start_thread(&all->thread, children_watch, all) == 0;
}

void uv_children_lock(struct uv_children *all) { ASSERT(pthread_mutex_lock(&all->mutex) == 0); }

void uv_children_unlock(struct uv_children *all)
{
	ASSERT(pthread_cond_signal(&all->changed) == 0);
	ASSERT(pthread_mutex_unlock(&all->mutex) == 0);
}

void uv_children_init(struct uv_children *all)
{
	pthread_condattr_t attributes;
	list_init(&all->list);
	ASSERT(pthread_mutex_init(&all->mutex, NULL) == 0);

	ASSERT(pthread_condattr_init(&attributes) == 0 && pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC) == 0);
	ASSERT(pthread_cond_init(&all->changed, &attributes) == 0 && pthread_condattr_destroy(&attributes) == 0);
}

void uv_children_stop_thread(struct uv_children *all)
{
	uv_children_lock(all);
	all->is_stopping = true;
	uv_children_unlock(all);

	if (all->has_thread) ASSERT(pthread_join(all->thread, NULL) == 0);
}

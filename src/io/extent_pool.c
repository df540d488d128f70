/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/extent_pool.h"

static void extent_pool_run(struct io_job *job)
{
	struct extent_pool *p = CONTAINER_OF(job, struct extent_pool, job);
	for (unsigned i = 0; i < p->ordered_count; i++)
		p->ordered[i] = p->ordered[i] ? memset(p->ordered[i], 0, EXTENT_BYTES) : extent_alloc();
}

static void extent_pool_done(struct io_job *job)
{
	struct extent_pool *p = CONTAINER_OF(job, struct extent_pool, job);
	for (; p->ordered_count; p->ordered_count--) {
		p->ready[p->ready_count++] = p->ordered[p->ordered_count - 1];
		p->ordered[p->ordered_count - 1] = NULL;
	}
	io_timer_start(p->io, &p->idle_timer, SECONDS(EXTENT_POOL_IDLE_S));
}

static void extent_pool_empty(struct io_timer *t)
{
	struct extent_pool *p = CONTAINER_OF(t, struct extent_pool, idle_timer);
	while (p->ready_count) extent_free(p->ready[--p->ready_count]);
	while (p->returned_count) extent_free(p->returned[--p->returned_count]);
}

void extent_pool_init(struct extent_pool *p, struct io *io)
{
	*p = (struct extent_pool) { .io = io, .idle_timer.fire = extent_pool_empty };
}

void extent_pool_deinit(struct extent_pool *p)
{
	io_timer_stop(p->io, &p->idle_timer);
	extent_pool_empty(&p->idle_timer);
	for (unsigned i = 0; i < p->ordered_count; i++) extent_free(p->ordered[i]);
}

void *extent_pool_get(struct extent_pool *p)
{
	if (!p) return extent_alloc();
	void *extent = p->ready_count ? p->ready[--p->ready_count] : extent_alloc_lazily();
	if (!extent_pool_is_idle(p)) return extent;
	p->ordered_count = EXTENT_POOL_MAX - p->ready_count;
	for (unsigned i = 0; i < p->ordered_count && p->returned_count; i++)
		p->ordered[i] = p->returned[--p->returned_count];
	p->job = (struct io_job) { .run = extent_pool_run, .done = extent_pool_done };
	io_job_submit(p->io, IO_LANE_CPU, &p->job);
	return extent;
}

/* Keeps the extent only if the timer will free it in case nobody needs it. */
void extent_pool_put(struct extent_pool *p, void *extent)
{
	if (p && extent && p->returned_count < EXTENT_POOL_MAX && io_timer_is_armed(&p->idle_timer))
		p->returned[p->returned_count++] = extent;
	else
		extent_free(extent);
}

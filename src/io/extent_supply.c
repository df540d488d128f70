/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/extent_supply.h"

static void supply_run(struct io_job *job)
{
	struct extent_supply *s = CONTAINER_OF(job, struct extent_supply, job);
	for (unsigned i = 0; i < s->ordered_count; i++)
		s->ordered[i] = s->ordered[i] ? memset(s->ordered[i], 0, EXTENT_BYTES) : extent_alloc();
}

static void supply_done(struct io_job *job)
{
	struct extent_supply *s = CONTAINER_OF(job, struct extent_supply, job);
	for (; s->ordered_count; s->ordered_count--) {
		s->ready[s->ready_count++] = s->ordered[s->ordered_count - 1];
		s->ordered[s->ordered_count - 1] = NULL;
	}
	io_timer_start(s->io, &s->idle_timer, SECONDS(EXTENT_SUPPLY_IDLE_S));
}

static void supply_empty(struct io_timer *t)
{
	struct extent_supply *s = CONTAINER_OF(t, struct extent_supply, idle_timer);
	while (s->ready_count) extent_free(s->ready[--s->ready_count]);
	while (s->returned_count) extent_free(s->returned[--s->returned_count]);
}

void extent_supply_init(struct extent_supply *s, struct io *io)
{
	*s = (struct extent_supply) { .io = io, .idle_timer.fire = supply_empty };
}

void extent_supply_deinit(struct extent_supply *s)
{
	io_timer_stop(s->io, &s->idle_timer);
	supply_empty(&s->idle_timer);
	for (unsigned i = 0; i < s->ordered_count; i++) extent_free(s->ordered[i]);
}

void *extent_supply_take(struct extent_supply *s)
{
	if (!s) return extent_alloc();
	void *extent = s->ready_count ? s->ready[--s->ready_count] : extent_alloc_lazily();
	if (!extent_supply_is_idle(s)) return extent;
	s->ordered_count = EXTENT_SUPPLY_MAX - s->ready_count;
	for (unsigned i = 0; i < s->ordered_count && s->returned_count; i++)
		s->ordered[i] = s->returned[--s->returned_count];
	s->job = (struct io_job) { .run = supply_run, .done = supply_done };
	io_job_submit(s->io, IO_LANE_CPU, &s->job);
	return extent;
}

/* Keeps the extent only if the timer will free it in case nobody needs it. */
void extent_supply_return(struct extent_supply *s, void *extent)
{
	if (s && extent && s->returned_count < EXTENT_SUPPLY_MAX && io_timer_is_armed(&s->idle_timer))
		s->returned[s->returned_count++] = extent;
	else
		extent_free(extent);
}

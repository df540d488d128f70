/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/extent_supply.h"

static void supply_run(struct io_job *job)
{
	struct extent_supply *s = CONTAINER_OF(job, struct extent_supply, job);
	for (unsigned i = 0; i < s->ordered_count; i++) s->ordered[i] = extent_alloc();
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

static void supply_free_ready(struct io_timer *t)
{
	struct extent_supply *s = CONTAINER_OF(t, struct extent_supply, idle_timer);
	while (s->ready_count) extent_free(s->ready[--s->ready_count]);
}

void extent_supply_init(struct extent_supply *s, struct io *io)
{
	*s = (struct extent_supply) { .io = io, .idle_timer.fire = supply_free_ready };
}

void extent_supply_deinit(struct extent_supply *s)
{
	io_timer_stop(s->io, &s->idle_timer);
	supply_free_ready(&s->idle_timer);
	for (unsigned i = 0; i < s->ordered_count; i++) extent_free(s->ordered[i]);
}

void *extent_supply_take(struct extent_supply *s)
{
	if (!s) return extent_alloc();
	void *extent = s->ready_count ? s->ready[--s->ready_count] : extent_alloc_lazily();
	if (!extent_supply_is_idle(s)) return extent;
	s->ordered_count = EXTENT_SUPPLY_MAX - s->ready_count;
	s->job = (struct io_job) { .run = supply_run, .done = supply_done };
	io_job_submit(s->io, IO_LANE_CPU, &s->job);
	return extent;
}

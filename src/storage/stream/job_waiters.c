/* SPDX-License-Identifier: Apache-2.0 */
/* Requests that wait for the end of a job. The map has one waiter of each sequence, which is linked with the others. A
 * timer wakes them, because a waiter must not run while an entry is half applied. */
#include "stream_internal.h"

static void job_waiter_on_timer(struct io_timer *t)
{
	struct job_waiter *w = CONTAINER_OF(t, struct job_waiter, timer);
	w->wake(w);
}

static void job_waiter_unlink(struct job_waiter *w)
{
	if (w->link.next == &w->link)
		sorted_map_del(w->map, w->seq);
	else
		sorted_map_put(w->map, w->seq, CONTAINER_OF(w->link.next, struct job_waiter, link));
	list_remove(&w->link);
	w->map = NULL;
}

void job_waiter_cancel(struct job_waiter *w)
{
	if (w->map) job_waiter_unlink(w);
	if (w->io) io_timer_stop(w->io, &w->timer);
}

void stream_await_job(struct stream *s, uint64_t seq, struct job_waiter *w)
{
	job_waiter_cancel(w);
	struct job_waiter *other = sorted_map_get(&s->machine.waiters, seq);
	w->io = s->options.io;
	w->timer.fire = job_waiter_on_timer;
	w->map = &s->machine.waiters;
	w->seq = seq;
	if (other) {
		list_insert_before(&other->link, &w->link);
	} else {
		list_init(&w->link);
		sorted_map_put(w->map, seq, w);
	}
}

void job_waiters_wake_in(struct sorted_map *waiters, uint64_t first, uint64_t last)
{
	for (struct job_waiter *w; (w = sorted_map_next(waiters, first)) != NULL && w->seq <= last;) {
		job_waiter_unlink(w);
		io_timer_start(w->io, &w->timer, 0);
	}
}

void stream_wake_job(struct stream *s, uint64_t seq) { job_waiters_wake(&s->machine.waiters, seq); }

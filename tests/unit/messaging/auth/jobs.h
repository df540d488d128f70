/* SPDX-License-Identifier: Apache-2.0 */
/* jobs — workers for a test: jobs and the timer of auth wait until the test runs them. */
#ifndef THEBES_TESTS_AUTH_JOBS_H
#define THEBES_TESTS_AUTH_JOBS_H

#include "check.h"
#include "thebes/auth.h"

struct io {
	struct list jobs;
	size_t submitted;
	struct io_timer *timer; /* NULL: it is not armed */
	uint64_t now_ns, due_ns;
};

uint64_t io_now_ns(struct io *io) { return io->now_ns; }

void io_timer_start(struct io *io, struct io_timer *t, uint64_t delay_ns)
{
	io->timer = t;
	io->due_ns = io->now_ns + delay_ns;
}

void io_timer_stop(struct io *io, struct io_timer *t)
{
	if (io->timer == t) io->timer = NULL;
}

static inline void timer_run(struct io *io)
{
	struct io_timer *t = io->timer;
	io->timer = NULL;
	io->now_ns = io->due_ns;
	t->fire(t);
}

void io_job_submit(struct io *io, enum io_pool lane, struct io_job *j)
{
	assert_int_equal(lane, IO_POOL_CPU);
	list_push_back(&io->jobs, &j->link);
	io->submitted++;
}

int64_t io_wall_ns(struct io *io) { return (int64_t)io->now_ns; }

void io_random(struct io *io, void *p, size_t n) { memset(p, (int)(io->now_ns & 0xff), n); }

/* There are no files. */
enum err io_file_open(struct io *io, const char *path, unsigned flags, struct io_file **out)
{
	(void)io;
	(void)path;
	(void)flags;
	*out = NULL;
	return ERR_NOT_FOUND;
}

enum err io_file_read(struct io_file *f, uint64_t at, void *p, size_t n, size_t *got)
{
	(void)f;
	(void)at;
	(void)p;
	(void)n;
	*got = 0;
	return ERR_IO;
}

void io_file_close(struct io_file *f) { (void)f; }

static inline bool jobs_run_one(struct io *io)
{
	struct list *node = list_pop_front(&io->jobs);
	if (!node) return false;
	struct io_job *j = CONTAINER_OF(node, struct io_job, link);
	j->run(j);
	j->done(j);
	return true;
}

static inline void jobs_run_all(struct io *io)
{
	while (jobs_run_one(io)) continue;
}

#endif

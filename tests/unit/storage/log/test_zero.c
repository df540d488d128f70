/* SPDX-License-Identifier: Apache-2.0 */
/* Zeroes that are written late never overwrite a block. */
#include <poll.h>
#include <stdatomic.h>

#include "log_files.h"

enum { DISK_THREADS = 2 };

/* Occupies a thread of the disk lane, as a slow read does. */
struct slow_job {
	struct io_job job;
	atomic_bool may_end;
};

static void slow_job_run(struct io_job *job)
{
	struct slow_job *s = CONTAINER_OF(job, struct slow_job, job);
	while (!atomic_load(&s->may_end)) (void)poll(NULL, 0, 1);
}

static void slow_job_done(struct io_job *job) { (void)job; }

static void run_briefly(struct fixture *f)
{
	struct pause p = { .timer.fire = after, .f = f };
	io_timer_start(f->io, &p.timer, MILLIS(1));
	run(f);
}

static void append_and_checkpoint(struct fixture *f, struct owner *o)
{
	owner_append_now(o, 1, 100);
	owner_apply(o);
	checkpoints(f);
}

/* Each requested checkpoint begins a new use. So the journal leaves the slot before it reaches the range of the
 * zeroes, and returns to it while they still wait for a thread. */
static void late_zeroes_spare_the_next_use_of_their_slot(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	struct slow_job slow[DISK_THREADS];
	fixture_init(&f);
	f.options.slot_bytes = (uint64_t)1024 * 1024;
	fixture_open(&f);
	owner_make(&o, &f, 1);
	const struct journal *j = &f.log->journal;
	for (unsigned i = 0; i < DISK_THREADS; i++) {
		slow[i] = (struct slow_job) { .job = { .run = slow_job_run, .done = slow_job_done } };
		io_job_submit(f.io, IO_POOL_DISK, &slow[i].job);
	}
	while (!j->zero.is_running) owner_append_now(&o, 1, 4000);
	const uint64_t next_use = j->zero.use + f.options.slot_count, to = j->zero.to;
	while (j->use < next_use) append_and_checkpoint(&f, &o);
	while (j->next_at < to) {
		owner_append(&o, 1, 4000, NULL);
		run_briefly(&f);
	}
	while (j->in_flight) run_briefly(&f);
	assert_true(j->zero.is_running && j->use == next_use);

	for (unsigned i = 0; i < DISK_THREADS; i++) atomic_store(&slow[i].may_end, true);
	while (journal_is_busy(f.log)) run_briefly(&f);
	const uint64_t last = last_of(&f, 1);
	fixture_kill(&f);
	fixture_open(&f);
	assert_false(in_doubt(&f, 1));
	owner_attach(&o, &f, 1);
	assert_int_equal(read_and_check(&o, 1, last), last);
	fixture_end(&f);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(late_zeroes_spare_the_next_use_of_their_slot) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The removal of a large file in steps, on real files. */
#include <fcntl.h>
#include <sys/stat.h>

#include "log_fixture.h"
#include "segments/segment_file.h"

enum { FILE_BYTES = 1 << 20 };

struct removal {
	struct io_job job;
	struct pace pace;
	struct fixture f;
	char path[100];
	enum err result;
};

static void removal_run(struct io_job *job)
{
	struct removal *r = CONTAINER_OF(job, struct removal, job);
	pace_work(&r->pace, LOG_WORK_UNLINKING);
	r->result = segment_file_remove(job->io, &r->pace, r->path);
}

static void removal_done(struct io_job *job)
{
	struct removal *r = CONTAINER_OF(job, struct removal, job);
	pace_end(&r->pace);
	r->f.done++;
	io_uv_stop(r->f.io);
}

static void removal_init(struct removal *r)
{
	fixture_init(&r->f);
	fixture_open(&r->f);
	(void)snprintf(r->path, sizeof r->path, "%s/large", r->f.dir);
	int fd = open(r->path, O_WRONLY | O_CREAT, 0600);
	assert_int_equal(ftruncate(fd, FILE_BYTES), 0);
	close(fd);
}

/* Returns the number of pauses. */
static uint64_t removal_finish(struct removal *r)
{
	r->job = (struct io_job) { .run = removal_run, .done = removal_done };
	pace_init(&r->pace, r->f.log);
	io_job_submit(r->f.io, IO_POOL_DISK, &r->job);
	run(&r->f);
	assert_int_equal(r->result, OK);
	assert_int_not_equal(access(r->path, F_OK), 0);
	fixture_close(&r->f);
	return r->f.diag.counter[COUNTER_log_pieces_paced] + r->f.diag.counter[COUNTER_log_pieces_hurried];
}

static void a_file_that_nobody_uses_is_freed_in_steps(void **state)
{
	struct removal r;
	(void)state;
	removal_init(&r);
	assert_true(removal_finish(&r) >= FILE_BYTES / (2 * r.f.options.slot_bytes));
	fixture_deinit(&r.f);
}

static void a_reader_keeps_the_whole_file(void **state)
{
	struct removal r;
	struct stat st;
	(void)state;
	removal_init(&r);
	int fd = open(r.path, O_RDONLY);
	(void)removal_finish(&r);
	assert_int_equal(fstat(fd, &st), 0);
	assert_int_equal(st.st_size, FILE_BYTES);
	close(fd);
	fixture_deinit(&r.f);
}

static void another_name_keeps_the_whole_file(void **state)
{
	(void)state;
	for (int is_symbolic = 0; is_symbolic < 2; is_symbolic++) {
		struct removal r;
		struct stat st;
		char other[100];
		removal_init(&r);
		(void)snprintf(other, sizeof other, "%s/other", r.f.dir);
		assert_int_equal(rename(r.path, other), 0);
		assert_int_equal(is_symbolic ? symlink(other, r.path) : link(other, r.path), 0);
		(void)removal_finish(&r);
		assert_int_equal(stat(other, &st), 0);
		assert_int_equal(st.st_size, FILE_BYTES);
		fixture_deinit(&r.f);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_file_that_nobody_uses_is_freed_in_steps),
		cmocka_unit_test(a_reader_keeps_the_whole_file),
		cmocka_unit_test(another_name_keeps_the_whole_file),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}

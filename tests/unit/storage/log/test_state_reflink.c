/* SPDX-License-Identifier: Apache-2.0 */
/* Large commits on a nearly full XFS, when the file shares its blocks with a copy. Needs root and mkfs.xfs. */
#include <fcntl.h>
#include <sched.h>
#include <sys/mount.h>
#include <sys/statvfs.h>
#include <sys/wait.h>

#include "state_fixture.h"

enum { ROW_COUNT = 200 * 1000, VALUE_BYTES = 1000, FILL_ROWS = 5000, SCATTERED_STEP = 190 };

static bool shell_run(const struct fixture *f, const char *script)
{
	int status;
	const pid_t pid = fork();
	if (pid == 0) {
		(void)execl("/bin/sh", "sh", "-ec", script, f->dir, (char *)NULL);
		_exit(1);
	}
	return pid > 0 && waitpid(pid, &status, 0) == pid && status == 0;
}

static enum err rows_commit(struct state *s, struct state_head *head, unsigned first, unsigned end, unsigned step)
{
	static const uint8_t value[VALUE_BYTES];
	struct state_batch batch = { 0 };
	for (unsigned i = first; i < end; i += step) {
		char key[16];
		(void)snprintf(key, sizeof key, "%08u", i);
		state_batch_put(&batch, slice_of_str(key), slice_of(value, sizeof value));
	}

	const struct state_change change = { .group = 5, .batch = buf_slice(&batch.ops) };
	head->checkpoint++;
	const enum err e = state_lmdb.commit(s, &change, 1, head);
	buf_deinit(&batch.ops);
	return e;
}

static void disk_fill(const char *path, uint64_t left_bytes)
{
	struct statvfs fs;
	const int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
	assert_int_equal(fstatvfs(fd, &fs), 0);
	assert_int_equal(fallocate(fd, 0, 0, (off_t)(fs.f_bavail * fs.f_frsize - left_bytes)), 0);
	assert_int_equal(close(fd), 0);
}

/* The commit changes 5 MB, in free pages all over the file. XFS copies much more than each page. */
static void a_commit_after_a_reflink_copy_raises_no_signal(void **state)
{
	const struct fixture *f = *state;
	const bool has_own_mounts = unshare(CLONE_NEWNS) == 0 && mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) == 0;
	const char *script = "image=$(mktemp); trap 'rm $image' EXIT; truncate -s 1G $image; "
			     "mkfs.xfs -q -m reflink=1 $image; mount -o loop $image $0";
	if (!has_own_mounts || !shell_run(f, script)) skip();

	struct state *s;
	struct state_head head = { 0 };
	assert_int_equal(state_lmdb.open(f->io, f->path, &s), OK);
	for (unsigned i = 0; i < ROW_COUNT; i += FILL_ROWS)
		assert_int_equal(rows_commit(s, &head, i, i + FILL_ROWS, 1), OK);
	for (unsigned i = 0; i < 3; i++) assert_int_equal(rows_commit(s, &head, 40 * i, ROW_COUNT, SCATTERED_STEP), OK);
	assert_true(shell_run(f, "cp --reflink=always $0/state.lmdb $0/copy"));
	disk_fill(f->other, 140 * MIB);

	assert_int_equal(rows_commit(s, &head, 120, ROW_COUNT, SCATTERED_STEP), OK);
	assert_int_equal(unlink(f->other), 0); /* with free space the map is used, and the blocks are copied first */
	assert_int_equal(rows_commit(s, &head, 160, ROW_COUNT, SCATTERED_STEP), OK);
	state_lmdb.close(s);
	assert_int_equal(umount(f->dir), 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(a_commit_after_a_reflink_copy_raises_no_signal, setup, teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}

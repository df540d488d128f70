/* SPDX-License-Identifier: Apache-2.0 */
/* A library for LD_PRELOAD: syncs fail with EIO while the file that FAILING_SYNC_FILE names exists. */
#include <errno.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int sync_or_fail(long call, int fd)
{
	const char *path = getenv("FAILING_SYNC_FILE");
	if (!path || access(path, F_OK) != 0) return (int)syscall(call, fd);
	errno = EIO;
	return -1;
}

int fsync(int fd) { return sync_or_fail(SYS_fsync, fd); }
int fdatasync(int fd) { return sync_or_fail(SYS_fdatasync, fd); }

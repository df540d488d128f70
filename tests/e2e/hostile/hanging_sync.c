/* SPDX-License-Identifier: Apache-2.0 */
/* A library for LD_PRELOAD: syncs do not return while the file that HANGING_SYNC_FILE names exists. */
#include <poll.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static void hang(void)
{
	const char *path = getenv("HANGING_SYNC_FILE");
	while (path && access(path, F_OK) == 0) (void)poll(NULL, 0, 20);
}

int fsync(int fd)
{
	hang();
	return (int)syscall(SYS_fsync, fd);
}

int fdatasync(int fd)
{
	hang();
	return (int)syscall(SYS_fdatasync, fd);
}

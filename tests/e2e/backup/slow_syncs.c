/* SPDX-License-Identifier: Apache-2.0 */
/* A library for LD_PRELOAD: each sync takes longer than the interval in which a node checks its tasks. */
#include <poll.h>
#include <sys/syscall.h>
#include <unistd.h>

int fdatasync(int fd)
{
	(void)poll(NULL, 0, 120);
	return (int)syscall(SYS_fdatasync, fd);
}

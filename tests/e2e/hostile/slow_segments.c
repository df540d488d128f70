/* SPDX-License-Identifier: Apache-2.0 */
/* A library for LD_PRELOAD: a disk with one queue, on which the sync of a segment takes 0.7 s. */
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static pthread_mutex_t queue = PTHREAD_MUTEX_INITIALIZER;

int fdatasync(int fd)
{
	char name[64], path[4096] = "";
	(void)snprintf(name, sizeof name, "/proc/self/fd/%d", fd);
	(void)!readlink(name, path, sizeof path - 1);
	pthread_mutex_lock(&queue);
	if (strstr(path, ".seg")) (void)poll(NULL, 0, 700);
	pthread_mutex_unlock(&queue);
	return (int)syscall(SYS_fdatasync, fd);
}

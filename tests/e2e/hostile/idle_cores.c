/* SPDX-License-Identifier: Apache-2.0 */
/* A library for LD_PRELOAD: the server sees eight cores without other processes, whatever the machine has and does.
 * On such a machine a thread never waits for a core, so all its time outside of epoll counts as CPU time. */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <signal.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

constexpr size_t CORE_COUNT = 8;
constexpr int64_t NS_PER_S = 1'000'000'000;

static thread_local int64_t waited_ns;

int sched_getaffinity(pid_t, size_t size, cpu_set_t *set)
{
	CPU_ZERO_S(size, set);
	for (size_t core = 0; core < CORE_COUNT; core++) CPU_SET_S(core, size, set);
	return 0;
}

/* ---- CPU time ---- */

static int64_t now_ns(void)
{
	struct timespec now;
	(void)syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &now);
	return now.tv_sec * NS_PER_S + now.tv_nsec;
}

int epoll_pwait(int fd, struct epoll_event *events, int count, int timeout, const sigset_t *signals)
{
	const int64_t began_ns = now_ns();
	const int result = (int)syscall(SYS_epoll_pwait, fd, events, count, timeout, signals, NSIG / 8);
	if (timeout != 0) waited_ns += now_ns() - began_ns;
	return result;
}

int epoll_wait(int fd, struct epoll_event *events, int count, int timeout)
{
	return epoll_pwait(fd, events, count, timeout, nullptr);
}

int clock_gettime(clockid_t clock, struct timespec *time)
{
	if (clock != CLOCK_THREAD_CPUTIME_ID) return (int)syscall(SYS_clock_gettime, clock, time);
	const int64_t ns = now_ns() - waited_ns;
	*time = (struct timespec) { .tv_sec = ns / NS_PER_S, .tv_nsec = ns % NS_PER_S };
	return 0;
}

/* ---- files ---- */

/* Hides the idle time of the machine. */
FILE *fopen(const char *path, const char *mode)
{
	FILE *(*next)(const char *, const char *) = dlsym(RTLD_NEXT, "fopen");
	if (strcmp(path, "/proc/uptime") != 0) return next(path, mode);
	errno = ENOENT;
	return nullptr;
}

/* Hides the CPU quota of a container. */
int open(const char *path, int flags, ...)
{
	if (strstr(path, "/cpu.max") || strstr(path, "/cpu.cfs_quota_us")) {
		errno = ENOENT;
		return -1;
	}

	va_list rest;
	va_start(rest, flags);
	const mode_t mode = flags & O_CREAT ? va_arg(rest, mode_t) : 0;
	va_end(rest);
	return openat(AT_FDCWD, path, flags, mode);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Preloaded into a server, measures the processor time of its loop between two polls for events. Unlike `loop_lag`,
 * that excludes the time in which other threads and processes run. It also measures the time by the clock without the
 * wait for a core, which includes waits for locks. That costs six system calls in each turn, so it is not part of the
 * server. The results are shared with the test through the file TURN_METER_FILE. */
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

enum { BUCKET_COUNT = 32 };

static struct {
	uint64_t longest_ns;           /* the test resets it */
	uint64_t longest_unqueued_ns;  /* by the clock, without the time in the run queue */
	uint64_t counts[BUCKET_COUNT]; /* of turns, by their whole milliseconds; the last one has all longer turns */
} * results;
static uint64_t turn_start_ns, turn_start_unqueued_ns;
static int schedstat_fd;
static __typeof__(epoll_pwait) *real_epoll_pwait;

__attribute__((constructor)) static void meter_open(void)
{
	const char *path = getenv("TURN_METER_FILE");
	int fd = path ? open(path, O_RDWR) : -1;
	results = mmap(NULL, sizeof *results, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	real_epoll_pwait = dlsym(RTLD_NEXT, "epoll_pwait");
	schedstat_fd = open("/proc/self/schedstat", O_RDONLY | O_CLOEXEC); /* of the main thread, which runs the loop */
	if (results == MAP_FAILED || !real_epoll_pwait) abort();
	close(fd);
}

static uint64_t thread_time_ns(void)
{
	struct timespec now;
	clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
	return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

static uint64_t queued_ns(void)
{
	char text[80] = "", *second;
	if (pread(schedstat_fd, text, sizeof text - 1, 0) < 0) return 0; /* a kernel without these statistics */
	(void)strtoull(text, &second, 10);
	return strtoull(second, NULL, 10);
}

/* A clock that stands while the loop waits for a core. */
static uint64_t unqueued_time_ns(void)
{
	struct timespec now;
	uint64_t queued;
	do {
		queued = queued_ns();
		clock_gettime(CLOCK_MONOTONIC, &now);
	} while (queued != queued_ns());
	return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec - queued;
}

int epoll_pwait(int fd, struct epoll_event *events, int count, int timeout_ms, const sigset_t *signals)
{
	uint64_t ns = turn_start_ns ? thread_time_ns() - turn_start_ns : 0, ms = ns / 1000000;
	if (ns > results->longest_ns) results->longest_ns = ns;
	results->counts[ms < BUCKET_COUNT ? ms : BUCKET_COUNT - 1]++;
	ns = turn_start_ns ? unqueued_time_ns() - turn_start_unqueued_ns : 0;
	if (ns > results->longest_unqueued_ns) results->longest_unqueued_ns = ns;
	int result = real_epoll_pwait(fd, events, count, timeout_ms, signals);
	turn_start_unqueued_ns = unqueued_time_ns();
	turn_start_ns = thread_time_ns();
	return result;
}

int epoll_wait(int fd, struct epoll_event *events, int count, int timeout_ms)
{
	return epoll_pwait(fd, events, count, timeout_ms, NULL);
}

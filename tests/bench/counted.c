/* SPDX-License-Identifier: Apache-2.0 */
/* A server under callgrind is slow, and slower on a busy machine. Its timers would then add a different amount of work
 * to each run of tests/bench/counts. This preloaded library stops the server's clocks while it is counted. It needs
 * nothing from the server, so it works with released binaries too.
 *
 * The first SIGWINCH stops the clocks, the second begins the count, and the third writes it. */
#include <dlfcn.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
#include <valgrind/callgrind.h>

enum { MAP_BYTES_MAX = 1 << 30 };

static struct timespec stopped_wall, stopped_monotonic;
static atomic_bool is_stopped, is_signalled;
static bool is_counting;

/* Callgrind cannot begin a count within a signal handler, so the event loop takes the step. */
static void on_signal(int number)
{
	(void)number;
	is_signalled = true;
}

static void step_take(void)
{
	if (!is_stopped) {
		(void)syscall(SYS_clock_gettime, CLOCK_REALTIME, &stopped_wall);
		(void)syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &stopped_monotonic);
		is_stopped = true;
	} else if (!is_counting) {
		is_counting = true;
		CALLGRIND_START_INSTRUMENTATION;
		CALLGRIND_ZERO_STATS;
	} else {
		CALLGRIND_DUMP_STATS;
	}
}

__attribute__((constructor)) static void signal_install(void)
{
	const struct sigaction action = { .sa_handler = on_signal, .sa_flags = SA_RESTART };
	if (sigaction(SIGWINCH, &action, NULL) != 0) abort();
}

/* Outside of valgrind, reading the time is no system call either. */
int clock_gettime(clockid_t clock_id, struct timespec *tp)
{
	if (!is_stopped) return (int)syscall(SYS_clock_gettime, clock_id, tp);
	*tp = clock_id == CLOCK_REALTIME ? stopped_wall : stopped_monotonic;
	return 0;
}

/* No time-out ends while the clocks stand. */
int epoll_wait(int epfd, struct epoll_event *events, int maxevents, int timeout)
{
	if (is_signalled) {
		is_signalled = false;
		step_take();
	}
	return epoll_pwait(epfd, events, maxevents, is_stopped && timeout > 0 ? -1 : timeout, NULL);
}

/* Valgrind refuses the state store's map of a terabyte. */
int mdb_env_set_mapsize(void *env, size_t size);
int mdb_env_set_mapsize(void *env, size_t size)
{
	int (*original)(void *, size_t);
	*(void **)&original = dlsym(RTLD_NEXT, "mdb_env_set_mapsize");
	return original(env, size < MAP_BYTES_MAX ? size : MAP_BYTES_MAX);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The load of the loop thread and the I/O threads, from their CPU time at both ends of a window. A periodic window ends
 * with the first turn after its time, so an idle server needs no timer. */
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "uv_threads.h"

#define WINDOW_NS SECONDS(3)

static uint64_t cpu_time_ns(clockid_t clock)
{
	struct timespec ts;
	return clock_gettime(clock, &ts) == 0 ? SECONDS(ts.tv_sec) + (uint64_t)ts.tv_nsec : 0;
}

static uint64_t threads_cpu_time_ns(const struct uv_threads *all)
{
	uint64_t ns = 0;
	clockid_t clock;
	for (unsigned i = 0; all && i < all->count; i++)
		if (pthread_getcpuclockid(all->at[i]->id, &clock) == 0) ns += cpu_time_ns(clock);
	return ns;
}

/* Returns the idle time of all cores of the machine together, or 0. /proc/uptime is a line that the kernel has ready. */
static double machine_idle_s(void)
{
	char text[64];
	FILE *f = fopen("/proc/uptime", "re");
	if (!f) return 0;
	const char *second = fgets(text, sizeof text, f) ? strchr(text, ' ') : NULL;
	(void)fclose(f);
	return second ? strtod(second, NULL) : 0;
}

static double allowed_cores(void)
{
	cpu_set_t set;
	return sched_getaffinity(0, sizeof set, &set) == 0 ? CPU_COUNT(&set) : CPU_SETSIZE;
}

static double at_least_zero(double x) { return x > 0 ? x : 0; }

static void load_compute(struct io_load *out, const struct uv_load_sample *from, struct uv_load_sample *to)
{
	const double ns = (double)(to->time_ns - from->time_ns);
	const double polling_ns = (double)(to->polling_ns - from->polling_ns);
	const bool was_saturated = out->loop_cores >= IO_LOAD_SATURATED_CORES;
	out->loop_cores = at_least_zero((double)(to->loop_ns - from->loop_ns) - polling_ns) / ns;
	out->thread_cores = (double)(to->threads_ns - from->threads_ns) / ns;
	out->process_cores = (double)(to->process_ns - from->process_ns) / ns;
	out->idle_cores = 0;
	if (out->loop_cores < IO_LOAD_SATURATED_CORES) return;
	to->machine_idle_s = machine_idle_s();
	if (!was_saturated) return;
	const double unused = out->allowed_cores - out->process_cores;
	const bool is_known = from->machine_idle_s > 0 && to->machine_idle_s > 0; /* a sandbox may hide the file */
	const double idle = is_known ? (to->machine_idle_s - from->machine_idle_s) * NS_PER_S / ns : unused;
	out->idle_cores = at_least_zero(idle < unused ? idle : unused);
}

static void load_window_end(struct uv_load_window *w, const struct uv_io *u)
{
	struct uv_load_sample sample = {
		.time_ns = uv_hrtime(),
		.loop_ns = cpu_time_ns(CLOCK_THREAD_CPUTIME_ID),
		.threads_ns = threads_cpu_time_ns(u->threads),
		.process_ns = cpu_time_ns(CLOCK_PROCESS_CPUTIME_ID),
		.polling_ns = u->load.polling_ns,
	};
	w->last.allowed_cores = allowed_cores();
	if (w->start.time_ns && sample.time_ns > w->start.time_ns) load_compute(&w->last, &w->start, &sample);
	w->start = sample;
}

static struct io_load load_with_totals(struct io_load load, const struct uv_io *u)
{
	load.cpu_ns = cpu_time_ns(CLOCK_THREAD_CPUTIME_ID);
	load.polling_ns = u->load.polling_ns;
	load.thread_count = u->threads ? u->threads->count : 0;
	load.stream_count = u->threads ? u->threads->stream_count : 0;
	return load;
}

void uv_load_end_window(struct uv_io *u)
{
	load_window_end(&u->load.periodic, u);
	u->load.window_end_ns = u->load.periodic.start.time_ns + WINDOW_NS;
}

struct io_load uv_load_read(struct io *io)
{
	struct uv_io *u = uv_io_of(io);
	if (uv_hrtime() >= u->load.window_end_ns) uv_load_end_window(u);
	return load_with_totals(u->load.periodic.last, u);
}

struct io_load uv_load_since_last(struct io *io)
{
	struct uv_io *u = uv_io_of(io);
	load_window_end(&u->load.since_last, u);
	return load_with_totals(u->load.since_last.last, u);
}

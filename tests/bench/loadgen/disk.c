/* SPDX-License-Identifier: Apache-2.0 */
/* The disk without a server: the least that synced publishing can cost. Messages are due at a fixed rate. All that are due
 * are written into one file that was filled before, and synced together.
 *
 * A second process wakes at each due time, as a publisher does. On a virtual machine that alone can use up the host's
 * allowance of processor time, and the host then stops the whole machine. */
#include "load.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { PAGE_BYTES = 4096, WRITE_BYTES_MAX = 4 << 20, FILE_BYTES = 64 << 20 };

static void write_and_sync(int fd, const char *bytes, size_t n, size_t at)
{
	if (pwrite(fd, bytes, n, (off_t)at) != (ssize_t)n || fdatasync(fd)) die("write and sync: %s", strerror(errno));
}

static void wait_until(uint64_t ns)
{
	const struct timespec t = { (time_t)(ns / 1000000000u), (long)(ns % 1000000000u) };
	while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &t, NULL) == EINTR) continue;
}

static pid_t waker_start(uint64_t start, uint64_t interval_ns, uint64_t total)
{
	pid_t pid = fork();
	if (pid < 0) die("fork: %s", strerror(errno));
	if (pid) return pid;
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	for (uint64_t i = 0; i < total; i++) wait_until(start + i * interval_ns);
	_exit(0);
}

void run_disk(const struct options *o)
{
	struct hist *syncs = calloc(1, sizeof *syncs), *due = calloc(1, sizeof *due);
	char *bytes = malloc(WRITE_BYTES_MAX);
	struct periods *sync_periods = calloc(1, sizeof *sync_periods), *due_periods = calloc(1, sizeof *due_periods);
	if (!syncs || !due || !bytes || !sync_periods || !due_periods) die("out of memory");
	int fd = open(o->file, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	if (fd < 0 || unlink(o->file)) die("%s: %s", o->file, strerror(errno));
	memset(bytes, 'a', WRITE_BYTES_MAX);
	/* Large writes would make large pages in the cache, which a small write dirties as a whole. */
	for (size_t at = 0; at < FILE_BYTES; at += PAGE_BYTES)
		if (pwrite(fd, bytes, PAGE_BYTES, (off_t)at) != PAGE_BYTES) die("%s: %s", o->file, strerror(errno));
	write_and_sync(fd, bytes, PAGE_BYTES, 0);
	prctl(PR_SET_TIMERSLACK, 1);

	const uint64_t start = now_ns(), interval_ns = (uint64_t)1000000000u * o->burst / o->rate;
	const uint64_t total = (uint64_t)(o->seconds * o->rate / o->burst), burst_bytes = (uint64_t)o->size * o->burst;
	if (burst_bytes > WRITE_BYTES_MAX) die("a burst may have %d bytes", WRITE_BYTES_MAX);
	const pid_t waker = waker_start(start, interval_ns, total);
	for (uint64_t done = 0, at = 0; done < total;) {
		wait_until(start + done * interval_ns);
		uint64_t begun = now_ns(), count = (begun - start) / interval_ns + 1 - done;
		if (count > WRITE_BYTES_MAX / burst_bytes) count = WRITE_BYTES_MAX / burst_bytes;
		size_t n = (count * burst_bytes + PAGE_BYTES - 1) / PAGE_BYTES * PAGE_BYTES;
		if (at + n > FILE_BYTES) at = 0;
		write_and_sync(fd, bytes, n, at);
		at += n;
		uint64_t ended = now_ns();
		hist_add(syncs, ended - begun);
		periods_add(sync_periods, ended, ended - begun);
		for (; count; count--, done++) {
			hist_add(due, ended - (start + done * interval_ns));
			periods_add(due_periods, ended, ended - (start + done * interval_ns));
		}
	}
	waitpid(waker, NULL, 0);
	putchar('{');
	periods_print(sync_periods, "sync_");
	periods_print(due_periods, "");
	printf("\"mode\":\"disk\",\"p50_us\":%.0f,\"p99_us\":%.0f,\"p999_us\":%.0f,\"max_us\":%.0f,"
	       "\"sync_p50_us\":%.0f,\"sync_p99_us\":%.0f,\"sync_p999_us\":%.0f,\"sync_max_us\":%.0f}\n",
		hist_us(due, 0.5), hist_us(due, 0.99), hist_us(due, 0.999), (double)due->max / 1000,
		hist_us(syncs, 0.5), hist_us(syncs, 0.99), hist_us(syncs, 0.999), (double)syncs->max / 1000);
	close(fd);
	free(bytes);
	free(syncs);
	free(due);
	free(sync_periods);
	free(due_periods);
}

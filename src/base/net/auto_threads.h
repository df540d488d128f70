/* SPDX-License-Identifier: Apache-2.0 */
/* auto_threads — the state of `io_threads: auto`, for auto_threads.c and its tests. */
#ifndef THEBES_NET_AUTO_THREADS_H
#define THEBES_NET_AUTO_THREADS_H

#include "thebes/net.h"

#define AUTO_THREADS_WINDOW_NS MILLIS(250)

enum {
	AUTO_THREADS_MAX = 8, /* one loop has no work for more */
	/* The cost of a conn is the bytes that it has read and written, and this much for each system call. */
	AUTO_THREADS_CALL_COST = 8 * 1024,
	AUTO_THREADS_COST_HIGH = 32 * 1024 * 1024, /* about 15 ms of the loop */
	AUTO_THREADS_COST_LOW = 256 * 1024,
	AUTO_THREADS_CALM_WINDOWS = 8, /* with little load, after which all conns return */
	AUTO_THREADS_IDLE_WINDOWS = 8, /* without a transfer, after which a single conn returns */
};

struct auto_threads {
	struct net *net;         /* borrowed */
	double cores_max;        /* the CPU quota; 0: none */
	struct mem_quota memory; /* the most that the threads may hold */
	struct io_timer timer;   /* ends the window; armed by a transfer, and while conns are on threads */
	struct list conns;       /* on threads, by link_by_auto_threads; the next to be checked first */
	size_t conn_count;
	unsigned thread_count; /* in use */
	uint32_t cost_min;     /* at which a conn moves; 0: none does */
	size_t moves_left;     /* in this window */
	unsigned calm_windows; /* in a row */
	unsigned window_count;
};

#endif

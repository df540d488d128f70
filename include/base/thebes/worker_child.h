/* SPDX-License-Identifier: Apache-2.0 */
/* worker_child — the inside of a worker process: its sandbox and its socket. Part of the module worker. All calls block;
 * this is not the server, so there is no struct io.
 *
 *   main ─> worker_child_main ─> the profile's function ─> worker_confine ─> worker_child_read, worker_child_write …
 *                                                       └> worker_exec ─> another program, which speaks the frames */
#ifndef THEBES_WORKER_CHILD_H
#define THEBES_WORKER_CHILD_H

#include <pthread.h>

#include "thebes/worker.h"

struct worker_child {
	pthread_mutex_t write_mutex;
};
/* Gets the arguments of worker_start, and returns the exit code. It enters its sandbox before it reads a frame or starts
 * a thread. */
typedef int worker_profile_fn(struct worker_child *c, int argc, char **argv);
/* A row of the table in main.c. */
struct worker_profile {
	const char *name;
	worker_profile_fn *run;
};
/* `argv` begins with the profile's name. Returns only if the process was not started by a server. */
int worker_child_main(const struct worker_profile *profiles, size_t count, int argc, char **argv);

/* Every sandbox may read the system's libraries and /usr/share. None may write a file, start a process, listen, use a
 * Unix socket, or signal or inspect another process. */
struct worker_sandbox {
	const char *const
		*readable;      /* further files and folders, ended by NULL; missing ones are skipped. May be NULL */
	uint64_t memory_bytes;  /* of writable memory, including the stacks of threads */
	uint64_t address_bytes; /* of all mappings; 0: no limit */
	unsigned files_max;     /* open descriptors */
	bool has_threads;
	bool has_network;       /* TCP and UDP to any address, name resolution, and the system's authorities */
	bool may_lack_landlock; /* on a kernel without it, every file of the server's user can then be read */
};
/* Enters the sandbox for good, and reports that the worker is ready. On a failure it ends with worker_child_unfit. */
void worker_confine(struct worker_child *c, const struct worker_sandbox *sandbox);
/* The same, but runs the program argv[0] in the sandbox. That program sends WORKER_FRAME_READY, and cannot run another. */
[[noreturn]] void worker_exec(struct worker_child *c, const struct worker_sandbox *sandbox, const char *const *argv);
/* Ends the process; the owner gets WORKER_UNFIT with this reason. */
[[noreturn]] void worker_child_unfit(struct worker_child *c, const char *format, ...) printf_like(2, 3);

/* Waits for a frame, and replaces `body`. Returns false when the server has closed the socket. From one thread at a
 * time. It reads no further than the frame, so IO_CHILD_SOCKET_FD can be polled. */
must_check bool worker_child_read(uint8_t *type, struct buf *body);
/* From any thread. Ends the process if the server has closed the socket. */
void worker_child_write(struct worker_child *c, uint8_t type, struct slice body);

#endif

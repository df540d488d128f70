/* SPDX-License-Identifier: Apache-2.0 */
/* worker — supervises child processes for code that must not run in the server: users' functions, and libraries of other
 * systems (docs/internals/workers.md). thebes/worker_child.h is the child's side.
 *
 *   STOPPED ──worker_start──> WAITING ──back-off──> STARTING ──the child is in its sandbox: on_ready──> RUNNING
 *      └──<──on_end, or worker_stop──┴──<──────────────┴──<───────────────────────────────────────────────┘
 *
 * Both sides exchange frames: a length (4 bytes), a type (1 byte) and the body. What a child sends is untrusted. Callbacks
 * never run inside a function of this header; they may stop, start or deinit their worker. Loop thread only. */
#ifndef THEBES_WORKER_H
#define THEBES_WORKER_H

#include "thebes/base/fair.h"
#include "thebes/diag.h"
#include "thebes/io.h"

enum {
	WORKER_HEAD_BYTES = 5,
	WORKER_ARGS_MAX = 12,
	WORKER_LINE_BYTES_MAX = 1024, /* a longer line of a log is cut */
	WORKER_LOG_LINES_MAX = 200,
};
enum worker_frame_type {
	WORKER_FRAME_READY = 1,  /* from the child: it is in its sandbox */
	WORKER_FRAME_UNFIT = 2,  /* from the child: it cannot run on this node, for the reason in the body */
	WORKER_FRAME_FIRST = 16, /* the types from here on belong to the profile */
};

/* ---- a log: the latest lines ---- */

struct worker_line {
	int64_t wall_ns;
	char text[]; /* without control characters */
};
/* A zeroed one is empty. */
struct worker_log {
	struct worker_line **lines; /* owned: a ring; NULL until there is a line */
	uint64_t added_count;
};
void worker_log_add(struct worker_log *log, int64_t wall_ns, struct slice text); /* one line for each of the text */
/* Returns the lines from the oldest (0) on; NULL after the last one. */
const struct worker_line *worker_log_at(const struct worker_log *log, size_t index);
void worker_log_deinit(struct worker_log *log);

/* ---- all workers of a node ---- */

struct workers_memory {
	/* Returns the resident memory of a process, without the pages of files. Pid 0 is the server. Called on any
	 * thread. NULL: no limit applies. */
	uint64_t (*measure)(void *arg, int pid);
	void *measure_arg;
	uint64_t node_bytes;    /* what the server and its workers may use together; 0: unknown */
	uint64_t allowed_bytes; /* the workers' part of it, unless the server has taken more than its own */
	/* private */
	uint64_t room_bytes; /* the workers' part at the last measurement */
	struct io_timer timer;
};
struct workers {
	struct io *io;                /* borrowed */
	struct diag *diag;            /* borrowed */
	const int64_t *count_max;     /* borrowed: the setting, which a reload may change */
	uint64_t count;               /* of processes */
	struct fair_pool shares;      /* read only: the processes of each account */
	struct workers_memory memory; /* the node sets the first fields */
	struct list processes;        /* private; includes those whose streams are closing */
	uint64_t last_number;         /* private */
};
void workers_init(struct workers *all, struct io *io, struct diag *diag, const int64_t *count_max);
bool workers_are_closed(const struct workers *all); /* also for a zeroed one */
void workers_deinit(struct workers *all);           /* all workers must be stopped; also for a zeroed one */
static inline bool workers_are_full(const struct workers *all) { return all->count >= (uint64_t)*all->count_max; }
/* Returns true if a new worker of `account` may replace an idle one of `holder`. */
bool workers_may_replace_idle(const struct workers *all, struct slice holder, struct slice account);
uint64_t workers_resident_bytes(const struct workers *all);        /* of all, as last measured */
bool workers_have_room(const struct workers *all, uint64_t bytes); /* for so much more memory */
bool worker_has_landlock(void); /* of this kernel; without it a sandbox cannot hide files */

/* ---- one worker ---- */

enum worker_end {
	WORKER_UNFIT,     /* it did not start: too many workers, no sandbox, a missing program or library */
	WORKER_CRASHED,   /* it ended by itself, or sent a frame that is not allowed */
	WORKER_KILLED,    /* by SIGKILL from outside: an operator, or the kernel when memory is short */
	WORKER_TIMED_OUT, /* it was killed at its deadline */
	WORKER_DISPLACED, /* it was killed to make room for another worker */
	WORKER_TOO_LARGE, /* it was killed because it took most of the memory; with runs_alone, after all others have yielded */
};
struct worker;
struct worker_ops {
	void (*on_ready)(struct worker *w);
	void (*on_frame)(struct worker *w, uint8_t type, struct slice body); /* the body is borrowed for the call */
	/* The process is gone, and the worker is stopped. `why` is a sentence for users, borrowed for the call. */
	void (*on_end)(struct worker *w, enum worker_end how, const char *why);
	void (*on_drain)(struct worker *w); /* worker_unsent_bytes has become 0; may be NULL */
	/* A line of the child's standard output or error, without its newline. NULL: such lines are dropped. */
	void (*on_line)(struct worker *w, struct slice line);
};
enum worker_phase { WORKER_STOPPED, WORKER_WAITING, WORKER_STARTING, WORKER_RUNNING };

/* The caller's memory, zeroed except for the first fields. */
struct worker {
	const struct worker_ops *ops;
	struct workers *all;    /* borrowed */
	struct slice account;   /* borrowed: whose share it takes */
	size_t frame_bytes_max; /* of a body from the child */
	bool is_idle;           /* its owner loses no work if it is displaced */
	bool may_yield;         /* its work is cheap to repeat, so it is displaced for one that runs alone */
	bool runs_alone;        /* when memory is short, the account's workers that may yield are ended first */
	/* read only */
	enum worker_phase phase;
	int pid;                 /* 0 without a process */
	uint64_t resident_bytes; /* as last measured */
	/* private */
	struct worker_process *process; /* owned */
	struct buf args;                /* each followed by a NUL */
	struct io_timer timer;          /* the back-off, then the deadline */
	uint64_t deadline_ns;
	uint64_t number;   /* rises with the time of its first start */
	unsigned failures; /* since the last progress */
};
/* Starts a process of a stopped worker: `thebes worker PROFILE ARG...`. Every user of the machine can
 * read the arguments, so secrets go into frames. Each end since worker_note_progress, except the first, doubles a delay
 * before the start: from 50 ms to 5 s. If all workers are in use, it displaces an idle one, or the newest one of an
 * account that has at least two more. on_ready or on_end follows. */
void worker_start(struct worker *w, const char *profile, const char *const *args, size_t count);
/* Kills the process, if there is one. No callback follows. The worker can then be started again, or freed. */
void worker_stop(struct worker *w);
static inline void worker_note_progress(struct worker *w) { w->failures = 0; }

/* Copies a frame for a running worker. Its owner bounds the unsent bytes. */
void worker_send(struct worker *w, uint8_t type, struct slice body);
size_t worker_unsent_bytes(const struct worker *w);
/* Stops or resumes on_frame of a running worker, so that the child waits when its socket is full. */
void worker_hold(struct worker *w, bool is_held);
/* Kills a running worker unless this is called again within `ns`. 0: no deadline. Returns the time that was left. */
uint64_t worker_set_deadline(struct worker *w, uint64_t ns);

#endif

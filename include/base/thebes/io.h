/* SPDX-License-Identifier: Apache-2.0 */
/* io — the only access to clock, timers, randomness, network, files and workers.
 *
 *   src/base/io (libuv)         ──┐                          ┌── every module above
 *                            ├── struct io_ops ── io.h ─┤
 *   tests/sim (simulator)  ──┘                          └── node
 *
 * One struct io per node. Two kinds of thread use it:
 *   loop thread   everything except the file calls. Callbacks run one at a time, never inside a call of io.
 *   workers       run io_job.run, which may make the blocking file calls. A job uses only its own memory and the
 *                 files that were passed to it, and returns its result through io_job.done on the loop.
 * File calls are also allowed before the loop runs, during the start, and nowhere else. In the simulator a job is a
 * fiber: during every file call virtual time passes, other events happen, and the power may fail.
 *
 * Completions fire exactly once. Memory that is passed in belongs to the caller; "borrowed" states how long it must
 * stay valid. */
#ifndef THEBES_IO_H
#define THEBES_IO_H

#include "thebes/base.h"

struct io;
struct io_stream;
struct io_listener;
struct io_file;

/* ---- clock and randomness (loop thread; the clocks also from workers) ---- */

uint64_t io_now_ns(struct io *io);         /* monotonic; on the loop read once a turn */
uint64_t io_now_precise_ns(struct io *io); /* monotonic, read at each call: for measurements */
/* Returns the time at which this turn began. Unlike io_now_ns, it stays the same when timers fire. Loop thread only. */
uint64_t io_turn_start_ns(struct io *io);
int64_t io_wall_ns(struct io *io);                /* since 1970; may jump in either direction */
void io_random(struct io *io, void *p, size_t n); /* unpredictable in production, seeded in the simulator */
uint64_t io_random_u64(struct io *io);

/* ---- timers, and the end of a turn ---- */

struct io_timer {
	struct heap_node link_by_deadline;
	void (*fire)(struct io_timer *t); /* not armed when called; may be armed again inside */
};
/* Arms or re-arms the timer: it fires once, at least `delay_ns` from now. The timer is the caller's memory, zeroed
 * before first use. */
void io_timer_start(struct io *io, struct io_timer *t, uint64_t delay_ns);
/* Does the same for a delay below a millisecond, to which other timers are rounded up. It costs system calls, and only the
 * timer that was started last is precise. */
void io_timer_start_precise(struct io *io, struct io_timer *t, uint64_t delay_ns);
void io_timer_stop(struct io *io, struct io_timer *t); /* does nothing if not armed */
static inline bool io_timer_is_armed(const struct io_timer *t) { return heap_is_linked(&t->link_by_deadline); }

/* Runs `run` once, after the current event and before the end of the turn. Does nothing for a linked task. A task
 * that defers itself prolongs the turn; to let other events run first, use a timer of 0. */
struct io_task {
	struct list link;
	void (*run)(struct io_task *t);
};
void io_defer(struct io *io, struct io_task *t);

/* Runs at the end of every turn with events, in the order of registration and after all deferred tasks, so that work
 * for many events can be combined. Operations that it starts belong to the next turn. If it defers tasks, they and
 * then the hooks run again before the loop sleeps. */
struct io_turn_hook {
	struct list link;
	void (*turn_end)(struct io_turn_hook *h);
};
void io_turn_hook_add(struct io *io, struct io_turn_hook *h);
void io_turn_hook_remove(struct io *io, struct io_turn_hook *h);

/* ---- streams ---- */

struct io_stream_ops {
	/* Only for io_connect: connected (OK) or failed. After a failure only io_stream_close is allowed. */
	void (*on_connect)(void *owner, enum err e);
	/* Returns the buffer for the next read, with its size in *n, at least 1; on entry *n is the preferred size.
	 * NULL selects io's shared scratch buffer (borrowed during on_read only). The function itself may be NULL. */
	uint8_t *(*on_alloc)(void *owner, size_t *n);
	/* Gets n > 0 bytes at p, in the buffer of on_alloc or the scratch buffer. */
	void (*on_read)(void *owner, const uint8_t *p, size_t n);
	/* The peer closed the connection (ERR_EOF) or the stream broke. Called at most once, and reading has
	 * stopped. The owner must close. After ERR_EOF it may still write first, because the peer may have finished
	 * sending only. If that fails, a pending write ends with on_drain, and the next one returns IO_BROKEN. */
	void (*on_end)(void *owner, enum err why);
	/* The kernel has accepted the pending write; the owner may reuse its memory. */
	void (*on_drain)(void *owner);
	/* The stream has left its I/O thread (io_stream_recall). May be NULL. */
	void (*on_return)(void *owner);
	/* Last callback. io frees the stream when it returns, and the owner may be freed. */
	void (*on_close)(void *owner);
};

/* Sets the owner of an accepted or connecting stream. Without an owner the stream does not read. */
void io_stream_own(struct io_stream *s, const struct io_stream_ops *ops, void *owner);
void io_stream_read_start(struct io_stream *s); /* idempotent */
void io_stream_read_stop(struct io_stream *s);  /* idempotent; no on_read after it */

enum io_write {
	IO_WRITTEN, /* the kernel accepted everything */
	IO_PENDING, /* the bytes stay borrowed until on_drain (or on_close) */
	IO_BROKEN,  /* the stream is broken, nothing is borrowed, on_end follows (on_close if it is being closed) */
};
enum { IO_WRITE_SLICES_MAX = 64 };
/* Writes up to IO_WRITE_SLICES_MAX slices. Not allowed while a write is pending. The slice array itself is copied. */
must_check enum io_write io_stream_write(struct io_stream *s, const struct slice *v, unsigned count);
/* Returns the bytes of the pending write that the kernel has not accepted. */
size_t io_stream_pending_bytes(const struct io_stream *s);
/* Returns the bytes that the kernel has accepted and the peer has not acknowledged; 0 if that is not known. Costs a
 * system call. */
size_t io_stream_unacked_bytes(const struct io_stream *s);
/* Lowers the output that the kernel accepts before it can send it, and that later output therefore waits for. Above
 * the usual limit it restores that. Costs a system call. */
void io_stream_limit_unsent(struct io_stream *s, size_t bytes);
/* Closes the sending side: the peer reads EOF after everything that was written. Reading continues. Not allowed while
 * a write is pending. */
void io_stream_close_write(struct io_stream *s);
/* Makes TCP acknowledge the received bytes now. Linux waits 40 ms for a reply that could carry the acknowledgement, and a
 * peer with Nagle's algorithm holds back the rest of its message for that long. */
void io_stream_acknowledge(struct io_stream *s);
/* From now on a failed write does not end the stream: on_end comes only after the input that the kernel has received. A
 * pending write that fails ends with on_drain. */
void io_stream_read_to_end(struct io_stream *s);
/* Returns true if the peer's FIN or reset has arrived, even behind unread input. Costs a system call. */
bool io_stream_has_hung_up(const struct io_stream *s);
/* Makes the kernel probe the peer after each such interval without traffic (TCP keep-alive), for the next function. */
void io_stream_keep_alive(struct io_stream *s, uint64_t interval_ns);
/* Returns true if the peer's host has left probes or retransmissions unanswered, and has been silent for this long. A
 * program that only does not read is reachable. Costs a system call. */
bool io_stream_is_unreachable(const struct io_stream *s, uint64_t silent_ns);
/* Closes the stream and drops a pending write. Only on_close follows. Idempotent. */
void io_stream_close(struct io_stream *s);

struct io_addr {
	char host[64]; /* numeric */
	uint16_t port;
};
void io_stream_peer(const struct io_stream *s, struct io_addr *out);
void io_stream_local(const struct io_stream *s, struct io_addr *out);

/* Creates a stream for `owner`; on_connect follows. `host` is numeric ("127.0.0.1", "::1"). ERR_INVALID for a bad
 * address, ERR_FILES. */
must_check enum err io_connect(struct io *io, const char *host, uint16_t port, const struct io_stream_ops *ops,
	void *owner, struct io_stream **out);

struct io_listener_ops {
	/* Gets a new connection without an owner: set one or close it before returning. */
	void (*on_accept)(void *owner, struct io_stream *s);
	/* accept() failed (ERR_FILES, …). The listener continues after a short pause. */
	void (*on_accept_error)(void *owner, enum err e);
	void (*on_close)(void *owner);
};
/* Listens on a numeric host ("0.0.0.0", "::") and port (0 = any). ERR_ADDR_IN_USE, ERR_ADDR, ERR_ACCESS,
 * ERR_INVALID. */
must_check enum err io_listen(struct io *io, const char *host, uint16_t port, int backlog,
	const struct io_listener_ops *ops, void *owner, struct io_listener **out);
void io_listener_addr(const struct io_listener *l, struct io_addr *out); /* the port that was bound */
void io_listener_close(struct io_listener *l);

/* ---- child processes ---- */

enum { IO_CHILD_SOCKET_FD = 3 };
struct io_child;
struct io_exit {
	int code, signal; /* signal: the one that ended the process, or 0 */
};
typedef void io_exit_fn(void *owner, struct io_exit how);
/* The caller owns all three. The streams have no owner yet. */
struct io_spawned {
	struct io_child *child;
	struct io_stream *socket; /* its other end is IO_CHILD_SOCKET_FD of the child */
	struct io_stream *output; /* the child's standard output and error; NULL in the simulator */
	int pid;
};
/* Starts the running program again, with `argv` (ended by NULL), an empty environment and none of its descriptors.
 * `on_exit` is called once, unless the child is closed first. ERR_FILES, ERR_NO_MEMORY, ERR_BUSY: too many processes. */
must_check enum err io_spawn(
	struct io *io, const char *const *argv, io_exit_fn *on_exit, void *owner, struct io_spawned *out);
/* Kills the process if it still runs, and frees the handle. No callback follows. */
void io_child_close(struct io_child *c);

struct io_memory_limit {
	uint64_t bytes; /* for this process and its children together */
	/* Returns the memory of a process; pid 0 is this one. Called on any thread, and never replaced. */
	uint64_t (*measure)(void *arg, int pid);
	void *arg;
};
/* From now on, all children are suspended whenever the limit is exceeded, even while the loop is busy. Their owner must
 * notice the excess by itself, and close some. */
void io_children_limit(struct io *io, const struct io_memory_limit *limit);
/* Returns a time in which this process and its children cannot take `free_bytes`: from 2 ms to a second. */
uint64_t io_memory_check_ns(uint64_t free_bytes, uint64_t child_count);

/* ---- workers ---- */

enum io_pool {
	IO_POOL_JOURNAL,    /* one thread, first in first out: the journal's writes and syncs, nothing else */
	IO_POOL_CHECKPOINT, /* one thread, first in first out: checkpoints and the state store */
	IO_POOL_DISK,       /* two threads: cold reads, opens, unlinks, preallocation */
	IO_POOL_CPU,        /* two threads: bcrypt, and other slow work without our disk */
	IO_POOL_NAMES,      /* up to 32 threads: name resolution, which waits for seconds if a name server is silent */
	IO_POOL_PACK,       /* two threads: packing of batches, for which publishers wait */
	IO_POOL_COUNT
};
struct io_job {
	struct list link;
	void (*run)(struct io_job *j);  /* on a worker */
	void (*done)(struct io_job *j); /* on the loop, after run; never from inside io_job_submit */
	struct io *io;                  /* set by io_job_submit */
};
/* Submits a job, which is the caller's memory until `done`. Loop thread only. */
void io_job_submit(struct io *io, enum io_pool pool, struct io_job *j);

/* ---- files: blocking; in io_job.run or before the loop runs ---- */

enum io_open {
	IO_OPEN_READ = 1,
	IO_OPEN_WRITE = 2,
	IO_OPEN_CREATE = 4,    /* mode 0600; the directory entry is durable only after io_dir_sync */
	IO_OPEN_EXCLUSIVE = 8, /* with CREATE: ERR_EXISTS if the file exists */
	IO_OPEN_TRUNCATE = 16,
	IO_OPEN_LOCK = 32, /* an exclusive lock while the file is open; ERR_LOCKED */
	/* Writes always append, and `at` is ignored: for a log file that several processes share. The simulator
	 * writes at `at`. */
	IO_OPEN_APPEND = 64,
	IO_OPEN_SHARED = 128, /* with CREATE: mode 0640, for files that users and tools read: logs, pid files */
};
/* Paths are absolute or relative to the process's directory. ERR_NOT_FOUND, ERR_EXISTS, ERR_ACCESS, ERR_FILES,
 * ERR_IO. */
must_check enum err io_file_open(struct io *io, const char *path, unsigned flags, struct io_file **out);
void io_file_close(struct io_file *f); /* NULL allowed; does not sync */
/* Writes everything or fails; after a failure any part may have been written. ERR_NO_SPACE, ERR_IO. */
must_check enum err io_file_write(struct io_file *f, uint64_t at, const struct slice *v, unsigned count);
/* Reads up to n bytes; *got < n only at the end of the file. */
must_check enum err io_file_read(struct io_file *f, uint64_t at, void *p, size_t n, size_t *got);
/* fdatasync: data and length are durable when it returns OK. After a failure, unsynced data must be considered lost
 * (S17). */
must_check enum err io_file_sync(struct io_file *f);
must_check enum err io_file_size(struct io_file *f, uint64_t *bytes);
/* Returns the offset behind which nothing was ever written: zeroes without allocated sectors. The end of the file if
 * the file system does not support this. Call before the first read, because read pages may count as written. */
must_check enum err io_file_data_end(struct io_file *f, uint64_t *bytes);
must_check enum err io_file_truncate(struct io_file *f, uint64_t bytes);
/* Allocates and zeroes [at, at + n), growing the file. ERR_NO_SPACE. */
must_check enum err io_file_allocate(struct io_file *f, uint64_t at, uint64_t n);
/* Drops the file from the page cache, so that later reads come from the device (S5). Call after io_file_sync. */
must_check enum err io_file_drop_cache(struct io_file *f);

must_check enum err io_path_unlink(struct io *io, const char *path);
must_check enum err io_path_rename(struct io *io, const char *from, const char *to);
must_check enum err io_dir_make(struct io *io, const char *path);   /* 0700; ERR_EXISTS if it exists */
must_check enum err io_dir_remove(struct io *io, const char *path); /* must be empty */
/* Makes creations, renames and unlinks in the directory durable. */
must_check enum err io_dir_sync(struct io *io, const char *path);
/* Makes everything durable that was written, created, renamed and unlinked below the directory so far, possibly on
 * the whole file system. Cheaper than many single syncs; a failure has the same consequences as for any of them.
 * ERR_INVALID unless io_tree_watch has succeeded since the last call. */
must_check enum err io_tree_sync(struct io *io, const char *path);
/* Call before the writes for the next io_tree_sync, which then reports their failures. If the result is not OK, that call
 * cannot be trusted on this kernel or file system, and each file must be synced. From one thread at a time. */
must_check enum err io_tree_watch(struct io *io, const char *path);
/* Calls `each` for every entry except . and .., sorted by name. */
typedef void io_dir_each_fn(void *arg, const char *name, bool is_dir);
must_check enum err io_dir_list(struct io *io, const char *path, io_dir_each_fn *each, void *arg);
/* Returns the free and total bytes of the file system that contains path. */
must_check enum err io_space(struct io *io, const char *path, uint64_t *free_bytes, uint64_t *total_bytes);

#endif

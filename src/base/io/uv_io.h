/* SPDX-License-Identifier: Apache-2.0 */
/* uv_io — private to src/base/io: struct io on libuv, and declarations shared by its files.
 *
 *   uv_loop.c  the loop, turns, timers, randomness, signals    uv_net.c   streams and listeners
 *   uv_work.c  pools of worker threads                          uv_disk.c  files: blocking calls, no loop
 *   uv_child.c child processes                                  uv_load.c  the load of the loop
 *   uv_child_memory.c  their memory limit                       uv_threads.h  I/O threads
 *   uv_buffers.c  the kernel's memory for streams */
#ifndef THEBES_SRC_IO_UV_IO_H
#define THEBES_SRC_IO_UV_IO_H

#include <pthread.h>
#include <uv.h>

#include "thebes/io_impl.h"
#include "uv_buffers.h"
#include "uv_spin.h"

enum {
	UV_IO_SCRATCH_BYTES = 256 * 1024, /* one read of any stream without its own buffer */
	UV_IO_RANDOM_BYTES = 256,         /* random bytes fetched from the kernel at once, for small requests */
	UV_IO_POOL_THREADS_MAX = 32,
	/* Multiples of the loop's window for polling: the journal's worker waits for a reply and the next request, and
	 * the loop for a sync. */
	UV_IO_WORKER_WINDOWS = 4,
	UV_IO_SYNC_WINDOWS = 10,
};

/* A pool of workers. The fields above the line belong to the loop thread, those below are guarded by the mutex. */
struct uv_pool {
	struct uv_io *u;
	unsigned thread_count, thread_max;
	pthread_t threads[UV_IO_POOL_THREADS_MAX];
	/* ---- */
	pthread_mutex_t mutex;
	pthread_cond_t has_work;
	struct list queue;           /* of io_job.link */
	_Atomic(size_t) queue_count; /* a worker that polls reads it without the mutex */
	size_t idle_count;
	bool is_stopping;
};

/* Polling around the jobs of the journal. A publisher that waits for each reply makes loop and worker wake each other
 * for every message, which takes as long as the sync of a fast disk. So both poll while jobs are short and follow each
 * other closely. They yield meanwhile, because the publisher may need the processor. */
struct uv_journal_poll {
	struct uv_spin spin; /* of the loop thread: a hit is a short job that was submitted soon after the last one */
	const struct io_job *job; /* borrowed: submitted and not done; NULL: none */
	uint64_t submitted_ns, done_ns;
	uint64_t idle_ns;            /* from the end of the previous job to the submission */
	_Atomic(uint64_t) worker_ns; /* how long the worker polls for its next job */
};

struct uv_load_sample {
	uint64_t time_ns, loop_ns, threads_ns, process_ns, polling_ns;
	double machine_idle_s; /* 0: not read */
};
struct uv_load_window {
	struct uv_load_sample start; /* of the current window; zeroed before the first */
	struct io_load last;         /* of the previous window */
};
struct uv_load {
	uint64_t polling_ns; /* spent in polls that found no event */
	struct uv_load_window periodic, since_last;
	uint64_t window_end_ns; /* of `periodic` */
};

struct uv_child {
	struct io_child base;
	struct list link; /* on uv_children.list until it is reaped and closed */
	uv_signal_t signal;
	pid_t pid; /* 0: reaped */
	bool is_closed;
	bool is_suspended; /* belongs to uv_children.thread */
};
/* The loop changes the fields below the line, and the pid of a listed child, only under the mutex. */
struct uv_children {
	pthread_t thread; /* enforces the limit */
	bool has_thread;
	pthread_mutex_t mutex;
	pthread_cond_t changed;
	/* ---- */
	struct list list; /* of uv_child.link */
	struct io_memory_limit limit;
	bool is_stopping;
};

struct uv_io {
	struct io io;
	uv_loop_t loop;
	uv_prepare_t prepare; /* ends each turn before the loop blocks */
	uv_timer_t timer;     /* armed at the heap's first deadline */
	uv_poll_t alarm;      /* of alarm_fd */
	int alarm_fd;         /* owned: a timerfd, for deadlines between two milliseconds */
	uv_async_t async;     /* a worker has finished a job */
	uint64_t now_ns;      /* valid within a turn */
	uint64_t armed_ns;    /* deadline of `timer`, 0 if not armed */
	uint64_t poll_ns;     /* when the loop began to poll; only set while `spin` has a window */
	struct uv_spin spin;
	_Atomic(pthread_t) loop_thread;
	size_t stream_count, listener_count;
	int tree_fd;         /* owned, or -1: opened before the writes whose errors syncfs reports */
	uint8_t *scratch;    /* owned, allocated at the first read */
	struct list signals; /* of uv_signal_handler.link */
	struct uv_children children;
	uint8_t random_bytes[UV_IO_RANDOM_BYTES];
	size_t random_left;
	bool is_stopped;   /* io_uv_stop: io_uv_run returns */
	bool is_iterating; /* inside uv_run */

	struct uv_load load;
	struct uv_buffers buffers;
	struct uv_threads *threads; /* owned; NULL: none */

	struct uv_pool pools[IO_POOL_COUNT];
	struct uv_journal_poll journal_poll;
	size_t job_count;             /* submitted and not done */
	struct io_timer thread_retry; /* retries after a pool could not start its first thread */
	pthread_mutex_t done_mutex;
	struct list done;       /* of io_job.link; guarded by done_mutex, like io_pause.waiter */
	pthread_cond_t resumed; /* a paused job may continue */
};

static inline struct uv_io *uv_io_of(struct io *io) { return CONTAINER_OF(io, struct uv_io, io); }

/* Called first by every callback of libuv: the first event starts a turn and reads its time. */
void uv_io_enter(struct uv_io *u);
/* Calls uv_run; its only caller. */
void uv_loop_iterate(struct uv_io *u, uv_run_mode mode);

/* Converts errno, or libuv's code (negative), to enum err. */
enum err uv_err(int code);

void uv_load_end_window(struct uv_io *u);
struct io_load uv_load_read(struct io *io);
struct io_load uv_load_since_last(struct io *io);

enum err uv_threads_use(struct io *io, unsigned count);
/* Wakes the threads that have got mail in this turn. */
void uv_threads_turn_end(struct uv_threads *all);
/* Returns true while a thread has still to release a closed stream. Accepts NULL. */
bool uv_threads_are_closing(const struct uv_threads *all);
/* Joins the threads; all streams must be closed. */
void uv_threads_stop(struct uv_io *u);
bool uv_offload_begin(struct io_stream *s, const struct io_filter_ops *ops, void *filter);
void uv_offload_recall(struct io_stream *s);
bool uv_offload_await_write(struct io_stream *s, enum io_await how);
void uv_offload_filter(struct io_stream *s, const struct io_filter_ops *ops, void *filter);
enum io_write uv_offload_end_filter(struct io_stream *s);

/* Starts a thread with a small stack that receives no signals of other processes. Returns 0 or an errno. */
int uv_work_start_thread(pthread_t *id, void *(*run)(void *arg), void *arg);
void uv_work_init(struct uv_io *u);
/* Joins the threads; no job may be running. */
void uv_work_deinit(struct uv_io *u);
/* Returns the time until which the loop should poll for the end of the journal's job, or 0. */
uint64_t uv_work_poll_deadline(const struct uv_io *u);
void uv_work_done(uv_async_t *async);
void uv_work_pause(struct io *io, struct io_pause *p);
void uv_work_resume(struct io *io, struct io_pause *p);
void uv_work_submit(struct io *io, enum io_pool pool, struct io_job *j);

enum err uv_net_connect(struct io *io, const char *host, uint16_t port, const struct io_stream_ops *ops, void *owner,
	struct io_stream **out);
void uv_net_read(struct io_stream *s, bool on);
enum io_write uv_net_write(struct io_stream *s, const struct slice *v, unsigned count);
size_t uv_net_pending_bytes(const struct io_stream *s);
void uv_net_close_write(struct io_stream *s);
void uv_net_acknowledge(struct io_stream *s);
size_t uv_net_unacked_bytes(const struct io_stream *s);
void uv_net_limit_unsent(struct io_stream *s, size_t bytes);
void uv_net_keep_alive(struct io_stream *s, uint64_t interval_ns);
bool uv_net_is_unreachable(const struct io_stream *s, uint64_t silent_ns);
bool uv_net_has_hung_up(const struct io_stream *s);
void uv_net_close(struct io_stream *s);
void uv_net_addr(const struct io_stream *s, bool is_peer, struct io_addr *out);
enum err uv_net_listen(struct io *io, const char *host, uint16_t port, int backlog, const struct io_listener_ops *ops,
	void *owner, struct io_listener **out);
void uv_net_listener_addr(const struct io_listener *l, struct io_addr *out);
void uv_net_listener_close(struct io_listener *l);
/* Makes a stream without an owner of a connected socket. Closes the socket and returns NULL if that fails. */
struct io_stream *uv_net_adopt(struct uv_io *u, int fd);
/* Returns the memory used for one stream, for the test that idle connections are small. */
size_t uv_net_stream_bytes(void);

enum err uv_child_spawn(struct io *io, const char *const *argv, struct io_spawned *out);
void uv_child_close(struct io_child *c);
/* Waits for the children that were killed; all must be closed. */
void uv_children_deinit(struct uv_io *u);
void uv_children_init(struct uv_children *all);
void uv_children_limit(struct io *io, const struct io_memory_limit *limit);
void uv_children_lock(struct uv_children *all);
void uv_children_unlock(struct uv_children *all); /* and makes the thread check again */
void uv_children_stop_thread(struct uv_children *all);

enum err uv_disk_open(struct io *io, const char *path, unsigned flags, struct io_file **out);
void uv_disk_close(struct io_file *f);
enum err uv_disk_write(struct io_file *f, uint64_t at, const struct slice *v, unsigned count);
enum err uv_disk_read(struct io_file *f, uint64_t at, void *p, size_t n, size_t *got);
enum err uv_disk_sync(struct io_file *f);
bool uv_disk_is_last_reference(struct io_file *f);
enum err uv_disk_size(struct io_file *f, uint64_t *bytes);
enum err uv_disk_data_end(struct io_file *f, uint64_t *bytes);
enum err uv_disk_truncate(struct io_file *f, uint64_t bytes);
enum err uv_disk_allocate(struct io_file *f, uint64_t at, uint64_t n);
enum err uv_disk_drop_cache(struct io_file *f);
enum err uv_disk_unlink(struct io *io, const char *path);
enum err uv_disk_rename(struct io *io, const char *from, const char *to);
enum err uv_disk_dir_make(struct io *io, const char *path);
enum err uv_disk_dir_remove(struct io *io, const char *path);
enum err uv_disk_dir_sync(struct io *io, const char *path);
enum err uv_disk_tree_sync(struct io *io, const char *path);
enum err uv_disk_tree_watch(struct io *io, const char *path);
/* Returns true if syncfs of this Linux release ("5.10.0-28-amd64") reports failed writes. */
bool uv_disk_syncfs_reports_errors(const char *release);
/* Returns true if syncfs is known to do all that the syncs of single files do, on the file system with this f_type. */
bool uv_disk_syncfs_is_complete(uint32_t magic);
enum err uv_disk_file_inode(struct io_file *f, struct io_inode *out);
enum err uv_disk_path_inode(struct io *io, const char *path, struct io_inode *out);
enum io_file_system uv_disk_file_system(struct io *io, const char *path);
enum err uv_access_check(struct io *io, const char *path, enum io_access_need need);
enum err uv_access_ownership(struct io *io, const char *path, struct io_ownership *out);
enum err uv_disk_dir_list(struct io *io, const char *path, io_dir_each_fn *each, void *arg);
enum err uv_disk_space(struct io *io, const char *path, uint64_t *free_bytes, uint64_t *total_bytes);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* io_impl — shared by both implementations of struct io: its layout, its table of functions, and the common code for
 * timers, deferred tasks and turn hooks (src/base/io/io.c). Included only by src/base/io, cipher and tests.
 *
 *   a turn:  events ─> io_timers_fire ─> io_turn_end: tasks, hooks; again while hooks defer tasks */
#ifndef THEBES_IO_IMPL_H
#define THEBES_IO_IMPL_H

#include "thebes/io_access.h"
#include "thebes/io_background.h"
#include "thebes/io_file_system.h"
#include "thebes/io_inode.h"
#include "thebes/io_layer.h"
#include "thebes/io_sockets.h"
#include "thebes/io_threads.h"

/* One function for each operation that differs; io.h has the contracts. */
struct io_ops {
	uint64_t (*now_ns)(struct io *io);
	uint64_t (*now_precise_ns)(struct io *io);
	int64_t (*wall_ns)(struct io *io);
	void (*random)(struct io *io, void *p, size_t n);
	/* Called outside a turn when a timer became the first one or a task was deferred: a turn must run. NULL if
	 * turns check that themselves. */
	void (*wake)(struct io *io);
	/* Fires the timers at exactly this time, in place of the time of the last call. NULL if all timers are exact. */
	void (*wake_at)(struct io *io, uint64_t deadline_ns);

	enum err (*connect)(struct io *io, const char *host, uint16_t port, const struct io_stream_ops *ops,
		void *owner, struct io_stream **out);
	void (*stream_read)(struct io_stream *s, bool on);
	enum io_write (*stream_write)(struct io_stream *s, const struct slice *v, unsigned count);
	size_t (*stream_pending_bytes)(const struct io_stream *s);
	size_t (*stream_unacked_bytes)(const struct io_stream *s);      /* NULL: not known */
	void (*stream_limit_unsent)(struct io_stream *s, size_t bytes); /* may be NULL */
	void (*stream_close_write)(struct io_stream *s);
	void (*stream_acknowledge)(struct io_stream *s);                              /* may be NULL */
	bool (*stream_has_hung_up)(const struct io_stream *s);                        /* NULL: not known */
	void (*stream_keep_alive)(struct io_stream *s, uint64_t interval_ns);         /* NULL: not needed */
	bool (*stream_is_unreachable)(const struct io_stream *s, uint64_t silent_ns); /* NULL: not known */
	void (*stream_close)(struct io_stream *s);
	void (*stream_addr)(const struct io_stream *s, bool is_peer, struct io_addr *out);
	uint64_t (*sockets_limit)(struct io *io, struct io_socket_limits limits); /* may be NULL */
	/* NULL without threads. */
	enum err (*threads_use)(struct io *io, unsigned count);
	bool (*stream_offload)(struct io_stream *s, const struct io_filter_ops *ops, void *filter);
	void (*stream_recall)(struct io_stream *s);
	bool (*stream_await_write)(struct io_stream *s, enum io_await how);
	void (*stream_filter)(struct io_stream *s, const struct io_filter_ops *ops, void *filter);
	enum io_write (*stream_end_filter)(struct io_stream *s);
	struct io_load (*load)(struct io *io);
	struct io_load (*load_since_last)(struct io *io);

	enum err (*listen)(struct io *io, const char *host, uint16_t port, int backlog,
		const struct io_listener_ops *ops, void *owner, struct io_listener **out);
	void (*listener_addr)(const struct io_listener *l, struct io_addr *out);
	void (*listener_close)(struct io_listener *l);

	enum err (*spawn)(struct io *io, const char *const *argv, struct io_spawned *out);
	void (*child_close)(struct io_child *c);
	/* NULL: children take no memory while the loop is busy. */
	void (*children_limit)(struct io *io, const struct io_memory_limit *limit);

	void (*job_submit)(struct io *io, enum io_pool pool, struct io_job *j);
	/* NULL: jobs never pause. */
	void (*job_pause)(struct io *io, struct io_pause *p);
	void (*job_resume)(struct io *io, struct io_pause *p);

	enum err (*file_open)(struct io *io, const char *path, unsigned flags, struct io_file **out);
	void (*file_close)(struct io_file *f);
	enum err (*file_write)(struct io_file *f, uint64_t at, const struct slice *v, unsigned count);
	enum err (*file_read)(struct io_file *f, uint64_t at, void *p, size_t n, size_t *got);
	enum err (*file_sync)(struct io_file *f);
	enum err (*file_size)(struct io_file *f, uint64_t *bytes);
	/* NULL: the whole file counts as written. */
	enum err (*file_data_end)(struct io_file *f, uint64_t *bytes);
	enum err (*file_truncate)(struct io_file *f, uint64_t bytes);
	enum err (*file_allocate)(struct io_file *f, uint64_t at, uint64_t n);
	enum err (*file_drop_cache)(struct io_file *f);
	bool (*file_is_last_reference)(struct io_file *f); /* NULL: not known */
	enum err (*file_inode)(struct io_file *f, struct io_inode *out);
	enum err (*path_inode)(struct io *io, const char *path, struct io_inode *out);
	enum err (*path_unlink)(struct io *io, const char *path);
	enum err (*path_rename)(struct io *io, const char *from, const char *to);
	enum err (*dir_make)(struct io *io, const char *path);
	enum err (*dir_remove)(struct io *io, const char *path);
	enum err (*dir_sync)(struct io *io, const char *path);
	enum err (*tree_sync)(struct io *io, const char *path);
	enum err (*tree_watch)(struct io *io, const char *path); /* NULL: tree_sync reports all failures */
	enum err (*dir_list)(struct io *io, const char *path, io_dir_each_fn *each, void *arg);
	enum err (*space)(struct io *io, const char *path, uint64_t *free_bytes, uint64_t *total_bytes);
	enum io_file_system (*file_system)(struct io *io, const char *path); /* NULL: not known */
	/* Both NULL: files have no owners. */
	enum err (*access_check)(struct io *io, const char *path, enum io_access_need need);
	enum err (*ownership)(struct io *io, const char *path, struct io_ownership *out);
};

struct io {
	const struct io_ops *ops;
	struct io_layer *layer; /* borrowed; NULL: none */
	struct heap timers;     /* of io_timer.link_by_deadline */
	struct list tasks;      /* of io_task.link */
	struct list hooks;      /* of io_turn_hook.link */
	struct list *hook_next; /* borrowed while hooks run: the next hook */
	uint64_t turn_start_ns; /* 0 if the clock stands still during a turn */
	bool is_in_turn;        /* set by the implementation while events are handled */
	bool is_dead;           /* the simulated process has died: nothing can be armed or deferred */
};

/* The first fields of the opaque objects. */
struct io_stream {
	struct io *io;
	const struct io_stream_ops *ops; /* NULL without an owner */
	void *owner;
	bool reads_to_end; /* io_stream_read_to_end */
	bool is_exempt;    /* io_stream_exempt */
};
struct io_listener {
	struct io *io;
	const struct io_listener_ops *ops;
	void *owner;
};
struct io_child {
	struct io *io;
	io_exit_fn *on_exit;
	void *owner;
};
struct io_file {
	struct io *io;
};

void io_init(struct io *io, const struct io_ops *ops);
#define IO_TURN_TIMERS_NS MILLIS(10)
/* Fires the timers that are due at `now_ns`, except those that are armed meanwhile. After IO_TURN_TIMERS_NS it leaves the
 * others to the next turn. */
void io_timers_fire(struct io *io, uint64_t now_ns);
/* Returns the first deadline in *deadline_ns; false if no timer is armed. */
bool io_timer_next(const struct io *io, uint64_t *deadline_ns);
/* Runs tasks and hooks until no task is left. */
void io_turn_end(struct io *io);
static inline bool io_has_tasks(const struct io *io) { return !list_is_empty(&io->tasks); }
/* Unlinks all timers, tasks and hooks, so that they can be freed in any order. Arming does nothing from now on. */
void io_kill(struct io *io);

#endif

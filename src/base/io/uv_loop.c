/* SPDX-License-Identifier: Apache-2.0 */
/* struct io on libuv: the loop and its turns.
 *
 *   uv_run:  timers ─> prepare ─> poll (blocks) ─> close callbacks ─> timers ─> prepare …
 *                        └ io_turn_end, then the timer is armed: everything between two prepares is one turn
 *
 * io_uv_run runs one iteration at a time, and may poll again without blocking before the loop sleeps (uv_spin.h). If
 * there is nothing to wait for, uv_run returns without a prepare; io_uv_run then ends the turn itself and checks
 * again. */
#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>
#include <sys/timerfd.h>
#include <time.h>
#include <unistd.h>

#include "thebes/io_uv.h"
#include "uv_io.h"

struct uv_signal_handler {
	uv_signal_t handle;
	struct list link; /* on uv_io.signals */
	io_uv_signal_fn *on_signal;
	void *arg; /* borrowed */
	int signum;
};

/* ---- errors ---- */

enum err uv_err(int code)
{
	static const struct {
		int code;
		enum err err;
	} rows[] = {
		{ EINVAL, ERR_INVALID },
		{ ENAMETOOLONG, ERR_INVALID },
		{ ENOTDIR, ERR_INVALID },
		{ EISDIR, ERR_INVALID },
		{ ELOOP, ERR_INVALID },
		{ EBADF, ERR_INVALID },
		{ EXDEV, ERR_INVALID },
		{ ENOENT, ERR_NOT_FOUND },
		{ EEXIST, ERR_EXISTS },
		{ ENOTEMPTY, ERR_EXISTS },
		{ EBUSY, ERR_BUSY },
		{ EACCES, ERR_ACCESS },
		{ EPERM, ERR_ACCESS },
		{ EROFS, ERR_ACCESS },
		{ ENOKEY, ERR_ACCESS },      /* a locked directory of fscrypt */
		{ EKEYEXPIRED, ERR_ACCESS }, /* an expired Kerberos ticket of NFS */
		{ EMFILE, ERR_FILES },
		{ ENFILE, ERR_FILES },
		{ ENOMEM, ERR_NO_MEMORY },
		{ ENOBUFS, ERR_NO_MEMORY },
		{ ENOSPC, ERR_NO_SPACE },
		{ EDQUOT, ERR_NO_SPACE },
		{ EFBIG, ERR_NO_SPACE }, /* a limit set from outside (RLIMIT_FSIZE): handled like a full disk */
		{ EOPNOTSUPP, ERR_UNSUPPORTED },
		{ ENOSYS, ERR_UNSUPPORTED },
		{ -UV_EOF, ERR_EOF },
		{ ECONNRESET, ERR_RESET },
		{ EPIPE, ERR_RESET },
		{ ECONNABORTED, ERR_RESET },
		{ ENOTCONN, ERR_RESET },
		{ ECONNREFUSED, ERR_REFUSED },
		{ EADDRINUSE, ERR_ADDR_IN_USE },
		{ EADDRNOTAVAIL, ERR_ADDR },
		{ EAFNOSUPPORT, ERR_ADDR },
		{ ENETUNREACH, ERR_ADDR },
		{ EHOSTUNREACH, ERR_ADDR },
		{ ENETDOWN, ERR_ADDR },
		{ ETIMEDOUT, ERR_TIMEOUT },
		{ ECANCELED, ERR_CANCELLED },
		{ EAGAIN, ERR_BUSY },
	};
	if (code == 0) return OK;
	const int positive = code < 0 ? -code : code;
	for (size_t i = 0; i < COUNT_OF(rows); i++)
		if (rows[i].code == positive) return rows[i].err;
	return ERR_IO;
}

/* ---- clock and randomness ---- */

static uint64_t uv_loop_now_precise(struct io *io)
{
	(void)io;
	return uv_hrtime();
}

static uint64_t uv_loop_now(struct io *io)
{
	struct uv_io *u = uv_io_of(io);
	/* Workers, and code outside of a turn, must read the clock. The order of the checks matters: only the loop
	 * thread may read is_in_turn. */
	if (!pthread_equal(u->loop_thread, pthread_self()) || !io->is_in_turn) return uv_hrtime();
	return u->now_ns;
}

static int64_t uv_loop_wall(struct io *io)
{
	(void)io;
	struct timespec ts;
	ASSERT(clock_gettime(CLOCK_REALTIME, &ts) == 0);
	return (int64_t)ts.tv_sec * (int64_t)NS_PER_S + ts.tv_nsec;
}

static void random_fetch(void *p, size_t n)
{
	for (size_t got = 0; got < n;) {
		ssize_t r = getrandom((uint8_t *)p + got, n - got, 0);
		if (r > 0) got += (size_t)r;
		/* Blocking getrandom fails only for a signal or for invalid arguments, which would be a bug. */
		ASSERT(r > 0 || errno == EINTR);
	}
}

static void uv_loop_random(struct io *io, void *p, size_t n)
{
	struct uv_io *u = uv_io_of(io);
	if (n > sizeof u->random_bytes / 4) {
		random_fetch(p, n);
		return;
	}
	if (u->random_left < n) {
		random_fetch(u->random_bytes, sizeof u->random_bytes);
		u->random_left = sizeof u->random_bytes;
	}
	u->random_left -= n;
	memcpy(p, u->random_bytes + u->random_left, n);
	memset(u->random_bytes + u->random_left, 0, n); /* used random bytes must not be in a core file */
}

/* ---- turns ---- */

void uv_io_enter(struct uv_io *u)
{
	if (u->io.is_in_turn) return;
	u->io.is_in_turn = true;
	u->io.turn_start_ns = u->now_ns = uv_hrtime();
}

static void uv_loop_on_timer(uv_timer_t *timer)
{
	struct uv_io *u = timer->data;
	uv_io_enter(u);
	u->armed_ns = 0;
	/* The turn's time may be older than this timer: without an update, a timer that is due now would wait for
	 * another millisecond. */
	u->now_ns = uv_hrtime();
	io_timers_fire(&u->io, u->now_ns);
}

/* Arms libuv's timer for the first deadline. Its resolution is a millisecond, based on libuv's own time of the turn,
 * so the delay is rounded up. If it still fires early, nothing is due and it is armed again. */
static void uv_loop_arm(struct uv_io *u)
{
	uint64_t deadline;
	if (!io_timer_next(&u->io, &deadline)) {
		if (u->armed_ns) uv_timer_stop(&u->timer);
		u->armed_ns = 0;
		return;
	}
	if (u->armed_ns == deadline) return;
	const uint64_t now = uv_hrtime();
	const uint64_t delay_ms = deadline > now ? (deadline - now + NS_PER_MS - 1) / NS_PER_MS : 0;
	uv_update_time(&u->loop);
	uv_timer_start(&u->timer, uv_loop_on_timer, delay_ms, 0);
	u->armed_ns = deadline;
}

static void uv_loop_on_alarm(uv_poll_t *alarm, int status, int events)
{
	struct uv_io *u = alarm->data;
	uint64_t expirations;
	(void)status, (void)events;
	/* Fails if an earlier event of this turn has set another time. */
	if (read(u->alarm_fd, &expirations, sizeof expirations) < 0) return;

	uv_io_enter(u);
	u->now_ns = uv_hrtime();
	io_timers_fire(&u->io, u->now_ns);
}

/* The alarm is not cancelled with its timer: a turn without work costs no more than that system call. uv_hrtime reads the
 * same clock. */
static void uv_loop_wake_at(struct io *io, uint64_t deadline_ns)
{
	const struct itimerspec at = { .it_value = {
					       (time_t)(deadline_ns / NS_PER_S), (long)(deadline_ns % NS_PER_S) } };
	ASSERT(timerfd_settime(uv_io_of(io)->alarm_fd, TFD_TIMER_ABSTIME, &at, NULL) == 0);
}

/* Returns 0 or libuv's code. The handle does not keep the loop running: libuv's timer is armed for the same deadline. */
static int uv_loop_open_alarm(struct uv_io *u)
{
	u->alarm_fd = timerfd_create(CLOCK_MONOTONIC, TFD_NONBLOCK | TFD_CLOEXEC);
	if (u->alarm_fd < 0) return -errno;
	const int r = uv_poll_init(&u->loop, &u->alarm, u->alarm_fd);
	if (r != 0) {
		(void)close(u->alarm_fd);
		return r;
	}

	u->alarm.data = u;
	ASSERT(uv_poll_start(&u->alarm, UV_READABLE, uv_loop_on_alarm) == 0);
	uv_unref((uv_handle_t *)&u->alarm);
	return 0;
}

static void uv_loop_turn_end(struct uv_io *u)
{
	if (u->io.is_in_turn || io_has_tasks(&u->io)) {
		uv_io_enter(u);
		io_turn_end(&u->io);
		u->io.is_in_turn = false;
	}
	if (u->threads) uv_threads_turn_end(u->threads);
	if (u->now_ns >= u->load.window_end_ns) uv_load_end_window(u);
	uv_loop_arm(u);
}

static void uv_loop_on_prepare(uv_prepare_t *prepare)
{
	struct uv_io *u = prepare->data;
	uv_loop_turn_end(u);
	u->poll_ns = u->spin.window_ns ? uv_hrtime() : 0;
}

void uv_loop_iterate(struct uv_io *u, uv_run_mode mode)
{
	u->is_iterating = true;
	uv_run(&u->loop, mode);
	u->is_iterating = false;
}

static bool uv_loop_has_turn(const struct uv_io *u) { return u->io.is_in_turn || u->is_stopped; }

/* Counts the poll that has just found nothing. Returns the time. */
static uint64_t uv_loop_count_poll(struct uv_io *u, uint64_t previous_ns)
{
	const uint64_t now_ns = uv_hrtime();
	u->load.polling_ns += now_ns - (previous_ns ? previous_ns : u->poll_ns);
	return now_ns;
}

/* Polls for events without sleeping until the window ends. Returns true if there were any. */
static bool uv_loop_spin(struct uv_io *u)
{
	uint64_t end = 0, now_ns = 0;
	do {
		uv_loop_iterate(u, UV_RUN_NOWAIT); /* ends the previous turn if necessary */
		if (uv_loop_has_turn(u)) return true;
		if (end == 0) end = u->poll_ns + u->spin.window_ns;
		now_ns = uv_loop_count_poll(u, now_ns);
	} while (now_ns < end);
	return false;
}

/* Polls while the journal's job is expected to end soon. Returns true if there were events. */
static bool uv_loop_poll_journal(struct uv_io *u)
{
	if (!u->journal_poll.spin.is_on) return false;
	for (uint64_t now_ns = 0;;) {
		uv_loop_iterate(u, UV_RUN_NOWAIT); /* ends the previous turn, which may submit the job */
		if (uv_loop_has_turn(u)) return true;
		now_ns = uv_loop_count_poll(u, now_ns);
		if (now_ns >= uv_work_poll_deadline(u)) return false;
		(void)sched_yield();
	}
}

static void uv_loop_step(struct uv_io *u)
{
	struct uv_spin *s = &u->spin;
	if (uv_loop_poll_journal(u)) return;
	if (s->is_on) {
		if (uv_loop_spin(u)) {
			uv_spin_hit(s);
			return;
		}
		uv_spin_miss(s);
	}
	const bool counts = s->window_ns && !s->is_on;
	uv_loop_iterate(u, UV_RUN_ONCE);
	if (counts && u->io.is_in_turn && u->now_ns > u->poll_ns) uv_spin_slept(s, u->now_ns - u->poll_ns);
}

void io_uv_run(struct io *io)
{
	struct uv_io *u = uv_io_of(io);
	u->loop_thread = pthread_self();
	uv_loop_turn_end(u);
	while (!u->is_stopped && uv_loop_alive(&u->loop)) {
		uv_loop_step(u);
		if (!uv_loop_alive(&u->loop)) uv_loop_turn_end(u);
	}
	uv_loop_turn_end(u);
	u->is_stopped = false;
}

void io_uv_busy_poll(struct io *io, uint64_t window_ns)
{
	uv_spin_init(&uv_io_of(io)->spin, window_ns);
	uv_spin_init(&uv_io_of(io)->journal_poll.spin, window_ns);
}

void io_uv_stop(struct io *io)
{
	struct uv_io *u = uv_io_of(io);
	u->is_stopped = true;
	/* Outside of uv_run, libuv would remember this and shorten the next run. */
	if (u->is_iterating) uv_stop(&u->loop);
}

/* ---- signals ---- */

static void uv_loop_on_signal(uv_signal_t *handle, int signum)
{
	struct uv_signal_handler *h = handle->data;
	uv_io_enter(CONTAINER_OF(handle->loop, struct uv_io, loop));
	h->on_signal(h->arg, signum);
}

static void signal_handler_closed(uv_handle_t *handle) { mem_free(handle->data); }

enum err io_uv_on_signal(struct io *io, int signum, io_uv_signal_fn *on_signal, void *arg)
{
	struct uv_io *u = uv_io_of(io);
	LIST_EACH (node, &u->signals) {
		if (CONTAINER_OF(node, struct uv_signal_handler, link)->signum == signum) return ERR_EXISTS;
	}
	struct uv_signal_handler *h = NEW(struct uv_signal_handler);
	*h = (struct uv_signal_handler) { .on_signal = on_signal, .arg = arg, .signum = signum };
	int r = uv_signal_init(&u->loop, &h->handle);
	if (r != 0) {
		mem_free(h);
		return uv_err(r);
	}
	h->handle.data = h;
	uv_unref((uv_handle_t *)&h->handle); /* waiting for a signal must not keep the loop running */
	r = uv_signal_start(&h->handle, uv_loop_on_signal, signum);
	if (r != 0) {
		uv_close((uv_handle_t *)&h->handle, signal_handler_closed);
		return uv_err(r);
	}
	list_push_back(&u->signals, &h->link);
	return OK;
}

/* ---- names ---- */

/* Returns true if the machine has an address of the same family. AI_ADDRCONFIG does not count loopback, but 0.0.0.0 and
 * 127.0.0.1 also work on a host with IPv6 only. */
static bool host_is_usable(const char *numeric)
{
	if (strcmp(numeric, "0.0.0.0") == 0 || strncmp(numeric, "127.", 4) == 0) return true;
	const struct addrinfo hints = { .ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICHOST | AI_ADDRCONFIG };
	struct addrinfo *found = NULL;
	if (getaddrinfo(numeric, NULL, &hints, &found) != 0) return false;
	freeaddrinfo(found);
	return true;
}

static unsigned addrs_copy(
	const struct addrinfo *ai, bool is_usable_only, uint16_t port, struct io_addr *out, unsigned max)
{
	unsigned count = 0;
	for (; ai && count < max; ai = ai->ai_next) {
		struct io_addr *a = &out[count];
		if (getnameinfo(ai->ai_addr, ai->ai_addrlen, a->host, sizeof a->host, NULL, 0, NI_NUMERICHOST) != 0)
			continue;
		a->port = port;
		count += !is_usable_only || host_is_usable(a->host);
	}
	return count;
}

enum err io_uv_resolve(const char *host, uint16_t port, struct io_addr *out, unsigned max, unsigned *count)
{
	*count = 0;
	const struct addrinfo hints = { .ai_socktype = SOCK_STREAM };
	struct addrinfo *found = NULL;
	int r = getaddrinfo(host, NULL, &hints, &found);
	if (r == EAI_MEMORY) return ERR_NO_MEMORY;
	if (r != 0) return ERR_RESOLVE;
	*count = addrs_copy(found, true, port, out, max);
	if (*count == 0) *count = addrs_copy(found, false, port, out, max);
	freeaddrinfo(found);
	return *count > 0 ? OK : ERR_RESOLVE;
}

/* ---- lifecycle ---- */

static const struct io_ops uv_io_ops = {
	.now_ns = uv_loop_now,
	.now_precise_ns = uv_loop_now_precise,
	.wall_ns = uv_loop_wall,
	.random = uv_loop_random,
	.wake_at = uv_loop_wake_at,
	.connect = uv_net_connect,
	.stream_read = uv_net_read,
	.stream_write = uv_net_write,
	.stream_pending_bytes = uv_net_pending_bytes,
	.stream_close_write = uv_net_close_write,
	.stream_acknowledge = uv_net_acknowledge,
	.stream_unacked_bytes = uv_net_unacked_bytes,
	.stream_limit_unsent = uv_net_limit_unsent,
	.stream_has_hung_up = uv_net_has_hung_up,
	.stream_keep_alive = uv_net_keep_alive,
	.stream_is_unreachable = uv_net_is_unreachable,
	.stream_close = uv_net_close,
	.stream_addr = uv_net_addr,
	.threads_use = uv_threads_use,
	.stream_offload = uv_offload_begin,
	.stream_recall = uv_offload_recall,
	.stream_await_write = uv_offload_await_write,
	.stream_filter = uv_offload_filter,
	.stream_end_filter = uv_offload_end_filter,
	.load = uv_load_read,
	.load_since_last = uv_load_since_last,
	.listen = uv_net_listen,
	.listener_addr = uv_net_listener_addr,
	.listener_close = uv_net_listener_close,
	.sockets_limit = uv_buffers_limit,
	.spawn = uv_child_spawn,
	.child_close = uv_child_close,
	.children_limit = uv_children_limit,
	.job_submit = uv_work_submit,
	.job_pause = uv_work_pause,
	.job_resume = uv_work_resume,
	.file_open = uv_disk_open,
	.file_close = uv_disk_close,
	.file_write = uv_disk_write,
	.file_read = uv_disk_read,
	.file_sync = uv_disk_sync,
	.file_is_last_reference = uv_disk_is_last_reference,
	.file_size = uv_disk_size,
	.file_data_end = uv_disk_data_end,
	.file_truncate = uv_disk_truncate,
	.file_allocate = uv_disk_allocate,
	.file_drop_cache = uv_disk_drop_cache,
	.file_inode = uv_disk_file_inode,
	.path_inode = uv_disk_path_inode,
	.path_unlink = uv_disk_unlink,
	.path_rename = uv_disk_rename,
	.dir_make = uv_disk_dir_make,
	.dir_remove = uv_disk_dir_remove,
	.dir_sync = uv_disk_dir_sync,
	.tree_sync = uv_disk_tree_sync,
	.tree_watch = uv_disk_tree_watch,
	.file_system = uv_disk_file_system,
	.access_check = uv_access_check,
	.ownership = uv_access_ownership,
	.dir_list = uv_disk_dir_list,
	.space = uv_disk_space,
};

enum err io_uv_new(struct io **out)
{
	*out = NULL;
	struct uv_io *u = NEW(struct uv_io);
	io_init(&u->io, &uv_io_ops);
	u->tree_fd = -1;
	list_init(&u->signals);
	uv_children_init(&u->children);
	uv_buffers_init(&u->buffers);
	u->loop_thread = pthread_self();
	/* A write to a closed connection returns an error instead of raising a signal. */
	(void)signal(SIGPIPE, SIG_IGN);
	int r = uv_loop_init(&u->loop);
	if (r != 0) {
		mem_free(u);
		return uv_err(r);
	}
	ASSERT(uv_prepare_init(&u->loop, &u->prepare) == 0);
	ASSERT(uv_timer_init(&u->loop, &u->timer) == 0);
	u->prepare.data = u->timer.data = u;
	ASSERT(uv_prepare_start(&u->prepare, uv_loop_on_prepare) == 0);
	uv_unref((uv_handle_t *)&u->prepare);
	r = uv_async_init(&u->loop, &u->async, uv_work_done);
	if (r == 0) {
		r = uv_loop_open_alarm(u);
		if (r != 0) uv_close((uv_handle_t *)&u->async, NULL);
	}
	if (r != 0) {
		uv_close((uv_handle_t *)&u->prepare, NULL);
		uv_close((uv_handle_t *)&u->timer, NULL);
		uv_loop_iterate(u, UV_RUN_DEFAULT);
		ASSERT(uv_loop_close(&u->loop) == 0);
		mem_free(u);
		return uv_err(r);
	}
	u->async.data = u;
	uv_unref((uv_handle_t *)&u->async); /* referenced while jobs are running */
	uv_work_init(u);
	*out = &u->io;
	return OK;
}

static bool uv_loop_waits_for_threads(const struct uv_io *u)
{
	return u->job_count > 0 || uv_threads_are_closing(u->threads);
}

/* Runs until jobs and closing handles are done; remaining timers and sockets do not prevent the end. */
static void uv_loop_drain(struct uv_io *u)
{
	size_t before;
	do {
		before = u->stream_count + u->listener_count;
		uv_loop_iterate(u, uv_loop_waits_for_threads(u) ? UV_RUN_ONCE : UV_RUN_NOWAIT);
		uv_loop_turn_end(u);
	} while (uv_loop_waits_for_threads(u) || u->stream_count + u->listener_count != before);
}

void io_uv_free(struct io *io)
{
	if (!io) return;
	struct uv_io *u = uv_io_of(io);
	u->loop_thread = pthread_self();
	uv_loop_drain(u);
	ASSERT(u->stream_count == 0);
	ASSERT(u->listener_count == 0);
	io_kill(io);
	uv_threads_stop(u);
	uv_work_deinit(u);
	uv_children_deinit(u);
	struct list *node;
	while ((node = list_pop_front(&u->signals)) != NULL)
		uv_close((uv_handle_t *)&CONTAINER_OF(node, struct uv_signal_handler, link)->handle,
			signal_handler_closed);
	uv_close((uv_handle_t *)&u->timer, NULL);
	uv_close((uv_handle_t *)&u->alarm, NULL);
	uv_close((uv_handle_t *)&u->async, NULL);
	uv_close((uv_handle_t *)&u->prepare, NULL);
	uv_loop_iterate(u, UV_RUN_NOWAIT);
	ASSERT(uv_loop_close(&u->loop) == 0);
	(void)close(u->alarm_fd);
	mem_free(u->scratch);
	if (u->tree_fd >= 0) (void)close(u->tree_fd);
	mem_free(u);
}

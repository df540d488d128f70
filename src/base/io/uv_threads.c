/* SPDX-License-Identifier: Apache-2.0 */
/* The I/O threads. Each has its own epoll set, and serves a stream until it is closed or recalled. One round:
 *
 *   wait for sockets and mail ─> serve each socket once ─> continue handshakes, for a limited time ─> wake the loop
 *
 * A side is woken once for a batch of small transfers, and at once for a large one. */
#include "uv_threads.h"

#include <errno.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

enum { EVENTS_MAX = 256 };
#define HANDSHAKES_NS_MAX MILLIS(2) /* of a round, after the first step */

/* ---- blocks ---- */

static struct uv_block *block_new(size_t capacity)
{
	struct uv_block *b = mem_alloc(sizeof *b + capacity);
	b->capacity = capacity;
	return b;
}

struct uv_block *uv_block_from_scratch(struct uv_thread *t, size_t n)
{
	struct uv_block *b = t->scratch;
	if (n < UV_BLOCK_BYTES / 8) {
		b = block_new(n);
		memcpy(b->data, t->scratch->data, n);
	} else {
		uv_thread_lock(t);
		t->scratch = t->spare_count ? t->spares[--t->spare_count] : NULL;
		uv_thread_unlock(t);
		if (!t->scratch) t->scratch = block_new(UV_BLOCK_BYTES);
	}
	b->count = n;
	b->delivered = 0;
	return b;
}

void uv_block_return(struct uv_thread *t, struct uv_block *b)
{
	if (!b) return;
	ASSERT(b->capacity <= t->read_ahead_bytes);
	t->read_ahead_bytes -= b->capacity;
	if (b->capacity == UV_BLOCK_BYTES && t->spare_count < UV_BLOCK_SPARES_MAX)
		t->spares[t->spare_count++] = b;
	else
		mem_free(b);
}

/* ---- waking ---- */

static void thread_wake(struct uv_thread *t)
{
	t->has_posts = false;
	t->posted_bytes = 0;
	uv_thread_lock(t);
	const bool is_needed = t->is_sleeping && (t->is_stopping || !list_is_empty(&t->to_thread));
	if (is_needed) t->is_sleeping = false;
	uv_thread_unlock(t);
	if (is_needed) ASSERT(eventfd_write(t->wake_fd, 1) == 0);
}

void uv_thread_notify(struct uv_thread *t, size_t bytes)
{
	t->has_posts = true;
	t->posted_bytes += bytes;
	if (t->posted_bytes >= UV_WAKE_BYTES) thread_wake(t);
}

void uv_threads_turn_end(struct uv_threads *all)
{
	for (unsigned i = 0; i < all->count; i++)
		if (all->at[i]->has_posts) thread_wake(all->at[i]);
}

static void thread_wake_loop(struct uv_thread *t)
{
	if (t->has_reports) ASSERT(uv_async_send(&t->all->async) == 0);
	t->has_reports = false;
	t->reported_bytes = 0;
}

void uv_thread_report(struct uv_thread *t, size_t bytes)
{
	t->has_reports = true;
	t->reported_bytes += bytes;
	if (t->reported_bytes >= UV_WAKE_BYTES) thread_wake_loop(t);
}

/* ---- a round ---- */

static void thread_mark_ready(struct uv_thread *t, struct uv_socket *s)
{
	if (!list_is_linked(&s->link) && !lifo_is_waiting(&s->entry)) list_push_back(&t->ready, &s->link);
}

static bool thread_has_handshakes(const struct uv_thread *t)
{
	return !list_is_empty(&t->handshakes) || t->new_handshakes.count > 0;
}

static struct uv_offload *thread_take_handshake(struct uv_thread *t)
{
	struct list *first = list_pop_front(&t->handshakes);
	if (first) return CONTAINER_OF(first, struct uv_offload, socket.link);
	return CONTAINER_OF(lifo_take(&t->new_handshakes), struct uv_offload, socket.entry);
}

static void thread_note_event(struct uv_thread *t, struct uv_socket *s, uint32_t events)
{
	if (events & (EPOLLRDHUP | EPOLLHUP | EPOLLERR | EPOLLPRI)) s->reads_until_empty = true;
	if (events & (EPOLLRDHUP | EPOLLHUP | EPOLLERR)) s->has_hung_up = true;
	if (events & ~(uint32_t)EPOLLOUT) s->is_readable = true;
	if (events & (EPOLLOUT | EPOLLHUP | EPOLLERR)) s->is_blocked = false;
	thread_mark_ready(t, s);
}

/* Collects the sockets with events or mail, and sleeps if there is nothing to do. Returns false when the thread must
 * end. */
static bool thread_collect(struct uv_thread *t)
{
	struct epoll_event events[EVENTS_MAX];
	uv_thread_lock(t);
	const bool sleeps = list_is_empty(&t->to_thread) && !thread_has_handshakes(t) && !t->is_stopping;
	t->is_sleeping = sleeps;
	t->is_in_handshakes = false;
	uv_thread_unlock(t);

	const int count = epoll_wait(t->epoll_fd, events, EVENTS_MAX, sleeps ? -1 : 0);
	ASSERT(count >= 0 || errno == EINTR);

	struct list *node;
	uv_thread_lock(t);
	t->is_sleeping = false;
	const bool is_stopping = t->is_stopping;
	while ((node = list_pop_front(&t->to_thread)) != NULL) {
		struct uv_socket *s = &CONTAINER_OF(node, struct uv_offload, mail.link_by_thread)->socket;
		list_remove_if_linked(&s->link); /* mail does not wait behind handshakes */
		lifo_remove(&s->entry);
		thread_mark_ready(t, s);
	}
	uv_thread_unlock(t);
	for (int i = 0; i < count; i++)
		if (events[i].data.ptr) thread_note_event(t, events[i].data.ptr, events[i].events);
	return !is_stopping;
}

/* Gives handshakes as much time as the other sockets took in this round, so that neither kind starves. */
static void thread_continue_handshakes(struct uv_thread *t, uint64_t round_start_ns)
{
	uv_thread_lock(t);
	t->is_in_handshakes = true;
	if (t->awaited) pthread_cond_signal(&t->has_tried_write);
	uv_thread_unlock(t);
	const uint64_t now = uv_hrtime(), end = now + u64_min(now - round_start_ns, HANDSHAKES_NS_MAX);
	do uv_socket_handshake(thread_take_handshake(t));
	while (thread_has_handshakes(t) && uv_hrtime() < end);
	t->postponed_number = t->arrival_count;
	thread_wake_loop(t);
}

static void *thread_run(void *arg)
{
	struct uv_thread *t = arg;
	while (thread_collect(t)) {
		const uint64_t start_ns = uv_hrtime();
		struct list *node;
		while ((node = list_pop_front(&t->ready)) != NULL)
			uv_socket_serve(CONTAINER_OF(node, struct uv_offload, socket.link));
		thread_wake_loop(t);
		if (thread_has_handshakes(t)) thread_continue_handshakes(t, start_ns);
	}
	return NULL;
}

/* ---- lifecycle ---- */

static void thread_free(struct uv_thread *t)
{
	ASSERT(t->stream_count == 0 && t->read_ahead_bytes == 0);
	if (t->epoll_fd >= 0) (void)close(t->epoll_fd);
	if (t->wake_fd >= 0) (void)close(t->wake_fd);
	while (t->spare_count) mem_free(t->spares[--t->spare_count]);
	mem_free(t->scratch);
	mem_free(t->raw);
	pthread_cond_destroy(&t->has_tried_write);
	pthread_mutex_destroy(&t->mutex);
	mem_free(t);
}

/* Each write to the eventfd is an edge, so it is never read. */
static enum err thread_open_descriptors(struct uv_thread *t)
{
	struct epoll_event wake = { .events = EPOLLIN | EPOLLET };
	if ((t->epoll_fd = epoll_create1(EPOLL_CLOEXEC)) < 0) return uv_err(errno);
	if ((t->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)) < 0) return uv_err(errno);
	return epoll_ctl(t->epoll_fd, EPOLL_CTL_ADD, t->wake_fd, &wake) == 0 ? OK : uv_err(errno);
}

static enum err threads_add(struct uv_threads *all)
{
	struct uv_thread *t = NEW(struct uv_thread);
	*t = (struct uv_thread) {
		.all = all, .wake_fd = -1, .scratch = block_new(UV_BLOCK_BYTES), .raw = mem_alloc(UV_BLOCK_BYTES)
	};
	list_init(&t->ready);
	list_init(&t->handshakes);
	lifo_init(&t->new_handshakes);
	list_init(&t->to_thread);
	list_init(&t->to_loop);
	ASSERT(pthread_mutex_init(&t->mutex, NULL) == 0);
	ASSERT(pthread_cond_init(&t->has_tried_write, NULL) == 0);
	enum err e = thread_open_descriptors(t);
	if (e == OK) e = uv_err(uv_work_start_thread(&t->id, thread_run, t));
	if (e != OK) {
		thread_free(t);
		return e;
	}
	(void)pthread_setname_np(t->id, "thebes-io"); /* for top -H; needs /proc */
	all->at[all->count++] = t;
	return OK;
}

static enum err threads_open(struct uv_io *u)
{
	struct uv_threads *all = NEW(struct uv_threads);
	const enum err e = uv_err(uv_async_init(&u->loop, &all->async, uv_offload_on_mail));
	if (e != OK) {
		mem_free(all);
		return e;
	}

	all->u = u;
	all->async.data = all;
	uv_unref((uv_handle_t *)&all->async); /* referenced while the threads have streams */
	u->threads = all;
	return OK;
}

enum err uv_threads_use(struct io *io, unsigned count)
{
	struct uv_io *u = uv_io_of(io);
	ASSERT(count > 0 && count <= IO_THREADS_MAX);
	enum err e = u->threads ? OK : threads_open(u);
	if (e != OK) return e;

	struct uv_threads *all = u->threads;
	while (e == OK && all->count < count) e = threads_add(all);
	all->used_count = count < all->count ? count : all->count;
	return e;
}

bool uv_threads_are_closing(const struct uv_threads *all) { return all && all->closing_count > 0; }

static void threads_closed(uv_handle_t *handle) { mem_free(handle->data); }

void uv_threads_stop(struct uv_io *u)
{
	struct uv_threads *all = u->threads;
	if (!all) return;
	u->threads = NULL;
	for (unsigned i = 0; i < all->count; i++) {
		struct uv_thread *t = all->at[i];
		uv_thread_lock(t);
		t->is_stopping = true;
		uv_thread_unlock(t);
		thread_wake(t);
		ASSERT(pthread_join(t->id, NULL) == 0);
		thread_free(t);
	}
	all->count = 0;
	uv_close((uv_handle_t *)&all->async, threads_closed);
}

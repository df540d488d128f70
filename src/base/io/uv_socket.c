/* SPDX-License-Identifier: Apache-2.0 */
/* The thread's side of a stream: the system calls on its socket, and the calls of its filter. Nothing here blocks, and
 * each visit is limited to one write of the loop and one block of input. */
#include <errno.h>
#include <sys/epoll.h>
#include <sys/socket.h>

#include "uv_threads.h"

enum {
	FEED_BYTES_MAX = 64 * 1024, /* of one read for a filter */
	ENCODED_BYTES = 128 * 1024, /* output of a filter that is collected for one write */
};
static_assert(ENCODED_BYTES + IO_FILTER_ENCODE_BYTES_MAX * 3 / 2 <= UV_BLOCK_BYTES, "encoded output fits in `raw`");

/* ---- output ---- */

/* Returns the bytes that the kernel accepted. 0: the socket is now blocked or has a write_error. */
static size_t socket_send(struct uv_socket *s, const struct slice *v, unsigned count)
{
	struct iovec parts[IO_WRITE_SLICES_MAX];
	for (unsigned i = 0; i < count; i++) parts[i] = (struct iovec) { (void *)(uintptr_t)v[i].p, v[i].n };
	const struct msghdr message = { .msg_iov = parts, .msg_iovlen = count };
	ssize_t n;
	while ((n = sendmsg(s->fd, &message, MSG_DONTWAIT | MSG_NOSIGNAL)) < 0 && errno == EINTR) {}
	if (n >= 0) return (size_t)n;
	if (errno == EAGAIN)
		s->is_blocked = true;
	else
		s->write_error = uv_err(errno);
	return 0;
}

static bool socket_can_send(const struct uv_socket *s) { return !s->is_blocked && s->write_error == OK; }

/* Returns the part of the bytes that the kernel did not accept. */
static struct slice socket_send_all(struct uv_socket *s, struct slice bytes)
{
	while (bytes.n && socket_can_send(s)) bytes = slice_from(bytes, socket_send(s, &bytes, 1));
	return bytes;
}

static bool output_is_empty(const struct uv_output *out) { return out->first == out->count; }

static void output_advance(struct uv_output *out, size_t n)
{
	while (out->first < out->count && n >= out->slices[out->first].n) n -= out->slices[out->first++].n;
	if (n) out->slices[out->first] = slice_from(out->slices[out->first], n);
}

static void socket_write_plain(struct uv_socket *s)
{
	struct uv_output *out = s->output;
	while (!output_is_empty(out) && socket_can_send(s))
		output_advance(out, socket_send(s, out->slices + out->first, out->count - out->first));
}

/* Fills `to` with what the filter has of its own, and with the next part of the output. Returns the size. */
static size_t socket_encode(struct uv_socket *s, uint8_t *to)
{
	const struct uv_filter *f = &s->filter;
	struct uv_output *out = s->output && s->output->is_filtered ? s->output : NULL;
	size_t n = f->ops->take(f->state, to, UV_BLOCK_BYTES);
	while (out && n < ENCODED_BYTES && !output_is_empty(out) && s->write_error == OK) {
		const struct slice part = slice_first(out->slices[out->first], IO_FILTER_ENCODE_BYTES_MAX);
		s->write_error = f->ops->encode(f->state, part);
		output_advance(out, part.n);
		n += f->ops->take(f->state, to + n, UV_BLOCK_BYTES - n);
	}
	return n;
}

static void socket_write_filtered(struct uv_socket *s, uint8_t *raw)
{
	if (s->unsent.n && socket_can_send(s))
		buf_consume(&s->unsent, s->unsent.n - socket_send_all(s, buf_slice(&s->unsent)).n);
	if (s->unsent.n) return;
	buf_deinit(&s->unsent);
	size_t n;
	while (socket_can_send(s) && (n = socket_encode(s, raw)) > 0) {
		const struct slice rest = socket_send_all(s, slice_of(raw, n));
		if (rest.n) buf_append_slice(&s->unsent, rest);
	}
}

/* Writes as much as the kernel accepts. Output that was posted before the filter precedes all bytes of the filter.
 * Returns true if nothing is left. */
static bool socket_write(struct uv_socket *s, uint8_t *raw)
{
	if (s->output && !s->output->is_filtered) {
		socket_write_plain(s);
		if (!output_is_empty(s->output)) return false;
	}
	if (!s->filter.ops) return true;
	socket_write_filtered(s, raw);
	return socket_can_send(s) || (s->output && !s->output->is_filtered);
}

static size_t socket_unsent_bytes(const struct uv_socket *s)
{
	size_t n = s->unsent.n;
	for (unsigned i = s->output->first; i < s->output->count; i++) n += s->output->slices[i].n;
	return n;
}

/* Writes, and reports the state of the loop's write. */
static void socket_flush(struct uv_offload *o)
{
	struct uv_socket *s = &o->socket;
	struct uv_thread *t = o->thread;
	const bool is_done = socket_write(s, t->raw) || s->write_error != OK;
	if (!s->output) return;
	atomic_store_explicit(&o->refused_bytes, is_done ? 0 : socket_unsent_bytes(s), memory_order_relaxed);
	if (is_done) {
		if (s->output->ends_filter) s->filter = (struct uv_filter) { 0 };
		mem_free(s->output);
		s->output = NULL;
	}
	uv_thread_lock(t);
	o->mail.write_state = is_done ? UV_WRITE_DONE : UV_WRITE_BLOCKED;
	o->mail.write_error = s->write_error;
	if (is_done) uv_mail_to_loop(o);
	const bool is_awaited = t->awaited == o;
	uv_thread_unlock(t);
	if (is_awaited) pthread_cond_signal(&t->has_tried_write);
	if (is_done) uv_thread_report(t, 0);
}

/* ---- input ---- */

/* Returns the bytes received. 0: the socket is no longer readable, and may have a read_end. */
static size_t socket_receive(struct uv_socket *s, uint8_t *to, size_t capacity)
{
	if (!s->is_readable || s->read_end != OK) return 0;
	ssize_t n;
	while ((n = recv(s->fd, to, capacity, MSG_DONTWAIT)) < 0 && errno == EINTR) {}
	if (n > 0) {
		s->is_readable = (size_t)n == capacity || s->reads_until_empty;
		return (size_t)n;
	}
	s->is_readable = false;
	if (n == 0 || errno != EAGAIN) s->read_end = n == 0 ? ERR_EOF : uv_err(errno);
	return 0;
}

static bool socket_feed(struct uv_socket *s, uint8_t *raw, size_t bytes_max)
{
	const size_t n = socket_receive(s, raw, size_min(bytes_max, FEED_BYTES_MAX));
	if (n == 0) return false;
	s->filter.ops->feed(s->filter.state, raw, n);
	s->has_filtered_input = true;
	return true;
}

/* Feeds the filter only when it has decoded everything, so no input is left in it when the socket ends. */
static size_t socket_decode(struct uv_socket *s, uint8_t *raw, uint8_t *to, size_t capacity)
{
	size_t count = 0, fed_count = 0;
	while (count < capacity && s->read_end == OK) {
		/* The limit ends the visit of a peer that sends only records without data. */
		if (!s->has_filtered_input &&
			(fed_count++ > UV_BLOCK_BYTES / FEED_BYTES_MAX || !socket_feed(s, raw, capacity)))
			break;
		size_t n = 0;
		const enum err e = s->filter.ops->decode(s->filter.state, to + count, capacity - count, &n);
		if (e == OK)
			count += n;
		else if (e == ERR_AGAIN)
			s->has_filtered_input = false;
		else
			s->read_end = e;
	}
	return count;
}

static bool socket_has_input(const struct uv_socket *s)
{
	return s->read_end == OK && (s->is_readable || (s->filter.ops && s->has_filtered_input));
}

/* Passes a block, which may be NULL, and the end of the input to the loop. */
static void socket_report_input(struct uv_offload *o, struct uv_block *b)
{
	struct uv_thread *t = o->thread;
	const size_t bytes = b ? b->count : 0;
	uv_thread_lock(t);
	if (b) {
		ASSERT(!o->mail.block);
		o->mail.block = b;
		t->read_ahead_bytes += b->capacity;
	}
	o->mail.has_more_input = socket_has_input(&o->socket);
	o->mail.read_end = o->socket.read_end;
	uv_mail_to_loop(o);
	uv_thread_unlock(t);
	uv_thread_report(t, bytes);
}

/* Has the stream served again in the next round. */
static void socket_serve_later(struct uv_offload *o)
{
	uv_thread_lock(o->thread);
	uv_mail_to_thread(o);
	uv_thread_unlock(o->thread);
}

static void socket_read(struct uv_offload *o, size_t capacity)
{
	struct uv_socket *s = &o->socket;
	struct uv_thread *t = o->thread;
	uint8_t *to = t->scratch->data;
	const size_t n = s->filter.ops ? socket_decode(s, t->raw, to, capacity) : socket_receive(s, to, capacity);
	if (s->filter.ops) socket_flush(o); /* replies of the filter, also the one to an error */
	if (n || s->read_end != OK)
		socket_report_input(o, n ? uv_block_from_scratch(t, n) : NULL);
	else if (socket_has_input(s))
		socket_serve_later(o);
}

/* A socket keeps its place when mail has taken it out of the queue. */
static void socket_queue_handshake(struct uv_offload *o)
{
	struct uv_socket *s = &o->socket;
	struct uv_thread *t = o->thread;
	ASSERT(s->filter.ops);
	const void *key = s->filter.ops->queue_key(s->filter.state);
	if (!key) {
		list_push_back(&t->handshakes, &s->link);
		return;
	}

	if (s->entry.number == 0) s->entry.number = ++t->arrival_count;
	lifo_add(&t->new_handshakes, &s->entry, key);
}

void uv_socket_handshake(struct uv_offload *o)
{
	struct uv_socket *s = &o->socket;
	struct uv_thread *t = o->thread;
	enum err e = ERR_AGAIN;
	const bool has_waited = s->entry.number && s->entry.number <= t->postponed_number;
	s->entry.number = 0;
	if (has_waited && s->has_hung_up)
		e = ERR_EOF;
	else if (s->has_filtered_input || socket_feed(s, t->raw, UV_BLOCK_SCARCE_BYTES))
		e = s->filter.ops->handshake(s->filter.state);
	s->has_filtered_input = e == OK;
	s->is_handshaking = e != OK;
	if (e != OK && e != ERR_AGAIN) s->read_end = e;
	socket_flush(o);
	if (e == OK) {
		uv_thread_lock(t);
		o->mail.is_handshake_done = true;
		uv_mail_to_loop(o);
		uv_thread_unlock(t);
		uv_thread_report(t, 0);
	}
	if (s->read_end != OK)
		socket_report_input(o, NULL);
	else
		socket_serve_later(o); /* events and blocked output were not handled while it waited here */
}

/* ---- mail ---- */

static void socket_watch(struct uv_offload *o)
{
	struct uv_socket *s = &o->socket;
	struct epoll_event event = { .events = EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLPRI | EPOLLET, .data.ptr = s };
	s->is_watched = epoll_ctl(o->thread->epoll_fd, EPOLL_CTL_ADD, s->fd, &event) == 0;
	if (s->is_watched) return;
	s->read_end = s->write_error = uv_err(errno);
	socket_report_input(o, NULL);
}

static void socket_unwatch(struct uv_offload *o)
{
	struct uv_socket *s = &o->socket;
	if (s->is_watched) ASSERT(epoll_ctl(o->thread->epoll_fd, EPOLL_CTL_DEL, s->fd, NULL) == 0);
	s->is_watched = false;
}

/* Starts the filter with the input that the loop has not seen. An end of that input is read from the socket again. */
static void socket_start_filter(struct uv_offload *o, struct uv_filter filter, struct uv_block *unread)
{
	struct uv_socket *s = &o->socket;
	s->filter = filter;
	s->is_handshaking = s->has_filtered_input = true;
	if (s->read_end != OK) s->is_readable = true;
	s->read_end = OK;
	if (!unread) return;
	filter.ops->feed(filter.state, unread->data, unread->count);
	uv_thread_lock(o->thread);
	uv_block_return(o->thread, unread);
	uv_thread_unlock(o->thread);
}

/* Tries the last write once, as a loop without threads would have done before it closed the stream. */
static void socket_release(struct uv_offload *o)
{
	struct uv_socket *s = &o->socket;
	struct uv_thread *t = o->thread;
	if (s->output) (void)socket_write(s, t->raw);
	socket_unwatch(o);
	mem_free(s->output);
	buf_deinit(&s->unsent);
	uv_thread_lock(t);
	list_remove_if_linked(&o->mail.link_by_thread);
	o->mail.is_released = true;
	uv_mail_to_loop(o);
	uv_thread_unlock(t); /* the loop may free the stream from here on */
	uv_thread_report(t, 0);
}

static bool socket_is_at_rest(const struct uv_socket *s)
{
	const bool has_ended = s->read_end != OK || s->write_error != OK;
	return !has_ended && !s->output && s->unsent.n == 0 && !s->is_handshaking;
}

/* Answers a recall. Returns true if the stream is parked; the loop may then have freed it. */
static bool socket_park(struct uv_offload *o)
{
	struct uv_socket *s = &o->socket;
	struct uv_thread *t = o->thread;
	struct uv_mail *m = &o->mail;
	const bool is_at_rest = socket_is_at_rest(s);
	if (is_at_rest) socket_unwatch(o);

	uv_thread_lock(t);
	const bool has_unread_mail = m->block || m->is_handshake_done || m->new_filter.ops;
	const bool parks = m->recall == UV_RECALL_REQUESTED && is_at_rest && !has_unread_mail;
	m->recall = parks ? UV_RECALL_PARKED : UV_RECALL_NONE;
	if (parks) {
		list_remove_if_linked(&m->link_by_thread);
		uv_mail_to_loop(o);
	}
	uv_thread_unlock(t);
	if (parks) uv_thread_report(t, 0);
	return parks;
}

enum socket_order { SOCKET_SERVE, SOCKET_PARK, SOCKET_RELEASE };

/* Returns the size of the block that may be read; 0: none. */
static size_t socket_take_mail(struct uv_offload *o, enum socket_order *order)
{
	struct uv_socket *s = &o->socket;
	struct uv_thread *t = o->thread;
	struct uv_mail *m = &o->mail;
	uv_thread_lock(t);
	struct uv_output *output = m->output;
	const struct uv_filter filter = m->new_filter;
	struct uv_block *unread = filter.ops ? m->block : NULL;
	m->output = NULL;
	if (filter.ops) {
		m->new_filter = (struct uv_filter) { 0 };
		m->block = NULL;
		m->read_end = OK;
	}
	m->has_more_input = m->block && socket_has_input(s);
	*order = m->is_closing ? SOCKET_RELEASE : m->recall == UV_RECALL_REQUESTED ? SOCKET_PARK : SOCKET_SERVE;
	const size_t capacity = m->block                                        ? 0
				: t->read_ahead_bytes < UV_READ_AHEAD_BYTES_MAX ? UV_BLOCK_BYTES
										: UV_BLOCK_SCARCE_BYTES;
	uv_thread_unlock(t);
	if (filter.ops) socket_start_filter(o, filter, unread);
	if (!output) return capacity;
	ASSERT(!s->output);
	s->output = output;
	if (output->ends_filter) {
		s->filter.ops->finish(s->filter.state);
		s->is_handshaking = false;
	}
	return capacity;
}

void uv_socket_serve(struct uv_offload *o)
{
	struct uv_socket *s = &o->socket;
	enum socket_order order;
	const size_t capacity = socket_take_mail(o, &order);
	if (order == SOCKET_RELEASE) {
		socket_release(o);
		return;
	}
	if (order == SOCKET_PARK && socket_park(o)) return;

	if (!s->is_watched && s->read_end == OK) socket_watch(o);
	socket_flush(o);
	if (socket_has_input(s) && s->is_handshaking)
		socket_queue_handshake(o);
	else if (socket_has_input(s) && capacity)
		socket_read(o, capacity);
	if (s->filter.ops) s->filter.ops->trim(s->filter.state);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Streams and listeners on libuv. Input: socket -> buffer of on_alloc, or the shared scratch buffer -> on_read.
 * Output: io_stream_write first writes directly to the socket. Only the bytes that the kernel does not accept need a
 * request, which ends with on_drain. Listeners poll the socket and call accept themselves: when descriptors run out,
 * libuv accepts and closes waiting connections, while this code pauses and leaves them in the backlog. A stream on
 * an I/O thread (uv_offload.c) uses libuv only to connect and to close. */
#include <arpa/inet.h>
#include <errno.h>
#include <linux/sockios.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "uv_net.h"
#include "uv_threads.h"

enum { ACCEPT_BATCH = 64 }; /* accepted at once, before other events run */
#define ACCEPT_PAUSE_NS MILLIS(100)

/* Allocated for a pending write, so that idle streams do not need the memory. */
struct uv_net_write {
	uv_write_t req;
	struct uv_net_stream *s; /* borrowed */
};

struct uv_net_connect {
	uv_connect_t req;
	struct uv_net_stream *s; /* borrowed */
};

struct uv_net_listener {
	struct io_listener base;
	uv_poll_t poll;
	struct io_timer pause; /* after descriptors ran out */
	int fd;                /* owned */
	bool is_closing;
};

static struct uv_io *stream_io(const struct uv_net_stream *s) { return uv_io_of(s->base.io); }
static uv_stream_t *stream_uv(struct uv_net_stream *s) { return (uv_stream_t *)&s->tcp; }
static uv_handle_t *stream_handle(struct uv_net_stream *s) { return (uv_handle_t *)&s->tcp; }
size_t uv_net_stream_bytes(void) { return sizeof(struct uv_net_stream); }

/* ---- lifecycle ---- */

static void stream_end_run(struct io_task *t)
{
	struct uv_net_stream *s = CONTAINER_OF(t, struct uv_net_stream, end_task);
	if (s->is_connecting) {
		s->is_connecting = false;
		s->base.ops->on_connect(s->base.owner, s->end_why);
	} else if (s->offload && s->end_why == ERR_EOF && !s->is_read_requested && !s->is_broken) {
		s->is_ended = false; /* the owner has paused meanwhile, with input that it has not processed */
		s->offload->has_postponed_input = true;
	} else if (s->base.ops) {
		s->base.ops->on_end(s->base.owner, s->end_why);
	}
}

static struct uv_net_stream *stream_new(struct uv_io *u)
{
	struct uv_net_stream *s = NEW(struct uv_net_stream);
	s->base.io = &u->io;
	s->end_task.run = stream_end_run;
	/* Can fail only when it creates a socket, which it does not do here. */
	ASSERT(uv_tcp_init(&u->loop, &s->tcp) == 0);
	s->tcp.data = s;
	u->stream_count++;
	return s;
}

static void uv_stream_closed(uv_handle_t *handle)
{
	struct uv_net_stream *s = handle->data;
	struct uv_io *u = stream_io(s);
	uv_io_enter(u);
	u->stream_count--;
	if (s->base.ops) s->base.ops->on_close(s->base.owner);
	mem_free(s);
}

void uv_net_close_handle(struct uv_net_stream *s)
{
	uv_buffers_on_close(s);
	uv_close(stream_handle(s), uv_stream_closed);
}

void uv_net_close(struct io_stream *stream)
{
	struct uv_net_stream *s = stream_of(stream);
	if (s->is_closing) return;
	s->is_closing = true;
	s->buffers.has_dropped_output = uv_net_pending_bytes(stream) > 0;
	list_remove_if_linked(&s->end_task.link);
	if (s->offload)
		uv_offload_close(s->offload);
	else
		uv_net_close_handle(s);
}

void uv_net_end(struct uv_net_stream *s, enum err why)
{
	if (s->is_ended || s->is_closing) return;
	s->is_ended = true;
	s->end_why = why;
	io_defer(s->base.io, &s->end_task);
	if (s->is_reading && !s->offload) uv_read_stop(stream_uv(s));
	s->is_reading = false;
}

/* ---- reading ---- */

static uint8_t *scratch_of(struct uv_io *u)
{
	if (!u->scratch) u->scratch = mem_alloc(UV_IO_SCRATCH_BYTES);
	return u->scratch;
}

static void stream_on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *buf)
{
	struct uv_net_stream *s = handle->data;
	(void)suggested;
	size_t n = UV_IO_SCRATCH_BYTES;
	uint8_t *p = s->base.ops->on_alloc ? s->base.ops->on_alloc(s->base.owner, &n) : NULL;
	if (!p) {
		p = scratch_of(stream_io(s));
		n = UV_IO_SCRATCH_BYTES;
	}
	ASSERT(n > 0);
	*buf = uv_buf_init((char *)p, (unsigned)size_min(n, INT32_MAX));
}

static void stream_on_read(uv_stream_t *tcp, ssize_t n, const uv_buf_t *buf)
{
	struct uv_net_stream *s = tcp->data;
	uv_io_enter(stream_io(s));
	if (n > 0) {
		uv_buffers_on_read(s, (size_t)n);
		s->base.ops->on_read(s->base.owner, (const uint8_t *)buf->base, (size_t)n);
	} else if (n < 0) {
		s->is_broken = s->is_broken || n != UV_EOF;
		uv_net_end(s, uv_err((int)n));
	}
}

void uv_net_read(struct io_stream *stream, bool on)
{
	struct uv_net_stream *s = stream_of(stream);
	s->is_read_requested = on;
	const bool should_read = on && s->is_connected && !s->is_ended && !s->is_closing;
	if (should_read == s->is_reading) return;
	s->is_reading = should_read;
	if (!should_read) uv_buffers_on_read(s, 0);
	if (s->offload) {
		if (should_read) uv_offload_read_start(s->offload);
		return;
	}
	if (!should_read) {
		uv_read_stop(stream_uv(s));
		return;
	}
	int r = uv_read_start(stream_uv(s), stream_on_alloc, stream_on_read);
	if (r != 0) {
		s->is_reading = false;
		s->is_broken = true;
		uv_net_end(s, uv_err(r));
	}
}

/* ---- writing ---- */

void uv_net_write_done(struct uv_net_stream *s, enum err e)
{
	if (s->is_closing) return;
	uv_io_enter(stream_io(s));
	if (e != OK) {
		s->is_broken = true;
		if (!s->is_ended && !s->base.reads_to_end) {
			uv_net_end(s, e);
			return;
		}
		/* on_end was called already, or follows the input; the memory must still be returned. */
	}
	if (s->base.ops->on_drain) s->base.ops->on_drain(s->base.owner);
}

static void stream_drained(uv_write_t *req, int status)
{
	struct uv_net_write *w = CONTAINER_OF(req, struct uv_net_write, req);
	struct uv_net_stream *s = w->s;
	mem_free(w);
	s->pending = NULL;
	uv_net_write_done(s, uv_err(status));
}

static enum io_write stream_write_failed(struct uv_net_stream *s, int status)
{
	s->is_broken = true;
	if (!s->base.reads_to_end) uv_net_end(s, uv_err(status));
	return IO_BROKEN;
}

/* Passes the rest, which the kernel did not accept, to libuv. */
static enum io_write stream_write_rest(struct uv_net_stream *s, uv_buf_t *bufs, unsigned count)
{
	struct uv_net_write *w = NEW(struct uv_net_write);
	w->s = s;
	const int r = uv_write(&w->req, stream_uv(s), bufs, count, stream_drained);
	if (r == 0) {
		s->pending = w;
		return IO_PENDING;
	}
	mem_free(w);
	return stream_write_failed(s, r);
}

enum io_write uv_net_write(struct io_stream *stream, const struct slice *v, unsigned count)
{
	struct uv_net_stream *s = stream_of(stream);
	ASSERT(!s->pending);
	ASSERT(s->is_connected);
	if (s->is_closing || s->is_broken) return IO_BROKEN;
	uv_buffers_on_write(s, v, count);
	if (s->offload) return uv_offload_write(s->offload, v, count);
	uv_buf_t bufs[IO_WRITE_SLICES_MAX];
	size_t total = 0;
	unsigned used = 0;
	for (unsigned i = 0; i < count; i++) {
		if (v[i].n == 0) continue;
		/* uv_buf_t has no const; writing only reads. */
		bufs[used++] = (uv_buf_t) { .base = (char *)(uintptr_t)v[i].p, .len = v[i].n };
		total += v[i].n;
	}
	if (total == 0) return IO_WRITTEN;
	int n = uv_try_write(stream_uv(s), bufs, used);
	if (n == UV_EAGAIN) n = 0;
	if (n < 0) return stream_write_failed(s, n);
	size_t written = (size_t)n;
	if (written == total) return IO_WRITTEN;
	unsigned first = 0;
	while (written >= bufs[first].len) written -= bufs[first++].len;
	bufs[first].base += written;
	bufs[first].len -= written;
	return stream_write_rest(s, bufs + first, used - first);
}

size_t uv_net_pending_bytes(const struct io_stream *stream)
{
	const struct uv_net_stream *s = stream_of(stream);
	if (s->offload) return uv_offload_pending_bytes(s->offload);
	return s->pending ? uv_stream_get_write_queue_size((const uv_stream_t *)&s->tcp) : 0;
}

size_t uv_net_unacked_bytes(const struct io_stream *stream)
{
	const struct uv_net_stream *s = stream_of(stream);
	uv_os_fd_t fd;
	int bytes = 0;
	if (s->is_closing || uv_fileno((const uv_handle_t *)&s->tcp, &fd) != 0) return 0;
	return ioctl(fd, SIOCOUTQ, &bytes) == 0 && bytes > 0 ? (size_t)bytes : 0;
}

void uv_net_close_write(struct io_stream *stream)
{
	struct uv_net_stream *s = stream_of(stream);
	ASSERT(!s->pending);
	uv_os_fd_t fd;
	if (s->is_closing || uv_fileno(stream_handle(s), &fd) != 0) return;
	(void)shutdown(fd, SHUT_WR); /* fails only if the peer has reset the connection, which reading reports */
}

void uv_net_acknowledge(struct io_stream *stream)
{
	struct uv_net_stream *s = stream_of(stream);
	const int on = 1;
	uv_os_fd_t fd;
	if (s->is_closing || uv_fileno(stream_handle(s), &fd) != 0) return;
	(void)setsockopt(fd, IPPROTO_TCP, TCP_QUICKACK, &on, sizeof on); /* optional */
}

bool uv_net_has_hung_up(const struct io_stream *stream)
{
	const struct uv_net_stream *s = stream_of(stream);
	struct pollfd watched = { .events = POLLRDHUP };
	const bool is_open = !s->is_closing && uv_fileno((const uv_handle_t *)&s->tcp, &watched.fd) == 0;
	return is_open && poll(&watched, 1, 0) > 0;
}

/* With the highest number of probes, the kernel does not close a connection that would have survived without them. */
void uv_net_keep_alive(struct io_stream *stream, uint64_t interval_ns)
{
	enum { INTERVAL_MAX_S = 60, PROBES_MAX = 127 };
	struct uv_net_stream *s = stream_of(stream);
	const int on = 1, probes = PROBES_MAX,
		  seconds = (int)u64_min(u64_max(interval_ns / NS_PER_S, 1), INTERVAL_MAX_S);
	uv_os_fd_t fd;
	if (s->is_closing || uv_fileno(stream_handle(s), &fd) != 0) return;

	(void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &seconds, sizeof seconds); /* all are optional */
	(void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &seconds, sizeof seconds);
	(void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPCNT, &probes, sizeof probes);
	(void)setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof on);
}

/* The answer to a single probe or retransmission may be under way. */
bool uv_net_is_unreachable(const struct io_stream *stream, uint64_t silent_ns)
{
	const struct uv_net_stream *s = stream_of(stream);
	struct tcp_info info = { 0 };
	socklen_t bytes = sizeof info;
	uv_os_fd_t fd;
	if (s->is_closing || uv_fileno((const uv_handle_t *)&s->tcp, &fd) != 0) return false;
	if (getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &bytes) != 0) return false;

	return (info.tcpi_probes > 1 || info.tcpi_retransmits > 1) && MILLIS(info.tcpi_last_ack_recv) >= silent_ns;
}

/* ---- addresses ---- */

static enum err addr_parse(const char *host, uint16_t port, struct sockaddr_storage *out)
{
	if (uv_ip4_addr(host, port, (struct sockaddr_in *)out) == 0) return OK;
	if (uv_ip6_addr(host, port, (struct sockaddr_in6 *)out) == 0) return OK;
	return ERR_INVALID;
}

static void addr_print(const struct sockaddr_storage *from, struct io_addr *out)
{
	*out = (struct io_addr) { 0 };
	if (from->ss_family == AF_INET) {
		const struct sockaddr_in *in = (const struct sockaddr_in *)from;
		ASSERT(uv_ip4_name(in, out->host, sizeof out->host) == 0);
		out->port = ntohs(in->sin_port);
	} else if (from->ss_family == AF_INET6) {
		const struct sockaddr_in6 *in6 = (const struct sockaddr_in6 *)from;
		/* Shows the peer of an IPv4 connection on a dual-stack socket as IPv4. */
		if (IN6_IS_ADDR_V4MAPPED(&in6->sin6_addr))
			ASSERT(uv_inet_ntop(AF_INET, in6->sin6_addr.s6_addr + 12, out->host, sizeof out->host) == 0);
		else
			ASSERT(uv_ip6_name(in6, out->host, sizeof out->host) == 0);
		out->port = ntohs(in6->sin6_port);
	}
}

void uv_net_addr(const struct io_stream *stream, bool is_peer, struct io_addr *out)
{
	const struct uv_net_stream *s = stream_of(stream);
	struct sockaddr_storage ss = { 0 };
	int n = sizeof ss;
	/* For a stream that is not connected, both calls fail and leave ss unchanged. */
	if (is_peer)
		(void)uv_tcp_getpeername(&s->tcp, (struct sockaddr *)&ss, &n);
	else
		(void)uv_tcp_getsockname(&s->tcp, (struct sockaddr *)&ss, &n);
	addr_print(&ss, out);
}

/* ---- connecting ---- */

static void stream_connected(struct uv_net_stream *s)
{
	s->is_connected = true;
	(void)uv_tcp_nodelay(&s->tcp, 1); /* optional */
	uv_buffers_on_connect(s);
}

static void stream_on_connect(uv_connect_t *req, int status)
{
	struct uv_net_connect *c = CONTAINER_OF(req, struct uv_net_connect, req);
	struct uv_net_stream *s = c->s;
	mem_free(c);
	if (s->is_closing) return;
	uv_io_enter(stream_io(s));
	s->is_connecting = false;
	if (status == 0)
		stream_connected(s);
	else
		s->is_broken = s->is_ended = true;
	const bool is_read_requested = s->is_read_requested;
	s->base.ops->on_connect(s->base.owner, uv_err(status));
	if (is_read_requested && s->is_read_requested && !s->is_closing) uv_net_read(&s->base, true);
}

enum err uv_net_connect(struct io *io, const char *host, uint16_t port, const struct io_stream_ops *ops, void *owner,
	struct io_stream **out)
{
	struct sockaddr_storage addr;
	enum err e = addr_parse(host, port, &addr);
	if (e != OK) return e;
	struct uv_net_stream *s = stream_new(uv_io_of(io));
	s->is_connecting = true;
	struct uv_net_connect *c = NEW(struct uv_net_connect);
	c->s = s;
	const int r = uv_tcp_connect(&c->req, &s->tcp, (const struct sockaddr *)&addr, stream_on_connect);
	if (r != 0) mem_free(c);
	if (r == UV_EMFILE || r == UV_ENFILE) {
		uv_net_close(&s->base); /* has no owner yet, so there is no callback */
		return ERR_FILES;
	}
	io_stream_own(&s->base, ops, owner);
	if (r != 0) {
		/* Errors such as a missing route are known at once, but reported like a failed attempt. */
		s->is_broken = true;
		uv_net_end(s, uv_err(r));
	}
	*out = &s->base;
	return OK;
}

/* ---- listening ---- */

static struct uv_net_listener *listener_of(const struct io_listener *l)
{
	return CONTAINER_OF((struct io_listener *)(uintptr_t)l, struct uv_net_listener, base);
}

struct io_stream *uv_net_adopt(struct uv_io *u, int fd)
{
	struct uv_net_stream *s = stream_new(u);
	s->is_connected = uv_tcp_open(&s->tcp, fd) == 0;
	if (s->is_connected) return &s->base;
	(void)close(fd);
	uv_net_close(&s->base);
	return NULL;
}

static void listener_accept(struct uv_net_listener *l, int fd)
{
	const struct io_stream *adopted = uv_net_adopt(uv_io_of(l->base.io), fd);
	if (!adopted) return;
	struct uv_net_stream *s = stream_of(adopted);
	stream_connected(s);
	l->base.ops->on_accept(l->base.owner, &s->base);
	ASSERT(s->base.ops || s->is_closing);
}

static bool accept_error_is_temporary(int code)
{
	/* The connection was closed before accept; the next one may work (accept(2)). */
	return code == EINTR || code == ECONNABORTED || code == EPROTO || code == EPERM || code == ENETDOWN ||
	       code == EHOSTUNREACH || code == ENETUNREACH;
}

static void listener_on_poll(uv_poll_t *poll, int status, int events)
{
	struct uv_net_listener *l = poll->data;
	(void)status;
	(void)events;
	uv_io_enter(uv_io_of(l->base.io));
	for (unsigned i = 0; i < ACCEPT_BATCH && !l->is_closing; i++) {
		const int fd = accept4(l->fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
		if (fd >= 0) {
			listener_accept(l, fd);
			continue;
		}
		const int code = errno;
		if (code == EAGAIN) return;
		if (accept_error_is_temporary(code)) continue;
		uv_poll_stop(&l->poll);
		io_timer_start(l->base.io, &l->pause, ACCEPT_PAUSE_NS);
		if (l->base.ops->on_accept_error) l->base.ops->on_accept_error(l->base.owner, uv_err(code));
		return;
	}
}

static void listener_pause_fired(struct io_timer *t)
{
	struct uv_net_listener *l = CONTAINER_OF(t, struct uv_net_listener, pause);
	ASSERT(uv_poll_start(&l->poll, UV_READABLE, listener_on_poll) == 0);
}

static enum err socket_bind(int fd, const struct sockaddr_storage *addr, int backlog)
{
	const int on = 1, off = 0;
	const bool is_ip6 = addr->ss_family == AF_INET6;
	const socklen_t n = is_ip6 ? sizeof(struct sockaddr_in6) : sizeof(struct sockaddr_in);
	if (setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) != 0) return uv_err(errno);
	/* Accepts IPv4 on "::" as well, whatever the system's default is. */
	if (is_ip6 && setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &off, sizeof off) != 0) return uv_err(errno);
	if (bind(fd, (const struct sockaddr *)addr, n) != 0) return uv_err(errno);
	if (listen(fd, backlog) != 0) return uv_err(errno);
	return OK;
}

enum err uv_net_listen(struct io *io, const char *host, uint16_t port, int backlog, const struct io_listener_ops *ops,
	void *owner, struct io_listener **out)
{
	struct uv_io *u = uv_io_of(io);
	struct sockaddr_storage addr;
	enum err e = addr_parse(host, port, &addr);
	if (e != OK) return e;
	const int fd = socket(addr.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	if (fd < 0) return uv_err(errno);
	e = socket_bind(fd, &addr, backlog);
	struct uv_net_listener *l = NEW(struct uv_net_listener);
	*l = (struct uv_net_listener) { .base = { io, ops, owner }, .fd = fd, .pause.fire = listener_pause_fired };
	if (e == OK) e = uv_err(uv_poll_init(&u->loop, &l->poll, fd));
	if (e != OK) {
		(void)close(fd);
		mem_free(l);
		return e;
	}
	l->poll.data = l;
	ASSERT(uv_poll_start(&l->poll, UV_READABLE, listener_on_poll) == 0);
	u->listener_count++;
	*out = &l->base;
	return OK;
}

void uv_net_listener_addr(const struct io_listener *listener, struct io_addr *out)
{
	struct sockaddr_storage ss = { 0 };
	socklen_t n = sizeof ss;
	ASSERT(getsockname(listener_of(listener)->fd, (struct sockaddr *)&ss, &n) == 0);
	addr_print(&ss, out);
}

static void listener_closed(uv_handle_t *handle)
{
	struct uv_net_listener *l = handle->data;
	struct uv_io *u = uv_io_of(l->base.io);
	uv_io_enter(u);
	u->listener_count--;
	if (l->base.ops->on_close) l->base.ops->on_close(l->base.owner);
	mem_free(l);
}

void uv_net_listener_close(struct io_listener *listener)
{
	struct uv_net_listener *l = listener_of(listener);
	if (l->is_closing) return;
	l->is_closing = true;
	io_timer_stop(l->base.io, &l->pause);
	/* Removes the socket from the poll set at once, so it can be closed here, and the port is free when this
	 * returns. */
	uv_close((uv_handle_t *)&l->poll, listener_closed);
	(void)close(l->fd);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* A non-blocking socket with deadlines: reads and writes wait with poll. TLS uses the same functions; OpenSSL tells
 * what to wait for. The kernel has no event for the progress of output that it has taken, so waits sample it. */
#include <openssl/err.h>
#include <openssl/ssl.h>

#include <errno.h>
#include <linux/sockios.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "connection/api.h"
#include "thebes/net.h"

#define SAMPLE_NS MILLIS(100)
enum { POLL_MS_MAX = 3600 * 1000, VANISHED_MS = 15 * 1000, VANISHED_RETRANSMITS = 4 };

uint64_t clock_ns(void)
{
	struct timespec t;
	(void)clock_gettime(CLOCK_MONOTONIC, &t);
	return (uint64_t)t.tv_sec * NS_PER_S + (uint64_t)t.tv_nsec;
}

/* Waits until the socket is ready or has an error. Returns false at the deadline. */
static bool channel_wait(int fd, short events, uint64_t until_ns)
{
	for (;;) {
		uint64_t now = clock_ns();
		uint64_t wait_ms = until_ns > now ? (until_ns - now + NS_PER_MS - 1) / NS_PER_MS : 0;
		struct pollfd p = { .fd = fd, .events = events };
		int rv = poll(&p, 1, (int)u64_min(wait_ms, POLL_MS_MAX));
		if (rv > 0) return true;
		if (rv < 0 && errno != EINTR) return true; /* the next call reports the error */
		if (until_ns <= clock_ns()) return false;
	}
}

/* A server that only does not read, as under a quota, still has its segments and window probes acknowledged. */
static bool peer_has_vanished(int fd)
{
	struct tcp_info info;
	socklen_t n = sizeof info;
	return getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &n) == 0 && info.tcpi_last_ack_recv >= VANISHED_MS &&
	       info.tcpi_retransmits + info.tcpi_probes >= VANISHED_RETRANSMITS;
}

/* The rule is that of conn_check_progress. */
static void channel_sample_output(struct channel *c)
{
	const uint64_t now = clock_ns();
	int bytes = 0;
	if (c->unacked_bytes == 0 || now - c->sampled_ns < SAMPLE_NS) return;
	if (ioctl(c->fd, SIOCOUTQ, &bytes) != 0) bytes = 0;

	if (bytes >= NET_BACKLOG_BYTES_MIN && (size_t)bytes < c->unacked_bytes) c->progress_ns = now;
	c->has_vanished = bytes > 0 && peer_has_vanished(c->fd);
	c->unacked_bytes = (size_t)bytes;
	c->sampled_ns = now;
}

/* Like channel_wait, for an open connection. Also returns false as soon as the server has vanished. */
static bool channel_wait_sampling(struct channel *c, short events, uint64_t until_ns)
{
	for (;;) {
		const uint64_t step_until_ns = c->unacked_bytes ? u64_min(until_ns, clock_ns() + SAMPLE_NS) : until_ns;
		const bool is_ready = channel_wait(c->fd, events, step_until_ns);
		channel_sample_output(c);
		if (is_ready || c->has_vanished || step_until_ns == until_ns) return is_ready;
	}
}

/* ---- connecting ---- */

/* Returns 0 or errno. */
static int connect_within(int fd, const struct addrinfo *a, uint64_t until_ns)
{
	int error = 0;
	socklen_t n = sizeof error;
	if (connect(fd, a->ai_addr, a->ai_addrlen) == 0) return 0;
	if (errno != EINPROGRESS) return errno;
	if (!channel_wait(fd, POLLOUT, until_ns)) return ETIMEDOUT;
	return getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &n) == 0 ? error : errno;
}

bool channel_dial(struct channel *c, const struct target *t, uint64_t until_ns, char *why)
{
	struct addrinfo want = { .ai_socktype = SOCK_STREAM }, *found = NULL;
	int rv = getaddrinfo(t->host, t->port, &want, &found), last = 0, one = 1;
	if (rv != 0) {
		(void)snprintf(why, WHY_BYTES, "unknown host %s (%s): set the server with --server or THEBES_URL",
			t->host, gai_strerror(rv));
		return false;
	}
	for (struct addrinfo *a = found; a && c->fd < 0; a = a->ai_next) {
		c->fd = socket(a->ai_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
		last = c->fd < 0 ? errno : connect_within(c->fd, a, until_ns);
		if (last != 0) channel_close(c);
	}
	freeaddrinfo(found);
	if (c->fd < 0) {
		(void)snprintf(why, WHY_BYTES,
			"no server at %s:%s (%s): start one with `thebes server -js`, or set its address with --server",
			t->host, t->port, strerror(last));
		return false;
	}
	(void)setsockopt(c->fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
	return true;
}

void channel_close(struct channel *c)
{
	secure_free(c->ssl);
	if (c->fd >= 0) (void)close(c->fd);
	*c = (struct channel) { .fd = -1 };
}

/* ---- TLS ---- */

/* Returns the events that OpenSSL needs, or 0 for another result. */
static short wanted_events(const struct channel *c, int rv)
{
	switch (SSL_get_error(c->ssl, rv)) {
	case SSL_ERROR_WANT_READ: return POLLIN;
	case SSL_ERROR_WANT_WRITE: return POLLOUT;
	default: return 0;
	}
}

bool channel_secure(struct channel *c, const struct options *o, const struct target *t, uint64_t until_ns, char *why)
{
	c->ssl = secure_new(o, t->host, why);
	if (!c->ssl || SSL_set_fd(c->ssl, c->fd) != 1) return false;
	for (;;) {
		ERR_clear_error();
		int rv = SSL_connect(c->ssl);
		if (rv == 1) return true;
		short events = wanted_events(c, rv);
		if (events == 0) {
			secure_explain(c->ssl, t->host, why);
			return false;
		}
		if (!channel_wait(c->fd, events, until_ns)) {
			(void)snprintf(why, WHY_BYTES, "timeout during the TLS handshake with %s:%s", t->host, t->port);
			return false;
		}
	}
}

/* ---- bytes ---- */

/* Like send and recv, with errno EAGAIN and *events set if the caller must wait. */
static ssize_t write_some(struct channel *c, const uint8_t *p, size_t n, short *events)
{
	size_t done = 0;
	*events = POLLOUT;
	if (!c->ssl) return send(c->fd, p, n, MSG_NOSIGNAL);
	ERR_clear_error();
	int rv = SSL_write_ex(c->ssl, p, n, &done);
	if (rv == 1) return (ssize_t)done;
	*events = wanted_events(c, rv);
	errno = *events ? EAGAIN : EPIPE;
	return -1;
}

static ssize_t read_some(struct channel *c, uint8_t *to, size_t capacity, short *events)
{
	size_t done = 0;
	*events = POLLIN;
	if (!c->ssl) return recv(c->fd, to, capacity, 0);
	ERR_clear_error();
	int rv = SSL_read_ex(c->ssl, to, capacity, &done);
	if (rv == 1) return (ssize_t)done;
	*events = wanted_events(c, rv);
	errno = *events ? EAGAIN : EPIPE;
	return -1;
}

static void explain_vanishing(char *why) { (void)snprintf(why, WHY_BYTES, "the server is no longer reachable"); }

static void explain_close(struct channel *c, char *why)
{
	if (why[0]) return; /* a more precise message exists */
	if (c->ssl && ERR_peek_error()) {
		secure_explain(c->ssl, "", why);
		return;
	}
	(void)snprintf(why, WHY_BYTES, "the server closed the connection");
}

bool channel_write(struct channel *c, const uint8_t *p, size_t n, uint64_t timeout_ns, char *why)
{
	for (uint64_t written_ns = clock_ns(); n > 0;) {
		short events;
		ssize_t done = write_some(c, p, n, &events);
		if (done > 0) {
			p += done;
			n -= (size_t)done;
			c->unacked_bytes += (size_t)done;
			written_ns = clock_ns();
		} else if (done < 0 && errno == EAGAIN) {
			const uint64_t idle_ns = clock_ns() - u64_max(written_ns, c->progress_ns);
			if (c->has_vanished || idle_ns >= timeout_ns) {
				(void)snprintf(why, WHY_BYTES, "timeout: the server does not read our data");
				if (c->has_vanished) explain_vanishing(why);
				return false;
			}
			(void)channel_wait_sampling(c, events, clock_ns() + SAMPLE_NS);
		} else if (done == 0 || errno != EINTR) {
			explain_close(c, why);
			return false;
		}
	}
	return true;
}

int channel_read(struct channel *c, uint8_t *to, size_t capacity, uint64_t until_ns, char *why)
{
	for (bool was_ready = false;;) {
		short events;
		ssize_t n = read_some(c, to, capacity, &events);
		if (n > 0) {
			c->read_ns = clock_ns();
			return (int)n;
		}
		if (n < 0 && errno == EAGAIN) {
			if (was_ready) c->progress_ns = clock_ns(); /* a part of a TLS record */
			was_ready = channel_wait_sampling(c, events, until_ns);
			if (was_ready) continue;
			if (c->has_vanished) explain_vanishing(why);
			return c->has_vanished ? -1 : 0;
		} else if (n == 0 || errno != EINTR) {
			explain_close(c, why);
			return -1;
		}
	}
}

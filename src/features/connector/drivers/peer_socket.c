/* SPDX-License-Identifier: Apache-2.0 */
#include "peer_socket.h"

#include <errno.h>
#include <fcntl.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <unistd.h>

#define CLOSED_TEXT "the other side has closed it"
enum { CALL_BYTES_MAX = 1024 * 1024 };

/* clang-format off */
#define SESSION_FUNCTIONS(X)                                                                                           \
	X(SSL_new) X(SSL_free) X(SSL_set_fd) X(SSL_ctrl) X(SSL_connect) X(SSL_read) X(SSL_write) X(SSL_get_error)      \
	X(ERR_get_error) X(ERR_clear_error) X(ERR_reason_error_string)
/* clang-format on */
/* The context is one of the system's OpenSSL (tls_peer.c), so its sessions are too. */
struct peer_tls {
	SESSION_FUNCTIONS(LIBRARY_POINTER)
	struct tls_peer peer;
	SSL_CTX *context;
	SSL *session; /* NULL while the socket is closed */
};
#define SYMBOL(name) { #name, offsetof(struct peer_tls, name) },
static const struct driver_symbol session_symbols[] = { SESSION_FUNCTIONS(SYMBOL) };
#undef SYMBOL
static const struct driver_library session_library = { LIBSSL_FILE, "libssl3", session_symbols,
	COUNT_OF(session_symbols) };

/* Takes the result of a call that has not succeeded. Returns the event to wait for, or 0 at the end. */
static short peer_tls_note_result(struct peer_socket *s, int result)
{
	const struct peer_tls *t = s->tls;
	const int code = errno, error = t->SSL_get_error(t->session, result);
	if (error == SSL_ERROR_WANT_READ) return POLLIN;
	if (error == SSL_ERROR_WANT_WRITE) return POLLOUT;
	const char *reason = t->ERR_reason_error_string(t->ERR_get_error());
	t->ERR_clear_error();
	if (!reason) reason = error == SSL_ERROR_SYSCALL && code ? strerror(code) : CLOSED_TEXT;
	if (!s->end) s->end = reason;
	return 0;
}

static bool peer_tls_prepare(struct peer_socket *s, struct driver *d)
{
	struct peer_tls *t = s->tls = NEW(struct peer_tls);
	t->peer = (struct tls_peer) { d, d->definition->hosts[0].name, &session_library };
	if (!driver_load(d, &session_library, t)) return false;
	t->context = tls_peer_context_new(&t->peer);
	return t->context && tls_peer_configure(&t->peer, t->context);
}

static bool peer_tls_connect(struct peer_socket *s, struct driver *d)
{
	if (!s->tls && !peer_tls_prepare(s, d)) return false;
	struct peer_tls *t = s->tls;
	const uint64_t deadline_ms = driver_deadline_ms(DRIVER_CONNECT_S);
	t->session = t->SSL_new(t->context);
	if (!t->session || !t->SSL_set_fd(t->session, s->fd)) return driver_fail(d, "TLS cannot be set up");
	(void)t->SSL_ctrl(
		t->session, SSL_CTRL_MODE, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER, NULL);
	t->ERR_clear_error();
	for (int result; (result = t->SSL_connect(t->session)) != 1;) {
		const short event = peer_tls_note_result(s, result);
		if (!event || driver_clock_ms() >= deadline_ms)
			return driver_fail(
				d, "TLS with %s failed: %s", t->peer.host, event ? "no answer in time" : s->end);
		(void)poll(&(struct pollfd) { s->fd, event, 0 }, 1, DRIVER_READ_MS);
	}
	return true;
}

bool peer_socket_open(struct peer_socket *s, struct driver *d)
{
	const struct connector_host *host = &d->definition->hosts[0];
	s->end = NULL;
	s->fd = driver_connect(d, host->name, host->port);
	if (s->fd < 0) return false;
	if (fcntl(s->fd, F_SETFL, O_NONBLOCK) != 0)
		return driver_fail(d, "a socket cannot be set up: %s", strerror(errno));
	return !d->definition->scheme->has_tls || peer_tls_connect(s, d);
}

void peer_socket_close(struct peer_socket *s)
{
	if (s->tls) {
		s->tls->SSL_free(s->tls->session);
		s->tls->session = NULL;
	}
	(void)close(s->fd);
	s->fd = -1;
}

static size_t peer_socket_count(struct peer_socket *s, ssize_t result)
{
	if (result > 0) return (size_t)result;
	if (s->tls)
		(void)peer_tls_note_result(s, (int)result);
	else if (!s->end && (result == 0 || (errno != EAGAIN && errno != EINTR)))
		s->end = result == 0 ? CLOSED_TEXT : strerror(errno);
	return 0;
}

size_t peer_socket_read(struct peer_socket *s, uint8_t *to, size_t bytes_max)
{
	const size_t bytes = size_min(bytes_max, CALL_BYTES_MAX);
	ASSERT(bytes > 0);
	return peer_socket_count(
		s, s->tls ? s->tls->SSL_read(s->tls->session, to, (int)bytes) : read(s->fd, to, bytes));
}

size_t peer_socket_write(struct peer_socket *s, struct slice bytes)
{
	bytes = slice_first(bytes, CALL_BYTES_MAX);
	if (bytes.n == 0 || s->end) return 0;
	return peer_socket_count(
		s, s->tls ? s->tls->SSL_write(s->tls->session, bytes.p, (int)bytes.n) : write(s->fd, bytes.p, bytes.n));
}

/* SPDX-License-Identifier: Apache-2.0 */
/* One timer for each session. Before login it is the timeout of PROXY header, TLS handshake and login. Afterwards it sends a PING,
 * unless data came within the interval and the round trip time is recent. */
#include "client_internal.h"

#define PROXY_HEADER_TIMEOUT_NS SECONDS(5)
#define PING_FIRST_NS SECONDS(2)
#define PING_RTT_AGE_NS (3600 * NS_PER_S)

static void client_timer_start(struct client *c, uint64_t ns) { io_timer_start(c->clients->io, &c->timer, ns); }

static uint64_t client_ping_interval_ns(const struct client *c)
{
	uint64_t own_ns = c->conn.websocket ? c->clients->websocket.ping_interval_ns : 0;
	return own_ns ? own_ns : c->clients->options.ping_interval_ns;
}

static uint64_t client_auth_timeout_ns(const struct client *c)
{
	uint64_t own_ns = c->conn.websocket ? c->clients->websocket.auth_timeout_ns : 0;
	return own_ns ? own_ns : c->clients->options.auth_timeout_ns;
}

/* Returns true if the client gets INFO in plain text unless it begins a handshake soon. */
static bool client_awaits_fallback(const struct client *c) { return c->needs_info && c->tls_open; }

void client_timer_arm_hello(struct client *c)
{
	c->timer.fire = client_timer_fired;
	const struct client_options *o = &c->clients->options;
	c->is_login_required = auth_is_required_for(c->clients->auth, client_connection_type(c));
	client_timer_start(c, c->is_tls_pending           ? o->tls_timeout_ns
			      : client_awaits_fallback(c) ? o->tls_fallback_ns
			      : c->awaits_proxy_header    ? PROXY_HEADER_TIMEOUT_NS
			      : c->is_login_required      ? client_auth_timeout_ns(c)
							  : client_ping_interval_ns(c));
}

void client_timer_arm_first_ping(struct client *c)
{
	c->is_login_required = false;
	uint64_t ns = u64_min(client_ping_interval_ns(c), PING_FIRST_NS);
	client_timer_start(c, ns + io_random_u64(c->clients->io) % (ns / 5 + 1));
}

static bool client_ping_is_due(const struct client *c, uint64_t now)
{
	bool rtt_is_old = c->rtt_ns == 0 || now - c->ping_sent_ns > PING_RTT_AGE_NS;
	bool only_answered = c->last_in_ns <= c->ping_sent_ns + c->rtt_ns; /* nothing came after the PONG */
	return rtt_is_old || only_answered || now - c->last_in_ns >= client_ping_interval_ns(c);
}

/* The PONG would wait behind the input of a paused client, or the PING behind output that the client is reading. And if
 * a paused client has closed its socket, a PING would make its kernel discard the data that it has not sent yet. */
static bool client_ping_would_wait(const struct client *c)
{
	const bool is_paused = quota_gate_slowed_by(c->gate) || c->conn.wait || conn_awaits_admission(&c->conn);
	return is_paused || c->is_at_barrier || conn_is_draining(&c->conn);
}

static void client_ping(struct client *c, uint64_t now)
{
	if (c->pings_out + 1 > c->clients->options.ping_max) {
		c->clients->stats.stale++;
		client_line(c, DIAG_DEBUG, "Stale Client Connection - Closing");
		client_error(c, WIRE_ERROR_STALE, SLICE_NULL, SLICE_NULL);
		return;
	}
	c->pings_out++;
	c->ping_sent_ns = now;
	conn_write(&c->conn, WIRE_PING_LINE);
}

void client_timer_fired(struct io_timer *t)
{
	struct client *c = CONTAINER_OF(t, struct client, timer);
	if (c->is_tls_pending) {
		client_line(c, DIAG_ERROR, "TLS handshake timeout");
		client_close(c, CLOSE_TLS_HANDSHAKE);
		return;
	}
	if (client_awaits_fallback(c)) {
		client_send_info(c);
		client_await_hello(c);
		return;
	}
	if (c->awaits_proxy_header) {
		client_line(c, DIAG_WARN, "Error reading PROXY protocol header: timeout");
		client_close_flushed(c, CLOSE_PROTOCOL);
		return;
	}
	if (c->is_login_required && c->state == CLIENT_HELLO) {
		client_line(c, DIAG_ERROR, "authentication timeout");
		client_error(c, WIRE_ERROR_AUTH_TIMEOUT, SLICE_NULL, SLICE_NULL);
		return;
	}
	if (c->conn.has_hung_up) {
		const bool is_done = client_end_subs(c);
		if (!is_done) client_timer_start(c, 0);
		return;
	}
	uint64_t now = io_now_ns(c->clients->io);
	const bool would_wait = client_ping_would_wait(c);
	if (conn_check_life(&c->conn) || would_wait || client_renews_leases(c)) c->pings_out = 0;
	if (!would_wait && client_ping_is_due(c, now)) client_ping(c, now);
	if (c->state != CLIENT_CLOSED) client_timer_start(c, client_ping_interval_ns(c));
}

void client_pong(struct client *c)
{
	c->pings_out = 0;
	if (c->ping_sent_ns) c->rtt_ns = u64_max(1, io_now_ns(c->clients->io) - c->ping_sent_ns);
}

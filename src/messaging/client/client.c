/* SPDX-License-Identifier: Apache-2.0 */
/* The lifecycle of a session: sends INFO, runs operations, closes with a reason. A closing session releases its
 * subscriptions and its account at once, and is freed when the conn has closed. */
#include "client_internal.h"

#include "thebes/proxy_header.h"

const char *close_reason_text(enum close_reason r)
{
	static const char *const texts[CLOSE_REASON_COUNT] = {
#define CLOSE_REASON(name, text) [CLOSE_##name] = text,
#include "thebes/close_reasons.def"
#undef CLOSE_REASON
	};
	return r < CLOSE_REASON_COUNT ? texts[r] : "";
}

/* Returns the close reason for an -ERR that closes the session. */
static enum close_reason client_reason_of(enum wire_error e)
{
	static const uint8_t reasons[WIRE_ERROR_COUNT] = {
		[WIRE_ERROR_UNKNOWN_OP] = CLOSE_PARSE_ERROR,
		[WIRE_ERROR_PROTOCOL] = CLOSE_PROTOCOL,
		[WIRE_ERROR_CONTROL_LINE] = CLOSE_MAX_CONTROL_LINE,
		[WIRE_ERROR_PAYLOAD] = CLOSE_MAX_PAYLOAD,
		[WIRE_ERROR_CONNECT_JSON] = CLOSE_PROTOCOL,
		[WIRE_ERROR_CONNECT_PROTOCOL] = CLOSE_BAD_PROTOCOL_VERSION,
		[WIRE_ERROR_NO_RESPONDERS] = CLOSE_NO_RESPONDERS_HEADERS,
		[WIRE_ERROR_HEADERS] = CLOSE_HEADER_VIOLATION,
		[WIRE_ERROR_AUTHORIZATION] = CLOSE_AUTH_FAILURE,
		[WIRE_ERROR_AUTH_TIMEOUT] = CLOSE_AUTH_TIMEOUT,
		[WIRE_ERROR_USER_EXPIRED] = CLOSE_AUTH_EXPIRED,
		[WIRE_ERROR_USER_REVOKED] = CLOSE_REVOKED,
		[WIRE_ERROR_ACCOUNT_EXPIRED] = CLOSE_AUTH_EXPIRED,
		[WIRE_ERROR_ACCOUNT_REGISTRATION] = CLOSE_MISSING_ACCOUNT,
		[WIRE_ERROR_TLS_REQUIRED] = CLOSE_TLS_HANDSHAKE,
		[WIRE_ERROR_CONNECTIONS] = CLOSE_MAX_CONNECTIONS,
		[WIRE_ERROR_ACCOUNT_CONNECTIONS] = CLOSE_MAX_ACCOUNT_CONNECTIONS,
		[WIRE_ERROR_THROTTLED] = CLOSE_MAX_CONNECTIONS,
		[WIRE_ERROR_STALE] = CLOSE_STALE,
		[WIRE_ERROR_ROUTE_PORT] = CLOSE_WRONG_PORT,
		[WIRE_ERROR_LEAF_PORT] = CLOSE_WRONG_PORT,
		[WIRE_ERROR_WRONG_PORT] = CLOSE_WRONG_PORT,
	};
	return reasons[e];
}

struct slice client_user(const struct client *c)
{
	struct slice name = auth_session_name(&c->session);
	return name.n ? name : SLICE("N/A");
}

void client_line(struct client *c, enum diag_level level, const char *fmt, ...)
{
	if (!diag_is_on(c->clients->diag, level)) return;
	struct buf line = { 0 };
	va_list ap;
	va_start(ap, fmt);
	buf_vprintf(&line, fmt, ap);
	va_end(ap);
	bool is_v6 = strchr(c->peer.host, ':') != NULL;
	diag_line(c->clients->diag, level, "%s%s%s:%u - cid:%llu - %.*s", is_v6 ? "[" : "", c->peer.host,
		is_v6 ? "]" : "", c->peer.port, (unsigned long long)c->id, SLICE_FMT(buf_slice(&line)));
	buf_deinit(&line);
}

enum { ERROR_WORK = 20 }; /* with its line in the log */

void client_error(struct client *c, enum wire_error e, struct slice a, struct slice b)
{
	if (c->state == CLIENT_CLOSED) return;
	struct buf *line = &c->clients->line;
	c->conn.net->work += ERROR_WORK;
	buf_clear(line);
	wire_error_append(line, e, a, b);
	conn_write(&c->conn, buf_slice(line));
	if (wire_error_closes(e)) client_close_flushed(c, client_reason_of(e));
}

/* ---- closing ---- */

static size_t cookies_bytes(const struct client_cookies *k)
{
	return sizeof *k + k->user.n + k->pass.n + k->token.n + k->jwt.n;
}

static void client_free(struct client *c)
{
	if (c->cookies) explicit_bzero(c->cookies, cookies_bytes(c->cookies));
	mem_free(c->cookies);
	object_routes_deinit(&c->object_routes);
	map_deinit(&c->subs);
	wire_connect_deinit(&c->connect);
	c->clients->count--;
	mem_free(c);
}

/* Removes subscriptions in slices: removing a million takes seconds, and would block the loop. They receive nothing
 * meanwhile. */
static void client_drop_subs_timer(struct io_timer *t)
{
	struct client *c = CONTAINER_OF(t, struct client, timer);
	if (!client_drop_subs(c))
		io_timer_start(c->clients->io, t, 0);
	else if (c->conn.state == CONN_CLOSED)
		client_free(c);
}

void client_close_session(struct client *c)
{
	client_drop_leases(c);
	c->clients->uncounted_count -= c->session.is_uncounted;
	auth_session_close(&c->session);
}

/* A client that closes its socket with unread deliveries resets the connection. */
static bool close_is_by_client(enum close_reason why)
{
	return why == CLOSE_CLIENT || why == CLOSE_CLIENT_SLOWED || why == CLOSE_READ_ERROR || why == CLOSE_WRITE_ERROR;
}

/* Releases everything but the conn. */
static void client_detach(struct client *c, enum close_reason why)
{
	ASSERT(c->state != CLIENT_CLOSED && why != CLOSE_NONE);
	bool was_open = c->state == CLIENT_OPEN;
	struct client_facts f;
	c->state = CLIENT_CLOSED;
	c->reason = why;
	client_line(c, DIAG_DEBUG, "Client connection closed: %s", close_reason_text(why));
	if (close_is_by_client(why)) client_abandon_jobs(c);
	client_facts_of(c, &f);
	clients_note_end(c->clients, f, was_open, c->connect.user, &c->roles);
	client_roles_clear(&c->roles);
	io_timer_stop(c->clients->io, &c->timer);
	auth_login_cancel(&c->login);
	c->timer.fire = client_drop_subs_timer;
	client_drop_subs_timer(&c->timer);
	quota_gate_free(&c->gate);
	client_drop_barriers(c);
	client_close_session(c);
	list_remove(&c->link);
	c->clients->open_count--;
	map_del(&c->clients->by_id, map_key_u64(&c->id));
}

void client_close(struct client *c, enum close_reason why)
{
	if (c->state != CLIENT_CLOSED) client_detach(c, why);
	conn_close(&c->conn);
}

void client_close_flushed(struct client *c, enum close_reason why)
{
	if (c->state != CLIENT_CLOSED) client_detach(c, why);
	conn_close_flushed(&c->conn);
}

void client_kick(struct client *c, struct slice by)
{
	client_line(c, DIAG_INFO, "Connection of user \"%.*s\" closed at the request of %.*s",
		SLICE_FMT(client_user(c)), SLICE_FMT(by));
	client_close_flushed(c, CLOSE_KICKED);
}

enum close_reason close_reason_of_end(enum conn_end why)
{
	static const uint8_t reasons[] = {
		[CONN_END_EOF] = CLOSE_CLIENT,
		[CONN_END_READ] = CLOSE_READ_ERROR,
		[CONN_END_WRITE] = CLOSE_WRITE_ERROR,
		[CONN_END_DEADLINE] = CLOSE_SLOW_DEADLINE,
		[CONN_END_TLS] = CLOSE_TLS_HANDSHAKE,
		[CONN_END_UNTRUSTED] = CLOSE_AUTH_FAILURE,
		[CONN_END_MEMORY] = CLOSE_READ_ERROR,
		[CONN_END_SLOW] = CLOSE_SLOW_PENDING,
	};
	return reasons[why];
}

static void client_on_end(struct conn *conn, enum conn_end why)
{
	struct client *c = CONTAINER_OF(conn, struct client, conn);
	if (why == CONN_END_DEADLINE) {
		c->clients->stats.slow_consumers++;
		c->clients->stats.slow_deadline++;
		client_line(c, DIAG_INFO,
			"Slow Consumer Detected: WriteDeadline of %llus exceeded with %zu bytes pending",
			(unsigned long long)(c->clients->net->write_deadline_ns / NS_PER_S), conn_pending_bytes(conn));
	}
	if (why == CONN_END_SLOW) {
		c->clients->stats.slow_consumers++;
		c->clients->stats.slow_pending++;
		client_line(c, DIAG_INFO,
			"Slow Consumer Detected: %zu bytes pending while memory_budget is used up, in account %.*s",
			conn_pending_bytes(conn),
			SLICE_FMT(c->session.account ? c->session.account->name : SLICE("none")));
	}
	if (why == CONN_END_TLS)
		client_line(c, conn_count_refusal(conn), "TLS handshake error: %s", conn_tls_error(conn));
	if (why == CONN_END_UNTRUSTED) client_error(c, WIRE_ERROR_AUTHORIZATION, SLICE_NULL, SLICE_NULL);
	if (c->state != CLIENT_CLOSED)
		client_detach(c, quota_gate_was_abandoned(c->gate) ? CLOSE_CLIENT_SLOWED : close_reason_of_end(why));
}

/* The session goes on publishing. Its timer ends the subscriptions, which would take messages from their queue groups. */
static void client_on_hangup(struct conn *conn)
{
	struct client *c = CONTAINER_OF(conn, struct client, conn);
	if (c->state != CLIENT_OPEN) return;
	quota_gate_on_hangup(c->gate);
	c->clients->uncounted_count += auth_session_uncount(&c->session);
	io_timer_start(c->clients->io, &c->timer, 0);
}

static void client_on_closed(struct conn *conn)
{
	struct client *c = CONTAINER_OF(conn, struct client, conn);
	ASSERT(c->state == CLIENT_CLOSED);
	if (!io_timer_is_armed(&c->timer)) client_free(c); /* else after the last subscription */
}

/* ---- received operations ---- */

/* Headers from a client without header support are reported before any other error, once the line is complete. */
static bool is_headers_violation(enum wire_error e, struct slice in)
{
	if (e == WIRE_ERROR_AUTHORIZATION || e == WIRE_ERROR_CONTROL_LINE || in.n < 5) return false;
	return slice_eq_nocase(slice_first(in, 4), SLICE("HPUB")) && (in.p[4] == ' ' || in.p[4] == '\t');
}

/* Logs the error with the start of the line. CONNECT is not logged because it contains secrets. */
void client_refuse(struct client *c, enum wire_error e, struct slice in)
{
	enum { SHOWN_BYTES_MAX = 64 };
	const uint8_t *lf = memchr(in.p, '\n', in.n);
	struct slice shown = slice_first(in, size_min(lf ? (size_t)(lf - in.p) : in.n, SHOWN_BYTES_MAX));
	if (shown.n && shown.p[shown.n - 1] == '\r') shown.n--;
	const bool is_connect = (in.p[0] | 0x20) == 'c';
	if (is_connect) shown = SLICE("CONNECT");
	if (!c->connect.headers && is_headers_violation(e, in)) e = WIRE_ERROR_HEADERS;
	if (e == WIRE_ERROR_AUTHORIZATION)
		client_line(c, DIAG_ERROR, "authentication error");
	else if (e == WIRE_ERROR_CONTROL_LINE && is_connect)
		client_line(c, DIAG_ERROR, "%s: CONNECT, with its JWT or token, is longer than max_connect_line",
			wire_error_text(e));
	else
		client_line(c, DIAG_ERROR, "%s: \"%.*s\"",
			wire_error_text(e)[0] ? wire_error_text(e) : "Protocol Violation", SLICE_FMT(shown));
	client_error(c, e, SLICE_NULL, SLICE_NULL);
}

/* Begins the handshake, or closes the session if this second has had tls.connection_rate_limit of them. */
static void client_start_tls(struct client *c)
{
	struct clients *s = c->clients;
	int64_t limit = s->options.handshakes_per_s_max;
	uint64_t now_ns = io_now_ns(s->io);
	if (now_ns >= s->handshakes.until_ns) {
		s->handshakes.until_ns = now_ns + SECONDS(1);
		s->handshakes.count = s->handshakes.refused_count = 0;
	}
	if (limit <= 0 || s->handshakes.count < (uint64_t)limit) {
		s->handshakes.count++;
		conn_secure(&c->conn, s->tls);
		return;
	}
	if (s->handshakes.refused_count++ == 0)
		diag_line(s->diag, DIAG_WARN,
			"Rejected connections due to TLS rate limiting: tls.connection_rate_limit is %lld",
			(long long)limit);
	diag_count(s->diag, COUNTER_handshakes_throttled);
	client_error(c, WIRE_ERROR_THROTTLED, SLICE_NULL, SLICE_NULL);
}

/* If both plain and TLS connections are allowed, the first byte decides: a TLS handshake record or a letter. A
 * reload after INFO may have disabled one of the two. */
static bool client_detect_tls(struct client *c, uint8_t first)
{
	enum { TLS_HANDSHAKE_RECORD = 0x16 };
	c->tls_open = false;
	c->is_tls_pending = c->clients->tls && (first == TLS_HANDSHAKE_RECORD || !c->clients->options.allow_non_tls);
	if (c->needs_info && !c->is_tls_pending) client_send_info(c);
	client_timer_arm_hello(c);
	if (c->is_tls_pending) client_start_tls(c);
	return c->is_tls_pending;
}

/* Runs the received operations until net.work reaches the limit, and returns the bytes consumed. */
static size_t client_run(struct client *c, const uint8_t *p, size_t n, uint64_t work_max)
{
	struct conn *conn = &c->conn;
	size_t used = 0;
	struct wire_op op;
	while (used < n && client_can_run(c, work_max)) {
		switch (wire_parse(&c->parser, slice_of(p + used, n - used), &op)) {
		case WIRE_OP:
			if (client_has_barriers(c) && client_stop_at_barrier(c, &op)) return used;
			client_op_run(c, &op);
			used += op.used;
			if (c->needs_previews) used += client_run_previewed(c, slice_of(p + used, n - used), work_max);
			if (c->state == CLIENT_CLOSED) return n;
			continue;
		case WIRE_BODY: conn_expect(conn, op.used + op.total_bytes + 2); return used;
		case WIRE_MORE: return used;
		case WIRE_BAD: client_refuse(c, op.error, slice_of(p + used, n - used)); return n;
		}
		UNREACHABLE();
	}
	return used;
}

static size_t client_read(struct client *c, const uint8_t *p, size_t n)
{
	struct conn *conn = &c->conn;
	c->last_in_ns = c->clients->now_ns = io_now_ns(c->clients->io);
	if (c->tls_open && client_detect_tls(c, p[0])) return 0;
	struct net *net = conn->net;
	if (net_turn_is_full(net, c->has_yielded)) {
		conn_yield(conn, false);
		return 0;
	}
	uint64_t work_max = u64_max(NET_TURN_WORK_MAX, net->work + NET_INPUT_WORK_MIN);
	size_t used =
		client_is_metered(c) ? client_run_metered(c, slice_of(p, n), work_max) : client_run(c, p, n, work_max);
	/* Replies count as pending output too: a client that sends requests and never reads is a slow consumer. */
	if (c->state != CLIENT_CLOSED && conn_pending_bytes_max(conn) > c->clients->options.max_pending_bytes)
		(void)client_check_pending(c, conn_pending_bytes(conn));
	c->has_yielded = net->work >= work_max;
	if (c->has_yielded)
		conn_yield(conn, true);
	else
		conn_flush_replies(conn);
	return used;
}

/* As in nats-server, the header is optional. The handshake or the login begins after it. */
static size_t client_read_proxy_header(struct client *c, struct slice in)
{
	struct proxy_header header;
	const enum proxy_verdict verdict = proxy_header_parse(in, &header);
	if (verdict == PROXY_HEADER_INCOMPLETE) return 0;
	if (verdict == PROXY_HEADER_INVALID) {
		client_line(c, DIAG_WARN, "Error reading PROXY protocol header: %s", header.problem);
		client_close_flushed(c, CLOSE_PROTOCOL);
		return in.n;
	}

	if (header.source.host[0]) {
		client_line(c, DIAG_DEBUG, "PROXY header names %s, port %u", header.source.host, header.source.port);
		c->peer = header.source;
	}
	c->awaits_proxy_header = false;
	client_await_hello(c);

	const struct slice rest = slice_from(in, header.bytes);
	if (rest.n == 0 || c->is_tls_pending) return header.bytes;
	return header.bytes + client_read(c, rest.p, rest.n);
}

static size_t client_on_data(struct conn *conn, const uint8_t *p, size_t n)
{
	struct client *c = CONTAINER_OF(conn, struct client, conn);
	return c->awaits_proxy_header ? client_read_proxy_header(c, slice_of(p, n)) : client_read(c, p, n);
}

static void client_on_secure(struct conn *conn)
{
	struct client *c = CONTAINER_OF(conn, struct client, conn);
	c->is_tls_pending = false;
	client_line(c, DIAG_DEBUG, "TLS handshake complete");
	if (c->needs_info) client_send_info(c);
	client_timer_arm_hello(c);
}

/* A subscriber that reads only a trickle must not slow down its publishers forever. */
static bool client_owes_whole_writes(const struct conn *conn)
{
	return client_slows_publishers(CONTAINER_OF((uintptr_t)conn, struct client, conn));
}

static bool client_is_excused(const struct conn *conn)
{
	return client_renews_leases(CONTAINER_OF((uintptr_t)conn, struct client, conn));
}

static struct io_addr client_get_peer(const struct conn *conn)
{
	return CONTAINER_OF((uintptr_t)conn, struct client, conn)->peer;
}

static const struct conn_ops client_conn_ops = {
	.on_data = client_on_data,
	.on_secure = client_on_secure,
	.on_end = client_on_end,
	.on_hangup = client_on_hangup,
	.owes_whole_writes = client_owes_whole_writes,
	.is_excused = client_is_excused,
	.get_peer = client_get_peer,
	.on_closed = client_on_closed,
};

/* ---- starting ---- */

void client_parser_arm(struct client *c)
{
	const struct client_options *o = &c->clients->options;
	bool is_open = c->state == CLIENT_OPEN || auth_is_open_for(c->clients->auth, client_connection_type(c));
	c->parser.verbs = is_open ? WIRE_FROM_CLIENT : WIRE_BIT(WIRE_CONNECT);
	c->parser.forbidden = is_open ? WIRE_ERROR_UNKNOWN_OP : WIRE_ERROR_AUTHORIZATION;
	c->parser.control_line_max = o->max_control_line_bytes;
	c->parser.connect_line_max = o->max_connect_line_bytes;
	c->parser.payload_max = o->max_payload_bytes;
	int64_t account_max = auth_session_max_payload(&c->session);
	if (account_max >= 0 && account_max < (int64_t)c->parser.payload_max)
		c->parser.payload_max = (uint32_t)account_max;
}

void client_opened(struct client *c)
{
	struct client_facts f;
	c->state = CLIENT_OPEN;
	conn_charge_to(&c->conn, &c->session.account->memory);
	client_parser_arm(c);
	client_facts_of(c, &f);
	clients_report_event(c->clients, &f, CLIENT_EVENT_CONNECTED);
	c->conn.net->work += c->subs.count;
	client_subs_recheck(c);
	if (c->conn.has_hung_up) client_on_hangup(&c->conn); /* a CONNECT in the waiting input */
}

static void info_for_websocket(const struct clients *s, struct wire_info *info)
{
	info->host = s->websocket.host;
	info->port = s->websocket.port;
	info->tls_required = s->websocket.tls != NULL;
	info->tls_verify = s->websocket.tls && s->websocket.tls_verify;
	info->tls_available = false;
	info->auth_required = auth_is_required_for(s->auth, AUTH_CONNECTION_WEBSOCKET);
	info->connect_urls = s->websocket_urls;
	info->connect_url_count = s->websocket_url_count;
}

enum info_kind { INFO_PLAIN, INFO_OF_LOGIN, INFO_TO_LEAVE };

static void client_write_info(struct client *c, enum info_kind kind)
{
	struct wire_info info = c->clients->info;
	if (c->conn.websocket) info_for_websocket(c->clients, &info);
	info.ldm |= kind == INFO_TO_LEAVE;
	if (kind == INFO_OF_LOGIN) {
		info.connect_info = true;
		info.remote_account = c->session.account->name;
		info.acc_is_sys = c->session.account->is_system;
	}
	info.client_id = c->id;
	if (c->state != CLIENT_OPEN) info.nonce = slice_of_str(c->nonce);
	if (c->state == CLIENT_OPEN) info.max_payload = c->parser.payload_max;
	if (!c->awaits_proxy_header) info.client_ip = slice_of_str(c->peer.host); /* hides the balancer's address */
	struct buf *line = &c->clients->line;
	buf_clear(line);
	wire_info_append(line, &info);
	conn_write(&c->conn, buf_slice(line));
	c->needs_info = false;
}

void client_send_info(struct client *c) { client_write_info(c, INFO_PLAIN); }
void client_send_login_info(struct client *c) { client_write_info(c, INFO_OF_LOGIN); }

bool client_ask_to_leave(struct client *c)
{
	bool understands = c->state == CLIENT_OPEN && c->connect.protocol >= 1 && c->pong_seen;
	if (understands) client_write_info(c, INFO_TO_LEAVE);
	return understands;
}

/* The caller opens the conn, and sets the peer. */
static struct client *client_new(struct clients *s)
{
	struct client *c = NEW(struct client);
	c->clients = s;
	c->id = ++s->id_last;
	c->sink.ops = &client_sink_ops;
	c->start_ns = c->last_in_ns = io_now_ns(s->io);
	c->start_wall_ns = io_wall_ns(s->io);
	wire_connect_init(&c->connect);
	list_init(&c->barriers);
	if (auth_needs_nonce(s->auth)) auth_nonce_make(s->auth, c->nonce);
	map_init(&c->subs, io_random_u64(s->io), client_sub_key);
	client_roles_init(&c->roles, c->subs.seed);
	s->count++;
	s->open_count++;
	list_push_back(&s->open, &c->link);
	map_put(&s->by_id, c);
	s->stats.total_connections++;
	return c;
}

static struct client *client_greet(struct clients *s, struct io_stream *stream)
{
	struct client *c = client_new(s);
	io_stream_peer(stream, &c->peer);
	conn_open(&c->conn, s->net, stream, &client_conn_ops, s->mem_quota);
	client_line(c, DIAG_DEBUG, "Client connection created");
	client_parser_arm(c);
	c->awaits_proxy_header = s->options.proxy_protocol;
	c->needs_info = s->tls && s->options.tls_first;
	if (!c->needs_info) client_send_info(c);
	return c;
}

void clients_refuse(struct clients *s, struct io_stream *stream)
{
	struct client *c = client_greet(s, stream);
	client_line(c, DIAG_ERROR, "%s", wire_error_text(WIRE_ERROR_CONNECTIONS));
	client_error(c, WIRE_ERROR_CONNECTIONS, SLICE_NULL, SLICE_NULL);
}

void client_await_hello(struct client *c)
{
	const struct clients *s = c->clients;
	c->tls_open = s->tls && (c->needs_info ? s->options.tls_fallback_ns > 0 : s->options.allow_non_tls);
	c->is_tls_pending = s->tls && !c->tls_open && !c->awaits_proxy_header;
	if (c->needs_info && !s->tls) client_send_info(c); /* a reload has switched TLS off meanwhile */
	client_timer_arm_hello(c);
	if (c->is_tls_pending) client_start_tls(c);
}

void clients_accept(struct clients *s, struct io_stream *stream)
{
	if (clients_counted(s) >= s->options.max_connections) {
		clients_refuse(s, stream);
		return;
	}
	client_await_hello(client_greet(s, stream));
}

static struct client_cookies *cookies_copy(const struct client_cookies *from)
{
	if (cookies_bytes(from) == sizeof *from) return NULL;
	struct client_cookies *copy = mem_alloc(cookies_bytes(from));
	struct slice *texts[] = { &copy->user, &copy->pass, &copy->token, &copy->jwt };
	uint8_t *at = (uint8_t *)(copy + 1);
	*copy = *from;
	for (size_t i = 0; i < COUNT_OF(texts); at += texts[i++]->n) {
		if (texts[i]->n) memcpy(at, texts[i]->p, texts[i]->n);
		texts[i]->p = at;
	}
	return copy;
}

void clients_accept_websocket(
	struct clients *s, struct conn *conn, const struct io_addr *peer, const struct client_cookies *cookies)
{
	ASSERT(conn->websocket);
	struct client *c = client_new(s);
	c->peer = *peer;
	c->cookies = cookies_copy(cookies);
	conn_move(&c->conn, conn, &client_conn_ops, s->mem_quota);
	conn_resume(&c->conn);
	client_line(c, DIAG_DEBUG, "Client connection created over WebSocket");
	client_parser_arm(c);
	client_send_info(c);
	client_timer_arm_hello(c);
	if (clients_counted(s) <= s->options.max_connections) return;
	client_line(c, DIAG_ERROR, "%s", wire_error_text(WIRE_ERROR_CONNECTIONS));
	client_error(c, WIRE_ERROR_CONNECTIONS, SLICE_NULL, SLICE_NULL);
}

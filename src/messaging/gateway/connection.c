/* SPDX-License-Identifier: Apache-2.0 */
/* connection — the lifecycle of a gateway connection, its input, and PING. A closed one carries nothing from then on, and
 * is freed when its conn has closed and its subs are removed. */
#include "gateway_internal.h"

#include "thebes/congestion.h"

#define DROP_LINE_NS SECONDS(10)
enum {
	ADDED_HEADER_BYTES = 64 * 1024,     /* beyond max_payload: a server adds headers to stored messages */
	WORK_MIN = 16 * NET_INPUT_WORK_MIN, /* in any case: a gateway has the messages of many clients */
};

void gateway_line(const struct gateway *g, enum diag_level level, const char *format, ...)
{
	if (!diag_is_on(g->gateways->diag, level)) return;
	struct buf line = { 0 };
	va_list ap;
	va_start(ap, format);
	buf_vprintf(&line, format, ap);
	va_end(ap);
	bool is_v6 = strchr(g->peer.host, ':') != NULL;
	diag_line(g->gateways->diag, level, "%s%s%s:%u - gid:%llu - %.*s", is_v6 ? "[" : "", g->peer.host,
		is_v6 ? "]" : "", g->peer.port, (unsigned long long)g->id, SLICE_FMT(buf_slice(&line)));
	buf_deinit(&line);
}

void gateway_note_drop(struct gateway *g, const char *why, struct slice subject)
{
	uint64_t now = io_now_ns(g->gateways->io);
	g->gateways->stats.dropped_msgs++;
	if (g->drop_logged_ns && now - g->drop_logged_ns < DROP_LINE_NS) return;
	g->drop_logged_ns = now;
	gateway_line(g, DIAG_ERROR, "%s: a message to \"%.*s\" is dropped at the gateway of cluster %s", why,
		SLICE_FMT(slice_first(subject, GATEWAY_NAME_BYTES_MAX)), buf_str(&g->other.cluster));
}

void gateway_enter(struct gateway *g, enum gateway_state to)
{
	static const unsigned sources[] = {
		[GATEWAY_CHECKING] = 1u << GATEWAY_CONNECT_WAIT,
		[GATEWAY_INFO_WAIT] = 1u << GATEWAY_CHECKING,
		[GATEWAY_ACCEPTANCE_WAIT] = 1u << GATEWAY_INFO_WAIT,
		[GATEWAY_OPEN] = 1u << GATEWAY_INFO_WAIT | 1u << GATEWAY_ACCEPTANCE_WAIT,
		[GATEWAY_CLOSED] = (1u << GATEWAY_CLOSED) - 1,
	};
	ASSERT(sources[to] & 1u << g->state);
	if (!g->is_outbound && g->state < GATEWAY_OPEN && to >= GATEWAY_OPEN) {
		ASSERT(g->gateways->opening_count > 0);
		g->gateways->opening_count--;
	}
	g->state = to;
}

/* ---- closing ---- */

static void gateway_free(struct gateway *g)
{
	struct gateway_other *o = &g->other;
	struct buf *texts[] = { &o->cluster, &o->server_id, &o->server_name, &o->domain, &o->version, &o->hash,
		&o->ack_prefix, &g->further_queues.names };
	struct gateway_object_routes *r;
	ASSERT(g->state == GATEWAY_CLOSED && !g->remote && g->subs_bytes == 0 && list_is_empty(&g->expected));
	for (size_t i = 0; i < COUNT_OF(texts); i++) buf_deinit(texts[i]);
	for (size_t at = 0; (r = map_next(&g->object_routes, &at)) != NULL;) {
		object_routes_deinit(&r->routes);
		mem_free(r);
	}
	map_deinit(&g->object_routes);
	map_deinit(&g->subs);
	list_remove(&g->link);
	mem_free(g);
}

static void gateway_on_drop_timer(struct io_timer *t)
{
	struct gateway *g = CONTAINER_OF(t, struct gateway, timer);
	if (!gateway_subs_drop(g))
		io_timer_start(g->gateways->io, t, 0);
	else if (g->conn.state == CONN_CLOSED)
		gateway_free(g);
}

/* Releases everything but the conn and the subs. */
static void gateway_detach(struct gateway *g, const char *reason)
{
	struct gateways *s = g->gateways;
	struct gateway_remote *r = g->remote;
	bool was_open = g->state == GATEWAY_OPEN;
	if (g->state == GATEWAY_CLOSED) return;
	gateway_enter(g, GATEWAY_CLOSED);
	fair_queue_clear(&g->queue);
	s->stats.traffic.in_msgs += g->traffic.in_msgs;
	s->stats.traffic.in_bytes += g->traffic.in_bytes;
	s->stats.traffic.out_msgs += g->traffic.out_msgs;
	s->stats.traffic.out_bytes += g->traffic.out_bytes;
	gateway_line(g, was_open ? DIAG_INFO : DIAG_DEBUG, "Gateway connection %s cluster %s closed: %s",
		g->is_outbound ? "to" : "from", buf_str(&g->other.cluster), reason);
	list_remove_if_linked(&g->link_by_inbound);
	pull_tracker_lose(&s->pulls, (struct pull_way) { .link = g->id });
	auth_login_cancel(&g->login);
	auth_session_close(&g->user);
	io_timer_stop(s->io, &g->expiry_timer);
	g->remote = NULL;
	g->timer.fire = gateway_on_drop_timer;
	io_timer_start(s->io, &g->timer, 0);
	if (r) remote_on_gateway_closed(r, reason, was_open);
}

void gateway_close(struct gateway *g, const char *reason)
{
	gateway_count_backlog(g);
	gateway_detach(g, reason);
	conn_close(&g->conn);
}

void gateway_close_flushed(struct gateway *g, const char *reason)
{
	fair_queue_send_all(&g->queue);
	gateway_detach(g, reason);
	conn_close_flushed(&g->conn);
}

void gateway_refuse(struct gateway *g, const char *format, ...)
{
	struct buf raw = { 0 }, text = { 0 };
	va_list ap;
	va_start(ap, format);
	buf_vprintf(&raw, format, ap);
	va_end(ap);
	buf_append_clean(&text, buf_slice(&raw));
	if (!g->is_outbound) gateway_line(g, DIAG_ERROR, "Gateway connection refused: %s", buf_str(&text));
	conn_write(&g->conn, SLICE("-ERR '"));
	conn_write(&g->conn, buf_slice(&text));
	conn_write(&g->conn, SLICE("'\r\n"));
	gateway_close_flushed(g, buf_str(&text));
	buf_deinit(&raw);
	buf_deinit(&text);
}

bool gateway_check_pending(struct gateway *g, size_t bytes)
{
	const struct conf *conf = g->gateways->host.conf;
	const uint64_t limit = congestion_site_bytes_max(conf->max_pending_bytes, !conf->no_fast_producer_stall);
	if (bytes <= limit + g->first_interest_bytes) return true;
	gateway_count_slow(g);
	gateway_line(g, DIAG_WARN, "Slow Consumer Detected: MaxPending of %llu Exceeded", (unsigned long long)limit);
	gateway_close(g, "it reads too slowly");
	return false;
}

static void gateway_on_end(struct conn *conn, enum conn_end why)
{
	static const char *const reasons[] = {
		[CONN_END_EOF] = "the other side closed the connection",
		[CONN_END_READ] = "the connection broke",
		[CONN_END_WRITE] = "the connection broke",
		[CONN_END_DEADLINE] = "it accepted no data within write_deadline",
		[CONN_END_TLS] = "TLS failed",
		[CONN_END_UNTRUSTED] = "its certificate is no longer accepted",
		[CONN_END_MEMORY] = "the memory for messages is used up",
		[CONN_END_SLOW] = "it reads too slowly, and the memory for messages is used up",
	};
	struct gateway *g = CONTAINER_OF(conn, struct gateway, conn);
	if (why == CONN_END_DEADLINE || why == CONN_END_SLOW) gateway_count_slow(g);
	if (why == CONN_END_TLS && g->remote)
		redial_note_error(&g->remote->redial, REDIAL_REFUSED, "TLS handshake error: %s", conn_tls_error(conn));
	else if (why == CONN_END_TLS)
		gateway_line(g, conn_count_refusal(conn), "TLS gateway handshake error: %s", conn_tls_error(conn));
	gateway_count_backlog(g);
	gateway_detach(g, reasons[why]);
}

static void gateway_on_drain(struct conn *conn)
{
	fair_queue_on_drain(&CONTAINER_OF(conn, struct gateway, conn)->queue);
}

static void gateway_on_closed(struct conn *conn)
{
	struct gateway *g = CONTAINER_OF(conn, struct gateway, conn);
	ASSERT(g->state == GATEWAY_CLOSED);
	if (!io_timer_is_armed(&g->timer)) gateway_free(g); /* else after the last sub */
}

/* ---- PING ---- */

void gateway_send_ping(struct gateway *g)
{
	round_trip_on_ping(&g->round_trip, io_now_precise_ns(g->gateways->io));
	conn_write(&g->conn, WIRE_PING_LINE);
}

static void gateway_on_timer(struct io_timer *t)
{
	struct gateway *g = CONTAINER_OF(t, struct gateway, timer);
	const struct conf_gateway *conf = gateways_conf(g->gateways);
	/* A PING may wait behind other output, and a PONG behind other input. */
	if (conn_check_life(&g->conn)) g->ping.unanswered = 0;
	if (g->state != GATEWAY_OPEN) {
		gateway_close(g, "no answer in time; do both sides agree on TLS?");
	} else if (++g->ping.unanswered > conf->ping_max) {
		g->gateways->stats.stale_count++;
		if (conn_pending_bytes(&g->conn)) gateway_count_loss(g);
		gateway_close(g, "it does not answer PINGs");
	} else if (gateway_check_pending(g, conn_pending_bytes(&g->conn))) {
		gateway_send_ping(g);
		io_timer_start(g->gateways->io, t, conf->ping_interval_ns);
	}
}

/* ---- input ---- */

static bool gateway_expects(const struct gateway *g, enum leaf_verb verb)
{
	if (g->state == GATEWAY_CONNECT_WAIT || verb == LEAF_CONNECT)
		return g->state == GATEWAY_CONNECT_WAIT && verb == LEAF_CONNECT;
	if (verb == LEAF_MSG) return g->state == GATEWAY_OPEN && !g->is_outbound;
	if (verb == LEAF_SUB || verb == LEAF_UNSUB) return g->state != GATEWAY_INFO_WAIT && g->is_outbound;
	return true;
}

static void gateway_run(struct gateway *g, const struct leaf_op *op)
{
	enum { JSON_WORK = 100 };
	if (!gateway_expects(g, op->verb)) {
		gateway_refuse(g, "%s",
			wire_error_text(
				g->state == GATEWAY_CONNECT_WAIT ? WIRE_ERROR_AUTHORIZATION : WIRE_ERROR_UNKNOWN_OP));
		return;
	}
	/* No special line confirms a login: any further operation does, except an error. */
	if (g->state == GATEWAY_ACCEPTANCE_WAIT && op->verb != LEAF_ERR && op->verb != LEAF_INFO) gateway_open(g);
	if (op->verb == LEAF_INFO || op->verb == LEAF_CONNECT) g->conn.net->work += JSON_WORK + op->args.n / 4;
	switch (op->verb) {
	case LEAF_MSG: gateway_on_message(g, op); return;
	case LEAF_SUB:
	case LEAF_UNSUB: gateway_on_interest(g, op); return;
	case LEAF_PING: conn_write(&g->conn, WIRE_PONG_LINE); return;
	case LEAF_PONG: round_trip_on_pong(&g->round_trip, io_now_precise_ns(g->gateways->io)); return;
	case LEAF_INFO: handshake_on_info(g, op->args); return;
	case LEAF_CONNECT: handshake_on_connect(g, op->args); return;
	case LEAF_ERR: handshake_on_error(g, op->args); return;
	case LEAF_OK: return;
	}
}

/* Runs the received operations until net.work reaches the limit, and returns the bytes consumed. */
static size_t gateway_run_all(struct gateway *g, struct slice in, uint64_t work_max)
{
	struct net *net = g->conn.net;
	size_t used = 0;
	struct leaf_op op;
	while (used < in.n && g->state != GATEWAY_CHECKING && g->state != GATEWAY_CLOSED && net->work < work_max) {
		enum wire_result result = leaf_parse_with_account(&g->parser, slice_from(in, used), &op);
		if (result == WIRE_BODY) conn_expect(&g->conn, op.bytes);
		if (result == WIRE_BAD) gateway_refuse(g, "%s", wire_error_text(op.error));
		if (result != WIRE_OP) break;
		used += op.bytes;
		net->work++;
		gateway_run(g, &op);
		if (g->conn.wait) break;
	}
	return used;
}

static size_t gateway_on_data(struct conn *conn, const uint8_t *p, size_t n)
{
	struct gateway *g = CONTAINER_OF(conn, struct gateway, conn);
	struct net *net = conn->net;
	g->ping.input_ns = io_now_ns(g->gateways->io);
	if (g->has_yielded && net->work >= NET_TURN_WORK_MAX) {
		conn_yield(conn, false);
		return 0;
	}
	uint64_t work_max = u64_max(NET_TURN_WORK_MAX, net->work + WORK_MIN);
	size_t used = gateway_run_all(g, slice_of(p, n), work_max);
	if (g->state != GATEWAY_CLOSED && conn_pending_bytes_max(conn) > g->gateways->host.conf->max_pending_bytes)
		(void)gateway_check_pending(g, conn_pending_bytes(conn));
	if (g->state == GATEWAY_CLOSED) return n;
	g->has_yielded = net->work >= work_max;
	if (g->has_yielded)
		conn_yield(conn, true);
	else
		conn_flush_replies(conn);
	return used;
}

static void gateway_on_secure(struct conn *conn) { handshake_on_secure(CONTAINER_OF(conn, struct gateway, conn)); }

/* ---- opening ---- */

struct gateway *gateway_new(struct gateways *s, struct gateway_remote *remote, struct io_stream *stream)
{
	static const struct conn_ops ops = { .on_data = gateway_on_data,
		.on_secure = gateway_on_secure,
		.on_end = gateway_on_end,
		.on_drain = gateway_on_drain,
		.on_closed = gateway_on_closed };
	struct gateway *g = NEW(struct gateway);
	g->gateways = s;
	g->remote = remote;
	g->is_outbound = remote != NULL;
	g->state = remote ? GATEWAY_INFO_WAIT : GATEWAY_CONNECT_WAIT;
	g->id = ++*s->host.id_last;
	g->start_wall_ns = io_wall_ns(s->io);
	g->sink.ops = &gateway_sink_ops;
	g->timer.fire = gateway_on_timer;
	g->expiry_timer.fire = gateway_expire;
	map_init(&g->object_routes, s->accounts.seed, gateway_object_routes_key);
	g->parser.line_bytes_max = remote ? LEAF_LINE_BYTES_MAX : LEAF_LOGIN_BYTES_MAX;
	s->opening_count += !remote;
	map_init(&g->subs, io_random_u64(s->io), gateway_sub_key);
	fair_queue_init(&g->queue, &gateway_queue_ops, &g->conn, s->host.memory, g->subs.seed);
	list_init(&g->expected);
	list_push_back(&s->all, &g->link);
	io_stream_peer(stream, &g->peer);
	io_stream_local(stream, &g->local);
	conn_open(&g->conn, s->host.net, stream, &ops, s->host.memory);
	return g;
}

void gateway_open(struct gateway *g)
{
	struct gateways *s = g->gateways;
	const char *domain = s->host.conf->jetstream.domain;
	gateway_enter(g, GATEWAY_OPEN);
	gateway_line(g, DIAG_INFO, "%s \"%s\" (%s) registered",
		g->is_outbound ? "Outbound gateway connection to" : "Inbound gateway connection from",
		buf_str(&g->other.cluster), buf_str(&g->other.server_name));
	io_timer_start(s->io, &g->timer, u64_min(SECONDS(1), gateways_conf(s)->ping_interval_ns));
	if (g->is_outbound) {
		if (s->domain_prefix.n && slice_eq_str(buf_slice(&g->other.domain), domain))
			gateway_line(g, DIAG_WARN,
				"Both clusters have the JetStream domain \"%s\", so neither reaches the streams of the "
				"other: "
				"give each a jetstream.domain of its own",
				domain);
		remote_on_gateway_open(g->remote);
		return;
	}
	/* The other side may not know the limit. A message that is dropped costs it less than a closed connection. */
	g->parser.body_bytes_max =
		u64_max(s->host.conf->max_payload_bytes, g->other.payload_bytes_max) + ADDED_HEADER_BYTES;
	auth_session_close(&g->user);
	announce_new_accounts(s);
	list_push_back(&s->inbound, &g->link_by_inbound);
	handshake_send_info(g);
	announce_all(g);
	remotes_gossip(s, g);
}

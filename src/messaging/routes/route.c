/* SPDX-License-Identifier: Apache-2.0 */
/* A connection to another node: opening it from either side, frames, PINGs, and its end. A closed route releases its
 * peer at once and its interest in slices, and is freed when its conn has closed. */
#include "cluster_internal.h"

#define PROBE_NS SECONDS(2)

enum {
	GREETING_BYTES_MAX = 16 * 1024,
	WORK_MIN = 16 * NET_INPUT_WORK_MIN, /* in any case: a route has the messages of many clients */
};

static void route_timer_fired(struct io_timer *t);

void route_enter(struct route *r, enum route_state to)
{
	static const bool is_allowed[ROUTE_CLOSED + 1][ROUTE_CLOSED + 1] = {
		[ROUTE_CONNECTING] = { [ROUTE_GREETED] = true, [ROUTE_CLOSED] = true },
		[ROUTE_GREETED] = { [ROUTE_HELLO_WAIT] = true, [ROUTE_CLOSED] = true },
		[ROUTE_HELLO_WAIT] = { [ROUTE_OPEN] = true, [ROUTE_CLOSED] = true },
		[ROUTE_OPEN] = { [ROUTE_CLOSED] = true },
	};
	ASSERT(is_allowed[r->state][to]);
	ASSERT(to != ROUTE_OPEN || (r->node_id && r->node_name));
	r->state = to;
}

/* ---- the end ---- */

static void route_free(struct route *r)
{
	ASSERT(r->state == ROUTE_CLOSED && !r->dialer && !r->bridge.carrier);
	list_remove(&r->link);
	map_deinit(&r->subs);
	mem_free(r->node_id);
	mem_free(r->node_name);
	mem_free(r->client_url);
	mem_free(r->websocket_url);
	mem_free(r->links);
	if (r->password) explicit_bzero(r->password, strlen(r->password));
	mem_free(r->user);
	mem_free(r->password);
	mem_free(r);
}

static bool route_has_stream(const struct route *r)
{
	return r->conn.state != CONN_NEW && r->conn.state != CONN_CLOSED;
}

static void route_drop_subs_timer(struct io_timer *t)
{
	struct route *r = CONTAINER_OF(t, struct route, timer);
	if (!remote_subs_drop(r))
		io_timer_start(r->cluster->io, t, 0);
	else if (!route_has_stream(r))
		route_free(r);
}

static void route_log_end(const struct route *r, bool was_open, const char *why)
{
	struct diag *d = r->cluster->diag;
	if (was_open && r->channel == CLUSTER_MESSAGES)
		diag_line(d, DIAG_INFO, "Route to node %s is closed: %s", r->node_name, why);
	else
		diag_line(d, DIAG_DEBUG, "Route connection with %s:%u closed: %s", r->addr.host, r->addr.port, why);
}

/* Releases everything but the conn. The rest follows in the next turn, because this may run while a message is being
 * delivered. */
static void route_detach(struct route *r, const char *why)
{
	bool was_open = r->state == ROUTE_OPEN;
	struct dialer *d = r->dialer;
	route_enter(r, ROUTE_CLOSED);
	r->dialer = NULL;
	if (r->dial) net_dial_cancel(r->dial);
	r->dial = NULL;
	route_log_end(r, was_open, why);
	if (was_open) unsent_count_as_dropped(r);
	r->timer.fire = route_drop_subs_timer;
	io_timer_start(r->cluster->io, &r->timer, 0);
	backlog_route_closed(r);
	bridge_route_closed(r);
	if (d) dialer_route_ended(d, was_open, why);
	if (was_open) nodes_route_closed(r);
}

void route_close(struct route *r, const char *why)
{
	if (r->state == ROUTE_CLOSED) return;
	route_detach(r, why);
	if (!route_is_bridged(r)) conn_close(&r->conn);
}

void route_close_flushed(struct route *r, const char *why)
{
	backlog_flush(r);
	if (r->state != ROUTE_CLOSED) route_detach(r, why);
	if (!route_is_bridged(r)) conn_close_flushed(&r->conn);
}

static void route_on_end(struct conn *conn, enum conn_end why)
{
	struct route *r = CONTAINER_OF(conn, struct route, conn);
	static const char *const texts[] = {
		[CONN_END_EOF] = "the other side closed the connection",
		[CONN_END_READ] = "the connection broke",
		[CONN_END_WRITE] = "the connection broke",
		[CONN_END_DEADLINE] = "it accepted no data within write_deadline",
		[CONN_END_TLS] = "TLS failed",
		[CONN_END_UNTRUSTED] = "its certificate is no longer accepted",
		[CONN_END_MEMORY] = "the memory for messages is used up",
		[CONN_END_SLOW] = "it reads too slowly, and the memory for messages is used up",
	};
	if (r->state == ROUTE_CLOSED) return;
	if (why != CONN_END_TLS) {
		route_detach(r, texts[why]);
		return;
	}
	struct buf text = { 0 };
	buf_printf(&text, "TLS handshake failed: %s", conn_tls_error(conn));
	if (r->is_accepted && conn_count_refusal(conn) == DIAG_ERROR)
		cluster_log_refused(r->cluster, &r->addr, buf_str(&text));
	route_detach(r, buf_str(&text));
	buf_deinit(&text);
}

static void route_on_closed(struct conn *conn)
{
	struct route *r = CONTAINER_OF(conn, struct route, conn);
	ASSERT(r->state == ROUTE_CLOSED);
	if (!io_timer_is_armed(&r->timer)) route_free(r); /* else after the last subscription */
}

/* ---- output ---- */

void route_count_written(struct route *r, enum route_frame_kind kind, size_t frame_bytes)
{
	r->written_bytes += frame_bytes;
	if (kind != ROUTE_MESSAGE && kind != ROUTE_DATA) return;
	r->unsent.msgs++;
	r->unsent.bytes += frame_bytes;
}

void route_write(struct route *r, enum route_frame_kind kind, const struct slice *parts, unsigned count)
{
	uint8_t header[FRAME_HEADER_BYTES];
	size_t bytes = sizeof header;
	for (unsigned i = 0; i < count; i++) bytes += parts[i].n;
	route_count_written(r, kind, bytes);
	if (r->bridge.carrier) bridge_write(r, kind, parts, count);
	if (!conn_is_open(&r->conn)) return;
	route_frame_header(header, kind, parts, count);
	if (bytes > CONN_RESERVE_MAX) {
		conn_write(&r->conn, slice_of(header, sizeof header));
		for (unsigned i = 0; i < count; i++) conn_write(&r->conn, parts[i]);
		return;
	}
	uint8_t *to = conn_reserve(&r->conn, bytes);
	memcpy(to, header, sizeof header);
	to += sizeof header;
	for (unsigned i = 0; i < count; i++) {
		if (parts[i].n) memcpy(to, parts[i].p, parts[i].n);
		to += parts[i].n;
	}
	conn_commit(&r->conn, bytes);
}

void route_write_body(struct route *r, enum route_frame_kind kind)
{
	struct slice body = buf_slice(&r->cluster->body);
	route_write(r, kind, &body, 1);
}

size_t route_pending_bytes(const struct route *r)
{
	if (!route_is_bridged(r)) return conn_pending_bytes(&r->conn);
	return r->queue.bytes + r->bridge.sent_bytes - r->bridge.confirmed_bytes;
}

static void route_on_drain(struct conn *conn) { fair_queue_on_drain(&CONTAINER_OF(conn, struct route, conn)->queue); }

/* ---- input ---- */

static void route_on_data_frame(struct route *r, struct slice body)
{
	struct cluster *c = r->cluster;
	credits_on_data(r);
	c->delivering = r;
	if (c->host.on_data) c->host.on_data(c, slice_of_str(r->node_id), r->channel, body);
	c->delivering = NULL;
}

static void route_on_refuse(struct route *r, struct slice body)
{
	struct route_refuse refused;
	if (!route_refuse_decode(body, &refused)) {
		route_close(r, "it sent a malformed frame");
		return;
	}
	struct buf text = { 0 };
	buf_printf(&text, "it refused: %.*s", SLICE_FMT(refused.text));
	if (refused.why == REFUSED_DUPLICATE && r->dialer) {
		struct dialer *d = r->dialer;
		r->dialer = NULL;
		dialer_route_ended(d, false, NULL);
	}
	if (refused.why == REFUSED_FOREIGN)
		affiliation_on_refusal(r, buf_str(&text));
	else
		route_close(r, buf_str(&text));
	buf_deinit(&text);
}

void route_ping(struct route *r)
{
	round_trip_on_ping(&r->round_trip, io_now_precise_ns(r->cluster->io));
	const uint8_t features = ROUTE_TAKES_REDIRECTS;
	route_write(r, ROUTE_PING, &(struct slice) { &features, sizeof features }, 1);
}

static void route_on_ping(struct route *r, struct slice body)
{
	r->features = body.n ? body.p[0] : 0;
	route_write(r, ROUTE_PONG, NULL, 0);
}

void route_on_frame(struct route *r, const struct route_frame *f)
{
	if (f->kind == ROUTE_REFUSE) {
		route_on_refuse(r, f->body);
		return;
	}
	const bool is_of_handshake = f->kind == ROUTE_HELLO || f->kind == ROUTE_OCSP;
	if (f->kind != ROUTE_AFFILIATION && (r->state == ROUTE_OPEN) == is_of_handshake) {
		route_close(r, "it sent a frame that is not expected now");
		return;
	}
	switch (f->kind) {
	case ROUTE_HELLO: hello_on_frame(r, f->body); return;
	case ROUTE_OCSP: hello_on_status(r, f->body); return;
	case ROUTE_AFFILIATION: affiliation_on_frame(r, f->body); return;
	case ROUTE_PING: route_on_ping(r, f->body); return;
	case ROUTE_PONG: round_trip_on_pong(&r->round_trip, io_now_precise_ns(r->cluster->io)); return;
	case ROUTE_NODE: nodes_on_frame(r, f->body); return;
	case ROUTE_LAME_DUCK:
		r->is_lame = true;
		nodes_update_urls(r->cluster);
		return;
	case ROUTE_INTEREST: interest_on_frame(r, f->body); return;
	case ROUTE_MESSAGE: forward_on_frame(r, f->body); return;
	case ROUTE_DATA: route_on_data_frame(r, f->body); return;
	case ROUTE_LINKS: links_on_frame(r, f->body); return;
	case ROUTE_BRIDGE: bridge_on_frame(r, f->body); return;
	case ROUTE_WEBSOCKET: nodes_on_websocket_frame(r, f->body); return;
	case ROUTE_USED:
	case ROUTE_CREDIT: credits_on_frame(r, f); return;
	case ROUTE_REFUSE:
	case ROUTE_FRAME_KIND_END: break;
	}
	UNREACHABLE();
}

/* Runs complete frames until net.work reaches the limit, and returns the bytes consumed. */
static size_t route_run_frames(struct route *r, struct slice in, uint64_t work_max)
{
	static const char *const errors[] = {
		[FRAME_DAMAGED] = "it sent a damaged frame",
		[FRAME_TOO_LARGE] = "it sent a frame that is too large",
		[FRAME_UNKNOWN] = "it sent a frame of an unknown kind",
	};
	size_t used = 0;
	while (r->conn.net->work < work_max) {
		struct route_frame f;
		size_t limit = r->state == ROUTE_OPEN ? FRAME_BODY_BYTES_MAX : HELLO_BODY_BYTES_MAX;
		enum frame_result result = route_frame_parse(slice_from(in, used), limit, &f);
		if (result == FRAME_INCOMPLETE) {
			if (f.bytes) conn_expect(&r->conn, f.bytes);
			return used;
		}
		if (result == FRAME_COMPLETE)
			route_on_frame(r, &f);
		else
			route_close(r, errors[result]);
		if (r->state == ROUTE_CLOSED) return in.n;
		used += f.bytes;
	}
	return used;
}

/* Something else than a node has connected. Clients get the answer that they know from nats-server. */
static void route_on_stranger(struct route *r, struct slice in)
{
	enum { TLS_HANDSHAKE_RECORD = 0x16 };
	struct buf *line = &r->cluster->body;
	bool is_tls = in.p[0] == TLS_HANDSHAKE_RECORD;
	bool is_client = (in.p[0] | 0x20) == 'c' || (in.p[0] | 0x20) == 'p';
	const char *why = is_tls      ? "it begins TLS, and cluster.tls is not configured on this node"
			  : is_client ? "a NATS client or nats-server connected to the port for other Thebes nodes"
				      : "it is not a Thebes node";
	buf_clear(line);
	wire_error_append(line, WIRE_ERROR_ROUTE_PORT, SLICE_NULL, SLICE_NULL);
	if (!is_tls) conn_write(&r->conn, buf_slice(line));
	cluster_log_refused(r->cluster, &r->addr, why);
	route_close_flushed(r, why);
}

/* The acceptor's first input. Returns the bytes consumed. */
static size_t route_read_preamble(struct route *r, struct slice in)
{
	if (!slice_eq(slice_first(in, PREAMBLE_BYTES), slice_first(PROTOCOL_PREAMBLE, in.n))) {
		route_on_stranger(r, in);
		return in.n;
	}
	if (in.n < PREAMBLE_BYTES) return 0;
	r->has_preamble = true;
	return PREAMBLE_BYTES;
}

bool route_is_wanted(const struct route *r, const struct cluster_contact *contact)
{
	struct cluster *c = r->cluster;
	return !c->host.on_contact || c->host.on_contact(c, contact, r->channel);
}

/* Returns the reason why the greeting is not one of a node that this one can connect to, or NULL. */
static const char *greeting_error(const struct route *r, const struct wire_info *info, struct buf *why)
{
	bool has_tls = r->cluster->tls != NULL;
	if (info->thebes.n == 0)
		buf_printf(why, "it is a nats-server (%.*s): only Thebes nodes can form a cluster with this one",
			SLICE_FMT(info->version));
	else if (info->route_version == 0)
		buf_append_str(why, "it is a port for clients, not for other nodes (cluster.listen)");
	else if (info->route_version < PROTOCOL_VERSION || release_is_outdated(info->thebes))
		buf_printf(why, "it runs version %.*s. " CLUSTER_UPGRADE_WAYS, SLICE_FMT(info->thebes));
	else if (info->tls_required != has_tls)
		buf_printf(why, "cluster.tls is configured only on %s", has_tls ? "this node" : "the other node");
	return why->n ? buf_str(why) : NULL;
}

static void route_on_greeting(struct route *r, const struct wire_info *info)
{
	struct cluster *c = r->cluster;
	struct buf why = { 0 };
	const char *error = greeting_error(r, info, &why);
	const struct cluster_contact contact = { info->server_name, info->route_version, info->thebes };
	if (info->route_version && !route_is_wanted(r, &contact)) {
		route_close(r, "it is not needed");
	} else if (error) {
		route_close(r, error);
	} else if (slice_eq(info->server_id, c->host.info.server_id)) {
		dialer_found_self(r->dialer);
		route_close(r, "it is this node");
	} else {
		dialer_found(r->dialer, info->server_id);
		struct dialer *d = r->dialer;
		if (route_find_direct(c, info->server_id, r->channel)) {
			r->dialer = NULL;
			dialer_route_ended(d, false, NULL);
			route_close(r, "the nodes are connected already");
		} else if (!affiliation_may_dial(r, info->server_id)) {
			route_close(r, FOREIGN_REFUSAL);
			dialers_forget_node(c, info->server_id);
		} else {
			r->node_id = text_copy(info->server_id);
			route_enter(r, ROUTE_HELLO_WAIT);
			const char *names[NET_ADDRS_MAX];
			if (c->tls)
				conn_secure_as_client(
					&r->conn, c->tls, names, dialer_tls_names(d, names, COUNT_OF(names)));
			conn_write(&r->conn, PROTOCOL_PREAMBLE);
			hello_write(r);
		}
	}
	buf_deinit(&why);
}

/* The dialer's first input. Returns the bytes consumed. */
static size_t route_read_greeting(struct route *r, struct slice in)
{
	ptrdiff_t end = slice_find(in, '\n');
	struct slice start = SLICE("INFO ");
	bool is_nats = slice_eq(slice_first(in, start.n), slice_first(start, in.n));
	struct wire_info info;
	if (is_nats && end < 0 && in.n < GREETING_BYTES_MAX) return 0;
	if (!is_nats || end < 0 || wire_info_parse(&info, slice_from(slice_first(in, (size_t)end), start.n)) != OK) {
		route_close(r, "it is not a Thebes node");
		return in.n;
	}
	route_on_greeting(r, &info);
	wire_info_deinit(&info);
	return (size_t)end + 1;
}

static size_t route_on_data(struct conn *conn, const uint8_t *p, size_t n)
{
	struct route *r = CONTAINER_OF(conn, struct route, conn);
	struct slice in = slice_of(p, n);
	struct net *net = conn->net;
	r->has_input = true;
	r->last_in_ns = io_now_ns(r->cluster->io);
	r->silent_ticks = 0;
	if (r->state == ROUTE_GREETED) return route_read_greeting(r, in);
	if (r->has_yielded && net->work >= NET_TURN_WORK_MAX) {
		conn_yield(conn, false);
		return 0;
	}
	uint64_t work_max = u64_max(NET_TURN_WORK_MAX, net->work + WORK_MIN);
	size_t used = r->is_accepted && !r->has_preamble ? route_read_preamble(r, in) : 0;
	if (r->state == ROUTE_CLOSED || (r->is_accepted && !r->has_preamble)) return used;
	used += route_run_frames(r, slice_from(in, used), work_max);
	r->has_yielded = net->work >= work_max;
	if (r->has_yielded) conn_yield(conn, true);
	return used;
}

static const struct conn_ops route_conn_ops = {
	.on_data = route_on_data,
	.on_end = route_on_end,
	.on_drain = route_on_drain,
	.on_closed = route_on_closed,
	.is_always_read = true,
};

/* ---- timer ---- */

static uint64_t route_opening_ns(const struct cluster *c)
{
	return c->host.conf->cluster.auth_timeout_ns + (c->tls ? c->host.conf->cluster.tls.timeout_ns : 0);
}

void route_probe(struct route *r)
{
	if (r->state != ROUTE_OPEN || r->pings_out) return;
	r->has_input = false;
	r->pings_out = UINT32_MAX / 2; /* the next missing answer closes it */
	route_ping(r);
	io_timer_start(r->cluster->io, &r->timer, PROBE_NS);
}

static void route_timer_fired(struct io_timer *t)
{
	struct route *r = CONTAINER_OF(t, struct route, timer);
	const struct conf *conf = r->cluster->host.conf;
	if (r->state != ROUTE_OPEN) {
		route_close(r, "no answer in time");
		return;
	}
	if (r->has_input || conn_is_draining(&r->conn)) r->pings_out = 0; /* a PING may wait behind other output */
	if (r->pings_out >= conf->cluster.ping_max) {
		route_close(r, "it does not answer PINGs");
		return;
	}
	const bool is_silent = !r->has_input;
	r->pings_out += is_silent;
	r->has_input = false;
	io_timer_start(r->cluster->io, t, conf->cluster.ping_interval_ns);
	if (is_silent || r->channel == CLUSTER_MESSAGES) route_ping(r); /* routez shows the round trip */
}

/* ---- opening ---- */

struct route *route_new(struct cluster *c, enum route_state state)
{
	ASSERT(state == ROUTE_CONNECTING || state == ROUTE_HELLO_WAIT);
	struct route *r = NEW(struct route);
	r->cluster = c;
	r->state = state;
	r->sink.ops = &forward_sink_ops;
	r->timer.fire = route_timer_fired;
	r->start_wall_ns = io_wall_ns(c->io);
	map_init(&r->subs, io_random_u64(c->io), remote_sub_key);
	backlog_route_init(r);
	list_push_back(&c->routes, &r->link);
	io_timer_start(c->io, &r->timer, route_opening_ns(c));
	return r;
}

static void route_greet(struct route *r)
{
	struct cluster *c = r->cluster;
	struct wire_info info = c->host.info;
	struct io_addr bound;
	struct buf *line = &c->body;
	listener_addr(&c->listener, &bound);
	info.host = slice_of_str(c->host.conf->cluster.listen.host);
	info.port = bound.port;
	info.cluster = slice_of_str(c->host.conf->cluster.name);
	info.route_version = PROTOCOL_VERSION;
	info.tls_required = c->tls != NULL;
	buf_clear(line);
	wire_info_append(line, &info);
	conn_write(&r->conn, buf_slice(line));
}

void route_accept(struct cluster *c, struct io_stream *s)
{
	struct route *r = route_new(c, ROUTE_HELLO_WAIT);
	r->is_accepted = true;
	io_stream_peer(s, &r->addr);
	conn_open(&r->conn, c->host.net, s, &route_conn_ops, c->host.memory);
	route_greet(r);
	if (c->tls) conn_secure(&r->conn, c->tls);
}

static void route_dial_done(void *arg, enum err e, struct io_stream *s)
{
	struct route *r = arg;
	ASSERT(r->state == ROUTE_CONNECTING);
	r->dial = NULL;
	if (e != OK) {
		route_close(r, err_text(e));
		return;
	}
	route_enter(r, ROUTE_GREETED);
	conn_open(&r->conn, r->cluster->host.net, s, &route_conn_ops, r->cluster->host.memory);
}

void route_connect(struct dialer *d, const struct io_addr *addr)
{
	const struct net_target to = { .host = addr->host, .port = addr->port, .is_trusted = true };
	struct route *r = route_new(d->cluster, ROUTE_CONNECTING);
	r->channel = d->channel;
	r->dialer = d;
	d->route = r;
	r->addr = *addr;
	r->dial = net_dial(d->cluster->host.net, &to, route_dial_done, r);
}

struct route *route_find(const struct cluster *c, struct slice node_id, enum cluster_channel channel)
{
	LIST_EACH (at, &c->routes) {
		struct route *r = CONTAINER_OF(at, struct route, link);
		if (r->state == ROUTE_OPEN && r->channel == channel && slice_eq_str(node_id, r->node_id)) return r;
	}
	return NULL;
}

struct route *route_find_direct(const struct cluster *c, struct slice node_id, enum cluster_channel channel)
{
	struct route *r = route_find(c, node_id, channel);
	return r && !route_is_bridged(r) ? r : NULL;
}

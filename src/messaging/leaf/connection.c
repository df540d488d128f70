/* SPDX-License-Identifier: Apache-2.0 */
/* connection — the lifecycle of a leaf connection, its input, and PING. A closed one leaves its account at once, and is
 * freed when its conn has closed and its subs are removed. */
#include "leaf_internal.h"

#include "thebes/auth_requests.h"
#include "thebes/congestion.h"

#define PING_FIRST_NS SECONDS(1)
#define PING_WHILE_PAUSED_NS SECONDS(5)
enum { ADDED_HEADER_BYTES = 64 * 1024 }; /* beyond max_payload: a server adds headers to what it has stored */

void leaf_line(const struct leaf *l, enum diag_level level, const char *format, ...)
{
	if (!diag_is_on(l->leafs->diag, level)) return;
	struct buf line = { 0 };
	va_list ap;
	va_start(ap, format);
	buf_vprintf(&line, format, ap);
	va_end(ap);
	bool is_v6 = strchr(l->peer.host, ':') != NULL;
	diag_line(l->leafs->diag, level, "%s%s%s:%u - lid:%llu - %.*s", is_v6 ? "[" : "", l->peer.host,
		is_v6 ? "]" : "", l->peer.port, (unsigned long long)l->id, SLICE_FMT(buf_slice(&line)));
	buf_deinit(&line);
}

void leaf_facts_of(const struct leaf *l, struct leaf_facts *f)
{
	*f = (struct leaf_facts) { .leaf = l,
		.id = l->id,
		.rtt_ns = l->round_trip.last_ns,
		.peer = l->peer,
		.name = buf_slice(&l->other.name),
		.cluster = buf_slice(&l->other.cluster),
		.domain = buf_slice(&l->other.domain),
		.version = buf_slice(&l->other.version),
		.user = l->session.user ? auth_session_name(&l->session) : l->opening.connect.user,
		.account = l->home         ? l->home->account
			   : l->is_private ? l->session.account
					   : NULL,
		.is_spoke = l->is_spoke,
		.is_isolated = l->is_isolated,
		.is_websocket = l->is_websocket,
		.is_secure = conn_is_secure(&l->conn),
		.compression = l->other.has_compression ? "off" : "not supported",
		.start_wall_ns = l->start_wall_ns,
		.traffic = l->traffic,
		.sub_count = l->subs.count,
		.pending_bytes = conn_pending_bytes_max(&l->conn),
		.reason = l->reason };
	if (!l->session.user && l->opening.connect.pass.n == 0) f->user = SLICE_NULL; /* it may be a token */
}

void leaf_report(const struct leaf *l, enum leaf_event e)
{
	struct leaf_facts f;
	if (!l->leafs->host.on_event) return;
	leaf_facts_of(l, &f);
	l->leafs->host.on_event(l->leafs->host.arg, &f, e);
}

void leaf_enter(struct leaf *l, enum leaf_state to)
{
	static const unsigned sources[] = {
		[LEAF_CHECKING] = 1u << LEAF_CONNECT_WAIT,
		[LEAF_INFO_WAIT] = 1u << LEAF_UPGRADE_WAIT,
		[LEAF_ACCEPTANCE_WAIT] = 1u << LEAF_INFO_WAIT,
		[LEAF_OPEN] = 1u << LEAF_CHECKING | 1u << LEAF_ACCEPTANCE_WAIT,
		[LEAF_CLOSED] = (1u << LEAF_CLOSED) - 1,
	};
	ASSERT(sources[to] & 1u << l->state);
	l->state = to;
	if (to < LEAF_OPEN || !l->opening.is_counted) return;
	l->opening.is_counted = false;
	l->leafs->opening_count--;
}

/* ---- closing ---- */

static void leaf_free(struct leaf *l)
{
	struct buf *texts[] = { &l->other.name, &l->other.cluster, &l->other.domain, &l->other.account,
		&l->other.version, &l->other.thebes_version, &l->opening.nonce, &l->further_queues.names,
		&l->next_guards };
	for (size_t i = 0; i < COUNT_OF(texts); i++) buf_deinit(texts[i]);
	leaf_rules_deinit(&l->sends);
	leaf_rules_deinit(&l->receives);
	object_routes_deinit(&l->object_routes);
	wire_connect_deinit(&l->opening.connect);
	map_deinit(&l->subs);
	ASSERT(!l->home);
	list_remove(&l->link);
	mem_free(l);
}

/* All connections may end at once, so they share the work of a turn. */
static void leaf_on_drop_timer(struct io_timer *t)
{
	struct leaf *l = CONTAINER_OF(t, struct leaf, timer);
	if (l->leafs->host.net->work >= NET_TURN_WORK_MAX)
		io_timer_start(l->leafs->io, t, MILLIS(1));
	else if (!leaf_subs_drop(l) || !leaf_account_release(l))
		io_timer_start(l->leafs->io, t, 0);
	else if (l->conn.state == CONN_CLOSED)
		leaf_free(l);
}

static void leaf_end_session(struct leaf *l)
{
	quota_gate_free(&l->gate);
	if (l->is_bound)
		auth_session_release(&l->session);
	else
		auth_session_close(&l->session);
	l->is_bound = false;
}

static void leaf_leave_account(struct leaf *l)
{
	struct leaf_stats *stats = &l->leafs->stats;
	const struct account *account = l->home ? l->home->account : l->session.account;
	stats->open_count--;
	stats->traffic.in_msgs += l->traffic.in_msgs;
	stats->traffic.in_bytes += l->traffic.in_bytes;
	stats->traffic.out_msgs += l->traffic.out_msgs;
	stats->traffic.out_bytes += l->traffic.out_bytes;
	leaf_line(l, DIAG_INFO, "Leafnode connection closed: %s - Remote: %s - Account: %.*s", l->reason,
		buf_str(&l->other.name), SLICE_FMT(account ? account->name : SLICE("-")));
	leaf_account_leave(l);
	pull_tracker_lose(&l->leafs->waiting_pulls, (struct pull_way) { .link = l->id });
	if (account) leaf_report(l, LEAF_EVENT_DISCONNECTED);
	if (l->link_ops) l->link_ops->on_close(l->link_arg);
	l->link_ops = NULL;
}

/* Releases everything but the conn and the subs. */
static void leaf_detach(struct leaf *l, const char *reason)
{
	bool was_open = l->state == LEAF_OPEN;
	if (l->state == LEAF_CLOSED) return;
	leaf_enter(l, LEAF_CLOSED);
	l->reason = reason;
	if (was_open)
		leaf_leave_account(l);
	else
		leaf_line(l, DIAG_DEBUG, "Leafnode connection closed: %s", reason);
	auth_login_cancel(&l->opening.login);
	auth_session_close(&l->opening.own_user);
	leaf_end_session(l);
	if (l->remote) remote_on_closed(l->remote, reason, was_open);
	l->remote = NULL;
	l->timer.fire = leaf_on_drop_timer;
	io_timer_start(l->leafs->io, &l->timer, 0);
}

void leaf_close(struct leaf *l, const char *reason)
{
	leaf_count_backlog(l);
	leaf_detach(l, reason);
	conn_close(&l->conn);
}

void leaf_close_flushed(struct leaf *l, const char *reason)
{
	leaf_detach(l, reason);
	conn_close_flushed(&l->conn);
}

void leaf_refuse(struct leaf *l, const char *reason, const char *format, ...)
{
	struct buf text = { 0 }, line = { 0 };
	va_list ap;
	va_start(ap, format);
	buf_vprintf(&text, format, ap);
	va_end(ap);
	leaf_line(l, DIAG_ERROR, "%s", text.n ? buf_str(&text) : reason);
	if (l->remote && text.n) redial_note_error(&l->remote->redial, REDIAL_UNREACHABLE, "%s", buf_str(&text));
	buf_append_str(&line, "-ERR '");
	buf_append_clean(&line, buf_slice(&text));
	buf_append_str(&line, "'\r\n");
	if (text.n) conn_write(&l->conn, buf_slice(&line));
	buf_deinit(&text);
	buf_deinit(&line);
	leaf_close_flushed(l, reason);
}

bool leaf_check_pending(struct leaf *l, size_t bytes)
{
	const struct conf *conf = l->leafs->host.conf;
	const uint64_t limit = congestion_site_bytes_max(conf->max_pending_bytes, !conf->no_fast_producer_stall);
	if (bytes <= limit) return true;
	leaf_count_slow(l);
	leaf_line(l, DIAG_WARN, "Slow Consumer Detected: MaxPending of %llu Exceeded", (unsigned long long)limit);
	leaf_close(l, "Slow Consumer (Pending Bytes)");
	return false;
}

static void leaf_on_end(struct conn *conn, enum conn_end why)
{
	static const char *const reasons[] = {
		[CONN_END_EOF] = "Client Closed",
		[CONN_END_READ] = "Read Error",
		[CONN_END_WRITE] = "Write Error",
		[CONN_END_DEADLINE] = "Slow Consumer (Write Deadline)",
		[CONN_END_TLS] = "TLS Handshake Failure",
		[CONN_END_UNTRUSTED] = "Authentication Failure",
		[CONN_END_MEMORY] = "Read Error",
		[CONN_END_SLOW] = "Slow Consumer (Pending Bytes)",
	};
	struct leaf *l = CONTAINER_OF(conn, struct leaf, conn);
	if (why == CONN_END_DEADLINE || why == CONN_END_SLOW) leaf_count_slow(l);
	if (why == CONN_END_TLS && l->remote)
		redial_note_error(&l->remote->redial, REDIAL_REFUSED, "TLS handshake error: %s", conn_tls_error(conn));
	else if (why == CONN_END_TLS)
		leaf_line(l, conn_count_refusal(conn), "TLS leafnode handshake error: %s", conn_tls_error(conn));
	if (why == CONN_END_EOF && l->remote)
		redial_note_error(&l->remote->redial, REDIAL_UNREACHABLE, "the other server closed the connection");
	leaf_count_backlog(l);
	leaf_detach(l, reasons[why]);
}

/* The waiting messages are still published. The timer ends the subs, which would take messages from their queue groups. */
static void leaf_on_hangup(struct conn *conn)
{
	struct leaf *l = CONTAINER_OF(conn, struct leaf, conn);
	ASSERT(l->state == LEAF_OPEN);
	quota_gate_on_hangup(l->gate);
	if (!l->is_bound) (void)auth_session_uncount(&l->session);
	io_timer_start(l->leafs->io, &l->timer, 0);
}

static void leaf_on_closed(struct conn *conn)
{
	struct leaf *l = CONTAINER_OF(conn, struct leaf, conn);
	ASSERT(l->state == LEAF_CLOSED);
	if (!io_timer_is_armed(&l->timer)) leaf_free(l); /* else after the last sub */
}

/* ---- the timer ---- */

static void leaf_send_ping(struct leaf *l)
{
	l->ping.sent_msgs = l->traffic.out_msgs;
	round_trip_on_ping(&l->round_trip, io_now_precise_ns(l->leafs->io));
	conn_write(&l->conn, WIRE_PING_LINE);
}

static void leaf_on_pong(struct leaf *l)
{
	round_trip_on_pong(&l->round_trip, io_now_precise_ns(l->leafs->io));
	if (l->round_trip.in_flight == 0) l->ping.handled_msgs = l->ping.sent_msgs;
	l->ping.unanswered = 0;
}

/* While it does not read, Thebes sends PINGs, but a nats-server is silent as it slowly reads the messages ahead of a
 * PING. It gets the time of the top-level settings, if its kernel accepts bytes meanwhile; a quota can prevent that. */
static bool leaf_may_be_reading(const struct leaf *l)
{
	const struct conf *conf = l->leafs->host.conf;
	const uint64_t silent_ns = io_now_ns(l->leafs->io) - l->ping.input_ns;
	if (l->other.is_thebes || l->traffic.out_msgs == l->ping.handled_msgs) return false;
	if (silent_ns / conf->ping_interval_ns >= (uint64_t)conf->ping_max) return false;
	return l->ping.unaccepted <= conf->leaf.pings.max;
}

/* Ends an interval. Returns false if too many have passed without a sign of life. */
static bool leaf_check_life(struct leaf *l)
{
	const uint64_t accepted_bytes = l->conn.accepted_bytes;
	/* A PONG may wait behind much other input, and a PING behind much output. */
	if (conn_check_life(&l->conn) || quota_gate_slowed_by(l->gate)) l->ping.unanswered = l->ping.unaccepted = 0;
	if (l->conn.accepted_bytes > accepted_bytes) l->ping.unaccepted = 0;
	l->ping.unaccepted++;
	return ++l->ping.unanswered <= leafs_conf(l->leafs)->pings.max || leaf_may_be_reading(l);
}

static void leaf_close_stale(struct leaf *l)
{
	l->leafs->stats.stale_count++;
	if (conn_pending_bytes(&l->conn)) leaf_count_loss(l);
	leaf_count_backlog(l);
	if (l->remote)
		redial_note_error(&l->remote->redial, REDIAL_UNREACHABLE, "the other server does not answer PINGs");
	leaf_refuse(l, "Stale Connection", "%s", wire_error_text(WIRE_ERROR_STALE));
}

/* While this side does not read, its PINGs are its only sign of life, and the other side may have a shorter interval. */
static void leaf_ping(struct leaf *l)
{
	const uint64_t now_ns = io_now_ns(l->leafs->io);
	const bool is_due = now_ns >= l->ping.due_ns;
	if (is_due && !leaf_check_life(l)) {
		leaf_close_stale(l);
		return;
	}

	if (is_due) l->ping.due_ns = now_ns + leafs_conf(l->leafs)->pings.interval_ns;
	if (is_due || l->conn.paused || quota_gate_slowed_by(l->gate)) leaf_send_ping(l);
	io_timer_start(l->leafs->io, &l->timer, u64_min(l->ping.due_ns - now_ns, PING_WHILE_PAUSED_NS));
}

static void leaf_on_timer(struct io_timer *t)
{
	struct leaf *l = CONTAINER_OF(t, struct leaf, timer);
	if (l->state == LEAF_OPEN && l->is_beside_gateway) {
		leaf_on_loop(l);
	} else if (l->state == LEAF_OPEN && l->conn.has_hung_up) {
		const bool is_done = leaf_subs_end(l);
		if (!is_done) io_timer_start(l->leafs->io, t, 0);
	} else if (l->state == LEAF_OPEN) {
		leaf_ping(l);
	} else if (l->remote) {
		const bool is_about_tls = l->opening.is_tls_pending || l->state == LEAF_INFO_WAIT;
		redial_note_error(&l->remote->redial, is_about_tls ? REDIAL_REFUSED : REDIAL_UNREACHABLE, "%s",
			l->opening.is_tls_pending    ? "the TLS handshake has timed out"
			: l->state == LEAF_INFO_WAIT ? "no INFO in time (first_info_timeout); does it expect TLS first?"
						     : "no answer in time");
		leaf_close(l, "Read Error");
	} else {
		accept_on_timeout(l);
	}
}

/* ---- input ---- */

static void leaf_run_opening(struct leaf *l, const struct leaf_op *op)
{
	if (l->state == LEAF_CONNECT_WAIT && op->verb == LEAF_CONNECT)
		accept_on_connect(l, op->args);
	else if (l->state == LEAF_CONNECT_WAIT)
		leaf_refuse(l, "Authentication Failure", "%s", wire_error_text(WIRE_ERROR_AUTHORIZATION));
	else if (op->verb == LEAF_INFO)
		solicit_on_info(l, op->args);
	else if (op->verb == LEAF_ERR)
		solicit_on_error(l, op->args);
	else if (l->state == LEAF_INFO_WAIT)
		leaf_refuse(l, "Protocol Violation", "%s", wire_error_text(WIRE_ERROR_UNKNOWN_OP));
	else if (op->verb == LEAF_PING)
		conn_write(&l->conn, WIRE_PONG_LINE);
	else if (op->verb != LEAF_OK)
		solicit_on_accepted(l);
}

static void leaf_run(struct leaf *l, const struct leaf_op *op)
{
	enum { INFO_WORK = 100, LINE_WORK = 20 };
	switch (op->verb) {
	case LEAF_MSG: (l->is_private ? link_on_message : leaf_on_message)(l, op); return;
	case LEAF_SUB:
	case LEAF_UNSUB:
		if (!l->is_private && !l->conn.has_hung_up) leaf_on_interest(l, op);
		return;
	case LEAF_PING:
		if (announce_is_behind(l)) announce_catch_up(l, SLICE_NULL);
		conn_write(&l->conn, WIRE_PONG_LINE);
		return;
	case LEAF_PONG: leaf_on_pong(l); return;
	case LEAF_INFO:
		l->conn.net->work += INFO_WORK + op->args.n / 4;
		if (l->remote) solicit_on_info(l, op->args);
		return;
	case LEAF_ERR:
		l->conn.net->work += LINE_WORK;
		solicit_on_error(l, op->args);
		return;
	case LEAF_CONNECT: leaf_refuse(l, "Protocol Violation", "%s", wire_error_text(WIRE_ERROR_UNKNOWN_OP)); return;
	case LEAF_OK: return;
	}
}

static void leaf_refuse_input(struct leaf *l, enum wire_error e)
{
	if (l->state == LEAF_CONNECT_WAIT && e != WIRE_ERROR_CONTROL_LINE) e = WIRE_ERROR_AUTHORIZATION;
	leaf_refuse(l, "Parse Error", "%s", wire_error_text(e));
}

/* The private connection of a region carries the server's own work. */
static bool leaf_is_metered(struct leaf *l)
{
	return l->state == LEAF_OPEN && !l->is_private && quota_gate_bind(&l->gate, &l->conn, &l->session);
}

/* The protocol has no error for a single message, so none is refused. */
static enum quota_verdict leaf_pay(struct leaf *l, const struct leaf_op *op)
{
	if (op->verb != LEAF_MSG || !leaf_is_metered(l)) return QUOTA_PAID;
	return quota_gate_pass_msg(l->gate, &(struct quota_msg) { .subject = op->subject,
						    .reply = op->reply,
						    .header = op->header,
						    .payload = op->payload,
						    .from = &l->sink,
						    .delivered_count = l->traffic.out_msgs });
}

/* Runs the received operations until net.work reaches the limit, and returns the bytes consumed. */
static size_t leaf_run_all(struct leaf *l, struct slice in, uint64_t work_max)
{
	struct net *net = l->conn.net;
	size_t used = 0;
	struct leaf_op op;
	while (used < in.n && l->state != LEAF_CHECKING && !l->opening.is_tls_pending && net->work < work_max) {
		if (leaf_awaits_table(l)) break;
		enum wire_result result = leaf_parse(&l->parser, slice_from(in, used), &op);
		if (result == WIRE_BODY) conn_expect(&l->conn, op.bytes);
		if (result == WIRE_BAD) leaf_refuse_input(l, op.error);
		if (result != WIRE_OP) break;
		const enum quota_verdict verdict = leaf_pay(l, &op);
		if (verdict == QUOTA_WAIT) break;
		l->publish_flags = verdict == QUOTA_FREE ? MSG_UNOBSERVED : 0;
		used += op.bytes;
		net->work++;
		bool was_open = l->state == LEAF_OPEN;
		if (!was_open) leaf_run_opening(l, &op);
		/* The first line of interest can end the handshake. */
		if (was_open || (l->state == LEAF_OPEN && op.verb <= LEAF_UNSUB)) leaf_run(l, &op);
		if (l->state == LEAF_CLOSED || l->conn.wait) break;
	}
	return used;
}

static size_t leaf_on_data(struct conn *conn, const uint8_t *p, size_t n)
{
	struct leaf *l = CONTAINER_OF(conn, struct leaf, conn);
	struct net *net = conn->net;
	l->ping.input_ns = io_now_ns(l->leafs->io);
	if (l->opening.may_be_plain && accept_detect_tls(l)) return 0;
	if (l->state == LEAF_UPGRADE_WAIT) return solicit_on_upgrade(l, slice_of(p, n));
	if (net_turn_is_full(net, l->has_yielded)) {
		conn_yield(conn, false);
		return 0;
	}
	uint64_t work_max = u64_max(NET_TURN_WORK_MAX, net->work + NET_INPUT_WORK_MIN);
	size_t used = leaf_run_all(l, slice_of(p, n), work_max);
	if (l->state == LEAF_OPEN && conn_pending_bytes_max(conn) > l->leafs->host.conf->max_pending_bytes)
		(void)leaf_check_pending(l, conn_pending_bytes(conn));
	if (l->state == LEAF_CLOSED) return n;
	l->has_yielded = net->work >= work_max || leaf_awaits_table(l);
	if (l->has_yielded)
		conn_yield(conn, true);
	else
		conn_flush_replies(conn);
	return used;
}

static void leaf_on_secure(struct conn *conn)
{
	struct leaf *l = CONTAINER_OF(conn, struct leaf, conn);
	l->opening.is_tls_pending = false;
	if (l->is_dialed)
		solicit_on_secure(l);
	else
		accept_on_secure(l);
}

static void leaf_on_drain(struct conn *conn) { announce_on_drain(CONTAINER_OF(conn, struct leaf, conn)); }

const struct conn_ops leaf_conn_ops = {
	.on_data = leaf_on_data,
	.on_secure = leaf_on_secure,
	.on_end = leaf_on_end,
	.on_hangup = leaf_on_hangup,
	.on_drain = leaf_on_drain,
	.on_closed = leaf_on_closed,
};

/* ---- opening ---- */

static size_t leafs_login_bytes_max(const struct leafs *s)
{
	return u64_min(u64_max(s->host.conf->connect_line_bytes, LEAF_LOGIN_BYTES_MAX), LEAF_LINE_BYTES_MAX);
}

struct leaf *leaf_new(struct leafs *s, enum leaf_state state)
{
	struct leaf *l = NEW(struct leaf);
	l->leafs = s;
	l->state = state;
	l->id = ++*s->host.id_last;
	l->is_dialed = state != LEAF_CONNECT_WAIT;
	l->start_wall_ns = io_wall_ns(s->io);
	l->sink.ops = &leaf_sink_ops;
	l->timer.fire = leaf_on_timer;
	l->parser.line_bytes_max = l->is_dialed ? LEAF_INFO_BYTES_MAX : leafs_login_bytes_max(s);
	wire_connect_init(&l->opening.connect);
	map_init(&l->subs, io_random_u64(s->io), leaf_sub_key);
	list_push_back(&s->all, &l->link);
	if (l->is_dialed) leaf_apply_limits(l);
	return l;
}

void leaf_bind(struct leaf *l, struct account *account)
{
	leaf_end_session(l);
	auth_session_of_account(&l->session, account);
	if (l->is_dialed || l->opening.own_user.account)
		auth_session_bind_callout(&l->session, auth_session_name(&l->opening.own_user));
	auth_session_describe(&l->session, buf_slice(&l->other.name), &l->peer);
	l->is_bound = true;
}

void leaf_apply_limits(struct leaf *l)
{
	uint64_t server = l->leafs->host.conf->max_payload_bytes;
	int64_t own = l->session.account ? auth_session_max_payload(&l->session) : -1;
	l->payload_bytes_max = own >= 0 ? u64_min((uint64_t)own, server) : server;
	/* The other side may not know the limit. A message that is dropped costs it less than a closed connection. */
	l->parser.body_bytes_max = u64_max(server, l->other.payload_bytes_max) + ADDED_HEADER_BYTES;
	if (l->is_private && l->is_dialed) l->parser.body_bytes_max = LEAF_LINK_BYTES_MAX;
	if (l->is_private && !l->is_dialed) l->parser.body_bytes_max = u64_max(l->parser.body_bytes_max, MIB);
	if (!l->is_dialed) l->parser.line_bytes_max = LEAF_LINE_BYTES_MAX;
}

void leaf_open(struct leaf *l)
{
	struct leafs *s = l->leafs;
	const char *domain = s->host.conf->jetstream.domain;
	leaf_enter(l, LEAF_OPEN);
	conn_charge_to(&l->conn, &l->session.account->memory);
	leaf_apply_limits(l);
	s->stats.open_count++;
	leaf_line(l, DIAG_INFO, "Leafnode connection created for account %.*s: %s \"%s\"",
		SLICE_FMT(l->session.account->name), l->is_spoke ? "the hub is" : "the spoke is",
		buf_str(&l->other.name));
	if (!l->is_private && s->domain_prefix.n && slice_eq_str(buf_slice(&l->other.domain), domain))
		leaf_line(l, DIAG_WARN,
			"Both servers have the JetStream domain \"%s\". Their streams stay separate, and neither "
			"reaches "
			"those of the other: give each a jetstream.domain of its own",
			domain);
	io_timer_start(s->io, &l->timer, u64_min(PING_FIRST_NS, leafs_conf(s)->pings.interval_ns));
	leaf_account_join(l);
	leaf_report(l, LEAF_EVENT_CONNECTED);
}

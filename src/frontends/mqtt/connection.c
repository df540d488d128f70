/* SPDX-License-Identifier: Apache-2.0 */
/* The life of a connection: its socket, its login, its keep-alive and its end. */
#include "edge.h"

#include "thebes/auth_accounts.h"
#include "thebes/auth_jwt.h"
#include "thebes/auth_oidc.h"
#include "thebes/auth_principal.h"

#define JOIN_WAIT_NS SECONDS(30) /* for the login and the leader */
#define BUSY_PAUSE_NS MILLIS(5)
#define UNLINKED_PAUSE_NS MILLIS(100)
enum { HELLO_BYTES_MAX = 256 * 1024, PACKET_WORK = 20, LOGIN_WORK = 200 };
enum { SESSIONLESS_KEEPALIVE_S = 2 }; /* a client that does not close such a connection may be dead */

void mqtt_connection_log(const struct mqtt_connection *c, enum diag_level level, const char *format, ...)
{
	struct buf text = { 0 };
	va_list ap;
	if (!diag_is_on(c->server->diag, level)) return;
	buf_printf(&text, strchr(c->peer.host, ':') ? "[%s]:%u" : "%s:%u", c->peer.host, c->peer.port);
	buf_append_str(&text, " - MQTT client \"");
	buf_append_clean(&text, buf_slice(&c->client_id));
	buf_append_str(&text, "\" - ");
	va_start(ap, format);
	buf_vprintf(&text, format, ap);
	va_end(ap);
	diag_line(c->server->diag, level, "%s", buf_str(&text));
	buf_deinit(&text);
}

/* ---- ending ---- */

static void connection_forget(struct buf *secret)
{
	if (secret->n) explicit_bzero(secret->p, secret->n);
	buf_deinit(secret);
}

static void connection_free_aliases(struct buf *aliases)
{
	for (size_t i = 0; aliases && i < MQTT_ALIASES_MAX; i++) buf_deinit(&aliases[i]);
	mem_free(aliases);
}

void mqtt_connection_free_if_done(struct mqtt_connection *c)
{
	if (c->edge || !c->is_socket_closed) return;
	struct buf *const texts[] = { &c->client_id, &c->user, &c->password, &c->token, &c->jwt, &c->hello };
	for (size_t i = 0; i < COUNT_OF(texts); i++) connection_forget(texts[i]);
	array_deinit(&c->quota.qos2_ids);
	connection_free_aliases(c->aliases_in);
	connection_free_aliases(c->aliases_out);
	mem_free(c);
}

/* Releases everything but the socket. */
static void connection_detach(struct mqtt_connection *c, enum close_reason why, struct mqtt_item *detach)
{
	ASSERT(c->phase != PHASE_ENDED);
	if (c->skipped_count)
		mqtt_connection_log(c, DIAG_INFO,
			"%llu unacknowledged messages that waited for a quota are left for the client to repeat in its "
			"session",
			(unsigned long long)c->skipped_count);
	if (quota_gate_was_abandoned(c->gate) && why != CLOSE_KICKED) why = CLOSE_CLIENT_SLOWED;
	client_entry_remove(&c->entry, c->has_lost_session ? CLOSE_DUPLICATE_CLIENT_ID : why);
	c->phase = PHASE_ENDED;
	io_timer_stop(c->server->io, &c->timer);
	io_timer_stop(c->server->io, &c->reassure);
	quota_gate_free(&c->gate);
	auth_login_cancel(&c->login);
	c->server->uncounted_count -= c->session.is_uncounted;
	auth_session_close(&c->session);
	list_remove(&c->link);
	c->server->connection_count--;
	if (c->edge) mqtt_edge_request(c, detach ? detach : &(struct mqtt_item) { .kind = FRAME_MQTT_DETACH }, 0, 0);
}

void mqtt_connection_end(struct mqtt_connection *c, enum mqtt_reason why, struct mqtt_item *detach)
{
	struct buf text = { 0 };
	if (c->is_close_deferred) {
		c->is_close_deferred = false;
		mqtt_output_refusal(c, MQTT_SHUTTING_DOWN);
		conn_close_flushed(&c->conn);
	}
	if (c->phase == PHASE_ENDED) return;
	if (why) {
		const bool is_usual =
			why == MQTT_SHUTTING_DOWN || why == MQTT_UNAVAILABLE || why == MQTT_KEEPALIVE_OVER;
		mqtt_reason_print(&text, (uint8_t)why);
		mqtt_connection_log(c, is_usual ? DIAG_DEBUG : DIAG_INFO, "connection closed: %s", buf_str(&text));
		buf_deinit(&text);
		if (!c->has_lost_session) mqtt_output_refusal(c, why);
	}
	connection_detach(c, mqtt_listing_reason(c, why), detach);
	conn_close_flushed(&c->conn);
}

static void connection_on_end(struct conn *conn, enum conn_end why)
{
	struct mqtt_connection *c = CONTAINER_OF(conn, struct mqtt_connection, conn);
	if (why == CONN_END_TLS)
		mqtt_connection_log(c, conn_count_refusal(conn), "TLS handshake error: %s", conn_tls_error(conn));
	if (why == CONN_END_UNTRUSTED) mqtt_connection_end(c, MQTT_NOT_AUTHORIZED, NULL);
	if (why == CONN_END_DEADLINE || why == CONN_END_SLOW)
		mqtt_connection_log(c, DIAG_INFO, "Slow Consumer Detected");
	if (c->phase != PHASE_ENDED) connection_detach(c, close_reason_of_end(why), NULL);
}

/* The session stays bound, because a DISCONNECT in the waiting input decides about the will. */
static void connection_on_hangup(struct conn *conn)
{
	struct mqtt_connection *c = CONTAINER_OF(conn, struct mqtt_connection, conn);
	ASSERT(c->phase == PHASE_OPEN);
	quota_gate_on_hangup(c->gate);
	c->server->uncounted_count += auth_session_uncount(&c->session);
	if (c->edge->is_up && !c->has_lost_session)
		mqtt_link_put(&c->edge->link,
			&(struct mqtt_item) { FRAME_MQTT_WRITTEN, .connection = c->id, .flags = ITEM_HUNG_UP });
}

static void connection_on_closed(struct conn *conn)
{
	struct mqtt_connection *c = CONTAINER_OF(conn, struct mqtt_connection, conn);
	ASSERT(c->phase == PHASE_ENDED);
	c->is_socket_closed = true;
	mqtt_connection_free_if_done(c);
}

void mqtt_connections_end(struct mqtt_server *m)
{
	while (!list_is_empty(&m->connections)) {
		struct mqtt_connection *c = CONTAINER_OF(m->connections.next, struct mqtt_connection, link);
		if (!c->edge) {
			mqtt_connection_end(c, MQTT_SHUTTING_DOWN, NULL);
			continue;
		}
		conn_hold(&c->conn);
		connection_detach(c, CLOSE_SERVER_SHUTDOWN, NULL);
		c->is_close_deferred = true;
	}
}

/* A client is not silent while the server does not read, or while it receives a backlog: it may be unable to send a
 * PINGREQ in the middle of a packet. That progress has no event, so it is sampled. It counts from the previous sample,
 * because the client may have vanished just after that. */
static void connection_on_timer(struct io_timer *t)
{
	struct mqtt_connection *c = CONTAINER_OF(t, struct mqtt_connection, timer);
	const uint64_t now_ns = io_now_ns(c->server->io), allowed_ns = MILLIS(1500) * c->terms.keepalive_s;
	if (conn_check_progress(&c->conn)) c->heard_ns = u64_max(c->heard_ns, c->sampled_ns);
	if (c->conn.paused) c->heard_ns = now_ns;
	c->sampled_ns = now_ns;

	if (c->phase == PHASE_OPEN && now_ns - c->heard_ns < allowed_ns)
		io_timer_start(c->server->io, t, u64_min(c->heard_ns + allowed_ns - now_ns, allowed_ns / 3));
	else
		mqtt_connection_end(c, c->phase == PHASE_OPEN ? MQTT_KEEPALIVE_OVER : MQTT_UNAVAILABLE, NULL);
}

void mqtt_connection_lose_session(struct mqtt_connection *c, enum mqtt_reason why)
{
	ASSERT(c->phase == PHASE_OPEN && !c->has_lost_session);
	mqtt_connection_log(c, DIAG_INFO, "the connection has lost its session, and publishes its waiting messages");
	mqtt_output_refusal(c, why);
	conn_close_write(&c->conn);
	c->has_lost_session = true;

	c->terms.keepalive_s = SESSIONLESS_KEEPALIVE_S;
	c->heard_ns = io_now_ns(c->server->io);
	connection_on_timer(&c->timer);
}

void mqtt_connection_open(struct mqtt_connection *c)
{
	ASSERT(c->phase == PHASE_JOINING);
	c->phase = PHASE_OPEN;
	c->heard_ns = io_now_ns(c->server->io);
	diag_count(c->server->diag, COUNTER_mqtt_connects);
	io_timer_stop(c->server->io, &c->timer);
	if (c->terms.keepalive_s) connection_on_timer(&c->timer);
}

/* ---- logging in ---- */

static struct auth_credentials connection_credentials(const struct mqtt_connection *c)
{
	const struct slice password = buf_slice(&c->password);
	const bool is_jwt = auth_has_operator(c->server->clients->auth) && slice_has_prefix(password, SLICE("eyJ"));
	return (struct auth_credentials) { .user = buf_slice(&c->user),
		.pass = is_jwt ? SLICE_NULL : password,
		.token = c->token.n || is_jwt ? buf_slice(&c->token) : password,
		.jwt = is_jwt ? password : buf_slice(&c->jwt),
		.certificate = conn_peer_names(&c->conn),
		.connection_type = c->conn.websocket ? AUTH_CONNECTION_MQTT_WS : AUTH_CONNECTION_MQTT,
		.peer = &c->peer,
		.conn = &c->conn,
		.name = buf_slice(&c->client_id) };
}

static void connection_set_terms(struct mqtt_connection *c, const struct mqtt_hello *hello)
{
	const struct conf_mqtt *conf = &c->server->conf->mqtt;
	const struct mqtt_properties *p = &hello->input.properties;
	const uint64_t keepalive_s = (conf->keepalive_ns_max + NS_PER_S - 1) / NS_PER_S;
	const uint64_t expiry_s = (conf->session_expiry_ns_max + NS_PER_S - 1) / NS_PER_S;
	const uint64_t window = conf->in_flight_max ? (uint64_t)conf->in_flight_max : MQTT_RECEIVE_MAXIMUM;
	const uint32_t asked_window = p->numbers[MQTT_PROPERTY_RECEIVE_MAXIMUM];
	struct mqtt_terms_of_client *t = &c->terms;
	t->rejects_qos2 = conf->rejects_qos2;
	t->hides_problems =
		mqtt_has_property(p, MQTT_PROPERTY_REQUEST_PROBLEMS) && !p->numbers[MQTT_PROPERTY_REQUEST_PROBLEMS];
	t->has_own_keepalive = t->is_v5 && keepalive_s && (hello->keepalive_s == 0 || hello->keepalive_s > keepalive_s);
	t->keepalive_s = t->has_own_keepalive ? (uint16_t)keepalive_s : hello->keepalive_s;
	t->expiry_s = t->is_v5 || hello->is_clean ? p->numbers[MQTT_PROPERTY_SESSION_EXPIRY] : MQTT_NEVER_EXPIRES;
	t->has_own_expiry = expiry_s && t->expiry_s > expiry_s;
	if (t->has_own_expiry) t->expiry_s = (uint32_t)expiry_s;
	t->window = (uint16_t)u64_min(u64_min(window, MQTT_WINDOW_MAX), asked_window ? asked_window : UINT16_MAX);
	t->alias_count_max = (uint16_t)u64_min(p->numbers[MQTT_PROPERTY_ALIAS_MAXIMUM], MQTT_ALIASES_MAX);
	if (p->numbers[MQTT_PROPERTY_MAXIMUM_PACKET_SIZE])
		t->packet_bytes_max = p->numbers[MQTT_PROPERTY_MAXIMUM_PACKET_SIZE];
}

/* A session's name has the user, so that nobody can take over the session of another. The leader adds the role. */
static void connection_join(struct mqtt_connection *c, const struct mqtt_hello *hello)
{
	struct buf name = { 0 }, will = { 0 };
	struct mqtt_item message = { 0 };
	const char *why = NULL;
	const enum mqtt_reason refusal =
		hello->has_will ? mqtt_input_message(c, &hello->input.message, &hello->will_properties, &message, &why)
				: MQTT_SUCCESS;
	if (refusal) {
		mqtt_connection_log(c, DIAG_ERROR, "its will on \"%.*s\" is refused: %s",
			SLICE_FMT(slice_first(hello->input.message.topic, 256)), why);
		mqtt_connection_end(c, refusal, NULL);
		return;
	}
	if (message.subject.n) {
		mqtt_item_put(&will, &message);
		auth_session_store_grant(&c->session); /* the leader checks the rights again when the will is due */
	}
	buf_append_slice(&name, auth_session_name(&c->session));
	buf_append_byte(&name, 0);
	buf_append_slice(&name, buf_slice(&c->client_id));
	c->phase = PHASE_JOINING;
	mqtt_edge_join(c);
	mqtt_traffic_add(c, TRAFFIC_PACKETS_IN, TRAFFIC_BYTES_IN, 1 + mqtt_varint_bytes(c->hello.n) + c->hello.n);
	mqtt_edge_request(c,
		&(struct mqtt_item) { FRAME_MQTT_CONNECT, .name = buf_slice(&name),
			.user = auth_session_principal(&c->session), .properties = auth_session_grant(&c->session),
			.flags = mqtt_edge_flags(c) | (hello->is_clean ? ITEM_CLEAN : 0), .expiry_s = c->terms.expiry_s,
			.delay_s = hello->will_properties.numbers[MQTT_PROPERTY_WILL_DELAY], .window = c->terms.window,
			.payload = buf_slice(&will) },
		MQTT_CONNACK, 0);
	buf_deinit(&name);
	buf_deinit(&will);
}

/* The WebSocket port has TLS of its own, which must not be a way around the certificates of the MQTT port. */
static bool connection_has_certificate(const struct mqtt_connection *c, struct buf *why)
{
	return !c->conn.websocket || conn_peer_is_trusted_by(&c->conn, c->server->tls, why);
}

static void connection_on_login(struct auth_login *l, enum auth_verdict v)
{
	struct mqtt_connection *c = CONTAINER_OF(l, struct mqtt_connection, login);
	struct mqtt_hello hello;
	struct buf refusal = { 0 };
	if (!connection_has_certificate(c, &refusal)) { /* also after the check, during which a reload may come */
		l->why = buf_str(&refusal);
		v = AUTH_DENIED;
	}
	if (v == AUTH_PASS) {
		const enum mqtt_reason reason = mqtt_hello_parse(
			&(struct mqtt_packet) { .type = MQTT_CONNECT, .body = buf_slice(&c->hello) }, &hello);
		ASSERT(reason == MQTT_SUCCESS);
		auth_session_describe(&c->session, buf_slice(&c->client_id), &c->peer);
		conn_charge_to(&c->conn, &c->session.account->memory);
		client_entry_report_login(&c->entry);
		connection_join(c, &hello);
	} else if (v == AUTH_DENIED) {
		mqtt_connection_log(c, DIAG_ERROR, "authentication error - User \"%.*s\"%s%s",
			SLICE_FMT(slice_first(l->person.n ? l->person : buf_slice(&c->user), 256)), l->why ? " - " : "",
			l->why ? l->why : "");
		auth_report_login_denial(c->server->clients->auth, l, buf_slice(&c->user), &c->peer);
		mqtt_connection_end(c, MQTT_NOT_AUTHORIZED, NULL);
	} else {
		mqtt_connection_end(c, v == AUTH_ACCOUNT_FULL ? MQTT_QUOTA_EXCEEDED : MQTT_UNAVAILABLE, NULL);
	}
	l->why = NULL;
	buf_deinit(&refusal);
	connection_forget(&c->hello);
}

static void connection_take_over_text(struct buf *to, struct slice text)
{
	if (text.n == 0) return;
	connection_forget(to);
	buf_append_slice(to, text);
}

static void connection_log_in(struct mqtt_connection *c)
{
	struct mqtt_server *m = c->server;
	io_timer_start(m->io, &c->timer, JOIN_WAIT_NS);
	c->conn.net->work += LOGIN_WORK;
	const struct auth_credentials who = connection_credentials(c);
	const enum auth_verdict v = connection_has_certificate(c, NULL)
					    ? auth_login(m->clients->auth, &c->login, &who, &c->session)
					    : AUTH_DENIED;
	if (v != AUTH_LATER) connection_on_login(&c->login, v);
}

static void connection_greet(struct mqtt_connection *c, const struct mqtt_packet *packet)
{
	struct mqtt_server *m = c->server;
	struct mqtt_hello hello;
	enum mqtt_reason refusal = mqtt_hello_parse(packet, &hello);
	c->terms.is_v5 = hello.is_v5;
	c->terms.is_v31 = hello.is_v31;
	c->terms.is_bridge = hello.is_bridge;
	if (hello.is_mqtt) c->phase = PHASE_CHECKING;
	const int64_t counted = (int64_t)(m->connection_count - m->uncounted_count) + clients_counted(m->clients);
	if (!refusal && counted > m->clients->options.max_connections) refusal = MQTT_BUSY;
	if (refusal) {
		mqtt_connection_end(c, refusal, NULL);
		return;
	}
	connection_set_terms(c, &hello);
	buf_append_slice(&c->client_id, hello.client_id);
	c->terms.has_assigned_id = hello.client_id.n == 0;
	if (c->terms.has_assigned_id)
		buf_printf(&c->client_id, "auto%016llx", (unsigned long long)io_random_u64(m->io));
	connection_take_over_text(&c->user, hello.user);
	connection_take_over_text(&c->password, hello.password);
	buf_append_slice(&c->hello, packet->body);
	conn_hold(&c->conn);
	connection_log_in(c);
}

void mqtt_check_users(struct mqtt_server *m)
{
	if (!m) return;
	LIST_EACH_SAFE (at, &m->connections) {
		struct mqtt_connection *c = CONTAINER_OF(at, struct mqtt_connection, link);
		if (c->phase < PHASE_JOINING) continue; /* auth applies the new rules to a login in progress */
		const struct auth_credentials who = connection_credentials(c);
		if (!connection_has_certificate(c, NULL) || !auth_session_renew(m->clients->auth, &c->session, &who))
			mqtt_connection_end(c, MQTT_NOT_AUTHORIZED, NULL);
	}
}

/* ---- input ---- */

size_t mqtt_connection_packet_bytes_max(const struct mqtt_connection *c)
{
	const size_t of_server = c->server->clients->options.max_payload_bytes;
	if (c->phase == PHASE_GREETING) return HELLO_BYTES_MAX;
	const int64_t of_user = auth_session_max_payload(&c->session);
	return of_user >= 0 ? size_min(of_server, (size_t)of_user) : of_server;
}

/* A client's PINGREQ waits behind the publishes that a quota holds back, and the client would take the server for dead. */
static void connection_reassure(struct io_timer *t)
{
	struct mqtt_connection *c = CONTAINER_OF(t, struct mqtt_connection, reassure);
	if (!quota_gate_slowed_by(c->gate)) return;
	io_timer_start(c->server->io, t, MILLIS(500) * c->terms.keepalive_s);
	mqtt_output_answer(c, MQTT_PINGRESP, 0, &(struct mqtt_item) { 0 });
}

/* Only the acknowledgements of version 5 have a reason, and Paho ignores that of a PUBREC. A repeated message may be stored already. */
static bool connection_can_refuse(const struct mqtt_connection *c, const struct mqtt_packet *publish)
{
	enum { QOS_BITS = 0x6, QOS_1 = 0x2, DUPLICATE_BIT = 0x8 };
	return c->terms.is_v5 && !c->has_lost_session && (publish->flags & (QOS_BITS | DUPLICATE_BIT)) == QOS_1;
}

/* Returns false if the packet is a PUBLISH that has to wait for a quota. */
static bool connection_pay(struct mqtt_connection *c, const struct mqtt_packet *packet, bool is_whole)
{
	c->is_above_quota = false;
	if (packet->type != MQTT_PUBLISH || c->phase != PHASE_OPEN ||
		packet->bytes > mqtt_connection_packet_bytes_max(c))
		return true;
	if (!quota_gate_bind(&c->gate, &c->conn, &c->session)) return true;

	if (!is_whole) quota_gate_announce(c->gate, packet->bytes);
	const enum quota_verdict verdict =
		is_whole ? quota_gate_pass(c->gate, packet->bytes, connection_can_refuse(c, packet)) : QUOTA_PAID;
	c->is_above_quota = quota_verdict_is_refusal(verdict);
	if (c->conn.paused & CONN_PAUSE_THROTTLE && c->terms.keepalive_s && !io_timer_is_armed(&c->reassure))
		io_timer_start(c->server->io, &c->reassure, MILLIS(500) * c->terms.keepalive_s);
	return verdict != QUOTA_WAIT;
}

/* Returns false if the input has no whole packet that may run now, or the connection has ended. */
static bool connection_run_packet(struct mqtt_connection *c, struct slice *left)
{
	struct mqtt_packet packet;
	struct slice rest = *left;
	const enum err e = mqtt_packet_take(&rest, &packet);
	const bool is_paid = e == ERR_PARSE || connection_pay(c, &packet, e == OK);
	if (!is_paid) return false;

	*left = rest;
	if (e == ERR_PARSE || (c->phase == PHASE_GREETING && packet.type != MQTT_CONNECT))
		mqtt_connection_end(c, MQTT_MALFORMED, NULL);
	else if (packet.bytes > mqtt_connection_packet_bytes_max(c))
		mqtt_connection_end(c, MQTT_TOO_LARGE, NULL);
	else if (e != OK)
		conn_expect(&c->conn, packet.bytes);
	else if (c->phase == PHASE_GREETING)
		connection_greet(c, &packet);
	else
		mqtt_input_run(c, &packet);
	c->conn.net->work += PACKET_WORK + packet.body.n / 256;
	return e == OK && c->phase != PHASE_ENDED;
}

static size_t connection_on_data(struct conn *conn, const uint8_t *p, size_t n)
{
	struct mqtt_connection *c = CONTAINER_OF(conn, struct mqtt_connection, conn);
	struct net *net = conn->net;
	struct slice left = slice_of(p, n);
	c->heard_ns = io_now_ns(c->server->io);
	if (c->edge && mqtt_edge_is_busy(c->edge)) {
		conn_stall(conn, c->edge->is_up ? BUSY_PAUSE_NS : UNLINKED_PAUSE_NS);
		return 0;
	}
	if (net_turn_is_full(net, c->has_yielded)) {
		conn_yield(conn, false);
		return 0;
	}
	const uint64_t work_max = u64_max(NET_TURN_WORK_MAX, net->work + NET_INPUT_WORK_MIN);
	while (left.n && !(conn->paused & CONN_PAUSE_HELD) && net->work < work_max && connection_run_packet(c, &left)) {
	}
	c->has_yielded = net->work >= work_max && c->phase != PHASE_ENDED;
	if (c->has_yielded) conn_yield(conn, true);
	return n - left.n;
}

/* ---- starting ---- */

static void connection_on_drain(struct conn *conn)
{
	mqtt_output_report(CONTAINER_OF(conn, struct mqtt_connection, conn));
}

/* A slow client holds back its deliveries, and its keep-alive decides whether it is dead. */
static const struct conn_ops connection_ops = { .on_data = connection_on_data,
	.on_end = connection_on_end,
	.on_hangup = connection_on_hangup,
	.on_drain = connection_on_drain,
	.on_closed = connection_on_closed,
	.has_no_deadline = true };

static struct mqtt_connection *connection_new(struct mqtt_server *m)
{
	struct mqtt_connection *c = NEW(struct mqtt_connection);
	c->server = m;
	c->login.done = connection_on_login;
	c->timer.fire = connection_on_timer;
	c->reassure.fire = connection_reassure;
	c->terms.packet_bytes_max = UINT32_MAX;
	list_init(&c->requests);
	list_push_back(&m->connections, &c->link);
	m->connection_count++;
	mqtt_listing_add(c);
	io_timer_start(m->io, &c->timer, m->conf->mqtt.auth_timeout_ns);
	return c;
}

void mqtt_connection_accept(struct mqtt_server *m, struct io_stream *stream)
{
	struct mqtt_connection *c = connection_new(m);
	io_stream_peer(stream, &c->peer);
	conn_open(&c->conn, m->clients->net, stream, &connection_ops, m->clients->mem_quota);
	if (m->tls) conn_secure(&c->conn, m->tls);
}

void mqtt_accept_websocket(
	struct mqtt_server *m, struct conn *conn, const struct io_addr *peer, const struct client_cookies *cookies)
{
	struct mqtt_connection *c = connection_new(m);
	c->peer = *peer;
	buf_append_slice(&c->user, cookies->user);
	buf_append_slice(&c->password, cookies->pass);
	buf_append_slice(&c->token, cookies->token);
	buf_append_slice(&c->jwt, cookies->jwt);
	conn_move(&c->conn, conn, &connection_ops, m->clients->mem_quota);
	conn_resume(&c->conn);
	if (m->drain_until_ns) mqtt_connection_end(c, MQTT_SHUTTING_DOWN, NULL);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The handler of each client verb (ops.def). It gets a complete and valid operation, checks permissions, replies,
 * and passes it on. */
#include "client_internal.h"

#include "thebes/auth_by_name.h"
#include "thebes/auth_delegation.h"
#include "thebes/auth_oidc.h"
#include "thebes/auth_requests.h"
#include "thebes/msg_trace.h"
#include "thebes/nkey.h"

enum { SIGNATURE_WORK = 1000 }; /* of one check, in units of net.work */

static void client_ok(struct client *c)
{
	if (c->connect.verbose) conn_write(&c->conn, WIRE_OK_LINE);
}

/* ---- CONNECT ---- */

static void client_login_done(struct auth_login *l, enum auth_verdict v);

/* Logs the session out: another CONNECT may follow, with another name. Its subscriptions stay, and receive nothing
 * until the session is open. */
static void client_logout(struct client *c)
{
	c->state = CLIENT_HELLO;
	client_roles_clear(&c->roles);
	object_routes_deinit(&c->object_routes);
	quota_gate_unbind(c->gate);
	client_close_session(c);
	if (quotas_are_active(c->clients->auth)) conn_stall(&c->conn, 0); /* the rest of the input may be metered */
}

/* Removes a part of the subscriptions in each turn: a million take seconds. */
static void client_leave_account(struct io_timer *t)
{
	struct client *c = CONTAINER_OF(t, struct client, timer);
	if (!client_drop_subs(c)) {
		io_timer_start(c->clients->io, t, 0);
		return;
	}
	t->fire = client_timer_fired;
	struct auth_credentials who = client_credentials(c);
	/* The configuration may have changed meanwhile. */
	bool is_welcome = auth_session_renew(c->clients->auth, &c->session, &who);
	c->login.person = SLICE_NULL;
	client_login_done(&c->login, is_welcome ? AUTH_PASS : AUTH_DENIED);
}

/* Keeps the subscriptions if the account is the same. Returns true when the session is in its account. */
static bool client_enter_account(struct client *c)
{
	if (!client_subs_in_other_account(c)) return true;
	c->conn.net->work += c->subs.count;
	if (client_drop_subs(c)) return true;
	c->state = CLIENT_CHECKING;
	conn_hold(&c->conn);
	c->timer.fire = client_leave_account;
	io_timer_start(c->clients->io, &c->timer, 0);
	return false;
}

/* Lists the names in the client's certificate too, because they may have selected the user. */
static void client_log_denial(struct client *c)
{
	struct buf who = { 0 };
	struct slice user = c->login.person.n ? c->login.person : c->connect.user;
	if (user.n) buf_printf(&who, " - User \"%.*s\"", SLICE_FMT(user));
	if (nkey_is_public(c->connect.nkey, NKEY_USER))
		buf_printf(&who, " - Nkey \"%.*s\"", SLICE_FMT(c->connect.nkey));
	struct slice names = conn_peer_names(&c->conn);
	if (names.n) buf_append_str(&who, " - Certificate");
	for (size_t at = 0; at < names.n; at += strlen((const char *)names.p + at) + 1)
		buf_printf(&who, " \"%s\"", (const char *)names.p + at);
	if (c->login.why) buf_printf(&who, " - %s", c->login.why);
	client_line(c, DIAG_ERROR, "authentication error%s", buf_str(&who));
	buf_deinit(&who);
}

static void client_login_decided(struct client *c, enum auth_verdict v)
{
	switch (v) {
	case AUTH_LATER:
		c->state = CLIENT_CHECKING;
		/* The client has sent CONNECT and expects nothing else before the reply. */
		io_timer_stop(c->clients->io, &c->timer);
		conn_hold(&c->conn);
		return;
	case AUTH_DENIED:
		client_log_denial(c);
		auth_report_login_denial(c->clients->auth, &c->login, c->connect.user, &c->peer);
		client_error(c, WIRE_ERROR_AUTHORIZATION, SLICE_NULL, SLICE_NULL);
		return;
	case AUTH_ACCOUNT_FULL: client_error(c, WIRE_ERROR_ACCOUNT_CONNECTIONS, SLICE_NULL, SLICE_NULL); return;
	case AUTH_GIVEN_UP:
		client_line(c, DIAG_ERROR, "authentication timeout");
		client_error(c, WIRE_ERROR_AUTH_TIMEOUT, SLICE_NULL, SLICE_NULL);
		return;
	case AUTH_UNAVAILABLE:
		client_line(c, DIAG_WARN, "login of user \"%.*s\" is not checked: %s", SLICE_FMT(c->connect.user),
			c->login.why ? c->login.why : "this node's catalogue is not in service, see /healthz");
		client_close_flushed(c, CLOSE_AUTH_TIMEOUT);
		return;
	case AUTH_PASS:
		auth_session_describe(&c->session, c->connect.name, &c->peer);
		if (client_enter_account(c)) client_opened(c);
		return;
	}
	UNREACHABLE();
}

static struct slice given_or(struct slice given, struct slice cookie) { return given.n ? given : cookie; }

struct auth_credentials client_credentials(const struct client *c)
{
	const struct client_cookies cookies = c->cookies ? *c->cookies : (struct client_cookies) { 0 };
	return (struct auth_credentials) {
		.user = given_or(c->connect.user, cookies.user),
		.pass = given_or(c->connect.pass, cookies.pass),
		.token = given_or(c->connect.auth_token, cookies.token),
		.certificate = conn_peer_names(&c->conn),
		.nkey = c->connect.nkey,
		.jwt = given_or(c->connect.jwt, cookies.jwt),
		.signature = c->connect.sig,
		.nonce = slice_of_str(c->nonce),
		.connection_type = client_connection_type(c),
		.peer = &c->peer,
		.conn = &c->conn,
		.name = c->connect.name,
		.lang = c->connect.lang,
		.version = c->connect.version,
		.id = c->id,
		.protocol = c->connect.protocol,
	};
}

void client_login(struct client *c)
{
	struct auth_credentials who = client_credentials(c);
	c->login.done = client_login_done;
	if (c->nonce[0]) c->conn.net->work += 2 * (uint64_t)SIGNATURE_WORK + who.jwt.n / 8;
	client_login_decided(c, auth_login(c->clients->auth, &c->login, &who, &c->session));
}

/* Checks the login first: an unknown client gets no other information. */
static void client_connected(struct client *c)
{
	enum wire_error e = wire_connect_check(&c->connect);
	if (e != WIRE_ERROR_NONE) {
		client_error(c, e, SLICE_NULL, SLICE_NULL);
		return;
	}
	client_ok(c);
	client_timer_arm_first_ping(c);
}

static void client_login_done(struct auth_login *l, enum auth_verdict v)
{
	struct client *c = CONTAINER_OF(l, struct client, login);
	ASSERT(c->state == CLIENT_CHECKING && v != AUTH_LATER);
	client_login_decided(c, v);
	if (c->state != CLIENT_OPEN) return;
	client_connected(c);
	if (c->state == CLIENT_OPEN) conn_resume(&c->conn);
}

static void client_op_connect(struct client *c, const struct wire_op *op)
{
	enum wire_error e = wire_connect_parse(&c->connect, op->args);
	if (e != WIRE_ERROR_NONE) {
		client_error(c, e, SLICE_NULL, SLICE_NULL);
		return;
	}
	if (c->clients->options.no_headers) c->connect.headers = false;
	if (c->state == CLIENT_OPEN) client_logout(c);
	if (c->connect.account.n || c->connect.new_account) {
		/* Clients cannot create or choose accounts. */
		client_error(c, WIRE_ERROR_AUTHORIZATION, SLICE_NULL, SLICE_NULL);
		return;
	}
	client_login(c);
	if (c->state == CLIENT_OPEN) client_connected(c);
}

/* ---- PUB, HPUB ---- */

/* A user with rights on stations has not chosen the subject, so the error also names the right. */
static void client_deny_publish(struct client *c, struct slice subject)
{
	struct buf right = { 0 };
	client_line(c, DIAG_ERROR, "Publish Violation - User \"%.*s\", Subject \"%.*s\"", SLICE_FMT(client_user(c)),
		SLICE_FMT(subject));
	if (auth_missing_right(&c->session, subject, &right))
		client_error(c, WIRE_ERROR_RIGHT_MISSING, subject, buf_slice(&right));
	else
		client_error(c, WIRE_ERROR_PUBLISH_DENIED, subject, SLICE_NULL);
	buf_deinit(&right);
}

/* Publishes a message that may ask for a trace. Returns the number of receivers, and 1 for a message that is dropped. */
__attribute__((cold)) static size_t client_publish_traced(struct client *c, struct msg *m, struct slice unmapped)
{
	struct msg_trace trace;
	struct slice subject = m->subject;
	if (unmapped.n) m->subject = unmapped;
	enum msg_trace_verdict verdict = msg_trace_begin(&trace, m, client_trace_peer(c), &c->session);
	if (unmapped.n && verdict == MSG_TRACE_PASS && m->trace) msg_trace_mapping(m, subject);
	m->subject = subject;
	size_t delivered = verdict == MSG_TRACE_PASS ? account_publish(m->account, m) : 1;
	if (verdict == MSG_TRACE_DENIED) client_deny_publish(c, trace.destination);
	msg_trace_end(&trace);
	m->trace = NULL;
	return m->flags & MSG_TRACE_ONLY ? 1 : delivered;
}

/* Reports a refused message to its trace. `what` precedes the subject in the report. */
static void client_trace_denial(struct client *c, const struct wire_op *op, const char *what, struct slice subject)
{
	if (!msg_trace_is_possible(c->session.account, op->header)) return;
	struct msg m = {
		.subject = op->subject, .header = op->header, .payload = op->payload, .account = c->session.account
	};
	struct msg_trace trace;
	struct buf error = { 0 };
	buf_printf(&error, "Permissions Violation for Publish %s ", what);
	wire_quoted_append(&error, subject);
	if (msg_trace_begin(&trace, &m, client_trace_peer(c), &c->session) == MSG_TRACE_PASS && m.trace)
		msg_trace_refused(&m, buf_slice(&error));
	msg_trace_end(&trace);
	buf_deinit(&error);
}

static inline size_t client_publish_msg(struct client *c, struct msg *m, const struct slice *unmapped)
{
	return m->header.n && msg_trace_is_possible(m->account, m->header)
		       ? client_publish_traced(c, m, unmapped ? *unmapped : SLICE_NULL)
		       : account_publish(m->account, m);
}

/* Publishes a message whose subject begins with `$`: it may be about an object store. A prefix that the client has written
 * itself does not spare it the right to the store's subjects. */
static size_t client_publish_reserved(struct client *c, struct msg *m, const struct slice *unmapped)
{
	if (client_refuses_outdated_command(c, m)) return 1;
	const struct object_sender from = {
		.router = &m->account->router, .own_prefix = auth_domain_prefix(&c->session), .payload = m->payload
	};
	const struct slice plain = object_subject_plain(m->subject);
	if (plain.n != m->subject.n && !auth_can_publish(&c->session, plain, c->clients->now_ns)) {
		client_deny_publish(c, m->subject);
		return 1;
	}
	struct buf text = { 0 };
	const enum object_verdict verdict = object_routes_apply(&c->object_routes, &from, &m->subject, &text);
	if (verdict == OBJECT_CROWDED)
		diag_warn_seldom(c->clients->diag,
			"Client %llu uses more than %d object stores: the domain of the least recent one is forgotten "
			"until its next get",
			(unsigned long long)c->id, OBJECT_ROUTES_MAX);
	if (verdict == OBJECT_DIVERTED)
		diag_warn_seldom(c->clients->diag,
			"A put of client %llu is refused: its connection has used an object store of that name in "
			"another "
			"domain meanwhile. Use one connection for each of the two stores",
			(unsigned long long)c->id);
	if (text.p) m->preview = NULL;
	const size_t delivered =
		verdict == OBJECT_FOREIGN || verdict == OBJECT_DIVERTED ? 0 : client_publish_msg(c, m, unmapped);
	if (text.p) buf_deinit(&text);
	return delivered;
}

static void client_publish_checked(struct client *c, const struct wire_op *op, struct slice header, struct slice tail,
	const struct slice *unmapped);

/* Returns true if a denied message is an ack that was published with the name of its station instead. */
__attribute__((noinline)) static bool client_publish_named_ack(
	struct client *c, const struct wire_op *op, struct slice header, struct slice tail)
{
	struct buf subject = { 0 };
	const bool is_named = auth_ack_needs_name(&c->session, op->subject, &subject);
	if (is_named) {
		struct wire_op named = *op;
		named.subject = buf_slice(&subject);
		c->in_msgs--; /* it is counted again */
		c->in_bytes -= op->total_bytes;
		client_publish_checked(c, &named, header, tail, NULL);
	}
	buf_deinit(&subject);
	return is_named;
}

/* `tail` is empty if the header differs from the received one. `unmapped` is NULL unless a mapping has replaced it by
 * op->subject. */
static void client_publish_checked(struct client *c, const struct wire_op *op, struct slice header, struct slice tail,
	const struct slice *unmapped)
{
	c->in_msgs++;
	c->in_bytes += op->total_bytes;
	if (c->connect.pedantic && !subject_is_literal(op->subject))
		client_error(c, WIRE_ERROR_PUBLISH_SUBJECT, SLICE_NULL, SLICE_NULL);
	if (c->session.permissions) c->conn.net->work += PERMISSION_WORK;
	struct slice subject = op->subject;
	enum auth_publish_verdict verdict = auth_check_publish(&c->session, &subject, op->reply, c->clients->now_ns);
	struct sub *station =
		verdict == AUTH_PUBLISH_SUBJECT_DENIED ? auth_station_to_write(&c->session, subject) : NULL;
	if (station) verdict = auth_check_reply(&c->session, op->reply);
	if (verdict == AUTH_PUBLISH_SUBJECT_DENIED) {
		if (client_publish_named_ack(c, op, header, tail)) return;
		client_trace_denial(c, op, "to", op->subject);
		client_deny_publish(c, op->subject);
		return;
	}
	if (verdict == AUTH_PUBLISH_REPLY_DENIED) {
		client_trace_denial(c, op, "with Reply of", op->reply);
		client_line(c, DIAG_ERROR, "Publish Violation - User \"%.*s\", Reply \"%.*s\"",
			SLICE_FMT(client_user(c)), SLICE_FMT(op->reply));
		client_error(c, WIRE_ERROR_REPLY_DENIED, op->reply, SLICE_NULL);
		return;
	}
	client_ok(c);
	/* Set one by one, because an initializer would clear the whole struct first, for every message. */
	struct msg m;
	m.subject = subject;
	m.to = SLICE_NULL;
	m.reply = op->reply;
	m.header = header;
	m.payload = op->payload;
	m.tail = tail;
	m.from = &c->sink;
	m.account = c->session.account;
	m.queues = NULL;
	m.queue_count = 0;
	m.flags = MSG_MAY_ACK_EARLY | c->publish_flags;
	m.audience = MSG_FOR_ALL;
	m.redirect_count = 0;
	m.preview = c->clients->preview;
	m.lineage = NULL;
	m.trace = NULL;
	m.crossed_from = (struct msg_source) { 0 };
	if (auth_refuses_body(&c->session, &m)) return;
	struct router *r = &c->session.account->router;
	uint64_t work = r->stats.work;
	c->clients->should_stall = false; /* ignores slow consumers of earlier deliveries by streams */
	const bool is_reserved = subject.p[0] == '$' && !slice_has_prefix(subject, SLICE("$JS.ACK."));
	size_t delivered = station       ? station->sink->ops->deliver(station->sink, station, &m)
			   : is_reserved ? client_publish_reserved(c, &m, unmapped)
					 : client_publish_msg(c, &m, unmapped);
	if (delivered == 0 && op->reply.n && c->connect.no_responders && c->state == CLIENT_OPEN)
		client_send_no_responders(c, op->subject, op->reply);
	c->conn.net->work += r->stats.work - work;
	if (!c->clients->should_stall || c->clients->options.no_stall) return;
	c->stalls++;
	c->clients->stats.stalls++;
	client_throttle(c);
}

/* As in nats-server, the permissions are checked for the new subject. */
static void client_publish_mapped(struct client *c, const struct wire_op *op, struct slice header, struct slice tail)
{
	struct buf subject = { 0 };
	struct wire_op mapped = *op;
	if (!account_map(c->session.account, op->subject, &subject)) {
		client_publish_checked(c, op, header, tail, NULL);
	} else if (subject.n) {
		mapped.subject = buf_slice(&subject);
		c->clients->preview = NULL; /* made by the receiver of the old subject */
		client_publish_checked(c, &mapped, header, tail, &op->subject);
	} else {
		c->in_msgs++;
		c->in_bytes += op->total_bytes;
		client_ok(c);
		if (op->reply.n && c->connect.no_responders) client_send_no_responders(c, op->subject, op->reply);
	}
	buf_deinit(&subject);
}

static inline void client_publish(struct client *c, const struct wire_op *op, struct slice header, struct slice tail)
{
	if (c->leases) client_note_report(c, op);
	if (op->reply.n && !c->has_pulled && op->subject.n > strlen(PULL_TOKENS))
		c->has_pulled = subject_is_pull(op->subject);
	if (c->session.account->mapper)
		client_publish_mapped(c, op, header, tail);
	else
		client_publish_checked(c, op, header, tail, NULL);
}

void client_publish_again(struct client *c, const struct wire_op *op)
{
	c->clients->now_ns = io_now_ns(c->clients->io);
	c->clients->preview = NULL;
	client_publish(c, op, SLICE_NULL, SLICE_NULL);
}

static __attribute__((noinline)) void client_publish_noted(struct client *c, const struct wire_op *op)
{
	if (op->reply.n && slice_eq(c->connect.lang, SLICE("python3"))) client_note_fetch(c, op);
	client_publish(c, op, SLICE_NULL, op->tail);
}

/* A plain publish has nothing to note, and so saves no registers. */
static void client_op_pub(struct client *c, const struct wire_op *op)
{
	if (op->reply.n || c->leases)
		client_publish_noted(c, op);
	else
		client_publish(c, op, SLICE_NULL, op->tail);
}

static void client_op_hpub(struct client *c, const struct wire_op *op)
{
	if (!c->connect.headers) {
		client_error(c, WIRE_ERROR_HEADERS, SLICE_NULL, SLICE_NULL);
		return;
	}
	struct slice header = op->header, tail = op->tail;
	if (header_has_owned(header, HEADER_EDGE_PUBLISH)) {
		uint8_t *to = (buf_clear(&c->clients->header), buf_reserve(&c->clients->header, header.n));
		header = slice_of(to, header_strip(to, header, HEADER_EDGE_PUBLISH));
		tail = SLICE_NULL;
	}
	client_publish(c, op, header, tail);
}

/* ---- SUB, UNSUB ---- */

int64_t client_subs_max(const struct client *c)
{
	int64_t limit = c->clients->options.max_subscriptions, account = auth_session_max_subscriptions(&c->session);
	if (limit <= 0) limit = INT64_MAX;
	return account >= 0 && account < limit ? account : limit;
}

static bool client_is_full(const struct client *c)
{
	return (int64_t)c->subs.count >= client_subs_max(c) ||
	       account_lacks_sub_memory(c->session.account, c->subs.count);
}

static bool client_has_too_many_tokens(const struct client *c, struct slice subject)
{
	int64_t limit = c->clients->options.max_sub_tokens;
	return limit > 0 && subject_token_count(subject) > (size_t)limit;
}

static void client_deny_sub(struct client *c, const struct wire_op *op)
{
	client_line(c, DIAG_ERROR, "Subscription Violation - User \"%.*s\", Subject \"%.*s\"%s%.*s%s, SID %.*s",
		SLICE_FMT(client_user(c)), SLICE_FMT(op->subject), op->queue.n ? ", Queue: \"" : "",
		SLICE_FMT(op->queue), op->queue.n ? "\"" : "", SLICE_FMT(op->sid));
	client_error(c, op->queue.n ? WIRE_ERROR_QUEUE_DENIED : WIRE_ERROR_SUBSCRIBE_DENIED, op->subject, op->queue);
}

static void client_op_sub(struct client *c, const struct wire_op *op)
{
	if (c->conn.has_hung_up) return;
	c->conn.net->work += op->subject.n / 8; /* the cost grows with the tokens */
	bool filtered, allowed = auth_can_subscribe(&c->session, op->subject, op->queue, &filtered);
	c->is_filtered |= filtered;
	if (!allowed) {
		client_deny_sub(c, op);
	} else if (client_has_too_many_tokens(c, op->subject)) {
		client_error(c, WIRE_ERROR_TOO_MANY_TOKENS, op->subject, SLICE_NULL);
	} else if (client_is_full(c)) {
		client_error(c, WIRE_ERROR_SUBSCRIPTIONS, SLICE_NULL, SLICE_NULL);
	} else if (map_get(&c->subs, op->sid)) {
		client_ok(c); /* an existing subscription stays as it is; the subject is not checked */
	} else if (!subject_is_valid(op->subject)) {
		client_error(c, WIRE_ERROR_SUBSCRIBE_SUBJECT, SLICE_NULL, SLICE_NULL);
	} else {
		client_ok(c); /* before the first message, which the subscription may cause at once */
		enum err e = client_sub_add(c, op->sid, op->subject, op->queue);
		ASSERT(e == OK);
	}
}

static void client_op_unsub(struct client *c, const struct wire_op *op)
{
	struct client_sub *cs = map_get(&c->subs, op->sid);
	client_note_unsubscribe(c);
	if (cs && op->max > cs->delivered)
		cs->max = op->max;
	else if (cs)
		client_sub_drop(c, cs);
	client_ok(c);
}

/* ---- PING, PONG, INFO, -ERR ---- */

static void client_op_ping(struct client *c, const struct wire_op *op)
{
	(void)op;
	conn_write(&c->conn, WIRE_PONG_LINE);
	if (c->pong_seen) return;
	c->pong_seen = true;
	if (c->state == CLIENT_OPEN && c->connect.protocol >= 1) client_send_login_info(c);
}

static void client_op_pong(struct client *c, const struct wire_op *op)
{
	(void)op;
	client_pong(c);
}

/* The content is not used, but it must be a valid INFO. */
static void client_op_info(struct client *c, const struct wire_op *op)
{
	struct wire_info info;
	if (wire_info_parse(&info, op->args) == OK)
		wire_info_deinit(&info);
	else
		client_error(c, WIRE_ERROR_PROTOCOL, SLICE_NULL, SLICE_NULL);
}

static void client_op_ignored(struct client *c, const struct wire_op *op)
{
	(void)c;
	(void)op;
}

static void client_op_err(struct client *c, const struct wire_op *op)
{
	client_line(c, DIAG_ERROR, "Client error: %.*s", SLICE_FMT(op->args));
	client_close_flushed(c, CLOSE_PARSE_ERROR);
}

static const struct {
	void (*run)(struct client *c, const struct wire_op *op);
	bool login;
	uint8_t work;
} client_ops[WIRE_VERB_COUNT] = {
#define CLIENT_OP(verb, handler, login, work) [verb] = { handler, login, work },
#include "ops.def"
#undef CLIENT_OP
};

static __attribute__((noinline)) void client_op_dispatch(struct client *c, const struct wire_op *op)
{
	if (diag_is_on(c->clients->diag, DIAG_TRACE)) client_trace_in(c, op);
	ASSERT(client_ops[op->verb].run);
	if (client_ops[op->verb].work) c->conn.net->work += client_ops[op->verb].work;
	if (client_ops[op->verb].login && c->state == CLIENT_HELLO) client_login(c);
	if (c->state == CLIENT_OPEN || op->verb == WIRE_CONNECT) client_ops[op->verb].run(c, op);
}

void client_op_run(struct client *c, const struct wire_op *op)
{
	/* PUB is by far the most frequent verb, and the table adds nothing to it. */
	if (op->verb == WIRE_PUB && c->state == CLIENT_OPEN && !diag_is_on(c->clients->diag, DIAG_TRACE))
		client_op_pub(c, op);
	else
		client_op_dispatch(c, op);
}

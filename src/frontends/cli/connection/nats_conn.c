/* SPDX-License-Identifier: Apache-2.0 */
/* A NATS client connection. Output is buffered, and sent before the client waits for anything. */
#include "sign_in.h"

#include <sys/random.h>

#define PING_AFTER_NS SECONDS(5)     /* of silence */
#define PONG_WAIT_MIN_NS SECONDS(10) /* or --timeout */
enum { OUT_MAX = 64 * 1024, READ_BYTES = 64 * 1024 };

static uint64_t deadline(uint64_t timeout_ns)
{
	uint64_t now = clock_ns();
	return timeout_ns > UINT64_MAX - now ? UINT64_MAX : now + timeout_ns;
}

static bool nats_conn_fail(struct nats_conn *conn, const char *what)
{
	(void)snprintf(conn->why, sizeof conn->why, "%s", what);
	return false;
}

/* ---- addresses ---- */

/* Decodes a URL: %41 is A. */
static bool url_decode(char *to, size_t capacity, struct slice s)
{
	size_t n = 0;
	for (size_t i = 0; i < s.n; i++) {
		uint8_t c = s.p[i];
		if (c == '%') {
			int high = i + 2 < s.n ? hex_digit_value(s.p[i + 1]) : -1,
			    low = high >= 0 ? hex_digit_value(s.p[i + 2]) : -1;
			if (low < 0) return false;
			c = (uint8_t)(high << 4 | low);
			i += 2;
		}
		if (c == '\0' || n + 1 >= capacity) return false;
		to[n++] = (char)c;
	}
	to[n] = '\0';
	return true;
}

static bool parse_user(struct target *t, struct slice who)
{
	ptrdiff_t colon = slice_find(who, ':');
	if (!url_decode(t->user, sizeof t->user, colon < 0 ? who : slice_first(who, (size_t)colon))) return false;
	return colon < 0 || url_decode(t->password, sizeof t->password, slice_from(who, (size_t)colon + 1));
}

/* "host", "host:port", "[::1]:port" */
static bool parse_host(struct target *t, struct slice s)
{
	struct slice port = SLICE("4222");
	bool has_port = false;
	if (s.n && s.p[0] == '[') {
		ptrdiff_t close = slice_find(s, ']');
		if (close < 0) return false;
		struct slice rest = slice_from(s, (size_t)close + 1);
		if (rest.n && rest.p[0] != ':') return false;
		has_port = rest.n > 0;
		port = has_port ? slice_from(rest, 1) : port;
		s = slice_first(slice_from(s, 1), (size_t)close - 1);
	} else {
		ptrdiff_t colon = slice_find(s, ':');
		has_port = colon >= 0;
		if (has_port) port = slice_from(s, (size_t)colon + 1);
		if (has_port) s = slice_first(s, (size_t)colon);
	}
	uint64_t number;
	if (slice_to_u64(port, &number) != OK || number == 0 || number > 65535) return false;
	return s.n && url_decode(t->host, sizeof t->host, s) && url_decode(t->port, sizeof t->port, port);
}

static bool parse_url(struct slice s, struct target *t)
{
	static const char *const schemes[] = { "nats://", "tcp://", "tls://" };
	*t = (struct target) { 0 };
	for (size_t i = 0; i < COUNT_OF(schemes); i++) {
		struct slice scheme = slice_of_str(schemes[i]);
		if (s.n < scheme.n || !slice_eq_nocase(slice_first(s, scheme.n), scheme)) continue;
		t->tls = schemes[i][1] == 'l';
		s = slice_from(s, scheme.n);
		break;
	}
	while (s.n && s.p[s.n - 1] == '/') s.n--;
	for (size_t at = s.n; at-- > 0;) { /* the last one, because a password may contain '@' */
		if (s.p[at] != '@') continue;
		if (!parse_user(t, slice_first(s, at))) return false;
		s = slice_from(s, at + 1);
		break;
	}
	return parse_host(t, s);
}

/* ---- bytes ---- */

bool nats_conn_write(struct nats_conn *conn)
{
	if (conn->is_broken) return false; /* a partial line may have been sent: nothing can follow it */
	if (conn->out.n == 0) return true;
	conn->is_broken = !channel_write(&conn->channel, conn->out.p, conn->out.n, conn->timeout_ns, conn->why);
	buf_clear(&conn->out);
	return !conn->is_broken;
}

/* Returns 1 after reading more, 0 after a timeout, -1 for an error. */
static int nats_conn_read(struct nats_conn *conn, uint64_t until_ns)
{
	if (conn->in_at) {
		buf_consume(&conn->in, conn->in_at);
		conn->in_at = 0;
	}
	int n = channel_read(&conn->channel, buf_reserve(&conn->in, READ_BYTES), READ_BYTES, until_ns, conn->why);
	if (n > 0) conn->in.n += (size_t)n;
	return n > 0 ? 1 : n;
}

uint64_t nats_conn_waited_ns(const struct nats_conn *conn, uint64_t since_ns)
{
	return clock_ns() - u64_max(since_ns, conn->channel.progress_ns);
}

static uint64_t time_left_ns(const struct nats_conn *conn, uint64_t since_ns, uint64_t timeout_ns)
{
	return timeout_ns - u64_min(timeout_ns, nats_conn_waited_ns(conn, since_ns));
}

/* Only the parts of a message are progress. Whole messages that nobody awaits must not postpone a timeout. */
static void nats_conn_note_input(struct nats_conn *conn, bool is_complete)
{
	struct channel *c = &conn->channel;
	if (!is_complete && !conn->partial_since_ns) conn->partial_since_ns = c->read_ns;
	if (conn->partial_since_ns) c->progress_ns = u64_max(c->progress_ns, c->read_ns);
	if (!is_complete) return;
	conn->transfer_ns = conn->partial_since_ns ? c->read_ns - conn->partial_since_ns : 0;
	conn->partial_since_ns = 0;
}

/* Returns the next operation of any kind. */
static enum nats_next next_op(struct nats_conn *conn, uint64_t until_ns, struct wire_op *op)
{
	for (;;) {
		switch (wire_parse(&conn->parser, slice_from(buf_slice(&conn->in), conn->in_at), op)) {
		case WIRE_OP:
			conn->in_at += op->used;
			nats_conn_note_input(conn, true);
			return NATS_MSG;
		case WIRE_BAD:
			(void)nats_conn_fail(conn, "the reply is not in the NATS protocol: this is not a NATS server");
			return NATS_BROKEN;
		case WIRE_MORE:
		case WIRE_BODY: break;
		}
		if (conn->in_at < conn->in.n) nats_conn_note_input(conn, false);
		int rv = nats_conn_read(conn, until_ns);
		if (rv <= 0) return rv == 0 ? NATS_TIMEOUT : NATS_BROKEN;
	}
}

#define QUOTA_REFUSAL "the server refuses the message: the user or the account has exceeded its quota"

void nats_conn_explain_refusal(struct nats_conn *conn, struct slice text)
{
	static const struct slice violation = SLICE("Permissions Violation"), missing = SLICE("\" (missing right: \"");
	bool is_permission = text.n >= violation.n && slice_eq_nocase(slice_first(text, violation.n), violation);
	const struct slice excess = SLICE("\" (quota exceeded)");
	const bool is_quota = is_permission && memmem(text.p, text.n, excess.p, excess.n);
	conn->is_denied = is_permission && !is_quota;
	if (is_quota) {
		(void)snprintf(conn->why, sizeof conn->why, "%s", QUOTA_REFUSAL);
		return;
	}
	bool is_about_inbox = is_permission && memmem(text.p, text.n, conn->inbox, strlen(conn->inbox));
	if (is_about_inbox) conn->requests_open = false; /* else the next request would wait for a reply in vain */
	/* Thebes names the right of a user with rights on stations, who did not choose the subject. */
	const uint8_t *right = is_permission ? memmem(text.p, text.n, missing.p, missing.n) : NULL;
	if (right) {
		struct slice name = slice_from(text, (size_t)(right - text.p) + missing.n);
		ptrdiff_t end = slice_find(name, '"');
		name = slice_first(name, end < 0 ? 0 : (size_t)end);
		const bool has_remedy = slice_find(name, '(') >= 0;
		(void)snprintf(conn->why, sizeof conn->why,
			"the server refuses: Permissions Violation: this user lacks permission to %.*s%s",
			SLICE_FMT(name), has_remedy ? "" : " (--user selects another user)");
		return;
	}
	(void)snprintf(conn->why, sizeof conn->why, "the server refuses: %.*s%s", SLICE_FMT(slice_first(text, 300)),
		is_about_inbox  ? " (this user may not receive replies there; --inbox-prefix selects other subjects)"
		: is_permission ? " (this user lacks the permission; --user selects another user)"
				: "");
}

/* If the server closed the connection during a write, it has often sent the reason before, which is a better
 * message. */
static bool flush_or_explain(struct nats_conn *conn)
{
	char sentence[WHY_BYTES];
	struct wire_op op;
	if (nats_conn_write(conn)) return true;
	memcpy(sentence, conn->why, sizeof sentence);
	conn->why[0] = '\0';
	while (next_op(conn, 0, &op) == NATS_MSG) {
		if (op.verb != WIRE_ERR) continue;
		nats_conn_explain_refusal(conn, op.args);
		return false;
	}
	if (!conn->why[0]) memcpy(conn->why, sentence, sizeof sentence);
	return false;
}

/* Call it when there is no input. Sends a PING to a silent server, and breaks the connection if the silence lasts. */
static bool nats_conn_keep_alive(struct nats_conn *conn)
{
	if (conn->pong_count < conn->keep_alive.number) {
		const uint64_t since_ns = u64_max(conn->keep_alive.sent_ns, conn->channel.read_ns);
		if (nats_conn_waited_ns(conn, since_ns) < u64_max(conn->timeout_ns, PONG_WAIT_MIN_NS)) return true;
		conn->is_broken = true;
		return nats_conn_fail(conn, "the server no longer answers");
	}
	if (nats_conn_waited_ns(conn, conn->channel.read_ns) < PING_AFTER_NS) return true;

	nats_conn_ping(conn);
	conn->keep_alive.number = conn->ping_count;
	conn->keep_alive.sent_ns = clock_ns();
	return nats_conn_write(conn);
}

enum nats_next nats_conn_next_or_pong(struct nats_conn *conn, uint64_t timeout_ns, struct wire_op *op, bool *ponged)
{
	uint64_t until = deadline(timeout_ns);
	*ponged = false;
	if (!flush_or_explain(conn)) return NATS_BROKEN;
	for (;;) {
		const uint64_t step_until = u64_min(until, deadline(SECONDS(1)));
		enum nats_next r = next_op(conn, step_until, op);
		if (r == NATS_TIMEOUT && !nats_conn_keep_alive(conn)) return NATS_BROKEN;
		if (r == NATS_TIMEOUT && step_until < until) continue;
		if (r != NATS_MSG) return r;
		if (op->verb == WIRE_MSG || op->verb == WIRE_HMSG) return NATS_MSG;
		if (op->verb == WIRE_PONG && ++conn->pong_count != conn->keep_alive.number) {
			*ponged = true;
			return NATS_TIMEOUT;
		}
		if (op->verb == WIRE_PING) {
			buf_append_slice(&conn->out, WIRE_PONG_LINE);
			if (!nats_conn_write(conn)) return NATS_BROKEN;
		}
		if (op->verb == WIRE_ERR) {
			nats_conn_explain_refusal(conn, op->args);
			return NATS_BROKEN;
		}
	}
}

enum nats_next nats_conn_next(struct nats_conn *conn, uint64_t timeout_ns, struct wire_op *op)
{
	uint64_t until = deadline(timeout_ns);
	for (;;) {
		bool ponged;
		uint64_t now = clock_ns();
		enum nats_next r = nats_conn_next_or_pong(conn, until > now ? until - now : 0, op, &ponged);
		if (r != NATS_TIMEOUT || !ponged) return r;
	}
}

bool nats_conn_next_arrived(struct nats_conn *conn, struct wire_op *op)
{
	if (conn->is_broken || next_op(conn, 0, op) != NATS_MSG) return false;
	if (op->verb == WIRE_MSG || op->verb == WIRE_HMSG) return true;
	conn->in_at -= op->used; /* the next wait parses it again */
	return false;
}

static enum nats_next next_since(struct nats_conn *conn, uint64_t since_ns, uint64_t timeout_ns, struct wire_op *op)
{
	for (;;) {
		enum nats_next r = nats_conn_next(conn, time_left_ns(conn, since_ns, timeout_ns), op);
		if (r != NATS_TIMEOUT || time_left_ns(conn, since_ns, timeout_ns) == 0) return r;
	}
}

enum nats_next nats_conn_await(struct nats_conn *conn, uint64_t timeout_ns, struct wire_op *op)
{
	return next_since(conn, clock_ns(), timeout_ns, op);
}

/* ---- login ---- */

/* Explains a refused login. */
static void login_failed(struct nats_conn *conn, struct slice text)
{
	conn->is_denied = slice_eq_nocase(slice_first(text, sizeof "Authorization" - 1), SLICE("Authorization"));
	const bool is_too_long = slice_eq_nocase(text, slice_of_str(wire_error_text(WIRE_ERROR_CONTROL_LINE)));
	(void)snprintf(conn->why, sizeof conn->why, "the server refuses: %.*s (%s)", SLICE_FMT(slice_first(text, 200)),
		is_too_long ? "the JWT or token needs a larger max_connect_line in the server's configuration"
			    : "see --user, --password, --token, --creds, --nkey");
}

static bool nats_conn_wait_for(struct nats_conn *conn, enum wire_verb verb, uint64_t until_ns, struct wire_op *op)
{
	for (;;) {
		enum nats_next r = next_op(conn, until_ns, op);
		conn->has_timed_out = r == NATS_TIMEOUT;
		if (r == NATS_TIMEOUT) return nats_conn_fail(conn, "timeout: no reply from the server");
		if (r == NATS_BROKEN) return false;
		if (op->verb == verb) return true;
		if (op->verb == WIRE_ERR) {
			login_failed(conn, op->args);
			return false;
		}
	}
}

/* Precedence: command line, URL, environment. */
static void choose_credentials(struct wire_connect *c, const struct options *o, const struct target *t)
{
	bool by_url = *t->user && !o->given[OPTION_user] && !o->given[OPTION_token];
	const char *user = by_url ? t->user : o->user, *password = by_url ? t->password : o->password;
	const char *token = by_url ? "" : o->token;
	if (o->given[OPTION_password]) password = o->password;
	if (o->given[OPTION_user]) token = o->given[OPTION_token] ? token : "";
	if (!*token && *user && !*password) token = user;
	c->auth_token = slice_of_str(token);
	if (*token) return;
	c->user = slice_of_str(user);
	c->pass = slice_of_str(password);
}

static bool needs_tls(const struct options *o, const struct target *t)
{
	return t->tls || o->tls || o->tls_first || *o->tls_ca || *o->tls_cert || *o->tls_key;
}

/* INFO was received unencrypted. Anything that follows it before the handshake is not authenticated. */
static bool nats_conn_upgrade(struct nats_conn *conn, const struct options *o, const struct target *t, uint64_t until)
{
	if (!needs_tls(o, t) && !conn->info.tls_required) return true;
	if (!conn->info.tls_required && !conn->info.tls_available)
		return nats_conn_fail(conn, "the server speaks no TLS, which tls://, --tls or a certificate requires: "
					    "configure it there (tls { … }), or connect without TLS");
	if (conn->in.n > conn->in_at)
		return nats_conn_fail(conn, "unexpected data before the TLS handshake: connection aborted");
	return channel_secure(&conn->channel, o, t, until, conn->why);
}

static bool nats_conn_login(
	struct nats_conn *conn, const struct options *o, const struct target *t, struct slice token, uint64_t until)
{
	struct wire_op op;
	if (o->tls_first && !channel_secure(&conn->channel, o, t, until, conn->why)) return false;
	if (!nats_conn_wait_for(conn, WIRE_INFO, until, &op)) {
		if (conn->has_timed_out && !o->tls_first)
			return nats_conn_fail(
				conn, "timeout: this is not a NATS server, or it starts with TLS (--tlsfirst)");
		return false;
	}
	if (wire_info_parse(&conn->info, op.args) != OK)
		return nats_conn_fail(conn, "the server's INFO can not be read");
	if (!o->tls_first && !nats_conn_upgrade(conn, o, t, until)) return false;
	struct wire_connect c;
	wire_connect_init(&c);
	c.verbose = c.pedantic = false;
	c.echo = c.headers = c.no_responders = true;
	c.tls_required = conn->channel.ssl != NULL;
	c.protocol = 1;
	c.name = SLICE("thebes");
	c.lang = SLICE("c");
	c.version = SLICE(THEBES_VERSION);
	if (token.n && (!*t->user || o->given[OPTION_login_token_file]))
		c.auth_token = token;
	else
		choose_credentials(&c, o, t);
	struct key_login keys = { 0 };
	bool is_prepared = key_login_prepare(&keys, o, conn->info.nonce, &c, conn->why);
	if (is_prepared) wire_connect_append(&conn->out, &c);
	key_login_deinit(&keys);
	if (!is_prepared) return false;
	buf_append_slice(&conn->out, WIRE_PING_LINE);
	return flush_or_explain(conn) && nats_conn_wait_for(conn, WIRE_PONG, until, &op);
}

static bool try_target(struct nats_conn *conn, const struct options *o, const struct target *t, struct slice token)
{
	uint64_t random[2], until = deadline(o->timeout_ns);
	*conn = (struct nats_conn) { .channel.fd = -1, .sid_next = 1, .timeout_ns = o->timeout_ns };
	conn->parser = (struct wire_parser) { .verbs = WIRE_FROM_SERVER,
		.forbidden = WIRE_ERROR_UNKNOWN_OP,
		.control_line_max = 1 << 20,
		.payload_max = UINT32_MAX };
	if (getrandom(random, sizeof random, 0) != (ssize_t)sizeof random) random[1] = ~(random[0] = clock_ns());
	(void)snprintf(conn->id, sizeof conn->id, "%016llx", (unsigned long long)random[0]);
	(void)snprintf(conn->inbox, sizeof conn->inbox, "%s.%016llx", o->inbox_prefix, (unsigned long long)random[1]);
	return channel_dial(&conn->channel, t, until, conn->why) && nats_conn_login(conn, o, t, token, until);
}

static bool try_targets(struct nats_conn *conn, const struct options *o, struct slice token)
{
	struct slice left = slice_of_str(o->server);
	do {
		struct target t;
		ptrdiff_t comma = slice_find(left, ',');
		struct slice one = comma < 0 ? left : slice_first(left, (size_t)comma);
		left = comma < 0 ? SLICE_NULL : slice_from(left, (size_t)comma + 1);
		while (one.n && one.p[0] == ' ') one = slice_from(one, 1);
		while (one.n && one.p[one.n - 1] == ' ') one.n--;
		nats_conn_close(conn);
		if (!parse_url(one, &t)) /* not printed: it may contain a password */
			return nats_conn_fail(conn,
				"--server is not a valid address: nats://[user[:password]@]host[:port], or tls://… "
				"(a % or @ in a password is written %25 or %40)");
		if (try_target(conn, o, &t, token)) return true;
	} while (left.n);
	return false;
}

bool nats_conn_open(struct nats_conn *conn, const struct options *o)
{
	struct buf token = { 0 };
	*conn = (struct nats_conn) { .channel.fd = -1 };
	bool is_open = token_for_connect(o, &token, conn->why) && try_targets(conn, o, buf_slice(&token));
	buf_deinit(&token);
	return is_open;
}

void nats_conn_close(struct nats_conn *conn)
{
	if (conn->channel.fd >= 0) {
		(void)nats_conn_write(conn);
		channel_close(&conn->channel);
	}
	wire_info_deinit(&conn->info);
	buf_deinit(&conn->in);
	buf_deinit(&conn->out);
}

/* ---- sending ---- */

void nats_conn_publish(
	struct nats_conn *conn, struct slice subject, struct slice reply, struct slice header, struct slice payload)
{
	struct wire_msg m = { .subject = subject, .reply = reply, .header = header, .payload = payload };
	conn->out.n += wire_pub_encode(buf_reserve(&conn->out, wire_encode_bytes_max(&m)), &m);
	if (conn->out.n > OUT_MAX) (void)nats_conn_write(conn); /* the next wait reports a failure */
}

static struct slice sid_text(char text[24], uint64_t sid)
{
	int n = snprintf(text, 24, "%llu", (unsigned long long)sid);
	return slice_of(text, (size_t)n);
}

uint64_t nats_conn_subscribe(struct nats_conn *conn, struct slice subject, struct slice queue)
{
	char sid[24];
	wire_sub_append(&conn->out, subject, queue, sid_text(sid, conn->sid_next));
	return conn->sid_next++;
}

void nats_conn_unsubscribe(struct nats_conn *conn, uint64_t sid)
{
	char text[24];
	wire_unsub_append(&conn->out, sid_text(text, sid), 0);
}

void nats_conn_ping(struct nats_conn *conn)
{
	buf_append_slice(&conn->out, WIRE_PING_LINE);
	conn->ping_count++;
}

bool nats_conn_flush(struct nats_conn *conn)
{
	const uint64_t since_ns = clock_ns();
	struct wire_op op;
	bool ponged;
	nats_conn_ping(conn);
	for (;;) {
		enum nats_next r =
			nats_conn_next_or_pong(conn, time_left_ns(conn, since_ns, conn->timeout_ns), &op, &ponged);
		if (ponged || r == NATS_BROKEN) return ponged;
		if (r == NATS_TIMEOUT && time_left_ns(conn, since_ns, conn->timeout_ns) == 0)
			return nats_conn_fail(conn, "timeout: no reply from the server");
	}
}

void nats_conn_forget_error(struct nats_conn *conn)
{
	conn->is_denied = false;
	if (!conn->is_broken) conn->why[0] = '\0';
}

enum { PATIENT_WAITS_MAX = 1000 };

/* Returns the next message. A patient connection waits again each time that the server has answered a PING. */
static enum nats_next reply_next(struct nats_conn *conn, uint64_t timeout_ns, uint64_t *since_ns, struct wire_op *op)
{
	for (unsigned waits = 1;; waits++) {
		enum nats_next r = next_since(conn, *since_ns, timeout_ns, op);
		if (r != NATS_TIMEOUT || !conn->is_patient || waits == PATIENT_WAITS_MAX) return r;
		bool ponged;
		nats_conn_ping(conn);
		r = nats_conn_next_or_pong(conn, timeout_ns, op, &ponged);
		if (r != NATS_TIMEOUT || (!ponged && time_left_ns(conn, *since_ns, timeout_ns) == 0)) return r;
		*since_ns = clock_ns();
	}
}

enum nats_next nats_conn_request(struct nats_conn *conn, struct slice subject, struct slice header,
	struct slice payload, uint64_t timeout_ns, struct wire_op *op)
{
	char reply[INBOX_SUBJECT_BYTES], pattern[INBOX_SUBJECT_BYTES];
	nats_conn_forget_error(conn);
	if (!conn->requests_open) {
		(void)snprintf(pattern, sizeof pattern, "%s.*", conn->inbox);
		(void)nats_conn_subscribe(conn, slice_of_str(pattern), SLICE_NULL);
		conn->requests_open = true;
	}
	int n = snprintf(reply, sizeof reply, "%s.%llu", conn->inbox, (unsigned long long)++conn->request_next);
	nats_conn_publish(conn, subject, slice_of(reply, (size_t)n), header, payload);
	for (uint64_t since_ns = clock_ns();;) {
		enum nats_next r = reply_next(conn, timeout_ns, &since_ns, op);
		conn->has_timed_out = r == NATS_TIMEOUT;
		if (r == NATS_TIMEOUT)
			(void)snprintf(conn->why, sizeof conn->why, "timeout: no reply on %.*s (--timeout)",
				SLICE_FMT(slice_first(subject, 120)));
		if (r != NATS_MSG) return r;
		if (!slice_eq(op->subject, slice_of(reply, (size_t)n))) continue;
		if (op->header.n == 0 || header_status(op->header, NULL) != 503) return NATS_MSG;
		if (slice_has_prefix(op->header, SLICE("NATS/1.0 503 Quota Exceeded")))
			(void)snprintf(conn->why, sizeof conn->why, "%s", QUOTA_REFUSAL);
		else
			(void)snprintf(conn->why, sizeof conn->why,
				"no service answers on %.*s: check the subject, and whether the service is running",
				SLICE_FMT(slice_first(subject, 120)));
		return NATS_BROKEN;
	}
}

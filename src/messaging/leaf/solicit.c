/* SPDX-License-Identifier: Apache-2.0 */
/* solicit — the handshake of a dialed connection. No interest is announced before the other server has accepted the login
 * and named the permissions, because nats-server closes a connection that exceeds them. */
#include "leaf_internal.h"

#include "thebes/base/release.h"
#include "thebes/base/secrets.h"
#include "thebes/json.h"

#define ACCEPTANCE_NS SECONDS(10) /* the other server may check a hash, or ask a callout */
enum { UPGRADE_BYTES_MAX = 16 * 1024, WEBSOCKET_KEY_BYTES = 16 };

static void solicit_fail(struct leaf *l, const char *reason, const char *why)
{
	redial_note_error(&l->remote->redial, REDIAL_REFUSED, "%s", why);
	leaf_close(l, reason);
}

/* A node that the hub has named by its address may have a certificate for the configured name. */
static void solicit_start_tls(struct leaf *l)
{
	struct leaf_remote *r = l->remote;
	const char *name = buf_str(&r->redial.host);
	if (net_host_is_numeric(name) && !net_host_is_numeric(r->url->host)) name = r->url->host;
	l->opening.is_tls_pending = true;
	conn_secure_as_client(&l->conn, r->files->tls, &name, 1);
	io_timer_start(l->leafs->io, &l->timer, r->conf->tls.timeout_ns);
}

/* ---- WebSocket (RFC 6455 §4.1) ---- */

static void upgrade_request(struct leaf *l)
{
	const struct conf_leaf_remote *conf = l->remote->conf;
	const struct conf_leaf_url *url = l->remote->url;
	uint8_t key[WEBSOCKET_KEY_BYTES];
	struct buf b = { 0 };
	io_random(l->leafs->io, key, sizeof key);
	base64_encode(&l->opening.nonce, slice_of(key, sizeof key));
	buf_printf(&b, "GET %s/leafnode HTTP/1.1\r\n", url->path);
	buf_printf(&b, strchr(url->host, ':') ? "Host: [%s]:%u\r\n" : "Host: %s:%u\r\n", url->host, url->port);
	buf_printf(&b,
		"Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: %s\r\n",
		buf_str(&l->opening.nonce));
	if (conf->compresses_frames)
		buf_append_str(&b, "Sec-WebSocket-Extensions: permessage-deflate; server_no_context_takeover; "
				   "client_no_context_takeover\r\n");
	if (conf->omits_masks) buf_append_str(&b, "Nats-No-Masking: true\r\n");
	buf_append_slice(&b, WIRE_CRLF);
	conn_write(&l->conn, buf_slice(&b));
	buf_deinit(&b);
}

/* The lines after the status have the form of a message's header. */
static struct slice upgrade_header(struct slice head, const char *name)
{
	struct slice key, value;
	for (size_t at = 0; header_next(head, &at, &key, &value);)
		if (slice_eq_nocase(key, slice_of_str(name))) return value;
	return SLICE_NULL;
}

static bool upgrade_is_accepted(const struct leaf *l, struct slice head)
{
	struct buf expected = { 0 };
	websocket_accept_print(&expected, buf_slice(&l->opening.nonce));
	bool is_accepted = slice_has_prefix(head, SLICE("HTTP/1.1 101")) &&
			   slice_eq(upgrade_header(head, "Sec-WebSocket-Accept"), buf_slice(&expected));
	buf_deinit(&expected);
	return is_accepted;
}

size_t solicit_on_upgrade(struct leaf *l, struct slice in)
{
	const struct conf_leaf_remote *conf = l->remote->conf;
	const uint8_t *end = memmem(in.p, size_min(in.n, UPGRADE_BYTES_MAX), "\r\n\r\n", 4);
	bool is_http = slice_has_prefix(in, slice_first(SLICE("HTTP/"), in.n));
	if (!end && is_http && in.n < UPGRADE_BYTES_MAX) return 0;
	struct slice head = slice_first(in, end ? (size_t)(end - in.p) + 4 : in.n);
	if (!end || !upgrade_is_accepted(l, head)) {
		redial_note_error(&l->remote->redial, REDIAL_UNREACHABLE,
			"the WebSocket handshake was answered with \"%.*s\"",
			SLICE_FMT(slice_first(slice_first(head, (size_t)slice_find(head, '\r')), 40)));
		leaf_close(l, "Protocol Violation");
		return in.n;
	}
	struct slice extensions = upgrade_header(head, "Sec-WebSocket-Extensions");
	conn_start_websocket(&l->conn,
		(struct websocket_options) { .is_client = true,
			.is_unmasked =
				conf->omits_masks && slice_eq(upgrade_header(head, "Nats-No-Masking"), SLICE("true")),
			.is_compressed =
				conf->compresses_frames && slice_has_prefix(extensions, SLICE("permessage-deflate")) });
	leaf_enter(l, LEAF_INFO_WAIT);
	return head.n;
}

/* ---- INFO and CONNECT ---- */

bool solicit_bind(struct leaf *l)
{
	const char *name = l->remote->conf->account;
	struct auth *auth = l->leafs->host.auth;
	struct account *account = name ? auth_account_load(auth, slice_of_str(name)) : auth->global;
	if (!account || !account->is_configured) return false;
	leaf_bind(l, account);
	return true;
}

static void solicit_log_in(struct leaf *l)
{
	if (!solicit_bind(l)) {
		solicit_fail(l, "Missing Account", "its account does not exist on this server");
	} else if (!greeting_send_connect(l)) {
		solicit_fail(l, "Authentication Failure", "its credentials have no valid seed");
	} else {
		conn_write(&l->conn, WIRE_PING_LINE); /* an old server sends nothing else to accept a login */
		io_timer_start(l->leafs->io, &l->timer, ACCEPTANCE_NS);
	}
}

static void solicit_await_answer(struct leaf *l)
{
	if (l->state == LEAF_UPGRADE_WAIT) upgrade_request(l);
	io_timer_start(l->leafs->io, &l->timer, l->remote->conf->first_info_timeout_ns);
}

void solicit_on_secure(struct leaf *l)
{
	if (l->state == LEAF_ACCEPTANCE_WAIT)
		solicit_log_in(l);
	else
		solicit_await_answer(l);
}

/* Applies the permissions that the other server has named. */
static void solicit_derive_rules(struct leaf *l, const json_t *info)
{
	const struct {
		struct leaf_rules *rules;
		const json_t *named;
	} directions[] = { { &l->sends, json_object_get(info, "export") },
		{ &l->receives, json_object_get(info, "import") } };
	for (size_t i = 0; i < COUNT_OF(directions); i++) {
		struct leaf_rules *rules = directions[i].rules;
		const json_t *allow = json_object_get(directions[i].named, "allow");
		leaf_rules_deinit(rules);
		rules->has_allow = json_is_array(allow);
		greeting_read_rules(rules, true, allow, SIZE_MAX);
		greeting_read_rules(rules, false, json_object_get(directions[i].named, "deny"), SIZE_MAX);
	}
}

/* Adds the remote's own lists. They may refer to the other server's account, which is known once it has accepted. */
static void solicit_add_deny_lists(struct leaf *l)
{
	const struct conf_leaf_remote *conf = l->remote->conf;
	const struct leaf_account_names names = { l->session.account->name, buf_slice(&l->other.account) };
	for (size_t i = 0; i < conf->deny_exports.count; i++)
		leaf_rules_deny_expanded(&l->sends, slice_of_str(conf->deny_exports.at[i]), names);
	for (size_t i = 0; i < conf->deny_imports.count; i++)
		leaf_rules_deny_expanded(&l->receives, slice_of_str(conf->deny_imports.at[i]), names);
}

static bool remote_needs_tls(const struct leaf_remote *r) { return r->url->is_secure || r->conf->has_tls; }

static void solicit_on_first_info(struct leaf *l, const json_t *info)
{
	bool is_leaf_port =
		json_integer_value(json_object_get(info, "client_id")) > 0 &&
		(json_is_array(json_object_get(info, "leafnode_urls")) || json_get_flag(info, "info_on_connect"));
	if (!is_leaf_port || !greeting_read(&l->other, info, true)) {
		solicit_fail(l, "Incorrect Port", "attempted to connect to wrong port: it is not one for leaf nodes");
		return;
	}
	if (l->is_private && !json_get_flag(info, "thebes_links")) {
		solicit_fail(l, "Incorrect Port",
			"that server has no regions: it needs this version of Thebes, and a store");
		return;
	}
	if (!l->is_private && release_is_outdated(buf_slice(&l->other.thebes_version))) {
		solicit_fail(l, "Minimum Version Required", RELEASE_OUTDATED_LINK_TEXT);
		return;
	}
	if (json_get_flag(info, "tls_required") && !l->remote->files->tls) {
		solicit_fail(l, "TLS Handshake Failure", "that server requires TLS: use a URL with tls://");
		return;
	}
	buf_clear(&l->opening.nonce);
	struct slice nonce = slice_first(json_get_slice(info, "nonce"), LEAF_NAME_BYTES_MAX);
	/* A signature of JSON could be taken for that of a JWT's claims. */
	if (nonce.n && nonce.p[0] != '{') buf_append_slice(&l->opening.nonce, nonce);
	solicit_derive_rules(l, info);
	leaf_enter(l, LEAF_ACCEPTANCE_WAIT);
	bool needs_tls = json_get_flag(info, "tls_required") || remote_needs_tls(l->remote);
	if (needs_tls && !l->is_websocket && !conn_is_secure(&l->conn))
		solicit_start_tls(l);
	else
		solicit_log_in(l);
}

static void solicit_on_later_info(struct leaf *l, const json_t *info)
{
	struct slice account = slice_first(json_get_slice(info, "remote_account"), LEAF_NAME_BYTES_MAX);
	remote_learn_urls(l->remote, json_object_get(info, "leafnode_urls"));
	bool has_rules = json_object_get(info, "import") || json_object_get(info, "export");
	if (has_rules) solicit_derive_rules(l, info);
	if (l->state == LEAF_OPEN) {
		if (!has_rules) return;
		solicit_add_deny_lists(l);
		announce_again(l);
	} else if (account.n) {
		buf_clear(&l->other.account);
		buf_append_clean(&l->other.account, account);
		solicit_on_accepted(l);
	}
}

void solicit_on_info(struct leaf *l, struct slice json)
{
	json_t *info = greeting_load(json);
	if (!json_is_object(info)) {
		solicit_fail(l, "Protocol Violation", "its INFO is no JSON object");
	} else if (l->state == LEAF_INFO_WAIT) {
		remote_learn_urls(l->remote, json_object_get(info, "leafnode_urls"));
		solicit_on_first_info(l, info);
	} else {
		solicit_on_later_info(l, info);
	}
	json_decref(info);
}

void solicit_on_accepted(struct leaf *l)
{
	redial_note_success(&l->remote->redial);
	solicit_add_deny_lists(l);
	leaf_open(l);
}

static bool error_has(struct slice text, const char *words)
{
	return text.n && memmem(text.p, text.n, words, strlen(words)) != NULL;
}

/* The errors of the NATS protocol have no codes, only fixed texts. */
static enum redial_failure error_failure(const struct leaf *l, struct slice text)
{
	if (error_has(text, wire_error_text(WIRE_ERROR_AUTHORIZATION))) return REDIAL_LOGIN_REFUSED;
	const bool is_passing = l->state == LEAF_OPEN || error_has(text, wire_error_text(WIRE_ERROR_AUTH_TIMEOUT)) ||
				error_has(text, wire_error_text(WIRE_ERROR_ACCOUNT_CONNECTIONS));
	return is_passing ? REDIAL_UNREACHABLE : REDIAL_REFUSED;
}

static void error_report(struct leaf *l, struct slice text)
{
	struct secrets secrets = { 0 };
	struct buf hidden = { 0 };
	for (size_t i = 0; l->remote && i < l->remote->conf->url_count; i++)
		secrets_add(&secrets, slice_of_str(l->remote->conf->urls[i].password));
	secrets_hide(&hidden, &secrets, text);
	if (l->state == LEAF_OPEN) leaf_line(l, DIAG_ERROR, "Leafnode Error '%s'", buf_str(&hidden));
	if (l->remote) redial_note_error(&l->remote->redial, error_failure(l, text), "%s", buf_str(&hidden));
	secrets_deinit(&secrets);
	buf_deinit(&hidden);
}

/* The other server closes the connection itself if the error is fatal. */
void solicit_on_error(struct leaf *l, struct slice text)
{
	text = slice_first(text, LEAF_NAME_BYTES_MAX);
	bool is_loop = error_has(text, ERROR_LOOP);
	error_report(l, text);
	l->leafs->stats.loop_count += is_loop;
	if (l->remote && (is_loop || error_has(text, ERROR_SAME_CLUSTER) || error_has(text, ERROR_MIN_VERSION)))
		l->remote->pause_ns = REFUSED_PAUSE_NS;
	if (is_loop || l->state != LEAF_OPEN) leaf_close(l, "Protocol Violation");
}

void solicit_start(struct leaf_remote *r, struct io_stream *stream)
{
	struct leafs *s = r->leafs;
	struct leaf *l = r->leaf = leaf_new(s, r->url->is_websocket ? LEAF_UPGRADE_WAIT : LEAF_INFO_WAIT);
	l->remote = r;
	l->is_spoke = !r->conf->is_hub;
	l->is_isolated = r->conf->is_isolated || leafs_conf(s)->is_isolated;
	l->is_websocket = r->url->is_websocket;
	l->is_private = r->link_ops != NULL;
	l->link_ops = r->link_ops;
	l->link_arg = r->link_arg;
	io_stream_peer(stream, &l->peer);
	conn_open(&l->conn, s->host.net, stream, &leaf_conn_ops, s->host.memory);
	if (l->is_websocket ? remote_needs_tls(r) : r->conf->tls.is_first)
		solicit_start_tls(l);
	else
		solicit_await_answer(l);
}

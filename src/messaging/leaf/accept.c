/* SPDX-License-Identifier: Apache-2.0 */
/* accept — the handshake of an accepted connection. With users in leafnodes.authorization only these may log in, and have
 * all permissions in their account. Else the connection logs in like a client, and has that user's permissions. */
#include "leaf_internal.h"

#include <jansson.h>
#include <stdlib.h>

#include "thebes/auth_requests.h"
#include "thebes/base/release.h"
#include "thebes/json.h"

enum { OPENING_MAX = 1024, DENIED_IMPORTS_MAX = 256 }; /* the spoke applies further entries itself */

static bool leafs_have_users(const struct leafs *s)
{
	const struct conf_leaf *c = leafs_conf(s);
	return c->user || c->nkey || c->user_count;
}

void accept_configure_users(struct leafs *s)
{
	const struct conf_leaf *c = leafs_conf(s);
	struct auth_user_conf *users = mem_zalloc((c->user_count + 1) * sizeof *users);
	struct auth_conf to = { .users = users,
		.maps_certificates = c->tls.verify_and_map,
		.has_certificate_users = conf_has_certificate_users(s->host.conf) };
	struct buf why = { 0 };
	for (size_t i = 0; i < c->user_count; i++)
		users[to.user_count++] = (struct auth_user_conf) { .user = slice_of_str(c->users[i].name),
			.password = slice_of_str(c->users[i].password) };
	if (c->user || c->nkey)
		users[to.user_count++] = (struct auth_user_conf) { .user = slice_of_str(c->user ? c->user : c->nkey),
			.password = slice_of_str(c->password),
			.is_nkey = !c->user,
			.is_single = true };
	enum err e = auth_configure(&s->users, &to, &why);
	ASSERT(e == OK); /* conf has checked the names */
	buf_deinit(&why);
	mem_free(users);
}

/* ---- before CONNECT ---- */

static void accept_arm_timer(struct leaf *l)
{
	const struct conf_leaf *c = leafs_conf(l->leafs);
	io_timer_start(l->leafs->io, &l->timer,
		l->opening.is_tls_pending ? c->tls.timeout_ns
		: l->opening.may_be_plain ? c->tls.fallback_ns
					  : c->auth_timeout_ns);
}

static void accept_start_tls(struct leaf *l)
{
	l->opening.may_be_plain = false;
	l->opening.is_tls_pending = l->leafs->files.tls != NULL; /* a reload may have removed it */
	if (l->opening.is_tls_pending) conn_secure(&l->conn, l->leafs->files.tls);
	accept_arm_timer(l);
}

/* Returns false if the connection is refused. */
static bool accept_begin(struct leaf *l)
{
	struct leafs *s = l->leafs;
	char nonce[AUTH_NONCE_BYTES];
	if (s->opening_count >= OPENING_MAX)
		diag_warn_seldom(s->diag, "Leaf connections are refused while %d have not logged in", OPENING_MAX);
	if (s->opening_count >= OPENING_MAX || !listener_is_open(&s->listener)) {
		leaf_close(l, "Maximum Connections Exceeded");
		return false;
	}
	s->opening_count++;
	l->opening.is_counted = true;
	auth_nonce_make(s->host.auth, nonce);
	buf_append(&l->opening.nonce, nonce, strnlen(nonce, sizeof nonce));
	return true;
}

void accept_stream(struct listener *listener, struct io_stream *stream)
{
	struct leafs *s = CONTAINER_OF(listener, struct leafs, listener);
	const struct conf_tls *tls = &leafs_conf(s)->tls;
	struct leaf *l = leaf_new(s, LEAF_CONNECT_WAIT);
	io_stream_peer(stream, &l->peer);
	conn_open(&l->conn, s->host.net, stream, &leaf_conn_ops, s->host.memory);
	if (!accept_begin(l)) return;
	l->opening.needs_info = s->files.tls && tls->is_first;
	l->opening.may_be_plain = l->opening.needs_info && tls->fallback_ns;
	if (!l->opening.needs_info) greeting_send_info(l);
	if (l->opening.may_be_plain)
		accept_arm_timer(l);
	else
		accept_start_tls(l);
}

void leafs_accept_websocket(struct leafs *s, struct conn *from, const struct io_addr *peer)
{
	struct leaf *l = leaf_new(s, LEAF_CONNECT_WAIT);
	l->is_websocket = true;
	l->peer = *peer;
	conn_move(&l->conn, from, &leaf_conn_ops, s->host.memory);
	if (!accept_begin(l)) return;
	greeting_send_info(l);
	accept_arm_timer(l);
	conn_resume(&l->conn);
}

bool accept_detect_tls(struct leaf *l)
{
	accept_start_tls(l);
	return l->opening.is_tls_pending;
}

void accept_on_secure(struct leaf *l)
{
	if (l->opening.needs_info) greeting_send_info(l);
	accept_arm_timer(l);
}

void accept_on_timeout(struct leaf *l)
{
	if (l->opening.may_be_plain) { /* it has not started a handshake, so it waits for INFO */
		greeting_send_info(l);
		accept_start_tls(l);
	} else if (l->opening.is_tls_pending) {
		leaf_line(l, DIAG_ERROR, "TLS handshake timeout");
		leaf_close(l, "TLS Handshake Failure");
	} else {
		leaf_refuse(l, "Authentication Timeout", "%s", wire_error_text(WIRE_ERROR_AUTH_TIMEOUT));
	}
}

/* ---- the login ---- */

static struct auth_credentials accept_credentials(const struct leaf *l)
{
	const struct wire_connect *c = &l->opening.connect;
	return (struct auth_credentials) { .user = c->user,
		.pass = c->pass,
		.token = c->auth_token,
		.certificate = conn_peer_names(&l->conn),
		.conn = &l->conn,
		.nkey = c->nkey,
		.jwt = c->jwt,
		.signature = c->sig,
		.nonce = buf_slice(&l->opening.nonce),
		.connection_type = l->is_websocket ? AUTH_CONNECTION_LEAFNODE_WS : AUTH_CONNECTION_LEAFNODE,
		.peer = &l->peer,
		.id = l->id,
		.name = c->name,
		.version = c->version };
}

/* leafs.users has only this port, so its top level is the guard. */
static struct auth_credentials accept_own_credentials(const struct leaf *l)
{
	struct auth_credentials who = accept_credentials(l);
	who.connection_type = AUTH_CONNECTION_STANDARD;
	return who;
}

/* The WebSocket port has TLS of its own, which must not be a way around the certificates of the leaf port. */
static bool accept_has_certificate(const struct leaf *l, struct buf *why)
{
	return !l->is_websocket || conn_peer_is_trusted_by(&l->conn, l->leafs->files.tls, why);
}

/* Returns the account that leafnodes.authorization gives to the connection; NULL if it does not exist. */
static struct account *accept_bound_account(const struct leaf *l)
{
	const struct conf_leaf *c = leafs_conf(l->leafs);
	const char *name = c->user_count ? NULL : c->account;
	for (size_t i = 0; i < c->user_count; i++)
		if (slice_eq_str(auth_session_name(&l->opening.own_user), c->users[i].name)) name = c->users[i].account;
	struct account *a =
		name ? auth_account_load(l->leafs->host.auth, slice_of_str(name)) : l->leafs->host.auth->global;
	return a && a->is_configured ? a : NULL;
}

static bool accept_needs_binding(const struct leaf *l)
{
	return leafs_have_users(l->leafs) || (leafs_conf(l->leafs)->account && !l->session.user);
}

static void receives_add(void *arg, const char *action, const char *verdict, struct slice subject)
{
	struct leaf *l = arg;
	bool is_allow = strcmp(verdict, "allow") == 0;
	if (strcmp(action, "publish") == 0 && (!is_allow || l->receives.has_allow))
		leaf_rules_add(&l->receives, is_allow, subject);
}

/* The other side is not told of interest in subjects to which it may not publish. */
static void accept_derive_rules(struct leaf *l)
{
	leaf_rules_deinit(&l->receives);
	l->receives.has_allow = auth_has_complete_allow_list(&l->session, true);
	leaf_permissions_each(&l->session, receives_add, l);
}

bool version_is_older(const char *version, const char *minimum)
{
	for (int part = 0; part < 3; part++) {
		char *version_end, *minimum_end;
		long has = strtol(version + (*version == 'v'), &version_end, 10);
		long needs = strtol(minimum + (*minimum == 'v'), &minimum_end, 10);
		if (has != needs) return has < needs;
		version = version_end + (*version_end == '.');
		minimum = minimum_end + (*minimum_end == '.');
	}
	return false;
}

/* Closes an earlier connection of the same server for the same accounts: it has lost that one, or has two remotes. */
static void accept_replace_duplicate(const struct leaf *l)
{
	struct leaf_account *a = map_get(&l->leafs->accounts, l->session.account->name);
	if (!a || l->other.name.n == 0 || l->other.account.n == 0) return;
	LIST_EACH_SAFE (at, &a->open) {
		struct leaf *old = CONTAINER_OF(at, struct leaf, link_by_account);
		if (!old->is_dialed && slice_eq(buf_slice(&old->other.name), buf_slice(&l->other.name)) &&
			slice_eq(buf_slice(&old->other.cluster), buf_slice(&l->other.cluster)) &&
			slice_eq(buf_slice(&old->other.account), buf_slice(&l->other.account)))
			leaf_refuse(
				old, "Duplicate Remote LeafNode Connection", "Duplicate Remote LeafNode Connection");
	}
}

static void accept_refuse_full(struct leaf *l)
{
	leaf_refuse(l, "Maximum Account Connections Exceeded", "%s", wire_error_text(WIRE_ERROR_ACCOUNT_CONNECTIONS));
}

static void accept_admit(struct leaf *l)
{
	struct leafs *s = l->leafs;
	const char *minimum = leafs_conf(s)->min_version;
	if (!l->is_private && slice_eq(buf_slice(&l->other.cluster), leafs_cluster_name(s))) {
		leaf_refuse(l, "Cluster Names Identical", ERROR_SAME_CLUSTER);
		return;
	}
	if (minimum && version_is_older(buf_str(&l->other.version), minimum)) {
		leaf_refuse(l, "Minimum Version Required", ERROR_MIN_VERSION " \"%s\"", minimum);
		return;
	}
	/* An outdated server would take all messages of this one for those of a management user. The link of a region
	 * stays, because a forced switch needs it. */
	if (!l->is_private && release_is_outdated(buf_slice(&l->other.thebes_version))) {
		leaf_refuse(l, "Minimum Version Required", RELEASE_OUTDATED_LINK_TEXT);
		return;
	}
	if (!l->is_private) accept_replace_duplicate(l);
	const struct account *a = l->session.account;
	if (a->max_leaf_nodes >= 0 && leafs_count_of(s, a) >= (uint64_t)a->max_leaf_nodes) {
		accept_refuse_full(l);
		return;
	}
	auth_session_describe(&l->session, buf_slice(&l->other.name), &l->peer);
	if (l->is_private && !link_accept(l)) {
		leaf_refuse(l, "Authentication Failure",
			"a region needs a management user of the account, and a port without leafnodes.authorization");
		return;
	}
	/* These are the `deny_imports` of the other server. */
	leaf_rules_expand(
		&l->sends, (struct leaf_account_names) { .local = buf_slice(&l->other.account), .remote = a->name });
	accept_derive_rules(l);
	l->permissions_hash = greeting_hash_permissions(&l->session);
	greeting_send_info(l);
	leaf_open(l);
}

static void accept_deny(struct leaf *l)
{
	const struct wire_connect *c = &l->opening.connect;
	struct slice user = c->pass.n ? c->user : SLICE_NULL; /* a single word may be a token */
	struct buf refusal = { 0 };
	const char *why = accept_has_certificate(l, &refusal) ? l->opening.login.why : buf_str(&refusal);
	leaf_line(l, DIAG_ERROR, "authentication error - User \"%.*s\"%s%s", SLICE_FMT(user), why ? ": " : "",
		why ? why : "");
	buf_deinit(&refusal);
	auth_report_denial(l->leafs->host.auth, user, &l->peer);
	l->reason = "Authentication Failure";
	leaf_report(l, LEAF_EVENT_LOGIN_FAILED);
	leaf_refuse(l, l->reason, "%s", wire_error_text(WIRE_ERROR_AUTHORIZATION));
}

static void accept_decide(struct leaf *l, enum auth_verdict v)
{
	bool is_own_user = l->opening.own_user.account != NULL;
	/* A reload during the check may have added or removed leafnodes.authorization. */
	if (v == AUTH_PASS && is_own_user != leafs_have_users(l->leafs)) v = AUTH_DENIED;
	if (v == AUTH_PASS && !accept_has_certificate(l, NULL)) v = AUTH_DENIED; /* after such a reload too */
	if (v == AUTH_PASS && accept_needs_binding(l)) {
		struct account *account = accept_bound_account(l);
		if (account) leaf_bind(l, account);
		if (!account) v = AUTH_DENIED;
	}
	switch (v) {
	case AUTH_PASS: accept_admit(l); return;
	case AUTH_DENIED: accept_deny(l); return;
	case AUTH_ACCOUNT_FULL: accept_refuse_full(l); return;
	case AUTH_LATER:
		io_timer_stop(l->leafs->io, &l->timer);
		conn_hold(&l->conn);
		return;
	default: leaf_refuse(l, "Authentication Timeout", "%s", wire_error_text(WIRE_ERROR_AUTH_TIMEOUT)); return;
	}
}

static void accept_login_done(struct auth_login *login, enum auth_verdict v)
{
	struct leaf *l = CONTAINER_OF(login, struct leaf, opening.login);
	accept_decide(l, v);
	if (l->state == LEAF_OPEN) conn_resume(&l->conn);
}

static bool accept_read_connect(struct leaf *l, struct slice text)
{
	json_t *json = greeting_load(text);
	bool is_valid = json_is_object(json) && wire_connect_parse(&l->opening.connect, text) == WIRE_ERROR_NONE &&
			greeting_read(&l->other, json, false);
	l->is_private = json_get_flag(json, "thebes_link");
	l->is_spoke = json_get_flag(json, "is_hub");
	l->is_isolated = leafs_conf(l->leafs)->is_isolated || json_get_flag(json, "isolate");
	greeting_read_rules(&l->sends, false, json_object_get(json, "deny_pub"), DENIED_IMPORTS_MAX);
	json_decref(json);
	return is_valid;
}

void accept_on_connect(struct leaf *l, struct slice json)
{
	struct leafs *s = l->leafs;
	l->conn.net->work += json.n / 4;
	if (!accept_read_connect(l, json)) {
		leaf_refuse(l, "Protocol Violation", "invalid CONNECT");
		return;
	}
	if (l->opening.connect.lang.n) {
		leaf_refuse(l, "Incorrect Port", "%s", wire_error_text(WIRE_ERROR_LEAF_PORT));
		return;
	}
	leaf_enter(l, LEAF_CHECKING);
	l->opening.login.done = accept_login_done;
	const bool is_own = leafs_have_users(s);
	const struct auth_credentials who = is_own ? accept_own_credentials(l) : accept_credentials(l);
	if (!accept_has_certificate(l, NULL))
		accept_decide(l, AUTH_DENIED);
	else if (is_own)
		accept_decide(l, auth_login(&s->users, &l->opening.login, &who, &l->opening.own_user));
	else
		accept_decide(l, auth_login(s->host.auth, &l->opening.login, &who, &l->session));
}

/* ---- changes of users ---- */

/* Binding has replaced the session of the login, so this one logs in again. It does not wait for bcrypt. */
static bool accept_passes_without_user(const struct leaf *l, const struct auth_credentials *who)
{
	struct auth_login login = { .done = accept_login_done };
	struct auth_session session = { 0 };
	bool passes = auth_login(l->leafs->host.auth, &login, who, &session) == AUTH_PASS && !session.user;
	auth_login_cancel(&login);
	auth_session_close(&session);
	return passes;
}

static bool accept_renew_bound(struct leaf *l, const struct auth_credentials *who)
{
	struct leafs *s = l->leafs;
	struct account *account = l->session.account;
	bool has_own_user = l->opening.own_user.account != NULL;
	if (has_own_user != leafs_have_users(s)) return false;
	if (has_own_user ? !auth_session_renew(&s->users, &l->opening.own_user, who)
			 : !accept_passes_without_user(l, who))
		return false;
	if (accept_bound_account(l) != account) return false;
	leaf_bind(l, account);
	return true;
}

bool accept_renew(struct leaf *l)
{
	const struct auth_credentials who = accept_credentials(l);
	if (!accept_has_certificate(l, NULL)) return false;
	if (l->is_bound) return accept_renew_bound(l, &who);
	if (!auth_session_renew(l->leafs->host.auth, &l->session, &who) || accept_needs_binding(l)) return false;
	/* A spoke announces its interest by the permissions that it was told, so it must start again. */
	if (greeting_hash_permissions(&l->session) != l->permissions_hash) leaf_close_flushed(l, "Permissions Changed");
	return true;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Checks passwords and tokens, and remembers the logins that passed, so that bcrypt does not run for each request.
 *
 *   password ─> throttle ─> remembered? ─no─> auth_login ─> throttle ─> remembered
 *   token ────> remembered? ─no─> auth_session_resume, signature ─────> remembered
 *
 * A remembered login is treated like an open connection: each use gives it the current rights of its user, or ends it.
 * Unlike a connection, it also ends with the provider's key, and so does each token that was issued for it. */
#include "web_internal.h"

#include <stdio.h>

#include "thebes/auth_oidc.h"
#include "thebes/auth_jwt.h"
#include "thebes/auth_requests.h"
#include "thebes/auth_resume.h"
#include "thebes/stored_user.h"

#define CALLOUT_MEMORY_NS SECONDS(60) /* then the authorization service is asked again */
enum { LOGINS_MAX = 4096 };
enum digest_kind {
	DIGEST_ACCESS = WEB_TOKEN_ACCESS,
	DIGEST_REFRESH = WEB_TOKEN_REFRESH,
	DIGEST_PASSWORD,
	DIGEST_NOBODY
};
static_assert((int)WEB_DIGEST_BYTES <= (int)HTTP_NOTE_BYTES, "a connection notes the digest of its last login");

struct login {
	struct list link;                 /* in web.login_order */
	uint8_t digest[WEB_DIGEST_BYTES]; /* of what was presented */
	struct auth_session session;      /* a copy */
	int64_t expiry_ns;                /* 0: never */
	struct token_id token_id;
};

static struct verdict verdict_refused(unsigned status, const char *why)
{
	return (struct verdict) { .status = status, .why = why };
}
#define NOT_YET "this node cannot check the login yet: try again"

/* ---- remembered logins ---- */

static void login_hash(struct web *w, const struct slice *parts, size_t count, uint8_t out[WEB_DIGEST_BYTES])
{
	int is_ok = EVP_DigestInit_ex(w->hashing, w->sha256, NULL);
	for (size_t i = 0; i < count; i++) is_ok &= EVP_DigestUpdate(w->hashing, parts[i].p, parts[i].n);
	is_ok &= EVP_DigestFinal_ex(w->hashing, out, NULL);
	ASSERT(is_ok);
}

static void login_digest(
	struct web *w, enum digest_kind kind, struct slice user, struct slice secret, uint8_t out[WEB_DIGEST_BYTES])
{
	uint8_t head[5] = { (uint8_t)kind };
	le32_put(head + 1, (uint32_t)user.n);
	const struct slice parts[] = { slice_of(w->random, sizeof w->random), slice_of(head, sizeof head), user,
		secret };
	login_hash(w, parts, COUNT_OF(parts), out);
}

static struct slice login_key(const void *item)
{
	return slice_of(((const struct login *)item)->digest, WEB_DIGEST_BYTES);
}

static void login_free(struct web *w, struct login *l)
{
	(void)map_del(&w->logins, login_key(l));
	list_remove(&l->link);
	auth_session_release(&l->session);
	mem_free(l);
}

static struct login *login_find(struct web *w, const uint8_t digest[WEB_DIGEST_BYTES])
{
	struct login *l = map_get(&w->logins, slice_of(digest, WEB_DIGEST_BYTES));
	if (!l) return NULL;
	if ((l->expiry_ns && io_wall_ns(w->parts.io) >= l->expiry_ns) || !auth_session_renew_copy(&l->session) ||
		auth_session_key_state(&l->session) != OIDC_KEY_PUBLISHED) {
		login_free(w, l);
		return NULL;
	}
	list_remove(&l->link);
	list_push_back(&w->login_order, &l->link);
	return l;
}

static struct login *login_remember(
	struct web *w, const uint8_t digest[WEB_DIGEST_BYTES], const struct auth_session *session, int64_t expiry_ns)
{
	struct login *l = map_get(&w->logins, slice_of(digest, WEB_DIGEST_BYTES));
	if (!l && w->logins.count >= LOGINS_MAX) l = CONTAINER_OF(list_first(&w->login_order), struct login, link);
	if (l) login_free(w, l);
	l = NEW(struct login);
	memcpy(l->digest, digest, sizeof l->digest);
	auth_session_copy(&l->session, session);
	l->expiry_ns = expiry_ns;
	map_put(&w->logins, l);
	list_push_back(&w->login_order, &l->link);
	return l;
}

/* Applies the rules of the web port, which do not hold for a port that only Memphis's API has. */
static struct verdict login_admit(struct web *w, struct http_exchange *x, struct login *l)
{
	bool is_guest = x->server != x->http;
	const char *why = is_guest ? guard_host_refusal(w, x) : NULL;
	if (!why && is_guest) why = guard_origin_refusal(w, x);
	if (!why && x->http == &w->http && l->session.how == AUTH_BY_DEFAULT) why = guard_anonymous_refusal(w, x);
	if (why) return verdict_refused(403, why);
	struct io_addr client;
	guard_client_address(w, x, &client);
	if (!auth_session_allows_peer(&l->session, &client))
		return verdict_refused(403, "the JWT does not allow this address");
	auth_session_store_grant(&l->session); /* reports know their viewer by its principal */
	auth_session_describe(
		&l->session, x->server == &w->http ? SLICE("REST API") : SLICE("HTTP API of Memphis"), &client);
	return (struct verdict) { .session = &l->session, .expiry_ns = l->expiry_ns, .token_id = l->token_id };
}

struct verdict login_without_credentials(struct web *w, struct http_exchange *x)
{
	static const uint8_t digest[WEB_DIGEST_BYTES] = { DIGEST_NOBODY };
	struct login *l = login_find(w, digest);
	struct auth_session session;
	if (!l && auth_session_resume(w->parts.auth, AUTH_BY_DEFAULT, SLICE_NULL, &session) == AUTH_PASS) {
		l = login_remember(w, digest, &session, 0);
		auth_session_release(&session);
	}
	return l ? login_admit(w, x, l) : verdict_refused(401, "a login is needed");
}

/* ---- tokens ---- */

/* The random id of a cluster or store is on all its disks from the start, and no answer or log line has it. */
static bool login_make_key(struct web *w)
{
	const struct monitor_store *store = &w->parts.monitor->store;
	struct slice secret = slice_of_str(w->parts.conf->web.secret);
	struct slice id = secret.n ? SLICE_NULL : slice_of(w->random, sizeof w->random);
	if (w->has_key) return true;
	if (store->log) {
		const struct log_identity *identity = log_identity(store->log);
		id = slice_of(
			store->membership ? identity->cluster_uuid : identity->store_uuid, sizeof identity->store_uuid);
		if (slice_is_zero(id)) return false;
	}
	uint8_t name[WEB_DIGEST_BYTES];
	login_hash(w, (const struct slice[]) { SLICE("key of tokens"), id, secret }, 3, w->key);
	login_hash(w, (const struct slice[]) { SLICE("name of the cookie"), slice_of(w->key, sizeof w->key) }, 2, name);
	(void)snprintf(w->cookie_name, sizeof w->cookie_name, "thebes_%08x", (unsigned)le32_get(name));
	w->has_key = true;
	return true;
}

struct slice login_cookie_name(struct web *w) { return login_make_key(w) ? slice_of_str(w->cookie_name) : SLICE_NULL; }

static struct token_signer login_signer(const struct web *w, const struct auth_session *session)
{
	return (struct token_signer) { w->key, session->account->name, auth_session_secret(session) };
}

uint64_t web_token_life_ns(const struct web *w, const struct auth_session *session, uint64_t wanted_ns)
{
	uint64_t life_ns = u64_min(wanted_ns, WEB_TOKEN_LIFE_NS_MAX);
	int64_t left_s = session->ends_s - io_wall_ns(w->parts.io) / (int64_t)NS_PER_S;
	if (session->ends_s <= 0 || left_s > (int64_t)(life_ns / NS_PER_S)) return life_ns;
	return SECONDS(left_s > 1 ? left_s - 1 : 0);
}

bool web_token_issue(struct web *w, const struct auth_session *session, enum web_token_kind kind, uint64_t life_ns,
	struct buf *token)
{
	ASSERT(life_ns <= WEB_TOKEN_LIFE_NS_MAX);
	if (!login_make_key(w)) return false;
	const struct token_signer signer = login_signer(w, session);
	token_print(token,
		&(struct token) { .kind = kind,
			.how = session->how,
			.is_password_empty = session->is_password_empty,
			.expiry_ms = ((uint64_t)io_wall_ns(w->parts.io) + life_ns) / NS_PER_MS,
			.random = io_random_u64(w->parts.io),
			.key_tag = session->key_tag,
			.user = session->how == AUTH_BY_JWT ? auth_session_grant(session)
							    : auth_session_name(session) },
		&signer);
	return true;
}

static enum auth_verdict login_key_verdict(const struct auth_session *session)
{
	const enum oidc_key_state key = auth_session_key_state(session);
	return key == OIDC_KEY_PUBLISHED ? AUTH_PASS : key == OIDC_KEY_UNCONFIRMED ? AUTH_UNAVAILABLE : AUTH_DENIED;
}

static enum auth_verdict login_verify_token(
	struct web *w, struct slice text, enum web_token_kind kind, const uint8_t *digest, struct login **out)
{
	struct buf bytes = { 0 };
	struct token t;
	struct auth_session session;
	bool is_current = token_parse(text, &bytes, &t) && t.kind == kind && t.expiry_ms <= INT64_MAX / NS_PER_MS &&
			  (int64_t)(t.expiry_ms * NS_PER_MS) > io_wall_ns(w->parts.io);
	enum auth_verdict v = !is_current         ? AUTH_DENIED
			      : login_make_key(w) ? auth_session_resume(w->parts.auth, t.how, t.user, &session)
						  : AUTH_UNAVAILABLE;
	if (v == AUTH_PASS) {
		const struct token_signer signer = login_signer(w, &session);
		session.is_password_empty = t.is_password_empty;
		session.key_tag = t.key_tag;
		/* A refresh token must not outlast the hours of its JWT by making new tokens. */
		int64_t expiry_s = (int64_t)(t.expiry_ms / 1000) + 1;
		if (t.how == AUTH_BY_JWT && (session.ends_s <= 0 || expiry_s < session.ends_s))
			session.ends_s = expiry_s;
		v = token_is_signed(buf_slice(&bytes), &signer) ? login_key_verdict(&session) : AUTH_DENIED;
		if (v == AUTH_PASS) *out = login_remember(w, digest, &session, (int64_t)(t.expiry_ms * NS_PER_MS));
		auth_session_release(&session);
	}
	buf_deinit(&bytes);
	return v;
}

struct verdict login_by_token(struct web *w, struct http_exchange *x, struct slice token, enum web_token_kind kind)
{
	uint8_t digest[WEB_DIGEST_BYTES];
	login_digest(w, (enum digest_kind)kind, SLICE_NULL, token, digest);
	struct login *l = login_find(w, digest);
	if (!l && login_verify_token(w, token, kind, digest, &l) == AUTH_UNAVAILABLE)
		return verdict_refused(503, NOT_YET);
	if (l && !l->token_id.text[0] && !token_id_parse(token, &l->token_id)) l = NULL;
	if (l && revocations_have(w, &l->token_id)) return verdict_refused(401, TOKEN_REVOKED);
	if (l && !revocations_are_known(w)) return verdict_refused(503, NOT_YET);
	return l ? login_admit(w, x, l)
		 : verdict_refused(401, "the login has ended, or the token is invalid: log in again");
}

struct auth_session *web_bearer_session(struct web *w, struct http_exchange *x)
{
	struct slice token;
	if (!authorization_has_scheme(http_header(x, "Authorization"), "Bearer", &token)) return NULL;
	return login_by_token(w, x, token, WEB_TOKEN_ACCESS).session;
}

/* ---- passwords ---- */

void web_attempt_cancel(struct web_attempt *a)
{
	auth_login_cancel(&a->check);
	auth_session_close(&a->session);
	list_remove_if_linked(&a->link);
	list_remove_if_linked(&a->task.link);
	buf_deinit(&a->user);
}

static void attempt_end(struct web_attempt *a, struct verdict v)
{
	uint8_t *note = http_connection_note(a->exchange);
	if (v.session)
		memcpy(note, a->digest, sizeof a->digest);
	else
		memset(note, 0, sizeof a->digest);
	web_attempt_cancel(a);
	a->done(a, v.session, v.status, v.why);
}

/* Also refuses the right password: else the answer would still tell a guess from a hit. */
static bool attempt_is_throttled(struct web_attempt *a)
{
	struct web *w = a->web;
	if (!throttle_refuses(auth_throttle(w->parts.auth), a->throttle_key, io_now_ns(w->parts.io))) return false;
	diag_count(w->parts.diag, COUNTER_web_logins_throttled);
	attempt_end(a,
		verdict_refused(429, "too many logins of this user have failed from this address: try again shortly"));
	return true;
}

static void attempt_fail(struct web_attempt *a)
{
	struct web *w = a->web;
	struct io_addr client;
	guard_client_address(w, a->exchange, &client);
	if (!a->check.is_counted)
		throttle_count_failure(auth_throttle(w->parts.auth), a->throttle_key, io_now_ns(w->parts.io));
	diag_count(w->parts.diag, COUNTER_web_logins_failed);
	auth_report_login_denial(w->parts.auth, &a->check, buf_slice(&a->user), &client);
	const char *why = auth_has_token(w->parts.auth) ? "wrong token" : "wrong user or password";
	if (auth_has_operator(w->parts.auth))
		why = "the login is refused; this port accepts a user's JWT only if it is a bearer token (nsc edit "
		      "user --bearer) that is neither expired nor revoked";
	/* The reasons of an authorization service are only for the log. */
	if (a->check.why && auth_has_oidc(w->parts.auth) && (a->check.person.n || !auth_has_callout(w->parts.auth)))
		why = a->check.why;
	if (a->check.why)
		diag_line(w->parts.diag, DIAG_ERROR, "%s - web login is refused: %s", client.host, a->check.why);
	attempt_end(a, verdict_refused(401, why));
}

static void attempt_follow(struct io_task *t)
{
	struct web_attempt *a = CONTAINER_OF(t, struct web_attempt, task);
	struct login *l = login_find(a->web, a->digest);
	attempt_end(a, l ? login_admit(a->web, a->exchange, l) : verdict_refused(503, NOT_YET));
}

/* A client that opens many connections at once waits for one check, not for one each. */
static void attempts_share_success(const struct web_attempt *passed)
{
	LIST_EACH (at, &passed->web->attempts) {
		struct web_attempt *a = CONTAINER_OF(at, struct web_attempt, link);
		if (a == passed || a->throttle_key != passed->throttle_key) continue;
		if (memcmp(a->digest, passed->digest, sizeof a->digest) != 0) continue;
		auth_login_cancel(&a->check);
		a->task.run = attempt_follow;
		io_defer(a->web->parts.io, &a->task);
	}
}

static void attempt_decided(struct auth_login *check, enum auth_verdict v)
{
	struct web_attempt *a = CONTAINER_OF(check, struct web_attempt, check);
	if (!check->is_counted && attempt_is_throttled(a)) return;
	if (v == AUTH_PASS) {
		bool is_checked_again = slice_has_prefix(auth_session_grant(&a->session), SLICE("callout ")) ||
					auth_session_is_oidc(&a->session);
		struct login *l = login_remember(a->web, a->digest, &a->session,
			is_checked_again ? io_wall_ns(a->web->parts.io) + (int64_t)CALLOUT_MEMORY_NS : 0);
		attempts_share_success(a);
		attempt_end(a, login_admit(a->web, a->exchange, l));
	} else if (v == AUTH_DENIED) {
		attempt_fail(a);
	} else {
		attempt_end(a, v == AUTH_ACCOUNT_FULL
				       ? verdict_refused(429, "the account has reached its limit of connections")
				       : verdict_refused(503, check->why ? check->why : NOT_YET));
	}
}

void web_attempt_start(
	struct web *w, struct web_attempt *a, struct http_exchange *x, struct slice user, struct slice password)
{
	a->web = w;
	a->exchange = x;
	a->check.done = attempt_decided;
	struct io_addr client;
	bool is_delegated = auth_has_operator(w->parts.auth) || auth_has_callout(w->parts.auth);
	guard_client_address(w, x, &client);
	login_digest(w, DIGEST_PASSWORD, user, password, a->digest);
	/* A JWT and an authorization service may depend on the address. */
	if (is_delegated)
		login_digest(w, DIGEST_PASSWORD, slice_of_str(client.host), slice_of(a->digest, sizeof a->digest),
			a->digest);
	struct login *l = login_find(w, a->digest);
	/* A connection that has proved this password is not slowed down by the failures of others. */
	if (!l || memcmp(http_connection_note(x), a->digest, sizeof a->digest) != 0) {
		/* A signature cannot be guessed, and one expired token must not lock out the others of its address. */
		bool is_signed = user.n == 0 && !is_delegated && auth_is_oidc_token(w->parts.auth, password);
		a->throttle_key = throttle_key(auth_throttle(w->parts.auth), slice_of_str(client.host),
			is_signed                       ? slice_of(a->digest, sizeof a->digest)
			: auth_has_token(w->parts.auth) ? SLICE_NULL
							: stored_user_name(user));
		if (attempt_is_throttled(a)) return;
	}
	if (l) {
		attempt_end(a, login_admit(w, x, l));
		return;
	}
	buf_append_slice(&a->user, user);
	list_push_back(&w->attempts, &a->link);
	bool is_jwt = auth_has_operator(w->parts.auth) && user.n == 0 && slice_has_prefix(password, JWT_PREFIX);
	struct auth_credentials who = {
		.user = user, .pass = password, .token = password, .peer = &client, .name = SLICE("REST API")
	};
	if (is_jwt) who.jwt = password;
	if (is_jwt || (is_delegated && user.n == 0)) who.pass = SLICE_NULL;
	if (is_jwt || (is_delegated && user.n)) who.token = SLICE_NULL;
	enum auth_verdict v = auth_login(w->parts.auth, &a->check, &who, &a->session);
	if (v != AUTH_LATER) attempt_decided(&a->check, v);
}

/* ---- life ---- */

void logins_init(struct web *w)
{
	list_init(&w->attempts);
	list_init(&w->login_order);
	map_init(&w->logins, io_random_u64(w->parts.io), login_key);
	io_random(w->parts.io, w->random, sizeof w->random);
	w->sha256 = EVP_MD_fetch(NULL, "SHA256", NULL);
	w->hashing = EVP_MD_CTX_new();
	ASSERT(w->sha256 && w->hashing);
}

void logins_clear(struct web *w)
{
	LIST_EACH_SAFE (at, &w->login_order) login_free(w, CONTAINER_OF(at, struct login, link));
	w->has_key = false;
}

void logins_deinit(struct web *w)
{
	ASSERT(list_is_empty(&w->attempts));
	logins_clear(w);
	map_deinit(&w->logins);
	EVP_MD_CTX_free(w->hashing);
	EVP_MD_free(w->sha256);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The resolvers URL and cache: ask an account server, or the servers with the full resolver, for the JWT of an account.
 * They ask again regularly, because a push can be missed. An answer is checked like a push, and nothing is kept on disk,
 * where it would outlast a revocation. A JWT from another node (exchange.c) serves streams and stored work, and admits
 * logins only when the source has confirmed the account.
 *
 *   IDLE ──timer──> ASKING ─┬─ a valid JWT ─────────────────> IDLE, until the next refresh
 *                           └─ an error, or no JWT in time ──> IDLE, for a growing pause; freed if nothing uses the account */
#include "resolver_internal.h"

#include "thebes/backoff.h"
#include "thebes/base/text.h"
#include "thebes/http.h"
#include "thebes/http_fetch.h"
#include "thebes/share.h"

#define ANSWER_NS MILLIS(1900) /* a login waits for two seconds */
#define REFRESH_NS SECONDS(120)
#define RETRY_FIRST_NS MILLIS(250)
#define RETRY_NS_MAX SECONDS(30)
#define LOGIN_PAUSE_NS SECONDS(1) /* between two lookups of an account that logins cause */
#define FAILURE_LINE_NS SECONDS(10)
enum { REDIRECTS_MAX = 3 };

struct lookup {
	struct resolver *resolver; /* borrowed */
	char account[NKEY_TEXT_BYTES];
	struct io_timer timer;    /* the next lookup; while asking a full resolver, the end of this one */
	struct http_fetch *fetch; /* borrowed while asking an account server */
	bool is_asking;
	bool is_unknown;    /* counted in unknown_count */
	bool was_not_found; /* the source has answered this lookup, and does not have the account */
	bool is_copy;       /* only other nodes have given a JWT */
	bool is_ahead;      /* the JWT is from another node or a push, and the source has not given it yet */
	bool is_deleted;
	uint64_t asked_ns, confirmed_ns; /* confirmed_ns: of the last valid JWT */
	uint64_t failure_count;
};

static struct slice lookup_key(const void *item)
{
	return slice_of(((const struct lookup *)item)->account, NKEY_TEXT_BYTES);
}

static struct lookup *lookup_find(const struct resolver *r, struct slice account)
{
	return r->lookups.by_account.count ? map_get(&r->lookups.by_account, account) : NULL;
}

static bool lookup_is_preloaded(const struct lookup *l)
{
	return conf_preloaded_jwt(l->resolver->parts.conf, lookup_key(l)) != NULL;
}

static void lookup_free(struct lookup *l)
{
	if (l->fetch) http_fetch_cancel(l->fetch);
	io_timer_stop(l->resolver->io, &l->timer);
	l->resolver->lookups.unknown_count -= l->is_unknown;
	mem_free(l);
}

/* ---- results ---- */

static void lookup_confirm(struct lookup *l)
{
	struct resolver *r = l->resolver;
	uint64_t ttl_ns = r->parts.conf->trust.ttl_ns;
	if (l->fetch) http_fetch_cancel(l->fetch);
	l->fetch = NULL;
	r->lookups.unknown_count -= l->is_unknown;
	l->is_asking = l->is_unknown = l->is_copy = l->is_deleted = false;
	l->failure_count = 0;
	l->confirmed_ns = io_now_ns(r->io);
	uint64_t pause_ns = ttl_ns ? u64_max(u64_min(ttl_ns / 2, REFRESH_NS), RETRY_FIRST_NS) : REFRESH_NS;
	io_timer_start(r->io, &l->timer, pause_ns - io_random_u64(r->io) % (pause_ns / 4));
}

static void lookup_fail(struct lookup *l, const char *why)
{
	struct resolver *r = l->resolver;
	uint64_t now_ns = io_now_ns(r->io);
	bool is_logged = !r->lookups.logged_ns || now_ns - r->lookups.logged_ns >= FAILURE_LINE_NS;
	if (is_logged) r->lookups.logged_ns = now_ns;
	diag_count(r->parts.diag, COUNTER_account_lookups_failed);
	diag_line(r->parts.diag, is_logged ? DIAG_WARN : DIAG_DEBUG, "Resolver: no JWT for the account %.*s: %s",
		SLICE_FMT(lookup_key(l)), why);
	l->is_asking = false;
	io_timer_start(r->io, &l->timer,
		l->is_unknown ? LOGIN_PAUSE_NS : backoff_delay(l->failure_count, RETRY_FIRST_NS, RETRY_NS_MAX));
	l->failure_count++;
	if (!l->was_not_found && resolver_find_local(r, lookup_key(l)).n == 0) exchange_ask(r, lookup_key(l));
}

/* Returns false, with the reason, if the text is not the current JWT of the account. */
static bool lookup_take(struct lookup *l, struct slice answer, struct buf *why)
{
	struct resolver *r = l->resolver;
	struct slice account = lookup_key(l), text, seed;
	struct jwt j = { 0 };
	const char *refusal = NULL;
	creds_parse(answer, &text, &seed);
	if (!jwt_decode(&j, text, &refusal))
		buf_printf(why, "the JWT %s", refusal);
	else if ((refusal = update_refusal(r, &j, text, account)) != NULL)
		buf_append_str(why, refusal);
	else if (!share_jwt_is_valid(&j, &(bool) { false }, why) && why->n == 0)
		buf_append_str(why, "its imports or exports are invalid");
	jwt_deinit(&j);
	/* The source may lack a push. Its older JWT still confirms the account, but does not undo a deletion of a
	 * confirmed one. */
	bool may_lag = l->is_copy || (l->is_ahead && !l->is_deleted);
	if (why->n && !(may_lag && refusal == update_is_older)) return false;
	l->is_ahead = why->n != 0;
	bool is_new = why->n == 0 && !slice_eq(text, resolver_find_account(r, account));
	if (why->n == 0) resolver_keep(r, account, text);
	lookup_confirm(l);
	if (is_new) exchange_send(r, account);
	(void)auth_account_load(r->auth, account);
	auth_accounts_refresh(r->auth, account);
	return true;
}

/* ---- an account server ---- */

static void lookup_fetch_done(void *arg, const struct http_fetch_result *result)
{
	struct lookup *l = arg;
	struct buf why = { 0 };
	l->fetch = NULL;
	l->was_not_found = result->error == OK && result->status == 404;
	if (result->error != OK)
		buf_append_str(&why, result->why);
	else if (result->status != 200)
		buf_printf(&why, "the account server answers with the status %u", result->status);
	if (result->error != OK || result->status != 200 || !lookup_take(l, result->body, &why))
		lookup_fail(l, buf_str(&why));
	if (l->was_not_found && l->is_copy && !l->is_deleted) lookups_on_delete(l->resolver, lookup_key(l));
	buf_deinit(&why);
}

static void lookup_fetch(struct lookup *l)
{
	struct resolver *r = l->resolver;
	struct buf url = { 0 };
	buf_append_slice(&url, buf_slice(&r->lookups.url));
	buf_append_slice(&url, lookup_key(l));
	const struct http_fetch_request q = { .method = "GET",
		.url = buf_slice(&url),
		.headers = buf_slice(&r->lookups.headers),
		.tls = r->lookups.tls,
		.timeout_ns = ANSWER_NS,
		.body_bytes_max = JWT_BYTES_MAX,
		.redirects_max = REDIRECTS_MAX,
		.is_trusted = true };
	l->fetch = http_fetch(r->parts.net, &q, lookup_fetch_done, l);
	buf_deinit(&url);
}

/* Moves a user and a password from the URL to a header. */
static void lookups_read_url(struct resolver *r, const char *url)
{
	const char *host = strstr(url, "://") + strlen("://");
	buf_append(&r->lookups.url, url, (size_t)(host - url));
	size_t login_bytes = strcspn(host, "/");
	while (login_bytes > 0 && host[login_bytes - 1] != '@') login_bytes--;
	if (login_bytes) {
		struct buf login = { 0 };
		(void)http_unescape(&login, slice_of(host, login_bytes - 1), false);
		if (slice_find(buf_slice(&login), ':') < 0) buf_append_byte(&login, ':');
		buf_append_str(&r->lookups.headers, "Authorization: Basic ");
		base64_encode(&r->lookups.headers, buf_slice(&login));
		buf_append_str(&r->lookups.headers, "\r\n");
		buf_deinit(&login);
	}
	buf_append_str(&r->lookups.url, host + login_bytes);
	if (url[strlen(url) - 1] != '/') buf_append_byte(&r->lookups.url, '/');
}

/* ---- servers with the full resolver ---- */

/* Each of them answers. The first JWT counts at once, and a newer one replaces it. */
static void lookups_on_answer(struct local_sub *s, const struct local_msg *m)
{
	struct resolver *r = CONTAINER_OF(s, struct resolver, lookups.answers);
	struct lookup *l = lookup_find(r, slice_from(m->subject, r->lookups.inbox.n));
	struct buf why = { 0 };
	if (!l || m->status || (l->is_deleted && !l->is_asking)) return;
	if (m->payload.n == 0)
		l->was_not_found = true;
	else if (!lookup_take(l, m->payload, &why))
		diag_line(r->parts.diag, DIAG_DEBUG, "Resolver: an answer about the account %.*s is not used: %s",
			SLICE_FMT(lookup_key(l)), buf_str(&why));
	buf_deinit(&why);
}

static void lookups_subscribe(struct local_sub *s, enum err why)
{
	struct resolver *r = CONTAINER_OF(s, struct resolver, lookups.answers);
	struct buf subject = { 0 };
	(void)why;
	buf_printf(&subject, "%.*s*", SLICE_FMT(buf_slice(&r->lookups.inbox)));
	enum err e = local_subscribe(&r->system, s, buf_slice(&subject), SLICE_NULL);
	ASSERT(e == OK);
	buf_deinit(&subject);
}

static void lookup_request(struct lookup *l)
{
	struct resolver *r = l->resolver;
	struct buf subject = { 0 }, reply = { 0 };
	buf_printf(&subject, "$SYS.REQ.ACCOUNT.%.*s.CLAIMS.LOOKUP", SLICE_FMT(lookup_key(l)));
	buf_append_slice(&reply, buf_slice(&r->lookups.inbox));
	buf_append_slice(&reply, lookup_key(l));
	l->was_not_found = false;
	io_timer_start(r->io, &l->timer, ANSWER_NS);
	const struct local_msg m = { .subject = buf_slice(&subject), .reply = buf_slice(&reply) };
	if (local_publish_to_responders(&r->system, &m) != OK)
		lookup_fail(l, "no server with the full resolver is in reach");
	buf_deinit(&subject);
	buf_deinit(&reply);
}

/* An account that the full resolvers no longer have was deleted while this server was out of reach. */
static void lookup_request_expired(struct lookup *l)
{
	bool was_deleted =
		l->was_not_found && (l->confirmed_ns || l->is_copy) && !l->is_deleted && !lookup_is_preloaded(l);
	lookup_fail(l, l->was_not_found ? "the full resolver does not have it" : "no server has answered with one");
	if (was_deleted) lookups_on_delete(l->resolver, lookup_key(l));
}

/* ---- when to ask ---- */

static void lookup_timer_fired(struct io_timer *t)
{
	struct lookup *l = CONTAINER_OF(t, struct lookup, timer);
	struct resolver *r = l->resolver;
	if (l->is_asking) {
		lookup_request_expired(l);
		return;
	}
	if (l->is_unknown && l->failure_count) {
		(void)map_del(&r->lookups.by_account, lookup_key(l));
		auth_accounts_refresh(r->auth, lookup_key(l)); /* a login that still waits asks again */
		lookup_free(l);
		return;
	}
	l->is_asking = true;
	l->asked_ns = io_now_ns(r->io);
	(r->lookups.url.n ? lookup_fetch : lookup_request)(l);
}

/* Shortens the pause for a login that waits. */
static void lookup_hurry(struct lookup *l)
{
	uint64_t passed_ns = u64_min(io_now_ns(l->resolver->io) - l->asked_ns, LOGIN_PAUSE_NS);
	if (l->is_asking || l->is_unknown) return;
	io_timer_start(l->resolver->io, &l->timer, l->asked_ns ? LOGIN_PAUSE_NS - passed_ns : 0);
}

/* Anybody can send a login that names an account, so the lookups of unknown ones are limited. */
void lookups_follow(struct resolver *r, struct slice account)
{
	struct lookup *l = lookup_find(r, account);
	if (l && resolver_find_local(r, account).n == 0) lookup_hurry(l);
	if (l || !nkey_is_public(account, NKEY_ACCOUNT)) return;
	bool is_unknown = !auth_account(r->auth, account) && resolver_find_local(r, account).n == 0;
	if (is_unknown && r->lookups.unknown_count >= RESOLVER_UNKNOWN_MAX) return;
	l = NEW(struct lookup);
	*l = (struct lookup) { .resolver = r, .timer.fire = lookup_timer_fired, .is_unknown = is_unknown };
	memcpy(l->account, account.p, sizeof l->account);
	r->lookups.unknown_count += is_unknown;
	map_put(&r->lookups.by_account, l);
	io_timer_start(r->io, &l->timer, 0);
}

/* A JWT that has expired may have been renewed, and a deleted account pushed again. */
static bool lookups_is_outdated(struct auth_resolver *public, const struct account *account)
{
	struct resolver *r = CONTAINER_OF(public, struct resolver, public);
	struct lookup *l = lookup_find(r, account->name);
	uint64_t ttl_ns = r->parts.conf->trust.ttl_ns;
	if (!l) return false;
	bool is_old = ttl_ns && !lookup_is_preloaded(l) && io_now_ns(r->io) - l->confirmed_ns > ttl_ns;
	if (!is_old && !l->is_copy && account_claims(account)) return false;
	lookup_hurry(l);
	return true;
}

/* ---- pushes, deletions and copies ---- */

bool lookups_hide(const struct resolver *r, struct slice account)
{
	const struct lookup *l = lookup_find(r, account);
	return l && l->is_deleted;
}

void lookups_on_push(struct resolver *r, struct slice account)
{
	struct lookup *l = lookup_find(r, account);
	if (!l) return;
	l->is_ahead = true;
	lookup_confirm(l);
}

void lookups_on_delete(struct resolver *r, struct slice account)
{
	if (resolver_find_local(r, account).n) lookups_follow(r, account);
	struct lookup *l = lookup_find(r, account);
	if (!l || l->is_unknown) return;
	l->is_deleted = true;
	l->is_asking = false;
	l->asked_ns = io_now_ns(r->io); /* the full resolvers need a moment for the deletion */
	io_timer_start(r->io, &l->timer, RETRY_NS_MAX);
	auth_accounts_refresh(r->auth, account);
}

void lookups_on_copy(struct resolver *r, struct slice text)
{
	struct jwt j = { 0 };
	struct buf ignored = { 0 };
	const char *why;
	bool is_valid = jwt_decode(&j, text, &why) && !update_refusal(r, &j, text, SLICE_NULL) &&
			nkey_is_public(j.subject, NKEY_ACCOUNT) && share_jwt_is_valid(&j, &(bool) { false }, &ignored);
	struct slice known = is_valid ? resolver_find_local(r, j.subject) : SLICE_NULL;
	bool is_first = known.n == 0;
	if (is_valid && (is_first || jwt_issue_time_s(known) < j.issued_s)) {
		resolver_keep(r, j.subject, text);
		lookups_follow(r, j.subject);
		struct lookup *l = lookup_find(r, j.subject);
		ASSERT(l);
		r->lookups.unknown_count -= l->is_unknown;
		l->is_unknown = false;
		l->is_copy |= is_first;
		l->is_ahead = true;
		(void)auth_account_load(r->auth, j.subject);
		buf_append_slice(&r->changed, j.subject); /* sessions must not end inside a delivery */
		resolver_wake(r);
	}
	buf_deinit(&ignored);
	jwt_deinit(&j);
}

/* ---- life ---- */

void resolver_set_tls(struct resolver *r, struct tls_context *t)
{
	if (t) tls_context_ref(t);
	tls_context_unref(r->lookups.tls);
	r->lookups.tls = t;
}

void lookups_open(struct resolver *r)
{
	map_init(&r->lookups.by_account, r->auth->seed, lookup_key);
	r->public.state = AUTH_RESOLVER_LAGGING;
	r->public.is_outdated = lookups_is_outdated;
	exchange_open(r);
	if (r->parts.conf->trust.resolver == CONF_RESOLVER_URL) {
		lookups_read_url(r, r->parts.conf->trust.url);
		return;
	}
	buf_printf(&r->lookups.inbox, "$SYS._INBOX.%s.", r->parts.server_id);
	r->lookups.answers = (struct local_sub) { .on_msg = lookups_on_answer, .on_end = lookups_subscribe };
	lookups_subscribe(&r->lookups.answers, OK);
}

void lookups_close(struct resolver *r)
{
	struct lookup *l;
	if (!r->public.is_outdated) return;
	exchange_close(r);
	for (size_t at = 0; (l = map_next(&r->lookups.by_account, &at)) != NULL;) lookup_free(l);
	map_deinit(&r->lookups.by_account);
	resolver_set_tls(r, NULL);
	buf_deinit(&r->lookups.url);
	buf_deinit(&r->lookups.headers);
	buf_deinit(&r->lookups.inbox);
}

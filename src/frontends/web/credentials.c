/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the credentials of a request, and opens the local client of its call. */
#include "web_internal.h"

#include "expiry.h"
#include "thebes/auth_oidc.h"
#include "thebes/auth_jwt.h"
#include "thebes/auth_resume.h"

struct presented {
	enum call_login how;
	struct slice user, secret; /* borrowed from the request or from `text` */
	struct buf text;
};

static void presented_deinit(struct presented *p)
{
	if (p->text.p) explicit_bzero(p->text.p, p->text.n);
	buf_deinit(&p->text);
}

/* The token of a server, a JWT and a token for the callout are passwords. A header that is not understood counts as an invalid token. */
static void presented_read_bearer(const struct web *w, struct slice token, struct presented *p)
{
	const struct auth *a = w->parts.auth;
	bool is_password =
		(auth_has_token(a) || auth_has_operator(a) || auth_has_callout(a) || auth_is_oidc_token(a, token)) &&
		token.n && !slice_has_prefix(token, TOKEN_PREFIX);
	p->how = is_password ? CALL_BY_PASSWORD : CALL_BY_TOKEN;
	p->secret = token;
}

static void presented_read(struct web *w, struct http_exchange *x, struct presented *p)
{
	const struct web_route *route = x->route->data;
	struct slice header = http_header(x, "Authorization"), rest = SLICE_NULL;
	*p = (struct presented) { .how = CALL_BY_NOTHING };
	if (authorization_has_scheme(header, "Basic", &rest)) {
		p->how = basic_decode(rest, &p->text, &p->user, &p->secret) ? CALL_BY_PASSWORD : CALL_BY_TOKEN;
	} else if (header.n) {
		(void)authorization_has_scheme(header, "Bearer", &rest);
		presented_read_bearer(w, rest, p);
	} else if (route->is_gateway && http_query_find(x->query, "authorization", &p->text)) {
		presented_read_bearer(w, buf_slice(&p->text), p);
	} else {
		p->secret = http_cookie(x, login_cookie_name(w));
		if (p->secret.n) p->how = CALL_BY_COOKIE;
	}
}

/* A cookie that has ended does not keep a browser from what it could do without one. */
static struct verdict presented_check_token(struct web *w, struct http_exchange *x, struct presented *p)
{
	if (p->how == CALL_BY_NOTHING) return login_without_credentials(w, x);
	struct verdict v = login_by_token(w, x, p->secret, WEB_TOKEN_ACCESS);
	if (v.session || p->how != CALL_BY_COOKIE || !auth_is_open(w->parts.auth)) return v;
	p->how = CALL_BY_NOTHING;
	return login_without_credentials(w, x);
}

/* ---- the login of a call ---- */

static void call_on_user_gone(struct local_client *client)
{
	web_fail(CONTAINER_OF(client, struct web_call, client), 401, "the user was removed, or has a new password");
}

static void call_accept(struct call *k, const struct auth_session *session, unsigned status, const char *why)
{
	struct web_call *c = &k->public;
	if (!session) {
		if (k->on_refusal)
			k->on_refusal(c, status, why);
		else
			web_fail(c, status, "%s", why);
		return;
	}
	if (!http_claim(c->exchange, session->account->name, &session->account->memory)) {
		web_fail(c, 429, HTTP_CLAIM_REFUSAL);
		return;
	}
	c->client.on_end = call_on_user_gone;
	c->client.may_ack_early = true;
	local_open(&c->client, c->parts->locals, session);
	k->on_login(c);
}

static void call_accept_verdict(struct call *k, struct verdict v)
{
	k->expiry_ns = v.expiry_ns;
	k->token_id = v.token_id;
	call_accept(k, v.session, v.status, v.why);
}

static void call_on_attempt(struct web_attempt *a, const struct auth_session *session, unsigned status, const char *why)
{
	call_accept(CONTAINER_OF(a, struct call, attempt), session, status, why);
}

void web_log_in(struct web_call *c, struct slice user, struct slice password, web_handler_fn *then)
{
	struct call *k = call_of(c);
	if (web_has_ended(c)) return;
	k->login = CALL_BY_PASSWORD;
	k->on_login = then;
	k->attempt.done = call_on_attempt;
	web_attempt_start(k->web, &k->attempt, c->exchange, user, password);
}

void web_log_in_with_token(struct web_call *c, struct slice token, enum web_token_kind kind, web_handler_fn *then)
{
	struct call *k = call_of(c);
	if (web_has_ended(c)) return;
	k->login = CALL_BY_TOKEN;
	k->on_login = then;
	call_accept_verdict(k, login_by_token(k->web, c->exchange, token, kind));
}

void call_log_in(struct call *k, web_handler_fn *then)
{
	struct web_call *c = &k->public;
	struct presented p;
	presented_read(k->web, c->exchange, &p);
	if (p.how == CALL_BY_PASSWORD) {
		/* Clients such as curl put the token of a server into the user's place. */
		web_log_in(c, p.user, p.secret.n || !auth_has_token(c->parts->auth) ? p.secret : p.user, then);
	} else {
		struct verdict v = presented_check_token(k->web, c->exchange, &p);
		/* No page can add a header to a request to another site, unless that site allows it. */
		if (v.session && p.how == CALL_BY_COOKIE && strcmp(c->route->method, "GET") != 0 &&
			!web_header(c, CONSOLE_HEADER).p && !k->is_logout)
			v = (struct verdict) { .status = 403,
				.why = "with a cookie, a change needs the header " CONSOLE_HEADER };
		k->login = p.how;
		k->on_login = then;
		call_accept_verdict(k, v);
	}
	presented_deinit(&p);
}

static int64_t login_left_ns(const struct web_call *c)
{
	int64_t expiry_ns = const_call_of(c)->expiry_ns;
	return expiry_ns ? expiry_ns - io_wall_ns(c->parts->io) : INT64_MAX;
}

/* The margin is for timers, whose clock is coarser than that of the expiry. */
uint64_t web_wait_within_login(const struct web_call *c, uint64_t wait_ns)
{
	int64_t left_ns = login_left_ns(c);
	return u64_min(wait_ns, left_ns > 0 ? (uint64_t)left_ns + MILLIS(2) : 0);
}

bool web_fail_expired(struct web_call *c)
{
	if (login_left_ns(c) > 0) return false;
	web_fail(c, 401, "the login has expired");
	return true;
}

uint64_t web_token_print(struct web_call *c, struct buf *token, enum web_token_kind kind, uint64_t life_ns)
{
	life_ns = web_token_life_ns(call_of(c)->web, &c->client.session, life_ns);
	size_t at = token->n;
	bool is_issued = web_token_issue(call_of(c)->web, &c->client.session, kind, life_ns, token);
	if (is_issued && token->n - at <= TOKEN_TEXT_BYTES_MAX) return life_ns;
	if (is_issued)
		web_fail(c, 400,
			"this user's JWT is too large for a token or a cookie: send the login with each request");
	else
		web_fail(c, 503, "this node has not joined its cluster yet, so it cannot issue a token: try again");
	return 0;
}

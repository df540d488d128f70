/* SPDX-License-Identifier: Apache-2.0 */
/* jwt_login — decides logins by a user JWT, which the client or the authorization service has sent.
 * Each function can run again for the same login, after it has waited (waits.c). */
#include "auth_internal.h"

struct attempt {
	struct auth *auth;
	struct auth_login *login;
	const struct auth_credentials *who;
};

static enum auth_verdict attempt_deny(const struct attempt *t, const char *why)
{
	t->login->why = why;
	return AUTH_DENIED;
}

/* `detail` may be the service's own text. */
static enum auth_verdict attempt_deny_with(const struct attempt *t, const char *start, struct slice detail)
{
	struct buf *why = &t->auth->trust.why;
	buf_clear(why);
	buf_append_str(why, start);
	buf_append_clean(why, slice_first(detail, 200));
	return attempt_deny(t, buf_str(why));
}

/* ---- conditions of a connection ---- */

static bool rights_allow_type(const struct jwt_rights *rights, enum auth_connection_type type)
{
	static const char *const names[] = { "STANDARD", "WEBSOCKET", "LEAFNODE", "LEAFNODE_WS", "MQTT", "MQTT_WS" };
	for (size_t i = 0; i < rights->connection_types.count; i++)
		if (slice_eq_nocase(rights->connection_types.at[i], slice_of_str(names[type]))) return true;
	return rights->connection_types.count == 0;
}

bool sources_allow(const struct ip_range *sources, size_t count, const struct io_addr *peer)
{
	struct ip_range address;
	bool is_known = count && peer && ip_range_parse(slice_of_str(peer->host), &address);
	for (size_t i = 0; is_known && i < count; i++)
		if (ip_range_contains(&sources[i], &address)) return true;
	return count == 0;
}

/* Lowers *ends_s to the end of the hours in which the user may connect. */
static enum auth_verdict attempt_check_hours(const struct attempt *t, const struct jwt_rights *rights, int64_t *ends_s)
{
	int32_t offset_s = 0;
	int64_t now_s = trust_now_s(t->auth);
	if (rights->hours_count == 0) return AUTH_PASS;
	enum err e = zones_offset(t->auth, rights->zone, &offset_s);
	if (e == ERR_AGAIN && wait_hold(t->auth, t->login, t->who, SLICE_NULL)) return AUTH_LATER;
	if (e != OK) return attempt_deny_with(t, "the time zone is not in /usr/share/zoneinfo: ", rights->zone);
	int64_t left_s = jwt_hours_left_s(rights, now_s + offset_s);
	if (left_s == 0) return attempt_deny(t, "the JWT does not allow connections at this time of day");
	if (*ends_s <= 0 || now_s + left_s < *ends_s) *ends_s = now_s + left_s;
	return AUTH_PASS;
}

static enum auth_verdict attempt_check_connection(const struct attempt *t, const struct grant_parts *g, int64_t *ends_s)
{
	const struct jwt_rights *rights = grant_rights(g);
	if (!g->is_by_callout && !rights->is_bearer && !credentials_prove_key(t->who, g->user->subject))
		return attempt_deny(t, "the nonce is not signed with the user's seed, and the JWT is no bearer token");
	if (!rights_allow_type(rights, t->who->connection_type))
		return attempt_deny(t, "the JWT does not allow this type of connection");
	if (!sources_allow(rights->sources, rights->source_count, t->who->peer))
		return attempt_deny(t, "the JWT does not allow connections from this address");
	return attempt_check_hours(t, rights, ends_s);
}

static enum auth_verdict attempt_open(const struct attempt *t, struct auth_policy *p, int64_t ends_s)
{
	struct auth_session *s = t->login->session;
	if (p->grant->max_subscriptions == 0 || p->grant->user.account->max_subscriptions == 0)
		return attempt_deny(t, "the limit of subscriptions is 0, or is missing in the JWT");
	enum auth_verdict v = session_open(t->auth, p, &p->grant->user, AUTH_BY_JWT, t->login);
	if (v != AUTH_PASS) return v;
	s->ends_s = ends_s;
	trust_check_at(t->auth, ends_s);
	grant_extend(s);
	return AUTH_PASS;
}

static enum auth_verdict attempt_admit(const struct attempt *t, const struct grant_parts *g)
{
	struct grant_refusal refusal;
	struct auth_policy *p = grant_policy_new(g, &refusal);
	if (!p) return attempt_deny(t, refusal.why);
	int64_t ends_s = p->grant->expires_s;
	enum auth_verdict v = attempt_check_connection(t, g, &ends_s);
	if (v == AUTH_PASS && !p->grant->needs_callout)
		v = attempt_open(t, p, ends_s);
	else if (v == AUTH_PASS)
		v = wait_ask(t->auth, t->login, t->who, g->account);
	policy_unref(p);
	return v;
}

/* ---- the client's JWT ---- */

static bool attempt_decode_user(const struct attempt *t, struct slice text, struct jwt *user)
{
	const char *why = "is too large";
	*user = (struct jwt) { 0 };
	if (text.n <= JWT_USER_BYTES_MAX && jwt_decode(user, text, &why)) why = "is not that of a user";
	if (user->type != JWT_USER) (void)attempt_deny_with(t, "the JWT ", slice_of_str(why));
	return user->type == JWT_USER;
}

static enum auth_verdict attempt_find_account(const struct attempt *t, struct grant_parts *g)
{
	struct auth *a = t->auth;
	struct slice name = grant_account_name(g->user);
	enum auth_resolver_state state = a->resolver ? a->resolver->state : AUTH_RESOLVER_COMPLETE;
	g->account = auth_account_load(a, name);
	bool is_known = g->account && g->account->trust;
	bool may_change = state == AUTH_RESOLVER_STARTING || (state == AUTH_RESOLVER_LAGGING && !is_known);
	bool is_outdated = is_known && a->resolver && a->resolver->is_outdated &&
			   a->resolver->is_outdated(a->resolver, g->account);
	if ((may_change || is_outdated) && wait_hold(a, t->login, t->who, name)) return AUTH_LATER;
	if (is_outdated && account_claims(g->account)) {
		t->login->why = "the resolver's source has not confirmed the account's JWT since the start, or within "
				"resolver.ttl";
		return AUTH_UNAVAILABLE;
	}
	if (is_known) return attempt_admit(t, g);
	if (state == AUTH_RESOLVER_STARTING) return AUTH_UNAVAILABLE;
	return attempt_deny_with(t, "the resolver does not have the account ", name);
}

enum auth_verdict jwt_login(struct auth *a, struct auth_login *l, const struct auth_credentials *c)
{
	struct auth_credentials who = *c;
	const struct attempt t = { a, l, &who };
	struct jwt user;
	if (who.jwt.n == 0) who.jwt = a->policy->default_sentinel;
	if (who.jwt.n == 0) return attempt_deny(&t, "the server has an operator, and the client has sent no JWT");
	enum auth_verdict v = attempt_decode_user(&t, who.jwt, &user)
				      ? attempt_find_account(&t, &(struct grant_parts) { .user = &user })
				      : AUTH_DENIED;
	jwt_deinit(&user);
	return v;
}

/* ---- the service's answer ---- */

static bool answer_has_right_issuer(const struct auth_question *q, const struct jwt *answer)
{
	const struct jwt *claims = account_claims(q->account);
	if (!auth_has_operator(q->account->auth))
		return slice_eq(answer->issuer, q->account->auth->policy->callout.issuer);
	if (!claims || claims->account.callout_users.count == 0) return false;
	const struct jwt_signing_key *key = jwt_signing_key_find(&claims->account, answer->issuer);
	return account_has_issuer(q->account, answer->issuer) && !(key && key->scope) &&
	       (answer->issuer_account.n == 0 || slice_eq(answer->issuer_account, q->account->name));
}

static enum auth_verdict attempt_place(const struct attempt *t, const struct auth_question *q, const struct jwt *user)
{
	struct grant_parts g = { .user = user, .is_by_callout = true };
	const struct jwt *claims = account_claims(q->account);
	struct slice name = claims ? grant_account_name(user) : user->audience;
	if (!slice_eq_str(user->subject, q->user_key))
		return attempt_deny(t, "the authorization service has answered with the JWT of another user");
	if (claims && !slice_eq(name, q->account->name) &&
		!jwt_texts_contain(&claims->account.callout_accounts, name) &&
		!jwt_texts_contain(&claims->account.callout_accounts, SLICE("*")))
		return attempt_deny_with(t, "the authorization service may not use the account ", name);
	if (claims) return attempt_find_account(t, &g);
	g.account = auth_account(t->auth, name);
	return g.account ? attempt_admit(t, &g)
			 : attempt_deny_with(t, "the authorization service has named an unknown account: ", name);
}

static enum auth_verdict attempt_follow(
	const struct attempt *t, const struct auth_question *q, const struct jwt *answer)
{
	struct jwt user;
	if (answer->type != JWT_AUTH_RESPONSE || !slice_eq_str(answer->subject, q->user_key) ||
		!slice_eq(answer->audience, t->auth->callout->server_key))
		return attempt_deny(t, "the answer of the authorization service is not for this request");
	if (!answer_has_right_issuer(q, answer))
		return attempt_deny(t, "the answer of the authorization service is signed by an unknown key");
	if (!jwt_is_current(answer, trust_now_s(t->auth)))
		return attempt_deny(t, "the answer of the authorization service has expired");
	if (answer->response.error.n)
		return attempt_deny_with(t, "the authorization service refuses: ", answer->response.error);
	enum auth_verdict v =
		attempt_decode_user(t, answer->response.user_jwt, &user) ? attempt_place(t, q, &user) : AUTH_DENIED;
	jwt_deinit(&user);
	return v;
}

enum auth_verdict callout_login(struct auth_login *l, const struct auth_question *q, struct slice text)
{
	const struct attempt t = { q->account->auth, l, q->who };
	struct jwt answer;
	const char *why;
	if (text.n == 0) return attempt_deny(&t, "the authorization service refuses without a reason");
	if (!t.auth->callout || !jwt_decode(&answer, text, &why))
		return attempt_deny(&t, "the answer of the authorization service is no valid JWT");
	enum auth_verdict v = attempt_follow(&t, q, &answer);
	jwt_deinit(&answer);
	return v;
}

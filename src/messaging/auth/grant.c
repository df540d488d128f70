/* SPDX-License-Identifier: Apache-2.0 */
/* grant — the rights of a login by JWT or callout: a policy with one user, made of the user's claims and those of the
 * account. It is made again when the account or the configuration changes, from a text:
 *
 *   `jwt` or `callout`, a blank, the account, a blank, the payload of the user's JWT */
#include "auth_internal.h"

static struct auth_policy *grant_refuse(struct grant_refusal *refusal, enum wire_error error, const char *why)
{
	*refusal = (struct grant_refusal) { error, why };
	return NULL;
}

/* ---- checks against the account ---- */

static bool grant_is_refused_by_account(const struct grant_parts *g, struct grant_refusal *refusal)
{
	const struct jwt *claims = account_claims(g->account), *user = g->user;
	const struct auth_policy *file = g->account->auth->policy;
	bool is_pinned = file->pinned_accounts.count == 0 || g->account->is_system ||
			 jwt_texts_contain(&file->pinned_accounts, g->account->name);
	*refusal = (struct grant_refusal) { WIRE_ERROR_AUTHORIZATION, NULL };
	if (!claims)
		*refusal = (struct grant_refusal) { WIRE_ERROR_ACCOUNT_EXPIRED,
			"the account has expired, was deleted, or is not signed by a trusted operator" };
	else if (!is_pinned)
		refusal->why = "the account is not in resolver_pinned_accounts";
	else if (!slice_eq(grant_account_name(user), g->account->name) || !account_has_issuer(g->account, user->issuer))
		refusal->why = "the JWT is signed neither by the account nor by one of its signing keys";
	else if (jwt_is_revoked(&claims->account, user->subject, user->issued_s))
		*refusal = (struct grant_refusal) { WIRE_ERROR_USER_REVOKED, "the user is revoked" };
	return refusal->why != NULL;
}

/* Without an operator, only the callout makes grants. */
static bool grant_is_refused_by_file(const struct grant_parts *g, struct grant_refusal *refusal)
{
	const struct auth_policy *file = g->account->auth->policy;
	const struct auth *a = g->account->auth;
	const struct auth_user *namesake = policy_user(file, g->user->name);
	const struct stored_user *stored = a->stored.find ? stored_user_find(a, g->user->name) : NULL;
	*refusal = (struct grant_refusal) { WIRE_ERROR_AUTHORIZATION, NULL };
	if (!g->is_by_callout || !slice_eq(g->user->issuer, file->callout.issuer) || g->user->issuer_account.n)
		refusal->why = "the user's JWT is not signed by auth_callout.issuer";
	else if (!g->account->is_configured)
		refusal->why = "the account in the user's JWT does not exist";
	else if ((namesake && namesake->account == g->account && !policy_delegates(file, namesake)) ||
		 (stored && slice_eq(stored->account, g->account->name)) || auth_is_oidc_user(a, g->user->name))
		refusal->why = "the name in the user's JWT is that of a user who logs in without the callout";
	return refusal->why != NULL;
}

static const struct jwt_signing_key *grant_signing_key(const struct grant_parts *g)
{
	const struct jwt *claims = account_claims(g->account);
	return claims ? jwt_signing_key_find(&claims->account, g->user->issuer) : NULL;
}

const struct jwt_rights *grant_rights(const struct grant_parts *g)
{
	const struct jwt_signing_key *key = grant_signing_key(g);
	return key && key->scope ? key->scope : &g->user->user;
}

/* ---- the policy ---- */

static bool permissions_are_empty(const struct jwt_permissions *p)
{
	for (size_t i = 0; i < JWT_LISTS; i++)
		if (p->lists[i].count) return false;
	return !p->has_responses;
}

/* As in nats-server, an empty allow list allows nothing if there is a deny list, and else everything. */
static struct auth_subjects_conf subjects_of_claims(const struct jwt_texts *allow, const struct jwt_texts *deny)
{
	return (struct auth_subjects_conf) { .allow = allow->at,
		.allow_count = allow->count,
		.deny = deny->at,
		.deny_count = deny->count,
		.allow_is_set = allow->at && deny->count };
}

/* Also sets the principal. A user without permissions has the default ones of the account. */
static bool grant_make_permissions(const struct grant_parts *g, struct auth_policy *p, struct permissions **out)
{
	const struct jwt *claims = account_claims(g->account);
	const struct jwt_rights *rights = grant_rights(g);
	struct jwt_permissions from = rights->permissions;
	struct arena expanded;
	struct buf why = { 0 };
	arena_init(&expanded, 0);
	bool is_good = rights == &g->user->user || jwt_template_expand(&from, g->user, claims, &expanded);
	/* The key of a callout's user without a name is new for each login, so it needs no tag. */
	if (g->is_by_callout && g->user->name.n == 0)
		grant_set_principal(p, SLICE_NULL, false);
	else if (is_good)
		grant_tag_permissions(p, &from, rights == &g->user->user ? SLICE_NULL : g->user->issuer);
	if (claims && permissions_are_empty(&from)) from = claims->account.default_permissions;
	const struct auth_permissions_conf conf = {
		.publish = subjects_of_claims(&from.lists[JWT_PUBLISH_ALLOW], &from.lists[JWT_PUBLISH_DENY]),
		.subscribe = subjects_of_claims(&from.lists[JWT_SUBSCRIBE_ALLOW], &from.lists[JWT_SUBSCRIBE_DENY]),
		.allow_responses = from.has_responses,
		.responses_max = from.responses_max,
		.responses_expires_ns = from.responses_expires_ns,
	};
	if (permissions_are_empty(&from))
		*out = claims ? NULL : policy_default_permissions(p->base, g->account->name);
	else
		is_good = is_good && permissions_make(p, &conf, g->account->auth->seed, out, &why);
	buf_deinit(&why);
	arena_deinit(&expanded);
	return is_good;
}

static struct slice grant_print(struct auth_policy *p, const struct grant_parts *g)
{
	struct buf text = { 0 };
	buf_printf(&text, "%s %.*s %.*s", g->is_by_callout ? "callout" : "jwt", SLICE_FMT(g->account->name),
		SLICE_FMT(g->user->payload));
	struct slice copy = policy_copy(p, buf_slice(&text));
	buf_deinit(&text);
	return copy;
}

static void grant_fill(struct auth_policy *p, const struct grant_parts *g)
{
	const struct jwt *claims = account_claims(g->account), *user = g->user;
	const struct jwt_signing_key *key = grant_signing_key(g);
	const struct jwt_rights *rights = grant_rights(g);
	bool has_callout = claims && claims->account.callout_users.count && !g->is_by_callout;
	bool is_service = has_callout && jwt_texts_contain(&claims->account.callout_users, user->subject);
	*p->grant = (struct auth_grant) { .text = grant_print(p, g),
		.title = policy_copy(p, g->is_by_callout ? SLICE_NULL : user->name),
		.user = { .name = policy_copy(p, grant_user_name(user, g->is_by_callout)),
			.account_name = g->account->name,
			.account = g->account,
			.is_callout_service = is_service },
		.expires_s = user->expires_s,
		.max_subscriptions = rights->max_subscriptions,
		.max_payload = rights->max_payload,
		.account_revision = claims ? g->account->trust->revision : 0,
		.scope_hash = key ? key->scope_hash : 0,
		.sources = arena_alloc(&p->arena, rights->source_count * sizeof *rights->sources + 1),
		.source_count = rights->source_count,
		.needs_callout = has_callout && !is_service };
	for (size_t i = 0; i < rights->source_count; i++) p->grant->sources[i] = rights->sources[i];
}

struct auth_policy *grant_policy_new(const struct grant_parts *g, struct grant_refusal *refusal)
{
	struct auth *a = g->account->auth;
	const struct jwt *claims = account_claims(g->account);
	if ((auth_has_operator(a) ? grant_is_refused_by_account : grant_is_refused_by_file)(g, refusal)) return NULL;
	const struct jwt_rights *rights = grant_rights(g);
	if (!jwt_is_current(g->user, trust_now_s(a)))
		return grant_refuse(refusal, WIRE_ERROR_USER_EXPIRED, "the JWT has expired, or is not valid yet");
	const char *why = NULL;
	if (rights != &g->user->user && !g->user->user.is_empty)
		why = "the JWT has permissions or limits, although its signing key has a scope";
	else if (rights->is_bearer && claims && claims->account.refuses_bearers && !g->is_by_callout)
		why = "the account does not allow bearer tokens";
	else if (rights->needs_proxy)
		why = "the JWT requires a trusted proxy, which this server does not support";
	else if (g->is_by_callout && (g->user->name.n > GRANT_NAME_BYTES_MAX))
		why = "the name in the user's JWT is too long";
	else if (g->is_by_callout && slice_find(g->user->name, PRINCIPAL_SEPARATOR) >= 0)
		why = "the name in the user's JWT has the control character 0x1f";
	if (why) return grant_refuse(refusal, WIRE_ERROR_AUTHORIZATION, why);
	struct auth_policy *p = policy_new_granted(a);
	grant_fill(p, g);
	if (grant_make_permissions(g, p, &p->grant->user.permissions)) return p;
	policy_unref(p);
	return grant_refuse(refusal, WIRE_ERROR_AUTHORIZATION, "the permissions have an invalid subject or template");
}

/* ---- from the text ---- */

bool grant_parse(struct slice text, bool *is_by_callout, struct slice *account, struct jwt *user)
{
	const char *why;
	*is_by_callout = slice_eq(grant_next_word(&text), SLICE("callout"));
	*account = grant_next_word(&text);
	return jwt_read_payload(user, text, &why) && user->type == JWT_USER;
}

struct auth_policy *grant_policy_of_text(struct auth *a, struct slice text, struct grant_refusal *refusal)
{
	struct jwt user;
	struct slice name;
	struct grant_parts g = { .user = &user };
	struct oidc_identity who;
	if (identity_of_grant(text, &who)) return identity_policy_new(a, &who, refusal);
	*refusal = (struct grant_refusal) { WIRE_ERROR_AUTHORIZATION, NULL };
	if (grant_parse(text, &g.is_by_callout, &name, &user)) g.account = auth_account_load(a, name);
	struct auth_policy *p = g.account ? grant_policy_new(&g, refusal) : NULL;
	jwt_deinit(&user);
	if (!p || !p->grant->needs_callout) return p;
	policy_unref(p);
	return NULL;
}

/* A JWT without any claim about rights had those of its signing key's scope, which went with the key. */
bool grant_narrow(struct auth_policy *p, struct slice text)
{
	struct auth_user *own = &p->grant->user;
	struct jwt user;
	struct slice account;
	struct permissions *limit;
	struct grant_parts g = { .user = &user, .account = own->account };
	bool is_known =
		grant_parse(text, &g.is_by_callout, &account, &user) && slice_eq(account, own->account->name) &&
		slice_eq(grant_user_name(&user, g.is_by_callout), own->name) &&
		(!user.user.is_empty || !account_claims(g.account) || account_has_issuer(g.account, user.issuer)) &&
		grant_make_permissions(&g, p, &limit);
	jwt_deinit(&user);
	return is_known && permissions_intersect(p, &own->permissions, limit);
}

bool auth_grant_is_over(struct slice grant, int64_t now_s)
{
	struct jwt user;
	struct slice account;
	bool is_by_callout;
	struct oidc_identity who;
	/* An expired one gives no rights. It stays so that the person's next login renews it, and waiting work goes on. */
	enum { IDENTITY_KEPT_S = 30 * 24 * 3600 };
	if (identity_of_grant(grant, &who)) return who.expires_s <= now_s - IDENTITY_KEPT_S;
	bool is_over =
		!grant_parse(grant, &is_by_callout, &account, &user) || (user.expires_s > 0 && user.expires_s <= now_s);
	jwt_deinit(&user);
	return is_over;
}

bool auth_session_of_grant(struct auth *a, struct slice grant, struct auth_session *copy)
{
	struct grant_refusal refusal;
	struct auth_policy *p = grant_policy_of_text(a, grant, &refusal);
	if (p) grant_session_make(a, p, copy);
	return p != NULL;
}

void grant_session_make(struct auth *a, struct auth_policy *p, struct auth_session *copy)
{
	const struct auth_user *user = &p->grant->user;
	*copy = (struct auth_session) { .auth = a,
		.account = user->account,
		.policy = p,
		.user = user,
		.permissions = user->permissions,
		.how = AUTH_BY_JWT,
		.ends_s = p->grant->expires_s };
	trust_check_at(a, copy->ends_s);
}

/* ---- sessions ---- */

struct slice auth_session_grant(const struct auth_session *s)
{
	return s->how == AUTH_BY_JWT ? s->policy->grant->text : SLICE_NULL;
}

bool grant_session_renew(struct auth *a, struct auth_session *s)
{
	const struct auth_grant *old = s->policy->grant;
	struct grant_refusal refusal = { WIRE_ERROR_AUTHORIZATION, NULL };
	s->error = WIRE_ERROR_USER_EXPIRED;
	if (s->ends_s > 0 && s->ends_s <= trust_now_s(a)) return false;
	trust_check_at(a, s->ends_s);
	s->error = WIRE_ERROR_NONE;
	if (s->policy->base == a->policy &&
		old->account_revision == (s->account->trust ? s->account->trust->revision : 0))
		return true;
	struct auth_policy *p = old->is_looked_up ? principal_policy_new(s->account, old->principal, false)
						  : grant_policy_of_text(a, old->text, &refusal);
	/* A scope also has conditions that only a login checks. */
	bool goes_on = p && p->grant->scope_hash == old->scope_hash;
	if (goes_on) {
		p->grant->was_stored = old->was_stored;
		p->grant->was_stored_by_tag = old->was_stored_by_tag && slice_eq(p->grant->principal, old->principal);
		session_move(s, p, &p->grant->user);
	} else {
		s->error = (uint8_t)refusal.error;
	}
	policy_unref(p);
	return goes_on;
}

bool auth_session_allows_peer(const struct auth_session *s, const struct io_addr *peer)
{
	return s->how != AUTH_BY_JWT || sources_allow(s->policy->grant->sources, s->policy->grant->source_count, peer);
}

bool auth_session_is_dynamic(const struct auth_session *s)
{
	return s->how == AUTH_BY_JWT || s->account->settings || (s->how == AUTH_BY_DEFAULT && !s->user);
}

enum wire_error auth_session_error(const struct auth_session *s)
{
	return s->error ? (enum wire_error)s->error : WIRE_ERROR_AUTHORIZATION;
}

static int64_t limit_of_both(int64_t a, int64_t b) { return a < 0 || (b >= 0 && b < a) ? b : a; }

int64_t auth_session_max_payload(const struct auth_session *s)
{
	if (!s->account) return -1;
	return limit_of_both(s->account->max_payload, s->how == AUTH_BY_JWT ? s->policy->grant->max_payload : -1);
}

int64_t auth_session_max_subscriptions(const struct auth_session *s)
{
	if (!s->account) return -1;
	return limit_of_both(
		s->account->max_subscriptions, s->how == AUTH_BY_JWT ? s->policy->grant->max_subscriptions : -1);
}

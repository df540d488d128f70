/* SPDX-License-Identifier: Apache-2.0 */
/* oidc_login — turns the identity in a provider's token into a session with the rights of its role. The grant is:
 *
 *   `oidc`, a blank, the expiry, a blank, the role, a blank, its selection_hash, a blank, the provider, a colon, the name */
#include "guard.h"

bool auth_has_oidc(const struct auth *a) { return a->policy->role_count > 0; }

/* In base64, `{` begins with `e`. */
bool auth_is_oidc_token(const struct auth *a, struct slice secret)
{
	return a->oidc && auth_has_oidc(a) && slice_has_prefix(secret, SLICE("e")) && jwt_payload(secret).n;
}

bool auth_is_oidc_user(const struct auth *a, struct slice name)
{
	ptrdiff_t colon = slice_find(name, ':');
	for (size_t i = 0; colon > 0 && i < a->policy->role_count; i++)
		if (slice_eq(a->policy->roles[i].provider, slice_first(name, (size_t)colon))) return true;
	return false;
}

void auth_oidc_keys_arrived(struct auth *a, struct slice provider) { waits_wake(a, provider); }

/* ---- grants ---- */

bool identity_of_grant(struct slice text, struct oidc_identity *who)
{
	if (!slice_eq(grant_next_word(&text), SLICE("oidc"))) return false;
	if (slice_to_i64(grant_next_word(&text), &who->expires_s) != OK) return false;
	who->role = grant_next_word(&text);
	(void)grant_next_word(&text);
	ptrdiff_t colon = slice_find(text, ':');
	if (colon < 0) return false;
	who->provider = slice_first(text, (size_t)colon);
	who->name = slice_from(text, (size_t)colon + 1);
	who->key_tag = 0;
	return true;
}

uint64_t identity_selection(struct slice text)
{
	uint64_t hash = 0;
	for (int i = 0; i < 3; i++) (void)grant_next_word(&text);
	return slice_to_u64(grant_next_word(&text), &hash) == OK ? hash : 0;
}

/* Returns false for other sessions. *who is borrowed from the session. */
static bool auth_session_identity(const struct auth_session *s, struct oidc_identity *who)
{
	return s->how == AUTH_BY_JWT && identity_of_grant(s->policy->grant->text, who);
}

bool auth_session_is_oidc(const struct auth_session *s)
{
	return s->how == AUTH_BY_JWT && s->policy->grant->is_of_provider;
}

enum oidc_key_state auth_session_key_state(const struct auth_session *s)
{
	struct oidc_identity who;
	if (!s->key_tag || !s->auth->oidc || !auth_session_identity(s, &who)) return OIDC_KEY_PUBLISHED;
	return s->auth->oidc->key_state(s->auth->oidc, who.provider, s->key_tag);
}

static const struct auth_role *identity_role(const struct auth_policy *p, const struct oidc_identity *who)
{
	for (size_t i = 0; i < p->role_count; i++)
		if (slice_eq(p->roles[i].name, who->role) && slice_eq(p->roles[i].provider, who->provider))
			return &p->roles[i];
	return NULL;
}

struct auth_policy *identity_policy_new(struct auth *a, const struct oidc_identity *who, struct grant_refusal *refusal)
{
	const struct auth_role *role = identity_role(a->policy, who);
	struct account *account = role ? auth_account(a, role->account) : NULL;
	*refusal = (struct grant_refusal) { WIRE_ERROR_AUTHORIZATION, NULL };
	if (!account || !account->is_configured) {
		refusal->why = role ? "the account of the token's role does not exist" : "the role does not exist";
		return NULL;
	}
	if (who->expires_s <= trust_now_s(a)) {
		*refusal = (struct grant_refusal) { WIRE_ERROR_USER_EXPIRED, "the token has expired" };
		return NULL;
	}
	struct auth_policy *p = policy_new_granted(a);
	struct buf text = { 0 };
	buf_printf(&text, "oidc %lld %.*s %llu ", (long long)who->expires_s, SLICE_FMT(who->role),
		(unsigned long long)role->selection_hash);
	size_t name_at = text.n;
	buf_printf(&text, "%.*s:%.*s", SLICE_FMT(who->provider), SLICE_FMT(who->name));
	struct slice copy = policy_copy(p, buf_slice(&text));
	buf_deinit(&text);
	*p->grant = (struct auth_grant) { .text = copy,
		.user = { .name = slice_from(copy, name_at),
			.account_name = account->name,
			.account = account,
			.permissions = role->permissions,
			.connection_types = 1U << AUTH_CONNECTION_STANDARD | 1U << AUTH_CONNECTION_WEBSOCKET |
					    1U << AUTH_CONNECTION_MQTT | 1U << AUTH_CONNECTION_MQTT_WS },
		.expires_s = who->expires_s,
		.max_subscriptions = -1,
		.max_payload = -1,
		.scope_hash = role->selection_hash,
		.is_of_provider = true };
	grant_set_principal(p, who->role, false);
	return p;
}

const char *auth_session_of_identity(struct auth *a, const struct oidc_identity *who, struct auth_session *copy)
{
	struct grant_refusal refusal;
	struct auth_policy *p = identity_policy_new(a, who, &refusal);
	if (!p) return refusal.why;
	grant_session_make(a, p, copy);
	copy->key_tag = who->key_tag;
	return NULL;
}

/* ---- logins ---- */

static struct slice credentials_oidc_token(const struct auth *a, const struct auth_credentials *c)
{
	return auth_is_oidc_token(a, c->token) ? c->token : auth_is_oidc_token(a, c->pass) ? c->pass : SLICE_NULL;
}

static enum auth_verdict identity_admit(struct auth *a, struct auth_login *l, const struct oidc_identity *who)
{
	struct grant_refusal refusal;
	struct auth_policy *p = identity_policy_new(a, who, &refusal);
	l->why = refusal.why;
	/* A stored account appears when the catalogue is in service. */
	if (!p) return a->stored.find && a->stored.state == STORED_USERS_UNKNOWN ? AUTH_UNAVAILABLE : AUTH_DENIED;
	enum auth_verdict v = session_open(a, p, &p->grant->user, AUTH_BY_JWT, l);
	policy_unref(p);
	if (v == AUTH_DENIED) l->why = "a leaf connection cannot log in with a provider's token";
	if (v != AUTH_PASS) return v;
	l->session->ends_s = who->expires_s;
	l->session->key_tag = who->key_tag;
	trust_check_at(a, who->expires_s);
	grant_extend(l->session);
	return AUTH_PASS;
}

bool oidc_login(struct auth *a, struct auth_login *l, const struct auth_credentials *c, enum auth_verdict *v)
{
	struct slice token = credentials_oidc_token(a, c);
	struct oidc_identity who;
	if (token.n == 0 || !policy_guard(a->policy, c->connection_type)->admits_providers) return false;
	enum oidc_verdict verdict = a->oidc->judge(a->oidc, token, !l->wait, &who, &l->why);
	switch (verdict) {
	case OIDC_FOREIGN: return false;
	case OIDC_ACCEPTED: *v = identity_admit(a, l, &who); break;
	case OIDC_REFUSED: *v = AUTH_DENIED; break;
	case OIDC_UNAVAILABLE: *v = AUTH_UNAVAILABLE; break;
	case OIDC_FETCHING: *v = wait_hold(a, l, c, who.provider) ? AUTH_LATER : AUTH_UNAVAILABLE; break;
	}
	buf_clear(&a->trust.why);
	if (who.name.n) buf_printf(&a->trust.why, "%.*s:%.*s", SLICE_FMT(who.provider), SLICE_FMT(who.name));
	l->person = buf_slice(&a->trust.why);
	return true;
}

bool oidc_session_renew(struct auth *a, struct auth_session *s, const struct auth_credentials *c)
{
	struct oidc_identity who;
	struct grant_refusal refusal;
	if (!s->account->is_configured || !policy_guard(a->policy, s->connection_type)->admits_providers) return false;
	if (grant_session_renew(a, s)) return true;
	/* A reload has changed which tokens get the role. */
	struct slice token = credentials_oidc_token(a, c);
	if (s->error == WIRE_ERROR_USER_EXPIRED || token.n == 0) return false;
	if (a->oidc->judge(a->oidc, token, false, &who, &refusal.why) != OIDC_ACCEPTED) return false;
	struct auth_policy *p = identity_policy_new(a, &who, &refusal);
	bool goes_on = p && p->grant->user.account == s->account && slice_eq(p->grant->user.name, s->user->name);
	if (goes_on) {
		s->error = WIRE_ERROR_NONE;
		session_move(s, p, &p->grant->user);
		grant_extend(s);
	}
	policy_unref(p);
	return goes_on;
}

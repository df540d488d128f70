/* SPDX-License-Identifier: Apache-2.0 */
/* principal — stores grants and finds them again (auth_principal.h). With `|` for the separator, the keys are:
 *
 *   NAME|TAG      the longest login with these rights
 *   NAME|latest   the user's latest login by JWT
 *   NAME          the same on a node without JetStream, and in stores of version 0.2 or before
 *
 * The session of an owner has the principal NAME|TAG|, so that its requests and renewals find an owner again. */
#include "auth_internal.h"

#include <openssl/sha.h>

#define LATEST_TAG SLICE("latest")
enum { TAG_BYTES = 12 };

/* ---- principals ---- */

static struct slice principal_print(struct buf *to, struct slice name, struct slice tag)
{
	buf_clear(to);
	buf_append_slice(to, name);
	if (tag.n) buf_append_byte(to, PRINCIPAL_SEPARATOR);
	buf_append_slice(to, tag);
	return buf_slice(to);
}

void grant_set_principal(struct auth_policy *p, struct slice tag, bool is_owner)
{
	struct buf text = { 0 };
	(void)principal_print(&text, p->grant->user.name, tag);
	if (is_owner && tag.n) buf_append_byte(&text, PRINCIPAL_SEPARATOR);
	p->grant->principal = policy_copy(p, buf_slice(&text));
	buf_deinit(&text);
}

static void digest_add(struct buf *input, struct slice text)
{
	buf_append_le32(input, (uint32_t)text.n);
	buf_append_slice(input, text);
}

void grant_tag_permissions(struct auth_policy *p, const struct jwt_permissions *permissions, struct slice scope_key)
{
	struct buf input = { 0 }, tag = { 0 };
	uint8_t digest[SHA256_DIGEST_LENGTH];
	digest_add(&input, scope_key);
	for (const struct jwt_texts *list = permissions->lists; list < permissions->lists + JWT_LISTS; list++) {
		buf_append_byte(&input, list->at != NULL);
		buf_append_le32(&input, (uint32_t)list->count);
		for (size_t i = 0; list->at && i < list->count; i++) digest_add(&input, list->at[i]);
	}
	buf_append_byte(&input, permissions->has_responses);
	base64url_encode(&tag, slice_of(SHA256(input.p, input.n, digest), TAG_BYTES));
	grant_set_principal(p, buf_slice(&tag), false);
	buf_deinit(&input);
	buf_deinit(&tag);
}

static bool auth_tags_jwts(const struct auth *a) { return a->resolver && a->resolver->stores_principals; }

struct slice auth_session_principal(const struct auth_session *s)
{
	if (s->how != AUTH_BY_JWT)
		return s->user && s->policy->stored.id ? s->policy->stored.principal : auth_session_name(s);
	const struct auth_grant *g = s->policy->grant;
	return g->is_of_provider || g->is_looked_up || auth_tags_jwts(s->auth) ? g->principal : g->user.name;
}

bool auth_needs_principal(const struct account *account, struct slice name)
{
	return auth_is_oidc_user(account->auth, name) ||
	       (auth_tags_jwts(account->auth) && user_has_grants(account, name));
}

/* ---- storing ---- */

/* The text is borrowed until the next call. */
static struct slice grant_find(const struct account *account, struct slice name, struct slice tag)
{
	struct auth_resolver *r = account->auth->resolver;
	struct buf key = { 0 };
	struct slice text = r ? r->find_grant(r, account->name, principal_print(&key, name, tag)) : SLICE_NULL;
	buf_deinit(&key);
	return text;
}

/* Returns one reference, or NULL. */
static struct auth_policy *grant_load(struct account *account, struct slice name, struct slice tag)
{
	struct slice text = grant_find(account, name, tag);
	struct grant_refusal refusal;
	struct auth_policy *p = text.n ? grant_policy_of_text(account->auth, text, &refusal) : NULL;
	if (p && p->grant->user.account == account && slice_eq(p->grant->user.name, name)) return p;
	policy_unref(p);
	return NULL;
}

static void grant_store(const struct auth_session *s, struct slice tag)
{
	struct auth_resolver *r = s->auth->resolver;
	struct buf key = { 0 };
	struct slice text = s->policy->grant->text;
	if (!slice_eq(grant_find(s->account, s->user->name, tag), text))
		r->store_grant(r, s->account->name, principal_print(&key, s->user->name, tag), text);
	buf_deinit(&key);
}

/* Many pods share a name, so a shorter token must not replace a longer one, unless that was judged by other conditions.
 * Those are compared once for each login, because nodes differ during a reload. */
static void identity_store(const struct auth_session *s)
{
	struct auth_grant *g = s->policy->grant;
	struct slice role = principal_tag(g->principal), text = grant_find(s->account, s->user->name, role);
	struct oidc_identity stored;
	if (!identity_of_grant(text, &stored) || stored.expires_s < g->expires_s ||
		(!g->was_stored && identity_selection(text) != g->scope_hash))
		grant_store(s, role);
	g->was_stored = true;
}

static void jwt_store_by_tag(const struct auth_session *s, struct slice tag)
{
	struct auth_policy *stored = grant_load(s->account, s->user->name, tag);
	int64_t stored_s = stored ? stored->grant->expires_s : 0, own_s = s->policy->grant->expires_s;
	if (!stored || (stored_s > 0 && (own_s <= 0 || stored_s < own_s))) grant_store(s, tag);
	policy_unref(stored);
}

/* Once for each login: else two connections of a user would replace each other's grant with every request. */
static void jwt_store_as_latest(const struct auth_session *s)
{
	struct auth_grant *g = s->policy->grant;
	if (!g->was_stored) grant_store(s, principal_tag(auth_session_principal(s)).n ? LATEST_TAG : SLICE_NULL);
	g->was_stored = true;
}

void auth_session_store_grant(const struct auth_session *s)
{
	if (s->how != AUTH_BY_JWT || !s->auth->resolver || s->policy->grant->is_looked_up) return;
	struct auth_grant *g = s->policy->grant;
	struct slice tag = principal_tag(auth_session_principal(s));
	if (g->is_of_provider) {
		identity_store(s);
		return;
	}
	jwt_store_as_latest(s);
	if (tag.n && !g->was_stored_by_tag) jwt_store_by_tag(s, tag);
	g->was_stored_by_tag = tag.n > 0;
}

void grant_extend(const struct auth_session *s)
{
	const struct auth_grant *g = s->policy->grant;
	if (g->is_of_provider) {
		if (grant_find(s->account, s->user->name, principal_tag(g->principal)).n) identity_store(s);
	} else if (grant_find(s->account, s->user->name, LATEST_TAG).n ||
		   grant_find(s->account, s->user->name, SLICE_NULL).n) {
		jwt_store_as_latest(s);
	}
}

/* ---- finding ---- */

static struct auth_policy *identity_load(struct account *account, struct slice name, struct slice role, bool is_owner)
{
	struct auth_policy *p = role.n ? grant_load(account, name, role) : NULL;
	if (p && slice_eq(principal_tag(p->grant->principal), role) &&
		(!is_owner || identity_selection(grant_find(account, name, role)) == p->grant->scope_hash))
		return p;
	policy_unref(p);
	return NULL;
}

/* Returns the latest login, with only those of its rights that the login with the tag had too. Work without a tag and
 * without a grant comes from an older backup, which does not record these rights. */
static struct auth_policy *jwt_load_latest(struct account *account, struct slice name, struct slice tag)
{
	struct auth_policy *p = grant_load(account, name, LATEST_TAG);
	if (!p || slice_eq(principal_tag(p->grant->principal), tag)) return p;
	struct slice limit = grant_find(account, name, tag);
	if (limit.n ? grant_narrow(p, limit) : tag.n == 0) return p;
	policy_unref(p);
	return NULL;
}

static struct auth_policy *jwt_load(struct account *account, struct slice name, struct slice tag, bool is_owner)
{
	bool has_latest = grant_find(account, name, LATEST_TAG).n > 0;
	struct auth_policy *own = !has_latest || (tag.n && !is_owner) ? grant_load(account, name, tag) : NULL;
	return own ? own : jwt_load_latest(account, name, tag);
}

struct auth_policy *principal_policy_new(struct account *account, struct slice principal, bool is_owner)
{
	struct slice name = principal_name(principal), tag = principal_tag(principal);
	if (name.n == 0) return NULL;
	is_owner |= principal.p[principal.n - 1] == PRINCIPAL_SEPARATOR;
	struct auth_policy *p = auth_is_oidc_user(account->auth, name) ? identity_load(account, name, tag, is_owner)
								       : jwt_load(account, name, tag, is_owner);
	if (!p) return NULL;
	grant_set_principal(p, tag, is_owner);
	p->grant->is_looked_up = true;
	return p;
}

bool auth_grant_limits_work(struct auth *a, struct slice grant)
{
	struct jwt user;
	struct slice account_name;
	bool is_by_callout, limits = false;
	const struct account *account =
		grant_parse(grant, &is_by_callout, &account_name, &user) ? auth_account_load(a, account_name) : NULL;
	if (account) {
		struct slice latest = grant_find(account, grant_user_name(&user, is_by_callout), LATEST_TAG);
		limits = latest.n && !auth_grant_is_over(latest, trust_now_s(a));
	}
	jwt_deinit(&user);
	return limits;
}

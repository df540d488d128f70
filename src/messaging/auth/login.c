/* SPDX-License-Identifier: Apache-2.0 */
/* login — checks credentials and opens sessions. Plain secrets are checked at once, bcrypt hashes by checks.c. An unknown
 * user takes as long as a known one. */
#include "checks.h"
#include "guard.h"

#include "thebes/auth_requests.h"
#include "thebes/auth_resume.h"

#define LOGIN_HOLD_NS SECONDS(3) /* for the stored users: longer than an election */

static bool user_allows_type(const struct auth_user *user, enum auth_connection_type type)
{
	/* Answers are not masked for a leaf connection, nor for MQTT. */
	if (user && user->permissions && user->permissions->view && type >= AUTH_CONNECTION_LEAFNODE) return false;
	return !user || !user->connection_types || user->connection_types & 1U << type;
}

/* ---- sessions ---- */

static void session_set(struct auth_session *s, struct auth_policy *p, const struct auth_user *user)
{
	s->policy = policy_ref(p);
	s->user = user;
	s->permissions = user ? user->permissions : NULL;
	if (s->permissions && s->permissions->allow_responses)
		s->replies = replies_new(s->auth->seed, s->permissions->responses_max,
			s->permissions->responses_expires_ns, s->auth->memory);
}

static void session_unset(struct auth_session *s)
{
	replies_free(s->replies);
	policy_unref(s->policy);
	s->replies = NULL;
	s->policy = NULL;
}

void session_move(struct auth_session *s, struct auth_policy *p, const struct auth_user *user)
{
	session_unset(s);
	session_set(s, p, user);
}

static uint64_t *account_count_of(struct account *account, enum auth_connection_type type)
{
	return auth_connection_is_leaf(type) ? &account->leaf_node_count : &account->connection_count;
}

static void account_announce_count(struct account *account)
{
	if (account->max_connections < 0 && account->max_leaf_nodes < 0) return;
	LIST_EACH (at, &account->auth->watches) {
		struct auth_watch *w = CONTAINER_OF(at, struct auth_watch, link);
		if (w->on_count) w->on_count(w, account);
	}
}

enum auth_verdict session_open(
	struct auth *a, struct auth_policy *p, const struct auth_user *user, enum auth_how how, struct auth_login *l)
{
	struct auth_session *s = l->session;
	ASSERT(s->how == AUTH_BY_NOTHING && (user || how == AUTH_BY_TOKEN || how == AUTH_BY_DEFAULT));
	if (!user_allows_type(user, l->connection_type)) return AUTH_DENIED;
	struct account *account = user ? user->account : a->global;
	bool is_leaf = auth_connection_is_leaf(l->connection_type);
	uint64_t *count = account_count_of(account, l->connection_type);
	int64_t limit = is_leaf ? account->max_leaf_nodes : account->max_connections;
	uint64_t remote_count = is_leaf ? account->remote_leaf_node_count : account->remote_connection_count;
	if (limit >= 0 && *count + remote_count >= (uint64_t)limit) return AUTH_ACCOUNT_FULL;
	*s = (struct auth_session) { .auth = a, .account = account, .how = how, .connection_type = l->connection_type };
	session_set(s, p, user);
	++*count;
	account_announce_count(account);
	a->session_count++;
	return AUTH_PASS;
}

void auth_session_close(struct auth_session *s)
{
	if (s->how == AUTH_BY_NOTHING) return;
	session_unset(s);
	if (s->is_uncounted)
		s->account->uncounted_count--;
	else
		--*account_count_of(s->account, s->connection_type);
	account_announce_count(s->account);
	s->auth->session_count--;
	*s = (struct auth_session) { 0 };
}

enum { UNCOUNTED_SESSIONS_MAX = 256 }; /* of an account */

bool auth_session_uncount(struct auth_session *s)
{
	ASSERT(s->how != AUTH_BY_NOTHING);
	if (s->is_uncounted || s->account->uncounted_count >= UNCOUNTED_SESSIONS_MAX) return false;
	s->is_uncounted = true;
	s->account->uncounted_count++;
	--*account_count_of(s->account, s->connection_type);
	account_announce_count(s->account);
	return true;
}

void auth_session_copy(struct auth_session *to, const struct auth_session *from)
{
	*to = *from;
	to->policy = policy_ref(from->policy);
	to->replies = NULL;
}

void auth_session_release(struct auth_session *copy)
{
	session_unset(copy);
	*copy = (struct auth_session) { 0 };
}

bool user_has_grants(const struct account *account, struct slice name)
{
	const struct auth *a = account->auth;
	if (auth_has_operator(a) || auth_is_oidc_user(a, name)) return true;
	if (!auth_has_callout(a)) return false;
	const struct auth_user *user = policy_user_of_any_port(a->policy, name);
	const struct stored_user *stored = !user && a->stored.find ? stored_user_find(a, name) : NULL;
	bool is_in_file = user && user->account == account && !policy_delegates(a->policy, user);
	return !is_in_file && !(stored && slice_eq(stored->account, account->name));
}

/* A bare name finds the current user of that name, but an owner without an id is an earlier user than any who has one. */
static const struct stored_user *stored_user_of_principal(const struct auth *a, struct slice principal, bool is_owner)
{
	const struct slice name = principal_name(principal);
	const struct stored_user *user = a->stored.find ? stored_user_find(a, name) : NULL;
	if (!user || (name.n == principal.n && !(is_owner && user->id))) return user;
	return slice_eq(stored_user_principal(user), principal) ? user : NULL;
}

/* The principal of a token or JWT is never that of a user with a password, who may have got the name since. */
static bool session_of_principal(struct auth_session *s, struct account *account, struct slice name, bool is_owner)
{
	struct auth *a = account->auth;
	if (user_has_grants(account, principal_name(name))) {
		struct auth_policy *granted = principal_policy_new(account, name, is_owner);
		if (!granted) return false;
		grant_session_make(a, granted, s);
		(void)lineage_encode_client(&s->actor, auth_session_name(s), SLICE_NULL, SLICE_NULL);
		return true;
	}
	const struct guard *top = policy_guard(a->policy, AUTH_CONNECTION_STANDARD);
	const struct auth_user *user = policy_user_of_any_port(a->policy, name);
	const struct stored_user *stored = user ? NULL : stored_user_of_principal(a, name, is_owner);
	struct auth_policy *p = stored ? policy_new_stored(a, stored, &user) : policy_ref(a->policy);
	bool needs_no_user =
		top->is_open || (name.n == 0 && account == a->global && (top->token.n || top->is_open_to_global));
	if (!p || (user ? user->account != account : !needs_no_user)) {
		policy_unref(p);
		return false;
	}
	*s = (struct auth_session) { .auth = a,
		.account = account,
		.policy = p,
		.user = user,
		.permissions = user ? user->permissions : NULL,
		.how = user ? AUTH_BY_NAME : AUTH_BY_DEFAULT };
	(void)lineage_encode_client(&s->actor, auth_session_name(s), SLICE_NULL, SLICE_NULL);
	return true;
}

bool auth_session_of_user(struct auth_session *s, struct account *account, struct slice name)
{
	return session_of_principal(s, account, name, false);
}

bool auth_session_of_owner(struct auth_session *s, struct account *account, struct slice owner)
{
	return session_of_principal(s, account, owner, true);
}

bool auth_owner_exists(struct account *account, struct slice owner)
{
	struct auth_session session;
	if (!auth_session_of_owner(&session, account, owner)) return false;
	auth_session_release(&session);
	return true;
}

void owner_problem_print(struct buf *to, struct slice owner, enum owner_state state)
{
	ASSERT(state != OWNER_HAS_RIGHTS);
	if (owner.n == 0)
		buf_append_str(to, "it was added without a user, and the server now requires one");
	else
		buf_printf(to, "its user \"%.*s\" %s", SLICE_FMT(principal_name(owner)),
			state == OWNER_GONE ? "can no longer log in" : "lacks a permission that it needs");
}

enum auth_verdict auth_session_resume(struct auth *a, enum auth_how how, struct slice name, struct auth_session *copy)
{
	const struct guard *g = policy_guard(a->policy, AUTH_CONNECTION_STANDARD);
	struct claim claim = guard_claim(a, &(struct auth_credentials) { 0 });
	if (how == AUTH_BY_JWT) return auth_session_of_grant(a, name, copy) ? AUTH_PASS : AUTH_DENIED;
	if (auth_has_operator(a)) return AUTH_DENIED;
	if (how == AUTH_BY_NAME) {
		if (g->certificates == CERTIFICATE_SELECTS || name.n == 0) return AUTH_DENIED;
		claim.user = guard_user(a->policy, g, name);
		if (!claim.user && a->stored.find && g->admits_stored_users && !g->is_open) {
			if (a->stored.state == STORED_USERS_UNKNOWN) return AUTH_UNAVAILABLE;
			const struct stored_user *stored =
				a->stored.state == STORED_USERS_CURRENT ? stored_user_find(a, name) : NULL;
			if (stored) claim.policy = policy_new_stored(a, stored, &claim.user);
			if (!claim.policy) return AUTH_DENIED;
		}
		if (!claim.user || user_needs_certificate(a->policy, g, claim.user)) return AUTH_DENIED;
	} else if (how == AUTH_BY_TOKEN) {
		if (!auth_has_token(a)) return AUTH_DENIED;
		claim.user = NULL;
	} else if (how != claim.how) {
		return AUTH_DENIED;
	}
	if (!user_allows_type(claim.user, AUTH_CONNECTION_STANDARD) || policy_delegates(a->policy, claim.user)) {
		policy_unref(claim.policy);
		return AUTH_DENIED;
	}
	*copy = (struct auth_session) { .auth = a,
		.account = claim.user ? claim.user->account : a->global,
		.policy = claim.policy ? claim.policy : policy_ref(a->policy),
		.user = claim.user,
		.permissions = claim.user ? claim.user->permissions : NULL,
		.how = how,
		.is_by_name_alone = claim.user && claim.user->has_no_secret };
	return AUTH_PASS;
}

/* A changed scope ends a login as a new password does. */
struct slice auth_session_secret(const struct auth_session *s)
{
	if (s->how == AUTH_BY_JWT) return map_key_u64(&s->policy->grant->scope_hash);
	return s->user ? s->user->password : policy_guard(s->policy, s->connection_type)->token;
}

bool auth_has_users(const struct auth *a) { return a->policy->users.count > 0; }
bool auth_has_token(const struct auth *a) { return a->policy->token.n > 0; }

static bool user_is_same(const struct auth_user *a, const struct auth_user *b)
{
	return a && b && slice_eq(a->name, b->name) && a->account == b->account && slice_eq(a->password, b->password) &&
	       a->is_nkey == b->is_nkey;
}

/* Checks the credentials of a session that logged in when none were needed. bcrypt is too slow for this: such a
 * client must log in again. */
static bool claim_holds(const struct claim *claim)
{
	if (claim->is_proven) return true;
	if (claim->how == AUTH_BY_NAME && !claim->user) return false;
	return !auth_is_bcrypt(claim->expected) && auth_secret_equals(claim->given, claim->expected);
}

/* Returns whether the session could log in again in the same way, and as which user. */
static bool session_claims_again(
	const struct auth *a, struct auth_session *s, const struct auth_credentials *c, const struct auth_user **user)
{
	const struct auth_policy *p = a->policy;
	const struct guard *g = policy_guard(p, s->connection_type);
	/* If no login is required any more, the old credentials do not matter. */
	if (g->is_open && s->how != AUTH_BY_NOTHING) s->how = AUTH_BY_DEFAULT;
	switch (s->how) {
	case AUTH_BY_NOTHING:
	case AUTH_BY_JWT: return false;
	case AUTH_BY_TOKEN: *user = NULL; return slice_eq(g->token, auth_session_secret(s));
	case AUTH_BY_NAME: {
		bool may_name_another =
			!s->user->is_nkey &&
			(g->certificates == CERTIFICATE_SELECTS ||
				policy_guard(s->policy, s->connection_type)->certificates == CERTIFICATE_SELECTS);
		*user = may_name_another ? guard_select(p, c) : guard_user(p, g, s->user->name);
		return user_is_same(s->user, *user) && !user_lacks_certificate(p, *user, c);
	}
	case AUTH_BY_DEFAULT: {
		struct claim claim = guard_claim(a, c);
		if (!claim_holds(&claim) || (claim.user ? claim.user->account : a->global) != s->account) return false;
		*user = claim.user;
		s->how = claim.how;
		return true;
	}
	}
	UNREACHABLE();
}

/* A new password has a new salt, also for a user that was removed and added again. */
static bool session_renew_stored(struct auth *a, struct auth_session *s)
{
	ASSERT(s->user);
	const struct stored_user *stored = stored_user_find(a, s->user->name);
	if (!stored || !slice_eq(stored->hash, s->user->password) || !slice_eq(stored->account, s->account->name))
		return false;
	if (s->policy->file == a->policy && policy_has_rights_of(s->policy, stored)) return true;
	const struct auth_user *user;
	struct auth_policy *p = policy_new_stored(a, stored, &user);
	if (!p) return false;
	session_move(s, p, user);
	policy_unref(p);
	return true;
}

bool auth_session_renew(struct auth *a, struct auth_session *s, const struct auth_credentials *c)
{
	const struct auth_user *user;
	struct auth_policy *p = a->policy;
	const struct guard *g = policy_guard(p, s->connection_type);
	struct auth_credentials who = *c;
	who.connection_type = s->connection_type;
	if (auth_session_is_oidc(s)) return oidc_session_renew(a, s, &who);
	if (s->how == AUTH_BY_JWT) return grant_session_renew(a, s);
	if (s->how != AUTH_BY_NOTHING && s->account->settings && !s->account->is_configured) return false;
	const bool is_anonymous = s->how == AUTH_BY_DEFAULT && !s->user && s->account == a->global;
	if (s->policy == p) return !is_anonymous || !g->is_open_to_global || guard_is_open_to_global(a, g);
	if (auth_session_is_stored(s) && !g->is_open) return g->admits_stored_users && session_renew_stored(a, s);
	if (!session_claims_again(a, s, &who, &user) || !user_allows_type(user, s->connection_type) ||
		policy_delegates(p, user))
		return false;
	session_move(s, p, user);
	s->is_by_name_alone = user_is_unproven(p, user, &who);
	return true;
}

/* The certificate that selected a user is not at hand, so the user's name stands for it, unless the login had none. */
bool auth_session_renew_copy(struct auth_session *copy)
{
	struct auth_policy *p = copy->auth->policy;
	const struct guard *g = policy_guard(p, copy->connection_type);
	const struct auth_user *user = copy->how == AUTH_BY_NAME ? guard_user(p, g, copy->user->name) : NULL;
	if (copy->policy == p || auth_session_is_stored(copy) || !user_is_same(copy->user, user))
		return auth_session_renew(copy->auth, copy, &(struct auth_credentials) { 0 });
	if (!user_allows_type(user, copy->connection_type) || policy_delegates(p, user)) return false;
	if (copy->is_by_name_alone && user_needs_certificate(p, g, user)) return false;
	session_move(copy, p, user);
	return true;
}

struct slice auth_session_name(const struct auth_session *s) { return s->user ? s->user->name : SLICE_NULL; }

void auth_session_describe(struct auth_session *s, struct slice name, const struct io_addr *peer)
{
	struct buf address = { 0 };
	buf_printf(&address, strchr(peer->host, ':') ? "[%s]:%u" : "%s:%u", peer->host, peer->port);
	(void)lineage_encode_client(&s->actor, auth_session_name(s), name, buf_slice(&address));
	buf_deinit(&address);
}

void auth_report_denial(struct auth *a, struct slice user, const struct io_addr *peer)
{
	if (!a->on_denied) return;
	const struct account *account = user.n ? auth_file_user_account(a, user) : NULL;
	const struct stored_user *stored = !account && user.n && a->stored.find ? stored_user_find(a, user) : NULL;
	if (stored) account = auth_account(a, stored->account);
	a->on_denied(a->on_denied_arg, account, account ? user : SLICE_NULL, peer->host);
}

void auth_report_login_denial(struct auth *a, const struct auth_login *l, struct slice user, const struct io_addr *peer)
{
	if (l->person.n && a->on_denied)
		a->on_denied(a->on_denied_arg, NULL, l->person, peer->host);
	else
		auth_report_denial(a, user, peer);
}

/* ---- bcrypt, and stored users ---- */

static struct auth_check *claim_check_new(struct auth *a, struct auth_login *l, const struct claim *claim)
{
	struct auth_check *c = check_new(a, l, claim->given, claim->expected);
	c->policy = policy_ref(claim->policy ? claim->policy : a->policy);
	c->user = claim->user;
	c->how = claim->how;
	return c;
}

static enum auth_verdict stored_login(struct auth *a, struct auth_login *l, struct slice name, struct slice password)
{
	struct claim claim = { .how = AUTH_BY_NAME, .given = password, .expected = a->policy->decoy };
	const struct stored_user *stored = a->stored.state == STORED_USERS_CURRENT ? stored_user_find(a, name) : NULL;
	if (stored) claim.policy = policy_new_stored(a, stored, &claim.user);
	if (a->stored.has_any) claim.expected = SECRET_DECOY;
	if (claim.policy) claim.expected = claim.user->password;
	enum auth_verdict v = claim.expected.n ? check_submit(claim_check_new(a, l, &claim), name) : AUTH_DENIED;
	policy_unref(claim.policy);
	return v;
}

static void held_logins_fire(struct io_timer *t)
{
	struct auth *a = CONTAINER_OF(t, struct auth, stored.timer);
	for (struct list *first; (first = list_first(&a->stored.held)) != NULL;) {
		struct auth_check *c = CONTAINER_OF(first, struct auth_check, link);
		struct auth_login *l = c->login;
		uint64_t now_ns = io_now_ns(a->io);
		bool is_known = a->stored.state != STORED_USERS_UNKNOWN;
		if (!is_known && now_ns < c->held_until_ns) {
			io_timer_start(a->io, t, c->held_until_ns - now_ns);
			return;
		}
		list_remove(first);
		a->stored.held_count--;
		l->check = NULL;
		enum auth_verdict v = is_known ? stored_login(a, l, c->hash, c->given) : AUTH_UNAVAILABLE;
		check_free(c);
		if (v != AUTH_LATER) l->done(l, v);
	}
}

static enum auth_verdict login_hold(struct auth *a, struct auth_login *l, struct slice name, struct slice password)
{
	if (a->stored.held_count >= AUTH_WAITING_MAX) return AUTH_UNAVAILABLE;
	struct auth_check *c = check_new(a, l, password, name);
	c->held_until_ns = io_now_ns(a->io) + LOGIN_HOLD_NS;
	list_push_back(&a->stored.held, &c->link);
	a->stored.timer.fire = held_logins_fire;
	if (a->stored.held_count++ == 0) io_timer_start(a->io, &a->stored.timer, LOGIN_HOLD_NS);
	return AUTH_LATER;
}

void auth_stored_users_update(struct auth *a, enum stored_users_state state, size_t count)
{
	if (state != a->stored.state && a->stored.held_count) io_timer_start(a->io, &a->stored.timer, 0);
	a->stored.state = state;
	a->stored.has_any = count > 0;
}

/* ---- logins ---- */

/* A wrong password or signature of a user whom the server checks itself does not go to the service. */
static bool login_is_delegated(const struct auth *a, const struct auth_policy *p, const struct auth_user *user,
	const struct auth_credentials *c)
{
	if (!user && auth_has_callout(a)) user = guard_select(p, c);
	return policy_delegates(p, user) && (user || !a->stored.find || !stored_user_find(a, c->user));
}

/* The service gets the name of the user whom a certificate has selected, as from nats-server. */
static enum auth_verdict login_delegate(struct auth *a, struct auth_login *l, const struct auth_credentials *c)
{
	struct auth_credentials who = *c;
	const struct auth_user *user = guard_select(a->policy, c);
	if (user && !user->is_nkey && policy_guard(a->policy, c->connection_type)->certificates == CERTIFICATE_SELECTS)
		who.user = user->name;
	return wait_ask(a, l, &who, auth_account(a, a->policy->callout.account));
}

static enum auth_verdict login_by_policy(struct auth *a, struct auth_login *l, const struct auth_credentials *c)
{
	struct auth_policy *p = a->policy;
	struct claim claim = guard_claim(a, c);
	if (login_is_delegated(a, p, claim.user, c)) return login_delegate(a, l, c);
	/* The web port, which has no `conn`, may show the reason to its caller. */
	const char *refusal = c->conn ? guard_refusal(p, &claim, c) : NULL;
	if (refusal) l->why = refusal;
	if (claim.lacks_certificate) return AUTH_DENIED;
	if (claim.how == AUTH_BY_NAME && !claim.user && stored_user_may_log_in(a, c))
		return (a->stored.state == STORED_USERS_UNKNOWN ? login_hold : stored_login)(a, l, c->user, c->pass);
	if (!claim.is_proven && auth_is_bcrypt(claim.expected))
		return check_submit(claim_check_new(a, l, &claim), c->user);
	bool passes = claim.is_proven || auth_secret_equals(claim.given, claim.expected);
	if (claim.how == AUTH_BY_NAME && !claim.user) passes = false;
	enum auth_verdict v = passes ? session_open(a, p, claim.user, claim.how, l) : AUTH_DENIED;
	if (v == AUTH_PASS) l->session->is_by_name_alone = user_is_unproven(p, claim.user, c);
	return v;
}

enum auth_verdict auth_login(
	struct auth *a, struct auth_login *l, const struct auth_credentials *c, struct auth_session *session)
{
	ASSERT(!l->check && !l->wait && session->how == AUTH_BY_NOTHING);
	enum auth_verdict v;
	l->session = session;
	l->connection_type = c->connection_type;
	l->why = NULL;
	l->person = SLICE_NULL;
	checks_note_peer(a->checks, l, c->peer);
	if (auth_has_operator(a)) return jwt_login(a, l, c);
	if (oidc_login(a, l, c, &v)) return v;
	/* A token of another issuer may be a password, or meant for the callout. Its reason does not outlast a wait. */
	v = login_by_policy(a, l, c);
	if (v != AUTH_DENIED) l->why = NULL;
	return v;
}

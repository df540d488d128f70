/* SPDX-License-Identifier: Apache-2.0 */
/* account — the accounts, and applying a new configuration. Accounts are freed only with struct auth, because their
 * routers have subscriptions of others. An account that is no longer configured accepts no logins. */
#include "checks.h"
#include "guard.h"

static struct slice account_name_key(const void *item) { return ((const struct account *)item)->name; }

struct account *auth_account_get(struct auth *a, struct slice name)
{
	struct account *account = map_get(&a->accounts, name);
	if (account) return account;
	account = mem_zalloc(sizeof *account + name.n);
	memcpy(account->text, name.p, name.n);
	account->auth = a;
	account->memory = (struct mem_quota) { .parent = a->memory, .is_share = true };
	account->max_leaf_nodes = -1;
	account->name = slice_of(account->text, name.n);
	/* Its own seed, so that timing in one account tells nothing about another. */
	router_init(&account->router, hash_bytes(name.p, name.n, a->seed));
	map_put(&a->accounts, account);
	list_push_back(&a->account_list, &account->link);
	if (a->resolver && auth_has_operator(a)) trust_wake(a);
	return account;
}

struct account *auth_account(const struct auth *a, struct slice name) { return map_get(&a->accounts, name); }

void auth_set_memory(struct auth *a, struct mem_quota *memory)
{
	a->memory = memory;
	LIST_EACH (at, &a->account_list) mem_quota_move(&CONTAINER_OF(at, struct account, link)->memory, memory);
}

static void account_limit(struct account *account, int64_t connections, int64_t subscriptions, int64_t payload)
{
	account->max_connections = connections;
	account->max_subscriptions = subscriptions;
	account->max_payload = payload;
}

static void accounts_update(struct auth *a, const struct auth_conf *c)
{
	LIST_EACH (node, &a->account_list) {
		struct account *old = CONTAINER_OF(node, struct account, link);
		if (!old->settings) old->is_configured = old->hosts_callout = false;
		old->is_system = false;
	}
	a->global = auth_account_get(a, AUTH_ACCOUNT_GLOBAL);
	a->system = auth_account_get(a, c->system_account.n ? c->system_account : AUTH_ACCOUNT_SYSTEM);
	account_limit(a->global, -1, -1, -1);
	if (!a->system->trust) account_limit(a->system, -1, -1, -1);
	for (size_t i = 0; i < c->account_count; i++) {
		const struct auth_account_conf *from = &c->accounts[i];
		struct account *account = auth_account_get(a, from->name);
		if (account->trust) continue; /* the system account of an operator */
		account_forget_trust(account);
		account->is_configured = true;
		account_limit(account, from->max_connections, from->max_subscriptions, from->max_payload);
		account->max_leaf_nodes = from->max_leaf_nodes ? *from->max_leaf_nodes : -1;
	}
	a->global->is_configured = a->system->is_configured = a->system->is_system = true;
	if (c->callout.issuer.n) auth_account_get(a, c->callout.account)->hosts_callout = true;
}

static void users_resolve_accounts(const struct auth *a, const struct auth_policy *p)
{
	struct auth_user *u;
	for (size_t i = 0; (u = map_next(&p->users, &i)) != NULL;) u->account = auth_account(a, u->account_name);
	for (size_t i = 0; i < GUARD_COUNT; i++)
		if (p->guards[i].own_user) p->guards[i].own_user->account = a->global;
}

enum err auth_configure(struct auth *a, const struct auth_conf *c, struct buf *why)
{
	return auth_configure_reviewed(a, c, nullptr, why);
}

enum err auth_configure_reviewed(
	struct auth *a, const struct auth_conf *c, const struct auth_review *review, struct buf *why)
{
	struct auth_policy *p = policy_new(c, a->seed, why);
	if (!p) return ERR_INVALID;
	if (review && !policy_passes_review(a, p, review, why)) {
		policy_unref(p);
		return ERR_INVALID;
	}

	if (review) policy_suspend(p, review->suspensions, review->suspension_count);
	if (!review || !review->keeps_accounts) accounts_update(a, c);
	policy_unref(a->policy);
	a->policy = p;
	users_resolve_accounts(a, p);
	return OK;
}

void auth_init(struct auth *a, struct io *io, uint64_t seed)
{
	static const struct auth_conf nobody;
	*a = (struct auth) { .io = io, .seed = seed };
	map_init(&a->accounts, seed, account_name_key);
	list_init(&a->account_list);
	a->checks = checks_new(a);
	list_init(&a->stored.held);
	list_init(&a->watches);
	list_init(&a->trust.waits);
	list_init(&a->trust.zones);
	a->trust.tried = &a->account_list;
	a->trust.timer.fire = trust_timer_fired;
	struct buf why = { 0 };
	enum err e = auth_configure(a, &nobody, &why);
	ASSERT(e == OK);
	buf_deinit(&why);
}

bool auth_is_idle(const struct auth *a) { return !checks_are_running(a->checks) && a->trust.zone_job_count == 0; }

void auth_deinit(struct auth *a)
{
	ASSERT(auth_is_idle(a) && a->stored.held_count == 0 && a->session_count == 0);
	ASSERT(a->trust.wait_count == 0);
	if (io_timer_is_armed(&a->trust.timer)) io_timer_stop(a->io, &a->trust.timer);
	checks_free(a->checks);
	zones_free(a);
	buf_deinit(&a->trust.why);
	map_deinit(&a->accounts);
	for (struct list *node; (node = list_pop_front(&a->account_list)) != NULL;) {
		struct account *account = CONTAINER_OF(node, struct account, link);
		router_deinit(&account->router);
		buf_deinit(&account->trace.destination);
		account_forget_trust(account);
		mem_free(account);
	}
	policy_unref(a->policy);
	*a = (struct auth) { 0 };
}

bool auth_is_required_for(const struct auth *a, enum auth_connection_type type)
{
	const struct guard *g = policy_guard(a->policy, type);
	return !g->is_open && (!g->no_auth_user || policy_delegates(a->policy, g->no_auth_user));
}

bool auth_is_required(const struct auth *a) { return auth_is_required_for(a, AUTH_CONNECTION_STANDARD); }

bool auth_needs_nonce(const struct auth *a)
{
	return a->policy->has_nkeys || auth_has_operator(a) || auth_has_callout(a);
}

void auth_nonce_make(const struct auth *a, char nonce[AUTH_NONCE_BYTES])
{
	uint8_t random[11];
	struct buf text = { 0 };
	io_random(a->io, random, sizeof random);
	base64url_encode(&text, slice_of(random, sizeof random));
	ASSERT(text.n + 1 == AUTH_NONCE_BYTES);
	memcpy(nonce, buf_str(&text), AUTH_NONCE_BYTES);
	buf_deinit(&text);
}

bool auth_has_callout(const struct auth *a) { return a->policy->callout.issuer.n > 0; }
bool auth_has_default_sentinel(const struct auth *a) { return a->policy->default_sentinel.n > 0; }

bool auth_is_operator(const struct auth *a, const struct account *account)
{
	return account->is_system || policy_is_empty(a->policy);
}

bool auth_is_open_for(const struct auth *a, enum auth_connection_type type)
{
	return !auth_is_required_for(a, type) || guard_is_open_to_global(a, policy_guard(a->policy, type));
}

bool auth_stored_account_would_close_global(const struct auth *a)
{
	return guard_is_open_to_global(a, policy_guard(a->policy, AUTH_CONNECTION_STANDARD));
}

bool auth_stored_account_removal_would_open_global(const struct auth *a)
{
	return policy_guard(a->policy, AUTH_CONNECTION_STANDARD)->is_open_to_global &&
	       auth_stored_account_count(a) == 1;
}

bool auth_is_open(const struct auth *a) { return auth_is_open_for(a, AUTH_CONNECTION_STANDARD); }

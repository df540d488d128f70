/* SPDX-License-Identifier: Apache-2.0 */
/* trust — accounts that come and go while the server runs, and the timer that ends what has expired. An account JWT is
 * read when the account is first used. It counts while it is current and its issuer is a trusted operator. */
#include "auth_internal.h"

#include "thebes/share.h"

#define CLOCK_CHECK_NS SECONDS(30) /* the wall clock may jump */

/* ---- watches and the timer ---- */

void auth_watch_add(struct auth *a, struct auth_watch *w) { list_push_back(&a->watches, &w->link); }
void auth_watch_remove(struct auth_watch *w) { list_remove_if_linked(&w->link); }

int64_t trust_now_s(const struct auth *a) { return io_wall_ns(a->io) / (int64_t)NS_PER_S; }

void trust_wake(struct auth *a) { io_timer_start(a->io, &a->trust.timer, 0); }

/* At most once a second, because each new user may store a grant. */
void auth_grants_changed(struct auth *a) { trust_check_at(a, trust_now_s(a) + 1); }

void trust_check_at(struct auth *a, int64_t at_s)
{
	if (at_s <= 0 || (a->trust.due_s && a->trust.due_s <= at_s) || at_s <= trust_now_s(a)) return;
	a->trust.due_s = at_s;
	trust_wake(a);
}

static void account_evaluate(struct account *account, bool has_changed);

/* Loads the accounts that streams and other nodes have brought up. */
static void trust_load_new_accounts(struct auth *a)
{
	while (a->trust.tried->next != &a->account_list) {
		a->trust.tried = a->trust.tried->next;
		(void)auth_account_load(a, CONTAINER_OF(a->trust.tried, struct account, link)->name);
	}
}

void trust_timer_fired(struct io_timer *t)
{
	struct auth *a = CONTAINER_OF(t, struct auth, trust.timer);
	trust_load_new_accounts(a);
	if (a->trust.due_s && a->trust.due_s <= trust_now_s(a)) {
		a->trust.due_s = 0; /* each account and session that goes on names its end again */
		a->trust.are_sessions_due = true;
		LIST_EACH (at, &a->account_list) {
			struct account *account = CONTAINER_OF(at, struct account, link);
			if (account->trust) account_evaluate(account, false);
		}
	}
	if (a->trust.are_sessions_due) {
		a->trust.are_sessions_due = false;
		LIST_EACH_SAFE (at, &a->watches) {
			struct auth_watch *w = CONTAINER_OF(at, struct auth_watch, link);
			if (w->on_sessions) w->on_sessions(w);
		}
	}
	if (!a->trust.due_s || io_timer_is_armed(t)) return;
	int64_t left_s = a->trust.due_s - trust_now_s(a);
	int64_t left_ns = left_s > (int64_t)(CLOCK_CHECK_NS / NS_PER_S)
				  ? (int64_t)CLOCK_CHECK_NS
				  : a->trust.due_s * (int64_t)NS_PER_S - io_wall_ns(a->io);
	io_timer_start(a->io, t, left_ns > 0 ? (uint64_t)left_ns : 0);
}

/* ---- accounts outside the file ---- */

static void account_announce(struct account *account, bool was_in_use)
{
	account->auth->trust.are_sessions_due |= was_in_use;
	if (was_in_use) trust_wake(account->auth);
	LIST_EACH (at, &account->auth->watches) {
		struct auth_watch *w = CONTAINER_OF(at, struct auth_watch, link);
		if (w->on_account) w->on_account(w, account);
	}
}

static void account_settle(struct account *account, const struct account_settings *settings)
{
	bool was_in_use = account->settings != NULL;
	if (!account->settings) account->settings = NEW(struct account_settings);
	*account->settings = *settings;
	account->max_connections = settings->max_connections;
	account->max_leaf_nodes = settings->max_leaf_nodes;
	account->max_subscriptions = settings->max_subscriptions;
	account->max_payload = settings->max_payload;
	account->is_configured = true;
	account_announce(account, was_in_use);
}

struct account *auth_account_define(struct auth *a, struct slice name, const struct account_settings *settings)
{
	struct account *account = auth_account_get(a, name);
	if (account->is_configured && !account->settings) return NULL;
	if (!auth_has_operator(a) && auth_stored_account_would_close_global(a)) {
		a->trust.are_sessions_due = true;
		trust_wake(a);
	}
	account_settle(account, settings);
	return account;
}

void auth_account_remove(struct account *account)
{
	if (!account->settings) return;
	account->settings->storage.is_enabled = false;
	account->is_configured = account->is_system;
	account_announce(account, true);
}

size_t auth_stored_account_count(const struct auth *a)
{
	size_t count = 0;
	LIST_EACH (at, &a->account_list) count += account_is_stored(CONTAINER_OF(at, struct account, link));
	return count;
}

/* ---- account JWTs ---- */

bool auth_has_operator(const struct auth *a) { return a->policy->trusted_key_count > 0; }

bool auth_trusts_key(struct auth *a, struct slice key)
{
	for (size_t i = 0; i < a->policy->trusted_key_count; i++) {
		const struct auth_trusted_key *k = &a->policy->trusted_keys[i];
		if (!slice_eq(k->key, key) || (k->expires_s > 0 && k->expires_s <= trust_now_s(a))) continue;
		trust_check_at(a, k->expires_s);
		return true;
	}
	return false;
}

const struct jwt *account_claims(const struct account *account)
{
	return account->trust && account->trust->is_valid ? &account->trust->claims : NULL;
}

bool account_has_share_rules(const struct account *account)
{
	return account_claims(account) && account->trust->has_share_rules;
}

bool account_has_issuer(const struct account *account, struct slice key)
{
	const struct jwt *claims = account_claims(account);
	return claims && (slice_eq(key, account->name) || jwt_signing_key_find(&claims->account, key));
}

/* Lowers *limit, which is negative if there is none. A value of `other` below 1 is no limit. */
static void limit_lower(int64_t *limit, int64_t other)
{
	if (other > 0 && (*limit < 0 || other < *limit)) *limit = other;
}

/* Negative values are no limit. */
static int64_t limit_sum(int64_t a, int64_t b) { return a < 0 || b < 0 || a > INT64_MAX - b ? -1 : a + b; }

/* Returns the limits of the account as a whole: the sums of the bytes of its tiers, and their lowest other limits. */
static struct account_storage storage_of_claims(const struct jwt_account *claims)
{
	int64_t none = claims->tier_count ? 0 : -1;
	struct account_storage s = { claims->tier_count > 0, none, none, -1, -1, -1, -1, -1, false, false, ~0U };
	for (size_t i = 0; i < claims->tier_count; i++) {
		const struct jwt_storage *tier = &claims->tiers[i];
		s.max_memory = limit_sum(s.max_memory, tier->max_memory);
		s.max_store = limit_sum(s.max_store, tier->max_store);
		limit_lower(&s.max_streams, tier->max_streams);
		limit_lower(&s.max_consumers, tier->max_consumers);
		limit_lower(&s.max_ack_pending, tier->max_ack_pending);
		limit_lower(&s.memory_max_stream_bytes, tier->memory_max_stream_bytes);
		limit_lower(&s.store_max_stream_bytes, tier->store_max_stream_bytes);
		s.max_bytes_required |= tier->max_bytes_required;
		s.counts_replicas |= tier->replicas == 0; /* the limits of a tier are those of one replica */
		s.refused_replicas &= tier->replicas ? ~(1U << tier->replicas) : 0;
	}
	return s;
}

static void account_evaluate(struct account *account, bool has_changed)
{
	struct auth *a = account->auth;
	struct account_trust *t = account->trust;
	const struct jwt_account *claims = &t->claims.account;
	bool is_valid = t->claims.type == JWT_ACCOUNT && auth_trusts_key(a, t->claims.issuer) &&
			jwt_is_current(&t->claims, trust_now_s(a));
	trust_check_at(a, t->claims.not_before_s);
	trust_check_at(a, t->claims.expires_s);
	if (is_valid == t->is_valid && !has_changed) return;
	t->is_valid = is_valid;
	t->revision++;
	if (!is_valid) {
		auth_account_remove(account);
		return;
	}
	account->hosts_callout = claims->callout_users.count > 0;
	account_settle(account, &(struct account_settings) { .max_connections = claims->max_connections,
					.max_leaf_nodes = claims->max_leaf_nodes,
					.max_subscriptions = claims->max_subscriptions,
					.max_payload = claims->max_payload,
					.storage = storage_of_claims(claims) });
}

/* A text that is not the account's JWT leaves the account without claims. */
static void account_take_jwt(struct account *account, struct slice text)
{
	const char *why;
	if (!account->trust) account->trust = NEW(struct account_trust);
	struct jwt *claims = &account->trust->claims;
	bool has_changed = !slice_eq(claims->payload, jwt_payload(text));
	if (has_changed) jwt_deinit(claims);
	if (has_changed && jwt_decode(claims, text, &why) && !slice_eq(claims->subject, account->name))
		jwt_deinit(claims);
	struct buf ignored = { 0 };
	if (has_changed && claims->type == JWT_ACCOUNT &&
		!share_jwt_is_valid(claims, &account->trust->has_share_rules, &ignored))
		jwt_deinit(claims);
	buf_deinit(&ignored);
	account_evaluate(account, has_changed);
}

struct account *auth_account_load(struct auth *a, struct slice name)
{
	struct account *account = auth_account(a, name);
	if ((account && account->trust) || !a->resolver || !auth_has_operator(a)) return account;
	struct slice text = a->resolver->find_account(a->resolver, name);
	if (text.n == 0) return account;
	account = auth_account_get(a, name);
	account_take_jwt(account, text);
	return account;
}

static void account_refresh(struct account *account)
{
	struct auth *a = account->auth;
	struct slice text = a->resolver->find_account(a->resolver, account->name);
	if (text.n || account->trust) account_take_jwt(account, text);
}

void auth_accounts_refresh(struct auth *a, struct slice name)
{
	if (!a->resolver || !auth_has_operator(a)) return;
	struct account *named = name.n ? auth_account(a, name) : NULL;
	if (named) account_refresh(named);
	for (struct list *at = a->account_list.next; name.n == 0 && at != &a->account_list; at = at->next)
		account_refresh(CONTAINER_OF(at, struct account, link));
	waits_wake(a, name);
}

void account_forget_trust(struct account *account)
{
	if (account->trust) jwt_deinit(&account->trust->claims);
	mem_free(account->trust);
	mem_free(account->settings);
	account->trust = NULL;
	account->settings = NULL;
}

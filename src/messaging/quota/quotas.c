/* SPDX-License-Identifier: Apache-2.0 */
/* Quotas change while connections wait for them, and may name accounts and users that do not exist yet. So the table goes by
 * names, and a change keeps the buckets of the quotas that stay. */
#include "quota_internal.h"

#define DRAIN_CHECK_NS MILLIS(100)
/* One quiet check proves nothing: the process may not have run since the one before. */
enum { DRAIN_QUIET_CHECKS = 4 };

/* ---- one quota ---- */

static struct slice quota_account_key(const void *item) { return ((const struct quota *)item)->account; }
static struct slice quota_user_key(const void *item) { return ((const struct quota *)item)->user; }

static struct quota *quota_new(struct quotas *all, struct map *index, struct slice account, struct slice user)
{
	struct quota *q = mem_zalloc(sizeof *q + account.n + 1 + user.n + 1);
	memcpy(q->text, account.p, account.n);
	if (user.n) memcpy(q->text + account.n + 1, user.p, user.n);
	q->account = slice_of(q->text, account.n);
	q->user = slice_of(q->text + account.n + 1, user.n);
	map_init(&q->users, all->auth->seed, quota_user_key);
	for (enum quota_unit u = 0; u < QUOTA_UNITS; u++) token_bucket_init(&q->buckets[u], all->auth->io);
	quota_payers_init(q, all->auth->seed);

	map_put(index, q);
	list_push_front(&all->all, &q->link); /* users before their account */
	return q;
}

static void quota_free(struct quotas *all, struct quota *q)
{
	ASSERT(q->users.count == 0 && !q->buckets[QUOTA_MSGS].rate && !q->buckets[QUOTA_BYTES].rate);
	if (q->user.n)
		(void)map_del(&quotas_find(all, q->account, SLICE_NULL)->users, q->user);
	else
		(void)map_del(&all->accounts, q->account);
	list_remove(&q->link);
	map_deinit(&q->users);
	quota_payers_deinit(q);
	buf_deinit(&q->disconnects.last_client);
	mem_free(q);
}

struct quota_rates quota_effective_rates(const struct quota *q)
{
	struct quota_rates lowest = { 0 };
	for (const struct quota_rates *given = q->given; given < q->given + QUOTA_SOURCES; given++) {
		lowest.refuses |= given->refuses && quota_rates_are_set(*given);
		for (enum quota_unit u = 0; u < QUOTA_UNITS; u++)
			if (given->per_s[u] && (!lowest.per_s[u] || given->per_s[u] < lowest.per_s[u]))
				lowest.per_s[u] = given->per_s[u];
	}
	return lowest;
}

static bool quota_is_enforced(const struct quota *q)
{
	return q && (q->buckets[QUOTA_MSGS].rate || q->buckets[QUOTA_BYTES].rate);
}

/* ---- the table ---- */

struct quota *quotas_find(const struct quotas *all, struct slice account, struct slice user)
{
	struct quota *q = map_get(&all->accounts, account);
	return q && user.n ? map_get(&q->users, user) : q;
}

void quotas_put(
	struct quotas *all, enum quota_source by, struct slice account, struct slice user, struct quota_rates rates)
{
	ASSERT(account.n > 0 && rates.per_s[QUOTA_MSGS] <= QUOTA_RATE_MAX &&
		rates.per_s[QUOTA_BYTES] <= QUOTA_RATE_MAX);
	struct quota *q = quotas_find(all, account, user);
	if (!q && !quota_rates_are_set(rates)) return;

	if (!q) {
		q = quotas_find(all, account, SLICE_NULL);
		if (!q) q = quota_new(all, &all->accounts, account, SLICE_NULL);
		if (user.n) q = quota_new(all, &q->users, account, user);
	}
	q->given[by] = rates;
	all->is_changed = true;
}

void quotas_clear(struct quotas *all, enum quota_source by)
{
	LIST_EACH (at, &all->all) CONTAINER_OF(at, struct quota, link)->given[by] = (struct quota_rates) { 0 };
	all->is_changed = true;
}

void quotas_commit(struct quotas *all)
{
	if (!all->is_changed) return;
	LIST_EACH (at, &all->all) {
		struct quota *q = CONTAINER_OF(at, struct quota, link);
		const struct quota_rates rates = quota_effective_rates(q);
		q->refuses = rates.refuses;
		for (enum quota_unit u = 0; u < QUOTA_UNITS; u++)
			token_bucket_set_rate(&q->buckets[u], all->is_lifted ? 0 : rates.per_s[u]);
	}

	LIST_EACH (at, &all->slowed) {
		struct quota_gate *g = CONTAINER_OF(at, struct quota_gate, link);
		if (!quota_is_enforced(g->slowed_by)) g->slowed_by = NULL;
	}
	LIST_EACH_SAFE (at, &all->all) {
		struct quota *q = CONTAINER_OF(at, struct quota, link);
		if (!quota_rates_are_set(quota_effective_rates(q)) && q->users.count == 0) quota_free(all, q);
	}

	all->is_changed = false;
	all->revision++;
}

void quotas_count_slowed(struct quotas *all)
{
	LIST_EACH (at, &all->all) CONTAINER_OF(at, struct quota, link)->slowed_count = 0;
	LIST_EACH (at, &all->slowed) {
		const struct quota_gate *g = CONTAINER_OF(at, struct quota_gate, link);
		if (quota_gate_slowed_by(g)) g->slowed_by->slowed_count++;
	}
}

bool quotas_of_user(const struct account *account, struct slice user, struct quota *quotas[QUOTA_LEVELS])
{
	struct quota *of_account =
		account->is_system ? NULL : quotas_find(account->auth->quotas, account->name, SLICE_NULL);
	struct quota *of_user = of_account && user.n ? map_get(&of_account->users, user) : NULL;
	quotas[QUOTA_OF_USER] = quota_is_enforced(of_user) ? of_user : NULL;
	quotas[QUOTA_OF_ACCOUNT] = quota_is_enforced(of_account) ? of_account : NULL;
	return quotas[QUOTA_OF_USER] || quotas[QUOTA_OF_ACCOUNT];
}

void quota_count_pause(struct quota *q)
{
	q->pause_count++;
	q->reached_ns = io_now_ns(q->buckets->io);
}

void quota_count_refusal(struct quota *q)
{
	q->refusal_count++;
	q->reached_ns = io_now_ns(q->buckets->io);
}

/* ---- lifecycle ---- */

static void quotas_check_drain(struct io_timer *t)
{
	struct quotas *all = CONTAINER_OF(t, struct quotas, drain.timer);
	all->drain.quiet_count++;
	if (all->drain.quiet_count < DRAIN_QUIET_CHECKS && io_now_ns(all->auth->io) < all->drain.until_ns)
		io_timer_start(all->auth->io, t, DRAIN_CHECK_NS);
}

void quotas_lift(struct quotas *all)
{
	if (!all->auth || all->is_lifted) return;
	LIST_EACH_SAFE (at, &all->slowed) {
		struct quota_gate *g = CONTAINER_OF(at, struct quota_gate, link);
		if (quota_gate_slowed_by(g)) continue;
		g->slowed_by = NULL;
		list_remove(at);
	}

	all->is_lifted = all->is_changed = true;
	quotas_commit(all);
	all->drain.until_ns = io_now_ns(all->auth->io) + QUOTA_DRAIN_NS_MAX;
	if (!list_is_empty(&all->slowed)) io_timer_start(all->auth->io, &all->drain.timer, DRAIN_CHECK_NS);
}

void quotas_init(struct quotas *all, struct auth *auth)
{
	*all = (struct quotas) { .auth = auth, .revision = 1, .drain.timer.fire = quotas_check_drain };
	list_init(&all->all);
	list_init(&all->slowed);
	map_init(&all->accounts, auth->seed, quota_account_key);
	auth->quotas = all;
}

void quotas_deinit(struct quotas *all)
{
	if (!all->auth) return;
	ASSERT(all->gate_count == 0);
	for (enum quota_source by = 0; by < QUOTA_SOURCES; by++) quotas_clear(all, by);
	quotas_commit(all);
	io_timer_stop(all->auth->io, &all->drain.timer);
	map_deinit(&all->accounts);
	all->auth->quotas = NULL;
	*all = (struct quotas) { 0 };
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/quota_payer.h"

#include "quota_internal.h"

#define PAYER_CHECK_NS SECONDS(10) /* for a payer without debt, which is then freed */

struct quota_payer {
	struct quota *quota; /* borrowed: its owner */
	enum quota_payer_kind kind;
	struct token_share shares[QUOTA_UNITS];
	struct io_timer expiry;
	size_t user_bytes;
	uint8_t user[];
};

/* ---- lifecycle ---- */

static struct slice payer_key(const void *item)
{
	const struct quota_payer *p = item;
	return slice_of(p->user, p->user_bytes);
}

static void payer_take(struct quota_payer *p, enum quota_unit u, uint64_t amount)
{
	struct token_bucket *b = &p->quota->buckets[u];
	if (b->rate && amount) (void)token_bucket_take(b, &p->shares[u], amount);
}

static void payer_free(struct quota_payer *p)
{
	for (enum quota_unit u = 0; u < QUOTA_UNITS; u++) token_share_leave(&p->shares[u]);
	io_timer_stop(p->quota->buckets->io, &p->expiry);
	mem_free(p);
}

static void payer_expire(struct io_timer *t)
{
	struct quota_payer *p = CONTAINER_OF(t, struct quota_payer, expiry);
	bool has_debt = false;
	for (enum quota_unit u = 0; u < QUOTA_UNITS; u++) has_debt |= token_share_debt(&p->shares[u]) > 0;
	if (has_debt)
		io_timer_start(p->quota->buckets->io, t, PAYER_CHECK_NS);
	else
		payer_free(map_del(&p->quota->payers[p->kind], payer_key(p)));
}

static struct quota_payer *payer_get(struct quota *q, enum quota_payer_kind kind, struct slice user)
{
	struct quota_payer *p = map_get(&q->payers[kind], user);
	if (p) return p;

	p = mem_zalloc(sizeof *p + user.n);
	p->quota = q;
	p->kind = kind;
	p->user_bytes = user.n;
	if (user.n) memcpy(p->user, user.p, user.n);
	p->expiry.fire = payer_expire;
	io_timer_start(q->buckets->io, &p->expiry, PAYER_CHECK_NS);
	map_put(&q->payers[kind], p);
	return p;
}

void quota_payers_init(struct quota *q, uint64_t seed)
{
	for (enum quota_payer_kind k = 0; k < PAYER_KINDS; k++) map_init(&q->payers[k], seed, payer_key);
}

void quota_payers_deinit(struct quota *q)
{
	for (enum quota_payer_kind k = 0; k < PAYER_KINDS; k++) {
		struct quota_payer *p;
		for (size_t at = 0; (p = map_next(&q->payers[k], &at)) != NULL;) payer_free(p);
		map_deinit(&q->payers[k]);
	}
}

/* ---- paying ---- */

/* Returns the time until the debt is paid; 0 while the payer has further credit. */
static uint64_t payer_debt_ns(const struct quota_payer *p)
{
	uint64_t wait_ns = 0;
	for (enum quota_unit u = 0; u < QUOTA_UNITS; u++)
		wait_ns = u64_max(wait_ns, token_share_wait_ns(&p->shares[u]));
	return wait_ns < QUOTA_CREDIT_NS ? 0 : wait_ns;
}

static struct quota_delay payers_admit(const struct account *account, struct slice user, enum quota_payer_kind kind,
	const uint64_t amounts[QUOTA_UNITS])
{
	struct quota *quotas[QUOTA_LEVELS];
	struct quota_payer *payers[QUOTA_LEVELS] = { 0 };
	if (!quotas_are_active(account->auth) || !quotas_of_user(account, user, quotas))
		return (struct quota_delay) { 0 };

	for (enum quota_level l = 0; l < QUOTA_LEVELS; l++) {
		if (!quotas[l]) continue;
		payers[l] = payer_get(quotas[l], kind, kind == PAYER_OF_SCHEDULES ? SLICE("") : user);
		const uint64_t wait_ns = payer_debt_ns(payers[l]);
		if (wait_ns) return (struct quota_delay) { wait_ns, quotas[l] };
	}
	for (enum quota_level l = 0; l < QUOTA_LEVELS; l++)
		for (enum quota_unit u = 0; payers[l] && u < QUOTA_UNITS; u++) payer_take(payers[l], u, amounts[u]);
	return (struct quota_delay) { 0 };
}

struct quota_delay quota_admit_request(const struct auth_session *s, uint64_t msgs, uint64_t bytes)
{
	const uint64_t amounts[QUOTA_UNITS] = { [QUOTA_MSGS] = msgs, [QUOTA_BYTES] = bytes };
	if (!s->account) return (struct quota_delay) { 0 };
	return payers_admit(s->account, auth_session_name(s), PAYER_OF_REQUESTS, amounts);
}

struct quota_delay quota_admit_firing(const struct account *account, struct slice user, uint64_t bytes)
{
	const uint64_t amounts[QUOTA_UNITS] = { [QUOTA_MSGS] = 1, [QUOTA_BYTES] = bytes };
	const struct quota_delay delay = payers_admit(account, user, PAYER_OF_SCHEDULES, amounts);
	if (delay.by) quota_count_pause(delay.by);
	return delay;
}

/* ---- closed connections ---- */

void quota_inherit_debt(struct quota *q, struct slice user, enum quota_unit unit, uint64_t debt)
{
	payer_take(payer_get(q, PAYER_OF_CLOSED_CONNECTIONS, user), unit, debt);
}

bool quota_has_inherited_debt(const struct quota *q, struct slice user)
{
	const struct quota_payer *p = map_get(&q->payers[PAYER_OF_CLOSED_CONNECTIONS], user);
	return p && payer_debt_ns(p) > 0;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* A payer saves for a batch by taking its tokens from the bucket in advance. So its true debt is that of its share, less
 * what it has ordered in this way. Smaller requests of the same user may borrow what it has collected. */
#include "thebes/quota_payer.h"

#include "quota_internal.h"

#define PAYER_CHECK_NS SECONDS(10) /* for a payer without debt, which is then freed */
enum { SAVINGS_KEPT_S = 600 };     /* after the time at which the batch was expected again */

struct quota_payer {
	struct quota *quota; /* borrowed: its owner */
	enum quota_payer_kind kind;
	struct token_share shares[QUOTA_UNITS];
	uint64_t ordered[QUOTA_UNITS]; /* for the largest batch that was not admitted */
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

/* Gives up the savings, and frees the payer unless it has a true debt. */
static void payer_expire(struct io_timer *t)
{
	struct quota_payer *p = CONTAINER_OF(t, struct quota_payer, expiry);
	bool has_debt = false;
	for (enum quota_unit u = 0; u < QUOTA_UNITS; u++) {
		const uint64_t debt = token_share_debt(&p->shares[u]);
		token_share_leave(&p->shares[u]);
		payer_take(p, u, debt - u64_min(debt, p->ordered[u]));
		p->ordered[u] = 0;
		has_debt |= token_share_debt(&p->shares[u]) > 0;
	}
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

/* Returns the time until the payer has `needed`, which is ordered; 0 if it may have that on credit. */
static uint64_t payer_wait_ns(const struct quota_payer *p, const uint64_t needed[QUOTA_UNITS])
{
	uint64_t wait_ns = 0;
	for (enum quota_unit u = 0; u < QUOTA_UNITS; u++) {
		ASSERT(needed[u] <= p->ordered[u]);
		wait_ns = u64_max(wait_ns, token_share_wait_ns(&p->shares[u], p->ordered[u] - needed[u]));
	}
	return wait_ns < QUOTA_CREDIT_NS ? 0 : wait_ns;
}

static uint64_t payer_debt_ns(const struct quota_payer *p) { return payer_wait_ns(p, (uint64_t[QUOTA_UNITS]) { 0 }); }

/* Returns the time until the batch can be admitted. */
static uint64_t payer_save(struct quota_payer *p, const uint64_t amounts[QUOTA_UNITS])
{
	bool is_largest = false;
	for (enum quota_unit u = 0; u < QUOTA_UNITS; u++) {
		if (amounts[u] < p->ordered[u]) continue;
		payer_take(p, u, amounts[u] - p->ordered[u]);
		p->ordered[u] = amounts[u];
		is_largest = true;
	}
	const uint64_t wait_ns = payer_wait_ns(p, amounts);
	if (is_largest) io_timer_start(p->quota->buckets->io, &p->expiry, wait_ns + SECONDS(SAVINGS_KEPT_S));
	return wait_ns;
}

/* A smaller request leaves the order as it is. Else it could keep a large batch from ever being admitted. */
static void payer_charge(struct quota_payer *p, const uint64_t amounts[QUOTA_UNITS])
{
	for (enum quota_unit u = 0; u < QUOTA_UNITS; u++) {
		const uint64_t prepaid = amounts[u] >= p->ordered[u] ? p->ordered[u] : 0;
		p->ordered[u] -= prepaid;
		payer_take(p, u, amounts[u] - prepaid);
	}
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
		const uint64_t wait_ns =
			amounts[QUOTA_MSGS] > 1 ? payer_save(payers[l], amounts) : payer_debt_ns(payers[l]);
		if (wait_ns) return (struct quota_delay) { wait_ns, quotas[l] };
	}
	for (enum quota_level l = 0; l < QUOTA_LEVELS; l++)
		if (payers[l]) payer_charge(payers[l], amounts);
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

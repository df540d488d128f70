/* SPDX-License-Identifier: Apache-2.0 */
/* Divides the memory for pending messages among the consumers of an account that has used up its share. Retries may
 * hold that memory for hours, so the consumers that succeed go on in a reserve above the share:
 *
 *   a consumer with                                    gets new messages
 *   fewer than PROBE_COUNT, or its part of a reserve   without a limit
 *   more                                               PROBE_COUNT at a time, while they succeed, up to a ceiling
 *
 * Redeliveries take no further memory, and always continue. */
#include "delivery/delivery.h"
#include "retention/retention.h"
#include "scheduling/scheduling.h"

enum { PROBE_COUNT = 8 };
#define PROBE_PAUSE_NS SECONDS(15) /* after so many failures in a row; then one message tests for a recovery */
/* The reserve is this part of the account's memory. Each further consumer gets less, so a thousand add a quarter. */
enum { RESERVE_PARTS = 32 };
/* Above the share, in sixteenths of the budget. Consumers with more than an equal part stop first. */
enum { CEILING_PARTS = 16, LARGE_CEILING = 1, SMALL_CEILING = 2 };
enum { SHORT_REASON_BYTES = 32 };

/* ---- the account ---- */

size_t consumer_budget_bytes(const struct consumer *c)
{
	const struct mem_quota *all = c->set->account ? c->set->account->memory.parent : NULL;
	return all && all->limit_bytes ? all->limit_bytes : SIZE_MAX;
}

bool consumer_is_under_pressure(const struct consumer *c)
{
	return c->set->account && mem_quota_is_full_of_lasting(&c->set->account->memory);
}

bool consumer_has_spare_memory(const struct consumer *c)
{
	const size_t budget_bytes = consumer_budget_bytes(c);
	return budget_bytes == SIZE_MAX || c->set->account->memory.parent->lasting_bytes < budget_bytes / 3;
}

/* Needs pressure. Alone, an account has a share of half the budget. */
static bool account_is_above(const struct account *a, unsigned ceiling)
{
	const struct mem_quota *all = a->memory.parent;
	const size_t extra_bytes = all->limit_bytes / CEILING_PARTS * ceiling;
	return a->memory.lasting_bytes >= all->limit_bytes / 2 + extra_bytes ||
	       all->lasting_bytes >= mem_quota_lasting_bytes_max(all) + extra_bytes;
}

/* ---- one consumer ---- */

void memory_share_on_outcome(const struct pending *p)
{
	struct consumer *c = p->consumer;
	if (!c->set->leading) return;
	if (p->state == JOB_GONE) c->leader.failures_in_a_row = 0;
	if (p->state != JOB_RETRYING || p->count != 1) return;
	c->leader.failures_in_a_row++;
	c->leader.failed_ns = io_now_ns(c->set->io);
}

static bool consumer_may_probe(const struct consumer *c)
{
	const uint64_t running = c->pending.first_run_count; /* in a storm, some retry is always running */
	if (c->leader.failures_in_a_row < PROBE_COUNT) return running < PROBE_COUNT;
	return running == 0 && io_now_ns(c->set->io) - c->leader.failed_ns >= PROBE_PAUSE_NS;
}

bool consumer_lacks_memory(const struct consumer *c)
{
	if (c->pending.map.count - c->pending.ending_count < PROBE_COUNT || !consumer_is_under_pressure(c))
		return false;
	const struct account *a = c->set->account;
	ASSERT(a->pending_consumer_count > 0);
	const size_t equal_bytes = a->memory.lasting_bytes / a->pending_consumer_count;
	if (c->pending.bytes < equal_bytes / RESERVE_PARTS) return false;
	return !consumer_may_probe(c) ||
	       account_is_above(a, c->pending.bytes < equal_bytes ? SMALL_CEILING : LARGE_CEILING);
}

/* Their acks free the memory of dead letters. */
bool consumer_lacks_memory_for_resent(const struct consumer *c)
{
	return c->pending.resent_count >= PROBE_COUNT && consumer_lacks_memory(c);
}

bool consumer_awaits_memory(struct consumer *c)
{
	if (!c->set->leading || !consumer_lacks_memory(c)) return false;
	return consumer_num_pending(c) || (consumer_resent_waiting(c) && consumer_lacks_memory_for_resent(c));
}

/* A reason arrives after the delivery was allowed, and may be larger than the rest of its pending message. */
void pending_fit_reason(struct pending *p, struct slice reason)
{
	const struct consumer *c = p->consumer;
	const struct account *a = c->set->account;
	const size_t short_bytes = size_max(p->reason_n, SHORT_REASON_BYTES);
	const bool is_short_of_memory =
		consumer_is_under_pressure(c) && account_is_above(a, LARGE_CEILING) &&
		c->pending.bytes >= a->memory.lasting_bytes / a->pending_consumer_count / RESERVE_PARTS;

	pending_set_reason(p, reason, is_short_of_memory ? short_bytes : pending_reason_bytes_max(p));
}

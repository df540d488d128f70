/* SPDX-License-Identifier: Apache-2.0 */
/* Decides between a due retry and a new message. If retries always went first, a customer whose jobs fail ten times
 * would get nine of ten deliveries. So within a priority:
 *
 *   - the retry of a key takes that key's turn among the keys with a backlog
 *   - against other new messages, retries get one delivery in four
 *
 * A consumer without retry delays, a rate or a limit for each key redelivers first, as in nats-server. */
#include "scheduling/keys.h"
#include "scheduling/scheduling.h"

enum { NEW_PER_RETRY = 3, RETRY_BURST = 4, RETRY_DEBT_MAX = NEW_PER_RETRY * RETRY_BURST };

bool retries_take_turns(const struct consumer *c)
{
	if (c->config.ack_policy != ACK_EXPLICIT) return false; /* the ack of a later message would include the retry */
	return (c->retry_delays || c->rate.interval_ns || consumer_limits_keys(c)) && !c->config.annotation &&
	       !diag_fault(c->set->diag, FAULT_bug_retries_go_first);
}

static bool retries_have_credit(const struct consumer *c)
{
	return c->leader.retry_debt + NEW_PER_RETRY <= RETRY_DEBT_MAX;
}

/* Retries hold memory, so they alternate with more urgent messages, except those of their own key. */
static bool retry_may_overtake(const struct pending *p)
{
	const struct consumer *c = p->consumer;
	if (p->key && p->key->ready.list && p->key->ready.list < &c->order->ready[p->priority - 1]) return false;
	return c->lanes->retry_has_turn && (!retries_take_turns(c) || retries_have_credit(c));
}

bool retry_has_turn(const struct pending *p, unsigned lane)
{
	const struct consumer *c = p->consumer;
	if (consumer_has_priorities(c) && p->priority != lane + 1) return p->priority <= lane || retry_may_overtake(p);
	if (!retries_take_turns(c)) return true;
	if (p->status != PENDING_KEY_BLOCKED || !c->lanes) return p->count == 0 || retries_have_credit(c);

	const struct order_key *first = keys_are_ready(c, lane) ? keys_first_ready(c, lane) : p->key;
	if (first != p->key && first->ready.number < p->key->unblocked.number) return false;
	return p->count == 0 || !lane_can_search(c, lane) || c->leader.retry_debt == 0; /* one key has no burst */
}

uint64_t retry_turns_read_limit(const struct consumer *c)
{
	return retries_take_turns(c) && consumer_has_ready_retry(c) ? RETRY_DEBT_MAX : UINT64_MAX;
}

void retry_turns_on_delivery(const struct pending *p)
{
	struct consumer *c = p->consumer;
	const bool is_retry = p->count > 1;
	if (!is_retry) c->leader.new_is_stuck = false;
	if (is_retry)
		c->leader.retry_debt = (unsigned)u64_min(c->leader.retry_debt + NEW_PER_RETRY, RETRY_DEBT_MAX);
	else if (c->leader.retry_debt)
		c->leader.retry_debt--;
	if (is_retry && p->has_slot && c->lanes) /* the keys have had their turn against the search */
		c->lanes->at[consumer_has_priorities(c) ? p->priority - 1 : LANE_LAST].deferred_have_turn = false;
	if (!consumer_has_priorities(c)) return;

	const struct pending *due = is_retry ? NULL : consumer_peek_due(c);
	c->lanes->retry_has_turn = due && due->priority > p->priority && (!due->key || due->key != p->key);
}

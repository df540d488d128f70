/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps failing messages from using up the disk space that is reserved for acks and purges (S16). A failure enlarges the
 * state, but its record cannot be refused, because later acks depend on it. So first deliveries are limited instead, by
 * a window: each failure closes it a little, and each success opens it. While it is closed, single messages probe for a
 * recovery. Retries and resent dead letters add nothing to the state, and always continue. */
#include "delivery/delivery.h"
#include "scheduling/scheduling.h"

#include "thebes/stream/reserve.h"

enum { WINDOW_MSGS = 4096 };
enum { FULL_DISK_REASON_BYTES = 64 };

/* The window closes if more than one message fails for so many successes. */
static const struct {
	uint64_t failure_cost, probe_pause_ns;
} window_terms[] = {
	[LOG_ADMIT_FIRES] = { 1, SECONDS(1) },  /* in the upper half of the reserve */
	[LOG_ADMIT_FREES] = { 8, SECONDS(60) }, /* in the lower half */
};

void full_disk_update(struct consumer *c)
{
	if (c->config.ack_policy == ACK_NONE || c->config.ack_policy == ACK_FLOW_CONTROL) return; /* nothing fails */
	c->leader.disk_admits = stream_disk_admits(c->set->stream);
	ASSERT(c->leader.disk_admits < COUNT_OF(window_terms));
	if (c->leader.disk_admits == LOG_ADMIT_GROWS) c->leader.failure_debt = 0;
}

void full_disk_on_outcome(const struct pending *p)
{
	struct consumer_leader *l = &p->consumer->leader;
	if (l->disk_admits == LOG_ADMIT_GROWS || !p->consumer->set->leading) return;

	const uint64_t cost = window_terms[l->disk_admits].failure_cost;
	const bool is_retry = p->count > 1 || p->is_resent;
	if (p->state == JOB_GONE) {
		l->failure_debt -= u64_min(l->failure_debt, is_retry ? cost : 1);
	} else if (!is_retry && p->state != JOB_WAITING) {
		l->failure_debt = u64_min(l->failure_debt + cost, WINDOW_MSGS);
		l->debt_raised_ns = io_now_ns(p->consumer->set->io);
	}
}

static bool window_is_closed(const struct consumer *c)
{
	const struct consumer_leader *l = &c->leader;
	const bool has_window = l->failure_debt > 0 || l->disk_admits == LOG_ADMIT_FREES;
	return has_window && l->failure_debt + c->pending.first_run_count >= WINDOW_MSGS;
}

bool consumer_lacks_space(const struct consumer *c)
{
	if (!window_is_closed(c)) return false;
	const uint64_t paused_ns = io_now_ns(c->set->io) - c->leader.debt_raised_ns;
	return c->pending.first_run_count > 0 || paused_ns < window_terms[c->leader.disk_admits].probe_pause_ns;
}

/* Workers that wait for the confirmation of their acks stop by themselves, before there is a backlog. */
bool consumer_awaits_space(struct consumer *c)
{
	const bool is_held_back = window_is_closed(c) || consumer_has_ack_backlog(c) || c->log.phase != LOG_OPEN;
	if (!c->set->leading || !is_held_back) return false;

	const enum log_admission admitted = stream_disk_admits(c->set->stream);
	const bool is_short = window_is_closed(c) ? admitted != LOG_ADMIT_GROWS : admitted == LOG_ADMIT_FREES;
	return is_short && consumer_num_pending(c) > 0;
}

size_t pending_reason_bytes_max(const struct pending *p)
{
	if (stream_disk_admits(p->consumer->set->stream) == LOG_ADMIT_GROWS) return DEAD_REASON_BYTES_MAX;
	return size_max(p->reason_n, FULL_DISK_REASON_BYTES);
}

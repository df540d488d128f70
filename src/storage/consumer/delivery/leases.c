/* SPDX-License-Identifier: Apache-2.0 */
/* A delivery gives its worker a lease on the job, for the ack wait.
 *
 * - A later delivery supersedes the lease. A nak, term, return or report of progress for the earlier one is ignored.
 *   Its ack still counts, because the work is done.
 * - A worker may release its job, at once or for a while (snooze). That delivery does not count as an attempt.
 * - A job that its worker has abandoned is released at the end of its ack wait.
 * - With auto_renew, a header asks the worker's node to send the heartbeats (src/messaging/client/leases.c).
 * - Workers cannot report progress without a leader, so each leader begins with a full lease for every running job.
 *
 * Consumers of plain streams behave as in nats-server, unless they have retry delays or keys. */
#include "delivery/acks.h"
#include "delivery/delivery.h"
#include "delivery/lifecycle.h"
#include "scheduling/scheduling.h"

#include "thebes/json.h"
#include "thebes/lease_header.h"
#include "thebes/stream/schedules.h"

/* ---- the setting auto_renew ---- */

/* Returns false if the value is invalid. 0 is off. */
static bool renewal_read(const struct consumer_config *c, int64_t *timeout_ns)
{
	json_t *value = consumer_setting_new(c, "auto_renew");
	*timeout_ns = 0;
	const bool is_valid = json_string_length(value) == 0 || duration_parse(json_slice(value), timeout_ns) == OK;
	json_decref(value);
	return is_valid && *timeout_ns >= 0;
}

bool renewal_config_check(const struct consumer_config *c, struct js_error *e)
{
	int64_t timeout_ns;
	if (!renewal_read(c, &timeout_ns))
		return js_error_set_field(e, JS_CONSUMER_CREATE, "auto_renew",
			"metadata thebes.auto_renew must be a duration such as 30m");
	return timeout_ns == 0 || (!c->deliver_subject && c->ack_policy == ACK_EXPLICIT) ||
	       js_error_set_field(e, JS_CONSUMER_CREATE, "auto_renew",
		       "metadata thebes.auto_renew requires a pull consumer with ack policy explicit");
}

/* With a backoff each attempt has its own ack wait. The shortest is safe for all. */
void renewal_configure(struct consumer *c)
{
	int64_t timeout_ns;
	buf_clear(&c->lease_header);
	if (!renewal_read(&c->config, &timeout_ns) || timeout_ns == 0 || c->config.annotation) return;

	uint64_t wait_ns = consumer_ack_wait_ns(c, 1);
	for (uint32_t count = 2; count <= c->config.backoff_count; count++)
		wait_ns = u64_min(wait_ns, consumer_ack_wait_ns(c, count));
	lease_header_print(&c->lease_header, (struct lease_terms) { u64_max(wait_ns, 1), (uint64_t)timeout_ns });
}

/* ---- fencing ---- */

static bool consumer_has_leases(const struct consumer *c)
{
	if (c->config.annotation || !c->set->stream) return false;
	return c->retry_delays || c->order || c->lease_header.n || consumers_need_group(c->set) ||
	       stream_config_is_of_station(stream_config(c->set->stream));
}

/* The consumer sequence identifies a delivery, and the leader that has sent it knows that sequence. A later leader has
 * the replicated one, and compares the counts. A higher count is that of a delivery whose record was lost, except after
 * a resend, which counts from 1 again, and after a release. */
bool pending_is_leased_to_other(const struct pending *p, const struct delivery *d)
{
	const bool is_earlier = d->cseq < p->cseq || (p->is_resent ? d->count != p->count : d->count < p->count);
	const bool was_released = d->cseq == p->cseq && d->count > p->count;
	const bool is_other = p->lease_cseq ? d->cseq != p->lease_cseq || p->is_released : is_earlier || was_released;
	return is_other && consumer_has_leases(p->consumer) &&
	       !diag_fault(p->consumer->set->diag, FAULT_bug_late_failure_counts);
}

/* Counts repeat after a release, so a group with auto_renew replicates the latest sequence. Other groups keep the
 * first one, as nats-server does, because the ack floor reports it. */
uint64_t pending_replicated_cseq(const struct pending *p)
{
	const struct consumer *c = p->consumer;
	if (c->lease_header.n == 0 || p->lease_cseq == 0) return p->cseq;
	return diag_fault(c->set->diag, FAULT_bug_release_fenced_by_count) ? p->cseq : p->lease_cseq;
}

/* Only the leader that has sent the delivery knows that no nak has ended it. */
bool pending_is_held_by(const struct pending *p, const struct delivery *d)
{
	if (pending_is_ending(p) || p->phase == DELIVERY_REFUSED || p->count == 0 || p->count != d->count) return false;
	return p->phase == DELIVERY_RUNNING || (!p->has_nak && p->lease_cseq && p->lease_cseq == d->cseq);
}

/* The worker's node renews by the ack wait of the delivery, so a lower one must not shorten the lease. */
uint64_t pending_renewed_lease_ns(const struct pending *p)
{
	const uint64_t now_ns = io_now_ns(p->consumer->set->io);
	const bool is_renewed = p->consumer->lease_header.n && pending_has_deadline(p);
	return is_renewed && p->link_by_due.key > now_ns ? p->link_by_due.key - now_ns : 0;
}

/* ---- release and snooze ---- */

void pending_release(struct pending *p, uint64_t delay_ns)
{
	struct consumer *c = p->consumer;
	ASSERT(p->count > 0 && !pending_is_ending(p));
	if (p->trace) pending_end_span(p, "nak", delay_ns ? "it was snoozed" : "it was released");
	pending_set_count(p, p->count - 1);
	if (delay_ns || p->excused_count > p->count) p->excused_count = p->count;
	receiver_unref(p->receiver);
	p->receiver = NULL;
	p->has_nak = p->is_released = true;
	list_remove_if_linked(&p->link_by_silence);

	pending_unschedule(p);                /* it may be parked by now */
	if (p->count == 0 && delay_ns == 0) { /* it waits like a new job; its due time shows that it was delivered */
		pending_set_phase(p, DELIVERY_RUNNING);
		consumer_schedule(p, 1);
		pending_log_due(p, 0);
	} else {
		pending_retry_after(p, delay_ns);
	}

	diag_count(c->set->diag, COUNTER_jobs_released);
	c->log.is_due = true;
	consumer_mark_dirty(c);
}

/* ---- abandoned jobs ---- */

/* A job that crashes its worker need not be the connection's oldest: that one may run in parallel, or have been settled
 * through another connection. Without a limit, it would never become a dead letter. */
constexpr uint8_t ABANDONED_DELIVERIES_MAX = 50;

/* With one attempt, a job must never run twice, and an abandoned one may have run. */
static bool consumer_releases_abandoned(const struct consumer *c)
{
	return c->lease_header.n && c->config.max_deliver != 1;
}

/* Otherwise only a delivery that has failed is excused. So records and checkpoints carry this mark without a field of
 * its own. */
bool pending_is_abandoned(const struct pending *p)
{
	const bool is_excused = p->count > 0 && p->excused_count == p->count;
	return is_excused && p->phase == DELIVERY_RUNNING && consumer_releases_abandoned(p->consumer);
}

void pending_abandon(struct pending *p)
{
	struct consumer *c = p->consumer;
	if (!consumer_releases_abandoned(c) || p->abandoned_count == ABANDONED_DELIVERIES_MAX) return;
	p->abandoned_count++;
	if (p->status != PENDING_RUNNING) { /* its ack wait is over */
		pending_release(p, 0);
		return;
	}

	p->excused_count = p->count;
	pending_log_change(p);
	c->log.is_due = true;
	consumer_mark_dirty(c);
}

void pending_reclaim(struct pending *p)
{
	if (pending_is_abandoned(p)) p->excused_count--;
}

/* ---- a new leader ---- */

uint64_t pending_granted_lease_ns(const struct pending *p)
{
	const struct consumer *c = p->consumer;
	if (p->phase != DELIVERY_RUNNING || !consumer_has_leases(c)) return 0;
	if (diag_fault(c->set->diag, FAULT_bug_leases_not_restarted)) return 0;

	const uint64_t now_ns = io_now_ns(c->set->io), wait_ns = consumer_ack_wait_ns(c, p->count);
	const uint64_t left_ns = wait_ns - u64_min(wait_ns, now_ns - c->leader.leases_granted_ns);
	return u64_max(left_ns, pending_renewed_lease_ns(p));
}

void consumer_grant_leases(struct consumer *c)
{
	c->leader.leases_granted_ns = io_now_ns(c->set->io);
	LIST_EACH (node, &c->pending.by_seq) {
		struct pending *p = CONTAINER_OF(node, struct pending, link_by_seq);
		if (pending_has_deadline(p)) pending_unschedule(p);
		pending_reschedule(p);
	}
}

/* SPDX-License-Identifier: Apache-2.0 */
/* A delivery gives its worker a lease on the job, for the ack wait.
 *
 * - A later delivery supersedes the lease. A nak, term, return or report of progress for the earlier one is ignored.
 *   Its ack still counts, because the work is done.
 * - Workers cannot report progress without a leader, so each leader begins with a full lease for every running job.
 *
 * Consumers of plain streams behave as in nats-server, unless they have retry delays or keys. */
#include "delivery/delivery.h"
#include "retention/queue_groups.h"
#include "scheduling/scheduling.h"

#include "thebes/stream/schedules.h"

static bool consumer_has_leases(const struct consumer *c)
{
	if (c->config.annotation || !c->set->stream) return false;
	return c->retry_delays || c->order || consumers_need_group(c->set) ||
	       stream_config_is_of_station(stream_config(c->set->stream));
}

/* The consumer sequence identifies a delivery. Only the leader that has sent it knows that sequence, so a later leader
 * compares the counts. A higher count is that of a delivery whose record was lost, except after a resend, which counts
 * from 1 again. */
bool pending_is_leased_to_other(const struct pending *p, uint64_t count, uint64_t cseq)
{
	const bool is_other = p->lease_cseq  ? cseq != p->lease_cseq
			      : p->is_resent ? count != p->count
					     : count < p->count;
	return is_other && consumer_has_leases(p->consumer) &&
	       !diag_fault(p->consumer->set->diag, FAULT_bug_late_failure_counts);
}

uint64_t pending_granted_lease_ns(const struct pending *p)
{
	const struct consumer *c = p->consumer;
	if (p->phase != PENDING_RUNNING || !consumer_has_leases(c)) return 0;
	if (diag_fault(c->set->diag, FAULT_bug_leases_not_restarted)) return 0;

	const uint64_t wait_ns = consumer_ack_wait_ns(c, p->count);
	return wait_ns - u64_min(wait_ns, io_now_ns(c->set->io) - c->leader.leases_granted_ns);
}

void consumer_grant_leases(struct consumer *c)
{
	c->leader.leases_granted_ns = io_now_ns(c->set->io);
	LIST_EACH (node, &c->pending.by_seq) {
		struct pending *p = CONTAINER_OF(node, struct pending, link_by_seq);
		if (p->queue == QUEUE_DEADLINES) consumer_unschedule(p);
		pending_reschedule(p);
	}
}

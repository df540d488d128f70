/* SPDX-License-Identifier: Apache-2.0 */
/* A message must not be delivered while the record that cancels it is in flight. A consumer that comes to such a message
 * waits for that record, which takes one commit. */
#include "thebes/consumer_cancel.h"

#include "delivery/where.h"
#include "thebes/consumer_message.h"

static bool consumer_only_watches(const struct consumer *c)
{
	return !c->config.durable && c->config.ack_policy == ACK_NONE && !consumer_serves_source(&c->config);
}

/* A release or snooze takes the attempt back, and leaves a due time, which is replicated. A backup lacks that time for a
 * release, but only a group with keys has other waiting jobs that are pending. */
static bool pending_was_released(const struct pending *p)
{
	return p->due_ns || p->state == JOB_RETRYING ||
	       (p->state == JOB_WAITING && !pending_is_ending(p) && !p->consumer->order);
}

static struct job_progress consumer_job_progress(struct consumer *c, const struct stream_msg *m)
{
	const struct message_progress at = consumer_message_progress(c, m->seq, m);
	uint64_t work = 0;
	const struct pending *p = pending_find(c, m->seq);
	struct job_progress job = { .is_delivered = at.deliveries > 0 || (p && pending_was_released(p)),
		.attempts = (uint32_t)u64_min(at.deliveries, UINT32_MAX) };
	switch (at.state) {
	case MESSAGE_WAITING: job.is_open = where_may_match(c, m, &work); break;
	case MESSAGE_PENDING: job.is_open = consumer_job(c, m->seq, m).state < JOB_DEAD; break;
	case MESSAGE_RESENT: /* also a dead job whose late ack is in flight */
		job.is_delivered = true;
		job.is_open = !p || !pending_is_ending(p);
		break;
	case MESSAGE_GIVEN_UP: job.is_delivered = true; break;
	case MESSAGE_DELIVERED:
	case MESSAGE_ACKNOWLEDGED:
	case MESSAGE_FINISHED:
		job.is_delivered = stream_is_live(c->set->stream, m->seq) &&
				   (m->seq < c->applied.covered_from_sseq || where_may_match(c, m, &work));
		break;
	case MESSAGE_SKIPPED: /* a mirror or source that connects again starts behind the messages that it has */
		job.is_delivered = consumer_serves_source(&c->config) && stream_is_live(c->set->stream, m->seq);
		break;
	case MESSAGE_FILTERED:
	case MESSAGE_MISSED:
	case MESSAGE_POSSIBLY_MISSED:
	case MESSAGE_DEAD_LETTER:
	case MESSAGE_DELAYED: break;
	case MESSAGE_STATE_COUNT: UNREACHABLE();
	}
	return job;
}

struct job_progress consumers_job_progress(struct consumers *consumers, const struct stream_msg *m)
{
	struct job_progress all = { 0 };
	LIST_EACH (node, &consumers->by_id) {
		struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		if (consumer_only_watches(c)) continue;
		const struct job_progress job = consumer_job_progress(c, m);
		all.is_delivered |= job.is_delivered;
		all.is_open |= job.is_open;
		all.is_processed |= job.is_delivered && !job.is_open;
		if (job.attempts > all.attempts) all.attempts = job.attempts;
	}
	return all;
}

void consumers_withhold(struct consumers *consumers, uint64_t seq)
{
	if (diag_fault(consumers->diag, FAULT_bug_cancel_not_withheld)) return;
	uint64_t *count = sorted_map_get(&consumers->withheld, seq);
	if (!count) {
		count = NEW(uint64_t);
		sorted_map_put(&consumers->withheld, seq, count);
	}
	(*count)++;
}

void consumers_release(struct consumers *consumers, uint64_t seq)
{
	if (diag_fault(consumers->diag, FAULT_bug_cancel_not_withheld)) return;
	uint64_t *count = sorted_map_get(&consumers->withheld, seq);
	ASSERT(count && *count > 0);
	if (--*count) return;
	sorted_map_del(&consumers->withheld, seq);
	mem_free(count);
	LIST_EACH (node, &consumers->by_id) {
		struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		if (!c->leader.awaits_cancel) continue;
		c->leader.awaits_cancel = false;
		consumer_mark_dirty(c);
		if (consumers->leading) consumer_wake(c);
	}
}

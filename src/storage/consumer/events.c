/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps the leader's queues, keys and counters in step with the pending messages (state/events.h). */
#include "delivery/delivery.h"
#include "scheduling/keys.h"
#include "scheduling/scheduling.h"
#include "state/events.h"

void pending_on_added(struct pending *p)
{
	consumer_watch(p->consumer);
	order_add(p);
	consumers_free_one_discarded(p->consumer->set);
}

/* The timers of a stream that is being restored begin with the consumer's last record. */
void pending_on_restored(struct pending *p)
{
	const struct consumers *consumers = p->consumer->set;
	if (consumers->leading && !stream_config(consumers->stream)->is_restoring) pending_reschedule(p);
}

void pending_on_outcome(struct pending *p)
{
	memory_share_on_outcome(p);
	full_disk_on_outcome(p);
}

void pending_on_recounted(struct pending *p) { per_key_recount(p); }

struct heap *pending_key_heap(const struct pending *p) { return &p->key->blocked[p->priority]; }

void pending_on_removed(struct pending *p)
{
	struct consumer *c = p->consumer;
	pending_unschedule(p);
	if (c->order) order_remove(p);
	if (c->leader.awaits_memory) consumer_mark_if_waiting(c);
}

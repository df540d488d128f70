/* SPDX-License-Identifier: Apache-2.0 */
/* A message must not be delivered while the record that cancels it is in flight. A consumer that comes to such a message
 * waits for that record, which takes one commit. */
#include "thebes/consumer_cancel.h"

#include "consumer_internal.h"

void consumers_withhold(struct consumers *consumers, uint64_t seq)
{
	uint64_t *count = sorted_map_get(&consumers->withheld, seq);
	if (!count) {
		count = NEW(uint64_t);
		sorted_map_put(&consumers->withheld, seq, count);
	}
	(*count)++;
}

void consumers_release(struct consumers *consumers, uint64_t seq)
{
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

/* SPDX-License-Identifier: Apache-2.0 */
/* Dead letters that are full may be set to discard nothing. A message that fails for good is then parked: it stays pending
 * and is not delivered, until there is room for its dead letter. An ack still ends it.
 *
 * Records have the phase: DELIVERY_REFUSED, or DELIVERY_FAILED in the last attempt. From that, a new leader parks the
 * message again. */
#include "delivery/delivery.h"
#include "retention/retention.h"
#include "scheduling/scheduling.h"

#include "thebes/stream/dead_letter_overflow.h"
#include "thebes/stream/memory.h"

enum { PARKED_MAX = 1000 }; /* from so many on, a consumer delivers no new messages */

static bool consumer_lacks_room(const struct consumer *c)
{
	const struct consumers *all = c->set;
	if (!all->dead_letters || !dead_letters_are_full(all->stream, all->failing_count)) return false;
	return !c->config.is_local && (stream_config(all->stream)->stages.dead_letters.is_on || c->config.annotation);
}

bool pending_lacks_room(const struct pending *p)
{
	const struct consumer *c = p->consumer;
	return consumer_lacks_room(c) && !consumer_dead_letter(c, p->sseq);
}

void pending_park(struct pending *p)
{
	struct consumer *c = p->consumer;
	ASSERT(!pending_is_ending(p));
	if (order_is_held(p)) return;             /* until it is the first of its key */
	pending_move(p, PENDING_PARKED, p->sseq); /* the oldest gets the first room */
	c->set->awaits_room = true;
	order_pass_parked(p);
}

/* A timeout must be stored too, or a new leader would grant the job a new lease. */
void pending_park_exhausted(struct pending *p)
{
	pending_park(p);
	if (p->phase == DELIVERY_FAILED) return;

	pending_set_phase(p, DELIVERY_FAILED);
	pending_log_due(p, 0);
	p->consumer->log.is_due = true;
	consumer_mark_dirty(p->consumer);
}

bool pending_park_refused(struct pending *p, struct slice reason)
{
	struct consumer *c = p->consumer;
	if (!pending_lacks_room(p)) return false;
	if (reason.n) pending_set_reason(p, reason, pending_reason_bytes_max(p));
	pending_set_phase(p, DELIVERY_REFUSED);
	pending_park(p);
	pending_log_change(p);
	c->log.is_due = true;
	consumer_mark_dirty(c);
	return true;
}

struct pending *consumer_next_parked(struct consumer *c)
{
	if (c->leader.parked.count == 0 || consumer_lacks_room(c)) return NULL;
	return CONTAINER_OF(heap_min(&c->leader.parked), struct pending, link_by_due);
}

uint64_t consumers_parked_count(const struct consumers *consumers)
{
	uint64_t count = 0;
	LIST_EACH (node, &consumers->by_id)
		count += CONTAINER_OF(node, struct consumer, link_by_id)->leader.parked.count;
	return count;
}

/* A pump ends its messages in order, so it cannot park one. Its failures become dead letters beyond the limit, and it
 * stops as long as it has such a one. That follows from the replicated state, so a new leader adds no further ones. */
static bool consumer_has_overflowed(const struct consumer *c)
{
	const struct consumers *all = c->set;
	if (!c->config.annotation || !consumer_lacks_room(c)) return false;
	if (stream_lacks_dead_letter_memory(all->stream))
		return dead_letters_count(all->dead_letters, &(struct dead_letter_filter) { .group = c->name }) > 0;
	return dead_letters_overflow_with(all->dead_letters, c->name, dead_letters_policy(stream_config(all->stream)));
}

bool consumer_is_stopped_by_failures(const struct consumer *c)
{
	return c->leader.parked.count >= PARKED_MAX || consumer_has_overflowed(c);
}

void consumers_check_room(struct consumers *consumers)
{
	if (!consumers->awaits_room || dead_letters_are_full(consumers->stream, consumers->failing_count)) return;
	consumers->awaits_room = false;
	consumers_stream_changed(consumers);
}

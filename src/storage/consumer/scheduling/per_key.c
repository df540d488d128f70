/* SPDX-License-Identifier: Apache-2.0 */
/* A limit for each key: a running message takes one of its key's slots, until it fails or its end is applied. So a message
 * that waits for its retry holds up no other. When it is due, it is PENDING_KEY_BLOCKED until its key has a free slot, and
 * its turn. */
#include "scheduling/keys.h"
#include "scheduling/scheduling.h"

/* With so many more unfinished messages than slots, a key gets no new ones of their priority or a less urgent one. The
 * whole backlog of a failing key would otherwise become pending, and take the memory of all keys. */
enum { KEY_RETRYING_MAX = 1000 };

bool per_key_admits_new(const struct order *o, const struct order_key *key, unsigned lane)
{
	uint64_t count = 0;
	for (unsigned priority = 0; priority <= lane + 1; priority++) count += key->pending_by_priority[priority];
	return key->running_count < o->slots && count < o->slots + KEY_RETRYING_MAX;
}

struct list *per_key_update(struct order *o, struct order_key *key)
{
	const bool has_slot = key->running_count < o->slots;
	o->held_count -= key->held_count;
	key->held_count = has_slot ? 0 : key->blocked_count;
	o->held_count += key->held_count;
	for (unsigned priority = 0; has_slot && key->blocked_count && priority <= PRIORITY_LAST; priority++)
		if (key->blocked[priority].count) return &o->unblocked[priority];
	return NULL;
}

static void per_key_count(struct pending *p, bool has_slot, bool is_blocked)
{
	ASSERT(!(has_slot && is_blocked));
	if (p->has_slot) p->key->running_count--;
	if (p->is_blocked) p->key->blocked_count--;
	p->has_slot = has_slot;
	p->is_blocked = is_blocked;
	if (p->has_slot) p->key->running_count++;
	if (p->is_blocked) p->key->blocked_count++;
	ASSERT(p->key->running_count <= p->key->pending_count);
}

static bool key_awaits_turn(const struct order_key *key) { return key->ready.list || key->unblocked.list; }

void per_key_recount(struct pending *p)
{
	struct consumer *c = p->consumer;
	if (!c->order->slots) return;
	const bool has_slot = p->state == JOB_RUNNING || (pending_is_ending(p) && p->has_slot);
	const bool may_free_key = p->has_slot && !key_awaits_turn(p->key);
	per_key_count(p, has_slot, p->status == PENDING_KEY_BLOCKED);
	key_update(c, p->key);
	/* Unlike an applied ack, a failure does not prove that this replica still leads. */
	if (may_free_key && key_awaits_turn(p->key)) c->leader.was_blocked = true;
}

void per_key_on_priority(struct pending *p)
{
	p->key->pending_by_priority[0]--;
	p->key->pending_by_priority[p->priority]++;
	key_update(p->consumer, p->key);
}

void per_key_unlink(struct pending *p)
{
	if (p->status == PENDING_KEY_BLOCKED) pending_make_due(p, p->link_by_due.key);
	per_key_count(p, false, false);
}

bool per_key_enqueue(struct pending *p)
{
	if (!p->key || !consumer_limits_keys(p->consumer) || p->has_slot) return false;
	if (p->status == PENDING_DUE || p->status == PENDING_BACKING_OFF)
		pending_move(p, PENDING_KEY_BLOCKED, p->link_by_due.key);
	return true;
}

bool per_key_block(struct pending *p)
{
	return p->key && p->key->running_count >= p->consumer->order->slots && per_key_enqueue(p);
}

struct pending *per_key_next_unblocked(const struct consumer *c)
{
	for (unsigned priority = 0; c->order && priority <= c->leader.priority_max; priority++) {
		struct list *first = list_first(&c->order->unblocked[priority]);
		if (!first) continue;
		const struct order_key *key = CONTAINER_OF(first, struct order_key, unblocked.link);
		return CONTAINER_OF(heap_min(&key->blocked[priority]), struct pending, link_by_due);
	}
	return NULL;
}

bool consumer_has_ready_retry(const struct consumer *c)
{
	return consumer_has_due_retry(c) || per_key_next_unblocked(c);
}

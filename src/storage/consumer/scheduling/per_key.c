/* SPDX-License-Identifier: Apache-2.0 */
/* A limit for each key: a running message takes one of its key's slots, until it fails or its end is applied. So a message
 * that waits for its retry holds up no other.
 *
 *   running ── nak, end of the ack wait ──> due ─┬─ the key has a free slot ───────────> running
 *                                                └─ blocked ── a slot becomes free ────> running */
#include "scheduling/scheduling.h"
#include "state/state.h"
#include "delivery/deliver.h"
#include "scheduling/keys.h"

/* With so many more unfinished messages than slots, a key gets no new ones. The whole backlog of a failing key would
 * otherwise become pending, and take the memory of all keys. */
enum { KEY_RETRYING_MAX = 1000 };

bool per_key_admits_new(const struct order *o, const struct order_key *key)
{
	return key->running_count < o->slots && key->blocked_count == 0 &&
	       key->pending_count < o->slots + KEY_RETRYING_MAX;
}

static void per_key_count(struct pending *p, bool has_slot, bool is_blocked)
{
	struct order *o = p->consumer->order;
	ASSERT(!(has_slot && is_blocked));
	if (p->has_slot) p->key->running_count--;
	if (p->is_blocked) o->held_count--;
	if (p->is_blocked) p->key->blocked_count--;
	p->has_slot = has_slot;
	p->is_blocked = is_blocked;
	if (p->has_slot) p->key->running_count++;
	if (p->is_blocked) o->held_count++;
	if (p->is_blocked) p->key->blocked_count++;
	ASSERT(p->key->running_count <= p->key->pending_count);
}

void per_key_recount(struct pending *p)
{
	struct consumer *c = p->consumer;
	if (!c->order->slots) return;
	const bool has_slot = p->state == JOB_RUNNING || (p->acking && p->has_slot), was_ready = p->key->ready != NULL;
	per_key_count(p, has_slot, p->queue == QUEUE_BLOCKED);
	key_update(c, p->key);
	/* Unlike an applied ack, a failure does not prove that this replica still leads. */
	if (p->key->ready && !was_ready) c->leader.was_blocked = true;
}

static void pending_move(struct pending *p, enum pending_queue to)
{
	struct heap *due = pending_due_heap(p), *blocked = &p->key->blocked[p->priority];
	const uint64_t due_ns = p->link_by_due.key;
	ASSERT(heap_is_linked(&p->link_by_due) && p->queue == (to == QUEUE_DUE ? QUEUE_BLOCKED : QUEUE_DUE));
	heap_remove(to == QUEUE_DUE ? blocked : due, &p->link_by_due);
	heap_insert(to == QUEUE_DUE ? due : blocked, &p->link_by_due, due_ns);
	p->queue = to;
}

void per_key_unlink(struct pending *p)
{
	if (p->queue == QUEUE_BLOCKED) pending_move(p, QUEUE_DUE);
	per_key_count(p, false, false);
}

bool per_key_block(struct pending *p)
{
	const uint32_t slots = p->key ? p->consumer->order->slots : 0;
	if (slots == 0 || p->has_slot || p->key->running_count < slots) return false;
	if (p->queue == QUEUE_DUE) pending_move(p, QUEUE_BLOCKED);
	pending_recount(p);
	return true;
}

struct pending *per_key_next_unblocked(const struct consumer *c)
{
	if (!c->order || list_is_empty(&c->order->unblocked)) return NULL;
	const struct order_key *key = CONTAINER_OF(c->order->unblocked.next, struct order_key, link_by_ready);
	for (unsigned i = 0; i <= PRIORITY_LAST; i++)
		if (key->blocked[i].count) return CONTAINER_OF(heap_min(&key->blocked[i]), struct pending, link_by_due);
	UNREACHABLE();
}

bool consumer_has_ready_retry(const struct consumer *c)
{
	return consumer_has_due_retry(c) || per_key_next_unblocked(c);
}

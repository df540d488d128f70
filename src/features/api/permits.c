/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/permits.h"

static bool pool_has_room(const struct permit_pool *pool, uint64_t owner)
{
	unsigned count = 0, own_count = 0;
	LIST_EACH (at, &pool->held) {
		count++;
		own_count += CONTAINER_OF(at, struct permit, link)->owner == owner;
	}
	return count < PERMITS_MAX && own_count < PERMITS_OF_OWNER_MAX;
}

static void permit_on_timer(struct io_timer *t)
{
	struct permit *p = CONTAINER_OF(t, struct permit, timer);
	p->granted(p);
}

bool permit_take(struct permit *p, struct permit_pool *pool, struct io *io, uint64_t owner)
{
	ASSERT(p->granted);
	if (p->state != PERMIT_FREE) return p->state == PERMIT_HELD && !io_timer_is_armed(&p->timer);
	if (!list_is_linked(&pool->held)) {
		list_init(&pool->held);
		list_init(&pool->waiting);
	}

	*p = (struct permit) {
		.granted = p->granted, .pool = pool, .io = io, .owner = owner, .timer.fire = permit_on_timer
	};
	p->state = pool_has_room(pool, owner) ? PERMIT_HELD : PERMIT_WAITING;
	list_push_back(p->state == PERMIT_HELD ? &pool->held : &pool->waiting, &p->link);
	return p->state == PERMIT_HELD;
}

/* The owner's other waiters go behind those of all other owners. */
static void permit_grant(struct permit *p)
{
	struct list own;
	list_remove(&p->link);
	list_push_back(&p->pool->held, &p->link);
	p->state = PERMIT_HELD;
	io_timer_start(p->io, &p->timer, 0);

	list_init(&own);
	LIST_EACH_SAFE (at, &p->pool->waiting) {
		if (CONTAINER_OF(at, struct permit, link)->owner != p->owner) continue;
		list_remove(at);
		list_push_back(&own, at);
	}
	list_splice_back(&p->pool->waiting, &own);
}

void permit_release(struct permit *p)
{
	if (p->state == PERMIT_FREE) return;
	const bool was_held = p->state == PERMIT_HELD;
	io_timer_stop(p->io, &p->timer);
	list_remove(&p->link);
	p->state = PERMIT_FREE;
	if (!was_held) return;

	LIST_EACH (at, &p->pool->waiting) {
		struct permit *next = CONTAINER_OF(at, struct permit, link);
		if (!pool_has_room(p->pool, next->owner)) continue;
		permit_grant(next);
		return;
	}
}

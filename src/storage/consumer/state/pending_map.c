/* SPDX-License-Identifier: Apache-2.0 */
/* A ring and a hash map of pending messages; pending_map.h states why. */
#include "state/pending_map.h"

#include "consumer_state.h"

/* Each batch fills and empties the ring, so it changes its size in few and large steps. */
enum { RING_SLOTS_MIN = 16, RING_SLOTS_MAX = 4096, RING_GROWTH = 16 };

static struct slice pending_key(const void *item) { return map_key_u64(&((const struct pending *)item)->sseq); }

void pending_map_init(struct pending_map *m, uint64_t seed)
{
	*m = (struct pending_map) { 0 };
	map_init(&m->others, seed, pending_key);
}

void pending_map_clear(struct pending_map *m)
{
	const uint64_t seed = m->others.seed;
	mem_free(m->ring);
	map_deinit(&m->others);
	pending_map_init(m, seed);
}

static struct pending **pending_map_slot(const struct pending_map *m, uint64_t sseq)
{
	return &m->ring[sseq & (m->slot_count - 1)];
}

struct pending *pending_map_get(const struct pending_map *m, uint64_t sseq)
{
	if (m->count == 0) return NULL;
	struct pending *p = *pending_map_slot(m, sseq);
	if (p && p->sseq == sseq) return p;
	return m->others.count ? map_get(&m->others, map_key_u64(&sseq)) : NULL;
}

static void pending_map_place(struct pending_map *m, struct pending *p)
{
	struct pending **slot = pending_map_slot(m, p->sseq);
	if (*slot)
		(void)map_put(&m->others, p);
	else
		*slot = p;
}

static void pending_map_resize(struct pending_map *m, size_t slot_count)
{
	struct pending **old = m->ring;
	size_t left = m->count - m->others.count;
	m->ring = mem_zalloc(slot_count * sizeof(struct pending *));
	m->slot_count = slot_count;
	for (struct pending **at = old; left; at++) {
		if (!*at) continue;
		pending_map_place(m, *at);
		left--;
	}
	mem_free(old);
}

void pending_map_add(struct pending_map *m, struct pending *p)
{
	ASSERT(!pending_map_get(m, p->sseq));
	if (m->count >= m->slot_count && m->slot_count < RING_SLOTS_MAX)
		pending_map_resize(m, size_max(m->slot_count * RING_GROWTH, RING_SLOTS_MIN));
	pending_map_place(m, p);
	m->count++;
}

void pending_map_remove(struct pending_map *m, const struct pending *p)
{
	ASSERT(m->count > 0);
	struct pending **slot = pending_map_slot(m, p->sseq);
	if (*slot == p) {
		*slot = NULL;
	} else {
		const struct pending *removed = map_del(&m->others, pending_key(p));
		ASSERT(removed == p);
	}
	m->count--;
	if (m->slot_count > RING_SLOTS_MIN && m->count * RING_GROWTH * RING_GROWTH < m->slot_count)
		pending_map_resize(m, m->slot_count / RING_GROWTH);
}

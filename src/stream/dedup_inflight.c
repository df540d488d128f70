/* SPDX-License-Identifier: Apache-2.0 */
/* The fingerprints of messages in flight: a ring in order of sequence, with hash chains that lead from newer entries to
 * older ones. A chain ends at the first entry that has left the ring, so applying a message unlinks nothing. */
#include "dedup.h"

enum { RING_MIN = 16, HEADS_PER_ENTRY = 4 };

static struct dedup_inflight_entry *inflight_entry(const struct dedup_inflight *t, uint64_t number)
{
	return &t->ring[number & (t->cap - 1)];
}

static uint64_t *inflight_head(const struct dedup_inflight *t, struct fingerprint f)
{
	return &t->heads[fingerprint_hash(f, t->seed) & (HEADS_PER_ENTRY * t->cap - 1)];
}

void dedup_inflight_clear(struct dedup_inflight *t)
{
	mem_free(t->ring);
	mem_free(t->heads);
	*t = (struct dedup_inflight) { .seed = t->seed };
}

static void dedup_inflight_append(struct dedup_inflight *t, struct fingerprint f, uint64_t seq)
{
	uint64_t *head = inflight_head(t, f);
	*inflight_entry(t, ++t->last) = (struct dedup_inflight_entry) { f, seq, *head };
	*head = t->last;
}

static void dedup_inflight_grow(struct dedup_inflight *t)
{
	struct dedup_inflight old = *t;
	*t = (struct dedup_inflight) { .cap = size_max(RING_MIN, 2 * old.cap), .seed = old.seed };
	t->ring = mem_alloc(t->cap * sizeof *t->ring);
	t->heads = mem_zalloc(HEADS_PER_ENTRY * t->cap * sizeof *t->heads);
	for (uint64_t number = old.removed + 1; number <= old.last; number++) {
		const struct dedup_inflight_entry *e = inflight_entry(&old, number);
		dedup_inflight_append(t, e->fingerprint, e->seq);
	}
	dedup_inflight_clear(&old);
}

void dedup_inflight_add(struct dedup_inflight *t, struct fingerprint f, uint64_t seq, uint64_t applied_seq)
{
	while (t->removed < t->last && inflight_entry(t, t->removed + 1)->seq <= applied_seq) t->removed++;
	if (t->last - t->removed == t->cap) dedup_inflight_grow(t);
	dedup_inflight_append(t, f, seq);
}

uint64_t dedup_inflight_find(const struct dedup_inflight *t, struct fingerprint f, uint64_t applied_seq)
{
	if (t->cap == 0) return 0;
	for (uint64_t number = *inflight_head(t, f); number > t->removed;) {
		const struct dedup_inflight_entry *e = inflight_entry(t, number);
		if (fingerprint_eq(e->fingerprint, f)) return e->seq > applied_seq ? e->seq : 0;
		number = e->older;
	}
	return 0;
}

void dedup_inflight_prefetch(const struct dedup_inflight *t, struct fingerprint f)
{
	if (t->cap) dedup_prefetch(inflight_head(t, f));
}

void dedup_inflight_take_back(struct dedup_inflight *t, uint64_t last_seq)
{
	for (; t->last > t->removed && inflight_entry(t, t->last)->seq > last_seq; t->last--) {
		const struct dedup_inflight_entry *e = inflight_entry(t, t->last);
		*inflight_head(t, e->fingerprint) = e->older;
	}
}

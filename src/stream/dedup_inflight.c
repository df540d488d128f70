/* SPDX-License-Identifier: Apache-2.0 */
/* The fingerprints of messages in flight: a hash table with linear probing, at most half full. */
#include "dedup.h"

enum { SLOTS_MIN = 16 };

void dedup_inflight_clear(struct dedup_inflight *t)
{
	mem_free(t->slots);
	*t = (struct dedup_inflight) { .seed = t->seed };
}

/* Takes the first slot that is free or stale. */
static void dedup_inflight_put(struct dedup_inflight *t, struct dedup_inflight_slot slot, uint64_t applied_seq)
{
	size_t i = fingerprint_hash(slot.fingerprint, t->seed) & (t->cap - 1);
	while (t->slots[i].seq > applied_seq) i = (i + 1) & (t->cap - 1);
	t->used += t->slots[i].seq == 0;
	t->slots[i] = slot;
}

void dedup_inflight_keep(struct dedup_inflight *t, uint64_t applied_seq, uint64_t last_seq)
{
	struct dedup_inflight old = *t;
	size_t count = 0;
	for (size_t i = 0; i < old.cap; i++) { /* without a branch, which would be unpredictable */
		old.slots[count] = old.slots[i];
		count += (size_t)(old.slots[i].seq > applied_seq) & (size_t)(old.slots[i].seq <= last_seq);
	}
	t->used = 0;
	t->cap = size_max(SLOTS_MIN, old.cap); /* the next burst needs it again */
	while (t->cap < 4 * count) t->cap *= 2;
	t->slots = mem_zalloc(t->cap * sizeof *t->slots);
	for (size_t i = 0; i < count; i++) dedup_inflight_put(t, old.slots[i], applied_seq);
	mem_free(old.slots);
}

void dedup_inflight_add(struct dedup_inflight *t, struct fingerprint f, uint64_t seq, uint64_t applied_seq)
{
	if (2 * t->used >= t->cap) dedup_inflight_keep(t, applied_seq, seq);
	dedup_inflight_put(t, (struct dedup_inflight_slot) { f, seq }, applied_seq);
}

uint64_t dedup_inflight_find(const struct dedup_inflight *t, struct fingerprint f, uint64_t applied_seq)
{
	if (t->cap == 0) return 0;
	for (size_t i = fingerprint_hash(f, t->seed) & (t->cap - 1); t->slots[i].seq; i = (i + 1) & (t->cap - 1))
		if (fingerprint_eq(t->slots[i].fingerprint, f) && t->slots[i].seq > applied_seq) return t->slots[i].seq;
	return 0;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The fingerprints of messages that are proposed and not applied. Each is indexed at once, under the number that its entry
 * will get. Its bucket is then still in the processor's cache from the search, and applying it needs no bucket. */
#include "dedup.h"

enum { RING_MIN = 16, RING_IDLE_MAX = 8 * 1024 };

static uint32_t inflight_first_number(const struct dedup *d) { return d->first_number + (uint32_t)d->count; }

static void inflight_grow(struct dedup *d)
{
	struct dedup_inflight old = d->inflight;
	d->inflight.cap = old.cap ? 2 * old.cap : RING_MIN;
	d->inflight.ring = mem_alloc(d->inflight.cap * sizeof *old.ring);
	for (uint32_t i = 0, number = inflight_first_number(d); i < old.count; i++, number++)
		*dedup_inflight_at(d, number) = old.ring[number & (old.cap - 1)];
	mem_free(old.ring);
}

void dedup_inflight_add(struct dedup *d, struct fingerprint f, uint64_t seq)
{
	if (d->inflight.count == d->inflight.cap) inflight_grow(d);
	uint32_t number = inflight_first_number(d) + d->inflight.count++;
	struct dedup_inflight_entry *e = dedup_inflight_at(d, number);
	fingerprint_put(e->fingerprint, f);
	e->seq = seq;
	e->older = dedup_index_put(d, f, number);
}

void dedup_inflight_take_back(struct dedup *d, uint64_t last_seq)
{
	for (; d->inflight.count; d->inflight.count--) {
		const struct dedup_inflight_entry *e =
			dedup_inflight_at(d, inflight_first_number(d) + d->inflight.count - 1);
		if (e->seq <= last_seq) break;
		dedup_index_take_back(d, fingerprint_get(e->fingerprint), e->older);
	}
}

bool dedup_inflight_apply(struct dedup *d, struct fingerprint f, uint64_t seq)
{
	if (d->inflight.count == 0) return false;
	const struct dedup_inflight_entry *e = dedup_inflight_at(d, inflight_first_number(d));
	if (e->seq != seq || !fingerprint_eq(fingerprint_get(e->fingerprint), f)) {
		dedup_inflight_take_back(d, 0); /* another leader has replaced these messages */
		return false;
	}
	d->inflight.count--;
	return true;
}

void dedup_inflight_release(struct dedup *d)
{
	if (d->inflight.count || d->inflight.cap <= RING_IDLE_MAX) return;
	mem_free(d->inflight.ring);
	d->inflight = (struct dedup_inflight) { 0 };
}

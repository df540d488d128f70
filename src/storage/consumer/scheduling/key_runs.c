/* SPDX-License-Identifier: Apache-2.0 */
/* The search for keys passes the whole backlog, and would read each message only to defer it. So while a lane is behind,
 * the leader notes the key of each message that it stores, as runs of consecutive sequences with one key.
 *
 * The runs are only a cache: the search reads each message that they lack, and decides in the same way. */
#include "scheduling/key_backlog.h"
#include "scheduling/scheduling.h"

enum { RUNS_BYTES_MAX = 32 << 20, RUNS_BUDGET_PARTS = 16 }; /* of one consumer */
enum { RUNS_CAPACITY_MIN = 16 };

struct key_run {
	uint64_t hash, first_seq, last_seq;
};

static struct key_run *key_run_at(const struct key_runs *runs, uint32_t i)
{
	ASSERT(i < runs->count);
	return &runs->ring[(runs->head + i) % runs->capacity];
}

static void key_runs_resize(struct consumer *c, struct key_runs *runs, uint32_t capacity)
{
	struct key_run *ring = capacity ? mem_alloc(capacity * sizeof *ring) : NULL;
	ASSERT(runs->count <= capacity);
	for (uint32_t i = 0; i < runs->count; i++) ring[i] = *key_run_at(runs, i);

	keys_recharge(c, &c->order->run_bytes, runs->capacity * sizeof *ring, capacity * sizeof *ring);
	mem_free(runs->ring);
	*runs = (struct key_runs) { .ring = ring, .count = runs->count, .capacity = capacity };
}

/* Returns false if the memory does not allow a further run. */
static bool key_runs_reserve(struct consumer *c, struct key_runs *runs)
{
	if (runs->count < runs->capacity) return true;
	const uint32_t added = runs->capacity ? runs->capacity : RUNS_CAPACITY_MIN;
	const size_t most = size_min(RUNS_BYTES_MAX, consumer_budget_bytes(c) / RUNS_BUDGET_PARTS);
	if (c->order->run_bytes + added * sizeof *runs->ring > most || !consumer_has_spare_memory(c)) return false;

	key_runs_resize(c, runs, runs->capacity + added);
	return true;
}

void key_runs_add(struct consumer *c, unsigned lane, uint64_t seq, uint64_t hash)
{
	struct key_runs *runs = &c->order->runs[lane];
	struct key_run *last = runs->count ? key_run_at(runs, runs->count - 1) : NULL;
	ASSERT(!last || seq > last->last_seq);
	if (last && last->hash == hash && last->last_seq + 1 == seq) {
		last->last_seq = seq;
	} else if (key_runs_reserve(c, runs)) {
		runs->count++;
		*key_run_at(runs, runs->count - 1) = (struct key_run) { hash, seq, seq };
	}
}

static void key_runs_drop_below(struct consumer *c, struct key_runs *runs, uint64_t seq)
{
	while (runs->count && key_run_at(runs, 0)->last_seq < seq) {
		runs->head = (runs->head + 1) % runs->capacity;
		runs->count--;
	}
	if (runs->count == 0 && runs->capacity) key_runs_resize(c, runs, 0);
}

bool key_runs_find(struct consumer *c, unsigned lane, uint64_t seq, uint64_t *hash)
{
	struct key_runs *runs = &c->order->runs[lane];
	key_runs_drop_below(c, runs, seq);
	if (runs->count == 0 || key_run_at(runs, 0)->first_seq > seq) return false;

	*hash = key_run_at(runs, 0)->hash;
	return true;
}

void key_runs_trim(struct consumer *c)
{
	for (unsigned i = 0; c->order->run_bytes && i < LANE_COUNT; i++)
		key_runs_drop_below(c, &c->order->runs[i], c->lanes->at[i].passed_sseq + 1);
}

void key_runs_drop(struct consumer *c)
{
	for (unsigned i = 0; c->order->run_bytes && i < LANE_COUNT; i++) {
		c->order->runs[i].count = 0;
		key_runs_resize(c, &c->order->runs[i], 0);
	}
}

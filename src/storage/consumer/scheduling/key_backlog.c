/* SPDX-License-Identifier: Apache-2.0 */
/* A key with a million waiting messages must not stop the search for other keys. So the search defers them: it keeps only
 * their sequences, each as a varint of the distance from the previous one, which mostly is one byte.
 *
 * A sequence counts only while it is also in lanes.deferred. So the removal of a message does not need its key. */
#include "delivery/delivery.h"
#include "scheduling/key_backlog.h"
#include "scheduling/scheduling.h"

enum { DEFERRED_MAX = 20 * 1000 * 1000, BACKLOG_BUDGET_PARTS = 4 };
enum { BACKLOG_GUARANTEED_BYTES = 1 << 20 }; /* even if the account lacks memory */
enum { TRIM_INTERVAL = 16, TRIMMED_MAX = 2 * TRIM_INTERVAL, TRIM_WORK = 1000, CONSUMED_BYTES_MIN = 64 };
/* An ordered group gives up the stored order among keys only for a long backlog, and a key that it meets often. */
enum { ORDERED_UNREAD_MIN = 10000 };

/* ---- a queue of rising sequences ---- */

static void seq_queue_push(struct seq_queue *q, uint64_t seq)
{
	ASSERT(seq > q->last);
	if (q->first)
		uvarint_append(&q->distances, seq - q->last);
	else
		q->first = seq;
	q->last = seq;
}

static void seq_queue_pop(struct seq_queue *q)
{
	struct seq_cursor next = seq_queue_begin(q);
	ASSERT(q->first);
	seq_cursor_advance(&next);
	const struct slice rest = next.rest;
	q->first = next.seq;
	q->at = q->distances.n - rest.n;
	if (q->at < CONSUMED_BYTES_MIN || q->at < rest.n) return;

	struct buf smaller = { 0 };
	buf_append_slice(&smaller, rest);
	buf_deinit(&q->distances);
	q->distances = smaller;
	q->at = 0;
}

/* ---- one key ---- */

void keys_recharge(struct consumer *c, size_t *total, size_t old_bytes, size_t new_bytes)
{
	ASSERT(old_bytes <= *total);
	*total = *total - old_bytes + new_bytes;
	if (!c->set->account || new_bytes == old_bytes) return;
	mem_quota_release_lasting(&c->set->account->memory, old_bytes);
	mem_quota_charge_lasting(&c->set->account->memory, new_bytes);
}

static void backlog_charge(struct consumer *c, struct key_backlog *b, size_t bytes)
{
	keys_recharge(c, &c->order->backlog_bytes, b->charged_bytes, bytes);
	b->charged_bytes = bytes;
}

static void backlog_free(struct consumer *c, struct key_backlog *b)
{
	backlog_charge(c, b, 0);
	for (unsigned i = 0; i < LANE_COUNT; i++) buf_deinit(&b->lanes[i].distances);
	key_prefetch_drop(c, &b->prefetch);
	list_remove(&b->link);
	c->order->backlog_count--;
	b->key->backlog = NULL;
	mem_free(b);
}

void key_defer(struct consumer *c, struct order_key *key, const struct stream_msg *m)
{
	if (!key->backlog) {
		key->backlog = NEW(struct key_backlog);
		key->backlog->key = key;
		key->backlog->prefetch = (struct key_prefetch) { .next_place = m->place, .next_seq = m->seq };
		list_push_back(&c->order->backlogs, &key->backlog->link);
		c->order->backlog_count++;
	}
	lanes_defer(c, m);
	struct seq_queue *q = &key->backlog->lanes[c->reader.lane];
	seq_queue_push(q, m->seq);
	if (++key->backlog->count % TRIM_INTERVAL == 0 || q->first == m->seq) key_update(c, key);
}

/* It drops up to two sequences for each added one, so the backlog of a key whose messages expire does not grow. */
unsigned key_backlog_trim(struct consumer *c, struct order_key *key)
{
	struct key_backlog *b = key->backlog;
	unsigned first_lane = LANE_COUNT;
	size_t bytes = sizeof *b + sizeof *key;
	if (!b) return LANE_COUNT;
	for (unsigned i = LANE_COUNT; i-- > 0;) {
		struct seq_queue *q = &b->lanes[i];
		for (int n = 0; n < TRIMMED_MAX && q->first && !seq_set_has(&c->lanes->deferred, q->first); n++) {
			seq_queue_pop(q);
			b->count--;
		}
		if (q->first) first_lane = i;
		bytes += q->distances.cap + q->distances.cap / 4; /* with its share of lanes.deferred */
	}
	ASSERT((b->count == 0) == (first_lane == LANE_COUNT));
	key_prefetch_trim(c, &b->prefetch);
	if (b->count)
		backlog_charge(c, b, bytes);
	else
		backlog_free(c, b);
	return first_lane;
}

uint64_t key_deferred_count(const struct order_key *key) { return key->backlog ? key->backlog->count : 0; }

/* ---- all keys ---- */

enum { SEEN_GUARANTEED_BYTES = 32 * 1024 };

static void keys_forget_seen(struct consumer *c)
{
	keys_recharge(c, &c->order->backlog_bytes, seen_keys_bytes(&c->order->seen), 0);
	seen_keys_deinit(&c->order->seen);
}

/* A rate, a few workers or many keys never keep a key busy, and its backlog would then hold up the keys behind it. So the
 * search takes only the first message of a key, until it has reached the end of the stream. */
bool keys_note_seen(struct consumer *c, uint64_t hash, uint64_t seq)
{
	struct order *o = c->order;
	const uint64_t count = consumer_num_pending(c), unread = count - u64_min(count, consumer_deferred_count(c));
	if (unread < (o->slots ? 2 : ORDERED_UNREAD_MIN)) {
		keys_forget_seen(c);
		return false;
	}

	const bool must_grow = seen_keys_is_full(&o->seen) && seen_keys_bytes(&o->seen) >= SEEN_GUARANTEED_BYTES;
	if (must_grow && !consumer_has_spare_memory(c)) keys_forget_seen(c);

	const size_t old_bytes = seen_keys_bytes(&o->seen);
	const unsigned seen_count = seen_keys_add(&o->seen, hash, seq);
	keys_recharge(c, &o->backlog_bytes, old_bytes, seen_keys_bytes(&o->seen));
	return seen_count >= (o->slots ? 2 : SEEN_COUNT_MAX);
}

uint64_t keys_next_deferred(struct consumer *c, unsigned lane)
{
	while (keys_are_ready(c, lane)) {
		struct order_key *key = keys_first_ready(c, lane);
		const uint64_t seq = key->backlog->lanes[lane].first;
		ASSERT(seq != 0);
		if (seq_set_has(&c->lanes->deferred, seq)) return seq;
		if (c->leader.work == 0) break;
		key_update(c, key);
		consumer_spend(c, TRIM_WORK);
	}
	return 0;
}

bool keys_backlogs_are_full(const struct consumer *c)
{
	const size_t bytes = c->order ? c->order->backlog_bytes - seen_keys_bytes(&c->order->seen) : 0;
	if (bytes < BACKLOG_GUARANTEED_BYTES || consumer_deferred_count(c) == 0) return false;
	return consumer_deferred_count(c) >= DEFERRED_MAX || bytes >= consumer_budget_bytes(c) / BACKLOG_BUDGET_PARTS ||
	       consumer_is_under_pressure(c);
}

void keys_drop_caches_under_pressure(struct consumer *c)
{
	if (c->order->prefetched_bytes + c->order->run_bytes == 0 || !consumer_is_under_pressure(c)) return;
	key_runs_drop(c);
	LIST_EACH (node, &c->order->backlogs)
		key_prefetch_drop(c, &CONTAINER_OF(node, struct key_backlog, link)->prefetch);
}

void keys_drop_backlogs(struct consumer *c)
{
	LIST_EACH_SAFE (node, &c->order->backlogs) {
		struct order_key *key = CONTAINER_OF(node, struct key_backlog, link)->key;
		backlog_free(c, key->backlog);
		key_update(c, key);
	}
	keys_forget_seen(c);
	key_runs_drop(c);
	ASSERT(c->order->backlog_bytes == 0 && c->order->prefetched_bytes == 0 && c->order->run_bytes == 0);
}

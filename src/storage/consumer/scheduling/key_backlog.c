/* SPDX-License-Identifier: Apache-2.0 */
/* A key with a million waiting messages must not stop the search for other keys. So the search defers them: it keeps only
 * their sequences, each as a varint of the distance from the previous one, which mostly is one byte.
 *
 * A sequence counts only while it is also in lanes.deferred. So the removal of a message does not need its key. */
#include "delivery/deliver.h"
#include "scheduling/keys.h"

#include "thebes/base/varint.h"

enum { DEFERRED_MAX = 20 * 1000 * 1000 };
enum { DEFERRED_GUARANTEED = 50000 }; /* even if the account lacks memory */
enum { TRIMMED_MAX = 2, TRIM_WORK = 200, CONSUMED_BYTES_MIN = 64 };

struct seq_queue {
	uint64_t first, last; /* first 0: it is empty */
	struct buf distances; /* of those after the first, from `at` on */
	size_t at;
};

struct key_backlog {
	struct list link; /* in order.backlogs */
	struct order_key *key;
	uint64_t count;
	size_t charged_bytes;
	struct seq_queue lanes[LANE_COUNT];
};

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
	struct slice rest = slice_from(buf_slice(&q->distances), q->at);
	uint64_t distance;
	ASSERT(q->first);
	q->first = uvarint_take(&rest, &distance) == OK ? q->first + distance : 0;
	q->at = q->distances.n - rest.n;
	if (q->at < CONSUMED_BYTES_MIN || q->at < rest.n) return;

	struct buf smaller = { 0 };
	buf_append_slice(&smaller, rest);
	buf_deinit(&q->distances);
	q->distances = smaller;
	q->at = 0;
}

/* ---- one key ---- */

static void backlog_charge(struct consumer *c, struct key_backlog *b, size_t bytes)
{
	if (c->set->account && bytes != b->charged_bytes) {
		mem_quota_release_lasting(&c->set->account->memory, b->charged_bytes);
		mem_quota_charge_lasting(&c->set->account->memory, bytes);
	}
	b->charged_bytes = bytes;
}

static void backlog_free(struct consumer *c, struct key_backlog *b)
{
	backlog_charge(c, b, 0);
	for (unsigned i = 0; i < LANE_COUNT; i++) buf_deinit(&b->lanes[i].distances);
	list_remove(&b->link);
	b->key->backlog = NULL;
	mem_free(b);
}

void key_defer(struct consumer *c, struct order_key *key, const struct stream_msg *m)
{
	if (!key->backlog) {
		key->backlog = NEW(struct key_backlog);
		key->backlog->key = key;
		list_push_back(&c->order->backlogs, &key->backlog->link);
	}
	lanes_defer(c, m);
	seq_queue_push(&key->backlog->lanes[c->reader.lane], m->seq);
	key->backlog->count++;
	key_update(c, key);
}

/* Each added sequence drops up to two, so the backlog of a key whose messages expire does not grow. */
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
	if (b->count)
		backlog_charge(c, b, bytes);
	else
		backlog_free(c, b);
	return first_lane;
}

uint64_t key_deferred_count(const struct order_key *key) { return key->backlog ? key->backlog->count : 0; }

/* ---- all keys ---- */

uint64_t keys_next_deferred(struct consumer *c, unsigned lane)
{
	while (keys_are_ready(c, lane)) {
		struct order_key *key = CONTAINER_OF(c->order->ready[lane].next, struct order_key, link_by_ready);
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
	const uint64_t count = consumer_deferred_count(c);
	if (count < DEFERRED_GUARANTEED) return false;
	return count >= DEFERRED_MAX || (c->set->account && mem_quota_is_full_of_lasting(&c->set->account->memory));
}

void keys_drop_backlogs(struct consumer *c)
{
	LIST_EACH_SAFE (node, &c->order->backlogs) {
		struct order_key *key = CONTAINER_OF(node, struct key_backlog, link)->key;
		backlog_free(c, key->backlog);
		key_update(c, key);
	}
}

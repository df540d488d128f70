/* SPDX-License-Identifier: Apache-2.0 */
/* The store is a log of changes, so it grows although sessions end and messages are acknowledged. A compaction
 * writes the live state once more, in steps, and then purges the stream below the first of these records. It begins
 * when less than half of the stream is needed, so each byte is copied about once. */
#include "leader.h"

enum { GARBAGE_BYTES_MIN = 8 * 1024 * 1024, URGENT_GARBAGE_BYTES_MIN = 16 * 1024, STEP_PARTS = 32 };
enum { RESERVE_COPY_BYTES_MAX = 8 * 1024 * 1024 };

struct mqtt_purge {
	struct stream_req req;
	struct mqtt_leader *leader; /* borrowed; NULL: it is gone */
};

/* No record is larger than its state in memory, and most are much smaller. The size after the last compaction keeps an
 * estimate that is too low from starting the next one at once. */
static uint64_t compaction_needed_bytes(const struct mqtt_leader *l)
{
	const uint64_t stored = l->totals.stored_bytes, memory = l->totals.memory_bytes;
	return u64_max(stored + memory / 8, u64_min(stored + memory, l->compaction.left_bytes));
}

/* On a full disk, a large copy would use up the space in which subscribers can still acknowledge. */
static bool compaction_has_space(const struct mqtt_leader *l)
{
	const struct station *s = mqtt_leader_station(l);
	return s && (compaction_needed_bytes(l) <= RESERVE_COPY_BYTES_MAX || !stream_needs_reserve(station_stream(s)));
}

void mqtt_compaction_consider(struct mqtt_leader *l)
{
	struct mqtt_compaction *c = &l->compaction;
	const struct station *s = mqtt_leader_station(l);
	const uint64_t needed = compaction_needed_bytes(l);
	struct stream_state state;
	if (!s || c->start_seq || c->purge || !compaction_has_space(l)) return;
	stream_state(station_stream(s), &state);
	const uint64_t allowed = c->is_urgent ? needed / 4 + URGENT_GARBAGE_BYTES_MIN : needed + GARBAGE_BYTES_MIN;
	c->is_urgent = false;
	if (state.bytes <= needed + allowed) return;
	mqtt_store_flush(l);
	c->start_seq = l->store.next_seq;
	mqtt_identity_record(l, 0);
	c->is_copied = false;
	list_splice_back(&c->sessions, &l->sessions);
}

static void compaction_copy_session(struct mqtt_leader *l, const struct mqtt_session *s)
{
	mqtt_session_record(l, s, ITEM_COPY);
	LIST_EACH (at, &s->subscriptions)
		mqtt_subscription_record(l, CONTAINER_OF(at, struct mqtt_subscription, link_by_session));
	LIST_EACH (at, &s->queue.sent) mqtt_queue_record(l, s, CONTAINER_OF(at, struct mqtt_entry, link));
	LIST_EACH (at, &s->queue.waiting) mqtt_queue_record(l, s, CONTAINER_OF(at, struct mqtt_entry, link));
	mqtt_received_record_all(l, s);
}

/* Returns false if the message has to be read first. */
static bool compaction_copy_message(struct mqtt_leader *l, struct mqtt_message *m)
{
	struct mqtt_item record;
	if (!mqtt_message_view(l, m, &record)) return false;
	mqtt_message_store(l, m, &record);
	if (m->level)
		(void)mqtt_store_put(
			l, &(struct mqtt_item) { RECORD_MQTT_RETAIN, .message = m->id, .subject = record.subject });
	if (m->outbox_entry) mqtt_outbox_entry_record(l, m);
	return true;
}

/* Returns false if no further record can be copied now. */
static bool compaction_copy_next(struct mqtt_leader *l)
{
	struct mqtt_compaction *c = &l->compaction;
	struct list *at = list_pop_front(&c->sessions);
	if (at) {
		list_push_back(&l->sessions, at);
		compaction_copy_session(l, CONTAINER_OF(at, struct mqtt_session, link));
		return true;
	}
	at = list_first(&l->stored);
	c->is_copied = !at || CONTAINER_OF(at, struct mqtt_message, link_by_seq)->seq >= c->start_seq;
	return !c->is_copied && compaction_copy_message(l, CONTAINER_OF(at, struct mqtt_message, link_by_seq));
}

static void compaction_purged(struct stream_req *r)
{
	struct mqtt_purge *p = CONTAINER_OF(r, struct mqtt_purge, req);
	struct mqtt_leader *l = p->leader;
	const struct station *s = l && r->result == OK ? mqtt_leader_station(l) : NULL;
	struct stream_state state;
	if (l) l->compaction.purge = NULL;
	mem_free(p);
	if (!s) return;
	stream_state(station_stream(s), &state);
	l->compaction.left_bytes = state.bytes;
	diag_count(l->stores->diag, COUNTER_mqtt_compactions);
}

static void compaction_purge(struct mqtt_leader *l)
{
	struct mqtt_compaction *c = &l->compaction;
	struct station *s = mqtt_leader_station(l);
	ASSERT(c->is_copied && list_is_empty(&c->sessions) && c->batch <= l->store.committed);
	if (!s) return;
	c->purge = NEW(struct mqtt_purge);
	*c->purge = (struct mqtt_purge) { .req.done = compaction_purged, .leader = l };
	stream_purge(station_stream(s), SLICE_NULL, c->start_seq, 0, &c->purge->req);
	station_mark_dirty(s);
	c->start_seq = 0;
}

/* The batch of the last step also follows the records that have made the rest needless. */
void mqtt_compaction_step(struct mqtt_leader *l)
{
	struct mqtt_compaction *c = &l->compaction;
	const uint64_t end_seq = l->store.next_seq + STEP_PARTS;
	bool has_copied = false;
	if (c->start_seq == 0 || c->batch > l->store.committed) return;
	if (c->is_copied) {
		compaction_purge(l);
		return;
	}
	if (!compaction_has_space(l)) return;
	while (l->store.next_seq < end_seq && compaction_copy_next(l)) has_copied = true;
	if (has_copied || c->is_copied) c->batch = mqtt_store_batch(l)->number;
}

void mqtt_compaction_stop(struct mqtt_leader *l)
{
	if (l->compaction.purge) l->compaction.purge->leader = NULL;
	list_splice_back(&l->sessions, &l->compaction.sessions);
}

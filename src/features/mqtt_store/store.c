/* SPDX-License-Identifier: Apache-2.0 */
/* The changes of one event must take effect together, but may exceed one message of the stream. So they are a batch
 * of one or more parts, which counts only with its last. A part is one message: its version, MQTT_PART_FIRST and
 * MQTT_PART_LAST, the last id that was assigned, records.
 *
 * The leader is the only writer, so it knows the sequence of a part before it proposes it. Payloads do not stay in
 * memory, and are read back from their parts. */
#include "leader.h"

enum { PART_BYTES = 32 * 1024, CACHE_BYTES_MAX = 4 * 1024 * 1024, PART_COST_BYTES = 256, ANSWER_HEAD_BYTES = 20 };
enum { MESSAGE_COST_BYTES = sizeof(struct mqtt_message) + 16 };

struct mqtt_part {
	struct list link;           /* in `unproposed`, `proposed` or `cached` */
	struct mqtt_leader *leader; /* borrowed; NULL: it is gone, and the part frees itself */
	uint64_t seq;
	struct buf bytes;
	struct stream_req req;
};

/* ---- parts ---- */

static struct slice part_key(const void *item) { return map_key_u64(&((const struct mqtt_part *)item)->seq); }

static struct mqtt_part *part_new(struct mqtt_leader *l, uint64_t seq)
{
	struct mqtt_part *p = NEW(struct mqtt_part);
	*p = (struct mqtt_part) { .leader = l, .seq = seq };
	map_put(&l->store.parts, p);
	return p;
}

static void part_free(struct mqtt_part *p)
{
	buf_deinit(&p->bytes);
	mem_free(p);
}

static void part_cache(struct mqtt_store *t, struct mqtt_part *p)
{
	while (t->cached_bytes > CACHE_BYTES_MAX) {
		struct mqtt_part *old = CONTAINER_OF(list_pop_front(&t->cached), struct mqtt_part, link);
		t->cached_bytes -= PART_COST_BYTES + old->bytes.cap;
		(void)map_del(&t->parts, part_key(old));
		part_free(old);
	}
	list_push_back(&t->cached, &p->link);
	t->cached_bytes += PART_COST_BYTES + p->bytes.cap;
}

static void part_begin(struct mqtt_leader *l, uint8_t flags)
{
	struct mqtt_store *t = &l->store;
	t->open = part_new(l, t->next_seq++);
	buf_append(&t->open->bytes, (uint8_t[MQTT_PART_HEAD_BYTES]) { MQTT_PART_VERSION, flags }, MQTT_PART_HEAD_BYTES);
	list_push_back(&t->unproposed, &t->open->link);
}

/* ---- batches ---- */

struct mqtt_batch *mqtt_store_batch(struct mqtt_leader *l)
{
	struct mqtt_store *t = &l->store;
	if (!t->open) {
		struct mqtt_batch *b = NEW(struct mqtt_batch);
		b->number = ++t->last_batch;
		list_init(&b->messages);
		list_push_back(&t->batches, &b->link);
		part_begin(l, MQTT_PART_FIRST);
		mqtt_leader_wake(l);
	}
	return CONTAINER_OF(t->batches.prev, struct mqtt_batch, link);
}

/* Returns the offset of the record in the open part. */
static size_t store_append(struct mqtt_leader *l, const struct mqtt_item *record)
{
	struct mqtt_store *t = &l->store;
	(void)mqtt_store_batch(l);
	if (t->open->bytes.n + record->payload.n + record->properties.n > PART_BYTES &&
		t->open->bytes.n > MQTT_PART_HEAD_BYTES)
		part_begin(l, 0);
	const size_t offset = t->open->bytes.n;
	mqtt_item_put(&t->open->bytes, record);
	t->unproposed_bytes += t->open->bytes.n - offset;
	return offset;
}

uint64_t mqtt_store_put(struct mqtt_leader *l, const struct mqtt_item *record)
{
	if (l->phase != LEADER_SERVING) return 0;
	(void)store_append(l, record);
	return l->store.last_batch;
}

/* A batch without records is written too: its commit shows that this node still leads. */
void mqtt_store_answer(struct mqtt_leader *l, struct mqtt_requester to, struct mqtt_item answer)
{
	if (to.request == 0) return;
	struct buf *answers = &mqtt_store_batch(l)->answers;
	const size_t start = answers->n;
	answer.kind = FRAME_MQTT_ANSWER;
	answer.connection = to.connection;
	answer.request = to.request;
	buf_append_le64(answers, to.node);
	buf_append_le64(answers, to.link);
	buf_append_le32(answers, 0);
	mqtt_item_put(answers, &answer);
	le32_put(answers->p + start + 16, (uint32_t)(answers->n - start - ANSWER_HEAD_BYTES));
}

static void batch_add_message(struct mqtt_batch *b, struct mqtt_message *m)
{
	ASSERT(m->pinned && !list_is_linked(&m->link));
	m->refs++;
	list_push_back(&b->messages, &m->link);
}

void mqtt_store_route_after_commit(struct mqtt_leader *l, struct mqtt_message *m)
{
	struct mqtt_batch *b = mqtt_store_batch(l);
	l->store.last_by_topic[m->topic % MQTT_TOPIC_BUCKETS].number = b->number;
	l->store.last_by_topic[m->topic % MQTT_TOPIC_BUCKETS].batch = b;
	batch_add_message(b, m);
}

bool mqtt_store_route_in_order(struct mqtt_leader *l, struct mqtt_message *m)
{
	if (l->store.last_by_topic[m->topic % MQTT_TOPIC_BUCKETS].number <= l->store.committed) return false;
	struct mqtt_batch *b = l->store.last_by_topic[m->topic % MQTT_TOPIC_BUCKETS].batch;
	if (b->deferred_bytes > MQTT_UNPROPOSED_BYTES_MAX || !mqtt_leader_has_memory(l)) return false;
	b->deferred_bytes += MESSAGE_COST_BYTES + m->bytes;
	batch_add_message(b, m);
	return true;
}

static void batch_free_with(struct mqtt_leader *l, struct mqtt_batch *b, bool is_committed)
{
	for (struct list *at; (at = list_pop_front(&b->messages)) != NULL;) {
		struct mqtt_message *m = CONTAINER_OF(at, struct mqtt_message, link);
		if (is_committed) mqtt_publish_route(l, m);
		mqtt_message_unpin(l, m);
		mqtt_message_unref(l, m);
	}
	buf_deinit(&b->answers);
	mem_free(b);
}

/* The edge has repeated the requests of an earlier link. */
static void store_commit(struct mqtt_leader *l)
{
	struct mqtt_batch *b = CONTAINER_OF(list_pop_front(&l->store.batches), struct mqtt_batch, link);
	ASSERT(b->number == l->store.committed + 1);
	l->store.committed = b->number;
	for (struct slice left = buf_slice(&b->answers); left.n;) {
		struct mqtt_link *link = &mqtt_node_get(l, le64_get(left.p))->connection;
		const struct slice frame = slice_of(left.p + ANSWER_HEAD_BYTES, le32_get(left.p + 16));
		if (link->id == le64_get(left.p + 8)) mqtt_link_put_encoded(link, frame);
		left = slice_from(left, ANSWER_HEAD_BYTES + frame.n);
	}
	list_splice_back(&l->ready, &l->uncommitted);
	batch_free_with(l, b, true);
}

static void part_done(struct stream_req *r)
{
	struct mqtt_part *p = CONTAINER_OF(r, struct mqtt_part, req);
	struct mqtt_leader *l = p->leader;
	if (!l) {
		part_free(p);
		return;
	}
	const bool is_last = p->bytes.p[1] & MQTT_PART_LAST;
	if (r->result != OK || l->store.proposed.next != &p->link)
		mqtt_leader_break(l, "writing", r->result != OK ? r->result : ERR_UNKNOWN_OUTCOME);
	list_remove(&p->link);
	part_cache(&l->store, p);
	if (is_last && l->phase == LEADER_SERVING) store_commit(l);
	mqtt_leader_wake(l);
}

/* On a full disk new messages and sessions are refused, so the parts have mostly acknowledgements and removals. */
static enum err part_append(struct stream *stream, struct mqtt_part *p, const struct stream_publish *m, uint64_t *seq)
{
	if (!stream_needs_reserve(stream)) return stream_propose_msg(stream, m, &p->req, seq);

	enum err e = stream_entry_begin_in_reserve(stream, m->subject.n + m->payload.n);
	if (e != OK) return e;
	e = stream_propose_msg(stream, m, &p->req, seq);
	stream_entry_end(stream);
	return e;
}

/* Returns false if the part has to wait. No part may follow one that the log has refused. */
static bool part_propose(struct mqtt_leader *l, struct stream *stream, struct mqtt_part *p)
{
	const struct stream_publish m = { .subject = SLICE(MQTT_STORE_SUBJECT), .payload = buf_slice(&p->bytes) };
	uint64_t seq = 0;
	if (stream_is_behind(stream) && !list_is_empty(&l->store.proposed)) return false;
	if (!stream_reserve_for_publish(stream, &m) || stream_inflight_last_seq(stream) + 1 != p->seq)
		mqtt_leader_break(l, "writing", ERR_UNKNOWN_OUTCOME);
	if (l->phase != LEADER_SERVING) return false;
	p->req = (struct stream_req) { .done = part_done };
	const enum err e = part_append(stream, p, &m, &seq);
	if (e != OK && e != ERR_FULL) mqtt_leader_break(l, "writing", e);
	if (e != OK) return false;
	ASSERT(seq == p->seq);
	l->store.unproposed_bytes -= p->bytes.n - MQTT_PART_HEAD_BYTES;
	list_remove(&p->link);
	list_push_back(&l->store.proposed, &p->link);
	return true;
}

void mqtt_store_flush(struct mqtt_leader *l)
{
	struct mqtt_store *t = &l->store;
	if (t->open) {
		t->open->bytes.p[1] |= MQTT_PART_LAST;
		le64_put(t->open->bytes.p + 2, t->last_id);
		t->open = NULL;
	}
	if (list_is_empty(&t->unproposed)) return;
	struct station *s = mqtt_leader_station(l);
	if (!s) {
		mqtt_leader_break(l, "writing", ERR_NOT_LEADER);
		return;
	}
	while (!list_is_empty(&t->unproposed) &&
		part_propose(l, station_stream(s), CONTAINER_OF(t->unproposed.next, struct mqtt_part, link))) {}
	station_mark_dirty(s);
}

/* ---- messages ---- */

static void message_pin_bytes(struct mqtt_leader *l, struct mqtt_message *m, struct slice record)
{
	m->pinned = mem_dup(record.p, record.n);
	m->bytes = (uint32_t)record.n;
	l->totals.memory_bytes += m->bytes;
}

static void message_drop_pin(struct mqtt_leader *l, struct mqtt_message *m)
{
	if (m->pinned) l->totals.memory_bytes -= m->bytes;
	mem_free(m->pinned);
	m->pinned = NULL;
}

struct mqtt_message *mqtt_message_new(struct mqtt_leader *l, uint64_t id, const struct mqtt_item *record)
{
	struct mqtt_message *m = NEW(struct mqtt_message);
	*m = (struct mqtt_message) { .id = id, .refs = 1 };
	l->totals.memory_bytes += MESSAGE_COST_BYTES;
	if (!record) return m;
	m->qos = (uint8_t)record->qos;
	m->is_retained = record->flags & ITEM_RETAINED;
	m->expires_ms = record->time_ms;
	m->topic = mqtt_topic_hash(l, record->subject);
	buf_clear(&l->scratch);
	mqtt_item_put(&l->scratch, record);
	message_pin_bytes(l, m, buf_slice(&l->scratch));
	return m;
}

void mqtt_message_unref(struct mqtt_leader *l, struct mqtt_message *m)
{
	ASSERT(!m || m->refs);
	if (!m || --m->refs) return;
	ASSERT(!m->level && !m->outbox_entry && !list_is_linked(&m->link));
	message_drop_pin(l, m);
	if (m->seq) l->totals.stored_bytes -= m->bytes;
	list_remove_if_linked(&m->link_by_seq);
	l->totals.memory_bytes -= MESSAGE_COST_BYTES;
	mem_free(m);
}

void mqtt_message_place(struct mqtt_leader *l, struct mqtt_message *m, uint64_t seq, size_t offset, size_t bytes)
{
	ASSERT(seq && (!m->pinned || bytes == m->bytes));
	l->totals.stored_bytes += bytes - (m->seq ? m->bytes : 0);
	m->seq = seq;
	m->offset = (uint32_t)offset;
	m->bytes = (uint32_t)bytes;
	list_remove_if_linked(&m->link_by_seq);
	list_push_back(&l->stored, &m->link_by_seq);
}

void mqtt_message_store(struct mqtt_leader *l, struct mqtt_message *m, const struct mqtt_item *record)
{
	struct mqtt_item pinned;
	const bool has_record = record || (m->pinned && mqtt_message_view(l, m, &pinned));
	ASSERT(has_record);
	const size_t offset = store_append(l, record ? record : &pinned);
	mqtt_message_place(l, m, l->store.open->seq, offset, l->store.open->bytes.n - offset);
}

void mqtt_message_unpin(struct mqtt_leader *l, struct mqtt_message *m)
{
	if (m->seq) message_drop_pin(l, m);
}

/* ---- reading ---- */

static struct mqtt_part *store_keep_read(struct mqtt_leader *l, enum err result)
{
	struct stream_read *r = &l->store.read;
	struct mqtt_part *p = NULL;
	if (result == OK && r->msgs[0].seq == r->from) {
		p = part_new(l, r->from);
		buf_append_slice(&p->bytes, r->msgs[0].payload);
		part_cache(&l->store, p);
	} else {
		mqtt_leader_break(l, "reading", result == OK ? ERR_NOT_FOUND : result);
	}
	stream_read_release(r);
	return p;
}

/* A compaction may have moved the message that was needed, and removed its part. */
static void store_read_done(struct stream_read *r)
{
	struct mqtt_leader *l = CONTAINER_OF(r, struct mqtt_leader, store.read);
	struct list *oldest = list_first(&l->stored);
	l->store.is_reading = false;
	if (oldest && CONTAINER_OF(oldest, struct mqtt_message, link_by_seq)->seq <= r->from)
		(void)store_keep_read(l, r->result);
	else
		stream_read_release(r);
	mqtt_leader_wake(l);
}

static struct mqtt_part *store_find_part(struct mqtt_leader *l, uint64_t seq)
{
	struct mqtt_store *t = &l->store;
	struct mqtt_part *p = map_get(&t->parts, map_key_u64(&seq));
	if (p || t->is_reading) return p;
	const struct station *s = mqtt_leader_station(l);
	if (!s) {
		mqtt_leader_break(l, "reading", ERR_NOT_LEADER);
		return NULL;
	}
	t->read = (struct stream_read) { .done = store_read_done, .from = seq, .max_msgs = 1 };
	const enum err e = stream_read_now(station_stream(s), &t->read);
	if (e != ERR_AGAIN) return store_keep_read(l, e);
	t->read = (struct stream_read) { .done = store_read_done, .from = seq, .max_msgs = 1 };
	t->is_reading = true;
	stream_read_start(station_stream(s), &t->read);
	return NULL;
}

bool mqtt_message_view(struct mqtt_leader *l, const struct mqtt_message *m, struct mqtt_item *out)
{
	const struct mqtt_part *p = m->pinned ? NULL : store_find_part(l, m->seq);
	if (!m->pinned && !p) return false;
	struct slice record = p ? slice_from(buf_slice(&p->bytes), m->offset) : slice_of(m->pinned, m->bytes);
	if (mqtt_item_take(&record, out) && out->kind == RECORD_MQTT_MESSAGE && out->message == m->id) return true;
	mqtt_leader_break(l, "reading", ERR_CORRUPT);
	return false;
}

bool mqtt_message_pin(struct mqtt_leader *l, struct mqtt_message *m)
{
	struct mqtt_item record;
	if (m->pinned) return true;
	if (!mqtt_message_view(l, m, &record)) return false;
	buf_clear(&l->scratch);
	mqtt_item_put(&l->scratch, &record);
	l->totals.stored_bytes += l->scratch.n - m->bytes;
	message_pin_bytes(l, m, buf_slice(&l->scratch));
	return true;
}

/* ---- life ---- */

void mqtt_store_init(struct mqtt_leader *l, const struct station *station)
{
	struct mqtt_store *t = &l->store;
	*t = (struct mqtt_store) { .group = station_group(station),
		.term = stream_leader_term(station_stream(station)) };
	list_init(&t->batches);
	list_init(&t->unproposed);
	list_init(&t->proposed);
	list_init(&t->cached);
	map_init(&t->parts, l->stores->seed, part_key);
}

void mqtt_store_deinit(struct mqtt_leader *l)
{
	struct mqtt_store *t = &l->store;
	struct list *at;
	if (t->is_reading) stream_read_cancel(&t->read);
	while ((at = list_pop_front(&t->batches)) != NULL)
		batch_free_with(l, CONTAINER_OF(at, struct mqtt_batch, link), false);
	while ((at = list_pop_front(&t->proposed)) != NULL) CONTAINER_OF(at, struct mqtt_part, link)->leader = NULL;
	list_splice_back(&t->cached, &t->unproposed);
	while ((at = list_pop_front(&t->cached)) != NULL) part_free(CONTAINER_OF(at, struct mqtt_part, link));
	map_deinit(&t->parts);
}

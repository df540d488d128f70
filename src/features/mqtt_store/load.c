/* SPDX-License-Identifier: Apache-2.0 */
/* Builds the state of a new leader from the whole stream. The stream may begin anywhere before the start of the last
 * compaction, so a record about an unknown session or message is no error: it has ended, or is copied later. */
#include "leader.h"

enum { READ_PARTS = 256, READ_BYTES = 512 * 1024, SWEPT_MESSAGES_MIN = 16 };

struct mqtt_loader {
	struct map messages; /* id -> struct mqtt_message, shared (ref): a later record may still name it */
	size_t kept_count;   /* of the messages, after the last sweep */
	struct buf parts;  /* of the batch whose last part has not come yet: each has its sequence and size in front */
	uint64_t next_seq; /* of that batch; 0: none has begun */
	struct io_timer timer;
	struct mqtt_leader *leader; /* borrowed */
};

static struct slice loader_message_key(const void *item)
{
	return map_key_u64(&((const struct mqtt_message *)item)->id);
}

static struct mqtt_message *loader_find_message(const struct mqtt_leader *l, uint64_t id)
{
	return map_get(&l->loader->messages, map_key_u64(&id));
}

static struct mqtt_message *loader_get_message(struct mqtt_leader *l, uint64_t id)
{
	struct mqtt_message *m = loader_find_message(l, id);
	if (!m) map_put(&l->loader->messages, m = mqtt_message_new(l, id, NULL));
	return m;
}

/* Frees the messages that were delivered or replaced: a stream with large payloads may have millions of them. Only a
 * message that something holds at the end of a batch can be named by a later one. */
static void loader_sweep_messages(struct mqtt_leader *l)
{
	struct mqtt_loader *d = l->loader;
	struct map former = d->messages;
	struct mqtt_message *m;
	if (former.count < 2 * d->kept_count + SWEPT_MESSAGES_MIN) return;

	map_init(&d->messages, former.seed, loader_message_key);
	for (size_t at = 0; (m = map_next(&former, &at)) != NULL;) {
		if (m->refs > 1 || m->awaits_session)
			map_put(&d->messages, m);
		else
			mqtt_message_unref(l, m);
	}
	map_deinit(&former);
	d->kept_count = d->messages.count;
}

/* ---- records; these functions return false for an invalid one ---- */

static bool loader_apply_session(struct mqtt_leader *l, const struct mqtt_item *r)
{
	struct mqtt_session *s = mqtt_session_find(l, r->session), *other = map_get(&l->by_name, r->name);
	if (r->session == 0 || r->name.n == 0) return false;
	if (other && other != s) mqtt_session_free(l, other);
	if (s && r->flags & ITEM_COPY) {
		mqtt_session_free(l, s);
		s = NULL;
	}
	if (!s) s = mqtt_session_new(l, r->session, r->name);
	other = map_get(&l->by_connection, map_key_u64(&r->connection));
	if (other) mqtt_session_bind(l, other, 0, 0);
	mqtt_session_bind(l, s, r->node, r->connection);
	mqtt_session_set_will(l, s, r->payload, r->user, r->delay_s);
	mqtt_session_set_role(l, s, r->subject);
	s->expiry_s = (uint32_t)r->expiry_s;
	s->offline_ms = r->time_ms;
	s->was_present = r->flags & ITEM_PRESENT;
	s->queue.last_position = u64_max(s->queue.last_position, r->position);
	s->queue.sent_position = r->sent;
	s->queue.begun_position = r->sent - u64_min(r->request, r->sent);
	s->window = (uint16_t)(r->window ? u64_min(r->window, MQTT_WINDOW_MAX) : MQTT_WINDOW_MAX);
	s->suspect_ids.after = r->message;
	s->suspect_ids.count = (uint16_t)r->id;
	return true;
}

static bool loader_apply_to_session(struct mqtt_leader *l, struct mqtt_session *s, const struct mqtt_item *r)
{
	const bool names_entry = r->kind == RECORD_MQTT_RELEASE || r->kind == RECORD_MQTT_DEQUEUE;
	struct mqtt_entry *e = names_entry ? mqtt_queue_find(s, r->position) : NULL;
	struct mqtt_subscription *u = r->kind == RECORD_MQTT_UNSUBSCRIBE ? mqtt_subscription_find(l, s, r->name) : NULL;
	if (r->kind == RECORD_MQTT_SUBSCRIBE)
		return !mqtt_session_is_group(s) &&
		       mqtt_subscription_set(l, s, r->name, (uint8_t)r->flags, (uint32_t)r->id);
	if (r->kind == RECORD_MQTT_ENQUEUE) {
		if (r->qos == 0 || r->position == 0 || r->ids.n > UINT16_MAX) return false;
		mqtt_queue_add(l, s, r->message ? loader_get_message(l, r->message) : NULL, *r, 0);
	}
	if (r->kind == RECORD_MQTT_RECEIVED) mqtt_received_add(l, s, (uint16_t)r->id, r->message);
	if (r->kind == RECORD_MQTT_COMPLETED) mqtt_received_remove(l, s, (uint16_t)r->id);
	if (r->kind == RECORD_MQTT_SUSPECT_IDS)
		s->suspect_ids = (struct mqtt_suspect_ids) { .after = r->position, .count = (uint16_t)r->id };
	if (e && r->kind == RECORD_MQTT_RELEASE) mqtt_queue_release(l, s, e);
	if (e && r->kind == RECORD_MQTT_DEQUEUE) mqtt_queue_remove(l, s, e);
	if (u) mqtt_subscription_remove(l, u);
	if (r->kind == RECORD_MQTT_END) mqtt_session_free(l, s);
	return true;
}

static bool loader_apply_to_message(struct mqtt_leader *l, const struct mqtt_item *r)
{
	struct mqtt_message *m = loader_find_message(l, r->message);
	if (m && m->seq == 0) m = NULL;
	if (r->kind == RECORD_MQTT_RETAIN && !subject_is_literal(r->subject)) return false;
	if (r->kind == RECORD_MQTT_RETAIN) mqtt_retained_set(l, r->subject, m);
	if (r->kind == RECORD_MQTT_UNRETAIN && m && m->level) mqtt_retained_remove(l, m);
	if (r->kind == RECORD_MQTT_OUTBOX_ENTRY && m && m->outbox_entry) m->outbox_entry->id = (uint16_t)r->id;
	if (r->kind == RECORD_MQTT_OUTBOX_ENTRY && m && !m->outbox_entry)
		mqtt_outbox_entry_add(l, m, r->name, r->session, (uint16_t)r->id);
	if (r->kind == RECORD_MQTT_FINISHED && m && m->outbox_entry) mqtt_outbox_entry_remove(l, m);
	return true;
}

static bool loader_apply(struct mqtt_leader *l, const struct mqtt_item *r, uint64_t seq, size_t offset, size_t bytes)
{
	if (r->kind == RECORD_MQTT_IDENTITY) {
		mqtt_rollback_on_identity(l, r);
		return true;
	}
	if (r->kind < RECORD_MQTT_SESSION || r->kind > RECORD_MQTT_SUSPECT_IDS || r->position > INT64_MAX) return false;
	if (r->kind == RECORD_MQTT_SESSION) return loader_apply_session(l, r);
	if (r->kind >= RECORD_MQTT_RETAIN && r->kind <= RECORD_MQTT_FINISHED) return loader_apply_to_message(l, r);
	if (r->kind != RECORD_MQTT_MESSAGE) {
		struct mqtt_session *s = mqtt_session_find(l, r->session);
		struct mqtt_message *queued =
			!s && r->kind == RECORD_MQTT_ENQUEUE ? loader_find_message(l, r->message) : NULL;
		if (queued) queued->awaits_session = true;
		return !s || loader_apply_to_session(l, s, r);
	}
	if (r->message == 0 || !subject_is_literal(r->subject)) return false;
	struct mqtt_message *m = loader_get_message(l, r->message);
	m->qos = (uint8_t)r->qos;
	m->is_retained = r->flags & ITEM_RETAINED;
	m->expires_ms = r->time_ms;
	if (!m->outbox_entry) m->topic = mqtt_topic_hash(l, r->subject);
	mqtt_message_place(l, m, seq, offset, bytes);
	return true;
}

/* ---- parts ---- */

static bool loader_apply_part(struct mqtt_leader *l, uint64_t seq, struct slice part)
{
	struct slice left = slice_from(part, MQTT_PART_HEAD_BYTES);
	struct mqtt_item record;
	for (size_t before = left.n; mqtt_item_take(&left, &record); before = left.n)
		if (!loader_apply(l, &record, seq, part.n - before, before - left.n)) return false;
	return left.n == 0;
}

/* A batch without its last part was never committed as a whole, so nobody has seen an effect of it. */
static bool loader_add_part(struct mqtt_leader *l, const struct stream_msg *m)
{
	struct mqtt_loader *d = l->loader;
	if (m->payload.n < MQTT_PART_HEAD_BYTES || m->payload.p[0] != MQTT_PART_VERSION) return false;
	const uint8_t flags = m->payload.p[1];
	mqtt_rollback_on_part(l, m->seq);
	if (flags & MQTT_PART_FIRST)
		buf_clear(&d->parts);
	else if (m->seq != d->next_seq)
		return true;
	d->next_seq = flags & MQTT_PART_LAST ? 0 : m->seq + 1;
	if (d->next_seq) {
		buf_append_le64(&d->parts, m->seq);
		buf_append_le64(&d->parts, m->payload.n);
		buf_append_slice(&d->parts, m->payload);
		return true;
	}
	for (struct slice left = buf_slice(&d->parts); left.n; left = slice_from(left, 16 + le64_get(left.p + 8)))
		if (!loader_apply_part(l, le64_get(left.p), slice_of(left.p + 16, le64_get(left.p + 8)))) return false;
	l->store.last_id = u64_max(l->store.last_id, le64_get(m->payload.p + 2));
	if (!loader_apply_part(l, m->seq, m->payload)) return false;
	loader_sweep_messages(l);
	return true;
}

/* ---- the end ---- */

/* Returns the number of deliveries whose message an accepted loss has taken. */
static uint64_t loader_settle_session(struct mqtt_leader *l, struct mqtt_session *s)
{
	uint64_t lost = 0;
	LIST_EACH_SAFE (at, &s->queue.waiting) {
		struct mqtt_entry *e = CONTAINER_OF(at, struct mqtt_entry, link);
		if (e->message ? e->message->seq != 0 : !mqtt_session_is_group(s)) continue;
		mqtt_queue_remove(l, s, e);
		lost++;
	}
	s->queue.unknown_position = s->connection ? s->queue.last_position : 0;
	s->queue.sweep_ms = mqtt_now_ms(l); /* an entry may have been loaded before its message */
	if (diag_fault(l->stores->diag, FAULT_bug_mqtt_probes_sent_ids)) mqtt_suspect_ids_begin(s, 0);
	mqtt_session_schedule(l, s);
	return lost;
}

/* Ids are positions at stations, which may be ahead of a store that has lost its end. So they follow the clock too. */
static void loader_finish(struct mqtt_leader *l, const struct stream *stream)
{
	uint64_t lost = 0;
	l->store.next_seq = stream_inflight_last_seq(stream) + 1;
	l->store.last_id = u64_max(l->store.last_id, mqtt_now_ms(l) * 1000);
	l->phase = LEADER_SERVING;
	LIST_EACH (at, &l->sessions) lost += loader_settle_session(l, CONTAINER_OF(at, struct mqtt_session, link));
	mqtt_loader_free(l);
	if (lost)
		mqtt_account_warn(l->account, "%llu queued messages are lost, because the stream %s lacks them",
			(unsigned long long)lost, MQTT_STORE_NAME);
	mqtt_rollback_check(l, stream);
	mqtt_leader_wake(l);
}

static void loader_on_read(struct stream_read *r)
{
	struct mqtt_leader *l = CONTAINER_OF(r, struct mqtt_leader, store.read);
	const struct station *s = mqtt_leader_station(l);
	enum err e = s ? r->result : ERR_NOT_LEADER;
	l->store.is_reading = false;
	for (uint32_t i = 0; e == OK && i < r->count; i++) e = loader_add_part(l, &r->msgs[i]) ? OK : ERR_CORRUPT;
	l->store.next_seq = r->next;
	stream_read_release(r);
	if (e == OK)
		io_timer_start(l->stores->io, &l->loader->timer, 0);
	else if (e == ERR_NOT_FOUND)
		loader_finish(l, station_stream(s));
	else
		mqtt_leader_break(l, "loading", e);
}

static void loader_read_on(struct io_timer *t)
{
	struct mqtt_leader *l = CONTAINER_OF(t, struct mqtt_loader, timer)->leader;
	const struct station *s = mqtt_leader_station(l);
	if (!s) {
		mqtt_leader_break(l, "loading", ERR_NOT_LEADER);
		return;
	}
	l->store.read = (struct stream_read) {
		.done = loader_on_read, .from = l->store.next_seq, .max_msgs = READ_PARTS, .max_bytes = READ_BYTES
	};
	l->store.is_reading = true;
	stream_read_start(station_stream(s), &l->store.read);
}

void mqtt_load_start(struct mqtt_leader *l)
{
	l->phase = LEADER_LOADING;
	l->store.next_seq = 1;
	l->loader = NEW(struct mqtt_loader);
	*l->loader = (struct mqtt_loader) { .leader = l, .timer.fire = loader_read_on };
	map_init(&l->loader->messages, l->stores->seed, loader_message_key);
	loader_read_on(&l->loader->timer);
}

void mqtt_loader_free(struct mqtt_leader *l)
{
	struct mqtt_loader *d = l->loader;
	struct mqtt_message *m;
	if (!d) return;
	for (size_t at = 0; (m = map_next(&d->messages, &at)) != NULL;) mqtt_message_unref(l, m);
	io_timer_stop(l->stores->io, &d->timer);
	map_deinit(&d->messages);
	buf_deinit(&d->parts);
	mem_free(d);
	l->loader = NULL;
}

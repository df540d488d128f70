/* SPDX-License-Identifier: Apache-2.0 */
/* A client may be offline or slow, and must still get its messages in order. So each session has a queue, from which
 * the leader sends as far as the client's window and the link allow. Waiting messages can expire. The queue of a
 * shared subscription passes each message on to a member that has room for it. */
#include "leader.h"

enum {
	ENTRY_COST_BYTES = sizeof(struct mqtt_entry) + 16,
	VOLATILE_BYTES_MAX = 8 * 1024 * 1024, /* with QoS 0, for one client */
	/* With QoS 1 and 2, ahead of the client's socket. The rest stays in the queue, where it takes no memory and can expire. */
	SOCKET_LEAD_BYTES_MAX = 512 * 1024,
	REPORT_EVERY_BYTES = SOCKET_LEAD_BYTES_MAX / 4,
	/* A packet id must not come again before the end of its last delivery is committed. So the positions of unfinished
	 * deliveries stay less than this apart. */
	SPAN_MAX = 32768,
	SWEPT_ENTRIES_PER_MS = 1000, /* of the pause between two sweeps of a queue */
};
static_assert(SPAN_MAX + MQTT_PROBE_AHEAD_MAX < UINT16_MAX, "packet ids are unique");

static struct mqtt_entry *entry_at(const struct list *head)
{
	return list_is_empty(head) ? NULL : CONTAINER_OF(head->next, struct mqtt_entry, link);
}

static size_t entry_weight(const struct mqtt_entry *e) { return e->message ? ENTRY_COST_BYTES + e->message->bytes : 0; }

/* ---- changes ---- */

void mqtt_queue_record(struct mqtt_leader *l, const struct mqtt_session *s, const struct mqtt_entry *e)
{
	if (e->qos)
		(void)mqtt_store_put(l,
			&(struct mqtt_item) { RECORD_MQTT_ENQUEUE, .session = s->number, .position = e->position,
				.message = e->message ? e->message->id : 0, .qos = e->qos, .group = e->group,
				.flags = e->is_retained ? ITEM_RETAINED : 0, .ids = slice_of(e->ids, e->ids_bytes) });
}

/* The payload of a stored message, such as a retained one, takes no memory while it waits. */
static bool queue_takes_volatile(struct mqtt_leader *l, const struct mqtt_session *s, const struct mqtt_message *m)
{
	if (!s->connection) return false;
	const bool has_room = m->seq ? s->queue.volatile_count < l->stores->conf->mqtt.queued_msgs_max
				     : s->queue.volatile_bytes < VOLATILE_BYTES_MAX && mqtt_leader_has_memory(l);
	if (has_room || s->queue.volatile_count == 0) return true;
	diag_count(l->stores->diag, COUNTER_mqtt_dropped);
	return false;
}

static void queue_sweep_by(struct mqtt_queue *q, uint64_t time_ms)
{
	if (time_ms && (q->sweep_ms == 0 || time_ms < q->sweep_ms)) q->sweep_ms = time_ms;
}

/* Expired messages cannot be dropped while it is unknown whether they were sent. */
static bool queue_is_full(const struct mqtt_leader *l, const struct mqtt_queue *q)
{
	return q->count - q->volatile_count >= l->stores->conf->mqtt.queued_msgs_max && !q->unknown_position;
}

static void queue_report_full(struct mqtt_leader *l, const struct mqtt_session *s)
{
	const bool is_group = mqtt_session_is_group(s);
	const struct slice name = slice_from(s->name, is_group ? 1 : (size_t)slice_find(s->name, 0) + 1);
	diag_count(l->stores->diag, COUNTER_mqtt_sessions_overflowed);
	diag_line(l->stores->diag, DIAG_WARN,
		"MQTT in account %.*s: the queue of %s \"%.*s\" has reached mqtt.max_queued_messages. It keeps its %u "
		"messages, and refuses new ones until it has room: see `thebes mqtt info`",
		SLICE_FMT(l->account->account->name), is_group ? "shared subscription" : "client", SLICE_FMT(name),
		s->queue.count);
}

bool mqtt_queue_admit(struct mqtt_leader *l, struct mqtt_session *s)
{
	struct mqtt_queue *q = &s->queue;
	if (!queue_is_full(l, q)) return true;
	if (q->sweep_ms <= mqtt_now_ms(l)) mqtt_queue_drop_expired(l, s);
	if (!queue_is_full(l, q)) return true;

	diag_count(l->stores->diag, COUNTER_mqtt_queue_refused);
	if (q->refused_count++ == 0) queue_report_full(l, s);
	return false;
}

void mqtt_queue_add(
	struct mqtt_leader *l, struct mqtt_session *s, struct mqtt_message *m, struct mqtt_item how, uint64_t batch)
{
	struct mqtt_queue *q = &s->queue;
	if (how.qos == 0 && !queue_takes_volatile(l, s, m)) return;
	if (how.qos && m && m->pinned && !m->seq) mqtt_message_store(l, m, NULL);
	struct mqtt_entry *e = mem_alloc(sizeof *e + how.ids.n);
	*e = (struct mqtt_entry) { .message = m,
		.position = how.position || how.qos == 0 ? how.position : q->last_position + 1,
		.batch = batch,
		.group = how.group,
		.ids_bytes = (uint16_t)how.ids.n,
		.qos = (uint8_t)how.qos,
		.is_retained = how.flags & ITEM_RETAINED };
	if (how.ids.n) memcpy(e->ids, how.ids.p, how.ids.n);
	if (m) m->refs++;
	list_push_back(&q->waiting, &e->link);
	q->last_position = u64_max(q->last_position, e->position);
	q->count++;
	q->volatile_count += e->qos == 0;
	q->volatile_bytes += e->qos ? 0 : entry_weight(e);
	l->totals.queued++;
	l->totals.memory_bytes += ENTRY_COST_BYTES + e->ids_bytes;
	if (l->phase != LEADER_SERVING) return;
	ASSERT(m && (e->qos == 0 || m->seq));
	queue_sweep_by(q, m->expires_ms);
	mqtt_queue_record(l, s, e);
	if (e->qos) e->batch = l->store.last_batch;
	mqtt_queue_wake(l, s);
}

void mqtt_queue_put_id(struct buf *ids, uint32_t id)
{
	if (id == 0) return;
	buf_append_byte(ids, MQTT_PROPERTY_SUBSCRIPTION_ID);
	mqtt_put_varint(ids, id);
}

void mqtt_queue_add_for(struct mqtt_leader *l, const struct mqtt_subscription *u, struct mqtt_message *m,
	struct mqtt_item how, uint64_t batch)
{
	buf_clear(&l->ids);
	mqtt_queue_put_id(&l->ids, u->id);
	how.ids = buf_slice(&l->ids);
	how.qos = u64_min(m->qos, u->options & MQTT_OPTION_QOS);
	if (m->is_retained && u->options & MQTT_OPTION_KEEP_RETAIN) how.flags |= ITEM_RETAINED;
	mqtt_queue_add(l, u->session, m, how, batch);
}

static void entry_free(struct mqtt_leader *l, struct mqtt_queue *q, struct mqtt_entry *e)
{
	if (q->cursor == &e->link) q->cursor = NULL;
	list_remove(&e->link);
	q->count--;
	q->sent_count -= e->is_sent;
	q->sent_bytes -= e->is_sent ? entry_weight(e) : 0;
	q->volatile_count -= e->qos == 0;
	q->volatile_bytes -= e->qos ? 0 : entry_weight(e);
	l->totals.queued--;
	l->totals.memory_bytes -= ENTRY_COST_BYTES + e->ids_bytes;
	mqtt_message_unref(l, e->message);
	mem_free(e);
}

void mqtt_queue_remove(struct mqtt_leader *l, struct mqtt_session *s, struct mqtt_entry *e)
{
	struct mqtt_queue *q = &s->queue;
	if (e->qos) {
		mqtt_suspect_ids_on_answer(l, s, e, false);
		q->ack_position =
			q->ack_batch > l->store.committed ? u64_min(q->ack_position, e->position) : e->position;
		q->ack_batch = mqtt_store_put(
			l, &(struct mqtt_item) { RECORD_MQTT_DEQUEUE, .session = s->number, .position = e->position });
	}
	entry_free(l, q, e);
}

void mqtt_queue_release(struct mqtt_leader *l, struct mqtt_session *s, struct mqtt_entry *e)
{
	if (!e->message) return;
	e->batch = mqtt_store_put(
		l, &(struct mqtt_item) { RECORD_MQTT_RELEASE, .session = s->number, .position = e->position });
	if (e->is_sent) s->queue.sent_bytes -= entry_weight(e);
	mqtt_message_unref(l, e->message);
	e->message = NULL;
}

void mqtt_queue_clear(struct mqtt_leader *l, struct mqtt_session *s)
{
	list_splice_back(&s->queue.sent, &s->queue.waiting);
	LIST_EACH_SAFE (at, &s->queue.sent) entry_free(l, &s->queue, CONTAINER_OF(at, struct mqtt_entry, link));
	ASSERT(!s->queue.count && !s->queue.sent_count && !s->queue.volatile_count);
}

static void queue_mark_sent(struct mqtt_queue *q, struct mqtt_entry *e)
{
	list_remove(&e->link);
	list_push_back(&q->sent, &e->link);
	e->is_sent = true;
	q->sent_count++;
	q->sent_bytes += entry_weight(e);
	q->sent_position = u64_max(q->sent_position, e->position);
	q->begun_position = u64_max(q->begun_position, e->position);
	q->is_begun_unrecorded |= e->message && e->message->expires_ms;
}

static void queue_note_confirmation(struct mqtt_session *s)
{
	if (s->node->connection.confirmed_bytes >= s->queue.link_bytes)
		s->queue.confirmed_position = s->queue.begun_position;
}

/* Deliveries that the edge has not confirmed may never have reached it. */
void mqtt_queue_on_unlink(struct mqtt_session *s)
{
	struct mqtt_queue *q = &s->queue;
	queue_note_confirmation(s);
	ASSERT(q->confirmed_position <= q->begun_position && q->begun_position <= q->sent_position);
	q->begun_position = q->confirmed_position;
	q->unknown_position = q->sent_position;
}

/* Any entry may have been sent, so each gets DUP. Dropping an expired one does harm only with QoS 2, where the client would
 * keep its packet id. Such a delivery stays in the window until its PUBREC is committed, which bounds their number. */
void mqtt_queue_assume_sent(struct mqtt_session *s)
{
	struct mqtt_queue *q = &s->queue;
	unsigned count = 0;
	if (!q->unknown_position) return;

	queue_sweep_by(q, 1);
	LIST_EACH (at, &q->waiting) {
		const struct mqtt_entry *e = CONTAINER_OF(at, struct mqtt_entry, link);
		if (e->position > q->unknown_position || count == s->window) break;
		if (e->qos != 2 || !e->message) continue;
		q->begun_position = u64_max(q->begun_position, e->position);
		count++;
	}
	q->sent_position = u64_max(q->sent_position, q->unknown_position);
	q->unknown_position = 0;
}

void mqtt_queue_rewind(struct mqtt_leader *l, struct mqtt_session *s, uint64_t position)
{
	struct mqtt_queue *q = &s->queue;
	LIST_EACH (at, &q->sent) CONTAINER_OF(at, struct mqtt_entry, link)->is_sent = false;
	q->sent_count = 0;
	q->sent_bytes = q->passed_bytes = q->written_bytes = q->link_bytes = 0;
	mqtt_suspect_ids_cancel_probe(s);
	list_splice_back(&q->sent, &q->waiting);
	list_splice_back(&q->waiting, &q->sent);
	for (struct list *at = q->waiting.next; q->volatile_count;) {
		struct mqtt_entry *e = CONTAINER_OF(at, struct mqtt_entry, link);
		at = at->next;
		if (e->qos == 0) entry_free(l, q, e);
	}
	for (struct mqtt_entry *e; (e = entry_at(&q->waiting)) != NULL && e->position <= position;)
		queue_mark_sent(q, e);
}

void mqtt_queue_hand_back(struct mqtt_leader *l, struct mqtt_session *s, struct mqtt_entry *e)
{
	struct mqtt_session *group = mqtt_session_find(l, e->group);
	if (group && e->message) mqtt_queue_add(l, group, e->message, (struct mqtt_item) { .qos = e->message->qos }, 0);
	if (group) mqtt_queue_remove(l, s, e);
}

/* ---- searches ---- */

/* A sweep removes entries from the middle, in rising order. The cursor keeps the load of its records linear. */
struct mqtt_entry *mqtt_queue_find(struct mqtt_session *s, uint64_t position)
{
	struct mqtt_queue *q = &s->queue;
	const bool is_behind_cursor =
		q->cursor && CONTAINER_OF(q->cursor, struct mqtt_entry, link)->position < position;
	ASSERT(list_is_empty(&q->sent));
	for (struct list *at = is_behind_cursor ? q->cursor : q->waiting.next; at != &q->waiting; at = at->next) {
		struct mqtt_entry *e = CONTAINER_OF(at, struct mqtt_entry, link);
		if (e->position >= position) return e->position == position ? e : NULL;
		q->cursor = at;
	}
	return NULL;
}

struct mqtt_entry *mqtt_queue_find_id(const struct mqtt_session *s, uint16_t id)
{
	const struct list *const lists[] = { &s->queue.sent, &s->queue.waiting };
	uint64_t first = 0;
	for (size_t i = 0; i < COUNT_OF(lists); i++)
		LIST_EACH (at, lists[i]) {
			struct mqtt_entry *e = CONTAINER_OF(at, struct mqtt_entry, link);
			if (e->qos == 0) continue;
			if (first == 0) first = e->position;
			if (e->position > s->queue.sent_position || e->position - first >= SPAN_MAX) return NULL;
			if (mqtt_packet_id(e->position) == id) return e;
		}
	return NULL;
}

/* ---- expiry ---- */

/* A message whose delivery has begun does not expire. */
static bool entry_can_expire(const struct mqtt_queue *q, const struct mqtt_entry *e)
{
	return e->message && e->message->expires_ms && (e->qos == 0 || e->position > q->begun_position);
}

static bool entry_has_expired(const struct mqtt_leader *l, const struct mqtt_queue *q, const struct mqtt_entry *e)
{
	return entry_can_expire(q, e) && mqtt_message_is_expired(l, e->message) &&
	       (e->qos == 0 || e->position > q->unknown_position);
}

static void entry_expire(struct mqtt_leader *l, struct mqtt_session *s, struct mqtt_entry *e)
{
	diag_count(l->stores->diag, COUNTER_mqtt_expired);
	mqtt_queue_remove(l, s, e);
}

static void queue_drop_expired_head(struct mqtt_leader *l, struct mqtt_session *s)
{
	for (struct mqtt_entry *e; (e = entry_at(&s->queue.waiting)) != NULL && entry_has_expired(l, &s->queue, e);)
		entry_expire(l, s, e);
}

void mqtt_queue_drop_expired(struct mqtt_leader *l, struct mqtt_session *s)
{
	struct mqtt_queue *q = &s->queue;
	const uint64_t earliest_ms = mqtt_now_ms(l) + q->count / SWEPT_ENTRIES_PER_MS;
	if (q->sweep_ms == 0) return;

	q->sweep_ms = 0;
	LIST_EACH_SAFE (at, &q->waiting) {
		struct mqtt_entry *e = CONTAINER_OF(at, struct mqtt_entry, link);
		if (entry_has_expired(l, q, e))
			entry_expire(l, s, e);
		else if (entry_can_expire(q, e))
			queue_sweep_by(q, u64_max(e->message->expires_ms, earliest_ms));
	}
	mqtt_queue_wake(l, s);
}

/* The record lets the next leader resend an unacknowledged message that has expired by then. No delivery waits for it. */
void mqtt_queue_sweep(struct mqtt_leader *l, struct mqtt_session *s)
{
	struct mqtt_queue *q = &s->queue;
	if (q->sweep_ms <= mqtt_now_ms(l)) mqtt_queue_drop_expired(l, s);
	if (q->is_begun_unrecorded && q->sent_count && s->expiry_s) mqtt_session_record(l, s, 0);
	q->is_begun_unrecorded = false;
}

/* ---- sending ---- */

void mqtt_queue_wake(struct mqtt_leader *l, struct mqtt_session *s)
{
	if (list_is_linked(&s->link_by_wait) || !(s->is_resumed || mqtt_session_is_group(s))) return;
	list_push_back(&l->ready, &s->link_by_wait);
	mqtt_leader_wake(l);
}

/* Returns false if the message has to be read first. */
static bool queue_send_body(struct mqtt_leader *l, struct mqtt_link *link, const struct mqtt_message *m)
{
	struct mqtt_item record;
	if (link->body == m->id) return true;
	if (!mqtt_message_view(l, m, &record)) return false;
	const uint64_t left_ms = m->expires_ms ? m->expires_ms - u64_min(m->expires_ms, mqtt_now_ms(l)) : 0;
	mqtt_link_put(link, &(struct mqtt_item) { FRAME_MQTT_BODY, .flags = m->expires_ms ? ITEM_EXPIRES : 0,
				    .expiry_s = u64_min((left_ms + 999) / 1000, UINT32_MAX), .subject = record.subject,
				    .properties = record.properties, .payload = record.payload });
	link->body = m->id;
	return true;
}

static void queue_send(struct mqtt_leader *l, struct mqtt_session *s, struct mqtt_entry *e)
{
	const struct mqtt_session *group = mqtt_session_find(l, e->group);
	const bool is_repeated = e->qos && e->position <= s->queue.sent_position;
	const uint64_t passed_bytes = s->queue.passed_bytes + (e->qos ? entry_weight(e) : 0);
	const bool needs_report = passed_bytes / REPORT_EVERY_BYTES > s->queue.passed_bytes / REPORT_EVERY_BYTES;
	ASSERT(s->is_resumed && !e->is_sent && e->batch <= l->store.committed);
	mqtt_suspect_ids_on_sent(s, e);
	queue_note_confirmation(s);
	mqtt_link_put(&s->node->connection,
		&(struct mqtt_item) { FRAME_MQTT_DELIVER, .connection = s->connection, .position = e->position,
			.qos = e->qos,
			.flags = (e->is_retained ? ITEM_RETAINED : 0) | (is_repeated ? ITEM_DUPLICATE : 0) |
				 (e->message ? 0 : ITEM_RELEASED),
			.group = e->group, .name = group ? slice_from(group->name, 1) : SLICE_NULL,
			.ids = slice_of(e->ids, e->ids_bytes), .sent = needs_report ? passed_bytes : 0 });

	s->queue.passed_bytes = passed_bytes;
	s->queue.link_bytes = mqtt_link_total_bytes(&s->node->connection);
	if (e->qos)
		queue_mark_sent(&s->queue, e);
	else
		entry_free(l, &s->queue, e);
}

static bool queue_window_is_full(const struct mqtt_session *s, const struct mqtt_entry *next)
{
	const struct mqtt_queue *q = &s->queue;
	if (!next->qos || !next->message) return false;
	if (q->passed_bytes - q->written_bytes >= SOCKET_LEAD_BYTES_MAX) return true;
	return q->sent_count && (q->sent_count >= s->window || q->sent_bytes >= MQTT_WINDOW_BYTES_MAX ||
					next->position - entry_at(&q->sent)->position >= SPAN_MAX);
}

/* Returns the list in which the session has to wait; NULL if only a message or a frame of its edge can help. */
static struct list *queue_send_all(struct mqtt_leader *l, struct mqtt_session *s)
{
	struct mqtt_queue *q = &s->queue;
	for (struct mqtt_entry *e;;) {
		queue_drop_expired_head(l, s);
		e = entry_at(&q->waiting);
		if (!e || queue_window_is_full(s, e)) return NULL;
		if (u64_max(e->batch, s->batch) > l->store.committed ||
			(q->ack_batch > l->store.committed && e->position >= q->ack_position + SPAN_MAX))
			return &l->uncommitted;
		if (mqtt_link_is_congested(&s->node->connection)) return &s->node->blocked;
		const enum mqtt_suspect_ids_verdict verdict = mqtt_suspect_ids_check(l, s, e);
		if (verdict != SUSPECT_IDS_SEND)
			return verdict == SUSPECT_IDS_WAIT_FOR_NODE ? &s->node->unprobed : NULL;
		if (e->message && !queue_send_body(l, &s->node->connection, e->message)) return &l->unread;
		queue_send(l, s, e);
	}
}

/* ---- shared subscriptions ---- */

struct mqtt_subscription *mqtt_group_next_member(struct mqtt_filter *f, bool needs_room)
{
	for (uint32_t i = 0; i < f->count; i++) {
		struct list *at = list_pop_front(&f->subscriptions);
		struct mqtt_subscription *u = CONTAINER_OF(at, struct mqtt_subscription, link_by_filter);
		list_push_back(&f->subscriptions, at);
		if (u->session->has_hung_up) continue;
		if (u->session->is_resumed && (!needs_room || u->session->queue.count < u->session->window)) return u;
	}
	return NULL;
}

static void group_pass_on(struct mqtt_leader *l, struct mqtt_session *group)
{
	struct mqtt_filter *f = map_get(&l->filters, slice_from(group->name, 1));
	while (f) {
		queue_drop_expired_head(l, group);
		struct mqtt_entry *e = entry_at(&group->queue.waiting);
		const struct mqtt_subscription *u = e ? mqtt_group_next_member(f, true) : NULL;
		if (!u) return;
		mqtt_queue_add_for(
			l, u, e->message, (struct mqtt_item) { .group = group->number }, mqtt_store_batch(l)->number);
		mqtt_queue_remove(l, group, e);
	}
}

static void member_wake_groups(struct mqtt_leader *l, const struct mqtt_session *s)
{
	if (s->shared_count == 0 || s->queue.count >= s->window) return;
	LIST_EACH (at, &s->subscriptions) {
		const struct slice name =
			CONTAINER_OF(at, struct mqtt_subscription, link_by_session)->filter->group_name;
		struct mqtt_session *group = name.n ? map_get(&l->by_name, name) : NULL;
		if (group && group->queue.count) mqtt_queue_wake(l, group);
	}
}

void mqtt_queue_serve(struct mqtt_leader *l, struct mqtt_session *s)
{
	if (mqtt_session_is_group(s)) {
		group_pass_on(l, s);
	} else if (s->is_resumed) {
		struct list *waits_in = queue_send_all(l, s);
		if (waits_in) list_push_back(waits_in, &s->link_by_wait);
		member_wake_groups(l, s);
	}
}

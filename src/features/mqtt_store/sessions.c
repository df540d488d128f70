/* SPDX-License-Identifier: Apache-2.0 */
/* A session can outlast its connection: its client may return through any node, and its will and its expiry may be
 * due later. This file binds sessions to connections, and schedules their wills and ends. A clean session is stored
 * like any other, and ends with its connection. */
#include "leader.h"

enum { SESSION_COST_BYTES = sizeof(struct mqtt_session) + 96 };

static struct slice session_name_key(const void *item) { return ((const struct mqtt_session *)item)->name; }
static struct slice session_number_key(const void *item)
{
	return map_key_u64(&((const struct mqtt_session *)item)->number);
}
static struct slice session_connection_key(const void *item)
{
	return map_key_u64(&((const struct mqtt_session *)item)->connection);
}

struct mqtt_session *mqtt_session_find(const struct mqtt_leader *l, uint64_t number)
{
	return number ? map_get(&l->by_number, map_key_u64(&number)) : NULL;
}

struct mqtt_session *mqtt_session_new(struct mqtt_leader *l, uint64_t number, struct slice name)
{
	ASSERT(name.n && !map_get(&l->by_name, name));
	struct mqtt_session *s = mem_zalloc(sizeof *s + name.n);
	s->number = number;
	s->name = slice_of(memcpy(s->text, name.p, name.n), name.n);
	list_init(&s->subscriptions);
	list_init(&s->queue.sent);
	list_init(&s->queue.waiting);
	list_push_back(&l->sessions, &s->link);
	map_put(&l->by_name, s);
	map_put(&l->by_number, s);
	l->totals.groups += mqtt_session_is_group(s);
	l->totals.memory_bytes += SESSION_COST_BYTES + name.n;
	return s;
}

void mqtt_session_free(struct mqtt_leader *l, struct mqtt_session *s)
{
	while (!list_is_empty(&s->subscriptions))
		mqtt_subscription_remove(
			l, CONTAINER_OF(s->subscriptions.next, struct mqtt_subscription, link_by_session));
	(void)mqtt_store_put(l, &(struct mqtt_item) { RECORD_MQTT_END, .session = s->number });
	mqtt_queue_clear(l, s);
	mqtt_session_bind(l, s, 0, 0);
	mqtt_session_set_will(l, s, SLICE_NULL, SLICE_NULL, 0);
	mqtt_session_set_role(l, s, SLICE_NULL);
	if (heap_is_linked(&s->link_by_deadline)) heap_remove(&l->deadlines, &s->link_by_deadline);
	l->totals.groups -= mqtt_session_is_group(s);
	(void)map_del(&l->by_name, s->name);
	(void)map_del(&l->by_number, session_number_key(s));
	list_remove(&s->link);
	l->totals.memory_bytes -= SESSION_COST_BYTES + s->name.n + s->received.count * sizeof *s->received.items;
	array_deinit(&s->received);
	mem_free(s);
}

void mqtt_session_record(struct mqtt_leader *l, const struct mqtt_session *s, unsigned flags)
{
	const struct mqtt_will *will = s->will ? s->will : &(const struct mqtt_will) { 0 };
	(void)mqtt_store_put(
		l, &(struct mqtt_item) { RECORD_MQTT_SESSION, .session = s->number, .name = s->name,
			   .node = s->node ? s->node->id : 0, .connection = s->connection, .expiry_s = s->expiry_s,
			   .time_ms = s->offline_ms, .position = s->queue.last_position, .sent = s->queue.sent_position,
			   .flags = flags | (s->was_present ? ITEM_PRESENT : 0), .user = will->owner,
			   .subject = buf_slice(&s->role), .payload = will->frame, .delay_s = will->delay_s,
			   .message = s->suspect_ids.count ? s->suspect_ids.after : 0, .id = s->suspect_ids.count,
			   .window = s->window, .request = s->queue.sent_position - s->queue.begun_position });
}

void mqtt_session_bind(struct mqtt_leader *l, struct mqtt_session *s, uint64_t node, uint64_t connection)
{
	if (s->connection) (void)map_del(&l->by_connection, session_connection_key(s));
	list_remove_if_linked(&s->link_by_node);
	list_remove_if_linked(&s->link_by_wait);
	mqtt_suspect_ids_cancel_probe(s);
	mqtt_session_set_responder(s, false);
	s->connection = connection;
	s->node = connection ? mqtt_node_get(l, node) : NULL;
	s->is_resumed = s->suspect_ids.is_ignored = false;
	if (!connection) return;
	ASSERT(!map_get(&l->by_connection, session_connection_key(s)));
	map_put(&l->by_connection, s);
	list_push_back(&s->node->unresumed, &s->link_by_node);
}

bool mqtt_will_view(const struct mqtt_will *will, struct mqtt_item *out)
{
	if (!will) return false;
	struct slice encoded = will->frame;
	const bool is_readable = mqtt_item_take(&encoded, out);
	return is_readable && subject_is_literal(out->subject);
}

void mqtt_session_set_will(
	struct mqtt_leader *l, struct mqtt_session *s, struct slice frame, struct slice owner, uint64_t delay_s)
{
	if (s->will) l->totals.memory_bytes -= sizeof *s->will + s->will->frame.n + s->will->owner.n;
	mem_free(s->will);
	s->will = NULL;
	if (frame.n == 0) return;
	struct mqtt_will *w = s->will = mem_alloc(sizeof *w + frame.n + owner.n);
	*w = (struct mqtt_will) { (uint32_t)delay_s, slice_of(w->text + frame.n, owner.n), slice_of(w->text, frame.n) };
	memcpy(w->text, frame.p, frame.n);
	if (owner.n) memcpy(w->text + frame.n, owner.p, owner.n);
	l->totals.memory_bytes += sizeof *w + frame.n + owner.n;
}

/* ---- time ---- */

uint32_t mqtt_session_expiry_s(const struct mqtt_leader *l, const struct mqtt_session *s)
{
	const uint64_t limit_s = (l->stores->conf->mqtt.session_expiry_ns_max + NS_PER_S - 1) / NS_PER_S;
	return limit_s && !mqtt_session_is_group(s) ? (uint32_t)u64_min(s->expiry_s, limit_s) : s->expiry_s;
}

static uint64_t session_end_ms(const struct mqtt_leader *l, const struct mqtt_session *s)
{
	const uint32_t expiry_s = mqtt_session_expiry_s(l, s);
	if (s->connection || expiry_s == MQTT_NEVER_EXPIRES) return UINT64_MAX;
	return expiry_s ? s->offline_ms + (uint64_t)expiry_s * 1000 : 0;
}

static uint64_t session_will_ms(const struct mqtt_session *s)
{
	if (!s->will || s->connection) return UINT64_MAX;
	return s->will->delay_s ? s->offline_ms + (uint64_t)s->will->delay_s * 1000 : 0;
}

void mqtt_session_schedule(struct mqtt_leader *l, struct mqtt_session *s)
{
	const uint64_t due_ms = u64_min(session_end_ms(l, s), session_will_ms(s));
	if (heap_is_linked(&s->link_by_deadline)) heap_remove(&l->deadlines, &s->link_by_deadline);
	if (due_ms != UINT64_MAX) heap_insert(&l->deadlines, &s->link_by_deadline, due_ms);
}

void mqtt_sessions_follow_limits(struct mqtt_leader *l)
{
	const struct conf_mqtt *conf = &l->stores->conf->mqtt;
	struct mqtt_session *s;
	if (l->limits.expiry_ns == conf->session_expiry_ns_max) return;
	l->limits.expiry_ns = conf->session_expiry_ns_max;
	for (size_t at = 0; (s = map_next(&l->by_number, &at)) != NULL;) mqtt_session_schedule(l, s);
}

/* Gives the other members of shared subscriptions the messages that this client has not received. When its session ends, that
 * includes unacknowledged messages with QoS 1, but not with QoS 2 (MQTT-4.8.2-5). */
static void session_hand_back(struct mqtt_leader *l, struct mqtt_session *s, bool is_ending)
{
	if (!is_ending && s->shared_count == 0) return;
	LIST_EACH_SAFE (at, &s->queue.waiting) {
		struct mqtt_entry *e = CONTAINER_OF(at, struct mqtt_entry, link);
		if (e->group && (e->position > s->queue.sent_position || (is_ending && e->qos == 1)))
			mqtt_queue_hand_back(l, s, e);
	}
}

static void session_disconnect(struct mqtt_leader *l, struct mqtt_session *s, enum mqtt_reason why)
{
	if (!s->connection) return;
	if (why)
		mqtt_link_put(&s->node->connection,
			&(struct mqtt_item) { FRAME_MQTT_CLOSE, .connection = s->connection, .reason = why });
	mqtt_suspect_ids_on_disconnect(l, s);
	s->offline_ms = mqtt_now_ms(l);
	mqtt_session_bind(l, s, 0, 0);
	mqtt_queue_rewind(l, s, 0);
	mqtt_queue_assume_sent(s);
}

void mqtt_session_end(struct mqtt_leader *l, struct mqtt_session *s, enum mqtt_reason why)
{
	session_disconnect(l, s, why);
	session_hand_back(l, s, true);
	mqtt_publish_will(l, s);
	mqtt_session_free(l, s);
}

bool mqtt_session_follow_clock(struct mqtt_leader *l, struct mqtt_session *s)
{
	const uint64_t now_ms = mqtt_now_ms(l);
	if (session_end_ms(l, s) <= now_ms) {
		mqtt_session_end(l, s, MQTT_QUOTA_EXCEEDED);
		return false;
	}
	if (session_will_ms(s) <= now_ms) {
		mqtt_publish_will(l, s);
		mqtt_session_record(l, s, 0);
	}
	mqtt_session_schedule(l, s);
	return true;
}

bool mqtt_session_detach(struct mqtt_leader *l, struct mqtt_session *s, enum mqtt_reason why)
{
	session_disconnect(l, s, why);
	session_hand_back(l, s, false);
	if (s->expiry_s) mqtt_session_record(l, s, 0);
	return mqtt_session_follow_clock(l, s);
}

/* ---- all sessions ---- */

void mqtt_sessions_init(struct mqtt_leader *l)
{
	list_init(&l->sessions);
	map_init(&l->by_name, l->stores->seed, session_name_key);
	map_init(&l->by_number, l->stores->seed, session_number_key);
	map_init(&l->by_connection, l->stores->seed, session_connection_key);
}

void mqtt_sessions_deinit(struct mqtt_leader *l)
{
	while (!list_is_empty(&l->sessions))
		mqtt_session_free(l, CONTAINER_OF(l->sessions.next, struct mqtt_session, link));
	map_deinit(&l->by_name);
	map_deinit(&l->by_number);
	map_deinit(&l->by_connection);
}

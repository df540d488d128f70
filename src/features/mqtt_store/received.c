/* SPDX-License-Identifier: Apache-2.0 */
/* A client may repeat a publish with QoS 2 until it sends the PUBREL, so the session keeps the packet id until then.
 * After a rollback the store may hold an id that the client has released and used again. So only the id together
 * with the fingerprint of its message proves a repeat. */
#include "leader.h"

static struct mqtt_received *received_find(const struct mqtt_session *s, uint16_t id)
{
	for (size_t i = 0; i < s->received.count; i++)
		if (s->received.items[i].id == id) return &s->received.items[i];
	return NULL;
}

static void received_record(struct mqtt_leader *l, const struct mqtt_session *s, const struct mqtt_received *r)
{
	(void)mqtt_store_put(l, &(struct mqtt_item) { RECORD_MQTT_RECEIVED, .session = s->number, .id = r->id,
					.message = r->fingerprint });
}

/* DUP does not count, because some clients never set it. */
bool mqtt_received_is_repeat(const struct mqtt_session *s, const struct mqtt_item *frame)
{
	const struct mqtt_received *r = received_find(s, (uint16_t)frame->id);
	return r && r->fingerprint == frame->message;
}

/* The earlier message with this id may still wait for its station. Its end must not affect the next one. */
static void received_disown_outbox_entry(struct mqtt_leader *l, const struct mqtt_session *s, uint16_t id)
{
	struct mqtt_message *m = l->phase == LEADER_SERVING ? mqtt_outbox_entry_find(l, s->number, id) : NULL;
	if (!m) return;
	m->outbox_entry->id = 0;
	mqtt_outbox_entry_record(l, m);
}

void mqtt_received_add(struct mqtt_leader *l, struct mqtt_session *s, uint16_t id, uint64_t fingerprint)
{
	const struct mqtt_received added = { fingerprint, id };
	struct mqtt_received *held = received_find(s, id);
	if (held) {
		received_disown_outbox_entry(l, s, id);
		*held = added;
	} else {
		array_push(&s->received, added);
		l->totals.memory_bytes += sizeof added;
	}
	received_record(l, s, &added);
}

void mqtt_received_remove(struct mqtt_leader *l, struct mqtt_session *s, uint16_t id)
{
	struct mqtt_received *r = received_find(s, id);
	if (!r) return;
	(void)mqtt_store_put(l, &(struct mqtt_item) { RECORD_MQTT_COMPLETED, .session = s->number, .id = id });
	array_remove(&s->received, (size_t)(r - s->received.items), 1);
	l->totals.memory_bytes -= sizeof *r;
	if (s->received.count == 0) array_deinit(&s->received);
}

void mqtt_received_forget_all(struct mqtt_leader *l, struct mqtt_session *s)
{
	while (s->received.count) {
		const uint16_t id = s->received.items->id;
		received_disown_outbox_entry(l, s, id);
		mqtt_received_remove(l, s, id);
	}
}

void mqtt_received_record_all(struct mqtt_leader *l, const struct mqtt_session *s)
{
	for (size_t i = 0; i < s->received.count; i++) received_record(l, s, &s->received.items[i]);
}

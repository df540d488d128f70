/* SPDX-License-Identifier: Apache-2.0 */
/* With QoS 2, a client holds the packet id of a delivery until it gets a PUBREL. After a rollback (rollback.c) the
 * store may have lost such a delivery, and use its id again. The client would take the new message for a duplicate,
 * and drop it.
 *
 * The store cannot know which ids the client holds, so all are suspect until the client has read a PUBREL for them.
 * A probe sends these PUBRELs for a range of positions, before the first one is delivered with QoS 2. Some clients
 * answer no PUBREL with an unknown id. They get one delivery as a canary, whose PUBREC proves that they have read
 * the probe.
 *
 *   suspect ──probe──┬─ the last PUBCOMP ─────────────────────┬──> free, committed ──> deliveries
 *                    └─ no answer ──> the canary: its PUBREC ─┘
 *
 * A probe is repeated over a new connection or link. That duplicates no message but a canary. Its frame is too small
 * to congest the link, so each node has a limit for the ids of its unanswered probes. */
#include "leader.h"

enum {
	PROBE_AHEAD_MIN = 32,
	PROBE_REFUSALS_MAX = 3,
	NODE_PROBED_IDS_MAX = 128 * 1024, /* the last probe may exceed it */
	/* Longer than a link may be silent, so that a lost answer does not make a canary. Ticks stand still while the
	 * process does. */
	PROBE_WAIT_TICKS = 60,
};

static void suspect_ids_record(struct mqtt_leader *l, struct mqtt_session *s)
{
	(void)mqtt_store_put(l, &(struct mqtt_item) { RECORD_MQTT_SUSPECT_IDS, .session = s->number,
					.position = s->suspect_ids.after, .id = s->suspect_ids.count });
}

/* A session that ends with its connection cannot outlast a rollback. */
void mqtt_suspect_ids_begin(struct mqtt_session *s, uint64_t sent_max)
{
	struct mqtt_suspect_ids *ids = &s->suspect_ids;
	if (mqtt_session_is_group(s) || s->expiry_s == 0) return;
	ids->after = ids->count ? u64_min(ids->after, sent_max) : sent_max;
	ids->count = UINT16_MAX;
}

/* Some libraries, such as rumqttc, end the connection at a PUBREL for an unknown id, and would never get a message again. */
void mqtt_suspect_ids_on_disconnect(struct mqtt_leader *l, struct mqtt_session *s)
{
	struct mqtt_suspect_ids *ids = &s->suspect_ids;
	if (!ids->probe_last || ids->is_ignored) return;
	ids->refusal_count++;
	if (ids->refusal_count < PROBE_REFUSALS_MAX) return;

	ids->count = ids->refusal_count = 0;
	mqtt_account_warn(l->account,
		"client \"%.*s\" may drop messages with QoS 2 whose packet ids it holds from before the restore, "
		"because it "
		"disconnects when they are released",
		SLICE_FMT(slice_from(s->name, (size_t)slice_find(s->name, 0) + 1)));
}

bool mqtt_node_can_probe(const struct mqtt_node *n) { return n->probed_id_count < NODE_PROBED_IDS_MAX; }

static void suspect_ids_stop_waiting(struct mqtt_session *s)
{
	struct mqtt_suspect_ids *ids = &s->suspect_ids;
	if (!list_is_linked(&ids->link)) return;
	ASSERT(s->node->probed_id_count >= ids->probe_last - ids->after);
	s->node->probed_id_count -= ids->probe_last - ids->after;
	list_remove(&ids->link);
}

void mqtt_suspect_ids_cancel_probe(struct mqtt_session *s)
{
	suspect_ids_stop_waiting(s);
	s->suspect_ids.probe_last = s->suspect_ids.canary = 0;
}

/* The probe includes the ids of earlier entries with QoS 1, which may come again with QoS 2. Half of the node's limit is
 * kept for short probes, so that a few silent clients with long queues do not delay all others. */
static void suspect_ids_probe(struct mqtt_leader *l, struct mqtt_session *s, const struct mqtt_entry *e)
{
	struct mqtt_suspect_ids *ids = &s->suspect_ids;
	const uint64_t ahead_max =
		s->node->probed_id_count < NODE_PROBED_IDS_MAX / 2 ? MQTT_PROBE_AHEAD_MAX : PROBE_AHEAD_MIN;
	const uint64_t ahead = u64_min(u64_max(s->queue.last_position - e->position + 1, PROBE_AHEAD_MIN), ahead_max);
	if (ids->count == UINT16_MAX)
		ids->after = e->position - 1; /* all ids are suspect, so the range may begin anywhere */
	ids->probe_last = u64_min(e->position - 1 + ahead, ids->after + ids->count);
	mqtt_link_put(&s->node->connection, &(struct mqtt_item) { FRAME_MQTT_PROBE, .connection = s->connection,
						    .position = ids->after, .id = ids->probe_last - ids->after });
	s->node->probed_id_count += ids->probe_last - ids->after;
	ids->due_tick = l->tick_count + PROBE_WAIT_TICKS;
	list_push_back(&l->probing, &ids->link);
}

static bool suspect_ids_concerns(const struct mqtt_suspect_ids *ids, const struct mqtt_entry *e)
{
	return e->qos == 2 && e->message && ids->count && e->position > ids->after;
}

enum mqtt_suspect_ids_verdict mqtt_suspect_ids_check(
	struct mqtt_leader *l, struct mqtt_session *s, const struct mqtt_entry *e)
{
	struct mqtt_suspect_ids *ids = &s->suspect_ids;
	if (!suspect_ids_concerns(ids, e)) return SUSPECT_IDS_SEND;
	if (ids->is_ignored && !ids->canary && ids->probe_last < e->position) mqtt_suspect_ids_cancel_probe(s);
	if (!ids->probe_last && !mqtt_node_can_probe(s->node)) return SUSPECT_IDS_WAIT_FOR_NODE;
	if (!ids->probe_last) suspect_ids_probe(l, s, e);
	return ids->is_ignored && !ids->canary ? SUSPECT_IDS_SEND : SUSPECT_IDS_WAIT_FOR_CLIENT;
}

void mqtt_suspect_ids_on_sent(struct mqtt_session *s, const struct mqtt_entry *e)
{
	if (!suspect_ids_concerns(&s->suspect_ids, e)) return;
	ASSERT(s->suspect_ids.probe_last && s->suspect_ids.is_ignored && !s->suspect_ids.canary);
	s->suspect_ids.canary = e->position;
}

/* Deliveries wait for the record. Otherwise the next leader could probe an id that is in use. */
static void suspect_ids_end_probe(struct mqtt_leader *l, struct mqtt_session *s)
{
	struct mqtt_suspect_ids *ids = &s->suspect_ids;
	ASSERT(ids->probe_last > ids->after && ids->probe_last - ids->after <= ids->count);
	suspect_ids_stop_waiting(s);
	ids->count = (uint16_t)(ids->count - (ids->probe_last - ids->after));
	ids->after = ids->probe_last;
	ids->refusal_count = 0;
	mqtt_suspect_ids_cancel_probe(s);
	suspect_ids_record(l, s);
	s->batch = l->store.last_batch;
}

void mqtt_suspect_ids_on_pubcomp(struct mqtt_leader *l, struct mqtt_session *s, uint16_t id)
{
	if (!s->suspect_ids.probe_last || mqtt_packet_id(s->suspect_ids.probe_last) != id) return;
	s->suspect_ids.is_ignored = false;
	suspect_ids_end_probe(l, s);
}

void mqtt_suspect_ids_on_answer(
	struct mqtt_leader *l, struct mqtt_session *s, const struct mqtt_entry *e, bool is_pubrec)
{
	if (e->position != s->suspect_ids.canary) return;
	if (is_pubrec)
		suspect_ids_end_probe(l, s);
	else
		s->suspect_ids.canary = 0;
}

/* Paho for Python answers no PUBREL with an unknown id if its application acknowledges messages. */
void mqtt_suspect_ids_tick(struct mqtt_leader *l)
{
	l->tick_count++;
	for (struct list *at; (at = list_first(&l->probing)) != NULL;) {
		struct mqtt_session *s = CONTAINER_OF(at, struct mqtt_session, suspect_ids.link);
		if (s->suspect_ids.due_tick > l->tick_count) return;
		suspect_ids_stop_waiting(s);
		s->suspect_ids.is_ignored = true;
		mqtt_queue_wake(l, s);
	}
}

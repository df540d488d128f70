/* SPDX-License-Identifier: Apache-2.0 */
/* After a rollback, a client may hold the packet id of a delivery with QoS 2 that the store has lost. It would take the next
 * message with that id for a repeat, and drop it. The store cannot know these ids, so all are doubtful until the client has
 * read a PUBREL for them. A probe sends these PUBRELs for a range of positions, before the first is delivered with QoS 2.
 *
 *   doubtful ──probe──┬─ the last PUBCOMP ───────────────────────────────┬──> free, committed ──> deliveries
 *                     └─ no answer ──> one delivery, the witness: PUBREC ─┘
 *
 * A probe is repeated over a new connection or link. That doubles no message but a witness. Its frame is too small to
 * congest the link, so each node has a limit for the ids of its unanswered probes. */
#include "leader.h"

enum {
	PROBE_AHEAD_MIN = 32,
	PROBE_REFUSALS_MAX = 3,
	NODE_PROBED_IDS_MAX = 128 * 1024, /* the last probe may exceed it */
	/* Longer than a link may be silent, so that a lost answer does not make a witness. Ticks stand still while the
	 * process does. */
	PROBE_WAIT_TICKS = 60,
};

static void doubt_record(struct mqtt_leader *l, struct mqtt_session *s)
{
	(void)mqtt_store_put(l, &(struct mqtt_item) { RECORD_MQTT_DOUBT, .session = s->number,
					.position = s->doubt.after, .id = s->doubt.count });
}

/* A session that ends with its connection cannot outlast a rollback. */
void mqtt_doubt_begin(struct mqtt_session *s, uint64_t sent_max)
{
	struct mqtt_doubt *d = &s->doubt;
	if (mqtt_session_is_group(s) || s->expiry_s == 0) return;
	d->after = d->count ? u64_min(d->after, sent_max) : sent_max;
	d->count = UINT16_MAX;
}

/* Some libraries, such as rumqttc, end the connection at a PUBREL for an unknown id, and would never get a message again. */
void mqtt_doubt_on_disconnect(struct mqtt_leader *l, struct mqtt_session *s)
{
	struct mqtt_doubt *d = &s->doubt;
	if (!d->probe_last || d->is_ignored) return;
	d->refusal_count++;
	if (d->refusal_count < PROBE_REFUSALS_MAX) return;

	d->count = d->refusal_count = 0;
	mqtt_account_warn(l->account,
		"client \"%.*s\" may drop messages with QoS 2 whose packet ids it holds from before the restore, "
		"because it "
		"disconnects when they are released",
		SLICE_FMT(slice_from(s->name, (size_t)slice_find(s->name, 0) + 1)));
}

bool mqtt_node_can_probe(const struct mqtt_node *n) { return n->probed_id_count < NODE_PROBED_IDS_MAX; }

static void doubt_stop_waiting(struct mqtt_session *s)
{
	struct mqtt_doubt *d = &s->doubt;
	if (!list_is_linked(&d->link)) return;
	ASSERT(s->node->probed_id_count >= d->probe_last - d->after);
	s->node->probed_id_count -= d->probe_last - d->after;
	list_remove(&d->link);
}

void mqtt_doubt_cancel_probe(struct mqtt_session *s)
{
	doubt_stop_waiting(s);
	s->doubt.probe_last = s->doubt.witness = 0;
}

/* The probe includes the ids of earlier entries with QoS 1, which may come again with QoS 2. Half of the node's limit is
 * kept for short probes, so that a few silent clients with long queues do not delay all others. */
static void doubt_probe(struct mqtt_leader *l, struct mqtt_session *s, const struct mqtt_entry *e)
{
	struct mqtt_doubt *d = &s->doubt;
	const uint64_t ahead_max =
		s->node->probed_id_count < NODE_PROBED_IDS_MAX / 2 ? MQTT_PROBE_AHEAD_MAX : PROBE_AHEAD_MIN;
	const uint64_t ahead = u64_min(u64_max(s->queue.last_position - e->position + 1, PROBE_AHEAD_MIN), ahead_max);
	if (d->count == UINT16_MAX)
		d->after = e->position - 1; /* all ids are doubtful, so the range may begin anywhere */
	d->probe_last = u64_min(e->position - 1 + ahead, d->after + d->count);
	mqtt_link_put(&s->node->connection, &(struct mqtt_item) { FRAME_MQTT_PROBE, .connection = s->connection,
						    .position = d->after, .id = d->probe_last - d->after });
	s->node->probed_id_count += d->probe_last - d->after;
	d->due_tick = l->tick_count + PROBE_WAIT_TICKS;
	list_push_back(&l->probing, &d->link);
}

static bool doubt_concerns(const struct mqtt_doubt *d, const struct mqtt_entry *e)
{
	return e->qos == 2 && e->message && d->count && e->position > d->after;
}

enum mqtt_doubt_verdict mqtt_doubt_check(struct mqtt_leader *l, struct mqtt_session *s, const struct mqtt_entry *e)
{
	struct mqtt_doubt *d = &s->doubt;
	if (!doubt_concerns(d, e)) return DOUBT_SEND;
	if (d->is_ignored && !d->witness && d->probe_last < e->position) mqtt_doubt_cancel_probe(s);
	if (!d->probe_last && !mqtt_node_can_probe(s->node)) return DOUBT_WAIT_FOR_NODE;
	if (!d->probe_last) doubt_probe(l, s, e);
	return d->is_ignored && !d->witness ? DOUBT_SEND : DOUBT_WAIT_FOR_CLIENT;
}

void mqtt_doubt_on_sent(struct mqtt_session *s, const struct mqtt_entry *e)
{
	if (!doubt_concerns(&s->doubt, e)) return;
	ASSERT(s->doubt.probe_last && s->doubt.is_ignored && !s->doubt.witness);
	s->doubt.witness = e->position;
}

/* Deliveries wait for the record. Otherwise the next leader could probe an id that is in use. */
static void doubt_end_probe(struct mqtt_leader *l, struct mqtt_session *s)
{
	struct mqtt_doubt *d = &s->doubt;
	ASSERT(d->probe_last > d->after && d->probe_last - d->after <= d->count);
	doubt_stop_waiting(s);
	d->count = (uint16_t)(d->count - (d->probe_last - d->after));
	d->after = d->probe_last;
	d->refusal_count = 0;
	mqtt_doubt_cancel_probe(s);
	doubt_record(l, s);
	s->batch = l->store.last_batch;
}

void mqtt_doubt_on_pubcomp(struct mqtt_leader *l, struct mqtt_session *s, uint16_t id)
{
	if (!s->doubt.probe_last || mqtt_packet_id(s->doubt.probe_last) != id) return;
	s->doubt.is_ignored = false;
	doubt_end_probe(l, s);
}

void mqtt_doubt_on_answer(struct mqtt_leader *l, struct mqtt_session *s, const struct mqtt_entry *e, bool is_pubrec)
{
	if (e->position != s->doubt.witness) return;
	if (is_pubrec)
		doubt_end_probe(l, s);
	else
		s->doubt.witness = 0;
}

/* Paho for Python answers no PUBREL with an unknown id if its application acknowledges messages. */
void mqtt_doubts_tick(struct mqtt_leader *l)
{
	l->tick_count++;
	for (struct list *at; (at = list_first(&l->probing)) != NULL;) {
		struct mqtt_session *s = CONTAINER_OF(at, struct mqtt_session, doubt.link);
		if (s->doubt.due_tick > l->tick_count) return;
		doubt_stop_waiting(s);
		s->doubt.is_ignored = true;
		mqtt_queue_wake(l, s);
	}
}

/* SPDX-License-Identifier: Apache-2.0 */
/* A rollback is a loss of committed records: by a restore, an unplanned switch of regions, or a recovery. The clients have
 * not gone back with the store, so either side may hold a packet id with QoS 2 that the other has released, and would drop
 * the next message with that id. This file detects a rollback, by missing parts or by the identity of the stream that the last leader has recorded, and
 * resets the ids of all sessions. Copies of files show no such sign, so the operator changes
 * jetstream.restored or mqtt.store_generation. */
#include "leader.h"

#include "thebes/origins.h"
#include "thebes/raft_fork.h"
#include "thebes/region.h"

#define COPY_ORIGIN REGION_ORIGIN

void mqtt_rollback_on_part(struct mqtt_leader *l, uint64_t seq)
{
	struct mqtt_rollback *r = &l->rollback;
	if (r->last_seq) r->missing_count += seq - r->last_seq - 1;
	r->last_seq = seq;
}

void mqtt_rollback_on_identity(struct mqtt_leader *l, const struct mqtt_item *record)
{
	struct mqtt_rollback *r = &l->rollback;
	r->identity = (struct mqtt_identity) { record->group, record->request };
	if (record->position >= r->missing_count) r->known_missing_count = r->missing_count;
}

void mqtt_identity_record(struct mqtt_leader *l, uint64_t missing_count)
{
	const struct mqtt_identity *identity = &l->rollback.identity;
	(void)mqtt_store_put(l, &(struct mqtt_item) { RECORD_MQTT_IDENTITY, .group = identity->stream,
					.request = identity->epoch, .position = missing_count });
}

/* The first copy begins epoch 1, while the leader serves. */
static uint64_t identity_epoch(const struct region_state *region) { return u64_max(region->epoch, 1); }

/* After `region forget` the epochs begin again. With the old one, the next planned switch would look like a rollback. */
void mqtt_rollback_tick(struct mqtt_leader *l)
{
	struct mqtt_rollback *r = &l->rollback;
	struct region_state region;
	if (r->identity.epoch <= 1) return;
	region_state_load(&region, l->stores->catalogue, l->account->account->name);
	if (identity_epoch(&region) < r->identity.epoch) {
		r->identity.epoch = identity_epoch(&region);
		mqtt_identity_record(l, 0);
	}
	region_state_deinit(&region);
}

/* A planned switch changes the stream, and loses nothing. */
static bool identity_continues(
	const struct mqtt_identity *now, const struct mqtt_identity *last, bool was_copy, bool is_planned)
{
	if (now->stream != last->stream) return was_copy && is_planned && now->epoch == last->epoch + 1;
	return !was_copy || now->epoch <= last->epoch;
}

/* Forgets the ids that the client has used, and lets queued deliveries wait for a probe too. */
static void rollback_reset_session(struct mqtt_leader *l, struct mqtt_session *s)
{
	struct mqtt_queue *q = &s->queue;
	struct list *first = list_first(&q->waiting);
	if (mqtt_session_is_group(s)) return;
	mqtt_received_forget_all(l, s);
	mqtt_suspect_ids_begin(
		s, first ? CONTAINER_OF(first, struct mqtt_entry, link)->position - 1 : q->last_position);
	mqtt_session_record(l, s, 0);
}

/* Connections end, because their edges have positions and requests from the lost time. */
static void rollback_reset_sessions(struct mqtt_leader *l)
{
	if (list_is_empty(&l->sessions)) return;
	mqtt_account_warn(l->account,
		"messages with QoS 2 may arrive twice, because the stream %s was restored, promoted or recovered",
		MQTT_STORE_NAME);
	LIST_EACH (at, &l->sessions) rollback_reset_session(l, CONTAINER_OF(at, struct mqtt_session, link));
	LIST_EACH (at, &l->nodes) mqtt_node_detach_unresumed(l, CONTAINER_OF(at, struct mqtt_node, link));
}

/* The new identity is in one batch with the changes of the sessions. */
void mqtt_rollback_check(struct mqtt_leader *l, const struct stream *stream)
{
	struct mqtt_rollback *r = &l->rollback;
	const struct mqtt_identity last = r->identity;
	struct region_state region;
	uint8_t inputs[24];
	le64_put(inputs, l->store.group);
	le64_put(inputs + 8, (uint64_t)stream_created_ns(stream));
	le64_put(inputs + 16, raft_fork_of(l->store.term));
	region_state_load(&region, l->stores->catalogue, l->account->account->name);
	const uint64_t generation = (uint64_t)l->stores->conf->mqtt.store_generation ^ stream_put_back_label(stream);
	r->identity.stream = hash_bytes(inputs, sizeof inputs, generation) | 1;
	r->identity.epoch = identity_epoch(&region);
	mqtt_rollback_on_part(l, l->store.next_seq);
	const bool was_copy = stream_origin(stream, COPY_ORIGIN).generation != 0;
	const bool is_whole = last.stream && r->missing_count == r->known_missing_count &&
			      identity_continues(&r->identity, &last, was_copy, !region.is_unplanned);
	region_state_deinit(&region);
	if (!is_whole || last.stream != r->identity.stream || last.epoch != r->identity.epoch)
		mqtt_identity_record(l, r->missing_count);
	if (!is_whole) rollback_reset_sessions(l);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The frames of an edge, on the leader. An edge repeats its unanswered requests over a new link, as a client repeats its
 * packets over a new connection, so each request may come twice. */
#include "leader.h"

#include "thebes/auth_principal.h"

static void request_close(struct mqtt_node *node, const struct mqtt_item *frame, enum mqtt_reason why)
{
	mqtt_link_put(&node->connection,
		&(struct mqtt_item) { FRAME_MQTT_CLOSE, .connection = frame->connection, .reason = why });
}

/* ---- connections ---- */

static void request_note_hangup(struct mqtt_session *s, const struct mqtt_item *frame)
{
	s->has_hung_up = frame->flags & ITEM_HUNG_UP;
	if (s->has_hung_up) mqtt_session_set_responder(s, false);
}

static uint16_t request_window(const struct mqtt_item *frame)
{
	return (uint16_t)u64_min(u64_max(frame->window, 1), MQTT_WINDOW_MAX);
}

/* The commit of the batch shows that this node still leads. A deposed leader could probe ids that are in use. */
static void request_resume(struct mqtt_leader *l, struct mqtt_session *s, const struct mqtt_item *frame)
{
	list_remove(&s->link_by_node);
	list_push_back(&s->node->resumed, &s->link_by_node);
	list_remove_if_linked(&s->link_by_wait);
	s->is_resumed = true;
	s->batch = mqtt_store_batch(l)->number;
	s->window = request_window(frame);
	mqtt_session_set_responder(s, !(frame->flags & ITEM_NO_RESPONSES));
	request_note_hangup(s, frame);
	s->queue.unknown_position = 0;
	mqtt_queue_rewind(l, s, frame->position);
	mqtt_queue_wake(l, s);
}

/* A will is queued also beyond the limit of memory. A full account still needs its subscribers, which may have
 * wills, so these are refused only far beyond the limit. */
static bool request_has_room_for_will(const struct mqtt_leader *l)
{
	return l->totals.memory_bytes / 2 < mqtt_leader_memory_bytes_max(l);
}

/* Returns NULL if there is no room for another session. */
static struct mqtt_session *request_take_session(
	struct mqtt_leader *l, struct mqtt_node *node, const struct mqtt_item *frame, struct slice name)
{
	struct mqtt_session *s = map_get(&l->by_name, name);
	if (frame->payload.n && !request_has_room_for_will(l)) return NULL;
	if (s && frame->flags & ITEM_CLEAN) {
		mqtt_session_end(l, s, MQTT_TAKEN_OVER);
		s = NULL;
	} else if (s &&
		   !(s->connection ? mqtt_session_detach(l, s, MQTT_TAKEN_OVER) : mqtt_session_follow_clock(l, s))) {
		s = NULL;
	}
	/* A client without a stored session can still connect to a full account, and remove retained messages. */
	if (!s && frame->expiry_s && !mqtt_leader_has_room(l, frame->name.n + frame->payload.n)) return NULL;
	const bool was_present = s != NULL;
	if (!s) s = mqtt_session_new(l, ++l->store.last_id, name);
	mqtt_session_set_role(l, s, principal_tag(frame->user));
	s->was_present = was_present;
	s->expiry_s = (uint32_t)frame->expiry_s;
	s->window = request_window(frame);
	s->offline_ms = 0;
	mqtt_session_bind(l, s, node->id, frame->connection);
	mqtt_session_set_will(l, s, frame->payload, frame->user, frame->delay_s);
	mqtt_session_schedule(l, s);
	mqtt_session_record(l, s, 0);
	return s;
}

/* The first attempt of a repeated CONNECT may have succeeded, and its connection may have ended since. A second success
 * would publish its will again, and take the session from a newer connection or discard it. */
static bool request_may_be_outdated(const struct mqtt_item *frame, bool has_session)
{
	return frame->flags & ITEM_DUPLICATE && (frame->payload.n || has_session);
}

static void request_connect(struct mqtt_leader *l, struct mqtt_node *node, struct mqtt_session *s,
	const struct mqtt_item *frame, struct mqtt_requester requester)
{
	struct buf name = { 0 };
	const bool is_new =
		!s && frame->connection && slice_find(frame->name, 0) >= 0 && frame->name.p[0] != MQTT_GROUP_MARK;
	const bool is_outdated =
		is_new && request_may_be_outdated(frame, mqtt_session_of_login(l, frame, &name) != NULL);
	if (is_new && !is_outdated) s = request_take_session(l, node, frame, buf_slice(&name));
	buf_deinit(&name);
	if (!s) {
		request_close(node, frame, is_outdated ? MQTT_UNAVAILABLE : MQTT_QUOTA_EXCEEDED);
		return;
	}
	request_resume(l, s, frame);
	mqtt_store_answer(l, requester,
		(struct mqtt_item) { .flags = s->was_present ? ITEM_PRESENT : 0, .window = s->subscription_count });
}

static void request_detach(struct mqtt_leader *l, struct mqtt_session *s, const struct mqtt_item *frame)
{
	if (frame->flags & ITEM_EXPIRES) s->expiry_s = (uint32_t)frame->expiry_s;
	if (frame->flags & ITEM_NO_WILL) mqtt_session_set_will(l, s, SLICE_NULL, SLICE_NULL, 0);
	(void)mqtt_session_detach(l, s, MQTT_SUCCESS);
}

void mqtt_node_detach_unresumed(struct mqtt_leader *l, struct mqtt_node *node)
{
	while (!list_is_empty(&node->unresumed))
		(void)mqtt_session_detach(
			l, CONTAINER_OF(node->unresumed.next, struct mqtt_session, link_by_node), MQTT_SUCCESS);
}

/* ---- acknowledgements ---- */

static void request_ack(struct mqtt_leader *l, struct mqtt_session *s, const struct mqtt_item *frame)
{
	const struct mqtt_session *group = frame->flags & ITEM_REVOKED ? mqtt_session_find(l, frame->group) : NULL;
	struct mqtt_subscription *u = group ? mqtt_subscription_find(l, s, slice_from(group->name, 1)) : NULL;
	struct mqtt_entry *e = frame->id ? mqtt_queue_find_id(s, (uint16_t)frame->id) : NULL;
	if (e && group && e->group == group->number)
		mqtt_queue_hand_back(l, s, e);
	else if (e)
		mqtt_queue_remove(l, s, e);
	if (u) mqtt_subscription_remove(l, u);
}

static enum mqtt_reason request_pubrec(struct mqtt_leader *l, struct mqtt_session *s, uint16_t id)
{
	struct mqtt_entry *e = mqtt_queue_find_id(s, id);
	if (!e || e->qos != 2) return MQTT_ID_NOT_FOUND;
	mqtt_suspect_ids_on_answer(l, s, e, true);
	mqtt_queue_release(l, s, e);
	return MQTT_SUCCESS;
}

static void request_pubcomp(struct mqtt_leader *l, struct mqtt_session *s, uint16_t id)
{
	struct mqtt_entry *e = mqtt_queue_find_id(s, id);
	if (e && !e->message)
		mqtt_queue_remove(l, s, e);
	else
		mqtt_suspect_ids_on_pubcomp(l, s, id);
}

/* ---- subscriptions ---- */

static uint8_t request_subscribe(
	struct mqtt_leader *l, struct mqtt_session *s, const struct mqtt_item *frame, const struct mqtt_item *filter)
{
	const bool is_new = !mqtt_subscription_find(l, s, filter->name);
	const uint8_t options = (uint8_t)filter->flags;
	mqtt_queue_sweep(l, s);
	if ((is_new && s->subscription_count >= frame->window) ||
		s->queue.count >= l->stores->conf->mqtt.queued_msgs_max || !mqtt_leader_has_memory(l))
		return MQTT_QUOTA_EXCEEDED;
	const struct mqtt_subscription *u = mqtt_subscription_set(l, s, filter->name, options, (uint32_t)frame->id);
	if (!u) return MQTT_FILTER_INVALID;
	if (!u->filter->group_name.n && !(options & MQTT_OPTION_NO_RETAINED) &&
		(is_new || !(options & MQTT_OPTION_RETAINED_IF_NEW)))
		mqtt_retained_enqueue(l, u);
	return options & MQTT_OPTION_QOS;
}

static uint8_t request_unsubscribe(struct mqtt_leader *l, struct mqtt_session *s, struct slice filter)
{
	struct mqtt_subscription *u = mqtt_subscription_find(l, s, filter);
	if (!u) return MQTT_NO_SUBSCRIPTION;
	mqtt_subscription_remove(l, u);
	return MQTT_SUCCESS;
}

static void request_filters(
	struct mqtt_leader *l, struct mqtt_session *s, const struct mqtt_item *frame, struct buf *reasons)
{
	struct mqtt_item filter;
	for (struct slice left = frame->payload; mqtt_item_take(&left, &filter);)
		buf_append_byte(reasons, filter.reason ? (uint8_t)filter.reason
					 : frame->kind == FRAME_MQTT_SUBSCRIBE
						 ? request_subscribe(l, s, frame, &filter)
						 : request_unsubscribe(l, s, filter.name));
}

/* ---- all frames ---- */

static void request_run_in_session(
	struct mqtt_leader *l, struct mqtt_session *s, const struct mqtt_item *frame, struct mqtt_requester requester)
{
	struct buf reasons = { 0 };
	struct mqtt_item answer = { 0 };
	mqtt_queue_wake(l, s);
	switch (frame->kind) {
	case FRAME_MQTT_RESUME: request_resume(l, s, frame); break;
	case FRAME_MQTT_DETACH: request_detach(l, s, frame); break;
	case FRAME_MQTT_PUBREL: mqtt_received_remove(l, s, (uint16_t)frame->id); break;
	case FRAME_MQTT_PUBREC: answer.reason = request_pubrec(l, s, (uint16_t)frame->id); break;
	case FRAME_MQTT_PUBCOMP: request_pubcomp(l, s, (uint16_t)frame->id); break;
	case FRAME_MQTT_WRITTEN:
		s->queue.written_bytes = u64_min(frame->sent, s->queue.passed_bytes);
		if (frame->flags & ITEM_HUNG_UP) request_note_hangup(s, frame);
		break;
	case FRAME_MQTT_ACK: request_ack(l, s, frame); break;
	case FRAME_MQTT_SUBSCRIBE:
	case FRAME_MQTT_UNSUBSCRIBE:
		request_filters(l, s, frame, &reasons);
		answer = (struct mqtt_item) { .payload = buf_slice(&reasons), .window = s->subscription_count };
		break;
	default: break;
	}
	mqtt_store_answer(l, requester, answer);
	buf_deinit(&reasons);
}

/* The message is published like one of a session that has just ended. Without a session a repeat cannot be recognised, so one
 * with QoS 2 is refused. */
static void request_publish_without_session(
	struct mqtt_leader *l, struct mqtt_node *node, const struct mqtt_item *frame, struct mqtt_requester requester)
{
	struct mqtt_session ended = { .number = ++l->store.last_id, .node = node };
	struct mqtt_item publish = *frame;
	publish.id = 0;
	if (frame->qos == 2 && frame->flags & ITEM_DUPLICATE) {
		diag_count(l->stores->diag, COUNTER_mqtt_refused);
		mqtt_store_answer(l, requester, (struct mqtt_item) { .reason = MQTT_FAILED });
	} else {
		mqtt_publish_accept(l, &ended, &publish, requester);
	}
}

void mqtt_request_run(struct mqtt_leader *l, struct mqtt_node *node, const struct mqtt_item *frame)
{
	const struct mqtt_requester requester = { node->id, node->connection.id, frame->connection, frame->request };
	struct mqtt_session *s = map_get(&l->by_connection, map_key_u64(&frame->connection));
	if (frame->kind == FRAME_MQTT_SYNCED)
		mqtt_node_detach_unresumed(l, node);
	else if (frame->kind == FRAME_MQTT_TRAFFIC)
		mqtt_node_on_traffic(node, frame);
	else if (frame->kind == FRAME_MQTT_CONNECT && (!s || s->node == node))
		request_connect(l, node, s, frame, requester);
	else if (!s && frame->kind == FRAME_MQTT_PUBLISH && frame->flags & ITEM_OUTLIVES_SESSION)
		request_publish_without_session(l, node, frame, requester);
	else if (!s || s->node != node)
		request_close(node, frame, frame->kind == FRAME_MQTT_RESUME ? MQTT_UNAVAILABLE : MQTT_TAKEN_OVER);
	else if (frame->kind == FRAME_MQTT_PUBLISH)
		mqtt_publish_accept(l, s, frame, requester);
	else
		request_run_in_session(l, s, frame, requester);
}

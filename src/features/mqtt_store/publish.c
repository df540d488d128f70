/* SPDX-License-Identifier: Apache-2.0 */
/* A message may be meant for a station, for MQTT sessions and for NATS subscribers, and the messages of a topic must
 * keep their order for all of them. So each message of a client, each will and each message from NATS passes the
 * leader here. One that waits for its station continues in station_writer.c. */
#include "leader.h"

#include "thebes/auth_principal.h"
#include "thebes/own_headers.h"
#include "thebes/station_inbox.h"

/* A session with several matching subscriptions gets one copy. */
struct receiver {
	struct mqtt_session *session;
	uint8_t qos;
	bool keeps_retain;
	struct buf ids;
};

static struct mqtt_item publish_record_of(struct mqtt_leader *l, const struct mqtt_message *m)
{
	struct mqtt_item record;
	const bool is_viewed = m->pinned && mqtt_message_view(l, m, &record);
	ASSERT(is_viewed);
	return record;
}

/* ---- MQTT subscribers ---- */

static void publish_add_receiver(struct mqtt_leader *l, const struct mqtt_message *m, const struct mqtt_subscription *u)
{
	enum { IDS_BYTES_MAX = 16 * 1024 };
	struct mqtt_session *s = u->session;
	if (s->match_message != m->id) {
		s->match_message = m->id;
		s->match_index = l->receivers.count;
		array_push(&l->receivers, (struct receiver) { .session = s });
	}
	struct receiver *r = l->receivers.items + s->match_index;
	r->qos = (uint8_t)u64_max(r->qos, u64_min(m->qos, u->options & MQTT_OPTION_QOS));
	r->keeps_retain |= (u->options & MQTT_OPTION_KEEP_RETAIN) != 0;
	if (r->ids.n < IDS_BYTES_MAX) mqtt_queue_put_id(&r->ids, u->id);
}

/* A member that has room gets the message at once, so that no later one overtakes it: one with QoS 0 bypasses the group's
 * queue, and so does one for another subscription of the member. */
static void publish_to_group(struct mqtt_leader *l, struct mqtt_message *m, struct mqtt_filter *f, uint64_t batch)
{
	struct mqtt_session *group = map_get(&l->by_name, f->group_name);
	if (!group) return;

	if (m->qos) {
		if (!mqtt_queue_admit(l, group)) return;
		mqtt_queue_add(l, group, m, (struct mqtt_item) { .qos = m->qos }, batch);
		if (group->queue.count == 1) mqtt_queue_serve(l, group);
	} else {
		const struct mqtt_subscription *u = mqtt_group_next_member(f, false);
		if (u) mqtt_queue_add_for(l, u, m, (struct mqtt_item) { .group = group->number }, batch);
	}
}

/* Returns false if no filter matches. Deliveries with QoS 0 wait for `batch`. */
static bool publish_distribute(
	struct mqtt_leader *l, struct mqtt_message *m, struct slice subject, uint64_t publisher, uint64_t batch)
{
	struct mqtt_filter *const *filters;
	const size_t count = mqtt_filters_match(l, subject, &filters);
	l->receivers.count = 0;
	for (size_t i = 0; i < count; i++) {
		if (filters[i]->group_name.n) {
			publish_to_group(l, m, filters[i], batch);
			continue;
		}
		LIST_EACH (at, &filters[i]->subscriptions) {
			const struct mqtt_subscription *u = CONTAINER_OF(at, struct mqtt_subscription, link_by_filter);
			if (!(u->options & MQTT_OPTION_NO_LOCAL) || u->session->number != publisher)
				publish_add_receiver(l, m, u);
		}
	}
	for (size_t i = 0; i < l->receivers.count; i++) {
		struct receiver *r = &l->receivers.items[i];
		if (r->qos == 0 || mqtt_queue_admit(l, r->session))
			mqtt_queue_add(l, r->session, m,
				(struct mqtt_item) { .qos = r->qos,
					.flags = m->is_retained && r->keeps_retain ? ITEM_RETAINED : 0,
					.ids = buf_slice(&r->ids) },
				batch);
		buf_deinit(&r->ids);
	}
	l->stores->clients->net->work += l->receivers.count;
	return count > 0;
}

/* A message with QoS 0 is never refused, so its limits apply here. Those of a will have been applied. */
static bool publish_may_retain(struct mqtt_leader *l, const struct mqtt_message *m, uint64_t publisher)
{
	if (m->qos || !publisher) return true;
	if (l->store.unproposed_bytes <= MQTT_UNPROPOSED_BYTES_MAX && mqtt_leader_has_room(l, m->bytes)) return true;
	diag_count(l->stores->diag, COUNTER_mqtt_refused);
	return false;
}

/* A message that cannot be kept still removes the outdated one (MQTT-3.3.1-7 of version 3.1.1). */
static void publish_retain(
	struct mqtt_leader *l, struct mqtt_message *m, const struct mqtt_item *record, uint64_t publisher)
{
	if (!m->is_retained) return;
	const bool is_kept = record->payload.n && publish_may_retain(l, m, publisher);
	if (is_kept && !m->seq) mqtt_message_store(l, m, record);
	mqtt_retained_set(l, record->subject, is_kept ? m : NULL);
}

bool mqtt_publish_finish(struct mqtt_leader *l, struct mqtt_message *m, uint64_t publisher)
{
	ASSERT(!m->outbox_entry);
	const struct mqtt_item record = publish_record_of(l, m);
	const uint64_t batch = mqtt_store_batch(l)->number;
	if (!publisher) l->will_batch = batch;
	publish_retain(l, m, &record, publisher);
	mqtt_store_route_after_commit(l, m);
	return publish_distribute(l, m, record.subject, publisher ? publisher : record.session, batch);
}

/* ---- NATS clients ---- */

void mqtt_publish_header(const struct mqtt_leader *l, struct buf *to, const struct mqtt_item *record)
{
	const uint64_t left_ms = record->time_ms - u64_min(record->time_ms, mqtt_now_ms(l));
	mqtt_header_print(to, record->properties, (unsigned)record->qos,
		record->time_ms ? (int64_t)((left_ms + 999) / 1000) : -1);

	struct buf normal = { 0 };
	if (to->n == 0 || header_normalize(buf_slice(to), &normal).p == to->p) return;
	buf_deinit(to);
	*to = normal;
}

void mqtt_publish_route(struct mqtt_leader *l, struct mqtt_message *m)
{
	const struct mqtt_item record = publish_record_of(l, m);
	struct account *account = l->account->account;
	struct buf header = { 0 };
	mqtt_publish_header(l, &header, &record);
	(void)account_publish(account, &(struct msg) { .subject = record.subject,
					       .header = buf_slice(&header),
					       .payload = record.payload,
					       .from = &l->sink,
					       .account = account,
					       .flags = MSG_FROM_MQTT | (m->is_stationed ? MSG_STORED_BY_MQTT : 0) });
	buf_deinit(&header);
}

static struct mqtt_message *publish_new_message(struct mqtt_leader *l, const struct mqtt_item *frame)
{
	const uint64_t id = ++l->store.last_id;
	return mqtt_message_new(l, id,
		&(struct mqtt_item) { RECORD_MQTT_MESSAGE, .session = frame->session, .message = id, .qos = frame->qos,
			.flags = frame->flags & ITEM_RETAINED,
			.time_ms =
				frame->flags & ITEM_EXPIRES ? mqtt_now_ms(l) + u64_max(frame->expiry_s * 1000, 500) : 0,
			.subject = frame->subject, .properties = frame->properties, .payload = frame->payload });
}

/* The deliveries of consumers are left out: they need further rights, and an acknowledgement that MQTT does not have. */
bool mqtt_publish_is_for_sessions(const struct mqtt_leader *l, const struct msg *in)
{
	if (in->from == &l->sink || l->phase != LEADER_SERVING || in->to.n || in->audience == MSG_FOR_NOBODY)
		return false;
	if (slice_has_prefix(in->subject, SLICE("_GR_.")) || slice_eq(in->subject, AUTH_CALLOUT_SUBJECT)) return false;
	if (mqtt_subject_is_of_broker(in->subject)) return false; /* only the leader knows these statistics */
	if (!subject_is_literal(in->subject) || in->subject.n > MQTT_SUBJECT_BYTES_MAX) return false;
	return in->flags & MSG_FROM_PEER || mqtt_may_cross(l->stores, l->account->account, CLUSTER_EXPORT, in->subject);
}

bool mqtt_publish_from_nats(struct mqtt_leader *l, const struct msg *in)
{
	if (!mqtt_publish_is_for_sessions(l, in)) return false;
	const struct slice qos = in->header.n ? header_get(in->header, MQTT_QOS_HEADER) : SLICE_NULL;
	struct mqtt_item frame = { .subject = in->subject, .payload = in->payload };
	struct buf properties = { 0 };
	const bool has_reply = auth_can_reply(in->reply) || slice_has_prefix(in->reply, SLICE("_R_."));
	const int64_t expiry_s = mqtt_properties_of_header(&properties, in->header, has_reply ? in->reply : SLICE_NULL);
	frame.qos = slice_eq(qos, SLICE("2")) ? 2 : slice_eq(qos, SLICE("1"));
	frame.properties = buf_slice(&properties);
	frame.flags = expiry_s >= 0 ? ITEM_EXPIRES : 0;
	frame.expiry_s = expiry_s >= 0 ? (uint64_t)expiry_s : 0;
	const size_t bytes = frame.payload.n + properties.n;
	const bool fits = bytes <= l->stores->clients->options.max_payload_bytes + 64 * KIB &&
			  (frame.qos == 0 || mqtt_leader_has_room(l, bytes));
	if (fits) {
		struct mqtt_message *m = publish_new_message(l, &frame);
		(void)publish_distribute(l, m, in->subject, 0, frame.qos ? mqtt_store_batch(l)->number : 0);
		mqtt_message_unpin(l, m);
		mqtt_message_unref(l, m);
	} else {
		diag_count(l->stores->diag, COUNTER_mqtt_dropped);
	}
	buf_deinit(&properties);
	return fits;
}

/* ---- publishes of MQTT clients ---- */

/* Nobody awaits an answer, so only a change of the retained message is stored. */
static void publish_at_once(struct mqtt_leader *l, const struct mqtt_item *frame, uint64_t publisher)
{
	struct mqtt_message *m = publish_new_message(l, frame);
	const struct mqtt_item record = publish_record_of(l, m);
	publish_retain(l, m, &record, publisher);
	(void)publish_distribute(l, m, record.subject, publisher, 0);

	const bool is_deferred = mqtt_store_route_in_order(l, m);
	if (!is_deferred) {
		mqtt_publish_route(l, m);
		mqtt_message_unpin(l, m);
	}
	mqtt_message_unref(l, m);
}

/* A message with QoS 0 waits for a station only behind an earlier one of its topic, which it must not overtake. */
static void publish_with_qos0(struct mqtt_leader *l, const struct mqtt_item *frame, uint64_t publisher)
{
	const struct slice station = mqtt_pending_station(l, frame->subject);
	if (!station.n && publisher) {
		publish_at_once(l, frame, publisher);
		return;
	}
	if (station.n && !mqtt_writer_has_room_for_qos0(l, station)) {
		diag_count(l->stores->diag, COUNTER_mqtt_dropped);
		return;
	}

	struct mqtt_message *m = publish_new_message(l, frame);
	if (station.n) {
		mqtt_message_store(l, m, NULL);
		mqtt_outbox_entry_add(l, m, station, publisher, 0);
	} else {
		(void)mqtt_publish_finish(l, m, publisher); /* a will follows the commit of its removal */
	}
	mqtt_message_unref(l, m);
}

/* Returns the stream that takes the subject; empty if there is none. The inbox of a flow takes no published messages. */
static struct slice publish_find_station(const struct mqtt_leader *l, struct slice subject)
{
	const struct slice pending = mqtt_pending_station(l, subject);
	if (pending.n) return pending; /* also if that station has just lost the subject */

	const struct stations *stations = l->stores->stations;
	const struct slice account = l->account->account->name;
	const struct slice name = slice_of_str(stations_overlap(stations, account, subject, SLICE_NULL));
	const struct station *inbox = stream_name_is_of_inbox(name) ? stations_find_any(stations, account, name) : NULL;
	return inbox && station_is_inbox(inbox) ? SLICE_NULL : name;
}

/* Returns true if a repeated packet with QoS 2 gets the answer that the first one still awaits. On the same connection and
 * link it needs none of its own for that, because the edge answers in order. */
static bool publish_takes_over_outbox_entry(
	struct mqtt_leader *l, const struct mqtt_session *from, uint16_t id, struct mqtt_requester requester)
{
	const struct mqtt_message *m = mqtt_outbox_entry_find(l, from->number, id);
	struct mqtt_outbox_entry *outbox_entry = m ? m->outbox_entry : NULL;
	if (!outbox_entry || (outbox_entry->requester.link == requester.link &&
				     outbox_entry->requester.connection == requester.connection))
		return false;
	outbox_entry->requester = requester;
	return true;
}

void mqtt_publish_accept(struct mqtt_leader *l, struct mqtt_session *from, const struct mqtt_item *frame,
	struct mqtt_requester requester)
{
	const uint64_t publisher = from ? from->number : 0;
	const uint16_t id = from && frame->qos == 2 ? (uint16_t)frame->id : 0;
	const bool is_repeat = id && mqtt_received_is_repeat(from, frame);
	if (!subject_is_literal(frame->subject)) return;
	if (from && requester.node != l->stores->stations->self && !is_repeat &&
		!mqtt_may_cross(l->stores, l->account->account, CLUSTER_IMPORT, frame->subject)) {
		diag_count(l->stores->diag, COUNTER_mqtt_refused);
		mqtt_store_answer(l, requester,
			(struct mqtt_item) { .reason = MQTT_NOT_AUTHORIZED,
				.name = SLICE("cluster.permissions denies the import of this topic") });
		return;
	}
	if (frame->qos == 0) {
		publish_with_qos0(l, frame, publisher);
		return;
	}
	if (is_repeat) {
		if (!publish_takes_over_outbox_entry(l, from, id, requester))
			mqtt_store_answer(l, requester, (struct mqtt_item) { 0 });
		return;
	}
	const struct slice station = publish_find_station(l, frame->subject);
	const bool frees_room = !from || (frame->flags & ITEM_RETAINED && frame->payload.n == 0 &&
						 mqtt_retained_get(l, frame->subject));
	const bool has_room = frees_room || mqtt_leader_has_room(l, frame->payload.n + frame->properties.n);
	if (!has_room || (from && station.n && !mqtt_writer_is_working(l, station))) {
		diag_count(l->stores->diag, COUNTER_mqtt_refused);
		mqtt_store_answer(l, requester,
			(struct mqtt_item) { .reason = has_room ? MQTT_FAILED : MQTT_QUOTA_EXCEEDED,
				.name = has_room ? SLICE("the station of this topic has no leader")
						 : SLICE("a limit of memory or storage is reached") });
		return;
	}
	struct mqtt_message *m = publish_new_message(l, frame);
	if (from && diag_fault(l->stores->diag, FAULT_bug_mqtt_ack_before_commit))
		mqtt_link_put(&from->node->connection,
			&(struct mqtt_item) {
				FRAME_MQTT_ANSWER, .connection = requester.connection, .request = requester.request });
	if (id) mqtt_received_add(l, from, id, frame->message);
	if (station.n) {
		mqtt_message_store(l, m, NULL);
		mqtt_outbox_entry_add(l, m, station, publisher, id);
		m->outbox_entry->requester = requester;
	} else {
		const bool is_wanted = mqtt_publish_finish(l, m, publisher) || frame->qos == 2 ||
				       router_has_interest(&l->account->account->router, frame->subject, SLICE_NULL);
		mqtt_store_answer(
			l, requester, (struct mqtt_item) { .reason = is_wanted ? MQTT_SUCCESS : MQTT_NO_SUBSCRIBERS });
	}
	mqtt_message_unref(l, m);
}

/* ---- messages of the server ---- */

void mqtt_publish_of_broker(
	struct mqtt_leader *l, struct slice subject, struct slice payload, const struct mqtt_subscription *only)
{
	const struct mqtt_item retained = { .flags = ITEM_RETAINED };
	struct mqtt_message *m = publish_new_message(
		l, &(struct mqtt_item) { .flags = ITEM_RETAINED, .subject = subject, .payload = payload });
	if (only)
		mqtt_queue_add_for(l, only, m, retained, mqtt_store_batch(l)->number);
	else
		(void)publish_distribute(l, m, subject, 0, 0);
	mqtt_message_unref(l, m);
}

/* ---- wills ---- */

enum { WILL_EXCESS_BYTES_MAX = 4 * 1024 * 1024, WILL_COST_BYTES = 256 };

/* A login with the token of the MQTT port has no user, and all rights. */
static bool will_is_allowed(struct mqtt_leader *l, struct slice owner, struct slice subject)
{
	struct account *account = l->account->account;
	const struct conf *conf = l->stores->conf;
	struct auth_session session;
	if (owner.n == 0 && account == account->auth->global && (conf->mqtt.token || conf->websocket.token))
		return true;
	if (!auth_session_of_owner(&session, account, owner)) return false;
	const bool is_allowed = auth_can_publish(&session, subject, io_now_ns(l->stores->io));
	auth_session_release(&session);
	return is_allowed;
}

/* A will has no second attempt, so it may exceed a limit of storage. But a client can leave any number of them. */
static bool will_has_storage(struct mqtt_leader *l, size_t bytes)
{
	if (mqtt_leader_has_storage(l, bytes))
		l->will_excess_bytes = 0;
	else if (l->will_excess_bytes + WILL_COST_BYTES + bytes <= WILL_EXCESS_BYTES_MAX)
		l->will_excess_bytes += WILL_COST_BYTES + bytes;
	else
		return false;
	return true;
}

/* Lowers the will to a message that only connected subscribers get, unless it may be stored. */
static void will_apply_limits(struct mqtt_leader *l, struct mqtt_item *frame)
{
	const bool is_stored = frame->qos || (frame->flags & ITEM_RETAINED && frame->payload.n);
	if (!is_stored || will_has_storage(l, frame->subject.n + frame->properties.n + frame->payload.n)) return;
	diag_count(l->stores->diag, COUNTER_mqtt_refused);
	mqtt_account_warn(l->account, "wills are sent with QoS 0 and not retained, because a limit of JetStream's "
				      "storage is reached: see `thebes mqtt ls`");
	frame->qos = 0;
	if (!(frame->flags & ITEM_RETAINED) || frame->payload.n == 0) return;
	frame->flags &= ~(uint64_t)ITEM_RETAINED;
	mqtt_retained_set(l, frame->subject, NULL); /* the status that the will was to replace */
}

void mqtt_publish_will(struct mqtt_leader *l, struct mqtt_session *s)
{
	struct mqtt_item frame;
	if (!s->will) return;

	const bool is_valid = mqtt_will_view(s->will, &frame);
	if (is_valid && will_is_allowed(l, s->will->owner, frame.subject)) {
		diag_count(l->stores->diag, COUNTER_mqtt_wills);
		will_apply_limits(l, &frame);
		frame.session = s->number; /* No Local holds for a will too (MQTT-3.8.3-3) */
		mqtt_publish_accept(l, NULL, &frame, (struct mqtt_requester) { 0 });
	} else {
		diag_count(l->stores->diag, COUNTER_mqtt_refused);
		mqtt_account_warn(l->account,
			"a will is not published, because user \"%.*s\" is gone or has lost the permission",
			SLICE_FMT(principal_name(s->will->owner)));
	}
	mqtt_session_set_will(l, s, SLICE_NULL, SLICE_NULL, 0);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The packets to a client. Each delivery is checked against the present rights of the connection's user, however long its
 * message has waited. */
#include "edge.h"

#include "thebes/auth_requests.h"

static struct buf *output_begin(struct mqtt_connection *c)
{
	buf_clear(&c->server->packet);
	return &c->server->packet;
}

static bool output_exceeds(const struct mqtt_connection *c, size_t bytes)
{
	return conn_pending_bytes_max(&c->conn) > bytes && conn_pending_bytes(&c->conn) > bytes;
}

/* Deliveries stay below the limit, so only a client that reads no answers to its own packets reaches it. */
static void output_send(struct mqtt_connection *c, const struct buf *packet)
{
	const struct clients *clients = c->server->clients;
	const size_t pending_max = clients->options.max_pending_bytes + MQTT_WINDOW_BYTES_MAX +
				   3 * (size_t)clients->options.max_payload_bytes;
	if (packet->n > c->terms.packet_bytes_max) {
		mqtt_connection_end(c, MQTT_TOO_LARGE, NULL);
		return;
	}
	mqtt_traffic_add(c, TRAFFIC_PACKETS_OUT, TRAFFIC_BYTES_OUT, packet->n);
	conn_write(&c->conn, buf_slice(packet));
	if (output_exceeds(c, pending_max))
		mqtt_connection_end(c, MQTT_QUOTA_EXCEEDED, NULL);
	else if (net_is_flooded(clients->mem_quota))
		net_end_slowest(clients->net, clients->mem_quota);
}

static void output_put_property(struct buf *to, enum mqtt_property_id id, uint64_t number, unsigned bytes)
{
	buf_append_byte(to, (uint8_t)id);
	mqtt_put_number(to, (uint32_t)number, bytes);
}

/* ---- CONNACK, DISCONNECT ---- */

/* Returns the code of a CONNACK of version 3.1.1; 0 if the connection is closed without one. */
static uint8_t output_old_code(enum mqtt_reason why)
{
	switch (why) {
	case MQTT_VERSION_UNSUPPORTED: return 1;
	case MQTT_CLIENT_ID_INVALID: return 2;
	case MQTT_UNAVAILABLE:
	case MQTT_BUSY:
	case MQTT_QUOTA_EXCEEDED: return 3;
	case MQTT_NOT_AUTHORIZED: return 5;
	default: return 0;
	}
}

/* Some reasons exist only for one of the two packets. */
void mqtt_output_refusal(struct mqtt_connection *c, enum mqtt_reason why)
{
	const bool is_early = why == MQTT_SHUTTING_DOWN || why == MQTT_TAKEN_OVER || why == MQTT_BY_ADMINISTRATOR;
	const enum mqtt_reason of_connack = is_early ? MQTT_UNAVAILABLE : why;
	const enum mqtt_reason of_disconnect = why == MQTT_UNAVAILABLE ? MQTT_BUSY : why;
	if (c->phase == PHASE_GREETING) return;
	if (c->has_connack && c->terms.is_v5)
		conn_write(&c->conn, slice_of((uint8_t[]) { MQTT_DISCONNECT << 4, 2, (uint8_t)of_disconnect, 0 }, 4));
	else if (c->terms.is_v5)
		conn_write(&c->conn, slice_of((uint8_t[]) { MQTT_CONNACK << 4, 3, 0, (uint8_t)of_connack, 0 }, 5));
	else if (!c->has_connack && output_old_code(of_connack))
		conn_write(&c->conn, slice_of((uint8_t[]) { MQTT_CONNACK << 4, 2, 0, output_old_code(of_connack) }, 4));
}

static void output_connack(struct mqtt_connection *c, bool has_session)
{
	const struct mqtt_terms_of_client *t = &c->terms;
	struct buf *packet = output_begin(c), body = { 0 }, p = { 0 };
	output_put_property(&p, MQTT_PROPERTY_RECEIVE_MAXIMUM, MQTT_RECEIVE_MAXIMUM, 2);
	output_put_property(&p, MQTT_PROPERTY_ALIAS_MAXIMUM, MQTT_ALIASES_MAX, 2);
	output_put_property(&p, MQTT_PROPERTY_MAXIMUM_PACKET_SIZE, size_max(mqtt_connection_packet_bytes_max(c), 1), 4);
	if (t->has_own_keepalive) output_put_property(&p, MQTT_PROPERTY_SERVER_KEEPALIVE, t->keepalive_s, 2);
	if (t->has_own_expiry) output_put_property(&p, MQTT_PROPERTY_SESSION_EXPIRY, t->expiry_s, 4);
	if (t->rejects_qos2) output_put_property(&p, MQTT_PROPERTY_MAXIMUM_QOS, 1, 1);
	if (t->has_assigned_id) {
		buf_append_byte(&p, MQTT_PROPERTY_ASSIGNED_ID);
		mqtt_put_text(&p, buf_slice(&c->client_id));
	}
	buf_append(&body, (uint8_t[]) { has_session && !t->is_v31, MQTT_SUCCESS }, 2); /* 3.1 has no such flag */
	if (t->is_v5) {
		mqtt_put_varint(&body, p.n);
		buf_append_slice(&body, buf_slice(&p));
	}
	buf_deinit(&p);
	mqtt_put_packet(packet, MQTT_CONNACK, 0, &body);
	output_send(c, packet);
	c->has_connack = true;
	if (c->phase != PHASE_ENDED) mqtt_connection_open(c);
}

/* ---- acknowledgements ---- */

static void output_filter_reasons(struct mqtt_connection *c, enum mqtt_type type, uint16_t id, struct slice reasons)
{
	struct buf *packet = output_begin(c), body = { 0 };
	mqtt_put_number(&body, id, 2);
	if (c->terms.is_v5) mqtt_put_varint(&body, 0);
	for (size_t i = 0; i < reasons.n && (c->terms.is_v5 || type == MQTT_SUBACK); i++)
		buf_append_byte(&body, c->terms.is_v5 || reasons.p[i] < MQTT_FAILED ? reasons.p[i] : MQTT_FAILED);
	mqtt_put_packet(packet, type, 0, &body);
	output_send(c, packet);
}

static void output_ack(struct mqtt_connection *c, enum mqtt_type type, uint16_t id, uint8_t reason, struct slice why)
{
	enum { HEAD_BYTES_MAX = 12 };
	struct buf *packet = output_begin(c);
	if (!c->terms.is_v5) reason = MQTT_SUCCESS;
	const bool has_text = reason && why.n && !c->terms.hides_problems && mqtt_text_is_printable(why) &&
			      HEAD_BYTES_MAX + why.n <= c->terms.packet_bytes_max;
	const size_t properties_bytes = has_text ? 3 + why.n : 0;
	mqtt_put_head(packet, type, type == MQTT_PUBREL ? 2 : 0,
		reason ? 3 + mqtt_varint_bytes(properties_bytes) + properties_bytes : 2);
	mqtt_put_number(packet, id, 2);
	if (reason) {
		buf_append_byte(packet, reason);
		mqtt_put_varint(packet, properties_bytes);
	}
	if (has_text) {
		buf_append_byte(packet, MQTT_PROPERTY_REASON_TEXT);
		mqtt_put_text(packet, why);
	}
	output_send(c, packet);
}

/* Version 3.1.1 cannot refuse a message, and an acknowledgement would claim that it is stored. */
void mqtt_output_answer(struct mqtt_connection *c, enum mqtt_type type, uint16_t id, const struct mqtt_item *answer)
{
	const enum mqtt_reason reason = (enum mqtt_reason)(uint8_t)answer->reason;
	const bool is_refusal = (type == MQTT_PUBACK || type == MQTT_PUBREC) && reason >= MQTT_FAILED;
	if (c->phase == PHASE_ENDED || c->has_lost_session) return;
	mqtt_quota_on_answer(c, type, id, is_refusal);
	if (type == MQTT_CONNACK || type == MQTT_SUBACK || type == MQTT_UNSUBACK)
		c->stats.subscription_count = (uint32_t)answer->window;
	if (type == MQTT_CONNACK) {
		output_connack(c, answer->flags & ITEM_PRESENT);
	} else if (type == MQTT_PINGRESP) {
		mqtt_put_head(output_begin(c), type, 0, 0);
		output_send(c, &c->server->packet);
	} else if (type == MQTT_SUBACK || type == MQTT_UNSUBACK) {
		output_filter_reasons(c, type, id, answer->payload);
	} else if (is_refusal && !c->terms.is_v5 && !(answer->flags & ITEM_DEAD_LETTER)) {
		mqtt_connection_log(c, DIAG_WARN, "a message is refused: %.*s", SLICE_FMT(answer->name));
		mqtt_connection_end(c, reason, NULL);
	} else {
		output_ack(c, type, id, (uint8_t)reason, answer->name);
	}
}

/* ---- deliveries ---- */

/* Returns the alias of the topic, a free one if it has none, or 0. */
static unsigned output_find_alias(struct mqtt_connection *c, struct slice topic)
{
	if (c->terms.alias_count_max == 0 || topic.n > MQTT_SUBJECT_BYTES_MAX) return 0;
	if (!c->aliases_out) c->aliases_out = mem_zalloc(MQTT_ALIASES_MAX * sizeof *c->aliases_out);
	for (unsigned i = 0; i < c->terms.alias_count_max; i++)
		if (c->aliases_out[i].n == 0 || slice_eq(buf_slice(&c->aliases_out[i]), topic)) return i + 1;
	return 0;
}

/* With allow_responses, the client may now publish to the response topic, as a NATS client may to a reply subject. */
static void output_allow_response(struct mqtt_connection *c, struct slice properties)
{
	struct buf *subject = &c->server->subject;
	struct mqtt_property p;
	for (struct mqtt_reader r = { .left = properties }; mqtt_take_property(&r, &p);) {
		if (p.id != MQTT_PROPERTY_RESPONSE_TOPIC) continue;
		buf_clear(subject);
		const bool fits = mqtt_subject_print(subject, p.value);
		if (fits) auth_note_reply(&c->session, buf_slice(subject), io_now_ns(c->server->io));
	}
}

/* Returns false if the client takes no packet of that size. */
static bool output_publish(struct mqtt_connection *c, const struct mqtt_item *delivery, uint16_t id, unsigned alias)
{
	const struct mqtt_item *body = &c->edge->body;
	const struct slice topic = buf_slice(&c->edge->topic);
	struct buf *packet = output_begin(c), *properties = &c->server->properties;
	struct buf *known = alias ? &c->aliases_out[alias - 1] : NULL;
	buf_clear(properties);
	if (c->terms.is_v5) {
		if (body->flags & ITEM_EXPIRES)
			output_put_property(properties, MQTT_PROPERTY_MESSAGE_EXPIRY, body->expiry_s, 4);
		if (alias) output_put_property(properties, MQTT_PROPERTY_ALIAS, alias, 2);
		buf_append_slice(properties, delivery->ids);
		buf_append_slice(properties, body->properties);
	}
	const struct mqtt_delivery out = { .topic = known && known->n ? SLICE_NULL : topic,
		.properties = buf_slice(properties),
		.payload = body->payload,
		.id = id,
		.qos = (uint8_t)delivery->qos,
		.is_retained = delivery->flags & ITEM_RETAINED,
		.is_duplicate = delivery->flags & ITEM_DUPLICATE };
	if (topic.n > MQTT_TEXT_BYTES_MAX || !mqtt_publish_put(packet, c->terms.is_v5, &out, c->terms.packet_bytes_max))
		return false;
	if (known && known->n == 0) buf_append_slice(known, topic);
	if (c->terms.is_v5 && auth_tracks_replies(&c->session)) output_allow_response(c, body->properties);
	diag_count(c->server->diag, COUNTER_mqtt_delivered);
	mqtt_traffic_add(c, TRAFFIC_PUBLISHES_OUT, TRAFFIC_PAYLOAD_BYTES_OUT, body->payload.n);
	c->stats.out_msgs++;
	c->stats.out_bytes += body->payload.n;
	output_send(c, packet);
	return true;
}

/* Sets *is_revoked if the message is for a shared subscription to which the user could not subscribe now. */
static bool output_is_allowed(struct mqtt_connection *c, const struct mqtt_item *delivery, bool *is_revoked)
{
	const struct slice subject = c->edge->body.subject;
	struct mqtt_pattern pattern = { 0 };
	if (c->session.permissions && delivery->name.n &&
		mqtt_pattern_parse(delivery->name, &c->server->subject, &pattern))
		*is_revoked = !mqtt_may_subscribe(c, &pattern);
	return !*is_revoked && mqtt_may_read(c, subject, pattern.share, NULL) &&
	       auth_can_deliver(&c->session, subject, pattern.share);
}

/* A client that may have received the message before holds its packet id until a PUBREL. */
static void output_withhold(struct mqtt_connection *c, const struct mqtt_item *delivery, uint16_t id, bool is_revoked)
{
	diag_count(c->server->diag, COUNTER_mqtt_withheld);
	if (delivery->qos == 2 && delivery->flags & ITEM_DUPLICATE)
		mqtt_edge_request(c, &(struct mqtt_item) { FRAME_MQTT_PUBREC, .id = id }, MQTT_PUBREL, id);
	else if (id || is_revoked)
		mqtt_edge_request(c,
			&(struct mqtt_item) { FRAME_MQTT_ACK, .id = id, .flags = is_revoked ? ITEM_REVOKED : 0,
				.group = delivery->group },
			0, 0);
}

void mqtt_output_report(struct mqtt_connection *c)
{
	if (!c->unreported || conn_is_backed_up(&c->conn) || c->phase != PHASE_OPEN || !c->edge->is_up) return;
	mqtt_link_put(
		&c->edge->link, &(struct mqtt_item) { FRAME_MQTT_WRITTEN, .connection = c->id, .sent = c->unreported });
	c->unreported = 0;
}

void mqtt_output_probe(struct mqtt_connection *c, const struct mqtt_item *probe)
{
	const uint64_t count = u64_min(probe->id, UINT16_MAX);
	c->probe.after = probe->position;
	c->probe.last = probe->position + count;
	for (uint64_t i = 1; i <= count && c->phase == PHASE_OPEN; i++)
		output_ack(c, MQTT_PUBREL, mqtt_packet_id(probe->position + i), MQTT_SUCCESS, SLICE_NULL);
}

void mqtt_output_delivery(struct mqtt_connection *c, const struct mqtt_item *delivery)
{
	const uint16_t id = delivery->qos ? mqtt_packet_id(delivery->position) : 0;
	bool is_revoked = false;
	if (c->phase != PHASE_OPEN) return;
	if (id) c->position = delivery->position;
	if (delivery->qos == 2) c->probe.qos2_position = delivery->position;
	if (delivery->flags & ITEM_RELEASED) {
		output_ack(c, MQTT_PUBREL, id, MQTT_SUCCESS, SLICE_NULL);
	} else if (!id && output_exceeds(c, c->server->clients->options.max_pending_bytes / 2)) {
		diag_count(c->server->diag, COUNTER_mqtt_dropped);
	} else if (!output_is_allowed(c, delivery, &is_revoked)) {
		output_withhold(c, delivery, id, is_revoked);
	} else {
		const unsigned alias = output_find_alias(c, buf_slice(&c->edge->topic));
		if (!output_publish(c, delivery, id, alias) && !(alias && output_publish(c, delivery, id, 0)))
			output_withhold(c, delivery, id, false);
	}

	if (delivery->sent) c->unreported = delivery->sent;
	mqtt_output_report(c);
}

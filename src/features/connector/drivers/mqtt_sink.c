/* SPDX-License-Identifier: Apache-2.0 */
/* Publishes with QoS 1, and waits for the broker's acknowledgements. Many brokers refuse a message by closing the connection.
 * The sink then connects again, and the publisher sends the open messages one by one, until the cause is alone. */
#include "mqtt.h"

enum {
	CLOSINGS_MAX = 3,
	USUAL_PACKET_BYTES = 64 * 1024, /* which a broker is assumed to take until it has confirmed a message */
};

static bool sink_retains(const struct driver *d)
{
	return strcmp(connector_option(d->definition, "retain"), "true") == 0;
}

static bool sink_connect(struct driver *d)
{
	struct mqtt *m = d->state;
	if (!mqtt_connect(d)) return false;
	m->sink.publisher.window_max = m->terms.window_max;
	if (m->terms.qos_max == 0) return driver_fail(d, "the broker does not support QoS 1");
	return m->terms.can_retain || !sink_retains(d) || driver_fail(d, "the broker does not retain messages");
}

static bool sink_send(struct driver *d, const struct flow_msg *msg, uint64_t *id, struct buf *why)
{
	struct mqtt *m = d->state;
	struct mqtt_sink *s = &m->sink;
	struct buf properties = { 0 };
	const size_t bytes_before = m->out.n;
	const bool has_properties = !m->is_v5 || mqtt_properties_put(&properties, msg);
	*id = s->last_id = (uint16_t)(s->last_id % UINT16_MAX + 1);
	const struct mqtt_delivery delivery = { .topic = connector_resource(d->definition, msg),
		.properties = buf_slice(&properties),
		.payload = msg->payload,
		.id = s->last_id,
		.qos = 1,
		.is_retained = sink_retains(d) };
	if (!has_properties)
		buf_append_str(why, "MQTT cannot carry the message: a header is not printable UTF-8, or is too long");
	else if (!mqtt_publish_put(&m->out, m->is_v5, &delivery, m->terms.packet_bytes_max))
		buf_append_str(why, "MQTT cannot carry the message: it is too large for the broker");
	else
		s->last_bytes = m->out.n - bytes_before;
	if (!publisher_has_open(&s->publisher)) s->window_bytes_max = 0;
	if (why->n == 0) s->window_bytes_max = size_max(s->window_bytes_max, s->last_bytes);
	buf_deinit(&properties);
	return true;
}

/* ---- answers ---- */

/* Returns true if the refusal is that of one message, and not one that all messages would get. */
static bool reason_blames_message(const struct driver *d, uint8_t reason)
{
	return reason == MQTT_TOO_LARGE || reason == MQTT_PAYLOAD_INVALID ||
	       (d->definition->is_computed && (reason == MQTT_NOT_AUTHORIZED || reason == MQTT_TOPIC_INVALID));
}

static bool sink_on_puback(struct driver *d, const struct mqtt_packet *packet)
{
	struct mqtt *m = d->state;
	struct mqtt_sink *s = &m->sink;
	struct mqtt_answer answer;
	struct buf text = { 0 };
	enum publisher_answer outcome = PUBLISHER_TAKEN;
	if (!mqtt_answer_parse(packet, m->is_v5, &answer)) return mqtt_refuse_packet(d);
	if (answer.reason >= MQTT_FAILED) {
		outcome = reason_blames_message(d, answer.reason) ? PUBLISHER_REJECTED : PUBLISHER_REFUSED;
		buf_printf(&text, "the broker refused %s message: ", outcome == PUBLISHER_REJECTED ? "the" : "a");
		mqtt_reason_print(&text, answer.reason);
	}
	publisher_answer(&s->publisher, answer.id, outcome, buf_slice(&text));
	if (!publisher_has_open(&s->publisher)) s->taken_bytes_max = size_max(s->taken_bytes_max, s->window_bytes_max);
	s->closing_count = 0;
	buf_deinit(&text);
	return true;
}

/* Without a clear reason, the lone message is the cause only if it differs from those that the broker takes. Otherwise the
 * flow's topic may be denied, and the flow waits. */
static bool sink_suspects_message(const struct driver *d, uint8_t reason)
{
	const struct mqtt_sink *s = &((const struct mqtt *)d->state)->sink;
	const bool is_largest = s->last_bytes > (s->taken_bytes_max ? s->taken_bytes_max : USUAL_PACKET_BYTES);
	return reason <= MQTT_IMPLEMENTATION_ERROR && (d->definition->is_computed || is_largest);
}

/* A message is blamed only while the broker accepts new connections. */
static bool sink_on_end(struct driver *d)
{
	struct mqtt *m = d->state;
	struct mqtt_sink *s = &m->sink;
	struct buf text = { 0 };
	const uint8_t reason = mqtt_end_print(&text, m);
	const bool is_lone = publisher_has_lone_message(&s->publisher);
	s->closing_count = is_lone && sink_suspects_message(d, reason) ? s->closing_count + 1 : 0;
	const bool is_rejected = (is_lone && reason_blames_message(d, reason)) || s->closing_count == CLOSINGS_MAX;
	if (s->closing_count == CLOSINGS_MAX)
		buf_printf(
			&text, ", at each of %d attempts with this message of %zu bytes", CLOSINGS_MAX, s->last_bytes);
	if (is_rejected) s->closing_count = 0;
	publisher_answer_until(
		&s->publisher, UINT64_MAX, is_rejected ? PUBLISHER_REJECTED : PUBLISHER_REFUSED, buf_slice(&text));
	buf_deinit(&text);
	peer_socket_close(&m->socket);
	return sink_connect(d);
}

bool mqtt_sink_receive(struct driver *d, int wait_ms)
{
	struct mqtt *m = d->state;
	if (!mqtt_exchange(d, wait_ms)) return false;
	for (struct mqtt_packet packet; mqtt_peek(d, &packet); m->taken_bytes += packet.bytes) {
		if (packet.type == MQTT_DISCONNECT || (!packet.type && m->socket.end)) return sink_on_end(d);
		if (!packet.type) return true;
		if (packet.type == MQTT_PUBACK && !sink_on_puback(d, &packet)) return false;
		if (packet.type != MQTT_PUBACK && packet.type != MQTT_PINGRESP) return mqtt_refuse_packet(d);
	}
	return false;
}

/* ---- operations ---- */

bool mqtt_sink_open(struct driver *d)
{
	static const struct publisher_ops ops = { sink_send, mqtt_sink_receive };
	struct mqtt *m = d->state;
	publisher_init(&m->sink.publisher, &ops);
	return sink_connect(d);
}

bool mqtt_write(struct driver *d, const struct flow_msg *msgs, size_t count)
{
	struct mqtt *m = d->state;
	return publisher_write(&m->sink.publisher, d, msgs, count);
}

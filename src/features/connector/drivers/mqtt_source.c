/* SPDX-License-Identifier: Apache-2.0 */
/* Reads a subscription of a lasting session, and acknowledges each message once it is synced. A source that waits keeps its
 * connection, so its session does not begin to expire, and the broker repeats nothing.
 *
 * A broker reports a lost session only once, in the CONNACK that begins the next one. So the position gets a mark before
 * CONNECT is sent, and loses it when the answer is stored. A source that starts at a marked position has missed an answer. */
#include <inttypes.h>

#include "mqtt.h"

#define LOGIN_MARK '?'        /* before the number of a position */
enum { REFUSAL_PAUSE_S = 5 }; /* each stored position resets the flow's own pause between attempts */

/* Moves the position by one step, whose acknowledgement is sent when it is synced. `id` 0: it has none. */
static void source_advance(struct mqtt_source *s, enum mqtt_type type, uint16_t id)
{
	if (id)
		mqtt_ack_put(&s->acks, type, id);
	else
		buf_append(&s->acks, (const uint8_t[MQTT_ACK_BYTES]) { 0 }, MQTT_ACK_BYTES);
	s->position++;
}

/* Ends a read with a batch, if the position has moved. */
static void source_report(struct driver *d)
{
	struct mqtt_source *s = &((struct mqtt *)d->state)->source;
	char text[1 + U64_TEXT_MAX] = { LOGIN_MARK };
	const size_t mark_bytes = s->phase == PHASE_MARKING;
	if (s->reported == s->position) return;
	s->reported = s->position;
	driver_set_position(d, slice_of(text, mark_bytes + u64_text(text + mark_bytes, s->position)));
}

static bool position_is_marked(struct slice position) { return position.n && position.p[0] == LOGIN_MARK; }

/* An old position is the word `begun`, which counts as 0. */
static uint64_t position_number(struct slice position)
{
	uint64_t number = 0;
	if (position_is_marked(position)) position = slice_from(position, 1);
	return slice_to_u64(position, &number) == OK && number <= INT64_MAX ? number : 0;
}

/* ---- the login ---- */

static void source_enter(struct mqtt_source *s, enum mqtt_phase to)
{
	static const unsigned moves[PHASE_SUBSCRIBED + 1] = {
		[PHASE_DIALED] = 1U << PHASE_MARKING | 1U << PHASE_ACCEPTED | 1U << PHASE_SUBSCRIBED,
		[PHASE_MARKING] = 1U << PHASE_MARKED,
		[PHASE_MARKED] = 1U << PHASE_REFUSED | 1U << PHASE_ACCEPTED,
		[PHASE_ACCEPTED] = 1U << PHASE_SUBSCRIBED,
	};
	ASSERT(moves[s->phase] >> to & 1);
	s->phase = to;
	if (to == PHASE_MARKING || to == PHASE_REFUSED || to == PHASE_ACCEPTED) source_advance(s, MQTT_PUBACK, 0);
}

static bool source_is_logged_in(const struct mqtt_source *s) { return s->phase >= PHASE_ACCEPTED; }

static void source_subscribe(struct driver *d)
{
	struct mqtt *m = d->state;
	if (m->terms.session_s < connector_option_number(d->definition, "session_s"))
		driver_log(d, "the broker keeps the session of an absent source for only %" PRIu32 " seconds",
			m->terms.session_s);
	mqtt_filters_subscribe(d, m->source.phase == PHASE_DIALED);
	source_enter(&m->source, PHASE_SUBSCRIBED);
	mqtt_flush(m);
}

static void source_on_accepted(struct driver *d)
{
	struct mqtt *m = d->state;
	if (!m->terms.has_session)
		driver_missed(d, 0,
			"the broker has lost the session of this source, or let it expire; the messages since the "
			"last connection are missing");
	source_enter(&m->source, PHASE_ACCEPTED);
}

/* No session is subscribed while the position is marked. So one that has a message is older than the missed answer. */
static bool source_check_session(struct driver *d)
{
	struct mqtt_packet packet;
	mqtt_ping(d->state);
	if (!mqtt_await(d, false, &packet)) return false;
	if (!packet.type || packet.type == MQTT_DISCONNECT) return mqtt_fail_at_end(d);
	if (packet.type != MQTT_PUBLISH)
		driver_missed(d, 0,
			"a login was interrupted, so it is unknown whether the broker has lost the session of this "
			"source; the messages since the last connection may be missing");
	return true;
}

bool mqtt_seek(struct driver *d, struct slice position)
{
	struct mqtt *m = d->state;
	m->source.position = m->source.reported = m->source.synced = position_number(position);
	if (position.n && !position_is_marked(position)) return peer_socket_open(&m->socket, d);
	if (!mqtt_connect(d)) return false;
	if (position.n) {
		if (m->terms.has_session && !source_check_session(d)) return false;
		source_on_accepted(d);
		return true;
	}
	if (!m->terms.has_session)
		driver_log(d, "the broker has begun a new session, so it has kept no earlier messages for this flow");
	source_subscribe(d);
	return true;
}

/* Takes the place of a read until the broker has accepted the login. */
static bool source_continue_login(struct driver *d)
{
	struct mqtt_source *s = &((struct mqtt *)d->state)->source;
	if (s->phase == PHASE_REFUSED)
		return (driver_clock_ms() < s->retry_ms ? driver_stall : driver_fail)(d, "%s", buf_str(&s->refusal));
	if (s->phase == PHASE_DIALED) {
		source_enter(s, PHASE_MARKING);
	} else if (s->phase == PHASE_MARKING) {
		(void)driver_wait(d, -1, DRIVER_READ_MS);
	} else if (!mqtt_log_in(d, &s->refusal)) {
		return false;
	} else if (s->refusal.n) {
		s->retry_ms = driver_deadline_ms(REFUSAL_PAUSE_S);
		source_enter(s, PHASE_REFUSED);
	} else {
		source_on_accepted(d);
	}
	source_report(d);
	return true;
}

/* ---- messages ---- */

/* A message with QoS 2 comes from an earlier subscription of a session that the user has named. */
static bool source_on_publish(struct driver *d, const struct mqtt_packet *packet, bool *is_taken)
{
	struct mqtt *m = d->state;
	struct mqtt_delivery delivery;
	struct buf block = { 0 }, why = { 0 };
	if (!mqtt_publish_parse(packet, m->is_v5, &delivery)) return mqtt_refuse_packet(d);
	const enum mqtt_type ack = delivery.qos == 2 ? MQTT_PUBREC : MQTT_PUBACK;
	if (!mqtt_filters_admit(d, &delivery)) {
		source_advance(&m->source, ack, delivery.id);
		return true;
	}

	mqtt_delivery_describe(&block, &delivery);
	if (driver_must_wait_for(d, buf_slice(&block), delivery.payload.n, &why))
		(void)driver_stall(d, "%s", buf_str(&why));
	*is_taken = why.n == 0 && driver_emit(d, buf_slice(&block), delivery.payload);
	if (*is_taken) source_advance(&m->source, ack, delivery.id);
	buf_deinit(&block);
	buf_deinit(&why);
	return true;
}

static bool source_on_answer(struct driver *d, const struct mqtt_packet *packet)
{
	struct mqtt *m = d->state;
	struct mqtt_answer answer;
	if (!mqtt_answer_parse(packet, m->is_v5, &answer)) return mqtt_refuse_packet(d);
	if (packet->type == MQTT_PUBREL) {
		mqtt_ack_put(&m->out, MQTT_PUBCOMP, answer.id);
		return true;
	}
	if (answer.reason >= MQTT_FAILED)
		return mqtt_fail_with_reason(d, "the broker refused the subscription", answer.reason);
	if (answer.reason == 0) return driver_fail(d, "the broker refused the subscription: it does not grant QoS 1");
	source_advance(&m->source, MQTT_PUBACK, 0);
	return true;
}

static bool source_on_unsuback(struct driver *d)
{
	struct mqtt_cleanup *c = &((struct mqtt *)d->state)->source.cleanup;
	if (c->unanswered_count == 0) return mqtt_refuse_packet(d);
	c->unanswered_count--;
	return true;
}

/* Clears *is_taken if the packet is left for a later read. */
static bool source_on_packet(struct driver *d, const struct mqtt_packet *packet, bool *is_taken)
{
	switch (packet->type) {
	case MQTT_PUBLISH: return source_on_publish(d, packet, is_taken);
	case MQTT_SUBACK:
	case MQTT_PUBREL: return source_on_answer(d, packet);
	case MQTT_UNSUBACK: return source_on_unsuback(d);
	case MQTT_PINGRESP: return true;
	case MQTT_DISCONNECT: *is_taken = false; return true;
	default: return mqtt_refuse_packet(d);
	}
}

/* The messages before the end of a connection are stored first, because those with QoS 0 do not come again. */
bool mqtt_read(struct driver *d)
{
	struct mqtt *m = d->state;
	struct mqtt_packet packet;
	if (!source_is_logged_in(&m->source)) return source_continue_login(d);
	mqtt_flush(m);
	if (!mqtt_peek(d, &packet) || (!packet.type && !(mqtt_exchange(d, DRIVER_READ_MS) && mqtt_peek(d, &packet))))
		return false;
	for (bool is_taken = true; packet.type;) {
		if (!source_on_packet(d, &packet, &is_taken)) return false;
		if (!is_taken) break;
		m->taken_bytes += packet.bytes;
		if (!mqtt_peek(d, &packet)) return false;
	}
	if (m->source.position == m->source.reported)
		return (!m->socket.end && packet.type != MQTT_DISCONNECT) || mqtt_fail_at_end(d);
	source_report(d);
	return true;
}

bool mqtt_synced(struct driver *d, struct slice position)
{
	struct mqtt *m = d->state;
	struct mqtt_source *s = &m->source;
	const uint64_t synced = position_number(position);
	ASSERT(synced > s->synced && synced <= s->position);
	const size_t bytes = (size_t)(synced - s->synced) * MQTT_ACK_BYTES;
	for (size_t at = 0; at < bytes; at += MQTT_ACK_BYTES)
		if (s->acks.p[at]) buf_append(&m->out, s->acks.p + at, MQTT_ACK_BYTES);
	buf_consume(&s->acks, bytes);
	s->synced = synced;
	if (s->phase == PHASE_MARKING) source_enter(s, PHASE_MARKED);
	if (s->phase == PHASE_ACCEPTED) source_subscribe(d);
	if (source_is_logged_in(s)) mqtt_flush(m);
	return true;
}

bool mqtt_source_idle(struct driver *d)
{
	const struct mqtt *m = d->state;
	if (!source_is_logged_in(&m->source)) return true;
	return mqtt_exchange(d, 0) && (!m->socket.end || mqtt_fail_at_end(d));
}

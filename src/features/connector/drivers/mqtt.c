/* SPDX-License-Identifier: Apache-2.0 */
/* What an MQTT connector accepts, and its connection. */
#include "mqtt.h"

#include <poll.h>

#define UNPRINTABLE_TEXT "an MQTT topic is printable UTF-8"
enum {
	KEEPALIVE_S = 60,
	WINDOW_MSGS = 500,     /* that a source receives without acknowledging them */
	SINK_WINDOW_MSGS = 20, /* if the broker names no limit */
	AHEAD_BYTES = 4 * 1024 * 1024,
	READ_BYTES = 64 * 1024,
};

/* ---- packets ---- */

static struct slice mqtt_unread(const struct mqtt *m) { return slice_from(buf_slice(&m->in), m->taken_bytes); }

bool mqtt_refuse_packet(struct driver *d)
{
	return driver_fail(d, "the answer is not that of an MQTT broker%s",
		d->definition->scheme->has_tls ? "" : "; for TLS use mqtts://");
}

bool mqtt_peek(struct driver *d, struct mqtt_packet *out)
{
	struct slice left = mqtt_unread(d->state);
	const enum err e = mqtt_packet_take(&left, out);
	if (e == ERR_AGAIN) out->type = 0;
	return e == ERR_AGAIN || (e == OK && out->type) || mqtt_refuse_packet(d);
}

bool mqtt_fail_with_reason(struct driver *d, const char *what, uint8_t reason)
{
	struct buf text = { 0 };
	mqtt_reason_print(&text, reason);
	(void)driver_fail(d, "%s: %s", what, buf_str(&text));
	buf_deinit(&text);
	return false;
}

uint8_t mqtt_end_print(struct buf *to, const struct mqtt *m)
{
	struct mqtt_packet packet;
	for (struct slice left = mqtt_unread(m); mqtt_packet_take(&left, &packet) == OK;)
		if (packet.type == MQTT_DISCONNECT && packet.body.n && packet.body.p[0] >= MQTT_FAILED) {
			buf_append_str(to, "the broker ended the connection: ");
			mqtt_reason_print(to, packet.body.p[0]);
			return packet.body.p[0];
		}
	buf_printf(to, "the connection has ended: %s", m->socket.end ? m->socket.end : "the broker has disconnected");
	return 0;
}

bool mqtt_fail_at_end(struct driver *d)
{
	struct buf text = { 0 };
	(void)mqtt_end_print(&text, d->state);
	(void)driver_fail(d, "%s", buf_str(&text));
	buf_deinit(&text);
	return false;
}

/* ---- the connection ---- */

void mqtt_ping(struct mqtt *m)
{
	buf_append(&m->out, (const uint8_t[]) { MQTT_PINGREQ << 4, 0 }, 2);
	if (!m->ping_ms) m->ping_ms = driver_clock_ms();
}

void mqtt_flush(struct mqtt *m)
{
	const uint64_t now_ms = driver_clock_ms();
	size_t sent_bytes = 0;
	if (m->out.n == 0 && now_ms - m->sent_ms >= (uint64_t)m->terms.keepalive_s * 1000 / 2) mqtt_ping(m);
	for (size_t bytes; (bytes = peer_socket_write(&m->socket, slice_from(buf_slice(&m->out), sent_bytes))) > 0;)
		sent_bytes += bytes;
	if (sent_bytes == 0) return;
	m->sent_ms = now_ms;
	buf_consume(&m->out, sent_bytes);
}

/* Returns true if the socket has nothing more, and false if `in` is full. It has room for any one packet. */
static bool mqtt_fill(struct mqtt *m)
{
	struct mqtt_packet first;
	if (m->taken_bytes) buf_consume(&m->in, m->taken_bytes);
	m->taken_bytes = 0;
	struct slice left = buf_slice(&m->in);
	const size_t bytes_max = size_max(AHEAD_BYTES, mqtt_packet_take(&left, &first) == ERR_AGAIN ? first.bytes : 0);
	while (m->in.n < bytes_max) {
		const size_t room = size_min(bytes_max - m->in.n, READ_BYTES);
		const size_t bytes = peer_socket_read(&m->socket, buf_reserve(&m->in, room), room);
		if (bytes == 0) return true;
		m->in.n += bytes;
		m->ping_ms = 0;
	}
	return false;
}

/* The answer to a ping can be behind messages that are not read, so it is missed only in an empty socket. */
bool mqtt_exchange(struct driver *d, int wait_ms)
{
	struct mqtt *m = d->state;
	const size_t bytes_before = mqtt_unread(m).n;
	mqtt_flush(m);
	bool is_drained = mqtt_fill(m);
	if (wait_ms && is_drained && m->in.n == bytes_before && !m->socket.end) {
		if (d->definition->role == CONNECTOR_SOURCE)
			(void)driver_wait(d, m->socket.fd, wait_ms);
		else
			(void)poll(
				&(struct pollfd) { m->socket.fd, m->out.n ? POLLIN | POLLOUT : POLLIN, 0 }, 1, wait_ms);
		is_drained = mqtt_fill(m);
	}
	return !is_drained || !m->ping_ms || driver_clock_ms() - m->ping_ms < (uint64_t)KEEPALIVE_S * 1000 ||
	       driver_fail(d, "the broker does not answer");
}

bool mqtt_await(struct driver *d, bool is_first, struct mqtt_packet *out)
{
	const struct mqtt *m = d->state;
	for (const uint64_t deadline_ms = driver_deadline_ms(DRIVER_CONNECT_S); mqtt_peek(d, out);) {
		if (is_first && m->in.n && m->in.p[0] >> 4 != MQTT_CONNACK) return mqtt_refuse_packet(d);
		if (out->type || m->socket.end) return true;
		if (driver_clock_ms() >= deadline_ms) return driver_fail(d, "the broker does not answer");
		if (!mqtt_exchange(d, DRIVER_READ_MS)) return false;
	}
	return false;
}

static bool mqtt_await_terms(struct driver *d, struct buf *refusal)
{
	struct mqtt *m = d->state;
	struct mqtt_packet packet;
	if (!mqtt_await(d, true, &packet)) return false;
	if (!packet.type && m->in.n) return mqtt_fail_at_end(d);
	if (!packet.type) {
		(void)mqtt_end_print(refusal, m);
		return true;
	}
	if (!mqtt_connack_parse(&packet, &m->terms)) return mqtt_refuse_packet(d);
	m->taken_bytes += packet.bytes;
	if (m->terms.reason) {
		buf_append_str(refusal, "the broker refused the connection: ");
		mqtt_reason_print(refusal, m->terms.reason);
	}
	return true;
}

static const char *session_name(const struct connector_definition *d, const char *id)
{
	const char *chosen = connector_option(d, "client_id");
	return chosen ? chosen : id;
}

/* A sink runs on several nodes at once, so the broker chooses its ids. */
bool mqtt_log_in(struct driver *d, struct buf *refusal)
{
	struct mqtt *m = d->state;
	const struct connector_definition *definition = d->definition;
	const bool is_source = definition->role == CONNECTOR_SOURCE;
	const struct mqtt_login login = { .client_id = is_source ? session_name(definition, d->id) : "",
		.user = definition->user,
		.password = definition->secret,
		.session_s = is_source ? (uint32_t)connector_option_number(definition, "session_s") : 0,
		.keepalive_s = KEEPALIVE_S,
		.window_max = WINDOW_MSGS };
	m->terms = (struct mqtt_terms) { .session_s = login.session_s,
		.keepalive_s = KEEPALIVE_S,
		.window_max = SINK_WINDOW_MSGS,
		.packet_bytes_max = UINT32_MAX,
		.qos_max = 1,
		.can_retain = true,
		.has_subscription_ids = m->is_v5 };
	buf_clear(&m->in);
	buf_clear(&m->out);
	m->taken_bytes = 0;
	m->ping_ms = 0;
	mqtt_connect_put(&m->out, m->is_v5, &login);
	return mqtt_await_terms(d, refusal);
}

bool mqtt_connect(struct driver *d)
{
	struct mqtt *m = d->state;
	struct buf refusal = { 0 };
	const bool is_accepted = peer_socket_open(&m->socket, d) && mqtt_log_in(d, &refusal) &&
				 (refusal.n == 0 || driver_fail(d, "%s", buf_str(&refusal)));
	buf_deinit(&refusal);
	return is_accepted;
}

/* A source connects when it has its position. */
static bool mqtt_open(struct driver *d)
{
	struct mqtt *m = d->state;
	m->is_v5 = strcmp(connector_option(d->definition, "version"), "5") == 0;
	if (strlen(d->definition->user) > MQTT_TEXT_BYTES_MAX || strlen(d->definition->secret) > MQTT_TEXT_BYTES_MAX)
		return driver_fail(d, "the user or the password is too long for MQTT");
	if (d->definition->role == CONNECTOR_SOURCE)
		return session_name(d->definition, d->id)[0] ||
		       driver_fail(d, "the client_id of a source cannot be empty");
	if (d->definition->role == CONNECTOR_SINK) return mqtt_sink_open(d);
	if (!mqtt_connect(d)) return false;
	driver_log(d, "MQTT %s", connector_option(d->definition, "version"));
	return true;
}

static bool mqtt_idle(struct driver *d)
{
	return d->definition->role == CONNECTOR_SINK ? mqtt_sink_receive(d, 0) : mqtt_source_idle(d);
}

/* ---- the kind ---- */

/* MQTT 5, section 4.7.1: a wildcard is a whole level, and `#` is the last. */
static bool filter_is_valid(const char *filter)
{
	for (const char *c = strpbrk(filter, "+#"); c; c = strpbrk(c + 1, "+#"))
		if ((c != filter && c[-1] != '/') || (c[1] != 0 && (*c == '#' || c[1] != '/'))) return false;
	return true;
}

static bool mqtt_check(const struct connector_definition *d, struct buf *why)
{
	if (d->path[0])
		buf_append_str(why, "an MQTT URL has no path: a flow names the topic, as in CONNECTOR:TOPIC");
	else if (d->role != CONNECTOR_TEST && !d->resource[0])
		buf_append_str(why, "a topic must follow the colon");
	else if (!mqtt_text_is_printable(slice_of_str(d->resource)))
		buf_append_str(why, UNPRINTABLE_TEXT);
	else if (d->role == CONNECTOR_SINK && strpbrk(d->resource, "+#"))
		buf_append_str(why, "the topic of a sink has no wildcards");
	else if (!filter_is_valid(d->resource))
		buf_append_str(why, "in a topic filter, '+' and '#' are whole levels, and '#' is the last one");
	else
		return true;
	return false;
}

/* A value stays within one level, and cannot choose the broker's own topics, which begin with `$`. */
static bool mqtt_compute(const struct flow_parts *parts, struct buf *to, struct buf *why)
{
	if (!connector_parts_join(parts, "/+#", to, why)) return false;
	if (!mqtt_text_is_printable(buf_slice(to)))
		buf_append_str(why, UNPRINTABLE_TEXT);
	else if (parts->literals[0].n == 0 && slice_has_prefix(buf_slice(to), SLICE("$")))
		buf_append_str(why, "a topic that begins with $ is one of the broker's own");
	return why->n == 0;
}

static void mqtt_describe(const struct connector_definition *d, const char *id, struct flow_source_facts *out)
{
	const char *name = session_name(d, id);
	out->needs_beginning = true;
	out->is_named = name != id;
	buf_printf(&out->claim, "the MQTT session %s", name);
	buf_append_str(&out->advice,
		"it collects messages until it expires, or a client with that id connects with a clean session");
}

static const struct connector_scheme mqtt_schemes[] = { { "mqtt", 1883, false }, { "mqtts", 8883, true }, { 0 } };
static const struct connector_option mqtt_options[] = {
	{ "version", "5", "of the protocol; 3.1.1 has no headers", .choices = "5 3.1.1" },
	{ "client_id", NULL, "of a source's session; by default one of its own", .is_per_flow = true },
	{ "session_s", "604800", "how long the broker keeps the session of an absent source", .min = 1,
		.max = UINT32_MAX, .is_per_flow = true },
	{ "retain", "false", "whether a sink publishes retained messages", .choices = "false true",
		.is_per_flow = true },
	{ 0 },
};
static const struct driver_ops mqtt_driver = { .state_bytes = sizeof(struct mqtt),
	.open = mqtt_open,
	.write = mqtt_write,
	.seek = mqtt_seek,
	.read = mqtt_read,
	.synced = mqtt_synced,
	.idle = mqtt_idle };
const struct connector_kind mqtt_kind = { .name = "mqtt",
	.schemes = mqtt_schemes,
	.options = mqtt_options,
	.source_resource = "topic filter",
	.sink_resource = "topic",
	.check = mqtt_check,
	.describe = mqtt_describe,
	.compute = mqtt_compute,
	.driver = &mqtt_driver };

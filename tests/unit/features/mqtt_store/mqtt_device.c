/* SPDX-License-Identifier: Apache-2.0 */
/* The MQTT clients of a site. */
#include "mqtt_fixture.h"

/* ---- packets to the server ---- */

static void device_send(struct device *d, enum mqtt_type type, unsigned flags, struct buf *body /* taken */)
{
	struct buf packet = { 0 };
	mqtt_put_packet(&packet, type, flags, body);
	assert_non_null(d->client);
	sim_client_send(d->client, buf_slice(&packet));
	buf_deinit(&packet);
}

static void device_send_ack(struct device *d, enum mqtt_type type, uint16_t id)
{
	struct buf body = { 0 };
	mqtt_put_number(&body, id, 2);
	device_send(d, type, type == MQTT_PUBREL ? 2 : 0, &body);
}

/* Leaves out a property that is 0. */
static void property_put(struct buf *to, enum mqtt_property_id id, uint32_t number, unsigned bytes)
{
	if (number == 0) return;
	buf_append_byte(to, (uint8_t)id);
	mqtt_put_number(to, number, bytes);
}

static void device_put_properties(const struct device *d, struct buf *to, struct buf *properties /* taken */)
{
	if (!d->is_old) {
		mqtt_put_varint(to, properties->n);
		buf_append_slice(to, buf_slice(properties));
	}
	buf_deinit(properties);
}

static uint8_t login_flags(const struct login *login)
{
	enum { CLEAN = 2, WILL = 4, WILL_QOS = 8, WILL_RETAIN = 0x20, USER_AND_PASSWORD = 0xc0 };
	const int will = WILL | login->will.qos * WILL_QOS | (login->will.is_retained ? WILL_RETAIN : 0);
	return (uint8_t)((login->is_kept ? 0 : CLEAN) | (login->will.topic ? will : 0) |
			 (login->user ? USER_AND_PASSWORD : 0));
}

struct device *device_dial(struct site *s, struct login login)
{
	struct device *d = NEW(struct device);
	struct buf body = { 0 }, properties = { 0 };
	d->site = s;
	d->is_old = login.is_old;
	d->client = sim_client_new(s->sim, sim_node_host(s->nodes[login.node].machine), SITE_MQTT_PORT);
	list_push_back(&s->devices, &d->link);

	mqtt_put_text(&body, SLICE("MQTT"));
	buf_append(&body, (uint8_t[]) { login.is_old ? 4 : 5, login_flags(&login) }, 2);
	mqtt_put_number(&body, login.keepalive_s, 2);
	property_put(&properties, MQTT_PROPERTY_SESSION_EXPIRY, login.is_kept ? UINT32_MAX : 0, 4);
	property_put(&properties, MQTT_PROPERTY_RECEIVE_MAXIMUM, login.window, 2);
	device_put_properties(d, &body, &properties);
	mqtt_put_text(&body, slice_of_str(login.name));
	if (login.will.topic) {
		device_put_properties(d, &body, &(struct buf) { 0 });
		mqtt_put_text(&body, slice_of_str(login.will.topic));
		mqtt_put_text(&body, slice_of_str(login.will.payload));
	}
	for (unsigned i = 0; login.user && i < 2; i++) mqtt_put_text(&body, slice_of_str(login.user));
	device_send(d, MQTT_CONNECT, 0, &body);
	return d;
}

static void device_await(struct device *d, const bool *has_come)
{
	const uint64_t end_ns = sim_now_ns(d->site->sim) + SECONDS(30);
	while (d->client && !*has_come && sim_now_ns(d->site->sim) < end_ns) site_run(d->site, MILLIS(1));
	if (!*has_come) fail_msg("a device gets no answer:\n%s", buf_str(&d->site->log));
}

struct device *device_join(struct site *s, struct login login)
{
	struct device *d = device_dial(s, login);
	device_await(d, &d->is_open);
	return d;
}

void device_subscribe(struct device *d, const char *filter, uint8_t qos)
{
	struct buf body = { 0 };
	mqtt_put_number(&body, ++d->last_id, 2);
	device_put_properties(d, &body, &(struct buf) { 0 });
	mqtt_put_text(&body, slice_of_str(filter));
	buf_append_byte(&body, qos);
	d->is_subscribed = false;
	device_send(d, MQTT_SUBSCRIBE, 2, &body);
	device_await(d, &d->is_subscribed);
}

void device_publish(struct device *d, struct message m)
{
	struct buf body = { 0 }, properties = { 0 };
	mqtt_put_text(&body, slice_of_str(m.topic));
	if (m.qos) mqtt_put_number(&body, m.id ? m.id : ++d->last_id, 2);
	property_put(&properties, MQTT_PROPERTY_MESSAGE_EXPIRY, m.expiry_s, 4);
	device_put_properties(d, &body, &properties);
	buf_printf(&body, "%s%*s", m.payload, (int)m.padding_bytes, "");
	device_send(d, MQTT_PUBLISH, (unsigned)m.qos << 1 | m.is_retained, &body);
}

void device_drop(struct device *d)
{
	if (d->client) sim_client_free(d->client);
	d->client = NULL;
}

void device_disconnect(struct device *d)
{
	device_send(d, MQTT_DISCONNECT, 0, &(struct buf) { 0 });
	site_run(d->site, MILLIS(100));
	assert_null(d->client);
}

void device_free(struct device *d)
{
	device_drop(d);
	list_remove(&d->link);
	buf_deinit(&d->payloads);
	buf_deinit(&d->reasons);
	mem_free(d);
}

/* ---- packets from the server ---- */

static void device_respond(struct device *d, struct slice properties)
{
	struct mqtt_property p;
	for (struct mqtt_reader r = { .left = properties }; mqtt_take_property(&r, &p);) {
		struct buf topic = { 0 };
		if (p.id != MQTT_PROPERTY_RESPONSE_TOPIC) continue;
		buf_append_slice(&topic, p.value);
		device_publish(d, (struct message) { buf_str(&topic), d->response, .qos = 1 });
		buf_deinit(&topic);
	}
}

static void device_on_publish(struct device *d, const struct mqtt_packet *p)
{
	struct mqtt_delivery m = { 0 };
	assert_true(mqtt_publish_parse(p, !d->is_old, &m));
	const ptrdiff_t blank = slice_find(m.payload, ' ');
	const struct slice word = blank < 0 ? m.payload : slice_first(m.payload, (size_t)blank);
	if (m.qos < 2 || !d->holds[m.id]) {
		buf_append_slice(&d->payloads, word.n ? word : SLICE("-"));
		buf_append_byte(&d->payloads, ' ');
		d->message_count++;
	}
	d->holds[m.id] |= m.qos == 2;
	d->next_read_ns = sim_now_ns(d->site->sim) + d->read_pause_ns;

	if (m.qos && !d->withholds_acks) device_send_ack(d, m.qos == 2 ? MQTT_PUBREC : MQTT_PUBACK, m.id);
	if (d->response) device_respond(d, m.properties);
}

/* Returns false if the device ends the connection. */
static bool device_on_pubrel(struct device *d, uint16_t id)
{
	d->stray_pubrel_count += !d->holds[id];
	if (!d->holds[id] && d->rejects_stray_pubrels) return false;
	d->holds[id] = false;
	device_send_ack(d, MQTT_PUBCOMP, id);
	return true;
}

/* Returns false if the device ends the connection. */
static bool device_on_packet(struct device *d, const struct mqtt_packet *p)
{
	struct mqtt_reader r = { .left = p->body };
	const uint16_t head = (uint16_t)mqtt_take_number(&r, 2); /* a packet id, or the flags and reason of a CONNACK */
	const uint32_t reason = mqtt_take_number(&r, 1);
	switch (p->type) {
	case MQTT_CONNACK:
		d->is_open = (head & 0xff) == MQTT_SUCCESS;
		d->is_present = head >> 8;
		break;
	case MQTT_SUBACK: d->is_subscribed = p->body.p[p->body.n - 1] < MQTT_FAILED; break;
	case MQTT_PUBLISH: device_on_publish(d, p); break;
	case MQTT_PUBREL: return device_on_pubrel(d, head);
	case MQTT_DISCONNECT: d->close_reason = (uint8_t)(head >> 8); break;
	case MQTT_PUBACK:
	case MQTT_PUBREC:
		buf_printf(&d->reasons, "%x ", reason);
		if (p->type == MQTT_PUBREC && reason < MQTT_FAILED && !d->withholds_pubrels)
			device_send_ack(d, MQTT_PUBREL, head);
		break;
	default: break;
	}
	return true;
}

/* A slow device takes bytes from its socket only while it lacks a whole packet. */
void device_poll(struct device *d)
{
	while (d->client && sim_now_ns(d->site->sim) >= d->next_read_ns) {
		struct slice left = sim_client_received(d->client);
		struct mqtt_packet packet = { 0 };
		const enum err taken = mqtt_packet_take(&left, &packet), status = sim_client_status(d->client);
		assert_true(taken == OK || taken == ERR_AGAIN);
		if (d->read_pause_ns) sim_client_read(d->client, taken != OK);
		if (taken != OK) {
			if (status != OK && status != ERR_AGAIN) device_drop(d);
			return;
		}

		const bool stays = device_on_packet(d, &packet);
		sim_client_consume(d->client, packet.bytes);
		if (!stays) device_drop(d);
	}
}

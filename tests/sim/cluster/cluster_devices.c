/* SPDX-License-Identifier: Apache-2.0 */
/* MQTT devices in cluster_sim. Each has a persistent session, publishes with QoS 1 and 2, and subscribes to the topics of
 * all. It often moves to another node, and then resends as section 4.4 of MQTT 5 demands. The stream DEV takes half of
 * the topics. A visitor with a clean session reads the retained messages again and again. Two workers share
 * a subscription to all topics. Each connection of a device leaves a will, to which the devices subscribe too. */
#include "leader.h"
#include "sim/cluster/cluster_world.h"

#define CONNACK_WAIT_NS SECONDS(3)
enum { DEVICES = 4, TOPICS_EACH = 4, TOPICS = DEVICES * TOPICS_EACH, FLIGHTS_MAX = 6, RETAIN_EVERY = 4 };
enum { WORKERS = 2, WILLS_MAX = 2048 };

enum outcome { OUTCOME_UNKNOWN, OUTCOME_ACKNOWLEDGED, OUTCOME_REFUSED };

/* A topic has one publisher and one QoS, so its messages are ordered. They are numbered from 1. */
struct device_topic {
	unsigned last, last_retained; /* sent; acknowledged */
	uint8_t outcomes[NUMBERS_MAX];
	bool may_be_late[NUMBERS_MAX];
};

/* The messages that a subscriber, the workers or the station have received. */
struct arrivals {
	char name[16];
	bool is_unordered;
	unsigned last[TOPICS];
	bool has[TOPICS][NUMBERS_MAX];
};

struct flight {
	unsigned topic, number;
	uint16_t id;
	bool is_released; /* its PUBREC has come */
};

struct device {
	struct device_world *all;  /* borrowed */
	struct machine *machine;   /* borrowed */
	struct sim_client *client; /* owned; NULL: offline */
	unsigned index;
	bool is_v5, is_open, has_session, is_subscribed;
	uint64_t due_ns;                    /* of the next connection, the CONNACK or the next ping */
	uint64_t leaves_ns;                 /* it reads nothing until then, as over a dying link; 0: it stays */
	struct flight flights[FLIGHTS_MAX]; /* oldest first */
	unsigned flight_count;
	bool holds[UINT16_MAX + 1]; /* the ids of deliveries that await their PUBREL */
	struct arrivals arrivals;
	unsigned will; /* the number of the present connection's will; 0: none */
	bool has_will[WILLS_MAX];
};

struct device_world {
	struct world *world;
	struct device_topic topics[TOPICS];
	struct device devices[DEVICES], workers[WORKERS], visitor;
	unsigned owed[TOPICS]; /* the oldest retained message that the visitor may get; 0: it awaits none */
	bool is_last_visit, has_visited;
	struct arrivals station, shared;
	unsigned last_will;
	bool is_will_owed[WILLS_MAX];    /* its connection has had a CONNACK, and has ended */
	uint64_t refusals[MACHINES_MAX]; /* the counter of each node at the last step */
};

static unsigned topic_qos(unsigned topic) { return 1 + topic % 2; }
static bool topic_is_stored(unsigned topic) { return topic % TOPICS_EACH >= 2; }
static bool device_is_visitor(const struct device *d) { return d == &d->all->visitor; }

static bool device_is_worker(const struct device *d) { return d->index > DEVICES; }

/* ---- promises ---- */

/* Returns false, and reports a violation, if no device has sent this payload. */
static bool payload_parse(struct device_world *dw, struct slice payload, unsigned *topic, unsigned *number)
{
	struct mqtt_reader r = { .left = payload };
	*topic = mqtt_take_number(&r, 1);
	*number = mqtt_take_number(&r, 2);
	if (!r.has_failed && *topic<TOPICS && * number> 0 && *number <= dw->topics[*topic].last) return true;
	world_violated(dw->world, "MQTT INVENTED: message %u of topic %u", *number, *topic);
	return false;
}

static void arrivals_add(struct device_world *dw, struct arrivals *a, struct slice payload)
{
	unsigned topic = 0, number = 0;
	if (!payload_parse(dw, payload, &topic, &number)) return;
	if (a->has[topic][number] && topic_qos(topic) == 2)
		world_violated(dw->world, "MQTT DOUBLED: %s gets message %u of topic %u", a->name, number, topic);
	else if (a->has[topic][number])
		sim_count(dw->world->sim, "mqtt: repeat with QoS 1");
	else if (number > a->last[topic])
		a->last[topic] = number;
	else if (!a->is_unordered && !dw->topics[topic].may_be_late[number])
		world_violated(dw->world, "MQTT REORDERED: %s gets message %u of topic %u after %u", a->name, number,
			topic, a->last[topic]);
	a->has[topic][number] = true;
}

/* With QoS 1, an earlier attempt of a refused message may have been accepted. */
static void arrivals_compare(const struct device_world *dw, const struct arrivals *a, unsigned topic, struct buf *what)
{
	const struct device_topic *t = &dw->topics[topic];
	for (unsigned number = 1; number <= t->last && !what->n; number++)
		if (t->outcomes[number] == OUTCOME_ACKNOWLEDGED && !a->has[topic][number])
			buf_printf(what, "MQTT LOST: %s lacks message %u of topic %u", a->name, number, topic);
		else if (t->outcomes[number] == OUTCOME_REFUSED && a->has[topic][number] && topic_qos(topic) == 2)
			buf_printf(what, "MQTT REFUSED: %s has message %u of topic %u", a->name, number, topic);
}

/* A refused message comes again if its refusal has not reached the device, and later ones may have been accepted by then. */
static void devices_note_refusals(struct device_world *dw)
{
	bool has_refused = false;
	for (unsigned i = 0; i < dw->world->machine_count; i++) {
		const struct node *n = machine_node(&dw->world->machines[i]);
		const uint64_t count = n ? n->diag.counter[COUNTER_mqtt_refused] : 0;
		has_refused |= count > dw->refusals[i];
		dw->refusals[i] = count;
	}
	for (const struct device *d = dw->devices; has_refused && d < dw->devices + DEVICES; d++)
		for (const struct flight *f = d->flights; f < d->flights + d->flight_count; f++)
			dw->topics[f->topic].may_be_late[f->number] = true;
}

static bool devices_are_idle(const struct device_world *dw)
{
	for (unsigned i = 0; i < DEVICES; i++)
		if (dw->devices[i].flight_count) return false;
	return true;
}

static bool devices_are_subscribed(const struct device_world *dw)
{
	for (unsigned i = 0; i < DEVICES; i++)
		if (!dw->devices[i].is_subscribed || !dw->workers[i % WORKERS].is_subscribed) return false;
	return true;
}

static void device_on_will(struct device *d, struct slice payload)
{
	struct mqtt_reader r = { .left = payload };
	const unsigned will = mqtt_take_number(&r, 2);
	if (will == 0 || will > d->all->last_will) {
		world_violated(d->all->world, "MQTT INVENTED: will %u", will);
		return;
	}
	if (d->has_will[will]) world_violated(d->all->world, "MQTT DOUBLED: %s gets will %u", d->arrivals.name, will);
	d->has_will[will] = true;
	sim_count(d->all->world->sim, "mqtt: will received");
}

/* A device may not have noticed the end of its connection yet, so the second rule holds only after the last fault. */
static void wills_compare(const struct device_world *dw, const struct device *d, struct buf *what)
{
	for (unsigned will = 1; will <= dw->last_will && !what->n; will++)
		if (dw->is_will_owed[will] && !d->has_will[will])
			buf_printf(what, "MQTT WILL: %s lacks will %u", d->arrivals.name, will);
	if (!what->n && d->has_will[d->will])
		buf_printf(what, "MQTT WILL: that of %s is published too early", d->arrivals.name);
}

/* ---- packets to the server ---- */

static void device_send(struct device *d, enum mqtt_type type, unsigned flags, struct buf *body /* taken */)
{
	struct buf packet = { 0 };
	mqtt_put_packet(&packet, type, flags, body);
	sim_client_send(d->client, buf_slice(&packet));
	buf_deinit(&packet);
}

static void device_send_ack(struct device *d, enum mqtt_type type, uint16_t id)
{
	struct buf body = { 0 };
	mqtt_put_number(&body, id, 2);
	device_send(d, type, type == MQTT_PUBREL ? 2 : 0, &body);
}

static void device_send_flight(struct device *d, const struct flight *f, bool is_duplicate)
{
	struct buf body = { 0 };
	char topic[32];
	if (f->is_released) {
		device_send_ack(d, MQTT_PUBREL, f->id);
		return;
	}
	(void)snprintf(topic, sizeof topic, "dev/%s/%u", topic_is_stored(f->topic) ? "stored" : "plain", f->topic);
	mqtt_put_text(&body, slice_of_str(topic));
	mqtt_put_number(&body, f->id, 2);
	if (d->is_v5) mqtt_put_varint(&body, 0);
	mqtt_put_number(&body, f->topic, 1);
	mqtt_put_number(&body, f->number, 2);
	buf_printf(&body, "%*s", (int)(f->number % 7 * 100), "");
	device_send(d, MQTT_PUBLISH,
		(is_duplicate ? 8 : 0) | topic_qos(f->topic) << 1 | (f->number % RETAIN_EVERY == 0), &body);
}

static struct flight *device_find_flight(struct device *d, uint16_t id)
{
	for (struct flight *f = d->flights; f < d->flights + d->flight_count; f++)
		if (f->id == id) return f;
	return NULL;
}

/* Takes the lowest free packet id, so that a server that releases one too late drops a message. */
static void device_publish(struct device *d)
{
	const unsigned topic = d->index * TOPICS_EACH + (unsigned)sim_below(d->all->world->sim, TOPICS_EACH);
	uint16_t id = 1;
	if (d->flight_count == FLIGHTS_MAX || d->all->topics[topic].last + 1 == NUMBERS_MAX) return;
	while (device_find_flight(d, id)) id++;
	d->flights[d->flight_count] = (struct flight) { topic, ++d->all->topics[topic].last, id, false };
	device_send_flight(d, &d->flights[d->flight_count++], false);
}

static void device_subscribe(struct device *d)
{
	struct buf body = { 0 };
	mqtt_put_number(&body, UINT16_MAX, 2);
	if (d->is_v5) mqtt_put_varint(&body, 0);
	if (d->index < DEVICES) {
		mqtt_put_text(&body, SLICE("will"));
		buf_append_byte(&body, 2);
	}
	mqtt_put_text(&body, device_is_worker(d) ? SLICE("$share/all/dev/#") : SLICE("dev/#"));
	buf_append_byte(&body, device_is_visitor(d) ? 1 : 2);
	device_send(d, MQTT_SUBSCRIBE, 2, &body);
}

static void device_connect(struct device *d)
{
	enum { CLEAN_START = 2, WILL_WITH_QOS_2 = 0x14 };
	struct world *w = d->all->world;
	struct buf body = { 0 };
	d->machine = &w->machines[sim_below(w->sim, w->machine_count)];
	d->client = sim_client_new(w->sim, sim_node_host(d->machine->sim), DEVICE_PORT);
	d->due_ns = sim_now_ns(w->sim) + CONNACK_WAIT_NS;
	if (d->index < DEVICES && devices_are_subscribed(d->all) && d->all->last_will + 1 < WILLS_MAX)
		d->will = ++d->all->last_will;
	const uint8_t flags = device_is_visitor(d) ? CLEAN_START : d->will ? WILL_WITH_QOS_2 : 0;
	mqtt_put_text(&body, SLICE("MQTT"));
	buf_append(&body, (uint8_t[]) { d->is_v5 ? 5 : 4, flags, 0, 0 }, 4);
	if (d->is_v5) {
		buf_append(&body, (uint8_t[]) { 8, MQTT_PROPERTY_RECEIVE_MAXIMUM, 0, 20, MQTT_PROPERTY_SESSION_EXPIRY },
			5);
		mqtt_put_number(&body, MQTT_NEVER_EXPIRES, 4);
	}
	mqtt_put_text(&body, slice_of_str(d->arrivals.name));
	if (d->will) {
		if (d->is_v5) mqtt_put_varint(&body, 0);
		mqtt_put_text(&body, SLICE("will"));
		mqtt_put_number(&body, 2, 2);
		mqtt_put_number(&body, d->will, 2);
	}
	device_send(d, MQTT_CONNECT, 0, &body);
}

static void device_close(struct device *d)
{
	struct sim *s = d->all->world->sim;
	world_trace(d->all->world, "%s leaves n%u", d->arrivals.name, sim_node_index(d->machine->sim));
	sim_client_free(d->client);
	d->client = NULL;
	d->all->is_will_owed[d->will] = d->is_open;
	d->will = 0;
	d->is_open = false;
	d->leaves_ns = 0;
	d->due_ns = sim_now_ns(s) + sim_below(s, sim_chance(s, PPM / 5) ? SECONDS(5) : MILLIS(100));
}

/* ---- packets from the server ---- */

static void visitor_begin(struct device_world *dw)
{
	for (unsigned i = 0; i < TOPICS; i++) dw->owed[i] = dw->topics[i].last_retained;
	dw->is_last_visit = dw->world->is_ending && devices_are_idle(dw);
	dw->visitor.is_subscribed = false;
}

/* Returns a topic whose retained message has not come yet, or TOPICS. */
static unsigned visitor_find_owed(const struct device_world *dw)
{
	unsigned topic = 0;
	while (topic < TOPICS && !dw->owed[topic]) topic++;
	return topic;
}

/* Retained messages are queued with the subscription, so they come before all others. */
static void visitor_on_message(struct device_world *dw, const struct mqtt_delivery *m)
{
	unsigned topic = 0, number = 0;
	if (!payload_parse(dw, m->payload, &topic, &number)) return;
	if (!m->is_retained && visitor_find_owed(dw) < TOPICS)
		world_violated(dw->world, "MQTT RETAINED: topic %u has no message", visitor_find_owed(dw));
	if (!m->is_retained) return;
	if (number < dw->owed[topic] || number % RETAIN_EVERY)
		world_violated(dw->world, "MQTT RETAINED: topic %u has message %u instead of %u", topic, number,
			dw->owed[topic]);
	dw->owed[topic] = 0;
	sim_count(dw->world->sim, "mqtt: retained message read");
}

static void device_on_connack(struct device *d, bool is_present)
{
	struct world *w = d->all->world;
	world_trace(w, "%s is at n%u", d->arrivals.name, sim_node_index(d->machine->sim));
	if (d->has_session && !is_present) world_violated(w, "MQTT FORGOTTEN: the session of %s", d->arrivals.name);
	if (d->has_session) sim_count(w->sim, "mqtt: session resumed");
	d->is_open = true;
	d->has_session = !device_is_visitor(d);
	if (device_is_visitor(d)) visitor_begin(d->all);
	if (!d->is_subscribed) device_subscribe(d);
	for (unsigned i = 0; i < d->flight_count; i++) {
		sim_count(w->sim, d->flights[i].is_released ? "mqtt: PUBREL resent" : "mqtt: PUBLISH resent");
		device_send_flight(d, &d->flights[i], true);
	}
}

static void device_on_publish(struct device *d, const struct mqtt_packet *p)
{
	struct mqtt_delivery m = { 0 };
	if (!mqtt_publish_parse(p, d->is_v5, &m) || m.qos == 0) {
		world_violated(d->all->world, "MQTT MALFORMED: a PUBLISH to %s", d->arrivals.name);
		return;
	}
	if (device_is_visitor(d))
		visitor_on_message(d->all, &m);
	else if (m.qos == 2 && d->holds[m.id])
		sim_count(d->all->world->sim, "mqtt: repeat with QoS 2 recognised");
	else if (slice_eq(m.topic, SLICE("will")))
		device_on_will(d, m.payload);
	else
		arrivals_add(d->all, device_is_worker(d) ? &d->all->shared : &d->arrivals, m.payload);
	if (device_is_worker(d)) sim_count(d->all->world->sim, "mqtt: shared message received");
	if (m.qos == 2) d->holds[m.id] = true;
	device_send_ack(d, m.qos == 2 ? MQTT_PUBREC : MQTT_PUBACK, m.id);
}

static void device_on_answer(struct device *d, unsigned type, uint16_t id, bool is_refusal)
{
	struct flight *f = device_find_flight(d, id);
	if (!f || type != (f->is_released ? MQTT_PUBCOMP : topic_qos(f->topic) == 2 ? MQTT_PUBREC : MQTT_PUBACK)) {
		world_violated(d->all->world, "MQTT UNASKED: %s gets packet %u for id %u", d->arrivals.name, type, id);
		return;
	}
	struct device_topic *t = &d->all->topics[f->topic];
	if (type != MQTT_PUBCOMP) {
		sim_count(d->all->world->sim, is_refusal ? "mqtt: message refused" : "mqtt: message acknowledged");
		t->outcomes[f->number] = is_refusal ? OUTCOME_REFUSED : OUTCOME_ACKNOWLEDGED;
		if (!is_refusal && f->number % RETAIN_EVERY == 0) t->last_retained = f->number;
	}
	if (type == MQTT_PUBREC && !is_refusal) {
		f->is_released = true;
		device_send_flight(d, f, false);
		return;
	}
	d->flight_count--;
	memmove(f, f + 1, (size_t)(d->flights + d->flight_count - f) * sizeof *f);
}

/* Returns false if the connection has to end. */
static bool device_on_packet(struct device *d, const struct mqtt_packet *p)
{
	struct mqtt_reader r = { .left = p->body };
	const uint16_t head = (uint16_t)mqtt_take_number(&r, 2); /* a packet id, or the flags and reason of a CONNACK */
	switch (p->type) {
	case MQTT_CONNACK:
		if (head & 0xff) return false;
		device_on_connack(d, head >> 8);
		return true;
	case MQTT_SUBACK: return d->is_subscribed = p->body.p[p->body.n - 1] < MQTT_FAILED;
	case MQTT_PUBLISH: device_on_publish(d, p); return true;
	case MQTT_PUBREL:
		d->holds[head] = false;
		device_send_ack(d, MQTT_PUBCOMP, head);
		return true;
	case MQTT_PUBACK:
	case MQTT_PUBREC:
	case MQTT_PUBCOMP: device_on_answer(d, p->type, head, mqtt_take_number(&r, 1) >= MQTT_FAILED); return true;
	default: return p->type == MQTT_PINGRESP;
	}
}

/* Returns false if the connection has ended. A machine without power ends none. */
static bool device_read(struct device *d)
{
	const struct slice all = sim_client_received(d->client);
	struct slice left = all;
	struct mqtt_packet packet = { 0 };
	enum err e = OK;
	while ((e = mqtt_packet_take(&left, &packet)) == OK)
		if (!device_on_packet(d, &packet)) return false;
	if (e != ERR_AGAIN) world_violated(d->all->world, "MQTT MALFORMED: a packet to %s", d->arrivals.name);
	sim_client_consume(d->client, all.n - left.n);
	e = sim_client_status(d->client);
	return (e == OK || e == ERR_AGAIN) && sim_node_state(d->machine->sim) != SIM_OFF;
}

/* ---- steps ---- */

/* Some devices move often, and others stay through several changes of the leader. In the end all stay, so that no
 * reconnect hides a delivery that is stuck. */
static void device_step(struct device *d)
{
	struct world *w = d->all->world;
	const uint64_t now_ns = sim_now_ns(w->sim);
	if (!d->client) {
		if (now_ns >= d->due_ns) device_connect(d);
		return;
	}
	if (!d->leaves_ns && !w->is_ending &&
		sim_chance(w->sim, d->index < 2 || device_is_worker(d) ? PPM / 150 : PPM / 2000))
		d->leaves_ns = now_ns + (sim_chance(w->sim, PPM / 2) ? sim_below(w->sim, SECONDS(2)) : 0);
	if (d->leaves_ns ? now_ns >= d->leaves_ns : !device_read(d) || (!d->is_open && now_ns >= d->due_ns)) {
		device_close(d);
		return;
	}
	if (!d->is_open) return;
	if (now_ns >= d->due_ns) {
		sim_client_send(d->client, slice_of((uint8_t[]) { MQTT_PINGREQ << 4, 0 }, 2));
		d->due_ns = now_ns + SECONDS(1);
	}
	if (d->index >= DEVICES || w->is_ending || !devices_are_subscribed(d->all) || !sim_chance(w->sim, PPM / 16))
		return;
	for (uint64_t burst = 1 + sim_below(w->sim, 3); burst > 0; burst--) device_publish(d);
}

static void visitor_step(struct device_world *dw)
{
	struct device *d = &dw->visitor;
	if (dw->has_visited) return;
	device_step(d);
	if (!d->is_open || !d->is_subscribed || visitor_find_owed(dw) < TOPICS) return;
	dw->has_visited = dw->is_last_visit;
	device_close(d);
	d->due_ns += SECONDS(1);
}

/* A seed writes too little for a compaction, so this requests one as a limit of storage does. */
static void store_hasten_compaction(struct world *w, const struct machine *m)
{
	const struct node *n = machine_node(m);
	const struct mqtt_stores *stores = n ? mqtt_stores_of_api(&n->jetstream.api) : NULL;
	struct list *first = stores ? list_first(&stores->account_list) : NULL;
	struct mqtt_leader *l = first ? CONTAINER_OF(first, struct mqtt_account, link)->leader : NULL;
	if (!l || l->phase != LEADER_SERVING) return;
	l->compaction.is_urgent = true;
	if (n->diag.counter[COUNTER_mqtt_compactions]) sim_count(w->sim, "mqtt: leader with a compaction");
}

void device_world_step(struct device_world *dw)
{
	struct world *w = dw->world;
	devices_note_refusals(dw);
	for (unsigned i = 0; i < DEVICES; i++) device_step(&dw->devices[i]);
	for (unsigned i = 0; i < WORKERS; i++) device_step(&dw->workers[i]);
	visitor_step(dw);
	if (!w->is_ending && !w->is_asking && sim_chance(w->sim, PPM / 500))
		admin_ask(w, "$JS.API.STREAM.LEADER.STEPDOWN." MQTT_STORE_NAME, "");
	if (sim_chance(w->sim, PPM / 50)) store_hasten_compaction(w, &w->machines[sim_below(w->sim, w->machine_count)]);
}

struct device_world *device_world_new(struct world *w)
{
	struct device_world *dw = NEW(struct device_world);
	world_request(w, "$JS.API.STREAM.CREATE.DEV",
		"{\"name\":\"DEV\",\"subjects\":[\"dev.stored.*\"],\"num_replicas\":3}", "config");
	dw->world = w;
	for (unsigned i = 0; i <= DEVICES + WORKERS; i++) {
		struct device *d = i < DEVICES    ? &dw->devices[i]
				   : i == DEVICES ? &dw->visitor
						  : &dw->workers[i - DEVICES - 1];
		d->all = dw;
		d->index = i;
		d->is_v5 = i % 2;
		(void)snprintf(d->arrivals.name, sizeof d->arrivals.name, "device%u", i);
	}
	(void)snprintf(dw->station.name, sizeof dw->station.name, "DEV");
	(void)snprintf(dw->shared.name, sizeof dw->shared.name, "$share/all");
	dw->shared.is_unordered = true;
	return dw;
}

/* ---- the audit ---- */

static bool devices_lack_messages(struct world *w, struct buf *what)
{
	const struct device_world *dw = w->devices;
	if (!devices_are_idle(dw) || !devices_are_subscribed(dw))
		buf_append_str(what, "MQTT STUCK: a device gets no answer");
	for (unsigned i = 0; i < DEVICES * TOPICS; i++)
		arrivals_compare(dw, &dw->devices[i / TOPICS].arrivals, i % TOPICS, what);
	for (unsigned topic = 0; topic < TOPICS; topic++) arrivals_compare(dw, &dw->shared, topic, what);
	for (unsigned i = 0; i < DEVICES; i++) wills_compare(dw, &dw->devices[i], what);
	if (!what->n && !dw->has_visited) buf_append_str(what, "MQTT RETAINED: the visitor does not get all messages");
	if (!what->n && !stream_leader_machine(w, "DEV")) buf_append_str(what, "MQTT STUCK: DEV has no leader");
	return what->n > 0;
}

static void station_read_all(struct device_world *dw, struct machine *m)
{
	struct stream_state state = { 0 };
	stream_state(replica_of(m, "DEV"), &state);
	for (uint64_t seq = 1; seq <= state.last_seq;) {
		struct stream_read read = { .from = seq, .max_msgs = 256, .max_bytes = MIB };
		if (!replica_read(m, replica_of(m, "DEV"), &read)) break;
		for (uint32_t i = 0; i < read.count; i++) arrivals_add(dw, &dw->station, read.msgs[i].payload);
		seq += read.count;
		stream_read_release(&read);
	}
}

void device_world_audit(struct device_world *dw)
{
	struct world *w = dw->world;
	struct buf what = { 0 };
	world_await(w, true, devices_lack_messages);
	if (w->violation[0]) return;
	station_read_all(dw, stream_leader_machine(w, "DEV"));
	for (unsigned topic = 0; topic < TOPICS; topic++)
		if (topic_is_stored(topic)) arrivals_compare(dw, &dw->station, topic, &what);
	if (what.n) world_violated(w, "%s", buf_str(&what));
	buf_deinit(&what);
}

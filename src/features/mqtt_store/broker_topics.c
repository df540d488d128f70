/* SPDX-License-Identifier: Apache-2.0 */
/* Tools for MQTT watch a broker through the topics under $SYS/broker, by the names of Mosquitto. A server's statistics would
 * reveal other accounts, so these are the statistics of one account, over all nodes. They behave like retained messages with
 * QoS 0, but are made when they are needed, and never stored. */
#include "leader.h"

#define BROKER_PREFIX "$SYS.broker."
#define BROKER_INTERVAL_NS SECONDS(10)

enum broker_statistic {
	STATISTIC_VERSION = TRAFFIC_KINDS, /* the values before it are those of enum mqtt_traffic */
	STATISTIC_UPTIME_S,
	STATISTIC_CLIENTS,
	STATISTIC_CONNECTED,
	STATISTIC_OFFLINE,
	STATISTIC_SUBSCRIPTIONS,
	STATISTIC_RETAINED,
	STATISTIC_STORED,
};

static const struct broker_topic {
	const char *subject;
	unsigned statistic; /* enum mqtt_traffic or enum broker_statistic */
} broker_topics[] = {
	{ BROKER_PREFIX "version", STATISTIC_VERSION },
	{ BROKER_PREFIX "uptime", STATISTIC_UPTIME_S },
	{ BROKER_PREFIX "clients.total", STATISTIC_CLIENTS },
	{ BROKER_PREFIX "clients.connected", STATISTIC_CONNECTED },
	{ BROKER_PREFIX "clients.active", STATISTIC_CONNECTED },
	{ BROKER_PREFIX "clients.disconnected", STATISTIC_OFFLINE },
	{ BROKER_PREFIX "clients.inactive", STATISTIC_OFFLINE },
	{ BROKER_PREFIX "subscriptions.count", STATISTIC_SUBSCRIPTIONS },
	{ BROKER_PREFIX "retained%20messages.count", STATISTIC_RETAINED },
	{ BROKER_PREFIX "messages.stored", STATISTIC_STORED },
	{ BROKER_PREFIX "store.messages.count", STATISTIC_STORED },
	{ BROKER_PREFIX "messages.received", TRAFFIC_PACKETS_IN },
	{ BROKER_PREFIX "messages.sent", TRAFFIC_PACKETS_OUT },
	{ BROKER_PREFIX "bytes.received", TRAFFIC_BYTES_IN },
	{ BROKER_PREFIX "bytes.sent", TRAFFIC_BYTES_OUT },
	{ BROKER_PREFIX "publish.messages.received", TRAFFIC_PUBLISHES_IN },
	{ BROKER_PREFIX "publish.messages.sent", TRAFFIC_PUBLISHES_OUT },
	{ BROKER_PREFIX "publish.bytes.received", TRAFFIC_PAYLOAD_BYTES_IN },
	{ BROKER_PREFIX "publish.bytes.sent", TRAFFIC_PAYLOAD_BYTES_OUT },
};
static_assert(COUNT_OF(broker_topics) <= MQTT_BROKER_TOPICS_MAX, "each topic has a known value");

bool mqtt_subject_is_of_broker(struct slice subject)
{
	if (!slice_has_prefix(subject, SLICE(BROKER_PREFIX))) return false;
	for (size_t i = 0; i < COUNT_OF(broker_topics); i++)
		if (slice_eq_str(subject, broker_topics[i].subject)) return true;
	return false;
}

/* ---- statistics ---- */

void mqtt_node_on_traffic(struct mqtt_node *n, const struct mqtt_item *frame)
{
	for (size_t i = 0; i < size_min(TRAFFIC_KINDS, frame->payload.n / 8); i++)
		n->traffic[i] = le64_get(frame->payload.p + 8 * i);
}

static uint64_t broker_sum_traffic(const struct mqtt_leader *l, unsigned kind)
{
	uint64_t sum = 0;
	ASSERT(kind < TRAFFIC_KINDS);
	LIST_EACH (at, &l->nodes) sum += CONTAINER_OF(at, struct mqtt_node, link)->traffic[kind];
	return sum;
}

static uint64_t broker_statistic_value(const struct mqtt_leader *l, unsigned statistic)
{
	const uint64_t client_count = l->by_number.count - l->totals.groups;
	switch (statistic) {
	case STATISTIC_VERSION: return 0;
	case STATISTIC_UPTIME_S: return (io_now_ns(l->stores->io) - l->stores->started_ns) / NS_PER_S;
	case STATISTIC_CLIENTS: return client_count;
	case STATISTIC_CONNECTED: return l->by_connection.count;
	case STATISTIC_OFFLINE: return client_count - l->by_connection.count;
	case STATISTIC_SUBSCRIPTIONS: return l->subscriptions.count;
	case STATISTIC_RETAINED: return l->totals.retained;
	case STATISTIC_STORED: return l->totals.retained + l->totals.queued;
	default: return broker_sum_traffic(l, statistic);
	}
}

/* ---- messages ---- */

/* All statistics are taken before the first message, which would change some of them. */
static void broker_take_values(const struct mqtt_leader *l, uint64_t values[MQTT_BROKER_TOPICS_MAX])
{
	for (size_t i = 0; i < COUNT_OF(broker_topics); i++)
		values[i] = broker_statistic_value(l, broker_topics[i].statistic);
}

static void broker_topic_publish(
	struct mqtt_leader *l, const struct broker_topic *t, uint64_t value, const struct mqtt_subscription *only)
{
	struct buf payload = { 0 };
	if (t->statistic == STATISTIC_VERSION)
		buf_append_str(&payload, "thebes version " THEBES_VERSION);
	else
		buf_printf(&payload, "%llu%s", (unsigned long long)value,
			t->statistic == STATISTIC_UPTIME_S ? " seconds" : "");
	mqtt_publish_of_broker(l, slice_of_str(t->subject), buf_slice(&payload), only);
	buf_deinit(&payload);
}

static bool filter_matches_broker_topic(const struct mqtt_filter *f, const struct broker_topic *t)
{
	const struct slice subject = slice_of_str(t->subject);
	return subject_match(f->subs[0].subject, subject) ||
	       (f->parent_subs && subject_match(f->parent_subs[0].subject, subject));
}

void mqtt_broker_topics_enqueue(struct mqtt_leader *l, const struct mqtt_subscription *u)
{
	uint64_t values[MQTT_BROKER_TOPICS_MAX];
	if (!slice_has_prefix(u->filter->name, SLICE("$SYS/"))) return;

	broker_take_values(l, values);
	for (size_t i = 0; i < COUNT_OF(broker_topics); i++) {
		if (!filter_matches_broker_topic(u->filter, &broker_topics[i])) continue;
		broker_topic_publish(l, &broker_topics[i], values[i], u);
		if (l->broker_topics.known_values[i] != values[i]) l->broker_topics.known_values[i] = UINT64_MAX;
	}
}

/* Subscribers may have any value from an earlier leader, so the first round has all topics but the version. It comes after
 * one interval, when the edges have reported. */
void mqtt_broker_topics_tick(struct mqtt_leader *l)
{
	struct mqtt_broker_topics *b = &l->broker_topics;
	const uint64_t now_ns = io_now_ns(l->stores->io);
	uint64_t values[MQTT_BROKER_TOPICS_MAX];
	if (b->due_ns == 0) {
		for (size_t i = 0; i < COUNT_OF(broker_topics); i++)
			if (broker_topics[i].statistic != STATISTIC_VERSION) b->known_values[i] = UINT64_MAX;
		b->due_ns = now_ns + BROKER_INTERVAL_NS;
	}
	if (now_ns < b->due_ns) return;

	b->due_ns = now_ns + BROKER_INTERVAL_NS;
	broker_take_values(l, values);
	for (size_t i = 0; i < COUNT_OF(broker_topics); i++) {
		if (b->known_values[i] != values[i]) broker_topic_publish(l, &broker_topics[i], values[i], NULL);
		b->known_values[i] = values[i];
	}
}

/* SPDX-License-Identifier: Apache-2.0 */
/* A station's proposals in flight as the queue for which its publishers wait (thebes/congestion.h). */
#include "station_internal.h"

static const struct station *station_of_congestion(const struct congestion *q)
{
	return CONTAINER_OF((uintptr_t)q, struct station, congestion);
}

static int64_t station_room_bytes(const struct congestion *q)
{
	return stream_inflight_room_bytes(station_of_congestion(q)->stream);
}

/* On a slow link a single proposal can take many seconds, so every replicated byte counts as progress. */
static uint64_t station_idle_ns(const struct congestion *q)
{
	const struct station *s = station_of_congestion(q);
	const struct relay *relay = s->stations->relay;
	const uint64_t idle_ns = stream_inflight_idle_ns(s->stream);
	return idle_ns >= CONGESTION_STALL_NS && relay && peers_are_draining(relay->peers) ? 0 : idle_ns;
}

static int64_t station_drained_bytes(const struct congestion *q)
{
	return stream_completed_bytes(station_of_congestion(q)->stream);
}

void station_backpressure_init(struct station *s)
{
	static const struct congestion_ops ops = { station_room_bytes, station_idle_ns, station_drained_bytes };
	s->congestion.ops = &ops;
}

/* A relayed publish has no sender here, and a relayed ack has the relay. */
void station_slow_publisher(struct station *s, const struct msg *m)
{
	struct congestion *queue = s->is_closing ? NULL : &s->congestion;
	const struct relay *relay = s->stations->relay;
	if (relay && (!m->from || m->from == &relay->sink))
		cluster_slow_sender(relay->peers->cluster, queue);
	else
		msg_slow_publisher(m, queue);
}

/* The ack is proposed at once, so that it counts before the next one is read. */
void station_slow_worker(struct station *s, struct slice consumer, const struct msg *ack)
{
	struct consumer *c = consumers_find(s->consumers, consumer);
	if (c) consumer_log_acks(c);
	if (stream_is_behind(s->stream)) station_slow_publisher(s, ack);
}

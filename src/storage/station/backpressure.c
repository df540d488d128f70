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

/* A relayed message has no sender here. */
void station_slow_publisher(struct station *s, const struct msg *m)
{
	struct congestion *queue = s->is_closing ? NULL : &s->congestion;
	if (m->from)
		msg_slow_publisher(m, queue);
	else if (s->stations->relay)
		cluster_slow_sender(s->stations->relay->peers->cluster, queue);
}

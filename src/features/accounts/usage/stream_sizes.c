/* SPDX-License-Identifier: Apache-2.0 */
/* Carries the sizes of streams from their leaders to the other nodes (thebes/station_sizes.h). A report of changes may be
 * lost, or precede the stream's row in the catalogue, so all sizes are repeated. */
#include "thebes/station_sizes.h"
#include "usage_internal.h"

#define SIZES_SUBJECT SLICE("stream_sizes")
#define SIZES_CHANGED_NS MILLIS(200)
#define SIZES_ALL_NS SECONDS(5)
enum { SIZES_MESSAGE_BYTES_MAX = 1024 * STATION_SIZE_BYTES };

static void stream_sizes_on_timer(struct io_timer *t)
{
	struct stream_sizes *s = CONTAINER_OF(t, struct stream_sizes, timer);
	struct io *io = s->stations->io;
	const bool only_changed = io_now_ns(io) < s->all_due_ns;
	struct buf sizes = {};
	if (!only_changed) s->all_due_ns = io_now_ns(io) + SIZES_ALL_NS;
	stations_print_sizes(s->stations, only_changed, &sizes);

	for (size_t at = 0; at < sizes.n; at += SIZES_MESSAGE_BYTES_MAX) {
		const struct msg m = { .subject = SIZES_SUBJECT,
			.payload = slice_of(sizes.p + at, u64_min(sizes.n - at, SIZES_MESSAGE_BYTES_MAX)),
			.account = s->nodes };
		(void)router_publish(&s->nodes->router, &m);
	}
	buf_deinit(&sizes);
	io_timer_start(io, t, SIZES_CHANGED_NS);
}

static bool stream_sizes_deliver(struct sink *sink, struct sub *, const struct msg *m)
{
	if (!(m->flags & MSG_FROM_PEER)) return false;
	stations_note_sizes(CONTAINER_OF(sink, struct stream_sizes, sink)->stations, m->payload);
	return true;
}

/* A node that joins needs all sizes. */
static void stream_sizes_on_sub(struct interest_watch *w, const struct sub *sub, uint32_t, uint32_t now)
{
	if (now && slice_eq(sub->subject, SIZES_SUBJECT)) CONTAINER_OF(w, struct stream_sizes, watch)->all_due_ns = 0;
}

void stream_sizes_init(struct stream_sizes *s, struct account *nodes, struct stations *stations)
{
	static const struct sink_ops ops = { .deliver = stream_sizes_deliver };
	*s = (struct stream_sizes) { .nodes = nodes,
		.stations = stations,
		.watch.on_sub = stream_sizes_on_sub,
		.sink.ops = &ops,
		.sub.sink = &s->sink,
		.timer.fire = stream_sizes_on_timer };
	const enum err e = router_subscribe(&nodes->router, &s->sub, SIZES_SUBJECT, SLICE_NULL);
	ASSERT(e == OK);
	router_interest_watch_add(&nodes->router, &s->watch);
	io_timer_start(stations->io, &s->timer, SIZES_CHANGED_NS);
}

void stream_sizes_deinit(struct stream_sizes *s)
{
	if (!s->stations) return;
	router_interest_watch_remove(&s->watch);
	router_unsubscribe(&s->sub);
	io_timer_stop(s->stations->io, &s->timer);
}

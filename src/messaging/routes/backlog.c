/* SPDX-License-Identifier: Apache-2.0 */
/* backlog — the output that waits for a route, and the publishers that wait for it to shrink. The frames of accounts
 * pass through a fair queue (thebes/fair_queue.h) while the link is slow. The route's own frames, such as PINGs and
 * credits, go ahead of it. A bridged route has no socket that fills, so its send window limits the unconfirmed bytes. */
#include "cluster_internal.h"

enum {
	SATURATED_BYTES_MIN = 16 * 1024,
	BRIDGE_WINDOW_BYTES_MIN = 128 * 1024,
};
#define BRIDGE_PERIOD_NS MILLIS(400) /* longer than the round trip through the carrier */
#define RECEIVING_NS SECONDS(1)      /* a saturated link delivers bytes at least this often */

/* ---- the queue ---- */

static uint64_t route_idle_ns(const struct route *r)
{
	if (!route_is_bridged(r)) return conn_idle_ns(&r->conn);
	return bridge_is_backed_up(&r->bridge) ? io_now_ns(r->cluster->io) - r->bridge.progress_ns : 0;
}

static struct route *route_of_queue(const struct fair_queue *q)
{
	return CONTAINER_OF((uintptr_t)q, struct route, queue);
}
static uint64_t queue_idle_ns(const struct fair_queue *q) { return route_idle_ns(route_of_queue(q)); }
static uint64_t queue_mark_bytes(const struct fair_queue *q) { return backlog_mark_bytes(route_of_queue(q)->cluster); }

static void queue_send(struct fair_queue *q, struct slice frame, uint64_t stream)
{
	struct route *r = route_of_queue(q);
	const struct slice body = slice_from(frame, FRAME_HEADER_BYTES);
	if (route_is_bridged(r))
		bridge_write(r, route_frame_kind_of(frame), &body, 1);
	else
		conn_write(&r->conn, frame);
	if (stream) credits_use(r, stream, body.n);
}

void backlog_route_init(struct route *r)
{
	static const struct fair_queue_ops ops = { queue_send, queue_mark_bytes, queue_idle_ns, CONGESTION_OF_ROUTE };
	fair_queue_init(&r->queue, &ops, route_is_bridged(r) ? NULL : &r->conn, r->cluster->host.memory, r->subs.seed);
}

static bool bridge_has_room(struct route *r)
{
	const struct bridge *b = &r->bridge;
	const struct send_window_bounds bounds = { BRIDGE_PERIOD_NS, BRIDGE_WINDOW_BYTES_MIN,
		u64_max(BRIDGE_WINDOW_BYTES_MIN, backlog_mark_bytes(r->cluster) / 2) };
	send_window_update(&r->queue.window, bounds, io_now_ns(r->cluster->io), b->confirmed_bytes);
	return b->sent_bytes - b->confirmed_bytes < r->queue.window.bytes;
}

bool backlog_may_bypass(struct route *r)
{
	if (r->state != ROUTE_OPEN || r->channel != CLUSTER_MESSAGES) return true;
	return route_is_bridged(r) ? r->queue.bytes == 0 && bridge_has_room(r) : fair_queue_may_bypass(&r->queue);
}

void backlog_send(struct route *r, const struct lane_label *label, enum route_frame_kind kind,
	const struct slice *parts, unsigned count)
{
	size_t body_bytes = 0;
	for (unsigned i = 0; i < count; i++) body_bytes += parts[i].n;
	if (backlog_may_bypass(r)) {
		route_write(r, kind, parts, count);
		if (label->stream) credits_use(r, label->stream, body_bytes);
		return;
	}

	uint8_t header[FRAME_HEADER_BYTES];
	route_frame_header(header, kind, parts, count);
	route_count_written(r, kind, sizeof header + body_bytes);
	const bool is_in_stream_lane = fair_queue_add(&r->queue, label, slice_of(header, sizeof header), parts, count);
	/* Streams share credits, so a frame that waits behind a burst must not hold any. */
	if (label->stream && is_in_stream_lane) credits_reserve(r, label->stream, body_bytes);
}

void backlog_on_confirmed(struct route *r)
{
	while (r->queue.bytes && bridge_has_room(r)) fair_queue_send_next(&r->queue);
}

void backlog_flush(struct route *r)
{
	LIST_EACH (at, &r->cluster->routes) {
		struct route *carried = CONTAINER_OF(at, struct route, link);
		if (carried->bridge.carrier == r) fair_queue_send_all(&carried->queue);
	}
	fair_queue_send_all(&r->queue);
}

void backlog_route_closed(struct route *r)
{
	fair_queue_clear(&r->queue);
	credits_route_closed(r);
	holds_route_closed(r);
}

/* ---- for the owner ---- */

bool cluster_send_in_lane(struct cluster *c, struct slice node_id, const struct lane_label *label,
	const struct slice *parts, unsigned count, size_t pending_max)
{
	struct route *r = route_find(c, node_id, CLUSTER_MESSAGES);
	if (!r) return false;

	if (route_pending_bytes(r) > pending_max) {
		size_t bytes = 0;
		for (unsigned i = 0; i < count; i++) bytes += parts[i].n;
		if (route_idle_ns(r) >= CONGESTION_STALL_NS || !fair_queue_is_light(&r->queue, label, bytes))
			return false;
	}
	backlog_send(r, label, ROUTE_DATA, parts, count);
	return true;
}

struct congestion *cluster_congestion(struct cluster *c, struct slice node_id, const struct lane_label *label)
{
	struct route *r = route_find(c, node_id, CLUSTER_MESSAGES);
	if (!r) return NULL;

	struct congestion *queue = label->stream ? credits_congestion(r, label->stream) : NULL;
	return queue ? queue : fair_queue_congestion(&r->queue, label);
}

static bool route_is_receiving(const struct route *r)
{
	const struct route *input = route_is_bridged(r) ? r->bridge.carrier : r;
	return input->conn.in_count > 0 && io_now_ns(r->cluster->io) - input->last_in_ns < RECEIVING_NS;
}

bool cluster_backlog(
	const struct cluster *c, struct slice node_id, enum cluster_channel channel, struct cluster_backlog *out)
{
	const struct route *r = route_find(c, node_id, channel);
	if (!r) return false;

	const bool is_backed_up = route_is_bridged(r) ? bridge_is_backed_up(&r->bridge) : conn_is_backed_up(&r->conn);
	const uint64_t idle_ns = route_idle_ns(r);
	*out = (struct cluster_backlog) {
		.is_draining = is_backed_up && idle_ns < CONGESTION_STALL_NS,
		.is_stalled = idle_ns >= CONGESTION_STALL_NS,
		.is_receiving = route_is_receiving(r),
		.last_in_ns = r->last_in_ns,
		.rtt_ns = r->round_trip.last_ns,
	};
	return true;
}

bool cluster_sample_saturation(struct cluster *c, struct slice node_id)
{
	struct route *r = route_find(c, node_id, CLUSTER_MESSAGES);
	if (!r) return false;

	const uint64_t now = io_now_ns(c->io);
	const size_t unacked_bytes = route_is_bridged(r) ? 0 : io_stream_unacked_bytes(r->conn.stream);
	const size_t unsent_bytes = route_pending_bytes(r) + unacked_bytes;
	const int64_t sent_bytes = (int64_t)r->written_bytes - (int64_t)unsent_bytes;
	if (unsent_bytes >= SATURATED_BYTES_MIN && sent_bytes > r->sampled_sent_bytes)
		r->saturated_until_ns = now + CONGESTION_STALL_NS; /* buffers on the way hide the end of a backlog */
	r->sampled_sent_bytes = sent_bytes;
	return now < r->saturated_until_ns || route_is_receiving(r);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* backlog — the output that waits for a route, and the publishers that wait for it to shrink. A route is one FIFO for
 * all accounts. All publishers wait while it holds three eighths of max_pending. The data of a stream waits much
 * earlier, at a window of its own: a bulk upload then delays other traffic only briefly, and never pauses a publisher
 * that sends little. */
#include "cluster_internal.h"

enum {
	HALF_WINDOW_BYTES = 512 * 1024,
	SATURATED_BYTES_MIN = 16 * 1024,
};
#define RECEIVING_NS SECONDS(1) /* a saturated link delivers bytes at least this often */

/* Counts the data of one key in halves. It is congested until the half before the last complete one has been sent. */
struct route_window {
	struct congestion congestion;
	const struct route *route;     /* borrowed: the owner */
	uint64_t older_end, newer_end; /* route.written_bytes at the ends of the last two complete halves */
	int64_t sent_half_count;
	size_t bytes; /* of the current half */
};

/* ---- the whole route ---- */

static uint64_t route_idle_ns(const struct route *r)
{
	if (!route_is_bridged(r)) return conn_idle_ns(&r->conn);
	return bridge_is_backed_up(&r->bridge) ? io_now_ns(r->cluster->io) - r->bridge.progress_ns : 0;
}

static const struct route *route_of_congestion(const struct congestion *q)
{
	return CONTAINER_OF((uintptr_t)q, struct route, congestion);
}

static int64_t backlog_room_bytes(const struct congestion *q)
{
	const struct route *r = route_of_congestion(q);
	return (int64_t)backlog_mark_bytes(r->cluster) - (int64_t)route_pending_bytes(r);
}

static uint64_t backlog_idle_ns(const struct congestion *q) { return route_idle_ns(route_of_congestion(q)); }

static int64_t backlog_drained_bytes(const struct congestion *q)
{
	const struct route *r = route_of_congestion(q);
	return (int64_t)r->written_bytes - (int64_t)route_pending_bytes(r);
}

const struct congestion_ops backlog_congestion_ops = { backlog_room_bytes, backlog_idle_ns, backlog_drained_bytes };

void backlog_route_closed(struct route *r)
{
	congestion_deinit(&r->congestion);
	for (unsigned i = 0; r->windows && i < ROUTE_WINDOW_COUNT; i++) congestion_deinit(&r->windows[i].congestion);
	mem_free(r->windows);
	r->windows = NULL;
	credits_route_closed(r);
	holds_route_closed(r);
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

/* ---- windows ---- */

static const struct route_window *window_of_congestion(const struct congestion *q)
{
	return CONTAINER_OF((uintptr_t)q, struct route_window, congestion);
}

/* Returns the bytes that the route has to send until the older half is gone; 0 or less if it is. */
static int64_t window_excess_bytes(const struct route_window *w)
{
	return (int64_t)route_pending_bytes(w->route) - (int64_t)(w->route->written_bytes - w->older_end);
}

static int64_t window_room_bytes(const struct congestion *q)
{
	const struct route_window *w = window_of_congestion(q);
	const int64_t excess_bytes = w->older_end ? window_excess_bytes(w) : 0;
	if (excess_bytes > 0) return -excess_bytes;
	return w->bytes < HALF_WINDOW_BYTES ? (int64_t)(HALF_WINDOW_BYTES - w->bytes) : 1;
}

static uint64_t window_idle_ns(const struct congestion *q) { return route_idle_ns(window_of_congestion(q)->route); }

static int64_t window_drained_bytes(const struct congestion *q)
{
	return window_of_congestion(q)->sent_half_count * HALF_WINDOW_BYTES;
}

static struct route_window *window_get(struct route *r, uint64_t key)
{
	static const struct congestion_ops ops = { window_room_bytes, window_idle_ns, window_drained_bytes };
	if (!r->windows) {
		r->windows = mem_alloc(ROUTE_WINDOW_COUNT * sizeof *r->windows);
		for (unsigned i = 0; i < ROUTE_WINDOW_COUNT; i++)
			r->windows[i] = (struct route_window) { .congestion.ops = &ops, .route = r };
	}
	return &r->windows[key % ROUTE_WINDOW_COUNT];
}

struct congestion *cluster_note_sent(struct cluster *c, struct slice node_id, uint64_t key, size_t bytes)
{
	struct route *r = route_find(c, node_id, CLUSTER_MESSAGES);
	if (!r) return NULL;

	struct route_window *w = window_get(r, key);
	w->bytes += bytes;
	if (w->bytes >= HALF_WINDOW_BYTES && window_room_bytes(&w->congestion) > 0) {
		w->sent_half_count += w->older_end != 0;
		w->older_end = w->newer_end;
		w->newer_end = r->written_bytes;
		w->bytes = 0;
	}

	struct congestion *of_receiver = bytes ? credits_use(r, (unsigned)(key % ROUTE_WINDOW_COUNT), bytes) : NULL;
	if (of_receiver) return of_receiver;
	if (backlog_room_bytes(&r->congestion) <= 0) return &r->congestion;
	return window_room_bytes(&w->congestion) <= 0 ? &w->congestion : NULL;
}

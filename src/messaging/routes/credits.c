/* SPDX-License-Identifier: Apache-2.0 */
/* credits — a route is always read, so a stream that stores more slowly than its route delivers cannot pause the route.
 * It pauses its publishers on the other node instead, by withholding credit for their window.
 *
 *   sender ──DATA … DATA, USED(bytes so far)──> receiver: did the last DATA join a congested queue?
 *   sender <──CREDIT(those bytes and a grant)── no: at once, a larger grant; yes: when it has room, a smaller one
 *
 * Credit is advice: a sender without any still sends what its publishers have written. The counts begin and end with
 * the route, so a lost frame cannot leave a window closed. */
#include "cluster_internal.h"

enum {
	MESSAGE_COST_BYTES = 256, /* the memory of a message in flight, besides its bytes */
	USED_STEP_BYTES = 128 * 1024,
	GRANT_BYTES_MIN = 2 * USED_STEP_BYTES, /* so that each credit leaves room for the next report */
	GRANT_BYTES_FIRST = 512 * 1024,
	GRANT_BYTES_MAX = 4 * 1024 * 1024,
};
#define POLL_NS MILLIS(2)
#define REPEAT_NS MILLIS(500) /* a withheld credit is repeated, as a sign of life */

struct credit_out {
	struct congestion congestion;
	const struct route *route; /* borrowed: the owner */
	uint64_t used_bytes, reported_bytes, limit_bytes;
	uint64_t queued_bytes; /* wait in stream lanes, and will be used soon */
	uint64_t exhausted_ns;
};

struct credit_in {
	struct congestion_watch watch;
	uint64_t used_bytes, limit_bytes, grant_bytes;
	bool is_withheld;
};

struct route_credits {
	struct route *route; /* borrowed: the owner */
	struct credit_out out[ROUTE_WINDOW_COUNT];
	struct credit_in in[ROUTE_WINDOW_COUNT];
	struct congestion_watch last_data; /* the queue that the last DATA has joined, if it was congested */
	struct io_timer poll;
	uint64_t sent_ns, received_ns; /* of the last CREDIT */
};

void credits_write(struct route *r, enum route_frame_kind kind, unsigned window, uint64_t bytes)
{
	ASSERT(window < ROUTE_WINDOW_COUNT + (kind == ROUTE_CREDIT ? ROUTE_HOLD_COUNT : 0));
	buf_clear(&r->cluster->body);
	route_credit_append(&r->cluster->body, &(struct route_credit) { (uint8_t)window, bytes });
	route_write_body(r, kind);
}

/* ---- the sender ---- */

static const struct credit_out *credit_of_congestion(const struct congestion *q)
{
	return CONTAINER_OF((uintptr_t)q, struct credit_out, congestion);
}

static int64_t credit_room_bytes(const struct congestion *q)
{
	const struct credit_out *out = credit_of_congestion(q);
	return (int64_t)out->limit_bytes - (int64_t)(out->used_bytes + out->queued_bytes);
}

/* A receiver that withholds credit repeats it. Credit that waits behind other traffic must not pause anyone for long. */
static uint64_t credit_idle_ns(const struct congestion *q)
{
	const struct credit_out *out = credit_of_congestion(q);
	return io_now_ns(out->route->cluster->io) - u64_max(out->exhausted_ns, out->route->credits->received_ns);
}

static int64_t credit_drained_bytes(const struct congestion *q)
{
	return (int64_t)credit_of_congestion(q)->limit_bytes;
}

static void credits_poll(struct io_timer *t);

static struct route_credits *credits_get(struct route *r)
{
	static const struct congestion_ops ops = { credit_room_bytes, credit_idle_ns, credit_drained_bytes };
	if (r->credits) return r->credits;

	struct route_credits *credits = r->credits = NEW(struct route_credits);
	credits->route = r;
	credits->poll.fire = credits_poll;
	for (unsigned i = 0; i < ROUTE_WINDOW_COUNT; i++) {
		credits->out[i] =
			(struct credit_out) { .congestion.ops = &ops, .route = r, .limit_bytes = GRANT_BYTES_FIRST };
		credits->in[i] =
			(struct credit_in) { .limit_bytes = GRANT_BYTES_FIRST, .grant_bytes = GRANT_BYTES_FIRST };
	}
	return credits;
}

static void credit_count(struct credit_out *out, uint64_t used_bytes, uint64_t queued_bytes)
{
	const bool had_room = congestion_has_room(&out->congestion);
	out->used_bytes = used_bytes;
	out->queued_bytes = queued_bytes;
	if (had_room && !congestion_has_room(&out->congestion)) out->exhausted_ns = io_now_ns(out->route->cluster->io);
}

void credits_reserve(struct route *r, uint64_t stream, size_t bytes)
{
	struct credit_out *out = &credits_get(r)->out[stream % ROUTE_WINDOW_COUNT];
	credit_count(out, out->used_bytes, out->queued_bytes + MESSAGE_COST_BYTES + bytes);
}

void credits_use(struct route *r, uint64_t stream, size_t bytes)
{
	const unsigned window = (unsigned)(stream % ROUTE_WINDOW_COUNT);
	const uint64_t cost_bytes = MESSAGE_COST_BYTES + bytes;
	struct credit_out *out = &credits_get(r)->out[window];
	ASSERT(out->used_bytes - out->reported_bytes < USED_STEP_BYTES); /* else the receiver may never grant more */
	credit_count(out, out->used_bytes + cost_bytes, out->queued_bytes - u64_min(out->queued_bytes, cost_bytes));

	if (out->used_bytes - out->reported_bytes >= USED_STEP_BYTES) {
		out->reported_bytes = out->used_bytes;
		credits_write(r, ROUTE_USED, window, out->used_bytes);
	}
}

struct congestion *credits_congestion(struct route *r, uint64_t stream)
{
	struct congestion *queue = r->credits ? &r->credits->out[stream % ROUTE_WINDOW_COUNT].congestion : NULL;
	return queue && congestion_needs_wait(queue) ? queue : NULL;
}

/* ---- the receiver ---- */

void credits_on_data(struct route *r)
{
	if (r->credits) congestion_watch_set(&r->credits->last_data, NULL);
}

void cluster_slow_sender(struct cluster *c, struct congestion *queue)
{
	struct route *r = c->delivering;
	if (r && r->state == ROUTE_OPEN && queue && congestion_needs_wait(queue))
		congestion_watch_set(&credits_get(r)->last_data, queue);
}

static void credit_send(struct route_credits *credits, unsigned window)
{
	const struct credit_in *in = &credits->in[window];
	ASSERT(in->grant_bytes >= GRANT_BYTES_MIN && in->grant_bytes <= GRANT_BYTES_MAX);
	ASSERT(in->is_withheld ? io_timer_is_armed(&credits->poll)
			       : !in->watch.queue); /* a withheld one is granted later */

	credits->sent_ns = io_now_ns(credits->route->cluster->io);
	credits_write(credits->route, ROUTE_CREDIT, window, in->limit_bytes);
}

static void credits_poll(struct io_timer *t)
{
	struct route_credits *credits = CONTAINER_OF(t, struct route_credits, poll);
	struct io *io = credits->route->cluster->io;
	for (unsigned i = 0; i < ROUTE_WINDOW_COUNT; i++) {
		struct credit_in *in = &credits->in[i];
		if (!in->is_withheld) continue;

		const uint64_t limit_bytes = in->used_bytes + in->grant_bytes;
		if (congestion_watch_admit(&in->watch, limit_bytes - u64_min(limit_bytes, in->limit_bytes))) {
			congestion_watch_set(&in->watch, NULL);
			in->is_withheld = false;
			in->limit_bytes = limit_bytes;
			credit_send(credits, i);
			continue;
		}
		io_timer_start(io, t, POLL_NS);
		if (io_now_ns(io) - credits->sent_ns >= REPEAT_NS) credit_send(credits, i);
	}
}

static void credits_on_used(struct route_credits *credits, const struct route_credit *used)
{
	struct credit_in *in = &credits->in[used->window];
	struct congestion *queue = credits->last_data.queue;
	in->used_bytes = used->bytes;
	if (queue) {
		in->grant_bytes = u64_max(in->grant_bytes / 2, GRANT_BYTES_MIN);
		in->is_withheld = true;
		congestion_watch_set(&in->watch, queue);
		congestion_watch_set(&credits->last_data, NULL);
		if (!io_timer_is_armed(&credits->poll))
			io_timer_start(credits->route->cluster->io, &credits->poll, POLL_NS);
	} else if (!in->is_withheld) {
		in->grant_bytes = u64_min(in->grant_bytes + USED_STEP_BYTES, GRANT_BYTES_MAX);
		in->limit_bytes = in->used_bytes + in->grant_bytes;
		credit_send(credits, used->window);
	}
}

/* ---- both ---- */

void credits_on_frame(struct route *r, const struct route_frame *f)
{
	struct route_credit credit;
	if (!route_credit_decode(f->body, &credit) || (f->kind == ROUTE_USED && credit.window >= ROUTE_WINDOW_COUNT)) {
		route_close(r, "it sent a malformed frame");
	} else if (credit.window >= ROUTE_WINDOW_COUNT) {
		holds_on_credit(r, &credit);
	} else if (f->kind == ROUTE_USED) {
		credits_on_used(credits_get(r), &credit);
	} else {
		credits_get(r)->out[credit.window].limit_bytes = credit.bytes;
		r->credits->received_ns = io_now_ns(r->cluster->io);
	}
}

void credits_route_closed(struct route *r)
{
	struct route_credits *credits = r->credits;
	if (!credits) return;
	r->credits = NULL;
	io_timer_stop(r->cluster->io, &credits->poll);
	congestion_watch_set(&credits->last_data, NULL);
	for (unsigned i = 0; i < ROUTE_WINDOW_COUNT; i++) {
		congestion_deinit(&credits->out[i].congestion);
		congestion_watch_set(&credits->in[i].watch, NULL);
	}
	mem_free(credits);
}

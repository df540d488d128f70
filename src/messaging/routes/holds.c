/* SPDX-License-Identifier: Apache-2.0 */
/* holds — a route is always read, so a slow leaf connection behind it cannot pause the route. Its node asks the sender
 * to hold the publishers of such messages instead. Unlike credits, that costs nothing while no link is congested.
 *
 *   sender ──MESSAGE──> receiver: it joins the congested queue of a link
 *   sender <──CREDIT(hold, allowance)── at once, whenever the allowance grows, and twice a second
 *   sender <──CREDIT(hold, 0)── the queue has room, or is stalled or gone
 *
 * Both nodes derive the number of the hold from the message's account and subject. Accounts share numbers, so a CREDIT
 * has a tag of the account above its allowance, and holds no other one. */
#include "cluster_internal.h"

enum {
	HOLDS_EACH_ACCOUNT = 16, /* so that an account with many subjects leaves the other holds free */
	SHARE_BYTES = 32 * 1024,
	RELEASED_ROOM_BYTES = 256 * 1024,
	ALLOWANCE_BITS = 38, /* it counts in SHARE_BYTES */
	TAG_BITS = 24,
};
static_assert(ROUTE_HOLD_COUNT % HOLDS_EACH_ACCOUNT == 0, "each account has a whole group of holds");
static_assert((uint64_t)1 << (ALLOWANCE_BITS + TAG_BITS) <= ROUTE_CREDIT_BYTES_MAX, "both fit into a CREDIT");
#define ALLOWANCE_MASK (((uint64_t)1 << ALLOWANCE_BITS) - 1)
#define POLL_NS MILLIS(2)
#define REPEAT_NS MILLIS(500)

struct hold_out {
	struct congestion congestion;
	struct io *io; /* borrowed */
	uint64_t allowance_bytes, received_ns;
	uint32_t tag;
	bool is_held;
};

struct hold_in {
	struct congestion_watch watch;
	uint64_t allowance, sent_ns;
	uint32_t tag;
	bool is_held;
};

struct route_holds {
	struct route *route; /* borrowed: the owner */
	struct hold_out out[ROUTE_HOLD_COUNT];
	struct hold_in in[ROUTE_HOLD_COUNT];
	unsigned held_out_count;
	struct io_timer poll;
};

static unsigned hold_number(struct slice account, struct slice subject)
{
	const unsigned group = crc32c(0, account.p, account.n) % (ROUTE_HOLD_COUNT / HOLDS_EACH_ACCOUNT);
	return group * HOLDS_EACH_ACCOUNT + crc32c(0, subject.p, subject.n) % HOLDS_EACH_ACCOUNT;
}

static uint32_t hold_tag(struct slice account) { return crc32c(0, account.p, account.n) >> (32 - TAG_BITS); }

static const struct hold_out *hold_of_congestion(const struct congestion *q)
{
	return CONTAINER_OF((uintptr_t)q, struct hold_out, congestion);
}

static int64_t hold_room_bytes(const struct congestion *q)
{
	return hold_of_congestion(q)->is_held ? 0 : RELEASED_ROOM_BYTES;
}

static uint64_t hold_idle_ns(const struct congestion *q)
{
	const struct hold_out *out = hold_of_congestion(q);
	return io_now_ns(out->io) - out->received_ns;
}

static int64_t hold_drained_bytes(const struct congestion *q)
{
	return (int64_t)hold_of_congestion(q)->allowance_bytes;
}

static const struct congestion_ops hold_ops = { hold_room_bytes, hold_idle_ns, hold_drained_bytes };

static void holds_poll(struct io_timer *t);

static struct route_holds *holds_get(struct route *r)
{
	if (r->holds) return r->holds;

	struct route_holds *holds = r->holds = NEW(struct route_holds);
	holds->route = r;
	holds->poll.fire = holds_poll;
	for (unsigned i = 0; i < ROUTE_HOLD_COUNT; i++)
		holds->out[i] = (struct hold_out) { .congestion = { .ops = &hold_ops, .kind = CONGESTION_OF_SITE },
			.io = r->cluster->io };
	return holds;
}

void holds_route_closed(struct route *r)
{
	struct route_holds *holds = r->holds;
	if (!holds) return;
	r->holds = NULL;
	io_timer_stop(r->cluster->io, &holds->poll);
	for (unsigned i = 0; i < ROUTE_HOLD_COUNT; i++) {
		congestion_deinit(&holds->out[i].congestion);
		congestion_watch_set(&holds->in[i].watch, NULL);
	}
	mem_free(holds);
}

/* ---- the sender ---- */

void holds_on_credit(struct route *r, const struct route_credit *credit)
{
	ASSERT(credit->window >= ROUTE_WINDOW_COUNT);
	struct route_holds *holds = holds_get(r);
	struct hold_out *out = &holds->out[credit->window - ROUTE_WINDOW_COUNT];
	ASSERT(holds->held_out_count >= out->is_held && holds->held_out_count <= ROUTE_HOLD_COUNT);

	holds->held_out_count -= out->is_held;
	out->is_held = credit->bytes > 0;
	holds->held_out_count += out->is_held;
	out->allowance_bytes = u64_max(out->allowance_bytes, (credit->bytes & ALLOWANCE_MASK) * SHARE_BYTES);
	out->tag = (uint32_t)(credit->bytes >> ALLOWANCE_BITS);
	out->received_ns = io_now_ns(out->io);
}

void holds_slow_publisher(struct route *r, struct slice account, const struct msg *m)
{
	if (r->holds->held_out_count == 0 || r->cluster->host.conf->no_fast_producer_stall) return;
	struct hold_out *out = &r->holds->out[hold_number(account, m->to.n ? m->to : m->subject)];
	if (congestion_needs_wait(&out->congestion) && out->tag == hold_tag(account))
		msg_slow_publisher(m, &out->congestion);
}

/* ---- the receiver ---- */

static void hold_send(struct route *r, unsigned number)
{
	struct hold_in *in = &r->holds->in[number];
	ASSERT(in->tag >> TAG_BITS == 0);
	ASSERT(in->is_held || !in->watch.queue); /* a released hold takes no share of a queue */

	in->sent_ns = io_now_ns(r->cluster->io);
	const uint64_t value = (uint64_t)in->tag << ALLOWANCE_BITS | u64_min(1 + in->allowance, ALLOWANCE_MASK);
	credits_write(r, ROUTE_CREDIT, ROUTE_WINDOW_COUNT + number, in->is_held ? value : 0);
}

/* Returns true if the sender needs a new CREDIT. */
static bool hold_update(struct hold_in *in, uint64_t now)
{
	struct congestion *queue = in->watch.queue;
	if (!queue || !congestion_needs_wait(queue)) {
		congestion_watch_set(&in->watch, NULL);
		in->is_held = false;
		return true;
	}
	if (!congestion_watch_admit(&in->watch, SHARE_BYTES)) return now - in->sent_ns >= REPEAT_NS;

	in->allowance += 2;                     /* waiting conns get half of what a queue drains */
	congestion_watch_set(&in->watch, NULL); /* the next share is for another watch */
	congestion_watch_set(&in->watch, queue);
	return true;
}

static void holds_poll(struct io_timer *t)
{
	struct route_holds *holds = CONTAINER_OF(t, struct route_holds, poll);
	struct io *io = holds->route->cluster->io;
	bool is_any_held = false;
	for (unsigned i = 0; i < ROUTE_HOLD_COUNT; i++) {
		struct hold_in *in = &holds->in[i];
		if (in->is_held && hold_update(in, io_now_ns(io))) hold_send(holds->route, i);
		is_any_held = is_any_held || in->is_held;
	}
	if (is_any_held) io_timer_start(io, t, POLL_NS);
}

void holds_on_congestion(struct route *r, const struct route_message *m, struct congestion *queue)
{
	/* Holds that wait for each other would never stall. */
	if (queue->kind != CONGESTION_OF_SITE || queue->ops == &hold_ops) return;
	if (!congestion_needs_wait(queue)) return;

	struct route_holds *holds = holds_get(r);
	const unsigned number = hold_number(m->account, m->to.n ? m->to : m->subject);
	struct hold_in *in = &holds->in[number];
	if (in->is_held && in->tag != hold_tag(m->account)) return;

	const struct congestion *current = in->watch.queue;
	if (!current || queue->ops->room_bytes(queue) < current->ops->room_bytes(current))
		congestion_watch_set(&in->watch, queue);
	if (in->is_held) return;

	in->is_held = true;
	in->tag = hold_tag(m->account);
	hold_send(r, number);
	if (!io_timer_is_armed(&holds->poll)) io_timer_start(r->cluster->io, &holds->poll, POLL_NS);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* On a node without JetStream: the nodes that have it, and the one to which all messages go, so that they stay in order.
 *
 * The answer to a message comes from a leader, which may get the message through the upstream before it gets the interest
 * in the reply subject from this node. So after new interest, messages are held until all upstreams have answered a PING,
 * which follows the interest on each route. */
#include "proxy_internal.h"

#include "thebes/auth_sender.h"

#define TICK_NS MILLIS(250)
#define HOLD_NS MILLIS(250) /* checked at each tick and each PONG */
#define HELD_BYTES_SLOW (1 * MIB)
#define STREAM_KEY_BIT ((uint64_t)1 << 63) /* the key of a stream is never 0 */
enum {
	LATE_TICKS_MAX = 2,     /* no message waits for an upstream that is later */
	PROBLEM_TICKS_MAX = 10, /* longer than an election: an upstream that is late or not ready is replaced then */
};

struct upstream {
	struct list link; /* in proxy.upstreams */
	struct buf node_id;
	uint64_t id;       /* for proxy.pulls */
	struct map offers; /* of struct proxy_sub (shared, ref) */
	enum proxy_readiness readiness;
	uint64_t answered, awaited; /* numbers of PINGs; answered 0: it has sent only offers */
	unsigned late_ticks, unready_ticks;
	bool is_saturated; /* its PONG is late because its route is slow */
	bool is_closed;
};

struct held_frame {
	struct list link;
	uint64_t ping_number, until_ns;
	struct lane_label label;
	size_t bytes;
	uint8_t frame[];
};

/* ---- choosing ---- */

/* Returns 0 for one that cannot be used; a higher number is better. */
static unsigned upstream_rank(const struct upstream *u)
{
	if (u->is_closed || u->answered == 0) return 0;
	if (u->late_ticks >= PROBLEM_TICKS_MAX) return 1;
	if (u->readiness == PROXY_LEAVING) return 2;
	return u->unready_ticks >= PROBLEM_TICKS_MAX ? 3 : 4;
}

/* Keeps the upstream unless another is better. Nodes choose different ones among equals. A saturated one is kept in any
 * case, because messages through another would overtake its backlog. */
static void upstreams_choose(struct proxy *p)
{
	unsigned best = p->chosen ? upstream_rank(p->chosen) : 0, kept = best, equal_count = 0;
	if (best == 0) p->chosen = NULL;
	if (p->chosen && p->chosen->is_saturated) return;
	LIST_EACH (at, &p->upstreams) {
		struct upstream *u = CONTAINER_OF(at, struct upstream, link);
		unsigned rank = upstream_rank(u);
		if (rank <= kept || rank < best) continue;
		equal_count = rank > best ? 1 : equal_count + 1;
		best = rank;
		if (io_random_u64(p->io) % equal_count == 0) p->chosen = u;
	}
}

/* ---- sending ---- */

static void upstreams_ping(struct proxy *p)
{
	const struct proxy_frame ping = { .op = PROXY_PING, .number = ++p->ping_number };
	LIST_EACH (at, &p->upstreams) {
		const struct upstream *u = CONTAINER_OF(at, struct upstream, link);
		if (!u->is_closed) proxy_send_signal(p, buf_slice(&u->node_id), &ping);
	}
}

static bool upstreams_have_answered(const struct proxy *p, uint64_t ping_number)
{
	LIST_EACH (at, &p->upstreams) {
		const struct upstream *u = CONTAINER_OF(at, struct upstream, link);
		if (!u->is_closed && u->answered < ping_number && u->late_ticks < LATE_TICKS_MAX) return false;
	}
	return true;
}

static void upstreams_count_dropped(struct proxy *p)
{
	cluster_count_dropped(p->cluster, p->chosen ? buf_slice(&p->chosen->node_id) : SLICE_NULL);
	diag_warn_seldom(p->cluster->diag,
		"Messages for streams are dropped: more than max_pending waits for the route to a node with JetStream");
}

/* Without an upstream the messages are lost, as those in flight are. */
static void upstreams_release(struct proxy *p)
{
	const uint64_t limit = p->cluster->host.conf->max_pending_bytes;
	for (struct list *first; (first = list_first(&p->held)) != NULL;) {
		struct held_frame *h = CONTAINER_OF(first, struct held_frame, link);
		const struct slice frame = slice_of(h->frame, h->bytes);
		if (io_now_ns(p->io) < h->until_ns && !upstreams_have_answered(p, h->ping_number)) return;
		if (p->chosen &&
			!cluster_send_in_lane(p->cluster, buf_slice(&p->chosen->node_id), &h->label, &frame, 1, limit))
			upstreams_count_dropped(p);
		p->released_bytes += (int64_t)h->bytes;
		list_remove(first);
		p->held_bytes -= sizeof *h + h->bytes;
		mem_free(h);
	}
}

static void upstreams_hold(
	struct proxy *p, const struct proxy_frame *f, const struct lane_label *label, uint64_t ping_number)
{
	buf_clear(&p->head);
	proxy_frame_append(&p->head, f);
	struct held_frame *h = mem_alloc(sizeof *h + p->head.n + f->payload.n);
	*h = (struct held_frame) { .ping_number = ping_number,
		.until_ns = io_now_ns(p->io) + HOLD_NS,
		.label = *label,
		.bytes = p->head.n + f->payload.n };
	memcpy(h->frame, p->head.p, p->head.n);
	if (f->payload.n) memcpy(h->frame + p->head.n, f->payload.p, f->payload.n);
	p->held_bytes += sizeof *h + h->bytes;
	list_push_back(&p->held, &h->link);
}

static const struct proxy *proxy_of_held(const struct congestion *q)
{
	return CONTAINER_OF((uintptr_t)q, struct proxy, held_congestion);
}

static int64_t held_room_bytes(const struct congestion *q)
{
	const struct proxy *p = proxy_of_held(q);
	return (int64_t)u64_min(HELD_BYTES_SLOW, p->cluster->host.conf->max_pending_bytes / 4) - (int64_t)p->held_bytes;
}

/* Each message leaves within HOLD_NS and a tick. */
static uint64_t held_idle_ns(const struct congestion *q)
{
	(void)q;
	return 0;
}

static int64_t held_released_bytes(const struct congestion *q) { return proxy_of_held(q)->released_bytes; }

/* Streams are known by their subjects. Requests and small acks only wait for a route that is almost full. */
static struct lane_label frame_lane(const struct proxy_frame *f, const struct msg *m)
{
	struct lane_label label = msg_lane(m, true);
	if (!slice_has_prefix(f->subject, SLICE("$JS.")) || f->header.n >= CONGESTION_ACK_HEADER_BYTES)
		label.stream = hash_bytes(f->pattern.p, f->pattern.n, hash_bytes(f->account.p, f->account.n, 0)) |
			       STREAM_KEY_BIT;
	return label;
}

void upstreams_send(struct proxy *p, const struct proxy_frame *f, bool needs_sync, const struct msg *m)
{
	const uint64_t limit = p->cluster->host.conf->max_pending_bytes;
	const struct lane_label label = frame_lane(f, m);
	const bool is_held = needs_sync || !list_is_empty(&p->held);
	if (needs_sync) upstreams_ping(p);
	if (is_held && p->held_bytes < limit / 2)
		upstreams_hold(p, f, &label, needs_sync ? p->ping_number : 0);
	else if (is_held || !proxy_send(p, buf_slice(&p->chosen->node_id), f, &label, limit))
		upstreams_count_dropped(p);

	struct congestion *queue = is_held ? &p->held_congestion : NULL;
	if (!is_held && p->chosen) queue = cluster_congestion(p->cluster, buf_slice(&p->chosen->node_id), &label);
	if (queue && !congestion_has_room(queue)) msg_slow_publisher(m, queue);
}

/* ---- pulls: the upstream ends those of a lost leader, and this node those of a lost upstream ---- */

void upstreams_record_pull(struct proxy *p, const struct msg *m)
{
	if (p->chosen) pull_tracker_add(&p->pulls, (struct pull_way) { .link = p->chosen->id }, m);
}

static bool upstreams_can_serve(struct pull_tracker *l, uint64_t group, struct router *router, struct slice subject)
{
	const struct upstream *chosen = CONTAINER_OF(l, struct proxy, pulls)->chosen;
	(void)group;
	(void)router;
	(void)subject;
	return chosen && chosen->late_ticks < PROBLEM_TICKS_MAX && chosen->readiness == PROXY_READY;
}

/* ---- upstreams come and go ---- */

static struct slice upstream_offer_key(const void *item)
{
	const struct proxy_sub *s = item;
	return slice_of(s->key, s->key_bytes);
}

static struct upstream *upstream_find(const struct proxy *p, struct slice node_id)
{
	LIST_EACH (at, &p->upstreams) {
		struct upstream *u = CONTAINER_OF(at, struct upstream, link);
		if (!u->is_closed && slice_eq(buf_slice(&u->node_id), node_id)) return u;
	}
	return NULL;
}

static struct upstream *upstream_new(struct proxy *p, struct slice node_id)
{
	struct upstream *u = NEW(struct upstream);
	u->id = ++p->upstream_count;
	u->unready_ticks = PROBLEM_TICKS_MAX;
	buf_append_slice(&u->node_id, node_id);
	map_init(&u->offers, p->auth->seed, upstream_offer_key);
	list_push_back(&p->upstreams, &u->link);
	if (!io_timer_is_armed(&p->tick)) io_timer_start(p->io, &p->tick, TICK_NS);
	proxy_activate(p);
	return u;
}

static void upstream_free(struct upstream *u)
{
	struct proxy_sub *s;
	list_remove(&u->link);
	for (size_t at = 0; (s = map_next(&u->offers, &at)) != NULL;) proxy_sub_unref(s);
	map_deinit(&u->offers);
	buf_deinit(&u->node_id);
	mem_free(u);
}

/* A route may close in the middle of a delivery, so the subs are removed later. */
static void upstreams_reap(struct io_timer *t)
{
	struct proxy *p = CONTAINER_OF(t, struct proxy, reap);
	LIST_EACH_SAFE (at, &p->upstreams) {
		struct upstream *u = CONTAINER_OF(at, struct upstream, link);
		if (u->is_closed) upstream_free(u);
	}
	upstreams_release(p);
}

static void upstreams_tick(struct io_timer *t)
{
	struct proxy *p = CONTAINER_OF(t, struct proxy, tick);
	upstreams_ping(p);
	LIST_EACH (at, &p->upstreams) {
		struct upstream *u = CONTAINER_OF(at, struct upstream, link);
		bool is_late = u->answered < u->awaited;
		u->is_saturated = is_late && cluster_sample_saturation(p->cluster, buf_slice(&u->node_id));
		const unsigned late_ticks_max = u->is_saturated ? LATE_TICKS_MAX : PROBLEM_TICKS_MAX;
		u->late_ticks = is_late ? (unsigned)u64_min(u->late_ticks + 1, late_ticks_max) : 0;
		if (u->late_ticks == PROBLEM_TICKS_MAX)
			pull_tracker_lose(&p->pulls, (struct pull_way) { .link = u->id });
		if (!is_late) u->awaited = p->ping_number;
		if (u->readiness != PROXY_READY && u->unready_ticks < PROBLEM_TICKS_MAX) u->unready_ticks++;
	}
	upstreams_choose(p);
	upstreams_release(p);
	if (!list_is_empty(&p->upstreams)) io_timer_start(p->io, t, TICK_NS);
}

/* Only a node with JetStream answers the first PING. */
void upstreams_on_route(struct proxy *p, struct slice node_id, bool is_open)
{
	struct upstream *u = upstream_find(p, node_id);
	if (is_open) {
		const struct proxy_frame ping = { .op = PROXY_PING, .number = ++p->ping_number };
		proxy_send_signal(p, node_id, &ping);
	} else if (u) {
		u->is_closed = true;
		pull_tracker_lose(&p->pulls, (struct pull_way) { .link = u->id });
		upstreams_choose(p);
		io_timer_start(p->io, &p->reap, 0);
	}
}

/* A stream counts from its first offer on, so the offer of its leader precedes the answer to its creation. */
static void upstream_on_offer(struct proxy *p, struct upstream *u, const struct proxy_frame *f)
{
	struct proxy_account *a = proxy_account_get(p, auth_account_get(p->auth, f->account));
	struct proxy_sub *s = proxy_sub_get(a, f->pattern);
	bool was_offered = (f->op == PROXY_OFFER ? map_put(&u->offers, s) : map_del(&u->offers, upstream_offer_key(s)));
	if (was_offered) proxy_sub_unref(s);
	if (f->op == PROXY_WITHDRAW) proxy_sub_unref(s);
}

void upstreams_on_frame(struct proxy *p, struct slice node_id, const struct proxy_frame *f)
{
	if (f->op == PROXY_PING || f->op == PROXY_MESSAGE) return;
	struct upstream *u = upstream_find(p, node_id);
	if (!u) u = upstream_new(p, node_id);
	if (f->op != PROXY_PONG) {
		upstream_on_offer(p, u, f);
		return;
	}
	bool had_none = !p->chosen;
	u->answered = f->number;
	u->readiness = (enum proxy_readiness)f->code;
	if (u->readiness == PROXY_READY) u->unready_ticks = 0;
	upstreams_choose(p);
	if (had_none && p->chosen)
		diag_line(p->cluster->diag, DIAG_INFO, "Clients of this node can use JetStream on other nodes");
	upstreams_release(p);
}

void upstreams_open(struct proxy *p)
{
	static const struct congestion_ops held_ops = { held_room_bytes, held_idle_ns, held_released_bytes };
	p->held_congestion.ops = &held_ops;
	list_init(&p->upstreams);
	list_init(&p->held);
	p->tick.fire = upstreams_tick;
	p->reap.fire = upstreams_reap;
	pull_tracker_init(&p->pulls, p->io, p->auth->seed, upstreams_can_serve);
}

void upstreams_close(struct proxy *p)
{
	LIST_EACH (at, &p->held) CONTAINER_OF(at, struct held_frame, link)->until_ns = 0;
	upstreams_release(p);
	congestion_deinit(&p->held_congestion);
	p->chosen = NULL;
	LIST_EACH_SAFE (at, &p->upstreams) upstream_free(CONTAINER_OF(at, struct upstream, link));
	io_timer_stop(p->io, &p->tick);
	io_timer_stop(p->io, &p->reap);
	pull_tracker_deinit(&p->pulls);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* links — each node announces which nodes it reaches directly, whenever that changes. A node that has missed another one
 * for about two seconds, while a third reaches both, opens bridged routes through the third. Its dialers keep trying, and a
 * direct route replaces the bridged one.
 *
 * Time is counted in ticks: a process that was stopped has frames to read first. */
#include "cluster_internal.h"

#define TICK_NS MILLIS(250)
enum {
	LATE_TICKS = 3, /* without input: a heartbeat is missing */
	SILENT_TICKS =
		6, /* the link is announced no longer. Earlier than a bridge, so none is tried to a stopped node */
	PROBLEM_TICKS = 7, /* late or unconnected for so long: the link is bridged */
	RETRY_TICKS = 4,
};

/* ---- the links of this node ---- */

/* Returns true if all channels have a direct route, and the node has been silent for less than `ticks`. */
static bool link_works(const struct cluster *c, struct slice node_id, unsigned ticks)
{
	const struct route *r = route_find_direct(c, node_id, CLUSTER_RAFT);
	return r && r->silent_ticks < ticks && route_find_direct(c, node_id, CLUSTER_MESSAGES) &&
	       route_find_direct(c, node_id, CLUSTER_BULK);
}

bool links_is_heard(const struct cluster *c, struct slice node_id)
{
	const struct route *r = route_find_direct(c, node_id, CLUSTER_RAFT);
	return r && r->silent_ticks < LATE_TICKS;
}

static bool route_carries_links(const struct route *r) { return r->state == ROUTE_OPEN && r->channel == CLUSTER_RAFT; }

static void links_send(struct route *r)
{
	const struct slice body = buf_slice(&r->cluster->links);
	if (route_carries_links(r)) route_write(r, ROUTE_LINKS, &body, 1);
}

static void links_announce(struct cluster *c)
{
	size_t count = 0;
	buf_clear(&c->body);
	LIST_EACH (at, &c->routes) {
		const struct route *r = CONTAINER_OF(at, struct route, link);
		if (route_carries_links(r) && link_works(c, slice_of_str(r->node_id), SILENT_TICKS) &&
			count++ < LINKS_MAX)
			route_link_append(&c->body, slice_of_str(r->node_id));
	}
	if (slice_eq(buf_slice(&c->body), buf_slice(&c->links))) return;
	if (count > LINKS_MAX)
		diag_warn_seldom(c->diag, "This node reaches %zu nodes, and bridges broken routes only to %d of them",
			count, LINKS_MAX);
	buf_clear(&c->links);
	if (c->body.n) buf_append_slice(&c->links, buf_slice(&c->body));
	LIST_EACH (at, &c->routes) links_send(CONTAINER_OF(at, struct route, link));
}

/* ---- the links of other nodes ---- */

static struct far_link *far_link_find(const struct route *r, struct slice node_id)
{
	for (size_t i = 0; i < r->link_count; i++)
		if (slice_eq_str(node_id, r->links[i].node_id)) return &r->links[i];
	return NULL;
}

void links_on_frame(struct route *r, struct slice body)
{
	struct slice node_ids[LINKS_MAX];
	size_t count;
	if (!route_links_decode(body, node_ids, &count)) {
		route_close(r, "it sent a malformed frame");
		return;
	}
	struct far_link *links = mem_zalloc((count + 1) * sizeof *links);
	for (size_t i = 0; i < count; i++) {
		const struct far_link *known = far_link_find(r, node_ids[i]);
		memcpy(links[i].node_id, node_ids[i].p, node_ids[i].n);
		if (known) links[i].problem_ticks = known->problem_ticks;
	}
	mem_free(r->links);
	r->links = links;
	r->link_count = count;
	r->has_links = true;
}

void links_route_opened(struct route *r)
{
	links_send(r);
	if (route_is_bridged(r)) return;
	LIST_EACH (at, &r->cluster->routes) { /* the other channels get time to follow */
		struct far_link *l = far_link_find(CONTAINER_OF(at, struct route, link), slice_of_str(r->node_id));
		if (l) l->problem_ticks = 0;
	}
}

static bool link_is_missed_by(const struct cluster *c, struct slice node_id, struct slice other_id)
{
	if (slice_eq(node_id, c->host.info.server_id)) return !link_works(c, other_id, SILENT_TICKS);
	const struct route *r = route_find(c, node_id, CLUSTER_RAFT);
	return r && r->has_links && !far_link_find(r, other_id);
}

bool cluster_link_is_broken(const struct cluster *c, struct slice node_id, struct slice other_id)
{
	return link_is_missed_by(c, node_id, other_id) || link_is_missed_by(c, other_id, node_id);
}

/* ---- bridging ---- */

static bool node_can_carry(const struct cluster *c, struct slice carrier_id, struct slice node_id)
{
	const struct route *r = route_find(c, carrier_id, CLUSTER_RAFT);
	return link_works(c, carrier_id, SILENT_TICKS) && far_link_find(r, node_id) &&
	       far_link_find(r, c->host.info.server_id);
}

/* Also counts a route that is opening. */
static bool node_has_bridge(const struct cluster *c, struct slice node_id, enum cluster_channel channel)
{
	LIST_EACH (at, &c->routes) {
		const struct route *r = CONTAINER_OF(at, struct route, link);
		if (r->bridge.carrier && r->channel == channel && slice_eq_str(node_id, r->node_id)) return true;
	}
	return false;
}

static void far_link_tick(struct cluster *c, struct slice carrier_id, struct far_link *l)
{
	struct slice node_id = slice_of_str(l->node_id);
	if (slice_eq(node_id, c->host.info.server_id)) return;
	l->problem_ticks = link_works(c, node_id, LATE_TICKS) ? 0 : l->problem_ticks + 1;
	if (l->problem_ticks < PROBLEM_TICKS || !node_can_carry(c, carrier_id, node_id)) return;
	l->problem_ticks = PROBLEM_TICKS - RETRY_TICKS;
	for (unsigned i = 0; i < CLUSTER_CHANNELS; i++) {
		enum cluster_channel channel = (enum cluster_channel)i;
		const struct route *direct = route_find_direct(c, node_id, channel);
		const bool is_kept = direct && (links_is_heard(c, node_id) || unsent_keeps_route(direct));
		if (!is_kept && !node_has_bridge(c, node_id, channel))
			bridge_open(route_find_direct(c, carrier_id, channel), node_id);
	}
}

static void links_tick(struct io_timer *t)
{
	struct cluster *c = CONTAINER_OF(t, struct cluster, links_timer);
	LIST_EACH (at, &c->routes) {
		struct route *r = CONTAINER_OF(at, struct route, link);
		if (r->silent_ticks < SILENT_TICKS) r->silent_ticks++;
		unsent_tick(r);
	}
	links_announce(c);
	LIST_EACH (at, &c->routes) {
		struct route *r = CONTAINER_OF(at, struct route, link);
		const struct route *carrier = r->bridge.carrier;
		if (carrier && !node_can_carry(c, slice_of_str(carrier->node_id), slice_of_str(r->node_id)))
			route_close(r, "the node that carried it does not reach both sides any more");
		for (size_t i = 0; route_carries_links(r) && i < r->link_count; i++)
			far_link_tick(c, slice_of_str(r->node_id), &r->links[i]);
	}
	io_timer_start(c->io, t, TICK_NS);
}

void links_start(struct cluster *c)
{
	c->links_timer.fire = links_tick;
	if (c->host.channel_count == CLUSTER_CHANNELS) io_timer_start(c->io, &c->links_timer, TICK_NS);
}

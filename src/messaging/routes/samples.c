/* SPDX-License-Identifier: Apache-2.0 */
/* samples — the routes as monitoring follows them. The channels to a node are one link. */
#include "cluster_internal.h"

static struct link_sample route_sample(const struct route *r)
{
	struct link_sample s = { .kind = LINK_TYPE_ROUTE,
		.peer = slice_of_str(r->node_name),
		.instance = slice_of_str(r->node_id),
		.dropped_msgs = r->stats.dropped_msgs };
	if (r->channel == CLUSTER_MESSAGES) link_sample_set_round_trip(&s, &r->round_trip, r->cluster->io);
	if (route_is_bridged(r)) {
		s.carrier = slice_of_str(r->bridge.carrier->node_name);
		s.input_bytes = r->bridge.received_bytes;
		s.output_bytes = r->bridge.sent_bytes + r->queue.bytes;
		s.pending_bytes = bridge_is_backed_up(&r->bridge) ? route_pending_bytes(r) : 0;
		return s;
	}

	link_sample_set_conn(&s, &r->conn);
	if (r->channel == CLUSTER_MESSAGES) s.start_wall_ns = r->start_wall_ns;
	return s;
}

void cluster_each_link(const struct cluster *c, link_sample_fn *each, void *arg)
{
	LIST_EACH (at, &c->routes) {
		const struct route *r = CONTAINER_OF(at, struct route, link);
		if (r->state != ROUTE_OPEN) continue;
		const struct link_sample s = route_sample(r);
		each(arg, &s);
	}
}

void cluster_count_dropped(struct cluster *c, struct slice node_id)
{
	struct route *r = route_find(c, node_id, CLUSTER_MESSAGES);
	c->stats.dropped_msgs++;
	if (r) r->stats.dropped_msgs++;
}

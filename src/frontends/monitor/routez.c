/* SPDX-License-Identifier: Apache-2.0 */
/* routez — the connections to the other nodes of the cluster, under nats-server's names. */
#include "report.h"

static json_t *routez_node(const struct cluster_node *n, uint64_t number, struct io *io)
{
	const int64_t now = io_wall_ns(io), idle_ns = (int64_t)(io_now_ns(io) - n->last_in_ns);
	json_t *o = json_object();
	put_u64(o, "rid", number);
	put_text(o, "remote_id", n->node_id);
	put_text(o, "remote_name", n->node_name);
	json_object_set_new(o, "did_solicit", json_boolean(!n->is_accepted));
	json_object_set_new(o, "is_configured", json_boolean(n->is_configured));
	put_str(o, "ip", n->addr.host);
	put_i64(o, "port", n->addr.port);
	put_time(o, "start", n->start_wall_ns);
	put_time(o, "last_activity", now - idle_ns);
	if (n->rtt_ns) put_duration(o, "rtt", (int64_t)n->rtt_ns);
	put_uptime(o, "uptime", now - n->start_wall_ns);
	put_uptime(o, "idle", idle_ns);
	put_u64(o, "pending_size", n->pending_bytes);
	put_u64(o, "in_msgs", n->stats.in_msgs);
	put_u64(o, "out_msgs", n->stats.out_msgs);
	put_u64(o, "in_bytes", n->stats.in_bytes);
	put_u64(o, "out_bytes", n->stats.out_bytes);
	put_u64(o, "dropped_msgs", n->stats.dropped_msgs);
	put_u64(o, "subscriptions", n->sub_count);
	put_str(o, "compression", "off");
	return o;
}

json_t *report_routez(const struct monitor *m, const json_t *params, struct report *out)
{
	struct report_page page;
	if (!report_page_init(&page, params, out)) return NULL;
	json_t *o = report_head(m), *routes = json_array();
	struct cluster_node n;
	for (const struct list *at = NULL; m->cluster && cluster_next(m->cluster, &at, &n);)
		if (report_page_takes(&page)) json_array_append_new(routes, routez_node(&n, page.total, m->io));
	put_str(o, "server_name", m->server_name);
	put_u64(o, "num_routes", page.total);
	json_object_set_new(o, "routes", routes);
	return o;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* nodes — what follows when a node joins or leaves: nodes tell each other the addresses of all, and clients are told
 * where else they can connect. */
#include "cluster_internal.h"

static bool is_member(const struct route *r) { return r->state == ROUTE_OPEN && r->channel == CLUSTER_MESSAGES; }

/* ---- addresses for other nodes ---- */

static void node_announce(struct route *to, const struct route *about)
{
	struct buf *body = &to->cluster->body;
	if (route_is_bridged(about)) return; /* its address is unknown */
	buf_clear(body);
	route_node_append(body, &(struct route_node) { .node_id = slice_of_str(about->node_id),
					.host = slice_of_str(about->listens.host),
					.port = about->listens.port });
	route_write_body(to, ROUTE_NODE);
}

void nodes_on_frame(struct route *r, struct slice body)
{
	struct cluster *c = r->cluster;
	struct route_node n;
	if (!route_node_decode(body, &n)) {
		route_close(r, "it sent a malformed frame");
		return;
	}
	if (slice_eq(n.node_id, c->host.info.server_id) || route_find_direct(c, n.node_id, CLUSTER_MESSAGES)) return;
	char *host = text_copy(n.host);
	const struct conf_route route = { .host = host, .port = n.port };
	for (unsigned i = 0; i < c->host.channel_count; i++) dialer_add(c, &route, (enum cluster_channel)i, false);
	mem_free(host);
}

/* ---- addresses for clients ---- */

static void urls_free(struct slice *urls, size_t count)
{
	for (size_t i = 0; i < count; i++) mem_free((void *)(uintptr_t)urls[i].p);
	mem_free(urls);
}

static void urls_add(struct slice *urls, size_t *count, struct slice url)
{
	for (size_t i = 0; i < *count; i++)
		if (slice_eq(urls[i], url)) return;
	urls[(*count)++] = slice_of(text_copy(url), url.n);
}

/* This node's own address, as the other side of a route sees it if clients may use any. */
static void urls_add_own(const struct cluster *c, struct slice *urls, size_t *count)
{
	struct buf url = { 0 };
	cluster_url_print(&url, slice_of_str(*c->client_host ? c->client_host : c->route_local.host), c->client_port);
	urls_add(urls, count, buf_slice(&url));
	buf_deinit(&url);
}

static bool urls_eq(const struct slice *a, size_t a_count, const struct slice *b, size_t b_count)
{
	if (a_count != b_count) return false;
	for (size_t i = 0; i < a_count; i++)
		if (!slice_eq(a[i], b[i])) return false;
	return true;
}

static void nodes_record_local_addr(struct cluster *c)
{
	LIST_EACH (at, &c->routes) {
		const struct route *r = CONTAINER_OF(at, struct route, link);
		if (!is_member(r) || route_is_bridged(r)) continue;
		io_stream_local(r->conn.stream, &c->route_local);
		return;
	}
}

/* The node's own address stays in the list when the last route closes: clients ignore an empty list, and would keep the
 * addresses of the nodes that left. */
void nodes_update_urls(struct cluster *c)
{
	size_t max = 1, count = 0;
	LIST_EACH (at, &c->routes) max++;
	struct slice *urls = mem_zalloc(max * sizeof *urls);
	bool is_hidden = c->host.conf->cluster.no_advertise;
	nodes_record_local_addr(c);
	if (*c->route_local.host && !is_hidden && !c->is_lame) urls_add_own(c, urls, &count);
	LIST_EACH (at, &c->routes) {
		const struct route *r = CONTAINER_OF(at, struct route, link);
		if (!is_member(r) || is_hidden) continue;
		if (r->client_url && !r->is_lame) urls_add(urls, &count, slice_of_str(r->client_url));
	}
	if (urls_eq(urls, count, c->urls, c->url_count)) {
		urls_free(urls, count);
		return;
	}
	struct slice *old = c->urls;
	size_t old_count = c->url_count;
	c->urls = urls;
	c->url_count = count;
	if (c->host.on_urls) c->host.on_urls(c, urls, count);
	urls_free(old, old_count);
}

/* ---- changes ---- */

static void nodes_notify_owner(struct route *r, bool is_open)
{
	struct cluster *c = r->cluster;
	if (c->host.on_route)
		c->host.on_route(c, slice_of_str(r->node_id), slice_of_str(r->node_name), r->channel, is_open);
}

void nodes_route_opened(struct route *r)
{
	struct cluster *c = r->cluster;
	nodes_notify_owner(r, true);
	links_route_opened(r);
	if (!is_member(r)) return;
	if (route_is_bridged(r))
		diag_line(c->diag, DIAG_WARN,
			"Node %s cannot be reached directly: node %s carries the route to it. Check the network "
			"between the two",
			r->node_name, r->bridge.carrier->node_name);
	else
		diag_line(c->diag, DIAG_INFO, "Route to node %s is open (%s %s:%u)", r->node_name,
			r->is_accepted ? "from" : "to", r->addr.host, r->addr.port);
	interest_send_all(r);
	LIST_EACH (at, &c->routes) {
		struct route *other = CONTAINER_OF(at, struct route, link);
		if (other == r || !is_member(other)) continue;
		node_announce(r, other);
		node_announce(other, r);
	}
	nodes_update_urls(c);
}

void nodes_route_closed(struct route *r)
{
	if (r->channel == CLUSTER_MESSAGES) nodes_update_urls(r->cluster);
	nodes_notify_owner(r, false);
	dialers_wake(r->cluster);
}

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

void nodes_free_urls(struct cluster_urls *urls)
{
	for (size_t i = 0; i < urls->count; i++) mem_free((void *)(uintptr_t)urls->at[i].p);
	mem_free(urls->at);
}

static void urls_add(struct cluster_urls *urls, struct slice url)
{
	for (size_t i = 0; i < urls->count; i++)
		if (slice_eq(urls->at[i], url)) return;
	urls->at[urls->count++] = slice_of(text_copy(url), url.n);
}

/* This node's own address, as the other side of a route sees it if clients may use any. */
static void urls_add_own(const struct cluster *c, struct cluster_urls *urls, struct slice host, uint16_t port)
{
	struct buf url = { 0 };
	cluster_url_print(&url, host.n && !cluster_is_wildcard(host) ? host : slice_of_str(c->route_local.host), port);
	urls_add(urls, buf_slice(&url));
	buf_deinit(&url);
}

static bool urls_eq(const struct cluster_urls *a, const struct cluster_urls *b)
{
	if (a->count != b->count) return false;
	for (size_t i = 0; i < a->count; i++)
		if (!slice_eq(a->at[i], b->at[i])) return false;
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

/* A node names its WebSocket port after its route has opened. Clients get one INFO for both events. */
static bool nodes_list_websockets(const struct cluster *c)
{
	LIST_EACH (at, &c->routes) {
		const struct route *r = CONTAINER_OF(at, struct route, link);
		if (is_member(r) && r->websocket_url) return true;
	}
	return c->websocket_urls.count > 0;
}

/* The node's own address stays in the list when the last route closes: clients ignore an empty list, and would keep the
 * addresses of the nodes that left. */
static struct cluster_urls urls_collect(const struct cluster *c, bool is_websocket)
{
	size_t max = 1;
	LIST_EACH (at, &c->routes) max++;
	struct cluster_urls urls = { .at = mem_zalloc(max * sizeof *urls.at) };
	if (c->host.conf->cluster.no_advertise || (is_websocket && !nodes_list_websockets(c))) return urls;
	const char *host = is_websocket ? c->host.websocket.host : c->client_host;
	uint16_t port = is_websocket ? c->host.websocket.port : c->client_port;
	if (*c->route_local.host && !c->is_lame && (port || !is_websocket))
		urls_add_own(c, &urls, slice_of_str(host), port);
	LIST_EACH (at, &c->routes) {
		const struct route *r = CONTAINER_OF(at, struct route, link);
		const char *url = is_websocket ? r->websocket_url : r->client_url;
		if (is_member(r) && url && !r->is_lame) urls_add(&urls, slice_of_str(url));
	}
	return urls;
}

static void urls_replace(struct cluster *c, struct cluster_urls *own, struct cluster_urls fresh,
	void (*on_change)(struct cluster *c, const struct slice *urls, size_t count))
{
	struct cluster_urls unused = fresh;
	if (!urls_eq(own, &fresh)) {
		unused = *own;
		*own = fresh;
		if (on_change) on_change(c, fresh.at, fresh.count);
	}
	nodes_free_urls(&unused);
}

void nodes_update_urls(struct cluster *c)
{
	nodes_record_local_addr(c);
	urls_replace(c, &c->websocket_urls, urls_collect(c, true), c->host.on_websocket_urls);
	urls_replace(c, &c->urls, urls_collect(c, false), c->host.on_urls);
}

static void nodes_announce_websocket(struct route *to)
{
	struct cluster *c = to->cluster;
	if (c->host.websocket.port == 0 || c->host.conf->cluster.no_advertise) return;
	buf_clear(&c->body);
	route_node_append(&c->body, &(struct route_node) { .node_id = c->host.info.server_id,
					    .host = slice_of_str(c->host.websocket.host),
					    .port = c->host.websocket.port });
	const struct slice body = buf_slice(&c->body);
	route_write(to, ROUTE_WEBSOCKET, &body, 1);
}

void nodes_on_websocket_frame(struct route *r, struct slice body)
{
	struct route_node n;
	struct buf url = { 0 };
	if (!route_node_decode(body, &n)) {
		route_close(r, "it sent a malformed frame");
		return;
	}
	if (cluster_is_wildcard(n.host) && route_is_bridged(r)) return; /* its address is not known */
	cluster_url_print(&url, cluster_is_wildcard(n.host) ? slice_of_str(r->addr.host) : n.host, n.port);
	mem_free(r->websocket_url);
	r->websocket_url = text_copy(buf_slice(&url));
	buf_deinit(&url);
	nodes_update_urls(r->cluster);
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
	affiliation_update(c);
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
	nodes_announce_websocket(r);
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
	affiliation_update(r->cluster);
	dialers_wake(r->cluster);
}

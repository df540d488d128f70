/* SPDX-License-Identifier: Apache-2.0 */
/* Start, reload and end of this node's part in the cluster. */
#include <stdio.h>

#include "cluster_internal.h"

#define REFUSED_LINE_NS SECONDS(60)

static void cluster_on_accept(struct listener *l, struct io_stream *s)
{
	struct cluster *c = CONTAINER_OF(l, struct cluster, listener);
	if (c->is_open)
		route_accept(c, s);
	else
		io_stream_close(s);
}

void cluster_init(struct cluster *c, const struct cluster_host *host, struct tls_context *tls)
{
	*c = (struct cluster) { .host = *host, .io = host->net->io, .diag = host->net->diag, .client_host = "" };
	c->listener = (struct listener) { .on_accept = cluster_on_accept, .what = "cluster" };
	c->tls = tls ? tls_context_ref(tls) : NULL;
	list_init(&c->routes);
	list_init(&c->dialers);
	map_init(&c->accounts, io_random_u64(c->io), cluster_account_key);
}

void cluster_deinit(struct cluster *c)
{
	if (!c->io) return;
	ASSERT(cluster_is_closed(c));
	interest_free_accounts(c);
	tls_context_unref(c->tls);
	nodes_free_urls(&c->urls);
	nodes_free_urls(&c->websocket_urls);
	array_deinit(&c->picks);
	mem_free(c->foreign);
	buf_deinit(&c->pick_queues);
	buf_deinit(&c->body);
	buf_deinit(&c->queues);
	buf_deinit(&c->links);
	*c = (struct cluster) { .io = NULL };
}

/* ---- addresses ---- */

void cluster_url_print(struct buf *out, struct slice host, uint16_t port)
{
	buf_printf(out, slice_find(host, ':') >= 0 ? "[%.*s]:%u" : "%.*s:%u", SLICE_FMT(host), port);
}

bool cluster_is_wildcard(struct slice host) { return slice_eq_str(host, "0.0.0.0") || slice_eq_str(host, "::"); }

void cluster_advertised(const struct cluster *c, struct slice *host, uint16_t *port)
{
	const struct conf *conf = c->host.conf;
	const struct conf_listen *a = conf->cluster.advertise.is_on ? &conf->cluster.advertise : &conf->cluster.listen;
	*host = slice_of_str(a->host);
	if (cluster_is_wildcard(*host)) *host = SLICE_NULL;
	if (conf->cluster.advertise.is_on && a->port) *port = a->port;
}

static void cluster_set_clients(struct cluster *c, const char *host, uint16_t port)
{
	c->client_host = cluster_is_wildcard(slice_of_str(host)) ? "" : host;
	c->client_port = port;
}

/* ---- start and reload ---- */

static void cluster_add_configured(struct cluster *c)
{
	const struct conf *conf = c->host.conf;
	for (size_t i = 0; i < conf->cluster.route_count; i++)
		for (unsigned k = 0; k < c->host.channel_count; k++)
			dialer_add(c, &conf->cluster.routes[i], (enum cluster_channel)k, true);
}

static void cluster_warn_open(const struct cluster *c)
{
	const struct conf *conf = c->host.conf;
	const char *host = conf->cluster.listen.host;
	if (conf->cluster.user || c->tls || peer_host_is_local(host) || strcmp(host, "localhost") == 0) return;
	diag_line(c->diag, DIAG_WARN,
		"Without cluster.authorization and cluster.tls, only nodes on this machine and those in cluster.routes "
		"can "
		"join, and their messages are sent in plain text");
}

void cluster_start(struct cluster *c, const char *client_host, uint16_t client_port)
{
	cluster_set_clients(c, client_host, client_port);
	c->is_open = true;
	c->had_permissions = c->host.conf->cluster.permissions != NULL;
	interest_watch_accounts(c);
	cluster_warn_open(c);
	links_start(c);
	cluster_add_configured(c);
}

void cluster_watch_account(struct cluster *c, const struct account *account)
{
	if (c->is_open) (void)cluster_account_get(c, account->name);
}

void cluster_reload(struct cluster *c, struct tls_context *tls, const char *client_host, uint16_t client_port)
{
	if (!c->is_open) return;
	if (tls) tls_context_ref(tls);
	tls_context_unref(c->tls);
	c->tls = tls;
	cluster_set_clients(c, client_host, client_port);
	LIST_EACH_SAFE (at, &c->dialers) {
		struct dialer *d = CONTAINER_OF(at, struct dialer, link);
		if (d->is_configured) dialer_drop(d);
	}
	cluster_add_configured(c);
	LIST_EACH (at, &c->routes) hello_check_again(CONTAINER_OF(at, struct route, link));
	interest_watch_accounts(c);
	if (c->had_permissions || c->host.conf->cluster.permissions) interest_reload(c);
	c->had_permissions = c->host.conf->cluster.permissions != NULL;
	nodes_update_urls(c);
}

void cluster_lame_duck(struct cluster *c)
{
	if (!c->is_open) return;
	c->is_lame = true;
	LIST_EACH (at, &c->routes) {
		struct route *r = CONTAINER_OF(at, struct route, link);
		if (r->state == ROUTE_OPEN && r->channel == CLUSTER_MESSAGES) route_write(r, ROUTE_LAME_DUCK, NULL, 0);
	}
	nodes_update_urls(c);
}

/* ---- the end ---- */

void cluster_close(struct cluster *c)
{
	if (!c->io) return;
	c->is_open = false;
	io_timer_stop(c->io, &c->links_timer);
	listener_close(&c->listener);
	for (struct list *at; (at = list_first(&c->dialers)) != NULL;)
		dialer_drop(CONTAINER_OF(at, struct dialer, link));
	LIST_EACH (at, &c->routes) {
		struct route *r = CONTAINER_OF(at, struct route, link);
		if (r->state == ROUTE_OPEN)
			route_close_flushed(r, "this node shuts down");
		else
			route_close(r, "this node shuts down");
	}
}

bool cluster_is_closed(const struct cluster *c) { return !c->io || (!c->listener.inner && list_is_empty(&c->routes)); }

/* ---- data of the owner ---- */

bool cluster_send(struct cluster *c, struct slice node_id, enum cluster_channel channel, const struct slice *parts,
	unsigned count, size_t pending_max)
{
	struct route *r = route_find(c, node_id, channel);
	if (!r || route_pending_bytes(r) > pending_max) return false;
	route_write(r, ROUTE_DATA, parts, count);
	return true;
}

bool cluster_note_no_jetstream(struct cluster *c, struct slice node_id)
{
	struct route *r = route_find(c, node_id, CLUSTER_MESSAGES);
	if (!r || r->has_no_jetstream) return false;
	r->has_no_jetstream = true;
	diag_line(c->diag, DIAG_INFO, "Node %s runs without JetStream", r->node_name);
	return true;
}

/* ---- monitoring and log ---- */

bool cluster_next(const struct cluster *c, const struct list **at, struct cluster_node *out)
{
	const struct list *next = *at ? (*at)->next : c->routes.next;
	for (; next != &c->routes; next = next->next) {
		const struct route *r = CONTAINER_OF((struct list *)(uintptr_t)next, struct route, link);
		if (r->state != ROUTE_OPEN || r->channel != CLUSTER_MESSAGES) continue;
		*at = next;
		*out = (struct cluster_node) {
			.node_id = slice_of_str(r->node_id),
			.node_name = slice_of_str(r->node_name),
			.addr = r->addr,
			.is_accepted = r->is_accepted,
			.has_no_jetstream = r->has_no_jetstream,
			.pending_bytes = route_pending_bytes(r),
			.sub_count = r->subs.count,
			.stats = r->stats,
			.start_wall_ns = r->start_wall_ns,
			.rtt_ns = r->round_trip.last_ns,
			.is_configured = r->dialer && r->dialer->is_configured,
			.last_in_ns = r->last_in_ns,
		};
		return true;
	}
	return false;
}

size_t cluster_node_count(const struct cluster *c)
{
	size_t count = 0;
	struct cluster_node n;
	for (const struct list *at = NULL; cluster_next(c, &at, &n);) count++;
	return count;
}

void cluster_log_refused(struct cluster *c, const struct io_addr *addr, const char *why)
{
	uint64_t now = io_now_ns(c->io);
	bool is_new =
		strncmp(c->refused_text, why, sizeof c->refused_text - 1) != 0 || now - c->refused_ns > REFUSED_LINE_NS;
	diag_line(c->diag, is_new ? DIAG_ERROR : DIAG_DEBUG, "Connection from %s:%u to the cluster port is closed: %s",
		addr->host, addr->port, why);
	if (!is_new) return;
	c->refused_ns = now;
	(void)snprintf(c->refused_text, sizeof c->refused_text, "%s", why);
}

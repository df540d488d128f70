/* SPDX-License-Identifier: Apache-2.0 */
/* dialer — connects to one address until the node there is connected, and again when that route ends. Nothing happens
 * while there is a direct route to the node, whichever side made it. */
#include <stdio.h>

#include "cluster_internal.h"
#include "thebes/backoff.h"

#define DIAL_PAUSE_NS SECONDS(1)
#define DIAL_PAUSE_NS_MAX SECONDS(30)
#define DIAL_SELF_NS SECONDS(30) /* the name may get another address */
#define DIAL_JITTER_NS MILLIS(100)
#define DIAL_FORGET_NS (3600 * NS_PER_S)

static void dialer_timer_fired(struct io_timer *t);

/* ---- the list ---- */

static struct dialer *dialer_same(
	const struct cluster *c, const char *host, uint16_t port, enum cluster_channel channel)
{
	LIST_EACH (at, &c->dialers) {
		struct dialer *d = CONTAINER_OF(at, struct dialer, link);
		if (d->port == port && d->channel == channel && strcmp(d->host, host) == 0) return d;
	}
	return NULL;
}

static void dialer_free(struct dialer *d)
{
	list_remove_if_linked(&d->link);
	io_timer_stop(d->cluster->io, &d->timer);
	mem_free(d->host);
	mem_free(d->user);
	mem_free(d->password);
	mem_free(d->node_id);
	mem_free(d);
}

static void dialer_set_credentials(struct dialer *d, const struct conf_route *route)
{
	mem_free(d->user);
	mem_free(d->password);
	d->user = route->user ? mem_strdup(route->user) : NULL;
	d->password = route->password ? mem_strdup(route->password) : NULL;
}

static void dialer_wait(struct dialer *d, uint64_t ns)
{
	if (!d->cluster->is_open) return;
	io_timer_start(d->cluster->io, &d->timer, ns + io_random_u64(d->cluster->io) % DIAL_JITTER_NS);
}

void dialer_add(struct cluster *c, const struct conf_route *route, enum cluster_channel channel, bool is_configured)
{
	struct dialer *d = dialer_same(c, route->host, route->port, channel);
	if (!d) {
		d = NEW(struct dialer);
		d->cluster = c;
		d->channel = channel;
		d->host = mem_strdup(route->host);
		d->port = route->port;
		d->timer.fire = dialer_timer_fired;
		list_push_back(&c->dialers, &d->link);
		io_timer_start(c->io, &d->timer, 0);
	}
	if (!is_configured) return;
	d->is_configured = true;
	dialer_set_credentials(d, route);
}

void dialer_drop(struct dialer *d)
{
	struct route *r = d->route;
	d->route = NULL;
	if (r) r->dialer = NULL;
	if (r && r->state != ROUTE_OPEN) route_close(r, "its address was removed");
	if (d->lookup) net_lookup_cancel(d->lookup);
	dialer_free(d);
}

void dialers_wake(struct cluster *c)
{
	LIST_EACH (at, &c->dialers) {
		struct dialer *d = CONTAINER_OF(at, struct dialer, link);
		if (!d->route && !d->lookup && !io_timer_is_armed(&d->timer)) dialer_wait(d, 0);
	}
}

static bool dialer_has_node(const struct dialer *d, struct slice node_id)
{
	return d->node_id && slice_eq_str(node_id, d->node_id);
}

void dialers_forget_node(struct cluster *c, struct slice node_id)
{
	LIST_EACH_SAFE (at, &c->dialers) {
		struct dialer *d = CONTAINER_OF(at, struct dialer, link);
		if (!d->is_configured && dialer_has_node(d, node_id)) dialer_drop(d);
	}
}

void dialers_retry_node(struct cluster *c, struct slice node_id)
{
	LIST_EACH (at, &c->dialers) {
		struct dialer *d = CONTAINER_OF(at, struct dialer, link);
		if (!dialer_has_node(d, node_id)) continue;
		d->has_tried = false;
		io_timer_start(c->io, &d->timer, 0);
	}
}

bool dialers_have_host(const struct cluster *c, const struct io_addr *peer)
{
	LIST_EACH (at, &c->dialers) {
		const struct dialer *d = CONTAINER_OF(at, struct dialer, link);
		if (d->is_configured && peer_host_is_among(peer, d->addrs, d->addr_count)) return true;
	}
	return false;
}

size_t dialer_tls_names(const struct dialer *d, const char **names, size_t max)
{
	size_t count = 0;
	if (!net_host_is_numeric(d->host)) names[count++] = d->host;
	/* Other nodes announce numeric addresses, which certificates seldom contain: the names in routes are valid for
	 * these nodes too. */
	LIST_EACH (at, &d->cluster->dialers) {
		const struct dialer *other = CONTAINER_OF(at, struct dialer, link);
		if (!d->is_configured && other->is_configured && !net_host_is_numeric(other->host) && count < max)
			names[count++] = other->host;
	}
	if (count == 0) names[count++] = d->host;
	return count;
}

/* ---- failures ---- */

static void dialer_log_failure(struct dialer *d, const char *why)
{
	bool is_new = strncmp(d->logged, why, sizeof d->logged - 1) != 0;
	if (d->channel != CLUSTER_MESSAGES) is_new = false;
	diag_line(d->cluster->diag, is_new ? DIAG_ERROR : DIAG_DEBUG, "Cannot connect to node %s:%u: %s; trying again",
		d->host, d->port, why);
	(void)snprintf(d->logged, sizeof d->logged, "%s", why);
}

/* Returns true for an address that only another node announced, and where no node answers any more. */
static bool dialer_is_hopeless(const struct dialer *d)
{
	int64_t retries = d->cluster->host.conf->cluster.connect_retries;
	if (d->is_configured) return false;
	return retries > 0 ? d->failures > retries : io_now_ns(d->cluster->io) - d->failing_since_ns > DIAL_FORGET_NS;
}

static void dialer_failed(struct dialer *d, const char *why)
{
	uint64_t pause = DIAL_PAUSE_NS;
	d->has_tried = true;
	if (d->failures++ == 0) d->failing_since_ns = io_now_ns(d->cluster->io);
	dialer_log_failure(d, why);
	if (dialer_is_hopeless(d)) {
		dialer_drop(d);
		return;
	}
	if (d->cluster->host.conf->cluster.connect_backoff)
		pause = backoff_delay(d->failures - 1, DIAL_PAUSE_NS, DIAL_PAUSE_NS_MAX);
	dialer_wait(d, pause);
}

void dialer_route_ended(struct dialer *d, bool was_open, const char *why)
{
	d->route = NULL;
	d->has_tried = true;
	if (was_open || !why) {
		d->failures = 0;
		d->logged[0] = '\0';
		dialer_wait(d, was_open ? 0 : DIAL_PAUSE_NS);
	} else {
		dialer_failed(d, why);
	}
}

void dialer_found(struct dialer *d, struct slice node_id)
{
	mem_free(d->node_id);
	d->node_id = text_copy(node_id);
}

/* ---- attempts ---- */

static bool addr_is_own(const struct cluster *c, const struct io_addr *a)
{
	for (unsigned i = 0; i < c->own_addr_count; i++)
		if (c->own_addrs[i].port == a->port && strcmp(c->own_addrs[i].host, a->host) == 0) return true;
	return false;
}

const char *cluster_missing_route(const struct cluster *c, uint16_t *port)
{
	LIST_EACH (at, &c->dialers) {
		const struct dialer *d = CONTAINER_OF(at, struct dialer, link);
		if (!d->is_configured || d->channel != CLUSTER_MESSAGES) continue;
		bool is_found = d->node_id && route_find(c, slice_of_str(d->node_id), d->channel);
		for (unsigned i = 0; i < d->addr_count && !is_found; i++) is_found = addr_is_own(c, &d->addrs[i]);
		*port = d->port;
		if (!is_found) return d->host;
	}
	return NULL;
}

bool cluster_has_tried_routes(const struct cluster *c)
{
	LIST_EACH (at, &c->dialers)
		if (!CONTAINER_OF(at, struct dialer, link)->has_tried) return false;
	return true;
}

void dialer_found_self(struct dialer *d)
{
	struct cluster *c = d->cluster;
	struct route *r = d->route;
	if (!addr_is_own(c, &r->addr) && c->own_addr_count < COUNT_OF(c->own_addrs))
		c->own_addrs[c->own_addr_count++] = r->addr;
	r->dialer = NULL;
	d->route = NULL;
	d->has_tried = true;
	dialer_wait(d, d->addr_count > 1 ? 0 : DIAL_SELF_NS);
}

/* Tries the next address that is not this node's own. */
static void dialer_dial(struct dialer *d)
{
	for (unsigned i = 0; i < d->addr_count; i++) {
		const struct io_addr *addr = &d->addrs[d->addr_next++ % d->addr_count];
		if (addr_is_own(d->cluster, addr)) continue;
		route_connect(d, addr);
		return;
	}
	d->has_tried = true;
	dialer_wait(d, DIAL_SELF_NS);
}

static void dialer_lookup_done(void *arg, enum err e, const struct io_addr *addrs, unsigned count)
{
	struct dialer *d = arg;
	d->lookup = NULL;
	d->addr_count = count;
	memcpy(d->addrs, addrs, count * sizeof *addrs);
	if (!d->cluster->is_open) return;
	if (e == OK)
		dialer_dial(d);
	else
		dialer_failed(d, err_text(e));
}

static void dialer_timer_fired(struct io_timer *t)
{
	struct dialer *d = CONTAINER_OF(t, struct dialer, timer);
	struct cluster *c = d->cluster;
	if (d->route || d->lookup || !c->is_open) return;
	if (d->node_id && route_find_direct(c, slice_of_str(d->node_id), d->channel)) return; /* dialers_wake follows */
	const struct route *messages = d->node_id ? route_find(c, slice_of_str(d->node_id), CLUSTER_MESSAGES) : NULL;
	if (messages && messages->has_no_jetstream && d->channel != CLUSTER_MESSAGES) return; /* the same */
	d->lookup = net_lookup(c->host.net, d->host, d->port, dialer_lookup_done, d);
}

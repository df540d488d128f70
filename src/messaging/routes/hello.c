/* SPDX-License-Identifier: Apache-2.0 */
/* hello — both sides introduce themselves, and each decides whether the other may join.
 *
 * Two nodes often dial each other at the same time. A node keeps one route to each other node and refuses a second one
 * as a duplicate. While neither is open yet, the one that was dialed by the node with the lower id wins. A direct route
 * replaces a bridged one, and a bridged route replaces a direct one that is silent. */
#include "cluster_internal.h"

#include "thebes/auth_certificate.h"
#include "thebes/ocsp.h"

/* OpenSSL cannot staple for a client, so both sides send the status of their certificates in frames. */
static void hello_write_statuses(struct route *r)
{
	const struct cluster *c = r->cluster;
	for (size_t i = 0; i < ocsp_certificate_count(c->tls); i++) {
		const struct slice response = ocsp_staple_find(c->host.net, c->tls, i);
		if (response.n) route_write(r, ROUTE_OCSP, &response, 1);
	}
}

void hello_on_status(struct route *r, struct slice body)
{
	if (ocsp_certificate_count(r->cluster->tls) && !route_is_bridged(r) && !r->has_good_status)
		r->has_good_status = ocsp_peer_is_good(&r->conn, body);
}

static void hello_keep_login(struct route *r, const struct route_hello *h)
{
	ASSERT(!r->user);
	r->user = text_copy(h->user);
	r->password = text_copy(h->password);
}

void hello_write(struct route *r)
{
	struct cluster *c = r->cluster;
	const struct conf *conf = c->host.conf;
	const struct dialer *d = r->dialer;
	struct io_addr bound = { 0 };
	if (c->listener.inner) listener_addr(&c->listener, &bound);
	struct route_hello h = {
		.channel = (uint16_t)r->channel,
		.cluster = slice_of_str(conf->cluster.name),
		.node_id = c->host.info.server_id,
		.node_name = c->host.info.server_name,
		.port = bound.port,
		.client_host = slice_of_str(c->client_host),
		.client_port = conf->cluster.no_advertise || c->is_lame ? 0 : c->client_port,
	};
	cluster_advertised(c, &h.host, &h.port);
	if (d) { /* an accepted node does not ask for credentials */
		h.user = slice_of_str(d->user ? d->user : conf->cluster.user);
		h.password = slice_of_str(d->user ? d->password : conf->cluster.password);
		hello_keep_login(r, &h);
	}
	if (!route_is_bridged(r)) hello_write_statuses(r);
	if (c->affiliation.kind != AFFILIATION_NONE) affiliation_write(r);
	buf_clear(&c->body);
	route_hello_append(&c->body, &h);
	route_write_body(r, ROUTE_HELLO);
	explicit_bzero(c->body.p, c->body.n);
}

void route_refuse(struct route *r, enum refusal why, const char *text)
{
	struct cluster *c = r->cluster;
	buf_clear(&c->body);
	route_refuse_append(&c->body, &(struct route_refuse) { why, slice_of_str(text) });
	route_write_body(r, ROUTE_REFUSE);
	bool is_expected = why != REFUSED_OTHER || r->channel >= c->host.channel_count;
	if (!is_expected && r->is_accepted) cluster_log_refused(c, &r->addr, text);
	route_close_flushed(r, text);
}

/* ---- who may join ---- */

static bool hello_login_is(const struct route *r, const char *user, const char *password)
{
	const bool is_user = auth_secret_equals(slice_of_str(r->user), slice_of_str(user));
	const bool is_password = auth_secret_equals(slice_of_str(r->password), slice_of_str(password));
	return is_user && is_password;
}

/* Returns what is wrong with the name or the password of a node, or NULL. A certificate counts whichever side has dialed. */
static const char *hello_login_error(const struct route *r)
{
	const struct conf *conf = r->cluster->host.conf;
	const char *user = conf->cluster.user;
	if (conf->cluster.tls.verify_and_map && !user)
		return "cluster.tls.verify_and_map admits no node without a user in cluster.authorization";
	if (conf->cluster.tls.verify_and_map && !certificate_names_user(conn_peer_names(&r->conn), slice_of_str(user)))
		return "the certificate does not name the user of cluster.authorization (verify_and_map)";
	if (r->is_accepted && conf->cluster.password && !hello_login_is(r, user, conf->cluster.password))
		return "wrong user or password (cluster.authorization)";
	return NULL;
}

/* Returns the reason why the other node may not join, or NULL. */
static const char *hello_access_error(const struct route *r)
{
	const struct cluster *c = r->cluster;
	const struct conf *conf = c->host.conf;
	if (route_is_bridged(r)) return NULL; /* the carrier has checked both nodes */
	if (ocsp_certificate_count(c->tls) && !r->has_good_status)
		return "the node has presented no good OCSP status of its certificate (ocsp)";
	const char *error = hello_login_error(r);
	if (error) return error;
	if (!r->is_accepted || conf->cluster.user) return NULL;
	if (c->tls || peer_host_is_local(r->addr.host) || dialers_have_host(c, &r->addr)) return NULL;
	return "without cluster.authorization and cluster.tls, a node accepts only nodes of its own machine and those "
	       "in its "
	       "cluster.routes";
}

static void hello_print_refusal(const struct route *r, const char *reason, struct buf *why)
{
	buf_append_str(why, reason);
	conn_describe_peer(&r->conn, why);
}

/* The node that has accepted a route proves only that it took our password, so that route ends with the password too. */
static bool hello_login_is_withdrawn(const struct route *r)
{
	const struct conf *conf = r->cluster->host.conf;
	if (r->is_accepted || !r->user || !conf->cluster.password) return false;
	for (const struct conf_route *to = conf->cluster.routes; to < conf->cluster.routes + conf->cluster.route_count;
		to++)
		if (to->user && hello_login_is(r, to->user, to->password)) return false;
	return !hello_login_is(r, conf->cluster.user, conf->cluster.password);
}

void hello_check_again(struct route *r)
{
	if (r->state == ROUTE_CLOSED || route_is_bridged(r)) return;
	const char *error = r->state == ROUTE_OPEN ? hello_login_error(r) : NULL;
	if (!error && hello_login_is_withdrawn(r)) error = "its password is no longer that of cluster.authorization";
	if (!error) return;
	struct buf why = { 0 };
	hello_print_refusal(r, error, &why);
	route_close(r, buf_str(&why));
	buf_deinit(&why);
}

/* Returns another node with this name, or NULL. */
static struct route *hello_same_name(const struct cluster *c, const struct route_hello *h)
{
	LIST_EACH (at, &c->routes) {
		struct route *r = CONTAINER_OF(at, struct route, link);
		if (r->state == ROUTE_OPEN && slice_eq_str(h->node_name, r->node_name) &&
			!slice_eq_str(h->node_id, r->node_id))
			return r;
	}
	return NULL;
}

/* Returns false, with the reason in `why`, unless the other node has the login and the name of this cluster. */
static bool hello_is_admitted(const struct route *r, const struct route_hello *h, struct buf *why)
{
	const char *name = r->cluster->host.conf->cluster.name;
	const char *access = hello_access_error(r);
	if (access)
		hello_print_refusal(r, access, why);
	else if (!slice_eq_str(h->cluster, name))
		buf_printf(why, "the cluster names differ (cluster.name): \"%.*s\" connected to \"%s\"",
			SLICE_FMT(h->cluster), name);
	return why->n == 0;
}

static bool hello_is_wanted(const struct route *r, const struct route_hello *h)
{
	return !r->is_accepted ||
	       route_is_wanted(r, &(struct cluster_contact) { h->node_name, h->version_oldest, SLICE_NULL });
}

/* Returns false, with the reason in `why`, if the other node cannot be in a cluster with this one. */
static bool hello_is_acceptable(struct route *r, const struct route_hello *h, struct buf *why)
{
	struct cluster *c = r->cluster;
	struct route *same_name = hello_same_name(c, h);
	/* HELLO names no release. 0.6.0 speaks this protocol too, but is the last release that offers earlier ones. */
	if (h->version_oldest < PROTOCOL_VERSION)
		buf_printf(why, CLUSTER_OUTDATED_NODE_FORMAT, SLICE_FMT(h->node_name));
	else if (same_name || slice_eq(h->node_name, c->host.info.server_name))
		buf_printf(why, "the cluster has another node with the name \"%.*s\" (server_name)",
			SLICE_FMT(h->node_name));
	else if (h->channel >= CLUSTER_CHANNELS)
		buf_printf(why, "this version has no channel %u", h->channel);
	else if (h->channel >= c->host.channel_count)
		buf_printf(why, "JetStream is enabled on \"%.*s\", but not on \"%.*s\"", SLICE_FMT(h->node_name),
			SLICE_FMT(c->host.info.server_name));
	if (same_name) route_probe(same_name); /* the node may have been started again */
	return why->n == 0;
}

/* ---- duplicates ---- */

/* Returns this node's own attempt to reach the node, if the other side has not answered yet. */
static struct route *hello_own_attempt(const struct route *of, struct slice node_id)
{
	LIST_EACH (at, &of->cluster->routes) {
		struct route *r = CONTAINER_OF(at, struct route, link);
		if (r != of && !r->is_accepted && r->state == ROUTE_HELLO_WAIT && r->channel == of->channel &&
			route_is_bridged(r) == route_is_bridged(of) && slice_eq_str(node_id, r->node_id))
			return r;
	}
	return NULL;
}

/* Only one side may notice the silence of a direct route, so the side that asks for a bridged one decides. */
static bool hello_replaces(const struct route *r, const struct route *open)
{
	if (route_is_bridged(r) == route_is_bridged(open)) return false;
	return !route_is_bridged(r) || r->is_accepted || !links_is_heard(r->cluster, slice_of_str(open->node_id));
}

/* Returns true if another route to the same node exists or will soon. */
static bool hello_is_duplicate(struct route *r, const struct route_hello *h)
{
	struct route *open = route_find(r->cluster, h->node_id, r->channel);
	/* The side that asks for a bridge does not see the backlog of this one. It asks again each second. */
	if (open && r->is_accepted && route_is_bridged(r) && unsent_keeps_route(open)) return true;
	if (open && !hello_replaces(r, open)) {
		route_probe(open);
		return true;
	}
	struct route *own = r->is_accepted ? hello_own_attempt(r, h->node_id) : NULL;
	if (!own) return false;
	if (slice_cmp(r->cluster->host.info.server_id, h->node_id) < 0) return true;
	struct dialer *d = own->dialer;
	own->dialer = NULL;
	if (d) dialer_route_ended(d, false, NULL);
	route_close(own, "the other node connected first");
	return false;
}

/* ---- opening ---- */

static void hello_keep(struct route *r, const struct route_hello *h)
{
	struct buf url = { 0 };
	mem_free(r->node_id);
	r->node_id = text_copy(h->node_id);
	r->node_name = text_copy(h->node_name);
	r->listens = (struct io_addr) { .port = h->port };
	struct slice host = h->host.n ? h->host : slice_of_str(r->addr.host);
	memcpy(r->listens.host, host.p, size_min(host.n, sizeof r->listens.host - 1));
	if (h->client_port == 0 || (route_is_bridged(r) && !h->client_host.n)) return;
	host = h->client_host.n ? h->client_host : slice_of_str(r->addr.host);
	cluster_url_print(&url, host, h->client_port);
	r->client_url = text_copy(buf_slice(&url));
	buf_deinit(&url);
}

static void hello_accept(struct route *r, const struct route_hello *h)
{
	struct cluster *c = r->cluster;
	struct route *old = route_find(c, h->node_id, r->channel);
	if (old) route_close(old, route_is_bridged(r) ? "it is silent" : "a direct route replaces it");
	hello_keep(r, h);
	if (r->is_accepted) hello_write(r);
	if (r->state == ROUTE_CLOSED) return; /* a node has bridged a route to itself: `old` was the carrier */
	route_enter(r, ROUTE_OPEN);
	if (r->dialer) r->dialer->has_tried = true;
	io_timer_start(c->io, &r->timer, c->host.conf->cluster.ping_interval_ns);
	if (r->channel == CLUSTER_MESSAGES) route_ping(r); /* before the interest, which would delay it */
	nodes_route_opened(r);
}

void hello_on_frame(struct route *r, struct slice body)
{
	struct route_hello h;
	struct buf why = { 0 };
	bool is_compatible;
	if (!route_hello_decode(body, &h, &is_compatible) ||
		(is_compatible && route_is_bridged(r) && !slice_eq_str(h.node_id, r->node_id))) {
		route_refuse(r, REFUSED_OTHER, "malformed greeting");
		return;
	}
	if (r->is_accepted) hello_keep_login(r, &h);
	if (r->is_accepted && !route_is_bridged(r) && h.channel < CLUSTER_CHANNELS)
		r->channel = (enum cluster_channel)h.channel;
	if (!is_compatible) {
		buf_printf(&why, "incompatible versions: one node speaks %u to %u, the other %u; upgrade the older one",
			h.version_oldest, h.version, PROTOCOL_VERSION);
		route_refuse(r, REFUSED_OTHER, buf_str(&why));
	} else if (hello_is_admitted(r, &h, &why) && affiliation_is_foreign(r, h.node_id)) {
		affiliation_refuse_hello(r, &h);
	} else if (why.n == 0 && !hello_is_wanted(r, &h)) {
		route_close(r, "it is not needed");
	} else if (why.n || !hello_is_acceptable(r, &h, &why)) {
		route_refuse(r, REFUSED_OTHER, buf_str(&why));
	} else if (hello_is_duplicate(r, &h)) {
		route_refuse(r, REFUSED_DUPLICATE, "the nodes are connected already");
	} else {
		hello_accept(r, &h);
	}
	buf_deinit(&why);
}

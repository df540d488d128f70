/* SPDX-License-Identifier: Apache-2.0 */
/* The services of a node: the parts that open with it, follow its reloads, and close with it. */
#include "node_internal.h"
#include "observers.h"
#include "task_kinds.h"
#include "thebes/history_sampler.h"
#include "thebes/proxy.h"
#include "thebes/region.h"
#include "thebes/report_gather.h"
#include "thebes/stan.h"
#include "thebes/stream_claims.h"
#include "thebes/timeline_recorder.h"

/* ---- listeners ---- */

static void node_on_accept(struct listener *l, struct io_stream *s)
{
	struct node *n = CONTAINER_OF(l, struct node, listener);
	clients_accept(&n->clients, s);
}

static void node_on_refuse(struct listener *l, struct io_stream *s)
{
	struct node *n = CONTAINER_OF(l, struct node, listener);
	clients_refuse(&n->clients, s);
}

/* Resolves a configured host to a numeric address. Prefers IPv4, as nats-server does: "localhost" is 127.0.0.1. */
static enum err host_resolve_listen(const struct node_host *h, const struct conf_listen *l, struct io_addr *out)
{
	enum { ADDRS_MAX = 16 };
	if (h->resolve) {
		struct io_addr found[ADDRS_MAX];
		unsigned count = 0, first = 0;
		enum err e = h->resolve(h->arg, l->host, l->port, found, ADDRS_MAX, &count);
		if (e != OK || count == 0) return e != OK ? e : ERR_RESOLVE;
		while (first < count && strchr(found[first].host, ':')) first++;
		*out = found[first < count ? first : 0];
		return OK;
	}
	*out = (struct io_addr) { .port = l->port };
	struct slice host = slice_of_str(l->host);
	if (host.n >= sizeof out->host) return ERR_RESOLVE;
	memcpy(out->host, host.p, host.n);
	return OK;
}

static enum err node_listen_failed(struct node *n, const char *what, const struct conf_listen *l, enum err e)
{
	struct buf addr = { 0 };
	node_addr_print(&addr, l->host, l->port);
	const char *text = buf_str(&addr);
	diag_line(&n->diag, DIAG_FATAL, "Error listening on %s: %s, \"listen tcp %s: bind: %s\"", what, text, text,
		err_text(e));
	buf_deinit(&addr);
	return e;
}

/* Logs the address: the host as configured, the port as bound. */
static void node_log_listening(struct node *n, const char *what, const char *host, uint16_t port)
{
	struct buf addr = { 0 };
	node_addr_print(&addr, host, port);
	diag_line(&n->diag, DIAG_INFO, "%s %s", what, buf_str(&addr));
	buf_deinit(&addr);
}

static enum err node_open_http(void *node, const char *host, uint16_t port)
{
	struct node *n = node;
	return http_open(&n->monitor.http, host, port);
}
static enum err node_open_plain_http(void *node, const char *host, uint16_t port)
{
	struct node *n = node;
	return http_open_plain(&n->monitor.http, host, port);
}
static enum err node_open_clients(void *node, const char *host, uint16_t port)
{
	struct node *n = node;
	return listener_open(&n->listener, &n->net, host, port);
}

enum err host_listen(const struct node_host *h, const struct conf_listen *l, listen_fn *open, void *arg)
{
	struct io_addr addr;
	enum err e = host_resolve_listen(h, l, &addr);
	if (e != OK) return e;
	if (strcmp(addr.host, "0.0.0.0") == 0) {
		e = open(arg, "::", addr.port);
		if (e == OK || e == ERR_ADDR_IN_USE) return e;
	}
	return open(arg, addr.host, addr.port);
}

static enum err node_listen(struct node *n, const struct conf_listen *l, listen_fn *open)
{
	return host_listen(n->host, l, open, n);
}

static enum err node_listen_http(struct node *n)
{
	const struct conf_listen *l = n->conf.https.is_on ? &n->conf.https : &n->conf.http;
	struct tls_context *t;
	struct buf why = { 0 };
	if (!l->is_on) return OK;
	enum err e = settings_monitor_tls(n->io, &n->conf, &t, &why);
	if (e != OK) diag_line(&n->diag, DIAG_FATAL, "%s", buf_str(&why));
	buf_deinit(&why);
	if (e != OK) return e;
	http_set_tls(&n->monitor.http, t);
	tls_context_unref(t);
	e = node_listen(n, l, node_open_http);
	if (e != OK) return node_listen_failed(n, "monitoring port", l, e);
	node_log_listening(n, n->conf.https.is_on ? "Starting https monitor on" : "Starting http monitor on", l->host,
		n->monitor.http.addr.port);
	if (!n->conf.https.is_on || !n->conf.http.is_on) return OK;
	e = node_listen(n, &n->conf.http, node_open_plain_http);
	if (e != OK) return node_listen_failed(n, "monitoring port", &n->conf.http, e);
	node_log_listening(n, "Starting http monitor on", n->conf.http.host, n->monitor.http.plain_addr.port);
	return OK;
}

static enum err node_listen_clients(struct node *n)
{
	const struct conf_listen *l = &n->conf.client;
	n->listener = (struct listener) { .on_accept = node_on_accept, .on_refuse = node_on_refuse, .what = "client" };
	enum err e = node_listen(n, l, node_open_clients);
	if (e != OK) return node_listen_failed(n, "port", l, e);
	listener_addr(&n->listener, &n->monitor.client_addr);
	n->info_host = settings_info_host(&n->conf, n->monitor.client_addr.port, &n->clients.info.port);
	n->clients.info.host = slice_of_str(n->info_host);
	n->clients.info.domain = slice_of_str(n->conf.jetstream.domain);
	node_log_listening(n, "Listening for client connections on", l->host, n->monitor.client_addr.port);
	if (n->conf.proxy_protocol) diag_line(&n->diag, DIAG_INFO, "PROXY protocol enabled for client connections");
	if (n->conf.tls.is_on || n->conf.tls.is_by_proxy)
		diag_line(&n->diag, DIAG_INFO, "TLS %s for client connections",
			n->conf.allow_non_tls ? "available" : "required");
	return OK;
}

static enum err node_open_websocket_port(void *node, const char *host, uint16_t port)
{
	struct node *n = node;
	return http_open(&n->websocket.http, host, port);
}

static enum err node_listen_websocket(struct node *n)
{
	const struct conf_websocket *c = &n->conf.websocket;
	struct tls_context *t;
	struct buf text = { 0 };
	if (!c->listen.is_on) return OK;
	websocket_port_init(&n->websocket, &n->clients, &n->conf);
	enum err e = node_listen(n, &c->listen, node_open_websocket_port);
	if (e != OK) return node_listen_failed(n, "websocket port", &c->listen, e);
	e = settings_tls(n->io, &c->tls, "websocket.tls", &t, &text);
	if (e == OK) {
		websocket_port_configure(&n->websocket, t);
		tls_context_unref(t);
		buf_printf(&text, "Listening for websocket clients on %s://", t ? "wss" : "ws");
		node_addr_print(&text, c->listen.host, n->websocket.http.addr.port);
	}
	diag_line(&n->diag, e == OK ? DIAG_INFO : DIAG_FATAL, "%s", buf_str(&text));
	buf_deinit(&text);
	return e;
}

/* ---- the cluster ---- */

static enum err node_open_routes(void *node, const char *host, uint16_t port)
{
	struct node *n = node;
	return listener_open(&n->cluster.listener, &n->net, host, port);
}

static void node_on_urls(struct cluster *c, const struct slice *urls, size_t count)
{
	struct node *n = CONTAINER_OF(c, struct node, cluster);
	clients_set_urls(&n->clients, urls, count, n->state == NODE_SERVING);
}

static void node_on_websocket_urls(struct cluster *c, const struct slice *urls, size_t count)
{
	struct node *n = CONTAINER_OF(c, struct node, cluster);
	clients_set_websocket_urls(&n->clients, urls, count, n->state == NODE_SERVING);
}

static struct cluster_websocket node_websocket_address(const struct node *n)
{
	const struct client_websocket_options *o = &n->clients.websocket;
	const struct conf_websocket *c = &n->conf.websocket;
	return (struct cluster_websocket) { c->advertise.host ? c->advertise.host : c->listen.host, (uint16_t)o->port };
}

static void node_on_route(
	struct cluster *c, struct slice node_id, struct slice node_name, enum cluster_channel channel, bool is_open)
{
	struct node *n = CONTAINER_OF(c, struct node, cluster);
	if (n->jetstream.membership) peers_on_route(&n->jetstream.peers, node_id, node_name, channel, is_open);
	if (channel == CLUSTER_MESSAGES) proxy_on_route(n->proxy, node_id, is_open);
}

static void node_on_route_loss(struct cluster *c, const struct link_sample *loss)
{
	monitor_on_link_loss(&CONTAINER_OF(c, struct node, cluster)->monitor, loss);
}

static void node_on_data(struct cluster *c, struct slice node_id, enum cluster_channel channel, struct slice data)
{
	struct node *n = CONTAINER_OF(c, struct node, cluster);
	if (channel == CLUSTER_MESSAGES && data.n && data.p[0] == PEER_PROXY)
		proxy_on_data(n->proxy, node_id, data);
	else if (n->jetstream.membership)
		peers_on_data(&n->jetstream.peers, node_id, data);
}

static enum proxy_readiness node_proxy_readiness(struct cluster *c)
{
	const struct node *n = CONTAINER_OF(c, struct node, cluster);
	const struct jetstream *js = &n->jetstream;
	if (n->state != NODE_SERVING || membership_is_removed(js->membership)) return PROXY_LEAVING;
	return membership_is_current(js->membership) && relay_leader(&js->relay, CATALOGUE_GROUP) ? PROXY_READY
												  : PROXY_NOT_READY;
}

static enum proxy_role node_proxy_role(const struct node *n)
{
	if (!n->jetstream.membership) return PROXY_SENDS;
	return n->conf.trust.has_own_store ? PROXY_ABSTAINS : PROXY_SERVES;
}

static enum err node_open_cluster(struct node *n)
{
	const struct conf_listen *l = &n->conf.cluster.listen;
	if (!l->is_on) return OK;
	struct tls_context *t;
	struct buf why = { 0 };
	enum err e = settings_tls(n->io, &n->conf.cluster.tls, "cluster.tls", &t, &why);
	if (e != OK) diag_line(&n->diag, DIAG_FATAL, "%s", buf_str(&why));
	buf_deinit(&why);
	if (e != OK) return e;
	bool stores = n->jetstream.membership != NULL;
	const struct cluster_host host = {
		.conf = &n->conf,
		.net = &n->net,
		.auth = &n->auth,
		.memory = &n->memory,
		.info = { .server_id = n->clients.info.server_id,
			.server_name = n->clients.info.server_name,
			.version = n->clients.info.version,
			.thebes = n->clients.info.thebes,
			.go = n->clients.info.go,
			.proto = n->clients.info.proto,
			.headers = n->clients.info.headers,
			.max_payload = n->clients.info.max_payload },
		.channel_count = stores ? CLUSTER_CHANNELS : 1,
		.on_urls = node_on_urls,
		.on_websocket_urls = node_on_websocket_urls,
		.websocket = node_websocket_address(n),
		.on_route = node_on_route,
		.on_loss = node_on_route_loss,
		.on_data = node_on_data,
	};
	cluster_init(&n->cluster, &host, t);
	if (stores)
		cluster_set_store(
			&n->cluster, log_identity(n->jetstream.log)->cluster_uuid, n->conf.trust.has_own_store);
	n->proxy = proxy_new(&n->cluster, node_proxy_role(n), node_proxy_readiness);
	tls_context_unref(t);
	diag_line(&n->diag, DIAG_INFO, "Cluster name is %s", n->conf.cluster.name);
	e = node_listen(n, l, node_open_routes);
	if (e != OK) return node_listen_failed(n, "cluster port", l, e);
	struct io_addr bound;
	listener_addr(&n->cluster.listener, &bound);
	node_log_listening(n, "Listening for route connections on", l->host, bound.port);
	n->clients.info.cluster = slice_of_str(n->conf.cluster.name);
	n->monitor.cluster = &n->cluster;
	cluster_start(&n->cluster, n->info_host, (uint16_t)n->clients.info.port);
	return OK;
}

/* ---- leaf nodes ---- */

static enum err node_open_leaf_port(void *node, const char *host, uint16_t port)
{
	struct node *n = node;
	return leafs_listen(n->leafs, host, port);
}

static void node_on_websocket_leaf(struct websocket_port *p, struct conn *conn, const struct io_addr *peer)
{
	leafs_accept_websocket(CONTAINER_OF(p, struct node, websocket)->leafs, conn, peer);
}

static void node_start_leafs(struct node *n, struct leaf_files *files)
{
	const struct leaf_host host = { .conf = &n->conf,
		.net = &n->net,
		.auth = &n->auth,
		.memory = &n->memory,
		.info = &n->clients.info,
		.id_last = &n->clients.id_last,
		.route_addr = &n->cluster.route_local,
		.read_remote = leaf_remote_read,
		.on_event = monitor_on_leaf,
		.arg = &n->monitor };
	n->monitor.leafs = n->leafs = leafs_new(&host, files);
	if (n->regions) regions_connect(n->regions, n->leafs);
}

static enum err node_open_leafs(struct node *n)
{
	const struct conf_listen *l = &n->conf.leaf.listen;
	struct leaf_files files;
	struct buf why = { 0 };
	if (!l->is_on && n->conf.leaf.remote_count == 0 && !n->regions) return OK;
	enum err e = leaf_files_read(n->io, &n->conf.leaf, &files, &why);
	if (e != OK) diag_line(&n->diag, DIAG_FATAL, "%s", buf_str(&why));
	buf_deinit(&why);
	if (e != OK) return e;
	node_start_leafs(n, &files);
	if (!l->is_on) return OK;
	e = node_listen(n, l, node_open_leaf_port);
	if (e != OK) return node_listen_failed(n, "leafnode port", l, e);
	n->websocket.on_leaf = node_on_websocket_leaf;
	node_log_listening(n, "Listening for leafnode connections on", l->host, leafs_addr(n->leafs)->port);
	return OK;
}

static void leafs_on_reload(struct node *n, const struct node_reloaded *r)
{
	if (n->leafs)
		leafs_reload(n->leafs, r->leaf_files);
	else if (n->conf.leaf.remote_count)
		node_start_leafs(n, r->leaf_files);
}
static void leafs_on_close(struct node *n) { leafs_close(n->leafs); }
static bool leafs_have_closed(const struct node *n) { return leafs_are_closed(n->leafs); }

/* ---- gateways ---- */

static enum err node_open_gateway_port(void *node, const char *host, uint16_t port)
{
	struct node *n = node;
	return gateways_listen(n->gateways, host, port);
}

static enum err node_open_gateways(struct node *n)
{
	const struct conf_listen *l = &n->conf.gateway.listen;
	struct gateway_files files;
	struct buf why = { 0 };
	if (!l->is_on) return OK;
	enum err e = gateway_files_read(n->io, &n->conf.gateway, &files, &why);
	if (e != OK) diag_line(&n->diag, DIAG_FATAL, "%s", buf_str(&why));
	buf_deinit(&why);
	if (e != OK) return e;
	const struct gateway_host host = { .conf = &n->conf,
		.net = &n->net,
		.auth = &n->auth,
		.memory = &n->memory,
		.info = &n->clients.info,
		.id_last = &n->clients.id_last,
		.route_addr = &n->cluster.route_local,
		.nodes = auth_account_get(&n->auth, GATHER_ACCOUNT) };
	n->monitor.gateways = n->gateways = gateways_new(&host, &files);
	if (n->conf.jetstream.enabled) stream_claims_attach(&n->jetstream.api, n->gateways);
	n->clients.info.cluster = slice_of_str(n->conf.cluster.name);
	diag_line(&n->diag, DIAG_INFO, "Gateway name is %s", n->conf.gateway.name);
	e = node_listen(n, l, node_open_gateway_port);
	if (e != OK) return node_listen_failed(n, "gateway port", l, e);
	node_log_listening(n, "Listening for gateways connections on", l->host, gateways_addr(n->gateways)->port);
	return OK;
}

static void gateways_on_reload(struct node *n, const struct node_reloaded *r)
{
	gateways_reload(n->gateways, r->gateway_files);
}
static void gateways_on_close(struct node *n) { gateways_close(n->gateways); }
static bool gateways_have_closed(const struct node *n) { return gateways_are_closed(n->gateways); }

/* ---- JetStream ---- */

static void node_fatal(void *arg, const char *why)
{
	struct node *n = arg;
	diag_line(&n->diag, DIAG_FATAL, "%s", why);
	log_sink_turn_end(n->log);
	n->host->die(n->host->arg, why);
}

static enum err node_open_jetstream(struct node *n)
{
	char why[1024] = "";
	if (!n->conf.jetstream.enabled) return OK;
	if (n->host->file_bytes_max)
		diag_line(&n->diag, DIAG_WARN,
			"Files may not grow beyond %llu bytes (ulimit -f, LimitFSIZE= of the systemd unit): the store "
			"meets that as a full disk",
			(unsigned long long)n->host->file_bytes_max);
	ASSERT(n->host->die);
	assert_note_set(jetstream_crashed, &n->jetstream); /* opening applies */
	const struct state_ops *state = n->host->state ? n->host->state : &state_lmdb;
	struct cluster *cluster = n->conf.cluster.listen.is_on ? &n->cluster : NULL;
	enum err e = jetstream_open(&n->jetstream, n->io, &n->diag, &n->auth, &n->conf, cluster, state, &n->memory,
		&n->memory_watch.use, node_fatal, n, why, sizeof why);
	if (e != OK) diag_line(&n->diag, DIAG_FATAL, "Can't start JetStream: %s", why);
	n->jetstream.stations.locals = &n->locals;
	if (e == OK) {
		struct jetstream *js = &n->jetstream;
		n->monitor.store =
			(struct monitor_store) { js->log, js->catalogue, &js->stations, &js->api, js->membership };
		node_users_open(n);
	}
	n->clients.info.jetstream = e == OK && !n->conf.trust.has_own_store;
	n->jetstream.api.server_name = n->server_name;
	n->jetstream.api.conf = &n->conf;
	n->jetstream.api.is_strict = n->conf.jetstream.is_strict;
	return e;
}

static enum err node_open_tasks(struct node *n)
{
	if (n->conf.jetstream.enabled) node_tasks_open(n);
	return OK;
}

static void tasks_on_reload(struct node *n, const struct node_reloaded *r)
{
	(void)r;
	node_tasks_reload(n);
}

/* ---- the console and the REST API ---- */

static enum err node_open_web_port(void *node, const char *host, uint16_t port)
{
	struct node *n = node;
	return http_open(web_port(n->web), host, port);
}

static void node_log_web(struct node *n)
{
	const struct conf_web *c = &n->conf.web;
	struct buf url = { 0 };
	buf_append_str(&url, c->tls.is_on ? "https://" : "http://");
	node_addr_print(&url, c->listen.host, n->monitor.web->addr.port);
	diag_line(&n->diag, DIAG_INFO, "Serving the console and the REST API on %s%s/", buf_str(&url), c->path_prefix);
	buf_deinit(&url);
	if (c->allow_anonymous && auth_is_open(&n->auth))
		diag_line(&n->diag, DIAG_WARN,
			"web.allow_anonymous is set: everybody who reaches the web port can use it without a login");
}

static enum err node_open_web(struct node *n)
{
	const struct conf_listen *l = &n->conf.web.listen;
	struct tls_context *t;
	struct buf why = { 0 };
	if (!l->is_on && !n->conf.memphis.http.is_on) return OK;
	n->web = web_new(&(struct web_parts) { .io = n->io,
		.diag = &n->diag,
		.net = &n->net,
		.memory = &n->memory,
		.conf = &n->conf,
		.auth = &n->auth,
		.locals = &n->locals,
		.monitor = &n->monitor });
	if (!l->is_on) return OK;
	enum err e = settings_tls(n->io, &n->conf.web.tls, "web.tls", &t, &why);
	if (e != OK) diag_line(&n->diag, DIAG_FATAL, "%s", buf_str(&why));
	buf_deinit(&why);
	if (e != OK) return e;
	http_set_tls(web_port(n->web), t);
	tls_context_unref(t);
	e = node_listen(n, l, node_open_web_port);
	if (e == ERR_ADDR_IN_USE && n->conf.web.is_optional) {
		diag_line(&n->diag, DIAG_WARN,
			"The console is not served, because another program uses port %u: change web.listen", l->port);
		n->monitor.web_error = e;
		return OK;
	}
	if (e != OK) return node_listen_failed(n, "web port", l, e);
	n->monitor.web = web_port(n->web);
	node_log_web(n);
	return OK;
}

/* ---- Memphis ---- */

static enum err node_open_memphis_http(void *node, const char *host, uint16_t port)
{
	struct node *n = node;
	return memphis_listen(n->memphis, host, port);
}

static enum err node_open_memphis(struct node *n)
{
	if (!n->conf.memphis.enabled) return OK;
	const struct memphis_parts parts = { &n->conf, &n->clients, &n->jetstream.stations, n->jetstream.catalogue,
		&n->cluster, n->web };
	n->memphis = memphis_new(&parts);
	diag_line(&n->diag, DIAG_INFO, "Serving Memphis SDKs");
	const struct conf_listen *l = &n->conf.memphis.http;
	if (!l->is_on) return OK;
	const struct conf_listen *web = &n->conf.web.listen;
	bool is_shared = web->is_on && l->port && l->port == web->port && strcmp(l->host, web->host) == 0;
	if (is_shared) memphis_share_port(n->memphis, web_port(n->web));
	enum err e = is_shared ? OK : node_listen(n, l, node_open_memphis_http);
	if (e != OK) return node_listen_failed(n, "memphis.http", l, e);
	node_log_listening(n, "Serving the HTTP API of Memphis on", l->host, memphis_port(n->memphis)->addr.port);
	return OK;
}

/* ---- NATS Streaming ---- */

static enum err node_open_stan(struct node *n)
{
	struct jetstream *js = &n->jetstream;
	if (!n->conf.streaming.cluster_id) return OK;
	n->stan = stan_new(&(struct stan_parts) { &n->conf, &js->stations, js->catalogue, js->membership });
	stan_attach(n->stan, &js->api);
	return OK;
}

static void stan_on_reload(struct node *n, const struct node_reloaded *r)
{
	(void)r;
	stan_open_accounts(n->stan);
}
static void stan_on_close(struct node *n)
{
	stan_free(n->stan);
	n->stan = NULL;
	stan_attach(NULL, &n->jetstream.api);
}

/* ---- MQTT ---- */

static enum err node_open_mqtt_port(void *node, const char *host, uint16_t port)
{
	struct node *n = node;
	return mqtt_listen(n->mqtt, host, port);
}

static void node_on_websocket_mqtt(
	struct websocket_port *p, struct conn *conn, const struct io_addr *peer, const struct client_cookies *cookies)
{
	mqtt_accept_websocket(CONTAINER_OF(p, struct node, websocket)->mqtt, conn, peer, cookies);
}

/* A node without the port may still lead the store of an account. A port that cannot be opened does not stop the server,
 * because earlier versions ignored the map. */
static enum err node_open_mqtt(struct node *n)
{
	const struct conf_mqtt *c = &n->conf.mqtt;
	struct tls_context *t = NULL;
	struct buf why = { 0 };
	struct io_addr bound;
	if (!n->conf.jetstream.enabled) return OK;
	struct mqtt_server *m = mqtt_new(
		&(struct mqtt_parts) { &n->conf, &n->clients, &n->jetstream.stations, n->jetstream.catalogue });
	n->mqtt = m;
	mqtt_attach(m, &n->jetstream.api);
	if (!c->listen.is_on) return OK;
	enum err e = settings_tls(n->io, &c->tls, "mqtt.tls", &t, &why);
	if (e == OK) e = node_listen(n, &c->listen, node_open_mqtt_port);
	if (e != OK && why.n == 0) buf_printf(&why, "port %u: %s", c->listen.port, err_text(e));
	if (e != OK) diag_line(&n->diag, DIAG_WARN, "MQTT is not served: %s", buf_str(&why));
	n->monitor.mqtt_error = e;
	if (mqtt_address(m, &bound)) {
		mqtt_reload(m, t);
		n->monitor.mqtt_tls = t;
		n->websocket.on_mqtt = node_on_websocket_mqtt;
		node_log_listening(n, t ? "Listening for MQTT clients with TLS on" : "Listening for MQTT clients on",
			c->listen.host, bound.port);
	}
	tls_context_unref(t);
	buf_deinit(&why);
	return OK;
}

static void mqtt_on_reload(struct node *n, const struct node_reloaded *r)
{
	mqtt_reload(n->mqtt, r->mqtt_tls);
	if (n->mqtt && r->mqtt_tls) n->monitor.mqtt_tls = r->mqtt_tls;
}
static void mqtt_on_close(struct node *n)
{
	n->monitor.mqtt_tls = NULL;
	mqtt_close(n->mqtt);
}

/* ---- reloading and closing ---- */

static void monitor_on_reload(struct node *n, const struct node_reloaded *r)
{
	n->monitor.config_load_wall_ns = io_wall_ns(n->io);
	http_set_tls(&n->monitor.http, r->monitor_tls);
	monitor_serve_accounts(&n->monitor);
}
static void monitor_on_close(struct node *n) { monitor_close(&n->monitor); }
static bool monitor_has_closed(const struct node *n) { return http_is_closed(&n->monitor.http); }

static void jetstream_on_reload(struct node *n, const struct node_reloaded *r)
{
	(void)r;
	jetstream_reload(&n->jetstream, &n->auth, &n->conf);
}
static bool jetstream_has_closed(const struct node *n) { return jetstream_is_closed(&n->jetstream); }

static void clients_on_reload(struct node *n, const struct node_reloaded *r)
{
	struct client_options o = settings_client(&n->conf);
	clients_set_tls(&n->clients, r->tls);
	clients_reload(&n->clients, &o, true);
	local_clients_check_users(&n->locals);
}
static void clients_on_close(struct node *n)
{
	node_end_pulls(n, NULL);
	clients_close_all(&n->clients, CLOSE_SERVER_SHUTDOWN);
}
static bool clients_have_closed(const struct node *n) { return n->clients.count == 0 && !n->listener.inner; }

static void websocket_on_reload(struct node *n, const struct node_reloaded *r)
{
	if (n->websocket.clients) websocket_port_configure(&n->websocket, r->websocket_tls);
}
static bool websocket_has_closed(const struct node *n) { return http_is_closed(&n->websocket.http); }

static void web_on_reload(struct node *n, const struct node_reloaded *r)
{
	if (!n->web) return;
	http_set_tls(web_port(n->web), r->web_tls);
	web_reload(n->web);
}
static void web_on_close(struct node *n)
{
	if (n->web) web_close(n->web);
}
static bool web_has_closed(const struct node *n) { return !n->web || web_is_closed(n->web); }

static void memphis_on_reload(struct node *n, const struct node_reloaded *r)
{
	(void)r;
	if (n->memphis) memphis_open_accounts(n->memphis);
}
static void memphis_on_close(struct node *n)
{
	if (n->memphis) memphis_close(n->memphis);
}
static bool memphis_has_closed(const struct node *n) { return memphis_is_closed(n->memphis); }

static void cluster_on_reload(struct node *n, const struct node_reloaded *r)
{
	n->cluster.host.websocket = node_websocket_address(n);
	cluster_reload(&n->cluster, r->cluster_tls, n->info_host, (uint16_t)n->clients.info.port);
	proxy_reload(n->proxy);
}
static void cluster_on_close(struct node *n)
{
	proxy_free(n->proxy);
	n->proxy = NULL;
	cluster_close(&n->cluster);
}
static bool cluster_has_closed(const struct node *n) { return cluster_is_closed(&n->cluster); }

static enum err node_open_timeline(struct node *n)
{
	if (n->conf.jetstream.enabled) recorder_open(&n->monitor, &n->jetstream.api, &n->diag);
	return OK;
}
static void timeline_on_close(struct node *n) { recorder_close(&n->monitor); }
static bool timeline_has_closed(const struct node *n) { return recorder_is_closed(&n->monitor); }

static enum err node_open_history(struct node *n)
{
	history_sampler_open(&n->monitor, &n->diag);
	return OK;
}
static void history_on_close(struct node *n) { history_sampler_close(&n->monitor); }
static bool history_has_closed(const struct node *n) { return !history_sampler_status(&n->monitor).is_busy; }

/* ---- the table ---- */

/* Services open and close from top to bottom, and reload from bottom to top. Memphis closes before the clients, or it would
 * take their end for members that leave their groups. A function that a service does not need is NULL. */
static const struct service {
	enum service_phase phase;
	enum err (*open)(struct node *n); /* returns OK if the service is not configured */
	void (*reload)(struct node *n, const struct node_reloaded *r);
	void (*close)(struct node *n); /* JetStream has none: node_stop_step closes it after the last client */
	bool (*is_closed)(const struct node *n);
} services[] = {
	{ SERVICE_AT_START, node_stapling_open, NULL, node_stapling_close, NULL },
	{ SERVICE_AT_START, node_listen_http, monitor_on_reload, monitor_on_close, monitor_has_closed },
	{ SERVICE_AT_START, node_open_jetstream, jetstream_on_reload, NULL, jetstream_has_closed },
	{ SERVICE_AT_START, node_observers_open, NULL, node_observers_close, node_observers_are_closed },
	{ SERVICE_AT_START, node_open_timeline, NULL, timeline_on_close, timeline_has_closed },
	{ SERVICE_AT_START, node_logins_open, node_logins_reload, node_logins_close, node_logins_are_closed },
	{ SERVICE_AT_START, node_open_tasks, tasks_on_reload, node_tasks_close, node_tasks_are_closed },
	{ SERVICE_WHEN_READY, node_open_history, NULL, history_on_close, history_has_closed },
	{ SERVICE_WHEN_READY, node_open_web, web_on_reload, web_on_close, web_has_closed },
	{ SERVICE_WHEN_READY, node_open_memphis, memphis_on_reload, memphis_on_close, memphis_has_closed },
	{ SERVICE_WHEN_READY, node_open_stan, stan_on_reload, stan_on_close, NULL },
	{ SERVICE_WHEN_READY, node_listen_clients, clients_on_reload, clients_on_close, clients_have_closed },
	{ SERVICE_WHEN_READY, node_listen_websocket, websocket_on_reload, NULL, websocket_has_closed },
	{ SERVICE_WHEN_READY, node_open_mqtt, mqtt_on_reload, mqtt_on_close, NULL },
	{ SERVICE_WHEN_READY, node_open_cluster, cluster_on_reload, cluster_on_close, cluster_has_closed },
	{ SERVICE_WHEN_READY, node_open_leafs, leafs_on_reload, leafs_on_close, leafs_have_closed },
	{ SERVICE_WHEN_READY, node_open_gateways, gateways_on_reload, gateways_on_close, gateways_have_closed },
};

enum err services_open(struct node *n, enum service_phase phase)
{
	enum err e = OK;
	for (size_t i = 0; e == OK && i < COUNT_OF(services); i++)
		if (services[i].phase == phase) e = services[i].open(n);
	return e;
}

void services_reload(struct node *n, const struct node_reloaded *r)
{
	for (size_t i = COUNT_OF(services); i > 0; i--)
		if (services[i - 1].reload) services[i - 1].reload(n, r);
}

void services_close(struct node *n)
{
	for (size_t i = 0; i < COUNT_OF(services); i++)
		if (services[i].close) services[i].close(n);
}

bool services_are_closed(const struct node *n)
{
	for (size_t i = 0; i < COUNT_OF(services); i++)
		if (services[i].is_closed && !services[i].is_closed(n)) return false;
	return true;
}

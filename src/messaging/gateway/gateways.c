/* SPDX-License-Identifier: Apache-2.0 */
/* gateways — all gateway connections of a node: start, reload and end, and the addresses that it announces. */
#include "gateway_internal.h"

#define URL_PREFIX SLICE("gateway.url.")
#define CLUSTER_PREFIX SLICE("gateway.cluster.")
#define TICK_NS MILLIS(250)
#define GOSSIP_NS SECONDS(60) /* two clusters may have given each other up during a long partition */

void gateway_files_deinit(struct gateway_files *f)
{
	tls_context_unref(f->tls);
	for (size_t i = 0; i < f->remote_count; i++) tls_context_unref(f->remotes[i]);
	mem_free(f->remotes);
	*f = (struct gateway_files) { 0 };
}

/* ---- addresses of this cluster ---- */

/* A node that listens on all addresses is reached at that of its routes, which is known when one is open. */
bool gateways_print_url(const struct gateways *s, const struct io_addr *local, struct buf *to)
{
	const struct conf_gateway *c = gateways_conf(s);
	const char *host = c->advertise.is_on && c->advertise.host ? c->advertise.host : c->listen.host;
	if (strcmp(host, "0.0.0.0") == 0 || strcmp(host, "::") == 0)
		host = local ? local->host : s->host.route_addr->host;
	if (*host == '\0') return false;
	buf_printf(to, strchr(host, ':') ? "[%s]:%u" : "%s:%u", host,
		c->advertise.is_on && c->advertise.port ? c->advertise.port : s->addr.port);
	return true;
}

static void gateways_post_url(struct gateways *s)
{
	struct buf url = { 0 };
	if (!sub_is_active(&s->own_url) && listener_is_open(&s->listener) && gateways_print_url(s, NULL, &url))
		notices_post(&s->urls, &s->own_url, buf_slice(&url));
	buf_deinit(&url);
}

static void gateways_on_urls(struct io_timer *t)
{
	struct gateways *s = CONTAINER_OF(t, struct gateways, urls.timer);
	LIST_EACH (at, &s->inbound) handshake_send_info(CONTAINER_OF(at, struct gateway, link_by_inbound));
}

/* ---- start and reload ---- */

/* Starts all connections again if the port may have admitted a server that it would refuse now. That server may have
 * announced any address, so those that are not listed are forgotten. */
static void gateways_follow_hosts(struct gateways *s, bool has_lost_entry)
{
	static const char reason[] = "the servers that may use the gateway port have changed";
	const enum gateway_admission before = s->hosts.admission, now = hosts_admission(s);
	const bool is_narrower = now == before ? now == ADMITS_KNOWN_HOSTS && has_lost_entry : now != ADMITS_EVERYBODY;
	s->hosts.admission = now;
	if (!is_narrower) return;

	remotes_close(s, reason);
	LIST_EACH (at, &s->all) {
		struct gateway *g = CONTAINER_OF(at, struct gateway, link);
		if (!g->is_outbound) gateway_close(g, reason);
	}
	hosts_cancel_lookups(s);
	remotes_follow_conf(s);
}

/* Routes add accounts without a notification. */
static void gateways_on_tick(struct io_timer *t)
{
	struct gateways *s = CONTAINER_OF(t, struct gateways, timer);
	uint64_t now = io_now_ns(s->io);
	announce_new_accounts(s);
	gateways_follow_hosts(s, false); /* stored accounts appear without a reload */
	gateways_post_url(s);
	if (now >= s->gossip_due_ns) {
		s->gossip_due_ns = now + GOSSIP_NS;
		remotes_gossip(s, NULL);
		remotes_on_notices(&s->clusters.timer);
	}
	io_timer_start(s->io, t, TICK_NS);
}

static void gateways_on_account(struct auth_watch *w, struct account *account)
{
	(void)account;
	announce_new_accounts(CONTAINER_OF(w, struct gateways, watch));
}

const char *gateways_domain(const struct conf *conf)
{
	if (conf->jetstream.domain || !conf->gateway.listen.is_on) return conf->jetstream.domain;
	return strpbrk(conf->gateway.name, ".*>") ? NULL : conf->gateway.name;
}

static void gateways_make_prefixes(struct gateways *s)
{
	const struct conf *conf = s->host.conf;
	const char *domain = gateways_domain(conf);
	struct buf cluster = { 0 };
	gateway_hash_print(&cluster, slice_of_str(conf->gateway.name));
	buf_printf(&s->return_path, "_GR_.%s.", buf_str(&cluster));
	gateway_hash_print(&s->return_path, s->host.info->server_id);
	buf_append_byte(&s->return_path, '.');
	buf_printf(&s->ack_prefix, "$JS.ACK.%s.%s.", domain ? domain : "_", buf_str(&cluster));
	buf_printf(&s->ack_pattern, "%s>", buf_str(&s->ack_prefix));
	if (domain) buf_printf(&s->bucket_prefix, "$JS.%s.API.$KV.", domain);
	if (conf->jetstream.enabled && conf->jetstream.domain)
		buf_printf(&s->domain_prefix, "$JS.%s.API.", conf->jetstream.domain);
	buf_deinit(&cluster);
}

struct gateways *gateways_new(const struct gateway_host *host, struct gateway_files *files)
{
	struct gateways *s = NEW(struct gateways);
	*s = (struct gateways) { .host = *host,
		.io = host->net->io,
		.diag = host->net->diag,
		.listener = { .on_accept = handshake_accept, .what = "gateway" },
		.watch.on_account = gateways_on_account,
		.account_seen = &host->auth->account_list,
		.timer.fire = gateways_on_tick,
		.idle_sink = { &leafs_idle_sink_ops },
		.own_url.sink = &s->idle_sink };
	list_init(&s->all);
	list_init(&s->inbound);
	list_init(&s->remotes);
	pull_tracker_init(&s->pulls, s->io, host->auth->seed, pull_can_serve_outside);
	map_init(&s->accounts, host->auth->seed, gateway_account_key);
	gateways_make_prefixes(s);
	hosts_init(s);
	auth_init(&s->users, s->io, host->auth->seed);
	auth_watch_add(host->auth, &s->watch);
	notices_init(&s->urls, s->io, &host->nodes->router, URL_PREFIX, gateways_on_urls);
	notices_init(&s->clusters, s->io, &host->nodes->router, CLUSTER_PREFIX, remotes_on_notices);
	replies_open(s);
	gateways_reload(s, files);
	io_timer_start(s->io, &s->timer, TICK_NS);
	return s;
}

enum err gateways_listen(struct gateways *s, const char *host, uint16_t port)
{
	enum err e = listener_open(&s->listener, s->host.net, host, port);
	if (e != OK) return e;
	listener_addr(&s->listener, &s->addr);
	gateways_post_url(s);
	if (hosts_admission(s) == ADMITS_KNOWN_HOSTS)
		diag_line(s->diag, DIAG_WARN,
			"Without gateway.authorization, only clusters on this machine, the hosts in gateway.gateways "
			"and those that they announce can connect, and they can use all accounts");
	return OK;
}

void gateways_reload(struct gateways *s, struct gateway_files *files)
{
	if (!s) return;
	gateway_files_deinit(&s->files);
	s->files = *files;
	*files = (struct gateway_files) { 0 };
	announce_check_accounts(s);
	gateways_follow_hosts(s, remotes_have_lost_entry(s));
	remotes_follow_conf(s);
	/* The passwords of open connections are not kept, so each logs in again. */
	const bool has_new_login = handshake_configure_user(s);
	LIST_EACH (at, &s->all) {
		struct gateway *g = CONTAINER_OF(at, struct gateway, link);
		if (has_new_login) gateway_close(g, "the login of gateways has changed");
		if (g->remote) conn_recheck_peer(&g->conn, handshake_own_tls(g->remote));
	}
}

/* ---- closing ---- */

void gateways_lame_duck(struct gateways *s)
{
	if (!s) return;
	listener_close(&s->listener);
	router_unsubscribe(&s->own_url);
	LIST_EACH (at, &s->all) {
		struct gateway *g = CONTAINER_OF(at, struct gateway, link);
		if (!g->is_outbound && g->state != GATEWAY_OPEN) gateway_close(g, "this server stops");
	}
	if (!s->host.conf->cluster.listen.is_on) return; /* there is no other node to move to */
	LIST_EACH_SAFE (at, &s->inbound)
		gateway_close_flushed(CONTAINER_OF(at, struct gateway, link_by_inbound), "this server stops");
}

void gateways_close(struct gateways *s)
{
	if (!s || s->is_closed) return;
	s->is_closed = true;
	gateways_lame_duck(s);
	hosts_cancel_lookups(s);
	remotes_close(s, "this server stops");
	LIST_EACH_SAFE (at, &s->inbound)
		gateway_close(CONTAINER_OF(at, struct gateway, link_by_inbound), "this server stops");
	notices_deinit(&s->urls);
	notices_deinit(&s->clusters);
	replies_close(s);
	io_timer_stop(s->io, &s->timer);
}

bool gateways_are_closed(const struct gateways *s)
{
	return !s || (list_is_empty(&s->all) && !s->listener.inner && auth_is_idle(&s->users));
}

void gateways_free(struct gateways *s)
{
	if (!s) return;
	gateways_close(s);
	ASSERT(gateways_are_closed(s));
	ASSERT(s->remote_count == 0 && s->opening_count == 0 && s->picks.count == 0 && list_is_empty(&s->inbound));
	auth_watch_remove(&s->watch);
	pull_tracker_deinit(&s->pulls);
	announce_free_accounts(s);
	map_deinit(&s->hosts.by_host);
	auth_deinit(&s->users);
	gateway_files_deinit(&s->files);
	explicit_bzero(s->login.p, s->login.n);
	struct buf *buffers[] = { &s->login, &s->return_path, &s->ack_prefix, &s->ack_pattern, &s->domain_prefix,
		&s->bucket_prefix, &s->line, &s->key, &s->subject, &s->reply, &s->queues };
	for (size_t i = 0; i < COUNT_OF(buffers); i++) buf_deinit(buffers[i]);
	array_deinit(&s->picks);
	mem_free(s);
}

/* ---- for monitoring ---- */

const struct io_addr *gateways_addr(const struct gateways *s) { return s && s->addr.port ? &s->addr : NULL; }
const struct tls_context *gateways_tls(const struct gateways *s) { return s ? s->files.tls : NULL; }

static struct gateway_facts gateway_facts_of(const struct gateway *g)
{
	const struct gateway_remote *r = remotes_find(g->gateways, buf_slice(&g->other.cluster));
	return (struct gateway_facts) { .gateway = g,
		.id = g->id,
		.rtt_ns = g->round_trip.last_ns,
		.peer = g->peer,
		.cluster = buf_slice(&g->other.cluster),
		.server_id = buf_slice(&g->other.server_id),
		.server_name = buf_slice(&g->other.server_name),
		.domain = buf_slice(&g->other.domain),
		.version = buf_slice(&g->other.version),
		.is_outbound = g->is_outbound,
		.is_configured = r && r->conf,
		.is_secure = conn_is_secure(&g->conn),
		.is_thebes = g->other.is_thebes,
		.start_wall_ns = g->start_wall_ns,
		.idle_ns = io_now_ns(g->gateways->io) - g->ping.input_ns,
		.traffic = g->traffic,
		.sub_count = g->subs.count,
		.pending_bytes = conn_pending_bytes_max(&g->conn) };
}

bool gateways_next(const struct gateways *s, const struct list **at, struct gateway_facts *out)
{
	if (!s) return false;
	for (*at = *at ? (*at)->next : s->all.next; *at != &s->all; *at = (*at)->next) {
		const struct gateway *g = CONTAINER_OF((struct list *)(uintptr_t)*at, struct gateway, link);
		if (g->state != GATEWAY_OPEN) continue;
		*out = gateway_facts_of(g);
		return true;
	}
	return false;
}

bool gateways_next_remote(const struct gateways *s, const struct list **at, struct gateway_remote_facts *out)
{
	if (!s) return false;
	*at = *at ? (*at)->next : s->remotes.next;
	if (*at == &s->remotes) return false;
	const struct gateway_remote *r = CONTAINER_OF((struct list *)(uintptr_t)*at, struct gateway_remote, link);
	*out = (struct gateway_remote_facts) { .name = buf_slice(&r->name),
		.urls = buf_slice(&r->urls),
		.tls = handshake_own_tls(r),
		.is_configured = r->conf != NULL,
		.is_connected = r->outbound && r->outbound->state == GATEWAY_OPEN };
	if (r->outbound && out->is_connected) {
		out->outbound = gateway_facts_of(r->outbound);
	} else {
		out->down_ns = io_now_ns(s->io) - r->redial.down_since_ns;
		out->error = buf_slice(&r->redial.error);
	}
	LIST_EACH (node, &s->inbound) {
		const struct gateway *g = CONTAINER_OF(node, struct gateway, link_by_inbound);
		if (!slice_eq(buf_slice(&g->other.cluster), out->name)) continue;
		out->inbound_count++;
		out->in_msgs += g->traffic.in_msgs;
	}
	return true;
}

struct gateway_stats gateways_stats(const struct gateways *s)
{
	if (!s) return (struct gateway_stats) { 0 };
	struct gateway_stats stats = s->stats;
	struct gateway_facts f;
	for (const struct list *at = NULL; gateways_next(s, &at, &f);) {
		stats.outbound_count += f.is_outbound;
		stats.inbound_count += !f.is_outbound;
		stats.traffic.in_msgs += f.traffic.in_msgs;
		stats.traffic.in_bytes += f.traffic.in_bytes;
		stats.traffic.out_msgs += f.traffic.out_msgs;
		stats.traffic.out_bytes += f.traffic.out_bytes;
	}
	stats.down_count = s->remote_count - stats.outbound_count;
	return stats;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* leafs — all leaf connections of a node: start, reload and end, and the addresses that spokes are told. */
#include "leaf_internal.h"

#define URL_PREFIX SLICE("_GR_.leaf.url.")
#define ADDRESS_POLL_NS SECONDS(1)

void leaf_remote_files_deinit(struct leaf_remote_files *f)
{
	tls_context_unref(f->tls);
	if (f->credentials.p) explicit_bzero(f->credentials.p, f->credentials.n);
	buf_deinit(&f->credentials);
}

void leaf_files_deinit(struct leaf_files *f)
{
	tls_context_unref(f->tls);
	for (size_t i = 0; i < f->remote_count; i++) leaf_remote_files_deinit(&f->remotes[i]);
	mem_free(f->remotes);
	*f = (struct leaf_files) { 0 };
}

struct slice leafs_cluster_name(const struct leafs *s)
{
	const char *name = conf_cluster_name(s->host.conf);
	return name ? slice_of_str(name) : s->host.info->server_name;
}

/* ---- addresses of the cluster ---- */

static void leafs_on_urls(struct io_timer *t)
{
	struct leafs *s = CONTAINER_OF(t, struct leafs, urls.timer);
	LIST_EACH (at, &s->all) {
		struct leaf *l = CONTAINER_OF(at, struct leaf, link);
		if (l->state == LEAF_OPEN && !l->is_dialed && !l->is_websocket) greeting_send_info(l);
	}
}

/* A node that listens on all addresses is reached at that of its routes, which is known when one is open. */
static void leafs_post_url(struct io_timer *t)
{
	struct leafs *s = CONTAINER_OF(t, struct leafs, timer);
	const struct conf_leaf *c = leafs_conf(s);
	const char *host = c->advertise.is_on && c->advertise.host ? c->advertise.host : c->listen.host;
	struct buf url = { 0 };
	if (strcmp(host, "0.0.0.0") == 0 || strcmp(host, "::") == 0) host = s->host.route_addr->host;
	if (*host == '\0') {
		io_timer_start(s->io, t, ADDRESS_POLL_NS);
		return;
	}
	buf_printf(&url, strchr(host, ':') ? "[%s]:%u" : "%s:%u", host,
		c->advertise.is_on && c->advertise.port ? c->advertise.port : s->addr.port);
	notices_post(&s->urls, &s->own_url, buf_slice(&url));
	buf_deinit(&url);
}

enum err leafs_listen(struct leafs *s, const char *host, uint16_t port)
{
	enum err e = listener_open(&s->listener, s->host.net, host, port);
	if (e != OK) return e;
	listener_addr(&s->listener, &s->addr);
	if (!leafs_are_clustered(s) || leafs_conf(s)->no_advertise) return OK;
	notices_init(&s->urls, s->io, &s->host.auth->global->router, URL_PREFIX, leafs_on_urls);
	leafs_post_url(&s->timer);
	return OK;
}

const struct io_addr *leafs_addr(const struct leafs *s) { return s && s->addr.port ? &s->addr : NULL; }

/* ---- start and reload ---- */

void leafs_check_users(struct leafs *s)
{
	if (!s) return;
	LIST_EACH (at, &s->all) {
		struct leaf *l = CONTAINER_OF(at, struct leaf, link);
		if (l->state != LEAF_OPEN) continue;
		const uintptr_t old_rights = (uintptr_t)l->session.permissions;
		if (l->is_dialed && !solicit_bind(l))
			leaf_close(l, "Missing Account");
		else if (!l->is_dialed && !accept_renew(l))
			leaf_refuse(
				l, "Authentication Failure", "%s", wire_error_text(auth_session_error(&l->session)));
		if (l->state == LEAF_OPEN) leaf_apply_limits(l);
		if ((uintptr_t)l->session.permissions != old_rights) leaf_on_rights(l);
	}
	sent_pulls_check(&s->pulls);
}

static void leafs_on_sessions(struct auth_watch *w) { leafs_check_users(CONTAINER_OF(w, struct leafs, watch)); }

static void leafs_configure(struct leafs *s, struct leaf_files *files)
{
	struct leaf_files old = s->files;
	s->files = *files;
	*files = (struct leaf_files) { 0 };
	accept_configure_users(s);
	ack_routes_configure(s);
	remotes_update(s);
	leaf_files_deinit(&old);
}

struct leafs *leafs_new(const struct leaf_host *host, struct leaf_files *files)
{
	const struct conf *conf = host->conf;
	struct leafs *s = NEW(struct leafs);
	*s = (struct leafs) { .host = *host,
		.io = host->net->io,
		.diag = host->net->diag,
		.listener = { .on_accept = accept_stream, .what = "leaf node" },
		.watch.on_sessions = leafs_on_sessions,
		.own_url.sink = &s->idle_sink,
		.timer.fire = leafs_post_url,
		.idle_sink = { &leafs_idle_sink_ops } };
	list_init(&s->all);
	list_init(&s->dialing);
	fair_steps_init(&s->steps, s->io);
	map_init(&s->accounts, host->auth->seed, leaf_account_key);
	auth_init(&s->users, s->io, host->auth->seed);
	auth_watch_add(host->auth, &s->watch);
	if (conf->jetstream.enabled && conf->jetstream.domain && *conf->jetstream.domain)
		buf_printf(&s->domain_prefix, "$JS.%s.API.", conf->jetstream.domain);
	buf_printf(&s->stream_queue, STREAM_QUEUE_PREFIX "%s", conf->cluster.name);
	ack_routes_open(s);
	pull_tracker_init(&s->waiting_pulls, s->io, host->auth->seed, pull_can_serve_outside);
	sent_pulls_init(&s->pulls, host->auth->seed);
	leafs_configure(s, files);
	return s;
}

void leafs_reload(struct leafs *s, struct leaf_files *files)
{
	leafs_configure(s, files);
	leafs_check_users(s);
}

/* ---- closing ---- */

static void leafs_close_accepted(struct io_timer *t)
{
	struct leafs *s = CONTAINER_OF(t, struct leafs, timer);
	LIST_EACH (at, &s->all) {
		struct leaf *l = CONTAINER_OF(at, struct leaf, link);
		if (!l->is_dialed) leaf_close_flushed(l, "Server Shutdown");
	}
}

static void leafs_stop_listening(struct leafs *s)
{
	listener_close(&s->listener);
	router_unsubscribe(&s->own_url);
	io_timer_stop(s->io, &s->timer);
	s->timer.fire = leafs_close_accepted;
}

void leafs_lame_duck(struct leafs *s)
{
	if (!s) return;
	leafs_stop_listening(s);
	if (leafs_are_clustered(s)) io_timer_start(s->io, &s->timer, s->host.conf->lame_duck_grace_period_ns);
}

void leafs_close(struct leafs *s)
{
	if (!s || s->is_closed) return;
	s->is_closed = true;
	leafs_stop_listening(s);
	notices_deinit(&s->urls);
	ack_routes_close(s);
	remotes_free(s);
	leafs_close_accepted(&s->timer);
}

bool leafs_are_closed(const struct leafs *s)
{
	return !s || (list_is_empty(&s->all) && !s->listener.inner && s->reread_count == 0 && auth_is_idle(&s->users));
}

void leafs_free(struct leafs *s)
{
	if (!s) return;
	leafs_close(s);
	ASSERT(leafs_are_closed(s) && s->accounts.count == 0);
	auth_watch_remove(&s->watch);
	auth_deinit(&s->users);
	leaf_files_deinit(&s->files);
	map_deinit(&s->accounts);
	fair_steps_deinit(&s->steps);
	ack_routes_deinit(&s->acks);
	pull_tracker_deinit(&s->waiting_pulls);
	sent_pulls_deinit(&s->pulls);
	struct buf *buffers[] = { &s->domain_prefix, &s->stream_queue, &s->line, &s->queues, &s->pick_queues };
	for (size_t i = 0; i < COUNT_OF(buffers); i++) buf_deinit(buffers[i]);
	array_deinit(&s->picks);
	mem_free(s);
}

/* ---- for monitoring ---- */

bool leafs_next(const struct leafs *s, const struct list **at, struct leaf_facts *out)
{
	if (!s) return false;
	for (*at = *at ? (*at)->next : s->all.next; *at != &s->all; *at = (*at)->next) {
		const struct leaf *l = CONTAINER_OF((struct list *)(uintptr_t)*at, struct leaf, link);
		if (l->state != LEAF_OPEN) continue;
		leaf_facts_of(l, out);
		return true;
	}
	return false;
}

struct leaf_stats leafs_stats(const struct leafs *s)
{
	struct leaf_stats stats = s ? s->stats : (struct leaf_stats) { 0 };
	struct leaf_facts f;
	struct leaf_remote_facts remote;
	for (const struct list *at = NULL; leafs_next(s, &at, &f);) {
		stats.traffic.in_msgs += f.traffic.in_msgs;
		stats.traffic.in_bytes += f.traffic.in_bytes;
		stats.traffic.out_msgs += f.traffic.out_msgs;
		stats.traffic.out_bytes += f.traffic.out_bytes;
	}
	for (size_t i = 0; leafs_remote(s, i, &remote); i++)
		stats.remotes_down_count += !remote.is_connected && !remote.conf->is_disabled;
	return stats;
}

const struct tls_context *leafs_tls(const struct leafs *s) { return s ? s->files.tls : NULL; }

size_t leafs_count_of(const struct leafs *s, const struct account *account)
{
	const struct leaf_account *a = s ? map_get(&s->accounts, account->name) : NULL;
	return a ? a->open_count : 0;
}

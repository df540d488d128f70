/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/peer_check.h"

#include <stdio.h>

#include "node_internal.h"
#include "thebes/log_past.h"

#define LISTEN_NS MILLIS(2500) /* other nodes dial once a second */
#define POLL_NS MILLIS(2)

struct peer_check {
	struct io *io; /* borrowed */
	struct diag diag;
	struct mem_quota memory;
	struct net net;
	struct auth auth;
	struct cluster cluster;
	struct io_turn_hook hook;
	struct io_timer timer;
	char id[32]; /* also its name, which must not be that of a node whose routes are still open */
	uint64_t earliest_ns, latest_ns;
	struct list awaited; /* of struct awaited_node (owned) */
	struct buf refusal;
	void (*done)(void *arg);
	void *arg;
};

/* A node whose route is open, and whose STATUS has not arrived. */
struct awaited_node {
	struct list link;
	struct buf id, name;
};

static struct awaited_node *awaited_find(const struct peer_check *c, struct slice node_id)
{
	LIST_EACH (at, &c->awaited) {
		struct awaited_node *n = CONTAINER_OF(at, struct awaited_node, link);
		if (slice_eq(buf_slice(&n->id), node_id)) return n;
	}
	return NULL;
}

static void awaited_free(struct awaited_node *n)
{
	if (!n) return;
	list_remove(&n->link);
	buf_deinit(&n->id);
	buf_deinit(&n->name);
	mem_free(n);
}

/* ---- what the other nodes reveal ---- */

/* A node reports its format level only on the channel for raft. This version never has too low a level. */
static bool peer_check_on_contact(
	struct cluster *cluster, const struct cluster_contact *n, enum cluster_channel channel)
{
	struct peer_check *c = CONTAINER_OF(cluster, struct peer_check, cluster);
	if (n->protocol_version >= CLUSTER_PROTOCOL_VERSION && !release_is_outdated(n->release))
		return channel == CLUSTER_RAFT && !slice_eq(n->release, SLICE(THEBES_VERSION));

	if (c->refusal.n == 0) buf_printf(&c->refusal, CLUSTER_OUTDATED_NODE_FORMAT, SLICE_FMT(n->node_name));
	return false;
}

static void peer_check_on_route(
	struct cluster *cluster, struct slice node_id, struct slice name, enum cluster_channel channel, bool is_open)
{
	struct peer_check *c = CONTAINER_OF(cluster, struct peer_check, cluster);
	(void)channel;
	awaited_free(awaited_find(c, node_id));
	if (!is_open) return;

	struct awaited_node *n = NEW(struct awaited_node);
	buf_append_slice(&n->id, node_id);
	buf_append_slice(&n->name, name);
	list_push_back(&c->awaited, &n->link);
}

static void peer_check_on_data(
	struct cluster *cluster, struct slice node_id, enum cluster_channel channel, struct slice data)
{
	struct peer_check *c = CONTAINER_OF(cluster, struct peer_check, cluster);
	struct awaited_node *n = awaited_find(c, node_id);
	struct peer_levels levels;
	(void)channel;
	if (!n || !peer_levels_read(data, &levels)) return;

	if (peer_levels_are_unfinished(levels) && c->refusal.n == 0)
		buf_printf(&c->refusal,
			"node %s runs " THEBES_OLDEST_VERSION ", but its upgrade is not finished: it has format level "
			"%u. Either start " THEBES_OLDEST_VERSION " here too, and run `thebes cluster finish-upgrade` "
			"first; or stop all nodes, and then start them with the new version",
			buf_str(&n->name), levels.store);
	awaited_free(n);
}

/* ---- life ---- */

static bool peer_check_is_decided(const struct peer_check *c)
{
	const uint64_t now = io_now_ns(c->io);
	if (c->refusal.n || now >= c->latest_ns) return true;
	return now >= c->earliest_ns && cluster_has_tried_routes(&c->cluster) && list_is_empty(&c->awaited);
}

static void peer_check_poll(struct io_timer *t)
{
	struct peer_check *c = CONTAINER_OF(t, struct peer_check, timer);
	if (c->cluster.is_open && peer_check_is_decided(c)) cluster_close(&c->cluster);
	if (!c->cluster.is_open) {
		net_abort_flushing(&c->net);
		net_abort_lingering(&c->net);
	}

	const bool has_sockets = c->net.conn_count || c->net.dial_count || c->net.lingering_count;
	if (c->cluster.is_open || !cluster_is_closed(&c->cluster) || has_sockets)
		io_timer_start(c->io, t, POLL_NS);
	else
		c->done(c->arg);
}

static void peer_check_turn_end(struct io_turn_hook *h)
{
	net_turn_end(&CONTAINER_OF(h, struct peer_check, hook)->net);
}

static enum err peer_check_open_listener(void *arg, const char *host, uint16_t port)
{
	struct peer_check *c = arg;
	return listener_open(&c->cluster.listener, &c->net, host, port);
}

static void peer_check_open_cluster(struct peer_check *c, const struct conf *conf)
{
	struct tls_context *tls;
	const struct cluster_host host = {
		.conf = conf,
		.net = &c->net,
		.auth = &c->auth,
		.memory = &c->memory,
		.info = { .server_id = slice_of_str(c->id),
			.server_name = slice_of_str(c->id),
			.version = SLICE(NODE_NATS_VERSION),
			.thebes = SLICE(THEBES_VERSION) },
		.channel_count = CLUSTER_RAFT + 1,
		.on_contact = peer_check_on_contact,
		.on_route = peer_check_on_route,
		.on_data = peer_check_on_data,
	};
	(void)settings_tls(c->io, &conf->cluster.tls, "cluster.tls", &tls, &c->refusal); /* it could not start either */
	cluster_init(&c->cluster, &host, tls);
	tls_context_unref(tls);
}

struct peer_check *peer_check_start(
	struct io *io, const struct node_host *host, const struct conf *conf, void (*done)(void *arg), void *arg)
{
	if (!conf->jetstream.enabled || !conf->cluster.listen.is_on) return NULL;
	struct buf dir = { 0 };
	store_dir_print(&dir, conf);
	const enum log_origin origin = log_origin(io, buf_str(&dir));
	buf_deinit(&dir);
	if (origin == LOG_ORIGIN_SETTLED) return NULL;

	struct peer_check *c = NEW(struct peer_check);
	*c = (struct peer_check) { .io = io,
		.hook.turn_end = peer_check_turn_end,
		.timer.fire = peer_check_poll,
		.latest_ns = io_now_ns(io) + SECONDS(PEER_CHECK_S_MAX),
		.done = done,
		.arg = arg };
	(void)snprintf(c->id, sizeof c->id, "upgrade-check-%016llx", (unsigned long long)io_random_u64(io));
	list_init(&c->awaited);
	diag_init(&c->diag, DIAG_FATAL, NULL, NULL);
	mem_quota_init(&c->memory, NULL, 0);
	auth_init(&c->auth, io, io_random_u64(io));
	net_init(&c->net, io, &c->diag, conf->write_deadline_ns);
	c->net.resolve = host->resolve;
	c->net.resolve_arg = host->arg;
	io_turn_hook_add(io, &c->hook);

	peer_check_open_cluster(c, conf);
	if (origin == LOG_ORIGIN_OLD && host_listen(host, &conf->cluster.listen, peer_check_open_listener, c) == OK)
		c->earliest_ns = io_now_ns(io) + LISTEN_NS;
	cluster_start(&c->cluster, "", 0);
	io_timer_start(io, &c->timer, 0);
	return c;
}

void peer_check_free(struct peer_check *c, struct buf *refusal)
{
	ASSERT(list_is_empty(&c->awaited) && !io_timer_is_armed(&c->timer));
	if (c->refusal.n) buf_printf(refusal, "%s. The store was not changed", buf_str(&c->refusal));
	io_turn_hook_remove(c->io, &c->hook);
	cluster_deinit(&c->cluster);
	net_deinit(&c->net);
	auth_deinit(&c->auth);
	mem_quota_deinit(&c->memory);
	diag_deinit(&c->diag);
	buf_deinit(&c->refusal);
	mem_free(c);
}

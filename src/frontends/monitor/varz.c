/* SPDX-License-Identifier: Apache-2.0 */
/* varz and statsz — the statistics of a server under nats-server's names. Messages of the
 * server itself are not counted, because test suites of clients compare in_msgs with the messages that they
 * published. */
#include "report.h"

#include "thebes/api.h"
#include "thebes/log_place.h"
#include "thebes/log_space.h"
#include "thebes/mqtt.h"
#include "thebes/nats_version.h"

/* A histogram without samples has zeroes. */
static json_t *varz_histogram(const struct histogram *h)
{
	static const struct {
		const char *key;
		double q;
	} quantiles[] = { { "p50", 0.5 }, { "p90", 0.9 }, { "p99", 0.99 }, { "p999", 0.999 } };
	json_t *o = json_object();
	put_str(o, "unit", "ns");
	put_u64(o, "count", h ? h->count : 0);
	put_u64(o, "mean", h && h->count ? h->sum / h->count : 0);
	for (size_t i = 0; i < COUNT_OF(quantiles); i++)
		put_u64(o, quantiles[i].key, h ? histogram_quantile(h, quantiles[i].q) : 0);
	put_u64(o, "max", h ? h->max : 0);
	return o;
}

/* Adds a metric under its name. One of a stage goes into that stage's object, under its outcome or as "time". */
static void varz_put_metric(void *arg, const struct metric_sample *s)
{
	json_t *o = arg;
	const char *key = s->name;
	if (s->labels[0]) {
		if (!json_object_get(o, s->labels[0])) json_object_set_new(o, s->labels[0], json_object());
		o = json_object_get(o, s->labels[0]);
		key = s->labels[1] ? s->labels[1] : "time";
	}
	if (s->type == METRIC_HISTOGRAM)
		json_object_set_new(o, key, varz_histogram(s->histogram));
	else
		put_u64(o, key, s->value);
}

static void varz_put_api_metric(void *o, const struct metric_sample *s)
{
	put_u64(o, s->name + strlen("api_"), s->value);
}

static json_t *varz_metrics(const struct monitor *m, enum metric_group group)
{
	json_t *o = json_object();
	metrics_each(m, group, group == METRICS_API ? varz_put_api_metric : varz_put_metric, o);
	return o;
}

static void put_certificate_expiry(json_t *o, const struct tls_context *tls)
{
	const int64_t expiry_s = tls ? tls_context_expiry_s(tls) : INT64_MAX;
	if (expiry_s < INT64_MAX / (int64_t)NS_PER_S) put_time(o, "tls_cert_not_after", expiry_s * (int64_t)NS_PER_S);
}

static void varz_identity(json_t *o, const struct monitor *m)
{
	const struct conf *c = m->conf;
	put_str(o, "server_id", m->server_id);
	put_str(o, "server_name", m->server_name);
	put_str(o, "version", m->nats_version);
	put_i64(o, "proto", 1);
	put_text(o, "go", m->clients->info.go);
	put_str(o, "host", c->client.host);
	put_i64(o, "port", m->client_addr.port);
	put_true(o, "auth_required", auth_is_required(m->auth));
	put_true(o, "tls_required", m->clients->info.tls_required);
	put_true(o, "tls_available", m->clients->info.tls_available);
	put_true(o, "tls_verify", m->clients->info.tls_verify);
	put_certificate_expiry(o, m->clients->tls);
	put_str(o, "http_host", c->https.is_on && !c->http.is_on ? c->https.host : c->http.host);
	put_i64(o, "http_port", c->https.is_on ? m->http.plain_addr.port : m->http.addr.port);
	put_str(o, "http_base_path", c->http_base_path);
	put_i64(o, "https_port", c->https.is_on ? m->http.addr.port : 0);
	if (m->web)
		json_object_set_new(o, "web",
			json_pack("{s:o,s:i,s:s,s:b}", "host", text_to_json(slice_of_str(c->web.listen.host)), "port",
				m->web->addr.port, "path_prefix", c->web.path_prefix, "tls", m->web->tls != NULL));
	const struct wire_info *info = &m->clients->info;
	if (info->connect_url_count) json_object_set_new(o, "connect_urls", json_array());
	for (size_t i = 0; i < info->connect_url_count; i++)
		json_array_append_new(json_object_get(o, "connect_urls"), text_to_json(info->connect_urls[i]));
}

static void put_seconds(json_t *o, const char *key, uint64_t ns)
{
	json_object_set_new(o, key, json_real((double)ns / (double)NS_PER_S));
}

static void varz_limits(json_t *o, const struct conf *c)
{
	put_i64(o, "max_connections", c->max_connections);
	if (c->max_subscriptions > 0) put_i64(o, "max_subscriptions", c->max_subscriptions);
	put_u64(o, "ping_interval", c->ping_interval_ns);
	put_i64(o, "ping_max", c->ping_max);
	put_u64(o, "max_payload", c->max_payload_bytes);
	put_u64(o, "max_control_line", c->max_control_line_bytes);
	put_u64(o, "max_connect_line", c->connect_line_bytes);
	put_u64(o, "max_pending", c->max_pending_bytes);
	put_u64(o, "write_deadline", c->write_deadline_ns);
	put_seconds(o, "auth_timeout", c->auth_timeout_ns);
	put_seconds(o, "tls_timeout", c->tls.timeout_ns);
}

static void varz_machine(json_t *o, const struct monitor *m)
{
	struct process_usage usage = { 0 };
	if (m->usage) m->usage(m->usage_arg, &usage);
	put_u64(o, "mem", usage.memory_bytes);
	put_u64(o, "cores", usage.cores);
	json_object_set_new(o, "cpu", json_real(usage.cpu_percent));
}

static json_t *varz_by_kind(json_t *traffic, const char *key, uint64_t gateways, uint64_t leafs)
{
	return json_pack("{s:O,s:i,s:I,s:I}", "clients", json_object_get(traffic, key), "routes", 0, "gateways",
		(json_int_t)gateways, "leafs", (json_int_t)leafs);
}

static void varz_traffic(json_t *o, const struct monitor *m)
{
	static const char *const same[][2] = { { "in_client_msgs", "in_msgs" }, { "in_client_bytes", "in_bytes" },
		{ "out_client_msgs", "out_msgs" }, { "out_client_bytes", "out_bytes" } };
	metrics_each(m, METRICS_TRAFFIC, varz_put_metric, o);
	for (size_t i = 0; i < COUNT_OF(same); i++) json_object_set(o, same[i][0], json_object_get(o, same[i][1]));
	const struct leaf_stats leafs = leafs_stats(m->leafs);
	const struct gateway_stats gateways = gateways_stats(m->gateways);
	json_object_set_new(
		o, "slow_consumer_stats", varz_by_kind(o, "slow_consumers", gateways.slow_count, leafs.slow_count));
	json_object_set_new(o, "stale_connection_stats",
		varz_by_kind(o, "stale_connections", gateways.stale_count, leafs.stale_count));
}

static void varz_requests(json_t *o, const struct http *h)
{
	json_t *requests = json_object();
	for (size_t i = 0; i < h->site->route_count; i++) put_u64(requests, h->site->routes[i].pattern, h->requests[i]);
	json_object_set_new(o, "http_req_stats", requests);
}

void put_server_labels(json_t *o, const struct conf *c)
{
	if (c->server_tags.count) {
		json_t *tags = json_array();
		for (size_t i = 0; i < c->server_tags.count; i++)
			json_array_append_new(tags, json_string(c->server_tags.at[i]));
		json_object_set_new(o, "tags", tags);
	}
	if (c->server_metadata_count) {
		json_t *pairs = json_object();
		for (size_t i = 0; i < c->server_metadata_count; i++)
			json_object_set_new(pairs, c->server_metadata[i].key, json_string(c->server_metadata[i].value));
		json_object_set_new(o, "metadata", pairs);
	}
}

/* These are flags of nats-server. This server has the behaviour without them. */
void put_feature_flags(json_t *o)
{
	json_object_set_new(o, "feature_flags",
		json_pack("{s:b,s:b,s:b,s:b}", "js_ack_fc_v2", 0, "js_api_reply_v2", 0, "js_raft_delete_range", 0,
			"js_snapshot_sources", 0));
}

json_t *jetstream_stats(const struct monitor *m)
{
	json_t *stats = varz_metrics(m, METRICS_JETSTREAM);
	json_t *api = varz_metrics(m, METRICS_API);
	put_u64(api, "level", JS_API_LEVEL);
	json_object_set_new(stats, "api", api);
	return stats;
}

int64_t storage_capacity(const struct monitor *m, enum stream_storage storage)
{
	const struct stations *t = m->store.stations;
	const int64_t limit = storage == STREAM_MEMORY ? t->limits.max_memory : t->limits.max_store;
	if (limit >= 0) return limit;
	(void)log_space_refresh(
		m->store.log); /* for the next report: other programs may use the disk of an idle node */
	const struct log_space disk = log_space(m->store.log);
	return disk.total_bytes ? (int64_t)(t->used[storage] + disk.usable_bytes) : limit;
}

void put_jetstream_settings(json_t *o, const struct monitor *m)
{
	struct buf dir = { 0 };
	json_t *config = json_object(), *limits = json_object();
	buf_printf(&dir, "%s/jetstream", m->conf->jetstream.store_dir);
	put_i64(config, "max_memory", storage_capacity(m, STREAM_MEMORY));
	put_i64(config, "max_storage", storage_capacity(m, STREAM_FILE));
	put_str(config, "store_dir", buf_str(&dir));
	put_true(config, "sync_always", true);
	put_true(config, "strict", m->conf->jetstream.is_strict);
	put_text_if_any(config, "domain", slice_of_str(m->conf->jetstream.domain));
	json_object_set_new(o, "config", config);
	if (m->conf->jetstream.max_request_batch > 0)
		put_i64(limits, "max_request_batch", m->conf->jetstream.max_request_batch);
	if (m->conf->jetstream.max_ack_pending > 0)
		put_i64(limits, "max_ack_pending", m->conf->jetstream.max_ack_pending);
	if (m->conf->jetstream.default_max_consumers > 0)
		put_i64(limits, "default_max_consumers", m->conf->jetstream.default_max_consumers);
	if (m->conf->jetstream.duplicate_window_ns)
		put_u64(limits, "max_duplicate_window", m->conf->jetstream.duplicate_window_ns);
	json_object_set_new(o, "limits", limits);
	buf_deinit(&dir);
}

/* Returns an empty object if JetStream is off, as nats-server does. */
static json_t *varz_jetstream(const struct monitor *m)
{
	json_t *o = json_object();
	if (!m->store.api) return o;
	put_jetstream_settings(o, m);
	json_object_set_new(o, "stats", jetstream_stats(m));
	put_meta_cluster(o, "meta", m);
	return o;
}

/* The fields of Thebes, under one key that nats-server does not use. */
static json_t *varz_thebes(const struct monitor *m)
{
	json_t *o = json_object(), *now = varz_metrics(m, METRICS_NODE);
	metrics_each(m, METRICS_STORE, varz_put_metric, now);
	put_str(o, "version", THEBES_VERSION);
	if (m->store.api && m->conf->journal.dir) put_str(o, "journal_dir", log_journal_dir(m->store.log));
	json_object_set_new(o, "now", now);
	json_object_set_new(o, "counters", varz_metrics(m, METRICS_COUNTERS));
	json_object_set_new(o, "histograms", varz_metrics(m, METRICS_HISTOGRAMS));
	json_object_set_new(o, "stages", varz_metrics(m, METRICS_STAGES));
	return o;
}

/* Returns an empty object if the node is not part of a cluster, as nats-server does. */
static json_t *varz_cluster(const struct monitor *m)
{
	json_t *o = json_object();
	struct io_addr bound;
	if (conf_cluster_name(m->conf)) put_str(o, "name", m->conf->cluster.name);
	if (!m->cluster) return o;
	json_t *urls = json_array();
	listener_addr(&m->cluster->listener, &bound);
	put_str(o, "addr", m->conf->cluster.listen.host);
	put_i64(o, "cluster_port", bound.port);
	put_seconds(o, "auth_timeout", m->conf->cluster.auth_timeout_ns);
	put_seconds(o, "tls_timeout", m->conf->cluster.tls.timeout_ns);
	put_true(o, "tls_required", m->conf->cluster.tls.is_on);
	put_true(o, "tls_verify", m->conf->cluster.tls.is_on);
	put_certificate_expiry(o, m->cluster->tls);
	for (size_t i = 0; i < m->conf->cluster.route_count; i++) {
		struct buf url = { 0 };
		buf_printf(&url, "%s:%u", m->conf->cluster.routes[i].host, m->conf->cluster.routes[i].port);
		json_array_append_new(urls, json_string(buf_str(&url)));
		buf_deinit(&url);
	}
	json_object_set_new(o, "urls", urls);
	return o;
}

static json_t *varz_websocket(const struct monitor *m)
{
	const struct conf_websocket *c = &m->conf->websocket;
	json_t *o = json_object();
	if (!c->listen.is_on) return o;
	put_str(o, "host", c->listen.host);
	put_u64(o, "port", c->listen.port ? c->listen.port : (uint64_t)m->clients->websocket.port);
	put_u64(o, "handshake_timeout", c->handshake_timeout_ns);
	if (c->no_tls) json_object_set_new(o, "no_tls", json_true());
	if (c->same_origin) json_object_set_new(o, "same_origin", json_true());
	if (c->compression) json_object_set_new(o, "compression", json_true());
	return o;
}

static json_t *varz_mqtt(const struct monitor *m)
{
	json_t *o = json_object();
	struct io_addr bound;
	if (!mqtt_address(mqtt_of_api(m->store.api), &bound)) return o;
	put_str(o, "host", m->conf->mqtt.listen.host);
	put_u64(o, "port", bound.port);
	return o;
}

static void varz_settings(json_t *o, const struct monitor *m)
{
	varz_identity(o, m);
	varz_limits(o, m->conf);
	json_object_set_new(o, "cluster", varz_cluster(m));
	json_object_set_new(o, "gateway", varz_gateway(m));
	json_object_set_new(o, "leaf", varz_leaf(m));
	json_object_set_new(o, "websocket", varz_websocket(m));
	json_object_set_new(o, "mqtt", varz_mqtt(m));
	json_object_set_new(o, "jetstream", varz_jetstream(m));
}

static void varz_activity(json_t *o, const struct monitor *m)
{
	int64_t now = io_wall_ns(m->io);
	put_time(o, "start", m->start_wall_ns);
	put_time(o, "now", now);
	put_uptime(o, "uptime", now - m->start_wall_ns);
	varz_machine(o, m);
	varz_traffic(o, m);
	varz_requests(o, &m->http);
}

static void varz_extras(json_t *o, const struct monitor *m)
{
	put_time(o, "config_load_time", m->config_load_wall_ns);
	put_str(o, "config_digest", m->conf->digest);
	put_server_labels(o, m->conf);
	put_feature_flags(o);
	put_text(o, "system_account", m->auth->system->name);
	json_object_set_new(o, "thebes", varz_thebes(m));
}

struct varz {
	struct report_rest rest;
	json_t *object; /* owned */
	size_t done_count;
};

/* Each part visits all streams or all connections, so it is a step of its own. */
static bool varz_step(struct report_rest *rest, const struct monitor *m, struct report *out)
{
	static void (*const parts[])(
		json_t * o, const struct monitor *m) = { varz_settings, varz_activity, varz_extras };
	struct varz *z = CONTAINER_OF(rest, struct varz, rest);
	parts[z->done_count++](z->object, m);
	if (z->done_count < COUNT_OF(parts)) return true;
	json_append(&out->body, json_incref(z->object));
	return false;
}

static void varz_free(struct report_rest *rest)
{
	struct varz *z = CONTAINER_OF(rest, struct varz, rest);
	json_decref(z->object);
	mem_free(z);
}

json_t *report_varz(const struct monitor *m, const json_t *params, struct report *out)
{
	(void)m;
	(void)params;
	struct varz *z = NEW(struct varz);
	*z = (struct varz) { .rest = { .step = varz_step, .free = varz_free }, .object = json_object() };
	out->rest = &z->rest;
	return NULL;
}

static json_t *statsz_routes(const struct monitor *m)
{
	json_t *routes = json_array();
	struct cluster_node n;
	for (const struct list *at = NULL; cluster_next(m->cluster, &at, &n);) {
		json_t *o = json_object();
		put_u64(o, "rid", json_array_size(routes) + 1);
		put_text(o, "name", n.node_name);
		put_traffic(o, "sent", n.stats.out_msgs, n.stats.out_bytes);
		put_traffic(o, "received", n.stats.in_msgs, n.stats.in_bytes);
		put_u64(o, "pending", n.pending_bytes);
		json_array_append_new(routes, o);
	}
	return routes;
}

/* Has the clusters to which this node has a connection. Messages arrive on other connections than they leave on. */
static json_t *statsz_gateways(const struct monitor *m)
{
	json_t *list = json_array();
	struct gateway_remote_facts remote;
	struct gateway_facts f;
	for (const struct list *at = NULL; gateways_next_remote(m->gateways, &at, &remote);) {
		uint64_t in_bytes = 0;
		if (!remote.is_connected) continue;
		for (const struct list *each = NULL; gateways_next(m->gateways, &each, &f);)
			if (!f.is_outbound && slice_eq(f.cluster, remote.name)) in_bytes += f.traffic.in_bytes;
		json_t *o = json_object();
		put_u64(o, "gwid", remote.outbound.id);
		put_text(o, "name", remote.name);
		put_traffic(o, "sent", remote.outbound.traffic.out_msgs, remote.outbound.traffic.out_bytes);
		put_traffic(o, "received", remote.in_msgs, in_bytes);
		put_u64(o, "inbound_connections", remote.inbound_count);
		json_array_append_new(list, o);
	}
	return list;
}

json_t *report_statsz(const struct monitor *m, const json_t *params, struct report *out)
{
	static const char *const copied[] = { "connections", "total_connections", "subscriptions", "slow_consumers",
		"slow_consumer_stats", "stale_connections", "stale_connection_stats", "stalled_clients" };
	static const char *const pairs[][3] = { { "sent", "out_msgs", "out_bytes" },
		{ "sent_to_clients", "out_msgs", "out_bytes" }, { "received", "in_msgs", "in_bytes" },
		{ "received_from_clients", "in_msgs", "in_bytes" } };
	json_t *o = json_object(), *traffic = json_object();
	uint64_t active_accounts = 0;
	(void)params;
	(void)out;
	put_time(o, "start", m->start_wall_ns);
	varz_machine(o, m);
	varz_traffic(traffic, m);
	for (size_t i = 0; i < COUNT_OF(copied); i++)
		json_object_set(o, copied[i], json_object_get(traffic, copied[i]));
	for (size_t i = 0; i < COUNT_OF(pairs); i++)
		json_object_set_new(o, pairs[i][0],
			json_pack("{s:O,s:O}", "msgs", json_object_get(traffic, pairs[i][1]), "bytes",
				json_object_get(traffic, pairs[i][2])));
	json_decref(traffic);
	LIST_EACH (at, &m->auth->account_list)
		active_accounts += CONTAINER_OF(at, struct account, link)->connection_count > 0;
	put_u64(o, "active_accounts", active_accounts);
	if (m->cluster) json_object_set_new(o, "routes", statsz_routes(m));
	if (gateways_addr(m->gateways)) json_object_set_new(o, "gateways", statsz_gateways(m));
	put_u64(o, "active_servers", 1 + json_array_size(json_object_get(o, "routes")));
	if (m->store.api) json_object_set_new(o, "jetstream", varz_jetstream(m));
	return o;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* varz — the statistics of a server under nats-server's names, as far as implemented. Messages of the
 * server itself are not counted, because test suites of clients compare in_msgs with the messages that they
 * published. */
#include "report.h"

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

static void put_bool(json_t *o, const char *key, bool v)
{
	if (v) json_object_set_new(o, key, json_true());
}

static void varz_identity(json_t *o, const struct monitor *m)
{
	const struct conf *c = m->conf;
	put_str(o, "server_id", m->server_id);
	put_str(o, "server_name", m->server_name);
	put_str(o, "version", m->nats_version);
	put_i64(o, "proto", 1);
	put_str(o, "host", c->client.host);
	put_i64(o, "port", m->client_addr.port);
	put_bool(o, "auth_required", auth_is_required(m->auth));
	put_bool(o, "tls_required", m->clients->info.tls_required);
	put_bool(o, "tls_available", m->clients->info.tls_available);
	put_bool(o, "tls_verify", m->clients->info.tls_verify);
	put_str(o, "http_host", c->http.host);
	put_i64(o, "http_port", m->http.addr.port);
	put_str(o, "http_base_path", c->http_base_path);
	put_i64(o, "https_port", 0);
}

static void varz_limits(json_t *o, const struct conf *c)
{
	put_i64(o, "max_connections", c->max_connections);
	if (c->max_subscriptions > 0) put_i64(o, "max_subscriptions", c->max_subscriptions);
	put_u64(o, "ping_interval", c->ping_interval_ns);
	put_i64(o, "ping_max", c->ping_max);
	put_u64(o, "max_payload", c->max_payload_bytes);
	put_u64(o, "max_control_line", c->max_control_line_bytes);
	put_u64(o, "max_pending", c->max_pending_bytes);
	put_u64(o, "write_deadline", c->write_deadline_ns);
	json_object_set_new(o, "auth_timeout", json_real((double)c->auth_timeout_ns / (double)NS_PER_S));
}

static void varz_machine(json_t *o, const struct monitor *m)
{
	struct process_usage usage = { 0 };
	if (m->usage) m->usage(m->usage_arg, &usage);
	put_u64(o, "mem", usage.memory_bytes);
	put_u64(o, "cores", usage.cores);
	json_object_set_new(o, "cpu", json_real(usage.cpu_percent));
}

static void varz_traffic(json_t *o, const struct monitor *m)
{
	json_t *slow = json_object();
	metrics_each(m, METRICS_TRAFFIC, varz_put_metric, o);
	json_object_set(slow, "clients", json_object_get(o, "slow_consumers"));
	put_i64(slow, "routes", 0);
	put_i64(slow, "gateways", 0);
	put_i64(slow, "leafs", 0);
	json_object_set_new(o, "slow_consumer_stats", slow);
}

static void varz_requests(json_t *o, const struct http *h)
{
	json_t *requests = json_object();
	for (size_t i = 0; i < h->site->route_count; i++) put_u64(requests, h->site->routes[i].pattern, h->requests[i]);
	json_object_set_new(o, "http_req_stats", requests);
}

static void varz_labels(json_t *o, const struct conf *c)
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
	if (c->system_account) put_str(o, "system_account", c->system_account);
	if (c->digest[0]) put_str(o, "config_digest", c->digest);
}

/* Returns an empty object if JetStream is off, as nats-server does. */
static json_t *varz_jetstream(const struct monitor *m)
{
	json_t *o = json_object();
	if (!m->store.api) return o;
	struct buf dir = { 0 };
	json_t *config = json_object(), *stats = varz_metrics(m, METRICS_JETSTREAM);
	buf_printf(&dir, "%s/jetstream", m->conf->jetstream.store_dir);
	put_i64(config, "max_memory", m->store.stations->limits.max_memory);
	put_i64(config, "max_storage", m->store.stations->limits.max_store);
	put_str(config, "store_dir", buf_str(&dir));
	if (m->conf->jetstream.domain) put_str(config, "domain", m->conf->jetstream.domain);
	json_object_set_new(o, "config", config);
	json_object_set_new(stats, "api", varz_metrics(m, METRICS_API));
	json_object_set_new(o, "stats", stats);
	buf_deinit(&dir);
	return o;
}

/* The fields of Thebes, under one key that nats-server does not use. */
static json_t *varz_thebes(const struct monitor *m)
{
	json_t *o = json_object(), *now = varz_metrics(m, METRICS_NODE);
	metrics_each(m, METRICS_STORE, varz_put_metric, now);
	put_str(o, "version", THEBES_VERSION);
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
	if (!m->cluster) return o;
	json_t *urls = json_array();
	listener_addr(&m->cluster->listener, &bound);
	put_str(o, "name", m->conf->cluster.name);
	put_str(o, "addr", m->conf->cluster.listen.host);
	put_i64(o, "cluster_port", bound.port);
	for (size_t i = 0; i < m->conf->cluster.route_count; i++) {
		struct buf url = { 0 };
		buf_printf(&url, "%s:%u", m->conf->cluster.routes[i].host, m->conf->cluster.routes[i].port);
		json_array_append_new(urls, json_string(buf_str(&url)));
		buf_deinit(&url);
	}
	json_object_set_new(o, "urls", urls);
	return o;
}

json_t *report_varz(const struct monitor *m, const json_t *params, struct report *out)
{
	(void)params;
	(void)out;
	int64_t now = io_wall_ns(m->io);
	json_t *o = json_object();
	varz_identity(o, m);
	varz_limits(o, m->conf);
	/* Present and empty: clients read them without checking. */
	static const char *const absent[] = { "gateway", "leaf" };
	json_object_set_new(o, "cluster", varz_cluster(m));
	for (size_t i = 0; i < COUNT_OF(absent); i++) json_object_set_new(o, absent[i], json_object());
	json_object_set_new(o, "jetstream", varz_jetstream(m));
	put_time(o, "start", m->start_wall_ns);
	put_time(o, "now", now);
	put_uptime(o, "uptime", now - m->start_wall_ns);
	varz_machine(o, m);
	varz_traffic(o, m);
	varz_requests(o, &m->http);
	put_time(o, "config_load_time", m->config_load_wall_ns);
	varz_labels(o, m->conf);
	json_object_set_new(o, "thebes", varz_thebes(m));
	return o;
}

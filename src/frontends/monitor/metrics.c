/* SPDX-License-Identifier: Apache-2.0 */
/* The readers of metrics.def. */
#include "thebes/alert.h"
#include "thebes/backup_record.h"
#include "thebes/internal_streams.h"
#include "thebes/raft_memory.h"
#include "thebes/region.h"
#include "thebes/balance.h"
#include "thebes/connector.h"
#include "thebes/function.h"
#include "thebes/auth_accounts.h"
#include "thebes/mqtt.h"
#include "thebes/stan.h"
#include "thebes/flow.h"
#include "thebes/history_sampler.h"
#include "thebes/log_scrub.h"
#include "thebes/log_space.h"
#include "thebes/monitor.h"
#include "thebes/oidc.h"
#include "thebes/quota.h"
#include "thebes/raft_repair.h"
#include "thebes/removed_accounts.h"
#include "thebes/station_index.h"
#include "thebes/station_status.h"

/* One pass over the table. */
struct metric_reading {
	metric_fn *each;
	void *arg;
	struct metric_sample sample;
	/* Sums that several rows use. */
	struct client_stats clients;
	struct leaf_stats leafs;
	struct gateway_stats gateways;
	struct station_usage usage;
	uint64_t station_count, internal_count, doubt_count;
};

static void metric_emit(struct metric_reading *r, uint64_t value, const struct histogram *histogram)
{
	r->sample.value = value;
	r->sample.histogram = histogram;
	r->each(r->arg, &r->sample);
}

static uint64_t metric_route_count(const struct monitor *m) { return m->cluster ? cluster_node_count(m->cluster) : 0; }

static uint64_t metric_sub_count(const struct monitor *m)
{
	uint64_t count = 0;
	LIST_EACH (at, &m->clients->open) count += CONTAINER_OF(at, struct client, link)->subs.count;
	return count;
}

static bool metric_count_station(void *arg, struct station *s)
{
	struct metric_reading *r = arg;
	*(station_is_internal(s) ? &r->internal_count : &r->station_count) += 1;
	r->doubt_count += stream_doubt(station_stream(s)) != NULL;
	return true;
}

static bool metric_count_replicated(void *count, struct station *s)
{
	*(uint64_t *)count += stream_group(station_stream(s)) && station_listed_config(s)->num_replicas > 1;
	return true;
}

static uint64_t metric_replicated_count(const struct monitor *m)
{
	uint64_t count = m->store.membership != NULL; /* the catalogue */
	if (count) stations_each_by_age(m->store.stations, metric_count_replicated, &count);
	return count;
}

uint64_t monitor_member_count(const struct monitor *m, bool only_online)
{
	if (!m->store.membership) return 1;
	const struct catalogue_members *members = catalogue_members(m->store.catalogue);
	const struct stations *t = m->store.stations;
	uint64_t count = 0;
	for (const struct catalogue_member *at = members->at; at < members->at + members->count; at++)
		count += !at->is_removed && (!only_online || at->id == t->self || peers_is_up(t->relay->peers, at->id));
	return count;
}

static void metric_build_info(const struct monitor *m, struct metric_reading *r)
{
	r->sample.labels[0] = THEBES_VERSION;
	r->sample.labels[1] = m->server_name;
	r->sample.labels[2] = m->cluster ? m->conf->cluster.name : NULL;
	metric_emit(r, 1, NULL);
}

static void monitor_each_tls_time(
	const struct monitor *m, int64_t (*time_s)(const struct tls_context *t), certificate_fn *each, void *arg)
{
	const struct {
		const char *listener;
		const struct tls_context *tls;
	} all[] = { { "client", m->clients->tls }, { "cluster", m->cluster ? m->cluster->tls : NULL },
		{ "monitoring", m->http.tls }, { "web", m->web ? m->web->tls : NULL }, { "leaf", leafs_tls(m->leafs) },
		{ "gateway", gateways_tls(m->gateways) }, { "websocket", m->clients->websocket.tls },
		{ "mqtt", m->mqtt_tls } };
	for (size_t i = 0; i < COUNT_OF(all); i++)
		if (all[i].tls && time_s(all[i].tls) != INT64_MAX) each(arg, all[i].listener, time_s(all[i].tls));
}

void monitor_each_certificate(const struct monitor *m, certificate_fn *each, void *arg)
{
	monitor_each_tls_time(m, tls_context_expiry_s, each, arg);
}

static int64_t earlier_update_s(int64_t time_s, const struct tls_context *t)
{
	return t && tls_context_next_update_s(t) < time_s ? tls_context_next_update_s(t) : time_s;
}

void monitor_each_revocation_list(const struct monitor *m, certificate_fn *each, void *arg)
{
	struct leaf_remote_facts hub;
	struct gateway_remote_facts cluster;
	int64_t of_hubs = INT64_MAX, of_clusters = INT64_MAX;
	monitor_each_tls_time(m, tls_context_next_update_s, each, arg);
	for (size_t i = 0; leafs_remote(m->leafs, i, &hub); i++) of_hubs = earlier_update_s(of_hubs, hub.tls);
	for (const struct list *at = NULL; gateways_next_remote(m->gateways, &at, &cluster);)
		of_clusters = earlier_update_s(of_clusters, cluster.tls);
	if (of_hubs != INT64_MAX) each(arg, "leaf_remotes", of_hubs);
	if (of_clusters != INT64_MAX) each(arg, "gateway_remotes", of_clusters);
}

static void metric_emit_certificate(void *arg, const char *listener, int64_t expiry_s)
{
	struct metric_reading *r = arg;
	r->sample.labels[0] = listener;
	metric_emit(r, expiry_s > 0 ? (uint64_t)expiry_s : 0, NULL);
}

static void metric_certificates(const struct monitor *m, struct metric_reading *r)
{
	monitor_each_certificate(m, metric_emit_certificate, r);
}

static void metric_revocation_lists(const struct monitor *m, struct metric_reading *r)
{
	monitor_each_revocation_list(m, metric_emit_certificate, r);
}

static void metric_emit_for_account(struct metric_reading *r, struct slice account, uint64_t value)
{
	struct buf name = { 0 };
	buf_append_slice(&name, account);
	r->sample.labels[0] = buf_str(&name);
	metric_emit(r, value, NULL);
	buf_deinit(&name);
}

static void removed_emit_bytes(void *r, const struct removed_account *a)
{
	metric_emit_for_account(r, a->name, a->stored_bytes);
}

static void removed_emit_reserved_bytes(void *r, const struct removed_account *a)
{
	metric_emit_for_account(r, a->name, a->reserved_bytes);
}

static void metric_removed_bytes(const struct monitor *m, struct metric_reading *r)
{
	if (m->store.api) removed_accounts_each(m->store.stations, m->store.catalogue, removed_emit_bytes, r);
}

static void metric_removed_reserved_bytes(const struct monitor *m, struct metric_reading *r)
{
	if (m->store.api) removed_accounts_each(m->store.stations, m->store.catalogue, removed_emit_reserved_bytes, r);
}

static void metric_backup_ages(const struct monitor *m, struct metric_reading *r)
{
	struct buf account = { 0 };
	size_t count = 0;
	if (!m->store.catalogue) return;
	const struct object **records = objects_list(m->store.catalogue, SLICE(BACKUP_RECORD_KIND), SLICE_NULL, &count);
	for (size_t i = 0; i < count; i++) {
		int64_t age_ns = io_wall_ns(m->io) - records[i]->changed_ns;
		buf_clear(&account);
		buf_append_slice(&account, records[i]->account);
		r->sample.labels[0] = buf_str(&account);
		metric_emit(r, age_ns > 0 ? (uint64_t)age_ns / NS_PER_S : 0, NULL);
	}
	buf_deinit(&account);
	mem_free(records);
}

static void metric_shares(const struct monitor *m, struct metric_reading *r, bool is_only_lasting)
{
	LIST_EACH (at, &m->auth->account_list) {
		const struct account *a = CONTAINER_OF(at, struct account, link);
		const size_t bytes = is_only_lasting ? a->memory.lasting_bytes : mem_quota_total_bytes(&a->memory);
		if (bytes) metric_emit_for_account(r, a->name, bytes);
	}
}

static void metric_account_memory(const struct monitor *m, struct metric_reading *r) { metric_shares(m, r, false); }
static void metric_account_deliveries(const struct monitor *m, struct metric_reading *r) { metric_shares(m, r, true); }

enum quota_metric { QUOTA_SLOWED, QUOTA_PAUSES, QUOTA_REFUSALS, QUOTA_DISCONNECTS };

static void metric_quotas(const struct monitor *m, struct metric_reading *r, enum quota_metric metric)
{
	if (!m->auth->quotas) return;
	if (metric == QUOTA_SLOWED) quotas_count_slowed(m->auth->quotas);
	LIST_EACH (at, &m->auth->quotas->all) {
		const struct quota *q = CONTAINER_OF(at, struct quota, link);
		const uint64_t values[] = { q->slowed_count, q->pause_count, q->refusal_count, q->disconnects.count };
		if (!quota_rates_are_set(quota_effective_rates(q))) continue;
		r->sample.labels[0] = (const char *)q->account.p;
		r->sample.labels[1] = (const char *)q->user.p;
		metric_emit(r, values[metric], NULL);
	}
}

static void metric_quota_slowed(const struct monitor *m, struct metric_reading *r)
{
	metric_quotas(m, r, QUOTA_SLOWED);
}
static void metric_quota_pauses(const struct monitor *m, struct metric_reading *r)
{
	metric_quotas(m, r, QUOTA_PAUSES);
}
static void metric_quota_refusals(const struct monitor *m, struct metric_reading *r)
{
	metric_quotas(m, r, QUOTA_REFUSALS);
}
static void metric_quota_disconnects(const struct monitor *m, struct metric_reading *r)
{
	metric_quotas(m, r, QUOTA_DISCONNECTS);
}

enum region_metric { REGION_EPOCH, REGION_CONNECTED, REGION_LAG_MESSAGES, REGION_LAG_SECONDS };

static void metric_regions(const struct monitor *m, struct metric_reading *r, enum region_metric metric)
{
	struct buf account = { 0 };
	struct region_lag lag;
	size_t count = 0;
	if (!m->store.catalogue) return;
	const struct object **all = objects_list(m->store.catalogue, SLICE(REGION_KIND), SLICE_NULL, &count);
	for (size_t i = 0; i < count; i++, buf_clear(&account)) {
		if (!region_lag_get(m->store.stations, all[i]->account, &lag) ||
			(metric != REGION_EPOCH && !lag.is_copy))
			continue;
		if (metric == REGION_LAG_MESSAGES && lag.is_unknown && lag.msgs == 0) continue;
		const uint64_t values[] = { lag.epoch, lag.is_connected, lag.msgs, lag.ns / NS_PER_S };
		buf_append_slice(&account, all[i]->account);
		r->sample.labels[0] = buf_str(&account);
		if (metric == REGION_EPOCH) r->sample.labels[1] = lag.role;
		metric_emit(r, values[metric], NULL);
	}
	buf_deinit(&account);
	mem_free(all);
}

static void metric_region_epochs(const struct monitor *m, struct metric_reading *r)
{
	metric_regions(m, r, REGION_EPOCH);
}
static void metric_region_connections(const struct monitor *m, struct metric_reading *r)
{
	metric_regions(m, r, REGION_CONNECTED);
}
static void metric_region_lag_messages(const struct monitor *m, struct metric_reading *r)
{
	metric_regions(m, r, REGION_LAG_MESSAGES);
}
static void metric_region_lag_seconds(const struct monitor *m, struct metric_reading *r)
{
	metric_regions(m, r, REGION_LAG_SECONDS);
}

static void metric_web_requests(const struct monitor *m, struct metric_reading *r)
{
	static const char *const classes[] = { "1xx", "2xx", "3xx", "4xx", "5xx" };
	for (size_t i = 1; m->web && i < COUNT_OF(classes); i++) {
		r->sample.labels[0] = classes[i];
		metric_emit(r, m->web->responses[i], NULL);
	}
}

static void metric_stage_messages(const struct monitor *m, struct metric_reading *r)
{
	static const char *const outcomes[] = { "passed", "duplicate", "rejected", "dead_letter" };
	const struct stage_counts *counts = &m->store.stations->stage_counts;
	uint64_t passed = counts->entered;
	for (unsigned i = 0; i < STAGE_COUNT; i++) {
		const uint64_t *stopped = counts->stopped[i];
		passed -= stopped[ADMIT_DUPLICATE] + stopped[ADMIT_REJECT] + stopped[ADMIT_DEAD_LETTER];
		const uint64_t values[] = { passed, stopped[ADMIT_DUPLICATE], stopped[ADMIT_REJECT],
			stopped[ADMIT_DEAD_LETTER] };
		r->sample.labels[0] = stage_name((enum stage)i);
		for (size_t k = 0; k < COUNT_OF(outcomes); k++) {
			r->sample.labels[1] = outcomes[k];
			metric_emit(r, values[k], NULL);
		}
	}
}

static void metric_oidc_keys(const struct monitor *m, struct metric_reading *r)
{
	const struct oidc_provider *p;
	for (size_t i = 0; (p = oidc_provider_at(oidc_of(m->auth), i)) != NULL; i++) {
		r->sample.labels[0] = p->conf->name;
		metric_emit(r, p->key_count, NULL);
	}
}

static void metric_stage_times(const struct monitor *m, struct metric_reading *r)
{
	for (unsigned i = 0; i < STAGE_COUNT; i++) {
		r->sample.labels[0] = stage_name((enum stage)i);
		metric_emit(r, 0, &m->store.stations->stage_times[i]);
	}
}

/* `metric` is a value of enum flow_count, or one of these. */
enum {
	FLOW_LAG = FLOW_COUNT_KINDS,
	FLOW_MISSED,
	FLOW_WAITING,
	FLOW_SOURCE_LAG,
	FLOW_SOURCE_BYTES,
	FLOW_HELD,
	FLOW_KEYS,
	FLOW_KEY_BYTES,
	FLOW_OVERDUE
};
struct flow_reading {
	struct metric_reading *reading;
	unsigned metric;
};

static void metric_emit_flow(void *arg, const struct flow_stats *f)
{
	const struct flow_reading *w = arg;
	const struct slice names[] = { f->account, f->name, f->stream };
	const uint64_t unknown = (uint64_t)-1;
	const uint64_t others[] = { f->lag, f->missed, f->is_waiting, (uint64_t)f->backlog.msgs,
		(uint64_t)f->backlog.bytes, (uint64_t)f->backlog.held_bytes, f->open_keys, f->state_bytes,
		f->overdue_ns / SECONDS(1) };
	const uint64_t value = w->metric < FLOW_LAG ? f->counts[w->metric] : others[w->metric - FLOW_LAG];
	struct buf labels[COUNT_OF(names)] = { 0 };
	if (value == unknown || (w->metric >= FLOW_KEYS && !f->has_state)) return;
	for (size_t i = 0; i < COUNT_OF(names); i++) {
		buf_append_slice(&labels[i], names[i]);
		w->reading->sample.labels[i] = buf_str(&labels[i]);
	}
	metric_emit(w->reading, w->metric == FLOW_COUNT_call_us ? value / 1000000 : value, NULL);
	for (size_t i = 0; i < COUNT_OF(names); i++) {
		w->reading->sample.labels[i] = NULL;
		buf_deinit(&labels[i]);
	}
}

#define FLOWS(metric) flows_each(flows_of_api(m->store.api), metric_emit_flow, &(struct flow_reading) { r, (metric) })
#define VALUE(expression) metric_emit(r, (expression), NULL)
#define DISTRIBUTION(histogram) metric_emit(r, 0, (histogram))
#define EACH(function) function(m, r)
#define METRIC(name, type, labels, group, reader, help)                                                                \
	static void metric_read_##name(const struct monitor *m, struct metric_reading *r)                              \
	{                                                                                                              \
		(void)m;                                                                                               \
		reader;                                                                                                \
	}
#include "thebes/metrics.def"

static const struct metric {
	const char *name, *labels, *help;
	enum metric_type type;
	enum metric_group group;
	void (*read)(const struct monitor *m, struct metric_reading *r);
} metric_table[] = {
#define METRIC(name, type, labels, group, reader, help)                                                                \
	{ #name, labels, help, METRIC_##type, METRICS_##group, metric_read_##name },
#include "thebes/metrics.def"
};

static bool group_needs_store(enum metric_group g)
{
	return g == METRICS_JETSTREAM || g == METRICS_API || g == METRICS_STORE || g == METRICS_STAGES;
}

void metrics_each(const struct monitor *m, enum metric_group group, metric_fn *each, void *arg)
{
	struct metric_reading r = { .each = each, .arg = arg };
	if (group == METRICS_ALL || group == METRICS_TRAFFIC) r.clients = clients_stats(m->clients);
	r.leafs = leafs_stats(m->leafs);
	r.gateways = gateways_stats(m->gateways);
	if ((group == METRICS_ALL || group == METRICS_JETSTREAM) && m->store.api)
		r.usage = stations_local_usage(m->store.stations);
	if ((group == METRICS_ALL || group == METRICS_STORE) && m->store.api)
		stations_each_by_age(m->store.stations, metric_count_station, &r);
	for (const struct metric *row = metric_table; row < metric_table + COUNT_OF(metric_table); row++) {
		if ((group != METRICS_ALL && row->group != group) || (group_needs_store(row->group) && !m->store.api))
			continue;
		r.sample = (struct metric_sample) {
			.name = row->name, .label_names = row->labels, .help = row->help, .type = row->type
		};
		row->read(m, &r);
	}
}

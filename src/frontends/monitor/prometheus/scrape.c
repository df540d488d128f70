/* SPDX-License-Identifier: Apache-2.0 */
/* The report behind /metrics.
 *
 *   walk: a row for each stream and group ─> rows for node and accounts ─> print METRIC rows ─> print SERIES rows
 *
 * The oldest `limit` accounts, streams and groups get series, so that the same ones have them in every scrape. */
#include "report.h"
#include "series.h"
#include "text.h"

#include "thebes/internal_streams.h"

enum { SCRAPE_LIMIT_DEFAULT = 10000, SCRAPE_LIMIT_MAX = 100000, PREFIX_BYTES_MAX = 32 };
enum { SCRAPE_ACCEPTED_LINKS_MAX = 500 }; /* other servers choose their number and their names */

struct scrape {
	struct report_rest rest;
	struct station_walk walk;
	enum { SCRAPE_WALKING, SCRAPE_METRICS, SCRAPE_SERIES } phase;
	uint64_t limit, groups_taken;
	bool has_exporter_names, has_groups;
	struct buf prefix; /* of the exporter's names; empty: its own */
	struct series_totals totals;
	struct series_table tables[SERIES_SCOPE_COUNT];
	enum metric_group metrics_at;
	struct series_cursor series_at;
};

#define LABEL(labels, name, value) prometheus_label(labels, SLICE(name), value)

static struct slice truth_text(bool is_true) { return is_true ? SLICE("true") : SLICE("false"); }

static struct series_source scrape_source(const struct scrape *s)
{
	const struct monitor *m = s->walk.monitor;
	return (struct series_source) { .m = m, .now_ns = io_wall_ns(m->io), .totals = &s->totals };
}

/* ---- streams and groups ---- */

static void labels_of_account(struct buf *labels, const struct account *account)
{
	LABEL(labels, "account", account->name);
	LABEL(labels, "account_name", account->name);
	LABEL(labels, "account_id", account->name);
}

static void labels_of_replica(struct buf *labels, const struct walk_item *item)
{
	labels_of_account(labels, station_account(item->station));
	LABEL(labels, "stream_name", station_stream_name(item->station));
	LABEL(labels, "stream_leader", slice_of_str(item->stream->leader));
	LABEL(labels, "is_stream_leader", truth_text(item->stream->is_leader));
}

static void labels_of_stream(struct buf *labels, const struct walk_item *item)
{
	struct slice stream = station_stream_name(item->station);
	struct buf station = { 0 };
	unsigned partition;
	station_name_external(&station, stream, &partition);
	LABEL(labels, "account", station_account(item->station)->name);
	LABEL(labels, "station", partition ? buf_slice(&station) : stream);
	LABEL(labels, "stream", stream);
	if (station_is_internal(item->station)) LABEL(labels, "internal", SLICE("true"));
	buf_deinit(&station);
}

static bool scrape_on_station(struct station_walk *w, const struct walk_item *item)
{
	struct scrape *s = CONTAINER_OF(w, struct scrape, walk);
	const struct station_status *stream = item->stream;
	s->totals.leaderless += !stream->has_leader;
	if (!stream->has_replica) return false;
	s->totals.led += stream->is_leader;
	s->totals.consumers += stream->state.consumer_count;
	s->totals.messages += stream->state.msgs;
	s->totals.bytes += stream->state.bytes;
	if (s->totals.replicas++ >= s->limit) {
		s->totals.omitted_streams++;
		if (s->has_groups) s->totals.omitted_groups += stream->state.consumer_count;
		return false;
	}
	struct series_source v = scrape_source(s);
	v.station = item->station;
	v.stream = stream;
	if (s->has_exporter_names) {
		labels_of_replica(&s->tables[SERIES_REPLICA].labels, item);
		series_table_add(&s->tables[SERIES_REPLICA], SERIES_REPLICA, &v);
	}
	if (!stream->is_leader) return s->has_groups && s->has_exporter_names;
	labels_of_stream(&s->tables[SERIES_STREAM].labels, item);
	series_table_add(&s->tables[SERIES_STREAM], SERIES_STREAM, &v);
	return s->has_groups;
}

static bool scrape_takes_group(struct station_walk *w)
{
	struct scrape *s = CONTAINER_OF(w, struct scrape, walk);
	if (s->groups_taken++ < s->limit) return true;
	s->totals.omitted_groups++;
	return false;
}

static void scrape_on_group(struct station_walk *w, const struct walk_item *item)
{
	struct scrape *s = CONTAINER_OF(w, struct scrape, walk);
	struct series_table *consumers = &s->tables[SERIES_CONSUMER], *groups = &s->tables[SERIES_GROUP];
	struct series_source v = scrape_source(s);
	v.group = item->group;
	if (s->has_exporter_names) {
		labels_of_replica(&consumers->labels, item);
		LABEL(&consumers->labels, "consumer_name", consumer_name(item->consumer));
		LABEL(&consumers->labels, "consumer_leader", slice_of_str(item->stream->leader));
		LABEL(&consumers->labels, "is_consumer_leader", truth_text(item->stream->is_leader));
		LABEL(&consumers->labels, "consumer_desc", item->group->description);
		series_table_add(consumers, SERIES_CONSUMER, &v);
	}
	if (!item->stream->is_leader || !item->group->is_durable) return;
	labels_of_stream(&groups->labels, item);
	LABEL(&groups->labels, "group", consumer_name(item->consumer));
	series_table_add(groups, SERIES_GROUP, &v);
}

/* ---- the node and its accounts ---- */

static const char *catalogue_leader_name(const struct monitor_store *store)
{
	const struct catalogue_members *members = catalogue_members(store->catalogue);
	uint64_t leader = relay_leader(store->stations->relay, CATALOGUE_GROUP);
	for (unsigned i = 0; leader && i < members->count; i++)
		if (members->at[i].id == leader) return members->at[i].name;
	return "";
}

static void labels_of_server(struct buf *labels, const struct monitor *m)
{
	bool is_member = m->store.stations && m->store.membership;
	const char *leader = is_member ? catalogue_leader_name(&m->store) : "";
	LABEL(labels, "server_id", slice_of_str(m->server_id));
	LABEL(labels, "server_name", slice_of_str(m->server_name));
	LABEL(labels, "cluster", slice_of_str(is_member ? m->conf->cluster.name : ""));
	LABEL(labels, "domain", slice_of_str(m->conf->jetstream.domain));
	LABEL(labels, "meta_leader", slice_of_str(leader));
	LABEL(labels, "is_meta_leader", truth_text(!is_member || strcmp(leader, m->server_name) == 0));
}

static void scrape_add_accounts(struct scrape *s, struct stations *stations)
{
	struct series_table *t = &s->tables[SERIES_ACCOUNT];
	struct series_source v = scrape_source(s);
	LIST_EACH (at, &stations->auth->account_list) {
		const struct account *account = CONTAINER_OF(at, struct account, link);
		if (account->is_system || !account->is_configured) continue;
		if (t->row_count == s->limit) {
			s->totals.omitted_accounts++;
			continue;
		}
		v.limits = stations_limits(stations, account);
		v.account_bytes[STREAM_FILE] = stations_used_bytes(stations, account, STREAM_FILE);
		v.account_bytes[STREAM_MEMORY] = stations_used_bytes(stations, account, STREAM_MEMORY);
		labels_of_account(&t->labels, account);
		series_table_add(t, SERIES_ACCOUNT, &v);
	}
}

/* Any node of a cluster may answer at an address. Its name would begin a new series, and hide the losses of the old. */
static void labels_of_link(struct buf *labels, const struct link_status *l)
{
	char index[U64_TEXT_MAX + 1];
	LABEL(labels, "kind", slice_of_str(link_type_name(l->kind)));
	LABEL(labels, "peer", buf_slice(l->address.n ? &l->address : &l->peer));
	LABEL(labels, "account", buf_slice(&l->account));
	LABEL(labels, "address", buf_slice(&l->address));
	if (l->kind == LINK_TYPE_LEAF && l->address.n)
		LABEL(labels, "remote", slice_of(index, u64_text(index, l->remote_index)));
}

static void scrape_add_links(struct scrape *s, const struct link_watch *links)
{
	struct series_table *t = &s->tables[SERIES_LINK];
	struct series_source v = scrape_source(s);
	uint64_t accepted_count = 0;
	for (const struct list *at = NULL; (v.link = link_watch_next(links, &at)) != NULL;) {
		const bool is_accepted = v.link->account.n && !v.link->address.n;
		s->totals.impaired_links += link_state(v.link) != LINK_OK;
		if (is_accepted && accepted_count++ >= u64_min(s->limit, SCRAPE_ACCEPTED_LINKS_MAX)) {
			s->totals.omitted_links++;
			continue;
		}
		labels_of_link(&t->labels, v.link);
		series_table_add(t, SERIES_LINK, &v);
	}
}

static void scrape_add_node(struct scrape *s, const struct monitor *m)
{
	struct series_source v = scrape_source(s);
	if (m->usage) m->usage(m->usage_arg, &v.usage);
	if (m->store.stations && s->has_exporter_names) scrape_add_accounts(s, m->store.stations);
	scrape_add_links(s, monitor_links(m));
	LABEL(&s->tables[SERIES_VARZ].shared_labels, "server_id", slice_of_str(m->server_id));
	for (enum series_scope scope = SERIES_JSZ; scope < SERIES_SCOPE_COUNT; scope++)
		labels_of_server(&s->tables[scope].shared_labels, m);
	series_table_add(&s->tables[SERIES_NODE], SERIES_NODE, &v);
	if (!s->has_exporter_names) return;
	series_table_add(&s->tables[SERIES_VARZ], SERIES_VARZ, &v);
	series_table_add(&s->tables[SERIES_JSZ], SERIES_JSZ, &v);
}

/* ---- METRIC rows ---- */

struct metric_printer {
	const struct scrape *scrape;
	struct buf *out;
	const char *family; /* the name of the last sample */
};

static void labels_of_sample(struct buf *labels, const struct metric_sample *sample)
{
	struct slice names = slice_of_str(sample->label_names);
	for (size_t i = 0; i < METRIC_LABELS_MAX && sample->labels[i]; i++) {
		struct slice name = slice_first(names, (size_t)slice_find(names, ','));
		prometheus_label(labels, name, slice_of_str(sample->labels[i]));
		names = slice_from(names, name.n + 1);
	}
}

/* The exporter has no counters. It has no type here if promtool would take it for one. */
static void print_as_exporter(const struct metric_printer *p, const struct metric_sample *sample, const char *path)
{
	const struct scrape *s = p->scrape;
	struct buf name = { 0 };
	buf_printf(&name, "%.*s%s%s", SLICE_FMT(s->prefix.n ? buf_slice(&s->prefix) : SLICE("gnatsd")), path,
		sample->name);
	prometheus_family(p->out, buf_slice(&name), sample->type == METRIC_GAUGE ? "gauge" : "untyped", sample->help);
	prometheus_sample(p->out, buf_slice(&name), buf_slice(&s->tables[SERIES_VARZ].shared_labels), SLICE_NULL,
		(double)sample->value);
	buf_deinit(&name);
}

static void scrape_print_metric(void *arg, const struct metric_sample *sample)
{
	static const char *const types[] = {
		[METRIC_COUNTER] = "counter", [METRIC_GAUGE] = "gauge", [METRIC_HISTOGRAM] = "histogram"
	};
	struct metric_printer *p = arg;
	const char *exporter_path = metric_exporter_path(p->scrape->metrics_at);
	struct buf name = { 0 }, labels = { 0 };
	metric_name_print(&name, sample->name, sample->type, p->scrape->metrics_at);
	labels_of_sample(&labels, sample);
	if (p->family != sample->name) prometheus_family(p->out, buf_slice(&name), types[sample->type], sample->help);
	p->family = sample->name;
	if (sample->type == METRIC_HISTOGRAM)
		prometheus_histogram(p->out, buf_slice(&name), buf_slice(&labels), sample->histogram);
	else
		prometheus_sample(p->out, buf_slice(&name), buf_slice(&labels), SLICE_NULL, (double)sample->value);
	if (exporter_path && labels.n == 0 && p->scrape->has_exporter_names)
		print_as_exporter(p, sample, exporter_path);
	buf_deinit(&name);
	buf_deinit(&labels);
}

/* ---- the report ---- */

static bool scrape_step(struct report_rest *rest, const struct monitor *m, struct report *out)
{
	struct scrape *s = CONTAINER_OF(rest, struct scrape, rest);
	switch (s->phase) {
	case SCRAPE_WALKING: {
		enum walk_progress progress = station_walk_step(&s->walk);
		rest->is_waiting = progress == WALK_WAITS;
		if (progress != WALK_DONE) return true;
		scrape_add_node(s, m);
		s->phase = SCRAPE_METRICS;
		return true;
	}
	case SCRAPE_METRICS:
		metrics_each(m, s->metrics_at, scrape_print_metric, &(struct metric_printer) { s, &out->body, NULL });
		if (++s->metrics_at == METRICS_ALL) s->phase = SCRAPE_SERIES;
		return true;
	case SCRAPE_SERIES: return series_print(&out->body, s->tables, buf_slice(&s->prefix), &s->series_at);
	}
	UNREACHABLE();
}

static void scrape_free(struct report_rest *rest)
{
	struct scrape *s = CONTAINER_OF(rest, struct scrape, rest);
	for (size_t i = 0; i < COUNT_OF(s->tables); i++) series_table_deinit(&s->tables[i]);
	station_walk_deinit(&s->walk);
	buf_deinit(&s->prefix);
	mem_free(s);
}

static bool prefix_is_valid(struct slice prefix)
{
	for (size_t i = 0; i < prefix.n; i++) {
		uint8_t c = prefix.p[i];
		if (!(c >= 'a' && c <= 'z') && !(i > 0 && (c == '_' || (c >= '0' && c <= '9')))) return false;
	}
	return prefix.n <= PREFIX_BYTES_MAX && !slice_has_prefix(prefix, SLICE("thebes"));
}

json_t *report_metrics(const struct monitor *m, const json_t *params, struct report *out)
{
	static const struct station_walk_ops ops = {
		.on_station = scrape_on_station, .takes_group = scrape_takes_group, .on_group = scrape_on_group
	};
	struct slice prefix = json_get_slice(params, "prefix"), limit_text = json_get_slice(params, "limit");
	uint64_t limit = SCRAPE_LIMIT_DEFAULT;
	bool has_exporter_names = true, has_groups = true;
	if (json_get_slice(params, "exporter").n && !report_flag(params, "exporter", &has_exporter_names, out))
		return NULL;
	if (json_get_slice(params, "groups").n && !report_flag(params, "groups", &has_groups, out)) return NULL;
	if (limit_text.n && (slice_to_u64(limit_text, &limit) != OK || limit > SCRAPE_LIMIT_MAX))
		buf_printf(&out->body, "'limit' must be a number from 0 to %d", SCRAPE_LIMIT_MAX);
	else if (!prefix_is_valid(prefix))
		buf_printf(&out->body,
			"'prefix' must be up to %d lower-case letters, digits and _, begin with a letter, and not with "
			"thebes",
			PREFIX_BYTES_MAX);
	if (out->body.n) {
		out->status = 400;
		return NULL;
	}
	struct scrape *s = NEW(struct scrape);
	s->rest = (struct report_rest) { .step = scrape_step, .free = scrape_free };
	s->limit = limit;
	s->has_exporter_names = has_exporter_names;
	s->has_groups = has_groups;
	buf_append_slice(&s->prefix, prefix);
	station_walk_init(&s->walk, m, &ops);
	out->rest = &s->rest;
	return NULL;
}

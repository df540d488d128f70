/* SPDX-License-Identifier: Apache-2.0 */
/* The report "doctor": its parameters, its steps, and the JSON of findings and values (docs/operate/doctor.md). */
#include "checkup.h"

#include "thebes/expr_time.h"
#include "thebes/log_space.h"
#include "thebes/removed_accounts.h"

/* The node that asks parses the report in one turn. */
enum { FINDINGS_PER_CHECK_MAX = 100, VALUES_MAX = 1500 };

static const char *const check_names[] = {
#define CHECK(name) #name,
#include "thebes/checks.def"
#undef CHECK
};

/* ---- findings ---- */

void finding_print_duration(struct buf *b, uint64_t ns)
{
	static const struct {
		uint64_t seconds;
		char name;
	} units[] = { { 86400, 'd' }, { 3600, 'h' }, { 60, 'm' }, { 1, 's' } };
	uint64_t left = ns / NS_PER_S;
	unsigned shown = 0;
	if (left == 0) buf_printf(b, "%llums", (unsigned long long)(ns / NS_PER_MS));
	for (size_t i = 0; i < COUNT_OF(units) && shown < 2; i++) {
		uint64_t count = left / units[i].seconds;
		if (count) buf_printf(b, "%llu%c", (unsigned long long)count, units[i].name);
		shown += count || shown;
		left %= units[i].seconds;
	}
}

void finding_print_bytes(struct buf *b, uint64_t bytes)
{
	static const char *const units[] = { "KiB", "MiB", "GiB", "TiB" };
	size_t unit = 0;
	while (unit + 1 < COUNT_OF(units) && bytes >> 10 * (unit + 2)) unit++;
	buf_printf(b, "%.1f %s", (double)bytes / (double)((uint64_t)1 << 10 * (unit + 1)), units[unit]);
}

void finding_print_login(struct finding *f, const struct checkup *k)
{
	const struct slice account = station_account(f->item->station)->name;
	if (k->account.n == 0 && !slice_eq(account, AUTH_ACCOUNT_GLOBAL))
		buf_printf(&f->remedy, ". Log in as a user of account %.*s for that", SLICE_FMT(account));
}

static void item_put_names(struct buf *b, const struct walk_item *item, bool with_partition)
{
	struct slice stream = station_stream_name(item->station);
	struct buf station = { 0 };
	unsigned partition;
	station_name_external(&station, stream, &partition);
	json_put_text(b, "account", station_account(item->station)->name);
	json_put_text(b, "stream", stream);
	json_put_text(b, "station", partition ? buf_slice(&station) : stream);
	if (partition && with_partition) json_put_u64(b, "partition", partition);
	if (item->consumer) json_put_text(b, "group", consumer_name(item->consumer));
	buf_deinit(&station);
}

static void finding_put_id(struct buf *b, const struct finding *f, const char *node)
{
	struct buf id = { 0 };
	buf_printf(&id, "%s/", check_names[f->check]);
	if (f->item) {
		struct slice stream = station_stream_name(f->item->station);
		struct buf station = { 0 };
		unsigned partition;
		station_name_external(&station, stream, &partition);
		if (partition && f->is_about_station) stream.n = station.n + 1;
		buf_printf(&id, "%.*s/%.*s", SLICE_FMT(station_account(f->item->station)->name), SLICE_FMT(stream));
		if (f->item->consumer) buf_printf(&id, "/%.*s", SLICE_FMT(consumer_name(f->item->consumer)));
		buf_deinit(&station);
	} else {
		buf_append_slice(&id, f->account.n ? f->account : slice_of_str(node));
	}
	if (f->part) buf_printf(&id, "/%s", f->part);
	json_put_text(b, "id", buf_slice(&id));
	buf_deinit(&id);
}

bool finding_init(struct finding *f, struct checkup *k, enum check check, const struct walk_item *item)
{
	const struct monitor *m = k->walk.monitor;
	/* No user is left who could follow the advice. Such streams have the finding account_removed. */
	if (item && account_is_removed(m->store.stations, m->store.catalogue, station_account(item->station)->name))
		return false;
	const bool is_taken = k->observer ? k->observer->takes_finding(k->observer_arg, check_names[check], item)
					  : k->has_findings && k->found[check]++ < FINDINGS_PER_CHECK_MAX;
	if (!is_taken) return false;
	*f = (struct finding) { .check = check, .item = item, .stations = m->store.stations };
	json_begin(&f->details);
	return true;
}

void checkup_add(struct checkup *k, struct finding *f)
{
	const char *node = f->node ? f->node : k->walk.monitor->server_name;
	struct buf *b = &k->findings;
	ASSERT(f->summary.n && f->remedy.n);
	json_end_object(&f->details);
	json_begin_object(b, NULL);
	finding_put_id(b, f, node);
	json_put_str(b, "check", check_names[f->check]);
	json_put_str(b, "severity", f->is_critical ? "critical" : "warning");
	json_put_str(b, "node", node);
	if (f->item) item_put_names(b, f->item, !f->is_about_station);
	if (k->observer && f->item && !f->is_about_station && finding_partition(f) == 1)
		json_put_bool(b, "is_first_of_several", true); /* for the timeline, which omits a sole partition */
	if (f->account.n) json_put_text(b, "account", f->account);
	json_put_text(b, "summary", buf_slice(&f->summary));
	json_put_text(b, "remedy", buf_slice(&f->remedy));
	if (f->since_ns) json_put_time(b, "since", f->since_ns);
	json_put_raw(b, "details", buf_slice(&f->details));
	json_end_object(b);
	buf_deinit(&f->summary);
	buf_deinit(&f->remedy);
	buf_deinit(&f->details);
}

/* ---- values ---- */

static bool value_begin(struct checkup *k, struct buf *b, const struct walk_item *item)
{
	if (!k->has_values || k->value_count++ >= VALUES_MAX) return false;
	json_begin_object(b, NULL);
	item_put_names(b, item, true);
	json_put_str(b, "node", k->walk.monitor->server_name);
	return true;
}

static void checkup_add_stream_values(struct checkup *k, const struct walk_item *item)
{
	const struct station_status *s = item->stream;
	struct buf *b = &k->streams;
	if (!(s->dead_letters->last_id || s->rejected || s->violated_ns || s->doubt) || !value_begin(k, b, item))
		return;
	json_put_u64(b, "messages", s->state.msgs);
	json_put_u64(b, "dead_letters", s->dead_letters->count);
	json_put_u64(b, "dead_letters_total", s->dead_letters->last_id);
	json_put_u64(b, "rejected", s->rejected);
	json_put_u64(b, "schema_violations", s->schema_violations);
	if (s->violated_ns) json_put_u64(b, "schema_violation_age", io_now_ns(k->walk.monitor->io) - s->violated_ns);
	json_put_bool(b, "is_damaged", s->doubt != NULL);
	json_end_object(b);
}

static void checkup_add_group_values(struct checkup *k, const struct walk_item *item)
{
	const struct consumer_status *g = item->group;
	struct buf *b = &k->groups;
	const struct flow_backlog backlog = checkup_backlog(k, item);
	const bool has_backlog = backlog.msgs > 0 || backlog.bytes > 0 || backlog.held_bytes > 0;
	if ((consumer_status_lag(g) < k->lag_min && !g->dead_letters && !has_backlog) || !value_begin(k, b, item))
		return;
	backlog_put_metrics(b, &backlog);
	json_put_u64(b, "lag", consumer_status_lag(g)); /* for alerts */
	json_put_u64(b, "backlog", consumer_status_lag(g));
	json_put_u64(b, "unread", g->unread);
	json_put_u64(b, "unacknowledged", g->unacknowledged);
	json_put_u64(b, "oldest_age", checkup_age_ns(k, g->oldest.time_ns));
	json_put_u64(b, "deliveries", g->delivered_cseq);
	json_put_u64(b, "dead_letters", g->dead_letters);
	json_put_u64(b, "waiting", g->waiting);
	json_end_object(b);
}

static void put_node_values(struct buf *b, const struct checkup *k, const struct monitor *m)
{
	const struct stations *stations = m->store.stations;
	json_begin_object(b, "values");
	json_put_u64(b, "memory_used", mem_quota_total_bytes(m->memory));
	json_put_u64(b, "memory_budget", m->memory->limit_bytes);
	json_put_u64(b, "memory_limit", m->memory_use->limit_bytes);
	json_put_u64(b, "memory_data", m->memory_use->data_bytes);
	json_put_u64(b, "memory_data_max", m->memory_use->full_bytes);
	json_put_u64(b, "damaged_reads", m->diag->counter[COUNTER_log_reads_damaged]);
	json_put_u64(b, "schema_violations", m->diag->counter[COUNTER_schema_violations]);
	json_put_u64(b, "streams_damaged", k->damaged_count);
	if (stations) {
		struct log_space space = log_space(m->store.log);
		json_put_u64(b, "disk_total", space.total_bytes);
		json_put_u64(b, "disk_free", space.free_bytes);
		json_put_bool(b, "is_disk_short", checkup_disk_is_short(k));
		json_put_u64(b, "storage_used", stations->used[STREAM_FILE]);
		json_put_i64(b, "storage_limit", stations->limits.max_store);
	}
	json_end_object(b);
}

/* ---- the walk ---- */

static bool checkup_covers(const struct checkup *k, const struct station *s)
{
	struct slice stream = station_stream_name(s), wanted = buf_slice(&k->station);
	if (k->account.n && !slice_eq(buf_slice(&k->account), station_account(s)->name)) return false;
	if (wanted.n == 0 || slice_eq(wanted, stream)) return true;
	struct buf station = { 0 };
	unsigned partition;
	station_name_external(&station, stream, &partition);
	bool is_partition = partition && slice_eq_nocase(wanted, buf_slice(&station));
	buf_deinit(&station);
	return is_partition;
}

static bool checkup_on_station(struct station_walk *w, const struct walk_item *item)
{
	struct checkup *k = CONTAINER_OF(w, struct checkup, walk);
	checkup_note_stream(k, item->stream);
	if (k->observer) k->observer->on_station(k->observer_arg, item);
	if (!checkup_covers(k, item->station)) return false;
	if (!k->first_stream.n) buf_append_slice(&k->first_stream, station_stream_name(item->station));
	checkup_check_stream(k, item);
	checkup_check_stream_owners(k, item);
	checkup_check_stream_memory(k, item);
	checkup_check_dead_letter_space(k, item);
	checkup_check_growth(k, item);
	if (item->stream->is_leader) checkup_add_stream_values(k, item);
	return item->stream->is_leader;
}

static void checkup_on_group(struct station_walk *w, const struct walk_item *item)
{
	struct checkup *k = CONTAINER_OF(w, struct checkup, walk);
	checkup_check_group(k, item);
	if (item->group->is_durable) checkup_add_group_values(k, item);
}

static void put_array(struct buf *b, const char *key, struct buf *begun)
{
	json_end_array(begun);
	json_put_raw(b, key, buf_slice(begun));
}

/* Returns true while the store is an older copy (S22) or damaged, and no leader can refill it. */
static bool store_awaits_leader(const struct monitor *m)
{
	return m->store.membership && log_may_miss_groups(m->store.log) &&
	       !relay_leader(m->store.stations->relay, CATALOGUE_GROUP);
}

static void checkup_print(struct buf *b, struct checkup *k, const struct monitor *m)
{
	json_begin(b);
	json_put_str(b, "server_id", m->server_id);
	json_put_str(b, "node", m->server_name);
	json_put_time(b, "now", checkup_now_ns(k));
	json_put_str(b, "tzdata", expr_zone_release());
	json_put_bool(b, "values_cut", k->value_count > VALUES_MAX);
	if (store_awaits_leader(m)) json_put_bool(b, "is_old_copy", true);
	if (k->station.n) json_put_text(b, "stream", buf_slice(&k->first_stream));
	json_begin_array(b, "cut");
	for (enum check check = 0; check < CHECK_COUNT; check++)
		if (k->found[check] > FINDINGS_PER_CHECK_MAX) json_put_str(b, NULL, check_names[check]);
	json_end_array(b);
	put_array(b, "findings", &k->findings);
	if (k->has_values) {
		put_node_values(b, k, m);
		put_array(b, "streams", &k->streams);
		put_array(b, "groups", &k->groups);
	}
	json_end_object(b);
}

static bool checkup_step(struct report_rest *rest, const struct monitor *m, struct report *out)
{
	struct checkup *k = CONTAINER_OF(rest, struct checkup, rest);
	enum walk_progress progress = station_walk_step(&k->walk);
	rest->is_waiting = progress == WALK_WAITS;
	if (progress != WALK_DONE) return true;
	if (k->station.n == 0) checkup_check_accounts(k);
	if (k->station.n == 0) checkup_check_object_owners(k);
	if (k->station.n == 0) checkup_check_flow_tables(k);
	if (k->station.n == 0) checkup_check_secrets(k);
	if (k->station.n == 0) checkup_check_permissions(k);
	if (k->station.n == 0) checkup_check_node(k);
	if (k->station.n == 0) checkup_check_quotas(k);
	if (k->station.n == 0) checkup_check_memory_shares(k);
	checkup_print(&out->body, k, m);
	return false;
}

static void checkup_free(struct report_rest *rest)
{
	struct checkup *k = CONTAINER_OF(rest, struct checkup, rest);
	struct buf *const owned[] = { &k->account, &k->station, &k->first_stream, &k->findings, &k->streams,
		&k->groups };
	for (size_t i = 0; i < COUNT_OF(owned); i++) buf_deinit(owned[i]);
	for (unsigned i = 0; i < k->lagging_count; i++) buf_deinit(&k->lagging[i].name);
	station_walk_deinit(&k->walk);
	mem_free(k);
}

static bool checkup_parse(struct checkup *k, const json_t *params, struct report *out)
{
	k->has_findings = true;
	k->lag_min = 1;
	buf_append_slice(&k->account, json_get_slice(params, "account"));
	buf_append_slice(&k->station, json_get_slice(params, "station"));
	return report_flag(params, "values", &k->has_values, out) &&
	       report_flag(params, "hide_peers", &k->hides_peers, out) &&
	       report_number(params, "stuck_after", &k->stuck_after_ns, out) &&
	       (!json_object_get(params, "findings") || report_flag(params, "findings", &k->has_findings, out)) &&
	       (!json_object_get(params, "lag_min") || report_number(params, "lag_min", &k->lag_min, out));
}

json_t *report_doctor(const struct monitor *m, const json_t *params, struct report *out)
{
	static const struct station_walk_ops ops = { .on_station = checkup_on_station, .on_group = checkup_on_group };
	struct checkup *k = NEW(struct checkup);
	k->rest = (struct report_rest) { .step = checkup_step, .free = checkup_free };
	if (!checkup_parse(k, params, out)) {
		checkup_free(&k->rest);
		return NULL;
	}
	buf_append_byte(&k->findings, '[');
	buf_append_byte(&k->streams, '[');
	buf_append_byte(&k->groups, '[');
	station_walk_init(&k->walk, m, &ops);
	out->rest = &k->rest;
	return NULL;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The report "inventory" (thebes/inventory.h): the metrics of this node, and of one bucket of an account's streams. It leaves
 * out the streams whose information the user may not request, and the groups that the user may not list. */
#include "thebes/stream/finished.h"
#include "thebes/inventory.h"

#include "report.h"
#include "station_walk.h"
#include "thebes/api_reports.h"
#include "thebes/auth_requests.h"
#include "thebes/group_state.h"
#include "thebes/log_space.h"
#include "thebes/station_index.h"
#include "thebes/station_requests.h"
#include "thebes/stored_user.h"

enum { GROUP_ROWS_MAX = 4000 }; /* the node that asks parses the report in one turn */

struct inventory_scan {
	struct report_rest rest;
	struct station_walk walk;
	struct auth_session viewer;
	uint64_t groups_wanted; /* enum inventory_groups */
	bool is_lister, has_replicas;
	struct buf stream;                    /* whose groups are being visited; empty: none */
	uint64_t metrics[METRIC_COUNT];       /* of that stream */
	struct buf streams, groups, replicas; /* the beginnings of two JSON arrays, and of an object */
	uint64_t group_count;
};

static void row_append(struct buf *b, struct slice stream, struct slice group, const uint64_t *metrics)
{
	size_t count = METRIC_COUNT;
	while (count > 0 && metrics[count - 1] == 0) count--;
	json_begin_array(b, NULL);
	json_put_text(b, NULL, stream);
	if (group.n) json_put_text(b, NULL, group);
	for (size_t i = 0; i < count; i++) json_put_u64(b, NULL, u64_min(metrics[i], INT64_MAX));
	json_end_array(b);
}

static void inventory_scan_end_stream(struct inventory_scan *t)
{
	if (t->stream.n) row_append(&t->streams, buf_slice(&t->stream), SLICE_NULL, t->metrics);
	buf_clear(&t->stream);
	memset(t->metrics, 0, sizeof t->metrics);
}

static void inventory_scan_add_replicas(struct inventory_scan *t, const struct station_status *s)
{
	json_begin_array(&t->replicas, s->config->name);
	for (const struct station_follower *f = s->followers; f < s->followers + s->follower_count; f++) {
		json_begin_object(&t->replicas, NULL);
		json_put_str(&t->replicas, "name", f->name);
		json_put_bool(&t->replicas, "online", f->is_up);
		json_put_u64(&t->replicas, "lag", f->lag);
		json_end_object(&t->replicas);
	}
	json_end_array(&t->replicas);
}

static bool inventory_scan_on_station(struct station_walk *w, const struct walk_item *item)
{
	struct inventory_scan *t = CONTAINER_OF(w, struct inventory_scan, walk);
	const struct station_status *s = item->stream;
	struct slice name = station_stream_name(item->station);
	uint64_t *metrics = t->metrics;
	inventory_scan_end_stream(t);
	if (!s->is_leader && !t->is_lister) return false;
	if (!inventory_shows_station(w->monitor->store.api, &t->viewer, item->station)) return false;
	buf_append_slice(&t->stream, name);
	metrics[METRIC_FLAGS] = (t->is_lister ? INVENTORY_LISTED : 0) | (s->doubt ? INVENTORY_DAMAGED : 0);
	if (!s->is_leader) return false;
	metrics[METRIC_FLAGS] |= INVENTORY_LEADS;
	for (unsigned i = 0; i < s->follower_count; i++)
		if (!s->followers[i].is_up) metrics[METRIC_FLAGS] |= INVENTORY_REPLICA_DOWN;
	metrics[METRIC_MESSAGES] = s->state.msgs;
	metrics[METRIC_BYTES] = s->state.bytes;
	const uint64_t unused =
		s->state.skipped_count + stream_finished_totals(station_stream(item->station)).taken_seqs;
	metrics[METRIC_STORED] = s->state.last_seq - u64_min(s->state.last_seq, unused);
	metrics[METRIC_LAST_MESSAGE_NS] = s->state.last_time_ns > 0 ? (uint64_t)s->state.last_time_ns : 0;
	metrics[METRIC_RATE] = station_sample_rate(item->station, metrics[METRIC_STORED]);
	metrics[METRIC_DEAD_LETTERS] = s->dead_letters->count;
	metrics[METRIC_DEAD_LETTERS_TOTAL] = s->dead_letters->last_id;
	metrics[METRIC_JOBS + (unsigned)JOB_DELAYED] = s->state.delayed_count;
	metrics[METRIC_JOBS + (unsigned)JOB_DEAD] = s->dead_letters->count;
	if (t->has_replicas) inventory_scan_add_replicas(t, s);
	const bool sees_groups = auth_may_list_groups(&t->viewer, name);
	const uint64_t schedule_count = s->state.scheduled_count - s->state.delayed_count;
	if (sees_groups || s->state.consumer_count == 0) /* unless it has a group */
		metrics[METRIC_JOBS + (unsigned)JOB_WAITING] = s->state.msgs - u64_min(s->state.msgs, schedule_count);
	return sees_groups;
}

static void inventory_scan_on_group(struct station_walk *w, const struct walk_item *item)
{
	struct inventory_scan *t = CONTAINER_OF(w, struct inventory_scan, walk);
	const struct consumer_status *g = item->group;
	struct slice name = consumer_name(item->consumer), suffix = SLICE(GUARD_SUFFIX);
	if (name.n > suffix.n && slice_eq(slice_from(name, name.n - suffix.n), suffix)) return;
	if (g->is_durable) {
		uint64_t *jobs = t->metrics + METRIC_JOBS;
		if (t->metrics[METRIC_GROUPS]++ == 0) jobs[JOB_WAITING] = 0;
		jobs[JOB_DEAD] -= u64_min(jobs[JOB_DEAD], g->dead_letters);
		for (enum job_state state = JOB_WAITING; state < JOB_GONE; state++) jobs[state] += g->jobs[state];
		t->metrics[METRIC_DELIVERED] += g->delivered_cseq;
		t->metrics[METRIC_UNACKNOWLEDGED] += g->unacknowledged;
		t->metrics[METRIC_LAG] = u64_max(t->metrics[METRIC_LAG], g->unread);
	}
	bool is_wanted = t->groups_wanted == INVENTORY_ALL_GROUPS ||
			 (t->groups_wanted == INVENTORY_LAGGING_GROUPS && g->is_durable && consumer_status_lag(g));
	if (!is_wanted || t->group_count++ >= GROUP_ROWS_MAX) return;
	uint64_t metrics[METRIC_COUNT] = {
		[METRIC_FLAGS] = (g->is_paused ? INVENTORY_PAUSED : 0) | (g->is_durable ? 0 : INVENTORY_TEMPORARY),
		[METRIC_DELIVERED] = g->delivered_cseq,
		[METRIC_LAG] = g->unread,
		[METRIC_UNACKNOWLEDGED] = g->unacknowledged,
		[METRIC_DEAD_LETTERS] = g->dead_letters,
		[METRIC_REDELIVERED] = g->redelivered,
		[METRIC_MEMBERS] = g->waiting ? g->waiting : g->has_receiver,
		[METRIC_STATE] = group_judge(w->monitor->store.api, item->station, item->consumer, g, 0).state,
	};
	memcpy(metrics + METRIC_JOBS, g->jobs, sizeof g->jobs);
	row_append(&t->groups, buf_slice(&t->stream), name, metrics);
}

/* The machine is shown to operators, and to the management users of a server whose clients have no accounts of their own. */
static void inventory_scan_put_node(struct buf *b, const struct inventory_scan *t, const struct monitor *m)
{
	const struct account *account = t->viewer.account;
	struct log_space space = m->store.log ? log_space(m->store.log) : (struct log_space) { 0 };
	bool is_management = auth_session_is_management(&t->viewer);
	json_begin_object(b, "node");
	json_put_bool(b, "disk_full",
		(m->store.log && log_is_stalled(m->store.log)) ||
			(space.total_bytes && space.usable_bytes < m->conf->max_payload_bytes));
	json_put_bool(b, "memory_full", m->memory_use->pressure != MEMORY_NORMAL);
	if (is_management)
		json_put_u64(b, "clients",
			account->is_system ? clients_connection_count(m->clients) : account->connection_count);
	if (auth_is_operator(m->auth, account) || (is_management && slice_eq(account->name, AUTH_ACCOUNT_GLOBAL))) {
		json_put_u64(b, "disk_total", space.total_bytes);
		json_put_u64(b, "disk_free", space.free_bytes);
		json_put_bool(b, "encrypted", m->store.log && m->conf->jetstream.key.text);
		json_put_u64(b, "memory_used", mem_quota_total_bytes(m->memory));
		json_put_u64(b, "memory_budget", m->memory->limit_bytes);
		json_put_u64(b, "memory_data", m->memory_use->data_bytes);
		json_put_u64(b, "memory_data_max", m->memory_use->full_bytes);
	}
	json_end_object(b);
}

static bool inventory_scan_step(struct report_rest *rest, const struct monitor *m, struct report *out)
{
	struct inventory_scan *t = CONTAINER_OF(rest, struct inventory_scan, rest);
	enum walk_progress progress = station_walk_step(&t->walk);
	struct buf *b = &out->body;
	rest->is_waiting = progress == WALK_WAITS;
	if (progress != WALK_DONE) return true;
	inventory_scan_end_stream(t);
	json_end_array(&t->streams);
	json_end_array(&t->groups);
	json_end_object(&t->replicas);
	json_begin(b);
	inventory_scan_put_node(b, t, m);
	json_put_bool(b, "groups_cut", t->group_count > GROUP_ROWS_MAX);
	json_put_raw(b, "streams", buf_slice(&t->streams));
	json_put_raw(b, "groups", buf_slice(&t->groups));
	json_put_raw(b, "replicas", buf_slice(&t->replicas));
	json_end_object(b);
	return false;
}

static void inventory_scan_free(struct report_rest *rest)
{
	struct inventory_scan *t = CONTAINER_OF(rest, struct inventory_scan, rest);
	struct buf *const owned[] = { &t->stream, &t->streams, &t->groups, &t->replicas };
	for (size_t i = 0; i < COUNT_OF(owned); i++) buf_deinit(owned[i]);
	station_walk_deinit(&t->walk);
	auth_session_release(&t->viewer);
	mem_free(t);
}

/* Returns the account's stations in the range of names that the question has; all if it has none. */
static struct sorted_array inventory_range(const struct monitor *m, const struct account *account, const json_t *params)
{
	if (!m->store.stations) return (struct sorted_array) { 0 };
	const struct sorted_array all = stations_named(m->store.stations, account->name, SLICE_NULL);
	const json_t *to = json_object_get(params, "to");
	const size_t first = stations_position(&all, json_get_slice(params, "from"));
	const size_t end = to ? stations_position(&all, json_slice(to)) : all.count;
	if (first >= end) return (struct sorted_array) { 0 };
	return (struct sorted_array) { .items = all.items + first, .count = end - first };
}

json_t *report_inventory(const struct monitor *m, const json_t *params, struct report *out)
{
	static const struct station_walk_ops ops = {
		.on_station = inventory_scan_on_station, .on_group = inventory_scan_on_group, .only_counts = true
	};
	struct inventory_scan options = { .rest = { .step = inventory_scan_step, .free = inventory_scan_free },
		.is_lister = slice_eq_str(json_get_slice(params, "lister"), m->server_name) };
	struct account *account = auth_account(m->auth, json_get_slice(params, "account"));
	if (!report_number(params, "groups", &options.groups_wanted, out) ||
		!report_flag(params, "replicas", &options.has_replicas, out))
		return NULL;
	struct inventory_scan *t = mem_dup(&options, sizeof options);
	if (!account || !report_question_session(&t->viewer, account, params)) {
		mem_free(t);
		(void)report_refuse(out, 503, "this node cannot check the permissions of the user");
		return NULL;
	}
	buf_append_byte(&t->streams, '[');
	buf_append_byte(&t->groups, '[');
	json_begin(&t->replicas);
	const struct sorted_array range = inventory_range(m, account, params);
	station_walk_init_among(&t->walk, m, &ops, &range);
	out->rest = &t->rest;
	return NULL;
}

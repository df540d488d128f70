/* SPDX-License-Identifier: Apache-2.0 */
/* The answers to THEBES.CLUSTER.INVENTORY: pages of stations, groups and streams, the overview, and the map. */
#include <stdlib.h>

#include "inventory_run.h"
#include "thebes/group_state.h"
#include "thebes/job_report.h"
#include "thebes/js_settings.h"
#include "thebes/json_writer.h"
#include "thebes/station_acks.h"

enum { OVERVIEW_ROWS = 5, MAP_STATIONS_MAX = 500, MAP_GROUPS_MAX = 2000, MAP_EDGES_MAX = 2000 };

static const char *const metric_keys[METRIC_COUNT] = { [METRIC_FLAGS] = "name",
	[METRIC_GROUPS] = "groups",
	[METRIC_MESSAGES] = "messages",
	[METRIC_BYTES] = "bytes",
	[METRIC_STORED] = "stored",
	[METRIC_LAST_MESSAGE_NS] = "last_message",
	[METRIC_DELIVERED] = "delivered",
	[METRIC_LAG] = "lag",
	[METRIC_UNACKNOWLEDGED] = "unacknowledged",
	[METRIC_RATE] = "rate",
	[METRIC_DEAD_LETTERS] = "dead_letters",
	[METRIC_DEAD_LETTERS_TOTAL] = "dead_letters_total",
	[METRIC_REDELIVERED] = "redelivered",
	[METRIC_MEMBERS] = "members",
	[METRIC_STATE] = "state" };

/* The metrics that a station and the totals have in common. */
static const enum inventory_metric station_metrics[] = { METRIC_MESSAGES, METRIC_BYTES, METRIC_GROUPS, METRIC_LAG,
	METRIC_UNACKNOWLEDGED, METRIC_DEAD_LETTERS, METRIC_STORED, METRIC_DELIVERED, METRIC_DEAD_LETTERS_TOTAL };

bool inventory_sort_parse(struct slice key, enum inventory_metric *sort)
{
	for (*sort = 0; *sort < METRIC_JOBS; (*sort)++)
		if (key.n == 0 || slice_eq_str(key, metric_keys[*sort])) return true;
	return false;
}

/* ---- order ---- */

struct row_order {
	enum inventory_metric by, then_by; /* METRIC_FLAGS: no metric. The name decides last */
	bool is_descending, lists_problems_first;
};

static bool row_lacks_leader(const struct inventory_row *row) { return row->led_count < row->listed_count; }

static bool row_has_problem(const struct inventory_row *row)
{
	return row_lacks_leader(row) || row->metrics[METRIC_FLAGS] & (INVENTORY_DAMAGED | INVENTORY_REPLICA_DOWN);
}

static int metric_compare(const struct inventory_row *a, const struct inventory_row *b, enum inventory_metric by)
{
	return by == METRIC_FLAGS ? 0 : (a->metrics[by] > b->metrics[by]) - (a->metrics[by] < b->metrics[by]);
}

static int row_compare(const void *left, const void *right, void *arg)
{
	const struct inventory_row *a = *(struct inventory_row *const *)left,
				   *b = *(struct inventory_row *const *)right;
	const struct row_order *order = arg;
	int sign = order->is_descending ? -1 : 1, result = 0;
	if (order->lists_problems_first) result = row_has_problem(b) - row_has_problem(a);
	if (!result) result = sign * metric_compare(a, b, order->by);
	if (!result) result = sign * metric_compare(a, b, order->then_by);
	if (result) return result;
	result = memcmp(a->key, b->key, size_min(a->key_bytes, b->key_bytes));
	if (!result) result = (a->key_bytes > b->key_bytes) - (a->key_bytes < b->key_bytes);
	return order->by == METRIC_FLAGS && order->is_descending ? (result < 0) - (result > 0) : result;
}

/* An internal stream is listed on request, with the replicas, and where its dead letters are looked for. */
static bool row_is_listed(const struct inventory *v, const struct inventory_row *row, struct row_order order)
{
	return !row->is_internal || v->kind.n || v->view->is_of_streams ||
	       (order.by == METRIC_DEAD_LETTERS && row->metrics[METRIC_DEAD_LETTERS]);
}

static void rows_keep_first(struct row_list *list, struct row_order *order, size_t count)
{
	qsort_r(list->at, list->count, sizeof(struct inventory_row *), row_compare, order);
	list->count = size_min(list->count, count);
}

/* Returns the first `wanted` rows in order, without those in which the metric `needed` is 0, unless that is
 * METRIC_FLAGS. Candidates are sorted only when there are twice as many, so most rows take one comparison. */
static struct row_list rows_first(const struct inventory *v, const struct map *rows, struct row_order order,
	enum inventory_metric needed, uint64_t wanted)
{
	const size_t kept = (size_t)u64_min(wanted, rows->count), candidates_max = 2 * kept + 1;
	struct row_list list = { .at = mem_alloc(candidates_max * sizeof(struct inventory_row *)) };
	struct inventory_row *row, *excluded = NULL; /* neither it nor a later row is among the first */
	for (size_t at = 0; (row = map_next(rows, &at)) != NULL;) {
		if ((needed != METRIC_FLAGS && !row->metrics[needed]) || !row_is_listed(v, row, order)) continue;
		list.total++;
		if (excluded && row_compare(&row, &excluded, &order) > 0) continue;
		list.at[list.count++] = row;
		if (list.count < candidates_max) continue;
		rows_keep_first(&list, &order, kept);
		excluded = list.at[kept];
	}
	rows_keep_first(&list, &order, kept);
	return list;
}

struct row_list inventory_page(const struct inventory *v, const struct map *rows)
{
	const struct row_order order = {
		.by = v->sort, .is_descending = v->is_descending, .lists_problems_first = v->view->is_of_streams
	};
	const size_t offset = v->is_page_chosen ? 0 : (size_t)u64_min(v->offset, rows->count);
	struct row_list list = rows_first(v, rows, order, METRIC_FLAGS, offset + v->limit);
	const size_t skipped = size_min(offset, list.count);

	list.count = 0;
	for (size_t i = skipped; i < size_min(list.total, offset + v->limit); i++) {
		/* A stream may have been deleted since its page was chosen. */
		const bool is_gone = v->is_page_chosen && !list.at[i]->listed_count && !list.at[i]->led_count;
		if (!is_gone) list.at[list.count++] = list.at[i];
	}
	if (v->is_page_chosen) list.total = v->total;
	return list;
}

/* ---- rows ---- */

typedef void row_print_fn(struct buf *b, const struct inventory *v, const struct inventory_row *row);

/* Returns NULL if this node does not know the stream. */
static const struct station *row_first_partition(const struct inventory *v, const struct inventory_row *row)
{
	struct buf stream = { 0 };
	if (row->first_partition)
		station_name_internal(&stream, row->name, row->first_partition);
	else
		buf_append_slice(&stream, row->name);
	const struct station *s =
		stations_find(v->request->api->stations, v->request->account->name, buf_slice(&stream));
	buf_deinit(&stream);
	return s;
}

/* Returns the configuration of the first partition, as stream_config_shown does; NULL if this node does not know it. */
static const struct stream_config *row_config(
	const struct inventory *v, const struct inventory_row *row, struct stream_config *thawed)
{
	const struct station *s = row_first_partition(v, row);
	return s ? stream_config_shown(station_listed_config(s), thawed) : NULL;
}

static void put_status(struct buf *b, const struct inventory_row *row)
{
	bool is_damaged = row->metrics[METRIC_FLAGS] & INVENTORY_DAMAGED;
	json_put_str(b, "status", is_damaged ? "damaged" : row_lacks_leader(row) ? "no_leader" : "ok");
}

static void put_settings(struct buf *b, const struct stream_config *c)
{
	const char *limit = c->stages.keys.is_on ? "key"
			    : c->max_age_ns > 0  ? "age"
			    : c->max_msgs > 0    ? "messages"
			    : c->max_bytes > 0   ? "bytes"
						 : "none";
	json_put_i64(b, "replicas", c->num_replicas);
	json_put_str(b, "storage", c->storage == STREAM_MEMORY ? "memory" : "file");
	json_put_str(b, "retention", c->retention == STREAM_LIMITS ? limit : "ack");
	if (c->max_age_ns > 0) json_put_i64(b, "max_age", c->max_age_ns);
	if (c->max_msgs > 0) json_put_i64(b, "max_msgs", c->max_msgs);
	if (c->max_bytes > 0) json_put_i64(b, "max_bytes", c->max_bytes);
	if (*c->stages.schema.name) json_put_str(b, "schema", c->stages.schema.name);
}

static void station_row_print(struct buf *b, const struct inventory *v, const struct inventory_row *row)
{
	struct stream_config thawed = { 0 };
	const struct stream_config *config = row_config(v, row, &thawed);
	json_put_text(b, "station", row->name);
	json_put_bool(b, "is_station", row->first_partition != 0);
	if (row->is_internal) json_put_bool(b, "is_internal", true);
	put_status(b, row);
	json_put_u64(b, "partitions", row->listed_count ? row->listed_count : row->led_count);
	for (size_t i = 0; i < COUNT_OF(station_metrics); i++)
		json_put_u64(b, metric_keys[station_metrics[i]], row->metrics[station_metrics[i]]);
	job_counts_put(b, "jobs", row->metrics + METRIC_JOBS);
	json_put_double(b, "rate", (double)row->metrics[METRIC_RATE] / 1000);
	if (row->metrics[METRIC_LAST_MESSAGE_NS])
		json_put_time(b, "last_message", (int64_t)row->metrics[METRIC_LAST_MESSAGE_NS]);
	if (config) put_settings(b, config);
	if (config) json_put_str(b, "acks", station_acks_early(row_first_partition(v, row)) ? "early" : "synced");
	stream_config_deinit(&thawed);
}

static enum group_health row_group_state(const struct inventory *v, const struct inventory_row *row)
{
	struct buf key = { 0 };
	buf_printf(&key, "%.*s %c", SLICE_FMT(row->name), row->key[row->key_bytes - 1]);
	const struct inventory_row *station = map_get(&v->stations, buf_slice(&key));
	buf_deinit(&key);
	return group_state_worse((enum group_health)row->metrics[METRIC_STATE],
		station && row_lacks_leader(station) ? GROUP_UNKNOWN : 0);
}

static void group_row_print(struct buf *b, const struct inventory *v, const struct inventory_row *row)
{
	static const enum inventory_metric metrics[] = { METRIC_LAG, METRIC_UNACKNOWLEDGED, METRIC_REDELIVERED,
		METRIC_DEAD_LETTERS, METRIC_MEMBERS };
	json_put_text(b, "station", row->name);
	json_put_text(b, "group", row->group);
	json_put_str(b, "state", group_state_name(row_group_state(v, row)));
	for (size_t i = 0; i < COUNT_OF(metrics); i++)
		json_put_u64(b, metric_keys[metrics[i]], row->metrics[metrics[i]]);
	json_put_u64(b, "backlog", row->metrics[METRIC_LAG] + row->metrics[METRIC_UNACKNOWLEDGED]);
	job_counts_put(b, "jobs", row->metrics + METRIC_JOBS);
	json_put_u64(b, "deliveries", row->metrics[METRIC_DELIVERED]);
	if (row->metrics[METRIC_FLAGS] & INVENTORY_PAUSED) json_put_bool(b, "paused", true);
	if (row->metrics[METRIC_FLAGS] & INVENTORY_TEMPORARY) json_put_bool(b, "temporary", true);
}

static void put_members(struct buf *b, const json_t *object)
{
	char *members = json_dumps(object, JSON_COMPACT | JSON_EMBED);
	if (members && *members) buf_printf(b, ",%s", members);
	free(members);
}

static void stream_row_print(struct buf *b, const struct inventory *v, const struct inventory_row *row)
{
	struct buf station = { 0 };
	unsigned partition;
	(void)v;
	station_name_external(&station, row->name, &partition);
	json_put_text(b, "stream", row->name);
	json_put_text(b, "station", partition ? buf_slice(&station) : row->name);
	json_put_u64(b, "partition", partition);
	if (row->is_internal) json_put_bool(b, "is_internal", true);
	put_status(b, row);
	if (row->placement)
		put_members(b, row->placement);
	else
		json_put_raw(b, "replicas", SLICE("[]"));
	buf_deinit(&station);
}

static void put_rows(
	struct buf *b, const struct inventory *v, const char *key, struct row_list list, row_print_fn *print)
{
	json_begin_array(b, key);
	for (size_t i = 0; i < list.count; i++) {
		json_begin_object(b, NULL);
		print(b, v, list.at[i]);
		json_end_object(b);
	}
	json_end_array(b);
}

/* While a leader changes, two nodes may both report a stream. */
static bool inventory_is_complete(const struct inventory *v)
{
	const struct inventory_row *row;
	for (size_t at = 0; (row = map_next(&v->stations, &at)) != NULL;)
		if (row->led_count != row->listed_count) return false;
	return !v->is_cut && json_is_object(json_object_get(v->nodes, v->request->api->server_name)) &&
	       !catalogue_doubt(v->request->api->catalogue);
}

/* ---- pages ---- */

static void put_page(struct buf *b, const struct inventory *v, const struct map *rows, row_print_fn *print)
{
	const struct row_list page = inventory_page(v, rows);
	json_put_u64(b, "total", page.total);
	json_put_u64(b, "offset", u64_min(v->offset, page.total));
	json_put_u64(b, "limit", v->limit);
	json_put_bool(b, "is_complete", inventory_is_complete(v));
	put_rows(b, v, v->view->name, page, print);
	mem_free(page.at);
}

static void stations_page_print(struct buf *b, struct inventory *v) { put_page(b, v, &v->stations, station_row_print); }
static void groups_page_print(struct buf *b, struct inventory *v) { put_page(b, v, &v->groups, group_row_print); }
static void streams_page_print(struct buf *b, struct inventory *v) { put_page(b, v, &v->stations, stream_row_print); }

/* ---- the overview ---- */

/* An internal stream counts only with its problems: dead letters, damage and a missing leader. */
static void put_totals(struct buf *b, const struct inventory *v, uint64_t *unavailable_count)
{
	uint64_t totals[METRIC_COUNT] = { 0 }, station_count = 0, damaged_count = 0, uncounted_count = 0;
	const struct inventory_row *row;
	for (size_t at = 0; (row = map_next(&v->stations, &at)) != NULL;) {
		for (size_t i = 0; i < METRIC_COUNT; i++)
			if (!row->is_internal || i == METRIC_DEAD_LETTERS || i == METRIC_DEAD_LETTERS_TOTAL)
				totals[i] += row->metrics[i];
		station_count += !row->is_internal;
		*unavailable_count += row_lacks_leader(row);
		if (row_lacks_leader(row)) uncounted_count += row->listed_count - row->led_count;
		damaged_count += (row->metrics[METRIC_FLAGS] & INVENTORY_DAMAGED) != 0;
	}
	json_begin_object(b, "totals");
	json_put_u64(b, "stations", station_count);
	for (size_t i = 0; i < COUNT_OF(station_metrics); i++)
		json_put_u64(b, metric_keys[station_metrics[i]], totals[station_metrics[i]]);
	json_put_u64(b, "unavailable", *unavailable_count);
	json_put_u64(b, "uncounted_partitions", uncounted_count);
	json_put_u64(b, "damaged", damaged_count);
	json_end_object(b);
}

/* Prints the first rows by `order`, of those in which its second metric is not 0. */
static void put_highest(
	struct buf *b, const struct inventory *v, const char *key, bool of_groups, struct row_order order)
{
	order.is_descending = true;
	struct row_list list =
		rows_first(v, of_groups ? &v->groups : &v->stations, order, order.then_by, OVERVIEW_ROWS);
	put_rows(b, v, key, list, of_groups ? group_row_print : station_row_print);
	mem_free(list.at);
}

static void put_inventory_nodes(struct buf *b, const struct inventory *v, bool is_degraded)
{
	bool is_disk_full = false;
	const char *name;
	json_t *metrics;
	json_begin_array(b, "nodes");
	json_object_foreach(v->nodes, name, metrics)
	{
		json_begin_object(b, NULL);
		json_put_str(b, "name", name);
		json_put_bool(b, "online", json_is_object(metrics));
		put_members(b, metrics);
		json_end_object(b);
		is_degraded |= !json_is_object(metrics);
		is_disk_full |= json_get_flag(metrics, "disk_full");
	}
	json_end_array(b);
	json_put_str(b, "node", v->request->api->server_name);
	json_put_bool(b, "is_cluster", v->request->api->membership != NULL);
	json_put_bool(b, "degraded", is_degraded);
	json_put_bool(b, "disk_full", is_disk_full);
}

static void overview_print(struct buf *b, struct inventory *v)
{
	uint64_t unavailable_count = 0;
	json_put_time(b, "now", io_wall_ns(v->request->api->io));
	json_put_bool(b, "is_complete", inventory_is_complete(v));
	put_totals(b, v, &unavailable_count);
	put_highest(
		b, v, "busiest", false, (struct row_order) { .by = METRIC_RATE, .then_by = METRIC_LAST_MESSAGE_NS });
	put_highest(b, v, "lagging", false, (struct row_order) { .by = METRIC_LAG, .then_by = METRIC_LAG });
	put_highest(b, v, "with_dead_letters", false,
		(struct row_order) { .by = METRIC_DEAD_LETTERS, .then_by = METRIC_DEAD_LETTERS });
	put_highest(b, v, "lagging_groups", true, (struct row_order) { .by = METRIC_LAG, .then_by = METRIC_LAG });
	put_inventory_nodes(b, v, unavailable_count > 0);
}

/* ---- the map ---- */

struct map_edges {
	struct buf *out;
	struct row_list stations;
	const struct stream_config **configs; /* owned: of each station, or NULL */
	size_t count;
};

/* The first partition has the additional subjects of a station. */
static void edges_add(struct map_edges *e, size_t from, struct slice pattern, const char *via)
{
	if (pattern.n == 0 || !subject_is_valid(pattern)) return;
	for (size_t to = 0; to < e->stations.count; to++) {
		if (to == from || !e->configs[to] || !stream_config_overlaps(e->configs[to], pattern)) continue;
		if (e->count++ >= MAP_EDGES_MAX) return;
		json_begin_object(e->out, NULL);
		json_put_text(e->out, "from", e->stations.at[from]->name);
		json_put_text(e->out, "to", e->stations.at[to]->name);
		json_put_str(e->out, "via", via);
		json_end_object(e->out);
	}
}

/* Returns false if edges are left out. */
static bool put_edges(struct buf *b, const struct inventory *v, struct row_list stations)
{
	struct map_edges e = { b, stations, mem_alloc((stations.count + 1) * sizeof(struct stream_config *)), 0 };
	struct stream_config *thawed = mem_zalloc((stations.count + 1) * sizeof *thawed);
	struct buf pattern = { 0 };
	for (size_t i = 0; i < stations.count; i++) e.configs[i] = row_config(v, stations.at[i], &thawed[i]);
	json_begin_array(b, "edges");
	for (size_t i = 0; i < stations.count; i++) {
		const struct stream_config *c = e.configs[i];
		if (!c) continue;
		buf_clear(&pattern);
		if (c->republish.compiled) subject_transform_pattern(c->republish.compiled, &pattern);
		edges_add(&e, i, buf_slice(&pattern), "republish");
		edges_add(&e, i, slice_of_str(c->stages.dead_letters.copy_to), "copy_to");
	}
	json_end_array(b);
	buf_deinit(&pattern);
	for (size_t i = 0; i < stations.count; i++) stream_config_deinit(&thawed[i]);
	mem_free(thawed);
	mem_free(e.configs);
	return e.count <= MAP_EDGES_MAX;
}

static struct slice row_name(const void *item) { return ((const struct inventory_row *)item)->name; }

/* Returns the first groups of the stations, by name. */
static struct row_list groups_of_stations(const struct inventory *v, struct row_list stations)
{
	struct map names, groups;
	struct inventory_row *row;
	map_init(&names, v->groups.seed, row_name);
	map_init(&groups, v->groups.seed, v->groups.key_of);
	for (size_t i = 0; i < stations.count; i++) (void)map_put(&names, stations.at[i]);
	for (size_t at = 0; (row = map_next(&v->groups, &at)) != NULL;)
		if (map_get(&names, row->name)) (void)map_put(&groups, row);

	const struct row_list first = rows_first(v, &groups, (struct row_order) { 0 }, METRIC_FLAGS, MAP_GROUPS_MAX);
	map_deinit(&names);
	map_deinit(&groups);
	return first;
}

static void map_print(struct buf *b, struct inventory *v)
{
	const struct row_order order = { .by = METRIC_RATE, .then_by = METRIC_LAST_MESSAGE_NS, .is_descending = true };
	struct row_list stations =
		rows_first(v, &v->stations, order, METRIC_FLAGS, u64_min(v->limit, MAP_STATIONS_MAX));
	struct row_list groups = groups_of_stations(v, stations);
	bool is_whole = stations.count == stations.total && groups.count == groups.total;
	json_put_u64(b, "total", stations.total);
	put_rows(b, v, "stations", stations, station_row_print);
	put_rows(b, v, "groups", groups, group_row_print);
	is_whole &= put_edges(b, v, stations);
	json_put_bool(b, "is_complete", is_whole && inventory_is_complete(v));
	json_put_bool(b, "has_all_figures", inventory_is_complete(v));
	mem_free(stations.at);
	mem_free(groups.at);
}

const struct inventory_view *inventory_view_find(struct slice name)
{
	static const struct inventory_view views[] = { { "stations", INVENTORY_NO_GROUPS, false, stations_page_print },
		{ "groups", INVENTORY_ALL_GROUPS, false, groups_page_print },
		{ "streams", INVENTORY_NO_GROUPS, true, streams_page_print },
		{ "overview", INVENTORY_LAGGING_GROUPS, false, overview_print },
		{ "map", INVENTORY_ALL_GROUPS, false, map_print } };
	for (size_t i = 0; i < COUNT_OF(views); i++)
		if (slice_eq_str(name, views[i].name)) return &views[i];
	return NULL;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Adds up the partitions of each station and group. The reports have about twenty numbers for each, so they are read
 * from a tape: a tree would allocate every number. */
#include "inventory_run.h"

#include "thebes/auth_requests.h"
#include "thebes/flow.h"
#include "thebes/group_state.h"
#include "thebes/internal_streams.h"
#include "thebes/relay.h"
#include "thebes/station_requests.h"

bool inventory_shows_station(const struct api *api, const struct auth_session *viewer, const struct station *s)
{
	return !station_is_restoring(s) && auth_may_see_stream(viewer, station_stream_name(s)) &&
	       !flow_inbox_is_hidden(flows_of_api(api), viewer, s);
}

static struct slice row_key(const void *item)
{
	const struct inventory_row *row = item;
	return slice_of(row->key, row->key_bytes);
}

void inventory_init(struct inventory *v, struct api_request *r)
{
	*v = (struct inventory) { .request = r, .nodes = json_object(), .placements = json_array() };
	arena_init(&v->rows, 0);
	map_init(&v->stations, r->api->stations->by_name.seed, row_key);
	map_init(&v->groups, r->api->stations->by_name.seed, row_key);
}

void inventory_deinit(struct inventory *v)
{
	map_deinit(&v->stations);
	map_deinit(&v->groups);
	arena_deinit(&v->rows);
	json_decref(v->placements);
	json_decref(v->nodes);
	buf_deinit(&v->key);
	json_tape_deinit(&v->tape);
}

/* ---- the row of a stream ---- */

/* Appends the name that users see. Returns the partition, or 0 for a stream that no name of a station finds. */
static unsigned stream_print_name(struct buf *to, struct slice stream)
{
	size_t before = to->n;
	unsigned partition;
	station_name_external(to, stream, &partition);
	struct slice name = slice_from(buf_slice(to), before);
	bool is_station = partition && !station_name_problem(name) && stream.p[name.n + 1] != '0';
	for (size_t i = 0; is_station && i < name.n; i++) is_station = name.p[i] < 'A' || name.p[i] > 'Z';
	if (is_station) return partition;
	to->n = before;
	buf_append_slice(to, stream);
	return 0;
}

static bool text_contains_nocase(struct slice text, struct slice part)
{
	for (size_t at = 0; at + part.n <= text.n; at++)
		if (slice_eq_nocase(slice_first(slice_from(text, at), part.n), part)) return true;
	return false;
}

/* The streams of key-value buckets and object stores are listed only on request. */
static bool inventory_takes_kind(const struct inventory *v, struct slice name, unsigned partition, bool is_internal)
{
	bool is_bucket = !partition && (slice_has_prefix(name, SLICE("KV_")) || slice_has_prefix(name, SLICE("OBJ_")));
	if (v->kind.n == 0) return !is_bucket || v->view->is_of_streams;
	return slice_eq_str(v->kind, is_internal ? "internal"
				     : is_bucket ? "bucket"
				     : partition ? "station"
						 : "stream");
}

static bool inventory_stream_is_internal(const struct inventory *v, struct slice stream)
{
	if (!stream_name_is_reserved(stream)) return false;
	const struct station *s = stations_find(v->request->api->stations, v->request->account->name, stream);
	return s && station_is_internal(s);
}

/* Returns the row to which a stream or its consumer counts; NULL if the request leaves it out. The key is the name, a
 * blank, the name of the group, and a letter that tells a station from a plain stream. */
static struct inventory_row *inventory_row_of(struct inventory *v, struct slice stream, struct slice consumer)
{
	struct map *rows = consumer.n ? &v->groups : &v->stations;
	struct buf *key = &v->key;
	const bool is_internal = inventory_stream_is_internal(v, stream);
	unsigned partition = 0;
	buf_clear(key);
	if (v->view->is_of_streams)
		buf_append_slice(key, stream);
	else
		partition = stream_print_name(key, stream);
	size_t name_bytes = key->n;
	buf_append_byte(key, ' ');
	if (consumer.n) consumer_group_print_name(key, consumer);
	/* The state of a group needs the row of its station, whatever the search is. */
	const bool is_searched = consumer.n || strcmp(v->view->name, "groups") != 0;
	if (!inventory_takes_kind(v, slice_first(buf_slice(key), name_bytes), partition, is_internal) ||
		(is_searched && !text_contains_nocase(buf_slice(key), v->search)))
		return NULL;
	buf_append_byte(key, partition ? 'S' : 's');
	struct inventory_row *row = map_get(rows, buf_slice(key));
	if (!row && v->is_page_chosen) return NULL;
	if (!row) {
		row = arena_alloc(&v->rows, sizeof *row + key->n);
		*row = (struct inventory_row) { .first_partition = partition,
			.is_internal = is_internal,
			.name = slice_of(row->key, name_bytes),
			.group = slice_of(row->key + name_bytes + 1, key->n - name_bytes - 2),
			.key_bytes = key->n };
		memcpy(row->key, key->p, key->n);
		(void)map_put(rows, row);
	}
	if (partition < row->first_partition) row->first_partition = partition;
	return row;
}

/* Every partition has the same groups, and a member waits on each. */
static void row_add(struct inventory_row *row, const uint64_t metrics[static METRIC_COUNT])
{
	for (enum inventory_metric i = 0; i < METRIC_COUNT; i++) {
		uint64_t value = metrics[i], *sum = &row->metrics[i];
		if (i == METRIC_STATE && (value == 0 || value >= GROUP_STATE_END)) value = GROUP_UNKNOWN;
		if (i == METRIC_STATE) {
			*sum = group_state_worse((enum group_health)(*sum), (enum group_health)value);
			continue;
		}
		bool is_maximum = i == METRIC_GROUPS || i == METRIC_MEMBERS || i == METRIC_LAST_MESSAGE_NS;
		*sum = i == METRIC_FLAGS ? *sum | value : is_maximum ? u64_max(*sum, value) : *sum + value;
		if (i != METRIC_FLAGS) continue;
		row->listed_count += (value & INVENTORY_LISTED) != 0;
		row->led_count += (value & INVENTORY_LEADS) != 0;
	}
}

/* ---- the answers of the nodes ---- */

/* Returns NULL unless `object` is one, and has such a member of one of the kinds. */
static const struct json_value *tape_member(const struct json_value *object, struct slice key, unsigned kinds)
{
	if (!json_value_is(object, KINDS_OBJECT)) return NULL;
	const struct json_value *member = json_value_member(object, key, &(struct schema_budget) { INT64_MAX });
	return json_value_is(member, kinds) ? member : NULL;
}

/* Returns 0 unless the value is a number of digits only. */
static uint64_t tape_count(const struct json_value *value)
{
	uint64_t count;
	return value->kind == KIND_INTEGER && slice_to_u64(json_value_text(value), &count) == OK ? count : 0;
}

/* Returns a small part of a report as a tree. */
static json_t *tape_to_tree(const struct json_value *value)
{
	if (value->kind == KIND_BOOLEAN) return json_boolean(value->size);
	if (value->kind == KIND_STRING) return json_text_new(json_value_text(value));
	if (value->kind == KIND_ARRAY) {
		json_t *array = json_array();
		JSON_EACH_ITEM (item, value) (void)json_array_append_new(array, tape_to_tree(item));
		return array;
	}
	if (value->kind == KIND_OBJECT) {
		json_t *object = json_object();
		JSON_EACH_KEY (key, value)
			(void)json_object_setn_new(object, (const char *)key->text, key->size, tape_to_tree(key + 1));
		return object;
	}
	return json_integer((json_int_t)u64_min(tape_count(value), INT64_MAX));
}

/* A row begins with `name_count` names: of the stream, and of the consumer. */
static void inventory_add_columns(struct inventory *v, const struct json_value *columns, size_t name_count)
{
	struct slice names[2] = { 0 };
	uint64_t metrics[METRIC_COUNT] = { 0 };
	size_t at = 0;
	if (columns->kind != KIND_ARRAY) return;
	JSON_EACH_ITEM (column, columns) {
		if (at < name_count && column->kind == KIND_STRING) names[at] = json_value_text(column);
		if (at >= name_count && at - name_count < METRIC_COUNT) metrics[at - name_count] = tape_count(column);
		at++;
	}

	const bool has_names = names[0].n && names[name_count - 1].n;
	struct inventory_row *row = has_names ? inventory_row_of(v, names[0], names[1]) : NULL;
	if (row) row_add(row, metrics);
}

static void inventory_add_replicas(
	struct inventory *v, const struct json_value *node, const struct json_value *replicas)
{
	JSON_EACH_KEY (stream, replicas) {
		struct inventory_row *row =
			stream->size ? inventory_row_of(v, json_value_text(stream), SLICE_NULL) : NULL;
		if (!row || row->placement) continue;
		row->placement =
			json_pack("{s:o,s:o}", "leader", tape_to_tree(node), "replicas", tape_to_tree(stream + 1));
		(void)json_array_append_new(v->placements, row->placement);
	}
}

static void inventory_add_report(struct inventory *v, const struct json_value *node, const struct json_value *report)
{
	const struct json_value *streams = tape_member(report, SLICE("streams"), KINDS_ARRAY);
	const struct json_value *groups = tape_member(report, SLICE("groups"), KINDS_ARRAY);
	const struct json_value *replicas = tape_member(report, SLICE("replicas"), KINDS_OBJECT);
	const struct json_value *is_cut = tape_member(report, SLICE("groups_cut"), 1 << KIND_BOOLEAN);
	if (!streams || !groups || !replicas || !is_cut) return;

	v->is_cut |= is_cut->size != 0;
	JSON_EACH_ITEM (columns, streams) inventory_add_columns(v, columns, 1);
	JSON_EACH_ITEM (columns, groups) inventory_add_columns(v, columns, 2);
	inventory_add_replicas(v, node, replicas);
}

json_t *inventory_add_answer(struct inventory *v, struct slice answer)
{
	struct schema_error ignored;
	if (!json_tape_parse(&v->tape, answer, &(struct schema_budget) { INT64_MAX }, &ignored)) return NULL;
	const struct json_value *node = tape_member(v->tape.values, SLICE("node"), KINDS_STRING);
	const struct json_value *report = tape_member(v->tape.values, SLICE("data"), KINDS_OBJECT);
	const struct json_value *metrics = tape_member(report, SLICE("node"), KINDS_OBJECT);
	if (!node) return NULL;

	inventory_add_report(v, node, report);
	return json_pack("{s:o,s:o*}", "node", tape_to_tree(node), "metrics", metrics ? tape_to_tree(metrics) : NULL);
}

/* ---- a page by name ---- */

/* Makes the rows, without figures. */
static void inventory_add_names(
	struct inventory *v, const struct auth_session *viewer, const struct sorted_array *streams)
{
	const struct api *api = v->request->api;
	const struct relay *relay = api->stations->relay;
	for (size_t i = 0; i < streams->count; i++) {
		const struct station *s = streams->items[i];
		if (!inventory_shows_station(api, viewer, s)) continue;
		struct inventory_row *row = inventory_row_of(v, station_stream_name(s), SLICE_NULL);
		if (!row) continue;
		row->span = (struct stream_span) { row->span.end ? row->span.first : i, i + 1 };
		v->is_cut |= relay && !relay_leader(relay, station_group(s));
	}
}

struct stream_span inventory_choose_page(
	struct inventory *v, const struct auth_session *viewer, const struct sorted_array *streams)
{
	inventory_add_names(v, viewer, streams);
	const struct row_list page = inventory_page(v, &v->stations);
	struct stream_span span = page.count ? page.at[0]->span : (struct stream_span) { 0 };
	const uint64_t seed = v->stations.seed;

	map_deinit(&v->stations);
	map_init(&v->stations, seed, row_key);
	for (size_t i = 0; i < page.count; i++) {
		struct inventory_row *row = page.at[i];
		span = (struct stream_span) { size_min(span.first, row->span.first),
			size_max(span.end, row->span.end) };
		(void)map_put(&v->stations, row);
	}
	v->is_page_chosen = true;
	v->total = page.total;
	mem_free(page.at);
	return span;
}

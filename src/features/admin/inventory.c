/* SPDX-License-Identifier: Apache-2.0 */
/* THEBES.CLUSTER.INVENTORY: gathers the report "inventory" for each bucket, and adds up its rows as they arrive. */
#include "inventory_run.h"

#include "thebes/api_reports.h"
#include "thebes/auth_principal.h"
#include "thebes/internal_streams.h"
#include "thebes/report_gather.h"
#include "thebes/api_handlers.h"
#include "thebes/group_state.h"
#include "thebes/station_requests.h"

#define BUCKET_TIMEOUT_NS SECONDS(3)
#define PERMIT_PATIENCE_NS SECONDS(10) /* the timeout of REST: nobody would read a later answer */
enum { RUNS_MAX = 32 };                /* of one account on one node */
enum { BUCKET_STREAMS = 1000, BUCKET_STREAMS_WITH_DETAILS = 400, GATHERER_COUNT = 16 };
enum { BODY_BYTES_MAX = 8 * 1024, LIMIT_DEFAULT = 100, LIMIT_MAX = 1000 };

struct inventory_run {
	struct api_extension extension;
	struct inventory inventory;
	json_t *body, *question; /* owned; `question` has the parameters that all buckets share */
	uint64_t next_bucket, bucket_count, done_count;
	struct permit permit;
	uint64_t asked_ns;
	struct buf key;   /* scratch */
	struct gatherer { /* gathers one bucket after the other */
		struct report_gathering gathering;
		struct inventory_run *run;
	} gatherers[GATHERER_COUNT];
};

/* ---- rows ---- */

static struct slice row_key(const void *item)
{
	const struct inventory_row *row = item;
	return slice_of(row->key, row->key_bytes);
}

static void rows_free(struct map *rows)
{
	struct inventory_row *row;
	for (size_t at = 0; (row = map_next(rows, &at)) != NULL;) {
		json_decref(row->placement);
		mem_free(row);
	}
	map_deinit(rows);
}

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

/* Returns the row to which a stream or its consumer counts; NULL if the request leaves it out. The key is the name, a
 * blank, the name of the group, and a letter that tells a station from a plain stream. */
static struct inventory_row *run_row(struct inventory_run *run, struct slice stream, struct slice consumer)
{
	struct inventory *v = &run->inventory;
	struct map *rows = consumer.n ? &v->groups : &v->stations;
	struct buf *key = &run->key;
	const struct station *s = stations_find(v->request->api->stations, v->request->account->name, stream);
	const bool is_internal = s && station_is_internal(s);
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
	if (!row) {
		row = mem_zalloc(sizeof *row + key->n);
		memcpy(row->key, key->p, key->n);
		row->key_bytes = key->n;
		row->name = slice_of(row->key, name_bytes);
		row->group = slice_of(row->key + name_bytes + 1, key->n - name_bytes - 2);
		row->first_partition = partition;
		row->is_internal = is_internal;
		(void)map_put(rows, row);
	}
	if (partition < row->first_partition) row->first_partition = partition;
	return row;
}

/* Every partition has the same groups, and a member waits on each. */
static void row_add(struct inventory_row *row, json_t *columns, size_t first)
{
	for (enum inventory_metric i = 0; i < METRIC_COUNT; i++) {
		uint64_t value = (uint64_t)json_integer_value(json_array_get(columns, first + i)),
			 *sum = &row->metrics[i];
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

static struct slice column_text(json_t *columns, size_t at)
{
	return slice_of_str(json_string_value(json_array_get(columns, at)));
}

static void run_add_report(struct inventory_run *run, const char *node, json_t *report)
{
	json_t *streams = json_object_get(report, "streams"), *groups = json_object_get(report, "groups");
	json_t *replicas = json_object_get(report, "replicas");
	run->inventory.is_cut |= json_get_flag(report, "groups_cut");
	for (size_t i = 0; i < json_array_size(streams); i++) {
		json_t *columns = json_array_get(streams, i);
		struct slice stream = column_text(columns, 0);
		struct inventory_row *row = stream.n ? run_row(run, stream, SLICE_NULL) : NULL;
		if (!row) continue;
		row_add(row, columns, 1);
		json_t *others = json_object_getn(replicas, (const char *)stream.p, stream.n);
		if (others && !row->placement)
			row->placement = json_pack("{s:s,s:O}", "leader", node, "replicas", others);
	}
	for (size_t i = 0; i < json_array_size(groups); i++) {
		json_t *columns = json_array_get(groups, i);
		struct slice stream = column_text(columns, 0), consumer = column_text(columns, 1);
		struct inventory_row *row = stream.n && consumer.n ? run_row(run, stream, consumer) : NULL;
		if (row) row_add(row, columns, 2);
	}
}

/* ---- buckets ---- */

static void gatherer_continue(struct gatherer *gatherer)
{
	struct inventory_run *run = gatherer->run;
	if (run->next_bucket == run->bucket_count) return;
	json_t *params = json_copy(run->question);
	json_field_set(params, "bucket", json_integer((json_int_t)run->next_bucket++));
	report_gather(run->inventory.request->api, &gatherer->gathering, "inventory", params);
}

/* A reload or the shutdown may have closed the account during a wait. */
static bool inventory_drop_if_closed(struct api_request *r)
{
	const bool is_closed = map_get(&r->api->by_account, r->account->name) != r->home;
	if (is_closed) api_drop(r);
	return is_closed;
}

static void gatherer_gathered(struct report_gathering *g, json_t *nodes, json_t *missing)
{
	struct gatherer *gatherer = CONTAINER_OF(g, struct gatherer, gathering);
	struct inventory_run *run = gatherer->run;
	struct inventory *v = &run->inventory;
	struct api_request *r = v->request;
	struct buf fields = { 0 };
	if (inventory_drop_if_closed(r)) return;
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		json_t *node = json_array_get(nodes, i), *metrics = json_get_field(node, "data.node");
		const char *name = json_get_text(node, "node");
		if (!metrics || !json_object_get(v->nodes, name))
			json_field_set(v->nodes, name, metrics ? json_incref(metrics) : json_null());
		run_add_report(run, name, json_object_get(node, "data"));
	}
	for (size_t i = 0; i < json_array_size(missing); i++)
		json_field_set(v->nodes, json_string_value(json_array_get(missing, i)), json_null());
	if (++run->done_count < run->bucket_count) {
		gatherer_continue(gatherer);
		return;
	}
	v->view->print(&fields, v);
	api_answer_message(r, &fields); /* an audit advisory would show it to other users */
}

/* ---- the request ---- */

static void inventory_run_free(struct api_extension *x)
{
	struct inventory_run *run = CONTAINER_OF(x, struct inventory_run, extension);
	for (size_t i = 0; i < GATHERER_COUNT; i++) report_gather_cancel(&run->gatherers[i].gathering);
	permit_release(&run->permit);
	rows_free(&run->inventory.stations);
	rows_free(&run->inventory.groups);
	json_decref(run->inventory.nodes);
	json_decref(run->body);
	json_decref(run->question);
	buf_deinit(&run->key);
	mem_free(run);
}

static bool account_has_room_for_inventory(const struct api_request *r)
{
	unsigned count = 0;
	LIST_EACH (at, &r->api->requests) {
		const struct api_request *other = CONTAINER_OF(at, struct api_request, link);
		count += other->account == r->account && other->extension &&
			 other->extension->free == inventory_run_free;
	}
	return count < RUNS_MAX;
}

/* Returns false if the request is answered. */
static bool run_parse(struct inventory_run *run, struct api_request *r)
{
	struct inventory *v = &run->inventory;
	struct slice view = SLICE("stations"), sort = SLICE_NULL, order = SLICE_NULL;
	const struct js_param params[] = { { "view", JS_TEXT, &view }, { "search", JS_TEXT, &v->search },
		{ "kind", JS_TEXT, &v->kind }, { "sort", JS_TEXT, &sort }, { "order", JS_TEXT, &order },
		{ "offset", JS_U64, &v->offset }, { "limit", JS_U64, &v->limit } };
	if (!api_body(r, params, COUNT_OF(params), &run->body)) return false;
	v->view = inventory_view_find(view);
	v->is_descending = slice_eq(order, SLICE("desc"));
	v->limit = u64_min(v->limit, LIMIT_MAX);
	if (v->view && inventory_sort_parse(sort, &v->sort)) return true;
	api_refuse(r, JS_BAD_REQUEST, v->view ? "sort is not the name of a figure" : "there is no such view");
	return false;
}

static void run_gather(struct permit *permit)
{
	struct inventory_run *run = CONTAINER_OF(permit, struct inventory_run, permit);
	struct api_request *r = run->inventory.request;
	if (inventory_drop_if_closed(r)) return;
	if (io_now_ns(r->api->io) - run->asked_ns > PERMIT_PATIENCE_NS) {
		api_refuse(r, JS_UNAVAILABLE, "too many lists are being made");
		return;
	}

	for (struct gatherer *gatherer = run->gatherers; gatherer < run->gatherers + GATHERER_COUNT; gatherer++) {
		*gatherer = (struct gatherer) { { .done = gatherer_gathered, .timeout_ns = BUCKET_TIMEOUT_NS }, run };
		gatherer_continue(gatherer);
	}
}

static void run_start(struct inventory_run *run, struct api_request *r)
{
	const struct inventory_view *view = run->inventory.view;
	bool has_details = view->is_of_streams || view->groups == INVENTORY_ALL_GROUPS;
	struct slice user = auth_session_principal(r->session);
	run->bucket_count =
		1 + r->api->stations->by_name.count / (has_details ? BUCKET_STREAMS_WITH_DETAILS : BUCKET_STREAMS);
	run->question = json_pack("{s:s%,s:s%,s:s,s:I,s:i,s:b}", "account", (const char *)r->account->name.p,
		r->account->name.n, "user", user.n ? (const char *)user.p : "", user.n, "lister", r->api->server_name,
		"buckets", (json_int_t)run->bucket_count, "groups", (int)view->groups, "replicas", view->is_of_streams);
	report_question_set_remote(run->question, r->session);

	run->permit.granted = run_gather;
	run->asked_ns = io_now_ns(r->api->io);
	const bool is_large = run->bucket_count > 1 || view->groups == INVENTORY_ALL_GROUPS;
	if (!is_large || permit_take(&run->permit, &r->api->report_permits, r->api->io, (uintptr_t)r->account))
		run_gather(&run->permit);
}

void api_inventory(struct api_request *r)
{
	if (!r->session) {
		api_refuse(r, JS_STATION_DENIED, "this request needs the session of a user");
	} else if (r->body.n > BODY_BYTES_MAX) {
		api_refuse(r, JS_BAD_REQUEST, "the request is larger than 8 KiB");
	} else if (!account_has_room_for_inventory(r)) {
		api_refuse(r, JS_UNAVAILABLE, "too many lists of this account are being made");
	} else {
		struct inventory_run *run = NEW(struct inventory_run);
		run->extension.free = inventory_run_free;
		run->inventory = (struct inventory) { .request = r, .limit = LIMIT_DEFAULT, .nodes = json_object() };
		map_init(&run->inventory.stations, r->api->stations->by_name.seed, row_key);
		map_init(&run->inventory.groups, r->api->stations->by_name.seed, row_key);
		r->extension = &run->extension;
		if (run_parse(run, r)) run_start(run, r);
	}
}

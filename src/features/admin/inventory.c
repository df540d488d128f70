/* SPDX-License-Identifier: Apache-2.0 */
/* THEBES.CLUSTER.INVENTORY: gathers the report "inventory" for each bucket. */
#include "inventory_run.h"

#include "thebes/api_reports.h"
#include "thebes/auth_principal.h"
#include "thebes/report_gather.h"
#include "thebes/api_handlers.h"
#include "thebes/station_index.h"

#define BUCKET_TIMEOUT_NS SECONDS(3)
#define PERMIT_PATIENCE_NS SECONDS(10) /* the timeout of REST: nobody would read a later answer */
enum { RUNS_MAX = 32 };                /* of one account on one node */
enum { BUCKET_STREAMS = 1000, BUCKET_STREAMS_WITH_DETAILS = 200, GATHERER_COUNT = 16 };
enum { BODY_BYTES_MAX = 8 * 1024, LIMIT_DEFAULT = 100, LIMIT_MAX = 1000 };

struct inventory_run {
	struct api_extension extension;
	struct inventory inventory;
	json_t *body, *question; /* owned; `question` has the parameters that all buckets share */
	json_t *bounds;          /* owned: the name with which each bucket begins, then any that follows the last */
	uint64_t next_bucket, bucket_count, done_count;
	struct permit permit;
	uint64_t asked_ns;
	struct gatherer { /* gathers one bucket after the other */
		struct report_gathering gathering;
		struct inventory_run *run;
	} gatherers[GATHERER_COUNT];
};

/* ---- buckets ---- */

static void gatherer_continue(struct gatherer *gatherer)
{
	struct inventory_run *run = gatherer->run;
	if (run->next_bucket == run->bucket_count) return;
	json_t *params = json_copy(run->question);
	(void)json_object_set(params, "from", json_array_get(run->bounds, run->next_bucket));
	json_t *to = json_array_get(run->bounds, run->next_bucket + 1);
	if (to) (void)json_object_set(params, "to", to);
	run->next_bucket++;
	report_gather(run->inventory.request->api, &gatherer->gathering, "inventory", params);
}

/* A reload or the shutdown may have closed the account during a wait. */
static bool inventory_account_is_closed(const struct api_request *r)
{
	return map_get(&r->api->by_account, r->account->name) != r->home;
}

static bool inventory_drop_if_closed(struct api_request *r)
{
	const bool is_closed = inventory_account_is_closed(r);
	if (is_closed) api_drop(r);
	return is_closed;
}

static json_t *gatherer_read(struct report_gathering *g, struct slice answer)
{
	struct inventory *v = &CONTAINER_OF(g, struct gatherer, gathering)->run->inventory;
	return inventory_account_is_closed(v->request) ? NULL : inventory_add_answer(v, answer);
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
		json_t *node = json_array_get(nodes, i), *metrics = json_object_get(node, "metrics");
		const char *name = json_get_text(node, "node");
		if (!metrics || !json_object_get(v->nodes, name))
			json_field_set(v->nodes, name, metrics ? json_incref(metrics) : json_null());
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
	inventory_deinit(&run->inventory);
	json_decref(run->body);
	json_decref(run->question);
	json_decref(run->bounds);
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
	v->limit = LIMIT_DEFAULT;
	if (!api_body(r, params, COUNT_OF(params), &run->body)) return false;
	v->view = inventory_view_find(view);
	v->is_descending = slice_eq(order, SLICE("desc"));
	v->limit = u64_min(v->limit, LIMIT_MAX);
	if (v->view && inventory_sort_parse(sort, &v->sort)) return true;
	api_refuse(r, JS_BAD_REQUEST, v->view ? "sort is not the name of a figure" : "there is no such view");
	return false;
}

static size_t view_bucket_streams(const struct inventory_view *view)
{
	return view->is_of_streams || view->groups != INVENTORY_NO_GROUPS ? BUCKET_STREAMS_WITH_DETAILS
									  : BUCKET_STREAMS;
}

/* Returns the span of the streams whose figures the answer needs. */
static struct stream_span run_choose_streams(struct inventory_run *run, const struct sorted_array *streams)
{
	struct inventory *v = &run->inventory;
	struct stream_span span = { 0, streams->count };
	struct auth_session viewer = { 0 };
	const bool is_page_by_name = strcmp(v->view->name, "stations") == 0 && v->sort == METRIC_FLAGS;
	if (is_page_by_name && report_question_session(&viewer, v->request->account, run->question)) {
		span = inventory_choose_page(v, &viewer, streams);
		auth_session_release(&viewer);
	}
	return span;
}

/* The first and the last bucket of all are open, since other nodes may have streams that this one lacks so far. */
static void run_divide_streams(struct inventory_run *run)
{
	const struct api_request *r = run->inventory.request;
	const struct sorted_array streams = stations_named(r->api->stations, r->account->name, SLICE_NULL);
	const struct stream_span span = run_choose_streams(run, &streams);
	const size_t count = span.end - span.first;

	run->bucket_count = 1 + count / view_bucket_streams(run->inventory.view);
	run->bounds = json_array();
	for (size_t i = 0; i <= run->bucket_count; i++) {
		const size_t at = span.first + count * i / run->bucket_count;
		if (i > 0 && at == streams.count) break;
		const struct slice name = at ? station_stream_name(streams.items[at]) : SLICE("");
		(void)json_array_append_new(run->bounds, json_stringn_nocheck((const char *)name.p, name.n));
	}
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

	run_divide_streams(run);
	for (struct gatherer *gatherer = run->gatherers; gatherer < run->gatherers + GATHERER_COUNT; gatherer++) {
		gatherer->run = run;
		gatherer->gathering = (struct report_gathering) {
			.done = gatherer_gathered, .read = gatherer_read, .timeout_ns = BUCKET_TIMEOUT_NS
		};
		gatherer_continue(gatherer);
	}
}

static void run_start(struct inventory_run *run, struct api_request *r)
{
	const struct inventory_view *view = run->inventory.view;
	struct slice user = auth_session_principal(r->session);
	run->question = json_pack("{s:s%,s:s%,s:s,s:i,s:b}", "account", (const char *)r->account->name.p,
		r->account->name.n, "user", user.n ? (const char *)user.p : "", user.n, "lister", r->api->server_name,
		"groups", (int)view->groups, "replicas", view->is_of_streams);
	report_question_set_remote(run->question, r->session);

	run->permit.granted = run_gather;
	run->asked_ns = io_now_ns(r->api->io);
	const size_t stream_count = stations_named(r->api->stations, r->account->name, SLICE_NULL).count;
	const bool is_large = stream_count >= view_bucket_streams(view) || view->groups == INVENTORY_ALL_GROUPS;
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
		inventory_init(&run->inventory, r);
		r->extension = &run->extension;
		if (run_parse(run, r)) run_start(run, r);
	}
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The flows of a node: their kind of task, and the beginning and end of queries. */
#include "flow_internal.h"
#include "window/window.h"

#include "thebes/api.h"

static void flow_streams(const struct stations *stations, const struct object *o, struct buf *names)
{
	json_t *fields = flow_object_fields(o);
	flow_sources_print(names, stations, o->account, fields, o);
	json_decref(fields);
}

/* flow_streams misses a partition if many before it are absent. */
bool flow_names_partition(const struct object *o, struct slice stream)
{
	json_t *fields = flow_object_fields(o);
	const json_t *from = json_object_get(fields, "from");
	struct buf name = { 0 };
	unsigned number;
	bool is_named = false;
	station_name_external(&name, stream, &number);
	for (size_t i = 0; number && !is_named && i < json_array_size(from); i++) {
		buf_clear(&name);
		station_name_internal(&name, json_slice(json_array_get(from, i)), number);
		is_named = slice_eq(buf_slice(&name), stream);
	}
	buf_deinit(&name);
	json_decref(fields);
	return is_named;
}

struct flows *flows_new(
	struct stations *stations, struct catalogue *catalogue, struct membership *membership, struct tasks *tasks)
{
	struct flows *flows = NEW(struct flows);
	*flows = (struct flows) { .kind = { .object_kind = FLOW_KIND,
					  .streams = flow_streams,
					  .names_stream = flow_names_partition,
					  .state_bytes = sizeof(struct flow_run),
					  .start = run_start,
					  .stop = run_stop,
					  .needs_writable = true },
		.stations = stations,
		.catalogue = catalogue,
		.membership = membership,
		.tasks = tasks };
	map_init(&flows->activities, stations->auth->seed, flow_activity_key);
	list_init(&flows->queries);
	list_init(&flows->stopped_aggregators);
	tasks_add_kind(tasks, &flows->kind);
	flows->reconciler = flow_reconciler_new(flows);
	return flows;
}

void flows_set_stale_check(struct flows *flows, flow_stale_fn *copy_is_stale) { flows->copy_is_stale = copy_is_stale; }

void flows_free(struct flows *flows)
{
	struct flow_activity *activity;
	if (!flows) return;
	for (struct list *at; (at = list_pop_front(&flows->queries)) != NULL;) {
		struct flow_query *q = CONTAINER_OF(at, struct flow_query, link);
		(void)js_error_set(&q->error, JS_UNAVAILABLE, NULL);
		q->done(q);
	}
	aggregators_free_stopped(flows);
	flow_reconciler_free(flows->reconciler);
	for (size_t at = 0; (activity = map_next(&flows->activities, &at)) != NULL;) flow_activity_free(activity);
	map_deinit(&flows->activities);
	mem_free(flows);
}

bool flow_query_start(
	struct flow_query *q, struct flows *flows, enum flow_query_kind kind, struct slice name, const json_t *body)
{
	ASSERT(q->done && !q->status_poll && !q->trial);
	list_push_back(&flows->queries, &q->link);
	return kind == FLOW_QUERY_TEST ? flow_trial_start(q, flows, name, body)
				       : flow_status_poll_start(q, flows, kind, name);
}

void flow_query_deinit(struct flow_query *q)
{
	list_remove_if_linked(&q->link);
	local_close(&q->client);
	if (q->status_poll) flow_status_poll_free(q->status_poll);
	if (q->trial) flow_trial_free(q->trial);
	json_decref(q->result);
	*q = (struct flow_query) { 0 };
}

static const struct api_key flows_api_key = { "flows" };
void flows_attach(struct flows *flows, struct api *api) { api_attach(api, &flows_api_key, flows); }
struct flows *flows_of_api(const struct api *api) { return api_attached(api, &flows_api_key); }

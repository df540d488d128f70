/* SPDX-License-Identifier: Apache-2.0 */
/* THEBES.JOB.PAUSE_IDS: a growth moves job ids to other partitions, so it first stops new ones, and asks whether any is
 * taken. {"partitions": N} pauses them until the station has N partitions, and 0 ends the pause. The answer has
 * "taken". Keys move too: "keyed" is true if a group that orders or limits by key, or a flow into a table, has
 * unfinished jobs. If they have none, the pause also stops jobs with a key. */
#include <jansson.h>

#include "thebes/api_handlers.h"
#include "thebes/api_request.h"
#include "thebes/consumer_queue.h"
#include "thebes/flow.h"
#include "thebes/flow_tables.h"
#include "thebes/js_json.h"
#include "thebes/objects.h"
#include "thebes/station_job_ids.h"

/* The inputs of an aggregate may come in any order. */
static bool pause_flow_writes_table(void *request, struct slice name)
{
	const struct api_request *r = request;
	const struct object *flow = object_find(r->api->catalogue, SLICE(FLOW_KIND), r->account->name, name);
	if (!flow) return false;
	json_t *fields = json_loadb((const char *)flow->json.p, flow->json.n, 0, NULL);
	const bool aggregates = flow_aggregates(fields);
	json_decref(fields);
	return !aggregates && flow_tables_of(flows_of_api(r->api), flow).target;
}

static void pause_synced(struct stream_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	struct buf fields = { 0 };
	if (q->result != OK) {
		api_refuse_err(r, q->result);
		return;
	}
	struct station *s = api_station(r);
	if (!s) return;

	const struct keyed_groups keyed = consumers_keyed_groups(station_consumers(s), pause_flow_writes_table, r);
	if (keyed.exist && !keyed.have_unfinished_jobs) station_pause_keys(s);
	json_put_bool(&fields, "taken", stream_has_taken_job_ids(station_stream(s)));
	json_put_bool(&fields, "keyed", keyed.have_unfinished_jobs);
	api_answer(r, &fields);
}

void api_job_pause_ids(struct api_request *r)
{
	uint64_t partition_count = 0;
	json_t *root;
	if (!api_body(r, &(struct js_param) { "partitions", JS_U64, &partition_count }, 1, &root)) return;
	json_decref(root);
	struct station *s = api_station(r);
	if (!s) return;

	station_pause_job_ids(s, (unsigned)u64_min(partition_count, STATION_PARTITIONS_MAX));
	api_after_sync(r, s, pause_synced);
}

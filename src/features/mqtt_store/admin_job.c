/* SPDX-License-Identifier: Apache-2.0 */
/* A request of an administrator may have to read payloads from disk, or remove many sessions, and must not hold up
 * the clients. So it becomes a job, which the leader continues in steps after each read or commit. */
#include "admin.h"

enum { MQTT_JOBS_MAX = 32, REMOVALS_PER_BATCH = 2048 };

bool mqtt_admin_begin(
	struct api_request *r, const struct js_param *params, size_t count, json_t **root, struct mqtt_leader **leader)
{
	const struct mqtt_stores *stores = mqtt_stores_of_api(r->api);
	const struct mqtt_account *a = stores ? map_get(&stores->accounts, r->account->name) : NULL;
	*leader = a && a->leader && a->leader->phase == LEADER_SERVING ? a->leader : NULL;
	if (!stream_name_is_of_mqtt(slice_of_str(r->stream)))
		api_refuse(r, JS_STREAM_NOT_FOUND, NULL);
	else if (!*leader && stations_find(r->api->stations, r->account->name, SLICE(MQTT_STORE_NAME)))
		api_refuse(r, JS_UNAVAILABLE, NULL);
	else
		return api_body(r, params, count, root);
	return false;
}

void mqtt_plan_put(struct buf *fields, struct mqtt_plan plan)
{
	struct buf text = { 0 };
	buf_printf(&text, "%llu.%llu", (unsigned long long)plan.last_id, (unsigned long long)plan.left_before_ms);
	json_put_text(fields, "plan", buf_slice(&text));
	buf_deinit(&text);
}

bool mqtt_plan_take(struct api_request *r, struct slice text, struct mqtt_plan *plan)
{
	*plan = (struct mqtt_plan) { .last_id = UINT64_MAX, .left_before_ms = UINT64_MAX };
	if (!text.p) return true;
	const ptrdiff_t dot = text.n ? slice_find(text, '.') : -1;
	if (dot > 0 && slice_to_u64(slice_first(text, (size_t)dot), &plan->last_id) == OK &&
		slice_to_u64(slice_from(text, (size_t)dot + 1), &plan->left_before_ms) == OK && plan->left_before_ms)
		return true;
	api_refuse(r, JS_BAD_REQUEST, "expected_plan is not the plan of a dry run");
	return false;
}

/* ---- jobs ---- */

static void job_free(struct api_extension *x)
{
	struct mqtt_job *j = CONTAINER_OF(x, struct mqtt_job, extension);
	list_remove(&j->link);
	ARRAY_EACH (item, &j->selected) mqtt_message_unref(j->leader, item->message);
	array_deinit(&j->selected);
	buf_deinit(&j->fields);
	mem_free(j);
}

struct mqtt_job *mqtt_job_new(struct api_request *r, struct mqtt_leader *l, bool (*step)(struct mqtt_job *j))
{
	size_t count = 0;
	ASSERT(!r->extension && l->phase == LEADER_SERVING);
	LIST_EACH (at, &l->jobs) count++;
	if (count >= MQTT_JOBS_MAX) {
		api_refuse(r, JS_UNAVAILABLE, "too many requests wait for the store of MQTT");
		return NULL;
	}

	struct mqtt_job *j = NEW(struct mqtt_job);
	*j = (struct mqtt_job) { .extension.free = job_free, .request = r, .leader = l, .step = step };
	r->extension = &j->extension;
	r->session = NULL;
	list_push_back(&l->jobs, &j->link);
	mqtt_leader_wake(l);
	return j;
}

void mqtt_job_add(struct mqtt_job *j, struct mqtt_job_item item)
{
	if (item.message) item.message->refs++;
	array_push(&j->selected, item);
}

/* Each step waits for the commit of the one before, so that clients are served in between. */
bool mqtt_job_remove_items(struct mqtt_job *j)
{
	const size_t count = j->selected.count, end = size_min(count, j->done_count + REMOVALS_PER_BATCH);
	if (j->removal.batch > j->leader->store.committed) return false;
	if (j->done_count == count) {
		j->removal.print(j);
		return true;
	}

	for (; j->done_count < end; j->done_count++) j->removal.remove(j, &j->selected.items[j->done_count]);
	j->removal.batch = mqtt_store_batch(j->leader)->number;
	return false;
}

/* An answer runs code of its receivers, which may add a job. */
void mqtt_jobs_run(struct mqtt_leader *l)
{
	LIST_EACH_SAFE (at, &l->jobs) {
		struct mqtt_job *j = CONTAINER_OF(at, struct mqtt_job, link);
		const bool is_done = l->phase == LEADER_SERVING && j->step(j);
		if (!is_done) continue;

		struct buf fields = j->fields;
		j->fields = (struct buf) { 0 };
		api_answer(j->request, &fields);
	}
}

void mqtt_jobs_abort(struct mqtt_leader *l)
{
	ASSERT(l->phase != LEADER_SERVING);
	while (!list_is_empty(&l->jobs)) {
		const struct mqtt_job *j = CONTAINER_OF(l->jobs.next, struct mqtt_job, link);
		const bool may_have_removed = j->removal.batch != 0;
		if (may_have_removed) api_change_record(j->request, SLICE_NULL, true);
		api_refuse(j->request, JS_UNAVAILABLE,
			may_have_removed ? "the store of MQTT has lost its leader during the removal: repeat it"
					 : NULL);
	}
}

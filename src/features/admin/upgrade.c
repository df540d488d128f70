/* SPDX-License-Identifier: Apache-2.0 */
/* THEBES.CLUSTER.FINISH_UPGRADE raises the format level (S20), also on a single node. The answer has the levels at that
 * moment: the client asks again until they are equal.
 *
 * Some stored flows would then delete keys, or wait. The request lists them. Once it is confirmed, it stores that decision in
 * one flow after the other, and raises the level last, so it can be repeated after any failure. */
#include <jansson.h>
#include <stdlib.h>

#include "thebes/api_request.h"
#include "thebes/api_handlers.h"
#include "thebes/api_loss.h"
#include "thebes/flow.h"
#include "thebes/flow_tables.h"

enum { LISTED_FLOWS_MAX = 50 };

struct upgrade_call {
	struct api_extension extension; /* of its request, which owns it */
	struct api_request *request;    /* borrowed */
	struct object_req put;
	struct io_timer timer; /* continues after the put */
};

static void upgrade_call_free(struct api_extension *x)
{
	struct upgrade_call *c = CONTAINER_OF(x, struct upgrade_call, extension);
	io_timer_stop(c->request->api->io, &c->timer);
	mem_free(c);
}

static void upgrade_call_continue(struct io_timer *timer)
{
	struct upgrade_call *c = CONTAINER_OF(timer, struct upgrade_call, timer);
	if (c->request->api->closing)
		api_drop(c->request);
	else
		api_finish_upgrade(c->request);
}

static void upgrade_call_on_stored(struct object_req *q)
{
	struct upgrade_call *c = CONTAINER_OF(q, struct upgrade_call, put);
	struct api_request *r = c->request;
	if (q->result == OK) {
		io_timer_start(r->api->io, &c->timer, 0);
	} else if (q->result == ERR_INVALID) {
		r->error = q->error;
		api_fail(r);
	} else if (q->result == ERR_UNKNOWN_OUTCOME || q->result == ERR_CLOSED) {
		api_drop(r);
	} else {
		api_refuse_err(r, q->result);
	}
}

/* The flow keeps its owner. */
static void upgrade_store_decision(struct api_request *r, const struct object *flow)
{
	if (!r->extension) {
		struct upgrade_call *made = NEW(struct upgrade_call);
		*made = (struct upgrade_call) {
			.extension.free = upgrade_call_free, .request = r, .timer.fire = upgrade_call_continue
		};
		r->extension = &made->extension;
	}
	struct upgrade_call *c = CONTAINER_OF(r->extension, struct upgrade_call, extension);
	json_t *fields = flow_fields_decided_new(flows_of_api(r->api), flow);
	char *text = json_dumps(fields, JSON_COMPACT);

	const struct object_change change = { .kind = flow->kind,
		.account = flow->account,
		.name = flow->name,
		.json = slice_of_str(text),
		.changed_by = flow->changed_by,
		.expected_revision = flow->revision };
	c->put = (struct object_req) { .done = upgrade_call_on_stored };
	object_put(r->api->catalogue, &change, &c->put);
	free(text);
	json_decref(fields);
}

static void upgrade_refuse_flows(struct api_request *r, const struct object **objects, size_t count)
{
	struct buf list = {};
	for (size_t i = 0; i < size_min(count, LISTED_FLOWS_MAX); i++) {
		const struct flow_tables t = flow_tables_of(flows_of_api(r->api), objects[i]);
		const char *effect = t.refusal                        ? "will wait"
				     : t.target == FLOW_TABLE_CHANGES ? "will refuse dropped changes"
								      : "will delete keys";
		buf_printf(&list, "%sflow %.*s of account %.*s %s", i ? "; " : "", SLICE_FMT(objects[i]->name),
			SLICE_FMT(objects[i]->account), effect);
	}
	if (count > LISTED_FLOWS_MAX) buf_printf(&list, "; and %zu more", count - LISTED_FLOWS_MAX);
	api_refuse_loss(r,
		"changes the flows that treat a table as a log: %s. `thebes doctor` has the reasons, and `thebes flow "
		"set NAME --as-log` keeps a flow as it is",
		buf_str(&list));
	buf_deinit(&list);
}

/* Returns false if no flow is left to decide on. Otherwise the request is refused, or its handler runs again. */
static bool upgrade_decide_flows(struct api_request *r, bool is_confirmed)
{
	size_t total, count = 0;
	if (!flows_of_api(r->api) || !upgrade_can_finish(r->api->upgrade)) return false;
	const struct object **objects = objects_list(r->api->catalogue, SLICE(FLOW_KIND), SLICE_NULL, &total);
	for (size_t i = 0; i < total && !(is_confirmed && count); i++)
		if (flow_needs_table_decision(flows_of_api(r->api), objects[i])) objects[count++] = objects[i];

	if (count && is_confirmed)
		upgrade_store_decision(r, objects[0]);
	else if (count)
		upgrade_refuse_flows(r, objects, count);
	mem_free(objects);
	return count > 0;
}

void api_finish_upgrade(struct api_request *r)
{
	struct buf why = { 0 }, b = { 0 };
	bool is_confirmed = false;
	json_t *root;
	if (!api_body(r, &(struct js_param) { "accept_loss", JS_BOOL, &is_confirmed }, 1, &root)) return;
	json_decref(root);

	if (!auth_is_operator(r->api->stations->auth, r->account)) {
		/* Until level 11: the REST API of 0.7.0 searches this text. */
		api_refuse_for(
			r, JS_BAD_REQUEST, CAUSE_DENIED, "only users of the system account may finish an upgrade");
	} else if (upgrade_decide_flows(r, is_confirmed)) {
		return;
	} else if (upgrade_finish(r->api->upgrade, &why)) {
		upgrade_print(&b, r->api->upgrade);
		api_answer(r, &b);
	} else {
		buf_append_str(&why, ": start the new version on every node, then finish the upgrade again");
		api_refuse(r, JS_BAD_REQUEST, buf_str(&why));
	}
	buf_deinit(&why);
}

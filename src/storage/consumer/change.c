/* SPDX-License-Identifier: Apache-2.0 */
/* Requests that change a consumer by one record. A refusal is answered like a success, when everything in flight is
 * applied. */
#include "consumer_internal.h"
#include "state/state.h"

struct consumer_change {
	struct stream_req stream_req;
	struct consumers *set;
	struct consumer_req *req;
	uint32_t id;
};

static void consumer_change_done(struct stream_req *r)
{
	struct consumer_change *change = CONTAINER_OF(r, struct consumer_change, stream_req);
	struct consumer_req *req = change->req;
	req->result = r->result;
	req->consumer = r->result == OK ? consumer_by_id(change->set, change->id) : NULL;
	if (r->result == OK && req->error.id == JS_OK && !req->consumer)
		(void)js_error_set(&req->error, JS_CONSUMER_NOT_FOUND, NULL);
	mem_free(change);
	req->done(req);
}

void consumers_propose_change(
	struct consumers *consumers, struct consumer *c, struct slice record, struct consumer_req *r)
{
	struct consumer_change *change = NEW(struct consumer_change);
	*change = (struct consumer_change) {
		.stream_req = { .done = consumer_change_done }, .set = consumers, .req = r, .id = c ? c->id : 0
	};
	if (!c || c->leader.deleting) (void)js_error_set(&r->error, JS_CONSUMER_NOT_FOUND, NULL);

	if (r->error.id == JS_OK && !owned_refuses(c, &r->error)) {
		const enum err e = stream_propose_consumer(consumers->stream, record, &change->stream_req);
		if (e != OK)
			(void)js_error_set(&r->error, e == ERR_NO_SPACE ? JS_STORAGE_RESOURCES : JS_UNAVAILABLE, NULL);
	}
	if (r->error.id != JS_OK) stream_sync(consumers->stream, &change->stream_req);
}

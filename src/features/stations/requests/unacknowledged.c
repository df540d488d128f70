/* SPDX-License-Identifier: Apache-2.0 */
/* THEBES.CONSUMER.UNACKNOWLEDGED: a page of the messages that a consumer has delivered, and whose acks it awaits. */
#include <jansson.h>

#include "thebes/api_request.h"
#include "thebes/consumer_status.h"
#include "thebes/json_writer.h"
#include "thebes/lineage.h"
#include "thebes/api_handlers.h"

enum { UNACKED_PAGE_DEFAULT = 100, UNACKED_PAGE_MAX = 1000 };

struct unacknowledged_page {
	struct buf *out;
	uint64_t left, next;
};

static bool page_add(void *arg, const struct consumer_delivery *d)
{
	struct unacknowledged_page *page = arg;
	const struct lineage member = lineage_decode(d->member);
	struct buf *b = page->out;
	if (page->left == 0) {
		page->next = d->seq;
		return false;
	}
	page->left--;
	json_begin_object(b, NULL);
	json_put_u64(b, "seq", d->seq);
	json_put_u64(b, "deliveries", d->count);
	json_put_time(b, "first_delivery", d->first_ns);
	json_put_time(b, "last_delivery", d->last_ns);
	if (d->held_count) json_put_u64(b, "blocks", d->held_count);
	if (member.kind == LINEAGE_CLIENT) {
		json_begin_object(b, "member");
		if (member.user.n) json_put_text(b, "user", member.user);
		json_put_text(b, "client", member.client);
		json_put_text(b, "address", member.address);
		json_end_object(b);
	}
	json_end_object(b);
	return true;
}

static void unacknowledged_synced(struct stream_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	struct buf b = { 0 };
	struct unacknowledged_page page = { .out = &b, .left = r->list_total };
	struct consumer_status status;
	struct station *s;
	struct consumer *c = api_consumer(r, &s);
	if (!c) return;
	consumer_counts(c, &status);
	json_put_u64(&b, "total", status.unacknowledged);
	json_begin_array(&b, "messages");
	consumer_each_unacknowledged(c, r->seq, page_add, &page);
	json_end_array(&b);
	if (page.next) json_put_u64(&b, "next", page.next);
	api_answer_message(r, &b); /* an audit advisory would show the members to other users */
}

void api_consumer_unacknowledged(struct api_request *r)
{
	uint64_t limit = UNACKED_PAGE_DEFAULT;
	const struct js_param params[] = { { "from", JS_U64, &r->seq }, { "limit", JS_U64, &limit } };
	struct station *s = api_station(r);
	json_t *root;
	if (!s || !api_body(r, params, COUNT_OF(params), &root)) return;
	json_decref(root);
	r->list_total = u64_min(limit, UNACKED_PAGE_MAX);
	api_after_sync(r, s, unacknowledged_synced);
}

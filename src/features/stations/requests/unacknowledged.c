/* SPDX-License-Identifier: Apache-2.0 */
/* THEBES.CONSUMER.UNACKNOWLEDGED: a page of the messages that a consumer has delivered, and whose acks it awaits. */
#include <jansson.h>

#include "thebes/api_request.h"
#include "thebes/consumer_status.h"
#include "thebes/job_report.h"
#include "thebes/json_writer.h"
#include "thebes/api_handlers.h"

enum { UNACKED_PAGE_DEFAULT = 100, UNACKED_PAGE_MAX = 1000 };

struct unacknowledged_page {
	struct buf *out;
	uint64_t left, next;
};

static void unacknowledged_put(struct buf *b, const char *key, const struct job_status *job)
{
	json_begin_object(b, key);
	json_put_u64(b, "seq", job->seq);
	json_put_str(b, "state", job_state_name(job->state));
	job_status_put(b, job);
	json_end_object(b);
}

static bool page_add(void *arg, const struct job_status *job)
{
	struct unacknowledged_page *page = arg;
	if (page->left == 0) {
		page->next = job->seq;
		return false;
	}
	page->left--;
	unacknowledged_put(page->out, NULL, job);
	return true;
}

static void unacknowledged_put_problems(struct buf *b, struct consumer *c)
{
	struct job_problems t;
	consumer_find_problems(c, 0, &t);
	json_begin_object(b, "troubles");
	if (t.failing.seq) unacknowledged_put(b, "failing", &t.failing);
	if (t.hanging.seq) unacknowledged_put(b, "hanging", &t.hanging);
	if (t.blocking.seq) unacknowledged_put(b, "blocking", &t.blocking);
	json_end_object(b);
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
	if (r->seq == 0) unacknowledged_put_problems(&b, c);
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

/* SPDX-License-Identifier: Apache-2.0 */
/* THEBES.AUDIT.LIST returns a part of the audit log. It first lets the entries of its node be stored. */
#include <jansson.h>

#include "thebes/api_request.h"
#include "thebes/audit.h"
#include "thebes/api_handlers.h"
#include "thebes/auth_sender.h"
#include "thebes/stored_user.h"

#define FLUSH_WAIT_NS SECONDS(1)
#define FLUSH_POLL_NS MILLIS(5)
enum { LIST_DEFAULT = 100 };

struct audit_listing {
	struct api_extension extension; /* of its request, which owns it */
	struct api_request *request;    /* borrowed */
	struct io_timer timer;
};

bool api_rights_audit(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	const struct api *a = q->home->api;
	(void)rights;
	if (!sender_is_management(sink_origin(q->msg->from))) return js_error_set(e, JS_AUDIT_DENIED, NULL);
	if (audit_of_api(a)) (void)audit_flush(audit_of_api(a));
	return true;
}

static void listing_answer(struct api_request *r)
{
	struct audit_query q = { 0 };
	const struct js_param params[] = { { "account", JS_TEXT, &q.account }, { "user", JS_TEXT, &q.user },
		{ "action", JS_TEXT, &q.action }, { "kind", JS_TEXT, &q.kind }, { "name", JS_TEXT, &q.name },
		{ "since", JS_TIME, &q.since_ns }, { "until", JS_TIME, &q.until_ns }, { "before", JS_U64, &q.before },
		{ "limit", JS_U64, &q.limit } };
	struct buf b = { 0 };
	json_t *root;
	if (!api_body(r, params, COUNT_OF(params), &root)) return;
	if (q.account.n == 0) q.account = r->account->name;
	q.limit = q.limit ? u64_min(q.limit, AUDIT_ANSWER_ENTRIES_MAX) : LIST_DEFAULT;
	if (r->account->is_system || slice_eq(q.account, r->account->name)) {
		json_put_text(&b, "account", q.account);
		audit_print(&b, r->api->catalogue, &q);
		api_answer_message(r, &b);
	} else {
		api_refuse(r, JS_AUDIT_DENIED, NULL);
	}
	json_decref(root);
}

static void listing_poll(struct io_timer *t)
{
	struct api_request *r = CONTAINER_OF(t, struct audit_listing, timer)->request;
	struct api *a = r->api;
	if (a->closing)
		api_drop(r);
	else if (!audit_of_api(a) || audit_flush(audit_of_api(a)) || io_now_ns(a->io) >= r->wait_until_ns)
		listing_answer(r);
	else
		io_timer_start(a->io, t, FLUSH_POLL_NS);
}

static void listing_free(struct api_extension *x)
{
	struct audit_listing *l = CONTAINER_OF(x, struct audit_listing, extension);
	io_timer_stop(l->request->api->io, &l->timer);
	mem_free(l);
}

void api_audit_list(struct api_request *r)
{
	struct audit_listing *l = NEW(struct audit_listing);
	*l = (struct audit_listing) { .extension.free = listing_free, .request = r, .timer.fire = listing_poll };
	r->extension = &l->extension;
	r->wait_until_ns = io_now_ns(r->api->io) + FLUSH_WAIT_NS;
	listing_poll(&l->timer);
}

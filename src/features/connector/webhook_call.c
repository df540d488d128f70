/* SPDX-License-Identifier: Apache-2.0 */
/* The kind "http" as the service of `--call`: the requests of the sink, several at a time, with their answers. */
#include "webhook_sink.h"

struct hook_call {
	struct list link;
	struct hook *hook; /* borrowed, like the next two */
	struct flow_request *request;
	struct http_fetch *fetch;
};

static size_t hook_answer_bytes_max(const struct hook *h) { return (size_t)h->link->parts->conf->max_payload_bytes; }

static void hook_take_answer(struct hook *h, struct flow_request *q, const struct http_fetch_result *r)
{
	const struct slice coding = r->error == OK ? http_fetch_header(r, "Content-Encoding") : SLICE_NULL;
	const bool is_accepted = r->error == OK && r->status / 100 == 2;
	struct buf reason = { 0 };
	if (r->error == ERR_TOO_LARGE) {
		flow_request_refuse(q, "its answer exceeds the max_payload of %zu bytes", hook_answer_bytes_max(h));
	} else if (is_accepted && r->body.n && coding.n && !slice_eq_nocase(coding, SLICE("identity"))) {
		flow_request_refuse(q, "its answer has a Content-Encoding, which the request did not accept");
	} else if (is_accepted) {
		flow_request_answer(q, http_fetch_header(r, "Content-Type"), r->body);
	} else if (r->error == OK && flow_status_refuses_message(r->status, false)) {
		hook_print_refusal(&reason, h, r);
		flow_request_refuse(q, "%s", buf_str(&reason));
	} else {
		hook_note_problem(h, r);
		flow_request_postpone(q);
	}
	buf_deinit(&reason);
}

static void hook_call_done(void *arg, const struct http_fetch_result *r)
{
	struct hook_call *call = arg;
	struct hook *h = call->hook;
	hook_take_answer(h, call->request, r);
	list_remove(&call->link);
	mem_free(call);
	hook_ask(h->link);
}

static void hook_call_start(struct hook *h, struct flow_request *q, struct slice headers, struct slice body)
{
	const struct link *l = h->link;
	struct http_fetch_request request =
		hook_request_of(h, connector_option(&l->definition, "method"), headers, body);
	struct hook_call *call = NEW(struct hook_call);
	request.needs_only_status = false;
	request.body_bytes_max = hook_answer_bytes_max(h);
	*call = (struct hook_call) { .hook = h, .request = q };
	list_push_back(&h->calls, &call->link);
	call->fetch = http_fetch(l->parts->net, &request, hook_call_done, call);
}

void hook_ask(struct link *l)
{
	struct hook *h = l->state;
	struct buf headers = { 0 };
	struct flow_msg m;
	hook_set_url(h, slice_of_str(l->definition.resource));
	for (struct flow_request *q; (q = flow_request_next(link_first_port(l), &m)) != NULL; buf_clear(&headers)) {
		buf_append_str(&headers, "Accept-Encoding: identity\r\n");
		hook_print_headers(&headers, h, &m);
		if (headers.n > HOOK_HEADERS_BYTES_MAX)
			flow_request_refuse(q, "its headers have more than %d bytes as HTTP", HOOK_HEADERS_BYTES_MAX);
		else
			hook_call_start(h, q, buf_slice(&headers), m.payload);
	}
	buf_deinit(&headers);
	if (!list_is_empty(&h->calls)) return;
	if (h->problem.n)
		link_fail(l, "%s", buf_str(&h->problem));
	else
		link_passed(l);
}

void hook_cancel_calls(struct hook *h)
{
	for (struct list *at; (at = list_pop_front(&h->calls)) != NULL;) {
		struct hook_call *call = CONTAINER_OF(at, struct hook_call, link);
		http_fetch_cancel(call->fetch);
		mem_free(call);
	}
}

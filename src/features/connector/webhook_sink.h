/* SPDX-License-Identifier: Apache-2.0 */
/* What the kind "http" has in common as a sink (webhook_sink.c) and as the service of a call (webhook_call.c). */
#ifndef THEBES_CONNECTOR_WEBHOOK_SINK_H
#define THEBES_CONNECTOR_WEBHOOK_SINK_H

#include "link.h"
#include "thebes/flow_call.h"
#include "thebes/http_fetch.h"

enum { HOOK_HEADERS_BYTES_MAX = 15 * 1024 };

struct hook {
	struct link *link;        /* borrowed */
	struct http_fetch *fetch; /* borrowed */
	struct buf url, key;
	const struct flow_msg *msgs; /* of the write in progress */
	size_t count;
	uint64_t began_ns;
	struct list calls;  /* of struct hook_call (owned): in flight */
	struct buf problem; /* the first; the link fails with it when nothing is in flight */
};

void hook_set_url(struct hook *h, struct slice path);
void hook_print_headers(struct buf *headers, const struct hook *h, const struct flow_msg *m);
/* Returns a request to h->url, of whose answer only the status is needed. */
struct http_fetch_request hook_request_of(
	const struct hook *h, const char *method, struct slice headers, struct slice body);
void hook_print_refusal(struct buf *to, const struct hook *h, const struct http_fetch_result *r); /* without secrets */
/* For a result that neither accepts nor refuses its message: sets h->problem, and obeys Retry-After. */
void hook_note_problem(struct hook *h, const struct http_fetch_result *r);

void hook_ask(struct link *l);
void hook_cancel_calls(struct hook *h);

#endif

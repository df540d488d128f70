/* SPDX-License-Identifier: Apache-2.0 */
/* THEBES.STAN.LIST: the clients, channels and subscriptions of NATS Streaming (docs/use/stan.md). */
#include "thebes/api_reports.h"
#include "thebes/frontend_handlers.h"
#include "thebes/stan.h"

struct stan_call {
	struct api_extension extension;
	struct stan_listing *listing; /* owned */
};

static void stan_call_free(struct api_extension *x)
{
	struct stan_call *c = CONTAINER_OF(x, struct stan_call, extension);
	stan_listing_free(c->listing);
	mem_free(c);
}

static void stan_listed(void *arg, json_t *result) { api_answer_report(arg, result); }

void api_stan_list(struct api_request *r)
{
	struct stan_list_request q = { .user = r->session, .limit = STAN_LISTED_MAX, .done = stan_listed, .arg = r };
	const struct js_param params[] = { { "channel", JS_TEXT, &q.channel }, { "offset", JS_OFFSET, &q.offset },
		{ "limit", JS_U64, &q.limit } };
	json_t *root;
	if (!r->session) {
		api_refuse(r, JS_STATION_DENIED, "only a user who is connected to this cluster may list its clients");
		return;
	}
	if (!api_body(r, params, COUNT_OF(params), &root)) return;
	struct stan_call *c = NEW(struct stan_call);
	q.limit = u64_min(q.limit, STAN_LISTED_MAX);
	*c = (struct stan_call) { { stan_call_free }, stan_list(stan_of_api(r->api), r->api->stations, &q) };
	r->extension = &c->extension;
	json_decref(root);
}

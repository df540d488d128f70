/* SPDX-License-Identifier: Apache-2.0 */
/* responders — the requester's node measures the latency of a service, but only the responder's node can describe the
 * responder. So the reply subject of a measured request has a mark. A node whose client publishes to such a subject
 * sends a description to the requester's node, in the account of the nodes and ahead of the response:
 *
 *   responder.NODE   TOKEN, u64 round trip in nanoseconds, the JSON object of the responder */
#include "sharing_internal.h"

#include "thebes/client.h"
#include "thebes/report_gather.h"

#define RESPONDER_PREFIX "responder."

static struct account *responders_nodes_account(const struct sharing *s)
{
	return auth_account_get(s->parts.auth, GATHER_ACCOUNT);
}

static bool responders_on_response(struct sink *sink, struct sub *, const struct msg *m)
{
	struct party *p = CONTAINER_OF(sink, struct party, responders.response_sink);
	const struct slice target = msg_target(m);
	if (!client_of_sink(m->from) || target.n != RESPONSE_SUBJECT_BYTES + RESPONSE_MEASURED_MARK.n) return false;
	if (slice_eq(response_node(target), response_node(p->response_sub.subject))) return false;

	struct buf subject = {}, body = {};
	buf_printf(&subject, RESPONDER_PREFIX "%.*s", SLICE_FMT(response_node(target)));
	buf_append(&body, target.p + RESPONSE_TOKEN_AT, RESPONSE_TOKEN_BYTES);
	buf_append_le64(&body, sink_rtt_ns(m->from));
	client_describe_shared(p->sharing, m->from, p->account, &body);

	const struct msg description = { .subject = buf_slice(&subject),
		.payload = buf_slice(&body),
		.account = responders_nodes_account(p->sharing),
		.flags = MSG_IS_URGENT };
	(void)router_publish(&description.account->router, &description);
	buf_deinit(&subject);
	buf_deinit(&body);
	return false;
}

static bool responders_on_description(struct sink *sink, struct sub *, const struct msg *m)
{
	constexpr size_t HEAD_BYTES = RESPONSE_TOKEN_BYTES + sizeof(uint64_t);
	const struct party *p = CONTAINER_OF(sink, struct party, responders.description_sink);
	if (m->payload.n <= HEAD_BYTES) return false;
	struct response *r = map_get(&p->responses, slice_first(m->payload, RESPONSE_TOKEN_BYTES));
	if (!r || !r->latency) return false;

	const size_t old_bytes = latency_bytes(r->latency);
	latency_set_responder(
		r->latency, slice_from(m->payload, HEAD_BYTES), le64_get(m->payload.p + RESPONSE_TOKEN_BYTES));
	const size_t added_bytes = latency_bytes(r->latency) - old_bytes;
	r->cost_bytes += added_bytes;
	r->link->importer->awaited_bytes += added_bytes;
	return true;
}

static bool responders_have_interest(struct sink *, const struct sub *, const struct msg *) { return false; }

static bool party_measures_latency(const struct party *p)
{
	for (size_t i = 0; i < p->rules.export_count; i++)
		if (p->rules.exports[i].latency_subject.n) return true;
	return false;
}

static void responders_open(struct party *p)
{
	static const struct sink_ops response_ops = { .deliver = responders_on_response,
		.has_interest = responders_have_interest };
	static const struct sink_ops description_ops = { .deliver = responders_on_description };
	struct responders *r = &p->responders;
	struct buf subject = {};
	party_listen_for_responses(p);
	r->response_sink.ops = &response_ops;
	r->description_sink.ops = &description_ops;

	/* Like the sub of a copy, it must attract no messages of other servers. */
	r->responses =
		(struct sub) { .sink = &r->response_sink, .is_private = true, .is_of_copy = true, .role = SUB_PASSIVE };
	buf_printf(&subject, "%.*s*.*%.*s", SLICE_FMT(RESPONSE_PREFIX), SLICE_FMT(RESPONSE_MEASURED_MARK));
	enum err e = router_subscribe(&p->account->router, &r->responses, buf_slice(&subject), SLICE_NULL);
	ASSERT(e == OK);

	r->descriptions = (struct sub) { .sink = &r->description_sink };
	buf_clear(&subject);
	buf_printf(&subject, RESPONDER_PREFIX "%.*s", SLICE_FMT(response_node(p->response_sub.subject)));
	e = router_subscribe(
		&responders_nodes_account(p->sharing)->router, &r->descriptions, buf_slice(&subject), SLICE_NULL);
	ASSERT(e == OK);
	buf_deinit(&subject);
}

void party_close_responders(struct party *p)
{
	router_unsubscribe(&p->responders.responses);
	router_unsubscribe(&p->responders.descriptions);
}

void party_update_responders(struct party *p)
{
	if (!p->sharing->parts.conf->cluster.listen.is_on || !party_measures_latency(p))
		party_close_responders(p);
	else if (!sub_is_active(&p->responders.responses))
		responders_open(p);
}

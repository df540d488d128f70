/* SPDX-License-Identifier: Apache-2.0 */
/* responses — carries the responses of a service back to the requester. The exporter sees the reply subject
 * `_R_.NODE.TOKEN`. Each node subscribes to its own NODE, so a responder may be anywhere. TOKEN has 128 random bits, and
 * is valid only in the exporter's account, until the last response or the threshold of the export. */
#include "sharing_internal.h"

#define THRESHOLD_NS SECONDS(120)
enum {
	/* For one importer; beyond that its oldest requests lose their responses. */
	AWAITED_BYTES_MAX = 32 * 1024 * 1024,
	FAST_BATCH_TOKENS = 6,
};

struct slice response_key(const void *item)
{
	return slice_of(((const struct response *)item)->token, RESPONSE_TOKEN_BYTES);
}

static void random_text_append(struct io *io, size_t bytes, struct buf *to)
{
	uint8_t random[16];
	ASSERT(bytes <= sizeof random);
	io_random(io, random, bytes);
	base64url_encode(to, slice_of(random, bytes));
}

void party_listen_for_responses(struct party *p)
{
	struct buf subject = { 0 };
	if (sub_is_active(&p->response_sub)) return;
	buf_append_slice(&subject, RESPONSE_PREFIX);
	random_text_append(p->sharing->io, (size_t)RESPONSE_NODE_BYTES / 4 * 3, &subject);
	buf_append_str(&subject, ".>");
	ASSERT(subject.n == RESPONSE_TOKEN_AT + 1);
	p->response_sub.sink = &p->response_sink;
	enum err e = router_subscribe(&p->account->router, &p->response_sub, buf_slice(&subject), SLICE_NULL);
	ASSERT(e == OK);
	buf_deinit(&subject);
}

static struct response *response_find(const struct party *home, struct slice subject)
{
	if (subject.n < RESPONSE_SUBJECT_BYTES) return NULL;
	return map_get(&home->responses, slice_of(subject.p + RESPONSE_TOKEN_AT, RESPONSE_TOKEN_BYTES));
}

/* ---- the end of a response ---- */

/* Returns its measurement, which the caller ends. */
static struct latency *response_free(struct response *r)
{
	struct latency *latency = r->latency;
	map_del(&r->home->responses, response_key(r));
	list_remove(&r->link_by_expiry);
	list_remove(&r->link_by_age);
	ASSERT(r->link->importer->awaited_bytes >= r->cost_bytes);
	r->link->importer->awaited_bytes -= r->cost_bytes;
	mem_free(r);
	return latency;
}

static void response_end(struct response *r, enum latency_status status)
{
	struct link *l = r->link;
	latency_end(response_free(r), l, status, NULL);
}

void response_cancel(struct party *home, struct slice reply)
{
	struct response *r = response_find(home, reply);
	if (r) response_end(r, LATENCY_NO_RESPONDER);
}

void link_drop_responses(struct link *l)
{
	io_timer_stop(l->importer->sharing->io, &l->response_timer);
	LIST_EACH_SAFE (at, &l->responses)
		latency_free(response_free(CONTAINER_OF(at, struct response, link_by_expiry)));
}

static uint64_t link_threshold_ns(const struct link *l)
{
	return l->export->threshold_ns ? (uint64_t)l->export->threshold_ns : THRESHOLD_NS;
}

static void link_expire_responses(struct io_timer *t)
{
	enum { EACH_TURN_MAX = 1024 };
	struct link *l = CONTAINER_OF(t, struct link, response_timer);
	struct sharing *s = l->importer->sharing;
	for (size_t count = 0; !list_is_empty(&l->responses); count++) {
		struct response *r = CONTAINER_OF(l->responses.next, struct response, link_by_expiry);
		uint64_t age_ns = io_now_ns(s->io) - r->active_ns, threshold_ns = link_threshold_ns(l);
		if (age_ns < threshold_ns || count == EACH_TURN_MAX) {
			io_timer_start(s->io, t, u64_min(threshold_ns - u64_min(age_ns, threshold_ns), THRESHOLD_NS));
			return;
		}
		diag_count(s->parts.diag, COUNTER_import_responses_expired);
		response_end(r, LATENCY_TIMEOUT);
	}
}

/* ---- a new one ---- */

static void response_touch(struct response *r)
{
	struct link *l = r->link;
	struct io *io = l->importer->sharing->io;
	r->active_ns = io_now_ns(io);
	list_remove_if_linked(&r->link_by_expiry);
	list_remove_if_linked(&r->link_by_age);
	list_push_back(&l->responses, &r->link_by_expiry);
	list_push_back(&l->importer->awaited, &r->link_by_age);
	l->response_timer.fire = link_expire_responses;
	if (!io_timer_is_armed(&l->response_timer))
		io_timer_start(io, &l->response_timer, u64_min(link_threshold_ns(l), THRESHOLD_NS));
}

/* The end of the reply subject of a fast batch has the batch's id and operation, which the stream must see. */
static struct slice reply_batch_tail(struct slice reply)
{
	size_t at = reply.n, dots = 0;
	if (reply.n < 4 || !slice_eq(slice_from(reply, reply.n - 4), SLICE(".$FI"))) return SLICE_NULL;
	while (at > 0 && dots < FAST_BATCH_TOKENS) dots += reply.p[--at] == '.';
	return dots == FAST_BATCH_TOKENS ? slice_from(reply, at) : SLICE_NULL;
}

void response_add(struct link *l, struct party *home, const struct msg *m, struct latency *latency, struct buf *reply)
{
	struct party *importer = l->importer;
	struct slice tail = reply_batch_tail(m->reply);
	struct response *r = mem_zalloc(sizeof *r + m->reply.n);
	r->link = l;
	r->home = home;
	r->target = home == l->exporter ? importer : l->exporter;
	r->latency = latency;
	r->audience = sink_audience(m->from, m->reply);
	r->reply_bytes = m->reply.n;
	r->cost_bytes = sizeof *r + m->reply.n + latency_bytes(latency);
	memcpy(r->reply, m->reply.p, m->reply.n);
	party_listen_for_responses(home);
	buf_append_slice(reply, slice_first(home->response_sub.subject, RESPONSE_TOKEN_AT));
	random_text_append(importer->sharing->io, 16, reply);
	ASSERT(reply->n == RESPONSE_SUBJECT_BYTES);
	memcpy(r->token, reply->p + RESPONSE_TOKEN_AT, RESPONSE_TOKEN_BYTES);
	if (tail.n || latency) buf_append_slice(reply, tail.n ? tail : RESPONSE_MEASURED_MARK);
	for (struct list *oldest; importer->awaited_bytes + r->cost_bytes > AWAITED_BYTES_MAX &&
				  (oldest = list_first(&importer->awaited)) != NULL;) {
		diag_count(importer->sharing->parts.diag, COUNTER_import_responses_evicted);
		latency_free(response_free(CONTAINER_OF(oldest, struct response, link_by_age)));
	}
	importer->awaited_bytes += r->cost_bytes;
	map_put(&home->responses, r);
	response_touch(r);
}

/* ---- messages ---- */

static bool response_is_last(const struct response *r, const struct msg *m)
{
	return r->link->export->response == SHARE_SINGLETON || m->header.n + m->payload.n == 0;
}

/* Receivers may make and end other responses, so nothing of `r` is used while they run. A response with a reply subject
 * gets a way back of its own. */
static bool response_deliver(struct sink *sink, struct sub *sub, const struct msg *m)
{
	struct party *home = CONTAINER_OF(sink, struct party, response_sink);
	struct response *r = response_find(home, msg_target(m));
	struct buf target = { 0 }, header = { 0 }, reply = { 0 };
	(void)sub;
	if (!r || m->flags & MSG_TRACE_ONLY || m->audience == MSG_FOR_NOBODY) return false;
	struct link *l = r->link;
	struct party *to = r->target;
	buf_append(&target, r->reply, r->reply_bytes);
	struct msg out = msg_crossed(m, to->account, buf_slice(&target), false, &header);
	out.flags |= MSG_BY_SERVICE;
	out.audience = r->audience > m->audience ? r->audience : m->audience;
	struct latency *latency = r->latency;
	r->latency = NULL;
	if (response_is_last(r, m))
		(void)response_free(r);
	else
		response_touch(r);
	if (m->reply.n && !slice_has_prefix(m->reply, SLICE("$JS.ACK."))) {
		response_add(l, to, m, NULL, &reply);
		out.reply = buf_slice(&reply);
	}
	bool was_crossed = l->is_crossed;
	l->is_crossed = true; /* an import of `>` also matches the reply subject */
	bool is_received = crossing_forward(home->sharing, home->account, m->from, &out);
	l->is_crossed = was_crossed;
	if (!is_received) response_cancel(home, msg_target(m));
	if (!is_received && reply.n) response_cancel(to, buf_slice(&reply));
	latency_end(latency, l, is_received ? LATENCY_OK : LATENCY_REQUESTER_GONE, m->from);
	buf_deinit(&target);
	buf_deinit(&header);
	buf_deinit(&reply);
	return is_received;
}

static bool response_has_interest(struct sink *sink, const struct sub *sub, const struct msg *m)
{
	const struct slice subject = msg_target(m);
	(void)sub;
	struct party *home = CONTAINER_OF(sink, struct party, response_sink);
	const struct response *r = home->sharing->is_asking ? NULL : response_find(home, subject);
	return r && crossing_has_interest(home->sharing, r->target->account, m, slice_of(r->reply, r->reply_bytes));
}

const struct sink_ops response_sink_ops = {
	.deliver = response_deliver, .trace = response_deliver, .has_interest = response_has_interest
};

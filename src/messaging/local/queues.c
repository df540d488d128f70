/* SPDX-License-Identifier: Apache-2.0 */
/* Subscriptions and pulls of local clients. Messages wait in a queue until a timer hands them over. A queue ends by
 * leaving the router; its owner gets the waiting messages first, and then the reason. */
#include "local_internal.h"

#include "thebes/auth_receive.h"

#define PULL_GRACE_NS SECONDS(3) /* after the pull's own time: the relay may hold it for two */

struct local_queue {
	struct list link;            /* in local_client.subs */
	struct local_client *client; /* borrowed */
	struct local_sub *owner;     /* borrowed; NULL: unsubscribed inside `on_msg` */
	struct sink sink;
	struct sub sub;   /* not active: the queue has ended with `result` */
	struct list msgs; /* of struct local_copy (owned) */
	size_t bytes;
	enum err result;
	struct io_timer timer;
	bool is_filtered, is_draining;
	/* of a pull */
	struct buf request_subject; /* empty: it is a subscription */
	struct buf ack_prefix;
	uint32_t msgs_left;
	uint64_t until_ns;
};

static bool queue_is_pull(const struct local_queue *q) { return q->request_subject.n > 0; }

static void queue_end(struct local_queue *q, enum err result)
{
	if (!sub_is_active(&q->sub)) return;
	q->result = result;
	io_timer_start(local_io(q->client), &q->timer, 0);
	router_unsubscribe(&q->sub);
}

static void queue_free(struct local_queue *q)
{
	for (struct list *at; (at = list_pop_front(&q->msgs)) != NULL;)
		local_copy_free(CONTAINER_OF(at, struct local_copy, link));
	buf_deinit(&q->request_subject);
	buf_deinit(&q->ack_prefix);
	mem_free(q);
}

void local_unsubscribe(struct local_sub *s)
{
	struct local_queue *q = s->queue;
	if (!q) return;
	ASSERT(q->owner == s);
	s->queue = NULL;
	q->owner = NULL;
	list_remove(&q->link);
	io_timer_stop(local_io(q->client), &q->timer);
	router_unsubscribe(&q->sub);
	if (!q->is_draining) queue_free(q);
}

/* ---- from the router ---- */

static enum err pull_status_result(struct slice header)
{
	struct slice text = SLICE_NULL;
	unsigned status = header_status(header, &text);
	if (status == 404 || status == 408 || slice_has_prefix(text, SLICE("Batch Completed")) ||
		slice_has_prefix(text, SLICE("Message Size Exceeds")) ||
		slice_has_prefix(text, SLICE("Exceeded MaxAckPending")))
		return OK;
	if (slice_has_prefix(text, SLICE("Permission Revoked"))) return ERR_DENIED;
	return status == 503 ? ERR_NOT_FOUND : ERR_REFUSED;
}

/* A pull's messages are bounded by its request, and are in flight already, so the budget does not refuse them. */
static bool queue_is_full(const struct local_queue *q, const struct msg *m)
{
	const struct mem_quota *memory = &q->client->account->memory;
	return !queue_is_pull(q) &&
	       (q->bytes + m->header.n + m->payload.n > LOCAL_QUEUE_BYTES_MAX || mem_quota_is_full(memory));
}

static bool queue_accepts(const struct local_queue *q, const struct msg *m)
{
	struct local_client *c = q->client;
	return c->authority == LOCAL_SERVER || (auth_accepts(&c->session, m, q->sub.queue, q->is_filtered) &&
						       (queue_is_pull(q) || !auth_is_for_server(m)));
}

static bool queue_has_interest(struct sink *sink, const struct sub *sub, const struct msg *m)
{
	(void)sub;
	return m->to.n == 0 || queue_accepts(CONTAINER_OF(sink, struct local_queue, sink), m);
}

static void queue_print_guard(struct sink *sink, const struct sub *sub, struct buf *to)
{
	const struct local_client *c = CONTAINER_OF(sink, struct local_queue, sink)->client;
	if (c->authority != LOCAL_SERVER) auth_guard_print(&c->session, sub->subject, to);
}

static bool queue_deliver(struct sink *sink, struct sub *sub, const struct msg *m)
{
	struct local_queue *q = CONTAINER_OF(sink, struct local_queue, sink);
	(void)sub;
	if (!queue_accepts(q, m)) return false;
	if (queue_is_pull(q) && !slice_has_prefix(m->reply, buf_slice(&q->ack_prefix))) {
		bool is_status = m->reply.n == 0 && m->header.n && header_has_status(m->header);
		if (is_status) queue_end(q, pull_status_result(m->header));
		return is_status;
	}
	if (queue_is_full(q, m)) {
		queue_end(q, ERR_NO_MEMORY);
		return false;
	}
	struct local_copy *copy = local_copy_received(q->client, m);
	if (list_is_empty(&q->msgs)) io_timer_start(local_io(q->client), &q->timer, 0);
	list_push_back(&q->msgs, &copy->link);
	q->bytes += copy->bytes;
	if (queue_is_pull(q) && --q->msgs_left == 0) queue_end(q, OK);
	return true;
}

/* ---- to the owner ---- */

/* Hands over the messages that wait now; those that `on_msg` causes follow later. Returns false if the queue is freed. */
static bool queue_drain(struct local_queue *q)
{
	struct list now;
	list_init(&now);
	list_splice_back(&now, &q->msgs);
	q->is_draining = true;
	for (struct list *at; (at = list_pop_front(&now)) != NULL;) {
		struct local_copy *copy = CONTAINER_OF(at, struct local_copy, link);
		q->bytes -= copy->bytes;
		if (q->owner) q->owner->on_msg(q->owner, &copy->msg);
		local_copy_free(copy);
	}
	q->is_draining = false;
	if (q->owner) return true;
	queue_free(q);
	return false;
}

static void queue_on_timer(struct io_timer *t)
{
	struct local_queue *q = CONTAINER_OF(t, struct local_queue, timer);
	if (!queue_drain(q) || io_timer_is_armed(t)) return;
	struct io *io = local_io(q->client);
	ASSERT(list_is_empty(&q->msgs) && q->bytes == 0);
	if (!sub_is_active(&q->sub)) {
		struct local_sub *s = q->owner;
		enum err result = q->result;
		local_unsubscribe(s);
		s->on_end(s, result);
	} else if (queue_is_pull(q) && io_now_ns(io) >= q->until_ns) {
		queue_end(q, ERR_TIMEOUT);
	} else if (queue_is_pull(q)) {
		io_timer_start(io, t, q->until_ns - io_now_ns(io));
	}
}

/* ---- subscribing ---- */

static struct local_queue *queue_new(struct local_client *c, struct local_sub *s)
{
	static const struct sink_ops ops = {
		.deliver = queue_deliver, .has_interest = queue_has_interest, .print_guard = queue_print_guard
	};
	ASSERT(!s->queue && s->on_msg && s->on_end);
	struct local_queue *q = NEW(struct local_queue);
	*q = (struct local_queue) {
		.client = c, .owner = s, .sink = { &ops }, .sub.sink = &q->sink, .timer.fire = queue_on_timer
	};
	list_init(&q->msgs);
	list_push_back(&c->subs, &q->link);
	s->queue = q;
	return q;
}

static bool local_may_subscribe(
	const struct local_client *c, struct slice subject, struct slice group, bool *is_filtered)
{
	ASSERT(c->authority != LOCAL_CLOSED);
	return c->authority == LOCAL_SERVER ||
	       (c->authority != LOCAL_ENDED && auth_can_subscribe(&c->session, subject, group, is_filtered));
}

enum err local_subscribe(struct local_client *c, struct local_sub *s, struct slice subject, struct slice queue_group)
{
	bool is_filtered = false;
	if (!subject_is_valid(subject)) return ERR_INVALID;
	if (!local_may_subscribe(c, subject, queue_group, &is_filtered)) return ERR_DENIED;
	struct local_queue *q = queue_new(c, s);
	q->is_filtered = is_filtered;
	enum err e = router_subscribe(&c->account->router, &q->sub, subject, queue_group);
	ASSERT(e == OK);
	return OK;
}

/* A pull has a subscription of its own, so that the consumer drops the request when the pull is cancelled. */
static void pull_send(struct local_queue *q, const struct local_pull *pull)
{
	struct local_client *c = q->client;
	struct buf inbox = { 0 }, body = { 0 };
	buf_printf(&inbox, "%.*spull.%llu", SLICE_FMT(local_inbox_prefix(c->all)),
		(unsigned long long)++c->all->last_number);
	json_begin(&body);
	json_put_u64(&body, "batch", pull->msgs_max);
	json_put_u64(&body, "max_bytes", pull->bytes_max);
	json_put_u64(&body, "expires", pull->wait_ns);
	json_put_bool(&body, "no_wait", !pull->wait_ns || pull->ends_early);
	if (pull->ends_if_full) json_put_bool(&body, "thebes_end_if_full", true);
	if (pull->partition_count) json_put_u64(&body, LOCAL_PULL_PARTITIONS, pull->partition_count);
	json_end_object(&body);
	enum err e = router_subscribe(&c->account->router, &q->sub, buf_slice(&inbox), SLICE_NULL);
	ASSERT(e == OK);
	const struct local_msg m = {
		.subject = buf_slice(&q->request_subject), .reply = buf_slice(&inbox), .payload = buf_slice(&body)
	};
	if (!local_send(c, &m)) queue_end(q, ERR_NOT_FOUND);
	buf_deinit(&inbox);
	buf_deinit(&body);
}

enum err local_pull(struct local_client *c, struct local_sub *s, const struct local_pull *pull)
{
	ASSERT(pull->msgs_max > 0);
	struct local_queue *q = queue_new(c, s);
	buf_printf(&q->request_subject, "$JS.API.CONSUMER.MSG.NEXT.%.*s.%.*s", SLICE_FMT(pull->stream),
		SLICE_FMT(pull->consumer));
	struct slice subject = buf_slice(&q->request_subject);
	enum err e = local_check(c, &subject, SLICE_NULL);
	if (e != OK) {
		local_unsubscribe(s);
		return e;
	}
	buf_printf(&q->ack_prefix, "$JS.ACK.%.*s.%.*s.", SLICE_FMT(pull->stream), SLICE_FMT(pull->consumer));
	if (pull->partition_count) q->ack_prefix.n = (size_t)slice_find(pull->stream, '$') + strlen("$JS.ACK.$");
	q->msgs_left = pull->msgs_max;
	q->until_ns = io_now_ns(local_io(c)) + pull->wait_ns + PULL_GRACE_NS;
	io_timer_start(local_io(c), &q->timer, pull->wait_ns + PULL_GRACE_NS);
	pull_send(q, pull);
	return OK;
}

void local_queues_check(struct local_client *c)
{
	LIST_EACH (at, &c->subs) {
		struct local_queue *q = CONTAINER_OF(at, struct local_queue, link);
		if (!sub_is_active(&q->sub)) continue;
		bool is_allowed = queue_is_pull(q)
					  ? local_may_publish(c, buf_slice(&q->request_subject))
					  : local_may_subscribe(c, q->sub.subject, q->sub.queue, &q->is_filtered);
		if (is_allowed)
			router_rights_changed(&q->sub);
		else
			queue_end(q, ERR_DENIED);
	}
}

void local_queues_cancel(struct local_client *c)
{
	LIST_EACH_SAFE (at, &c->subs) local_unsubscribe(CONTAINER_OF(at, struct local_queue, link)->owner);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Pull requests: checks them, queues them for delivery, and ends them with a status. Deletes
 * a consumer that has been inactive for too long. */
#include "delivery/deliver.h"
#include "delivery/delivery.h"
#include "delivery/lifecycle.h"
#include "delivery/outbox.h"
#include "delivery/requests.h"
#include "retention/retention.h"
#include "scheduling/scheduling.h"

#include "thebes/consumer_queue.h"
#include "thebes/consumer_status.h"

#include <stdio.h>

#include "thebes/auth_requests.h"
#include "thebes/auth_sender.h"

/* ---- statuses ---- */

void consumer_send_status(struct consumer *c, struct reply_to to, struct slice reply, struct slice block)
{
	struct msg m = { .subject = to.subject,
		.reply = reply,
		.header = block,
		.account = c->set->account,
		.flags = MSG_RECEIPT,
		.audience = to.audience };
	if (!outbox_add_status(c, &m)) (void)router_publish(&c->set->account->router, &m);
}

/* The stored value stays the default, so existing groups get the higher limit too. */
static int64_t consumer_max_waiting(const struct consumer *c)
{
	const bool is_raised =
		c->config.max_waiting == PULL_WAITING_DEFAULT && stream_config(c->set->stream)->stages.by_name.is_on;
	return is_raised ? PULL_WAITING_BY_NAME : c->config.max_waiting;
}

static struct pull_limits consumer_pull_limits(const struct consumer *c)
{
	const struct consumer_config *config = &c->config;
	return (struct pull_limits) { config->max_batch, config->max_expires_ns, config->max_bytes,
		consumer_max_waiting(c) };
}

static void probe_print_headers(struct buf *b, struct consumer *c, const char *status)
{
	const struct pull_limits limits = consumer_pull_limits(c);
	buf_printf(b, PULL_LIMITS_HEADER ": %lld %lld %lld %lld\r\n", (long long)limits.batch,
		(long long)limits.expires_ns, (long long)limits.bytes, (long long)limits.waiting);
	if (strcmp(status, PULL_STATUS_READY) == 0)
		buf_printf(b, PULL_READY_HEADER ": %llu\r\n", (unsigned long long)consumer_ready_count(c));
}

static void send_status(
	struct consumer *c, struct reply_to to, const char *status, const struct request *q, bool with_pending)
{
	struct buf b = { 0 };
	buf_printf(&b, "NATS/1.0 %s\r\n", status);
	if (q && q->is_probe) probe_print_headers(&b, c, status);
	if (q && (q->is_probe || q->is_now)) {
		const uint64_t count =
			consumer_num_pending(c) + order_undelivered_count(c, NULL) + consumer_resent_waiting(c);
		buf_printf(&b, PULL_PENDING_HEADER ": %llu\r\n", (unsigned long long)count);
	}
	if (q && with_pending)
		buf_printf(&b, "Nats-Pending-Messages: %lld\r\nNats-Pending-Bytes: %lld\r\n", (long long)q->left,
			(long long)(q->bytes_left < 0 ? 0 : q->bytes_left));
	buf_append_str(&b, "\r\n");
	consumer_send_status(c, to, SLICE_NULL, buf_slice(&b));
	buf_deinit(&b);
}

struct slice request_reply(const struct request *q) { return slice_of(q->reply, q->reply_n); }

static struct reply_to request_reply_to(const struct request *q)
{
	return (struct reply_to) { request_reply(q), q->audience };
}

/* Requests that may end early have lists of their own, so that no delivery visits the requests of idle workers. */
void request_classify(struct request *q)
{
	if (q->delivered_any && !list_is_linked(&q->link_by_fill))
		list_push_back(&q->consumer->leader.partly_filled, &q->link_by_fill);
	if (q->no_wait && (q->delivered_any || !io_timer_is_armed(&q->expiry)) && !list_is_linked(&q->link_by_haste))
		list_push_back(&q->consumer->leader.hasty, &q->link_by_haste);
}

void request_free(struct request *q)
{
	struct consumer *c = q->consumer;
	ASSERT(c->leader.waiting_count > 0);
	list_remove_if_linked(&q->link_by_turn);
	list_remove_if_linked(&q->link_by_haste);
	list_remove_if_linked(&q->link_by_fill);
	group_confirmation_cancel(&q->confirmation.group);
	io_timer_stop(c->set->io, &q->expiry);
	io_timer_stop(c->set->io, &q->heartbeat);
	c->leader.waiting_count--;
	consumer_push_request_freed(c, q);
	receiver_unref(q->receiver);
	mem_free(q->owner);
	mem_free(q);
	if (c->leader.waiting_count == 0) consumer_restart_idle_timer(c);
}

/* Removes the request before it sends the status, because the receiver may send the next request at once. */
void request_end(struct request *q, const char *status, bool with_pending)
{
	struct consumer *c = q->consumer;
	list_remove(&q->link_by_turn);
	if (!c->push) send_status(c, request_reply_to(q), status, q, with_pending);
	request_free(q);
}

void consumer_end_requests(struct consumer *c, const char *status)
{
	while (!list_is_empty(&c->leader.waiting))
		request_end(CONTAINER_OF(c->leader.waiting.next, struct request, link_by_turn), status, false);
}

void consumer_end_partly_filled_requests(struct consumer *c)
{
	for (struct list *at; (at = list_pop_front(&c->leader.partly_filled)) != NULL;)
		request_end(CONTAINER_OF(at, struct request, link_by_fill), PULL_STATUS_TIMEOUT, true);
}

static struct slice request_key(const void *item) { return request_reply(item); }

/* The requests of one inbox get one status, because nats.go asks for a whole batch at each. */
static void requests_end_for_repeat(struct consumer *c, bool only_by_name)
{
	struct map by_inbox;
	struct list ending; /* apart, because a receiver may send the next request at once */
	map_init(&by_inbox, c->set->by_name.seed, request_key);
	list_init(&ending);
	LIST_EACH_SAFE (at, &c->leader.waiting) {
		struct request *q = CONTAINER_OF(at, struct request, link_by_turn);
		if (only_by_name && !q->is_by_name) continue;
		list_remove(at);
		list_push_back(&ending, at);
		struct request *earlier = map_put(&by_inbox, q);
		if (!earlier) continue;
		q->left += (int64_t)u64_min((uint64_t)earlier->left, (uint64_t)(INT64_MAX - q->left));
		if (q->bytes_left > 0 && earlier->bytes_left > 0)
			q->bytes_left +=
				(int64_t)u64_min((uint64_t)earlier->bytes_left, (uint64_t)(INT64_MAX - q->bytes_left));
		request_free(earlier);
	}
	map_deinit(&by_inbox);
	while (!list_is_empty(&ending))
		request_end(CONTAINER_OF(ending.next, struct request, link_by_turn), "409 Leadership Change", true);
}

void consumer_end_requests_for_successor(struct consumer *c)
{
	while (!list_is_empty(&c->leader.waiting)) requests_end_for_repeat(c, false);
}

void consumer_drop_requests(struct consumer *c)
{
	while (!list_is_empty(&c->leader.waiting))
		request_free(CONTAINER_OF(c->leader.waiting.next, struct request, link_by_turn));
}

/* A stream with one replica has a second member while it moves. */
static bool consumer_has_successor(const struct consumer *c)
{
	struct group_status status;
	if (stream_config(c->set->stream)->num_replicas > 1) return true;
	group_status(stream_group(c->set->stream), &status);
	return status.member_count > 1;
}

/* Ends the waiting requests with a status if the stream is read-only from now on, or if another replica can serve
 * them. Else drops them. */
void consumer_end_requests_without_leader(struct consumer *c)
{
	char status[512];
	const char *doubt = c->leader.waiting_count ? stream_doubt(c->set->stream) : NULL;
	if (doubt) (void)snprintf(status, sizeof status, "409 %s", doubt);
	if (doubt) consumer_end_requests(c, status);
	if (c->leader.waiting_count && consumer_has_successor(c)) consumer_end_requests_for_successor(c);
	consumer_drop_requests(c);
}

void consumer_end_requests_by_name(struct consumer *c)
{
	if (c->leader.waiting_count) requests_end_for_repeat(c, true);
}

void consumer_hand_over_requests(struct consumer *c)
{
	ASSERT(!c->push && list_is_empty(&c->set->handed_over));
	list_splice_back(&c->set->handed_over, &c->leader.waiting);
	c->leader.waiting_count = 0;
	while (!list_is_empty(&c->leader.hasty)) list_remove(c->leader.hasty.next);
	while (!list_is_empty(&c->leader.partly_filled)) list_remove(c->leader.partly_filled.next);
}

void consumer_take_over_requests(struct consumer *c)
{
	if (list_is_empty(&c->set->handed_over)) return;
	list_splice_back(&c->leader.waiting, &c->set->handed_over);
	LIST_EACH (node, &c->leader.waiting) {
		struct request *q = CONTAINER_OF(node, struct request, link_by_turn);
		q->consumer = c;
		request_classify(q);
		c->leader.waiting_count++;
	}
	consumer_watch(c);
	consumer_restart_idle_timer(c);
	consumer_mark_dirty(c);
}

void consumers_end_pulls(struct consumers *consumers, const struct sink *from)
{
	LIST_EACH (node, &consumers->by_id) {
		struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		LIST_EACH_SAFE (at, &c->leader.waiting) {
			struct request *q = CONTAINER_OF(at, struct request, link_by_turn);
			if (!from || q->from == from) request_end(q, "409 Server Shutdown", true);
		}
	}
}

void consumers_check_owners(struct consumers *consumers)
{
	struct slice stream = slice_of_str(stream_config(consumers->stream)->name);
	LIST_EACH (node, &consumers->by_id) {
		struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		consumer_push_check_owner(c);
		LIST_EACH_SAFE (at, &c->leader.waiting) {
			struct request *q = CONTAINER_OF(at, struct request, link_by_turn);
			const struct slice named =
				q->is_by_name ? slice_first(stream, stream.n - strlen("$1")) : stream;
			if (q->owner && !auth_user_may_pull(consumers->account, slice_of_str(q->owner), named,
						consumer_name(c), request_reply(q)))
				request_end(q, "409 Permission Revoked", true);
		}
		if (c->leader.waiting_count == 0 && !consumer_push_is_bound(c)) continue;
		consumer_mark_dirty(c); /* a message may have waited for a receiver with the right to it */
		consumer_wake(c);
	}
}

/* The server of a user behind a leaf connection reports that the user has lost the right to pull. */
static void consumer_revoke_pulls(struct consumer *c, struct sink_origin sender)
{
	const struct slice user = lineage_decode(sender.actor).user;
	LIST_EACH_SAFE (at, &c->leader.waiting) {
		struct request *q = CONTAINER_OF(at, struct request, link_by_turn);
		if (user.n && q->receiver && slice_eq(slice_of_str(q->owner), sender.user) &&
			slice_eq(lineage_decode(slice_of(q->receiver->actor, q->receiver->actor_n)).user, user))
			request_end(q, "409 Permission Revoked", true);
	}
}

struct receiver *receiver_new(struct slice actor)
{
	struct receiver *r = mem_alloc(sizeof *r + actor.n);
	*r = (struct receiver) { .refs = 1, .actor_n = actor.n };
	memcpy(r->actor, actor.p, actor.n);
	return r;
}

static void request_expired(struct io_timer *t)
{
	request_end(CONTAINER_OF(t, struct request, expiry), "408 Request Timeout", true);
}

static void heartbeat_fired(struct io_timer *t)
{
	struct request *q = CONTAINER_OF(t, struct request, heartbeat);
	struct consumer *c = q->consumer;
	struct buf b = { 0 };
	if (q->no_wait && q->delivered_any) { /* waits for ack capacity: ends here in nats-server too */
		request_end(q, "404 No Messages", true);
		return;
	}
	io_timer_start(c->set->io, &q->heartbeat, q->heartbeat_ns);
	buf_printf(&b, "NATS/1.0 100 Idle Heartbeat\r\nNats-Last-Consumer: %llu\r\nNats-Last-Stream: %llu\r\n\r\n",
		(unsigned long long)c->leader.sent_cseq, (unsigned long long)consumer_highest_taken(c));
	consumer_send_status(c, request_reply_to(q), SLICE_NULL, buf_slice(&b));
	buf_deinit(&b);
}

/* ---- inactivity ---- */

struct slice consumer_ack_prefix(struct consumer *c)
{
	if (c->ack_prefix.n == 0)
		buf_printf(&c->ack_prefix, "$JS.ACK.%s.%s.", stream_config(c->set->stream)->name, c->config.name);
	return buf_slice(&c->ack_prefix);
}

struct msg consumer_any_delivery(struct consumer *c, struct slice to)
{
	return (struct msg) { .subject = to, .to = to, .reply = consumer_ack_prefix(c) };
}

bool request_has_subscriber(const struct request *q)
{
	const struct msg delivery = consumer_any_delivery(q->consumer, request_reply(q));
	return router_has_receiver(&q->consumer->set->account->router, &delivery);
}

void consumer_drop_dead_requests(struct consumer *c)
{
	if (!pulls_claim_sweep(&c->leader.sweep_ns, c->leader.waiting_count, io_now_ns(c->set->io))) return;
	LIST_EACH_SAFE (node, &c->leader.waiting) {
		struct request *q = CONTAINER_OF(node, struct request, link_by_turn);
		if (!request_has_subscriber(q)) request_free(q);
	}
}

/* Returns when the last ack wait ends. Until then a client may still process a message, even if it sends nothing. 0:
 * no message is pending. */
static uint64_t last_wait_end(const struct consumer *c)
{
	uint64_t last = 0;
	LIST_EACH (node, &c->pending.by_seq) {
		const struct pending *p = CONTAINER_OF(node, struct pending, link_by_seq);
		if (heap_is_linked(&p->link_by_due)) last = u64_max(last, p->link_by_due.key);
	}
	return last;
}

/* A client cannot use the consumer before it has an answer, which waits for records and for the count of messages. Later
 * counts do not keep the consumer: monitoring may cause them forever. */
static bool consumer_owes_answer(const struct consumer *c)
{
	const bool is_counting = c->count.is_reading || c->count.is_walking || !list_is_empty(&c->count.waiters);
	return (c->count.is_unannounced && is_counting) || consumer_is_requested(c);
}

/* Nobody confirms an expiry, and the threshold may be older than the protection or than another group. */
static bool consumer_has_protected_jobs(struct consumer *c)
{
	const struct stream_config *config = stream_config(c->set->stream);
	struct consumer_status status;
	if (!config->stages.is_protected || config->retention != STREAM_INTEREST || !consumer_is_group(c)) return false;
	const bool is_counted = consumer_is_counted(c);
	consumer_counts(c, &status);
	return !is_counted || status.unread + status.unacknowledged > 0;
}

static void idle_timer_fire(struct io_timer *t)
{
	struct consumer *c = CONTAINER_OF(t, struct consumer, leader.idle_timer);
	uint64_t now = io_now_ns(c->set->io), threshold = (uint64_t)c->config.inactive_threshold_ns,
		 end = last_wait_end(c);
	consumer_drop_dead_requests(c);
	if (c->leader.waiting_count || consumer_is_frozen(c) || consumer_owes_answer(c)) {
		consumer_restart_idle_timer(c);
	} else if (!c->push && end > now - u64_min(now, threshold)) {
		io_timer_start(
			c->set->io, &c->leader.idle_timer, end > now ? end - now + threshold : threshold - (now - end));
	} else if (consumer_has_protected_jobs(c)) {
		io_timer_start(c->set->io, &c->leader.idle_timer, u64_max(threshold, SECONDS(1)));
	} else {
		consumer_expire(c);
	}
}

/* A push consumer is inactive from the end of its last subscription on, a pull consumer from its last request on. */
void consumer_restart_idle_timer(struct consumer *c)
{
	if (!c->set->leading || c->config.inactive_threshold_ns <= 0 || consumer_push_is_bound(c)) {
		io_timer_stop(c->set->io, &c->leader.idle_timer); /* an update may have removed the threshold */
		return;
	}
	if (c->push && io_timer_is_armed(&c->leader.idle_timer)) return;
	c->leader.idle_timer.fire = idle_timer_fire;
	io_timer_start(c->set->io, &c->leader.idle_timer, (uint64_t)c->config.inactive_threshold_ns);
}

void consumer_renew(struct consumer *c)
{
	io_timer_stop(c->set->io, &c->leader.idle_timer);
	consumer_restart_idle_timer(c);
}

/* ---- pull requests ---- */

static const char too_many_waiting[] = PULL_STATUS_TOO_MANY;

/* A dispatcher applies max_waiting to the pulls of its own clients, so its requests have a separate bound. */
static bool consumer_has_place_for(const struct consumer *c, const struct pull_request *p)
{
	enum { DISPATCHED_MAX = 16384 };
	const bool is_dispatched = p->is_now || p->is_probe;
	const int64_t most = is_dispatched ? DISPATCHED_MAX : consumer_max_waiting(c);
	int64_t count = 0;
	if ((int64_t)c->leader.waiting_count < most) return true;
	LIST_EACH (node, &c->leader.waiting) {
		const struct request *q = CONTAINER_OF(node, struct request, link_by_turn);
		count += (q->is_now || q->is_probe) == is_dispatched;
	}
	return count < most;
}

static const char *check_waiting(struct consumer *c, const struct pull_request *p)
{
	if (p->no_wait && !p->is_now) {
		uint64_t there = consumer_available_count(c) + consumer_has_due(c), requested = 0;
		bool is_known = !consumer_needs_confirmation(c) && !stream_has_early_acks(c->set->stream, UINT64_MAX);
		if (there == 0 && p->expires_ns == 0 && is_known) return "404 No Messages";
		if (there > 0) consumer_drop_dead_requests(c);
		LIST_EACH (node, &c->leader.waiting) {
			const struct request *q = CONTAINER_OF(node, struct request, link_by_turn);
			if (there == 0 || there < requested) break;
			if (!q->is_probe) requested += (uint64_t)q->left;
		}
		if (there > 0 && there < requested && !stream_has_early_acks(c->set->stream, UINT64_MAX))
			return "408 Requests Pending";
	}
	if (consumer_has_place_for(c, p)) return NULL;
	consumer_drop_dead_requests(c);
	return consumer_has_place_for(c, p) ? NULL : too_many_waiting;
}

void consumer_refuse(struct consumer *c, const char *why, struct slice reply, struct sink *from)
{
	char status[512];
	if (reply.n == 0) return;
	(void)snprintf(status, sizeof status, "409 %s", why);
	send_status(c, (struct reply_to) { reply, sink_audience(from, reply) }, status, NULL, false);
}

struct request *request_make(struct consumer *c, struct slice reply, int64_t count)
{
	ASSERT(count > 0);
	struct request *q = mem_zalloc(sizeof *q + reply.n);
	*q = (struct request) { .consumer = c,
		.left = count,
		.bytes_left = -1,
		.audience = MSG_FOR_CLIENTS,
		.reply_n = (uint32_t)reply.n };
	memcpy(q->reply, reply.p, reply.n);
	q->expiry.fire = request_expired;
	q->heartbeat.fire = heartbeat_fired;
	c->leader.waiting_count++;
	consumer_watch(c);
	return q;
}

/* Returns the status of a request that is invalid for this consumer, or NULL. */
static const char *pull_check(struct consumer *c, struct pull_request *p, char text[PULL_REFUSAL_BYTES])
{
	const struct pull_limits limits = consumer_pull_limits(c);
	if (p->is_probe && limits.expires_ns > 0 && p->expires_ns > limits.expires_ns)
		p->expires_ns = limits.expires_ns;
	return pull_request_exceeds(p, limits, text) ? text : priority_check(c, &p->priority);
}

/* `invalid` is the result of pull_request_parse. The texts of `p` are borrowed. */
static void consumer_accept_pull(struct consumer *c, struct pull_request p, const char *invalid, struct slice reply,
	struct sink *from, bool is_by_name)
{
	char text[PULL_REFUSAL_BYTES];
	struct reply_to to = { reply, sink_audience(from, reply) };
	const char *refused = c->leader.deleting && !c->leader.is_rewinding ? "409 Consumer Deleted"
			      : c->config.deliver_subject                   ? "409 Consumer is push based"
									    : invalid;
	if (!refused) refused = pull_check(c, &p, text);
	if (!refused && c->config.annotation && (!from || from != c->leader.claimed_by))
		refused = "409 Consumer belongs to a flow";
	if (!refused && consumer_is_frozen(c)) refused = CONSUMER_FROZEN_STATUS;
	if (!refused) c->leader.pulled_ns = io_now_ns(c->set->io);
	if (!refused) refused = check_waiting(c, &p);
	if (refused) {
		/* Clients repeat a refused request at once. Without a status they wait until they miss heartbeats. */
		bool is_silent = refused == too_many_waiting && p.heartbeat_ns > 0;
		if (!is_silent) send_status(c, to, refused, NULL, false);
		if (!c->leader.deleting) consumer_restart_idle_timer(c);
		return;
	}
	struct request *q = request_make(c, reply, p.batch);
	priority_set(q, &p.priority);
	request_enqueue(q);
	if (p.max_bytes) q->bytes_left = p.max_bytes;
	q->heartbeat_ns = (uint64_t)p.heartbeat_ns;
	q->no_wait = p.no_wait;
	q->ends_if_full = p.ends_if_full;
	q->is_now = p.is_now;
	q->is_probe = p.is_probe;
	q->is_by_name = is_by_name;
	q->from = from;
	const struct sink_origin origin = sink_origin(from);
	if (origin.user.n) q->owner = consumer_text(origin.user);
	if (origin.actor.n) q->receiver = receiver_new(origin.actor);
	q->audience = to.audience;
	consumer_restart_idle_timer(c);
	if (p.expires_ns < 0) {
		request_end(q, "408 Request Timeout", true);
		return;
	}
	if (p.expires_ns) io_timer_start(c->set->io, &q->expiry, (uint64_t)p.expires_ns);
	if (p.heartbeat_ns) io_timer_start(c->set->io, &q->heartbeat, q->heartbeat_ns);
	request_classify(q);
	request_confirm(q);
	consumer_mark_dirty(c);
	consumer_wake(c);
}

void consumer_pull(struct consumer *c, struct slice body, struct slice reply, struct sink *from)
{
	if (!c->set->leading || reply.n == 0) return;
	if (slice_eq(body, SENDER_PULLS_REVOKED)) {
		consumer_revoke_pulls(c, sink_origin(from));
		return;
	}

	struct pull_request p;
	const char *invalid = pull_request_parse(&p, body);
	consumer_accept_pull(c, p, invalid, reply, from, false);
	pull_request_deinit(&p);
}

void consumer_pull_by_name(struct consumer *c, const struct pull_request *terms, struct slice reply, struct sink *from)
{
	if (c->set->leading && reply.n) consumer_accept_pull(c, *terms, NULL, reply, from, true);
}

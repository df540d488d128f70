/* SPDX-License-Identifier: Apache-2.0 */
/* Sends a message to the next waiting request that accepts it, and makes it pending. */
#include "delivery/acks.h"
#include "delivery/deliver.h"
#include "delivery/delivery.h"
#include "delivery/outbox.h"
#include "delivery/requests.h"
#include "retention/retention.h"
#include "scheduling/scheduling.h"
#include "status/status.h"

#include "thebes/lease_header.h"

#include <stdio.h>

static size_t ack_reply(struct consumer *c, char *to, size_t text_size, uint64_t count, const struct stream_msg *m,
	uint64_t cseq, uint64_t pending)
{
	const uint64_t tail[] = { count, m->seq, cseq, (uint64_t)m->time_ns, pending };
	size_t n = consumer_ack_prefix(c).n;
	ASSERT(n + COUNT_OF(tail) * (U64_TEXT_MAX + 1) <= text_size);
	memcpy(to, c->ack_prefix.p, n);
	for (size_t i = 0; i < COUNT_OF(tail); i++) {
		if (i) to[n++] = '.';
		n += u64_text(to + n, tail[i]);
	}
	return n;
}

static void strip_body(const struct stream_msg *m, struct msg *out, struct buf *header)
{
	char size[24];
	header_resume(header, m->header);
	int n = snprintf(size, sizeof size, "%zu", m->payload.n);
	(void)header_append(header, SLICE("Nats-Msg-Size"), slice_of(size, (size_t)n));
	out->header = buf_slice(header);
	out->payload = SLICE_NULL;
}

/* `header` is empty, or has the block of `out`; so it is afterwards. */
static void set_lease_header(const struct consumer *c, struct msg *out, struct buf *header)
{
	struct buf built = { 0 };
	out->header = header_with_lease(out->header, buf_slice(&c->lease_header), &built);
	if (header->p) buf_deinit(header);
	*header = built;
}

/* A mirror or source follows no removals, and has no retention by key. With allow_msg_ttl this header ends its tombstone. */
static void add_tombstone_ttl(const struct consumer *c, struct msg *out, struct buf *header)
{
	const struct stream_keys *keys = &stream_config(c->set->stream)->stages.keys;
	char seconds[U64_TEXT_MAX];
	if (!keys->is_on || !consumer_feeds_source(c) || header_get(out->header, SLICE("Nats-TTL")).p) return;
	if (header->n == 0) header_resume(header, out->header);
	(void)header_append(header, SLICE("Nats-TTL"),
		slice_of(seconds, u64_text(seconds, (uint64_t)keys->tombstone_age_ns / NS_PER_S)));
	out->header = buf_slice(header);
}

static void add_pin_id(const struct consumer *c, struct msg *out, struct buf *header)
{
	struct slice id = consumer_pin_id(c);
	if (id.n == 0) return;
	if (header->n == 0) header_resume(header, out->header);
	(void)header_append(header, SLICE("Nats-Pin-Id"), id);
	out->header = buf_slice(header);
}

static struct request *next_request(struct consumer *c)
{
	while (!list_is_empty(&c->leader.waiting)) {
		struct request *q = CONTAINER_OF(c->leader.waiting.next, struct request, link_by_turn);
		if (request_has_subscriber(q)) return q;
		request_free(q);
	}
	return NULL;
}

/* A subscriber may be denied single subjects. Its other messages must not wait for those, unless sending one removes it
 * from the stream. */
static bool request_would_lose(const struct request *q, const struct msg *m)
{
	const struct consumer *c = q->consumer;
	if (c->config.ack_policy != ACK_NONE || stream_config(c->set->stream)->retention == STREAM_LIMITS) return false;
	const struct msg delivery = { .subject = m->subject, .to = request_reply(q), .reply = m->reply };
	return !router_has_receiver(&c->set->account->router, &delivery);
}

/* Returns the next request that accepts a message of this size, and ends requests that do not. NULL: none is left. */
static struct request *request_for(struct consumer *c, const struct msg *m, uint64_t size, bool is_new)
{
	struct request *q;
	size_t passed = 0;
	while ((q = next_request(c)) != NULL && passed < c->leader.waiting_count) {
		enum priority_turn turn = priority_turn_of(q);
		if (turn == TURN_LATER || request_would_lose(q, m)) {
			list_remove(&q->link_by_turn);
			request_enqueue(q);
			passed++;
		} else if (turn == TURN_NEVER) {
			request_end(q, "423 Nats-Wrong-Pin-Id", true);
		} else if (q->bytes_left < 0 || size <= (uint64_t)q->bytes_left) {
			priority_taken(q);
			return q;
		} else {
			c->leader.new_is_stuck |= is_new && !q->is_probe && !q->delivered_any;
			request_end(q, q->is_probe ? PULL_STATUS_READY : PULL_STATUS_TOO_LARGE, true);
		}
	}
	return NULL;
}

/* Records a delivery as pending until it is acknowledged, or with ack policy none until it is logged. */
static void note_delivery(struct consumer *c, const struct stream_msg *m, struct pending *p, struct receiver *to)
{
	if (c->config.ack_policy == ACK_NONE && !consumers_need_msg_meta(c->set)) return;
	if (!p && c->pending.off_filter_max_seq >= m->seq)
		p = pending_find(c, m->seq); /* it was resent before its turn */
	if (!p) {
		p = pending_add(c, m->seq, c->leader.sent_cseq, 1, c->leader.active_ns);
	} else {
		pending_set_phase(p, DELIVERY_RUNNING);
		pending_set_count(p, p->count + (p->count < UINT32_MAX)); /* 0 would mean that it was never delivered */
		p->time_ns = c->leader.active_ns;
		p->due_ns = 0;
		if (!p->first_time_ns) p->first_time_ns = p->time_ns;
	}
	pending_await_answer(p, c->leader.active_ns);
	if (to) to->refs++;
	receiver_unref(p->receiver);
	p->receiver = to;
	if (c->order) order_on_delivery(p, m);
	p->changed = true;
	p->place = m->place;
	p->stored_ns = m->time_ns;
	p->lease_cseq = c->leader.sent_cseq;
	p->has_nak = p->is_released = false;
	if (pending_lacks_priority(p)) pending_set_priority(p, m->subject);
	pending_set_msg_meta(p, m);
	if (!list_is_linked(&p->link_by_log)) list_push_back(&c->log.unlogged, &p->link_by_log);
	if (c->config.ack_policy == ACK_NONE) {
		pending_end(p, ENDING_ACKED);
	} else if (c->config.annotation) {
		pending_unschedule(p); /* a pump asks for redeliveries itself */
	} else {
		(void)pending_set_due(p, 0, true); /* the timer is set once, after all messages of a read */
	}
	retry_turns_on_delivery(p);
}

/* Charges a message to the request and moves it behind the other requests. */
static void request_charge(struct request *q, uint64_t size)
{
	struct consumer *c = q->consumer;
	ASSERT(q->left > 0 && (q->bytes_left < 0 || size <= (uint64_t)q->bytes_left));
	q->left--;
	q->delivered_any = true;
	request_classify(q);
	if (q->bytes_left >= 0) q->bytes_left -= (int64_t)size;
	if (q->heartbeat_ns) io_timer_start(c->set->io, &q->heartbeat, q->heartbeat_ns);
	list_remove(&q->link_by_turn);
	request_enqueue(q);
}

/* Sends m to the next request. p is the pending message of a redelivery, or NULL for the first delivery. */
enum sent consumer_send(struct consumer *c, const struct stream_msg *m, struct pending *p)
{
	char reply[700]; /* `$JS.ACK.`, two names of up to 255 bytes, five numbers */
	ASSERT(p ? p->sseq == m->seq && !pending_is_ending(p) : !consumer_has_taken(c, m->seq));
	if (c->set->withheld.count && sorted_map_get(&c->set->withheld, m->seq)) {
		c->leader.awaits_cancel = true;
		return NOBODY;
	}
	if (consumer_awaits_rate(c) || outbox_is_full(c)) return NOBODY;
	if (c->push) consumer_push_announce_epochs(c);
	if (c->push && !p && m->seq > c->leader.sent_sseq + 1) consumer_push_explain_gap(c, m->seq);
	uint64_t left = consumer_num_pending(c), cseq = c->leader.sent_cseq + 1;
	if (!p && left) left--;
	uint64_t waiting = left + order_undelivered_count(c, p) + consumer_resent_waiting(c);
	const uint64_t attempt = p ? (uint64_t)p->count + 1 : 1;
	size_t reply_n = ack_reply(c, reply, sizeof reply, attempt, m, cseq, waiting);
	struct buf header = { 0 };
	struct msg out = { .subject = m->subject,
		.reply = slice_of(reply, reply_n),
		.header = m->header,
		.payload = m->payload,
		.from = consumer_push_sink(c),
		.account = c->set->account,
		.flags = c->config.ack_policy == ACK_NONE ? MSG_NEEDS_NO_ACK : 0 };
	if (c->config.headers_only) {
		strip_body(m, &out, &header);
	} else if (header_has_status(m->header)) { /* stored by an earlier version */
		header.n = header_strip(buf_reserve(&header, m->header.n + 2), m->header, HEADER_EDGE_STORE);
		out.header = buf_slice(&header);
	}
	if (c->lease_header.n || header_has_lease(out.header)) set_lease_header(c, &out, &header);
	if (m->payload.n == 0) add_tombstone_ttl(c, &out, &header);
	uint64_t size = out.subject.n + reply_n + out.header.n + out.payload.n; /* the size as clients count it */
	struct request *q = request_for(c, &out, size, p == NULL);
	if (!q) {
		buf_deinit(&header);
		return NOBODY;
	}
	out.to = request_reply(q);
	out.audience = q->audience;
	add_pin_id(c, &out, &header);
	consumer_spend(c, MSG_WORK + u64_max(size, m->payload.n) / 8 * EIGHT_BYTES_WORK);
	/* change the state before sending: the receiver may ack before router_publish returns */
	c->leader.sent_cseq = cseq;
	c->leader.active_ns = io_wall_ns(c->set->io);
	if (!p) {
		if (c->replay.sent_ns == 0 || m->time_ns > c->replay.time_ns) c->replay.time_ns = m->time_ns;
		c->replay.sent_ns = c->leader.active_ns;
		consumer_take(c, m->seq, left + 1);
	}
	if (c->rate.interval_ns) rate_charge(c);
	note_delivery(c, m, p, q->receiver);
	if (c->set->tracer) consumer_trace_delivery(c, m);
	consumer_log_soon(c);
	request_charge(q, size);
	const bool needs_record = consumer_stores_before_sending(c, attempt);
	if (!(needs_record || c->outbox) || !outbox_add_delivery(c, &out, m->seq, needs_record))
		(void)router_publish(&c->set->account->router, &out);
	if (c->push) {
		consumer_push_sent(c, size);
	} else if (q->left == 0 && q->bytes_left > 0) {
		request_end(q, "409 Batch Completed", true);
	} else if (q->left == 0 || q->bytes_left == 0) { /* the client counts too, and expects no status */
		request_free(q);
	}
	buf_deinit(&header);
	return SENT;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Delivery by the leader. Pull requests wait in a queue and get one message each in turn: first messages that are
 * due for redelivery, then new ones by sequence (spec §5.10). */
#include "consumer_internal.h"

#include <stdio.h>

#include "thebes/advisory.h"
#include "thebes/stream/clock.h"

enum { READ_MSGS = 256, READ_MSGS_SHORT_OF_MEMORY = 16, READ_BYTES = 256 * 1024, RETRY_S = 5 };
enum { NEAR_BYTES = 8 * 1024, NEAR_RETRIES_MIN = 4 };
#define CONGESTED_NS MILLIS(10)     /* until a full link is checked again */
#define MEMORY_CHECK_NS MILLIS(250) /* until memory that other consumers have freed is noticed */

/* The work that a consumer may do in one turn, and its costs, in about nanoseconds: a read, a message, eight bytes
 * of it, and the end of a message that reached max_deliver. */
enum { CONSUMER_WORK = 2 * 1000 * 1000, READ_WORK = 1000, MSG_WORK = 250, EIGHT_BYTES_WORK = 1, END_WORK = 2000 };

static void consumer_spend(struct consumer *c, uint64_t work) { c->work -= u64_min(c->work, work); }

/* ---- redelivery ---- */

static void due_fire(struct io_timer *t)
{
	consumer_mark_dirty(CONTAINER_OF(t, struct consumer, due_timer));
	consumer_wake(CONTAINER_OF(t, struct consumer, due_timer));
}

void consumer_retry_later(struct consumer *c)
{
	c->due_timer.fire = due_fire;
	io_timer_start(c->set->io, &c->due_timer, SECONDS(RETRY_S));
}

static bool can_deliver(const struct consumer *c)
{
	return c->set->leading && !c->deleting && !c->reading && c->waiting_count > 0 && !consumer_is_paused(c);
}

static uint64_t first_due(const struct heap *h)
{
	const struct heap_node *first = heap_min(h);
	return first ? first->key : UINT64_MAX;
}

static bool can_give_up(const struct consumer *c) { return c->set->leading && !c->deleting; }

/* With retry delays only running messages count towards max_ack_pending, so a retry needs a place too. */
static bool has_place(const struct consumer *c)
{
	return c->config.ack_policy == ACK_NONE || c->config.max_ack_pending < 0 ||
	       diag_fault(c->set->diag, FAULT_bug_max_ack_pending_ignored) ||
	       consumer_occupied_count(c) < (uint64_t)c->config.max_ack_pending;
}

static bool has_place_for_retry(const struct consumer *c) { return !c->retry_delays || has_place(c); }

/* Ack waits end without a request. Everything else needs a waiting request: the next pull,
 * or the end of a read, sets the timer again. */
static void arm_due(struct consumer *c)
{
	uint64_t now = io_now_ns(c->set->io), at = can_give_up(c) ? first_due(&c->deadlines) : UINT64_MAX;
	if (can_give_up(c) && consumer_next_parked(c)) at = now;
	bool may_deliver = can_deliver(c) && consumer_has_turn(c) && !order_first_unread(c);
	may_deliver &= !is_confirming(&c->confirmation); /* its end wakes the consumer */
	may_deliver &= !c->where.awaits_schema;
	if (may_deliver && has_place_for_retry(c)) at = u64_min(at, first_due(&c->due));
	if (may_deliver && c->replay_due_ns) at = u64_min(at, c->replay_due_ns);
	if ((c->is_congested || c->where.awaits_schema) && can_deliver(c)) at = u64_min(at, now + CONGESTED_NS);
	if (c->awaits_memory && can_deliver(c)) at = u64_min(at, now + MEMORY_CHECK_NS);
	if (at == UINT64_MAX) {
		io_timer_stop(c->set->io, &c->due_timer);
		return;
	}
	c->due_timer.fire = due_fire;
	io_timer_start(c->set->io, &c->due_timer, at > now ? at - now : 0);
}

uint64_t consumer_ack_wait_ns(const struct consumer *c, uint32_t count)
{
	if (diag_fault(c->set->diag, FAULT_bug_redelivered_early)) return (uint64_t)c->config.ack_wait_ns / 2;
	if (c->config.ack_policy == ACK_FLOW_CONTROL) return SECONDS(INT32_MAX); /* the receiver asks for a repeat */
	if (c->config.backoff_count == 0) return (uint64_t)c->config.ack_wait_ns;
	size_t i = count ? count - 1 : 0;
	return (uint64_t)c->config.backoff_ns[i < c->config.backoff_count ? i : c->config.backoff_count - 1];
}

bool pending_is_on_last_delivery(const struct pending *p)
{
	const struct consumer *c = p->consumer;
	if (diag_fault(c->set->diag, FAULT_bug_max_deliver_ignored)) return false;
	return c->config.max_deliver >= 0 && p->count >= (uint64_t)c->config.max_deliver;
}

static struct heap *heap_of(const struct pending *p)
{
	struct consumer *c = p->consumer;
	return p->queue == QUEUE_DUE ? &c->due : p->queue == QUEUE_DEADLINES ? &c->deadlines : &c->parked;
}

void consumer_unschedule(struct pending *p)
{
	if (heap_is_linked(&p->link_by_due)) heap_remove(heap_of(p), &p->link_by_due);
	p->queue = QUEUE_DUE;
	pending_recount(p);
}

static enum pending_queue pending_queue_for(const struct pending *p, bool is_ack_wait)
{
	return pending_is_on_last_delivery(p) || is_ack_wait ? QUEUE_DEADLINES : QUEUE_DUE;
}

/* Sets the time of the redelivery, or of the end of the ack wait, but not the timer. Returns false if there is none. */
static bool pending_set_due(struct pending *p, uint64_t delay_ns, bool is_ack_wait)
{
	struct consumer *c = p->consumer;
	if (p->acking || order_is_held(p) || pending_is_parked(p)) return false;
	consumer_unschedule(p);
	if (delay_ns == 0 && diag_fault(c->set->diag, FAULT_bug_ack_wait_ignored)) return false;
	p->queue = pending_queue_for(p, is_ack_wait);
	heap_insert(heap_of(p), &p->link_by_due,
		io_now_ns(c->set->io) + (delay_ns ? delay_ns : consumer_ack_wait_ns(c, p->count)));
	pending_recount(p);
	return true;
}

void consumer_schedule(struct pending *p, uint64_t delay_ns)
{
	const bool is_due = pending_set_due(p, delay_ns, delay_ns == 0);
	if (is_due) arm_due(p->consumer);
}

static void advise_max_deliveries(struct consumer *c, const struct pending *p)
{
	struct advisory a;
	const char *stream = stream_config(c->set->stream)->name;
	if (!advisory_begin(&a, c->set->io, c->set->account, "advisory.v1.max_deliver",
		    "ADVISORY.CONSUMER.MAX_DELIVERIES.%s.%s", stream, c->config.name))
		return;
	advisory_text(&a, "stream", slice_of_str(stream));
	advisory_text(&a, "consumer", c->name);
	advisory_number(&a, "stream_seq", p->sseq);
	advisory_number(&a, "deliveries", p->count);
	advisory_send(&a);
}

static void pending_give_up(struct pending *p)
{
	const bool is_refused = p->phase == PENDING_REFUSED;
	if (!pending_fail(p, is_refused ? DEAD_REFUSED : DEAD_MAX_DELIVER, SLICE_NULL) && !is_refused)
		p->ending = ENDING_GIVEN_UP;
	consumer_end_pending(p);
	if (!is_refused) advise_max_deliveries(p->consumer, p);
}

/* Without retry delays the next delivery is due at the end of the ack wait, which no record has to repeat. */
static void pending_make_due(struct pending *p)
{
	const uint64_t due_ns = p->link_by_due.key;
	consumer_unschedule(p);
	heap_insert(&p->consumer->due, &p->link_by_due, due_ns);
	pending_recount(p);
}

/* Ends deliveries that were not acknowledged in time, and publishes an advisory for each last one. This does not
 * depend on pull requests, because dead-letter handlers wait for the advisories. */
static void end_last_deliveries(struct consumer *c)
{
	uint64_t now = io_now_ns(c->set->io);
	for (struct pending *p; can_give_up(c) && c->work && (p = consumer_next_parked(c)) != NULL;) {
		pending_give_up(p);
		consumer_spend(c, END_WORK);
	}
	while (can_give_up(c) && c->work && first_due(&c->deadlines) <= now) {
		struct pending *p = CONTAINER_OF(heap_min(&c->deadlines), struct pending, link_by_due);
		ASSERT(p->queue == QUEUE_DEADLINES && !p->acking);
		if (!c->retry_delays && !pending_is_on_last_delivery(p)) {
			pending_make_due(p);
			consumer_spend(c, MSG_WORK);
			continue;
		}
		if (p->trace) pending_end_span_late(p);
		if (!pending_is_on_last_delivery(p))
			pending_retry_after(p, pending_retry_delay_ns(p));
		else if (pending_lacks_room(p))
			pending_park(p);
		else
			pending_give_up(p);
		consumer_spend(c, END_WORK);
	}
}

/* Returns the next message that is due, or NULL. NULL too if no work is left in this turn. */
static struct pending *next_due(struct consumer *c)
{
	end_last_deliveries(c);
	if (!c->work || first_due(&c->due) > io_now_ns(c->set->io) || !has_place_for_retry(c)) return NULL;
	return CONTAINER_OF(heap_min(&c->due), struct pending, link_by_due);
}

bool consumer_has_due(struct consumer *c)
{
	c->work = CONSUMER_WORK;
	return next_due(c) != NULL || consumer_next_resent(c) != NULL || order_may_deliver_soon(c);
}

/* ---- replay at the original interval ---- */

static bool is_replaying(const struct consumer *c) { return c->config.replay_policy && !c->has_caught_up; }

/* Returns true if the message must wait: it follows the previous one at the interval at which both were published.
 * Messages that were published after the last delivery are not replayed. */
static bool must_wait_for_replay(struct consumer *c, const struct stream_msg *m)
{
	if (!is_replaying(c) || c->replay_sent_ns == 0) return false;
	int64_t now = io_wall_ns(c->set->io);
	if (c->replay_sent_ns > now) c->replay_sent_ns = now; /* the clock was set back */
	if (m->time_ns >= c->replay_sent_ns) {
		c->has_caught_up = true;
		return false;
	}
	int64_t left = c->replay_sent_ns + (m->time_ns - c->replay_time_ns) - now;
	if (left < (int64_t)NS_PER_MS) return false;
	c->replay_due_ns = io_now_ns(c->set->io) + (uint64_t)left;
	return true;
}

/* ---- sending a message ---- */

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
	while (!list_is_empty(&c->waiting)) {
		struct request *q = CONTAINER_OF(c->waiting.next, struct request, link_by_turn);
		if (request_has_subscriber(q)) return q;
		request_free(q);
	}
	return NULL;
}

static bool has_resend_capacity(const struct consumer *c)
{
	if (consumer_lacks_memory(c)) return false;
	return c->order ? order_has_capacity(c) : has_place(c);
}

/* Resent dead letters pass a consumer that is stopped, because their acks make room. */
static bool has_ack_capacity(const struct consumer *c)
{
	return has_resend_capacity(c) && !consumer_is_stopped_by_failures(c);
}

uint64_t consumer_ready_count(struct consumer *c)
{
	const uint64_t count = consumer_num_pending(c) + consumer_resent_waiting(c);
	if (c->config.ack_policy == ACK_NONE || c->config.max_ack_pending < 0) return count;
	const uint64_t most = (uint64_t)c->config.max_ack_pending;
	const uint64_t occupied = consumer_occupied_count(c), held = u64_min(occupied, order_held_count(c));
	return u64_min(count, most - u64_min(most, occupied - held));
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
static struct request *request_for(struct consumer *c, const struct msg *m, uint64_t size)
{
	struct request *q;
	size_t passed = 0;
	while ((q = next_request(c)) != NULL && passed < c->waiting_count) {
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
			request_end(q, q->is_probe ? PULL_STATUS_READY : PULL_STATUS_TOO_LARGE, true);
		}
	}
	return NULL;
}

/* Records a delivery as pending until it is acknowledged, or with ack policy none until it is logged. */
static void note_delivery(struct consumer *c, const struct stream_msg *m, struct pending *p, struct receiver *to)
{
	if (c->config.ack_policy == ACK_NONE && !consumers_need_msg_meta(c->set)) return;
	if (!p && c->off_filter_max_seq >= m->seq) p = pending_find(c, m->seq); /* it was resent before its turn */
	if (!p) {
		p = pending_add(c, m->seq, c->sent_cseq, 1, c->active_ns);
	} else {
		if (p->count == 1) c->redelivered_count++;
		/* cseq remains that of the first delivery: the floor depends on it */
		p->count += p->count < UINT32_MAX; /* 0 would mean that it was never delivered */
		p->time_ns = c->active_ns;
		p->due_ns = 0;
		p->phase = PENDING_RUNNING;
		if (!p->first_time_ns) p->first_time_ns = p->time_ns;
	}
	pending_recount(p);
	pending_await_answer(p, c->active_ns);
	if (to) to->refs++;
	receiver_unref(p->receiver);
	p->receiver = to;
	if (order_is_unread(p)) order_place(p, m);
	p->changed = true;
	p->place = m->place;
	p->stored_ns = m->time_ns;
	pending_set_msg_meta(p, m);
	if (!list_is_linked(&p->link_by_log)) list_push_back(&c->unlogged, &p->link_by_log);
	if (c->config.ack_policy == ACK_NONE) {
		consumer_end_pending(p);
	} else if (c->config.memo) {
		consumer_unschedule(p); /* a pump asks for redeliveries itself */
	} else {
		(void)pending_set_due(p, 0, true); /* the timer is set once, after all messages of a read */
	}
}

/* Charges a message to the request and moves it behind the other requests. */
static void request_charge(struct request *q, uint64_t size)
{
	struct consumer *c = q->consumer;
	ASSERT(q->left > 0 && (q->bytes_left < 0 || size <= (uint64_t)q->bytes_left));
	q->left--;
	q->delivered_any = true;
	if (q->bytes_left >= 0) q->bytes_left -= (int64_t)size;
	if (q->heartbeat_ns) io_timer_start(c->set->io, &q->heartbeat, q->heartbeat_ns);
	list_remove(&q->link_by_turn);
	request_enqueue(q);
}

enum sent { SENT, NOBODY };

/* Sends m to the next request. p is the pending message of a redelivery, or NULL for the first delivery. */
static enum sent send_msg(struct consumer *c, const struct stream_msg *m, struct pending *p)
{
	char reply[700]; /* `$JS.ACK.`, two names of up to 255 bytes, five numbers */
	ASSERT(p ? p->sseq == m->seq && !p->acking : m->seq > c->sent_sseq);
	if (c->push) consumer_push_announce_epochs(c);
	if (c->push && !p && m->seq > c->sent_sseq + 1) consumer_push_explain_gap(c, m->seq);
	uint64_t left = consumer_num_pending(c), cseq = c->sent_cseq + 1;
	if (!p && left) left--;
	uint64_t waiting = left + order_held_count(c) + consumer_resent_waiting(c);
	size_t reply_n = ack_reply(c, reply, sizeof reply, p ? (uint64_t)p->count + 1 : 1, m, cseq, waiting);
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
	uint64_t size = out.subject.n + reply_n + out.header.n + out.payload.n; /* the size as clients count it */
	struct request *q = request_for(c, &out, size);
	if (!q) {
		buf_deinit(&header);
		return NOBODY;
	}
	out.to = request_reply(q);
	out.audience = q->audience;
	add_pin_id(c, &out, &header);
	consumer_spend(c, MSG_WORK + u64_max(size, m->payload.n) / 8 * EIGHT_BYTES_WORK);
	/* change the state before sending: the receiver may ack before router_publish returns */
	c->sent_cseq = cseq;
	c->active_ns = io_wall_ns(c->set->io);
	if (!p) {
		if (c->replay_sent_ns == 0 || m->time_ns > c->replay_time_ns) c->replay_time_ns = m->time_ns;
		c->replay_sent_ns = c->active_ns;
		c->sent_sseq = m->seq;
		c->num_pending = left;
		c->count_delivered++;
	}
	note_delivery(c, m, p, q->receiver);
	if (c->set->tracer) consumer_trace_delivery(c, m);
	consumer_log_soon(c);
	request_charge(q, size);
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

/* ---- reading and delivering ---- */

static uint64_t wanted_msgs(const struct consumer *c)
{
	uint64_t want = 0;
	const uint64_t most = c->awaits_memory ? READ_MSGS_SHORT_OF_MEMORY : READ_MSGS;
	LIST_EACH (node, &c->waiting) { /* a batch may be any number */
		want += u64_min((uint64_t)CONTAINER_OF(node, struct request, link_by_turn)->left, READ_MSGS);
		if (want >= READ_MSGS) break;
	}
	if (c->order) return order_held_count(c) ? most : u64_min(want, most); /* held ones take no request */
	if (c->config.ack_policy != ACK_NONE && c->config.max_ack_pending >= 0 &&
		!diag_fault(c->set->diag, FAULT_bug_max_ack_pending_ignored))
		want = u64_min(want, (uint64_t)c->config.max_ack_pending -
					     u64_min((uint64_t)c->config.max_ack_pending, consumer_occupied_count(c)));
	return u64_min(want, most);
}

/* Returns true if the filter has finished the message. `again` is NULL for a new one. */
static bool is_skipped(struct consumer *c, const struct stream_msg *m, struct pending *again)
{
	uint64_t work = 0;
	bool skips = again ? where_skips_resent(again, m, &work) : where_skips_new(c, m, &work);
	consumer_spend(c, work);
	return skips;
}

/* Scattered retries read only their own message from the disk. When a worker has died, the retries are neighbours, and are
 * read in chunks like new messages. */
static bool retry_is_near(const struct consumer *c, uint64_t seq)
{
	return seq - c->retries.seq - 1 < c->retries.near_seqs;
}

static bool retry_is_lone(const struct consumer *c, uint64_t seq)
{
	return c->retries.near_count < NEAR_RETRIES_MIN || !retry_is_near(c, seq);
}

static void retry_note(struct consumer *c, const struct stream_msg *m)
{
	const uint64_t bytes = RECORD_HEAD_BYTES + m->subject.n + m->header.n + m->payload.n;
	c->retries.near_count =
		retry_is_near(c, m->seq) ? (uint32_t)u64_min(c->retries.near_count + 1, NEAR_RETRIES_MIN) : 0;
	c->retries.near_seqs = NEAR_BYTES / bytes + 1;
	c->retries.seq = m->seq;
}

static void deliver_read(struct consumer *c, struct stream_read *r, struct pending *again)
{
	if (again) {
		if (r->count) retry_note(c, &r->msgs[0]);
		if (r->count == 0 || r->msgs[0].seq != again->sseq) {
			pending_free(again); /* it left the stream */
		} else if (order_is_unread(again)) {
			order_place(again, &r->msgs[0]);
		} else if (!c->where.condition || !is_skipped(c, &r->msgs[0], again)) {
			(void)send_msg(c, &r->msgs[0], again);
		}
		return;
	}
	uint64_t sent_before = c->sent_sseq, first_new = consumer_first_new_seq(c);
	for (uint32_t i = 0; i < r->count; i++) {
		if (r->msgs[i].seq <= c->sent_sseq || !stream_is_live(c->set->stream, r->msgs[i].seq)) continue;
		/* The read of a last message returns the next one if that was removed meanwhile. */
		if (r->msgs[i].seq < first_new && !seq_set_has(&c->last_per_subject, r->msgs[i].seq)) continue;
		if (c->where.condition && c->work == 0 && c->sent_sseq != sent_before) return;
		if (r->msgs[i].header.n && consumer_skips_schedule(c, r->msgs[i].seq)) continue;
		if (c->where.condition && is_skipped(c, &r->msgs[i], NULL)) continue;
		if (!has_ack_capacity(c) || must_wait_for_replay(c, &r->msgs[i])) return;
		if (c->order && order_hold_new(c, &r->msgs[i]))
			consumer_spend(c, MSG_WORK);
		else if (send_msg(c, &r->msgs[i], NULL) == NOBODY)
			return;
	}
	c->scanned_to = u64_max(c->scanned_to, r->next);
}

static void delivery_read_done(struct stream_read *r)
{
	struct consumer *c = CONTAINER_OF(r, struct consumer, read);
	uint64_t again_seq = r->is_exact ? r->from : 0;
	ASSERT(c->reading);
	c->reading = false;
	if (r->result == ERR_CLOSED) return;
	struct pending *again = again_seq ? pending_find(c, again_seq) : NULL;
	if (c->set->leading && (!again_seq || (again && !again->acking)) && where_bind(c)) {
		if (r->result == OK || (again && r->result == ERR_NOT_FOUND)) deliver_read(c, r, again);
		arm_due(c);
	}
	enum err e = r->result;
	uint64_t next = r->next;
	stream_read_release(r);
	if (e == OK || e == ERR_NOT_FOUND) {
		c->unreadable_seq = 0;
		if (e == ERR_NOT_FOUND && !again_seq) c->scanned_to = u64_max(c->scanned_to, next);
		consumer_mark_dirty(c);
		consumer_wake(c);
		return;
	}
	if (!c->unreadable_seq) c->unreadable_since_ns = io_wall_ns(c->set->io);
	c->unreadable_seq = u64_max(r->from, next);
	diag_line(c->set->diag, DIAG_ERROR,
		"consumer %s of stream %s: messages from sequence %llu on cannot be read (%s), next attempt in %d s",
		c->config.name, stream_config(c->set->stream)->name, (unsigned long long)r->from, err_text(e), RETRY_S);
	consumer_retry_later(c);
}

void consumer_stop_reading(struct consumer *c)
{
	if (!c->reading) return;
	c->reading = false;
	stream_read_cancel(&c->read);
	if (c->set->leading) consumer_mark_dirty(c);
}

/* Reads messages as `wanted` describes. Returns true if they were in memory and are delivered. */
static bool deliver_from(struct consumer *c, struct pending *again, struct stream_read wanted)
{
	struct stream_read *r = &c->read;
	ASSERT(!c->reading);
	ASSERT(!again || (!again->acking && wanted.from == again->sseq));
	consumer_spend(c, READ_WORK);
	*r = wanted;
	r->is_exact = again != NULL;
	r->is_lone = again && retry_is_lone(c, again->sseq);
	if (r->is_lone) r->place = again->place;
	r->done = delivery_read_done;
	r->max_bytes = READ_BYTES;
	if (!again && !diag_fault(c->set->diag, FAULT_bug_filter_ignored)) {
		r->filters = c->filters;
		r->filter_count = c->config.filter_count;
	}
	enum err e = stream_read_now(c->set->stream, r);
	if (e == OK) {
		c->unreadable_seq = 0;
		deliver_read(c, r, again);
		stream_read_release(r);
		return true;
	}
	if (e == ERR_NOT_FOUND && again) {
		pending_free(again);
		return true;
	}
	if (!again) {
		r->from = r->next;
		c->scanned_to = u64_max(c->scanned_to, r->next);
	}
	if (e != ERR_NOT_FOUND) { /* from disk: a damaged message is detected and logged there, and read again later */
		c->reading = true;
		r->has_from = false; /* it may be removed before it is read */
		stream_read_start(c->set->stream, r);
	}
	return false;
}

/* A partly filled request ends with 404, as in nats-server from 2.11.11 on (spec §9.9). It keeps the headers about the
 * pending messages that its 408 had in earlier versions. */
static void end_no_wait_requests(struct consumer *c)
{
	LIST_EACH_SAFE (node, &c->waiting) {
		struct request *q = CONTAINER_OF(node, struct request, link_by_turn);
		if (is_confirming(&q->confirmation)) continue;
		if (!q->no_wait || (!q->delivered_any && io_timer_is_armed(&q->expiry))) continue;
		const bool waits = request_await_early_acks(q);
		if (!waits) request_end(q, "404 No Messages", q->delivered_any);
	}
}

/* A reader of several partitions must not wait for this one while the others have messages. */
static void end_requests_of_withholding_consumer(struct consumer *c)
{
	const bool is_full = !has_ack_capacity(c) || where_awaits_acks(c);
	LIST_EACH_SAFE (node, &c->waiting) {
		struct request *q = CONTAINER_OF(node, struct request, link_by_turn);
		if (!q->ends_if_full || !q->no_wait || is_confirming(&q->confirmation)) continue;
		if ((is_full || q->is_now) && (q->delivered_any || !io_timer_is_armed(&q->expiry)))
			request_end(q, is_full ? PULL_STATUS_FULL : PULL_STATUS_WITHHELD, true);
	}
}

/* Reads and delivers new messages. Returns true if that was progress: more may follow at once. */
static bool deliver_new_from(struct consumer *c, struct stream_read wanted)
{
	uint64_t sent = c->sent_sseq, scanned_to = c->scanned_to;
	uint64_t count = (is_replaying(c) ? 1 : wanted_msgs(c)) + c->where.skipped_in_a_row;
	wanted.max_msgs = (uint32_t)u64_min(wanted.max_msgs, count);
	(void)deliver_from(c, NULL, wanted);
	return !c->reading && (c->sent_sseq != sent || c->scanned_to != scanned_to);
}

/* Searches the stream for messages that the interest index did not name. */
static bool search_new(struct consumer *c)
{
	uint64_t from = u64_max(u64_max(c->sent_sseq + 1, c->scanned_to), consumer_first_new_seq(c));
	uint64_t candidate = stream_next_candidate(c->set->stream, c->filters, c->config.filter_count, from, &c->work);
	if (candidate == 0) {
		c->has_caught_up = true;
		new_msgs_reached_end(c);
		return false;
	}
	if (c->work == 0 && candidate > from) { /* nothing found yet within the work of this turn */
		c->scanned_to = candidate;
		return true;
	}
	return deliver_new_from(c, (struct stream_read) { .from = from, .max_msgs = READ_MSGS });
}

/* Delivers the new messages of one read. Returns false if there are none, or if they are read from disk. */
static bool deliver_new(struct consumer *c)
{
	uint64_t last = seq_set_next(&c->last_per_subject, c->sent_sseq + 1);
	struct stream_read known = { .has_from = true };
	if (last)
		return deliver_new_from(
			c, (struct stream_read) {
				   .from = last, .has_from = stream_is_live(c->set->stream, last), .max_msgs = 1 });
	if (new_msgs_first(c, &known.from, &known.max_msgs)) return deliver_new_from(c, known);
	if (!c->new_msgs.is_complete) return search_new(c);
	c->has_caught_up = true;
	return false;
}

/* Returns true if the next new message has waited for its replay time. */
static bool has_waited_for_replay(struct consumer *c)
{
	if (c->replay_due_ns > io_now_ns(c->set->io)) return false;
	c->replay_due_ns = 0;
	return true;
}

/* Reads the keys of pending messages. Returns true if all are known. */
static bool read_keys(struct consumer *c)
{
	struct pending *p;
	while ((p = order_first_unread(c)) != NULL && !p->acking && c->work && can_deliver(c))
		(void)deliver_from(c, p, (struct stream_read) { .from = p->sseq, .max_msgs = 1 });
	return p == NULL;
}

bool consumer_deliver(struct consumer *c, uint64_t *work)
{
	if (consumer_is_frozen(c)) return false;
	consumer_push_update(c);
	uint64_t given = u64_min(*work, CONSUMER_WORK);
	bool is_unready = can_deliver(c) && (consumer_awaits_count(c) || !where_bind(c)), has_more = !is_unready;
	c->work = given;
	c->is_congested = false;
	end_last_deliveries(c);
	while (can_deliver(c) && c->work && has_more) {
		if (c->order && !read_keys(c)) {
			has_more = c->work == 0;
			break;
		}
		has_more = consumer_has_turn(c);
		struct pending *again = has_more ? next_due(c) : NULL;
		if (again && !consumer_may_redeliver(c, again->link_by_due.key)) again = NULL;
		if (!again && has_more && c->work && has_resend_capacity(c)) again = consumer_take_resent(c);
		if (again) {
			has_more = deliver_from(c, again, (struct stream_read) { .from = again->sseq, .max_msgs = 1 });
		} else if (has_more && c->work) {
			has_more = has_ack_capacity(c) && !where_awaits_acks(c) && has_waited_for_replay(c) &&
				   consumer_may_deliver_new(c) && deliver_new(c);
		}
	}
	bool more = can_deliver(c) && has_more;
	c->awaits_memory = consumer_awaits_memory(c);
	c->set->awaits_room |= c->parked.count || consumer_is_stopped_by_failures(c);
	/* requests wait if messages exist that cannot be sent yet, but not for the retry of a held key */
	bool is_blocked = c->is_congested || where_awaits_acks(c) || (!has_ack_capacity(c) && !order_is_full(c));
	bool is_withheld = is_unready || c->replay_due_ns || (is_blocked && consumer_num_pending(c) > 0) ||
			   (!has_place_for_retry(c) && first_due(&c->due) <= io_now_ns(c->set->io));
	bool has_ended = !c->reading && !more && !is_confirming(&c->confirmation);
	if (has_ended)
		c->was_blocked = !can_deliver(c) || !has_ack_capacity(c) || c->replay_due_ns || !consumer_has_turn(c);
	if (has_ended) order_end_blocked_requests(c);
	if (has_ended && !is_withheld && !order_may_deliver_soon(c)) end_no_wait_requests(c);
	if (has_ended && is_withheld && !is_unready) end_requests_of_withholding_consumer(c);
	arm_due(c);
	*work -= given - c->work;
	return more;
}

/* ---- leadership ---- */

void pending_reschedule(struct pending *p)
{
	struct consumer *c = p->consumer;
	if (p->phase == PENDING_REFUSED && !p->acking) {
		pending_park(p);
		return;
	}
	if (pending_is_parked(p) && pending_is_on_last_delivery(p)) return;
	if (pending_is_parked(p)) consumer_unschedule(p); /* max_deliver was raised */
	if (p->count == 0 && !p->acking) {
		consumer_unschedule(p);
		heap_insert(&c->due, &p->link_by_due, io_now_ns(c->set->io));
		return;
	}
	const bool is_running = p->phase == PENDING_RUNNING;
	if (p->due_ns && heap_is_linked(&p->link_by_due) && p->queue == pending_queue_for(p, is_running)) return;
	/* avoids an overflow with the longest possible ack wait */
	int64_t now = io_wall_ns(c->set->io);
	uint64_t wait = consumer_ack_wait_ns(c, p->count), passed = now > p->time_ns ? (uint64_t)(now - p->time_ns) : 0;
	uint64_t left = wait - u64_min(wait, passed);
	int64_t from_ns = time_is_ahead(p->time_ns, now) ? p->time_ns : now; /* then the delay begins again */
	if (p->due_ns) left = p->due_ns > from_ns ? (uint64_t)(p->due_ns - from_ns) : 0;
	if (pending_set_due(p, u64_max(left, 1), is_running)) arm_due(c);
}

void consumer_reschedule(struct consumer *c)
{
	LIST_EACH (node, &c->pending_by_seq) pending_reschedule(CONTAINER_OF(node, struct pending, link_by_seq));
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
static void end_requests_without_leader(struct consumer *c)
{
	char status[512];
	const char *doubt = c->waiting_count ? stream_doubt(c->set->stream) : NULL;
	if (doubt) (void)snprintf(status, sizeof status, "409 %s", doubt);
	if (doubt) consumer_end_requests(c, status);
	if (c->waiting_count && consumer_has_successor(c)) consumer_end_requests_for_successor(c);
	while (!list_is_empty(&c->waiting)) request_free(CONTAINER_OF(c->waiting.next, struct request, link_by_turn));
}

/* Discards what no applied record contains. */
static void pendings_step_down(struct consumer *c)
{
	c->due = c->deadlines = c->parked = (struct heap) { 0 };
	LIST_EACH_SAFE (node, &c->pending_by_seq) {
		struct pending *p = CONTAINER_OF(node, struct pending, link_by_seq);
		p->link_by_due = (struct heap_node) { 0 };
		list_remove_if_linked(&p->link_by_log);
		if (p->acking) c->acking_count--;
		p->acking = p->changed = false;
		p->queue = QUEUE_DUE;
		pending_release_room(p);
		p->ending = ENDING_ACKED;
		p->failure = DEAD_NONE;
		list_remove_if_linked(&p->link_by_silence);
		pending_recount(p);
		if (!p->logged) pending_free(p);
	}
	ASSERT(c->acking_count == 0 && list_is_empty(&c->unlogged) && list_is_empty(&c->awaiting_meta));
}

void consumer_lead(struct consumer *c, bool leading)
{
	struct io *io = c->set->io;
	if (!c->set->is_deleted) order_lead(c, leading);
	c->deleting = c->is_rewinding = c->has_caught_up = false;
	c->resent_from = 0;
	buf_clear(&c->late_acks);
	c->replay_sent_ns = 0;
	c->replay_due_ns = 0;
	if (!leading) {
		group_confirmation_cancel(&c->confirmation.group);
		consumer_push_end(c);
		end_requests_without_leader(c);
		io_timer_stop(io, &c->due_timer);
		io_timer_stop(io, &c->idle_timer);
		io_timer_stop(io, &c->log_timer);
		io_timer_stop(io, &c->pause_timer);
		pin_end(c, NULL);
		c->is_log_due = c->where.has_unlogged_skips = false;
		c->where.unevaluated_count = c->where.logged_unevaluated_count;
		if (!c->set->is_deleted) pendings_step_down(c);
		c->sent_cseq = c->delivered_cseq;
		c->sent_sseq = c->delivered_sseq;
		c->proposed_cseq = c->sent_cseq;
		new_msgs_forget(c);
		consumer_count_end(c, false);
		consumer_stop_lookup(c);
		return;
	}
	c->proposed_cseq = c->sent_cseq;
	consumer_pending_changed(c);
	c->is_first_count = c->is_unannounced = true;
	consumer_reschedule(c);
	consumer_await_answers(c);
	consumer_push_begin(c);
	consumer_resume_later(c);
	consumer_restart_idle_timer(c);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Pulls from a feed's consumer, hands each message to a member, and passes acks back. The consumer enforces max_in_flight
 * (the sum over the ready members is its max_ack_pending) and redelivers; this file records only who holds a message. */
#include "leader.h"

#define PULL_WAIT_NS SECONDS(2)
#define PULL_BYTES (8 * MIB)
#define HOLD_GRACE_NS SECONDS(30)
enum { PULL_MSGS = 8192 };

static struct slice held_key(const void *item) { return map_key_u64(&((const struct held_message *)item)->seq); }
static struct stan_member *member_at(struct list *link) { return CONTAINER_OF(link, struct stan_member, link_by_feed); }

static void held_message_free(struct held_message *h)
{
	(void)map_del(&h->member->feed->held, map_key_u64(&h->seq));
	list_remove(&h->link);
	h->member->held_count--;
	pool_put(&h->member->feed->leader->held_pool, h);
}

bool deliveries_is_held(const struct stan_feed *f, uint64_t seq)
{
	return map_get(&f->held, map_key_u64(&seq)) != NULL;
}

void deliveries_release(struct stan_member *m)
{
	if (m->held_count) m->feed->repeat_from = 1;
	LIST_EACH_SAFE (at, &m->held) held_message_free(CONTAINER_OF(at, struct held_message, link));
}

/* ---- acks ---- */

/* Of the numbers in an ack's subject, the consumer needs only the sequence. Each subject is new to the router's cache, so an
 * ack for a stream that this node leads goes to the consumer directly. */
static void consumer_send_ack(struct stan_feed *f, uint64_t seq, struct slice kind)
{
	struct stan_account *a = f->leader->account;
	struct station *s = stations_find(a->stan->parts.stations, a->account->name, buf_slice(&f->stream));
	struct buf *subject = &f->leader->subject;
	bool leads = s && stream_is_leader(station_stream(s)) && !stream_doubt(station_stream(s)) &&
		     (!a->stan->parts.membership || station_is_trusted(s));
	buf_clear(subject);
	if (!leads) {
		buf_append_slice(subject, SLICE("$JS.ACK."));
		buf_append_slice(subject, buf_slice(&f->stream));
		buf_append_byte(subject, '.');
		buf_append_slice(subject, buf_slice(&f->consumer));
		buf_append_byte(subject, '.');
	}
	buf_append_slice(subject, SLICE("1."));
	buf_append_u64(subject, seq);
	buf_append_slice(subject, SLICE(".0.0.0"));
	if (leads) {
		(void)consumers_ack(
			station_consumers(s), buf_slice(&f->consumer), buf_slice(subject), kind, SLICE_NULL, NULL);
		return;
	}
	enum err e = local_publish(
		&f->leader->account->server, &(struct local_msg) { .subject = buf_slice(subject), .payload = kind });
	ASSERT(e == OK);
}

void deliveries_repeat(struct stan_feed *f, uint64_t seq) { consumer_send_ack(f, seq, SLICE("-NAK 0s")); }

/* Stored users and the grants of JWTs may be unknown for a moment, so a missing user only suspends the subscription. */
static bool member_may_read(struct stan_member *m)
{
	struct stan_client *c = m->client;
	struct stan_account *a = c->leader->account;
	if (c->rights.authority == LOCAL_ENDED) local_close(&c->rights);
	if (c->rights.authority == LOCAL_CLOSED &&
		!local_open_as_user(&c->rights, a->stan->parts.stations->locals, a->account, buf_slice(&c->user)))
		return false;
	return !c->rights.session.permissions ||
	       auth_may_read_channel(&c->rights.session, &channel_get(a, buf_slice(&m->feed->channel))->rights);
}

/* As in the old server, a member may acknowledge a message that has gone to another member since. */
void deliveries_ack(struct stan_member *m, uint64_t seq)
{
	struct held_message *h = map_get(&m->feed->held, map_key_u64(&seq));
	if (!m->is_reachable && !member_may_read(m)) return;
	if (h) held_message_free(h);
	consumer_send_ack(m->feed, seq, SLICE_NULL);
}

/* ---- members ---- */

/* A message that has left the stream is not delivered again, and its client may never acknowledge it. */
static void member_drop_stale(struct stan_member *m, uint64_t now_ns)
{
	LIST_EACH_SAFE (at, &m->held) {
		struct held_message *h = CONTAINER_OF(at, struct held_message, link);
		if (now_ns - h->sent_ns < SECONDS(m->ack_wait_s) + HOLD_GRACE_NS) return;
		held_message_free(h);
	}
}

void deliveries_review(struct stan_feed *f)
{
	struct stan_account *a = f->leader->account;
	uint64_t repeat_from = f->repeat_from;
	int64_t capacity = 0;
	bool has_responsive = false;
	f->reviewed_ns = io_now_ns(stan_io(a));
	LIST_EACH (at, &f->members) {
		struct stan_member *m = member_at(at);
		m->is_reachable = m->is_started && member_may_read(m) &&
				  router_has_interest(&a->account->router, buf_slice(&m->inbox), SLICE_NULL);
		has_responsive |= m->is_reachable && m->client->missed_count == 0;
		if (!m->is_reachable) deliveries_release(m);
		member_drop_stale(m, f->reviewed_ns);
	}
	LIST_EACH (at, &f->members) {
		struct stan_member *m = member_at(at);
		m->is_ready = m->is_reachable && (m->client->missed_count == 0 || !has_responsive);
		if (m->is_ready) capacity += m->max_in_flight;
	}
	if (capacity == 0 && local_sub_is_active(&f->pull)) {
		local_unsubscribe(&f->pull);
		f->repeat_from = 1;
	}
	if (capacity != f->capacity || repeat_from != f->repeat_from) feed_wake(f);
	f->capacity = capacity;
}

/* A connection that breaks loses deliveries and acks, and may be back before the next review. */
static void member_on_interest(struct router_watch *w, bool is_subscribed)
{
	struct stan_member *m = CONTAINER_OF(w, struct stan_member, watch);
	if (!is_subscribed) deliveries_release(m);
	m->feed->reviewed_ns = 0;
	feed_wake(m->feed);
}

void deliveries_watch_inbox(struct stan_member *m)
{
	m->watch.on_change = member_on_interest;
	(void)router_watch_add(&m->feed->leader->account->account->router, &m->watch, buf_slice(&m->inbox), SLICE_NULL);
}

static bool member_has_room(const struct stan_member *m) { return m->held_count < m->max_in_flight; }

/* Returns the ready member with room that holds the fewest messages. If none has room, a message stays with its holder. */
static struct stan_member *feed_choose_member(struct stan_feed *f, struct stan_member *holder)
{
	struct stan_member *best = NULL;
	LIST_EACH (at, &f->members) {
		struct stan_member *m = member_at(at);
		if (!m->is_ready) continue;
		bool is_like_best = best && member_has_room(m) == member_has_room(best);
		if (!best || (is_like_best ? m->held_count < best->held_count : member_has_room(m))) best = m;
	}
	if (best && holder && holder->is_ready && !member_has_room(best)) best = holder;
	if (!best) return NULL;
	list_remove(&best->link_by_feed); /* equal members take turns */
	list_push_back(&f->members, &best->link_by_feed);
	return best;
}

/* ---- deliveries ---- */

struct delivery_numbers {
	uint64_t count, seq, consumer_seq, time_ns;
};

static bool delivery_numbers_parse(const struct stan_feed *f, struct slice reply, struct delivery_numbers *d)
{
	uint64_t *numbers[] = { &d->count, &d->seq, &d->consumer_seq, &d->time_ns };
	size_t at = strlen("$JS.ACK.") + f->stream.n + 1 + f->consumer.n + 1;
	struct slice token;
	for (size_t i = 0; i < COUNT_OF(numbers); i++)
		if (!subject_next(reply, &at, &token) || slice_to_u64(token, numbers[i]) != OK) return false;
	return true;
}

static void member_hold(struct stan_member *m, uint64_t seq)
{
	struct held_message *h = pool_get(&m->feed->leader->held_pool);
	*h = (struct held_message) { .seq = seq, .member = m, .sent_ns = io_now_ns(stan_io(m->feed->leader->account)) };
	list_push_back(&m->held, &h->link);
	m->held_count++;
	map_put(&m->feed->held, h);
}

/* The consumer has the shortest ack_wait of a queue group; a member with a longer one postpones the redelivery. */
static void member_extend_ack_wait(struct stan_member *m, uint64_t seq)
{
	struct buf nak = { 0 };
	if (m->feed->queue.n == 0 || json_get_number(m->feed->config, "ack_wait") == m->ack_wait_s * (int64_t)NS_PER_S)
		return;
	buf_printf(&nak, "-NAK %llds", (long long)m->ack_wait_s);
	consumer_send_ack(m->feed, seq, buf_slice(&nak));
	buf_deinit(&nak);
}

static void feed_on_delivery(struct local_sub *pull, const struct local_msg *msg)
{
	struct stan_feed *f = CONTAINER_OF(pull, struct stan_feed, pull);
	struct stan_account *a = f->leader->account;
	struct buf *b = &f->leader->body;
	struct delivery_numbers d;
	if (!delivery_numbers_parse(f, msg->reply, &d)) return;
	if (f->reviewed_ns != io_now_ns(stan_io(a))) deliveries_review(f); /* rights may have changed */
	struct held_message *h = map_get(&f->held, map_key_u64(&d.seq));
	struct stan_member *m = feed_choose_member(f, h ? h->member : NULL);
	uint64_t redeliveries = u64_max(d.count, h ? 2 : 1) - 1;
	if (h) held_message_free(h);
	if (!m) return; /* the review has ended the pull */
	member_hold(m, d.seq);
	member_extend_ack_wait(m, d.seq);
	if (d.seq >= f->start.seq || f->start.position != START_SEQUENCE)
		f->start = (struct feed_start) { .position = START_SEQUENCE, .seq = d.seq + 1 };
	buf_clear(b);
	stan_put_number(b, 1, d.seq);
	stan_put_text(b, 2, buf_slice(&f->channel));
	if (msg->header.n) stan_put_text(b, 3, header_get(msg->header, STAN_REPLY_HEADER));
	stan_put_text(b, 4, msg->payload);
	stan_put_number(b, 5, d.time_ns);
	stan_put_number(b, 6, redeliveries > 0);
	stan_put_number(b, 7, u64_min(redeliveries, UINT32_MAX));
	diag_count(a->stan->diag, COUNTER_stan_delivered);
	if (redeliveries) diag_count(a->stan->diag, COUNTER_stan_redelivered);
	(void)stan_send(a, (struct reply_to) { buf_slice(&m->inbox), MSG_FOR_CLIENTS }, SLICE_NULL, buf_slice(b));
}

static void feed_on_pulled(struct local_sub *pull, enum err why)
{
	feed_on_pull_end(CONTAINER_OF(pull, struct stan_feed, pull), why);
}

static bool feed_is_backed_up(struct stan_feed *f)
{
	LIST_EACH (at, &f->members) {
		const struct stan_member *m = member_at(at);
		if (m->is_ready && !router_is_backed_up(&f->leader->account->account->router, buf_slice(&m->inbox)))
			return false;
	}
	return true;
}

void deliveries_pull(struct stan_feed *f)
{
	struct stan_account *a = f->leader->account;
	int64_t batch_max = stations_limits(a->stan->parts.stations, a->account)->max_request_batch;
	if (local_sub_is_active(&f->pull)) return;
	if (feed_is_backed_up(f)) {
		io_timer_start(stan_io(a), &f->timer, STAN_POLL_NS);
		return;
	}
	const struct local_pull pull = { .stream = buf_slice(&f->stream),
		.consumer = buf_slice(&f->consumer),
		.msgs_max = batch_max > 0 && batch_max < PULL_MSGS ? (uint32_t)batch_max : PULL_MSGS,
		.bytes_max = PULL_BYTES + a->stan->parts.conf->max_payload_bytes,
		.wait_ns = PULL_WAIT_NS };
	enum err e = local_pull(&a->server, &f->pull, &pull);
	ASSERT(e == OK);
}

void deliveries_init(struct stan_feed *f)
{
	f->pull = (struct local_sub) { .on_msg = feed_on_delivery, .on_end = feed_on_pulled };
	map_init(&f->held, f->leader->account->stan->seed, held_key);
}

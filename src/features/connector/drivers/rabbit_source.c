/* SPDX-License-Identifier: Apache-2.0 */
/* Consumes a queue, and acknowledges the messages of a batch when it is synced.
 *
 * A quorum queue drops a message that has come back too often, and each end of a connection gives back all that are not
 * acknowledged. The broker also ends a connection that holds messages for long. So a source that cannot go on gives its
 * messages back once, and has no consumer while it waits. It then starts with one message at a time, and holds at most a
 * quarter of what it has stored since. Each return thus brings a message five times nearer to the head of the queue.
 *
 * A stream queue keeps its messages. The source subscribes at the last one that it has read, and so finds out whether the
 * stream still has it. */
#include <time.h>

#include "rabbit.h"

enum {
	RABBIT_POSITION_MAGIC = 0x31514d41,
	POSITION_BYTES = 48,
	HOLD_S = 10,          /* without a read. The broker ends a connection that takes no data for 30 s */
	CLASSIC_HOLD_S = 600, /* such a queue counts no deliveries, and may be deleted with its last consumer */
	STORED_PER_HELD = 4,
	RETRY_S = 60, /* of a message that blocks the source; each further pause is four times as long */
	RETRY_STEPS_MAX = 6,
	EARLY_RETRIES_MAX = 3, /* after the queue has become shorter */
	EMPTY_MS = 2000,       /* without a delivery, after which the queue counts as empty */
	ANCHOR_MS = 5000,
	LAG_MS = 2000,
	TRUSTED_JUMP_MAX = 100, /* offsets, within ANCHOR_MS of a check */
	DIGESTED_BYTES = 1024,

};

struct rabbit_position {
	uint64_t tag;           /* of the last delivery; it means something only in the process that has read it */
	uint64_t next_offset;   /* in a stream: behind the last message; 0 before the first */
	uint64_t digest;        /* of that message */
	uint64_t begun_s;       /* with start=new */
	uint64_t blocked_bytes; /* of the next message, if it is above the limit */
	uint32_t blocked_count; /* how often it was fetched */
};

struct rabbit_delivery {
	struct buf header, body; /* a body above the limit is cut */
	uint64_t tag, body_bytes;
	bool is_present, has_offset;
	uint64_t offset;
};

enum rabbit_queue { QUEUE_UNKNOWN, QUEUE_CLASSIC, QUEUE_OTHER, QUEUE_STREAM };
enum rabbit_anchor {
	ANCHOR_NONE,
	ANCHOR_AWAITED, /* the next delivery should be the last message that was read */
	ANCHOR_OVERDUE, /* and the broker has answered a later request */
	ANCHOR_FOUND,   /* it was the last delivery */
	ANCHOR_LOST,    /* the next delivery is the first message of the stream */
};

struct rabbit_source {
	struct rabbit_position position;
	struct rabbit_delivery delivery; /* received, and not yet emitted */
	enum rabbit_queue queue;
	bool has_moved; /* in this read */
	size_t unsynced_count;
	uint64_t lag_ms;
	unsigned idle_s;
	/* The consumer. Tags count on through all connections: the broker's begin at `tag_base`. */
	struct rabbit_consumer {
		bool exists, is_careful;
		unsigned number, window;
		uint64_t tag_base, first_tag, received_tag, acked_tag;
		uint64_t began_ms;
	} consumer;
	enum rabbit_anchor anchor;
	uint64_t anchor_ms; /* when it is overdue, or was found */
	/* of a source that a message blocks */
	struct buf obstacle;
	uint64_t retry_ms;
	uint32_t last_count; /* of the messages in the queue */
	unsigned early_count;
};

static struct rabbit_source *rabbit_source_of(const struct driver *d) { return ((struct rabbit *)d->state)->source; }

/* ---- the position ---- */

static void source_move(struct driver *d)
{
	struct rabbit_source *s = rabbit_source_of(d);
	const struct rabbit_position *p = &s->position;
	const uint64_t fields[] = { p->tag, p->next_offset, p->digest, p->begun_s, p->blocked_bytes };
	uint8_t bytes[POSITION_BYTES];
	le32_put(bytes, RABBIT_POSITION_MAGIC);
	le32_put(bytes + 4, p->blocked_count);
	for (size_t i = 0; i < COUNT_OF(fields); i++) le64_put(bytes + 8 + 8 * i, fields[i]);
	driver_set_position(d, slice_of(bytes, sizeof bytes));
	s->unsynced_count += !s->has_moved;
	s->has_moved = true;
}

/* The position of another kind of connector counts as none. */
static struct rabbit_position position_parse(struct slice text)
{
	if (text.n != POSITION_BYTES || le32_get(text.p) != RABBIT_POSITION_MAGIC)
		return (struct rabbit_position) { 0 };
	return (struct rabbit_position) { le64_get(text.p + 8), le64_get(text.p + 16), le64_get(text.p + 24),
		le64_get(text.p + 32), le64_get(text.p + 40), le32_get(text.p + 4) };
}

/* ---- the consumer ---- */

static unsigned source_prefetch(const struct driver *d)
{
	return (unsigned)connector_option_number(d->definition, "prefetch");
}

static amqp_bytes_t rabbit_consumer_name(char text[U64_TEXT_MAX], unsigned number)
{
	return rabbit_bytes(slice_of(text, u64_text(text, number)));
}

/* Returns the broker's reply. `offset` may be NULL. */
static amqp_rpc_reply_t consumer_request(struct driver *d, unsigned window, const amqp_field_value_t *offset)
{
	const struct rabbit *r = d->state;
	struct rabbit_consumer *c = &r->source->consumer;
	amqp_table_entry_t argument = { .key = rabbit_bytes(SLICE("x-stream-offset")) };
	char name[U64_TEXT_MAX];
	if (offset) argument.value = *offset;
	c->window = window;
	c->first_tag = c->received_tag + 1;
	if (r->lib.amqp_basic_qos(r->connection, RABBIT_CHANNEL, 0, (uint16_t)window, false))
		(void)r->lib.amqp_basic_consume(r->connection, RABBIT_CHANNEL,
			rabbit_bytes(slice_of_str(d->definition->resource)), rabbit_consumer_name(name, ++c->number),
			false, false, false, (amqp_table_t) { offset != NULL, &argument });
	return r->lib.amqp_get_rpc_reply(r->connection);
}

static amqp_field_value_t stream_place(const char *name)
{
	return (amqp_field_value_t) { AMQP_FIELD_KIND_UTF8, { .bytes = rabbit_bytes(slice_of_str(name)) } };
}

static amqp_field_value_t stream_start(struct driver *d)
{
	struct rabbit_source *s = rabbit_source_of(d);
	const struct rabbit_position *p = &s->position;
	if (s->anchor == ANCHOR_LOST) return stream_place("first");
	s->anchor = p->next_offset ? ANCHOR_AWAITED : ANCHOR_NONE;
	s->anchor_ms = driver_clock_ms() + ANCHOR_MS;
	if (p->next_offset) return (amqp_field_value_t) { AMQP_FIELD_KIND_I64, { .u64 = p->next_offset - 1 } };
	if (p->begun_s) return (amqp_field_value_t) { AMQP_FIELD_KIND_TIMESTAMP, { .u64 = p->begun_s } };
	return stream_place(strcmp(connector_option(d->definition, "start"), "new") == 0 ? "next" : "first");
}

/* No request of AMQP returns the type of a queue, but RabbitMQ refuses an offset unless it is a stream. */
static bool consumer_try_stream(struct driver *d, const amqp_field_value_t *offset)
{
	struct rabbit_source *s = rabbit_source_of(d);
	struct slice text;
	s->queue = QUEUE_OTHER;
	if (!slice_eq(rabbit_server_property(d->state, "product"), SLICE("RabbitMQ"))) return true;
	const amqp_rpc_reply_t reply = consumer_request(d, source_prefetch(d), offset);
	if (reply.reply_type != AMQP_RESPONSE_SERVER_EXCEPTION ||
		rabbit_closing_code(&reply.reply, &text) != AMQP_PRECONDITION_FAILED ||
		!memmem(text.p, text.n, "x-stream-offset", strlen("x-stream-offset"))) {
		s->queue = QUEUE_STREAM;
		return rabbit_check_reply(d, "the queue cannot be read", reply);
	}
	if (memmem(text.p, text.n, "type rabbit_classic_queue", strlen("type rabbit_classic_queue")))
		s->queue = QUEUE_CLASSIC;
	s->anchor = ANCHOR_NONE;
	return rabbit_reopen_channel(d);
}

static bool consumer_begin(struct driver *d)
{
	struct rabbit_source *s = rabbit_source_of(d);
	struct rabbit_consumer *c = &s->consumer;
	if (s->queue == QUEUE_UNKNOWN || s->queue == QUEUE_STREAM) {
		const amqp_field_value_t offset = stream_start(d);
		if (!consumer_try_stream(d, &offset)) return false;
	}
	c->exists = true;
	c->began_ms = driver_clock_ms();
	if (s->queue == QUEUE_STREAM) return true;
	s->anchor = ANCHOR_NONE;
	s->position.next_offset = 0;
	return rabbit_check_reply(
		d, "the queue cannot be read", consumer_request(d, c->is_careful ? 1 : source_prefetch(d), NULL));
}

/* A window cannot be changed, so another consumer takes over. The old one has no room, so no delivery can overtake. */
static bool consumer_widen(struct driver *d)
{
	struct rabbit_consumer *c = &rabbit_source_of(d)->consumer;
	const unsigned prefetch = source_prefetch(d);
	const unsigned window = (unsigned)u64_min((c->acked_tag - c->tag_base) / STORED_PER_HELD, prefetch);
	char name[U64_TEXT_MAX];
	if (c->window == prefetch || (window < 2 * c->window && window < prefetch) ||
		c->received_tag - u64_max(c->acked_tag, c->first_tag - 1) < c->window)
		return true;
	amqp_basic_cancel_t old = { rabbit_consumer_name(name, c->number), .nowait = false };
	return rabbit_check_reply(d, "the queue cannot be read", consumer_request(d, window, NULL)) &&
	       rabbit_send(d, RABBIT_CHANNEL, AMQP_BASIC_CANCEL_METHOD, &old);
}

/* Gives back all messages that are not acknowledged. */
static bool consumer_end(struct driver *d)
{
	struct rabbit_source *s = rabbit_source_of(d);
	const uint64_t tag = s->consumer.received_tag;
	s->consumer =
		(struct rabbit_consumer) { .is_careful = true, .tag_base = tag, .received_tag = tag, .acked_tag = tag };
	s->delivery.is_present = false;
	return rabbit_reconnect(d);
}

/* ---- deliveries ---- */

static void delivery_find_offset(struct rabbit_delivery *m, const amqp_basic_properties_t *all)
{
	m->has_offset = false;
	for (int i = 0; (all->_flags & AMQP_BASIC_HEADERS_FLAG) && i < all->headers.num_entries; i++) {
		const amqp_table_entry_t *entry = &all->headers.entries[i];
		if (!slice_eq(rabbit_slice(entry->key), SLICE("x-stream-offset")) ||
			entry->value.kind != AMQP_FIELD_KIND_I64 || entry->value.value.i64 < 0)
			continue;
		m->has_offset = true;
		m->offset = (uint64_t)entry->value.value.i64;
	}
}

static uint64_t delivery_digest(const struct rabbit_delivery *m)
{
	return hash_bytes(m->body.p, size_min(m->body.n, DIGESTED_BYTES), m->body_bytes);
}

static bool delivery_receive(struct driver *d, const amqp_basic_deliver_t *method)
{
	struct rabbit_source *s = rabbit_source_of(d);
	struct rabbit_delivery *m = &s->delivery;
	const amqp_basic_properties_t *properties;
	buf_clear(&m->header);
	buf_clear(&m->body);
	m->tag = s->consumer.received_tag = s->consumer.tag_base + method->delivery_tag;
	rabbit_describe_delivery(&m->header, method);
	if (!rabbit_receive_properties(d, &properties, &m->body_bytes)) return false;
	rabbit_describe_properties(&m->header, properties);
	delivery_find_offset(m, properties);
	m->has_offset &= s->queue == QUEUE_STREAM;
	m->is_present = rabbit_receive_body(d, m->body_bytes, &m->body, size_max(d->msg_bytes_max + 1, DIGESTED_BYTES));
	return m->is_present;
}

/* Sets *is_idle if nothing has arrived. */
static bool rabbit_source_receive(struct driver *d, int wait_ms, bool *is_idle)
{
	amqp_method_t method;
	struct slice text;
	if (!rabbit_receive(d, wait_ms, &method)) return false;
	*is_idle = method.id == 0;
	if (method.id == AMQP_BASIC_DELIVER_METHOD) return delivery_receive(d, method.decoded);
	if (method.id == AMQP_BASIC_CANCEL_METHOD)
		return driver_fail(d, "the broker has closed the channel: the queue was deleted, or its node is down");
	return !rabbit_closing_code(&method, &text) ||
	       driver_fail(d, "the broker has closed the channel: %.*s", SLICE_FMT(text));
}

/* ---- a stream ---- */

static bool stream_restart(struct driver *d)
{
	rabbit_source_of(d)->anchor = ANCHOR_LOST;
	return consumer_end(d);
}

static void stream_report_gap(struct driver *d)
{
	struct rabbit_source *s = rabbit_source_of(d);
	const unsigned long long next = s->position.next_offset, offset = s->delivery.offset;
	if (offset > next)
		driver_missed(d, offset - next, "the stream %s removed the offsets %llu to %llu before they were read",
			d->definition->resource, next, offset - 1);
	if (offset < next)
		driver_missed(d, 0,
			"the stream %s was created again after it was read up to offset %llu; it is read from its "
			"beginning",
			d->definition->resource, next - 1);
	s->position.next_offset = offset;
	source_move(d);
}

/* Compares the delivery with the position, and drops it if it is not the next message. */
static bool stream_check_delivery(struct driver *d)
{
	struct rabbit_source *s = rabbit_source_of(d);
	struct rabbit_delivery *m = &s->delivery;
	const uint64_t next = s->position.next_offset;
	const enum rabbit_anchor anchor = s->anchor;
	s->anchor = ANCHOR_NONE;
	if (!m->has_offset || next == 0 || anchor == ANCHOR_FOUND) return true;
	if (anchor == ANCHOR_NONE) {
		/* The offsets that other consumers store in the stream leave holes too. A new subscription tells which it is. */
		const bool is_trusted =
			m->offset - next <= TRUSTED_JUMP_MAX && driver_clock_ms() < s->anchor_ms + ANCHOR_MS;
		return m->offset <= next || is_trusted || consumer_end(d);
	}
	if (anchor == ANCHOR_LOST || m->offset >= next) {
		stream_report_gap(d);
		return true;
	}
	if (m->offset != next - 1 || delivery_digest(m) != s->position.digest) return stream_restart(d);
	s->anchor = ANCHOR_FOUND;
	s->anchor_ms = driver_clock_ms();
	s->position.tag = m->tag;
	m->is_present = false;
	source_move(d);
	return true;
}

/* A stream that ends before the offset delivers nothing until it has reached it. */
static bool stream_check_silence(struct driver *d)
{
	const struct rabbit *r = d->state;
	struct rabbit_source *s = r->source;
	if ((s->anchor != ANCHOR_AWAITED && s->anchor != ANCHOR_OVERDUE) || driver_clock_ms() < s->anchor_ms)
		return true;
	if (s->anchor == ANCHOR_OVERDUE) return stream_restart(d);
	(void)r->lib.amqp_basic_qos(r->connection, RABBIT_CHANNEL, 0, (uint16_t)s->consumer.window, false);
	s->anchor = ANCHOR_OVERDUE;
	s->anchor_ms = driver_clock_ms() + EMPTY_MS;
	return rabbit_check_reply(d, "the queue cannot be read", r->lib.amqp_get_rpc_reply(r->connection));
}

/* ---- a message that blocks the source ---- */

/* The obstacle is set. The position makes later processes fetch only this message. */
static void source_block(struct driver *d, uint64_t bytes)
{
	struct rabbit_source *s = rabbit_source_of(d);
	const unsigned steps = (unsigned)u64_min(s->position.blocked_count++, RETRY_STEPS_MAX);
	s->position.blocked_bytes = bytes;
	s->retry_ms = driver_deadline_ms((unsigned)RETRY_S << 2 * steps);
	s->last_count = 0;
	source_move(d);
}

static void source_unblock(struct rabbit_source *s)
{
	s->position.blocked_bytes = s->position.blocked_count = 0;
	s->early_count = 0;
}

static void rabbit_report_lag(struct driver *d, bool is_at_end)
{
	struct rabbit *r = d->state;
	struct rabbit_source *s = r->source;
	struct source_lag lag = { -1, -1, -1 };
	if (s->queue == QUEUE_STREAM || r->length.state == RABBIT_REFUSED) {
		/* A probe finds the end of a stream. */
		if ((s->queue == QUEUE_STREAM && !is_at_end) || driver_clock_ms() - s->lag_ms < LAG_MS) return;
		if (s->queue == QUEUE_STREAM) lag.msgs = 0;
	} else if (r->length.is_new) {
		lag.msgs = (int64_t)r->length.count + s->delivery.is_present;
	} else {
		return;
	}
	r->length.is_new = false;
	s->lag_ms = driver_clock_ms();
	driver_set_lag(d, lag);
}

/* Keeps the connection alive while the source is not read, or is blocked. */
static bool source_rest(struct driver *d, bool may_hold)
{
	struct rabbit *r = d->state;
	struct rabbit_source *s = r->source;
	const amqp_frame_t heartbeat = { .frame_type = AMQP_FRAME_HEARTBEAT };
	bool is_idle;
	if (s->consumer.exists && (may_hold || s->unsynced_count)) /* its messages stay in the socket */
		return rabbit_check_status(
			d, "the connection has ended", r->lib.amqp_send_frame(r->connection, &heartbeat));
	if (s->consumer.exists && !consumer_end(d)) return false;
	if (!rabbit_source_receive(d, 0, &is_idle) || !rabbit_ask_length(d)) return false;
	if (s->obstacle.n && s->queue != QUEUE_STREAM && r->length.is_new) {
		if (r->length.count < s->last_count && s->early_count < EARLY_RETRIES_MAX && s->retry_ms) {
			s->early_count++;
			s->retry_ms = 0;
		}
		s->last_count = r->length.count;
	}
	rabbit_report_lag(d, false);
	return true;
}

/* ---- operations ---- */

/* Returns false if the delivery stays for a later read. */
static bool source_emit(struct driver *d)
{
	struct rabbit_source *s = rabbit_source_of(d);
	struct rabbit_delivery *m = &s->delivery;
	if (driver_must_wait_for(d, buf_slice(&m->header), m->body.n, &s->obstacle)) {
		source_block(d, m->header.n + m->body_bytes);
		return false;
	}
	if (!driver_emit(d, buf_slice(&m->header), buf_slice(&m->body))) return false;
	m->is_present = false;
	s->position.tag = m->tag;
	if (m->has_offset) {
		s->position.next_offset = m->offset + 1;
		s->position.digest = delivery_digest(m);
	}
	source_unblock(s);
	source_move(d);
	return true;
}

/* The library refuses, for example, properties that exceed a frame. It would do so at each new connection. */
static bool source_on_failure(struct driver *d)
{
	const struct rabbit *r = d->state;
	if (r->status != AMQP_STATUS_BAD_AMQP_DATA) return false;
	buf_append_str(&r->source->obstacle, "librabbitmq cannot decode the next message: remove it from the queue");
	source_block(d, UINT64_MAX);
	return true;
}

static bool source_on_silence(struct driver *d)
{
	struct rabbit_source *s = rabbit_source_of(d);
	const bool is_settled = driver_clock_ms() - s->consumer.began_ms >= EMPTY_MS;
	if (s->position.blocked_bytes && is_settled) {
		source_unblock(s);
		source_move(d);
	}
	rabbit_report_lag(
		d, is_settled && !s->unsynced_count && (s->anchor == ANCHOR_NONE || s->anchor == ANCHOR_FOUND));
	return stream_check_silence(d);
}

static bool source_fill_batch(struct driver *d)
{
	struct rabbit *r = d->state;
	struct rabbit_source *s = r->source;
	bool may_wait = !s->delivery.is_present, is_idle = false;
	for (int i = 0; i < 2 * FLOW_SOURCE_MSGS_MAX && s->consumer.exists; i++) {
		if (s->delivery.is_present && !source_emit(d)) break;
		if (!rabbit_source_receive(d, 0, &is_idle)) return source_on_failure(d);
		if (s->delivery.is_present && !(stream_check_delivery(d) && (!s->consumer.exists || consumer_widen(d))))
			return false;
		if (is_idle && !(may_wait && driver_wait(d, r->lib.amqp_get_sockfd(r->connection), DRIVER_READ_MS)))
			return !may_wait || source_on_silence(d);
		may_wait = false;
	}
	return true;
}

bool rabbit_read(struct driver *d)
{
	struct rabbit_source *s = rabbit_source_of(d);
	s->has_moved = false;
	s->idle_s = 0;
	if (s->obstacle.n && !source_rest(d, false)) return false;
	if (s->obstacle.n && (s->consumer.exists || driver_clock_ms() < s->retry_ms))
		return driver_stall(d, "%s", buf_str(&s->obstacle));
	buf_clear(&s->obstacle);
	if (!s->consumer.exists && !consumer_begin(d)) return false;
	if (!s->position.begun_s && strcmp(connector_option(d->definition, "start"), "new") == 0) {
		s->position.begun_s = (uint64_t)time(NULL);
		source_move(d);
		return true;
	}
	if (!source_fill_batch(d)) return false;
	if (s->obstacle.n) return true;
	rabbit_report_lag(d, false);
	return s->queue == QUEUE_STREAM || rabbit_ask_length(d);
}

bool rabbit_seek(struct driver *d, struct slice position)
{
	struct rabbit *r = d->state;
	struct rabbit_source *s = r->source = NEW(struct rabbit_source);
	s->position = position_parse(position);
	s->position.tag = 0;
	s->consumer.is_careful = s->position.blocked_bytes > d->msg_bytes_max &&
				 strcmp(connector_option(d->definition, "oversize"), "wait") == 0;
	return true;
}

bool rabbit_synced(struct driver *d, struct slice position)
{
	const struct rabbit *r = d->state;
	struct rabbit_consumer *c = &r->source->consumer;
	const uint64_t tag = position_parse(position).tag;
	ASSERT(r->source->unsynced_count > 0);
	r->source->unsynced_count--;
	if (tag <= c->acked_tag) return true;
	c->acked_tag = tag;
	return rabbit_check_status(d, "the connection has ended",
		r->lib.amqp_basic_ack(r->connection, RABBIT_CHANNEL, tag - c->tag_base, true));
}

bool rabbit_source_idle(struct driver *d)
{
	struct rabbit_source *s = rabbit_source_of(d);
	return source_rest(d, !s->obstacle.n && ++s->idle_s < (s->queue == QUEUE_CLASSIC ? CLASSIC_HOLD_S : HOLD_S));
}

/* ---- a probe ---- */

/* The broker delivers the last chunk of the stream, and whatever follows. */
static bool stream_measure(struct driver *d, uint64_t next_offset)
{
	struct rabbit_source *s = rabbit_source_of(d);
	const amqp_field_value_t last = stream_place("last");
	uint64_t end_offset = 0;
	bool is_idle = false;
	s->queue = QUEUE_STREAM;
	if (!rabbit_check_reply(d, "the queue cannot be read", consumer_request(d, UINT16_MAX, &last))) return false;
	for (uint64_t end_ms = driver_clock_ms() + EMPTY_MS; !is_idle && driver_clock_ms() < end_ms;) {
		if (!rabbit_source_receive(d, end_offset ? DRIVER_READ_MS : EMPTY_MS, &is_idle)) return false;
		if (s->delivery.has_offset) end_offset = s->delivery.offset + 1;
	}
	if (end_offset >= next_offset)
		driver_set_lag(d, (struct source_lag) { (int64_t)(end_offset - next_offset), -1, -1 });
	s->delivery.has_offset = false;
	return consumer_end(d);
}

bool rabbit_measure(struct driver *d, struct slice position)
{
	struct rabbit *r = d->state;
	const uint64_t next_offset = position_parse(position).next_offset;
	const amqp_table_t none = { 0 };
	if (!r->source) r->source = NEW(struct rabbit_source);
	if (next_offset) return stream_measure(d, next_offset);
	const amqp_queue_declare_ok_t *queue = r->lib.amqp_queue_declare(r->connection, RABBIT_CHANNEL,
		rabbit_bytes(slice_of_str(d->definition->resource)), true, false, false, false, none);
	if (queue) driver_set_lag(d, (struct source_lag) { queue->message_count, -1, -1 });
	return rabbit_check_reply(d, "the queue cannot be read", r->lib.amqp_get_rpc_reply(r->connection));
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Publishes persistent messages, and waits for the broker's confirms. A broker that cannot take a message closes the channel
 * without naming it; the publisher then sends the open messages one by one, until the cause is alone. */
#include "rabbit.h"
#include "thebes/base/utf8.h"

enum { CRASHES_MAX = 3 };

struct rabbit_sink {
	struct publisher publisher;
	uint64_t published_count; /* in this channel: the delivery tag of its last message */
	/* of the last message */
	bool has_own_key, is_unusual;
	unsigned crash_count; /* internal errors of the broker that it has caused alone */
};

static struct rabbit_sink *rabbit_sink_of(const struct driver *d) { return ((struct rabbit *)d->state)->sink; }

static bool sink_start_confirms(struct driver *d)
{
	const struct rabbit *r = d->state;
	r->sink->published_count = 0;
	(void)r->lib.amqp_confirm_select(r->connection, RABBIT_CHANNEL);
	return rabbit_check_reply(d, "the broker does not confirm messages", r->lib.amqp_get_rpc_reply(r->connection));
}

/* ---- publishing ---- */

static struct slice sink_routing_key(const struct driver *d, const struct flow_msg *msg, struct buf *scratch)
{
	const char *header = connector_option(d->definition, "routing_header");
	const char *fixed = connector_option(d->definition, "routing_key");
	const struct slice chosen = header ? connector_header_find(msg->header, header) : SLICE_NULL;
	rabbit_sink_of(d)->has_own_key = chosen.p || msg->option.n;
	if (chosen.p) return flow_bytes_decode(chosen, scratch);
	if (msg->option.n) return msg->option;
	return fixed ? slice_of_str(fixed) : msg->subject;
}

static bool sink_publish(struct driver *d, const struct flow_msg *msg, uint64_t *id, struct buf *why)
{
	const struct rabbit *r = d->state;
	const bool is_mandatory = strcmp(connector_option(d->definition, "unroutable"), "refuse") == 0;
	struct rabbit_properties properties;
	struct buf scratch = { 0 };
	struct slice exchange = connector_resource(d->definition, msg), key = sink_routing_key(d, msg, &scratch);
	int status = AMQP_STATUS_OK;
	if (slice_eq(exchange, SLICE(RABBIT_DEFAULT_EXCHANGE))) exchange = SLICE("");
	if (!rabbit_properties_init(&properties, msg) || key.n > RABBIT_NAME_BYTES_MAX ||
		properties.frame_bytes > (size_t)r->lib.amqp_get_frame_max(r->connection)) {
		buf_append_str(why, "the routing key or the headers are too long for AMQP");
	} else if (exchange.n > RABBIT_NAME_BYTES_MAX) {
		buf_append_str(why, "the name of the exchange is too long for AMQP");
	} else {
		status = r->lib.amqp_basic_publish(r->connection, RABBIT_CHANNEL, rabbit_bytes(exchange),
			rabbit_bytes(key), is_mandatory, false, &properties.all, rabbit_bytes(msg->payload));
		*id = ++r->sink->published_count;
		r->sink->is_unusual = properties.is_unusual || !utf8_is_valid(key);
	}
	rabbit_properties_deinit(&properties);
	buf_deinit(&scratch);
	return rabbit_check_status(d, "the connection has ended", status);
}

/* ---- answers ---- */

static void sink_on_confirm(struct driver *d, uint64_t tag, bool is_multiple, enum publisher_answer answer)
{
	struct rabbit_sink *s = rabbit_sink_of(d);
	const struct slice reason = answer == PUBLISHER_TAKEN
					    ? SLICE_NULL
					    : SLICE("the broker has refused a message: a queue is full or unavailable");
	s->crash_count = 0;
	if (is_multiple)
		publisher_answer_until(&s->publisher, tag ? tag : UINT64_MAX, answer, reason);
	else
		publisher_answer(&s->publisher, tag, answer, reason);
}

/* A message that reaches no queue comes back before its confirm. */
static bool sink_on_return(struct driver *d, const amqp_basic_return_t *returned)
{
	struct publisher *publisher = &rabbit_sink_of(d)->publisher;
	const amqp_basic_properties_t *properties;
	struct buf reason = { 0 };
	uint64_t body_bytes, id = 0;
	buf_printf(&reason, "exchange %.*s has no queue for the routing key %.*s (%.*s)",
		SLICE_FMT(returned->exchange.len ? rabbit_slice(returned->exchange) : SLICE(RABBIT_DEFAULT_EXCHANGE)),
		SLICE_FMT(rabbit_slice(returned->routing_key)), SLICE_FMT(rabbit_slice(returned->reply_text)));
	bool is_fine = rabbit_receive_properties(d, &properties, &body_bytes);
	if (is_fine && (properties->_flags & AMQP_BASIC_MESSAGE_ID_FLAG))
		id = publisher_id_of(publisher, rabbit_slice(properties->message_id));
	if (id) publisher_answer(publisher, id, PUBLISHER_REJECTED, buf_slice(&reason));
	buf_deinit(&reason);
	return is_fine && rabbit_receive_body(d, body_bytes, NULL, 0) &&
	       (id || driver_fail(d, "the broker has returned a message that was not sent"));
}

/* Returns true if the error is that of the lone message, and not one that all messages would get. */
static bool sink_blames_message(const struct driver *d, unsigned code, struct slice text)
{
	struct rabbit_sink *s = rabbit_sink_of(d);
	switch (code) {
	case AMQP_PRECONDITION_FAILED:
	case AMQP_CONTENT_TOO_LARGE: return true;
	case AMQP_NOT_FOUND: return d->definition->is_computed;
	case AMQP_ACCESS_REFUSED:
		return d->definition->is_computed ||
		       (s->has_own_key && slice_has_prefix(text, SLICE("ACCESS_REFUSED - ")) &&
			       memmem(text.p, text.n, "to topic '", strlen("to topic '")));
	/* A stream queue crashes the channel on properties that it cannot convert. */
	case AMQP_INTERNAL_ERROR: return s->is_unusual && ++s->crash_count >= CRASHES_MAX;
	default: return false;
	}
}

static bool sink_on_close(struct driver *d, const amqp_method_t *method)
{
	struct rabbit_sink *s = rabbit_sink_of(d);
	struct buf reason = { 0 };
	struct slice text;
	const unsigned code = rabbit_closing_code(method, &text);
	const bool is_channel = method->id == AMQP_CHANNEL_CLOSE_METHOD;
	if (!is_channel && code != AMQP_INTERNAL_ERROR)
		return driver_fail(d, "the broker has closed the connection: %.*s", SLICE_FMT(text));
	const bool is_rejected = publisher_has_lone_message(&s->publisher) && sink_blames_message(d, code, text);
	buf_printf(&reason, "%s: %.*s",
		is_rejected ? "the broker refused the message" : "the broker has closed the channel", SLICE_FMT(text));
	publisher_answer_until(
		&s->publisher, UINT64_MAX, is_rejected ? PUBLISHER_REJECTED : PUBLISHER_REFUSED, buf_slice(&reason));
	buf_deinit(&reason);
	if (is_rejected) s->crash_count = 0;
	if (!is_channel) buf_clear(&s->publisher.obstacle);
	return (is_channel ? rabbit_reopen_channel(d) : rabbit_reconnect(d)) && sink_start_confirms(d);
}

static bool sink_on_method(struct driver *d, const amqp_method_t *method)
{
	struct buf *obstacle = &rabbit_sink_of(d)->publisher.obstacle;
	const amqp_basic_ack_t *ack = method->decoded;
	const amqp_basic_nack_t *nack = method->decoded;
	switch (method->id) {
	case AMQP_BASIC_ACK_METHOD: sink_on_confirm(d, ack->delivery_tag, ack->multiple, PUBLISHER_TAKEN); break;
	case AMQP_BASIC_NACK_METHOD: sink_on_confirm(d, nack->delivery_tag, nack->multiple, PUBLISHER_REFUSED); break;
	case AMQP_BASIC_RETURN_METHOD: return sink_on_return(d, method->decoded);
	case AMQP_CHANNEL_CLOSE_METHOD:
	case AMQP_CONNECTION_CLOSE_METHOD: return sink_on_close(d, method);
	case AMQP_CONNECTION_BLOCKED_METHOD:
		buf_clear(obstacle);
		buf_printf(obstacle, "the broker blocks publishers: %.*s",
			SLICE_FMT(rabbit_slice(((const amqp_connection_blocked_t *)method->decoded)->reason)));
		break;
	case AMQP_CONNECTION_UNBLOCKED_METHOD: buf_clear(obstacle); break;
	default: break;
	}
	return true;
}

static bool sink_receive(struct driver *d, int wait_ms)
{
	for (amqp_method_t method;; wait_ms = 0) {
		if (!rabbit_receive(d, wait_ms, &method)) return false;
		if (method.id == 0) return true;
		if (!sink_on_method(d, &method)) return false;
	}
}

/* ---- operations ---- */

bool rabbit_sink_open(struct driver *d)
{
	static const struct publisher_ops ops = { sink_publish, sink_receive };
	struct rabbit *r = d->state;
	r->sink = NEW(struct rabbit_sink);
	publisher_init(&r->sink->publisher, &ops);
	return sink_start_confirms(d);
}

bool rabbit_write(struct driver *d, const struct flow_msg *msgs, size_t count)
{
	return publisher_write(&rabbit_sink_of(d)->publisher, d, msgs, count);
}

bool rabbit_sink_idle(struct driver *d) { return sink_receive(d, 0); }

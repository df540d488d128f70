/* SPDX-License-Identifier: Apache-2.0 */
/* The spans `deliver` and `ack` of a message with a sampled traceparent. The first lasts while the message waits for
 * the consumer, the second while a client has it. A new leader has no `ack` span for the deliveries of the old one. */
#include "delivery/deliver.h"
#include "delivery/delivery.h"

#include "thebes/tracing.h"

void consumers_set_tracer(struct consumers *consumers, struct tracer *tracer) { consumers->tracer = tracer; }

static struct span consumer_span(const struct consumer *c, enum span_kind kind, uint64_t seq, uint64_t deliveries)
{
	return (struct span) { .kind = kind,
		.end_ns = io_wall_ns(c->set->io),
		.account = c->set->account->name,
		.stream = slice_of_str(stream_config(c->set->stream)->name),
		.group = c->name,
		.seq = seq,
		.deliveries = deliveries };
}

void pending_end_span(struct pending *p, const char *outcome, const char *error)
{
	struct delivery_trace *trace = p->trace;
	if (trace->ended_ns) return;
	struct span span = consumer_span(p->consumer, SPAN_ACK, p->sseq, trace->count);
	span.parent = trace->inside;
	span.id = trace_context_child(&trace->inside, SLICE_NULL, 0).span_id;
	span.start_ns = trace->sent_ns;
	span.outcome = outcome;
	span.error = error;
	trace->ended_ns = span.end_ns;
	if (p->consumer->set->tracer) tracer_add(p->consumer->set->tracer, &span);
}

void pending_end_span_late(struct pending *p) { pending_end_span(p, "timeout", "not acknowledged in time"); }

/* The sequence of the delivery and the time of creation make the id unique, also after a reset of the group. */
void consumer_trace_delivery(struct consumer *c, const struct stream_msg *m)
{
	struct trace_context producer;
	if (m->header.n == 0 || !trace_context_parse(m->header, &producer) || !producer.is_sampled) return;
	struct pending *p = c->config.ack_policy == ACK_NONE ? NULL : pending_find(c, m->seq);
	if (p && p->trace) pending_end_span_late(p);
	struct span span = consumer_span(c, SPAN_DELIVER, m->seq, p ? p->count : 1);
	span.parent = trace_context_child(&producer, span.stream, m->seq);
	const struct trace_context inside =
		trace_context_child(&span.parent, c->name, (uint64_t)c->created_ns + c->leader.sent_cseq);
	span.id = inside.span_id;
	span.start_ns = p && p->trace ? p->trace->ended_ns : m->time_ns;
	span.subject = m->subject;
	span.payload_bytes = m->payload.n;
	tracer_add(c->set->tracer, &span);
	if (!p) return;
	if (!p->trace) p->trace = NEW(struct delivery_trace);
	*p->trace = (struct delivery_trace) { .inside = inside, .sent_ns = span.end_ns, .count = p->count };
}

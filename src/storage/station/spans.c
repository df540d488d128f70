/* SPDX-License-Identifier: Apache-2.0 */
/* The spans `publish` and `store` of a message with a sampled traceparent. They wait for the message's batch with a
 * request of their own, so the path of other messages has no part in them. */
#include "station_internal.h"

#include "thebes/stream/dependent.h"
#include "thebes/tracing.h"

struct publish_spans {
	struct stream_req req;
	struct station *station; /* borrowed: its stream completes `req` before it closes */
	struct span publish;
	int64_t proposed_ns;
	uint8_t subject[];
};

void stations_set_tracer(struct stations *t, struct tracer *tracer)
{
	t->tracer = tracer;
	LIST_EACH (at, &t->all) consumers_set_tracer(CONTAINER_OF(at, struct station, link_by_age)->consumers, tracer);
}

struct publish_spans *publish_spans_begin(struct station *s, const struct msg *m)
{
	struct trace_context parent;
	if (m->header.n == 0 || !trace_context_parse(m->header, &parent) || !parent.is_sampled) return NULL;
	struct publish_spans *p = mem_alloc(sizeof *p + m->subject.n);
	*p = (struct publish_spans) { .station = s,
		.publish = { .kind = SPAN_PUBLISH,
			.parent = parent,
			.start_ns = io_wall_ns(s->stations->io),
			.account = s->account->name,
			.stream = station_stream_name(s),
			.subject = slice_of(p->subject, m->subject.n),
			.payload_bytes = m->payload.n } };
	memcpy(p->subject, m->subject.p, m->subject.n);
	return p;
}

/* The sequence of a message that is not stored may be given to another one, so its spans get random ids. */
static void publish_spans_export(struct publish_spans *p, const char *outcome, const char *error, bool is_stored)
{
	const struct stations *t = p->station->stations;
	struct span *publish = &p->publish;
	const struct trace_context inside =
		trace_context_child(&publish->parent, publish->stream, is_stored ? publish->seq : io_random_u64(t->io));
	publish->id = inside.span_id;
	publish->end_ns = io_wall_ns(t->io);
	publish->outcome = outcome;
	publish->error = error;
	if (error) publish->seq = 0;
	if (t->tracer) tracer_add(t->tracer, publish);
	if (t->tracer && p->proposed_ns) {
		struct span store = *publish;
		store.kind = SPAN_STORE;
		store.parent = inside;
		store.id = trace_context_child(&inside, SLICE_NULL, 0).span_id;
		store.start_ns = p->proposed_ns;
		tracer_add(t->tracer, &store);
	}
	mem_free(p);
}

static void publish_spans_stored(struct stream_req *r)
{
	struct publish_spans *p = CONTAINER_OF(r, struct publish_spans, req);
	if (r->result == OK)
		publish_spans_export(p, "stored", NULL, true);
	else
		publish_spans_export(
			p, r->result == ERR_UNKNOWN_OUTCOME ? "unknown" : "failed", err_text(r->result), false);
}

void publish_spans_end(struct publish_spans *p, const struct admission *a, enum admit_verdict verdict, enum err result,
	const struct js_error *e)
{
	struct station *s = p->station;
	if (verdict == ADMIT_WAIT) {
		mem_free(p); /* the message enters the stages again */
	} else if (verdict == ADMIT_DUPLICATE) {
		p->publish.seq = a->duplicate_of;
		publish_spans_export(p, "duplicate", NULL, false);
	} else if (verdict != ADMIT_PASS) {
		publish_spans_export(p, verdict == ADMIT_DEAD_LETTER ? "dead_letter" : "rejected", e->text, false);
	} else {
		p->publish.seq = stream_inflight_last_seq(s->stream);
		p->proposed_ns = io_wall_ns(s->stations->io);
		p->req.done = publish_spans_stored;
		if (result == OK) result = stream_reserve_for_dependent(s->stream, SLICE_NULL, 0);
		if (result == OK) result = stream_propose_barrier(s->stream, &p->req);
		if (result != OK) publish_spans_export(p, "failed", err_text(result), false);
	}
}

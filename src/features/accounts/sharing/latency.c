/* SPDX-License-Identifier: Apache-2.0 */
/* latency — measures requests to an exported service, and publishes each result in the exporter's account.
 * The requester's node measures, so the time of a responder elsewhere includes the way to it. */
#include "sharing_internal.h"

#include "thebes/client.h"

struct latency {
	int64_t start_wall_ns;
	uint64_t start_ns, requester_rtt_ns;
	struct buf members;   /* `requestor` and `header` */
	struct buf responder; /* as its node has described it; empty: it is on this node, or not known */
	uint64_t responder_rtt_ns;
};

/* ---- sampling by the headers of tracing systems ---- */

static struct slice header_get_nocase(struct slice block, const char *name)
{
	struct slice key, value;
	for (size_t at = 0; header_next(block, &at, &key, &value);)
		if (slice_eq_nocase(key, slice_of_str(name))) return value;
	return SLICE_NULL;
}

/* Returns the field with this number, from 0; empty if there is none. */
static struct slice text_field(struct slice text, uint8_t separator, unsigned number)
{
	for (ptrdiff_t end; (end = slice_find(text, separator)) >= 0 || number == 0; number--) {
		if (number == 0) return end < 0 ? text : slice_first(text, (size_t)end);
		text = slice_from(text, (size_t)end + 1);
	}
	return SLICE_NULL;
}

static bool flags_are_sampled(struct slice hex)
{
	return hex.n >= 1 && hex.n <= 2 && hex.p[hex.n - 1] && strchr("13579bdfBDF", hex.p[hex.n - 1]);
}

static bool header_is_sampled(struct slice block)
{
	struct slice uber = header_get_nocase(block, "Uber-Trace-Id"), b3 = header_get_nocase(block, "B3");
	struct slice decision = header_get_nocase(block, "X-B3-Sampled");
	if (uber.n) return flags_are_sampled(text_field(uber, ':', 3));
	if (slice_eq(decision, SLICE("0")) || slice_eq(decision, SLICE("1"))) return decision.p[0] == '1';
	if (header_get_nocase(block, "X-B3-TraceId").n) return true;
	if (b3.n) return !slice_eq(b3, SLICE("0")) && !slice_eq(text_field(b3, '-', 2), SLICE("0"));
	return flags_are_sampled(text_field(header_get_nocase(block, "traceparent"), '-', 3));
}

static void tracing_headers_put(struct buf *to, struct slice block)
{
	static const char *const names[] = { "Uber-Trace-Id", "X-B3-Sampled", "X-B3-Traceid", "X-B3-Spanid",
		"X-B3-Parentspanid", "B3", "Traceparent", "Tracestate" };
	json_begin_object(to, "header");
	for (size_t i = 0; i < COUNT_OF(names); i++) {
		struct slice value = header_get_nocase(block, names[i]);
		if (value.n == 0) continue;
		json_begin_array(to, names[i]);
		json_put_text(to, NULL, slice_first(value, 1024));
		json_end_array(to);
	}
	json_end_object(to);
}

/* ---- measuring ---- */

struct latency *latency_begin(const struct guest *g, const struct msg *m)
{
	const struct share_export *e = g->link->export;
	struct sharing *s = g->link->importer->sharing;
	if (e->latency_subject.n == 0 || e->response != SHARE_SINGLETON) return NULL;
	bool is_drawn = (int64_t)prng_below(&s->prng, 100) < e->latency_percent;
	if (!is_drawn && !header_is_sampled(m->header)) return NULL;
	struct latency *l = NEW(struct latency);
	*l = (struct latency) { .start_wall_ns = io_wall_ns(s->io),
		.start_ns = io_now_precise_ns(s->io),
		.requester_rtt_ns = sink_rtt_ns(g->origin) };
	json_key(&l->members, "requestor");
	guest_describe(g, &l->members);
	if (!is_drawn) tracing_headers_put(&l->members, m->header);
	return l;
}

size_t latency_bytes(const struct latency *l) { return l ? sizeof *l + l->members.cap + l->responder.cap : 0; }

void latency_set_responder(struct latency *l, struct slice json, uint64_t rtt_ns)
{
	if (l->responder.n) return;
	buf_append_slice(&l->responder, json);
	l->responder_rtt_ns = rtt_ns;
}

void latency_free(struct latency *l)
{
	if (!l) return;
	buf_deinit(&l->members);
	buf_deinit(&l->responder);
	mem_free(l);
}

static const char *latency_status_text(enum latency_status status)
{
	switch (status) {
	case LATENCY_OK: return NULL;
	case LATENCY_NO_REPLY: return "Bad Request";
	case LATENCY_REQUESTER_GONE: return "Request Timeout";
	case LATENCY_NO_RESPONDER: return "Service Unavailable";
	case LATENCY_TIMEOUT: return "Service Timeout";
	}
	UNREACHABLE();
}

static void latency_print(
	struct buf *b, const struct latency *l, struct link *link, enum latency_status status, struct sink *responder)
{
	struct sharing *s = link->importer->sharing;
	uint64_t taken_ns = status == LATENCY_OK ? io_now_precise_ns(s->io) - l->start_ns : 0;
	json_begin(b);
	json_put_str(b, "type", "io.nats.server.metric.v1.service_latency");
	json_put_format(b, "id", "%016llX%06X", (unsigned long long)io_random_u64(s->io),
		(unsigned)(io_random_u64(s->io) & 0xffffff));
	json_put_time(b, "timestamp", io_wall_ns(s->io));
	json_put_u64(b, "status", status);
	if (status != LATENCY_OK) json_put_str(b, "description", latency_status_text(status));
	buf_append_slice(b, buf_slice(&l->members));
	uint64_t responder_rtt_ns = sink_rtt_ns(responder);
	if (status == LATENCY_OK && l->responder.n && !client_of_sink(responder)) {
		json_put_raw(b, "responder", buf_slice(&l->responder));
		responder_rtt_ns = l->responder_rtt_ns;
	} else if (status == LATENCY_OK && responder && responder->ops->origin) {
		json_key(b, "responder");
		client_describe_shared(s, responder, link->exporter->account, b);
	}
	json_put_time(b, "start", l->start_wall_ns - (int64_t)l->requester_rtt_ns);
	json_put_u64(b, "service", taken_ns - u64_min(taken_ns, responder_rtt_ns));
	json_put_u64(b, "system", 0);
	json_put_u64(b, "total", taken_ns ? taken_ns + l->requester_rtt_ns : 0);
	json_end_object(b);
}

void latency_end(struct latency *l, struct link *link, enum latency_status status, struct sink *responder)
{
	struct account *exporter = link->exporter->account;
	struct buf body = { 0 };
	if (!l) return;
	if (link->export->latency_subject.n && subject_may_cross(link->export->latency_subject)) {
		latency_print(&body, l, link, status, responder);
		const struct msg m = {
			.subject = link->export->latency_subject, .payload = buf_slice(&body), .account = exporter
		};
		(void)crossing_publish(link->importer->sharing, exporter, &m);
	}
	buf_deinit(&body);
	latency_free(l);
}

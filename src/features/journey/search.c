/* SPDX-License-Identifier: Apache-2.0 */
/* THEBES.TRACE.SEARCH reads a part of a stream for the messages whose lineage or header names a given one, or which have
 * a trace id. The answer has `next` if the search has not ended, and `is_partial` if messages were out of its reach. */
#include "trace.h"

#include <jansson.h>

#include "thebes/api_handlers.h"
#include "thebes/base/text.h"
#include "thebes/lineage_cause.h"
#include "thebes/tracing.h"

/* A message costs 1, and 1 more for each KiB. */
enum { SEARCH_COST_MAX = 4096, SEARCH_READ_MSGS = 256, SEARCH_READ_BYTES = 512 * 1024 };

struct trace_search {
	struct api_extension extension; /* of its request, which owns it */
	enum lineage_kind via;          /* LINEAGE_CLIENT: the search is for the messages of applications */
	uint64_t source_id, source_seq, cost, cost_max;
	int64_t until_ns; /* 0: no bound */
	struct buf found; /* the member of the answer, without its last bracket */
	unsigned found_count;
	/* of a search for the messages of applications */
	struct buf trace_id, scratch; /* in hex; empty: it is a search by the cause */
	uint64_t before, reach;       /* messages before `since`; after it, and after each related one */
	uint64_t end;                 /* the first sequence out of reach; 0: no bound */
	uint64_t first_seq, last_seq; /* of the stream, when the request began */
	int64_t earliest_ns;          /* an earlier message names one of a former stream */
	bool is_partial;              /* the stream has messages that are out of reach */
};

static struct trace_search *search_of(const struct api_request *r)
{
	return CONTAINER_OF(r->extension, struct trace_search, extension);
}

static void search_free(struct api_extension *x)
{
	struct trace_search *t = CONTAINER_OF(x, struct trace_search, extension);
	buf_deinit(&t->found);
	buf_deinit(&t->trace_id);
	buf_deinit(&t->scratch);
	mem_free(t);
}

static void search_answer(struct api_request *r, uint64_t next)
{
	struct trace_search *t = search_of(r);
	struct buf b = t->found;
	t->found = (struct buf) { 0 };
	json_end_array(&b);
	json_put_u64(&b, "cost", t->cost);
	if (t->is_partial) json_put_bool(&b, "is_partial", true);
	if (next) json_put_u64(&b, "next", next);
	if (next && t->end) json_put_u64(&b, "end", u64_min(t->end, INT64_MAX));
	api_answer_message(r, &b);
}

static bool search_matches_trace(struct trace_search *t, const struct stream_msg *m)
{
	struct trace_context context;
	if (!trace_context_parse(m->header, &context)) return false;
	buf_clear(&t->scratch);
	hex_encode(&t->scratch, slice_of(context.trace_id, sizeof context.trace_id));
	return slice_eq(buf_slice(&t->scratch), buf_slice(&t->trace_id));
}

/* An effect of an earlier message shows that an application is behind, so the search goes on. */
static void search_examine_headers(const struct api_request *r, const struct stream_msg *m)
{
	struct trace_search *t = search_of(r);
	struct cause cause = { .seq = t->source_seq };
	if (t->trace_id.n) {
		if (!search_matches_trace(t, m)) return;
	} else {
		if (m->time_ns < t->earliest_ns || !cause_parse(m->header, &cause) || cause.seq > t->source_seq) return;
		const struct station *source = trace_cause_stream(r, cause.name);
		if (!source || station_group(source) != t->source_id) return;
	}
	t->end = u64_max(t->end, m->seq + 1 + t->reach);
	if (cause.seq != t->source_seq) return;
	json_put_u64(&t->found, NULL, m->seq);
	if (++t->found_count == TRACE_MESSAGES_MAX) t->cost_max = t->cost;
}

/* Returns true if the search ends with this message. A stream republishes each message once, and in order. */
static bool search_examine(const struct api_request *r, const struct stream_msg *m)
{
	struct trace_search *t = search_of(r);
	const struct lineage l = lineage_decode(m->lineage);
	t->cost += 1 + (m->header.n + m->payload.n) / KIB;
	if (t->until_ns && m->time_ns >= t->until_ns) return true;
	if (t->via == LINEAGE_CLIENT) {
		if (l.kind <= LINEAGE_CLIENT) search_examine_headers(r, m);
		t->is_partial |= m->seq + 1 >= t->end && m->seq < t->last_seq;
		return m->seq + 1 >= t->end;
	}
	if (l.kind != t->via || l.stream_id != t->source_id) return false;
	if (l.seq == t->source_seq) {
		json_put_u64(&t->found, NULL, m->seq);
		t->found_count++;
	}
	if (l.kind == LINEAGE_FLOW && l.seq > t->source_seq && t->found_count) return true;
	return t->found_count == TRACE_MESSAGES_MAX || (l.kind == LINEAGE_REPUBLISH && l.seq >= t->source_seq);
}

static void search_read(struct api_request *r, uint64_t from);

/* Returns true if the request is answered. */
static bool search_has_failed(struct api_request *r, enum err result)
{
	if (result == OK || result == ERR_NOT_FOUND) return false;
	if (result == ERR_CLOSED)
		api_refuse_closed(r);
	else
		api_refuse(r, JS_STORE_FAILED, "a message cannot be read");
	return true;
}

static void search_read_done(struct stream_read *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, read);
	struct trace_search *t = search_of(r);
	enum err result = q->result;
	bool has_ended = result != OK;
	uint64_t next = q->next;
	for (uint32_t i = 0; !has_ended && i < q->count; i++) {
		if (t->cost >= t->cost_max) {
			next = q->msgs[i].seq;
			break;
		}
		has_ended = search_examine(r, &q->msgs[i]);
	}
	stream_read_release(q);
	if (search_has_failed(r, result)) return;
	if (has_ended)
		search_answer(r, 0);
	else
		search_read(r, next);
}

static void search_read(struct api_request *r, uint64_t from)
{
	const struct trace_search *t = search_of(r);
	const struct station *s = api_station(r);
	struct stream_state state;
	if (!s) return;
	stream_state(station_stream(s), &state);
	if (from > state.last_seq || t->cost >= t->cost_max) {
		search_answer(r, from > state.last_seq ? 0 : from);
		return;
	}
	r->read = (struct stream_read) { .done = search_read_done,
		.from = u64_max(from, 1),
		.with_dead = true,
		.max_msgs = SEARCH_READ_MSGS,
		.max_bytes = SEARCH_READ_BYTES };
	stream_read_start(station_stream(s), &r->read);
}

static void search_read_around(struct api_request *r, uint64_t seq)
{
	struct trace_search *t = search_of(r);
	if (t->via == LINEAGE_CLIENT) t->end = seq + t->reach;
	if (t->trace_id.n && seq > t->first_seq + t->before) t->is_partial = true; /* no effect precedes its cause */
	search_read(r, seq - u64_min(seq, t->before));
}

static void search_start_found(struct stream_time_search *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, get.time_search);
	if (!search_has_failed(r, q->result)) search_read_around(r, q->seq);
}

static void search_synced(struct stream_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	struct stream_time_search *start = &r->get.time_search;
	if (q->result != OK) {
		api_refuse_err(r, q->result);
		return;
	}
	struct trace_search *t = search_of(r);
	const struct station *s = api_station(r);
	struct stream_state state;
	if (!s) return;
	stream_state(station_stream(s), &state);
	t->first_seq = state.first_seq;
	t->last_seq = state.last_seq;
	if (r->seq || (!start->time_ns && t->via != LINEAGE_CLIENT)) {
		search_read(r, r->seq);
		return;
	}
	start->done = search_start_found;
	if (t->earliest_ns && state.last_time_ns < t->earliest_ns)
		search_answer(r, 0);
	else if (!start->time_ns)
		search_read_around(r, state.last_seq + 1);
	else if (stream_time_search_start(station_stream(s), start))
		search_start_found(start);
}

void api_trace_search(struct api_request *r)
{
	struct trace_search *t = NEW(struct trace_search);
	struct slice via = SLICE_NULL, trace_id = SLICE_NULL;
	const struct js_param params[] = { { "via", JS_TEXT, &via }, { "source_id", JS_U64, &t->source_id },
		{ "source_seq", JS_U64, &t->source_seq }, { "from", JS_U64, &r->seq },
		{ "since", JS_TIME, &r->get.time_search.time_ns }, { "until", JS_TIME, &t->until_ns },
		{ "limit", JS_U64, &t->cost_max }, { "trace_id", JS_TEXT, &trace_id }, { "before", JS_U64, &t->before },
		{ "reach", JS_U64, &t->reach }, { "end", JS_U64, &t->end }, { "earliest", JS_TIME, &t->earliest_ns } };
	json_t *root;
	t->extension.free = search_free;
	r->extension = &t->extension;
	struct station *s = api_station(r);
	if (!s || !api_body(r, params, COUNT_OF(params), &root)) return;
	t->via = LINEAGE_CLIENT + 1;
	while (t->via < LINEAGE_KIND_COUNT && !slice_eq_str(via, lineage_kind_name(t->via))) t->via++;
	if (slice_eq(via, trace_id.n ? SLICE(TRACE_VIA_CONTEXT) : SLICE(TRACE_VIA_CAUSE))) t->via = LINEAGE_CLIENT;
	buf_append_slice(&t->trace_id, trace_id);
	json_decref(root);
	if (t->cost_max == 0 || t->cost_max > SEARCH_COST_MAX) t->cost_max = SEARCH_COST_MAX;
	json_begin_array(&t->found, "found");
	if (t->via == LINEAGE_KIND_COUNT)
		api_refuse(r, JS_BAD_REQUEST, NULL);
	else
		api_read_after_sync(r, s, search_synced);
}

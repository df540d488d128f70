/* SPDX-License-Identifier: Apache-2.0 */
/* Fast batches: each message is admitted and stored like any other, and the publisher gets one ack for many
 * of them, which also sets how many may follow. An ack is sent only when the messages up to its sequence are durable.
 *
 *   open ── commit, or a gap or a refusal without allows_gaps ──> is_ending ── nothing in flight ──> PubAck */
#include "fast_batch_reply.h"
#include "publishing_internal.h"

enum { FLOW_OF_STREAM = 500 };  /* messages between two acks, which all batches of a stream share */
enum { LATE_BYTES_MAX = 4096 }; /* further messages behind the end get no answer */

struct fast_batch {
	struct open_batch open;
	unsigned refs;     /* the list of open batches, messages in flight, and the running call */
	unsigned inflight; /* messages */
	/* Sequences in the batch: acked <= durable <= received. */
	uint64_t received, durable, acked;
	uint64_t stream_seq;   /* of the last stored message */
	uint64_t duplicate_of; /* the first message is a duplicate of this one, and has ended the batch */
	unsigned flow, flow_max;
	bool allows_gaps, is_ending;
	bool is_started; /* the first ack is sent */
	struct buf late; /* the reply subjects of messages behind the end, each with a blank behind it */
	enum msg_audience late_audience;
	struct buf end_reply; /* of the message that has ended the batch; empty: that message is the last in flight */
	enum msg_audience end_audience;
};

static void fast_batch_unref(struct fast_batch *b)
{
	ASSERT(b->refs > 0);
	if (--b->refs) return;
	buf_deinit(&b->late);
	buf_deinit(&b->end_reply);
	mem_free(b);
}

void fast_batch_end(struct open_batch *open)
{
	if (!open->is_listed) return;
	open_batch_unlist(open);
	fast_batch_unref(CONTAINER_OF(open, struct fast_batch, open));
}

/* ---- answers: the caller holds a reference ---- */

static void fast_batch_send(const struct fast_batch *b, struct reply_to to, struct buf *json)
{
	station_reply(b->open.station, to, buf_slice(json));
	buf_deinit(json);
}

static void fast_batch_send_ack(const struct fast_batch *b, struct reply_to to)
{
	struct buf json = { 0 };
	buf_printf(&json, "{\"type\":\"ack\",\"seq\":%llu,\"msgs\":%u}", (unsigned long long)b->acked, b->flow);
	fast_batch_send(b, to, &json);
}

static void fast_batch_send_gap(const struct fast_batch *b, struct reply_to to, uint64_t seq)
{
	struct buf json = { 0 };
	diag_count(b->open.station->stations->diag, COUNTER_fast_batch_gaps);
	buf_printf(&json, "{\"type\":\"gap\",\"last_seq\":%llu,\"seq\":%llu}", (unsigned long long)b->received + 1,
		(unsigned long long)seq);
	fast_batch_send(b, to, &json);
}

static void fast_batch_send_error(
	const struct fast_batch *b, struct reply_to to, uint64_t seq, const struct js_error *e)
{
	struct buf json = { 0 };
	buf_printf(&json, "{\"type\":\"err\",\"seq\":%llu", (unsigned long long)seq);
	json_begin_object(&json, "error");
	json_put_u64(&json, "code", js_error_http(e->id));
	json_put_u64(&json, "err_code", js_error_code(e->id));
	json_put_str(&json, "description", e->text);
	json_end_object(&json);
	json_end_object(&json);
	fast_batch_send(b, to, &json);
}

/* Moves the flow towards the batch's share, by at most a factor of two. */
static void fast_batch_adjust_flow(struct fast_batch *b)
{
	uint64_t share = u64_max(FLOW_OF_STREAM / u64_max(open_batch_count(b->open.station, BATCH_FAST), 1), 1);
	uint64_t goal = u64_min(share, b->flow_max);
	b->flow = (unsigned)(b->flow < goal ? u64_min(2 * (uint64_t)b->flow, goal) : u64_max(b->flow / 2, goal));
}

/* Answers the messages that have arrived while the PubAck was waiting, like those that arrive after it. */
static void fast_batch_refuse_late(const struct fast_batch *b)
{
	struct js_error e;
	(void)js_error_set(&e, JS_BATCH_UNKNOWN, NULL);
	for (struct slice rest = buf_slice(&b->late); rest.n;) {
		size_t n = (size_t)slice_find(rest, ' ');
		station_reject(b->open.station, (struct reply_to) { slice_first(rest, n), b->late_audience }, &e);
		rest = slice_from(rest, n + 1);
	}
}

/* Returns where the PubAck or the failure of the batch goes; `current` is of the message that is being handled. */
static struct reply_to fast_batch_final_reply(const struct fast_batch *b, struct reply_to current)
{
	return b->end_reply.n ? (struct reply_to) { buf_slice(&b->end_reply), b->end_audience } : current;
}

/* Ends the batch by a message that is not stored. */
static void fast_batch_mark_end(struct fast_batch *b, struct reply_to to)
{
	ASSERT(!b->is_ending);
	b->is_ending = true;
	if (to.subject.n) buf_append_slice(&b->end_reply, to.subject);
	b->end_audience = to.audience;
}

/* Sends the PubAck or an ack if one is due, and returns true then. */
static bool fast_batch_advance(struct fast_batch *b, struct reply_to to)
{
	struct station *s = b->open.station;
	if (!b->open.is_listed) return true;
	if (b->inflight == 0) b->durable = b->received;
	ASSERT(b->flow > 0 && b->acked <= b->durable && b->durable <= b->received);
	if (b->is_ending && b->inflight == 0) {
		struct buf members = { 0 };
		batch_ack_print(&members, open_batch_id(&b->open), b->received);
		fast_batch_end(&b->open);
		diag_count(s->stations->diag, COUNTER_fast_batches_ended);
		station_send_ack(s, fast_batch_final_reply(b, to), b->duplicate_of ? b->duplicate_of : b->stream_seq,
			b->duplicate_of != 0, buf_slice(&members));
		buf_deinit(&members);
		fast_batch_refuse_late(b);
		return true;
	}
	if (b->durable - b->acked < b->flow) return false;
	b->acked += (b->durable - b->acked) / b->flow * b->flow;
	fast_batch_adjust_flow(b);
	fast_batch_send_ack(b, to);
	return true;
}

static void fast_batch_finish(struct fast_batch *b, struct reply_to to)
{
	fast_batch_mark_end(b, to);
	(void)fast_batch_advance(b, to);
}

/* A message that the log has refused, or whose outcome is unknown, ends the batch: no later ack may cover it. */
void fast_batch_on_stored(const struct publish *p, struct reply_to to)
{
	struct fast_batch *b = p->fast;
	ASSERT(b->inflight > 0);
	b->inflight--;
	if (p->req.result == OK) {
		b->durable = u64_max(b->durable, p->fast_seq);
		if (!p->duplicate) b->stream_seq = u64_max(b->stream_seq, p->req.seq);
		(void)fast_batch_advance(b, to);
	} else if (b->open.is_listed) {
		fast_batch_end(&b->open);
		station_reply_failure(p->station, fast_batch_final_reply(b, to), p->req.result, false);
	}
	fast_batch_unref(b);
}

/* ---- messages ---- */

static void fast_batch_ping(struct fast_batch *b, uint64_t seq, struct reply_to to)
{
	if (seq > b->received && !b->is_ending) {
		fast_batch_send_gap(b, to, seq + 1);
		if (b->allows_gaps) b->received = seq;
		if (!b->allows_gaps) fast_batch_mark_end(b, to);
		if (fast_batch_advance(b, to)) return;
	}
	fast_batch_send_ack(b, to);
}

static void fast_batch_refuse(
	struct fast_batch *b, const struct fast_reply *r, struct reply_to to, const struct js_error *e)
{
	struct station *s = b->open.station;
	if (!b->allows_gaps && r->seq == 1) { /* nothing is stored, so it is answered like a single message */
		fast_batch_end(&b->open);
		station_reject(s, to, e);
		return;
	}
	diag_count(s->stations->diag, COUNTER_publishes_rejected);
	fast_batch_send_error(b, to, r->seq, e);
	if (b->allows_gaps && r->op != FAST_COMMIT)
		b->received = r->seq;
	else
		fast_batch_finish(b, to);
}

static enum err fast_batch_propose(struct fast_batch *b, const struct fast_reply *r, struct reply_to to,
	const struct admission *a, enum admit_verdict verdict)
{
	struct station *s = b->open.station;
	const struct receipt receipt = { .to = to, .fast = b, .fast_seq = r->seq };
	if (verdict == ADMIT_DUPLICATE) diag_count(s->stations->diag, COUNTER_publishes_duplicate);
	enum err e = verdict == ADMIT_PASS ? station_propose(s, &receipt, &a->publish)
					   : station_propose_duplicate(s, &receipt, a->duplicate_of);
	if (e != OK) return e;
	b->refs++;
	b->inflight++;
	b->received = r->seq;
	b->is_ending = r->op == FAST_COMMIT;
	if (verdict == ADMIT_DUPLICATE && r->seq == 1 && b->is_ending && !b->allows_gaps)
		b->duplicate_of = a->duplicate_of;
	return OK;
}

/* Returns false if the message has to wait. */
static bool fast_batch_store(
	struct fast_batch *b, const struct fast_reply *r, struct prepared_msg *p, struct reply_to to)
{
	struct station *s = b->open.station;
	struct admission a;
	struct js_error e;
	admission_error_init(&e);
	enum admit_verdict verdict = station_admit_prepared(s, p, &a, &e);
	if (verdict == ADMIT_WAIT) return false;
	if (!b->open.is_listed) return true; /* the log has refused an earlier message meanwhile */
	station_count_verdict(s, &a, verdict);
	station_schema_count(s, &a);
	if (verdict == ADMIT_DEAD_LETTER) station_keep_rejected(s, (struct reply_to) { 0 }, &a.publish, &e);
	if (verdict == ADMIT_PASS || verdict == ADMIT_DUPLICATE) {
		enum err result = fast_batch_propose(b, r, to, &a, verdict);
		if (result == OK) return true;
		if (!station_error_of_log(s, result, &e)) (void)js_error_set(&e, JS_UNAVAILABLE, NULL);
	}
	fast_batch_refuse(b, r, to, &e);
	return true;
}

/* Returns false if the message has to wait. Everything before that is harmless when the message comes again. */
static bool fast_batch_add(struct fast_batch *b, const struct fast_reply *r, struct prepared_msg *p, struct reply_to to)
{
	if (b->is_ending) {
		bool is_answered = b->late.n == 0 || (b->late.n < LATE_BYTES_MAX && to.audience == b->late_audience);
		if (b->late.n == 0) b->late_audience = to.audience;
		if (is_answered && to.subject.n) buf_printf(&b->late, "%.*s ", SLICE_FMT(to.subject));
		return true;
	}
	if (r->seq != b->received + 1) {
		fast_batch_send_gap(b, to, r->seq);
		if (!b->allows_gaps || r->seq <= b->received) {
			fast_batch_finish(b, to);
			return true;
		}
		b->received = r->seq - 1;
	}
	if (r->op == FAST_COMMIT_EMPTY) {
		fast_batch_finish(b, to);
		return true;
	}
	if (!b->is_started && r->op == FAST_START) fast_batch_send_ack(b, to);
	b->is_started = true;
	return fast_batch_store(b, r, p, to);
}

static bool fast_request_parse(const struct station *s, const struct msg *m, struct fast_reply *r, struct js_error *e)
{
	if (stream_config(s->stream)->frozen_settings) return js_error_set(e, JS_REGION_READ_ONLY, NULL);
	if (stream_config(s->stream)->sealed) return js_error_set(e, JS_STREAM_SEALED, NULL);
	if (!fast_reply_parse(m->reply, r)) return js_error_set(e, JS_BATCH_PATTERN, NULL);
	return r->id.n <= BATCH_ID_BYTES_MAX || js_error_set(e, JS_BATCH_ID, NULL);
}

/* Returns the batch of the message, a new one for its first message. NULL: *e is set. */
static struct fast_batch *fast_batch_get(struct station *s, const struct fast_reply *r, struct js_error *e)
{
	struct open_batch *open = open_batch_find(s, BATCH_FAST, r->id);
	if (open) return CONTAINER_OF(open, struct fast_batch, open);
	bool starts = r->seq == 1 && r->op != FAST_PING;
	if (!starts || !open_batch_has_room(s, BATCH_FAST)) {
		(void)js_error_set(e, starts ? JS_BATCH_TOO_MANY : JS_BATCH_UNKNOWN, NULL);
		return NULL;
	}
	struct fast_batch *b = NEW(struct fast_batch);
	*b = (struct fast_batch) { .refs = 1, .flow_max = r->flow, .allows_gaps = r->allows_gaps };
	b->flow = open_batch_count(s, BATCH_FAST) ? 1 : (unsigned)u64_min(r->flow, FLOW_OF_STREAM);
	open_batch_list(&b->open, s, BATCH_FAST, r->id);
	return b;
}

bool fast_batch_accept(struct station *s, const struct msg *m, struct reply_to to)
{
	struct fast_reply r = { 0 };
	struct prepared_msg p;
	struct js_error e;
	struct fast_batch *b = fast_request_parse(s, m, &r, &e) ? fast_batch_get(s, &r, &e) : NULL;
	bool is_decided = true;
	if (!b) {
		station_reject(s, to, &e);
		return true;
	}
	b->refs++;
	prepared_msg_init(&p, s, m);
	if (!batch_meets_api_level(&p)) {
		open_batch_unlist(&b->open);
		b->refs--;
		(void)js_error_set(&e, JS_REQUIRED_API_LEVEL, NULL);
		station_reject(s, to, &e);
	} else if (r.op == FAST_PING) {
		fast_batch_ping(b, r.seq, to);
	} else {
		is_decided = fast_batch_add(b, &r, &p, to);
	}
	prepared_msg_deinit(&p);
	fast_batch_unref(b);
	return is_decided;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* A source in another system must resume exactly behind the stored messages, although its connection or this leader
 * can fail at any time. So the intake stores a batch and its position as one entry of the flow's inbox; the position is
 * a message that replaces the one before it. Each session begins a generation of its origin, which shuts out the writes
 * of earlier ones, and only then reads the position.
 *
 *   RESTING ─> ASKING ─> FENCING ─> RECALLING ─> SEEKING ─> READING ──another generation, or no right──> RESTING
 *
 * A write that the inbox refuses or does not answer is repeated within the session, because each new connection may cost
 * the other system something: a quorum queue drops messages that have come back too often.
 *
 *   entries:  [ reported to the source | stored | in flight | not sent ]
 *                                    synced   stored       sent      queued
 *
 * The gaps of the source are an entry of their own, before the batch that passes them.
 * The intake of a paused flow has one session, which ends as soon as a position is stored. */
#include "flow_internal.h"

#include "thebes/backoff.h"
#include "thebes/wire.h"

#define INTAKE_CALL_NS SECONDS(5)
#define INTAKE_RETRY_MIN_NS MILLIS(100)
#define INTAKE_RETRY_MAX_NS SECONDS(5)
#define OPENING_NS MILLIS(10)
#define FULL_NS MILLIS(50)
#define INBOX_BYTES_MAX (64 * MIB) /* beyond it the source is not read */
#define QUEUE_BYTES_MAX (8 * MIB)  /* likewise, of the entries that are not synced */
#define ROLLUP_HEADER "NATS/1.0\r\nNats-Rollup: sub\r\n\r\n"
enum { READ_ENTRIES = 2 }; /* a read may end with gaps and a batch */
enum { WINDOW = 16 + READ_ENTRIES, READ_BYTES_MAX = 256 * 1024, MSG_OVERHEAD_BYTES = 512 };
static_assert((int)FLOW_SOURCE_MSGS_MAX < (int)ORIGIN_OUTPUTS_MAX, "the position is an output");

enum intake_state { INTAKE_RESTING, INTAKE_ASKING, INTAKE_FENCING, INTAKE_RECALLING, INTAKE_SEEKING, INTAKE_READING };

struct intake_entry {
	struct local_call call;
	struct flow_intake *intake;    /* borrowed */
	struct origin_output *outputs; /* owned, with their headers and payloads; NULL: the entry is not in use */
	size_t count, bytes;
	struct slice hint; /* the payload of the last output: the position of a batch, or the gaps. May be empty */
	bool is_batch;
};

struct flow_intake {
	struct flow_run *run;          /* borrowed, like the next */
	struct source_watch *watch;    /* has the names in the inbox, and the server's client */
	struct flow_port_owner source; /* has the rights of the flow's user */
	struct buf subject;
	enum intake_state state;
	enum intake_beginning beginning;
	uint64_t generation;
	struct intake_queue {
		uint64_t synced, stored, sent,
			queued; /* numbers of entries in this generation; the fence is the first */
		struct intake_entry entries[WINDOW];
		size_t bytes;
		uint64_t retry_ns; /* not 0: a write has failed, and entries are sent one at a time */
		struct buf problem;
		struct io_timer timer;
	} queue;
	struct source_gaps gaps;
	struct buf queued_gaps; /* their last text that is stored or queued */
	uint64_t gaps_seq;      /* of their message, at the beginning of the session */
	bool has_new_gaps;
	struct local_call call;
	struct js_error error; /* the session must end */
	struct buf problem;
	uint64_t retry_ns;
	uint64_t claim_revision; /* of the connector, when the claim of the source was last checked */
	struct io_timer timer;
};

static const struct flow_source_ops *intake_ops(const struct flow_intake *in) { return in->run->flows->source; }

static void intake_enter(struct flow_intake *in, enum intake_state to)
{
	ASSERT(to == in->state + 1 || to == INTAKE_RESTING);
	in->state = to;
}

static void intake_resume(struct flow_intake *in, uint64_t delay_ns)
{
	io_timer_start(in->source.io, &in->timer, delay_ns);
}

static void intake_resume_later(struct flow_intake *in, struct slice why)
{
	run_report(in->run, &in->problem, why);
	in->retry_ns = backoff_next(in->retry_ns, INTAKE_RETRY_MIN_NS, INTAKE_RETRY_MAX_NS);
	intake_resume(in, in->retry_ns);
}

static bool intake_is_paused(const struct flow_intake *in) { return in->run->definition.is_paused; }

static void intake_forget_writes(struct flow_intake *in)
{
	for (size_t i = 0; i < WINDOW; i++) local_call_cancel(&in->queue.entries[i].call);
	in->queue.sent = in->queue.stored;
}

static void entry_release(struct intake_entry *entry)
{
	local_call_cancel(&entry->call);
	entry->intake->queue.bytes -= entry->bytes;
	mem_free(entry->outputs);
	*entry = (struct intake_entry) { .intake = entry->intake };
}

static void intake_end_session(struct flow_intake *in)
{
	struct intake_queue *q = &in->queue;
	local_call_cancel(&in->call);
	for (size_t i = 0; i < WINDOW; i++) {
		if (q->entries[i].outputs && !q->entries[i].is_batch) source_watch_reload_gaps(in->watch);
		entry_release(&q->entries[i]);
	}
	io_timer_stop(in->source.io, &q->timer);
	q->retry_ns = 0;
	buf_deinit(&q->problem);
	source_gaps_deinit(&in->gaps);
	buf_deinit(&in->queued_gaps);
	in->has_new_gaps = false;
	port_close(&in->source);
	in->error = (struct js_error) { 0 };
	intake_enter(in, INTAKE_RESTING);
}

static void intake_end_attempt(struct flow_intake *in)
{
	ASSERT(intake_is_paused(in));
	if (in->beginning == INTAKE_BEGINS) in->beginning = INTAKE_NOT_BEGUN;
	intake_end_session(in);
	io_timer_stop(in->source.io, &in->timer);
}

static void intake_fail(struct flow_intake *in, const char *why)
{
	intake_resume_later(in, slice_of_str(why));
	(intake_is_paused(in) ? intake_end_attempt : intake_end_session)(in);
}

/* Returns false with *e set. */
static bool intake_send(
	struct flow_intake *in, struct local_call *call, struct origin_request request, struct js_error *e)
{
	struct station *s = task_station(in->run->task);
	struct local_client *client = &in->watch->client;
	request.origin = (struct origin) { buf_slice(&in->watch->origin), 0 };
	call->timeout_ns = INTAKE_CALL_NS;
	if (!s) return js_error_set(e, JS_FLOW_UNAVAILABLE, "this node no longer leads its inbox");
	if (station_origin_send(s, &client->sink, &request, local_expect(client, call).subject, e)) return true;
	local_call_cancel(call);
	return false;
}

/* Returns false with *e set. */
static bool intake_parse(enum err result, const struct local_msg *m, struct origin_answer *answer, struct js_error *e)
{
	if (result != OK || !origin_answer_parse(m->payload, answer))
		return js_error_set(e, JS_FLOW_UNAVAILABLE, "its inbox has no leader that answers");
	return answer->error.id == JS_OK ||
	       js_error_set(e, JS_FLOW_UNAVAILABLE, "it cannot write to its inbox: %.300s", answer->error.text);
}

/* ---- the beginning of a session ---- */

static void intake_on_position(struct local_call *call, enum err result, const struct local_msg *m)
{
	struct flow_intake *in = CONTAINER_OF(call, struct flow_intake, call);
	struct buf position = { 0 };
	uint64_t seq;
	const bool is_known = source_watch_parse(result, m, &position, &seq);
	const struct flow_run *r = in->run;
	if (is_known && position.n) in->beginning = INTAKE_BEGUN;
	if (intake_is_paused(in) && in->beginning == INTAKE_BEGUN) {
		intake_end_attempt(in);
	} else if (!source_claim_check(r->flows, in->source.port.account, in->source.port.flow, r->definition.fields,
			   in->watch->place, true, &in->error)) {
		intake_fail(in, in->error.text);
	} else if (is_known) {
		if (seq > in->gaps_seq) source_gaps_close(&in->gaps);
		intake_enter(in, INTAKE_READING);
		port_open(&in->source);
		intake_ops(in)->seek(&in->source.port, buf_slice(&position));
		intake_resume(in, 0);
	} else {
		intake_fail(in, "the position in its inbox cannot be read");
	}
	buf_deinit(&position);
}

static void intake_on_gaps(struct local_call *call, enum err result, const struct local_msg *m)
{
	struct flow_intake *in = CONTAINER_OF(call, struct flow_intake, call);
	if (!source_watch_parse(result, m, &in->queued_gaps, &in->gaps_seq)) {
		intake_fail(in, "the gaps in its inbox cannot be read");
		return;
	}
	source_gaps_init(&in->gaps, buf_slice(&in->queued_gaps));
	source_watch_set_gaps(in->watch, buf_slice(&in->queued_gaps));
	intake_enter(in, INTAKE_SEEKING);
	in->call = (struct local_call) { .done = intake_on_position };
	if (!source_watch_get(in->watch, &in->call, &in->watch->position_subject))
		intake_fail(in, "the position in its inbox cannot be read");
}

static void intake_on_origin(struct local_call *call, enum err result, const struct local_msg *m)
{
	struct flow_intake *in = CONTAINER_OF(call, struct flow_intake, call);
	struct intake_queue *q = &in->queue;
	struct origin_answer answer = { 0 };
	if (!intake_parse(result, m, &answer, &in->error)) {
		intake_fail(in, in->error.text);
	} else if (in->state == INTAKE_FENCING) {
		intake_enter(in, INTAKE_RECALLING);
		in->call = (struct local_call) { .done = intake_on_gaps };
		if (!source_watch_get(in->watch, &in->call, &in->watch->gaps_subject))
			intake_fail(in, "the gaps in its inbox cannot be read");
	} else {
		intake_enter(in, INTAKE_FENCING);
		in->generation = answer.stored.generation + 1;
		q->synced = q->stored = q->sent = q->queued = 1;
		const struct origin_request fence = { .op = ORIGIN_WRITE, .to = { in->generation, 1 } };
		if (!intake_send(in, call, fence, &in->error)) intake_fail(in, in->error.text);
	}
}

/* ---- the queue of entries ---- */

static size_t queue_room(const struct intake_queue *q) { return WINDOW - (size_t)(q->queued - q->synced); }

/* `why` is NULL if only an earlier write has failed. */
static void intake_repeat_later(struct flow_intake *in, const struct js_error *why)
{
	struct intake_queue *q = &in->queue;
	intake_forget_writes(in);
	if (why && intake_is_paused(in)) {
		in->error = *why;
		intake_resume(in, 0);
		return;
	}
	if (why) run_report(in->run, &q->problem, slice_of_str(why->text));
	q->retry_ns = backoff_next(q->retry_ns, INTAKE_RETRY_MIN_NS, INTAKE_RETRY_MAX_NS);
	io_timer_start(in->source.io, &q->timer, q->retry_ns);
}

static void intake_on_stored(struct local_call *call, enum err result, const struct local_msg *m);

static void intake_flush(struct flow_intake *in)
{
	struct intake_queue *q = &in->queue;
	struct js_error e;
	if (in->error.id != JS_OK || (q->retry_ns && io_timer_is_armed(&q->timer))) return;
	while (q->sent < q->queued && (q->retry_ns == 0 || q->sent == q->stored)) {
		struct intake_entry *entry = &q->entries[q->sent % WINDOW];
		const struct origin_request request = { .op = ORIGIN_WRITE,
			.to = { in->generation, q->sent + 1 },
			.predecessor = q->sent,
			.outputs = entry->outputs,
			.output_count = entry->count };
		entry->call = (struct local_call) { .done = intake_on_stored };
		q->sent++;
		if (!intake_send(in, &entry->call, request, &e)) {
			intake_repeat_later(in, &e);
			return;
		}
	}
}

static void intake_note_stored(struct flow_intake *in, uint64_t number)
{
	struct intake_queue *q = &in->queue;
	for (; q->stored < number; q->stored++) {
		struct intake_entry *entry = &q->entries[q->stored % WINDOW];
		local_call_cancel(&entry->call);
		if (!entry->is_batch) source_watch_set_gaps(in->watch, entry->hint);
	}
	q->sent = u64_max(q->sent, q->stored);
	q->retry_ns = 0;
	if (q->stored == q->queued) run_report(in->run, &q->problem, SLICE_NULL);
}

/* The refusal of a predecessor has the stored position, which includes the writes that have had no answer. */
static void intake_on_stored(struct local_call *call, enum err result, const struct local_msg *m)
{
	struct flow_intake *in = CONTAINER_OF(call, struct intake_entry, call)->intake;
	struct intake_queue *q = &in->queue;
	struct origin_answer answer = { 0 };
	struct js_error e;
	const bool is_stored = intake_parse(result, m, &answer, &e);
	const struct origin_position at = answer.stored;
	if (!is_stored && answer.error.id != JS_ORIGIN_POSITION) {
		intake_repeat_later(in, &e);
	} else if (at.generation != in->generation || at.position < q->stored || at.position > q->queued) {
		intake_forget_writes(in);
		(void)js_error_set(
			&in->error, JS_FLOW_UNAVAILABLE, "its inbox has another position than it has written");
	} else if (at.position > q->stored) {
		intake_note_stored(in, at.position);
		if (!is_stored) intake_forget_writes(in);
		intake_flush(in);
	} else {
		intake_repeat_later(in, NULL);
	}
	if (in->source.outcome != PORT_WAITS || !io_timer_is_armed(&in->timer)) intake_resume(in, 0);
}

/* Copies the headers and payloads. The subjects live as long as the intake. */
static void intake_queue(
	struct flow_intake *in, const struct origin_output *outputs, size_t count, bool has_mark, bool is_batch)
{
	struct intake_queue *q = &in->queue;
	ASSERT(queue_room(q) > 0);
	struct intake_entry *entry = &q->entries[q->queued++ % WINDOW];
	*entry = (struct intake_entry) { .intake = in, .count = count, .is_batch = is_batch };
	for (size_t i = 0; i < count; i++) entry->bytes += outputs[i].header.n + outputs[i].payload.n;
	entry->outputs = mem_alloc(count * sizeof *outputs + entry->bytes + 1);
	uint8_t *at = (uint8_t *)(entry->outputs + count);
	for (size_t i = 0; i < count; i++) {
		struct slice *const parts[] = { &entry->outputs[i].header, &entry->outputs[i].payload };
		entry->outputs[i] = outputs[i];
		for (size_t k = 0; k < COUNT_OF(parts); at += parts[k++]->n) {
			if (parts[k]->n == 0) continue;
			memcpy(at, parts[k]->p, parts[k]->n);
			parts[k]->p = at;
		}
	}
	if (has_mark) entry->hint = entry->outputs[count - 1].payload;
	q->bytes += entry->bytes;
}

/* ---- gaps ---- */

/* A source that fails again and again at one gap causes no write. */
static void intake_queue_gaps(struct flow_intake *in)
{
	struct buf text = { 0 };
	if (!in->has_new_gaps) return;
	in->has_new_gaps = false;
	source_gaps_print(&text, &in->gaps);
	const struct origin_output output = { .subject = buf_slice(&in->watch->gaps_subject),
		.header = SLICE(ROLLUP_HEADER),
		.payload = buf_slice(&text) };
	if (!slice_eq(output.payload, buf_slice(&in->queued_gaps))) intake_queue(in, &output, 1, true, false);
	buf_deinit(&in->queued_gaps);
	in->queued_gaps = text;
}

/* Gaps do not wait for a batch: some cannot be found twice, such as a lost session. */
static void intake_write(struct flow_intake *in)
{
	if (queue_room(&in->queue) > READ_ENTRIES) intake_queue_gaps(in);
	intake_flush(in);
}

static void intake_on_queue_timer(struct io_timer *timer)
{
	intake_write(CONTAINER_OF(timer, struct flow_intake, queue.timer));
}

void flow_source_missed(struct flow_port *port, uint64_t count, struct slice reason, bool is_first)
{
	struct flow_intake *in = port->owner->intake;
	struct flow_activity *activity = in->run->activity;
	ASSERT(in->state == INTAKE_READING);
	if (source_gaps_add(&in->gaps, count, reason, is_first, io_wall_ns(in->source.io))) {
		flow_activity_error(
			activity, "missed messages of %.*s: %.*s", SLICE_FMT(port->name), SLICE_FMT(reason));
		if (!in->has_new_gaps) run_log(in->run, DIAG_WARN, "has ", buf_slice(&activity->last_error.text));
	}
	in->has_new_gaps = true;
	if (!io_timer_is_armed(&in->queue.timer)) io_timer_start(in->source.io, &in->queue.timer, 0);
}

/* ---- batches ---- */

static size_t intake_entry_bytes(const struct flow_intake *in)
{
	return in->run->task->stations->groups->options.entry_bytes_max;
}

/* A message that no entry can hold is replaced by a note, which becomes its dead letter. */
static struct origin_output intake_output(
	struct flow_intake *in, const struct flow_msg *m, size_t room, struct buf *header)
{
	struct origin_output output = { .subject = buf_slice(&in->subject), .payload = m->payload };
	dead_letter_header(header, m->header);
	if (header->n + m->payload.n > room || header->n > UINT16_MAX) {
		struct buf why = { 0 };
		buf_printf(&why, "%.*s gave a message of %zu bytes, which is too large",
			SLICE_FMT(in->source.port.name), m->header.n + m->payload.n);
		buf_clear(header);
		(void)header_append(header, SLICE(FLOW_ERROR_HEADER), buf_slice(&why));
		output.payload = SLICE_NULL;
		buf_deinit(&why);
	}
	output.header = buf_slice(header);
	return output;
}

void flow_source_batch(struct flow_port *port, const struct flow_msg *msgs, size_t count, struct slice position)
{
	struct flow_intake *in = port->owner->intake;
	struct origin_output outputs[ORIGIN_OUTPUTS_MAX];
	struct buf headers[FLOW_SOURCE_MSGS_MAX] = { 0 };
	size_t used = position.n + (size_t)2 * MSG_OVERHEAD_BYTES,
	       room = intake_entry_bytes(in) - u64_min(intake_entry_bytes(in), used);
	ASSERT(count <= FLOW_SOURCE_MSGS_MAX && position.n <= FLOW_POSITION_BYTES_MAX);
	for (size_t i = 0; i < count; i++) outputs[i] = intake_output(in, &msgs[i], room, &headers[i]);
	outputs[count] = (struct origin_output) {
		.subject = buf_slice(&in->watch->position_subject), .header = SLICE(ROLLUP_HEADER), .payload = position
	};
	/* A position behind the gaps closes them in the inbox. Without one, their own text must. */
	if (position.n == 0 && in->gaps.open_count) {
		source_gaps_close(&in->gaps);
		in->has_new_gaps = true;
	}
	intake_queue_gaps(in);
	source_gaps_close(&in->gaps);
	intake_queue(in, outputs, count + (position.n > 0), position.n > 0, true);
	for (size_t i = 0; i < count; i++) buf_deinit(&headers[i]);
	intake_flush(in);
	port_end(port->owner, PORT_DONE);
}

/* A session outlasts a change of its connector, which may give it the claim of another source. */
static bool intake_check_claim(struct flow_intake *in, struct js_error *e)
{
	const struct flow_run *r = in->run;
	const struct flow_port *port = &in->source.port;
	const struct object *connector =
		object_find(r->flows->catalogue, SLICE("connector"), port->account, port->name);
	if (!connector || (connector->revision == in->claim_revision && in->problem.n == 0)) return true;
	in->claim_revision = connector->revision;
	return source_claim_check(r->flows, port->account, port->flow, r->definition.fields, in->watch->place, true, e);
}

static void intake_report_stored(struct flow_intake *in)
{
	struct intake_queue *q = &in->queue;
	while (q->synced < q->stored) {
		struct intake_entry *entry = &q->entries[q->synced++ % WINDOW];
		if (entry->is_batch && entry->hint.n) in->beginning = INTAKE_BEGUN;
		if (entry->is_batch) intake_ops(in)->synced(&in->source.port, entry->hint);
		entry_release(entry);
	}
	intake_write(in);
}

static void intake_read(struct flow_intake *in)
{
	const struct station *s = task_station(in->run->task);
	const struct intake_queue *q = &in->queue;
	size_t overhead = FLOW_POSITION_BYTES_MAX + (size_t)ORIGIN_OUTPUTS_MAX * MSG_OVERHEAD_BYTES,
	       entry = intake_entry_bytes(in);
	struct stream_state state;
	struct js_error e;
	intake_report_stored(in);
	if (intake_is_paused(in) && in->beginning == INTAKE_BEGUN) intake_end_attempt(in);
	if (intake_is_paused(in) && (in->beginning == INTAKE_BEGUN || q->synced < q->queued)) return;
	if (!s || in->source.outcome == PORT_BUSY) return;
	if (io_timer_is_armed(&in->source.timer)) return; /* the end of the last read is still to be reported */
	stream_state(station_stream(s), &state);
	if (!port_check(&in->source, &e) || !intake_check_claim(in, &e)) {
		intake_fail(in, e.text);
	} else if (q->retry_ns || queue_room(q) < READ_ENTRIES || q->bytes > QUEUE_BYTES_MAX) {
		return; /* the next answer of the inbox resumes it */
	} else if (state.bytes > INBOX_BYTES_MAX) {
		intake_resume(in, FULL_NS);
	} else {
		in->source.outcome = PORT_BUSY;
		intake_ops(in)->read(
			&in->source.port, u64_max(u64_min((entry - u64_min(entry, overhead)) / 2, READ_BYTES_MAX), 1));
	}
}

static void intake_on_read_end(struct flow_port_owner *o)
{
	struct flow_intake *in = o->intake;
	if (o->outcome == PORT_WAITS) {
		intake_resume_later(in, buf_slice(&o->reason));
		if (intake_is_paused(in)) intake_end_attempt(in);
		return;
	}
	if (in->error.id == JS_OK && in->queue.synced > 1) in->retry_ns = 0;
	if (in->error.id == JS_OK) run_report(in->run, &in->problem, SLICE_NULL);
	intake_resume(in, 0);
}

static void intake_on_timer(struct io_timer *timer)
{
	struct flow_intake *in = CONTAINER_OF(timer, struct flow_intake, timer);
	if (in->error.id != JS_OK || (in->state == INTAKE_RESTING && !port_check(&in->source, &in->error))) {
		intake_fail(in, in->error.text);
	} else if (in->state == INTAKE_READING) {
		intake_read(in);
	} else if (!pump_consumer(in->run->pump)) {
		intake_resume(in, OPENING_NS);
	} else if (in->run->task->problem.n && !intake_is_paused(in)) {
		/* Until the task makes progress it may start again each second, and each start would be a connection. */
		intake_resume(in, FULL_NS);
	} else {
		intake_enter(in, INTAKE_ASKING);
		in->call = (struct local_call) { .done = intake_on_origin };
		if (!intake_send(in, &in->call, (struct origin_request) { .op = ORIGIN_READ }, &in->error))
			intake_fail(in, in->error.text);
	}
}

/* ---- life ---- */

static void intake_on_log(struct flow_port_owner *o, struct slice line)
{
	flow_activity_log(o->intake->run->activity, line);
}

/* In a paused flow, a source that needs no beginning only stores its origin, which allows probes. */
struct flow_intake *intake_new(struct source_watch *watch)
{
	struct flow_run *r = watch->run;
	struct task *t = r->task;
	struct flow_source_facts facts = source_facts_of(r->flows, t->client.account->name, t->name, watch->place);
	struct flow_intake *in = NEW(struct flow_intake);
	in->run = r;
	in->watch = watch;
	in->beginning = facts.needs_beginning ? INTAKE_BEGINS : INTAKE_BEGUN;
	source_facts_deinit(&facts);
	in->source = (struct flow_port_owner) {
		.io = t->stations->io, .ended = intake_on_read_end, .log = intake_on_log, .intake = in, .watch = watch
	};
	in->timer.fire = intake_on_timer;
	in->queue.timer.fire = intake_on_queue_timer;
	for (size_t i = 0; i < WINDOW; i++) in->queue.entries[i].intake = in;
	port_init_connector(&in->source, r->flows, watch->place, true);
	port_bind(&in->source, &t->client, t->name);
	buf_printf(&in->subject, "%.*s.in", SLICE_FMT(t->stream));
	intake_resume(in, 0);
	return in;
}

void intake_free(struct flow_intake *in)
{
	if (!in) return;
	intake_end_session(in);
	io_timer_stop(in->source.io, &in->timer);
	buf_deinit(&in->subject);
	buf_deinit(&in->problem);
	mem_free(in);
}

struct slice intake_problem(const struct flow_intake *in)
{
	if (!in || intake_is_paused(in)) return SLICE_NULL;
	return buf_slice(in->queue.problem.n ? &in->queue.problem : &in->problem);
}

enum intake_beginning intake_beginning_of(const struct flow_intake *in) { return in ? in->beginning : INTAKE_BEGUN; }

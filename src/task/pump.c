/* SPDX-License-Identifier: Apache-2.0 */
/* Reads and acknowledges. After a pause or a change of leader the consumer delivers new messages before it repeats the
 * unacknowledged ones, and an earlier pump may still pull. So a batch is handled only when it has all pending messages
 * of the consumer: then every message before it has had its effect.
 *
 *   CREATING ──> PULLING ──> HANDLING ──> ACKING ──> PULLING, or HANDLING for the rest of the batch */
#include "pump_internal.h"

#include "thebes/consumer_pending.h"
#include "thebes/js_json.h"

#include <jansson.h>

#define ACK_WAIT_NS SECONDS(3) /* how long the batch of an earlier pump delays this one */
#define IDLE_WAIT_NS SECONDS(30)
#define INCOMPLETE_WAIT_NS SECONDS(1)
#define RETRY_NS MILLIS(100)
#define PULL_BYTES (4 * MIB) /* and one message */

static void pump_enter(struct pump *p, enum pump_state to)
{
	static const bool is_allowed[][PUMP_ACKING + 1] = {
		[PUMP_CREATING] = { [PUMP_PULLING] = true },
		[PUMP_PULLING] = { [PUMP_PULLING] = true, [PUMP_HANDLING] = true },
		[PUMP_HANDLING] = { [PUMP_ACKING] = true },
		[PUMP_ACKING] = { [PUMP_PULLING] = true, [PUMP_HANDLING] = true },
	};
	ASSERT(is_allowed[p->state][to]);
	p->state = to;
}

/* ---- the batch ---- */

struct pump_text *pump_text_new(const struct pump *p, struct slice *const *parts, size_t count)
{
	size_t bytes = 0, at = 0;
	for (size_t i = 0; i < count; i++) bytes += parts[i]->n;
	struct pump_text *text = mem_alloc(sizeof *text + bytes);
	*text = (struct pump_text) { .bytes = bytes };
	for (size_t i = 0; i < count; at += parts[i++]->n) {
		if (parts[i]->n) memcpy(text->at + at, parts[i]->p, parts[i]->n);
		parts[i]->p = text->at + at;
	}
	if (p->task->stations->memory) mem_quota_charge_unchecked(p->task->stations->memory, bytes);
	return text;
}

void pump_text_free(const struct pump *p, struct pump_text *text)
{
	if (p->task->stations->memory) mem_quota_release(p->task->stations->memory, text->bytes);
	mem_free(text);
}

static void batch_move(struct pump *p, size_t to, size_t from)
{
	memmove(&p->msgs[to], &p->msgs[from], (p->count - from) * sizeof p->msgs[0]);
	memmove(&p->texts[to], &p->texts[from], (p->count - from) * sizeof(struct pump_text *));
	p->count = p->count - from + to;
}

static void batch_remove(struct pump *p, size_t first, size_t count)
{
	ASSERT(first + count <= p->count);
	for (size_t i = first; i < first + count; i++) pump_text_free(p, p->texts[i]);
	batch_move(p, first, first + count);
}

/* `$JS.ACK.<stream>.<consumer>.<deliveries>.<sequence>.…`; returns 0 if it is malformed. */
static uint64_t delivery_seq(struct slice ack_subject)
{
	struct slice token = SLICE_NULL;
	uint64_t seq;
	size_t at = 0;
	for (unsigned i = 0; i < 6; i++)
		if (!subject_next(ack_subject, &at, &token)) return 0;
	return slice_to_u64(token, &seq) == OK ? seq : 0;
}

/* A message that does not fit stays pending, and pump_continue reports the consumer. */
static void pump_on_msg(struct local_sub *s, const struct local_msg *in)
{
	struct pump *p = CONTAINER_OF(s, struct pump, pull);
	struct pump_msg m = {
		.seq = delivery_seq(in->reply), .subject = in->subject, .header = in->header, .payload = in->payload
	};
	struct slice ack_subject = in->reply;
	size_t at = p->count;
	ASSERT(p->state == PUMP_PULLING);
	while (at > 0 && p->msgs[at - 1].seq > m.seq) at--;
	if (m.seq == 0 || (at > 0 && p->msgs[at - 1].seq == m.seq) || p->count == PUMP_MSGS_MAX) return;
	struct slice *const parts[] = { &ack_subject, &m.subject, &m.header, &m.payload };
	batch_move(p, at + 1, at);
	p->texts[at] = pump_text_new(p, parts, COUNT_OF(parts));
	p->texts[at]->ack_subject = ack_subject;
	p->msgs[at] = m;
	p->has_news = true;
}

/* Drops the messages that are not pending any more. Returns true if the rest are all pending messages. */
static bool batch_is_complete(struct pump *p, const struct station *s, const struct consumer *c)
{
	const struct dead_letters *letters = stream_dead_letters(station_stream(s));
	for (size_t i = p->count; i-- > 0;) {
		struct pump_msg *m = &p->msgs[i];
		const struct dead_letter *l = dead_letters_next_resent(letters, buf_slice(&p->consumer), m->seq);
		m->dead_letter_id = l && l->seq == m->seq ? l->id : 0;
		m->resends = m->dead_letter_id ? l->resends : 0;
		if (!consumer_is_pending(c, m->seq)) batch_remove(p, i, 1);
	}
	return p->count == consumer_pending_count(c) || diag_fault(p->task->stations->diag, FAULT_bug_pump_overtakes);
}

/* ---- pulling ---- */

static void pump_pull(struct pump *p, uint64_t wait_ns)
{
	struct task *t = p->task;
	const struct local_pull pull = { .stream = t->stream,
		.consumer = buf_slice(&p->consumer),
		.msgs_max = PUMP_MSGS_MAX,
		.bytes_max = PULL_BYTES + t->stations->groups->options.entry_bytes_max,
		.wait_ns = wait_ns,
		.ends_early = true };
	pump_enter(p, PUMP_PULLING);
	if (local_pull(&t->client, &p->pull, &pull) == OK) return;
	struct buf subject = { 0 };
	buf_printf(&subject, "$JS.API.CONSUMER.MSG.NEXT.%.*s.%.*s", SLICE_FMT(pull.stream), SLICE_FMT(pull.consumer));
	task_pause_denied(t, buf_slice(&subject));
	buf_deinit(&subject);
}

/* On a node that has stopped to lead it does nothing, and the task ends soon. */
static void pump_continue(struct pump *p)
{
	const struct station *s = task_station(p->task);
	const struct consumer *c = s ? consumers_find(station_consumers(s), buf_slice(&p->consumer)) : NULL;
	if (!s) return;
	if (!c) {
		task_pause(p->task, "its consumer %s was deleted", buf_str(&p->consumer));
	} else if (consumer_pending_count(c) > PUMP_MSGS_MAX) {
		task_pause(p->task, "its consumer %s has more than %d unacknowledged messages", buf_str(&p->consumer),
			PUMP_MSGS_MAX);
	} else if (!batch_is_complete(p, s, c)) {
		pump_pull(p, INCOMPLETE_WAIT_NS);
	} else if (p->count == 0) {
		pump_pull(p, IDLE_WAIT_NS);
	} else if (!local_may_publish(&p->task->client, p->texts[0]->ack_subject)) { /* the effect would repeat */
		task_pause_denied(p->task, p->texts[0]->ack_subject);
	} else {
		pump_enter(p, PUMP_HANDLING);
		p->handle(p->task, p, p->msgs, p->count);
	}
}

static void pump_on_timer(struct io_timer *t) { pump_continue(CONTAINER_OF(t, struct pump, timer)); }

/* A pull may be refused at once, so one without messages is not repeated in the same turn. */
static void pump_on_pull_end(struct local_sub *s, enum err why)
{
	struct pump *p = CONTAINER_OF(s, struct pump, pull);
	bool has_news = p->has_news;
	p->has_news = false;
	if (why == ERR_DENIED)
		task_pause(p->task, "its user may not read the stream any more");
	else
		io_timer_start(p->task->stations->io, &p->timer, has_news ? 0 : RETRY_NS);
}

/* ---- acknowledging ---- */

/* An ack that is lost leaves its message pending, so nothing is handled before that one comes again. */
static void pump_on_ack_done(struct local_call *q, enum err result, const struct local_msg *answer)
{
	struct pump *p = CONTAINER_OF(q, struct pump, call);
	if (result == OK && answer->status == 0) task_note_progress(p->task);
	pump_continue(p);
}

void pump_done(struct pump *p, size_t count, const char *refusal)
{
	struct task *t = p->task;
	struct buf term = { 0 };
	size_t ended = count + (refusal != NULL);
	enum err e = OK;
	ASSERT(ended > 0 && ended <= p->count);
	pump_enter(p, PUMP_ACKING);
	if (refusal) buf_printf(&term, "+TERM %s", refusal);
	p->call = (struct local_call) { .done = pump_on_ack_done, .timeout_ns = PUMP_CALL_NS };
	for (size_t i = 0; i < ended && e == OK; i++) {
		const struct local_msg ack = { .subject = p->texts[i]->ack_subject,
			.payload = i < count ? SLICE("+ACK") : buf_slice(&term) };
		e = i + 1 < ended ? local_publish(&t->client, &ack) : local_request(&t->client, &p->call, &ack);
		if (e != OK) task_pause_denied(t, ack.subject);
	}
	if (e == OK) batch_remove(p, 0, ended);
	buf_deinit(&term);
}

/* ---- life ---- */

static void pump_on_created(struct local_call *q, enum err result, const struct local_msg *answer)
{
	struct pump *p = CONTAINER_OF(q, struct pump, call);
	json_t *root = answer ? js_json_load_reply(answer->payload) : NULL;
	const char *error = json_string_value(json_object_get(json_object_get(root, "error"), "description"));
	pump_enter(p, PUMP_PULLING);
	if (root && !error)
		pump_continue(p);
	else
		task_pause(p->task, "its consumer %s cannot be created: %s", buf_str(&p->consumer),
			error ? error : err_text(result == OK ? ERR_NOT_LEADER : result));
	json_decref(root);
}

static void pump_begin(struct io_timer *timer)
{
	struct pump *p = CONTAINER_OF(timer, struct pump, timer);
	struct task *t = p->task;
	const struct station *s = task_station(t);
	timer->fire = pump_on_timer;
	if (!s || consumers_find(station_consumers(s), buf_slice(&p->consumer))) {
		pump_enter(p, PUMP_PULLING);
		pump_continue(p);
		return;
	}
	struct buf subject = { 0 }, body = { 0 };
	buf_printf(&subject, "$JS.API.CONSUMER.CREATE.%.*s.%s", SLICE_FMT(t->stream), buf_str(&p->consumer));
	json_begin(&body);
	json_put_text(&body, "stream_name", t->stream);
	json_begin_object(&body, "config");
	json_put_text(&body, "durable_name", buf_slice(&p->consumer));
	json_put_str(&body, "ack_policy", "explicit");
	json_put_u64(&body, "ack_wait", ACK_WAIT_NS);
	json_put_i64(&body, "max_deliver", -1);
	json_put_i64(&body, "max_ack_pending", PUMP_MSGS_MAX);
	json_end_object(&body);
	json_end_object(&body);
	p->call = (struct local_call) { .done = pump_on_created, .timeout_ns = PUMP_CALL_NS };
	const struct local_msg m = { .subject = buf_slice(&subject), .payload = buf_slice(&body) };
	if (local_request(&t->client, &p->call, &m) != OK) task_pause_denied(t, m.subject);
	buf_deinit(&subject);
	buf_deinit(&body);
}

struct pump *pump_new(struct task *t, struct slice consumer, pump_handler *handle)
{
	const struct station *s = task_station(t);
	ASSERT(s && consumer.n > 0);
	struct pump *p = NEW(struct pump);
	p->task = t;
	p->handle = handle;
	p->source = station_group(s);
	p->pull = (struct local_sub) { .on_msg = pump_on_msg, .on_end = pump_on_pull_end };
	p->timer.fire = pump_begin;
	buf_append_slice(&p->consumer, consumer);
	io_timer_start(t->stations->io, &p->timer, 0);
	return p;
}

void pump_free(struct pump *p)
{
	if (!p) return;
	ASSERT(!local_sub_is_active(&p->pull) && !local_call_is_pending(&p->call)); /* the task's client is closed */
	io_timer_stop(p->task->stations->io, &p->timer);
	pump_writer_free(p->writer);
	batch_remove(p, 0, p->count);
	buf_deinit(&p->consumer);
	mem_free(p);
}

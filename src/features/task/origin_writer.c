/* SPDX-License-Identifier: Apache-2.0 */
/* Each write names the last position of the one before it, so the stream stores a prefix of those in flight. After any
 * answer but a success the writer forgets them all, and goes on from the position that it knows. A write that still
 * arrives does no harm: it has the same inputs as those that would replace it.
 *
 *   outputs:  [ stored | in flight | not sent ]
 *              0       done        sent      count */
#include "thebes/origin_writer.h"

#include "thebes/backoff.h"
#include "thebes/js_refusals.h"

#define CALL_NS SECONDS(2)
#define RETRY_MIN_NS MILLIS(50)
#define RETRY_MAX_NS SECONDS(1)
enum { WINDOW_MAX = 48, TURN_WRITES_MAX = 4, OUTPUT_OVERHEAD_BYTES = 160, WRITE_BYTES_MAX = 256 * 1024 };

struct origin_write {
	struct local_call call;
	struct origin_writer *writer; /* borrowed */
	size_t first, end;            /* its outputs */
};

struct origin_queue {
	struct buf name;
	uint64_t source;
	struct epochs epochs;          /* of the source; zeroed: the inputs have other numbers */
	uint64_t target;               /* the group of the stream that has the position; 0: the position is not known */
	struct origin_output *outputs; /* owned, like the next */
	uint64_t *positions;
	size_t done, sent, count, capacity;
	uint64_t sent_position;
	bool is_sealing, is_sealed;
	unsigned window, in_flight;
	uint64_t retry_ns;
	struct origin_write writes[WINDOW_MAX];
	struct io_timer timer;
};

static struct station *writer_target(const struct origin_writer *w)
{
	return stations_find(w->task->stations, w->task->account, buf_slice(&w->stream));
}

bool origin_writer_knows_position(const struct origin_writer *w)
{
	const struct station *s = writer_target(w);
	return s && station_group(s) == w->queue->target;
}

/* A position beyond the source's end is shared only until the source gets another message. */
void origin_writer_set_epochs(struct origin_writer *w, const struct epochs *of_source)
{
	if (w->position > w->queue->epochs.last_seq) w->queue->target = 0;
	w->queue->epochs = *of_source;
}

static void writer_resume(struct origin_writer *w, uint64_t delay_ns)
{
	io_timer_start(w->task->stations->io, &w->queue->timer, delay_ns);
}

static void writer_forget_writes(struct origin_writer *w)
{
	struct origin_queue *q = w->queue;
	for (size_t i = 0; i < WINDOW_MAX; i++) local_call_cancel(&q->writes[i].call);
	io_timer_stop(w->task->stations->io, &q->timer);
	q->in_flight = 0;
	q->sent = q->done;
}

/* The callback may free the writer, so this is the last thing that a caller does. */
static void writer_report(struct origin_writer *w, enum origin_writer_state state)
{
	struct origin_queue *q = w->queue;
	writer_forget_writes(w);
	w->state = state;
	if (state == WRITER_IDLE || state == WRITER_OUTDATED) q->done = q->sent = q->count = 0;
	if (state == WRITER_WAITING || state == WRITER_REFUSED) q->window = 1;
	if (state == WRITER_WAITING) {
		q->retry_ns = backoff_next(q->retry_ns, RETRY_MIN_NS, RETRY_MAX_NS);
		writer_resume(w, q->retry_ns);
	}
	w->changed(w);
}

/* Returns the end of the outputs of the input that begins at `at`. */
static size_t queue_input_end(const struct origin_queue *q, size_t at)
{
	size_t end = at + 1;
	while (end < q->count && q->positions[end] == q->positions[at]) end++;
	return end;
}

/* Takes whole inputs, at least one. */
static size_t writer_choose_end(const struct origin_writer *w)
{
	const struct origin_queue *q = w->queue;
	uint64_t bytes = 0,
		 bytes_max = u64_min(w->task->stations->groups->options.entry_bytes_max / 2, WRITE_BYTES_MAX);
	size_t end = q->sent;
	while (end < q->count) {
		size_t next = queue_input_end(q, end);
		for (const struct origin_output *o = &q->outputs[end]; o < &q->outputs[next]; o++)
			bytes += o->subject.n + o->header.n + o->payload.n + OUTPUT_OVERHEAD_BYTES;
		if (end > q->sent && (bytes > bytes_max || next - q->sent > ORIGIN_OUTPUTS_MAX)) break;
		end = next;
	}
	return end;
}

/* The outputs before the refused input move up over it. */
static void writer_on_refusal(struct origin_writer *w, size_t output)
{
	struct origin_queue *q = w->queue;
	while (output > q->done && q->positions[output - 1] == q->positions[output]) output--;
	size_t count = queue_input_end(q, output) - output, before = output - q->done;
	w->refused = q->positions[output];
	memmove(&q->outputs[q->done + count], &q->outputs[q->done], before * sizeof *q->outputs);
	memmove(&q->positions[q->done + count], &q->positions[q->done], before * sizeof *q->positions);
	q->done += count;
	writer_report(w, WRITER_REFUSED);
}

static bool error_refuses_output(enum js_error_id id)
{
	const bool is_of_job_id = id == JS_JOB_ID_INVALID || id == JS_JOB_ID_TAKEN || id == JS_JOB_ID_MISROUTED;
	return is_of_job_id || js_code_refuses_message(js_error_code(id));
}

/* Without a refused output the error is about the whole write, which is too large only if it has a single input. */
static void writer_on_error(struct origin_writer *w, const struct origin_write *write, int refused_output)
{
	size_t output = write->first + (refused_output > 0 ? (size_t)refused_output : 0);
	if (error_refuses_output(w->error.id) && output < write->end && output >= w->queue->done)
		writer_on_refusal(w, output);
	else
		writer_report(w, WRITER_WAITING);
}

static void writer_learn(struct origin_writer *w, struct origin_position stored)
{
	struct origin_queue *q = w->queue;
	uint64_t position = stored.generation == w->generation ? stored.position : 0;
	w->later_generation = stored.generation > w->generation ? stored.generation : 0;
	w->position = u64_max(w->position, position & ~ORIGIN_SEALED);
	q->is_sealed = (position & ORIGIN_SEALED) != 0;
	while (q->done < q->count && q->positions[q->done] <= w->position) q->done++;
	q->sent = u64_max(q->sent, q->done);
}

static void writer_on_answer(struct local_call *call, enum err result, const struct local_msg *m)
{
	const struct origin_write *write = CONTAINER_OF(call, struct origin_write, call);
	struct origin_writer *w = write->writer;
	struct origin_queue *q = w->queue;
	const struct station *s = writer_target(w);
	struct origin_answer answer;
	q->in_flight--;
	if (!s || result != OK || !origin_answer_parse(m->payload, &answer)) {
		(void)js_error_set(&w->error, JS_STATION_DENIED, "it has no leader that answers");
		writer_report(w, WRITER_WAITING);
		return;
	}
	if (answer.error.id != JS_OK && answer.error.id != JS_ORIGIN_POSITION) {
		w->error = answer.error;
		writer_on_error(w, write, answer.refused_output);
		return;
	}
	if (answer.error.id != JS_OK) w->position = 0; /* after an accepted loss it may be lower than it was */
	if (!q->target) q->target = station_group(s);
	if (!q->is_sealing || answer.unproven_ns) w->unproven_ns = answer.unproven_ns;
	if (answer.lost_seq > (answer.stored.position & ~ORIGIN_SEALED) && answer.stored.generation >= w->generation) {
		w->shared_seq = answer.stored.position & ~ORIGIN_SEALED;
		w->lost_seq = answer.lost_seq;
	}
	writer_learn(w, answer.stored);
	if (answer.error.id == JS_OK)
		q->window = (unsigned)u64_min(2 * (uint64_t)q->window, WINDOW_MAX);
	else
		writer_forget_writes(w);
	if (write->end > write->first) q->retry_ns = 0;
	writer_resume(w, 0);
}

/* Returns false if the request has failed, and the state is reported. */
static bool writer_send(struct origin_writer *w, struct station *target, struct origin_request *request)
{
	struct origin_queue *q = w->queue;
	struct origin_write *write = q->writes;
	while (local_call_is_pending(&write->call)) write++;
	ASSERT(write < q->writes + WINDOW_MAX);
	*write = (struct origin_write) { .call = { .done = writer_on_answer, .timeout_ns = CALL_NS },
		.writer = w,
		.first = q->sent,
		.end = q->sent + request->output_count };
	request->origin = (struct origin) { buf_slice(&q->name), q->source };
	request->note.epochs = q->epochs;
	struct reply_to to = local_expect(&w->task->client, &write->call);
	q->in_flight++;
	if (station_origin_send(target, &w->task->client.sink, request, to.subject, &w->error)) return true;
	local_call_cancel(&write->call);
	if (--q->in_flight == 0) writer_on_error(w, write, -1); /* else it is sent again after the next answer */
	return false;
}

static void writer_send_outputs(struct origin_writer *w, struct station *target)
{
	struct origin_queue *q = w->queue;
	if (q->in_flight == 0) {
		q->sent = q->done;
		q->sent_position = w->position;
	}
	for (unsigned sent = 0; q->sent < q->count && q->in_flight < q->window; sent++) {
		if (sent == TURN_WRITES_MAX) {
			writer_resume(w, 0);
			return;
		}
		size_t end = writer_choose_end(w);
		struct origin_request request = { .op = ORIGIN_WRITE,
			.to = { w->generation, q->positions[end - 1] },
			.predecessor = q->sent_position,
			.outputs = q->outputs + q->sent,
			.output_count = end - q->sent,
			.has_lineage = w->has_lineage };
		if (!writer_send(w, target, &request)) return;
		q->sent = end;
		q->sent_position = request.to.position;
	}
}

static void writer_continue(struct io_timer *timer)
{
	struct origin_queue *q = CONTAINER_OF(timer, struct origin_queue, timer);
	struct origin_writer *w = q->writes[0].writer;
	struct station *target = writer_target(w);
	if (!target) {
		(void)js_error_set(&w->error, JS_STATION_DENIED, "it does not exist");
		writer_report(w, q->is_sealing ? WRITER_OUTDATED : WRITER_WAITING);
	} else if (stream_catalogue_config(station_stream(target))->restored.index > w->restored_index_max) {
		(void)js_error_set(&w->error, JS_STATION_DENIED, "it was restored from a backup");
		writer_report(w, WRITER_WAITING);
	} else if (q->target != station_group(target)) {
		writer_forget_writes(w);
		q->target = w->position = 0;
		(void)writer_send(w, target, &(struct origin_request) { .op = ORIGIN_READ });
	} else if (q->is_sealed || w->later_generation) {
		writer_report(w, WRITER_OUTDATED);
	} else if (q->is_sealing) {
		struct origin_request seal = { .op = ORIGIN_WRITE,
			.to = { w->generation, w->position | ORIGIN_SEALED },
			.predecessor = w->position };
		if (q->in_flight == 0) (void)writer_send(w, target, &seal);
	} else if (q->done == q->count) {
		writer_report(w, WRITER_IDLE);
	} else {
		writer_send_outputs(w, target);
	}
}

void origin_writer_add(struct origin_writer *w, uint64_t position, const struct origin_output *output)
{
	struct origin_queue *q = w->queue;
	ASSERT(w->state == WRITER_IDLE && position > 0 && position < ORIGIN_SEALED);
	ASSERT(q->count == 0 || position >= q->positions[q->count - 1]);
	if (q->count == q->capacity) {
		q->capacity = u64_max(16, 2 * q->capacity);
		q->outputs = mem_realloc(q->outputs, q->capacity * sizeof *q->outputs);
		q->positions = mem_realloc(q->positions, q->capacity * sizeof *q->positions);
	}
	q->outputs[q->count] = *output;
	q->positions[q->count++] = position;
}

void origin_writer_run(struct origin_writer *w)
{
	struct origin_queue *q = w->queue;
	ASSERT(w->state == WRITER_IDLE || w->state == WRITER_REFUSED);
	bool is_known = origin_writer_knows_position(w);
	while (is_known && q->done < q->count && q->positions[q->done] <= w->position) q->done++;
	w->state = WRITER_BUSY;
	writer_resume(w, 0);
}

void origin_writer_seal(struct origin_writer *w)
{
	writer_forget_writes(w);
	w->queue->is_sealing = true;
	w->queue->done = w->queue->sent = w->queue->count = 0;
	w->state = WRITER_BUSY;
	writer_resume(w, 0);
}

void origin_writer_init(struct origin_writer *w, struct slice stream, struct origin origin)
{
	ASSERT(w->task && w->changed && w->generation > 0);
	struct origin_queue *q = w->queue = NEW(struct origin_queue);
	q->source = origin.source;
	q->window = WINDOW_MAX;
	q->timer.fire = writer_continue;
	q->writes[0].writer = w;
	buf_append_slice(&q->name, origin.name);
	buf_append_slice(&w->stream, stream);
}

void origin_writer_deinit(struct origin_writer *w)
{
	writer_forget_writes(w);
	buf_deinit(&w->queue->name);
	buf_deinit(&w->stream);
	mem_free(w->queue->outputs);
	mem_free(w->queue->positions);
	mem_free(w->queue);
}

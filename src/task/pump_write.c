/* SPDX-License-Identifier: Apache-2.0 */
/* Writes the outputs of a batch with origin positions. The position is the sequence of the last input that was written;
 * the pump hands inputs over in order, so one at or below it is a repeat. Resent dead letters have an origin of their
 * own, which counts them.
 *
 *   read the position, once ──> skip repeats ──> write as many inputs as fit into an entry ──> … ──> pump_done */
#include "pump_internal.h"

#include "thebes/js_refusals.h"
#include "thebes/wire.h"

#define RETRY_NS MILLIS(100)
enum { OUTPUT_OVERHEAD_BYTES = 128 };

struct written_origin {
	struct buf name;
	uint64_t position; /* in the writer's generation */
	bool is_known;
};

struct pump_writer {
	struct pump *pump; /* borrowed */
	struct buf stream;
	uint64_t generation, target; /* target: the stream's group, to which the origins belong */
	struct written_origin in_order, resent;
	struct origin_output *outputs; /* owned, like the next two; of the current batch */
	struct pump_text **texts;
	size_t output_count;
	size_t first_output[PUMP_MSGS_MAX + 1]; /* of each input */
	size_t next, end;                       /* the inputs of the write in flight */
	size_t suspect;                         /* an input that was refused with others; SIZE_MAX: none */
	struct local_call call;
	struct io_timer timer;
};

static void writer_drop_outputs(struct pump_writer *w)
{
	for (size_t i = 0; i < w->output_count; i++) pump_text_free(w->pump, w->texts[i]);
	mem_free(w->outputs);
	mem_free(w->texts);
	w->outputs = NULL;
	w->texts = NULL;
	w->output_count = 0;
}

/* Inputs after a refused one wait until its dead letter is durable: once the position is past it, it would be taken for
 * written. */
static void writer_finish(struct pump_writer *w, const char *refusal)
{
	writer_drop_outputs(w);
	pump_done(w->pump, w->next, refusal);
}

static struct written_origin *writer_origin(struct pump_writer *w)
{
	return w->pump->msgs[w->next].dead_letter_id ? &w->resent : &w->in_order;
}

/* Returns the input after the last one that the next write takes. It takes at least one. */
static size_t writer_choose_end(const struct pump_writer *w)
{
	const struct pump *p = w->pump;
	uint64_t bytes = 0, bytes_max = p->task->stations->groups->options.entry_bytes_max / 2;
	for (size_t end = w->next; end < p->count; end++) {
		for (size_t i = w->first_output[end]; i < w->first_output[end + 1]; i++)
			bytes += w->texts[i]->bytes + OUTPUT_OVERHEAD_BYTES;
		bool goes_alone = p->msgs[end].dead_letter_id || end == w->suspect;
		bool fits =
			bytes <= bytes_max && w->first_output[end + 1] - w->first_output[w->next] <= ORIGIN_OUTPUTS_MAX;
		if (goes_alone || !fits) return end > w->next ? end : end + 1;
	}
	return p->count;
}

static void writer_on_error(struct pump_writer *w, const struct js_error *e, int refused_output)
{
	if (!js_code_refuses_message(js_error_code(e->id))) {
		task_pause(w->pump->task, "it cannot write to stream %s: %s", buf_str(&w->stream), e->text);
		return;
	}
	if (w->end == w->next + 1) {
		writer_finish(w, e->text);
		return;
	}
	size_t output = w->first_output[w->next] + (refused_output > 0 ? (size_t)refused_output : 0);
	for (w->suspect = w->next; w->suspect + 1 < w->end && w->first_output[w->suspect + 1] <= output;) w->suspect++;
	io_timer_start(w->pump->task->stations->io, &w->timer, 0);
}

static void writer_send(struct pump_writer *w, struct station *target)
{
	struct pump *p = w->pump;
	const struct written_origin *o = writer_origin(w);
	struct origin_request request = { .op = ORIGIN_READ, .origin = { buf_slice(&o->name), p->source } };
	struct js_error e;
	w->end = o->is_known ? writer_choose_end(w) : w->next;
	if (o->is_known) {
		request.op = ORIGIN_WRITE;
		request.to.generation = w->generation;
		request.to.position = o == &w->resent ? o->position + 1 : p->msgs[w->end - 1].seq;
		request.predecessor = o->position;
		request.outputs = w->outputs + w->first_output[w->next];
		request.output_count = w->first_output[w->end] - w->first_output[w->next];
	}
	struct reply_to to = local_expect(&p->task->client, &w->call);
	if (station_origin_send(target, &p->task->client.sink, &request, to.subject, &e)) return;
	local_call_cancel(&w->call);
	writer_on_error(w, &e, -1);
}

static void writer_continue(struct io_timer *timer)
{
	struct pump_writer *w = CONTAINER_OF(timer, struct pump_writer, timer);
	struct pump *p = w->pump;
	struct station *target = stations_find(p->task->stations, p->task->account, buf_slice(&w->stream));
	if (!target) {
		task_pause(p->task, "it cannot write to stream %s: there is no such stream", buf_str(&w->stream));
		return;
	}
	if (w->target != station_group(target)) w->in_order.is_known = w->resent.is_known = false;
	w->target = station_group(target);
	while (w->next < p->count && writer_origin(w) == &w->in_order && w->in_order.is_known &&
		p->msgs[w->next].seq <= w->in_order.position)
		w->next++;
	if (w->next == p->count)
		writer_finish(w, NULL);
	else
		writer_send(w, target);
}

/* Without an answer the write is sent again. If it had its effect, the second one is refused with the position. */
static void writer_on_answer(struct local_call *q, enum err result, const struct local_msg *m)
{
	struct pump_writer *w = CONTAINER_OF(q, struct pump_writer, call);
	struct task *t = w->pump->task;
	struct origin_answer answer;
	if (result != OK || !origin_answer_parse(m->payload, &answer)) {
		io_timer_start(t->stations->io, &w->timer, RETRY_NS);
	} else if (answer.error.id != JS_OK && answer.error.id != JS_ORIGIN_POSITION) {
		writer_on_error(w, &answer.error, answer.refused_output);
	} else if (answer.stored.generation > w->generation) {
		task_pause(t, "stream %s has the outputs of a later generation", buf_str(&w->stream));
	} else {
		struct written_origin *o = writer_origin(w);
		o->position = answer.stored.generation == w->generation ? answer.stored.position : 0;
		o->is_known = true;
		if (answer.error.id == JS_OK) w->next = w->end;
		writer_continue(&w->timer);
	}
}

/* No position tells whether a resent dead letter was written, so its outputs get message ids. */
static void writer_add_output(struct pump_writer *w, const struct pump_output *from)
{
	const struct pump *p = w->pump;
	const struct pump_msg *input = &p->msgs[from->input];
	struct origin_output *o = &w->outputs[w->output_count];
	struct buf header = { 0 }, id = { 0 };
	*o = from->msg;
	if (input->dead_letter_id) {
		buf_printf(&id, "%llu:%u:%zu:%llu", (unsigned long long)input->dead_letter_id, (unsigned)input->resends,
			w->output_count - w->first_output[from->input], (unsigned long long)p->source);
		(void)header_append(&header, SLICE("Nats-Msg-Id"), buf_slice(&id));
		dead_letter_header(&header, o->header);
		o->header = buf_slice(&header);
	}
	struct slice *const parts[] = { &o->subject, &o->header, &o->payload };
	w->texts[w->output_count++] = pump_text_new(p, parts, COUNT_OF(parts));
	buf_deinit(&header);
	buf_deinit(&id);
}

static struct pump_writer *pump_writer_new(struct pump *p)
{
	struct pump_writer *w = NEW(struct pump_writer);
	w->pump = p;
	w->call = (struct local_call) { .done = writer_on_answer, .timeout_ns = PUMP_CALL_NS };
	w->timer.fire = writer_continue;
	buf_append_slice(&w->in_order.name, buf_slice(&p->consumer));
	buf_printf(&w->resent.name, "%s.resent", buf_str(&p->consumer)); /* no consumer has a dot */
	return w;
}

void pump_write(
	struct pump *p, struct slice stream, uint64_t generation, const struct pump_output *outputs, size_t count)
{
	ASSERT(p->state == PUMP_HANDLING && generation > 0);
	if (!p->writer) p->writer = pump_writer_new(p);
	struct pump_writer *w = p->writer;
	ASSERT(!w->outputs);
	if (w->generation != generation) w->in_order.is_known = w->resent.is_known = false;
	w->generation = generation;
	buf_clear(&w->stream);
	buf_append_slice(&w->stream, stream);
	w->outputs = mem_alloc((count + 1) * sizeof *w->outputs);
	w->texts = mem_alloc((count + 1) * sizeof(struct pump_text *));
	for (size_t input = 0; input <= p->count; input++) {
		w->first_output[input] = w->output_count;
		while (input < p->count && w->output_count < count && outputs[w->output_count].input == input)
			writer_add_output(w, &outputs[w->output_count]);
	}
	ASSERT(w->output_count == count); /* they were in order of their inputs */
	w->next = 0;
	w->suspect = SIZE_MAX;
	io_timer_start(p->task->stations->io, &w->timer, 0);
}

void pump_writer_free(struct pump_writer *w)
{
	if (!w) return;
	io_timer_stop(w->pump->task->stations->io, &w->timer);
	writer_drop_outputs(w);
	buf_deinit(&w->stream);
	buf_deinit(&w->in_order.name);
	buf_deinit(&w->resent.name);
	mem_free(w);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps received messages until they are stored, and writes them in batches, many at a time. Each write names its
 * predecessor, so after a refusal the later ones fail too, and all are sent again. */
#include "feed.h"

#include "thebes/stream/hold.h"
#include "thebes/wire.h"

#define WRITE_TIMEOUT_NS SECONDS(30)
#define REFUSED_RETRY_NS MILLIS(100)
enum { WRITES_MAX = 256, WRITE_BYTES_MAX = 48 * 1024, IDLE_BYTES_MAX = 64 * 1024 };

struct feed_write {
	struct list link;
	struct feed *feed; /* borrowed */
	struct local_call call;
	struct feed_place place; /* behind it */
	uint64_t end_at;
	size_t output_count;
	bool is_done;
	struct origin_answer answer; /* JS_UNAVAILABLE: there is none */
};

/* Asserts the invariants of a queue that has items or writes. */
static void queue_assert_valid(const struct feed *f)
{
	const struct feed_queue *q = &f->queue;
	ASSERT(f->phase != FEED_READING && f->phase != FEED_RECALLING);
	ASSERT(q->start_at <= q->stored_at && q->stored_at <= q->sent_at && q->sent_at <= feed_queue_end(f));
	ASSERT(q->stored.position <= q->sent.position && q->sent.position <= f->received.position);
	ASSERT((q->write_count == 0) == list_is_empty(&q->writes));
	ASSERT((q->write_count == 0) == (q->sent_at == q->stored_at));
	ASSERT(q->write_count <= WRITES_MAX && q->outputs_max > 0);
}

/* ---- the note ---- */

enum note_word {
	NOTE_IDENTITY,
	NOTE_BEGAN,
	NOTE_RECREATED,
	NOTE_CAUGHT_UP,
	NOTE_LAST_SEQ,
	NOTE_LAST_TIME,
	NOTE_MISSED,
	NOTE_GAP_FIRST,
	NOTE_GAP_LAST,
	NOTE_GAP_TIME
};

static_assert((int)NOTE_LAST_TIME == (int)SOURCE_NOTE_LAST_TIME, "the stream reads this word");

struct origin_note feed_note_of(const struct feed_origin *o, const struct feed_place *p)
{
	return (struct origin_note) { { [NOTE_IDENTITY] = o->identity,
					      [NOTE_BEGAN] = (uint64_t)o->began_ns,
					      [NOTE_RECREATED] = (uint64_t)o->recreated_ns,
					      [NOTE_CAUGHT_UP] = p->has_caught_up,
					      [NOTE_LAST_SEQ] = p->last_seq,
					      [NOTE_LAST_TIME] = (uint64_t)p->last_ns,
					      [NOTE_MISSED] = p->missed,
					      [NOTE_GAP_FIRST] = p->gap_first,
					      [NOTE_GAP_LAST] = p->gap_last,
					      [NOTE_GAP_TIME] = (uint64_t)p->gap_ns },
		o->epochs };
}

static void feed_row_get(
	const struct stream *s, struct origin row, struct feed_origin *origin, struct feed_place *place)
{
	const struct origin_position at = stream_origin(s, row);
	const struct origin_note note = stream_origin_note(s, row);
	*origin = (struct feed_origin) { .generation = at.generation,
		.identity = note.words[NOTE_IDENTITY],
		.began_ns = (int64_t)note.words[NOTE_BEGAN],
		.recreated_ns = (int64_t)note.words[NOTE_RECREATED],
		.has_caught_up = note.words[NOTE_CAUGHT_UP] != 0,
		.epochs = note.epochs };
	*place = (struct feed_place) { .position = at.position,
		.last_seq = note.words[NOTE_LAST_SEQ],
		.last_ns = (int64_t)note.words[NOTE_LAST_TIME],
		.missed = note.words[NOTE_MISSED],
		.gap_first = note.words[NOTE_GAP_FIRST],
		.gap_last = note.words[NOTE_GAP_LAST],
		.gap_ns = (int64_t)note.words[NOTE_GAP_TIME],
		.has_caught_up = origin->has_caught_up };
}

void feed_stored_get(const struct stream *s, const struct stream_source *source, struct feed_origin *origin,
	struct feed_place *place)
{
	feed_row_get(s, source_origin(source), origin, place);
}

void feed_former_get(const struct stream *s, const struct stream_source *source, struct feed_origin *origin,
	struct feed_place *place)
{
	feed_row_get(s, (struct origin) { FORMER_SOURCE_ORIGIN_NAME, source->id }, origin, place);
}

/* ---- adding ---- */

static void place_pass(struct feed_place *p, const struct feed_item *item)
{
	p->position = u64_max(p->position, item->seq);
	if (item->subject_n == 0) return;
	p->last_seq = item->seq;
	p->last_ns = item->time_ns;
}

static void queue_append_subject(struct feed *f, struct slice subject)
{
	const struct stream_source *s = f->source;
	struct buf *to = &f->scratch;
	for (size_t i = 0; i < s->transform_count; i++) {
		const struct subject_transform *t = s->transforms[i].compiled;
		buf_clear(to);
		if (!t || !subject_transform_apply(t, subject, &f->task->stations->random, to)) continue;
		/* functions can return a subject with an empty token, which no consumer could receive */
		if (to->n <= SUBJECT_BYTES_MAX && subject_is_valid(buf_slice(to))) subject = buf_slice(to);
		break;
	}
	buf_append_slice(&f->queue.items, subject);
}

static void queue_append_header(struct feed *f, uint64_t seq, const struct local_msg *m)
{
	struct buf *mark = &f->scratch;
	buf_clear(mark);
	if (!f->is_mirror) {
		buf_append_slice(mark, buf_slice(&f->label));
		buf_append_byte(mark, ' ');
		buf_append_u64(mark, seq);
		buf_append_byte(mark, ' ');
		buf_append_slice(mark, buf_slice(&f->filters));
		buf_append_byte(mark, ' ');
		buf_append_slice(mark, m->subject);
	}
	if (mark->n || m->header.n) source_header_print(&f->queue.items, m->header, buf_slice(mark));
}

void feed_queue_add(struct feed *f, struct feed_item item, const struct local_msg *m)
{
	struct feed_queue *q = &f->queue;
	struct buf *b = &q->items;
	size_t at = b->n;
	ASSERT(!m || (f->phase == FEED_RECEIVING && !f->session.is_suspect));
	/* Behind the position no repeat can come, so the times have had their chance to show another history. */
	if (!f->session.is_proven && f->phase >= FEED_ASKING && item.seq > f->received.position) feed_adopt_epochs(f);
	buf_append(b, &item, sizeof item);
	if (m) {
		queue_append_subject(f, m->subject);
		item.subject_n = (uint32_t)(b->n - at - sizeof item);
		queue_append_header(f, item.seq, m);
		item.header_n = (uint32_t)(b->n - at - sizeof item - item.subject_n);
		buf_append_slice(b, m->payload);
		item.payload_n = (uint32_t)m->payload.n;
		memcpy(b->p + at, &item, sizeof item);
		q->msgs++;
	}
	if (f->task->stations->memory) mem_quota_charge_unchecked(f->task->stations->memory, b->n - at);
	place_pass(&f->received, &item);
	if (!io_timer_is_armed(&q->timer)) io_timer_start(feed_io(f), &q->timer, 0);
}

/* Frees the items before the offset. */
static void queue_release(struct feed *f, uint64_t at)
{
	struct feed_queue *q = &f->queue;
	ASSERT(q->stored_at <= at && at <= feed_queue_end(f));
	if (f->task->stations->memory) mem_quota_release(f->task->stations->memory, at - q->stored_at);
	q->stored_at = at;
	if (at - q->start_at < feed_queue_bytes(f)) return; /* moving the rest would cost more than it frees */
	if (at > q->start_at) buf_consume(&q->items, at - q->start_at);
	q->start_at = at;
	if (q->items.n == 0 && q->items.cap > IDLE_BYTES_MAX && f->session.pending == 0) buf_deinit(&q->items);
}

/* ---- answers ---- */

static void queue_cancel_writes(struct feed_queue *q)
{
	for (struct list *at; (at = list_pop_front(&q->writes)) != NULL;) {
		struct feed_write *w = CONTAINER_OF(at, struct feed_write, link);
		local_call_cancel(&w->call);
		mem_free(w);
	}
	q->write_count = 0;
	q->sent_at = q->stored_at;
	q->sent = q->stored;
}

/* A message is never skipped: it waits until the stream has room, or other settings. */
static void queue_on_refusal(struct feed *f, struct origin_answer answer, size_t output_count)
{
	struct feed_queue *q = &f->queue;
	enum js_error_id id = answer.error.id;
	ASSERT(q->write_count > 0);
	queue_cancel_writes(q);
	if (id == JS_UNAVAILABLE || id == JS_ORIGIN_POSITION || id == JS_INSUFFICIENT_RESOURCES) {
		if (id == JS_INSUFFICIENT_RESOURCES) feed_fail(f, id, "the server is out of memory");
		feed_restart(f);
		return;
	}
	bool is_first = answer.refused_output == 0 || output_count <= 1;
	q->outputs_max = answer.refused_output > 0 ? (size_t)answer.refused_output : u64_max(output_count / 2, 1);
	io_timer_start(feed_io(f), &q->timer, is_first ? REFUSED_RETRY_NS : 0);
	if (!is_first) return;
	q->is_refused = true;
	q->outputs_max = 1;
	feed_fail(f, id, "this stream refuses the next message: %s", answer.error.text);
}

static void queue_on_stored(struct feed *f, struct feed_write *w)
{
	struct feed_queue *q = &f->queue;
	ASSERT(list_first(&q->writes) == &w->link);
	ASSERT(q->stored_at < w->end_at && w->end_at <= q->sent_at);
	ASSERT(w->place.position >= q->stored.position && w->output_count <= q->msgs);
	q->stored = w->place;
	q->falls_from = 0;
	q->msgs -= w->output_count;
	q->outputs_max = u64_min(q->outputs_max * 2, ORIGIN_OUTPUTS_MAX);
	diag_add(f->task->stations->diag, COUNTER_source_messages_copied, w->output_count);
	queue_release(f, w->end_at);
	list_remove(&w->link);
	q->write_count--;
	mem_free(w);
	/* A full stream takes a message now and then, which would end and begin the problem in the log each time. */
	if (q->is_refused && (q->outputs_max == ORIGIN_OUTPUTS_MAX || feed_queue_bytes(f) == 0)) {
		q->is_refused = false;
		feed_recover(f);
	}
}

static void queue_write_done(struct local_call *call, enum err result, const struct local_msg *m)
{
	struct feed_write *w = CONTAINER_OF(call, struct feed_write, call);
	struct feed *f = w->feed;
	struct feed_queue *q = &f->queue;
	ASSERT(!w->is_done);
	queue_assert_valid(f);
	w->is_done = true;
	if (result != OK || !origin_answer_parse(m->payload, &w->answer)) w->answer.error.id = JS_UNAVAILABLE;
	LIST_EACH_SAFE (at, &q->writes) {
		w = CONTAINER_OF(at, struct feed_write, link);
		if (!w->is_done) break;
		if (w->answer.error.id != JS_OK) {
			queue_on_refusal(f, w->answer, w->output_count);
			return;
		}
		queue_on_stored(f, w);
	}
	feed_answer_flow_control(f);
	if (q->sent_at < feed_queue_end(f) && !io_timer_is_armed(&q->timer)) io_timer_start(feed_io(f), &q->timer, 0);
}

/* ---- writing ---- */

static void place_pass_gap(struct feed_place *p, const struct feed_item *item, struct io *io)
{
	if (item->missed == 0) return;
	p->missed += item->missed;
	p->gap_first = p->position + 1;
	p->gap_last = item->seq - (item->subject_n != 0);
	p->gap_ns = io_wall_ns(io);
}

/* Takes the next items into the request, and advances `sent` past them. */
static void queue_fill_request(struct feed *f, struct origin_request *r, struct origin_output *outputs)
{
	struct feed_queue *q = &f->queue;
	uint64_t from = q->sent_at;
	while (q->sent_at < feed_queue_end(f) && r->output_count < q->outputs_max) {
		const uint8_t *p = q->items.p + (q->sent_at - q->start_at);
		struct feed_item item;
		memcpy(&item, p, sizeof item);
		uint64_t end = q->sent_at + sizeof item + item.subject_n + item.header_n + item.payload_n;
		ASSERT(end <= feed_queue_end(f));
		if (q->sent_at > from && (end - from > WRITE_BYTES_MAX || item.keeps_end)) break;
		q->sent_at = end;
		place_pass_gap(&q->sent, &item, feed_io(f));
		place_pass(&q->sent, &item);
		if (f->is_mirror && !item.keeps_end) r->mode = ORIGIN_MIRRORS;
		if (item.subject_n == 0) continue;
		p += sizeof item;
		outputs[r->output_count++] = (struct origin_output) { .subject = slice_of(p, item.subject_n),
			.header = slice_of(p + item.subject_n, item.header_n),
			.payload = slice_of(p + item.subject_n + item.header_n, item.payload_n),
			.seq = item.seq,
			.time_ns = item.time_ns };
	}
}

/* Returns false if no further write can follow now. */
static bool queue_write(struct feed *f, struct station *s)
{
	struct feed_queue *q = &f->queue;
	struct local_client *client = &f->task->client;
	struct origin_output outputs[ORIGIN_OUTPUTS_MAX];
	struct origin_request r = { .origin = source_origin(f->source),
		.predecessor = q->falls_from ? q->falls_from : q->sent.position,
		.outputs = outputs,
		.mode = ORIGIN_COPIES };
	queue_fill_request(f, &r, outputs);
	r.to = (struct origin_position) { f->origin.generation, q->sent.position };
	if (q->sent_at == feed_queue_end(f)) q->sent.has_caught_up = f->origin.has_caught_up;
	r.note = feed_note_of(&f->origin, &q->sent);
	struct feed_write *w = NEW(struct feed_write);
	*w = (struct feed_write) { .feed = f,
		.call = { .done = queue_write_done, .timeout_ns = WRITE_TIMEOUT_NS },
		.place = q->sent,
		.end_at = q->sent_at,
		.output_count = r.output_count,
		.answer.refused_output = -1 };
	list_push_back(&q->writes, &w->link);
	q->write_count++;
	if (station_origin_send(s, &client->sink, &r, local_expect(client, &w->call).subject, &w->answer.error))
		return q->outputs_max == ORIGIN_OUTPUTS_MAX;
	local_call_cancel(&w->call);
	w->is_done = true;
	if (q->write_count == 1) queue_on_refusal(f, w->answer, w->output_count);
	return false;
}

static void queue_on_timer(struct io_timer *t)
{
	struct feed *f = CONTAINER_OF(t, struct feed, queue.timer);
	struct feed_queue *q = &f->queue;
	struct station *s = task_station(f->task);
	queue_assert_valid(f);
	if (!s || !feed_check_right(f)) return;
	if (stream_is_held(station_stream(s))) {
		io_timer_start(feed_io(f), t, STREAM_HOLD_POLL_NS);
		return;
	}
	while (q->sent_at < feed_queue_end(f) && q->write_count < WRITES_MAX) {
		bool is_cautious = q->outputs_max < ORIGIN_OUTPUTS_MAX || stream_is_behind(station_stream(s));
		if ((q->write_count && is_cautious) || !queue_write(f, s)) break;
	}
}

/* ---- life ---- */

void feed_queue_init(struct feed *f)
{
	f->queue = (struct feed_queue) { .outputs_max = ORIGIN_OUTPUTS_MAX, .timer.fire = queue_on_timer };
	list_init(&f->queue.writes);
}

void feed_queue_clear(struct feed *f)
{
	io_timer_stop(feed_io(f), &f->queue.timer);
	queue_cancel_writes(&f->queue);
	queue_release(f, feed_queue_end(f));
	buf_deinit(&f->queue.items);
	feed_queue_init(f);
}

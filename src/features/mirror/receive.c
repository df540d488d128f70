/* SPDX-License-Identifier: Apache-2.0 */
/* A link may lose or repeat deliveries, and the origin may have removed messages or gone back to an earlier state.
 * So a feed classifies each delivery before it stores it: the next message, a repeat, the end of a gap, or a message
 * of another history. */
#include "feed.h"

#include "thebes/wire.h"

#define GAP_LOG_NS SECONDS(60)
#define FILTER_STEP_NS SECONDS(5)   /* each step is a write */
#define QUEUE_BYTES_MAX (128 * MIB) /* flow control keeps it far lower */
#define STALLED_KEY SLICE("Nats-Consumer-Stalled")
enum { CAUGHT_UP_PENDING = 10, DELETED_GENERATIONS_MAX = 8 };

static void feed_trust_origin(struct feed *f)
{
	struct feed_origin *o = &f->origin;
	bool has_changed = !o->began_ns || o->identity != f->session.identity || (f->is_mirror && o->recreated_ns);
	f->session.is_suspect = false;
	o->identity = f->session.identity;
	if (!o->began_ns) o->began_ns = io_wall_ns(feed_io(f));
	if (f->is_mirror) o->recreated_ns = 0;
	if (has_changed) feed_queue_add(f, (struct feed_item) { .seq = f->received.position, .keeps_end = true }, NULL);
}

/* ---- gaps ---- */

/* Returns the first sequence that is neither copied nor excluded by the configured start. */
static uint64_t feed_next_seq(const struct feed *f) { return u64_max(f->received.position + 1, feed_start_seq(f)); }

/* Returns how many of the sequences from the next one up to `last` may have had a message. */
static uint64_t feed_count_skipped(const struct feed *f, uint64_t last)
{
	uint64_t first = feed_next_seq(f);
	uint64_t from = u64_max(first, f->session.unused_first), to = u64_min(last, f->session.unused_last);
	const struct epochs *epochs = &f->session.epochs;
	const uint64_t unused = from <= to ? to + 1 - from - epochs_count_skipped(epochs, from, to) : 0;
	return last + 1 - first - unused - epochs_count_skipped(epochs, first, last);
}

static void feed_report_gap(struct feed *f, uint64_t missed, uint64_t last)
{
	uint64_t now = io_now_ns(feed_io(f));
	diag_add(f->task->stations->diag, COUNTER_source_messages_missed, missed);
	if (f->gap_logged_at_ns && now - f->gap_logged_at_ns < GAP_LOG_NS) return;
	f->gap_logged_at_ns = now;
	feed_log(f, DIAG_WARN,
		"the origin has removed %s%llu messages before they were copied (sequences %llu to %llu). Let it keep "
		"messages longer; "
		"`thebes station info` counts further gaps",
		f->is_filtered ? "up to " : "", (unsigned long long)missed, (unsigned long long)feed_next_seq(f),
		(unsigned long long)last);
}

/* The origin has no message from the position up to `seq`. */
static void feed_step_over(struct feed *f, uint64_t seq, bool is_gap)
{
	ASSERT(f->phase >= FEED_ASKING && !f->session.is_suspect);
	if (seq < feed_next_seq(f)) return;
	uint64_t missed = is_gap ? feed_count_skipped(f, seq) : 0;
	if (missed) feed_report_gap(f, missed, seq);
	feed_queue_add(f, (struct feed_item) { .seq = seq, .missed = missed }, NULL);
}

/* Sequences that were free before the feed began are no loss, and neither are those that the filter excludes. The number
 * of pending messages then shows how many were removed since the previous delivery. */
static uint64_t feed_missed_before(const struct feed *f, const struct source_delivery *d)
{
	uint64_t skipped = feed_count_skipped(f, d->seq - 1), counted = f->session.pending;
	if (skipped == 0 || (!f->is_filtered && d->time_ns > f->origin.began_ns)) return skipped;
	return counted > d->pending ? u64_min(skipped, counted - d->pending - 1) : 0;
}

/* ---- a new consumer ---- */

/* Moves the position to the configured start: that of a mirror at once, that of a source when the origin has reached it,
 * because an update may lower it until then. */
static void feed_step_to_start(struct feed *f, const struct source_answer *answer)
{
	uint64_t start = u64_min(feed_next_seq(f), ORIGIN_SEQ_MAX);
	if (f->received.last_seq == 0 && start > f->received.position + 1 &&
		(f->is_mirror || answer->start_seq >= start))
		feed_queue_add(f, (struct feed_item) { .seq = start - 1 }, NULL);
}

bool feed_accept_consumer(struct feed *f, const struct source_answer *answer)
{
	struct feed_session *s = &f->session;
	const struct feed_place *at = &f->received;
	bool had_begun = f->origin.began_ns != 0;
	ASSERT(f->phase == FEED_ASKING && feed_queue_bytes(f) == 0);
	memcpy(s->consumer, answer->consumer, sizeof s->consumer);
	s->is_initial = !had_begun;
	s->has_acks = answer->has_acks;
	s->identity = answer->identity ? answer->identity : f->origin.identity;
	s->pending = answer->pending;
	if (!feed_accept_epochs(f, answer)) return false;
	const bool may_differ = feed_has_started(f) && !s->is_proven;
	const bool has_probed = f->probe == PROBE_DONE;
	s->is_probe = s->is_suspect = f->probe == PROBE_DUE && at->last_seq;
	if (s->is_probe) return (answer->pending && !s->has_acks) || !feed_probe_step(f, NULL);
	f->probe = PROBE_NONE;
	s->awaits_last = may_differ && !has_probed && !s->has_acks && at->last_seq == answer->start_seq;
	s->is_suspect = may_differ && ((f->origin.identity && s->identity != f->origin.identity) ||
					      (f->is_mirror && f->origin.recreated_ns));
	/* A consumer with acks starts behind the last ack. Another one starts earlier than asked if the stream ends there. */
	bool is_behind = may_differ && !s->has_acks && answer->start_seq < s->asked_seq;
	bool can_compare = !s->has_acks && at->last_seq == answer->start_seq && answer->pending;
	if (is_behind && s->identity && !s->is_suspect) feed_report_setback(f, answer->start_seq - 1, true);
	if (is_behind || (s->is_suspect && !can_compare)) {
		feed_note_other_history(f);
		return false;
	}
	if (s->is_suspect) {
		s->awaits_last = false;
		return true;
	}
	/* An origin that was put back may have the consumer of any earlier generation. */
	for (uint64_t age = 1;
		!had_begun && s->has_acks && age <= u64_min(f->origin.generation, DELETED_GENERATIONS_MAX); age++)
		feed_delete_consumer(f, &f->task->client, f->origin.generation - age);
	feed_trust_origin(f);
	feed_step_to_start(f, answer);
	feed_step_over(f, answer->start_seq - 1, had_begun);
	return true;
}

/* ---- stalls ---- */

/* A link that drops the same message each time, for its size or its subject, stops the copy for good. */
static void feed_on_loss(struct feed *f)
{
	if (++f->loss_count >= FEED_PROBLEM_COUNT)
		feed_fail(f, JS_OK,
			"the next message is lost on the way each time: check max_payload and the permissions of the "
			"link");
	feed_reconnect(f);
}

static void feed_on_withheld(struct feed *f)
{
	if (++f->session.blocked_count >= FEED_PROBLEM_COUNT && !f->queue.is_refused)
		feed_fail(f, JS_OK,
			"the origin does not send its messages: its consumer is paused, or cannot read them, or the "
			"link is full");
}

static uint64_t flow_subject_hash(struct slice subject) { return hash_bytes(subject.p, subject.n, 0) | 1; }

/* ---- flow control and heartbeats ---- */

/* For a consumer with acks the header acknowledges the messages. */
void feed_answer_flow_control(struct feed *f)
{
	struct buf header = { 0 };
	if (f->flow_subject.n == 0 || f->queue.stored_at < f->session.flow_at) return;
	ASSERT(f->phase == FEED_RECEIVING);
	buf_printf(&header, "NATS/1.0\r\nNats-Last-Consumer: %llu\r\nNats-Last-Stream: %llu\r\n\r\n",
		(unsigned long long)f->session.flow_consumer_seq, (unsigned long long)f->session.flow_seq);
	(void)local_publish(&f->task->client,
		&(struct local_msg) { .subject = buf_slice(&f->flow_subject), .header = buf_slice(&header) });
	f->session.answered_hash = flow_subject_hash(buf_slice(&f->flow_subject));
	buf_clear(&f->flow_subject);
	buf_deinit(&header);
}

/* The origin chooses the subject, and the feed has the server's authority: it must not publish anywhere else. */
static void feed_on_flow_control(struct feed *f, struct slice subject)
{
	struct feed_session *s = &f->session;
	if (!slice_has_prefix(subject, SLICE("$JS.FC.")) || slice_eq(subject, buf_slice(&f->flow_subject))) return;
	if (f->is_unanswered && s->answered_hash && s->answered_hash != flow_subject_hash(subject)) {
		f->is_unanswered = false; /* the origin asks again only after an answer */
		feed_recover(f);
	}
	buf_clear(&f->flow_subject);
	buf_append_slice(&f->flow_subject, subject);
	s->flow_at = feed_queue_end(f);
	s->flow_consumer_seq = s->consumer_seq;
	s->flow_seq = s->seq;
	feed_answer_flow_control(f);
}

/* The origin has nothing to deliver up to last_seq. */
static void feed_on_idle(struct feed *f, uint64_t last_seq)
{
	uint64_t now = io_now_ns(feed_io(f));
	ASSERT(f->phase == FEED_RECEIVING && !f->session.is_suspect);
	f->known_at_ns = now;
	f->is_unanswered = false;
	f->loss_count = f->session.blocked_count = f->stall.timeout_count = 0;
	feed_recover(f);
	if (!f->is_filtered) feed_step_over(f, last_seq, !f->session.is_initial || f->session.pending);
	f->session.pending = 0;
	f->session.is_initial = false;
	f->origin.has_caught_up = true;
	if (feed_queue_bytes(f)) return;
	bool steps = last_seq >= feed_next_seq(f) && now - f->session.stepped_at_ns >= FILTER_STEP_NS;
	if (steps) f->session.stepped_at_ns = now;
	if (steps || !f->queue.stored.has_caught_up)
		feed_queue_add(f,
			(struct feed_item) { .seq = steps ? last_seq : f->received.position, .keeps_end = true }, NULL);
}

static uint64_t header_number(struct slice header, struct slice key)
{
	uint64_t number;
	return slice_to_u64(header_get(header, key), &number) == OK ? u64_min(number, ORIGIN_SEQ_MAX) : 0;
}

/* An idle origin that names no time, such as a nats-server, is taken to be complete now. */
static void feed_note_complete(struct feed *f, struct slice header)
{
	const struct slice text = header_get(header, SLICE(SOURCE_COMPLETE_KEY));
	struct station *s = task_station(f->task);
	int64_t time_ns = io_wall_ns(feed_io(f));
	if (!s || !f->is_mirror || f->queue.msgs) return;
	if (text.n && slice_to_i64(text, &time_ns) != OK) return;
	if (time_ns > 0) stream_note_complete(station_stream(s), time_ns);
}

/* A status that only names unused sequences, or epochs, precedes the message that it is about. */
static void feed_on_heartbeat(struct feed *f, struct slice header)
{
	struct slice stalled = header_get(header, STALLED_KEY);
	uint64_t consumer_seq, last_seq, pending = 0;
	struct epochs epochs;
	if (!header_get(header, SLICE(SOURCE_UNUSED_FIRST_KEY)).n || header_get(header, SLICE("Nats-Last-Stream")).n) {
		(void)epochs_parse(header_get(header, SLICE(SOURCE_EPOCHS_KEY)), &epochs);
		if (!feed_follow_epochs(f, &epochs)) {
			feed_reconnect(f);
			return;
		}
	}
	f->session.unused_first = header_number(header, SLICE(SOURCE_UNUSED_FIRST_KEY));
	f->session.unused_last = header_number(header, SLICE(SOURCE_UNUSED_LAST_KEY));
	if (slice_to_u64(header_get(header, SLICE("Nats-Last-Consumer")), &consumer_seq) != OK ||
		slice_to_u64(header_get(header, SLICE("Nats-Last-Stream")), &last_seq) != OK ||
		last_seq > ORIGIN_SEQ_MAX)
		return;
	if (consumer_seq != f->session.consumer_seq) {
		feed_on_loss(f);
		return;
	}
	if (f->session.is_suspect || feed_probe_step(f, NULL)) {
		feed_reconnect(f);
		return;
	}
	f->origin_delayed = header_number(header, SLICE(SOURCE_DELAYED_KEY));
	bool has_count = slice_to_u64(header_get(header, SLICE(SOURCE_PENDING_KEY)), &pending) == OK;
	if (!stalled.n && !(has_count && pending)) {
		if (feed_origin_ends_early(f, last_seq) && feed_queue_bytes(f) == 0) {
			feed_note_other_history(f);
			feed_reconnect(f);
		} else {
			feed_on_idle(f, last_seq);
			feed_note_complete(f, header);
		}
		return;
	}
	if (has_count && pending) f->session.pending = u64_min(pending, ORIGIN_SEQ_MAX);
	if (has_count) f->known_at_ns = io_now_ns(feed_io(f));
	if (stalled.n)
		feed_on_flow_control(f, stalled);
	else
		feed_on_withheld(f);
}

/* ---- messages ---- */

/* Returns false if the message shows that the origin has another history. */
static bool feed_check_message(struct feed *f, const struct source_delivery *d)
{
	if (feed_has_passed_uncopied(f, d) || (f->session.is_suspect && d->seq != f->received.last_seq)) return false;
	if (f->session.is_suspect) feed_trust_origin(f);
	return true;
}

static void feed_take_message(struct feed *f, const struct source_delivery *d, const struct local_msg *m)
{
	if (d->seq < feed_next_seq(f)) return;
	f->loss_count = 0;
	if (f->received.last_seq == 0 && d->time_ns <= f->received.last_ns) { /* an earlier generation has copied it */
		feed_step_over(f, d->seq, false);
		return;
	}
	uint64_t missed = feed_missed_before(f, d);
	if (missed) feed_report_gap(f, missed, d->seq - 1);
	feed_queue_add(f, (struct feed_item) { .seq = d->seq, .time_ns = d->time_ns, .missed = missed }, m);
}

/* The count in a delivery is at least as new as its message. It may be no newer, because a slow link holds deliveries. */
static void feed_note_known_time(struct feed *f, int64_t message_ns)
{
	const uint64_t now = io_now_ns(feed_io(f));
	const int64_t age_ns = io_wall_ns(feed_io(f)) - message_ns;
	f->known_at_ns = u64_max(f->known_at_ns, now - u64_min(now, age_ns > 0 ? (uint64_t)age_ns : 0));
}

static void feed_on_message(struct feed *f, const struct source_delivery *d, const struct local_msg *m)
{
	struct feed_session *s = &f->session;
	bool is_next = d->consumer_seq == s->consumer_seq + 1 ||
		       diag_fault(f->task->stations->diag, FAULT_bug_source_ignores_loss);
	if (!is_next) {
		feed_on_loss(f);
		return;
	}
	if (feed_queue_bytes(f) > QUEUE_BYTES_MAX || (s->consumer_seq == 0 && feed_probe_step(f, d))) {
		feed_reconnect(f);
		return;
	}
	if (!feed_check_message(f, d)) {
		if (feed_queue_bytes(f) == 0) feed_note_other_history(f); /* else the next consumer shows it again */
		feed_reconnect(f);
		return;
	}
	feed_take_message(f, d, m);
	feed_recover(f);
	feed_note_known_time(f, d->time_ns);
	s->blocked_count = 0;
	s->consumer_seq = d->consumer_seq;
	s->seq = d->seq;
	s->pending = d->pending;
	if (d->pending < CAUGHT_UP_PENDING) f->origin.has_caught_up = true;
}

/* The origin has sent such a heartbeat before the answer arrived there, or it never gets the answer. */
static bool heartbeat_repeats_request(const struct feed *f, struct slice header)
{
	const struct slice stalled = header_get(header, STALLED_KEY);
	return stalled.n && flow_subject_hash(stalled) == f->session.answered_hash;
}

void feed_on_delivery(struct local_sub *sub, const struct local_msg *m)
{
	struct feed *f = CONTAINER_OF(sub, struct feed, deliveries);
	struct source_delivery d;
	ASSERT(f->phase == FEED_RECEIVING);
	bool is_message = source_delivery_parse(m->reply, &d);
	if (is_message ? !slice_eq_str(d.consumer, f->session.consumer) : m->status == 0) return;
	f->heard_at_ns = io_now_ns(feed_io(f));
	if (is_message || !heartbeat_repeats_request(f, m->header)) feed_note_progress(f);
	if (is_message)
		feed_on_message(f, &d, m);
	else if (m->status != 100)
		feed_reconnect(f); /* the consumer has ended */
	else if (m->reply.n)
		feed_on_flow_control(f, m->reply);
	else
		feed_on_heartbeat(f, m->header);
}

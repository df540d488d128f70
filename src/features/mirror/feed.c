/* SPDX-License-Identifier: Apache-2.0 */
/* The origin of a mirror or source may be unreachable, fall silent, or lose the consumer that delivers its messages. So
 * a feed reads its stored position, asks the origin for a consumer from there, and does so again after each problem. */
#include "feed.h"

#include <stdio.h>

#include "thebes/auth_principal.h"
#include "thebes/auth_requests.h"
#include "thebes/backoff.h"

#define READ_TIMEOUT_NS SECONDS(10)
#define RETRY_NS MILLIS(50) /* doubled after each failure */
#define RETRY_MAX_NS SECONDS(2)
#define ANSWER_WAIT_NS SECONDS(1) /* likewise */
#define ANSWER_WAIT_MAX_NS SECONDS(8)
#define ANSWER_DELAY_MAX_NS SECONDS(60) /* behind the backlog of a slow link */
#define UNANSWERED_REPORT_NS SECONDS(6) /* a shorter delay is usual while other mirrors fill the link */
#define DIVERGED_RETRY_NS SECONDS(10)

static void feed_enter(struct feed *f, enum feed_phase to, uint64_t timer_ns)
{
	static const bool is_allowed[][FEED_RECEIVING + 1] = {
		[FEED_READING] = { [FEED_RECALLING] = true, [FEED_WAITING] = true },
		[FEED_RECALLING] = { [FEED_WAITING] = true },
		[FEED_WAITING] = { [FEED_WAITING] = true, [FEED_ASKING] = true },
		[FEED_ASKING] = { [FEED_WAITING] = true, [FEED_RECEIVING] = true },
		[FEED_RECEIVING] = { [FEED_WAITING] = true },
	};
	ASSERT(to == FEED_READING || is_allowed[f->phase][to]);
	f->phase = to;
	if (to != FEED_RECEIVING) local_unsubscribe(&f->deliveries);
	if (to != FEED_RECEIVING) f->known_at_ns = 0;
	feed_note_progress(f);
	buf_clear(&f->flow_subject);
	io_timer_start(feed_io(f), &f->timer, timer_ns);
}

void feed_reconnect(struct feed *f)
{
	bool has_diverged = f->error.id == JS_MIRROR_DIVERGED;
	feed_enter(
		f, FEED_WAITING, has_diverged ? DIVERGED_RETRY_NS : backoff_delay(f->failures, RETRY_NS, RETRY_MAX_NS));
	f->failures++;
}

void feed_restart(struct feed *f)
{
	local_call_cancel(&f->read);
	feed_queue_clear(f);
	feed_enter(f, FEED_READING, backoff_delay(f->failures, RETRY_NS, RETRY_MAX_NS));
	f->failures++;
}

/* ---- problems ---- */

void feed_log(const struct feed *f, enum diag_level level, const char *format, ...)
{
	const struct task *t = f->task;
	struct buf line = { 0 }, clean = { 0 };
	va_list ap;
	buf_printf(&line, "stream %.*s", SLICE_FMT(t->stream));
	if (!slice_eq(t->account, AUTH_ACCOUNT_GLOBAL)) buf_printf(&line, " of account %.*s", SLICE_FMT(t->account));
	buf_printf(&line, ", %s %s", f->is_mirror ? "mirror of" : "source", f->source->name);
	if (f->source->api_prefix) buf_printf(&line, " at %s", f->source->api_prefix);
	buf_append_str(&line, ": ");
	va_start(ap, format);
	buf_vprintf(&line, format, ap);
	va_end(ap);
	buf_append_clean(&clean, buf_slice(&line));
	diag_line(t->stations->diag, level, "%s", buf_str(&clean));
	buf_deinit(&line);
	buf_deinit(&clean);
}

void feed_fail(struct feed *f, enum js_error_id id, const char *format, ...)
{
	struct js_error e = { .id = f->is_mirror ? JS_MIRROR_SETUP : JS_SOURCE_SETUP };
	va_list ap;
	if (id != JS_OK) e.id = id;
	va_start(ap, format);
	(void)vsnprintf(e.text, sizeof e.text, format, ap);
	va_end(ap);
	if (f->error.id == JS_OK) f->failed_at_ns = io_now_ns(feed_io(f));
	if (strcmp(e.text, f->error.text) != 0) feed_log(f, DIAG_WARN, "nothing is copied: %s", e.text);
	f->error = e;
}

void feed_recover(struct feed *f)
{
	if (f->loss_count >= FEED_PROBLEM_COUNT) return;
	f->failures = 0;
	if (f->error.id == JS_OK || f->queue.is_refused || f->is_unanswered) return;
	feed_log(f, DIAG_INFO, "messages are copied again");
	f->error = (struct js_error) { 0 };
}

static bool source_is_denied_to_owner(struct account *account, const struct stream_source *s)
{
	struct auth_session session;
	if (!s->is_external) return false;
	if (!auth_session_of_owner(&session, account, slice_of_str(s->owner))) return true;
	const bool is_denied = source_is_denied_to(&session, s);
	auth_session_release(&session);
	return is_denied;
}

/* No right on a station covers the name `*`, which stands for an origin elsewhere. */
enum owner_state source_owner_state(struct account *account, const struct stream_source *s)
{
	if (!s->owner) return OWNER_HAS_RIGHTS;
	const struct auth_consumer reader = { .stream = s->is_external ? SLICE("*") : slice_of_str(s->name) };
	if (auth_owner_may_create(account, slice_of_str(s->owner), &reader) && !source_is_denied_to_owner(account, s))
		return OWNER_HAS_RIGHTS;
	return auth_owner_exists(account, slice_of_str(s->owner)) ? OWNER_DENIED : OWNER_GONE;
}

bool feed_check_right(struct feed *f)
{
	if (source_owner_state(f->task->client.account, f->source) == OWNER_HAS_RIGHTS) return true;
	feed_fail(f, JS_SOURCE_DENIED, SOURCE_DENIED_FORMAT, SLICE_FMT(principal_name(slice_of_str(f->source->owner))));
	feed_restart(f);
	return false;
}

/* ---- the position ---- */

void feed_begin_at(struct feed *f, uint64_t position)
{
	ASSERT(f->phase == FEED_READING || f->phase == FEED_RECALLING);
	ASSERT(feed_queue_end(f) == 0);
	f->received = f->queue.sent = f->queue.stored;
	if (f->origin.generation == 0 || position > f->received.position) {
		if (f->origin.generation == 0) f->origin.generation = 1;
		if (position && !f->origin.began_ns) f->origin.began_ns = io_wall_ns(feed_io(f));
		feed_queue_add(f, (struct feed_item) { .seq = position }, NULL);
	}
	feed_enter(f, FEED_WAITING, 0);
}

/* A mirror's messages show its position too, as after a restore. */
static void feed_begin_mirror(struct feed *f, const struct stream *s)
{
	struct stream_state state;
	stream_state(s, &state);
	if (state.last_seq > f->queue.stored.position) {
		bool is_known = stream_is_live(s, state.last_seq);
		f->queue.stored.last_seq = is_known ? state.last_seq : 0;
		f->queue.stored.last_ns = is_known ? state.last_time_ns : 0;
		f->origin.epochs = (struct epochs) { 0 };
	}
	feed_begin_at(f, u64_min(state.last_seq, ORIGIN_SEQ_MAX));
}

/* A source that is added again continues where it was removed. Without such a position the stream's messages may have one. */
static void feed_begin_new_source(struct feed *f, const struct stream *s)
{
	feed_former_get(s, f->source, &f->origin, &f->queue.stored);
	const uint64_t position = f->queue.stored.position;
	f->queue.stored.position = 0; /* the predecessor of its first write */
	if (f->origin.generation)
		feed_begin_at(f, position);
	else
		feed_enter(f, FEED_RECALLING, RETRY_MAX_NS);
}

static void feed_read_done(struct local_call *q, enum err result, const struct local_msg *m)
{
	struct feed *f = CONTAINER_OF(q, struct feed, read);
	struct station *s = task_station(f->task);
	struct origin_answer answer;
	ASSERT(f->phase == FEED_READING && feed_queue_end(f) == 0);
	if (!s || result != OK || !origin_answer_parse(m->payload, &answer) || answer.error.id != JS_OK) {
		feed_restart(f);
		return;
	}
	feed_stored_get(station_stream(s), f->source, &f->origin, &f->queue.stored);
	if (f->is_mirror)
		feed_begin_mirror(f, station_stream(s));
	else if (f->origin.generation)
		feed_begin_at(f, 0);
	else
		feed_begin_new_source(f, station_stream(s));
	feeds_recall(f->task->state);
}

/* The read includes the writes that an earlier run has left in flight. */
static void feed_read(struct feed *f, struct station *s)
{
	const struct origin_request request = { .op = ORIGIN_READ, .origin = source_origin(f->source) };
	struct local_client *client = &f->task->client;
	struct js_error e;
	if (station_origin_send(s, &client->sink, &request, local_expect(client, &f->read).subject, &e)) return;
	feed_fail(f, e.id, "%s", e.text);
	feed_restart(f);
}

/* ---- the consumer ---- */

static void feed_print_random(struct buf *b, const struct feed *f)
{
	buf_printf(b, "%016llx", (unsigned long long)io_random_u64(feed_io(f)));
}

/* Users' subscriptions receive nothing under `_GR_.`. Exports and leaf permissions name the prefixes of nats-server. */
void feed_print_inbox(struct buf *b, const struct feed *f, const char *prefix, const char *kind)
{
	buf_clear(b);
	buf_printf(b, "%s.%s.", f->source->is_external ? prefix : SOURCE_LOCAL_INBOX, kind);
	feed_print_random(b, f);
}

void source_consumer_key_print(struct buf *b, const struct station *s, uint64_t source_id)
{
	const struct feed_name_seed name_seed = feed_name_seed_get(s, source_id);
	buf_printf(b, "%.*s %.*s %lld %llu", SLICE_FMT(name_seed.account), SLICE_FMT(station_stream_name(s)),
		(long long)name_seed.created_ns, (unsigned long long)source_id);
}

void source_consumer_name_print(struct buf *b, struct slice key, bool is_mirror, uint64_t generation)
{
	struct buf text = { 0 };
	buf_printf(&text, "%.*s %llu", SLICE_FMT(key), (unsigned long long)generation);
	buf_append_str(b, is_mirror ? "JS_MIRROR_" : "JS_SRC_");
	short_hash_print(b, buf_slice(&text));
	buf_deinit(&text);
}

static void feed_print_consumer(struct buf *b, const struct feed *f, uint64_t generation)
{
	source_consumer_name_print(b, buf_slice(&f->consumer_key), f->is_mirror, generation);
}

void feed_delete_consumer(struct feed *f, struct local_client *client, uint64_t generation)
{
	struct buf subject = { 0 }, reply = { 0 };
	if (f->source->has_consumer || generation == 0) return;
	source_api_subject_print(&subject, f->source, "CONSUMER.DELETE");
	buf_append_byte(&subject, '.');
	feed_print_consumer(&subject, f, generation);
	feed_print_inbox(&reply, f, "$JSC", "R");
	(void)local_publish(client, &(struct local_msg) { .subject = buf_slice(&subject), .reply = buf_slice(&reply) });
	buf_deinit(&subject);
	buf_deinit(&reply);
}

static void feed_choose_start(const struct feed *f, struct source_request *q)
{
	const struct feed_place *at = &f->received;
	bool is_first = f->origin.generation == 1;
	if (at->last_seq) {
		if (f->probe == PROBE_DUE)
			q->start_time_ns = at->last_ns + 1;
		else
			q->start_seq = at->last_seq;
	} else if (f->origin.began_ns) {
		q->start_seq = u64_max(at->position + 1, feed_start_seq(f));
	} else if (is_first) {
		q->start_seq = f->source->start_seq;
		q->start_time_ns = f->source->start_time_ns;
	} else if (at->last_ns) {
		q->start_time_ns = at->last_ns + 1;
	}
}

static void feed_on_sub_end(struct feed *f)
{
	feed_fail(f, JS_INSUFFICIENT_RESOURCES, "the server is out of memory");
	if (f->phase >= FEED_ASKING) feed_reconnect(f);
}

static void feed_on_answers_end(struct local_sub *sub, enum err why)
{
	(void)why;
	feed_on_sub_end(CONTAINER_OF(sub, struct feed, answers));
}

static void feed_on_deliveries_end(struct local_sub *sub, enum err why)
{
	(void)why;
	feed_on_sub_end(CONTAINER_OF(sub, struct feed, deliveries));
}

static void feed_subscribe(struct feed *f, struct local_sub *sub, const struct buf *subject)
{
	enum err e = local_subscribe(&f->task->client, sub, buf_slice(subject), SLICE_NULL);
	ASSERT(e == OK);
}

static void feed_ask(struct feed *f)
{
	const struct stream_source *s = f->source;
	struct local_client *client = &f->task->client;
	struct buf name = { 0 }, subject = { 0 }, body = { 0 };
	ASSERT(feed_queue_bytes(f) == 0 && f->queue.write_count == 0);
	ASSERT(f->queue.stored.position == f->received.position);
	ASSERT(!local_sub_is_active(&f->deliveries) && !local_call_is_pending(&f->read));
	feed_print_consumer(&name, f, f->origin.generation);
	if (f->is_legacy) feed_print_random(&name, f);
	feed_print_inbox(
		&f->deliver_subject, f, s->deliver_prefix ? s->deliver_prefix : "$JS", f->is_mirror ? "M" : "S");
	if (s->has_consumer) {
		buf_clear(&f->deliver_subject);
		buf_append_str(&f->deliver_subject, s->consumer_subject);
	}
	struct source_request q = { .consumer = buf_slice(&name),
		.deliver_subject = buf_slice(&f->deliver_subject),
		.limits = f->limits,
		.answer_delay_ns = f->unanswered_since_ns ? ANSWER_DELAY_MAX_NS : 0,
		.is_sourcing = !f->is_legacy };
	feed_choose_start(f, &q);
	f->session = (struct feed_session) {
		.asked_seq = q.start_seq, .asked_at_ns = io_now_ns(feed_io(f)), .pending = f->session.pending
	};
	source_request_print(&subject, &body, s, &q);
	if (!local_sub_is_active(&f->answers)) feed_subscribe(f, &f->answers, &f->answer_subject);
	/* nats-server names its stream's identity in the answer to a reset only if the request has the header. */
	const struct local_msg m = { .subject = buf_slice(&subject),
		.reply = buf_slice(&f->answer_subject),
		.header = s->has_consumer ? SLICE("NATS/1.0\r\n" SOURCE_IDENTITY_KEY ": any\r\n\r\n") : SLICE_NULL,
		.payload = buf_slice(&body) };
	feed_enter(f, FEED_ASKING, backoff_delay(f->failures, ANSWER_WAIT_NS, ANSWER_WAIT_MAX_NS) + f->answer_delay_ns);
	if (local_publish_to_responders(client, &m) != OK) {
		feed_fail(f, JS_OK, "no server is connected that answers %s",
			s->api_prefix ? s->api_prefix : "for the origin");
		feed_reconnect(f);
	}
	buf_deinit(&name);
	buf_deinit(&subject);
	buf_deinit(&body);
}

/* A server before 2.14 rejects the member `sourcing`, or ignores it and so takes a repeated name for an update. */
static bool answer_is_of_legacy_origin(const struct source_answer *a)
{
	return a->error.id == JS_INVALID_JSON ||
	       (a->error.id == JS_CONSUMER_CREATE && strstr(a->error.text, "be updated"));
}

/* Returns true if the next request avoids the refusal. After any other one the origin's limits may have changed. */
static bool feed_adapt_to_limits(struct feed *f, enum js_error_id refusal)
{
	bool *limit = refusal == JS_CONSUMER_ACK_PENDING_POLICY ? &f->limits.has_ack_limit
		      : refusal == JS_CONSUMER_INACTIVE_LIMIT   ? &f->limits.has_idle_limit
								: NULL;
	bool is_new = limit && !*limit;
	if (is_new)
		*limit = true;
	else
		f->limits = (struct source_limits) { 0 };
	return is_new;
}

/* The origin answers, but behind a backlog. Another request would only make the awaited answer useless too. */
static void feed_on_late_answer(struct feed *f)
{
	if (!f->unanswered_since_ns) return;
	f->answer_delay_ns = u64_min(io_now_ns(feed_io(f)) - f->unanswered_since_ns, ANSWER_DELAY_MAX_NS);
	if (f->phase == FEED_ASKING) io_timer_start(feed_io(f), &f->timer, ANSWER_WAIT_NS + f->answer_delay_ns);
}

static void feed_on_answer(struct local_sub *sub, const struct local_msg *m)
{
	struct feed *f = CONTAINER_OF(sub, struct feed, answers);
	struct source_answer a;
	if (f->phase != FEED_ASKING) {
		feed_on_late_answer(f);
		return;
	}
	if (m->status || !source_answer_parse(m->header, m->payload, buf_slice(&f->deliver_subject), &a)) {
		feed_fail(f, JS_OK, m->status ? "the origin is not available" : "the origin's answer is invalid");
	} else if (a.error_code && !f->is_legacy && answer_is_of_legacy_origin(&a)) {
		f->is_legacy = true;
	} else if (a.error_code) {
		if (!feed_adapt_to_limits(f, a.error.id)) feed_fail(f, a.error.id, "%s", a.error.text);
	} else if (f->source->has_consumer && !a.has_acks) {
		struct js_error e;
		(void)js_error_set(&e, f->is_mirror ? JS_MIRROR_CONSUMER_ACKS : JS_SOURCE_CONSUMER_ACKS, NULL);
		feed_fail(f, e.id, "%s", e.text);
	} else if (!a.is_for_request) {
		feed_on_late_answer(f);
		return;
	} else if (feed_accept_consumer(f, &a)) {
		if (!a.is_sourcing) f->is_legacy = true;
		f->unanswered_since_ns = f->answer_delay_ns = 0;
		f->heard_at_ns = io_now_ns(feed_io(f));
		feed_enter(f, FEED_RECEIVING, SOURCE_HEARTBEAT_NS);
		if (!f->session.is_suspect) f->known_at_ns = f->session.asked_at_ns;
		feed_subscribe(f, &f->deliveries, &f->deliver_subject);
		return;
	}
	feed_reconnect(f);
}

/* ---- time ---- */

static void feed_on_timer(struct io_timer *t)
{
	struct feed *f = CONTAINER_OF(t, struct feed, timer);
	struct station *s = task_station(f->task);
	if (!s || !feed_check_right(f)) return; /* without a station the task stops soon */
	switch (f->phase) {
	case FEED_READING: feed_read(f, s); break;
	case FEED_RECALLING:
		io_timer_start(feed_io(f), t, RETRY_MAX_NS);
		feeds_recall(f->task->state);
		break;
	case FEED_WAITING:
		if (feed_queue_bytes(f))
			feed_enter(f, FEED_WAITING, f->queue.is_refused ? RETRY_MAX_NS : MILLIS(5));
		else
			feed_ask(f);
		break;
	case FEED_ASKING:
		if (!f->unanswered_since_ns) f->unanswered_since_ns = f->session.asked_at_ns;
		f->answer_delay_ns = 0;
		if (io_now_ns(feed_io(f)) - f->unanswered_since_ns >= UNANSWERED_REPORT_NS)
			feed_fail(f, JS_OK, "the origin does not answer");
		feed_reconnect(f);
		break;
	case FEED_RECEIVING:
		io_timer_start(feed_io(f), t, SOURCE_HEARTBEAT_NS);
		feed_check_stall(f);
		break;
	}
}

/* ---- life ---- */

void feed_open(struct feed *f, struct feeds *feeds, const struct stream_source *source)
{
	*f = (struct feed) { .task = feeds->task,
		.source = source,
		.is_mirror = feeds->config.is_mirror,
		.is_filtered = stream_source_is_filtered(source),
		.read = { .done = feed_read_done, .timeout_ns = READ_TIMEOUT_NS },
		.answers = { .on_msg = feed_on_answer, .on_end = feed_on_answers_end },
		.deliveries = { .on_msg = feed_on_delivery, .on_end = feed_on_deliveries_end },
		.timer.fire = feed_on_timer };
	source_consumer_key_print(&f->consumer_key, task_station(f->task), source->id);
	/* feeds_stop needs it, also before the position is read */
	f->origin.generation = stream_origin(station_stream(task_station(f->task)), source_origin(source)).generation;
	stream_source_print_label(&f->label, source);
	stream_source_print_filters(&f->filters, source);
	feed_print_inbox(&f->answer_subject, f, "$JSC", "R");
	feed_subscribe(f, &f->answers, &f->answer_subject); /* early: other nodes must learn of it before a request */
	feed_queue_init(f);
	feed_enter(f, FEED_READING, 0);
}

void feed_close(struct feed *f)
{
	struct buf *const texts[] = { &f->answer_subject, &f->deliver_subject, &f->flow_subject, &f->label, &f->filters,
		&f->scratch, &f->consumer_key, &f->stall.answer_subject };
	ASSERT(!local_sub_is_active(&f->answers) && !local_sub_is_active(&f->deliveries));
	io_timer_stop(feed_io(f), &f->timer);
	feed_queue_clear(f);
	for (size_t i = 0; i < COUNT_OF(texts); i++) buf_deinit(texts[i]);
}

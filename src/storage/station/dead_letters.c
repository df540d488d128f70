/* SPDX-License-Identifier: Apache-2.0 */
/* A station's part of dead letters: stores rejected messages, publishes dead letters again, and runs the job that does
 * so for all of them.
 *
 *   station_resend ─read─> stages ─> new message and removal of the dead letter, in one entry ─> done
 *   job: a round of resends ─all done─> dead_job_advance ─applied─> the next round */
#include "schema_internal.h"
#include "station_internal.h"

#include "thebes/consumer_cancel.h"
#include "thebes/consumer_pending.h"
#include "thebes/own_headers.h"

enum { JOB_ROUND_LETTERS = 64, JOB_ROUND_BYTES = 4 * 1024 * 1024, JOB_RETRY_MS = 1000 };

/* ---- rejected messages ---- */

struct rejected {
	struct stream_req req;
	struct stream_req *caller; /* borrowed; may be NULL */
	struct station *station;
	uint64_t bytes;
};

static void rejected_done(struct stream_req *r)
{
	struct rejected *q = CONTAINER_OF(r, struct rejected, req);
	q->station->dead_letters.inflight_bytes -= q->bytes;
	q->station->dead_letters.inflight_count--;
	station_count(q->station);
	if (q->caller) {
		*q->caller = (struct stream_req) {
			.done = q->caller->done, .result = r->result, .seq = r->seq, .time_ns = r->time_ns
		};
		q->caller->done(q->caller);
	}
	mem_free(q);
}

enum err station_store_dead_letter(
	struct station *s, const struct stream_publish *m, struct slice reason, struct stream_req *r)
{
	const struct stream_config *c = stream_config(s->stream);
	enum js_error_id id;
	uint64_t bytes = stream_msg_bytes(c, m->subject.n, m->header.n, m->payload.n);
	if (!subject_is_valid(m->subject) || c->sealed || c->is_restoring || c->frozen_settings) return ERR_INVALID;
	const bool exceeds_limit = c->max_msg_size >= 0 && m->header.n + m->payload.n > (uint64_t)c->max_msg_size;
	if (m->header.n > UINT16_MAX || (exceeds_limit && !m->is_fired)) return ERR_TOO_LARGE;
	if (r && dead_letters_are_full(s->stream, 0)) return ERR_FULL; /* its sender learns that it is not stored */
	if (!station_can_grow(s, bytes, &id)) return ERR_NO_SPACE;
	struct rejected *q = NEW(struct rejected);
	*q = (struct rejected) { .req.done = rejected_done, .caller = r, .station = s, .bytes = bytes };
	enum err e = dead_letters_propose_rejected(s->stream, m, reason, &q->req);
	if (e != OK) {
		mem_free(q);
		return e;
	}
	if (s->checks) s->checks->violated_ns = io_now_ns(s->stations->io);
	s->dead_letters.inflight_bytes += bytes;
	s->dead_letters.inflight_count++;
	station_count(s);
	station_mark_dirty(s);
	return OK;
}

bool station_would_discard_dead_letter(const struct station *s, const struct stream_publish *m)
{
	const struct stream_config *c = stream_config(s->stream);
	const struct dead_letters_policy policy = dead_letters_policy(c);
	if (policy.holds) return false;

	const struct dead_letters_state *state = dead_letters_state(stream_dead_letters(s->stream));
	const uint64_t count = state->count - state->local.count + s->dead_letters.inflight_count;
	const uint64_t bytes = state->bytes - state->local.bytes + s->dead_letters.inflight_bytes;
	return count >= policy.max_count ||
	       bytes + stream_msg_bytes(c, m->subject.n, m->header.n, m->payload.n) > policy.max_bytes;
}

/* ---- publishing a dead letter again ---- */

/* The headers that instruct a server. They were meant for the first publication, and would make a stream refuse the
 * dead letter, take it for a duplicate, let it expire, or remove other messages. */
static const struct {
	const char *key;
	bool is_prefix;
	const char *renamed; /* NULL: it is left out */
} instructions[] = {
	{ "Nats-Msg-Id", false, "Thebes-Original-Msg-Id" },
	{ "msg-id", false, "Thebes-Original-Msg-Id" },
	{ JOB_ID_HEADER, false, ORIGINAL_JOB_ID_HEADER },
	{ "Nats-TTL", false, "Thebes-Original-TTL" },
	{ "Nats-Incr", false, "Thebes-Original-Incr" },
	{ "Nats-Expected-", true, NULL },
	{ "Nats-Rollup", false, NULL },
	{ IF_EXISTS_HEADER, false, NULL },
	{ "Nats-Marker-Reason", false, NULL },
	{ "Nats-Batch-", true, NULL },
	{ "Nats-Schedule", true, NULL },
	{ DELAYED_HEADER, false, NULL },
};

/* Returns the key under which a header is published again; empty: it is left out. */
static struct slice dead_letter_header_key(struct slice key)
{
	for (size_t i = 0; i < COUNT_OF(instructions); i++) {
		struct slice known = slice_of_str(instructions[i].key);
		if (instructions[i].is_prefix ? slice_has_prefix(key, known) : slice_eq(key, known))
			return instructions[i].renamed ? slice_of_str(instructions[i].renamed) : SLICE_NULL;
	}
	return key;
}

static void dead_letter_header_print(struct buf *out, struct slice original, bool keeps_job_id)
{
	struct slice key, value;
	for (size_t at = 0; header_next(original, &at, &key, &value);) {
		if (!keeps_job_id || !slice_eq(key, SLICE(JOB_ID_HEADER))) key = dead_letter_header_key(key);
		if (key.n && out->n == 0) (void)buf_reserve(out, original.n);
		if (key.n) (void)header_append(out, key, value);
	}
}

void dead_letter_header(struct buf *out, struct slice original) { dead_letter_header_print(out, original, false); }

static struct slice resend_key(const void *item) { return map_key_u64(&((const struct station_resend *)item)->id); }

void station_resend_finish(struct station_resend *q, enum err result)
{
	struct map *moving = &q->station->dead_letters.moving;
	if (map_get(moving, resend_key(q)) == q) (void)map_del(moving, resend_key(q));
	q->result = result;
	q->done(q);
}

static void resend_applied(struct stream_req *r)
{
	struct station_resend *q = CONTAINER_OF(r, struct station_resend, req);
	q->seq = r->seq;
	consumers_release(station_consumers(q->station), q->withheld_seq);
	station_resend_finish(q, r->result);
}

static bool dead_letter_is_in_delivery(struct station *s, const struct dead_letter *l)
{
	const struct consumer *c = l->group.n ? consumers_find(station_consumers(s), l->group) : NULL;
	return c && consumer_is_pending(c, l->seq);
}

/* Returns as resend_propose does. A message that has left a station with keys before its time was replaced, perhaps by a
 * tombstone that is gone by now. */
static enum err resend_check_key(struct station_resend *q, const struct dead_letter *l, struct slice subject)
{
	struct station *s = q->station;
	const struct stream_config *c = stream_config(s->stream);
	const struct provenance resent = {
		.kind = LINEAGE_DLS_RESEND, .stream_id = s->group, .seq = l->seq, .time_ns = l->time_ns
	};
	bool is_replaced;
	if (q->may_overwrite || !config_has_current_values(c)) return OK;
	const enum admit_verdict verdict = station_find_newer_value(s, subject, resent, &is_replaced, &q->error);
	if (verdict != ADMIT_PASS) return verdict == ADMIT_WAIT ? ERR_AGAIN : ERR_INVALID;

	const bool was_delivered = l->cause != DEAD_SCHEMA && l->cause != DEAD_EXPIRED;
	is_replaced |= c->stages.keys.is_on && was_delivered && stream_inflight_subject(s->stream, subject, NULL) == 0;
	if (!is_replaced) return OK;
	(void)js_error_set(&q->error, JS_DEAD_LETTER_UNSENT, NEWER_VALUE_TEXT);
	return ERR_INVALID;
}

/* Returns OK if the message is proposed, ERR_AGAIN if it must wait for the schema or a value, and ERR_INVALID with q->error set if a
 * stage refuses it. */
static enum err resend_propose(struct station_resend *q, const struct msg *m)
{
	struct station *s = q->station;
	struct admission a;
	if (!stream_is_leader(s->stream)) return ERR_NOT_LEADER;
	const struct dead_letter *l = dead_letters_get(stream_dead_letters(s->stream), q->id);
	if (!l) return ERR_NOT_FOUND;
	if (map_get(&s->dead_letters.moving, resend_key(q))) return ERR_BUSY;
	if (dead_letter_is_in_delivery(s, l)) {
		(void)js_error_set(&q->error, JS_DEAD_LETTER_UNSENT,
			"its group is working on it again, so a new message would run it twice");
		return ERR_INVALID;
	}
	const enum err of_key = resend_check_key(q, l, m->subject);
	if (of_key != OK) return of_key;
	q->withheld_seq = l->seq;
	if (diag_fault(s->stations->diag, FAULT_bug_dead_letter_moved_early))
		(void)dead_letters_drop(s->stream, &q->id, 1, NULL);
	if (!stream_would_store(s->stream, m->subject)) {
		/* Until level 11: the REST API of 0.7.0 searches this text. */
		(void)js_error_set_cause(
			&q->error, JS_STORE_FAILED, CAUSE_NO_INTEREST, "no consumer is interested in its subject");
		return ERR_INVALID;
	}
	do {
		s->dead_letters.is_readmitting = true;
		enum admit_verdict verdict = station_readmit(s, m, &a, &q->error);
		s->dead_letters.is_readmitting = false;
		if (verdict != ADMIT_PASS) return verdict == ADMIT_WAIT ? ERR_AGAIN : ERR_INVALID;
	} while (!dead_letters_reserve_move(s->stream, &a.publish));
	enum err e = station_store_unanswered(s, &a.publish);
	if (e != OK) return e;
	q->req = (struct stream_req) { .done = resend_applied };
	dead_letters_propose_moved(s->stream, q->id, q->job, &q->req);
	(void)map_put(&s->dead_letters.moving, q);
	consumers_withhold(station_consumers(s), q->withheld_seq); /* it may also be resent to its group */
	station_mark_dirty(s);
	return OK;
}

bool station_try_resend(struct station_resend *q, const struct msg *m)
{
	enum err e = q->propose ? q->propose(q, m) : resend_propose(q, m);
	if (e == ERR_AGAIN) return false;
	if (e != OK)
		station_resend_finish(q, e);
	else if (q->proposed)
		q->proposed(q);
	return true;
}

static void resend_read_done(struct stream_read *r)
{
	struct station_resend *q = CONTAINER_OF(r, struct station_resend, read);
	struct stream_read read = *r; /* the completion may free q */
	struct buf header = { 0 };
	if (read.result == OK) {
		dead_letter_header_print(&header, read.msgs[0].header, true);
		struct lineage_bytes bytes;
		const struct slice lineage = station_lineage(q->station, LINEAGE_DLS_RESEND, read.msgs[0].seq, &bytes);
		const struct msg m = { .subject = read.msgs[0].subject,
			.header = buf_slice(&header),
			.payload = read.msgs[0].payload,
			.account = q->station->account,
			.lineage = &lineage };
		if (!station_try_resend(q, &m)) station_backlog_add(q->station, &m, (struct reply_to) { 0 }, q);
	} else {
		station_resend_finish(q, read.result);
	}
	buf_deinit(&header);
	stream_read_release(&read);
}

void station_resend(struct station *s, struct station_resend *q)
{
	const struct dead_letter *l = dead_letters_get(stream_dead_letters(s->stream), q->id);
	q->station = s;
	q->error = (struct js_error) { 0 };
	q->read = (struct stream_read) {
		.done = resend_read_done, .from = l ? l->seq : 0, .is_exact = true, .max_msgs = 1
	};
	stream_read_start(s->stream, &q->read);
}

void station_publish(struct station *s, const struct msg *m, struct reply_to to)
{
	const struct relay *relay = s->stations->relay;
	if (relay && !relay_is_local(relay, s->group))
		station_relay(s, m, to);
	else
		station_accept(s, m, to);
}

/* ---- the job ---- */

/* The resends of a round follow each other, so that the messages keep the order of their dead letters. */
struct job_round {
	struct station *station;
	uint64_t job, next_id, skipped, bytes;
	size_t count, unfinished;
	bool has_failed;
	struct stream_req advance;
	struct job_resend {
		struct station_resend resend;
		struct job_round *round;
	} resends[JOB_ROUND_LETTERS];
	size_t started;
};

static void job_retry_fire(struct io_timer *t)
{
	station_mark_dirty(CONTAINER_OF(t, struct station, dead_letters.retry));
}

static void job_round_end(struct job_round *round, bool has_failed)
{
	struct station *s = round->station;
	mem_free(round);
	s->dead_letters.round = NULL;
	if (s->is_closing) return;
	if (has_failed) io_timer_start(s->stations->io, &s->dead_letters.retry, MILLIS(JOB_RETRY_MS));
	station_mark_dirty(s);
}

static void job_round_advanced(struct stream_req *r)
{
	job_round_end(CONTAINER_OF(r, struct job_round, advance), r->result != OK);
}

static bool job_round_is_current(const struct job_round *round)
{
	const struct dead_job *job = &dead_letters_state(stream_dead_letters(round->station->stream))->job;
	return !round->has_failed && stream_is_leader(round->station->stream) && job->state == DEAD_JOB_RUNNING &&
	       job->number == round->job;
}

/* Starts the next resend, or ends the round when the last one is done. */
static void job_round_continue(struct job_round *round)
{
	struct station *s = round->station;
	bool is_current = job_round_is_current(round);
	if (is_current && round->started < round->count) {
		round->unfinished++;
		station_resend(s, &round->resends[round->started++].resend);
		return;
	}
	if (round->unfinished) return;
	round->advance = (struct stream_req) { .done = job_round_advanced };
	if (!is_current || dead_job_advance(s->stream, round->next_id, round->skipped, &round->advance) != OK)
		job_round_end(round, round->has_failed);
}

static void job_resend_proposed(struct station_resend *q)
{
	job_round_continue(CONTAINER_OF(q, struct job_resend, resend)->round);
}

static void job_resend_done(struct station_resend *q)
{
	struct job_round *round = CONTAINER_OF(q, struct job_resend, resend)->round;
	bool is_skipped = q->result == ERR_INVALID || q->result == ERR_CORRUPT || q->result == ERR_TOO_LARGE;
	bool was_proposed = q->req.done != NULL;
	round->skipped += is_skipped;
	round->has_failed |= !is_skipped && q->result != OK && q->result != ERR_NOT_FOUND;
	/* a resend that is still being read continues the round itself */
	if (--round->unfinished == 0 || !was_proposed) job_round_continue(round);
}

static void job_round_add(void *arg, const struct dead_letter *l)
{
	struct job_round *round = arg;
	const struct dead_job *job = &dead_letters_state(stream_dead_letters(round->station->stream))->job;
	if (l->id > job->last_id || round->next_id) return;
	if (round->bytes > JOB_ROUND_BYTES) {
		round->next_id = l->id;
		return;
	}
	round->bytes += l->bytes;
	round->resends[round->count++] = (struct job_resend) {
		{ .id = l->id, .job = job->number, .done = job_resend_done, .proposed = job_resend_proposed }, round
	};
}

void station_dead_letters_turn_end(struct station *s)
{
	const struct dead_letters *d = stream_dead_letters(s->stream);
	const struct dead_job *job = &dead_letters_state(d)->job;
	if (job->state != DEAD_JOB_RUNNING || job->action != DEAD_JOB_TO_STATION) return;
	if (stream_config(s->stream)->frozen_settings) return;
	if (!stream_is_leader(s->stream) || s->dead_letters.round || io_timer_is_armed(&s->dead_letters.retry)) return;
	struct job_round *round = s->dead_letters.round = NEW(struct job_round);
	round->station = s;
	round->job = job->number;
	uint64_t next_id = dead_letters_list(d, &job->filter, job->next_id, JOB_ROUND_LETTERS, job_round_add, round);
	if (!round->next_id) round->next_id = next_id ? next_id : job->last_id + 1;
	job_round_continue(round);
}

/* ---- life ---- */

void station_dead_letters_init(struct station *s)
{
	map_init(&s->dead_letters.moving, 0, resend_key);
	s->dead_letters.retry.fire = job_retry_fire;
}

void station_dead_letters_deinit(struct station *s)
{
	io_timer_stop(s->stations->io, &s->dead_letters.retry);
	map_deinit(&s->dead_letters.moving);
	mem_free(s->dead_letters.confirmations);
	mem_free(s->dead_letters.round); /* after a simulated crash no request completes */
}

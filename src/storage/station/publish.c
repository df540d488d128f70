/* SPDX-License-Identifier: Apache-2.0 */
/* Receives messages from the router and sends their PubAcks. A message is answered when it is durable and applied, or
 * for an early acknowledgement when a majority has received it (src/storage/raft/early.c).
 * If the outcome is unknown there is no answer, and the publisher retries with the same message id
 * (docs/internals/ARCHITECTURE.md, invariant 10). If the stream is read-only from then on, the answer is an error,
 * because a retry would fail too. */
#include "fast_batch_reply.h"
#include "thebes/local.h"
#include "job_if_exists.h"
#include "publishing_internal.h"
#include "schedules/replacing.h"

#include "thebes/auth_sender.h"
#include "thebes/js_json.h"
#include "thebes/fair_queue.h"
#include "thebes/own_headers.h"
#include "thebes/station_acks.h"

enum { PATTERN_ROLLUPS_MAX = 64 }; /* in flight for one station: each reads the stream */

void station_reply(struct station *s, struct reply_to to, struct slice body)
{
	if (to.subject.n == 0) return;
	struct msg m = { .subject = to.subject,
		.payload = body,
		.account = s->account,
		.flags = MSG_RECEIPT,
		.audience = to.audience };
	(void)router_publish(&s->account->router, &m);
}

static struct reply_to publish_reply_to(const struct publish *p)
{
	return (struct reply_to) { slice_of(p->reply_long ? p->reply_long : p->reply, p->reply_n), p->audience };
}

void station_send_ack(struct station *s, struct reply_to to, uint64_t seq, bool is_duplicate, struct slice members)
{
	const char *domain = s->stations->domain;
	size_t prefix_n = s->ack.n;
	if (prefix_n == 0) {
		buf_append_str(&s->ack, "{\"stream\":");
		json_string_print(&s->ack, slice_of_str(stream_config(s->stream)->name));
		buf_append_byte(&s->ack, ',');
		if (domain) buf_printf(&s->ack, " \"domain\":\"%s\",", domain);
		buf_append_str(&s->ack, " \"seq\":");
		prefix_n = s->ack.n;
	}
	buf_append_u64(&s->ack, seq);
	if (is_duplicate) buf_append_str(&s->ack, ",\"duplicate\": true");
	if (members.n) buf_append_slice(&s->ack, members);
	buf_append_byte(&s->ack, '}');
	station_reply(s, to, buf_slice(&s->ack));
	s->ack.n = prefix_n;
}

static void send_error_with_seq(struct station *s, struct reply_to to, const struct js_error *e, uint64_t seq)
{
	struct buf b = { 0 };
	buf_printf(&b, "{\"error\":{\"code\":%u,\"err_code\":%u,\"description\":\"", js_error_http(e->id),
		js_error_code(e->id));
	for (const char *c = e->text; *c; c++) {
		if (*c == '"' || *c == '\\') buf_append_byte(&b, '\\');
		buf_append_byte(&b, (unsigned char)*c < 0x20 ? ' ' : (uint8_t)*c);
	}
	buf_append_byte(&b, '"');
	if (slice_has_prefix(to.subject, SLICE(LOCAL_INBOX_PREFIX))) js_error_print_cause(&b, e);
	buf_append_str(&b, "},\"stream\":");
	json_string_print(&b, slice_of_str(stream_config(s->stream)->name));
	buf_printf(&b, ",\"seq\":%llu}", (unsigned long long)seq);
	station_reply(s, to, buf_slice(&b));
	buf_deinit(&b);
}

void station_send_error(struct station *s, struct reply_to to, const struct js_error *e)
{
	send_error_with_seq(s, to, e, 0);
}

bool station_error_of_log(const struct station *s, enum err result, struct js_error *e)
{
	const char *doubt = result == ERR_DOUBT ? stream_doubt(s->stream) : NULL;
	enum js_error_id id = JS_OK;
	switch (result) {
	case ERR_NO_SPACE: id = JS_STORAGE_RESOURCES; break;
	case ERR_FULL:
		(void)js_error_set(e, JS_INSUFFICIENT_RESOURCES,
			"too many messages are in progress for the memory_budget or the disk of the stream's leader. "
			"Try again in a moment");
		return true;
	case ERR_TOO_LARGE: id = JS_MESSAGE_TOO_LARGE; break;
	case ERR_DOUBT: id = doubt ? JS_STORE_FAILED : JS_UNAVAILABLE; break;
	default: return false;
	}
	(void)js_error_set(e, id, doubt ? "%s" : NULL, doubt);
	return true;
}

static void publish_free(struct stations *t, struct publish *p)
{
	list_remove_if_linked(&p->link);
	mem_free(p->reply_long);
	mem_free(p->rejection);
	if (p->rollup_pattern.n) p->station->pattern_rollup_count--;
	if (p->rollup_pattern.p) buf_deinit(&p->rollup_pattern);
	if (p->ack_members.p) buf_deinit(&p->ack_members);
	republish_free(p->station, p->republish);
	pool_put(&t->publishes, p);
}

/* Returns true if the message was applied. Checked again before a duplicate is reported; by sequence, because the
 * message id may have left the duplicate window. */
static bool is_stored(const struct station *s, uint64_t seq)
{
	struct stream_state st;
	stream_state(s->stream, &st);
	return seq <= st.last_seq;
}

/* Without a leader there is no answer, and the publisher retries; in a cluster it need not wait for its time-out if the
 * message was never proposed. A stream in doubt answers with an error. */
static void answer_without_leader(struct station *s, struct reply_to to, bool is_unproposed)
{
	struct js_error e;
	const char *doubt = stream_doubt(s->stream);
	if (!doubt && is_unproposed && s->stations->relay) station_turn_away(s, to);
	if (!doubt) return;
	(void)js_error_set(&e, JS_STORE_FAILED, "%s", doubt);
	diag_count(s->stations->diag, COUNTER_publishes_refused);
	station_send_error(s, to, &e);
}

void station_reply_failure(struct station *s, struct reply_to to, enum err result, bool is_unproposed)
{
	struct js_error e;
	if (s->is_deleted) { /* even if it may be stored */
		(void)js_error_set(&e, JS_STREAM_NOT_FOUND, NULL);
		station_send_error(s, to, &e);
	} else if (station_error_of_log(s, result, &e)) {
		station_send_error(s, to, &e);
	} else {
		answer_without_leader(s, to, is_unproposed);
	}
}

/* Sends the PubAck or the error, and frees the publish. */
static void publish_answer(struct publish *p)
{
	const struct stream_req *r = &p->req;
	struct station *s = p->station;
	struct js_error e;
	if (p->fast) {
		if (r->result == OK && p->duplicate && !is_stored(s, p->duplicate_of)) p->req.result = ERR_FULL;
		fast_batch_on_stored(p, publish_reply_to(p));
	} else if (r->result == OK && p->rejection) {
		/* The server's own publishers also get the sequence of a dead letter, which shows that it is stored. */
		const bool is_own = slice_has_prefix(publish_reply_to(p).subject, SLICE("_GR_."));
		send_error_with_seq(s, publish_reply_to(p), p->rejection, is_own && p->is_dead_letter ? r->seq : 0);
	} else if (r->result == OK && p->duplicate && !is_stored(s, p->duplicate_of)) {
		(void)js_error_set(&e, JS_UNAVAILABLE, NULL);
		station_send_error(s, publish_reply_to(p), &e);
	} else if (r->result == OK) {
		station_send_ack(s, publish_reply_to(p), p->duplicate ? p->duplicate_of : r->seq, p->duplicate,
			buf_slice(&p->ack_members));
	} else {
		station_reply_failure(s, publish_reply_to(p), r->result, r->result == ERR_NOT_LEADER && !p->rollup_seq);
	}
	publish_free(s->stations, p);
}

static void publish_rolled_up(struct stream_req *r)
{
	struct publish *p = CONTAINER_OF(r, struct publish, req);
	r->seq = p->rollup_seq;
	publish_answer(p);
}

/* Purges the older messages of all subjects that match the subject of a stored roll-up. The PubAck follows the purge. */
static void publish_roll_up(struct publish *p)
{
	struct station *s = p->station;
	if (s->is_closing || !stream_is_leader(s->stream)) {
		p->req.result = ERR_UNKNOWN_OUTCOME;
		publish_answer(p);
		return;
	}
	p->rollup_seq = p->req.seq;
	p->req = (struct stream_req) { .done = publish_rolled_up };
	stream_purge(s->stream, buf_slice(&p->rollup_pattern), p->rollup_seq, 0, &p->req);
	station_mark_dirty(s);
}

static void publish_done(struct stream_req *r)
{
	struct publish *p = CONTAINER_OF(r, struct publish, req);
	if (r->result == OK && p->republish) republish_send(p->station, p->republish, r->seq, r->time_ns);
	if (r->result == OK && p->rollup_pattern.n)
		publish_roll_up(p);
	else if (p->reply_n == 0 && !p->fast)
		publish_free(p->station->stations, p);
	else
		publish_answer(p);
}

/* The publish stays in flight without a reply subject, so whatever becomes of it, there is no second answer. */
static void publish_received(struct stream_req *r)
{
	struct publish *p = CONTAINER_OF(r, struct publish, req);
	ASSERT(r->seq > 0 && !p->duplicate && !p->rejection && !p->fast && !p->rollup_pattern.n);
	diag_count(p->station->stations->diag, COUNTER_publishes_acked_early);
	station_send_ack(p->station, publish_reply_to(p), r->seq, false, buf_slice(&p->ack_members));
	p->reply_n = 0;
}

static struct publish *publish_make(struct station *s, struct reply_to to)
{
	struct publish *p = pool_get(&s->stations->publishes);
	p->station = s;
	p->req.done = publish_done;
	p->audience = to.audience;
	p->reply_n = (uint16_t)to.subject.n;
	if (to.subject.n > sizeof p->reply) p->reply_long = mem_alloc(to.subject.n);
	if (to.subject.n) memcpy(p->reply_long ? p->reply_long : p->reply, to.subject.p, to.subject.n);
	list_push_back(&s->publishes, &p->link);
	return p;
}

static struct publish *publish_make_for(struct station *s, const struct receipt *receipt)
{
	struct publish *p = publish_make(s, receipt->to);
	if (receipt->ack_members.n) buf_append_slice(&p->ack_members, receipt->ack_members);
	p->fast = receipt->fast;
	p->fast_seq = receipt->fast_seq;
	return p;
}

enum err station_propose_duplicate(struct station *s, const struct receipt *receipt, uint64_t seq)
{
	if (receipt->to.subject.n == 0 && !receipt->fast) return OK;
	struct publish *p = publish_make_for(s, receipt);
	p->duplicate = true;
	p->duplicate_of = seq;
	enum err e = stream_propose_barrier(s->stream, &p->req);
	if (e != OK) publish_free(s->stations, p);
	return e;
}

void station_keep_rejected(
	struct station *s, struct reply_to to, const struct stream_publish *m, const struct js_error *e)
{
	struct publish *p = publish_make(s, to);
	p->rejection = mem_dup(e, sizeof *e);
	p->is_dead_letter = true;
	if (station_store_dead_letter(s, m, slice_of_str(e->text), &p->req) == OK) return;
	publish_free(s->stations, p);
	station_send_error(s, to, e);
}

/* Sends the error after a barrier, which only the current leader can commit, and which follows all messages in flight. */
static void answer_after_barrier(struct station *s, struct reply_to to, const struct js_error *e)
{
	struct publish *p = publish_make(s, to);
	p->rejection = mem_dup(e, sizeof *e);
	enum err result = stream_propose_barrier(s->stream, &p->req);
	if (result == OK) return;
	publish_free(s->stations, p);
	station_reply_failure(s, to, result, true);
}

/* A failed expectation reports the state of the stream, so it is a read. */
static void answer_unexpected(struct station *s, struct reply_to to, const struct js_error *e)
{
	if (to.subject.n == 0 || !group_needs_confirmation(stream_group(s->stream))) {
		station_send_error(s, to, e);
		return;
	}
	struct publish *p = publish_make(s, to);
	p->rejection = mem_dup(e, sizeof *e);
	stream_sync_confirmed(s->stream, &p->req);
}

/* A deposed leader may have checked the message against a version of the schema that is no longer active. And a
 * publisher takes a duplicate in its batch, or a taken job id, as proof that the first message is stored. */
void station_reject(struct station *s, struct reply_to to, const struct js_error *e)
{
	bool needs_barrier = e->id == JS_ATOMIC_DUPLICATE || e->id == JS_JOB_ID_TAKEN ||
			     (e->id == JS_SCHEMA_VIOLATION && stream_config(s->stream)->num_replicas > 1);
	diag_count(s->stations->diag, COUNTER_publishes_rejected);
	station_mark_dirty(s);
	if (needs_barrier && to.subject.n)
		answer_after_barrier(s, to, e);
	else if (e->id == JS_LAST_SEQUENCE_WRONG || e->id == JS_LAST_MSG_ID_WRONG)
		answer_unexpected(s, to, e);
	else
		station_send_error(s, to, e);
}

/* Returns true for a roll-up whose subject has wildcards: key-value clients purge several keys with it. */
static bool is_pattern_rollup(const struct station *s, const struct stream_publish *m)
{
	return m->rollup == STREAM_ROLLUP_SUBJECT && subject_is_valid(m->subject) && !subject_is_literal(m->subject) &&
	       stream_would_store(s->stream, m->subject);
}

static enum err propose_publish(
	struct station *s, const struct receipt *receipt, const struct stream_publish *publish, bool rolls_up_pattern)
{
	const struct reply_to to = receipt->to;
	uint64_t seq;
	if (rolls_up_pattern && s->pattern_rollup_count == PATTERN_ROLLUPS_MAX) return ERR_FULL;
	const bool republishes = stream_config(s->stream)->republish.compiled && !receipt->is_not_republished;
	struct republish *republish = republishes ? republish_new(s, publish) : NULL;
	/* a message without reply subject needs no answer */
	struct publish *p =
		to.subject.n || republish || rolls_up_pattern || receipt->fast ? publish_make_for(s, receipt) : NULL;
	if (p) p->republish = republish;
	if (receipt->is_early && to.subject.n && !rolls_up_pattern) p->req.received = publish_received;
	if (rolls_up_pattern) {
		buf_append_slice(&p->rollup_pattern, publish->subject);
		s->pattern_rollup_count++;
	}
	enum err e = stream_propose_msg(s->stream, publish, p ? &p->req : NULL, &seq);
	if (e == OK && diag_fault(s->stations->diag, FAULT_bug_ack_before_durable)) {
		station_send_ack(s, to, seq, false, receipt->ack_members);
		if (p) p->reply_n = 0;
	}
	if (e != OK && p) publish_free(s->stations, p);
	station_count(s);
	return e;
}

enum err station_propose(struct station *s, const struct receipt *receipt, const struct stream_publish *m)
{
	return propose_publish(s, receipt, m, is_pattern_rollup(s, m));
}

void prepared_msg_init(struct prepared_msg *p, struct station *s, const struct msg *m)
{
	const struct stream_config *c = stream_config(s->stream);
	p->msg = *m;
	p->subject = p->header = p->payload = (struct buf) { 0 };
	if (c->transform.compiled) p->msg.subject = station_transform(s, m->subject, &p->subject);
	if (m->header.n) p->msg.header = station_header(s, m->header, &p->header);
	if (c->stages.keys.is_on) station_apply_key(s, &p->msg, &p->subject, &p->header);
	if (c->stages.has_priorities) station_apply_priority(s, &p->msg, &p->subject);
}

void prepared_msg_set_header(struct prepared_msg *p, struct buf *header)
{
	buf_deinit(&p->header);
	p->header = *header;
	p->msg.header = buf_slice(&p->header);
}

void prepared_msg_deinit(struct prepared_msg *p)
{
	if (p->subject.p) buf_deinit(&p->subject);
	if (p->header.p) buf_deinit(&p->header);
	if (p->payload.p) buf_deinit(&p->payload);
}

/* The value of a counter is computed again with each attempt, because the log may have refused the one before. */
static enum admit_verdict admit_increment(
	struct station *s, struct prepared_msg *p, struct admission *a, struct js_error *e)
{
	if (p->payload.n) p->msg.payload = SLICE_NULL;
	buf_clear(&p->payload);
	*a = (struct admission) { .stage = STAGE_request };
	enum admit_verdict v = counter_apply(s, p, NULL, false, e);
	return v == ADMIT_PASS ? station_admit(s, &p->msg, a, e) : v;
}

/* Repeats the checks if making space made the log refuse earlier messages that the checks had counted. */
enum admit_verdict station_admit_prepared(
	struct station *s, struct prepared_msg *p, struct admission *a, struct js_error *e)
{
	const bool counts = stream_config(s->stream)->allow_msg_counter;
	for (;;) {
		enum admit_verdict v = counts ? admit_increment(s, p, a, e) : station_admit(s, &p->msg, a, e);
		const bool is_rejected = v == ADMIT_REJECT && e->id != JS_JOB_ID_TAKEN;
		if (is_rejected || v == ADMIT_DEAD_LETTER || v == ADMIT_WAIT) return v;
		if (stream_reserve_for_publish(s->stream, v == ADMIT_PASS ? &a->publish : NULL)) return v;
	}
}

static enum err propose_increment(struct station *s, struct receipt receipt, const struct stream_publish *m)
{
	struct buf members = { 0 };
	counter_ack_print(&members, m->payload);
	receipt.ack_members = buf_slice(&members);
	enum err e = station_propose(s, &receipt, m);
	buf_deinit(&members);
	return e;
}

enum { PUBLISH_WORK = 15 }; /* estimated cost of a stored message, in units of router_stats.work */

void station_refuse(struct station *s, struct reply_to to, const struct js_error *e)
{
	if (!e) {
		answer_without_leader(s, to, true);
		return;
	}
	diag_count(s->stations->diag, COUNTER_publishes_refused);
	station_send_error(s, to, e);
}

static bool station_may_ack_early(const struct station *s, const struct msg *m)
{
	return m->flags & MSG_MAY_ACK_EARLY &&
	       (station_acks_early(s) || diag_fault(s->stations->diag, FAULT_bug_early_ack_unasked));
}

/* Like station_try_accept, for a message that is in no batch. */
static bool single_accept(struct station *s, const struct msg *m, struct reply_to to)
{
	struct receipt receipt = { .to = to, .is_early = station_may_ack_early(s, m) };
	struct admission a;
	struct js_error e;
	admission_error_init(&e);
	struct prepared_msg p;
	prepared_msg_init(&p, s, m);
	struct publish_spans *spans = s->stations->tracer ? publish_spans_begin(s, &p.msg) : NULL;
	enum admit_verdict v = station_admit_prepared(s, &p, &a, &e);
	struct job_choice *choice = a.if_exists.n ? job_choice_new(s, &p.msg, &a, &v, &e) : NULL;
	if (choice) receipt.ack_members = buf_slice(&choice->ack_members);
	if (v == ADMIT_WAIT) {
		if (spans) publish_spans_end(spans, &a, v, OK, &e);
		if (choice) job_choice_free(choice);
		prepared_msg_deinit(&p);
		return false;
	}
	/* Not in a stage: a mirror copies a description whatever its origin has kept. */
	if (v == ADMIT_PASS && a.publish.rollup == STREAM_ROLLUP_SUBJECT && !station_check_object(s, &p.msg, &e)) {
		a.stage = STAGE_expectations;
		v = ADMIT_REJECT;
	}
	station_count_verdict(s, &a, v);
	station_request_previews(m, &a.publish);
	if (a.schema_check) station_schema_count(s, &a);
	enum err result = OK;
	if (v == ADMIT_PASS && choice && choice->old_seq) {
		result = job_choice_propose_replacement(choice, receipt, &a.publish);
	} else if (v == ADMIT_PASS) {
		result = p.payload.n ? propose_increment(s, receipt, &a.publish)
				     : station_propose_single(s, &receipt, &a.publish);
	} else if (v == ADMIT_DUPLICATE) {
		diag_count(s->stations->diag, COUNTER_publishes_duplicate);
		result = station_propose_duplicate(s, &receipt, a.duplicate_of);
	} else if (v == ADMIT_DEAD_LETTER) {
		diag_count(s->stations->diag, COUNTER_publishes_rejected);
		station_keep_rejected(s, to, &a.publish, &e);
	} else {
		station_reject(s, to, &e);
	}
	if (spans) publish_spans_end(spans, &a, v, result, &e);
	if (result != OK && station_error_of_log(s, result, &e)) {
		diag_count(s->stations->diag, COUNTER_publishes_refused);
		station_send_error(s, to, &e);
	}
	if (choice) job_choice_free(choice);
	prepared_msg_deinit(&p);
	return true;
}

bool station_try_accept(struct station *s, const struct msg *m, struct reply_to to)
{
	const struct stream_config *c = stream_config(s->stream);
	bool is_decided;
	/* In a cluster a station subscribes when its row ends the restore, before the stream has applied its limits. */
	if (!stream_is_leader(s->stream) || c->is_restoring) {
		answer_without_leader(s, to, true);
		return true;
	}
	if (c->allow_batched && fast_reply_is_marked(m->reply))
		is_decided = fast_batch_accept(s, m, to);
	else if (c->allow_atomic && m->header.n && !fast_reply_is_marked(m->reply) &&
		 header_get(m->header, SLICE("Nats-Batch-Id")).n)
		is_decided = atomic_batch_accept(s, m, to);
	else
		is_decided = single_accept(s, m, to);
	if (!is_decided) return false;
	if (stream_is_behind(s->stream)) station_slow_publisher(s, m);
	station_mark_dirty(s);
	return true;
}

void station_accept(struct station *s, const struct msg *m, struct reply_to to)
{
	if ((s->checks && station_has_backlog(s)) || !station_try_accept(s, m, to)) station_backlog_add(s, m, to, NULL);
}

struct slice station_lineage(const struct station *s, enum lineage_kind kind, uint64_t seq, struct lineage_bytes *out)
{
	return lineage_encode_message(out, kind, s->group, seq);
}

static void station_publish_with_producer(struct station *s, const struct msg *m, struct reply_to to)
{
	const struct slice producer = sink_origin(m->from).actor;
	struct msg with_producer = *m;
	with_producer.lineage = &producer;
	station_publish(s, &with_producer, to);
}

/* Notes a producer once in a turn, not for each message. */
static void station_note_producer(struct station *s, const struct msg *m)
{
	uint64_t turn = s->stations->diag->counter[COUNTER_turns];
	if (s->noted_producer == m->from && s->noted_turn == turn) return;
	s->noted_producer = m->from;
	s->noted_turn = turn;
	if (m->from && m->from->ops->note_role)
		m->from->ops->note_role(m->from,
			&(struct sink_role) {
				.stream = station_stream_name(s), .stream_id = s->group, .header = m->header });
}

/* The refusal of a read-only copy would overtake the PubAck of a cluster that stores the message. The answers to the
 * server's own publishers cross no leaf connection or gateway. */
__attribute__((cold)) static bool copy_leaves_to_others(const struct station *s, const struct msg *m)
{
	return m->flags & (MSG_FROM_LEAF | MSG_FROM_GATEWAY) || sink_leaf(m->from, NULL).id ||
	       (!slice_has_prefix(m->reply, SLICE("_GR_.")) &&
		       router_may_store_outside(&s->account->router, m->subject));
}

static inline void station_hand_over(struct station *s, const struct msg *m, struct reply_to to)
{
	const struct relay *relay = s->stations->relay;
	struct lane_owner *publisher = &(m->crossed_from.account ? m->crossed_from.account : s->account)->lanes;
	if (publisher->first && (!relay || relay_is_local(relay, s->group)))
		fair_queue_note_stored(&s->account->lanes, publisher, msg_source(m).connection);

	if (s->has_lineage && m->from)
		station_publish_with_producer(s, m, to);
	else if (relay && !relay_is_local(relay, s->group))
		station_relay(s, m, to);
	else
		station_accept(s, m, to);
}

/* Returns false for a message that is no schedule of a limited user. */
__attribute__((cold)) static bool station_hand_over_limited(struct station *s, const struct msg *m, struct reply_to to)
{
	struct buf header = { 0 };
	if (!schedule_mark_limited(s, m, &header)) return false;
	struct msg marked = *m;
	marked.header = buf_slice(&header);
	station_hand_over(s, &marked, to);
	buf_deinit(&header);
	return true;
}

/* A forged Nats-Stream-Source would give a source a wrong position. The server's own messages, such as republished ones,
 * keep the header, also through an import. */
static bool msg_forges_source(const struct msg *m)
{
	return header_get(m->header, SLICE("Nats-Stream-Source")).n && msg_source(m).connection != 0 &&
	       sink_origin(m->from).kind != SENDER_SERVER;
}

/* Returns true if it has refused the message or handed it over. Only the node of the client has its session. */
static bool station_takes_by_headers(struct station *s, const struct msg *m, struct reply_to to)
{
	struct js_error e;
	const struct stream_config *c = stream_catalogue_config(s->stream);
	if (msg_forges_source(m))
		(void)js_error_set(&e, JS_SOURCE_HEADER_DENIED, NULL);
	else if ((c->retention != STREAM_INTEREST || station_sender_may_replace(s, m, &e)) &&
		 (!c->allow_rollup_hdrs || station_sender_may_roll_up(s, m, &e)) &&
		 (!c->allow_msg_schedules || station_sender_may_schedule(s, m, &e)))
		return c->allow_msg_schedules && station_hand_over_limited(s, m, to);
	station_refuse(s, to, &e);
	return true;
}

static bool station_receive(struct station *s, struct sub *sub, const struct msg *m)
{
	const struct relay *relay = s->stations->relay;
	/* Deliveries to a client are not published messages. An answer to a user must not be stored with the rights
	 * of the sender. A message from another node was offered to the station of that node. */
	if (m->to.n || m->audience != MSG_FOR_ALL || m->flags & (MSG_FROM_PEER | MSG_STORED_BY_MQTT)) return false;
	if (sub && sub != &s->name.marker && sub->is_of_copy && copy_leaves_to_others(s, m)) return false;
	/* Also if this node leads the stream, whose replicas and readers may be anywhere. */
	if (relay && m->from &&
		!cluster_permits_request(relay->peers->cluster, CLUSTER_EXPORT, s->account, m->subject, m->reply))
		return false;
	if (sub_is_of_name(s, sub)) return station_deliver_by_name(s, m);
	s->account->router.stats.work += PUBLISH_WORK;
	station_note_producer(s, m);
	struct reply_to to = { 0 };
	if (m->reply.n && !station_listed_config(s)->no_ack)
		to = (struct reply_to) { m->reply, sink_audience(m->from, m->reply) };
	if (to.subject.n > UINT16_MAX) return false;
	if (m->header.n && station_takes_by_headers(s, m, to)) return true;
	station_hand_over(s, m, to);
	return true;
}

/* Names are normalized first, so that the choice of a partition and every check see the header that is stored. */
bool station_deliver(struct sink *sink, struct sub *sub, const struct msg *m)
{
	struct station *s = CONTAINER_OF(sink, struct station, sink);
	struct buf header = { 0 };
	if (m->header.n == 0 || header_normalize(m->header, &header).p == m->header.p)
		return station_receive(s, sub, m);

	struct msg normal = *m;
	normal.header = buf_slice(&header);
	const bool is_received = station_receive(s, sub, &normal);
	buf_deinit(&header);
	return is_received;
}

enum err station_store_without_republish(struct station *s, const struct stream_publish *m)
{
	return propose_publish(s, &(struct receipt) { .is_not_republished = true }, m, false);
}

enum err station_store_unanswered(void *station, const struct stream_publish *m)
{
	return propose_publish(station, &(struct receipt) { 0 }, m, false);
}

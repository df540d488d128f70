/* SPDX-License-Identifier: Apache-2.0 */
/* node_model — see node_model.h. */
#include "sim/node/node_model.h"

#include <stdarg.h>
#include <stdio.h>

#include "thebes/stream.h"

#define DUPLICATE_SLACK_NS MILLIS(1) /* times of records may be a nanosecond each ahead of the wall clock */

void model_violated(struct model *b, const char *fmt, ...)
{
	va_list ap;
	if (b->violation[0]) return;
	va_start(ap, fmt);
	(void)vsnprintf(b->violation, sizeof b->violation, fmt, ap);
	va_end(ap);
}

void model_deinit(struct model *b)
{
	for (size_t i = 0; i < b->pub_count; i++) mem_free(b->pubs[i]);
	mem_free(b->pubs);
	mem_free(b->by_id);
	for (unsigned i = 0; i < b->stream_count; i++) {
		mem_free(b->stream[i].slots);
		for (unsigned k = 0; k < b->stream[i].consumer_count; k++) mem_free(b->stream[i].consumer[k].at);
	}
	*b = (struct model) { 0 };
}

static unsigned long long ull(uint64_t v) { return v; }

/* ---- tables by sequence ---- */

static uint64_t grown(uint64_t cap, uint64_t seq)
{
	uint64_t next = cap ? cap : 64;
	while (next <= seq) next *= 2;
	return next;
}

struct model_slot *model_slot(struct model_stream *s, uint64_t seq)
{
	if (seq >= s->cap) {
		uint64_t cap = grown(s->cap, seq);
		s->slots = mem_realloc(s->slots, cap * sizeof *s->slots);
		memset(s->slots + s->cap, 0, (cap - s->cap) * sizeof *s->slots);
		s->cap = cap;
	}
	return &s->slots[seq];
}

struct model_delivery *model_delivery(struct model_consumer *k, uint64_t seq)
{
	if (seq >= k->cap) {
		uint64_t cap = grown(k->cap, seq);
		k->at = mem_realloc(k->at, cap * sizeof *k->at);
		memset(k->at + k->cap, 0, (cap - k->cap) * sizeof *k->at);
		k->cap = cap;
	}
	return &k->at[seq];
}

uint64_t model_wait_ns(const struct model_consumer *k, uint64_t count)
{
	size_t n = 0;
	while (n < COUNT_OF(k->backoff_ns) && k->backoff_ns[n]) n++;
	if (n == 0) return (uint64_t)k->ack_wait_ns;
	return (uint64_t)k->backoff_ns[u64_min(count, n) - 1];
}

void model_ack_sent(struct model_consumer *k, uint64_t seq)
{
	struct model_delivery *e = model_delivery(k, seq);
	e->ack_sent = e->ack_tried = true;
	for (uint64_t i = 1; k->acks == MODEL_ACK_ALL && i < seq; i++) k->at[i].ack_sent = k->at[i].ack_tried = true;
}

void model_heard(struct model_consumer *k, uint64_t seq, uint64_t now_ns)
{
	k->heard_sseq = u64_max(k->heard_sseq, seq);
	k->heard_ns = now_ns;
	if (!model_delivery(k, seq)->first_heard_ns) model_delivery(k, seq)->first_heard_ns = now_ns;
}

void model_check_key_order(struct model *b, const struct model_pub *p, unsigned consumer, uint64_t asked_ns)
{
	const struct model_stream *s = &b->stream[p->stream];
	const struct model_consumer *k = &s->consumer[consumer];
	if (s->is_damaged || s->given_up) return; /* acks may be lost */
	for (uint64_t seq = p->seq + 1; seq <= s->last && seq < k->cap; seq++) {
		const struct model_pub *later = s->slots[seq].pub;
		uint64_t heard_ns = k->at[seq].first_heard_ns;
		if (later && later->subject == p->subject && heard_ns && heard_ns < asked_ns)
			model_violated(b, "KEY ORDER: consumer %s/%s got %llu after %llu of the same subject", s->name,
				k->name, ull(p->seq), ull(seq));
	}
}

void model_may_forget(struct model_stream *s, uint64_t since_ns)
{
	for (unsigned i = 0; i < s->consumer_count; i++)
		if (s->consumer[i].heard_ns >= since_ns) s->consumer[i].heard_sseq = 0;
}

void model_stream_reset(struct model_stream *s)
{
	mem_free(s->slots);
	s->slots = NULL;
	s->cap = s->last = s->replayed = s->given_up = s->unknown_count = 0;
	s->is_damaged = false;
	s->generation++;
	for (unsigned i = 0; i < s->consumer_count; i++) {
		mem_free(s->consumer[i].at);
		s->consumer[i].at = NULL;
		s->consumer[i].cap = 0;
		s->consumer[i].heard_sseq = s->consumer[i].paused_until_ns = 0;
		s->consumer[i].pauses_unknown = 0;
		s->consumer[i].start = MODEL_START_ALL;
	}
}

/* ---- publishes ---- */

struct model_pub *model_pub_new(struct model *b, unsigned stream, unsigned subject, uint64_t now_ns)
{
	struct model_pub *p = NEW(struct model_pub);
	if (b->pub_count == b->pub_cap) {
		b->pub_cap = b->pub_cap ? b->pub_cap * 2 : 256;
		b->pubs = mem_realloc(b->pubs, b->pub_cap * sizeof(struct model_pub *));
	}
	b->pubs[b->pub_count++] = p;
	*p = (struct model_pub) { .number = b->pub_count,
		.stream = stream,
		.subject = subject,
		.generation = b->stream[stream].generation,
		.sent_ns = now_ns };
	return p;
}

void model_pub_id(struct model *b, struct model_pub *p, uint64_t id)
{
	if (id >= b->id_cap) {
		size_t cap = id * 2 + 64;
		b->by_id = mem_realloc(b->by_id, cap * sizeof(struct model_pub *));
		memset(b->by_id + b->id_cap, 0, (cap - b->id_cap) * sizeof(struct model_pub *));
		b->id_cap = cap;
	}
	p->id = id;
	p->same_id = b->by_id[id];
	b->by_id[id] = p;
}

void model_pub_repeat(struct model_pub *p, struct model_pub *earlier)
{
	p->twin = earlier;
	earlier->twin = p;
	p->payload_bytes = earlier->payload_bytes;
	p->subject = (earlier->subject + 1) % MODEL_SUBJECTS;
}

bool model_pub_is_ambiguous(const struct model_pub *p) { return p->twin && p->twin->outcome != MODEL_DUPLICATE; }

void model_payload(const struct model_pub *p, struct buf *out)
{
	if (p->twin && p->twin->number < p->number) p = p->twin;
	size_t begin = out->n;
	buf_printf(out, "%llu:", ull(p->number));
	if (out->n - begin >= p->payload_bytes) return;
	size_t left = p->payload_bytes - (out->n - begin);
	uint8_t *to = buf_reserve(out, left);
	out->n += left;
	for (uint64_t x = p->number * 0x9e3779b97f4a7c15u; left > 0; x = (x ^ x >> 29) * 0xbf58476d1ce4e5b9u) {
		const uint64_t letters = (x & 0x0f0f0f0f0f0f0f0fu) + 0x6161616161616161u; /* eight of a..p */
		size_t n = size_min(left, sizeof letters);
		memcpy(to, &letters, n);
		to += n;
		left -= n;
	}
}

void model_subject(const struct model_stream *s, unsigned stream, unsigned subject, struct buf *out)
{
	(void)s;
	buf_printf(out, "s%u.%c", stream, 'a' + (int)subject);
}

/* Another publish may have this sequence: checks that it is the expected one. */
static void put_at(struct model *b, struct model_pub *p, uint64_t seq, const char *who)
{
	struct model_stream *s = &b->stream[p->stream];
	if (seq == 0) {
		model_violated(b, "%s: %s says sequence 0", s->name, who);
		return;
	}
	struct model_slot *at = model_slot(s, seq);
	if (at->pub && at->pub != p)
		model_violated(b, "TWO at one sequence: %s %s says %llu holds publish %llu, it was told to hold %llu",
			s->name, who, ull(seq), ull(p->number), ull(at->pub->number));
	if (!at->pub && seq <= s->given_up)
		model_violated(b, "AGAIN: %s %s says %llu holds publish %llu, sequences up to %llu were given out",
			s->name, who, ull(seq), ull(p->number), ull(s->given_up));
	at->pub = p;
	p->seq = seq;
	p->outcome = MODEL_STORED;
	if (seq > s->last) s->last = seq;
}

/* Returns a time at which the message was stored for certain: that of its PubAck, or else of a later message's. */
static uint64_t stored_by_ns(const struct model_stream *s, const struct model_pub *p)
{
	for (uint64_t seq = p->seq; seq <= s->last; seq++) {
		const struct model_pub *later = s->slots[seq].pub;
		if (later && later->ended_ns && !later->is_unanswered) return later->ended_ns;
	}
	return UINT64_MAX / 2;
}

/* Returns the longest time that may lie between the storing of two messages. */
static uint64_t apart_at_most_ns(
	const struct model_stream *s, const struct model_pub *first, const struct model_pub *then)
{
	if (first->time_ns && then->time_ns) return (uint64_t)(then->time_ns - first->time_ns);
	uint64_t latest_ns = stored_by_ns(s, then);
	return latest_ns - u64_min(first->sent_ns, latest_ns);
}

/* A payload may be stored again within the window only if damage has destroyed the first one. */
static void check_payload(struct model *b, const struct model_pub *p)
{
	const struct model_stream *s = &b->stream[p->stream];
	const struct model_pub *o = p->twin;
	if (!o || o->outcome != MODEL_STORED || !o->ended_ns) return;
	const struct model_pub *first = o->seq < p->seq ? o : p, *then = o->seq < p->seq ? p : o;
	if (s->is_damaged || first->seq <= s->given_up) return;
	if (apart_at_most_ns(s, first, then) + DUPLICATE_SLACK_NS < s->window_ns)
		model_violated(b, "TWICE: %s stored one payload at %llu and at %llu, within the window of %.3f s",
			s->name, ull(first->seq), ull(then->seq), (double)s->window_ns / 1e9);
}

/* Was the same id stored before, so recently that this must be a duplicate, or so long ago that it cannot be one? */
static void check_id(struct model *b, const struct model_pub *p)
{
	const struct model_stream *s = &b->stream[p->stream];
	for (const struct model_pub *o = p->id ? b->by_id[p->id] : NULL; o; o = o->same_id) {
		if (o == p || o->stream != p->stream || o->generation != p->generation || o->outcome != MODEL_STORED)
			continue;
		const struct model_pub *first = o->seq < p->seq ? o : p, *then = o->seq < p->seq ? p : o;
		uint64_t at_most = apart_at_most_ns(s, first, then);
		if (at_most + DUPLICATE_SLACK_NS < s->window_ns)
			model_violated(b,
				"TWICE: %s stored id %llu at %llu and at %llu, at most %.3f s apart, the window is "
				"%.3f s",
				s->name, ull(p->id), ull(first->seq), ull(then->seq), (double)at_most / 1e9,
				(double)s->window_ns / 1e9);
	}
}

static void acked_as_duplicate(struct model *b, struct model_pub *p, uint64_t seq)
{
	struct model_stream *s = &b->stream[p->stream];
	const struct model_pub *o = seq < s->cap ? s->slots[seq].pub : NULL;
	p->outcome = MODEL_DUPLICATE;
	p->seq = seq;
	bool has_cause = o ? o == p->twin || (p->id && o->id == p->id) : p->id || p->twin;
	if (!has_cause)
		model_violated(b, "FALSE DUPLICATE: %s says that publish %llu (id %llu) is %llu, which has id %llu",
			s->name, ull(p->number), ull(p->id), ull(seq), ull(o ? o->id : 0));
	if (o && p->sent_ns > o->ended_ns && o->ended_ns && p->sent_ns - o->ended_ns > s->window_ns + SECONDS(1))
		model_violated(b, "LATE DUPLICATE: %s remembers id %llu of %llu for %.3f s", s->name, ull(p->id),
			ull(seq), (double)(p->sent_ns - o->ended_ns) / 1e9);
}

void model_pub_acked(struct model *b, struct model_pub *p, uint64_t seq, bool duplicate, uint64_t now_ns)
{
	const struct model_stream *s = &b->stream[p->stream];
	/* a consumer may have received it before the PubAck */
	ASSERT(p->outcome == MODEL_OPEN || p->outcome == MODEL_STORED);
	p->ended_ns = now_ns;
	if (duplicate) {
		if (p->outcome == MODEL_STORED)
			model_violated(b, "%s: publish %llu is at %llu and was called a duplicate of %llu", s->name,
				ull(p->number), ull(p->seq), ull(seq));
		acked_as_duplicate(b, p, seq);
		return;
	}
	if (p->outcome == MODEL_STORED && p->seq != seq)
		model_violated(b, "%s: publish %llu was seen at %llu and acknowledged at %llu", s->name, ull(p->number),
			ull(p->seq), ull(seq));
	put_at(b, p, seq, "a PubAck");
	if (p->expects_seq && seq != p->expected + 1)
		model_violated(
			b, "EXPECTED last sequence %llu, stored at %llu in %s", ull(p->expected), ull(seq), s->name);
	if (p->is_misdirected) model_violated(b, "EXPECTED another stream, stored at %llu in %s", ull(seq), s->name);
	check_id(b, p);
	check_payload(b, p);
}

void model_pub_refused(struct model *b, struct model_pub *p, uint64_t now_ns)
{
	p->ended_ns = now_ns;
	if (p->outcome == MODEL_STORED)
		model_violated(b, "REFUSED publish %llu is at %llu in %s", ull(p->number), ull(p->seq),
			b->stream[p->stream].name);
	p->outcome = MODEL_REFUSED;
}

void model_pub_unknown(struct model *b, struct model_pub *p, uint64_t now_ns)
{
	p->ended_ns = now_ns;
	p->is_unanswered = true;
	if (p->outcome != MODEL_OPEN || p->generation != b->stream[p->stream].generation) return;
	p->outcome = MODEL_UNKNOWN;
	b->stream[p->stream].unknown_count++;
}

static bool payload_is(const struct model_pub *p, struct slice payload)
{
	struct buf want = { 0 };
	model_payload(p, &want);
	bool same = slice_eq(buf_slice(&want), payload);
	buf_deinit(&want);
	return same;
}

struct model_pub *model_seen(
	struct model *b, unsigned stream, uint64_t seq, struct slice subject, struct slice payload, int64_t time_ns)
{
	struct model_stream *s = &b->stream[stream];
	struct buf name = { 0 };
	uint64_t number = 0;
	ptrdiff_t colon = slice_find(payload, ':');
	bool good = colon > 0 && slice_to_u64(slice_first(payload, (size_t)colon), &number) == OK && number > 0 &&
		    number <= b->pub_count;
	struct model_pub *p = good ? b->pubs[number - 1] : NULL;
	if (p && p->twin && subject.n && subject.p[subject.n - 1] == 'a' + p->twin->subject) p = p->twin;
	if (p) model_subject(s, p->stream, p->subject, &name);
	if (!p || p->stream != stream || p->generation != s->generation || !slice_eq(buf_slice(&name), subject) ||
		!payload_is(p, payload)) {
		model_violated(b, "FOREIGN: %s %llu holds \"%.*s\" on %.*s, nobody published that", s->name, ull(seq),
			SLICE_FMT(slice_first(payload, 30)), SLICE_FMT(subject));
		buf_deinit(&name);
		return NULL;
	}
	buf_deinit(&name);
	/* The client got no PubAck, and a limit had removed the message before the audit. The record of that removal is
	 * lost now. */
	bool is_back = p->outcome == MODEL_ABSENT && s->is_damaged && seq <= s->last && !model_slot(s, seq)->pub;
	if (p->outcome == MODEL_REFUSED || p->outcome == MODEL_DUPLICATE || (p->outcome == MODEL_ABSENT && !is_back))
		model_violated(b, "%s: %s %llu holds publish %llu, which %s",
			p->outcome == MODEL_ABSENT ? "RESURRECTED" : "REFUSED", s->name, ull(seq), ull(number),
			p->outcome == MODEL_REFUSED     ? "was refused"
			: p->outcome == MODEL_DUPLICATE ? "was a duplicate"
							: "was not there before");
	if (p->outcome == MODEL_STORED && p->seq != seq)
		model_violated(b, "MOVED: %s publish %llu was at %llu and is at %llu", s->name, ull(number),
			ull(p->seq), ull(seq));
	if (p->time_ns && p->time_ns != time_ns) model_violated(b, "%s %llu has had another time", s->name, ull(seq));
	if (p->outcome == MODEL_UNKNOWN) s->unknown_count--;
	bool is_new = p->outcome != MODEL_STORED || !p->time_ns;
	p->time_ns = time_ns;
	if (p->outcome != MODEL_STORED) put_at(b, p, seq, "the stream");
	if (is_new && p->ended_ns) check_id(b, p);
	if (is_new && p->ended_ns) check_payload(b, p);
	return p;
}

/* ---- expected messages ---- */

/* Returns true if the consumer delivers or skips the message. */
static bool consumer_reads(const struct model_consumer *k, const struct model_pub *p)
{
	bool is_before = p->outcome == MODEL_STORED && p->seq < k->cap && k->at[p->seq].is_before;
	return !is_before && (k->filter < 0 || k->has_where || (unsigned)k->filter == p->subject);
}

bool model_consumer_matches(const struct model_consumer *k, const struct model_pub *p)
{
	return consumer_reads(k, p) && (k->filter < 0 || (unsigned)k->filter == p->subject);
}

/* Returns true if a later message has a confirmed ack. Its record includes the skip of this one. */
static bool is_skip_confirmed(const struct model_consumer *k, uint64_t seq)
{
	while (++seq < k->cap)
		if (k->at[seq].confirmed_ns) return true;
	return false;
}

/* Acks remove messages from work queues, and from interest streams when all consumers have acknowledged them. */
static enum model_presence after_acks(const struct model_stream *s, uint64_t seq)
{
	enum model_presence most = MODEL_GONE;
	for (unsigned i = 0; i < s->consumer_count; i++) {
		const struct model_consumer *k = &s->consumer[i];
		const struct model_pub *p = s->slots[seq].pub;
		if (k->has_where && !(p && model_consumer_matches(k, p)) && !is_skip_confirmed(k, seq))
			most = MODEL_MAYBE;
		if (p && !model_consumer_matches(k, p)) continue;
		const struct model_delivery *e = seq < k->cap ? &k->at[seq] : NULL;
		if (!e || !e->ack_tried) return MODEL_LIVE; /* an ack that was sent may wait until the disk has space */
		if (!e->confirmed_ns) most = MODEL_MAYBE;
	}
	return most;
}

enum model_presence model_presence(const struct model_stream *s, uint64_t seq)
{
	if (seq == 0 || seq > s->last || seq >= s->cap) return MODEL_GONE;
	if (s->slots[seq].presence == MODEL_GONE) return MODEL_GONE;
	if (s->slots[seq].pub && s->slots[seq].pub->expires) return MODEL_MAYBE;
	if (s->kind != MODEL_WORKQUEUE && s->kind != MODEL_INTEREST) return s->slots[seq].presence;
	enum model_presence acks = after_acks(s, seq);
	return acks > s->slots[seq].presence ? acks : s->slots[seq].presence;
}

static uint64_t live_count(const struct model_stream *s, uint64_t up_to, int subject)
{
	uint64_t n = 0;
	for (uint64_t seq = 1; seq <= up_to; seq++)
		n += s->slots[seq].presence == MODEL_LIVE &&
		     (subject < 0 || (s->slots[seq].pub && s->slots[seq].pub->subject == (unsigned)subject));
	return n;
}

static void drop_oldest(struct model_stream *s, uint64_t up_to, int subject)
{
	for (uint64_t seq = 1; seq <= up_to; seq++) {
		const struct model_pub *p = s->slots[seq].pub;
		if (s->slots[seq].presence != MODEL_LIVE || (subject >= 0 && (!p || p->subject != (unsigned)subject)))
			continue;
		s->slots[seq].presence = MODEL_GONE;
		return;
	}
}

static uint64_t last_of_subject(const struct model_stream *s, uint64_t below, unsigned subject)
{
	for (uint64_t seq = below; seq-- > 1;)
		if (s->slots[seq].presence == MODEL_LIVE && s->slots[seq].pub && s->slots[seq].pub->subject == subject)
			return seq;
	return 0;
}

/* The newest message of the subject may have been deleted by name. Then the server may still know its sequence, where
 * it keeps no list. */
static bool was_last(const struct model_stream *s, uint64_t below, unsigned subject, uint64_t expected)
{
	if (s->kind == MODEL_PER_SUBJECT || s->kind == MODEL_SUBJECT_NEW || expected == 0 || expected >= below ||
		!s->slots[expected].pub)
		return false;
	for (uint64_t seq = expected + 1; seq < below; seq++)
		if (s->slots[seq].pub && s->slots[seq].pub->subject == subject) return false;
	return s->slots[expected].pub->subject == subject;
}

/* Returns the id of the previous stored message; 0: it had none. Returns false if it is unknown. */
static bool last_id(const struct model_stream *s, uint64_t below, uint64_t *id)
{
	*id = 0;
	if (below < 2) return true;
	const struct model_pub *p = s->slots[below - 1].pub;
	if (p) *id = p->id;
	return p != NULL;
}

/* Returns true if a new consumer would deliver this existing message. */
static bool begins_with(const struct model_stream *s, const struct model_consumer *k, uint64_t seq)
{
	const struct model_pub *p = s->slots[seq].pub;
	switch (k->start) {
	case MODEL_START_NEW: return false;
	case MODEL_START_SEQ:
	case MODEL_START_TIME: return seq >= k->start_seq;
	case MODEL_START_LAST:
		for (uint64_t i = seq + 1; i <= s->last; i++) {
			const struct model_pub *o = s->slots[i].pub;
			if (s->slots[i].presence == MODEL_LIVE && o && consumer_reads(k, o)) return false;
		}
		return true;
	case MODEL_START_LAST_PER_SUBJECT: return p && last_of_subject(s, s->last + 1, p->subject) == seq;
	default: return true;
	}
}

void model_consumer_anew(struct model *b, unsigned stream, unsigned consumer)
{
	struct model_stream *s = &b->stream[stream];
	struct model_consumer *k = &s->consumer[consumer];
	model_replay(b, stream);
	mem_free(k->at);
	k->at = NULL;
	k->cap = k->heard_sseq = k->paused_until_ns = 0;
	bool *asked = mem_alloc(s->last + 1);
	for (uint64_t seq = 1; seq <= s->last; seq++) asked[seq] = begins_with(s, k, seq);
	for (uint64_t seq = 1; seq <= s->last; seq++) model_delivery(k, seq)->is_before = !asked[seq];
	mem_free(asked);
	/* The start may be a future sequence. */
	for (uint64_t seq = s->last + 1; k->start == MODEL_START_SEQ && seq < k->start_seq; seq++)
		model_delivery(k, seq)->is_before = true;
}

static uint64_t weight(const struct model_stream *s, unsigned stream, const struct model_pub *p)
{
	struct stream_config c = { .storage = STREAM_FILE };
	struct buf name = { 0 };
	model_subject(s, stream, p->subject, &name);
	uint64_t bytes = stream_msg_bytes(&c, name.n, p->header_bytes, p->payload_bytes);
	buf_deinit(&name);
	return bytes;
}

/* For a stream with max_bytes, only an audit shows the removed messages. Until then, messages beyond the limit may have
 * been removed. */
static bool may_have_gone(const struct model *b, const struct model_stream *s, uint64_t seq, uint64_t below)
{
	uint64_t bytes = 0;
	if (s->kind != MODEL_MAX_BYTES || seq == 0) return false;
	for (uint64_t i = seq; i <= below; i++) {
		if (!s->slots[i].pub) return true;
		if (s->slots[i].presence != MODEL_GONE) bytes += weight(s, (unsigned)(s - b->stream), s->slots[i].pub);
	}
	return bytes > s->limit;
}

static void replay_one(struct model *b, struct model_stream *s, uint64_t seq)
{
	const struct model_pub *p = model_slot(s, seq)->pub;
	bool has_acks = s->kind == MODEL_WORKQUEUE || s->kind == MODEL_INTEREST ||
			s->kind == MODEL_TTL; /* the last sequence at that time is unknown */
	if (p && p->expects_subject_seq && !has_acks) {
		uint64_t before = last_of_subject(s, seq, p->subject);
		bool is_gone = p->expected == 0 && may_have_gone(b, s, before, seq);
		/* A limit may have removed a message without a PubAck, so its subject is unknown. */
		bool is_dark = p->expected > before && p->expected < seq && !s->slots[p->expected].pub;
		if (before != p->expected && !is_gone && !is_dark && !was_last(s, seq, p->subject, p->expected))
			model_violated(b, "EXPECTED last sequence %llu of its subject, but it was %llu: %s stored %llu",
				ull(p->expected), ull(before), s->name, ull(seq));
	}
	uint64_t id;
	if (p && p->expects_id && last_id(s, seq, &id) && id != p->expected)
		model_violated(b, "EXPECTED last id %llu, but it was %llu: %s stored %llu", ull(p->expected), ull(id),
			s->name, ull(seq));
	if (s->kind == MODEL_SUBJECT_NEW && p && live_count(s, seq, (int)p->subject) > s->limit)
		model_violated(b, "LIMIT: %s holds more than %llu messages of a subject at %llu", s->name,
			ull(s->limit), ull(seq));
	for (uint64_t n = s->kind == MODEL_MAX_MSGS ? live_count(s, seq, -1) : 0; n > s->limit; n--)
		drop_oldest(s, seq, -1);
	if (s->kind == MODEL_DISCARD_NEW && live_count(s, seq, -1) > s->limit)
		model_violated(b, "LIMIT: %s holds more than %llu messages at %llu", s->name, ull(s->limit), ull(seq));
	for (uint64_t n = s->kind == MODEL_PER_SUBJECT && p ? live_count(s, seq, (int)p->subject) : 0; n > s->limit;
		n--)
		drop_oldest(s, seq, (int)p->subject);
}

/* Counts the later messages from the newest one down. One without a PubAck may have any subject and size. The log may have
 * the removal that makes room for a message before that message, so the count begins one behind its end. */
void model_each_kept(
	const struct model *b, unsigned stream, uint64_t last_seq, void (*each)(void *arg, uint64_t seq), void *arg)
{
	const struct model_stream *s = &b->stream[stream];
	uint64_t msgs = 0, bytes = 0, of_subject[MODEL_SUBJECTS] = { 0 };
	for (uint64_t seq = model_seq_in(s, last_seq) + 1; seq > 0; seq--) {
		const struct model_pub *p = seq <= s->last && seq < s->cap ? s->slots[seq].pub : NULL;
		msgs++;
		if (s->kind == MODEL_MAX_BYTES) bytes += p ? weight(s, stream, p) : MODEL_PAYLOAD_BYTES_MAX + KIB;
		for (unsigned i = 0; i < MODEL_SUBJECTS; i++) of_subject[i] += !p || p->subject == i;
		if ((s->kind == MODEL_MAX_MSGS && msgs > s->limit) || bytes > s->limit) return;
		if (!p || (s->kind == MODEL_PER_SUBJECT && of_subject[p->subject] > s->limit)) continue;
		if (model_presence(s, seq) == MODEL_LIVE) each(arg, s->base + seq);
	}
}

void model_replay(struct model *b, unsigned stream)
{
	struct model_stream *s = &b->stream[stream];
	while (s->replayed < s->last) replay_one(b, s, ++s->replayed);
}

static void take_out(struct model_slot *at, enum model_doubt doubt, uint64_t now_ns)
{
	at->presence = doubt == MODEL_FOR_SURE ? MODEL_GONE : MODEL_MAYBE;
	if (doubt == MODEL_FOR_SURE) at->gone_ns = now_ns;
}

uint64_t model_purge(
	struct model_stream *s, int subject, uint64_t seq, uint64_t keep, enum model_doubt doubt, uint64_t now_ns)
{
	uint64_t there = 0, taken = 0, most = UINT64_MAX;
	for (uint64_t i = 1; i <= s->last; i++)
		there += model_presence(s, i) != MODEL_GONE &&
			 (subject < 0 || (s->slots[i].pub && s->slots[i].pub->subject == (unsigned)subject));
	if (keep) most = there > keep ? there - keep : 0;
	for (uint64_t i = 1; i <= s->last && taken < most && (!seq || i < seq); i++) {
		const struct model_pub *p = s->slots[i].pub;
		if (model_presence(s, i) == MODEL_GONE || (subject >= 0 && (!p || p->subject != (unsigned)subject)))
			continue;
		take_out(&s->slots[i], doubt, now_ns);
		taken++;
	}
	return taken;
}

bool model_delete(struct model_stream *s, uint64_t seq, enum model_doubt doubt, uint64_t now_ns)
{
	if (model_presence(s, seq) == MODEL_GONE) return false;
	take_out(&s->slots[seq], doubt, now_ns);
	return true;
}

/* ---- audits ---- */

static void audit_one(struct model *b, struct model_stream *s, uint64_t seq, char found)
{
	struct model_slot *at = &s->slots[seq];
	enum model_presence want = model_presence(s, seq);
	if (found == 'l' && want == MODEL_GONE)
		model_violated(b, "RESURRECTED: %s holds %llu, which was removed", s->name, ull(seq));
	if (found == 'a' && want == MODEL_LIVE &&
		!((s->kind == MODEL_PER_SUBJECT || s->kind == MODEL_TTL) && !at->pub)) {
		if (at->pub && at->pub->ended_ns && at->pub->outcome == MODEL_STORED)
			model_violated(b, "LOST: %s %llu (publish %llu, acknowledged) is not there", s->name, ull(seq),
				ull(at->pub->number));
		else
			model_violated(b, "HOLE: %s %llu is not there, and nothing has removed it", s->name, ull(seq));
	}
	if (found == 'l' && at->presence == MODEL_MAYBE) at->presence = MODEL_LIVE;
	if (found == 'a') at->presence = MODEL_GONE;
}

/* After an audit nothing is unknown: messages that were not found do not exist, and must not appear later. */
static void end_unknown(struct model *b, unsigned stream)
{
	for (size_t i = 0; b->stream[stream].unknown_count && i < b->pub_count; i++) {
		struct model_pub *p = b->pubs[i];
		if (p->stream != stream || p->outcome != MODEL_UNKNOWN) continue;
		p->outcome = MODEL_ABSENT;
		b->stream[stream].unknown_count--;
	}
}

/* Only the audit shows which messages max_bytes removed. They must be the oldest, and no more than necessary. */
static void audit_bytes(struct model *b, unsigned stream, const struct model_info *info)
{
	struct model_stream *s = &b->stream[stream];
	uint64_t dropped = 0, bytes = 0, first = info->messages ? info->first_seq : info->last_seq + 1;
	if (info->bytes > s->limit)
		model_violated(
			b, "LIMIT: %s holds %llu bytes, %llu are its limit", s->name, ull(info->bytes), ull(s->limit));
	for (uint64_t seq = 1; seq < first; seq++) {
		if (s->slots[seq].presence != MODEL_LIVE) continue;
		s->slots[seq].presence = MODEL_GONE;
		dropped = seq;
	}
	if (!dropped) return;
	for (uint64_t seq = dropped; seq <= info->last_seq; seq++) {
		if (!s->slots[seq].pub) return;
		bytes += weight(s, stream, s->slots[seq].pub);
	}
	if (bytes <= s->limit)
		model_violated(b, "LOST: %s %llu went, though from it on there are %llu bytes only, of %llu", s->name,
			ull(dropped), ull(bytes), ull(s->limit));
}

static void audit_numbers(struct model *b, unsigned stream, const struct model_info *info)
{
	const struct model_stream *s = &b->stream[stream];
	uint64_t messages = 0, bytes = 0, first = 0;
	for (uint64_t seq = 1; seq <= info->last_seq; seq++) {
		if (s->slots[seq].presence != MODEL_LIVE) continue;
		if (!first) first = seq;
		messages++;
		if (s->slots[seq].pub) bytes += weight(s, stream, s->slots[seq].pub);
	}
	if (!first && info->last_seq) first = info->last_seq + 1;
	uint64_t deleted = messages ? info->last_seq - first + 1 - messages : 0;
	if (info->messages != messages || info->bytes != bytes || info->first_seq != first || info->deleted != deleted)
		model_violated(b,
			"NUMBERS: %s says messages %llu bytes %llu first %llu deleted %llu, there are %llu, %llu, "
			"%llu, %llu",
			s->name, ull(info->messages), ull(info->bytes), ull(info->first_seq), ull(info->deleted),
			ull(messages), ull(bytes), ull(first), ull(deleted));
}

void model_audit(struct model *b, unsigned stream, const struct model_info *info, const char *found, uint64_t now_ns)
{
	struct model_stream *s = &b->stream[stream];
	(void)now_ns;
	if (s->last > info->last_seq) {
		model_violated(b, "LOST: %s says its last sequence is %llu, %llu was acknowledged", s->name,
			ull(info->last_seq), ull(s->last));
		return;
	}
	uint64_t dark = 0;
	for (uint64_t seq = 1; seq <= info->last_seq; seq++) dark += seq > s->replayed && !model_slot(s, seq)->pub;
	if (dark > s->unknown_count)
		model_violated(b, "%s gave out %llu sequences that nobody asked for (%llu publishes are unknown)",
			s->name, ull(dark), ull(s->unknown_count));
	s->last = info->last_seq;
	(void)model_slot(s, s->last);
	model_replay(b, stream);
	if (s->kind == MODEL_MAX_BYTES) audit_bytes(b, stream, info);
	for (uint64_t seq = 1; s->kind == MODEL_TTL && seq <= s->last; seq++) /* the audit has waited for that */
		if (s->slots[seq].pub && s->slots[seq].pub->expires) s->slots[seq].presence = MODEL_GONE;
	for (uint64_t seq = 1; seq <= info->last_seq && !b->violation[0]; seq++)
		if (found[seq] != '?') audit_one(b, s, seq, found[seq]);
	end_unknown(b, stream);
	if (!b->violation[0]) audit_numbers(b, stream, info);
}

/* ---- accepted loss (S24) ---- */

static bool is_lost(const struct model_loss *l, uint64_t seq) { return l->lost && seq <= l->lost_last && l->lost[seq]; }

static bool was_shown(const struct model_loss *l, uint64_t seq, char what)
{
	return seq <= l->shown_last && l->shown[seq] == what;
}

/* A removed message may exist again if the record of its removal was lost. A limit may then remove other messages for
 * it. */
static bool has_come_back(const struct model_stream *s, const struct model_info *info, const char *found)
{
	for (uint64_t seq = 1; seq <= info->last_seq && seq < s->cap; seq++)
		if (found[seq] == 'l' && model_presence(s, seq) == MODEL_GONE) return true;
	return false;
}

static void check_given_up(
	struct model *b, struct model_stream *s, uint64_t seq, char found, bool is_pushed, const struct model_loss *l)
{
	const struct model_pub *p = s->slots[seq].pub;
	enum model_presence was = model_presence(s, seq);
	if (found == 'l' && is_lost(l, seq))
		model_violated(b, "RESURRECTED: %s %llu is whole, its bytes were damaged", s->name, ull(seq));
	if (found == 'l' && was == MODEL_GONE && was_shown(l, seq, 'a'))
		model_violated(b, "RESURRECTED: %s %llu was not there while it was in doubt", s->name, ull(seq));
	bool is_intact = was_shown(l, seq, 'l') || (l->lost && !is_lost(l, seq));
	/* its consumers may have been deleted */
	bool may_remove = is_pushed || (!l->lost && s->kind == MODEL_INTEREST);
	if (found != 'l' && p && was == MODEL_LIVE && is_intact && !may_remove)
		model_violated(b,
			"LOST: %s %llu (publish %llu) was intact, and is not there after the rest was given up",
			s->name, ull(seq), ull(p->number));
}

/* The content of a lost record about a message no longer counts: the message may be delivered again, or may never have
 * been acknowledged. */
static void forget_entry(const struct model_stream *s, struct model_consumer *k, uint64_t seq)
{
	if (seq >= k->cap) return;
	k->at[seq] = (struct model_delivery) { .ack_tried = k->at[seq].ack_tried && s->kind != MODEL_WORKQUEUE };
}

static void take_truth(struct model_stream *s, uint64_t seq, char found)
{
	struct model_slot *at = &s->slots[seq];
	for (unsigned k = 0; k < s->consumer_count; k++) forget_entry(s, &s->consumer[k], seq);
	at->gone_ns = 0;
	at->presence = found == 'l' ? MODEL_LIVE : MODEL_GONE;
	if (found == 'l' || !at->pub) return;
	at->pub->outcome = MODEL_ABSENT;
	at->pub = NULL;
}

void model_recovered(struct model *b, unsigned stream, const struct model_info *info, const char *found,
	const struct model_loss *loss)
{
	struct model_stream *s = &b->stream[stream];
	if (s->last > info->last_seq) {
		model_violated(b, "AGAIN: %s says its last sequence is %llu, %llu was given out", s->name,
			ull(info->last_seq), ull(s->last));
		return;
	}
	(void)model_slot(s, info->last_seq);
	bool has_limit = s->kind == MODEL_MAX_MSGS || s->kind == MODEL_MAX_BYTES || s->kind == MODEL_PER_SUBJECT;
	bool is_pushed = has_limit && has_come_back(s, info, found);
	for (uint64_t seq = 1; seq <= s->last; seq++) check_given_up(b, s, seq, found[seq], is_pushed, loss);
	for (uint64_t seq = 1; seq <= info->last_seq; seq++) take_truth(s, seq, found[seq]);
	for (unsigned k = 0; k < s->consumer_count; k++) s->consumer[k].paused_until_ns = 0;
	s->last = s->replayed = s->given_up = info->last_seq;
	s->is_damaged = false;
	if (!b->violation[0]) audit_numbers(b, stream, info);
}

void model_consumer_audit(struct model *b, unsigned stream, unsigned consumer, const struct model_consumer_info *info)
{
	struct model_stream *s = &b->stream[stream];
	struct model_consumer *k = &s->consumer[consumer];
	uint64_t above = 0, open_max = 0, open_min = 0;
	for (uint64_t seq = 1; seq <= s->last; seq++) {
		const struct model_pub *p = s->slots[seq].pub;
		if (s->slots[seq].presence != MODEL_LIVE || !p || !consumer_reads(k, p)) continue;
		const struct model_delivery *e = model_delivery(k, seq);
		above += seq > info->delivered_sseq;
		/* After a start, the expression has yet to examine these again. */
		open_max += seq > info->position && seq <= info->delivered_sseq && !model_consumer_matches(k, p);
		if (k->acks == MODEL_ACK_NONE || !model_consumer_matches(k, p)) continue;
		open_max += seq <= info->delivered_sseq && !e->confirmed_ns;
		open_min += seq <= info->delivered_sseq && !e->ack_tried && k->max_deliver < 0;
	}
	/* an ordered consumer counts the messages that it holds back as not delivered */
	uint64_t held = k->is_ordered && info->pending > above ? info->pending - above : 0;
	if (info->pending - held != above)
		model_violated(b, "NUMBERS: consumer %s/%s says num_pending %llu behind %llu, there are %llu", s->name,
			k->name, ull(info->pending), ull(info->delivered_sseq), ull(above));
	if (info->ack_pending + held > open_max || info->ack_pending + held < open_min)
		model_violated(b, "NUMBERS: consumer %s/%s says num_ack_pending %llu, it is %llu to %llu", s->name,
			k->name, ull(info->ack_pending), ull(open_min), ull(open_max));
	if (info->delivered_sseq < k->heard_sseq)
		model_violated(b, "AGAIN: consumer %s/%s says it has delivered up to %llu, a client got %llu", s->name,
			k->name, ull(info->delivered_sseq), ull(k->heard_sseq));
	if (info->ack_pending > k->max_ack_pending)
		model_violated(b, "NUMBERS: consumer %s/%s says num_ack_pending %llu, max_ack_pending is %llu", s->name,
			k->name, ull(info->ack_pending), ull(k->max_ack_pending));
	if (info->floor_sseq > info->delivered_sseq)
		model_violated(b, "NUMBERS: consumer %s/%s has its floor %llu above what it delivered, %llu", s->name,
			k->name, ull(info->floor_sseq), ull(info->delivered_sseq));
	if (k->acks == MODEL_ACK_NONE) return;
	for (uint64_t seq = 1; seq <= info->floor_sseq && seq <= s->last; seq++)
		if (s->slots[seq].presence == MODEL_LIVE && s->slots[seq].pub && k->max_deliver < 0 &&
			model_consumer_matches(k, s->slots[seq].pub) && !model_delivery(k, seq)->ack_sent)
			model_violated(b, "SKIPPED: consumer %s/%s has its floor at %llu, %llu was never acknowledged",
				s->name, k->name, ull(info->floor_sseq), ull(seq));
}

void model_drained(struct model *b, unsigned stream, unsigned consumer)
{
	struct model_stream *s = &b->stream[stream];
	struct model_consumer *k = &s->consumer[consumer];
	if (k->acks == MODEL_ACK_NONE) return; /* a message that no client received is not delivered again */
	for (uint64_t seq = 1; seq <= s->last; seq++) {
		const struct model_pub *p = s->slots[seq].pub;
		const struct model_delivery *e = model_delivery(k, seq);
		if (!p || s->slots[seq].presence != MODEL_LIVE || !model_consumer_matches(k, p) || e->ack_sent)
			continue;
		/* it reached max_deliver; the client may have missed the last deliveries */
		if (k->max_deliver > 0) continue;
		model_violated(b,
			"%s: consumer %s/%s %llu was delivered %u times, never acknowledged, and does not come any "
			"more",
			e->deliveries ? "FORGOTTEN" : "SKIPPED", s->name, k->name, ull(seq), e->deliveries);
	}
}

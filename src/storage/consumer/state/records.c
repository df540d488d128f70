/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes and decodes the records of consumers in the stream's group.
 *
 * Record body: u8 kind | 3 zero | u32 id | …
 *   CREATE  i64 created | u64 start | u64 bound | u32 config n | u32 0 | config JSON |
 *           last_per_subject (seq_set.h), or nothing
 *   UPDATE  config JSON
 *   DELETE  -
 *   PAUSE   i64 pause_until
 *   SWEPT   u64 interest_version (id 0: of all consumers)
 *   RESTORE u32 chunk | u32 enum restore_step | a value of the state store for this chunk (capture.c): a consumer of a
 *           backup
 *   PARTS   u64 position of their origin | u64 sequence up to which the state is then complete | part … (parts.c):
 *           replaces the state of some messages
 *   NEW_HEAD u64 has positions | the head of ahead.h | the value of chunk 0: replaces the configuration, and perhaps the
 *           positions
 *   STATE   u64 delivered cseq | u64 delivered sseq | u32 rows of deliveries | u32 acks | delivery … | ack … |
 *           u64 messages that the filter could not evaluate, or nothing
 *     delivery  u64 sseq | u64 cseq | u32 count | u32 delay of the redelivery
 *     ack       u64 sseq | u32 bytes | u16 subject n | u8 ending | u8 cause | subject | failure, if cause is not 0
 *     failure   u32 deliveries | u16 reason n | reason: the message becomes a dead letter (enum dead_cause)
 *   LATE_ACKS u64 sseq …: removes the dead letters of these messages
 *   STATE_AHEAD the head of ahead.h | u64 count | u64 sseq … | the content of STATE: it also takes these messages, which
 *           are ahead of its delivered sseq
 *   COVERED u64 index | u64 sseq: the filters that this entry has set take all jobs from sseq on
 *   MISSED_ACKNOWLEDGED u64 count: an operator has acknowledged the loss of so many missed messages in all
 *
 * The delay counts from the record's time; further rows may follow (pending_note_append). ending: enum
 * pending_ending. An ack that leaves its job in the stream (work_queue.c, queue_groups.c) has no subject; with a
 * failure, which needs the subject, it has the ending ACKED_AND_KEPT instead. The format in the state
 * store is in capture.c. */
#include "state/records.h"

enum { HEAD = 8, CREATE_HEAD = 32, STATE_HEAD = 24, DELIVERY_BYTES = 24, ACK_BYTES = 16, FAILURE_BYTES = 6 };
enum { ACKED_AND_KEPT = ENDING_VOID + 1 };

/* ---- writing ---- */

static void record_head(struct buf *b, enum consumer_record_kind kind, uint32_t id)
{
	buf_append_le32(b, (uint32_t)kind);
	buf_append_le32(b, id);
}

void record_create(struct buf *b, uint32_t id, int64_t created_ns, uint64_t start_sseq, const struct consumer_config *c,
	const struct seq_set *last_per_subject, uint64_t bound)
{
	uint64_t at = 0;
	struct buf json = { 0 };
	consumer_config_print_stored(&json, c);
	record_head(b, CONSUMER_RECORD_CREATE, id);
	buf_append_le64(b, (uint64_t)created_ns);
	buf_append_le64(b, start_sseq);
	buf_append_le64(b, bound);
	buf_append_le32(b, (uint32_t)json.n);
	buf_append_le32(b, 0);
	buf_append_slice(b, buf_slice(&json));
	(void)seq_set_encode(last_per_subject, b, &at, SIZE_MAX);
	buf_deinit(&json);
}

void record_update(struct buf *b, uint32_t id, const struct consumer_config *c)
{
	record_head(b, CONSUMER_RECORD_UPDATE, id);
	consumer_config_print_stored(b, c);
}

void record_delete(struct buf *b, uint32_t id) { record_head(b, CONSUMER_RECORD_DELETE, id); }

void record_pause(struct buf *b, uint32_t id, int64_t until_ns)
{
	record_head(b, CONSUMER_RECORD_PAUSE, id);
	buf_append_le64(b, (uint64_t)until_ns);
}

void record_swept(struct buf *b, uint64_t interest_version)
{
	record_head(b, CONSUMER_RECORD_SWEPT, 0);
	buf_append_le64(b, interest_version);
}

void record_late_acks(struct buf *b, uint32_t id, struct slice acks)
{
	record_head(b, CONSUMER_RECORD_LATE_ACKS, id);
	buf_append_slice(b, acks);
}

void record_covered(struct buf *b, uint32_t id, uint64_t index, uint64_t sseq, uint64_t folded_sseq)
{
	record_head(b, CONSUMER_RECORD_COVERED, id);
	buf_append_le64(b, index);
	buf_append_le64(b, sseq);
	if (folded_sseq) buf_append_le64(b, folded_sseq);
}

void record_missed_acknowledged(struct buf *b, uint32_t id, uint64_t count)
{
	record_head(b, CONSUMER_RECORD_MISSED_ACKNOWLEDGED, id);
	buf_append_le64(b, count);
}

void record_restore(struct buf *b, uint32_t id, uint32_t chunk, enum restore_step step)
{
	record_head(b, CONSUMER_RECORD_RESTORE, id);
	buf_append_le32(b, chunk);
	buf_append_le32(b, step);
}

void record_parts(struct buf *b, uint32_t id) { record_head(b, CONSUMER_RECORD_PARTS, id); }
void record_new_head(struct buf *b, uint32_t id) { record_head(b, CONSUMER_RECORD_NEW_HEAD, id); }

/* ---- writing a STATE record ---- */

size_t pending_record_bytes(const struct pending *p)
{
	size_t bytes = pending_is_ending(p) ? ACK_BYTES + p->subject_n : DELIVERY_BYTES;
	if (p->failure) bytes += FAILURE_BYTES + (size_t)p->reason_n;
	if (!pending_is_ending(p) && (p->phase || p->reason_n || p->excused_count))
		bytes += (size_t)2 * DELIVERY_BYTES + p->reason_n;
	return bytes;
}

struct state_writer state_writer_begin(struct buf *b, uint32_t id, const struct ahead *ahead)
{
	struct state_writer w = { .b = b };
	record_head(b, ahead ? CONSUMER_RECORD_STATE_AHEAD : CONSUMER_RECORD_STATE, id);
	if (!ahead) return w;

	ahead_encode_head(ahead, b);
	w.counts_at = b->n;
	buf_append_le64(b, 0);
	return w;
}

void state_writer_add_ahead(struct state_writer *w, uint64_t sseq)
{
	buf_append_le64(w->b, sseq);
	le64_put(w->b->p + w->counts_at, (w->b->n - w->counts_at) / 8 - 1);
}

void state_writer_add_position(struct state_writer *w, uint64_t cseq, uint64_t sseq)
{
	buf_append_le64(w->b, cseq);
	buf_append_le64(w->b, sseq);
	w->counts_at = w->b->n;
	buf_append_le64(w->b, 0);
}

void state_writer_add_delivery(struct state_writer *w, const struct pending *p, uint64_t cseq, int64_t now_ns)
{
	buf_append_le64(w->b, p->sseq);
	buf_append_le64(w->b, cseq);
	buf_append_le32(w->b, p->count);
	w->deliveries += pending_note_append(w->b, pending_note_of(p), now_ns, DELIVERY_BYTES);
}

void state_writer_add_ack(struct state_writer *w, const struct pending *p, bool is_kept)
{
	struct buf *b = w->b;
	const uint16_t subject_n = is_kept && !p->failure ? 0 : p->subject_n;
	ASSERT(!heap_is_linked(&p->link_by_due));
	w->acks++;
	buf_append_le64(b, p->sseq);
	buf_append_le32(b, p->bytes);
	uint8_t *at = buf_reserve(b, 4);
	le16_put(at, subject_n);
	at[2] = is_kept && p->failure ? (uint8_t)ACKED_AND_KEPT : (uint8_t)p->ending;
	at[3] = (uint8_t)p->failure;
	b->n += 4;
	if (subject_n) buf_append(b, p->subject, subject_n);
	if (!p->failure) return;

	buf_append_le32(b, p->count);
	le16_put(buf_reserve(b, 2), p->reason_n);
	b->n += 2;
	if (p->reason_n) buf_append(b, p->reason, p->reason_n);
}

void state_writer_end(struct state_writer *w, uint64_t unevaluated_count)
{
	le32_put(w->b->p + w->counts_at, w->deliveries);
	le32_put(w->b->p + w->counts_at + 4, w->acks);
	if (unevaluated_count) buf_append_le64(w->b, unevaluated_count);
}

/* ---- reading ---- */

bool consumer_record_parse(struct consumer_record *r, struct slice body)
{
	if (body.n < HEAD) return false;
	*r = (struct consumer_record) { (enum consumer_record_kind)le32_get(body.p), le32_get(body.p + 4),
		slice_from(body, HEAD) };
	return true;
}

bool create_record_parse(struct create_record *r, struct slice in)
{
	if (in.n < CREATE_HEAD || in.n - CREATE_HEAD < le32_get(in.p + 24)) return false;
	const struct slice json = slice_of(in.p + CREATE_HEAD, le32_get(in.p + 24));
	*r = (struct create_record) { .created_ns = (int64_t)le64_get(in.p),
		.start_sseq = le64_get(in.p + 8),
		.bound = le64_get(in.p + 16),
		.last_per_subject = slice_from(in, CREATE_HEAD + json.n) };
	return consumer_config_parse_stored(&r->config, json);
}

bool ahead_record_take(struct ahead_record *r, struct slice *in)
{
	const size_t seqs_at = AHEAD_HEAD_BYTES + 8;
	if (in->n < seqs_at || le64_get(in->p + AHEAD_HEAD_BYTES) > (in->n - seqs_at) / 8) return false;
	r->head = slice_first(*in, AHEAD_HEAD_BYTES);
	r->seqs = slice_of(in->p + seqs_at, 8 * le64_get(in->p + AHEAD_HEAD_BYTES));
	*in = slice_from(*in, seqs_at + r->seqs.n);
	return true;
}

bool state_record_parse(struct state_record *r, struct slice in)
{
	if (in.n < STATE_HEAD) return false;
	*r = (struct state_record) { .cseq = le64_get(in.p),
		.sseq = le64_get(in.p + 8),
		.deliveries = le32_get(in.p + 16),
		.acks = le32_get(in.p + 20),
		.rest = slice_from(in, STATE_HEAD) };
	return true;
}

bool state_record_next_delivery(struct state_record *r, int64_t time_ns, struct delivery_row *out)
{
	if (r->deliveries == 0 || r->rest.n < DELIVERY_BYTES) return false;
	out->sseq = le64_get(r->rest.p);
	out->cseq = le64_get(r->rest.p + 8);
	out->count = le32_get(r->rest.p + 16);
	r->deliveries -= pending_note_take(&r->rest, r->deliveries, DELIVERY_BYTES, time_ns, &out->note);
	return true;
}

bool state_record_next_ack(struct state_record *r, struct ack_row *out)
{
	struct slice in = r->rest;
	if (r->acks == 0 || in.n < ACK_BYTES) return false;
	if (in.n - ACK_BYTES < le16_get(in.p + 12) || in.p[15] >= DEAD_CAUSE_COUNT) return false;

	const bool is_kept = in.p[14] == ACKED_AND_KEPT;
	out->ending = is_kept ? ENDING_ACKED : (enum pending_ending)in.p[14];
	out->end = (struct dead_letter) { .seq = le64_get(in.p),
		.bytes = le32_get(in.p + 8),
		.cause = (enum dead_cause)in.p[15],
		.subject = slice_of(in.p + ACK_BYTES, le16_get(in.p + 12)) };
	out->removable = is_kept ? SLICE_NULL : out->end.subject;
	in = slice_from(in, ACK_BYTES + out->end.subject.n);

	if (out->end.cause) {
		if (in.n < FAILURE_BYTES || in.n - FAILURE_BYTES < le16_get(in.p + 4)) return false;
		out->end.deliveries = le32_get(in.p);
		out->end.reason = slice_of(in.p + FAILURE_BYTES, le16_get(in.p + 4));
		in = slice_from(in, FAILURE_BYTES + out->end.reason.n);
	}
	r->rest = in;
	r->acks--;
	return true;
}

/* ---- summaries ---- */

void record_summary(struct record_summary *l, struct slice body)
{
	struct consumer_record r;
	struct ahead_record ahead;
	struct create_record created;
	*l = (struct record_summary) { 0 };
	if (!consumer_record_parse(&r, body)) return;

	l->id = r.id;
	if (r.kind == CONSUMER_RECORD_STATE_AHEAD && ahead_record_take(&ahead, &r.rest)) {
		l->highest_sseq = le64_get(ahead.head.p);
		r.kind = CONSUMER_RECORD_STATE;
	}
	if (r.kind == CONSUMER_RECORD_DELETE) {
		l->kind = SUMMARY_DELETED;
	} else if (r.kind == CONSUMER_RECORD_PARTS || r.kind == CONSUMER_RECORD_NEW_HEAD) {
		l->kind = SUMMARY_COPIED;
	} else if (r.kind == CONSUMER_RECORD_STATE && state_record_parse(&l->state, r.rest)) {
		l->kind = SUMMARY_STATE;
	} else if (r.kind == CONSUMER_RECORD_CREATE && create_record_parse(&created, r.rest)) {
		l->kind = SUMMARY_CREATED;
		l->state.sseq = created.start_sseq ? created.start_sseq - 1 : 0;
		l->is_unlogged = created.config.ack_policy == ACK_NONE;
		consumer_config_deinit(&created.config);
	}
}

bool record_summary_next(struct record_summary *l, struct record_message *out)
{
	struct delivery_row delivery;
	struct ack_row ack;
	if (state_record_next_delivery(&l->state, 0, &delivery)) {
		*out = (struct record_message) { .sseq = delivery.sseq };
		return true;
	}

	if (l->state.deliveries || !state_record_next_ack(&l->state, &ack)) return false;
	*out = (struct record_message) { ack.end.seq, ack.ending == ENDING_ACKED, ack.removable };
	return true;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* A consumer for another region:
 *
 *   i64 created | u64 delivered cseq, sseq | u64 floor cseq, sseq | u64 config n | config JSON | ahead | message …
 *   config    also has the missed messages (missed_put_json), if there are any
 *   ahead     u64 0 | u64 n | the encoding of ahead.h; or nothing
 *   message   u64 sseq | u64 cseq (0: given up) | i64 time of the delivery | u64 redeliveries | failure, or nothing
 *   failure   u64 0 | i64 time of the retry | u64 phase | u64 reason n | reason
 *
 * Only applied records count. An ack in flight may still become a dead letter, or remove its message. */
#include "thebes/consumer_copy.h"

#include "state/missed.h"
#include "state/parts.h"
#include "state/records.h"
#include "thebes/consumer_owned.h"
#include "thebes/js_reply.h"
#include "thebes/json_writer.h"
#include "thebes/wire.h"

enum { COPY_HEAD_BYTES = 48, COPY_MSG_BYTES = 32, COPY_RECORDS_MIN = 4, COPY_RECORD_MSGS = 256, COPY_MORE_BYTES = 512 };

bool consumer_is_copied(const struct consumer *c) { return consumer_config_is_copied(&c->config); }
bool consumer_belongs_to_source(const struct consumer *c) { return consumer_serves_source(&c->config); }
bool consumer_has_acks_in_flight(const struct consumer *c)
{
	return c->pending.ending_count > 0 || c->log.late_acks.n > 0;
}

static void copy_append_words(struct buf *b, const uint64_t *words, size_t count)
{
	for (size_t i = 0; i < count; i++) buf_append_le64(b, words[i]);
}

static bool annotation_is_of_copy(struct slice annotation)
{
	return slice_has_prefix(annotation, SLICE(OWNED_COPY_ANNOTATION));
}
bool consumer_awaits_pump(const struct consumer *c)
{
	return annotation_is_of_copy(slice_of_str(c->config.annotation));
}

struct slice consumer_copy_note(const struct consumer *c)
{
	return consumer_awaits_pump(c) ? slice_from(slice_of_str(c->config.annotation), strlen(OWNED_COPY_ANNOTATION))
				       : SLICE_NULL;
}

static void copy_print_config(struct buf *b, const struct consumer_config *config, struct slice note)
{
	struct consumer_config borrowed = *config;
	struct buf annotation = { 0 };
	buf_append_str(&annotation, OWNED_COPY_ANNOTATION);
	buf_append_slice(&annotation, note);
	if (config->annotation) borrowed.annotation = consumer_text(buf_slice(&annotation));
	consumer_config_print_stored(b, &borrowed);
	mem_free(borrowed.annotation);
	buf_deinit(&annotation);
}

static void copy_append_ahead(struct buf *b, const struct ahead *a)
{
	struct buf bytes = { 0 };
	if (!ahead_encode(a, &bytes, &(uint64_t) { 0 }, SIZE_MAX)) return;
	copy_append_words(b, (const uint64_t[]) { 0, bytes.n }, 2);
	buf_append_slice(b, buf_slice(&bytes));
	buf_deinit(&bytes);
}

static void copy_append_head(struct buf *b, const struct consumer *c, struct slice note)
{
	struct buf json = { 0 };
	copy_print_config(&json, &c->config, note);
	if (c->applied.missed.count) {
		json.n--; /* the closing brace */
		missed_put_json(&json, &c->applied.missed);
		json_end_object(&json);
	}
	/* The floor becomes the copy's consumer_ended_seq, so it must not pass messages that were only removed. */
	const uint64_t floor_sseq =
		c->config.annotation ? u64_min(c->applied.floor_sseq, c->applied.ended_sseq) : c->applied.floor_sseq;
	const uint64_t head[] = { (uint64_t)c->created_ns, c->applied.delivered_cseq, c->applied.delivered_sseq,
		c->applied.floor_cseq, floor_sseq, json.n };
	copy_append_words(b, head, COUNT_OF(head));
	buf_append_slice(b, buf_slice(&json));
	buf_deinit(&json);
}

void consumer_copy_encode_head(struct buf *b, const struct consumer *c)
{
	const struct ahead ahead = ahead_head_of(&c->applied.ahead);
	copy_append_head(b, c, SLICE_NULL);
	copy_append_ahead(b, &ahead);
}

void consumer_copy_encode(struct buf *b, const struct consumer *c, struct slice note)
{
	copy_append_head(b, c, note);
	copy_append_ahead(b, &c->applied.ahead);
	LIST_EACH (node, &c->pending.by_seq) {
		const struct pending *p = CONTAINER_OF(node, struct pending, link_by_seq);
		const uint64_t words[] = { p->sseq, u64_max(p->cseq, 1), p->count ? (uint64_t)p->time_ns : 0,
			p->count ? p->count - 1 : 0 };
		copy_append_words(b, words, COUNT_OF(words));
		const struct slice reason = pending_last_error(p);
		if (!p->phase && !reason.n) continue;
		copy_append_words(
			b, (const uint64_t[]) { 0, p->phase ? (uint64_t)p->due_ns : 0, p->phase, reason.n }, 4);
		buf_append_slice(b, reason);
	}
	for (uint64_t seq = 0; (seq = seq_set_next(&c->applied.given_up, seq + 1)) != 0;)
		copy_append_words(b, (const uint64_t[]) { seq, 0, 0, 0 }, 4);
}

static bool copy_decode_config(struct consumer_backup *out, struct slice name, struct slice json,
	const struct stream_config *s, consumer_note_filter *filter)
{
	struct consumer_config config;
	struct buf text = { 0 }, note = { 0 };
	if (!consumer_config_parse_stored(&config, json)) return false;
	if (config.num_replicas > s->num_replicas) config.num_replicas = s->num_replicas;
	bool is_valid = name.n && slice_eq_str(name, config.name) && consumer_config_is_copied(&config) &&
			(!config.annotation || annotation_is_of_copy(slice_of_str(config.annotation))) &&
			subject_is_literal(name) && slice_find(name, '.') < 0 &&
			consumer_config_check(&config, s, &(struct js_error) { 0 });
	if (is_valid && config.annotation)
		filter(&note, slice_of_str(config.annotation + strlen(OWNED_COPY_ANNOTATION)));
	if (is_valid) copy_print_config(&text, &config, buf_slice(&note));
	out->config = mem_strdup(buf_str(&text));
	out->is_owned = config.annotation != NULL;
	json_t *root = js_json_load(json, &(struct js_error) { 0 });
	missed_parse_json(&out->missed, root);
	json_decref(root);
	consumer_config_deinit(&config);
	buf_deinit(&text);
	buf_deinit(&note);
	return is_valid;
}

/* Advances *in past the failure of the message, if one follows. Returns false if it is invalid. */
static bool copy_decode_failure(struct consumer_backup *out, struct consumer_backup_msg *m, struct slice *in)
{
	if (in->n < COPY_MSG_BYTES || le64_get(in->p) != 0) return true;
	const uint64_t phase = le64_get(in->p + 16), reason_n = le64_get(in->p + 24);
	if (phase >= DELIVERY_PHASE_COUNT || reason_n > in->n - COPY_MSG_BYTES) return false;
	consumer_backup_set_note(out, m,
		(struct pending_note) { (int64_t)le64_get(in->p + 8), (enum pending_phase)phase,
			slice_of(in->p + COPY_MSG_BYTES, reason_n), 0 });
	*in = slice_from(*in, COPY_MSG_BYTES + reason_n);
	return true;
}

static bool copy_decode_ahead(struct consumer_backup *out, struct slice *in)
{
	if (in->n < 16 || le64_get(in->p) != 0) return true;
	const struct slice bytes = slice_first(slice_from(*in, 16), le64_get(in->p + 8));
	const bool is_whole = bytes.n == le64_get(in->p + 8);
	*in = slice_from(*in, 16 + bytes.n);
	out->ahead = NEW(struct ahead);
	return is_whole && ahead_decode(out->ahead, bytes) == OK;
}

static uint64_t copy_ahead_bytes(const struct ahead *a)
{
	struct buf encoded = { 0 };
	copy_append_ahead(&encoded, a);
	const uint64_t bytes = encoded.n + encoded.n / 64; /* each part has a head */
	buf_deinit(&encoded);
	return bytes;
}

/* Returns the size of the rows of the messages, at most. */
static uint64_t copy_rows_bytes(const struct consumer_backup *b)
{
	uint64_t bytes = b->msg_count * COPY_MSG_BYTES + (b->ahead ? copy_ahead_bytes(b->ahead) : 0);
	for (size_t i = 0; i < b->msg_count; i++)
		if (b->msgs[i].phase || b->msgs[i].reason_n)
			bytes += (uint64_t)2 * COPY_MSG_BYTES + b->msgs[i].reason_n;
	return bytes;
}

bool consumer_copy_decode(struct consumer_backup *out, struct slice name, struct slice in,
	const struct stream_config *s, consumer_note_filter *filter)
{
	if (in.n < COPY_HEAD_BYTES || le64_get(in.p + 40) > in.n - COPY_HEAD_BYTES) return false;
	struct slice json = slice_of(in.p + COPY_HEAD_BYTES, le64_get(in.p + 40));
	*out = (struct consumer_backup) { .created_ns = (int64_t)le64_get(in.p),
		.delivered_cseq = le64_get(in.p + 8),
		.delivered_sseq = le64_get(in.p + 16),
		.floor_cseq = le64_get(in.p + 24),
		.floor_sseq = u64_min(le64_get(in.p + 32), le64_get(in.p + 16)) };
	in = slice_from(in, COPY_HEAD_BYTES + json.n);
	if (!copy_decode_ahead(out, &in)) return false;
	while (in.n >= COPY_MSG_BYTES) {
		struct consumer_backup_msg m = { .sseq = le64_get(in.p),
			.cseq = le64_get(in.p + 8),
			.time_ns = (int64_t)le64_get(in.p + 16),
			.redelivered = (uint32_t)u64_min(le64_get(in.p + 24), INT32_MAX) };
		in = slice_from(in, COPY_MSG_BYTES);
		if (m.sseq == 0 || m.time_ns < 0 || !copy_decode_failure(out, &m, &in)) return false;
		if (m.sseq <= out->delivered_sseq || (out->ahead && ahead_has(out->ahead, m.sseq)))
			consumer_backup_add(out, &m);
	}
	consumer_backup_finish(out);
	return in.n == 0 && out->created_ns >= 0 && out->delivered_sseq < UINT64_MAX &&
	       copy_decode_config(out, name, json, s, filter);
}

uint64_t consumer_copy_highest_seq(const struct consumer_backup *b)
{
	return u64_max(b->delivered_sseq, b->ahead ? b->ahead->highest_sseq : 0);
}

void consumer_copy_limit(struct consumer_backup *b, uint64_t seq)
{
	b->delivered_sseq = u64_min(b->delivered_sseq, seq);
	b->floor_sseq = u64_min(b->floor_sseq, seq);
	if (b->ahead) ahead_limit(b->ahead, seq);
	if (b->ahead) ahead_advance(b->ahead, b->delivered_sseq);
	while (b->msg_count && b->msgs[b->msg_count - 1].sseq > seq) b->msg_count--;
}

enum err consumer_copy_delete(struct consumer *c)
{
	struct buf record = { 0 };
	record_delete(&record, c->id);
	enum err e = stream_propose_consumer(c->set->stream, buf_slice(&record), NULL);
	buf_deinit(&record);
	return e;
}

/* Sets the arguments of stream_entry_begin. Returns false if the consumer exceeds an entry. */
static bool copy_fits_entry(const struct consumer_backup *b, const struct stream *s, size_t *count, uint64_t *bytes)
{
	const uint64_t rows_bytes = copy_rows_bytes(b);
	*count = COPY_RECORDS_MIN + (b->ahead ? 1 : 0) + rows_bytes / COPY_MSG_BYTES / COPY_RECORD_MSGS;
	*bytes = strlen(b->config) + rows_bytes + COPY_MORE_BYTES;
	return rows_bytes == 0 || (*count <= STREAM_ENTRY_MSGS_MAX && *bytes <= stream_entry_bytes_max(s, *count));
}

enum consumer_extent consumer_copy_fit(
	struct consumer_backup *b, const struct stream *s, size_t *count, uint64_t *bytes)
{
	enum consumer_extent extent = EXTENT_WHOLE;
	while (!copy_fits_entry(b, s, count, bytes)) {
		extent = b->reasons.n ? EXTENT_WITHOUT_REASONS : EXTENT_REWOUND;
		if (b->reasons.n) { /* the position matters more */
			for (size_t i = 0; i < b->msg_count; i++) b->msgs[i].reason_n = 0;
			buf_clear(&b->reasons);
			continue;
		}
		consumer_copy_limit(b, b->msg_count ? u64_min(b->floor_sseq, b->msgs[0].sseq - 1) : b->floor_sseq);
	}
	return extent;
}

/* The successor takes the id of the old consumer, because a copy is replaced many times in a second. */
enum err consumers_replace(
	struct consumers *consumers, struct slice name, struct consumer_backup *b, struct stream_req *r)
{
	struct consumer *old = consumers_find(consumers, name);
	if (old && old->config.is_local) old = NULL; /* it is renamed when the record is applied */
	b->id = old ? old->id : consumers_new_id(consumers);
	enum err e = old ? consumer_copy_delete(old) : OK;
	return e == OK ? consumers_restore_backup(consumers, b, r) : e;
}

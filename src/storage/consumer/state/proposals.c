/* SPDX-License-Identifier: Apache-2.0 */
/* Proposes a consumer of a backup or of another region: as records that contain the values of its capture (capture.c). */
#include "state/capture.h"
#include "state/parts.h"
#include "state/records.h"

#include "thebes/json_writer.h"
#include "thebes/stream/dependent.h"

struct backup_writer {
	struct consumers *consumers;
	const struct consumer_backup *from;
	uint32_t id;
	enum err result;
};

static void propose_chunk(struct backup_writer *w, uint32_t chunk, struct slice value, struct stream_req *req)
{
	struct buf b = { 0 };
	const enum restore_step last = w->consumers->dead_letters ? RESTORE_LAST_WITH_RESENT : RESTORE_LAST;
	record_restore(&b, w->id, chunk, req ? last : RESTORE_MORE);
	buf_append_slice(&b, value);
	if (w->result == OK) w->result = stream_reserve_for_dependent(w->consumers->stream, SLICE_NULL, b.n);
	if (w->result == OK) w->result = stream_propose_consumer(w->consumers->stream, buf_slice(&b), req);
	buf_deinit(&b);
}

static void append_backup_pending(struct buf *b, const struct backup_writer *w, const struct consumer_backup_msg *m)
{
	const struct slice reason = slice_first(slice_from(buf_slice(&w->from->reasons), m->reason_at), m->reason_n);
	buf_append_le64(b, m->sseq);
	buf_append_le64(b, m->cseq);
	buf_append_le64(b, (uint64_t)m->time_ns);
	buf_append_le32(b, m->redelivered + (m->time_ns != 0)); /* time 0: it was never delivered */
	(void)pending_note_append(b,
		(struct pending_note) {
			m->due_ns, m->phase, dead_reason_cut(reason), m->phase ? m->redelivered + 1 : 0 },
		m->time_ns, PENDING_ROW_BYTES);
}

static void head_append(struct buf *b, const struct consumer_backup *from)
{
	const uint64_t words[6] = { (uint64_t)from->created_ns, from->delivered_cseq, from->delivered_sseq,
		from->floor_cseq, from->floor_sseq, 0 };
	const bool is_local = from->is_local && !from->is_owned;
	struct buf config = { 0 };
	buf_append_str(&config, from->config);
	if (is_local) {
		config.n--; /* the closing brace */
		json_put_bool(&config, LOCAL_KEY, true);
		json_end_object(&config);
	}
	for (size_t i = 0; i < COUNT_OF(words); i++) buf_append_le64(b, words[i]);
	buf_append_le32(b, (uint32_t)config.n);
	buf_append_le32(b, 0);
	buf_append_le64(b, from->is_owned ? from->floor_sseq : 0);
	buf_append_slice(b, buf_slice(&config));
	stored_head_append_end(b, is_local, &from->missed, NULL);
	buf_deinit(&config);
}

static void propose_head(struct backup_writer *w, struct stream_req *req)
{
	struct buf b = { 0 };
	record_restore(&b, w->id, 0, RESTORE_MORE);
	head_append(&b, w->from);
	w->result = stream_propose_consumer(w->consumers->stream, buf_slice(&b), req);
	buf_deinit(&b);
}

enum err consumers_restore_head(struct consumers *consumers, struct consumer_backup *b, struct stream_req *r)
{
	struct backup_writer w = { .consumers = consumers, .from = b, .id = consumers_new_id(consumers) };
	ASSERT(b->has_parts && !b->id);
	propose_head(&w, r);
	if (w.result == OK) b->id = w.id;
	return w.result;
}

enum err consumers_replace_head(struct consumers *consumers, const struct consumer_backup *from, bool has_positions)
{
	struct buf b = { 0 };
	record_new_head(&b, from->id);
	buf_append_le64(&b, has_positions);
	ahead_encode_head(from->ahead ? from->ahead : &(struct ahead) { 0 }, &b);
	head_append(&b, from);

	const enum err e = stream_propose_consumer(consumers->stream, buf_slice(&b), NULL);
	buf_deinit(&b);
	return e;
}

static bool message_is_live_or_in_flight(const struct stream *s, uint64_t seq)
{
	struct stream_state state;
	stream_state(s, &state);
	return seq > state.last_seq ? seq <= stream_inflight_last_seq(s) : stream_is_live(s, seq);
}

static void propose_ahead(struct backup_writer *w)
{
	struct buf b = { 0 };
	uint32_t part = 0;
	if (!w->from->ahead) return;
	for (uint64_t at = 0; ahead_encode(w->from->ahead, &b, &at, (size_t)PENDING_CHUNK * PENDING_ROW_BYTES);
		buf_clear(&b))
		propose_chunk(w, CHUNK_AHEAD | part++, buf_slice(&b), NULL);
	buf_deinit(&b);
}

/* A message that is redelivered and not pending reached max_deliver. */
enum err consumers_restore_backup(
	struct consumers *consumers, const struct consumer_backup *from, struct stream_req *req)
{
	struct backup_writer w = {
		.consumers = consumers, .from = from, .id = from->id ? from->id : consumers_new_id(consumers)
	};
	struct seq_set given_up = { 0 };
	struct buf b = { 0 };
	uint32_t chunk = 1;
	if (!from->has_parts) propose_head(&w, NULL);
	for (size_t i = 0; i < from->msg_count; i++) {
		const struct consumer_backup_msg *m = &from->msgs[i];
		const bool may_be_resent = m->cseq && consumers->dead_letters;
		if (!may_be_resent && !message_is_live_or_in_flight(consumers->stream, m->sseq)) continue;
		if (m->cseq)
			append_backup_pending(&b, &w, m);
		else
			seq_set_add(&given_up, m->sseq);
		if (b.n < (size_t)PENDING_CHUNK * PENDING_ROW_BYTES) continue;
		propose_chunk(&w, chunk++, buf_slice(&b), NULL);
		buf_clear(&b);
	}
	if (b.n) propose_chunk(&w, chunk, buf_slice(&b), NULL);
	buf_clear(&b);
	uint32_t part = 0;
	for (uint64_t at = 0; seq_set_encode(&given_up, &b, &at, (size_t)PENDING_CHUNK * PENDING_ROW_BYTES);
		part++, buf_clear(&b))
		propose_chunk(&w, CHUNK_GIVEN_UP | part, buf_slice(&b), NULL);
	propose_ahead(&w);
	propose_chunk(&w, CHUNK_GIVEN_UP | part, SLICE_NULL, req); /* the last record */
	seq_set_deinit(&given_up);
	buf_deinit(&b);
	return w.result;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Consumers in the state store: a capture writes the consumers that changed, a start restores them.
 *
 * Key: 'k' + id (4, big-endian) + chunk (4, big-endian)
 *   id 0           u64 interest_version | u64 interest_swept | u64 only_finished
 *   chunk 0        i64 created | u64 delivered cseq, sseq | u64 floor cseq, sseq | u64 bound | u32 config n |
 *                  u32 rows of pending | u64 extra | config JSON | pending … | last word
 *     last word    of a local group u64 missed messages; in a queue u64 covered_from_sseq; else none
 *     extra        with an annotation the ended sseq; else the number of messages that the filter could not evaluate
 *   chunk 1, 2, …  pending …: those beyond PENDING_CHUNK. If chunk 0 has none, each chunk has those of one block, in
 *                  any order and with gaps (capture_blocks.c)
 *   from LAST_PER_SUBJECT on, from GIVEN_UP on: the consumer's sets of these names, in parts (seq_set.h)
 *   from AHEAD on  the parts of ahead.h
 *     pending      the rows of parts.c */
#include "delivery/delivery.h"
#include "retention/retention.h"
#include "scheduling/scheduling.h"
#include "state/parts.h"
#include "state/state.h"
#include "retention/queue_groups.h"

#include "thebes/stream/dependent.h"

enum {
	KEY_BYTES = 9,
	CHUNK_HEAD = 64,
	PENDING_CHUNK = 512,
	PENDING_BYTES = PENDING_ROW_BYTES,
	PART_BYTES = 256 * 1024
};
enum { CHUNK_ROWS_MAX = 4096 }; /* so that reasons fit into one value beside the largest configuration */
#define LAST_PER_SUBJECT ((uint32_t)1 << 31)
#define GIVEN_UP (LAST_PER_SUBJECT | (uint32_t)1 << 30)
#define AHEAD (GIVEN_UP | (uint32_t)1 << 29)

static uint32_t consumer_key_u32(const uint8_t *p)
{
	return (uint32_t)p[0] << 24 | (uint32_t)p[1] << 16 | (uint32_t)p[2] << 8 | p[3];
}

static struct slice state_key(uint8_t key[KEY_BYTES], uint32_t id, uint32_t chunk)
{
	key[0] = 'k';
	for (int i = 0; i < 4; i++) {
		key[1 + i] = (uint8_t)(id >> (24 - 8 * i));
		key[5 + i] = (uint8_t)(chunk >> (24 - 8 * i));
	}
	return slice_of(key, KEY_BYTES);
}

/* A value without bytes deletes the chunk. */
void capture_chunk_write(struct state_batch *batch, const struct consumer *c, uint32_t chunk, struct slice value)
{
	uint8_t key[KEY_BYTES];
	if (value.n)
		state_batch_put(batch, state_key(key, c->id, chunk), value);
	else
		state_batch_del(batch, state_key(key, c->id, chunk));
}

static struct list *next_logged(struct list *at, const struct list *end)
{
	while (at != end && !CONTAINER_OF(at, struct pending, link_by_seq)->logged) at = at->next;
	return at;
}

/* Appends the messages of one chunk. Returns the number of rows. */
static uint32_t append_pendings(struct buf *b, struct list **at, const struct list *end)
{
	uint32_t rows = 0;
	for (uint32_t n = 0; n < PENDING_CHUNK && rows < CHUNK_ROWS_MAX && *at != end; n++) {
		const struct pending *p = CONTAINER_OF(*at, struct pending, link_by_seq);
		*at = next_logged((*at)->next, end);
		rows += pending_row_append(b, p);
	}
	return rows;
}

static void capture_end_parts(
	const struct consumer *c, uint32_t first, uint32_t count, struct stored_keys *keys, struct state_batch *batch)
{
	uint8_t key[KEY_BYTES];
	for (uint32_t i = count; i < keys->stored; i++) state_batch_del(batch, state_key(key, c->id, first | i));
	keys->captured = count;
	keys->stored = (uint32_t)u64_max(keys->stored, count); /* until the checkpoint both may exist */
}

/* `first` is the key of the set's first part; `keys` counts its parts in the state store. */
static void capture_set(const struct consumer *c, const struct seq_set *set, uint32_t first, struct stored_keys *keys,
	struct state_batch *batch)
{
	uint8_t key[KEY_BYTES];
	struct buf b = { 0 };
	uint32_t part = 0;
	for (uint64_t at = 0; seq_set_encode(set, &b, &at, PART_BYTES); part++, buf_clear(&b))
		state_batch_put(batch, state_key(key, c->id, first | part), buf_slice(&b));
	capture_end_parts(c, first, part, keys, batch);
	buf_deinit(&b);
}

uint64_t live_mask_of(const void *stream, uint64_t first) { return stream_live_mask(stream, first); }

static void capture_ahead(struct consumer *c, struct state_batch *batch)
{
	uint8_t key[KEY_BYTES];
	struct buf b = { 0 };
	uint32_t part = 0;
	for (uint64_t at = 0; ahead_encode(&c->applied.ahead, &b, &at, PART_BYTES); part++, buf_clear(&b))
		state_batch_put(batch, state_key(key, c->id, AHEAD | part), buf_slice(&b));
	capture_end_parts(c, AHEAD, part, &c->capture.ahead_parts, batch);
	buf_deinit(&b);
}

static void capture_one(struct consumer *c, struct state_batch *batch, bool all)
{
	struct buf b = { 0 }, json = { 0 };
	uint8_t key[KEY_BYTES];
	uint32_t chunk = 1;
	const bool is_whole = !capture_blocks_begin(c, batch, all);
	struct list *at = is_whole ? next_logged(c->pending.by_seq.next, &c->pending.by_seq) : &c->pending.by_seq;
	consumer_config_print_stored(&json, &c->config);
	const uint64_t words[6] = { (uint64_t)c->created_ns, c->applied.delivered_cseq, c->applied.delivered_sseq,
		c->applied.floor_cseq, c->applied.floor_sseq, c->applied.last_per_subject_bound };
	for (size_t i = 0; i < COUNT_OF(words); i++) buf_append_le64(&b, words[i]);
	buf_append_le32(&b, (uint32_t)json.n);
	const size_t rows_at = b.n;
	buf_append_le32(&b, 0);
	buf_append_le64(&b, c->config.annotation ? c->applied.ended_sseq : c->where.logged_unevaluated_count);
	buf_append_slice(&b, buf_slice(&json));
	const uint32_t rows = append_pendings(&b, &at, &c->pending.by_seq);
	le32_put(b.p + rows_at, rows);
	if (c->config.is_local)
		buf_append_le64(&b, c->applied.missed_count);
	else if (consumers_need_group(c->set))
		buf_append_le64(&b, c->applied.covered_from_sseq);
	state_batch_put(batch, state_key(key, c->id, 0), buf_slice(&b));
	for (; at != &c->pending.by_seq; chunk++) {
		buf_clear(&b);
		(void)append_pendings(&b, &at, &c->pending.by_seq);
		state_batch_put(batch, state_key(key, c->id, chunk), buf_slice(&b));
	}
	if (is_whole) capture_end_parts(c, 0, chunk, &c->capture.chunks, batch);
	buf_deinit(&b);
	buf_deinit(&json);
	capture_set(c, &c->applied.last_per_subject, LAST_PER_SUBJECT, &c->capture.last_per_subject_parts, batch);
	/* Messages whose subject no longer matches the filters are not removed from the set when they leave the
	 * stream. This removes them. */
	seq_set_keep(&c->applied.given_up, live_mask_of, c->set->stream);
	capture_set(c, &c->applied.given_up, GIVEN_UP, &c->capture.given_up_parts, batch);
	capture_ahead(c, batch);
	c->capture.captured = true;
}

static void delete_keys(struct state_batch *batch, uint32_t id, uint32_t first, uint32_t count)
{
	uint8_t key[KEY_BYTES];
	for (uint32_t i = 0; i < count; i++) state_batch_del(batch, state_key(key, id, first | i));
}

void consumers_capture(struct consumers *consumers, struct state_batch *batch, bool all)
{
	uint8_t key[KEY_BYTES];
	state_batch_deinit(&consumers->early_capture); /* of an aborted capture */
	for (size_t i = 0; i < consumers->deleted_count; i++) {
		const struct deleted_consumer *g = &consumers->deleted[i];
		delete_keys(batch, g->id, 0, g->chunks);
		delete_keys(batch, g->id, LAST_PER_SUBJECT, g->last_per_subject_parts);
		delete_keys(batch, g->id, GIVEN_UP, g->given_up_parts);
		delete_keys(batch, g->id, AHEAD, g->ahead_parts);
	}
	consumers->deleted_captured = consumers->deleted_count;
	interest_capture(consumers, batch, state_key(key, 0, 0), all);
	LIST_EACH (node, &consumers->by_id) {
		struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		if (all || c->capture.dirty) capture_one(c, batch, all);
	}
}

void consumers_checkpointed(struct consumers *consumers)
{
	ASSERT(consumers->deleted_captured <= consumers->deleted_count);
	consumers->deleted_count -= consumers->deleted_captured;
	if (consumers->deleted_captured)
		memmove(consumers->deleted, consumers->deleted + consumers->deleted_captured,
			consumers->deleted_count * sizeof *consumers->deleted);
	consumers->deleted_captured = 0;
	interest_checkpointed(consumers);
	LIST_EACH (node, &consumers->by_id) {
		struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		capture_blocks_checkpointed(c);
		if (!c->capture.captured) continue;
		ASSERT(0 < c->capture.chunks.captured && c->capture.chunks.captured <= c->capture.chunks.stored);
		c->capture.dirty = c->capture.captured = false;
		c->capture.chunks.stored = c->capture.chunks.captured;
		c->capture.last_per_subject_parts.stored = c->capture.last_per_subject_parts.captured;
		c->capture.given_up_parts.stored = c->capture.given_up_parts.captured;
		c->capture.ahead_parts.stored = c->capture.ahead_parts.captured;
	}
}

/* A checkpoint may fall between two records of a restore. */
static void restore_pendings(struct consumer *c, struct slice in, bool is_record)
{
	if (diag_fault(c->set->diag, FAULT_bug_pending_forgotten)) return;
	while (in.n >= PENDING_BYTES) {
		if (is_record) consumer_note_change(c, pending_row_seq(in));
		(void)pending_row_take(&in, c);
	}
}

static void restore_set(struct seq_set *set, struct stored_keys *keys, uint32_t part, struct slice v)
{
	if (seq_set_decode(set, v) == OK) keys->stored = part + 1;
}

static void restore_ahead(struct consumer *c, struct slice v, bool is_record)
{
	struct ahead *a = &c->applied.ahead;
	if (ahead_decode(a, v) != OK) return;
	if (is_record || !consumers_need_group(c->set))
		c->applied.covered_from_sseq = u64_max(c->applied.covered_from_sseq, a->highest_sseq + 1);
	consumer_watch(c);
}

/* The first chunk, which has everything but further pending messages and sets. */
struct head {
	struct slice value, json, rows, last_word;
	struct consumer_config config; /* owned */
};

static bool head_parse(struct head *h, struct slice v)
{
	if (v.n < CHUNK_HEAD) return false;
	const uint64_t config_n = le32_get(v.p + 48), rows_n = (uint64_t)le32_get(v.p + 52) * PENDING_BYTES;
	if (v.n < CHUNK_HEAD + config_n + rows_n) return false;
	*h = (struct head) { .value = v,
		.json = slice_of(v.p + CHUNK_HEAD, config_n),
		.rows = slice_of(v.p + CHUNK_HEAD + config_n, rows_n),
		.last_word = slice_from(v, CHUNK_HEAD + config_n + rows_n) };
	if (!consumer_config_parse_stored(&h->config, h->json)) return false;

	const bool has_valid_end = h->last_word.n == sizeof(uint64_t) || (h->last_word.n == 0 && !h->config.is_local);
	if (h->config.name && has_valid_end) return true;
	consumer_config_deinit(&h->config);
	return false;
}

static void consumer_take_positions(struct consumer *c, const struct head *h)
{
	const uint8_t *words = h->value.p;
	c->created_ns = (int64_t)le64_get(words);
	c->applied.delivered_cseq = c->leader.sent_cseq = le64_get(words + 8);
	c->applied.delivered_sseq = c->leader.sent_sseq = le64_get(words + 16);
	if (diag_fault(c->set->diag, FAULT_bug_delivered_behind) && c->leader.sent_sseq)
		c->applied.delivered_sseq = --c->leader.sent_sseq;
	c->applied.floor_cseq = le64_get(words + 24);
	c->applied.floor_sseq = le64_get(words + 32);
	c->applied.last_per_subject_bound = le64_get(words + 40);

	if (h->config.is_local) c->applied.missed_count = le64_get(h->last_word.p);
	c->applied.covered_from_sseq =
		h->last_word.n && !h->config.is_local ? le64_get(h->last_word.p) : c->applied.delivered_sseq + 1;
	if (h->config.annotation)
		c->applied.ended_sseq = le64_get(words + 56);
	else
		c->where.unevaluated_count = c->where.logged_unevaluated_count = le64_get(words + 56);
}

static struct consumer *restore_head(struct consumers *consumers, uint32_t id, struct slice v, bool is_record)
{
	struct head h;
	if (!head_parse(&h, v)) return NULL;
	if (is_record && !h.config.is_local) locals_vacate(consumers, slice_of_str(h.config.name));
	if (consumers_find(consumers, slice_of_str(h.config.name))) {
		consumer_config_deinit(&h.config);
		return NULL;
	}

	struct consumer *c = consumer_make(consumers, id);
	c->capture.chunks.stored = 1;
	consumer_take_positions(c, &h);
	restore_pendings(c, h.rows, is_record);
	consumer_set_config(c, &h.config);
	return c;
}

bool consumer_has_config_text(const struct consumer *c, struct slice json)
{
	struct buf own = { 0 };
	consumer_config_print_stored(&own, &c->config);
	const bool is_same = slice_eq(buf_slice(&own), json);
	buf_deinit(&own);
	return is_same;
}

static void consumer_take_config(struct consumer *c, struct head *h)
{
	if (consumer_has_config_text(c, h->json)) return;
	pending_mark_off_filter(c, consumer_top_seq(c));
	consumer_push_end(c);
	consumer_set_config(c, &h->config);
	if (c->set->leading) consumer_lead(c, true);
}

void consumer_apply_head(struct consumer *c, struct slice record)
{
	const size_t head_at = sizeof(uint64_t) + AHEAD_HEAD_BYTES;
	struct head h;
	if (record.n < head_at || !head_parse(&h, slice_from(record, head_at))) return;

	if (slice_eq_str(c->name, h.config.name) && !c->config.is_local && !h.config.is_local) {
		lanes_free(c);
		if (le64_get(record.p)) {
			consumer_take_positions(c, &h);
			restore_ahead(c, slice_of(record.p + sizeof(uint64_t), AHEAD_HEAD_BYTES), true);
			ahead_advance(&c->applied.ahead, c->applied.delivered_sseq);
		}
		consumer_take_config(c, &h);
		consumer_adopt_position(c);
	}
	consumer_config_deinit(&h.config);
}

struct consumer *consumers_restore_chunk(
	struct consumers *consumers, uint32_t id, uint32_t chunk, struct slice v, bool is_record)
{
	struct consumer *c = consumer_by_id(consumers, id);
	if (chunk == 0) return c ? NULL : restore_head(consumers, id, v, is_record);
	if (!c) return NULL;
	if (chunk >= AHEAD) {
		c->capture.ahead_parts.stored = (chunk & ~AHEAD) + 1;
		restore_ahead(c, v, is_record);
	} else if (chunk >= GIVEN_UP) {
		restore_set(&c->applied.given_up, &c->capture.given_up_parts, chunk & ~GIVEN_UP, v);
	} else if (chunk >= LAST_PER_SUBJECT) {
		restore_set(
			&c->applied.last_per_subject, &c->capture.last_per_subject_parts, chunk & ~LAST_PER_SUBJECT, v);
	} else {
		if (!is_record) capture_blocks_restore(c, chunk, v);
		restore_pendings(c, v, is_record);
		c->capture.chunks.stored = (uint32_t)u64_max(c->capture.chunks.stored, (uint64_t)chunk + 1);
	}
	return c;
}

void consumers_restore(struct consumers *consumers, struct slice key, struct slice v)
{
	if (key.n != KEY_BYTES) return;
	uint32_t id = consumer_key_u32(key.p + 1);
	if (id == 0)
		interest_restore(consumers, v);
	else
		(void)consumers_restore_chunk(consumers, id, consumer_key_u32(key.p + 5), v, false);
}

/* ---- consumers of a backup ---- */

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
	if (w->result == OK) w->result = stream_reserve_for_dependent(w->consumers->stream, b.n);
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
		m->time_ns, PENDING_BYTES);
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
	if (is_local) buf_append_le64(b, from->missed_count);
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
	for (uint64_t at = 0; ahead_encode(w->from->ahead, &b, &at, (size_t)PENDING_CHUNK * PENDING_BYTES);
		buf_clear(&b))
		propose_chunk(w, AHEAD | part++, buf_slice(&b), NULL);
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
		if (b.n < (size_t)PENDING_CHUNK * PENDING_BYTES) continue;
		propose_chunk(&w, chunk++, buf_slice(&b), NULL);
		buf_clear(&b);
	}
	if (b.n) propose_chunk(&w, chunk, buf_slice(&b), NULL);
	buf_clear(&b);
	uint32_t part = 0;
	for (uint64_t at = 0; seq_set_encode(&given_up, &b, &at, (size_t)PENDING_CHUNK * PENDING_BYTES);
		part++, buf_clear(&b))
		propose_chunk(&w, GIVEN_UP | part, buf_slice(&b), NULL);
	propose_ahead(&w);
	propose_chunk(&w, GIVEN_UP | part, SLICE_NULL, req); /* the last record */
	seq_set_deinit(&given_up);
	buf_deinit(&b);
	return w.result;
}

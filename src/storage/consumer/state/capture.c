/* SPDX-License-Identifier: Apache-2.0 */
/* Consumers in the state store: a capture writes the consumers that changed, a start restores them.
 *
 * Key: 'k' + id (4, big-endian) + chunk (4, big-endian)
 *   id 0           u64 interest_version | u64 interest_swept | u64 only_finished
 *   chunk 0        i64 created | u64 delivered cseq, sseq | u64 floor cseq, sseq | u64 bound | u32 config n |
 *                  u32 rows of pending | u64 extra | config JSON | pending … | last word | missed
 *     last word    of a local group u64 missed messages; in a queue u64 covered_from_sseq; else none,
 *                  or 0 before `missed`
 *     missed       if it has details: u64 the last word is covered_from_sseq | the encoding of missed.c; else none
 *     extra        with an annotation the ended sseq; else the number of messages that the filter could not evaluate
 *   chunk 1, 2, …  pending …: those beyond PENDING_CHUNK. If chunk 0 has none, each chunk has those of one block, in
 *                  any order and with gaps (capture_blocks.c)
 *   from CHUNK_LAST_PER_SUBJECT on, from CHUNK_GIVEN_UP on: the consumer's sets of these names, in parts (seq_set.h)
 *   from CHUNK_AHEAD on: the parts of ahead.h
 *     pending      the rows of parts.c */
#include "state/capture.h"
#include "state/missed.h"
#include "state/parts.h"

enum { KEY_BYTES = 9, CHUNK_HEAD = 64, PART_BYTES = 256 * 1024 };
enum { INTEREST_BYTES_MIN = 16, INTEREST_BYTES = 24 };
enum { CHUNK_ROWS_MAX = 4096 }; /* so that reasons fit into one value beside the largest configuration */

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

static void capture_ahead(struct consumer *c, struct state_batch *batch)
{
	uint8_t key[KEY_BYTES];
	struct buf b = { 0 };
	uint32_t part = 0;
	for (uint64_t at = 0; ahead_encode(&c->applied.ahead, &b, &at, PART_BYTES); part++, buf_clear(&b))
		state_batch_put(batch, state_key(key, c->id, CHUNK_AHEAD | part), buf_slice(&b));
	capture_end_parts(c, CHUNK_AHEAD, part, &c->capture.ahead_parts, batch);
	buf_deinit(&b);
}

void stored_head_append_end(
	struct buf *b, bool is_local, const struct consumer_missed *missed, const uint64_t *covered_from_sseq)
{
	if (is_local)
		buf_append_le64(b, missed->count);
	else if (covered_from_sseq || missed_has_details(missed))
		buf_append_le64(b, covered_from_sseq ? *covered_from_sseq : 0);
	if (!missed_has_details(missed)) return;

	buf_append_le64(b, covered_from_sseq != NULL);
	missed_encode(missed, b);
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
	stored_head_append_end(&b, c->config.is_local, &c->applied.missed,
		consumers_need_group(c->set) ? &c->applied.covered_from_sseq : NULL);
	state_batch_put(batch, state_key(key, c->id, 0), buf_slice(&b));
	for (; at != &c->pending.by_seq; chunk++) {
		buf_clear(&b);
		(void)append_pendings(&b, &at, &c->pending.by_seq);
		state_batch_put(batch, state_key(key, c->id, chunk), buf_slice(&b));
	}
	if (is_whole) capture_end_parts(c, 0, chunk, &c->capture.chunks, batch);
	buf_deinit(&b);
	buf_deinit(&json);
	capture_set(c, &c->applied.last_per_subject, CHUNK_LAST_PER_SUBJECT, &c->capture.last_per_subject_parts, batch);
	/* Messages whose subject no longer matches the filters are not removed from the set when they leave the
	 * stream. This removes them. */
	seq_set_keep(&c->applied.given_up, live_mask_of, c->set->stream);
	capture_set(c, &c->applied.given_up, CHUNK_GIVEN_UP, &c->capture.given_up_parts, batch);
	capture_ahead(c, batch);
	c->capture.captured = true;
}

static void delete_keys(struct state_batch *batch, uint32_t id, uint32_t first, uint32_t count)
{
	uint8_t key[KEY_BYTES];
	for (uint32_t i = 0; i < count; i++) state_batch_del(batch, state_key(key, id, first | i));
}

static void interest_capture(struct consumers *consumers, struct state_batch *batch, struct slice key, bool all)
{
	struct buf b = { 0 };
	if (!consumers->interest_dirty && !(all && consumers->interest_version)) return;
	buf_append_le64(&b, consumers->interest_version);
	buf_append_le64(&b, consumers->interest_swept);
	buf_append_le64(&b, consumers->only_finished);
	state_batch_put(batch, key, buf_slice(&b));
	buf_deinit(&b);
	consumers->interest_captured = true;
}

static void interest_checkpointed(struct consumers *consumers)
{
	if (consumers->interest_captured) consumers->interest_dirty = consumers->interest_captured = false;
}

void consumers_capture(struct consumers *consumers, struct state_batch *batch, bool all)
{
	uint8_t key[KEY_BYTES];
	state_batch_deinit(&consumers->early_capture); /* of an aborted capture */
	for (size_t i = 0; i < consumers->deleted.count; i++) {
		const struct deleted_consumer *g = &consumers->deleted.items[i];
		delete_keys(batch, g->id, 0, g->chunks);
		delete_keys(batch, g->id, CHUNK_LAST_PER_SUBJECT, g->last_per_subject_parts);
		delete_keys(batch, g->id, CHUNK_GIVEN_UP, g->given_up_parts);
		delete_keys(batch, g->id, CHUNK_AHEAD, g->ahead_parts);
	}
	consumers->deleted_captured = consumers->deleted.count;
	interest_capture(consumers, batch, state_key(key, 0, 0), all);
	LIST_EACH (node, &consumers->by_id) {
		struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		if (all || c->capture.dirty) capture_one(c, batch, all);
	}
}

void consumers_checkpointed(struct consumers *consumers)
{
	ASSERT(consumers->deleted_captured <= consumers->deleted.count);
	array_remove(&consumers->deleted, 0, consumers->deleted_captured);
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

/* ---- restoring ---- */

bool capture_key_parse(struct slice key, uint32_t *id, uint32_t *chunk)
{
	if (key.n != KEY_BYTES) return false;
	*id = consumer_key_u32(key.p + 1);
	*chunk = consumer_key_u32(key.p + 5);
	return true;
}

void interest_restore(struct consumers *consumers, struct slice v)
{
	if (v.n < INTEREST_BYTES_MIN) return;
	consumers->interest_version = le64_get(v.p);
	consumers->interest_swept = le64_get(v.p + 8);
	consumers->only_finished = v.n >= INTEREST_BYTES && le64_get(v.p + 16) != 0;
}

/* A checkpoint may fall between two records of a restore. */
static void restore_pendings(struct consumer *c, struct slice in, bool is_record)
{
	if (diag_fault(c->set->diag, FAULT_bug_pending_forgotten)) return;
	while (in.n >= PENDING_ROW_BYTES) {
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
}

/* Takes the missed messages from the end of `last_word`, and leaves that empty unless it is covered_from_sseq. */
static bool stored_head_parse_end(struct stored_head *h)
{
	const struct slice end = h->last_word;
	if (end.n == 0) return !h->config.is_local;
	if (end.n < sizeof(uint64_t)) return false;

	h->last_word = h->config.is_local ? SLICE_NULL : slice_first(end, sizeof(uint64_t));
	if (h->config.is_local) h->missed.count = le64_get(end.p);
	if (end.n == sizeof(uint64_t)) return true;

	if (end.n < 2 * sizeof(uint64_t)) return false;
	if (le64_get(end.p + sizeof(uint64_t)) == 0) h->last_word = SLICE_NULL;
	return missed_decode(&h->missed, slice_from(end, 2 * sizeof(uint64_t)));
}

bool stored_head_parse(struct stored_head *h, struct slice v)
{
	if (v.n < CHUNK_HEAD) return false;
	const uint64_t config_n = le32_get(v.p + 48), rows_n = (uint64_t)le32_get(v.p + 52) * PENDING_ROW_BYTES;
	if (v.n < CHUNK_HEAD + config_n + rows_n) return false;
	*h = (struct stored_head) { .value = v,
		.json = slice_of(v.p + CHUNK_HEAD, config_n),
		.rows = slice_of(v.p + CHUNK_HEAD + config_n, rows_n),
		.last_word = slice_from(v, CHUNK_HEAD + config_n + rows_n) };
	if (!consumer_config_parse_stored(&h->config, h->json)) return false;

	if (h->config.name && stored_head_parse_end(h)) return true;
	consumer_config_deinit(&h->config);
	return false;
}

static void consumer_take_positions(struct consumer *c, const struct stored_head *h)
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

	c->applied.covered_from_sseq = h->last_word.n ? le64_get(h->last_word.p) : c->applied.delivered_sseq + 1;
	if (h->config.annotation)
		c->applied.ended_sseq = le64_get(words + 56);
	else
		c->where.unevaluated_count = c->where.logged_unevaluated_count = le64_get(words + 56);
}

bool consumer_has_config_text(const struct consumer *c, struct slice json)
{
	struct buf own = { 0 };
	consumer_config_print_stored(&own, &c->config);
	const bool is_same = slice_eq(buf_slice(&own), json);
	buf_deinit(&own);
	return is_same;
}

void consumer_restore_head(struct consumer *c, const struct stored_head *h, bool is_record)
{
	c->capture.chunks.stored = 1;
	c->applied.missed = h->missed;
	consumer_take_positions(c, h);
	restore_pendings(c, h->rows, is_record);
}

void consumer_restore_chunk(struct consumer *c, uint32_t chunk, struct slice v, bool is_record)
{
	if (chunk >= CHUNK_AHEAD) {
		c->capture.ahead_parts.stored = (chunk & ~CHUNK_AHEAD) + 1;
		restore_ahead(c, v, is_record);
	} else if (chunk >= CHUNK_GIVEN_UP) {
		restore_set(&c->applied.given_up, &c->capture.given_up_parts, chunk & ~CHUNK_GIVEN_UP, v);
	} else if (chunk >= CHUNK_LAST_PER_SUBJECT) {
		restore_set(&c->applied.last_per_subject, &c->capture.last_per_subject_parts,
			chunk & ~CHUNK_LAST_PER_SUBJECT, v);
	} else {
		if (!is_record) capture_blocks_restore(c, chunk, v);
		restore_pendings(c, v, is_record);
		c->capture.chunks.stored = (uint32_t)u64_max(c->capture.chunks.stored, (uint64_t)chunk + 1);
	}
}

bool stored_head_parse_record(struct stored_head *h, struct slice record)
{
	const size_t head_at = sizeof(uint64_t) + AHEAD_HEAD_BYTES;
	if (record.n < head_at || !stored_head_parse(h, slice_from(record, head_at))) return false;
	if (le64_get(record.p)) h->ahead = slice_of(record.p + sizeof(uint64_t), AHEAD_HEAD_BYTES);
	return true;
}

void consumer_replace_positions(struct consumer *c, const struct stored_head *h)
{
	c->applied.missed = h->missed;
	if (h->ahead.n == 0) return;
	consumer_take_positions(c, h);
	restore_ahead(c, h->ahead, true);
	ahead_advance(&c->applied.ahead, c->applied.delivered_sseq);
}

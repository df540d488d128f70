/* SPDX-License-Identifier: Apache-2.0 */
/* encode — the encodings that describe a whole group: the log's value in the state store, the row in a table, the
 * body of INSTALL, and the ranges of terms in the first and the last of them (docs/reference/formats.md#state-store,
 * #table, #entry). All functions are pure. The decoded bytes come from a disk, so every count is compared with
 * the bytes that are there before it is used. */
#include "encode.h"

/* ---- ranges of terms ---- */

/* The largest number of ranges. When there are more elections within the entries that are kept, the older half is
 * dropped. The term of such an entry is then read from the entry. */
enum { TERM_RANGES_MAX = 8192 };

static void term_ranges_drop_half(struct term_ranges *r)
{
	array_remove(r, 0, TERM_RANGES_MAX / 2);
	r->dropped_below = r->items[0].first;
}

static void term_ranges_push(struct term_ranges *r, uint64_t first, uint64_t term)
{
	if (r->count == TERM_RANGES_MAX) term_ranges_drop_half(r);
	array_push(r, (struct term_range) { first, term });
}

void term_ranges_add(struct term_ranges *r, uint64_t index, uint64_t term)
{
	if (r->count) {
		const struct term_range *last = &r->items[r->count - 1];
		ASSERT(index > last->first);
		if (term == last->term) return;
	}
	term_ranges_push(r, index, term);
}

void term_ranges_insert(struct term_ranges *r, uint64_t index, uint64_t term)
{
	size_t at = r->count;
	if (index < r->dropped_below) return;
	while (at && r->items[at - 1].first > index) at--;
	if (at && r->items[at - 1].term == term) return;
	if (at && r->items[at - 1].first == index) {
		r->items[at - 1].term = term;
		return;
	}
	if (r->count == TERM_RANGES_MAX) {
		term_ranges_drop_half(r);
		if (index < r->dropped_below) return;
		at -= TERM_RANGES_MAX / 2;
	}
	array_insert(r, at, (struct term_range) { index, term });
}

void term_ranges_truncate(struct term_ranges *r, uint64_t from)
{
	while (r->count && r->items[r->count - 1].first >= from) r->count--;
	if (r->count == 0) r->dropped_below = u64_min(r->dropped_below, from);
}

void term_ranges_trim(struct term_ranges *r, uint64_t index)
{
	uint32_t drop = 0;
	while (drop + 1 < r->count && r->items[drop + 1].first <= index) drop++;
	array_remove(r, 0, drop);
}

uint64_t term_ranges_term(const struct term_ranges *r, uint64_t index)
{
	size_t low = 0, high = r->count; /* searches for the first range that begins above index */
	while (low < high) {
		size_t mid = low + (high - low) / 2;
		if (r->items[mid].first <= index)
			low = mid + 1;
		else
			high = mid;
	}
	return low ? r->items[low - 1].term : 0;
}

void term_ranges_copy(struct term_ranges *to, const struct term_ranges *from)
{
	ASSERT(to->items == NULL);
	*to = (struct term_ranges) {
		.count = from->count, .capacity = from->count, .dropped_below = from->dropped_below
	};
	if (from->count) to->items = mem_dup(from->items, from->count * sizeof *from->items);
}

void term_ranges_deinit(struct term_ranges *r)
{
	array_deinit(r);
	*r = (struct term_ranges) { 0 };
}

/* ---- parts that meta and INSTALL share ---- */

enum { TERM_RANGE_BYTES = 16 };

static void encode_padded(struct buf *out, struct slice s)
{
	static const uint8_t zeros[8];
	buf_append_slice(out, s);
	buf_append(out, zeros, round_up(s.n, 8) - s.n);
}

static void term_ranges_encode(struct buf *out, const struct term_ranges *r)
{
	for (uint32_t i = 0; i < r->count; i++) {
		buf_append_le64(out, r->items[i].first);
		buf_append_le64(out, r->items[i].term);
	}
}

static void segments_encode(struct buf *out, const struct segment_list *l)
{
	for (uint32_t i = 0; i < l->count; i++) {
		segment_info_encode(&l->rows[i], buf_reserve(out, SEGMENT_INFO_BYTES));
		out->n += SEGMENT_INFO_BYTES;
	}
}

static bool term_ranges_decode(struct slice *in, uint32_t count, struct term_ranges *out)
{
	if (in->n / TERM_RANGE_BYTES < count) return false;
	uint64_t first = 0;
	for (uint32_t i = 0; i < count; i++) {
		uint64_t at = le64_get(in->p + (size_t)i * TERM_RANGE_BYTES),
			 term = le64_get(in->p + (size_t)i * TERM_RANGE_BYTES + 8);
		if (i && at <= first) return false;
		first = at;
		term_ranges_push(out, at, term);
	}
	*in = slice_from(*in, (size_t)count * TERM_RANGE_BYTES);
	return true;
}

static bool segments_decode(struct slice *in, uint32_t count, struct segment_list *out)
{
	if (in->n / SEGMENT_INFO_BYTES < count) return false;
	uint64_t last = 0;
	for (uint32_t i = 0; i < count; i++) {
		struct segment_info s;
		if (segment_info_decode(in->p + (size_t)i * SEGMENT_INFO_BYTES, &s) != OK) return false;
		if (s.first_index <= last && i) return false;
		last = s.last_index;
		segment_list_push(out, &s);
	}
	*in = slice_from(*in, (size_t)count * SEGMENT_INFO_BYTES);
	return true;
}

/* ---- meta ---- */

enum { META_VERSION = 1, META_HEAD_BYTES = 72 };

void group_meta_encode(const struct group_meta *m, struct buf *out)
{
	buf_append_le32(out, META_VERSION);
	buf_append_le32(out, m->segments.count);
	buf_append_le64(out, m->generation);
	buf_append_le64(out, m->state_index);
	buf_append_le64(out, m->state_term);
	buf_append_le64(out, m->conf_index);
	buf_append_le64(out, m->contiguous_from);
	buf_append_le64(out, m->checkpointed_index);
	buf_append_le64(out, m->checkpointed_seq);
	buf_append_le32(out, (uint32_t)m->conf.n);
	buf_append_le32(out, (uint32_t)m->terms.count);
	encode_padded(out, buf_slice(&m->conf));
	term_ranges_encode(out, &m->terms);
	segments_encode(out, &m->segments);
}

enum err group_meta_decode(struct slice in, struct group_meta *out)
{
	*out = (struct group_meta) { 0 };
	if (in.n < META_HEAD_BYTES) return ERR_CORRUPT;
	const uint8_t *p = in.p;
	if (le32_get(p) != META_VERSION) return le32_get(p) > META_VERSION ? ERR_FORMAT : ERR_CORRUPT;
	uint32_t segments = le32_get(p + 4), conf_bytes = le32_get(p + 64), terms = le32_get(p + 68);
	out->generation = le64_get(p + 8);
	out->state_index = le64_get(p + 16);
	out->state_term = le64_get(p + 24);
	out->conf_index = le64_get(p + 32);
	out->contiguous_from = le64_get(p + 40);
	out->checkpointed_index = le64_get(p + 48);
	out->checkpointed_seq = le64_get(p + 56);
	in = slice_from(in, META_HEAD_BYTES);
	if (round_up(conf_bytes, 8) > in.n) return ERR_CORRUPT;
	buf_append(&out->conf, in.p, conf_bytes);
	in = slice_from(in, round_up(conf_bytes, 8));
	if (!term_ranges_decode(&in, terms, &out->terms) || !segments_decode(&in, segments, &out->segments))
		return ERR_CORRUPT;
	if (in.n || out->generation == 0) return ERR_CORRUPT;
	const struct segment_list *l = &out->segments;
	return l->count && l->rows[l->count - 1].last_index > out->checkpointed_index ? ERR_CORRUPT : OK;
}

void group_meta_lose_state(struct group_meta *m)
{
	m->state_index = m->state_term = m->conf_index = 0;
	buf_clear(&m->conf);
}

void group_meta_deinit(struct group_meta *m)
{
	buf_deinit(&m->conf);
	term_ranges_deinit(&m->terms);
	segment_list_deinit(&m->segments);
}

/* ---- table ---- */

void checkpoint_record_encode(const struct checkpoint_record *s, uint8_t out[CHECKPOINT_RECORD_BYTES])
{
	const uint64_t fields[] = { s->checkpoint, s->sum, s->checkpoint_before, s->sum_before, s->use, s->use_before };
	for (size_t i = 0; i < COUNT_OF(fields); i++) le64_put(out + i * 8, fields[i]);
}

enum err checkpoint_record_decode(struct slice in, struct checkpoint_record *out)
{
	if (in.n < CHECKPOINT_RECORD_BYTES) return ERR_CORRUPT;
	*out = (struct checkpoint_record) { le64_get(in.p), le64_get(in.p + 8), le64_get(in.p + 16),
		le64_get(in.p + 24), le64_get(in.p + 32), le64_get(in.p + 40) };
	return out->use >= out->use_before ? OK : ERR_CORRUPT;
}

void table_head_encode(const struct table_head *h, uint8_t out[TABLE_HEAD_BYTES])
{
	checkpoint_record_encode(&h->checkpoint_record, out);
	le64_put(out + CHECKPOINT_RECORD_BYTES, h->next_block);
	le64_put(out + CHECKPOINT_RECORD_BYTES + 8, h->recover_count_bytes);
	le64_put(out + CHECKPOINT_RECORD_BYTES + 16, h->flags);
}

enum err table_head_decode(struct slice body, struct table_head *out)
{
	if (body.n < TABLE_HEAD_BYTES || checkpoint_record_decode(body, &out->checkpoint_record) != OK)
		return ERR_CORRUPT;
	out->next_block = le64_get(body.p + CHECKPOINT_RECORD_BYTES);
	out->recover_count_bytes = le64_get(body.p + CHECKPOINT_RECORD_BYTES + 8);
	out->flags = le64_get(body.p + CHECKPOINT_RECORD_BYTES + 16);
	uint64_t rows = body.n - TABLE_HEAD_BYTES;
	return rows % TABLE_ROW_BYTES == 0 && rows / TABLE_ROW_BYTES == out->recover_count_bytes ? OK : ERR_CORRUPT;
}

static_assert(sizeof(struct table_row) == TABLE_ROW_BYTES, "a row is its fields in order");

void table_row_encode(const struct table_row *r, uint8_t out[TABLE_ROW_BYTES])
{
	const uint64_t fields[] = { r->id, r->generation, r->term, r->vote, r->commit, r->last_index, r->last_term,
		r->checkpointed_index, r->conf_index, r->seq_last, r->flags, r->doubt_from };
	for (size_t i = 0; i < COUNT_OF(fields); i++) le64_put(out + i * 8, fields[i]);
}

void table_row_decode(struct slice body, uint64_t at, struct table_row *out)
{
	const uint8_t *p = body.p + TABLE_HEAD_BYTES + at * TABLE_ROW_BYTES;
	ASSERT(p + TABLE_ROW_BYTES <= body.p + body.n);
	*out = (struct table_row) { le64_get(p), le64_get(p + 8), le64_get(p + 16), le64_get(p + 24), le64_get(p + 32),
		le64_get(p + 40), le64_get(p + 48), le64_get(p + 56), le64_get(p + 64), le64_get(p + 72),
		le64_get(p + 80), le64_get(p + 88) };
}

/* ---- INSTALL ---- */

enum { INSTALL_HEAD_BYTES = 56 };

void install_body_encode(const struct install_body *b, struct buf *out)
{
	buf_append_le64(out, b->generation);
	buf_append_le64(out, b->contiguous_from);
	buf_append_le64(out, b->conf_index);
	buf_append_le64(out, b->seq_last);
	buf_append_le64(out, b->state_bytes);
	buf_append_le32(out, (uint32_t)b->conf.n);
	buf_append_le32(out, b->segments.count);
	buf_append_le32(out, (uint32_t)b->terms.count);
	buf_append_le32(out, b->state_crc);
	encode_padded(out, b->conf);
	term_ranges_encode(out, &b->terms);
	segments_encode(out, &b->segments);
}

enum err install_body_decode(struct slice in, struct install_body *out)
{
	*out = (struct install_body) { 0 };
	if (in.n < INSTALL_HEAD_BYTES) return ERR_CORRUPT;
	const uint8_t *p = in.p;
	out->generation = le64_get(p);
	out->contiguous_from = le64_get(p + 8);
	out->conf_index = le64_get(p + 16);
	out->seq_last = le64_get(p + 24);
	out->state_bytes = le64_get(p + 32);
	uint32_t conf_bytes = le32_get(p + 40), segments = le32_get(p + 44), terms = le32_get(p + 48);
	out->state_crc = le32_get(p + 52);
	in = slice_from(in, INSTALL_HEAD_BYTES);
	if (round_up(conf_bytes, 8) > in.n) return ERR_CORRUPT;
	out->conf = slice_of(in.p, conf_bytes);
	in = slice_from(in, round_up(conf_bytes, 8));
	if (!term_ranges_decode(&in, terms, &out->terms) || !segments_decode(&in, segments, &out->segments))
		return ERR_CORRUPT;
	return in.n || out->generation == 0 ? ERR_CORRUPT : OK;
}

void install_body_deinit(struct install_body *b)
{
	segment_list_deinit(&b->segments);
	term_ranges_deinit(&b->terms);
}

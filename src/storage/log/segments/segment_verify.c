/* SPDX-License-Identifier: Apache-2.0 */
/* segment_verify — compares a whole segment with its checksums, its .idx and its row in the meta, for log_check and the scrub.
 * It continues behind damage: by the length in the entry's head, or else at the next row that agrees with the segment. */
#include "segments/segment_file.h"
#include "thebes/pack.h"

struct verify {
	struct segment_reader *r;
	segment_damage_fn *each;
	void *arg;
	struct segment_scan scan;
	struct segment_verification *state; /* borrowed */
};

/* Reports that entries are lost, whose sequences end at seq_last. The damage begins at `offset` of the segment. */
static void verify_report(
	struct verify *v, struct segment_range range, uint64_t seq_last, uint64_t offset, const char *what)
{
	const struct entry_head *last = &v->state->last;
	bool follows = last->index < range.from;
	v->state->is_damaged = true;
	v->each(v->arg, &(struct segment_damage) { .range = range,
				.file = SEGMENT_FILE_SEG,
				.offset = offset,
				.what = what,
				.index_before = follows ? last->index : 0,
				.seq_before = follows ? last->seq_last : 0,
				.seq_last = seq_last });
}

static void verify_report_harmless(struct verify *v, enum segment_file file, uint64_t offset, const char *what)
{
	v->each(v->arg, &(struct segment_damage) {
				.file = file, .offset = offset, .what = what, .index_before = v->state->last.index });
}

/* Returns the highest sequence that an entry before this intact one can have. */
static uint64_t entry_seq_before(struct slice entry)
{
	struct entry_head h;
	struct batch_head batch;
	struct pack_summary packed;
	struct slice body, records;
	struct record r;
	if (entry_next(&entry, &h, &body) != OK) return UINT64_MAX;
	if (h.kind == ENTRY_COMMAND && pack_summary_read(body, &packed) == OK) return packed.seq_before;
	if (h.kind != ENTRY_COMMAND || batch_open(body, &batch, &records) != OK) return h.seq_last;
	while (record_next(&records, &r) == OK)
		if (r.seq) return r.seq - 1;
	return h.seq_last;
}

/* Compares the next row with the entry that was found, and counts the row if it differs. */
static enum err verify_row(struct verify *v, const struct segment_row *want)
{
	struct segment_row row;
	uint8_t bytes[SEGMENT_ROW_BYTES];
	enum err e = segment_reader_row(v->r, v->state->count, &row);
	if (e != OK && e != ERR_NOT_FOUND) return e;
	if (e == OK) {
		segment_row_encode(&row, bytes);
		v->state->row_crc = crc32c(v->state->row_crc, bytes, sizeof bytes);
	}
	bool is_same = e == OK && row.index == want->index && row.seq_last == want->seq_last &&
		       row.offset == want->offset && row.entry_bytes == want->entry_bytes && row.term == want->term;
	if (!is_same && v->state->rows_lying++ == 0) v->state->row_lying = v->state->count;
	return OK;
}

/* Handles a damaged entry at the scan's position: reports it, and finds the next entry by the damaged one's length
 * or by the rows. */
static enum err verify_skip(struct verify *v, const struct entry_head *h, bool head_is_good)
{
	struct segment_scan *s = &v->scan;
	struct segment_row row = { 0 };
	bool agrees;
	enum err e;
	if (head_is_good) {
		verify_report(v, (struct segment_range) { h->index, h->index }, h->seq_last, s->at,
			"the body of an entry is damaged");
		s->at += entry_bytes(h->body_bytes);
		s->index_last = h->index;
		v->state->last = *h;
		v->state->count++;
		return OK;
	}
	for (uint32_t k = v->state->count; k < v->r->info.entry_count; k++) {
		if ((e = segment_reader_row(v->r, k, &row)) == ERR_NOT_FOUND) break;
		if (e != OK) return e;
		if (row.offset <= s->at || row.index <= s->index_last) continue;
		if ((e = segment_reader_row_agrees(v->r, &row, &agrees)) != OK) return e;
		if (!agrees) continue;
		if (row.index - 1 > s->index_last)
			verify_report(v, (struct segment_range) { s->index_last + 1, row.index - 1 },
				entry_seq_before(buf_slice(&v->r->entry)), s->at, "entries are damaged");
		else
			verify_report_harmless(
				v, SEGMENT_FILE_SEG, s->at, "the zeros between two checkpoints are damaged");
		s->at = row.offset;
		s->index_last = row.index - 1;
		v->state->count = k;
		return OK;
	}
	verify_report(v, (struct segment_range) { s->index_last + 1, v->r->info.last_index }, v->r->info.seq_last,
		s->at, "entries are damaged up to the segment's end");
	s->at = v->r->info.bytes;
	return OK;
}

/* Checks the zeros between two entries. */
static enum err verify_zeros(struct verify *v, uint64_t from, uint64_t to)
{
	uint8_t p[SEGMENT_ALIGN], any = 0;
	ASSERT(to - from <= sizeof p);
	enum err e = segment_file_read(v->r->seg, from, p, to - from);
	if (e != OK && e != ERR_CORRUPT) return e;
	for (size_t i = 0; e == OK && i < to - from; i++) any |= p[i];
	if (e != OK || any)
		verify_report_harmless(v, SEGMENT_FILE_SEG, from, "the zeros between two checkpoints are damaged");
	return OK;
}

/* Handles zeros that are followed by an entry whose index is not the next one. Reports a loss if the .idx has rows
 * for entries between. */
static void verify_unsure(struct verify *v, const struct entry_head *h, struct slice entry, uint64_t at)
{
	struct segment_row row = { 0 };
	uint32_t k = v->state->count;
	while (k < v->r->info.entry_count && segment_reader_row(v->r, k, &row) == OK && row.index < h->index) k++;
	if (k == v->state->count) return;
	uint64_t from = v->state->last.index ? v->state->last.index + 1 : v->r->info.first_index;
	verify_report(v, (struct segment_range) { from, h->index - 1 }, entry_seq_before(entry), at,
		"zeros where entries were");
	v->state->count = k;
}

static enum err verify_entries(struct verify *v, uint64_t bytes_max)
{
	struct entry_head h;
	struct slice entry;
	uint64_t offset = 0;
	for (uint64_t start = v->scan.at; v->scan.at - start < bytes_max;) {
		bool head_is_good;
		uint64_t before = v->scan.at;
		enum err e = segment_scan_next(&v->scan, &h, &entry, &offset, &head_is_good);
		if (e == ERR_EOF) return OK;
		if (e == ERR_CORRUPT)
			e = verify_skip(v, &h, head_is_good);
		else if (e == OK) {
			struct segment_row want = { h.index, h.seq_last, offset, (uint32_t)entry.n, (uint32_t)h.term };
			if (offset > before) e = verify_zeros(v, before, offset);
			if (v->scan.may_hide_entries) verify_unsure(v, &h, entry, before);
			if (e == OK) e = verify_row(v, &want);
			if (v->state->each_gap && !v->state->is_damaged)
				entry_each_gap(&h, entry, &v->state->seq, v->state->each_gap, v->arg);
			v->state->count++;
			v->state->last = h;
		}
		if (e != OK) return e;
	}
	return OK;
}

/* Compares the totals with the meta, if no damage was found. */
static void verify_sums(struct verify *v)
{
	const struct segment_info *i = &v->r->info;
	if (v->state->is_damaged) return;
	bool is_same = v->state->count == i->entry_count && v->state->last.index == i->last_index &&
		       v->state->last.seq_last == i->seq_last && v->state->last.term == i->term_last;
	if (!is_same)
		verify_report(v, (struct segment_range) { i->first_index, i->last_index }, i->seq_last, 0,
			"the segment does not match its entry in the state store");
}

static enum err verify_index_head(struct verify *v)
{
	uint8_t bytes[SEGMENT_HEAD_BYTES];
	struct segment_head h = { 0 };
	const struct segment_info *i = &v->r->info;
	if (!(i->flags & SEGMENT_SEALED) || !v->r->idx || v->state->is_damaged) return OK;
	enum err e = segment_file_read(v->r->idx, 0, bytes, sizeof bytes);
	if (e == OK) e = segment_head_decode(bytes, &h);
	bool is_good = e == OK && h.magic == SEGMENT_INDEX_MAGIC && h.group == v->r->place.group &&
		       h.generation == v->r->place.generation && h.first_index == i->first_index &&
		       h.store == v->r->place.store && h.row_count == i->entry_count && h.row_crc == v->state->row_crc;
	if (!is_good) verify_report_harmless(v, SEGMENT_FILE_IDX, 0, "the head of the index file is damaged");
	return e == ERR_CORRUPT || e == ERR_FORMAT ? OK : e;
}

static enum err verify_end(struct verify *v)
{
	const struct segment_verification *state = v->state;
	verify_sums(v);
	if (state->rows_lying && !state->is_damaged && v->r->idx)
		verify_report_harmless(
			v, SEGMENT_FILE_IDX, segment_row_at(state->row_lying), "rows of the index file are damaged");
	else if (state->rows_lying && !state->is_damaged)
		verify_report_harmless(v, SEGMENT_FILE_IDX, 0, "the index file is missing");
	return verify_index_head(v);
}

enum err segment_verify_part(struct segment_reader *r, struct segment_verification *state, uint64_t bytes_max,
	segment_damage_fn *each, void *arg)
{
	struct verify v = { .r = r, .each = each, .arg = arg, .state = state };
	ASSERT(!state->is_done && bytes_max > 0);
	if (r->head_is_bad && !state->at)
		verify_report_harmless(&v, SEGMENT_FILE_SEG, 0, "the head of the segment is damaged");
	segment_scan_init(&v.scan, r->seg, &r->info, r->place.group, u64_min(bytes_max, SEGMENT_CHUNK));
	v.scan.at = u64_max(v.scan.at, state->at);
	v.scan.index_last = state->index_last;
	enum err e = verify_entries(&v, bytes_max);
	state->at = v.scan.at;
	state->index_last = v.scan.index_last;
	state->is_done = state->at >= r->info.bytes;
	segment_scan_deinit(&v.scan);
	return e == OK && state->is_done ? verify_end(&v) : e;
}

enum err segment_verify(struct segment_reader *r, segment_damage_fn *each, void *arg)
{
	return segment_verify_part(r, &(struct segment_verification) { 0 }, UINT64_MAX, each, arg);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* segment_survey — a read or a scan stops at the first damaged entry, and cannot tell which messages are lost. A
 * survey finds that out: it verifies the whole segment, and copies the intact records of each damaged entry. With a
 * survey, the segment can be read around its damage. dead_damage.c decides whether anything that is needed was lost. */
#include "segments/segment_file.h"

void segment_survey_deinit(struct segment_survey *s)
{
	array_deinit(s);
	buf_deinit(&s->intact);
	*s = (struct segment_survey) { 0 };
}

static void survey_add(void *arg, const struct segment_damage *d)
{
	struct segment_survey *s = arg;
	array_push(s, *d);
}

/* A damaged head belongs to all records of its entry, so they count as lost: the .idx has its fields, but is not
 * trusted. */
static enum err survey_copy_intact(const struct segment_reader *r, const struct segment_damage *d, struct buf *out)
{
	uint8_t head[ENTRY_HEAD_BYTES];
	struct entry_head h;
	if (!d->range.from || d->range.from != d->range.to) return OK;
	enum err e = segment_file_read_rest(r->seg, d->offset, head, sizeof head);
	if (e != OK || entry_head_decode(slice_of(head, sizeof head), &h) != OK) return e;
	const bool is_it = h.group == r->place.group && h.index == d->range.from && h.seq_last == d->seq_last;
	if (!is_it || entry_bytes(h.body_bytes) > r->info.bytes - d->offset) return OK;

	uint8_t *body = mem_alloc((size_t)h.body_bytes + 1);
	e = segment_file_read_rest(r->seg, d->offset + ENTRY_HEAD_BYTES, body, h.body_bytes);
	if (e == OK) (void)entry_copy_intact(&h, slice_of(body, h.body_bytes), out);
	mem_free(body);
	return e;
}

enum err segment_survey_part(struct io *io, const struct segment_place *p, struct segment_survey *s,
	struct segment_verification *state, uint64_t bytes_max, bool reads_device)
{
	struct segment_reader r;
	const size_t count_before = s->count;
	enum err e = segment_open(&r, io, p, &s->info);
	if (e == OK && reads_device && state->at == 0) e = segment_drop_cache(&r);
	if (e == OK) e = segment_verify_part(&r, state, bytes_max, survey_add, s);
	for (size_t i = count_before; e == OK && i < s->count; i++)
		e = survey_copy_intact(&r, &s->items[i], &s->intact);
	if (e == OK && reads_device && state->is_done) e = segment_drop_cache(&r);
	segment_close(&r);
	if (e != ERR_CORRUPT && e != ERR_NOT_FOUND) return e;

	survey_add(s, &(struct segment_damage) {
			      .range = { s->info.first_index, s->info.last_index }, .seq_last = s->info.seq_last });
	state->is_done = true;
	return OK;
}

enum err segment_survey(
	struct io *io, const struct segment_place *p, const struct segment_info *s, struct segment_survey *out)
{
	ASSERT(out->count == 0);
	out->info = *s;
	const enum err e = segment_survey_part(io, p, out, &(struct segment_verification) { 0 }, UINT64_MAX, false);
	if (e != OK) segment_survey_deinit(out);
	return e;
}

uint64_t segment_survey_hole_to(const struct segment_survey *s)
{
	uint64_t to = 0;
	for (uint32_t i = 0; i < s->count; i++)
		if (s->items[i].range.from) to = u64_max(to, s->items[i].range.to + 1);
	return to;
}

/* ---- reading around known damage ---- */

struct slice segment_entry_among(struct slice entries, uint64_t index)
{
	struct entry_head h;
	for (; entry_head_decode(entries, &h) == OK; entries = slice_from(entries, entry_bytes(h.body_bytes)))
		if (h.index == index) return slice_first(entries, entry_bytes(h.body_bytes));
	return SLICE_NULL;
}

struct stretch {
	segment_each_fn *each;
	void *arg;
	uint64_t last;
	bool has_stopped;
};

static bool stretch_entry(void *arg, const struct entry_head *h, struct slice entry)
{
	struct stretch *s = arg;
	s->has_stopped = !s->each(s->arg, h, entry);
	return !s->has_stopped && h->index < s->last;
}

enum err segment_each_around(
	struct segment_reader *r, const struct segment_survey *known, segment_each_fn *each, void *arg)
{
	struct stretch s = { .each = each, .arg = arg };
	struct entry_head h;
	uint64_t from = r->info.first_index;
	for (uint32_t i = 0; i < known->count; i++) {
		/* A scan cannot pass damaged zeros either, so the entry behind them is looked up too. */
		const struct segment_damage *d = &known->items[i];
		if (d->file != SEGMENT_FILE_SEG) continue;
		s.last = d->index_before;
		enum err e = from <= s.last ? segment_each(r, from, stretch_entry, &s) : OK;
		if (e != OK || s.has_stopped) return e;

		const struct slice intact = segment_entry_among(buf_slice(&known->intact), d->range.to);
		if (entry_head_decode(intact, &h) == OK && !each(arg, &h, intact)) return OK;
		from = u64_max(from, u64_max(d->index_before, d->range.to) + 1);
	}
	return segment_each(r, from, each, arg);
}

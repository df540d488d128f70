/* SPDX-License-Identifier: Apache-2.0 */
/* A get needs one message, and its entry may have hundreds. This reads only the bytes in which the sequence is expected,
 * and recognises the records in them by the mark of their batch (record_mark.h). Their sequences correct the estimate:
 *
 *   entry head | batch head | first record head: the mark |  …  [ probe 1 ]  …  [ probe 2 ]  …
 *
 * The result rests only on the mark and on the checksums of its records. So it is right also if a slot of the journal is
 * reused between two probes. */
#include "segments/segment_file.h"

#include "thebes/pack.h"
#include "thebes/record_mark.h"

enum { PART_ENTRY_BYTES_MIN = 8 * 1024 }; /* a smaller entry is read faster with one call */
enum { PART_PROBES_MAX = 4, PART_SLACK_BYTES = 512 };

struct part_bound { /* the record with this sequence, or the next one, begins at this offset of the body */
	uint64_t seq, offset;
};

struct part_search {
	const struct stored_entry *entry;
	struct entry_head head;
	uint64_t mark, seq;
	struct group_seqs wanted;
	struct part_bound low, high; /* low.seq <= seq < high.seq */
	struct buf window;           /* owned: the bytes of the last probe */
};

static bool part_search_begin(struct part_search *q)
{
	const struct stored_entry *entry = q->entry;
	uint8_t bytes[ENTRY_HEAD_BYTES + BATCH_HEAD_BYTES + RECORD_HEAD_BYTES];
	const struct entry_head *h = &q->head;
	struct record_sighting first;
	if (segment_file_read(entry->file, entry->offset, bytes, sizeof bytes) != OK) return false;

	const struct slice in = slice_of(bytes, sizeof bytes), body = slice_from(in, ENTRY_HEAD_BYTES);
	if (entry_head_decode(in, &q->head) != OK || h->group != entry->group || h->index != entry->index) return false;
	if (entry_bytes(h->body_bytes) != entry->bytes || h->kind != ENTRY_COMMAND || batch_is_packed(body))
		return false;

	q->mark = record_mark(body.p + BATCH_HEAD_BYTES);
	if (q->mark == 0 || !record_find_marked(body, BATCH_HEAD_BYTES, q->mark, &first)) return false;
	const uint64_t estimated_seq = h->seq_last + 1 - u64_min(h->record_count, h->seq_last);
	q->low = (struct part_bound) { first.seq ? first.seq : u64_min(estimated_seq, q->seq), BATCH_HEAD_BYTES };
	q->high = (struct part_bound) { h->seq_last + 1, h->body_bytes };
	return q->low.seq <= q->seq && q->seq < q->high.seq;
}

/* Returns where the record of a sequence would begin if all between the bounds had the same size. */
static uint64_t part_estimate(const struct part_search *q, uint64_t seq)
{
	const __uint128_t before = u64_min(u64_max(seq, q->low.seq), q->high.seq) - q->low.seq;
	return q->low.offset + (uint64_t)(before * (q->high.offset - q->low.offset) / (q->high.seq - q->low.seq));
}

/* Narrows the bounds by a record at these offsets of the body. */
static void part_narrow(struct part_search *q, uint64_t seq, uint64_t offset, uint64_t end)
{
	if (seq < q->low.seq || seq >= q->high.seq || offset < q->low.offset || end > q->high.offset) return;
	if (seq < q->seq) {
		q->low = (struct part_bound) { seq + 1, end };
	} else if (seq > q->seq) {
		q->high = (struct part_bound) { seq, offset };
	} else { /* the window has only its start */
		q->low = (struct part_bound) { seq, offset };
		q->high = (struct part_bound) { seq + 1, end };
	}
}

/* Returns the whole wanted records of the window, which is at `offset` of the body; none unless q->seq is among them. */
static struct slice part_examine(struct part_search *q, uint64_t offset)
{
	const struct slice window = buf_slice(&q->window);
	struct record_sighting r = { 0 };
	uint64_t first = window.n, end = 0;
	bool has_seq = false;
	while (record_find_marked(window, r.end, q->mark, &r)) {
		if (r.seq == 0) continue;
		part_narrow(q, r.seq, offset + r.offset, offset + r.end);
		if (r.seq > q->wanted.last || r.end > window.n) break;
		if (r.seq < q->wanted.first) continue;
		first = u64_min(first, r.offset);
		end = r.end;
		has_seq |= r.seq == q->seq;
	}
	return has_seq ? slice_of(window.p + first, end - first) : SLICE_NULL;
}

/* Returns the wanted records in q->window, or none. */
static struct slice part_find(struct part_search *q)
{
	uint64_t slack = PART_SLACK_BYTES, read_bytes = 0;
	for (unsigned probe = 0; probe < PART_PROBES_MAX && q->low.offset < q->high.offset; probe++, slack *= 4) {
		const uint64_t first = part_estimate(q, q->wanted.first), last = part_estimate(q, q->wanted.last + 1);
		const uint64_t from = (first - u64_min(slack, first - q->low.offset)) / 8 * 8;
		const uint64_t bytes = u64_min(last + slack, q->high.offset) - from;
		read_bytes += bytes;
		if (read_bytes > q->head.body_bytes - q->head.body_bytes / 4) break;

		buf_clear(&q->window);
		const uint64_t at = q->entry->offset + ENTRY_HEAD_BYTES + from;
		if (segment_file_read(q->entry->file, at, buf_reserve(&q->window, bytes), bytes) != OK) break;
		q->window.n = bytes;
		const struct slice records = part_examine(q, from);
		if (records.n) return records;
	}
	return SLICE_NULL;
}

/* Appends an entry with these records, if their checksums are right. */
static bool part_append(struct entry_head h, struct slice records, struct buf *out)
{
	struct record r;
	h.record_count = 0;
	h.seq_last = 0;
	for (struct slice in = records; in.n; h.record_count++) {
		if (record_next(&in, &r) != OK) return false;
		h.seq_last = u64_max(h.seq_last, r.seq);
	}

	h.body_bytes = (uint32_t)(BATCH_HEAD_BYTES + records.n);
	entry_head_write(&h, buf_reserve(out, entry_bytes(h.body_bytes)));
	out->n = ENTRY_HEAD_BYTES;
	buf_append_le64(out, h.record_count);
	buf_append_le64(out, h.seq_last);
	buf_append_slice(out, records);
	return true;
}

bool entry_read_part(const struct stored_entry *entry, uint64_t seq, struct group_seqs part, struct buf *out)
{
	struct part_search q = { .entry = entry, .seq = seq, .wanted = part };
	ASSERT(out->n == 0);
	if (seq < part.first || seq > part.last || part.last == UINT64_MAX) return false;
	if (entry->bytes < PART_ENTRY_BYTES_MIN || !part_search_begin(&q)) return false;

	const struct slice records = part_find(&q);
	const bool is_read = records.n && part_append(q.head, records, out);
	buf_deinit(&q.window);
	return is_read;
}

bool segment_read_part(struct segment_reader *r, uint64_t seq, struct group_seqs part, struct buf *out)
{
	struct segment_row row;
	if (!segment_reader_row_of_seq(r, seq, &row)) return false;
	const struct stored_entry entry = { r->seg, row.offset, row.entry_bytes, r->place.group, row.index };
	return entry_read_part(&entry, seq, part, out);
}

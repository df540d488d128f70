/* SPDX-License-Identifier: Apache-2.0 */
/* A retry needs one message, and its entry may have hundreds. The reader knows the place of the record from the first
 * delivery, so this reads only the record, which has its own checksum, and the entry's head, which confirms the place. The
 * backlog of a key reads several records in this way. */
#include "segments/segment_file.h"

/* The head is read last: if a slot of the journal is reused meanwhile, it is overwritten before the record. */
bool entry_read_record(
	struct io_file *f, uint64_t at, uint64_t group, uint64_t seq, const struct record_place *place, struct buf *out)
{
	uint8_t head[ENTRY_HEAD_BYTES], *bytes = buf_reserve(out, place->bytes);
	struct slice in = slice_of(bytes, place->bytes);
	struct entry_head h;
	struct record record;
	size_t whole_bytes = 0;
	bool has_seq = false;
	ASSERT(out->n == 0 && (uint64_t)place->offset + place->bytes <= place->body_bytes);
	if (segment_file_read(f, at + ENTRY_HEAD_BYTES + place->offset, bytes, place->bytes) != OK) return false;
	while (record_next(&in, &record) == OK) { /* the last one may be cut off */
		has_seq |= record.seq == seq;
		whole_bytes = place->bytes - in.n;
	}
	if (!has_seq) return false;
	if (segment_file_read(f, at, head, sizeof head) != OK) return false;
	if (entry_head_decode(slice_of(head, sizeof head), &h) != OK || h.group != group) return false;
	if (h.body_crc != place->body_crc || h.body_bytes != place->body_bytes) return false;
	out->n = whole_bytes;
	return true;
}

bool segment_read_record(struct segment_reader *r, uint64_t seq, const struct record_place *place, struct buf *out)
{
	struct segment_row row;
	if (!segment_reader_row_of_seq(r, seq, &row) || row.entry_bytes != entry_bytes(place->body_bytes)) return false;
	return entry_read_record(r->seg, row.offset, r->place.group, seq, place, out);
}

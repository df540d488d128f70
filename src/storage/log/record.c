/* SPDX-License-Identifier: Apache-2.0 */
/* record — encodes and checks entries, batches and records (docs/reference/formats.md#entry).
 *
 * A message is written with batch_begin -> batch_add … -> batch_end -> entry_head_encode in the journal's block. It
 * is read with entry_next -> batch_open -> record_next.
 *
 * The decoded bytes come from a disk or a peer. Each length is compared, in 64 bits, with the bytes that are there
 * before it is used. Padding and reserved bytes must be zero, so that a flipped bit in them is detected too. */
#include "thebes/record.h"

#include "thebes/pack.h"
#include "thebes/record_mark.h"
#include "thebes/record_verified.h"

/* Offsets in the head of an entry. */
enum {
	ENTRY_AT_HEAD_CRC = 0,
	ENTRY_AT_BODY_CRC = 4,
	ENTRY_AT_BODY_BYTES = 8,
	ENTRY_AT_KIND = 12,
	ENTRY_AT_FLAGS = 13,
	ENTRY_AT_ZERO_16 = 14,
	ENTRY_AT_GROUP = 16,
	ENTRY_AT_INDEX = 24,
	ENTRY_AT_TERM = 32,
	ENTRY_AT_COMMIT = 40,
	ENTRY_AT_SEQ_LAST = 48,
	ENTRY_AT_RECORD_COUNT = 56,
	ENTRY_AT_PREV_TERM = 60,
};
/* Offsets in the head of a batch. */
enum { BATCH_AT_RECORD_COUNT = 0, BATCH_AT_ZERO = 4, BATCH_AT_SEQ_LAST = 8 };
/* Offsets in the head of a record. */
enum {
	RECORD_AT_CRC = 0,
	RECORD_AT_LENGTH = 4,
	RECORD_AT_KIND = 8,
	RECORD_AT_FLAGS = 9,
	RECORD_AT_SUBJECT_BYTES = 10,
	RECORD_AT_HEADERS_BYTES = 12,
	RECORD_AT_SEQ = 16,
	RECORD_AT_TIME = 24,
	RECORD_AT_PAYLOAD_BYTES = 32,
	RECORD_AT_TRAILER_BYTES = 36,
	RECORD_AT_LINEAGE_BYTES = 40, /* one byte, and seven of the mark */
};

/* ---- entries ---- */

void entry_head_encode(struct entry_head *h, struct slice body, uint8_t *out)
{
	ASSERT(body.n <= UINT32_MAX);
	h->body_bytes = (uint32_t)body.n;
	h->body_crc = crc32c(0, body.p, body.n);
	entry_head_write(h, out);
}

void entry_head_write(struct entry_head *h, uint8_t *out)
{
	le32_put(out + ENTRY_AT_BODY_CRC, h->body_crc);
	le32_put(out + ENTRY_AT_BODY_BYTES, h->body_bytes);
	out[ENTRY_AT_KIND] = h->kind;
	out[ENTRY_AT_FLAGS] = h->flags;
	le16_put(out + ENTRY_AT_ZERO_16, 0);
	le64_put(out + ENTRY_AT_GROUP, h->group);
	le64_put(out + ENTRY_AT_INDEX, h->index);
	le64_put(out + ENTRY_AT_TERM, h->term);
	le64_put(out + ENTRY_AT_COMMIT, h->commit);
	le64_put(out + ENTRY_AT_SEQ_LAST, h->seq_last);
	le32_put(out + ENTRY_AT_RECORD_COUNT, h->record_count);
	le32_put(out + ENTRY_AT_PREV_TERM, h->prev_term);
	h->head_crc = crc32c(0, out + ENTRY_AT_BODY_CRC, ENTRY_HEAD_BYTES - ENTRY_AT_BODY_CRC);
	le32_put(out + ENTRY_AT_HEAD_CRC, h->head_crc);
}

enum err entry_head_decode(struct slice in, struct entry_head *out)
{
	if (in.n < ENTRY_HEAD_BYTES) return ERR_AGAIN;
	const uint8_t *p = in.p;
	*out = (struct entry_head) {
		.head_crc = le32_get(p + ENTRY_AT_HEAD_CRC),
		.body_crc = le32_get(p + ENTRY_AT_BODY_CRC),
		.body_bytes = le32_get(p + ENTRY_AT_BODY_BYTES),
		.kind = p[ENTRY_AT_KIND],
		.flags = p[ENTRY_AT_FLAGS],
		.group = le64_get(p + ENTRY_AT_GROUP),
		.index = le64_get(p + ENTRY_AT_INDEX),
		.term = le64_get(p + ENTRY_AT_TERM),
		.commit = le64_get(p + ENTRY_AT_COMMIT),
		.seq_last = le64_get(p + ENTRY_AT_SEQ_LAST),
		.record_count = le32_get(p + ENTRY_AT_RECORD_COUNT),
		.prev_term = le32_get(p + ENTRY_AT_PREV_TERM),
	};
	if (out->head_crc != crc32c(0, p + ENTRY_AT_BODY_CRC, ENTRY_HEAD_BYTES - ENTRY_AT_BODY_CRC)) return ERR_CORRUPT;
	/* The kind is not checked here: an unknown kind quarantines its group (S11), which needs the head. */
	if (out->flags || le16_get(p + ENTRY_AT_ZERO_16)) return ERR_CORRUPT;
	return OK;
}

enum err entry_next(struct slice *in, struct entry_head *head, struct slice *body)
{
	if (in->n == 0) return ERR_EOF;
	enum err e = entry_head_decode(*in, head);
	if (e != OK) return e;
	uint64_t bytes = entry_bytes(head->body_bytes);
	if (bytes > in->n) return ERR_AGAIN;
	*body = slice_of(in->p + ENTRY_HEAD_BYTES, head->body_bytes);
	if (head->body_crc != crc32c(0, body->p, body->n)) return ERR_CORRUPT;
	if (!slice_is_zero(slice_of(body->p + body->n, bytes - ENTRY_HEAD_BYTES - body->n))) return ERR_CORRUPT;
	*in = slice_from(*in, bytes);
	return OK;
}

void entry_append(struct entry_head *h, struct slice body, struct buf *out)
{
	const uint64_t bytes = entry_bytes(body.n);
	uint8_t *p = buf_reserve(out, bytes);
	le64_put(p + bytes - 8, 0); /* the padding */
	if (body.n) memcpy(p + ENTRY_HEAD_BYTES, body.p, body.n);
	entry_head_encode(h, body, p);
	out->n += bytes;
}

/* ---- batches ---- */

/* The mark waits in the place of the last sequence, until the first record has it. */
void batch_begin_marked(struct buf *b, uint64_t mark)
{
	ASSERT(b->n == 0);
	memset(buf_reserve(b, BATCH_HEAD_BYTES), 0, BATCH_HEAD_BYTES);
	le64_put(b->p + BATCH_AT_SEQ_LAST, mark);
	b->n = BATCH_HEAD_BYTES;
}

void batch_begin(struct buf *b) { batch_begin_marked(b, 0); }

uint64_t record_mark(const uint8_t *head) { return le64_get(head + RECORD_AT_LINEAGE_BYTES) >> 8; }

bool record_find_marked(struct slice part, uint64_t offset, uint64_t mark, struct record_sighting *out)
{
	for (; offset + RECORD_HEAD_BYTES <= part.n; offset += 8) {
		const uint8_t *head = part.p + offset;
		if (record_mark(head) != mark) continue;
		const uint64_t bytes = le32_get(head + RECORD_AT_LENGTH);
		*out = (struct record_sighting) { le64_get(head + RECORD_AT_SEQ), offset, offset + bytes };
		return bytes >= RECORD_HEAD_BYTES && bytes % 8 == 0;
	}
	return false;
}

static uint8_t *bytes_put(uint8_t *at, struct slice s)
{
	if (s.n) memcpy(at, s.p, s.n);
	return at + s.n;
}

static inline void record_compute_crc(uint8_t *p)
{
	le32_put(p + RECORD_AT_CRC, crc32c(0, p + RECORD_AT_LENGTH, le32_get(p + RECORD_AT_LENGTH) - RECORD_AT_LENGTH));
}

void batch_compute_crcs(struct buf *b)
{
	for (size_t at = BATCH_HEAD_BYTES; at < b->n; at += le32_get(b->p + at + RECORD_AT_LENGTH))
		record_compute_crc(b->p + at);
}

void record_append(struct buf *b, const struct record *r)
{
	ASSERT(r->subject.n <= UINT16_MAX && r->headers.n <= UINT32_MAX && r->payload.n <= UINT32_MAX);
	uint64_t bytes = record_bytes(r);
	ASSERT(bytes <= UINT32_MAX && r->lineage.n <= UINT8_MAX);

	uint8_t *p = buf_reserve(b, bytes);
	le64_put(p + bytes - 8, 0); /* the padding */
	le32_put(p + RECORD_AT_CRC, 0);
	le32_put(p + RECORD_AT_LENGTH, (uint32_t)bytes);
	p[RECORD_AT_KIND] = r->kind;
	p[RECORD_AT_FLAGS] = r->flags;
	le16_put(p + RECORD_AT_SUBJECT_BYTES, (uint16_t)r->subject.n);
	le32_put(p + RECORD_AT_HEADERS_BYTES, (uint32_t)r->headers.n);
	le64_put(p + RECORD_AT_SEQ, r->seq);
	le64_put(p + RECORD_AT_TIME, (uint64_t)r->time_ns);
	le32_put(p + RECORD_AT_PAYLOAD_BYTES, (uint32_t)r->payload.n);
	le32_put(p + RECORD_AT_TRAILER_BYTES, (uint32_t)r->trailer.n);
	le64_put(p + RECORD_AT_LINEAGE_BYTES, r->lineage.n);
	uint8_t *end = bytes_put(bytes_put(bytes_put(p + RECORD_HEAD_BYTES, r->subject), r->headers), r->payload);
	(void)bytes_put(bytes_put(end, r->trailer), r->lineage);
	b->n += bytes;
}

void batch_add(struct buf *b, const struct record *r)
{
	ASSERT(b->n >= BATCH_HEAD_BYTES);
	const uint32_t count = le32_get(b->p + BATCH_AT_RECORD_COUNT) + 1;
	ASSERT(count <= BATCH_RECORDS_ATOMIC_MAX);
	const size_t at = b->n;
	const uint64_t mark = count == 1 ? le64_get(b->p + BATCH_AT_SEQ_LAST) : record_mark(b->p + BATCH_HEAD_BYTES);
	record_append(b, r);
	le64_put(b->p + at + RECORD_AT_LINEAGE_BYTES, mark << 8 | r->lineage.n);
	record_compute_crc(b->p + at);
	le32_put(b->p + BATCH_AT_RECORD_COUNT, count);
}

void batch_end(struct buf *b, uint64_t seq_last)
{
	ASSERT(b->n >= BATCH_HEAD_BYTES);
	le64_put(b->p + BATCH_AT_SEQ_LAST, seq_last);
}

/* ---- records ---- */

/* Returns the length of the record at the start of `in`, or 0 if the record is cut off or its parts do not add up
 * to its length. */
static inline uint64_t record_whole_bytes(struct slice in)
{
	if (in.n < RECORD_HEAD_BYTES) return 0;
	uint64_t bytes = le32_get(in.p + RECORD_AT_LENGTH);
	uint64_t parts = (uint64_t)RECORD_HEAD_BYTES + le16_get(in.p + RECORD_AT_SUBJECT_BYTES) +
			 le32_get(in.p + RECORD_AT_HEADERS_BYTES) + le32_get(in.p + RECORD_AT_PAYLOAD_BYTES) +
			 le32_get(in.p + RECORD_AT_TRAILER_BYTES) + in.p[RECORD_AT_LINEAGE_BYTES];
	return bytes <= in.n && round_up(parts, 8) == bytes ? bytes : 0;
}

enum { RECORDS_AHEAD = 16 };

enum err batch_open(struct slice body, struct batch_head *head, struct slice *records)
{
	if (body.n < BATCH_HEAD_BYTES) return ERR_CORRUPT;
	*head = (struct batch_head) { le32_get(body.p + BATCH_AT_RECORD_COUNT), le64_get(body.p + BATCH_AT_SEQ_LAST) };
	if (le32_get(body.p + BATCH_AT_ZERO) || head->record_count > BATCH_RECORDS_ATOMIC_MAX) return ERR_CORRUPT;
	*records = slice_from(body, BATCH_HEAD_BYTES);
	struct slice rest = *records;
	for (uint32_t i = 0; i < head->record_count; i++) {
		uint64_t bytes = record_whole_bytes(rest);
		if (bytes == 0) return ERR_CORRUPT;
		/* Each length leads to the next record, so the processor cannot load ahead. Records are often equal in size. */
		if (bytes * RECORDS_AHEAD + RECORD_HEAD_BYTES <= rest.n) {
			__builtin_prefetch(rest.p + bytes * RECORDS_AHEAD);
			__builtin_prefetch(rest.p + bytes * RECORDS_AHEAD + RECORD_HEAD_BYTES - 1);
		}
		rest = slice_from(rest, bytes);
	}
	return rest.n == 0 ? OK : ERR_CORRUPT;
}

static inline enum err record_decode(struct slice *in, struct record *out, bool checks_crc)
{
	if (in->n == 0) return ERR_EOF;
	uint64_t bytes = record_whole_bytes(*in);
	if (bytes == 0) return ERR_CORRUPT;
	const uint8_t *p = in->p;
	if (checks_crc && le32_get(p + RECORD_AT_CRC) != crc32c(0, p + RECORD_AT_LENGTH, bytes - RECORD_AT_LENGTH))
		return ERR_CORRUPT;
	uint32_t trailer_n = le32_get(p + RECORD_AT_TRAILER_BYTES);
	if (trailer_n % RECORD_TRAILER_UNIT || trailer_n > RECORD_TRAILER_MAX) return ERR_CORRUPT;
	*out = (struct record) {
		.kind = p[RECORD_AT_KIND],
		.flags = p[RECORD_AT_FLAGS],
		.seq = le64_get(p + RECORD_AT_SEQ),
		.time_ns = (int64_t)le64_get(p + RECORD_AT_TIME),
	};
	out->subject = slice_of(p + RECORD_HEAD_BYTES, le16_get(p + RECORD_AT_SUBJECT_BYTES));
	out->headers = slice_of(out->subject.p + out->subject.n, le32_get(p + RECORD_AT_HEADERS_BYTES));
	out->payload = slice_of(out->headers.p + out->headers.n, le32_get(p + RECORD_AT_PAYLOAD_BYTES));
	out->trailer = slice_of(out->payload.p + out->payload.n, trailer_n);
	out->lineage = slice_of(out->trailer.p + trailer_n, p[RECORD_AT_LINEAGE_BYTES]);
	const size_t padding = (size_t)(p + bytes - (out->lineage.p + out->lineage.n)); /* below 8 */
	if (padding && le64_get(p + bytes - 8) >> (64 - 8 * padding)) return ERR_CORRUPT;
	*in = slice_from(*in, bytes);
	return OK;
}

enum err record_next(struct slice *in, struct record *out) { return record_decode(in, out, true); }

enum err record_next_verified(struct slice *in, struct record *out) { return record_decode(in, out, false); }

void entry_each_gap(const struct entry_head *h, struct slice entry, uint64_t *seq, entry_gap_fn *each, void *arg)
{
	struct batch_head batch;
	struct pack_summary packed;
	struct slice records = SLICE_NULL, body = slice_of(entry.p + ENTRY_HEAD_BYTES, h->body_bytes);
	struct buf plain = { 0 };
	struct record r;
	if (h->seq_last <= *seq) return;
	if (h->kind == ENTRY_COMMAND && pack_summary_read(body, &packed) == OK && packed.is_dense) {
		if (packed.seq_before > *seq)
			each(arg, &(struct entry_gap) { h->index, { *seq + 1, packed.seq_before } });
		*seq = u64_max(*seq, packed.head.seq_last);
	} else if (h->kind == ENTRY_COMMAND && batch_open(batch_plain(NULL, body, &plain), &batch, &records) != OK) {
		*seq = h->seq_last; /* nothing is known about its records */
	}
	while (records.n && record_next_verified(&records, &r) == OK) {
		if (r.seq > *seq + 1) each(arg, &(struct entry_gap) { h->index, { *seq + 1, r.seq - 1 } });
		*seq = u64_max(*seq, r.seq);
	}
	if (h->seq_last > *seq) each(arg, &(struct entry_gap) { h->index, { *seq + 1, h->seq_last } });
	*seq = u64_max(*seq, h->seq_last);
	buf_deinit(&plain);
}

void records_skip(struct slice *in, uint64_t seq)
{
	while (in->n && le64_get(in->p + RECORD_AT_SEQ) < seq) *in = slice_from(*in, record_whole_bytes(*in));
}

enum { TABLE_STEP = 16 }; /* records from one offset of a table to the next */

/* Only records with a sequence are entered, because the search compares sequences. */
static void record_table_build(struct record_table *t, struct slice records, uint32_t record_count)
{
	uint32_t passed = 0;
	t->offsets = mem_alloc(record_count / TABLE_STEP * sizeof *t->offsets);
	for (struct slice in = records; in.n; in = slice_from(in, record_whole_bytes(in))) {
		if (++passed < TABLE_STEP || le64_get(in.p + RECORD_AT_SEQ) == 0) continue;
		t->offsets[t->count++] = (uint32_t)(in.p - records.p);
		passed = 0;
	}
}

void record_table_deinit(struct record_table *t)
{
	mem_free(t->offsets);
	*t = (struct record_table) { 0 };
}

enum err batch_seek(struct slice body, struct record_table *t, uint64_t seq, struct slice *records)
{
	if (!t->offsets) {
		struct batch_head head;
		enum err e = batch_open(body, &head, records);
		if (e != OK) return e;
		if (head.record_count > 2 * TABLE_STEP) record_table_build(t, *records, head.record_count);
	}
	*records = slice_from(body, BATCH_HEAD_BYTES);
	uint32_t low = 0, high = t->offsets ? t->count : 0;
	while (low < high) {
		uint32_t mid = low + (high - low) / 2;
		if (le64_get(records->p + t->offsets[mid] + RECORD_AT_SEQ) < seq)
			low = mid + 1;
		else
			high = mid;
	}
	if (low) *records = slice_from(*records, t->offsets[low - 1]);
	records_skip(records, seq);
	return OK;
}

/* ---- undamaged records of a damaged entry ---- */

/* Returns true if `in` consists of whole records up to its end, judged by their lengths. */
static bool records_chain(struct slice in)
{
	for (uint64_t bytes; in.n; in = slice_from(in, bytes))
		if ((bytes = record_whole_bytes(in)) == 0) return false;
	return true;
}

/* Returns the bytes after a damaged record, starting with the next record. If the length of the damaged record does
 * not lead to a chain of records, searches for the next place from which whole records follow each other to the
 * very end. A client's payload that looks like a record does not pass this test. */
static struct slice record_skip(struct slice in, uint64_t *budget)
{
	uint64_t bytes = record_whole_bytes(in);
	if (bytes && records_chain(slice_from(in, bytes))) return slice_from(in, bytes);
	struct record r;
	while (in.n > RECORD_HEAD_BYTES && *budget) {
		in = slice_from(in, 8);
		struct slice next = in;
		*budget -= u64_min(*budget, record_whole_bytes(in));
		if (record_next(&next, &r) == OK && records_chain(next)) return in;
	}
	return SLICE_NULL;
}

bool entry_copy_intact(const struct entry_head *h, struct slice body, struct buf *out)
{
	struct entry_head intact = *h;
	struct buf batch = { 0 };
	uint64_t seq_last = 0,
		 /* limits the bytes that record_skip checksums */
		budget = 4 * (uint64_t)body.n;
	uint32_t count = 0;
	if (h->kind != ENTRY_COMMAND || body.n < BATCH_HEAD_BYTES || batch_is_packed(body)) return false;
	batch_begin(&batch);
	for (struct slice in = slice_from(body, BATCH_HEAD_BYTES); in.n && count < BATCH_RECORDS_ATOMIC_MAX;) {
		struct record r;
		if (record_next(&in, &r) != OK) {
			in = record_skip(in, &budget);
		} else if (r.seq == 0 || (r.seq > seq_last && r.seq <= h->seq_last)) {
			batch_add(&batch, &r);
			seq_last = u64_max(seq_last, r.seq);
			count++;
		}
	}
	if (count) {
		batch_end(&batch, h->seq_last);
		intact.record_count = count;
		entry_append(&intact, buf_slice(&batch), out);
	}
	buf_deinit(&batch);
	return count > 0;
}

/* ---- erasing (S15) ---- */

/* Returns the position of the first of `seqs` that is at least `seq`. */
static size_t seqs_find(const uint64_t *seqs, size_t count, uint64_t seq)
{
	size_t low = 0, high = count;
	while (low < high) {
		size_t mid = low + (high - low) / 2;
		if (seqs[mid] < seq)
			low = mid + 1;
		else
			high = mid;
	}
	return low;
}

static bool record_is_among(const uint8_t *record, const uint64_t *seqs, size_t count)
{
	const uint64_t seq = le64_get(record + RECORD_AT_SEQ);
	const size_t at = seqs_find(seqs, count, seq);
	return seq && at < count && seqs[at] == seq;
}

/* Returns true if the record is among `seqs` and not erased yet. */
static bool record_is_erasable(const uint8_t *record, const uint64_t *seqs, size_t count)
{
	return !(record[RECORD_AT_FLAGS] & RECORD_ERASED) && record_is_among(record, seqs, count);
}

static void record_erase(uint8_t *p, uint64_t bytes)
{
	p[RECORD_AT_FLAGS] |= RECORD_ERASED;
	memset(p + RECORD_HEAD_BYTES, 0, bytes - RECORD_HEAD_BYTES);
	record_compute_crc(p);
}

bool entry_erasable(struct slice body, const uint64_t *seqs, size_t count)
{
	struct batch_head head;
	struct pack_summary packed;
	struct slice in;
	if (pack_summary_read(body, &packed) == OK) { /* most entries need no unpacking */
		const size_t at = seqs_find(seqs, count, packed.seq_before + 1);
		if (at == count || seqs[at] > packed.head.seq_last) return false;
	}

	struct buf plain = { 0 };
	bool any = false;
	if (batch_open(batch_plain(NULL, body, &plain), &head, &in) == OK)
		for (uint64_t bytes; !any && (bytes = record_whole_bytes(in)) != 0; in = slice_from(in, bytes))
			any = record_is_erasable(in.p, seqs, count);
	buf_deinit(&plain);
	return any;
}

bool entry_erase(struct entry_head *h, uint8_t *entry, size_t n, const uint64_t *seqs, size_t count)
{
	uint8_t *body = entry + ENTRY_HEAD_BYTES;
	struct batch_head head;
	struct slice in;
	bool any = false;
	ASSERT(n == entry_bytes(h->body_bytes));
	if (h->kind != ENTRY_COMMAND || batch_open(slice_of(body, h->body_bytes), &head, &in) != OK) return false;
	for (uint64_t bytes; (bytes = record_whole_bytes(in)) != 0; in = slice_from(in, bytes)) {
		if (!record_is_erasable(in.p, seqs, count)) continue;
		record_erase(body + (in.p - body), bytes);
		any = true;
	}
	if (any) entry_head_encode(h, slice_of(body, h->body_bytes), entry);
	return any;
}

/* ---- leaving out dead records ---- */

struct slice entry_thin(struct entry_head *h, struct slice entry, const uint64_t *seqs, size_t count, struct buf *out)
{
	struct batch_head head;
	struct slice in, body = slice_of(entry.p + ENTRY_HEAD_BYTES, h->body_bytes);
	struct buf plain = { 0 }, kept = { 0 };
	if (h->kind != ENTRY_COMMAND || batch_open(batch_plain(NULL, body, &plain), &head, &in) != OK) {
		buf_deinit(&plain);
		return entry;
	}

	batch_begin(&kept);
	h->record_count = 0;
	for (uint64_t bytes; (bytes = record_whole_bytes(in)) != 0; in = slice_from(in, bytes)) {
		if (!record_is_among(in.p, seqs, count)) continue;
		buf_append_slice(&kept, slice_first(in, bytes));
		h->record_count++;
	}
	le32_put(kept.p + BATCH_AT_RECORD_COUNT, h->record_count);
	batch_end(&kept, head.seq_last);

	buf_clear(out);
	if (batch_is_packed(body))
		entry_append_packed(h, buf_slice(&kept), out);
	else
		entry_append(h, buf_slice(&kept), out);
	buf_deinit(&kept);
	buf_deinit(&plain);
	return buf_slice(out);
}

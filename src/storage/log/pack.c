/* SPDX-License-Identifier: Apache-2.0 */
/* pack — converts a batch between its plain and its packed form (docs/reference/formats.md#packed-batches).
 *
 *   packed batch = batch head | summary | frame | frame | … | zeros
 *   frame        = frame head | lean heads, then payloads; none, the first or both of these parts as one zstd frame
 *
 * A lean head has the fields of a record as varints, with its subject, headers, trailer and lineage. It has no
 * checksum: that of the entry covers the batch.
 *
 * The decoded bytes come from a disk or a peer. Each length is compared with the bytes that are there, and with the
 * plain size, before it is used. */
#include "thebes/pack.h"

#include <stdatomic.h>
#include <zstd.h>

#include "thebes/base/varint.h"
#include "thebes/record_verified.h"

enum { COMPRESSION_LEVEL = 1 };
enum { COMPRESSED_BYTES_MIN = 64, SAVED_PARTS = 16 }; /* less is not tried; compression must save a sixteenth */
enum { LEAN_HAS_SEQ = 4, LEAN_TRAILER_UNITS = 3 };    /* the third byte of a lean head */
enum frame_coding { FRAME_RAW, FRAME_HEADS_COMPRESSED, FRAME_ALL_COMPRESSED };

/* ---- contexts ---- */

enum { CONTEXTS_MAX = 6 }; /* two packing threads, two reading ones, and the loop, with one to spare */
enum { LEAN_KEPT_BYTES_MAX = 256 * 1024 };

struct pack_context {
	ZSTD_CCtx *compressor;   /* owned; NULL until it is needed */
	ZSTD_DCtx *decompressor; /* the same */
	struct buf lean;         /* the content of one frame */
};
struct packer {
	_Atomic(struct pack_context *) idle[CONTEXTS_MAX]; /* owned, or NULL */
};

static void pack_context_free(struct pack_context *c)
{
	if (!c) return;
	(void)ZSTD_freeCCtx(c->compressor);
	(void)ZSTD_freeDCtx(c->decompressor);
	buf_deinit(&c->lean);
	mem_free(c);
}

static struct pack_context *pack_context_take(struct packer *p)
{
	for (unsigned i = 0; p && i < CONTEXTS_MAX; i++) {
		struct pack_context *c = atomic_exchange(&p->idle[i], NULL);
		if (c) return c;
	}
	return NEW(struct pack_context);
}

static void pack_context_return(struct packer *p, struct pack_context *c)
{
	if (c->lean.cap > LEAN_KEPT_BYTES_MAX) buf_deinit(&c->lean);
	for (unsigned i = 0; p && c && i < CONTEXTS_MAX; i++) c = atomic_exchange(&p->idle[i], c);
	pack_context_free(c);
}

struct packer *packer_new(void) { return NEW(struct packer); }

void packer_free(struct packer *p)
{
	for (unsigned i = 0; p && i < CONTEXTS_MAX; i++) pack_context_free(atomic_load(&p->idle[i]));
	mem_free(p);
}

/* ---- frames ---- */

struct pack_frame {
	uint64_t record_count;
	uint64_t seq_before, seq_last; /* the highest sequence before it, and up to its end */
	uint64_t heads_bytes, payload_bytes;
	uint64_t coding; /* enum frame_coding */
	struct slice compressed, raw;
};
enum { FRAME_HEAD_BYTES_MAX = 6 * VARINT_BYTES_MAX };

/* Returns how many bytes of the frame's content its zstd frame has. */
static uint64_t frame_coded_bytes(const struct pack_frame *f)
{
	if (f->coding == FRAME_RAW) return 0;
	return f->heads_bytes + (f->coding == FRAME_ALL_COMPRESSED ? f->payload_bytes : 0);
}

/* ---- packing ---- */

/* Returns the number of bytes written, which is less than record_bytes(r) without the payload. */
static size_t lean_head_put(uint8_t *to, const struct record *r, uint64_t seq_before, int64_t time_before_ns)
{
	const struct slice parts[] = { r->subject, r->headers, r->trailer, r->lineage };
	uint8_t *p = to;
	*p++ = r->kind;
	*p++ = r->flags;
	*p++ = (uint8_t)(r->trailer.n / RECORD_TRAILER_UNIT | (r->seq ? LEAN_HAS_SEQ : 0));
	if (r->seq) p += uvarint_put(p, r->seq - seq_before);
	p += uvarint_put(p, (uint64_t)r->time_ns - (uint64_t)time_before_ns);
	p += uvarint_put(p, r->subject.n);
	p += uvarint_put(p, r->headers.n);
	p += uvarint_put(p, r->payload.n);
	p += uvarint_put(p, r->lineage.n);

	for (size_t i = 0; i < COUNT_OF(parts); i++) {
		if (parts[i].n) memcpy(p, parts[i].p, parts[i].n);
		p += parts[i].n;
	}
	return (size_t)(p - to);
}

/* Takes the records of one frame from *records, and writes its content to `lean`. f->seq_before is set. */
static void frame_collect(struct pack_frame *f, struct slice *records, struct buf *lean)
{
	const struct slice all = *records;
	struct record r = { 0 };
	uint64_t seq = f->seq_last = f->seq_before;
	int64_t time_ns = 0;
	buf_clear(lean);
	for (; records->n && f->record_count < PACK_FRAME_RECORDS_MAX; f->record_count++) {
		if (all.n - records->n >= PACK_FRAME_BYTES) break;
		const enum err e = record_next_verified(records, &r);
		ASSERT(e == OK);
		uint8_t *to = buf_reserve(lean, record_bytes(&r) - r.payload.n);
		lean->n += lean_head_put(to, &r, seq, time_ns);
		f->payload_bytes += r.payload.n;
		f->seq_last = u64_max(f->seq_last, r.seq);
		seq = r.seq ? r.seq : seq;
		time_ns = r.time_ns;
	}
	f->heads_bytes = lean->n;

	(void)buf_reserve(lean, f->payload_bytes);
	for (struct slice in = slice_first(all, all.n - records->n); record_next_verified(&in, &r) == OK;)
		buf_append_slice(lean, r.payload);
}

/* Compresses the part of the content that f->coding names to `to`. Returns false unless that saves enough. */
static bool frame_compress(struct pack_context *c, struct pack_frame *f, uint8_t *to)
{
	const size_t bytes = frame_coded_bytes(f);
	if (bytes < COMPRESSED_BYTES_MIN) return false;
	if (!c->compressor) c->compressor = ZSTD_createCCtx();
	if (!c->compressor) return false;

	const size_t n =
		ZSTD_compressCCtx(c->compressor, to, bytes - bytes / SAVED_PARTS, c->lean.p, bytes, COMPRESSION_LEVEL);
	if (ZSTD_isError(n)) return false;
	f->compressed = slice_of(to, n);
	return true;
}

/* Appends the frame whose content is c->lean. */
static void frame_append(struct pack_context *c, struct pack_frame *f, enum pack_effort effort, struct buf *out)
{
	uint8_t *p = buf_reserve(out, FRAME_HEAD_BYTES_MAX + c->lean.n);
	f->coding = effort == PACK_ALL && f->payload_bytes ? FRAME_ALL_COMPRESSED : FRAME_HEADS_COMPRESSED;
	while (f->coding != FRAME_RAW && !frame_compress(c, f, p + FRAME_HEAD_BYTES_MAX)) f->coding--;

	const uint64_t fields[] = { f->record_count, f->seq_last - f->seq_before, f->heads_bytes, f->payload_bytes,
		f->coding, f->compressed.n };
	for (size_t i = 0; i < COUNT_OF(fields); i++) p += uvarint_put(p, fields[i]);
	if (f->compressed.n) memmove(p, f->compressed.p, f->compressed.n);
	out->n = (size_t)(p - out->p) + f->compressed.n;
	buf_append_slice(out, slice_from(buf_slice(&c->lean), frame_coded_bytes(f)));
}

static void summary_find_sequences(struct pack_summary *s, struct slice records)
{
	struct record r;
	uint64_t seq = 0;
	s->seq_before = s->head.seq_last;
	s->is_dense = true;
	while (record_next_verified(&records, &r) == OK) {
		if (r.seq == 0) continue;
		s->seq_before = u64_min(s->seq_before, r.seq - 1);
		s->is_dense &= seq == 0 || r.seq == seq + 1;
		seq = r.seq;
	}
	s->is_dense &= seq == 0 || seq == s->head.seq_last;
}

bool batch_pack(struct packer *p, struct slice body, enum pack_effort effort, struct buf *out)
{
	struct pack_summary s;
	struct slice records;
	const enum err e = batch_open(body, &s.head, &records);
	ASSERT(e == OK && out->n == 0);
	summary_find_sequences(&s, records);
	buf_append(out, body.p, BATCH_HEAD_BYTES);
	le32_put(out->p + 4, BATCH_PACKED_MAGIC);
	uvarint_append(out, body.n);
	uvarint_append(out, s.head.seq_last - s.seq_before);
	uvarint_append(out, s.is_dense);

	struct pack_context *c = pack_context_take(p);
	bool has_shrunk_payloads = false;
	for (uint64_t seq = s.seq_before; records.n;) {
		struct pack_frame f = { .seq_before = seq };
		frame_collect(&f, &records, &c->lean);
		frame_append(c, &f, effort, out);
		has_shrunk_payloads |= f.coding == FRAME_ALL_COMPRESSED &&
				       f.compressed.n < f.payload_bytes - f.payload_bytes / SAVED_PARTS;
		seq = f.seq_last;
	}
	pack_context_return(p, c);

	const size_t zeros = round_up(u64_max(out->n, body.n / PACK_RATIO_MAX + 1), 8) - out->n;
	memset(buf_reserve(out, zeros), 0, zeros);
	out->n += zeros;
	return has_shrunk_payloads;
}

/* ---- walking through the frames ---- */

struct frame_walk {
	struct pack_summary summary;
	struct slice in;
	uint64_t records_left, seq;
	uint64_t bytes_left; /* of the plain form, for the content of the remaining frames */
};

static inline bool numbers_take(struct slice *in, uint64_t *out, size_t count)
{
	for (size_t i = 0; i < count; i++) {
		if (in->n && in->p[0] < 0x80) {
			out[i] = *in->p++;
			in->n--;
		} else if (uvarint_take(in, &out[i]) != OK) {
			return false;
		}
	}
	return true;
}

static inline bool bytes_take(struct slice *in, uint64_t n, struct slice *out)
{
	if (n > in->n) return false;
	*out = slice_of(in->p, n);
	*in = slice_of(in->p + n, in->n - n);
	return true;
}

static bool frame_walk_begin(struct frame_walk *w, struct slice body)
{
	uint64_t fields[3];
	if (!batch_is_packed(body) || body.n % 8) return false;
	const struct batch_head head = { le32_get(body.p), le64_get(body.p + 8) };
	w->in = slice_from(body, BATCH_HEAD_BYTES);
	if (!numbers_take(&w->in, fields, COUNT_OF(fields)) || fields[1] > head.seq_last || fields[2] > 1) return false;
	w->summary = (struct pack_summary) { head, fields[0], head.seq_last - fields[1], fields[2] };

	const uint64_t least_bytes = BATCH_HEAD_BYTES + (uint64_t)head.record_count * RECORD_HEAD_BYTES;
	const uint64_t most_bytes = u64_min((uint64_t)body.n * PACK_RATIO_MAX, UINT32_MAX);
	if (head.record_count > BATCH_RECORDS_ATOMIC_MAX || fields[0] < least_bytes || fields[0] > most_bytes)
		return false;
	w->records_left = head.record_count;
	w->seq = w->summary.seq_before;
	w->bytes_left = fields[0] - BATCH_HEAD_BYTES;
	return true;
}

/* Call it while w->records_left is not 0. */
static bool frame_walk_next(struct frame_walk *w, struct pack_frame *f)
{
	uint64_t fields[6];
	if (!numbers_take(&w->in, fields, COUNT_OF(fields)) || fields[1] > UINT64_MAX - w->seq) return false;
	*f = (struct pack_frame) { .record_count = fields[0],
		.seq_before = w->seq,
		.seq_last = w->seq + fields[1],
		.heads_bytes = fields[2],
		.payload_bytes = fields[3],
		.coding = fields[4] };
	if (f->record_count == 0 || f->record_count > w->records_left) return false;
	if (f->heads_bytes > w->bytes_left || f->payload_bytes > w->bytes_left - f->heads_bytes) return false;
	if (f->coding > FRAME_ALL_COMPRESSED || (f->coding == FRAME_RAW) != (fields[5] == 0)) return false;

	const uint64_t content_bytes = f->heads_bytes + f->payload_bytes;
	w->records_left -= f->record_count;
	w->seq = f->seq_last;
	w->bytes_left -= content_bytes;
	return bytes_take(&w->in, fields[5], &f->compressed) &&
	       bytes_take(&w->in, content_bytes - frame_coded_bytes(f), &f->raw);
}

enum err pack_summary_read(struct slice body, struct pack_summary *out)
{
	struct frame_walk w;
	if (!frame_walk_begin(&w, body)) return ERR_CORRUPT;
	*out = w.summary;
	return OK;
}

uint64_t batch_plain_bytes(struct slice body)
{
	struct frame_walk w;
	return frame_walk_begin(&w, body) ? u64_max(w.summary.plain_bytes, body.n) : body.n;
}

bool batch_is_whole(struct slice body)
{
	struct frame_walk w;
	struct pack_frame f;
	if (!batch_is_packed(body)) return batch_open(body, &w.summary.head, &w.in) == OK;
	if (!frame_walk_begin(&w, body)) return false;
	while (w.records_left)
		if (!frame_walk_next(&w, &f)) return false;
	return slice_is_zero(w.in);
}

/* ---- unpacking ---- */

/* Sets *heads and *payloads, which are borrowed from the context or the frame. */
static bool frame_decompress(
	struct pack_context *c, const struct pack_frame *f, struct slice *heads, struct slice *payloads)
{
	const size_t bytes = frame_coded_bytes(f);
	struct slice content = f->raw;
	if (f->coding != FRAME_RAW) {
		if (!c->decompressor) c->decompressor = ZSTD_createDCtx();
		if (!c->decompressor) mem_abort(bytes); /* a failure would count as damage */
		buf_clear(&c->lean);
		uint8_t *to = buf_reserve(&c->lean, bytes);
		if (ZSTD_decompressDCtx(c->decompressor, to, bytes, f->compressed.p, f->compressed.n) != bytes)
			return false;
		content = slice_of(to, bytes);
	}

	*heads = slice_first(content, f->heads_bytes);
	*payloads = f->coding == FRAME_HEADS_COMPRESSED ? f->raw : slice_from(content, f->heads_bytes);
	return true;
}

/* Reads the record that follows *r. *seq is the last sequence that a record had. */
static inline bool lean_record_take(struct slice *heads, struct slice *payloads, uint64_t *seq, struct record *r)
{
	enum { TIME, SUBJECT, HEADERS, PAYLOAD, LINEAGE, FIELDS };
	uint64_t seq_distance = 0, n[FIELDS];
	struct slice fixed;
	if (!bytes_take(heads, 3, &fixed) || fixed.p[2] > (LEAN_HAS_SEQ | LEAN_TRAILER_UNITS)) return false;
	const bool has_seq = fixed.p[2] & LEAN_HAS_SEQ;
	const size_t trailer_bytes = (size_t)(fixed.p[2] & LEAN_TRAILER_UNITS) * RECORD_TRAILER_UNIT;
	if (!numbers_take(heads, &seq_distance, has_seq) || !numbers_take(heads, n, FIELDS)) return false;
	if (n[SUBJECT] > UINT16_MAX || n[LINEAGE] > UINT8_MAX || trailer_bytes > RECORD_TRAILER_MAX) return false;

	*seq += seq_distance;
	r->kind = fixed.p[0];
	r->flags = fixed.p[1];
	r->seq = has_seq ? *seq : 0;
	r->time_ns = (int64_t)((uint64_t)r->time_ns + n[TIME]);
	return bytes_take(heads, n[SUBJECT], &r->subject) && bytes_take(heads, n[HEADERS], &r->headers) &&
	       bytes_take(heads, trailer_bytes, &r->trailer) && bytes_take(heads, n[LINEAGE], &r->lineage) &&
	       bytes_take(payloads, n[PAYLOAD], &r->payload);
}

/* Appends the records of a frame, unless they pass `end` of `out`. */
static bool frame_unpack(struct pack_context *c, const struct pack_frame *f, size_t end, struct buf *out)
{
	struct slice heads, payloads;
	struct record r = { 0 };
	uint64_t seq = f->seq_before, seq_highest = seq;
	if (!frame_decompress(c, f, &heads, &payloads)) return false;
	for (uint64_t i = 0; i < f->record_count; i++) {
		if (!lean_record_take(&heads, &payloads, &seq, &r) || record_bytes(&r) > end - out->n) return false;
		record_append(out, &r);
		seq_highest = u64_max(seq_highest, r.seq);
	}
	return heads.n == 0 && payloads.n == 0 && seq_highest == f->seq_last;
}

/* Appends the records of all frames. */
static bool frames_unpack_all(struct pack_context *c, struct frame_walk *w, struct buf *out)
{
	struct pack_frame f;
	const size_t end = out->n + w->bytes_left;
	(void)buf_reserve(out, w->bytes_left);
	while (w->records_left)
		if (!frame_walk_next(w, &f) || !frame_unpack(c, &f, end, out)) return false;
	return out->n == end && slice_is_zero(w->in);
}

/* Appends the records of the frame for `seq`, and makes w->summary.head describe them. */
static bool frames_unpack_one(struct pack_context *c, struct frame_walk *w, uint64_t seq, struct buf *out)
{
	struct pack_frame f;
	const size_t end = out->n + w->bytes_left;
	do {
		if (!frame_walk_next(w, &f)) return false;
	} while (w->records_left && f.seq_last < seq);

	w->summary.head.record_count = (uint32_t)f.record_count;
	if (w->records_left) w->summary.head.seq_last = f.seq_last;
	(void)buf_reserve(out, f.record_count * RECORD_HEAD_BYTES + f.heads_bytes + f.payload_bytes);
	return frame_unpack(c, &f, end, out);
}

enum err batch_unpack(struct packer *p, struct slice body, uint64_t seq, struct buf *out)
{
	struct frame_walk w;
	const size_t at = out->n;
	if (!frame_walk_begin(&w, body)) return ERR_CORRUPT;
	buf_append(out, body.p, BATCH_HEAD_BYTES);

	struct pack_context *c = pack_context_take(p);
	const bool is_whole =
		seq && w.records_left ? frames_unpack_one(c, &w, seq, out) : frames_unpack_all(c, &w, out);
	pack_context_return(p, c);
	if (!is_whole) {
		out->n = at;
		return ERR_CORRUPT;
	}

	le32_put(out->p + at, w.summary.head.record_count);
	le32_put(out->p + at + 4, 0);
	le64_put(out->p + at + 8, w.summary.head.seq_last);
	return OK;
}

struct slice batch_plain(struct packer *p, struct slice body, struct buf *room)
{
	if (!batch_is_packed(body)) return body;
	buf_clear(room);
	if (batch_unpack(p, body, 0, room) != OK) return SLICE_NULL;
	batch_compute_crcs(room);
	return buf_slice(room);
}

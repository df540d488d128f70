/* SPDX-License-Identifier: Apache-2.0 */
#include "format.h"

#include <lz4.h>

#include "thebes/http.h"

#define MAGIC "THEBEST1"
enum { MAGIC_BYTES = 8, FIXED_BYTES = 32, ROW_BYTES = 24, CRC_BYTES = 4 };
enum { CODEC_NONE, CODEC_LZ4, CODEC_ENCRYPTED = 0x100 /* a flag */ };
enum { SEAL_BYTES = TIER_KEY_ID_BYTES + CIPHER_OVERHEAD_BYTES };
enum { KIND_MESSAGE = 1 };    /* the stream's RECORD_MSG */
enum { LZ4_RATIO_MAX = 256 }; /* a block expands to less than so many times its size */

size_t tier_head_bytes(uint32_t part_count) { return FIXED_BYTES + (size_t)part_count * ROW_BYTES + CRC_BYTES; }

/* ---- encryption ---- */

void tier_cipher_deinit(struct tier_cipher *c)
{
	tier_keys_deinit(&c->keys);
	buf_deinit(&c->path);
}

/* Each part has a key of its own, so it opens in no other place. */
static struct cipher_gcm *part_gcm_new(
	const struct tier_cipher *c, const struct tier_key *key, uint64_t first, uint64_t last)
{
	struct buf label = { 0 };
	struct cipher_key own;
	buf_append_le64(&label, first);
	buf_append_le64(&label, last);
	buf_append_slice(&label, buf_slice(&c->path));
	cipher_key_derive(&key->secret, buf_slice(&label), &own);
	struct cipher_gcm *gcm = cipher_gcm_new(&own);
	cipher_key_wipe(&own);
	buf_deinit(&label);
	return gcm;
}

/* Replaces the bytes from `at` on. */
static void part_encrypt(struct buf *out, size_t at, const struct tier_cipher *c, uint64_t first, uint64_t last)
{
	const struct tier_key *key = &c->keys.items[0];
	struct cipher_gcm *gcm = part_gcm_new(c, key, first, last);
	uint8_t nonce[CIPHER_NONCE_BYTES] = { 0 };
	struct buf sealed = { 0 };
	le64_put(nonce, c->nonce);
	cipher_gcm_seal(gcm, nonce, SLICE_NULL, slice_from(buf_slice(out), at), &sealed);
	out->n = at;
	buf_append(out, key->id, sizeof key->id);
	buf_append_slice(out, buf_slice(&sealed));
	buf_deinit(&sealed);
	cipher_gcm_free(gcm);
}

static bool part_decrypt(const struct tier_row *row, struct slice stored, const struct tier_cipher *c, struct buf *to)
{
	const struct tier_key *key = tier_keys_find(&c->keys, slice_first(stored, TIER_KEY_ID_BYTES));
	if (!key) return false;
	struct cipher_gcm *gcm = part_gcm_new(c, key, row->first, row->last);
	bool is_open = cipher_gcm_open(gcm, SLICE_NULL, slice_from(stored, TIER_KEY_ID_BYTES), to);
	cipher_gcm_free(gcm);
	return is_open;
}

/* ---- writing ---- */

void tier_builder_add(struct tier_builder *b, const struct stream_msg *m)
{
	const struct record r = { .kind = KIND_MESSAGE,
		.seq = m->seq,
		.time_ns = m->time_ns,
		.subject = m->subject,
		.headers = m->header,
		.payload = m->payload,
		.lineage = m->lineage };
	ASSERT(m->seq > b->last_seq);
	if (b->parts.count == 0 || b->parts.items[b->parts.count - 1].n + record_bytes(&r) > TIER_PART_BYTES ||
		b->part_msgs == BATCH_RECORDS_ATOMIC_MAX) {
		batch_begin(array_add(&b->parts));
		b->part_msgs = 0;
	}
	batch_add(&b->parts.items[b->parts.count - 1], &r);
	batch_end(&b->parts.items[b->parts.count - 1], m->seq);
	if (b->msgs++ == 0) b->first_time_ns = m->time_ns;
	if (m->time_ns > b->last_time_ns) b->last_time_ns = m->time_ns;
	b->part_msgs++;
	b->plain_bytes += record_bytes(&r);
	b->last_seq = m->seq;
}

/* Returns the codec. */
static uint32_t part_append(struct buf *out, struct slice plain)
{
	int most = (int)(plain.n - plain.n / 16); /* LZ4 gives up when it needs more */
	int n = plain.n > LZ4_MAX_INPUT_SIZE ? 0
					     : LZ4_compress_default((const char *)plain.p,
						       (char *)buf_reserve(out, plain.n), (int)plain.n, most);
	if (n > 0)
		out->n += (size_t)n;
	else
		buf_append_slice(out, plain);
	return n > 0 ? CODEC_LZ4 : CODEC_NONE;
}

void tier_builder_finish(struct tier_builder *b, struct tier_object *o, struct buf *out)
{
	ASSERT(b->parts.count > 0 && b->parts.count <= TIER_PARTS_MAX && b->last_seq <= o->last && out->n == 0);
	size_t head_bytes = tier_head_bytes((uint32_t)b->parts.count);
	(void)buf_reserve(out, head_bytes + b->plain_bytes + b->parts.count * (BATCH_HEAD_BYTES + SEAL_BYTES));
	buf_append(out, MAGIC, MAGIC_BYTES);
	buf_append_le64(out, o->first);
	buf_append_le64(out, o->last);
	buf_append_le32(out, (uint32_t)b->parts.count);
	buf_append_le32(out, b->msgs);
	out->n = head_bytes;
	uint64_t first = o->first;
	for (uint32_t i = 0; i < b->parts.count; i++) {
		struct batch_head batch;
		size_t at = out->n;
		enum err e = batch_open(buf_slice(&b->parts.items[i]), &batch, &(struct slice) { 0 });
		ASSERT(e == OK);
		uint32_t codec = part_append(out, buf_slice(&b->parts.items[i]));
		uint64_t last = i + 1 == b->parts.count ? o->last : batch.seq_last;
		if (b->cipher.keys.encrypts) {
			part_encrypt(out, at, &b->cipher, first, last);
			codec |= CODEC_ENCRYPTED;
		}
		first = last + 1;
		uint8_t *row = out->p + FIXED_BYTES + (size_t)i * ROW_BYTES;
		le64_put(row, last);
		le32_put(row + 8, (uint32_t)(out->n - at));
		le32_put(row + 12, (uint32_t)b->parts.items[i].n);
		le32_put(row + 16, crc32c(0, out->p + at, out->n - at));
		le32_put(row + 20, codec);
		buf_deinit(&b->parts.items[i]);
	}
	o->head_crc = crc32c(0, out->p, head_bytes - CRC_BYTES);
	le32_put(out->p + head_bytes - CRC_BYTES, o->head_crc);
	o->bytes = (uint32_t)out->n;
	o->part_count = (uint32_t)b->parts.count;
	o->is_encrypted = b->cipher.keys.encrypts;
	o->msgs = b->msgs;
	o->first_time_ns = b->first_time_ns;
	o->last_time_ns = b->last_time_ns;
}

void tier_builder_deinit(struct tier_builder *b)
{
	ARRAY_EACH (part, &b->parts) buf_deinit(part);
	array_deinit(&b->parts);
	tier_cipher_deinit(&b->cipher);
	*b = (struct tier_builder) { 0 };
}

/* ---- reading ---- */

static bool row_is_valid(const struct tier_row *r)
{
	if (r->first > r->last || r->last == UINT64_MAX) return false;
	uint32_t added = r->is_encrypted ? SEAL_BYTES : 0;
	if (r->stored_bytes <= added || r->stored_bytes - added > r->plain_bytes) return false;
	return r->codec == CODEC_NONE ? r->stored_bytes - added == r->plain_bytes
				      : r->codec == CODEC_LZ4 && r->plain_bytes <= LZ4_MAX_INPUT_SIZE &&
						r->plain_bytes / LZ4_RATIO_MAX <= r->stored_bytes;
}

struct tier_row *tier_head_parse(struct slice bytes, const struct tier_object *o)
{
	size_t n = tier_head_bytes(o->part_count);
	const uint8_t *p = bytes.p;
	if (o->part_count == 0 || o->part_count > TIER_PARTS_MAX || bytes.n < n || memcmp(p, MAGIC, MAGIC_BYTES) != 0 ||
		le32_get(p + n - CRC_BYTES) != o->head_crc || crc32c(0, p, n - CRC_BYTES) != o->head_crc ||
		le64_get(p + 8) != o->first || le64_get(p + 16) != o->last || le32_get(p + 24) != o->part_count)
		return NULL;
	struct tier_row *rows = mem_alloc(o->part_count * sizeof *rows);
	uint64_t first = o->first, offset = n;
	bool is_valid = true;
	for (uint32_t i = 0; i < o->part_count && is_valid; i++) {
		const uint8_t *at = p + FIXED_BYTES + (size_t)i * ROW_BYTES;
		uint32_t codec = le32_get(at + 20);
		rows[i] = (struct tier_row) { first, le64_get(at), offset, le32_get(at + 8), le32_get(at + 12),
			le32_get(at + 16), codec & ~(uint32_t)CODEC_ENCRYPTED, (codec & CODEC_ENCRYPTED) != 0 };
		is_valid = row_is_valid(&rows[i]) && rows[i].is_encrypted == o->is_encrypted;
		first = rows[i].last + 1;
		offset += rows[i].stored_bytes;
	}
	if (is_valid && first - 1 == o->last && offset == o->bytes) return rows;
	mem_free(rows);
	return NULL;
}

static bool part_is_valid(const struct tier_part *p)
{
	struct batch_head head;
	struct slice records;
	struct record r;
	enum err e = batch_open(buf_slice(&p->body), &head, &records);
	for (uint64_t next = p->first; e == OK && (e = record_next(&records, &r)) == OK; next = r.seq + 1)
		if (r.kind != KIND_MESSAGE || r.flags || r.seq < next || r.seq > p->last || r.subject.n == 0)
			return false;
	return e == ERR_EOF;
}

static struct tier_part *part_expand(const struct tier_row *row, struct slice stored)
{
	struct tier_part *p = NEW(struct tier_part);
	*p = (struct tier_part) { .refs = 1,
		.first = row->first,
		.last = row->last,
		.body = { mem_alloc(row->plain_bytes), row->plain_bytes, row->plain_bytes } };
	if (row->codec == CODEC_NONE) memcpy(p->body.p, stored.p, stored.n);
	bool is_whole = row->codec == CODEC_NONE || LZ4_decompress_safe((const char *)stored.p, (char *)p->body.p,
							    (int)stored.n, (int)p->body.n) == (int)p->body.n;
	if (is_whole && part_is_valid(p)) return p;
	tier_part_unref(p);
	return NULL;
}

static bool part_is_intact(const struct tier_row *row, struct slice stored)
{
	return stored.n == row->stored_bytes && crc32c(0, stored.p, stored.n) == row->crc;
}

struct tier_part *tier_part_decode(const struct tier_row *row, struct slice stored, const struct tier_cipher *c)
{
	struct buf opened = { 0 };
	if (!part_is_intact(row, stored)) return NULL;
	if (!row->is_encrypted) return part_expand(row, stored);
	struct tier_part *p = part_decrypt(row, stored, c, &opened) ? part_expand(row, buf_slice(&opened)) : NULL;
	buf_deinit(&opened);
	return p;
}

bool tier_part_lacks_key(const struct tier_row *row, struct slice stored, const struct tier_cipher *c)
{
	return row->is_encrypted && part_is_intact(row, stored) &&
	       !tier_keys_find(&c->keys, slice_first(stored, TIER_KEY_ID_BYTES));
}

/* ---- names ---- */

void tier_name_print(struct buf *to, const struct tier_object *o)
{
	buf_printf(to, "%020llu-%020llu-%llu-%u", (unsigned long long)o->first, (unsigned long long)o->last,
		(unsigned long long)o->term, o->attempt);
}

bool tier_name_parse(struct slice name, struct tier_object *o)
{
	uint64_t attempt = 0;
	uint64_t *const fields[] = { &o->first, &o->last, &o->term, &attempt };
	struct slice rest = name;
	struct buf again = { 0 };
	for (size_t i = 0; i < COUNT_OF(fields); i++)
		if (slice_to_u64(http_split(&rest, '-'), fields[i]) != OK) return false;
	o->attempt = (uint32_t)attempt;
	tier_name_print(&again, o);
	bool is_same = slice_eq(buf_slice(&again), name);
	buf_deinit(&again);
	return is_same;
}

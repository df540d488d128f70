/* SPDX-License-Identifier: Apache-2.0 */
/* Frame: u8 kind | u24 n | n bytes. Data frames begin with the masked CRC-32C of the decoded bytes.
 * Block: uvarint decoded size | elements. An element is a literal, or a copy of `length` bytes from `offset` bytes back.
 * The lowest two bits of its first byte are its kind (enum element). */
#include "thebes/s2.h"

enum frame_kind { FRAME_COMPRESSED = 0, FRAME_PLAIN = 1, FRAME_SKIPPABLE = 0x80, FRAME_BEGIN = 0xff };
enum { FRAME_HEAD = 4, CRC_BYTES = 4 };
/* The format allows a block to grow when it is compressed, by the encoding of its literals. */
enum { ENCODED_MAX = S2_BLOCK_MAX + S2_BLOCK_MAX / 6 + 32 };

enum element { LITERAL, COPY_1, COPY_2, COPY_4 };

static const struct slice identifiers[] = { { (const uint8_t *)"S2sTwO", 6 }, { (const uint8_t *)"sNaPpY", 6 } };

static uint32_t le_get(const uint8_t *p, size_t n)
{
	uint32_t v = 0;
	for (size_t i = 0; i < n; i++) v |= (uint32_t)p[i] << (8 * i);
	return v;
}

static bool is_identifier(struct slice body)
{
	return slice_eq(body, identifiers[0]) || slice_eq(body, identifiers[1]);
}

/* ---- one block ---- */

struct block {
	const uint8_t *at, *end; /* encoded */
	uint8_t *out;            /* decoded: `n` of `size` bytes */
	size_t n, size;
	size_t offset; /* of the last copy */
};

/* Reads `n` bytes as a number. Returns false if the block ends before. */
static bool block_take(struct block *b, size_t n, uint32_t *out)
{
	if ((size_t)(b->end - b->at) < n) return false;
	*out = le_get(b->at, n);
	b->at += n;
	return true;
}

static bool copy_literal(struct block *b, uint32_t first)
{
	uint32_t n = first >> 2;
	if (n >= 60 && !block_take(b, n - 59, &n)) return false;
	if (n >= b->size - b->n || n >= (size_t)(b->end - b->at)) return false; /* n + 1 bytes follow */
	memcpy(b->out + b->n, b->at, (size_t)n + 1);
	b->n += (size_t)n + 1;
	b->at += (size_t)n + 1;
	return true;
}

/* A length of 5, 6 or 7 has one, two or three more bytes. */
static bool repeat_length(struct block *b, uint32_t *length)
{
	static const uint32_t bases[] = { 4, 1 << 8, 1 << 16 };
	uint32_t kind = *length;
	if (kind < 5) return true;
	if (!block_take(b, kind - 4, length)) return false;
	*length += bases[kind - 5];
	return true;
}

static bool copy_earlier(struct block *b, uint32_t first)
{
	uint32_t length = (first >> 2) + 1, offset;
	if ((first & 3) == COPY_1) {
		length = first >> 2 & 7;
		if (!block_take(b, 1, &offset)) return false;
		offset |= (first & 0xe0) << 3;
		if (offset == 0 && !repeat_length(b, &length)) return false;
		length += 4;
	} else if (!block_take(b, (first & 3) == COPY_2 ? 2 : 4, &offset)) {
		return false;
	}
	bool repeats = (first & 3) == COPY_1 && offset == 0;
	if (!repeats) b->offset = offset;
	if (b->offset == 0 || b->offset > b->n || length > b->size - b->n) return false;
	uint8_t *to = b->out + b->n;
	const uint8_t *from = to - b->offset;
	if (b->offset >= length)
		memcpy(to, from, length);
	else
		for (uint32_t i = 0; i < length; i++) to[i] = from[i]; /* the copy overlaps itself */
	b->n += length;
	return true;
}

/* Reads the decoded size at the beginning of a block. */
static bool block_size(struct slice *in, size_t *size)
{
	*size = 0;
	for (unsigned shift = 0; shift < 28 && in->n; shift += 7) {
		uint8_t byte = in->p[0];
		*size |= (size_t)(byte & 0x7f) << shift;
		*in = slice_from(*in, 1);
		if (byte < 0x80) return *size <= S2_BLOCK_MAX;
	}
	return false;
}

static bool block_decode(struct slice in, struct buf *out)
{
	size_t size;
	if (!block_size(&in, &size)) return false;
	struct block b = { .at = in.p, .end = in.p + in.n, .out = buf_reserve(out, size), .size = size };
	while (b.at < b.end) {
		uint32_t first = *b.at++;
		if (!((first & 3) == LITERAL ? copy_literal(&b, first) : copy_earlier(&b, first))) return false;
	}
	if (b.n != size) return false;
	out->n += size;
	return true;
}

/* ---- frames ---- */

static enum err frame_decode(uint8_t kind, struct slice body, struct buf *out)
{
	size_t before = out->n;
	if (kind == FRAME_BEGIN) return is_identifier(body) ? OK : ERR_CORRUPT;
	if (kind >= FRAME_SKIPPABLE) return OK;
	if (kind > FRAME_PLAIN || body.n < CRC_BYTES) return ERR_CORRUPT;
	struct slice data = slice_from(body, CRC_BYTES);
	if (kind == FRAME_PLAIN)
		buf_append_slice(out, data);
	else if (!block_decode(data, out))
		return ERR_CORRUPT;
	struct slice decoded = slice_from(buf_slice(out), before);
	uint32_t crc = crc32c(0, decoded.p, decoded.n), masked = (crc >> 15 | crc << 17) + 0xa282ead8u;
	if (masked == le32_get(body.p)) return OK;
	out->n = before;
	return ERR_CORRUPT;
}

enum err s2_next(struct slice *in, struct buf *out)
{
	if (in->n == 0) return ERR_EOF;
	if (in->n < FRAME_HEAD) return ERR_AGAIN;
	uint8_t kind = in->p[0] == S2_FRAME_PRIVATE ? FRAME_PLAIN : in->p[0];
	size_t n = le_get(in->p + 1, 3);
	if (kind < FRAME_SKIPPABLE && (kind > FRAME_PLAIN || n > ENCODED_MAX)) return ERR_CORRUPT;
	if (kind == FRAME_PLAIN && n > S2_BLOCK_MAX + CRC_BYTES) return ERR_CORRUPT;
	if (in->n - FRAME_HEAD < n) return ERR_AGAIN;
	enum err e = frame_decode(kind, slice_of(in->p + FRAME_HEAD, n), out);
	if (e == OK) *in = slice_from(*in, FRAME_HEAD + n);
	return e;
}

void s2_frame_append(struct buf *to, struct slice bytes, bool is_private)
{
	uint32_t crc = crc32c(0, bytes.p, bytes.n), masked = (crc >> 15 | crc << 17) + 0xa282ead8u;
	buf_append_le32(
		to, (uint32_t)(is_private ? S2_FRAME_PRIVATE : FRAME_PLAIN) | (uint32_t)(bytes.n + CRC_BYTES) << 8);
	buf_append_le32(to, masked);
	buf_append_slice(to, bytes);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* varint — integers with 7 bits in a byte, lowest first (LEB128), as in Go and Protocol Buffers. Inline, because parsers call
 * these for each field. */
#ifndef THEBES_BASE_VARINT_H
#define THEBES_BASE_VARINT_H

#include "thebes/base/err.h"
#include "thebes/base/slice.h"

enum { VARINT_BYTES_MAX = 10 };

/* Writes at most VARINT_BYTES_MAX bytes, and returns their number. */
static inline size_t uvarint_put(uint8_t *to, uint64_t value)
{
	size_t bytes = 0;
	for (; value >= 0x80; value >>= 7) to[bytes++] = (uint8_t)(value | 0x80);
	to[bytes++] = (uint8_t)value;
	return bytes;
}

static inline void uvarint_append(struct buf *b, uint64_t value)
{
	uint8_t *end = buf_reserve(b, VARINT_BYTES_MAX);
	b->n += uvarint_put(end, value);
}

/* Removes a number of at most `bytes_max` bytes from *in. Drops the bits beyond 64, as Protocol Buffers does. Returns false,
 * and leaves *in as it is, if the number does not end in time. */
static inline bool uvarint_take_truncating(struct slice *in, size_t bytes_max, uint64_t *out)
{
	*out = 0;
	for (size_t i = 0; i < in->n && i < bytes_max; i++) {
		*out |= (uint64_t)(in->p[i] & 0x7f) << 7 * i;
		if (in->p[i] >= 0x80) continue;
		*in = slice_of(in->p + i + 1, in->n - i - 1);
		return true;
	}
	return false;
}

/* Removes a number from *in. ERR_AGAIN: it is incomplete. ERR_CORRUPT: it has more than 64 bits. */
must_check static inline enum err uvarint_take(struct slice *in, uint64_t *out)
{
	struct slice rest = *in;
	if (!uvarint_take_truncating(&rest, VARINT_BYTES_MAX, out))
		return in->n < VARINT_BYTES_MAX ? ERR_AGAIN : ERR_CORRUPT;
	const bool is_longest = in->n >= VARINT_BYTES_MAX && in->n - rest.n == VARINT_BYTES_MAX;
	if (is_longest && in->p[VARINT_BYTES_MAX - 1] > 1) return ERR_CORRUPT;
	*in = rest;
	return OK;
}

/* The same for a signed number in zigzag encoding. */
must_check static inline enum err varint_take(struct slice *in, int64_t *out)
{
	uint64_t zigzag;
	const enum err e = uvarint_take(in, &zigzag);
	*out = (int64_t)(zigzag >> 1 ^ -(zigzag & 1));
	return e;
}

#endif

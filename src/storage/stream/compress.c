/* SPDX-License-Identifier: Apache-2.0 */
#include "compress.h"
#include "machine.h"
#include "thebes/stream/record_message.h"

#include <lz4.h>

enum { COMPRESSED_HEAD_BYTES = 4 };

size_t payload_bytes(const struct record *r)
{
	if (!(r->flags & RECORD_COMPRESSED)) return r->payload.n;
	return r->payload.n < COMPRESSED_HEAD_BYTES ? 0 : le32_get(r->payload.p);
}

/* LZ4 expands a block to less than 256 times its size. */
bool payload_is_valid(const struct record *r)
{
	if (!(r->flags & RECORD_COMPRESSED)) return true;
	size_t n = payload_bytes(r);
	return n > 0 && n <= LZ4_MAX_INPUT_SIZE && n / 256 <= r->payload.n;
}

bool payload_expand(const struct record *r, uint8_t *to)
{
	size_t n = payload_bytes(r);
	return payload_is_valid(r) &&
	       LZ4_decompress_safe((const char *)r->payload.p + COMPRESSED_HEAD_BYTES, (char *)to,
		       (int)(r->payload.n - COMPRESSED_HEAD_BYTES), (int)n) == (int)n;
}

bool record_message_payload(const struct record *r, struct buf *out)
{
	if (!record_takes_seq(r) || r->kind == RECORD_SKIP || r->flags & RECORD_ERASED || !payload_is_valid(r))
		return false;
	if (!(r->flags & RECORD_COMPRESSED))
		buf_append_slice(out, r->payload);
	else if (payload_expand(r, buf_reserve(out, payload_bytes(r))))
		out->n += payload_bytes(r);
	else
		return false;
	return true;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* byte_reader — reads the fields of untrusted bytes in order. After a read beyond the end, that field and all later
 * ones are zero or empty, so a decoder checks for failure once. Inline, because decoders call it for each field. */
#ifndef THEBES_BASE_BYTE_READER_H
#define THEBES_BASE_BYTE_READER_H

#include "thebes/base/slice.h"

struct byte_reader {
	struct slice rest; /* borrowed, like all slices that are read from it */
	bool has_failed;   /* a decoder may also set it, for a value that it refuses */
};

static inline struct slice byte_reader_take(struct byte_reader *r, size_t bytes)
{
	if (r->has_failed || bytes > r->rest.n) {
		r->has_failed = true;
		return SLICE_NULL;
	}
	const struct slice field = slice_first(r->rest, bytes);
	r->rest = slice_from(r->rest, bytes);
	return field;
}

static inline uint16_t byte_reader_le16(struct byte_reader *r)
{
	const struct slice field = byte_reader_take(r, sizeof(uint16_t));
	return field.n ? le16_get(field.p) : 0;
}

static inline uint32_t byte_reader_le32(struct byte_reader *r)
{
	const struct slice field = byte_reader_take(r, sizeof(uint32_t));
	return field.n ? le32_get(field.p) : 0;
}

static inline uint64_t byte_reader_le64(struct byte_reader *r)
{
	const struct slice field = byte_reader_take(r, sizeof(uint64_t));
	return field.n ? le64_get(field.p) : 0;
}

/* Reads a big-endian number of at most 8 bytes. */
static inline uint64_t byte_reader_be(struct byte_reader *r, size_t bytes)
{
	const struct slice field = byte_reader_take(r, bytes);
	uint64_t value = 0;
	for (size_t i = 0; i < field.n; i++) value = value << 8 | field.p[i];
	return value;
}

/* Returns true if all bytes were read, without a failure. */
static inline bool byte_reader_is_complete(const struct byte_reader *r) { return !r->has_failed && r->rest.n == 0; }

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* Examines a subject eight or sixteen bytes at a time. Inline, so that a caller pays only for the fields that it reads. */
#ifndef THEBES_SUBJECT_SHAPE_H
#define THEBES_SUBJECT_SHAPE_H

#ifdef __SSE2__
#include <emmintrin.h>
#endif

#include "thebes/base.h"

struct subject_shape {
	size_t token_count; /* with empty ones; 0 for an empty subject */
	bool has_empty_token;
	bool is_plain; /* no blank, control character, `*` or `>` */
};

#define EACH_BYTE(c) (0x0101010101010101ULL * (c))

/* Returns the high bit of each byte that equals `c`. */
static inline uint64_t word_find_byte(uint64_t word, uint8_t c)
{
	word ^= EACH_BYTE(c);
	return ~(((word & EACH_BYTE(0x7f)) + EACH_BYTE(0x7f)) | word) & EACH_BYTE(0x80);
}

/* Returns the one to seven bytes from `at` to the end, followed by letters. */
static inline uint64_t word_at_end(struct slice s, size_t at)
{
	uint64_t word = 0;
	if (s.n >= 8)
		word = le64_get(s.p + s.n - 8) >> (8 * (at + 8 - s.n));
	else if (s.n >= 4)
		word = le32_get(s.p) | (uint64_t)le32_get(s.p + s.n - 4) << (8 * (s.n - 4));
	else
		for (size_t i = 0; i < s.n; i++) word |= (uint64_t)s.p[i] << (8 * i);
	return word | EACH_BYTE('a') << (8 * (s.n - at));
}

#ifdef __SSE2__
/* Returns a bit for each byte that equals `c`. */
static inline unsigned vector_find_byte(__m128i bytes, char c)
{
	return (unsigned)_mm_movemask_epi8(_mm_cmpeq_epi8(bytes, _mm_set1_epi8(c)));
}

/* Needs at least 16 bytes. The last step overlaps the one before. */
static inline __attribute__((always_inline)) struct subject_shape subject_shape_long(struct slice s)
{
	size_t token_count = 1;
	unsigned second_dots = 0, others = 0, last_dot = 1; /* a leading dot counts as a second one */
	for (size_t at = 0; at < s.n; at += 16) {
		const size_t from = size_min(at, s.n - 16);
		const __m128i bytes = _mm_loadu_si128((const __m128i *)(const void *)(s.p + from));
		const unsigned dots = vector_find_byte(bytes, '.') >> (at - from);
		token_count += (size_t)__builtin_popcount(dots);
		second_dots |= dots & (dots << 1 | last_dot);
		last_dot = dots >> 15;
		others |= vector_find_byte(bytes, '*') | vector_find_byte(bytes, '>') |
			  vector_find_byte(_mm_max_epu8(bytes, _mm_set1_epi8(' ')), ' ');
	}
	return (struct subject_shape) { token_count, second_dots || s.p[s.n - 1] == '.', others == 0 };
}
#endif

static inline __attribute__((always_inline)) struct subject_shape subject_shape(struct slice s)
{
#ifdef __SSE2__
	if (s.n >= 16) return subject_shape_long(s);
#endif
	size_t token_count = s.n > 0;
	uint64_t second_dots = 0, others = 0, last_dot = 0x80; /* a leading dot counts as a second one */
	for (size_t at = 0; at < s.n; at += 8) {
		uint64_t word = s.n - at >= 8 ? le64_get(s.p + at) : word_at_end(s, at),
			 dots = word_find_byte(word, '.');
		token_count += (size_t)__builtin_popcountll(dots);
		second_dots |= dots & (dots << 8 | last_dot);
		last_dot = dots >> 56;
		others |= word_find_byte(word, '*') | word_find_byte(word, '>') |
			  ((word - EACH_BYTE(' ' + 1)) & ~word & EACH_BYTE(0x80));
	}
	return (struct subject_shape) { token_count, s.n == 0 || second_dots || s.p[s.n - 1] == '.', others == 0 };
}

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* split — splits a short plain line into words, sixteen bytes at a time, so that neither the length of a subject nor
 * the number of words costs a branch per byte. Lines of another form than "word word word\r\n" take the general
 * path. */
#ifndef THEBES_WIRE_SPLIT_H
#define THEBES_WIRE_SPLIT_H

#include "thebes/base/slice.h"

enum { SPLIT_WORDS_MAX = 6, SPLIT_BYTES_MAX = 256 };

#ifdef __SSE2__
#include <emmintrin.h>

/* Returns a bit for each blank or control character among 16 bytes. */
static inline unsigned blanks_find(const uint8_t *p)
{
	const __m128i bytes = _mm_loadu_si128((const __m128i *)(const void *)p);
	return (unsigned)_mm_movemask_epi8(_mm_cmpeq_epi8(_mm_min_epu8(bytes, _mm_set1_epi8(' ')), bytes));
}

/* Stores in end[i] the offset behind word i and returns the number of words; the line ends two bytes behind the last
 * one. Returns 0 if the line is not plain, or is longer than the first bytes. Needs at least 16 bytes. */
static inline unsigned line_split_fast(struct slice in, uint32_t end[SPLIT_WORDS_MAX])
{
	unsigned count = 0;
	uint32_t from = 0;
	for (uint32_t base = 0; base < SPLIT_BYTES_MAX && base < in.n; base += 16) {
		/* A short body, such as an ack's, may end the input within this step. */
		unsigned mask = base + 16 <= in.n ? blanks_find(in.p + base)
						  : blanks_find(in.p + in.n - 16) >> (base + 16 - in.n);
		for (; mask; mask &= mask - 1) {
			uint32_t at = base + (uint32_t)__builtin_ctz(mask);
			if (at == from || count == SPLIT_WORDS_MAX) return 0;
			end[count++] = at;
			from = at + 1;
			if (in.p[at] == ' ') continue;
			return in.p[at] == '\r' && from < in.n && in.p[from] == '\n' ? count : 0;
		}
	}
	return 0;
}
#else
static inline unsigned line_split_fast(struct slice in, uint32_t end[SPLIT_WORDS_MAX])
{
	(void)in;
	(void)end;
	return 0;
}
#endif

#endif

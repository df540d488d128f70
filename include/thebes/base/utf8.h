/* SPDX-License-Identifier: Apache-2.0 */
/* utf8 — encodes code points. */
#ifndef THEBES_BASE_UTF8_H
#define THEBES_BASE_UTF8_H

#include <stddef.h>
#include <stdint.h>

enum { UTF8_BYTES_MAX = 4 };

/* Writes a code point of at most 0x10ffff, and returns the number of bytes. */
static inline size_t utf8_encode(uint8_t *out, uint32_t code)
{
	static const uint8_t leads[] = { 0, 0xc0, 0xe0, 0xf0 };
	size_t trailing = (size_t)(code >= 0x80) + (code >= 0x800) + (code >= 0x10000);
	out[0] = (uint8_t)(leads[trailing] | code >> 6 * trailing);
	for (size_t i = 1; i <= trailing; i++) out[i] = (uint8_t)(0x80 | (code >> 6 * (trailing - i) & 0x3f));
	return trailing + 1;
}

#endif

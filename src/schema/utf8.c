/* SPDX-License-Identifier: Apache-2.0 */
/* Strict UTF-8 (RFC 3629): no overlong forms, no surrogates, nothing above U+10FFFF. */
#include "schema_impl.h"

size_t schema_utf8_sequence(const uint8_t *p, size_t n)
{
	uint8_t lead = p[0];
	if (lead < 0x80) return 1;
	if (lead < 0xc2 || lead > 0xf4) return 0;
	size_t length = lead < 0xe0 ? 2 : lead < 0xf0 ? 3 : 4;
	if (n < length) return 0;
	uint8_t low = lead == 0xe0 ? 0xa0 : lead == 0xf0 ? 0x90 : 0x80;
	uint8_t high = lead == 0xed ? 0x9f : lead == 0xf4 ? 0x8f : 0xbf;
	if (p[1] < low || p[1] > high) return 0;
	for (size_t i = 2; i < length; i++)
		if ((p[i] & 0xc0) != 0x80) return 0;
	return length;
}

bool schema_is_utf8(struct slice text)
{
	for (size_t at = 0; at < text.n;) {
		if (text.n - at >= 8) {
			uint64_t word;
			memcpy(&word, text.p + at, 8);
			if (!(word & 0x8080808080808080)) {
				at += 8;
				continue;
			}
		}
		size_t length = schema_utf8_sequence(text.p + at, text.n - at);
		if (length == 0) return false;
		at += length;
	}
	return true;
}

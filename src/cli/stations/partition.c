/* SPDX-License-Identifier: Apache-2.0 */
/* Chooses the partition of a key with MurmurHash3 (x86, 32 bits) by Austin Appleby, and the seed of the Memphis SDKs. */
#include "cli_internal.h"

enum { SEED = 31 };

static uint32_t murmur_rotate(uint32_t v, unsigned n) { return v << n | v >> (32 - n); }
static uint32_t murmur_scramble(uint32_t word) { return murmur_rotate(word * 0xcc9e2d51u, 15) * 0x1b873593u; }

unsigned partition_of_key(struct slice key, unsigned partition_count)
{
	uint32_t h = SEED, rest = 0;
	size_t at = 0;
	for (; at + 4 <= key.n; at += 4)
		h = murmur_rotate(h ^ murmur_scramble(le32_get(key.p + at)), 13) * 5 + 0xe6546b64u;
	for (size_t i = key.n; i > at; i--) rest = rest << 8 | key.p[i - 1];
	h ^= murmur_scramble(rest) ^ (uint32_t)key.n;
	h = (h ^ h >> 16) * 0x85ebca6bu;
	h = (h ^ h >> 13) * 0xc2b2ae35u;
	return (h ^ h >> 16) % partition_count;
}
